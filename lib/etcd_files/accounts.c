/* Loads etcd's users and roles, and applies its rules for permissions and for changes. */
#include "lib/etcd_files/accounts.h"

#include <bsd/sys/endian.h>
#include <crypt.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/etcd_files/release.h"

enum {
    LOADED_BYTES_MAX = 16 << 20,
    BCRYPT_COST = 10, /* etcd's default */
    BCRYPT_PASSWORD_BYTES = 72,
};

/* ---- lists ---- */

struct slice accounts_copy(struct slice bytes)
{
    uint8_t *copy = mem_zalloc(bytes.len + 1);
    if (bytes.len > 0)
        memcpy(copy, bytes.data, bytes.len);
    return slice_of(copy, bytes.len);
}

void accounts_free(struct slice bytes)
{
    const union {
        const void *borrowed;
        void *owned;
    } pointer = {bytes.data};
    mem_free(pointer.owned);
}

void accounts_drop_grant(struct account *of, size_t position)
{
    struct account_grant *g = &of->grants[position];
    accounts_free(g->key);
    accounts_free(g->end);
    memmove(g, g + 1, (--of->count - position) * sizeof(*g));
}

/* Returns the position of the first grant whose key is not below this one, or with `above` not equal either. */
static size_t grant_position(const struct account *of, struct slice key, bool above)
{
    size_t i = of->count;
    while (i > 0 && slice_compare(of->grants[i - 1].key, key) >= above)
        i--;
    return i;
}

static void add_grant(struct account *to, struct slice key, struct slice end, unsigned access)
{
    size_t i = grant_position(to, key, true);
    to->grants = mem_realloc(to->grants, (to->count + 1) * sizeof(*to->grants));
    memmove(to->grants + i + 1, to->grants + i, (to->count++ - i) * sizeof(*to->grants));
    to->grants[i] = (struct account_grant){accounts_copy(key), accounts_copy(end), access};
}

static bool is_grant(const struct account_grant *g, struct slice key, struct slice end)
{
    return slice_compare(g->key, key) == 0 && slice_compare(g->end, end) == 0;
}

/* Returns whether there was one. */
static bool drop_grants(struct account *of, struct slice key, struct slice end)
{
    size_t before = of->count;
    for (size_t i = of->count; i-- > 0;)
        if (is_grant(&of->grants[i], key, end))
            accounts_drop_grant(of, i);
    return of->count < before;
}

static size_t position_of(const struct account_list *list, struct slice name)
{
    size_t low = 0, high = list->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (slice_compare(list->items[middle].name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct account *accounts_find(const struct account_list *list, struct slice name)
{
    size_t i = position_of(list, name);
    return i < list->count && slice_compare(list->items[i].name, name) == 0 ? &list->items[i]
                                                                            : nullptr;
}

static struct account *add_account(struct account_list *list, struct slice name)
{
    size_t i = position_of(list, name);
    list->items = mem_realloc(list->items, (list->count + 1) * sizeof(*list->items));
    memmove(list->items + i + 1, list->items + i, (list->count++ - i) * sizeof(*list->items));
    list->items[i] = (struct account){.name = accounts_copy(name)};
    return &list->items[i];
}

static void drop_account(struct account_list *list, struct account *item)
{
    while (item->count > 0)
        accounts_drop_grant(item, item->count - 1);
    mem_free(item->grants);
    accounts_free(item->name);
    accounts_free(item->password);
    memmove(item, item + 1, (size_t)(list->items + --list->count - item) * sizeof(*item));
}

static void release_list(struct account_list *list)
{
    while (list->count > 0)
        drop_account(list, &list->items[list->count - 1]);
    mem_free(list->items);
    list->items = nullptr;
}

void accounts_release(struct accounts *a)
{
    release_list(&a->users);
    release_list(&a->roles);
}

static unsigned access_of(const struct etcd_permission *p)
{
    return p->type >= ETCD_PERMIT_READ && p->type <= ETCD_PERMIT_READWRITE ? (unsigned)p->type + 1
                                                                           : 0;
}

/* ---- loading ---- */

struct load {
    struct accounts *accounts;
    const struct dir_file *database;
};

static int load_switch(void *load, const struct bolt_row *row, struct err *err)
{
    struct load *l = load;
    if (disk_is(row->key, "authEnabled") && row->value.len == 1 && row->value.data[0] <= 1)
        l->accounts->enabled = row->value.data[0];
    else if (disk_is(row->key, "authRevision") && row->value.len == sizeof(uint64_t))
        l->accounts->revision = be64dec(row->value.data);
    else
        return dir_file_damaged(l->database, err, "the row %s of the bucket \"auth\" is malformed",
                                dir_file_quote(row->key).text);
    return 0;
}

static int charge(struct load *l, size_t bytes, struct err *err)
{
    l->accounts->loaded_bytes += bytes + 2 * sizeof(struct account_grant);
    if (l->accounts->loaded_bytes <= LOADED_BYTES_MAX)
        return 0;
    return err_set(err, ERR_TOO_LARGE, "%s: its users and roles take more than %d MiB",
                   l->database->path, LOADED_BYTES_MAX >> 20);
}

static int load_user(void *load, const struct bolt_row *row, struct err *err)
{
    struct load *l = load;
    struct disk_user stored = {};
    struct etcd_user_options options = {};
    if (!disk_decode(row->value, &disk_user_message, &stored) ||
        !disk_decode(stored.options, &etcd_user_options_message, &options) ||
        slice_compare(stored.name, row->key) != 0)
        return dir_file_damaged(l->database, err, "the user %s is malformed",
                                dir_file_quote(row->key).text);
    struct account *user = add_account(&l->accounts->users, stored.name);
    user->password = accounts_copy(stored.password);
    user->no_password = options.no_password;
    int code = charge(l, row->value.len, err);
    for (struct slice rest = row->value, role;
         code == 0 && protobuf_next(&rest, DISK_USER_ROLES, &role); code = charge(l, 0, err))
        add_grant(user, role, slice_of(nullptr, 0), 0);
    return code;
}

static int load_role(void *load, const struct bolt_row *row, struct err *err)
{
    struct load *l = load;
    struct disk_role stored = {};
    bool valid = disk_decode(row->value, &disk_role_message, &stored) &&
                 slice_compare(stored.name, row->key) == 0;
    struct account *role = add_account(&l->accounts->roles, row->key);
    int code = charge(l, row->value.len, err);
    for (struct slice rest = row->value, bytes;
         valid && code == 0 && protobuf_next(&rest, DISK_ROLE_PERMISSIONS, &bytes);
         code = charge(l, 0, err)) {
        struct etcd_permission p = {};
        valid = disk_decode(bytes, &etcd_permission_message, &p);
        add_grant(role, p.key, p.range_end, access_of(&p));
    }
    return valid ? code
                 : dir_file_damaged(l->database, err, "the role %s is malformed",
                                    dir_file_quote(row->key).text);
}

int accounts_load(struct accounts *a, struct bolt_reader *bolt, const struct dir_file *database,
                  struct err *err)
{
    struct load l = {a, database};
    int code = bolt_read_walk(bolt, "auth", load_switch, &l, err);
    code = code ? code : bolt_read_walk(bolt, "authUsers", load_user, &l, err);
    a->revision += a->revision == 0;
    return code ? code : bolt_read_walk(bolt, "authRoles", load_role, &l, err);
}

/* ---- decisions ---- */

static bool has_role(const struct account *user, struct slice role)
{
    size_t i = grant_position(user, role, false);
    return i < user->count && slice_compare(user->grants[i].key, role) == 0;
}

static bool has_root(const struct account *user)
{
    return user && has_role(user, slice_str(ACCOUNTS_ROOT));
}

bool accounts_is_admin(const struct accounts *a, const struct disk_header *who)
{
    return !a->enabled || has_root(accounts_find(&a->users, who->user));
}

static bool is_open(struct slice end)
{
    return end.len == 1 && end.data[0] == 0;
}

/* Finds the first key after a permission that includes `key`. That is empty if the permission has no end. The
 * NUL that follows each copy makes the successor of a single key. An empty key is the highest one for etcd. */
static bool passes(const struct account_grant *g, struct slice key, struct slice *next)
{
    *next = g->end.len == 0   ? slice_of(g->key.data, g->key.len + 1)
            : is_open(g->end) ? slice_of(nullptr, 0)
                              : g->end;
    return g->key.len > 0 && slice_compare(g->key, key) <= 0 &&
           (next->len == 0 || slice_compare(key, *next) < 0);
}

static bool user_passes(const struct accounts *a, const struct account *user, unsigned access,
                        struct slice key, struct slice *next)
{
    for (size_t i = 0; i < user->count; i++) {
        const struct account *role = accounts_find(&a->roles, user->grants[i].key);
        for (size_t j = 0; role && j < role->count; j++)
            if ((role->grants[j].access & access) && passes(&role->grants[j], key, next))
                return true;
    }
    return false;
}

/* A request that was authenticated before the last change of users or roles is refused, even for root. */
bool accounts_allow(const struct accounts *a, const struct disk_header *who, unsigned access,
                    struct slice key, struct slice end)
{
    if (!a->enabled)
        return true;
    const struct account *user = accounts_find(&a->users, who->user);
    if (!user || who->auth_revision < a->revision)
        return false;
    if (has_root(user))
        return true;
    for (struct slice next; user_passes(a, user, access, key, &next); key = next)
        if (end.len == 0 || next.len == 0 || (!is_open(end) && slice_compare(next, end) >= 0))
            return true;
    return false;
}

/* ---- changes; each function returns whether it raises the revision ---- */

struct change {
    struct accounts *accounts;
    const struct disk_header *who;
    struct disk_auth_request request;
    struct account *user, *role; /* the one with the request's name */
    unsigned rules;
    int code;
    struct err *err;
};

/* etcd 3.4 logs the password itself. The id of the request is unique, and so serves as the salt. */
static struct slice hashed(struct change *c, struct slice password)
{
    const struct digest salt = digest_bytes(c->request.name.data, c->request.name.len, c->who->id);
    char text[BCRYPT_PASSWORD_BYTES + 1] = {}, setting[CRYPT_GENSALT_OUTPUT_SIZE];
    size_t len = password.len < BCRYPT_PASSWORD_BYTES ? password.len : BCRYPT_PASSWORD_BYTES;
    struct crypt_data *work = mem_zalloc(sizeof(*work));
    const char *hash = nullptr;
    memcpy(text, password.data, len);
    if (strlen(text) == len && crypt_gensalt_rn("$2b$", BCRYPT_COST, (const char *)&salt,
                                                sizeof(salt), setting, sizeof(setting)))
        hash = crypt_rn(text, setting, work, sizeof(*work));
    if (!hash)
        c->code = err_set(c->err, ERR_TOO_LARGE,
                          "the password of the user %s cannot be hashed; start etcd and stop it "
                          "cleanly, so that it does this itself",
                          dir_file_quote(c->request.name).text);
    const struct slice copy = accounts_copy(slice_str(hash ? hash : ""));
    mem_free(work);
    return copy;
}

/* Returns a copy, or a slice without data if the hash is not valid base64. */
static struct slice password_of(struct change *c, struct slice password, struct slice encoded)
{
    if (password.len > 0 && encoded.len == 0)
        return hashed(c, password);
    if (encoded.len == 0)
        c->rules |= RULE_EMPTY_PASSWORD;
    uint8_t *hash = mem_zalloc(encoded.len + 1);
    size_t len = 0;
    if (encoded.len == 0 || base64_decode(hash, &len, (const char *)encoded.data, encoded.len) == 0)
        return slice_of(hash, len);
    mem_free(hash);
    return (struct slice){nullptr, 0};
}

static bool enable(struct change *c)
{
    c->accounts->enabled |= has_root(accounts_find(&c->accounts->users, slice_str(ACCOUNTS_ROOT)));
    return false;
}

static bool disable(struct change *c)
{
    bool was = c->accounts->enabled;
    c->accounts->enabled = false;
    return was;
}

static bool guards_root(const struct change *c)
{
    return c->accounts->enabled && disk_is(c->request.name, ACCOUNTS_ROOT);
}

static bool user_add(struct change *c)
{
    struct etcd_user_options options = {};
    struct slice password = {nullptr, 0};
    if (c->user || c->request.name.len == 0 ||
        !disk_decode(c->request.third, &etcd_user_options_message, &options))
        return false;
    if (!options.no_password) {
        password = password_of(c, c->request.second, c->request.fourth);
        if (!password.data)
            return false;
    }
    struct account *user = add_account(&c->accounts->users, c->request.name);
    user->password = password;
    user->no_password = options.no_password;
    return true;
}

static bool user_delete(struct change *c)
{
    if (!c->user || guards_root(c))
        return false;
    drop_account(&c->accounts->users, c->user);
    return true;
}

static bool user_password(struct change *c)
{
    if (!c->user || c->user->no_password)
        return c->user != nullptr;
    const struct slice password = password_of(c, c->request.second, c->request.third);
    if (!password.data)
        return false;
    accounts_free(c->user->password);
    c->user->password = password;
    return true;
}

static bool user_grant(struct change *c)
{
    const struct slice role = c->request.second;
    if (!c->user || has_role(c->user, role) ||
        (!disk_is(role, ACCOUNTS_ROOT) && !accounts_find(&c->accounts->roles, role)))
        return false;
    add_grant(c->user, role, slice_of(nullptr, 0), 0);
    return true;
}

static bool user_revoke(struct change *c)
{
    return c->user && !(guards_root(c) && disk_is(c->request.second, ACCOUNTS_ROOT)) &&
           drop_grants(c->user, c->request.second, slice_of(nullptr, 0));
}

static bool role_add(struct change *c)
{
    if (c->role || c->request.name.len == 0)
        return false;
    add_account(&c->accounts->roles, c->request.name);
    return true;
}

static bool role_delete(struct change *c)
{
    if (!c->role || guards_root(c))
        return false;
    drop_account(&c->accounts->roles, c->role);
    for (size_t i = 0; i < c->accounts->users.count; i++)
        drop_grants(&c->accounts->users.items[i], c->request.name, slice_of(nullptr, 0));
    return true;
}

/* etcd compares only the first permission with this key, so a role can have one range twice. */
static bool role_grant(struct change *c)
{
    struct etcd_permission p = {};
    if (!c->role || !disk_decode(c->request.second, &etcd_permission_message, &p))
        return false;
    if (p.key.len == 0 ||
        (p.range_end.len > 0 && !is_open(p.range_end) && slice_compare(p.key, p.range_end) >= 0)) {
        c->rules |= RULE_PERMISSION_RANGE;
        return false;
    }
    size_t i = grant_position(c->role, p.key, false);
    if (i < c->role->count && is_grant(&c->role->grants[i], p.key, p.range_end))
        c->role->grants[i].access = access_of(&p);
    else
        add_grant(c->role, p.key, p.range_end, access_of(&p));
    return true;
}

static bool role_revoke(struct change *c)
{
    return c->role && drop_grants(c->role, c->request.second, c->request.third);
}

int accounts_apply(struct accounts *a, const struct disk_request *request, bool permitted,
                   struct accounts_outcome *outcome, struct err *err)
{
    static const struct {
        enum disk_request_field field;
        bool (*run)(struct change *c);
    } changes[] = {{DISK_AUTH_ENABLE, enable},          {DISK_AUTH_DISABLE, disable},
                   {DISK_USER_ADD, user_add},           {DISK_USER_DELETE, user_delete},
                   {DISK_USER_PASSWORD, user_password}, {DISK_USER_GRANT, user_grant},
                   {DISK_USER_REVOKE, user_revoke},     {DISK_ROLE_ADD, role_add},
                   {DISK_ROLE_DELETE, role_delete},     {DISK_ROLE_GRANT, role_grant},
                   {DISK_ROLE_REVOKE, role_revoke}};
    struct change c = {.accounts = a, .who = &request->header, .err = err};
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        if (changes[i].field != request->field)
            continue;
        if (!disk_decode(request->body, &disk_auth_request_message, &c.request))
            return err_set(err, ERR_CORRUPT, "the request is malformed");
        c.user = accounts_find(&a->users, c.request.name);
        c.role = accounts_find(&a->roles, c.request.name);
        bool raised = permitted && changes[i].run(&c);
        a->revision += raised;
        *outcome = (struct accounts_outcome){raised, c.rules};
        return c.code;
    }
    return ERR_NOT_FOUND;
}
