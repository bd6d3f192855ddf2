/*
 * The only connection that writes to kv.db. kv_tables.c and kv_cleanup.c change the rows and events for it.
 *
 *   kv_writer.c          its life cycle, the sizes of its files, and checkpoints
 *   kv_writer_flush.c    the flush of a memtable
 *   kv_writer_cleanup.c  cleanup between flushes
 *   kv_writer_shrink.c   returning space to the file system, as a part of that
 *   kv_damage.c          going on despite a damaged page
 *   kv_scrub.c           looking for such pages
 */
#ifndef RAFTKV_STORE_KV_WRITER_INTERNAL_H
#define RAFTKV_STORE_KV_WRITER_INTERNAL_H

#include <stdatomic.h>

#include "lib/store/state/kv_tables_internal.h"
#include "lib/store/state/long_checkpoint.h"

enum shrink_stage { SHRINK_IDLE, SHRINK_COPYING, SHRINK_COPIED, SHRINK_DELETING, SHRINK_VACUUMING };

struct kv_shrink {
    char *path, *copy_path; /* of the file and its copy; absolute if `linked` */
    bool linked;            /* kv.db is a symbolic link, perhaps to another file system */
    struct kv_repack *copy;
    bool is_live; /* the copy takes only the live data */
    uint64_t step_bytes;
    struct plain_file old; /* the file that the copy replaces */
    uint64_t serves;       /* the last request before the present attempt began */
    uint64_t from_bytes;   /* the size of the file then */
    int64_t room_before;   /* room_bytes then */
    uint64_t vacuum_pages; /* that remain to be returned */
    bool vacuumed;         /* the last attempt was a vacuum */
    bool sampled;
    uint32_t slack, usual_slack; /* kv_file_slack now, and at the first sample of this file */
    uint64_t changed_pages;      /* since the last sample */
    /* Any thread may use the rest. */
    _Atomic enum shrink_stage stage;
    atomic_uint_fast64_t asked, answered; /* the numbers of requests */
    atomic_int_fast64_t room_bytes;       /* see kv_writer_room */
    atomic_uint_fast64_t retry_bytes;     /* the room that a copy must leave to start by itself */
    atomic_uint_fast64_t expected_bytes, gain_bytes; /* of a copy, and the rest of the file */
    atomic_uint_fast64_t copy_bytes;                 /* the size of the copy, or later of `old` */
    atomic_uint_fast64_t owed_bytes;                 /* to be copied before the next flush */
    atomic_uint_fast64_t ended, abandoned;
    atomic_bool has_map, wants_blocks;
    pthread_mutex_t mutex; /* protects `answer` */
    struct err answer;
};

struct kv_damage {
    atomic_bool stops_tidying, stops_flushes;
    kv_version retry_floor; /* unless it is 0, the copy is tried again above this floor */
    uint64_t retry_us;
};

struct kv_writer {
    struct data_dir *dir;
    char name[KV_NAME_BYTES];
    sqlite3 *db;
    struct sq_meta meta;
    sqlite3_stmt *session_put, *session_delete;
    struct kv_tables tables;
    uint32_t way_made;   /* the changes of the next memtable that kv_writer_make_way has passed */
    struct kv_head head; /* table meta, as last committed */
    uint64_t rested_ns;  /* when the flush last resumed work */
    int wal_frames;      /* frames after the last commit that are not known to be checkpointed */
    uint64_t wal_needed; /* size of the WAL's pages at the last commit */
    bool failed;         /* after any error but a full disk, nothing is written or synced */
    int seen_frames, moved_frames; /* of the WAL, and copied from it, after the last checkpoint */
    struct long_checkpoint *backlog;
    /* Any thread may read the sizes and set the flags. */
    atomic_uint_fast64_t file_bytes, wal_bytes, free_bytes, wal_space, owed_bytes, commit_us;
    atomic_bool calm, scarce, given_up;
    atomic_uint_fast64_t untrimmed; /* see kv_writer_untrimmed */
    atomic_bool unmoved;            /* a second kind of work for cleanup */
    struct kv_shrink shrink;        /* the third kind */
    atomic_bool reopening;          /* `db` is being replaced */
    struct kv_damage damage;
    atomic_bool catching_up;
    bool settled;   /* the WAL is empty */
    uint64_t pages; /* of the database, as of the last writer_show */
    int scrub_fd;   /* -1 until a scrub opens it */
};

/* ---- kv_writer.c ---- */

int writer_usable(void *writer, struct err *err); /* fails once nothing may be written */
int writer_failed(struct kv_writer *w, int code, struct err *err);
/* Commits the transaction if `code` is 0, and otherwise rolls it back. */
int writer_finish(struct kv_writer *w, int code, struct err *err);
void writer_show(struct kv_writer *w); /* updates the sizes and flags that other threads read */
void writer_give_wal(struct kv_writer *w);
void writer_keep_sums(struct kv_writer *w); /* call it before a new format is checkpointed */
/* Connects to the file that has replaced the present one. The WAL must be empty. */
int writer_reopen(struct kv_writer *w, struct err *err);

/* ---- kv_writer_flush.c ---- */

int writer_begin_flush(struct kv_writer *w, struct err *err);
/* Ends what writer_begin_flush began, and frees `head`, which describes the file if the commit succeeds. */
int writer_end_flush(struct kv_writer *w, struct kv_head *head, int code, struct err *err);
uint64_t writer_cleanup_budget(const struct kv_writer *w);

/* ---- kv_writer_shrink.c; none of these may be called within a transaction ---- */

void writer_shrink_init(struct kv_writer *w);
int writer_shrink_open(struct kv_writer *w,
                       struct err *err); /* deletes a copy that a crash has left */
void writer_shrink_release(struct kv_writer *w);
void writer_shrink_measure(struct kv_writer *w, uint64_t whole); /* the bytes of all pages */
bool writer_shrink_due(const struct kv_writer *w);               /* any thread may call it */
/* Needs a checkpointed WAL. Unless `may_begin` is set, only a request starts another attempt. */
int writer_shrink_step(struct kv_writer *w, bool may_begin, struct err *err);
void writer_shrink_flushed(struct kv_writer *w);
/* Deletes a copy that has failed, or whatever takes space that writes need. */
void writer_shrink_give_way(struct kv_writer *w);
/* Deletes the copy, because a transaction has failed with `code` or, if that is 0, changes the format. */
void writer_shrink_interrupt(struct kv_writer *w, int code);

/* ---- kv_scrub.c ---- */

void writer_scrub_close(struct kv_writer *w); /* call it when the connection has been closed */

/* ---- kv_damage.c ---- */

bool writer_is_damaged(const struct kv_writer *w); /* a copy of the live data is due */
bool writer_may_tidy(const struct kv_writer *w);
/* Returns whether a transaction that has failed with this error may be tried again. */
bool writer_outlives(struct kv_writer *w, const struct err *err);
int writer_may_flush(struct kv_writer *w, struct err *err); /* includes writer_usable */
/* The two outcomes of that copy. */
void writer_damage_lasts(struct kv_writer *w, bool in_history, const struct err *why);
void writer_damage_ends(struct kv_writer *w);

#endif
