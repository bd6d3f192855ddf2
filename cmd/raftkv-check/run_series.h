/* Executes the runs of one `raftkv-check run`, and shows their progress and their reports. */
#ifndef RAFTKV_CHECK_RUN_SERIES_H
#define RAFTKV_CHECK_RUN_SERIES_H

#include "lib/check/run/run.h"

enum { RUN_SERIES_MAX = 2 }; /* one run of moves, and one of switches */

/* Executes the runs in turn until one of them does not pass, and returns the exit status. If there are several,
 * each gets a directory below its `report`. `json_path` is the value of --json, or NULL. */
int run_series(const struct run_options *runs, unsigned count, const char *json_path);

#endif
