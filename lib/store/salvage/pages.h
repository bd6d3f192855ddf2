/*
 * The pages of a damaged SQLite database and its WAL, read without SQLite. The first error of the disk
 * is kept in `code`, and every page counts as damaged from then on.
 */
#ifndef RAFTKV_STORE_SALVAGE_PAGES_H
#define RAFTKV_STORE_SALVAGE_PAGES_H

#include "lib/store/sqlite/page_sum.h"
#include "lib/store/store_internal.h"

enum wal_use {
    WAL_IGNORED,
    WAL_VALID, /* the commits before the first damaged frame, as in SQLite */
    WAL_ALL,   /* also those behind it; only for rows that have checksums of their own */
};

struct pages {
    struct plain_file file, wal;
    bool summed;      /* it is a state file */
    bool wal_damaged; /* commits follow a damaged frame */
    uint32_t page_bytes, count;
    uint64_t *in_wal; /* for each page, the offset of its newest copy in the WAL, or 0 */
    int code;
    struct err *err;
};

/* A missing file has no pages. The caller calls pages_close even after an error. */
int pages_open(struct pages *p, struct data_dir *dir, const char *name, bool summed,
               enum wal_use use, struct err *err);
void pages_close(struct pages *p);
/* Returns false if the page is missing or has a wrong checksum. `out` then has what could be read. */
bool pages_read(struct pages *p, uint64_t number, uint8_t out[PAGE_BYTES]);

/* Corrects each page of a state file whose checksum shows that one bit has flipped, and returns their number. */
uint64_t pages_correct(struct pages *p);

#endif
