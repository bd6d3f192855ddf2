/* The HTML report: the main statistics, charts over time and by percentile, and the text report. */
#include <inttypes.h>
#include <math.h>

#include "lib/base/chart.h"
#include "lib/base/mem.h"
#include "lib/bench/report.h"
#include "lib/bench/text.h"

enum { NINES = 5, STEPS_A_NINE = 20, PERCENTILE_POINTS = NINES * STEPS_A_NINE + 1 };
enum curve { ANSWERED, FAILED, P50, P95, P99, SLOWEST, CURVES };

static_assert((int)BENCH_MIXED_OPS <= (int)CHART_LINES, "each operation of a workload has a curve");

static double value_of(const struct bench_stats_row *row, enum curve curve)
{
    const uint64_t values[CURVES] = {row->answered, row->errors + row->unknown,
                                     row->p50_us,   row->p95_us,
                                     row->p99_us,   row->max_us};
    if (curve >= P50)
        return row->answered > 0 ? (double)values[curve] : NAN;
    /* A very short final row would give a meaningless rate. */
    bool tells = row->seconds > (row->from_s > 0 ? 0.1 : 0);
    return tells ? (double)values[curve] / row->seconds : NAN;
}

static void put_over_time(FILE *out, const struct bench_result *r, const char *title,
                          enum curve first, enum curve last)
{
    static const char *const names[CURVES] = {"answered", "errors and unknown", "P50", "P95", "P99",
                                              "max"};
    const struct bench_report *b = r->report;
    struct chart_point *points = mem_calloc(CURVES * b->row_count + 1, sizeof(*points));
    struct chart_span before = {.to = (double)(r->options->ramp_ms + r->options->warmup_ms) / 1e3,
                                .shades = true};
    struct chart c = {.title = title,
                      .y = first >= P50 ? CHART_MICROSECONDS : CHART_RATE,
                      .x_to = 0.01,
                      .spans = &before,
                      .span_count = 1,
                      .shade = before.to > 0 ? "ramp and warm-up, not counted" : nullptr};
    for (enum curve curve = first; curve <= last; curve++) {
        struct chart_point *line = points + curve * b->row_count;
        for (size_t i = 0; i < b->row_count; i++) {
            const struct bench_stats_row *row = &b->rows[i];
            line[i] = (struct chart_point){row->from_s + row->seconds / 2, value_of(row, curve)};
            c.x_to = fmax(c.x_to, row->from_s + row->seconds);
        }
        c.lines[c.line_count++] = (struct chart_line){names[curve], line, b->row_count};
    }
    chart_section(out, &c);
    mem_free(points);
}

/* Writes the chart of latency by percentile. Each curve ends at the highest percentile that its
 * sample supports; 1,000 answers reach 99.9 %. */
static void put_percentiles(FILE *out, const struct bench_result *r)
{
    struct chart_point points[BENCH_OPS][PERCENTILE_POINTS];
    struct chart c = {
        .title = "Latency by percentile", .x = CHART_NINES, .y = CHART_MICROSECONDS, .x_to = 1};
    for (unsigned op = 0; op < BENCH_OPS; op++) {
        const struct hist *h = &r->report->stats.ops[op].latency;
        if (h->count == 0)
            continue;
        double reach = fmin(log10((double)h->count), NINES);
        size_t count = (size_t)ceil(reach * STEPS_A_NINE) + 1;
        for (size_t i = 0; i < count; i++) {
            double nines = (double)i / STEPS_A_NINE;
            points[op][i] =
                (struct chart_point){nines, (double)hist_quantile(h, 1 - pow(10, -nines))};
        }
        c.x_to = fmax(c.x_to, ceil(reach));
        c.lines[c.line_count++] = (struct chart_line){bench_stats_op_name(op), points[op], count};
    }
    chart_section(out, &c);
}

static void put_latency(FILE *out, const char *name, const struct hist *h, uint64_t us)
{
    char text[TEXT_LATENCY_BYTES];
    text_latency((double)us, text, sizeof(text));
    html_tile(out, name, "%s", h->count > 0 ? text : "-");
}

static void put_stats(FILE *out, const struct bench_report *b)
{
    struct bench_stats_op *f = mem_alloc(sizeof(*f));
    stats_of(&b->stats, BENCH_STATS_ALL, f);
    fputs("<dl class=\"tiles\">", out);
    html_tile(out, "answers per second", "%.0f", bench_stats_rate(f, b->measured_us));
    put_latency(out, "median latency", &f->latency, hist_quantile(&f->latency, 0.5));
    put_latency(out, "P99", &f->latency, hist_quantile(&f->latency, 0.99));
    put_latency(out, "slowest", &f->latency, f->latency.max_us);
    html_tile(out, "errors", "%" PRIu64, bench_stats_errors(f));
    html_tile(out, "unknown outcomes", "%" PRIu64, bench_stats_unknown(f));
    fputs("</dl>\n", out);
    mem_free(f);
    if (b->why[0])
        html_between(out, "<p class=\"bad\">The load ended early: ", b->why, "</p>\n");
    if (b->keys_missed)
        fputs("<p class=\"warn\">Most operations found no key.</p>\n", out);
    if (b->rate_missed)
        fputs("<p class=\"warn\">The requested rate was not sustained.</p>\n", out);
    if (b->limited_by_us)
        fputs("<p class=\"warn\">raftkv-bench itself was the limit, so the cluster may be faster "
              "than these results show.</p>\n",
              out);
}

static void put_head(FILE *out, const struct bench_result *r)
{
    static const enum html_tone tones[] = {
        [SLO_HELD] = HTML_GOOD, [SLO_INCONCLUSIVE] = HTML_UNSURE, [SLO_VIOLATED] = HTML_BAD};
    char title[128], verdict[32];
    enum slo_verdict worst = SLO_HELD;
    for (unsigned i = 0; i < r->slo->count; i++)
        worst = r->slo->list[i].verdict > worst ? r->slo->list[i].verdict : worst;
    snprintf(title, sizeof(title), "Benchmark of workload %s", r->options->workload.name);
    snprintf(verdict, sizeof(verdict), "SLO %s", slo_verdict_word(worst));
    html_begin(out, &(struct html_page){.title = title,
                                        .verdict = r->slo->count > 0 ? verdict : nullptr,
                                        .tone = tones[worst],
                                        .style = chart_style()});
}

void report_html(FILE *out, const struct bench_result *r)
{
    struct html_draft text;
    put_head(out, r);
    put_stats(out, r->report);
    put_over_time(out, r, "Answers and failures per second", ANSWERED, FAILED);
    put_over_time(out, r, "Latency over time", P50, SLOWEST);
    put_percentiles(out, r);
    fputs("<section><h2>Full report</h2><div class=\"scroll\"><pre class=\"terminal\">", out);
    report_text(html_draft_open(&text), r);
    html_draft_put(&text, out);
    fputs("</pre></div></section>\n", out);
    html_end(out);
}
