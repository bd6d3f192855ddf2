/*
 * Looking at data directories in a process of its own, beside a scratch directory that is deleted
 * however that process ends, and when we are told to end too (SIGINT, SIGTERM, SIGHUP).
 */
#ifndef RAFTKV_CMD_CHECK_ASIDE_H
#define RAFTKV_CMD_CHECK_ASIDE_H

#include "cmd/raftkv-check/check.h"
#include "lib/store/inspect.h"

/* The work to do on the command's operands. An error that it returns is a usage error. */
typedef int aside_work(const char *const *paths, size_t path_count, const char *scratch,
                       const struct finding_sink *sink, struct err *err);

/* `parent`: where the scratch directory is made; NULL: TMPDIR, or /tmp. Prints the result, and
 * returns the exit status. */
int aside_run(const struct program_command *command, const char *parent, aside_work *work,
              int operand_count, const char *const *operands);

#define ASIDE_OPTION(variable)                                                                     \
    {                                                                                              \
        "temp-dir", 0, OPT_STRING, &(variable), "DIR",                                             \
            "put temporary copies here instead of in TMPDIR", 0, 0, NULL, "/tmp"                   \
    }
#define ASIDE_EXIT_CODES                                                                           \
    "Exit codes: 0 nothing is wrong, 2 usage, 9 something is wrong, 10 the check is incomplete\n"  \
    "(a node is using the directory, permission was denied, or there is no space for a copy).\n"

#endif
