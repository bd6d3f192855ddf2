/*
 * A breadth-first search of all states of the protocol. It calls the real mirror_next, mirror_feeds and mirror_take.
 * A cluster's data is the number of writes that it has, and its sessions are those of the first so many writes.
 *
 * Each direction of the link holds one message, and each cluster one proposed step. Using either does not remove
 * it, and nothing forces its use or its replacement, so it may be lost, repeated, and of any age. A new leader may not
 * have applied its cluster's last step, so a cluster also derives steps from the side that it had before that.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/mirror_search/mirror_search.h"

enum {
    CLUSTERS = 2,
    PROMOTION_GAP = 64, /* more versions than the budgets can use */
    ROUNDS_MAX = 8 * MIRROR_SEARCH_BUDGET_MAX,
    SLOTS_FIRST = 1 << 12,
};

/* ---- a state; it has only bytes, and so no padding ---- */

/* As struct mirror_side. */
struct side {
    uint8_t role, bound, epoch, revision, version, sessions_at, parted;
};

struct page {
    uint8_t version, writes, epoch, sessions;
};

struct proposal {
    uint8_t kind, revision, parted;
    struct page page;
};

struct cluster {
    struct side side, outdated;
    uint8_t writes, sessions;
    uint8_t keeps_from; /* the version of its last OFFER or STOP, which disowns older copies */
    uint8_t forced;     /* it has been promoted */
    struct side heard;  /* the partner's message */
    struct proposal proposal;
};

struct situation {
    struct cluster clusters[CLUSTERS];
    uint8_t acknowledged; /* the writes of the clusters that have not been promoted */
    uint8_t used[MIRROR_SEARCH_BUDGETS];
};

static const char *const names[CLUSTERS] = {"east", "west"};
static const struct digest ids[CLUSTERS] = {{1, 1}, {2, 2}};

static struct mirror_side expand(const struct side *s, int me)
{
    return (struct mirror_side){s->bound ? ids[!me] : (struct digest){},
                                (enum mirror_role)s->role,
                                s->epoch,
                                s->revision,
                                s->version,
                                s->sessions_at,
                                s->parted};
}

static struct side shrink(const struct mirror_side *s)
{
    return (struct side){(uint8_t)s->role,     s->partner.lo > 0,   (uint8_t)s->epoch,
                         (uint8_t)s->revision, (uint8_t)s->version, (uint8_t)s->sessions_at,
                         (uint8_t)s->parted};
}

/* ---- moves; each returns false if it is not possible ---- */

/* Takes a step, and adds the effects that the state machine has. */
static bool take(struct situation *s, int me, const struct proposal *p)
{
    struct cluster *c = &s->clusters[me];
    struct mirror_side side = expand(&c->side, me);
    bool binds = p->kind == MIRROR_FOLLOW || p->kind == MIRROR_OFFER;
    bool ran = mirror_takes_writes(side.role);
    const struct mirror_step step = {(enum mirror_step_kind)p->kind, p->revision,
                                     binds ? ids[!me] : (struct digest){}, .parted = p->parted};
    if (!mirror_take(&side, &step))
        return false;
    if (ran || mirror_takes_writes(side.role))
        side.version += p->kind == MIRROR_PROMOTE ? PROMOTION_GAP : 1;
    if (p->kind == MIRROR_SEAL)
        side.sessions_at = c->sessions;
    if (p->kind == MIRROR_OFFER || p->kind == MIRROR_STOP)
        c->keeps_from = (uint8_t)side.version;
    if (p->kind == MIRROR_IMPORT) {
        side.role = MIRROR_STANDBY;
        side.version = p->page.version;
        side.epoch = p->page.epoch;
        side.sessions_at = c->sessions = p->page.sessions;
        c->writes = p->page.writes;
    }
    c->forced |= p->kind == MIRROR_PROMOTE;
    c->outdated = c->side;
    c->side = shrink(&side);
    return true;
}

static bool order(struct situation *s, int me, enum mirror_step_kind kind)
{
    return take(s, me, &(struct proposal){.kind = (uint8_t)kind});
}

static bool propose(struct cluster *c, struct proposal p)
{
    c->proposal = p;
    return true;
}

static bool move_write(struct situation *s, int me)
{
    struct cluster *c = &s->clusters[me];
    if (!mirror_takes_writes(c->side.role) || (me == 1 && c->side.revision == 0))
        return false;
    c->side.version++;
    c->sessions = ++c->writes;
    if (!c->forced)
        s->acknowledged++;
    return true;
}

static bool move_start(struct situation *s, int me)
{
    const struct side *side = &s->clusters[me].side;
    bool follows = me == 1 && side->revision == 0;
    return side->role == MIRROR_NONE && !s->clusters[0].forced && !s->clusters[1].forced &&
           order(s, me, follows ? MIRROR_FOLLOW : MIRROR_OFFER);
}

static bool move_seal(struct situation *s, int me)
{
    return order(s, me, MIRROR_SEAL);
}

static bool move_stop(struct situation *s, int me)
{
    return order(s, me, MIRROR_STOP);
}

static bool move_promote(struct situation *s, int me)
{
    return order(s, me, MIRROR_PROMOTE);
}

static bool move_send(struct situation *s, int me)
{
    s->clusters[!me].heard = s->clusters[me].side;
    return true;
}

static struct proposal derive(const struct side *own, const struct side *heard, int me)
{
    const struct mirror_side mine = expand(own, me), theirs = expand(heard, !me);
    const struct mirror_step step = mirror_next(ids[me], &mine, ids[!me], &theirs);
    return (struct proposal){(uint8_t)step.kind, (uint8_t)step.revision,
                             .parted = (uint8_t)step.parted};
}

static bool move_decide(struct situation *s, int me)
{
    struct cluster *c = &s->clusters[me];
    const struct proposal p = derive(&c->side, &c->heard, me);
    return p.kind != MIRROR_NO_STEP && propose(c, p);
}

static bool move_decide_outdated(struct situation *s, int me)
{
    const struct cluster *c = &s->clusters[me];
    const struct proposal p = derive(&c->outdated, &c->heard, me);
    return p.kind != MIRROR_NO_STEP && take(s, me, &p);
}

static bool move_time_out(struct situation *s, int me)
{
    struct cluster *c = &s->clusters[me];
    return c->side.role == MIRROR_SEALED &&
           propose(c, (struct proposal){MIRROR_THAW, .revision = c->side.revision});
}

static bool is_broken(const struct cluster *source, const struct side *standby)
{
    return standby->role == MIRROR_STANDBY && standby->version < source->keeps_from;
}

/* A page has all changes, but the session of only one further write. */
static bool move_export(struct situation *s, int me)
{
    struct cluster *c = &s->clusters[me];
    const struct mirror_side mine = expand(&c->side, me), theirs = expand(&c->heard, !me);
    uint8_t sessions = (uint8_t)(c->heard.sessions_at + (c->heard.sessions_at < c->sessions));
    bool news = theirs.role == MIRROR_COPYING || theirs.version < mine.version ||
                sessions > theirs.sessions_at;
    return mirror_bound(ids[me], &mine, ids[!me], &theirs) && mirror_feeds(&mine, &theirs) &&
           news && !is_broken(c, &c->heard) &&
           propose(&s->clusters[!me], (struct proposal){MIRROR_IMPORT, c->heard.revision,
                                                        .page = {c->side.version, c->writes,
                                                                 c->side.epoch, sessions}});
}

static bool move_commit(struct situation *s, int me)
{
    const struct proposal *p = &s->clusters[me].proposal;
    return p->kind != MIRROR_NO_STEP && take(s, me, p);
}

static const struct move {
    const char *text;
    bool (*make)(struct situation *s, int me);
    enum mirror_search_budget budget; /* MIRROR_SEARCH_BUDGETS: none */
} moves[] = {
    {"acknowledges a write", move_write, MIRROR_SEARCH_WRITES},
    {"is told to start the mirror", move_start, MIRROR_SEARCH_BUDGETS},
    {"is told to switch", move_seal, MIRROR_SEARCH_SEALS},
    {"is told to stop", move_stop, MIRROR_SEARCH_STOPS},
    {"is promoted", move_promote, MIRROR_SEARCH_PROMOTES},
    {"sends its side", move_send, MIRROR_SEARCH_BUDGETS},
    {"derives a step from the last message", move_decide, MIRROR_SEARCH_BUDGETS},
    {"commits a step that follows from its outdated side", move_decide_outdated,
     MIRROR_SEARCH_BUDGETS},
    {"proposes to thaw", move_time_out, MIRROR_SEARCH_BUDGETS},
    {"answers the last message with a page", move_export, MIRROR_SEARCH_BUDGETS},
    {"commits the proposed step", move_commit, MIRROR_SEARCH_BUDGETS},
};
enum { MOVES = CLUSTERS * sizeof(moves) / sizeof(moves[0]) };

/* ---- what must hold ---- */

static const char *unsafe(const struct situation *before, const struct situation *s)
{
    int owners = 0;
    for (int i = 0; i < CLUSTERS; i++) {
        const struct cluster *c = &s->clusters[i], *was = &before->clusters[i];
        const struct cluster *other = &s->clusters[!i];
        bool owns = mirror_owns(c->side.role) && !c->forced && (i == 0 || c->side.revision > 0);
        owners += owns;
        if (owns && c->writes < s->acknowledged)
            return "an owner lacks an acknowledged write";
        if (owns && c->sessions < s->acknowledged)
            return "an owner lacks the session of an acknowledged write";
        if (c->side.version < was->side.version && was->side.role != MIRROR_COPYING)
            return "a version goes back";
        if (owns && !mirror_owns(was->side.role) && !other->forced &&
            c->side.version <= other->side.version)
            return "a new owner repeats a version";
        if (c->side.role == MIRROR_DEPOSED && !other->forced)
            return "a cluster is deposed without a promotion";
        if (c->side.role == MIRROR_DEPOSED && was->side.role != MIRROR_DEPOSED &&
            c->side.parted != other->side.parted)
            return "a deposed cluster is wrong about the writes that were lost";
    }
    return owners > 1 ? "two clusters own the keys without a promotion" : nullptr;
}

/* Lets fresh messages flow until they change nothing. Returns false if that never happens. */
static bool settle(struct situation *s)
{
    bool changed = true;
    for (int round = 0; round < ROUNDS_MAX && changed; round++) {
        changed = false;
        for (int me = 0; me < CLUSTERS; me++) {
            move_send(s, !me);
            changed |= move_export(s, me) && move_commit(s, !me);
            changed |= move_decide(s, me) && move_commit(s, me);
        }
    }
    return !changed;
}

/* Two owners may remain only if an operator has stopped the mirror after the last version that both had. */
static const char *stuck(struct situation s)
{
    bool independent = false;
    int owners = 0;
    if (!settle(&s))
        return "the clusters never stop taking steps";
    for (int i = 0; i < CLUSTERS; i++) {
        const struct cluster *c = &s.clusters[i], *other = &s.clusters[!i];
        if (other->side.revision == 0)
            return nullptr;
        if (c->side.role == MIRROR_SEALED && other->side.bound && !is_broken(c, &other->side))
            return "a switch does not end although messages flow";
        if (c->side.role == MIRROR_PROMOTED)
            return "a promotion does not end although messages flow";
        independent |=
            c->forced && (c->keeps_from > c->side.parted || other->keeps_from > c->side.parted);
        owners += mirror_takes_writes(c->side.role) || (move_time_out(&s, i) && move_commit(&s, i));
    }
    if (owners == 0)
        return "no cluster takes writes although messages flow";
    return owners > 1 && !independent ? "two owners remain although messages flow" : nullptr;
}

/* ---- the search ---- */

struct visit {
    struct situation situation;
    uint8_t move;
    uint32_t parent;
};

struct search {
    struct visit *visits; /* in the order of their depth */
    uint32_t count;
    uint32_t *slots; /* a hash table of the visits' numbers plus 1; it is at most half full */
    size_t slot_count;
};

static uint32_t *slot_of(const struct search *x, const struct situation *s)
{
    size_t i = hash64(s, sizeof(*s), 0) & (x->slot_count - 1);
    while (x->slots[i] > 0 && memcmp(&x->visits[x->slots[i] - 1].situation, s, sizeof(*s)) != 0)
        i = (i + 1) & (x->slot_count - 1);
    return &x->slots[i];
}

static void grow(struct search *x)
{
    x->slot_count = x->slot_count > 0 ? 2 * x->slot_count : SLOTS_FIRST;
    x->visits = mem_realloc(x->visits, x->slot_count / 2 * sizeof(*x->visits));
    mem_free(x->slots);
    x->slots = mem_calloc(x->slot_count, sizeof(*x->slots));
    for (uint32_t i = 0; i < x->count; i++)
        *slot_of(x, &x->visits[i].situation) = i + 1;
}

/* Returns false if the situation is known. */
static bool add(struct search *x, const struct visit *v)
{
    if (x->count == x->slot_count / 2)
        grow(x);
    uint32_t *slot = slot_of(x, &v->situation);
    if (*slot > 0)
        return false;
    x->visits[x->count] = *v;
    *slot = ++x->count;
    return true;
}

static void trace_path(const struct search *x, const struct visit *v, mirror_search_tracer *trace)
{
    const struct cluster *c = &v->situation.clusters[v->move % CLUSTERS];
    const struct move *move = &moves[v->move / CLUSTERS];
    char line[256];
    if (v->parent > 0)
        trace_path(x, &x->visits[v->parent], trace);
    snprintf(line, sizeof(line), "%s %s%s%s; it is %s at version %u, epoch %u, with %u writes",
             names[v->move % CLUSTERS], move->text, move->make == move_commit ? " " : "",
             move->make == move_commit ? mirror_step_names[c->proposal.kind] : "",
             mirror_role_names[c->side.role], c->side.version, c->side.epoch, c->writes);
    trace(line);
}

static bool make_move(struct situation *s, uint8_t number,
                      const struct mirror_search_bounds *bounds)
{
    const struct move *move = &moves[number / CLUSTERS];
    if (move->budget < MIRROR_SEARCH_BUDGETS &&
        s->used[move->budget]++ == bounds->budgets[move->budget])
        return false;
    return move->make(s, number % CLUSTERS);
}

/* Adds the successors of a visit, and returns false if one of them is a violation. */
static bool expand_visit(struct search *x, uint32_t parent,
                         const struct mirror_search_bounds *bounds, mirror_search_tracer *trace,
                         struct mirror_search_report *report)
{
    const struct situation before = x->visits[parent].situation;
    for (unsigned move = 0; move < MOVES; move++) {
        struct visit next = {before, (uint8_t)move, parent};
        if (!make_move(&next.situation, next.move, bounds))
            continue;
        report->transitions++;
        const char *violation = unsafe(&before, &next.situation);
        if (!violation && add(x, &next))
            violation = stuck(next.situation);
        if (violation) {
            snprintf(report->violation, sizeof(report->violation), "%s", violation);
            trace_path(x, &next, trace);
            return false;
        }
    }
    return true;
}

void mirror_search(const struct mirror_search_bounds *bounds, mirror_search_tracer *trace,
                   struct mirror_search_report *report)
{
    struct search x = {};
    uint32_t next = 0, depth_ends = 1;
    *report = (struct mirror_search_report){};
    add(&x, &(struct visit){.parent = 0});
    for (; next < x.count && x.count < bounds->states_max; next++) {
        if (next == depth_ends) {
            depth_ends = x.count;
            report->depth++;
        }
        if (!expand_visit(&x, next, bounds, trace, report))
            break;
    }
    report->states = x.count;
    report->complete = next == x.count;
    mem_free(x.visits);
    mem_free(x.slots);
}
