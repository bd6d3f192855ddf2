/* A comparison as one JSON object. */
#include <math.h>

#include "lib/base/version.h"
#include "lib/bench/compare.h"
#include "lib/bench/report.h"

static void put_figure(FILE *out, const struct noise *n)
{
    fprintf(out, "\"mean\":%.3f,\"min\":%.3f,\"max\":%.3f", n->plain.mean, n->min, n->max);
    if (n->count > 1)
        fprintf(out, ",\"deviation\":%.3f", noise_deviation(n));
}

static void put_verdict(FILE *out, const struct compare_row *row, unsigned s, unsigned op,
                        enum series_figure f)
{
    double change = compare_change(row, s, op, f);
    if (isfinite(change))
        fprintf(out, ",\"change_percent\":%.3f", change);
    if (row->verdicts[s][op][f] != COMPARE_UNJUDGED)
        fprintf(out, ",\"verdict\":\"%s\"", compare_verdict_words(row->verdicts[s][op][f]));
}

static void put_point(FILE *out, const struct compare_row *row, unsigned s)
{
    const struct series_point *p = row->points[s];
    const char *between_ops = "";
    fprintf(out, "{\"clients\":%.0f,\"rate_wanted\":%.0f,\"runs\":%u,", p->clients, p->rate,
            p->runs);
    report_json_text(out, "caution", p->flaw ? p->flaw : "");
    fputs(",\"operations\":{", out);
    for (unsigned op = 0; op < SERIES_OPS; op++) {
        const char *comma = "";
        if (p->figures[op][SERIES_RATE].count == 0)
            continue;
        fprintf(out, "%s\"%s\":{", between_ops, bench_stats_op_name(op));
        for (enum series_figure f = 0; f < SERIES_FIGURES; f++) {
            if (p->figures[op][f].count == 0)
                continue;
            fprintf(out, "%s\"%s\":{", comma, series_figures[f].member);
            put_figure(out, &p->figures[op][f]);
            if (s > 0)
                put_verdict(out, row, s, op, f);
            fputc('}', out);
            comma = ",";
        }
        fputc('}', out);
        between_ops = ",";
    }
    fputs("}}", out);
}

void compare_json_points(FILE *out, const struct compare *c, unsigned series)
{
    const char *comma = "";
    fputs("\"points\":[", out);
    for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++)
        if (row->points[series]) {
            fputs(comma, out);
            put_point(out, row, series);
            comma = ",";
        }
    fputc(']', out);
}

static void put_settings(FILE *out, const struct compare *c)
{
    const char *comma = "";
    fputs(",\"differs\":{", out);
    for (unsigned i = 0; i < SERIES_SETTINGS; i++) {
        const struct compare_row *row = compare_differs(c, i);
        if (!row)
            continue;
        fprintf(out, "%s\"%s\":[", comma, series_settings[i].path);
        for (unsigned s = 0; s < c->count; s++) {
            fputs(s > 0 ? "," : "", out);
            report_json_text(out, nullptr, compare_setting(row, s, i));
        }
        fputc(']', out);
        comma = ",";
    }
    fputc('}', out);
}

void compare_json(FILE *out, const struct compare *c)
{
    fputs("{\"tool\":\"raftkv-bench compare\",\"version\":\"" RAFTKV_VERSION "\"", out);
    if (c->gated) {
        fprintf(out, ",\"gate\":{\"limit_percent\":%.0f,\"outcome\":\"%s\",\"findings\":[",
                c->limit, compare_outcome_word(c->outcome));
        for (unsigned i = 0; i < c->finding_count; i++) {
            fputs(i > 0 ? "," : "", out);
            report_json_text(out, nullptr, c->findings[i].text);
        }
        fputs("]}", out);
    }
    put_settings(out, c);
    fputs(",\"results\":[", out);
    for (unsigned s = 0; s < c->count; s++) {
        fputs(s > 0 ? ",{" : "{", out);
        report_json_text(out, "file", c->series[s].label);
        fputc(',', out);
        compare_json_points(out, c, s);
        fputc('}', out);
    }
    fputs("]}\n", out);
}
