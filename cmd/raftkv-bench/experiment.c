/* The runs and the reports of an experiment; see experiment.h. */
#include "cmd/raftkv-bench/experiment.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-bench/command.h"
#include "lib/base/check.h"
#include "lib/base/html.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/version.h"
#include "lib/bench/text.h"

/* ---- the plan ---- */

static int add_value(struct experiment_list *list, const char *option, const char *text,
                     uint64_t max)
{
    uint64_t value;
    struct err err;
    const struct opt number = {.type = OPT_UINT, .value = &value, .min = 1, .max = max};
    if (opt_give(&number, text, false, option, &err) != 0)
        return command_usage(&load_command, "%s", err.text);
    if (list->count == SERIES_POINTS_MAX)
        return command_usage(&load_command, "%s: a list has at most %d values", option,
                             SERIES_POINTS_MAX);
    for (unsigned i = 0; i < list->count; i++)
        if (list->values[i] == value)
            return command_usage(&load_command, "%s: the list has %" PRIu64 " twice; use --repeat",
                                 option, value);
    list->least = list->count == 0 || value < list->least ? value : list->least;
    list->values[list->count++] = value;
    return 0;
}

int experiment_parse_list(struct experiment_list *list, const char *option, const char *text,
                          uint64_t fallback, uint64_t max)
{
    *list = (struct experiment_list){.values = {fallback}, .count = !text, .least = fallback};
    if (!text)
        return 0;
    char *copy = mem_strdup(text), *rest = copy;
    int status = 0;
    while (status == 0 && rest) {
        const char *item = strsep(&rest, ",");
        status = add_value(list, option, item + strspn(item, " "), max);
    }
    mem_free(copy);
    return status;
}

static unsigned loads_of(const struct experiment *e)
{
    return e->clients.count * e->rates.count;
}

unsigned experiment_runs(const struct experiment *e)
{
    return loads_of(e) * (unsigned)e->repeat;
}

void experiment_aim(const struct experiment *e, unsigned run, struct bench_options *o)
{
    o->clients = (uint32_t)e->clients.values[run % e->clients.count];
    o->connections = e->connections ? (uint32_t)e->connections : o->clients;
    o->rate = (double)e->rates.values[run % e->rates.count];
}

/* ---- the runs ---- */

struct record {
    struct html_draft runs;  /* the JSON of each complete run, separated by commas */
    struct html_draft notes; /* the lines that follow the table */
    unsigned count;
    char why[2 * ERR_TEXT_BYTES]; /* why the experiment ended early, or "" */
    int status;
    bool has_objectives;
};

static void note_run(FILE *out, const char *name, const struct bench_result *r)
{
    char value[TEXT_LATENCY_BYTES];
    if (r->report->rate_missed)
        fprintf(out, "schedule       %s: the requested rate was NOT sustained\n", name);
    for (const struct slo *s = r->slo->list; s < r->slo->list + r->slo->count; s++) {
        slo_value_text(s, value, sizeof(value));
        if (s->verdict != SLO_HELD)
            fprintf(out, "SLO            %s: %s %s: %s\n", name, s->text,
                    slo_verdict_word(s->verdict), value);
    }
}

/* Makes one run, and adds its result to the record. A run that ends early is left out, because its
 * figures would distort those of its load. */
static void make_run(struct record *record, const struct bench_options *o, struct slo_set *slo,
                     const char *name)
{
    static struct bench_report report;
    const struct bench_result result = {.options = o, .report = &report, .slo = slo};
    struct err err;
    int status = outputs_measure(o, &report, &err);
    if (status != EXIT_DONE) {
        snprintf(record->why, sizeof(record->why), "%s", err.text);
        status = record->count > 0 && report.interrupted ? EXIT_INCONCLUSIVE : status;
    } else {
        status = outputs_judge(o, slo, &report);
        bool usable = status == EXIT_DONE || status == EXIT_VIOLATED || status == EXIT_INCONCLUSIVE;
        snprintf(record->why, sizeof(record->why), "%s",
                 report.why[0] || usable ? report.why : "no request was answered");
        status = report.why[0] ? EXIT_INCONCLUSIVE : status;
    }
    if (!record->why[0]) {
        fputs(record->count++ > 0 ? "," : "", record->runs.file);
        report_json(record->runs.file, &result);
        note_run(record->notes.file, name, &result);
    }
    if (status != EXIT_DONE && record->status != EXIT_VIOLATED)
        record->status = status;
    bench_report_release(&report);
}

static void make_runs(struct record *record, const struct experiment *e,
                      const struct bench_options *plan, struct slo_set *slo)
{
    for (unsigned run = 0; run < experiment_runs(e) && !record->why[0]; run++) {
        char load[COMPARE_TEXT_BYTES], name[2 * COMPARE_TEXT_BYTES];
        const unsigned round = run / loads_of(e);
        struct bench_options o = *plan;
        experiment_aim(e, run, &o);
        o.seed += round;
        compare_load_name(o.clients, o.rate, load);
        snprintf(name, sizeof(name), "%s, run %u of %" PRIu64, load, round + 1, e->repeat);
        o.argument = name;
        make_run(record, &o, slo, name);
    }
}

/* ---- the reports ---- */

/* Prints the saved form, which has no summary if `c` is NULL. */
static void print_json(FILE *out, const struct experiment *e, const struct record *record,
                       const struct compare *c)
{
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "tool", "raftkv-bench", "version", RAFTKV_VERSION, "repeat", e->repeat,
               "ended_early", report_json_text(record->why));
    if (c)
        compare_json_points(w, c, 0);
    json_fields(w, "runs", JSON_OPEN_ARRAY);
    w->blank = "\n";
    json_write(w, json_raw(slice_str(record->runs.text)));
    json_finish_line(w);
}

static void print_text(FILE *out, const struct experiment *e, const struct bench_options *o,
                       const struct record *record, const struct compare *c)
{
    fputs("load           ", out);
    report_load(out, o, false);
    fprintf(out, "\nruns           %u of %u", record->count, experiment_runs(e));
    if (o->time_ms > 0 && o->count == 0)
        fprintf(out, ", measured for %.1f s", (double)o->time_ms / 1e3);
    if (e->connections > 0)
        fprintf(out, ", over at most %" PRIu64 " connections", e->connections);
    if (o->preload > 0)
        fprintf(out, ", each after a preload of %" PRIu64 " keys", o->preload);
    fputs(e->repeat > 1 ? "; the table has their means and standard deviations\n\n" : "\n\n", out);
    compare_text(out, c);
    fputs(record->notes.text, out);
    if (record->has_objectives && record->status == EXIT_DONE)
        fputs("SLO            held in every run\n", out);
    if (record->why[0])
        fprintf(out, "ended early    %s\n", record->why);
}

static int write_reports(const struct experiment *e, const struct bench_options *o,
                         const struct record *record, const struct outputs *outputs)
{
    struct html_draft json, text;
    struct series series;
    struct compare c;
    char title[COMPARE_TEXT_BYTES];
    print_json(html_draft_open(&json), e, record, nullptr);
    ASSERT(series_read(&series, "this experiment", slice_str(html_draft_close(&json)), nullptr) ==
           0);
    free(json.text);
    compare_init(&c, &series, 1, NAN);
    print_text(html_draft_open(&text), e, o, record, &c);
    snprintf(title, sizeof(title), "Experiment with workload %s", o->workload.name);
    int status =
        outputs_write_study(&load_command, outputs->html, &c, title, html_draft_close(&text));
    if (outputs->json)
        print_json(stdout, e, record, &c);
    else
        fputs(text.text, stdout);
    free(text.text);
    compare_release(&c);
    series_release(&series);
    return status;
}

int experiment_run(const struct experiment *e, const struct bench_options *o, struct slo_set *slo,
                   const struct outputs *outputs)
{
    struct record record = {.has_objectives = slo->count > 0};
    html_draft_open(&record.runs);
    html_draft_open(&record.notes);
    make_runs(&record, e, o, slo);
    char *runs = html_draft_close(&record.runs), *notes = html_draft_close(&record.notes);
    int status = record.count > 0 ? write_reports(e, o, &record, outputs) : EXIT_DONE;
    free(runs);
    free(notes);
    return status == EXIT_DONE ? record.status : status;
}
