/*
 * The state machine thread and the flusher, which together own the replicated state.
 *
 * The state machine thread applies committed entries to the write buffer and serves reads. A read
 * sees every apply that was posted before it, and may see later ones. Thousands of reads may be
 * queued, so they run in short slices, and other work never waits for more than one slice.
 *
 * The flusher writes frozen memtables to kv.db and checkpoints its WAL. A flush is a single work
 * item that the event loop passes between the two threads, so only one is in progress at a time.
 * Its stages are:
 *
 *   FREEZE      state machine: freezes the active memtable, unless one is already frozen
 *   FLUSH       flusher: writes the memtable in one transaction
 *   FLUSHED     state machine: lets its reader see the new rows, then drops the memtable
 *   CHECKPOINT  flusher: moves the WAL into kv.db
 *   REFRESH     state machine: releases the old WAL, after which the log may be compacted
 *
 * While the file is untidy (kv_writer_needs_cleanup) and no memtable waits, these follow, and then
 * CHECKPOINT and REFRESH again:
 *
 *   CLEANUP     flusher: does one bounded step
 *   RELEASE     state machine: ends its reader's transaction, which would block the checkpoint
 *
 * If FLUSH only makes way for the memtable (kv_writer_make_way), RELEASE follows it too.
 */
#ifndef RAFTKV_THREADS_MACHINE_H
#define RAFTKV_THREADS_MACHINE_H

#include "lib/base/hist.h"
#include "lib/kv/state.h"
#include "lib/replica/replica.h"
#include "lib/store/state/kv_store.h"
#include "lib/threads/scrub_work.h"

struct faults;

enum { MACHINE_DIGESTS = 16 };

/* ---- work items of the state machine thread ---- */

struct machine_apply {
    struct work work;
    void *owner;
    struct entry **entries; /* released before the work's `done` callback runs */
    size_t count; /* result: fewer if an entry needs damaged data, and 0 for the work after that */
    struct err *damage; /* result: the error of that entry, or NULL */
    struct replica_applied_entry *results;
    struct state_header header;  /* after the last entry */
    kv_version large_compaction; /* see state_large_compaction */
    bool unreadable_compaction;
    struct buf auth;    /* what they changed; see state_auth_changes */
    struct buf revoked; /* the ids of the logins that they revoked, each a uint64_t */
    uint64_t write_buffer_bytes;
    uint64_t added_rows, added_overflow_bytes; /* what these entries added to the write buffer */
    uint32_t frozen; /* memtables that wait for the flusher or are being flushed */
    uint64_t took_us;
};

struct machine_read {
    struct work work;
    void *owner;
    struct replica_request *request;
    /* Runs on the state machine thread. */
    void (*evaluate)(struct replica_request *r, struct state *state);
    bool bulky;   /* it may take long, so other reads may overtake it */
    bool late;    /* atomic: no client waits for the result any longer */
    bool skipped; /* result: not evaluated, because it was late or the machine is stopping */
    /* If this is set and a key needs the disk, the state may fail with ERR_IO instead of waiting.
     * `evaluate` is then called again later, and must start from the beginning. */
    bool restartable;
    uint8_t restarts; /* result: how often that has happened, or MACHINE_RESTARTS_MAX */
};

/* Finds expired sessions, whose removal the leader then proposes. */
struct machine_expired {
    struct work work;
    void *owner;
    uint64_t cluster_time_ms;
    size_t count;
    char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1];
};

/* Opens kv.db as the last flush left it, for a backup. No other flush can intervene. */
struct machine_source {
    struct work work;
    uint64_t generation;
    struct backup_source *source; /* result: see backup_source_open */
    raft_index index;             /* the applied index of that state */
    int code;
    struct err err;
};

struct machine_digest { /* the digest of a state */
    struct digest rows, sessions;
};

struct machine_stats {
    raft_index applied, flushed, checkpointed;
    uint64_t flusher_cpu_us; /* 0 unless a memtable waits for its flush, and none has failed */
    bool flush_throttled;
    uint64_t write_buffer_bytes, write_buffer_rows, overflow_bytes, bulk_size, sessions, keys;
    uint32_t frozen, memtable_rows; /* memtable_rows is that of the largest memtable */
    struct machine_digest digest;   /* the digest of the state at `flushed` */
    uint64_t kv_bytes, wal_bytes, kv_free_bytes, kv_wal_space, kv_owed_bytes;
    bool catching_up;                    /* see kv_writer_catching_up */
    uint64_t shrinks, shrinks_abandoned; /* these four are as in struct kv_shrink_stats */
    uint64_t copy_bytes, copy_expected_bytes;
    struct kv_damage_stats damage;
    kv_version untrimmed;     /* see kv_writer_untrimmed */
    struct kv_data_size data; /* of kv.db and the write buffer together; see machine_count_data */
    uint64_t flushes, flush_failures;
    bool flush_failing;
    bool unwritable; /* a flush has met damage, and no further one is tried until machine_open */
};

struct machine_options {
    struct data_dir *dir;
    uint64_t generation;
    bool closed;                     /* it opens no file, and starts as machine_close leaves it */
    const struct digest *cluster_id; /* NULL if not known yet */
    struct state_options state;
    /* What is unflushed is flushed this often. While at least `steady_entries` are applied in each such period,
     * only every `steady_periods`-th has a flush. */
    uint32_t pace_ms, steady_entries, steady_periods;
    struct done_queue *done;
    struct loop *loop;
    void (*fatal)(void *, const struct err *);                       /* must not return */
    void (*flushed)(void *, raft_index index, struct digest digest); /* Called on the event loop. */
    /* Called on the event loop when the write buffer has shrunk. A node that refuses writes
     * because the buffer is full applies nothing, and would otherwise not learn of this. */
    void (*dropped)(void *, uint64_t write_buffer_bytes);
    void (*checkpointed)(void *, raft_index index); /* called on the event loop */
    /* Called on the event loop when flushes have failed repeatedly for lack of disk space, and
     * again when one succeeds. */
    void (*flush_failing)(void *, bool failing);
    void *argument;
    struct faults *faults; /* may be NULL */
};

struct machine;
/* Opens kv.<generation>.db, loads the state's image from it, and starts both threads. */
int machine_start(const struct machine_options *options, struct machine **out, struct err *err);
raft_index machine_start_applied(const struct machine *m);
uint64_t machine_start_cluster_time_ms(const struct machine *m);
/* Returns the header of the state that machine_start or machine_open has loaded. */
const struct state_header *machine_start_header(const struct machine *m);
/* Gives `auth` the users and roles of the state that machine_start or machine_open has loaded. Call it
 * once after each. */
void machine_start_auth(struct machine *m, struct auth *auth);
void machine_count_data(struct machine *m); /* see kv_writer_count_data */
/* Flushes the entries up to `index`, which have been applied, without waiting for `pace_ms`. */
void machine_flush_soon(struct machine *m, raft_index index);
/* These are kv_writer_shrink, kv_writer_shrunk and kv_writer_room. A request is lost when the machine
 * is closed. */
uint64_t machine_shrink(struct machine *m);
int machine_shrunk(struct machine *m, uint64_t request, struct err *err);
void machine_room(struct machine *m, int64_t bytes);
struct kv_restored machine_restored(const struct machine *m); /* also valid after machine_open */

/* Sets the cluster id, which the flusher writes to kv.db. Call it once. */
void machine_set_cluster(struct machine *m, struct digest cluster_id);
void machine_post_apply(struct machine *m, struct entry **entries, size_t count, void *owner,
                        void (*done)(struct work *));
void machine_post_read(struct machine *m, struct machine_read *r);
void machine_post_expired(struct machine *m, struct machine_expired *e);
/* When called from the `flushed` callback, the source holds exactly the state that was flushed.
 * Returns false, and does not call `done`, if no file is open. */
bool machine_post_source(struct machine *m, struct machine_source *s);
bool machine_post_scrub(struct machine *m, struct scrub_work *s); /* likewise */
/* Returns true if the state machine thread has been computing, rather than only waiting, since it was
 * last examined. Calls that follow each other closely return false. Event loop only. */
bool machine_computes(struct machine *m, uint64_t now_us);
/* Gets the digest of the state at `index`. Returns false unless one of the last MACHINE_DIGESTS
 * flushes ended there. Event loop only. */
bool machine_digest_at(const struct machine *m, raft_index index, struct machine_digest *out);
/* Makes a flush end at `index` and run at full speed. If that index has already been passed, a
 * flush ends immediately instead, because a flush beyond the index tells waiting callers to
 * choose another. Event loop only. */
void machine_end_at(struct machine *m, raft_index index);
/* Limits memtables to `max` rows from now on, because in the worst case a flush needs one WAL
 * page for each row. If the limit is below the usual one, the space of the WAL file is also
 * returned to the file system. For a higher one, see state_memtable_rows. Event loop only. */
void machine_rows(struct machine *m, uint32_t max);
/* Returns the options of the state, with the usual limits. */
const struct state_options *machine_state_options(const struct machine *m);
/* Passes the posted work to the state machine thread. Call it once in each loop iteration. */
void machine_hand_over(struct machine *m);

/*
 * These switch to another generation of kv.db, which is a received snapshot. machine_close waits
 * for the flush in progress, closes any connections to the current file, and then calls back.
 * machine_open opens the new file and resets the state from it. No work may be posted in
 * between. Once machine_stop has begun, neither is guaranteed to finish or to call back; the
 * next start opens the generation that raft.db names.
 */
void machine_close(struct machine *m, void (*closed)(void *), void *argument);
void machine_open(struct machine *m, uint64_t generation, void (*opened)(void *), void *argument);

/* Returns since when a read has been waiting for its page of kv.db, or UINT64_MAX. `m` may be NULL. */
uint64_t machine_disk_waits_since_us(const struct machine *m);

/* These three report zeros if `m` is NULL. */
const struct hist *machine_commit_times(const struct machine *m); /* one for each flush */
uint64_t machine_leases_expired(const struct machine *m);         /* since the start */
void machine_stats(struct machine *m, struct machine_stats *out); /* event loop only */
/* The first half of machine_stop. Posted entries are applied for up to one second, and no more
 * reads are evaluated. The `count` of each machine_apply then says how many of its entries were
 * applied. */
void machine_halt(struct machine *m);
/* Ends both threads and closes the files. A small unflushed remainder is flushed first, within a
 * time limit, so that the next start need not replay it. That flush is skipped, with a warning
 * in the node's log, if several memtables are waiting or it could dirty many pages, because
 * replaying the Raft log is then faster. */
void machine_stop(struct machine *m);

#endif
