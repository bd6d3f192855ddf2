/* The process that stops CMD and all its descendants; see guard.h. */
#include "lib/base/process/guard.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"

enum {
    STEP_US = 100 * 1000,
    VAIN_KILLS_MAX = 20, /* the processes that remain then may not be signalled by this user */
};

struct timespec guard_step_until(uint64_t until_us)
{
    uint64_t now_us = clock_now_us(), us = until_us > now_us ? until_us - now_us : 0;
    return (struct timespec){.tv_nsec = (long)(us < STEP_US ? us : STEP_US) * 1000};
}

/* ---- in the guard ---- */

struct duty {
    struct guard_options options;
    pid_t parent, command;
    bool ended;    /* CMD has been reaped */
    int deadlines; /* the descriptor on which deadlines arrive; -1 once the owner has died */
    int reports, signals;
};

static void signal_parent(const struct duty *d, int signal_number)
{
    if (getppid() == d->parent)
        kill(d->parent, signal_number);
}

/* Passes signals on to the owner, because a signal that CMD sends to its parent is meant for the
 * owner. */
static void forward_signals(const struct duty *d)
{
    struct signalfd_siginfo info;
    while (read(d->signals, &info, sizeof(info)) > 0)
        if (info.ssi_code == SI_USER && (pid_t)info.ssi_pid != getpid())
            signal_parent(d, (int)info.ssi_signo);
}

/* The first report is CMD's pid or a negative errno, and each further one is a status. */
static void report(const struct duty *d, int value)
{
    if (write(d->reports, &value, sizeof(value)) > 0)
        signal_parent(d, SIGCHLD);
}

/* Returns whether any descendant is left. */
static bool reap(struct duty *d)
{
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0) {
        if (pid == d->command && !d->ended) {
            d->ended = !WIFSTOPPED(status);
            forward_signals(d);
            report(d, status);
        }
    }
    return pid == 0;
}

static size_t signal_all(const struct duty *d, int signal_number)
{
    pid_t known = d->options.own_group ? -d->command : d->ended ? 0 : d->command;
    return descendants_signal(getpid(), known, signal_number);
}

static void take_deadline(struct duty *d)
{
    if (read(d->deadlines, &d->options.kill_us, sizeof(d->options.kill_us)) > 0)
        return;
    d->deadlines = -1;
    d->options.kill_us = clock_now_us() + d->options.grace_us;
    if (d->options.grace_us > 0)
        signal_all(d, SIGTERM);
}

static void await_news(struct duty *d, uint64_t until_us)
{
    struct pollfd inputs[] = {{.fd = d->deadlines, .events = POLLIN},
                              {.fd = d->signals, .events = POLLIN}};
    const struct timespec timeout = guard_step_until(until_us);
    ppoll(inputs, 2, &timeout, nullptr);
    forward_signals(d);
    while (d->deadlines >= 0 && poll(inputs, 1, 0) > 0)
        take_deadline(d);
}

[[noreturn]] static void serve(struct duty *d)
{
    while (reap(d) && clock_now_us() < d->options.kill_us)
        await_news(d, d->options.kill_us);
    for (unsigned vain = 0; reap(d) && (!d->ended || vain < VAIN_KILLS_MAX);) {
        vain = signal_all(d, SIGKILL) > 0 ? 0 : vain + 1;
        await_news(d, vain < VAIN_KILLS_MAX ? clock_now_us() + GUARD_KILL_AGAIN_US : UINT64_MAX);
    }
    _exit(0);
}

/* Turns this process into the guard and forks CMD. Returns only in CMD's process. The guard has its
 * own process group, so that no signal to the owner's group reaches it. If CMD stays in the owner's
 * group, the guard also leaves the session. Otherwise CMD's end could orphan that group, and the
 * kernel sends SIGHUP to an orphaned group if any of its processes is stopped. */
static void become_guard(struct duty *d)
{
    sigset_t all, before;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    d->signals = signalfd(-1, &all, SFD_CLOEXEC | SFD_NONBLOCK);
    d->command = d->signals < 0 ? -1 : fork();
    if (d->command == 0) {
        sigprocmask(SIG_SETMASK, &before, nullptr);
        return;
    }
    int result = d->command < 0 ? -errno : d->command;
    if (d->command > 0 && d->options.own_group)
        setpgid(d->command, d->command);
    if (d->options.own_group)
        setpgid(0, 0);
    else
        setsid();
    prctl(PR_SET_NAME, GUARD_NAME);
    fcntl(d->reports, F_SETFL, O_NONBLOCK); /* a stopped owner must not block the guard */
    report(d, result);
    serve(d);
}

/* ---- in the owner ---- */

pid_t guard_fork(struct guard *g, const struct guard_options *options)
{
    int down[2], up[2];
    if (pipe2(down, O_CLOEXEC | O_NONBLOCK) != 0)
        return -1;
    if (pipe2(up, O_CLOEXEC) != 0) {
        close(down[0]);
        close(down[1]);
        return -1;
    }
    struct duty duty = {
        .options = *options, .parent = getpid(), .deadlines = down[0], .reports = up[1]};
    signal(SIGCHLD, SIG_DFL); /* if it were ignored, CMD's status would be discarded */
    *g = (struct guard){.pid = fork(), .deadlines = down[1], .reports = up[0]};
    if (g->pid == 0) {
        close(down[1]);
        close(up[0]);
        g->pid = getpid();
        become_guard(&duty);
        return 0;
    }
    int result = g->pid < 0 ? -errno : -ECHILD;
    close(down[0]);
    close(up[1]);
    if (guard_status(g, true, &result) && result > 0)
        return result;
    guard_dismiss(g);
    errno = -result;
    return -1;
}

void guard_kill_at(const struct guard *g, uint64_t kill_us)
{
    ssize_t written = write(g->deadlines, &kill_us, sizeof(kill_us));
    (void)written; /* a guard that has ended needs no deadline */
}

bool guard_status(const struct guard *g, bool wait, int *status)
{
    struct pollfd input = {.fd = g->reports, .events = POLLIN};
    return (wait || poll(&input, 1, 0) > 0) && read(g->reports, status, sizeof(*status)) > 0;
}

void guard_finish(struct guard *g)
{
    close(g->deadlines);
    waitpid(g->pid, nullptr, 0);
    close(g->reports);
}

void guard_dismiss(struct guard *g)
{
    if (g->pid > 0) {
        kill(g->pid, SIGKILL);
        waitpid(g->pid, nullptr, 0);
    }
    close(g->deadlines);
    close(g->reports);
}
