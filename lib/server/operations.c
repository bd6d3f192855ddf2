/* The table of operations. operations_internal.h explains its columns, and DESIGN.md how to add a row. */
#include "lib/member/archives.h"
#include "lib/member/log_reads.h"
#include "lib/server/archive_reports_internal.h"
#include "lib/server/writers_internal.h"

enum {
    REPORT = API_READS | API_BEFORE_CLUSTER,
    OBSERVE = REPORT | API_WHILE_PAUSED,
    FAULTS = OBSERVE | API_NEEDS_FAULTS,
    INJECT = FAULTS | API_WRITES,
    WRITE = API_WRITES | API_FENCED,
    UNGATED_READ = API_READS | API_BEFORE_SWITCH,
    UNGATED_WRITE = API_WRITES | API_BEFORE_SWITCH,
};

enum { NO_LIMITS = 0, UNMEASURED = false, MEASURED = true };

/* The operation stays in the cluster that has received it. */
#define LOCAL BY_NOTHING, WALK_NONE, ARGUMENTS_UNSENT, RESULT_UNSENT

/* clang-format off */
const struct operation operations[API_OPS] = {
    /* ---- keys ---- */

    [API_GET] = {"get", API_READS, RULE_GET,
        LIMITS_KEY, MEASURED, ROUTE_HERE, .serve = kv_get,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_COMMON, RESULT_ITEM},
        .audit = {KEYS_READ, FIELDS_NONE}},
    [API_PUT] = {"put", WRITE, RULE_WRITE,
        LIMITS_KEY | LIMITS_VALUE, MEASURED, ROUTE_HERE, .serve = kv_write,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_CONDITION, RESULT_WRITTEN},
        .audit = {KEYS_PUT, FIELDS_WRITE}},
    [API_DELETE] = {"delete", WRITE, RULE_WRITE,
        LIMITS_KEY, MEASURED, ROUTE_HERE, .serve = kv_write,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_CONDITION, RESULT_WRITTEN},
        .audit = {KEYS_DELETE, FIELDS_WRITE}},
    [API_SCAN] = {"scan", API_READS, RULE_SCAN,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = kv_scan,
        .shard = {BY_PAGE, WALK_NONE, ARGUMENTS_SCAN, RESULT_PAGE},
        .audit = {KEYS_READ_RANGE, FIELDS_NONE}},
    [API_BATCH] = {"batch", WRITE, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = kv_write,
        .shard = {BY_BATCH, WALK_NONE, ARGUMENTS_BATCH, RESULT_WRITTEN},
        .audit = {KEYS_BATCH, FIELDS_WRITE}},
    [API_COUNT] = {"count", API_READS, RULE_SCAN,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = kv_scan,
        .shard = {BY_RANGE, WALK_COUNT, ARGUMENTS_SCAN, RESULT_COUNT},
        .audit = {KEYS_READ_RANGE, FIELDS_NONE}},
    [API_RANGE] = {"range", API_READS, RULE_RANGE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = range_read,
        .shard = {BY_SPAN, WALK_NONE, ARGUMENTS_RANGE, RESULT_RANGE},
        .audit = {KEYS_READ_SPAN, FIELDS_NONE}},
    [API_TXN] = {"txn", WRITE, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_TXN, WALK_NONE, ARGUMENTS_TXN, RESULT_WRITTEN},
        .audit = {KEYS_TXN, FIELDS_WRITE}},
    [API_ADD] = {"add", WRITE, RULE_WRITE,
        LIMITS_KEY, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_CONDITION, RESULT_WRITTEN},
        .audit = {KEYS_ADD, FIELDS_WRITE}},
    [API_DELETE_RANGE] = {"delete_range", WRITE, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_RANGE, WALK_DELETE_RANGE, ARGUMENTS_SCAN, RESULT_WRITTEN},
        .audit = {KEYS_DELETE_RANGE, FIELDS_WRITE}},
    /* It is not measured, because its duration depends on the holder. */
    [API_LOCK] = {"lock", WRITE, RULE_WRITE,
        LIMITS_KEY | LIMITS_VALUE, UNMEASURED, ROUTE_HERE, .serve = lock_serve,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_CONDITION, RESULT_WRITTEN},
        .audit = {KEYS_PUT, FIELDS_WRITE}},
    [API_COMPACT] = {"compact", API_WRITES, RULE_WRITE,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_RECEIVER, WALK_NONE, ARGUMENTS_VERSION, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_WRITE}},
    [API_ADVANCE] = {"advance", API_WRITES, RULE_WRITE,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_VERSION, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_WRITE}},
    /* A watch does not leave its shard; see watch/watch_shard.c. */
    [API_WATCH] = {"watch", API_READS, RULE_WATCH,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = watch_serve,
        .shard = {LOCAL},
        .audit = {KEYS_WATCH, FIELDS_NONE}},

    /* ---- leases ---- */

    [API_LEASE_GRANT] = {"lease_grant", WRITE, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_NEW_LEASE, WALK_LEASE_GRANT, ARGUMENTS_COMMON, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_WRITE}},
    [API_LEASE_RENEW] = {"lease_renew", WRITE, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_LEASE, WALK_LEASE, ARGUMENTS_COMMON, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_WRITE}},
    [API_LEASE_REVOKE] = {"lease_revoke", WRITE, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_LEASE, WALK_LEASE, ARGUMENTS_COMMON, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_WRITE}},
    [API_LEASE_LIST] = {"lease_list", API_READS, RULE_SOME_KEY,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = lease_read,
        .shard = {BY_SEGMENT, WALK_LEASE_LIST, ARGUMENTS_SCAN, RESULT_LEASES},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_LEASE_SHOW] = {"lease_show", API_READS, RULE_SOME_KEY,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = lease_read,
        .shard = {BY_LEASE, WALK_LEASE, ARGUMENTS_SCAN, RESULT_LEASES},
        .audit = {KEYS_NONE, FIELDS_LEASE}},

    /* ---- indexes ---- */

    [API_INDEX_CREATE] = {"index_create", API_WRITES, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_CATALOG, WALK_CATALOG_CHANGE, ARGUMENTS_INDEX, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_INDEX_CHANGE}},
    [API_INDEX_DROP] = {"index_drop", API_WRITES, RULE_WRITE,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = txn_serve,
        .shard = {BY_CATALOG, WALK_CATALOG_CHANGE, ARGUMENTS_INDEX, RESULT_WRITTEN},
        .audit = {KEYS_NONE, FIELDS_INDEX_CHANGE}},
    /* The state leaves out the indexes that the user may not read. */
    [API_INDEX_LIST] = {"index_list", API_READS, RULE_USER,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = index_list_serve,
        .shard = {BY_SEGMENT, WALK_INDEX_LIST, ARGUMENTS_INDEX, RESULT_INDEXES},
        .audit = {KEYS_NONE, FIELDS_INDEX_NAME}},
    /* It travels as the scan or count that it is; see operation_of. */
    [API_LOOKUP] = {"lookup", API_READS, RULE_SOME_KEY,
        NO_LIMITS, MEASURED, ROUTE_HERE, .serve = lookup_serve,
        .shard = {BY_SEGMENT, WALK_LOOKUP, ARGUMENTS_UNSENT, RESULT_UNSENT},
        .audit = {KEYS_NONE, FIELDS_LOOKUP}},

    /* ---- between members ---- */

    [API_COMMAND] = {"command", API_WRITES | API_MEMBERS_ONLY, RULE_WRITE,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = txn_serve_forwarded,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    /* These need no identity, because they are admitted only from members. Each write of a bundle has its own. */
    [API_BUNDLE] = {"bundle", API_WRITES | API_MEMBERS_ONLY, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = bundle_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_CLOCK] = {"clock", API_READS | API_MEMBERS_ONLY, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = lease_clock,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},

    /* ---- users and roles ---- */

    [API_ADMIT] = {"admit", OBSERVE, RULE_STATED,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = guard_admit,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_PATH}},
    [API_AUTH_READ] = {"auth_read", API_READS, RULE_AUTH_READ,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = auth_read_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_AUTH_READ}},
    [API_AUTH_CHANGE] = {"auth_change", API_WRITES, RULE_AUTH_CHANGE,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = auth_change_serve,
        .shard = {BY_CATALOG, WALK_CATALOG_CHANGE, ARGUMENTS_AUTH_CHANGE, RESULT_AUTH_CHANGE},
        .audit = {KEYS_NONE, FIELDS_AUTH_CHANGE}},

    /* ---- mirrors ---- */

    [API_MIRROR_STATUS] = {"mirror_status", UNGATED_READ, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_BEST, .serve = mirror_status_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_MIRROR_CHANGE] = {"mirror_change", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve = mirror_change_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MIRROR_CHANGE}},
    /* It needs no identity, because it is admitted only from members and from the partner. */
    [API_MIRROR_EXCHANGE] = {"mirror_exchange", API_READS | API_MEMBERS_ONLY, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = mirror_exchange_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_MIRROR_LOST] = {"mirror_lost", API_READS, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = mirror_lost_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},

    /* ---- shards ---- */

    [API_SHARDS] = {"shards", UNGATED_READ, RULE_USER,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = shards_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    /* Its handler sends it to the leader of this cluster, in the encoding for shards. */
    [API_SHARD_CHANGE] = {"shard_change", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = shard_change_serve,
        .shard = {BY_NOTHING, WALK_NONE, ARGUMENTS_SHARD_CHANGE, RESULT_SHARDS},
        .audit = {KEYS_NONE, FIELDS_SHARD_CHANGE}},
    /* These two need no identity, because they are admitted only from members and other shards. */
    [API_SHARD_EXCHANGE] = {"shard_exchange", API_READS | API_MEMBERS_ONLY, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = shard_exchange_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_SHARD_CALL] = {"shard_call", API_WRITES | API_MEMBERS_ONLY, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = shard_call_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_SHARD_SYNC] = {"shard_sync", API_READS, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = shard_sync_serve,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_VERSION, RESULT_RAW},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_LEASE_FIND] = {"lease_find", API_READS, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = lease_find_serve,
        .shard = {BY_KEY, WALK_NONE, ARGUMENTS_COMMON, RESULT_RAW},
        .audit = {KEYS_NONE, FIELDS_NONE}},

    /* ---- reports ---- */

    [API_STATUS] = {"status", REPORT, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_BEST, .serve_member = member_report_status,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_MEMBERS] = {"members", REPORT, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_BEST, .serve_member = member_report_status,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    /* It needs no identity, because Patroni asks for the members before it logs in. */
    [API_ETCD_URLS] = {"roster", API_READS, RULE_USER,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_report_etcd_urls,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_NODE] = {"node", REPORT, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = report_node,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_LEADER] = {"leader", REPORT, RULE_USER,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_report_leader,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_READY] = {"ready", REPORT | API_OPEN_HEALTH, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = report_ready,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_READY_WATCH] = {"ready_watch", OBSERVE | API_OPEN_HEALTH, RULE_OPEN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = report_ready_changes,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_HEALTH] = {"health", REPORT, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = report_health,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    /* Its handler leaves out the keys and users that the caller may not see. */
    [API_WRITERS] = {"writers", API_READS, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve = writers_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_METRICS] = {"metrics", OBSERVE | API_OPEN_HEALTH, RULE_METRICS,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = report_metrics,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},

    /* ---- changes of the cluster ---- */

    [API_UPGRADE] = {"upgrade", UNGATED_WRITE, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_upgrade,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_MEMBER_ADD] = {"member_add", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_add,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MEMBER_CHANGE}},
    [API_MEMBER_REMOVE] = {"member_remove", UNGATED_WRITE, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_remove,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MEMBER_CHANGE}},
    [API_MEMBER_PROMOTE] = {"member_promote", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_promote,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MEMBER_CHANGE}},
    [API_MEMBER_REPLACE] = {"member_replace", UNGATED_WRITE, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_replace,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MEMBER_CHANGE}},
    [API_LEADER_TRANSFER] = {"transfer", UNGATED_WRITE, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_transfer,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MEMBER_CHANGE}},
    [API_LEADER_PREFER] = {"prefer", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_prefer,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_MEMBER_CHANGE}},

    /* ---- maintenance of one node ---- */

    /* It counts as a write so that the audit log records it, and so that it outlasts its credentials once it has begun. */
    [API_EXPORT] = {"export", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = export_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_HASH] = {"hash", API_READS, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = hash_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_DEFRAGMENT] = {"defragment", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = defragment_serve,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},

    /* ---- backups and injected faults ---- */

    [API_BACKUP_READ] = {"backup_read", UNGATED_READ, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_backup_read,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_BACKUP}},
    [API_BACKUP_END] = {"backup_end", UNGATED_WRITE, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_backup_end,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_LOG_READ] = {"log_read", API_READS, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_log_read,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_LOG}},
    [API_ARCHIVES] = {"archives", UNGATED_READ, RULE_MONITOR,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve = archive_reports_list,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_ARCHIVE_WITHDRAW] = {"archive_withdraw", API_WRITES, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_LEADER, .serve_member = member_archive_withdraw,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_ARCHIVE}},
    [API_FAULT_LIST] = {"fault_list", FAULTS, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_fault_list,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
    [API_FAULT_ADD] = {"fault_add", INJECT, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_fault_add,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_FAULT}},
    [API_FAULT_REMOVE] = {"fault_remove", INJECT, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_fault_remove,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_FAULT_ID}},
    [API_FAULT_CLEAR] = {"fault_clear", INJECT, RULE_ADMIN,
        NO_LIMITS, UNMEASURED, ROUTE_HERE, .serve_member = member_fault_clear,
        .shard = {LOCAL},
        .audit = {KEYS_NONE, FIELDS_NONE}},
};
/* clang-format on */

/* A bound without an index is a lookup too, so that it is refused and never ignored. */
enum api_op operation_of(const struct api_request *q)
{
    if (q->op != API_SCAN && q->op != API_COUNT)
        return q->op;
    bool looks_up = q->scan.index.data || cursor_is_lookup(q->scan.cursor);
    for (enum index_bound b = 0; b < INDEX_BOUNDS; b++)
        looks_up |= q->scan.bounds[b].data != nullptr;
    return looks_up ? API_LOOKUP : q->op;
}
