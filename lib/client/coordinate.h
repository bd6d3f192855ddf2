/*
 * The client's calls for coordination: transactions, counters, range deletes, leases and locks.
 * They follow the rules of client.h, and are not available with gRPC.
 */
#ifndef RAFTKV_CLIENT_COORDINATE_H
#define RAFTKV_CLIENT_COORDINATE_H

#include "lib/client/client.h"
#include "lib/json/client_replies.h"

/* `body` is the JSON of POST /txn. Sets reply->version and, unless it is NULL, `txn`, which the
 * caller releases after a success. After ERR_PRECONDITION_FAILED, reply_found_decode reads the
 * versions that were found from the reply's body. */
int client_txn(struct client *c, struct slice body, struct client_reply *reply,
               struct reply_txn *txn, struct err *err);
/* The same for a large transaction that writes, and whose results are not needed. It parses neither, so the caller names
 * one of the keys. */
int client_txn_write(struct client *c, struct slice key, struct slice body,
                     struct client_reply *reply, struct err *err);
/* Adds to the decimal integer under `key`. A key that has a lease keeps it, and any other gets one of `ttl_ms` unless that
 * is 0. Sets reply->version, reply->lease and `sum`. */
int client_add(struct client *c, struct slice key, int64_t amount, uint64_t ttl_ms,
               struct client_reply *reply, int64_t *sum, struct err *err);
/* Deletes the first keys of a range in one write; an empty range means all keys. Sets
 * reply->count, reply->more and reply->version. */
int client_delete_range(struct client *c, const struct client_range *range,
                        struct client_reply *reply, struct err *err);

/* How long a key lives. Exactly one field is set. */
struct client_life {
    uint64_t ttl_ms; /* the key gets a lease of its own */
    uint64_t lease;  /* the key ends with this lease */
};
/* Like client_put. Also sets reply->lease. */
int client_put_leased(struct client *c, struct slice key, struct slice value,
                      struct client_life life, enum command_condition condition, uint64_t expected,
                      struct client_reply *reply, struct err *err);

/* These set reply->lease and reply->ttl_ms. The lease lasts until at least reply->sent_us plus its
 * TTL. A lease that has ended gives ERR_LEASE_UNKNOWN. */
int client_lease_grant(struct client *c, uint64_t ttl_ms, struct client_reply *reply,
                       struct err *err);
/* Only keys of a lease's own shard can be attached to it. This grants it in the shard of `key`, and
 * client_lease_grant in that of the first range. */
int client_lease_grant_for(struct client *c, struct slice key, uint64_t ttl_ms,
                           struct client_reply *reply, struct err *err);
int client_lease_renew(struct client *c, uint64_t lease, struct client_reply *reply,
                       struct err *err);
/* Ends a lease and deletes its keys. Sets reply->count, reply->more and reply->version. */
int client_lease_revoke(struct client *c, uint64_t lease, struct client_reply *reply,
                        struct err *err);
/* Fetches one page of the keys of a lease or, if `lease` is 0, of all leases. `cursor` is NULL for
 * the first page. The caller releases `page` after a success. */
int client_leases(struct client *c, uint64_t lease, const char *cursor, struct client_reply *reply,
                  struct reply_leases *page, struct err *err);

#define CLIENT_WAIT_FOREVER UINT64_MAX
/*
 * Takes a lock: creates `key` as soon as it is absent and all earlier waiters have had their turn.
 * Waits up to `wait_ms` in addition to the client's timeout, and then fails with
 * ERR_PRECONDITION_FAILED. If the node fails, the wait continues at another one with the same
 * session, which keeps its place in the queue. One request waits for at most ten minutes; a longer
 * wait then joins the queue again at its end. Once a node has received the request, the wait outlasts
 * any outage.
 *
 * Sets reply->version, which is the fencing token, and reply->lease. After a long wait
 * reply->sent_us says little, so renew the lease before relying on it. To release the lock, delete
 * the key with CONDITION_VERSION.
 */
int client_lock(struct client *c, struct slice key, struct slice value, struct client_life life,
                uint64_t wait_ms, struct client_reply *reply, struct err *err);
/* Call it directly after a client_lock whose outcome is unknown, with the same arguments. Repeats
 * that request in its session without waiting, so that no earlier attempt can take the lock later.
 * After a success the caller holds the lock, and after ERR_PRECONDITION_FAILED or ERR_LEASE_UNKNOWN
 * it does not. After any other error the outcome is still unknown. */
int client_lock_settle(struct client *c, struct slice key, struct slice value,
                       struct client_life life, struct client_reply *reply, struct err *err);

#endif
