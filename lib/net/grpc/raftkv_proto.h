/*
 * The messages of raftkv.proto as C structs, with their tables for protobuf.h. The node and its
 * clients use the same tables. Nested messages (the items of a page, the members of a cluster)
 * are separate structs, and are not fields of the enclosing one.
 */
#ifndef RAFTKV_NET_RAFTKV_PROTO_H
#define RAFTKV_NET_RAFTKV_PROTO_H

#include "lib/net/grpc/protobuf.h"

/* The fields that have the same numbers in every request that writes. They are decoded from the same
 * bytes as the rest of the request, and are appended to it. */
enum { PROTO_FENCES = 15 };
struct proto_guards {
    struct protobuf_optional since;
    uint64_t fences;
};

struct proto_fence {
    struct slice key;
    uint64_t version;
};

/* Also AddRequest. */
struct proto_put_request {
    struct slice key, value;
    struct protobuf_optional if_version, keep_lease;
    bool if_absent;
    struct slice client;
    uint64_t seq, ttl_ms, lease, by;
    struct protobuf_optional wait_ms;
};

struct proto_delete_request {
    struct slice key;
    struct protobuf_optional if_version;
    struct slice client;
    uint64_t seq;
};

/* The response to any write. */
struct proto_written {
    uint64_t version, timestamp, created, writes, lease;
    uint64_t number; /* the sum, the number of deleted keys, the TTL, or an index's id */
    bool deleted, succeeded, more, replayed, results_gone;
};

struct proto_get_request {
    struct slice key, at_time;
    uint64_t consistency, min_index;
    struct protobuf_optional at;
    bool at_now;
};

/* Also GetResponse, Result and Event. */
struct proto_item {
    bool found, deleted, expired, folder;
    struct slice key, value;
    uint64_t version, timestamp, created, writes, lease, index, op;
};

struct proto_scan_request {
    struct slice prefix, start, end, cursor, at_time, delimiter;
    struct slice index, eq, gt, gte, lt, lte;
    uint64_t limit, consistency, min_index;
    struct protobuf_optional at;
    bool reverse, keys_only, no_snapshot, at_now, count;
};

enum { PROTO_PAGE_ITEMS = 1 }; /* the field number of a page's items; the rest follows */
struct proto_page_end {
    struct slice next;
    uint64_t index, count;
};

enum proto_op { PROTO_PUT = 1, PROTO_DELETE, PROTO_ADD, PROTO_GET, PROTO_OPS };

struct proto_condition {
    struct slice key, value;
    struct protobuf_optional version, absent, present;
};

struct proto_operation {
    struct slice key, value;
    uint64_t op, by, ttl_ms, lease;
    struct protobuf_optional keep_lease;
};

enum { PROTO_TXN_IF = 1, PROTO_TXN_THEN, PROTO_TXN_ELSE, PROTO_TXN_RESULTS = 5 };
struct proto_txn_request {
    uint64_t if_all, then_ops, else_ops, consistency, min_index, seq;
    bool else_nothing;
    struct slice client;
};

struct proto_range_request {
    struct slice prefix, start, end, client;
    uint64_t seq;
};

struct proto_watch_request {
    struct slice key, prefix, start, end;
    struct protobuf_optional from_version, wait_ms;
    bool keys_only, before;
};

enum { PROTO_EVENT_BEFORE = 10 };
enum {
    PROTO_WATCH_EVENTS = 1,
    PROTO_WATCH_NEXT,
    PROTO_WATCH_INDEX,
    PROTO_WATCH_INITIAL,
    PROTO_WATCH_PARTIAL
};
struct proto_watch_end {
    uint64_t next, index;
    bool initial, partial;
};

/* The request of any call on leases. */
struct proto_lease_request {
    struct slice key, cursor, client;
    uint64_t lease, ttl_ms, limit, consistency, min_index, seq;
};

struct proto_lease {
    uint64_t lease, ttl_ms, remaining_ms;
};

enum { PROTO_LEASE_KEYS = 4 };
struct proto_lease_key {
    struct slice key;
    uint64_t waiters;
};

/* Also the request of any call on indexes. */
struct proto_index {
    struct slice name, prefix, path, client;
    uint64_t type, id, state, done, truncated, consistency, min_index, seq;
};

struct proto_member {
    struct slice name, id, url, role, state, zone;
    bool reachable;
    uint64_t match;
};

struct proto_cluster {
    struct slice id, leader, preferred_zone;
    uint64_t term, commit, applied, fault_tolerance, format;
};

enum { PROTO_MIRROR_URLS = 4 };
struct proto_mirror {
    struct slice role, cluster, partner, partner_role, problem;
    uint64_t epoch, version, copied, parted, partner_version, silent_ms, lag_ms;
    bool lag_known, broken;
};

struct proto_node_info {
    struct slice name, id, version, state, leader;
    uint64_t term, uptime_ms, last, commit, applied, keys, index;
    bool ready;
};

extern const struct protobuf_message proto_put_request, proto_put_response, proto_get_request,
    proto_get_response, proto_delete_request, proto_delete_response, proto_scan_request, proto_item,
    proto_page_end, proto_member, proto_cluster, proto_node_info, proto_guards, proto_fence,
    proto_condition, proto_operation, proto_txn_request, proto_result, proto_txn_response,
    proto_add_request, proto_add_response, proto_range_request, proto_range_response,
    proto_watch_request, proto_event, proto_watch_end, proto_grant_request, proto_lease_request,
    proto_lease_response, proto_lease_list_request, proto_lease_show_request, proto_lease,
    proto_lease_key, proto_index, proto_index_create_request, proto_index_drop_request,
    proto_index_list_request, proto_index_response, proto_mirror;

#endif
