/* Supervises the CMD of a lock: its process group, signals, terminal and guard; see child.h. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "lib/base/clock.h"

/* The longest sleep. Timeouts do not count the time in which the machine is suspended, and no
 * signal tells that this process has come to the foreground. */
enum { LOOK_US = 100 * 1000 };

static const struct {
    int number;
    bool ends;
} passed_on[] = {{SIGHUP, true},   {SIGINT, true},   {SIGQUIT, true},  {SIGTERM, true},
                 {SIGUSR1, false}, {SIGUSR2, false}, {SIGWINCH, false}};
enum { PASSED_ON = sizeof(passed_on) / sizeof(passed_on[0]) };

static struct timespec time_until(uint64_t until_us)
{
    uint64_t now_us = clock_now_us(), us = until_us > now_us ? until_us - now_us : 0;
    return (struct timespec){.tv_nsec = (long)(us < LOOK_US ? us : LOOK_US) * 1000};
}

/* ---- the guard ---- */

/* Receives deadlines until one passes or the socket is closed. */
static _Noreturn void guard(int fd, pid_t group, uint64_t kill_us)
{
    for (;;) {
        struct pollfd input = {.fd = fd, .events = POLLIN};
        struct timespec timeout = time_until(kill_us);
        if (ppoll(&input, 1, &timeout, NULL) > 0 ? read(fd, &kill_us, sizeof(kill_us)) <= 0
                                                 : clock_now_us() >= kill_us)
            break;
    }
    kill(-group, SIGKILL);
    _exit(0);
}

/* The guard has its own process group, so that a signal to ours does not reach it. */
static int start_guard(struct job *j, uint64_t kill_us)
{
    int fds[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0)
        return errno;
    j->guard = fork();
    if (j->guard == 0) {
        setpgid(0, 0);
        prctl(PR_SET_NAME, "raftkv-guard");
        close(fds[1]);
        guard(fds[0], j->pid, kill_us);
    }
    int why = j->guard < 0 ? errno : 0;
    close(fds[0]);
    j->guard_fd = fds[1];
    if (why != 0)
        close(fds[1]);
    else
        setpgid(j->guard, j->guard);
    return why;
}

void job_kill_at(struct job *j, uint64_t kill_us)
{
    send(j->guard_fd, &kill_us, sizeof(kill_us), MSG_NOSIGNAL | MSG_DONTWAIT);
}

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

/* Ctrl-Z is undone, because the shell cannot take over while this process goes on renewing. */
static void on_stopped(struct job *j, int signal_number)
{
    if (signal_number == SIGTTIN || signal_number == SIGTTOU) {
        j->wants_terminal = true;
    } else if (signal_number == SIGTSTP) {
        ctl_note("lock: a command that holds a lock cannot be suspended");
        kill(-j->pid, SIGCONT);
    }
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
    signal(SIGCHLD, SIG_DFL); /* if it were ignored, CMD's status would be discarded */
    sigprocmask(SIG_BLOCK, &j->signals, &j->signals_before);
}

/* CMD waits for a byte from the gate, by when its group, its guard and its terminal are set up. */
int job_start(struct job *j, const char *const *argv, uint64_t kill_us, struct err *err)
{
    pid_t parent = getpid();
    int gate[2];
    char byte;
    *j = (struct job){.wants_terminal = is_interactive()};
    block_signals(j);
    prctl(PR_SET_CHILD_SUBREAPER, 1); /* an orphan that nobody reaps would stay in the group */
    fflush(stdout);
    if (pipe2(gate, O_CLOEXEC) != 0)
        return err_errno(err, ERR_IO, errno, "cannot start the command");
    j->pid = fork();
    if (j->pid == 0) {
        close(gate[1]);
        if (read(gate[0], &byte, 1) != 1)
            _exit(EXIT_INTERNAL);
        sigprocmask(SIG_SETMASK, &j->signals_before, NULL);
        child_exec(argv, parent, SIGKILL);
    }
    int why = j->pid < 0 || setpgid(j->pid, j->pid) != 0 ? errno : start_guard(j, kill_us);
    if (why == 0) {
        j->terminal = open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC);
        offer_terminal(j);
        why = write(gate[1], "", 1) == 1 ? 0 : errno;
    }
    close(gate[0]);
    close(gate[1]);
    return why == 0 ? 0 : err_errno(err, ERR_IO, why, "cannot start the command");
}

/* A process that is stopped acts on a signal only when it is continued. */
void job_signal(struct job *j, int signal_number)
{
    j->signalled = true;
    kill(-j->pid, signal_number);
    kill(-j->pid, SIGCONT);
}

static void reap(struct job *j)
{
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
        if (pid == j->guard && !WIFSTOPPED(status)) {
            j->guard = 0;
        } else if (pid == j->pid && WIFSTOPPED(status)) {
            on_stopped(j, WSTOPSIG(status));
        } else if (pid == j->pid) {
            j->ended = true;
            j->wait_status = status;
        }
    }
}

void job_wait(struct job *j, uint64_t until_us)
{
    struct timespec timeout = time_until(until_us);
    int number = sigtimedwait(&j->signals, NULL, &timeout);
    for (size_t i = 0; i < PASSED_ON; i++) {
        if (passed_on[i].number == number && passed_on[i].ends)
            job_signal(j, number);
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
    return !j->ended || kill(-j->pid, 0) == 0;
}

bool job_end(struct job *j)
{
    bool had_terminal = j->terminal >= 0 && tcgetpgrp(j->terminal) == j->pid;
    if (j->guard > 0) {
        kill(j->guard, SIGKILL);
        waitpid(j->guard, NULL, 0);
    }
    close(j->guard_fd);
    if (had_terminal)
        tcsetpgrp(j->terminal, getpgrp());
    if (j->terminal >= 0)
        close(j->terminal);
    return had_terminal;
}
