/*
 * Returns restored clusters to their store. Each takes those ranges of its backup whose
 * present owner is replaced. The same rule serves one restored shard among live
 * ones, and a store of which all shards were restored.
 */
#include <stdio.h>

#include "cmd/raftkv-ctl/shard/shard_adopt.h"

/* ---- the store ---- */

static kv_version last_epoch(const struct shard_map *map)
{
    kv_version last = 0;
    for (uint32_t i = 0; i < map->row_count; i++)
        last = last > map->rows[i].epoch ? last : map->rows[i].epoch;
    return last;
}

static bool is_of_later_store(const struct shard *a, const struct shard *b)
{
    if (a->map->revision == 0 || digest_equal(a->map->store, b->map->store))
        return false;
    return a->map->detached != b->map->detached ? b->map->detached
                                                : last_epoch(a->map) > last_epoch(b->map);
}

/* A store that is restored as a whole takes a new id. A survey covers the store of its first cluster. */
static void choose_store(struct survey *v)
{
    for (size_t i = 1; i < v->count; i++) {
        struct shard *s = v->list[i];
        if (is_of_later_store(s, v->list[0])) {
            v->list[i] = v->list[0];
            v->list[0] = s;
        }
    }
}

/* Returns whether an interrupted run has put the restored cluster into the map of a shard. */
static bool is_announced(const struct survey *v, const struct shard *restored)
{
    for (size_t i = 0; i < v->count; i++)
        if (!v->list[i]->map->detached && shard_cluster_of(v->list[i]->map, restored->id))
            return true;
    return false;
}

/* Only the operator knows whether one store descends from another. */
static int check_store(const struct survey *v, const struct shard *s, struct err *err)
{
    const bool restored = shard_is_restored(s) && v->list[0]->map->revision > 0;
    if (survey_has_store_of(v, s) || (restored && is_announced(v, s)))
        return 0;
    if (!restored || !shard_options.force)
        return err_set(
            err, ERR_USAGE, "the clusters %s and %s belong to different stores%s", v->list[0]->name,
            s->name,
            restored
                ? "; give --force only if the first store was restored from backups of the second"
                : "");
    for (size_t i = 0; i < v->count; i++)
        if (survey_has_store_of(v, v->list[i]) && v->list[i]->report.catalog >= s->report.catalog)
            return 0;
    return err_set(err, ERR_CONFLICT,
                   "the backup at %s is from another store, and its later users and indexes would "
                   "replace those of this one; use an earlier backup, or restore all shards",
                   shard_url(s));
}

/* No map would tell such a cluster that the restored one has taken its keys. */
static int check_store_lasts(const struct survey *v, const struct shard *restored, struct err *err)
{
    const struct shard *last = survey_former_owner(v, restored->map);
    if (!last)
        return 0;
    return err_set(
        err, ERR_CONFLICT,
        "the cluster at %s has left the store of the backup at %s with all its keys, which "
        "would have two owners; to get the backup's keys, use raftkv-ctl revert --from-backup",
        shard_url(last), shard_url(restored));
}

static int check_clusters(const struct survey *v, struct err *err)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (shard_is_restored(s) && check_store_lasts(v, s, err) != 0)
            return err->code;
        if (s->given && check_store(v, s, err) != 0)
            return err->code;
        if (!shard_is_restored(s))
            continue;
        if (!s->given)
            return err_set(err, ERR_CONFLICT,
                           "the adoption of the restored cluster at %s is unfinished; add it to "
                           "the endpoints, or stop its nodes",
                           shard_url(s));
        const struct shard *twin = survey_restored_from(v, s->map->self);
        if (twin != s && twin->given)
            return err_set(err, ERR_USAGE,
                           "the clusters %s and %s were restored from the same shard; give the "
                           "endpoints of only one",
                           twin->name, s->name);
    }
    return 0;
}

/* ---- the clusters that are replaced ---- */

/* Only a shard that serves knows the clusters that have joined since the backup. */
static int check_witness(const struct survey *v, struct err *err)
{
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_serving(v->list[i]))
            return 0;
    ctl_note("shard adopt: no shard that serves has answered, and one that the backups do not know "
             "may own their ranges by now");
    if (shard_options.force)
        return 0;
    return err_set(
        err, ERR_CONFLICT,
        "add the endpoints of any shard that serves, or give --force only if there is none");
}

/* Replacing one silent shard needs no more than --ignore-silent. The other cases are likely mistakes. */
static int check_replaced(const struct survey *v, const struct shard *restored, struct err *err)
{
    const struct shard *origin = survey_find(v, restored->map->self);
    size_t count = 0, detached = 0;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (s->successor != restored || s == origin)
            continue;
        ctl_note("shard adopt: the backup at %s is from a predecessor of the shard at %s%s",
                 shard_url(restored), shard_url(s),
                 s->answers
                     ? ", which is detached, but may have newer keys; to keep them, " SHARD_RECOVERY
                     : ", and has none of that shard's writes");
        count++;
        detached += s->answers;
    }
    if (origin && !adopt_is_lost(origin) && !is_announced(v, restored) &&
        !(count > 0 && shard_options.force))
        return err_set(err, ERR_CONFLICT,
                       "the shard from which %s was restored still answers at %s, so its keys "
                       "would have two owners; stop its nodes first%s",
                       shard_url(restored), shard_url(origin),
                       count > 0 ? ", or give --force to adopt only the ranges of lost shards"
                                 : "");
    if ((count > 1 || detached > 0) && !shard_options.force)
        return err_set(err, ERR_CONFLICT,
                       "the backup at %s would replace %s; add restored copies of later backups to "
                       "the endpoints, or give --force if there are none",
                       shard_url(restored), count > 1 ? "several shards" : "a shard that answers");
    return 0;
}

/* ---- copies from unfinished moves ---- */

/* Returns whether the source's backup shows that it went on without the target's move. The id of a move
 * and the epochs of a cluster's own ranges are versions that the cluster has reached. */
static bool is_abandoned(const struct shard_move *move, const struct shard_map *backup)
{
    const struct shard_move *last = &backup->move;
    bool later =
        last->gives && (last->id > move->id || (last->id == move->id && last->outcome > MOVE_DONE));
    for (const struct shard_row *row = backup->rows; row < backup->rows + backup->row_count; row++)
        later |= digest_equal(row->owner, backup->self) && row->epoch > move->id;
    return later && digest_equal(backup->self, move->partner);
}

/* A source has the latest keys unless the backup was taken after its target had opened the range. */
static bool has_later_copy(const struct survey *v, const struct shard *s)
{
    const struct shard_move *move = &s->map->move;
    const struct slice start = shard_key(&move->start);
    const struct shard *restored = adopt_successor(v, move->partner);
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
        const struct shard *claimant = adopt_claimant(v, key);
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

/* ---- the map ---- */

/* Decides the row of the new map for one piece of the key space. The new owner's history begins at
 * its restore, so the row names no former owner. A row that has been announced keeps its epoch,
 * because the interrupted run's request may still arrive. */
static int decide_row(const struct survey *v, const struct adopt_piece *p, kv_version *epoch,
                      struct shard_row *row, struct err *err)
{
    const struct shard *copy = adopt_successor(v, p->row->owner),
                       *owner = survey_find(v, p->row->owner);
    const struct shard *heir = copy ? p->claimant : nullptr;
    char range[SHOWN_RANGE_BYTES];
    *row = *p->row;
    if (owner && shard_is_restored(owner) && row->epoch <= shard_options.above_version)
        heir = owner;
    if (heir) {
        int code = *epoch > 0 ? 0 : adopt_epoch(v, epoch, err);
        *row = (struct shard_row){.owner = heir->id, .epoch = *epoch};
        return code;
    }
    if (copy && !shard_options.force)
        return err_set(
            err, ERR_CONFLICT,
            "the shard received %s after the backup from which %s was restored; use a "
            "later backup, or give --force, and then adopt another backup that has them, "
            "or give them to a shard with raftkv-ctl shard adopt --start",
            shown_range(p->range, range), shard_url(copy));
    if (p->claimant && owner && adopt_is_lost(owner))
        ctl_note("shard adopt: %s stay with the shard at %s; if that is lost and has no backup, "
                 "restore the backup of %s once more, and adopt the result",
                 shown_range(p->range, range), shard_url(owner), shard_url(p->claimant));
    return 0;
}

static int decide_rows(const struct survey *v, struct shard_map *map, struct err *err)
{
    kv_version epoch = 0;
    for (struct adopt_piece p = {}; adopt_next_piece(v, &p);) {
        struct shard_row row;
        int code = decide_row(v, &p, &epoch, &row, err);
        if (code != 0)
            return code;
        if (!append_row(map, p.range.low, &row))
            return err_set(err, ERR_TOO_LARGE, "%s", shard_refusal_texts[SHARD_MAP_FULL]);
    }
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
            (v->list[i]->given && shard_is_serving(v->list[i])))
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
    int code = adopt_check_others(v, nullptr, err);
    for (size_t i = 0; code == 0 && i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            code = check_replaced(v, v->list[i], err);
    code = code ? code : check_copies(v, err);
    if (code != 0)
        return code;
    code = make_map(v, map, err);
    if (code == 0 && founds_store(v, map))
        ctl_note("shard adopt: the restored clusters own all ranges, so they form a new store, "
                 "separate from any shard of the original that still runs");
    else if (check_witness(v, code == 0 ? err : nullptr) != 0 && code == 0)
        code = ERR_CONFLICT; /* an earlier error stays, after the note */
    return code;
}

static int check_heir(const struct shard *s, const struct shard_map *map, struct err *err)
{
    if (!shard_is_owner(map, s->id) && !shard_options.force)
        return err_set(err, ERR_CONFLICT,
                       "other shards now own all ranges of the backup at %s, which would "
                       "delete all its keys; leave it out, or give --force",
                       shard_url(s));
    return 0;
}

/* ---- the command ---- */

static bool has_restored(const struct survey *v)
{
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            return true;
    return false;
}

static int return_to_store(struct survey *v, struct shard_map *map, struct err *err)
{
    int code = choose_map(v, map, err);
    for (size_t i = 0; code == 0 && i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            code = check_heir(v->list[i], map, err);
    code = code ? code : adopt_announce(v, map, err);
    for (size_t i = 0; code == 0 && i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            code = adopt_send(v, v->list[i], map, err);
    return code;
}

int adopt_restored(struct survey *v, struct shard_map *map, struct err *err)
{
    choose_store(v);
    int code = adopt_survey(v, err);
    code = code ? code : check_clusters(v, err);
    if (code == 0)
        code = has_restored(v) ? return_to_store(v, map, err) : survey_check_endpoints(v, err);
    return code ? code : adopt_finish(v, err);
}
