/*
 * One thread of the load. It starts the operations that are due, as long as it has free clients,
 * and counts those that finish.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/bench/bench_internal.h"

enum {
    PAUSE_US = 10000,     /* a client's pause after a failed operation */
    AGAIN_US = 100000,    /* the same during the preload, so that the nodes can catch up */
    INSIST_US = 60000000, /* the preload stops retrying after this long without a success */
    LOOK_US = 100000,     /* interval for checking for an interruption */
    BEGIN_AT_ONCE = 64    /* requests started before checking for responses */
};

static const uint64_t WEYL = UINT64_C(0x9e3779b97f4a7c15);

/* ---- counting ---- */

/* Samples this thread's times. Without /proc, the waiting time is reported as 0. */
static struct thread_time own_time(void)
{
    struct thread_time t = {.wall = clock_now_us()};
    char line[80]; /* nanoseconds spent running, and waiting for a core */
    struct rusage u;
    getrusage(RUSAGE_THREAD, &u);
    t.ran = (uint64_t)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1000000 +
            (uint64_t)(u.ru_utime.tv_usec + u.ru_stime.tv_usec);
    FILE *file = fopen("/proc/thread-self/schedstat", "re");
    if (file && fgets(line, sizeof(line), file))
        t.waited = strtoull(line + strcspn(line, " "), nullptr, 10) / 1000;
    if (file)
        fclose(file);
    return t;
}

static bool is_measured(const struct phase *p, uint64_t at_us)
{
    return at_us >= p->from_us && at_us < p->to_us;
}

static void count(struct worker *w, uint64_t begun_us, uint64_t ended_us,
                  struct bench_stats_end *end)
{
    end->early = !is_measured(w->phase, begun_us);
    end->late = !is_measured(w->phase, ended_us);
    pthread_mutex_lock(&w->lock);
    bench_stats_second_add(&w->second, end);
    if (!end->early || !end->late)
        bench_stats_add(&w->stats, end);
    pthread_mutex_unlock(&w->lock);
    if (end->early && end->late && end->begun && end->code == 0)
        w->excluded++;
}

void worker_count(struct worker *w, uint64_t begun_us, struct bench_stats_end *end)
{
    uint64_t now_us = clock_now_us();
    end->latency_us = now_us - begun_us;
    count(w, begun_us, now_us, end);
}

/* Adds the part of a request's duration that lies within the measured period. */
static void count_under_way(struct worker *w, uint64_t begun_us, uint64_t ended_us)
{
    const struct phase *p = w->phase;
    uint64_t from_us = begun_us > p->from_us ? begun_us : p->from_us;
    uint64_t to_us = ended_us < p->to_us ? ended_us : p->to_us;
    if (to_us > from_us)
        w->under_way_us += to_us - from_us;
}

/* Free clients are used in FIFO order; otherwise a few of them would do all the work. */
static void set_free(struct worker *w, struct bench_client *c)
{
    w->idle[(w->idle_first + w->idle_count++) % w->client_count] = c;
}

static struct bench_client *take_free(struct worker *w)
{
    struct bench_client *c = w->idle[w->idle_first];
    w->idle_first = (w->idle_first + 1) % w->client_count;
    w->idle_count--;
    return c;
}

static void rest(struct worker *w, struct bench_client *c, uint64_t until_us)
{
    c->paused_until_us = until_us;
    c->next_paused = nullptr;
    *w->paused_end = c;
    w->paused_end = &c->next_paused;
}

/* The preload can write faster than the disks. A write that was certainly refused because of
 * overload or a missing leader is retried, because the measurement would otherwise find keys
 * missing. */
static bool is_to_repeat(const struct worker *w, const struct bench_stats_end *end, uint64_t now_us)
{
    return w->phase->preload && !end->unknown && now_us < w->answered_us + INSIST_US &&
           (end->code == ERR_OVERLOADED || end->code == ERR_NO_LEADER || end->code == ERR_MOVING ||
            end->code == ERR_WRONG_SHARD) &&
           !atomic_load(&w->phase->stop);
}

void worker_ended(struct worker *w, struct bench_client *c, struct bench_stats_end *end, bool pause)
{
    uint64_t now_us = c->begun_us + end->latency_us;
    if (is_to_repeat(w, end, now_us)) {
        c->again = true;
        w->again_count++;
        rest(w, c, now_us + AGAIN_US);
        return;
    }
    if (end->code == 0)
        w->answered_us = now_us;
    count(w, c->begun_us, now_us, end);
    count_under_way(w, c->begun_us, now_us);
    if (w->phase->watched && end->code == 0 && !end->early)
        atomic_fetch_add(&w->phase->written, 1);
    if (pause)
        rest(w, c, now_us + (w->phase->preload ? AGAIN_US : PAUSE_US));
    else
        set_free(w, c);
}

static void wake_rested(struct worker *w, uint64_t now_us)
{
    while (w->paused && w->paused->paused_until_us <= now_us) {
        struct bench_client *c = w->paused;
        w->paused = c->next_paused;
        if (!w->paused)
            w->paused_end = &w->paused;
        if (!c->again) {
            set_free(w, c);
            continue;
        }
        c->again = false;
        w->again_count--;
        bench_client_repeat(c);
    }
}

/* ---- starting operations ---- */

/* Claims one operation. Returns false if the operation limit has been reached. */
static bool take_one(struct phase *p)
{
    return p->count == 0 || atomic_fetch_add(&p->begun, 1) < p->count;
}

static void next_arrival(struct worker *w)
{
    struct phase *p = w->phase;
    uint64_t due_us = p->began_us + arrivals_next(&w->arrivals);
    w->due_us = due_us < p->to_us && take_one(p) ? due_us : UINT64_MAX;
    if (w->due_us != UINT64_MAX && w->due_us >= p->from_us)
        w->due++;
}

static bool begin_due(struct worker *w, uint64_t now_us)
{
    if (w->due_us > now_us)
        return false;
    uint64_t due_us = w->due_us;
    if (is_measured(w->phase, due_us) && now_us < w->phase->to_us)
        w->begun++;
    next_arrival(w);
    bench_client_begin(take_free(w), due_us);
    return true;
}

/* Starts an operation in a closed loop. Here `due_us` serves only as a flag: UINT64_MAX means
 * that the load is over. */
static bool begin_free(struct worker *w, uint64_t now_us)
{
    if (w->due_us == UINT64_MAX)
        return false;
    if (now_us >= w->phase->to_us || !take_one(w->phase)) {
        w->due_us = UINT64_MAX;
        return false;
    }
    bench_client_begin(take_free(w), now_us);
    return true;
}

static void begin_all(struct worker *w)
{
    bool open = w->phase->rate > 0;
    for (unsigned i = 0; i < BEGIN_AT_ONCE && w->idle_count > 0; i++) {
        uint64_t now_us = clock_now_us();
        if (!(open ? begin_due(w, now_us) : begin_free(w, now_us)))
            return;
    }
}

/* Counts as errors the requests that still had no free client one timeout after the measured
 * period ended. */
static void count_not_begun(struct worker *w)
{
    for (; w->due_us != UINT64_MAX; next_arrival(w)) {
        bool insert;
        struct bench_stats_end end = {
            .op = bench_workload_draw(w->phase->workload, &w->prng, &insert), .begun = false};
        count(w, w->due_us, UINT64_MAX, &end);
    }
}

/* ---- the thread ---- */

static uint64_t wait_until(const struct worker *w, uint64_t now_us)
{
    uint64_t until_us = now_us + LOOK_US;
    if (w->idle_count > 0 && w->due_us != UINT64_MAX) {
        if (w->phase->rate <= 0)
            return 0;
        until_us = w->due_us < until_us ? w->due_us : until_us;
    }
    if (w->paused && w->paused->paused_until_us < until_us)
        until_us = w->paused->paused_until_us;
    return until_us;
}

static void note_time(struct worker *w, uint64_t now_us, bool over)
{
    if (w->from.wall == 0 && now_us >= w->phase->from_us)
        w->from = own_time();
    if (w->to.wall == 0 && w->from.wall != 0 && (over || now_us >= w->phase->to_us))
        w->to = own_time();
}

/* Makes the clients available. In a closed loop, they start one by one during the ramp. */
static void put_to_work(struct worker *w)
{
    const struct phase *p = w->phase;
    uint64_t all = p->options->clients;
    for (unsigned i = 0; i < w->client_count; i++) {
        struct bench_client *c = &w->clients[i];
        if (p->rate > 0 || p->ramp_us == 0)
            set_free(w, c);
        else
            rest(w, c, p->began_us + p->ramp_us * c->number / all);
    }
}

static void run_load(struct worker *w)
{
    struct phase *p = w->phase;
    uint64_t drained_us =
        p->to_us == UINT64_MAX ? UINT64_MAX : p->to_us + (uint64_t)p->options->timeout_ms * 1000;
    put_to_work(w);
    w->due_us = 0;
    w->answered_us = p->began_us;
    if (p->rate > 0)
        next_arrival(w);
    for (;;) {
        uint64_t now_us = clock_now_us();
        bool stopped = atomic_load_explicit(&p->stop, memory_order_relaxed);
        note_time(w, now_us, stopped || w->due_us == UINT64_MAX);
        if (stopped)
            break;
        if (p->rate > 0 && now_us >= drained_us)
            count_not_begun(w);
        wake_rested(w, now_us);
        begin_all(w);
        if (w->due_us == UINT64_MAX && w->again_count == 0 && channel_pending(w->channel) == 0)
            break;
        channel_iterate(w->channel, wait_until(w, clock_now_us()));
    }
}

static void give_up(struct worker *w)
{
    bool *busy = mem_calloc(w->client_count, sizeof(*busy));
    memset(busy, true, w->client_count);
    while (w->idle_count > 0)
        busy[take_free(w) - w->clients] = false;
    for (struct bench_client *c = w->paused; c; c = c->next_paused)
        busy[c - w->clients] = false;
    for (unsigned i = 0; i < w->client_count; i++)
        if (busy[i])
            bench_client_give_up(&w->clients[i]);
    mem_free(busy);
}

static void *run_worker(void *argument)
{
    struct worker *w = argument;
    struct phase *p = w->phase;
    run_load(w);
    give_up(w);
    atomic_fetch_sub(&p->threads_writing, 1);
    watchers_finish(w);
    uint64_t now_us = clock_now_us(), last_us = atomic_load(&p->last_us);
    while (last_us < now_us && !atomic_compare_exchange_weak(&p->last_us, &last_us, now_us))
        continue;
    atomic_fetch_sub(&p->threads_running, 1);
    return nullptr;
}

/* ---- all threads ---- */

/* Returns the share of `all` that thread `number` of `threads` gets. */
static unsigned share(unsigned all, unsigned number, unsigned threads)
{
    return all / threads + (number < all % threads);
}

static int worker_start(struct worker *w, struct phase *p, unsigned number, uint32_t *client,
                        struct err *err)
{
    const struct bench_options *o = p->options;
    unsigned connections = share(o->connections, number, o->threads);
    unsigned watchers = p->watched ? share(o->watchers, number, o->threads) : 0;
    struct channel_options options = {.connections = (connections ? connections : 1) + watchers,
                                      .grpc = o->etcd,
                                      .timeout_ms = o->timeout_ms,
                                      .cluster = p->targets->cluster,
                                      .authorization = p->targets->authorization,
                                      .done = bench_client_reply};
    w->phase = p;
    w->number = number;
    w->paused_end = &w->paused;
    pthread_mutex_init(&w->lock, nullptr);
    prng_seed(&w->prng, o->seed + number * WEYL);
    keys_chooser_init(&w->chooser, p->keys, p->order);
    if (p->rate > 0)
        arrivals_init(&w->arrivals, o->arrivals, p->rate, p->ramp_us, number, o->threads,
                      o->seed ^ (number + 1) * WEYL);
    int code = channel_new(&options, &w->channel, err);
    if (code != 0)
        return code;
    w->client_count = share(o->clients, number, o->threads);
    w->clients = mem_calloc(w->client_count, sizeof(w->clients[0]));
    w->idle = mem_calloc(w->client_count, sizeof(w->idle[0]));
    for (unsigned i = 0; i < w->client_count; i++)
        bench_client_init(&w->clients[i], w, (*client)++);
    return watchers_start(w, watchers, err);
}

static void worker_release(struct worker *w)
{
    for (unsigned i = 0; i < w->client_count; i++)
        bench_client_release(&w->clients[i]);
    channel_free(w->channel);
    bench_shards_free(w->shards);
    mem_free(w->watchers);
    mem_free(w->clients);
    mem_free(w->idle);
    pthread_mutex_destroy(&w->lock);
}

static void set_times(struct phase *p)
{
    p->began_us = clock_now_us();
    p->from_us = p->preload ? UINT64_MAX : p->began_us + p->ramp_us + p->warmup_us;
    p->to_us = p->time_us > 0 ? p->from_us + p->time_us : UINT64_MAX;
}

int phase_start(struct phase *p, struct err *err)
{
    unsigned threads = p->options->threads, made = 0;
    uint32_t client = 0;
    int code = 0;
    p->threads_writing = threads;
    p->workers = mem_calloc(threads, sizeof(p->workers[0]));
    for (; code == 0 && made < threads; made++)
        code = worker_start(&p->workers[made], p, made, &client, err);
    /* The clock starts only now, because setting up many clients with large values takes a
     * second. */
    set_times(p);
    for (unsigned i = 0; code == 0 && i < threads; i++) {
        int rc = pthread_create(&p->workers[i].thread, nullptr, run_worker, &p->workers[i]);
        if (rc == 0) {
            atomic_fetch_add(&p->threads_running, 1);
            continue;
        }
        code = err_errno(err, ERR_IO, rc, "cannot start a thread");
        atomic_store(&p->stop, true);
        for (unsigned j = 0; j < i; j++)
            pthread_join(p->workers[j].thread, nullptr);
    }
    if (code != 0) {
        for (unsigned i = 0; i < made; i++)
            worker_release(&p->workers[i]);
        mem_free(p->workers);
        p->workers = nullptr;
    }
    return code;
}

void phase_collect(struct phase *p, struct bench_stats_second *second)
{
    for (unsigned i = 0; i < p->options->threads; i++) {
        struct worker *w = &p->workers[i];
        pthread_mutex_lock(&w->lock);
        bench_stats_second_merge(second, &w->second);
        memset(&w->second, 0, sizeof(w->second));
        pthread_mutex_unlock(&w->lock);
    }
}

static uint64_t busy_us(const struct thread_time *t)
{
    return t->ran + t->waited;
}

/* Keeps the busiest thread's times. All threads measure for equally long, so absolute times can
 * be compared. */
static void add_time(const struct worker *w, struct thread_time *busiest)
{
    struct thread_time t = {w->to.wall - w->from.wall, w->to.ran - w->from.ran,
                            w->to.waited - w->from.waited};
    if (w->to.wall != 0 && busy_us(&t) >= busy_us(busiest))
        *busiest = t;
}

void phase_end(struct phase *p, struct phase_sum *sum)
{
    memset(sum, 0, sizeof(*sum));
    for (unsigned i = 0; i < p->options->threads; i++) {
        struct worker *w = &p->workers[i];
        pthread_join(w->thread, nullptr);
        bench_stats_merge(&sum->stats, &w->stats);
        sum->excluded += w->excluded;
        sum->due += w->due;
        sum->begun += w->begun;
        sum->under_way_us += w->under_way_us;
        add_time(w, &sum->busiest);
        worker_release(w);
    }
    mem_free(p->workers);
    p->workers = nullptr;
}
