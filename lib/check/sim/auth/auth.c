/*
 * The changes that clients make to users, roles and tokens, and the identities under which they write.
 *
 * Clients look at the model, so that most changes succeed and most credentials are valid. They keep
 * an identity for a while, also after it has been revoked.
 */
#include "lib/check/sim/auth/auth.h"

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_TOKENS = 8,         /* beyond so many, clients revoke tokens instead of adding them */
    SIM_SETUP_CHANGES = 20, /* the first changes come quickly, and only build up */
    SIM_SETUP_SHARE = 700,
    SIM_LEASE_SHARE = 300,
};

/* ---- encoding ---- */

struct slice sim_user_name(uint32_t user)
{
    static const char *const names[SIM_USERS] = {AUTH_ADMIN_NAME, "u", "u1", "\303\251"};
    return slice_str(names[user]);
}

struct slice sim_role_name(uint32_t role)
{
    static const char *const names[SIM_ROLES] = {AUTH_ADMIN_NAME, "r", "r1", "u"};
    return slice_str(names[role]);
}

struct span sim_right_span(const struct sim *s, uint32_t span)
{
    return (struct span){sim_key(s->plan.spans[span].key), sim_key(s->plan.spans[span].end)};
}

static bool is_about_right(enum auth_action action)
{
    return action >= AUTH_ROLE_GRANT && action <= AUTH_ROLE_REVOKE;
}

void sim_auth_encode(const struct sim *s, const struct sim_auth_change *c, struct buf *steps)
{
    static const char hash[AUTH_TOKEN_BYTES + 1] = "the hash of a password, or token";
    const enum auth_action a = c->action;
    struct auth_change change = {.action = a};
    bool may_have_secret = a == AUTH_ENABLE || a == AUTH_USER_ADD || a == AUTH_USER_PASSWORD;
    if ((a >= AUTH_USER_ADD && a <= AUTH_USER_REVOKE) || a == AUTH_TOKEN_ADD)
        change.user = sim_user_name(c->user);
    if (a >= AUTH_USER_GRANT && a <= AUTH_ROLE_REVOKE)
        change.role = sim_role_name(c->role);
    if (is_about_right(a)) {
        change.span = sim_right_span(s, c->span);
        change.access = c->access;
    }
    if (a == AUTH_TOKEN_ADD || a == AUTH_LOGIN || (may_have_secret && c->secret))
        change.secret = slice_str(hash);
    if (a == AUTH_TOKEN_REVOKE)
        change.number = c->token;
    int code = auth_change_append(steps, &change);
    ASSERT(code == 0);
}

/* ---- identities ---- */

static const struct sim_rules *present(const struct sim *s)
{
    return sim_rules_at(s, s->model.applied);
}

/* Picks one of the tokens that live, or returns NULL. `*count` is their number. */
static const struct sim_token *any_token(struct sim *s, uint32_t *count)
{
    const struct sim_auth *all = &s->model.auth;
    const struct sim_token *pick = nullptr;
    *count = 0;
    for (size_t i = 0; i < all->token_count; i++)
        if (all->tokens[i].until == UINT64_MAX && prng_below(&s->users, ++*count) == 0)
            pick = &all->tokens[i];
    return pick;
}

static struct identity any_identity(struct sim *s)
{
    uint32_t count;
    const struct sim_user *u = &present(s)->users[prng_below(&s->users, SIM_USERS)];
    const struct sim_token *t = any_token(s, &count);
    uint64_t how = prng_below(&s->users, 16);
    if (how == 0)
        return (struct identity){};
    if (how == 1 || (u->id == 0 && !t))
        return (struct identity){.user = AUTH_MEMBER};
    if (how == 2 && t && u->id != 0) /* the token may be another user's */
        return (struct identity){u->id, t->id};
    if ((how < 9 || u->id == 0) && t)
        return (struct identity){t->user, t->id};
    return (struct identity){u->id, how < 13 ? u->password : 0};
}

/* Progress is guaranteed only to a member. */
void sim_draw_identity(struct sim *s, struct sim_client *c, struct sim_record *r)
{
    if (!sim_has(s, SIM_WITH_USERS))
        return;
    if (s->calm || s->only_writes || c->number == SIM_PROBE)
        c->who = (struct identity){.user = AUTH_MEMBER};
    else if (prng_chance(&s->users, 1, c->denied || c->who.user <= AUTH_MEMBER ? 3 : 16))
        c->who = any_identity(s);
    c->denied = false;
    r->who = c->who;
}

uint32_t sim_draw_session_name(struct sim *s, uint32_t session, uint64_t user)
{
    const struct sim_model *m = &s->model;
    if (user <= AUTH_MEMBER)
        return session;
    uint32_t other = s->clients[1 + prng_below(&s->users, s->plan.clients)].session;
    uint32_t name = other > 0 ? m->sessions[other].name : session;
    for (uint32_t i = name; i < session; i++)
        if (m->sessions[i].name == name && m->sessions[i].user == user)
            return session;
    if (name != session)
        MARK(CLIENT_ID_SHARED);
    return name;
}

/* ---- changes ---- */

static enum auth_action any_action(struct sim *s, bool builds)
{
    static const enum auth_action building[] = {AUTH_ENABLE,     AUTH_USER_GRANT, AUTH_USER_GRANT,
                                                AUTH_ROLE_GRANT, AUTH_ROLE_GRANT, AUTH_TOKEN_ADD};
    if (builds)
        return building[prng_below(&s->users, sizeof(building) / sizeof(building[0]))];
    return (enum auth_action)sim_draw(&s->users, AUTH_ENABLE, AUTH_ACTIONS - 1 - AUTH_ENABLE);
}

/* Turns a change that builds up into the one that it needs first. */
static void prepare(const struct sim_rules *now, struct sim_auth_change *c)
{
    if ((c->action == AUTH_USER_GRANT || c->action == AUTH_TOKEN_ADD) &&
        now->users[c->user].id == 0)
        c->action = AUTH_USER_ADD;
    else if (c->action != AUTH_ENABLE && now->roles[c->role].id == 0)
        c->action = AUTH_ROLE_ADD;
    else if (c->action == AUTH_ENABLE && now->enabled)
        c->action = AUTH_ROLE_GRANT;
}

static void draw_change(struct sim *s, struct sim_record *r, bool early)
{
    struct prng *g = &s->users;
    uint32_t tokens;
    struct sim_step step = sim_step_of(TXN_THEN, TXN_AUTH, SIM_NO_KEY);
    struct sim_auth_change *c = &step.change;
    const struct sim_token *t = any_token(s, &tokens);
    bool builds = early || prng_chance(g, 1, 2);
    c->action = any_action(s, builds);
    c->user = (uint8_t)(early ? sim_draw(g, 1, SIM_USERS - 2) : prng_below(g, SIM_USERS));
    c->role = (uint8_t)(prng_chance(g, 1, 16) ? 0 : sim_draw(g, 1, SIM_ROLES - 2));
    c->span = (uint8_t)(prng_chance(g, 1, 16) ? 0 : sim_draw(g, 1, SIM_SPANS - 2));
    c->access = (uint8_t)sim_min(sim_draw(g, AUTH_READ, 3), AUTH_READ | AUTH_WRITE);
    c->secret = prng_chance(g, 3, 4);
    c->token = t && prng_chance(g, 7, 8) ? t->id : present(s)->since;
    if (early && !present(s)->enabled)
        c->action = AUTH_ENABLE;
    if (builds)
        prepare(present(s), c);
    if (tokens >= SIM_TOKENS && (c->action == AUTH_TOKEN_ADD || c->action == AUTH_LOGIN))
        c->action = AUTH_TOKEN_REVOKE;
    bool own = c->action == AUTH_LOGIN || c->action == AUTH_TOKEN_REVOKE;
    if (s->calm || prng_chance(g, own ? 1 : 7, 8))
        r->who = (struct identity){.user = AUTH_MEMBER};
    sim_txn_set(s, r, &step, 1);
}

/* A member attaches any key to a lease, so that users who renew it often have rights to only some. */
static void draw_shared_lease(struct sim *s, struct sim_record *r)
{
    struct sim_step step = sim_step_of(TXN_THEN, TXN_RENEW, SIM_NO_KEY);
    step.lease = sim_draw_lease(s);
    if (prng_chance(&s->users, 1, 2)) {
        step.kind = TXN_PUT;
        step.key = r->key;
        r->who = (struct identity){.user = AUTH_MEMBER};
        r->value_bytes = sizeof(uint64_t);
    }
    sim_txn_set(s, r, &step, 1);
}

bool sim_draw_auth(struct sim *s, struct sim_record *r)
{
    bool early = s->model.auth.count < SIM_SETUP_CHANGES;
    if (!sim_has(s, SIM_WITH_USERS) || s->only_writes)
        return false;
    if (sim_chance(&s->users, early ? SIM_SETUP_SHARE : s->plan.auth_share))
        draw_change(s, r, early);
    else if (s->model.leases.count > 0 && sim_chance(&s->users, SIM_LEASE_SHARE))
        draw_shared_lease(s, r);
    return r->txn != nullptr;
}
