/* The requests, replies and errors of etcd's gRPC API; see etcd_rpc.h. */
#include "lib/client/etcd_rpc.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/client/grpc_internal.h"
#include "lib/kv/state.h"

const char *etcd_rpc_path(enum etcd_rpc method)
{
    static const char *const paths[] = {
        [ETCD_RPC_RANGE] = "/etcdserverpb.KV/Range",
        [ETCD_RPC_PUT] = "/etcdserverpb.KV/Put",
        [ETCD_RPC_DELETE] = "/etcdserverpb.KV/DeleteRange",
        [ETCD_RPC_TXN] = "/etcdserverpb.KV/Txn",
        [ETCD_RPC_WATCH] = "/etcdserverpb.Watch/Watch",
        [ETCD_RPC_GRANT] = "/etcdserverpb.Lease/LeaseGrant",
        [ETCD_RPC_RENEW] = "/etcdserverpb.Lease/LeaseKeepAlive",
        [ETCD_RPC_REVOKE] = "/etcdserverpb.Lease/LeaseRevoke",
        [ETCD_RPC_TIME_TO_LIVE] = "/etcdserverpb.Lease/LeaseTimeToLive",
        [ETCD_RPC_LEASES] = "/etcdserverpb.Lease/LeaseLeases",
        [ETCD_RPC_LOCK] = "/v3lockpb.Lock/Lock",
        [ETCD_RPC_UNLOCK] = "/v3lockpb.Lock/Unlock",
        [ETCD_RPC_AUTHENTICATE] = "/etcdserverpb.Auth/Authenticate",
    };
    ASSERT(method != ETCD_RPC_NONE);
    return paths[method];
}

/* ---- requests ---- */

void etcd_rpc_begin(struct buf *body)
{
    grpc_frame_begin(body);
}

void etcd_rpc_end(struct buf *body)
{
    grpc_frame_end(body);
}

void etcd_rpc_encode(const struct protobuf_message *m, const void *request, struct buf *body)
{
    ASSERT(protobuf_encode(m, request, body) == 0);
}

bool etcd_rpc_serializable(const char *consistency)
{
    return consistency && strcmp(consistency, "stale") == 0;
}

/* A zero byte is the lowest key, and as an end it means that there is none. */
void etcd_rpc_prefix(struct slice prefix, uint8_t *space, struct slice *key, struct slice *end)
{
    const struct slice zero = slice_of("", 1), after = prefix_end(prefix, space);
    *key = prefix.len ? prefix : zero;
    *end = after.len ? after : zero;
}

void etcd_rpc_if(struct etcd_compare compare, struct buf *body)
{
    compare.which = ETCD_COMPARE_OPERAND + (uint32_t)compare.target;
    ASSERT(protobuf_put(ETCD_TXN_COMPARE, &etcd_compare_message, &compare, body) == 0);
}

static void then(uint32_t branch, uint32_t op, const struct protobuf_message *m,
                 const void *request, struct buf *body)
{
    size_t mark;
    ASSERT(protobuf_open(branch, &mark, body) == 0 && protobuf_put(op, m, request, body) == 0);
    protobuf_close(mark, body);
}

void etcd_rpc_then_get(uint32_t branch, struct slice key, bool serializable, struct buf *body)
{
    const struct etcd_range_request q = {.key = key, .serializable = serializable};
    then(branch, ETCD_OP_RANGE, &etcd_range_request_message, &q, body);
}

void etcd_rpc_then_put(uint32_t branch, struct slice key, struct slice value, uint64_t lease,
                       struct buf *body)
{
    const struct etcd_put_request q = {.key = key, .value = value, .lease = (int64_t)lease};
    then(branch, ETCD_OP_PUT, &etcd_put_request_message, &q, body);
}

void etcd_rpc_then_delete(uint32_t branch, struct slice key, struct buf *body)
{
    const struct etcd_delete_range_request q = {.key = key};
    then(branch, ETCD_OP_DELETE_RANGE, &etcd_delete_range_request_message, &q, body);
}

void etcd_rpc_swap(struct slice key, uint64_t version, struct slice value, struct buf *body)
{
    const struct etcd_compare unchanged = {
        .key = key, .target = ETCD_TARGET_MOD, .mod_revision = (int64_t)version};
    etcd_rpc_if(unchanged, body);
    etcd_rpc_then_put(ETCD_TXN_SUCCESS, key, value, 0, body);
    etcd_rpc_then_get(ETCD_TXN_FAILURE, key, false, body);
}

/* ---- replies ---- */

bool etcd_rpc_open(struct slice body, struct etcd_rpc_reply *reply)
{
    struct slice header = {};
    memset(reply, 0, sizeof(*reply));
    if (!grpc_frame_message(body, &reply->message))
        return false;
    struct slice rest = reply->message;
    return protobuf_next(&rest, ETCD_HEADER, &header) &&
           protobuf_decode(header, &etcd_response_header_message, &reply->header, nullptr) == 0 &&
           reply->header.revision >= 0;
}

bool etcd_rpc_key_value(struct slice message, struct etcd_key_value *kv)
{
    *kv = (struct etcd_key_value){.value = slice_str("")};
    return protobuf_decode(message, &etcd_key_value_message, kv, nullptr) == 0 && kv->key.len > 0 &&
           kv->mod_revision > 0 && kv->lease >= 0;
}

bool etcd_rpc_result(uint32_t op, struct slice message, struct etcd_rpc_result *result)
{
    struct etcd_range_response range = {.count = 0};
    struct etcd_delete_range_response gone = {.deleted = 0};
    struct slice first;
    *result = (struct etcd_rpc_result){.op = op};
    if (op == ETCD_OP_DELETE_RANGE) {
        int code = protobuf_decode(message, &etcd_delete_range_response_message, &gone, nullptr);
        result->existed = gone.deleted > 0;
        return code == 0;
    }
    if (op != ETCD_OP_RANGE)
        return op == ETCD_OP_PUT;
    if (protobuf_decode(message, &etcd_range_response_message, &range, nullptr) != 0)
        return false;
    result->existed = protobuf_next(&message, ETCD_RANGE_KVS, &first);
    return !result->existed || etcd_rpc_key_value(first, &result->kv);
}

bool etcd_rpc_next_result(struct slice *rest, struct etcd_rpc_result *result)
{
    struct etcd_response_op r = {.which = 0};
    struct slice one;
    return protobuf_next(rest, ETCD_TXN_RESPONSES, &one) &&
           protobuf_decode(one, &etcd_response_op_message, &r, nullptr) == 0 &&
           etcd_rpc_result(r.which,
                           r.which == ETCD_OP_RANGE ? r.response_range : r.response_delete_range,
                           result);
}

bool etcd_rpc_swapped(const struct etcd_rpc_reply *reply, bool *succeeded, uint64_t *version)
{
    struct etcd_txn_response txn = {.succeeded = false};
    struct etcd_rpc_result first;
    struct slice rest = reply->message;
    if (protobuf_decode(rest, &etcd_txn_response_message, &txn, nullptr) != 0 ||
        !etcd_rpc_next_result(&rest, &first))
        return false;
    *succeeded = txn.succeeded;
    *version = (uint64_t)(txn.succeeded ? reply->header.revision : first.kv.mod_revision);
    return first.op == (txn.succeeded ? ETCD_OP_PUT : ETCD_OP_RANGE);
}

/* ---- errors ---- */

/*
 * The first row that matches describes an error. A text matches by its beginning.
 *
 * Unavailable proves nothing by itself: etcd also sends it when it stops or gives up waiting for a
 * proposal, and a proxy when it loses its connection. etcd applies the write that exhausts its quota
 * and then reports that there is no space, so that error proves nothing either.
 */
static const struct error_row {
    const char *text; /* NULL: the row matches by its status */
    int status, code;
    bool refused, retryable;
} errors[] = {
    {"etcdserver: no leader", 0, ERR_NO_LEADER, true, true},
    {"raft proposal dropped", 0, ERR_NO_LEADER, true, true},
    {"etcdserver: not capable", 0, ERR_NO_LEADER, true, true},
    {"etcdserver: rpc not supported for learner", 0, ERR_NO_LEADER, true, true},
    {"etcdserver: too many requests", 0, ERR_OVERLOADED, true, true},
    {"etcdserver: request is too large", 0, ERR_TOO_LARGE, true, false},
    {"grpc: received message larger than max", 0, ERR_TOO_LARGE, true, false},
    {"etcdserver: requested lease not found", 0, ERR_LEASE_UNKNOWN, true, false},
    {"etcdserver: mvcc: required revision has been compacted", 0, ERR_COMPACTED, true, false},
    {"etcdserver: mvcc: database space exceeded", 0, ERR_DISK_FULL, false, false},
    {"etcdserver: request timed out", 0, ERR_TIMEOUT, false, true},
    {"etcdserver: server stopped", 0, ERR_SHUTTING_DOWN, false, true},
    {"etcdserver: user name is empty", 0, ERR_UNAUTHENTICATED, true, false},
    {"etcdserver: authentication failed", 0, ERR_UNAUTHENTICATED, true, false},
    {"etcdserver: revision of auth store is old", 0, ERR_UNAUTHENTICATED, true, false},
    {nullptr, STATUS_INVALID_ARGUMENT, ERR_BAD_REQUEST, true, false},
    {nullptr, STATUS_UNIMPLEMENTED, ERR_BAD_REQUEST, true, false},
    {nullptr, STATUS_UNAUTHENTICATED, ERR_UNAUTHENTICATED, true, false},
    {nullptr, STATUS_PERMISSION_DENIED, ERR_FORBIDDEN, true, false},
    {nullptr, STATUS_DEADLINE_EXCEEDED, ERR_TIMEOUT, false, true},
    {nullptr, STATUS_FAILED_PRECONDITION, ERR_CONFLICT, false, false},
};

void etcd_rpc_error(int status, const char *text, struct api_error *e)
{
    struct error_row row = {.code = ERR_INTERNAL, .retryable = true};
    for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
        const char *lead = errors[i].text;
        if (lead ? strncmp(text, lead, strlen(lead)) == 0 : status == errors[i].status) {
            row = errors[i];
            break;
        }
    }
    *e = (struct api_error){.code = row.code,
                            .cause = row.code == ERR_FORBIDDEN ? CAUSE_LACKS_RIGHT : CAUSE_NONE,
                            .retryable = row.retryable,
                            .outcome = row.refused ? OUTCOME_NOT_APPLIED : OUTCOME_UNKNOWN};
    snprintf(e->message, sizeof(e->message), "%s", text);
    for (char *at = e->message; *at; at++) /* gRPC allows only printable ASCII here */
        if (*at < ' ' || *at > '~')
            *at = '?';
}
