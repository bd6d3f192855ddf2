/* A client's gRPC connection with many calls in flight; see grpc_channel.h. */
#include "lib/net/grpc/grpc_channel.h"

#include <bsd/sys/queue.h>
#include <nghttp2/nghttp2.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/http/curl_tls.h"
#include "lib/net/url.h"

enum { CHUNK_BYTES = 64 << 10, WINDOW_BYTES = 16 << 20, STATUS_MAX = 16 };

struct channel_call {
    TAILQ_ENTRY(channel_call) link;
    struct grpc_answer answer;
    size_t sent, len;
    uint8_t request[];
};
TAILQ_HEAD(channel_calls, channel_call);

struct grpc_channel {
    char *url, *header;
    uint32_t silence_ms;
    size_t answer_bytes_max;
    CURLM *multi;
    CURL *easy;
    curl_socket_t fd;
    nghttp2_session *session;
    struct channel_calls open, ended;
    struct channel_call *reported; /* the one whose answer the caller has */
    struct buf out;                /* frames that the socket has not taken yet */
    const char *failure;
    char detail[CURL_ERROR_SIZE];
};

/* ---- the callbacks of nghttp2 ---- */

static ssize_t read_request(nghttp2_session *, int32_t, uint8_t *to, size_t room, uint32_t *flags,
                            nghttp2_data_source *source, void *)
{
    struct channel_call *call = source->ptr;
    size_t len = call->len - call->sent < room ? call->len - call->sent : room;
    memcpy(to, call->request + call->sent, len);
    call->sent += len;
    if (call->sent == call->len)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)len;
}

/* Notes the status and the message of a reply. nghttp2 ends both the name and the value with a
 * NUL. */
static int got_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                      size_t, const uint8_t *value, size_t value_len, uint8_t, void *channel)
{
    const struct grpc_channel *c = channel;
    struct channel_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    uint64_t status;
    if (call && strcmp((const char *)name, "grpc-status") == 0 &&
        opt_parse_uint((const char *)value, &status) == 0 && status <= STATUS_MAX)
        call->answer.status = (int)status;
    if (call && strcmp((const char *)name, "grpc-message") == 0) {
        char *text = curl_easy_unescape(c->easy, (const char *)value, (int)value_len, nullptr);
        snprintf(call->answer.text, sizeof(call->answer.text), "%s", text ? text : "");
        curl_free(text);
    }
    return 0;
}

static int got_data(nghttp2_session *session, uint8_t, int32_t id, const uint8_t *data, size_t len,
                    void *channel)
{
    struct grpc_channel *c = channel;
    struct channel_call *call = nghttp2_session_get_stream_user_data(session, id);
    if (call && buf_append(&call->answer.body, data, len) != 0)
        c->failure = "a reply is too large";
    return 0;
}

static int stream_closed(nghttp2_session *session, int32_t id, uint32_t, void *channel)
{
    struct grpc_channel *c = channel;
    struct channel_call *call = nghttp2_session_get_stream_user_data(session, id);
    if (!call || c->failure)
        return 0;
    if (call->answer.status < 0) {
        c->failure = "a call has ended without a grpc-status";
        return 0;
    }
    TAILQ_REMOVE(&c->open, call, link);
    TAILQ_INSERT_TAIL(&c->ended, call, link);
    return 0;
}

/* ---- opening and closing ---- */

static int connect_socket(struct grpc_channel *c, struct tls *tls, struct err *err)
{
    int running = 1, left;
    c->easy = curl_setup_easy(&(struct curl_setup_receiver){.detail = c->detail, .tls = tls});
    curl_setup_check(curl_easy_setopt(c->easy, CURLOPT_URL, c->url));
    curl_setup_check(curl_easy_setopt(c->easy, CURLOPT_CONNECT_ONLY, 1L));
    curl_setup_check(curl_easy_setopt(c->easy, CURLOPT_CONNECTTIMEOUT_MS, (long)c->silence_ms));
    /* libcurl must not learn that HTTP/2 was negotiated, or it would begin a session of its own. */
    curl_setup_check(curl_easy_setopt(c->easy, CURLOPT_SSL_ENABLE_ALPN, 0L));
    curl_setup_check(curl_easy_setopt(c->easy, CURLOPT_SSL_CTX_FUNCTION, curl_tls_prepare_http2));
    curl_multi_add_handle(c->multi, c->easy);
    while (curl_multi_perform(c->multi, &running) == CURLM_OK && running)
        curl_multi_poll(c->multi, nullptr, 0, 100, nullptr);

    const CURLMsg *done = curl_multi_info_read(c->multi, &left);
    CURLcode code = done ? done->data.result : CURLE_COULDNT_CONNECT;
    if (code == CURLE_OK)
        code = curl_easy_getinfo(c->easy, CURLINFO_ACTIVESOCKET, &c->fd);
    if (code == CURLE_OK)
        return 0;
    curl_tls_explain(c->easy, code, c->detail);
    return err_set(err, ERR_UNREACHABLE, "%s: %s", c->url,
                   c->detail[0] ? c->detail : curl_easy_strerror(code));
}

static void begin_session(struct grpc_channel *c)
{
    static const nghttp2_settings_entry no_push = {NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
    nghttp2_session_callbacks *callbacks;
    if (nghttp2_session_callbacks_new(&callbacks) != 0)
        mem_exhausted();
    nghttp2_session_callbacks_set_on_header_callback(callbacks, got_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, got_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, stream_closed);
    if (nghttp2_session_client_new(&c->session, callbacks, c) != 0 ||
        nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, &no_push, 1) != 0 ||
        nghttp2_session_set_local_window_size(c->session, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES) != 0)
        mem_exhausted();
    nghttp2_session_callbacks_del(callbacks);
}

int grpc_channel_open(const struct grpc_channel_options *options, struct grpc_channel **out,
                      struct err *err)
{
    struct grpc_channel *c = mem_zalloc(sizeof(*c));
    c->url = mem_strdup(options->url);
    c->header = options->header ? mem_strdup(options->header) : nullptr;
    c->silence_ms = options->silence_ms < INT32_MAX ? options->silence_ms : INT32_MAX;
    c->answer_bytes_max = options->answer_bytes_max;
    TAILQ_INIT(&c->open);
    TAILQ_INIT(&c->ended);
    buf_init(&c->out, 2 * CHUNK_BYTES);
    int code = curl_setup_multi(&(struct curl_setup_pool){}, &c->multi, err);
    code = code ? code : connect_socket(c, options->tls, err);
    if (code != 0) {
        grpc_channel_free(c);
        return code;
    }
    begin_session(c);
    *out = c;
    return 0;
}

static void call_free(struct channel_call *call)
{
    if (call)
        buf_release(&call->answer.body);
    mem_free(call);
}

void grpc_channel_free(struct grpc_channel *c)
{
    if (!c)
        return;
    nghttp2_session_del(c->session);
    TAILQ_CONCAT(&c->open, &c->ended, link);
    for (struct channel_call *call = TAILQ_FIRST(&c->open), *next; call; call = next) {
        next = TAILQ_NEXT(call, link);
        call_free(call);
    }
    call_free(c->reported);
    curl_multi_remove_handle(c->multi, c->easy);
    curl_easy_cleanup(c->easy);
    curl_multi_cleanup(c->multi);
    buf_release(&c->out);
    mem_free(c->url);
    mem_free(c->header);
    mem_free(c);
}

/* ---- calls ---- */

/* nghttp2 only copies the texts, although its pointers are not const. */
static nghttp2_nv field(const char *name, const char *value)
{
    union {
        const char *text;
        uint8_t *bytes;
    } n = {name}, v = {value};
    return (nghttp2_nv){n.bytes, v.bytes, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NONE};
}

void grpc_channel_call(struct grpc_channel *c, const char *path, struct slice body, size_t tag)
{
    struct channel_call *call = mem_zalloc(sizeof(*call) + body.len);
    const nghttp2_data_provider provider = {.source.ptr = call, .read_callback = read_request};
    nghttp2_nv fields[7] = {field(":method", "POST"),
                            field(":scheme", url_is_tls(c->url) ? "https" : "http"),
                            field(":authority", c->url + url_scheme_bytes(c->url)),
                            field(":path", path),
                            field("content-type", "application/grpc"),
                            field("te", "trailers")};
    size_t count = 6;
    if (c->header) {
        size_t name_len = strcspn(c->header, ":");
        fields[count] = field(c->header, c->header + name_len + strlen(": "));
        fields[count++].namelen = name_len;
    }
    call->answer.tag = tag;
    call->answer.status = -1;
    buf_init(&call->answer.body, c->answer_bytes_max);
    call->len = body.len;
    memcpy(call->request, body.data, body.len);
    TAILQ_INSERT_TAIL(&c->open, call, link);
    int32_t id = nghttp2_submit_request(c->session, nullptr, fields, count, &provider, call);
    if (id < 0)
        c->failure = nghttp2_strerror(id);
}

static void gather_frames(struct grpc_channel *c)
{
    const uint8_t *frame;
    ssize_t len = 0;
    while (c->out.len < CHUNK_BYTES && (len = nghttp2_session_mem_send(c->session, &frame)) > 0)
        ASSERT(buf_append(&c->out, frame, (size_t)len) == 0);
    if (len < 0)
        c->failure = nghttp2_strerror((int)len);
}

/* These two return whether any bytes have moved. */
static bool send_some(struct grpc_channel *c)
{
    size_t len = 0;
    if (c->out.len == 0) /* OpenSSL must get the same buffer again after a write has blocked */
        gather_frames(c);
    CURLcode code =
        c->out.len ? curl_easy_send(c->easy, c->out.data, c->out.len, &len) : CURLE_AGAIN;
    if (code == CURLE_OK)
        buf_consume(&c->out, len);
    else if (code != CURLE_AGAIN)
        c->failure = "the connection is lost";
    return code == CURLE_OK && len > 0;
}

static bool receive_some(struct grpc_channel *c)
{
    uint8_t in[CHUNK_BYTES];
    size_t len = 0;
    CURLcode code = curl_easy_recv(c->easy, in, sizeof(in), &len);
    if (code == CURLE_AGAIN)
        return false;
    if (code != CURLE_OK || len == 0)
        c->failure = "the connection is lost";
    else if (nghttp2_session_mem_recv(c->session, in, len) < 0)
        c->failure = "the reply is not valid HTTP/2";
    return true;
}

static void await_socket(struct grpc_channel *c)
{
    struct pollfd wanted = {.fd = c->fd, .events = c->out.len ? POLLIN | POLLOUT : POLLIN};
    if (!nghttp2_session_want_read(c->session))
        c->failure = "the HTTP/2 session has ended";
    else if (poll(&wanted, 1, (int)c->silence_ms) == 0)
        c->failure = "no reply has come in time";
}

int grpc_channel_wait(struct grpc_channel *c, const struct grpc_answer **answer, struct err *err)
{
    ASSERT(!TAILQ_EMPTY(&c->open) || !TAILQ_EMPTY(&c->ended));
    while (TAILQ_EMPTY(&c->ended) && !c->failure)
        if (!send_some(c) && !c->failure && !receive_some(c))
            await_socket(c);
    call_free(c->reported);
    c->reported = TAILQ_FIRST(&c->ended);
    if (!c->reported)
        return err_set(err, ERR_UNREACHABLE, "%s: %s", c->url, c->failure);
    TAILQ_REMOVE(&c->ended, c->reported, link);
    *answer = &c->reported->answer;
    return 0;
}
