/* What clients read in etcd's API. The input is a message, and is taken as the reply to every call. */
#include "lib/client/etcd_internal.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct slice key = slice_str("k");
    const struct client_scan scan = {.prefix = key};
    const struct call calls[] = {
        {.kind = CALL_READ, .key = key},
        {.kind = CALL_READ, .scan = &scan},
        {.kind = CALL_CHANGE, .key = key},
        {.kind = CALL_CHANGE, .key = key, .body = key, .condition = CONDITION_ABSENT},
    };
    struct reply_events events;
    struct buf body, json;
    buf_init(&body, size + 16);
    buf_init(&json, LIMIT_CLIENT_REPLY_BYTES);
    etcd_rpc_begin(&body);
    FUZZ_CHECK(buf_append(&body, data, size) == 0);
    etcd_rpc_end(&body);
    const struct slice frame = slice_of(body.data, body.len);
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        struct wire_reply r = {.exchange = {.end = EXCHANGE_REPLIED, .status = 200, .body = frame}};
        etcd_told(&calls[i], 0, &r, &json);
        FUZZ_CHECK(r.exchange.from_node == (r.exchange.end == EXCHANGE_REPLIED));
        FUZZ_CHECK(!r.exchange.from_node || (json.len > 0 && json.data[json.len - 1] == '}'));
    }
    if (etcd_told_events(frame, 1, &events, NULL) == 0)
        reply_events_release(&events);
    buf_release(&json);
    buf_release(&body);
    return 0;
}
