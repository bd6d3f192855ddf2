/*
 * The workloads txn, watch and lock in etcd's API; see versioned.h. Each call is a Txn or a call on a
 * lease, and is recorded in the form of the HTTP API.
 *
 * In etcd, a Txn that changes nothing gets no revision. Every branch that writes therefore begins with
 * a put, and a Txn that took a branch without writes is recorded as the read that it was.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/check/run/versioned.h"
#include "lib/client/etcd.h"

enum {
    TEXT_BYTES = 2 * LIMIT_CLIENT_REPLY_BYTES,
    READ_KEYS = 3,
    STEPS_MAX = 2 * READ_KEYS + 1,
    TTL_S = 1, /* etcd grants more if its election timeout requires that */
    STALL_MS = 5000,
    STALL_STEP_MS = 100,
    LOCK_TRIES = 10,
    LOCK_STEP_MS = 20,
    HELD_WRITES_MAX = 6,
};

/* ---- a transaction ---- */

struct name {
    char text[WORKLOAD_KEY_BYTES];
};

struct state { /* of a key that was read */
    struct name key;
    struct name value; /* empty if it is not one of this run's */
    uint64_t version;  /* 0: absent */
};

enum test { TEST_VERSION, TEST_PRESENCE, TEST_VALUE };

struct branch {
    struct step {
        enum reply_op op;
        struct name key, value;
        uint64_t lease;
    } steps[STEPS_MAX];
    unsigned count;
    bool writes;
};

struct txn {
    struct condition {
        enum test test;
        struct state state;
    } conditions[READ_KEYS];
    unsigned count;
    struct branch then, otherwise;
    /* The reply. */
    bool succeeded;
    uint64_t version;
    struct state results[STEPS_MAX];
};

static uint32_t draw(struct worker *w, uint32_t bound)
{
    return (uint32_t)prng_below(&w->prng, bound);
}

static struct name key_name(const struct worker *w, const char *family, uint32_t number)
{
    struct name key;
    snprintf(key.text, sizeof(key.text), "%s%s%" PRIu32, w->load->prefix, family, number);
    return key;
}

/* A put gets a value that is unique within the run, so that it identifies its write. */
static struct step *add_step(struct worker *w, struct branch *b, enum reply_op op, struct name key)
{
    ASSERT(b->count < STEPS_MAX && (op != REPLY_DELETE || b->writes));
    struct step *s = &b->steps[b->count++];
    *s = (struct step){.op = op, .key = key};
    if (op == REPLY_PUT)
        snprintf(s->value.text, sizeof(s->value.text), "%" PRIu32 ".%" PRIu64, w->number,
                 ++w->values);
    b->writes |= op == REPLY_PUT;
    return s;
}

/* ---- its request ---- */

static void ask_condition(const struct condition *c, struct buf *out)
{
    struct etcd_compare compare = {.key = slice_str(c->state.key.text),
                                   .target = ETCD_TARGET_MOD,
                                   .mod_revision = (int64_t)c->state.version,
                                   .value = slice_str(c->state.value.text)};
    if (c->test != TEST_VERSION)
        compare.target = c->test == TEST_VALUE ? ETCD_TARGET_VALUE : ETCD_TARGET_CREATE;
    if (c->test == TEST_PRESENCE && c->state.version > 0)
        compare.result = ETCD_COMPARE_GREATER;
    etcd_rpc_if(compare, out);
}

static void ask_branch(const struct branch *b, uint32_t field, bool stale, struct buf *out)
{
    for (const struct step *s = b->steps; s < b->steps + b->count; s++) {
        const struct slice key = slice_str(s->key.text);
        if (s->op == REPLY_PUT)
            etcd_rpc_then_put(field, key, slice_str(s->value.text), s->lease, out);
        else if (s->op == REPLY_DELETE)
            etcd_rpc_then_delete(field, key, out);
        else
            etcd_rpc_then_get(field, key, stale, out);
    }
}

/* ---- its record ---- */

static void say_branch(struct json_writer *w, const struct branch *b, const char *name)
{
    json_fields(w, name, JSON_OPEN_ARRAY);
    for (const struct step *s = b->steps; s < b->steps + b->count; s++)
        json_write_object(w, "op", reply_op_names[s->op], "key", s->key.text, "value",
                          JSON_IF(s->op == REPLY_PUT, s->value.text), "lease",
                          JSON_IF(s->lease, json_decimal(s->lease)));
    json_end(w);
}

/* `only` is the branch that was taken if it has no writes, and otherwise NULL. */
static void say_request(const struct txn *t, const struct branch *only, struct buf *out)
{
    struct json_writer *w = JSON_TO(out);
    json_fields(w, "if", JSON_OPEN_ARRAY);
    for (unsigned i = 0; i < t->count; i++) {
        const struct state *s = &t->conditions[i].state;
        if (t->conditions[i].test == TEST_PRESENCE)
            json_write_object(w, "key", s->key.text, s->version > 0 ? "present" : "absent", true);
        else if (t->conditions[i].test == TEST_VALUE)
            json_write_object(w, "key", s->key.text, "value", s->value.text);
        else
            json_write_object(w, "key", s->key.text, "version", s->version);
    }
    json_end(w);
    if (only != &t->otherwise)
        say_branch(w, &t->then, "then");
    if (only != &t->then)
        say_branch(w, &t->otherwise, "else");
    ASSERT(w->code == 0);
}

static void say_result(struct json_writer *w, const struct etcd_rpc_result *r, struct slice key)
{
    json_begin(w, "key", json_bytes(r->kv.key.len ? r->kv.key : key));
    if (r->op == ETCD_OP_PUT)
        json_fields(w, "op", "put");
    else if (r->op == ETCD_OP_DELETE_RANGE)
        json_fields(w, "op", "delete", "deleted", r->existed);
    else
        json_fields(w, "op", "get", "found", r->existed);
    if (r->kv.key.len > 0)
        json_fields(w, "version", r->kv.mod_revision, "value", json_bytes(r->kv.value));
    json_end(w);
}

static void keep_state(struct name key, const struct etcd_key_value *kv, struct state *state)
{
    *state = (struct state){.key = key, .version = (uint64_t)kv->mod_revision};
    if (kv->value.len > 0 && kv->value.len < sizeof(state->value.text))
        memcpy(state->value.text, kv->value.data, kv->value.len);
    if (strspn(state->value.text, "0123456789.") != kv->value.len)
        state->value.text[0] = '\0';
}

/* Keeps the reply in `t`, and writes its record. Returns false if it does not fit the request. */
static bool take_reply(struct txn *t, const struct client_reply *reply, struct buf *out)
{
    struct slice rest = slice_of(reply->body.data, reply->body.len);
    struct etcd_txn_response r = {.succeeded = false};
    struct etcd_rpc_result result;
    if (reply->index == 0 || protobuf_decode(rest, &etcd_txn_response_message, &r, nullptr) != 0)
        return false;
    const struct branch *taken = r.succeeded ? &t->then : &t->otherwise;
    t->succeeded = r.succeeded;
    t->version = reply->index;
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "succeeded", t->succeeded, "version", t->version, "results", JSON_OPEN_ARRAY);
    for (unsigned i = 0; i < taken->count; i++) {
        if (!etcd_rpc_next_result(&rest, &result) ||
            result.kv.key.len + result.kv.value.len > LIMIT_KEY_BYTES)
            return false;
        say_result(w, &result, slice_str(taken->steps[i].key.text));
        keep_state(taken->steps[i].key, &result.kv, &t->results[i]);
    }
    ASSERT(json_finish(w) == 0);
    return r.responses == taken->count;
}

/* ---- calls ---- */

struct exchange {
    struct record_versioned record;
    struct buf message, request, reply; /* what is sent, and the two texts of the record */
};

static void exchange_init(struct exchange *x, const char *kind, bool writes)
{
    x->record = (struct record_versioned){.kind = kind, .writes = writes};
    buf_init(&x->message, TEXT_BYTES);
    buf_init(&x->request, TEXT_BYTES);
    buf_init(&x->reply, TEXT_BYTES);
}

static int exchange_send(struct worker *w, struct exchange *x, enum etcd_rpc method)
{
    worker_schedule(w);
    x->record.sent_us = recorder_now_us(w->load->recorder);
    int code = client_etcd_call(w->client, method, x->record.writes,
                                slice_of(x->message.data, x->message.len), &w->reply, nullptr);
    x->record.end =
        code != 0 && !x->record.writes ? RECORD_FAIL : record_end_of(true, code, &w->reply);
    x->record.unmet = code == ERR_LEASE_UNKNOWN;
    return code;
}

static void exchange_garbled(struct worker *w, struct exchange *x)
{
    load_told_wrongly(w->load, "the reply to a %s does not fit its request", x->record.kind);
    x->record.end = x->record.writes ? RECORD_INFO : RECORD_FAIL;
    buf_clear(&x->reply);
}

/* Records the call, and returns whether it succeeded. */
static bool exchange_end(struct worker *w, struct exchange *x)
{
    if (x->record.unmet)
        ASSERT(buf_append_str(&x->reply, "{\"error\":{\"code\":\"lease_unknown\"}}") == 0);
    x->record.request = x->request.len ? (const char *)x->request.data : "";
    x->record.reply = slice_of(x->reply.data, x->reply.len);
    recorder_versioned(w->load->recorder, &x->record);
    if (x->record.writes)
        worker_wrote(w, x->record.end == RECORD_OK || x->record.unmet);
    worker_go_on(w, x->record.end, x->record.unmet);
    buf_release(&x->message);
    buf_release(&x->request);
    buf_release(&x->reply);
    return x->record.end == RECORD_OK;
}

static bool call_txn(struct worker *w, struct txn *t)
{
    struct exchange x;
    exchange_init(&x, "txn", t->then.writes || t->otherwise.writes);
    bool stale = !x.record.writes && etcd_rpc_serializable(w->load->consistency);
    for (unsigned i = 0; i < t->count; i++)
        ask_condition(&t->conditions[i], &x.message);
    ask_branch(&t->then, ETCD_TXN_SUCCESS, stale, &x.message);
    ask_branch(&t->otherwise, ETCD_TXN_FAILURE, stale, &x.message);
    if (exchange_send(w, &x, ETCD_RPC_TXN) == 0 && !take_reply(t, &w->reply, &x.reply))
        exchange_garbled(w, &x);
    const struct branch *taken = t->succeeded ? &t->then : &t->otherwise;
    bool only_read = x.record.end == RECORD_OK && !taken->writes;
    x.record.writes &= !only_read;
    say_request(t, only_read ? taken : nullptr, &x.request);
    return exchange_end(w, &x);
}

/* Grants a lease, or renews `lease` unless that is 0. Returns the lease, or 0 after a failure. */
static uint64_t call_lease(struct worker *w, uint64_t lease)
{
    struct etcd_lease_grant_response r = {.id = 0}; /* a renewal's response has the same fields */
    struct exchange x;
    exchange_init(&x, lease ? "renew" : "grant", true);
    if (lease) {
        ASSERT(json_append(&x.request, "lease", json_decimal(lease)) == 0);
        etcd_rpc_encode(&etcd_lease_keep_alive_request_message,
                        &(struct etcd_lease_keep_alive_request){(int64_t)lease}, &x.message);
    } else {
        etcd_rpc_encode(&etcd_lease_grant_request_message,
                        &(struct etcd_lease_grant_request){.ttl = TTL_S}, &x.message);
    }
    int code = exchange_send(w, &x, lease ? ETCD_RPC_RENEW : ETCD_RPC_GRANT);
    bool valid = code == 0 &&
                 protobuf_decode(slice_of(w->reply.body.data, w->reply.body.len),
                                 &etcd_lease_grant_response_message, &r, nullptr) == 0 &&
                 r.id > 0 && r.ttl <= UINT32_MAX / 1000 && (lease || r.ttl > 0);
    if (valid && r.ttl > 0) {
        ASSERT(json_write_object(JSON_TO(&x.reply), "lease", json_decimal((uint64_t)r.id), "ttl_ms",
                                 r.ttl * 1000) == 0);
    } else if (valid) {
        x.record.end = RECORD_FAIL;
        x.record.unmet = true;
    } else if (code == 0) {
        exchange_garbled(w, &x);
    }
    return exchange_end(w, &x) ? (uint64_t)r.id : 0;
}

/* The lease must have a key, so that its revocation gets a revision. */
static void call_revoke(struct worker *w, uint64_t lease)
{
    struct exchange x;
    exchange_init(&x, "revoke", true);
    ASSERT(json_append(&x.request, "lease", json_decimal(lease)) == 0);
    etcd_rpc_encode(&etcd_lease_revoke_request_message,
                    &(struct etcd_lease_revoke_request){(int64_t)lease}, &x.message);
    if (exchange_send(w, &x, ETCD_RPC_REVOKE) == 0)
        ASSERT(json_write_object(JSON_TO(&x.reply), "version", w->reply.index) == 0);
    exchange_end(w, &x);
}

/* Returns the put's version, or 0 after a failure. */
static uint64_t call_put(struct worker *w, struct name key, uint64_t lease)
{
    struct txn t = {.count = 0};
    add_step(w, &t.then, REPLY_PUT, key)->lease = lease;
    return call_txn(w, &t) ? t.version : 0;
}

/* ---- txn: read some keys, and write on conditions about them ---- */

static bool read_keys(struct worker *w, uint32_t count, struct txn *t)
{
    uint32_t first = draw(w, w->load->keys);
    *t = (struct txn){.count = 0};
    for (uint32_t i = 0; i < count; i++)
        add_step(w, &t->then, REPLY_GET, key_name(w, "k", (first + i) % w->load->keys));
    return call_txn(w, t);
}

static void draw_branch(struct worker *w, struct branch *b)
{
    uint32_t keys = w->load->keys, first = draw(w, keys), count = 1 + draw(w, READ_KEYS);
    for (uint32_t i = 0; i < count && i < keys; i++) {
        struct name key = key_name(w, "k", (first + i) % keys);
        if (draw(w, 4) == 0)
            add_step(w, b, REPLY_GET, key);
        add_step(w, b, i > 0 && draw(w, 3) == 0 ? REPLY_DELETE : REPLY_PUT, key);
    }
    add_step(w, b, REPLY_GET, key_name(w, "k", draw(w, keys)));
}

void etcd_load_txn_step(struct worker *w)
{
    struct txn read, t = {.count = 1 + draw(w, READ_KEYS)};
    if (!read_keys(w, t.count, &read) || !read.succeeded || draw(w, 4) == 0)
        return;
    for (unsigned i = 0; i < t.count; i++) {
        uint32_t how = draw(w, 4);
        t.conditions[i].state = read.results[i];
        t.conditions[i].test = how == 0                                  ? TEST_PRESENCE
                               : how == 1 && *read.results[i].value.text ? TEST_VALUE
                                                                         : TEST_VERSION;
    }
    draw_branch(w, &t.then);
    if (draw(w, 2) == 0)
        draw_branch(w, &t.otherwise);
    else
        add_step(w, &t.otherwise, REPLY_GET, read.results[0].key);
    call_txn(w, &t);
}

/* ---- watch: every kind of event ---- */

void etcd_load_watch_step(struct worker *w)
{
    struct txn t = {.count = 0};
    if (draw(w, 20) > 0) {
        draw_branch(w, &t.then);
        call_txn(w, &t);
        return;
    }
    uint64_t lease = call_lease(w, 0);
    if (lease) /* These keys are written so rarely that many of them expire. */
        call_put(w, key_name(w, "t", draw(w, 20 * w->load->keys)), lease);
}

/* The keys of the family "k" have no lease. A watcher of any other key sees all keys, and so also the
 * put that accompanies each delete of a client. */
void etcd_load_mark_expired(const struct load *l, struct reply_events *line)
{
    size_t family_at = strlen(l->prefix);
    for (size_t from = 0, to = 0; from < line->count; from = to) {
        struct reply_event *e = line->events;
        bool expired = true;
        for (; to < line->count && e[to].item.version == e[from].item.version; to++)
            expired &= e[to].deleted && e[to].item.key.len > family_at &&
                       e[to].item.key.data[family_at] != 'k';
        for (size_t i = from; i < to; i++)
            e[i].expired = expired;
    }
}

/* ---- lock: holders that write while their lock is unchanged, and try to after they have lost it ---- */

/* Runs a branch if the lock is as in `lock`. Returns its version, or 0 if it is not known to have run. */
static uint64_t if_lock_is(struct worker *w, const struct state *lock, const struct branch *then)
{
    struct txn t = {.conditions = {{TEST_VERSION, *lock}}, .count = 1, .then = *then};
    add_step(w, &t.otherwise, REPLY_GET, lock->key);
    return call_txn(w, &t) && t.succeeded ? t.version : 0;
}

static bool take_lock(struct worker *w, struct state *lock, uint64_t lease)
{
    for (unsigned i = 0; i < LOCK_TRIES && !atomic_load(&w->load->stop); i++) {
        struct branch b = {.count = 0};
        add_step(w, &b, REPLY_PUT, lock->key)->lease = lease;
        lock->version = if_lock_is(w, lock, &b);
        if (lock->version > 0)
            return true;
        worker_rest(draw(w, LOCK_STEP_MS));
    }
    return false;
}

static bool write_as_holder(struct worker *w, uint32_t number, const struct state *lock,
                            bool releases)
{
    struct branch b = {.count = 0};
    add_step(w, &b, REPLY_PUT, key_name(w, "k", number));
    if (releases)
        add_step(w, &b, REPLY_DELETE, lock->key);
    return if_lock_is(w, lock, &b) > 0;
}

void etcd_load_lock_step(struct worker *w)
{
    uint32_t number = draw(w, w->load->keys), ending = draw(w, 40);
    struct state lock = {.key = key_name(w, "lock", number)};
    uint64_t lease = call_lease(w, 0);
    if (!lease || !take_lock(w, &lock, lease))
        return;
    for (uint32_t left = draw(w, HELD_WRITES_MAX); left > 0; left--)
        if (draw(w, 4) == 0)
            call_lease(w, lease);
        else
            write_as_holder(w, number, &lock, false);
    if (ending == 0) {
        uint64_t until_us = clock_now_us() + (uint64_t)STALL_MS * 1000;
        while (!atomic_load(&w->load->stop) && clock_now_us() < until_us &&
               write_as_holder(w, number, &lock, false))
            worker_rest(STALL_STEP_MS);
        call_lease(w, lease);
    } else if (ending < 10) {
        call_revoke(w, lease);
    } else {
        write_as_holder(w, number, &lock, true);
    }
    if (draw(w, 2) == 0)
        write_as_holder(w, number, &lock, false);
}

/* ---- before and after the load ---- */

bool etcd_load_prepare(struct worker *w)
{
    struct txn read;
    bool good = read_keys(w, 1, &read);
    w->load->audited = read.version + 1;
    return good;
}

/* A watch advances only with events, so the first watcher follows up to a last put. */
bool etcd_load_finish(struct worker *w)
{
    struct txn read;
    uint64_t last = read_keys(w, READ_KEYS, &read) ? call_put(w, key_name(w, "k", 0), 0) : 0;
    return last > 0 && watcher_catch_up(w, last);
}
