/*
 * A series is a result of `raftkv-bench -o json`, read back. It has one point for each number of
 * clients and requested rate, which sums up the runs at that load. A single run is a series of one
 * point.
 */
#ifndef RAFTKV_BENCH_SERIES_H
#define RAFTKV_BENCH_SERIES_H

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/bench/noise.h"
#include "lib/bench/stats.h"

enum { SERIES_POINTS_MAX = 64, SERIES_SETTINGS = 33, SERIES_OPS = BENCH_STATS_ALL + 1 };

enum series_figure {
    SERIES_RATE,
    SERIES_MEAN,
    SERIES_P50,
    SERIES_P95,
    SERIES_P99,
    SERIES_P999,
    SERIES_MAX,
    SERIES_ANSWERED,
    SERIES_ERRORS,
    SERIES_UNKNOWN,
    SERIES_ABSENT,
    SERIES_FIGURES
};

extern const struct series_figure_info {
    const char *member, *title; /* in JSON, and in text */
    bool latency;               /* it is in µs */
    double quantile;            /* 0 unless it is a percentile */
} series_figures[SERIES_FIGURES];

extern const struct series_setting_info {
    const char *path; /* in a run's JSON, as in json/walk.h */
    bool load;        /* it decides what is asked of the cluster, not who asks or who answers */
} series_settings[SERIES_SETTINGS];

struct series_point {
    double clients, rate; /* a rate of 0 is a closed loop */
    unsigned runs;
    /* The settings of the first run, without control characters; NULL: the file does not record
     * that setting. */
    char *settings[SERIES_SETTINGS];
    const char *flaw; /* why a run does not describe the cluster under that load, or NULL */
    struct noise figures[SERIES_OPS][SERIES_FIGURES];
};

struct series {
    char *label; /* without control characters */
    struct series_point *points;
    unsigned point_count;
    bool experiment;  /* the file has a list of runs */
    bool ended_early; /* the experiment lacks some of its runs */
};

/* Returns ERR_BAD_REQUEST if the text is not a result of raftkv-bench. The series must be released in
 * either case. */
int series_read(struct series *s, const char *label, struct slice json, struct err *err);
void series_release(struct series *s);
/* Returns NULL if the series has no point at that load. */
struct series_point *series_find(const struct series *s, double clients, double rate);
/* Returns the mean over the runs, or NAN if `p` is NULL or no run has the figure. */
double series_mean(const struct series_point *p, unsigned op, enum series_figure f);

#endif
