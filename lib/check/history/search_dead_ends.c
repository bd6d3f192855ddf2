/*
 * The search's memo of dead ends. A set of linearized operations, together with the resulting
 * state, is stored as a 128-bit fingerprint. With 10^9 fingerprints, the probability of any
 * collision is 10^-21.
 *
 * The fingerprint does not include which operations with an unknown outcome were used, because
 * each dead end would then be explored again for every subset of them. Instead a dead end has
 * reasons. A reason lists the groups that were missed (needed, but exhausted) beyond the dead
 * end, and how many of each had been used. A path that arrives with no more of those operations
 * left cannot get further.
 */
#include "lib/base/mem.h"
#include "lib/check/history/search_internal.h"

enum { SPACE_AT_FIRST = 1 << 6 };

/* A reason is a sequence of numbers in `reasons`: these two header fields, then pairs of group
 * and use count. */
enum { REASON_NEXT, REASON_END, REASON_PAIRS };
/* offsets in `reasons`; the first two are special values */
enum { NO_REASON, ALWAYS, FIRST_REASON };

struct dead_end {
    struct fingerprint print;
    uint32_t reason; /* NO_REASON marks a free table entry */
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
