/* The steps of a client as requests of raftkv-http(7), raftkv-txn(7) and raftkv-watch(7). */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/base/json_writer.h"
#include "lib/bench/bench_internal.h"
#include "lib/json/api.h"
#include "lib/net/http/http_server.h"

#define JSON_TYPE "Content-Type: application/json"

static void ask_txn(struct bench_client *c, struct channel_request *request)
{
    const struct json_value own = json_bytes(json_contents(&c->own_key)),
                            value = JSON_VALUE(json_contents(&c->value));
    struct json_writer *w = JSON_TO(&c->body);
    json_begin(w, "if", JSON_ARRAY_OF(JSON_OBJECT_OF("key", own, "version", c->version)), "then",
               JSON_OPEN_ARRAY);
    json_write_object(w, "op", "put", "key", own, "value", value);
    json_write_object(w, "op", "put", "key", json_bytes(json_contents(&c->key)), "value", value);
    json_end(w);
    json_fields(w, "else", JSON_ARRAY_OF(JSON_OBJECT_OF("op", "get", "key", own)));
    ASSERT(json_end(w) == 0);
    *request = (struct channel_request){.method = CHANNEL_POST,
                                        .target = "/txn",
                                        .condition = JSON_TYPE,
                                        .body = slice_of(c->body.data, c->body.len)};
}

static void ask_read(struct bench_client *c, struct channel_request *request)
{
    const struct bench_options *o = c->worker->phase->options;
    const struct slice key = slice_of(c->key.data, c->key.len);
    struct buf *path = &c->path;
    if (c->step == STEP_SCAN)
        ASSERT(buf_printf(path, "/kv?limit=%" PRIu64 "&start=",
                          1 + prng_below(&c->worker->prng, o->scan_max)) == 0 &&
               target_encode(key, false, path) == 0);
    else
        ASSERT(buf_append_str(path, "/kv/") == 0 && target_encode(key, false, path) == 0 &&
               buf_append_str(path, "?raw") == 0);
    if (o->consistency)
        ASSERT(buf_append_str(path, "&consistency=") == 0 &&
               buf_append_str(path, o->consistency) == 0);
    *request = (struct channel_request){.method = CHANNEL_GET, .target = (const char *)path->data};
}

/* Returns the header that requires the key to have `version`, or to be absent if that is 0. */
static const char *condition_of(struct bench_client *c, uint64_t version)
{
    if (version == 0)
        return "If-None-Match: *";
    ASSERT(buf_printf(&c->body, "If-Match: \"%" PRIu64 "\"", version) == 0);
    return (const char *)c->body.data;
}

static void ask_write(struct bench_client *c, struct channel_request *request)
{
    *request = (struct channel_request){.method = CHANNEL_PUT,
                                        .body = slice_of(c->value.data, c->value.len)};
    ASSERT(buf_append_str(&c->path, "/kv/") == 0 &&
           target_encode(slice_of(c->key.data, c->key.len), false, &c->path) == 0);
    if (c->step == STEP_ADD) {
        *request = (struct channel_request){.method = CHANNEL_POST, .condition = JSON_TYPE};
        ASSERT(buf_append_str(&c->path, "?add=1") == 0);
    } else if (c->step == STEP_ACQUIRE) {
        uint32_t wait_ms = c->worker->phase->options->timeout_ms / 5 * 4;
        ASSERT(buf_printf(&c->path, "?ttl=%ds&wait=%" PRIu32 "ms", LOCK_TTL_S, wait_ms) == 0);
        request->condition = condition_of(c, 0);
    } else if (c->step == STEP_DELETE || c->step == STEP_RELEASE) {
        *request = (struct channel_request){.method = CHANNEL_DELETE};
    }
    if (c->step == STEP_SWAP || c->step == STEP_RELEASE)
        request->condition = condition_of(c, c->version);
    request->target = (const char *)c->path.data;
}

static void ask(struct bench_client *c, struct channel_request *request)
{
    (c->step == STEP_TXN ? ask_txn : step_writes(c->step) ? ask_write : ask_read)(c, request);
}

struct txn_reply {
    bool succeeded;
    uint64_t version, found; /* of the transaction, and of the key in its last result */
};

static bool result_member(void *reply, struct json_text *t, struct slice name)
{
    if (slice_compare(name, slice_str("version")) == 0)
        return json_text_u64(t, UINT64_MAX, &((struct txn_reply *)reply)->found);
    return json_text_skip(t);
}

static bool result(void *reply, struct json_text *t)
{
    return json_text_object(t, result_member, reply);
}

static bool txn_member(void *reply, struct json_text *t, struct slice name)
{
    struct txn_reply *r = reply;
    if (slice_compare(name, slice_str("succeeded")) == 0)
        return json_text_bool(t, &r->succeeded);
    if (slice_compare(name, slice_str("version")) == 0)
        return json_text_u64(t, UINT64_MAX, &r->version);
    if (slice_compare(name, slice_str("results")) == 0)
        return json_text_array(t, result, r);
    return json_text_skip(t);
}

static void read_deleted(struct slice body, struct record_result *told)
{
    struct api_item item;
    if (api_item_decode(body, &item, nullptr) != 0)
        return;
    told->has_deleted = item.has_deleted;
    told->deleted = item.deleted;
    told->has_version = true;
    told->version = item.version;
    api_item_release(&item);
}

/* Returns whether a page has no items. Only its beginning is examined, because decoding every page
 * would make the load generator the bottleneck. */
static bool is_empty_page(struct slice body)
{
    static const char pattern[] = "{\"items\":[]";
    return slice_has_prefix(body, slice_str(pattern));
}

static void read_reply(struct bench_client *c, const struct channel_reply *reply,
                       struct bench_stats_end *end, struct record_result *told)
{
    struct txn_reply txn = {.succeeded = false};
    struct json_text t;
    outcome_of(c->op, step_writes(c->step), reply, end);
    *told = (struct record_result){.has_index = reply->has_index,
                                   .index = reply->index,
                                   .has_version = reply->has_version,
                                   .version = reply->version,
                                   .value = reply->body};
    if (end->code == 0 && c->step == STEP_DELETE) {
        read_deleted(reply->body, told);
        end->absent = told->has_deleted && !told->deleted;
    }
    if (end->code == 0 && c->step == STEP_SCAN)
        end->absent = is_empty_page(reply->body);
    if (end->code == 0 && c->step == STEP_ACQUIRE)
        c->version = reply->version;
    if (end->code != 0 || c->step != STEP_TXN)
        return;
    json_text_init(&t, reply->body.data ? reply->body : slice_str(""), &c->read);
    if (json_text_object(&t, txn_member, &txn)) {
        c->version = txn.succeeded ? txn.version : txn.found;
        end->unmet = !txn.succeeded;
    } else {
        end->code = ERR_CORRUPT;
        end->unknown = true;
    }
}

static void ask_watch(struct slice prefix, struct buf *space, struct channel_request *request)
{
    ASSERT(buf_append_str(space, "/watch?prefix=") == 0 &&
           target_encode(prefix, false, space) == 0);
    *request = (struct channel_request){.method = CHANNEL_GET,
                                        .target = (const char *)space->data,
                                        .condition = "Accept: application/x-ndjson"};
}

const struct dialect dialect_raftkv = {false, ask, read_reply, ask_watch};
