/*
 * A bulk delete holds the rows that one entry deletes, if they are too many for a row of a memtable
 * each. The entry's draft collects it, and it then ends a memtable. It hides the rows of that memtable,
 * of the older ones and of the base. No other change of its entry has the same key as one of its own.
 */
#ifndef RAFTKV_KV_BULK_INTERNAL_H
#define RAFTKV_KV_BULK_INTERNAL_H

#include "lib/kv/memtable_internal.h"
#include "lib/kv/packed_internal.h"

enum { BULK_LEVELS = 32 };

struct bulk {
    kv_version version;
    uint64_t timestamp_ms;
    uint64_t sizes[TABLES]; /* of its deletes, as trim_event_bytes counts them */
    uint64_t data_bytes;    /* the sum of row_data_bytes over its deletes of keys */
    uint64_t bytes;         /* the memory that it takes */
    /* While it is collected, level n is empty or is the union of 2^n sorted runs. */
    struct packed levels[TABLES][BULK_LEVELS];
    struct packed rows[TABLES]; /* after bulk_finish */
};

void bulk_free(struct bulk *b); /* accepts NULL */
/* Adds a delete to a run, in key order. bulk_add then takes the run over, and leaves it empty. */
void bulk_append(struct bulk *b, struct packed *run, const struct memwrite *w);
void bulk_add(struct bulk *b, enum table table, struct packed *run);
bool bulk_has_collected(const struct bulk *b, enum table table, struct slice key);
void bulk_finish(struct bulk *b);

/* Returns whether a bulk delete up to version `at` (0: any) has removed the key after the row `older`
 * (NULL: that of the base), and before the row `newer` unless that is NULL. */
bool bulk_hides(const struct state *s, enum table table, struct slice key, kv_version at,
                const struct memrow *older, const struct memrow *newer);

#endif
