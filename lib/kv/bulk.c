/* Collects a bulk delete, and shows it to readers and to the flusher. */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/state_internal.h"

/* ---- collecting ---- */

void bulk_free(struct bulk *b)
{
    for (int table = 0; b && table < TABLES; table++) {
        for (int level = 0; level < BULK_LEVELS; level++)
            packed_release(&b->levels[table][level]);
        packed_release(&b->rows[table]);
    }
    mem_free(b);
}

void bulk_append(struct bulk *b, struct packed *run, const struct memwrite *w)
{
    ASSERT(w->deleted);
    packed_append(run, &(struct packed_key){w->row.key, w->step, w->expired});
    b->sizes[w->table] += trim_event_bytes(&w->row);
    b->data_bytes += w->table == TABLE_KEYS ? row_data_bytes(w->row.key.len, 0) : 0;
}

/* The rows of leases and indexes come in no order. Merging only sets of a similar size keeps the work
 * for them that of a merge sort. */
void bulk_add(struct bulk *b, enum table table, struct packed *run)
{
    struct packed *level = b->levels[table];
    if (run->count == 0)
        return;
    for (; level->count > 0; level++) {
        ASSERT(level + 1 < b->levels[table] + BULK_LEVELS);
        b->bytes -= level->bytes;
        packed_merge(level, run);
        *run = *level;
        *level = (struct packed){};
    }
    b->bytes += run->bytes;
    *level = *run;
    *run = (struct packed){};
}

bool bulk_has_collected(const struct bulk *b, enum table table, struct slice key)
{
    for (int level = 0; level < BULK_LEVELS; level++)
        if (b->levels[table][level].count > 0 && packed_has(&b->levels[table][level], key))
            return true;
    return false;
}

void bulk_finish(struct bulk *b)
{
    for (int table = 0; table < TABLES; table++) {
        struct packed *levels = b->levels[table];
        for (int level = 1; level < BULK_LEVELS; level++)
            packed_merge(&levels[level], &levels[level - 1]);
        packed_merge(&b->rows[table], &levels[BULK_LEVELS - 1]);
    }
    b->bytes = b->rows[TABLE_KEYS].bytes + b->rows[TABLE_SYSTEM].bytes;
}

/* ---- reading ---- */

/* The order of memtables decides, because a row that came from another shard keeps its version. */
bool bulk_hides(const struct state *s, enum table table, struct slice key, kv_version at,
                const struct memrow *older, const struct memrow *newer)
{
    if (s->frozen_bulk == 0)
        return false;
    for (const struct memtable *m = state_active(s); m && (!older || m->number >= older->table);
         m = TAILQ_NEXT(m, tables)) {
        if (m->bulk && (at == 0 || m->bulk->version <= at) &&
            (!newer || m->number < newer->table) && packed_has(&m->bulk->rows[table], key))
            return true;
    }
    return false;
}

/* ---- for the flusher ---- */

uint64_t memtable_bulk_size(const struct memtable *m)
{
    return m->bulk ? m->bulk->sizes[TABLE_KEYS] + m->bulk->sizes[TABLE_SYSTEM] : 0;
}

uint32_t memtable_bulk_events(const struct memtable *m)
{
    return m->bulk && m->keeps_history ? m->bulk->rows[TABLE_KEYS].count : 0;
}

bool memtable_has_only_events(const struct memtable *m)
{
    return memtable_event_count(m) == memtable_row_count(m) &&
           (m->keeps_history || !m->bulk || m->bulk->rows[TABLE_KEYS].count == 0);
}

int memtable_bulk_visit(const struct memtable *m, bool system, memtable_visitor *visit,
                        void *argument, struct err *err)
{
    struct packed_cursor c;
    int code = 0;
    if (!m->bulk)
        return 0;
    packed_seek(&c, &m->bulk->rows[system ? TABLE_SYSTEM : TABLE_KEYS], slice_of(nullptr, 0));
    for (; code == 0 && c.at.key.len > 0; packed_step(&c)) {
        const struct row row = {
            .key = c.at.key, .version = m->bulk->version, .timestamp_ms = m->bulk->timestamp_ms};
        const struct memtable_change change = {.row = &row,
                                               .deleted = true,
                                               .expired = c.at.expired,
                                               .step = c.at.step,
                                               .position = memtable_event_count(m),
                                               .event = m->keeps_history && !system};
        code = visit(argument, &change, err);
    }
    return code;
}
