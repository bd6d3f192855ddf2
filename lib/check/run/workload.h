/*
 * The table of workloads, and the operations from which they are built. Each worker is a thread
 * with its own lib/client client and random generator. In the history, a worker is one process
 * at a time.
 */
#ifndef RAFTKV_RUN_WORKLOAD_H
#define RAFTKV_RUN_WORKLOAD_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "lib/base/hist.h"
#include "lib/base/prng.h"
#include "lib/check/run/fleet.h"
#include "lib/check/run/record.h"
#include "lib/check/run/set_check.h"
#include "lib/check/run/timestamps.h"
#include "lib/client/client.h"

enum {
    WORKLOAD_CLIENTS_MAX = 256,
    WORKLOAD_KEYS_MAX = 1000,
    WORKLOAD_KEY_BYTES = 64,
    LOAD_WHY_BYTES = 256,
};

struct load;
struct worker;

struct workload {
    const char *name, *summary;
    uint32_t keys; /* default for --keys */
    /* Run by one worker before the load. Returns true on success. May be NULL. */
    bool (*prepare)(struct worker *w);
    void (*step)(struct worker *w); /* one operation, or a few that belong together */
    /* Run by one worker after the load, when all faults are removed. Reads the final state and
     * checks it. Returns false if the state could not be read. May be NULL. */
    bool (*finish)(struct worker *w);
    /* The number of threads that watch, in addition to the clients. A workload with watchers
     * records versioned records; see versioned.h. */
    uint32_t watchers;
    bool needs_one_owner; /* `finish` reads several keys in one request */
    /* Chooses a key at which a sharded store may be divided. NULL if the workload cannot run there. */
    void (*border)(struct load *l, struct prng *prng, char out[WORKLOAD_KEY_BYTES]);
};

/* Returns NULL if there is no such workload, or if the protocol cannot express it. */
const struct workload *workload_find(const char *name, enum client_protocol protocol);
const struct workload *workload_at(unsigned i); /* NULL after the last one */

struct load_writes {
    struct hist answered; /* how long they took */
    uint64_t unanswered;
};

/* The state that all workers share. */
struct load {
    const struct workload *workload;
    struct fleet *fleet;
    struct recorder *recorder;
    const char *consistency; /* read consistency */
    uint32_t clients, keys;
    uint32_t rate; /* total operations per second; 0: unlimited */
    uint64_t seed;
    char prefix[32]; /* prefix of all keys */
    struct set_check tally;
    struct timestamps *stamps;
    atomic_bool stop;
    pthread_mutex_t lock;      /* protects the next three fields */
    struct load_writes writes; /* since load_take_writes */
    char why[LOAD_WHY_BYTES];  /* the first violation of the workload's invariant, or "" */
    /* the first invalid refusal, timestamp or scan order, or "" */
    char told_wrongly[LOAD_WHY_BYTES];
    /* The first watcher's position, and the number of times that it had to restart. */
    uint64_t audited;
    uint32_t audits;
    atomic_bool shut_out; /* a request was refused for its credentials, or for lack of a right */
    /* The longest write during which there was no fault, and since when there has been none. */
    _Atomic uint64_t calm_write_us, calm_since_us;
    struct worker *workers;
    uint32_t started;
};

static inline bool load_speaks_etcd(const struct load *l)
{
    return l->fleet->protocol == CLIENT_ETCD;
}

void load_init(struct load *l);
void load_release(struct load *l);
/* Run workload->prepare or workload->finish in the calling thread, retrying for up to `ms`. They
 * return false if it did not succeed. Like all client operations, they return soon after the
 * fleet is interrupted. */
bool load_prepare(struct load *l, uint32_t ms);
bool load_finish(struct load *l, uint32_t ms);
int load_start(struct load *l, struct err *err);
void load_stop(struct load *l);                /* waits for all workers */
void load_set_calm(struct load *l, bool calm); /* says whether the nodes are free of faults */
/* Returns the writes that have ended since the last call. `out` may be NULL. */
void load_take_writes(struct load *l, struct load_writes *out);
[[gnu::format(printf, 2, 3)]] void load_violated(struct load *l, const char *fmt, ...);
[[gnu::format(printf, 2, 3)]] void load_told_wrongly(struct load *l, const char *fmt, ...);

/* ---- for the workloads ---- */

struct worker {
    struct load *load;
    pthread_t thread;
    uint32_t number;
    struct prng prng;
    struct client *client;
    struct client_reply reply;
    struct buf urls;
    uint32_t process;
    uint32_t failures;  /* consecutive failures */
    uint64_t due_us;    /* when the next operation is due, if the rate is limited */
    uint64_t called_us; /* when the last one began */
    struct buf value;   /* result of the last get */
    bool present;
    uint64_t version; /* 0 if the key does not exist */
    uint64_t values;  /* values generated so far */
};

/* Schedules the worker's next operation at an interval with random jitter. */
void worker_schedule(struct worker *w);
void worker_wrote(struct worker *w, bool answered); /* notes how long a write took */
/* Follows each operation: pauses after a failure, and sometimes changes the node. After an unknown
 * outcome, the worker continues with a new client, as a new process. */
void worker_go_on(struct worker *w, enum record_end end, bool unmet);
void worker_rest(uint32_t ms);

/* Formats key number `group` of the workload in `out`. */
struct slice worker_key(const struct worker *w, uint32_t group, char out[WORKLOAD_KEY_BYTES]);
/* These operations are recorded in the history and return their outcome. A get fills the
 * worker's `value`, `present` and `version`. A scan reads one page into `page`, and counts as
 * failed if further pages exist. */
enum record_end worker_get(struct worker *w, struct slice key);
enum record_end worker_put(struct worker *w, struct slice key, struct slice value);
enum record_end worker_delete(struct worker *w, struct slice key);
/* Writes the value on the condition that the key is unchanged since the preceding get. */
enum record_end worker_cas(struct worker *w, struct slice key, struct slice value);
/* Appends by means of a get and a conditional put. */
enum record_end worker_append(struct worker *w, struct slice key, struct slice value);
/* Writes a batch. `ops` is the JSON array of operations for POST /batch. */
enum record_end worker_batch(struct worker *w, struct slice ops);
enum record_end worker_scan(struct worker *w, struct slice prefix, struct api_page *page);
/* Calls `each` for every item with the prefix, across all pages, without recording the scan in
 * the history. Returns false if a page could not be read. */
bool worker_scan_all(struct worker *w, struct slice prefix,
                     void (*each)(struct worker *w, const struct api_item *item));

#endif
