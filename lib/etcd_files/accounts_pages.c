/*
 * Translates etcd's users and roles into RaftKV's. Roles and then users are numbered in the order of their
 * names. The names root and admin are exchanged, as they are on the etcd port.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/etcd_files/accounts.h"

enum { FIRST_ID = AUTH_ROLE_MONITOR + 1, BUILT_IN_ROLES = 2 };

static int refuse(const char *kind, const struct account *item, const char *what, int limit,
                  const char *unit, struct err *err)
{
    return err_set(err, ERR_TOO_LARGE, "the %s %s has %s %d %s; change that in etcd first", kind,
                   dir_file_quote(item->name).text, what, limit, unit);
}

static int check_name(const char *kind, const struct account *item, struct err *err)
{
    return auth_name_valid(item->name)
               ? 0
               : refuse(kind, item, "a name with a control character or more than", AUTH_NAME_BYTES,
                        "bytes", err);
}

static struct span span_of_grant(const struct account_grant *g)
{
    return (struct span){g->key, g->end};
}

static int by_span(const void *one, const void *other)
{
    return mirror_compose_span_order(span_of_grant(one), span_of_grant(other));
}

/* Earlier releases of etcd stored such permissions. */
static bool allows_nothing(const struct account_grant *g)
{
    bool bounded = g->end.len > 1 || (g->end.len == 1 && g->end.data[0] != 0);
    return g->access == 0 || g->key.len == 0 || (bounded && slice_compare(g->key, g->end) >= 0);
}

static int finish_role(struct account *role, struct err *err)
{
    bool is_root = disk_is(role->name, ACCOUNTS_ROOT);
    if (role->count > 0)
        qsort(role->grants, role->count, sizeof(*role->grants), by_span);
    for (size_t i = role->count; i-- > 0;) {
        struct account_grant *g = &role->grants[i];
        bool repeated = i > 0 && by_span(g - 1, g) == 0;
        if (repeated)
            g[-1].access |= g->access;
        if (repeated || is_root || allows_nothing(g))
            accounts_drop_grant(role, i);
        else if (g->key.len > AUTH_BOUND_BYTES || g->end.len > AUTH_BOUND_BYTES)
            return refuse("role", role, "a permission whose key has more than", AUTH_BOUND_BYTES,
                          "bytes", err);
    }
    if (role->count > AUTH_ROLE_RIGHTS_MAX)
        return refuse("role", role, "more than", AUTH_ROLE_RIGHTS_MAX, "permissions", err);
    return check_name("role", role, err);
}

static int finish_user(const struct accounts *a, struct account *user, struct err *err)
{
    for (size_t i = user->count; i-- > 0;) {
        const struct account_grant *g = &user->grants[i];
        if ((i > 0 && by_span(g - 1, g) == 0) ||
            (!disk_is(g->key, ACCOUNTS_ROOT) && !accounts_find(&a->roles, g->key)))
            accounts_drop_grant(user, i);
    }
    if (user->no_password)
        user->password.len = 0;
    if (user->count > AUTH_USER_ROLES_MAX)
        return refuse("user", user, "more than", AUTH_USER_ROLES_MAX, "roles", err);
    if (user->password.len > AUTH_PASSWORD_BYTES ||
        (user->password.len > 0 && memchr(user->password.data, 0, user->password.len)))
        return refuse("user", user, "a password hash with a NUL or more than", AUTH_PASSWORD_BYTES,
                      "bytes", err);
    return check_name("user", user, err);
}

int accounts_finish(struct accounts *a, struct err *err)
{
    int code = 0;
    if (a->users.count > AUTH_USERS_MAX || a->roles.count > AUTH_ROLES_MAX - BUILT_IN_ROLES)
        return err_set(
            err, ERR_TOO_LARGE, "there are %zu users and %zu roles, but RaftKV allows %d and %d",
            a->users.count, a->roles.count, AUTH_USERS_MAX, AUTH_ROLES_MAX - BUILT_IN_ROLES);
    for (size_t i = 0; i < a->roles.count && code == 0; i++)
        code = finish_role(&a->roles.items[i], err);
    for (size_t i = 0; i < a->users.count && code == 0; i++)
        code = finish_user(a, &a->users.items[i], err);
    return code;
}

uint64_t accounts_last_id(const struct accounts *a)
{
    size_t count = a->roles.count + a->users.count;
    return count > 0 ? FIRST_ID + count - 1 : 0;
}

static uint64_t role_id(const struct accounts *a, struct slice name)
{
    if (disk_is(name, ACCOUNTS_ROOT))
        return AUTH_ROLE_ADMIN;
    return FIRST_ID + (uint64_t)(accounts_find(&a->roles, name) - a->roles.items);
}

static struct slice role_name(const struct account *role)
{
    if (disk_is(role->name, ACCOUNTS_ROOT))
        return slice_str(AUTH_ROOT_RECORD_NAME);
    return disk_is(role->name, AUTH_ADMIN_NAME) ? slice_str(ACCOUNTS_ROOT) : role->name;
}

static bool compose_role(const struct account *role, uint64_t id, struct mirror_composer *c)
{
    bool fits = mirror_compose_role(c, id, role_name(role));
    for (size_t i = 0; i < role->count && fits; i++) {
        const struct auth_right right = {span_of_grant(&role->grants[i]), role->grants[i].access};
        fits = mirror_compose_right(c, id, &right);
    }
    return fits;
}

/* The user's id also serves as the credential of its password, since no token will have that number. */
static bool compose_user(const struct accounts *a, size_t position, struct mirror_composer *c)
{
    const struct account *user = &a->users.items[position];
    struct auth_user u = {.id = FIRST_ID + a->roles.count + position};
    memcpy(u.name, user->name.data, user->name.len);
    if (user->password.len > 0) {
        memcpy(u.password, user->password.data, user->password.len);
        u.password_version = u.id;
    }
    for (; u.role_count < user->count; u.role_count++)
        u.roles[u.role_count] = role_id(a, user->grants[u.role_count].key);
    return mirror_compose_user(c, &u);
}

bool accounts_compose(const struct accounts *a, struct mirror_composer *c)
{
    bool fits = (!a->enabled && accounts_last_id(a) == 0) || mirror_compose_switch(c, a->enabled);
    /* A snapshot by release 0.4.0 has the record of the role root as an ordinary role. */
    const bool recorded = accounts_find(&a->roles, slice_str(AUTH_ROOT_RECORD_NAME)) != nullptr;
    for (size_t i = 0; i < a->roles.count && fits; i++)
        if (!recorded || !disk_is(a->roles.items[i].name, ACCOUNTS_ROOT))
            fits = compose_role(&a->roles.items[i], FIRST_ID + i, c);
    for (size_t i = 0; i < a->users.count && fits; i++)
        fits = compose_user(a, i, c);
    return fits;
}
