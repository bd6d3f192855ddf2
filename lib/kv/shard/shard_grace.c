/*
 * The holder of a lease cannot renew it while its range is sealed or changes hands, so no lease of that range ends
 * for a time afterwards. Format 3 knows only the range of the latest move. Format 4 has a row with all such ranges,
 * oldest first:
 *
 *     grace = until_ms u64, low_len u16, high_len u16, low, high
 */
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

enum { GRACES_MAX = 32, GRACE_HEAD_BYTES = 8 + 2 + 2 };

struct grace {
    uint64_t until_ms;
    struct key_range range;
};

static struct slice row_name(struct system_bytes *name)
{
    return system_name(name, SYSTEM_SHARD, SHARD_ROW_GRACES, slice_of(nullptr, 0));
}

/* Returns the number of those that have not run out. Their borders are borrowed from the row. */
static size_t load(struct draft *d, struct grace all[GRACES_MAX])
{
    struct system_bytes name;
    struct reader r = reader_of(draft_get(d, TABLE_SYSTEM, row_name(&name), ROW_VALUE).value);
    size_t count = 0;
    while (r.left > 0 && !r.failed && count < GRACES_MAX) {
        struct grace *g = &all[count];
        g->until_ms = reader_u64(&r);
        size_t low_len = reader_u16(&r);
        size_t high_len = reader_u16(&r);
        g->range.low = reader_bytes(&r, low_len);
        g->range.high = reader_bytes(&r, high_len);
        r.failed |= low_len > SHARD_BORDER_BYTES || high_len > SHARD_BORDER_BYTES;
        count += !r.failed && g->until_ms > d->now_ms;
    }
    if (r.failed || r.left > 0)
        system_broken(d, "the list of ranges whose leases may not end is malformed");
    return count;
}

static void append(struct buf *out, struct grace g)
{
    uint8_t head[GRACE_HEAD_BYTES];
    le64enc(head, g.until_ms);
    le16enc(head + 8, (uint16_t)g.range.low.len);
    le16enc(head + 10, (uint16_t)g.range.high.len);
    buf_append(out, head, sizeof(head));
    buf_append(out, g.range.low.data, g.range.low.len);
    buf_append(out, g.range.high.data, g.range.high.len);
}

static void widen(struct key_range *range, struct key_range other)
{
    if (slice_compare(other.low, range->low) < 0)
        range->low = other.low;
    if (other.high.len == 0 || (range->high.len > 0 && slice_compare(other.high, range->high) > 0))
        range->high = other.high;
}

/* A full list joins its two oldest ranges, which can only make leases end later. */
void shard_grace_begin(struct draft *d, struct key_range range)
{
    struct grace all[GRACES_MAX];
    struct system_bytes name;
    struct buf value;
    d->header.move_grace_ms = d->now_ms + SHARD_GRACE_MS;
    if (!state_has(&d->header, FEATURE_MOVED_LEASES))
        return;
    size_t count = load(d, all), first = count == GRACES_MAX;
    if (first > 0)
        widen(&all[1].range, all[0].range);
    buf_init(&value, (size_t)GRACES_MAX * (GRACE_HEAD_BYTES + 2 * SHARD_BORDER_BYTES));
    for (size_t i = first; i < count; i++)
        append(&value, all[i]);
    append(&value, (struct grace){d->header.move_grace_ms, range});
    draft_put(d, TABLE_SYSTEM, row_name(&name), slice_of(value.data, value.len), 0);
    buf_release(&value);
}

static bool has_grace(struct draft *d, struct slice key)
{
    struct grace all[GRACES_MAX];
    if (d->now_ms >= d->header.move_grace_ms)
        return false;
    size_t count = load(d, all);
    for (size_t i = 0; i < count; i++)
        if (key_range_has(all[i].range, key))
            return true;
    return count == 0 && key_range_has(shard_move_range(&draft_shards(d)->move), key);
}

bool shard_lease_may_end(struct draft *d, struct slice home)
{
    return shard_serves(draft_shards(d), home) && !has_grace(d, home);
}
