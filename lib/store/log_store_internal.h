/* Shared by log_store.c (at work) and log_store_start.c (what a start does). */
#ifndef RAFTKV_STORE_LOG_STORE_INTERNAL_H
#define RAFTKV_STORE_LOG_STORE_INTERNAL_H

#include <stdatomic.h>

#include "lib/store/sqlite_util.h"
#include "lib/store/store_internal.h"
#include "lib/store/wal_scan.h"

enum { LOG_PAGE_BYTES = 4096 };

extern const struct sq_format log_format;

struct log_space {
    int fd;               /* our own, -1: none yet */
    uint64_t failed_us;   /* when a slice failed: this file system may make no holes; 0: none */
    uint32_t pages;       /* of the file, as of the last checkpoint */
    uint32_t free, given; /* pages: see log_space.c */
    uint32_t top, resume; /* of the pass that is being made */
    uint32_t leaf;        /* so many of the trunk at `resume` are done */
};

struct log_store {
    struct data_dir *dir;
    sqlite3 *db;
    struct sq_meta meta;
    sqlite3_stmt *begin, *commit;
    sqlite3_stmt *insert;   /* a row of the log */
    sqlite3_stmt *truncate; /* from idx on */
    sqlite3_stmt *cut;      /* up to idx */
    sqlite3_stmt *first;    /* smallest idx */
    sqlite3_stmt *term_at;
    sqlite3_stmt *range;
    sqlite3_stmt *free_pages;
    sqlite3_stmt *sizes; /* of rows */

    struct raft_hard_state hard;
    raft_index base, last; /* the log is base+1 … last */
    uint64_t kv_generation;
    /* Rows up to here are not needed any more and go in slices; 0: none are left. */
    raft_index garbage;

    bool failed;    /* an error in writing: no more writes, no more syncs */
    bool unclean;   /* frames must leave the WAL before the next write: of a failed commit, or of a
                       start that had no room */
    int wal_frames; /* after the last commit */

    struct log_space space;

    /* What log_store_open gave out. */
    struct raft_run *runs;
    struct membership *memberships;
    struct entry_mark *marks;

    /* For log_store_stats, which any thread may call. */
    atomic_uint_fast64_t file_bytes, free_bytes, wal_bytes, wal_pages, shown_first, shown_last;
};

/* wal_scan of raft.db-wal, which SQLite has not open; the rotten bits that it tells are turned. */
int log_wal_restore(struct data_dir *dir, struct wal_scan *scan, unsigned *restored,
                    struct err *err);
/* Everything but what the log_store_state points to. */
int log_store_start(struct log_store *s, const char *name, struct log_store_state *state,
                    struct err *err);
void log_store_show(struct log_store *s); /* refreshes the figures */

void log_space_poll(struct log_store *s); /* how many pages are free; after a transaction */
void log_space_close(struct log_store *s);

int log_store_set_base(struct log_store *s, raft_index index, raft_term term,
                       const struct membership *membership, struct err *err);

#endif
