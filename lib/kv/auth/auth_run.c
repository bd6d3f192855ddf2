/* Decides a change to users, roles and tokens from the state's copy of them, and drafts its rows. */
#include <string.h>

#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

static const struct slice nothing = {nullptr, 0};

/* The user and the role are those that the change names, if they exist. */
struct run {
    struct draft *draft;
    const struct auth *auth;
    const struct auth_change *change;
    const struct auth_user *user;
    const struct auth_role *role;
    bool enabled; /* after the change */
};

/* A sharded store copies these rows in one entry. If they did not fit, no revocation would reach the other shards.
 * The rest of the entry is for indexes and for new passwords. */
enum {
    FULL_BYTES = SHARD_CATALOG_BYTES_MAX - (1 << 20),
    CROWDED_BYTES = SHARD_CATALOG_BYTES_MAX / 2,
    CROWDED_LOGINS = 32,
};

static bool exceeds(const struct run *r, uint64_t bytes)
{
    return r->draft->header.shard_revision > 0 && r->auth->bytes > bytes;
}

/* ---- rows ---- */

struct slice auth_row_name(struct system_bytes *b, uint64_t number, enum auth_letter letter,
                           struct slice rest)
{
    const uint8_t byte = (uint8_t)letter;
    system_name(b, SYSTEM_AUTH, number, slice_of(&byte, 1));
    return system_append(b, rest);
}

static void row_put(struct run *r, uint64_t number, enum auth_letter letter, struct slice rest,
                    const uint64_t *numbers, size_t count, struct slice tail)
{
    struct system_bytes name;
    system_put(r->draft, auth_row_name(&name, number, letter, rest), numbers, count, tail);
}

static void row_delete(struct run *r, uint64_t number, enum auth_letter letter, struct slice rest)
{
    struct system_bytes name;
    draft_delete(r->draft, TABLE_SYSTEM, auth_row_name(&name, number, letter, rest), false);
}

static void append_text(struct system_bytes *b, const char *text)
{
    const uint8_t len = (uint8_t)strlen(text);
    system_append(b, slice_of(&len, 1));
    system_append(b, slice_of(text, len));
}

struct slice auth_user_value(struct system_bytes *b, const struct auth_user *u)
{
    le64enc(b->data, u->password_version);
    le64enc(b->data + sizeof(uint64_t), u->logins);
    b->len = 2 * sizeof(uint64_t);
    append_text(b, u->name);
    append_text(b, u->password);
    for (uint32_t i = 0; i < u->role_count; i++) {
        uint8_t role[8];
        le64enc(role, u->roles[i]);
        system_append(b, slice_of(role, sizeof(role)));
    }
    return slice_of(b->data, b->len);
}

struct slice auth_right_rest(struct system_bytes *b, struct span span)
{
    be16enc(b->data, (uint16_t)span.key.len);
    b->len = sizeof(uint16_t);
    system_append(b, span.key);
    return system_append(b, span.end);
}

static void user_put(struct run *r, const struct auth_user *u)
{
    struct system_bytes value;
    row_put(r, u->id, ROW_USER, nothing, nullptr, 0, auth_user_value(&value, u));
}

/* ---- tokens ---- */

static void token_put(struct run *r, uint64_t user, uint64_t slot)
{
    uint64_t now_ms = r->draft->wall_ms, ttl_ms = r->change->number;
    const uint64_t numbers[] = {draft_serial(r->draft), now_ms, ttl_ms > 0 ? now_ms + ttl_ms : 0};
    uint8_t rest[2];
    be16enc(rest, (uint16_t)slot);
    row_put(r, user, ROW_TOKEN, slice_of(rest, sizeof(rest)), numbers, 3, r->change->secret);
}

static void token_delete(struct run *r, const struct auth_token *t)
{
    uint8_t rest[2];
    be16enc(rest, (uint16_t)((const struct token *)t)->by_slot.number);
    row_delete(r, t->user, ROW_TOKEN, slice_of(rest, sizeof(rest)));
}

static void tokens_delete(struct run *r, bool only_logins)
{
    for (const struct auth_token *t = nullptr; (t = auth_next_token(r->user, t)) != nullptr;)
        if (t->login || !only_logins)
            token_delete(r, t);
}

/* Takes the first slot that is free, or whose token has expired. */
static enum auth_refusal token_add(struct run *r)
{
    for (uint64_t slot = AUTH_USER_LOGINS; slot < AUTH_SLOTS; slot++) {
        const struct auth_token *t =
            auth_index_find(&((const struct user *)r->user)->tokens, slot, nothing);
        if (!t || (t->expires_ms > 0 && t->expires_ms <= r->draft->wall_ms)) {
            token_put(r, r->user->id, slot);
            return 0;
        }
    }
    return AUTH_TOO_MANY;
}

/* Returns whether a login with this id may have lost its slot to a later one. */
static bool may_be_evicted(const struct run *r, uint64_t id)
{
    for (const struct auth_user *u = nullptr; (u = auth_next_user(r->auth, u)) != nullptr;) {
        const struct auth_token *oldest = auth_index_find(&((const struct user *)u)->tokens,
                                                          u->logins % AUTH_USER_LOGINS, nothing);
        if (u->logins > AUTH_USER_LOGINS && u->password_version > 0 && u->password_version < id &&
            id < (oldest ? oldest->id : draft_serial(r->draft)))
            return true;
    }
    return false;
}

/* Revokes a token, and counts the revocation of a login in the header. A node may still accept an
 * evicted login, and learns from the header that it must not; see server/auth/logins.c. */
static enum auth_refusal token_revoke(struct run *r)
{
    struct state_header *h = &r->draft->header;
    const uint64_t id = r->change->number;
    const struct auth_token *t = auth_token(r->auth, id);
    const bool counts =
        state_has(h, FEATURE_REVOKED_LOGINS) && (t ? t->login : may_be_evicted(r, id));
    if (t)
        token_delete(r, t);
    if (counts) {
        h->login_revocations++;
        h->revoked_login = id;
    }
    return t || counts ? 0 : AUTH_NO_TOKEN;
}

/* Expired logins keep their slots, so in a crowded store each ring closes at the length that it has. */
static enum auth_refusal login(struct run *r)
{
    const struct identity who = r->draft->who;
    const struct auth_user *known = auth_user(r->auth, who.user);
    if (!known || who.credential == 0 || who.credential != known->password_version)
        return AUTH_PASSWORD_STALE;
    struct auth_user u = *known;
    uint64_t slot = u.logins % AUTH_USER_LOGINS;
    bool grows = !auth_index_find(&((const struct user *)known)->tokens, slot, nothing);
    if (grows && slot > 0 && exceeds(r, slot < CROWDED_LOGINS ? FULL_BYTES : CROWDED_BYTES))
        u.logins += AUTH_USER_LOGINS - slot;
    token_put(r, u.id, u.logins++ % AUTH_USER_LOGINS);
    user_put(r, &u);
    return 0;
}

/* ---- users ---- */

static struct auth_user new_user(const struct run *r, struct slice name)
{
    struct auth_user u = {.id = draft_serial(r->draft)};
    memcpy(u.name, name.data, name.len);
    return u;
}

static void set_password(struct run *r, struct auth_user u)
{
    const struct slice hash = r->change->secret;
    memset(u.password, 0, sizeof(u.password));
    if (hash.len > 0)
        memcpy(u.password, hash.data, hash.len);
    u.password_version = hash.len > 0 ? draft_serial(r->draft) : 0;
    user_put(r, &u);
}

static enum auth_refusal user_add(struct run *r)
{
    if (r->user || r->auth->users.count >= AUTH_USERS_MAX)
        return r->user ? AUTH_USER_EXISTS : AUTH_TOO_MANY;
    set_password(r, new_user(r, r->change->user));
    return 0;
}

static enum auth_refusal user_password(struct run *r)
{
    tokens_delete(r, true);
    set_password(r, *r->user);
    return 0;
}

static enum auth_refusal user_remove(struct run *r)
{
    tokens_delete(r, false);
    row_delete(r, r->user->id, ROW_USER, nothing);
    return 0;
}

/* Removes this role, and those that no longer exist. Returns whether the user had it. */
static bool drop_role(const struct run *r, struct auth_user *u, uint64_t role)
{
    uint32_t count = 0;
    bool had = false;
    for (uint32_t i = 0; i < u->role_count; i++) {
        had |= u->roles[i] == role;
        if (u->roles[i] != role && auth_role(r->auth, u->roles[i]))
            u->roles[count++] = u->roles[i];
    }
    u->role_count = count;
    return had;
}

static enum auth_refusal add_role(struct run *r, struct auth_user u, uint64_t role)
{
    drop_role(r, &u, role);
    if (u.role_count == AUTH_USER_ROLES_MAX)
        return AUTH_TOO_MANY;
    u.roles[u.role_count++] = role;
    user_put(r, &u);
    return 0;
}

static enum auth_refusal user_grant(struct run *r)
{
    return add_role(r, *r->user, r->role->id);
}

static enum auth_refusal user_revoke(struct run *r)
{
    struct auth_user u = *r->user;
    if (!r->role || !drop_role(r, &u, r->role->id))
        return AUTH_ROLE_NOT_GRANTED;
    user_put(r, &u);
    return 0;
}

/* ---- roles ---- */

static enum auth_refusal role_add(struct run *r)
{
    if (r->role || r->auth->roles.count >= AUTH_ROLES_MAX)
        return r->role ? AUTH_ROLE_EXISTS : AUTH_TOO_MANY;
    row_put(r, draft_serial(r->draft), ROW_ROLE, nothing, nullptr, 0, r->change->role);
    return 0;
}

/* Its users keep its number, which no other role will get. */
static enum auth_refusal role_remove(struct run *r)
{
    for (const struct auth_right *p = nullptr; (p = auth_next_right(r->role, p)) != nullptr;)
        row_delete(r, r->role->id, ROW_RIGHT, ((const struct right *)p)->link.name);
    row_delete(r, r->role->id, ROW_ROLE, nothing);
    return 0;
}

static enum auth_refusal change_right(struct run *r)
{
    const struct auth_change *c = r->change;
    const struct auth_index *rights = &((const struct role *)r->role)->rights;
    struct system_bytes bytes;
    const struct slice rest = auth_right_rest(&bytes, c->span);
    const struct auth_right *known = auth_index_find(rights, 0, rest);
    unsigned before = known ? known->access : 0;
    uint64_t access = c->action == AUTH_ROLE_SET     ? c->access
                      : c->action == AUTH_ROLE_GRANT ? before | c->access
                                                     : before & ~c->access;
    if (c->action == AUTH_ROLE_REVOKE && access == before)
        return AUTH_RIGHT_NOT_GRANTED;
    if (!known && rights->count >= AUTH_ROLE_RIGHTS_MAX)
        return AUTH_TOO_MANY;
    if (access != 0)
        row_put(r, r->role->id, ROW_RIGHT, rest, &access, 1, nothing);
    else
        row_delete(r, r->role->id, ROW_RIGHT, rest);
    return 0;
}

/* ---- the switch ---- */

static enum auth_refusal enable(struct run *r)
{
    const struct slice name = slice_str(AUTH_ADMIN_NAME);
    r->enabled = true;
    if (r->change->secret.len == 0)
        return r->auth->enabled || auth_has_administrator(r->auth) ? 0 : AUTH_NO_ADMIN;
    if (r->auth->enabled)
        return AUTH_IS_ENABLED;
    r->user = auth_user_named(r->auth, name);
    if (r->user)
        return token_add(r) != 0 ? AUTH_TOO_MANY : add_role(r, *r->user, AUTH_ROLE_ADMIN);
    token_put(r, draft_serial(r->draft), AUTH_USER_LOGINS);
    return add_role(r, new_user(r, name), AUTH_ROLE_ADMIN);
}

static enum auth_refusal disable(struct run *r)
{
    r->enabled = false;
    return 0;
}

/* ---- all actions ---- */

enum { NEEDS_USER = 1 << 0, NEEDS_ROLE = 1 << 1, CHANGES_ROLE = 1 << 2, GROWS = 1 << 3 };

static const struct {
    enum auth_refusal (*run)(struct run *r);
    unsigned needs;
} actions[AUTH_ACTIONS] = {
    [AUTH_ENABLE] = {enable, 0},
    [AUTH_DISABLE] = {disable, 0},
    [AUTH_USER_ADD] = {user_add, GROWS},
    [AUTH_USER_PASSWORD] = {user_password, NEEDS_USER},
    [AUTH_USER_REMOVE] = {user_remove, NEEDS_USER},
    [AUTH_USER_GRANT] = {user_grant, NEEDS_USER | NEEDS_ROLE | GROWS},
    [AUTH_USER_REVOKE] = {user_revoke, NEEDS_USER},
    [AUTH_ROLE_ADD] = {role_add, GROWS},
    [AUTH_ROLE_REMOVE] = {role_remove, NEEDS_ROLE | CHANGES_ROLE},
    [AUTH_ROLE_GRANT] = {change_right, NEEDS_ROLE | CHANGES_ROLE | GROWS},
    [AUTH_ROLE_SET] = {change_right, NEEDS_ROLE | CHANGES_ROLE | GROWS},
    [AUTH_ROLE_REVOKE] = {change_right, NEEDS_ROLE | CHANGES_ROLE},
    [AUTH_TOKEN_ADD] = {token_add, NEEDS_USER | GROWS},
    [AUTH_TOKEN_REVOKE] = {token_revoke, 0},
    [AUTH_LOGIN] = {login, 0},
};

enum auth_refusal auth_run(struct draft *d, const struct auth_change *c)
{
    const struct auth *a = draft_auth(d);
    struct run r = {d, a, c, auth_user_named(a, c->user), auth_role_named(a, c->role), a->enabled};
    unsigned needs = actions[c->action].needs;
    if ((needs & NEEDS_USER) && !r.user)
        return AUTH_NO_USER;
    if ((needs & NEEDS_ROLE) && !r.role)
        return AUTH_NO_ROLE;
    if ((needs & CHANGES_ROLE) && r.role && r.role->id <= AUTH_ROLE_MONITOR)
        return AUTH_BUILT_IN;
    if ((needs & GROWS) && exceeds(&r, FULL_BYTES))
        return AUTH_TOO_MANY;
    if (state_has(&d->header, FEATURE_LOCKOUT_REFUSED) && auth_locks_out(a, d->who, c, d->wall_ms))
        return AUTH_NO_ADMIN;
    enum auth_refusal refusal = actions[c->action].run(&r);
    const uint64_t enabled = r.enabled;
    if (c->action != AUTH_LOGIN)
        row_put(&r, 0, ROW_SWITCH, nothing, &enabled, 1, nothing);
    return refusal;
}
