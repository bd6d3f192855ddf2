/*
 * Charts for the pages of html.h: curves, and below them lanes with bars along the same axis. Axes
 * fit the points and have round ticks. Curves differ in their dashes as well as in their colours.
 */
#ifndef RAFTKV_BASE_CHART_H
#define RAFTKV_BASE_CHART_H

#include <stdbool.h>

#include "lib/base/html.h"

enum { CHART_LINES = HTML_COLOURS };

enum chart_x { CHART_SECONDS, CHART_NINES /* 1 is 90 %, 2 is 99 %, … */ };
enum chart_y { CHART_RATE, CHART_MICROSECONDS /* logarithmic */ };

struct chart_point {
    double x, y; /* y NAN: not known, the curve has a gap */
};

struct chart_line {
    const char *name;
    const struct chart_point *points; /* in the order of x */
    size_t count;
};

struct chart_span {
    double from, to;
    const char *lane;   /* spans with the same name share a lane; NULL: in none */
    const char *detail; /* under the mouse; may be NULL */
    uint64_t number;    /* on the bar; 0: none */
    unsigned colour;
    bool shades; /* the curves' background */
};

/* All is borrowed. What lies outside of x_from … x_to is left out. */
struct chart {
    const char *title; /* for those who cannot see it */
    enum chart_x x;
    enum chart_y y;
    double x_from, x_to; /* x_from < x_to */
    struct chart_line lines[CHART_LINES];
    unsigned line_count;
    const struct chart_span *spans;
    size_t span_count;
    const char *shade; /* what it means; NULL: there is none */
};

const char *chart_style(void); /* for struct html_page */
void chart_put(FILE *out, const struct chart *c);

#endif
