/*
 * The search's memory. A set of linearized operations with a state is kept as a fingerprint of 128
 * bits: with 10^9 of them the odds that any two are taken for one are 10^-21.
 *
 * Which operations of unknown outcome were used on the way is no part of it, or each dead end would
 * be walked again for each subset of them. It has reasons instead: the groups that were missed
 * beyond it, and how far they were used. Who comes with no more of those left gets no further.
 */
#include "lib/base/mem.h"
#include "lib/history/search_internal.h"

enum { SPACE_AT_FIRST = 1 << 6 };

/* A reason is a run of numbers in `reasons`: these two, then pairs of group and use. */
enum { REASON_NEXT, REASON_END, REASON_PAIRS };
enum { NO_REASON, ALWAYS, FIRST_REASON }; /* places in `reasons` */

struct dead_end {
    struct fingerprint print;
    uint32_t reason; /* NO_REASON: the place is free */
};

static struct dead_end *place_of(const struct dead_ends *d, struct fingerprint f)
{
    for (uint64_t at = f.a;; at++) {
        struct dead_end *e = &d->table[at & (d->space - 1)];
        if (e->reason == NO_REASON || (e->print.a == f.a && e->print.b == f.b))
            return e;
    }
}

static bool grow_table(struct search *s, uint64_t bytes_max)
{
    struct dead_ends *d = &s->dead, old = *d;
    uint64_t space = old.space ? old.space * 2 : SPACE_AT_FIRST;
    if (s->bytes + space * sizeof(*d->table) > bytes_max)
        return false;
    d->space = space;
    d->table = mem_calloc(space, sizeof(*d->table));
    for (uint64_t i = 0; i < old.space; i++)
        if (old.table[i].reason != NO_REASON)
            *place_of(d, old.table[i].print) = old.table[i];
    mem_free(old.table);
    s->bytes += (space - old.space) * sizeof(*d->table);
    return true;
}

bool dead_ends_reserve(struct search *s, uint64_t bytes_max)
{
    struct dead_ends *d = &s->dead;
    uint64_t needed = FIRST_REASON + d->reason_count + REASON_PAIRS + s->group_count * UINT64_C(2);
    if (needed > d->reason_space) {
        uint64_t space = needed * 2, more = (space - d->reason_space) * sizeof(*d->reasons);
        if (space > UINT32_MAX || s->bytes + more > bytes_max)
            return false;
        d->reasons = mem_realloc(d->reasons, space * sizeof(*d->reasons));
        d->reason_space = space;
        s->bytes += more;
    }
    return d->count < d->space / 4 * 3 || grow_table(s, bytes_max);
}

void dead_ends_add(struct search *s, struct fingerprint f, uint64_t since)
{
    struct dead_ends *d = &s->dead;
    struct dead_end *e = place_of(d, f);
    uint32_t at = (uint32_t)(FIRST_REASON + d->reason_count), end = at + REASON_PAIRS;
    for (uint32_t g = 0; g < s->group_count; g++) {
        if (s->groups[g].used > 0 && s->groups[g].missed > since) {
            d->reasons[end++] = g;
            d->reasons[end++] = s->groups[g].used;
        }
    }
    d->count += e->reason == NO_REASON;
    e->print = f;
    if (end == at + REASON_PAIRS) {
        e->reason = ALWAYS;
        return;
    }
    d->reasons[at + REASON_NEXT] = e->reason;
    d->reasons[at + REASON_END] = end;
    d->reason_count += end - at;
    e->reason = at;
}

bool dead_ends_have(struct search *s, struct fingerprint f)
{
    const uint32_t *reasons = s->dead.reasons;
    uint32_t at = place_of(&s->dead, f)->reason;
    for (; at >= FIRST_REASON; at = reasons[at + REASON_NEXT], s->steps++) {
        uint32_t i = at + REASON_PAIRS, end = reasons[at + REASON_END];
        while (i < end && s->groups[reasons[i]].used >= reasons[i + 1])
            i += 2;
        if (i < end)
            continue;
        for (i = at + REASON_PAIRS; i < end; i += 2)
            s->groups[reasons[i]].missed = s->steps;
        return true;
    }
    return at == ALWAYS;
}
