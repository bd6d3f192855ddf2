/*
 * The only connection that writes to kv.db. kv_tables.c and kv_cleanup.c change the rows and events for it,
 * and kv_shrink.c moves its pages.
 *
 *   kv_writer.c          its life cycle, the sizes of its files, and checkpoints
 *   kv_writer_flush.c    the flush of a memtable
 *   kv_writer_cleanup.c  cleanup and shrinking between flushes
 */
#ifndef RAFTKV_STORE_KV_WRITER_INTERNAL_H
#define RAFTKV_STORE_KV_WRITER_INTERNAL_H

#include <stdatomic.h>

#include "lib/store/state/kv_tables_internal.h"
#include "lib/store/state/long_checkpoint.h"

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
    atomic_uint_fast64_t untrimmed;                   /* see kv_writer_untrimmed */
    atomic_bool unmoved;                              /* a second kind of work for cleanup */
    atomic_bool shrink_due, shrink_asked, can_shrink; /* the third kind */
    atomic_uint_fast64_t shrinks;
    uint64_t shrunk_from; /* the file's size when it began to shrink; 0: it is not shrinking */
    atomic_bool catching_up;
    bool settled; /* the WAL is empty */
};

/* ---- kv_writer.c ---- */

int writer_usable(void *writer, struct err *err); /* fails once nothing may be written */
int writer_failed(struct kv_writer *w, int code, struct err *err);
/* Commits the transaction if `code` is 0, and otherwise rolls it back. */
int writer_finish(struct kv_writer *w, int code, struct err *err);
void writer_show(struct kv_writer *w); /* updates the sizes and flags that other threads read */
uint64_t writer_slice_pause_us(const struct kv_writer *w);
void writer_give_wal(struct kv_writer *w);

/* ---- kv_writer_flush.c ---- */

int writer_begin_flush(struct kv_writer *w, struct err *err);
/* Ends what writer_begin_flush began, and frees `head`, which describes the file if the commit succeeds. */
int writer_end_flush(struct kv_writer *w, struct kv_head *head, int code, struct err *err);
uint64_t writer_cleanup_budget(const struct kv_writer *w);

/* ---- kv_writer_cleanup.c ---- */

void writer_show_shrinking(struct kv_writer *w, uint64_t whole);

#endif
