/*
 * etcd's Auth service, on the same users and roles as the other protocols.
 *
 * The role names root and admin are exchanged in both directions. An ordinary role that a script for etcd
 * calls admin therefore never gives its users the rights of an administrator.
 *
 * The role admin always exists, whereas etcd's root has to be added. raftkv-etcd records that addition as the role
 * AUTH_ROOT_RECORD_NAME, which it does not list.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/task_internal.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"

#define ROOT "root" /* etcd's name of the administrators' role, and of their first user */

static bool is(struct slice name, const char *text)
{
    return slice_compare(name, slice_str(text)) == 0;
}

static struct slice exchanged(struct slice role)
{
    if (is(role, ROOT))
        return slice_str(AUTH_ADMIN_NAME);
    return is(role, AUTH_ADMIN_NAME) ? slice_str(ROOT) : role;
}

static void read_auth(struct etcd_task *t, enum api_auth_subject subject, struct slice name,
                      etcd_task_answer *answered)
{
    struct api_request *q = etcd_task_prepare(t, API_AUTH_READ);
    q->auth_read.subject = subject;
    q->auth_read.name = name;
    etcd_task_submit(t, answered);
}

/* ---- Authenticate ---- */

struct login {
    struct etcd_task task;
    struct etcd_auth_request request;
};

static void logged_in(struct etcd_task *t, const struct api_response *response)
{
    if (!response->error) {
        const struct etcd_auth_response r = {.token = slice_str(response->auth_change.token)};
        protobuf_encode(&etcd_token_response_message, &r, &t->reply);
    }
    if (response->error && !server_auth_enabled(t->x->api->server))
        etcd_task_refuse(t, ETCD_AUTH_NOT_ENABLED);
    else if (response->error && response->error->code == ERR_UNAUTHENTICATED)
        etcd_task_refuse(t, ETCD_AUTH_FAILED);
    else
        etcd_task_acknowledge(t, response);
}

static void log_in(struct etcd_task *t)
{
    const struct etcd_auth_request *r = &((struct login *)t)->request;
    struct api_request *q = etcd_task_prepare(t, API_AUTH_CHANGE);
    api_credentials_password(r->user, r->password, &q->caller.credentials);
    q->auth_change.change.action = AUTH_LOGIN;
    etcd_task_submit(t, logged_in);
}

static void switch_known(struct etcd_task *t, const struct api_response *response)
{
    if (server_auth_enabled(t->x->api->server))
        etcd_task_continue(t, log_in);
    else if (!response->error)
        etcd_task_refuse(t, ETCD_AUTH_NOT_ENABLED);
    else
        etcd_task_fail_error(t, response->error);
}

/* A client that is told that authentication is disabled goes on without a token, so a node says that only
 * after a linearizable read. */
void etcd_authenticate(struct etcd_exchange *x, struct slice request)
{
    struct etcd_auth_request r = {};
    if (!etcd_decoded(x, request, x->method->request, &r))
        return;
    struct login *l = etcd_task_new(x, sizeof(*l));
    l->request = r;
    x->caller.credentials = (struct api_credentials){.proof = API_NO_PROOF};
    if (server_auth_enabled(x->api->server))
        log_in(&l->task);
    else
        read_auth(&l->task, API_AUTH_STATUS, slice_str(""), switch_known);
}

/* ---- reading: the limits on users, roles and rights keep every list far below that of a reply ---- */

static int by_name(const void *one, const void *other)
{
    return slice_compare(*(const struct slice *)one, *(const struct slice *)other);
}

static bool has_role(const struct auth_user *u, uint64_t role)
{
    for (uint32_t i = 0; i < u->role_count; i++)
        if (u->roles[i] == role)
            return true;
    return false;
}

static bool is_granted(const struct auth *a, uint64_t role)
{
    for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;)
        if (has_role(u, role))
            return true;
    return false;
}

/* etcd has no built-in roles, so its replacement lists them only once they are in use. */
static bool exists_in_etcd(const struct auth *a, const struct auth_role *r)
{
    if (r->id == AUTH_ROLE_ADMIN && auth_role_named(a, slice_str(AUTH_ROOT_RECORD_NAME)))
        return true;
    return r->id <= AUTH_ROLE_MONITOR ? is_granted(a, r->id)
                                      : strcmp(r->name, AUTH_ROOT_RECORD_NAME) != 0;
}

/* Lists the roles of the user, or all roles if that is NULL. */
static void list_roles(const struct auth *a, const struct auth_user *u, bool as_etcd,
                       struct buf *out)
{
    size_t count = 0;
    for (const struct auth_role *r = nullptr; (r = auth_next_role(a, r)) != nullptr;)
        count++;
    struct slice *names = mem_calloc(count + 1, sizeof(*names));
    count = 0;
    for (const struct auth_role *r = nullptr; (r = auth_next_role(a, r)) != nullptr;)
        if (u ? has_role(u, r->id) : !as_etcd || exists_in_etcd(a, r))
            names[count++] = exchanged(slice_str(r->name));
    qsort(names, count, sizeof(*names), by_name);
    for (size_t i = 0; i < count; i++)
        protobuf_nest(ETCD_AUTH_LIST, names[i], out);
    mem_free(names);
}

static int by_key(const void *one, const void *other)
{
    const struct etcd_permission *a = one, *b = other;
    int order = slice_compare(a->key, b->key);
    return order != 0 ? order : slice_compare(a->range_end, b->range_end);
}

static_assert(ETCD_PERMIT_READ + 1 == AUTH_READ && ETCD_PERMIT_WRITE + 1 == AUTH_WRITE &&
                  ETCD_PERMIT_READWRITE + 1 == (AUTH_READ | AUTH_WRITE),
              "a type of permission is an access less one");

static void list_permissions(const struct auth_role *role, struct buf *out)
{
    struct etcd_permission *list = mem_calloc(AUTH_ROLE_RIGHTS_MAX + 1, sizeof(*list));
    size_t count = 0;
    if (role->id == AUTH_ROLE_ADMIN) /* as etcd 3.5 shows it */
        list[count++] =
            (struct etcd_permission){ETCD_PERMIT_READWRITE, .range_end = slice_of("", 1)};
    for (const struct auth_right *r = nullptr;
         count <= AUTH_ROLE_RIGHTS_MAX && (r = auth_next_right(role, r)) != nullptr;)
        list[count++] = (struct etcd_permission){(int64_t)r->access - 1, r->span.key, r->span.end};
    qsort(list, count, sizeof(*list), by_key);
    for (size_t i = 0; i < count; i++)
        protobuf_put(ETCD_AUTH_LIST, &etcd_permission_message, &list[i], out);
    mem_free(list);
}

static void show(const struct server *server, const struct api_request *q, const struct auth *a,
                 struct buf *out)
{
    const struct etcd_auth_response status = {.enabled = auth_enabled(a),
                                              .revision = auth_version(a)};
    switch (q->auth_read.subject) {
    case API_AUTH_STATUS: protobuf_encode(&etcd_auth_status_response_message, &status, out); break;
    case API_AUTH_USERS:
        for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;)
            protobuf_nest(ETCD_AUTH_LIST, slice_str(u->name), out);
        break;
    case API_AUTH_USER: list_roles(a, auth_user_named(a, q->auth_read.name), false, out); break;
    case API_AUTH_ROLES: list_roles(a, nullptr, server_replaces_etcd(server), out); break;
    case API_AUTH_ROLE: list_permissions(auth_role_named(a, q->auth_read.name), out); break;
    case API_AUTH_TOKENS: break;
    }
}

/* The role monitor is always found, because it cannot be added. */
static bool reads_hidden_role(const struct etcd_task *t, const struct auth *a)
{
    const struct api_request *q = &t->call.request;
    if (q->auth_read.subject != API_AUTH_ROLE || !server_replaces_etcd(t->x->api->server))
        return false;
    const struct auth_role *r = auth_role_named(a, q->auth_read.name);
    return r->id != AUTH_ROLE_MONITOR && !exists_in_etcd(a, r);
}

static void was_read(struct etcd_task *t, const struct api_response *response)
{
    const struct api_request *q = &t->call.request;
    if (response->error ? response->error->code == ERR_BAD_REQUEST /* an impossible name */
                        : reads_hidden_role(t, response->auth)) {
        etcd_task_refuse(t, q->auth_read.subject == API_AUTH_ROLE ? ETCD_ROLE_NOT_FOUND
                                                                  : ETCD_USER_NOT_FOUND);
        return;
    }
    if (!response->error)
        show(t->x->api->server, q, response->auth, &t->reply);
    etcd_task_acknowledge(t, response);
}

void etcd_auth_read(struct etcd_exchange *x, struct slice request)
{
    enum api_auth_subject subject = (enum api_auth_subject)x->method->variant;
    struct etcd_auth_request r = {};
    if (etcd_decoded(x, request, x->method->request, &r)) {
        read_auth(etcd_task_new(x, sizeof(struct etcd_task)), subject,
                  subject == API_AUTH_ROLE ? exchanged(r.role) : r.user, was_read);
    }
}

/* ---- changes ---- */

struct change {
    struct etcd_task task;
    struct auth_change change;
    struct slice password;
    bool has_permission;
    uint8_t hash[AUTH_PASSWORD_BYTES];
};

static void apply(struct etcd_task *t)
{
    const struct change *c = (struct change *)t;
    struct api_request *q = etcd_task_prepare(t, API_AUTH_CHANGE);
    q->auth_change.change = c->change;
    q->auth_change.password = c->password;
    etcd_task_submit(t, etcd_task_acknowledge);
}

/* Returns etcd's error for an invalid change, or ETCD_ERRORS if the server is to describe the flaw. */
static enum etcd_error flaw_of(const struct change *c)
{
    bool user = auth_name_valid(c->change.user), role = auth_name_valid(c->change.role);
    switch (c->change.action) {
    case AUTH_USER_ADD: return c->change.user.len == 0 ? ETCD_USER_EMPTY : ETCD_ERRORS;
    case AUTH_ROLE_ADD: return c->change.role.len == 0 ? ETCD_ROLE_EMPTY : ETCD_ERRORS;
    case AUTH_USER_GRANT: return user ? ETCD_ROLE_NOT_FOUND : ETCD_USER_NOT_FOUND;
    case AUTH_USER_REVOKE: return user ? ETCD_ROLE_NOT_GRANTED : ETCD_USER_NOT_FOUND;
    case AUTH_ROLE_REMOVE: return ETCD_ROLE_NOT_FOUND;
    case AUTH_ROLE_REVOKE: return role ? ETCD_PERMISSION_NOT_GRANTED : ETCD_ROLE_NOT_FOUND;
    case AUTH_ROLE_SET:
        if (!c->has_permission)
            return ETCD_PERMISSION_NOT_GIVEN;
        return role ? ETCD_ERRORS : ETCD_ROLE_NOT_FOUND;
    default: return ETCD_USER_NOT_FOUND;
    }
}

/* etcd's rules about root. They guard against mistakes, and are not checked again in the log. */
static enum etcd_error objection_to(const struct auth_change *c, const struct auth *a)
{
    const struct auth_user *root = auth_user_named(a, slice_str(ROOT));
    bool demotes = c->action == AUTH_USER_REMOVE ||
                   (c->action == AUTH_USER_REVOKE && is(c->role, AUTH_ADMIN_NAME));
    if (auth_enabled(a))
        return demotes && is(c->user, ROOT) ? ETCD_INVALID_AUTH_CHANGE : ETCD_ERRORS;
    if (c->action != AUTH_ENABLE || (root && has_role(root, AUTH_ROLE_ADMIN)))
        return ETCD_ERRORS;
    return root ? ETCD_NO_ROOT_ROLE : ETCD_NO_ROOT_USER;
}

/* In etcd the role root has to be created, and scripts often grant it what it has anyway. */
static bool is_needless(const struct auth_change *c)
{
    return (c->action == AUTH_ROLE_ADD || c->action == AUTH_ROLE_SET) &&
           is(c->role, AUTH_ADMIN_NAME) && !auth_change_flaw(c);
}

/* The role root can be removed only while no user has it. */
static bool changes_record(const struct auth_change *c, const struct auth *a)
{
    return is(c->role, AUTH_ADMIN_NAME) &&
           (c->action == AUTH_ROLE_ADD ||
            (c->action == AUTH_ROLE_REMOVE && !is_granted(a, AUTH_ROLE_ADMIN)));
}

static void judge(struct etcd_task *t, const struct api_response *response)
{
    struct change *c = (struct change *)t;
    if (!response->error && server_replaces_etcd(t->x->api->server) &&
        changes_record(&c->change, response->auth))
        c->change.role = slice_str(AUTH_ROOT_RECORD_NAME);
    if (response->error || is_needless(&c->change)) {
        etcd_task_acknowledge(t, response);
        return;
    }
    enum etcd_error error =
        auth_change_flaw(&c->change) ? flaw_of(c) : objection_to(&c->change, response->auth);
    if (error != ETCD_ERRORS)
        etcd_task_refuse(t, error);
    else
        etcd_task_continue(t, apply);
}

static void set_right(struct auth_change *c, const struct etcd_permission *p)
{
    bool known = p->type >= ETCD_PERMIT_READ && p->type <= ETCD_PERMIT_READWRITE;
    c->access = known ? (unsigned)p->type + 1 : 0;
    c->span = (struct span){p->key, p->range_end};
    if (p->key.len == 0 && p->range_end.len > 0)
        c->span.key = slice_of("", 1); /* the least key */
}

/* Takes the field hashedPassword, which is a hash of bcrypt in base64, in place of an empty password.
 * Without either, the user has no password, which is how users of certificates are often made. */
static void take_hash(struct change *c, struct slice text)
{
    size_t len = 0;
    if (text.len == 0)
        c->password = (struct slice){};
    if (text.len > 0 && text.len <= sizeof(c->hash) &&
        base64_decode(c->hash, &len, (const char *)text.data, text.len) == 0 && len > 0) {
        c->change.secret = slice_of(c->hash, len);
        c->password = (struct slice){};
    }
}

/* A change that may end here is first authorized by a read that only administrators may make. */
void etcd_auth_change(struct etcd_exchange *x, struct slice request)
{
    enum auth_action action = (enum auth_action)x->method->variant;
    struct etcd_auth_request r = {};
    struct etcd_user_options options = {};
    struct etcd_permission permission = {};
    if (!etcd_decoded(x, request, x->method->request, &r) ||
        !etcd_decoded(x, r.options, &etcd_user_options_message, &options) ||
        !etcd_decoded(x, r.perm, &etcd_permission_message, &permission))
        return;
    struct change *c = etcd_task_new(x, sizeof(*c));
    c->change = (struct auth_change){.action = action, .user = r.user, .role = exchanged(r.role)};
    c->has_permission = r.perm.data != nullptr;
    if ((action == AUTH_USER_ADD && !options.no_password) || action == AUTH_USER_PASSWORD)
        c->password = r.password.data ? r.password : slice_str("");
    if (c->password.data && c->password.len == 0 && server_replaces_etcd(x->api->server))
        take_hash(c, r.hashed_password);
    if (action == AUTH_ROLE_REVOKE)
        permission = (struct etcd_permission){ETCD_PERMIT_READWRITE, r.key, r.range_end};
    if (action == AUTH_ROLE_SET || action == AUTH_ROLE_REVOKE)
        set_right(&c->change, &permission);
    if (action == AUTH_ENABLE || is(r.user, ROOT) || is(r.role, ROOT) ||
        auth_change_flaw(&c->change))
        read_auth(&c->task, API_AUTH_USERS, slice_str(""), judge);
    else
        apply(&c->task);
}
