/*
 * The messages of raftkv.proto as C structs, with their tables for protobuf.h. The node and its
 * clients use the same tables. Nested messages (the items of a page, the members of a cluster)
 * are separate structs, and are not fields of the enclosing one.
 */
#ifndef RAFTKV_NET_RAFTKV_PROTO_H
#define RAFTKV_NET_RAFTKV_PROTO_H

#include "lib/net/protobuf.h"

struct proto_put_request {
    struct slice key, value;
    struct protobuf_optional if_version;
    bool if_absent;
    struct slice client;
    uint64_t seq;
};

struct proto_delete_request {
    struct slice key;
    struct protobuf_optional if_version;
    struct slice client;
    uint64_t seq;
};

struct proto_written {
    uint64_t version, timestamp;
    bool deleted, replayed;
};

struct proto_get_request {
    struct slice key;
    uint64_t consistency, min_index;
};

struct proto_item {
    bool found;
    struct slice key, value;
    uint64_t version, timestamp, index;
};

struct proto_scan_request {
    struct slice prefix, start, end, cursor;
    uint64_t limit, consistency, min_index;
    bool reverse, keys_only;
};

enum { PROTO_PAGE_ITEMS = 1 }; /* the field number of a page's items; the rest follows */
struct proto_page_end {
    struct slice next;
    uint64_t index;
};

struct proto_member {
    struct slice name, id, url, role, state;
    bool reachable;
    uint64_t match;
};

struct proto_cluster {
    struct slice id, leader;
    uint64_t term, commit, applied, fault_tolerance;
};

struct proto_node_info {
    struct slice name, id, version, state, leader;
    uint64_t term, uptime_ms, last, commit, applied, keys;
    bool ready;
};

extern const struct protobuf_message proto_put_request, proto_put_response, proto_get_request,
    proto_get_response, proto_delete_request, proto_delete_response, proto_scan_request, proto_item,
    proto_page_end, proto_member, proto_cluster, proto_node_info;

#endif
