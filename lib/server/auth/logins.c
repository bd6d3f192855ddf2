/* The last use of each login; see logins_internal.h. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/server/auth/logins_internal.h"

struct login_use {
    uint64_t token, used_ms;
};

/* Returns the position at which the token is, or belongs. */
static size_t position_of(const struct logins *l, uint64_t token)
{
    size_t low = 0, high = l->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (l->uses[middle].token < token)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* A token that is forgotten here stays invalid, because it was made before its last use. */
static void make_room(struct logins *l, const struct auth *auth, uint64_t ttl_ms, uint64_t now_ms)
{
    size_t kept = 0;
    for (size_t i = 0; i < l->count; i++)
        if (l->uses[i].used_ms + ttl_ms > now_ms && auth_token(auth, l->uses[i].token))
            l->uses[kept++] = l->uses[i];
    l->count = kept;
    l->space = 2 * kept + 16;
    l->uses = mem_realloc(l->uses, l->space * sizeof(l->uses[0]));
}

bool logins_use(struct logins *l, const struct auth *auth, const struct auth_token *t,
                uint64_t ttl_ms, uint64_t now_ms)
{
    if (l->count == l->space)
        make_room(l, auth, ttl_ms, now_ms);
    size_t at = position_of(l, t->id);
    bool known = at < l->count && l->uses[at].token == t->id;
    if ((known ? l->uses[at].used_ms : t->created_ms) + ttl_ms <= now_ms)
        return false;
    if (!known)
        memmove(l->uses + at + 1, l->uses + at, (l->count++ - at) * sizeof(l->uses[0]));
    l->uses[at] = (struct login_use){t->id, now_ms};
    return true;
}

void logins_release(struct logins *l)
{
    mem_free(l->uses);
}

void logins_bind(const uint8_t *key, uint8_t hash[AUTH_TOKEN_BYTES])
{
    if (key)
        secret_keyed_hash(key, hash, AUTH_TOKEN_BYTES, hash);
}
