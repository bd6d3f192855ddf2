/* What the client makes of a call, and of what came, by gRPC: bytes in and out, no connection. */
#include <stdio.h>
#include <string.h>

#include "lib/client/grpc_internal.h"
#include "lib/net/grpc/raftkv_proto.h"
#include "tests/support/cases.h"

enum { BYTES = 1 << 16, FRAME = 5 };

static const struct call get = {.kind = CALL_READ, .key = {(const uint8_t *)"k", 1}};
static const struct call put = {.kind = CALL_WRITE,
                                .key = {(const uint8_t *)"k", 1},
                                .body = {(const uint8_t *)"v", 1},
                                .condition = CONDITION_VERSION,
                                .expected = 7};
static const struct call delete = {.kind = CALL_WRITE, .key = {(const uint8_t *)"k", 1}};

static struct slice framed(const struct buf *b)
{
    REQUIRE(b->len >= FRAME && b->data[0] == 0);
    CHECK_EQ(b->data[1] << 24 | b->data[2] << 16 | b->data[3] << 8 | b->data[4], b->len - FRAME);
    return slice_of(b->data + FRAME, b->len - FRAME);
}

static void asks(void)
{
    struct proto_put_request q = {.seq = 0};
    struct proto_scan_request scanned = {.limit = 0};
    struct client_scan scan = {.prefix = slice_str("p"), .cursor = "c", .limit = 3};
    struct call page = {.kind = CALL_READ, .scan = &scan};
    struct buf b;
    buf_init(&b, BYTES);
    CHECK(strcmp(grpc_ask(&put, nullptr, "me", 9, 41, &b), "/raftkv.v1.RaftKVService/Put") == 0);
    struct proto_guards guards = {.fences = 0};
    CHECK(protobuf_decode(framed(&b), &proto_guards, &guards, nullptr) == 0 &&
          guards.since.value == 41);
    REQUIRE(protobuf_decode(framed(&b), &proto_put_request, &q, nullptr) == 0);
    CHECK(slice_compare(q.key, slice_str("k")) == 0 && slice_compare(q.value, slice_str("v")) == 0);
    CHECK(q.if_version.has && q.if_version.value == 7 && !q.if_absent && q.seq == 9);
    CHECK(slice_compare(q.client, slice_str("me")) == 0);
    CHECK(strcmp(grpc_ask(&get, "stale", nullptr, 0, 0, &b), "/raftkv.v1.RaftKVService/Get") == 0);
    CHECK(strcmp(grpc_ask(&delete, nullptr, "me", 1, 0, &b), "/raftkv.v1.RaftKVService/Delete") ==
          0);
    CHECK(strcmp(grpc_ask(&page, "lease", nullptr, 0, 0, &b), "/raftkv.v1.RaftKVService/Scan") ==
          0);
    REQUIRE(protobuf_decode(framed(&b), &proto_scan_request, &scanned, nullptr) == 0);
    CHECK(scanned.consistency == 2 && scanned.limit == 3 && scanned.prefix.len == 0);
    CHECK(slice_compare(scanned.cursor, slice_str("c")) == 0);
    buf_release(&b);
}

/* `message`: without its frame. */
static struct wire_reply told(const struct call *call, int status, const char *error,
                              const char *outcome, struct slice message, struct buf *json)
{
    struct wire_reply r = {.exchange = {.end = EXCHANGE_REPLIED, .status = 200},
                           .grpc = {.status = status}};
    static uint8_t body[BYTES];
    memset(body, 0, FRAME);
    if (message.len > 0)
        memcpy(body + FRAME, message.data, message.len);
    r.exchange.body = slice_of(body, status == 0 ? FRAME + message.len : 0);
    snprintf(r.grpc.error, sizeof(r.grpc.error), "%s", error);
    snprintf(r.grpc.outcome, sizeof(r.grpc.outcome), "%s", outcome);
    buf_init(json, BYTES);
    grpc_told(call, &r, json);
    return r;
}

static void is_told_items(void)
{
    struct proto_item item = {.found = true, .value = slice_str("v"), .version = 4, .index = 8};
    struct api_item got;
    struct buf message, json;
    buf_init(&message, BYTES);
    REQUIRE(protobuf_encode(&proto_get_response, &item, &message) == 0);
    struct wire_reply r = told(&get, 0, "", "", slice_of(message.data, message.len), &json);
    CHECK(r.exchange.from_node && r.exchange.status == 200 && r.has_version && r.version == 4);
    CHECK(r.has_index && r.index == 8);
    REQUIRE(api_item_decode(r.exchange.body, &got, nullptr) == 0);
    CHECK(got.value.len == 1 && got.value.data[0] == 'v' && got.key.data[0] == 'k');
    api_item_release(&got);
    buf_release(&json);
    r = told(&get, 0, "", "", slice_of(nullptr, 0), &json);
    CHECK_EQ(r.exchange.status, 404); /* not found */
    buf_release(&json);
    buf_release(&message);
}

static void is_told_errors(void)
{
    static const struct {
        int status;
        const char *error, *outcome;
        enum verdict_kind put;
        int code;
    } rows[] = {
        {14, "no_leader", "not_applied", VERDICT_RETRY, ERR_NO_LEADER},
        {14, "", "", VERDICT_LOST, ERR_NO_LEADER}, /* a proxy that has lost its node */
        /* Libraries repeat it, whatever we say beside it. */
        {14, "shutting_down", "unknown", VERDICT_RETRY, ERR_SHUTTING_DOWN},
        {4, "timeout", "unknown", VERDICT_LOST, ERR_TIMEOUT},
        {2, "no_leader", "unknown", VERDICT_LOST, ERR_NO_LEADER},
        {10, "precondition_failed", "not_applied", VERDICT_REFUSED, ERR_PRECONDITION_FAILED},
        {13, "", "", VERDICT_LOST, ERR_INTERNAL},
        {99, "", "", VERDICT_LOST, ERR_INTERNAL},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct verdict v;
        struct buf json;
        struct wire_reply r =
            told(&put, rows[i].status, rows[i].error, rows[i].outcome, slice_of(nullptr, 0), &json);
        case_row("status %d, %s", rows[i].status, rows[i].error);
        verdict_of(&r.exchange, true, &v);
        CHECK_EQ(v.kind, rows[i].put);
        CHECK(v.code == rows[i].code);
        buf_release(&json);
    }
    case_row_done();
}

static void is_told_rubbish(void)
{
    struct buf json;
    struct wire_reply r = told(&put, 0, "", "", slice_str("\x0b"), &json);
    CHECK_EQ(r.exchange.end, EXCHANGE_BROKEN);
    buf_release(&json);
    r = told(&put, -1, "", "", slice_str(""), &json); /* no gRPC at all */
    CHECK_EQ(r.exchange.end, EXCHANGE_BROKEN);
    CHECK(!r.exchange.from_node);
    buf_release(&json);
}

static const struct test_case cases[] = {
    {"a call becomes a message", asks},
    {"a message becomes an item", is_told_items},
    {"a status becomes an error with its outcome", is_told_errors},
    {"what is no answer is a broken exchange", is_told_rubbish},
};

CASES_MAIN(cases)
