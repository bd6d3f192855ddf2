/* The copy of users, roles and tokens in memory, which is built from their rows. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/wire_internal.h"

static const struct slice nothing = {nullptr, 0};

bool auth_name_valid(struct slice name)
{
    for (size_t i = 0; i < name.len; i++)
        if (name.data[i] < ' ' || name.data[i] == 0x7f)
            return false;
    return name.len > 0 && name.len <= AUTH_NAME_BYTES;
}

/* ---- indexes ---- */

static int link_compare(const struct auth_link *a, const struct auth_link *b)
{
    if (a->number != b->number)
        return a->number < b->number ? -1 : 1;
    return slice_compare(a->name, b->name);
}

RB_GENERATE_INTERNAL(auth_tree, auth_link, node, link_compare, [[maybe_unused]] static)

static void *owner_of(const struct auth_link *link)
{
    return link ? link->owner : nullptr;
}

void *auth_index_find(const struct auth_index *index, uint64_t number, struct slice name)
{
    const struct auth_link key = {.number = number, .name = name};
    const struct auth_link *at = RB_ROOT(&index->tree);
    for (int order; at && (order = link_compare(&key, at)) != 0;)
        at = order < 0 ? RB_LEFT(at, node) : RB_RIGHT(at, node);
    return owner_of(at);
}

/* Returns the owner of the first link if `after` is NULL. */
static void *index_next(const struct auth_index *index, const struct auth_link *after)
{
    const struct auth_link *at = RB_ROOT(&index->tree), *next = nullptr;
    while (at) {
        bool later = !after || link_compare(at, after) > 0;
        next = later ? at : next;
        at = later ? RB_LEFT(at, node) : RB_RIGHT(at, node);
    }
    return owner_of(next);
}

static void index_add(struct auth_index *index, struct auth_link *link, uint64_t number,
                      struct slice name, void *owner)
{
    *link = (struct auth_link){.number = number, .name = name, .owner = owner};
    const struct auth_link *other = RB_INSERT(auth_tree, &index->tree, link);
    ASSERT(!other);
    index->count++;
}

static void index_remove(struct auth_index *index, struct auth_link *link)
{
    RB_REMOVE(auth_tree, &index->tree, link);
    index->count--;
}

/* ---- the sizes of rows ---- */

enum {
    ROW_BYTES = 15 + 10, /* the heads of an item and of its key */
    TOKEN_ROW_BYTES = ROW_BYTES + 2 + 3 * 8 + AUTH_TOKEN_BYTES,
};

static uint64_t user_bytes(const struct auth_user *u)
{
    return ROW_BYTES + 2 + strlen(u->name) + strlen(u->password) +
           (2 + u->role_count) * sizeof(uint64_t);
}

static uint64_t role_bytes(const struct role *r)
{
    return ROW_BYTES + strlen(r->public.name);
}

static uint64_t right_bytes(const struct right *right)
{
    return ROW_BYTES + right->link.name.len + sizeof(uint64_t);
}

/* ---- removal ---- */

static void token_remove(struct auth *a, struct user *u, struct token *t)
{
    a->bytes -= TOKEN_ROW_BYTES;
    index_remove(&a->tokens, &t->by_id);
    index_remove(&u->tokens, &t->by_slot);
    mem_free(t);
}

static void user_remove(struct auth *a, struct user *u)
{
    for (struct token *t; (t = index_next(&u->tokens, nullptr)) != nullptr;)
        token_remove(a, u, t);
    a->bytes -= user_bytes(&u->public);
    index_remove(&a->users, &u->by_id);
    index_remove(&a->user_names, &u->by_name);
    powers_free(u->powers);
    mem_free(u);
}

static void right_remove(struct auth *a, struct role *r, struct right *right)
{
    a->bytes -= right_bytes(right);
    index_remove(&r->rights, &right->link);
    mem_free(right);
}

static void role_remove(struct auth *a, struct role *r)
{
    for (struct right *right; (right = index_next(&r->rights, nullptr)) != nullptr;)
        right_remove(a, r, right);
    a->bytes -= role_bytes(r);
    index_remove(&a->roles, &r->by_id);
    index_remove(&a->role_names, &r->by_name);
    mem_free(r);
}

static void remove_all(struct auth *a)
{
    for (struct user *u; (u = index_next(&a->users, nullptr)) != nullptr;)
        user_remove(a, u);
    for (struct role *r; (r = index_next(&a->roles, nullptr)) != nullptr;)
        role_remove(a, r);
}

/* ---- rows; each function gets the value, or NULL if the row is deleted ---- */

/* A cluster that was converted from etcd may have an ordinary role called monitor. The built-in one is absent
 * for as long as that exists. */
static bool take_role(struct auth *a, uint64_t id, const struct slice *name)
{
    const struct slice monitor = slice_str(AUTH_MONITOR_NAME);
    struct role *r = auth_index_find(&a->roles, id, nothing);
    if (!name) {
        if (r && id > AUTH_ROLE_MONITOR)
            role_remove(a, r);
        return auth_role_named(a, monitor) || take_role(a, AUTH_ROLE_MONITOR, &monitor);
    }
    struct role *built_in = auth_index_find(&a->roles, AUTH_ROLE_MONITOR, nothing);
    if (!r && built_in && slice_compare(*name, monitor) == 0)
        role_remove(a, built_in);
    if (r || !auth_name_valid(*name) || auth_index_find(&a->role_names, 0, *name))
        return false;
    r = mem_zalloc(sizeof(*r));
    r->public.id = id;
    memcpy(r->public.name, name->data, name->len);
    a->bytes += role_bytes(r);
    index_add(&a->roles, &r->by_id, id, nothing, r);
    index_add(&a->role_names, &r->by_name, 0, slice_str(r->public.name), r);
    return true;
}

/* The zero byte after a single key makes it the end of its own interval. */
static struct interval interval_of(struct span span)
{
    if (span.end.len == 0)
        return (struct interval){span.key, slice_of(span.key.data, span.key.len + 1)};
    return (struct interval){span.key, span_scan(span).end};
}

static bool take_right(struct auth *a, uint64_t role, struct slice rest, const struct slice *value)
{
    struct role *r = auth_index_find(&a->roles, role, nothing);
    struct right *right = r ? auth_index_find(&r->rights, 0, rest) : nullptr;
    if (right)
        right_remove(a, r, right);
    if (!value)
        return true;
    struct reader numbers = reader_of(*value);
    uint64_t access = reader_u64(&numbers);
    size_t key_len = rest.len >= 2 ? be16dec(rest.data) : 0;
    if (!r || key_len == 0 || 2 + key_len > rest.len || numbers.left > 0 || access == 0 ||
        access > (AUTH_READ | AUTH_WRITE))
        return false;
    right = mem_zalloc(sizeof(*right) + rest.len + 1);
    memcpy(right->bytes, rest.data, rest.len);
    right->public.span =
        (struct span){slice_of(right->bytes + 2, key_len),
                      slice_of(right->bytes + 2 + key_len, rest.len - 2 - key_len)};
    right->public.access = (unsigned)access;
    right->interval = interval_of(right->public.span);
    index_add(&r->rights, &right->link, 0, slice_of(right->bytes, rest.len), right);
    a->bytes += right_bytes(right);
    return true;
}

static bool decode_user(struct slice value, struct auth_user *u)
{
    struct reader r = reader_of(value);
    u->password_version = reader_u64(&r);
    u->logins = reader_u64(&r);
    struct slice name = reader_bytes(&r, reader_u8(&r)), password = reader_bytes(&r, reader_u8(&r));
    while (r.left > 0 && !r.failed && u->role_count < AUTH_USER_ROLES_MAX)
        u->roles[u->role_count++] = reader_u64(&r);
    if (!name.data || !password.data || r.failed || r.left > 0 || !auth_name_valid(name) ||
        password.len > AUTH_PASSWORD_BYTES)
        return false;
    memcpy(u->name, name.data, name.len);
    memcpy(u->password, password.data, password.len);
    return true;
}

static bool take_user(struct auth *a, uint64_t id, const struct slice *value)
{
    struct user *u = auth_index_find(&a->users, id, nothing);
    struct auth_user next = {.id = id};
    if (!value) {
        if (u)
            user_remove(a, u);
        return true;
    }
    if (id <= AUTH_MEMBER || !decode_user(*value, &next) ||
        auth_index_find(&a->user_names, 0, slice_str(next.name)) != u)
        return false;
    bool known = u != nullptr;
    u = known ? u : mem_zalloc(sizeof(*u));
    a->bytes -= known ? user_bytes(&u->public) : 0;
    a->bytes += user_bytes(&next);
    u->public = next;
    if (!known) {
        u->powers = mem_zalloc(sizeof(*u->powers));
        index_add(&a->users, &u->by_id, id, nothing, u);
        index_add(&a->user_names, &u->by_name, 0, slice_str(u->public.name), u);
    }
    return true;
}

static bool take_token(struct auth *a, uint64_t user, uint16_t slot, const struct slice *value)
{
    struct user *u = auth_index_find(&a->users, user, nothing);
    struct token *t = u ? auth_index_find(&u->tokens, slot, nothing) : nullptr;
    struct auth_token next = {.user = user, .login = slot < AUTH_USER_LOGINS};
    if (t) {
        token_remove(a, u, t);
        a->generation++; /* a login that replaces another one ends that one */
    }
    if (!value)
        return true;
    struct reader r = reader_of(*value);
    next.id = reader_u64(&r);
    next.created_ms = reader_u64(&r);
    next.expires_ms = reader_u64(&r);
    if (!u || r.failed || r.left != AUTH_TOKEN_BYTES || slot >= AUTH_SLOTS || next.id == 0 ||
        auth_token(a, next.id))
        return false;
    memcpy(next.hash, r.at, AUTH_TOKEN_BYTES);
    t = mem_zalloc(sizeof(*t));
    t->public = next;
    a->bytes += TOKEN_ROW_BYTES;
    index_add(&a->tokens, &t->by_id, next.id, nothing, t);
    index_add(&u->tokens, &t->by_slot, slot, nothing, t);
    return true;
}

bool auth_take_row(struct auth *a, const struct row *row)
{
    enum { HEAD_BYTES = 1 + 8 + 1 };
    const struct slice *value = row->version > 0 ? &row->value : nullptr;
    if (row->key.len < HEAD_BYTES)
        return false;
    uint64_t number = be64dec(row->key.data + 1);
    struct slice rest = slice_of(row->key.data + HEAD_BYTES, row->key.len - HEAD_BYTES);
    uint8_t letter = row->key.data[HEAD_BYTES - 1];
    /* The pages of a first copy bring a role and its rights later than the switch, and later than its users. */
    if (letter == ROW_ROLE || letter == ROW_RIGHT)
        a->generation++;
    switch (letter) {
    case ROW_SWITCH: /* every change but a login writes this row */
        if (row->value.len != 8)
            return false;
        a->enabled = le64dec(row->value.data) != 0;
        a->version = row->version;
        a->generation++;
        return true;
    case ROW_USER: return rest.len == 0 && take_user(a, number, value);
    case ROW_TOKEN: return rest.len == 2 && take_token(a, number, be16dec(rest.data), value);
    case ROW_ROLE: return rest.len == 0 && take_role(a, number, value);
    case ROW_RIGHT: return take_right(a, number, rest, value);
    default: return false;
    }
}

/* ---- the life cycle ---- */

void auth_clear(struct auth *a)
{
    const struct slice admin = slice_str(AUTH_ADMIN_NAME), monitor = slice_str(AUTH_MONITOR_NAME);
    remove_all(a);
    a->enabled = false;
    a->version = 0;
    a->generation++;
    take_role(a, AUTH_ROLE_ADMIN, &admin);
    take_role(a, AUTH_ROLE_MONITOR, &monitor);
}

struct auth *auth_new(void)
{
    struct auth *a = mem_zalloc(sizeof(*a));
    auth_clear(a);
    return a;
}

void auth_free(struct auth *a)
{
    if (a)
        remove_all(a);
    mem_free(a);
}

/* The changes are a list of rows. A row without a key stands for the removal of all. */
bool auth_update(struct auth *a, struct slice changes)
{
    uint64_t before = a->generation;
    struct row row;
    while (row_next(&changes, &row)) {
        if (row.key.len == 0)
            auth_clear(a);
        bool taken = row.key.len == 0 || auth_take_row(a, &row);
        ASSERT(taken); /* the state's own copy has taken the same rows */
    }
    return a->generation != before;
}

/* ---- lookups ---- */

bool auth_enabled(const struct auth *a)
{
    return a->enabled;
}

kv_version auth_version(const struct auth *a)
{
    return a->version;
}

const struct auth_user *auth_user(const struct auth *a, uint64_t id)
{
    return auth_index_find(&a->users, id, nothing);
}

const struct auth_user *auth_user_named(const struct auth *a, struct slice name)
{
    return auth_index_find(&a->user_names, 0, name);
}

const struct auth_role *auth_role(const struct auth *a, uint64_t id)
{
    return auth_index_find(&a->roles, id, nothing);
}

const struct auth_role *auth_role_named(const struct auth *a, struct slice name)
{
    return auth_index_find(&a->role_names, 0, name);
}

const struct auth_token *auth_token(const struct auth *a, uint64_t id)
{
    return auth_index_find(&a->tokens, id, nothing);
}

const struct auth_user *auth_next_user(const struct auth *a, const struct auth_user *after)
{
    return index_next(&a->user_names, after ? &((const struct user *)after)->by_name : nullptr);
}

const struct auth_role *auth_next_role(const struct auth *a, const struct auth_role *after)
{
    return index_next(&a->role_names, after ? &((const struct role *)after)->by_name : nullptr);
}

const struct auth_right *auth_next_right(const struct auth_role *r, const struct auth_right *after)
{
    return index_next(&((const struct role *)r)->rights,
                      after ? &((const struct right *)after)->link : nullptr);
}

const struct auth_token *auth_next_token(const struct auth_user *u, const struct auth_token *after)
{
    return index_next(&((const struct user *)u)->tokens,
                      after ? &((const struct token *)after)->by_slot : nullptr);
}
