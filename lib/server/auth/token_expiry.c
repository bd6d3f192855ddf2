/* Warns of users whose last token is about to expire, by the rule for certificates. A token that has expired causes no
 * warning, because that is how a temporary access is meant to end. */
#include "lib/server/auth/token_expiry_internal.h"

#include <inttypes.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/net/tls/tls.h"

enum { WARNINGS_MAX = 8 };

/* Returns the user's valid token that lasts longest, if even that expires soon. Logins do not count, because clients repeat
 * them. */
static const struct auth_token *last_token_due(const struct auth_user *u)
{
    const struct auth_token *last = nullptr;
    for (const struct auth_token *t = nullptr; (t = auth_next_token(u, t)) != nullptr;) {
        if (t->login)
            continue;
        if (t->expires_ms == 0)
            return nullptr;
        if (!last || t->expires_ms > last->expires_ms)
            last = t;
    }
    if (!last || last->expires_ms <= clock_wall_ms())
        return nullptr;
    const struct tls_validity v = {.from_s = (int64_t)(last->created_ms / 1000),
                                   .until_s = (int64_t)(last->expires_ms / 1000)};
    return gate_expires_soon(&v) ? last : nullptr;
}

/* Advances `*u`, which is NULL at first, to the next user whose last token expires soon, and
 * returns that token. */
static const struct auth_token *next_due(const struct server *s, const struct auth_user **u)
{
    const struct auth *auth = member_auth(s->member);
    while (auth_enabled(auth) && (*u = auth_next_user(auth, *u)) != nullptr) {
        const struct auth_token *t = last_token_due(*u);
        if (t)
            return t;
    }
    return nullptr;
}

unsigned token_expiry_count(const struct server *s)
{
    unsigned count = 0;
    for (const struct auth_user *u = nullptr; next_due(s, &u);)
        count++;
    return count;
}

/* A member is not told the names of users: a node that runs doctor asks as a member, and shows that
 * report to all its viewers. */
void token_expiry_describe(const struct server *s, const struct api_caller *caller,
                           struct problems *problems)
{
    const bool named =
        !caller->member && auth_check(member_auth(s->member), caller->who, AUTH_ADMIN) == 0;
    const struct auth_user *u = nullptr;
    const struct auth_token *t;
    char when[TLS_TIME_BYTES];
    for (unsigned count = 0; count < WARNINGS_MAX && (t = next_due(s, &u)) != nullptr; count++)
        problems_add(problems, PROBLEM_WARNING, CAUSE_TOKEN_EXPIRING, nullptr,
                     "the token %" PRIu64 " expires at %s, and is the last one of %s%s", t->id,
                     tls_time((int64_t)(t->expires_ms / 1000), when),
                     named ? "the user " : "its user", named ? u->name : "");
}
