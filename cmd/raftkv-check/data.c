/* raftkv-check data: verifies the data directories of stopped nodes (see lib/verify/verify.h). */
#include "cmd/raftkv-check/scratch_process.h"
#include "lib/verify/verify.h"

static const char *temp_dir;

static const struct opt options[] = {SCRATCH_PROCESS_OPTION(temp_dir)};

static int run(int operand_count, const char *const *operands)
{
    return scratch_process_run(&data_command, temp_dir, verify_data, operand_count, operands);
}

const struct program_command data_command = {
    .name = "data",
    .usage = "[options] DIR…",
    .summary = "verify the data directories of stopped nodes",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 1,
    .operands_max = VERIFY_DIRECTORIES_MAX,
    .footer = SCRATCH_PROCESS_EXIT_CODES,
    .run = run,
};
