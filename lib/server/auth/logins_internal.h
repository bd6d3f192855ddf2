/*
 * The logins that this node has seen in use. As in etcd, the time of a login begins again with each use, and each member
 * counts it by itself.
 *
 * A login is *evicted* when a later one takes its place in its user's ring. For etcd's API that is no reason to end it, so
 * this node keeps its own copy. The other members do not know it any more, and its calls therefore name the password with
 * which it was made as their credential. A new password and the removal of the user thus still end it everywhere.
 */
#ifndef RAFTKV_SERVER_LOGINS_INTERNAL_H
#define RAFTKV_SERVER_LOGINS_INTERNAL_H

#include "lib/kv/auth/auth.h"
#include "lib/kv/state.h"

struct login {
    struct auth_token token;
    /* The version of the password with which the login was made, or 0 once the login counts as
     * revoked. */
    kv_version password;
    uint64_t used_ms;
    uint32_t streams; /* that hold the login; it is kept while there are any */
};

/* The logins that are in use. A zeroed struct is empty. Its size is bounded by the numbers of
 * tokens and of streams. */
struct logins {
    struct login *list; /* sorted by token */
    size_t count, space;
    /* What logins_follow has last seen. */
    kv_version auth_version;
    uint64_t revocations;
    bool counted; /* the header has counted all revocations */
};

/* Returns NULL if the login is not known. The result is valid until the next logins_use. */
struct login *logins_find(const struct logins *l, uint64_t token);
/* The same, but only for a login that has left `auth` without being revoked. */
const struct login *logins_evicted(const struct logins *l, const struct auth *auth, uint64_t token);
/* Records the use of a valid login. Others that have been unused for `ttl_ms` may be forgotten. */
struct login *logins_use(struct logins *l, const struct auth *auth, const struct auth_token *t,
                         uint64_t ttl_ms, uint64_t now_ms);
/* Takes note of the next revocations, as in struct machine_apply. */
void logins_revoke(struct logins *l, struct slice ids);
/* Takes note of further revocations. Call it after each change of `auth`, with the header of the same state. */
void logins_follow(struct logins *l, const struct auth *auth, const struct state_header *h);
void logins_release(struct logins *l);

/* Turns the hash of a login's token into the one that is stored. With a key, the token matches that only at members that
 * have the same key. `key` may be NULL. */
void logins_bind(const uint8_t *key, uint8_t hash[AUTH_TOKEN_BYTES]);

#endif
