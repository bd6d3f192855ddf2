/* The layout `archive`, in which real archivers keep a continuous backup of the store in a directory. */
#ifndef RAFTKV_NODES_ARCHIVE_INTERNAL_H
#define RAFTKV_NODES_ARCHIVE_INTERNAL_H

#include "lib/archive/object.h"
#include "lib/check/nodes/operator/operator_internal.h"

#define ARCHIVE_HOST "vault"
#define ARCHIVE_PATH ARCHIVE_HOST "/archive"

enum { KEEP_ALL_MS = 600000 }; /* a period that is longer than a run */

#define ARCHIVE_REQUIRE(condition, ...)                                                            \
    ((condition) ? (void)0 : violated(PROMISE_ARCHIVE, ALL_KEYS, __VA_ARGS__))

struct reader; /* runs commands on the archive, or on a copy of it */

/* ---- archivers.c ---- */

extern struct archive_site {
    struct os_host *host; /* of all archivers, and of the archive */
    uint64_t interval_ms, base_interval_ms, scrub_interval_ms, keep_ms, keep_daily;
    uint64_t latency_us;    /* the longest time of a request to the bucket, and of its response */
    const char *key_option; /* or "" */
    bool short_hold;        /* the members keep only a few entries for the archive */
    uint64_t removals;      /* the deletions and power losses so far */
} archive_site;

void archivers_register(void);
void archivers_start(void); /* with their faults and the readers, just before the other items */
void archivers_stop(void);  /* in order */
void archivers_resume(void);
bool archivers_run_since(uint64_t at); /* all of them, and none is stopping */

/* ---- archive_lines.c ---- */

/* What the archivers have written to a line. */
struct line_model {
    struct line_model *former;     /* the line that began before it, of any cluster */
    const struct cluster *cluster; /* whose commits it must have */
    struct digest id;
    uint64_t number;
    const char *name;
    /* These count only the objects whose writes have succeeded. */
    bool has_base;
    uint64_t last, last_version, latest_ms, written_at;

    uint64_t first;    /* the index at which its log begins */
    uint64_t first_ms; /* of the base that begins it; of the later one, if two archivers took one */
    bool damaged, overtaken, forked; /* the causes for which it may end; see README.md */
    bool withdrawn;  /* an archiver has released the hold, because the cluster had no keys */
    bool unverified; /* a replay has failed, for which a failing disk suffices */
    bool ended;
};

extern struct line_model *newest_line;
#define EACH_LINE(l) for (struct line_model *l = newest_line; l; l = l->former)

void archive_lines_register(void);
struct line_model *line_named(const char *name);
struct line_model *line_numbered(struct digest cluster, uint64_t number); /* or NULL */
struct line_model *line_of_cluster(const struct cluster *c); /* its last one, or NULL */
/* Returns whether a command that judges the archive may end with this status: 0, or that for an archive gap or damage that the run has caused. */
bool lines_explain(int status);
/* Waits for a random time while faults strike, and then often until a base is being written or deleted. */
void archive_await_moment(struct prng *p);

/* ---- archive_bucket.c ---- */

void archive_bucket_register(void);
void archive_bucket_start(void);
bool archive_bucket_has(const struct line_model *l); /* any of its data */
/* Both return whether they have met an object. The second deletes all objects of a random age, for some seconds. */
bool archive_damage(struct prng *p);
bool archive_apply_lifecycle(struct prng *p);
void archive_damage_entry(struct prng *p,
                          const struct commit *x); /* in each log object that has it */

/* ---- archive_promise.c ---- */

void archive_promise_register(void);
void archive_promise_base(const struct cluster *c, const struct object *base); /* it is written */
/* Lets the promise begin with the next base, after a fork, or if the bucket has no retention border that could show a loss. */
void archive_promise_anew(const struct cluster *c);
void archive_require_periods(struct reader *r); /* of the clusters that run */
void archive_await_scrub(void);                 /* if the run has damaged anything */
void archive_judge_promise(struct prng *p, const struct cluster *c, const struct commit *last);
/* The same for a cluster that no longer serves, up to its last base. The alert is that of another. */
void archive_judge_former(struct prng *p, const struct cluster *c, const struct cluster *serving);

/* ---- archive_reads.c ---- */

void archive_reads_register(void);
void archive_reads_start(void);
void archive_read_all(struct prng *p); /* while no archiver runs */
/* Returns the commit that is the line's latest state, or NULL if damage or an archiver has prevented that. */
const struct commit *archive_get_latest(const struct line_model *l);
bool archive_get_shards(uint64_t time_ms); /* returns whether the archive has that moment */
struct reader *archive_copy(void);         /* as it is now */
int archive_status_of(struct reader *copy, const struct cluster *c); /* the exit status */
/* Returns whether some line yields the commit's version. Whatever it yields must be right. */
bool archive_restores(struct reader *copy, const struct commit *x);
uint64_t archive_skew_ms(const struct cluster *c); /* by which its times may have gone back */
const char *archive_read_error(void);              /* of the last command */
void archive_judge_times(void); /* of the states that were read since the last call */

/* ---- archive_end.c ---- */

void archive_end_register(void);
bool archive_serves(const struct cluster *c); /* it runs and owns keys, so it must be archived */
void archive_catch_up(void); /* requires that the archive reaches the present commits */
void archive_finish(void); /* after the judge, because it writes other keys and may undo commits */

#endif
