/*
 * Chooses requests and users for each other. A check that the server forgets shows only if the user has every other
 * right that the request needs, which independent draws seldom give. Drawing costs little and sending much, so a
 * client draws many requests, and sends one that lacks a single right of a sort that this run has not tried yet.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"

enum { DRAWS_MAX = 24, NEEDS_MAX = 128, SHARED_TTL_MS = 3000 };

static uint8_t tried[NEEDS_MAX][API_PROTOCOLS][GROUNDS];

/* ---- users for a request ---- */

/* The credentials with which a client can act as each user, or -1. */
struct cast {
    struct users facts;
    int credential[USERS];
};

/* A certificate would need another connection. */
static struct cast draw_cast(struct prng *p)
{
    struct cast cast = {.facts = users_during(os_now(), os_now())};
    for (int user = 0; user < USERS; user++) {
        unsigned count = 0;
        cast.credential[user] = -1;
        for (int i = 0; i < credential_count; i++)
            if (credentials[i].user == user && credentials[i].form != CERTIFICATE &&
                pass_is_valid(&cast.facts, i) && one_in(p, ++count))
                cast.credential[user] = i;
    }
    return cast;
}

struct choice {
    int credential;
    uint8_t *tried; /* NULL unless exactly one right is missing */
};

/* Prefers a user whose missing right is of a new sort. With `allowed`, it chooses one who lacks none. */
static struct choice choose(struct prng *p, const struct cast *cast, const struct call *call,
                            bool allowed)
{
    struct choice chosen = {-1, nullptr};
    struct call now = *call;
    size_t row = (size_t)(need_of(call->kind->name) - needs);
    unsigned api = 1U << call->protocol & BY_ETCD ? API_BY_ETCD_GRPC : call->protocol;
    int first = (int)prng_below(p, USERS);
    now.first = &now;
    now.sent_at = now.ended_at = os_now() + 1;
    now.stale = now.past = false;
    for (int i = 0; i < USERS && row < NEEDS_MAX; i++) {
        int user = (first + i) % USERS;
        if (cast->credential[user] < 0)
            continue;
        const struct verdict v = needs_judge(&cast->facts, user, &now, nullptr);
        if (allowed ? v.allowed == YES : v.ground && (!chosen.tried || *chosen.tried))
            chosen = (struct choice){cast->credential[user],
                                     allowed ? nullptr : &tried[row][api][v.ground]};
    }
    return chosen;
}

static const struct pass *adopt(struct choice chosen)
{
    if (chosen.tried)
        *chosen.tried = 1;
    return chosen.credential >= 0 ? pass_of(chosen.credential) : nullptr;
}

const struct pass *rights_aim(struct client *c, const struct call *call)
{
    const struct cast cast = draw_cast(&c->prng);
    return adopt(choose(&c->prng, &cast, call, false));
}

/* ---- requests for the users ---- */

/* It keeps the client's protocol, and so its connection. The kinds with most options come most often. */
static const struct kind *draw_kind(struct client *c, bool of_leases)
{
    const struct kind *chosen = nullptr;
    unsigned sum = 0;
    for (size_t i = 0; kind_numbered(i); i++) {
        const struct kind *k = kind_numbered(i);
        const struct need *need =
            k->weight > 0 && k->protocols & 1U << c->protocol ? need_of(k->name) : nullptr;
        unsigned weight = !need || (of_leases && (!need->lease || need->sends)) ? 0
                          : strstr(k->name, "txn")                              ? 24
                          : need->sends                                         ? 1
                          : need->lease                                         ? 6
                          : need->rule == NEEDS_RIGHTS                          ? 3
                                                                                : 1;
        if (weight > 0 && prng_below(&c->prng, sum += weight) < weight)
            chosen = k;
    }
    return chosen;
}

/* Returns one that has ended, has never been valid, or cannot be certain to be either. A wrong password would use up
 * the guesses of its user. */
static const struct pass *draw_invalid_pass(struct prng *p, const struct users *f)
{
    int chosen = -1;
    unsigned count = 0;
    for (int i = 0; i < credential_count; i++)
        if (credentials[i].secret &&
            (credentials[i].form == TOKEN || credentials[i].form == FORGED) &&
            !pass_is_valid(f, i) && one_in(p, ++count))
            chosen = i;
    return chosen >= 0 ? pass_of(chosen) : nullptr;
}

/* Few of the transactions that clients draw lack a right only in a nested one. */
static void nest(struct prng *p, struct call *call)
{
    json_t *inner = call->request;
    if (one_in(p, 2)) /* the first branch is the longer one */
        call->request = json_pack("{s:O*,s:O*,s:O*}", "compare", json_object_get(inner, "compare"),
                                  "success", json_object_get(inner, "failure"), "failure",
                                  json_object_get(inner, "success"));
    call->request = json_pack("{s:[{s:o}]}", one_in(p, 2) ? "success" : "failure", "request_txn",
                              call->request);
    call->stale = false;
}

/* The administrator attaches two keys to a new lease, if possible such that some user has a right to only the first. */
void rights_share_lease(struct client *c)
{
    struct prng *p = &c->prng;
    const struct users f = users_during(os_now(), os_now());
    const char *keys[2];
    bool divides = false;
    for (int draws = 0; draws < DRAWS_MAX && !divides; draws++) {
        uint32_t near = draw_neighbours(p);
        int user = (int)prng_below(p, USERS);
        unsigned access = one_in(p, 2) ? READ : WRITE, allowed[2];
        for (int i = 0; i < 2; i++) {
            keys[i] = key_name(key_among(p, near));
            allowed[i] = users_allow(&f, user, access, keys[i], text("%s\1", keys[i]));
        }
        divides = strcmp(keys[0], keys[1]) < 0 && allowed[0] == YES && allowed[1] == NO;
    }
    const struct call *grant = call_simply(
        c, "grant", json_pack("{s:i,s:s}", "ttl_ms", SHARED_TTL_MS, "key", keys[0]), true);
    json_int_t lease = (json_int_t)number_of(grant->reply, "lease");
    for (int i = 0; i < 2 && lease; i++)
        call_simply(c, "put",
                    json_pack("{s:s,s:s,s:I}", "key", keys[i], "value",
                              draw_value(p, key_number(keys[i])), "lease", lease),
                    true);
    hear_lease((uint64_t)lease);
}

struct call *rights_draw_probe(struct client *c, bool of_leases)
{
    struct prng *p = &c->prng;
    const struct kind *kind = draw_kind(c, of_leases);
    const struct need *need = need_of(kind->name);
    const struct cast cast = draw_cast(p);
    bool allowed = one_in(p, 4) || need->rule == NEEDS_NOTHING || need->rule == NEEDS_USER;
    /* The draw of a lookup may wait. */
    bool varies = need->rule == NEEDS_RIGHTS && !need->sends && strcmp(kind->name, "lookup") != 0;
    bool nests = strcmp(kind->name, "etcd txn") == 0 && one_in(p, 2);
    struct call *fresh = call_new(c, kind), *best = nullptr;
    struct choice chosen = {-1, nullptr};
    for (int draws = varies ? DRAWS_MAX : 1; draws > 0; draws--) {
        struct call *call = mem_dup(fresh, sizeof(*call));
        call->first = call;
        call->request = json_object();
        if (!kind->draw(c, call))
            continue;
        if (nests)
            nest(p, call);
        const struct choice next = choose(p, &cast, call, allowed);
        if (!best || next.credential >= 0) {
            best = call;
            chosen = next;
        }
        if (chosen.credential >= 0 && (allowed || !*chosen.tried))
            break;
    }
    if (best)
        best->pass = one_in(p, 12) ? draw_invalid_pass(p, &cast.facts) : nullptr;
    if (best && !best->pass)
        best->pass = adopt(chosen);
    return best && best->pass ? best : nullptr;
}

/* ---- administration ---- */

#define NEWCOMER "{'body':{'name':'x','url':'https://10.0.0.99:5001'}}"
#define EMPTY    "{'body':{}}"
#define STRANGER "0123456789abcdef0123456789abcdef"
#define URLS     "['https://10.0.0.99:5001']"
#define PARTNER  "{'body':{'cluster':'" STRANGER "','urls':" URLS "}}"
#define MAP                                                                                        \
    "{'body':{'store':'" STRANGER "','cluster':'" STRANGER                                         \
    "','ranges':[{'start':'','owner':'" STRANGER "','epoch':1}],'clusters':[{'id':'" STRANGER      \
    "','urls':" URLS "}]}}"
#define RIGHT "{'body':{'access':'readwrite','prefix':''}}"

/* Each request is valid, so only the lack of a right explains its refusal. `$` stands for the user who sends it, and
 * single quotes for double ones. The rows of a protocol are adjacent, so that they share a connection. */
static const struct attempt {
    const char *kind, *route, *request;
    bool local; /* a node answers it even before it knows any users */
} attempts[] = {
    {"administration", "POST /members", NEWCOMER, false},
    {"administration", "POST /members/p1/replace", NEWCOMER, false},
    {"administration", "POST /members/p1/promote", EMPTY, false},
    {"administration", "DELETE /members/p1", "{}", false},
    {"administration", "POST /leader", "{'body':{'to':'p1'}}", false},
    {"administration", "POST /leader/prefer", "{'body':{'zone':'z1'}}", false},
    {"administration", "POST /upgrade", EMPTY, false},
    {"administration", "POST /mirror/follow", PARTNER, false},
    {"administration", "POST /mirror/offer", PARTNER, false},
    {"administration", "POST /mirror/switch", EMPTY, false},
    {"administration", "POST /mirror/promote", EMPTY, false},
    {"administration", "DELETE /mirror", "{}", false},
    {"administration", "GET /mirror/lost", "{}", false},
    {"administration", "DELETE /moves/1", "{}", false},
    {"administration", "POST /moves",
     "{'body':{'role':'source','partner':'" STRANGER "','urls':" URLS ",'start':'m'}}", true},
    {"administration", "POST /shards/retire", EMPTY, false},
    {"administration", "POST /shards/adopt", MAP, true},
    {"administration", "GET /debug/shards/" STRANGER "/shards", "{}", true},
    {"administration", "GET /debug/shards/" STRANGER "/debug/cluster", "{}", true},
    {"administration", "GET /backup", "{'index':1}", true},
    {"administration", "DELETE /backup", "{'index':1}", true},
    {"administration", "GET /members/p1/backup", "{'index':1}", true},
    {"administration", "DELETE /members/p1/backup", "{'index':1}", true},
    {"administration", "GET /debug/members/p1/kv", "{}", true},
    {"administration", "PUT /debug/members/p1/debug/kv", "{'key':'a/0','value':'refused'}", true},
    {"administration", "DELETE /debug/members/p1/debug/kv", "{'key':'a/0'}", true},
    {"administration", "POST /debug/members/p1/batch", EMPTY, true},
    {"monitoring", "GET /archives", "{}", true},
    {"administration", "DELETE /archives/0000000000000001", "{}", true},
    {"administration", "GET /faults", "{}", true},
    {"administration", "POST /faults", "{'body':{'kind':'drop','peer':'*'}}", true},
    {"administration", "DELETE /faults", "{}", true},
    {"administration", "DELETE /faults/1", "{}", true},
    {"administration", "POST /auth/enable", EMPTY, true},
    {"administration", "POST /auth/disable", EMPTY, true},
    {"administration", "GET /users", "{}", true},
    {"administration", "POST /users", "{'body':{'name':'x'}}", true},
    {"administration", "DELETE /users/$", "{}", true},
    {"administration", "POST /users/$/password", "{'body':{'password':'secret-own'}}", true},
    {"administration", "PUT /users/$/roles/admin", "{}", true},
    {"administration", "DELETE /users/$/roles/app", "{}", true},
    {"administration", "GET /roles", "{}", true},
    {"administration", "POST /roles", "{'body':{'name':'x'}}", true},
    {"administration", "DELETE /roles/app", "{}", true},
    {"administration", "POST /roles/app/grant", RIGHT, true},
    {"administration", "POST /roles/app/revoke", RIGHT, true},
    {"administration", "GET /tokens", "{}", true},
    {"administration", "POST /tokens", "{'body':{'user':'$'}}", true},
    {"administration", "DELETE /tokens/#", "{}", true},
    {"monitoring", "GET /debug/doctor", "{}", true},
    {"monitoring", "GET /members/p1/node", "{}", true},
    {"own account", "GET /auth", "{}", true},
    {"own account", "GET /users/{name}", "{'name':'$'}", true},
    {"own account", "GET /users/{name}", "{'name':'root'}", true},
    {"own account", "GET /roles/{role}", "{'role':'app'}", true},
    {"own account", "GET /roles/{role}", "{'role':'job'}", true},
    {"own account", "GET /tokens", "{'user':'$'}", true},
    {"own account", "GET /tokens", "{'user':'root'}", true},

    {"auth read", nullptr, "{'subject':'USERS'}", true},
    {"auth read", nullptr, "{'subject':'ROLES'}", true},
    {"auth read", nullptr, "{'subject':'TOKENS'}", true},
    {"auth read", nullptr, "{'subject':'TOKENS','name':'root'}", true},
    {"auth change", nullptr, "{'action':'ENABLE'}", true},
    {"auth change", nullptr, "{'action':'DISABLE'}", true},
    {"auth change", nullptr, "{'action':'USER_ADD','user':'x'}", true},
    {"auth change", nullptr, "{'action':'USER_PASSWORD','user':'$','password':'secret-own'}", true},
    {"auth change", nullptr, "{'action':'USER_REMOVE','user':'$'}", true},
    {"auth change", nullptr, "{'action':'USER_GRANT','user':'$','role':'admin'}", true},
    {"auth change", nullptr, "{'action':'USER_REVOKE','user':'$','role':'app'}", true},
    {"auth change", nullptr, "{'action':'ROLE_ADD','role':'x'}", true},
    {"auth change", nullptr, "{'action':'ROLE_REMOVE','role':'app'}", true},
    {"auth change", nullptr,
     "{'action':'ROLE_GRANT','role':'app','right':{'key':'x','access':'READ'}}", true},
    {"auth change", nullptr,
     "{'action':'ROLE_REVOKE','role':'app','right':{'key':'x','access':'READ'}}", true},
    {"auth change", nullptr, "{'action':'TOKEN_CREATE','user':'$','ttl_ms':1000}", true},
    {"auth change", nullptr, "{'action':'TOKEN_REVOKE','token_id':#}", true},

    {"etcd AuthStatus", nullptr, "{}", true},
    {"etcd AuthEnable", nullptr, "{}", true},
    {"etcd AuthDisable", nullptr, "{}", true},
    {"etcd UserAdd", nullptr,
     "{'name':'x','password':'secret-own','hashedPassword':'','options':{}}", true},
    {"etcd UserGet", nullptr, "{'name':'$'}", true},
    {"etcd UserGet", nullptr, "{'name':'root'}", true},
    {"etcd UserList", nullptr, "{}", true},
    {"etcd UserDelete", nullptr, "{'name':'$'}", true},
    {"etcd UserChangePassword", nullptr, "{'name':'$','password':'secret-own','hashedPassword':''}",
     true},
    {"etcd UserGrantRole", nullptr, "{'user':'$','role':'root'}", true},
    {"etcd UserGrantRole", nullptr, "{'user':'$','role':'monitor'}", true},
    {"etcd UserRevokeRole", nullptr, "{'name':'$','role':'app'}", true},
    {"etcd RoleAdd", nullptr, "{'name':'x'}", true},
    {"etcd RoleAdd", nullptr, "{'name':'root'}", true},
    {"etcd RoleGet", nullptr, "{'role':'app'}", true},
    {"etcd RoleGet", nullptr, "{'role':'job'}", true},
    {"etcd RoleList", nullptr, "{}", true},
    {"etcd RoleDelete", nullptr, "{'role':'app'}", true},
    {"etcd RoleGrantPermission", nullptr, "{'name':'app','perm':{'key':'x'}}", true},
    {"etcd RoleRevokePermission", nullptr, "{'role':'app','key':'x','range_end':'y'}", true},
};

/* `#` stands for the id of the administrator's token. */
static const char *filled_in(const char *pattern, int user)
{
    struct buf out = {.max = BUFFER_BYTES};
    for (const char *c = pattern; *c; c++) {
        if (*c == '$')
            buf_append_str(&out, user_name(user));
        else if (*c == '#')
            buf_printf(&out, "%" PRIu64, admin_token_id);
        else
            buf_append_byte(&out, *c == '\'' ? '"' : (uint8_t)*c);
    }
    return (const char *)out.data;
}

static void without_timeout(json_t *fields)
{
    json_object_del(fields, "timeout");
}

static void attempt(struct client *c, const struct attempt *a, const struct cast *cast, int user)
{
    struct kind *kind = mem_dup(kind_named(a->kind), sizeof(*kind));
    if (a->route) {
        kind->route = filled_in(a->route, user);
        kind->for_http = without_timeout;
        kind->protocols = BY_HTTP;
    }
    struct call *call = call_new(c, kind);
    const struct commit *latest = cluster_latest(call->node->cluster);
    call->request = json_loads(filled_in(a->request, user), 0, nullptr);
    call->pass = pass_of(cast->credential[user]);
    if (!latest || !latest->after->owned || (a->local && !node_knows_users(call->node))) {
        c->node = nullptr;
        return;
    }
    unsigned allowed = needs_judge(&cast->facts, user, call, nullptr).allowed;
    /* A removed node makes its reports by the rights that it last knew. */
    if (((allowed != NO || !call->node->member) && strcmp(a->kind, "monitoring") == 0) ||
        (a->route && strstr(a->route, "/faults") && !world.plan.injects))
        return;
    call_attempt(c, call);
    if (call->ending == CALL_ANSWERED && allowed == NO)
        violated(PROMISE_RIGHTS, ALL_KEYS, "%s; but %s may not send that", call_shown(call),
                 user_name(user));
    if (call->ending != CALL_ANSWERED && !has(call->reply, "error"))
        c->node = nullptr;
    reach("rights: a user tries to administer");
}

/* A token has often expired only by now. */
static void try_ended_tokens(struct client *c, const struct users *f)
{
    for (int i = 0; i < credential_count; i++) {
        if (credentials[i].form != TOKEN || !credentials[i].secret || pass_is_valid(f, i))
            continue;
        struct call *call = call_new(c, kind_named("etcd AuthStatus"));
        call->pass = pass_of(i);
        if (node_knows_users(call->node))
            call_attempt(c, call);
    }
}

void rights_try_administration(void)
{
    static struct client c;
    client_init(&c, "user");
    c.patient = true;
    const struct cast cast = draw_cast(&c.prng);
    for (const struct attempt *a = attempts; a < attempts + COUNT(attempts); a++) {
        int user = (int)prng_below(&c.prng, USERS);
        for (int i = 0; i < USERS && cast.credential[user] < 0; i++)
            user = (user + 1) % USERS;
        if (cast.credential[user] >= 0)
            attempt(&c, a, &cast, user);
    }
    try_ended_tokens(&c, &cast.facts);
    stream_close(&c.stream);
}

/* An index may have become ready only now, and the prober's leases are the only lasting ones. */
void rights_try_others_keys(void)
{
    static struct client c;
    client_init(&c, "reader of all");
    c.patient = true;
    const struct cast cast = draw_cast(&c.prng);
    for (int user = 0; user < USERS; user++)
        if (cast.credential[user] >= 0 && users_allow(&cast.facts, user, READ, "", "") == NO &&
            (!c.pass || one_in(&c.prng, 2)))
            c.pass = pass_of(cast.credential[user]);
    if (!c.pass)
        return;
    indexes_look_up_all(&c);
    call_simply(&c, "index list", json_object(), false);
    call_simply(&c, "lease list", json_object(), false);
    EACH_KEY(k, ALL_KEYS) {
        const struct change *row = present(truth_head(k));
        if (row && row->lease)
            call_simply(&c, "lease", json_pack("{s:I}", "lease", (json_int_t)row->lease), false);
    }
    stream_close(&c.stream);
}
