/* The metrics of the history, leases, locks, watches and indexes. */
#include "lib/base/clock.h"
#include "lib/replica/ticks.h"
#include "lib/server/metrics_internal.h"
#include "lib/server/writers_internal.h"

static void indexes(const struct state_header *h, struct samples *out)
{
    const uint64_t counts[INDEX_STATES] = {[INDEX_BUILDING] = h->indexes_building,
                                           [INDEX_READY] = h->indexes - h->indexes_building -
                                                           h->indexes_dropping,
                                           [INDEX_DROPPING] = h->indexes_dropping};
    for (enum index_state state = 0; state < INDEX_STATES; state++) {
        const struct metric m = {"raftkv_indexes", "gauge", "secondary indexes in each state",
                                 (double)counts[state]};
        metrics_add_labelled(out, &m, "state", index_state_names[state]);
    }
}

static void replicated(const struct server *s, const struct state_header *h, struct samples *out)
{
    const struct api_history history = writers_history(s);
    const struct metric table[] = {
        {"raftkv_data_format", "gauge", "format of the replicated state", (double)state_format(h)},
        {"raftkv_versions_ahead_seconds", "gauge",
         "time until the version clock reaches the present version; normally 0",
         (double)server_versions_ahead_ms(s) / 1000},
        {"raftkv_history_oldest_version", "gauge", "oldest version that can be read",
         (double)h->floor},
        {"raftkv_history_bytes", "gauge", "size of the changes that are kept as history",
         (double)history.bytes},
        {"raftkv_history_bytes_limit", "gauge",
         "size above which this node, as leader, trims the history",
         (double)member_options(s->member)->history_bytes},
        {"raftkv_history_age_seconds", "gauge", "how far the history reaches back",
         (double)history.age_ms / 1000},
        {"raftkv_history_age_seconds_limit", "gauge",
         "age at which this node, as leader, trims the history; 0 if it has none",
         (double)history.age_limit_ms / 1000},
        {"raftkv_history_short", "gauge",
         "1 while the size limit has cut the history to less than a quarter of its age limit",
         history.is_short},
        {"raftkv_leases", "gauge", "leases in the cluster", (double)h->leases},
        {"raftkv_leases_overdue_seconds", "gauge",
         "time for which the oldest lease or lock waiter that has not ended has been due",
         (double)replica_leases_overdue_ms(member_replica(s->member), clock_now_us()) / 1000},
        {"raftkv_lock_waiters", "gauge", "places in the queues of all locks in the cluster",
         (double)h->waiters},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
    indexes(h, out);
}

void metrics_coordination(const struct server *s, struct samples *out)
{
    const struct replica *replica = member_replica(s->member);
    const struct watch_stats watches = watches_stats(s->watches);
    const struct metric table[] = {
        {"raftkv_lock_requests", "gauge", "requests on this node that wait for a lock",
         (double)locks_waiting(s->locks)},
        {"raftkv_lock_requests_limit", "gauge",
         "waiting requests above which new ones are refused with 429",
         (double)locks_waiting_max(s->locks)},
        {"raftkv_watches", "gauge", "watches that are open on this node", (double)watches.open},
        {"raftkv_watches_behind", "gauge", "open watches that are not up to date",
         (double)watches.behind},
        {"raftkv_watch_events_total", "counter", "events delivered to watches",
         (double)watches.events},
        {"raftkv_watches_compacted_total", "counter",
         "watches that ended because their position had left the history",
         (double)watches.compacted},
    };
    if (member_data_format(s->member) > 0)
        replicated(s, replica_header(replica), out);
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}
