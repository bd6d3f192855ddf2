/*
 * The messages of etcd's v3 API, for lib/net/grpc/protobuf.h. The table of `struct etcd_put_request` is
 * `etcd_put_request_message`, and so on. A message without fields has a table but no struct.
 *
 * A nested message is a slice that is decoded separately, and a repeated field is the number of its
 * elements. The anonymous enums give the numbers of such fields, and the values of `which`.
 */
#ifndef RAFTKV_NET_ETCD_PROTO_H
#define RAFTKV_NET_ETCD_PROTO_H

#include "lib/net/grpc/protobuf.h"

/* ---- KV ---- */

enum etcd_sort_order { ETCD_SORT_NONE, ETCD_SORT_ASCEND, ETCD_SORT_DESCEND };
enum etcd_sort_target {
    ETCD_SORT_BY_KEY,
    ETCD_SORT_BY_VERSION,
    ETCD_SORT_BY_CREATE,
    ETCD_SORT_BY_MOD,
    ETCD_SORT_BY_VALUE
};
enum etcd_compare_result {
    ETCD_COMPARE_EQUAL,
    ETCD_COMPARE_GREATER,
    ETCD_COMPARE_LESS,
    ETCD_COMPARE_NOT_EQUAL
};
enum etcd_compare_target {
    ETCD_TARGET_VERSION,
    ETCD_TARGET_CREATE,
    ETCD_TARGET_MOD,
    ETCD_TARGET_VALUE,
    ETCD_TARGET_LEASE
};
enum {
    ETCD_HEADER = 1, /* in every response */
    ETCD_RANGE_KVS = 2,
    ETCD_STREAM_RANGE = 1,
    ETCD_PUT_PREV_KV = 2,
    ETCD_DELETE_PREV_KVS = 3,
    ETCD_TXN_COMPARE = 1,
    ETCD_TXN_SUCCESS = 2,
    ETCD_TXN_FAILURE = 3,
    ETCD_TXN_RESPONSES = 3,
    /* The members of RequestOp and ResponseOp. */
    ETCD_OP_RANGE = 1,
    ETCD_OP_PUT = 2,
    ETCD_OP_DELETE_RANGE = 3,
    ETCD_OP_TXN = 4,
    ETCD_COMPARE_OPERAND = 4, /* plus an etcd_compare_target: the member of Compare for it */
};

struct etcd_response_header {
    uint64_t cluster_id, member_id;
    int64_t revision;
    uint64_t raft_term;
};
struct etcd_key_value {
    struct slice key;
    int64_t create_revision, mod_revision, version;
    struct slice value;
    int64_t lease;
};
struct etcd_range_request {
    struct slice key, range_end;
    int64_t limit, revision;
    int64_t sort_order;  /* enum etcd_sort_order */
    int64_t sort_target; /* enum etcd_sort_target */
    int64_t min_mod_revision, max_mod_revision, min_create_revision, max_create_revision;
    bool serializable, keys_only, count_only;
};
struct etcd_range_response {
    struct slice header;
    uint64_t kvs; /* repeated key_value */
    int64_t count;
    bool more;
};
struct etcd_range_stream_response {
    struct slice range_response;
};
struct etcd_put_request {
    struct slice key, value;
    int64_t lease;
    bool prev_kv, ignore_value, ignore_lease;
};
struct etcd_put_response {
    struct slice header;
    struct slice prev_kv; /* key_value */
};
struct etcd_delete_range_request {
    struct slice key, range_end;
    bool prev_kv;
};
struct etcd_delete_range_response {
    struct slice header;
    int64_t deleted;
    uint64_t prev_kvs; /* repeated key_value */
};
struct etcd_request_op {
    uint32_t which;
    struct slice request_range, request_put, request_delete_range, request_txn;
};
struct etcd_response_op {
    uint32_t which;
    struct slice response_range, response_put, response_delete_range, response_txn;
};
struct etcd_compare {
    uint32_t which;
    int64_t result; /* enum etcd_compare_result */
    int64_t target; /* enum etcd_compare_target */
    struct slice key;
    int64_t version, create_revision, mod_revision;
    struct slice value;
    int64_t lease;
    struct slice range_end;
};
struct etcd_txn_request {
    uint64_t compare;          /* repeated compare */
    uint64_t success, failure; /* repeated request_op */
};
struct etcd_txn_response {
    struct slice header;
    uint64_t responses; /* repeated response_op */
    bool succeeded;
};
struct etcd_compaction_request {
    int64_t revision;
    bool physical;
};
struct etcd_compaction_response {
    struct slice header;
};

extern const struct protobuf_message etcd_response_header_message, etcd_key_value_message,
    etcd_range_request_message, etcd_range_response_message, etcd_range_stream_response_message,
    etcd_put_request_message, etcd_put_response_message, etcd_delete_range_request_message,
    etcd_delete_range_response_message, etcd_request_op_message, etcd_response_op_message,
    etcd_compare_message, etcd_txn_request_message, etcd_txn_response_message,
    etcd_compaction_request_message, etcd_compaction_response_message;

/* ---- Watch ---- */

enum etcd_filter_type { ETCD_FILTER_NOPUT, ETCD_FILTER_NODELETE };
enum etcd_event_type { ETCD_EVENT_PUT, ETCD_EVENT_DELETE };
enum {
    ETCD_WATCH_CREATE = 1,
    ETCD_WATCH_CANCEL = 2,
    ETCD_WATCH_PROGRESS = 3,
    ETCD_WATCH_EVENTS = 11,
    ETCD_EVENT_KV = 2,
    ETCD_EVENT_PREV_KV = 3,
};

struct etcd_watch_request {
    uint32_t which;
    struct slice create_request, cancel_request, progress_request;
};
struct etcd_watch_create_request {
    struct slice key, range_end;
    int64_t start_revision;
    uint64_t filters; /* 1 << enum etcd_filter_type */
    int64_t watch_id;
    bool progress_notify;
    bool prev_kv;
    bool fragment;
};
struct etcd_watch_cancel_request {
    int64_t watch_id;
};
struct etcd_event {
    int64_t type;             /* enum etcd_event_type */
    struct slice kv, prev_kv; /* key_value */
};
struct etcd_watch_response {
    struct slice header;
    int64_t watch_id;
    int64_t compact_revision;
    struct slice cancel_reason;
    uint64_t events; /* repeated event */
    bool created, canceled;
    bool fragment;
};

extern const struct protobuf_message etcd_watch_request_message, etcd_watch_create_request_message,
    etcd_watch_cancel_request_message, etcd_watch_progress_request_message, etcd_event_message,
    etcd_watch_response_message;

/* ---- Lease ---- */

enum {
    ETCD_LEASE_KEYS = 5,
    ETCD_LEASE_LEASES = 2,
};

struct etcd_lease_grant_request {
    int64_t ttl, id;
};
struct etcd_lease_grant_response {
    struct slice header;
    int64_t id, ttl;
    struct slice error;
};
struct etcd_lease_revoke_request {
    int64_t id;
};
struct etcd_lease_revoke_response {
    struct slice header;
};
struct etcd_lease_keep_alive_request {
    int64_t id;
};
struct etcd_lease_keep_alive_response {
    struct slice header;
    int64_t id, ttl;
};
struct etcd_lease_time_to_live_request {
    int64_t id;
    bool keys;
};
struct etcd_lease_time_to_live_response {
    struct slice header;
    int64_t id, ttl, granted_ttl;
    uint64_t keys; /* repeated bytes */
};
struct etcd_lease_status {
    int64_t id;
};
struct etcd_lease_leases_response {
    struct slice header;
    uint64_t leases; /* repeated lease_status */
};

extern const struct protobuf_message etcd_lease_grant_request_message,
    etcd_lease_grant_response_message, etcd_lease_revoke_request_message,
    etcd_lease_revoke_response_message, etcd_lease_keep_alive_request_message,
    etcd_lease_keep_alive_response_message, etcd_lease_time_to_live_request_message,
    etcd_lease_time_to_live_response_message, etcd_lease_leases_request_message,
    etcd_lease_status_message, etcd_lease_leases_response_message;

/* ---- Cluster and Maintenance ---- */

enum etcd_alarm_action { ETCD_ALARM_GET, ETCD_ALARM_ACTIVATE, ETCD_ALARM_DEACTIVATE };
enum etcd_alarm_type { ETCD_ALARM_NONE, ETCD_ALARM_NOSPACE, ETCD_ALARM_CORRUPT };
enum {
    ETCD_MEMBER_PEER_URLS = 3,
    ETCD_MEMBER_CLIENT_URLS = 4,
    ETCD_MEMBER_LIST_MEMBERS = 2,
    ETCD_MEMBER_ADD_URLS = 1,
    ETCD_MEMBER_ADD_MEMBER = 2,
    ETCD_MEMBER_ADD_MEMBERS = 3,
    ETCD_MEMBER_UPDATE_URLS = 2,
    ETCD_STATUS_ERRORS = 8,
    ETCD_STATUS_DOWNGRADE = 13,
    ETCD_ALARM_ALARMS = 2,
};

struct etcd_member {
    uint64_t id;
    struct slice name;
    uint64_t peer_urls, client_urls; /* repeated string */
    bool is_learner;
};
struct etcd_member_list_request {
    bool linearizable;
};
struct etcd_member_list_response {
    struct slice header;
    uint64_t members; /* repeated member */
};
struct etcd_member_add_request {
    uint64_t peer_urls; /* repeated string */
    bool is_learner;
};
struct etcd_member_add_response {
    struct slice header, member;
    uint64_t members; /* repeated member */
};
/* The requests of MemberRemove and MemberPromote have only the id. All three get a list of members. */
struct etcd_member_update_request {
    uint64_t id;
    uint64_t peer_urls; /* repeated string */
};
struct etcd_status_response {
    struct slice header, version;
    int64_t db_size;
    uint64_t leader, raft_index, raft_term, raft_applied_index;
    uint64_t errors; /* repeated string */
    int64_t db_size_in_use;
    struct slice storage_version;
    int64_t db_size_quota;
    bool is_learner;
    struct slice downgrade_info; /* always an empty message */
};
struct etcd_alarm_request {
    int64_t action; /* enum etcd_alarm_action */
    uint64_t member_id;
    int64_t alarm; /* enum etcd_alarm_type */
};
struct etcd_alarm_member {
    uint64_t member_id;
    int64_t alarm; /* enum etcd_alarm_type */
};
struct etcd_alarm_response {
    struct slice header;
    uint64_t alarms; /* repeated alarm_member */
};
struct etcd_move_leader_request {
    uint64_t target_id;
};
struct etcd_move_leader_response {
    struct slice header;
};
struct etcd_snapshot_response {
    struct slice header;
    uint64_t remaining_bytes;
    struct slice blob, version;
};
struct etcd_hash_kv_request {
    int64_t revision;
};
struct etcd_hash_response { /* also that of HashKV, and of Defragment */
    struct slice header;
    /* It is a uint32, which JSON shows without quotes. Only an enum is shown like that here, so the
     * value must be below 2^31. */
    int64_t hash;
    int64_t compact_revision, hash_revision;
};

extern const struct protobuf_message etcd_member_message, etcd_member_list_request_message,
    etcd_member_list_response_message, etcd_member_add_request_message,
    etcd_member_add_response_message, etcd_member_request_message,
    etcd_member_update_request_message, etcd_status_request_message, etcd_status_response_message,
    etcd_alarm_request_message, etcd_alarm_member_message, etcd_alarm_response_message,
    etcd_move_leader_request_message, etcd_move_leader_response_message,
    etcd_snapshot_request_message, etcd_snapshot_response_message, etcd_hash_request_message,
    etcd_hash_response_message, etcd_hash_kv_request_message, etcd_hash_kv_response_message,
    etcd_defragment_request_message, etcd_defragment_response_message;

/* ---- Lock and Election ---- */

enum {
    ETCD_CAMPAIGN_LEADER = 2,
    ETCD_LEADER_KV = 2,
};

struct etcd_lock_request {
    struct slice name;
    int64_t lease;
};
struct etcd_lock_response {
    struct slice header, key;
};
struct etcd_unlock_request {
    struct slice key;
};
struct etcd_unlock_response {
    struct slice header;
};
struct etcd_leader_key {
    struct slice name, key;
    int64_t rev, lease;
};
struct etcd_campaign_request {
    struct slice name;
    int64_t lease;
    struct slice value;
};
struct etcd_campaign_response {
    struct slice header;
    struct slice leader; /* leader_key */
};
struct etcd_proclaim_request {
    struct slice leader; /* leader_key */
    struct slice value;
};
struct etcd_proclaim_response {
    struct slice header;
};
struct etcd_leader_request {
    struct slice name;
};
struct etcd_leader_response {
    struct slice header;
    struct slice kv; /* key_value */
};
struct etcd_resign_request {
    struct slice leader; /* leader_key */
};
struct etcd_resign_response {
    struct slice header;
};

extern const struct protobuf_message etcd_lock_request_message, etcd_lock_response_message,
    etcd_unlock_request_message, etcd_unlock_response_message, etcd_leader_key_message,
    etcd_campaign_request_message, etcd_campaign_response_message, etcd_proclaim_request_message,
    etcd_proclaim_response_message, etcd_leader_request_message, etcd_leader_response_message,
    etcd_resign_request_message, etcd_resign_response_message;

/* ---- Auth ---- */

enum etcd_permission_type { ETCD_PERMIT_READ, ETCD_PERMIT_WRITE, ETCD_PERMIT_READWRITE };
enum { ETCD_AUTH_LIST = 2 }; /* the users, roles or permissions of a response */

/* All requests of the service share this struct, and all responses the next one. */
struct etcd_auth_request {
    struct slice user, role, password, hashed_password, key, range_end;
    struct slice options; /* user_options */
    struct slice perm;    /* permission */
};
struct etcd_auth_response {
    struct slice header, token;
    uint64_t list, revision;
    bool enabled;
};
struct etcd_user_options {
    bool no_password;
};
struct etcd_permission {
    int64_t type; /* enum etcd_permission_type */
    struct slice key, range_end;
};

extern const struct protobuf_message etcd_user_options_message, etcd_permission_message,
    etcd_auth_empty_request_message, etcd_password_request_message, etcd_user_request_message,
    etcd_user_add_request_message, etcd_user_grant_request_message,
    etcd_user_revoke_request_message, etcd_role_request_message, etcd_role_add_request_message,
    etcd_role_grant_request_message, etcd_role_revoke_request_message,
    etcd_auth_empty_response_message, etcd_auth_status_response_message,
    etcd_token_response_message, etcd_users_response_message, etcd_roles_response_message,
    etcd_permissions_response_message;

#endif
