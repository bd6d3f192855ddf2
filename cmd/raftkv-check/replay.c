/*
 * raftkv-check replay: rebuilds a node's state from its log and compares it with the stored
 * state (see lib/verify/verify.h).
 */
#include "cmd/raftkv-check/scratch_process.h"
#include "lib/verify/verify.h"

static const char *temp_dir, *from;

static const struct opt options[] = {
    {"from", 0, OPT_STRING, &from, "FILE", "start from this snapshot or older kv.*.db file", 0, 0,
     nullptr, nullptr},
    SCRATCH_PROCESS_OPTION(temp_dir),
};

static int look(const char *const *paths, size_t, const char *scratch,
                const struct finding_sink *sink, struct err *err)
{
    return verify_replay(paths[0], from, scratch, sink, err);
}

static int run(int operand_count, const char *const *operands)
{
    return scratch_process_run(&replay_command, temp_dir, look, operand_count, operands);
}

const struct program_command replay_command = {
    .name = "replay",
    .usage = "[options] DIR",
    .summary = "rebuild a node's state from its log and compare it with the stored state",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 1,
    .operands_max = 1,
    .footer = SCRATCH_PROCESS_EXIT_CODES,
    .run = run,
};
