/*
 * Runs a program whose syncs take longer, for `make bench-matrix`.
 *
 *     slow-disk MILLISECONDS PROGRAM [ARGUMENT...]
 *
 * SIGTERM kills the program at once, because a clean shutdown would need many syncs. The status is that of the program, or 1
 * if it was killed.
 */
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/opt.h"
#include "lib/check/run/fault/sync_delay.h"

int main(int argc, char **argv)
{
    struct sync_delay *delay;
    struct err err = {};
    sigset_t ends, before;
    uint64_t ms;
    if (argc < 3 || opt_parse_uint(argv[1], &ms) != 0 || ms > UINT32_MAX) {
        fputs("usage: slow-disk MILLISECONDS PROGRAM [ARGUMENT...]\n", stderr);
        return 2;
    }
    sigemptyset(&ends);
    sigaddset(&ends, SIGTERM);
    sigaddset(&ends, SIGCHLD);
    sigprocmask(SIG_BLOCK, &ends, &before);
    if (sync_delay_new(&delay, &err) != 0) {
        fprintf(stderr, "slow-disk: %s\n", err.text);
        return 1;
    }
    sync_delay_set(delay, 0, (uint32_t)ms);
    const pid_t pid = fork();
    if (pid == 0 && sigprocmask(SIG_SETMASK, &before, nullptr) == 0 &&
        prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && sync_delay_enter(delay, 0))
        execvp(argv[2], argv + 2);
    if (pid <= 0) {
        perror(argv[2]);
        _exit(1);
    }
    int status = 0;
    while (waitpid(pid, &status, WNOHANG) == 0)
        if (sigwaitinfo(&ends, nullptr) == SIGTERM)
            kill(pid, SIGKILL);
    sync_delay_free(delay);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}
