/* The protocol by which a range moves from one cluster to another. */
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_map_internal.h"

const char *const move_state_names[MOVE_STATES] = {"idle",  "offered",  "sealed",
                                                   "given", "incoming", "purging"};
const char *const move_outcome_names[MOVE_OUTCOMES] = {
    "open", "done", "cancelled", "unexpected", "lease_spans", "lease_taken", "history_lost"};
const char *const move_outcome_texts[MOVE_OUTCOMES] = {
    "the move is in progress",
    "the range has changed hands",
    "the move was cancelled",
    "the target did not take part in the move",
    "a lease has keys on both sides of a border; choose another border, or revoke the lease",
    "the target has another lease with the same id as one in the range; revoke one of them",
    "the source could not keep the changes that the target still lacked; start the move again",
};
const char *const shard_step_names[SHARD_STEPS] = {
    "",     "offer",   "expect", "adopt", "retire",  "cancel", "seal",    "thaw",  "give",
    "open", "release", "drop",   "learn", "address", "import", "catalog", "purge", "disable"};
const char *const shard_refusal_texts[SHARD_REFUSALS] = {
    [SHARD_TAKEN] = "",
    [SHARD_LATE] = "there is no such move, or it has ended",
    [SHARD_BUSY] =
        "this cluster is taking part in another move, or is still deleting the keys of one",
    [SHARD_MIRRORED] = "a cluster of a mirror cannot be a shard",
    [SHARD_DETACHED] =
        "this cluster was restored, retired or replaced, and is not part of its store",
    [SHARD_NOT_DETACHED] = "only a restored shard can be adopted",
    [SHARD_NOT_OWNER] = "this cluster does not own the whole range",
    [SHARD_OWNER] = "this cluster owns keys that the request concerns",
    [SHARD_NOT_EMPTY] =
        ("the target must be a shard of the same store, or must never have had a key, "
         "a lease or an index"),
    [SHARD_OTHER_STORE] = "this cluster belongs to another store",
    [SHARD_MAP_FULL] =
        ("a store may have at most 256 ranges and 64 shards; adjacent ranges of a shard "
         "count separately until one move takes them all"),
    [SHARD_DECIDED] = "the range has already changed hands; move it back instead",
    [SHARD_MAY_OWN] = "the source may already have given the range away; cancel the move there",
    [SHARD_BAD_DATA] = "the data does not fit this cluster",
    [SHARD_LEASE_TAKEN] = "this cluster has another lease with the same id",
    [SHARD_OUTDATED] = "the map has changed since it was read",
    [SHARD_NOT_SHARDED] = "this cluster is not a shard",
    [SHARD_NOT_LAST] = "this cluster does not own all keys",
    [SHARD_UNFINISHED] = "an adoption is unfinished, or a secondary index is being built",
};

/* ---- what follows from two sides ---- */

static bool names(const struct shard_map *a, const struct shard_map *b)
{
    return a->revision > 0 && b->revision > 0 && !a->detached && !b->detached &&
           digest_equal(a->move.partner, b->self);
}

bool shard_bound(const struct shard_side *source, const struct shard_side *target)
{
    const struct shard_map *a = source->map, *b = target->map;
    return names(a, b) && names(b, a) && a->move.gives && !b->move.gives &&
           a->move.id == b->move.id;
}

bool shard_feeds(const struct shard_side *source, const struct shard_side *target)
{
    enum move_state state = source->map->move.state;
    return shard_bound(source, target) && target->map->move.state == MOVE_INCOMING &&
           (state == MOVE_OFFERED || state == MOVE_SEALED);
}

static enum shard_step_kind next_of_source(const struct shard_side *mine,
                                           const struct shard_side *theirs)
{
    const struct shard_move *move = &mine->map->move;
    const struct slice start = shard_key(&move->start);
    /* A target takes no hint that names itself, so its row is that new only if it has opened. */
    if (move->state == MOVE_GIVEN && shard_row_of(theirs->map, start)->epoch > move->sealed)
        return SHARD_RELEASE;
    if (!shard_feeds(mine, theirs))
        return SHARD_NO_STEP;
    if (move->state == MOVE_SEALED)
        return theirs->sealed == move->sealed ? SHARD_GIVE : SHARD_NO_STEP;
    return theirs->current && theirs->catalog > 0 && (mine->crossings == 0 || move->forced)
               ? SHARD_SEAL
               : SHARD_NO_STEP;
}

/* The source stays in MOVE_GIVEN until the target has opened. Any later state shows that it has not given. */
static enum shard_step_kind next_of_target(const struct shard_side *mine,
                                           const struct shard_side *theirs)
{
    const struct shard_move *move = &theirs->map->move;
    if (mine->map->move.state != MOVE_INCOMING || theirs->version < mine->map->move.id ||
        shard_feeds(theirs, mine))
        return SHARD_NO_STEP;
    if (!shard_bound(theirs, mine) || move->state != MOVE_GIVEN)
        return SHARD_DROP;
    /* Either the move was expected again after its end, or `mine` is from before the last page. Unlike DROP,
     * CANCEL is refused in the second case. */
    if (mine->sealed != move->sealed)
        return mine->sealed == 0 ? SHARD_CANCEL : SHARD_NO_STEP;
    return mine->catalog >= theirs->catalog ? SHARD_OPEN : SHARD_NO_STEP;
}

struct shard_step shard_next(const struct shard_side *mine, const struct shard_side *theirs)
{
    const struct shard_move *move = &mine->map->move;
    if (!names(mine->map, theirs->map))
        return (struct shard_step){};
    struct shard_step step = {.kind = (move->gives ? next_of_source : next_of_target)(mine, theirs),
                              .id = move->id,
                              .partner = move->partner};
    if (step.kind == SHARD_GIVE || step.kind == SHARD_OPEN)
        step.sealed = move->gives ? move->sealed : mine->sealed;
    if (step.kind == SHARD_CANCEL)
        step.outcome = MOVE_CANCELLED;
    if (step.kind == SHARD_GIVE)
        step.epoch = theirs->version;
    if (step.kind == SHARD_OPEN) {
        const struct shard_row *row = shard_row_of(theirs->map, shard_key(&move->start));
        step.epoch = row->epoch;
        step.former_epoch = row->former_epoch;
    }
    return step;
}

/* ---- the steps of operators ---- */

static struct shard_reach reach_of(const struct shard_map *map, struct key_range range)
{
    struct shard_reach r = {.map = map};
    shard_reach_range(&r, range);
    return r;
}

static bool repeats(const struct shard_move *move, const struct shard_step *step)
{
    bool running = step->kind == SHARD_OFFER
                       ? move->state == MOVE_OFFERED || move->state == MOVE_SEALED
                       : move->state == MOVE_INCOMING && move->id == step->id;
    return running && digest_equal(move->partner, step->partner) &&
           slice_compare(shard_key(&move->start), step->start) == 0 &&
           slice_compare(shard_key(&move->end), step->end) == 0;
}

/* The first move makes a store of the source. A target that joins one guesses that the source owns everything. */
static void found(struct shard_map *map, const struct shard_step *step, kv_version version)
{
    bool gives = step->kind == SHARD_OFFER;
    map->store = gives ? step->self : step->store;
    map->self = step->self;
    map->row_count = 1;
    map->rows[0] = (struct shard_row){.owner = gives ? step->self : step->partner, .epoch = gives};
    shard_map_address(map, step->self, version, step->own_urls);
}

/* A target takes part in a move only once, or late pages and steps of the first time would fit the second. The
 * source's range did not change hands after OFFER, so a later epoch shows that the move has ended. */
static bool has_ended(const struct shard_map *map, const struct shard_step *expect)
{
    return (!map->move.gives && map->move.id == expect->id &&
            digest_equal(map->move.partner, expect->partner)) ||
           shard_row_of(map, expect->start)->epoch > expect->id;
}

static enum shard_refusal begin(struct shard_map *map, const struct shard_step *step,
                                kv_version version)
{
    bool gives = step->kind == SHARD_OFFER;
    if (repeats(&map->move, step)) {
        map->move.forced |= step->forced;
        return SHARD_TAKEN;
    }
    if (map->revision == 0)
        found(map, step, version);
    const struct shard_reach r = reach_of(map, (struct key_range){step->start, step->end});
    if (!digest_equal(map->self, step->self) || (!gives && !digest_equal(map->store, step->store)))
        return SHARD_OTHER_STORE;
    if (map->move.state != MOVE_IDLE)
        return SHARD_BUSY;
    if (gives ? r.foreign : r.own)
        return gives ? SHARD_NOT_OWNER : SHARD_OWNER;
    if (!gives && has_ended(map, step))
        return SHARD_LATE;
    map->move = (struct shard_move){.state = gives ? MOVE_OFFERED : MOVE_INCOMING,
                                    .gives = gives,
                                    .forced = step->forced,
                                    .id = gives ? version : step->id,
                                    .partner = step->partner};
    shard_border_set(&map->move.start, step->start);
    shard_border_set(&map->move.end, step->end);
    bool fits = (!gives || shard_map_allows_move(map)) && shard_map_has_space(map) &&
                shard_map_address(map, step->partner, 0, step->urls);
    return fits ? SHARD_TAKEN : SHARD_MAP_FULL;
}

/* The copies of all shards form a store of their own, or their higher epochs would detach the originals. */
static bool founds_store(const struct shard_map *map, const struct shard_map *given)
{
    for (uint32_t i = 0; i < given->cluster_count; i++)
        if (shard_cluster_of(map, given->clusters[i].id))
            return false;
    return digest_equal(given->store, given->rows[0].owner);
}

/* A cluster can claim only what it owned when its backup was taken, and in no later epoch than it knew. */
static enum shard_refusal adopt(struct shard_map *map, const struct shard_map *given,
                                kv_version *version)
{
    if (!digest_equal(given->store, map->store) && !founds_store(map, given))
        return SHARD_OTHER_STORE;
    map->detached = false;
    for (const struct shard_row *row = given->rows; row < given->rows + given->row_count; row++) {
        if (digest_equal(row->owner, given->self) &&
            reach_of(map, shard_row_range(given, row)).foreign)
            return SHARD_NOT_OWNER;
        if (*version <= row->epoch)
            *version = row->epoch + 1;
    }
    uint64_t revision = map->revision;
    shard_map_copy(map, given);
    map->revision = revision;
    map->detached = false;
    map->move = (struct shard_move){.state = MOVE_PURGING};
    return SHARD_TAKEN;
}

static enum shard_refusal end_move(struct shard_map *map, enum move_state state,
                                   enum move_outcome outcome)
{
    map->move.state = state;
    map->move.outcome = outcome;
    return SHARD_TAKEN;
}

static bool is_same_range(struct key_range a, struct key_range b)
{
    return slice_compare(a.low, b.low) == 0 && slice_compare(a.high, b.high) == 0;
}

/* The range is empty, unless it is that of a move with the lost shard, whose copy this cluster then keeps. */
static enum shard_refusal take_over(struct shard_map *map, const struct shard_map *given,
                                    kv_version *version)
{
    const struct shard_row *row = given->rows, *end = row + given->row_count;
    const enum move_state state = map->move.state;
    while (row < end && !digest_equal(row->owner, map->self))
        row++;
    if (row == end || !digest_equal(given->store, map->store))
        return row == end ? SHARD_BAD_DATA : SHARD_OTHER_STORE;
    const struct key_range range = shard_row_range(given, row);
    if (reach_of(map, range).own)
        return SHARD_OWNER;
    if (state != MOVE_IDLE && !((state == MOVE_GIVEN || state == MOVE_INCOMING) &&
                                is_same_range(range, shard_move_range(&map->move))))
        return SHARD_BUSY;
    for (const struct shard_row *r = shard_row_of(map, range.low);
         r <= shard_row_below(map, range.high); r++)
        if (r->epoch >= row->epoch)
            return SHARD_BAD_DATA;
    if (map->row_count + 2 > SHARD_ROWS_MAX)
        return SHARD_MAP_FULL;
    shard_map_assign(map, range, &(struct shard_row){.owner = map->self, .epoch = row->epoch});
    if (*version <= row->epoch)
        *version = row->epoch + 1;
    return state == MOVE_IDLE ? SHARD_TAKEN : end_move(map, MOVE_IDLE, MOVE_CANCELLED);
}

/* A source does not wait for a target that has passed the range on, or has been replaced. */
static enum shard_refusal learn(struct shard_map *map, const struct shard_map *given)
{
    const struct key_range range = shard_move_range(&map->move);
    if (!shard_map_learn(map, given))
        return SHARD_LATE;
    bool waits = map->move.state != MOVE_GIVEN || map->detached;
    for (const struct shard_row *row = shard_row_of(map, range.low);
         !waits && row <= shard_row_below(map, range.high); row++)
        waits = digest_equal(row->owner, map->move.partner);
    return waits ? SHARD_TAKEN : end_move(map, MOVE_PURGING, MOVE_DONE);
}

static enum shard_refusal take_map(struct shard_map *map, const struct shard_step *step,
                                   kv_version *version)
{
    struct shard_map *given = shard_map_new();
    enum shard_refusal refusal = SHARD_BAD_DATA;
    if (shard_map_decode(step->data, given))
        refusal = step->kind == SHARD_LEARN
                      ? learn(map, given)
                      : (step->forced ? take_over : adopt)(map, given, version);
    mem_free(given);
    return refusal;
}

static enum shard_refusal cancel(struct shard_map *map, const struct shard_step *step,
                                 kv_version sealed)
{
    const struct shard_move *move = &map->move;
    if (move->id != step->id || move->outcome != MOVE_OPEN)
        return move->id == step->id && move->outcome == MOVE_DONE ? SHARD_DECIDED : SHARD_LATE;
    if (move->gives)
        return end_move(map, MOVE_IDLE, step->outcome);
    return sealed == 0 || step->forced ? end_move(map, MOVE_PURGING, MOVE_CANCELLED)
                                       : SHARD_MAY_OWN;
}

static enum shard_refusal retire(struct shard_map *map)
{
    if (reach_of(map, (struct key_range){{nullptr, 0}, {nullptr, 0}}).own)
        return SHARD_OWNER;
    map->detached = true;
    return map->move.state == MOVE_IDLE ? SHARD_TAKEN : SHARD_BUSY;
}

/* ---- the steps of leaders ---- */

/* The target may have events of the range from an earlier time, which must all be older than the new epoch. */
static enum shard_refusal give(struct shard_map *map, const struct shard_step *step,
                               kv_version *version)
{
    const struct key_range range = shard_move_range(&map->move);
    if (*version <= step->epoch)
        *version = step->epoch + 1;
    shard_map_assign(map, range,
                     &(struct shard_row){.owner = map->move.partner,
                                         .epoch = *version,
                                         .former = map->self,
                                         .former_epoch = reach_of(map, range).epoch});
    return end_move(map, MOVE_GIVEN, MOVE_DONE);
}

static enum shard_refusal open_range(struct shard_map *map, const struct shard_step *step,
                                     kv_version *version)
{
    if (*version <= step->epoch)
        *version = step->epoch + 1;
    shard_map_assign(map, shard_move_range(&map->move),
                     &(struct shard_row){.owner = map->self,
                                         .epoch = step->epoch,
                                         .former = map->move.partner,
                                         .former_epoch = step->former_epoch});
    return end_move(map, MOVE_IDLE, MOVE_DONE);
}

/* The state in which a leader's step is allowed. */
static const enum move_state needed[SHARD_STEPS] = {
    [SHARD_SEAL] = MOVE_OFFERED,    [SHARD_THAW] = MOVE_SEALED,   [SHARD_GIVE] = MOVE_SEALED,
    [SHARD_OPEN] = MOVE_INCOMING,   [SHARD_RELEASE] = MOVE_GIVEN, [SHARD_DROP] = MOVE_INCOMING,
    [SHARD_IMPORT] = MOVE_INCOMING, [SHARD_PURGE] = MOVE_PURGING,
};

static bool is_late(const struct shard_move *move, const struct shard_step *step, kv_version sealed)
{
    if (needed[step->kind] == MOVE_IDLE)
        return false;
    if (move->state != needed[step->kind] || (step->kind != SHARD_PURGE && move->id != step->id))
        return true;
    /* The ids of moves are versions of their sources, so two sources can use the same one. */
    if ((step->kind == SHARD_OPEN || step->kind == SHARD_DROP) &&
        !digest_equal(step->partner, move->partner))
        return true;
    return (move->state == MOVE_SEALED && step->sealed != move->sealed) ||
           (step->kind == SHARD_OPEN && (sealed == 0 || step->sealed != sealed));
}

static enum shard_refusal change(struct shard_map *map, const struct shard_step *step,
                                 kv_version sealed, kv_version *version)
{
    switch (step->kind) {
    case SHARD_OFFER:
    case SHARD_EXPECT: return begin(map, step, *version);
    case SHARD_ADOPT:
    case SHARD_LEARN: return take_map(map, step, version);
    case SHARD_RETIRE: return retire(map);
    case SHARD_CANCEL: return cancel(map, step, sealed);
    case SHARD_SEAL: map->move.sealed = *version; return end_move(map, MOVE_SEALED, MOVE_OPEN);
    case SHARD_THAW: return end_move(map, MOVE_OFFERED, MOVE_OPEN);
    case SHARD_GIVE: return give(map, step, version);
    case SHARD_OPEN: return open_range(map, step, version);
    case SHARD_RELEASE: return end_move(map, MOVE_PURGING, MOVE_DONE);
    case SHARD_DROP: return end_move(map, MOVE_PURGING, MOVE_CANCELLED);
    case SHARD_ADDRESS:
        shard_map_address(map, map->self, *version, step->own_urls);
        return SHARD_TAKEN;
    default: return SHARD_LATE;
    }
}

bool shard_step_changes_map(enum shard_step_kind kind)
{
    return kind < SHARD_IMPORT;
}

enum shard_refusal shard_take(struct shard_map *map, const struct shard_step *step,
                              kv_version sealed, kv_version *version)
{
    if (map->detached != (step->kind == SHARD_ADOPT && !step->forced))
        return map->detached ? SHARD_DETACHED : SHARD_NOT_DETACHED;
    if (map->revision == 0 ? step->kind > SHARD_EXPECT : is_late(&map->move, step, sealed))
        return SHARD_LATE;
    if (!shard_step_changes_map(step->kind))
        return SHARD_TAKEN;
    struct shard_map *next = shard_map_new();
    kv_version raised = *version;
    shard_map_copy(next, map);
    enum shard_refusal refusal = change(next, step, sealed, &raised);
    if (refusal == SHARD_TAKEN) {
        shard_map_copy(map, next);
        map->revision++;
        *version = raised;
    }
    mem_free(next);
    return refusal;
}

void shard_purged(struct shard_map *map)
{
    map->move.state = MOVE_IDLE;
    map->revision++;
}
