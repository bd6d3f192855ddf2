/* The phases of a run, from creating its directory to the verdict; see run.h. */
#include "lib/check/run/run_internal.h"

#include <signal.h>
#include <stdarg.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/check/run/admin.h"

enum {
    FORM_MS = 30000,
    PREPARE_MS = 15000,
    FINISH_MS = 30000,
    STOP_MS = 15000,
};

static const char *const words[] = {"ok", "violated", "inconclusive"};

const char *run_verdict_word(enum run_verdict v)
{
    return words[v];
}

void run_judge(struct run_report *r, enum run_verdict verdict, const char *fmt, ...)
{
    va_list ap;
    if (r->verdict == RUN_VIOLATED || r->verdict == verdict)
        return;
    r->verdict = verdict;
    va_start(ap, fmt);
    vsnprintf(r->why, sizeof(r->why), fmt, ap);
    va_end(ap);
}

void run_report_release(struct run_report *r)
{
    stats_release(&r->stats);
    mem_free(r->events);
    mem_free(r->leaders);
}

/* ---- the directory ---- */

static int make_directory(struct run *r, struct err *err)
{
    if (!r->options->report) {
        int code = temp_dir_make(nullptr, "raftkv-run-", r->dir, sizeof(r->dir), err);
        r->temporary = code == 0;
        if (code != 0)
            return code;
    } else if (snprintf(r->dir, sizeof(r->dir), "%s", r->options->report) >= (int)sizeof(r->dir)) {
        return err_set(err, ERR_USAGE, "the path of the report directory is too long");
    }
    snprintf(r->history_path, sizeof(r->history_path), "%s/history.jsonl", r->dir);
    return 0;
}

/* ---- starting ---- */

static void draw_prefix(struct run *r)
{
    snprintf(r->load.prefix, sizeof(r->load.prefix), "check-%08x/", (unsigned)random_id());
}

static int start_nodes(struct run *r, struct err *err)
{
    struct fleet *c = &r->fleet;
    const unsigned needs = fault_sets_needs(r->options->sets, r->options->set_count) |
                           (r->options->hand_overs > 0 ? FAULT_OF_NODE : 0);
    c->election_timeout_ms = r->options->hand_overs > 0 ? STRIKE_ELECTION_TIMEOUT_MS : 0;
    c->sharded = r->options->shards > 0;
    c->sites = c->sharded ? r->options->shards : r->options->mirror ? FLEET_MIRROR_SITES : 1;
    c->runs_etcd = r->options->runs_etcd;
    c->data_format = r->options->data_format;
    c->former_program = r->options->former_program;
    c->trailing_entries = 200; /* small, so that a node that was down for long needs a snapshot */
    int code = fault_prepare_fleet(c, needs, r->options->seed, r->options->clients, err);
    return code ? code : fleet_start(c, r->options->nodes, err);
}

static int identify_cluster(struct fleet *c, unsigned site, struct err *err)
{
    struct api_status status;
    int code = admin_status(c, site, &status, err);
    if (code == 0 && !status.has_cluster)
        code = err_set(err, ERR_NO_LEADER, "the node is not part of a cluster yet");
    if (code == 0)
        hex128(status.cluster, c->clusters[site]);
    return code;
}

/* Waits until the cluster serves requests. With --endpoints, one serving endpoint is enough. */
static bool await_cluster(struct run *r)
{
    struct err err;
    if (r->fleet.program && !fleet_await_ready(&r->fleet, nullptr, FORM_MS)) {
        if (!r->fleet.interrupted && !r->fleet.failed)
            run_judge(r->report, RUN_INCONCLUSIVE, "the nodes did not form a cluster within %d s",
                      FORM_MS / 1000);
        return false;
    }
    int code = 0;
    for (unsigned site = 0; code == 0 && site < r->fleet.sites && !fleet_is_foreign(&r->fleet);
         site++)
        code = identify_cluster(&r->fleet, site, &err);
    if (code == 0 && r->fleet.runs_etcd && r->fleet.former_program)
        code = admin_enable_users(&r->fleet, credentials_usual.secret, &err);
    if (code == 0 && r->fleet.protocol == CLIENT_ETCD)
        code = admin_etcd_cluster(&r->fleet, &r->fleet.etcd_cluster, &err);
    if (code != 0) {
        run_judge(r->report, RUN_INCONCLUSIVE, "no %s is serving requests: %s",
                  r->fleet.program ? "node" : "endpoint", err.text);
        return false;
    }
    return true;
}

static int begin(struct run *r, struct err *err)
{
    const struct run_options *o = r->options;
    /* The fleet comes first, because it blocks the signals that would leave the directory behind. */
    int code = fleet_init(&r->fleet, o->program, r->dir, o->endpoints, o->protocol, err);
    if (code == 0)
        code = make_directory(r, err);
    if (code == 0 && !o->endpoints)
        code = start_nodes(r, err);
    if (code == 0)
        code = recorder_open(&r->recorder, r->history_path, err);
    r->recording = code == 0;
    for (unsigned site = 0; code == 0 && site < r->fleet.sites; site++)
        code = observer_new(&r->fleet, site, &r->observers[site], err);
    return code;
}

/* ---- load and faults ---- */

/* A leader whose clock runs fast ends leases early by the same factor. */
static unsigned drift_percent(const struct run_options *o)
{
    for (unsigned i = 0; i < o->set_count; i++)
        for (unsigned n = 0; n < o->sets[i].count; n++)
            if (o->sets[i].parts[n] == &fault_clock_drift)
                return CLOCK_RATE_PPM_MAX / 10000;
    return 0;
}

bool run_is_shut_out(struct run *r)
{
    if (!r->load.shut_out)
        return false;
    run_judge(r->report, RUN_INCONCLUSIVE,
              "the cluster refused requests; the credentials must stay valid, and allow reading "
              "and writing the keys that begin with check-");
    return true;
}

/* These two do what a mirror or a sharded store needs before and after the faults. */
static bool start_sites(struct run *r)
{
    return r->fleet.sharded ? run_shards_start(r) : !r->options->mirror || run_mirror_start(r);
}

static bool settle_sites(struct run *r)
{
    return r->fleet.sharded ? run_shards_settle(r) : !r->options->mirror || run_mirror_settle(r);
}

/* Returns false if the run cannot go on to its final checks. */
static bool inject_faults(struct run *r)
{
    if (r->options->mirror && !run_mirror_bind(r))
        return false;
    if (r->options->hand_overs > 0)
        return run_hand_overs(r);
    if (!start_sites(r))
        return false;
    run_drive(r);
    run_mirror_stop(r);
    run_shards_stop(r);
    return !r->fleet.interrupted && !r->fleet.failed;
}

static bool load_and_faults(struct run *r, struct err *err)
{
    if (!await_cluster(r) || (r->fleet.sharded && !run_shards_join(r)))
        return false;
    r->recorder.sharded = r->fleet.sharded;
    recorder_begin(&r->recorder);
    if (r->options->workload->watchers > 0)
        recorder_about(&r->recorder, drift_percent(r->options));
    if (!load_prepare(&r->load, PREPARE_MS)) {
        if (!run_is_shut_out(r))
            run_judge(r->report, RUN_INCONCLUSIVE,
                      "the workload's initial keys could not be written");
        return false;
    }
    schedule_draw(&r->schedule, r->options->seed, r->options->time_ms, r->options->set_count,
                  fault_sets_gray(r->options->sets, r->options->set_count));
    if (load_start(&r->load, err) != 0) {
        run_judge(r->report, RUN_INCONCLUSIVE, "%s", err->text);
        load_stop(&r->load);
        return false;
    }
    run_backups_start(r);
    bool healed = inject_faults(r) && run_heal(r) && settle_sites(r);
    run_backups_stop(r);
    load_stop(&r->load);
    bool whole = healed && load_finish(&r->load, FINISH_MS);
    if (run_is_shut_out(r))
        return false;
    if (healed && !whole && !r->fleet.interrupted)
        run_judge(r->report, RUN_VIOLATED, "the final state could not be read within %d s",
                  FINISH_MS / 1000);
    return whole;
}

/* ---- stopping and checking ---- */

static void stop_nodes(struct run *r, bool in_order)
{
    char text[64];
    for (unsigned i = 0; i < r->fleet.count; i++)
        if (r->fleet.members[i].pid != 0 && in_order)
            /* all at once, so that none waits for a successor */
            kill(r->fleet.members[i].pid, SIGTERM);
    for (unsigned i = 0; i < r->fleet.count; i++) {
        struct fleet_member *m = &r->fleet.members[i];
        int status = fleet_member_end(&r->fleet, m, in_order ? SIGTERM : SIGKILL, STOP_MS);
        if (!in_order || status <= 0 || r->fleet.interrupted)
            continue;
        describe_status(status, text, sizeof(text));
        fleet_fail(&r->fleet, "%s was asked to stop and exited with %s", m->name, text);
    }
}

void run_event_note_leader(struct run_event *e, uint64_t after_us)
{
    if (!e->had_leader)
        e->leader = RUN_LEADER_NONE;
    else if (after_us == 0)
        e->leader = RUN_LEADER_SAME;
    else
        e->leader = e->hit_leader ? RUN_LEADER_REPLACED : RUN_LEADER_CHANGED;
    e->leader_us = e->leader == RUN_LEADER_REPLACED ? after_us : 0;
}

static void finish_events(struct run *r)
{
    const struct stats *s = &r->recorder.stats;
    for (uint32_t i = 0; i < r->report->event_count; i++) {
        struct run_event *e = &r->report->events[i];
        uint64_t leader = observer_leader_after(r->observers[e->site], e->term);
        uint64_t end = i + 1 < r->report->event_count ? r->report->events[i + 1].from_us
                                                      : r->report->measured_us;
        e->gap_us = stats_longest_gap_us(s, e->from_us, e->to_us);
        uint64_t from = r->recorder.began_us + e->from_us;
        bool elected = leader > from && leader < r->recorder.began_us + end;
        run_event_note_leader(e, elected ? leader - from : 0);
    }
    for (unsigned site = 0; site < r->fleet.sites; site++) {
        struct observer_view view;
        observer_view(r->observers[site], &view);
        r->report->terms = view.term > r->report->terms ? view.term : r->report->terms;
        observer_leaders(r->observers[site], r->recorder.began_us, &r->report->leaders,
                         &r->report->leader_count);
    }
}

static void judge_workload(struct run *r, bool whole)
{
    struct set_check *t = &r->load.tally;
    struct run_report *report = r->report;
    if (r->load.why[0])
        run_judge(report, RUN_VIOLATED, "%s: %s", r->options->workload->name, r->load.why);
    if (!whole || t->count == 0)
        return;
    bool good = set_check_judge(t);
    snprintf(report->workload, sizeof(report->workload),
             "%llu acknowledged, %llu lost or duplicated; %llu with an unknown outcome, of which "
             "%llu were applied",
             (unsigned long long)t->acknowledged, (unsigned long long)t->lost + t->twice,
             (unsigned long long)t->unknown, (unsigned long long)t->unknown_applied);
    if (!good)
        run_judge(report, RUN_VIOLATED, "%s: %s", r->options->workload->name, t->why);
}

/* Called last, because an interruption overrides any other reason for an inconclusive verdict. */
static void judge_interruption(struct run *r)
{
    struct run_report *report = r->report;
    report->interrupted = fleet_interrupted(&r->fleet);
    if (!report->interrupted || report->verdict == RUN_VIOLATED)
        return;
    report->verdict = RUN_HOLDS;
    run_judge(report, RUN_INCONCLUSIVE, "interrupted");
}

static void judge_all(struct run *r, bool whole)
{
    struct err err;
    if (r->fleet.failed)
        run_judge(r->report, RUN_VIOLATED, "%s", r->fleet.why);
    judge_workload(r, whole);
    stats_end(&r->recorder.stats, r->report->measured_us > r->recorder.stats.last_write_us
                                      ? r->report->measured_us
                                      : r->recorder.stats.last_write_us);
    finish_events(r);
    r->report->stats = r->recorder.stats;
    stats_init(&r->recorder.stats);
    if (r->options->workload->watchers > 0)
        run_backups_judge(r, nullptr);
    if (recorder_close(&r->recorder, &err) != 0)
        run_judge(r->report, RUN_INCONCLUSIVE, "%s", err.text);
    else if (!fleet_interrupted(&r->fleet))
        run_judge_history(r);
    if (r->load.told_wrongly[0]) /* after the history, because a wrong read can cause this too */
        run_judge(r->report, RUN_VIOLATED, "%s", r->load.told_wrongly);
    if (r->report->stats.totals[STATS_OK] == 0)
        run_judge(r->report, RUN_INCONCLUSIVE, "no request was answered");
    judge_interruption(r);
}

/* Deletes a temporary directory, unless it holds the evidence of a violation. */
static void leave_directory(struct run *r)
{
    if (r->temporary && r->report->verdict != RUN_VIOLATED)
        temp_dir_erase(r->dir, nullptr);
    else
        snprintf(r->report->dir, sizeof(r->report->dir), "%s", r->dir);
}

int run_execute(const struct run_options *options, struct run_report *report, struct err *err)
{
    struct run *r = mem_zalloc(sizeof(*r));
    bool whole = false;
    memset(report, 0, sizeof(*report));
    r->options = options;
    r->report = report;
    r->fault = "";
    r->load = (struct load){.workload = options->workload,
                            .fleet = &r->fleet,
                            .recorder = &r->recorder,
                            .consistency = options->consistency,
                            .clients = options->clients,
                            .keys = options->keys,
                            .rate = options->rate,
                            .seed = options->seed};
    draw_prefix(r);
    load_init(&r->load);
    int code = begin(r, err);
    if (code == 0) {
        whole = load_and_faults(r, err);
        run_shards_end(r, whole);
        bool mirrored = whole && options->mirror && run_mirror_compare(r);
        if (whole && !fleet_is_foreign(&r->fleet))
            run_compare(r);
        if (mirrored && options->promote)
            run_promote(r);
        report->crashed_steps = r->fleet.crashed_steps;
        report->repairs = r->fleet.repairs;
        report->proxied = r->fleet.proxy != nullptr;
        if (r->fleet.proxy)
            proxy_stats(r->fleet.proxy, &report->proxy);
        stop_nodes(r, whole && !options->runs_etcd && !fleet_interrupted(&r->fleet));
        judge_all(r, whole);
    } else if (r->recording) {
        recorder_close(&r->recorder, nullptr);
    }
    for (unsigned site = 0; site < FLEET_SITES_MAX; site++)
        observer_free(r->observers[site]);
    fleet_release(&r->fleet);
    load_release(&r->load);
    schedule_release(&r->schedule);
    if (code != 0 && r->temporary)
        temp_dir_erase(r->dir, nullptr);
    else
        leave_directory(r);
    mem_free(r->backups);
    mem_free(r);
    return code;
}
