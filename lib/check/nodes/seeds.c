/* Runs each seed in a real process of its own, because a run frees nothing and may crash. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/temp_dir.h"
#include "lib/check/nodes/fault/clones_internal.h"
#include "lib/check/nodes/fault/formats_internal.h"
#include "lib/check/nodes/fault/load_internal.h"
#include "lib/check/nodes/fault/narrow_internal.h"
#include "lib/check/nodes/fault/signals_internal.h"
#include "lib/check/nodes/fault/space_internal.h"
#include "lib/check/sim/subprocess.h"

enum { JOBS_MAX = 256, DESCRIPTORS = 2000, SET_UP_FAILED = 70 };
/* A run that takes more CPU time is in an endless loop. */
#ifdef __SANITIZE_ADDRESS__
enum { CPU_S = 300 };
#else
enum { CPU_S = 30 };
#endif
enum { FREE_BYTES_MIN = 8 << 20 }; /* with less, a failure may be the host's fault */

[[gnu::weak]] void write_coverage(void) __asm__("__gcov_dump");

struct job {
    pid_t pid; /* 0: it is free */
    uint64_t seed;
    struct nodes_result result;
};

static struct job *jobs; /* shared with the children */
static char top[PATH_MAX];
static volatile sig_atomic_t interrupted;

static void on_signal(int signum)
{
    interrupted = signum;
}

/* ---- directories ---- */

static const char *directory_of(const struct job *j)
{
    static char path[PATH_MAX + sizeof("/000")];
    snprintf(path, sizeof(path), "%s/%03u", top, (unsigned)(j - jobs) % JOBS_MAX);
    return path;
}

int nodes_init(struct nodes_programs *programs, struct err *err)
{
    const char *parent = getenv("TMPDIR");
    const struct sigaction action = {.sa_handler = on_signal};
    if (!parent || !*parent)
        parent = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
    jobs = mmap(nullptr, JOBS_MAX * sizeof(*jobs), PROT_READ | PROT_WRITE,
                MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (jobs == MAP_FAILED)
        return err_errno(err, ERR_IO, errno, "cannot allocate shared memory");
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_max < DESCRIPTORS)
        return err_set(err, ERR_IO, "a run needs %d open files; raise ulimit -n", DESCRIPTORS);
    if (temp_dir_make(parent, "raftkv-sim.", top, sizeof(top), err) != 0)
        return ERR_IO;
    sigaction(SIGINT, &action, nullptr);
    sigaction(SIGTERM, &action, nullptr);
    sigaction(SIGHUP, &action, nullptr);
    world.programs = programs;
    coverage_init();
    return 0;
}

void nodes_release(void)
{
    temp_dir_erase(top, nullptr);
    if (interrupted) {
        signal(interrupted, SIG_DFL);
        raise(interrupted);
    }
}

/* ---- one run ---- */

[[noreturn]] static void run_child(struct job *j, const struct nodes_setup *setup)
{
    static char *no_variables[] = {nullptr};
    struct rlimit files;
    environ = no_variables;
    setenv("RAFTKV_TEST_BRIEF_LISTENING", "1", true); /* so that some calls come late */
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = DESCRIPTORS; /* below the simulated ones */
    signal(SIGINT, SIG_DFL);
    signal(SIGTERM, SIG_DFL);
    signal(SIGHUP, SIG_DFL);
    if (mkdir(directory_of(j), 0700) != 0 || chdir(directory_of(j)) != 0 ||
        !freopen("/dev/null", "r", stdin) || setrlimit(RLIMIT_NOFILE, &files) != 0)
        _exit(SET_UP_FAILED);
    setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_S, CPU_S + 1});
    umask(022);
    world.setup = setup;
    world.result = &j->result;
    timeline_start();
    plan_draw();
    os_run(&world.plan.os, &world.programs->libraries,
           world.plan.layout == LAYOUT_SPACE     ? space_run
           : world.plan.layout == LAYOUT_NARROW  ? narrow_run
           : world.plan.layout == LAYOUT_SIGNALS ? signals_run
           : world.plan.layout == LAYOUT_CLONES  ? clones_run
           : world.plan.layout == LAYOUT_FORMATS ? formats_run
           : world.plan.layout == LAYOUT_LOAD    ? load_run
                                                 : run_seed);
    j->result.trace = os_trace();
    j->result.virtual_us = os_now();
    coverage_finish();
    if (write_coverage)
        write_coverage();
    _exit(0);
}

static int start(struct job *j, const struct nodes_setup *setup, struct err *err)
{
    *j = (struct job){.seed = setup->seed};
    fflush(nullptr);
    pid_t pid = sim_fork();
    if (pid == 0)
        run_child(j, setup);
    if (pid < 0)
        return err_errno(err, ERR_IO, errno, "cannot start a process");
    j->pid = pid;
    return 0;
}

/* Waits for any job. A process that was killed from outside says nothing about its seed. */
static int reap(struct job **out, uint64_t *cpu_us, struct err *err)
{
    struct rusage used;
    int status;
    pid_t pid;
    while ((pid = wait4(-1, &status, 0, &used)) < 0 && errno == EINTR)
        for (const struct job *j = jobs; interrupted && j < jobs + JOBS_MAX; j++)
            if (j->pid > 0)
                kill(j->pid, SIGKILL);
    struct job *j = jobs;
    while (j < jobs + JOBS_MAX - 1 && j->pid != pid)
        j++;
    *out = j;
    j->pid = 0;
    struct statfs disk; /* statvfs is simulated */
    bool lacks_space =
        statfs(top, &disk) == 0 && disk.f_bavail * (uint64_t)disk.f_bsize < FREE_BYTES_MIN;
    temp_dir_erase(directory_of(j), nullptr);
    *cpu_us += (uint64_t)(used.ru_utime.tv_sec + used.ru_stime.tv_sec) * OS_S +
               (uint64_t)(used.ru_utime.tv_usec + used.ru_stime.tv_usec);
    int signum = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (interrupted || signum == SIGKILL || signum == SIGTERM || signum == SIGINT ||
        signum == SIGPIPE)
        return err_set(err, ERR_IO, "the run of seed %" PRIu64 " was killed from outside", j->seed);
    if (!signum && WEXITSTATUS(status) == SET_UP_FAILED)
        return err_set(err, ERR_IO, "cannot prepare the directory %s", directory_of(j));
    if (signum == SIGXFSZ || (lacks_space && (status != 0 || j->result.broken)))
        return err_set(
            err, ERR_IO,
            "there is not enough space for the files in %s; set TMPDIR, or raise ulimit -f", top);
    if (status != 0) {
        j->result.broken = signum == SIGXCPU ? PROMISE_BUSY : PROMISE_CRASH;
        j->result.keys = ALL_KEYS;
        snprintf(j->result.text, sizeof(j->result.text), "the process of the run has ended: %s",
                 signum ? strsignal(signum) : "a sanitizer has reported an error");
    }
    return 0;
}

int nodes_run(const struct nodes_setup *setup, struct nodes_result *result, struct err *err)
{
    struct job *j = jobs;
    uint64_t cpu_us = 0;
    int code = start(j, setup, err);
    code = code ? code : reap(&j, &cpu_us, err);
    *result = j->result;
    return code;
}

/* ---- many runs ---- */

static void add_up(struct nodes_totals *t, const struct nodes_result *r)
{
    t->seeds++;
    t->virtual_us += r->virtual_us;
    t->calls += r->calls;
    t->commits += r->commits;
    t->events += r->events;
    t->faults += r->faults;
    t->acts += r->acts;
    for (size_t i = 0; i < NODES_SITUATIONS; i++)
        t->situations[i] += r->situations[i] > 0;
}

int nodes_run_series(const struct nodes_series *series, struct nodes_setup *setup,
                     struct nodes_result *result, struct nodes_totals *totals, struct err *err)
{
    uint64_t next = series->first, running = 0, failed = 0,
             until_us = clock_now_us() + series->time_ms * 1000;
    int code = 0;
    result->broken = PROMISE_KEPT;
    for (struct job *j = jobs;; running--) {
        while (running < series->jobs && running < JOBS_MAX && code == 0 && !failed &&
               next <= series->last &&
               (next == series->first || series->time_ms == 0 || clock_now_us() < until_us)) {
            for (j = jobs; j->pid != 0;)
                j++;
            setup->seed = next++;
            code = start(j, setup, err);
            running += code == 0;
        }
        if (running == 0)
            break;
        int ended = reap(&j, &totals->cpu_us, code ? nullptr : err);
        code = code ? code : ended;
        add_up(totals, &j->result);
        if (j->result.broken && series->goes_on) {
            series->goes_on(j->seed, &j->result);
        } else if (j->result.broken && (!failed || j->seed < failed)) {
            failed = j->seed;
            *result = j->result;
        }
    }
    setup->seed = failed;
    return code;
}
