/*
 * Puts a cluster under load and measures throughput, latency and errors.
 *
 * In a closed loop, a client sends its next request as soon as it has the previous response and
 * its thread is free. Latency is measured from then until the response is complete. It does not
 * include the time that a client waits for its thread; the average number of requests in flight
 * shows that.
 *
 * In an open loop (`rate` is set), each request has a scheduled start time, and its latency is
 * measured from that time even if the request had to wait for a free client or for its thread.
 * This avoids coordinated omission.
 *
 * Every operation that starts in the measured period is counted as answered (with a latency), as
 * an error (a failed read, or a write that was certainly not applied), or as unknown (a write
 * that may have been applied). Throughput counts the operations that were answered in that
 * period, whenever they started, because a backlog is served first.
 *
 * Call bench_execute from the main thread, one at a time per process, because it takes over
 * SIGINT and SIGTERM.
 */
#ifndef RAFTKV_BENCH_BENCH_H
#define RAFTKV_BENCH_BENCH_H

#include <stdio.h>

#include "lib/bench/arrivals.h"
#include "lib/bench/keys.h"
#include "lib/bench/stats.h"
#include "lib/bench/workload.h"

enum {
    BENCH_THREADS_MAX = 64,
    BENCH_CLIENTS_MAX = 20000,
    BENCH_LOCKS_MAX = 100000, /* keys of the workload lock */
    BENCH_STAMP_BYTES = 24,   /* leading bytes that make each value unique */
    BENCH_TEXT_BYTES = 256,
};

struct bench_progress {
    const char *phase; /* "preload", "ramp", "warm-up", "measured", "last answers" */
    double elapsed_s;
    uint64_t answered, failed, unknown; /* totals since the load began, over all phases */
    double answered_a_s;                /* answered_a_s and p99_us cover the last second */
    uint64_t p99_us;
};

struct bench_options {
    const char *endpoints;    /* comma-separated URLs; NULL: start local nodes */
    uint32_t local;           /* number of local nodes */
    const char *node_program; /* path of raftkv-node, for local nodes */
    /* The variables that configure the local nodes, for the reports; may be NULL. */
    const char *node_variables;
    bool etcd;               /* speak etcd's gRPC API instead of HTTP */
    bool leader_only;        /* send all requests to the leader instead of spreading them */
    const char *consistency; /* read consistency; NULL: the node's default */
    struct bench_workload workload;
    struct keys_options keys;
    bool keys_must_be_new; /* refuse to begin if the cluster has a key in their range */
    bool erases_keys; /* delete that range afterwards; needs `keys_must_be_new` and `endpoints` */
    uint32_t preload_clients;      /* 0: the clients of the load */
    uint64_t preload;              /* number of keys to write before the measurement */
    uint32_t value_min, value_max; /* bytes */
    uint32_t scan_max;             /* a scan requests between 1 and this many items */
    uint32_t clients, connections, threads;
    uint32_t watchers; /* streams that follow the key prefix; 0 unless the workload is watched */
    double rate;       /* total operations per second; 0: closed loop */
    enum arrivals_kind arrivals;
    uint64_t ramp_ms, warmup_ms, time_ms; /* time_ms 0: run until `count` is reached */
    uint64_t count;                       /* operation limit, including the warm-up; 0: none */
    uint32_t timeout_ms;                  /* per request */
    uint64_t seed;
    /* path of the history file, or NULL */
    const char *history;
    /* Called once per second; may be NULL. */
    void (*show)(void *argument, const struct bench_progress *p);
    void *argument;
};

struct bench_report {
    struct bench_stats stats;     /* the measured period, summed over all threads */
    struct bench_stats_row *rows; /* one per second since the load began */
    size_t row_count;
    uint64_t measured_us; /* length of the measured period */
    uint64_t excluded;    /* operations answered during ramp and warm-up */
    uint64_t preloaded, preload_us, preload_failed;
    double thread_cpu;    /* fraction of a core that the busiest thread used while measuring */
    double thread_waited; /* fraction of that time in which it was runnable but had no core */
    bool limited_by_us;   /* the load generator was the bottleneck; see bench_is_limit */
    double under_way;     /* closed loop: average number of requests in flight */
    bool rate_missed;     /* open loop: under 99 % of the due requests started in time */
    uint64_t due, begun;  /* open loop: requests due, and started, in the measured period */
    bool keys_missed;     /* most operations that expect a key found none; see bench_missed_keys */
    uint32_t nodes;       /* members of the cluster; 0: unknown */
    bool interrupted;
    char why[BENCH_TEXT_BYTES];    /* why the load ended early, or "" */
    char tls_note[ERR_TEXT_BYTES]; /* why the first TLS handshake that failed did so, or "" */
};

/* An error, such as ERR_UNREACHABLE or ERR_NO_LEADER, means that there is no result. The report
 * must be released in either case. */
int bench_execute(const struct bench_options *options, struct bench_report *report,
                  struct err *err);
void bench_report_release(struct bench_report *r);

/*
 * Returns true if the load generator, not the cluster, limited the result: its busiest thread was
 * saturated, or often waited for a core. In an open loop that sustained its rate, waiting for a
 * core does not count, because the cluster still received the requested load.
 */
bool bench_is_limit(const struct bench_report *r, bool open_loop);
/* Returns true if most reads and deletes found no key, unless that is the nature of the workload:
 * one that both creates and deletes keys, or that reads its inserts before they are applied. */
bool bench_missed_keys(const struct bench_options *o, const struct bench_stats *s);
/* Returns true if the busiest thread waited for a core for long enough to inflate the latencies. */
bool bench_lacked_cores(const struct bench_report *r);
/* Returns true if the busiest thread had no idle time, and ran for longer than it waited. */
bool bench_needs_threads(const struct bench_report *r);

#endif
