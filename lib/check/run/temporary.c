/* The keeper of a temporary cluster; see temporary.h. */
#include "lib/check/run/temporary.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/temp_dir.h"
#include "lib/check/run/fault/schedule.h"
#include "lib/net/url.h"

enum {
    FORM_MS = 30000,
    /* The clients for which the nodes have room, except during the fault `connections`. */
    CLIENTS = 128,
    LINE_BYTES = 4096,
    LOG_TAIL_BYTES = 2048,
};

static_assert(sizeof(struct temporary_endpoints) <= PIPE_BUF, "it is sent in one piece");
static_assert(TEMPORARY_NODES_MAX * sizeof("http://127.0.0.1:65535,") <= TEMPORARY_URLS_BYTES);

struct keeper {
    const struct temporary_options *options;
    struct fleet fleet;
    struct observer *observer; /* NULL without faults */
    uint64_t began_us;
    uint64_t term; /* of the last leader in the timeline */
    uint64_t injected[FAULT_SETS_MAX];
};

[[gnu::format(printf, 2, 3)]] static void say(const struct temporary_options *o, const char *fmt,
                                              ...)
{
    char line[LINE_BYTES];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(line, sizeof(line), fmt, ap);
    va_end(ap);
    o->say(line);
}

const char *temporary_refuses(const struct fault *fault)
{
    if (fault->needs & (FAULT_OF_SITES | FAULT_OF_MIRROR | FAULT_OF_SHARDS))
        return "needs several clusters";
    if (fault == &fault_membership || fault == &fault_lost_machine)
        return "replaces nodes, so the command's endpoints would become wrong";
    if (fault == &fault_divergence)
        return "falsifies the keys that the command reads";
    return nullptr;
}

/* ---- the faults and their timeline ---- */

static double seconds(const struct keeper *k)
{
    return (double)(clock_now_us() - k->began_us) / 1e6;
}

static void note_leader(struct keeper *k)
{
    struct observer_view view;
    observer_view(k->observer, &view);
    if (!view.leads || view.term <= k->term)
        return;
    k->term = view.term;
    say(k->options, "%6.1fs  %s leads", seconds(k), view.leader);
}

/* Waits for `ms`, or until the cluster has healed if the active fault, which may be NULL, damages a member. Returns false
 * if the cluster is to end, or has failed. */
static bool pass(struct keeper *k, uint32_t ms, struct fault_group *active)
{
    const uint64_t until_us = clock_now_us() + ms * UINT64_C(1000);
    const bool heals = active && active->parts[0].heals;
    while (heals ? active->parts[0].heals : clock_now_us() < until_us) {
        if (!fleet_wait(&k->fleet, FAULT_TICK_MS))
            return false;
        note_leader(k);
        for (unsigned i = 0; active && i < active->count; i++)
            fault_tick(&active->parts[i]);
    }
    return true;
}

static bool inject(struct keeper *k, const struct schedule_entry *entry)
{
    const struct fault_set *set = &k->options->sets[entry->set];
    char begun[FAULT_PARTS_MAX * FAULT_TEXT_BYTES], ended[sizeof(begun)];
    struct fault_group group;
    const double from = seconds(k);
    k->injected[entry->set]++;
    fault_group_begin(&group, set, &k->fleet, 0, k->observer, entry->seed);
    fault_group_describe(&group, begun, sizeof(begun));
    say(k->options, "%6.1fs  %s: %s", from, set->name, begun);
    pass(k, entry->for_ms, &group);
    fault_group_end(&group);
    if (k->fleet.interrupted || k->fleet.failed)
        return false;
    fault_group_describe(&group, ended, sizeof(ended));
    const bool has_news = strcmp(begun, ended) != 0;
    say(k->options, "%6.1fs  %s ends%s%s", seconds(k), set->name, has_news ? ": " : "",
        has_news ? ended : "");
    return true;
}

/* Injects the faults of a random schedule, and returns false if the cluster is to end. Each pause
 * keeps its length if a fault ends late, so that the clients can make progress. */
static bool follow_schedule(struct keeper *k, uint64_t seed)
{
    const struct temporary_options *o = k->options;
    struct schedule s;
    uint32_t ended_ms = 0;
    bool goes_on = true;
    schedule_draw(&s, seed, UINT32_MAX, o->set_count, fault_sets_gray(o->sets, o->set_count));
    for (const struct schedule_entry *e = s.entries; goes_on && e < s.entries + s.count; e++) {
        goes_on = pass(k, e->at_ms - ended_ms, nullptr) && inject(k, e);
        ended_ms = e->at_ms + e->for_ms;
    }
    schedule_release(&s);
    return goes_on;
}

static void sum_up(const struct keeper *k)
{
    const struct temporary_options *o = k->options;
    struct buf counts;
    buf_init(&counts, LINE_BYTES);
    for (unsigned i = 0; i < o->set_count; i++)
        buf_printf(&counts, "%s%" PRIu64 " %s", i > 0 ? ", " : "", k->injected[i], o->sets[i].name);
    say(o, "%6.1fs  faults: %s; --seed %" PRIu64 " repeats them", seconds(k),
        (const char *)counts.data, o->seed);
    buf_release(&counts);
}

static void inject_faults(struct keeper *k)
{
    k->began_us = clock_now_us();
    for (uint64_t seed = k->options->seed; follow_schedule(k, seed); seed++)
        continue;
    sum_up(k);
}

/* ---- the keeper ---- */

static void copy_urls(struct fleet *c, bool etcd, char out[TEMPORARY_URLS_BYTES])
{
    struct buf urls;
    buf_init(&urls, TEMPORARY_URLS_BYTES);
    fleet_urls(c, 0, etcd, &urls);
    snprintf(out, TEMPORARY_URLS_BYTES, "%s", (const char *)urls.data);
    buf_release(&urls);
}

static int start_cluster(struct keeper *k, const char *dir, struct err *err)
{
    const struct temporary_options *o = k->options;
    struct fleet *c = &k->fleet;
    int code = fleet_init(c, o->program, dir, nullptr, o->etcd ? CLIENT_ETCD : CLIENT_HTTP, err);
    if (code == 0 && o->set_count > 0)
        code =
            fault_prepare_fleet(c, fault_sets_needs(o->sets, o->set_count), o->seed, CLIENTS, err);
    code = code ? code : fleet_start(c, o->nodes, err);
    if (code == 0 && o->set_count > 0)
        code = observer_new(c, 0, &k->observer, err);
    if (code == 0 && !fleet_await_ready(c, nullptr, FORM_MS))
        code = err_set(err, ERR_UNREACHABLE, "the nodes did not form a cluster within %d s",
                       FORM_MS / 1000);
    return code;
}

static int announce(struct keeper *k, int ready, struct err *err)
{
    struct temporary_endpoints endpoints = {};
    copy_urls(&k->fleet, false, endpoints.http);
    if (k->options->etcd)
        copy_urls(&k->fleet, true, endpoints.etcd);
    else
        url_format("127.0.0.1", free_port(), endpoints.etcd, sizeof(endpoints.etcd));
    if (k->options->set_count > 0)
        say(k->options, "seed %" PRIu64, k->options->seed);
    return write(ready, &endpoints, sizeof(endpoints)) > 0
               ? 0
               : err_errno(err, ERR_IO, errno, "cannot report the endpoints");
}

/* Shows the end of a node's log. The logs are about to be deleted, and only they tell why a node
 * has exited. */
static void show_log(const struct keeper *k, const struct fleet_member *m)
{
    char path[FLEET_PATH_BYTES], line[LINE_BYTES];
    fleet_log_path(&k->fleet, m, path);
    FILE *log = fopen(path, "re");
    if (!log)
        return;
    bool is_cut = fseek(log, -LOG_TAIL_BYTES, SEEK_END) == 0;
    for (; fgets(line, sizeof(line), log); is_cut = false)
        if (!is_cut)
            say(k->options, "%s: %.*s", m->name, (int)strcspn(line, "\n"), line);
    fclose(log);
}

static void report_failure(const struct keeper *k)
{
    const struct fleet *c = &k->fleet;
    for (const struct fleet_member *m = c->members; m < c->members + c->count; m++)
        if (m->crashed && !m->may_end)
            show_log(k, m);
    say(k->options, "the cluster has failed: %s", c->why);
}

/* Runs the cluster until the keeper is told to stop, and returns false if it has failed. After a
 * failure, the remaining nodes serve until the caller has finished with them. */
static bool keep(const struct temporary *t, int ready)
{
    struct keeper k = {.options = t->options};
    struct fleet *c = &k.fleet;
    struct err err;
    const bool serves = start_cluster(&k, t->dir, &err) == 0 && announce(&k, ready, &err) == 0;
    if (!serves && !fleet_interrupted(c))
        fleet_fail(c, "%s", err.text);
    if (serves && k.observer)
        inject_faults(&k);
    while (fleet_wait(c, UINT32_MAX))
        continue;
    if (c->failed)
        report_failure(&k);
    while (serves && !fleet_interrupted(c))
        poll(&(struct pollfd){.fd = c->signals, .events = POLLIN}, 1, FAULT_TICK_MS);
    observer_free(k.observer);
    fleet_release(c);
    return !c->failed;
}

[[noreturn]] static void become_keeper(const struct temporary *t, pid_t caller, int ready)
{
    setsid();
    prctl(PR_SET_NAME, "raftkv-keeper");
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    unsetenv("NOTIFY_SOCKET"); /* the nodes are not the service that runs the caller */
    const bool sound = getppid() == caller && keep(t, ready);
    temp_dir_erase(t->dir, nullptr);
    _exit(sound ? EXIT_SUCCESS : EXIT_FAILURE);
}

/* ---- the caller ---- */

int temporary_start(struct temporary *t, const struct temporary_options *options, struct err *err)
{
    sigset_t all, before;
    int ends[2];
    *t = (struct temporary){.options = options};
    if (pipe2(ends, O_CLOEXEC) != 0)
        return err_errno(err, ERR_IO, errno, "cannot start the cluster");
    const pid_t caller = getpid();
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    signal(SIGCHLD, SIG_DFL); /* if inherited as ignored, the keeper's status would be lost */
    int code = temp_dir_make(nullptr, "raftkv-with-", t->dir, sizeof(t->dir), err);
    t->keeper = code == 0 ? fork() : -1;
    if (t->keeper == 0)
        become_keeper(t, caller, ends[1]);
    if (code == 0 && t->keeper < 0) {
        code = err_errno(err, ERR_IO, errno, "cannot start the cluster");
        temp_dir_erase(t->dir, nullptr);
    }
    sigprocmask(SIG_SETMASK, &before, nullptr);
    close(ends[1]);
    t->ready = ends[0];
    if (code != 0)
        close(t->ready);
    return code;
}

bool temporary_endpoints(const struct temporary *t, struct temporary_endpoints *out)
{
    return read(t->ready, out, sizeof(*out)) == sizeof(*out);
}

bool temporary_stop(struct temporary *t)
{
    char text[FLEET_TEXT_BYTES];
    struct err err;
    int status = 0;
    kill(t->keeper, SIGTERM);
    kill(t->keeper, SIGCONT);
    while (waitpid(t->keeper, &status, 0) < 0 && errno == EINTR)
        continue;
    close(t->ready);
    if (WIFSIGNALED(status)) {
        describe_status(status, text, sizeof(text));
        say(t->options, "the cluster has failed: its keeper process ended with %s", text);
    }
    const bool erased = temp_dir_erase(t->dir, &err) == 0;
    if (!erased)
        say(t->options, "%s", err.text);
    return status == 0 && erased;
}
