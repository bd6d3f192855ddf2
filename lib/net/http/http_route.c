/* Replies, relaying and query parameters of a node's routes; see http_route.h. */
#include "lib/net/http/http_route.h"

#include <stdarg.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"

struct slice route_member(struct slice argument, char decoded[LIMIT_NAME_BYTES + 1])
{
    struct buf text;
    struct err ignored;
    buf_init(&text, LIMIT_NAME_BYTES);
    if (target_decode(argument, false, &text, &ignored) == 0 &&
        member_name_valid((const char *)text.data, text.len)) {
        memcpy(decoded, text.data, text.len + 1);
        argument = slice_of(decoded, text.len);
    }
    buf_release(&text);
    return argument;
}

const char *route_user(struct identity who, char out[ROUTE_USER_BYTES])
{
    if (who.user == 0)
        return nullptr;
    size_t len = decimal(who.user, out);
    out[len] = ':';
    decimal(who.credential, out + len + 1);
    return out;
}

/* ---- replies ---- */

enum {
    REPLY_HEADERS = 11 + 12,                  /* the common headers, and reply.extra */
    ERROR_BODY_BYTES = 8 * LIMIT_BATCH_BYTES, /* it may list the keys of a transaction, escaped */
};

struct reply_texts {
    char index[DECIMAL_BYTES], etag[DECIMAL_BYTES + 2];
};

/* Returns the number of headers. */
static size_t put_headers(const struct api_site *site, const struct reply *reply,
                          struct reply_texts *texts, struct http_header headers[REPLY_HEADERS])
{
    size_t k = 0;
    decimal(reply->index ? reply->index : site->applied(site), texts->index);
    headers[k++] = (struct http_header){"RaftKV-Node", site->name};
    headers[k++] = (struct http_header){"X-Content-Type-Options", "nosniff"};
    /* A cache must always revalidate. The JSON and the raw form of a value share an ETag, so a cache
     * could revalidate one and serve it as the other: such replies are not stored at all. */
    bool stored = !reply->by_accept && !reply->no_store;
    headers[k++] = (struct http_header){"Cache-Control", stored ? "no-cache" : "no-store"};
    /* A challenge for Basic would make a browser open its dialog. */
    if (reply->status == 401 && !reply->to_member)
        headers[k++] = (struct http_header){"WWW-Authenticate", "Bearer"};
    if (site->leader[0])
        headers[k++] = (struct http_header){"RaftKV-Leader", site->leader};
    if (site->cluster[0])
        headers[k++] = (struct http_header){"RaftKV-Cluster", site->cluster};
    if (site->partner[0])
        headers[k++] = (struct http_header){"RaftKV-Partner", site->partner};
    headers[k++] = (struct http_header){"RaftKV-Term", site->term};
    headers[k++] = (struct http_header){"RaftKV-Index", texts->index};
    if (reply->etag) {
        texts->etag[0] = '"';
        memcpy(texts->etag + 1 + decimal(reply->etag, texts->etag + 1), "\"", 2);
        headers[k++] = (struct http_header){"ETag", texts->etag};
    }
    if (reply->replayed)
        headers[k++] = (struct http_header){"RaftKV-Replayed", "1"};
    for (size_t i = 0; i < reply->extra_count; i++)
        headers[k++] = reply->extra[i];
    return k;
}

bool reply_send(struct api_site *site, struct http_request *r, struct reply *reply)
{
    struct reply_texts texts = {.index = "", .etag = ""};
    struct http_header headers[REPLY_HEADERS];
    struct http_reply out = {
        .status = reply->status,
        .content_type = reply->content_type ? reply->content_type : "application/json",
        .headers = headers,
        .header_count = put_headers(site, reply, &texts, headers),
        .close = reply->close,
    };
    if (reply->body) {
        if (!reply->content_type)
            buf_append_byte(reply->body, '\n'); /* for JSON on a terminal */
        out.body = buf_take(reply->body, &out.body_len);
        out.body_take = true;
    }
    if (!http_reply(r, &out))
        return false;
    site->bytes_out += out.body_len;
    return true;
}

bool reply_stream_begin(const struct api_site *site, struct http_request *r,
                        const struct reply *reply, const struct http_stream *stream)
{
    struct reply_texts texts = {.index = "", .etag = ""};
    struct http_header headers[REPLY_HEADERS];
    const struct http_reply out = {.status = reply->status,
                                   .content_type = reply->content_type,
                                   .headers = headers,
                                   .header_count = put_headers(site, reply, &texts, headers)};
    return http_stream_begin(r, &out, stream);
}

bool reply_send_error(struct api_site *site, struct http_request *r, struct reply *reply,
                      const struct api_error *e)
{
    struct reply out = *reply;
    struct buf body;
    buf_init(&body, ERROR_BODY_BYTES);
    api_error_encode(e, &body);
    out.body = &body;
    if (out.status == 0)
        out.status = err_http_status(e->code);
    if (e->code == ERR_OVERLOADED)
        reply_header(&out, "Retry-After", "1");
    if (e->cause != CAUSE_NONE)
        reply_header(&out, CAUSE_HEADER, cause_name(e->cause));
    return reply_send(site, r, &out);
}

void reply_error(struct api_site *site, struct http_request *r, const struct api_error *e)
{
    reply_send_error(site, r, &(struct reply){.status = 0}, e);
}

void reply_err(struct api_site *site, struct http_request *r, const struct err *err,
               enum outcome outcome)
{
    struct api_error e;
    api_error_from(&e, err, outcome);
    reply_error(site, r, &e);
}

void reply_failure(struct api_site *site, struct http_request *r, int code, const char *fmt, ...)
{
    struct err err = {.code = code};
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, code, fmt, ap);
    va_end(ap);
    reply_err(site, r, &err, http_request_writes(r) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE);
}

/* ---- relaying ---- */

struct relayed {
    struct api_site *site;
    struct http_request *request;
    unsigned *in_flight;
    struct link_call call;
};

static void pass_back(const struct relayed *p, const struct link_reply *answer)
{
    const char *type = link_reply_header(answer, "Content-Type");
    const char *cause = link_reply_header(answer, CAUSE_HEADER);
    bool binary = type && strcmp(type, LINK_BINARY) == 0;
    struct buf body;
    buf_init(&body, answer->body.len + 1);
    buf_append(&body, answer->body.data, answer->body.len);
    struct reply reply = {.status = answer->status,
                          .content_type = binary ? LINK_BINARY : "application/json",
                          .body = &body};
    if (cause)
        reply_header(&reply, CAUSE_HEADER, cause);
    reply_send(p->site, p->request, &reply);
}

static void relay_ended(void *relayed, const struct link_reply *reply)
{
    struct relayed *p = relayed;
    bool writes = http_request_writes(p->request);
    bool unknown = reply->verdict == LINK_UNKNOWN && (writes || reply->code != ERR_UNREACHABLE);
    bool named = p->call.member[0] != '\0';
    enum outcome outcome = unknown ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED;
    struct err err;
    --*p->in_flight;
    if (reply->verdict == LINK_ANSWERED) {
        pass_back(p, reply);
    } else {
        err_set(&err, unknown ? ERR_TIMEOUT : ERR_NO_LEADER, "%s cannot reach the %s %s: %s",
                p->site->name, named ? "member" : "cluster",
                named ? p->call.member : p->call.cluster, reply->why);
        reply_err(p->site, p->request, &err, writes ? outcome : OUTCOME_NONE);
    }
    mem_free(p);
}

void route_relay(struct api_site *site, struct http_request *r, struct link link,
                 const struct member_address *to, struct slice path, struct link_request q,
                 unsigned *in_flight)
{
    struct relayed *p = mem_alloc(sizeof(*p));
    struct buf url;
    *p = (struct relayed){.site = site, .request = r, .in_flight = in_flight};
    buf_init(&url, LIMIT_URL_BYTES + path.len + 1 + r->query.len);
    buf_printf(&url, "%s%.*s", to->url, (int)path.len, (const char *)path.data);
    if (r->query.len > 0)
        buf_printf(&url, "?%.*s", (int)r->query.len, (const char *)r->query.data);
    q.method = http_request_writes(r) ? (enum link_method)r->method : LINK_GET;
    q.url = (const char *)url.data;
    q.cluster = q.cluster ? q.cluster : site->cluster;
    q.member = to->name;
    ++*in_flight;
    link_send(link, &p->call, &q, relay_ended, p);
    buf_release(&url);
}

/* ---- query parameters ---- */

bool query_none(struct api_site *site, struct http_request *r)
{
    struct err err = {};
    if (query_parse(r->query, nullptr, 0, &err) == 0)
        return true;
    reply_failure(site, r, err.code, "%s", err.text);
    return false;
}

/* Returns the parameter's value, or "" if it has none or the value contains a NUL. */
static const char *parameter_text(const struct query_parameter *p)
{
    bool whole = p->has_value && p->value.len > 0 && !memchr(p->value.data, 0, p->value.len);
    return whole ? (const char *)p->value.data : "";
}

int query_flag(const struct query_parameter *p, bool *out, struct err *err)
{
    const char *v = p->seen && p->has_value ? parameter_text(p) : "true";
    if (!p->seen)
        return 0;
    if (strcmp(v, "true") == 0 || strcmp(v, "1") == 0)
        *out = true;
    else if (strcmp(v, "false") == 0 || strcmp(v, "0") == 0)
        *out = false;
    else
        return err_set(err, ERR_BAD_REQUEST, "%s=%.40s: must be true or false", p->name, v);
    return 0;
}

int query_number(const struct query_parameter *p, uint64_t max, uint64_t *out, struct err *err)
{
    uint64_t value;
    if (!p->seen)
        return 0;
    if (opt_parse_uint(parameter_text(p), &value) != 0 || value > max) {
        return err_set(err, ERR_BAD_REQUEST, "%s=%.40s: must be a number up to %llu", p->name,
                       parameter_text(p), (unsigned long long)max);
    }
    *out = value;
    return 0;
}

int query_timeout(const struct query_parameter *p, uint64_t *ms, struct err *err)
{
    if (!p->seen)
        return 0;
    if (opt_parse_duration(parameter_text(p), ms) != 0 || *ms == 0 || *ms > API_TIMEOUT_MAX_MS) {
        return err_set(err, ERR_BAD_REQUEST,
                       "timeout=%.40s: must be a duration from 1ms to 60s, such as 500ms or 5s",
                       parameter_text(p));
    }
    return 0;
}
