/*
 * Runs a check of data directories in a child process that has a scratch directory. The scratch
 * directory is deleted however the child ends, and also when this process receives SIGINT,
 * SIGTERM or SIGHUP.
 */
#ifndef RAFTKV_CHECK_SCRATCH_PROCESS_H
#define RAFTKV_CHECK_SCRATCH_PROCESS_H

#include "cmd/raftkv-check/check.h"
#include "lib/store/inspect.h"

/* The check to run on the command's operands. An error that it returns is reported as a usage
 * error. */
typedef int scratch_process_work(const char *const *paths, size_t path_count, const char *scratch,
                                 const struct finding_sink *sink, struct err *err);

/* Runs `work`, prints the result, and returns the exit status. The scratch directory is created
 * in `parent`, or in TMPDIR (default /tmp) if `parent` is NULL. */
int scratch_process_run(const struct program_command *command, const char *parent,
                        scratch_process_work *work, int operand_count, const char *const *operands);

#define SCRATCH_PROCESS_OPTION(variable)                                                           \
    {"temp-dir",  0,     OPT_STRING,                                                               \
     &(variable), "DIR", "put temporary copies here instead of in TMPDIR",                         \
     0,           0,     nullptr,                                                                  \
     "/tmp"}
#define SCRATCH_PROCESS_EXIT_CODES                                                                 \
    "Exit codes: 0 nothing is wrong, 2 usage, 9 something is wrong, 10 the check is incomplete\n"  \
    "(a node is using the directory, permission was denied, or there is no space for a copy).\n"

#endif
