/* The subcommand disable, which turns the last shard of a store into an ordinary cluster. */
#include <stdio.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/shard/shard.h"

/* A silent cluster is no obstacle. If it returns, it learns that the last shard owns all keys. */
static int check_others(const struct survey *v, const struct shard *last, struct err *err)
{
    const struct shard_map *map = last->map;
    char range[SHOWN_RANGE_BYTES];
    if (map->detached)
        return err_set(err, ERR_CONFLICT, "%s", shard_refusal_texts[SHARD_DETACHED]);
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (!shard_owns_row(map, row))
            return err_set(
                err, ERR_CONFLICT,
                "another shard owns %s; first move them to %s with raftkv-ctl shard move",
                shown_range(shard_run_of(map, row), range), shard_url(last));
    for (size_t i = 0; i < v->count; i++)
        if (v->list[i] != last && shard_is_serving(v->list[i]) &&
            survey_has_store_of(v, v->list[i]))
            return err_set(err, ERR_CONFLICT,
                           "the cluster at %s is still a shard; first run raftkv-ctl shard retire "
                           "at its endpoints",
                           shard_url(v->list[i]));
    return 0;
}

/* This also replaces a follower's map by that of its leader. */
static void survey_named(struct survey *v, const struct shard *s)
{
    for (uint32_t i = 0; i < s->map->cluster_count; i++)
        survey_add_named(v, s->map->clusters[i].id);
    survey_complete(v);
}

static int disable(struct survey *v, struct shard *s, struct err *err)
{
    survey_named(v, s); /* a confirmed map may name further clusters */
    int code = check_others(v, s, err);
    if (code == 0 && shard_last_arrival(s->map) > STATE_FIRST_VERSION)
        code = confirm(err,
                       "if the history at %s reaches back to its last move, all of it is "
                       "discarded, and a watch that lags must begin again",
                       shard_url(s));
    return code ? code
                : shard_change_as_read(survey_ctl(v), s, CLIENT_POST, "/shards/disable",
                                       slice_str("{}"), err);
}

/* A member that lags, or is replaying its log, may not have applied the first move. */
static int confirm_map(struct survey *v, struct shard *s, struct err *err)
{
    struct err why;
    v->how.consistency = "linearizable";
    /* The command's own client could go on to another cluster that was silent until now. */
    int code =
        shard_connect(s) == 0 ? survey_add_first(v, s->client, &s, &why) : shard_silent(s, &why);
    if (code == 0)
        return 0;
    return err_reword(err, code, &why, "the cluster at %s may still be a shard: %s", shard_url(s),
                      why.text);
}

int shard_disable_store(struct survey *v, struct err *err)
{
    int code = survey_add_all(v, err);
    if (code != 0)
        return code;
    struct shard *s = v->list[0];
    if (s->map->revision > 0)
        survey_named(v, s);
    if (s->map->revision == 0 && confirm_map(v, s, err) != 0)
        return err->code;
    code = s->map->revision > 0 ? disable(v, s, err) : 0;
    if (code == 0 && survey_ctl(v)->output == OUTPUT_JSON)
        shard_print_json(s);
    else if (code == 0)
        printf("the cluster at %s is not a shard\n", shard_url(s));
    return code;
}
