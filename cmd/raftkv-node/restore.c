#include "cmd/raftkv-node/restore.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/temp_dir.h"
#include "lib/kv/version_jump.h"
#include "lib/store/backup/backup_open.h"
#include "lib/store/backup/restore.h"
#include "lib/verify/recover.h"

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
    .footer = "FILE is a backup. It may be gzipped or a pipe; - means standard input.\n"
              "If FILE is the kv.N.db in a data directory, the log there is applied to it.\n\n"
              "Exit codes:\n"
              "  0   the backup was restored\n"
              "  1   FILE does not exist\n"
              "  2   usage error, the directory contains data, --above-version is needed, or FILE\n"
              "      belongs to a data directory that may lack acknowledged writes\n"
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

/* ---- the state file of a stopped node ---- */

/* Returns whether `directory` is the destination of the restore. An unfinished restore leaves a
 * state file beside a log there, as a stopped node does. */
static bool is_destination(const char *directory)
{
    struct stat a, b;
    return stat(directory, &a) == 0 && stat(data_dir, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

/* Returns why the directory may lack an acknowledged write, or nullptr. */
static const char *doubt_about(const struct latest_state *latest, const struct backup_facts *facts)
{
    if (latest->removed)
        return "its member was removed from the cluster";
    if (latest->lost > 0 || latest->lacks_wal)
        return "its log may have lost its end";
    return facts->membership.configuration.count > 1 ? "its cluster has other members" : nullptr;
}

static int restore_from_copy(const char *directory, const char *scratch, struct restored *out,
                             struct err *err)
{
    struct latest_state latest = {};
    struct backup_facts facts;
    int code = verify_latest_state(directory, scratch, &latest, err);
    code = code ? code : backup_read(latest.file, &facts, err);
    const char *doubt = code ? nullptr : doubt_about(&latest, &facts);
    if (doubt)
        code = err_set(err, ERR_USAGE,
                       "%s is a data directory that may lack acknowledged writes, because %s; give "
                       "the directories of all remaining members to 'raftkv-check recover --write "
                       "%s'",
                       directory, doubt, data_dir);
    code = code ? code : restore_state_above(latest.file, data_dir, above_version, out, err);
    mem_free(latest.file);
    return code;
}

/* Restores a stopped node's state and log, by way of a temporary copy of its directory. Signals are
 * blocked until the copy has been deleted. */
static int restore_with_log(const char *directory, struct restored *out, struct err *err)
{
    char scratch[PATH_MAX];
    sigset_t ending, before;
    sigemptyset(&ending);
    sigaddset(&ending, SIGINT);
    sigaddset(&ending, SIGTERM);
    sigaddset(&ending, SIGHUP);
    sigprocmask(SIG_BLOCK, &ending, &before);
    int code = restore_refuse_data(data_dir, err);
    code = code ? code : temp_dir_make(nullptr, "raftkv-restore-", scratch, sizeof(scratch), err);
    if (code == 0) {
        code = restore_from_copy(directory, scratch, out, err);
        temp_dir_erase(scratch, nullptr);
    }
    sigprocmask(SIG_SETMASK, &before, nullptr);
    return code;
}

/* ---- the command ---- */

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
           "they have writes that this backup lacks. Move %s away, start this node with --join "
           "URL-OF-A-MEMBER, and run: raftkv-ctl --endpoints URL-OF-A-MEMBER "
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
    char directory[PATH_MAX];
    const bool beside_log = code == 0 && backup_has_log(file, directory);
    const bool has_log = beside_log && !is_destination(directory);
    /* A state file is recognized by its name, because releases up to 0.5.0 do not mark their state
     * files. */
    if (code == 0 && !beside_log && backup_is_named_as_state(file))
        code = err_set(&err, ERR_USAGE,
                       "%s has the name of a member's state file, which may lack acknowledged "
                       "writes without that member's log; restore it from its whole data "
                       "directory, or rename it if it is a backup",
                       file);
    if (code == 0)
        code = has_log ? restore_with_log(directory, &restored, &err)
                       : restore_state_above(file, data_dir, above_version, &restored, &err);
    if (code != 0) {
        fprintf(stderr, "raftkv-node: " RESTORE_COMMAND ": %s\n", err.text);
        if (backup_is_damaged(code, &err))
            fputs("raftkv-node: " RESTORE_COMMAND ": " BACKUP_SALVAGE_ADVICE "\n", stderr);
        return err_exit_status(code);
    }
    tell(has_log ? directory : file, &restored);
    return 0;
}
