/* Sends requests that are written out as text, and compares their responses; see inspection_internal.h. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"

enum { RESPONSE_S = 8, OPEN_MS = 150, REPEAT_MS = 200, SHOWN_BYTES = 700 };
enum { CROWD = 20 }; /* more than the writes with ranges that may be pending at first */
enum {
    WRITE_PAUSE_MS = 25
}; /* keeps entries that change no key of the model within their budget */
/* A prompt response takes at most this many of each delay of the machine. */
enum { PROMPT_MS = 40, PROMPT_HOPS = 30, PROMPT_SYNCS = 8, PROMPT_STALLS = 6 };

static struct stream streams[2]; /* the second has the request that is left open */
static struct stream crowd[CROWD];
static const char *kept = "";
static unsigned attempts;
static bool may_pass; /* the last difference may be due to an election or to a slow moment */

/* ---- the notation ---- */

static const char *cluster_id_of(const struct node *n)
{
    exchange_try(n, &(struct exchange){"GET /livez", .status = 200});
    return text("%s", string_of(streams[0].headers, "raftkv-cluster"));
}

static const char *variable(const struct node *n, char letter)
{
    switch (letter) {
    case 'N': return n->host->name;
    case 'U': return n->url;
    case 'C': return cluster_id_of(n);
    case 'I': return text("%" PRIu64, raft_states_id(n));
    case 'P': return text("%.*s", (int)strlen(n->peer_url) - 1, n->peer_url);
    case 'S': return text("%u", attempts);
    default: return kept;
    }
}

static const char *expand(const struct node *n, const char *form)
{
    struct buf out;
    buf_init(&out, BUFFER_BYTES);
    for (const char *c = form; *c; c++) {
        char *rest;
        if (*c == '<') {
            const char *inner = text("%.*s", (int)strcspn(c + 1, ">"), c + 1);
            buf_append_str(&out, gateway_encoded(expand(n, inner)));
            c = strchr(c, '>');
        } else if (*c == '~') {
            unsigned long count = strtoul(c + 1, &rest, 10);
            const char *piece = expand(n, text("%.*s", (int)strcspn(rest + 1, "~"), rest + 1));
            while (count-- > 0)
                buf_append_str(&out, piece);
            c = strchr(rest + 1, '~');
        } else if (*c == '$') {
            buf_append_str(&out, variable(n, *++c));
        } else {
            buf_append_byte(&out, (uint8_t)(*c == '\'' ? '"' : *c));
        }
    }
    return out.len > 0 ? (const char *)out.data : "";
}

static const char *body_of(const struct stream *s)
{
    return s->body.len > 0 ? (const char *)s->body.data : "";
}

static bool has_parts(const struct node *n, const char *body, const char *parts)
{
    /* The last lines of /readyz tell of earlier refusals, which some clients provoke on purpose. */
    const char *from = body, *refusals = strstr(body, "[!]limits ");
    const size_t judged = refusals ? (size_t)(refusals - body) : strlen(body);
    for (char *rest = mem_strdup(parts ? parts : ""); rest && from;) {
        const char *form = strsep(&rest, "|"), *part = expand(n, form + (*form == '!'));
        if (*form == '!' && memmem(body, judged, part, strlen(part)))
            return false;
        if (*form != '!' && (from = strstr(from, part)) != nullptr)
            from += strlen(part);
    }
    return from != nullptr;
}

/* ---- one exchange ---- */

static void begin(struct stream *s, const struct node *n, const struct exchange *e)
{
    static const char nobody[] = "";
    char *rest = mem_strdup(expand(n, e->request));
    const char *method = strsep(&rest, " "), *path = strsep(&rest, " ");
    json_t *headers = json_pack("{s:s*,s:s*}", "authorization", admin_authorization, "Content-Type",
                                method[0] == 'P' ? "application/json" : nullptr);
    if (e->header)
        set_string(headers, text("%.*s", (int)strcspn(e->header, ":"), e->header),
                   expand(n, strchr(e->header, ':') + strlen(": ")));
    uint16_t port =
        path[0] != '/' || strncmp(path, "/v3", strlen("/v3")) == 0 ? PORT_ETCD : PORT_HTTP;
    if (s->plain || e->connects == WITHOUT_TLS)
        stream_close(s);
    s->plain = e->connects == WITHOUT_TLS;
    stream_present(s, e->connects == WITHOUT_CERTIFICATE ? nobody : nullptr);
    stream_begin(s, &(struct stream_request){n, port, method, strchr(path, '/'), headers,
                                             .body = slice_str(rest ? rest : "")});
}

/* Returns -1 if the node does not tell its metrics. */
static long count_of(const struct node *n, const char *sample)
{
    if (exchange_try(n, &(struct exchange){"GET /metrics", 200, .waits = true}))
        return -1;
    const char *name = text("\n%s ", expand(n, sample)), *line = strstr(body_of(streams), name);
    return line ? strtol(line + strlen(name), nullptr, 10) : 0;
}

static uint64_t prompt_us(void)
{
    const struct os_options *o = &world.plan.os;
    return PROMPT_MS * OS_MS + PROMPT_HOPS * (uint64_t)(o->latency_us + o->wake_us + o->work_us) +
           PROMPT_SYNCS * (uint64_t)o->sync_us +
           PROMPT_STALLS * (uint64_t)(o->preempt_us + o->jitter_us);
}

static void keep_field(const struct stream *s, const char *name)
{
    const char *pattern = text("\"%s\":", name), *value = strstr(body_of(s), pattern);
    value = value ? value + strlen(pattern) : "";
    value += *value == '"';
    kept = text("%.*s", (int)strcspn(value, "\",}"), value);
}

static bool is_expected(const struct node *n, const struct stream *s, const struct exchange *e)
{
    if (e->status == 0)
        return !s->complete && !s->broken;
    return s->status == e->status && (s->complete || !e->request) &&
           has_parts(n, body_of(s), e->parts);
}

static const char *request_shown(const struct exchange *e)
{
    return e->request ? e->request : "an open request";
}

static const char *difference(const struct node *n, const struct stream *s,
                              const struct exchange *e)
{
    may_pass = !s->complete || !e->request || s->status == 429 || s->status > 501 ||
               strstr(body_of(s), "\"results_gone\"") || strstr(body_of(s), "response is lost") ||
               strstr(body_of(s), "Service Unavailable");
    return text("%s answers %.300s with %d %.*s, instead of %d %s", n->host->name, request_shown(e),
                s->status, SHOWN_BYTES, body_of(s), e->status, e->parts ? e->parts : "");
}

/* A stream is never complete, so one that was left open is read until it has the expected parts. */
const char *exchange_try(const struct node *n, const struct exchange *e)
{
    struct stream *s = &streams[!e->request || e->status == 0];
    uint64_t began = os_now(),
             until = began + (e->status ? RESPONSE_S * OS_S : OPEN_MS * OS_MS + prompt_us());
    if (e->request)
        begin(s, n, e);
    while ((e->request || !has_parts(n, body_of(s), e->parts)) && stream_advance(s, until))
        continue;
    uint64_t took = os_now() - began;
    if (!is_expected(n, s, e))
        return difference(n, s, e);
    if (e->keeps)
        keep_field(s, e->keeps);
    if (e->waits || e->status == 0 || took <= prompt_us())
        return nullptr;
    may_pass = true;
    return text("%s answers %.300s only after %" PRIu64 " ms", n->host->name, request_shown(e),
                took / OS_MS);
}

json_t *exchange_body(void)
{
    return json_loads(body_of(streams), 0, nullptr);
}

/* A stream sends only while it is advanced, so all requests leave before any response is awaited. */
static const char *try_in_crowd(const struct node *n, const struct exchange *e)
{
    for (struct stream *s = crowd; s < crowd + CROWD; s++)
        begin(s, n, e);
    os_sleep(PROMPT_HOPS * (uint64_t)world.plan.os.latency_us);
    for (struct stream *s = crowd; s < crowd + CROWD; s++)
        stream_advance(s, 0);
    const char *why = exchange_try(n, e);
    for (struct stream *s = crowd; s < crowd + CROWD && !why; s++) {
        for (uint64_t until = os_now() + RESPONSE_S * OS_S; stream_advance(s, until);)
            continue;
        if (!is_expected(n, s, e))
            why = difference(n, s, e);
    }
    for (struct stream *s = crowd; s < crowd + CROWD; s++)
        stream_close(s);
    return why;
}

/* A request that was given up may still end, and be counted. */
static const char *try_and_count(const struct node *n, const struct exchange *e)
{
    long before = e->counter ? count_of(n, e->counter) : 0;
    const char *why = (e->crowded ? try_in_crowd : exchange_try)(n, e);
    if (why || !e->counter || count_of(n, e->counter) == before + 1)
        return why;
    may_pass = true;
    return text("%s does not count %s once in %s", n->host->name, e->request, e->counter);
}

void exchanges_require(const struct node *n, const struct exchange *first, size_t count)
{
    uint64_t began = os_now();
    attempts++;
    for (const struct exchange *e = first; e < first + count;) {
        const char *why = try_and_count(n, e);
        if (why && (!may_pass || os_now() > patience_from(began)))
            violated(may_pass ? PROMISE_PROGRESS : PROMISE_PROTOCOL, ALL_KEYS, "%s", why);
        if (why)
            os_sleep(REPEAT_MS * OS_MS);
        else if (e->request && e->request[0] != 'G' && e + 1 < first + count && e[1].request)
            os_sleep((e->crowded ? 2U * CROWD : 1U) * WRITE_PAUSE_MS * OS_MS);
        attempts += why != nullptr;
        e = why ? first : e + 1;
    }
    stream_close(&streams[1]);
}

void exchanges_close(void)
{
    stream_close(&streams[0]);
}
