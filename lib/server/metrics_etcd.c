/*
 * The metrics of raftkv-etcd that have etcd's names and describe the member; lib/api_etcd/metrics.c has those
 * of its calls. The histograms have etcd's buckets, because alerts interpolate their quantiles within them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/version.h"
#include "lib/member/etcd_urls.h"
#include "lib/server/metrics_internal.h"
#include "lib/server/watch/watch_internal.h"
#include "lib/threads/machine.h"

enum { DISK_EDGE_US = 1000, DISK_EDGES = 14, NETWORK_EDGE_US = 100, NETWORK_EDGES = 16 };
enum { SLOW_APPLY_US = 100000 }; /* as in etcd */

/* etcd writes ids without leading zeros. */
static const char *id_text(raft_id id, char out[HEX64_BYTES])
{
    snprintf(out, HEX64_BYTES, "%" PRIx64, id);
    return out;
}

static void identity(const struct api_node *node, struct samples *out)
{
    char id[HEX64_BYTES];
    metrics_add_labelled(
        out,
        &(struct metric){
            "etcd_server_version", "gauge",
            "always 1; the label is the release of etcd that this member stands in for", 1},
        "server_version", ETCD_SERVER_VERSION);
    metrics_add_labelled(
        out,
        &(struct metric){"etcd_server_id", "gauge", "always 1; the label is this member's id", 1},
        "server_id", id_text(node->id, id));
    char minor[] = ETCD_CLUSTER_VERSION;
    *strrchr(minor, '.') = '\0';
    metrics_add_labelled(
        out,
        &(struct metric){"etcd_cluster_version", "gauge",
                         "always 1; the label is that release without its last number", 1},
        "cluster_version", minor);
}

static void state(const struct api_node *node, uint64_t keys, struct samples *out)
{
    const struct metric table[] = {
        {"etcd_server_has_leader", "gauge", "1 if this member knows a leader",
         node->leader_id != 0},
        {"etcd_server_is_leader", "gauge", "1 if this member is the leader",
         node->leader_id != 0 && node->leader_id == node->id},
        {"etcd_server_is_learner", "gauge", "1 if this member is a learner", node->learner},
        {"etcd_server_proposals_committed_total", "gauge",
         "highest log index known to be committed", (double)node->commit},
        {"etcd_server_proposals_applied_total", "gauge",
         "highest log index applied to the state machine", (double)node->applied},
        {"etcd_server_quota_backend_bytes", "gauge",
         "the quota or, without one, the size to which kv.db can grow on its disk",
         (double)node->db_quota_bytes},
        {"etcd_mvcc_db_total_size_in_bytes", "gauge",
         "the size in use plus the free pages of kv.db", (double)node->db_bytes},
        {"etcd_mvcc_db_total_size_in_use_in_bytes", "gauge",
         "what the quota counts or, without one, the size of kv.db without its free pages",
         (double)node->db_bytes_in_use},
        {"etcd_debugging_mvcc_keys_total", "gauge", "keys; in a large store, as of the last flush",
         (double)keys},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void activity(struct server *s, const struct member_stats *member, struct samples *out)
{
    const struct replica *replica = member_replica(s->member);
    const struct watch_stats watches = watches_stats(s->watches);
    const struct replica_read_troubles reads =
        replica ? replica_read_troubles(replica) : (struct replica_read_troubles){};
    const kv_version oldest = replica ? state_readable(replica_header(replica)) : 0;
    const struct metric table[] = {
        {"etcd_debugging_mvcc_current_revision", "gauge", "revision that this member has applied",
         (double)s->site->applied(s->site)},
        {"etcd_debugging_mvcc_compact_revision", "gauge",
         "oldest revision that can be read, or 0 if all can",
         oldest > STATE_FIRST_VERSION ? (double)oldest : 0},
        {"etcd_debugging_mvcc_watcher_total", "gauge", "open watches", (double)watches.open},
        {"etcd_debugging_mvcc_slow_watcher_total", "gauge", "watches that are not up to date",
         (double)watches.behind},
        {"etcd_debugging_server_lease_expired_total", "counter", "leases that have expired",
         (double)machine_leases_expired(member_machine(s->member))},
        {"etcd_server_slow_apply_total", "counter",
         "batches of entries that took more than 100 ms to apply",
         (double)(member->apply.count - hist_count_below(&member->apply, SLOW_APPLY_US))},
        {"etcd_server_slow_read_indexes_total", "counter",
         "reads that waited more than 500 ms for their read index", (double)reads.slow},
        {"etcd_server_read_indexes_failed_total", "counter", "reads that got no read index",
         (double)reads.failed},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

static void disk(const struct server *s, const struct member_stats *member, struct samples *out)
{
    const struct metric sync = {"etcd_disk_wal_fsync_duration_seconds", "histogram",
                                "time to write and fsync one batch of the Raft log", 0};
    const struct metric commit = {"etcd_disk_backend_commit_duration_seconds", "histogram",
                                  "time to commit one flush to kv.db", 0};
    metrics_add_doubling(out, &sync, &member->persist, DISK_EDGE_US, DISK_EDGES, nullptr, nullptr);
    metrics_add_doubling(out, &commit, machine_commit_times(member_machine(s->member)),
                         DISK_EDGE_US, DISK_EDGES, nullptr, nullptr);
}

static void network(const struct server *s, struct samples *out)
{
    struct metric failures = {"etcd_network_peer_sent_failures_total", "counter",
                              "Raft messages to each member that got no reply", 0};
    const struct metric trips = {"etcd_network_peer_round_trip_time_seconds", "histogram",
                                 "time in which each member answers a small request", 0};
    struct etcd_urls_traffic t;
    char id[HEX64_BYTES];
    etcd_urls_traffic(s->member, &t);
    for (const struct port *p = s->options.ports; p < s->options.ports + s->options.port_count;
         p++) {
        t.sent_bytes += p->role == PORT_PEERS ? p->bytes_out : 0;
        t.received_bytes += p->role == PORT_PEERS ? p->bytes_in : 0;
    }
    const struct metric table[] = {
        {"etcd_network_peer_sent_bytes_total", "counter",
         "bytes of the bodies sent to all other members", (double)t.sent_bytes},
        {"etcd_network_peer_received_bytes_total", "counter",
         "bytes of the bodies received from all other members", (double)t.received_bytes},
        {"etcd_server_heartbeat_send_failures_total", "counter",
         "heartbeats that this member has sent after more than twice their interval",
         (double)t.late_heartbeats},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
    for (uint32_t i = 0; i < t.count; i++) {
        failures.value = (double)t.peers[i].failures;
        metrics_add_labelled(out, &failures, "To", id_text(t.peers[i].id, id));
    }
    for (uint32_t i = 0; i < t.count; i++)
        if (t.peers[i].round_trips)
            metrics_add_doubling(out, &trips, t.peers[i].round_trips, NETWORK_EDGE_US,
                                 NETWORK_EDGES, "To", id_text(t.peers[i].id, id));
}

void metrics_etcd(struct server *s, const struct member_stats *member, struct samples *out)
{
    struct api_node node;
    server_describe(s, &node);
    identity(&node, out);
    state(&node, dropin_key_count(s->member), out);
    activity(s, member, out);
    disk(s, member, out);
    network(s, out);
}
