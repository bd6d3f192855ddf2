/* Opens a member's stores, checks that they belong together, and starts its replica. */
#include <errno.h>
#include <unistd.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/log.h"
#include "lib/base/prng.h"
#include "lib/member/archives.h"
#include "lib/member/copies.h"
#include "lib/member/etcd_urls.h"
#include "lib/member/former_timeout.h"
#include "lib/member/member_internal.h"
#include "lib/member/peer_urls.h"
#include "lib/member/restored_internal.h"
#include "lib/member/timings.h"
#include "lib/net/transfer.h"
#include "lib/store/backup/restore.h"
#include "lib/store/log/log_repair.h"
#include "lib/store/repair/damaged_files.h"

enum {
    MEMBER_PACE_MS = 4000, /* see machine_options */
    MEMBER_STEADY_ENTRIES = 100,
    MEMBER_STEADY_PERIODS = 15,
    MEMBER_APPEND_BYTES = 1 << 20, /* payload of one append on the wire */
    MEMBER_WIRE_INFLIGHT = 8,
    MEMBER_BURST_BYTES = 256 << 10, /* one or two milliseconds of event loop time */
    MEMBER_APPEND_ENTRIES = 4096,
    MEMBER_UNCOMMITTED_MAX = 65536,
    MEMBER_CACHE_BYTES = 32 << 20,
    MEMBER_SENDING_BYTES = 1 << 30,
    MEMBER_APPLY_AHEAD_BYTES = 16 << 20,
    /* Time that backpressure bridges; longer than a flush on a busy disk. */
    MEMBER_BRAKE_US = 4000000,
    MEMBER_GATHER_US = 3000,
    MEMBER_GATHER_PEAK = 32, /* a moderate steady load has fewer pending writes */
    MEMBER_LAZY_US = 20000,  /* how long, and by how many entries, an idle member may lag */
    MEMBER_LAZY_ENTRIES = 512,
    MEMBER_IDLE_US = 1000000,
    MEMBER_FLUSH_TIMEOUT_US = 2 * MEMBER_BRAKE_US,
    MEMBER_INDEX_PAUSE_US = 80000, /* about ten times as long as a step and its flush take */
    MEMBER_PROBE_IDLE_US = 5000000,
    MEMBER_MEMTABLES = 6,     /* the write buffer holds at least this many memtables */
    MEMBER_DRIFT_PPM = 10000, /* assumed clock drift; 1 % is far more than a quartz clock has */
};

/* ---- callbacks of the state machine ---- */

/* Digests are compared only at multiples of the index stride, because all nodes flush there. */
static void state_was_flushed(void *self, raft_index index, struct digest digest)
{
    struct member *me = self;
    if (member_has_replica(me) && index % state_options_default.index_stride == 0)
        replica_flushed(me->replica, index, digest, clock_now_us());
    snapshots_flushed(me);
    backup_flushed(me, index);
}

static void write_buffer_shrank(void *self, uint64_t write_buffer_bytes)
{
    struct member *me = self;
    if (member_has_replica(me))
        replica_write_buffer_size(me->replica, write_buffer_bytes, clock_now_us());
}

static void log_may_be_cut(void *self, raft_index index)
{
    struct member *me = self;
    if (member_has_replica(me))
        replica_checkpointed(me->replica, index, clock_now_us());
}

static void flush_failing(void *self, [[maybe_unused]] bool failing)
{
    /* space_poll() reads it from the state machine's statistics */
    space_poll(self, clock_now_us());
}

/* ---- start ---- */

static void replica_limits(const struct member *me, struct replica_options *o)
{
    const uint64_t heartbeat_us = me->options.heartbeat_interval_ms * 1000;
    *o = (struct replica_options){
        .raft =
            {
                .id = me->id,
                .election_timeout_us = me->options.election_timeout_ms * 1000,
                .heartbeat_interval_us = heartbeat_us,
                .inflight_max = MEMBER_WIRE_INFLIGHT,
                .append_entries_max = MEMBER_APPEND_ENTRIES,
                .uncommitted_max = MEMBER_UNCOMMITTED_MAX,
                .clock_drift_ppm = MEMBER_DRIFT_PPM,
                .lazy_us = heartbeat_us < MEMBER_LAZY_US ? heartbeat_us : MEMBER_LAZY_US,
                .lazy_entries = MEMBER_LAZY_ENTRIES,
                .seed = random_id(),
            },
        .append_bytes_max = MEMBER_APPEND_BYTES,
        .message_inflight_max = MEMBER_WIRE_INFLIGHT,
        .window_min_bytes = FLOW_WINDOW_MIN_BYTES,
        .burst_bytes_max = MEMBER_BURST_BYTES,
        .cache_bytes_max = budget_scaled(MEMBER_CACHE_BYTES),
        .pending_writes_max = MEMBER_PENDING_WRITES,
        .pending_bytes_max = budget_scaled(MEMBER_PENDING_BYTES),
        .pending_reads_max = MEMBER_PENDING_READS,
        .apply_ahead_bytes = MEMBER_APPLY_AHEAD_BYTES,
        .write_buffer_bytes_max = me->options.write_buffer_bytes,
        .backpressure_us = MEMBER_BRAKE_US,
        .batch_delay_us = MEMBER_GATHER_US,
        .gather_peak = MEMBER_GATHER_PEAK,
        .idle_after_us = MEMBER_IDLE_US,
        .flush_timeout_us = MEMBER_FLUSH_TIMEOUT_US,
        .probe_idle_us = MEMBER_PROBE_IDLE_US,
        .trailing_entries = me->options.trailing_entries,
        .trailing_bytes = MEMBER_TRAILING_BYTES,
        .sending_bytes_max = MEMBER_SENDING_BYTES,
        .history_ms = me->options.history_ms,
        .follows_compaction = me->options.etcd != nullptr,
        .history_bytes = me->options.history_bytes,
        .standby_bytes = me->options.standby_bytes,
        .history_min_ms = state_options_default.history_min_ms,
        .index_pause_us = MEMBER_INDEX_PAUSE_US,
        .hands_over = !me->options.keeps_leadership,
        .zone = me->options.zone,
    };
}

/* Deletes the file with the list of founders. Without that list, a node that later loses its log
 * can only join. */
static void forget_founders(const struct member *me)
{
    const char *path = me->options.founders_file;
    if (path && (unlink(path) == 0 ? !durable_sync_name(path) : errno != ENOENT))
        log_warn("list of founders not deleted", "errno=%d what=\"delete it by hand\"", errno);
}

static int start_replica(struct member *me, const struct replica_start *start, struct err *err)
{
    struct replica_io io = member_io(me);
    struct replica_options options;
    replica_limits(me, &options);
    me->clients.state_replaced(me->clients.self, start->applied);
    int code = replica_new(&options, &io, start, &me->replica, err);
    if (code != 0)
        return code;
    member_enter(me, heal_lacks_state(me) ? MEMBER_STATELESS : MEMBER_RUNNING);
    forget_founders(me);
    joining_start(me, start);
    addresses_start(me);
    availability_start(me);
    /* The stop signal arrived while the cluster was being written. */
    if (member_stopping(me))
        replica_shutdown(me->replica);
    member_name_cluster(me, start->cluster_id);
    peer_transport_identity(me->transport, me->cluster_id, me->id);
    archives_start(me->archives);
    timings_start(me->timings);
    member_io_membership(me, replica_membership(me->replica));
    member_io_state_changed(me);
    heal_replica_started(me);
    member_wake(me);
    return 0;
}

void member_enter_cluster(struct member *me, struct digest cluster_id,
                          const struct membership *first)
{
    static const struct raft_run one = {.first = 1, .term = 1};
    struct replica_start start = {
        .now_us = clock_now_us(),
        .wall_ms = clock_wall_ms(),
        .cluster_id = cluster_id,
        .fresh = true,
        .applied = machine_start_applied(me->machine),
        .cluster_time_ms = machine_start_cluster_time_ms(me->machine),
        .header = *machine_start_header(me->machine),
        .auth = me->auth,
    };
    struct err err = {};
    if (first) {
        start.hard.term = 1;
        start.last_index = 1;
        start.runs = &one;
        start.run_count = 1;
        start.memberships = first;
        start.membership_count = 1;
    }
    machine_set_cluster(me->machine, cluster_id);
    if (start_replica(me, &start, &err) != 0)
        member_give_up(me, &err);
}

static bool was_only_voter(const struct log_store_state *s)
{
    const struct membership *last = s->membership_count > 0
                                        ? &s->memberships[s->membership_count - 1]
                                        : &s->snapshot_membership;
    return raft_configuration_sole_voter(&last->configuration, s->member_id);
}

/* Checks that raft.db and kv.db belong together. The state must not be ahead of the log, nor so
 * far behind that the log cannot bring it up to date. */
static int check_stores(const struct member *me, const struct log_store_state *s,
                        bool *log_is_older, struct err *err)
{
    raft_index at = machine_start_applied(me->machine);
    const bool ahead = at > s->last_index && at > s->snapshot_index;
    *log_is_older = ahead;
    if (!ahead && at >= s->snapshot_index)
        return 0;
    if (ahead && was_only_voter(s))
        return err_set(
            err, ERR_CORRUPT,
            "kv.%llu.db has applied %llu, but the log in raft.db ends at %llu: the log is an older "
            "copy, or has lost its end. Restore both from the same copy; or make a new data "
            "directory "
            "from this state: raftkv-node restore --data-dir NEW %s/kv.%llu.db",
            (unsigned long long)s->kv_generation, (unsigned long long)at,
            (unsigned long long)s->last_index, data_dir_path(me->dir),
            (unsigned long long)s->kv_generation);
    struct err replacement;
    if (me->options.etcd)
        err_set(&replacement, 0,
                "and replace it with etcdctl member remove and etcdctl member add");
    else
        err_set(&replacement, 0, "start with --join, and run: raftkv-ctl member replace %s %s %s",
                me->options.name, me->options.name, me->options.advertise);
    return err_set(
        err, ERR_CORRUPT,
        "%s: kv.%llu.db has applied %llu, but the log in raft.db %s %llu: one of them is an older "
        "copy. Restore both from the same copy; or, if the other members have a leader, move this "
        "directory away, %s",
        data_dir_path(me->dir), (unsigned long long)s->kv_generation, (unsigned long long)at,
        ahead ? "ends at" : "begins after",
        (unsigned long long)(ahead ? s->last_index : s->snapshot_index), replacement.text);
}

static int start_member(struct member *me, const struct log_store_state *s, struct err *err)
{
    struct replica_start start = {
        .now_us = clock_now_us(),
        .wall_ms = clock_wall_ms(),
        .cluster_id = s->cluster_id,
        .hard = s->hard,
        .former_timeout_us = former_timeout_us(me->former_timeout),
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
        .applied = heal_lacks_state(me) ? s->snapshot_index : machine_start_applied(me->machine),
        .cluster_time_ms = machine_start_cluster_time_ms(me->machine),
        .header = *machine_start_header(me->machine),
        .auth = me->auth,
    };
    int code = restored_check_options(&me->options, s, &me->restored, err);
    if (code == 0)
        code = start_replica(me, &start, err);
    if (code == 0 && s->commit.index > 0)
        replica_commit_reported(me->replica, s->commit.index, s->commit.term, clock_now_us());
    if (code == 0 && !me->dropin && !replica_not_yet_member(me->replica) &&
        (me->options.cluster_count > 0 || me->options.join_count > 0 || me->options.standby)) {
        log_info("cluster known",
                 "note=\"%s belongs to a cluster already: --cluster and --join only help to find "
                 "members that have moved\"",
                 data_dir_path(me->dir));
    }
    return code;
}

static int open_directory(struct member *me, struct err *err)
{
    int code = me->dropin ? dropin_prepare(me, err) : 0;
    code = code ? code : data_dir_open(me->options.data_dir, &me->dir, err);
    if (code != 0)
        return code;
    data_dir_log_deletions(me->dir);
    space_start(me);
    code = ballast_start(me, err);
    return code ? code : heal_prepare(me, err);
}

static int open_log_files(struct member *me, struct log_store_state *s, struct err *err)
{
    return me->dropin ? dropin_open_log(me, err)
                      : log_store_open(me->dir, me->options.name, &me->log_store, s, err);
}

/* A member with a commit conflict keeps all that it has. */
static bool may_repair_log(struct member *me, const struct err *err)
{
    return !me->log_store && me->options.heal != MEMBER_HEAL_OFF && !heal_has_conflict(me) &&
           (error_is_damage(err) || damaged_log_header(me->dir, err));
}

/* The store proves the rest from the files themselves. */
static void assert_log_is_repairable(const struct member *me)
{
    ASSERT(member_state(me) == MEMBER_STARTING && !me->log_store && !me->machine);
    ASSERT(me->options.heal != MEMBER_HEAL_OFF && !heal_has_conflict(me));
}

static int correct_log(struct member *me, struct err *outcome)
{
    assert_log_is_repairable(me);
    int code = log_correct_wals(me->dir, outcome);
    if (code == 0)
        err_set(outcome, 0, "a WAL with one flipped bit has been rewritten");
    return code;
}

static int drop_damage(struct member *me, struct err *outcome)
{
    raft_index base = 0;
    assert_log_is_repairable(me);
    int code =
        log_drop_damage(me->dir, me->dropin ? DROPIN_LOG_NAME : me->options.name, &base, outcome);
    if (code == 0)
        err_set(outcome, 0, "the entries up to %llu are dropped, because kv.db has them",
                (unsigned long long)base);
    return code;
}

/* Tries the remedies for a damaged log. `err` has the damage, and keeps it if no remedy applies.
 * Any other failure is no reason to give up the log. */
static int repair_log(struct member *me, struct log_store_state *s, struct err *err)
{
    static int (*const remedies[])(struct member *, struct err *) = {correct_log, drop_damage};
    char what[2 * ERR_TEXT_BYTES], cause[2 * ERR_TEXT_BYTES];
    struct err outcome = {};
    int code = 0;
    for (size_t i = 0; i < sizeof(remedies) / sizeof(remedies[0]) && may_repair_log(me, err); i++) {
        code = remedies[i](me, &outcome);
        if (code == ERR_DISK_FULL && data_dir_ballast_drop(me->dir))
            code = remedies[i](me, &outcome);
        if (code == ERR_CORRUPT)
            continue;
        if (code != 0)
            return err_copy(err, code, &outcome);
        log_warn("log repaired", "what=%s cause=%s", log_quote(outcome.text, what, sizeof(what)),
                 log_quote(err->text, cause, sizeof(cause)));
        *err = (struct err){};
        err->code = open_log_files(me, s, err);
    }
    if (code == ERR_CORRUPT)
        log_info("log not repaired", "what=%s", log_quote(outcome.text, what, sizeof(what)));
    return err->code;
}

static int open_log(struct member *me, struct log_store_state *s, struct err *err)
{
    err->code = open_log_files(me, s, err);
    int code = err->code ? repair_log(me, s, err) : 0;
    if (code == 0 && s->unnamed)
        code = restore_check_start(me->dir, s, err);
    if (code == 0) /* before a restored directory is given its name */
        code = restored_check_options(&me->options, s, nullptr, err);
    if (code != 0)
        return code;
    if (s->wal_bits_restored > 0)
        log_warn("rotten bit restored",
                 "file=raft.db-wal bits=%u what=\"a flipped bit in the last commit was repaired\"",
                 s->wal_bits_restored);
    me->id = s->member_id;
    me->kv_generation = s->kv_generation;
    return 0;
}

static int start_machine(struct member *me, const struct log_store_state *s, struct err *err)
{
    struct machine_options machine = {
        .dir = me->dir,
        .generation = s->kv_generation,
        .closed = heal_lacks_state(me),
        .cluster_id = s->has_cluster ? &s->cluster_id : nullptr,
        .done = me->done,
        .loop = me->loop,
        .pace_ms = MEMBER_PACE_MS,
        .steady_entries = MEMBER_STEADY_ENTRIES,
        .steady_periods = MEMBER_STEADY_PERIODS,
        .fatal = member_fatal,
        .flushed = state_was_flushed,
        .dropped = write_buffer_shrank,
        .checkpointed = log_may_be_cut,
        .flush_failing = flush_failing,
        .argument = me,
        .state = state_options_default,
        .faults = me->faults,
    };
    const uint64_t memtable_bytes = me->options.write_buffer_bytes / MEMBER_MEMTABLES;
    if (memtable_bytes < machine.state.memtable_bytes_max)
        machine.state.memtable_bytes_max = memtable_bytes;
    return machine_start(&machine, &me->machine, err);
}

/* After an error, `log_is_older` says whether the log is to blame for it. */
static int open_state(struct member *me, struct log_store_state *s, bool *log_is_older,
                      struct err *err)
{
    uint64_t repaired = 0;
    /* A missing kv.db may be created only while the log has never been compacted. */
    int code = kv_store_ready(me->dir, s->kv_generation, s->snapshot_index == 0, err);
    /* A repair that has deleted the state may have fetched the next one already. */
    *log_is_older = code != 0 && !heal_state_is_damaged(me) &&
                    damaged_state_superseded(me->dir, s->kv_generation);
    code = code ? code : kv_store_repair_checksums(me->dir, s->kv_generation, &repaired, err);
    if (code == 0 && s->unnamed)
        code = restore_settle(me->log_store, s, me->dropin ? DROPIN_LOG_NAME : me->options.name,
                              me->options.advertise, err);
    if (code == 0 && repaired > 0) {
        log_warn(
            "kv.db was written by another program",
            "pages=%llu what=\"its contents are intact, and its page checksums were rewritten\"",
            (unsigned long long)repaired);
    }
    code = code ? code : start_machine(me, s, err);
    return code || !s->has_cluster ? code : check_stores(me, s, log_is_older, err);
}

static int take_log_error(struct member *me, struct err *err)
{
    log_store_close(me->log_store, nullptr);
    me->log_store = nullptr;
    me->stored = (struct log_store_state){};
    me->id = 0;
    return heal_take_log_error(me, err);
}

/* Opens the data directory, the log and the state. If this succeeds without a state machine, the
 * run only gives up its log (MEMBER_LOG_LOST). */
static int open_stores(struct member *me, struct log_store_state *s, struct err *err)
{
    bool log_is_older = false;
    int code = open_directory(me, err);
    if (code != 0)
        return code;
    if ((err->code = open_log(me, s, err)) != 0)
        return take_log_error(me, err);
    code = heal_resume(me, err);
    if ((err->code = code ? code : open_state(me, s, &log_is_older, err)) == 0)
        return 0;
    machine_stop(me->machine);
    me->machine = nullptr;
    if (log_is_older)
        return take_log_error(me, err);
    code = heal_take_state_error(me, err);
    return code ? code : start_machine(me, s, err);
}

/* The stores have been checked, which matters because a forced entry would hide that the log has lost its end. */
static int start_threads(struct member *me, const struct log_store_state *s, struct err *err)
{
    const bool forced = me->dropin && me->options.etcd->force_new && s->has_cluster && !s->unnamed;
    int code = forced ? dropin_force(me, err) : 0;
    if (code != 0)
        return code;
    me->restored = machine_restored(me->machine);
    me->former_timeout = former_timeout_open(me, s->has_cluster);
    space_memtables(me);
    machine_start_auth(me->machine, me->auth);
    code = disk_start(me->log_store, me->done, member_log_fatal, me, me->faults, &me->disk, err);
    return code ? code : snapshots_start(me, err);
}

static int start_transport(struct member *me, struct err *err)
{
    struct peer_transport_events events = {.self = me,
                                           .reply = member_peer_replied,
                                           .failed = member_peer_failed,
                                           .delivering = member_peer_delivering,
                                           .archives = archives_replied};
    int code = peer_transport_new(me->loop, &events, TRANSFER_SILENCE_MS, &me->transport, err);
    if (code != 0)
        return code;
    peer_transport_election_timeout(me->transport, (uint32_t)me->options.election_timeout_ms);
    peer_transport_name(me->transport, me->options.name);
    me->client = peer_transport_client(me->transport);
    if (me->faults)
        peer_transport_fates(me->transport, faults_fate, me->faults);
    return 0;
}

int member_open(struct member *me, struct err *err)
{
    int code = done_queue_new(me->loop, &me->done, err);
    code = code ? code : open_stores(me, &me->stored, err);
    code = code ? code : start_transport(me, err);
    return code || member_state(me) == MEMBER_LOG_LOST ? code : start_threads(me, &me->stored, err);
}

int member_start(struct member *me, struct err *err)
{
    peer_urls_start(me);
    tls_names_update(me, nullptr);
    if (member_state(me) == MEMBER_LOG_LOST) {
        heal_start(me);
        return 0;
    }
    if (me->stored.has_cluster)
        copies_start(me);
    return member_state(me) == MEMBER_HELD ? 0 : member_resume(me, err);
}

int member_resume(struct member *me, struct err *err)
{
    if (me->stored.has_cluster)
        etcd_urls_recall(me);
    int code = me->stored.has_cluster ? start_member(me, &me->stored, err)
               : me->dropin           ? dropin_start(me, err)
                                      : forming_start(me, err);
    if (code == 0 && member_has_replica(me) && me->options.tls && !me->options.tls_members &&
        replica_membership(me->replica)->configuration.count > 1) {
        code = err_set(err, ERR_USAGE,
                       "--tls-ca is required, because this node's cluster has other members");
    }
    log_store_forget_start(me->log_store);
    me->stored = (struct log_store_state){};
    return code;
}
