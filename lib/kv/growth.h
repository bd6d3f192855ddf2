/*
 * Estimates of the space that rows take in a state file of format 3, beyond their own bytes.
 *
 * SQLite keeps at most a quarter of a page of a record in an index tree, and puts the rest on
 * overflow pages that belong to that record alone (https://www.sqlite.org/fileformat2.html). A key
 * of 1 KiB therefore takes a whole page in each table that holds it. Short keys have no overflow.
 *
 * The blocks of format 5 need no such pages, but those of long rows span several pages, all of which
 * a change rewrites. The same estimates cover that.
 */
#ifndef RAFTKV_KV_GROWTH_H
#define RAFTKV_KV_GROWTH_H

#include "lib/kv/state.h"

/* Return the most bytes of overflow pages that the write of a key, or of a system row, adds. */
uint64_t growth_of_key(size_t key_len, size_t value_len, bool deleted);
uint64_t growth_of_system_row(size_t key_len, size_t value_len);

struct growth {
    /* The overflow pages for the keys that the commands name, and for their rows in indexes. */
    uint64_t overflow_bytes;
    uint64_t sweeps; /* range deletes and revocations, which delete keys that they do not name */
};
/* `indexes` is their number in the state. Each is assumed to cover all keys. */
struct growth growth_of_command(const struct command *c, uint64_t indexes);

#endif
