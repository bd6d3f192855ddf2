/*
 * Many runs of the simulator, in processes of their own. One thread.
 */
#ifndef RAFTKV_CMD_SIM_JOBS_H
#define RAFTKV_CMD_SIM_JOBS_H

#include "lib/base/err.h"
#include "lib/sim/sim.h"

enum { SIM_JOBS_MAX = 256 };

/* What many runs come to; numbers only. */
struct sim_totals {
    uint64_t seeds, steps, events, virtual_us;
    uint64_t elections, installs, changes, transfers;
    uint64_t writes, reads, scans, unknown, refused, replayed;
    uint64_t faults[SIM_FAULT_KINDS];
    uint64_t marks[MARKS]; /* seeds in which each came about */
};

struct sim_jobs {
    uint64_t first, last; /* seeds */
    uint64_t time_ms;     /* no new run is begun after it; 0: any time */
    uint64_t count;       /* processes at a time, 1 … SIM_JOBS_MAX */
};

/* Runs many until one fails, with a live line on stderr if that is a terminal. *seed: the lowest
 * that failed; 0: none did. An error: not all that was asked for was run. */
int sim_jobs_many(const struct sim_setup *setup, const struct sim_jobs *jobs, uint64_t *seed,
                  struct err *err);
struct sim_totals sim_jobs_totals(void); /* of sim_jobs_many */
void sim_totals_add(struct sim_totals *t, const struct sim_result *r);

#endif
