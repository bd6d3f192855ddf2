/* The parsers of transactions: the JSON of a request, the header RaftKV-If, and the leader's reply to a
 * follower. The first byte chooses. */
#include "lib/api/command_reply.h"
#include "lib/api/steps.h"
#include "lib/api_http/fence.h"
#include "lib/base/mem.h"
#include "lib/json/api_txn.h"
#include "tests/fuzz/fuzz.h"

enum { TEXT_MAX = 8 << 20 };

/* A request is refused in words, or gives steps that a leader accepts. */
static void build(const struct api_request *q)
{
    struct api_error e;
    struct buf steps;
    int code = api_steps_build(q, LIMIT_VALUE_BYTES_DEFAULT, &steps, &e);
    const struct command c = {.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
    if (code == 0)
        FUZZ_CHECK(!command_flaw(&c) &&
                   !api_steps_check(q, c.steps, LIMIT_VALUE_BYTES_DEFAULT, &e));
    else
        FUZZ_CHECK((code == ERR_BAD_REQUEST || code == ERR_TOO_LARGE) && e.message[0]);
    buf_release(&steps);
}

static void fuzz_request(struct slice body)
{
    struct api_txn txn;
    struct err err = {};
    int code = api_txn_decode(body, &txn, &err);
    if (code == 0)
        build(
            &(struct api_request){.op = API_TXN, .txn = {.steps = txn.steps, .count = txn.count}});
    else
        FUZZ_CHECK(code == ERR_BAD_REQUEST && err.text[0]);
    api_txn_release(&txn);
}

static void fuzz_grant(struct slice body)
{
    struct api_request q = {.op = API_LEASE_GRANT};
    struct err err;
    struct buf key = {};
    if (api_grant_decode(body, &q.ttl_ms, &key, &err) == 0) {
        q.key = slice_of(key.data, key.len);
        build(&q);
    }
    buf_release(&key);
    q = (struct api_request){.op = API_ADVANCE}; /* its body has the same form */
    if (api_advance_decode(body, &q.version, &err) == 0)
        build(&q);
}

static void fuzz_fences(struct slice header)
{
    char *text = mem_zalloc(header.len + 1);
    const char *at = memcpy(text, header.data, header.len);
    uint8_t *space = mem_alloc(strlen(text) + 1);
    struct api_fence fence;
    struct err err;
    while (at && fence_parse(&at, space, &fence, &err) == 0) {
        FUZZ_CHECK(fence.key.data == space && fence.key.len > 0);
        build(&(struct api_request){
            .op = API_DELETE, .key = fence.key, .fences = &fence, .fence_count = 1});
    }
    mem_free(space);
    mem_free(text);
}

/* A reply that is accepted can be passed on. */
static void fuzz_reply(struct slice in)
{
    struct api_response response = {.index = 0};
    struct apply_result written;
    struct buf steps, out;
    buf_init(&steps, TXN_BYTES_MAX);
    buf_init(&out, TEXT_MAX);
    txn_step_append(&steps, &(struct txn_step){TXN_IF, TXN_PRESENT, .key = slice_str("k")});
    txn_step_append(&steps, &(struct txn_step){TXN_THEN, TXN_GET, .key = slice_str("k")});
    if (command_reply_decode(in, slice_of(steps.data, steps.len), &written, &response) == 0) {
        FUZZ_CHECK(command_reply_encode(&response, &out) == 0 && out.len == in.len);
        FUZZ_CHECK(memcmp(out.data + out.len - response.results.len, response.results.data,
                          response.results.len) == 0);
        int code = api_txn_reply_encode(&response, &out);
        FUZZ_CHECK(code == 0 || code == ERR_INTERNAL); /* a number beyond 2^53 */
    }
    buf_release(&out);
    buf_release(&steps);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t choice = fuzz_choose(&data, &size);
    const struct slice input = slice_of(data, size);
    switch (choice) {
    case 'g': fuzz_grant(input); break;
    case 'f': fuzz_fences(input); break;
    case 'r': fuzz_reply(input); break;
    default: fuzz_request(input); break;
    }
    return 0;
}
