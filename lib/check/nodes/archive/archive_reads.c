/*
 * Runs `archive status`, `get` and `verify`, and compares their results with the truth. Most commands read a copy of the
 * archive, which is what the archivers would leave if they were killed at that moment.
 */
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/history_point.h"
#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/check/nodes/archive/archive_internal.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/offline/offline_internal.h"

enum { READERS = 6, COMMAND_S = 120 };
enum { SKEW_MS = WALL_SHIFT_MS + 1000 }; /* clocks also drift */

enum situation { VERSION, TIME, UPGRADED, SHARDS, CUT_EARLIER, REFUSED, SHOWN, RACED, SITUATIONS };
static const char *const situations[SITUATIONS] = {
    [VERSION] = "archive: the state of a version is compared",
    [TIME] = "archive: the state of a time is compared",
    [UPGRADED] = "archive: a state after an upgrade is compared",
    [SHARDS] = "archive: the states of several shards are compared",
    [CUT_EARLIER] = "archive: a shard is cut before a move",
    [REFUSED] = "archive: damage prevents a get",
    [SHOWN] = "archive: the status shows damage",
    [RACED] = "archive: objects are removed during a get",
};

struct reader {
    const char *directory, *archive;
    bool live;         /* the archive is no copy */
    uint64_t removals; /* of archive_site, when it began */
    const char *command, *errors;
    json_t *output; /* an element for each line */
};

/* A state that the archive has given for a time. Later commits are needed to judge it. */
static struct timed_state {
    struct timed_state *former;
    const struct line_model *line;
    uint64_t index, time_ms;
} *timed_states;

static struct os_host *host;
static const char *last_errors = "";

void archive_reads_register(void)
{
    for (size_t i = 0; i < SITUATIONS; i++)
        coverage_add_to(LAYOUT_ARCHIVE, situations[i]);
}

/* ---- commands ---- */

static struct reader reader_new(bool live)
{
    static unsigned count;
    struct reader r = {
        .directory = text("reader%u", ++count), .live = live, .removals = archive_site.removals};
    r.archive = live ? ARCHIVE_PATH : text("%s/copy", r.directory);
    mkdir(r.directory, 0700);
    if (!live)
        os_disk_copy(ARCHIVE_PATH, r.archive);
    return r;
}

struct reader *archive_copy(void)
{
    const struct reader r = reader_new(false);
    return mem_dup(&r, sizeof(r));
}

static bool has_raced(const struct reader *r)
{
    return r->live && r->removals != archive_site.removals;
}

static void on_output(void *reader, int fd, const char *line)
{
    struct reader *r = reader;
    tell(r->directory, "| %s", line);
    if (fd != 1)
        last_errors = r->errors = text("%s %s", r->errors, line);
    else if (json_array_append_new(r->output, json_loads(line, 0, nullptr)) != 0)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "'%s' prints no JSON: %s", r->command, line);
}

static int run(struct reader *r, const char *arguments)
{
    r->command = text("archive %s", arguments);
    r->errors = "";
    r->output = json_array();
    tell(r->directory, "$ raftkv-ctl %s --archive %s", r->command, r->archive);
    struct os_process *p = start_program(
        (struct os_command){
            .host = host, .program = &world.programs->ctl, .owner = r, .output = on_output},
        text("raftkv-ctl -o json %s --archive %s %s", r->command, r->archive,
             archive_site.key_option));
    const int status = os_wait(p, os_now() + COMMAND_S * OS_S);
    if (status == OS_RUNNING || status == OS_ABORTED)
        violated(PROMISE_CRASH, ALL_KEYS, "'%s' does not end in order:%s", r->command, r->errors);
    return status;
}

const char *archive_read_error(void)
{
    return last_errors;
}

/* ---- the truth ---- */

static const struct commit *commit_at(const struct cluster *c, uint64_t index)
{
    const uint64_t place = index - c->commits[0]->index;
    return place < c->commit_count ? c->commits[place] : nullptr;
}

/* Returns the nearest commit that has a time, from that index on, or NULL. */
static const struct commit *timed_commit(const struct cluster *c, uint64_t index, bool forwards)
{
    const struct commit *x = commit_at(c, index);
    while (x && x->timestamp == 0)
        x = commit_at(c, forwards ? x->index + 1 : x->index - 1);
    return x;
}

/* Returns how far the leaders' clocks may have gone back between two commits. */
static uint64_t skew_between(const struct commit *a, const struct commit *b)
{
    return world.clock_jumped || !a || a->term != b->term ? SKEW_MS : 0;
}

uint64_t archive_skew_ms(const struct cluster *c)
{
    return skew_between(timed_commit(c, c->commits[0]->index, true), cluster_latest(c));
}

void archive_judge_times(void)
{
    for (const struct timed_state *s; (s = timed_states) != nullptr; timed_states = s->former) {
        const struct cluster *c = s->line->cluster;
        const struct commit *last = timed_commit(c, s->index, false),
                            *next = timed_commit(c, s->index + 1, true);
        ARCHIVE_REQUIRE(
            !last || last->timestamp <= s->time_ms + skew_between(last, cluster_latest(c)),
            "the state of line %s at time %" PRIu64 " has entry %" PRIu64 " of time %" PRIu64,
            s->line->name, s->time_ms, last->index, last->timestamp);
        ARCHIVE_REQUIRE(!next || next->timestamp + skew_between(last, next) > s->time_ms,
                        "the state of line %s at time %" PRIu64 " lacks entry %" PRIu64
                        " of time %" PRIu64,
                        s->line->name, s->time_ms, next->index, next->timestamp);
        reach(situations[TIME]);
    }
}

/* The inspection of a file has only one directory, so the readers take turns. */
static const struct contents *read_contents(const char *file)
{
    static bool in_use;
    while (in_use)
        os_await(&in_use, OS_NEVER);
    in_use = true;
    mkdir(SCRATCH, 0700);
    const struct contents *c = contents_read(file);
    in_use = false;
    os_notify(&in_use);
    return c;
}

/* Returns the commit whose state the printed file holds. `at` is what was asked for, or 0. */
static const struct commit *judge_file(const struct reader *r, const json_t *printed, uint64_t at)
{
    const struct line_model *l = line_named(string_of(printed, "line"));
    const struct contents *file = read_contents(string_of(printed, "file"));
    const struct kv_facts *f = &file->facts;
    const struct commit *x = commit_at(l->cluster, f->applied);
    ARCHIVE_REQUIRE(
        x && (x->term == 0 || x->term == f->applied_term) && digest_equal(f->cluster_id, l->id),
        "'%s' gives an entry %" PRIu64 " that was never committed", r->command, f->applied);
    const char *difference = offline_difference(file, x);
    ARCHIVE_REQUIRE(!difference, "'%s' gives %s for entry %" PRIu64, r->command, difference,
                    x->index);
    ARCHIVE_REQUIRE(number_of(printed, "version") == x->version &&
                        number_of(printed, "index") == x->index &&
                        number_of(printed, "keys") == file->keys.count &&
                        strcmp(string_of(printed, "digest"), digest_shown(f->digest)) == 0,
                    "'%s' describes the state of version %" PRIu64 " as %s", r->command, x->version,
                    json_shown(printed));
    if (history_point_is_time(at)) {
        const struct timed_state s = {timed_states, l, x->index, history_point_ms(at)};
        timed_states = mem_dup(&s, sizeof(s));
    } else if (at > 0) {
        ARCHIVE_REQUIRE(x->version == at, "'%s' gives version %" PRIu64, r->command, x->version);
        reach(situations[VERSION]);
    }
    if (f->format > world.plan.format)
        reach(situations[UPGRADED]);
    return x;
}

/* ---- get ---- */

static const char *at_option(uint64_t at)
{
    char point[HISTORY_POINT_TEXT_BYTES];
    return at > 0 ? text("--at %s", history_point_text(at, point)) : "";
}

static int run_get(struct reader *r, const struct line_model *l, uint64_t at)
{
    /* An earlier call may have left the state of another line in this file. */
    unlink(text("%s/state.db", r->directory));
    return run(r, text("get --line %s %s %s/state.db", l->name, at_option(at), r->directory));
}

/* Returns NULL if the command fails, which needs a cause if the archive has `listed` the point. */
static const struct commit *get(struct reader *r, const struct line_model *l, uint64_t at,
                                bool listed)
{
    const int status = run_get(r, l, at);
    if (has_raced(r))
        reach(situations[RACED]);
    if (status == EXIT_DONE)
        return judge_file(r, json_array_get(r->output, 0), at);
    const bool ambiguous = strstr(r->errors, "clock went back") && archive_skew_ms(l->cluster) > 0;
    const bool absent = !listed && status == err_exit_status(ERR_COMPACTED);
    ARCHIVE_REQUIRE(ambiguous || absent || l->damaged || has_raced(r), "'%s' fails:%s", r->command,
                    r->errors);
    if (l->damaged && status == err_exit_status(ERR_CORRUPT))
        reach(situations[REFUSED]);
    return nullptr;
}

const struct commit *archive_get_latest(const struct line_model *l)
{
    struct reader r = reader_new(true);
    return get(&r, l, 0, true);
}

bool archive_restores(struct reader *copy, const struct commit *x)
{
    EACH_LINE(l)
    if (l->cluster == x->cluster && l->has_base && run_get(copy, l, x->version) == EXIT_DONE)
        return judge_file(copy, json_array_get(copy->output, 0), x->version) != nullptr;
    return false;
}

/* Prefers the retention borders of the recovery window and the times of its entries, and sometimes asks for a point beyond it. */
static void get_from_window(struct reader *r, struct prng *p, const struct line_model *l,
                            const json_t *window)
{
    const struct cluster *c = l->cluster;
    const uint64_t first = number_of(window, "first_version"),
                   last = number_of(window, "last_version"), from_ms = number_of(window, "from_ms"),
                   until_ms = number_of(window, "until_ms");
    const struct commit *x = nullptr;
    unsigned count = 0;
    for (size_t i = 0; i < c->commit_count; i++)
        if (c->commits[i]->version >= first && c->commits[i]->version <= last && one_in(p, ++count))
            x = c->commits[i];
    ARCHIVE_REQUIRE(x, "line %s lists versions that its cluster never had: %s", l->name,
                    json_shown(window));
    if (one_in(p, 2) || !json_is_true(json_object_get(window, "log"))) {
        const uint64_t version =
            ONE_OF(p, first, last, last, last + 1, x->version, x->version, x->version);
        get(r, l, version, version <= last);
        return;
    }
    const uint64_t any_ms = between(p, from_ms, until_ms),
                   entry_ms = x->timestamp ? x->timestamp : any_ms;
    const uint64_t time_ms =
        ONE_OF(p, from_ms, until_ms, until_ms + 200, any_ms, entry_ms, entry_ms, entry_ms - 1);
    get(r, l, HISTORY_POINT_TIME | time_ms, time_ms >= from_ms && time_ms <= until_ms);
}

static bool get_shards(struct reader *r, uint64_t time_ms)
{
    static unsigned count;
    const uint64_t at = HISTORY_POINT_TIME | time_ms;
    int status = run(r, text("get %s %s/shards%u/", at_option(at), r->directory, ++count));
    bool damaged = false;
    uint32_t owned = 0;
    if (strstr(r->errors, "was not sharded at that moment"))
        status = run(r, text("get %s %s/store%u.db", at_option(at), r->directory, count));
    EACH_LINE(l)
    damaged |= l->damaged;
    ARCHIVE_REQUIRE(status != EXIT_INTERNAL || damaged || has_raced(r), "'%s' fails:%s", r->command,
                    r->errors);
    if (status != EXIT_DONE)
        return false;
    for (size_t i = 0; i < json_array_size(r->output); i++) {
        const json_t *printed = json_array_get(r->output, i);
        const bool earlier =
            strstr(r->errors, text("%s is cut earlier", string_of(printed, "line")));
        const uint32_t keys = judge_file(r, printed, earlier ? 0 : at)->after->owned;
        ARCHIVE_REQUIRE(!(owned & keys), "'%s' gives a key two owners", r->command);
        owned |= keys;
        if (earlier)
            reach(situations[CUT_EARLIER]);
        if (i > 0)
            reach(situations[SHARDS]);
    }
    ARCHIVE_REQUIRE(owned == ALL_KEYS, "'%s' leaves a key without an owner", r->command);
    return true;
}

bool archive_get_shards(uint64_t time_ms)
{
    struct reader r = reader_new(true);
    return get_shards(&r, time_ms);
}

static void get_shards_at_move(struct reader *r, struct prng *p)
{
    uint64_t time_ms = 0;
    EACH_CLUSTER(c) {
        for (size_t i = 0; i < c->commit_count; i++) {
            const struct commit *x = c->commits[i];
            if (x->before->owned != x->after->owned && x->timestamp > time_ms && one_in(p, 2))
                time_ms = x->timestamp;
        }
    }
    if (time_ms > 0)
        get_shards(r, time_ms - prng_below(p, 2));
}

/* ---- status ---- */

int archive_status_of(struct reader *copy, const struct cluster *c)
{
    return run(copy, text("status --line %s", digest_shown(line_of_cluster(c)->id)));
}

/* Returns the line's recovery windows. The reader must be new, unless no archiver runs. */
static const json_t *judge_status(struct reader *r, const struct line_model *l)
{
    const struct line_model written = *l;
    run(r, text("status --line %s", l->name));
    const json_t *shown = json_array_get(json_object_get(json_array_get(r->output, 0), "lines"), 0);
    const json_t *windows = json_object_get(shown, "windows");
    const json_t *last = json_array_get(windows, json_array_size(windows) - 1);
    const uint64_t kept_ms = os_wall_ms(archive_site.host, os_now()) - archive_site.keep_ms;
    if (has(shown, "damage") || has(shown, "past_loss") ||
        (has(shown, "failed_ms") && !l->unverified)) {
        ARCHIVE_REQUIRE(l->damaged, "the status shows damage without a cause: %s",
                        json_dumps(shown, JSON_COMPACT));
        reach(situations[SHOWN]);
    }
    if (!written.has_base || l->damaged || (l->ended && written.latest_ms <= kept_ms))
        return windows;
    ARCHIVE_REQUIRE(last && number_of(last, "from_ms") <= MAX(l->first_ms, kept_ms) &&
                        number_of(last, "last_version") >= written.last_version,
                    "line %s must reach from time %" PRIu64 " to version %" PRIu64 ", but has %s%s",
                    l->name, MAX(l->first_ms, kept_ms), written.last_version,
                    last ? json_shown(windows) : "nothing", r->errors);
    return windows;
}

static void read_line(struct reader *r, struct prng *p, const struct line_model *l)
{
    const json_t *windows = judge_status(r, l);
    for (size_t i = 0; i < json_array_size(windows); i++)
        get_from_window(r, p, l, json_array_get(windows, i));
}

/* ---- when they run ---- */

static void read_under_faults(void *item)
{
    struct prng chance = random_stream("reader", *(const unsigned *)item), *p = &chance;
    archive_await_moment(p);
    struct reader r = reader_new(one_in(p, 3));
    const struct line_model *l = newest_line;
    while (l && l->former && one_in(p, 2))
        l = l->former;
    if (l)
        read_line(&r, p, l);
    if (l && truth_sharded())
        get_shards_at_move(&r, p);
    os_disk_erase(r.directory);
    thread_ends();
}

void archive_reads_start(void)
{
    static unsigned items[READERS];
    host = os_host_new("readers");
    host->shared = true;
    for (unsigned i = 0; i < READERS; i++) {
        if (item_runs(items[i] = ITEM_ARCHIVE_READS + i)) {
            world.busy++;
            os_thread(read_under_faults, &items[i]);
        }
    }
}

void archive_read_all(struct prng *p)
{
    struct reader r = reader_new(true);
    EACH_LINE(l)
    read_line(&r, p, l);
    if (truth_sharded())
        get_shards_at_move(&r, p);
    const int status = run(&r, text("verify --temp-dir %s", r.directory));
    bool finds_damage = false;
    for (size_t i = 0; i < json_array_size(r.output); i++) {
        const json_t *result = json_array_get(r.output, i);
        finds_damage |= number_of(result, "faults") > 0;
        ARCHIVE_REQUIRE(number_of(result, "faults") == 0 ||
                            line_named(string_of(result, "line"))->damaged,
                        "'%s' finds damage without a cause:%s", r.command, r.errors);
    }
    ARCHIVE_REQUIRE(lines_explain(status), "'%s' ends with status %d:%s", r.command, status,
                    r.errors);
    if (finds_damage && status == EXIT_DONE)
        archive_require_periods(&r);
}
