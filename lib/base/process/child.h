/* Runs a CMD that the user has given on the command line, with the conventions of a shell. */
#ifndef RAFTKV_BASE_CHILD_H
#define RAFTKV_BASE_CHILD_H

#include <sys/types.h>

enum { EXIT_CANNOT_RUN = 126, EXIT_NO_SUCH_COMMAND = 127, EXIT_BY_SIGNAL = 128 };

/* Whether a file has this name, in PATH unless the name has a slash. */
bool child_exists(const char *name);
/* Replaces this process by CMD. If CMD cannot be run, exits with 126 or 127, as a shell does. */
[[noreturn]] void child_become(const char *const *argv);
/* Does the same in a child after fork. CMD gets `death_signal` when `parent` ends. */
[[noreturn]] void child_exec(const char *const *argv, pid_t parent, int death_signal);
/* Converts the status from waitpid as a shell does. */
int child_exit_status(int wait_status);

#endif
