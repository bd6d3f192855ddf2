/*
 * raftkv-check recover: recovers the data of a cluster that has lost its majority (see
 * lib/verify/recover.h).
 */
#include "lib/verify/recover.h"

#include "cmd/raftkv-check/scratch_process.h"
#include "lib/kv/version_jump.h"

static const char *temp_dir, *to;
static uint64_t above_version;
static bool accept_loss;
static struct salvage_options salvage;

static const struct opt options[] = {
    {"write", 0, OPT_STRING, &to, "NEWDIR",
     "create the first member of a new cluster from the newest directory", 0, 0, nullptr, nullptr},
    {.name = "above-version",
     .type = OPT_UINT,
     .value = &above_version,
     .argument = "N",
     .help = "with --write: a version that the former cluster cannot have passed",
     .max = JUMP_VERSION_MAX - 1,
     .fallback = "by the clock"},
    {.name = "accept-loss",
     .type = OPT_FLAG,
     .value = &accept_loss,
     .help = "let rolled-back members go on without the writes that no DIR has"},
    SALVAGE_OPTIONS(salvage),
    SCRATCH_PROCESS_OPTION(temp_dir),
};

static int look(const char *const *paths, size_t path_count, const char *scratch,
                const struct finding_sink *sink, struct err *err)
{
    if (above_version > 0 && !to)
        return err_set(err, ERR_USAGE, "--above-version can be used only with --write");
    if (accept_loss && (to || salvage.wanted))
        return err_set(err, ERR_USAGE,
                       "--accept-loss keeps the cluster, so it excludes --write and --salvage");
    if (salvage.wanted && path_count > 1)
        return err_set(err, ERR_USAGE,
                       "--salvage takes one directory. Recover from the intact ones without it, or "
                       "compare what it drops from each");
    if (salvage.wanted)
        return verify_recover_salvaging(paths[0], to, above_version, &salvage, scratch, sink, err);
    int code = salvage_options_check(&salvage, err);
    if (code == 0 && accept_loss)
        return verify_accept_loss(paths, path_count, scratch, sink, err);
    return code ? code : verify_recover(paths, path_count, to, above_version, scratch, sink, err);
}

static int run(int operand_count, const char *const *operands)
{
    return scratch_process_run(&recover_command, temp_dir, look, operand_count, operands);
}

const struct program_command recover_command = {
    .name = "recover",
    .usage = "[options] DIR…",
    .summary = "recover the data of a cluster that has lost its majority",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 1,
    .operands_max = VERIFY_DIRECTORIES_MAX,
    .footer = "With --salvage, DIR may also be a backup file.\n" SCRATCH_PROCESS_EXIT_CODES
              "It is 3 if acknowledged writes are or may be missing; NEWDIR is still created.\n",
    .run = run,
};
