/*
 * System rows have no history, so a source records their changes in a journal until its standby has them. A
 * source of a move records those of leases. A tick removes what the standby no longer needs, or can no longer use because the history of keys is trimmed.
 */
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum { JOURNAL_FULL_BYTES = 32 << 10 };
static_assert(
    JOURNAL_FULL_BYTES + 64 + SYSTEM_KEY_BYTES + INDEX_ELEMENTS_MAX * (2 + INDEX_FIELD_BYTES) <=
        JOURNAL_ROW_BYTES,
    "the largest system row, which is a list of fields, fits into a row that is not full");

static const uint8_t kind = SYSTEM_JOURNAL;

static struct slice row_name(struct system_bytes *b, kv_version version, uint32_t number)
{
    uint8_t tail[sizeof(number)];
    be32enc(tail, number);
    return system_name(b, SYSTEM_JOURNAL, version, slice_of(tail, sizeof(tail)));
}

static void end_row(struct journal *j)
{
    struct draft *d = j->draft;
    struct system_bytes name;
    draft_put(d, TABLE_SYSTEM, row_name(&name, d->version, j->rows++),
              slice_of(j->items.data, j->items.len), 0);
    if (d->header.journal_rows++ == 0)
        d->header.journal_first_version = d->version;
    j->bytes += name.len + j->items.len;
    j->count = 0;
    buf_clear(&j->items);
}

void journal_add(struct journal *j, const struct memwrite *w)
{
    if (w->table != TABLE_SYSTEM ||
        !(j->draft->header.is_move_source ? lease_is_row : mirror_carries)(w->row.key))
        return;
    if (j->items.max == 0)
        buf_init(&j->items, JOURNAL_ROW_BYTES);
    item_append(&j->items, &(struct item){.flags = ITEM_SYSTEM | (w->deleted ? ITEM_DELETED : 0U),
                                          .row = w->row});
    if (++j->count >= j->draft->state->options.tick_rows_max || j->items.len >= JOURNAL_FULL_BYTES)
        end_row(j);
}

uint64_t journal_end(struct journal *j)
{
    if (j->count > 0)
        end_row(j);
    buf_release(&j->items);
    return j->bytes;
}

struct row_list journal_read(struct draft *d, kv_version version, uint32_t number, uint32_t limit,
                             uint64_t bytes_max)
{
    struct system_bytes from;
    const struct state_scan scan = {.prefix = slice_of(&kind, 1),
                                    .start = row_name(&from, version, number),
                                    .limit = limit,
                                    .bytes_max = bytes_max};
    return d->header.journal_rows > 0 ? draft_scan(d, TABLE_SYSTEM, ROW_VALUE, &scan)
                                      : (struct row_list){};
}

kv_version state_journal_needless(const struct state_header *h, kv_version standby_version)
{
    kv_version lost = h->floor > h->journal_floor ? h->floor : h->journal_floor;
    if (!state_feeds(h))
        return UINT64_MAX;
    return standby_version > lost ? standby_version : lost;
}

/* The scan begins at `journal_first_version`, because the rows before it are all deleted. */
void journal_trim(struct draft *d, kv_version standby_version)
{
    struct state_header *h = &d->header;
    kv_version needless = state_journal_needless(h, standby_version);
    struct system_bytes from;
    if (h->journal_rows == 0 || h->journal_first_version > needless)
        return;
    const struct state_scan scan = {.prefix = slice_of(&kind, 1),
                                    .start = row_name(&from, h->journal_first_version, 0),
                                    .limit = d->state->options.tick_rows_max + 1};
    struct row_list list = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    if (list.count == 0 || list.count > h->journal_rows)
        system_broken(d, "the journal has the wrong number of rows");
    for (uint32_t i = 0; i < list.count && d->code == 0; i++) {
        h->journal_first_version = list.rows[i].version;
        if (h->journal_first_version > needless || i + 1 == scan.limit)
            break;
        draft_delete(d, TABLE_SYSTEM, list.rows[i].key, false);
        h->journal_rows--;
        if (h->journal_floor < h->journal_first_version)
            h->journal_floor = h->journal_first_version;
    }
    row_list_release(&list);
}
