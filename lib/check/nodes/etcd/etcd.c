/* Carries calls over etcd's two protocols, translates their errors, and checks the headers of their responses. */
#include <stdlib.h>
#include <string.h>

#include "lib/api_etcd/methods.h"
#include "lib/api_etcd/transcode.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/net/grpc/grpc_server.h"

enum { STRANDED_TIMEOUTS = 4, DRIFT_PERCENT = 1 };

/* The methods of grpc.health.v1 have been added by schema_init. The clients call raftkv-node, which lacks some
 * methods of raftkv-etcd. */
void etcd_register(void)
{
    for (const struct etcd_method *m = etcd_methods; m < etcd_methods + etcd_method_count; m++)
        if (m->serve && !m->instead && !strstr(m->name, ".Health/"))
            schema_add(m->name, m->request, m->response);
    etcd_locks_register();
}

/* ---- requests ---- */

void etcd_write(struct client *c, const struct call *call, const json_t *request)
{
    struct buf message;
    schema_reach(call->kind->method, request);
    schema_encode(call->kind->method, request, &message);
    stream_write(&c->stream, slice_of(message.data, message.len));
    buf_release(&message);
}

/* Appends a request to the body, in the form that the call's protocol has. */
static void append_request(const struct call *call, const json_t *request, struct buf *body)
{
    const struct etcd_method *m = etcd_method_named(call->kind->method);
    struct buf message;
    schema_reach(m->name, request);
    schema_encode(m->name, request, &message);
    if (call->protocol == API_BY_ETCD_GRPC)
        buf_append(body, message.data, message.len);
    else
        ASSERT(transcode_to_json(slice_of(message.data, message.len), m->request, body, nullptr) ==
               0);
    buf_release(&message);
}

void etcd_open(struct client *c, const struct call *call, json_t *requests, bool duplex)
{
    static const char *const roots[] = {"v3", "v3", "v3beta", "v3alpha"};
    const struct etcd_method *m = etcd_method_named(call->kind->method);
    bool grpc = call->protocol == API_BY_ETCD_GRPC;
    struct stream_request r = {.node = call->node,
                               .port = PORT_ETCD,
                               .path = m->name,
                               .headers = json_object(),
                               .duplex = duplex || json_array_size(requests) > 1};
    size_t in_body = grpc ? 1 : json_array_size(requests);
    struct buf body;
    if (!grpc) {
        const char *root = roots[prng_below(&c->prng, COUNT(roots))];
        r.method = "POST";
        r.path = text("/%s/%s", root, m->paths[m->paths[1] && one_in(&c->prng, 2)]);
    }
    if (c->authorization)
        set_string(r.headers, "authorization", c->authorization);
    if (call->timeout_ms > 0)
        set_string(r.headers, "grpc-timeout",
                   text("%" PRIu64 "m", call->timeout_ms + call->wait_ms));
    if (!c->patient && one_in(&c->prng, 4))
        set_string(r.headers, grpc ? "hasleader" : "grpc-metadata-hasleader", "true");
    buf_init(&body, BUFFER_BYTES);
    for (size_t i = 0; i < in_body; i++)
        append_request(call, json_array_get(requests, i), &body);
    r.body = slice_of(body.data, body.len);
    stream_begin(&c->stream, &r);
    for (size_t i = in_body; i < json_array_size(requests); i++)
        etcd_write(c, call, json_array_get(requests, i));
    buf_release(&body);
    json_decref(requests);
}

void etcd_begin(struct client *c, const struct call *call)
{
    etcd_open(c, call, json_pack("[O]", call->request), false);
}

/* ---- the revisions that each node has sent ---- */

static struct shown {
    const struct shown *earlier;
    uint64_t at, revision, term;
    uint32_t keys;
    unsigned start; /* of the node; 0 if it has restarted during the call */
} const *shown[NODES_MAX];

/* A node that finds no leader after its start serves what it has. */
static bool may_be_stranded(const struct node *n)
{
    uint64_t wait = STRANDED_TIMEOUTS * world.plan.election_ms * OS_MS;
    return os_now() > n->started_at + wait * (100 - DRIFT_PERCENT) / 100;
}

/* The revisions of different shards cannot be compared. */
void etcd_require_recent(const struct call *call)
{
    const struct node *n = call->node;
    bool reads_no_keys =
        strstr(call->kind->method, "Maintenance/") || strstr(call->kind->method, "/MemberList");
    bool forgets = reads_no_keys || (call->stale && may_be_stranded(n));
    for (const struct shown *s = shown[n - world.nodes]; s && call->version; s = s->earlier) {
        if (s->at >= call->sent_at || s->revision <= call->version ||
            (forgets && s->start != n->starts) ||
            (truth_sharded() &&
             (!(s->keys & call->keys) || crosses_border(s->keys) || world.losses > 0)))
            continue;
        violated(PROMISE_OWN_WRITES, call->keys | s->keys,
                 "%s; but %" PRIu64 " ms before that was sent, %s had shown revision %" PRIu64,
                 call_shown(call), (call->sent_at - s->at) / OS_MS, n->host->name, s->revision);
    }
}

/* ---- headers ---- */

bool etcd_is_member_id(const struct node *n, uint64_t id)
{
    for (size_t i = n->cluster->commit_count; i-- > 0;) {
        const struct member_address *a =
            membership_by_id(n->cluster->commits[i]->after->members, id);
        if (a)
            return strcmp(a->url, n->peer_url) == 0;
    }
    return false;
}

/* The first header from a cluster tells its id, which no other cluster may have. */
static bool is_id_of(const struct cluster *c, uint64_t id)
{
    static uint64_t ids[CLUSTERS_MAX];
    bool fits = id != 0;
    ids[c->number] = ids[c->number] ? ids[c->number] : id;
    EACH_CLUSTER(other)
        fits &= (ids[other->number] == id) == (other == c);
    return fits;
}

static uint64_t term_before(const struct call *call)
{
    const struct shown *s = shown[call->node - world.nodes];
    while (s && s->at >= call->sent_at)
        s = s->earlier;
    return s && s->start == call->node->starts ? s->term : 0;
}

/* A node that has applied nothing may have no cluster and no term yet. */
static void take_header(struct call *call, json_t *message)
{
    const json_t *h = json_object_get(message, "header");
    const struct node *n = call->node;
    const struct shown s = {.earlier = shown[n - world.nodes],
                            .at = os_now(),
                            .revision = call->version = number_of(h, "revision"),
                            .term = number_of(h, "raft_term"),
                            .keys = call->keys,
                            .start = n->started_at > call->sent_at ? 0 : n->starts};
    bool identified =
        s.revision == 0 || (s.term > 0 && is_id_of(n->cluster, number_of(h, "cluster_id")) &&
                            etcd_is_member_id(n, number_of(h, "member_id")));
    if (!h || !identified || s.term < term_before(call))
        violated(PROMISE_PROTOCOL, call->keys, "%s: the header of %s is wrong", call_shown(call),
                 json_shown(message));
    shown[n - world.nodes] = mem_dup(&s, sizeof(s));
    json_object_del(message, "header");
}

/* ---- errors ---- */

/* The first row whose text is a part of the message counts. An error that etcd does not have keeps only its status. */
static const struct {
    enum grpc_status status;
    const char *text, *error;
} errors[] = {
    {GRPC_UNAVAILABLE, "etcdserver: request timed out", "timeout"},
    {GRPC_UNAVAILABLE, "etcdserver: no leader", "no_leader"},
    {GRPC_UNAVAILABLE, "etcdserver: server stopped", "shutting_down"},
    {GRPC_UNAVAILABLE, "there is no connection available", "moving"},
    {GRPC_UNAVAILABLE, "", "no_leader"},
    {GRPC_UNKNOWN, "but its response is lost", "timeout"},
    {GRPC_UNKNOWN, "the compaction was applied, but", "timeout"},
    {GRPC_DEADLINE_EXCEEDED, "", "timeout"},
    {GRPC_RESOURCE_EXHAUSTED, "etcdserver: too many requests", "overloaded"},
    {GRPC_RESOURCE_EXHAUSTED, "try again later", "overloaded"},
    {GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", "disk_full"},
    {GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted", "compacted"},
    {GRPC_OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision",
     "future_version"},
    {GRPC_NOT_FOUND, "etcdserver: requested lease not found", "lease_unknown"},
    {GRPC_FAILED_PRECONDITION, "etcdserver: lease already exists", "lease_exists"},
    {GRPC_INVALID_ARGUMENT, "etcdserver: key not found", "not_found"},
    {GRPC_INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request", "conflict"},
    {GRPC_PERMISSION_DENIED, "etcdserver: permission denied", "forbidden"},
    {GRPC_UNAUTHENTICATED, "", "unauthenticated"},
    {GRPC_INVALID_ARGUMENT, "etcdserver: user name is empty", "unauthenticated"},
    {GRPC_INVALID_ARGUMENT, "etcdserver: authentication failed", "unauthenticated"},
    {GRPC_INVALID_ARGUMENT, "etcdserver: ", nullptr},
    {GRPC_INVALID_ARGUMENT, "", "too_large"},
    {GRPC_FAILED_PRECONDITION, "etcdserver: ", nullptr},
    {GRPC_FAILED_PRECONDITION, "this needs data format", "upgrade_pending"},
    {GRPC_FAILED_PRECONDITION, "not been freed, because this member's disk", "disk_full"},
    {GRPC_FAILED_PRECONDITION, "not been freed, because the disk lacks", "disk_full"},
    {GRPC_FAILED_PRECONDITION, "", "cross_shard"},
    {GRPC_UNIMPLEMENTED, "", "unimplemented"},
};

const char *etcd_error_in(const char *reason)
{
    for (size_t i = 0; i < COUNT(errors); i++)
        if (strstr(reason, text("rpc error: code = %s desc = %s",
                                grpc_status_name(errors[i].status), errors[i].text)))
            return errors[i].error ? errors[i].error : reason;
    return reason;
}

/* An error without a name of ours is named by its message. */
static json_t *error_of(struct call *call, uint64_t status, const char *message)
{
    size_t i = 0;
    while (i < COUNT(errors) && (errors[i].status != status || !strstr(message, errors[i].text)))
        i++;
    call->message = text("%s", message);
    call->version = 0;
    const char *name = i < COUNT(errors) && errors[i].error ? errors[i].error : message;
    const char *outcome = strcmp(name, "timeout") == 0 ? "unknown" : "not_applied";
    return json_pack("{s:s,s:s*}", "error", name, "outcome", call->writes ? outcome : nullptr);
}

static json_t *gateway_error(const struct stream *s, struct call *call, const struct buf *line)
{
    static const int statuses[GRPC_STATUSES] = {
        [GRPC_UNKNOWN] = 500,           [GRPC_INVALID_ARGUMENT] = 400,
        [GRPC_DEADLINE_EXCEEDED] = 504, [GRPC_NOT_FOUND] = 404,
        [GRPC_PERMISSION_DENIED] = 403, [GRPC_RESOURCE_EXHAUSTED] = 429,
        [GRPC_OUT_OF_RANGE] = 400,      [GRPC_FAILED_PRECONDITION] = 400,
        [GRPC_UNIMPLEMENTED] = 501,     [GRPC_UNAVAILABLE] = 503,
        [GRPC_INTERNAL] = 500,          [GRPC_UNAUTHENTICATED] = 401};
    json_t *body = json_loadb((const char *)line->data, line->len, 0, nullptr);
    const json_t *inner = json_object_get(body, "error"), *e = has(inner, "code") ? inner : body;
    uint64_t code = number_of(e, "code");
    bool agree = e == inner ? number_of(e, "grpc_code") == code
                            : json_equal(inner, json_object_get(e, "message"));
    if (!agree || code >= GRPC_STATUSES ||
        statuses[code] != (e == inner ? (int)number_of(e, "http_code") : s->status))
        violated(PROMISE_PROTOCOL, call->keys, "%s: the status %d and the error %.300s disagree",
                 call_shown(call), s->status, line->data);
    json_t *error = error_of(call, code, string_of(e, "message"));
    json_decref(body);
    return error;
}

/* ---- responses ---- */

static json_t *next_of_grpc(struct stream *s, struct call *call)
{
    uint64_t status = strtoull(string_of(s->headers, "grpc-status"), nullptr, 10);
    struct buf part;
    if (stream_message(s, &part)) {
        json_t *message = schema_decode(call->kind->method, slice_of(part.data, part.len));
        buf_release(&part);
        return message;
    }
    if (!s->complete || status == GRPC_OK)
        return nullptr;
    json_object_del(s->headers, "grpc-status"); /* so that the error is returned only once */
    return error_of(call, status, string_of(s->headers, "grpc-message"));
}

static json_t *gateway_result(const struct stream *s, const struct call *call, struct slice json)
{
    static const char result_pattern[] = "{\"result\":";
    const struct etcd_method *m = etcd_method_named(call->kind->method);
    bool wrapped = m->shape == ETCD_STREAMS || m->shape == ETCD_DUPLEX;
    struct slice rest = json;
    struct buf part;
    buf_init(&part, BUFFER_BYTES);
    if (wrapped && strncmp((const char *)json.data, result_pattern, strlen(result_pattern)) == 0)
        rest = slice_of(json.data + strlen(result_pattern), json.len - strlen(result_pattern));
    if (s->status != 200 || transcode_from_json(&rest, m->response, &part, nullptr) != 0 ||
        slice_compare(rest, slice_str(wrapped ? "}" : "")) != 0)
        violated(PROMISE_PROTOCOL, call->keys, "%s: the response %d %.300s is malformed",
                 call_shown(call), s->status, json.data);
    json_t *message = schema_decode(m->name, slice_of(part.data, part.len));
    buf_release(&part);
    return message;
}

static json_t *next_of_gateway(struct stream *s, struct call *call)
{
    static const char error_pattern[] = "{\"error\":";
    struct buf line;
    if (s->complete && s->body.len > 0 && s->body.data[s->body.len - 1] != '\n')
        buf_append_byte(&s->body, '\n');
    if (!stream_line(s, &line))
        return nullptr;
    json_t *message = strncmp((const char *)line.data, error_pattern, strlen(error_pattern)) == 0
                          ? gateway_error(s, call, &line)
                          : gateway_result(s, call, slice_of(line.data, line.len));
    buf_release(&line);
    return message;
}

json_t *etcd_next(struct client *c, struct call *call)
{
    json_t *message = (c->stream.grpc ? next_of_grpc : next_of_gateway)(&c->stream, call);
    bool bare = strstr(call->kind->method, ".Health/") ||
                (strstr(call->kind->method, "/Snapshot") && !has(message, "version"));
    if (message && !has(message, "error") && !bare)
        take_header(call, message);
    return message;
}

/* Merges the chunks of a RangeStream. One whose revision leaves the history meanwhile has shown nothing. */
static json_t *merge_chunks(struct client *c, struct call *call)
{
    json_t *keys = json_array(), *message;
    while ((message = next_of_grpc(&c->stream, call)) != nullptr && !has(message, "error")) {
        json_t *chunk = json_incref(json_object_get(message, "range_response"));
        json_decref(message);
        json_array_extend(keys, json_object_get(chunk, "kvs"));
        if (has(chunk, "header")) {
            take_header(call, chunk);
            json_object_set_new(chunk, "kvs", keys);
            return without_defaults(chunk);
        }
        if (json_object_size(chunk) != 1 || !has(chunk, "kvs"))
            violated(PROMISE_PROTOCOL, call->keys, "%s: a chunk is %s", call_shown(call),
                     json_shown(chunk));
        json_decref(chunk);
    }
    if (strcmp(string_of(message, "error"), "compacted") == 0 &&
        (json_array_size(keys) > 0 || has(call->request, "limit")) &&
        !has(call->request, "revision"))
        set_string(message, "error", "timeout");
    json_decref(keys);
    return message;
}

void etcd_end(struct client *c, struct call *call)
{
    call->reply = (strstr(call->kind->method, "/RangeStream") ? merge_chunks : etcd_next)(c, call);
    if (!call->reply || etcd_next(c, call))
        violated(PROMISE_PROTOCOL, call->keys, "%s: the response is not one message",
                 call_shown(call));
    if (!has(call->reply, "error") && call->version == 0 && (call->keys || call->writes))
        violated(PROMISE_PROTOCOL, call->keys, "%s: the header has no revision", call_shown(call));
    etcd_require_recent(call);
    if (call->kind->merges && truth_sharded() && !has(call->reply, "grantedTTL"))
        call->version = 0;
}

void etcd_stream_open(struct client *c, struct call *call, json_t *requests)
{
    call->timeout_ms = 0;
    call->sent_at = os_now();
    rights_identify(c, call);
    etcd_open(c, call, requests, false);
}

struct call *etcd_stream_call(struct client *c, const struct call *call, uint64_t until)
{
    struct call next = *call;
    while ((next.reply = etcd_next(c, &next)) == nullptr)
        if (!stream_advance(&c->stream, until))
            return nullptr;
    struct call *copy = mem_dup(&next, sizeof(next));
    copy->first = copy;
    copy->ended_at = os_now();
    return copy;
}
