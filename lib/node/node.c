/*
 * A member's life: start, ticks, stop.
 */
#include "lib/node/node.h"

#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <sys/resource.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/version.h"
#include "lib/node/change_guard.h"
#include "lib/node/node_internal.h"
#include "lib/node/restored.h"
#include "lib/node/service.h"
#include "lib/store/restore.h"

enum {
    NODE_PACE_MS = 4000, /* an unflushed state is flushed at least so often */
    NODE_SECOND_US = 1000000,
    NODE_EXIT_MS = 400, /* of the stop's time, for its last line and the end of the process */
    NODE_LAST_LINE_MS = 100,
    NODE_HEADER_TIMEOUT_MS = 10000,
    NODE_BODY_TIMEOUT_MS = 30000,
    NODE_IDLE_TIMEOUT_MS = 120000,
    NODE_OWN_DESCRIPTORS = 256, /* files, and connections to others */
    NODE_WIRE_INFLIGHT = 8,
    NODE_BURST_BYTES = 256 << 10, /* a millisecond or two of the loop */
    NODE_APPEND_ENTRIES = 4096,
    NODE_UNCOMMITTED_MAX = 65536,
    NODE_CACHE_BYTES = 32 << 20,
    NODE_SENDING_BYTES = 1 << 30,
    NODE_APPLY_AHEAD_BYTES = 16 << 20,
    NODE_BRAKE_US = 4000000, /* longer than a flush on a busy disk */
    NODE_FLUSH_TIMEOUT_US = 2 * NODE_BRAKE_US,
    NODE_PROBE_IDLE_US = 5000000,
    NODE_MEMTABLES = 6,     /* at least, in the write buffer */
    NODE_DRIFT_PPM = 10000, /* of each clock: 1 % is far over what quartz does */
};

/* ---- errors that end the node ---- */

void node_fatal(void *node, const struct err *err)
{
    (void)node;
    log_error("fatal", "code=%s what=\"%s\"", err_name(err->code), err->text);
    log_stop();
    _exit(err_exit_status(err->code));
}

void node_give_up(struct node *n, const struct err *err)
{
    n->failed = true;
    n->fatal = *err;
    loop_stop(n->loop);
}

/* ---- whom it knows ---- */

const struct member_address *node_leader(const struct node *n)
{
    raft_id leader = n->replica ? raft_leader(replica_raft(n->replica)) : 0;
    return leader != 0 ? node_address(n, leader) : NULL;
}

const char *node_member_name(const struct node *n, raft_id id)
{
    const struct member_address *a = id != 0 && n->replica ? replica_address(n->replica, id) : NULL;
    return a ? a->name : "";
}

/* ---- time ---- */

static void stop_look(struct node *n, uint64_t now_us);

/* The core is told no time, and nothing is handed to it. */
static bool paused(const struct node *n)
{
    return n->faults && faults_have(n->faults, API_FAULT_PAUSE) && n->phase != NODE_STOPPING;
}

void node_wake(struct node *n)
{
    if (n->replica)
        loop_timer_at(n->tick, replica_wake_us(n->replica));
}

static void tick_due(void *argument)
{
    struct node *n = argument;
    if (n->replica && !paused(n)) {
        uint64_t now_us = clock_now_us();
        room_tick(n, now_us);
        replica_tick(n->replica, now_us, clock_wall_ms());
    }
}

/* Once a turn, after everything that happened in it: one proposal, one read round, one hand-over to
 * each thread. */
static void turn_ends(void *argument)
{
    struct node *n = argument;
    if (n->replica && !paused(n)) {
        uint64_t now_us = clock_now_us();
        room_turn(n, now_us);
        change_guard_turn(n, now_us);
        replica_turn(n->replica, now_us, clock_wall_ms());
        http_kv_turn(n);
        http_members_look(n, now_us);
        refusals_turn(n);
        presence_turn(n, now_us);
        addresses_turn(n, now_us);
        forward_turn(n, now_us);
        node_wake(n);
    }
    if (n->phase == NODE_STOPPING)
        stop_look(n, clock_now_us());
    if (n->disk)
        worker_flush(disk_worker(n->disk));
    if (n->machine)
        machine_hand_over(n->machine);
}

static void expired_known(struct work *w)
{
    struct machine_expired *e = (struct machine_expired *)w;
    struct node *n = e->owner;
    n->expired_asked = false;
    if (n->replica)
        replica_sessions_expired(n->replica, e->ids, e->count, clock_now_us());
}

/* Also runs in a pause, or the watchdog would end the node. */
static void service_due(void *argument)
{
    struct node *n = argument;
    loop_timer_at(n->service_timer, clock_now_us() + service_interval_us());
    service_look(n);
}

static void second_passed(void *argument)
{
    struct node *n = argument;
    uint64_t now_us = clock_now_us();
    loop_timer_at(n->second, now_us + NODE_SECOND_US);
    if (paused(n))
        return;
    room_look(n, now_us);
    if (n->replica && raft_leader_ready(replica_raft(n->replica)) && !n->expired_asked &&
        !replica_installing(n->replica)) {
        n->expired_asked = true;
        n->expired.work.done = expired_known;
        n->expired.owner = n;
        n->expired.cluster_time_ms = replica_cluster_time_ms(n->replica, now_us);
        machine_post_expired(n->machine, &n->expired);
    }
    if (n->replica)
        replica_probe_disk(n->replica, now_us);
    snapshots_look(n, now_us);
    joining_look(n, now_us);
    presence_look(n, now_us);
    addresses_look(n, now_us);
    grpc_look(n);
    peer_transport_look_up(n->transport);
}

/* ---- told by the state machine ---- */

/* Only where nodes flush alike is there something to compare. */
static void state_was_flushed(void *self, raft_index index, struct digest digest)
{
    struct node *n = self;
    if (n->replica && index % state_options_default.index_stride == 0)
        replica_flushed(n->replica, index, digest, clock_now_us());
    snapshots_flushed(n);
    backup_flushed(n, index);
}

static void overlay_shrank(void *self, uint64_t overlay_bytes)
{
    struct node *n = self;
    if (n->replica)
        replica_overlay(n->replica, overlay_bytes, clock_now_us());
}

static void log_may_be_cut(void *self, raft_index index)
{
    struct node *n = self;
    if (n->replica)
        replica_checkpointed(n->replica, index, clock_now_us());
}

static void flush_failing(void *self, bool failing)
{
    (void)failing; /* the machine's figures say it, too */
    room_look(self, clock_now_us());
}

/* ---- start ---- */

static void replica_limits(const struct node *n, struct replica_options *o)
{
    *o = (struct replica_options){
        .raft =
            {
                .id = n->id,
                .election_timeout_us = n->options.election_timeout_ms * 1000,
                .heartbeat_interval_us = n->options.heartbeat_interval_ms * 1000,
                .inflight_max = NODE_WIRE_INFLIGHT,
                .append_entries_max = NODE_APPEND_ENTRIES,
                .uncommitted_max = NODE_UNCOMMITTED_MAX,
                .clock_drift_ppm = NODE_DRIFT_PPM,
                .seed = random_id(),
            },
        .append_bytes_max = NODE_APPEND_BYTES,
        .wire_inflight_max = NODE_WIRE_INFLIGHT,
        .burst_bytes_max = NODE_BURST_BYTES,
        .cache_bytes_max = NODE_CACHE_BYTES,
        .pending_writes_max = NODE_PENDING_WRITES,
        .pending_bytes_max = NODE_PENDING_BYTES,
        .pending_reads_max = NODE_PENDING_READS,
        .apply_ahead_bytes = NODE_APPLY_AHEAD_BYTES,
        .overlay_bytes_max = n->options.write_buffer_bytes,
        .brake_us = NODE_BRAKE_US,
        .flush_timeout_us = NODE_FLUSH_TIMEOUT_US,
        .probe_idle_us = NODE_PROBE_IDLE_US,
        .trailing_entries = n->options.trailing_entries,
        .trailing_bytes = NODE_TRAILING_BYTES,
        .sending_bytes_max = NODE_SENDING_BYTES,
    };
}

static int start_replica(struct node *n, const struct replica_start *start, struct err *err)
{
    struct replica_io io = node_io(n);
    struct replica_options options;
    replica_limits(n, &options);
    read_cache_reset(n->cache, start->applied);
    int code = replica_new(&options, &io, start, &n->replica, err);
    if (code != 0)
        return code;
    addresses_start(n);
    presence_start(n);
    if (n->phase == NODE_STOPPING) /* the cluster was being written when the signal came */
        replica_shutdown(n->replica);
    else
        n->phase = NODE_MEMBER;
    n->has_cluster = true;
    n->cluster_id = start->cluster_id;
    hex128(n->cluster_id, n->header_cluster);
    peer_transport_identity(n->transport, n->cluster_id, n->id);
    node_io_membership(n, replica_membership(n->replica));
    node_io_state_changed(n);
    node_wake(n);
    return 0;
}

void node_become_member(struct node *n, struct digest cluster_id, const struct membership *first)
{
    static const struct raft_run one = {.first = 1, .term = 1};
    struct replica_start start = {
        .now_us = clock_now_us(),
        .wall_ms = clock_wall_ms(),
        .cluster_id = cluster_id,
        .fresh = true,
        .applied = machine_start_applied(n->machine),
        .cluster_time_ms = machine_start_cluster_time_ms(n->machine),
    };
    struct err err = {0};
    if (first) {
        start.hard.term = 1;
        start.last_index = 1;
        start.runs = &one;
        start.run_count = 1;
        start.memberships = first;
        start.membership_count = 1;
    }
    machine_set_cluster(n->machine, cluster_id);
    if (start_replica(n, &start, &err) != 0)
        node_give_up(n, &err);
}

/* What raft.db and kv.db say of each other must fit: the state is never ahead of the log, nor so
 * far behind that the log cannot replay it. */
static int check_stores(const struct node *n, const struct log_store_state *s, struct err *err)
{
    raft_index at = machine_start_applied(n->machine);
    bool ahead = at > s->last_index && at > s->snapshot_index;
    if (!ahead && at >= s->snapshot_index)
        return 0;
    return err_set(
        err, ERR_CORRUPT,
        "%s: kv.%llu.db has applied %llu, but the log in raft.db %s %llu: one of them is "
        "an older copy. Put both back as they were together; or, if the other members "
        "have a leader, move this directory away, start with --standby, and run: raftkv-ctl member "
        "replace %s %s %s",
        data_dir_path(n->dir), (unsigned long long)s->kv_generation, (unsigned long long)at,
        ahead ? "ends at" : "begins behind",
        (unsigned long long)(ahead ? s->last_index : s->snapshot_index), n->options.name,
        n->options.name, n->options.advertise);
}

static int start_member(struct node *n, const struct log_store_state *s, struct err *err)
{
    struct replica_start start = {
        .now_us = clock_now_us(),
        .wall_ms = clock_wall_ms(),
        .cluster_id = s->cluster_id,
        .hard = s->hard,
        .snapshot = {.index = s->snapshot_index,
                     .term = s->snapshot_term,
                     .membership = s->snapshot_membership},
        .runs = s->runs,
        .run_count = s->run_count,
        .last_index = s->last_index,
        .marks = s->marks,
        .mark_count = s->mark_count,
        .memberships = s->memberships,
        .membership_count = s->membership_count,
        .applied = machine_start_applied(n->machine),
        .cluster_time_ms = machine_start_cluster_time_ms(n->machine),
    };
    int code = check_stores(n, s, err);
    if (code == 0)
        code = restored_check_options(&n->options, s, &n->restored, err);
    if (code == 0)
        code = start_replica(n, &start, err);
    if (code == 0 && !replica_left_out(n->replica) &&
        (n->options.cluster_count > 0 || n->options.join_count > 0 || n->options.standby)) {
        log_info("cluster known",
                 "note=\"%s belongs to a cluster already: --cluster and --join only help to find "
                 "members that have moved\"",
                 data_dir_path(n->dir));
    }
    return code;
}

static int start_stores(struct node *n, struct log_store_state *s, struct err *err)
{
    struct machine_options machine = {
        .loop = n->loop,
        .pace_ms = NODE_PACE_MS,
        .fatal = node_fatal,
        .flushed = state_was_flushed,
        .dropped = overlay_shrank,
        .checkpointed = log_may_be_cut,
        .flush_failing = flush_failing,
        .argument = n,
        .state = state_options_default,
        .faults = n->faults,
    };
    uint64_t resealed = 0;
    uint64_t memtable_bytes = n->options.write_buffer_bytes / NODE_MEMTABLES;
    int code = data_dir_open(n->options.data_dir, &n->dir, err);
    if (memtable_bytes < machine.state.memtable_bytes_max)
        machine.state.memtable_bytes_max = memtable_bytes;
    if (code == 0) {
        room_start(n);
        code = ballast_start(n, err);
    }
    if (code == 0)
        code = log_store_open(n->dir, n->options.name, &n->log_store, s, err);
    if (code == 0) /* before a restored directory is given its name */
        code = restored_check_options(&n->options, s, NULL, err);
    if (code != 0)
        return code;
    if (s->wal_bits_restored > 0)
        log_warn("rotten bit restored", "file=raft.db-wal bits=%u", s->wal_bits_restored);
    n->id = s->member_id;
    n->kv_generation = s->kv_generation;
    /* The state's file may be made anew only while there is nothing that it could hold. */
    code = kv_store_ready(n->dir, s->kv_generation, s->snapshot_index == 0, err);
    if (code == 0)
        code = kv_store_reseal(n->dir, s->kv_generation, &resealed, err);
    if (code == 0 && s->unnamed)
        code = restore_settle(n->log_store, s, n->options.name, n->options.advertise, err);
    if (code != 0)
        return code;
    if (resealed > 0) {
        log_warn("kv.db was written by another program",
                 "pages=%llu what=\"it is whole, and has its checksums again\"",
                 (unsigned long long)resealed);
    }
    machine.dir = n->dir;
    machine.generation = s->kv_generation;
    machine.cluster_id = s->has_cluster ? &s->cluster_id : NULL;
    machine.done = n->done;
    code = machine_start(&machine, &n->machine, err);
    if (code == 0) {
        n->restored = machine_restored(n->machine);
        room_memtables(n);
        code = disk_start(n->log_store, n->done, node_fatal, n, n->faults, &n->disk, err);
    }
    return code;
}

static int start_network(struct node *n, struct err *err)
{
    struct peer_transport_events events = {
        .self = n, .reply = node_peer_replied, .failed = node_peer_failed};
    struct http_server_options server = {
        .host = n->options.host,
        .port = n->options.port,
        .connections_max = (unsigned)n->options.connections_max,
        .header_timeout_ms = NODE_HEADER_TIMEOUT_MS,
        .body_timeout_ms = NODE_BODY_TIMEOUT_MS,
        .idle_timeout_ms = NODE_IDLE_TIMEOUT_MS,
        .member = routes_member,
        .probe = routes_probe,
        .body_max = routes_body_max,
        .part = routes_part,
        .handle = routes_handle,
        .refusal = routes_refusal,
        .self = n,
    };
    int code = peer_transport_new(n->loop, &events, NODE_TRANSPORT_TIMEOUT_MS, &n->transport, err);
    if (code == 0) {
        peer_transport_name(n->transport, n->options.name);
        n->client = peer_transport_client(n->transport);
        if (n->faults)
            peer_transport_fates(n->transport, faults_fate, n->faults);
        code = http_server_start(n->loop, &server, &n->server, err);
    }
    if (code == 0)
        code = grpc_start(n, err);
    return code;
}

/* ---- stop ---- */

/* Done when nobody waits for an answer, or the rest of it, and leadership has gone; or when the
 * time is over. */
static void stop_look(struct node *n, uint64_t now_us)
{
    const struct raft *raft = n->replica ? replica_raft(n->replica) : NULL;
    bool handing_over = raft && raft_handing_over(raft);
    bool answering = http_server_pending(n->server) > 0 || http_server_sending(n->server) ||
                     (n->grpc && grpc_server_pending(n->grpc) > 0);

    if ((!handing_over && !answering) || now_us >= n->stop_deadline_us)
        loop_stop(n->loop);
}

static void stop_due(void *argument)
{
    stop_look(argument, clock_now_us());
}

/* Not ready, no new writes; leadership to the best follower; pending requests get their time; then
 * the loop ends. */
static void stop_asked(void *argument, int signum)
{
    struct node *n = argument;
    uint64_t now_us = clock_now_us();
    if (n->phase == NODE_STOPPING) {
        loop_stop(n->loop); /* asked twice */
        return;
    }
    log_info("stopping", "signal=%d", signum);
    n->phase = NODE_STOPPING;
    n->stop_deadline_us = now_us + (uint64_t)NODE_STOP_MS * 1000;
    loop_timer_at(n->stop_timer, n->stop_deadline_us);
    grpc_quiesce(n);
    if (n->replica) {
        replica_shutdown(n->replica);
        if (raft_state(replica_raft(n->replica)) == RAFT_LEADER)
            replica_transfer(n->replica, 0, now_us, NULL); /* refused where nobody else votes */
    }
}

/* A closed terminal, or somebody who wants files opened anew: the log goes to standard error, and
 * options are read at the start. */
static void hung_up(void *argument, int signum)
{
    (void)argument;
    log_info("hangup", "signal=%d what=\"this node serves on; SIGTERM stops it\"", signum);
}

static bool cut_short(void *node, struct work_list *none)
{
    (void)node;
    (void)none;
    log_warn("stop cut short", "what=\"the disk is slow; nothing that was answered is lost\"");
    log_stop_within(NODE_LAST_LINE_MS);
    _exit(0);
}

/* Until a stop is cut short. */
static uint64_t stop_left_us(const struct node *n)
{
    uint64_t now_us = clock_now_us();
    uint64_t end_us =
        n->stop_deadline_us + (n->options.stop_timeout_ms - NODE_STOP_MS - NODE_EXIT_MS) * 1000;
    return end_us > now_us ? clock_real_us(end_us - now_us) : 0;
}

/* Once all clients are answered, what is left only spares the next start some work: the end need
 * not wait for it. NULL: there is no limit. */
static struct worker *limit_stop(const struct node *n)
{
    struct worker *limit = NULL;
    struct err err;
    struct worker_options options = {
        .name = "raftkv-stop", .batch = cut_short, .idle_us = stop_left_us(n) + 1};
    if (n->phase == NODE_STOPPING && !n->failed && worker_start(&options, &limit, &err) != 0)
        log_warn("stop without a limit", "what=\"%s\"", err.text);
    return limit;
}

/* The replica goes first: what was proposed and is not settled is answered as unknown, and what the
 * threads still finish finds nobody. */
static void node_stop(struct node *n)
{
    struct err err = {0};
    if (n->faults)
        faults_clear(n->faults); /* nobody else can any more: a disk would stand still for ever */
    if (n->server)
        http_server_quiesce(n->server); /* nobody new, however long the rest takes */
    grpc_quiesce(n);
    survey_stop(n);
    relay_stop(n);
    forming_stop(n);
    replica_free(n->replica);
    n->replica = NULL;
    http_kv_turn(n);
    snapshots_leave(n);
    done_run(n->done);
    if (n->transport)
        peer_transport_free(n->transport); /* calls under way end, and answer who waits for them */
    forward_stop(n);
    change_guard_stop(n);
    http_members_stop(n);
    read_watch_stop(n);
    if (n->server)
        http_server_stop(n->server);
    grpc_server_stop(n->grpc);
    struct worker *limit = limit_stop(n);
    snapshots_stop(n); /* now nobody waits for what is read or written */
    machine_stop(n->machine);
    n->machine = NULL;
    disk_stop(n->disk); /* last: clients are answered, also if raft.db stands still */
    n->disk = NULL;
    worker_stop(n->ballast.worker);
    if (n->done)
        done_run(n->done);
    mem_free(n->snapshots);
    if (n->log_store && log_store_close(n->log_store, &err) != 0)
        log_warn("closing raft.db", "what=\"%s\"", err.text);
    worker_stop(limit);
    done_queue_free(n->done);
    if (n->dir)
        data_dir_close(n->dir);
    loop_timer_free(n->tick);
    loop_timer_free(n->second);
    loop_timer_free(n->service_timer);
    loop_timer_free(n->stop_timer);
    loop_timer_free(n->read_look);
    loop_free(n->loop);
    faults_free(n->faults);
    if (n->phase == NODE_STOPPING && stop_left_us(n) < 2 * LOG_STOP_MS * UINT64_C(1000))
        log_stop_within(NODE_LAST_LINE_MS); /* its reader may hang, and there is no time for that */
}

/* ---- run ---- */

/* As many descriptors as we may have: connections are bounded by an option, not by a default of the
 * shell. Of few, clients get half. */
static void raise_descriptors(struct node *n)
{
    const uint64_t others = NODE_OWN_DESCRIPTORS + LIMIT_HTTP_PLACES;
    struct rlimit limit;
    uint64_t kept, most; /* where there are many, also for a long way to the leader */
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < limit.rlim_max) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY)
        return;
    kept = limit.rlim_cur > 1024 ? (limit.rlim_cur - 1024) / 8 : 0;
    kept = others + (kept < LIMIT_PEER_CONNECTIONS ? kept : LIMIT_PEER_CONNECTIONS);
    most = limit.rlim_cur > 2 * kept ? limit.rlim_cur - kept : limit.rlim_cur / 2;
    if (n->options.grpc_port != 0)
        most /= 2; /* each port has so many */
    if (most < n->options.connections_max) {
        n->options.connections_max = most;
        log_warn("fewer connections", "max=%llu why=\"limit of open files\"",
                 (unsigned long long)most);
    }
}

static int node_start(struct node *n, struct err *err)
{
    struct log_store_state state;
    int code = loop_new(&n->loop, err);
    if (code == 0)
        code = done_queue_new(n->loop, &n->done, err);
    if (code != 0)
        return code;
    n->tick = loop_timer_new(n->loop, tick_due, n);
    n->second = loop_timer_new(n->loop, second_passed, n);
    n->service_timer = loop_timer_new(n->loop, service_due, n);
    n->stop_timer = loop_timer_new(n->loop, stop_due, n);
    read_watch_start(n);
    loop_every_turn(n->loop, turn_ends, n);
    forward_start(n);
    code = start_stores(n, &state, err);
    if (code == 0)
        code = start_network(n, err);
    if (code == 0)
        code = snapshots_start(n, err);
    if (code == 0)
        code = loop_on_signal(n->loop, SIGTERM, stop_asked, n, err);
    if (code == 0)
        code = loop_on_signal(n->loop, SIGINT, stop_asked, n, err);
    if (code == 0)
        code = loop_on_signal(n->loop, SIGHUP, hung_up, n, err);
    if (code == 0)
        code = state.has_cluster ? start_member(n, &state, err) : forming_start(n, err);
    if (n->log_store)
        log_store_forget_start(n->log_store);
    return code;
}

/* The loop's handlers go with it, and what signals do without is to kill: to have been asked twice
 * is no reason to end with anything but our status. */
static void ignore_further_signals(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGHUP);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
}

int node_run(const struct node_options *options, struct err *err)
{
    struct node *n = mem_zalloc(sizeof(*n));
    char hex[HEX64_BYTES];
    n->options = *options;
    n->started_us = clock_now_us();
    n->disk_free = UINT64_MAX;
    n->header_term[0] = '0';
    n->cache = read_cache_new(options->read_cache_bytes);
    STAILQ_INIT(&n->recalled);
    TAILQ_INIT(&n->health_watches);
    signal(SIGPIPE, SIG_IGN);
    raise_descriptors(n);
    if (options->faults) {
        n->faults = faults_new(node_peer_at, n);
        log_warn("faults enabled", "what=\"whoever reaches this port can make this node fail\"");
    }
    int code = node_start(n, err);
    if (code == 0) {
        log_info("started", "version=%s id=%s address=%s:%u data=%s", RAFTKV_VERSION,
                 hex64(n->id, hex), options->host, http_server_port(n->server), options->data_dir);
        service_due(n);
        second_passed(n);
        loop_run(n->loop);
    }
    if (n->failed) {
        code = n->fatal.code;
        if (err)
            *err = n->fatal;
    }
    if (n->loop) {
        ignore_further_signals();
        node_stop(n);
    }
    read_cache_free(n->cache);
    mem_free(n);
    return code;
}
