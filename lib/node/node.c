/* The life cycle of a node's process: start, signals and stop. */
#include "lib/node/node.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "lib/api_etcd/etcd_api.h"
#include "lib/api_grpc/grpc_api.h"
#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/log.h"
#include "lib/base/restart.h"
#include "lib/base/version.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/io_threads.h"
#include "lib/node/certificates.h"
#include "lib/node/systemd.h"
#include "lib/page/doctor.h"
#include "lib/page/page.h"
#include "lib/server/audit/audit_file.h"
#include "lib/threads/work.h"

enum {
    NODE_STOP_MS = 3000, /* time that pending requests get to finish during a stop */
    /* The part of the stop timeout that is kept for the last log line and the exit. */
    NODE_EXIT_MS = 400,
    NODE_LAST_LINE_MS = 100,
    START_POLL_US = 50000, /* until systemd has been told that the node is ready */
    NODE_WARN_US = 60000000,
    NODE_OWN_DESCRIPTORS = 256, /* descriptors reserved for files and outgoing connections */
};

struct node {
    struct node_options options;
    struct certificates certificates;
    struct port ports[PORTS_MAX]; /* of raftkv-etcd */
    unsigned port_count;
    bool open;    /* it has begun to serve clients */
    bool started; /* see has_started */
    bool asked_to_stop;
    bool refused; /* raftkv-etcd has found itself removed before it served */
    struct loop *loop;
    struct io_threads *threads;
    struct member *member;
    struct server *server;
    struct live_page *page;
    struct page_doctor *doctor;
    struct http_api *http;
    struct grpc_server *grpc; /* NULL without a gRPC port */
    struct etcd_api *etcd;    /* NULL without an etcd port */
    struct loop_timer *stop_timer, *systemd_timer;
    uint64_t stop_deadline_us;
    uint64_t warn_after_us; /* about the memory */
};

/* ---- stop ---- */

/* Ends the event loop when leadership has been transferred and all responses are sent, or at the
 * deadline. */
static void stop_poll(void *argument)
{
    const struct node *n = argument;
    const struct http_server *http = http_api_listener(n->http);
    bool answering = http_server_pending(http) > 0 || http_server_sending(http) ||
                     (n->grpc && grpc_server_pending(n->grpc) > 0) ||
                     (n->etcd && etcd_api_answering(n->etcd));
    if ((!member_transferring(n->member) && !answering) || clock_now_us() >= n->stop_deadline_us)
        loop_stop(n->loop);
}

static void quiesce_streams(const struct node *n)
{
    server_quiesce(n->server); /* first, so that each watch reports its progress before it ends */
    if (n->etcd)
        etcd_api_quiesce(n->etcd);
    if (n->grpc)
        grpc_server_quiesce(n->grpc);
}

/* The node reports that it is not ready, refuses new writes and transfers leadership. Pending
 * requests get NODE_STOP_MS to finish. A second signal ends that wait. */
static void stop_begin(struct node *n)
{
    n->stop_deadline_us = clock_now_us() + (uint64_t)NODE_STOP_MS * 1000;
    loop_timer_at(n->stop_timer, n->stop_deadline_us);
    quiesce_streams(n);
    member_shutdown(n->member);
}

static void stop_asked(void *argument, int signum)
{
    struct node *n = argument;
    n->asked_to_stop = true;
    restart_forbid();
    if (member_stopping(n->member)) {
        loop_stop(n->loop);
        return;
    }
    log_info("stopping", "signal=%d", signum);
    stop_begin(n);
}

/* SIGHUP reopens the audit log and reloads the TLS files. The other log goes to standard error, and
 * options are read only at startup. A closed terminal must not stop the node. */
static void hung_up(void *argument, int signum)
{
    struct node *n = argument;
    audit_file_reopen(n->options.server.audit);
    if (n->certificates.reloader)
        certificates_reload(&n->certificates);
    else if (!n->options.server.audit)
        log_info("hangup", "signal=%d what=\"SIGHUP is ignored; use SIGTERM to stop this node\"",
                 signum);
}

static bool cut_short(void *, struct work_list *)
{
    log_warn("stop cut short", "what=\"the disk did not finish within the time for stopping; no "
                               "acknowledged write is lost\"");
    log_stop_within(NODE_LAST_LINE_MS);
    _exit(0);
}

/* Returns the time that is left until the stop is cut short. */
static uint64_t stop_left_us(const struct node *n)
{
    uint64_t now_us = clock_now_us();
    uint64_t end_us =
        n->stop_deadline_us + (n->options.stop_timeout_ms - NODE_STOP_MS - NODE_EXIT_MS) * 1000;
    return end_us > now_us ? clock_real_us(end_us - now_us) : 0;
}

/* Starts a thread that ends the process at the stop timeout. That is safe once all clients are
 * answered, because the remaining work only saves time at the next start. Returns NULL if no
 * limit applies. */
static struct worker *limit_stop(const struct node *n)
{
    struct worker *limit = nullptr;
    struct err err;
    struct worker_options options = {
        .name = "raftkv-stop", .batch = cut_short, .idle_us = stop_left_us(n) + 1};
    if (member_stopping(n->member) && !member_failure(n->member) &&
        worker_start(&options, &limit, &err) != 0)
        log_warn("stop without a limit", "what=\"%s\"", err.text);
    return limit;
}

/* All clients are answered before anything waits for the disk, which may hang. */
static void node_stop(struct node *n)
{
    bool orderly = member_stopping(n->member);
    http_api_quiesce(n->http);
    quiesce_streams(n);
    page_stop(n->page);
    page_doctor_stop(n->doctor);
    member_leave(n->member);
    server_stop(n->server);
    etcd_api_stop(n->etcd); /* first, because it passes requests to the HTTP front end */
    http_api_free(n->http);
    grpc_server_stop(n->grpc);
    io_threads_free(n->threads);
    page_free(n->page);
    page_doctor_free(n->doctor);
    audit_file_stop(n->options.server.audit);
    struct worker *limit = limit_stop(n);
    member_close(n->member);
    worker_stop(limit);
    server_free(n->server);
    etcd_api_free(n->etcd);
    member_free(n->member);
    audit_file_free(n->options.server.audit);
    loop_timer_free(n->systemd_timer);
    loop_timer_free(n->stop_timer);
    loop_free(n->loop);
    certificates_stop(&n->certificates);
    if (orderly && stop_left_us(n) < 2 * LOG_STOP_MS * UINT64_C(1000))
        log_stop_within(NODE_LAST_LINE_MS); /* no time to wait for a log reader that hangs */
}

/* ---- running ---- */

/* Warns now and then while memory is short. Asking the budget also makes the allocator return its
 * free pages, which matters on a node without clients. */
static void watch_memory(struct node *n, uint64_t now_us)
{
    if (budget_allows(BUDGET_LARGE, 0) || now_us < n->warn_after_us)
        return;
    n->warn_after_us = now_us + NODE_WARN_US;
    log_warn("short of memory",
             "limit=%lluMiB what=\"requests are being refused, large ones first; raise %s if "
             "this lasts\"",
             (unsigned long long)(budget_limit() >> 20), limit_hit_setting(HIT_REQUEST_MEMORY));
}

static void systemd_due(void *argument);

/* Like etcd, raftkv-etcd keeps its clients waiting until it serves, and ends when it has been removed. */
static void follow_etcd(struct node *n)
{
    struct server_identity self;
    server_identity(n->server, &self);
    if (member_stopping(n->member))
        return;
    if (self.removed && !n->open) {
        n->refused = true;
        stop_begin(n);
    } else if (self.removed) {
        log_info("stopping", "why=\"the member has been permanently removed from the cluster\"");
        stop_begin(n);
    } else if (!n->open && server_serves(n->server)) {
        n->open = true;
        log_info("serving", "what=\"ready to serve client requests\"");
        etcd_api_open(n->etcd);
        systemd_due(n);
    }
}

static void iteration_ends(void *argument)
{
    struct node *n = argument;
    uint64_t now_us = clock_now_us();
    if (member_iterate(n->member, now_us))
        server_iterate(n->server, now_us);
    if (n->options.etcd)
        follow_etcd(n);
    if (n->etcd)
        etcd_api_iterate(n->etcd);
    if (member_stopping(n->member))
        stop_poll(n);
    io_threads_guard(n->threads, server_guarded(n->server));
    server_site(n->server)->socket_bytes = io_threads_sent(n->threads);
    watch_memory(n, now_us);
    member_end_iteration(n->member);
    audit_file_iterate(n->options.server.audit);
}

/* Returns whether the node may report that it has started. A node that is no member yet has nothing
 * to catch up with, and whoever has started it must go on to start or add others. */
static bool has_started(struct node *n)
{
    const struct replica *replica = member_replica(n->member);
    if (n->options.etcd)
        return n->open;
    if (server_serves(n->server))
        return true;
    if (replica)
        return replica_not_yet_member(replica) || replica_removed(replica);
    struct api_node node;
    server_describe(n->server, &node);
    return !node.repairing && !member_seeks_original(n->member);
}

/* This also runs while a fault pauses the node, because systemd's watchdog would otherwise kill
 * it. */
static void systemd_due(void *argument)
{
    struct node *n = argument;
    const uint64_t interval_us = systemd_interval_us();
    n->started = n->started || !getenv("NOTIFY_SOCKET") || has_started(n);
    loop_timer_at(n->systemd_timer,
                  clock_now_us() +
                      (n->started || interval_us < START_POLL_US ? interval_us : START_POLL_US));
    systemd_notify(n->member, n->server, n->started);
}

static void listener_stats(void *self, struct server_listener_stats *out)
{
    const struct node *n = self;
    const struct http_server *http = http_api_listener(n->http);
    *out = (struct server_listener_stats){
        .http_connections = http_server_connections(http),
        .grpc_connections = n->grpc ? grpc_server_connections(n->grpc) : 0,
        .etcd_connections = n->etcd ? etcd_api_connections(n->etcd) : 0,
        .requests_pending = http_server_pending(http),
        .requests_refused = http_server_refused(http),
    };
}

static bool etcd_calls(void *self, size_t *at, struct server_etcd_calls *out)
{
    const struct node *n = self;
    return n->etcd && etcd_api_calls(n->etcd, at, out);
}

static unsigned shared_occupancy(void *self)
{
    const struct node *n = self;
    return n->etcd && n->options.etcd ? etcd_api_occupied(n->etcd) : 0;
}

/* ---- start ---- */

/* Raises the limit on open files to its hard limit, so that --max-connections bounds the
 * connections and the shell's default does not. If descriptors are still too few, the connection
 * limit is lowered; with very few, clients get half of them. */
static void raise_descriptors(struct node *n)
{
    const uint64_t others = NODE_OWN_DESCRIPTORS + LIMIT_HTTP_SPARE_CONNECTIONS;
    struct rlimit limit;
    /* A high limit also reserves descriptors for forwarding to a distant leader. */
    uint64_t kept, most;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < limit.rlim_max) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY)
        return;
    kept = limit.rlim_cur > 1024 ? (limit.rlim_cur - 1024) / 8 : 0;
    kept = others + (kept < LIMIT_PEER_CONNECTIONS ? kept : LIMIT_PEER_CONNECTIONS);
    most = limit.rlim_cur > 2 * kept ? limit.rlim_cur - kept : limit.rlim_cur / 2;
    /* The limit applies to each port. */
    most /= 1U + (n->options.grpc_port != 0) + (n->options.etcd_port != 0 || n->options.etcd);
    if (most >= n->options.server.connections_max)
        return;
    n->options.server.connections_max = most;
    if (!n->options.etcd) { /* nobody has asked raftkv-etcd for a number */
        log_warn("fewer connections",
                 "max=%llu why=\"the limit on open files (ulimit -Hn) is too low for "
                 "--max-connections\"",
                 (unsigned long long)most);
    }
}

static void distribute_tls(struct node *n)
{
    const struct node_etcd *e = n->options.etcd;
    struct tls **sets = n->certificates.sets;
    static_assert((int)NODE_TLS_SETS <= (int)SERVER_TLS_MAX, "the server reports on all files");
    n->options.member.tls = n->certificates.tls;
    for (int i = 0, count = 0; i < NODE_TLS_SETS; i++)
        if (sets[i])
            n->options.server.tls[count++] = sets[i];
    for (; e && n->port_count < e->port_count; n->port_count++) {
        struct port *p = &n->ports[n->port_count];
        *p = e->ports[n->port_count];
        if (p->encrypted)
            p->tls = sets[p->role == PORT_PEERS ? NODE_TLS_PEERS : NODE_TLS_CLIENTS];
    }
    n->options.server.ports = n->ports;
    n->options.server.port_count = n->port_count;
}

static void assemble(struct node *n)
{
    const struct node_options *o = &n->options;
    const struct http_api_options http = {.ports = o->etcd ? n->ports : nullptr,
                                          .port_count = n->port_count,
                                          .host_whitelist =
                                              o->etcd ? o->etcd->host_whitelist : nullptr,
                                          .client_urls = o->member.etcd_url,
                                          .tls = n->certificates.tls,
                                          .threads = n->threads,
                                          .host = o->host,
                                          .port = o->port,
                                          .connections_max = (unsigned)o->server.connections_max,
                                          .advertise = o->member.advertise,
                                          .allowed_hosts = o->allowed_hosts,
                                          .allowed_host_count = o->allowed_host_count};
    struct http_routes routes;
    n->member = member_new(n->loop, &o->member);
    n->server = server_new(n->loop, n->member, &o->server);
    n->page = page_new(n->loop, n->member, n->server);
    n->doctor = page_doctor_new(n->loop, n->member, n->server);
    n->http = http_api_new(n->loop, n->server, &http);
    member_routes(n->member, &routes);
    http_api_mount(n->http, &routes);
    page_routes(n->page, &routes);
    http_api_mount(n->http, &routes);
    page_doctor_routes(n->doctor, &routes);
    http_api_mount(n->http, &routes);
    n->systemd_timer = loop_timer_new(n->loop, systemd_due, n);
    n->stop_timer = loop_timer_new(n->loop, stop_poll, n);
    loop_every_iteration(n->loop, iteration_ends, n);
}

static int start_listeners(struct node *n, struct err *err)
{
    const struct node_etcd *own = n->options.etcd;
    const struct server_host host = {.link = http_api_link(n->http, member_link(n->member)),
                                     .listener_stats = listener_stats,
                                     .etcd_calls = etcd_calls,
                                     .shared_occupancy = shared_occupancy,
                                     .self = n};
    const struct grpc_api_options grpc = {.tls = n->certificates.tls,
                                          .threads = n->threads,
                                          .host = n->options.host,
                                          .port = n->options.grpc_port,
                                          .connections_max =
                                              (unsigned)n->options.server.connections_max};
    const struct etcd_api_options etcd = {.settings = own ? &own->api : nullptr,
                                          .ports = own ? n->ports : nullptr,
                                          .port_count = n->port_count,
                                          .tls = grpc.tls,
                                          .threads = n->threads,
                                          .host = grpc.host,
                                          .port = n->options.etcd_port,
                                          .connections_max = grpc.connections_max,
                                          .election_timeout_ms =
                                              n->options.member.election_timeout_ms,
                                          .http = n->http};
    server_start(n->server, &host);
    int code = http_api_listen(n->http, err);
    if (code == 0 && grpc.port != 0)
        code = grpc_api_listen(n->loop, n->server, &grpc, &n->grpc, err);
    if (code == 0 && (etcd.port != 0 || own))
        code = etcd_api_listen(n->loop, n->server, &etcd, &n->etcd, err);
    return code;
}

static int node_start(struct node *n, struct err *err)
{
    int code = member_open(n->member, err);
    code = code ? code : start_listeners(n, err);
    code = code ? code : loop_on_signal(n->loop, SIGTERM, stop_asked, n, err);
    code = code ? code : loop_on_signal(n->loop, SIGINT, stop_asked, n, err);
    code = code ? code : loop_on_signal(n->loop, SIGHUP, hung_up, n, err);
    return code ? code : member_start(n->member, err);
}

/* Blocks or unblocks the signals that the loop handles. Freeing the loop removes its signal
 * handlers, and the default action kills. The signals are blocked so that a second one cannot
 * change the exit status. It then waits for the next run, if there is one. */
static void mask_signals(int how)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGHUP);
    pthread_sigmask(how, &set, nullptr);
}

/* Returns ERR_AGAIN if the node is to run again. */
static int run_once(const struct node_options *options, struct err *err)
{
    struct node n = {.options = *options};
    char hex[HEX64_BYTES];
    signal(SIGPIPE, SIG_IGN);
    raise_descriptors(&n);
    limit_hit_setup(options->etcd != nullptr,
                    n.options.server.connections_max < options->server.connections_max);
    curl_setup_source(options->etcd ? options->etcd->source_host : "");
    int code = certificates_start(&n.certificates, options, err);
    if (code == 0 && options->audit_log)
        code =
            audit_file_open(options->audit_log, options->member.name, &n.options.server.audit, err);
    code = code ? code : loop_new(&n.loop, err);
    code = code ? code : io_threads_new(n.loop, options->io_threads, &n.threads, err);
    if (code != 0) {
        loop_free(n.loop);
        audit_file_free(n.options.server.audit);
        certificates_stop(&n.certificates);
        return code;
    }
    distribute_tls(&n);
    assemble(&n);
    code = node_start(&n, err);
    if (code == 0) {
        log_info("started", "version=%s id=%s address=%s:%u data=%s", RAFTKV_VERSION,
                 hex64(member_id(n.member), hex), options->host,
                 http_server_port(http_api_listener(n.http)), options->member.data_dir);
        certificates_warn(&n.certificates, &n.options);
        mask_signals(SIG_UNBLOCK);
        systemd_due(&n);
        member_run(n.member);
        io_threads_guard(n.threads, server_guarded(n.server));
        loop_run(n.loop);
    }
    const struct err *failure = member_failure(n.member);
    if (failure) {
        code = failure->code;
        *err = *failure;
    } else if (n.refused) {
        code = err_set(err, ERR_REMOVED,
                       "the member has been permanently removed from the cluster. To add it again, "
                       "move everything in %s away, run etcdctl member add, and start it with "
                       "--initial-cluster-state existing",
                       options->member.etcd->data_dir);
    }
    mask_signals(SIG_BLOCK);
    if (code == ERR_AGAIN && !n.asked_to_stop)
        systemd_opening();
    node_stop(&n);
    return code == ERR_AGAIN && n.asked_to_stop ? 0 : code;
}

int node_run(const struct node_options *options, struct err *err)
{
    int code;
    systemd_opening();
    do
        code = run_once(options, err);
    while (code == ERR_AGAIN);
    return code;
}
