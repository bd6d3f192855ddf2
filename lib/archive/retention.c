#include "lib/archive/retention.h"

#include <sys/param.h>

#include "lib/base/mem.h"

#define DAY_MS UINT64_C(86400000)

struct plan {
    const struct inventory *inventory;
    const struct retention *policy;
    uint64_t now_ms;
    bool *kept; /* for each object */
};

static void keep(struct plan *p, const struct object *o)
{
    p->kept[o - p->inventory->objects.at] = true;
}

static void keep_base(struct plan *p, const struct line *l, const struct object *base)
{
    const struct object *part;
    keep(p, base);
    for (uint64_t n = 1; n <= base->parts && (part = line_find_part(l, base, n)); n++)
        keep(p, part);
}

static void keep_daily(struct plan *p)
{
    const struct object *first = NULL;
    const struct line *of_first = NULL;
    uint64_t days = 0;
    for (size_t i = p->inventory->line_count; i-- > 0;) {
        const struct line *l = &p->inventory->lines[i];
        for (size_t k = l->bases.count; !l->forked && k-- > 0;) {
            const struct object *base = &l->bases.at[k];
            if (base->unusable)
                continue;
            if (first && base->latest_ms / DAY_MS != first->latest_ms / DAY_MS &&
                days++ < p->policy->keep_daily)
                keep_base(p, of_first, first);
            first = base;
            of_first = l;
        }
    }
    if (first && days < p->policy->keep_daily)
        keep_base(p, of_first, first);
}

/* Keeps the last base before the period, and everything after it. */
static void keep_period(struct plan *p, const struct line *l)
{
    const struct object *end = l->bases.at + l->bases.count, *anchor = NULL;
    for (const struct object *base = l->bases.at;
         base < end && base->latest_ms + p->policy->keep_ms <= p->now_ms; base++)
        anchor = base->unusable ? anchor : base;
    for (const struct object *base = anchor ? anchor : l->bases.at; base < end; base++)
        keep_base(p, l, base);
    for (const struct object *o = l->logs.at; o < l->logs.at + l->logs.count; o++)
        if (!anchor || o->last > anchor->index ||
            (o->last == anchor->index && o->latest_ms > anchor->latest_ms))
            keep(p, o);
}

/* Recent parts without a manifest may be those of a base that another archiver is still verifying. */
static void keep_unfinished(struct plan *p, const struct line *l)
{
    const struct object *base = l->bases.at, *end = base + l->bases.count;
    for (const struct object *part = l->parts.at; part < l->parts.at + l->parts.count; part++) {
        bool finished = false;
        while (base < end && base->index < part->index)
            base++;
        for (const struct object *same = base; same < end && same->index == part->index; same++)
            finished |= same->id == part->id;
        if (!finished && part->id / BASE_IDS_PER_MS + DAY_MS > p->now_ms)
            keep(p, part);
    }
}

/* A former branch may be the only copy of a lost cluster, whose successor has the same id. */
static void keep_forked(struct plan *p, const struct line *l)
{
    for (const struct object *o = l->bases.at; l->forked && o < l->logs.at + l->logs.count; o++)
        keep(p, o);
}

/* The order of the inventory has a manifest before its parts, and the log from its beginning. */
int retention_visit(const struct inventory *v, const struct retention *policy, uint64_t now_ms,
                    retention_visitor *visit, void *self, struct err *err)
{
    const uint64_t ended_ms = MAX(policy->keep_ms, policy->keep_daily * DAY_MS);
    struct plan p = {v, policy, now_ms, mem_calloc(v->objects.count + 1, sizeof(bool))};
    int code = 0;
    keep_daily(&p);
    for (size_t i = 0; i < v->line_count; i++) {
        if (i + 1 == v->line_count || v->lines[i].latest_ms + ended_ms > now_ms)
            keep_period(&p, &v->lines[i]);
        keep_unfinished(&p, &v->lines[i]);
        keep_forked(&p, &v->lines[i]);
    }
    for (size_t i = 0; code == 0 && i < v->objects.count; i++)
        code = p.kept[i] ? 0 : visit(self, &v->objects.at[i], err);
    mem_free(p.kept);
    return code;
}
