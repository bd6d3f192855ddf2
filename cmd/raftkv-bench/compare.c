/* raftkv-bench compare: prints two results side by side (see lib/bench/compare.h). */
#include <math.h>
#include <stdio.h>

#include "cmd/raftkv-bench/command.h"
#include "lib/base/text_file.h"
#include "lib/bench/compare.h"

enum { RESULT_BYTES_MAX = 256 << 20, WHERE_BYTES = 64, WORSE_MAX = 1000000 };

static uint64_t worse_max = UINT64_MAX;

static const struct opt options[] = {
    {
        .name = "worse",
        .type = OPT_UINT,
        .value = &worse_max,
        .argument = "N",
        .help = "exit with 9 if B's throughput or a latency percentile is over N % worse",
        .max = WORSE_MAX,
    },
};

static int read_side(const char *path, struct compare_side *side)
{
    struct buf text;
    struct err err;
    int code = text_file_whole(path, RESULT_BYTES_MAX, &text, &err);
    if (code == 0 && (code = compare_read(side, slice_of(text.data, text.len), &err)) != 0)
        err_prefix(&err, "%s", path);
    buf_release(&text);
    return code == 0 ? 0 : command_failed(&compare_command, &err);
}

static int run_compare(int, const char *const *operands)
{
    static struct compare_side a, b;
    char where[WHERE_BYTES];
    int status = read_side(operands[0], &a);
    if (status == 0)
        status = read_side(operands[1], &b);
    if (status != 0)
        return status;
    compare_print(stdout, &a, &b);
    double worst = compare_worst(&a, &b, where, sizeof(where));
    if (worse_max == UINT64_MAX || worst <= (double)worse_max)
        return EXIT_DONE;
    if (isfinite(worst))
        printf("worse by %.1f %%: %s\n", worst, where);
    else
        printf("worse: %s, because too few operations of the second result were answered to reach "
               "that percentile\n",
               where);
    return EXIT_VIOLATED;
}

const struct program_command compare_command = {
    .name = "compare",
    .usage = "[options] A.json B.json",
    .summary = "compare two results that were saved with -o json",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 2,
    .operands_max = 2,
    .run = run_compare,
};
