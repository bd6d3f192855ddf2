/* The options of raftkv-check nodes, which raftkv-sim shares, because it does the work. */
#ifndef RAFTKV_CMD_CHECK_NODES_OPTIONS_H
#define RAFTKV_CMD_CHECK_NODES_OPTIONS_H

#include "lib/base/program.h"

extern struct nodes_options {
    const char *seeds, *only;
    uint64_t seed, time_ms, jobs, reduce_ms;
    int layout; /* enum layout */
    bool coverage, trace, keep_going;
} nodes_options;

/* Returns the command with its options, and with `run` as its function. */
struct program_command nodes_command_with(int (*run)(int, const char *const *));
/* Checks the options, and returns an exit status. It changes the seeds and the NODES_ITEMS flags of `skipped` only
 * if their options are given. */
int nodes_options_read(const struct program_command *command, uint64_t *first, uint64_t *last,
                       bool *skipped);

#endif
