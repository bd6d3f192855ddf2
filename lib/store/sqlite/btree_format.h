/* The layout of SQLite's B-trees in a state file; see https://www.sqlite.org/fileformat2.html, sections 1.6 to 2.1. */
#ifndef RAFTKV_STORE_BTREE_FORMAT_H
#define RAFTKV_STORE_BTREE_FORMAT_H

#include "lib/store/sqlite/page_sum.h"

enum {
    BTREE_USABLE = PAGE_BYTES - PAGE_SUM_BYTES,
    BTREE_LINK = 4,       /* size of a page number */
    BTREE_BLOB_TYPE = 12, /* the serial type of an empty blob; lower ones are NULL and numbers */
    BTREE_DEPTH_MAX = 20,
    BTREE_MAP_ENTRY_BYTES = 1 + BTREE_LINK,
    /* The distance between two pages of the pointer map: one such page, and those that it
     * describes. */
    BTREE_MAP_STRIDE = BTREE_USABLE / BTREE_MAP_ENTRY_BYTES + 1,
};

/* With pages of this size, the map never falls on the lock page. */
static_assert((PAGE_NEVER_WRITTEN - 2) % BTREE_MAP_STRIDE != 0, "the map is evenly spaced");

/* The kinds of pages, as their first byte gives them. */
enum { BTREE_INNER = 2, BTREE_INNER_ROWID = 5, BTREE_LEAF = 10, BTREE_LEAF_ROWID = 13 };

/* What the pointer map says of a page. */
enum btree_role {
    BTREE_ROOT = 1,
    BTREE_FREE = 2,
    BTREE_FIRST_OVERFLOW = 3,
    BTREE_NEXT_OVERFLOW = 4,
    BTREE_CHILD = 5
};

/* Returns how many bytes of a record lie in its cell. The rest is in overflow pages. */
static inline uint64_t btree_local_bytes(uint64_t len, bool has_rowids)
{
    const uint64_t most = has_rowids ? BTREE_USABLE - 35 : (BTREE_USABLE - 12) * 64 / 255 - 23;
    const uint64_t least = (BTREE_USABLE - 12) * 32 / 255 - 23;
    if (len <= most)
        return len;
    const uint64_t local = least + (len - least) % (BTREE_USABLE - BTREE_LINK);
    return local <= most ? local : least;
}

#endif
