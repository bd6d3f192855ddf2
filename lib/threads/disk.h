/*
 * The disk thread: the only user of raft.db once the node runs. Takes all that queued up meanwhile,
 * writes it in one transaction with one fsync, reads old entries between the batches.
 *
 * An error of raft.db ends the process (fatal): what is on disk is then unknown, and only reading
 * everything again at a start can tell. A full disk is the exception: the batch, or the commit
 * point of a received snapshot, is tried again until there is room; of a batch the replica sees the
 * stall meanwhile.
 */
#ifndef RAFTKV_THREADS_DISK_H
#define RAFTKV_THREADS_DISK_H

#include "lib/replica/replica.h"
#include "lib/store/log_store.h"
#include "lib/threads/work.h"

struct faults;

enum disk_kind { DISK_WRITE, DISK_READ, DISK_COMPACT, DISK_INSTALL, DISK_CLUSTER };

struct disk_write { /* DISK_WRITE; made by disk_post_write */
    struct work work;
    void *owner;
    struct replica_write *write; /* released before done */
    uint64_t persist;
    uint64_t batch_us; /* how long its batch took */
};

struct disk_read { /* DISK_READ */
    struct work work;
    void *owner;
    uint64_t id;
    raft_index first, last;
    uint64_t bytes_max;
    int code; /* result */
    struct entry **entries;
    size_t count;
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

struct disk_cluster { /* DISK_CLUSTER: the first write of a member's life in a cluster */
    struct work work;
    void *owner;
    struct log_write write;
    struct entry *entry; /* entry 1, or NULL when it will come from a leader */
};

/* Figures of raft.db as of the last batch; any thread. */
struct disk_stats {
    struct log_store_stats log;
    uint64_t batches, entries;
    bool full; /* a batch is being tried again: no room */
};

struct disk;
/* `fatal` does not return; `faults` may be NULL. */
int disk_start(struct log_store *store, struct done_queue *done,
               void (*fatal)(void *, const struct err *), void *argument, struct faults *faults,
               struct disk **out, struct err *err);
struct worker *disk_worker(struct disk *d);
/* Besides posting it: a write that waits for room stands in its way, and may need what it gives. */
void disk_want_cut(struct disk *d, const struct disk_compact *c);
/* While room is scarce, the log's is given back without rests for the sake of writes. */
void disk_scarce(struct disk *d, bool scarce);
void disk_stats(struct disk *d, struct disk_stats *out);
void disk_stop(struct disk *d); /* finishes what is queued */

#endif
