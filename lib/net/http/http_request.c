/* The input of an HTTP connection, from its bytes to the handler; see server_internal.h. */
#include <string.h>
#include <strings.h>

#include "lib/base/check.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/net/http/server_internal.h"

/* ---- life cycle ---- */

struct request *request_new(struct http_server *s, struct http_connection *c, size_t headers,
                            size_t text_bytes)
{
    struct request *r = mem_alloc(sizeof(*r) + headers * sizeof(r->headers[0]) + text_bytes);
    memset(r, 0, sizeof(*r));
    r->server = s;
    r->connection = c;
    r->fd = -1;
    r->pub.method = HTTP_OTHER;
    r->pub.path = slice_str("");
    r->pub.received_us = c && c->began_us ? c->began_us : loop_now_us(s->loop);
    r->head.headers = r->headers;
    buf_init(&r->body, 0);
    if (c) {
        c->request = r;
        r->pub.port = connection_port(c->connection);
        r->pub.encrypted = connection_encrypted(c->connection);
        r->pub.peer = connection_peer(c->connection);
        connection_address(c->connection, r->pub.address);
    }
    return r;
}

static void body_forget(struct request *r)
{
    intake_count(&r->server->intake, r->sender, &r->body_counted, 0);
}

void request_free(struct request *r)
{
    r->server->streams -= r->state == REQUEST_STREAMED;
    if (r->connection)
        r->connection->request = nullptr;
    body_forget(r);
    buf_release(&r->body);
    mem_free(r);
}

void request_refuse(struct request *r, int status, const char *why, uint64_t limit, uint64_t actual)
{
    struct http_server *s = r->server;
    r->head.close = true;
    s->refused++;
    if (s->options.refusal)
        s->options.refusal(s->options.self, &r->pub, status, why, limit, actual);
    else
        http_reply(&r->pub, &(struct http_reply){.status = status});
}

static void advance(struct slice *input, size_t bytes)
{
    *input = slice_of(input->data + bytes, input->len - bytes);
}

/* ---- the head ---- */

/* Prepares to receive the body, or refuses the request if the body is not allowed. */
static void expect_body(struct request *r)
{
    static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
    struct http_connection *c = r->connection;
    struct http_server *s = r->server;
    struct http_reply refusal = {.status = 0};
    uint64_t length = r->head.length;
    if (s->options.body_max)
        r->body_max = s->options.body_max(s->options.self, &r->pub, &refusal);
    if (refusal.status) {
        s->refused++;
        r->head.close = true;
        http_reply(&r->pub, &refusal);
    } else if (length > r->body_max) {
        request_refuse(r, 413, "the body is too large", r->body_max, length);
    } else if (!intake_fits(&s->intake, r->sender, 0, length)) {
        request_refuse(r, 429, intake_too_much, 0, 0);
    } else {
        /* Members get more memory in advance. Appends arrive in parallel, and would otherwise all
         * outgrow their buffers in the same loop iteration. */
        size_t step =
            c->slot == SLOT_MEMBER ? LIMIT_HTTP_MEMBER_STEP_BYTES : LIMIT_HTTP_BODY_STEP_BYTES;
        buf_init(&r->body, length > 0 ? (size_t)length : r->body_max);
        buf_reserve(&r->body, length < step ? (size_t)length : 0);
        http_connection_phase(c, PHASE_BODY);
        if (r->head.expects)
            connection_write(c->connection, go_on, sizeof(go_on) - 1);
    }
}

bool request_is_vital(const struct request *r)
{
    const struct http_server_options *o = &r->server->options;
    return r->head.length < BUDGET_SMALL_BYTES && o->vital(o->self, &r->pub);
}

/* On a user's connection, the sender of a small request makes no difference. */
static enum sender sender_of(const struct request *r)
{
    const struct http_server_options *o = &r->server->options;
    bool small = r->head.length < BUDGET_SMALL_BYTES && !r->head.chunked;
    if (o->member && o->member(o->self, &r->pub))
        return SENDER_MEMBER;
    if (!io_threads_guarded(o->threads) || (small && intake_knows(r->connection->connection)))
        return SENDER_USER;
    return o->stranger(o->self, &r->pub) ? SENDER_STRANGER : SENDER_USER;
}

/* A health probe is answered without a slot. Probes may use only half of the overflow slots, because members
 * need those too. */
static bool find_slot(struct request *r, enum budget_level level)
{
    struct http_server *s = r->server;
    if (http_connection_admit(r->connection, r->sender == SENDER_MEMBER, level)) {
        intake_judged(&s->intake, r->connection->connection, r->sender);
        return true;
    }
    r->head.close = true;
    return s->options.probe && s->taken[SLOT_DOOR] <= LIMIT_HTTP_DOOR / 2 &&
           s->options.probe(s->options.self, &r->pub);
}

/* Returns the reason why a request is refused at its head, or NULL. */
static const char *admit(struct request *r)
{
    r->sender = sender_of(r);
    bool tight = r->sender != SENDER_MEMBER && !budget_allows(BUDGET_CONNECTION, 0);
    bool vital = tight && request_is_vital(r);
    if (tight && !budget_allows(vital ? BUDGET_VITAL : BUDGET_ORDINARY, 0)) {
        limit_hit(HIT_REQUEST_MEMORY);
        return intake_no_memory;
    }
    r->head.close |= vital && r->connection->slot == SLOT_DOOR; /* it does not keep the reserve */
    if (find_slot(r, vital ? BUDGET_VITAL : BUDGET_CONNECTION))
        return nullptr;
    limit_hit(tight ? HIT_CONNECTION_MEMORY : HIT_CONNECTIONS);
    return tight ? intake_no_memory : http_connections_full;
}

static void begin_request(struct http_connection *c, struct slice head, size_t lines)
{
    size_t headers = lines < LIMIT_HTTP_HEADERS ? lines : LIMIT_HTTP_HEADERS;
    struct request *r = request_new(c->server, c, headers, head.len);
    char *text = memcpy(r->headers + headers, head.data, head.len);
    struct http_refusal refusal = http_parse_head(text, head.len, &r->head);
    r->pub.method = r->head.method;
    r->pub.path = r->head.path;
    r->pub.query = r->head.query;
    const char *why = refusal.status ? refusal.why : admit(r);
    if (why)
        request_refuse(r, refusal.status ? refusal.status : 429, why, 0, 0);
    else if (r->head.length > 0 || r->head.chunked)
        expect_body(r);
    else
        r->state = REQUEST_COMPLETE;
}

/* Returns false if more input is needed. */
static bool take_head(struct http_connection *c, struct slice *input)
{
    size_t blank = http_parse_blank(*input);
    advance(input, blank);
    if (blank > 0 || c->search.seen == 0) {
        c->search = (struct http_search){};
        c->began_us = loop_now_us(c->server->loop);
    }
    if (input->len == 0)
        return false;
    /* For a new connection, the header timeout has been running since it was accepted. */
    if (c->phase != PHASE_HEAD && c->phase != PHASE_DOOR)
        http_connection_phase(c, PHASE_HEAD);
    struct http_refusal refusal = http_parse_search(&c->search, *input);
    struct http_search found = c->search;
    if (refusal.status) {
        struct request *r = request_new(c->server, c, 0, 0);
        r->pub.method = http_parse_method(*input);
        request_refuse(r, refusal.status, refusal.why, 0, 0);
    } else if (found.complete) {
        c->search = (struct http_search){};
        begin_request(c, slice_of(input->data, found.seen), found.lines);
        advance(input, found.seen);
    }
    return found.complete;
}

/* ---- the body ---- */

/* A stranger's password may have been verified, or its token learned, since the head arrived. */
static void judge_again(struct request *r)
{
    if (!http_request_throttled(&r->pub) || sender_of(r) != SENDER_USER)
        return;
    body_forget(r);
    r->sender = SENDER_USER;
    intake_judged(&r->server->intake, r->connection->connection, r->sender);
}

/* A chunked body that exceeds the limit is discarded and refused at its end, because the client may
 * not read a reply before then. Returns false if the request was refused. */
static bool keep_piece(struct request *r, struct slice piece)
{
    struct http_server *s = r->server;
    judge_again(r);
    r->body_seen += piece.len;
    if (r->body_seen > r->body_max) {
        body_forget(r);
        buf_release(&r->body);
        if (!r->chunks.complete && r->body_seen <= LIMIT_HTTP_DRAIN_BYTES)
            return true;
        request_refuse(r, 413, "the body is too large", r->body_max, r->body_seen);
        return false;
    }
    if (!intake_fits(&s->intake, r->sender, r->body_counted, r->body_seen)) {
        request_refuse(r, 429, intake_too_much, 0, 0);
        return false;
    }
    buf_append(&r->body, piece.data, piece.len);
    intake_count(&s->intake, r->sender, &r->body_counted, r->body.len);
    return true;
}

static bool take_body(struct request *r, struct slice *input)
{
    const struct http_server *s = r->server;
    struct slice piece = *input;
    if (input->len == 0)
        return false;
    if (r->head.chunked) {
        struct http_refusal refusal = http_parse_chunks(&r->chunks, input, &piece);
        if (refusal.status) {
            request_refuse(r, refusal.status, refusal.why, 0, 0);
            return false;
        }
    } else {
        if (piece.len > r->head.length - r->body_seen)
            piece.len = (size_t)(r->head.length - r->body_seen);
        advance(input, piece.len);
    }
    if (!keep_piece(r, piece))
        return false;
    if (r->head.chunked ? r->chunks.complete : r->body_seen == r->head.length)
        r->state = REQUEST_COMPLETE;
    else if (s->options.part && !r->head.chunked)
        s->options.part(s->options.self, &r->pub);
    return true;
}

/* ---- the handler ---- */

/* Many bodies can complete together. Decoding all of a leader's appends in one loop iteration would
 * delay clients, and decoding all bodies of clients could cause an election. */
static bool has_turn(const struct request *r)
{
    struct http_server *s = r->server;
    if (r->sender == SENDER_MEMBER)
        return r->body.len <= LIMIT_HTTP_BODY_STEP_BYTES ||
               s->iteration_bytes <= LIMIT_HTTP_ITERATION_BYTES;
    /* One read can bring hundreds of pipelined requests, so those count however small they are. */
    bool pipelined = r->connection && r->connection->pipelined;
    return decode_budget_allows(&s->decoding, pipelined ? SIZE_MAX : r->body.len);
}

/* Even a small body may arrive long after its head was admitted. */
static bool has_memory(const struct request *r)
{
    return budget_allows_message(r->body.len, INTAKE_COPIES * r->body.len) &&
           (budget_allows(BUDGET_ORDINARY, 0) || request_is_vital(r));
}

/* Returns false if the request must wait for the next loop iteration, or was refused. */
static bool hand_over(struct request *r)
{
    struct http_server *s = r->server;
    http_connection_phase(r->connection, PHASE_BUSY);
    if (!has_turn(r)) {
        http_connection_ready(r->connection);
        return false;
    }
    if (r->sender == SENDER_MEMBER) {
        s->iteration_bytes += r->body.len;
        body_forget(r);
    } else if (r->body.len > 0 && !has_memory(r)) {
        limit_hit(HIT_REQUEST_MEMORY);
        request_refuse(r, 429, intake_no_memory, 0, 0);
        return false;
    }
    r->pub.body = slice_of(r->body.data, r->body.len);
    r->state = REQUEST_HANDED;
    LIST_INSERT_HEAD(&s->handed, r, link);
    s->pending++;
    if (r->pub.port)
        r->pub.port->bytes_in += r->body.len;
    s->options.handle(s->options.self, &r->pub);
    return true;
}

/* Returns false if nothing more can be done with the input for now. */
static bool step(struct http_connection *c, struct slice *input)
{
    struct request *r = c->request;
    if (request_is_upgraded(r)) {
        r->stream.input(r->stream.self, input);
        return false;
    }
    if (c->closing || c->phase == PHASE_REPLY)
        return false;
    if (!r)
        return take_head(c, input);
    if (r->state == REQUEST_BODY)
        return take_body(r, input);
    c->pipelined = input->len > 0;
    return r->state == REQUEST_COMPLETE && hand_over(r);
}

/* Input is normally parsed where it was read, so that an idle connection has no buffer. */
void request_input(struct http_connection *c, struct slice bytes)
{
    bool kept = c->in.len > 0;
    if (kept) {
        ASSERT(buf_append(&c->in, bytes.data, bytes.len) == 0); /* the window bounds it */
        bytes = slice_of(c->in.data, c->in.len);
    }
    c->parsing = true;
    while (step(c, &bytes))
        continue;
    c->parsing = false;
    if (bytes.len == 0 || c->closing)
        buf_release(&c->in);
    else if (kept)
        buf_consume(&c->in, c->in.len - bytes.len);
    else
        ASSERT(buf_append(&c->in, bytes.data, bytes.len) == 0);
}

/* ---- what the handler may ask ---- */

void http_request_drop_body(struct http_request *request)
{
    body_forget((struct request *)request);
    buf_release(&((struct request *)request)->body);
    request->body = (struct slice){};
}

bool http_request_take_turn(struct http_request *request)
{
    struct request *r = (struct request *)request;
    if (has_turn(r))
        return true;
    LIST_REMOVE(r, link);
    r->server->pending--;
    r->state = REQUEST_COMPLETE;
    if (r->connection)
        http_connection_ready(r->connection);
    else
        request_free(r);
    return false;
}

bool http_server_may_decode(struct http_server *s, size_t bytes)
{
    return decode_budget_allows(&s->decoding, bytes);
}

bool http_request_throttled(const struct http_request *request)
{
    const struct request *r = (const struct request *)request;
    return r->sender == SENDER_STRANGER &&
           (r->head.chunked || r->head.length >= BUDGET_SMALL_BYTES);
}

static bool header_has(const struct http_request *r, const char *name, const char *word)
{
    const char *list;
    for (unsigned n = 0; (list = http_request_nth_header(r, name, n)) != nullptr; n++)
        if (http_parse_list_has(list, word))
            return true;
    return false;
}

bool http_request_upgrades(const struct http_request *request, const char *protocol)
{
    const struct http_head *head = &((const struct request *)request)->head;
    return request->method == HTTP_GET && !head->old && head->length == 0 && !head->chunked &&
           header_has(request, "Upgrade", protocol) && header_has(request, "Connection", "upgrade");
}

bool http_request_handed(const struct http_request *request)
{
    return ((const struct request *)request)->state == REQUEST_HANDED;
}

uint64_t http_request_connection_id(const struct http_request *request)
{
    return (uintptr_t)((const struct request *)request)->connection;
}

bool http_request_gone(const struct http_request *request)
{
    return !((const struct request *)request)->connection;
}

bool http_request_ended(const struct http_request *request)
{
    const struct http_connection *c = ((const struct request *)request)->connection;
    return !c || c->ended;
}

/* Compares the first letter first. Each request is searched for a dozen headers that it does not
 * have, and this rejects most of them cheaply. */
static bool same_name(const char *a, const char *b)
{
    return (a[0] | 0x20) == (b[0] | 0x20) && strcasecmp(a, b) == 0;
}

const char *http_request_nth_header(const struct http_request *request, const char *name,
                                    unsigned n)
{
    const struct request *r = (const struct request *)request;
    for (size_t i = 0; i < r->head.header_count; i++)
        if (same_name(r->headers[i].name, name) && n-- == 0)
            return r->headers[i].value;
    return nullptr;
}

const char *http_request_header(const struct http_request *request, const char *name,
                                unsigned *count)
{
    const struct request *r = (const struct request *)request;
    const char *value = nullptr;
    unsigned seen = 0;
    for (size_t i = 0; i < r->head.header_count; i++)
        if (same_name(r->headers[i].name, name)) {
            if (seen++ == 0)
                value = r->headers[i].value;
            if (!count)
                break;
        }
    if (count)
        *count = seen;
    return value;
}
