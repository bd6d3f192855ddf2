#include "lib/archive/retention.h"

#include <sys/param.h>

#include "lib/base/mem.h"

enum { SKEW_MS = 60000, KEEP_DAYS_MAX = 3660 };

struct dated_base {
    const struct object *object;
    const struct line *line;
    uint64_t time_ms;
};

struct planner {
    const struct inventory *inventory;
    const struct retention_request *request;
    struct dated_base *bases; /* those of the branch, in their order */
    size_t count;
    uint64_t now_ms;
    bool *kept;
    const struct object *anchor; /* the latest base that begins the period in a line */
};

/* ---- times ---- */

static bool is_in_branch(const struct planner *p, const struct line *l)
{
    return object_is_in_branch(l->bases.at, p->request->branch.cluster, p->request->branch.line);
}

/* A base has a time from the leader and one from the archiver, and either clock may have been wrong. */
static uint64_t later_time_ms(const struct object *base)
{
    const uint64_t taken_ms = base->id / BASE_IDS_PER_MS;
    return taken_ms > base->latest_ms + SKEW_MS ? taken_ms : base->latest_ms;
}

/* A base whose time is still in the future, or earlier than those of both its neighbours, counts as late as the next one. The present is the earlier of the two clocks,
 * and one reading advances it by one interval at most, so that clocks that run ahead cannot make everything expire. */
static void date_bases(struct planner *p)
{
    const struct inventory *v = p->inventory;
    const struct retention_request *q = p->request;
    size_t total = 0;
    for (size_t i = 0; i < v->line_count; i++)
        total += v->lines[i].bases.count;
    p->bases = mem_calloc(total, sizeof(*p->bases));
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        for (size_t k = 0; is_in_branch(p, l) && k < l->bases.count; k++)
            p->bases[p->count++] = (struct dated_base){&l->bases.at[k], l, 0};
    const uint64_t last_ms = p->bases[p->count - 1].object->latest_ms;
    uint64_t next_ms = MAX(last_ms, q->wall_ms);
    const uint64_t future_ms = next_ms + SKEW_MS;
    p->now_ms = MIN(last_ms, q->wall_ms);
    for (size_t i = p->count; i-- > 0; next_ms = p->bases[i].time_ms) {
        const uint64_t time_ms = later_time_ms(p->bases[i].object),
                       before_ms = i > 0 ? later_time_ms(p->bases[i - 1].object) : 0;
        const bool is_behind = time_ms + SKEW_MS < before_ms && before_ms <= next_ms;
        p->bases[i].time_ms = time_ms > future_ms || is_behind ? next_ms : time_ms;
    }
    if (p->count > 1)
        p->now_ms = MIN(p->now_ms, p->bases[p->count - 2].time_ms + q->base_interval_ms + SKEW_MS);
}

/* ---- what is kept ---- */

static bool *kept_flag(const struct planner *p, const struct object *o)
{
    return &p->kept[o - p->inventory->objects.at];
}

static void keep_base(struct planner *p, const struct dated_base *base)
{
    const struct object_list parts = base->line->parts;
    *kept_flag(p, base->object) = true;
    const struct object *first = line_find_part(base->line, base->object, 1);
    for (const struct object *part = first ? first : parts.at;
         part < parts.at + parts.count && part->index <= base->object->index; part++)
        *kept_flag(p, part) |= part->id == base->object->id;
}

/* A base that is unusable does not count, but stays for as long as the others, because it may become readable again. */
static void keep_daily(struct planner *p)
{
    const struct dated_base *first = nullptr;
    uint64_t days = 0;
    for (size_t i = p->count; i-- > 0;) {
        const struct dated_base *base = &p->bases[i];
        if (base->object->unusable) {
            if (days < p->request->policy.keep_daily)
                keep_base(p, base);
            continue;
        }
        if (first && base->time_ms / DAY_MS != first->time_ms / DAY_MS &&
            days++ < p->request->policy.keep_daily)
            keep_base(p, first);
        first = base;
    }
    if (first && days < p->request->policy.keep_daily)
        keep_base(p, first);
}

/* Keeps the last base of the line before the period, and everything after it. `end` follows the line's bases. */
static void keep_period(struct planner *p, const struct line *l, const struct dated_base *end)
{
    const struct dated_base *first = end - l->bases.count, *anchor = nullptr;
    for (const struct dated_base *base = first;
         base < end && base->time_ms + p->request->policy.keep_ms <= p->now_ms; base++)
        anchor = base->object->unusable ? anchor : base;
    for (const struct dated_base *base = anchor ? anchor : first; base < end; base++)
        keep_base(p, base);
    for (const struct object *o = l->logs.at; o < l->logs.at + l->logs.count; o++)
        *kept_flag(p, o) = !anchor || object_is_retained(o, anchor->object);
    for (size_t i = 0; i < l->terms.count; i++)
        *kept_flag(p, &l->terms.at[i]) =
            !anchor || i + 1 == l->terms.count || l->terms.at[i + 1].index >= anchor->object->index;
    p->anchor = anchor ? anchor->object : p->anchor;
}

/* Recent parts without a manifest may be those of a base that another archiver is still verifying. */
static void keep_unfinished(struct planner *p, const struct line *l)
{
    const struct object *base = l->bases.at, *end = base + l->bases.count;
    for (const struct object *part = l->parts.at; part < l->parts.at + l->parts.count; part++) {
        const uint64_t taken_ms = part->id / BASE_IDS_PER_MS;
        bool finished = false;
        while (base < end && base->index < part->index)
            base++;
        for (const struct object *same = base; same < end && same->index == part->index; same++)
            finished |= same->id == part->id;
        if (!finished && taken_ms + DAY_MS > p->now_ms &&
            taken_ms < MAX(p->now_ms, p->request->wall_ms) + DAY_MS)
            *kept_flag(p, part) = true;
    }
}

/* The line may be the only copy of the other cluster, and without its record the fork would no longer be reported. */
static void keep_forked_line(struct planner *p, const struct line *l)
{
    for (const struct object *o = l->bases.at; o < l->forks.at + l->forks.count; o++)
        *kept_flag(p, o) = true;
}

static void keep_line(struct planner *p, const struct line *l, const struct dated_base *end)
{
    const struct retention *policy = &p->request->policy;
    const bool is_last = l->number >= p->request->branch.line;
    /* While the period begins in an archive gap after this line, the retention border stays in it, and so must its base. */
    if (is_last || end->time_ms + policy->keep_ms > p->now_ms ||
        MIN(l->latest_ms, end->time_ms) + MAX(policy->keep_ms, policy->keep_daily * DAY_MS) >
            p->now_ms)
        keep_period(p, l, end);
    keep_unfinished(p, l);
    for (const struct object *fault = l->faults.at; fault < l->faults.at + l->faults.count;
         fault++) {
        const struct object *o = line_find_faulty(l, fault);
        *kept_flag(p, fault) = o && *kept_flag(p, o);
    }
    if (l->forks.count > 0)
        keep_forked_line(p, l);
}

/* ---- plans ---- */

/* A daily base that is lost stays in the count, so that the loss shows until an operator accepts it. */
static struct object next_border(const struct planner *p)
{
    const struct object *former = &p->request->border;
    const uint64_t found = border_count_days(p->inventory, former, nullptr);
    struct object border =
        p->anchor && object_is_retained(p->anchor, former) ? border_at(p->anchor) : *former;
    border.id = former->id + 1;
    border.days =
        border_count_days(p->inventory, &border, p->kept) + former->days - MIN(found, former->days);
    return border;
}

/* Another branch may be the only copy of a lost cluster with the same id, so none of its objects expires. */
struct retention_plan retention_decide(const struct inventory *v, const struct retention_request *q)
{
    struct planner p = {v, q, .kept = mem_calloc(v->objects.count, sizeof(bool))};
    for (size_t i = 0; i < v->objects.count; i++)
        p.kept[i] = !object_is_in_branch(&v->objects.at[i], q->branch.cluster, q->branch.line) ||
                    v->objects.at[i].line > q->branch.line;
    date_bases(&p);
    keep_daily(&p);
    const struct dated_base *end = p.bases;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        if (is_in_branch(&p, l))
            keep_line(&p, l, end += l->bases.count);
    struct retention_plan plan = {.kept = p.kept, .border = next_border(&p)};
    for (size_t i = 0; i < v->objects.count; i++) {
        const struct object *o = &v->objects.at[i];
        if (!p.kept[i] && o->kind == OBJECT_BASE)
            plan.bases++;
        if (!p.kept[i] && o->kind == OBJECT_LOG)
            plan.logs++;
        const bool holds_data = o->kind < OBJECT_TERM; /* the others are small records */
        if (!p.kept[i] && holds_data)
            plan.bytes += o->bytes;
    }
    mem_free(p.bases);
    return plan;
}

struct retention_plan retention_preview(const struct inventory *v, struct retention policy,
                                        uint64_t wall_ms)
{
    struct retention_plan sum = {};
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const struct branch b = {l->cluster, l->number};
        if (l->forked || l->bases.count == 0 || inventory_branch_end(v, b.cluster, b.line) != l)
            continue;
        const struct retention_request q = {b, policy, branch_border(v, b, nullptr), wall_ms,
                                            wall_ms};
        const struct retention_plan plan = retention_decide(v, &q);
        sum.bases += plan.bases;
        sum.logs += plan.logs;
        sum.bytes += plan.bytes;
        sum.border = plan.border.latest_ms > sum.border.latest_ms ? plan.border : sum.border;
        mem_free(plan.kept);
    }
    return sum;
}

static uint64_t days_with_bases(const struct inventory *v)
{
    uint64_t most = 0;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        most = MAX(
            most,
            border_count_days(
                v, &(struct object){.cluster = l->cluster, .line = l->number, .index = UINT64_MAX},
                nullptr));
    return most;
}

struct retention retention_complete(const struct inventory *v, struct retention given,
                                    uint64_t wall_ms)
{
    struct retention r = given;
    if (given.keep_daily == RETENTION_UNSET)
        r.keep_daily = MAX(RETENTION_DEFAULT.keep_daily, days_with_bases(v));
    if (given.keep_ms != RETENTION_UNSET)
        return r;
    for (r.keep_ms = RETENTION_DEFAULT.keep_ms; r.keep_ms < KEEP_DAYS_MAX * DAY_MS;
         r.keep_ms += DAY_MS) {
        const struct retention_plan plan = retention_preview(v, r, wall_ms);
        if (plan.logs == 0 && (plan.bases == 0 || given.keep_daily != RETENTION_UNSET))
            break;
    }
    return r;
}

struct retention retention_longer(struct retention a, struct retention b)
{
    return (struct retention){MAX(a.keep_ms, b.keep_ms), MAX(a.keep_daily, b.keep_daily)};
}
