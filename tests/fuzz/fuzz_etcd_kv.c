/* The requests of etcd's KV service. A Txn is translated, and applied twice, so that it meets its own
 * keys. Each response must answer the operations of the branch that it names. */
#include "lib/api_etcd/kv_messages.h"
#include "lib/check/sim/base_map.h"
#include "tests/fuzz/fuzz.h"

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void check_response(struct slice request, struct slice response)
{
    struct etcd_txn_response txn = {};
    struct slice asked, answered;
    FUZZ_CHECK(protobuf_decode(response, &etcd_txn_response_message, &txn, nullptr) == 0);
    while (protobuf_next(&request, txn.succeeded ? ETCD_TXN_SUCCESS : ETCD_TXN_FAILURE, &asked)) {
        struct etcd_request_op op = {};
        struct etcd_response_op result = {};
        struct etcd_range_response range = {};
        FUZZ_CHECK(protobuf_next(&response, ETCD_TXN_RESPONSES, &answered));
        FUZZ_CHECK(protobuf_decode(asked, &etcd_request_op_message, &op, nullptr) == 0);
        FUZZ_CHECK(protobuf_decode(answered, &etcd_response_op_message, &result, nullptr) == 0);
        FUZZ_CHECK(op.which == result.which);
        FUZZ_CHECK(
            !protobuf_decode(result.response_range, &etcd_range_response_message, &range, nullptr));
        FUZZ_CHECK(range.kvs + range.more <= (uint64_t)range.count);
        if (op.which == ETCD_OP_TXN)
            check_response(op.request_txn, result.response_txn);
    }
    FUZZ_CHECK(!protobuf_next(&response, ETCD_TXN_RESPONSES, &answered));
}

static struct apply_result apply(struct state *s, const struct command *c)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    struct apply_result result;
    command_encode(c, e->data);
    entry_seal(e);
    entry_place(e, state_applied(s) + 1, 1);
    FUZZ_CHECK(state_apply(s, e, &result, nullptr) == 0);
    entry_unref(e);
    return result;
}

static void run_once(struct state *s, struct slice request, struct slice steps)
{
    struct apply_result result;
    struct buf results, response;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    buf_init(&response, TXN_RESULTS_BYTES_MAX);
    if (txn_only_reads(steps)) {
        FUZZ_CHECK(txn_read(s, steps, &result, &results, nullptr) == 0);
    } else {
        result = apply(s, &(struct command){.op = COMMAND_TXN, .steps = steps});
        FUZZ_CHECK(result.status != 0 || txn_results(s, steps, &result, &results, nullptr) == 0);
    }
    FUZZ_CHECK(result.status != ERR_PRECONDITION_FAILED);
    if (result.status == 0) {
        FUZZ_CHECK(etcd_txn_response(steps, &result, contents(&results), &response) == 0);
        check_response(request, contents(&response));
    }
    buf_release(&results);
    buf_release(&response);
}

static void run(struct slice request, struct slice steps)
{
    struct base_map *map = base_map_new();
    struct state_image image;
    base_map_image(map, &image);
    struct state *s = state_new(&state_options_default, base_map_base(map), &image);
    apply(s, &(struct command){.op = COMMAND_UPGRADE});
    run_once(s, request, steps);
    run_once(s, request, steps);
    state_free(s);
    base_map_free(map);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct etcd_txn_steps t;
    struct err err = {};
    fuzz_choose(&data, &size); /* every seed begins with such a byte */
    const struct slice request = slice_of(data, size);
    int code = etcd_txn_steps(request, ETCD_TXN_OPS_MAX, &t, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    } else {
        FUZZ_CHECK(!t.serializable || txn_only_reads(contents(&t.steps)));
        code = txn_check(contents(&t.steps), &err);
        FUZZ_CHECK(code == 0 || code == ERR_CONFLICT || code == ERR_TOO_LARGE);
        if (code == 0)
            run(request, contents(&t.steps));
    }
    buf_release(&t.steps);
    return 0;
}
