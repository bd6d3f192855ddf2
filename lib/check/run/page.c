/*
 * The HTML report of a run: a chart of answers per second, with lanes below it for leaders and
 * faults. A long run is shown once as a whole, and then in pieces.
 */
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/chart.h"
#include "lib/base/mem.h"
#include "lib/check/run/run.h"

enum {
    WHOLE_SECONDS_MAX = 150,
    PIECES_MAX = 60,
    /* In a longer run a fault is about one pixel wide, so only the pieces have lanes. */
    LANES_SECONDS_MAX = 900,
    GAP_US_MIN = 250000, /* a light load always has shorter gaps */
};
enum { LEADER_COLOUR = 2, GAP_COLOUR = 3, FAULT_COLOUR = 1 };

struct lane_name {
    char text[LIMIT_NAME_BYTES + sizeof(" leads")];
};

static double seconds(uint64_t us)
{
    return (double)us / 1e6;
}

static int by_lane(const void *a, const void *b)
{
    return strverscmp(((const struct chart_span *)a)->lane, ((const struct chart_span *)b)->lane);
}

/* Returns the number of spans. `names` must have one element for each leader. */
static size_t fill_spans(const struct run_report *r, struct chart_span *spans,
                         struct lane_name *names)
{
    size_t count = 0;
    for (size_t i = 0; i < r->leader_count; i++) {
        const struct observer_leader *l = &r->leaders[i];
        snprintf(names[i].text, sizeof(names[i].text), "%s leads", l->name);
        spans[count++] = (struct chart_span){.from = seconds(l->from_us),
                                             .to = seconds(l->to_us),
                                             .lane = names[i].text,
                                             .number = l->term,
                                             .colour = LEADER_COLOUR};
    }
    qsort(spans, count, sizeof(*spans), by_lane);
    for (uint32_t i = 0; i < r->event_count; i++)
        spans[count++] = (struct chart_span){.from = seconds(r->events[i].from_us),
                                             .to = seconds(r->events[i].to_us),
                                             .lane = r->events[i].name,
                                             .detail = r->events[i].text,
                                             .number = i + 1,
                                             .colour = FAULT_COLOUR,
                                             .shades = true};
    for (size_t i = 0; i < r->stats.gap_count; i++)
        if (r->stats.gaps[i].to_us - r->stats.gaps[i].from_us >= GAP_US_MIN)
            spans[count++] = (struct chart_span){.from = seconds(r->stats.gaps[i].from_us),
                                                 .to = seconds(r->stats.gaps[i].to_us),
                                                 .lane = "gap in writes",
                                                 .colour = GAP_COLOUR};
    return count;
}

static void put_gray(FILE *out, const struct run_event *e)
{
    char before[RUN_TEXT_BYTES], during[RUN_TEXT_BYTES], at_end[RUN_TEXT_BYTES];
    char culprit[RUN_TEXT_BYTES];
    fprintf(out, "<br>median write: %s before, %s during, %s at the end<br>culprit: %s",
            run_median_text(&e->before, before), run_median_text(&e->during, during),
            run_median_text(&e->at_end, at_end), run_culprit_text(e, culprit));
}

/* Prints a table of the faults that overlap the chart's time range. */
static void put_faults(FILE *out, const struct run_report *r, const struct chart *c)
{
    static const char *const leader_texts[] = {[RUN_LEADER_SAME] = "none",
                                               [RUN_LEADER_REPLACED] = "yes",
                                               [RUN_LEADER_CHANGED] =
                                                   "yes, but the old one was not a target",
                                               [RUN_LEADER_NONE] = "no leader at start"};
    bool any = false;
    for (uint32_t i = 0; i < r->event_count; i++) {
        const struct run_event *e = &r->events[i];
        if (seconds(e->to_us) <= c->x_from || seconds(e->from_us) >= c->x_to)
            continue;
        if (!any)
            fputs(
                "<div class=\"scroll\"><table><tr><th>no.<th>fault<th>start<th>duration<th>longest "
                "write gap<th>new leader<th>details</tr>\n",
                out);
        any = true;
        fprintf(out, "<tr><td>%" PRIu32 "<td>", i + 1);
        html_put(out, e->name);
        fprintf(out, "<td>%.1f s<td>%.1f s<td>%" PRIu64 " ms<td>", seconds(e->from_us),
                seconds(e->to_us - e->from_us), e->gap_us / 1000);
        if (e->leader_us > 0)
            fprintf(out, "after %" PRIu64 " ms", e->leader_us / 1000);
        else
            fputs(leader_texts[e->leader], out);
        html_between(out, "<td class=\"long\">", e->text, "");
        if (e->gray)
            put_gray(out, e);
        fputs("</tr>\n", out);
    }
    if (any)
        fputs("</table></div>\n", out);
}

static void put_whole(FILE *out, struct chart c)
{
    if (c.x_to > LANES_SECONDS_MAX) {
        c.span_count = 0;
        c.shade = nullptr;
    }
    chart_put(out, &c);
}

static void put_pieces(FILE *out, const struct run_report *r, const struct chart *whole)
{
    struct chart c = *whole;
    int minutes = (int)ceil(whole->x_to / 60 / PIECES_MAX);
    for (int from = 0; from * 60.0 + 1 <= whole->x_to; from += minutes) {
        c.x_from = from * 60.0;
        c.x_to = (from + minutes) * 60.0;
        fprintf(out, "<details><summary>Minute %d to %d</summary>\n", from, from + minutes);
        chart_put(out, &c);
        put_faults(out, r, &c);
        fputs("</details>\n", out);
    }
}

static void put_course(FILE *out, const struct run_report *r)
{
    size_t count = (size_t)(r->measured_us / 1000000); /* complete seconds */
    struct chart_point *points = mem_calloc(2 * count + 1, sizeof(*points));
    struct lane_name *names = mem_calloc(r->leader_count + 1, sizeof(*names));
    struct chart_span *spans =
        mem_calloc(r->leader_count + r->event_count + r->stats.gap_count + 1, sizeof(*spans));
    for (size_t i = 0; i < count; i++) {
        points[i].x = points[count + i].x = (double)i + 0.5;
        if (i >= r->stats.second_count)
            continue;
        const uint32_t *counts = r->stats.seconds[i].counts;
        points[i].y = counts[STATS_OK] + counts[STATS_UNMET];
        points[count + i].y = counts[STATS_FAILED] + counts[STATS_UNKNOWN];
    }
    struct chart c = {
        .title = "Answers, leaders and faults",
        .x_to = seconds(r->measured_us),
        .lines = {{"answered", points, count}, {"failed or unknown", points + count, count}},
        .line_count = 2,
        .spans = spans,
        .span_count = fill_spans(r, spans, names),
        .shade = r->event_count > 0 ? "a fault is active" : nullptr,
    };
    html_between(out, "<section><h2>", c.title, "</h2>\n");
    put_whole(out, c);
    fputs("<p class=\"dim\">The number on a leader's bar is its term, and the number on a fault's "
          "bar refers to the table. Two leaders overlap until the older one notices that it was "
          "replaced.</p>\n",
          out);
    if (c.x_to > WHOLE_SECONDS_MAX)
        put_pieces(out, r, &c);
    else
        put_faults(out, r, &c);
    fputs("</section>\n", out);
    mem_free(spans);
    mem_free(names);
    mem_free(points);
}

static void put_stats(FILE *out, const struct run_report *r)
{
    const struct stats *s = &r->stats;
    fputs("<dl class=\"tiles\">", out);
    html_tile(out, "answers", "%" PRIu64, s->totals[STATS_OK] + s->totals[STATS_UNMET]);
    html_tile(out, "failed", "%" PRIu64, s->totals[STATS_FAILED]);
    html_tile(out, "unknown outcomes", "%" PRIu64, s->totals[STATS_UNKNOWN]);
    html_tile(out, "faults", "%" PRIu32, r->event_count);
    html_tile(out, "available", "%.1f %%", stats_availability(s, r->measured_us));
    html_tile(out, "longest write gap", "%" PRIu64 " ms",
              stats_longest_gap_us(s, 0, UINT64_MAX) / 1000);
    fputs("</dl>\n", out);
}

void run_print_page(FILE *out, const struct run_options *o, const struct run_report *r)
{
    static const enum html_tone tones[] = {
        [RUN_HOLDS] = HTML_GOOD, [RUN_VIOLATED] = HTML_BAD, [RUN_INCONCLUSIVE] = HTML_UNSURE};
    char title[RUN_TEXT_BYTES];
    struct html_draft text;
    struct run_report rest = *r;
    snprintf(title, sizeof(title), "Run of workload %s, seed %" PRIu64, o->workload->name, o->seed);
    html_begin(out, &(struct html_page){.title = title,
                                        .verdict = run_verdict_word(r->verdict),
                                        .tone = tones[r->verdict],
                                        .style = chart_style()});
    if (r->why[0])
        html_between(out, "<section class=\"lead\">", r->why, "</section>\n");
    else if (r->history[0])
        html_between(out, "<section class=\"lead\">The client history is ", r->history,
                     ".</section>\n");
    if (r->not_consistent)
        fputs("<section>To see the records that prove it, run this in the directory of this page: "
              "<code>raftkv-check history history.jsonl</code></section>\n",
              out);
    if (r->not_linearizable)
        fputs("<section>To see the operations that are not linearizable, run this in the directory "
              "of this page: "
              "<code>raftkv-check history --html history.html history.jsonl</code></section>\n",
              out);
    if (r->measured_us > 0) {
        put_stats(out, r);
        put_course(out, r);
        rest.event_count = 0; /* the faults already have their own table */
    }
    fprintf(out,
            "<section><h2>Full report, with %" PRIu32 " clients on %" PRIu32
            " keys</h2><div class=\"scroll\"><pre class=\"terminal\">",
            o->clients, o->keys);
    run_print_text(html_draft_open(&text), o, &rest);
    html_draft_put(&text, out);
    fputs("</pre></div></section>\n", out);
    html_end(out);
}
