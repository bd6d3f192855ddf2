/* The logins that are in use at this node; see logins_internal.h. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/server/auth/logins_internal.h"

/* The most evicted logins that are kept although no stream holds them. Those that were used last
 * are kept. */
enum { EVICTED_MAX = 65536 };

/* Returns the position at which the token is, or belongs. */
static size_t position_of(const struct logins *l, uint64_t token)
{
    size_t low = 0, high = l->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (l->list[middle].token.id < token)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct login *logins_find(const struct logins *l, uint64_t token)
{
    size_t at = position_of(l, token);
    return at < l->count && l->list[at].token.id == token ? &l->list[at] : nullptr;
}

static bool is_revoked(const struct login *login, const struct auth *auth)
{
    const struct auth_user *u = auth_user(auth, login->token.user);
    return !u || login->password == 0 || login->password != u->password_version;
}

const struct login *logins_evicted(const struct logins *l, const struct auth *auth, uint64_t token)
{
    const struct login *login = auth_token(auth, token) ? nullptr : logins_find(l, token);
    return login && !is_revoked(login, auth) ? login : nullptr;
}

/* Forgets the logins without streams that were last used by `expired_ms`, or by `evicted_ms` if they are evicted. Those stay
 * invalid, because a login is made before its last use. Returns how many evicted ones without streams remain. */
static size_t forget_unused(struct logins *l, const struct auth *auth, uint64_t expired_ms,
                            uint64_t evicted_ms)
{
    size_t kept = 0, evicted = 0;
    for (size_t i = 0; i < l->count; i++) {
        const struct login *login = &l->list[i];
        const bool gone = !auth_token(auth, login->token.id);
        if (login->streams == 0 &&
            (login->used_ms <= (gone ? evicted_ms : expired_ms) || is_revoked(login, auth)))
            continue;
        evicted += gone && login->streams == 0;
        l->list[kept++] = *login;
    }
    l->count = kept;
    return evicted;
}

static void make_room(struct logins *l, const struct auth *auth, uint64_t ttl_ms, uint64_t now_ms)
{
    uint64_t age_ms = ttl_ms < now_ms ? ttl_ms : now_ms;
    const uint64_t expired_ms = now_ms - age_ms;
    while (forget_unused(l, auth, expired_ms, now_ms - age_ms) > EVICTED_MAX && age_ms > 0)
        age_ms /= 2;
    l->space = 2 * l->count + 16;
    l->list = mem_realloc(l->list, l->space * sizeof(l->list[0]));
}

/* Setting a password ends the user's logins, so one that is still in the ring was made with the present password.
 * A stream may use a login whose time is over, which does not make it valid again. */
struct login *logins_use(struct logins *l, const struct auth *auth, const struct auth_token *t,
                         uint64_t ttl_ms, uint64_t now_ms)
{
    struct login *login = logins_find(l, t->id);
    if (!login) {
        if (l->count == l->space)
            make_room(l, auth, ttl_ms, now_ms);
        const size_t at = position_of(l, t->id);
        login = &l->list[at];
        memmove(login + 1, login, (l->count++ - at) * sizeof(*login));
        *login = (struct login){.token = *t,
                                .password = auth_user(auth, t->user)->password_version,
                                .used_ms = t->created_ms};
    }
    if (now_ms < login->used_ms || now_ms - login->used_ms < ttl_ms)
        login->used_ms = now_ms;
    return login;
}

/* Returns whether the header counts all revocations of logins. A shard and a standby copy their
 * users from another cluster, without its header. */
static bool counts_revocations(const struct state_header *h)
{
    return state_has(h, FEATURE_REVOKED_LOGINS) && h->shard_revision == 0 &&
           mirror_owns(h->mirror_role);
}

static void end_login(struct logins *l, uint64_t token)
{
    struct login *login = logins_find(l, token);
    if (login)
        login->password = 0;
}

void logins_revoke(struct logins *l, struct slice ids)
{
    for (uint64_t id, at = 0; at < ids.len; at += sizeof(id), l->revocations++) {
        memcpy(&id, ids.data + at, sizeof(id));
        end_login(l, id);
    }
}

/* The rows do not show why a login has left them. The header names the last one that was revoked. If that is not enough to
 * tell, every login that has left counts as revoked. */
void logins_follow(struct logins *l, const struct auth *auth, const struct state_header *h)
{
    const uint64_t revocations = h->login_revocations - l->revocations;
    const bool counted = counts_revocations(h);
    const bool in_doubt =
        counted && l->counted ? revocations > 1 : auth_version(auth) != l->auth_version;
    if (revocations > 0)
        end_login(l, h->revoked_login);
    for (size_t i = 0; in_doubt && i < l->count; i++)
        if (!auth_token(auth, l->list[i].token.id))
            l->list[i].password = 0;
    l->auth_version = auth_version(auth);
    l->revocations = h->login_revocations;
    l->counted = counted;
}

void logins_release(struct logins *l)
{
    mem_free(l->list);
}

void logins_bind(const uint8_t *key, uint8_t hash[AUTH_TOKEN_BYTES])
{
    if (key)
        secret_keyed_hash(key, hash, AUTH_TOKEN_BYTES, hash);
}
