#include "lib/net/grpc/h2_client.h"

#include <nghttp2/nghttp2.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/url.h"

/* The flow control window can be large: the caller reads only when it wants more, so TCP bounds the
 * data that waits for it. */
enum { WINDOW_BYTES = 32 << 20, PSEUDO_HEADERS = 4 };

struct h2_client {
    nghttp2_session *session;
    struct h2_receiver receiver;
    int32_t stream;
    enum h2_state state;
    struct slice unsent; /* of the request's body */
    bool sends_body, is_broken;
};

static int on_header(nghttp2_session *, const nghttp2_frame *frame, const uint8_t *name, size_t,
                     const uint8_t *value, size_t, uint8_t, void *client)
{
    const struct h2_client *h = client;
    if (frame->hd.stream_id == h->stream && h->state == H2_OPEN)
        h->receiver.header(h->receiver.self, (const char *)name, (const char *)value);
    return 0;
}

static int on_data(nghttp2_session *, uint8_t, int32_t stream, const uint8_t *data, size_t len,
                   void *client)
{
    const struct h2_client *h = client;
    return stream != h->stream || h->state != H2_OPEN ||
                   h->receiver.body(h->receiver.self, slice_of(data, len))
               ? 0
               : NGHTTP2_ERR_CALLBACK_FAILURE;
}

/* Completes the request at the end of its reply, and stops sending the body. A server may end its
 * reply before it has the whole request. */
static int on_frame(nghttp2_session *, const nghttp2_frame *frame, void *client)
{
    struct h2_client *h = client;
    if (frame->hd.stream_id == h->stream && h->state == H2_OPEN &&
        (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
        frame->hd.flags & NGHTTP2_FLAG_END_STREAM) {
        h->state = H2_COMPLETE;
        h->sends_body = false;
    }
    return 0;
}

static int on_close(nghttp2_session *, int32_t stream, uint32_t, void *client)
{
    struct h2_client *h = client;
    if (stream == h->stream && h->state == H2_OPEN)
        h->state = H2_FAILED;
    return 0;
}

static ssize_t read_body(nghttp2_session *, int32_t, uint8_t *out, size_t size, uint32_t *flags,
                         nghttp2_data_source *, void *client)
{
    struct h2_client *h = client;
    const size_t len = MIN(size, h->unsent.len);
    if (!h->sends_body)
        return NGHTTP2_ERR_DEFERRED;
    memcpy(out, h->unsent.data, len);
    h->unsent = slice_of(h->unsent.data + len, h->unsent.len - len);
    if (h->unsent.len == 0)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)len;
}

struct h2_client *h2_client_new(const struct h2_receiver *receiver)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0}, {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES}};
    struct h2_client *h = mem_zalloc(sizeof(*h));
    nghttp2_session_callbacks *callbacks;
    h->receiver = *receiver;
    if (nghttp2_session_callbacks_new(&callbacks) != 0)
        mem_exhausted();
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    if (nghttp2_session_client_new(&h->session, callbacks, h) != 0 ||
        nghttp2_submit_settings(h->session, NGHTTP2_FLAG_NONE, settings,
                                sizeof(settings) / sizeof(settings[0])) != 0 ||
        nghttp2_session_set_local_window_size(h->session, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES) != 0)
        mem_exhausted();
    nghttp2_session_callbacks_del(callbacks);
    return h;
}

void h2_client_free(struct h2_client *h)
{
    if (h)
        nghttp2_session_del(h->session);
    mem_free(h);
}

bool h2_client_takes_requests(struct h2_client *h)
{
    return !h->is_broken && h->unsent.len == 0 && nghttp2_session_check_request_allowed(h->session);
}

/* Returns a header field that borrows its name and value. nghttp2 copies both texts, and puts the
 * name into lower case. */
static nghttp2_nv field(struct slice name, struct slice value)
{
    const union {
        const uint8_t *given;
        uint8_t *taken;
    } n = {name.data}, v = {value.data};
    return (nghttp2_nv){n.taken, v.taken, name.len, value.len, NGHTTP2_NV_FLAG_NONE};
}

void h2_client_request(struct h2_client *h, const struct h2_request *r)
{
    const char *host = r->url + url_scheme_bytes(r->url), *path = host + strcspn(host, "/");
    nghttp2_nv fields[PSEUDO_HEADERS + H2_CLIENT_HEADERS_MAX] = {
        field(slice_str(":method"), slice_str(r->method)),
        field(slice_str(":scheme"), slice_of(r->url, strcspn(r->url, ":"))),
        field(slice_str(":authority"), slice_of(host, (size_t)(path - host))),
        field(slice_str(":path"), slice_str(path)),
    };
    ASSERT(r->header_count <= H2_CLIENT_HEADERS_MAX && r->body.data);
    for (size_t i = 0; i < r->header_count; i++) {
        const size_t name_bytes = strcspn(r->headers[i], ":");
        fields[PSEUDO_HEADERS + i] = field(slice_of(r->headers[i], name_bytes),
                                           slice_str(r->headers[i] + name_bytes + strlen(": ")));
    }
    h->unsent = r->body;
    h->sends_body = true;
    h->stream =
        nghttp2_submit_request(h->session, nullptr, fields, PSEUDO_HEADERS + r->header_count,
                               &(nghttp2_data_provider){.read_callback = read_body}, nullptr);
    h->state = h->stream > 0 ? H2_OPEN : H2_FAILED;
}

void h2_client_stop_sending(struct h2_client *h)
{
    h->sends_body = false;
}

struct slice h2_client_output(struct h2_client *h)
{
    const uint8_t *data = nullptr;
    const ssize_t len = h->is_broken ? 0 : nghttp2_session_mem_send(h->session, &data);
    h->is_broken |= len < 0;
    return slice_of(data, len > 0 ? (size_t)len : 0);
}

void h2_client_input(struct h2_client *h, struct slice input)
{
    if (!h->is_broken)
        h->is_broken = nghttp2_session_mem_recv(h->session, input.data, input.len) < 0;
}

enum h2_state h2_client_state(struct h2_client *h)
{
    const bool has_ended = h->is_broken || !nghttp2_session_want_read(h->session);
    return h->state == H2_OPEN && has_ended ? H2_FAILED : h->state;
}
