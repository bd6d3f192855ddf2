/*
 * Rows of a memtable that are sorted only where they are read. This is a quicksort that leaves each part as it is until
 * a reader enters it. The first read takes one or two comparisons for each row, and reading all rows takes as many as one
 * whole sort.
 */
#ifndef RAFTKV_KV_LAZY_SORT_INTERNAL_H
#define RAFTKV_KV_LAZY_SORT_INTERNAL_H

#include <stdint.h>

#include "lib/base/buf.h"

struct memrow;

struct lazy_part {
    struct lazy_part *sides; /* the parts before and after the pivot; NULL until it is divided */
    uint32_t pivot;          /* the rank of the row that divides the part */
    bool sorted;             /* the part is too small to be divided, and is in order */
};

/* An array of rows, and how far it has been sorted. A struct of zeros has no rows. */
struct lazy_sort {
    struct memrow **rows; /* from mem_alloc; their keys are distinct */
    uint32_t count;
    struct lazy_part whole;
    uint64_t comparisons; /* the comparisons that sorting has taken so far, for tests */
};

void lazy_sort_release(struct lazy_sort *s); /* frees `rows`, but not the rows themselves */
/* Returns the number of rows whose keys are below `key`. */
uint32_t lazy_sort_rank(struct lazy_sort *s, struct slice key);
/* Returns the row that has `rank` rows before it, or NULL if there are too few. */
struct memrow *lazy_sort_row(struct lazy_sort *s, uint32_t rank);

#endif
