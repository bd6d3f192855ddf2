/* A comparison as one JSON object. */
#include <math.h>

#include "lib/base/json_writer.h"
#include "lib/base/version.h"
#include "lib/bench/compare.h"
#include "lib/bench/report.h"

static void put_figure(struct json_writer *w, const struct compare_row *row, unsigned s,
                       unsigned op, enum series_figure f)
{
    const struct noise *n = &row->points[s]->figures[op][f];
    json_fields(w, series_figures[f].member, JSON_OPEN_OBJECT, "mean", json_fixed(n->plain.mean, 3),
                "min", json_fixed(n->min, 3), "max", json_fixed(n->max, 3), "deviation",
                JSON_IF(n->count > 1, json_fixed(noise_deviation(n), 3)));
    if (s > 0) {
        const double change = compare_change(row, s, op, f);
        json_fields(w, "change_percent", JSON_IF(isfinite(change), json_fixed(change, 3)));
        if (row->verdicts[s][op][f] != COMPARE_UNJUDGED)
            json_fields(w, "verdict", compare_verdict_words(row->verdicts[s][op][f]));
    }
    json_end(w);
}

static void put_point(struct json_writer *w, const struct compare_row *row, unsigned s)
{
    const struct series_point *p = row->points[s];
    json_begin(w, "clients", json_fixed(p->clients, 0), "rate_wanted", json_fixed(p->rate, 0),
               "runs", p->runs, "caution", p->flaw ? p->flaw : "", "operations", JSON_OPEN_OBJECT);
    for (unsigned op = 0; op < SERIES_OPS; op++) {
        if (p->figures[op][SERIES_RATE].count == 0)
            continue;
        json_fields(w, bench_stats_op_name(op), JSON_OPEN_OBJECT);
        for (enum series_figure f = 0; f < SERIES_FIGURES; f++)
            if (p->figures[op][f].count > 0)
                put_figure(w, row, s, op, f);
        json_end(w);
    }
    json_end(w);
    json_end(w);
}

void compare_json_points(struct json_writer *w, const struct compare *c, unsigned series)
{
    json_fields(w, "points", JSON_OPEN_ARRAY);
    for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++)
        if (row->points[series])
            put_point(w, row, series);
    json_end(w);
}

static void put_settings(struct json_writer *w, const struct compare *c)
{
    json_fields(w, "differs", JSON_OPEN_OBJECT);
    for (unsigned i = 0; i < SERIES_SETTINGS; i++) {
        const struct compare_row *row = compare_differs(c, i);
        if (!row)
            continue;
        json_fields(w, series_settings[i].path, JSON_OPEN_ARRAY);
        for (unsigned s = 0; s < c->count; s++)
            json_write(w, report_json_text(compare_setting(row, s, i)));
        json_end(w);
    }
    json_end(w);
}

void compare_json(FILE *out, const struct compare *c)
{
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "tool", "raftkv-bench compare", "version", RAFTKV_VERSION);
    if (c->gated) {
        json_fields(w, "gate", JSON_OPEN_OBJECT, "limit_percent", json_fixed(c->limit, 0),
                    "outcome", compare_outcome_word(c->outcome), "findings", JSON_OPEN_ARRAY);
        for (unsigned i = 0; i < c->finding_count; i++)
            json_write(w, report_json_text(c->findings[i].text));
        json_end(w);
        json_end(w);
    }
    put_settings(w, c);
    json_fields(w, "results", JSON_OPEN_ARRAY);
    for (unsigned s = 0; s < c->count; s++) {
        json_begin(w, "file", report_json_text(c->series[s].label));
        compare_json_points(w, c, s);
        json_end(w);
    }
    json_finish_line(w);
}
