/* The operator secures the store, and changes users, roles and tokens. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/program.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum {
    DRAWS_MAX = 40,
    RETRY_US = 200000,
    LATE_US = 200000,
    TOKEN_TTL_MS = 3600000,
    SHORT_TTL_MS = 5000
};
enum { HAS_USER = 1, HAS_ROLE = 2, HAS_RIGHT = 4 };

static const struct form {
    unsigned parts, weight;
    const char *name, *command;
    const char *etcd_method, *etcd_user, *etcd_role; /* the last two are the names of fields */
} forms[ACTIONS] = {
    [USER_ADD] = {HAS_USER, 1, "USER_ADD", "user add", "UserAdd", "name", nullptr},
    [USER_PASSWORD] = {HAS_USER, 3, "USER_PASSWORD", "user password", "UserChangePassword", "name",
                       nullptr},
    [USER_REMOVE] = {HAS_USER, 1, "USER_REMOVE", "user remove", "UserDelete", "name", nullptr},
    [USER_GRANT] = {HAS_USER | HAS_ROLE, 2, "USER_GRANT", "user grant", "UserGrantRole", "user",
                    "role"},
    [USER_REVOKE] = {HAS_USER | HAS_ROLE, 6, "USER_REVOKE", "user revoke", "UserRevokeRole", "name",
                     "role"},
    [ROLE_ADD] = {HAS_ROLE, 1, "ROLE_ADD", "role add", "RoleAdd", nullptr, "name"},
    [ROLE_REMOVE] = {HAS_ROLE, 1, "ROLE_REMOVE", "role remove", "RoleDelete", nullptr, "role"},
    [ROLE_GRANT] = {HAS_ROLE | HAS_RIGHT, 3, "ROLE_GRANT", "role grant", "RoleGrantPermission",
                    nullptr, "name"},
    [ROLE_REVOKE] = {HAS_ROLE | HAS_RIGHT, 24, "ROLE_REVOKE", "role revoke", "RoleRevokePermission",
                     nullptr, "role"},
    [TOKEN_CREATE] = {HAS_USER, 1, "TOKEN_CREATE", "token create", nullptr, nullptr, nullptr},
    [TOKEN_REVOKE] = {0, 4, "TOKEN_REVOKE", "token revoke", nullptr, nullptr, nullptr},
};

void write_secret(const char *path, const char *secret)
{
    FILE *f = fopen(path, "we");
    ASSERT(f && fputs(secret, f) >= 0 && fclose(f) == 0);
}

/* ---- the ways to send an edit ---- */

struct answer {
    unsigned applied;
    bool objects;      /* it says that the edit does not fit the state */
    const char *token; /* or "" */
};

static struct answer by_ctl(const struct edit *e)
{
    const struct form *form = &forms[e->action];
    const struct scope *s = &scopes[e->scope];
    const struct credential *c = e->credential >= 0 ? &credentials[e->credential] : nullptr;
    const char *access = e->access == READ ? "read" : e->access == WRITE ? "write" : "readwrite";
    const char *keys = s->form == SCOPE_KEY      ? text("--key %s", s->low)
                       : s->form == SCOPE_PREFIX ? *s->low ? s->low : "--all"
                       : *s->high                ? text("--start %s --end %s", s->low, s->high)
                                                 : text("--start %s", s->low);
    const char *rest = form->parts & HAS_RIGHT ? text("%s %s", access, keys)
                       : !c                    ? e->action == USER_PASSWORD ? "--no-password" : ""
                       : c->form == PASSWORD   ? "--password-file password"
                       : c->secret             ? text("%" PRIu64, c->id)
                       : c->ttl_ms             ? text("--ttl %" PRIu64 "ms", c->ttl_ms)
                                               : "";
    if (c && c->form == PASSWORD)
        write_secret("password", c->secret);
    int status = ctl(store_urls(), "%s %s %s %s", form->command,
                     form->parts & HAS_USER ? user_name(e->user) : "",
                     form->parts & HAS_ROLE ? role_name(e->role) : "", rest);
    if (status == EXIT_USAGE || (status == EXIT_DENIED && world.plan.clusters == 1))
        violated(PROMISE_RIGHTS, ALL_KEYS, "'%s' was rejected: %s", form->command, ctl_error());
    if (status == EXIT_DONE && strcmp(ctl_output(), "exists already\n") == 0)
        return (struct answer){NO, true, ""};
    return (struct answer){status == EXIT_DONE                             ? YES
                           : status == EXIT_UNKNOWN || status == OS_KILLED ? PERHAPS
                                                                           : NO,
                           status == EXIT_NOT_FOUND,
                           text("%.*s", (int)strcspn(ctl_output(), "\n"), ctl_output())};
}

static struct answer answer_of(const struct call *call)
{
    bool succeeded = call_succeeded(call);
    return (struct answer){succeeded                      ? YES
                           : call->ending == CALL_UNKNOWN ? PERHAPS
                                                          : NO,
                           call->ending == CALL_ANSWERED && !succeeded,
                           string_of(call->reply, "token")};
}

static struct answer by_grpc(struct prng *p, const struct edit *e)
{
    const struct form *form = &forms[e->action];
    const struct credential *c = e->credential >= 0 ? &credentials[e->credential] : nullptr;
    json_t *q = json_pack("{s:s}", "action", form->name);
    if (form->parts & HAS_USER)
        set_string(q, "user", user_name(e->user));
    if (form->parts & HAS_ROLE)
        set_string(q, "role", role_name(e->role));
    if (form->parts & HAS_RIGHT)
        json_object_set_new(q, "right", right_of(e->scope, e->access));
    if (c && c->form == PASSWORD)
        set_string(q, "password", c->secret);
    else if (c)
        set_number(q, c->secret ? "token_id" : "ttl_ms", c->secret ? c->id : c->ttl_ms);
    return answer_of(users_call(p, "auth change", q, true));
}

/* Users may revoke their own tokens. The edit is uncertain while it is under way, so a refusal is judged here. */
static struct answer by_owner(struct prng *p, const struct edit *e, const struct pass *pass)
{
    bool http = one_in(p, 2) || world.plan.etcd;
    json_t *q = json_pack("{s:I,s:s*}", "token_id", (json_int_t)credentials[e->credential].id,
                          "action", http ? nullptr : forms[e->action].name);
    const struct call *call = users_call_as(p, pass, http ? "own account" : "auth change", q, true);
    struct answer a = answer_of(call);
    a.objects |= call->ending == CALL_REFUSED &&
                 strcmp(string_of(call->reply, "error"), "forbidden") == 0 &&
                 !rights_may_lag(call) && rights_known_since(call) > 0;
    return a;
}

static struct answer by_etcd(struct prng *p, const struct edit *e)
{
    const struct form *form = &forms[e->action];
    json_t *q = e->action == ROLE_REVOKE ? permission_of(e->scope, READ) : json_object();
    if (form->etcd_user)
        set_string(q, form->etcd_user, user_name(e->user));
    if (form->etcd_role)
        set_string(q, form->etcd_role, role_name(e->role));
    if (e->action == ROLE_GRANT)
        json_object_set_new(q, "perm", permission_of(e->scope, e->access));
    if (e->credential >= 0)
        set_string(q, "password", credentials[e->credential].secret);
    else if (e->action == USER_ADD)
        json_object_set_new(q, "options", json_pack("{s:b}", "no_password", true));
    if (e->credential % 2 == 1) /* it counts only in place of an empty password */
        set_string(q, "hashedPassword", "aWdub3JlZA==");
    return answer_of(users_call(p, text("etcd %s", form->etcd_method), q, true));
}

/* ---- edits ---- */

static int credential_for(struct prng *p, const struct edit *e)
{
    bool password = (e->action == USER_ADD || e->action == USER_PASSWORD) && !one_in(p, 5);
    if (!password && e->action != TOKEN_CREATE)
        return e->action == TOKEN_REVOKE ? e->credential : -1;
    ASSERT(credential_count < CREDENTIALS_MAX);
    credentials[credential_count] = (struct credential){
        .user = e->user,
        .form = password ? PASSWORD : TOKEN,
        .asked_at = os_now(),
        .secret = password ? text("secret-%d", credential_count) : nullptr,
        .ttl_ms = password ? 0 : ONE_OF(p, 0, 0, TOKEN_TTL_MS, TOKEN_TTL_MS, SHORT_TTL_MS, 1)};
    return credential_count++;
}

/* Half of the edits of unknown outcome are repeated. */
static void perform(struct prng *p, struct edit e)
{
    uint64_t began = os_now();
    unsigned losses = world.losses;
    const struct users before = users_during(began, began);
    e.credential = credential_for(p, &e);
    bool etcd = one_in(p, 3) != world.plan.etcd && forms[e.action].etcd_method &&
                (e.action != USER_PASSWORD || e.credential >= 0);
    e.replaces = etcd && e.action == ROLE_GRANT;
    e.access = etcd && e.action == ROLE_REVOKE ? READWRITE : e.access;
    const struct pass *owner = e.action == TOKEN_REVOKE && one_in(p, 2)
                                   ? users_pass(p, credentials[e.credential].user)
                                   : nullptr;
    edit_begins(&e);
    bool command = (one_in(p, world.busy > 0 ? 3 : 20) || world.plan.etcd) && *store_urls();
    struct answer a = owner     ? by_owner(p, &e, owner)
                      : etcd    ? by_etcd(p, &e)
                      : command ? by_ctl(&e)
                                : by_grpc(p, &e);
    unsigned applies = losses == world.losses ? edit_applies(&e, &before) : PERHAPS;
    if (e.action == TOKEN_REVOKE && credentials[e.credential].ttl_ms < TOKEN_TTL_MS &&
        credentials[e.credential].ttl_ms > 0)
        applies |= NO; /* it may have expired meanwhile */
    if (a.applied == YES ? applies == NO : a.objects && applies == YES)
        violated(PROMISE_RIGHTS, ALL_KEYS, "the last %s should have %s", forms[e.action].command,
                 a.objects ? "succeeded" : "failed");
    if (a.applied == YES && e.action == TOKEN_CREATE) {
        credentials[e.credential].secret = a.token;
        credentials[e.credential].id = strtoull(a.token + strlen("rkv_"), nullptr, 10);
    }
    if (e.credential >= 0 && e.action != TOKEN_REVOKE)
        credentials[e.credential].received_at = os_now();
    edit_ends(&e, a.applied);
    if (a.applied == PERHAPS && one_in(p, 2))
        perform(p, e);
}

static struct edit draw_edit(struct prng *p)
{
    struct edit e = {.credential = -1};
    unsigned sum = 0, tokens = 0;
    for (int i = 0; i < credential_count; i++)
        if (credentials[i].form == TOKEN && credentials[i].secret && one_in(p, ++tokens))
            e.credential = i;
    for (enum action a = 0; a < (tokens > 0 ? ACTIONS : TOKEN_REVOKE); a++)
        if (prng_below(p, sum += forms[a].weight) < forms[a].weight)
            e.action = a;
    e.user = (int)prng_below(p, USERS);
    e.role = (int)prng_below(p, forms[e.action].parts & HAS_USER ? ROLES : MONITOR);
    e.scope = one_in(p, 3) ? 0 : (int)prng_below(p, SCOPES);
    e.access = (unsigned)ONE_OF(p, READ, WRITE, READWRITE, READWRITE);
    return e;
}

static bool fits(const struct edit *e)
{
    const struct users f = users_during(os_now(), os_now());
    return edit_applies(e, &f) & YES;
}

static bool change_users(struct prng *p)
{
    if (!world.plan.auth)
        return false;
    for (uint64_t count = between(p, 1, 3); count > 0; count--) {
        struct edit e = draw_edit(p);
        for (int draws = one_in(p, 8) ? 0 : DRAWS_MAX; draws > 0 && !fits(&e); draws--)
            e = draw_edit(p);
        perform(p, e);
    }
    return !one_in(p, 3) || users_read(p);
}

static void perform_if_it_fits(struct prng *p, struct edit e)
{
    if (fits(&e))
        perform(p, e);
}

/* Prefers one that has some of the keys in use, but not all. */
static int draw_partial_scope(struct prng *p)
{
    int scope = 0;
    for (int draws = one_in(p, 4) ? 1 : DRAWS_MAX; draws > 0; draws--) {
        scope = (int)between(p, 1, SCOPES - 1);
        uint32_t keys = keys_between(scopes[scope].low, scopes[scope].high) & world.plan.keys;
        if (keys != 0 && keys != world.plan.keys)
            break;
    }
    return scope;
}

static bool has_lasting_token(int user)
{
    const struct users f = users_during(os_now(), os_now());
    bool found = false;
    for (int i = 0; i < credential_count; i++)
        found |= credentials[i].user == user && credentials[i].form == TOKEN &&
                 credentials[i].ttl_ms != SHORT_TTL_MS && pass_is_valid(&f, i);
    return found;
}

/* One user may write all keys and read some, one may read all and write some, and one has both rights to some and to
 * etcd's locks. A request therefore often lacks exactly one right of some user. */
static void equip(struct prng *p, int user)
{
    static const struct {
        unsigned everywhere, in_part, in_locks;
    } profiles[USERS] = {{WRITE, READ, 0}, {READ, WRITE, 0}, {0, READWRITE, READWRITE}};
    struct edit e = {
        .user = user, .role = one_in(p, 8) ? (int)prng_below(p, MONITOR) : user, .credential = -1};
    const struct {
        int scope;
        unsigned access;
    } rights[] = {{0, profiles[user].everywhere},
                  {draw_partial_scope(p), profiles[user].in_part},
                  {SCOPES - 1, profiles[user].in_locks}};
    for (int i = 0; i < 2; i++) {
        e.action = i == 0 ? USER_ADD : ROLE_ADD;
        perform_if_it_fits(p, e);
    }
    for (size_t i = 0; i < COUNT(rights); i++) {
        e.action = ROLE_GRANT;
        e.scope = rights[i].scope;
        e.access = rights[i].access;
        if (e.access && !one_in(p, 8))
            perform_if_it_fits(p, e);
    }
    e.action = USER_GRANT;
    perform_if_it_fits(p, e);
    e.role = MONITOR;
    if (one_in(p, 4))
        perform_if_it_fits(p, e);
    e.action = TOKEN_CREATE;
    for (int i = 0; i < 3 && !has_lasting_token(user); i++)
        perform_if_it_fits(p, e);
}

static bool equip_user(struct prng *p)
{
    if (world.plan.auth)
        equip(p, (int)prng_below(p, USERS));
    return world.plan.auth;
}

/* A random edit seldom concerns an open watch, and is seldom followed at once by a change that it must not show. */
static bool cut_off_watcher(struct prng *p)
{
    if (watching_credential < 0)
        return false;
    const struct credential *c = &credentials[watching_credential];
    struct edit e = {.user = c->user, .credential = watching_credential};
    const char *key = key_name(watched_key);
    const struct node *late = rights_read_as_watcher(p);
    EACH_NODE(n)
        if (late && late != late->cluster->first_to_apply && n->cluster == late->cluster &&
            n->host->cut_until[late->host->number] < os_now() + LATE_US)
            n->host->cut_until[late->host->number] = os_now() + LATE_US;
    watching_credential = -1;
    e.action = one_in(p, 2) || c->form == CERTIFICATE ? USER_REVOKE
               : c->form == PASSWORD                  ? USER_PASSWORD
                                                      : TOKEN_REVOKE;
    for (; e.role < (e.action == USER_REVOKE ? ROLES : 1); e.role++)
        perform_if_it_fits(p, e);
    os_sleep(1);               /* a call of the same instant counts as concurrent with the edit */
    rights_read_as_watcher(p); /* its node may not have heard yet that the right has ended */
    users_call(p, "put",
               json_pack("{s:s,s:s}", "key", key, "value", draw_value(p, key_number(key))), true);
    os_sleep(between(p, 0, OS_S));
    equip(p, c->user);
    return true;
}

const struct act rights_acts[] = {
    {"users are changed", 20, LAYOUT_ANY, change_users},
    {"a watching user loses access", 24, LAYOUT_ANY, cut_off_watcher},
    {"a user is equipped", 4, LAYOUT_ANY, equip_user},
    {"users are read", 3, LAYOUT_ANY, users_read},
    {.name = nullptr},
};

/* ---- the start and the end ---- */

/* All nodes share one certificate, because issuing is slow. */
void rights_prepare(void)
{
    const char *hosts = "10.0.0.1";
    for (int host = 2; host < OS_HOSTS_MAX; host++)
        hosts = text("%s,10.0.0.%d", hosts, host);
    const char *clients = "";
    for (int user = 0; world.plan.certificates && user < USERS; user++)
        clients = text("%s --client %s", clients, user_name(user));
    if (run_program(&world.programs->ctl, text("raftkv-ctl certs --dir tls --node node=%s%s", hosts,
                                               clients)) != EXIT_DONE)
        violated(PROMISE_CRASH, ALL_KEYS, "no certificates were issued: %s", ctl_error());
    ctl_add_options("--tls-ca tls/ca.crt");
    if (world.plan.certificates)
        ctl_add_options("--tls-cert tls/node.crt --tls-key tls/node.key");
}

static const json_t *insist(struct prng *p, const char *kind, json_t *request)
{
    for (uint64_t began = os_now();; os_sleep(RETRY_US)) {
        const struct call *call =
            users_call(p, kind, request, has(request, "action") || strstr(kind, "etcd User"));
        if (call->ending == CALL_ANSWERED)
            return call->reply;
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s", call_shown(call));
    }
}

static void switch_authentication(struct prng *p, bool on)
{
    const char *status = one_in(p, 2) && !world.plan.etcd ? "auth read" : "etcd AuthStatus";
    for (uint64_t began = os_now(); flag_of(insist(p, status, json_object()), "enabled") != on;) {
        if (os_now() > patience_from(began))
            violated(PROMISE_RIGHTS, ALL_KEYS, "authentication cannot be switched");
        if (one_in(p, 3))
            ctl(store_urls(), "auth %s", on ? "enable" : "disable");
        else if (one_in(p, 2) || world.plan.etcd)
            users_call(p, on ? "etcd AuthEnable" : "etcd AuthDisable", json_object(), true);
        else
            users_call(p, "auth change", json_pack("{s:s}", "action", on ? "ENABLE" : "DISABLE"),
                       true);
    }
}

/* With --tls-client-ca, a client without a header is identified by its certificate. */
static void add_forged_credentials(const char *token)
{
    const char *forged =
        text("%.*s%c%s", (int)strlen(token) - 2, token, token[strlen(token) - 2] == '0' ? '1' : '0',
             token + strlen(token) - 1);
    credentials[credential_count++] = (struct credential){.form = FORGED, .secret = forged};
    if (!world.plan.certificates)
        credentials[credential_count++] = (struct credential){.form = FORGED, .secret = ""};
}

/* Users may not create indexes, and few of the others' would have a prefix that some user may read. */
static void create_index(struct prng *p)
{
    users_call(p, "index creation",
               json_pack("{s:s,s:s,s:s}", "name", "by-tag", "path", "/t", "prefix",
                         text("%.2s", key_name(draw_key(p)))),
               true);
}

/* These two return a token of the administrator. */
static const char *add_root(struct prng *p)
{
    insist(p, "auth change", json_pack("{s:s,s:s}", "action", "USER_ADD", "user", "root"));
    insist(p, "auth change",
           json_pack("{s:s,s:s,s:s}", "action", "USER_GRANT", "user", "root", "role", "admin"));
    return string_of(
        insist(p, "auth change", json_pack("{s:s,s:s}", "action", "TOKEN_CREATE", "user", "root")),
        "token");
}

static const char *add_root_to_etcd(struct prng *p)
{
    if (world.plan.layout != LAYOUT_CONVERSION) {
        insist(p, "etcd UserAdd",
               json_pack("{s:s,s:s}", "name", "root", "password", ETCD_ROOT_PASSWORD));
        insist(p, "etcd UserGrantRole", json_pack("{s:s,s:s}", "user", "root", "role", "root"));
    }
    return string_of(operator_posts(p, "/tokens", "{\"user\":\"root\"}"), "token");
}

/* The model has etcd's users, so the ordinary checks of reads and logins apply to them. */
static void examine_converted_users(struct prng *p)
{
    if (!flag_of(insist(p, "etcd AuthStatus", json_object()), "enabled"))
        violated(PROMISE_RIGHTS, ALL_KEYS, "the conversion has disabled authentication");
    users_read_all(p);
    for (int i = 0; i < credential_count; i++)
        if (credentials[i].form == PASSWORD)
            users_call_as(p, pass_of(i), "etcd UserGet",
                          json_pack("{s:s}", "name", user_name(credentials[i].user)), false);
}

/* The administrator is created first, so a response that is lost does not lock the operator out. */
void rights_set_up(void)
{
    struct prng chance = random_stream("users", 0), *p = &chance;
    bool converted = world.plan.layout == LAYOUT_CONVERSION;
    if (!converted)
        users_start();
    const char *token = world.plan.etcd ? add_root_to_etcd(p) : add_root(p);
    write_secret("admin.token", token);
    ctl_add_options("--token-file admin.token");
    admin_authorization = text("Bearer %s", token);
    admin_token_id = strtoull(token + strlen("rkv_"), nullptr, 10);
    add_forged_credentials(token);
    if (converted)
        examine_converted_users(p);
    else
        switch_authentication(p, true);
    for (int user = 0; user < USERS; user++)
        if (!converted || one_in(p, 3))
            equip(p, user);
    users_settle();
    if (plan_has_model() && !one_in(p, 3))
        create_index(p);
}

void rights_inspect(void)
{
    struct prng chance = random_stream("users", 1), *p = &chance;
    for (int i = 0; i < 3; i++)
        users_read(p);
    if (world.plan.etcd && plan_has_model() && one_in(p, 2))
        rights_outlast_login(p);
    if (one_in(p, 3))
        switch_authentication(p, false);
}

/* Handshakes are slow, so such a run is small. Only raftkv-etcd has users without TLS. */
bool rights_plan(struct prng *p, struct plan *plan)
{
    if (!one_in(p, plan->etcd ? 2 : 5))
        return false;
    plan->tls = !plan->etcd || one_in(p, 4);
    plan->auth = !one_in(p, 10);
    plan->certificates = one_in(p, plan->etcd ? 2 : 4) && plan->tls;
    plan->audit |= one_in(p, 3);
    plan->members = plan->members < 3 ? plan->members : plan->clusters > 2 ? 2 : 3;
    plan->clients = plan->clients < 4 ? plan->clients : 4;
    plan->requests = plan->requests < 30 ? plan->requests : 30;
    plan->watchers = (unsigned)between(p, 1, 3);
    plan->acts += plan->auth ? 6 : 0;
    return true;
}
