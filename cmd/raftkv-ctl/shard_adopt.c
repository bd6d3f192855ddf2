/*
 * Returns restored clusters to their store. Each takes the ranges that it owned in its backup, except
 * for those that have gone to another shard since. The same rule serves one restored shard among live
 * ones, and a store of which all shards were restored.
 */
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/shard.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { BODY_BYTES = 2 << 20 };

static int check_endpoints(const struct survey *v, struct err *err)
{
    bool any = false;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const bool restored = shard_is_restored(s);
        if (!digest_equal(s->map->store, v->list[0]->map->store))
            return err_set(err, ERR_USAGE, "the clusters %s and %s belong to different stores",
                           v->list[0]->name, s->name);
        if (restored && survey_restored_from(v, s->map->self) != s)
            return err_set(err, ERR_USAGE,
                           "the clusters %s and %s were restored from the same shard; give the "
                           "endpoints of only one",
                           survey_restored_from(v, s->map->self)->name, s->name);
        any |= restored;
    }
    return any ? 0
               : err_set(err, ERR_CONFLICT,
                         "no endpoint leads to a restored shard that has not "
                         "been adopted yet");
}

/* A shard that does not answer may have received a range since the backup. */
static int check_others(const struct survey *v, struct err *err)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        struct err why;
        if (!s->asked || (s->answers && s->has_leader) || (shard_options.force && !s->given))
            continue;
        if (s->answers)
            err_set(&why, ERR_NO_LEADER, "the shard at %s has no leader", shard_url(s));
        else
            shard_silent(s, &why);
        return err_set(err, why.code, "%s%s", why.text,
                       s->given ? ""
                                : "; every shard must be asked, so start it, or restore it and add "
                                  "it to the endpoints, or give --force");
    }
    return 0;
}

/* Only a cluster that another map names is replaced. Thus a store that is restored as a whole has no
 * contact with its original, which may keep running. */
static int check_predecessors(const struct survey *v, struct err *err)
{
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        const struct shard *copy = survey_restored_from(v, s->id);
        bool named = false;
        for (size_t k = 0; copy && k < v->count; k++) {
            const struct shard *other = v->list[k];
            named |= other->asked && !other->map->detached &&
                     (!other->answers || shard_cluster_of(other->map, s->id));
        }
        if (named && shard_ask(s) && !s->map->detached)
            return err_set(err, ERR_CONFLICT,
                           "the shard from which %s was restored still answers at %s, so its keys "
                           "would have two owners; stop its nodes first",
                           shard_url(copy), shard_url(s));
    }
    return 0;
}

/* Returns the restored cluster that owned the key last. */
static const struct shard *claimant_of(const struct survey *v, struct slice key)
{
    const struct shard *best = NULL;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (!shard_is_restored(s) || !digest_equal(shard_row_of(s->map, key)->owner, s->map->self))
            continue;
        if (!best || shard_row_of(s->map, key)->epoch > shard_row_of(best->map, key)->epoch)
            best = s;
    }
    return best;
}

/* The new owner's history begins at its restore, so the row names no former owner. */
static int decide_row(const struct survey *v, struct key_range piece, struct shard_row *row,
                      struct err *err)
{
    const struct shard *claimant = claimant_of(v, piece.low);
    char range[SHOWN_RANGE_BYTES];
    *row = *shard_row_of(v->view, piece.low);
    const struct shard *copy = survey_restored_from(v, row->owner);
    if (copy && claimant) {
        kv_version restored = claimant->report.version;
        *row = (struct shard_row){.owner = claimant->id,
                                  .epoch = restored > row->epoch ? restored : row->epoch + 1};
    } else if (copy && !shard_options.force) {
        return err_set(err, ERR_CONFLICT,
                       "the shard received %s after the backup from which %s was restored; use a "
                       "later backup, or give --force to leave them without an owner",
                       shown_range(piece, range), shard_url(copy));
    }
    return 0;
}

static int decide_rows(const struct survey *v, struct shard_map *map, struct err *err)
{
    const struct shard_map *maps[SURVEY_MAX + 1] = {v->view};
    struct key_range piece = {{NULL, 0}, {NULL, 0}};
    size_t count = 1;
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            maps[count++] = v->list[i]->map;
    do {
        struct shard_row row;
        piece.high = next_border(maps, count, piece.low);
        int code = decide_row(v, piece, &row, err);
        if (code != 0)
            return code;
        if (!append_row(map, piece.low, &row))
            return err_set(err, ERR_TOO_LARGE, "%s", shard_refusal_texts[SHARD_MAP_FULL]);
        piece.low = piece.high;
    } while (piece.low.len > 0);
    return 0;
}

static int add_cluster(const struct survey *v, struct shard *s, struct shard_map *map,
                       struct err *err)
{
    if (map->cluster_count == SHARD_CLUSTERS_MAX)
        return err_set(err, ERR_TOO_LARGE, "%s", shard_refusal_texts[SHARD_MAP_FULL]);
    struct shard_cluster *c = &map->clusters[map->cluster_count++];
    struct buf urls;
    *c = (struct shard_cluster){.id = s->id};
    for (size_t i = 0; i < v->count; i++) {
        const struct shard_cluster *known = shard_cluster_of(v->list[i]->map, s->id);
        if (known && (!c->urls[0] || known->stamp > c->stamp))
            *c = *known;
    }
    if (!shard_is_restored(s))
        return 0;
    buf_init(&urls, MIRROR_URLS_BYTES);
    int code = shard_members(s, &urls, err);
    const struct slice kept = shard_urls_cut(slice_of(urls.data, urls.len));
    if (code == 0)
        snprintf(c->urls, sizeof(c->urls), "%.*s", (int)kept.len, (const char *)kept.data);
    buf_release(&urls);
    return code;
}

static int make_map(const struct survey *v, struct shard_map *map, struct err *err)
{
    map->revision = 1;
    map->store = v->list[0]->map->store;
    int code = decide_rows(v, map, err);
    for (size_t i = 0; code == 0 && i < v->count; i++)
        if (shard_is_restored(v->list[i]) || names_as_owner(map, v->list[i]->id))
            code = add_cluster(v, v->list[i], map, err);
    return code;
}

static void print_adopted(const struct shard *s)
{
    const struct shard_map *map = s->map;
    char range[SHOWN_RANGE_BYTES];
    size_t count = 0;
    printf("adopted the shard at %s, which owns ", shard_url(s));
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (shard_owns_row(map, row) && (row == map->rows || !shard_owns_row(map, row - 1)))
            printf("%s%s", count++ ? ", and " : "", shown_range(shard_run_of(map, row), range));
    puts(count > 0 ? "" : "no keys");
}

static int adopt(struct ctl *c, struct shard *s, struct shard_map *map, struct err *err)
{
    struct buf body;
    map->self = s->id;
    buf_init(&body, BODY_BYTES);
    int code = api_shards_encode(&(struct api_shards){.map = map}, &body);
    ASSERT(code == 0);
    code = shard_change(c, s, CLIENT_POST, "/shards/adopt", slice_of(body.data, body.len), err);
    buf_release(&body);
    if (code != 0)
        err_prefix(err, "the shard at %s", shard_url(s));
    else if (c->output == OUTPUT_JSON)
        shard_print_json(s);
    else
        print_adopted(s);
    return code;
}

int shard_adopt(struct survey *v, struct err *err)
{
    int code = survey_add_all(v, err);
    code = code ? code : check_endpoints(v, err);
    if (code != 0)
        return code;
    survey_complete(v);
    struct shard_map *map = shard_map_new();
    code = check_others(v, err);
    code = code ? code : check_predecessors(v, err);
    code = code ? code : make_map(v, map, err);
    for (size_t i = 0; code == 0 && i < v->count; i++)
        if (v->list[i]->given && shard_is_restored(v->list[i]))
            code = adopt(v->c, v->list[i], map, err);
    mem_free(map);
    return code;
}
