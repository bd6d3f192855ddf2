/*
 * Runs a cluster of real processes under load and faults, and then reports whether the history
 * is linearizable, whether the workload's invariant held, whether the replicas agree, and how
 * available the cluster was.
 *
 * A process can execute only one run at a time, because a run takes over SIGINT and SIGTERM. The
 * nodes never outlive the calling thread.
 */
#ifndef RAFTKV_RUN_RUN_H
#define RAFTKV_RUN_RUN_H

#include <stdio.h>

#include "lib/check/run/fault/fault.h"
#include "lib/check/run/fault/proxy.h"
#include "lib/check/run/observer.h"
#include "lib/check/run/stats.h"
#include "lib/check/run/strike_plan.h"
#include "lib/check/run/workload.h"

enum {
    RUN_NODES_MAX = 7,
    RUN_WHY_BYTES = 512,
    RUN_TEXT_BYTES = 256,
    RUN_SAMPLE_MS = 5000,
};

struct run_progress {
    uint64_t elapsed_ms, time_ms;
    uint64_t hand_overs; /* completed so far */
    uint64_t answered, unknown, answered_a_s;
    const char *fault; /* the active fault, or "" */
    const char *leader;
    uint64_t term;
};

struct run_options {
    uint32_t nodes;
    const char *program;   /* path of raftkv-node */
    bool runs_etcd;        /* that program is etcd instead; needs CLIENT_ETCD */
    const char *endpoints; /* NULL: the run starts its own nodes */
    const struct workload *workload;
    const struct fault_set *sets;
    unsigned set_count;
    uint64_t seed;
    uint32_t time_ms, clients, keys, rate;
    const char *consistency;       /* read consistency, such as "linearizable" */
    enum client_protocol protocol; /* CLIENT_GRPC cannot be used with `endpoints` */
    uint32_t data_format;          /* in which the run's own nodes start; 0: their default */
    uint32_t upgrade_format;       /* to which they are switched during the run; 0: none */
    const char *former_program;    /* unless it is NULL, they run it until that upgrade begins */
    bool mirror;     /* two clusters of `nodes` each form a mirror, and switch repeatedly */
    bool promote;    /* at the end, the standby is cut off and promoted */
    uint32_t shards; /* 0, or the number of clusters of `nodes` each, between which ranges move */
    /* If not 0, the run ends after this many moves or switches, each with a fault that is aimed at it.
     * `time_ms` and `set_count` must then be 0. */
    uint32_t hand_overs;
    const char *report; /* an existing, empty directory; NULL: use a temporary one */
    /* Called five times per second; may be NULL. */
    void (*show)(void *argument, const struct run_progress *p);
    void *argument;
};

enum run_verdict { RUN_HOLDS, RUN_VIOLATED, RUN_INCONCLUSIVE };

/* What happened to the leadership between the start of a fault and the start of the next one. */
enum run_leader {
    RUN_LEADER_SAME,     /* no new leader was seen */
    RUN_LEADER_REPLACED, /* the fault affected the leader, and a new one was elected */
    RUN_LEADER_CHANGED,  /* a new one was elected, although the fault targeted other nodes */
    RUN_LEADER_NONE,     /* there was no leader when the fault began */
};

/* The writes that ended in some period. The times are of the answered ones, and 0 without any. */
struct run_latency {
    uint64_t answered, unanswered;
    uint64_t median_us, p99_us;
};

/* One injected fault. Times are in µs since the beginning of the run. */
struct run_event {
    char name[FAULT_NAME_BYTES];
    char text[FAULT_TEXT_BYTES * 2];
    uint64_t from_us, to_us;
    /* time from the fault's start to a new leader; 0 unless RUN_LEADER_REPLACED */
    uint64_t leader_us;
    uint64_t gap_us; /* longest gap between acknowledged writes that overlaps the fault */
    unsigned site;
    uint64_t term;   /* the last leader's term when the fault began */
    bool had_leader; /* some node was the leader when the fault began */
    bool hit_leader; /* the fault targeted that node, or the cluster as a whole */
    enum run_leader leader;
    struct run_latency during;
    /* The rest is set only for a gray fault. */
    bool gray, has_culprit;
    struct run_latency before, at_end; /* the RUN_SAMPLE_MS before its start, and before its end */
    struct culprit_finding named;
};

/* Sets `leader` and `leader_us`. `after_us` is the time from the start of the fault until a leader
 * of a later term was seen, or 0 if none was. */
void run_event_note_leader(struct run_event *e, uint64_t after_us);

struct run_move_counts {
    uint64_t done, cancelled, failed;
    uint64_t pause_us; /* the longest write during which there was no fault */
    bool one_owner;    /* in the end, each key had exactly one owner */
};

struct run_hand_over_counts {
    uint64_t done; /* those that were struck, and then completed */
    uint64_t killed[STRIKE_SIDES], paused[STRIKE_SIDES]; /* leaders */
};

struct run_report {
    enum run_verdict verdict;
    char why[RUN_WHY_BYTES]; /* the reason, unless the verdict is RUN_HOLDS */
    bool interrupted, not_linearizable;
    bool not_consistent;      /* the same for versioned records */
    char dir[RUN_TEXT_BYTES]; /* where history, logs and data are kept; "" if deleted */
    struct stats stats;
    uint64_t measured_us; /* duration of load and faults, without healing and final checks */
    struct run_event *events;
    uint32_t event_count;
    struct observer_leader *leaders;
    size_t leader_count;
    char history[RUN_TEXT_BYTES];   /* the history's verdict, and how it was checked */
    char workload[RUN_TEXT_BYTES];  /* result of the workload's final check */
    char replicas[RUN_TEXT_BYTES];  /* result of comparing the replicas */
    char backups[RUN_TEXT_BYTES];   /* how many backups were taken and restored */
    char mirror[RUN_TEXT_BYTES];    /* the switches, and the comparison of the two sites */
    char promotion[RUN_TEXT_BYTES]; /* where the writes around the promotion ended up */
    struct run_move_counts moves;
    struct run_hand_over_counts hand_overs;
    struct fleet_repairs repairs;
    unsigned crashed_steps;  /* as in struct fleet */
    uint64_t recovery_us;    /* time from removing all faults to the next answer */
    uint32_t upgraded_nodes; /* those that were restarted with the new program */
    uint64_t upgraded_us;    /* when the upgrade was acknowledged; 0 if there was none */
    bool proxied;
    struct proxy_stats proxy;
    uint64_t terms; /* the highest term in which a leader was seen */
};

/* An error means that the run could not start and nothing was checked. The report is initialized
 * in either case. */
int run_execute(const struct run_options *options, struct run_report *report, struct err *err);
void run_report_release(struct run_report *r);

const char *run_verdict_word(enum run_verdict v);             /* "ok", "violated", "inconclusive" */
const char *run_verdict_text(enum run_verdict v);             /* as in the text report */
const char *run_hand_overs_word(const struct run_options *o); /* "moves" or "switches" */
/* Formats the median, or a dash if no write was answered. Returns `out`. */
const char *run_median_text(const struct run_latency *l, char out[RUN_TEXT_BYTES]);
/* Says whether the culprit of a gray fault was named. The result is `out` or a constant. */
const char *run_culprit_text(const struct run_event *e, char out[RUN_TEXT_BYTES]);
/* Print the report as text, as one JSON object, and as an HTML page with a chart. */
void run_print_text(FILE *out, const struct run_options *o, const struct run_report *r);
struct json_writer;
void run_print_json(struct json_writer *w, const struct run_options *o, const struct run_report *r);
void run_print_page(FILE *out, const struct run_options *o, const struct run_report *r);

#endif
