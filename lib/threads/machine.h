/*
 * The state machine thread and the flusher: the two that own the replicated state.
 *
 * The state machine applies committed entries to the overlay and serves reads. A read sees every
 * apply that was posted before it, and may see later ones: thousands of reads may wait, and nothing
 * waits behind more than a slice of them. The flusher writes frozen memtables to kv.db,
 * checkpoints, and nothing else. A flush goes round like this (each arrow is a work; the loop only
 * passes it on, so there is never more than one):
 *
 *   FREEZE      machine
 *   FLUSH       flusher: one transaction
 *   FLUSHED     machine: its reader sees the rows, then they leave the overlay
 *   CHECKPOINT  flusher
 *   REFRESH     machine: lets go of the old WAL; the log may be cut
 */
#ifndef RAFTKV_THREADS_MACHINE_H
#define RAFTKV_THREADS_MACHINE_H

#include "lib/kv/state.h"
#include "lib/replica/replica.h"
#include "lib/store/kv_store.h"
#include "lib/threads/work.h"

struct faults;

enum { MACHINE_DIGESTS = 16 };

/* ---- works of the state machine ---- */

struct machine_apply {
    struct work work;
    void *owner;
    struct entry **entries; /* released before done */
    size_t count;
    struct replica_applied_entry *results;
    uint64_t overlay_bytes;
    uint32_t frozen; /* memtables that wait for the flusher, or are with it */
    uint64_t posted_us, took_us;
};

struct machine_read {
    struct work work;
    void *owner;
    struct replica_request *request;
    void (*evaluate)(struct replica_request *r, struct state *state); /* on the machine's thread */
    bool late;    /* atomic: nobody waits for it any more */
    bool skipped; /* result: so it was, or the machine stops, and nothing was evaluated */
};

/* Sessions whose time is over, for the leader to put into the log. */
struct machine_expired {
    struct work work;
    void *owner;
    uint64_t cluster_time_ms;
    size_t count;
    char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1];
};

/* The state in the file, as the last flush left it, for a backup: no flush comes in between. */
struct machine_source {
    struct work work;
    uint64_t generation;
    struct backup_source *source; /* result: see backup_source_open */
    raft_index index;             /* of that state */
    int code;
    struct err err;
};

struct machine_digest { /* of a state */
    struct digest rows, sessions;
};

struct machine_stats {
    raft_index applied, flushed, checkpointed;
    uint64_t overlay_bytes, overlay_rows, sessions, keys;
    uint32_t frozen, memtable_rows; /* those of the largest memtable */
    struct machine_digest digest;   /* of the state at `flushed` */
    uint64_t kv_bytes, wal_bytes, kv_free_bytes, kv_wal_space, kv_owed_bytes;
    uint64_t flushes, flush_failures;
    bool flush_failing;
};

struct machine_options {
    struct data_dir *dir;
    uint64_t generation;
    const struct digest *cluster_id; /* NULL: not known yet */
    struct state_options state;
    uint32_t pace_ms; /* a flush at least so often while anything is unflushed */
    struct done_queue *done;
    struct loop *loop;
    void (*fatal)(void *, const struct err *);                       /* does not return */
    void (*flushed)(void *, raft_index index, struct digest digest); /* loop thread */
    /* The overlay shrank to that: who refuses writes because of it hears of no apply meanwhile.
     * Loop thread. */
    void (*dropped)(void *, uint64_t overlay_bytes);
    void (*checkpointed)(void *, raft_index index); /* loop thread */
    /* Flushes find no room again and again, or one has. Loop thread. */
    void (*flush_failing)(void *, bool failing);
    void *argument;
    struct faults *faults; /* NULL: none */
};

struct machine;
/* Opens kv.<generation>.db, reads what it says (the image of the state), starts both threads. */
int machine_start(const struct machine_options *options, struct machine **out, struct err *err);
raft_index machine_start_applied(const struct machine *m);
uint64_t machine_start_cluster_time_ms(const struct machine *m);
struct kv_restored machine_restored(const struct machine *m); /* also after machine_open */

void machine_set_cluster(struct machine *m,
                         struct digest cluster_id); /* once; written by the flusher */
void machine_post_apply(struct machine *m, struct entry **entries, size_t count, void *owner,
                        void (*done)(struct work *));
void machine_post_read(struct machine *m, struct machine_read *r);
void machine_post_expired(struct machine *m, struct machine_expired *e);
/* From inside `flushed`: the state is the one that was flushed. false: no file is open; `done` is not
 * called. */
bool machine_post_source(struct machine *m, struct machine_source *s);
/* The digest of the state as it was at `index`, if a flush ended there and was one of the last
 * MACHINE_DIGESTS. Loop thread. */
bool machine_digest_at(const struct machine *m, raft_index index, struct machine_digest *out);
/* Lets a flush end at `index`, and hurry. If that is behind already, one ends at once: a flush past the index
 * is what tells those who wait to choose another. Loop thread. */
void machine_end_at(struct machine *m, raft_index index);
/* A flush needs a page of the WAL for each row at worst: memtables have no more than so many rows
 * from now on, and where those are fewer than usual, the file of the WAL is given back. Loop
 * thread. */
void machine_rows(struct machine *m, uint32_t max);
void machine_hand_over(struct machine *m); /* loop, once a turn: hands over what was posted */

/* Switching to another generation (a snapshot that was received). Close: waits for the flush in
 * progress, closes all connections to the current file, then calls back. Open: opens the new one
 * and resets the state to it. Nothing may be posted in between. Once machine_stop has begun neither
 * is certain to be done or to call back: the next start opens what raft.db names. */
void machine_close(struct machine *m, void (*closed)(void *), void *argument);
void machine_open(struct machine *m, uint64_t generation, void (*opened)(void *), void *argument);

void machine_stats(struct machine *m, struct machine_stats *out); /* loop thread */
/* The first half of machine_stop: what was posted is applied, or as much of it as a second allows,
 * and nothing is read any more. An apply has the count of what was applied. */
void machine_halt(struct machine *m);
/* Both threads end and the files are closed. What little is not flushed is written first, so that
 * the next start need not replay it; but not for long, and not where several memtables wait or
 * one would change many pages: to read them from the log again takes less time. The log says so. */
void machine_stop(struct machine *m);

#endif
