/* The phases of a measurement, from starting the nodes to the last answer; see bench.h. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/base/text_file.h"
#include "lib/bench/bench_internal.h"

enum {
    FORM_MS = 30000,
    STOP_MS = 10000,
    TICK_US = 50000, /* interval for checking whether the threads have finished */
    SECOND_US = 1000000,
};

/* A thread is saturated if it runs or waits for a core for this fraction of the time. */
static const double LIMITED = 0.9;
/* Waiting for a core for this fraction of the time inflates the latencies. */
static const double WAITED = 0.1;
/* The rate was sustained if this fraction of the due requests started in time. */
static const double KEPT_RATE = 0.99;

struct bench {
    const struct bench_options *options;
    struct bench_report *report;
    struct fleet fleet;
    char dir[BENCH_TEXT_BYTES]; /* directory of the local nodes, or "" */
    struct targets targets;
    struct keys keys;
    struct recorder recorder;
    bool recording;
    uint64_t answered, failed, unknown; /* running totals for the progress line */
};

/* ---- local nodes ---- */

static int start_nodes(struct bench *b, struct err *err)
{
    int code = fleet_start(&b->fleet, b->options->local, err);
    if (code != 0 || fleet_await_ready(&b->fleet, nullptr, FORM_MS))
        return code;
    if (b->fleet.interrupted)
        return err_set(err, ERR_UNREACHABLE, "interrupted");
    return err_set(err, ERR_UNREACHABLE, "%s%sthe nodes did not form a cluster within %d s",
                   b->fleet.why, b->fleet.why[0] ? ": " : "", FORM_MS / 1000);
}

static void stop_nodes(struct bench *b)
{
    for (unsigned i = 0; i < b->fleet.count; i++)
        if (b->fleet.members[i].pid != 0)
            /* all at once, so that none waits for a successor */
            kill(b->fleet.members[i].pid, SIGTERM);
    for (unsigned i = 0; i < b->fleet.count; i++)
        fleet_member_end(&b->fleet, &b->fleet.members[i], SIGTERM, STOP_MS);
}

/* ---- starting ---- */

static int find_targets(struct bench *b, struct err *err)
{
    const struct bench_options *o = b->options;
    struct buf urls;
    buf_init(&urls, (size_t)FLEET_NODES_MAX * (LIMIT_URL_BYTES + 1));
    if (o->endpoints)
        return targets_find(&b->targets, o->endpoints, o, &b->keys, &b->fleet, err);
    fleet_urls(&b->fleet, 0, true, &urls);
    int code = targets_find(&b->targets, (const char *)urls.data, o, &b->keys, &b->fleet, err);
    buf_release(&urls);
    return code;
}

static int open_history(struct bench *b, struct err *err)
{
    int code = recorder_open(&b->recorder, b->options->history, err);
    b->recording = code == 0;
    b->recorder.give_up = fleet_interrupted;
    b->recorder.argument = &b->fleet;
    return code;
}

/* Prepares the keys, the cluster and the history. If the history is a pipe, it is opened before
 * fleet_init blocks the signals, because opening it waits for a reader. A regular file is truncated
 * only after the cluster has been found. */
static int begin(struct bench *b, struct err *err)
{
    const struct bench_options *o = b->options;
    int code = keys_init(&b->keys, &o->keys, err);
    if (code == 0 && o->history && text_file_is_pipe(o->history))
        code = open_history(b, err);
    if (code == 0 && !o->endpoints)
        code = temp_dir_make(nullptr, "raftkv-bench-", b->dir, sizeof(b->dir), err);
    if (code != 0)
        return code;
    code = fleet_init(&b->fleet, o->node_program, b->dir, o->endpoints,
                      o->etcd ? CLIENT_ETCD : CLIENT_HTTP, err);
    if (code == 0 && !o->endpoints)
        code = start_nodes(b, err);
    if (code == 0)
        code = find_targets(b, err);
    if (code == 0 && o->history && !b->recording)
        code = open_history(b, err);
    if (b->recording)
        recorder_begin(&b->recorder);
    return code;
}

/* ---- statistics per second ---- */

static const char *phase_name(const struct phase *p, uint64_t from_us)
{
    if (p->preload)
        return "preload";
    if (from_us < p->began_us + p->ramp_us)
        return "ramp";
    if (from_us < p->from_us)
        return "warm-up";
    return from_us < p->to_us ? "measured" : "last answers";
}

static void add_row(struct bench_report *r, const struct bench_stats_row *row)
{
    if ((r->row_count & (r->row_count - 1)) == 0)
        r->rows = mem_realloc(r->rows, (r->row_count ? 2 * r->row_count : 1) * sizeof(*row));
    r->rows[r->row_count++] = *row;
}

/* Makes a row of the operations that ended between the two times, and shows the progress. */
static void end_second(struct bench *b, struct phase *p, uint64_t from_us, uint64_t to_us)
{
    struct bench_stats_second *second = mem_zalloc(sizeof(*second));
    struct bench_stats_row row = {.from_s = (double)(from_us - p->began_us) / 1e6,
                                  .seconds = (double)(to_us - from_us) / 1e6,
                                  .phase = phase_name(p, from_us)};
    phase_collect(p, second);
    bench_stats_second_row(second, &row);
    mem_free(second);
    b->answered += row.answered;
    b->failed += row.errors;
    b->unknown += row.unknown;
    if (!p->preload)
        add_row(b->report, &row);
    struct bench_progress progress = {.phase = row.phase,
                                      .elapsed_s = row.from_s + row.seconds,
                                      .answered = b->answered,
                                      .failed = b->failed,
                                      .unknown = b->unknown,
                                      .answered_a_s =
                                          row.seconds > 0 ? (double)row.answered / row.seconds : 0,
                                      .p99_us = row.p99_us};
    if (b->options->show)
        b->options->show(b->options->argument, &progress);
}

/* Collects a row every second until all threads have finished. */
static void watch(struct bench *b, struct phase *p)
{
    uint64_t row_us = p->began_us;
    while (atomic_load(&p->threads_running) > 0) {
        uint64_t now_us = clock_now_us(), next_us = row_us + SECOND_US;
        uint64_t wait_us = next_us > now_us ? next_us - now_us : 0;
        if (wait_us > TICK_US)
            wait_us = TICK_US;
        if (!fleet_wait(&b->fleet, (uint32_t)((wait_us + 999) / 1000)) || b->recorder.error)
            atomic_store(&p->stop, true);
        now_us = clock_now_us();
        if (now_us >= next_us && atomic_load(&p->threads_running) > 0) {
            end_second(b, p, row_us, now_us);
            row_us = now_us;
        }
    }
    uint64_t last_us = atomic_load(&p->last_us);
    if (last_us > row_us)
        end_second(b, p, row_us, last_us);
}

static int run_phase(struct bench *b, struct phase *p, struct phase_sum *sum, struct err *err)
{
    p->targets = &b->targets;
    p->keys = &b->keys;
    p->recorder = b->recording ? &b->recorder : nullptr;
    p->watched = p->workload->watched;
    p->mark = (uint32_t)random_id();
    p->dialect = b->options->etcd ? &dialect_etcd : &dialect_raftkv;
    p->coordinates = bench_workload_coordinates(p->workload);
    atomic_store(&b->keys.next, 0);
    int code = phase_start(p, err);
    if (code != 0)
        return code;
    watch(b, p);
    phase_end(p, sum);
    return 0;
}

/* ---- the phases ---- */

static int preload(struct bench *b, struct err *err)
{
    struct bench_options o = *b->options;
    if (o.preload_clients > 0 && o.connections == o.clients)
        o.connections = o.preload_clients;
    o.clients = o.preload_clients > 0 ? o.preload_clients : o.clients;
    struct phase p = {.options = &o,
                      .workload = bench_workload_find("put"),
                      .order = KEYS_SEQUENTIAL,
                      .count = o.preload,
                      .preload = true};
    struct phase_sum *sum = mem_alloc(sizeof(*sum));
    if (o.preload == 0) {
        mem_free(sum);
        return 0;
    }
    int code = run_phase(b, &p, sum, err);
    if (code == 0) {
        b->report->preloaded = sum->excluded;
        b->report->preload_us = atomic_load(&p.last_us) - p.began_us;
        b->report->preload_failed = b->failed + b->unknown;
    }
    mem_free(sum);
    return code;
}

/* Returns the end of the measured period. A requested duration counts in full, even if an open
 * loop has no request due near its end. A measurement that is ended by --count or interrupted
 * ends with its last answer. */
static uint64_t measured_until_us(struct phase *p)
{
    uint64_t last_us = atomic_load(&p->last_us);
    bool counted_out = p->count > 0 && atomic_load(&p->begun) >= p->count;
    if (p->to_us < last_us || (p->to_us != UINT64_MAX && !counted_out && !atomic_load(&p->stop)))
        return p->to_us;
    return last_us;
}

static double part(uint64_t us, uint64_t of_us)
{
    return of_us > 0 ? (double)us / (double)of_us : 0;
}

bool bench_lacked_cores(const struct bench_report *r)
{
    return r->thread_waited >= WAITED;
}

bool bench_needs_threads(const struct bench_report *r)
{
    return r->thread_cpu + r->thread_waited >= LIMITED && r->thread_cpu >= r->thread_waited;
}

bool bench_is_limit(const struct bench_report *r, bool open_loop)
{
    if (open_loop && !r->rate_missed)
        return r->thread_cpu >= LIMITED;
    return r->thread_cpu + r->thread_waited >= LIMITED || bench_lacked_cores(r);
}

bool bench_missed_keys(const struct bench_options *o, const struct bench_stats *s)
{
    const struct bench_workload *w = &o->workload;
    uint64_t absent = 0, answered = 0;
    if ((w->ratio[BENCH_DELETE] > 0 && bench_workload_creates_keys(w)) ||
        (w->inserts > 0 && o->preload >= o->keys.count))
        return false;
    for (unsigned op = BENCH_GET; op < BENCH_MIXED_OPS; op++) {
        absent += s->ops[op].absent;
        answered += s->ops[op].latency.count;
    }
    return absent > answered / 2;
}

static void sum_up(struct bench *b, struct phase *p, const struct phase_sum *sum)
{
    struct bench_report *r = b->report;
    uint64_t end_us = measured_until_us(p);
    r->stats = sum->stats;
    r->excluded = sum->excluded;
    r->measured_us = end_us > p->from_us ? end_us - p->from_us : 0;
    r->thread_cpu = part(sum->busiest.ran, sum->busiest.wall);
    r->thread_waited = part(sum->busiest.waited, sum->busiest.wall);
    r->under_way = p->rate > 0 ? 0 : part(sum->under_way_us, r->measured_us);
    r->due = sum->due;
    r->begun = sum->begun;
    r->rate_missed = p->rate > 0 && (double)r->begun < KEPT_RATE * (double)r->due;
    r->keys_missed = bench_missed_keys(b->options, &r->stats);
    r->limited_by_us = bench_is_limit(r, p->rate > 0);
}

static int measure(struct bench *b, struct err *err)
{
    const struct bench_options *o = b->options;
    struct phase p = {.options = o,
                      .workload = &o->workload,
                      .order = o->keys.order,
                      .rate = o->rate,
                      .count = o->count,
                      .ramp_us = o->ramp_ms * 1000,
                      .warmup_us = o->warmup_ms * 1000,
                      .time_us = o->time_ms * 1000};
    struct phase_sum *sum = mem_alloc(sizeof(*sum));
    if (o->workload.ratio[BENCH_LOCK] > 0)
        p.locks = mem_calloc(b->keys.options.count, sizeof(*p.locks));
    int code = run_phase(b, &p, sum, err);
    if (code == 0)
        sum_up(b, &p, sum);
    mem_free(p.locks);
    mem_free(sum);
    return code;
}

/* Deletes the keys of the run. Keys that remain would change what the next run measures, so a
 * failure ends the load early. */
static void erase_keys(struct bench *b)
{
    struct err err;
    if (own_keys_erase(b->options, &b->keys, &err) != 0)
        snprintf(b->report->why, sizeof(b->report->why),
                 "cannot delete the keys of the run under %.60s: %.140s", b->options->keys.prefix,
                 err.text);
}

int bench_execute(const struct bench_options *options, struct bench_report *report, struct err *err)
{
    struct bench *b = mem_zalloc(sizeof(*b));
    memset(report, 0, sizeof(*report));
    b->options = options;
    b->report = report;
    sighandler_t on_pipe = signal(SIGPIPE, SIG_IGN); /* the reader of a history pipe may exit */
    int code = begin(b, err);
    bool begun = code == 0;
    if (code == 0)
        code = preload(b, err);
    if (code == 0 && !b->fleet.interrupted && !b->fleet.failed)
        code = measure(b, err);
    report->interrupted = b->fleet.interrupted;
    memcpy(report->tls_note, b->targets.tls_note, sizeof(report->tls_note));
    snprintf(report->why, sizeof(report->why), "%s",
             b->fleet.interrupted ? "interrupted" : b->fleet.why);
    report->nodes = options->local > 0 ? options->local : b->targets.members;
    if (begun && options->erases_keys)
        erase_keys(b);
    if (b->recording && recorder_close(&b->recorder, begun && code == 0 ? err : nullptr) != 0 &&
        code == 0)
        code = ERR_IO;
    stats_release(&b->recorder.stats);
    if (b->fleet.dir) {
        stop_nodes(b);
        fleet_release(&b->fleet);
    }
    if (b->dir[0])
        temp_dir_erase(b->dir, nullptr);
    keys_release(&b->keys);
    mem_free(b);
    signal(SIGPIPE, on_pipe);
    return code;
}

void bench_report_release(struct bench_report *r)
{
    mem_free(r->rows);
}
