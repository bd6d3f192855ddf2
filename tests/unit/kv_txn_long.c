/* Transactions with more steps or bytes than the formats before 6 allow. */
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/kv/txn/txn.h"
#include "lib/kv/watch/history.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { NAME_BYTES = 12, NO_END = 0 };

static struct buf steps;

static struct slice all_steps(void)
{
    return slice_of(steps.data, steps.len);
}

static struct slice name_of(uint32_t key, char out[NAME_BYTES])
{
    snprintf(out, NAME_BYTES, "%06u", key);
    return slice_str(out);
}

static void add(enum txn_part part, enum txn_kind kind, uint32_t key, uint32_t end)
{
    char first[NAME_BYTES], last[NAME_BYTES];
    const struct span span = {name_of(key, first), end ? name_of(end, last) : slice_str("")};
    const struct txn_step step = {part, kind, .key = span.key, .end = span.end};
    const struct range_query query = {.span = span};
    if ((kind == TXN_RANGE ? txn_range_append(&steps, part, &query)
                           : txn_step_append(&steps, &step)) != 0)
        abort();
}

static void add_each(enum txn_part part, enum txn_kind kind, uint32_t count)
{
    for (uint32_t key = 0; key < count; key++)
        add(part, kind, key, NO_END);
}

static size_t begin_nested(void)
{
    const size_t offset = steps.len;
    txn_step_append(&steps, &(struct txn_step){TXN_THEN, .kind = TXN_NESTED});
    return offset;
}

static void start(struct kv_rig *rig)
{
    const struct state_options options = kv_rig_options();
    kv_rig_init(rig, &options);
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_6});
    buf_clear(&steps);
}

static struct apply_result apply(struct kv_rig *rig)
{
    return kv_rig_apply(rig, (struct command){.op = COMMAND_TXN, .steps = all_steps()});
}

/* ---- the check ---- */

static void test_bounds(void)
{
    buf_clear(&steps);
    add_each(TXN_IF, TXN_PRESENT, TXN_STEPS_MAX);
    const size_t nested = begin_nested();
    add_each(TXN_ELSE, TXN_PUT, TXN_STEPS_MAX - 1);
    txn_nested_close(&steps, nested);
    ok(!txn_is_long(all_steps()) && txn_check(all_steps(), nullptr) == 0,
       "full parts do not make a transaction long");
    add(TXN_THEN, TXN_GET, 0, NO_END);
    ok(txn_is_long(all_steps()) && txn_check(all_steps(), nullptr) == ERR_TOO_LARGE,
       "a further step does, and nested ones count");
    is_i64(txn_check_long(all_steps(), nullptr), 0, "it is valid as a long one");

    buf_clear(&steps);
    add_each(TXN_THEN, TXN_PUT, LIMIT_LONG_STEPS);
    is_i64(txn_check_long(all_steps(), nullptr), 0, "the most steps");
    add(TXN_THEN, TXN_GET, 0, NO_END);
    is_i64(txn_check_long(all_steps(), nullptr), ERR_TOO_LARGE, "a step too many");
}

static void test_nested_bytes(void)
{
    enum { HALF = LIMIT_VALUE_BYTES_CEILING / 2 };
    uint8_t *zeros = mem_zalloc(HALF);
    struct txn_step put = {TXN_THEN, TXN_PUT, .key = slice_str("a"), .value = {zeros, HALF}};
    buf_clear(&steps);
    const size_t nested = begin_nested();
    txn_step_append(&steps, &put);
    put.key = slice_str("b");
    txn_step_append(&steps, &put);
    txn_nested_close(&steps, nested);
    ok(steps.len < TXN_BYTES_MAX && txn_check(all_steps(), nullptr) != 0 &&
           txn_is_long(all_steps()),
       "a nested transaction that is larger than a value is long");
    is_i64(txn_check_long(all_steps(), nullptr), 0, "and valid as such");
    mem_free(zeros);
}

static void test_repeats(void)
{
    struct err err = {};
    buf_clear(&steps);
    add_each(TXN_THEN, TXN_PUT, 70000);
    add(TXN_THEN, TXN_PUT, 66000, NO_END);
    is_i64(txn_check_long(all_steps(), &err), ERR_CONFLICT, "a key is written twice");
    has_str(err.text, "then[70000]: the key is also written by then[66000]", "both are named");

    buf_clear(&steps);
    add_each(TXN_THEN, TXN_DELETE, 2000);
    for (int i = 0; i < 2000; i++)
        add(TXN_THEN, TXN_CLEAR, 0, 2000);
    is_i64(txn_check_long(all_steps(), nullptr), ERR_TOO_LARGE, "the time of the check is bounded");
}

/* ---- results ---- */

/* Each round works on four keys that exist, and reads them together with those of the round before. */
static void test_results(int mode)
{
    enum { ROUNDS = 1500 };
    struct kv_rig rig;
    struct buf out;
    struct txn_result r;
    uint32_t count = 0, wrong = 0;
    start(&rig);
    add_each(TXN_THEN, TXN_PUT, 4 * ROUNDS);
    apply(&rig);
    buf_clear(&steps);
    for (uint32_t key = 0; key < 4 * ROUNDS; key += 4) {
        add(TXN_THEN, TXN_PUT, key, NO_END);
        add(TXN_THEN, TXN_CLEAR, key + 2, NO_END);
        add(TXN_THEN, TXN_CLEAR, key + 1, key + 3);
        add(TXN_THEN, TXN_CLEAR, key + 2, key + 4);
        add(TXN_THEN, TXN_RANGE, key > 0 ? key - 4 : 0, key + 4);
    }
    const struct apply_result result = apply(&rig);
    kv_rig_settle(&rig, mode);
    buf_init(&out, TXN_LONG_RESULTS_BYTES_MAX);
    must(result.status == 0 && txn_results(rig.state, all_steps(), &result, &out, nullptr) == 0);
    for (struct slice rest = slice_of(out.data, out.len); txn_result_next(&rest, &r); count++) {
        struct row row;
        wrong += r.kind == TXN_CLEAR && r.number != 1;
        wrong += r.kind == TXN_RANGE && r.number != (count < 5 ? 1 : 2);
        while (row_next(&r.rows, &row))
            wrong += row.version != result.version;
    }
    ok(count == 5 * ROUNDS && wrong == 0, "each operation sees those before it: %s",
       kv_modes[mode]);
    buf_release(&out);
    kv_rig_release(&rig);
}

/* ---- the order of events ---- */

static unsigned wants_key(void *, struct slice)
{
    return EVENT_ROW;
}

static bool note_step(void *steps_of_keys, const struct event *e)
{
    char name[NAME_BYTES];
    snprintf(name, sizeof(name), "%.*s", (int)e->row.key.len, (const char *)e->row.key.data);
    ((uint16_t *)steps_of_keys)[strtoul(name, nullptr, 10)] = e->step;
    return true;
}

/* Puts the keys below `count`, each `stride` above the one before. Returns how many events are in that order. */
static uint32_t events_in_order(uint32_t count, uint64_t stride)
{
    uint16_t *step_of = mem_calloc(count, sizeof(*step_of));
    struct kv_rig rig;
    uint32_t i = 1;
    start(&rig);
    for (uint32_t n = 0; n < count; n++)
        add(TXN_THEN, TXN_PUT, (uint32_t)(n * stride % count), NO_END);
    struct event_position from = {.version = apply(&rig).version};
    const struct event_reader reader = {step_of, wants_key, note_step, UINT32_MAX};
    must(state_events(rig.state, &from, &reader, nullptr) == 0);
    for (; i < count; i++) {
        const uint64_t a = (i - 1) * stride % count, b = i * stride % count;
        if (step_of[a] * (uint64_t)count + a > step_of[b] * (uint64_t)count + b)
            break;
    }
    kv_rig_release(&rig);
    mem_free(step_of);
    return i;
}

static void test_order(void)
{
    enum { COUNT = 70001 };
    is_u64(events_in_order(COUNT, COUNT / 2), COUNT, "events keep the order of the operations");
    is_u64(events_in_order(COUNT, COUNT - 1), UINT16_MAX + 1,
           "if each key is below the last, the steps run out");
}

int main(void)
{
    buf_init(&steps, TXN_LONG_BYTES_MAX);
    test_bounds();
    test_nested_bytes();
    test_repeats();
    test_results(KV_AS_IS);
    test_results(KV_RESTARTED);
    test_order();
    buf_release(&steps);
    return done();
}
