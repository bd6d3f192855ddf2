/*
 *   archiver.c     the calling thread, which finds the clusters and starts a feed for each
 *   feed.c         a thread for each cluster, which copies its log
 *   base_taker.c   one thread for all clusters, which takes and verifies bases, and applies the retention
 */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_INTERNAL_H
#define RAFTKV_ARCHIVE_ARCHIVER_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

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
    bool urgent;         /* it is to write an object now */
    bool outdated;       /* it is to list the archive again */
    bool found_damage;   /* since the last verification */
    struct line_summary line;
    uint64_t complete_ms; /* the archive has the log up to this time of the cluster */
    /* The last object that reached the end of the log: its time, and when its last page was requested. */
    uint64_t written_ms, requested_us;
    bool taking_base;
    struct failure base_failure;
    uint64_t base_retry_us;
};

struct archiver {
    const struct archiver_options *options;
    _Atomic uint64_t stop_us; /* when it was told to stop; 0 until then */

    pthread_mutex_t mutex;
    pthread_cond_t changed;
    struct feed *feeds[SURVEY_MAX];
    size_t feed_count;
    bool discovery_due;
    bool has_succeeded;
    struct err fatal;
};

/* ---- archiver.c ---- */

void archiver_lock(struct archiver *a);
void archiver_unlock(struct archiver *a);
/* With the mutex: waits for a change, at most until that time of clock_now_us. */
void archiver_wait(struct archiver *a, uint64_t until_us);
bool archiver_stopping(void *archiver);
/* Opens the archive for a thread, unless it is open. `stops` gets the archiver. */
int archiver_open(struct archiver *a, bool (*stops)(void *archiver), struct archive *out,
                  struct err *err);
/* With the mutex: counts and logs a failure, or stops the archiver for it. `cluster` may be NULL. */
void archiver_failed(struct archiver *a, struct failure *f, const char *event, const char *cluster,
                     const struct err *err);

/* ---- feed.c ---- */

void *feed_main(void *feed);

/* ---- base_taker.c ---- */

struct line_summary line_summarize(const struct inventory *of_cluster);
void *base_taker_main(void *archiver);

#endif
