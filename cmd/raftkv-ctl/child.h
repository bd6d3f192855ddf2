/* Starts the CMD of a command, and supervises that of lock and put. */
#ifndef RAFTKV_CMD_CTL_CHILD_H
#define RAFTKV_CMD_CTL_CHILD_H

#include <signal.h>
#include <sys/types.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/process/child.h"
#include "lib/base/process/guard.h"

/* ---- child.c ---- */

/* Returns the number of operands before "--". The others are CMD and its arguments. */
int child_own_operands(int argc, const char *const *argv);
/* Returns EXIT_DONE unless CMD certainly cannot be run, which it reports. */
int child_check(const struct ctl *c, const char *name);
/* Makes a raftkv-ctl in CMD use the same endpoints, TLS files and fences as this one. */
void child_export(const struct ctl *c);
void child_export_number(const char *name, uint64_t value);

/* ---- job.c ---- */

/* A job is CMD in a process group of its own, with all its descendants, below a guard. */
struct job {
    pid_t pid; /* of CMD, and of its group */
    struct guard guard;
    bool adopts;  /* if the guard is killed, its children become the only ones of this process */
    int terminal; /* the controlling terminal; -1 if there is none */
    bool wants_terminal; /* CMD should be the terminal's foreground job whenever this process is */
    bool signalled;      /* a signal that asks CMD to end was sent to it */
    bool ended;          /* CMD has ended, although its descendants may remain */
    int wait_status;
    sigset_t signals, signals_before;
};

/* Blocks the signals that interrupt the work before a job, so that the work can be undone before
 * the process ends. */
void job_block_interrupts(sigset_t *interrupts);
/* Returns whether a signal of the sigset_t `interrupts` is pending. */
bool job_is_interrupted(void *interrupts);
/* Starts CMD as a job. Call it before any thread is created. Times are those of clock_now_us. */
int job_start(struct job *j, const char *const *argv, uint64_t kill_us, struct err *err);
/* These send SIGTERM to all processes, or to those that a signal to CMD's group has not reached. */
void job_terminate(struct job *j);
void job_terminate_other_groups(const struct job *j);
/* Passes signals on and tends the terminal. Returns when something has happened, and at the latest
 * at `until_us`. */
void job_wait(struct job *j, uint64_t until_us);
/* Makes job_wait return. Any thread may call it. */
void job_wake(void);
bool job_has_processes(const struct job *j);
/* Dismisses the guard and takes the terminal back. Returns true if CMD had the terminal. */
bool job_end(struct job *j);
/* Ctrl-C has reached only CMD's group, but a script that runs this command must be interrupted too. */
void job_pass_interrupt_back(const struct job *j);

#endif
