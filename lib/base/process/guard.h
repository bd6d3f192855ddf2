/*
 * The guard is the process between a program, its owner, and a CMD that the program runs for the user.
 *
 *     the owner  ---- deadlines ----> guard ---- CMD ---- its descendants
 *                <--- CMD's status --
 *
 * It is a subreaper, so all that CMD starts remains its descendant, even in another session or as an
 * orphan. It kills them at a deadline or when the owner dies, and exits with 0 when none is left. Even
 * SIGKILL or SIGSTOP to the owner therefore cannot leave a part of CMD running, for example without its lock.
 */
#ifndef RAFTKV_BASE_GUARD_H
#define RAFTKV_BASE_GUARD_H

#include <stdint.h>
#include <sys/types.h>
#include <time.h>

#define GUARD_NAME "raftkv-guard"
enum {
    GUARD_GRACE_MAX_US = 10 * 1000 * 1000, /* between SIGTERM and SIGKILL */
    GUARD_KILL_AGAIN_US = 10 * 1000,       /* a process may have forked during the search for it */
};

/* ---- guard.c ---- */

struct guard_options {
    bool own_group;   /* CMD leads a new process group */
    uint64_t kill_us; /* the first deadline (clock_now_us), or UINT64_MAX */
    /* If this is not 0, the death of the owner brings SIGTERM this long before SIGKILL. */
    uint64_t grace_us;
};

struct guard {
    pid_t pid; /* a caller that reaps the guard sets it to 0 */
    int deadlines, reports;
};

/* Like fork, but the new process is the child of a new guard. It may use only `g->pid`. */
pid_t guard_fork(struct guard *g, const struct guard_options *options);
/* Moves the deadline. The caller must have blocked SIGPIPE. */
void guard_kill_at(const struct guard *g, uint64_t kill_us);
/* Gets the next status of CMD, as from waitpid with WUNTRACED; SIGCHLD announces each. Returns false if
 * the guard has ended or, without `wait`, if there is none yet. */
bool guard_status(const struct guard *g, bool wait, int *status);
/* Makes the guard end the remaining processes as if the owner had died, and waits until it has. */
void guard_finish(struct guard *g);
/* Ends the guard, and leaves the remaining processes running. */
void guard_dismiss(struct guard *g);
/* Returns the timeout for one step of a sleep. It is short, because a timeout does not count the time in
 * which the machine is suspended. */
struct timespec guard_step_until(uint64_t until_us);

/* ---- descendants.c ---- */

/* Sends the signal once to each descendant. Unless it is 0, `known` names some of them as for kill(2),
 * and these are reached even without /proc. Only SIGKILL goes to another guard and its descendants, whose
 * own owner tends them. For SIGKILL, returns the number of living processes that got it. */
size_t descendants_signal(pid_t ancestor, pid_t known, int signal_number);
/* Sends a signal other than SIGKILL to those of them that are not in `group`. */
void descendants_signal_outside(pid_t ancestor, pid_t group, int signal_number);

#endif
