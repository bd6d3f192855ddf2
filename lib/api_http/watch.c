/*
 * GET /watch, as a long poll or as a stream; raftkv-watch(7) has the format.
 *
 * A "line" is one JSON object with a list of events. The reply to a long poll is a single line. It is
 * sent as an ordinary reply if one run of events completes it, and as a stream otherwise.
 */
#include <string.h>
#include <strings.h>

#include "lib/api_http/watch_internal.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/prng.h"
#include "lib/json/api_watch.h"
#include "lib/json/api_write.h"
#include "lib/server/watch/watch.h"

enum {
    POLL_WAIT_MS = 30000,
    SLACK_BYTES = 1024, /* by which a run may exceed its share, so that small events stay whole */
    OUT_BYTES_MAX = 1 << 20,
};

enum form { FORM_POLL, FORM_LINES, FORM_EVENTS, FORMS };

static const char *const content_types[FORMS] = {"application/json", "application/x-ndjson",
                                                 "text/event-stream"};

struct http_watch {
    struct api_call call; /* must be the first field */
    struct api_watch watch;
    struct api_site *site;
    struct http_request *http; /* NULL: the client has gone */
    enum form form;
    bool direct; /* the client is told the owner of the keys, instead of being redirected there */
    bool streaming;
    bool initial;       /* the initial state is not complete yet */
    bool open;          /* a line has been begun */
    kv_version version; /* that of the line's last event */
    size_t offset;      /* the bytes of the next event that have been taken */
    struct buf out;     /* the output of the current run */
};

/* ---- lines ---- */

static void put_number(struct http_watch *h, const char *lead, uint64_t number)
{
    char digits[DECIMAL_BYTES];
    buf_append_str(&h->out, lead);
    buf_append(&h->out, digits, decimal(number, digits));
}

static void begin_message(struct http_watch *h)
{
    if (h->form == FORM_EVENTS)
        buf_append_str(&h->out, "data: ");
}

/* `index` is omitted if it is 0. */
static void end_message(struct http_watch *h, const char *lead, kv_version next, kv_version index)
{
    put_number(h, lead, next);
    if (index != 0)
        put_number(h, ",\"index\":", index);
    buf_append_str(&h->out, "}\n");
    if (h->form == FORM_EVENTS) {
        put_number(h, "id: ", next);
        buf_append_str(&h->out, "\n\n");
    }
}

static void open_line(struct http_watch *h, kv_version version, uint64_t timestamp_ms)
{
    begin_message(h);
    if (h->initial) {
        buf_append_str(&h->out, "{\"initial\":true,\"events\":[");
    } else if (h->form == FORM_POLL) {
        buf_append_str(&h->out, "{\"events\":[");
    } else {
        put_number(h, "{\"version\":", version);
        put_number(h, ",\"timestamp\":", timestamp_ms);
        buf_append_str(&h->out, ",\"events\":[");
    }
    h->open = true;
}

static void close_line(struct http_watch *h, kv_version next, kv_version index)
{
    end_message(h, "],\"next\":", next, index);
    h->open = false;
}

/* Ends the reply to a long poll, or a page of the initial state. */
static void close_page(struct http_watch *h)
{
    const struct api_watch_position *at = &h->watch.position;
    if (!h->open)
        open_line(h, 0, 0);
    close_line(h, at->next, h->initial && at->next > 0 ? at->next - 1 : at->index);
    h->initial &= at->next == 0;
}

/* Returns whether the initial state, or the version in the open line, has been taken completely. */
static bool completed(const struct http_watch *h)
{
    return h->initial ? h->watch.position.next > 0 : h->open && h->watch.position.next > h->version;
}

/* Ends the line of a stream if it can be ended. */
static void end_line(struct http_watch *h)
{
    if (h->initial && h->offset == 0 && (h->open || completed(h)))
        close_page(h);
    else if (completed(h))
        close_line(h, h->version + 1, 0);
}

/* ---- the sink ---- */

/* Writes what precedes an event, or returns false if the event must wait. A long poll takes another
 * version only while that is likely to fit into an ordinary reply. */
static bool begin_event(struct http_watch *h, const struct api_watch_event *e, size_t share)
{
    bool other = h->open && !e->initial && e->version != h->version;
    if (h->out.len >= share || (other && h->form == FORM_POLL &&
                                (h->streaming || h->out.len + e->encoded.len > share / 2)))
        return false;
    if (other && h->form != FORM_POLL)
        close_line(h, h->version + 1, 0);
    if (h->open)
        buf_append_byte(&h->out, ',');
    else
        open_line(h, e->version, e->timestamp_ms);
    h->version = e->version;
    return true;
}

static bool take_event(struct api_call *call, const struct api_watch_event *e)
{
    struct http_watch *h = (struct http_watch *)call;
    size_t share = server_watch_share(&h->watch), left = e->encoded.len - h->offset;
    if (h->offset == 0 && !begin_event(h, e, share))
        return false;
    size_t space = SLACK_BYTES + (h->out.len < share ? share - h->out.len : 0);
    buf_append(&h->out, e->encoded.data + h->offset, left < space ? left : space);
    h->offset = left <= space ? 0 : h->offset + space;
    return h->offset == 0;
}

static void stream_ready(void *watch)
{
    server_watch_resume(&((struct http_watch *)watch)->watch);
}

static void stream_gone(void *watch)
{
    struct http_watch *h = watch;
    h->http = nullptr;
    server_watch_cancel(&h->watch);
}

/* Sends the output of a run. The watch is paused while the stream is blocked, so the write is
 * accepted. */
static enum api_watch_demand send_run(struct http_watch *h)
{
    if (!h->streaming) {
        struct reply reply = {.status = 200,
                              .content_type = content_types[h->form],
                              .index = h->watch.position.index,
                              .by_accept = true};
        const struct http_stream stream = {.ready = stream_ready, .gone = stream_gone, .self = h};
        reply_header(&reply, "Vary", "Accept");
        reply_header(&reply, "X-Accel-Buffering", "no"); /* keeps nginx from holding lines back */
        h->streaming = true;
        if (!reply_stream_begin(h->site, h->http, &reply, &stream)) {
            h->http = nullptr;
            return API_WATCH_END;
        }
    }
    bool written = http_stream_write(h->http, slice_of(h->out.data, h->out.len));
    ASSERT(written);
    h->site->bytes_out += h->out.len;
    buf_release(&h->out);
    return http_stream_blocked(h->http) ? API_WATCH_PAUSE : API_WATCH_MORE;
}

static enum api_watch_demand flush(struct api_call *call, enum api_watch_flush why)
{
    struct http_watch *h = (struct http_watch *)call;
    const struct api_watch_position *at = &h->watch.position;
    if (h->form == FORM_POLL && completed(h))
        return API_WATCH_END;
    if (h->form != FORM_POLL) {
        end_line(h);
        if (why == API_WATCH_PROGRESS && h->initial && !h->open) {
            close_page(h);
        } else if (why != API_WATCH_EVENTS && !h->open) {
            begin_message(h);
            end_message(h, "{\"next\":", at->next, at->index);
        }
    }
    return h->out.len > 0 ? send_run(h) : API_WATCH_MORE;
}

/* ---- the end ---- */

static void put_last_line(struct http_watch *h, const struct api_error *e)
{
    static const struct api_error over = {
        .code = ERR_TIMEOUT, .message = "the time given in 'wait' has passed", .retryable = true};
    end_line(h);
    if (h->open)
        buf_append_str(&h->out, h->form == FORM_EVENTS ? "\nevent: cut\n\n" : "\n");
    begin_message(h);
    struct json_writer *w = JSON_TO(&h->out);
    json_write(w, JSON_OPEN_OBJECT);
    api_error_fields(w, e ? e : &over);
    end_message(h, ",\"next\":", h->watch.position.next, 0);
}

static void end_stream(struct http_watch *h, const struct api_error *e)
{
    bool whole = h->form != FORM_POLL || completed(h);
    if (h->form != FORM_POLL)
        put_last_line(h, e);
    else if (whole)
        close_page(h);
    h->site->bytes_out += h->out.len;
    http_stream_close(h->http, slice_of(h->out.data, h->out.len), whole);
}

/* Appends the request's URL at one of the owner's nodes, which varies so that a retry gets past a node that is
 * down. Returns false if that would lead a client from https to http. */
static bool locate(const struct http_watch *h, const struct api_owner *owner, struct buf *out)
{
    struct slice chosen = {nullptr, 0};
    uint64_t count = 0;
    for (size_t at = 0, len; at < owner->urls.len; at += len + 1) {
        const uint8_t *url = owner->urls.data + at, *comma = memchr(url, ',', owner->urls.len - at);
        len = comma ? (size_t)(comma - url) : owner->urls.len - at;
        bool safe = !h->http->encrypted || (len > 6 && memcmp(url, "https:", 6) == 0);
        if (safe && random_id() % ++count == 0)
            chosen = slice_of(url, len);
    }
    buf_append(out, chosen.data, chosen.len);
    buf_append_str(out, h->http->query.len > 0 ? "/watch?" : "/watch");
    buf_append(out, h->http->query.data, h->http->query.len);
    return count > 0;
}

static bool send_error(struct http_watch *h, struct reply *reply, const struct api_error *e)
{
    struct buf location;
    buf_init(&location, SHARD_URLS_BYTES + LIMIT_QUERY_BYTES + sizeof("/watch?"));
    if (e->code == ERR_WRONG_SHARD && e->owner && !h->direct && locate(h, e->owner, &location)) {
        reply->status = 307;
        reply->no_store = true;
        reply_header(reply, "Location", (const char *)location.data);
    }
    bool delivered = reply_send_error(h->site, h->http, reply, e);
    buf_release(&location);
    return delivered;
}

/* A long poll whose keys move while it waits gets its position in an ordinary reply, because the same request
 * would not continue from there at the new owner. */
static bool send_reply(struct http_watch *h, const struct api_response *response)
{
    const struct api_error *e = response->error;
    struct reply reply = {.index = response->index, .by_accept = true};
    reply_header(&reply, "Vary", "Accept");
    if (e && !(e->owner && h->watch.position.next > 0))
        return send_error(h, &reply, e);
    close_page(h);
    reply.status = 200;
    reply.content_type = content_types[FORM_POLL];
    reply.body = &h->out;
    return reply_send(h->site, h->http, &reply);
}

static bool done(struct api_call *call, const struct api_response *response)
{
    struct http_watch *h = (struct http_watch *)call;
    bool delivered = true;
    if (h->http && h->streaming)
        end_stream(h, response->error);
    else if (h->http)
        delivered = send_reply(h, response);
    buf_release(&h->out);
    mem_free(h);
    return delivered;
}

/* A client that has only closed its side looks the same as one that has gone. It gets its reply. */
static bool gone(const struct api_call *call)
{
    const struct http_watch *h = (const struct http_watch *)call;
    return !h->streaming && http_request_ended(h->http);
}

/* ---- the request ---- */

enum { W_KEY, W_PREFIX, W_START, W_END, W_FROM, W_VALUES, W_BEFORE, W_WAIT, W_TIMEOUT, W_COUNT };

static enum form form_of(const char *accept)
{
    for (enum form form = FORM_LINES; accept && form < FORMS; form++) {
        size_t len = strlen(content_types[form]);
        if (strncasecmp(accept, content_types[form], len) == 0 && strchr(",; \t", accept[len]))
            return form;
    }
    return FORM_POLL;
}

static struct slice bytes_of(const struct query_parameter *p)
{
    if (!p->seen)
        return (struct slice){};
    return p->value.data ? slice_of(p->value.data, p->value.len) : slice_str("");
}

/* Returns "" for a value that contains a NUL. */
static const char *text_of(const struct query_parameter *p)
{
    struct slice value = bytes_of(p);
    return memchr(value.data, 0, value.len) ? "" : (const char *)value.data;
}

static int decode_from(struct api_watch *w, const char *name, const char *text, struct err *err)
{
    w->begin = API_WATCH_NOW;
    if (strcmp(text, "now") == 0)
        return 0;
    if (opt_parse_uint(text, &w->from) != 0 || w->from > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST, "%s%.40s: must be a version, 0 or now", name, text);
    w->begin = w->from == 0 ? API_WATCH_STATE : API_WATCH_VERSION;
    return 0;
}

static int decode_wait(struct http_watch *h, const struct query_parameter *p, struct err *err)
{
    uint64_t *ms = &h->watch.wait_ms;
    *ms = h->form == FORM_POLL ? POLL_WAIT_MS : API_WATCH_FOREVER;
    if (!p->seen || (opt_parse_duration(text_of(p), ms) == 0 && *ms <= API_WATCH_WAIT_MAX_MS))
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "wait=%.40s: must be a duration up to 10m, such as 90s",
                   text_of(p));
}

static int decode(struct http_watch *h, struct query_parameter *p, struct err *err)
{
    struct api_watch *w = &h->watch;
    unsigned count;
    const char *last_id = http_request_header(h->http, "Last-Event-ID", &count);
    int code = query_parse(h->http->query, p, W_COUNT, err);
    if (code == 0 && count > 1)
        code = err_set(err, ERR_BAD_REQUEST, "Last-Event-ID is given %u times", count);
    if (code == 0 && p[W_FROM].seen)
        code = decode_from(w, "from=", text_of(&p[W_FROM]), err);
    if (code == 0 && last_id && last_id[0])
        code = decode_from(w, "Last-Event-ID: ", last_id, err);
    w->values = true;
    code = code ? code : query_flag(&p[W_VALUES], &w->values, err);
    code = code ? code : query_flag(&p[W_BEFORE], &w->before, err);
    code = code ? code : decode_wait(h, &p[W_WAIT], err);
    code = code ? code : query_timeout(&p[W_TIMEOUT], &h->call.request.timeout_ms, err);
    w->key = bytes_of(&p[W_KEY]);
    w->prefix = bytes_of(&p[W_PREFIX]);
    w->start = bytes_of(&p[W_START]);
    w->end = bytes_of(&p[W_END]);
    h->initial = w->begin == API_WATCH_STATE;
    return code;
}

void serve_watch(void *self, struct http_request *r, struct slice)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    static const struct api_watch_sink sink = {take_event, flush};
    struct query_parameter p[W_COUNT] = {
        [W_KEY] = {.name = "key"},        [W_PREFIX] = {.name = "prefix"},
        [W_START] = {.name = "start"},    [W_END] = {.name = "end"},
        [W_FROM] = {.name = "from"},      [W_VALUES] = {.name = "values"},
        [W_BEFORE] = {.name = "before"},  [W_WAIT] = {.name = "wait"},
        [W_TIMEOUT] = {.name = "timeout"}};
    const struct http_api *api = self;
    struct http_watch *h = mem_zalloc(sizeof(*h));
    struct api_error e;
    struct err err;
    h->site = api->site;
    h->http = r;
    h->direct = r->caller->direct;
    h->form = form_of(http_request_header(r, "Accept", nullptr));
    buf_init(&h->out, OUT_BYTES_MAX);
    h->watch.encoder = api_watch_event_encode;
    h->watch.sink = &sink;
    h->call.responder = &responder;
    h->call.request.op = API_WATCH;
    h->call.request.received_us = r->received_us;
    h->call.request.caller = *r->caller;
    h->call.request.watch = &h->watch;
    if (decode(h, p, &err) == 0) {
        server_submit(api->server, &h->call);
    } else {
        api_error_from(&e, &err, OUTCOME_NONE);
        server_reject(api->server, &h->call, &e);
    }
    query_release(p, W_COUNT);
}
