/* A comparison as an HTML page. Each chart has one curve for each series. */
#include <math.h>

#include "lib/base/chart.h"
#include "lib/base/mem.h"
#include "lib/bench/compare.h"

static_assert((int)COMPARE_SERIES_MAX <= (int)CHART_LINES, "each series has a curve");

enum axis { BY_CLIENTS, BY_RATE, BY_THROUGHPUT, BY_PERCENTILE };

struct view {
    const char *title;
    enum axis x;
    enum series_figure y; /* the first percentile, for BY_PERCENTILE */
};

/* Returns the operation that the charts show. The sum of a watch or lock workload would count each
 * put or lock several times. */
static unsigned charted_op(const struct compare *c)
{
    if (compare_has(c->rows, BENCH_WATCH, SERIES_RATE))
        return BENCH_WATCH;
    return compare_has(c->rows, BENCH_LOCK, SERIES_RATE) ? BENCH_LOCK : BENCH_STATS_ALL;
}

static double x_of(const struct series_point *p, unsigned op, enum axis x, enum series_figure f)
{
    switch (x) {
    case BY_CLIENTS: return log2(p->clients);
    case BY_RATE: return p->rate;
    case BY_THROUGHPUT: return series_mean(p, op, SERIES_RATE);
    case BY_PERCENTILE: break;
    }
    return -log10(1 - series_figures[f].quantile);
}

static void put_view(FILE *out, const struct compare *c, struct view view)
{
    static const enum chart_x scales[] = {[BY_CLIENTS] = CHART_DOUBLINGS,
                                          [BY_RATE] = CHART_PER_SECOND,
                                          [BY_THROUGHPUT] = CHART_PER_SECOND,
                                          [BY_PERCENTILE] = CHART_NINES};
    const unsigned op = charted_op(c);
    const enum series_figure last = view.x == BY_PERCENTILE ? SERIES_P999 : view.y;
    const size_t most = (size_t)c->count * c->row_count * (last - view.y + 1);
    struct chart_point *points = mem_calloc(most, sizeof(*points));
    struct chart_range *ranges = mem_calloc(most, sizeof(*ranges));
    char title[2 * COMPARE_TEXT_BYTES];
    struct chart chart = {.title = title,
                          .x = scales[view.x],
                          .y = view.y == SERIES_RATE ? CHART_RATE : CHART_MICROSECONDS,
                          .x_to = 1,
                          .line_count = c->count};
    size_t used = 0;
    snprintf(title, sizeof(title), "%s (%s)", view.title,
             op == BENCH_STATS_ALL ? "all operations" : bench_stats_op_name(op));
    for (unsigned s = 0; s < c->count; s++) {
        chart.lines[s] = (struct chart_line){c->series[s].label, points + used, 0};
        chart.ranges[s] = ranges + used;
        for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++)
            for (enum series_figure f = view.y; f <= last; f++) {
                const struct series_point *p = row->points[s];
                if (isnan(series_mean(p, op, f)) || isnan(x_of(p, op, view.x, f)))
                    continue;
                const struct noise *n = &p->figures[op][f];
                points[used] = (struct chart_point){x_of(p, op, view.x, f), n->plain.mean};
                chart.x_to = fmax(chart.x_to, points[used].x);
                ranges[used++] = (struct chart_range){n->min, n->max};
                chart.lines[s].count++;
            }
    }
    chart_section(out, &chart);
    mem_free(points);
    mem_free(ranges);
}

static void put_charts(FILE *out, const struct compare *c)
{
    bool one_rate = true, one_client_count = true;
    for (unsigned i = 1; i < c->row_count; i++) {
        one_rate = one_rate && c->rows[i].rate == c->rows[0].rate;
        one_client_count = one_client_count && c->rows[i].clients == c->rows[0].clients;
    }
    if (c->row_count == 1)
        put_view(out, c, (struct view){"Latency by percentile", BY_PERCENTILE, SERIES_P50});
    else if (one_rate)
        put_view(out, c, (struct view){"Throughput by number of clients", BY_CLIENTS, SERIES_RATE});
    else if (one_client_count)
        put_view(out, c, (struct view){"Throughput by requested rate", BY_RATE, SERIES_RATE});
    put_view(out, c, (struct view){"Median latency by throughput", BY_THROUGHPUT, SERIES_P50});
    put_view(out, c, (struct view){"P99 by throughput", BY_THROUGHPUT, SERIES_P99});
}

/* Says above the charts what would make them misleading. */
static void put_cautions(FILE *out, const struct compare *c)
{
    const char *lead = "<p class=\"warn\">The loads differ in ";
    bool differ = false;
    for (unsigned i = 0; i < SERIES_SETTINGS; i++)
        if (series_settings[i].load && compare_differs(c, i)) {
            html_between(out, differ ? ", " : lead, series_settings[i].path, "");
            differ = true;
        }
    fputs(differ ? ".</p>\n" : "", out);
    for (const struct series *s = c->series; s < c->series + c->count; s++) {
        const char *flaw = s->ended_early ? "the experiment ended early" : nullptr;
        for (unsigned i = 0; !flaw && i < s->point_count; i++)
            flaw = s->points[i].flaw;
        if (flaw) {
            html_between(out, "<p class=\"warn\">", s->label, ": ");
            html_between(out, "", flaw, ".</p>\n");
        }
    }
}

void compare_html(FILE *out, const struct compare *c, const char *title, const char *text)
{
    static const enum html_tone tones[] = {[COMPARE_PASSED] = HTML_GOOD,
                                           [COMPARE_INCONCLUSIVE] = HTML_UNSURE,
                                           [COMPARE_FAILED] = HTML_BAD};
    html_begin(out,
               &(struct html_page){.title = title,
                                   .verdict = c->gated ? compare_outcome_word(c->outcome) : nullptr,
                                   .tone = tones[c->outcome],
                                   .style = chart_style()});
    for (unsigned i = 0; i < c->finding_count; i++)
        html_between(out,
                     c->findings[i].outcome == COMPARE_FAILED ? "<p class=\"bad\">"
                                                              : "<p class=\"warn\">",
                     c->findings[i].text, "</p>\n");
    if (!c->gated)
        put_cautions(out, c);
    fputs(
        "<p class=\"dim\">A dot is the mean of the runs at one load, and its bar reaches from the "
        "lowest to the highest.</p>\n",
        out);
    put_charts(out, c);
    html_between(out, "<section><h2>Full report</h2><pre>", text, "</pre></section>\n");
    html_end(out);
}
