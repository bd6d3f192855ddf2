/*
 * A run of the simulator in a process of its own, since a bug may crash it or never let it end.
 * For programs of one thread.
 */
#ifndef RAFTKV_SIM_APART_H
#define RAFTKV_SIM_APART_H

#include <sys/types.h>

#include "lib/base/err.h"
#include "lib/sim/sim.h"

/* As sim_run; a process that dies or does not end is a violation too. ERR_IO: it could not be made,
 * was killed, or could not write its trace, whose argument is a FILE. */
int sim_run_apart(const struct sim_setup *setup, struct sim_result *result, struct err *err);
void sim_trace_to_file(void *file, const char *line);

/* ---- its parts, for who runs many in one process ---- */

pid_t sim_fork(void);     /* the child leaves no core, and ends with its parent */
int sim_await(pid_t pid); /* its status, as of waitpid */
/* SIGPROF ends a run that goes on for ever; time in which the process stands still does not count. */
void sim_run_limited(const struct sim_setup *setup, struct sim_result *result);
/* An error if the process was ended from outside or by a limit, which says nothing of its seed. */
int sim_check_not_killed(int status, uint64_t seed, struct err *err);

#endif
