/*
 *   archiver.c          the calling thread, which starts an uploader for each cluster
 *   discovery.c         finds those clusters
 *   stored_settings.c   keeps the archive's settings
 *   uploader.c          a thread for each cluster, which copies its log
 *   uploader_line.c     chooses the line for that log
 *   uploader_proof.c    shows by a replay that the log continues a line
 *   checker.c           one thread for all clusters, which lists their objects and reads them back
 *   base_taker.c        one thread for all clusters, which takes and verifies bases
 *   expiry.c            applies the retention, on that thread
 */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_INTERNAL_H
#define RAFTKV_ARCHIVE_ARCHIVER_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "lib/api/log_page.h"
#include "lib/archive/archiver/archiver.h"
#include "lib/archive/archiver/line_view.h"
#include "lib/archive/archiver/uploader_step.h"
#include "lib/archive/settings.h"
#include "lib/base/log.h"
#include "lib/client/topology.h"
#include "lib/doctor/survey.h"
#include "lib/store/backup/backup.h"

/* An idle cluster gets an empty log object, and the clusters are looked for, after this many intervals. */
enum { IDLE_INTERVALS = 12, RETRY_US = 1000000 };

enum { FAILURES_ALERT = 3 }; /* of a task, in a row */

/* The last failure of a task, which is logged again only when it changes or has lasted long. */
struct failure {
    unsigned count; /* in a row */
    int code;
    uint64_t logged_us;
};

/* The mutex of the archiver protects the fields from `endpoints` on. */
struct uploader {
    struct archiver *archiver;
    struct digest cluster;
    char name[HEX128_BYTES];
    pthread_t thread;

    /* From the discovery, and for it. */
    char *endpoints;
    bool retired;  /* it is to end after one more copy */
    uint64_t rank; /* page_rank of its last complete page */
    bool serving_shard;

    /* From the uploader's thread. */
    enum uploader_state state;
    bool failing;         /* its last work has failed */
    raft_index archived;  /* the end of its last object */
    struct object term;   /* the record of that entry's term; of zeros if there is none */
    uint64_t complete_ms; /* the line has the log up to this time of the cluster */
    /* The last object that reached the end of the log: its time, and when its last page was requested. */
    uint64_t written_ms, requested_us;

    /* Requests to that thread. */
    bool object_wanted; /* even an empty one, at once */
    bool line_doubted;
    raft_index line_end; /* that a check has found; the cluster's log must reach it */

    /* From whichever thread has listed the archive last; see archiver_adopt_view. */
    struct line_view view;
    uint64_t view_count;

    bool checking;
    uint64_t check_due_us, scrubbed_us;
    /* How far the checker has read the log back, in the form of a retention border. The log objects that such
     * a border would retain have not been read back yet. */
    struct object read_until;
    raft_index checked; /* this archiver's own objects up to this entry have been read back */
    struct failure check_failure;

    bool taking_base, has_taken_base;
    unsigned doubts, settled_doubts; /* a base is due, for its verification, while these differ */
    bool retention_applied; /* since the start, whose options may differ from the earlier ones */
    struct failure base_failure;
    uint64_t base_retry_us;
};

struct archiver {
    const struct archiver_options *options;
    _Atomic uint64_t stop_us; /* when the archiver was told to stop; 0 until then */
    /* A new line has no base yet, so any other base that is being taken is interrupted. */
    atomic_bool line_lacks_base;
    pthread_mutex_t settings_mutex; /* lets one thread at a time load or store the settings */
    pthread_mutex_t
        proof_mutex; /* lets one uploader at a time replay a line, which bounds the temporary files */

    pthread_mutex_t mutex;
    pthread_cond_t changed;
    struct uploader *uploaders[SURVEY_MAX];
    size_t uploader_count;
    struct archive_settings settings; /* their number is 0 until they have been stored */
    /* The ids under which the nodes may also know this archive. */
    uint64_t former_ids[2 * SETTINGS_RIVALS_MAX];
    size_t former_id_count;
    /* A former branch is one that no uploader continues. It is checked for as long as its end is within the retention's period. */
    bool may_have_former;
    struct err former_fault;
    bool discovery_due;
    bool has_succeeded;
    struct err fatal;
    struct err incomplete; /* why not all is well at the stop */
};

/* ---- archiver.c ---- */

void archiver_lock(struct archiver *a);
void archiver_unlock(struct archiver *a);
/* With the mutex: waits for a change, at most until that time of clock_now_us. */
void archiver_wait(struct archiver *a, uint64_t until_us);
bool archiver_stopping(void *archiver);
uint64_t archiver_interval_us(const struct archiver *a);
/* Opens the archive for a thread, unless it is open. Only `bucket.stop`, `bucket.self`, `patience_ms` and the functions are taken
 * from `own`. */
int archiver_open(struct archiver *a, struct archive_options own, struct archive *out,
                  struct err *err);
void archiver_log(enum log_level level, const char *event, const struct uploader *f,
                  const char *what);
/* With the mutex: replaces the uploader's view by one of the same line, and logs what has changed. */
void archiver_adopt_view(struct uploader *f, const struct line_view *view);
/* With the mutex: counts and logs a failure, or stops the archiver for it. `cluster` may be NULL. */
void archiver_failed(struct archiver *a, struct failure *f, const char *event, const char *cluster,
                     const struct err *err);

/* With the mutex: retires the uploaders that this survey, or NULL, supersedes, unless they are assigned again. */
void archiver_retire_uploaders(struct archiver *a, const struct survey *store);
/* With the mutex: gives an uploader to the cluster at `endpoints`, and to the other shards of `store` unless that is NULL. */
int archiver_assign_uploaders(struct archiver *a, struct digest first, const char *endpoints,
                              const struct survey *store, struct err *err);

/* ---- discovery.c ---- */

struct discovery {
    struct client_options how;
    struct client *endpoints;
    struct client_reply reply;
    /* The cluster that has last answered at each endpoint. */
    char at[LIMIT_ENDPOINTS][HEX128_BYTES];
    struct topology found; /* the clusters that answer now */
    char chosen[HEX128_BYTES];
    bool sharded;      /* the last survey has found a store of shards */
    bool rival_serves; /* another cluster serves, but has a lower rank */
    bool displaced;    /* another cluster answers where the chosen one did */
};

/* Of several clusters at the endpoints, the one with the highest rank is archived. */
uint64_t page_rank(const struct log_page *page);
int discovery_run(struct archiver *a, struct discovery *d, struct err *err);

/* ---- stored_settings.c ---- */

/* Stores the settings of the start, unless that is done. */
int stored_settings_require(struct archiver *a, struct archive *archive, struct err *err);
/* Adopts what another archiver has stored since, and replaces a record that is lost. */
int stored_settings_refresh(struct archiver *a, struct archive *archive, struct err *err);
void stored_settings_add_former_id(struct archiver *a, uint64_t id); /* with the mutex */

/* ---- uploader.c ---- */

void *uploader_main(void *uploader);

/* ---- checker.c ---- */

/* Lists the uploader's objects, reads back the new ones, and updates its view. With `is_last`, it does nothing else. */
int checker_check(struct uploader *f, struct archive *archive, bool is_last, struct err *err);
void *checker_main(void *archiver);

/* ---- base_taker.c, expiry.c ---- */

/* Fetches a backup of the uploader's cluster, which a majority of its members has confirmed. */
int base_taker_fetch(struct uploader *f, const struct archive *archive, const char *path,
                     struct backup_facts *facts, struct err *err);
void *base_taker_main(void *archiver);
/* Writes the retention border again, and deletes what has expired if the last base is verified. Unless that base `is_proved` to be readable,
 * it is read first. Failures are logged. */
void expiry_run(struct uploader *f, struct archive *archive, bool is_proved);

#endif
