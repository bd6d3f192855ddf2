/* Runs the simulator in several worker processes, which keep their counters in shared memory. */
#include "cmd/raftkv-check/sim_jobs.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "lib/base/clock.h"
#include "lib/check/sim/subprocess.h"

enum { SECOND_MS = 1000 };

struct worker {
    pid_t pid;
    uint64_t seed; /* the seed that it is running; 0 between runs */
    bool violated;
    struct sim_totals totals;
};

struct shared {
    _Atomic uint64_t next;
    _Atomic bool stop;
    uint64_t first, last;
    uint64_t deadline_ms; /* 0: none */
    struct worker workers[SIM_JOBS_MAX];
};

static struct shared *shared;

static void add(struct sim_totals *t, const struct sim_totals *more)
{
    uint64_t *to = (uint64_t *)t;
    const uint64_t *from = (const uint64_t *)more;
    for (size_t i = 0; i < sizeof(*t) / sizeof(uint64_t); i++)
        to[i] += from[i];
}

void sim_totals_add(struct sim_totals *t, const struct sim_result *r)
{
    struct sim_totals one = {.seeds = 1,
                             .steps = r->steps,
                             .events = r->events,
                             .virtual_us = r->virtual_us,
                             .elections = r->elections,
                             .installs = r->installs,
                             .changes = r->changes,
                             .transfers = r->transfers,
                             .writes = r->writes,
                             .reads = r->reads,
                             .scans = r->scans,
                             .unknown = r->unknown,
                             .refused = r->refused,
                             .replayed = r->replayed,
                             .transactions = r->transactions,
                             .locks = r->locks,
                             .watched = r->watched};
    memcpy(one.faults, r->faults, sizeof(one.faults));
    for (int i = 0; i < MARKS; i++)
        one.marks[i] = r->marks[i] > 0;
    add(t, &one);
}

struct sim_totals sim_jobs_totals(void)
{
    struct sim_totals t = {};
    for (size_t i = 0; i < SIM_JOBS_MAX; i++)
        add(&t, &shared->workers[i].totals);
    return t;
}

/* Returns true if the seed should be run. The lower bound is checked because the counter may
 * wrap around. The first seed is run however short the time limit is. */
static bool is_wanted(uint64_t seed)
{
    bool late = shared->deadline_ms > 0 && clock_now_us() / 1000 >= shared->deadline_ms;
    return seed >= shared->first && seed <= shared->last && !atomic_load(&shared->stop) &&
           (!late || seed == shared->first);
}

static void work(struct worker *w, const struct sim_setup *setup)
{
    static struct sim_result result;
    struct sim_setup s = *setup;
    for (;;) {
        s.seed = atomic_fetch_add(&shared->next, 1);
        if (!is_wanted(s.seed))
            break;
        w->seed = s.seed;
        sim_run_limited(&s, &result);
        sim_totals_add(&w->totals, &result);
        if (result.violated) {
            w->violated = true;
            atomic_store(&shared->stop, true);
            _exit(0);
        }
        w->seed = 0;
    }
    _exit(0);
}

static void show_progress(uint64_t began_ms)
{
    struct sim_totals t = sim_jobs_totals();
    uint64_t took_ms = clock_now_us() / 1000 - began_ms + 1;
    uint64_t faults = 0;
    for (int i = 0; i < SIM_FAULT_KINDS; i++)
        faults += t.faults[i];
    fprintf(stderr,
            "\r%" PRIu64 " seeds, %" PRIu64 " steps, %" PRIu64 "/s, %.1f virtual hours, %" PRIu64
            " faults ",
            t.seeds, t.steps, t.steps * 1000 / took_ms, (double)t.virtual_us / 3.6e9, faults);
}

/* Stops the other workers if one has died, because a dead worker cannot set the flag itself. */
static void look_for_deaths(uint64_t job_count)
{
    for (uint64_t i = 0; i < job_count; i++) {
        pid_t pid = shared->workers[i].pid;
        siginfo_t end = {};
        if (pid > 0 && waitid(P_PID, (id_t)pid, &end, WEXITED | WNOHANG | WNOWAIT) == 0 &&
            end.si_status != 0)
            atomic_store(&shared->stop, true);
    }
}

/* Waits for all workers, and sets *seed to the lowest failing seed, if there is one. Returns an
 * error if a worker could not be started, died between runs, or was killed from outside. A
 * worker that crashed during a run counts as a failure of its seed. */
static int reap(uint64_t job_count, uint64_t *seed, struct err *err)
{
    int code = 0;
    for (uint64_t i = 0; i < job_count; i++) {
        const struct worker *w = &shared->workers[i];
        int status = w->pid > 0 ? sim_await(w->pid) : 0;
        if (w->pid > 0 && status == 0 && !w->violated)
            continue;
        if (w->seed == 0)
            code =
                err_set(err, ERR_IO, "a worker process could not be started, or died between runs");
        else if (sim_check_not_killed(status, w->seed, err) != 0)
            code = ERR_IO;
        else if (*seed == 0 || w->seed < *seed)
            *seed = w->seed;
    }
    return code;
}

int sim_jobs_many(const struct sim_setup *setup, const struct sim_jobs *jobs, uint64_t *seed,
                  struct err *err)
{
    uint64_t began_ms = clock_now_us() / 1000, job_count = jobs->count;
    int fds[2];
    *seed = 0;
    shared =
        mmap(nullptr, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED)
        return err_errno(err, ERR_IO, errno, "cannot allocate shared memory");
    if (pipe(fds) != 0)
        return err_errno(err, ERR_IO, errno, "cannot create a pipe");
    atomic_store(&shared->next, jobs->first);
    shared->first = jobs->first;
    shared->last = jobs->last;
    shared->deadline_ms = jobs->time_ms > 0 ? began_ms + jobs->time_ms : 0;
    for (uint64_t i = 0; i < job_count; i++) {
        pid_t pid = sim_fork();
        if (pid == 0) {
            close(fds[0]);
            work(&shared->workers[i], setup);
        }
        shared->workers[i].pid = pid;
    }
    close(fds[1]);
    bool live = isatty(STDERR_FILENO);
    struct pollfd p = {.fd = fds[0], .events = POLLIN};
    while (poll(&p, 1, SECOND_MS) <= 0) { /* the pipe closes when the last worker exits */
        look_for_deaths(job_count);
        if (live)
            show_progress(began_ms);
    }
    if (live)
        fputs("\r\033[K", stderr);
    close(fds[0]);
    return reap(job_count, seed, err);
}
