/*
 * Applies a page to the target of a move. The first pass over its items checks them, and puts leases and index
 * entries into the draft. The second writes the keys, and cannot fail. They keep their versions, and are not events.
 */
#include <string.h>

#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

static bool are_sessions_valid(const struct shard_page *p)
{
    struct session s, before = {};
    struct slice rest = p->sessions;
    for (; page_session_next(&rest, &s); before = s)
        if (strcmp(before.client, s.client) >= 0 || s.version > p->version)
            return false;
    return rest.len == 0;
}

/* The source sends a delete for each change of a lease that stays with it, whose id may be that of one here. */
static enum shard_refusal take_lease_row(struct draft *d, struct key_range range,
                                         const struct item *item)
{
    const struct slice name = item->row.key;
    bool deleted = item->flags & ITEM_DELETED;
    struct system_bytes home, value;
    if (!lease_is_row(name))
        return SHARD_BAD_DATA;
    uint64_t id = lease_id_of(d, name);
    if (lease_home(d, id, &home) && !key_range_has(range, slice_of(home.data, home.len)))
        return deleted ? SHARD_TAKEN : SHARD_LEASE_TAKEN;
    if (name.data[0] == SYSTEM_LEASE) {
        if (!deleted && (!lease_with_deadline(d, item->row.value, &value) ||
                         !key_range_has(range, lease_home_of(item->row.value))))
            return SHARD_BAD_DATA;
        lease_replace(d, id, slice_of(value.data, deleted ? 0 : value.len));
    } else if (!deleted) {
        draft_put(d, TABLE_SYSTEM, name, slice_of(nullptr, 0), 0);
    } else if (draft_get(d, TABLE_SYSTEM, name, ROW_BARE).version > 0) {
        draft_delete(d, TABLE_SYSTEM, name, false);
    }
    return SHARD_TAKEN;
}

static enum shard_refusal stage_items(struct draft *d, const struct shard_page *p)
{
    const struct key_range range = shard_move_range(&draft_shards(d)->move);
    enum shard_refusal refusal = SHARD_TAKEN;
    struct slice rest = p->items;
    for (struct item item; refusal == SHARD_TAKEN && item_next(&rest, &item);) {
        if (item.flags & ITEM_SYSTEM)
            refusal = take_lease_row(d, range, &item);
        else if (item.row.version > p->version || !key_range_has(range, item.row.key) ||
                 (item.flags != ITEM_DELETED && item.flags != ITEM_COUNTS))
            refusal = SHARD_BAD_DATA;
        else
            draft_index_key(d, item.row.key, item.row.value);
    }
    return refusal == SHARD_TAKEN && rest.len > 0 ? SHARD_BAD_DATA : refusal;
}

static void write_keys(struct state *s, struct slice items)
{
    for (struct item item; item_next(&items, &item);) {
        struct memwrite w = {.row = item.row, .deleted = item.flags & ITEM_DELETED, .silent = true};
        if (item.flags & ITEM_SYSTEM)
            continue;
        w.hash = hash_index_hash(&s->row_hash[TABLE_KEYS], w.row.key);
        w.newest = row_hash_find(&s->row_hash[TABLE_KEYS], w.row.key, w.hash);
        w.entry = row_copy(&w.row);
        state_write(s, &w);
        entry_unref(w.entry);
    }
}

/* A client may have used its session in both clusters, and its later request counts. */
static void merge_sessions(struct draft *d, struct slice rest, raft_index index)
{
    struct session_table *t = &d->state->sessions;
    for (struct session s; page_session_next(&rest, &s);) {
        struct live_session *known = sessions_find(t, slice_str(s.client));
        if (known && (s.seq < known->session.seq ||
                      (s.seq == known->session.seq && known->session.status != SESSION_WAITS)))
            continue;
        s.used_ms = d->now_ms;
        s.used_index = index;
        sessions_put(t, state_active(d->state), known, &s);
    }
}

enum shard_refusal shard_import(struct draft *d, struct shard_position *at, struct slice page,
                                raft_index index)
{
    struct shard_page p;
    if (!shard_page_decode(page, &p) || !are_sessions_valid(&p) ||
        (p.gaps.len > 0 && !state_has(&d->header, FEATURE_GAPS)))
        return SHARD_BAD_DATA;
    if (p.next.pages != at->pages + 1)
        return SHARD_LATE;
    shard_raise_above(d, p.version);
    gaps_record(d, p.gaps);
    enum shard_refusal refusal = stage_items(d, &p);
    if (refusal != SHARD_TAKEN || d->code != 0)
        return refusal;
    write_keys(d->state, p.items);
    merge_sessions(d, p.sessions, index);
    if (d->header.session_floor < p.forgotten)
        d->header.session_floor = p.forgotten;
    *at = p.next;
    return SHARD_TAKEN;
}
