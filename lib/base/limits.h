/*
 * The limits that several layers share, with static assertions for the relations between them. A
 * limit is checked where input arrives (a request, a message or a file), and later code relies
 * on it. raftkv-limits(7) lists the limits that clients can reach.
 */
#ifndef RAFTKV_BASE_LIMITS_H
#define RAFTKV_BASE_LIMITS_H

enum {
    LIMIT_KEY_BYTES = 4096,                      /* a key, which must not be empty */
    LIMIT_VALUE_BYTES_DEFAULT = 1 << 20,         /* the default of --max-value-size */
    LIMIT_VALUE_BYTES_CEILING = 16 << 20,        /* the maximum of --max-value-size */
    LIMIT_NAME_BYTES = 64,                       /* a member's name */
    LIMIT_ZONE_BYTES = 32,                       /* the name of a zone */
    LIMIT_URL_BYTES = 255,                       /* a member's address */
    LIMIT_BATCH_WRITES = 1024,                   /* operations in one batch */
    LIMIT_BATCH_BYTES = 2 << 20,                 /* keys and values of a batch */
    LIMIT_ENTRY_BYTES = (16 << 20) + (64 << 10), /* payload of a log entry */
    /* The history takes at most this part of the space that writes could use. */
    LIMIT_HISTORY_SHARE = 8,
    LIMIT_LOG_LINE_BYTES = 4096,     /* one log line; longer ones are truncated */
    LIMIT_LOG_QUEUE_BYTES = 1 << 20, /* lines queued for the logging thread */
    /* an option's name, from which its environment variable is derived */
    LIMIT_OPT_NAME_BYTES = 64,
};

/* lib/kv: what one entry may do in format 4. These numbers belong to the meaning of the log. */
enum {
    LIMIT_BULK_ROWS = 4000000,          /* deleted keys, and their rows in leases and indexes */
    LIMIT_BULK_MEMORY_BYTES = 64 << 20, /* their packed names, and the journal of a mirror */
    LIMIT_BULK_SIZE_BYTES = 512 << 20,  /* their size, as the history counts it */
    LIMIT_SPAN_ROWS = 2000000,          /* the keys that ranges and comparisons pass */
    LIMIT_SPAN_BYTES = 1 << 30,         /* their names, and the values that are needed */
    LIMIT_RETURNED_BYTES = 30 << 20,    /* the rows in the results */
    LIMIT_RETURNED_ROW_BYTES = 128,     /* what each of those counts besides its key and value */
};

/* lib/kv: a long transaction, which needs format 6. Only its entry may exceed LIMIT_ENTRY_BYTES. */
enum {
    LIMIT_LONG_STEPS = 131072,            /* the maximum of --max-txn-ops */
    LIMIT_LONG_REQUEST_BYTES = 100 << 20, /* the maximum of --max-request-bytes */
    LIMIT_LONG_ENTRY_BYTES = 125 << 20,   /* a step is larger than the operation that it encodes */
};

/* lib/store */
enum {
    /* compaction may delete at least this many log rows along with each write */
    LIMIT_COMPACT_ROWS_MIN = 64,
    LIMIT_COMPACT_ROWS_MAX = 512,   /* log rows that an idle disk thread deletes at a time */
    LIMIT_COMPACT_BYTES = 16 << 20, /* log bytes deleted before a write is retried on a full disk */
    LIMIT_LOG_CACHE_KIB = 4096,     /* page cache of raft.db */
    /* granularity of the map from log indexes to bytes that is built at startup */
    LIMIT_LOG_MARK_BYTES = 4 << 20,
    LIMIT_WRITER_CACHE_KIB = 65536, /* page cache of the connection that writes kv.db */
    LIMIT_READER_CACHE_KIB = 65536, /* page cache of the connection that reads kv.db */
    LIMIT_HELPER_CACHE_KIB = 2048,  /* page cache for making or verifying a snapshot */
    LIMIT_MEMBERSHIP_BYTES = 65536, /* an encoded membership */
};

/* lib/client, raftkv-ctl */
enum {
    LIMIT_ENDPOINTS = 64,                 /* in --endpoints */
    LIMIT_CLIENT_REPLY_BYTES = 128 << 20, /* body of a reply */
    LIMIT_CLIENT_SILENT_ROUNDS = 3,       /* rounds over the endpoints while none answers */
    LIMIT_CLIENT_BACKOFF_MIN_MS = 25,     /* the first pause between attempts, which then doubles */
    LIMIT_CLIENT_BACKOFF_MAX_MS = 800,    /* the longest pause between attempts */
};

/* lib/json */
enum {
    LIMIT_JSON_DEPTH = 16,              /* nesting depth of parsed JSON */
    LIMIT_CURSOR_BYTES = 17408,         /* text of a scan's cursor: three keys in base64 */
    LIMIT_PAGE_ITEMS = 10000,           /* items of a scan page */
    LIMIT_PEER_HEAD_BYTES = 2048,       /* a peer message without its entries */
    LIMIT_PEER_HELLO_BYTES = 16 * 1024, /* a node's description of itself and its members */
};

/* lib/net */
enum {
    LIMIT_QUERY_BYTES = 26 << 10, /* a query string: a cursor or two keys, and a few parameters */
    LIMIT_QUERY_NAME_BYTES = 64,
    LIMIT_HTTP_HEAD_BYTES = 32 << 10,   /* the request line and the headers together */
    LIMIT_HTTP_STREAM_BYTES = 64 << 10, /* unsent output at which a stream accepts no more */
    /* in a request; generous, because proxies add headers */
    LIMIT_HTTP_HEADERS = 100,
    /* the most that is allocated for a body before it arrives */
    LIMIT_HTTP_BODY_STEP_BYTES = 64 << 10,
    LIMIT_HTTP_MEMBER_STEP_BYTES = 2 << 20, /* the same on a member's connection */
    /* members' bodies handled in one loop iteration; further large ones wait for the next */
    LIMIT_HTTP_ITERATION_BYTES = 256 << 10,
    /* the requests that one server holds for clients; members have the same amount again */
    LIMIT_HTTP_BODIES_BYTES = 256 << 20,
    LIMIT_HTTP_REPLIES_BYTES = 256 << 20, /* large replies that clients have not read yet */
    LIMIT_HTTP_PACE_BYTES = 64 << 10,     /* progress that restarts the timeout of a body */
    /* each such amount that a client has buffered extends a reply's timeout once */
    LIMIT_HTTP_AHEAD_BYTES = 1 << 20,
    LIMIT_HTTP_DRAIN_BYTES = 32 << 20, /* input that is read and discarded after a refusal */
    LIMIT_HTTP_LINGER_MS = 2000,       /* the longest time for which that is done */
    LIMIT_HTTP_ACCEPTS = 64,           /* connections accepted in one loop iteration */
    LIMIT_HTTP_MEMBERS = 128,          /* connection slots reserved for members */
    /* overflow slots, in which a connection waits until its first request is classified */
    LIMIT_HTTP_DOOR = 128,
    LIMIT_HTTP_DOOR_MS = 1000, /* the time that such a connection has for sending its headers */
    /* connections that may be open in addition to those of clients */
    LIMIT_HTTP_SPARE_CONNECTIONS = LIMIT_HTTP_MEMBERS + LIMIT_HTTP_DOOR + LIMIT_HTTP_ACCEPTS,
    LIMIT_HTTP_BACKLOG = 4096,
    /* A connection that has been idle for longer is not reused, because servers close theirs. */
    LIMIT_HTTP_CLIENT_IDLE_S = 15,
    LIMIT_HTTP_CLIENT_KEPT = 2048,   /* idle connections kept open, to all hosts */
    LIMIT_HTTP_CLIENT_UNUSED = 1024, /* libcurl handles kept for reuse */
    LIMIT_PEER_APPENDS = 8,          /* appends in flight to one peer, each on its own connection */
    LIMIT_PEER_INFLIGHT = 24,        /* messages of all kinds in flight to one peer */
    LIMIT_PEER_REPLY_BYTES = 64 << 10,
    LIMIT_PEER_MESSAGE_BYTES = 32 << 20, /* one append; fits the largest entry in base64 */
    /* an append with a long transaction, which is never sent in base64 */
    LIMIT_PEER_LONG_MESSAGE_BYTES = LIMIT_LONG_ENTRY_BYTES + (2 << 20),
    LIMIT_PEER_REFUSED = 256,      /* unsent messages whose failure is not reported yet */
    LIMIT_PEER_CONNECTIONS = 1024, /* to one peer, for forwarding and snapshots */
};

static_assert(LIMIT_KEY_BYTES >= 1, "a key has at least one byte");
static_assert(LIMIT_VALUE_BYTES_DEFAULT <= LIMIT_VALUE_BYTES_CEILING, "default within the ceiling");
static_assert(LIMIT_VALUE_BYTES_CEILING + LIMIT_KEY_BYTES + 4096 <= LIMIT_ENTRY_BYTES,
              "an entry holds the largest key and value");
static_assert(LIMIT_BATCH_BYTES + LIMIT_BATCH_WRITES * 16 + 4096 <= LIMIT_ENTRY_BYTES,
              "an entry holds the largest batch");
static_assert(LIMIT_LOG_LINE_BYTES * 16 <= LIMIT_LOG_QUEUE_BYTES, "the queue holds many lines");
static_assert(LIMIT_CLIENT_REPLY_BYTES / 6 > LIMIT_VALUE_BYTES_CEILING + LIMIT_KEY_BYTES + 4096,
              "a page of the largest item fits, a byte escaped as six");
static_assert(LIMIT_COMPACT_ROWS_MIN <= LIMIT_COMPACT_ROWS_MAX, "bounds in order");
static_assert(3 * LIMIT_KEY_BYTES + 8192 <= LIMIT_HTTP_HEAD_BYTES,
              "the longest key, with each byte escaped, must leave space for headers");
static_assert(LIMIT_QUERY_BYTES + 6144 <= LIMIT_HTTP_HEAD_BYTES,
              "the longest query must leave space for headers");
static_assert(LIMIT_PEER_MESSAGE_BYTES * LIMIT_PEER_APPENDS <= LIMIT_HTTP_BODIES_BYTES,
              "a leader's appends in flight must fit the limit on request bodies");
static_assert(LIMIT_CURSOR_BYTES + 512 <= LIMIT_QUERY_BYTES,
              "the longest cursor fits into a query, with limit, consistency and timeout");
static_assert(2 * 3 * LIMIT_KEY_BYTES + 512 <= LIMIT_QUERY_BYTES,
              "the two bounds of a scan, with each byte escaped, fit into a query");
static_assert(LIMIT_ENTRY_BYTES / 3 * 4 + LIMIT_PEER_HEAD_BYTES < LIMIT_PEER_MESSAGE_BYTES,
              "an append holds the largest entry");
static_assert(LIMIT_PEER_APPENDS < LIMIT_PEER_INFLIGHT, "heartbeats find a connection");
static_assert(LIMIT_PEER_CONNECTIONS < LIMIT_HTTP_CLIENT_KEPT, "those to the leader are kept");

#endif
