/*
 * Sends responses. The status is sent in trailers after the last message. If a call has no
 * message, the status is sent in its only HEADERS frame
 * (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md).
 */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/limit_hit.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/grpc_server_internal.h"
#include "lib/net/occupancy.h"

const char *grpc_status_name(enum grpc_status status)
{
    static const char *const names[GRPC_STATUSES] = {
        "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
        "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
        "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
        "DataLoss", "Unauthenticated"};
    return names[status];
}

static void count_space(struct grpc_stream *s, size_t bytes)
{
    s->server->answer_bytes += bytes;
    s->server->answer_bytes -= s->out_counted;
    s->connection->answer_bytes += bytes;
    s->connection->answer_bytes -= s->out_counted;
    s->out_counted = bytes;
}

/* A response counts against the memory limit until all of it has been sent. */
static void count_out(struct grpc_stream *s)
{
    count_space(s, s->out_at < s->out.len ? s->out.len : 0);
}

static void stream_free(struct grpc_stream *s)
{
    struct grpc_server *server = s->server;
    intake_count(&server->intake, s->sender, &s->in_counted, 0);
    server->strangers -= s->sender == SENDER_STRANGER;
    s->server->answer_bytes -= s->out_counted;
    buf_release(&s->in);
    buf_release(&s->out);
    for (size_t i = 0; i < GRPC_METADATA_MAX; i++)
        mem_free(s->call.metadata[i]);
    mem_free(s->call.authorization);
    mem_free(s->call.token);
    mem_free(s->end);
    mem_free(s);
    server->pending--;
    grpc_server_free(server);
}

void grpc_stream_leave(struct grpc_stream *s)
{
    TAILQ_REMOVE(&s->connection->streams, s, link);
    if (s->deferred_bytes > 0)
        TAILQ_REMOVE(&s->connection->deferred, s, deferred_link);
    if (s->released)
        TAILQ_REMOVE(&s->server->released, s, released_link);
    grpc_inflate_leave(s);
    grpc_admit_leave(s);
    if (s->duplex) { /* its handler may hold it for long, but gets no further requests */
        buf_release(&s->in);
        s->in_at = 0;
        grpc_count_in(s);
    }
    s->connection->answer_bytes -= s->out_counted;
    s->connection->lasting -= s->lasting;
    s->server->lasting -= s->lasting;
    s->server->occupied -= s->lasting && s->connection->lasting == 0;
    s->connection = nullptr;
    s->call.peer = nullptr;
    if (s->cut)
        return;
    if (!s->handed || s->answered) {
        stream_free(s);
    } else if (s->flow) {
        loop_again(s->server->loop); /* for the hooks that dispatch what the callback causes */
        s->flow->gone(&s->call);
    }
}

static nghttp2_nv header(const char *name, const char *value)
{
    union {
        const char *in;
        uint8_t *out;
    } n = {.in = name}, v = {.in = value};
    return (nghttp2_nv){.name = n.out,
                        .value = v.out,
                        .namelen = strlen(name),
                        .valuelen = strlen(value),
                        .flags = NGHTTP2_NV_FLAG_NONE};
}

/* For lower-case string literals, which nghttp2 need not copy. */
static nghttp2_nv fixed_header(const char *name, const char *value)
{
    nghttp2_nv h = header(name, value);
    h.flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE;
    return h;
}

static size_t trailers_of(const struct grpc_end *end, nghttp2_nv *out)
{
    if (!end) {
        out[0] = fixed_header("grpc-status", "0");
        return 1;
    }
    const char *name = end->text;
    for (size_t i = 0; i < end->count; i++) {
        out[i] = header(name, name + strlen(name) + 1);
        name += out[i].namelen + out[i].valuelen + 2;
    }
    return end->count;
}

void grpc_pace(struct grpc_stream *s, size_t at)
{
    if (at >= s->due_at + LIMIT_HTTP_PACE_BYTES) {
        s->due_at = at;
        s->due_us = loop_now_us(s->server->loop) + QUIET_US;
    }
}

static ssize_t on_out(nghttp2_session *session, int32_t id, uint8_t *to, size_t space,
                      uint32_t *flags, nghttp2_data_source *source, void *)
{
    struct grpc_stream *s = source->ptr;
    size_t led = s->lead_left < space ? s->lead_left : space;
    memcpy(to, s->lead + PREFIX_BYTES - s->lead_left, led);
    s->lead_left -= led;
    to += led;
    space -= led;
    size_t left = s->out.len - s->out_at, len = left < space ? left : space;
    if (led + len == 0 && !s->answered)
        return NGHTTP2_ERR_DEFERRED;
    if (len > 0) {
        memcpy(to, s->out.data + s->out_at, len);
        s->out_at += len;
        grpc_pace(s, s->out_at);
        count_out(s);
    }
    if (s->answered && len == left) {
        nghttp2_nv trailers[2 + TRAILERS_MAX];
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        if (nghttp2_submit_trailer(session, id, trailers, trailers_of(s->end, trailers)) != 0)
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    } else if (s->flow && len == left) {
        buf_release(&s->out); /* an idle stream keeps no buffer */
        s->out_at = 0;
        s->flow->drained(&s->call);
    }
    return (ssize_t)(led + len);
}

/* Submits the headers, followed by the contents of `out` as flow control allows. */
static void begin(struct grpc_stream *s)
{
    nghttp2_nv headers[3 + 2 + TRAILERS_MAX] = {fixed_header(":status", s->foreign ? "415" : "200"),
                                                fixed_header("content-type", "application/grpc")};
    nghttp2_data_provider data = {.source.ptr = s, .read_callback = on_out};
    size_t count = 2;
    bool alone = s->answered && s->out.len == 0;
    if (s->encoding != ENCODING_IDENTITY) /* as gRPC's compression.md requires */
        headers[count++] = fixed_header("grpc-accept-encoding", "identity,gzip");
    if (alone)
        count += trailers_of(s->end, headers + count);
    s->begun = true;
    nghttp2_submit_response(s->connection->session, s->id, headers, count, alone ? nullptr : &data);
}

static void go_on(struct grpc_stream *s)
{
    if (s->begun)
        nghttp2_session_resume_data(s->connection->session, s->id);
    else
        begin(s);
    grpc_mark(s->connection);
}

static void write_prefix(size_t bytes, uint8_t out[PREFIX_BYTES])
{
    uint32_t len = htonl((uint32_t)bytes);
    out[0] = 0;
    memcpy(out + 1, &len, sizeof(len));
}

static void reserve_out(struct grpc_stream *s, size_t bytes)
{
    if (s->out_at == s->out.len) {
        buf_clear(&s->out);
        s->out_at = 0;
    }
    s->out.max = s->out.len + bytes;
    if (s->flow) /* a tight limit would make the buffer grow by single messages */
        s->out.max = s->out.max > FLOW_BYTES ? 2 * s->out.max : FLOW_BYTES;
    ASSERT(buf_reserve(&s->out, bytes) == 0);
}

/* `reserved` is the part of the message for which space is made at once. */
static void put_prefix(struct grpc_stream *s, size_t bytes, size_t reserved)
{
    uint8_t prefix[PREFIX_BYTES];
    write_prefix(bytes, prefix);
    reserve_out(s, PREFIX_BYTES + reserved);
    buf_append(&s->out, prefix, sizeof(prefix));
}

/* A large message is not copied if nothing waits before it; `body` is then left empty. */
static void put_message(struct grpc_stream *s, struct buf *body)
{
    if (body->len >= UNCOPIED_BYTES && s->out_at == s->out.len) {
        write_prefix(body->len, s->lead);
        s->lead_left = PREFIX_BYTES;
        buf_release(&s->out);
        s->out = *body;
        s->out_at = 0;
        buf_init(body, body->max);
    } else {
        put_prefix(s, body->len, body->len);
        buf_append(&s->out, body->data, body->len);
    }
    count_out(s);
}

/* A field of HTTP/2 must not begin or end with a space (RFC 9113 §8.2.1), as a text does that is cut
 * after a word. Strict clients would reset the stream, and lose the error. */
static bool printable_at(const char *text, size_t i, size_t max)
{
    bool edge = i == 0 || i + 1 == max || text[i + 1] == '\0';
    return text[i] <= '~' && (text[i] > ' ' || (text[i] == ' ' && !edge));
}

/* Percent-encodes '%' and unprintable bytes, as the protocol requires for a status message. This and
 * the next function return the position after the NUL. */
static char *shown(const char *text, char out[3 * MESSAGE_SHOWN + 1])
{
    size_t at = 0;
    for (size_t i = 0; text && text[i] && i < MESSAGE_SHOWN; i++) {
        unsigned char c = (unsigned char)text[i];
        if (printable_at(text, i, MESSAGE_SHOWN) && c != '%')
            out[at++] = (char)c;
        else
            at += (size_t)snprintf(out + at, 4, "%%%02X", c);
    }
    out[at] = '\0';
    return out + at + 1;
}

static char *plain(const char *text, char *out, size_t bytes)
{
    snprintf(out, bytes, "%s", text);
    for (size_t i = 0; out[i]; i++)
        if (!printable_at(out, i, bytes))
            out[i] = '?';
    return out + strlen(out) + 1;
}

static struct grpc_end *end_of(const struct grpc_answer *answer)
{
    if (answer->status == GRPC_OK && answer->trailer_count == 0)
        return nullptr;
    enum { NAME_BYTES = 32 };
    char text[3 * MESSAGE_SHOWN + GRPC_TRAILER_BYTES + (2 + TRAILERS_MAX) * (NAME_BYTES + 1)];
    char *at = stpcpy(text, "grpc-status") + 1;
    size_t count = 1, left = GRPC_TRAILER_BYTES;
    at += snprintf(at, NAME_BYTES, "%d", answer->status) + 1;
    if (answer->message && answer->message[0]) {
        at = shown(answer->message, stpcpy(at, "grpc-message") + 1);
        count++;
    }
    for (size_t i = 0; i < answer->trailer_count && i < TRAILERS_MAX; i++, count++) {
        char *value = plain(answer->trailers[i].name, at, NAME_BYTES);
        at = plain(answer->trailers[i].value, value, left + 1);
        left -= strlen(value);
    }
    struct grpc_end *end = mem_alloc(sizeof(*end) + (size_t)(at - text));
    end->count = count;
    memcpy(end->text, text, (size_t)(at - text));
    return end;
}

/* Returns whether a response of this size may be buffered. Small ones always fit. Large responses leave memory
 * for smaller ones. A connection that already has responses buffered must leave at least as much
 * memory free as it uses. */
static bool has_space_for(const struct grpc_connection *c, size_t bytes)
{
    uint64_t all = c->server->answer_bytes, own = c->answer_bytes;
    if (!budget_allows_message(bytes, 0))
        return false;
    if (bytes < BUDGET_SMALL_BYTES || all == 0)
        return true;
    uint64_t max = budget_scaled(LIMIT_HTTP_REPLIES_BYTES) * (bytes < BUDGET_LARGE_BYTES ? 2 : 1);
    return all + bytes <= max && (own == 0 || own + bytes <= max - all);
}

bool grpc_fits(const struct grpc_call *call, size_t bytes)
{
    const struct grpc_connection *c = ((const struct grpc_stream *)call)->connection;
    return !c || has_space_for(c, bytes);
}

static const struct grpc_trailer overloaded = {"raftkv-error", "overloaded"};
static const struct grpc_answer no_space = {
    .status = GRPC_UNAVAILABLE,
    .message = "too many bytes of responses are waiting for clients to read them; repeat the call",
    .trailers = &overloaded,
    .trailer_count = 1};

/* Takes the call back from the handler. Its request is kept and its response is discarded. */
static void defer(struct grpc_stream *s, size_t answer_bytes)
{
    s->handed = s->answered = false;
    s->deferred_bytes = answer_bytes;
    TAILQ_INSERT_TAIL(&s->connection->deferred, s, deferred_link);
}

/* The handler sees a new call, whose timeout is what remains of the client's deadline. */
static void hand_over_again(struct grpc_stream *s)
{
    struct grpc_call *call = &s->call;
    uint64_t now_us = loop_now_us(s->server->loop), waited_us = now_us - call->received_us;
    if (call->timeout_us > 0)
        call->timeout_us = call->timeout_us > waited_us ? call->timeout_us - waited_us : 1;
    call->received_us = now_us;
    s->server->options.handle(s->server->options.self, call);
}

void grpc_resume(struct grpc_connection *c)
{
    struct grpc_stream *s;
    while ((s = TAILQ_FIRST(&c->deferred)) != nullptr) {
        size_t bytes = s->deferred_bytes;
        bool fits = has_space_for(c, bytes);
        if (!fits && c->stalled_looks <= STALLED_LOOKS)
            return;
        TAILQ_REMOVE(&c->deferred, s, deferred_link);
        s->deferred_bytes = 0;
        s->handed = true;
        if (fits) {
            count_space(s, bytes); /* reserved until it is answered */
            hand_over_again(s);
        } else {
            grpc_reply(&s->call, &no_space);
        }
    }
}

void grpc_reply(struct grpc_call *call, const struct grpc_answer *answer)
{
    struct grpc_stream *s = (struct grpc_stream *)call;
    bool gone = grpc_gone(call);
    ASSERT(s->handed && (!s->answered || s->cut));
    s->answered = true;
    s->cut = false;
    if (gone) {
        if (answer->body)
            buf_release(answer->body);
        if (!s->connection)
            stream_free(s);
        return;
    }
    count_out(s); /* ends the reservation of a call that was deferred */
    size_t bytes = answer->body ? answer->body->len : 0;
    if (answer->body && !answer->final && !has_space_for(s->connection, bytes)) {
        buf_release(answer->body);
        if (s->connection->answer_bytes > 0 && !s->lasting) {
            defer(s, bytes);
            return;
        }
        answer = &no_space;
    }
    s->end = end_of(answer);
    s->due_us = loop_now_us(s->server->loop) + QUIET_US;
    s->due_at = s->out_at;
    if (answer->body) {
        if (answer->status == GRPC_OK)
            put_message(s, answer->body);
        buf_release(answer->body);
    }
    go_on(s);
}

void grpc_cut(struct grpc_call *call, enum grpc_status status, const char *message)
{
    if (grpc_gone(call))
        return;
    grpc_reply(call, &(struct grpc_answer){.status = status, .message = message});
    ((struct grpc_stream *)call)->cut = true;
}

/* Resets the stream with INTERNAL_ERROR. Clients take that code for a failure of the server, and
 * open a new stream. */
void grpc_abort(struct grpc_call *call)
{
    struct grpc_stream *s = (struct grpc_stream *)call;
    if (grpc_gone(call))
        return;
    buf_release(&s->out);
    s->out_at = s->lead_left = 0;
    nghttp2_submit_rst_stream(s->connection->session, NGHTTP2_FLAG_NONE, s->id,
                              NGHTTP2_INTERNAL_ERROR);
    grpc_cut(call, GRPC_INTERNAL, nullptr);
}

void grpc_queue(struct grpc_call *call, struct buf *body)
{
    if (!grpc_gone(call)) {
        put_message((struct grpc_stream *)call, body);
        go_on((struct grpc_stream *)call);
    }
    buf_release(body);
}

size_t grpc_series_open(struct buf *series)
{
    ASSERT(buf_append(series, (const uint8_t[PREFIX_BYTES]){}, PREFIX_BYTES) == 0);
    return series->len;
}

void grpc_series_close(size_t mark, struct buf *series)
{
    write_prefix(series->len - mark, series->data + mark - PREFIX_BYTES);
}

struct slice grpc_series_next(struct slice *series)
{
    uint32_t len;
    memcpy(&len, series->data + 1, sizeof(len));
    const struct slice message = slice_of(series->data + PREFIX_BYTES, ntohl(len));
    *series = slice_of(message.data + message.len, series->len - PREFIX_BYTES - message.len);
    return message;
}

void grpc_queue_series(struct grpc_call *call, struct slice series)
{
    if (grpc_gone(call))
        return;
    reserve_out((struct grpc_stream *)call, series.len);
    grpc_write(call, series);
}

bool grpc_send(struct grpc_call *call, struct buf *body)
{
    const struct grpc_stream *s = (struct grpc_stream *)call;
    bool fits = s->out_at == s->out.len;
    if (fits)
        grpc_queue(call, body);
    buf_release(body);
    return fits;
}

uint64_t grpc_connection_id(const struct grpc_call *call)
{
    return (uintptr_t)((const struct grpc_stream *)call)->connection;
}

bool grpc_gone(const struct grpc_call *call)
{
    const struct grpc_stream *s = (const struct grpc_stream *)call;
    return !s->connection || s->cut;
}

void grpc_follow(struct grpc_call *call, const struct grpc_flow *flow)
{
    ((struct grpc_stream *)call)->flow = flow;
}

void grpc_write_begin(struct grpc_call *call, size_t bytes)
{
    if (!grpc_gone(call))
        put_prefix((struct grpc_stream *)call, bytes, 0);
}

void grpc_write(struct grpc_call *call, struct slice bytes)
{
    struct grpc_stream *s = (struct grpc_stream *)call;
    if (grpc_gone(call))
        return;
    ASSERT(buf_append(&s->out, bytes.data, bytes.len) == 0);
    count_out(s);
    go_on(s);
}

size_t grpc_buffered(const struct grpc_call *call)
{
    return ((const struct grpc_stream *)call)->out.len;
}

static void drop_request(struct grpc_stream *s)
{
    buf_release(&s->in);
    s->call.message = slice_of(s->in.data, 0);
    grpc_count_in(s);
}

static int refusal_code(enum grpc_status status)
{
    switch (status) {
    case GRPC_UNAVAILABLE: return ERR_OVERLOADED;
    case GRPC_RESOURCE_EXHAUSTED: return ERR_TOO_LARGE;
    case GRPC_DEADLINE_EXCEEDED: return ERR_TIMEOUT;
    default: return ERR_BAD_REQUEST;
    }
}

void grpc_refuse(struct grpc_stream *s, enum grpc_status status, const char *why)
{
    if (s->refused)
        return;
    s->refused = s->handed = true;
    drop_request(s);
    if (s->server->options.refused)
        s->server->options.refused(s->server->options.self, s->method, status);
    const struct grpc_trailer trailers[] = {{"raftkv-error", err_name(refusal_code(status))},
                                            {"raftkv-outcome", "not_applied"}};
    grpc_reply(&s->call,
               &(struct grpc_answer){
                   .status = status, .message = why, .trailers = trailers, .trailer_count = 2});
}

bool grpc_keep_with_request(struct grpc_call *call)
{
    struct grpc_stream *s = (struct grpc_stream *)call;
    struct grpc_connection *c = s->connection;
    /* The streams of strangers have their own limit. */
    if (!c || s->server->lasting >=
                  s->server->strangers + (c->lasting > 0 ? LASTING_SHARED : LASTING_MAX)) {
        grpc_refuse(s, GRPC_UNAVAILABLE, "too many streams are open");
        return false;
    }
    if (!s->server->options.shared && c->lasting == 0 &&
        s->server->occupied >= occupancy_max(OCCUPANT_WAIT, s->server->options.connections_max)) {
        limit_hit(HIT_LASTING_CALLS);
        grpc_refuse(s, GRPC_UNAVAILABLE, OCCUPANCY_REFUSAL);
        return false;
    }
    s->lasting = true;
    s->server->occupied += c->lasting++ == 0;
    s->server->lasting++;
    return true;
}

bool grpc_connection_occupied(const struct grpc_call *call)
{
    const struct grpc_connection *c = ((const struct grpc_stream *)call)->connection;
    return c && c->lasting > 0;
}

const struct grpc_call *grpc_next_kept(const struct grpc_call *call, const struct grpc_call *after)
{
    const struct grpc_connection *c = ((const struct grpc_stream *)call)->connection;
    if (!c)
        return nullptr;
    const struct grpc_stream *s =
        after ? TAILQ_NEXT((const struct grpc_stream *)after, link) : TAILQ_FIRST(&c->streams);
    while (s && !s->lasting)
        s = TAILQ_NEXT(s, link);
    return s ? &s->call : nullptr;
}

unsigned grpc_server_occupied(const struct grpc_server *s)
{
    return s->occupied;
}

bool grpc_keep(struct grpc_call *call)
{
    if (!grpc_keep_with_request(call))
        return false;
    drop_request((struct grpc_stream *)call);
    return true;
}
