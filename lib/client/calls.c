/* The calls of client.h. Each builds a struct call and passes it to the retry loop in client.c. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/client/call_internal.h"
#include "lib/client/client.h"
#include "lib/json/walk.h"
#include "lib/net/http_server.h"

/* generous, because the node enforces the limit on key length */
enum { TARGET_BYTES_MAX = 1 << 20 };

static void add(struct buf *b, const char *text)
{
    ASSERT(buf_append_str(b, text) == 0);
}

static int add_encoded(struct buf *b, const char *name, struct slice bytes, bool keep_slash,
                       struct err *err)
{
    add(b, name);
    if (target_encode(bytes, keep_slash, b) != 0)
        return err_set(err, ERR_TOO_LARGE, "an argument of %zu bytes is too long for a request",
                       bytes.len);
    return 0;
}

static int key_target(struct buf *b, struct slice key, struct err *err)
{
    buf_init(b, TARGET_BYTES_MAX);
    return add_encoded(b, "/kv/", key, true, err);
}

static const char *text_of(const struct buf *b)
{
    return (const char *)b->data;
}

static int accept_item(const struct call *call, struct client_reply *reply, struct err *err)
{
    struct api_item item;
    int code = api_item_decode(slice_of(reply->body.data, reply->body.len), &item, err);
    if (code != 0)
        return code;
    if (strcmp(call->method, "DELETE") == 0 && !item.has_deleted)
        code = err_set(err, ERR_BAD_REQUEST, "the field \"deleted\" is missing");
    reply->has_version = true;
    reply->version = item.version;
    reply->deleted = item.has_deleted && item.deleted;
    api_item_release(&item);
    return code;
}

static int accept_batch(const struct call *call, struct client_reply *reply, struct err *err)
{
    struct api_batch_reply batch;
    (void)call;
    int code = api_batch_reply_decode(slice_of(reply->body.data, reply->body.len), &batch, err);
    if (code != 0)
        return code;
    reply->has_version = true;
    reply->version = batch.version;
    return 0;
}

/* A raw value can be any bytes, so only the version in ETag shows that the reply is a value. */
static int accept_raw(const struct call *call, struct client_reply *reply, struct err *err)
{
    (void)call;
    return reply->has_version
               ? 0
               : err_set(err, ERR_BAD_REQUEST, "it has no version in an ETag header");
}

static int accept_object(const struct call *call, struct client_reply *reply, struct err *err)
{
    (void)call;
    return json_walk(slice_of(reply->body.data, reply->body.len), NULL, NULL, err);
}

static int accept_page(const struct call *call, struct client_reply *reply, struct err *err)
{
    return api_page_decode(slice_of(reply->body.data, reply->body.len), call->page, err);
}

int client_put(struct client *c, struct slice key, struct slice value,
               enum command_condition condition, uint64_t expected, struct client_reply *reply,
               struct err *err)
{
    struct buf target;
    int code = key_target(&target, key, err);
    if (code == 0) {
        struct call call = {.kind = CALL_WRITE,
                            .method = "PUT",
                            .target = text_of(&target),
                            .pass_timeout = true,
                            .body = value.data ? value : slice_str(""),
                            .content_type = "application/octet-stream",
                            .condition = condition,
                            .expected = expected,
                            .key = key,
                            .accept = accept_item};
        code = client_call(c, &call, reply, err);
    }
    buf_release(&target);
    return code;
}

int client_delete(struct client *c, struct slice key, enum command_condition condition,
                  uint64_t expected, struct client_reply *reply, struct err *err)
{
    struct buf target;
    int code = key_target(&target, key, err);
    if (code == 0) {
        struct call call = {.kind = CALL_WRITE,
                            .method = "DELETE",
                            .target = text_of(&target),
                            .pass_timeout = true,
                            .condition = condition,
                            .expected = expected,
                            .key = key,
                            .accept = accept_item};
        code = client_call(c, &call, reply, err);
    }
    buf_release(&target);
    return code;
}

int client_batch(struct client *c, struct slice body, struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_WRITE,
                        .method = "POST",
                        .target = "/batch",
                        .pass_timeout = true,
                        .body = body,
                        .content_type = "application/json",
                        .accept = accept_batch};
    return client_call(c, &call, reply, err);
}

int client_get(struct client *c, struct slice key, bool raw, struct client_reply *reply,
               struct err *err)
{
    struct buf target;
    int code = key_target(&target, key, err);
    if (code == 0 && client_consistency(c))
        code = add_encoded(&target, "?consistency=", slice_str(client_consistency(c)), true, err);
    if (code == 0) {
        struct call call = {.kind = CALL_READ,
                            .method = "GET",
                            .target = text_of(&target),
                            .pass_timeout = true,
                            .raw = raw,
                            .key = key,
                            .accept = raw ? accept_raw : accept_item};
        code = client_call(c, &call, reply, err);
    }
    buf_release(&target);
    return code;
}

/* Appends the query parameters of a scan's first page: bounds, direction and keys_only. */
static int scan_bounds(const struct client_scan *scan, struct buf *b, struct err *err)
{
    int code = add_encoded(b, "/kv?prefix=", scan->prefix, true, err);
    if (code == 0 && scan->start.data)
        code = add_encoded(b, "&start=", scan->start, true, err);
    if (code == 0 && scan->end.data)
        code = add_encoded(b, "&end=", scan->end, true, err);
    if (code == 0 && scan->reverse)
        add(b, "&reverse");
    if (code == 0 && scan->keys_only)
        add(b, "&keys_only");
    return code;
}

/* A cursor encodes those parameters, so it is sent without them. With the longest bounds, both
 * together would not fit into a request. */
static int scan_target(const struct client *c, const struct client_scan *scan, struct buf *b,
                       struct err *err)
{
    const char *consistency = client_consistency(c);
    int code = scan->cursor ? add_encoded(b, "/kv?cursor=", slice_str(scan->cursor), true, err)
                            : scan_bounds(scan, b, err);
    if (code == 0 && consistency)
        code = add_encoded(b, "&consistency=", slice_str(consistency), true, err);
    if (code == 0 && scan->limit > 0)
        ASSERT(buf_printf(b, "&limit=%" PRIu32, scan->limit) == 0);
    return code;
}

int client_scan(struct client *c, const struct client_scan *scan, struct client_reply *reply,
                struct api_page *page, struct err *err)
{
    struct buf target;
    buf_init(&target, TARGET_BYTES_MAX);
    int code = scan_target(c, scan, &target, err);
    if (code == 0) {
        struct call call = {.kind = CALL_READ,
                            .method = "GET",
                            .target = text_of(&target),
                            .pass_timeout = true,
                            .scan = scan,
                            .accept = page ? accept_page : accept_object,
                            .page = page};
        code = client_call(c, &call, reply, err);
    }
    buf_release(&target);
    return code;
}

int client_read(struct client *c, const char *path, struct client_reply *reply, struct err *err)
{
    struct call call = {
        .kind = CALL_READ, .method = "GET", .target = path, .accept = accept_object};
    return client_call(c, &call, reply, err);
}

static int ask_status(struct client *c, const char *path, struct client_reply *reply,
                      struct api_status *s, struct err *err)
{
    memset(s, 0, sizeof(*s));
    int code = client_read(c, path, reply, err);
    if (code != 0 || api_status_decode(slice_of(reply->body.data, reply->body.len), s, err) == 0)
        return code;
    err_prefix(err, "invalid reply from %s", reply->endpoint);
    return err->code = ERR_INTERNAL;
}

static bool knows(const struct api_status *s, enum client_wanted wanted)
{
    return wanted == CLIENT_LEADER ? s->leader[0] != '\0' : s->member_count > 0;
}

/* Asks each endpoint at most about once: requests that got no answer also count towards `asked`. */
int client_status(struct client *c, const char *path, enum client_wanted wanted,
                  struct client_reply *reply, struct api_status *status, struct err *err)
{
    int code = ask_status(c, path, reply, status, err);
    size_t asked = reply->sends;
    for (bool answered = code == 0;
         answered && !knows(status, wanted) && asked < client_endpoint_count(c);) {
        struct client_reply next;
        struct api_status told;
        struct err why;
        client_reply_init(&next);
        client_turn(c);
        answered = ask_status(c, path, &next, &told, &why) == 0;
        asked += next.sends;
        if (answered && (told.member_count > 0 || status->member_count == 0)) {
            client_reply_release(reply);
            *reply = next;
            *status = told;
        } else {
            client_reply_release(&next);
        }
    }
    return code;
}

int client_read_from(struct client *c, size_t endpoint, const char *path,
                     struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .target = path,
                        .pinned = true,
                        .any_status = true,
                        .accept = accept_object};
    return client_call_at(c, endpoint, &call, reply, err);
}

int client_text_from(struct client *c, size_t endpoint, const char *path,
                     struct client_reply *reply, struct err *err)
{
    struct call call = {
        .kind = CALL_READ, .method = "GET", .target = path, .pinned = true, .any_status = true};
    return client_call_at(c, endpoint, &call, reply, err);
}

int client_fetch_from(struct client *c, size_t endpoint, const char *path,
                      struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .target = path,
                        .pinned = true,
                        .accept = accept_object};
    return client_call_at(c, endpoint, &call, reply, err);
}

int client_bytes_from(struct client *c, size_t endpoint, const char *path,
                      struct client_reply *reply, struct err *err)
{
    struct call call = {
        .kind = CALL_READ, .method = "GET", .target = path, .pinned = true, .raw = true};
    return client_call_at(c, endpoint, &call, reply, err);
}

int client_change(struct client *c, enum client_change change, const char *path, struct slice body,
                  struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_CHANGE,
                        .method = change == CLIENT_POST ? "POST" : "DELETE",
                        .target = path,
                        .pass_timeout = true,
                        .body = body,
                        .content_type = "application/json",
                        .accept = accept_object};
    return client_call(c, &call, reply, err);
}

int client_probe_write_at(struct client *c, size_t endpoint, struct client_reply *reply,
                          struct err *err)
{
    struct call call = {.kind = CALL_CHANGE,
                        .method = "DELETE",
                        .target = "/kv/raftkv-probe",
                        .pass_timeout = true,
                        .pinned = true,
                        .condition = CONDITION_VERSION,
                        /* a version that no log index reaches */
                        .expected = (UINT64_C(1) << 53) - 1,
                        .accept = accept_object};
    int code = client_call_at(c, endpoint, &call, reply, err);
    return code == ERR_PRECONDITION_FAILED ? 0 : code;
}

int client_change_at(struct client *c, size_t endpoint, enum client_change change, const char *path,
                     struct slice body, struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_CHANGE,
                        .method = change == CLIENT_POST ? "POST" : "DELETE",
                        .target = path,
                        .pinned = true,
                        .body = body,
                        .content_type = "application/json",
                        .accept = accept_object};
    return client_call_at(c, endpoint, &call, reply, err);
}
