/* State and functions that the files of a measurement share; see bench.h. */
#ifndef RAFTKV_BENCH_BENCH_INTERNAL_H
#define RAFTKV_BENCH_BENCH_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "lib/base/hash.h"
#include "lib/bench/bench.h"
#include "lib/bench/channel_internal.h"
#include "lib/check/run/fleet.h"
#include "lib/check/run/record.h"
#include "lib/client/credentials.h"

/* The nodes to which requests are sent. */
struct targets {
    struct target {
        char url[LIMIT_URL_BYTES + 1];
        char name[LIMIT_NAME_BYTES + 1]; /* empty if unknown */
    } list[LIMIT_ENDPOINTS];
    unsigned count;
    uint32_t members; /* of the cluster; 0: unknown */
    /* The cluster id. Requests carry it, because a node of another cluster may take over an
     * endpoint. */
    char cluster[HEX128_BYTES];
    /* In a mirror, the id of the cluster that was the standby at the start. The last `partner_count`
     * targets belong to it. */
    char partner[HEX128_BYTES];
    unsigned partner_count;
    char authorization[CREDENTIALS_HEADER_BYTES + 32]; /* the header of each request, or "" */
    bool leader_only;
    _Atomic unsigned leader; /* index of the last known leader, for leader_only */
    atomic_bool tls_failed;  /* the thread that sets it writes `tls_note` */
    char tls_note[ERR_TEXT_BYTES];
};

/* Fills `t` from the cluster's status. Returns ERR_UNREACHABLE or ERR_NO_LEADER if no node is
 * serving, and ERR_UNREACHABLE if the fleet was interrupted. */
int targets_find(struct targets *t, const char *endpoints, const struct bench_options *o,
                 const struct keys *keys, struct fleet *fleet, struct err *err);
void targets_follow(struct targets *t, const char *leader); /* `leader` comes from a response */
/* Keeps the reason why a TLS handshake with a target failed, unless one is known already. */
void targets_note_tls(struct targets *t, unsigned target, const char *why);
unsigned targets_first(const struct targets *t, uint32_t client);
/* Returns a target in the other cluster of the mirror, or `target` if there is none. */
unsigned targets_across(const struct targets *t, unsigned target, uint32_t client);
static inline bool targets_is_partner(const struct targets *t, unsigned target)
{
    return target >= t->count - t->partner_count;
}
/* Returns the target to use after a request to `failed` has failed. */
unsigned targets_next(struct targets *t, unsigned failed);

/* Returns ERR_USAGE if the cluster has a key that the load could write. */
int own_keys_require_new(struct client *c, const struct bench_options *o, const struct keys *keys,
                         struct err *err);
/* Deletes the keys that the load may have written. A signal does not end it. */
int own_keys_erase(const struct bench_options *o, const struct keys *keys, struct err *err);

struct bench_lock {
    _Atomic uint64_t released_us; /* when its last release was sent */
};

/* One phase of the load with all its threads: either the preload or the measurement. */
struct phase {
    const struct bench_options *options;
    struct targets *targets;
    struct keys *keys;
    struct recorder *recorder; /* NULL: nothing is recorded */
    const struct bench_workload *workload;
    enum keys_order order;
    double rate;
    uint64_t count;           /* operation limit; 0: none */
    bool preload;             /* nothing is measured, and temporary refusals are retried */
    uint64_t ramp_us;         /* initial period in which the load rises */
    uint64_t warmup_us;       /* follows the ramp */
    uint64_t time_us;         /* measured period after the warm-up; 0: unlimited */
    uint64_t began_us;        /* set by phase_start; all times here use CLOCK_BOOTTIME */
    uint64_t from_us, to_us;  /* the measured period; UINT64_MAX means never */
    _Atomic uint64_t begun;   /* operations claimed from `count` */
    _Atomic uint64_t last_us; /* when the last thread finished */
    _Atomic unsigned threads_running;
    atomic_bool stop; /* start no more requests, and abandon those in flight */
    struct worker *workers;
    const struct dialect *dialect;
    bool coordinates;         /* coordination.c performs the operations */
    struct bench_lock *locks; /* one for each key, in the workload lock */
    bool watched;
    uint32_t mark;                    /* in the stamps of this phase's values */
    _Atomic uint64_t written;         /* puts of the measured period that were acknowledged */
    _Atomic unsigned threads_writing; /* while this is not 0, `written` may grow */
};

/* Starts options->threads threads, which exit when their work is done. The phase's clock starts
 * when all of them have been set up. */
int phase_start(struct phase *p, struct err *err);
/* Adds to `second` the operations of all threads that have finished since the previous call. */
void phase_collect(struct phase *p, struct bench_stats_second *second);
/* A thread's wall-clock, CPU and waiting time, in µs. */
struct thread_time {
    uint64_t wall, ran;
    uint64_t waited; /* time in which it was runnable but had no core */
};

/* The totals of a phase, which phase_end computes after it has joined the threads. */
struct phase_sum {
    struct bench_stats stats;
    uint64_t excluded, due, begun, under_way_us;
    struct thread_time busiest; /* the thread with the least idle time while measuring */
};
void phase_end(struct phase *p, struct phase_sum *sum);

/* ---- one thread (worker.c), and its clients (client.c) ---- */

struct bench_client;

struct worker {
    struct phase *phase;
    pthread_t thread;
    unsigned number;
    struct channel *channel;
    struct bench_shards *shards; /* NULL until a node has named the owner of a key */
    struct bench_client *clients;
    unsigned client_count;
    struct bench_watcher *watchers;
    unsigned watcher_count;
    struct bench_client **idle; /* ring of free clients, with capacity client_count */
    unsigned idle_first, idle_count;
    struct bench_client *paused, **paused_end; /* ordered by the end of their pauses */
    unsigned again_count;                      /* paused clients that will retry */
    uint64_t answered_us;                      /* last success, for the preload's time limit */
    struct prng prng;
    struct keys_chooser chooser;
    struct arrivals arrivals;
    uint64_t due_us; /* time of the next arrival; UINT64_MAX if there are no more */
    uint64_t due, begun, excluded;
    uint64_t under_way_us;       /* total time in flight during the measured period */
    struct thread_time from, to; /* samples at the ends of the measured period; wall 0: not taken */
    pthread_mutex_t lock;        /* protects the next two fields, which the main thread reads */
    struct bench_stats_second second;
    struct bench_stats stats;
};

/* One request of an operation. */
enum step {
    STEP_GET,
    STEP_SCAN,
    STEP_PUT,
    STEP_DELETE,
    STEP_SWAP, /* a put on the condition that the key has the client's `version`; 0: absent */
    STEP_TXN,
    STEP_ADD,
    STEP_GRANT,
    STEP_ACQUIRE,
    STEP_RELEASE
};

static inline bool step_writes(enum step step)
{
    return step != STEP_GET && step != STEP_SCAN;
}

struct bench_client {
    struct worker *worker;
    struct channel_call *call;
    struct bench_client *next_paused;
    uint64_t paused_until_us;
    unsigned target;
    uint32_t number;
    /* The current operation. */
    enum bench_op op;
    enum step step;
    uint64_t begun_us; /* start of the latency; the scheduled time in an open loop */
    bool again;        /* a refused preload write, to be retried after the pause */
    bool crossed;      /* the request was refused by a standby, and sent to the other cluster */
    bool relayed;      /* the request goes to the targets, which are to forward it to its shard */
    struct bench_owner *owner; /* the shard to which it goes; NULL: the targets */
    unsigned owner_turn;
    uint64_t key_number, version;
    struct buf key, path, body, value, read;
    uint64_t values;  /* values generated so far */
    uint32_t process; /* process number in the history */
    bool open;        /* the history has an invocation without a return */
    /* For coordination.c. There, `version` is that of the client's own key, or of its lock. */
    struct buf own_key; /* the key in a transaction's condition, or the key that etcd gave a lock */
    uint64_t lease, granted_us;
};

void bench_client_init(struct bench_client *c, struct worker *w, uint32_t number);
void bench_client_release(struct bench_client *c);
void bench_client_begin(struct bench_client *c, uint64_t begun_us);
/* Retries the refused operation with a new value. */
void bench_client_repeat(struct bench_client *c);
/* Handles the response to the client's request. This is the channel's `done` callback. */
void bench_client_reply(void *client, const struct channel_reply *reply);
/* Ends the client's operation without a response, after an interruption. */
void bench_client_give_up(struct bench_client *c);
/* Called by client.c when an operation has ended. With `pause`, the client waits briefly before
 * its next operation. */
void worker_ended(struct worker *w, struct bench_client *c, struct bench_stats_end *end,
                  bool pause);

/* Counts an operation that no client performs, and that ends now. */
void worker_count(struct worker *w, uint64_t begun_us, struct bench_stats_end *end);
void bench_client_make_value(struct bench_client *c);
void bench_client_send(struct bench_client *c, enum step step);
/* Ends the client's operation, and moves the client to another node if it has failed. */
void bench_client_end(struct bench_client *c, struct bench_stats_end *end);

/* ---- shards.c ---- */

void bench_shards_free(struct bench_shards *s);
/* Redirects the request if another shard than that of the targets owns the client's key. */
void bench_shards_aim(struct bench_client *c, struct channel_request *request);
/* If the request did not reach the owner of its key, sends it again and returns true. */
bool bench_shards_follow(struct bench_client *c, const struct channel_reply *reply,
                         const struct bench_stats_end *end);

/* ---- protocols ---- */

/* How each step is requested (dialect_raftkv.c and dialect_etcd.c). */
struct dialect {
    bool locks_need_lease; /* STEP_GRANT precedes STEP_ACQUIRE */
    /* Fills in the request for c->step, apart from its node. It may point to c->path and c->body. */
    void (*ask)(struct bench_client *c, struct channel_request *request);
    /* Classifies the response, and keeps in the client what later steps of coordination.c need.
     * `result` may point into the response. */
    void (*read)(struct bench_client *c, const struct channel_reply *reply,
                 struct bench_stats_end *end, struct record_result *result);
    /* Fills in the request for a stream of the puts under the prefix. It may point to `space`. */
    void (*ask_watch)(struct slice prefix, struct buf *space, struct channel_request *request);
};
extern const struct dialect dialect_raftkv, dialect_etcd;

/* ---- transactions, counters, watches and locks ---- */

enum { LOCK_TTL_S = 15 };

void coordination_begin(struct bench_client *c);
void coordination_go_on(struct bench_client *c, struct bench_stats_end *end);

/* Returns when all of the thread's watches have begun, or one has failed to. */
int watchers_start(struct worker *w, unsigned count, struct err *err);
/* Writes the stamp by which watchers recognise the value, and know when its put began. */
void watchers_stamp(struct bench_client *c);
/* Waits for the events that are still due, and counts those that do not come as errors. */
void watchers_finish(struct worker *w);

/* Classifies a response as an answer, an error, or a write with an unknown outcome. */
void outcome_of(enum bench_op op, bool writing, const struct channel_reply *reply,
                struct bench_stats_end *end);

#endif
