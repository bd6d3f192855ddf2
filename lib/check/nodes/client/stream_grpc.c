/* A client's side of gRPC, on nghttp2. */
#include <arpa/inet.h>
#include <nghttp2/nghttp2.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/os/interpose.h"

enum { HEADERS_MAX = 16 };

static int on_header(nghttp2_session *, const nghttp2_frame *frame, const uint8_t *name, size_t,
                     const uint8_t *value, size_t, uint8_t, void *stream)
{
    struct stream *s = stream;
    if (frame->hd.stream_id != s->id)
        return 0;
    if (strcmp((const char *)name, ":status") == 0)
        s->status = (int)strtol((const char *)value, nullptr, 10);
    set_string(s->headers, (const char *)name, (const char *)value);
    return 0;
}

static int on_data(nghttp2_session *, uint8_t, int32_t id, const uint8_t *data, size_t len,
                   void *stream)
{
    struct stream *s = stream;
    return id == s->id ? buf_append(&s->body, data, len) : 0;
}

static int on_frame(nghttp2_session *, const nghttp2_frame *frame, void *stream)
{
    struct stream *s = stream;
    s->complete |= frame->hd.stream_id == s->id && has(s->headers, "grpc-status");
    return 0;
}

static int on_close(nghttp2_session *, int32_t id, uint32_t, void *stream)
{
    struct stream *s = stream;
    s->broken |= id == s->id && !s->complete;
    return 0;
}

static int on_invalid(nghttp2_session *, const nghttp2_frame *, int error, void *stream)
{
    const struct stream *s = stream;
    violated(PROMISE_PROTOCOL, ALL_KEYS, "%s has sent malformed HTTP/2: %s", s->node->host->name,
             nghttp2_strerror(error));
}

static ssize_t provide(nghttp2_session *, int32_t id, uint8_t *out, size_t size, uint32_t *flags,
                       nghttp2_data_source *, void *stream)
{
    struct stream *s = stream;
    size_t len = size < s->messages.len ? size : s->messages.len;
    if (id != s->id)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    if (len > 0)
        memcpy(out, s->messages.data, len);
    buf_consume(&s->messages, len);
    *flags = s->messages.len == 0 && !s->duplex ? NGHTTP2_DATA_FLAG_EOF : 0;
    return len > 0 || *flags ? (ssize_t)len : NGHTTP2_ERR_DEFERRED;
}

static void flush(struct stream *s)
{
    const uint8_t *data;
    for (ssize_t len; (len = nghttp2_session_mem_send(s->session, &data)) > 0;)
        buf_append(&s->output, data, (size_t)len);
}

static void open_session(struct stream *s)
{
    nghttp2_session_callbacks *callbacks;
    ASSERT(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, on_invalid);
    ASSERT(nghttp2_session_client_new(&s->session, callbacks, s) == 0);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_submit_settings(s->session, NGHTTP2_FLAG_NONE, nullptr, 0);
}

static nghttp2_nv header(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), 0};
}

void stream_write(struct stream *s, struct slice message)
{
    const uint32_t len = htonl((uint32_t)message.len);
    buf_append_byte(&s->messages, 0);
    buf_append(&s->messages, &len, sizeof(len));
    buf_append(&s->messages, message.data, message.len);
    nghttp2_session_resume_data(s->session, s->id);
    flush(s);
}

void http2_begin(struct stream *s, const struct stream_request *r)
{
    nghttp2_nv headers[HEADERS_MAX] = {
        header(":method", "POST"),
        header(":scheme", world.plan.tls ? "https" : "http"),
        header(":path", r->path),
        header(":authority", text("10.0.0.%u", r->node->host->number)),
        header("content-type", "application/grpc"),
        header("te", "trailers")};
    size_t count = 6;
    const char *name;
    json_t *value;
    json_object_foreach(r->headers, name, value)
    {
        ASSERT(count < HEADERS_MAX);
        headers[count++] = header(name, json_string_value(value));
    }
    if (!s->session)
        open_session(s);
    buf_clear(&s->messages);
    s->duplex = r->duplex;
    s->id = nghttp2_submit_request(s->session, nullptr, headers, count,
                                   &(nghttp2_data_provider){.read_callback = provide}, nullptr);
    ASSERT(s->id > 0);
    stream_write(s, r->body);
}

void http2_input(struct stream *s)
{
    s->broken |= nghttp2_session_mem_recv(s->session, s->input.data, s->input.len) < 0;
    buf_clear(&s->input);
    flush(s);
}

void stream_cancel(struct stream *s)
{
    if (!s->session || s->broken) {
        stream_close(s);
        return;
    }
    nghttp2_submit_rst_stream(s->session, NGHTTP2_FLAG_NONE, s->id, NGHTTP2_CANCEL);
    s->id = 0;
    flush(s);
    stream_advance(s, 0);
    s->complete = !s->broken && s->output.len == 0;
    if (!s->complete)
        stream_close(s);
}
