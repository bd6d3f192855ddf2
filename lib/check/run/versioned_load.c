/* The calls and the steps of the workloads txn, watch and lock; see versioned.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/check/run/versioned.h"
#include "lib/client/coordinate.h"

enum {
    TEXT_BYTES = 4096,
    READ_KEYS = 3,
    COUNTERS = 2,
    AMOUNT_MAX = 1000000, /* large, so that a sum shows which addition it includes */
    TTL_MS = 1000,
    /* Shorter than the TTL on any clock, so that client_lock never takes a lock twice. */
    WAIT_MAX_MS = 500,
    STALL_MS = 2 * TTL_MS,
    STALL_STEP_MS = 100,
    HELD_WRITES_MAX = 6,
};

/* ---- recording a call ---- */

/* A writer for the fields of a record's "request", which lives until the end of the block. */
#define NEW_REQUEST                                                                                \
    JSON_TO((&(struct buf){                                                                        \
        .data = (uint8_t[TEXT_BYTES]){}, .cap = TEXT_BYTES - 1, .max = TEXT_BYTES - 1}))

static uint64_t begin_call(struct worker *w)
{
    worker_schedule(w);
    return recorder_now_us(w->load->recorder);
}

/* Records the call, and returns `code`. The worker's reply stays valid. */
static int end_call(struct worker *w, const char *kind, const struct json_writer *q,
                    uint64_t sent_us, bool writes, int code)
{
    ASSERT(q->code == 0);
    bool answered = code == ERR_PRECONDITION_FAILED || code == ERR_LEASE_UNKNOWN;
    struct record_versioned record = {
        .kind = kind,
        .request = (const char *)q->out->data,
        .sent_us = sent_us,
        .end = code != 0 && !writes ? RECORD_FAIL : record_end_of(true, code, &w->reply),
        .unmet = answered,
        .writes = writes};
    if (code == 0 || answered)
        record.reply = slice_of(w->reply.body.data, w->reply.body.len);
    recorder_versioned(w->load->recorder, &record);
    if (writes && strcmp(kind, "lock") != 0) /* a lock may wait for its holder */
        worker_wrote(w, code == 0 || answered);
    worker_go_on(w, record.end, answered);
    return code;
}

/* ---- keys and values ---- */

struct name {
    char text[WORKLOAD_KEY_BYTES];
};

static struct name key_name(const struct worker *w, const char *family, uint32_t number)
{
    struct name key;
    snprintf(key.text, sizeof(key.text), "%s%s%" PRIu32, w->load->prefix, family, number);
    return key;
}

static uint32_t draw(struct worker *w, uint32_t bound)
{
    return (uint32_t)prng_below(&w->prng, bound);
}

static int64_t draw_amount(struct worker *w)
{
    return (int64_t)draw(w, 2 * AMOUNT_MAX) - AMOUNT_MAX;
}

/* Each value is unique within the run, so that it identifies its write. */
static struct name new_value(struct worker *w)
{
    struct name value;
    snprintf(value.text, sizeof(value.text), "%" PRIu32 ".%" PRIu64, w->number, ++w->values);
    return value;
}

/* ---- calls ---- */

struct fence {
    struct name key;
    uint64_t version;
};

/* `fence` may be NULL. */
static void set_fence(struct worker *w, const struct fence *fence, struct json_writer *q)
{
    client_fences_clear(w->client);
    if (!fence)
        return;
    ASSERT(client_fence_add(w->client, slice_str(fence->key.text), fence->version, nullptr) == 0);
    json_fields(q, "fence",
                JSON_ARRAY_OF(JSON_OBJECT_OF("key", fence->key.text, "version", fence->version)));
}

/* `result` may be NULL. A transaction that only reads cannot have a fence. */
static int call_txn(struct worker *w, struct json_writer *q, const struct fence *fence,
                    struct reply_txn *result)
{
    struct json_writer *body = NEW_REQUEST;
    json_write(body, JSON_OPEN_OBJECT);
    json_write(body, json_raw(json_contents(q->out)));
    ASSERT(json_end(body) == 0);
    set_fence(w, fence, q);
    uint64_t sent_us = begin_call(w);
    int code = client_txn(w->client, json_contents(body->out), &w->reply, result, nullptr);
    return end_call(w, "txn", q, sent_us, request_txn_writes(json_contents(body->out)), code);
}

static void say_life(struct json_writer *q, struct client_life life)
{
    json_fields(q, "ttl", JSON_IF(life.ttl_ms, JSON_FORMAT("%" PRIu64 "ms", life.ttl_ms)), "lease",
                JSON_IF(life.lease, json_decimal(life.lease)));
}

static int call_put(struct worker *w, struct name key, struct client_life life,
                    const struct fence *fence)
{
    struct name value = new_value(w);
    struct slice k = slice_str(key.text), v = slice_str(value.text);
    struct json_writer *q = NEW_REQUEST;
    json_fields(q, "key", key.text, "value", value.text);
    say_life(q, life);
    set_fence(w, fence, q);
    uint64_t sent_us = begin_call(w);
    int code = life.ttl_ms || life.lease
                   ? client_put_leased(w->client, k, v, life, CONDITION_NONE, 0, &w->reply, nullptr)
                   : client_put(w->client, k, v, CONDITION_NONE, 0, &w->reply, nullptr);
    return end_call(w, "put", q, sent_us, true, code);
}

static int call_add(struct worker *w, const struct fence *fence)
{
    struct name key = key_name(w, "n", draw(w, COUNTERS));
    struct json_writer *q = NEW_REQUEST;
    int64_t by = draw_amount(w), sum;
    json_fields(q, "key", key.text, "by", by);
    set_fence(w, fence, q);
    uint64_t sent_us = begin_call(w);
    int code = client_add(w->client, slice_str(key.text), by, 0, &w->reply, &sum, nullptr);
    return end_call(w, "add", q, sent_us, true, code);
}

/* With `version` 0, the delete has no condition. */
static void call_delete(struct worker *w, struct name key, uint64_t version)
{
    struct json_writer *q = NEW_REQUEST;
    json_fields(
        q, "key", key.text, "if",
        JSON_IF(version, JSON_ARRAY_OF(JSON_OBJECT_OF("key", key.text, "version", version))));
    set_fence(w, nullptr, q);
    uint64_t sent_us = begin_call(w);
    int code =
        client_delete(w->client, slice_str(key.text), version ? CONDITION_VERSION : CONDITION_NONE,
                      version, &w->reply, nullptr);
    end_call(w, "delete", q, sent_us, true, code);
}

static int call_lock(struct worker *w, struct name key, struct client_life life)
{
    struct name value = new_value(w);
    struct json_writer *q = NEW_REQUEST;
    json_fields(q, "key", key.text, "value", value.text);
    say_life(q, life);
    set_fence(w, nullptr, q);
    uint64_t sent_us = begin_call(w);
    int code = client_lock(w->client, slice_str(key.text), slice_str(value.text), life,
                           draw(w, 4) ? draw(w, WAIT_MAX_MS) : 0, &w->reply, nullptr);
    return end_call(w, "lock", q, sent_us, true, code);
}

/* `call` is one of the client's calls on a lease, and `number` its TTL or its lease. */
static int call_lease(struct worker *w, const char *kind,
                      int (*call)(struct client *, uint64_t, struct client_reply *, struct err *),
                      uint64_t number)
{
    struct json_writer *q = NEW_REQUEST;
    if (call != client_lease_grant)
        json_fields(q, "lease", json_decimal(number));
    set_fence(w, nullptr, q);
    uint64_t sent_us = begin_call(w);
    return end_call(w, kind, q, sent_us, true, call(w->client, number, &w->reply, nullptr));
}

/* ---- txn: read some keys, and write on conditions about them ---- */

/* Reads `count` consecutive keys. `result` may be NULL. */
static int read_keys(struct worker *w, uint32_t first, uint32_t count, struct reply_txn *result)
{
    struct json_writer *q = NEW_REQUEST;
    json_fields(q, "then", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < count; i++)
        json_write_object(q, "op", "get", "key",
                          key_name(w, "k", (first + i) % w->load->keys).text);
    json_write_object(q, "op", "get", "key", key_name(w, "n", draw(w, COUNTERS)).text);
    json_end(q);
    return call_txn(w, q, nullptr, result);
}

static void say_condition(struct worker *w, struct json_writer *q, struct name key,
                          const struct reply_result *read)
{
    const struct buf *value = &read->item.value;
    uint32_t how = draw(w, 4);
    if (how == 0)
        json_write_object(q, "key", key.text, read->existed ? "present" : "absent", true);
    else if (how == 1 && value->len > 0 && value->len < WORKLOAD_KEY_BYTES)
        json_write_object(q, "key", key.text, "value", json_bytes(json_contents(value)));
    else
        json_write_object(q, "key", key.text, "version", read->item.version);
}

/* A branch begins with a put, whose value shows whether it was applied. */
static void say_branch(struct worker *w, struct json_writer *q, const char *name)
{
    uint32_t keys = w->load->keys, first = draw(w, keys), count = 1 + draw(w, READ_KEYS);
    json_fields(q, name, JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < count && i < keys; i++) {
        struct name key = key_name(w, "k", (first + i) % keys);
        if (draw(w, 4) == 0)
            json_write_object(q, "op", "get", "key", key.text);
        if (i > 0 && draw(w, 3) == 0)
            json_write_object(q, "op", "delete", "key", key.text);
        else
            json_write_object(q, "op", "put", "key", key.text, "value", new_value(w).text);
    }
    if (draw(w, 2) == 0) {
        const int64_t by = draw_amount(w);
        json_write_object(q, "op", "add", "key", key_name(w, "n", draw(w, COUNTERS)).text, "by",
                          by);
    }
    json_write_object(q, "op", "get", "key", key_name(w, "k", draw(w, keys)).text);
    json_end(q);
}

static void write_on_conditions(struct worker *w, uint32_t first, const struct reply_txn *read)
{
    struct json_writer *q = NEW_REQUEST;
    struct fence fence = {key_name(w, "k", first), read->results[0].item.version};
    uint32_t what = draw(w, 10);
    if (what == 0) {
        call_put(w, key_name(w, "k", draw(w, w->load->keys)), (struct client_life){}, &fence);
        return;
    }
    json_fields(q, "if", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i + 1 < read->count; i++)
        say_condition(w, q, key_name(w, "k", (first + i) % w->load->keys), &read->results[i]);
    json_end(q);
    say_branch(w, q, "then");
    if (draw(w, 2) == 0)
        say_branch(w, q, "else");
    call_txn(w, q, what < 3 ? &fence : nullptr, nullptr);
}

void txn_load_step(struct worker *w)
{
    uint32_t first = draw(w, w->load->keys), count = 1 + draw(w, READ_KEYS), what = draw(w, 10);
    struct reply_txn read;
    if (what == 0) {
        call_add(w, nullptr);
    } else if (what == 1) {
        call_put(w, key_name(w, "k", first), (struct client_life){}, nullptr);
    } else if (read_keys(w, first, count, &read) == 0) {
        if (what > 3 && read.count == count + 1)
            write_on_conditions(w, first, &read);
        reply_txn_release(&read);
    }
}

/* ---- watch: every kind of event ---- */

void watch_load_step(struct worker *w)
{
    struct name key = key_name(w, "k", draw(w, w->load->keys));
    struct json_writer *q = NEW_REQUEST;
    uint32_t what = draw(w, 100);
    if (what < 40) {
        call_put(w, key, (struct client_life){}, nullptr);
    } else if (what < 55) {
        call_delete(w, key, 0);
    } else if (what < 60) { /* These keys are written so rarely that most of them expire. */
        call_put(w, key_name(w, "t", draw(w, 10 * w->load->keys)),
                 (struct client_life){.ttl_ms = TTL_MS}, nullptr);
    } else if (what < 70) {
        call_add(w, nullptr);
    } else {
        say_branch(w, q, "then");
        call_txn(w, q, nullptr, nullptr);
    }
}

/* ---- lock: holders that write behind their fence, also after they have lost the lock ---- */

static bool write_as_holder(struct worker *w, uint32_t number, const struct fence *fence)
{
    int code = draw(w, 2) ? call_put(w, key_name(w, "k", number), (struct client_life){}, fence)
                          : call_add(w, fence);
    return code != ERR_PRECONDITION_FAILED;
}

/* Stops renewing, but keeps writing until the fence refuses it. */
static void overstay(struct worker *w, uint32_t number, const struct fence *fence)
{
    uint64_t until_us = clock_now_us() + (uint64_t)STALL_MS * 1000;
    while (!atomic_load(&w->load->stop) && clock_now_us() < until_us &&
           write_as_holder(w, number, fence))
        worker_rest(STALL_STEP_MS);
}

void lock_load_step(struct worker *w)
{
    uint32_t number = draw(w, w->load->keys), ending = draw(w, 20);
    struct fence fence = {.key = key_name(w, "lock", number)};
    struct client_life life = {.ttl_ms = TTL_MS};
    if (draw(w, 4) == 0) {
        if (call_lease(w, "grant", client_lease_grant, TTL_MS) != 0)
            return;
        life = (struct client_life){.lease = w->reply.lease};
        call_put(w, key_name(w, "t", w->number), life, nullptr); /* a second key of that lease */
    }
    if (call_lock(w, fence.key, life) != 0)
        return;
    uint64_t lease = w->reply.lease;
    fence.version = w->reply.version;
    call_lease(w, "renew", client_lease_renew, lease);
    for (uint32_t left = draw(w, HELD_WRITES_MAX); left > 0; left--)
        if (draw(w, 4) == 0)
            call_lease(w, "renew", client_lease_renew, lease);
        else
            write_as_holder(w, number, &fence);
    if (ending == 0) {
        overstay(w, number, &fence);
        call_lease(w, "renew", client_lease_renew, lease);
    } else if (ending < 5) {
        call_lease(w, "revoke", client_lease_revoke, lease);
    } else {
        call_delete(w, fence.key, fence.version);
    }
    if (draw(w, 2) == 0)
        write_as_holder(w, number, &fence);
}

/* ---- before and after the load ---- */

bool versioned_prepare(struct worker *w)
{
    int code = read_keys(w, 0, 0, nullptr);
    w->load->audited = code == 0 ? w->reply.version + 1 : 1;
    return code == 0;
}

bool versioned_finish(struct worker *w)
{
    return read_keys(w, 0, READ_KEYS, nullptr) == 0 && watcher_catch_up(w, w->reply.version);
}
