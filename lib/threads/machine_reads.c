/*
 * The reads of the state machine thread: their queues and slices, and their waits for the disk.
 *
 *              +-------------------------------------------------------+
 *              v                                                       |
 *   posted -> queued -> evaluated -> needs a page from the disk -> the waiter has the page
 *                           |
 *                           +-> finished
 *
 * The kernel begins each read of the disk at once, so they overlap although one thread, the waiter, awaits them in turn.
 * That thread only touches the page cache. It starts at the first cold read.
 */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/threads/machine_internal.h"

enum {
    /* A slice of reads ends after MACHINE_SLICE_READS reads or MACHINE_SLICE_US. Slices are short, so
     * that the event loop answers one while the next is evaluated. After longer applies a slice may
     * last as long as they did, up to MACHINE_SLICE_MAX_US, so that reads do not starve. */
    MACHINE_SLICE_READS = 64,
    MACHINE_SLICE_US = 200,
    MACHINE_SLICE_MAX_US = 5000,
    /* Applies prefetch their keys for this long after one has needed the disk. */
    MACHINE_PREFETCH_US = 1000000,
};

struct wait {
    struct work work;
    struct machine_read *read;
    struct kv_miss miss;
};

static struct work *take_first(struct work_list *list)
{
    struct work *w = STAILQ_FIRST(list);
    if (w)
        STAILQ_REMOVE_HEAD(list, link);
    return w;
}

static struct work_list *queue_of(struct machine *m, const struct machine_read *r)
{
    return r->bulky ? &m->bulky_reads : &m->reads;
}

void machine_reads_queue(struct machine *m, struct machine_read *r)
{
    r->restarts = 0;
    STAILQ_INSERT_TAIL(queue_of(m, r), &r->work, link);
}

/* ---- the waiter ---- */

static bool waiter_batch(void *self, struct work_list *list)
{
    struct machine *m = self;
    for (struct wait *w; (w = (struct wait *)take_first(list)) != nullptr;) {
        m->waits_since_us = clock_now_us();
        /* After a failure, the next evaluation reads the page itself, and so reports the error. */
        if (!machine_is_stopped(m) && !kv_reader_await(m->reader, &w->miss))
            w->read->restarts = MACHINE_RESTARTS_MAX;
        m->waits_since_us = 0;
        pthread_mutex_lock(&m->mutex);
        STAILQ_INSERT_HEAD(&m->arrived, &w->work, link);
        if (!machine_is_stopped(m))
            worker_wake(m->machine);
        pthread_mutex_unlock(&m->mutex);
    }
    return false;
}

uint64_t machine_disk_waits_since_us(const struct machine *m)
{
    const uint64_t since_us = m ? m->waits_since_us : 0;
    return since_us > 0 ? since_us : UINT64_MAX;
}

static void wait_begin(struct machine *m, struct machine_read *r, struct kv_miss miss)
{
    const struct worker_options options = {.name = "raftkv-wait", .batch = waiter_batch, .self = m};
    if (!m->waiter && worker_start(&options, &m->waiter, nullptr) != 0) {
        r->restarts = MACHINE_RESTARTS_MAX;
        STAILQ_INSERT_HEAD(queue_of(m, r), &r->work, link);
        return;
    }
    struct wait *w = mem_dup(&(struct wait){.read = r, .miss = miss}, sizeof(*w));
    r->restarts++;
    m->waiting++;
    worker_post(m->waiter, &w->work);
}

/* Queues the reads whose pages have arrived. They go before all others, the oldest first. */
static void waits_end(struct machine *m)
{
    struct work_list arrived = STAILQ_HEAD_INITIALIZER(arrived);
    if (m->waiting == 0)
        return;
    pthread_mutex_lock(&m->mutex);
    STAILQ_CONCAT(&arrived, &m->arrived);
    pthread_mutex_unlock(&m->mutex);
    for (struct wait *w; (w = (struct wait *)take_first(&arrived)) != nullptr; m->waiting--) {
        STAILQ_INSERT_HEAD(queue_of(m, w->read), &w->read->work, link);
        mem_free(w);
    }
}

/* ---- evaluation ---- */

/* Evaluates a read, and finishes it or lets it wait for the disk. A shutdown does not wait for
 * reads, of which thousands may be queued. Late reads are skipped too, because an overload would
 * never end if they were still evaluated. */
static void run_read(struct machine *m, struct machine_read *r, struct work_list *finished)
{
    r->skipped = machine_is_stopped(m) || __atomic_load_n(&r->late, __ATOMIC_RELAXED);
    if (!r->skipped) {
        const bool yields = r->restartable && r->restarts < MACHINE_RESTARTS_MAX;
        struct kv_miss miss;
        kv_reader_watch(m->reader, yields);
        r->evaluate(r->request, m->state);
        if (kv_reader_unwatch(m->reader, &miss) && yields) {
            wait_begin(m, r, miss);
            return;
        }
    }
    STAILQ_INSERT_TAIL(finished, &r->work, link);
}

static uint64_t slice_end_us(uint64_t batch_start_us)
{
    uint64_t now_us = clock_now_us(), waited_us = now_us - batch_start_us;
    if (waited_us < MACHINE_SLICE_US)
        return now_us + MACHINE_SLICE_US;
    return now_us + (waited_us < MACHINE_SLICE_MAX_US ? waited_us : MACHINE_SLICE_MAX_US);
}

static bool can_run(const struct machine *m, const struct work_list *reads)
{
    return !STAILQ_EMPTY(reads) && m->waiting < MACHINE_WAITING_MAX;
}

static void run_slice(struct machine *m, struct work_list *reads, uint64_t batch_start_us,
                      struct work_list *finished)
{
    uint64_t end_us = can_run(m, reads) ? slice_end_us(batch_start_us) : 0;
    for (unsigned n = 1; can_run(m, reads) && n <= MACHINE_SLICE_READS; n++) {
        run_read(m, (struct machine_read *)take_first(reads), finished);
        if (clock_now_us() >= end_us)
            break;
    }
}

/* The two queues alternate in going first while reads wait for the disk, or one queue could take
 * each place that becomes free. */
bool machine_reads_run(struct machine *m, uint64_t batch_start_us, struct work_list *finished)
{
    m->bulky_last = m->waiting > 0 && !m->bulky_last;
    waits_end(m);
    run_slice(m, m->bulky_last ? &m->reads : &m->bulky_reads, batch_start_us, finished);
    run_slice(m, m->bulky_last ? &m->bulky_reads : &m->reads, batch_start_us, finished);
    if (m->waiter)
        worker_flush(m->waiter);
    return can_run(m, &m->reads) || can_run(m, &m->bulky_reads);
}

void machine_reads_drain(struct machine *m, struct work_list *finished)
{
    worker_stop(m->waiter);
    m->waiter = nullptr;
    waits_end(m);
    STAILQ_CONCAT(&m->reads, &m->bulky_reads);
    for (struct machine_read *r; (r = (struct machine_read *)take_first(&m->reads)) != nullptr;) {
        r->restarts = MACHINE_RESTARTS_MAX;
        run_read(m, r, finished);
    }
}

/* ---- the keys of applies ---- */

void machine_reads_note_cold(struct machine *m, uint64_t now_us)
{
    struct kv_miss miss;
    if (kv_reader_unwatch(m->reader, &miss))
        m->prefetch_until_us = now_us + MACHINE_PREFETCH_US;
}

static void prefetch_key(void *self, const struct command_change *change)
{
    const struct machine *m = self;
    struct row row;
    struct err err;
    switch (change->kind) {
    case COMMAND_CHANGES_KEY:
        (void)m->base.get(m->base.self, change->key, false, &row, &err);
        break;
    case COMMAND_CHANGES_ANY: break;
    }
}

/* Returns whether applying the entry reads its keys. Plain puts, and the batches that mostly
 * consist of them, do not read what they replace. */
static bool reads_its_keys(const struct entry *e)
{
    struct command c;
    return e->kind == RAFT_NORMAL && command_decode_quickly(e, &c) == 0 &&
           (c.op == COMMAND_DELETE || c.op == COMMAND_TXN || c.condition != CONDITION_NONE);
}

void machine_reads_prefetch(struct machine *m, const struct work_list *list, uint64_t now_us)
{
    const struct work *w;
    if (now_us >= m->prefetch_until_us || !m->reader || machine_is_stopped(m))
        return;
    kv_reader_watch(m->reader, true);
    STAILQ_FOREACH(w, list, link)
    {
        const struct machine_apply *a = (const struct machine_apply *)w;
        for (size_t i = 0; w->kind == MACHINE_APPLY && i < a->count; i++)
            if (reads_its_keys(a->entries[i]))
                command_changes(a->entries[i], prefetch_key, m);
    }
    machine_reads_note_cold(m, now_us);
}
