/* Decodes the requests for keys: their conditions, sessions and parameters. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"

/* ---- headers ---- */

/* Parses one version in double quotes. Anything else is rejected, so that a condition is never
 * ignored. */
static int parse_etag(const char *header, const char *text, uint64_t *version, struct err *err)
{
    char digits[24];
    size_t len = strlen(text);
    if (len < 3 || len - 2 >= sizeof(digits) || text[0] != '"' || text[len - 1] != '"') {
        return err_set(err, ERR_BAD_REQUEST,
                       "%s: %.40s must be a single version in quotes, such as \"7\"", header, text);
    }
    memcpy(digits, text + 1, len - 2);
    digits[len - 2] = '\0';
    if (digits[0] == '0' || opt_parse_uint(digits, version) != 0) {
        return err_set(err, ERR_BAD_REQUEST,
                       "%s: %.40s must be a single version in quotes, such as \"7\"", header, text);
    }
    return 0;
}

/* Parses one entity tag of a list, and returns the position after it, or NULL if it is
 * malformed. Sets *has if the tag is that of `version`. Weak tags match too, because a proxy
 * that compresses a reply marks its tag as weak. */
static const char *take_tag(const char *at, uint64_t version, bool *has)
{
    char own[24];
    size_t len = (size_t)snprintf(own, sizeof(own), "\"%llu\"", (unsigned long long)version);
    const char *from = strncmp(at, "W/", 2) == 0 ? at + 2 : at;
    const char *end = from + 1;
    if (*from != '"')
        return NULL;
    while ((unsigned char)*end > ' ' && *end != '"' && *end != 0x7f)
        end++;
    if (*end != '"')
        return NULL;
    end++;
    *has = *has || ((size_t)(end - from) == len && memcmp(from, own, len) == 0);
    return end;
}

/* Parses "*" or a list of entity tags (RFC 9110 §13.1.2), and sets *has if it matches `version`.
 * Returns false if the text is malformed. */
static bool tags_have(const char *list, uint64_t version, bool *has)
{
    const char *at = list + strspn(list, " \t,"), *first = at;
    *has = strcmp(list, "*") == 0;
    if (*has)
        return true;
    while (at && *at) {
        at = take_tag(at, version, has);
        if (at && *at && strcspn(at, ",") != strspn(at, " \t"))
            return false; /* there is other text between the tag and the comma */
        at = at ? at + strspn(at, " \t,") : NULL;
    }
    return at && at > first;
}

bool client_has_version(const struct http_exchange *x, uint64_t version)
{
    const char *tags = x->if_changed ? http_request_header(x->http, "If-None-Match", NULL) : NULL;
    bool has = false;
    return tags && tags_have(tags, version, &has) && has;
}

static int once(const struct http_request *r, const char *name, const char **value, struct err *err)
{
    unsigned count = 0;
    *value = http_request_header(r, name, &count);
    return count > 1 ? err_set(err, ERR_BAD_REQUEST, "%s is given %u times", name, count) : 0;
}

static int decode_conditions(struct http_exchange *x, struct err *err)
{
    struct api_request *q = &x->call.request;
    const char *match, *none_match;
    int code = once(x->http, "If-Match", &match, err);
    if (code == 0)
        code = once(x->http, "If-None-Match", &none_match, err);
    if (code != 0)
        return code;
    if (match && none_match)
        return err_set(err, ERR_BAD_REQUEST, "If-Match and If-None-Match cannot be combined");
    if (match && (q->op == API_PUT || q->op == API_DELETE)) {
        q->condition.kind = CONDITION_VERSION;
        return parse_etag("If-Match", match, &q->condition.version, err);
    }
    if (none_match && q->op == API_PUT) {
        if (strcmp(none_match, "*") != 0) {
            return err_set(err, ERR_BAD_REQUEST,
                           "If-None-Match: %.40s is not supported; a PUT accepts only *",
                           none_match);
        }
        q->condition.kind = CONDITION_ABSENT;
        return 0;
    }
    if (none_match && q->op == API_GET) {
        bool has;
        x->if_changed = tags_have(none_match, 0, &has);
        return x->if_changed ? 0
                             : err_set(err, ERR_BAD_REQUEST,
                                       "If-None-Match: %.40s is neither * nor a list of tags in "
                                       "quotes",
                                       none_match);
    }
    if (match || none_match) {
        return err_set(err, ERR_BAD_REQUEST, "%s is not supported here",
                       match ? "If-Match" : "If-None-Match");
    }
    return 0;
}

/* Rejects a partial PUT (RFC 9110 §14.5). A Content-Range that covers the whole value is
 * accepted. */
static int check_whole(const struct http_request *r, struct err *err)
{
    const char *range = http_request_header(r, "Content-Range", NULL);
    size_t len = r->body.len;
    char whole[64];
    if (!range)
        return 0;
    snprintf(whole, sizeof(whole), "bytes 0-%zu/%zu", len - 1, len);
    if (len > 0 && strcasecmp(range, whole) == 0)
        return 0;
    return err_set(err, ERR_BAD_REQUEST,
                   "Content-Range: %.60s is not supported; send the whole value", range);
}

static int decode_session(const struct http_request *r, struct api_session *session,
                          struct err *err)
{
    const char *client, *seq;
    int code = once(r, "RaftKV-Client", &client, err);
    if (code == 0)
        code = once(r, "RaftKV-Seq", &seq, err);
    if (code != 0 || (!client && !seq))
        return code;
    if (!client || !seq)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client and RaftKV-Seq must be sent together");
    if (!api_client_valid(slice_str(client))) {
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client must be 1 to %d printable characters",
                       COMMAND_CLIENT_BYTES);
    }
    if (opt_parse_uint(seq, &session->seq) != 0 || session->seq == 0 ||
        session->seq > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Seq: %.40s is not a positive number", seq);
    memcpy(session->client, client, strlen(client) + 1);
    return 0;
}

/* ---- parameters ---- */

/* The parameters of writes come first, then those of all reads, and then the one that only a get
 * has. */
enum {
    P_TIMEOUT,
    P_REDIRECT,
    P_TIMINGS,
    P_WRITE_COUNT,
    P_CONSISTENCY = P_WRITE_COUNT,
    P_MIN_INDEX,
    P_MAX_STALE,
    P_RAW,
    P_GET_COUNT
};
#define WRITE_PARAMETERS                                                                           \
    [P_TIMEOUT] = {.name = "timeout"}, [P_REDIRECT] = {.name = "redirect"},                        \
    [P_TIMINGS] = {.name = "timings"}
#define READ_PARAMETERS                                                                            \
    WRITE_PARAMETERS, [P_CONSISTENCY] = {.name = "consistency"},                                   \
                      [P_MIN_INDEX] = {.name = "min_index"},                                       \
                      [P_MAX_STALE] = {.name = "max_stale_ms"}

static int parse_consistency(const struct query_parameter *p, enum api_consistency *mode,
                             struct err *err)
{
    static const char *const words[] = {"linearizable", "lease", "stale"};
    if (!p->seen)
        return 0;
    for (int i = 0; i < 3; i++) {
        if (p->has_value && p->value.data && strcmp((const char *)p->value.data, words[i]) == 0 &&
            strlen(words[i]) == p->value.len) {
            *mode = (enum api_consistency)(API_LINEARIZABLE + i);
            return 0;
        }
    }
    return err_set(err, ERR_BAD_REQUEST, "consistency=%.40s: must be linearizable, lease or stale",
                   p->has_value && p->value.data ? (const char *)p->value.data : "");
}

static int decode_common(struct api_request *q, const struct query_parameter *p, struct err *err)
{
    int code = query_timeout(&p[P_TIMEOUT], &q->timeout_ms, err);
    code = code ? code : query_flag(&p[P_REDIRECT], &q->redirect, err);
    if (code == 0 && p[P_TIMINGS].seen && p[P_TIMINGS].has_value)
        return err_set(err, ERR_BAD_REQUEST, "timings takes no value");
    q->timings = p[P_TIMINGS].seen;
    return code;
}

static int decode_read_options(struct api_request *q, const struct query_parameter *p,
                               struct err *err)
{
    int code = decode_common(q, p, err);
    code = code ? code : parse_consistency(&p[P_CONSISTENCY], &q->read.consistency, err);
    code = code ? code : query_number(&p[P_MIN_INDEX], API_NUMBER_MAX, &q->read.min_index, err);
    code = code ? code : query_number(&p[P_MAX_STALE], 1ULL << 40, &q->read.max_stale_ms, err);
    if (code == 0 && p[P_MAX_STALE].seen && q->read.max_stale_ms == 0) {
        return err_set(err, ERR_BAD_REQUEST,
                       "max_stale_ms=0 can never be met; use consistency=linearizable instead");
    }
    return code;
}

static int decode_write_parameters(struct http_exchange *x, struct err *err)
{
    if (!x->http->query.data)
        return 0;
    struct query_parameter p[P_WRITE_COUNT] = {WRITE_PARAMETERS};
    int code = query_parse(x->http->query, p, P_WRITE_COUNT, err);
    code = code ? code : decode_common(&x->call.request, p, err);
    query_release(p, P_WRITE_COUNT);
    return code;
}

static int decode_get_parameters(struct http_exchange *x, bool *raw, struct err *err)
{
    if (!x->http->query.data)
        return 0;
    struct query_parameter p[P_GET_COUNT] = {READ_PARAMETERS, [P_RAW] = {.name = "raw"}};
    int code = query_parse(x->http->query, p, P_GET_COUNT, err);
    code = code ? code : decode_read_options(&x->call.request, p, err);
    code = code ? code : query_flag(&p[P_RAW], raw, err);
    x->by_accept = !p[P_RAW].seen;
    query_release(p, P_GET_COUNT);
    return code;
}

/* ---- get, put, delete, batch ---- */

/* Most keys have no escapes, and need no copy. */
static int decode_key(struct http_exchange *x, struct slice raw, struct err *err)
{
    x->call.request.key = raw;
    if (raw.len == 0 || !memchr(raw.data, '%', raw.len))
        return 0;
    buf_init(&x->bytes, raw.len);
    int code = target_decode(raw, false, &x->bytes, err);
    x->call.request.key = slice_of(x->bytes.data, x->bytes.len);
    return code;
}

/* Only the first type counts, as in "application/octet-stream, text/html". */
static bool accepts_bytes(const char *accept)
{
    static const char bytes[] = "application/octet-stream";
    size_t len = sizeof(bytes) - 1;
    return accept && strncasecmp(accept, bytes, len) == 0 && strchr(",; \t", accept[len]);
}

int decode_get(struct http_exchange *x, struct slice argument, struct err *err)
{
    bool raw = accepts_bytes(http_request_header(x->http, "Accept", NULL));
    x->by_accept = true;
    int code = decode_key(x, argument, err);
    code = code ? code : decode_get_parameters(x, &raw, err);
    x->call.rows = raw ? &rows_as_bytes : &rows_as_json;
    return code ? code : decode_conditions(x, err);
}

int decode_delete(struct http_exchange *x, struct slice argument, struct err *err)
{
    int code = decode_key(x, argument, err);
    code = code ? code : decode_write_parameters(x, err);
    code = code ? code : decode_conditions(x, err);
    return code ? code : decode_session(x->http, &x->call.request.session, err);
}

int decode_put(struct http_exchange *x, struct slice argument, struct err *err)
{
    int code = decode_delete(x, argument, err);
    x->call.request.value = x->http->body;
    return code ? code : check_whole(x->http, err);
}

/* The live page sends the key of a write in the query, which browsers and proxies do not normalize. */
int decode_page_write(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct query_parameter p[] = {{.name = "key"}};
    (void)argument;
    int code = query_parse(x->http->query, p, 1, err);
    x->bytes = p[0].value;
    x->call.request.key = slice_of(x->bytes.data, x->bytes.len);
    x->call.request.value = x->http->body;
    code = code ? code : check_whole(x->http, err);
    code = code ? code : decode_conditions(x, err);
    return code ? code : decode_session(x->http, &x->call.request.session, err);
}

int decode_batch(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct api_error e;
    struct buf writes;
    (void)argument;
    int code = decode_write_parameters(x, err);
    code = code ? code : decode_session(x->http, &q->session, err);
    if (code != 0)
        return code;
    if (api_batch_decode(x->http->body, server_value_bytes_max(x->api->server), &writes,
                         &q->batch.count, &e) != 0) {
        x->limit = e.limit;
        x->actual = e.actual;
        return err_set(err, e.code, "%s", e.message);
    }
    x->bytes = writes;
    q->batch.writes = slice_of(writes.data, writes.len);
    http_request_drop_body(x->http);
    return 0;
}

/* ---- scan ---- */

enum {
    S_PREFIX = P_RAW,
    S_START,
    S_END,
    S_LIMIT,
    S_MAX_BYTES,
    S_CURSOR,
    S_REVERSE,
    S_KEYS_ONLY,
    S_DIGEST,
    S_DIVERGED,
    S_COUNT
};

static struct slice given_bytes(const struct query_parameter *p)
{
    if (!p->seen)
        return (struct slice){0};
    return p->value.data ? slice_of(p->value.data, p->value.len) : slice_str("");
}

static int decode_choice(const struct query_parameter *p, enum api_choice *out, struct err *err)
{
    bool flag = false;
    int code = query_flag(p, &flag, err);
    *out = !p->seen ? API_UNSET : flag ? API_YES : API_NO;
    return code;
}

static int decode_range(struct api_scan *s, const struct query_parameter *p, struct err *err)
{
    s->prefix = given_bytes(&p[S_PREFIX]);
    s->start = given_bytes(&p[S_START]);
    s->end = given_bytes(&p[S_END]);
    s->cursor = given_bytes(&p[S_CURSOR]);
    int code = query_number(&p[S_LIMIT], LIMIT_PAGE_ITEMS, &s->limit, err);
    code = code ? code : query_number(&p[S_MAX_BYTES], API_PAGE_BYTES, &s->max_bytes, err);
    code = code ? code : decode_choice(&p[S_REVERSE], &s->reverse, err);
    code = code ? code : decode_choice(&p[S_KEYS_ONLY], &s->keys_only, err);
    code = code ? code : query_flag(&p[S_DIGEST], &s->digest, err);
    code = code ? code : query_flag(&p[S_DIVERGED], &s->diverged_too, err);
    if (code == 0 && ((p[S_LIMIT].seen && !s->limit) || (p[S_MAX_BYTES].seen && !s->max_bytes)))
        return err_set(err, ERR_BAD_REQUEST, "limit and max_bytes must be at least 1");
    return code;
}

int decode_scan(struct http_exchange *x, struct slice argument, struct err *err)
{
    static const struct query_parameter names[S_COUNT] = {
        READ_PARAMETERS,
        [S_PREFIX] = {.name = "prefix"},
        [S_START] = {.name = "start"},
        [S_END] = {.name = "end"},
        [S_LIMIT] = {.name = "limit"},
        [S_MAX_BYTES] = {.name = "max_bytes"},
        [S_CURSOR] = {.name = "cursor"},
        [S_REVERSE] = {.name = "reverse"},
        [S_KEYS_ONLY] = {.name = "keys_only"},
        [S_DIGEST] = {.name = "digest"},
        [S_DIVERGED] = {.name = "fenced"},
    };
    struct api_request *q = &x->call.request;
    (void)argument;
    x->parameters = mem_dup(names, sizeof(names));
    x->parameter_count = S_COUNT;
    int code = query_parse(x->http->query, x->parameters, S_COUNT, err);
    code = code ? code : decode_read_options(q, x->parameters, err);
    code = code ? code : decode_range(&q->scan, x->parameters, err);
    x->call.rows = q->scan.digest ? &rows_as_digest : &rows_as_json;
    return code ? code : decode_conditions(x, err);
}
