/*
 * The gateway's transport of an exchange.
 *
 * The whole body is translated before the method is called, so a bad request has no effect. A stream's
 * headers are sent with its first message, so an error before that has its own HTTP status. Each
 * message is one line in one chunk, because some clients parse each chunk by itself.
 *
 * A WebSocket is open before the method is called. Each of those lines is then a text message, and
 * requests are translated as they arrive.
 */
#include <string.h>

#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/gateway_internal.h"
#include "lib/api_etcd/transcode.h"
#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/etcd_proto.h"
#include "lib/net/http/websocket.h"
#include "lib/net/shared_port.h"

enum {
    /* Until a stream has begun, the HTTP server does not report that its client has gone. */
    LOOK_EVERY_US = 200000,
    JUDGE_US = 10000000, /* between two checks of the credentials of a duplex call */
    STEP_PAUSE_US = 500,
    FIRST_REQUEST_US = 10000000, /* for a WebSocket whose method has only one */
    BACKLOG_BYTES = 4096, /* a WebSocket is not read while more requests wait for the handler */
    QUEUED = 1,           /* the field of `requests` that holds the requests of a duplex call */
};

struct gateway_exchange {
    struct etcd_exchange x;
    struct http_request *http; /* NULL once it has been answered or lost */
    struct loop_timer *timer;  /* in a unary call, only for a large response */
    struct websocket *socket;  /* NULL unless the client has opened one */
    struct err *unreadable;    /* while it is read: why a message is refused, if the code is set */
    struct buf requests;
    struct slice undelivered; /* of a duplex call */
    uint64_t judged_us;       /* when its credentials were last checked; 0: at its beginning */
    size_t buffered;          /* bytes written since the connection last had no backlog */
    /* A large response, while it is being translated. The handler has then ended the exchange. */
    struct buf large, json;
    struct transcode_steps steps;
    bool streaming; /* the response has begun */
    bool single;    /* the stream has only one message, which is sent as a plain body */
    bool lost;      /* nothing more can reach the client */
    bool held, half_closed;
    /* While this file is calling the handler, ending the exchange does not free it. */
    bool calling, ended;
};

static struct gateway_exchange *gateway_of(struct etcd_exchange *x)
{
    return (struct gateway_exchange *)x;
}

static bool has_stream(const struct gateway_exchange *g)
{
    return etcd_method_streams(g->x.method);
}

static void exchange_free(struct gateway_exchange *g)
{
    if (g->timer)
        loop_timer_free(g->timer);
    ASSERT(g->x.api->translating_bytes >= g->large.len);
    g->x.api->translating_bytes -= g->large.len;
    buf_release(&g->large);
    buf_release(&g->json);
    buf_release(&g->steps.others);
    buf_release(&g->requests);
    websocket_free(g->socket);
    mem_free(g);
}

/* ---- responses ---- */

static struct http_request *take_http(struct gateway_exchange *g)
{
    struct http_request *r = g->http;
    g->http = nullptr;
    return r;
}

/* Replaces each line by a message of the WebSocket. */
static void frame_lines(struct gateway_exchange *g, struct buf *lines)
{
    struct buf frames;
    buf_init(&frames, 2 * (size_t)GATEWAY_RESPONSE_BYTES);
    for (const uint8_t *at = lines->data, *end; at < lines->data + lines->len; at = end + 1) {
        end = rawmemchr(at, '\n');
        websocket_send(g->socket, slice_of(at, (size_t)(end - at)), &frames);
    }
    buf_release(lines);
    *lines = frames;
}

/* Ends a stream that has begun, after the line of the error unless that is NULL. */
static void stream_close(struct gateway_exchange *g, const struct gateway_error *e)
{
    struct buf last;
    buf_init(&last, 0);
    if (e)
        gateway_error_line(e, &last);
    if (g->socket) {
        frame_lines(g, &last);
        websocket_close(g->socket, &last);
    }
    http_stream_close(take_http(g), slice_of(last.data, last.len), true);
    buf_release(&last);
}

/* Tells the client of an error, unless it has been answered or lost. */
static void fail(struct gateway_exchange *g, enum grpc_status status, const char *text)
{
    const struct gateway_error e = {.status = status, .text = text, .of_stream = has_stream(g)};
    g->lost = true;
    if (g->http && g->streaming)
        stream_close(g, &e);
    else if (g->http)
        gateway_error_reply(take_http(g), &e);
}

/* Fails a call that may have been served. The outcome of a write must then be reported as unknown. */
static void fail_served(struct gateway_exchange *g, enum grpc_status status, const char *text)
{
    const struct etcd_error_form *unknown = &etcd_errors[ETCD_TIMED_OUT];
    if (g->x.method->access & API_WRITES)
        fail(g, unknown->status, unknown->text);
    else
        fail(g, status, text);
}

static void fail_translation(struct gateway_exchange *g, const struct err *err)
{
    fail_served(g, err->code == ERR_TOO_LARGE ? GRPC_RESOURCE_EXHAUSTED : GRPC_INTERNAL, err->text);
}

static void fail_overloaded(struct gateway_exchange *g)
{
    const struct etcd_error_form *full = &etcd_errors[ETCD_TOO_MANY_REQUESTS];
    fail_served(g, full->status, full->text);
}

/* Appends a response. If that cannot be translated, fails the call and returns false. */
static bool translate(struct gateway_exchange *g, struct slice message, struct buf *out)
{
    struct err err;
    (void)buf_reserve(out, message.len + message.len / 2 + 256); /* only an estimate */
    struct json_writer *w = JSON_TO(out);
    if (has_stream(g)) {
        json_write(w, JSON_OPEN_OBJECT);
        json_name(w, slice_str("result"));
    }
    int code = transcode_to_json(message, g->x.method->response, out, &err);
    if (code == 0 && has_stream(g) && json_end_line(w) != 0)
        code = err_set(&err, ERR_TOO_LARGE, "the response is too large for JSON");
    if (code != 0)
        fail_translation(g, &err);
    return code == 0;
}

static void reply_json(struct gateway_exchange *g, struct buf *json)
{
    struct http_reply whole = {.status = 200, .body_take = true};
    if (!http_reply_fits(g->http, json->len)) {
        fail_overloaded(g);
        return;
    }
    whole.body = buf_take(json, &whole.body_len);
    http_reply(take_http(g), &whole);
}

static void reply(struct gateway_exchange *g, const struct buf *response)
{
    struct buf json;
    buf_init(&json, GATEWAY_RESPONSE_BYTES);
    if (translate(g, response ? slice_of(response->data, response->len) : slice_str(""), &json))
        reply_json(g, &json);
    buf_release(&json);
}

/* ---- large responses ---- */

static bool is_large(const struct gateway_exchange *g, const struct buf *response)
{
    return g->x.method->response == &etcd_range_response_message && response &&
           response->len > GATEWAY_STEP_BYTES;
}

static void take_step(void *exchange)
{
    struct gateway_exchange *g = exchange;
    struct err err;
    if (http_request_gone(g->http))
        fail(g, GRPC_CANCELLED, "context canceled");
    else if (!budget_allows(BUDGET_LARGE, GATEWAY_STEP_BYTES))
        fail_overloaded(g);
    else if (transcode_step(&g->steps, GATEWAY_STEP_BYTES, &g->json, &err) != 0)
        fail_translation(g, &err);
    else if (g->steps.rest.len == 0)
        reply_json(g, &g->json);
    if (g->http)
        loop_timer_at(g->timer, clock_now_us() + STEP_PAUSE_US);
    else
        exchange_free(g);
}

/* Takes the contents of `response`, unless the call fails. */
static void reply_in_steps(struct gateway_exchange *g, struct buf *response)
{
    const struct protobuf_message *m = &etcd_range_response_message;
    struct etcd_api *api = g->x.api;
    size_t len = response->len;
    if (api->translating_bytes > 0 &&
        api->translating_bytes + len > budget_scaled(GATEWAY_TRANSLATING_BYTES)) {
        fail_overloaded(g);
        return;
    }
    api->translating_bytes += len;
    g->large = *response;
    buf_init(response, 0);
    g->steps = (struct transcode_steps){
        .message = m, .bulk = &m->fields[ETCD_RANGE_KVS - 1], .rest = slice_of(g->large.data, len)};
    buf_init(&g->steps.others, len);
    buf_init(&g->json, GATEWAY_RESPONSE_BYTES);
    /* Growing would copy it in one loop iteration. Pages that stay unused cost nothing. */
    buf_reserve(&g->json, len < GATEWAY_RESPONSE_BYTES / 4 ? 4 * len : GATEWAY_RESPONSE_BYTES);
    g->timer = loop_timer_new(api->loop, take_step, g);
    loop_timer_at(g->timer, 0);
}

/* ---- streams ---- */

static void stream_ready(void *exchange)
{
    struct gateway_exchange *g = exchange;
    g->buffered = 0;
    if (!g->x.left && g->x.follower && g->x.follower->drained)
        g->x.follower->drained(&g->x);
}

static void stream_gone(void *exchange)
{
    struct gateway_exchange *g = exchange;
    g->http = nullptr;
    g->lost = true;
    etcd_left(&g->x);
}

static void socket_input(void *exchange, struct slice *input);

/* Returns whether the stream is open. */
static bool stream_begin(struct gateway_exchange *g)
{
    static const struct http_reply head = {.status = 200, .content_type = "application/json"};
    const struct http_stream stream = {.ready = stream_ready,
                                       .gone = stream_gone,
                                       .input = g->socket ? socket_input : nullptr,
                                       .self = g};
    if (g->http && !g->streaming) {
        g->streaming = g->socket ? gateway_upgrade(g->http, &stream)
                                 : http_stream_begin(g->http, &head, &stream);
        g->lost = !g->streaming;
        if (g->lost)
            g->http = nullptr;
    }
    return g->http != nullptr;
}

static void queue_lines(struct gateway_exchange *g, struct buf *lines)
{
    if (!stream_begin(g))
        return;
    if (g->socket) {
        frame_lines(g, lines);
        http_stream_queue(g->http, slice_of(lines->data, lines->len));
    } else {
        http_stream_queue_lines(g->http, slice_of(lines->data, lines->len));
    }
    /* The count stays above 0 until `drained` has been called. */
    if (g->buffered > 0 || http_stream_blocked(g->http))
        g->buffered += lines->len;
}

static void stream_write(struct gateway_exchange *g, const struct buf *response)
{
    struct buf line;
    buf_init(&line, GATEWAY_RESPONSE_BYTES);
    if (translate(g, slice_of(response->data, response->len), &line))
        queue_lines(g, &line);
    buf_release(&line);
}

static void stream_write_series(struct gateway_exchange *g, struct slice series)
{
    struct buf lines;
    buf_init(&lines, GATEWAY_RESPONSE_BYTES);
    (void)buf_reserve(&lines, 3 * series.len); /* only an estimate */
    while (series.len > 0 && translate(g, grpc_series_next(&series), &lines))
        continue;
    if (g->http)
        queue_lines(g, &lines);
    buf_release(&lines);
}

/* ---- the transport ---- */

static void transport_end(struct etcd_exchange *x, enum grpc_status status, const char *text,
                          struct buf *response)
{
    struct gateway_exchange *g = gateway_of(x);
    if (status != GRPC_OK)
        fail(g, status, text);
    else if (g->http && is_large(g, response))
        reply_in_steps(g, response);
    else if (g->http && !has_stream(g))
        reply(g, response);
    else if (stream_begin(g))
        stream_close(g, nullptr);
    if (response)
        buf_release(response);
    g->ended = true;
    if (!g->calling && g->large.len == 0)
        exchange_free(g);
}

static void transport_cut(struct etcd_exchange *x, enum grpc_status status, const char *text)
{
    fail(gateway_of(x), status, text);
}

static void transport_abort(struct etcd_exchange *x)
{
    struct gateway_exchange *g = gateway_of(x);
    if (g->http && g->streaming)
        http_stream_abort(take_http(g));
}

static void transport_send(struct etcd_exchange *x, struct buf *response)
{
    struct gateway_exchange *g = gateway_of(x);
    if (g->http && g->single)
        reply(g, response);
    else if (g->http)
        stream_write(g, response);
    buf_release(response);
    if (g->lost)
        loop_timer_at(g->timer, 0);
}

static void transport_send_series(struct etcd_exchange *x, struct slice series)
{
    struct gateway_exchange *g = gateway_of(x);
    if (g->http)
        stream_write_series(g, series);
    if (g->lost)
        loop_timer_at(g->timer, 0);
}

static size_t transport_buffered(const struct etcd_exchange *x)
{
    return ((const struct gateway_exchange *)x)->buffered;
}

static void transport_hold(struct etcd_exchange *x, bool held)
{
    struct gateway_exchange *g = gateway_of(x);
    if (g->held && !held && !g->half_closed)
        loop_timer_at(g->timer, 0);
    g->held = held;
}

/* A client that has closed its side may still await a reply, but it is not waited for at length. */
static bool transport_gone(const struct etcd_exchange *x)
{
    const struct gateway_exchange *g = (const struct gateway_exchange *)x;
    if (!g->http || g->streaming)
        return g->lost;
    return x->method->shape == ETCD_UNARY || g->single ? http_request_gone(g->http)
                                                       : http_request_ended(g->http);
}

static const struct etcd_transport transport = {.end = transport_end,
                                                .cut = transport_cut,
                                                .abort = transport_abort,
                                                .send = transport_send,
                                                .send_series = transport_send_series,
                                                .buffered = transport_buffered,
                                                .hold = transport_hold,
                                                .gone = transport_gone,
                                                .json = true};

/* ---- requests ---- */

/* The requests of a body end with it, whereas a WebSocket may always bring more. */
static void deliver(struct gateway_exchange *g)
{
    struct etcd_exchange *x = &g->x;
    while (!g->ended && !x->left && !g->lost && !g->held && !g->half_closed) {
        struct slice request;
        if (protobuf_next(&g->undelivered, QUEUED, &request)) {
            if (x->follower->request)
                x->follower->request(x, request);
        } else if (g->socket) {
            return;
        } else {
            g->half_closed = true;
            if (x->follower->half_closed)
                x->follower->half_closed(x);
        }
    }
}

static void dispatch_first(struct etcd_exchange *x, struct slice request)
{
    gateway_of(x)->half_closed = true;
    x->follower = nullptr;
    etcd_dispatch(x, request);
}

static void left_before_first(struct etcd_exchange *x)
{
    etcd_reply(x, nullptr);
}

/* For a method that takes one request, these callbacks await it on a WebSocket, and then start the handler. */
static const struct etcd_follower first_request = {.request = dispatch_first,
                                                   .left = left_before_first};

static uint64_t deadline_us(const struct etcd_exchange *x)
{
    if (x->timeout_ms > 0 &&
        (x->follower != &first_request || x->timeout_ms * 1000 < FIRST_REQUEST_US))
        return x->received_us + x->timeout_ms * 1000;
    return x->follower == &first_request ? x->received_us + FIRST_REQUEST_US : UINT64_MAX;
}

static uint64_t next_judged_us(const struct gateway_exchange *g)
{
    if (g->x.method->shape != ETCD_DUPLEX)
        return UINT64_MAX;
    return (g->judged_us > 0 ? g->judged_us : g->x.received_us) + JUDGE_US;
}

static bool is_admitted(struct gateway_exchange *g, uint64_t now_us)
{
    if (now_us < next_judged_us(g))
        return true;
    g->judged_us = now_us;
    return etcd_admitted(&g->x);
}

/* Continues a call that is not unary. This is also the timer's callback. */
static void attend(void *exchange)
{
    struct gateway_exchange *g = exchange;
    uint64_t now_us = loop_now_us(g->x.api->loop);
    g->calling = true;
    if (g->x.method->shape == ETCD_DUPLEX || g->socket)
        deliver(g);
    uint64_t due_us = deadline_us(&g->x);
    if (!g->ended && !g->x.left && transport_gone(&g->x)) {
        fail(g, GRPC_CANCELLED, "context canceled");
        etcd_left(&g->x);
    } else if (!g->ended && !g->x.left && now_us >= due_us) {
        fail(g, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
        etcd_left(&g->x);
    } else if (!g->ended && !g->x.left && !is_admitted(g, now_us)) {
        fail(g, GRPC_UNAVAILABLE, "the stream has no valid credentials");
        etcd_left(&g->x);
    }
    g->calling = false;
    if (g->ended) {
        exchange_free(g);
        return;
    }
    if (g->half_closed || g->undelivered.len == 0) {
        buf_release(&g->requests);
        g->undelivered = slice_str("");
    }
    if (g->socket && g->http && g->undelivered.len <= BACKLOG_BYTES)
        http_stream_resume(g->http);
    if (due_us > next_judged_us(g))
        due_us = next_judged_us(g);
    if (!g->streaming && due_us > now_us + LOOK_EVERY_US)
        due_us = now_us + LOOK_EVERY_US;
    if (g->http && due_us != UINT64_MAX)
        loop_timer_at(g->timer, due_us);
}

/* Appends the requests in `body` to the undelivered ones. Returns their number, or an error. */
static int queue_requests(struct gateway_exchange *g, struct slice body, struct err *err)
{
    int count = 0;
    for (; !transcode_at_end(body); count++) {
        size_t mark;
        if (count == GATEWAY_REQUESTS_MAX)
            return err_set(err, ERR_BAD_REQUEST, "the body has more than %d requests",
                           GATEWAY_REQUESTS_MAX);
        if (protobuf_open(QUEUED, &mark, &g->requests) != 0)
            return ERR_TOO_LARGE;
        int code = transcode_from_json(&body, g->x.method->request, &g->requests, err);
        if (code != 0)
            return code;
        protobuf_close(mark, &g->requests);
    }
    g->undelivered = slice_of(g->requests.data, g->requests.len);
    return count;
}

static int read_several(struct gateway_exchange *g, struct slice body, struct err *err)
{
    int count = queue_requests(g, body, err);
    /* A stream would end the connection, and clients renew their leases every few seconds. */
    g->single = count == 1 && g->x.method->request == &etcd_lease_keep_alive_request_message;
    return count < 0 ? count : 0;
}

/* An empty body stands for a message without fields. */
static int read_one(struct gateway_exchange *g, struct slice body, struct err *err)
{
    if (transcode_at_end(body))
        return 0;
    int code = transcode_from_json(&body, g->x.method->request, &g->requests, err);
    if (code == 0 && !transcode_at_end(body))
        return err_set(err, ERR_BAD_REQUEST, "invalid JSON: unexpected text after the object");
    return code;
}

static int read_timeout(struct gateway_exchange *g, struct err *err)
{
    const char *text = http_request_header(g->http, "Grpc-Timeout", nullptr);
    if (!text || !text[0])
        return 0;
    g->x.timeout_ms = (grpc_timeout_us(text, strlen(text)) + 999) / 1000;
    if (g->x.timeout_ms == 0)
        return err_set(err, ERR_BAD_REQUEST, "Grpc-Timeout is not a duration such as 5S or 100m");
    return 0;
}

/* A body is parsed in one piece, and values cost far more than bytes. Strings need no care here, because
 * the long ones are base64. */
static int count_values(const struct gateway_exchange *g, struct err *err)
{
    const struct slice body = g->http->body;
    const size_t ops = http_request_throttled(g->http) ? 0 : g->x.api->settings.txn_ops;
    const size_t most =
        GATEWAY_VALUES_MAX * (ops > TXN_STEPS_MAX ? ops : TXN_STEPS_MAX) / TXN_STEPS_MAX;
    size_t count = 0;
    if (body.len <= most)
        return 0;
    for (size_t i = 0; i < body.len; i++)
        count += body.data[i] == ',' || body.data[i] == '[' || body.data[i] == '{';
    if (count > most)
        return err_set(err, ERR_BAD_REQUEST, "the body has more than %zu JSON values", most);
    return 0;
}

/* Refuses the request and returns false if its deadline or its body is not acceptable. */
static bool read_request(struct gateway_exchange *g)
{
    const struct etcd_method *method = g->x.method;
    struct err err;
    int code = read_timeout(g, &err);
    buf_init(&g->requests, g->x.api->message_bytes);
    if (code == 0)
        code = count_values(g, &err);
    if (code == 0 && method->serve && method->shape == ETCD_DUPLEX)
        code = read_several(g, g->http->body, &err);
    else if (code == 0 && method->serve)
        code = read_one(g, g->http->body, &err);
    if (code == 0)
        return true;
    struct gateway_error e = {.status = GRPC_INVALID_ARGUMENT, .text = err.text};
    if (code == ERR_TOO_LARGE) {
        e.status = GRPC_RESOURCE_EXHAUSTED;
        err_set(&err, code, "grpc: received message larger than max (%zu)",
                g->x.api->message_bytes);
    }
    etcd_count(g->x.api, method, e.status);
    gateway_error_reply(g->http, &e);
    return false;
}

/* ---- the input of a WebSocket ---- */

static void message_arrives(void *exchange, struct slice message)
{
    struct gateway_exchange *g = exchange;
    if (g->unreadable->code != 0 || g->half_closed)
        return;
    buf_consume(&g->requests, g->requests.len - g->undelivered.len);
    if (queue_requests(g, message, g->unreadable) == ERR_TOO_LARGE)
        err_set(g->unreadable, ERR_TOO_LARGE, "too many requests are waiting");
}

/* The server does not see the part of a message that has arrived, so its memory is checked here. */
static void socket_input(void *exchange, struct slice *input)
{
    const struct etcd_error_form *full = &etcd_errors[ETCD_TOO_MANY_REQUESTS];
    struct gateway_exchange *g = exchange;
    struct err err = {};
    struct buf frames;
    if (input->len == 0 || g->undelivered.len > BACKLOG_BYTES)
        return;
    buf_init(&frames, GATEWAY_RESPONSE_BYTES);
    g->unreadable = &err;
    websocket_read(g->socket, input, &frames);
    g->unreadable = nullptr;
    http_stream_queue(g->http, slice_of(frames.data, frames.len));
    buf_release(&frames);
    if (websocket_closed(g->socket))
        fail(g, GRPC_CANCELLED, "context canceled");
    else if (err.code != 0)
        fail(g, GRPC_INVALID_ARGUMENT, err.text);
    else if (websocket_pending(g->socket) > BACKLOG_BYTES && !budget_allows(BUDGET_ORDINARY, 0))
        fail(g, full->status, full->text);
    attend(g);
}

/* Returns false if the client has gone. */
static bool socket_open(struct gateway_exchange *g)
{
    g->socket = websocket_new(GATEWAY_MESSAGE_BYTES, message_arrives, g);
    if (g->x.method->shape != ETCD_DUPLEX)
        g->x.follower = &first_request;
    return stream_begin(g);
}

/* ---- calls ---- */

/* Refuses a call that is not unary if it would take a connection that must stay free, and then returns true. */
static bool crowded_out(struct etcd_api *api, const struct etcd_method *method,
                        struct http_request *r)
{
    const enum occupant who = etcd_method_occupant(method);
    /* Without a WebSocket, renewals end with those in the request's body. */
    if (method->shape == ETCD_UNARY || (who == OCCUPANT_RENEWALS && !gateway_wants_socket(r)) ||
        shared_port_admits(api->port, who, true))
        return false;
    etcd_count(api, method, GRPC_UNAVAILABLE);
    gateway_error_reply(r, &(struct gateway_error){.status = GRPC_UNAVAILABLE,
                                                   .text = OCCUPANCY_REFUSAL,
                                                   .of_stream = etcd_method_streams(method),
                                                   .close = true});
    return true;
}

void gateway_call(struct etcd_api *api, const struct etcd_method *method, struct http_request *r)
{
    if (crowded_out(api, method, r))
        return;
    const char *leader = http_request_header(r, "Grpc-Metadata-Hasleader", nullptr);
    struct gateway_exchange *g = mem_zalloc(sizeof(*g));
    g->x = (struct etcd_exchange){.api = api,
                                  .method = method,
                                  .transport = &transport,
                                  .received_us = r->received_us,
                                  .needs_leader = leader && strcmp(leader, "true") == 0};
    g->http = r;
    r->user = g;
    if (!read_request(g)) {
        exchange_free(g);
        return;
    }
    const struct server_visitor visitor = {
        .port = r->port, .encrypted = r->encrypted, .peer = r->peer, .address = r->address};
    etcd_identify(&g->x, &visitor, gateway_proof(r, &(struct gateway_proof){{}}));
    struct slice request = slice_of(g->requests.data, g->requests.len);
    if (method->shape == ETCD_DUPLEX || request.len == 0)
        request = slice_str("");
    if (method->shape == ETCD_UNARY) {
        etcd_dispatch(&g->x, request);
        return;
    }
    http_request_drop_body(r);
    g->timer = loop_timer_new(api->loop, attend, g);
    g->calling = true;
    if (gateway_wants_socket(r) && !socket_open(g))
        etcd_fail(&g->x, GRPC_CANCELLED, "context canceled");
    else if (g->x.follower)
        etcd_await_request(&g->x);
    else
        etcd_dispatch(&g->x, request);
    attend(g);
}

void gateway_abandon(struct http_request *r)
{
    const struct etcd_error_form *stopped = &etcd_errors[ETCD_STOPPED];
    struct gateway_exchange *g = r->user;
    fail_served(g, stopped->status, stopped->text);
    if (g->ended)
        exchange_free(g);
    else if (g->x.method->shape != ETCD_UNARY)
        etcd_left(&g->x);
}
