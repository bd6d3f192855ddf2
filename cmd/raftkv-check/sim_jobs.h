/*
 * Runs the simulator for many seeds in worker processes. Call these functions from one thread
 * only.
 */
#ifndef RAFTKV_CMD_SIM_JOBS_H
#define RAFTKV_CMD_SIM_JOBS_H

#include "lib/base/err.h"
#include "lib/check/sim/sim.h"

enum { SIM_JOBS_MAX = 256 };

/* Totals over many runs. All fields must be uint64_t, because the struct is summed as an array. */
struct sim_totals {
    uint64_t seeds, steps, events, virtual_us;
    uint64_t elections, installs, changes, transfers;
    uint64_t writes, reads, scans, unknown, refused, replayed;
    uint64_t transactions, locks, watched;
    uint64_t faults[SIM_FAULT_KINDS];
    uint64_t marks[MARKS]; /* number of seeds that reached each rare situation */
};

struct sim_jobs {
    uint64_t first, last; /* seeds */
    uint64_t time_ms;     /* no run starts after this time; 0: no limit */
    uint64_t count;       /* number of worker processes, 1 to SIM_JOBS_MAX */
};

/* Runs the seeds until one fails, and shows progress on stderr if that is a terminal. Sets *seed
 * to the lowest failing seed, or to 0 if none failed. An error means that not all of the
 * requested seeds were run. */
int sim_jobs_many(const struct sim_setup *setup, const struct sim_jobs *jobs, uint64_t *seed,
                  struct err *err);
struct sim_totals sim_jobs_totals(void); /* the totals of the last sim_jobs_many */
void sim_totals_add(struct sim_totals *t, const struct sim_result *r);

#endif
