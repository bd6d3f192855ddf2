/* The table of operations. DESIGN.md describes how to add one. */
#include "lib/server/server_internal.h"

enum {
    REPORT = API_READS | API_BEFORE_CLUSTER,
    OBSERVE = REPORT | API_WHILE_PAUSED,
    FAULTS = OBSERVE | API_NEEDS_FAULTS,
    INJECT = FAULTS | API_WRITES,
    WRITE = API_WRITES | API_FENCED,
};

const struct operation operations[API_OPS] = {
    [API_GET] = {"get", API_READS, ROUTE_HERE, LIMITS_KEY, true, kv_get, NULL},
    [API_PUT] = {"put", WRITE, ROUTE_HERE, LIMITS_KEY | LIMITS_VALUE, true, kv_write, NULL},
    [API_DELETE] = {"delete", WRITE, ROUTE_HERE, LIMITS_KEY, true, kv_write, NULL},
    [API_SCAN] = {"scan", API_READS, ROUTE_HERE, 0, true, kv_scan, NULL},
    [API_BATCH] = {"batch", WRITE, ROUTE_HERE, 0, true, kv_write, NULL},
    [API_COUNT] = {"count", API_READS, ROUTE_HERE, 0, true, kv_scan, NULL},
    [API_RANGE] = {"range", API_READS, ROUTE_HERE, 0, true, range_read, NULL},
    [API_TXN] = {"txn", WRITE, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_ADD] = {"add", WRITE, ROUTE_HERE, LIMITS_KEY, true, txn_serve, NULL},
    [API_DELETE_RANGE] = {"delete_range", WRITE, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_COMPACT] = {"compact", API_WRITES, ROUTE_HERE, .serve = txn_serve},
    [API_ADVANCE] = {"advance", API_WRITES, ROUTE_HERE, .serve = txn_serve},
    /* It is not measured, because its duration depends on the holder. */
    [API_LOCK] = {"lock", WRITE, ROUTE_HERE, LIMITS_KEY | LIMITS_VALUE, false, lock_serve, NULL},
    [API_LEASE_GRANT] = {"lease_grant", WRITE, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_LEASE_RENEW] = {"lease_renew", WRITE, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_LEASE_REVOKE] = {"lease_revoke", WRITE, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_LEASE_LIST] = {"lease_list", API_READS, ROUTE_HERE, .serve = lease_read},
    [API_LEASE_SHOW] = {"lease_show", API_READS, ROUTE_HERE, .serve = lease_read},
    [API_INDEX_CREATE] = {"index_create", API_WRITES, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_INDEX_DROP] = {"index_drop", API_WRITES, ROUTE_HERE, 0, true, txn_serve, NULL},
    [API_INDEX_LIST] = {"index_list", API_READS, ROUTE_HERE, .serve = index_list_serve},
    [API_LOOKUP] = {"lookup", API_READS, ROUTE_HERE, 0, true, lookup_serve, NULL},
    [API_COMMAND] = {"command", API_WRITES | API_MEMBERS_ONLY, ROUTE_HERE,
                     .serve = txn_serve_forwarded},
    [API_CLOCK] = {"clock", API_READS | API_MEMBERS_ONLY, ROUTE_HERE, .serve = lease_clock},
    [API_WATCH] = {"watch", API_READS, ROUTE_HERE, .serve = watch_serve},
    [API_ADMIT] = {"admit", OBSERVE, ROUTE_HERE, .serve = guard_admit},
    [API_AUTH_READ] = {"auth_read", API_READS, ROUTE_HERE, .serve = auth_read_serve},
    [API_AUTH_CHANGE] = {"auth_change", API_WRITES, ROUTE_HERE, .serve = auth_change_serve},
    [API_MIRROR_STATUS] = {"mirror_status", API_READS, ROUTE_BEST, .serve = mirror_status_serve},
    [API_MIRROR_CHANGE] = {"mirror_change", API_WRITES, ROUTE_LEADER, .serve = mirror_change_serve},
    [API_MIRROR_EXCHANGE] = {"mirror_exchange", API_READS | API_MEMBERS_ONLY, ROUTE_HERE,
                             .serve = mirror_exchange_serve},
    [API_SHARDS] = {"shards", API_READS, ROUTE_HERE, .serve = shards_serve},
    [API_SHARD_CHANGE] = {"shard_change", API_WRITES, ROUTE_HERE, .serve = shard_change_serve},
    [API_SHARD_EXCHANGE] = {"shard_exchange", API_READS | API_MEMBERS_ONLY, ROUTE_HERE,
                            .serve = shard_exchange_serve},
    [API_SHARD_CALL] = {"shard_call", API_WRITES | API_MEMBERS_ONLY, ROUTE_HERE,
                        .serve = shard_call_serve},
    [API_SHARD_SYNC] = {"shard_sync", API_READS, ROUTE_HERE, .serve = shard_sync_serve},
    [API_LEASE_FIND] = {"lease_find", API_READS, ROUTE_HERE, .serve = lease_find_serve},
    [API_UPGRADE] = {"upgrade", API_WRITES, ROUTE_LEADER, .serve_member = member_upgrade},
    [API_MIRROR_LOST] = {"mirror_lost", API_READS, ROUTE_HERE, .serve = mirror_lost_serve},
    [API_STATUS] = {"status", REPORT, ROUTE_BEST, .serve_member = member_report_status},
    [API_MEMBERS] = {"members", REPORT, ROUTE_BEST, .serve_member = member_report_status},
    [API_ROSTER] = {"roster", API_READS, ROUTE_HERE, .serve_member = member_report_roster},
    [API_NODE] = {"node", REPORT, ROUTE_HERE, .serve = report_node},
    [API_LEADER] = {"leader", REPORT, ROUTE_HERE, .serve_member = member_report_leader},
    [API_READY] = {"ready", REPORT | API_OPEN_HEALTH, ROUTE_HERE, .serve = report_ready},
    [API_READY_WATCH] = {"ready_watch", OBSERVE | API_OPEN_HEALTH, ROUTE_HERE,
                         .serve = report_ready_changes},
    [API_HEALTH] = {"health", REPORT, ROUTE_HERE, .serve = report_health},
    [API_METRICS] = {"metrics", OBSERVE | API_OPEN_HEALTH, ROUTE_HERE, .serve = report_metrics},
    [API_MEMBER_ADD] = {"member_add", API_WRITES, ROUTE_LEADER, .serve_member = member_add},
    [API_MEMBER_REMOVE] = {"member_remove", API_WRITES, ROUTE_LEADER,
                           .serve_member = member_remove},
    [API_MEMBER_PROMOTE] = {"member_promote", API_WRITES, ROUTE_LEADER,
                            .serve_member = member_promote},
    [API_MEMBER_REPLACE] = {"member_replace", API_WRITES, ROUTE_LEADER,
                            .serve_member = member_replace},
    [API_LEADER_TRANSFER] = {"transfer", API_WRITES, ROUTE_LEADER, .serve_member = member_transfer},
    [API_LEADER_PREFER] = {"prefer", API_WRITES, ROUTE_LEADER, .serve_member = member_prefer},
    [API_BACKUP_READ] = {"backup_read", API_READS, ROUTE_HERE, .serve_member = member_backup_read},
    [API_BACKUP_END] = {"backup_end", API_WRITES, ROUTE_HERE, .serve_member = member_backup_end},
    [API_FAULT_LIST] = {"fault_list", FAULTS, ROUTE_HERE, .serve_member = member_fault_list},
    [API_FAULT_ADD] = {"fault_add", INJECT, ROUTE_HERE, .serve_member = member_fault_add},
    [API_FAULT_REMOVE] = {"fault_remove", INJECT, ROUTE_HERE, .serve_member = member_fault_remove},
    [API_FAULT_CLEAR] = {"fault_clear", INJECT, ROUTE_HERE, .serve_member = member_fault_clear},
};

/* A bound without an index is a lookup too, so that it is refused and never ignored. */
enum api_op operation_of(const struct api_request *q)
{
    if (q->op != API_SCAN && q->op != API_COUNT)
        return q->op;
    bool looks_up = q->scan.index.data || cursor_is_lookup(q->scan.cursor);
    for (enum index_bound b = 0; b < INDEX_BOUNDS; b++)
        looks_up |= q->scan.bounds[b].data != NULL;
    return looks_up ? API_LOOKUP : q->op;
}
