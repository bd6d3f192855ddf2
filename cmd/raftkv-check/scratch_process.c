/*
 * The parent process creates the scratch directory, waits for the child, and deletes the
 * directory. The child makes the copies, checks them and prints the findings. This way neither a
 * signal nor a failed assertion leaves a copy behind.
 */
#include "cmd/raftkv-check/scratch_process.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-check/findings.h"
#include "lib/base/temp_dir.h"

struct job {
    const struct program_command *command;
    scratch_process_work *work;
    const char *const *paths;
    size_t path_count;
};

/* ---- the child ---- */

static int look(const struct job *job, const char *scratch)
{
    struct findings findings;
    struct err err = {};
    findings_init(&findings);
    if (job->work(job->paths, job->path_count, scratch, &findings.sink, &err) != 0)
        return command_usage(job->command, "%s", err.text);
    return findings_result(&findings);
}

[[noreturn]] static void child(const struct job *job, const char *scratch, const sigset_t *before)
{
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    sigprocmask(SIG_SETMASK, before, nullptr);
    int status = look(job, scratch);
    if (fflush(stdout) != 0 || ferror(stdout)) {
        fprintf(stderr, "raftkv-check: cannot write the output: %s\n", strerror(errno));
        status = status == EXIT_DONE || status == EXIT_INCOMPLETE ? EXIT_INTERNAL : status;
    }
    _exit(status);
}

/* ---- the parent ---- */

/* Waits for the child to exit. If a terminating signal arrives first, kills the child and
 * returns that signal; otherwise returns 0. */
static int await(pid_t pid, const sigset_t *waited, int *status)
{
    int ending = 0;
    for (;;) {
        int signal = sigwaitinfo(waited, nullptr);
        if (signal > 0 && signal != SIGCHLD) {
            ending = signal;
            kill(pid, SIGKILL);
        }
        pid_t ended = waitpid(pid, status, ending ? 0 : WNOHANG);
        if (ended == pid || (ended < 0 && errno != EINTR))
            return ending;
    }
}

static int exit_status_of(const struct program_command *command, int status)
{
    if (WIFEXITED(status))
        return WEXITSTATUS(status);
    fprintf(stderr, "raftkv-check: %s: the checking process was killed by signal %d\n",
            command->name, WTERMSIG(status));
    return EXIT_INTERNAL;
}

int scratch_process_run(const struct program_command *command, const char *parent,
                        scratch_process_work *work, int operand_count, const char *const *operands)
{
    static const int signals[] = {SIGCHLD, SIGINT, SIGTERM, SIGHUP};
    const struct job job = {command, work, operands, (size_t)operand_count};
    char scratch[PATH_MAX];
    sigset_t waited, before;
    struct err err = {};
    int status = 0, ending = 0;
    sigemptyset(&waited);
    for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++)
        sigaddset(&waited, signals[i]);
    signal(SIGCHLD, SIG_DFL); /* if inherited as ignored, SIGCHLD would never arrive */
    sigprocmask(SIG_BLOCK, &waited, &before);
    if (temp_dir_make(parent, "raftkv-check-", scratch, sizeof(scratch), &err) != 0) {
        command_failed(command, &err);
        return EXIT_INCONCLUSIVE;
    }
    fflush(nullptr);
    pid_t pid = fork();
    if (pid == 0)
        child(&job, scratch, &before);
    if (pid > 0)
        ending = await(pid, &waited, &status);
    else
        err_errno(&err, ERR_IO, errno, "cannot start the checking process");
    if (temp_dir_erase(scratch, pid > 0 ? &err : nullptr) != 0 || pid < 0)
        command_failed(command, &err);
    if (ending) {
        signal(ending, SIG_DFL);
        raise(ending);
    }
    sigprocmask(SIG_SETMASK, &before, nullptr); /* delivers the signal raised above */
    return pid > 0 ? exit_status_of(command, status) : EXIT_INTERNAL;
}
