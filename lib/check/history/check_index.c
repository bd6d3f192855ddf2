/*
 * The index method uses the log as a witness. Writes took effect in the order of the log indexes
 * in their responses (`version`), and each read must match the state at some point in that order
 * that is consistent with real time.
 *
 * Every operation is given a place in the log. A write is placed at its index, and a scan after
 * the index at which it was served. A get may be anywhere between the write that it read and the
 * next write of its key. It is given the earliest such place that is not before any operation
 * that had returned when it was called. If there is no such place, or if a write or scan is
 * placed before an operation that had already returned, the order contradicts real time. Because
 * every place is the earliest possible, no other choice could succeed.
 *
 * A write with an unknown outcome is placed where a read shows it to be. If no operation read
 * it, it need not have happened.
 *
 * A get without an index is placed as early as its value allows. Only writes and scans therefore
 * need an index.
 *
 * In a sharded store, only the operations that have a key in common are compared; see index_shards.c.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/history/index_internal.h"

/* ---- the writes of a key ---- */

static int write_order(const void *a, const void *b)
{
    const struct index_write *x = a, *y = b;
    if (x->key != y->key)
        return x->key < y->key ? -1 : 1;
    return (x->version > y->version) - (x->version < y->version);
}

void index_sort_writes(struct index_check *c)
{
    if (c->write_count > 0)
        qsort(c->writes, c->write_count, sizeof(*c->writes), write_order);
    for (uint32_t i = 0; i < c->write_count; i++)
        c->writes[i].explained = false;
    c->sorted_count = c->write_count;
}

uint32_t index_write_behind(const struct index_check *c, uint32_t key, uint64_t version)
{
    uint32_t low = 0, high = c->sorted_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        const struct index_write *w = &c->writes[middle];
        if (w->key < key || (w->key == key && w->version <= version))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the key's last write up to a version, or NULL if there is none and the key is absent. */
static const struct index_write *write_at(const struct index_check *c, uint32_t key,
                                          uint64_t version)
{
    uint32_t behind = index_write_behind(c, key, version);
    return behind > 0 && c->writes[behind - 1].key == key ? &c->writes[behind - 1] : nullptr;
}

/* Returns the place of the key's next write after a version, or UINT64_MAX if there is none. */
static uint64_t next_version(const struct index_check *c, uint32_t key, uint64_t version)
{
    uint32_t behind = index_write_behind(c, key, version);
    if (behind < c->sorted_count && c->writes[behind].key == key)
        return c->writes[behind].version;
    return UINT64_MAX;
}

/* ---- what a write with an unknown outcome may explain ---- */

/* Returns true if an unplaced unknown write may have written the value. HISTORY_NO_ID matches
 * any value. */
static bool may_explain(const struct index_check *c, uint32_t key, uint32_t value)
{
    for (uint32_t i = 0; i < c->unknown_count; i++) {
        const struct index_unknown *u = &c->unknown[i];
        if (u->placed || u->key != key)
            continue;
        if (value == HISTORY_NO_ID || u->value == value || u->kind == HISTORY_APPEND)
            return true;
    }
    return false;
}

static enum history_verdict contradiction(struct index_check *c, uint32_t key, uint32_t value,
                                          const struct history_operation *op, const char *what)
{
    if (may_explain(c, key, value))
        return verdict_why(
            c->why, VERDICT_UNFIT,
            "a write with an unknown outcome, and therefore no index, may explain line %" PRIu32,
            op->call_line);
    return verdict_why(c->why, VERDICT_VIOLATED, "the %s of line %" PRIu32 " %s",
                       history_kind_name(op->kind), op->call_line, what);
}

/* Returns the value that an unknown write must have written to explain reading `seen` where `w`
 * was expected. After an append any value could explain it, because the unknown write may have
 * preceded the append. */
static uint32_t believed(const struct index_write *w, uint32_t seen)
{
    return w && w->appended ? HISTORY_NO_ID : seen;
}

/* ---- values in log order ---- */

/* Returns `value` without the suffix, or HISTORY_NO_ID if it does not end with the suffix. */
static uint32_t without_suffix(struct history *h, uint32_t value, uint32_t suffix)
{
    if (value == 0)
        return HISTORY_NO_ID;
    struct slice whole = intern_get(&h->values, value), end = intern_get(&h->values, suffix);
    if (whole.len < end.len || end.len == 0 ||
        memcmp(whole.data + whole.len - end.len, end.data, end.len) != 0)
        return HISTORY_NO_ID;
    if (whole.len == end.len)
        return 0;
    return intern_add(&h->values, slice_of(whole.data, whole.len - end.len));
}

/* The key must have had this value immediately before write `i`. Looks for an unknown write that
 * wrote either the value, or the prefix to which the preceding appends added. That write is
 * placed as late as possible, which constrains the others least. Returns true if a write was
 * placed, so that the replay must be repeated. */
static bool want_before(struct index_check *c, uint32_t i, uint32_t value)
{
    struct history *h = c->part->history;
    uint32_t key = c->writes[i].key;
    for (; value != HISTORY_NO_ID; i--) {
        if (c->writes[i].explained)
            return true;
        if (index_infer(c, key, value, c->writes[i].version - 1)) {
            c->writes[i].explained = true;
            return true;
        }
        if (i == 0 || c->writes[i - 1].key != key ||
            h->operations[c->writes[i - 1].op].kind != HISTORY_APPEND)
            return false;
        value = without_suffix(h, value, h->operations[c->writes[i - 1].op].value);
    }
    return false;
}

/* The key must have existed, with any value, immediately before write `i`. Places the unknown
 * put that was called first, because it can take effect earliest. */
static bool want_there(struct index_check *c, uint32_t i)
{
    uint32_t key = c->writes[i].key;
    const struct index_unknown *first = nullptr;
    for (uint32_t k = 0; k < c->unknown_count && !c->writes[i].explained; k++) {
        const struct index_unknown *u = &c->unknown[k];
        bool writes = u->value != 0 && u->kind != HISTORY_APPEND;
        if (u->key == key && writes && !u->placed && (!first || u->call < first->call))
            first = u;
    }
    if (!first || !index_infer(c, key, first->value, c->writes[i].version - 1))
        return false;
    c->writes[i].explained = true;
    return true;
}

/* A value that was read after an append reveals the value that the key had before the append. */
static void want_read(struct index_check *c, uint32_t key, uint32_t value, uint64_t place)
{
    uint32_t behind = index_write_behind(c, key, place);
    if (place == 0 || behind == 0 || behind > c->sorted_count)
        return;
    const struct index_write *w = &c->writes[behind - 1];
    const struct history_operation *op = &c->part->history->operations[w->op];
    if (w->key != key || w->version != place || w->value == value || op->kind != HISTORY_APPEND)
        return;
    want_before(c, behind - 1, without_suffix(c->part->history, value, op->value));
}

static void want_reads(struct index_check *c)
{
    const struct history *h = c->part->history;
    for (uint32_t i = 0; i < c->part->count && !index_stops(c, i); i++) {
        const struct history_operation *op = &h->operations[c->part->ops[i]];
        if (!history_is_read(op) || !part_has(c->part, op))
            continue;
        if (op->kind == HISTORY_GET)
            want_read(c, op->key, op->value, index_place(op->version));
        for (uint32_t k = 0; k < op->item_count; k++)
            want_read(c, h->items[op->items + k].key, h->items[op->items + k].value,
                      index_place(h->items[op->items + k].version));
    }
}

/* ---- values that were read without a version ---- */

static const struct history_item *item_of(const struct index_check *c,
                                          const struct history_operation *op, uint32_t key)
{
    for (uint32_t i = 0; i < op->item_count; i++)
        if (c->part->history->items[op->items + i].key == key)
            return &c->part->history->items[op->items + i];
    return nullptr;
}

static int index_order(const void *a, const void *b, void *argument)
{
    const struct history_operation *ops = argument;
    const struct history_operation *x = &ops[*(const uint32_t *)a], *y = &ops[*(const uint32_t *)b];
    return (x->index > y->index) - (x->index < y->index);
}

/* If a read shows a key differently from the known writes, an operation with an unknown outcome
 * must have written it. An absent key has no version that would identify that write. The
 * inferred write may also explain later reads, so the key is skipped until the next round, or,
 * after a simple delete, only until its next write. */
static void want_value(struct index_check *c, uint32_t k, uint32_t seen, uint64_t index,
                       uint64_t *waits_until)
{
    uint32_t key = c->part->keys[k];
    const struct index_write *w = write_at(c, key, index_place(index));
    if (index_place(index) < waits_until[k] || (w ? w->value : 0) == seen)
        return;
    bool plain = index_infer(c, key, seen, index_place(index) - 1) && seen == 0 && !c->appends &&
                 !c->part->several_keys;
    waits_until[k] = plain ? next_version(c, key, index_place(index)) : UINT64_MAX;
}

static void want_shown(struct index_check *c, const struct history_operation *op,
                       uint64_t *waits_until)
{
    const struct history_part *p = c->part;
    uint32_t from, to;
    keys_with_prefix(p->history, p->keys, p->key_count, op->key, &from, &to);
    if (op->kind == HISTORY_GET) { /* the key itself sorts first among those with this prefix */
        want_value(c, from, op->value, op->index, waits_until);
        return;
    }
    for (uint32_t k = from; k < to && !index_stops(c, k); k++) {
        const struct history_item *item = item_of(c, op, p->keys[k]);
        if (!item || item->version == 0)
            want_value(c, k, item ? item->value : 0, op->index, waits_until);
    }
}

/* Infers unknown writes from scans, and from gets that have the index at which they were served
 * but no version. */
static void want_all_shown(struct index_check *c)
{
    const struct history_part *p = c->part;
    uint32_t *shown = mem_alloc((p->count + UINT64_C(1)) * sizeof(*shown)), count = 0;
    uint64_t *waits_until = mem_calloc(p->key_count + UINT64_C(1), sizeof(*waits_until));
    for (uint32_t i = 0; i < p->count; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[i]];
        bool shows = op->kind == HISTORY_SCAN ||
                     (op->kind == HISTORY_GET && op->version == 0 && op->index > 0);
        if (shows && part_has(p, op))
            shown[count++] = p->ops[i];
    }
    qsort_r(shown, count, sizeof(*shown), index_order, p->history->operations);
    for (uint32_t i = 0; i < count && !index_stops(c, i); i++) {
        const struct history_operation *op = &p->history->operations[shown[i]];
        if (op->kind == HISTORY_SCAN && limits_stop(c->limits))
            break;
        want_shown(c, op, waits_until);
    }
    mem_free(waits_until);
    mem_free(shown);
}

/* ---- replay ---- */

/* Replays each key's writes in log order. Checks that each write is consistent with the
 * preceding value, and computes the results of appends. */
static enum history_verdict replay(struct index_check *c)
{
    for (uint32_t i = 0; i < c->sorted_count; i++) {
        if (index_stops(c, i))
            return VERDICT_OPEN;
        struct index_write *w = &c->writes[i];
        const struct history_operation *op = &c->part->history->operations[w->op];
        enum history_existed existed = part_existed(c->part, op);
        bool first = i == 0 || c->writes[i - 1].key != w->key;
        uint32_t before = first ? 0 : c->writes[i - 1].value;
        if (!first && c->writes[i - 1].version == w->version)
            return verdict_why(c->why, VERDICT_VIOLATED,
                               "lines %" PRIu32 " and %" PRIu32
                               " both wrote the same key at log index %" PRIu64,
                               c->part->history->operations[c->writes[i - 1].op].call_line,
                               op->call_line, index_shown(w->version));
        if (op->kind == HISTORY_CAS && before != op->expect && want_before(c, i, op->expect))
            continue;
        if (op->kind == HISTORY_CAS && before != op->expect)
            return contradiction(c, w->key, believed(first ? nullptr : w - 1, op->expect), op,
                                 "succeeded, but the key had a different value at its log index");
        if (existed == HISTORY_EXISTED && before == 0 && want_there(c, i))
            continue;
        if (existed == HISTORY_EXISTED && before == 0)
            return contradiction(c, w->key, HISTORY_NO_ID, op,
                                 "reported a deletion, but the key was absent at its log index");
        if (existed == HISTORY_WAS_ABSENT && before != 0 && want_before(c, i, 0))
            continue;
        if (existed == HISTORY_WAS_ABSENT && before != 0)
            return contradiction(c, w->key, 0, op,
                                 "deleted nothing, but the key existed at its log index");
        if (op->kind == HISTORY_APPEND) {
            if (limits_memory_left(c->limits, c->part->history, 0) == 0)
                return VERDICT_OPEN;
            w->value = history_concat(c->part->history, before, op->value);
            w->appended = c->appends = true;
        }
    }
    return VERDICT_LINEARIZABLE;
}

static bool found_more(const struct index_check *c)
{
    return c->changed || c->write_count > c->sorted_count;
}

/* Repeats the replay until nothing more can be inferred about the writes with an unknown
 * outcome. */
static enum history_verdict replay_all(struct index_check *c)
{
    enum history_verdict v;
    do {
        index_sort_writes(c);
        index_share_out(c);
        c->changed = false;
        v = replay(c);
        if (v == VERDICT_LINEARIZABLE && c->appends && c->unknown_count > 0 && !found_more(c))
            want_reads(c);
        if (v == VERDICT_LINEARIZABLE && c->unknown_count > 0 && !found_more(c))
            want_all_shown(c);
        if (v == VERDICT_LINEARIZABLE && c->unknown_count > 0 && limits_stop(c->limits))
            return VERDICT_OPEN;
    } while (v == VERDICT_LINEARIZABLE && found_more(c));
    return v;
}

/* ---- places ---- */

/* Returns the earliest place from `low` on at which the key has the value, or UINT64_MAX. */
static uint64_t place_by_value(struct index_check *c, uint32_t key, uint32_t value, uint64_t low)
{
    const struct index_write *w = write_at(c, key, low);
    if ((w ? w->value : 0) == value)
        return low;
    if (may_explain(c, key, c->appends ? HISTORY_NO_ID : value))
        c->guessed = true; /* an unknown write could allow an earlier place */
    for (uint32_t i = index_write_behind(c, key, low);
         i < c->write_count && c->writes[i].key == key; i++)
        if (c->writes[i].value == value)
            return c->writes[i].version;
    return UINT64_MAX;
}

/* Places a get that has no version, by its index if it has one and otherwise by its value. */
static enum history_verdict place_unversioned(struct index_check *c,
                                              const struct history_operation *op, uint64_t low,
                                              uint64_t *place)
{
    if (op->index == 0) {
        *place = place_by_value(c, op->key, op->value, low);
        if (*place != UINT64_MAX)
            return VERDICT_LINEARIZABLE;
        return contradiction(
            c, op->key, c->appends ? HISTORY_NO_ID : op->value, op,
            "read a value that the key did not have at that time, according to the log indexes");
    }
    const struct index_write *w = write_at(c, op->key, index_place(op->index));
    if ((w ? w->value : 0) != op->value)
        return contradiction(c, op->key, believed(w, op->value), op,
                             "read a value that the key did not have at the log index of the read");
    *place = w && w->version > low ? w->version : low;
    if (*place < next_version(c, op->key, index_place(op->index)))
        return VERDICT_LINEARIZABLE;
    return contradiction(c, op->key, op->value, op,
                         "is stale: it read a value that had been overwritten");
}

static enum history_verdict place_get(struct index_check *c, const struct history_operation *op,
                                      uint64_t low, uint64_t *place)
{
    if (op->version == 0)
        return place_unversioned(c, op, low, place);
    uint64_t version = index_place(op->version);
    const struct index_write *w = write_at(c, op->key, version);
    if (!w || w->version != version)
        return verdict_why(c->why, VERDICT_VIOLATED,
                           "the get of line %" PRIu32 " read version %" PRIu64
                           ", which no operation wrote",
                           op->call_line, op->version);
    if (w->value != op->value && w->appended)
        return contradiction(
            c, op->key, HISTORY_NO_ID, op,
            "read a value that differs from the result of the append at that version");
    if (w->value != op->value)
        return verdict_why(c->why, VERDICT_VIOLATED,
                           "the get of line %" PRIu32
                           " read a value that differs from the one written at version %" PRIu64,
                           op->call_line, op->version);
    uint64_t next = next_version(c, op->key, version);
    *place = version > low ? version : low;
    if (*place < next)
        return VERDICT_LINEARIZABLE;
    return verdict_why(c->why, VERDICT_VIOLATED,
                       "the get of line %" PRIu32 " is stale: version %" PRIu64
                       " was overwritten at index %" PRIu64
                       ", and the log had reached index %" PRIu64 " before the get was called",
                       op->call_line, op->version, index_shown(next), index_shown(low));
}

/* Compares a scan's items with the state at its index, as reconstructed from the writes. Items
 * are usually in key order, so the item after the previous match is tried first. */
static enum history_verdict check_scan(struct index_check *c, const struct history_operation *op)
{
    const struct history_part *p = c->part;
    const struct history_item *items = op->item_count > 0 ? p->history->items + op->items : nullptr;
    uint32_t from, to, next = 0, found = 0;
    keys_with_prefix(p->history, p->keys, p->key_count, op->key, &from, &to);
    for (uint32_t k = from; k < to; k++) {
        if (index_stops(c, k))
            return VERDICT_OPEN;
        const struct index_write *w = write_at(c, p->keys[k], index_place(op->index));
        uint32_t value = w ? w->value : 0;
        const struct history_item *item = next < op->item_count && items[next].key == p->keys[k]
                                              ? &items[next]
                                              : item_of(c, op, p->keys[k]);
        uint32_t seen = item ? item->value : 0;
        if (item) {
            next = (uint32_t)(item - items) + 1;
            found++;
        }
        if (seen != value)
            return contradiction(c, p->keys[k], believed(w, seen), op,
                                 "does not match the state at its log index");
        if (item && item->version && (!w || index_place(item->version) != w->version))
            return verdict_why(c->why, VERDICT_VIOLATED,
                               "the scan of line %" PRIu32 " shows version %" PRIu64
                               " for a key that had version %" PRIu64 " at its index",
                               op->call_line, item->version, w ? index_shown(w->version) : 0);
    }
    if (found == op->item_count)
        return VERDICT_LINEARIZABLE;
    return verdict_why(c->why, VERDICT_VIOLATED,
                       "the scan of line %" PRIu32
                       " returned a key twice, or a key outside its prefix",
                       op->call_line);
}

/* ---- real time ---- */

static enum history_verdict too_late(struct index_check *c, const struct history_operation *op,
                                     uint64_t place, uint64_t low)
{
    return verdict_why(
        c->why, VERDICT_VIOLATED,
        "the %s of line %" PRIu32 " has log index %" PRIu64
        ", but an operation at the later index %" PRIu64 " had returned before it was called",
        history_kind_name(op->kind), op->call_line, index_shown(place), index_shown(low));
}

/* Places operation `i` of the part. `low` is the highest place of any operation that had
 * returned when it was called. */
static enum history_verdict place(struct index_check *c, uint32_t i, uint64_t low)
{
    const struct history_operation *op = &c->part->history->operations[c->part->ops[i]];
    enum history_verdict v = VERDICT_LINEARIZABLE;
    if (op->kind == HISTORY_GET)
        return place_get(c, op, low, &c->places[i]);
    if (op->kind == HISTORY_SCAN) {
        c->places[i] = index_place(op->index);
        if (c->places[i] < low)
            return too_late(c, op, c->places[i], low);
        return limits_stop(c->limits) ? VERDICT_OPEN : check_scan(c, op);
    }
    uint64_t version = c->versions[i];
    if (version == 0 && part_existed(c->part, op) == HISTORY_WAS_ABSENT) {
        c->places[i] = place_by_value(c, op->key, 0, low);
        if (c->places[i] == UINT64_MAX)
            v = contradiction(c, op->key, 0, op,
                              "deleted nothing, but the key existed at that time");
        return v;
    }
    if (version == 0)
        return v;
    c->places[i] = version;
    return version > low ? v : too_late(c, op, version, low);
}

static enum history_verdict sweep(struct index_check *c)
{
    const struct history_part *p = c->part;
    uint32_t return_count, next = 0;
    uint64_t *returns = part_returns(p, &return_count);
    uint64_t low = 0;
    uint64_t *lows =
        index_spans_shards(p) ? mem_calloc(p->key_count + UINT64_C(1), sizeof(*lows)) : nullptr;
    enum history_verdict v = VERDICT_LINEARIZABLE;
    for (uint32_t i = 0; i < p->count && v == VERDICT_LINEARIZABLE; i++) {
        if (index_stops(c, i)) {
            v = VERDICT_OPEN;
            break;
        }
        const struct history_operation *op = &p->history->operations[p->ops[i]];
        if (!part_has(p, op))
            continue;
        for (; next < return_count && returns[next] >> 32 < op->call; next++) {
            uint32_t k = (uint32_t)returns[next];
            low = c->places[k] > low ? c->places[k] : low;
            if (lows)
                index_marks_raise(p, lows, &p->history->operations[p->ops[k]], c->places[k]);
        }
        v = place(c, i, lows ? index_marks_highest(p, lows, op) : low);
    }
    mem_free(lows);
    mem_free(returns);
    return v;
}

/* ---- confirming the order ---- */

/* Within one place, writes come first, and then the reads in call order. */
static int place_order(const void *a, const void *b, void *argument)
{
    const struct index_check *c = argument;
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    if (c->places[x] != c->places[y])
        return c->places[x] < c->places[y] ? -1 : 1;
    if (c->versions[x] != c->versions[y])
        return c->versions[x] > c->versions[y] ? -1 : 1;
    return (x > y) - (x < y);
}

/* Verifies the resulting order independently, so that no history passes only because of an
 * inference. */
static enum history_verdict confirm(struct index_check *c)
{
    const struct history_part *p = c->part;
    uint32_t *order = mem_alloc((p->count + UINT64_C(1)) * sizeof(*order)), count = 0;
    for (uint32_t i = 0; i < p->count; i++)
        if (c->places[i] || part_return(p, &p->history->operations[p->ops[i]]) != HISTORY_NEVER)
            order[count++] = i;
    qsort_r(order, count, sizeof(*order), place_order, c);
    if (index_spans_shards(p))
        index_order_by_time(p, order, count);
    bool holds = check_order(p, order, count);
    mem_free(order);
    return holds ? VERDICT_LINEARIZABLE
                 : verdict_why(c->why, VERDICT_UNFIT,
                               "replaying the operations in log order did not confirm that order");
}

enum history_verdict check_index(const struct history_part *p, const struct history_limits *limits,
                                 char *why)
{
    struct index_check c = {.part = p, .limits = limits, .why = why};
    enum history_verdict v = index_collect(&c);
    if (v == VERDICT_LINEARIZABLE)
        v = replay_all(&c);
    if (v == VERDICT_LINEARIZABLE) {
        c.places = mem_calloc(p->count + UINT64_C(1), sizeof(*c.places));
        v = sweep(&c);
    }
    if (v == VERDICT_LINEARIZABLE)
        v = confirm(&c);
    if (v == VERDICT_VIOLATED && c.guessed)
        v = verdict_why(why, VERDICT_UNFIT,
                        "it is not clear which of several writes with an unknown outcome was read");
    index_release(&c);
    return v;
}
