/* The calls of coordinate.h. */
#include "lib/client/coordinate.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/client/retry_internal.h"
#include "lib/json/api_txn.h"

enum { PATH_BYTES = 48 };
#define WAIT_MAX_MS (UINT64_MAX / 4000) /* its deadline in microseconds does not overflow */

static int accept_txn(const struct call *call, struct client_reply *reply, struct err *err)
{
    struct reply_txn txn;
    int code = reply_txn_decode(reply_body(reply), &txn, err);
    if (code != 0)
        return code;
    reply->has_version = true;
    reply->version = txn.version;
    if (call->result)
        *(struct reply_txn *)call->result = txn;
    else
        reply_txn_release(&txn);
    return 0;
}

/* Returns whether the error may be the refusal of `keep_lease` in a session, for which 0.5.0 gives
 * no cause. A wrong guess is harmless, because any other bad request is refused again. */
static bool may_be_keep_lease(const struct call *call, int code)
{
    static const char field[] = "keep_lease";
    return code == ERR_BAD_REQUEST && call->kind == CALL_WRITE &&
           (strstr(call->target, field) ||
            (call->body.len > 0 && memmem(call->body.data, call->body.len, field, strlen(field))));
}

/* Like client_call_target, but repeats a refused call without a session. In format 6, and in 0.5.0,
 * a node can keep the lease of a key in an addition only without a session. */
static int call_adding(struct client *c, struct call *call, struct buf *target, int code,
                       struct client_reply *reply, struct err *err)
{
    struct err why;
    if (code != 0)
        return client_call_target(c, call, target, code, reply, err);
    call->target = (const char *)target->data;
    call->pass_timeout = true;
    code = client_call(c, call, reply, &why);
    if ((code == ERR_UPGRADE_PENDING || may_be_keep_lease(call, code)) &&
        reply->outcome == OUTCOME_NOT_APPLIED) {
        call->kind = CALL_CHANGE;
        call->fenced = true;
        return client_call_target(c, call, target, 0, reply, err);
    }
    buf_release(target);
    return code ? err_copy(err, code, &why) : 0;
}

/* A transaction that only reads does not reach the log, so it must not use a sequence number. */
int client_txn(struct client *c, struct slice body, struct client_reply *reply,
               struct reply_txn *txn, struct err *err)
{
    struct call call = {.kind = request_txn_writes(body) ? CALL_WRITE : CALL_READ,
                        .method = "POST",
                        .body = body.data ? body : slice_str(""),
                        .content_type = "application/json",
                        .keys_in_body = true,
                        .accept = accept_txn,
                        .result = txn};
    struct buf target;
    target_init(&target, "/txn");
    int code = call.kind == CALL_READ ? target_read(&target, c, 0, err) : 0;
    return call_adding(c, &call, &target, code, reply, err);
}

static int accept_txn_version(const struct call *, struct client_reply *reply, struct err *err)
{
    int code = reply_txn_version(reply_body(reply), &reply->version, err);
    reply->has_version = code == 0;
    return code;
}

int client_txn_write(struct client *c, struct slice key, struct slice body,
                     struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_WRITE,
                        .method = "POST",
                        .body = body,
                        .content_type = "application/json",
                        .home = key,
                        .accept = accept_txn_version};
    struct buf target;
    target_init(&target, "/txn");
    return client_call_target(c, &call, &target, 0, reply, err);
}

/* Accepts the reply to a put, or to an addition if the call wants the sum. */
static int accept_written(const struct call *call, struct client_reply *reply, struct err *err)
{
    struct reply_item item;
    int code = reply_item_decode(reply_body(reply), &item, err);
    if (code != 0)
        return code;
    reply->has_version = true;
    reply->version = item.version;
    reply->lease = item.lease;
    if (call->result && !reply_integer(slice_of(item.value.data, item.value.len), call->result))
        code = err_set(err, ERR_BAD_REQUEST, "the value is not an integer");
    reply_item_release(&item);
    return code;
}

int client_add(struct client *c, struct slice key, int64_t amount, uint64_t ttl_ms,
               struct client_reply *reply, int64_t *sum, struct err *err)
{
    char number[24];
    struct buf target;
    struct call call = {.kind = CALL_WRITE,
                        .method = "POST",
                        .body = slice_str(""),
                        .content_type = "application/octet-stream",
                        .home = key,
                        .accept = accept_written,
                        .result = sum};
    snprintf(number, sizeof(number), "%" PRId64, amount);
    target_init(&target, "/kv/");
    int code = target_add(&target, "", key, err);
    code = code ? code : target_parameter(&target, "add", slice_str(number), err);
    /* A node of 0.5.0 would otherwise drop the lease. */
    code = code ? code : target_parameter(&target, "keep_lease", slice_str("true"), err);
    if (ttl_ms > 0)
        target_number(&target, "ttl", ttl_ms, "ms");
    return call_adding(c, &call, &target, code, reply, err);
}

static int accept_deleted(const struct call *, struct client_reply *reply, struct err *err)
{
    reply->has_version = true;
    return reply_deleted_decode(reply_body(reply), &reply->count, &reply->more, &reply->version,
                                err);
}

int client_delete_range(struct client *c, const struct client_range *range,
                        struct client_reply *reply, struct err *err)
{
    struct buf target;
    struct call call = {.kind = CALL_WRITE, .method = "DELETE", .accept = accept_deleted};
    target_init(&target, "/kv");
    /* A node refuses an empty prefix or bound. No key is lower than one zero byte. */
    int code = range->prefix.len > 0 ? target_parameter(&target, "prefix", range->prefix, err) : 0;
    if (code == 0 && (range->start.len > 0 || range->prefix.len == 0))
        code = target_parameter(&target, "start",
                                range->start.len > 0 ? range->start : slice_of("", 1), err);
    if (code == 0 && range->end.len > 0)
        code = target_parameter(&target, "end", range->end, err);
    return client_call_target(c, &call, &target, code, reply, err);
}

static int put_leased(struct client *c, struct call *call, struct slice key, struct slice value,
                      struct client_life life, struct client_reply *reply, struct err *err)
{
    struct buf target;
    ASSERT((life.ttl_ms > 0) != (life.lease > 0));
    call->kind = CALL_WRITE;
    call->method = "PUT";
    call->body = value.data ? value : slice_str("");
    call->content_type = "application/octet-stream";
    call->home = key;
    call->accept = accept_written;
    target_init(&target, "/kv/");
    int code = target_add(&target, "", key, err);
    if (life.ttl_ms > 0)
        target_number(&target, "ttl", life.ttl_ms, "ms");
    else
        target_number(&target, "lease", life.lease, "");
    return client_call_target(c, call, &target, code, reply, err);
}

int client_put_leased(struct client *c, struct slice key, struct slice value,
                      struct client_life life, enum command_condition condition, uint64_t expected,
                      struct client_reply *reply, struct err *err)
{
    struct call call = {.condition = condition, .expected = expected};
    return put_leased(c, &call, key, value, life, reply, err);
}

/* Whether the lock was taken, but its own lease ended before a reply arrived. */
static bool came_and_went(struct client_life life, const struct client_reply *reply)
{
    struct api_error e;
    return life.ttl_ms > 0 && api_error_decode(reply_body(reply), &e, nullptr) == 0 &&
           e.code == ERR_LEASE_UNKNOWN;
}

/* A wait can end before the caller's does: at the limit of one request, or because a node that the
 * client had abandoned withdrew it. */
int client_lock(struct client *c, struct slice key, struct slice value, struct client_life life,
                uint64_t wait_ms, struct client_reply *reply, struct err *err)
{
    uint64_t start_us = clock_now_us(), left_ms = wait_ms;
    for (bool begun = false;; begun = true) {
        struct call call = {.condition = CONDITION_ABSENT,
                            .waits = true,
                            .continues = begun,
                            .wait_ms = left_ms < WAIT_MAX_MS ? left_ms : WAIT_MAX_MS};
        struct err why;
        int code = put_leased(c, &call, key, value, life, reply, &why);
        uint64_t passed_ms = (clock_now_us() - start_us) / 1000;
        if (code == 0)
            return 0;
        bool again = code == ERR_PRECONDITION_FAILED ? !reply_fence_failed(reply_body(reply))
                                                     : came_and_went(life, reply);
        if (!again || passed_ms >= wait_ms)
            return err_copy(err, code, &why);
        left_ms = wait_ms - passed_ms;
    }
}

int client_lock_settle(struct client *c, struct slice key, struct slice value,
                       struct client_life life, struct client_reply *reply, struct err *err)
{
    struct call call = {.condition = CONDITION_ABSENT, .waits = true, .resumes = true};
    ASSERT(c->last_session);
    return put_leased(c, &call, key, value, life, reply, err);
}

/* ---- leases ---- */

static int accept_lease(const struct call *, struct client_reply *reply, struct err *err)
{
    return reply_lease_decode(reply_body(reply), &reply->lease, &reply->ttl_ms, err);
}

static int post_lease(struct client *c, enum call_kind kind, const char *path, struct slice body,
                      struct slice home, struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = kind,
                        .method = "POST",
                        .target = path,
                        .pass_timeout = true,
                        .body = body,
                        .home = home,
                        .content_type = "application/json",
                        .accept = accept_lease};
    return client_call(c, &call, reply, err);
}

int client_lease_grant_for(struct client *c, struct slice key, uint64_t ttl_ms,
                           struct client_reply *reply, struct err *err)
{
    struct buf body;
    if (key.len > LIMIT_KEY_BYTES)
        return err_set(err, ERR_TOO_LARGE, "the key has %zu bytes; the limit is %d", key.len,
                       LIMIT_KEY_BYTES);
    buf_init(&body, LIMIT_CLIENT_REPLY_BYTES);
    ASSERT(api_grant_encode(ttl_ms, key, &body) == 0);
    int code = post_lease(c, CALL_WRITE, "/leases", slice_of(body.data, body.len),
                          key.data ? key : slice_str(""), reply, err);
    buf_release(&body);
    return code;
}

int client_lease_grant(struct client *c, uint64_t ttl_ms, struct client_reply *reply,
                       struct err *err)
{
    return client_lease_grant_for(c, slice_of(nullptr, 0), ttl_ms, reply, err);
}

int client_lease_renew(struct client *c, uint64_t lease, struct client_reply *reply,
                       struct err *err)
{
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "/leases/%" PRIu64 "/renew", lease);
    return post_lease(c, CALL_RENEW, path, slice_str(""), slice_of(nullptr, 0), reply, err);
}

int client_lease_revoke(struct client *c, uint64_t lease, struct client_reply *reply,
                        struct err *err)
{
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "/leases/%" PRIu64, lease);
    struct call call = {.kind = CALL_WRITE,
                        .method = "DELETE",
                        .target = path,
                        .pass_timeout = true,
                        .accept = accept_deleted};
    return client_call(c, &call, reply, err);
}

static int accept_leases(const struct call *call, struct client_reply *reply, struct err *err)
{
    return reply_leases_decode(reply_body(reply), call->result, err);
}

int client_leases(struct client *c, uint64_t lease, const char *cursor, struct client_reply *reply,
                  struct reply_leases *page, struct err *err)
{
    struct buf target;
    struct call call = {
        .kind = CALL_READ, .method = "GET", .accept = accept_leases, .result = page};
    target_init(&target, "/leases");
    if (lease > 0)
        ASSERT(buf_printf(&target, "/%" PRIu64, lease) == 0);
    int code = cursor ? target_parameter(&target, "cursor", slice_str(cursor), err) : 0;
    return client_call_target(c, &call, &target, code, reply, err);
}
