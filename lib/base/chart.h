/*
 * Charts for the pages of html.h. A chart has curves and, below them, lanes of bars on the same
 * x axis. The axes are scaled to fit the points and have ticks at round numbers. Curves differ
 * in their dash patterns as well as in their colours.
 */
#ifndef RAFTKV_BASE_CHART_H
#define RAFTKV_BASE_CHART_H

#include "lib/base/html.h"

enum { CHART_LINES = HTML_COLOURS };

enum chart_x {
    CHART_SECONDS,
    CHART_NINES,     /* percentiles: 1 is 90 %, 2 is 99 %, … */
    CHART_DOUBLINGS, /* counts: 0 is 1, 1 is 2, 2 is 4, … */
    CHART_PER_SECOND,
};
enum chart_y { CHART_RATE, CHART_MICROSECONDS /* logarithmic */ };

struct chart_point {
    double x, y; /* a y of NAN means unknown, and leaves a gap in the curve */
};

struct chart_range {
    double low, high; /* values of y */
};

struct chart_line {
    const char *name;
    const struct chart_point *points; /* sorted by x, unless the line has ranges */
    size_t count;
};

struct chart_span {
    double from, to;
    const char *lane;   /* spans with the same name share a lane; NULL: no bar is drawn */
    const char *detail; /* the tooltip; may be NULL */
    uint64_t number;    /* printed on the bar; 0: none */
    unsigned colour;
    bool shades; /* the span also shades the background of the curves */
};

/* All pointers are borrowed. Anything outside the range from x_from to x_to is omitted. */
struct chart {
    const char *title; /* the description for screen readers */
    enum chart_x x;
    enum chart_y y;
    double x_from, x_to; /* x_from < x_to */
    struct chart_line lines[CHART_LINES];
    unsigned line_count;
    /* If a line has ranges, one for each point, its points are separate measurements. They are
     * marked, get a bar over their range, and are joined in the given order. All must be known and
     * within the chart. */
    const struct chart_range *ranges[CHART_LINES];
    const struct chart_span *spans;
    size_t span_count;
    const char *shade; /* the legend's text for shaded spans; NULL: none */
};

const char *chart_style(void); /* returns the CSS for html_page.style */
void chart_put(FILE *out, const struct chart *c);
void chart_section(FILE *out, const struct chart *c); /* the chart under its title */

#endif
