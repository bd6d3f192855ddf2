/*
 * The state of the log store, shared by log_store.c (normal operation), log_store_start.c
 * (startup) and log_space.c (returning free space).
 */
#ifndef RAFTKV_STORE_LOG_STORE_INTERNAL_H
#define RAFTKV_STORE_LOG_STORE_INTERNAL_H

#include <stdatomic.h>

#include "lib/store/log/log_end.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/store_internal.h"

enum { LOG_PAGE_BYTES = 4096 };

extern const struct sq_format log_format;

struct log_space {
    int fd;               /* a descriptor separate from SQLite's; -1 until opened */
    uint64_t failed_us;   /* when punching holes last failed, perhaps for lack of support; or 0 */
    uint32_t pages;       /* file size, as of the last checkpoint */
    uint32_t free, given; /* free pages, and how many of them are holes (log_space.c) */
    /* Where the current pass began and where it continues, in pages from the end of the
     * freelist. */
    uint32_t top, resume;
    uint32_t leaf; /* leaves already punched in the trunk at `resume` */
};

struct log_store {
    struct data_dir *dir;
    sqlite3 *db;
    struct sq_meta meta;
    sqlite3_stmt *begin, *commit;
    sqlite3_stmt *insert;   /* inserts a row of the log */
    sqlite3_stmt *truncate; /* deletes the rows from an index on */
    sqlite3_stmt *cut;      /* deletes the rows up to an index */
    sqlite3_stmt *first;    /* selects the smallest index */
    sqlite3_stmt *term_at;
    sqlite3_stmt *range;
    sqlite3_stmt *free_pages;
    sqlite3_stmt *sizes; /* selects the payload sizes of a range */

    raft_id member_id;
    int end_fd; /* of the end mark */
    struct raft_hard_state hard;
    raft_index base, last; /* the log is base+1 … last */
    uint64_t kv_generation;
    /* Rows up to this index are compacted and await deletion. 0 if there are none. */
    raft_index garbage;

    bool failed; /* a write has failed, so nothing more is written or synced */
    /* The WAL must be checkpointed before the next write, because a commit or the checkpoint at
     * startup failed for lack of space. */
    bool unclean;
    int wal_frames; /* frames in the WAL after the last commit */

    struct log_space space;

    /* The arrays that log_store_open lent to its caller. */
    struct raft_run *runs;
    struct membership *memberships;
    struct entry_mark *marks;

    /* For log_store_stats, which any thread may call. */
    atomic_uint_fast64_t file_bytes, free_bytes, wal_bytes, wal_pages, shown_first, shown_last;
};

/* Runs wal_scan on raft.db-wal, which SQLite must not have open, and repairs the flipped bits
 * that the scan identifies. */
int log_wal_restore(struct data_dir *dir, struct wal_scan *scan, unsigned *restored,
                    struct err *err);
/* Does the work of log_store_open: opens and verifies the file, and fills in `state`. The arrays
 * that `state` points to remain the store's. */
int log_store_start(struct log_store *s, const char *name, struct log_store_state *state,
                    struct err *err);
void log_store_show(struct log_store *s); /* refreshes the statistics */

void log_space_poll(struct log_store *s); /* recounts free pages after a transaction */
void log_space_close(struct log_store *s);

int log_store_set_base(struct log_store *s, raft_index index, raft_term term,
                       const struct membership *membership, struct err *err);

#endif
