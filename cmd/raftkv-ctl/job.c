/* Supervises the CMD of lock and put: its process group, signals and terminal; see child.h. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"

static const struct {
    int number;
    bool ends;
} passed_on[] = {{SIGHUP, true},   {SIGINT, true},   {SIGQUIT, true},  {SIGTERM, true},
                 {SIGUSR1, false}, {SIGUSR2, false}, {SIGWINCH, false}};
enum { PASSED_ON = sizeof(passed_on) / sizeof(passed_on[0]) };

/* ---- the terminal ---- */

/* Another program of a pipeline, such as a pager, may need the terminal. CMD then gets it only when
 * it is stopped for using it. */
static bool is_interactive(void)
{
    struct stat output;
    return isatty(STDIN_FILENO) && fstat(STDOUT_FILENO, &output) == 0 && !S_ISFIFO(output.st_mode);
}

static bool offer_terminal(const struct job *j)
{
    return j->wants_terminal && j->terminal >= 0 && tcgetpgrp(j->terminal) == getpgrp() &&
           tcsetpgrp(j->terminal, j->pid) == 0;
}

/* Handles a signal that has stopped CMD. Ctrl-Z is undone, because the shell cannot take over while
 * this process goes on renewing. */
static void on_stopped(struct job *j, int signal_number)
{
    if (signal_number == SIGTTIN || signal_number == SIGTTOU) {
        j->wants_terminal = true;
    } else if (signal_number == SIGTSTP) {
        ctl_note("a command that holds a lock or keeps a key cannot be suspended");
        kill(-j->pid, SIGCONT);
    }
}

/* ---- before the job ---- */

static const int interrupting[] = {SIGHUP, SIGINT, SIGTERM};

/* A signal that was ignored or blocked when this process started does not interrupt it. */
void job_block_interrupts(sigset_t *interrupts)
{
    sigset_t blocked;
    sigprocmask(SIG_BLOCK, nullptr, &blocked);
    sigemptyset(interrupts);
    for (size_t i = 0; i < sizeof(interrupting) / sizeof(interrupting[0]); i++) {
        struct sigaction action;
        sigaction(interrupting[i], nullptr, &action);
        if (action.sa_handler != SIG_IGN && !sigismember(&blocked, interrupting[i]))
            sigaddset(interrupts, interrupting[i]);
    }
    sigprocmask(SIG_BLOCK, interrupts, nullptr);
}

bool job_is_interrupted(void *interrupts)
{
    sigset_t pending;
    sigpending(&pending);
    for (size_t i = 0; i < sizeof(interrupting) / sizeof(interrupting[0]); i++)
        if (sigismember(&pending, interrupting[i]) && sigismember(interrupts, interrupting[i]))
            return true;
    return false;
}

/* ---- the job ---- */

static void block_signals(struct job *j)
{
    sigemptyset(&j->signals);
    for (size_t i = 0; i < PASSED_ON; i++)
        sigaddset(&j->signals, passed_on[i].number);
    sigaddset(&j->signals, SIGCHLD);
    sigaddset(&j->signals, SIGTSTP);
    sigaddset(&j->signals, SIGTTIN);
    sigaddset(&j->signals, SIGTTOU);
    sigaddset(&j->signals, SIGPIPE);
    sigprocmask(SIG_BLOCK, &j->signals, &j->signals_before);
}

/* CMD waits for a byte from the gate, by when its group, its guard and its terminal are set up. */
int job_start(struct job *j, const char *const *argv, uint64_t kill_us, struct err *err)
{
    siginfo_t child;
    int gate[2];
    char byte;
    *j = (struct job){.wants_terminal = is_interactive()};
    block_signals(j);
    /* Children from before an exec could not be told from the orphans of a guard. */
    j->adopts = waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) != 0 && getpid() != 1 &&
                prctl(PR_SET_CHILD_SUBREAPER, 1) == 0;
    fflush(stdout);
    if (pipe2(gate, O_CLOEXEC) != 0)
        return err_errno(err, ERR_IO, errno, "cannot start the command");
    j->pid = guard_fork(&j->guard, &(struct guard_options){.own_group = true, .kill_us = kill_us});
    if (j->pid == 0) {
        close(gate[1]);
        if (read(gate[0], &byte, 1) != 1)
            _exit(EXIT_INTERNAL);
        sigprocmask(SIG_SETMASK, &j->signals_before, nullptr);
        child_exec(argv, j->guard.pid, SIGKILL);
    }
    int why = j->pid < 0 ? errno : 0;
    if (why == 0) {
        j->terminal = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC);
        offer_terminal(j);
        why = write(gate[1], "", 1) == 1 ? 0 : errno;
    }
    close(gate[0]);
    close(gate[1]);
    return why == 0 ? 0 : err_errno(err, ERR_IO, why, "cannot start the command");
}

/* The lock is still held, so a server may stop its workers in other groups in its own order. */
static void ask_to_end(struct job *j, int signal_number)
{
    j->signalled = true;
    kill(-j->pid, signal_number);
    kill(-j->pid, SIGCONT);
}

void job_terminate(struct job *j)
{
    j->signalled = true;
    if (job_has_processes(j))
        descendants_signal(j->guard.pid, -j->pid, SIGTERM);
}

void job_terminate_other_groups(const struct job *j)
{
    if (job_has_processes(j))
        descendants_signal_outside(j->guard.pid, j->pid, SIGTERM);
}

static void kill_unguarded(const struct job *j)
{
    kill(-j->pid, SIGKILL);
    while (j->adopts && descendants_signal(getpid(), 0, SIGKILL) > 0)
        usleep(GUARD_KILL_AGAIN_US);
}

static void reap(struct job *j)
{
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
        if (pid == j->guard.pid && WIFSTOPPED(status)) {
            kill(pid, SIGCONT);
        } else if (pid == j->guard.pid) {
            j->guard.pid = 0;
            if (status != 0)
                kill_unguarded(j);
        }
    }
    while (guard_status(&j->guard, false, &status)) {
        if (WIFSTOPPED(status)) {
            on_stopped(j, WSTOPSIG(status));
        } else {
            j->ended = true;
            j->wait_status = status;
        }
    }
    if (!j->ended && !job_has_processes(j)) {
        j->ended = true;
        j->wait_status = W_EXITCODE(0, SIGKILL);
    }
}

/* The wait is cut into short steps, because no signal tells that this process has come to the
 * foreground. */
void job_wait(struct job *j, uint64_t until_us)
{
    struct timespec timeout = guard_step_until(until_us);
    int number = sigtimedwait(&j->signals, nullptr, &timeout);
    for (size_t i = 0; i < PASSED_ON; i++) {
        if (passed_on[i].number == number && passed_on[i].ends)
            ask_to_end(j, number);
        else if (passed_on[i].number == number)
            kill(-j->pid, number);
    }
    reap(j);
    if (!j->ended && offer_terminal(j))
        kill(-j->pid, SIGCONT);
}

void job_wake(void)
{
    kill(getpid(), SIGCHLD);
}

bool job_has_processes(const struct job *j)
{
    return j->guard.pid > 0;
}

bool job_end(struct job *j)
{
    bool had_terminal = j->terminal >= 0 && tcgetpgrp(j->terminal) == j->pid;
    guard_dismiss(&j->guard);
    if (had_terminal)
        tcsetpgrp(j->terminal, getpgrp());
    if (j->terminal >= 0)
        close(j->terminal);
    return had_terminal;
}

void job_pass_interrupt_back(const struct job *j)
{
    if (!j->signalled && WIFSIGNALED(j->wait_status) && WTERMSIG(j->wait_status) == SIGINT) {
        kill(0, SIGINT);
        sigprocmask(SIG_SETMASK, &j->signals_before, nullptr);
    }
}
