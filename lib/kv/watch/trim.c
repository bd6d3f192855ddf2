/*
 * Decides how far the history reaches back. Events are counted in groups, and a system row records
 * when each closed group ended and how large the history was by then. A tick raises the floor past
 * whole groups, or to a compaction. All of this is replicated, so every leader knows the age of the history.
 */
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum { GROUP_MS = 0, GROUP_BYTES = 1, GROUP_NUMBERS };
enum {
    GROUP_NAME_BYTES = 1 + 8,
    /* Events that are younger than history_min_ms may exceed the size of the history by this much,
     * which is more than the largest value. */
    HISTORY_EXCESS_BYTES = 24 << 20,
    EVENT_BYTES = 48,
    /* A value up to this size is stored again when it becomes the former row of an event. */
    EVENT_COPIED_BYTES = 400,
};

uint64_t trim_event_bytes(const struct row *row)
{
    size_t copied = row->value.len <= EVENT_COPIED_BYTES ? row->value.len : 0;
    return EVENT_BYTES + row->key.len + row->value.len + copied;
}

static bool has_closed_groups(const struct state_header *h)
{
    return h->open_group_start_bytes > h->floor_bytes;
}

static void close_group(struct draft *d)
{
    struct state_header *h = &d->header;
    const struct slice nothing = {nullptr, 0};
    const uint64_t group[GROUP_NUMBERS] = {h->open_group_last_ms, h->history_bytes};
    struct system_bytes name;
    system_put(d, system_name(&name, SYSTEM_GROUP, h->open_group_version, nothing), group,
               GROUP_NUMBERS, nothing);
    if (!has_closed_groups(h))
        h->oldest_group_end_ms = h->open_group_last_ms;
    h->open_group_start_bytes = h->history_bytes;
    h->open_group_version = 0;
}

void trim_note(struct draft *d, uint64_t bytes)
{
    struct state_header *h = &d->header;
    const struct state_options *o = &d->state->options;
    if (h->open_group_version > 0 && d->now_ms - h->open_group_first_ms >= o->group_ms)
        close_group(d);
    if (h->open_group_version == 0)
        h->open_group_first_ms = d->now_ms;
    h->open_group_version = d->version;
    h->open_group_last_ms = d->now_ms;
    h->history_bytes += bytes;
    if (h->history_bytes - h->open_group_start_bytes >= o->group_bytes)
        close_group(d);
}

void trim_lower_last_group(struct draft *d, kv_version from, kv_version to)
{
    const struct slice nothing = {nullptr, 0};
    uint64_t group[GROUP_NUMBERS];
    struct system_bytes name;
    if (d->header.open_group_version == from)
        d->header.open_group_version = to;
    if (!system_get(d, system_name(&name, SYSTEM_GROUP, from, nothing), group, GROUP_NUMBERS,
                    nullptr))
        return;
    draft_delete(d, TABLE_SYSTEM, system_name(&name, SYSTEM_GROUP, from, nothing), false);
    system_put(d, system_name(&name, SYSTEM_GROUP, to, nothing), group, GROUP_NUMBERS, nothing);
}

uint64_t state_trim_due_ms(const struct state_header *h, uint64_t keep_ms, uint64_t keep_bytes,
                           uint64_t min_ms)
{
    if (h->history_bytes == h->floor_bytes ||
        h->mirror_role == MIRROR_DEPOSED) /* it has the lost writes */
        return UINT64_MAX;
    uint64_t ended_ms = has_closed_groups(h) ? h->oldest_group_end_ms : h->open_group_last_ms;
    uint64_t bytes = h->history_bytes - h->floor_bytes;
    bool too_large = bytes > keep_bytes;
    if (too_large && bytes - keep_bytes > HISTORY_EXCESS_BYTES)
        return 0;
    uint64_t kept_ms = too_large || keep_ms < min_ms ? min_ms : keep_ms;
    return kept_ms < UINT64_MAX - ended_ms ? ended_ms + kept_ms : UINT64_MAX;
}

/* Returns whether the events up to `last` must stay for a standby. A version below the floor does not show that
 * the standby has lost some already, because it may come from a late message. */
static bool is_awaited(const struct state_header *h, const struct command *tick, kv_version last)
{
    return state_feeds(h) && last > tick->standby_version &&
           h->history_bytes - h->floor_bytes <= tick->standby_bytes;
}

/* Returns whether the tick removes the oldest group, which ends with the version `last`. */
static bool goes(const struct draft *d, const struct command *tick, kv_version last)
{
    const struct state_header *h = &d->header;
    return !is_awaited(h, tick, last) &&
           ((last <= tick->floor && tick->floor <= h->compacted) ||
            state_trim_due_ms(h, tick->keep_ms, tick->keep_bytes,
                              d->state->options.history_min_ms) <= d->now_ms);
}

/* Groups know only their cluster time. That is never faster than a wall clock, so the group has not ended later than
 * the time that this computes. */
static void raise_floor(struct draft *d, kv_version floor, uint64_t ended_ms)
{
    struct state_header *h = &d->header;
    uint64_t age_ms = d->now_ms - ended_ms;
    h->floor = floor;
    if (h->timeline_start_ms > 0 && d->wall_ms > age_ms &&
        h->timeline_start_ms < d->wall_ms - age_ms)
        h->timeline_start_ms = d->wall_ms - age_ms;
}

void trim_history(struct draft *d, const struct command *tick)
{
    static const uint8_t kind = SYSTEM_GROUP;
    struct state_header *h = &d->header;
    const struct state_options *o = &d->state->options;
    bool follows = h->floor < tick->floor && tick->floor <= h->compacted;
    if (!follows &&
        state_trim_due_ms(h, tick->keep_ms, tick->keep_bytes, o->history_min_ms) > d->now_ms)
        return;
    const struct state_scan scan = {.prefix = slice_of(&kind, 1), .limit = o->tick_rows_max + 1};
    struct row_list groups = draft_scan(d, TABLE_SYSTEM, ROW_VALUE, &scan);
    for (uint32_t i = 0; i < groups.count; i++) {
        const struct row *row = &groups.rows[i];
        uint64_t group[GROUP_NUMBERS];
        if (row->key.len != GROUP_NAME_BYTES)
            system_broken(d, "a group of events has the wrong name");
        if (!system_decode(d, row, group, GROUP_NUMBERS, nullptr))
            break;
        kv_version last = be64dec(row->key.data + 1);
        if (last > h->floor) { /* a restore leaves older groups behind */
            h->oldest_group_end_ms = group[GROUP_MS];
            follows &= i < o->tick_rows_max; /* the next tick continues */
            if (i == o->tick_rows_max || !goes(d, tick, last))
                break;
            raise_floor(d, last, group[GROUP_MS]);
            h->floor_bytes = group[GROUP_BYTES];
        }
        draft_delete(d, TABLE_SYSTEM, row->key, false);
    }
    row_list_release(&groups);
    if (!has_closed_groups(h) && h->open_group_version > 0 &&
        goes(d, tick, h->open_group_version)) {
        raise_floor(d, h->open_group_version, h->open_group_last_ms);
        h->floor_bytes = h->open_group_start_bytes = h->history_bytes;
        h->open_group_version = 0;
    }
    /* The group that the compaction lies in counts whole until it goes. */
    if (follows && h->floor < tick->floor && !is_awaited(h, tick, tick->floor))
        raise_floor(d, tick->floor,
                    has_closed_groups(h) ? h->oldest_group_end_ms : h->open_group_last_ms);
}
