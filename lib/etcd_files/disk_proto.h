/*
 * The messages that etcd has only in its files; those of its API are in lib/net/grpc/etcd_proto.h. The table
 * of `struct disk_record` is `disk_record_message`, and so on. Fields that conversion does not need are left
 * out. All strings are decoded as bytes, because etcd does not check their encoding.
 */
#ifndef RAFTKV_ETCD_FILES_DISK_PROTO_H
#define RAFTKV_ETCD_FILES_DISK_PROTO_H

#include "lib/net/grpc/etcd_proto.h"

static inline bool disk_decode(struct slice in, const struct protobuf_message *m, void *out)
{
    return protobuf_decode(in, m, out, nullptr) == 0;
}

static inline bool disk_is(struct slice bytes, const char *text)
{
    return slice_compare(bytes, slice_str(text)) == 0;
}

/* ---- the WAL and .snap files ---- */

enum disk_record_type { DISK_IDS = 1, DISK_ENTRY, DISK_HARD_STATE, DISK_CRC, DISK_MARKER };
struct disk_record {
    uint64_t type, crc;
    struct slice data;
};
struct disk_ids {
    uint64_t member, cluster;
};
enum { DISK_ENTRY_NORMAL = 0, DISK_ENTRY_CHANGE = 1 };
struct disk_entry {
    uint64_t type, term, index;
    struct slice data;
};
struct disk_hard_state {
    uint64_t term, vote, commit;
};
struct disk_marker { /* of a snapshot */
    uint64_t index, term;
};
struct disk_snap_file {
    uint64_t crc;
    struct slice data; /* snapshot */
};
struct disk_snapshot {
    struct slice store; /* the v2 store as JSON */
    struct slice head;  /* snapshot_head */
};
enum { DISK_CONFIGURATION_VOTERS = 1, DISK_CONFIGURATION_LEARNERS = 2 };
struct disk_snapshot_head {
    struct slice configuration;
    uint64_t index, term;
};
enum disk_change_type { DISK_ADD, DISK_REMOVE, DISK_UPDATE, DISK_ADD_LEARNER };
struct disk_change {
    uint64_t type, member;
    struct slice context; /* the member as JSON */
};
struct disk_v2_request {
    struct slice method, path, value;
};
/* Parses a member's id in a key or a path, where it is hexadecimal without leading zeros. */
bool disk_parse_id(struct slice name, uint64_t *id);

/* ---- InternalRaftRequest, which has a header and one of these fields ---- */

enum disk_request_field {
    DISK_REQUEST_ID = 1,
    DISK_V2 = 2,
    DISK_RANGE = 3,
    DISK_PUT = 4,
    DISK_DELETE_RANGE = 5,
    DISK_TXN = 6,
    DISK_COMPACTION = 7,
    DISK_LEASE_GRANT = 8,
    DISK_LEASE_REVOKE = 9,
    DISK_ALARM = 10,
    DISK_LEASE_CHECKPOINT = 11,
    DISK_HEADER = 100,
    DISK_AUTH_ENABLE = 1000,
    DISK_AUTH_DISABLE = 1011,
    DISK_AUTHENTICATE = 1012,
    DISK_AUTH_STATUS = 1013,
    DISK_USER_ADD = 1100,
    DISK_USER_DELETE = 1101,
    DISK_USER_GET = 1102,
    DISK_USER_PASSWORD = 1103,
    DISK_USER_GRANT = 1104,
    DISK_USER_REVOKE = 1105,
    DISK_USER_LIST = 1106,
    DISK_ROLE_LIST = 1107,
    DISK_ROLE_ADD = 1200,
    DISK_ROLE_DELETE = 1201,
    DISK_ROLE_GET = 1202,
    DISK_ROLE_GRANT = 1203,
    DISK_ROLE_REVOKE = 1204,
    DISK_CLUSTER_VERSION = 1300,
    DISK_MEMBER_ATTRIBUTES = 1301,
    DISK_DOWNGRADE = 1302,
    DISK_DOWNGRADE_TEST = 9900,
};
struct disk_header {
    uint64_t id;
    struct slice user;
    uint64_t auth_revision;
};
struct disk_request {
    uint32_t field; /* enum disk_request_field, or any other number */
    struct slice body;
    struct disk_header header;
};
/* Returns false if the entry is malformed. A bare request of the v2 API becomes DISK_V2. */
bool disk_request_decode(struct slice entry, struct disk_request *out);

struct disk_cluster_version {
    struct slice version;
};

/* The body of DISK_MEMBER_ATTRIBUTES. */
enum { DISK_ATTRIBUTES_NAME = 1, DISK_ATTRIBUTES_CLIENT_URLS = 2 };
struct disk_publication {
    uint64_t member;
    struct slice attributes;
};

/* The requests that change users and roles have only fields of this wire type. */
struct disk_auth_request {
    struct slice name, second, third, fourth;
};

/* ---- the database ---- */

struct disk_lease {
    int64_t id, ttl;
};
enum { DISK_USER_ROLES = 3, DISK_ROLE_PERMISSIONS = 2 };
struct disk_user {
    struct slice name, password, options;
};
struct disk_role {
    struct slice name;
};

extern const struct protobuf_message disk_record_message, disk_ids_message, disk_entry_message,
    disk_hard_state_message, disk_marker_message, disk_snap_file_message, disk_snapshot_message,
    disk_snapshot_head_message, disk_change_message, disk_v2_request_message, disk_header_message,
    disk_cluster_version_message, disk_publication_message, disk_auth_request_message,
    disk_lease_message, disk_user_message, disk_role_message;

#endif
