/*
 * See gaps.h. A list is a sequence of gaps, whose integers are little endian:
 *
 *     gap = after u64, before u64, pending u8, low_len u16, high_len u16, low, high
 */
#include "lib/kv/gaps.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

enum { GAP_HEAD_BYTES = 2 * 8 + 1 + 2 * 2 };

static const struct key_range all_keys;

/* ---- ranges ---- */

static bool is_empty(struct key_range r)
{
    return r.high.len > 0 && slice_compare(r.low, r.high) >= 0;
}

static bool ends_before(struct key_range a, struct key_range b)
{
    return a.high.len > 0 && (b.high.len == 0 || slice_compare(a.high, b.high) < 0);
}

static struct key_range common(struct key_range a, struct key_range b)
{
    return (struct key_range){slice_compare(a.low, b.low) > 0 ? a.low : b.low,
                              ends_before(a, b) ? a.high : b.high};
}

static bool covers(const struct gap *a, const struct gap *b)
{
    return a->after <= b->after && a->before >= b->before &&
           slice_compare(a->keys.low, b->keys.low) <= 0 && !ends_before(a->keys, b->keys);
}

bool gap_touches(const struct gap *gap, struct key_range keys)
{
    return is_empty(keys) ? key_range_has(gap->keys, keys.low) : !is_empty(common(gap->keys, keys));
}

/* ---- lists ---- */

static struct slice all_of(const struct buf *list)
{
    return slice_of(list->data, list->len);
}

static size_t encoded_bytes(const struct gap *gap)
{
    return GAP_HEAD_BYTES + gap->keys.low.len + gap->keys.high.len;
}

bool gaps_next(struct slice *rest, struct gap *gap)
{
    struct reader r = reader_of(*rest);
    gap->after = reader_u64(&r);
    gap->before = reader_u64(&r);
    uint8_t pending = reader_u8(&r);
    size_t low_len = reader_u16(&r);
    size_t high_len = reader_u16(&r);
    gap->pending = pending;
    gap->keys.low = reader_bytes(&r, low_len);
    gap->keys.high = reader_bytes(&r, high_len);
    if (r.failed || pending > 1 || gap->after >= gap->before || gap->before > SHARD_NUMBER_MAX ||
        low_len > SHARD_BORDER_BYTES || high_len > SHARD_BORDER_BYTES || is_empty(gap->keys))
        return false;
    *rest = slice_of(r.at, r.left);
    return true;
}

bool gaps_valid(struct slice list)
{
    struct slice rest = list;
    for (struct gap gap; gaps_next(&rest, &gap);)
        ;
    return rest.len == 0 && list.len <= GAPS_BYTES_MAX;
}

static void append(struct buf *list, const struct gap *gap)
{
    uint8_t head[GAP_HEAD_BYTES];
    le64enc(head, gap->after);
    le64enc(head + 8, gap->before);
    head[16] = gap->pending;
    le16enc(head + 17, (uint16_t)gap->keys.low.len);
    le16enc(head + 19, (uint16_t)gap->keys.high.len);
    int code = buf_append(list, head, sizeof(head));
    code = code ? code : buf_append(list, gap->keys.low.data, gap->keys.low.len);
    code = code ? code : buf_append(list, gap->keys.high.data, gap->keys.high.len);
    ASSERT(code == 0);
}

/* Removes the gaps that `cover` covers. It may be one of them. */
static void remove_covered(struct buf *list, const struct gap *cover)
{
    struct slice rest = all_of(list);
    struct buf kept;
    buf_init(&kept, GAPS_BYTES_MAX);
    for (struct gap gap; gaps_next(&rest, &gap);)
        if (!covers(cover, &gap))
            append(&kept, &gap);
    buf_release(list);
    *list = kept;
}

static struct gap oldest_of(struct slice rest)
{
    struct gap oldest = {.before = UINT64_MAX};
    for (struct gap gap; gaps_next(&rest, &gap);)
        if (gap.before < oldest.before)
            oldest = gap;
    return oldest;
}

void gaps_add(struct buf *list, struct gap gap)
{
    struct slice rest = all_of(list);
    bool replaces = false;
    if (gap.after >= gap.before || gap.before > SHARD_NUMBER_MAX || is_empty(gap.keys))
        return;
    for (struct gap known; gaps_next(&rest, &known); replaces |= covers(&gap, &known))
        if (covers(&known, &gap))
            return;
    if (replaces)
        remove_covered(list, &gap);
    while (list->len + encoded_bytes(&gap) > GAPS_BYTES_MAX) {
        const struct gap oldest = oldest_of(all_of(list));
        if (gap.before < oldest.before)
            return;
        remove_covered(list, &oldest);
    }
    append(list, &gap);
}

void gaps_merge(struct buf *list, struct slice from, struct key_range keys)
{
    for (struct gap gap; gaps_next(&from, &gap);) {
        gap.keys = common(gap.keys, keys);
        gaps_add(list, gap);
    }
}

/* ---- the row ---- */

static void load(struct draft *d, struct buf *list)
{
    struct slice value = {};
    if (state_has(&d->header, FEATURE_GAPS))
        value = draft_get(d, TABLE_SYSTEM, slice_str(GAPS_ROW), ROW_VALUE).value;
    buf_init(list, GAPS_BYTES_MAX);
    if (gaps_valid(value))
        buf_append(list, value.data, value.len);
    else
        system_broken(d, "the list of lost versions is malformed");
    gaps_add(list, (struct gap){.after = d->header.gap_after, .before = d->header.gap_before});
}

static void store(struct draft *d, struct slice list)
{
    const struct slice name = slice_str(GAPS_ROW);
    if (state_has(&d->header, FEATURE_GAPS) &&
        slice_compare(list, draft_get(d, TABLE_SYSTEM, name, ROW_VALUE).value) != 0)
        draft_put(d, TABLE_SYSTEM, name, list, 0);
}

void gaps_record(struct draft *d, struct slice more)
{
    struct buf list;
    load(d, &list);
    gaps_merge(&list, more, all_keys);
    store(d, all_of(&list));
    buf_release(&list);
}

void gaps_forget(struct draft *d)
{
    store(d, slice_of(nullptr, 0));
}

/* ---- restores and adoptions ---- */

/* A cluster that has imported its keys has got their gaps with them. */
static bool has_restored_keys(const struct state_header *h, struct kv_restored origin)
{
    return origin.begins > 0 && h->imported_sessions_version == 0 &&
           (h->frozen_version == 0 || h->frozen_version >= origin.begins);
}

void gaps_restore(struct buf *list, const struct state_header *h, struct kv_restored origin,
                  struct kv_restored restore)
{
    bool sharded = h->shard_revision > 0;
    if (!sharded && has_restored_keys(h, origin))
        gaps_add(list, (struct gap){.after = origin.after, .before = origin.begins});
    gaps_add(list, (struct gap){restore.after, restore.begins, .pending = sharded});
}

/* Returns the version up to which a cluster has the writes of a range that it takes over. */
static kv_version kept_through(const struct shard_map *map, const struct shard_position *at)
{
    if (map->move.state == MOVE_GIVEN)
        return shard_row_of(map, shard_key(&map->move.start))->epoch;
    return map->move.state == MOVE_INCOMING ? shard_position_version(at) : 0;
}

/* The lost shard may have served until now, so each gap ends at the new epoch. */
void gaps_adopt(struct draft *d, const struct shard_map *map, const struct shard_position *at)
{
    const struct shard_map *former = draft_shards(d);
    kv_version after = former->detached ? UINT64_MAX : kept_through(former, at);
    struct buf stored, list;
    load(d, &stored);
    buf_init(&list, GAPS_BYTES_MAX);
    struct slice rest = all_of(&stored);
    for (struct gap gap; gaps_next(&rest, &gap);) {
        if (!gap.pending)
            gaps_add(&list, gap);
        else if (gap.after < after)
            after = gap.after;
    }
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (shard_owns_row(map, row) && !shard_owns(former, shard_key(&row->start)))
            gaps_add(&list, (struct gap){after, row->epoch, .keys = shard_row_range(map, row)});
    store(d, all_of(&list));
    buf_release(&stored);
    buf_release(&list);
}

/* ---- reading ---- */

/* A range that has a former owner has arrived since the restore. */
void draft_gaps(struct draft *d, struct buf *list)
{
    const struct shard_map *map = draft_shards(d);
    const struct kv_restored origin = d->state->origin;
    struct gap restore = {};
    if (has_restored_keys(&d->header, origin))
        restore = (struct gap){.after = origin.after, .before = origin.begins};
    load(d, list);
    if (map->revision == 0) {
        gaps_add(list, restore);
        return;
    }
    struct buf stored = *list;
    buf_init(list, GAPS_BYTES_MAX);
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++) {
        if (!shard_owns_row(map, row))
            continue;
        if (row == map->rows || !shard_owns_row(map, row - 1))
            gaps_merge(list, all_of(&stored), shard_run_of(map, row));
        restore.keys = shard_row_range(map, row);
        if (row->former_epoch == 0)
            gaps_add(list, restore);
    }
    buf_release(&stored);
}

void gaps_settle(struct draft *d)
{
    struct buf list;
    draft_gaps(d, &list);
    store(d, all_of(&list));
    buf_release(&list);
    d->header.imported_sessions_version = d->version; /* see has_restored_keys */
}

int state_gaps(struct state *s, struct buf *list, struct err *err)
{
    struct draft *d = draft_begin(s, state_version(s), err);
    state_begin(s);
    draft_gaps(d, list);
    return d->code;
}

/* The history begins anew at each jump, but a shard keeps its own when it receives a range. */
bool gaps_may_hold(const struct state_header *h, struct kv_restored origin, kv_version version)
{
    return version > 0 && (version < h->floor || version < origin.begins || h->shard_revision > 0);
}
