/*
 * The columns of the table of operations, whose rows are in operations.c.
 *
 * No enumeration of a column has the value 0, so a row cannot omit a column silently: it must say that the operation
 * has no keys, or stays in its shard. tests/unit/server_operations.c rejects a row that is incomplete or inconsistent.
 * The file that interprets a column has a switch without a default, so the compiler asks for the case of a new value.
 */
#ifndef RAFTKV_SERVER_OPERATIONS_INTERNAL_H
#define RAFTKV_SERVER_OPERATIONS_INTERNAL_H

#include "lib/api/api.h"

/* ---- rights: auth/authorize.c ---- */

/* What the caller needs while authentication is enabled. */
enum rule {
    RULE_OPEN = 1, /* no identity */
    RULE_USER,     /* any identity */
    RULE_MONITOR,
    RULE_METRICS, /* as RULE_MONITOR, but open with --open-health */
    RULE_ADMIN,
    RULE_STATED,   /* what the request states in `needs` */
    RULE_GET,      /* the right to read `key` */
    RULE_SCAN,     /* the right to read the range of `scan` */
    RULE_RANGE,    /* the right to read the span of `range` */
    RULE_WATCH,    /* the right to read the keys of `watch` */
    RULE_WRITE,    /* what its steps need; lib/api/steps.c must be able to build them */
    RULE_SOME_KEY, /* the right to read some key; the state checks the lease or the index */
    RULE_AUTH_READ,
    RULE_AUTH_CHANGE,
};

/* ---- within a cluster: server.c ---- */

/* The arguments whose sizes are checked before the handler runs. These are flags. */
enum operation_limit { LIMITS_KEY = 1 << 0, LIMITS_VALUE = 1 << 1 };

/* The member that executes the operation. */
enum cluster_route {
    ROUTE_HERE = 1, /* the node that received it, unless the handler forwards it */
    ROUTE_LEADER,
    ROUTE_BEST, /* preferably the leader, which knows most; this node if that is unreachable */
};

/* ---- between shards: shard/shard_route.c and shard/shard_codec.c ---- */

/* The shard that executes the operation. */
enum shard_route {
    BY_NOTHING = 1, /* this one, because the operation does not concern keys */
    BY_RECEIVER,    /* this one, because the operation concerns only this shard's keys */
    BY_KEY,         /* the owner of `key`, or of the start of `segment` if that is given */
    BY_BATCH,       /* the owner of the first key in `batch` */
    BY_TXN,         /* the owner of the first key in `txn` */
    BY_SPAN,        /* the owner of the first key in `range` */
    BY_PAGE,        /* the owner of the next key of `scan`; the page ends at its border */
    /* The remaining routes may involve several shards, so they need a walk. */
    BY_RANGE,     /* all owners of the range of `scan` */
    BY_SEGMENT,   /* all shards, each of which answers for one segment at a time */
    BY_LEASE,     /* the one that has `lease` */
    BY_NEW_LEASE, /* the owner of `key`, unless some shard has `lease` already */
    BY_CATALOG,   /* the owner of the first range, which keeps the users and the indexes */
};

/* A walk serves a call by sending requests to several shards in turn. Each value but the first names a function in
 * shard/shard_internal.h. */
enum shard_walk {
    WALK_NONE = 1,
    WALK_COUNT,
    WALK_DELETE_RANGE,
    WALK_LEASE,
    WALK_LEASE_GRANT,
    WALK_LEASE_LIST,
    WALK_LOOKUP,
    WALK_INDEX_LIST,
    WALK_CATALOG_CHANGE,
};

/* The member of the union in struct api_request that is sent. The fields before the union are common to all
 * operations. Other releases decode the same bytes, so the shapes of an existing operation must not change. */
enum argument_shape {
    ARGUMENTS_UNSENT = 1, /* the request is never encoded, and is refused if it arrives */
    ARGUMENTS_COMMON,     /* no member of the union */
    ARGUMENTS_CONDITION,
    ARGUMENTS_BATCH,
    ARGUMENTS_TXN,
    ARGUMENTS_SCAN,
    ARGUMENTS_RANGE,
    ARGUMENTS_INDEX,
    ARGUMENTS_VERSION,
    ARGUMENTS_AUTH_CHANGE,
    ARGUMENTS_SHARD_CHANGE,
};

/* The member of the union in struct api_response that is sent back. */
enum result_shape {
    RESULT_UNSENT = 1,
    RESULT_ITEM,
    RESULT_PAGE, /* `page`, with the rows of a scan */
    RESULT_RAW,  /* `page`, with any bytes; it may be NULL */
    RESULT_WRITTEN,
    RESULT_COUNT,
    RESULT_RANGE,
    RESULT_LEASES,
    RESULT_INDEXES,
    RESULT_AUTH_CHANGE,
    RESULT_SHARDS,
};

/* ---- the audit log: audit/audit_subject.c ---- */

/* What a line lists under "keys". Reads need this too, because their refusals are recorded. */
enum audited_keys {
    KEYS_NONE = 1,
    /* These four list `key` with that action. */
    KEYS_READ,
    KEYS_PUT,
    KEYS_DELETE,
    KEYS_ADD,
    /* These two list the range of `scan`. */
    KEYS_READ_RANGE,
    KEYS_DELETE_RANGE,
    KEYS_READ_SPAN, /* the span of `range` */
    KEYS_BATCH,
    KEYS_TXN,
    KEYS_WATCH,
};

/* The other fields that say what the request concerns. */
enum audited_fields {
    FIELDS_NONE = 1,
    FIELDS_WRITE, /* the lease and the TTL, if any, and the version of the write */
    FIELDS_LEASE,
    FIELDS_INDEX_CHANGE,
    FIELDS_INDEX_NAME,
    FIELDS_LOOKUP,
    FIELDS_PATH, /* `key`, as the path of an HTTP request */
    FIELDS_AUTH_READ,
    FIELDS_AUTH_CHANGE,
    FIELDS_MEMBER_CHANGE,
    FIELDS_SHARD_CHANGE,
    FIELDS_MIRROR_CHANGE,
    FIELDS_BACKUP,
    FIELDS_LOG,
    FIELDS_ARCHIVE,
    FIELDS_FAULT,
    FIELDS_FAULT_ID,
};

/* ---- the table ---- */

struct member;
struct server;

/* A row gives the columns up to `route` by position, so it cannot skip those for which 0 is a valid value. */
struct operation {
    const char *name; /* the value of "op" in the metrics and in the audit log */
    unsigned access;  /* enum api_access */
    enum rule rule;
    unsigned limits; /* enum operation_limit */
    bool measured;   /* its latency and errors are reported in the metrics */
    enum cluster_route route;
    /* Exactly one of the handlers is set. It must end the call, now or later. */
    void (*serve)(struct server *s, struct api_call *call);
    void (*serve_member)(struct member *me, struct api_call *call);
    struct {
        enum shard_route route;
        enum shard_walk walk;
        enum argument_shape arguments;
        enum result_shape result;
    } shard;
    struct {
        enum audited_keys keys;
        enum audited_fields fields;
    } audit;
};

extern const struct operation operations[API_OPS];
/* Returns the operation by which a request is authorized, routed, served, measured and audited. */
enum api_op operation_of(const struct api_request *q);

#endif
