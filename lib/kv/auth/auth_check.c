/* Decides what a user may do. Whatever no rule here allows is refused. */
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/txn/txn_internal.h"

/* ---- the sum of a user's roles ---- */

/* No key is empty, so a bound of one zero byte excludes nothing. */
static struct slice lowest(struct slice low)
{
    return low.len == 1 && low.data[0] == 0 ? (struct slice){nullptr, 0} : low;
}

static bool reaches(struct slice high, struct slice key)
{
    return high.len == 0 || slice_compare(key, high) <= 0;
}

static int by_low(const void *one, const void *other)
{
    return slice_compare(((const struct interval *)one)->low,
                         ((const struct interval *)other)->low);
}

static void join_intervals(struct cover *c)
{
    size_t count = 0;
    if (c->count > 1)
        qsort(c->intervals, c->count, sizeof(*c->intervals), by_low);
    for (size_t i = 0; i < c->count; i++) {
        const struct interval next = c->intervals[i];
        struct interval *last = count > 0 ? &c->intervals[count - 1] : nullptr;
        if (!last || !reaches(last->high, next.low))
            c->intervals[count++] = next;
        else if (last->high.len > 0 && reaches(next.high, last->high))
            last->high = next.high;
    }
    c->count = count;
}

static void gather(const struct auth *a, const struct auth_user *u, unsigned access,
                   struct cover *c)
{
    size_t space = 0;
    c->count = 0;
    for (uint32_t i = 0; i < u->role_count; i++) {
        const struct auth_role *role = auth_role(a, u->roles[i]);
        if (!role)
            continue;
        space += ((const struct role *)role)->rights.count;
        c->intervals = mem_realloc(c->intervals, (space + 1) * sizeof(*c->intervals));
        for (const struct auth_right *r = nullptr; (r = auth_next_right(role, r)) != nullptr;) {
            const struct interval *keys = &((const struct right *)r)->interval;
            if (r->access & access)
                c->intervals[c->count++] = (struct interval){lowest(keys->low), keys->high};
        }
    }
    join_intervals(c);
}

static const struct powers *powers_of(const struct auth *a, const struct auth_user *u)
{
    struct powers *p = ((const struct user *)u)->powers;
    if (p->generation == a->generation)
        return p;
    p->generation = a->generation;
    p->access = 0;
    for (uint32_t i = 0; i < u->role_count; i++) {
        p->access |= u->roles[i] == AUTH_ROLE_ADMIN     ? AUTH_ADMIN | AUTH_MONITOR
                     : u->roles[i] == AUTH_ROLE_MONITOR ? AUTH_MONITOR
                                                        : 0U;
    }
    gather(a, u, AUTH_READ, &p->reads);
    gather(a, u, AUTH_WRITE, &p->writes);
    return p;
}

void powers_free(struct powers *p)
{
    mem_free(p->reads.intervals);
    mem_free(p->writes.intervals);
    mem_free(p);
}

/* Returns NULL if the caller is not authenticated. */
static const struct powers *powers_for(const struct auth *a, struct identity who)
{
    static const struct powers all = {.access = AUTH_ADMIN | AUTH_MONITOR};
    if (!a->enabled || who.user == AUTH_MEMBER)
        return &all;
    const struct auth_user *u = auth_user(a, who.user);
    if (u && who.credential != 0 && who.credential != u->password_version) {
        const struct auth_token *t = auth_token(a, who.credential);
        u = t && t->user == who.user ? u : nullptr;
    }
    return u ? powers_of(a, u) : nullptr;
}

/* ---- keys ---- */

static const struct interval *interval_with(const struct cover *c, struct slice key)
{
    size_t low = 0, high = c->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (slice_compare(c->intervals[middle].low, key) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    const struct interval *found = low > 0 ? &c->intervals[low - 1] : nullptr;
    return found && (found->high.len == 0 || slice_compare(key, found->high) < 0) ? found : nullptr;
}

const struct interval *auth_covering(const struct auth *a, struct identity who, unsigned access,
                                     struct slice key)
{
    const struct powers *p = powers_for(a, who);
    return p ? interval_with(access == AUTH_READ ? &p->reads : &p->writes, key) : nullptr;
}

/* A span whose end is not above its key needs the right to that key. */
static bool covers(const struct cover *c, struct span span)
{
    const struct interval *found = interval_with(c, span.key);
    if (!found || span.end.len == 0 || found->high.len == 0)
        return found != nullptr;
    const struct slice end = span_scan(span).end;
    return end.len > 0 && reaches(found->high, end);
}

static bool has_keys(const struct powers *p, unsigned access, struct span span)
{
    return (p->access & AUTH_ADMIN) || (access != 0 && access <= (AUTH_READ | AUTH_WRITE) &&
                                        (!(access & AUTH_READ) || covers(&p->reads, span)) &&
                                        (!(access & AUTH_WRITE) || covers(&p->writes, span)));
}

static bool has_any(const struct powers *p, unsigned access)
{
    unsigned own =
        p->access | (p->reads.count > 0 ? AUTH_READ : 0U) | (p->writes.count > 0 ? AUTH_WRITE : 0U);
    return (own & AUTH_ADMIN) || (access & ~own) == 0;
}

int auth_check(const struct auth *a, struct identity who, unsigned access)
{
    const struct powers *p = powers_for(a, who);
    return !p ? ERR_UNAUTHENTICATED : has_any(p, access) ? 0 : ERR_FORBIDDEN;
}

int auth_check_span(const struct auth *a, struct identity who, unsigned access, struct span span)
{
    const struct powers *p = powers_for(a, who);
    return !p ? ERR_UNAUTHENTICATED : has_keys(p, access, span) ? 0 : ERR_FORBIDDEN;
}

/* The span of the keys from `low` up to `high`, which is unbounded if it is empty. */
static struct span span_between(struct slice low, struct slice high)
{
    return (struct span){low, high.len > 0 ? high : slice_of("", 1)};
}

int auth_check_scan(const struct auth *a, struct identity who, unsigned access,
                    const struct state_scan *scan)
{
    uint8_t space[LIMIT_KEY_BYTES];
    struct slice prefix = scan->prefix, low = scan->start, high = scan->end;
    prefix.len = prefix.len < sizeof(space) ? prefix.len : sizeof(space);
    const struct slice beyond = prefix_end(prefix, space);
    if (slice_compare(prefix, low) > 0)
        low = prefix;
    if (beyond.len > 0 && reaches(high, beyond))
        high = beyond;
    return auth_check_span(a, who, access, span_between(low, high));
}

/* ---- transactions ---- */

int auth_check_change(const struct auth *a, struct identity who, const struct auth_change *c)
{
    const struct auth_token *t =
        c->action == AUTH_TOKEN_REVOKE ? auth_token(a, c->number) : nullptr;
    bool own = c->action == AUTH_LOGIN || (t && t->user == who.user);
    return auth_check(a, who, own ? 0 : AUTH_ADMIN);
}

/* A step that returns or tests what it finds needs the right to read it. There is no default, so the
 * compiler demands a rule for each kind. */
static bool may_run(const struct auth *a, const struct powers *p, struct identity who,
                    const struct txn_step *s)
{
    struct auth_change change;
    switch (s->kind) {
    case TXN_VERSION:
    case TXN_PRESENT:
    case TXN_VALUE:
    case TXN_COMPARE:
    case TXN_GET:
    case TXN_RANGE: return has_keys(p, AUTH_READ, txn_span_of(s));
    case TXN_PUT:
    case TXN_DELETE:
    case TXN_CLEAR:
        return has_keys(p, AUTH_WRITE | (s->flags & TXN_FORMER ? AUTH_READ : 0U), txn_span_of(s));
    case TXN_ADD: return has_keys(p, AUTH_READ | AUTH_WRITE, txn_span_of(s));
    case TXN_DELETE_RANGE: return has_keys(p, AUTH_WRITE, span_between(s->key, s->value));
    case TXN_GRANT:
    case TXN_RENEW:
    case TXN_REVOKE: return has_any(p, AUTH_WRITE);
    case TXN_NOTHING:
    case TXN_NESTED: return true;
    case TXN_KEEP_PLACES:
    case TXN_ALARM:
    case TXN_COMPACT:
    case TXN_INDEX:
    case TXN_ADVANCE: return has_any(p, AUTH_ADMIN);
    case TXN_AUTH:
        return auth_change_decode(s->value, &change) && auth_check_change(a, who, &change) == 0;
    case TXN_KINDS: break;
    }
    return false;
}

int auth_check_steps(const struct auth *a, struct identity who, struct slice steps)
{
    const struct powers *p = powers_for(a, who);
    struct txn_step s;
    if (!p || (p->access & AUTH_ADMIN))
        return p ? 0 : ERR_UNAUTHENTICATED;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);)
        if (!may_run(a, p, who, &s))
            return ERR_FORBIDDEN;
    return 0;
}

bool auth_any_user_may(const struct state_header *h, struct slice steps)
{
    struct txn_step s;
    if (!state_has(h, FEATURE_LEASES_FOR_READERS) || h->stage != STAGE_OPEN)
        return false;
    for (struct txn_walk walk = {.rest = {steps}}; txn_walk_next(&walk, &s);)
        if (s.kind != TXN_GRANT && s.kind != TXN_RENEW && s.kind != TXN_REVOKE)
            return false;
    return steps.len > 0;
}

/* ---- commands ---- */

static int check_batch(const struct auth *a, const struct command *c)
{
    struct command_write w;
    int code = 0;
    for (struct slice rest = c->writes; code == 0 && command_write_next(&rest, &w);)
        code = auth_check_span(a, c->who, AUTH_WRITE, (struct span){.key = w.key});
    return code;
}

int auth_check_command(const struct auth *a, const struct command *c)
{
    if (!a->enabled)
        return 0;
    switch (c->op) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
        return auth_check_span(a, c->who,
                               AUTH_WRITE | (c->condition != CONDITION_NONE ? AUTH_READ : 0U),
                               (struct span){.key = c->key});
    case COMMAND_BATCH: return check_batch(a, c);
    case COMMAND_TXN: return auth_check_steps(a, c->who, c->steps);
    case COMMAND_STAGE:
    case COMMAND_PREFER:
    case COMMAND_EXPIRE_SESSIONS:
    case COMMAND_UPGRADE:
    case COMMAND_INDEX_STEP:
    case COMMAND_MIRROR:
    case COMMAND_SHARD:
    case COMMAND_TICK: return 0; /* only the leader makes these */
    }
    return ERR_FORBIDDEN;
}
