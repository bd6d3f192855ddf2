/*
 * /kv/KEY: reads and writes, and what all requests of clients share, from arrival to reply.
 */
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/node/http_kv_internal.h"

enum {
    KV_BODY_MAX = 160 << 20
}; /* a page of 1 MiB, or one value of 16 MiB, with every byte escaped */

static void request_free(struct client_request *c)
{
    buf_release(&c->key);
    buf_release(&c->writes);
    buf_release(&c->prefix);
    buf_release(&c->start);
    buf_release(&c->end);
    buf_release(&c->body);
    scan_cursor_release(&c->cursor);
    mem_free(c->err);
    mem_free(c);
}

struct client_request *client_request_new(struct node *n, struct http_request *r, enum node_op op)
{
    struct client_request *c = mem_zalloc(sizeof(*c));
    c->node = n;
    c->http = r;
    c->op = op;
    c->timeout_ms = NODE_TIMEOUT_DEFAULT_MS;
    c->replica.mode = n->options.read_mode;
    c->replica.received_us = r->received_us;
    buf_init(&c->key, LIMIT_KEY_BYTES);
    buf_init(&c->body, KV_BODY_MAX);
    return c;
}

/* The request is over, and is timed; returns the time. */
static uint64_t request_end(struct client_request *c)
{
    struct node_meters *m = &c->node->meters;
    uint64_t now_us = clock_now_us();
    hist_record(&m->total[c->op], now_us - c->http->received_us);
    return now_us;
}

void client_request_fail(struct client_request *c, const struct err *err)
{
    request_end(c);
    reply_err(c->node, c->http, err, c->replica.write ? OUTCOME_NOT_APPLIED : OUTCOME_NONE);
    request_free(c);
}

void client_request_refuse(struct client_request *c, const struct api_error *e)
{
    request_end(c);
    reply_error(c->node, c->http, e);
    request_free(c);
}

static void request_answer(struct client_request *c, const struct replica_answer *a)
{
    request_end(c);
    reply_answer(c->node, c->http, a);
    request_free(c);
}

/* ---- timings ---- */

struct timing {
    const char *name;
    uint64_t us;
};

static void timing_set(struct client_request *c, const struct timing *table, size_t count)
{
    struct buf text;
    if (!c->timings)
        return;
    buf_init(&text, sizeof(c->timing) - 1);
    for (size_t i = 0; i < count; i++)
        timing_put(&text, table[i].name, table[i].us);
    memcpy(c->timing, text.data, text.len + 1);
    buf_release(&text);
}

/* A write that was applied. */
static void time_write(struct client_request *c, raft_index index, uint64_t now_us)
{
    struct node *n = c->node;
    struct timing table[STAGES];
    uint64_t us[STAGES];
    if (!stages_of(&n->stages, index, c->http->received_us, now_us, us))
        return;
    for (int i = 0; i < STAGES; i++) {
        hist_record(&n->meters.stages[i], us[i]);
        table[i] = (struct timing){stage_names[i], us[i]};
    }
    timing_set(c, table, STAGES);
}

static void time_read(struct client_request *c, uint64_t now_us)
{
    const struct timing table[] = {{"queue", c->handed_us - c->http->received_us},
                                   {"read", now_us - c->handed_us}};
    timing_set(c, table, 2);
}

static void timing_add(struct client_request *c, struct reply *reply)
{
    if (c->timing[0])
        reply->extra[reply->extra_count++] = (struct http_header){"Server-Timing", c->timing};
}

/* ---- reads */

static void reply_value(struct client_request *c)
{
    struct reply reply = {
        .status = 200,
        .body = &c->body,
        .facts = {.index = c->index, .version = c->version, .timestamp_ms = c->timestamp_ms},
        .etag = true,
        .by_accept = c->by_accept};
    reply.extra[reply.extra_count++] = (struct http_header){"Vary", "Accept"}; /* JSON or bytes */
    if (c->raw) {
        reply.content_type = "application/octet-stream";
        reply.extra[reply.extra_count++] =
            (struct http_header){"Content-Security-Policy", "sandbox"};
    }
    /* The same headers, with the length that the body would have: a cache puts them to what it has.
     * The server leaves out the body. */
    if (client_request_knows(c))
        reply.status = 304;
    timing_add(c, &reply);
    reply_send(c->node, c->http, &reply);
}

/* At the index that it was absent at, not that of the moment: the key may be there by now. */
static void reply_absent(struct client_request *c)
{
    struct api_error e = {.code = ERR_NOT_FOUND, .message = "no such key"};
    struct reply reply = {.status = 404, .body = &c->body, .facts.index = c->index};
    buf_clear(&c->body);
    api_error_encode(&e, &c->body);
    timing_add(c, &reply);
    reply_send(c->node, c->http, &reply);
}

/* Whether the answer is the one that is remembered. All pending reads may come in one turn, each for a
 * copy: beyond a bound they go to the state machine, which answers a few at a time. */
static bool recall(struct client_request *c)
{
    struct read_answer a = {.raw = c->raw};
    if (c->op != NODE_GET || c->node->recalled_bytes >= NODE_RECALLED_BYTES)
        return false;
    buf_clear(&c->body);
    c->recalled = read_cache_find(c->node->cache, slice_of(c->key.data, c->key.len), &a, &c->body);
    if (c->recalled) {
        c->node->recalled_bytes += c->body.len;
        c->code = 0;
        c->version = a.version;
        c->timestamp_ms = a.timestamp_ms;
        c->index = a.index;
    }
    return c->recalled;
}

static void remember(struct client_request *c)
{
    struct read_answer a = {
        .raw = c->raw, .version = c->version, .timestamp_ms = c->timestamp_ms, .index = c->index};
    if (c->op == NODE_GET && c->code == 0 && !c->recalled) {
        read_cache_keep(c->node->cache, slice_of(c->key.data, c->key.len), &a,
                        slice_of(c->body.data, c->body.len));
    }
}

static void read_done(struct work *w)
{
    struct client_request *c =
        (struct client_request *)((char *)w - offsetof(struct client_request, read.work));
    struct node *n = c->node;
    struct reply page = {.status = 200, .body = &c->body, .facts.index = c->index};
    read_watch_remove(c);
    if (c->read.skipped && c->http) {
        struct err err = {0};
        err_set(&err, ERR_SHUTTING_DOWN, "this node shuts down");
        client_request_fail(c, &err);
        return;
    }
    if (n->replica && !replica_read_done(n->replica, &c->replica, clock_now_us()))
        return; /* its lease had ended: it is read again */
    if (!c->http) {
        request_free(c);
        return;
    }
    remember(c);
    time_read(c, request_end(c));
    if (c->code == ERR_NOT_FOUND) {
        reply_absent(c);
    } else if (c->code != 0) {
        struct err err = c->err ? *c->err : (struct err){0};
        err.code = c->code;
        reply_err(n, c->http, &err, OUTCOME_NONE);
    } else if (c->op == NODE_SCAN) {
        timing_add(c, &page);
        reply_send(n, c->http, &page);
    } else {
        reply_value(c);
    }
    request_free(c);
}

void http_kv_read(void *node, struct replica_request *r)
{
    struct node *n = node;
    struct client_request *c = (struct client_request *)r;
    c->read.work.done = read_done;
    c->handed_us = c->timings ? clock_now_us() : 0;
    if (recall(c)) {
        STAILQ_INSERT_TAIL(&n->recalled, &c->read.work, link); /* the replica wants it later */
        return;
    }
    c->read.owner = n;
    c->read.request = r;
    c->read.evaluate = client_request_evaluate;
    read_watch_add(c);
    machine_post_read(n->machine, &c->read);
}

void client_request_late(struct client_request *c, int code, const char *why)
{
    struct api_error e = {.code = code, .retryable = true};
    snprintf(e.message, sizeof(e.message), "%s", why);
    request_end(c);
    reply_error(c->node, c->http, &e);
    c->http = NULL; /* the state machine still has the rest */
    __atomic_store_n(&c->read.late, true, __ATOMIC_RELAXED);
}

void http_kv_turn(struct node *n)
{
    struct work *w;
    while ((w = STAILQ_FIRST(&n->recalled)) != NULL) {
        STAILQ_REMOVE_HEAD(&n->recalled, link);
        w->done(w);
    }
    n->recalled_bytes = 0;
}

void client_request_read(struct client_request *c)
{
    struct node *n = c->node;
    const struct member_address *leader = node_leader(n);
    uint64_t now_us = clock_now_us();
    if (c->redirect && leader && leader->id != n->id && c->replica.mode != REPLICA_STALE) {
        forward_redirect(n, c->http, leader);
        request_free(c);
        return;
    }
    if (c->op == NODE_GET)
        read_cache_expect(n->cache, slice_of(c->key.data, c->key.len));
    c->replica.deadline_us = now_us + c->timeout_ms * 1000;
    replica_read_request(n->replica, &c->replica, now_us);
}

/* ---- writes ---- */

static void forward_write(struct client_request *c, const struct member_address *leader)
{
    struct node *n = c->node;
    struct buf target;
    if (c->redirect) {
        forward_redirect(n, c->http, leader);
        request_free(c);
        return;
    }
    buf_init(&target, 3 * LIMIT_KEY_BYTES + 64);
    if (c->op == NODE_BATCH) {
        buf_append_str(&target, "/batch");
    } else {
        buf_append_str(&target, "/kv/");
        target_encode(slice_of(c->key.data, c->key.len), false, &target);
    }
    if (c->timings)
        buf_append_str(&target, "?timings");
    forward_request(n, c->http, (const char *)target.data, (uint32_t)c->timeout_ms, c->seq > 0,
                    NULL);
    buf_release(&target);
    request_free(c);
}

void client_request_write(struct client_request *c)
{
    struct node *n = c->node;
    uint64_t now_us = clock_now_us();
    struct replica_answer refusal;
    const struct member_address *leader;
    raft_id leader_id = 0;
    struct command command = {
        .op = c->op == NODE_PUT ? COMMAND_PUT : COMMAND_DELETE,
        .client = c->client,
        .seq = c->seq,
        .key = slice_of(c->key.data, c->key.len),
        .value = c->op == NODE_PUT ? c->http->body : slice_of("", 0),
        .condition = c->condition,
        .expected = c->expected,
    };
    if (c->op == NODE_BATCH) {
        command = (struct command){.op = COMMAND_BATCH,
                                   .client = c->client,
                                   .seq = c->seq,
                                   .write_count = c->write_count,
                                   .writes = slice_of(c->writes.data, c->writes.len)};
    }
    switch (replica_route_write(n->replica, command_encoded_bytes(&command),
                                command_only_deletes(&command), request_forwarded(c->http),
                                &leader_id, &refusal)) {
    case REPLICA_REFUSE: request_answer(c, &refusal); break;
    case REPLICA_FORWARD:
        leader = node_address(n, leader_id);
        if (leader) {
            forward_write(c, leader);
        } else {
            struct err err = {0};
            err_set(&err, ERR_NO_LEADER, "the leader's address is not known yet");
            client_request_fail(c, &err);
        }
        break;
    case REPLICA_HERE:
        c->replica.deadline_us = now_us + c->timeout_ms * 1000;
        replica_write_request(n->replica, &c->replica, &command, now_us);
        break;
    }
}

static void reply_applied(struct client_request *c, const struct apply_result *result)
{
    struct node *n = c->node;
    struct slice key = slice_of(c->key.data, c->key.len);
    struct reply reply = {.status = 200,
                          .body = &c->body,
                          .facts = {.index = result->index,
                                    .version = result->version,
                                    .timestamp_ms = result->timestamp_ms,
                                    .deleted = result->existed,
                                    .replayed = result->replayed},
                          .etag = c->op == NODE_PUT};
    struct row row = {.key = key, .version = result->version, .timestamp_ms = result->timestamp_ms};
    if (c->http->bridge) {
        /* which takes the facts */
    } else if (c->op == NODE_BATCH) {
        api_batch_reply_encode(slice_of(c->writes.data, c->writes.len), result, &c->body);
    } else if (c->op == NODE_PUT) {
        api_item_encode(&row, false, &c->body);
    } else {
        api_deleted_encode(key, result->existed, result->version, &c->body);
    }
    timing_add(c, &reply);
    reply_send(n, c->http, &reply);
}

static void reply_refused(struct client_request *c, const struct apply_result *result)
{
    struct api_error e = {.code = result->status,
                          .outcome = replica_refusal_outcome(result->status)};
    struct buf body;
    struct reply reply = {.status = err_http_status(result->status),
                          .body = &body,
                          .facts = {.index = result->index, .replayed = result->replayed}};
    switch (result->status) {
    case ERR_PRECONDITION_FAILED:
        e.has_version = true;
        e.version = result->version;
        if (result->version == 0) {
            snprintf(e.message, sizeof(e.message), "there is no such key");
        } else {
            snprintf(e.message, sizeof(e.message), "%sthe key's version is %llu",
                     c->condition == CONDITION_ABSENT ? "it is there: " : "",
                     (unsigned long long)result->version);
        }
        break;
    case ERR_SEQ_REUSED:
        snprintf(e.message, sizeof(e.message), "this sequence number belonged to another request");
        break;
    case ERR_SEQ_OLD:
        snprintf(e.message, sizeof(e.message),
                 "this client has used a higher sequence number; what became of this one is not "
                 "known any more");
        break;
    default:
        snprintf(e.message, sizeof(e.message),
                 "this client has no session (it begins with 1 and can be forgotten); if this "
                 "number was sent before, what became of it is not known any more");
        break;
    }
    buf_init(&body, 4096);
    api_error_encode(&e, &body);
    timing_add(c, &reply);
    reply_send(c->node, c->http, &reply);
}

void http_kv_answer(void *node, struct replica_request *r, const struct replica_answer *a)
{
    struct client_request *c = (struct client_request *)r;
    (void)node;
    if (!c->http) {
        request_free(c);
        return;
    }
    if (a->code != 0) {
        request_answer(c, a);
        return;
    }
    time_write(c, a->result.index, request_end(c));
    if (a->result.status == 0)
        reply_applied(c, &a->result);
    else
        reply_refused(c, &a->result);
    request_free(c);
}

/* ---- entry points ---- */

static int parse_key(struct client_request *c, struct slice raw, struct err *err)
{
    if (raw.len == 0)
        return err_set(err, ERR_BAD_REQUEST, "the key is empty");
    int code = target_decode(raw, false, &c->key, err);
    return code;
}

static void reply_key_too_large(struct client_request *c, struct slice raw)
{
    struct api_error e = {.code = ERR_TOO_LARGE,
                          .outcome = c->replica.write ? OUTCOME_NOT_APPLIED : OUTCOME_NONE,
                          .has_limit = true,
                          .limit = LIMIT_KEY_BYTES};
    for (size_t i = 0; i < raw.len; i++) {
        e.actual++;
        i += raw.data[i] == '%' ? 2 : 0;
    }
    snprintf(e.message, sizeof(e.message), "a key has at most %d bytes", LIMIT_KEY_BYTES);
    client_request_refuse(c, &e);
}

/* Whether it names the bytes, and names them first: "application/octet-stream, text/html". */
static bool accepts_bytes(const char *accept)
{
    static const char bytes[] = "application/octet-stream";
    size_t len = sizeof(bytes) - 1;
    return accept && strncasecmp(accept, bytes, len) == 0 && strchr(",; \t", accept[len]);
}

void http_kv_key(struct node *n, struct http_request *r, struct slice raw_key)
{
    enum node_op op = r->method == HTTP_PUT      ? NODE_PUT
                      : r->method == HTTP_DELETE ? NODE_DELETE
                                                 : NODE_GET;
    struct client_request *c = client_request_new(n, r, op);
    const char *accept = http_request_header(r, "Accept", NULL);
    struct err err = {0};
    c->replica.write = op != NODE_GET;
    c->by_accept = op == NODE_GET;
    c->raw = op == NODE_GET && accepts_bytes(accept);
    int code = parse_key(c, raw_key, &err);
    if (code == ERR_TOO_LARGE) {
        reply_key_too_large(c, raw_key);
        return;
    }
    if (code == 0)
        code = client_request_parameters(c, &err);
    if (code == 0)
        code = client_request_conditions(c, &err);
    if (code == 0 && c->replica.write)
        code = client_request_session(c, &err);
    if (code == 0 && op == NODE_PUT)
        code = client_request_whole(c, &err);
    if (code != 0)
        client_request_fail(c, &err);
    else if (c->replica.write)
        client_request_write(c);
    else
        client_request_read(c);
}
