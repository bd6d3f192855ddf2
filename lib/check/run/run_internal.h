/* State and functions that the files of a run share; see run.h. */
#ifndef RAFTKV_RUN_RUN_INTERNAL_H
#define RAFTKV_RUN_RUN_INTERNAL_H

#include "lib/check/history/history.h"
#include "lib/check/run/fault/schedule.h"
#include "lib/check/run/run.h"

enum {
    RUN_REACH_MS = 30000, /* the time that a hand-over or a standby gets when there is no fault */
    /* No lease ends within five seconds after a hand-over, so some pauses are longer than that. */
    RUN_LULL_MS = 7000,
};

/* The thread that asks for switches; see run_mirror.c. */
struct run_switches {
    pthread_t thread;
    bool started;
    atomic_bool stop;
    unsigned source;       /* the site that the last switch made the source */
    uint64_t epoch;        /* after that switch */
    uint64_t wanted_epoch; /* after the switch that run_mirror_switch drives */
    struct err refusal;    /* the last one of that switch */
};

struct run {
    const struct run_options *options;
    struct run_report *report;
    struct fleet fleet;
    struct observer *observers[FLEET_SITES_MAX];
    unsigned site; /* of the latest fault */
    struct run_switches switches;
    struct run_moves *moves; /* NULL unless the sites are shards */
    struct recorder recorder;
    struct load load;
    struct schedule schedule;
    struct run_backups *backups; /* freed with mem_free; NULL if no backups are taken */
    char dir[RUN_TEXT_BYTES];
    char history_path[RUN_TEXT_BYTES + 16];
    uint64_t began_us; /* start of the load and of the schedule */
    uint64_t shown_us, shown_answered;
    uint64_t upgrade_us; /* when the upgrade is tried next; 0: never */
    const char *fault;   /* the active fault, for the progress line */
    bool temporary, recording;
};

/* Records a verdict. The report keeps the worst verdict, with the first reason that was given
 * for it. */
[[gnu::format(printf, 3, 4)]] void run_judge(struct run_report *r, enum run_verdict verdict,
                                             const char *fmt, ...);
/* Waits until `until_us`, while showing progress and ticking `faults` (which may be NULL).
 * Returns false if the run was interrupted or has failed. */
bool run_wait(struct run *r, uint64_t until_us, struct fault_run *faults, unsigned count);
/* Returns the number of answers so far, and sets that of the unknown outcomes. */
uint64_t run_answered(struct run *r, uint64_t *unknown);

/* run_drive.c: run_drive executes the fault schedule, and run_heal then removes all faults and
 * waits for the cluster to recover. */
void run_drive(struct run *r);
bool run_heal(struct run *r);
/* run_upgrade.c: run_upgrade_poll takes the step of the upgrade that is due, if any. After healing, run_upgrade_finish
 * takes the remaining ones, and returns false if they fail. */
void run_upgrade_poll(struct run *r);
bool run_upgrade_finish(struct run *r, uint32_t patience_ms);
/* run_compare.c: compares the state of all members at one index. */
void run_compare(struct run *r);
/*
 * run_mirror.c: run_mirror_bind makes a mirror of the sites, which switch between run_mirror_start and
 * run_mirror_stop. After healing, run_mirror_settle requires one more switch, and once the load has ended,
 * run_mirror_compare compares the standby with the source. Those that return false have given a verdict,
 * unless the run was interrupted or has failed.
 */
bool run_mirror_bind(struct run *r);
bool run_mirror_start(struct run *r);
void run_mirror_stop(struct run *r);
bool run_mirror_settle(struct run *r);
bool run_mirror_compare(struct run *r);
/* Brings a site to take MIRROR_FOLLOW, MIRROR_OFFER, MIRROR_PROMOTE or MIRROR_DEPOSE. If crash-mirror is among the
 * faults, its leader crashes at that step. `meanwhile` is called before each attempt, and may be NULL. */
bool run_mirror_step(struct run *r, unsigned site, enum mirror_step_kind step,
                     void (*meanwhile)(void *argument), void *argument);
/*
 * run_shards.c: run_shards_join makes one store of the sites. Ranges move at random between run_shards_start and
 * run_shards_stop. After healing, run_shards_settle requires some more moves, and that each key has one owner.
 * run_shards_end fills in the report. The results are as for a mirror.
 */
bool run_shards_join(struct run *r);
bool run_shards_start(struct run *r);
void run_shards_stop(struct run *r);
bool run_shards_settle(struct run *r);
void run_shards_end(struct run *r, bool settled);

/* How to drive one hand-over at a time. Only `advance` is called by another thread than the fleet's. */
struct run_hand_over {
    const char *name;
    /* Chooses the next hand-over without beginning it. The result is as for run_mirror_start. */
    bool (*choose)(struct run *r, const struct strike_plan *plan, unsigned sites[STRIKE_SIDES]);
    /* Sends the requests that are due. Returns true once it has ended, and each key has one owner. */
    bool (*advance)(struct run *r);
    uint64_t (*completed)(const struct run *r); /* how many there have been in the run */
    void (*give_up)(struct run *r,
                    const char *goal); /* reports a violation, with all sites' states */
};
extern const struct run_hand_over run_shards_move, run_mirror_switch;
/* run_hand_overs.c: takes the place of run_drive. Returns whether all hand-overs were completed. */
bool run_hand_overs(struct run *r);

/* run_promote.c: promotes the standby while the source still takes writes, and accounts for those. */
void run_promote(struct run *r);
/* run_backups.c: backups are taken between the first two calls, and the third restores and
 * checks them. If `h` is NULL, it adds their contents to the versioned records instead, and must
 * be called while the recorder is open. */
void run_backups_start(struct run *r);
void run_backups_stop(struct run *r);
void run_backups_judge(struct run *r, struct history *h);
/* run_verdict.c: reads the history back from its file and checks it. */
void run_judge_history(struct run *r);

/* Returns true, and makes the run inconclusive, if the cluster has refused the user. */
bool run_is_shut_out(struct run *r);

#endif
