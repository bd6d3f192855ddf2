/* A comparison as text. A single series gets a shorter table, with one line for each operation. */
#include <math.h>
#include <string.h>

#include "lib/bench/compare.h"
#include "lib/bench/text.h"

enum { CELL = 12, SPREAD_CELL = 16, LOAD_CELL = 22, VERDICT_CELL = 16 };

static const char *const ordinals[COMPARE_SERIES_MAX] = {"first",  "second", "third",
                                                         "fourth", "fifth",  "sixth"};

static bool any_experiment(const struct compare *c)
{
    for (unsigned s = 0; s < c->count; s++)
        if (c->series[s].experiment)
            return true;
    return false;
}

/* Prints the mean, followed by the standard deviation in per cent if the run was repeated. */
static void print_cell(FILE *out, const struct series_point *p, unsigned op, enum series_figure f,
                       int width)
{
    char text[COMPARE_TEXT_BYTES] = "-";
    double mean = series_mean(p, op, f);
    if (!isnan(mean) && series_figures[f].latency)
        text_latency(mean, text, sizeof(text));
    else if (!isnan(mean))
        snprintf(text, sizeof(text),
                 f == SERIES_RATE       ? "%.0f/s"
                 : mean > 0 && mean < 1 ? "%.2f"
                                        : "%.0f",
                 mean);
    if (mean > 0 && p->figures[op][f].count > 1 && f < SERIES_ANSWERED) {
        snprintf(text + strlen(text), sizeof(text) - strlen(text), " ±%3.0f %%",
                 100 * noise_deviation(&p->figures[op][f]) / mean);
        width += (int)strlen("±") - 1;
    }
    fprintf(out, " %*s", width, text);
}

/* Returns false for the sum of a single kind of operation, which would repeat its figures. */
static bool is_shown(const struct compare_row *row, unsigned op)
{
    unsigned kinds = 0;
    for (unsigned i = 0; i < BENCH_OPS; i++)
        kinds += compare_has(row, i, SERIES_RATE);
    return compare_has(row, op, SERIES_RATE) && (op < BENCH_STATS_ALL || kinds != 1);
}

static void print_flaws(FILE *out, const struct compare *c)
{
    char name[COMPARE_TEXT_BYTES];
    for (unsigned s = 0; s < c->count; s++)
        for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++) {
            if (!row->points[s] || !row->points[s]->flaw)
                continue;
            compare_load_name(row->points[s]->clients, row->points[s]->rate, name);
            fprintf(out, "caution        %s%s%s: %s\n", c->count > 1 ? c->series[s].label : "",
                    c->count > 1 ? ", " : "", name, row->points[s]->flaw);
        }
}

/* ---- one series ---- */

static void print_alone(FILE *out, const struct compare *c)
{
    static const enum series_figure columns[] = {SERIES_RATE,   SERIES_P50,     SERIES_P99,
                                                 SERIES_ERRORS, SERIES_UNKNOWN, SERIES_ABSENT};
    constexpr size_t count = sizeof(columns) / sizeof(columns[0]);
    char name[COMPARE_TEXT_BYTES];
    fprintf(out, "%*s", LOAD_CELL + 1 + CELL, "");
    for (size_t i = 0; i < count; i++)
        fprintf(out, " %*s", columns[i] < SERIES_ANSWERED ? SPREAD_CELL : 7,
                series_figures[columns[i]].title);
    fputc('\n', out);
    for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++)
        for (unsigned op = 0; op < SERIES_OPS; op++) {
            if (!is_shown(row, op))
                continue;
            compare_load_name(row->clients, row->rate, name);
            fprintf(out, "%-*s %-*s", LOAD_CELL, name, CELL, bench_stats_op_name(op));
            for (size_t i = 0; i < count; i++)
                print_cell(out, row->points[0], op, columns[i],
                           columns[i] < SERIES_ANSWERED ? SPREAD_CELL : 7);
            fputc('\n', out);
        }
}

/* ---- several series ---- */

static void print_settings(FILE *out, const struct compare *c)
{
    for (unsigned i = 0; i < SERIES_SETTINGS; i++) {
        const struct compare_row *row = compare_differs(c, i);
        if (!row)
            continue;
        fprintf(out, "differs      %s:", series_settings[i].path);
        for (unsigned s = 0; s < c->count; s++) {
            const char *text = compare_setting(row, s, i);
            fprintf(out, "%s %s", s > 0 ? "," : "", text && text[0] ? text : "-");
        }
        fputc('\n', out);
    }
}

/* Returns the padding that completes the cell, which is needed only if another one follows. */
static int print_change(FILE *out, const struct compare_row *row, unsigned s, unsigned op,
                        enum series_figure f, bool verdicts)
{
    double change = compare_change(row, s, op, f);
    const char *verdict = verdicts ? compare_verdict_words(row->verdicts[s][op][f]) : "";
    int printed = 0;
    if (isfinite(change))
        printed = fprintf(out, " %+8.1f %%", change);
    if (verdict[0])
        printed += fprintf(out, "%*s %s", printed > 0 ? 0 : CELL - 1, "", verdict);
    return CELL + VERDICT_CELL - printed;
}

static bool is_zero(const struct compare *c, const struct compare_row *row, unsigned op,
                    enum series_figure f)
{
    for (unsigned s = 0; s < c->count; s++)
        if (series_mean(row->points[s], op, f) > 0)
            return false;
    return true;
}

/* Prints the table of one load. Two single runs (`pair`) get every figure and no verdicts. All
 * other tables leave out the lines that add nothing. */
static void print_row(FILE *out, const struct compare *c, const struct compare_row *row, bool pair)
{
    const int width = pair ? CELL : SPREAD_CELL;
    char name[COMPARE_TEXT_BYTES] = "";
    if (c->row_count > 1)
        compare_load_name(row->clients, row->rate, name);
    fprintf(out, "%s%-*s", pair ? "" : "\n", LOAD_CELL - 1, name);
    for (unsigned s = 0; s < c->count; s++)
        fprintf(out, "%*s %*s%s", s > 1 ? VERDICT_CELL + 1 : 0, "", width, ordinals[s],
                s > 0 ? "     change" : "");
    fputc('\n', out);
    for (unsigned op = 0; op < SERIES_OPS; op++)
        for (enum series_figure f = 0; f < SERIES_FIGURES; f++) {
            bool idle = f >= (pair ? SERIES_ABSENT : SERIES_ERRORS) && is_zero(c, row, op, f);
            if (!compare_has(row, op, f) || idle || (!pair && !is_shown(row, op)))
                continue;
            fprintf(out, "%-12s %-8s", bench_stats_op_name(op), series_figures[f].title);
            int padding = 0;
            for (unsigned s = 0; s < c->count; s++) {
                print_cell(out, row->points[s], op, f, width + (padding > 0 ? padding : 0));
                padding = s > 0 ? print_change(out, row, s, op, f, !pair) : 0;
            }
            fputc('\n', out);
        }
}

void compare_text(FILE *out, const struct compare *c)
{
    const bool pair = c->count == 2 && !any_experiment(c);
    if (c->count == 1) {
        print_alone(out, c);
    } else {
        for (unsigned s = 0; !pair && s < c->count; s++)
            fprintf(out, "%-12s %s\n", ordinals[s], c->series[s].label);
        print_settings(out, c);
        for (unsigned i = 0; i < c->row_count; i++)
            print_row(out, c, &c->rows[i], pair);
    }
    if (!pair && (c->gated || c->count == 1))
        fputc('\n', out);
    if (!c->gated)
        print_flaws(out, c);
    for (unsigned i = 0; i < c->finding_count; i++)
        fprintf(out, "%s\n", c->findings[i].text);
    if (c->gated && !pair && c->outcome == COMPARE_PASSED)
        fprintf(out, "passed: nothing is more than %.0f %% worse beyond the noise\n", c->limit);
}
