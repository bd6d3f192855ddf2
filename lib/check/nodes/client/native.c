/* Carries calls over RaftKV's own two protocols, and translates those of HTTP from and to the fields of gRPC. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"

/* ---- requests of HTTP ---- */

static const char *lower(const char *word)
{
    char *copy = mem_strdup(word);
    for (char *c = copy; *c; c++)
        *c = (char)tolower(*c);
    return copy;
}

static const char *plain(const json_t *value)
{
    return json_is_string(value)    ? json_string_value(value)
           : json_is_integer(value) ? text("%lld", json_integer_value(value))
           : json_is_true(value)    ? "true"
                                    : "false";
}

static void append_escaped(struct buf *out, const char *value)
{
    for (const char *c = value; *c; c++)
        buf_printf(out, isalnum(*c) || strchr("/-_.", *c) ? "%c" : "%%%02X", (unsigned char)*c);
}

/* A field that has no row becomes the query parameter of its name. */
static const struct place {
    const char *field;
    enum { QUERY, HEADER, BODY } in;
    const char *name;
    const char *before, *after; /* surround the value; without `after`, `before` replaces it */
} places[] = {
    {"client", HEADER, "RaftKV-Client", "", ""},
    {"seq", HEADER, "RaftKV-Seq", "", ""},
    {"since", HEADER, "RaftKV-Since", "", ""},
    {"direct", HEADER, "RaftKV-Direct", "1", nullptr},
    {"if_version", HEADER, "If-Match", "\"", "\""},
    {"if_absent", HEADER, "If-None-Match", "*", nullptr},
    {"unless_version", HEADER, "If-None-Match", "\"", "\""},
    {"cluster", HEADER, "RaftKV-Cluster", "", ""},
    {"last_event", HEADER, "Last-Event-ID", "", ""},
    {"timings", QUERY, "timings", nullptr, nullptr},
    {"stream", HEADER, "Accept", "", ""},
    {"ttl_ms", QUERY, "ttl", "", "ms"},
    {"wait_ms", QUERY, "wait", "", "ms"},
    {"at_now", QUERY, "at", "now", nullptr},
    {"no_snapshot", QUERY, "snapshot", "false", nullptr},
    {"by", QUERY, "add", "", ""},
    {"from_version", QUERY, "from", "", ""},
    {"value", BODY, nullptr, nullptr, nullptr},
    {"body", BODY, nullptr, nullptr, nullptr},
};

static void place_field(const char *field, const json_t *value, struct buf *path,
                        struct stream_request *r)
{
    struct place p = {field, QUERY, field, "", ""};
    for (size_t i = 0; i < COUNT(places); i++)
        p = strcmp(places[i].field, field) == 0 ? places[i] : p;
    const char *shown = strcmp(field, "consistency") == 0 ? lower(plain(value)) : plain(value);
    if (p.in == BODY) {
        r->body = slice_str(json_is_object(value) ? json_dumps(value, JSON_COMPACT) : shown);
        if (json_is_object(value))
            set_string(r->headers, "Content-Type", "application/json");
        return;
    }
    shown = p.after ? text("%s%s%s", p.before, shown, p.after) : p.before;
    if (p.in == HEADER) {
        set_string(r->headers, p.name, shown);
        return;
    }
    buf_printf(path, "%c%s%s", strchr((const char *)path->data, '?') ? '&' : '?', p.name,
               shown ? "=" : "");
    append_escaped(path, shown ? shown : "");
}

static void begin_http(struct stream *s, const struct kind *kind, json_t *fields,
                       struct stream_request *r)
{
    const char *route = strchr(kind->route, ' ') + 1, *name, *fences = "";
    struct buf path;
    json_t *value;
    if (kind->for_http)
        kind->for_http(fields);
    buf_init(&path, BUFFER_BYTES);
    r->method = text("%.*s", (int)(route - 1 - kind->route), kind->route);
    for (const char *c = route; *c; c++) {
        if (*c != '{') {
            buf_append_byte(&path, (uint8_t)*c);
            continue;
        }
        name = text("%.*s", (int)strcspn(c + 1, "}"), c + 1);
        if (has(fields, name))
            append_escaped(&path, plain(json_object_get(fields, name)));
        else /* the route of the whole collection has no final slash */
            path.data[--path.len] = '\0';
        json_object_del(fields, name);
        c = strchr(c, '}');
    }
    EACH_IN(fence, fields, "fences")
        fences = text("%s%s%s=%" PRIu64, fences, *fences ? "," : "", string_of(fence, "key"),
                      number_of(fence, "version"));
    if (json_object_del(fields, "fences") == 0)
        set_string(r->headers, "RaftKV-If", fences);
    json_object_foreach(fields, name, value) place_field(name, value, &path, r);
    r->path = (const char *)path.data;
    r->port = PORT_HTTP;
    if (world.plan.etcd) /* other clients get etcd's answers to the health checks */
        set_string(r->headers, "User-Agent", "raftkv/simulated");
    stream_begin(s, r);
    buf_release(&path);
}

/* These options change the way that a request for keys takes, and its headers, but not its result. */
static json_t *draw_options(struct prng *p, const struct call *call)
{
    const char *route = strchr(call->kind->route, '/'),
               *cluster = reports_cluster_id(call->node->cluster);
    json_t *options = json_object();
    if (call->client->patient || !strstr("/kv /tx /ba /le /in", text("%.3s", route)) ||
        call->kind->judge)
        return options;
    if (one_in(p, 10))
        set_flag(options, "timings", true);
    if (one_in(p, 20))
        set_flag(options, "redirect", true);
    if (one_in(p, 12))
        set_flag(options, "direct", true);
    if (*cluster && one_in(p, 10))
        set_string(options, "cluster", cluster);
    return options;
}

void native_begin(struct client *c, const struct call *call)
{
    struct stream_request r = {.node = call->node,
                               .port = PORT_GRPC,
                               .path = call->kind->method,
                               .headers = json_object()};
    struct buf message;
    if (c->authorization)
        set_string(r.headers, "authorization", c->authorization);
    if (call->protocol == API_BY_HTTP) {
        json_t *fields = json_deep_copy(call->request);
        json_decref(c->options);
        c->options = draw_options(&c->prng, call);
        json_object_update_missing(fields, c->options);
        if (call->timeout_ms > 0)
            set_string(fields, "timeout", text("%" PRIu64 "ms", call->timeout_ms));
        begin_http(&c->stream, call->kind, fields, &r);
        json_decref(fields);
        return;
    }
    if (call->timeout_ms > 0)
        set_string(r.headers, "grpc-timeout",
                   text("%" PRIu64 "m", call->timeout_ms + call->wait_ms));
    schema_encode(r.path, call->request, &message);
    r.body = slice_of(message.data, message.len);
    stream_begin(&c->stream, &r);
    buf_release(&message);
}

/* ---- replies ---- */

/* gRPC has numbers for ids, and names operations in capitals. */
static void convert(json_t *j)
{
    const char *name;
    json_t *value;
    json_object_foreach(j, name, value)
    {
        const char *word = json_string_value(value);
        char *upper = word && strcmp(name, "op") == 0 ? mem_strdup(word) : nullptr;
        for (char *c = upper; c && *c; c++)
            *c = (char)toupper(*c);
        if (upper)
            set_string(j, name, upper);
        else if (word && strcmp(name, "lease") == 0)
            set_number(j, name, strtoull(word, nullptr, 10));
        else
            convert(value);
        mem_free(upper);
    }
    for (size_t i = 0; i < json_array_size(j); i++)
        convert(json_array_get(j, i));
}

json_t *native_from_http(const char *body, size_t len)
{
    json_t *j = json_loadb(body ? body : "", len, JSON_REJECT_DUPLICATES, nullptr);
    convert(j);
    return without_defaults(j);
}

uint64_t native_header(const struct stream *s, const char *name)
{
    const char *value = string_of(s->headers, name);
    return strtoull(value + (*value == '"'), nullptr, 10);
}

json_t *native_error(const struct stream *s, json_t *body, const char **message)
{
    static const char *const numbers[] = {"version", "oldest"}, *const words[] = {
                                                                    "error", "outcome", "found"};
    json_t *e = s->grpc ? json_object() : json_object_get(body, "error");
    *message =
        text("%s", s->grpc ? string_of(s->headers, "grpc-message") : string_of(e, "message"));
    if (!s->grpc && e) {
        json_object_set(e, "error", json_object_get(e, "code"));
        json_object_del(e, "code");
        json_object_del(e, "message");
    }
    for (size_t i = 0; s->grpc && i < COUNT(numbers); i++)
        set_number(e, numbers[i], native_header(s, text("raftkv-%s", numbers[i])));
    for (size_t i = 0; s->grpc && i < COUNT(words); i++)
        set_string(e, words[i], string_of(s->headers, text("raftkv-%s", words[i])));
    if (err_by_name(string_of(e, "error")) == 0)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s has sent an error without a code: %s %s",
                 s->node->host->name, json_shown(s->headers), json_shown(body));
    return without_defaults(e);
}

static bool redirects_well(const struct stream *s, const struct call *call)
{
    EACH_NODE(n)
        if (strstr(string_of(s->headers, "location"), text("%s/", n->url)))
            return n != call->node && n->cluster == call->node->cluster;
    return false;
}

static void check_options(const struct stream *s, const struct call *call, int code)
{
    const json_t *options = call->client->options;
    const char *timings = string_of(s->headers, "server-timing");
    bool reads = !call->writes && s->status == 200 && !call->kind->merges &&
                 world.plan.layout != LAYOUT_SHARDS;
    if (s->status == 307 ? !has(options, "redirect") || !redirects_well(s, call)
        : has(options, "timings")
            ? (*timings && !strstr(timings, ";dur=")) || (reads && !strstr(timings, "read;dur="))
            : *timings || (code == ERR_WRONG_SHARD && !has(options, "direct")))
        violated(PROMISE_PROTOCOL, call->keys,
                 "%s: the status %d and the headers %s do not suit the options %s",
                 call_shown(call), s->status, json_shown(s->headers), json_shown(options));
}

/* Of the errors of a HEAD, only the status is left. */
static json_t *error_of_head(const struct stream *s)
{
    static const int codes[] = {ERR_NOT_FOUND, ERR_WRONG_CLUSTER, ERR_UNAUTHENTICATED,
                                ERR_FORBIDDEN, ERR_OVERLOADED,    ERR_NO_LEADER,
                                ERR_TIMEOUT};
    int code = s->status != 421                     ? ERR_INTERNAL
               : world.plan.layout == LAYOUT_MIRROR ? ERR_STANDBY
                                                    : ERR_WRONG_SHARD;
    for (size_t i = 0; i < COUNT(codes); i++)
        code = err_http_status(codes[i]) == s->status ? codes[i] : code;
    return json_pack("{s:{s:s}}", "error", "code", err_name(code));
}

static uint64_t highest_version(void)
{
    uint64_t highest = 0;
    EACH_CLUSTER(c)
        if (c->commit_count > 0 && cluster_latest(c)->version > highest)
            highest = cluster_latest(c)->version;
    return highest;
}

static void end_http(const struct stream *s, struct call *call)
{
    json_t *body = s->head_only && s->status >= 400
                       ? error_of_head(s)
                       : native_from_http((const char *)s->body.data, s->body.len);
    int code = err_by_name(string_of(json_object_get(body, "error"), "code"));
    reports_hear(call, s->headers);
    check_options(s, call, code);
    if (s->status == 307) {
        call->reply = json_pack("{s:s,s:s}", "error", "no_leader", "outcome", "not_applied");
        call->message = "a redirection";
        return;
    }
    if (call->kind->from_http && !code)
        body = without_defaults(call->kind->from_http(s, body));
    call->version = native_header(s, "raftkv-index");
    bool sound = code ? s->status == err_http_status(code) : s->status < 400 || call->kind->judge;
    if (!body || !sound ||
        (has(s->headers, "etag") && !code &&
         native_header(s, "etag") != number_of(body, "version")) ||
        (has(body, "index") && number_of(body, "index") != call->version) ||
        (strcmp(string_of(s->headers, "raftkv-node"), s->node->host->name) != 0 &&
         !(world.plan.etcd && strcmp(call->kind->name, "metrics") == 0)))
        violated(PROMISE_PROTOCOL, call->keys,
                 "%s: the status %d, the headers %s and the body %.300s disagree", call_shown(call),
                 s->status, json_shown(s->headers), s->body.data);
    call->reply = code ? native_error(s, body, &call->message) : body;
    if (has(s->headers, "raftkv-replayed"))
        set_flag(call->reply, "replayed", true);
    /* After a retry, also one within a node, the index is that of the last entry. */
    if ((has(call->reply, "replayed") || has(call->request, "wait_ms")) &&
        number_of(body, "version") < call->version)
        call->version = number_of(body, "version");
    if (code && call->version > highest_version())
        violated(PROMISE_PROTOCOL, call->keys, "%s: no cluster has reached that version",
                 call_shown(call));
    if (code && (code != ERR_NOT_FOUND || !strstr(call->kind->route, "/kv/")))
        call->version = 0; /* it is only the node's */
}

void native_end(struct client *c, struct call *call)
{
    struct stream *s = &c->stream;
    struct buf message;
    if (call->protocol == API_BY_HTTP) {
        end_http(s, call);
    } else if (strcmp(string_of(s->headers, "grpc-status"), "0") != 0) {
        call->reply = native_error(s, nullptr, &call->message);
    } else if (stream_message(s, &message) && s->body.len == 0) {
        call->reply = schema_decode(call->kind->method, slice_of(message.data, message.len));
        call->version =
            number_of(call->reply,
                      has(call->reply, "found") || has(call->reply, "index") ? "index" : "version");
        buf_release(&message);
    } else {
        violated(PROMISE_PROTOCOL, call->keys, "%s: the response is not one message",
                 call_shown(call));
    }
    if (call->kind->merges && truth_sharded())
        call->version = 0;
}
