/*
 * The model of users, roles and tokens.
 *
 * It compares no keys. A range is a set of places: place 2k is key number k, and place 2k + 1 stands for
 * all keys between that one and the next. A user may use a range if each of its places is in a right.
 */
#include <string.h>

#include "lib/check/sim/sim_internal.h"

enum { READ_WRITE = AUTH_READ | AUTH_WRITE, ADMIN_ROLE = 1 << 0 };

static const struct sim_rules first_rules = {.roles = {{.id = AUTH_ROLE_ADMIN}}};

static const struct sim_rules *rules_after(const struct sim *s, size_t changes)
{
    return changes > 0 ? &s->model.auth.rules[changes - 1] : &first_rules;
}

const struct sim_rules *sim_rules_at(const struct sim *s, raft_index index)
{
    return rules_after(s, index > 0 ? s->model.after[index].auth_changes : 0);
}

bool sim_token_lives(const struct sim_token *t, const struct sim_rules *rules)
{
    return t->id <= rules->since && rules->since < t->until;
}

static struct sim_token *token_of(const struct sim *s, const struct sim_rules *rules, uint64_t id)
{
    const struct sim_auth *all = &s->model.auth;
    for (size_t i = all->token_count; i > 0; i--)
        if (all->tokens[i - 1].id == id && sim_token_lives(&all->tokens[i - 1], rules))
            return &all->tokens[i - 1];
    return nullptr;
}

/* ---- places ---- */

static bool has_gap_after(uint32_t key)
{
    const struct slice a = sim_key(key), b = sim_key(key + 1);
    return b.len != a.len + 1 || b.data[a.len] != 0 || memcmp(a.data, b.data, a.len) != 0;
}

/* A span without keys needs the right to its first one. */
static uint64_t places_of(struct sim_span span)
{
    uint64_t places = UINT64_C(1) << 2 * span.key;
    uint32_t end = span.end == SIM_NO_KEY ? 0 : span.end == 0 ? SIM_KEYS_MAX : span.end;
    for (uint32_t key = span.key; key < end; key++)
        places |= (has_gap_after(key) ? UINT64_C(3) : 1) << 2 * key;
    return places;
}

/* ---- decisions ---- */

struct sender {
    int status; /* 0, or ERR_UNAUTHENTICATED */
    bool admin;
    uint64_t reads, writes; /* sets of places */
};

static struct sender sender_of(const struct sim *s, const struct sim_rules *rules,
                               struct identity who)
{
    struct sender x = {.admin = !rules->enabled || who.user == AUTH_MEMBER};
    const struct sim_user *u = nullptr;
    if (x.admin)
        return x;
    for (uint32_t i = 0; i < SIM_USERS; i++)
        u = who.user != 0 && rules->users[i].id == who.user ? &rules->users[i] : u;
    const struct sim_token *t = token_of(s, rules, who.credential);
    if (!u || (who.credential != 0 && who.credential != u->password && (!t || t->user != u->id))) {
        x.status = ERR_UNAUTHENTICATED;
        return x;
    }
    x.admin = u->roles & ADMIN_ROLE;
    for (uint32_t span = 0; span < SIM_SPANS; span++) {
        unsigned access = 0;
        for (uint32_t role = 0; role < SIM_ROLES; role++)
            access |= u->roles >> role & 1 ? rules->roles[role].access[span] : 0U;
        x.reads |= access & AUTH_READ ? places_of(s->plan.spans[span]) : 0;
        x.writes |= access & AUTH_WRITE ? places_of(s->plan.spans[span]) : 0;
    }
    return x;
}

static bool has(const struct sender *x, unsigned access, uint32_t key, uint32_t end)
{
    const uint64_t places = places_of((struct sim_span){key, end});
    return !(access & AUTH_READ && places & ~x->reads) &&
           !(access & AUTH_WRITE && places & ~x->writes);
}

static int verdict(const struct sender *x, bool allowed)
{
    return x->status != 0 ? x->status : x->admin || allowed ? 0 : ERR_FORBIDDEN;
}

int sim_may_use(const struct sim *s, const struct sim_rules *rules, struct identity who,
                unsigned access, struct sim_span span)
{
    const struct sender x = sender_of(s, rules, who);
    return verdict(&x, has(&x, access, span.key, span.end));
}

static bool is_own_change(const struct sim *s, const struct sim_rules *rules, struct identity who,
                          const struct sim_auth_change *c)
{
    const struct sim_token *t = token_of(s, rules, c->token);
    return c->action == AUTH_LOGIN || (c->action == AUTH_TOKEN_REVOKE && t && t->user == who.user);
}

static bool may_step(const struct sender *x, const struct sim_step *step)
{
    const uint32_t end = sim_step_has_span(step) ? step->end : SIM_NO_KEY;
    switch (step->kind) {
    case TXN_PUT:
    case TXN_DELETE:
    case TXN_CLEAR:
        return has(x, step->flags & TXN_FORMER ? READ_WRITE : AUTH_WRITE, step->key, end);
    case TXN_ADD: return has(x, READ_WRITE, step->key, end);
    case TXN_DELETE_RANGE:
        return has(x, AUTH_WRITE, step->key % SIM_NO_KEY, step->end % SIM_NO_KEY);
    case TXN_GRANT:
    case TXN_RENEW:
    case TXN_REVOKE: return x->writes != 0;
    case TXN_NOTHING:
    case TXN_NESTED: return true;
    case TXN_KEEP_PLACES:
    case TXN_ALARM:
    case TXN_COMPACT:
    case TXN_ADVANCE:
    case TXN_INDEX:
    case TXN_AUTH: return false;
    default: return has(x, AUTH_READ, step->key, end);
    }
}

int sim_may_write(const struct sim *s, const struct sim_rules *rules, const struct sim_record *r)
{
    if (!rules->enabled || r->kind == SIM_UPGRADE || r->kind == SIM_PREFER ||
        sim_kind_is_step(r->kind))
        return 0;
    const struct sender x = sender_of(s, rules, r->who);
    bool allowed = true;
    if (r->kind != SIM_TXN) {
        for (uint32_t i = 0; i < sim_max(r->span, 1); i++)
            allowed &= has(&x, r->condition != CONDITION_NONE ? READ_WRITE : AUTH_WRITE, r->key + i,
                           SIM_NO_KEY);
        return verdict(&x, allowed);
    }
    for (const struct sim_step *step = r->txn->steps; step < r->txn->steps + r->txn->count; step++)
        allowed &= may_step(&x, step) ||
                   (step->kind == TXN_AUTH && is_own_change(s, rules, r->who, &step->change));
    return verdict(&x, allowed);
}

static bool may_use_lease(struct sim *s, const struct sender *x, uint64_t user, uint64_t id)
{
    const struct sim_lease *l = sim_model_lease(s, id);
    bool has_keys = false, allowed = true;
    for (uint32_t key = 0; l && key < SIM_KEYS_MAX; key++) {
        bool attached = sim_model_version(s, key, UINT64_MAX).lease == id;
        has_keys |= attached;
        allowed &= !attached || has(x, AUTH_WRITE, key, SIM_NO_KEY);
    }
    if (!allowed)
        MARK(LEASE_KEY_DENIED);
    return has_keys ? allowed : !l || l->owner == 0 || l->owner == user;
}

int sim_model_admit(struct sim *s, const struct sim_record *r)
{
    const struct sim_rules *rules = rules_after(s, s->model.auth.count);
    const struct sender x = sender_of(s, rules, r->who);
    int status = sim_may_write(s, rules, r);
    s->model.entry.who = r->who;
    s->model.entry.owner = x.admin ? 0 : r->who.user;
    if (status != 0 && r->kind == SIM_PUT && r->condition == CONDITION_NONE && r->session == 0)
        MARK(PLAIN_PUT_DENIED);
    if (status != 0 && r->applied > 0)
        MARK(RETRY_DENIED);
    return status;
}

bool sim_model_may_use_leases(struct sim *s, const struct sim_record *r)
{
    const struct sender x = sender_of(s, rules_after(s, s->model.auth.count), r->who);
    for (uint32_t i = 0; !x.admin && r->kind == SIM_TXN && i < r->txn->count; i++) {
        const struct sim_step *step = &r->txn->steps[i];
        if (step->kind != TXN_GRANT && !may_use_lease(s, &x, r->who.user, step->lease))
            return false;
    }
    return true;
}

/* ---- changes ---- */

static enum auth_refusal refusal_of_user(const struct sim_rules *now,
                                         const struct sim_auth_change *c)
{
    const struct sim_user *u = &now->users[c->user];
    if (c->action == AUTH_USER_ADD)
        return u->id != 0 ? AUTH_USER_EXISTS : 0;
    if (u->id == 0)
        return AUTH_NO_USER;
    if (c->action == AUTH_USER_GRANT && now->roles[c->role].id == 0)
        return AUTH_NO_ROLE;
    return c->action == AUTH_USER_REVOKE && !(u->roles >> c->role & 1) ? AUTH_ROLE_NOT_GRANTED : 0;
}

static enum auth_refusal refusal_of_role(const struct sim_rules *now,
                                         const struct sim_auth_change *c)
{
    const struct sim_role *role = &now->roles[c->role];
    if (c->action == AUTH_ROLE_ADD)
        return role->id != 0 ? AUTH_ROLE_EXISTS : 0;
    if (role->id == 0 || c->role == 0)
        return role->id == 0 ? AUTH_NO_ROLE : AUTH_BUILT_IN;
    return c->action == AUTH_ROLE_REVOKE && !(role->access[c->span] & c->access)
               ? AUTH_RIGHT_NOT_GRANTED
               : 0;
}

/* Returns 0 if there is no administrator after the change, 2 if one is known to get in, and otherwise 1. The model's tokens do
 * not expire. */
static int standing_after(const struct sim *s, const struct sim_rules *now,
                          const struct sim_auth_change *c)
{
    const struct identity who = s->model.entry.who;
    const struct sim_auth *all = &s->model.auth;
    const bool demotes =
        c->action == AUTH_USER_REMOVE || (c->action == AUTH_USER_REVOKE && c->role == 0);
    const bool clears = c->action == AUTH_USER_PASSWORD && !c->secret;
    int standing = 0;
    for (uint32_t i = 0; i < SIM_USERS; i++) {
        const struct sim_user *u = &now->users[i];
        if (!(u->roles & ADMIN_ROLE) || (demotes && i == c->user))
            continue;
        standing = 1;
        if ((u->password != 0 && !(clears && i == c->user)) || who.user == AUTH_MEMBER ||
            (who.user == u->id && who.credential == 0))
            return 2;
        for (const struct sim_token *t = all->tokens; t < all->tokens + all->token_count; t++)
            if (t->user == u->id && !t->login && sim_token_lives(t, now) &&
                !(c->action == AUTH_TOKEN_REVOKE && t->id == c->token))
                return 2;
    }
    return standing;
}

static enum auth_refusal refusal_of(const struct sim *s, const struct sim_rules *now,
                                    const struct sim_auth_change *c)
{
    const struct identity who = s->model.entry.who;
    bool has_admin = false, by_password = false;
    for (const struct sim_user *u = now->users; u < now->users + SIM_USERS; u++) {
        has_admin |= (u->roles & ADMIN_ROLE) != 0;
        by_password |= u->id == who.user && u->password != 0 && u->password == who.credential;
    }
    if (now->enabled && s->model.now.header.format >= STATE_FORMAT_7 &&
        standing_after(s, now, c) <
            standing_after(s, now, &(struct sim_auth_change){.action = AUTH_ENABLE}))
        return AUTH_NO_ADMIN;
    switch (c->action) {
    case AUTH_ENABLE:
        if (c->secret)
            return now->enabled ? AUTH_IS_ENABLED : 0;
        return now->enabled || has_admin ? 0 : AUTH_NO_ADMIN;
    case AUTH_DISABLE: return 0;
    case AUTH_TOKEN_REVOKE: return token_of(s, now, c->token) ? 0 : AUTH_NO_TOKEN;
    case AUTH_LOGIN: return by_password ? 0 : AUTH_PASSWORD_STALE;
    default:
        return c->action >= AUTH_ROLE_ADD && c->action <= AUTH_ROLE_REVOKE
                   ? refusal_of_role(now, c)
                   : refusal_of_user(now, c);
    }
}

static void token_add(struct sim *s, uint64_t user, bool login)
{
    struct sim_auth *all = &s->model.auth;
    all->tokens =
        sim_space(all->tokens, &all->token_space, all->token_count + 1, sizeof(*all->tokens));
    all->tokens[all->token_count++] =
        (struct sim_token){s->model.entry.version, user, UINT64_MAX, login};
}

/* Ends the tokens that the change revokes. `user` is the one that it names. */
static void tokens_end(struct sim *s, const struct sim_auth_change *c, uint64_t user)
{
    for (size_t i = 0; i < s->model.auth.token_count; i++) {
        struct sim_token *t = &s->model.auth.tokens[i];
        if ((c->action == AUTH_TOKEN_REVOKE && t->id == c->token) ||
            (c->action == AUTH_USER_REMOVE && t->user == user) ||
            (c->action == AUTH_USER_PASSWORD && t->user == user && t->login))
            t->until = sim_min(t->until, s->model.entry.version);
    }
}

static void enable(struct sim *s, struct sim_rules *next, bool with_admin)
{
    struct sim_user *admin = &next->users[0];
    next->enabled = true;
    if (!with_admin)
        return;
    admin->id = admin->id != 0 ? admin->id : next->since;
    admin->roles |= ADMIN_ROLE;
    token_add(s, admin->id, false);
}

static void change(struct sim *s, struct sim_rules *next, const struct sim_auth_change *c)
{
    struct sim_user *u = &next->users[c->user];
    uint8_t *access = &next->roles[c->role].access[c->span];
    tokens_end(s, c, u->id);
    switch (c->action) {
    case AUTH_ENABLE: enable(s, next, c->secret); break;
    case AUTH_DISABLE: next->enabled = false; break;
    case AUTH_USER_ADD: u->id = next->since; [[fallthrough]];
    case AUTH_USER_PASSWORD: u->password = c->secret ? next->since : 0; break;
    case AUTH_USER_REMOVE: *u = (struct sim_user){}; break;
    case AUTH_USER_GRANT: u->roles |= 1u << c->role; break;
    case AUTH_USER_REVOKE: u->roles &= ~(1u << c->role); break;
    case AUTH_ROLE_ADD: next->roles[c->role].id = next->since; break;
    case AUTH_ROLE_REMOVE:
        next->roles[c->role] = (struct sim_role){};
        for (uint32_t i = 0; i < SIM_USERS; i++)
            next->users[i].roles &= ~(1u << c->role);
        break;
    case AUTH_ROLE_GRANT: *access |= c->access; break;
    case AUTH_ROLE_SET: *access = c->access; break;
    case AUTH_ROLE_REVOKE: *access &= (uint8_t)~c->access; break;
    case AUTH_TOKEN_ADD: token_add(s, u->id, false); break;
    case AUTH_LOGIN: token_add(s, s->model.entry.who.user, true); break;
    default: break;
    }
}

enum auth_refusal sim_model_auth_change(struct sim *s, const struct sim_auth_change *c)
{
    struct sim_auth *all = &s->model.auth;
    struct sim_rules next = *rules_after(s, all->count);
    enum auth_refusal refusal = refusal_of(s, &next, c);
    if (refusal != 0)
        return refusal;
    next.since = s->model.entry.version;
    next.version = c->action == AUTH_LOGIN ? next.version : next.since;
    change(s, &next, c);
    all->rules = sim_space(all->rules, &all->space, all->count + 1, sizeof(next));
    all->rules[all->count++] = next;
    s->model.now.auth_changes = (uint32_t)all->count;
    return 0;
}
