/*
 * The path of a client's write to the log. kv_write_resume takes a write from its stage as far as it can go:
 *
 *   NEW --> PRECHECKED --> FIRST --+--> proposed or forwarded --> its result
 *    ^            the queue        |        ^    |
 *    |                             '--> MEASURED |
 *    '-------------------- deferred <------------' it has had no effect, for a reason that may pass
 *
 * policy/write_choice.h decides at each step. Whatever a write waits for, it waits in one queue, which has one bound on its
 * memory. Writes take turns there by their size, between classes, users and clients (policy/fair_queue.h). A write that is still
 * waiting after three quarters of its timeout is refused as not applied.
 */
#ifndef RAFTKV_SERVER_WRITE_QUEUE_INTERNAL_H
#define RAFTKV_SERVER_WRITE_QUEUE_INTERNAL_H

#include "lib/kv/txn/delete_cost.h"
#include "lib/policy/write_choice.h"
#include "lib/server/server_internal.h"

enum write_stage {
    WRITE_NEW,
    WRITE_PRECHECKED, /* its keys are not known to be damaged; it needs a turn */
    WRITE_FIRST,      /* it has waited, and has the turn */
    WRITE_MEASURED,   /* `cost` is valid */
};

enum { WRITE_COST = 256 }; /* a write costs about as much as so many more bytes */

/* A client's write on its way to the log. A function that keeps the write for later must copy this
 * struct. */
struct kv_write {
    struct api_call *call;
    enum write_stage stage;
    enum write_class class;
    enum command_need need;
    uint64_t bytes;  /* of its command */
    uint64_t weight; /* what it may add to the write buffer */
    uint64_t overdue_us, deadline_us;
    const struct delete_cost *cost;
};

/* ---- kv_write.c ---- */

/* Returns WRITE_SCAN, WRITE_LARGE, or WRITE_PLAIN for all others. */
enum write_class write_class_of(const struct api_request *q);
bool write_is_small(const struct api_request *q); /* by its size alone */
struct kv_write kv_write_of(struct api_call *call, uint64_t deadline_us);
/* Continues the write from `stage`. Ends the call, now or later. */
void kv_write_resume(struct server *s, const struct kv_write *w, enum write_stage stage);
/* Defers a write that has failed, if it has had no effect and the cause may pass in time. Otherwise it ends the call. */
void kv_write_failed(struct server *s, const struct kv_write *w, const struct api_error *e);
/* Returns whether the write has had no effect, or is a renewal that has lost its leader. The outcome of any later failure of the
 * latter is unknown. */
bool kv_write_may_repeat(const struct kv_write *w, const struct api_error *e);

/* ---- write_queue.c ---- */

struct write_queue_stats {
    uint64_t writes, bytes; /* that wait */
    uint64_t refused;
};

struct write_queue *write_queue_new(struct server *s);
void write_queue_stop(struct write_queue *q); /* refuses the writes that wait */
void write_queue_free(struct write_queue *q);
void write_queue_iterate(struct write_queue *q);
struct write_queue_stats write_queue_stats(const struct write_queue *q);
void write_queue_count_refusal(struct write_queue *q);
bool write_queue_has(const struct write_queue *q, enum write_class class);

/* Returns whether a write of that class which arrives now must leave the turn to others. */
bool write_queue_is_ahead(struct write_queue *q, enum write_class class, uint64_t now_us);
/* Takes the call, and resumes the write when it has the turn or is overdue. If the queue is full, a write of the heaviest client
 * is refused, which may be this one. */
void write_queue_add(struct write_queue *q, const struct kv_write *w);
/* The same, but the write begins again after a pause, or as soon as the leader changes. Returns false, without taking the call,
 * if it would be overdue by then. */
bool write_queue_defer(struct write_queue *q, const struct kv_write *w, bool for_space);

/* ---- write_limits.c ---- */

struct write_verdict {
    struct write_choice choice;
    /* The replica's reason, if the obstacle is OBSTACLE_OUTLOOK. */
    struct replica_answer refusal;
};

struct write_limits *write_limits_new(struct server *s);
void write_limits_free(struct write_limits *l);
/* Collects the facts about a write, and has write_choose decide. `behind` is as in struct write_facts. */
void write_limits_judge(struct write_limits *l, const struct kv_write *w, bool behind,
                        uint64_t now_us, struct write_verdict *v);
/* Counts a write that is being proposed. */
void write_limits_charge(struct write_limits *l, const struct kv_write *w, uint64_t now_us);
/* Notes who leads, and returns a number that grows whenever that changes. */
uint64_t write_limits_follow_leader(struct write_limits *l, uint64_t now_us);
/* Notes that the leader has not taken a forwarded write. Returns whether it, or a successor, is still expected to do so soon. */
bool write_limits_miss_leader(struct write_limits *l, uint64_t now_us);

/* These count a write while it is forwarded. `response` is NULL if the leader has given none. */
struct flow_flight write_limits_forward_begins(struct write_limits *l, const struct kv_write *w);
void write_limits_forward_ends(struct write_limits *l, const struct kv_write *w,
                               const struct flow_flight *flight,
                               const struct api_response *response);
/* A write of the class WRITE_SCAN has a place in the scan window while the replica has it, and again while its results
 * are read. The former ends with write_limits_scan_answered, and the latter with write_limits_scan_ends. */
void write_limits_scan_begins(struct write_limits *l);
void write_limits_scan_answered(struct write_limits *l, raft_index index);
void write_limits_scan_ends(struct write_limits *l);
/* Measures the deletes of a large write that has its turn, and resumes it. */
void write_limits_measure(struct write_limits *l, const struct kv_write *w);

/* ---- other files ---- */

/* write_precheck.c: returns true if it has taken the call, to refuse it or to resume it. */
bool write_precheck_takes(struct server *s, const struct kv_write *w);
/* forward.c: like forward_call, but with what is left of the write's timeout. */
void forward_write(struct server *s, const struct kv_write *w);
/* txn_read.c: measures the deletes of `steps` for `inner`, which has been initialized as a read. */
void txn_measure_submit(struct server *s, struct api_call *inner, struct slice steps,
                        struct delete_cost *out);

#endif
