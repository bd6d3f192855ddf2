/*
 * Each shard is cut by its own clock, so a range that was moving may have two owners or none. Every shard that knows of
 * that hand-over is then cut before it. A cluster whose ranges all have later owners is left out.
 */
#include <inttypes.h>

#include "lib/archive/extract_internal.h"
#include "lib/base/history_point.h"
#include "lib/doctor/survey.h"

/* A range within which no map has a border. */
struct piece {
    struct key_range range;
    const struct shard_row *newest; /* its row with the highest epoch */
};

static bool is_shard(const struct extracted *s)
{
    return s->map->revision > 0;
}

/* The first cluster of a store owns all keys without a map until its first move. So does the last one after it has
 * deleted its map, and its history then begins no earlier than any epoch. */
static kv_version claimed_epoch(const struct extracted *s, struct digest store, struct slice key)
{
    if (!is_shard(s) && s->facts.header.ended_shard_revision > 0)
        return s->facts.header.history_start;
    if (!is_shard(s))
        return digest_equal(s->line->cluster, store) ? STATE_FIRST_VERSION : 0;
    const struct shard_row *row = shard_row_of(s->map, key);
    return !s->map->detached && shard_owns_row(s->map, row) ? row->epoch : 0;
}

/* Advances a piece that is at first of zeros. At least one state must be a shard. */
static bool next_piece(const struct extraction *x, struct piece *p)
{
    const struct shard_map *maps[SURVEY_MAX];
    size_t count = 0;
    if (p->newest && p->range.high.len == 0)
        return false;
    *p = (struct piece){.range.low = p->range.high};
    for (const struct extracted *s = x->states; s < x->states + x->count; s++) {
        if (!is_shard(s))
            continue;
        const struct shard_row *row = shard_row_of(s->map, p->range.low);
        maps[count++] = s->map;
        if (!p->newest || row->epoch > p->newest->epoch)
            p->newest = row;
    }
    p->range.high = next_border(maps, count, p->range.low);
    return p->newest != nullptr;
}

static bool is_last_owner(const struct extracted *s, struct digest store, const struct piece *p)
{
    const kv_version epoch = claimed_epoch(s, store, p->range.low);
    return epoch > 0 && epoch >= p->newest->epoch;
}

static int cut_before(struct extraction *x, const struct piece *p, struct err *err)
{
    char range[SHOWN_RANGE_BYTES], owner[HEX128_BYTES], time[HISTORY_POINT_TEXT_BYTES];
    const kv_version epoch = p->newest->epoch;
    struct shard_border key; /* the piece borrows from maps that are replaced here */
    bool archived = false;
    shard_border_set(&key, p->range.low);
    shown_range(p->range, range);
    for (size_t i = 0; i < x->count; i++)
        archived |= digest_equal(x->states[i].line->cluster, p->newest->owner);
    if (!archived && !x->or_earlier)
        return err_set(err, ERR_COMPACTED,
                       "the archive lacks that moment of shard %s, which owns %s; --or-earlier "
                       "takes the last state before its move",
                       hex128(p->newest->owner, owner), range);
    for (struct extracted *s = x->states; s < x->states + x->count; s++) {
        if (!is_shard(s) || shard_row_of(s->map, shard_key(&key))->epoch != epoch)
            continue;
        s->index = s->owners_index - 1;
        s->time_ms = 0;
        if (!extract_base(s))
            return err_set(
                err, ERR_COMPACTED,
                "the shards disagree on the owner of %s, and line %s does not reach back "
                "before that move; give another time",
                range, s->line->name);
        int code = extract_build(x->archive, s, err);
        if (code != 0)
            return code;
        archive_note(x->archive,
                     "line %s is cut earlier, at version %" PRIu64 " of %s, before the move of %s",
                     s->line->name, s->version,
                     history_point_text(HISTORY_POINT_TIME | s->time_ms, time), range);
    }
    return 0;
}

/* Sets `*agreed` if each key has one owner, and otherwise cuts some shards earlier. */
static int reconcile_once(struct extraction *x, struct digest store, bool *agreed, struct err *err)
{
    bool needed[SURVEY_MAX] = {};
    for (struct piece p = {}; next_piece(x, &p);)
        for (size_t i = 0; i < x->count; i++)
            needed[i] |= is_last_owner(&x->states[i], store, &p);
    for (struct piece p = {}; next_piece(x, &p);) {
        size_t claims = 0, last_owners = 0;
        for (size_t i = 0; i < x->count; i++) {
            if (needed[i] && claimed_epoch(&x->states[i], store, p.range.low) > 0)
                claims++;
            if (is_last_owner(&x->states[i], store, &p))
                last_owners++;
        }
        if (last_owners > 1)
            return extract_refuse_several(x, err);
        if (claims != 1 || last_owners == 0)
            return cut_before(x, &p, err);
    }
    for (size_t i = x->count; i-- > 0;) {
        if (needed[i])
            continue;
        archive_note(x->archive, "line %s is left out, because it owns no keys of the store",
                     x->states[i].line->name);
        extract_remove(x, i);
    }
    *agreed = true;
    return 0;
}

static bool is_former_shard(const struct extraction *x, const struct extracted *s)
{
    if (!is_shard(s) || shard_is_owner(s->map, s->map->self))
        return false;
    for (const struct extracted *last = x->states; last < x->states + x->count; last++)
        if (last->facts.header.ended_shard_revision > 0 &&
            (!is_shard(last) || !digest_equal(last->map->store, s->map->store)))
            return true;
    return false;
}

void extract_drop_former_shards(struct extraction *x)
{
    for (size_t i = x->count; i-- > 0;)
        if (is_former_shard(x, &x->states[i]))
            extract_remove(x, i);
}

int extract_reconcile_shards(struct extraction *x, struct err *err)
{
    extract_drop_former_shards(x);
    int code = x->count > SURVEY_MAX ? extract_refuse_several(x, err) : 0;
    for (bool agreed = false; code == 0 && !agreed;) {
        const struct shard_map *any = nullptr;
        for (const struct extracted *s = x->states; s < x->states + x->count; s++) {
            if (is_shard(s) && any && !digest_equal(any->store, s->map->store))
                return extract_refuse_several(x, err);
            any = is_shard(s) ? s->map : any;
        }
        if (!any)
            return x->count > 1 ? extract_refuse_several(x, err) : 0;
        code = reconcile_once(x, any->store, &agreed, err);
    }
    return code;
}
