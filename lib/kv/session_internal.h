/*
 * Client sessions (§6.3), which ensure that a retried write is applied only once.
 *
 * All sessions are in one list, least recently used first. The list is ordered by `used_index`, and
 * by client among those that one page of a mirror has brought. It is therefore ordered also by `used_ms`, because cluster time never decreases along the log. Both
 * eviction and expiry remove sessions from its head.
 */
#ifndef RAFTKV_KV_SESSION_INTERNAL_H
#define RAFTKV_KV_SESSION_INTERNAL_H

#include <bsd/sys/queue.h>

#include "lib/kv/hash_index_internal.h"
#include "lib/kv/memtable_internal.h"
#include "lib/kv/state.h"

struct live_session {
    struct hash_link link;
    TAILQ_ENTRY(live_session) uses;
    struct session session;
    struct digest counted; /* its contribution to the table's digest; zero if it has none yet */
    uint64_t table;        /* the number of the memtable that last recorded it; 0: none */
    uint32_t record;       /* its position in that memtable */
    /* The session was removed. It stays in the hash index until that memtable is frozen, so that
     * its record there is reused if the client returns. */
    bool gone;
};

TAILQ_HEAD(session_list, live_session);

struct session_table {
    struct hash_index index;
    struct session_list used; /* least recently used first */
    struct session_list gone;
    size_t count; /* the length of `used` */
    size_t max;
    uint64_t ttl_ms;
    raft_index forgotten; /* the highest used_index of the sessions that this entry has removed */
    kv_version forgotten_version; /* a version above the bases of all of those */
    /* The digest of all sessions as of the last freeze of a memtable, or as loaded. */
    struct digest digest;
    uint64_t digest_index; /* the highest used_index that `digest` covers */
};

void sessions_init(struct session_table *t, size_t max, uint64_t ttl_ms);
void sessions_load(struct session_table *t, const struct session *sessions, size_t count);
void sessions_release(struct session_table *t);

struct live_session *sessions_find(const struct session_table *t, struct slice client);

enum { SESSION_NEW_REQUEST = 0, SESSION_REPLAY = 1 };
/* Returns one of the two values above, or ERR_SEQ_OLD, ERR_SEQ_REUSED or ERR_SESSION_UNKNOWN.
 * `known` is NULL for an unknown client. A request that still waits for its lock counts as new. */
int session_judge(const struct live_session *known, uint64_t seq, uint64_t fingerprint);

/* Stores a session, makes it the most recently used, and records it in the memtable. If the
 * table is full, a new session evicts the least recently used ones. `known` is the result of
 * sessions_find for next->client. */
void sessions_put(struct session_table *t, struct memtable *m, struct live_session *known,
                  const struct session *next);
/* Removes the client's session if it has expired at `now_ms`. */
void sessions_expire(struct session_table *t, struct memtable *m, struct slice client,
                     uint64_t now_ms);
void sessions_remove(struct session_table *t, struct memtable *m, struct live_session *live);
void sessions_clear(struct session_table *t, struct memtable *m); /* removes all */
bool session_expired(const struct session_table *t, const struct session *session, uint64_t now_ms);
/* Called when the active memtable is frozen. Updates the digest and frees the removed sessions. */
void sessions_frozen(struct session_table *t);

/* Returns the version of the session's last write, or 0 if it is not known; see shard/shard_session.c. */
kv_version session_base(const struct session *s);

#endif
