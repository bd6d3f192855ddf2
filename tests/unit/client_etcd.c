/* What the client makes of etcd's errors and pages: bytes in and out, no connection. */
#include <stdio.h>
#include <string.h>

#include "lib/client/etcd_internal.h"
#include "tests/support/cases.h"

enum { BYTES = 1 << 16, CLUSTER = 5 };

static void outcomes(void)
{
    static const struct {
        const char *text;
        int status;
        enum verdict_kind kind;
    } rows[] = {
        {"etcdserver: no leader", 14, VERDICT_RETRY},
        {"etcdserver: too many requests", 2, VERDICT_RETRY},
        {"etcdserver: requested lease not found", 5, VERDICT_REFUSED},
        {"etcdserver: key is not provided", 3, VERDICT_REFUSED},
        {"etcdserver: request timed out", 14, VERDICT_LOST},
        {"etcdserver: leader changed", 14, VERDICT_LOST},
        {"etcdserver: server stopped", 14, VERDICT_LOST},
        {"etcdserver: mvcc: database space exceeded", 8, VERDICT_LOST},
        {"transport is closing \xff", 14, VERDICT_LOST},
        {"context deadline exceeded", 4, VERDICT_LOST},
        {"", 0, VERDICT_LOST},  /* no message */
        {"", -1, VERDICT_LOST}, /* not gRPC */
    };
    const struct call put = {.kind = CALL_CHANGE, .key = slice_str("k"), .body = slice_str("v")};
    struct buf json;
    struct verdict v;
    buf_init(&json, BYTES);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct wire_reply r = {.exchange = {.end = EXCHANGE_REPLIED, .status = 200},
                               .grpc = {.status = rows[i].status}};
        snprintf(r.grpc.message, sizeof(r.grpc.message), "%s", rows[i].text);
        etcd_told(&put, 0, &r, &json);
        verdict_of(&r.exchange, true, &v);
        CHECK_EQ(v.kind, rows[i].kind);
    }
    buf_release(&json);
}

/* Returns whether a reply with one key, of which more follow, was accepted. */
static bool tell_page(const struct call *call, uint64_t cluster, int64_t revision,
                      struct api_page *page)
{
    const struct etcd_response_header header = {.cluster_id = cluster, .revision = revision};
    const struct etcd_key_value kv = {.key = slice_str("p\xfe"), .mod_revision = 3};
    struct buf body, json;
    buf_init(&body, BYTES);
    buf_init(&json, BYTES);
    etcd_rpc_begin(&body);
    REQUIRE(protobuf_put(ETCD_HEADER, &etcd_response_header_message, &header, &body) == 0 &&
            protobuf_put(ETCD_RANGE_KVS, &etcd_key_value_message, &kv, &body) == 0);
    etcd_rpc_encode(&etcd_range_response_message, &(struct etcd_range_response){.more = true},
                    &body);
    etcd_rpc_end(&body);
    struct wire_reply r = {
        .exchange = {.end = EXCHANGE_REPLIED, .status = 200, .body = {body.data, body.len}}};
    etcd_told(call, CLUSTER, &r, &json);
    bool good = r.exchange.from_node && api_page_decode(r.exchange.body, page, nullptr) == 0;
    buf_release(&body);
    buf_release(&json);
    return good;
}

static void pages(void)
{
    struct client_scan scan = {.prefix = slice_str("p"), .limit = 1};
    const struct call call = {.kind = CALL_READ, .scan = &scan};
    struct etcd_range_request q = {.limit = 0};
    struct api_page first = {}, second = {};
    struct buf body;
    CHECK(!tell_page(&call, CLUSTER + 1, 7, &first));
    REQUIRE(tell_page(&call, CLUSTER, 7, &first) && first.count == 1 && first.next);
    scan.cursor = first.next;
    buf_init(&body, BYTES);
    CHECK_EQ(etcd_ask(&call, false, &body), ETCD_RPC_RANGE);
    REQUIRE(protobuf_decode(slice_of(body.data + 5, body.len - 5), &etcd_range_request_message, &q,
                            nullptr) == 0);
    CHECK(slice_compare(q.key, slice_of("p\xfe", 3)) == 0 && q.revision == 7 &&
          slice_compare(q.range_end, slice_str("q")) == 0);
    REQUIRE(tell_page(&call, CLUSTER, 9, &second));
    CHECK_EQ(second.index, 7);
    api_page_release(&first);
    api_page_release(&second);
    buf_release(&body);
}

static const struct test_case cases[] = {
    {"only an error that proves it means that a write was not applied", outcomes},
    {"the pages of a scan come from one cluster and one revision", pages},
};

CASES_MAIN(cases)
