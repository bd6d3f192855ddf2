/* The timeline of what is known about users, roles and credentials; see users_internal.h. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/etcd/conversion_internal.h"

/* Some of them touch or overlap, so that a range may need several. */
const struct scope scopes[SCOPES] = {
    {SCOPE_PREFIX, "", ""},
    {SCOPE_PREFIX, "a", "b"},
    {SCOPE_PREFIX, "b/", "b0"},
    {SCOPE_PREFIX, "c/", "c0"},
    {SCOPE_PREFIX, "d", "e"},
    {SCOPE_RANGE, "a/4", "c/4"},
    {SCOPE_RANGE, "b", "d"},
    {SCOPE_RANGE, "c/6", ""},
    {SCOPE_KEY, "a/0", "a/0\1"},
    {SCOPE_KEY, "b/7", "b/7\1"},
    {SCOPE_RANGE, "a/7", "b/6"},
    {SCOPE_RANGE, "d/4", "z"},
    {SCOPE_PREFIX, "z/lock/", "z/lock0"},
    {SCOPE_PREFIX, "z", "{"},
};

struct credential credentials[CREDENTIALS_MAX];
int credential_count;
uint64_t users_settled_at = OS_NEVER;

static struct step {
    uint64_t at;
    struct users facts;
} *steps;
static size_t step_count, settled;
static struct users before_edit;
static unsigned losses, losses_before_edit;
static uint64_t losses_counted_at;
/* The edits of unknown outcome. A cut link can deliver one after any later edit. */
static struct edit *floating;
static size_t floating_count;

const char *user_name(int user)
{
    return (const char *const[USERS]){"ann", "bob", "eve"}[user];
}

const char *role_name(int role)
{
    return (const char *const[ROLES]){"app", "job", "ops", "monitor"}[role];
}

/* ---- the timeline ---- */

static void merge(struct users *into, const struct users *other)
{
    for (size_t i = 0; i < sizeof(*into); i++)
        ((uint8_t *)into)[i] |= ((const uint8_t *)other)[i];
}

static void add_step(uint64_t at, struct users f)
{
    steps = mem_realloc(steps, (step_count + 1) * sizeof(*steps));
    steps[step_count++] = (struct step){at, f};
}

void users_start(void)
{
    struct users none;
    memset(&none, NO, sizeof(none));
    none.role[MONITOR] = YES;
    add_step(0, none);
    for (int user = 0; world.plan.certificates && user < USERS; user++)
        credentials[credential_count++] = (struct credential){user, CERTIFICATE, .secret = ""};
}

void users_inherit(const struct users *f)
{
    steps[0].facts = *f;
}

void users_settle(void)
{
    settled = step_count - 1;
    users_settled_at = os_now();
}

/* A restored shard takes the latest users from the others, so only a cluster that had all keys loses any. */
static void count_losses(void)
{
    bool lost = false;
    EACH_CLUSTER(c)
        lost |= c->superseded &&
                (world.plan.layout != LAYOUT_SHARDS || cluster_latest(c)->after->owned == ALL_KEYS);
    if (lost && losses != world.losses) {
        struct users f = steps[settled].facts;
        for (size_t i = settled; i < step_count; i++)
            merge(&f, &steps[i].facts);
        add_step(losses_counted_at, f);
    }
    losses = world.losses;
    losses_counted_at = os_now();
}

/* The clock of the leader that has created a token differs from that of the node that judges it. */
uint64_t clock_error_us(uint64_t at)
{
    return WALL_SHIFT_MS * OS_MS + at / 100;
}

bool credential_has_expired(int credential, uint64_t at)
{
    const struct credential *c = &credentials[credential];
    return c->ttl_ms > 0 && c->secret &&
           at > c->received_at + c->ttl_ms * OS_MS + clock_error_us(at);
}

/* A token that has expired is no longer certain to be valid or even to exist, but a write that it has begun goes on. */
struct users users_during(uint64_t from, uint64_t until)
{
    struct users f = {};
    count_losses();
    for (size_t i = 0; i < step_count && steps[i].at <= until; i++)
        if (i + 1 == step_count || steps[i + 1].at >= from)
            merge(&f, &steps[i].facts);
    for (int i = 0; i < credential_count; i++) {
        const struct credential *c = &credentials[i];
        if (c->ttl_ms > 0 && until + clock_error_us(until) >= c->asked_at + c->ttl_ms * OS_MS)
            f.credential[i] |= NO;
    }
    return f;
}

/* ---- edits ---- */

static unsigned lacks(unsigned fact)
{
    return (fact & NO ? YES : 0U) | (fact & YES ? NO : 0U);
}

unsigned edit_applies(const struct edit *e, const struct users *f)
{
    const uint8_t *right = f->right[e->role][e->scope];
    switch (e->action) {
    case USER_ADD: return lacks(f->user[e->user]);
    case USER_GRANT: return both(f->user[e->user], f->role[e->role]);
    case USER_REVOKE: return f->member[e->user][e->role];
    case ROLE_ADD: return lacks(f->role[e->role]);
    case ROLE_REMOVE:
    case ROLE_GRANT: return f->role[e->role];
    case ROLE_REVOKE:
        return either(e->access & READ ? right[0] : NO, e->access & WRITE ? right[1] : NO);
    case TOKEN_REVOKE: return f->credential[e->credential];
    default: return f->user[e->user];
    }
}

struct users users_edited(const struct edit *e, struct users f)
{
    bool new_user = e->action == USER_ADD || e->action == USER_REMOVE;
    if (new_user) {
        f.user[e->user] = e->action == USER_ADD ? YES : NO;
        memset(f.member[e->user], NO, sizeof(f.member[0]));
    }
    if (new_user || e->action == USER_PASSWORD) {
        f.has_password[e->user] = e->credential >= 0 ? YES : NO;
        for (int i = 0; i < credential_count; i++)
            if (credentials[i].user == e->user && (new_user || credentials[i].form == PASSWORD))
                f.credential[i] = credentials[i].form == CERTIFICATE ? f.user[e->user] : NO;
    }
    if (e->action == USER_GRANT || e->action == USER_REVOKE)
        f.member[e->user][e->role] = e->action == USER_GRANT ? YES : NO;
    if (e->action == ROLE_ADD || e->action == ROLE_REMOVE) {
        f.role[e->role] = e->action == ROLE_ADD ? YES : NO;
        memset(f.right[e->role], NO, sizeof(f.right[0]));
        for (int user = 0; user < USERS; user++)
            f.member[user][e->role] = NO;
    }
    for (int i = 0; i < 2 && (e->action == ROLE_GRANT || e->action == ROLE_REVOKE); i++)
        if (e->access >> i & 1 || e->replaces)
            f.right[e->role][e->scope][i] =
                e->action == ROLE_GRANT && e->access >> i & 1 ? YES : NO;
    if (e->credential >= 0)
        f.credential[e->credential] = e->action == TOKEN_REVOKE ? NO : YES;
    return f;
}

static void allow_for(const struct edit *e, struct users *f)
{
    const struct users after = users_edited(e, *f);
    merge(f, &after);
}

void edit_begins(const struct edit *e)
{
    count_losses();
    struct users f = before_edit = steps[step_count - 1].facts;
    losses_before_edit = losses;
    allow_for(e, &f);
    add_step(os_now(), f);
}

void edit_ends(const struct edit *e, unsigned applied)
{
    count_losses();
    bool divided = losses != losses_before_edit; /* it may have reached the wrong history */
    EACH_CLUSTER(c)
        divided |= c->superseded && !c->stopped;
    if (applied == PERHAPS) {
        floating = mem_realloc(floating, (floating_count + 1) * sizeof(*e));
        floating[floating_count++] = *e;
    }
    if (applied == PERHAPS || divided)
        return;
    struct users f = applied == YES ? users_edited(e, before_edit) : before_edit;
    for (size_t i = 0; i < floating_count; i++)
        allow_for(&floating[i], &f);
    add_step(os_now(), f);
}

/* ---- rights ---- */

static unsigned holds(const struct users *f, int user, int scope, unsigned access)
{
    unsigned held = NO;
    for (int role = 0; role < ROLES; role++)
        held = either(held, both(f->member[user][role], f->right[role][scope][access == WRITE]));
    return held;
}

/* Follows adjacent rights from `low` on, using the certain ones, or else all that are possible. */
static bool covers(const struct users *f, int user, unsigned access, const char *low,
                   const char *high, bool certainly)
{
    for (int i = 0; i < SCOPES; i++) {
        const struct scope *s = &scopes[i];
        if (strcmp(s->low, low) > 0 || (*s->high && strcmp(s->high, low) <= 0))
            continue;
        unsigned held = holds(f, user, i, access);
        if (certainly ? held != YES : held == NO)
            continue;
        return !*s->high || (*high && strcmp(high, s->high) <= 0) ||
               covers(f, user, access, s->high, high, certainly);
    }
    return false;
}

unsigned users_allow(const struct users *f, int user, unsigned access, const char *low,
                     const char *high)
{
    if (access == READWRITE)
        return both(users_allow(f, user, READ, low, high), users_allow(f, user, WRITE, low, high));
    return covers(f, user, access, low, high, true)    ? YES
           : covers(f, user, access, low, high, false) ? PERHAPS
                                                       : NO;
}

unsigned users_allow_some(const struct users *f, int user, unsigned access)
{
    unsigned held = NO;
    for (int scope = 0; scope < SCOPES; scope++)
        held = either(held, holds(f, user, scope, access));
    return held;
}
