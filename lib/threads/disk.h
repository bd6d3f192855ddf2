/*
 * The disk thread, which is the only user of raft.db while the node runs. It takes all queued
 * writes and commits them in one transaction with one fsync. Between these batches it reads old
 * entries.
 *
 * An error in raft.db ends the process (`fatal`), because the contents of the disk are then
 * unknown until a restart reads them again. A full disk is the exception. The batch, or the
 * commit of a received snapshot, is retried until there is space. While a batch is retried, the
 * replica sees a stall.
 */
#ifndef RAFTKV_THREADS_DISK_H
#define RAFTKV_THREADS_DISK_H

#include "lib/replica/replica.h"
#include "lib/store/log/log_store.h"
#include "lib/threads/scrub_work.h"

struct faults;

/* DISK_SCRUB is a struct scrub_work. */
enum disk_kind { DISK_WRITE, DISK_READ, DISK_COMPACT, DISK_INSTALL, DISK_CLUSTER, DISK_SCRUB };

struct disk_write { /* DISK_WRITE */
    struct work work;
    void *owner;
    struct replica_write *write; /* released before the work's `done` callback runs */
    uint64_t persist;
    uint64_t batch_us; /* how long its batch took */
};

struct disk_read { /* DISK_READ */
    struct work work;
    void *owner;
    uint64_t id;
    raft_index first, last;
    uint64_t bytes_max;
    raft_index applied; /* damage up to this entry is a result, and not fatal */
    int code;           /* result */
    struct entry **entries;
    size_t count;
    struct log_damage damage; /* these two describe ERR_CORRUPT */
    struct err err;
};

struct disk_compact { /* DISK_COMPACT */
    struct work work;
    raft_index index;
    raft_term term;
    struct membership membership;
};

struct disk_install { /* DISK_INSTALL */
    struct work work;
    void *owner;
    uint64_t generation;
    struct snapshot_cut cut;
    bool kept_tail; /* result */
};

struct disk_cluster { /* DISK_CLUSTER: a member's first write in a cluster */
    struct work work;
    void *owner;
    struct log_write write;
    struct entry *entry; /* entry 1, or NULL if it will come from a leader */
};

/* Statistics of raft.db as of the last batch. Any thread may request them. */
struct disk_stats {
    struct log_store_stats log;
    uint64_t batches, entries;
    bool full; /* a batch is being retried for lack of disk space */
};

struct disk;
/* `fatal` must not return. `faults` may be NULL. */
int disk_start(struct log_store *store, struct done_queue *done,
               void (*fatal)(void *, const struct err *), void *argument, struct faults *faults,
               struct disk **out, struct err *err);
struct worker *disk_worker(struct disk *d);
/* Announces a compaction, which the caller must also post. A write that waits for disk space
 * blocks the queue, and may need the space that this compaction frees. */
void disk_want_cut(struct disk *d, const struct disk_compact *c);
/* While disk space is scarce, the WAL is kept short, and no spare segment is kept. */
void disk_scarce(struct disk *d, bool scarce);
/* The thread notes this entry for the next start within half a second. */
void disk_commit(struct disk *d, struct log_commit commit);
/* Sets the size at which a segment of the log ends. Only whole segments can be deleted. */
void disk_segment_bytes(struct disk *d, uint32_t bytes);
/* Returns when the thread last ended a sync, also in the middle of a batch. */
uint64_t disk_synced_us(const struct disk *d);
void disk_stats(struct disk *d, struct disk_stats *out); /* all zeros if `d` is NULL */
void disk_stop(struct disk *d);                          /* finishes the queued work first */

#endif
