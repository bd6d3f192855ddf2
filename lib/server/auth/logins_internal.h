/*
 * When this node has last seen each login, for etcd's --auth-token-ttl. As in etcd, that time begins again
 * with each use, and each member counts it by itself. A token's own expiry is replicated, and still applies.
 */
#ifndef RAFTKV_SERVER_LOGINS_INTERNAL_H
#define RAFTKV_SERVER_LOGINS_INTERNAL_H

#include "lib/kv/auth/auth.h"

/* A zeroed struct is empty. Its size is bounded by the number of tokens. */
struct logins {
    struct login_use *uses; /* sorted by token */
    size_t count, space;
};

/* Records a use of the token and returns true, unless it has been neither made nor used within `ttl_ms`. */
bool logins_use(struct logins *l, const struct auth *auth, const struct auth_token *t,
                uint64_t ttl_ms, uint64_t now_ms);
void logins_release(struct logins *l);

/* Turns the hash of a login's token into the one that is stored. With a key, the token matches that only at members that
 * have the same key. `key` may be NULL. */
void logins_bind(const uint8_t *key, uint8_t hash[AUTH_TOKEN_BYTES]);

#endif
