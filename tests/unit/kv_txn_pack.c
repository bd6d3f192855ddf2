/* Packed steps decode to the steps that were packed, and damaged ones are never read beyond their end. */
#include <string.h>

#include "lib/api/steps.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "tests/support/command_text.h"
#include "tests/unit/tap.h"

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static bool unpacks_to(struct slice packed, struct slice plain)
{
    struct txn_step step;
    struct buf again;
    buf_init(&again, TXN_BYTES_MAX);
    while (txn_step_next(&packed, &step))
        must(txn_step_append(&again, &step) == 0);
    bool same = packed.len == 0 && slice_compare(contents(&again), plain) == 0;
    buf_release(&again);
    return same;
}

/* The copy has no slack, so that the sanitizer sees any read beyond it. */
static bool passes_check(struct slice steps, size_t flipped_bit)
{
    uint8_t *copy = mem_dup(steps.data, steps.len);
    if (flipped_bit < 8 * steps.len)
        copy[flipped_bit / 8] ^= (uint8_t)(1U << flipped_bit % 8);
    bool passes = txn_check(slice_of(copy, steps.len), nullptr) == 0;
    mem_free(copy);
    return passes;
}

static void test_kinds(void)
{
    static const char *const texts[] = {
        "if version a 7; put a 1 lease=5 former; else read a",
        ("fence version l 3; if present a; if version a 0; get a; get a; get a; get a; put a 1 "
         "ttl=5000"),
        "read a..c; {if present a; put b 1; else get a}; else nothing",
        "clear a..c former",
        "add n 5",
        "range a b",
        "grant ttl=9000 lease=5",
        "renew lease=1",
        "compact 1",
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct command_text t;
        struct api_error e;
        struct buf packed;
        command_text_parse(&t, texts[i]);
        must(txn_check(t.command.steps, nullptr) == 0);
        txn_pack(t.command.steps, &packed);
        ok(packed.len < t.command.steps.len && passes_check(contents(&packed), SIZE_MAX) &&
               unpacks_to(contents(&packed), t.command.steps),
           "packed: %s", texts[i]);
        ok(!passes_check(slice_of(packed.data, packed.len - 1), SIZE_MAX), "and cut short");
        for (size_t bit = 0; bit < 8 * packed.len; bit++)
            passes_check(contents(&packed), bit);
        is_i64(api_steps_check(&(struct api_request){.op = API_COMMAND}, contents(&packed),
                               LIMIT_VALUE_BYTES_DEFAULT, &e),
               ERR_BAD_REQUEST, "no request may have them, because the format may be 3");
        buf_release(&packed);
        command_text_release(&t);
    }
}

static void test_random_reads(void)
{
    static const char keys[] = "ab";
    struct prng p;
    unsigned wrong = 0;
    prng_seed(&p, test_seed());
    for (int round = 0; round < 1000; round++) {
        struct buf plain, packed;
        buf_init(&plain, TXN_BYTES_MAX);
        for (uint64_t left = 1 + prng_below(&p, 12); left > 0; left--) {
            struct range_query q = {.span.key = slice_of(keys + prng_chance(&p, 1, 4), 1)};
            q.at = prng_below(&p, 2);
            q.limit = prng_below(&p, 2);
            q.keys_only = prng_chance(&p, 1, 3);
            must(txn_range_append(&plain, TXN_THEN, &q) == 0);
        }
        txn_pack(contents(&plain), &packed);
        wrong += !unpacks_to(contents(&packed), contents(&plain));
        buf_release(&packed);
        buf_release(&plain);
    }
    is_u64(wrong, 0, "runs of equal keys of any length are restored");
}

static void test_compare_and_swap(void)
{
    enum { KEY_BYTES = 60, VALUE_BYTES = 500 };
    static const uint8_t bytes[VALUE_BYTES];
    const struct slice key = slice_of(bytes, KEY_BYTES);
    struct buf plain, packed;
    buf_init(&plain, TXN_BYTES_MAX);
    txn_step_append(
        &plain, &(struct txn_step){TXN_IF, TXN_COMPARE, key, .number = 9, .field = FIELD_VERSION});
    txn_step_append(
        &plain, &(struct txn_step){TXN_THEN, TXN_PUT, key, .value = slice_of(bytes, VALUE_BYTES)});
    txn_range_append(&plain, TXN_ELSE, &(struct range_query){.span.key = key});
    txn_pack(contents(&plain), &packed);
    is_u64(packed.len, KEY_BYTES + VALUE_BYTES + 25, "Kubernetes' update has its key once");
    buf_release(&packed);
    buf_release(&plain);
}

int main(void)
{
    test_kinds();
    test_random_reads();
    test_compare_and_swap();
    return done();
}
