/* The diff command, which compares keys at two points of their history. */
#include <stdio.h>

#include "cmd/raftkv-ctl/archive/access.h"
#include "cmd/raftkv-ctl/spool.h"
#include "cmd/raftkv-ctl/undo/backup_rows.h"
#include "cmd/raftkv-ctl/undo/line_diff.h"
#include "cmd/raftkv-ctl/undo/when.h"
#include "lib/base/check.h"
#include "lib/json/api_write.h"

static const char *diff_prefix, *diff_backup;
static uint64_t diff_from, diff_archived, diff_to = CLIENT_NOW;
static bool diff_all, diff_keys_only;

static const struct opt options[] = {
    {.name = "prefix",
     .type = OPT_STRING,
     .value = &diff_prefix,
     .argument = "PREFIX",
     .help = "compare all keys that begin with PREFIX"},
    {.name = "all", .type = OPT_FLAG, .value = &diff_all, .help = "compare every key"},
    {.name = "from",
     .type = OPT_HISTORY_POINT,
     .value = &diff_from,
     .argument = "WHEN",
     .help = "the earlier version or time"},
    {.name = "from-backup",
     .type = OPT_STRING,
     .value = &diff_backup,
     .argument = "BACKUP_FILE",
     .help = "take the earlier state from this backup"},
    {.name = "from-archive",
     .type = OPT_HISTORY_POINT,
     .value = &diff_archived,
     .argument = "WHEN",
     .help = "take the earlier state from the archive, at this version or time"},
    ARCHIVE_OPTIONS,
    {.name = "to",
     .type = OPT_HISTORY_POINT,
     .value = &diff_to,
     .argument = "WHEN",
     .help = "the later version or time",
     .fallback = "the present"},
    {.name = "keys-only",
     .type = OPT_FLAG,
     .value = &diff_keys_only,
     .help = "print keys without their values"},
};

struct diff {
    const struct ctl *c;
    bool differs;
};

static void print_line(char sign, const struct row *row)
{
    if (!row)
        return;
    putchar(sign);
    print_escaped(row->key);
    if (!diff_keys_only) {
        putchar('\t');
        print_escaped(row->value);
    }
    putchar('\n');
}

static void print_text(const struct row *from, const struct row *to)
{
    const struct slice *before = from ? &from->value : nullptr, *after = to ? &to->value : nullptr;
    const struct row *either = from ? from : to;
    ASSERT(either);
    if (diff_keys_only || !line_diff_suits(before, after)) {
        print_line('-', from);
        print_line('+', to);
        return;
    }
    putchar(from && to ? '~' : from ? '-' : '+');
    print_escaped(either->key);
    putchar('\n');
    line_diff_print(before, after);
}

static void put_side(struct json_writer *w, const char *name, const struct row *row)
{
    json_fields(w, name, JSON_OR_NULL(row, JSON_OPEN_OBJECT));
    if (!row)
        return;
    api_item_fields(w, row, !diff_keys_only);
    json_end(w);
}

static int compare(void *diff, const struct row *from, const struct row *to, struct err *err)
{
    struct diff *d = diff;
    if (from && to && slice_compare(from->value, to->value) == 0)
        return 0;
    d->differs = true;
    if (d->c->output == OUTPUT_JSON) {
        struct json_writer *w = JSON_TO(stdout);
        json_write(w, JSON_OPEN_OBJECT);
        put_side(w, "from", from);
        put_side(w, "to", to);
        json_end_line(w);
    } else {
        print_text(from, to);
    }
    return ferror(stdout) ? err_set(err, ERR_IO, "cannot write the output") : 0;
}

static int open_sides(struct rows *from, struct rows *to, struct err *err)
{
    int code =
        diff_backup ? backup_rows_open(from->c, diff_backup, &from->keys, &from->backup, err)
        : diff_archived
            ? backup_rows_open_archive(from->c, diff_archived, &from->keys, &from->backup, err)
            : when_resolve(from->c, &from->keys, WHEN_TO_COMPARE, &from->at, err);
    return code ? code : when_resolve(to->c, &to->keys, WHEN_TO_COMPARE, &to->at, err);
}

static int run_diff(struct ctl *c, int argc, const char *const *argv)
{
    struct rows from = {.c = c, .at = diff_from}, to = {.c = c, .at = diff_to};
    struct diff d = {.c = c};
    struct err err;
    if (selection_from(c, argc > 0 ? argv[0] : nullptr, diff_prefix, diff_all, &from.keys) !=
        EXIT_DONE)
        return EXIT_USAGE;
    if (!!diff_from + !!diff_backup + !!diff_archived != 1)
        return command_usage(c->command, "give one of --from, --from-backup and --from-archive");
    if (access_options_given() && !diff_archived)
        return command_usage(c->command, ARCHIVE_OPTIONS_UNUSED);
    to.keys = from.keys;
    int code = open_sides(&from, &to, &err);
    spool_begin();
    code = code ? code : rows_merge(&from, &to, compare, &d, &err);
    spool_end();
    if (code == 0 && from.count + to.count == 0 && from.keys.name.len > 0)
        code = selection_is_empty(c, &from.keys, from.at, &err);
    if (code == ERR_NOT_FOUND) { /* two empty states are equal */
        ctl_note("diff: %s", err.text);
        code = 0;
    }
    rows_release(&from);
    rows_release(&to);
    if (code == 0)
        return d.differs ? EXIT_DIFFERENT : EXIT_DONE;
    int status = ctl_failed(c, code, &err, nullptr);
    return status == EXIT_DIFFERENT ? EXIT_USAGE : status;
}

const struct ctl_command diff_command = {
    .command = {.name = "diff",
                .usage = "[options] KEY | --prefix PREFIX | --all",
                .summary = "print how keys differ between two moments, or from a backup",
                .footer = WHEN_HELP
                "A line with - has a key and its earlier value, and one with + its later value.\n"
                "Text of several lines is compared by lines, which are indented below the key.\n"
                "The exit status is 0 if nothing differs, 1 if something does, and higher after an "
                "error.\n\n"
                "  raftkv-ctl diff --prefix cfg/ --from 10m\n",
                .options = options,
                .option_count = sizeof(options) / sizeof(options[0]),
                .operands_max = 1},
    .run = run_diff,
    .reads_latest = true,
};
