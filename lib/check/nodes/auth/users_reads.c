/* The operator and the users read users, roles and tokens, and each response is compared with the model. */
#include <string.h>

#include "lib/check/nodes/auth/rights_internal.h"

enum { RETRY_US = 200000 };

struct reading {
    const struct call *call;
    const json_t *reply; /* in the form of AuthService */
    bool etcd;           /* its lists have only names, and no user shows a password */
    bool snapshot;       /* it has the form of etcd, but is complete, and lacks the role monitor */
    const struct pass *pass;
    struct users facts;
    const char *name; /* the only user or role that it asks for, or "" */
};

static void expect(const struct reading *r, unsigned fact, bool seen, const char *what,
                   const char *name)
{
    if (!(fact & (seen ? YES : NO)))
        violated(PROMISE_RIGHTS, ALL_KEYS, "%s; but it must %sshow %s %s", call_shown(r->call),
                 seen ? "not " : "", what, name);
}

static bool asks_for(const struct reading *r, const char *name)
{
    return !*r->name || strcmp(r->name, name) == 0;
}

static const json_t *named(const struct reading *r, const char *list, const char *name)
{
    EACH_IN(element, r->reply, list)
        if (strcmp(string_of(element, "name"), name) == 0)
            return element;
    return nullptr;
}

static void compare_user(const struct reading *r, int user)
{
    const char *name = user_name(user);
    const json_t *found = named(r, "users", name);
    size_t count = 0;
    expect(r, asks_for(r, name) ? r->facts.user[user] : NO, found, "the user", name);
    if (!found || (r->etcd && !*r->name && !r->snapshot))
        return;
    if (!r->etcd)
        expect(r, r->facts.has_password[user], flag_of(found, "has_password"), "a password of",
               name);
    for (int role = 0; role < ROLES; role++) {
        bool seen = false;
        EACH_IN(element, found, "roles")
            seen |= strcmp(json_string_value(element), role_name(role)) == 0;
        expect(r, r->snapshot && role == MONITOR ? NO : r->facts.member[user][role], seen,
               text("%s among the roles of", role_name(role)), name);
        count += seen;
    }
    expect(r, NO, count != json_array_size(json_object_get(found, "roles")), "further roles of",
           name);
}

static void compare_role(const struct reading *r, int role)
{
    const char *name = role_name(role);
    const json_t *found = named(r, "roles", name);
    size_t count = 0;
    unsigned listed = asks_for(r, name) ? r->facts.role[role] : NO;
    if (role == MONITOR && (r->snapshot || (world.plan.etcd && r->etcd && !*r->name))) {
        listed = NO; /* raftkv-etcd lists it while a user has it */
        for (int user = 0; user < USERS && !r->snapshot; user++)
            listed = either(listed, r->facts.member[user][role]);
    }
    expect(r, listed, found, "the role", name);
    if (!found || (r->etcd && !*r->name && !r->snapshot))
        return;
    expect(r, role == MONITOR && !r->etcd ? YES : NO, flag_of(found, "built_in"),
           "as built in the role", name);
    for (int scope = 0; scope < SCOPES; scope++) {
        unsigned seen = 0;
        for (unsigned access = READ; access <= READWRITE; access++)
            EACH_IN(right, found, "rights")
                seen = json_equal(right, (r->etcd ? permission_of : right_of)(scope, access))
                           ? access
                           : seen;
        for (int i = 0; i < 2; i++)
            expect(r, r->facts.right[role][scope][i], seen >> i & 1,
                   text("%s for", json_shown(right_of(scope, 1U << i))), name);
        count += seen != 0;
    }
    expect(r, NO, count != json_array_size(json_object_get(found, "rights")), "further rights of",
           name);
}

static void compare_tokens(const struct reading *r, int user)
{
    const char *name = user_name(user);
    unsigned unknown = 0; /* tokens that are listed, but were not received */
    EACH_IN(token, r->reply, "tokens") {
        if (strcmp(string_of(token, "user"), name) != 0)
            continue;
        expect(r, asks_for(r, name) ? r->facts.user[user] : NO, true, "a token of", name);
        if (flag_of(token, "login"))
            expect(r, r->facts.has_password[user], true, "a login of", name);
        unknown += !flag_of(token, "login");
    }
    for (int i = 0; i < credential_count && asks_for(r, name); i++) {
        const struct credential *c = &credentials[i];
        const json_t *found = nullptr;
        if (c->user != user || c->form != TOKEN)
            continue;
        EACH_IN(token, r->reply, "tokens")
            found = number_of(token, "id") == c->id ? token : found;
        if (c->secret)
            expect(r, r->facts.credential[i], found, "the token", text("%" PRIu64, c->id));
        uint64_t expires = c->ttl_ms ? number_of(found, "created") + c->ttl_ms : 0;
        expect(r, NO, found && number_of(found, "expires") != expires, "that expiry for", name);
        unknown -= unknown > 0 && (found || (!c->secret && r->facts.credential[i] & YES));
    }
    expect(r, NO, unknown > 0, "further tokens of", name);
}

/* Besides the names of the model, a list has the administrators and their role. Enabling may add the user admin. */
static void compare_names(const struct reading *r, bool of_roles)
{
    const char *list = of_roles ? "roles" : "users", *previous = "",
               *own = of_roles && !r->etcd ? "admin" : "root";
    expect(r, YES, named(r, list, own), "the administrator's", own);
    EACH_IN(element, r->reply, list) {
        const char *name = string_of(element, "name");
        bool known = strcmp(name, own) == 0 || (!of_roles && strcmp(name, "admin") == 0);
        for (int i = 0; i < (of_roles ? ROLES : USERS); i++)
            known |= strcmp(name, (of_roles ? role_name : user_name)(i)) == 0;
        expect(r, NO, !known || named(r, list, name) != element, "the name", name);
        expect(r, NO, r->etcd && strcmp(previous, name) > 0, "out of order the name", name);
        previous = name;
    }
}

void users_judge_snapshot(const struct call *call)
{
    const struct reading r = {
        call,      call->reply, .etcd = true, .snapshot = true, .facts = *rights_during(call),
        .name = ""};
    expect(&r, YES, flag_of(call->reply, "enabled"), "authentication", "as enabled");
    for (int i = 0; i < USERS; i++)
        compare_user(&r, i);
    for (int i = 0; i < ROLES; i++)
        compare_role(&r, i);
    compare_names(&r, false);
    compare_names(&r, true);
    reach("rights: a snapshot has the users");
}

static const struct subject {
    const char *name;
    void (*compare)(const struct reading *r, int number);
    bool of_roles;
    /* The kinds and fields of etcd's calls, and the field of AuthService for what one of them returns. */
    const char *list_kind, *get_kind, *list, *argument, *result, *part;
} subjects[] = {
    {"USERS", compare_user, false, "etcd UserList", "etcd UserGet", "users", "name", "roles",
     "roles"},
    {"ROLES", compare_role, true, "etcd RoleList", "etcd RoleGet", "roles", "role", "perm",
     "rights"},
    {"TOKENS", compare_tokens, .of_roles = false},
};

static void read_by_etcd(struct prng *p, const struct subject *s, struct reading *r)
{
    json_t *reply = json_object();
    r->call = *r->name ? users_call_as(p, r->pass, s->get_kind,
                                       json_pack("{s:s}", s->argument, r->name), false)
                       : users_call_as(p, r->pass, s->list_kind, json_object(), false);
    r->reply = reply;
    if (*r->name)
        append_to(reply, s->list,
                  json_pack("{s:s,s:O*}", "name", r->name, s->part,
                            json_object_get(r->call->reply, s->result)));
    else
        EACH_IN(name, r->call->reply, s->list)
            append_to(reply, s->list, json_pack("{s:O}", "name", name));
}

static int count_of(const struct subject *s)
{
    return s->of_roles ? ROLES : USERS;
}

static const char *name_of(const struct subject *s, int number)
{
    return (s->of_roles ? role_name : user_name)(number);
}

/* `number` is that of the name that was asked for, if any. */
static void judge_reading(const struct subject *s, struct reading *r, int number)
{
    r->facts = users_during(rights_known_since(r->call), os_now());
    if (!call_succeeded(r->call)) {
        bool missing = *r->name && strstr(string_of(r->call->reply, "error"), "found");
        expect(r, missing ? (s->of_roles ? r->facts.role : r->facts.user)[number] : YES, false,
               "the subject", s->name);
        return;
    }
    for (int i = 0; i < count_of(s); i++)
        s->compare(r, i);
    if (s->list && !*r->name)
        compare_names(r, s->of_roles);
}

/* After the last name comes the list of all names. */
void users_read_all(struct prng *p)
{
    for (const struct subject *s = subjects; s->list; s++) {
        for (int number = 0; number <= count_of(s); number++) {
            struct reading r = {.etcd = true,
                                .name = number < count_of(s) ? name_of(s, number) : ""};
            for (uint64_t began = os_now();; os_sleep(RETRY_US)) {
                read_by_etcd(p, s, &r);
                if (r.call->ending == CALL_ANSWERED)
                    break;
                if (os_now() > patience_from(began))
                    violated(PROMISE_PROGRESS, ALL_KEYS, "%s", call_shown(r.call));
            }
            judge_reading(s, &r, number);
        }
    }
}

bool users_read(struct prng *p)
{
    if (!world.plan.auth)
        return false;
    const struct subject *s = &subjects[prng_below(p, COUNT(subjects))];
    int number = (int)prng_below(p, (uint64_t)count_of(s));
    struct reading r = {.name = one_in(p, 2) ? "" : name_of(s, number)};
    r.etcd = s->list && (one_in(p, 2) || world.plan.etcd);
    int reader = s->of_roles || one_in(p, 3) ? (int)prng_below(p, USERS) : number;
    r.pass = *r.name && one_in(p, 2) ? users_pass(p, reader) : nullptr;
    if (r.etcd) {
        read_by_etcd(p, s, &r);
    } else {
        json_t *q = json_pack("{s:s,s:s}", "subject", s->name, "name", r.name);
        if (r.pass && s == subjects && reader == number && one_in(p, 2))
            json_object_clear(q); /* the subject CALLER */
        r.call = users_call_as(p, r.pass, "auth read", without_defaults(q), false);
        r.reply = r.call->reply;
    }
    if (r.call->ending == CALL_ANSWERED)
        judge_reading(s, &r, number);
    return true;
}
