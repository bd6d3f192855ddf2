/*
 * Returns restored clusters to their store. Each takes the ranges that it owned in its backup, except
 * for those that have gone to another shard since. The same rule serves one restored shard among live
 * ones, and a store of which all shards were restored.
 */
#include <stdio.h>

#include "cmd/raftkv-ctl/shard_adopt.h"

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
    }
    return 0;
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
        if (named && (shard_ask(s) ? !s->map->detached : client_denied(s->trouble.code)))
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
    if (!restored || !adopt_has_copy(v, s, move->partner))
        return false;
    return move->gives
               ? shard_row_of(restored->map, start)->epoch < shard_row_of(s->map, start)->epoch
               : s->report.whole && !is_abandoned(move, restored->map);
}

static bool is_in_backups(const struct survey *v, struct key_range range)
{
    struct slice key = range.low;
    do {
        const struct shard *claimant = claimant_of(v, key);
        if (!claimant)
            return false;
        key = shard_row_range(claimant->map, shard_row_of(claimant->map, key)).high;
    } while (key.len > 0 && key_range_has(range, key));
    return true;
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
        if (!is_in_backups(v, shard_move_range(move)))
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
                                  .epoch = adopt_epoch(v, claimant->report.version)};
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
    int code = adopt_survey(v, err);
    code = code ? code : adopt_check_others(v, NULL, err);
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

/* Returns whether a shard that serves does not know this one yet, or has a later catalog. */
static bool is_unfinished(const struct survey *v, const struct shard *s)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *other = v->list[i];
        if (serves(other) && shard_cluster_of(s->map, other->id) &&
            (!shard_cluster_of(other->map, s->id) || s->report.catalog < other->report.catalog))
            return true;
    }
    return false;
}

/* Completes a run that was interrupted after its last adoption. */
static int resume(struct survey *v, struct err *err)
{
    bool any = false;
    survey_complete(v);
    int code = survey_check_endpoints(v, err);
    for (size_t i = 0; code == 0 && i < v->count; i++) {
        struct shard *s = v->list[i];
        if (!s->given || !serves(s) || !shard_is_owner(s->map, s->id) || !is_unfinished(v, s))
            continue;
        any = true;
        adopt_print(v->c, s);
        code = adopt_introduce(v, s, err);
        code = code ? code : adopt_await_catalog(v->c, s, adopt_catalog(v, s->map), err);
    }
    if (code != 0 || any)
        return code;
    return err_set(err, ERR_CONFLICT,
                   "no endpoint leads to a restored shard that has not been adopted yet");
}

static bool has_restored(const struct survey *v)
{
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            return true;
    return false;
}

int adopt_restored(struct survey *v, struct shard_map *map, struct err *err)
{
    int code = check_endpoints(v, err);
    if (code == 0 && !has_restored(v))
        return resume(v, err);
    code = code ? code : choose_map(v, map, err);
    code = code ? code : check_all_own(v, map, err);
    const kv_version catalog = code == 0 ? adopt_catalog(v, map) : 0;
    struct shard *adopted[SURVEY_MAX];
    size_t count = 0;
    for (size_t i = 0; code == 0 && i < v->count; i++) {
        if (!v->list[i]->given || !shard_is_restored(v->list[i]))
            continue;
        adopted[count++] = v->list[i];
        code = adopt_send(v, v->list[i], map, catalog, err);
    }
    if (code == 0 && count > 0)
        code = adopt_introduce(v, adopted[count - 1], err);
    for (size_t i = 0; code == 0 && i < count; i++)
        code = adopt_await_catalog(v->c, adopted[i], catalog, err);
    return code;
}
