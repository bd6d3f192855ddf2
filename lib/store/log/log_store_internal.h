/*
 * The state of the log store, shared by log_store.c (normal operation), log_store_start.c
 * (startup), log_drop.c, log_roll.c (the work between writes), log_meta.c, log_scrub.c, log_spares.c and log_space.c (returning
 * free space).
 */
#ifndef RAFTKV_STORE_LOG_STORE_INTERNAL_H
#define RAFTKV_STORE_LOG_STORE_INTERNAL_H

#include <stdatomic.h>

#include "lib/store/log/log_end.h"
#include "lib/store/log/log_segments.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/store_internal.h"

enum { LOG_VERSION_UNSEGMENTED = 1, LOG_VERSION = 3 };
enum { LOG_APPLICATION_ID = 0x524b564c /* "RKVL" */ };
extern const char log_schema[];
/* The formats of raft.db. `log_format` accepts every version, and new files get the latest. */
extern const struct sq_format log_format, log_format_latest;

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

struct log_spares {
    uint64_t until_us; /* obsolete segments are kept until then; 0 if they are not */
    uint64_t segment_bytes;
    /* No file up to this id is kept, because it may have an unreadable sector. */
    uint64_t damaged_id;
};

enum { LOG_META_COLUMNS = 3 };

struct log_meta_row {
    sqlite3_value *values[LOG_META_COLUMNS];
};

struct log_store {
    struct data_dir *dir;
    struct log_dir home;
    struct log_segments segments;
    sqlite3 *db;                  /* NULL during a roll, which a full disk may interrupt */
    struct log_segment successor; /* of the last roll */
    uint32_t page_bytes;
    struct sq_meta meta;
    struct log_meta_row *meta_rows; /* see log_meta.c */
    size_t meta_count;
    sqlite3_stmt *begin, *commit;
    sqlite3_stmt *insert;   /* inserts a row of the log */
    sqlite3_stmt *truncate; /* deletes the rows from an index on */
    sqlite3_stmt *cut;      /* deletes the rows up to an index */
    sqlite3_stmt *first;    /* selects the smallest index */
    sqlite3_stmt *range;    /* LOG_ROWS_FROM */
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
     * startup failed for lack of space, or because only the WAL has the member's id. */
    bool unclean;
    bool roll_wanted;                       /* by a scrub */
    bool file_damaged;                      /* the next roll must not copy raft.db */
    raft_index unreadable;                  /* the entry at which the last read has failed */
    int wal_frames;                         /* frames in the WAL after the last commit */
    uint64_t wal_entry_bytes;               /* the size of the entries in those frames */
    uint64_t file_writes, file_entry_bytes; /* since the file was opened */

    struct log_space space;
    struct log_spares spares;

    /* The arrays that log_store_open lent to its caller. */
    struct raft_run *runs;
    struct membership *memberships;
    struct entry_mark *marks;

    /* For log_store_stats, which any thread may call. */
    atomic_uint_fast64_t file_bytes, wal_bytes, wal_pages, shown_page_bytes, shown_first,
        shown_last, oldest_end;
};

/* Runs wal_scan on raft.db-wal, which SQLite must not have open, and repairs the flipped bits
 * that the scan identifies. */
int log_wal_restore(struct data_dir *dir, struct wal_scan *scan, unsigned *restored,
                    struct err *err);
struct log_store *log_store_new(struct data_dir *dir); /* log_store_close frees it */
/* Does the work of log_store_open: opens and verifies the file, and fills in `state`. The arrays
 * that `state` points to remain the store's. */
int log_store_start(struct log_store *s, const char *name, struct log_store_state *state,
                    struct err *err);
/* These are steps of log_store_start. The first opens raft.db, and reads table meta and the list of files. A fault in the
 * file's structure is an error only if `well_formed` is NULL. The next two check the log after `state->snapshot_index`. */
int log_store_attach(struct log_store *s, const char *name, struct log_store_state *state,
                     bool *well_formed, struct err *err);
int log_entries_check(struct log_store *s, struct log_store_state *state, struct err *err);
int log_end_check(struct log_store *s, const struct log_store_state *state, struct err *err);
int log_structure_check(struct log_store *s, const char *pragma, struct err *err);
/* Replaces raft.db with a file that has this base, and copies only its later entries. */
int log_store_roll_from(struct log_store *s, raft_index index, raft_term term,
                        const struct membership *membership, struct err *err);
int log_store_reopen(struct log_store *s,
                     struct err *err); /* opens the file that a roll has left */
int log_store_create_wal(struct log_store *s, struct err *err); /* an empty one, if there is none */
void log_store_watch_wal(struct log_store *s);
void log_store_close_file(struct log_store *s);                  /* without a checkpoint */
int log_store_finish_roll(struct log_store *s, struct err *err); /* unless none is under way */
int log_store_delete_segment(struct log_store *s, struct err *err);
/* Returns 0 if raft.db is open and may be written. The caller passes an error to log_store_failed. */
int log_store_usable(struct log_store *s, struct err *err);
int log_store_failed(struct log_store *s, int code);
void log_store_show(struct log_store *s); /* refreshes the statistics */

/* Brings the copy of table meta up to date, outside a transaction. After a failure, the next call tries again. */
int log_meta_refresh(struct log_store *s, struct err *err);
int log_meta_store(struct log_store *s, struct sq_meta *to, struct err *err);
void log_meta_release(struct log_store *s);

void log_spares_rolled(struct log_store *s, bool written_once);
void log_spares_poll(struct log_store *s, uint64_t segment_bytes, bool scarce);
bool log_spares_exceeded(
    const struct log_store *s); /* whether an obsolete segment must be deleted */
/* Gives raft.db the WAL of a spare, if it has none yet and there is one. */
int log_spares_take(struct log_store *s, uint32_t page_bytes, struct err *err);

void log_space_poll(struct log_store *s); /* recounts free pages after a transaction */
void log_space_close(struct log_store *s);

int log_base_store(struct sq_meta *meta, raft_index index, raft_term term,
                   const struct membership *membership, struct err *err);

#endif
