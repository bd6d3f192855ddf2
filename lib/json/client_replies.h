/*
 * Decoders for the replies that format 3 added, as clients read them. They follow the rules of
 * api.h. A decoder that fails leaves nothing to release, and returns ERR_BAD_REQUEST.
 */
#ifndef RAFTKV_JSON_CLIENT_REPLIES_H
#define RAFTKV_JSON_CLIENT_REPLIES_H

#include <stddef.h>
#include <stdint.h>

#include "lib/api/types.h"
#include "lib/base/buf.h"
#include "lib/base/err.h"

/* A number that the reply does not have is 0. */
struct reply_item {
    struct buf key, value;
    bool has_value;
    uint64_t version, timestamp_ms, created, writes, lease;
};
int reply_item_decode(struct slice body, struct reply_item *item, struct err *err);
void reply_item_release(struct reply_item *item);
/* Parses an optional minus sign and decimal digits. */
bool reply_integer(struct slice text, int64_t *out);

int reply_count_decode(struct slice body, uint64_t *count, struct err *err);
/* The reply to a range delete or a revocation. */
int reply_deleted_decode(struct slice body, uint64_t *count, bool *more, uint64_t *version,
                         struct err *err);

/* ---- transactions ---- */

enum reply_op { REPLY_PUT, REPLY_DELETE, REPLY_ADD, REPLY_GET };
extern const char *const reply_op_names[];

struct reply_result {
    enum reply_op op;
    bool existed; /* for a get or delete */
    struct reply_item item;
};
struct reply_txn {
    bool succeeded;
    bool results_gone; /* a late retry, which gets only `succeeded` and `version` */
    uint64_t version;
    struct reply_result *results;
    size_t count;
};
int reply_txn_decode(struct slice body, struct reply_txn *txn, struct err *err);
void reply_txn_release(struct reply_txn *txn);
/* Reads only the version of that reply, without building a tree of the results. */
int reply_txn_version(struct slice body, uint64_t *version, struct err *err);
/* Returns false if the body of POST /txn has no operation but get. */
bool request_txn_writes(struct slice body);
/* Finds a key that the body of POST /txn or POST /batch names. The caller releases `key` in any case. */
bool request_first_key(struct slice body, struct buf *key);

/* The fences and conditions that a precondition_failed error lists. */
struct reply_condition {
    struct buf key;
    uint64_t version; /* the one that was found; 0 if the key was absent */
    bool held, fence;
};
struct reply_found {
    struct reply_condition *conditions;
    size_t count;
};
int reply_found_decode(struct slice body, struct reply_found *found, struct err *err);
void reply_found_release(struct reply_found *found);
bool reply_fence_failed(struct slice body);

/* ---- leases ---- */

int reply_lease_decode(struct slice body, uint64_t *lease, uint64_t *ttl_ms, struct err *err);

struct reply_lease {
    uint64_t id, ttl_ms, remaining_ms;
};
struct reply_lease_key {
    struct buf key;
    uint64_t waiters; /* the length of the key's lock queue */
};
/* A page of GET /leases, or of GET /leases/ID, which has one lease and some of its keys. */
struct reply_leases {
    struct reply_lease *leases;
    size_t count;
    struct reply_lease_key *keys;
    size_t key_count;
    char *next; /* the cursor; NULL on the last page */
};
int reply_leases_decode(struct slice body, struct reply_leases *page, struct err *err);
void reply_leases_release(struct reply_leases *page);

/* ---- watches ---- */

struct reply_event {
    bool deleted, expired;
    struct reply_item item; /* its version is that of the event */
    bool has_before;
    struct reply_item before;
};
/* One line of a watch stream. */
struct reply_events {
    struct reply_event *events; /* all events of one version; none if the line reports progress */
    size_t count;
    bool initial;  /* the events are part of the present state, each with its key's own version */
    uint64_t next; /* where to resume after these events; 0 inside the present state */
    uint64_t index;
    bool ended; /* it is the last line, and `error` says why */
    struct api_error error;
};
int reply_events_decode(struct slice line, struct reply_events *events, struct err *err);
void reply_events_release(struct reply_events *events);

/* A page of GET /mirror/lost. The caller releases `events`, which have versions of their own, and frees
 * `next`, which is NULL on the last page. */
struct reply_lost {
    struct reply_events events;
    bool complete, users_lost;
    char *next;
};
int reply_lost_decode(struct slice body, struct reply_lost *page, struct err *err);

#endif
