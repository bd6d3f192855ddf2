/*
 * The private state of the server, shared by the files of lib/server.
 *
 *   operations.c  the table of operations
 *   server.c      admission, routing, the end of each call, and the life cycle
 *   gate.c        whom TLS lets in, and the state of this node's certificates
 *   kv_write.c    put, delete and batch
 *   kv_read.c     get and scan; scan.c checks a scan's arguments
 *   read_state.c  the part of a read that runs on the state machine thread
 *   watchdog.c    reads that the state machine does not answer in time
 *   watch*.c      watches; see watch_internal.h
 *   upgrade.c     the switch to format 3
 *   forward.c     requests that are forwarded to the leader
 *   reports.c     node status, readiness and health
 *   metrics.c     all metrics
 *   stages.c      the latency breakdown of writes
 */
#ifndef RAFTKV_SERVER_SERVER_INTERNAL_H
#define RAFTKV_SERVER_SERVER_INTERNAL_H

#include "lib/api/cursor.h"
#include "lib/member/member.h"
#include "lib/net/loop.h"
#include "lib/policy/read_cache.h"
#include "lib/server/server.h"
#include "lib/server/stages_internal.h"
#include "lib/server/watch_internal.h"
#include "lib/threads/machine.h"

/* ---- operations.c ---- */

/* Where an operation is executed. */
enum operation_route {
    ROUTE_HERE,   /* on the node that received it, unless the handler forwards it */
    ROUTE_LEADER, /* on the leader */
    ROUTE_BEST,   /* preferably on the leader, which knows most; here if it is unreachable */
};

enum operation_limit { LIMITS_KEY = 1 << 0, LIMITS_VALUE = 1 << 1 };

struct operation {
    const char *name; /* the value of the "op" label in metrics */
    unsigned access;  /* enum api_access */
    enum operation_route route;
    unsigned limits; /* enum operation_limit: the arguments whose sizes are checked */
    bool measured;   /* its latency and errors are reported in the metrics */
    /* Exactly one of the handlers is set. It must end the call, now or later. */
    void (*serve)(struct server *s, struct api_call *call);
    void (*serve_member)(struct member *me, struct api_call *call);
};

extern const struct operation operations[API_OPS];

/* ---- state ---- */

struct operation_meters {
    struct hist served; /* from request to response, on the node that executed it */
    struct hist client; /* the same on the node that received it from the client */
    uint64_t errors;
};

/* A request that has been submitted to the replica. */
struct kv_request {
    struct replica_request replica; /* must be the first field */
    struct server *server;
    struct api_call *call; /* NULL for a read whose call has timed out */
};

/* A scan with its cursor applied. The slices of `range` point into `bounds`. */
struct scan {
    struct state_scan range;
    struct scan_cursor bounds;
    raft_index restored; /* kv_restored.begins when the request arrived */
    bool digest;
};

/* A read copies its arguments, because the state machine may keep it after its call has ended. */
struct kv_read {
    struct kv_request request; /* must be the first field */
    struct machine_read work;
    TAILQ_ENTRY(kv_read) with_state;
    bool watched;
    const struct api_row_encoder *encoder;
    struct scan *scan;  /* NULL for a get */
    uint64_t handed_us; /* when it went to the state machine; set only if timings were requested */
    bool cached;        /* the result is from the read cache */

    /* The result, which is written on the state machine thread. */
    int code;
    struct err *err; /* NULL unless the error has a message */
    raft_index index;
    uint64_t version, timestamp_ms;
    struct buf body;

    size_t key_len;
    uint8_t key[];
};

struct server {
    struct server_options options;
    struct server_host host;
    struct loop *loop;
    struct member *member;
    struct api_site *site;

    struct read_cache *cache;
    /* The cache holds bare values, and items that this function has encoded. */
    int (*cached_form)(const struct row *row, struct buf *out);
    struct work_list cache_hits; /* reads of this loop iteration that the cache has answered */
    size_t cache_hit_bytes;

    TAILQ_HEAD(, kv_read) reads; /* reads that the state machine has not answered yet */
    uint64_t reads_since_us;     /* no read has been answered since this time */
    struct loop_timer *watchdog;
    bool watchdog_set;

    struct watches *watches;

    struct forwarder *forwarder;
    struct loop_timer *forward_timer;

    TAILQ_HEAD(, ready_watch) ready_watches;
    struct loop_timer *ready_timer;
    uint64_t gate_refusals, gate_said_us;

    struct stages stages;
    struct operation_meters *meters[API_OPS]; /* NULL if the operation is not measured */
    struct hist stage_times[API_WRITE_TIMINGS];
    uint64_t forwarded, forward_failed, redirected, timeouts;
};

/* ---- server.c ---- */
void server_execute(struct server *s, struct api_call *call); /* runs the handler on this node */
/* Ends a call that this node has executed or refused, and records how long that took. */
void server_finish_here(struct server *s, struct api_call *call, struct api_response *response,
                        uint64_t now_us);
void server_fail_here(struct server *s, struct api_call *call, const struct api_error *e);
void server_redirect(struct server *s, struct api_call *call, const struct member_address *leader);
void error_from_answer(struct api_error *e, const struct replica_answer *a);

/* ---- kv_write.c ---- */
void kv_write(struct server *s, struct api_call *call);
void kv_write_answered(struct kv_request *w, const struct replica_answer *a);

/* ---- kv_read.c ---- */
void kv_get(struct server *s, struct api_call *call);
void kv_scan(struct server *s, struct api_call *call);
void kv_read_ready(void *server, struct replica_request *r); /* member_clients.read */
void kv_read_refused(struct kv_read *r, const struct replica_answer *a);
/* Ends the call while the state machine still has the read. */
void kv_read_abandon(struct kv_read *r, int code, const char *why);
void kv_read_turn(struct server *s); /* ends the reads that the cache has answered */

/* ---- scan.c ---- */
int scan_new(const struct api_scan *arguments, raft_index restored, struct scan **out,
             struct err *err);
void scan_free(struct scan *scan);

/* ---- read_state.c ---- */
void read_evaluate(struct replica_request *request,
                   struct state *state); /* machine_read.evaluate */

/* ---- watchdog.c ---- */
void watchdog_start(struct server *s);
void watchdog_add(struct kv_read *r);
void watchdog_remove(struct kv_read *r);
void watchdog_stop(struct server *s); /* ends the calls that are still waiting */
bool watchdog_reads_hang(const struct server *s);

/* ---- forward.c ---- */
void forward_start(struct server *s);
void forward_call(struct server *s, struct api_call *call);
void forward_turn(struct server *s, uint64_t now_us);
void forward_stop(struct server *s); /* called after the link has ended all attempts */

/* ---- upgrade.c ---- */
void upgrade_serve(struct server *s, struct api_call *call);

/* ---- gate.c ---- */
struct tls_validity;
/* Returns whether at most 30 days are left, and at most a third of the certificate's lifetime. */
bool gate_expires_soon(const struct tls_validity *v);
/* Appends a "[!]tls" line for each problem. None of them makes the node unready. */
void gate_describe(const struct server *s, struct buf *checks);

/* ---- reports.c ---- */
void reports_start(struct server *s);
void report_node(struct server *s, struct api_call *call);
void report_ready(struct server *s, struct api_call *call);
void report_ready_changes(struct server *s, struct api_call *call);
void report_health(struct server *s, struct api_call *call);

/* ---- metrics.c ---- */
void report_metrics(struct server *s, struct api_call *call);

#endif
