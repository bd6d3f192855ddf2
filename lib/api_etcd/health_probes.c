/* etcd's HTTP routes for monitoring: /health, /livez, /readyz, /metrics and /version. */
#include <string.h>

#include "lib/api/problems.h"
#include "lib/api_etcd/gateway_internal.h"
#include "lib/api_etcd/transcode.h"
#include "lib/api_http/http_api.h"
#include "lib/base/json_writer.h"
#include "lib/net/http/http_agent.h"
#include "lib/server/setup.h"

#define PLAIN "text/plain; charset=utf-8"

enum { CHECKS_BYTES = 16 << 10, METRICS_BYTES = 4 << 20 };

static void reply_with(struct http_request *r, bool good, const char *type, struct slice body)
{
    http_reply(r, &(struct http_reply){.status = good ? 200 : 503,
                                       .content_type = type,
                                       .body = body.data,
                                       .body_len = body.len});
}

/* `reason` is empty if the node is healthy. */
static void reply_health(struct http_request *r, struct slice reason)
{
    struct buf body;
    buf_init(&body, 8 * (size_t)CHECKS_BYTES);
    struct json_writer *w = JSON_TO(&body);
    json_begin(w, "health", reason.len == 0 ? "true" : "false");
    json_name(w, slice_str("reason"));
    transcode_quote(w, reason);
    json_end(w);
    reply_with(r, reason.len == 0, nullptr, slice_of(body.data, body.len));
    buf_release(&body);
}

/* ---- the etcd port of raftkv-node ---- */

static bool is_ready(const struct etcd_api *api, struct problems *checks)
{
    const struct api_caller anybody = {};
    struct api_error e;
    if (server_admit(api->server, server_access(API_READY), &anybody, &e) != 0) {
        problems_add_check(checks, PROBLEM_FAILURE, e.cause, "node", "%s", e.message);
        return false;
    }
    return server_ready(api->server, checks);
}

/* Returns the explanation of the first check that has failed, which is never empty. */
static struct slice first_failed(const struct problems *checks)
{
    const struct problem *failed = problems_first(checks, PROBLEM_FAILURE);
    return slice_str(failed && failed->text[0] ? failed->text : "not ready");
}

/* It says whether a linearizable read would be served. With serializable=true it is a liveness probe,
 * which must not depend on the other members. */
static void serve_health(struct etcd_api *api, struct http_request *r)
{
    static const char alone[] = "serializable=true";
    struct problems checks = {};
    bool good = (is_ready(api, &checks) && server_primary(api->server, &checks)) ||
                (r->query.len > 0 && memmem(r->query.data, r->query.len, alone, sizeof(alone) - 1));
    reply_health(r, good ? slice_str("") : first_failed(&checks));
    problems_release(&checks);
}

static void serve_readyz(struct etcd_api *api, struct http_request *r)
{
    struct problems checks = {};
    bool good = is_ready(api, &checks);
    struct buf lines;
    buf_init(&lines, CHECKS_BYTES);
    problems_write_lines(&checks, &lines);
    reply_with(r, good, PLAIN, good ? slice_str("ok\n") : slice_of(lines.data, lines.len));
    buf_release(&lines);
    problems_release(&checks);
}

static void serve_livez(struct etcd_api *, struct http_request *r)
{
    reply_with(r, true, PLAIN, slice_str("ok\n"));
}

static void serve_version(struct etcd_api *, struct http_request *r)
{
    reply_with(r, true, nullptr,
               slice_str(JSON_SHORT("etcdserver", ETCD_SERVER_VERSION, "etcdcluster",
                                    ETCD_CLUSTER_VERSION, "storage", ETCD_CLUSTER_VERSION)));
}

/* ---- raftkv-etcd ---- */

/* A parameter may be repeated. If `value` is NULL, any value matches. */
static bool has_parameter(const struct http_request *r, const char *name, const char *value)
{
    size_t len = strlen(name);
    for (struct slice rest = r->query; rest.len > 0;) {
        const uint8_t *end = memchr(rest.data, '&', rest.len);
        const struct slice item = slice_of(rest.data, end ? (size_t)(end - rest.data) : rest.len);
        size_t taken = item.len + (end != nullptr);
        rest = slice_of(rest.data + taken, rest.len - taken);
        if (item.len < len || memcmp(item.data, name, len) != 0 ||
            (item.len > len && item.data[len] != '='))
            continue;
        if (!value ||
            (item.len > len && slice_compare(slice_of(item.data + len + 1, item.len - len - 1),
                                             slice_str(value)) == 0))
            return true;
    }
    return false;
}

/* A check returns why it has failed, or an empty text. The reason may point into `scratch`. */
typedef struct slice check_fn(struct server *s, const struct api_node *node,
                              struct problems *scratch);

static struct slice check_serializable(struct server *s, const struct api_node *, struct problems *)
{
    return slice_str(server_reads_hang(s) ? "a read from the disk hangs" : "");
}

/* A member that repairs its files is alive, and must not be restarted for that. */
static struct slice check_readable(struct server *s, const struct api_node *node,
                                   struct problems *scratch)
{
    return node->repairing ? slice_str("this member is repairing its files")
                           : check_serializable(s, node, scratch);
}

/* It answers at once from what the member knows, where etcd would wait for a read to time out. */
static struct slice check_linearizable(struct server *s, const struct api_node *,
                                       struct problems *scratch)
{
    if (server_serves(s))
        return slice_str("");
    server_ready(s, scratch);
    return first_failed(scratch);
}

/* The other members go on serving when one has diverged, so only its own alarm counts. */
static struct slice check_corruption(struct server *, const struct api_node *node,
                                     struct problems *)
{
    for (uint32_t i = 0; i < node->alarm_count; i++)
        if (node->alarms[i].diverged && node->alarms[i].id == node->id)
            return slice_str("alarm activated: CORRUPT");
    return slice_str("");
}

static struct slice check_voter(struct server *, const struct api_node *node, struct problems *)
{
    return slice_str(node->learner ? "not supported for learner" : "");
}

static const struct check {
    const char *path; /* its last segment is the check's name */
    check_fn *run;
} checks_of_etcd[] = {
    {"/livez/serializable_read", check_serializable},
    {"/readyz/data_corruption", check_corruption},
    {"/readyz/serializable_read", check_readable},
    {"/readyz/linearizable_read", check_linearizable},
    {"/readyz/non_learner", check_voter},
};
enum { CHECK_COUNT = sizeof(checks_of_etcd) / sizeof(checks_of_etcd[0]) };

/* Runs the check at the request's path, or those below it that are not excluded. */
static void serve_checks(struct etcd_api *api, struct http_request *r)
{
    struct api_node node;
    struct problems scratch = {};
    struct buf lines;
    bool good = true;
    server_describe(api->server, &node);
    buf_init(&lines, CHECKS_BYTES);
    for (const struct check *c = checks_of_etcd; c < checks_of_etcd + CHECK_COUNT; c++) {
        const char *name = strrchr(c->path, '/') + 1;
        bool below = slice_compare(r->path, slice_of(c->path, (size_t)(name - c->path) - 1)) == 0;
        if (below ? has_parameter(r, "exclude", name)
                  : slice_compare(r->path, slice_str(c->path)) != 0)
            continue;
        const struct slice why = c->run(api->server, &node, &scratch);
        if (why.len > 0)
            buf_printf(&lines, "[-]%s failed: %.*s\n", name, (int)why.len, (const char *)why.data);
        else
            buf_printf(&lines, "[+]%s ok\n", name);
        good &= why.len == 0;
    }
    if (good && !has_parameter(r, "verbose", nullptr))
        buf_clear(&lines);
    buf_append_str(&lines, good ? "ok\n" : "");
    reply_with(r, good, PLAIN, slice_of(lines.data, lines.len));
    problems_release(&scratch);
    buf_release(&lines);
}

static struct slice sickness(struct server *s, const struct http_request *r,
                             struct problems *scratch)
{
    struct api_node node;
    server_describe(s, &node);
    for (uint32_t i = 0; i < node.alarm_count; i++) {
        if (node.alarms[i].full && node.lacks_space && !has_parameter(r, "exclude", "NOSPACE"))
            return slice_str("ALARM NOSPACE");
        if (node.alarms[i].diverged && !has_parameter(r, "exclude", "CORRUPT"))
            return slice_str("ALARM CORRUPT");
    }
    if (has_parameter(r, "serializable", "true"))
        return check_serializable(s, &node, scratch);
    return node.leader_id == 0 ? slice_str("RAFT NO LEADER")
                               : check_linearizable(s, &node, scratch);
}

static void serve_health_with_alarms(struct etcd_api *api, struct http_request *r)
{
    struct problems scratch = {};
    const struct slice reason = sickness(api->server, r, &scratch);
    api->health_successes += reason.len == 0;
    api->health_failures += reason.len > 0;
    reply_health(r, reason);
    problems_release(&scratch);
}

static void encode_samples(void *out, const struct api_sample *samples, size_t count)
{
    prometheus_encode(samples, count, out);
}

/* As in etcd, the metrics need no user. */
static void serve_metrics(struct etcd_api *api, struct http_request *r)
{
    struct buf text;
    buf_init(&text, METRICS_BYTES);
    if (!http_agent_is_ours(r))
        setup_note_scrape(api->server);
    server_metrics(api->server, encode_samples, &text);
    etcd_metrics_write(api, &text);
    reply_with(r, true, PROMETHEUS_TYPE, slice_of(text.data, text.len));
    buf_release(&text);
}

/* ---- routes ---- */

const struct health_probe *health_probe_at(const struct http_request *r)
{
    static const struct health_probe of_node[] = {
        {"/health", API_OPEN_HEALTH, .serve = serve_health},
        {"/livez", API_OPEN_HEALTH, .serve = serve_livez},
        {"/readyz", API_OPEN_HEALTH, .serve = serve_readyz},
        {"/version", API_READS, .serve = serve_version},
        {.path = nullptr},
    };
    static const struct health_probe of_etcd[] = {
        {"/health", API_OPEN_HEALTH, .serve = serve_health_with_alarms, .also_native = true},
        {"/livez", API_OPEN_HEALTH, .serve = serve_checks, .also_native = true},
        {"/readyz", API_OPEN_HEALTH, .serve = serve_checks, .also_native = true},
        {"/metrics", API_OPEN_HEALTH, .serve = serve_metrics},
        {"/version", API_READS, .serve = serve_version},
        {.path = nullptr},
    };
    static const struct health_probe single = {.access = API_OPEN_HEALTH, .serve = serve_checks};
    for (const struct health_probe *p = r->port ? of_etcd : of_node; p->path; p++)
        if (slice_compare(r->path, slice_str(p->path)) == 0)
            return p;
    for (size_t i = 0; r->port && i < CHECK_COUNT; i++)
        if (slice_compare(r->path, slice_str(checks_of_etcd[i].path)) == 0)
            return &single;
    return nullptr;
}
