/*
 * Work queues between the event loop and its worker threads. The rest of this layer consists of
 * the disk thread, the state machine thread with its flusher, and fault injection. None of it
 * depends on `struct node` or on the form of a client request.
 *
 * A worker takes all queued work items at once, which is what enables group commit. Finished
 * items return through a queue of the event loop, in the order in which they finished.
 *
 *   loop     worker_post … worker_flush -> the worker's queue
 *   worker   batch(), done_post         -> the loop's queue
 *   loop     work->done()
 *
 * The queues are unbounded, because the replica has already admitted their contents against its
 * limits.
 */
#ifndef RAFTKV_THREADS_WORK_H
#define RAFTKV_THREADS_WORK_H

#include <sys/queue.h>

#include "lib/base/err.h"
#include "lib/net/loop.h"

struct work {
    STAILQ_ENTRY(work) link;
    int kind;                    /* its meaning depends on the worker */
    void (*done)(struct work *); /* runs on the event loop, and returns the item to its owner */
};
STAILQ_HEAD(work_list, work);

struct done_queue;
int done_queue_new(struct loop *l, struct done_queue **out, struct err *err);
void done_queue_free(struct done_queue *q); /* first runs the remaining callbacks */
/* Moves the whole list to the queue and leaves it empty. Any thread may call this. */
void done_post(struct done_queue *q, struct work_list *finished);
void done_post_one(struct done_queue *q, struct work *w);
void done_run(struct done_queue *q); /* event loop: runs the queued callbacks */

struct worker;
struct worker_options {
    const char *name; /* the name of the thread */
    /* Runs on the worker's thread. It processes all of `list` and posts each item to the done
     * queue. If it returns true, it is called again even if no work arrives, so `list` may be
     * empty. */
    bool (*batch)(void *self, struct work_list *list);
    void *self;
    uint64_t idle_us; /* if not 0, `batch` is also called after this long without work */
};
int worker_start(const struct worker_options *options, struct worker **out, struct err *err);
/* Queues an item, which the worker sees at the next worker_flush. Only one thread may call these two, normally the event loop. */
void worker_post(struct worker *w, struct work *work);
void worker_flush(struct worker *w); /* once in each iteration */
/* Makes the worker call `batch` even if no work is queued. Any thread may call this. */
void worker_wake(struct worker *w);
/* Returns the processor time that the worker's thread has used, or 0 if it has ended. */
uint64_t worker_cpu_us(const struct worker *w);
/* Tells the worker to finish its queue and end, and waits for that. Returns false on timeout.
 * The caller must still call worker_stop. */
bool worker_finish(struct worker *w, uint64_t timeout_us);
/* Flushes the posted items, lets the worker finish its queue, joins the thread, and frees the
 * worker. */
void worker_stop(struct worker *w);

#endif
