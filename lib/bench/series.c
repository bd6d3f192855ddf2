/* Reads a saved result; see series.h. report_json.c writes the format. */
#include "lib/bench/series.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/printable.h"
#include "lib/json/walk.h"

constexpr double FIGURE_MAX = 1e18;

const struct series_figure_info series_figures[SERIES_FIGURES] = {
    [SERIES_RATE] = {"rate", "rate", false, 0},
    [SERIES_MEAN] = {"mean_us", "mean", true, 0},
    [SERIES_P50] = {"p50_us", "P50", true, 0.5},
    [SERIES_P95] = {"p95_us", "P95", true, 0.95},
    [SERIES_P99] = {"p99_us", "P99", true, 0.99},
    [SERIES_P999] = {"p999_us", "P99.9", true, 0.999},
    [SERIES_MAX] = {"max_us", "max", true, 0},
    [SERIES_ANSWERED] = {"answered", "answered", false, 0},
    [SERIES_ERRORS] = {"errors", "errors", false, 0},
    [SERIES_UNKNOWN] = {"unknown", "unknown", false, 0},
    [SERIES_ABSENT] = {"absent", "absent", false, 0},
};

/* The settings that are compared. The seed is left out, because it is random unless it is given. */
const struct series_setting_info series_settings[SERIES_SETTINGS] = {
    {"version", false},
    {"workload", true},
    {"ratio.put", true},
    {"ratio.get", true},
    {"ratio.delete", true},
    {"ratio.scan", true},
    {"ratio.conditional", true},
    {"ratio.insert", true},
    {"keys", true},
    {"key_file", false},
    {"key_order", true},
    {"value_bytes[0]", true},
    {"value_bytes[1]", true},
    {"scan_length", true},
    {"preload.keys", true},
    {"clients", true},
    {"connections", true},
    {"threads", false},
    {"rate_wanted", true},
    {"arrivals", true},
    {"ramp_ms", false},
    {"warmup_ms", false},
    {"time_ms", false},
    {"count", false},
    {"timeout_ms", false},
    {"consistency", true},
    {"target", true},
    {"watchers", true},
    {"protocol", false},
    {"local", false},
    {"nodes", false},
    {"node_variables", false},
    {"history", false},
};

struct reader {
    struct series *series;
    struct err *err;
    bool is_result;
    unsigned long number; /* of the run that is being read, in an experiment */
    struct run {
        bool begun;
        double clients, rate;
        const char *flaw;
        char *settings[SERIES_SETTINGS];
        bool has[SERIES_OPS][SERIES_FIGURES];
        double values[SERIES_OPS][SERIES_FIGURES];
    } run;
};

/* Returns a copy in which the bytes that a terminal could interpret are question marks. */
static char *printable_copy(struct slice text)
{
    const bool utf8 = printable_is_text(text);
    char *copy = mem_zalloc(text.len + 1);
    for (size_t i = 0; i < text.len; i++) {
        bool shown = text.data[i] < 0x80 ? !iscntrl(text.data[i]) : utf8;
        copy[i] = (char)(shown ? text.data[i] : '?');
    }
    return copy;
}

/* ---- points ---- */

struct series_point *series_find(const struct series *s, double clients, double rate)
{
    for (unsigned i = 0; i < s->point_count; i++)
        if (s->points[i].clients == clients && s->points[i].rate == rate)
            return &s->points[i];
    return nullptr;
}

double series_mean(const struct series_point *p, unsigned op, enum series_figure f)
{
    return p && p->figures[op][f].count > 0 ? p->figures[op][f].plain.mean : NAN;
}

static void release_settings(char *settings[SERIES_SETTINGS])
{
    for (unsigned i = 0; i < SERIES_SETTINGS; i++)
        mem_free(settings[i]);
}

static void add_run(struct series_point *p, const struct run *run)
{
    p->flaw = p->flaw ? p->flaw : run->flaw;
    for (unsigned i = 0; i < SERIES_SETTINGS; i++) {
        const char *text = run->settings[i];
        if (text && !p->settings[i])
            p->settings[i] = mem_strdup(text);
        else if (text && !p->flaw && strcmp(text, p->settings[i]) != 0)
            p->flaw = "the runs have different settings";
    }
    for (unsigned op = 0; op < SERIES_OPS; op++)
        for (unsigned f = 0; f < SERIES_FIGURES; f++)
            if (run->has[op][f])
                noise_add(&p->figures[op][f], run->values[op][f]);
    p->runs++;
}

static int end_run(struct reader *r)
{
    struct series *s = r->series;
    struct run *run = &r->run;
    struct series_point *p = series_find(s, run->clients, run->rate);
    if (run->clients < 1 || !run->has[BENCH_STATS_ALL][SERIES_RATE])
        return err_set(r->err, ERR_BAD_REQUEST, "a run lacks clients or operations.all.rate");
    if (!p && s->point_count == SERIES_POINTS_MAX)
        return err_set(r->err, ERR_BAD_REQUEST, "the result has more than %d different loads",
                       SERIES_POINTS_MAX);
    if (!p) {
        s->points = mem_realloc(s->points, (s->point_count + 1) * sizeof(*p));
        p = &s->points[s->point_count++];
        *p = (struct series_point){.clients = run->clients, .rate = run->rate};
    }
    add_run(p, run);
    release_settings(run->settings);
    *run = (struct run){};
    return 0;
}

/* ---- fields ---- */

static bool is(struct slice text, const char *word)
{
    return slice_compare(text, slice_str(word)) == 0;
}

/* Returns what follows `lead` in `path`, or NULL if the path does not begin with it. */
static const char *after(const char *path, const char *lead)
{
    return strncmp(path, lead, strlen(lead)) == 0 ? path + strlen(lead) : nullptr;
}

static int take_number(struct reader *r, const char *path, struct slice text, double *out)
{
    char *copy = printable_copy(text), *end;
    *out = strtod(copy, &end);
    bool valid = end != copy && *end == '\0' && *out >= 0 && *out <= FIGURE_MAX;
    mem_free(copy);
    return valid ? 0
                 : err_set(r->err, ERR_BAD_REQUEST, "%s is not a number from 0 to %g", path,
                           FIGURE_MAX);
}

static int take_figure(struct reader *r, const char *path, const char *name, struct slice text)
{
    for (unsigned op = 0; op < SERIES_OPS; op++) {
        const char *member = after(name, bench_stats_op_name(op));
        for (unsigned f = 0; member && *member == '.' && f < SERIES_FIGURES; f++)
            if (strcmp(member + 1, series_figures[f].member) == 0) {
                r->run.has[op][f] = true;
                return take_number(r, path, text, &r->run.values[op][f]);
            }
    }
    return 0;
}

static const char *flaw_of(const char *path, struct slice text)
{
    if (strcmp(path, "limited_by_bench") == 0 && is(text, "true"))
        return "raftkv-bench itself was the limit";
    if (strcmp(path, "preload.failed") == 0 && !is(text, "0"))
        return "writes of the preload failed";
    if (strcmp(path, "keys_missed") == 0 && is(text, "true"))
        return "most operations found no key";
    if (strcmp(path, "ended_early") == 0 && text.len > 0)
        return "the load ended early";
    return nullptr;
}

static int take_of_run(struct reader *r, const char *path, struct slice text)
{
    struct run *run = &r->run;
    const char *name = after(path, "operations.");
    run->begun = true;
    if (name)
        return take_figure(r, path, name, text);
    if (after(path, "seconds["))
        return 0;
    run->flaw = run->flaw ? run->flaw : flaw_of(path, text);
    for (unsigned i = 0; i < SERIES_SETTINGS; i++)
        if (strcmp(path, series_settings[i].path) == 0 && !run->settings[i])
            run->settings[i] = printable_copy(text);
    if (strcmp(path, "clients") == 0)
        return take_number(r, path, text, &run->clients);
    return strcmp(path, "rate_wanted") == 0 ? take_number(r, path, text, &run->rate) : 0;
}

static int take_heading(void *reader, const char *path, struct slice text)
{
    struct reader *r = reader;
    if (strcmp(path, "tool") == 0)
        r->is_result = is(text, "raftkv-bench");
    if (strcmp(path, "ended_early") == 0)
        r->series->ended_early = text.len > 0;
    r->series->experiment |= after(path, "runs[") != nullptr;
    return 0;
}

static int take(void *reader, const char *path, struct slice text)
{
    struct reader *r = reader;
    const char *index = after(path, "runs[");
    char *rest;
    if (!r->series->experiment)
        return take_of_run(r, path, text);
    if (!index)
        return 0;
    unsigned long number = strtoul(index, &rest, 10);
    int code = r->run.begun && number != r->number ? end_run(r) : 0;
    r->number = number;
    return code == 0 && after(rest, "].") ? take_of_run(r, rest + 2, text) : code;
}

int series_read(struct series *s, const char *label, struct slice json, struct err *err)
{
    struct reader r = {.series = s, .err = err};
    *s = (struct series){.label = printable_copy(slice_str(label))};
    /* The fields may come in any order, so a first pass finds out which kind of file this is. */
    int code = json_walk(json, take_heading, &r, err);
    s->ended_early = s->ended_early && s->experiment;
    if (code == 0 && !r.is_result)
        code = err_set(err, ERR_BAD_REQUEST, "this is not a result of raftkv-bench -o json");
    if (code == 0)
        code = json_walk(json, take, &r, err);
    if (code == 0)
        code = end_run(&r);
    release_settings(r.run.settings);
    return code;
}

void series_release(struct series *s)
{
    for (unsigned i = 0; i < s->point_count; i++)
        release_settings(s->points[i].settings);
    mem_free(s->points);
    mem_free(s->label);
}
