#include "lib/client/hints.h"

bool hint_has(const struct hint *h, struct slice key)
{
    return key_range_has((struct key_range){shard_key(&h->start), shard_key(&h->end)}, key);
}

const struct hint *hints_find(const struct hints *all, struct slice key)
{
    const struct hint *best = nullptr;
    for (const struct hint *h = all->list; h < all->list + all->count; h++)
        if (hint_has(h, key) && (!best || h->epoch > best->epoch))
            best = h;
    return best;
}

static bool supersedes(const struct hint *a, const struct hint *b)
{
    return a->epoch >= b->epoch && hint_has(a, shard_key(&b->start)) &&
           (a->end.len == 0 ||
            (b->end.len > 0 && slice_compare(shard_key(&b->end), shard_key(&a->end)) <= 0));
}

void hints_add(struct hints *all, const struct hint *fresh)
{
    for (size_t i = all->count; i-- > 0;)
        if (supersedes(fresh, &all->list[i]))
            all->list[i] = all->list[--all->count];
    if (all->count == SHARD_ROWS_MAX)
        all->count = 0;
    all->list[all->count++] = *fresh;
}

void hints_forget(struct hints *all, const void *owner)
{
    for (size_t i = all->count; i-- > 0;)
        if (all->list[i].owner == owner)
            all->list[i] = all->list[--all->count];
}
