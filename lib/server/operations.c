/* The table of operations. DESIGN.md describes how to add one. */
#include "lib/server/server_internal.h"

enum {
    REPORT = API_READS | API_BEFORE_CLUSTER,
    OBSERVE = REPORT | API_WHILE_PAUSED,
    FAULTS = OBSERVE | API_NEEDS_FAULTS,
    INJECT = FAULTS | API_WRITES,
};

const struct operation operations[API_OPS] = {
    [API_GET] = {"get", API_READS, ROUTE_HERE, LIMITS_KEY, true, kv_get, NULL},
    [API_PUT] = {"put", API_WRITES, ROUTE_HERE, LIMITS_KEY | LIMITS_VALUE, true, kv_write, NULL},
    [API_DELETE] = {"delete", API_WRITES, ROUTE_HERE, LIMITS_KEY, true, kv_write, NULL},
    [API_SCAN] = {"scan", API_READS, ROUTE_HERE, 0, true, kv_scan, NULL},
    [API_BATCH] = {"batch", API_WRITES, ROUTE_HERE, 0, true, kv_write, NULL},
    [API_WATCH] = {"watch", API_READS, ROUTE_HERE, .serve = watch_serve},
    [API_UPGRADE] = {"upgrade", API_WRITES, ROUTE_LEADER, .serve = upgrade_serve},
    [API_STATUS] = {"status", REPORT, ROUTE_BEST, .serve_member = member_report_status},
    [API_MEMBERS] = {"members", REPORT, ROUTE_BEST, .serve_member = member_report_status},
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
    [API_BACKUP_READ] = {"backup_read", API_READS, ROUTE_HERE, .serve_member = member_backup_read},
    [API_BACKUP_END] = {"backup_end", API_WRITES, ROUTE_HERE, .serve_member = member_backup_end},
    [API_FAULT_LIST] = {"fault_list", FAULTS, ROUTE_HERE, .serve_member = member_fault_list},
    [API_FAULT_ADD] = {"fault_add", INJECT, ROUTE_HERE, .serve_member = member_fault_add},
    [API_FAULT_REMOVE] = {"fault_remove", INJECT, ROUTE_HERE, .serve_member = member_fault_remove},
    [API_FAULT_CLEAR] = {"fault_clear", INJECT, ROUTE_HERE, .serve_member = member_fault_clear},
};
