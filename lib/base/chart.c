/* Charts; see chart.h. Positions are percentages of the plot, so that it fits every screen. */
#include "lib/base/chart.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

static const unsigned char chart_css[] = {
#embed "chart.css" suffix(, )
    0};

enum { X_STEPS = 10, Y_STEPS = 5, COLUMNS = 500 };

struct plot {
    FILE *out;
    const struct chart *chart;
    double low, step; /* the y axis, in the units that scaled() returns */
    int steps;
};

const char *chart_style(void)
{
    return (const char *)chart_css;
}

/* ---- axes ---- */

/* Returns the smallest value in the series …, 0.1, 0.2, 0.5, 1, 2, 5, 10, … that is >= `least`. */
static double round_step(double least)
{
    double power = pow(10, floor(log10(least))), times = least / power;
    return power * (times <= 1 ? 1 : times <= 2 ? 2 : times <= 5 ? 5 : 10);
}

/* Like round_step for a number of seconds, but with steps such as 15 s, 1 min and 1 h. */
static double clock_step(double least)
{
    static const double steps[] = {10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600};
    if (least <= 5)
        return round_step(least);
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++)
        if (least <= steps[i])
            return steps[i];
    return 3600 * round_step(least / 3600);
}

static double scaled(const struct chart *c, double y)
{
    return c->y == CHART_MICROSECONDS ? log10(fmax(y, 1)) : y;
}

static bool is_drawn(const struct chart *c, struct chart_point point)
{
    return point.x >= c->x_from && point.x <= c->x_to && !isnan(point.y);
}

static double left_of(const struct chart *c, double x)
{
    return fmin(fmax((x - c->x_from) / (c->x_to - c->x_from), 0), 1) * 100;
}

static void fit(struct plot *p)
{
    const struct chart *c = p->chart;
    double low = INFINITY, high = 1;
    for (unsigned k = 0; k < c->line_count; k++)
        for (size_t i = 0; i < c->lines[k].count; i++) {
            const struct chart_point point = c->lines[k].points[i];
            if (!is_drawn(c, point))
                continue;
            low = fmin(low, scaled(c, c->ranges[k] ? c->ranges[k][i].low : point.y));
            high = fmax(high, scaled(c, c->ranges[k] ? c->ranges[k][i].high : point.y));
        }
    p->low = c->y == CHART_RATE ? 0 : floor(fmin(low, high));
    p->step = c->y == CHART_RATE ? round_step(fmax(high / Y_STEPS, 1)) : 1;
    p->steps = (int)fmax(ceil((high - p->low) / p->step), 1);
}

static void put_amount(FILE *out, enum chart_y kind, double value)
{
    static const char *const units[][3] = {[CHART_RATE] = {"/s", "k/s", "M/s"},
                                           [CHART_MICROSECONDS] = {" µs", " ms", " s"}};
    int thousands = (value >= 1e3) + (value >= 1e6);
    fprintf(out, "%g%s", value / pow(1e3, thousands), units[kind][thousands]);
}

static void put_y_axis(const struct plot *p)
{
    for (int i = 0; i <= p->steps; i++) {
        fprintf(p->out, "<div class=\"y\" style=\"bottom:%.2f%%\"><span>", 100.0 * i / p->steps);
        put_amount(p->out, p->chart->y,
                   p->chart->y == CHART_RATE ? i * p->step : pow(10, p->low + i));
        fputs("</span></div>\n", p->out);
    }
}

static double x_step(const struct chart *c)
{
    double least = (c->x_to - c->x_from) / X_STEPS;
    if (c->x == CHART_SECONDS)
        return clock_step(least);
    return c->x == CHART_PER_SECOND ? round_step(least) : 1;
}

/* On a narrow screen, the style sheet hides the minor ticks. */
static void put_x_axis(FILE *out, const struct chart *c)
{
    double step = x_step(c);
    long first = lround(ceil(c->x_from / step)), last = lround(floor(c->x_to / step + 1e-9));
    for (long i = first; i <= last; i++) {
        double x = (double)i * step;
        fprintf(out, "<div class=\"x%s\" style=\"left:%.2f%%\">",
                last - first > X_STEPS / 2 && i % 2 ? " minor" : "", left_of(c, x));
        if (c->x == CHART_NINES)
            fprintf(out, "%g%%", 100 * (1 - pow(10, -x)));
        else if (c->x == CHART_DOUBLINGS)
            fprintf(out, "%g", exp2(x));
        else if (c->x == CHART_PER_SECOND)
            put_amount(out, CHART_RATE, x);
        else if (step >= 3600)
            fprintf(out, "%g h", x / 3600);
        else if (step >= 60)
            fprintf(out, "%g min", x / 60);
        else
            fprintf(out, "%.9g s", x);
        fputs("</div>\n", out);
    }
}

/* ---- curves ---- */

static void put_point(const struct plot *p, struct chart_point point)
{
    fprintf(p->out, "%.2f,%.2f ", left_of(p->chart, point.x),
            100 - 100 * (scaled(p->chart, point.y) - p->low) / (p->step * p->steps));
}

/* Draws only the lowest and the highest of the points that fall into one column, which keeps the
 * page of a long run small without losing a peak. Returns the index of the first point after the
 * column. */
static size_t put_column(const struct plot *p, const struct chart_line *line, size_t i)
{
    const struct chart *c = p->chart;
    const struct chart_point *points = line->points;
    double end = points[i].x + (c->x_to - c->x_from) / COLUMNS;
    size_t low = i, high = i;
    for (i++; i < line->count && is_drawn(c, points[i]) && points[i].x < end; i++) {
        low = points[i].y < points[low].y ? i : low;
        high = points[i].y > points[high].y ? i : high;
    }
    /* Write two points even if they are the same, so that an isolated point is visible. */
    put_point(p, points[low < high ? low : high]);
    put_point(p, points[low < high ? high : low]);
    return i;
}

static void put_line(const struct plot *p, unsigned which)
{
    const struct chart_line *line = &p->chart->lines[which];
    for (size_t i = 0; i < line->count; i++) {
        if (!is_drawn(p->chart, line->points[i]))
            continue;
        bool alone = i + 1 == line->count || !is_drawn(p->chart, line->points[i + 1]);
        fprintf(p->out, "<polyline class=\"c%u%s\" points=\"", which, alone ? " alone" : "");
        while (i < line->count && is_drawn(p->chart, line->points[i]))
            i = put_column(p, line, i);
        fputs("\"/>\n", p->out);
    }
}

static void put_stroke(const struct plot *p, unsigned which, const char *kind, double x,
                       struct chart_range range)
{
    fprintf(p->out, "<polyline class=\"c%u %s\" points=\"", which, kind);
    put_point(p, (struct chart_point){x, range.low});
    put_point(p, (struct chart_point){x, range.high});
    fputs("\"/>\n", p->out);
}

static void put_measurements(const struct plot *p, unsigned which)
{
    const struct chart_line *line = &p->chart->lines[which];
    fprintf(p->out, "<polyline class=\"c%u\" points=\"", which);
    for (size_t i = 0; i < line->count; i++)
        put_point(p, line->points[i]);
    fputs("\"/>\n", p->out);
    for (size_t i = 0; i < line->count; i++) {
        const struct chart_point point = line->points[i];
        put_stroke(p, which, "range", point.x, p->chart->ranges[which][i]);
        put_stroke(p, which, "alone", point.x, (struct chart_range){point.y, point.y});
    }
}

static void put_legend(FILE *out, const struct chart *c)
{
    fputs("<figcaption class=\"legend\">", out);
    for (unsigned i = 0; i < c->line_count; i++) {
        fprintf(out, "<span><svg><line class=\"c%u\" x1=\"1\" x2=\"31\" y1=\"5\" y2=\"5\"/>", i);
        html_between(out, "</svg>", c->lines[i].name, "</span>");
    }
    if (c->shade)
        html_between(out, "<span><svg><rect width=\"32\" height=\"10\"/></svg>", c->shade,
                     "</span>");
    fputs("</figcaption>\n", out);
}

/* ---- spans ---- */

static bool is_inside(const struct chart *c, const struct chart_span *s)
{
    return s->to > c->x_from && s->from < c->x_to;
}

static void put_place(FILE *out, const struct chart *c, const struct chart_span *s)
{
    fprintf(out, " style=\"left:%.3f%%;width:%.3f%%\">", left_of(c, s->from),
            left_of(c, s->to) - left_of(c, s->from));
}

static void put_bar(FILE *out, const struct chart *c, const struct chart_span *s)
{
    fprintf(out, "<span class=\"c%u\" title=\"%.2f s to %.2f s", s->colour, s->from, s->to);
    html_between(out, s->detail ? ": " : "", s->detail ? s->detail : "", "\"");
    put_place(out, c, s);
    if (s->number > 0)
        fprintf(out, "<i>%" PRIu64 "</i>", s->number);
    fputs("</span>\n", out);
}

/* Lanes appear in the order of their first spans. */
static void put_lanes(FILE *out, const struct chart *c)
{
    bool *waits = mem_calloc(c->span_count + 1, sizeof(*waits));
    for (size_t i = 0; i < c->span_count; i++)
        waits[i] = c->spans[i].lane && is_inside(c, &c->spans[i]);
    for (size_t i = 0; i < c->span_count; i++) {
        if (!waits[i])
            continue;
        html_between(out, "<div class=\"lane\"><b>", c->spans[i].lane, "</b>\n");
        for (size_t k = i; k < c->span_count; k++)
            if (waits[k] && strcmp(c->spans[k].lane, c->spans[i].lane) == 0) {
                put_bar(out, c, &c->spans[k]);
                waits[k] = false;
            }
        fputs("</div>\n", out);
    }
    mem_free(waits);
}

void chart_put(FILE *out, const struct chart *c)
{
    struct plot p = {.out = out, .chart = c};
    bool lanes = false;
    ASSERT(c->x_from < c->x_to && c->line_count <= CHART_LINES);
    fit(&p);
    for (size_t i = 0; i < c->span_count; i++)
        lanes = lanes || c->spans[i].lane;
    fputs(lanes ? "<figure class=\"lanes\">" : "<figure>", out);
    put_legend(out, c);
    html_between(out, "<div class=\"plot\" role=\"img\" aria-label=\"", c->title, "\">\n");
    for (size_t i = 0; i < c->span_count; i++)
        if (c->spans[i].shades && is_inside(c, &c->spans[i])) {
            fputs("<div class=\"band\"", out);
            put_place(out, c, &c->spans[i]);
            fputs("</div>\n", out);
        }
    put_y_axis(&p);
    put_x_axis(out, c);
    fputs("<svg viewBox=\"0 0 100 100\" preserveAspectRatio=\"none\">\n", out);
    for (unsigned i = 0; i < c->line_count; i++)
        (c->ranges[i] ? put_measurements : put_line)(&p, i);
    fputs("</svg></div>\n", out);
    put_lanes(out, c);
    fputs("</figure>\n", out);
}

void chart_section(FILE *out, const struct chart *c)
{
    html_between(out, "<section><h2>", c->title, "</h2>\n");
    chart_put(out, c);
    fputs("</section>\n", out);
}
