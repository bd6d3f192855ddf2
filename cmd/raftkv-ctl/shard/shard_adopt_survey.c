/*
 * Finds the shards that are lost, and the restored clusters that replace them. No map has the line of a
 * range's owners, but whichever cluster owned a key in a backup is a predecessor of its present owner.
 */
#include "cmd/raftkv-ctl/shard/shard_adopt.h"

/* ---- successors ---- */

bool adopt_is_lost(const struct shard *s)
{
    return s->answers ? s->map->detached && !shard_is_restored(s) : !client_denied(s->trouble.code);
}

const struct shard *adopt_successor(const struct survey *v, struct digest id)
{
    const struct shard *s = survey_find(v, id);
    return s ? s->successor : survey_restored_from(v, id);
}

const struct shard *adopt_claimant(const struct survey *v, struct slice key)
{
    const struct shard *best = nullptr;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (!shard_is_restored(s) || !digest_equal(shard_row_of(s->map, key)->owner, s->map->self))
            continue;
        if (!best || shard_row_of(s->map, key)->epoch > shard_row_of(best->map, key)->epoch)
            best = s;
    }
    return best;
}

bool adopt_next_piece(const struct survey *v, struct adopt_piece *piece)
{
    const struct shard_map *maps[SURVEY_MAX + 1] = {v->view};
    const struct slice key = piece->range.high;
    size_t count = 1;
    if (piece->row && key.len == 0)
        return false;
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_restored(v->list[i]))
            maps[count++] = v->list[i]->map;
    *piece = (struct adopt_piece){
        {key, next_border(maps, count, key)}, shard_row_of(v->view, key), adopt_claimant(v, key)};
    return true;
}

/* A target opens a range only at the word of its source, although other shards may know it as the owner already.
 * If the source is lost before that, the range is therefore lost with it. */
static struct digest holder_of(const struct survey *v, const struct shard_row *row)
{
    return survey_awaits_owner(v, row) ? row->former : row->owner;
}

/* Returns whether the restored cluster gets a range from the one that made its backup, or has been announced. */
static bool has_place(const struct survey *v, const struct shard *restored)
{
    for (struct adopt_piece p = {}; adopt_next_piece(v, &p);)
        if (p.claimant == restored && adopt_successor(v, holder_of(v, p.row)) == restored)
            return true;
    return shard_is_owner(v->view, restored->id);
}

static void replace_later_owners(struct survey *v, const struct shard *restored)
{
    for (struct adopt_piece p = {}; adopt_next_piece(v, &p);) {
        struct shard *holder = survey_find(v, holder_of(v, p.row));
        if (p.claimant == restored && holder && !holder->successor && adopt_is_lost(holder))
            holder->successor = restored;
    }
}

/* Chooses the restored cluster that succeeds each lost shard. A restored cluster that has a place
 * leaves other lost shards alone, because their own backups may follow. */
static void choose_successors(struct survey *v)
{
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        s->successor = adopt_is_lost(s) ? survey_restored_from(v, s->id) : nullptr;
    }
    for (size_t i = 0; i < v->count; i++)
        if (shard_is_restored(v->list[i]) && !has_place(v, v->list[i]))
            replace_later_owners(v, v->list[i]);
}

/* ---- whom to ask ---- */

/* Returns whether an adoption has decided on the range of the backup's move since. */
static bool is_superseded(const struct survey *v, const struct shard *restored)
{
    const struct shard_move *move = &restored->map->move;
    const struct key_range range = shard_move_range(move);
    for (const struct shard_row *row = shard_row_of(v->view, range.low);
         row <= shard_row_below(v->view, range.high); row++)
        if (!adopt_made_row(row) || row->epoch < move->id)
            return false;
    return true;
}

/* The target of a move that a backup shows may own that range by now. Copies of all shards do not ask it,
 * because they leave their store. */
static void add_partners(struct survey *v)
{
    bool rejoins = false;
    for (size_t i = 0; i < v->count; i++)
        rejoins |= v->list[i]->asked && !shard_is_restored(v->list[i]);
    for (size_t i = 0; rejoins && i < v->count; i++) {
        const struct shard_move *move = &v->list[i]->map->move;
        if (shard_is_restored(v->list[i]) && survey_has_store_of(v, v->list[i]) &&
            !is_superseded(v, v->list[i]) && move->state != MOVE_IDLE &&
            move->state != MOVE_PURGING)
            survey_add_named(v, move->partner);
    }
}

/* Returns whether the row's owner is lost, and may not have opened the range. Its source then still has the keys. */
static bool may_be_unopened(const struct survey *v, const struct shard_row *row)
{
    const struct shard *restored = adopt_successor(v, row->owner);
    if (restored)
        return shard_row_of(restored->map, shard_key(&row->start))->epoch < row->epoch;
    return shard_options.start &&
           digest_equal(row->owner, shard_row_of(v->view, slice_str(shard_options.start))->owner);
}

/* A survey follows the owners, and would miss a source that has given away its last range. */
static void add_sources(struct survey *v)
{
    for (uint32_t i = 0; i < v->view->row_count; i++)
        if (may_be_unopened(v, &v->view->rows[i]))
            survey_add_named(v, v->view->rows[i].former);
}

/* The cluster that made a backup is asked only if another map names it. Thus a store that is restored as a
 * whole has no contact with its original, which may keep running. */
static void ask_origins(struct survey *v)
{
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        bool named = false;
        for (size_t k = 0; !s->asked && k < v->count; k++) {
            const struct shard *other = v->list[k];
            named |= other->asked && !other->map->detached &&
                     (!other->answers || shard_cluster_of(other->map, s->id));
        }
        if (named)
            shard_ask(s);
    }
}

int adopt_survey(struct survey *v, struct err *err)
{
    for (size_t known = 0; known < v->count;) {
        survey_complete(v);
        known = v->count;
        ask_origins(v);
        survey_complete(v);
        choose_successors(v);
        add_partners(v);
        add_sources(v);
    }
    /* Format 3, in which 0.5.0 may still serve, would ignore the stages of an adoption. */
    for (size_t i = 0; i < v->count; i++)
        if (v->list[i]->answers && v->list[i]->report.adoption == ADOPTION_UNRECORDED)
            return err_set(err, ERR_CONFLICT,
                           "the cluster at %s needs a later data format; run raftkv-ctl upgrade "
                           "--data-format 6 there",
                           shard_url(v->list[i]));
    for (struct shard_row *row = v->view->rows; row < v->view->rows + v->view->row_count; row++)
        if (survey_awaits_owner(v, row) && (shard_options.start || adopt_successor(v, row->former)))
            *row = (struct shard_row){row->start, .owner = row->former, .epoch = row->epoch};
    return survey_check_view(v, err);
}

/* ---- what the others say ---- */

/* A shard that does not answer may have received a range from the lost one. */
int adopt_check_others(const struct survey *v, const struct shard *lost, struct err *err)
{
    int code = survey_check_endpoints(v, err);
    if (code != 0)
        return code;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        struct err why;
        if (s == lost || !s->asked || (s->answers && s->has_leader) ||
            (!s->answers && survey_restored_from(v, s->id)))
            continue;
        if (s->answers)
            err_set(&why, ERR_NO_LEADER, "the shard at %s has no leader", shard_url(s));
        else
            shard_silent(s, &why);
        if (s->given || client_denied(why.code))
            return err_copy(err, why.code, &why);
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
