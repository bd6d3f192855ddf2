#include "cmd/raftkv-ctl/shard_adopt.h"

#include <stdio.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/store/restore.h"

enum { BODY_BYTES = 2 << 20 };

/* Returns whether the row's owner is lost, and may not have opened the range. Its source then still has the keys. */
static bool may_be_unopened(const struct survey *v, const struct shard_row *row)
{
    const struct shard *restored = survey_restored_from(v, row->owner);
    if (restored)
        return shard_row_of(restored->map, shard_key(&row->start))->epoch < row->epoch;
    return shard_options.start &&
           digest_equal(row->owner, shard_row_of(v->view, slice_str(shard_options.start))->owner);
}

/* The target of a move that a backup shows may own that range by now. Copies of all shards do not ask it,
 * because they leave their store. */
static void ask_partners(struct survey *v)
{
    bool rejoins = false;
    for (size_t i = 0; i < v->count; i++)
        rejoins |= v->list[i]->asked && !shard_is_restored(v->list[i]);
    for (size_t i = 0; rejoins && i < v->count; i++) {
        const struct shard_move *move = &v->list[i]->map->move;
        if (shard_is_restored(v->list[i]) && move->state != MOVE_IDLE &&
            move->state != MOVE_PURGING)
            survey_add_named(v, move->partner);
    }
    survey_complete(v);
}

/* A survey follows the owners, and would miss a source that has given away its last range. */
static void ask_sources(struct survey *v)
{
    for (size_t known = 0; known < v->count;) {
        known = v->count;
        for (uint32_t i = 0; i < v->view->row_count; i++)
            if (may_be_unopened(v, &v->view->rows[i]))
                survey_add_named(v, v->view->rows[i].former);
        survey_complete(v);
    }
}

/* A target opens a range only at the word of its source, although other shards may know it as the owner already.
 * If the source is lost before that, the range is therefore lost with it. */
int adopt_survey(struct survey *v, struct err *err)
{
    survey_complete(v);
    ask_partners(v);
    ask_sources(v);
    for (struct shard_row *row = v->view->rows; row < v->view->rows + v->view->row_count; row++)
        if (survey_awaits_owner(v, row) &&
            (shard_options.start || survey_restored_from(v, row->former)))
            *row = (struct shard_row){row->start, .owner = row->former, .epoch = row->epoch};
    return survey_check_view(v, err);
}

/* A shard that does not answer may have received a range from the lost one. */
int adopt_check_others(const struct survey *v, const struct shard *lost, struct err *err)
{
    int code = survey_check_endpoints(v, err);
    if (code != 0)
        return code;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        struct err why;
        if (s == lost || !s->asked || (s->answers && s->has_leader))
            continue;
        if (s->answers)
            err_set(&why, ERR_NO_LEADER, "the shard at %s has no leader", shard_url(s));
        else
            shard_silent(s, &why);
        if (s->given || client_denied(why.code))
            return err_set(err, why.code, "%s", why.text);
        ctl_note("shard adopt: %s", why.text);
        code = why.code;
    }
    if (code == 0 || shard_options.ignore_silent)
        return 0;
    return err_set(
        err, code,
        "a shard that could not be asked may have newer keys; start it, or add its restored copy "
        "to the endpoints, or give --ignore-silent if each such shard is lost or retired");
}

bool adopt_has_copy(const struct survey *v, const struct shard *s, struct digest lost)
{
    const struct shard_move *move = &s->map->move;
    const struct key_range range = shard_move_range(move);
    bool has = s->answers && !s->map->detached && digest_equal(move->partner, lost) &&
               (move->state == MOVE_GIVEN || move->state == MOVE_INCOMING);
    for (const struct shard_row *row = shard_row_of(v->view, range.low);
         has && row <= shard_row_below(v->view, range.high); row++)
        has = digest_equal(row->owner, lost);
    return has;
}

kv_version adopt_epoch(const struct survey *v, kv_version least)
{
    kv_version known = 0;
    for (size_t i = 0; i < v->count; i++)
        if (!shard_is_restored(v->list[i]) && known < v->list[i]->report.version)
            known = v->list[i]->report.version;
    for (uint32_t i = 0; i < v->view->row_count; i++)
        known = known > v->view->rows[i].epoch ? known : v->view->rows[i].epoch;
    return least > known + RESTORE_STEP ? least : known + RESTORE_STEP;
}

static void print_owned(const struct shard *s)
{
    const struct shard_map *map = s->map;
    char range[SHOWN_RANGE_BYTES];
    size_t count = 0;
    printf(shard_options.start ? "the shard at %s now owns "
                               : "adopted the shard at %s, which owns ",
           shard_url(s));
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (shard_owns_row(map, row) && (row == map->rows || !shard_owns_row(map, row - 1)))
            printf("%s%s", count++ ? ", and " : "", shown_range(shard_run_of(map, row), range));
    puts(count > 0 ? "" : "no keys");
}

void adopt_print(const struct ctl *c, const struct shard *s)
{
    if (c->output == OUTPUT_JSON)
        shard_print_json(s);
    else
        print_owned(s);
}

kv_version adopt_catalog(const struct survey *v, const struct shard_map *map)
{
    kv_version latest = 0;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (s->answers && (shard_is_restored(s) || !s->map->detached) &&
            shard_cluster_of(map, s->id) && latest < s->report.catalog)
            latest = s->report.catalog;
    }
    return latest;
}

static int send_map(struct survey *v, struct shard *s, struct shard_map *map, kv_version catalog,
                    bool force, struct err *err)
{
    struct buf body;
    map->self = s->id;
    buf_init(&body, BODY_BYTES);
    int code = api_shards_encode(&(struct api_shards){.map = map, .catalog = catalog}, &body);
    ASSERT(code == 0);
    code = shard_change(v->c, s, CLIENT_POST, force ? "/shards/adopt?force=true" : "/shards/adopt",
                        slice_of(body.data, body.len), err);
    buf_release(&body);
    return code;
}

/* With TLS, the other shards may refuse a cluster whose hosts their maps lack. A conflict means that they know it. */
int adopt_introduce(struct survey *v, const struct shard *adopted, struct err *err)
{
    struct shard_map *map = shard_map_new();
    int failure = 0;
    shard_map_copy(map, adopted->map);
    map->move = (struct shard_move){0};
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        struct err why;
        if (s == adopted || !s->answers || !s->has_leader || s->map->detached ||
            !shard_cluster_of(map, s->id))
            continue;
        int code = send_map(v, s, map, 0, false, &why);
        if (code != 0 && code != ERR_CONFLICT)
            failure =
                err_set(err, code,
                        "the adoption is complete, but the shard at %s may not know of it, so "
                        "run raftkv-ctl doctor: %s",
                        shard_url(s), why.text);
    }
    mem_free(map);
    return failure;
}

int adopt_send(struct survey *v, struct shard *s, struct shard_map *map, kv_version catalog,
               struct err *err)
{
    int code = send_map(v, s, map, catalog, shard_options.start != NULL, err);
    if (code != 0)
        err_prefix(err, "the shard at %s", shard_url(s));
    else
        adopt_print(v->c, s);
    return code;
}

/* A denial shows that the shard has taken later users than those by which it has allowed the adoption. */
int adopt_await_catalog(struct ctl *c, struct shard *s, kv_version catalog, struct err *err)
{
    const uint64_t deadline_us = clock_now_us() + c->timeout_ms * 1000;
    while (s->report.catalog < catalog && poll_wait(deadline_us))
        if (!shard_ask(s) && client_denied(s->trouble.code))
            return 0;
    if (s->report.catalog >= catalog)
        return 0;
    c->reply.outcome = OUTCOME_UNKNOWN;
    return err_set(err, ERR_UNKNOWN,
                   "the adoption is recorded, but the shard at %s serves no keys until it has "
                   "fetched the latest users and indexes; check that it can reach the other "
                   "shards, and that their --tls-member-names, if set, include it",
                   shard_url(s));
}

int shard_adopt(struct survey *v, struct err *err)
{
    struct shard_map *map = shard_map_new();
    int code = survey_add_all(v, err);
    code = code ? code : (shard_options.start ? adopt_range : adopt_restored)(v, map, err);
    if (client_denied(code))
        ctl_note("shard adopt: every cluster that runs must accept the credentials, and a restored "
                 "or retired "
                 "one has older users; see SECURITY in raftkv-shards(7)");
    mem_free(map);
    return code;
}
