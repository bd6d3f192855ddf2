#include "lib/archive/archiver/line_view.h"

#include <sys/param.h>

enum {
    /* A base is due early once the log since the last one exceeds both. */
    EARLY_LOG_BYTES = 1 << 30,
    EARLY_LOG_FACTOR = 4,
    /* The interval between bases while none is verified. It is short, because the retention waits
     * for a verified base. */
    UNVERIFIED_INTERVAL_MS = 3600000,
    SKEW_MS = 60000,
};

/* The bases of an idle cluster have one index, and are then in the order of times that may be wrong. */
static const struct object *latest_base(const struct line *l, uint64_t wall_ms)
{
    const struct object *latest = nullptr;
    for (const struct object *o = l->bases.at; o < l->bases.at + l->bases.count; o++)
        if (!o->unusable && (!latest || o->index > latest->index ||
                             (o->id > latest->id && o->id / BASE_IDS_PER_MS <= wall_ms + SKEW_MS)))
            latest = o;
    return latest;
}

static bool is_disproved(const struct line *l)
{
    return l && (l->forks.count > 0 ||
                 (l->bases.count > 0 && line_last_base(l)->verdict == BASE_DISPROVED));
}

/* A disproved line ends its branch, but its loss is that of this cluster. */
static int judge(const struct inventory *v, struct branch b, const struct object *border,
                 struct err *err)
{
    const int code = branch_judge(v, b, border, err);
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const struct branch former = {l->cluster, l->number};
        if (!digest_equal(l->cluster, b.cluster) || l->number >= b.line || !is_disproved(l))
            continue;
        const struct object its_border = branch_border(v, former, nullptr);
        if (branch_judge(v, former, &its_border, err) != 0)
            return err->code;
    }
    return 0;
}

struct line_view line_view_of(const struct inventory *v, struct branch b,
                              const struct object *known, uint64_t wall_ms)
{
    const struct line *l = inventory_line(v, b.cluster, b.line),
                      *end = inventory_branch_end(v, b.cluster, b.line);
    const struct object *base = l ? latest_base(l, wall_ms) : nullptr;
    const bool has_later_line = end && end->number > b.line;
    struct line_view view = {.number = b.line,
                             .has_later_line = has_later_line,
                             .ended = is_disproved(l) || has_later_line,
                             .border = branch_border(v, b, known)};
    view.fault.code = judge(v, b, &view.border, &view.fault);
    if (!base)
        return view;
    view.base_ms = base->latest_ms;
    view.restorable = l->forks.count == 0 && l->windows[l->window_count - 1].last == l->last;
    view.verified = base->verdict == BASE_VERIFIED;
    view.unverified = view.fault.code != 0 && !view.verified;
    for (size_t i = 0; i < l->parts.count; i++)
        view.base_bytes += l->parts.at[i].id == base->id ? l->parts.at[i].bytes : 0;
    for (size_t i = 0; i < l->logs.count; i++)
        view.log_bytes += l->logs.at[i].last > base->index ? l->logs.at[i].bytes : 0;
    return view;
}

/* The intervals count from 1970, so all shards take their bases at about the same time. */
bool line_view_needs_base(const struct line_view *view, uint64_t complete_ms, uint64_t interval_ms)
{
    if (view->unverified)
        interval_ms = MIN(interval_ms, UNVERIFIED_INTERVAL_MS);
    return !view->restorable || complete_ms / interval_ms != view->base_ms / interval_ms ||
           view->log_bytes > MAX(EARLY_LOG_BYTES, EARLY_LOG_FACTOR * view->base_bytes);
}
