/* What a measurement prints and writes. The functions that return an int return an exit status. */
#ifndef RAFTKV_CMD_BENCH_OUTPUTS_H
#define RAFTKV_CMD_BENCH_OUTPUTS_H

#include "lib/base/program.h"
#include "lib/bench/compare.h"
#include "lib/bench/report.h"

extern const char *const outputs_formats[]; /* the words of --output */

struct outputs { /* a path is NULL if its option was not given */
    const char *csv, *hdr, *html;
    const char *key_file, *history; /* which the reports must not overwrite */
    bool json;                      /* the format of standard output */
};

/* Creates the report files, so that a mistake is reported before the load runs. */
int outputs_check(const struct outputs *o);
int outputs_check_file(const struct program_command *command, const char *option, const char *path);
/* Makes one run, shows its progress on a terminal, and prints `err` if there is no result. o->argument
 * is the run's name, or NULL. The report must be released in either case. */
int outputs_measure(const struct bench_options *o, struct bench_report *report, struct err *err);
/* Checks the objectives, and explains on standard error why a measurement is incomplete. */
int outputs_judge(const struct bench_options *o, struct slo_set *slo,
                  const struct bench_report *report);
int outputs_write(const struct outputs *o, const struct bench_result *r);
/* Writes the page of compare_html, unless `path` is NULL. */
int outputs_write_study(const struct program_command *command, const char *path,
                        const struct compare *c, const char *title, const char *text);

#endif
