/* Decides whether a change would take away the administrators' best remaining way to log in. */
#include <sys/param.h>

#include "lib/kv/auth/auth.h"

/* The ways in which an administrator can log in, from the worst to the best. The state cannot know
 * whether a user has a certificate, unless the change is made with that certificate. */
enum way_in { NO_ADMINISTRATOR, PERHAPS_A_CERTIFICATE, EXPIRING_TOKEN, LASTING };

/* A change that names no user or token. */
static const struct auth_change no_change = {.action = AUTH_ENABLE};

bool auth_may_lock_out(const struct auth_change *c)
{
    return c->action == AUTH_USER_REMOVE || c->action == AUTH_TOKEN_REVOKE ||
           (c->action == AUTH_USER_PASSWORD && c->secret.len == 0) ||
           (c->action == AUTH_USER_REVOKE &&
            slice_compare(c->role, slice_str(AUTH_ADMIN_NAME)) == 0);
}

static bool is_administrator(const struct auth_user *u)
{
    for (uint32_t i = 0; i < u->role_count; i++)
        if (u->roles[i] == AUTH_ROLE_ADMIN)
            return true;
    return false;
}

/* Returns the best way in that a user has after the change. A login does not count, because it ends
 * with the password. */
static enum way_in way_of(const struct auth_user *u, struct identity who,
                          const struct auth_change *c, uint64_t wall_ms)
{
    const bool is_named = slice_compare(c->user, slice_str(u->name)) == 0;
    if (!is_administrator(u) || (is_named && c->action != AUTH_USER_PASSWORD))
        return NO_ADMINISTRATOR;
    const bool by_certificate =
        who.credential == 0 && (who.user == AUTH_MEMBER || who.user == u->id);
    if (by_certificate || (u->password_version > 0 && !is_named))
        return LASTING;
    enum way_in way = PERHAPS_A_CERTIFICATE;
    for (const struct auth_token *t = nullptr; (t = auth_next_token(u, t)) != nullptr;) {
        if (t->login || t->id == c->number)
            continue;
        if (t->expires_ms == 0)
            return LASTING;
        if (t->expires_ms > wall_ms)
            way = EXPIRING_TOKEN;
    }
    return way;
}

static enum way_in best_way_after(const struct auth *a, struct identity who,
                                  const struct auth_change *c, uint64_t wall_ms)
{
    enum way_in best = NO_ADMINISTRATOR;
    for (const struct auth_user *u = auth_next_user(a, nullptr); u && best < LASTING;
         u = auth_next_user(a, u)) {
        const enum way_in way = way_of(u, who, c, wall_ms);
        best = MAX(best, way);
    }
    return best;
}

bool auth_has_administrator(const struct auth *a)
{
    return best_way_after(a, (struct identity){}, &no_change, 0) > NO_ADMINISTRATOR;
}

bool auth_locks_out(const struct auth *a, struct identity who, const struct auth_change *c,
                    uint64_t wall_ms)
{
    return auth_enabled(a) && auth_may_lock_out(c) &&
           best_way_after(a, who, c, wall_ms) < best_way_after(a, who, &no_change, wall_ms);
}
