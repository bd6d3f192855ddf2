/* raftkv-bench compare: prints several results side by side (see lib/bench/compare.h). */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "cmd/raftkv-bench/command.h"
#include "cmd/raftkv-bench/outputs.h"
#include "lib/base/html.h"
#include "lib/base/text_file.h"

enum { RESULT_BYTES_MAX = 256 << 20, WORSE_MAX = 1000000 };

static uint64_t worse_max = UINT64_MAX;
static const char *html_path;
static int output_word;

static const struct opt options[] = {
    {
        .name = "worse",
        .type = OPT_UINT,
        .value = &worse_max,
        .argument = "N",
        .help = "exit with 9 if a throughput or a latency percentile is over N % worse than in A",
        .max = WORSE_MAX,
    },
    {
        .name = "output",
        .letter = 'o',
        .type = OPT_WORD,
        .value = &output_word,
        .argument = "text|json",
        .help = "format of the comparison on standard output",
        .words = outputs_formats,
        .fallback = "text",
    },
    {
        .name = "html",
        .type = OPT_STRING,
        .value = &html_path,
        .argument = "FILE",
        .help = "write an HTML page whose charts show all results",
    },
};

static int read_series(const char *path, struct series *series)
{
    struct buf text;
    struct err err;
    if (html_path && text_file_same(html_path, path))
        return command_usage(&compare_command, "--html would overwrite the result %s", path);
    int code = text_file_whole(path, RESULT_BYTES_MAX, &text, &err);
    if (code == 0 && (code = series_read(series, path, slice_of(text.data, text.len), &err)) != 0)
        err_prefix(&err, "%s", path);
    buf_release(&text);
    return code == 0 ? 0 : command_failed(&compare_command, &err);
}

static int report(const struct series *series, unsigned count)
{
    static const int statuses[] = {[COMPARE_PASSED] = EXIT_DONE,
                                   [COMPARE_INCONCLUSIVE] = EXIT_INCONCLUSIVE,
                                   [COMPARE_FAILED] = EXIT_VIOLATED};
    struct compare c;
    struct html_draft text;
    compare_init(&c, series, count, worse_max == UINT64_MAX ? NAN : (double)worse_max);
    compare_text(html_draft_open(&text), &c);
    int status = outputs_write_study(&compare_command, html_path, &c, "Comparison of benchmarks",
                                     html_draft_close(&text));
    if (output_word == 1)
        compare_json(stdout, &c);
    else
        fputs(text.text, stdout);
    free(text.text);
    status = status == EXIT_DONE ? statuses[c.outcome] : status;
    compare_release(&c);
    return status;
}

static int run_compare(int count, const char *const *operands)
{
    struct series series[COMPARE_SERIES_MAX] = {};
    int status = 0;
    for (int i = 0; status == 0 && i < count; i++)
        status = read_series(operands[i], &series[i]);
    if (status == 0)
        status = outputs_check_file(&compare_command, "html", html_path);
    if (status == 0)
        status = report(series, (unsigned)count);
    for (int i = 0; i < count; i++)
        series_release(&series[i]);
    return status;
}

const struct program_command compare_command = {
    .name = "compare",
    .usage = "[options] A.json B.json…",
    .summary = "compare two to six results that were saved with -o json",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 2,
    .operands_max = COMPARE_SERIES_MAX,
    .run = run_compare,
};
