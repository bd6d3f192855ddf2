/*
 *   archiver.c       the calling thread, which starts a feed for each cluster
 *   discovery.c      finds those clusters
 *   feed.c           a thread for each cluster, which copies its log
 *   feed_line.c      chooses the line for that log
 *   feed_listing.c   lists the archive for that thread
 *   base_taker.c     one thread for all clusters, which takes and verifies bases, and applies the retention
 */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_INTERNAL_H
#define RAFTKV_ARCHIVE_ARCHIVER_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "lib/api/log_page.h"
#include "lib/archive/archiver/archiver.h"
#include "lib/doctor/survey.h"

/* An idle cluster gets an empty log object, and the clusters are looked for, after this many intervals. */
enum { IDLE_INTERVALS = 12, RETRY_US = 1000000 };

/* What decides when a line needs its next base. */
struct line_summary {
    uint64_t number;                /* 0 if there is no line that can be continued */
    uint64_t base_ms;               /* the time of its last base; 0 if it has none */
    uint64_t base_bytes, log_bytes; /* of that base, and of the log after it */
    bool unverified;                /* the cluster's last verification has failed */
};

/* The last failure of a task, which is logged again only when it changes or has lasted long. */
struct failure {
    unsigned count; /* in a row */
    int code;
    uint64_t logged_us;
};

/* The mutex of the archiver protects the fields from `endpoints` on. */
struct feed {
    struct archiver *archiver;
    struct digest cluster;
    char name[HEX128_BYTES];
    pthread_t thread;

    char *endpoints;
    bool retired, ended; /* it is to end after one more round, and it has */
    bool failing;        /* its last round has failed */
    bool urgent;         /* it is to write an object now */
    bool outdated;       /* it is to list the archive again */
    bool found_damage;   /* since the last verification */
    uint64_t rank;       /* page_rank of its last complete page */
    bool serving_shard;
    bool retention_applied; /* since the start, whose options may differ from the earlier ones */
    struct line_summary line;
    uint64_t complete_ms; /* the archive has the log up to this time of the cluster */
    /* The last object that reached the end of the log: its time, and when its last page was requested. */
    uint64_t written_ms, requested_us;
    bool taking_base;
    uint64_t bases_stored; /* by this process */
    struct failure base_failure;
    uint64_t base_retry_us;
};

struct archiver {
    const struct archiver_options *options;
    uint64_t id;              /* by which the nodes know the archive */
    _Atomic uint64_t stop_us; /* when it was told to stop; 0 until then */

    pthread_mutex_t mutex;
    pthread_cond_t changed;
    struct feed *feeds[SURVEY_MAX];
    size_t feed_count;
    bool discovery_due;
    bool has_succeeded;
    struct err fatal;
    struct err incomplete; /* why a feed could not archive everything at the stop */
};

/* ---- archiver.c ---- */

void archiver_lock(struct archiver *a);
void archiver_unlock(struct archiver *a);
/* With the mutex: waits for a change, at most until that time of clock_now_us. */
void archiver_wait(struct archiver *a, uint64_t until_us);
bool archiver_stopping(void *archiver);
/* Opens the archive for a thread, unless it is open. */
int archiver_open(struct archiver *a, bool (*stops)(void *self), void *self, struct archive *out,
                  struct err *err);
/* With the mutex: counts and logs a failure, or stops the archiver for it. `cluster` may be NULL. */
void archiver_failed(struct archiver *a, struct failure *f, const char *event, const char *cluster,
                     const struct err *err);

/* With the mutex: retires the feeds that this survey, or NULL, supersedes, unless they are assigned again. */
void archiver_retire_feeds(struct archiver *a, const struct survey *store);
/* With the mutex: gives a feed to the cluster at `endpoints`, and to the other shards of `store` unless that is NULL. */
int archiver_assign_feeds(struct archiver *a, struct digest first, const char *endpoints,
                          const struct survey *store, struct err *err);

/* ---- discovery.c ---- */

struct discovery {
    struct client_options how;
    struct client *endpoints;
    struct client_reply reply;
    char at[LIMIT_ENDPOINTS]
           [HEX128_BYTES];                 /* the cluster that has last answered at each endpoint */
    const char *clusters[LIMIT_ENDPOINTS]; /* those that answer now, each once */
    size_t count;
    char chosen[HEX128_BYTES];
    bool sharded;      /* the last survey has found a store of shards */
    bool rival_serves; /* another cluster serves, but has a lower rank */
    bool displaced;    /* another cluster answers where the chosen one did */
};

/* Of several clusters at the endpoints, the one with the highest rank is archived. */
uint64_t page_rank(const struct log_page *page);
int discovery_run(struct archiver *a, struct discovery *d, struct err *err);

/* ---- feed.c ---- */

void *feed_main(void *feed);

/* ---- base_taker.c ---- */

struct line_summary line_summarize(const struct inventory *of_cluster);
void *base_taker_main(void *archiver);

#endif
