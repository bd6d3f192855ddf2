/*
 * Chooses the size of the memtables. A flush writes each changed page once, and in a large store nearly every row of a small
 * memtable has a page of its own. Memtables therefore grow with the number of keys, which all members agree on, so that
 * members with like resources still flush at the same indexes.
 */
#ifndef RAFTKV_POLICY_MEMTABLE_SIZE_H
#define RAFTKV_POLICY_MEMTABLE_SIZE_H

#include <stdint.h>

struct memtable_facts {
    uint32_t usual_rows; /* the limits of a memtable in a small store */
    uint64_t usual_bytes;
    /* A memtable grows only if the store has this many keys for each of its rows. */
    uint32_t keys_per_row;
    uint64_t keys;                 /* in kv.db */
    uint64_t disk_rows;            /* the most for whose flush there is disk space */
    uint64_t write_buffer_ceiling; /* the most to which the write buffer may grow */
};

struct memtable_size {
    uint32_t rows;               /* less than usual_rows, or a power of two times that */
    uint64_t write_buffer_bytes; /* the least that memtables of this size need */
};

struct memtable_size memtable_size_for(const struct memtable_facts *f);

#endif
