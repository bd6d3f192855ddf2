/*
 * The search method follows Wing and Gong, "Testing and Verifying Concurrent Objects", 1993,
 * with Lowe's memoization ("Testing for Linearizability", 2017). It searches depth first over
 * the orders in which the operations may have taken effect. Any operation that was called before
 * the first remaining return may come next.
 *
 * These rules prune the search:
 * - A read of a value that was never written, or was certainly overwritten, is detected before
 *   the first step.
 * - A read that agrees with the current state is linearized at once. It does not change the
 *   state, so any valid order that has it later remains valid if it is moved here. The search
 *   therefore branches only on writes.
 * - All values that no operation reads are treated as one value. Of several operations with the
 *   same effect, only the one that returns first is tried, because two such operations can swap
 *   places in a valid order.
 * - A value is not overwritten while an operation still needs it, unless it can be written again
 *   in time.
 * - An operation with an unknown outcome is tried only if an operation that may come next
 *   notices its effect. A linearization remains valid without the unnoticed ones, and since they
 *   never return, they can be moved to just before the operation that notices them. Batches are
 *   exempt, because one of their keys may be overwritten before another is noticed.
 * - No dead end is entered twice (see search_dead_ends.c).
 * - An early wrong move can take very long to refute, and no order of trying moves avoids that
 *   for all histories. The search therefore restarts with a different order after attempts of
 *   growing length. It keeps the dead ends across restarts.
 */
#include <inttypes.h>

#include "lib/base/mem.h"
#include "lib/check/history/search_internal.h"

/* The moves from a state are tried in passes. A move is direct if it is the operation that
 * returns next, or produces the value that this operation needs. */
enum { BY_GROUP = 1, DIRECT = 2, INDIRECT = 4, ANY = DIRECT | INDIRECT, PASSES_MAX = 4 };

static const uint8_t attempts[][PASSES_MAX + 1] = {
    {DIRECT, BY_GROUP | DIRECT, INDIRECT, BY_GROUP | INDIRECT},
    {ANY, BY_GROUP | DIRECT, BY_GROUP | INDIRECT},
    {DIRECT, INDIRECT, BY_GROUP | DIRECT, BY_GROUP | INDIRECT},
};
enum { ATTEMPTS = sizeof(attempts) / sizeof(attempts[0]), FIRST_STEPS_AN_OPERATION = 200 };

/* ---- fingerprints ---- */

static uint64_t mix(uint64_t x) /* splitmix64 */
{
    x += UINT64_C(0x9e3779b97f4a7c15);
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

enum member_type { MEMBER_SLOT, MEMBER_OPERATION, MEMBER_GROUP, MEMBER_STEP };

static void toggle(struct fingerprint *f, enum member_type type, uint32_t which, uint32_t value)
{
    uint64_t x = ((uint64_t)which << 32 | value);
    uint64_t salt = UINT64_C(0x632be59bd9b4e019) * (type + UINT64_C(1));
    f->a ^= mix(x ^ salt);
    f->b ^= mix(mix(x + salt) + UINT64_C(0x2545f4914f6cdd1d));
}

/* ---- effects on the state ---- */

static void set_slot(struct search *s, uint32_t slot, uint32_t value)
{
    if (s->undo_count == s->undo_space) {
        s->bytes -= s->undo_space * sizeof(*s->undo);
        s->undo_space = s->undo_space * 2 + 64;
        s->undo = mem_realloc(s->undo, s->undo_space * sizeof(*s->undo));
        s->bytes += s->undo_space * sizeof(*s->undo);
    }
    s->undo[s->undo_count++] = (struct search_pair){slot, s->slots[slot]};
    toggle(&s->now, MEMBER_SLOT, slot, s->slots[slot]);
    toggle(&s->now, MEMBER_SLOT, slot, value);
    s->slots[slot] = value;
}

static void undo_to(struct search *s, uint32_t undo_count)
{
    while (s->undo_count > undo_count) {
        struct search_pair p = s->undo[--s->undo_count];
        toggle(&s->now, MEMBER_SLOT, p.slot, s->slots[p.slot]);
        toggle(&s->now, MEMBER_SLOT, p.slot, p.value);
        s->slots[p.slot] = p.value;
    }
}

/* Returns true if the operation's response is consistent with the current state. */
static bool agrees(const struct search *s, const struct search_effect *e)
{
    uint32_t now = s->slots[e->slot];
    switch ((enum history_kind)e->kind) {
    case HISTORY_GET: return now == e->value;
    case HISTORY_CAS: return now == e->expect;
    case HISTORY_DELETE:
        return e->existed == HISTORY_MAY_EXIST || (e->existed == HISTORY_EXISTED) == (now != 0);
    case HISTORY_SCAN:
        for (uint32_t i = 0; i < e->pair_count; i++)
            if (s->slots[s->pairs[e->pairs + i].slot] != s->pairs[e->pairs + i].value)
                return false;
        return !e->impossible;
    default: return true;
    }
}

/* Returns true if the operation leaves the state unchanged, so that it can be linearized as soon
 * as it agrees. */
static bool only_reads(const struct search_effect *e)
{
    return e->kind == HISTORY_GET || e->kind == HISTORY_SCAN ||
           (e->kind == HISTORY_CAS && e->expect == e->value) ||
           (e->kind == HISTORY_DELETE && e->existed == HISTORY_WAS_ABSENT);
}

static void apply(struct search *s, const struct search_effect *e)
{
    switch ((enum history_kind)e->kind) {
    case HISTORY_PUT:
    case HISTORY_CAS: set_slot(s, e->slot, e->value); break;
    case HISTORY_DELETE: set_slot(s, e->slot, 0); break;
    case HISTORY_APPEND: set_slot(s, e->slot, search_appended(s, e)); break;
    case HISTORY_BATCH:
        for (uint32_t i = 0; i < e->pair_count; i++)
            set_slot(s, s->pairs[e->pairs + i].slot, s->pairs[e->pairs + i].value);
        break;
    default: break;
    }
}

/* ---- the lists ---- */

static bool is_call(uint32_t node)
{
    return node % NODES == NODE_CALL;
}

static const struct search_op *op_at(const struct search *s, uint32_t node)
{
    return &s->ops[node / NODES];
}

/* Linearizes an operation by unlinking its nodes. The call node is unlinked last, so that its
 * `next` still points to a node in the list. */
static void take(struct search *s, uint32_t op)
{
    for (uint32_t node = (op + 1) * NODES; node-- > op * NODES;) {
        s->next[s->previous[node]] = s->next[node];
        s->previous[s->next[node]] = s->previous[node];
    }
    toggle(&s->now, MEMBER_OPERATION, op, 0);
    s->taken[s->taken_count++] = op;
}

static void put_back(struct search *s)
{
    uint32_t op = s->taken[--s->taken_count];
    for (uint32_t node = op * NODES; node < (op + 1) * NODES; node++) {
        s->next[s->previous[node]] = node;
        s->previous[s->next[node]] = node;
    }
    toggle(&s->now, MEMBER_OPERATION, op, 0);
}

/* ---- levels ---- */

/* Linearizes all reads that may come next and agree with the current state. */
static void settle(struct search *s)
{
    uint32_t node = s->next[s->head];
    for (; is_call(node); node = s->next[node])
        if (only_reads(&op_at(s, node)->effect) && agrees(s, &op_at(s, node)->effect))
            take(s, node / NODES);
    s->level->urgent = node / NODES;
    s->level->print = s->now;
}

static void enter(struct search *s, uint32_t group)
{
    *++s->level = (struct search_level){.entered = s->steps,
                                        .group = group,
                                        .taken_count = s->taken_count,
                                        .undo_count = s->undo_count};
    if (group != HISTORY_NO_ID)
        s->groups[group].used++;
}

static void leave(struct search *s)
{
    const struct search_level *l = s->level--;
    undo_to(s, l->undo_count);
    while (s->taken_count > l->taken_count)
        put_back(s);
    if (l->group != HISTORY_NO_ID)
        s->groups[l->group].used--;
}

/* Returns the slot that the last move wrote, with its previous value. Not valid after a batch. */
static struct search_pair overwritten(const struct search *s)
{
    return s->undo[s->level->undo_count];
}

/* ---- moves that need not be tried ---- */

static bool group_left(const struct search_group *g, uint32_t before)
{
    return g->used < g->count && g->members[g->used].call < before;
}

/* Returns true if the last move overwrote a value that is still needed, and no operation can
 * write that value again in time. */
static bool strands_a_reader(struct search *s)
{
    if (s->part->several_keys)
        return false;
    uint32_t value = overwritten(s).value, at = search_value_at(s, 0, value);
    if (at == HISTORY_NO_ID || value == s->slots[0] || s->values[at].appended)
        return false;
    uint32_t reader = s->next[value_head(s, at, NODE_READER)];
    uint32_t writer = s->next[value_head(s, at, NODE_WRITER)];
    if (reader > s->head || (writer < s->head && op_at(s, writer)->call < op_at(s, reader)->ret))
        return false;
    struct search_group *first = search_groups_with(s, value), *end = first;
    for (; end < s->groups + s->group_count && end->members->effect.value == value; end++)
        if (group_left(end, op_at(s, reader)->ret))
            return false;
    for (; first < end; first++)
        first->missed = s->steps;
    return true;
}

/* Returns true if an operation with the same effect may come next and returns before `op`. */
static bool has_earlier_twin(const struct search *s, const struct search_op *op)
{
    for (uint32_t node = s->next[s->head]; is_call(node); node = s->next[node]) {
        const struct search_op *other = op_at(s, node);
        if ((other->ret < op->ret || (other->ret == op->ret && other < op)) &&
            effect_order(&other->effect, &op->effect) == 0)
            return true;
    }
    return false;
}

/* Returns the value that a scan saw in a slot, or HISTORY_NO_ID if the scan does not cover the
 * slot. */
static uint32_t scanned(const struct search *s, const struct search_effect *e, uint32_t slot)
{
    uint32_t at = e->pair_count > 0 ? slot - s->pairs[e->pairs].slot : 0;
    return at < e->pair_count ? s->pairs[e->pairs + at].value : HISTORY_NO_ID;
}

/* Returns true if the effect `e` depends on the last move. Gets are not considered, because they
 * are linearized at once. */
static bool notices(const struct search *s, const struct search_effect *e)
{
    struct search_pair was = overwritten(s);
    if (e->kind == HISTORY_SCAN)
        return scanned(s, e, was.slot) == s->slots[was.slot];
    bool looks = e->kind == HISTORY_CAS || e->kind == HISTORY_APPEND ||
                 (e->existed == HISTORY_EXISTED && was.value == 0);
    return looks && e->slot == was.slot && agrees(s, e);
}

static bool may_be_noticed(const struct search *s)
{
    for (uint32_t node = s->next[s->head]; is_call(node); node = s->next[node])
        if (notices(s, &op_at(s, node)->effect))
            return true;
    for (uint32_t g = 0; g < s->group_count; g++) {
        const struct search_op *op = s->groups[g].members;
        if (op->call < s->ops[s->level->urgent].ret && notices(s, &op->effect))
            return true;
    }
    return false;
}

/* Returns true if the current run of unnoticed moves has returned to one of its own earlier
 * states, or if the same moves were already made from the same level, in another order and with
 * the same result. */
static bool repeats(struct search *s)
{
    const struct search_level *l = s->level;
    struct fingerprint moves = s->now;
    for (; l->unnoticed > 0; l--) {
        if (l[-1].print.a == s->now.a && l[-1].print.b == s->now.b)
            return true;
        struct fingerprint one = {};
        toggle(&one, MEMBER_GROUP, l->group, 0);
        moves.a += one.a; /* sum instead of xor, because a group may occur twice */
        moves.b += one.b;
    }
    if (!s->part->several_keys || s->level->unnoticed < 2)
        return false;
    toggle(&moves, MEMBER_STEP, (uint32_t)(l->entered >> 32), (uint32_t)l->entered);
    if (dead_ends_have(s, moves))
        return true;
    dead_ends_add(s, moves, s->steps);
    return false;
}

/* ---- moves ---- */

static bool is_direct(const struct search *s, const struct search_effect *e)
{
    const struct search_effect *urgent = &s->ops[s->level->urgent].effect;
    if (urgent->kind == HISTORY_SCAN)
        return scanned(s, urgent, e->slot) == e->value && s->slots[e->slot] != e->value;
    if (agrees(s, urgent) || e->slot != urgent->slot)
        return e == urgent;
    uint32_t needed = effect_needs(urgent);
    if (needed == HISTORY_NO_ID) /* any value other than the current one helps */
        return e->value != s->slots[e->slot];
    if (!s->by_bytes)
        return e->value == needed;
    const struct history *h = s->part->history;
    uint32_t now = s->slots[e->slot],
             made = e->kind == HISTORY_APPEND ? search_appended(s, e) : e->value;
    bool on_the_way = now != VALUE_UNREAD && value_begins_with(h, needed, now);
    return made != VALUE_UNREAD && value_begins_with(h, needed, made) && (made != 0 || !on_the_way);
}

static bool in_pass(const struct search *s, const struct search_effect *e, unsigned pass)
{
    if (only_reads(e) || !agrees(s, e))
        return false;
    if (s->level->unnoticed > 0 && !s->part->several_keys && !notices(s, e))
        return false;
    return (pass & ANY) == ANY || is_direct(s, e) == ((pass & DIRECT) != 0);
}

/* Tries the next operation of a pass, in return order. Returns false if there is none. */
static bool try_operation(struct search *s, unsigned pass)
{
    uint64_t best = UINT64_MAX;
    for (uint32_t node = s->next[s->head]; is_call(node); node = s->next[node]) {
        uint64_t rank = (uint64_t)op_at(s, node)->ret << 32 | node;
        if (rank >= s->level->from && rank < best && in_pass(s, &op_at(s, node)->effect, pass))
            best = rank;
    }
    if (best == UINT64_MAX)
        return false;
    const struct search_op *op = op_at(s, (uint32_t)best);
    s->level->from = best + 1;
    if (has_earlier_twin(s, op))
        return true;
    enter(s, HISTORY_NO_ID);
    take(s, (uint32_t)best / NODES);
    apply(s, &op->effect);
    settle(s);
    if (strands_a_reader(s) || dead_ends_have(s, s->now))
        leave(s);
    return true;
}

/* Like try_operation, but for groups. An exhausted group is tried too, to find out whether it is
 * missed. */
static bool try_group(struct search *s, unsigned pass)
{
    if (s->level->from == s->group_count)
        return false;
    uint32_t which = (uint32_t)s->level->from++, before = s->ops[s->level->urgent].ret;
    struct search_group *g = &s->groups[which];
    const struct search_effect *e = &g->members->effect;
    if (g->members->call > before || !in_pass(s, e, pass) || has_earlier_twin(s, g->members))
        return true;
    bool left = group_left(g, before), worth = true;
    enter(s, which);
    apply(s, e);
    settle(s);
    if (s->taken_count == s->level->taken_count) {
        s->level->unnoticed = s->level[-1].unnoticed + 1;
        worth = (e->kind == HISTORY_BATCH || may_be_noticed(s)) && !repeats(s);
    }
    worth = worth && !strands_a_reader(s) && !dead_ends_have(s, s->now);
    if (worth && !left)
        g->missed = s->steps;
    if (!worth || !left)
        leave(s);
    return true;
}

/* Performs one step. Returns false if no move is left to try. */
static bool step(struct search *s)
{
    struct search_level *l = s->level;
    unsigned pass = attempts[s->attempt % ATTEMPTS][l->pass];
    s->steps++;
    if (pass == 0 && l == s->levels)
        return false;
    if (pass == 0) {
        if (l->unnoticed == 0) /* otherwise some moves were skipped */
            dead_ends_add(s, s->now, l->entered);
        leave(s);
    } else if (!(pass & BY_GROUP ? try_group(s, pass) : try_operation(s, pass))) {
        l->pass++;
        l->from = 0;
    }
    return true;
}

static void begin_attempt(struct search *s, uint32_t attempt)
{
    while (s->level > s->levels)
        leave(s);
    *s->level = (struct search_level){.entered = s->steps};
    settle(s);
    s->attempt = attempt;
    s->attempt_ends = s->steps + s->steps / 2 +
                      (uint64_t)s->all_count * (FIRST_STEPS_AN_OPERATION + s->group_count);
}

enum history_verdict search_run(struct search *s, uint64_t steps, uint64_t bytes_max)
{
    if (s->wrong)
        return VERDICT_VIOLATED;
    for (uint64_t first = s->steps; s->taken_count < s->op_count;) {
        s->full = s->bytes > bytes_max || !dead_ends_reserve(s, bytes_max);
        if (s->full || s->steps - first >= steps)
            return VERDICT_OPEN;
        if (s->steps > s->attempt_ends)
            begin_attempt(s, s->attempt + 1);
        if (!step(s))
            return VERDICT_VIOLATED;
    }
    return VERDICT_LINEARIZABLE;
}

void search_why(const struct search *s, char *why)
{
    const struct search_op *op = s->wrong;
    if (op)
        verdict_why(why, VERDICT_VIOLATED, "the %s of line %" PRIu32 " %s a value that %s",
                    history_kind_name(op->effect.kind), op->line,
                    op->effect.kind == HISTORY_CAS ? "found" : "read", s->wrong_value);
    else
        verdict_why(why, VERDICT_VIOLATED, "no order of these operations explains their responses");
}

struct search *search_new(const struct history_part *p)
{
    struct search *s = mem_zalloc(sizeof(*s));
    s->part = p;
    search_set_up(s);
    begin_attempt(s, 0);
    return s;
}

void search_free(struct search *s)
{
    void *const arrays[] = {s->ops,      s->groups, s->pairs,      s->value_names, s->values,
                            s->by_bytes, s->next,   s->previous,   s->slots,       s->undo,
                            s->taken,    s->levels, s->dead.table, s->dead.reasons};
    for (size_t i = 0; i < sizeof(arrays) / sizeof(arrays[0]); i++)
        mem_free(arrays[i]);
    mem_free(s);
}

bool search_is_full(const struct search *s)
{
    return s->full;
}

uint64_t search_bytes(const struct search *s)
{
    return s->bytes;
}

uint64_t search_steps(const struct search *s)
{
    return s->steps;
}
