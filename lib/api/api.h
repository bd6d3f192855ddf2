/*
 * Typed requests and responses: the interface between the protocol front ends and the server.
 *
 * A front end decodes a request into a `struct api_call` and passes it to server_submit(). The server
 * answers through the call's responder, which encodes the response. Apart from `struct
 * api_row_encoder`, everything runs on the loop's thread.
 */
#ifndef RAFTKV_API_API_H
#define RAFTKV_API_API_H

#include "lib/api/caller.h"
#include "lib/api/log_page.h"
#include "lib/api/types.h"
#include "lib/base/history_point.h"
#include "lib/kv/index/index.h"
#include "lib/kv/txn/txn.h"

/* Each operation has a row in lib/server/operations.c. The numbers travel between shards. */
enum api_op {
    API_GET = 0,
    API_PUT = 1,
    API_DELETE = 2,
    API_SCAN = 3,
    API_BATCH = 4,
    API_COUNT = 5,        /* the arguments of a scan, without cursor, limits and digest */
    API_RANGE = 6,        /* `range`, and the consistency of `read` */
    API_TXN = 7,          /* with `read`, if it only reads */
    API_ADD = 8,          /* key, addend, condition, and a lease or a TTL */
    API_DELETE_RANGE = 9, /* prefix, start and end of `scan` */
    API_LOCK = 10,        /* a put with CONDITION_ABSENT, a lease or a TTL, and wait_ms */
    API_COMPACT = 11,     /* version; see TXN_COMPACT */
    API_ADVANCE = 12,     /* version; see TXN_ADVANCE */
    /* ttl_ms, lease if the client chooses the id, and optionally key as its home */
    API_LEASE_GRANT = 13,
    API_LEASE_RENEW = 14,  /* lease */
    API_LEASE_REVOKE = 15, /* lease */
    API_LEASE_LIST = 16,   /* `read`, and cursor and limit of `scan` */
    API_LEASE_SHOW = 17,   /* the same, and lease */
    API_INDEX_CREATE = 18, /* index; the response's `first` is as index_create_append describes */
    API_INDEX_DROP = 19,   /* index.name */
    API_INDEX_LIST = 20,   /* `read`, and index.name, which is empty for all indexes */
    API_LOOKUP = 21,       /* what the server calls an API_SCAN or API_COUNT that uses an index */
    API_COMMAND = 22,      /* between members: a transaction in the form of the log */
    API_CLOCK = 23,        /* between members: the leader's cluster time */
    API_WATCH = 24,
    /* It only authorizes its caller for `needs`, on behalf of a route that is not an operation. */
    API_ADMIT = 25,
    API_AUTH_READ = 26,   /* auth_read; it is linearizable */
    API_AUTH_CHANGE = 27, /* auth_change; a login has the user's password as its credentials */
    API_MIRROR_STATUS = 28,
    API_MIRROR_CHANGE = 29, /* mirror; the response is that of API_MIRROR_STATUS */
    /* between clusters: `value` and the response's `page` are mirror messages */
    API_MIRROR_EXCHANGE = 30,
    API_MIRROR_LOST = 31, /* cursor and limit of `scan`; it is linearizable */
    API_SHARDS = 32,
    API_SHARD_CHANGE = 33, /* shard_change; the response is that of API_SHARDS */
    /* between shards: `value` and the response's `page` are shard messages */
    API_SHARD_EXCHANGE = 34,
    API_SHARD_CALL = 35, /* between shards: a request and a response, as in shard_codec.h */
    /* These are sent only within API_SHARD_CALL. */
    API_SHARD_SYNC = 36, /* version: it fails with ERR_MOVING unless the shard has that catalog */
    /* lease: the response's `page` is its home, or NULL if the shard does not have it */
    API_LEASE_FIND = 37,
    API_UPGRADE = 38,
    API_STATUS = 39,
    API_MEMBERS = 40,
    API_ETCD_URLS = 41, /* the members as this node knows them, with their etcd URLs, in `status` */
    API_NODE = 42,
    API_LEADER = 43,
    API_READY = 44,
    API_READY_WATCH = 45,
    API_HEALTH = 46,
    API_METRICS = 47,
    API_MEMBER_ADD = 48,
    API_MEMBER_REMOVE = 49,
    API_MEMBER_PROMOTE = 50,
    API_MEMBER_REPLACE = 51,
    API_LEADER_TRANSFER = 52,
    API_LEADER_PREFER = 53, /* zone and force of `change` */
    API_BACKUP_READ = 54,
    API_BACKUP_END = 55,
    API_FAULT_LIST = 56,
    API_FAULT_ADD = 57,
    API_FAULT_REMOVE = 58,
    API_FAULT_CLEAR = 59,
    /* between members: the writes in `value`, as in bundle_codec.h. The leader responds with `page`, which the link
     * passes on as `results`. */
    API_BUNDLE = 60,
    API_EXPORT = 61,     /* flow, read.consistency; a stream of the state as a snapshot of etcd */
    API_HASH = 62,       /* version, or 0 for the present one */
    API_DEFRAGMENT = 63, /* it ends when this node's files have shrunk */
    API_LOG_READ = 64,   /* log; the response's `page` is for log_page_decode */
    API_WRITERS = 65,
    API_ARCHIVES = 66,
    API_ARCHIVE_WITHDRAW = 67, /* log.archive */
    API_OPS
};

/* Flags that say what a request does, and in which states a node admits it. */
enum api_access {
    API_READS = 0,
    API_WRITES = 1 << 0,         /* it changes something, so its errors state an outcome */
    API_BEFORE_CLUSTER = 1 << 1, /* admitted before the node belongs to a cluster */
    API_WHILE_PAUSED = 1 << 2,   /* admitted while an injected fault pauses the node */
    API_NEEDS_FAULTS = 1 << 3,   /* admitted only with --enable-faults */
    API_OPEN_HEALTH = 1 << 4,    /* with --open-health, admitted without a client certificate */
    API_FENCED = 1 << 5,         /* it may have fences */
    API_MEMBERS_ONLY = 1 << 6,   /* admitted only from another member */
    API_BEFORE_SWITCH = 1 << 7,  /* admitted while the state's format is too old to be served */
};

/* ---- requests ---- */

/* Makes a write idempotent. Sequence number 0 means that the write has no session. */
struct api_session {
    char client[COMMAND_CLIENT_BYTES + 1];
    uint64_t seq;
    bool has_since; /* as in struct command; it is ignored unless the sequence number is 1 */
    kv_version since;
};

/* The write applies only while the key has this version. Version 0 means that it is absent. */
struct api_fence {
    struct slice key;
    kv_version version;
};

enum api_consistency {
    API_CONSISTENCY_DEFAULT = 0,
    API_LINEARIZABLE = 1,
    API_READ_LEASE = 2,
    API_STALE = 3
};

struct api_read_options {
    enum api_consistency consistency;
    kv_version min_index;
    uint64_t max_stale_ms; /* 0: no bound */
    bool monotonic;        /* even a stale read is not behind any version of server_shows */
    bool no_snapshot;      /* scan, lookup: each page shows the present; excludes `has_at` */
    bool has_at;           /* get, scan, count: read the state as of `at` */
    /* A version, or a HISTORY_POINT_TIME, for which each shard finds its own version. */
    uint64_t at;
};
#define API_AT_NOW UINT64_MAX /* as `at`: the present version, which a scan's cursor then keeps */

/* Returns whether the read names a version, which has a meaning in only one shard. */
static inline bool api_reads_version(const struct api_read_options *read)
{
    return read->has_at && history_point_is_version(read->at);
}

enum api_choice { API_UNSET = 0, API_NO = 1, API_YES = 2 };

/* Arguments that are given together with a cursor must agree with it. */
struct api_scan {
    struct slice prefix, start, end, cursor; /* data is NULL if not given */
    enum api_choice reverse, keys_only;
    uint64_t limit, max_bytes; /* 0: the default */
    bool digest;               /* return the sum of the rows' digests instead of the rows */
    bool without_keys;         /* API_LEASE_SHOW: list none, and so need no right to them */
    bool allow_diverged;       /* a node whose state has diverged answers too */
    /* All keys that have this character after the prefix, and agree up to it, become one row: a folder. Its key
     * ends with the delimiter, and its other fields are 0. Data is NULL if it is not given. */
    struct slice delimiter;
    /* A lookup names an index instead of a range, and may have bounds as in struct index_query. For
     * both, data is NULL if they are not given. The cursor of a lookup is sufficient by itself. */
    struct slice index;
    struct slice bounds[INDEX_BOUNDS];
};

struct api_change_request {
    struct slice member; /* the name or id of the member that it concerns; may be empty */
    const struct api_member_request *node; /* the node that is added */
    struct slice zone;                     /* a valid name, or empty to prefer none */
    uint64_t format;                       /* API_UPGRADE */
    bool force;
};

enum api_auth_subject {
    API_AUTH_STATUS, /* whether authentication is enabled, and who the caller is */
    API_AUTH_USERS,
    API_AUTH_USER, /* `name` */
    API_AUTH_ROLES,
    API_AUTH_ROLE,   /* `name` */
    API_AUTH_TOKENS, /* those of the user `name`, or all if that is empty */
};

/* A request that spans shards is served in segments, each by the owner of a border. */
struct api_segment {
    bool given;
    struct slice start; /* a read fails with ERR_WRONG_SHARD unless the shard owns this key */
};

/* Lets a front end say that it can take the event that it has declined, or that its client has gone.
 * The handler sets this while it serves the call. `wake` never calls the responder itself. */
struct api_flow {
    void (*wake)(void *self); /* may be NULL */
    void *self;
};

struct api_fault;
struct api_watch;

/* The memory that a request points to must stay valid until it is answered, because it may be forwarded,
 * or may wait for the check of its credentials. Only the keys of a watch are an exception. */
struct api_request {
    enum api_op op;
    uint64_t received_us;
    uint64_t timeout_ms; /* 0: API_TIMEOUT_DEFAULT_MS */
    struct api_caller caller;
    bool redirect; /* name the leader instead of forwarding the request to it */
    bool timings;  /* report the duration of each stage */
    /* The call came through etcd's API, so etcd's rules apply. For example, a value may have
     * API_ETCD_BYTES whatever --max-value-size says, and a TTL may be as long as
     * LEASE_TTL_CEILING_MS. */
    bool via_etcd;
    struct api_session session;
    struct api_read_options read;
    struct api_segment segment;
    struct slice key, value;
    /* The server checks the ranges of these arguments, and how they are combined. */
    const struct api_fence *fences;
    size_t fence_count;
    uint64_t lease, ttl_ms; /* 0: none */
    uint64_t wait_ms;       /* lock; 0: try once */
    int64_t addend;
    union {
        struct {
            enum command_condition kind;
            uint64_t version;
        } condition; /* put, delete, add, lock */
        /* Conditions, and the operations get, put, delete and add. Only the order within each part
         * matters. An else branch without operations is one step of the kind TXN_NOTHING. */
        struct {
            const struct txn_step *steps;
            size_t count;
            /* Instead of `steps`: any transaction, already encoded. If txn_check refuses it, the
             * call ends with that function's error. It must stay valid until the call ends. */
            struct slice encoded;
        } txn;
        struct range_query range;
        kv_version version;
        unsigned needs; /* for API_ADMIT: 0, AUTH_MONITOR or AUTH_ADMIN */
        struct {
            enum api_auth_subject subject;
            struct slice name;
        } auth_read;
        /* The server makes the change's secret: it hashes the password, or creates a token. */
        struct {
            struct auth_change change;
            struct slice password; /* data is NULL if the user is to have none */
            bool with_admin;       /* AUTH_ENABLE: create the user admin and a token */
        } auth_change;
        struct {
            const struct command *command; /* its session is replaced by `session` */
            enum api_op counted_as;        /* in the metrics */
        } command;
        struct {
            struct slice writes; /* as in struct command */
            uint32_t count;
        } batch;
        struct api_scan scan;
        struct index_definition index;
        /* One of the steps that an operator asks for. MIRROR_SEAL stands for the whole switch: it is answered
         * when the partner has opened, or when the switch has failed. */
        struct mirror_step mirror;
        /* One of the steps that an operator asks for. The server adds `self` and `own_urls`. */
        struct shard_step shard_change;
        struct api_watch *watch; /* see watch.h */
        struct api_flow *flow;
        struct api_change_request change; /* membership changes, leadership transfer */
        bool primary;                     /* readiness: the cluster must also own its keys */
        uint64_t partner_format; /* an exchange: the sender's data format; 0 if it does not say */
        raft_index digest_at;    /* for API_NODE; 0: the last flush */
        struct {
            raft_index index;
            bool piece;
            uint64_t offset;
        } backup;
        struct log_query log;
        const struct api_clients *clients; /* for API_BUNDLE, in the order of its writes */
        const struct api_fault *fault;     /* for API_FAULT_ADD */
        uint64_t fault_id;                 /* for API_FAULT_REMOVE */
    };
};

/* Returns whether the text can identify a session's client. */
bool api_client_valid(struct slice client);

/* ---- responses ---- */

/* All pointers are borrowed for the duration of the callback. The callback may take over the
 * memory of a `struct buf`. */
struct api_response {
    const struct api_error *error;     /* NULL: success or a redirect */
    const char *redirect;              /* the leader's URL, or NULL */
    kv_version index;                  /* the version that the response reflects */
    bool replayed;                     /* it is the stored result of an earlier attempt */
    const struct api_timings *timings; /* NULL unless they were requested and are known */
    /* These accompany `written` if the write was a transaction, as is everything but a put, delete
     * or batch without a lease or fence. For API_TXN, written->existed says whether the conditions
     * held. For a delete or batch, `written` has the same meaning with and without a fence. */
    struct slice results;           /* see txn_result_next */
    const struct txn_result *first; /* the first of them, decoded; NULL if there is none */
    /* For a segment: the border at which the next one starts. It is empty after the last. */
    struct slice segment_end;
    bool results_gone; /* only the outcome, version and timestamp are known */
    /* For a shard's call: the cause of the error in `page`, whose encoding has no field for it. */
    int cause;
    union {
        struct {
            uint64_t version, timestamp_ms;
            uint64_t created, writes, lease; /* as in struct row */
            struct buf *encoded;             /* encoded by the call's row encoder */
        } item;                              /* get */
        struct buf *page;                    /* scan; encoded by the call's row encoder */
        const struct apply_result *written;  /* all writes of keys and leases */
        uint64_t count;
        /* For a range of the past, `index` is the present version. */
        struct {
            struct buf *rows; /* each encoded by page_row of the call's row encoder */
            uint64_t count;   /* of all keys in the span */
            bool more;        /* the limit has cut the rows */
        } range;
        /* API_ADMIT, API_AUTH_READ. The user or role that the request names exists. The front end must show
         * only the request's subject, and never a hash. */
        const struct auth *auth;
        struct {
            kv_version version;
            uint64_t token_id;
            const char *token; /* NULL unless it has created one */
        } auth_change;
        /* If the request names an index, the list has exactly that one. */
        struct {
            const struct index *list;
            size_t count;
        } indexes;
        const struct api_leases *leases; /* list, show */
        uint64_t cluster_time_ms;        /* clock; 0: not known */
        const struct api_status *status; /* status, members, changes, leadership transfer */
        const struct api_mirror *mirror;
        const struct api_lost *lost;
        const struct api_shards *shards;
        const struct api_node *node;
        const struct api_leader *leader;
        const struct api_readiness *readiness;
        const struct api_health *health;
        const struct api_writers *writers;   /* see writers.h */
        const struct api_archives *archives; /* see archives.h */
        struct {
            const struct api_sample *samples;
            size_t count;
        } metrics;
        struct {
            raft_index index;
            bool ready;
            uint64_t bytes;
            struct buf *piece; /* NULL unless a piece was requested */
        } backup;
        struct {
            struct slice bytes;
            uint64_t left; /* after these */
        } exported;        /* an event of API_EXPORT */
        struct {
            uint32_t crc;
            kv_version at, compacted; /* `compacted` is 0 if the history is complete */
        } hash;
        struct {
            const struct api_fault *list;
            size_t count;
        } faults;
    };
};

struct event;

struct api_page_end {
    const char *next; /* the cursor; NULL at the end of the range */
    kv_version index;
    struct digest digest; /* of the rows, if the scan asked for a digest */
    uint64_t rows;
};

/* Delivers the rows of a read. The functions run on the state machine's thread, where a row is valid
 * only briefly, and may still run after the call has timed out. They therefore keep no state, and
 * append to a buffer that the server owns. Each returns 0 or an error code. */
struct api_row_encoder {
    int (*item)(const struct row *row, struct buf *out); /* get; NULL: the bare value */
    int (*page_begin)(struct buf *out);                  /* may be NULL */
    int (*page_row)(struct buf *out, const struct row *row, bool keys_only, bool first);
    int (*page_end)(const struct api_page_end *end, struct buf *out);
    int (*page_event)(struct buf *out, const struct event *event, bool first); /* lost writes */
};

struct api_call;
struct inner_call;

struct api_responder {
    /* Ends the call. It is called exactly once, possibly from within server_submit(). Returns
     * false if the client got a refusal instead, because too many replies are waiting to be
     * read. */
    bool (*done)(struct api_call *call, const struct api_response *response);
    /* Delivers one event of a stream. Returns false if the client is too slow to take it now. */
    bool (*event)(struct api_call *call, const struct api_response *event);
    /* Returns whether the client has cancelled the call or disconnected. */
    bool (*gone)(const struct api_call *call);
    /* Optional. Returns whether the client has closed its side of the connection. Over HTTP/1, that
     * is the only sign that a client has given up. */
    bool (*ended)(const struct api_call *call);
};

typedef void api_finisher(void *server, struct api_call *call, struct api_response *response);

/* The progress of a call's authorization, which belongs to lib/server/auth/guard.c. */
struct api_guard {
    bool asked, current; /* the node has tried to catch up with the leader, and has succeeded */
    bool passed;         /* the call is being served */
    bool reads;          /* no entry of the log will check it */
    bool verified;       /* `verdict` is that on the token, or on `password_version` */
    int verdict;
    kv_version password_version;
    uint64_t changes;        /* the number of changes to rights before it passed */
    void *copies;            /* of the keys of a watch */
    struct inner_call *wait; /* while it waits for the leader or for its password */
};

/* A front end embeds this in its own record of a request, which it frees in `done`. */
struct api_call {
    struct api_request request;
    const struct api_responder *responder;
    const struct api_row_encoder *rows; /* for get and scan */

    /* Set by the server, which sees each response before the responder does. */
    /* The outcome that a refusal reports. It is unknown once an attempt may have taken effect. */
    enum outcome refused_outcome;
    bool decoded; /* the request has its arguments; see server_reject */
    bool routed;  /* the router of shards has taken it over */
    api_finisher *finish;
    void *server;
    struct api_guard guard;
};

/* ---- for handlers: each of these ends the call ---- */

/* If the index is 0, the node's applied index is used. */
void api_finish(struct api_call *call, struct api_response *response);
void api_finish_error(struct api_call *call, const struct api_error *e);
/* These report that the request had no effect. */
void api_refuse_err(struct api_call *call, const struct err *err);
/* Refuses it with the code, cause and message of another call's error. */
void api_refuse_as(struct api_call *call, const struct api_error *e);
[[gnu::format(printf, 3, 4)]] void api_refuse(struct api_call *call, int code, const char *fmt,
                                              ...);

#endif
