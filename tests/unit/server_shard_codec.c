/* Requests and responses keep all their fields on the way between shards, and damaged ones do no harm. */
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/server/server_internal.h"
#include "tests/fuzz/shard_calls.h"
#include "tests/unit/tap.h"

enum { MUTATIONS = 300 };

static struct buf wire;
static struct prng prng;

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* ---- comparing ---- */

/* Compares two structs word by word, so that no field can be overlooked. A decoded pointer into the wire begins a
 * slice, which is compared by its bytes. */
static bool same(const void *decoded, const void *sent, size_t bytes)
{
    const uint8_t *a = decoded, *b = sent;
    for (size_t at = 0; at < bytes; at += sizeof(uintptr_t)) {
        struct slice x, y;
        uintptr_t word;
        memcpy(&word, a + at, sizeof(word));
        if (memcmp(a + at, b + at, sizeof(word)) == 0)
            continue;
        if (word - (uintptr_t)wire.data <= wire.len && at + sizeof(x) <= bytes) {
            memcpy(&x, a + at, sizeof(x));
            memcpy(&y, b + at, sizeof(y));
            if (y.data && slice_compare(x, y) == 0)
                continue;
        }
        diag("the word at offset %zu of %zu bytes differs", at, bytes);
        return false;
    }
    return true;
}

/* Each of these compares what a decoded pointer refers to, and then makes the pointer equal to the one that was sent. */
#define FOLLOW(got, want, count)                                                                   \
    ((got) && same(got, want, (count) * sizeof(*(got))) && ((got) = (want)))
#define FOLLOW_TEXT(got, want) ((got) && strcmp(got, want) == 0 && ((got) = (want)))

static bool follow_rows(struct buf **got)
{
    bool equal = *got && slice_compare(bytes_of(*got), bytes_of(&sample_rows)) == 0;
    *got = &sample_rows;
    return equal;
}

static bool follow_map(const struct shard_map **got)
{
    struct buf a, b;
    buf_init(&a, SHARD_MAP_BYTES_MAX);
    buf_init(&b, SHARD_MAP_BYTES_MAX);
    must(shard_map_append(&a, *got) == 0 && shard_map_append(&b, &sample_map) == 0);
    bool equal = slice_compare(bytes_of(&a), bytes_of(&b)) == 0;
    buf_release(&a);
    buf_release(&b);
    *got = &sample_map;
    return equal;
}

static bool follow_result(struct decoded_response *d, const struct api_response *sample)
{
    struct api_response *r = &d->response;
    if (sample == &sample_written)
        return FOLLOW(r->written, &sample_result, 1) && FOLLOW(r->first, &sample_first, 1);
    if (r->error)
        return true;
    if (sample == &sample_item)
        return follow_rows(&r->item.encoded);
    if (sample == &sample_page)
        return follow_rows(&r->page);
    if (sample == &sample_ranged)
        return follow_rows(&r->range.rows);
    if (sample == &sample_leases)
        return FOLLOW(d->leases.leases, sample_lease_list, d->leases.count) &&
               FOLLOW(d->leases.keys, sample_lease_keys, d->leases.key_count) &&
               FOLLOW_TEXT(d->leases.next, sample_lease_page.next) &&
               FOLLOW(r->leases, &sample_lease_page, 1);
    if (sample == &sample_indexes)
        return FOLLOW(r->indexes.list, sample_index_list, r->indexes.count);
    if (sample == &sample_shards)
        return follow_map(&d->shards.map) && FOLLOW(r->shards, &sample_side, 1);
    return sample != &sample_token ||
           FOLLOW_TEXT(r->auth_change.token, sample_token.auth_change.token);
}

static bool follow_error(struct decoded_response *d)
{
    return FOLLOW(d->error.found, sample_found, d->error.found_count) &&
           FOLLOW(d->error.owner, &sample_owner, 1) && FOLLOW(d->response.error, &sample_error, 1);
}

/* ---- damage ---- */

/* The bytes have an allocation of their own, so that a sanitizer sees a read beyond their end. */
static bool accepts(uint8_t choice, size_t len, unsigned changes)
{
    uint8_t *bytes = mem_dup(wire.data, len);
    for (; changes > 0; changes--)
        bytes[prng_below(&prng, len)] =
            (uint8_t)prng_below(&prng, prng_chance(&prng, 1, 2) ? 4 : 256);
    bool valid = shard_call_check(choice, slice_of(bytes, len));
    mem_free(bytes);
    return valid;
}

static void test_damage(uint8_t choice, const char *name)
{
    unsigned cut = 0, changed = 0;
    for (size_t len = 1; len < wire.len; len++)
        cut += accepts(choice, len, 0);
    for (unsigned i = 0; i < MUTATIONS; i++)
        changed += accepts(choice, wire.len, 1 + i % 3);
    must(buf_append(&wire, "", 1) == 0);
    ok(cut == 0 && !accepts(choice, wire.len, 0),
       "%s: it is refused if it is too short or too long", name);
    ok(changed > 0 && changed < MUTATIONS, "%s: with other bytes it is refused, or can be sent on",
       name);
}

/* ---- round trips ---- */

static void test_request(const struct api_request *q)
{
    const char *name = operations[q->op].name;
    struct decoded_request d;
    buf_clear(&wire);
    ok(shard_request_encode(q, &wire) && shard_request_decode(bytes_of(&wire), &d) &&
           FOLLOW(d.request.fences, q->fences, d.request.fence_count) &&
           same(&d.request, q, sizeof(*q)),
       "%s: the request keeps its fields", name);
    test_damage(API_OPS, name);
}

static void test_response(const struct shard_sample *s, const struct api_response *sample)
{
    const char *name = operations[s->request.op].name;
    const struct slice leader = slice_str("http://leader");
    struct decoded_response d = {};
    buf_clear(&wire);
    ok(shard_response_encode(&s->request, &s->response, leader, &wire) &&
           shard_response_decode(&s->request, bytes_of(&wire), &d) &&
           slice_compare(d.leader, leader) == 0 && follow_result(&d, sample) &&
           (!s->response.error || follow_error(&d)) &&
           same(&d.response, &s->response, sizeof(d.response)),
       "%s: the %s keeps its fields", name, s->response.error ? "error" : "response");
    shard_response_release(&d);
    test_damage((uint8_t)s->request.op, name);
}

/* Its fences become steps too. */
static void test_steps(void)
{
    const struct txn_step put = {TXN_THEN, TXN_PUT, .key = BYTES("k"), .value = BYTES("v")};
    const struct api_fence fence = {BYTES("f"), 7};
    const struct api_request q = {API_TXN, .fences = &fence, .fence_count = 1,
                                  .txn = {.steps = &put, .count = 1}};
    struct decoded_request d;
    struct txn_step first, second;
    buf_clear(&wire);
    must(shard_request_encode(&q, &wire) && shard_request_decode(bytes_of(&wire), &d));
    struct slice rest = d.request.txn.encoded;
    ok(d.request.fence_count == 0 && txn_step_next(&rest, &first) &&
           txn_step_next(&rest, &second) && rest.len == 0 && first.part == TXN_FENCE &&
           first.number == fence.version && slice_compare(second.value, put.value) == 0,
       "a transaction that is given as steps arrives encoded");
}

int main(void)
{
    struct shard_sample s;
    bool sampled[API_OPS] = {};
    prng_seed(&prng, test_seed());
    buf_init(&wire, SHARD_CALL_BYTES_MAX);
    for (size_t i = 0; shard_sample_make(i, &s); i++) {
        if (!sampled[s.request.op])
            test_request(&s.request);
        test_response(&s, sample_calls[i / 2].result);
        sampled[s.request.op] = true;
    }
    for (enum api_op op = 0; op < API_OPS; op++)
        if (!sampled[op])
            ok(operations[op].shard.arguments == ARGUMENTS_UNSENT &&
                   !shard_request_encode(&(struct api_request){.op = op}, &wire),
               "%s has no sample in tests/fuzz/shard_calls.h, and does not travel",
               operations[op].name);
    test_steps();
    buf_release(&wire);
    return done();
}
