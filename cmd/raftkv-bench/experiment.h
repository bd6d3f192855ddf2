/*
 * An experiment measures several loads, or one load several times. Its runs are made in rounds over
 * all loads, so that a drift of the machine appears as noise and not as a property of the later loads.
 * The functions that return an int return an exit status.
 */
#ifndef RAFTKV_CMD_BENCH_EXPERIMENT_H
#define RAFTKV_CMD_BENCH_EXPERIMENT_H

#include "cmd/raftkv-bench/outputs.h"
#include "lib/bench/series.h"

enum { EXPERIMENT_REPEAT_MAX = 100 };

struct experiment_list {
    uint64_t values[SERIES_POINTS_MAX];
    unsigned count;
    uint64_t least;
};

struct experiment {
    struct experiment_list clients, rates; /* at most one has several values */
    uint64_t repeat;
    uint64_t connections; /* 0: one for each client */
};

/* Parses the comma-separated value of an option. If `text` is NULL, the list has only `fallback`. */
int experiment_parse_list(struct experiment_list *list, const char *option, const char *text,
                          uint64_t fallback, uint64_t max);
unsigned experiment_runs(const struct experiment *e);
/* Sets the clients, the connections and the rate of the run with that number, which counts from 0. */
void experiment_aim(const struct experiment *e, unsigned run, struct bench_options *o);
/* Makes all runs, and writes the reports. */
int experiment_run(const struct experiment *e, const struct bench_options *o, struct slo_set *slo,
                   const struct outputs *outputs);

#endif
