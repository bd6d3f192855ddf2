/*
 * The inside of the machine, shared by machine*.c only.
 *
 * - machine.c: start, posting, figures, stop (loop thread)
 * - machine_flush.c: the flush that travels from thread to thread; another generation (loop thread)
 * - machine_threads.c: what the state machine's and the flusher's threads do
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
    FLUSHER_CHECKPOINT,
    FLUSHER_SOURCE,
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

/* Where the flush is; it is one work that travels. */
enum flush_stage {
    FLUSH_IDLE,
    FLUSH_FREEZING,
    FLUSH_WRITING,
    FLUSH_DROPPING,
    FLUSH_CHECKPOINTING,
    FLUSH_REFRESHING
};

/* Pages of the WAL that the flush at a stop may need: a start replays more rows sooner than it reads
 * a WAL that was not emptied in time. */
enum { MACHINE_LAST_PAGES = 16384 };

struct machine {
    struct machine_options options;
    struct worker *machine, *flusher;

    /* state machine thread, once it runs */
    struct state *state;
    struct kv_reader *reader;
    struct state_base base;
    struct work_list reads; /* that wait */
    bool leaves;            /* at a stop: nothing more is applied */

    /* flusher thread, once it runs */
    struct kv_writer *writer;
    struct digest cluster_id;

    /* what the file said at the start, or at the last switch (handed from flusher to machine) */
    struct kv_image image;
    uint64_t generation;

    /* loop thread */
    struct work flush; /* the travelling work */
    enum flush_stage stage;
    const struct memtable *memtable; /* being flushed */
    raft_index memtable_last;
    raft_index checkpointed;
    struct digest digest;                         /* of the rows */
    struct digest sessions_digest;                /* as the state was opened, or flushed last */
    struct digest_point digests[MACHINE_DIGESTS]; /* where the last flushes ended; a ring */
    uint32_t digests_next;
    uint64_t keys;
    int flush_code;
    struct err flush_err;
    unsigned failures;
    uint64_t said_us;      /* in the log */
    uint64_t overlay_left; /* at FLUSHED */
    bool more_frozen;      /* at REFRESH or apply: another one waits */
    raft_index awaited;    /* somebody waits for the flush that ends here */
    uint32_t rows_max;     /* of a memtable; atomic */
    bool closing, open, stopped;
    uint64_t stopped_us;
    struct loop_timer *pace;
    struct work switching;
    struct work cluster, last;
    void (*switched)(void *);
    void *switched_argument;
    struct machine_stats stats;

    pthread_mutex_t mutex; /* what the machine's thread tells in between */
    struct state_limits limits;
    size_t sessions;
};

/* machine_threads.c */
void machine_sessions_forget(struct machine *m); /* those of the image: the state has its own */
/* struct worker_options.batch, with the machine as self */
bool machine_state_batch(void *self, struct work_list *list);
bool machine_flusher_batch(void *self, struct work_list *list);

/* machine_flush.c */
void machine_flush_start(struct machine *m);
void machine_flush_hurry(struct machine *m);
void machine_flush_due(void *machine); /* struct machine.pace */

#endif
