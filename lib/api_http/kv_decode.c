/* Decodes the requests for keys: their conditions and parameters. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/api/steps.h"
#include "lib/api_http/decode_internal.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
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
        return nullptr;
    while ((unsigned char)*end > ' ' && *end != '"' && *end != 0x7f)
        end++;
    if (*end != '"')
        return nullptr;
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
        at = at ? at + strspn(at, " \t,") : nullptr;
    }
    return at && at > first;
}

bool client_has_version(const struct http_exchange *x, uint64_t version)
{
    const char *tags =
        x->if_changed ? http_request_header(x->http, "If-None-Match", nullptr) : nullptr;
    bool has = false;
    return tags && tags_have(tags, version, &has) && has;
}

int decode_conditions(struct http_exchange *x, struct err *err)
{
    struct api_request *q = &x->call.request;
    bool writes = q->op == API_PUT || q->op == API_LOCK || q->op == API_ADD;
    const char *match, *none_match;
    int code = header_once(x->http, "If-Match", &match, err);
    if (code == 0)
        code = header_once(x->http, "If-None-Match", &none_match, err);
    if (code != 0)
        return code;
    if (match && none_match)
        return err_set(err, ERR_BAD_REQUEST, "If-Match and If-None-Match cannot be combined");
    if (match && (writes || q->op == API_DELETE)) {
        q->condition.kind = CONDITION_VERSION;
        return parse_etag("If-Match", match, &q->condition.version, err);
    }
    if (none_match && writes) {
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
    const char *range = http_request_header(r, "Content-Range", nullptr);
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

/* ---- parameters ---- */

static int decode_at(const struct query_parameter *p, struct api_read_options *read,
                     struct err *err)
{
    read->has_at = p->seen;
    if (slice_compare(given_bytes(p), slice_str("now")) == 0) {
        read->at = API_AT_NOW;
        return 0;
    }
    if (p->seen && !history_point_parse(given_bytes(p), &read->at))
        return parameter_flaw(p, "must be now, " HISTORY_POINT_FORMS, err);
    read->at = p->seen ? history_point_anchor(read->at, clock_wall_ms()) : 0;
    return 0;
}

enum { W_TTL = P_WRITE_COUNT, W_LEASE, W_OWN, W_KEEP, W_COUNT };

static int decode_wait(struct api_request *q, const struct query_parameter *p, struct err *err)
{
    const struct slice text = given_bytes(p);
    bool good = strlen((const char *)text.data) == text.len &&
                opt_parse_duration((const char *)text.data, &q->wait_ms) == 0;
    q->op = API_LOCK;
    const char *flaw = "must be a duration up to 10m, such as 90s";
    return parameter_flaw(p, good ? nullptr : flaw, err);
}

/* Besides `ttl` and `lease`, a PUT has `wait`, and a POST has `add` and `keep_lease`. */
static int decode_value_parameters(struct http_exchange *x, struct err *err)
{
    struct api_request *q = &x->call.request;
    bool adds = q->op == API_ADD;
    if (!x->http->query.data && !adds)
        return 0;
    struct query_parameter p[W_COUNT] = {
        WRITE_PARAMETERS, [W_TTL] = {.name = "ttl"}, [W_LEASE] = {.name = "lease"},
        [W_OWN] = {.name = adds ? "add" : "wait"}, [W_KEEP] = {.name = "keep_lease"}};
    const struct query_parameter *ttl = &p[W_TTL], *lease = &p[W_LEASE], *own = &p[W_OWN];
    bool keep = false;
    int code = query_parse(x->http->query, p, adds ? W_COUNT : W_KEEP, err);
    code = code ? code : decode_common(q, p, err);
    if (code == 0 && ttl->seen)
        code = parameter_flaw(ttl, api_ttl_parse(given_bytes(ttl), &q->ttl_ms), err);
    if (code == 0 && lease->seen)
        code = parameter_flaw(lease, api_lease_parse(given_bytes(lease), &q->lease), err);
    code = code ? code : query_flag(&p[W_KEEP], &keep, err);
    if (code == 0 && p[W_KEEP].seen)
        code = parameter_flaw(&p[W_KEEP], api_keep_lease(keep, &q->lease), err);
    if (code == 0 && (own->seen || adds)) {
        code = adds ? parameter_flaw(own, api_addend_parse(given_bytes(own), &q->addend), err)
                    : decode_wait(q, own, err);
    }
    query_release(p, W_COUNT);
    return code;
}

static int decode_get_parameters(struct http_exchange *x, bool *raw, struct err *err)
{
    if (!x->http->query.data)
        return 0;
    enum { P_RAW = P_READ_COUNT, P_AT, P_GET_COUNT };
    struct query_parameter p[P_GET_COUNT] = {READ_PARAMETERS, [P_RAW] = {.name = "raw"},
                                             [P_AT] = {.name = "at"}};
    int code = query_parse(x->http->query, p, P_GET_COUNT, err);
    code = code ? code : decode_read_options(&x->call.request, p, err);
    code = code ? code : query_flag(&p[P_RAW], raw, err);
    code = code ? code : decode_at(&p[P_AT], &x->call.request.read, err);
    x->by_accept = !p[P_RAW].seen;
    query_release(p, P_GET_COUNT);
    return code;
}

/* ---- get, put, add, delete, batch ---- */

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
    bool raw = accepts_bytes(http_request_header(x->http, "Accept", nullptr));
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
    return code ? code : decode_write_headers(x, err);
}

/* An empty object is accepted, because some clients cannot send a POST without a body. */
static int check_add_body(const struct http_request *r, struct err *err)
{
    if (api_empty_request_decode(r->body, err) == 0)
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "an addition takes no body; give the amount as ?add=N");
}

int decode_put(struct http_exchange *x, struct slice argument, struct err *err)
{
    int code = decode_key(x, argument, err);
    code = code ? code : decode_value_parameters(x, err);
    code = code ? code : decode_conditions(x, err);
    code = code ? code : decode_write_headers(x, err);
    if (x->call.request.op == API_ADD)
        return code ? code : check_add_body(x->http, err);
    x->call.request.value = x->http->body;
    return code ? code : check_whole(x->http, err);
}

/* The console sends the key of a write in the query, which browsers and proxies do not normalize. */
int decode_page_write(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p[] = {{.name = "key"}};
    int code = query_parse(x->http->query, p, 1, err);
    x->bytes = p[0].value;
    x->call.request.key = slice_of(x->bytes.data, x->bytes.len);
    x->call.request.value = x->http->body;
    code = code ? code : check_whole(x->http, err);
    code = code ? code : decode_conditions(x, err);
    return code ? code : decode_write_headers(x, err);
}

int decode_batch(struct http_exchange *x, struct slice, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct api_error e;
    struct buf writes;
    int code = decode_write_parameters(x, err);
    code = code ? code : decode_write_headers(x, err);
    if (code != 0)
        return code;
    if (api_batch_decode(x->http->body, server_value_bytes_max(x->api->server), &writes,
                         &q->batch.count, &e) != 0) {
        if (e.code == ERR_TOO_LARGE && e.limit == server_value_bytes_max(x->api->server))
            limit_hit(HIT_VALUE_SIZE);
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
    S_PREFIX = P_READ_COUNT,
    S_START,
    S_END,
    S_LIMIT,
    S_MAX_BYTES,
    S_CURSOR,
    S_REVERSE,
    S_KEYS_ONLY,
    S_DIGEST,
    S_DIVERGED,
    S_AT,
    S_SNAPSHOT,
    S_COUNTS,
    S_DELIMITER,
    S_INDEX,
    S_EQ, /* the bounds are in the order of enum index_bound */
    S_GT,
    S_GTE,
    S_LT,
    S_LTE,
    S_COUNT
};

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
    s->delimiter = given_bytes(&p[S_DELIMITER]);
    s->index = given_bytes(&p[S_INDEX]);
    for (int bound = 0; bound < INDEX_BOUNDS; bound++)
        s->bounds[bound] = given_bytes(&p[S_EQ + bound]);
    int code = query_number(&p[S_LIMIT], LIMIT_PAGE_ITEMS, &s->limit, err);
    code = code ? code : query_number(&p[S_MAX_BYTES], API_PAGE_BYTES, &s->max_bytes, err);
    code = code ? code : decode_choice(&p[S_REVERSE], &s->reverse, err);
    code = code ? code : decode_choice(&p[S_KEYS_ONLY], &s->keys_only, err);
    code = code ? code : query_flag(&p[S_DIGEST], &s->digest, err);
    code = code ? code : query_flag(&p[S_DIVERGED], &s->allow_diverged, err);
    if (code == 0 && ((p[S_LIMIT].seen && !s->limit) || (p[S_MAX_BYTES].seen && !s->max_bytes)))
        return err_set(err, ERR_BAD_REQUEST, "limit and max_bytes must be at least 1");
    return code;
}

int decode_scan(struct http_exchange *x, struct slice, struct err *err)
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
        [S_AT] = {.name = "at"},
        [S_SNAPSHOT] = {.name = "snapshot"},
        [S_COUNTS] = {.name = "count"},
        [S_DELIMITER] = {.name = "delimiter"},
        [S_INDEX] = {.name = "index"},
        [S_EQ] = {.name = "eq"},
        [S_GT] = {.name = "gt"},
        [S_GTE] = {.name = "gte"},
        [S_LT] = {.name = "lt"},
        [S_LTE] = {.name = "lte"},
    };
    struct api_request *q = &x->call.request;
    bool counts = false;
    enum api_choice snapshot = API_UNSET;
    int code = keep_parameters(x, names, S_COUNT, err);
    code = code ? code : decode_read_options(q, x->parameters, err);
    code = code ? code : decode_range(&q->scan, x->parameters, err);
    code = code ? code : decode_at(&x->parameters[S_AT], &q->read, err);
    code = code ? code : query_flag(&x->parameters[S_COUNTS], &counts, err);
    code = code ? code : decode_choice(&x->parameters[S_SNAPSHOT], &snapshot, err);
    q->read.no_snapshot = snapshot == API_NO;
    q->op = counts ? API_COUNT : API_SCAN;
    x->call.rows = q->scan.digest ? &rows_as_digest : &rows_as_json;
    return code ? code : decode_conditions(x, err);
}
