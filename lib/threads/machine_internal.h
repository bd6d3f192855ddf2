/*
 * The state of the machine, shared by machine*.c only.
 *
 * - machine.c: starting, posting work, statistics and stopping (event loop)
 * - machine_flush.c: the stages of a flush, and switching to another generation (event loop)
 * - machine_reads.c: the queues of reads, and their waits for the disk (state machine thread)
 * - machine_threads.c: the other work done by the state machine thread and the flusher
 */
#ifndef RAFTKV_THREADS_MACHINE_INTERNAL_H
#define RAFTKV_THREADS_MACHINE_INTERNAL_H

#include <pthread.h>

#include "lib/threads/machine.h"

enum machine_kind {
    MACHINE_APPLY,
    MACHINE_READ,
    MACHINE_EXPIRED,
    MACHINE_END_AT,
    MACHINE_FREEZE,
    MACHINE_FLUSHED,
    MACHINE_REFRESH,
    MACHINE_CLOSE,
    MACHINE_OPEN,
};

enum flusher_kind {
    FLUSHER_FLUSH,
    FLUSHER_CLEANUP,
    FLUSHER_CHECKPOINT,
    FLUSHER_SOURCE,
    FLUSHER_SCRUB,
    FLUSHER_CLUSTER,
    FLUSHER_CLOSE,
    FLUSHER_OPEN,
    FLUSHER_LAST,
};

struct end_at {
    struct work work;
    struct machine *machine;
    raft_index index;
    uint32_t frozen; /* memtables that wait for the flusher now */
};

struct digest_point {
    raft_index index; /* 0: none */
    struct machine_digest value;
};

/* The stage of the flush, which is a single work item that passes between the threads. */
enum flush_stage {
    FLUSH_IDLE,
    FLUSH_FREEZING,
    FLUSH_WRITING,
    FLUSH_DROPPING,
    FLUSH_CHECKPOINTING,
    FLUSH_REFRESHING,
    FLUSH_CLEANING,
    FLUSH_RELEASING
};

/* The most WAL pages that the flush at shutdown may need. Beyond that, the next start replays
 * the rows from the log faster than it could recover a WAL that was not emptied in time. */
enum { MACHINE_LAST_PAGES = 16384 };

enum {
    /* A read that has restarted this often waits for the disk itself, because each restart repeats its work. */
    MACHINE_RESTARTS_MAX = 8,
    /* No read begins while this many wait for the disk, so that the device's queue has room for the log. */
    MACHINE_WAITING_MAX = 128,
};

struct machine {
    struct machine_options options;
    struct worker *machine, *flusher;

    /* Owned by the state machine thread once it runs. */
    struct state *state;
    struct kv_reader *reader;
    struct state_base base;
    struct work_list reads, bulky_reads; /* reads that wait to be evaluated */
    bool bulky_last;
    struct worker *waiter;           /* NULL until a read needs the disk */
    _Atomic uint64_t waits_since_us; /* of the waiter's present page, or 0 */
    uint32_t waiting;                /* reads that the waiter has, or that are in `arrived` */
    uint64_t prefetch_until_us;
    bool leaves; /* shutting down: no more entries are applied */

    /* Owned by the flusher once it runs. */
    struct kv_writer *writer;
    struct digest cluster_id;

    /* The image that was read from kv.db at the start or at the last switch. The flusher passes
     * it to the state machine thread. */
    struct kv_image image;
    struct buf start_auth; /* for machine_start_auth */
    uint64_t generation;

    /* Owned by the event loop. */
    struct work flush; /* the work item of the flush */
    enum flush_stage stage;
    const struct memtable *memtable; /* the one being flushed */
    raft_index memtable_last;
    struct kv_data_size data_before; /* of kv.db without that memtable */
    raft_index checkpointed;
    struct digest digest;                         /* the digest of the rows */
    struct digest sessions_digest;                /* as of the last flush, or of opening the file */
    struct digest_point digests[MACHINE_DIGESTS]; /* a ring of the last flushes' digests */
    uint32_t digests_next;
    uint64_t keys;
    int flush_code;
    struct err flush_err;
    unsigned failures;
    uint64_t said_us;           /* when a failed flush was last logged */
    uint64_t write_buffer_left; /* the size of the write buffer after FLUSHED */
    uint64_t cleanup_until_us;  /* when the next flush is due; 0 until the first step of cleanup */
    bool more_frozen;           /* another frozen memtable is waiting */
    raft_index awaited;         /* a caller waits for the flush that ends at this index */
    raft_index urgent;          /* see machine_flush_soon */
    uint32_t rows_max;          /* the row limit of a memtable; atomic */
    uint64_t sampled_us, sampled_cpu_us; /* see machine_computes */
    bool closing, open, stopped;
    uint64_t stopped_us;
    struct loop_timer *pace;
    raft_index paced_index;   /* the last entry that was applied when that timer last fired */
    uint32_t skipped_periods; /* since the last flush */
    struct work switching;
    struct work cluster, last;
    void (*switched)(void *);
    void *switched_argument;
    struct machine_stats stats;
    struct hist commit_times;

    /* Protects the fields below, which the state machine thread publishes after each batch. */
    pthread_mutex_t mutex;
    struct state_limits limits;
    size_t sessions;
    /* The waits that have ended, the newest first. The waiter adds them. */
    struct work_list arrived;
    _Atomic uint64_t leases_expired; /* needs no mutex */
};

static inline bool machine_is_stopped(const struct machine *m) /* any thread */
{
    return __atomic_load_n(&m->stopped, __ATOMIC_ACQUIRE);
}

/* machine_reads.c */
void machine_reads_queue(struct machine *m, struct machine_read *r);
/* Evaluates a slice of each queue, and returns whether more reads are ready. */
bool machine_reads_run(struct machine *m, uint64_t batch_start_us, struct work_list *finished);
/* Ends the waiter, and finishes all reads. They are skipped if the machine has stopped. */
void machine_reads_drain(struct machine *m, struct work_list *finished);
/* If applies have lately needed the disk, begins to read the keys of all applies in the list at once. */
void machine_reads_prefetch(struct machine *m, const struct work_list *list, uint64_t now_us);
/* Ends kv_reader_watch after applies, and notes whether they have needed the disk. */
void machine_reads_note_cold(struct machine *m, uint64_t now_us);

/* machine_threads.c */
/* Frees the image's sessions, which the state has copied. */
void machine_sessions_forget(struct machine *m);
int machine_auth_changes(struct machine *m, struct buf *out,
                         struct err *err); /* initialises `out` */
/* The `batch` functions of the two workers. `self` is the machine. */
bool machine_state_batch(void *self, struct work_list *list);
bool machine_flusher_batch(void *self, struct work_list *list);

/* machine_flush.c */
void machine_flush_start(struct machine *m);
/* Returns whether so much waits behind the oldest frozen memtable that its flush must not be throttled. */
bool machine_flush_lags(const struct machine *m, uint32_t frozen, uint64_t write_buffer_bytes);
void machine_flush_hurry(struct machine *m);
void machine_flush_due(void *machine); /* the callback of the timer machine.pace */

#endif
