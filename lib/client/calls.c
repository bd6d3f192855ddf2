/* The calls of client.h. Each builds a struct call and passes it to the retry loop in client.c. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/api/cursor.h"
#include "lib/base/check.h"
#include "lib/client/call_internal.h"
#include "lib/client/client.h"
#include "lib/json/client_replies.h"
#include "lib/json/walk.h"
#include "lib/net/http/http_server.h"

/* generous, because the node enforces the limit on key length */
enum { TARGET_BYTES_MAX = 1 << 20, TARGET_SPARE_BYTES = 256 };

void target_init(struct buf *b, const char *path)
{
    buf_init(b, TARGET_BYTES_MAX);
    ASSERT(buf_append_str(b, path) == 0);
}

int target_add(struct buf *b, const char *name, struct slice bytes, struct err *err)
{
    if (buf_append_str(b, name) != 0 || target_encode(bytes, true, b) != 0 ||
        b->len > TARGET_BYTES_MAX - TARGET_SPARE_BYTES)
        return err_set(err, ERR_TOO_LARGE, "an argument of %zu bytes is too long for a request",
                       bytes.len);
    return 0;
}

int target_parameter(struct buf *b, const char *name, struct slice value, struct err *err)
{
    char lead[LIMIT_QUERY_NAME_BYTES];
    snprintf(lead, sizeof(lead), "%c%s=", memchr(b->data, '?', b->len) ? '&' : '?', name);
    return target_add(b, lead, value, err);
}

/* It can fail only after target_add has failed, and the target is not used then. */
void target_number(struct buf *b, const char *name, uint64_t value, const char *unit)
{
    buf_printf(b, "%c%s=%" PRIu64 "%s", memchr(b->data, '?', b->len) ? '&' : '?', name, value,
               unit);
}

int target_read(struct buf *b, const struct client *c, uint64_t at, struct err *err)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    const char *consistency = client_consistency(c);
    int code = consistency ? target_parameter(b, "consistency", slice_str(consistency), err) : 0;
    if (code == 0 && at == CLIENT_NOW)
        return target_parameter(b, "at", slice_str("now"), err);
    return code == 0 && at > 0
               ? target_parameter(b, "at", slice_str(history_point_text(at, text)), err)
               : code;
}

int target_range(struct buf *b, const struct client_range *range, struct err *err)
{
    int code = target_parameter(b, "prefix", range->prefix, err);
    if (code == 0 && range->start.data)
        code = target_parameter(b, "start", range->start, err);
    if (code == 0 && range->end.data)
        code = target_parameter(b, "end", range->end, err);
    return code;
}

int target_lookup(struct buf *b, const struct client_scan *lookup, struct err *err)
{
    int code = target_parameter(b, "index", slice_str(lookup->index), err);
    for (size_t i = 0; code == 0 && i < INDEX_BOUNDS; i++)
        if (lookup->bounds[i].data)
            code = target_parameter(b, index_bound_names[i], lookup->bounds[i], err);
    return code;
}

int client_call_target(struct client *c, struct call *call, struct buf *target, int code,
                       struct client_reply *reply, struct err *err)
{
    call->target = (const char *)target->data;
    call->pass_timeout = true;
    if (code == 0)
        code = client_call(c, call, reply, err);
    buf_release(target);
    return code;
}

static int accept_item(const struct call *call, struct client_reply *reply, struct err *err)
{
    struct api_item item;
    int code = api_item_decode(reply_body(reply), &item, err);
    if (code != 0)
        return code;
    if (strcmp(call->method, "DELETE") == 0 && !item.has_deleted)
        code = err_set(err, ERR_BAD_REQUEST, "the field \"deleted\" is missing");
    reply->has_version = true;
    reply->version = item.version;
    reply->deleted = item.has_deleted && item.deleted;
    if (code == 0 && call->result)
        *(struct api_item *)call->result = item;
    else
        api_item_release(&item);
    return code;
}

static int accept_batch(const struct call *, struct client_reply *reply, struct err *err)
{
    struct api_batch_reply batch;
    int code = api_batch_reply_decode(reply_body(reply), &batch, err);
    if (code != 0)
        return code;
    reply->has_version = true;
    reply->version = batch.version;
    return 0;
}

/* Accepts the reply to a raw read. A raw value can be any bytes, so only the version in ETag shows
 * that the reply is a value. */
static int accept_raw(const struct call *, struct client_reply *reply, struct err *err)
{
    return reply->has_version
               ? 0
               : err_set(err, ERR_BAD_REQUEST, "it has no version in an ETag header");
}

static int accept_object(const struct call *, struct client_reply *reply, struct err *err)
{
    return json_walk(reply_body(reply), nullptr, nullptr, err);
}

static int accept_page(const struct call *call, struct client_reply *reply, struct err *err)
{
    return api_page_decode(reply_body(reply), call->page, err);
}

static int accept_count(const struct call *, struct client_reply *reply, struct err *err)
{
    return reply_count_decode(reply_body(reply), &reply->count, err);
}

static int put(struct client *c, enum call_kind kind, struct slice key, struct slice value,
               enum command_condition condition, uint64_t expected, struct client_reply *reply,
               struct err *err)
{
    struct buf target;
    struct call call = {.kind = kind,
                        .method = "PUT",
                        .body = value.data ? value : slice_str(""),
                        .content_type = "application/octet-stream",
                        .condition = condition,
                        .expected = expected,
                        .key = key,
                        .accept = accept_item};
    target_init(&target, "/kv/");
    return client_call_target(c, &call, &target, target_add(&target, "", key, err), reply, err);
}

int client_put(struct client *c, struct slice key, struct slice value,
               enum command_condition condition, uint64_t expected, struct client_reply *reply,
               struct err *err)
{
    return put(c, CALL_WRITE, key, value, condition, expected, reply, err);
}

int client_put_plain(struct client *c, struct slice key, struct slice value,
                     struct client_reply *reply, struct err *err)
{
    return put(c, CALL_CHANGE, key, value, CONDITION_NONE, 0, reply, err);
}

int client_delete(struct client *c, struct slice key, enum command_condition condition,
                  uint64_t expected, struct client_reply *reply, struct err *err)
{
    struct buf target;
    struct call call = {.kind = CALL_WRITE,
                        .method = "DELETE",
                        .condition = condition,
                        .expected = expected,
                        .key = key,
                        .accept = accept_item};
    target_init(&target, "/kv/");
    return client_call_target(c, &call, &target, target_add(&target, "", key, err), reply, err);
}

int client_batch(struct client *c, struct slice body, struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_WRITE,
                        .method = "POST",
                        .target = "/batch",
                        .pass_timeout = true,
                        .body = body,
                        .content_type = "application/json",
                        .keys_in_body = true,
                        .accept = accept_batch};
    return client_call(c, &call, reply, err);
}

static int get(struct client *c, struct slice key, uint64_t at, bool raw,
               struct client_reply *reply, struct api_item *item, struct err *err)
{
    struct buf target;
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .raw = raw,
                        .key = key,
                        .accept = raw ? accept_raw : accept_item,
                        .result = item};
    target_init(&target, "/kv/");
    int code = target_add(&target, "", key, err);
    code = code ? code : target_read(&target, c, at, err);
    return client_call_target(c, &call, &target, code, reply, err);
}

int client_get_at(struct client *c, struct slice key, uint64_t at, bool raw,
                  struct client_reply *reply, struct err *err)
{
    return get(c, key, at, raw, reply, nullptr, err);
}

int client_get_item(struct client *c, struct slice key, uint64_t at, struct client_reply *reply,
                    struct api_item *item, struct err *err)
{
    return get(c, key, at, false, reply, item, err);
}

int client_get(struct client *c, struct slice key, bool raw, struct client_reply *reply,
               struct err *err)
{
    return client_get_at(c, key, 0, raw, reply, err);
}

/* Counts the keys of `lookup` or, if that is NULL, of `range`. */
static int count_keys(struct client *c, const struct client_range *range,
                      const struct client_scan *lookup, uint64_t at, struct client_reply *reply,
                      struct err *err)
{
    struct buf target;
    struct call call = {.kind = CALL_READ, .method = "GET", .accept = accept_count};
    target_init(&target, "/kv?count");
    int code = lookup ? target_lookup(&target, lookup, err) : target_range(&target, range, err);
    code = code ? code : target_read(&target, c, at, err);
    return client_call_target(c, &call, &target, code, reply, err);
}

int client_count(struct client *c, const struct client_range *range, uint64_t at,
                 struct client_reply *reply, struct err *err)
{
    return count_keys(c, range, nullptr, at, reply, err);
}

int client_lookup_count(struct client *c, const struct client_scan *lookup,
                        struct client_reply *reply, struct err *err)
{
    return count_keys(c, &(struct client_range){}, lookup, 0, reply, err);
}

/* Appends the query parameters of a scan's first page: bounds, direction and keys_only. */
static int scan_bounds(const struct client_scan *scan, struct buf *b, struct err *err)
{
    const struct client_range range = {scan->prefix, scan->start, scan->end};
    int code = scan->index ? target_lookup(b, scan, err) : target_range(b, &range, err);
    if (code == 0 && scan->reverse)
        ASSERT(buf_append_str(b, "&reverse") == 0);
    if (code == 0 && scan->keys_only)
        ASSERT(buf_append_str(b, "&keys_only") == 0);
    return code;
}

struct slice client_key_end(struct slice key, uint8_t space[LIMIT_KEY_BYTES])
{
    if (!key.data || key.len >= LIMIT_KEY_BYTES)
        return slice_of(nullptr, 0);
    memcpy(space, key.data, key.len);
    space[key.len] = 0;
    return slice_of(space, key.len + 1);
}

/* A cursor encodes the bounds, so it is sent without them. With the longest bounds, both together
 * would not fit into a request. */
int client_scan(struct client *c, const struct client_scan *scan, struct client_reply *reply,
                struct api_page *page, struct err *err)
{
    struct buf target;
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .scan = scan,
                        .accept = page ? accept_page : accept_object,
                        .page = page};
    target_init(&target, "/kv");
    int code = scan->cursor ? target_parameter(&target, "cursor", slice_str(scan->cursor), err)
                            : scan_bounds(scan, &target, err);
    code = code ? code : target_read(&target, c, scan->cursor ? 0 : scan->at, err);
    if (code == 0 && scan->no_snapshot && scan->cursor && cursor_keeps_version(scan->cursor))
        code = target_parameter(&target, "snapshot", slice_str("false"), err);
    if (code == 0 && scan->delimiter.data)
        code = target_parameter(&target, "delimiter", scan->delimiter, err);
    if (scan->limit > 0)
        target_number(&target, "limit", scan->limit, "");
    return client_call_target(c, &call, &target, code, reply, err);
}

int client_read(struct client *c, const char *path, struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .target = path,
                        .one_cluster = true,
                        .accept = accept_object};
    return client_call(c, &call, reply, err);
}

static int ask_status(struct client *c, const char *path, struct client_reply *reply,
                      struct api_status *s, struct err *err)
{
    memset(s, 0, sizeof(*s));
    int code = client_read(c, path, reply, err);
    if (code != 0 || api_status_decode(reply_body(reply), s, err) == 0)
        return code;
    err_prefix(err, "invalid reply from %s", reply->endpoint);
    return err->code = ERR_INTERNAL;
}

/* Returns whether the status has what is wanted: the members, and for CLIENT_LEADER also a leader.
 * The body of /members names no leader, but its header does. */
static bool knows(const struct api_status *s, const struct client_reply *reply,
                  enum client_wanted wanted)
{
    return s->member_count > 0 && (wanted != CLIENT_LEADER || s->leader[0] || reply->leader[0]);
}

/* Asks each endpoint at most about once: requests that got no answer also count towards `asked`. */
int client_status(struct client *c, const char *path, enum client_wanted wanted,
                  struct client_reply *reply, struct api_status *status, struct err *err)
{
    int code = ask_status(c, path, reply, status, err);
    size_t asked = reply->sends;
    for (bool answered = code == 0;
         answered && !knows(status, reply, wanted) && asked < client_endpoint_count(c);) {
        struct client_reply next;
        struct api_status told;
        struct err why;
        client_reply_init(&next);
        client_rotate_endpoint(c);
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
                        .one_cluster = true,
                        .body = body,
                        .content_type = "application/json",
                        .accept = accept_object};
    return client_call(c, &call, reply, err);
}

int client_prefer(struct client *c, const char *zone, bool force, struct client_reply *reply,
                  struct err *err)
{
    struct buf body;
    buf_init(&body, LIMIT_ZONE_BYTES + 16);
    api_prefer_request_encode(slice_str(zone), &body);
    struct call call = {.kind = CALL_CHANGE,
                        .method = "POST",
                        .target = force ? "/leader/prefer?force" : "/leader/prefer",
                        .pass_timeout = true,
                        .body = slice_of(body.data, body.len),
                        .content_type = "application/json",
                        .accept = accept_object};
    int code = client_call(c, &call, reply, err);
    buf_release(&body);
    return code;
}

int client_upgrade(struct client *c, uint64_t format, struct client_reply *reply, struct err *err)
{
    char target[48];
    snprintf(target, sizeof(target), "/upgrade?format=%" PRIu64, format);
    struct call call = {.kind = CALL_CHANGE,
                        .method = "POST",
                        .target = target,
                        .pass_timeout = true,
                        .one_cluster = true,
                        .body = slice_str("{}"),
                        .content_type = "application/json",
                        .accept = accept_object};
    int code = client_call(c, &call, reply, err);
    if (code == ERR_BAD_REQUEST)
        return err_set(err, ERR_CONFLICT,
                       "not upgraded: the node at %s runs an earlier release, which does not know "
                       "data format %" PRIu64,
                       reply->endpoint, format);
    return code;
}

int client_probe_write_at(struct client *c, size_t endpoint, struct slice key,
                          struct client_reply *reply, struct err *err)
{
    struct buf target;
    target_init(&target, "/kv/");
    int code = target_add(&target, "", key, err);
    struct call call = {.kind = CALL_CHANGE,
                        .method = "DELETE",
                        .target = (const char *)target.data,
                        .pass_timeout = true,
                        .pinned = true,
                        .condition = CONDITION_VERSION,
                        /* a version that no log index reaches */
                        .expected = (UINT64_C(1) << 53) - 1,
                        .accept = accept_object};
    code = code ? code : client_call_at(c, endpoint, &call, reply, err);
    buf_release(&target);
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
