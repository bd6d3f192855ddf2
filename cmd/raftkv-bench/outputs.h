/* What a measurement prints and writes. The functions that return an int return an exit status. */
#ifndef RAFTKV_CMD_BENCH_OUTPUTS_H
#define RAFTKV_CMD_BENCH_OUTPUTS_H

#include "lib/bench/report.h"

struct outputs { /* a path is NULL if its option was not given */
    const char *csv, *hdr, *html;
    const char *key_file, *history; /* which the reports must not overwrite */
    bool json;                      /* the format of standard output */
};

/* Creates the report files, so that a mistake is reported before the load runs. */
int outputs_check(const struct outputs *o);
void outputs_show(void *argument, const struct bench_progress *p);
/* Checks the objectives, and explains on standard error why a measurement is incomplete. */
int outputs_judge(struct slo_set *slo, const struct bench_report *report);
int outputs_write(const struct outputs *o, const struct bench_result *r);

#endif
