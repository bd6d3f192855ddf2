/*
 * Returns restored clusters to their store. Each takes the ranges that it owned in its backup, except
 * for those that have gone to another shard since. The same rule serves one restored shard among live
 * ones, and a store of which all shards were restored. A range of which no backup exists can be given
 * to a shard that serves.
 */
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/shard.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/store/restore.h"

enum { BODY_BYTES = 2 << 20 };

static bool serves(const struct shard *s)
{
    return s->answers && s->map->revision > 0 && !s->map->detached;
}

/* Returns a shard that an interrupted run has given the map that it made for the restored one too. */
static const struct shard *adopted_before(const struct survey *v, const struct shard *restored)
{
    for (size_t i = 0; i < v->count; i++)
        if (!v->list[i]->map->detached && shard_cluster_of(v->list[i]->map, restored->id) &&
            !digest_equal(v->list[i]->map->store, restored->map->store))
            return v->list[i];
    return NULL;
}

static struct digest store_of(const struct survey *v, const struct shard *s)
{
    const struct shard *sibling = shard_is_restored(s) ? adopted_before(v, s) : NULL;
    return (sibling ? sibling : s)->map->store;
}

static int check_endpoints(const struct survey *v, struct err *err)
{
    bool any = false;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const bool restored = shard_is_restored(s);
        if (!digest_equal(store_of(v, s), store_of(v, v->list[0])))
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
static int complete_survey(struct survey *v, struct err *err)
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
static int check_others(const struct survey *v, const struct shard *lost, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        struct err why;
        if (s == lost || !s->asked || (s->answers && s->has_leader))
            continue;
        if (s->answers)
            err_set(&why, ERR_NO_LEADER, "the shard at %s has no leader", shard_url(s));
        else
            shard_silent(s, &why);
        if (s->given)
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

/* Only a shard that serves knows the clusters that have joined since the backup. */
static int check_witness(const struct survey *v, struct err *err)
{
    for (size_t i = 0; i < v->count; i++)
        if (serves(v->list[i]))
            return 0;
    ctl_note("shard adopt: no shard that serves has answered, and one that the backups do not know "
             "may own their ranges by now");
    if (shard_options.force)
        return 0;
    return err_set(
        err, ERR_CONFLICT,
        "add the endpoints of any shard that serves, or give --force only if there is none");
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

/* Returns whether the shard has the range of an unfinished move with the lost one, which owns all of it. */
static bool has_copy(const struct survey *v, const struct shard *s, struct digest lost)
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

/* Returns whether the source's backup shows that it went on without the target's move. The id of a move
 * and the epochs of a cluster's own ranges are versions that the cluster has reached. */
static bool is_abandoned(const struct shard_move *move, const struct shard_map *backup)
{
    const struct shard_move *last = &backup->move;
    bool later =
        last->gives && (last->id > move->id || (last->id == move->id && last->outcome > MOVE_DONE));
    for (const struct shard_row *row = backup->rows; row < backup->rows + backup->row_count; row++)
        later |= digest_equal(row->owner, backup->self) && row->epoch > move->id;
    return later;
}

/* A source has the latest keys unless the backup was taken after its target had opened the range. */
static bool has_later_copy(const struct survey *v, const struct shard *s)
{
    const struct shard_move *move = &s->map->move;
    const struct slice start = shard_key(&move->start);
    const struct shard *restored = survey_restored_from(v, move->partner);
    if (!restored || !has_copy(v, s, move->partner))
        return false;
    return move->gives
               ? shard_row_of(restored->map, start)->epoch < shard_row_of(s->map, start)->epoch
               : s->report.whole && !is_abandoned(move, restored->map);
}

static int check_copies(const struct survey *v, struct err *err)
{
    char range[SHOWN_RANGE_BYTES];
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const struct shard_move *move = &s->map->move;
        if (!has_later_copy(v, s))
            continue;
        shown_range(shard_move_range(move), range);
        if (!claimant_of(v, shard_key(&move->start)))
            return err_set(err, ERR_CONFLICT,
                           "the shard at %s has the only copy of %s; first run raftkv-ctl shard "
                           "adopt --start at that shard",
                           shard_url(s), range);
        if (!shard_options.force)
            return err_set(
                err, ERR_CONFLICT,
                "the shard at %s has a copy of %s from a move, which is newer than the backup%s; "
                "to keep the copy, first run raftkv-ctl shard adopt --start at that shard; to "
                "prefer the backup, give --force",
                shard_url(s), range,
                move->gives ? "" : " unless that was taken after the two shards last had contact");
    }
    return 0;
}

/* Returns an epoch above every version that a lost shard can have reached, by the rule of a restore. That
 * shard has raised its versions to those of the others, which may be ahead of the clock. */
static kv_version new_epoch(const struct survey *v, kv_version least)
{
    kv_version known = 0;
    for (size_t i = 0; i < v->count; i++)
        if (!shard_is_restored(v->list[i]) && known < v->list[i]->report.version)
            known = v->list[i]->report.version;
    for (uint32_t i = 0; i < v->view->row_count; i++)
        known = known > v->view->rows[i].epoch ? known : v->view->rows[i].epoch;
    return least > known + RESTORE_STEP ? least : known + RESTORE_STEP;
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
        *row = (struct shard_row){.owner = claimant->id,
                                  .epoch = new_epoch(v, claimant->report.version)};
    } else if (copy && !shard_options.force) {
        return err_set(err, ERR_CONFLICT,
                       "the shard received %s after the backup from which %s was restored; use a "
                       "later backup, or give --force, and then give them to a shard with "
                       "raftkv-ctl shard adopt --start",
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
        if (shard_is_restored(v->list[i]) || shard_is_owner(map, v->list[i]->id) ||
            (v->list[i]->given && serves(v->list[i])))
            code = add_cluster(v, v->list[i], map, err);
    bool separate = code == 0;
    for (uint32_t i = 0; i < map->cluster_count; i++)
        separate &= shard_is_restored(survey_find(v, map->clusters[i].id));
    if (separate)
        map->store = map->rows[0].owner;
    return code;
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

/* Returns the latest catalog that the cluster can fetch from those in the map. */
static kv_version latest_catalog(const struct survey *v, const struct shard_map *map)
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
static int introduce(struct survey *v, const struct shard *adopted, struct err *err)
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

static int adopt(struct survey *v, struct shard *s, struct shard_map *map, kv_version catalog,
                 struct err *err)
{
    int code = send_map(v, s, map, catalog, shard_options.start != NULL, err);
    if (code != 0)
        err_prefix(err, "the shard at %s", shard_url(s));
    else if (v->c->output == OUTPUT_JSON)
        shard_print_json(s);
    else
        print_owned(s);
    return code;
}

static bool founds_store(const struct survey *v, const struct shard_map *map)
{
    return !digest_equal(map->store, v->list[0]->map->store);
}

static int choose_map(struct survey *v, struct shard_map *map, struct err *err)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const struct shard *sibling = shard_is_restored(s) ? adopted_before(v, s) : NULL;
        if (sibling) {
            shard_map_copy(map, sibling->map);
            return 0;
        }
    }
    int code = complete_survey(v, err);
    code = code ? code : check_others(v, NULL, err);
    code = code ? code : check_predecessors(v, err);
    code = code ? code : check_copies(v, err);
    if (code != 0)
        return code;
    code = make_map(v, map, err);
    if (code == 0 && founds_store(v, map))
        ctl_note("shard adopt: the restored clusters own all ranges, so they form a new store, "
                 "separate from any shard of the original that still runs");
    else if (check_witness(v, code == 0 ? err : NULL) != 0 && code == 0)
        code = ERR_CONFLICT; /* an earlier error stays, after the note */
    return code;
}

static int check_all_own(const struct survey *v, const struct shard_map *map, struct err *err)
{
    for (size_t i = 0; !shard_options.force && i < v->count; i++)
        if (shard_is_restored(v->list[i]) && !shard_is_owner(map, v->list[i]->id))
            return err_set(err, ERR_CONFLICT,
                           "other shards now own all ranges of the backup at %s, which would "
                           "delete all its keys; leave it out, or give --force",
                           shard_url(v->list[i]));
    return 0;
}

static int adopt_restored(struct survey *v, struct shard_map *map, struct err *err)
{
    int code = check_endpoints(v, err);
    code = code ? code : choose_map(v, map, err);
    code = code ? code : check_all_own(v, map, err);
    const kv_version catalog = code == 0 ? latest_catalog(v, map) : 0;
    struct shard *last = NULL;
    for (size_t i = 0; code == 0 && i < v->count; i++) {
        if (!v->list[i]->given || !shard_is_restored(v->list[i]))
            continue;
        last = v->list[i];
        code = adopt(v, last, map, catalog, err);
    }
    return code || !last ? code : introduce(v, last, err);
}

/* ---- the range of a lost shard ---- */

static int choose_range(const struct survey *v, const struct shard *lost, struct key_range *range,
                        struct err *err)
{
    const struct shard *heir = v->list[0];
    const struct key_range run = shard_run_of(v->view, shard_row_of(v->view, range->low));
    const struct key_range moved = shard_move_range(&heir->map->move);
    char shown[SHOWN_RANGE_BYTES];
    range->high = shard_options.end             ? slice_str(shard_options.end)
                  : has_copy(v, heir, lost->id) ? moved.high
                                                : run.high;
    if (has_copy(v, heir, lost->id) &&
        (slice_compare(range->low, moved.low) != 0 || slice_compare(range->high, moved.high) != 0))
        return err_set(err, ERR_CONFLICT, "the shard has a copy of %s; first adopt exactly these",
                       shown_range(moved, shown));
    if (run.high.len > 0 && (range->high.len == 0 || slice_compare(range->high, run.high) > 0))
        return err_set(err, ERR_CONFLICT, "the lost shard owns only %s", shown_range(run, shown));
    for (size_t i = 1; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const struct key_range copy = shard_move_range(&s->map->move);
        if (has_copy(v, s, lost->id) &&
            (key_range_has(copy, range->low) || key_range_has(*range, copy.low)))
            return err_set(err, ERR_CONFLICT,
                           "the shard at %s has a copy of %s; give its endpoints to keep them",
                           shard_url(s), shown_range(copy, shown));
    }
    return 0;
}

static int check_heir(const struct survey *v, const struct shard *lost, struct key_range range,
                      struct err *err)
{
    const struct shard *heir = v->list[0];
    char shown[SHOWN_RANGE_BYTES];
    bool keeps = has_copy(v, heir, lost->id);
    if (keeps && heir->map->move.state == MOVE_INCOMING && !heir->report.whole)
        return err_set(err, ERR_CONFLICT,
                       "the shard has only a part of the range; first run raftkv-ctl shard cancel");
    if (shard_options.force)
        return 0;
    return err_set(err, ERR_CONFLICT,
                   "the shard at %s would take over %s, %s; give --force only if the shard at %s "
                   "is permanently lost",
                   shard_url(heir), shown_range(range, shown),
                   keeps ? "as it has them from their move, without any later writes"
                         : "which would then all be absent (if they were moving to a new cluster, "
                           "give its endpoints instead)",
                   shard_url(lost));
}

/* The map gives the range to the heir. Its other rows mean nothing. */
static int take_over(struct survey *v, struct shard_map *map, struct err *err)
{
    struct shard *heir = v->list[0];
    struct key_range range = {.low = slice_str(shard_options.start)};
    if (v->count > 1 || heir->map->revision == 0 || heir->map->detached)
        return err_set(err, ERR_USAGE,
                       "with --start, the endpoints must lead to one shard that serves");
    int code = complete_survey(v, err);
    if (code != 0)
        return code;
    const struct shard *lost = survey_owner(v, range.low);
    if (!lost)
        return err_set(err, ERR_INTERNAL, "no map has the address of the range's owner");
    if (lost->answers ? !lost->map->detached : client_denied(lost->trouble.code))
        return err_set(err, ERR_CONFLICT,
                       "the owner of the range still answers at %s; use raftkv-ctl shard move, or "
                       "stop its nodes",
                       shard_url(lost));
    if (lost->answers)
        ctl_note("shard adopt: the cluster at %s is detached, but may still have the keys; to keep "
                 "them, %s",
                 shard_url(lost),
                 shard_is_restored(lost) ? "add it to the endpoints, and leave out --start"
                                         : SHARD_RECOVERY);
    code = choose_range(v, lost, &range, err);
    code = code ? code : check_others(v, lost, err);
    code = code ? code : check_heir(v, lost, range, err);
    if (code != 0)
        return code;
    shard_map_copy(map, heir->map);
    map->move = (struct shard_move){0};
    map->row_count = 0;
    const struct shard_row other = {.owner = shard_row_of(heir->map, range.low)->owner};
    if (range.low.len > 0)
        append_row(map, slice_of(NULL, 0), &other);
    append_row(
        map, range.low,
        &(struct shard_row){.owner = heir->id, .epoch = new_epoch(v, clock_wall_ms() * 1000)});
    if (range.high.len > 0)
        append_row(map, range.high, &other);
    code = adopt(v, heir, map, latest_catalog(v, map), err);
    return code ? code : introduce(v, heir, err);
}

int shard_adopt(struct survey *v, struct err *err)
{
    struct shard_map *map = shard_map_new();
    int code = survey_add_all(v, err);
    code = code ? code : (shard_options.start ? take_over : adopt_restored)(v, map, err);
    mem_free(map);
    return code;
}
