#include "cmd/raftkv-node/restore.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/kv/version_jump.h"
#include "lib/store/backup/backup_open.h"
#include "lib/store/backup/restore.h"

static const char *data_dir;
static uint64_t above_version;

static const struct opt options[] = {
    {.name = "data-dir",
     .type = OPT_STRING,
     .value = &data_dir,
     .argument = "DIR",
     .help = "data directory to create; it must be empty or not exist yet"},
    {.name = "above-version",
     .type = OPT_UINT,
     .value = &above_version,
     .argument = "N",
     .help = "a version that the former cluster cannot have passed",
     .max = JUMP_VERSION_MAX - 1,
     .fallback = "by the clock"},
};

static const struct opt_set command = {
    .program = "raftkv-node " RESTORE_COMMAND,
    .usage = "--data-dir DIR FILE",
    .summary = RESTORE_SUMMARY,
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer = "FILE is a backup. It may be gzipped or a pipe; - means standard input.\n\n"
              "Exit codes:\n"
              "  0   the backup was restored\n"
              "  1   FILE does not exist\n"
              "  2   usage error, the directory contains data, or --above-version is needed\n"
              "  4   another process is using the directory\n"
              "  7   the disk is full\n"
              "  70  FILE is damaged or is not a backup, or an I/O error occurred\n",
};

struct program_command restore_command(void)
{
    return (struct program_command){.name = RESTORE_COMMAND,
                                    .usage = command.usage,
                                    .summary = command.summary,
                                    .options = command.options,
                                    .option_count = command.option_count};
}

static int parse(int argc, char **argv, const char **file, bool *help, struct err *err)
{
    const char **operands = mem_calloc((size_t)argc + 1, sizeof(*operands));
    int count = 0;
    int code = opt_parse(&command, argc, argv, false, operands, &count, help, nullptr, err);
    *file = operands[0];
    mem_free(operands);
    if (code || *help)
        return code;
    if (!data_dir || !*data_dir)
        return err_set(err, ERR_USAGE, "--data-dir is missing (see raftkv-node restore --help)");
    if (count != 1)
        return err_set(err, ERR_USAGE,
                       "expected exactly one backup FILE (see raftkv-node restore --help)");
    return 0;
}

static void tell(const char *file, const struct restored *r)
{
    char from[HEX128_BYTES], now[HEX128_BYTES];
    printf("%s: %" PRIu64 " keys of cluster %s as of log index %" PRIu64 "\n",
           backup_input_name(file), r->keys, hex128(r->from_cluster, from), r->after);
    printf("%s: the first member of cluster %s, whose log begins at index %" PRIu64 "\n", data_dir,
           hex128(r->cluster_id, now), r->begins);
    const char *advice = restore_mirror_advice(r);
    if (advice)
        printf("%s\n", advice);
    advice = restore_version_advice(r, above_version);
    if (advice)
        fprintf(stderr, "%s\n", advice);
    if (r->header.detached)
        printf("The former cluster was a shard, so this one serves no keys until 'raftkv-ctl shard "
               "adopt' has returned it to its store; see raftkv-shards(7).\n");
    printf("If a majority of the former cluster still serves, leave those members as they are: "
           "they have writes that this backup lacks. Move %s away, start this node with --waiting "
           "in place of --cluster or --join, and run: raftkv-ctl --endpoints URL-OF-A-MEMBER "
           "member replace NAME NAME URL\n",
           data_dir);
    printf("If the former cluster is lost, stop all of its members, and move their data "
           "directories away and keep them. Start this node without --cluster, --join and "
           "--waiting, and each other node with a new data directory and --join with the URL of "
           "this one. To start it: raftkv-node --data-dir %s --node-id NAME …\n",
           data_dir);
}

int restore_main(int argc, char **argv)
{
    struct restored restored;
    struct err err = {};
    const char *file = nullptr;
    bool help = false;
    int code = parse(argc, argv, &file, &help, &err);
    if (code == 0 && help) {
        char *text = opt_help(&command);
        fputs(text, stdout);
        mem_free(text);
        return 0;
    }
    if (code == 0)
        code = restore_state_above(file, data_dir, above_version, &restored, &err);
    if (code != 0) {
        fprintf(stderr, "raftkv-node: " RESTORE_COMMAND ": %s\n", err.text);
        if (backup_is_damaged(code, &err))
            fputs("raftkv-node: " RESTORE_COMMAND ": " BACKUP_SALVAGE_ADVICE "\n", stderr);
        return err_exit_status(code);
    }
    tell(file, &restored);
    return 0;
}
