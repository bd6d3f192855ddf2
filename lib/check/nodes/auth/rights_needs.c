/*
 * The rights that each request needs. The rules are those of WHAT EACH REQUEST NEEDS in raftkv-security(7) and of
 * "Users and roles" in raftkv-etcd-api(7), and must not be taken from the server's code.
 */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"

const struct need needs[] = {
    {"get", .access = READ, .options = " max_stale_ms timings redirect direct cluster "},
    {"raw get", .access = READ, .options = " raw stream unless_version at at_now min_index "},
    {"head", .access = READ, .options = " unless_version "},
    {"scan", .access = READ, .options = " digest max_bytes max_stale_ms "},
    {"count", .access = READ},
    {"get at a time", .access = READ, .rare = " all "},
    {"count at a time", .access = READ},
    {"watch", .access = READ, .options = " stream last_event "},
    {"put", .access = WRITE, .lease = WRITE, .options = " timings redirect direct cluster "},
    {"delete", .access = WRITE},
    {"console put", .access = WRITE, .lease = WRITE},
    {"console delete", .access = WRITE},
    {"range delete", .access = WRITE},
    {"add", .access = READWRITE, .lease = WRITE},
    {"lock", .access = READWRITE, .lease = WRITE},
    {"txn", .rule = NEEDS_RIGHTS},
    {"batch", .options = " fences client "},
    {"grant", .some = WRITE},
    {"renewal", .some = WRITE, .lease = WRITE},
    {"revocation", .some = WRITE, .lease = WRITE},
    {"lease list", .some = READ},
    {"lease", .some = READ, .lease = READ},
    {"lookup", .some = READ},
    {"index list", .rule = NEEDS_USER},
    {"index creation", .rule = NEEDS_ADMIN},
    {"index drop", .rule = NEEDS_ADMIN},
    {"advance", .rule = NEEDS_ADMIN, .rare = " all "},
    {"lost writes", .rule = NEEDS_ADMIN, .rare = " all "},
    {"invalid request", .rule = NEEDS_UNSPECIFIED},
    {"misuse of a session", .access = WRITE, .rare = " all "},

    {"version", .rule = NEEDS_NOTHING},
    {"readiness", .rule = NEEDS_NOTHING},
    {"leader", .rule = NEEDS_USER},
    {"map", .rule = NEEDS_USER},
    {"status", .rule = NEEDS_MONITOR},
    {"members", .rule = NEEDS_MONITOR},
    {"node", .rule = NEEDS_MONITOR},
    {"health", .rule = NEEDS_MONITOR},
    {"metrics", .rule = NEEDS_MONITOR},
    {"mirror", .rule = NEEDS_MONITOR},
    {"writers", .rule = NEEDS_MONITOR},
    {"debug", .rule = NEEDS_ADMIN},
    {"monitoring", .rule = NEEDS_MONITOR},
    {"administration", .rule = NEEDS_ADMIN},

    {"auth read", .rule = NEEDS_SELF},
    {"auth change", .rule = NEEDS_SELF},
    {"own account", .rule = NEEDS_SELF},

    {"etcd range", .access = READ},
    /* It refuses the filters as unsupported, whatever the user's rights. */
    {"etcd range stream", .access = READ,
     .rare = " min_mod_revision max_mod_revision min_create_revision max_create_revision "},
    {"etcd watch", .access = READ,
     .options = " range_end start_revision prev_kv progress_notify fragment filters watch_id ",
     .rare = " create_request cancel_request progress_request "},
    {"etcd put", .access = WRITE, .lease = WRITE},
    {"etcd delete", .access = WRITE},
    {"etcd txn", .rule = NEEDS_RIGHTS},
    {"etcd compaction", .rule = NEEDS_ADMIN},
    {"etcd grant", .some = WRITE},
    {"etcd renewal", .some = WRITE, .lease = WRITE, .sends = true},
    {"etcd revocation", .some = WRITE, .lease = WRITE},
    {"etcd time to live", .some = READ, .lease = READ},
    {"etcd list of leases", .some = READ},
    {"etcd lock", .access = READWRITE, .lease = READWRITE, .sends = true, .rare = " all "},
    {"etcd unlock", .access = WRITE, .rare = " all "},
    {"etcd campaign", .access = READWRITE, .lease = READWRITE, .sends = true, .rare = " all "},
    {"etcd proclamation", .access = READWRITE, .lease = WRITE, .rare = " all "},
    {"etcd resignation", .access = READWRITE, .rare = " all "},
    {"etcd leader", .access = READ},
    {"etcd observation", .access = READ, .sends = true, .rare = " all "},

    {"etcd health check", .rule = NEEDS_NOTHING},
    {"etcd health watch", .rule = NEEDS_NOTHING, .sends = true},
    {"etcd member list", .rule = NEEDS_NOTHING},
    {"etcd status", .rule = NEEDS_MONITOR},
    {"etcd alarm", .rule = NEEDS_MONITOR, .rare = " action memberID "},
    {"etcd leader move", .rule = NEEDS_ADMIN, .rare = " all "},
    {"etcd defragment", .rule = NEEDS_ADMIN},
    {"etcd hash", .rule = NEEDS_ADMIN},
    {"etcd hash of a revision", .rule = NEEDS_ADMIN},
    {"etcd snapshot", .rule = NEEDS_ADMIN, .sends = true},

    {"etcd AuthStatus", .rule = NEEDS_USER},
    {"etcd UserGet", .rule = NEEDS_SELF},
    {"etcd RoleGet", .rule = NEEDS_SELF},
    {"etcd AuthEnable", .rule = NEEDS_ADMIN},
    {"etcd AuthDisable", .rule = NEEDS_ADMIN},
    {"etcd UserAdd", .rule = NEEDS_ADMIN},
    {"etcd UserList", .rule = NEEDS_ADMIN},
    {"etcd UserDelete", .rule = NEEDS_ADMIN},
    {"etcd UserChangePassword", .rule = NEEDS_ADMIN},
    {"etcd UserGrantRole", .rule = NEEDS_ADMIN},
    {"etcd UserRevokeRole", .rule = NEEDS_ADMIN},
    {"etcd RoleAdd", .rule = NEEDS_ADMIN},
    {"etcd RoleList", .rule = NEEDS_ADMIN},
    {"etcd RoleDelete", .rule = NEEDS_ADMIN},
    {"etcd RoleGrantPermission", .rule = NEEDS_ADMIN},
    {"etcd RoleRevokePermission", .rule = NEEDS_ADMIN},
    {.kind = nullptr},
};

bool needs_only_login(const char *kind)
{
    return world.plan.etcd && (strcmp(kind, "etcd member list") == 0 ||
                               strcmp(kind, "etcd status") == 0 || strcmp(kind, "etcd alarm") == 0);
}

/* Under raftkv-etcd, some kinds have the needs of another. A conversion leaves the status open, because the
 * simulated etcd is older than 3.7. */
static const char *in_replacement(const char *kind)
{
    static const char nothing[] = "etcd health check", login[] = "leader";
    if (needs_only_login(kind))
        return world.plan.layout == LAYOUT_CONVERSION ? nothing : login;
    return strcmp(kind, "metrics") == 0 || strcmp(kind, "etcd AuthStatus") == 0 ? nothing : kind;
}

const struct need *need_of(const char *kind)
{
    const struct need *need = needs;
    kind = world.plan.etcd ? in_replacement(kind) : kind;
    while (need->kind && strcmp(need->kind, kind) != 0)
        need++;
    return need->kind ? need : nullptr;
}

/* ---- demands ---- */

/* A ground is the purpose of a right, and any of the flags that say where it is needed. */
enum purpose {
    TO_READ = 1,
    TO_PUT,
    TO_DELETE,
    TO_ADD,
    TO_SEE_RESULT, /* of a write: the former value, or a sum */
    TO_TEST,
    TO_FENCE,
    TO_USE_LEASE,
    TO_OWN_LEASE,
    TO_USE_INDEX,
    TO_ANY_KEY,
    TO_HAVE_ROLE,
};
enum {
    OF_RANGE = 1 << 4,
    OF_LATER_KEY = 1 << 5, /* the first key of the range or the lease is allowed */
    IN_LATER_STEP = 1 << 6,
    IN_SECOND_BRANCH = 1 << 7,
    IN_NESTED = 1 << 8,
};

enum { BOUND_BYTES = 64 };

struct inquiry {
    const struct users *f;
    int user;
    const struct call *call;
    const struct commit *applied;
    struct verdict verdict;
};

static void demand(struct inquiry *q, unsigned allowed, unsigned ground)
{
    if (allowed == NO)
        q->verdict.ground = q->verdict.allowed != NO || q->verdict.ground == ground ? ground : 0;
    q->verdict.allowed = both(q->verdict.allowed, allowed);
}

static unsigned allows_key(const struct inquiry *q, unsigned access, const char *key)
{
    char beyond[BOUND_BYTES];
    snprintf(beyond, sizeof(beyond), "%.*s\1", BOUND_BYTES - 2, key);
    return users_allow(q->f, q->user, access, key, beyond);
}

static void demand_range(struct inquiry *q, unsigned access, const json_t *part, unsigned ground)
{
    char prefix[BOUND_BYTES] = "", beyond[BOUND_BYTES];
    bool etcd = has(part, "range_end"), queue = has(part, "name"); /* of a lock or an election */
    const char *low = string_of(part, etcd ? "key" : "start"),
               *high = string_of(part, etcd ? "range_end" : "end");
    int len = snprintf(prefix, sizeof(prefix), queue ? "%s/" : "%s",
                       string_of(part, queue ? "name" : "prefix"));
    memcpy(beyond, prefix, sizeof(beyond));
    if (len > 0)
        beyond[len - 1]++;
    low = strcmp(prefix, low) > 0 ? prefix : low;
    high = *beyond && (!*high || strcmp(beyond, high) < 0) ? beyond : high;
    demand(q,
           *high && strcmp(low, high) >= 0 ? PERHAPS
                                           : users_allow(q->f, q->user, access, low, high),
           ground | OF_RANGE | (allows_key(q, access, low) == YES ? OF_LATER_KEY : 0U));
}

static void demand_keys(struct inquiry *q, unsigned access, const json_t *part, unsigned ground)
{
    if (has(part, "key") && !has(part, "range_end"))
        demand(q, allows_key(q, access, string_of(part, "key")), ground);
    else
        demand_range(q, access, part, ground);
}

/* ---- leases and indexes ---- */

static struct grant {
    uint64_t lease;
    const struct call *call;
} *grants;
static size_t grant_count;

void needs_hear_grant(const struct call *call)
{
    const json_t *naming = call->reply ? call->reply : call->request;
    uint64_t lease = number_of(naming, "lease") | number_of(naming, "ID");
    if (lease == 0 || !strstr(call->kind->name, "grant"))
        return;
    grants = mem_realloc(grants, (grant_count + 1) * sizeof(*grants));
    grants[grant_count++] = (struct grant){lease, call};
}

/* A user who is removed and added again is another one. */
static unsigned owns(const struct inquiry *q, uint64_t lease)
{
    unsigned owned = 0;
    for (const struct grant *g = grants; g && g < grants + grant_count; g++) {
        if (g->lease != lease)
            continue;
        owned |= !g->call->pass ? YES
                 : credentials[g->call->pass->credential].user != q->user
                     ? NO
                     : users_during(g->call->first->sent_at, os_now()).user[q->user];
    }
    return owned ? owned : PERHAPS;
}

/* The answers of all moments of a call. */
struct survey {
    const struct inquiry *q;
    unsigned access;
    uint64_t lease;
    const char *index;
    unsigned allowed, ground;
    bool absent, absent_with_keys; /* in some state, and in one that has the keys of the call */
};

static void survey_key(struct survey *v, const char *key, unsigned *all)
{
    unsigned allowed = allows_key(v->q, v->access, key);
    if (allowed == NO && *all != NO)
        v->ground = TO_USE_LEASE | (*all ? OF_LATER_KEY : 0U);
    *all = *all ? both(*all, allowed) : allowed;
}

/* The truth lacks the keys that a cluster holds without owning them. */
static void survey_lease(struct survey *v, const struct commit *x, const struct snapshot *s)
{
    const char *key;
    json_t *kv;
    unsigned all = 0;
    if (!snapshot_lease(s, v->lease)) {
        v->absent = true;
        v->absent_with_keys |= (s->owned & v->q->call->keys) != 0;
        return;
    }
    if (x->moving || !s->owned) {
        v->allowed |= x->moving || (v->q->call->stale && x->cluster == v->q->call->node->cluster)
                          ? PERHAPS
                          : 0U;
        return;
    }
    EACH_KEY(k, s->owned)
        if (present(s->rows[k]) && s->rows[k]->lease == v->lease)
            survey_key(v, key_name(k), &all);
    json_object_foreach(s->contenders, key, kv)
    {
        if (number_of(kv, "lease") == v->lease)
            survey_key(v, key, &all);
    }
    v->ground = all ? v->ground : TO_OWN_LEASE;
    v->allowed |= all ? all : owns(v->q, v->lease);
}

static struct verdict judge_index(const struct users *f, int user, const json_t *index)
{
    struct inquiry q = {f, user, .verdict = {.allowed = YES}};
    json_t *range = json_pack("{s:s}", "prefix", string_of(index, "prefix"));
    demand_range(&q, READ, range, TO_USE_INDEX);
    json_decref(range);
    return q.verdict;
}

unsigned needs_see_index(const struct users *f, const struct call *call, const json_t *index)
{
    return judge_index(f, credentials[call->pass->credential].user, index).allowed;
}

static void survey_index(struct survey *v, const struct snapshot *s)
{
    const json_t *index = json_object_get(s->facts->definitions, v->index);
    if (!index)
        return;
    const struct verdict verdict = judge_index(v->q->f, v->q->user, index);
    v->allowed |= verdict.allowed;
    v->ground = verdict.ground;
}

static bool survey_moment(struct commit *x, void *survey)
{
    struct survey *v = survey;
    const struct call *call = v->q->call;
    if (call->stale && call->version && x->version != call->version)
        return false;
    if (v->index)
        survey_index(v, x->after);
    else
        survey_lease(v, x, x->after);
    return v->allowed == PERHAPS;
}

/* A lease that does not exist needs no right. In a sharded store, it exists for one shard. */
static void demand_lease(struct inquiry *q, unsigned access, uint64_t lease, unsigned where)
{
    struct survey v = {q, access, lease, .index = nullptr};
    if (q->applied)
        survey_lease(&v, q->applied, q->applied->before);
    else
        judge_each_moment(q->call, survey_moment, &v);
    if (v.absent_with_keys || (v.absent && (q->applied || !judge_lease_lasts(q->call, lease))))
        v.allowed |= YES;
    demand(q, v.allowed ? v.allowed : PERHAPS, v.ground | where);
}

static bool key_has_lease(struct commit *x, void *key)
{
    const struct change *row = present(x->after->rows[*(int *)key]);
    return row && row->lease;
}

/* Adds the right to the key's lease to those that an addition may need. Before format 7, an
 * addition names the lease that it keeps, and so needs the right to that lease. */
static void demand_kept_lease(struct inquiry *q, int key)
{
    if (world.plan.format < STATE_FORMAT_7 && !q->applied &&
        judge_each_moment(q->call, key_has_lease, &key))
        demand(q, PERHAPS, TO_USE_LEASE);
}

unsigned needs_see_lease(const struct users *f, const struct call *call, const struct commit *x,
                         uint64_t id)
{
    const struct inquiry q = {f, credentials[call->pass->credential].user, .call = call};
    struct survey v = {&q, READ, id, .index = nullptr};
    if (x)
        survey_lease(&v, x, x->after);
    else
        judge_each_moment(call, survey_moment, &v);
    return v.allowed ? v.allowed : PERHAPS;
}

/* An index that does not exist needs no right. */
static void demand_index(struct inquiry *q, const char *name)
{
    struct survey v = {q, READ, .index = name};
    judge_each_moment(q->call, survey_moment, &v);
    if (v.allowed == 0 || has(q->call->reply, "error"))
        v.allowed |= YES;
    demand(q, v.allowed, v.ground);
}

/* ---- requests ---- */

static void demand_operation(struct inquiry *q, const struct need *need, const json_t *part,
                             unsigned where)
{
    uint64_t lease = number_of(part, "lease") | number_of(part, "ID");
    bool tests = has(part, "if_version") || has(part, "if_absent");
    if (need->access & WRITE)
        demand_keys(q, WRITE, part,
                    where | (has(part, "by") ? TO_ADD
                             : need->lease   ? TO_PUT
                                             : TO_DELETE));
    if ((need->access & READ) || tests || flag_of(part, "prev_kv"))
        demand_keys(q, READ, part,
                    where | (need->access == READ ? TO_READ
                             : tests              ? TO_TEST
                                                  : TO_SEE_RESULT));
    for (unsigned access = READ; lease && access <= WRITE; access++)
        if (need->lease & access)
            demand_lease(q, access, lease, where);
    if (addition_keeps_lease(part))
        demand_kept_lease(q, key_number(string_of(part, "key")));
}

/* Both branches count, at every depth. */
static void demand_steps(struct inquiry *q, const json_t *txn, unsigned nested)
{
    static const struct {
        const char *name;
        unsigned ground; /* a purpose, if its elements are no operations */
    } lists[] = {{"fences", TO_FENCE}, {"if_all", TO_TEST},
                 {"compare", TO_TEST}, {"then_ops", 0},
                 {"success", 0},       {"else_ops", IN_SECOND_BRANCH},
                 {"ops", 0},           {"failure", IN_SECOND_BRANCH}};
    for (size_t i = 0; i < COUNT(lists); i++) {
        EACH_IN(step, txn, lists[i].name) {
            const char *member = json_object_iter_key(json_object_iter(step));
            bool wrapped = member && strncmp(member, "request_", strlen("request_")) == 0;
            const json_t *part = wrapped ? json_object_get(step, member) : step;
            int op = wrapped ? toupper(member[strlen("request_")]) : string_of(step, "op")[0];
            unsigned where = lists[i].ground | nested | (i_ > 0 ? IN_LATER_STEP : 0U);
            const struct need need = {.access = op == 'A'                ? READWRITE
                                                : op == 'P' || op == 'D' ? WRITE
                                                                         : READ,
                                      .lease = op == 'A' || op == 'P' ? WRITE : 0};
            if (!op)
                demand_keys(q, READ, part, where);
            else if (op == 'T')
                demand_steps(q, part, IN_NESTED);
            else
                demand_operation(q, &need, part, where);
        }
    }
}

static void demand_results(struct inquiry *q, const json_t *reply)
{
    EACH_IN(item, reply, has(reply, "keys") ? "keys" : "items") {
        const char *key = json_is_string(item) ? json_string_value(item) : string_of(item, "key");
        if (!has(item, "folder"))
            demand(q, allows_key(q, READ, key), TO_READ);
    }
}

static void demand_rights(struct inquiry *q, const struct need *need)
{
    const struct call *call = q->call;
    const json_t *request = first_page(call)->request;
    if (strstr(need->kind, "misuse")) /* `previous` is no page */
        request = call->request;
    if (world.plan.etcd && strcmp(need->kind, "etcd time to live") == 0 &&
        !flag_of(request, "keys"))
        return;
    demand_operation(q, need, has(request, "leader") ? json_object_get(request, "leader") : request,
                     0);
    /* A cursor narrows the range of the first page, so a later page may need less. */
    if (request != call->request && need->access && call->reply)
        q->verdict.allowed |= YES;
    /* Under raftkv-etcd, any user may make a write that concerns nothing but leases. */
    if (need->some && !(world.plan.etcd && need->some == WRITE &&
                        json_array_size(json_object_get(request, "fences")) == 0))
        demand(q, users_allow_some(q->f, q->user, need->some), TO_ANY_KEY);
    if (has(request, "index"))
        demand_index(q, string_of(request, "index"));
    EACH_IN(later, request, "later") /* the renewals that follow on its stream */
        demand_operation(q, need, later, IN_LATER_STEP);
    demand_steps(q, request, 0);
    demand_results(q, call->reply);
}

static unsigned concerns_self(const struct inquiry *q)
{
    const json_t *request = q->call->request;
    bool of_role = has(request, "role") || strcmp(string_of(request, "subject"), "ROLES") == 0;
    const char *name = string_of(request, has(request, "role")   ? "role"
                                          : has(request, "user") ? "user"
                                                                 : "name");
    for (int i = 0; has(request, "token_id") && i < credential_count; i++)
        if (credentials[i].form == TOKEN && credentials[i].user == q->user &&
            credentials[i].id == number_of(request, "token_id"))
            return q->f->credential[i];
    if (has(request, "action"))
        return NO;
    for (int role = 0; of_role && role < ROLES; role++)
        if (strcmp(name, role_name(role)) == 0)
            return q->f->member[q->user][role];
    return json_object_size(request) == 0 || (!of_role && strcmp(name, user_name(q->user)) == 0)
               ? YES
               : NO;
}

struct verdict needs_judge(const struct users *f, int user, const struct call *call,
                           const struct commit *applied)
{
    const struct need *need = need_of(call->kind->name);
    struct inquiry q = {f, user, call, applied, {.allowed = YES}};
    switch (need->rule) {
    case NEEDS_RIGHTS: demand_rights(&q, need); break;
    case NEEDS_NOTHING:
    case NEEDS_USER: break;
    case NEEDS_SELF: demand(&q, concerns_self(&q), TO_HAVE_ROLE); break;
    case NEEDS_MONITOR: demand(&q, f->member[user][MONITOR], TO_HAVE_ROLE); break;
    case NEEDS_ADMIN: demand(&q, NO, TO_HAVE_ROLE); break;
    case NEEDS_UNSPECIFIED: demand(&q, PERHAPS, 0); break;
    }
    return q.verdict;
}
