/* The rows of leases as shards copy and remove them, without touching their keys. */
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum { NAME_BYTES = 1 + 8 };

bool lease_is_row(struct slice name)
{
    return name.len >= NAME_BYTES && name.len <= NAME_BYTES + LIMIT_KEY_BYTES &&
           name.data[0] == (name.len == NAME_BYTES ? SYSTEM_LEASE : SYSTEM_LEASE_KEY);
}

uint64_t lease_id_of(struct draft *d, struct slice name)
{
    if (lease_is_row(name))
        return be64dec(name.data + 1);
    system_broken(d, "a lease has the wrong name");
    return 0;
}

static struct slice after(struct slice bytes, size_t len)
{
    return bytes.len > len ? slice_of(bytes.data + len, bytes.len - len) : slice_of(nullptr, 0);
}

struct slice lease_key_of(struct slice name)
{
    return after(name, NAME_BYTES);
}

struct slice lease_home_of(struct slice value)
{
    return after(value, LEASE_HEAD_BYTES);
}

static bool copy_row(struct slice value, struct system_bytes *out)
{
    bool valid = value.len >= LEASE_HEAD_BYTES && value.len <= LEASE_HEAD_BYTES + LIMIT_KEY_BYTES;
    out->len = 0;
    if (valid)
        system_append(out, value);
    return valid;
}

struct slice lease_with_time_left(struct draft *d, struct slice value, struct system_bytes *out)
{
    uint64_t deadline_ms = lease_deadline_of(value, d->header.leases_renewed_ms);
    if (copy_row(value, out))
        le64enc(out->data, deadline_ms > d->now_ms ? deadline_ms - d->now_ms : 1);
    else
        system_broken(d, "a lease has the wrong size");
    return slice_of(out->data, out->len);
}

/* The time that was left when the row was read begins now, so the lease ends later than it would have, and never
 * earlier. */
bool lease_with_deadline(const struct draft *d, struct slice value, struct system_bytes *out)
{
    if (!copy_row(value, out) || le64dec(out->data) == 0 || le64dec(out->data) > INT64_MAX / 2)
        return false;
    le64enc(out->data, d->now_ms + le64dec(out->data));
    return true;
}

static uint64_t stored_deadline(struct slice value)
{
    return value.len >= LEASE_HEAD_BYTES ? le64dec(value.data) : 0;
}

void lease_replace(struct draft *d, uint64_t id, struct slice value)
{
    struct system_bytes bytes;
    const struct slice name = system_name(&bytes, SYSTEM_LEASE, id, slice_of(nullptr, 0));
    uint64_t from_ms = stored_deadline(draft_get(d, TABLE_SYSTEM, name, ROW_VALUE).value);
    deadline_move(d, SYSTEM_LEASE, id, from_ms, stored_deadline(value));
    if (value.len > 0)
        draft_put(d, TABLE_SYSTEM, name, value, 0);
    else if (from_ms > 0)
        draft_delete(d, TABLE_SYSTEM, name, false);
}

/* ---- a home on the side of the keys ---- */

static bool first_key_in(struct draft *d, uint64_t id, struct key_range range,
                         struct system_bytes *key)
{
    return lease_first_key(d, id, range.low, key) &&
           key_range_has(range, slice_of(key->data, key->len));
}

static bool first_key_outside(struct draft *d, uint64_t id, struct key_range range,
                              struct system_bytes *key)
{
    return (range.low.len > 0 && first_key_in(d, id, (struct key_range){.high = range.low}, key)) ||
           (range.high.len > 0 && lease_first_key(d, id, range.high, key));
}

/* Removes the keys that have left the lease from its list, and so from the target's copy of that. Returns false if
 * `*budget` has not sufficed. */
static bool tidy_list(struct draft *d, uint64_t id, uint32_t *budget)
{
    struct system_bytes prefix, last;
    struct state_scan scan = {.prefix =
                                  system_name(&prefix, SYSTEM_LEASE_KEY, id, slice_of(nullptr, 0)),
                              .limit = d->state->options.tick_rows_max};
    for (bool more = true; more && *budget > 0;) {
        struct row_list list = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
        for (uint32_t i = 0; *budget > 0 && i < list.count; i++) {
            if (draft_get(d, TABLE_KEYS, lease_key_of(list.rows[i].key), ROW_BARE).lease != id) {
                draft_delete(d, TABLE_SYSTEM, list.rows[i].key, false);
                --*budget;
            }
        }
        last.len = 0;
        if (list.count > 0)
            scan.after = system_append(&last, list.rows[list.count - 1].key);
        more = list.more;
        row_list_release(&list);
    }
    return *budget > 0;
}

static bool rehome(struct draft *d, uint64_t id, struct key_range range, uint32_t *budget)
{
    struct system_bytes bytes, row, key, other;
    const struct slice name = system_name(&bytes, SYSTEM_LEASE, id, slice_of(nullptr, 0));
    if (!copy_row(draft_get(d, TABLE_SYSTEM, name, ROW_VALUE).value, &row))
        return true;
    bool moves = key_range_has(range, lease_home_of(slice_of(row.data, row.len)));
    if (!(moves ? first_key_outside : first_key_in)(d, id, range, &key))
        return true;
    if ((moves ? first_key_in : first_key_outside)(d, id, range, &other))
        return false;
    row.len = LEASE_HEAD_BYTES;
    if (!moves || tidy_list(d, id, budget))
        draft_put(d, TABLE_SYSTEM, name, system_append(&row, slice_of(key.data, key.len)), 0);
    return true;
}

bool leases_rehome(struct draft *d, struct slice ids, struct key_range range)
{
    struct reader r = reader_of(ids);
    uint32_t budget = d->state->options.tick_rows_max;
    for (int i = 0; i < SHARD_FAILURE_LEASES && r.left >= sizeof(uint64_t) && budget > 0; i++)
        if (!rehome(d, reader_u64(&r), range, &budget))
            return false;
    return true;
}
