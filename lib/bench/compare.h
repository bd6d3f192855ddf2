/*
 * Compares series (series.h) load by load. The first one is the baseline against which the others
 * are judged, by the rules in raftkv-bench(1). A comparison of a single series is the report of an
 * experiment.
 */
#ifndef RAFTKV_BENCH_COMPARE_H
#define RAFTKV_BENCH_COMPARE_H

#include <stdio.h>

#include "lib/bench/series.h"

enum { COMPARE_SERIES_MAX = 6, COMPARE_TEXT_BYTES = 96 };

enum compare_verdict {
    COMPARE_UNJUDGED,  /* the figure is never judged, or the points are not comparable */
    COMPARE_FEW,       /* too few operations support the figure */
    COMPARE_NOISE,     /* the runs differ no more than chance explains */
    COMPARE_TOLERATED, /* the change is within the limit */
    COMPARE_BETTER,
    COMPARE_UNSURE, /* every run is worse, but there are too few to rule out chance */
    COMPARE_WORSE,
    COMPARE_UNANSWERED, /* the percentile falls among the operations that were not answered */
};

enum compare_outcome { COMPARE_PASSED, COMPARE_INCONCLUSIVE, COMPARE_FAILED };

struct compare_row { /* one load */
    double clients, rate;
    const struct series_point *points[COMPARE_SERIES_MAX]; /* NULL: the series lacks this load */
    enum compare_verdict verdicts[COMPARE_SERIES_MAX][SERIES_OPS][SERIES_FIGURES];
};

struct compare_finding {
    enum compare_outcome outcome;
    char *text;
};

struct compare {
    const struct series *series; /* borrowed */
    unsigned count;
    bool gated;               /* a limit was given */
    double limit;             /* in per cent */
    struct compare_row *rows; /* ordered by rate, and then by clients */
    unsigned row_count;
    struct compare_finding *findings; /* the reasons for the outcome; none unless `gated` */
    unsigned finding_count;
    enum compare_outcome outcome;
};

/* Compares the series. `limit` is the tolerated regression in per cent, or NAN if there is no
 * gate. */
void compare_init(struct compare *c, const struct series *series, unsigned count, double limit);
void compare_release(struct compare *c);

/* Returns the change of a series' mean from the baseline's in per cent. It is not finite if one of
 * them is missing, or the baseline's is 0. */
double compare_change(const struct compare_row *row, unsigned series, unsigned op,
                      enum series_figure f);
/* Returns the value of a setting, or NULL if it is not known. */
const char *compare_setting(const struct compare_row *row, unsigned series, unsigned setting);
/* Returns the first row in which the series differ in a setting, or NULL. */
const struct compare_row *compare_differs(const struct compare *c, unsigned setting);
/* Returns whether a series has that figure at this load. */
bool compare_has(const struct compare_row *row, unsigned op, enum series_figure f);
/* Writes a name such as "64 clients" or "5000/s, 64 clients". */
void compare_load_name(double clients, double rate, char out[COMPARE_TEXT_BYTES]);
const char *compare_verdict_words(enum compare_verdict v); /* "" for COMPARE_UNJUDGED */
const char *compare_outcome_word(enum compare_outcome o);

/* These print as the functions of report.h do. */
void compare_text(FILE *out, const struct compare *c);
void compare_json(FILE *out, const struct compare *c);
/* Prints the member "points" of one series. */
struct json_writer;
void compare_json_points(struct json_writer *w, const struct compare *c, unsigned series);
/* Prints an HTML page, which ends with the text report `text`. */
void compare_html(FILE *out, const struct compare *c, const char *title, const char *text);

#endif
