/* The sync command, which makes the keys of a prefix equal to a source. It is a revert whose former state is that source. */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/sync/folder.h"
#include "cmd/raftkv-ctl/sync/source.h"
#include "cmd/raftkv-ctl/undo/reversal.h"

static struct source source = {.format = -1};
static bool keys_only;

static const struct opt options[] = {
    {.name = "from-prefix",
     .type = OPT_STRING,
     .value = &source.from_prefix,
     .argument = "PREFIX",
     .help = "copy the keys below this prefix, from the cluster or from the dump SOURCE"},
    {.name = "format",
     .type = OPT_WORD,
     .value = &source.format,
     .help = "the format of SOURCE (default: by its name and its fields)",
     .words = source_formats},
    {.name = "dry-run",
     .type = OPT_FLAG,
     .value = &reversal_options.dry_run,
     .help = "print what differs, change nothing, and exit with 1 if anything does"},
    {.name = "keys-only",
     .type = OPT_FLAG,
     .value = &keys_only,
     .help = "with --dry-run: print keys without their values"},
};

/* Returns why a folder cannot have the key, whose absence then does not mean that it should be deleted, or NULL. A file that has
 * replaced a folder is new to the cluster, and so does not protect that folder's keys. */
static const char *flaw_of_key(struct slice key)
{
    const char *flaw = folder_flaw_of_name(key_set_name(&source.keys, key));
    if (flaw)
        return flaw;
    if (key_set_find(&source.skipped, key) || key_set_find_parent(&source.skipped, key))
        return "a link or a special file is in its place";
    const struct key_entry *parent = key_set_find_parent(&source.keys, key);
    return parent && parent->is_marked ? FOLDER_PARENT_IS_KEY : nullptr;
}

/* Plans the action for one key, and marks a key of the source if the cluster has it. */
static int visit(void *planning, const struct row *wanted, const struct row *now, struct err *err)
{
    const char *flaw = !wanted && now && source.is_folder ? flaw_of_key(now->key) : nullptr;
    if (flaw)
        return planning_skip(planning, now->key, flaw, err);
    if (wanted && now)
        key_set_find(&source.keys, now->key)->is_marked = true;
    return planning_restore(planning, wanted, now, err);
}

/* Warns if the prefix seems to be mistyped: it has either no keys, or only keys that the source
 * lacks. */
static void note_odd_prefix(const struct planning *p, uint64_t key_count)
{
    char shown[SHOWN_KEY_BYTES];
    shown_bytes(source.keys.prefix, shown);
    if (key_count == 0)
        ctl_note("sync: no key begins with %s yet", shown);
    else if (p->counts[ACTION_DELETE] > 0 && p->counts[ACTION_OVERWRITE] + p->unchanged == 0)
        ctl_note("sync: the source has none of the keys that begin with %s; is that the right "
                 "prefix?",
                 shown);
}

static int compare(const struct reversal *r, struct planning *p, struct err *err)
{
    struct rows wanted = {.list = source.keys.rows, .list_count = source.keys.count},
                now = {.c = p->c, .keys = r->keys, .at = CLIENT_NOW};
    p->shows_values = !keys_only;
    if (!p->plan)
        spool_begin();
    const int code = rows_merge(&wanted, &now, visit, p, err);
    spool_end();
    progress_end(&p->progress);
    if (code == 0)
        note_odd_prefix(p, now.count);
    rows_release(&now);
    return code;
}

static int check_arguments(const struct ctl *c, const char *prefix)
{
    const char *from = source.from_prefix;
    if (!source.path && !from)
        return command_usage(c->command, "give SOURCE or --from-prefix, and PREFIX");
    if (!source.path && source.format >= 0)
        return command_usage(c->command, "--format needs SOURCE");
    if (keys_only && !reversal_options.dry_run)
        return command_usage(c->command, "--keys-only needs --dry-run");
    if (folder_check_prefix(c, prefix) != EXIT_DONE ||
        (from && folder_check_prefix(c, from) != EXIT_DONE))
        return EXIT_USAGE;
    if (!source.path && (slice_has_prefix(slice_str(from), slice_str(prefix)) ||
                         slice_has_prefix(slice_str(prefix), slice_str(from))))
        return command_usage(c->command, "the prefixes overlap, so the sync would change its own "
                                         "source; copy the keys to a third prefix first");
    if (source.path && strcmp(source.path, "-") == 0 && isatty(STDERR_FILENO) && !confirm_yes &&
        !reversal_options.dry_run)
        return command_usage(c->command,
                             "it cannot ask while the source is its standard input; give --yes");
    return EXIT_DONE;
}

static int run_sync(struct ctl *c, int argc, const char *const *argv)
{
    const struct reversal r = {.keys.name = slice_str(argv[argc - 1]), .compare = compare};
    struct err err;
    source.path = argc == 2 ? argv[0] : nullptr;
    source.keys.prefix = source.skipped.prefix = r.keys.name;
    if (check_arguments(c, argv[argc - 1]) != EXIT_DONE)
        return EXIT_USAGE;
    const int code = source_read(c, &source, &err);
    int status = code == 0 ? reversal_run(c, &r) : ctl_failed(c, code, &err, nullptr);
    if (status == EXIT_DONE && source.skipped.count > 0)
        status = EXIT_INCOMPLETE;
    source_release(&source);
    return status;
}

const struct ctl_command sync_command = {
    .command =
        {.name = "sync",
         .usage = "[options] SOURCE PREFIX | --from-prefix PREFIX PREFIX",
         .summary = "make a prefix equal to a folder, a file or another prefix",
         .footer =
             "SOURCE is a folder, a dump, a tree in JSON or YAML, or an .env file; - is standard "
             "input.\n"
             "PREFIX must end with a slash. Its keys that the source lacks are deleted. Keys with "
             "a lease\n"
             "are left alone, and so are keys that change meanwhile. The exit status is then 3.\n"
             "On a terminal you are asked first, unless you give --yes. A script needs --yes to "
             "delete keys.\n\n"
             "  raftkv-ctl sync ./config shop/cfg/ --dry-run\n"
             "  raftkv-ctl sync --from-prefix staging/ prod/\n",
         .options = options,
         .option_count = sizeof(options) / sizeof(options[0]),
         .operands_min = 1,
         .operands_max = 2},
    .run = run_sync,
    .reads_latest = true,
};
