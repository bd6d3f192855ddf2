/*
 * What SQLite's pointer map, which names the kind and the parent of each page, allows: an estimate of
 * the unused space within pages, and moving the last pages of the file into free ones.
 */
#include <bsd/sys/endian.h>
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/store/state/kv_tables_internal.h"

enum {
    /* SQLite searches the freelist for each page, which takes long in a large file. */
    STEP_US = 250000,
    PAGES_AT_ONCE = 16,
    WAL_PAGES_EACH = 2, /* a page that is moved, and its parent */
    SAMPLE_PAGES = 256,
    /* https://www.sqlite.org/fileformat2.html#pointer_map_or_ptrmap_pages */
    MAP_ENTRY_BYTES = 5,
    MAP_SPAN = (PAGE_BYTES - PAGE_SUM_BYTES) / MAP_ENTRY_BYTES + 1,
    MAP_FREE = 2,
    MAP_TREE = 5,
};

int kv_tables_vacuum(struct kv_tables *t, uint64_t *pages, uint64_t budget, struct err *err)
{
    uint64_t until_us = clock_now_us() + STEP_US, most = budget / WAL_PAGES_EACH / PAGE_BYTES;
    uint64_t left = *pages > most ? *pages - most : 0;
    char sql[48];
    int code;
    snprintf(sql, sizeof(sql), "PRAGMA incremental_vacuum(%d)", PAGES_AT_ONCE);
    do {
        *pages -= *pages < PAGES_AT_ONCE ? *pages : PAGES_AT_ONCE;
        code = sq_exec(t->db, sql, err);
        if (code == 0)
            code = kv_tables_pace(t, (size_t)PAGES_AT_ONCE * PAGE_BYTES, err);
    } while (code == 0 && *pages > left && clock_now_us() < until_us);
    return code;
}

bool kv_file_has_map(sqlite3 *db)
{
    int64_t mode = 0;
    return sq_integer(db, "PRAGMA auto_vacuum", &mode, nullptr) == 0 && mode != 0;
}

/* See https://www.sqlite.org/fileformat2.html#b_tree_pages. The page may be damaged. */
static uint64_t unused_bytes(const uint8_t page[PAGE_BYTES])
{
    enum { AT_FREE_BLOCK = 1, AT_CELLS = 3, AT_CONTENT = 5, AT_FRAGMENTS = 7, HEADER = 12 };
    uint64_t taken = HEADER + 2 * (uint64_t)be16dec(page + AT_CELLS);
    uint64_t bytes = be16dec(page + AT_CONTENT) + (uint64_t)page[AT_FRAGMENTS];
    for (size_t at = be16dec(page + AT_FREE_BLOCK), before = 0; before < at && at + 4 <= PAGE_BYTES;
         before = at, at = be16dec(page + at))
        bytes += be16dec(page + at + 2);
    return bytes > taken && bytes - taken < PAGE_BYTES ? bytes - taken : 0;
}

/* The steps of the sample are the golden section of the file, which no pattern of pages shares. */
uint32_t kv_file_slack(sqlite3 *db, uint64_t pages)
{
    uint8_t page[PAGE_BYTES];
    uint64_t used = 0, unused = 0;
    for (uint32_t i = 1; i <= SAMPLE_PAGES && pages > 2; i++) {
        uint64_t place = (uint64_t)(uint32_t)(i * 2654435769U) * (pages - 1) >> 32;
        uint64_t entry = place % MAP_SPAN, map = 1 + place - entry; /* counted from 0 */
        uint8_t kind = MAP_FREE;
        if (entry > 0)
            page_sum_read_raw(db, map * PAGE_BYTES + (entry - 1) * MAP_ENTRY_BYTES, &kind, 1,
                              nullptr);
        used += kind != MAP_FREE;
        if (kind == MAP_TREE &&
            page_sum_read_raw(db, (map + entry) * PAGE_BYTES, page, sizeof(page), nullptr) == 0)
            unused += unused_bytes(page);
    }
    return used > 0 ? (uint32_t)(unused / used) : 0;
}
