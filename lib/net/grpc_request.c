/* Handles incoming frames, and passes a call to the handler when its request is complete. */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/grpc_server_internal.h"

static void count_in(struct grpc_stream *s)
{
    s->server->body_bytes += s->in.len - s->in_counted;
    s->in_counted = s->in.len;
}

static struct grpc_stream *stream_of(nghttp2_session *session, int32_t id)
{
    return nghttp2_session_get_stream_user_data(session, id);
}

static int on_begin(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct grpc_connection *c = user;
    if (frame->hd.type != NGHTTP2_HEADERS || frame->headers.cat != NGHTTP2_HCAT_REQUEST)
        return 0;
    if (c->leaving) /* the GOAWAY frame tells the client that this call was not executed */
        return 0;
    if (c->server->pending >= CALLS_MAX) { /* REFUSED_STREAM lets the client repeat the call */
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                  NGHTTP2_REFUSED_STREAM);
        return 0;
    }
    struct grpc_stream *s = mem_zalloc(sizeof(*s));
    s->server = c->server;
    s->connection = c;
    s->id = frame->hd.stream_id;
    s->call.method = s->method;
    s->call.received_us = loop_now_us(c->server->loop);
    s->call.encrypted = connection_encrypted(c->connection);
    s->call.peer = connection_peer(c->connection);
    s->due_us = s->call.received_us + QUIET_US;
    buf_init(&s->in, PREFIX_BYTES + c->server->options.message_max);
    buf_init(&s->out, 0);
    TAILQ_INSERT_TAIL(&c->streams, s, link);
    c->server->pending++;
    grpc_used(c);
    nghttp2_session_set_stream_user_data(session, s->id, s);
    return 0;
}

/* Parses a grpc-timeout such as "100m": at most eight digits and a unit. Returns 0 if it is
 * invalid. */
static uint64_t timeout_of(const char *text, size_t len)
{
    static const struct {
        char unit;
        uint64_t us;
    } units[] = {{'H', 3600000000}, {'M', 60000000}, {'S', 1000000}, {'m', 1000}, {'u', 1}};
    uint64_t number = 0;
    for (size_t i = 0; i + 1 < len && i < 9; i++) {
        if (text[i] < '0' || text[i] > '9')
            return 0;
        number = number * 10 + (uint64_t)(text[i] - '0');
    }
    if (len < 2 || len > 9)
        return 0;
    if (text[len - 1] == 'n')
        return number / 1000 + 1;
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        if (units[i].unit == text[len - 1])
            return number ? number * units[i].us : 1;
    return 0;
}

static bool is_name(const uint8_t *name, size_t len, const char *wanted)
{
    return len == strlen(wanted) && memcmp(name, wanted, len) == 0;
}

/* Another subtype, such as +json, names another encoding of the messages. */
static bool is_protobuf(const char *content_type)
{
    static const char *const types[] = {"application/grpc", "application/grpc+proto",
                                        "application/grpc+protobuf"};
    size_t len = strcspn(content_type, "; \t");
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (is_name((const uint8_t *)content_type, len, types[i]))
            return true;
    return false;
}

/* In gRPC, a session is given in fields of the message. If these headers of the HTTP API were
 * ignored, a client that relies on them would have a repeated write applied twice. */
static bool names_session(const uint8_t *name, size_t len)
{
    return is_name(name, len, "raftkv-client") || is_name(name, len, "raftkv-seq");
}

/* nghttp2 ends both the name and the value with a NUL. */
static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *user)
{
    struct grpc_stream *s = stream_of(session, frame->hd.stream_id);
    (void)flags;
    (void)user;
    if (!s || s->refused)
        return 0;
    s->headers += name_len + value_len + 32;
    if (s->headers > HEADERS_BYTES) {
        grpc_refuse(s, GRPC_RESOURCE_EXHAUSTED, "too many headers");
    } else if (is_name(name, name_len, ":path")) {
        if (value_len < sizeof(s->method))
            memcpy(s->method, value, value_len);
    } else if (is_name(name, name_len, ":method")) {
        s->post = is_name(value, value_len, "POST");
    } else if (is_name(name, name_len, "content-type")) {
        s->grpc = is_protobuf((const char *)value);
    } else if (is_name(name, name_len, "grpc-encoding")) {
        s->encoded = !is_name(value, value_len, "identity");
    } else if (is_name(name, name_len, "raftkv-cluster")) {
        if (s->call.cluster)
            grpc_refuse(s, GRPC_INVALID_ARGUMENT, "raftkv-cluster is given more than once");
        snprintf(s->cluster, sizeof(s->cluster), "%s", (const char *)value);
        s->call.cluster = s->cluster;
    } else if (names_session(name, name_len)) {
        grpc_refuse(
            s, GRPC_INVALID_ARGUMENT,
            "a session is not read from metadata: set the fields client and seq of the message");
    } else if (is_name(name, name_len, "raftkv-if") || is_name(name, name_len, "raftkv-since")) {
        grpc_refuse(s, GRPC_INVALID_ARGUMENT,
                    "raftkv-if and raftkv-since are not read: set the fields fences and since of "
                    "the message");
    } else if (is_name(name, name_len, "grpc-timeout")) {
        s->call.timeout_us = timeout_of((const char *)value, value_len);
        if (s->call.timeout_us == 0)
            grpc_refuse(s, GRPC_INVALID_ARGUMENT, "grpc-timeout is not a valid duration");
    }
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data,
                   size_t len, void *user)
{
    struct grpc_stream *s = stream_of(session, id);
    (void)flags;
    (void)user;
    if (!s || s->refused || s->handed)
        return 0;
    if (buf_append(&s->in, data, len) != 0) {
        grpc_refuse(s, GRPC_RESOURCE_EXHAUSTED, "the message is too large");
        return 0;
    }
    count_in(s);
    grpc_pace(s, s->in.len);
    if (s->in.len >= SMALL_BYTES && s->server->body_bytes > BODIES_BYTES)
        grpc_refuse(s, GRPC_UNAVAILABLE,
                    "this node is receiving too much request data; try again later");
    return 0;
}

/* Unsupported calls are refused as soon as their headers arrive, because a streaming client,
 * such as one for reflection, does not end its request until it gets a response. */
static void headers_ended(struct grpc_stream *s)
{
    s->foreign = !s->post || !s->grpc;
    if (s->foreign)
        grpc_refuse(s, GRPC_UNIMPLEMENTED,
                    "this port accepts only gRPC with protobuf messages (POST, application/grpc)");
    else if (!s->server->options.has(s->method))
        grpc_refuse(s, GRPC_UNIMPLEMENTED, "there is no such method");
}

/* Every method of this server takes exactly one request message. */
static void request_ended(struct grpc_stream *s)
{
    uint32_t len;
    s->ended = true;
    if (s->refused)
        return;
    if (s->in.len < PREFIX_BYTES) {
        grpc_refuse(s, GRPC_INVALID_ARGUMENT, "the request has no message");
        return;
    }
    memcpy(&len, s->in.data + 1, sizeof(len));
    s->encoded |= s->in.data[0] != 0;
    if (s->in.data[0] != 0)
        grpc_refuse(s, GRPC_UNIMPLEMENTED, "compressed messages are not supported");
    else if (ntohl(len) != s->in.len - PREFIX_BYTES)
        grpc_refuse(s, GRPC_INVALID_ARGUMENT, "the request must have exactly one complete message");
    if (s->refused)
        return;
    s->handed = true;
    s->call.message = slice_of(s->in.data + PREFIX_BYTES, s->in.len - PREFIX_BYTES);
    s->server->options.handle(s->server->options.self, &s->call);
}

void grpc_leave(struct grpc_connection *c, uint32_t why)
{
    if (c->leaving)
        return;
    c->leaving = true;
    nghttp2_submit_goaway(c->session, NGHTTP2_FLAG_NONE,
                          nghttp2_session_get_last_proc_stream_id(c->session), why, NULL, 0);
    grpc_mark(c);
}

static void count_reset(struct grpc_connection *c)
{
    uint64_t now_us = loop_now_us(c->server->loop);
    c->resets_us = (c->resets_us > now_us ? c->resets_us : now_us) + 1000000 / RESETS_RATE;
    if (c->resets_us > now_us + (uint64_t)RESETS_BURST * (1000000 / RESETS_RATE))
        grpc_leave(c, NGHTTP2_ENHANCE_YOUR_CALM);
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct grpc_connection *c = user;
    c->spoken = true;
    if (frame->hd.type != NGHTTP2_DATA && frame->hd.type != NGHTTP2_HEADERS)
        return 0;
    struct grpc_stream *s = stream_of(session, frame->hd.stream_id);
    if (s && frame->hd.type == NGHTTP2_HEADERS)
        headers_ended(s);
    if (s && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
        request_ended(s);
    return 0;
}

/* If a call was answered before its request was complete, resets the stream to stop the rest. */
static int on_sent(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    (void)user;
    if (frame->hd.type != NGHTTP2_HEADERS || !(frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
        return 0;
    struct grpc_stream *s = stream_of(session, frame->hd.stream_id);
    if (!s)
        return 0;
    s->told = true;
    if (!s->ended)
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, s->id, NGHTTP2_NO_ERROR);
    return 0;
}

static int on_close(nghttp2_session *session, int32_t id, uint32_t code, void *user)
{
    struct grpc_connection *c = user;
    struct grpc_stream *s = stream_of(session, id);
    if (!s)
        return 0;
    nghttp2_session_set_stream_user_data(session, id, NULL);
    /* Count streams that end abnormally instead of RST_STREAM frames. Some clients reset every
     * call after it has ended, and nghttp2 itself resets a stream after a client's protocol
     * error. */
    if (code != NGHTTP2_NO_ERROR || !s->told)
        count_reset(c);
    grpc_used(c);
    grpc_stream_leave(s);
    return 0;
}

void grpc_frames(nghttp2_session_callbacks *callbacks)
{
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
}
