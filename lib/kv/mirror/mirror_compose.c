/* Encodes the rows and events of a foreign source as pages. It cuts them as mirror_export.c does. */
#include "lib/kv/mirror/mirror_compose.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/wire_internal.h"

enum { NOW_MS = 1 }; /* the source's cluster time, at which all leases count as renewed */

static const struct slice nothing = {nullptr, 0};

/* ---- the standby's place ---- */

static bool place_in_copy(const struct mirror_position *at, struct mirror_place *out)
{
    const struct slice name = slice_of(at->cursor + 1, at->cursor_len - 1);
    if (at->cursor[0] == CURSOR_KEYS) {
        *out = (struct mirror_place){.stage = MIRROR_STAGE_KEYS, .key = name};
        return true;
    }
    if (name.len == 0 || name.data[0] == SYSTEM_AUTH)
        return true;
    if (!lease_is_row(name))
        return false;
    out->stage = name.data[0] == SYSTEM_LEASE ? MIRROR_STAGE_LEASES : MIRROR_STAGE_LEASE_KEYS;
    out->lease = be64dec(name.data + 1);
    out->key = lease_key_of(name);
    return true;
}

bool mirror_compose_place(const struct mirror_origin *origin, const struct mirror_side *side,
                          const struct mirror_position *at, struct mirror_place *out)
{
    *out = (struct mirror_place){.stage = MIRROR_STAGE_AUTH};
    if (side->role == MIRROR_COPYING)
        return at->cursor_len == 0 || (side->version == origin->floor && place_in_copy(at, out));
    out->stage = side->version == origin->present ? MIRROR_STAGE_DONE : MIRROR_STAGE_EVENTS;
    out->version = side->version;
    out->events = at->events;
    return side->role == MIRROR_STANDBY && side->version >= origin->floor &&
           side->version + (at->events > 0) <= origin->present;
}

/* ---- pages ---- */

void mirror_compose_begin(struct mirror_composer *c, const struct mirror_origin *origin,
                          const struct mirror_side *side, const struct mirror_position *at,
                          const struct mirror_page_limits *limits, struct buf *out)
{
    static const uint8_t head[PAGE_HEAD_BYTES];
    ASSERT(out->max - out->len >= MIRROR_PAGE_BYTES_MAX);
    buf_append(out, head, sizeof(head));
    *c = (struct mirror_composer){.version = side->version + (at->events > 0),
                                  .events = at->events,
                                  .origin = *origin,
                                  .side = side,
                                  .at = at,
                                  .limits = limits,
                                  .out = out,
                                  .start = out->len,
                                  .version_start = out->len};
}

/* A page may end before an item that `begins` something, and must end before it is twice as large. */
static bool admit(struct mirror_composer *c, const struct item *item, bool begins)
{
    size_t used = c->out->len - c->start;
    c->full |=
        c->count > 0 && (used + item_bytes(item) > 2 * (size_t)c->limits->bytes ||
                         c->count >= 2 * c->limits->items ||
                         (begins && (used >= c->limits->bytes || c->count >= c->limits->items)));
    return !c->full;
}

static void append(struct mirror_composer *c, const struct item *item)
{
    item_append(c->out, item);
    c->count++;
}

static bool copy(struct mirror_composer *c, const struct item *item)
{
    ASSERT(c->side->role == MIRROR_COPYING && item->row.version <= c->origin.floor);
    if (!cursor_covers(c->at, item->flags & ITEM_SYSTEM, item->row.key) && admit(c, item, true))
        append(c, item);
    return !c->full;
}

/* Returns the flags of the page. A version that did not fit is left out, unless it is the only one. */
static uint64_t end_events(struct mirror_composer *c)
{
    bool splits = c->full && c->refused == c->version;
    c->version = c->full ? c->refused - 1 : c->origin.present;
    if (splits && c->count_before == 0)
        return PAGE_PARTIAL;
    if (splits) {
        c->out->len = c->version_start;
        c->count = c->count_before;
    }
    c->events = 0;
    return 0;
}

void mirror_compose_end(struct mirror_composer *c)
{
    bool copying = c->side->role == MIRROR_COPYING;
    uint64_t flags = !copying ? end_events(c) : c->full ? 0 : PAGE_WHOLE;
    if (copying)
        c->version = c->origin.floor;
    if (!c->full && c->version == c->origin.present)
        flags |= PAGE_CURRENT;
    const struct page p = {.flags = flags,
                           .from = copying && c->at->cursor_len == 0 ? 0 : c->side->version,
                           .version = c->version,
                           .events = c->events,
                           .epoch = c->side->epoch,
                           .sessions_at = c->side->sessions_at,
                           .count = c->count,
                           .present = c->origin.present,
                           .now_ms = NOW_MS,
                           .renewed_ms = NOW_MS,
                           .compacted = c->origin.compacted,
                           .items.len = c->out->len - c->start};
    page_head_encode(&p, c->out->data + c->start - PAGE_HEAD_BYTES);
}

/* ---- system rows; auth_internal.h and draft_internal.h have their formats ---- */

static bool copy_system(struct mirror_composer *c, struct slice name, struct slice value)
{
    return copy(c,
                &(struct item){.flags = ITEM_COPIED | ITEM_SYSTEM,
                               .row = {.key = name, .value = value, .version = c->origin.floor}});
}

static struct slice append_number(struct system_bytes *b, uint64_t number)
{
    uint8_t bytes[sizeof(number)];
    le64enc(bytes, number);
    return system_append(b, slice_of(bytes, sizeof(bytes)));
}

bool mirror_compose_switch(struct mirror_composer *c, bool enabled)
{
    struct system_bytes name, value = {};
    return copy_system(c, auth_row_name(&name, 0, ROW_SWITCH, nothing),
                       append_number(&value, enabled));
}

bool mirror_compose_role(struct mirror_composer *c, uint64_t id, struct slice name)
{
    struct system_bytes key;
    ASSERT(id > AUTH_ROLE_MONITOR && id <= c->origin.present);
    return copy_system(c, auth_row_name(&key, id, ROW_ROLE, nothing), name);
}

int mirror_compose_span_order(struct span a, struct span b)
{
    if (a.key.len != b.key.len)
        return a.key.len < b.key.len ? -1 : 1;
    int order = slice_compare(a.key, b.key);
    return order != 0 ? order : slice_compare(a.end, b.end);
}

bool mirror_compose_right(struct mirror_composer *c, uint64_t role, const struct auth_right *right)
{
    struct system_bytes name, rest, value = {};
    return copy_system(c,
                       auth_row_name(&name, role, ROW_RIGHT, auth_right_rest(&rest, right->span)),
                       append_number(&value, right->access));
}

bool mirror_compose_user(struct mirror_composer *c, const struct auth_user *user)
{
    struct system_bytes name, value;
    ASSERT(user->id > AUTH_ROLE_MONITOR && user->id <= c->origin.present);
    return copy_system(c, auth_row_name(&name, user->id, ROW_USER, nothing),
                       auth_user_value(&value, user));
}

bool mirror_compose_lease_key(struct mirror_composer *c, uint64_t lease, struct slice key)
{
    struct system_bytes name;
    return copy_system(c, system_name(&name, SYSTEM_LEASE_KEY, lease, key), nothing);
}

bool mirror_compose_lease(struct mirror_composer *c, uint64_t id, uint64_t ttl_ms,
                          struct slice first_key)
{
    const uint64_t numbers[LEASE_HEAD_BYTES / sizeof(uint64_t)] = {NOW_MS, ttl_ms};
    struct system_bytes name, value = {};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        append_number(&value, numbers[i]);
    return copy_system(c, system_name(&name, SYSTEM_LEASE, id, nothing),
                       system_append(&value, first_key));
}

/* ---- keys and events ---- */

bool mirror_compose_key(struct mirror_composer *c, const struct row *row)
{
    return copy(c, &(struct item){.flags = ITEM_COPIED | ITEM_COUNTS, .row = *row});
}

bool mirror_compose_event(struct mirror_composer *c, const struct event *e)
{
    const struct item item = {
        .flags = e->deleted ? ITEM_DELETED : 0U, .step = e->step, .row = e->row};
    bool begins = e->row.version > c->version;
    ASSERT(c->side->role == MIRROR_STANDBY && e->row.version >= c->version);
    c->full |= begins && c->at->events > 0; /* a bulk delete must end its entry */
    if (!admit(c, &item, begins)) {
        c->refused = c->refused > 0 ? c->refused : e->row.version;
        return false;
    }
    if (begins) {
        c->version = e->row.version;
        c->events = 0;
        c->version_start = c->out->len;
        c->count_before = c->count;
    }
    append(c, &item);
    c->events++;
    return true;
}
