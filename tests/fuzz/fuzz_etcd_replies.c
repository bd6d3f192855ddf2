/* What clients read in etcd's API. The input is a message, and every decoder gets it. */
#include "lib/client/etcd.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice rest = slice_of(data, size);
    struct etcd_rpc_reply reply;
    struct etcd_rpc_result result;
    struct reply_events events;
    struct buf body;
    bool succeeded;
    uint64_t version;
    etcd_rpc_open(rest, &reply); /* as a frame */
    if (etcd_rpc_result(ETCD_OP_RANGE, rest, &result))
        FUZZ_CHECK(result.existed == (result.kv.mod_revision > 0));
    while (etcd_rpc_next_result(&rest, &result))
        FUZZ_CHECK(result.kv.key.len + result.kv.value.len < size);
    buf_init(&body, size + 16);
    etcd_rpc_begin(&body);
    FUZZ_CHECK(buf_append(&body, data, size) == 0);
    etcd_rpc_end(&body);
    const struct slice frame = slice_of(body.data, body.len);
    if (etcd_rpc_open(frame, &reply) && etcd_rpc_swapped(&reply, &succeeded, &version))
        FUZZ_CHECK(reply.message.len == size && version <= INT64_MAX);
    if (etcd_told_events(frame, 1, &events, nullptr) == 0) {
        FUZZ_CHECK(events.next == events.index + 1);
        reply_events_release(&events);
    }
    buf_release(&body);
    return 0;
}
