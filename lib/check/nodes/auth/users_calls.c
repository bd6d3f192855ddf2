/* The calls that log in, and that change and read users. */
#include <string.h>

#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"

#define AUTH(method)      "/raftkv.v1.AuthService/" method
#define ETCD_KIND(method) {"etcd " method, 0, BY_ETCD, ETCD("Auth/" method), .route = nullptr}

static void login_for_http(json_t *fields)
{
    json_object_set_new(fields, "body",
                        json_pack("{s:O,s:O}", "user", json_object_get(fields, "user"), "password",
                                  json_object_get(fields, "password")));
    json_object_del(fields, "user");
    json_object_del(fields, "password");
}

/* None of them is drawn, and they do not concern the model of the keys. raftkv-ctl makes the changes over HTTP. */
const struct kind user_kinds[] = {
    {"login", 0, BY_NATIVE, AUTH("Login"), "POST /auth/login", .for_http = login_for_http},
    /* These three get their routes in rights_attempts.c. */
    {"administration", 0, .route = nullptr},
    {"monitoring", 0, .route = nullptr},
    {"own account", 0, BY_HTTP, .route = "DELETE /tokens/{token_id}"},
    {"auth change", 0, 1 << API_BY_GRPC, AUTH("Change"), .route = nullptr},
    {"auth read", 0, 1 << API_BY_GRPC, AUTH("Read"), .route = nullptr},
    {"etcd login", 0, BY_ETCD, ETCD("Auth/Authenticate"), .route = nullptr},
    ETCD_KIND("AuthEnable"),
    ETCD_KIND("AuthDisable"),
    ETCD_KIND("AuthStatus"),
    ETCD_KIND("UserAdd"),
    ETCD_KIND("UserGet"),
    ETCD_KIND("UserList"),
    ETCD_KIND("UserDelete"),
    ETCD_KIND("UserChangePassword"),
    ETCD_KIND("UserGrantRole"),
    ETCD_KIND("UserRevokeRole"),
    ETCD_KIND("RoleAdd"),
    ETCD_KIND("RoleGet"),
    ETCD_KIND("RoleList"),
    ETCD_KIND("RoleDelete"),
    ETCD_KIND("RoleGrantPermission"),
    ETCD_KIND("RoleRevokePermission"),
    {.name = nullptr},
};

struct call *users_call_as(struct prng *p, const struct pass *pass, const char *kind,
                           json_t *request, bool writes)
{
    static struct client admin;
    if (!admin.name[0])
        client_init(&admin, "operator");
    prng_seed(&admin.prng, prng_next(p));
    admin.patient = world.busy == 0;
    admin.pass = pass;
    return call_simply(&admin, kind, request, writes);
}

struct call *users_call(struct prng *p, const char *kind, json_t *request, bool writes)
{
    return users_call_as(p, nullptr, kind, request, writes);
}

const struct pass *users_pass(struct prng *p, int user)
{
    const struct users f = users_during(os_now(), os_now());
    const struct pass *chosen = nullptr;
    unsigned count = 0;
    for (int i = 0; i < credential_count; i++)
        if (credentials[i].user == user && pass_is_valid(&f, i) && one_in(p, ++count))
            chosen = pass_of(i);
    return chosen;
}

json_t *right_of(int scope, unsigned access)
{
    const struct scope *s = &scopes[scope];
    json_t *right = json_pack("{s:s,s:s}", "key", s->low, "access",
                              access == READ    ? "READ"
                              : access == WRITE ? "WRITE"
                                                : "READWRITE");
    set_flag(right, "prefix", s->form == SCOPE_PREFIX);
    if (s->form == SCOPE_RANGE)
        json_object_set_new(right, "end", *s->high ? json_string(s->high) : json_stringn("", 1));
    return without_defaults(right);
}

json_t *permission_of(int scope, unsigned access)
{
    const struct scope *s = &scopes[scope];
    json_t *permission = json_pack("{s:s%}", "key", s->low, *s->low ? strlen(s->low) : 1);
    if (access != READ)
        set_string(permission, "permType", access == WRITE ? "WRITE" : "READWRITE");
    if (s->form != SCOPE_KEY)
        json_object_set_new(permission, "range_end",
                            json_stringn(s->high, *s->high ? strlen(s->high) : 1));
    return permission;
}
