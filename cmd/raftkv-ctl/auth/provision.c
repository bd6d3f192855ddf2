/* Changes to authentication, users and roles that can be repeated; see provision.h. */
#include "cmd/raftkv-ctl/auth/provision.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/base/secret.h"
#include "lib/client/auth.h"

enum { BODY_BYTES = 16 * AUTH_BOUND_BYTES };

/* ---- requests ---- */

/* A field of a request's body. A list of fields ends with one that has no value. */
struct field {
    const char *name, *value;
};

static int post(struct ctl *c, struct client_auth_change change, const struct field *fields,
                struct err *err)
{
    struct buf body;
    buf_init(&body, BODY_BYTES);
    struct json_writer *w = JSON_TO(&body);
    json_write(w, JSON_OPEN_OBJECT);
    for (const struct field *f = fields; f->value; f++)
        json_fields(w, f->name, json_bytes(slice_str(f->value)));
    ASSERT(json_end(w) == 0);
    change.method = "POST";
    change.body = slice_of(body.data, body.len);
    const int code = client_auth_change(c->client, &change, &c->reply, err);
    secret_wipe(body.data, body.len);
    buf_release(&body);
    return code;
}

/* Reads the user or role whose creation has failed with a conflict. A conflict can also mean that a
 * limit is reached or that a member lacks TLS. In those cases the subject is not found, and the
 * error of the conflict is kept. */
static int read_after_conflict(struct ctl *c, enum reply_auth_kind kind, const char *name,
                               struct reply_auth *found, struct err *err)
{
    struct err failure;
    const int code = client_auth_read(c->client, kind, name, &c->reply, found, &failure);
    if (code == ERR_NOT_FOUND)
        return ERR_CONFLICT;
    return code != 0 ? err_copy(err, code, &failure) : 0;
}

/* ---- authentication and tokens ---- */

int provision_auth(struct ctl *c, char token[REPLY_TOKEN_BYTES], struct err *err)
{
    struct reply_auth caller = {};
    token[0] = '\0';
    int code = post(c, (struct client_auth_change){.path = "/auth/enable", .token = token},
                    &(struct field){}, err);
    if (code != ERR_CONFLICT)
        return code;
    code = read_after_conflict(c, REPLY_CALLER, nullptr, &caller, err);
    if (code == 0 && !caller.subjects->enabled)
        code = ERR_CONFLICT;
    reply_auth_release(&caller);
    return code;
}

int provision_token(struct ctl *c, const char *user, uint64_t ttl_ms, char token[REPLY_TOKEN_BYTES],
                    struct err *err)
{
    char ttl[sizeof("18446744073709551615ms")];
    snprintf(ttl, sizeof(ttl), "%" PRIu64 "ms", ttl_ms);
    const struct field fields[] = {{"user", user}, {"ttl", ttl_ms > 0 ? ttl : nullptr}, {}};
    token[0] = '\0';
    return post(c, (struct client_auth_change){.path = "/tokens", .token = token}, fields, err);
}

/* ---- roles ---- */

static int refuse_built_in(const char *name, struct err *err)
{
    return err_set(err, ERR_PRECONDITION_FAILED,
                   "the role '%s' exists already, and is built in; choose another name", name);
}

int provision_role(struct ctl *c, const char *name, bool *created, struct err *err)
{
    struct reply_auth role = {};
    int code = post(c, (struct client_auth_change){.path = "/roles"},
                    (const struct field[]){{"name", name}, {}}, err);
    *created = code == 0;
    if (code != ERR_CONFLICT)
        return code;
    code = read_after_conflict(c, REPLY_ROLE, name, &role, err);
    if (code == 0 && role.subjects->built_in)
        code = refuse_built_in(name, err);
    reply_auth_release(&role);
    return code;
}

static bool has_role(const struct reply_subject *user, const char *role)
{
    for (size_t i = 0; i < user->role_count; i++)
        if (strcmp(user->roles[i], role) == 0)
            return true;
    return false;
}

static unsigned access_held(const struct reply_right *r)
{
    return (strstr(r->access, "read") ? AUTH_READ : 0U) |
           (strstr(r->access, "write") ? AUTH_WRITE : 0U);
}

static bool is_for_prefix(const struct reply_right *r, const char *prefix)
{
    return r->keys == REPLY_PREFIX &&
           slice_compare(slice_of(r->first.data, r->first.len), slice_str(prefix)) == 0;
}

static bool exceeds_request(const struct reply_subject *role, const struct provision_user *u)
{
    for (size_t i = 0; i < role->right_count; i++) {
        unsigned surplus = access_held(&role->rights[i]);
        for (size_t k = 0; k < u->right_count; k++)
            if (is_for_prefix(&role->rights[i], u->rights[k].prefix))
                surplus &= ~u->rights[k].access;
        if (surplus != 0)
            return true;
    }
    return false;
}

static bool covers_request(const struct reply_subject *role, const struct provision_user *u)
{
    for (size_t k = 0; k < u->right_count; k++) {
        unsigned missing = u->rights[k].access;
        for (size_t i = 0; i < role->right_count; i++)
            if (is_for_prefix(&role->rights[i], u->rights[k].prefix))
                missing &= ~access_held(&role->rights[i]);
        if (missing != 0)
            return false;
    }
    return true;
}

static int find_holder(struct ctl *c, const char *role, bool *held, struct err *err)
{
    struct reply_auth users;
    const int code = client_auth_read(c->client, REPLY_USERS, nullptr, &c->reply, &users, err);
    for (size_t i = 0; i < users.count; i++)
        *held |= has_role(&users.subjects[i], role);
    reply_auth_release(&users);
    return code;
}

/* Compares the role that has the user's name with the request, and sets `complete` if it has all
 * requested rights. The role is granted only once it has all its rights, so an incomplete role that
 * nobody holds is left from an interrupted call. An incomplete role that somebody holds is refused,
 * because completing it would widen the rights of its users. */
static int compare_own_role(struct ctl *c, const struct provision_user *u, bool *complete,
                            struct err *err)
{
    struct reply_auth role;
    int code = client_auth_read(c->client, REPLY_ROLE, u->name, &c->reply, &role, err);
    *complete = code == 0 && covers_request(role.subjects, u);
    if (code != 0)
        return code == ERR_NOT_FOUND ? 0 : code;
    bool differs = exceeds_request(role.subjects, u);
    if (role.subjects->built_in)
        code = refuse_built_in(u->name, err);
    else if (!differs && !*complete)
        code = find_holder(c, u->name, &differs, err);
    if (code == 0 && differs)
        code = err_set(err, ERR_PRECONDITION_FAILED,
                       "the role '%s' exists already with other rights; see 'role show', and "
                       "change them with 'role grant' and 'role revoke'",
                       u->name);
    reply_auth_release(&role);
    return code;
}

static int complete_own_role(struct ctl *c, const struct provision_user *u, struct err *err)
{
    static const char *const words[] = {
        [AUTH_READ] = "read", [AUTH_WRITE] = "write", [AUTH_READ | AUTH_WRITE] = "readwrite"};
    bool created;
    int code = provision_role(c, u->name, &created, err);
    for (size_t i = 0; code == 0 && i < u->right_count; i++) {
        const struct field fields[] = {
            {"access", words[u->rights[i].access]}, {"prefix", u->rights[i].prefix}, {}};
        code = post(c, (struct client_auth_change){.path = "/roles/*/grant", .names = &u->name},
                    fields, err);
    }
    return code;
}

/* ---- users ---- */

static size_t roles_wanted(const struct provision_user *u)
{
    return u->role_count + (u->right_count > 0);
}

static const char *role_wanted(const struct provision_user *u, size_t i)
{
    return i < u->role_count ? u->roles[i] : u->name;
}

static bool wants_role(const struct provision_user *u, const char *role)
{
    for (size_t i = 0; i < roles_wanted(u); i++)
        if (strcmp(role_wanted(u, i), role) == 0)
            return true;
    return false;
}

static int check_roles_exist(struct ctl *c, const struct provision_user *u, struct err *err)
{
    int code = 0;
    for (size_t i = 0; code == 0 && i < u->role_count; i++) {
        struct reply_auth role;
        code = client_auth_read(c->client, REPLY_ROLE, u->roles[i], &c->reply, &role, err);
        reply_auth_release(&role);
    }
    return code;
}

static int refuse_password(const struct provision_user *u, const char *how, struct err *err)
{
    return err_set(err, ERR_PRECONDITION_FAILED,
                   "the user '%s' exists already %s; 'user password' changes that", u->name, how);
}

/* Fails unless the requested password is the stored one. Only a login can tell that. The login's
 * token is never shown, and expires by itself. */
static int compare_password(struct ctl *c, const struct provision_user *u, struct err *err)
{
    const struct field fields[] = {{"user", u->name}, {"password", u->password}, {}};
    const int code = post(c, (struct client_auth_change){.path = "/auth/login"}, fields, err);
    return code == ERR_UNAUTHENTICATED ? refuse_password(u, "with another password", err) : code;
}

/* Fails if the existing user contradicts the request. No role is granted to a user who has a
 * password that the request does not give, because that user may be somebody else. */
static int compare_user(struct ctl *c, const struct provision_user *u,
                        const struct reply_subject *user, struct err *err)
{
    bool gains = false;
    for (size_t i = 0; i < roles_wanted(u); i++)
        gains |= !has_role(user, role_wanted(u, i));
    for (size_t i = 0; roles_wanted(u) > 0 && i < user->role_count; i++)
        if (!wants_role(u, user->roles[i]))
            return err_set(err, ERR_PRECONDITION_FAILED,
                           "the user '%s' exists already, and has the further role '%s'; change "
                           "the roles with 'user grant' and 'user revoke'",
                           u->name, user->roles[i]);
    if (u->password)
        return user->password ? compare_password(c, u, err)
                              : refuse_password(u, "without a password", err);
    if (user->password && gains)
        return err_set(err, ERR_PRECONDITION_FAILED,
                       "the user '%s' exists already, with a password and other roles; change "
                       "them with 'user grant'",
                       u->name);
    return user->password && u->no_password ? refuse_password(u, "with a password", err) : 0;
}

int provision_user(struct ctl *c, const struct provision_user *u, bool *changed, struct err *err)
{
    const struct field fields[] = {{"name", u->name}, {"password", u->password}, {}};
    struct reply_auth known = {};
    bool role_complete = true;
    *changed = false;
    int code = check_roles_exist(c, u, err);
    if (code == 0 && u->right_count > 0)
        code = compare_own_role(c, u, &role_complete, err);
    if (code != 0)
        return code;
    code = post(c, (struct client_auth_change){.path = "/users"}, fields, err);
    *changed = code == 0;
    if (code == ERR_CONFLICT) {
        code = read_after_conflict(c, REPLY_USER, u->name, &known, err);
        code = code ? code : compare_user(c, u, known.subjects, err);
    }
    if (code == 0 && !role_complete)
        code = complete_own_role(c, u, err);
    for (size_t i = 0; code == 0 && i < roles_wanted(u); i++) {
        const char *const names[] = {u->name, role_wanted(u, i)};
        const struct client_auth_change grant = {
            .method = "PUT", .path = "/users/*/roles/*", .names = names};
        if (known.subjects && has_role(known.subjects, names[1]))
            continue;
        code = client_auth_change(c->client, &grant, &c->reply, err);
        *changed = true;
    }
    reply_auth_release(&known);
    return code;
}
