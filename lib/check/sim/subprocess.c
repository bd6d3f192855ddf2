#include "lib/check/sim/subprocess.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    RUN_LIMIT_S = 120, /* CPU time; a normal run takes well under a second */
    EXIT_NOT_RUN = 75, /* exit status of a child that could not do its job */
};

/* Flushes each line, so that the trace of a run that crashes is complete. */
void sim_trace_to_file(void *file, const char *line)
{
    fprintf(file, "%s\n", line);
    fflush(file);
}

pid_t sim_fork(void)
{
    const struct rlimit none = {0, 0};
    pid_t parent = getpid();
    fflush(stdout);
    signal(SIGCHLD, SIG_DFL); /* an inherited SIG_IGN would hide the child's exit status */
    pid_t pid = fork();
    if (pid != 0)
        return pid;
    setrlimit(RLIMIT_CORE, &none);
    signal(SIGPROF, SIG_DFL);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        _exit(EXIT_NOT_RUN);
    return 0;
}

int sim_await(pid_t pid)
{
    int status = W_EXITCODE(0, SIGKILL); /* counts as a failure if waitpid fails */
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR) {
    }
    return status;
}

void sim_run_limited(const struct sim_setup *setup, struct sim_result *result)
{
    const struct itimerval limit = {.it_value.tv_sec = RUN_LIMIT_S};
    setitimer(ITIMER_PROF, &limit, nullptr);
    sim_run(setup, result);
}

int sim_check_not_killed(int status, uint64_t seed, struct err *err)
{
    static const int own[] = {0, SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGPROF, SIGSEGV, SIGTRAP};
    int number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
        if (number == own[i])
            return 0;
    return err_set(err, ERR_IO, "the process of seed %" PRIu64 " was killed by signal %d (%s)",
                   seed, number, strsignal(number));
}

static void died(struct sim_result *r, int status)
{
    r->violated = true;
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGPROF)
        snprintf(r->what, sizeof(r->what), "the run did not finish within its CPU time limit");
    else
        snprintf(r->what, sizeof(r->what), "the run's process crashed with signal %d",
                 WIFSIGNALED(status) ? WTERMSIG(status) : 0);
}

static int run_into(const struct sim_setup *setup, struct sim_result *shared, struct err *err)
{
    pid_t pid = sim_fork();
    if (pid == 0) {
        if (!freopen("/dev/null", "w", stderr))
            _exit(EXIT_NOT_RUN);
        sim_run_limited(setup, shared);
        _exit(setup->trace && ferror(setup->trace_argument) ? EXIT_NOT_RUN : 0);
    }
    if (pid < 0)
        return err_errno(err, ERR_IO, errno, "cannot start a process for the run");
    int status = sim_await(pid);
    if (sim_check_not_killed(status, setup->seed, err) != 0)
        return ERR_IO;
    if (WIFEXITED(status) && WEXITSTATUS(status) == EXIT_NOT_RUN)
        return err_set(err, ERR_IO, "the run's process cannot write the trace");
    if (status != 0)
        died(shared, status);
    return 0;
}

int sim_run_in_subprocess(const struct sim_setup *setup, struct sim_result *result, struct err *err)
{
    struct sim_result *shared =
        mmap(nullptr, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED)
        return err_errno(err, ERR_IO, errno, "cannot allocate shared memory for the run's result");
    int code = run_into(setup, shared, err);
    if (code == 0)
        *result = *shared;
    munmap(shared, sizeof(*shared));
    return code;
}
