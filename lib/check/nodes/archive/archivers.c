/* The processes of `raftkv-ctl archive run`, and the faults of their host. */
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "lib/archive/keys.h"
#include "lib/base/program.h"
#include "lib/check/nodes/archive/archive_internal.h"

enum { ARCHIVERS_MAX = 2, POLL_US = 200000, STOP_S = 60 };

static const char *const two_run = "archive: two archivers run at once";

struct archive_site archive_site;

static struct archiver {
    const char *name;
    struct os_process *process;
    const char *endpoints, *last_line;
    uint64_t started_at, restart_at;
    uint64_t stopped_at; /* when it got SIGTERM, or 0 */
} archivers[ARCHIVERS_MAX];
static unsigned archiver_count;

#define EACH_ARCHIVER(a) for (struct archiver *a = archivers; a < archivers + archiver_count; a++)

/* ---- processes ---- */

static bool runs(const struct archiver *a)
{
    return a->process && os_wait(a->process, 0) == OS_RUNNING;
}

static void on_output(void *archiver, int, const char *line)
{
    struct archiver *a = archiver;
    if (strncmp(line, "assertion failed", strlen("assertion failed")) == 0)
        violated(PROMISE_CRASH, ALL_KEYS, "%s: %s", a->name, line);
    a->last_line = text("%s", line);
    tell(a->name, "%s", line);
}

/* An archiver tries its directories when it starts, and exits if they fail. */
static void on_end(void *archiver, int status)
{
    const struct archiver *a = archiver;
    const struct os_host *h = archive_site.host;
    const bool disk_failed = (h->full_until > 0 && strstr(a->last_line, "No space left")) ||
                             (h->sync_failed && strstr(a->last_line, "Input/output error"));
    if (status == OS_KILLED)
        return;
    tell(a->name, "exits with status %d", status);
    const bool has_stopped =
        a->stopped_at > 0 && (status == EXIT_UNAVAILABLE || lines_explain(status));
    if (!has_stopped && (status == EXIT_DONE || status == OS_ABORTED || !disk_failed))
        violated(PROMISE_CRASH, ALL_KEYS, "%s has ended with status %d: %s", a->name, status,
                 a->last_line);
}

/* The archivers get both sites of a mirror, but only one shard. Returns "" while no cluster serves. */
static const char *present_endpoints(void)
{
    EACH_CLUSTER(c)
        if (!c->stopped && c->commit_count > 0 && cluster_latest(c)->after->owned)
            return cluster_urls(world.plan.layout == LAYOUT_MIRROR ? nullptr : c);
    return "";
}

static void spawn(struct archiver *a, const char *endpoints)
{
    const struct archive_site *s = &archive_site;
    const char *line =
        text("raftkv-ctl%s --endpoints %s archive run --archive " ARCHIVE_PATH
             " %s --temp-dir temporary --interval %" PRIu64 "ms --base-interval %" PRIu64
             "ms --scrub-interval %" PRIu64 "ms --keep %" PRIu64 "ms --keep-daily %" PRIu64,
             ctl_options(), endpoints, s->key_option, s->interval_ms, s->base_interval_ms,
             s->scrub_interval_ms, s->keep_ms, s->keep_daily);
    tell(a->name, "$ %s", line);
    *a = (struct archiver){
        .name = a->name, .endpoints = endpoints, .last_line = "", .started_at = os_now()};
    a->process = start_program((struct os_command){.host = s->host,
                                                   .program = &world.programs->ctl,
                                                   .owner = a,
                                                   .output = on_output,
                                                   .ended = on_end},
                               line);
}

static void stop(struct archiver *a, uint64_t until)
{
    a->restart_at = MAX(a->restart_at, until);
    if (!runs(a) || a->stopped_at > 0)
        return;
    a->stopped_at = os_now();
    os_signal(a->process, SIGTERM);
}

static void keep_running(void *archiver)
{
    for (struct archiver *a = archiver;; os_sleep(POLL_US)) {
        const char *endpoints = present_endpoints();
        if (runs(a) && a->stopped_at > 0 && os_now() > a->stopped_at + STOP_S * OS_S)
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s does not stop", a->name);
        if (*endpoints && runs(a) && strcmp(endpoints, a->endpoints) != 0)
            stop(a, 0);
        if (*endpoints && !runs(a) && os_now() >= a->restart_at)
            spawn(a, endpoints);
    }
}

bool archivers_run_since(uint64_t at)
{
    EACH_ARCHIVER(a)
    if (!runs(a) || a->stopped_at > 0 || a->started_at > at)
        return false;
    return true;
}

void archivers_stop(void)
{
    EACH_ARCHIVER(a)
    stop(a, OS_NEVER);
    EACH_ARCHIVER(a)
    if (runs(a))
        os_wait(a->process, OS_NEVER);
}

void archivers_resume(void)
{
    EACH_ARCHIVER(a)
    a->restart_at = 0;
}

/* ---- faults ---- */

static void crash(struct archiver *a, uint64_t until)
{
    a->restart_at = MAX(a->restart_at, until);
    if (runs(a))
        os_signal(a->process, SIGKILL);
}

static void lose_power(struct archiver *a, uint64_t until)
{
    EACH_ARCHIVER(each)
    crash(each, until);
    archive_site.removals++;
    os_power_loss(a->process, until);
}

static void pause_archiver(struct archiver *a, uint64_t until)
{
    os_pause(a->process, until);
}

static void isolate(struct archiver *a, uint64_t until)
{
    uint64_t *cut_until = archive_site.host->cut_until;
    os_reset_connections(a->process, 2);
    EACH_NODE(n)
        cut_until[n->host->number] = MAX(cut_until[n->host->number], until);
}

static void fill_disk(struct archiver *, uint64_t until)
{
    os_disk_limit(archive_site.host, os_disk_used(archive_site.host), until);
}

static void fail_syncs(struct archiver *, uint64_t until)
{
    archive_site.host->sync_fails = true;
    os_sleep_until(until);
    archive_site.host->sync_fails = false;
}

static const struct fault_kind {
    const char *name;
    unsigned weight;
    void (*begin)(struct archiver *a, uint64_t until);
    bool (*damage)(struct prng *p); /* instead of `begin` */
} kinds[] = {
    {"crash of an archiver", 4, .begin = crash},
    {"orderly stop of an archiver", 2, .begin = stop},
    {"pause of an archiver", 2, .begin = pause_archiver},
    {"isolation of the archivers", 1, .begin = isolate},
    {"power loss of the archive", 5, .begin = lose_power},
    {"full archive", 2, .begin = fill_disk},
    {"failing sync of the archive", 1, .begin = fail_syncs},
    {"damage to the archive", 6, .damage = archive_damage},
    {"lifecycle rule of the archive", 2, .damage = archive_apply_lifecycle},
};

static const struct fault_kind *draw_kind(struct prng *p)
{
    const struct fault_kind *chosen = kinds;
    unsigned sum = 0;
    for (const struct fault_kind *k = kinds; k < kinds + COUNT(kinds); k++) {
        const bool possible = k->begin != lose_power || world.plan.os.power_fails;
        const unsigned weight = possible ? weight_of(k->name, k->weight) : 0;
        if (weight > 0 && prng_below(p, sum += weight) < weight)
            chosen = k;
    }
    return chosen;
}

static void strike(void *argument)
{
    const unsigned item = *(const unsigned *)argument;
    struct prng chance = random_stream("fault", item), *p = &chance;
    const struct fault_kind *kind = draw_kind(p);
    struct archiver *a = &archivers[prng_below(p, archiver_count)];
    const uint64_t longest_ms = ONE_OF(p, 100, 1000, 4000), duration_ms = between(p, 1, longest_ms);
    archive_await_moment(p);
    if (kind->begin && a->process) {
        const uint64_t until = os_now() + duration_ms * OS_MS;
        tell("fault", "%s at %s for %" PRIu64 " ms (item %u)", kind->name, a->name, duration_ms,
             item);
        reach(text("fault: %s", kind->name));
        kind->begin(a, until);
        os_sleep_until(until);
    } else if (kind->damage && kind->damage(p)) {
        reach(text("fault: %s", kind->name));
    }
    thread_ends();
}

/* ---- the start ---- */

void archivers_register(void)
{
    for (size_t i = 0; i < COUNT(kinds); i++)
        coverage_add_to(LAYOUT_ARCHIVE, text("fault: %s", kinds[i].name));
    coverage_add_to(LAYOUT_ARCHIVE, two_run);
    archive_lines_register();
    archive_bucket_register();
    archive_promise_register();
    archive_reads_register();
    archive_end_register();
}

static void prepare_site(struct prng *p)
{
    struct archive_site *s = &archive_site;
    char key[ARCHIVE_KEY_TEXT_BYTES];
    s->host = os_host_new(ARCHIVE_HOST);
    s->host->shared = true;
    s->host->wall_shift_ms = (int64_t)between(p, 0, WALL_SHIFT_MS);
    s->interval_ms = ONE_OF(p, 100, 300, 700);
    s->base_interval_ms = ONE_OF(p, 2000, 3000, 6000);
    s->keep_ms = ONE_OF(p, 0, 2000, 4000, KEEP_ALL_MS, KEEP_ALL_MS);
    s->keep_daily = ONE_OF(p, 0, 0, 1);
    s->key_option = one_in(p, 4) ? "" : "--archive-key archive.key";
    s->short_hold = one_in(p, 3);
    s->scrub_interval_ms = ONE_OF(p, 500, 3000);
    s->latency_us = ONE_OF(p, 0, 0, 5, 50) * OS_MS;
    archive_bucket_start();
    mkdir(ARCHIVE_HOST, 0700);
    mkdir("temporary", 0700);
    archive_key_generate(key);
    write_secret("archive.key", key);
}

void archivers_start(void)
{
    static unsigned items[ITEM_ARCHIVE_READS - ITEM_ARCHIVE_FAULTS];
    struct prng chance = random_stream("archivers", 0), *p = &chance;
    prepare_site(p);
    archiver_count = (unsigned)between(p, 1, ARCHIVERS_MAX);
    if (archiver_count > 1)
        reach(two_run);
    EACH_ARCHIVER(a)
    {
        a->name = text("archiver%td", a - archivers + 1);
        os_thread(keep_running, a);
    }
    for (unsigned i = 0, faults = (unsigned)ONE_OF(p, 0, 2, 4, 8); i < faults; i++) {
        if (item_runs(items[i] = ITEM_ARCHIVE_FAULTS + i)) {
            world.busy++;
            os_thread(strike, &items[i]);
        }
    }
    archive_reads_start();
}
