/* Collects all metrics of a node. Gauges and counters are tables of name, kind, help and value. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/usage.h"
#include "lib/base/version.h"
#include "lib/net/tls/tls.h"
#include "lib/server/archive_reports_internal.h"
#include "lib/server/metrics_internal.h"
#include "lib/server/txn/write_queue_internal.h"
#include "lib/threads/disk.h"

static struct api_sample *add(struct samples *out, const struct metric *m)
{
    ASSERT(out->count < SAMPLES_MAX);
    struct api_sample *sample = &out->list[out->count++];
    *sample =
        (struct api_sample){.name = m->name, .kind = m->kind, .help = m->help, .value = m->value};
    return sample;
}

static struct api_sample *add_histogram(struct samples *out, const char *name, const char *help,
                                        const struct hist *h)
{
    struct api_sample *sample = add(out, &(struct metric){name, "histogram", help, 0});
    sample->histogram = h;
    return sample;
}

static void label(struct api_sample *sample, const char *name, const char *value)
{
    size_t i = 0;
    while (sample->labels[i].name)
        i++;
    sample->labels[i].name = name;
    snprintf(sample->labels[i].value, sizeof(sample->labels[i].value), "%s", value);
}

void metrics_add(struct samples *out, const struct metric *table, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (!isnan(table[i].value))
            add(out, &table[i]);
}

void metrics_add_labelled(struct samples *out, const struct metric *m, const char *name,
                          const char *value)
{
    label(add(out, m), name, value);
}

void metrics_add_doubling(struct samples *out, const struct metric *m, const struct hist *h,
                          uint32_t first_edge_us, uint32_t edges, const char *name,
                          const char *value)
{
    struct api_sample *sample = add_histogram(out, m->name, m->help, h);
    sample->first_edge_us = first_edge_us;
    sample->edges = edges;
    if (value)
        label(sample, name, value);
}

static void identity(const struct server *s, struct samples *out)
{
    struct api_sample *info = add(
        out, &(struct metric){"raftkv_info", "gauge", "always 1; the labels identify the node", 1});
    label(info, "version", RAFTKV_VERSION);
    label(info, "node", s->site->name);
    label(info, "cluster", s->site->cluster);
}

static void requests(const struct server *s, struct samples *out)
{
    static const char served[] =
        "latency of client requests that this node executed, from the first byte to the reply";
    static const char waited[] =
        "latency of requests that clients sent to this node, including forwarding to the leader";
    struct metric errors = {
        "raftkv_request_errors_total", "counter",
        "requests that clients sent to this node and that were refused or failed", 0};
    for (int op = 0; op < API_OPS; op++)
        if (s->meters[op])
            label(add_histogram(out, "raftkv_request_seconds", served, &s->meters[op]->served),
                  "op", operations[op].name);
    for (int op = 0; op < API_OPS; op++)
        if (s->meters[op])
            label(add_histogram(out, "raftkv_client_wait_seconds", waited, &s->meters[op]->client),
                  "op", operations[op].name);
    for (int op = 0; op < API_OPS; op++) {
        if (s->meters[op]) {
            errors.value = (double)s->meters[op]->errors;
            label(add(out, &errors), "op", operations[op].name);
        }
    }
}

static void writes(const struct server *s, const struct member_stats *member, struct samples *out)
{
    static const char stages[] = "time that writes spent in each stage on this node as leader: "
                                 "queue, commit (persist and replicate in parallel), apply";
    for (int i = 0; i < API_WRITE_TIMINGS; i++)
        label(add_histogram(out, "raftkv_write_stage_seconds", stages, &s->stage_times[i]), "stage",
              api_timing_names[i]);
    add_histogram(out, "raftkv_persist_seconds",
                  "time to write and fsync one batch of the Raft log", &member->persist);
    add_histogram(out, "raftkv_apply_seconds",
                  "time to apply one batch of entries to the state machine", &member->apply);
}

/* While a member is being replaced by one with the same name, the later of the two is also labelled
 * with its id, because no two series may have the same labels. */
static void add_peer(const struct server *s, struct samples *out, struct metric m,
                     const struct raft_progress_view *views, uint32_t at, double value)
{
    const char *name = member_name_of(s->member, views[at].id);
    char id[HEX64_BYTES];
    m.value = value;
    struct api_sample *sample = add(out, &m);
    label(sample, "peer", name);
    for (uint32_t i = 0; i < at; i++) {
        if (strcmp(member_name_of(s->member, views[i].id), name) == 0) {
            label(sample, "id", hex64(views[at].id, id));
            break;
        }
    }
}

static void peers(const struct server *s, const struct raft *raft, struct samples *out)
{
    const struct metric match = {
        "raftkv_peer_match_index", "gauge",
        "highest log index that each member is known to have; only on the leader", NAN};
    const struct metric contact = {"raftkv_peer_last_contact_seconds", "gauge",
                                   "time since each member's last reply; only on the leader", NAN};
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(raft, views);
    uint64_t now_us = clock_now_us();
    add(out, &match);
    for (uint32_t i = 0; i < count; i++)
        add_peer(s, out, match, views, i, (double)views[i].match);
    add(out, &contact);
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id != member_id(s->member) && views[i].last_contact_us > 0)
            add_peer(s, out, contact, views, i, (double)(now_us - views[i].last_contact_us) / 1e6);
}

static void consensus(const struct server *s, const struct replica *replica, struct samples *out)
{
    const struct raft *raft = replica_raft(replica);
    const struct member_address *leader = member_leader(s->member);
    const struct write_queue_stats queue = write_queue_stats(s->write_queue);
    struct replica_stats f;
    replica_stats(replica, &f);
    const struct metric table[] = {
        {"raftkv_raft_term", "gauge", "current Raft term", (double)raft_term_current(raft)},
        {"raftkv_raft_is_leader", "gauge", "1 if this node is the leader",
         raft_state(raft) == RAFT_LEADER},
        {"raftkv_raft_has_leader", "gauge", "1 if this node knows a leader", leader != nullptr},
        {"raftkv_raft_commit_index", "gauge", "highest log index known to be committed",
         (double)raft_commit_index(raft)},
        {"raftkv_raft_applied_index", "gauge", "highest log index applied to the state machine",
         member_data_format(s->member) > 0 ? (double)replica_applied_index(replica) : 0},
        {"raftkv_raft_last_index", "gauge", "last index of the log", (double)raft_last_index(raft)},
        {"raftkv_raft_durable_index", "gauge", "highest log index synced to this node's disk",
         (double)raft_durable_index(raft)},
        {"raftkv_raft_first_index", "gauge", "first index of the log",
         (double)raft_first_index(raft)},
        {"raftkv_raft_snapshot_index", "gauge",
         "highest log index removed from the log by compaction or a snapshot",
         (double)raft_snapshot_index(raft)},
        {"raftkv_raft_elections_total", "counter", "elections that this node started",
         (double)f.elections},
        {"raftkv_raft_leaderships_total", "counter", "elections that this node won",
         (double)f.leader_changes},
        {"raftkv_raft_stalled", "gauge", "1 while a write to the disk or the state machine hangs",
         replica_stalled(replica)},
        {"raftkv_disk_nearly_full", "gauge",
         "1 while this node lacks the disk space for new writes",
         replica_space(replica) != PEER_SPACE},
        {"raftkv_state_diverged", "gauge", "1 if this node's state differs from the majority's",
         replica_diverged(replica)},
        {"raftkv_state_disputed_index", "gauge",
         "highest log index at which no majority of the voters has the same state, or 0",
         (double)replica_digest_disputed(replica)},
        {"raftkv_proposals_total", "counter", "writes that this node appended to the log as leader",
         (double)f.proposals},
        {"raftkv_proposed_bytes_total", "counter",
         "size of the entries that this node made as leader, before compression",
         (double)f.proposed_bytes},
        {"raftkv_proposed_stored_bytes_total", "counter",
         "size of those entries as they are stored and replicated",
         (double)f.proposed_stored_bytes},
        {"raftkv_reads_index_total", "counter", "reads confirmed by a read index",
         (double)f.reads_by_index},
        {"raftkv_reads_lease_total", "counter", "reads served under a read lease",
         (double)f.reads_by_read_lease},
        {"raftkv_reads_stale_total", "counter", "reads served with stale consistency",
         (double)f.reads_stale},
        {"raftkv_timeouts_total", "counter", "requests that timed out",
         (double)(f.timeouts + s->timeouts)},
        {"raftkv_refused_total", "counter", "writes refused at admission", (double)f.refused},
        {"raftkv_appends_sent_total", "counter", "append messages sent to peers",
         (double)f.appends_sent},
        {"raftkv_appends_held_total", "counter",
         "append messages held back because they arrived out of order", (double)f.appends_held},
        {"raftkv_snapshots_installed_total", "counter", "snapshots installed on this node",
         (double)f.snapshots_installed},
        {"raftkv_snapshots_sent_total", "counter", "snapshots sent to other members",
         (double)f.snapshots_sent},
        {"raftkv_pending_writes", "gauge", "writes waiting for commit, including the queued ones",
         (double)(f.pending_writes + queue.writes)},
        {"raftkv_queued_writes", "gauge",
         "writes waiting for their turn, for a leader or for disk space", (double)queue.writes},
        {"raftkv_queued_write_bytes", "gauge", "size of the queued writes", (double)queue.bytes},
        {"raftkv_queue_refusals_total", "counter",
         "writes refused because the queue was full, or because they could not commit in time",
         (double)queue.refused},
        {"raftkv_log_window_bytes", "gauge",
         "size of the uncommitted writes at which this node, as leader, queues further ones",
         (double)replica_admission(replica, clock_now_us()).window_bytes},
        {"raftkv_join_backpressure", "gauge",
         "1 while this leader delays writes so that a new member can catch up",
         f.join_backpressure},
        {"raftkv_pending_writes_limit", "gauge",
         "pending writes above which new ones are refused with 429", MEMBER_PENDING_WRITES},
        {"raftkv_pending_write_bytes", "gauge", "size of the pending writes",
         (double)(f.pending_bytes + queue.bytes)},
        {"raftkv_pending_write_bytes_limit", "gauge",
         "size of the pending writes above which new ones are refused with 429",
         (double)budget_scaled(MEMBER_PENDING_BYTES)},
        {"raftkv_pending_reads", "gauge", "reads in progress", f.pending_reads},
        {"raftkv_pending_reads_limit", "gauge",
         "pending reads above which new ones are refused with 429", MEMBER_PENDING_READS},
        {"raftkv_log_cache_bytes", "gauge", "size of the recent log entries cached in memory",
         (double)f.cache_bytes},
        {"raftkv_log_cache_entries", "gauge", "recent log entries cached in memory",
         (double)f.cache_entries},
    };

    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
    peers(s, raft, out);
}

static void zones(const struct server *s, const struct replica *replica, struct samples *out)
{
    const char *own = member_options(s->member)->zone, *preferred = replica_preferred_zone(replica);
    struct replica_stats f;
    replica_stats(replica, &f);
    const struct metric own_info = {"raftkv_zone_info", "gauge",
                                    "always 1; the label is this node's zone", 1};
    const struct metric preferred_info = {
        "raftkv_preferred_zone_info", "gauge",
        "always 1; the label is the zone that should have the leader", 1};
    const struct metric table[] = {
        {"raftkv_leader_outside_zone", "gauge",
         "1 if this node leads although another zone is preferred",
         replica_leads_outside_zone(replica)},
        {"raftkv_history_cuts_total", "counter",
         "times that this node, as leader, has shortened the history for lack of disk space",
         (double)f.history_cuts},
        {"raftkv_zone_transfers_total", "counter",
         "transfers of leadership to the preferred zone that this node began",
         (double)f.zone_transfers},
    };
    if (own)
        metrics_add_labelled(out, &own_info, "zone", own);
    if (preferred[0])
        metrics_add_labelled(out, &preferred_info, "zone", preferred);
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void storage(const struct server *s, const struct member_stats *member, struct samples *out)
{
    struct machine_stats m;
    struct disk_stats d;
    struct read_cache_stats cache;
    read_cache_stats(s->cache, &cache);
    machine_stats(member_machine(s->member), &m);
    disk_stats(member_disk(s->member), &d);
    const struct metric table[] = {
        {"raftkv_log_file_bytes", "gauge", "size of raft.db and its segments",
         (double)d.log.file_bytes},
        {"raftkv_log_wal_bytes", "gauge", "size of the WAL of raft.db", (double)d.log.wal_bytes},
        {"raftkv_log_entries", "gauge", "entries in the log",
         d.log.last >= d.log.first ? (double)(d.log.last - d.log.first + 1) : 0},
        {"raftkv_kv_file_bytes", "gauge", "size of kv.db", (double)m.kv_bytes},
        {"raftkv_kv_wal_bytes", "gauge", "size of the WAL of kv.db", (double)m.wal_bytes},
        {"raftkv_snapshot_bytes", "gauge", "size of the snapshot that is ready to be sent, or 0",
         (double)member->snapshot_bytes},
        {"raftkv_disk_free_bytes", "gauge",
         "free space for the data directory, or for a linked raft.db if that is less",
         (double)member->disk_free},
        {"raftkv_disk_reserve_bytes", "gauge", "free disk space below which writes are refused",
         MEMBER_DISK_RESERVE},
        {"raftkv_disk_full", "gauge", "1 while a write to raft.db waits for disk space", d.full},
        {"raftkv_log_batches_total", "counter", "transactions on raft.db", (double)d.batches},
        {"raftkv_log_entries_written_total", "counter", "log entries written to raft.db",
         (double)d.entries},
        {"raftkv_keys", "gauge", "keys in kv.db as of the last flush", (double)m.keys},
        {"raftkv_sessions", "gauge", "client sessions", (double)m.sessions},
        {"raftkv_flushed_index", "gauge", "highest log index flushed to kv.db or its WAL",
         (double)m.flushed},
        {"raftkv_checkpointed_index", "gauge",
         "highest log index checkpointed from the WAL into kv.db", (double)m.checkpointed},
        {"raftkv_flushes_total", "counter", "flushes of the write buffer to kv.db",
         (double)m.flushes},
        {"raftkv_flush_failures_total", "counter", "flushes of the write buffer that failed",
         (double)m.flush_failures},
        {"raftkv_shrinks_total", "counter", "times that kv.db has returned its free pages",
         (double)m.shrinks},
        {"raftkv_shrinks_abandoned_total", "counter", "copies of kv.db that were given up",
         (double)m.shrinks_abandoned},
        {"raftkv_kv_damages_total", "counter", "how often a damaged page of kv.db was found",
         (double)m.damage.found},
        {"raftkv_kv_damaged", "gauge", "1 while kv.db is known to have a damaged page",
         m.damage.present},
        {"raftkv_shrink_copied_bytes", "gauge", "size of the copy that is to replace kv.db",
         (double)m.copy_bytes},
        {"raftkv_shrink_expected_bytes", "gauge", "estimated final size of that copy",
         (double)m.copy_expected_bytes},
        {"raftkv_flush_failing", "gauge", "1 while kv.db cannot be written", m.flush_failing},
        {"raftkv_overlay_bytes", "gauge",
         "size of the write buffer: changes that are applied but not yet flushed",
         (double)m.write_buffer_bytes},
        {"raftkv_overlay_bytes_limit", "gauge",
         "size of the write buffer above which writes are refused with 429",
         (double)member_options(s->member)->write_buffer_bytes},
        {"raftkv_overlay_rows", "gauge", "rows in the write buffer", (double)m.write_buffer_rows},
        {"raftkv_read_cache_hits_total", "counter", "GETs answered from the read cache",
         (double)cache.hits},
        {"raftkv_read_cache_misses_total", "counter", "GETs not found in the read cache",
         (double)cache.misses},
        {"raftkv_read_cache_bytes", "gauge", "size of the read cache", (double)cache.bytes},
        {"raftkv_read_cache_bytes_limit", "gauge",
         "size above which the read cache evicts responses", (double)s->options.read_cache_bytes},
        {"raftkv_memory_bytes", "gauge", "memory that counts against the memory limit",
         (double)budget_used()},
        {"raftkv_memory_bytes_limit", "gauge",
         "the memory limit; above 65% of it, large requests are refused with 429",
         (double)budget_limit()},
    };

    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void network(const struct server *s, const struct member_stats *member, struct samples *out)
{
    struct server_listener_stats listeners;
    s->host.listener_stats(s->host.self, &listeners);
    const struct metric table[] = {
        {"raftkv_connections", "gauge", "open HTTP connections", listeners.http_connections},
        {"raftkv_grpc_connections", "gauge", "open gRPC connections", listeners.grpc_connections},
        {"raftkv_etcd_connections", "gauge", "open connections on the etcd port",
         listeners.etcd_connections},
        {"raftkv_connections_limit", "gauge",
         "connections on each port above which new ones are refused",
         (double)s->options.connections_max},
        {"raftkv_requests_pending", "gauge", "HTTP requests not answered yet",
         listeners.requests_pending},
        {"raftkv_requests_refused_total", "counter",
         "HTTP requests refused or dropped at the protocol level, as for exceeding a limit",
         (double)listeners.requests_refused},
        {"raftkv_forwarded_total", "counter", "requests forwarded to the leader",
         (double)s->forwarded},
        {"raftkv_forward_bundles_total", "counter",
         "requests to the leader that carry one or more forwarded writes", (double)s->bundled},
        {"raftkv_forward_failed_total", "counter",
         "forwarded requests that got no usable reply from the leader", (double)s->forward_failed},
        {"raftkv_redirected_total", "counter", "requests redirected to the leader with status 307",
         (double)s->redirected},
        {"raftkv_peer_refused_total", "counter",
         "Raft messages refused, such as those from non-members and other clusters",
         (double)member->peer_refused},
        {"raftkv_peer_bytes_sent_total", "counter", "bytes of messages sent to peers",
         (double)member->peer_bytes_sent},
        {"raftkv_bytes_received_total", "counter", "bytes of request bodies received",
         (double)s->site->bytes_in},
        {"raftkv_bytes_sent_total", "counter", "bytes of response bodies sent",
         (double)s->site->bytes_out},
        {"raftkv_log_lines_dropped_total", "counter",
         "log lines dropped because standard error was not read in time", (double)log_dropped()},
        {"raftkv_faults_active", "gauge", "injected faults that are active",
         (double)member->faults_active},
        {"raftkv_uptime_seconds", "gauge", "time since the node started",
         (double)(clock_now_us() - member_started_us(s->member)) / 1e6},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void limit_hits(struct samples *out)
{
    struct metric m = {"raftkv_limit_refusals_total", "counter",
                       "refusals because of a setting, by the limit that was met", 0};
    for (enum limit_hit hit = 0; hit < LIMIT_HITS; hit++) {
        m.value = (double)limit_hit_count(hit);
        metrics_add_labelled(out, &m, "limit", limit_hit_name(hit));
    }
}

static void etcd_calls(const struct server *s, struct samples *out)
{
    struct metric m = {"raftkv_etcd_calls_total", "counter",
                       "calls on the etcd port that have ended, by method and gRPC status", NAN};
    struct server_etcd_calls calls;
    add(out, &m);
    for (size_t at = 0; s->host.etcd_calls(s->host.self, &at, &calls);) {
        m.value = (double)calls.count;
        struct api_sample *sample = add(out, &m);
        label(sample, "method", calls.method);
        label(sample, "code", calls.status);
    }
}

/* raftkv-etcd has several sets of files. Of each kind, the certificate that expires first counts. */
static void add_status(struct tls *tls, struct tls_status *sum)
{
    struct tls_status one;
    tls_status(tls, &one);
    for (int i = 0; i < TLS_CERTIFICATE_FILES; i++) {
        int64_t until_s = one.validity[i].until_s, earliest_s = sum->validity[i].until_s;
        if (until_s != 0 && (earliest_s == 0 || until_s < earliest_s))
            sum->validity[i] = one.validity[i];
    }
    sum->reloads += one.reloads;
    sum->reload_failures += one.reload_failures;
    if (one.failure.code != 0)
        sum->failure = one.failure;
}

static void certificates(const struct server *s, struct samples *out)
{
    static const char *const files[TLS_CERTIFICATE_FILES] = {
        [TLS_CERT] = "cert", [TLS_CA] = "ca", [TLS_CLIENT_CA] = "client_ca"};
    struct metric expiry = {
        "raftkv_tls_expiry_timestamp_seconds", "gauge",
        "when the first certificate of each TLS file expires, in seconds since the Unix epoch",
        NAN};
    struct tls_status status = {.reloads = 0};
    bool soon = false;
    for (size_t i = 0; i < SERVER_TLS_MAX && s->options.tls[i]; i++)
        add_status(s->options.tls[i], &status);
    for (int i = 0; i < TLS_CERTIFICATE_FILES; i++) {
        if (status.validity[i].until_s != 0) {
            expiry.value = (double)status.validity[i].until_s;
            label(add(out, &expiry), "file", files[i]);
            soon |= gate_expires_soon(&status.validity[i]);
        }
    }
    const struct metric table[] = {
        {"raftkv_tls_expires_soon", "gauge",
         "1 if a certificate has at most 30 days and at most a third of its lifetime left", soon},
        {"raftkv_tls_reloads_total", "counter", "times that changed TLS files were put to use",
         (double)status.reloads},
        {"raftkv_tls_reload_failures_total", "counter", "times that the TLS files were rejected",
         (double)status.reload_failures},
        {"raftkv_tls_reload_failing", "gauge", "1 while the TLS files on disk cannot be used",
         status.failure.code != 0},
        {"raftkv_tls_refused_total", "counter",
         "requests refused for lack of TLS or of an acceptable certificate",
         (double)s->gate_refusals},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void health(struct server *s, const struct member_stats *member, struct samples *out)
{
    const struct metric table[] = {
        {"raftkv_ready", "gauge", "1 if /readyz answers 200", server_ready(s, nullptr)},
        {"raftkv_voters", "gauge", "voting members of the cluster", member->voters},
        {"raftkv_voters_up", "gauge", "voters that can confirm writes; 0 without a leader",
         member->voters_up},
        {"raftkv_fault_tolerance", "gauge", "further voters that may fail before writes stop",
         member->fault_tolerance},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void healing(const struct member_stats *member, struct samples *out)
{
    const struct metric table[] = {
        {"raftkv_scrubbed_bytes_total", "counter",
         "bytes of the state and the log that scrubs read", (double)member->scrubbed_bytes},
        {"raftkv_commit_conflict", "gauge",
         "1 if this node has committed entries that its leader lacks", member->commit_conflict},
        {"raftkv_identity_conflicts", "gauge",
         "copies of members that this node is or hears, and listed nodes of other clusters",
         member->identity_conflicts},
        {"raftkv_state_damaged", "gauge", "1 while this node's state needs a repair for damage",
         member->state_damaged},
        {"raftkv_log_damaged", "gauge", "1 while this node's log is known to be damaged",
         member->log_damaged},
        {"raftkv_repairing", "gauge",
         "1 while this node fetches a state, or has its member replaced", member->repairing},
        {"raftkv_repairs_total", "counter", "repairs of this data directory, across restarts",
         (double)member->repairs},
        {"raftkv_repairs_last_day", "gauge", "repairs that count against the daily limit",
         (double)member->repairs_today},
        {"raftkv_replacements_last_day", "gauge",
         "members of the cluster that were replaced without an operator within a day",
         (double)member->replacements_today},
        {"raftkv_repairs_stopped", "gauge", "1 while those repairs have reached the daily limit",
         member->repairs_stopped},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

/* These metrics have the names that the Prometheus client libraries use. */
static void process(struct samples *out)
{
    struct usage u = usage_now();
    const struct metric table[] = {
        {"process_cpu_seconds_total", "counter", "CPU time, user and system", u.cpu_seconds},
        {"process_resident_memory_bytes", "gauge", "resident memory size", u.resident_bytes},
        {"process_virtual_memory_bytes", "gauge", "virtual memory size", u.virtual_bytes},
        {"process_threads", "gauge", "number of threads", u.threads},
        {"process_open_fds", "gauge", "open file descriptors", u.descriptors},
        {"process_max_fds", "gauge", "limit of open file descriptors", u.descriptors_max},
        {"process_start_time_seconds", "gauge",
         "start time of the process, in seconds since the Unix epoch", u.started_seconds},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

void server_metrics(struct server *s,
                    void (*take)(void *self, const struct api_sample *samples, size_t count),
                    void *self)
{
    const struct replica *replica = member_replica(s->member);
    const struct member_stats *member = member_stats(s->member);
    struct samples *out = mem_alloc(sizeof(*out));
    out->count = 0;
    identity(s, out);
    requests(s, out);
    writes(s, member, out);
    if (replica) {
        consensus(s, replica, out);
        zones(s, replica, out);
        metrics_timings(s, replica, out);
    }
    metrics_coordination(s, out);
    if (member_data_format(s->member) > 0)
        metrics_mirror(s, replica, out);
    metrics_shards(s, out);
    archive_reports_metrics(s, out);
    storage(s, member, out);
    network(s, member, out);
    limit_hits(out);
    etcd_calls(s, out);
    certificates(s, out);
    metrics_security(s, out);
    health(s, member, out);
    healing(member, out);
    process(out);
    if (server_replaces_etcd(s))
        metrics_etcd(s, member, out);
    take(self, out->list, out->count);
    mem_free(out);
}

static void finish(void *call, const struct api_sample *samples, size_t count)
{
    api_finish(call, &(struct api_response){.metrics = {samples, count}});
}

void report_metrics(struct server *s, struct api_call *call)
{
    server_metrics(s, finish, call);
}
