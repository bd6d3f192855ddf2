#include "lib/kv/shard/shard_orphan.h"

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_map_internal.h"

/* Looks at the ranges that `hints` gives to the cluster of `owner`. */
static kv_version disowned(const struct shard_map *hints, const struct shard_map *owner)
{
    for (const struct shard_row *hint = hints->rows; hint < hints->rows + hints->row_count;
         hint++) {
        const struct key_range range = shard_row_range(hints, hint);
        if (!digest_equal(hint->owner, owner->self) || hint->epoch == 0)
            continue;
        const struct shard_row *last = shard_row_below(owner, range.high);
        for (const struct shard_row *row = shard_row_of(owner, range.low); row <= last; row++)
            if (row->epoch <= hint->epoch && !shard_owns_row(owner, row))
                return hint->epoch;
    }
    return 0;
}

static bool share_store(const struct shard_map *mine, const struct shard_map *theirs)
{
    return mine->revision > 0 && theirs->revision > 0 && !mine->detached &&
           digest_equal(mine->store, theirs->store);
}

kv_version shard_orphan_epoch(const struct shard_map *mine, const struct shard_map *theirs)
{
    if (!share_store(mine, theirs))
        return 0;
    kv_version epoch = disowned(mine, theirs);
    return epoch > 0 || theirs->detached ? epoch : disowned(theirs, mine);
}

static kv_version latest_epoch(const struct shard_map *map, struct key_range range)
{
    const struct shard_row *last = shard_row_below(map, range.high);
    kv_version epoch = 0;
    for (const struct shard_row *row = shard_row_of(map, range.low); row <= last; row++)
        epoch = row->epoch > epoch ? row->epoch : epoch;
    return epoch;
}

bool shard_move_overtaken(const struct shard_map *mine, const struct shard_map *theirs)
{
    const struct key_range range = shard_move_range(&mine->move);
    return share_store(mine, theirs) && latest_epoch(theirs, range) > latest_epoch(mine, range);
}

/* A target cannot open later either, because a source that has given makes no more pages. */
static bool is_abandoned(const struct shard_map *mine, const struct shard_map *theirs)
{
    const struct shard_move *move = &mine->move, *other = &theirs->move;
    const struct key_range range = shard_move_range(move);
    if (!share_store(mine, theirs) || move->state != MOVE_GIVEN ||
        !digest_equal(move->partner, theirs->self))
        return false;
    const struct shard_row *row = shard_row_of(mine, range.low);
    bool expects = other->state == MOVE_INCOMING && other->id == move->id &&
                   digest_equal(other->partner, mine->self);
    return !expects && latest_epoch(theirs, range) <= move->sealed &&
           row == shard_row_below(mine, range.high) && digest_equal(row->owner, move->partner);
}

/* Nobody has written the range, so the next epoch suffices. That also makes the step fail once the range has
 * changed hands again. */
struct shard_step shard_reclaim(const struct shard_map *mine, const struct shard_map *theirs,
                                struct buf *data)
{
    const struct key_range range = shard_move_range(&mine->move);
    if (!is_abandoned(mine, theirs))
        return (struct shard_step){};
    struct shard_map *given = shard_map_new();
    shard_map_copy(given, mine);
    given->rows[0] = (struct shard_row){.owner = mine->move.partner};
    given->row_count = 1;
    shard_map_assign(
        given, range,
        &(struct shard_row){.owner = mine->self, .epoch = latest_epoch(mine, range) + 1});
    int code = shard_map_append(data, given);
    ASSERT(code == 0);
    mem_free(given);
    return (struct shard_step){SHARD_ADOPT, .forced = true,
                               .data = slice_of(data->data, data->len)};
}
