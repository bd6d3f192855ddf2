/*
 * Every request comes through here: the table of routes, what each must satisfy before a handler
 * sees it, and what each reply bears.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/clock.h"
#include "lib/base/opt.h"
#include "lib/node/node_internal.h"
#include "lib/node/origin.h"

enum { BODY_NONE, BODY_VALUE, BODY_BATCH, BODY_SMALL, BODY_PEER, BODY_CHUNK };

enum {
    ROUTES_SMALL_BODY = 64 << 10,
    ROUTES_CHUNK_BODY = 2 << 20,
    ROUTES_BATCH_BODY = 2 * LIMIT_BATCH_BYTES + LIMIT_BATCH_WRITES * 128, /* some of it escaped */
};

struct route {
    enum http_method method;
    /* "{id}": one segment; a trailing "*": everything after, which may not be empty */
    const char *path;
    int body;
    bool before_cluster; /* answered also while there is no cluster */
    void (*plain)(struct node *, struct http_request *);
    void (*with)(struct node *, struct http_request *, struct slice);
};

/* GET stands for HEAD too. The first ones are what clients do with keys, in the order of enum
 * node_op: how long they wait is measured. */
static const struct route routes[] = {
    {HTTP_GET, "/kv/*", BODY_NONE, false, NULL, http_kv_key},
    {HTTP_PUT, "/kv/*", BODY_VALUE, false, NULL, http_kv_key},
    {HTTP_DELETE, "/kv/*", BODY_NONE, false, NULL, http_kv_key},
    {HTTP_GET, "/kv", BODY_NONE, false, http_kv_scan, NULL},
    {HTTP_POST, "/batch", BODY_BATCH, false, http_batch, NULL},
    {HTTP_GET, "/status", BODY_NONE, true, http_status, NULL},
    {HTTP_GET, "/node", BODY_NONE, true, http_node, NULL},
    {HTTP_GET, "/members", BODY_NONE, true, http_members, NULL},
    {HTTP_POST, "/members", BODY_SMALL, false, http_members_add, NULL},
    {HTTP_DELETE, "/members/{id}", BODY_NONE, false, NULL, http_member_remove},
    {HTTP_POST, "/members/{id}/promote", BODY_SMALL, false, NULL, http_member_promote},
    {HTTP_POST, "/members/{id}/replace", BODY_SMALL, false, NULL, http_member_replace},
    {HTTP_GET, "/leader", BODY_NONE, true, http_leader_get, NULL},
    {HTTP_POST, "/leader", BODY_SMALL, false, http_leader_post, NULL},
    {HTTP_GET, "/livez", BODY_NONE, true, http_livez, NULL},
    {HTTP_GET, "/readyz", BODY_NONE, true, http_readyz, NULL},
    {HTTP_GET, "/health", BODY_NONE, true, http_health, NULL},
    {HTTP_GET, "/metrics", BODY_NONE, true, http_metrics, NULL},
    {HTTP_GET, "/debug/raft", BODY_NONE, true, http_debug_raft, NULL},
    {HTTP_GET, "/debug/log", BODY_NONE, true, http_debug_log, NULL},
    {HTTP_GET, "/debug/trace", BODY_NONE, true, http_debug_trace, NULL},
    {HTTP_GET, "/backup", BODY_NONE, false, http_backup, NULL},
    {HTTP_DELETE, "/backup", BODY_NONE, false, http_backup_end, NULL},
    {HTTP_GET, "/members/{id}/node", BODY_NONE, false, NULL, http_relay_node},
    {HTTP_GET, "/members/{id}/backup", BODY_NONE, false, NULL, http_relay_backup},
    {HTTP_DELETE, "/members/{id}/backup", BODY_NONE, false, NULL, http_relay_backup},
    {HTTP_GET, "/faults", BODY_NONE, true, http_faults_get, NULL},
    {HTTP_POST, "/faults", BODY_SMALL, true, http_faults_post, NULL},
    {HTTP_DELETE, "/faults", BODY_NONE, true, http_faults_clear, NULL},
    {HTTP_DELETE, "/faults/{id}", BODY_NONE, true, NULL, http_fault_clear},
    {HTTP_POST, "/raft/message", BODY_PEER, true, http_peer_message, NULL},
    {HTTP_GET, "/raft/hello", BODY_NONE, true, http_peer_hello, NULL},
    {HTTP_POST, "/raft/snapshot", BODY_CHUNK, true, http_peer_snapshot, NULL},
    {HTTP_GET, "/", BODY_NONE, true, http_page, NULL},
    {HTTP_GET, "/debug/cluster", BODY_NONE, true, http_survey_raft, NULL},
    {HTTP_GET, "/debug/cluster/trace", BODY_NONE, true, http_survey_trace, NULL},
    {HTTP_GET, "/debug/members/{id}/kv", BODY_NONE, false, NULL, http_survey_relay},
    {HTTP_POST, "/debug/members/{id}/batch", BODY_BATCH, false, NULL, http_survey_relay},
    {HTTP_POST, "/debug/members/{id}/faults", BODY_SMALL, false, NULL, http_survey_relay},
    {HTTP_DELETE, "/debug/members/{id}/faults", BODY_NONE, false, NULL, http_survey_relay},
};
static const size_t route_count = sizeof(routes) / sizeof(routes[0]);

/* ---- matching ---- */

static bool path_matches(const char *pattern, struct slice path, struct slice *with)
{
    size_t i = 0;
    for (const char *p = pattern; *p; p++) {
        if (*p == '*') {
            *with = slice_of(path.data + i, path.len - i);
            return true;
        }
        if (*p == '{') {
            size_t start = i;
            while (i < path.len && path.data[i] != '/')
                i++;
            *with = slice_of(path.data + start, i - start);
            if (with->len == 0)
                return false;
            p = strchr(p, '}');
            continue;
        }
        if (i == path.len || path.data[i] != (uint8_t)*p)
            return false;
        i++;
    }
    return i == path.len;
}

bool request_writes(const struct http_request *r)
{
    return r->method != HTTP_GET && r->method != HTTP_HEAD;
}

/* The route, or NULL; *other_method: the path exists. */
static const struct route *route_find(const struct http_request *r, struct slice *with,
                                      bool *other_method)
{
    enum http_method method = r->method == HTTP_HEAD ? HTTP_GET : r->method;
    *other_method = false;
    for (size_t i = 0; i < route_count; i++)
        if (routes[i].method == method && path_matches(routes[i].path, r->path, with))
            return &routes[i];
    for (size_t i = 0; i < route_count && !*other_method; i++)
        *other_method = path_matches(routes[i].path, r->path, with);
    return NULL;
}

bool routes_member(void *node, const struct http_request *head)
{
    static const char prefix[] = "/raft/";
    (void)node;
    return head->path.len >= sizeof(prefix) &&
           memcmp(head->path.data, prefix, sizeof(prefix) - 1) == 0;
}

/* What operators and their programs ask of this node alone. */
bool routes_probe(void *node, const struct http_request *head)
{
    struct slice with;
    bool other_method;
    const struct route *route = route_find(head, &with, &other_method);
    (void)node;
    return route && route->before_cluster && !request_writes(head);
}

/* --max-value-size is for what clients send. What a leader has accepted, by its own option, is an
 * entry of the log, and every member takes it. */
size_t routes_body_max(void *node, const struct http_request *head, struct http_reply *refuse)
{
    const struct node *n = node;
    struct slice with;
    bool other_method;
    const struct route *route = route_find(head, &with, &other_method);
    (void)refuse;
    switch (route ? route->body : BODY_SMALL) {
    case BODY_VALUE: return n->options.value_bytes_max;
    case BODY_BATCH: return ROUTES_BATCH_BODY;
    case BODY_PEER: return LIMIT_PEER_MESSAGE_BYTES;
    case BODY_CHUNK: return ROUTES_CHUNK_BODY;
    case BODY_SMALL: return ROUTES_SMALL_BODY;
    default: return 0;
    }
}

void routes_part(void *node, const struct http_request *head)
{
    struct node *n = node;
    struct slice with;
    bool other_method;
    const struct route *route = route_find(head, &with, &other_method);
    if (route && route->body == BODY_PEER)
        n->part_us = clock_now_us();
}

/* ---- what every request must satisfy ---- */

static bool content_is_json(const char *type)
{
    static const char json[] = "application/json";
    size_t len = sizeof(json) - 1;
    if (!type || strncasecmp(type, json, len) != 0)
        return false;
    type += len + strspn(type + len, " \t");
    return *type == '\0' || *type == ';';
}

int routes_check_cluster(const struct node *n, const char *cluster, struct err *err)
{
    if (!cluster || !n->has_cluster || strcasecmp(cluster, n->header_cluster) == 0)
        return 0;
    return err_set(err, ERR_WRONG_CLUSTER, "this is cluster %s, not %.40s", n->header_cluster,
                   cluster);
}

/* false: answered. */
static bool admit_cluster(struct node *n, struct http_request *r)
{
    unsigned clusters;
    struct err err;
    const char *cluster = http_request_header(r, "RaftKV-Cluster", &clusters);
    if (clusters > 1) {
        reply_failure(n, r, ERR_BAD_REQUEST, "RaftKV-Cluster is given %u times", clusters);
        return false;
    }
    if (routes_check_cluster(n, cluster, &err) != 0) {
        reply_failure(n, r, err.code, "%s", err.text);
        return false;
    }
    return true;
}

/* Bodies are never decoded, so an encoded one would be stored or parsed as something that its sender
 * did not mean (RFC 9110 §8.4). Transfer-Encoding is checked by the server. false: answered. */
static bool admit_encoding(struct node *n, struct http_request *r)
{
    static const char *const headers[] = {"Content-Encoding", "Content-Transfer-Encoding"};
    static const char *const unencoded[] = {"", "identity", "binary", "8bit", "7bit"};
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++) {
        unsigned count;
        const char *coding = http_request_header(r, headers[i], &count);
        bool plain = count == 0;
        for (size_t k = 0; count == 1 && k < sizeof(unencoded) / sizeof(unencoded[0]); k++)
            plain = plain || strcasecmp(coding, unencoded[k]) == 0;
        if (plain)
            continue;
        char why[ERR_TEXT_BYTES];
        snprintf(why, sizeof(why),
                 "%s: %.40s%s is not supported: send the body unencoded, or omit the header to "
                 "store the encoded bytes as a value",
                 headers[i], coding, count > 1 ? ", ..." : "");
        routes_refusal(n, r, 415, why, 0, 0);
        return false;
    }
    return true;
}

/* false: answered. */
static bool admit(struct node *n, struct http_request *r, const struct route *route)
{
    bool peers = route->body == BODY_PEER || route->body == BODY_CHUNK; /* they look themselves */
    unsigned types = 1;
    if (!peers && !admit_cluster(n, r))
        return false;
    if (route->body != BODY_NONE && !admit_encoding(n, r))
        return false;
    /* A condition is never ignored; /kv has its own word on them. */
    if (route->with != http_kv_key && route->plain != http_kv_scan && route->body != BODY_PEER &&
        (http_request_header(r, "If-Match", NULL) ||
         http_request_header(r, "If-None-Match", NULL))) {
        reply_failure(n, r, ERR_BAD_REQUEST, "If-Match and If-None-Match are not supported here");
        return false;
    }
    if ((route->body == BODY_SMALL || route->body == BODY_BATCH) &&
        (!content_is_json(http_request_header(r, "Content-Type", &types)) || types > 1)) {
        reply_failure(n, r, ERR_BAD_REQUEST, "a POST needs Content-Type: application/json");
        return false;
    }
    if (!n->replica && !route->before_cluster) {
        struct buf why;
        buf_init(&why, 4096);
        forming_describe(n, &why);
        reply_failure(n, r, ERR_NO_LEADER, "no cluster yet: %s",
                      why.len > 0 ? (char *)why.data : "");
        buf_release(&why);
        return false;
    }
    return true;
}

static void reply_error_as(struct node *n, struct http_request *r, int status,
                           const struct api_error *e)
{
    struct buf body;
    struct reply reply = {.status = status, .body = &body};
    struct api_error explained = *e;
    struct err err;
    char retry[24], why[512];
    if (e->code == ERR_NO_LEADER && n->replica && presence_majority_missing(n, why, sizeof(why)) &&
        !strstr(e->message, why)) {
        err_set(&err, e->code, "%s: %s", e->message, why);
        memcpy(explained.message, err.text, sizeof(explained.message));
    }
    buf_init(&body, 4096);
    api_error_encode(&explained, &body);
    if (e->code == ERR_OVERLOADED) {
        snprintf(retry, sizeof(retry), "1");
        reply.extra[reply.extra_count++] = (struct http_header){"Retry-After", retry};
    }
    if (status == 415)
        reply.extra[reply.extra_count++] = (struct http_header){"Accept-Encoding", "identity"};
    reply_send(n, r, &reply);
}

/* The path is known, this method is not for it: "GET, HEAD, PUT". */
static void reply_other_method(struct node *n, struct http_request *r)
{
    static const char *const names[] = {[HTTP_GET] = "GET, HEAD",
                                        [HTTP_PUT] = "PUT",
                                        [HTTP_POST] = "POST",
                                        [HTTP_DELETE] = "DELETE"};
    struct api_error e = {.code = ERR_METHOD_NOT_ALLOWED,
                          .outcome = request_writes(r) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE};
    struct buf body, allow;
    struct reply reply = {.status = 405, .body = &body};
    struct slice with;
    buf_init(&body, 4096);
    buf_init(&allow, 64);
    for (size_t i = 0; i < route_count; i++)
        if (path_matches(routes[i].path, r->path, &with))
            buf_printf(&allow, "%s%s", allow.len > 0 ? ", " : "", names[routes[i].method]);
    snprintf(e.message, sizeof(e.message), "this method is not for %.*s",
             r->path.len < 100 ? (int)r->path.len : 100, (const char *)r->path.data);
    api_error_encode(&e, &body);
    reply.extra[reply.extra_count++] = (struct http_header){"Allow", (const char *)allow.data};
    reply_send(n, r, &reply);
    buf_release(&allow);
}

static void reply_no_route(struct node *n, struct http_request *r, bool other_method)
{
    if (other_method) {
        reply_other_method(n, r);
    } else {
        reply_failure(n, r, ERR_NOT_FOUND, "nothing at %.*s",
                      r->path.len < 100 ? (int)r->path.len : 100, (const char *)r->path.data);
    }
}

void routes_refusal(void *node, struct http_request *r, int status, const char *why, uint64_t limit,
                    uint64_t actual)
{
    struct node *n = node;
    struct api_error e = {.code = ERR_BAD_REQUEST,
                          .outcome = request_writes(r) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE};
    struct slice with;
    bool other_method;
    const struct route *route = route_find(r, &with, &other_method);
    if ((status == 405 || status == 413) && !origin_admit(n, r))
        return;
    if ((status == 405 || status == 413) && !route) {
        reply_no_route(n, r, other_method);
        return;
    }
    if (status == 413 && route->body == BODY_PEER)
        refusals_own(n, why);
    switch (status) {
    case 413:
        e.code = ERR_TOO_LARGE;
        e.has_limit = true;
        e.limit = limit;
        e.actual = actual;
        break;
    case 429:
        e.code = ERR_OVERLOADED;
        e.retryable = true;
        e.retry_after_ms = 1000;
        break;
    case 503:
        e.code = ERR_SHUTTING_DOWN;
        if (request_writes(r) && http_request_handed(r))
            e.outcome = OUTCOME_UNKNOWN; /* it may have been proposed */
        break;
    default: break; /* 400 and the like */
    }
    snprintf(e.message, sizeof(e.message), "%s", why);
    reply_error_as(n, r, status, &e);
}

/* What it is counted as, or NODE_OPS. What another member has passed on is counted there, where the
 * client waits. */
static enum node_op op_of(const struct http_request *r, const struct route *route)
{
    return route && route - routes < NODE_OPS && !(request_writes(r) && request_forwarded(r))
               ? (enum node_op)(route - routes)
               : NODE_OPS;
}

void routes_handle(void *node, struct http_request *r)
{
    struct node *n = node;
    struct slice with = {0};
    bool other_method;
    const struct route *route = route_find(r, &with, &other_method);
    /* By the reply its headers have left the processor's caches, or have gone with its client. */
    r->kind = 1 + (int)op_of(r, route);
    n->meters.bytes_in += r->body.len;
    if (!origin_admit(n, r))
        return;
    if (!route) {
        reply_no_route(n, r, other_method);
        return;
    }
    if (!admit(n, r, route) || (n->faults && !faults_admit(n, r)))
        return;
    if (route->plain)
        route->plain(n, r);
    else
        route->with(n, r, with);
}

/* ---- replies ---- */

static enum node_op client_op(const struct http_request *r)
{
    struct slice with;
    bool other_method;
    return r->kind ? (enum node_op)(r->kind - 1) : op_of(r, route_find(r, &with, &other_method));
}

enum { REPLY_HEADERS = 9 + 6 }; /* ours, and those of struct reply */

struct reply_texts {
    char index[DECIMAL_BYTES], etag[DECIMAL_BYTES + 2];
};

/* Their number. */
static size_t put_headers(const struct node *n, const struct reply *reply,
                          const struct http_facts *facts, struct reply_texts *texts,
                          struct http_header headers[REPLY_HEADERS])
{
    size_t k = 0;
    decimal(facts->index, texts->index);
    headers[k++] = (struct http_header){"RaftKV-Node", n->options.name};
    headers[k++] = (struct http_header){"X-Content-Type-Options", "nosniff"};
    /* Not without asking us. A cache that has JSON asks with its tag whether it is still good as
     * bytes, too, and the version is: so neither is kept. */
    headers[k++] =
        (struct http_header){"Cache-Control", reply->by_accept ? "no-store" : "no-cache"};
    if (n->header_leader[0])
        headers[k++] = (struct http_header){"RaftKV-Leader", n->header_leader};
    if (n->has_cluster)
        headers[k++] = (struct http_header){"RaftKV-Cluster", n->header_cluster};
    headers[k++] = (struct http_header){"RaftKV-Term", n->header_term};
    headers[k++] = (struct http_header){"RaftKV-Index", texts->index};
    if (reply->etag) {
        texts->etag[0] = '"';
        memcpy(texts->etag + 1 + decimal(facts->version, texts->etag + 1), "\"", 2);
        headers[k++] = (struct http_header){"ETag", texts->etag};
    }
    if (facts->replayed)
        headers[k++] = (struct http_header){"RaftKV-Replayed", "1"};
    for (size_t i = 0; i < reply->extra_count; i++)
        headers[k++] = reply->extra[i];
    return k;
}

void reply_send(struct node *n, struct http_request *r, struct reply *reply)
{
    struct reply_texts texts = {.index = "", .etag = ""};
    struct http_header headers[REPLY_HEADERS];
    struct http_reply out = {
        .status = reply->status,
        .content_type = reply->content_type ? reply->content_type : "application/json",
        .headers = reply->extra,
        .header_count = reply->extra_count,
        .close = reply->close,
        .facts = reply->facts,
    };
    if (out.facts.index == 0 && n->replica)
        out.facts.index = replica_applied_index(n->replica);
    if (!r->bridge) {
        out.header_count = put_headers(n, reply, &out.facts, &texts, headers);
        out.headers = headers;
    }
    if (reply->body) {
        if (!reply->content_type && !r->bridge)
            buf_append_byte(reply->body, '\n'); /* JSON on a terminal */
        out.body = buf_take(reply->body, &out.body_len);
        out.body_take = true;
    }
    enum node_op op = client_op(r);
    uint64_t received_us = r->received_us;
    if (http_reply(r, &out)) { /* else what went out was counted by itself */
        n->meters.bytes_out += out.body_len;
        if (op != NODE_OPS) {
            hist_record(&n->meters.client[op], clock_now_us() - received_us);
            n->meters.errors[op] += out.status >= 400 && out.status != 404;
        }
    }
}

void reply_error(struct node *n, struct http_request *r, const struct api_error *e)
{
    reply_error_as(n, r, err_http_status(e->code), e);
}

void reply_err(struct node *n, struct http_request *r, const struct err *err, enum outcome outcome)
{
    struct api_error e = {.code = err->code, .outcome = outcome};
    e.retryable = err->code == ERR_NO_LEADER || err->code == ERR_OVERLOADED ||
                  err->code == ERR_AGAIN || err->code == ERR_CONFLICT ||
                  err->code == ERR_SHUTTING_DOWN;
    snprintf(e.message, sizeof(e.message), "%s", err->text);
    reply_error(n, r, &e);
}

void reply_failure(struct node *n, struct http_request *r, int code, const char *fmt, ...)
{
    struct err err = {.code = code};
    va_list ap;

    va_start(ap, fmt);
    err_vset(&err, code, fmt, ap);
    va_end(ap);
    reply_err(n, r, &err, request_writes(r) ? OUTCOME_NOT_APPLIED : OUTCOME_NONE);
}

void reply_answer(struct node *n, struct http_request *r, const struct replica_answer *a)
{
    struct api_error e = {.code = a->code, .outcome = a->outcome, .retryable = a->retryable};
    snprintf(e.message, sizeof(e.message), "%s", a->message);
    if (a->code == ERR_OVERLOADED)
        e.retry_after_ms = 1000;
    reply_error(n, r, &e);
}

/* ---- query parameters ---- */

int parse_query(const struct http_request *r, struct query_parameter *table, size_t count,
                struct err *err)
{
    return query_parse(r->query, table, count, err);
}

bool no_query(struct node *n, struct http_request *r)
{
    struct err err = {0};
    if (parse_query(r, NULL, 0, &err) != 0) {
        reply_err(n, r, &err, OUTCOME_NONE);
        return false;
    }
    return true;
}

/* "" if it has no value, or one that a NUL would cut short. */
static const char *parameter_text(const struct query_parameter *p)
{
    bool whole = p->has_value && p->value.len > 0 && !memchr(p->value.data, 0, p->value.len);
    return whole ? (const char *)p->value.data : "";
}

int parse_flag(const struct query_parameter *p, bool *out, struct err *err)
{
    const char *v = p->seen && p->has_value ? parameter_text(p) : "true";
    if (!p->seen)
        return 0;
    if (strcmp(v, "true") == 0 || strcmp(v, "1") == 0)
        *out = true;
    else if (strcmp(v, "false") == 0 || strcmp(v, "0") == 0)
        *out = false;
    else
        return err_set(err, ERR_BAD_REQUEST, "%s=%.40s: true or false", p->name, v);
    return 0;
}

int parse_number(const struct query_parameter *p, uint64_t max, uint64_t *out, struct err *err)
{
    uint64_t value;
    if (!p->seen)
        return 0;
    if (opt_parse_uint(parameter_text(p), &value) != 0 || value > max) {
        return err_set(err, ERR_BAD_REQUEST, "%s=%.40s: a number up to %llu", p->name,
                       parameter_text(p), (unsigned long long)max);
    }
    *out = value;
    return 0;
}

int parse_timeout(const struct query_parameter *p, uint64_t *ms, struct err *err)
{
    if (!p->seen)
        return 0;
    if (opt_parse_duration(parameter_text(p), ms) != 0 || *ms == 0 || *ms > NODE_TIMEOUT_MAX_MS) {
        return err_set(err, ERR_BAD_REQUEST, "timeout=%.40s: a duration up to 60s, as 500ms or 5s",
                       parameter_text(p));
    }
    return 0;
}
