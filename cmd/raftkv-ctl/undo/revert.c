/* The revert command, which makes keys what they were at a moment, or in a backup. */
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/archive/access.h"
#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/undo/reversal.h"
#include "cmd/raftkv-ctl/undo/when.h"

static const char *revert_backup;
static uint64_t revert_to, revert_archived;
static bool revert_all;

static const struct opt options[] = {
    {.name = "all", .type = OPT_FLAG, .value = &revert_all, .help = "revert every key"},
    {.name = "to",
     .type = OPT_HISTORY_POINT,
     .value = &revert_to,
     .argument = "WHEN",
     .help = "make them what they were at this version or time"},
    {.name = "from-backup",
     .type = OPT_STRING,
     .value = &revert_backup,
     .argument = "BACKUP_FILE",
     .help = "make them what they are in this backup"},
    {.name = "from-archive",
     .type = OPT_HISTORY_POINT,
     .value = &revert_archived,
     .argument = "WHEN",
     .help = "make them what the archive has for this version or time"},
    ARCHIVE_OPTIONS,
    REVERSAL_OPTIONS,
};

static int open_former(struct rows *old, struct planning *p, struct err *err)
{
    if (!revert_to) {
        int code =
            revert_backup
                ? backup_rows_open(p->c, revert_backup, &old->keys, &old->backup, err)
                : backup_rows_open_archive(p->c, revert_archived, &old->keys, &old->backup, err);
        return code ? code : backup_rows_origin(old->backup, &p->origin, err);
    }
    int code = when_resolve(p->c, &old->keys, WHEN_TO_REVERT, &old->at, err);
    p->moment = old->at;
    return code;
}

static int compare(const struct reversal *r, struct planning *p, struct err *err)
{
    struct rows old = {.c = p->c, .keys = r->keys, .at = revert_to},
                now = {.c = p->c, .keys = r->keys, .at = CLIENT_NOW};
    int code = open_former(&old, p, err);
    code = code ? code : rows_merge(&old, &now, planning_restore, p, err);
    p->lacks_shards = code == 0 && old.backup && backup_rows_lacks_shards(old.backup);
    if (code == 0 && !revert_to && old.count == 0)
        code = err_set(
            err, ERR_USAGE, "nothing was changed, because the backup has none of these keys; %s",
            r->keys.is_key ? "for a folder, give --prefix" : "to remove them, use delete");
    if (code == 0 && old.count + now.count == 0 && !revert_all)
        code = selection_is_empty(p->c, &r->keys, old.at, err);
    if (code == ERR_COMPACTED && !revert_archived)
        err_prefix(
            err,
            "nothing was changed; choose a later state, or use --from-backup or --from-archive");
    rows_release(&old);
    rows_release(&now);
    return code;
}

static int run_revert(struct ctl *c, int argc, const char *const *argv)
{
    struct reversal r = {.compare = compare};
    if (!!revert_to + !!revert_backup + !!revert_archived + !!reversal_options.resume != 1)
        return command_usage(c->command,
                             "give one of --to, --from-backup, --from-archive and --resume");
    if (access_options_given() && !revert_archived)
        return command_usage(c->command, ARCHIVE_OPTIONS_UNUSED);
    if (reversal_options.resume)
        return reversal_resume(c, argc > 0 || revert_all);
    if (selection_from(c, argc > 0 ? argv[0] : nullptr, reversal_options.prefix, revert_all,
                       &r.keys) != EXIT_DONE)
        return EXIT_USAGE;
    if (revert_backup && strcmp(revert_backup, "-") == 0 && isatty(STDERR_FILENO) && !confirm_yes &&
        !reversal_options.dry_run)
        return command_usage(c->command,
                             "it cannot ask while the backup is its standard input; give --yes");
    return reversal_run(c, &r);
}

const struct ctl_command revert_command = {
    .command = {.name = "revert",
                .usage = "[options] KEY | --prefix PREFIX | --all | --resume PLAN_FILE",
                .summary = "make keys what they were, with new writes",
                .footer = WHEN_HELP "Keys that were created since then are deleted; to keep later "
                                    "changes, use undo. Keys with a\n"
                                    "lease are left alone, and so are keys that change meanwhile. "
                                    "The exit status is then 3.\n"
                                    "On a terminal you are asked first, unless you give --yes.\n\n"
                                    "  raftkv-ctl revert --prefix cfg/ --to 10m --dry-run\n"
                                    "  raftkv-ctl revert --prefix cfg/ --from-backup nightly.db\n",
                .options = options,
                .option_count = sizeof(options) / sizeof(options[0]),
                .operands_max = 1},
    .run = run_revert,
    .reads_latest = true,
};
