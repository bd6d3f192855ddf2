/* Handles incoming frames, and passes a call to the handler when its request is complete. */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/limit_hit.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/grpc_server_internal.h"

const char grpc_request_late[] = "timed out waiting for the rest of the request";

bool grpc_count_in(struct grpc_stream *s)
{
    bool fits = intake_fits(&s->server->intake, s->sender, s->in_counted, s->in.len);
    intake_count(&s->server->intake, s->sender, &s->in_counted, s->in.len);
    return fits;
}

uint32_t grpc_prefix_length(const uint8_t *prefix)
{
    uint32_t len;
    memcpy(&len, prefix + 1, sizeof(len));
    return ntohl(len);
}

/* Describes a message that is too large, in the wording of gRPC's Go library, which some clients of
 * etcd look for. */
const char *grpc_too_large(const struct grpc_stream *s, const uint8_t *prefix,
                           char out[TOO_LARGE_BYTES])
{
    limit_hit(HIT_REQUEST_SIZE);
    snprintf(out, TOO_LARGE_BYTES, "grpc: received message larger than max (%u vs. %zu)",
             grpc_prefix_length(prefix), s->server->options.message_max);
    return out;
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
    /* REFUSED_STREAM lets the client repeat the call. */
    if (c->server->pending >= CALLS_MAX || !budget_allows(BUDGET_VITAL, 0)) {
        if (c->server->pending < CALLS_MAX)
            limit_hit(HIT_REQUEST_MEMORY);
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
    s->call.port = connection_port(c->connection);
    s->call.encrypted = connection_encrypted(c->connection);
    s->call.peer = connection_peer(c->connection);
    connection_address(c->connection, s->call.address);
    s->due_us = s->call.received_us + QUIET_US;
    buf_init(&s->in, PREFIX_BYTES + c->server->options.message_max);
    buf_init(&s->out, 0);
    TAILQ_INSERT_TAIL(&c->streams, s, link);
    c->server->pending++;
    grpc_used(c);
    nghttp2_session_set_stream_user_data(session, s->id, s);
    return 0;
}

uint64_t grpc_timeout_us(const char *text, size_t len)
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

static enum grpc_encoding encoding_of(const uint8_t *name, size_t len)
{
    if (is_name(name, len, "identity"))
        return ENCODING_IDENTITY;
    return is_name(name, len, "gzip") ? ENCODING_GZIP : ENCODING_UNKNOWN;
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

static void keep_metadata(struct grpc_stream *s, struct slice name, struct slice value)
{
    const char *const *names = s->server->options.metadata;
    for (size_t i = 0; i < GRPC_METADATA_MAX && names[i]; i++) {
        if (s->call.metadata[i] || !is_name(name.data, name.len, names[i]))
            continue;
        if (value.len > GRPC_METADATA_BYTES)
            grpc_refuse(s, GRPC_RESOURCE_EXHAUSTED, "a value of the metadata is too long");
        else
            s->call.metadata[i] = mem_strdup((const char *)value.data);
    }
}

static void keep_credentials(struct grpc_stream *s, char **kept, struct slice value)
{
    if (value.len > GRPC_METADATA_BYTES)
        grpc_refuse(s, GRPC_RESOURCE_EXHAUSTED, "a value of the metadata is too long");
    else if (*kept)
        explicit_bzero(*kept, strlen(*kept));
    else
        *kept = mem_strdup((const char *)value.data);
}

/* Handles one header of a request. nghttp2 ends both the name and the value with a NUL. */
static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t, void *)
{
    struct grpc_stream *s = stream_of(session, frame->hd.stream_id);
    if (!s || s->refused || frame->headers.cat != NGHTTP2_HCAT_REQUEST) /* gRPC sends no trailers */
        return 0;
    s->headers += name_len + value_len + 32;
    if (s->headers > HEADERS_BYTES) {
        grpc_refuse(s, GRPC_RESOURCE_EXHAUSTED, "too many headers");
    } else if (!nghttp2_check_header_name(name, name_len)) {
        grpc_refuse(s, GRPC_INVALID_ARGUMENT, "the name of a header is not a token in lower case");
    } else if (!nghttp2_check_header_value(value, value_len)) {
        grpc_refuse(s, GRPC_INVALID_ARGUMENT, "a header contains a control character");
    } else if (is_name(name, name_len, ":path")) {
        if (s->method[0])
            grpc_refuse(s, GRPC_INVALID_ARGUMENT, ":path is given more than once");
        else if (value_len < sizeof(s->method))
            memcpy(s->method, value, value_len);
    } else if (is_name(name, name_len, ":method")) {
        s->post = is_name(value, value_len, "POST");
    } else if (is_name(name, name_len, "content-type")) {
        s->grpc = is_protobuf((const char *)value);
    } else if (is_name(name, name_len, "grpc-encoding")) {
        s->encoding = encoding_of(value, value_len);
    } else if (is_name(name, name_len, "raftkv-cluster")) {
        if (s->call.cluster)
            grpc_refuse(s, GRPC_INVALID_ARGUMENT, "raftkv-cluster is given more than once");
        snprintf(s->cluster, sizeof(s->cluster), "%s", (const char *)value);
        s->call.cluster = s->cluster;
    } else if (is_name(name, name_len, "authorization")) {
        keep_credentials(s, &s->call.authorization, slice_of(value, value_len));
    } else if (is_name(name, name_len, "token")) {
        keep_credentials(s, &s->call.token, slice_of(value, value_len));
    } else if (names_session(name, name_len)) {
        grpc_refuse(
            s, GRPC_INVALID_ARGUMENT,
            "a session is not read from metadata: set the fields client and seq of the message");
    } else if (is_name(name, name_len, "raftkv-if") || is_name(name, name_len, "raftkv-since")) {
        grpc_refuse(s, GRPC_INVALID_ARGUMENT,
                    "raftkv-if and raftkv-since are not read: set the fields fences and since of "
                    "the message");
    } else if (is_name(name, name_len, "grpc-timeout")) {
        s->call.timeout_us = grpc_timeout_us((const char *)value, value_len);
        if (s->call.timeout_us == 0)
            grpc_refuse(s, GRPC_INVALID_ARGUMENT, "grpc-timeout is not a valid duration");
    } else {
        keep_metadata(s, slice_of(name, name_len), slice_of(value, value_len));
    }
    return 0;
}

/* Returns false if the call was refused. */
static bool passes_screen(struct grpc_stream *s)
{
    struct err err;
    if (s->in.len < PREFIX_BYTES)
        return true;
    enum grpc_status status =
        grpc_screen(s, s->in.len - PREFIX_BYTES, grpc_prefix_length(s->in.data), &err);
    if (status != GRPC_OK)
        grpc_refuse(s, status, err.text);
    return status == GRPC_OK;
}

static void gather(struct grpc_stream *s, struct slice bytes)
{
    char text[TOO_LARGE_BYTES];
    if (buf_append(&s->in, bytes.data, bytes.len) != 0) {
        bool announced = s->in.len >= PREFIX_BYTES &&
                         grpc_prefix_length(s->in.data) > s->server->options.message_max;
        grpc_refuse(s, GRPC_RESOURCE_EXHAUSTED,
                    announced ? grpc_too_large(s, s->in.data, text) : "the message is too large");
        return;
    }
    grpc_admit_piece(s, bytes.len);
    if (s->sender != SENDER_STRANGER)
        grpc_pace(s, s->in.len);
    if (passes_screen(s) && (!grpc_count_in(s) || !grpc_has_memory(s)))
        grpc_refuse(s, GRPC_UNAVAILABLE, intake_too_much);
}

/* Handles a piece of a request's body. The connection's window is always renewed, so that a held
 * call does not hold up the others. */
static int on_data(nghttp2_session *session, uint8_t, int32_t id, const uint8_t *data, size_t len,
                   void *)
{
    struct grpc_stream *s = stream_of(session, id);
    nghttp2_session_consume_connection(session, len);
    if (s && s->duplex && !s->answered) {
        grpc_duplex_data(s, slice_of(data, len));
        return 0;
    }
    nghttp2_session_consume_stream(session, id, len);
    if (s && !s->handed)
        gather(s, slice_of(data, len));
    return 0;
}

/* Unsupported calls are refused as soon as their headers arrive, because a streaming client
 * may not end its request until it gets a response. */
static void headers_ended(struct grpc_stream *s)
{
    const struct grpc_server_options *o = &s->server->options;
    s->foreign = !s->post || !s->grpc;
    if (s->foreign && o->shared)
        grpc_refuse(
            s, GRPC_UNIMPLEMENTED,
            "over HTTP/2, this port accepts only gRPC with protobuf messages; use HTTP/1.1");
    else if (s->foreign)
        grpc_refuse(s, GRPC_UNIMPLEMENTED,
                    "this port accepts only gRPC with protobuf messages (POST, application/grpc)");
    else if (o->has && !o->has(s->method))
        grpc_refuse(s, GRPC_UNIMPLEMENTED, "there is no such method");
    else if (!s->refused && grpc_admit(s) && o->streams && o->streams(s->method))
        grpc_duplex_begin(s);
}

void grpc_hand_over(struct grpc_stream *s)
{
    size_t start = PREFIX_BYTES;
    if (s->in.data[0] != 0) {
        struct buf inflated;
        struct err err;
        buf_init(&inflated, 0);
        enum grpc_status status = grpc_inflate(s, s->in.data, &inflated, &err);
        if (status != GRPC_OK)
            grpc_refuse(s, status, err.text);
        if (status != GRPC_OK || s->awaits_inflater)
            return;
        buf_release(&s->in);
        s->in = inflated;
        start = 0;
        grpc_count_in(s); /* grpc_inflate has checked the limit */
    } else if (!grpc_has_turn(s, s->in.len)) {
        return;
    }
    if (!grpc_has_memory(s) || !budget_allows_message(s->in.len, INTAKE_COPIES * s->in.len)) {
        grpc_refuse_for_memory(s);
        return;
    }
    s->handed = true;
    s->call.message = slice_of(s->in.data + start, s->in.len - start);
    s->server->options.handle(s->server->options.self, &s->call);
}

/* Unless its requests are streamed, a call has exactly one. */
static void request_ended(struct grpc_stream *s)
{
    s->ended = true;
    if (s->duplex)
        grpc_duplex_deliver(s);
    if (s->handed)
        return;
    if (s->in.len < PREFIX_BYTES)
        grpc_refuse(s, GRPC_INVALID_ARGUMENT, "the request has no message");
    else if (grpc_prefix_length(s->in.data) != s->in.len - PREFIX_BYTES)
        grpc_refuse(s, GRPC_INVALID_ARGUMENT, "the request must have exactly one complete message");
    else
        grpc_hand_over(s);
}

/* Sends GOAWAY. With any other code than NO_ERROR, grpc-js would end the calls that are still
 * open. */
void grpc_leave(struct grpc_connection *c)
{
    if (c->leaving)
        return;
    c->leaving = true;
    nghttp2_submit_goaway(c->session, NGHTTP2_FLAG_NONE,
                          nghttp2_session_get_last_proc_stream_id(c->session), NGHTTP2_NO_ERROR,
                          nullptr, 0);
    grpc_mark(c);
}

static void count_reset(struct grpc_connection *c)
{
    uint64_t now_us = loop_now_us(c->server->loop);
    c->resets_us = (c->resets_us > now_us ? c->resets_us : now_us) + 1000000 / RESETS_RATE;
    if (c->resets_us > now_us + (uint64_t)RESETS_BURST * (1000000 / RESETS_RATE))
        grpc_leave(c);
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct grpc_connection *c = user;
    c->spoken = true;
    if (frame->hd.type != NGHTTP2_DATA && frame->hd.type != NGHTTP2_HEADERS)
        return 0;
    struct grpc_stream *s = stream_of(session, frame->hd.stream_id);
    if (s && frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST)
        headers_ended(s);
    if (s && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
        request_ended(s);
    return 0;
}

/* If a call was answered before its request was complete, resets the stream to stop the rest. */
static int on_sent(nghttp2_session *session, const nghttp2_frame *frame, void *)
{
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
    nghttp2_session_set_stream_user_data(session, id, nullptr);
    /* Count streams that end abnormally instead of RST_STREAM frames. Some clients reset every
     * call after it has ended, and nghttp2 itself resets a stream after a client's protocol
     * error. A stream that has lasted a while is normally ended by a reset, and is no flood. */
    bool lasted = s->lasting && loop_now_us(c->server->loop) > s->call.received_us + LOOK_US;
    if ((code != NGHTTP2_NO_ERROR || !s->told) && !lasted)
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
