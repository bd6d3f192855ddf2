#include "lib/threads/work.h"

#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <time.h>

#include "lib/base/mem.h"

/* ---- finished work ---- */

struct done_queue {
    pthread_mutex_t mutex;
    struct work_list list;
    struct loop_wake *wake;
};

void done_run(struct done_queue *q)
{
    struct work_list list = STAILQ_HEAD_INITIALIZER(list);
    struct work *w;
    pthread_mutex_lock(&q->mutex);
    STAILQ_CONCAT(&list, &q->list);
    pthread_mutex_unlock(&q->mutex);
    while ((w = STAILQ_FIRST(&list)) != nullptr) {
        STAILQ_REMOVE_HEAD(&list, link);
        w->done(w);
    }
}

static void done_woken(void *argument)
{
    done_run(argument);
}

int done_queue_new(struct loop *l, struct done_queue **out, struct err *err)
{
    struct done_queue *q = mem_zalloc(sizeof(*q));
    pthread_mutex_init(&q->mutex, nullptr);
    STAILQ_INIT(&q->list);
    q->wake = loop_wake_new(l, done_woken, q);
    if (!q->wake) {
        mem_free(q);
        return err_set(err, ERR_INTERNAL, "cannot create a wake-up handle for the event loop");
    }
    *out = q;
    return 0;
}

void done_queue_free(struct done_queue *q)
{
    if (!q)
        return;
    done_run(q);
    loop_wake_free(q->wake);
    pthread_mutex_destroy(&q->mutex);
    mem_free(q);
}

void done_post(struct done_queue *q, struct work_list *finished)
{
    if (STAILQ_EMPTY(finished))
        return;
    pthread_mutex_lock(&q->mutex);
    bool was_empty = STAILQ_EMPTY(&q->list);
    STAILQ_CONCAT(&q->list, finished);
    pthread_mutex_unlock(&q->mutex);
    if (was_empty)
        loop_wake_send(q->wake);
}

void done_post_one(struct done_queue *q, struct work *w)
{
    struct work_list one = STAILQ_HEAD_INITIALIZER(one);
    STAILQ_INSERT_TAIL(&one, w, link);
    done_post(q, &one);
}

/* ---- workers ---- */

struct worker {
    struct worker_options options;
    pthread_t thread;
    pthread_mutex_t mutex;
    pthread_cond_t more;
    struct work_list queue;
    bool woken, stopping, ended;
    pthread_cond_t end;
    struct work_list posted; /* posted but not yet flushed; used only by the event loop */
};

static struct timespec from_now(uint64_t us)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += (time_t)(us / 1000000);
    until.tv_nsec += (long)(us % 1000000) * 1000;
    if (until.tv_nsec >= 1000000000) {
        until.tv_sec++;
        until.tv_nsec -= 1000000000;
    }
    return until;
}

/* Returns false if the idle timeout expired. */
static bool wait_for_more(struct worker *w)
{
    if (w->options.idle_us == 0)
        return pthread_cond_wait(&w->more, &w->mutex) == 0;
    struct timespec until = from_now(w->options.idle_us);
    return pthread_cond_timedwait(&w->more, &w->mutex, &until) == 0;
}

static void *worker_main(void *argument)
{
    struct worker *w = argument;
    bool again = false;
    for (;;) {
        struct work_list list = STAILQ_HEAD_INITIALIZER(list);
        pthread_mutex_lock(&w->mutex);
        while (STAILQ_EMPTY(&w->queue) && !w->stopping && !w->woken && !again)
            again = !wait_for_more(w);
        w->woken = false;
        STAILQ_CONCAT(&list, &w->queue);
        bool stop = w->stopping;
        pthread_mutex_unlock(&w->mutex);
        if (STAILQ_EMPTY(&list) && stop)
            break;
        again = w->options.batch(w->options.self, &list);
    }
    pthread_mutex_lock(&w->mutex);
    w->ended = true;
    pthread_mutex_unlock(&w->mutex);
    pthread_cond_signal(&w->end);
    return nullptr;
}

int worker_start(const struct worker_options *options, struct worker **out, struct err *err)
{
    struct worker *w = mem_zalloc(sizeof(*w));
    pthread_condattr_t monotonic;
    sigset_t all, before;
    w->options = *options;
    pthread_mutex_init(&w->mutex, nullptr);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&w->more, &monotonic);
    pthread_cond_init(&w->end, &monotonic);
    pthread_condattr_destroy(&monotonic);
    STAILQ_INIT(&w->queue);
    STAILQ_INIT(&w->posted);
    sigfillset(&all); /* only the event loop handles signals */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int failed = pthread_create(&w->thread, nullptr, worker_main, w);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (failed) {
        mem_free(w);
        return err_errno(err, ERR_INTERNAL, failed, "thread %s could not be started",
                         options->name);
    }
    pthread_setname_np(w->thread, options->name);
    *out = w;
    return 0;
}

void worker_post(struct worker *w, struct work *work)
{
    STAILQ_INSERT_TAIL(&w->posted, work, link);
}

void worker_flush(struct worker *w)
{
    if (STAILQ_EMPTY(&w->posted))
        return;
    pthread_mutex_lock(&w->mutex);
    STAILQ_CONCAT(&w->queue, &w->posted);
    pthread_mutex_unlock(&w->mutex);
    pthread_cond_signal(&w->more);
}

void worker_wake(struct worker *w)
{
    pthread_mutex_lock(&w->mutex);
    w->woken = true;
    pthread_mutex_unlock(&w->mutex);
    pthread_cond_signal(&w->more);
}

static void ask_to_end(struct worker *w)
{
    worker_flush(w);
    pthread_mutex_lock(&w->mutex);
    w->stopping = true;
    pthread_mutex_unlock(&w->mutex);
    pthread_cond_signal(&w->more);
}

uint64_t worker_cpu_us(const struct worker *w)
{
    struct timespec used;
    clockid_t id;
    if (pthread_getcpuclockid(w->thread, &id) != 0 || clock_gettime(id, &used) != 0)
        return 0;
    return (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}

bool worker_finish(struct worker *w, uint64_t timeout_us)
{
    struct timespec until = from_now(timeout_us);
    ask_to_end(w);
    pthread_mutex_lock(&w->mutex);
    while (!w->ended && pthread_cond_timedwait(&w->end, &w->mutex, &until) == 0) {
    }
    bool ended = w->ended;
    pthread_mutex_unlock(&w->mutex);
    return ended;
}

void worker_stop(struct worker *w)
{
    if (!w)
        return;
    ask_to_end(w);
    pthread_join(w->thread, nullptr);
    pthread_mutex_destroy(&w->mutex);
    pthread_cond_destroy(&w->more);
    pthread_cond_destroy(&w->end);
    mem_free(w);
}
