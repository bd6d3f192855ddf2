/*
 * Reports of a measurement in several formats. These functions print to `out` without checking
 * for errors; the caller checks with ferror.
 */
#ifndef RAFTKV_BENCH_REPORT_H
#define RAFTKV_BENCH_REPORT_H

#include <stdio.h>

#include "lib/bench/bench.h"
#include "lib/bench/slo.h"

struct bench_result {
    const struct bench_options *options;
    const struct bench_report *report;
    const struct slo_set *slo; /* already evaluated; may be empty */
};

/* Prints the options of the measurement as one line, without a newline. The clients, the
 * connections and the rate are left out unless `intensity` is set. */
void report_load(FILE *out, const struct bench_options *o, bool intensity);
/* Returns a sentence that says that most operations found no key, and how to avoid that. */
const char *report_missed_keys(const struct bench_options *o);
/* Returns `text`, which may be NULL, or "?" if it is not UTF-8, as a file name need not be. */
const char *report_json_text(const char *text);

void report_text(FILE *out, const struct bench_result *r);
void report_json(FILE *out, const struct bench_result *r); /* one object */
void report_csv(FILE *out, const struct bench_result *r);  /* one line per second */
void report_html(FILE *out, const struct bench_result *r); /* one self-contained page */
/* Prints the percentile distribution in ms, in the format that HdrHistogram's plotters read.
 * `op` is an enum bench_op or BENCH_STATS_ALL. */
void report_hdr(FILE *out, const struct bench_result *r, unsigned op);

#endif
