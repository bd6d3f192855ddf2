/*
 * What etcd cannot express is left out, so that nobody gains access by the export.
 *
 * The role names root and admin are exchanged, as on the etcd port (api_etcd/auth.c). A password that
 * is not a bcrypt hash becomes an empty hash, which no password matches. Such a user does not get the
 * option no_password, because etcd would then ignore a new password.
 */
#include "lib/etcd_files/export_auth.h"

#include <bsd/sys/endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/net/grpc/etcd_proto.h"

#define ROOT "root"

/* The fields of authpb.User and authpb.Role. */
enum { NAME = 1, USER_PASSWORD = 2, USER_ROLES = 3, USER_OPTIONS = 4, ROLE_PERMISSIONS = 2 };
enum { MESSAGE_BYTES = 2 * AUTH_ROLE_RIGHTS_MAX * (AUTH_BOUND_BYTES + 16) };

static const char *etcd_name_of(const struct auth_role *r)
{
    if (r->id == AUTH_ROLE_ADMIN)
        return ROOT;
    return strcmp(r->name, ROOT) == 0 ? AUTH_ADMIN_NAME : r->name;
}

static bool has_role(const struct auth_user *u, uint64_t role)
{
    for (uint32_t i = 0; i < u->role_count; i++)
        if (u->roles[i] == role)
            return true;
    return false;
}

static bool is_bcrypt(const char *hash)
{
    return strncmp(hash, "$2", 2) == 0;
}

static int by_etcd_name(const void *one, const void *other)
{
    return strcmp(etcd_name_of(*(const struct auth_role *const *)one),
                  etcd_name_of(*(const struct auth_role *const *)other));
}

static void put_message(struct bolt_writer *w, const char *name, struct buf *message)
{
    bolt_writer_put(w, slice_str(name), slice_of(message->data, message->len));
    buf_clear(message);
}

/* ---- roles ---- */

static int by_key(const void *one, const void *other)
{
    const struct etcd_permission *a = one, *b = other;
    int order = slice_compare(a->key, b->key);
    return order != 0 ? order : slice_compare(a->range_end, b->range_end);
}

static void role_encode(const struct auth_role *role, struct buf *out)
{
    struct etcd_permission *list = mem_calloc(AUTH_ROLE_RIGHTS_MAX, sizeof(*list));
    size_t count = 0;
    for (const struct auth_right *r = nullptr;
         count < AUTH_ROLE_RIGHTS_MAX && (r = auth_next_right(role, r)) != nullptr;) {
        int64_t type = r->access == AUTH_READ    ? ETCD_PERMIT_READ
                       : r->access == AUTH_WRITE ? ETCD_PERMIT_WRITE
                                                 : ETCD_PERMIT_READWRITE;
        list[count++] = (struct etcd_permission){type, r->span.key, r->span.end};
    }
    qsort(list, count, sizeof(*list), by_key);
    protobuf_nest(NAME, slice_str(etcd_name_of(role)), out);
    for (size_t i = 0; i < count; i++)
        protobuf_put(ROLE_PERMISSIONS, &etcd_permission_message, &list[i], out);
    mem_free(list);
}

/* In etcd the role root exists only once it has been added, and adding it again fails. */
static bool is_exported(const struct auth *a, const struct auth_role *r)
{
    if (r->id != AUTH_ROLE_ADMIN)
        return r->id != AUTH_ROLE_MONITOR && strcmp(r->name, AUTH_ROOT_RECORD_NAME) != 0;
    if (auth_role_named(a, slice_str(AUTH_ROOT_RECORD_NAME)))
        return true;
    for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;)
        if (has_role(u, AUTH_ROLE_ADMIN))
            return true;
    return false;
}

static void roles_write(const struct auth *a, struct bolt_writer *w, struct buf *message)
{
    size_t count = 0;
    for (const struct auth_role *r = nullptr; (r = auth_next_role(a, r)) != nullptr;)
        count++;
    const struct auth_role **roles = mem_calloc(count + 1, sizeof(const struct auth_role *));
    count = 0;
    for (const struct auth_role *r = nullptr; (r = auth_next_role(a, r)) != nullptr;)
        if (is_exported(a, r))
            roles[count++] = r;
    qsort(roles, count, sizeof(const struct auth_role *), by_etcd_name);
    for (size_t i = 0; i < count; i++) {
        role_encode(roles[i], message);
        put_message(w, etcd_name_of(roles[i]), message);
    }
    mem_free(roles);
}

/* ---- users ---- */

/* etcd finds a user's role root by a binary search. */
static void user_encode(const struct auth *a, const struct auth_user *u, struct buf *out)
{
    const struct etcd_user_options options = {.no_password = u->password[0] == '\0'};
    const struct auth_role *roles[AUTH_USER_ROLES_MAX];
    size_t count = 0;
    for (uint32_t i = 0; i < u->role_count; i++) {
        roles[count] = auth_role(a, u->roles[i]);
        count += roles[count] && u->roles[i] != AUTH_ROLE_MONITOR;
    }
    qsort(roles, count, sizeof(const struct auth_role *), by_etcd_name);
    protobuf_nest(NAME, slice_str(u->name), out);
    if (is_bcrypt(u->password))
        protobuf_nest(USER_PASSWORD, slice_str(u->password), out);
    for (size_t i = 0; i < count; i++)
        protobuf_nest(USER_ROLES, slice_str(etcd_name_of(roles[i])), out);
    protobuf_put(USER_OPTIONS, &etcd_user_options_message, &options, out);
}

void export_auth_write(const struct auth *a, struct bolt_writer *w)
{
    const uint8_t enabled = auth_enabled(a);
    uint8_t revision[8];
    struct buf message;
    buf_init(&message, MESSAGE_BYTES);
    be64enc(revision, auth_version(a) > 0 ? auth_version(a) : 1);
    bolt_writer_bucket(w, "auth");
    bolt_writer_put(w, slice_str("authEnabled"), slice_of(&enabled, 1));
    bolt_writer_put(w, slice_str("authRevision"), slice_of(revision, sizeof(revision)));
    bolt_writer_bucket(w, "authRoles");
    roles_write(a, w, &message);
    bolt_writer_bucket(w, "authUsers");
    for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;) {
        user_encode(a, u, &message);
        put_message(w, u->name, &message);
    }
    buf_release(&message);
}

/* ---- what is lost ---- */

static bool loses_password(const struct auth_user *u)
{
    return u->password[0] != '\0' && !is_bcrypt(u->password);
}

/* A login is not counted, because etcd's own logins end with a restart too. */
static bool loses_token(const struct auth_user *u)
{
    for (const struct auth_token *t = nullptr; (t = auth_next_token(u, t)) != nullptr;)
        if (!t->login)
            return true;
    return false;
}

static bool loses_monitor(const struct auth_user *u)
{
    return has_role(u, AUTH_ROLE_MONITOR);
}

void export_auth_losses(const struct auth *a, void (*tell)(void *self, const char *text),
                        void *self)
{
    static const struct {
        bool (*concerns)(const struct auth_user *u);
        const char *text;
    } losses[] = {
        {loses_password, "etcd cannot verify Argon2 hashes, so these users need a new password"},
        {loses_token, "etcd has no lasting tokens, so those of these users end"},
        {loses_monitor, "etcd has no role monitor, so these users lose it"},
    };
    const struct auth_user *root = auth_user_named(a, slice_str(ROOT));
    for (size_t i = 0; i < sizeof(losses) / sizeof(losses[0]); i++) {
        const struct auth_user *first = nullptr;
        char text[ERR_TEXT_BYTES], others[48] = "";
        size_t count = 0;
        for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;)
            if (losses[i].concerns(u) && count++ == 0)
                first = u;
        if (!first)
            continue;
        if (count > 1)
            snprintf(others, sizeof(others), " and %zu more", count - 1);
        snprintf(text, sizeof(text), "%s: %s%s", losses[i].text, first->name, others);
        tell(self, text);
    }
    if (auth_enabled(a) && !(root && has_role(root, AUTH_ROLE_ADMIN) && !loses_password(root)))
        tell(self, "authentication is enabled, but etcd will have no usable user root; disable "
                   "authentication before the export, and set up the users again in etcd");
}
