/*
 * The story of a simulated run: a shell script whose comments tell what happened, and whose one
 * command runs it again.
 */
#ifndef RAFTKV_CMD_SIM_STORY_H
#define RAFTKV_CMD_SIM_STORY_H

#include <stdio.h>

#include "lib/base/err.h"
#include "lib/sim/sim.h"

/* Runs it once more, with sim_jobs_alone. Errors of `out` are left to the caller. */
int sim_story_write(FILE *out, const struct sim_setup *setup, struct err *err);
void sim_story_trace(void *file, const char *line); /* for sim_setup.trace */

#endif
