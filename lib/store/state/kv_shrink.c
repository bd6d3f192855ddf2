/*
 * Returns the free pages of a state file to the file system, in steps that are ordinary transactions.
 * SQLite's incremental vacuum moves the last pages of the file into free ones, and the next complete
 * checkpoint truncates the file.
 *
 * To move a page, SQLite needs the file's pointer map, which names the parent of each page. Only a
 * rewrite of the whole file can add that map, so a file without one shrinks only if it holds little.
 */
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/store/state/kv_tables_internal.h"

enum {
    /* SQLite searches the freelist for each page, which takes long in a large file. */
    STEP_US = 250000,
    PAGES_AT_ONCE = 16,
    WAL_PAGES_EACH = 2, /* a page that is moved, and its parent */
};

int kv_tables_shrink(struct kv_tables *t, uint64_t free_pages, uint64_t budget, struct err *err)
{
    uint64_t until_us = clock_now_us() + STEP_US, pages = budget / WAL_PAGES_EACH / PAGE_BYTES;
    char sql[48];
    int code;
    snprintf(sql, sizeof(sql), "PRAGMA incremental_vacuum(%d)", PAGES_AT_ONCE);
    pages = pages < free_pages ? pages : free_pages;
    do {
        pages -= pages < PAGES_AT_ONCE ? pages : PAGES_AT_ONCE;
        code = sq_exec(t->db, sql, err);
        if (code == 0)
            code = kv_tables_pace(t, (size_t)PAGES_AT_ONCE * PAGE_BYTES, err);
    } while (code == 0 && pages > 0 && clock_now_us() < until_us);
    return code;
}

bool kv_file_has_map(sqlite3 *db)
{
    int64_t mode = 0;
    return sq_integer(db, "PRAGMA auto_vacuum", &mode, NULL) == 0 && mode != 0;
}

/* On a file that has a map, the pragma would begin to write. */
int kv_file_want_map(sqlite3 *db, struct err *err)
{
    return kv_file_has_map(db) ? 0 : sq_exec(db, "PRAGMA auto_vacuum=INCREMENTAL", err);
}

int kv_file_rewrite(sqlite3 *db, struct err *err)
{
    int code = kv_file_want_map(db, err);
    return code ? code : sq_exec(db, "VACUUM", err);
}
