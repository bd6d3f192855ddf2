/* The archive command: its options, and the subcommands key and run. */
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "cmd/raftkv-ctl/secret_output.h"
#include "lib/archive/archiver/archiver.h"
#include "lib/archive/settings.h"
#include "lib/base/budget.h"
#include "lib/base/json_writer.h"

#define HOUR_MS UINT64_C(3600000)
#define YEAR_MS (366 * (24 * HOUR_MS))

struct reading_options reading_options;
static struct archiver_options archiving = {.interval_ms = 5000,
                                            .base_interval_ms = 24 * HOUR_MS,
                                            .scrub_interval_ms = 7 * DAY_MS,
                                            .retention = {RETENTION_UNSET, RETENTION_UNSET}};
static bool no_encryption, dry_run;
static struct opt_each upload_headers;

static const struct opt options[] = {
    ARCHIVE_OPTIONS,
    {.name = "temp-dir",
     .type = OPT_STRING,
     .value = &access_options.temp_dir,
     .argument = "DIR",
     .help = "where run, log and verify keep one state, instead of TMPDIR",
     .fallback = "/var/tmp"},
    {.name = "interval",
     .type = OPT_DURATION,
     .value = &archiving.interval_ms,
     .argument = "DUR",
     .help = "run: how often new writes are archived",
     .min = 10,
     .max = HOUR_MS / 12, /* the nodes take an archive for stale after 15 minutes */
     .fallback = "5s"},
    {.name = "base-interval",
     .type = OPT_DURATION,
     .value = &archiving.base_interval_ms,
     .argument = "DUR",
     .help = "run: how often a base is taken and the archive is verified",
     .min = 100,
     .max = YEAR_MS,
     .fallback = "24h"},
    {.name = "scrub-interval",
     .type = OPT_DURATION,
     .value = &archiving.scrub_interval_ms,
     .argument = "DUR",
     .help = "run: how often each object is read again; 0 for never",
     .max = YEAR_MS,
     .fallback = "7d"},
    {.name = "keep",
     .type = OPT_DURATION,
     .value = &archiving.retention.keep_ms,
     .argument = "DUR",
     .help = "run: keep every moment of this period",
     .max = 10 * YEAR_MS,
     .fallback = "the stored value, or 24h"},
    {.name = "keep-daily",
     .type = OPT_UINT,
     .value = &archiving.retention.keep_daily,
     .argument = "N",
     .help = "run: also keep one base for each of this many days",
     .max = 100000,
     .fallback = "the stored value, or 30"},
    {.name = "dry-run",
     .type = OPT_FLAG,
     .value = &dry_run,
     .help = "run: only say what the retention would delete"},
    {.name = "upload-header",
     .type = OPT_EACH,
     .value = &upload_headers,
     .argument = "HEADER",
     .help = "send NAME: VALUE with each upload; may be repeated"},
    {.name = "no-encryption",
     .type = OPT_FLAG,
     .value = &no_encryption,
     .help = "run: write to a bucket without a key"},
    {.name = "max-age",
     .type = OPT_DURATION,
     .value = &reading_options.max_age_ms,
     .argument = "DUR",
     .help = "status: fail if the latest state is older",
     .min = 1,
     .max = 10 * YEAR_MS},
    {.name = "accept-disproved",
     .type = OPT_FLAG,
     .value = &access_options.accepts_disproved,
     .help = "get, log: also use a log that a verification has disproved"},
    {.name = "compact",
     .type = OPT_FLAG,
     .value = &reading_options.compact,
     .help = "get: keep the members' layout, as backup does"},
    {.name = "at",
     .type = OPT_HISTORY_POINT,
     .value = &reading_options.at,
     .argument = "WHEN",
     .help = "get: the version or time",
     .fallback = "the latest"},
    {.name = "from",
     .type = OPT_HISTORY_POINT,
     .value = &reading_options.from,
     .argument = "WHEN",
     .help = "log: the first version or time"},
    {.name = "to",
     .type = OPT_HISTORY_POINT,
     .value = &reading_options.to,
     .argument = "WHEN",
     .help = "log: the last version or time"},
    {.name = "prefix",
     .type = OPT_STRING,
     .value = &reading_options.prefix,
     .argument = "PREFIX",
     .help = "log: only the keys that begin with PREFIX"},
};

static int print_key(const struct ctl *c)
{
    char key[ARCHIVE_KEY_TEXT_BYTES];
    struct err err;
    if (secret_output_protect(&err) != 0)
        return ctl_failed(c, ERR_USAGE, &err, "key");
    archive_key_generate(key);
    if (c->output == OUTPUT_JSON)
        json_line(stdout, "key", key);
    else
        puts(key);
    return EXIT_DONE;
}

static int preview_retention(struct archive_access *a, struct err *err)
{
    struct inventory v = {};
    struct err expiry;
    int code = archive_open(&a->archive, &a->options, err);
    code = code ? code : inventory_read(&v, &a->archive, nullptr, err);
    if (code == 0) {
        const struct archive_settings stored = settings_listed(&v);
        settings_describe_expiry(&v, settings_retention(&stored, archiving.retention, &v), &expiry);
        access_clear(a);
        if (a->ctl->output == OUTPUT_JSON)
            json_line(stdout, "retention", expiry.text);
        else
            puts(expiry.text);
    }
    inventory_release(&v);
    return code;
}

static int run_archiver(struct archive_access *a, struct err *err)
{
    if (dry_run)
        return preview_retention(a, err);
    const bool has_key = a->keys.list[0].id != 0;
    if (has_key && no_encryption)
        return err_set(err, ERR_USAGE, "give either a key or --no-encryption");
    if (!has_key && !no_encryption && bucket_is_remote(a->options.bucket.location))
        return err_set(err, ERR_USAGE,
                       "a bucket needs --archive-key with a file from 'raftkv-ctl archive key', or "
                       "--no-encryption");
    budget_set(BUDGET_MIN_BYTES); /* gives the caches of a replay their smallest size */
    archiving.archive = a->options;
    archiving.endpoints = a->ctl->endpoints;
    archiving.timeout_ms = (uint32_t)a->ctl->timeout_ms;
    return archiver_run(&archiving, err);
}

static int take_base(struct archive_access *a, struct err *err)
{
    archiving.takes_one_base = true;
    return run_archiver(a, err);
}

#define OPENS  " archive archive-key "
#define WRITES OPENS "temp-dir no-encryption upload-header "

enum operand { NO_OPERAND, MAY_HAVE_OPERAND, NEEDS_OPERAND };

/* The subcommand key has neither function. */
static const struct subcommand {
    const char *name;
    const char *options; /* those that it takes, each between spaces */
    int (*run)(struct archive_access *a, struct err *err);
    int (*read)(struct archive_access *a, struct inventory *v, struct err *err);
    enum operand operand;
    bool judges; /* its inventory counts recorded faults, and the keys that are missing */
} subcommands[] = {
    {"key", .options = ""},
    {"run", WRITES "interval base-interval scrub-interval keep keep-daily dry-run ",
     .run = run_archiver},
    {"base", WRITES, .run = take_base},
    {"status", OPENS "line max-age ", .read = archive_status, .judges = true},
    {"log", OPENS "line temp-dir from to prefix accept-disproved ", .read = archive_log},
    {"get", OPENS "line at or-earlier compact accept-disproved ", archive_get,
     .operand = NEEDS_OPERAND},
    {"verify", OPENS "line temp-dir upload-header ", .read = archive_verify},
    {"accept-loss", OPENS "line upload-header ", .read = archive_accept_loss, .judges = true},
    {"withdraw", OPENS, archive_withdraw, .operand = MAY_HAVE_OPERAND},
};

static int read_archive(struct archive_access *a, const struct subcommand *s, struct err *err)
{
    struct inventory v = {};
    int code = archive_open(&a->archive, &a->options, err);
    if (code == 0)
        code = s->judges ? faults_read_inventory(&v, &a->archive, nullptr,
                                                 a->key_file ? &a->keys : nullptr, err)
                         : inventory_read(&v, &a->archive, nullptr, err);
    code = code ? code : inventory_select(&v, &a->archive, access_options.lines, err);
    code = code ? code : s->read(a, &v, err);
    inventory_release(&v);
    return code;
}

static int run_subcommand(struct ctl *c, const struct subcommand *s)
{
    const char *headers[OPT_LIST_ITEMS_MAX + 1] = {};
    struct archive_access access = {.ctl = c};
    struct err err;
    memcpy(headers, upload_headers.values, upload_headers.count * sizeof(headers[0]));
    int code =
        s->run == archive_withdraw && reading_options.path ? 0 : access_begin(&access, c, &err);
    access.options.bucket.upload_headers = headers[0] ? headers : nullptr;
    if (code == 0)
        code = s->run ? s->run(&access, &err) : read_archive(&access, s, &err);
    access_end(&access, s->run != run_archiver && access.options.keys);
    if (code == 0)
        return EXIT_DONE;
    fflush(stdout);
    ctl_note("archive %s: %s", s->name, err.text);
    return client_exit_status(code, &c->reply);
}

static int run_archive(struct ctl *c, int argc, const char *const *argv)
{
    const struct subcommand *s = subcommands;
    char word[SHOWN_KEY_BYTES];
    while (strcmp(s->name, argv[0]) != 0)
        if (++s == subcommands + sizeof(subcommands) / sizeof(*s))
            return command_usage(c->command,
                                 "unknown subcommand %s; use key, run, base, status, log, get, "
                                 "verify, accept-loss or withdraw",
                                 shown_key(argv[0], word));
    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++) {
        snprintf(word, sizeof(word), " %s ", options[i].name);
        if (program_option_given(options[i].name) && !strstr(s->options, word))
            return command_usage(c->command, "%s does not take --%s", s->name, options[i].name);
    }
    if (s->operand == NEEDS_OPERAND && (argc == 1 || !argv[1][0]))
        return command_usage(c->command, "too few arguments; usage: get FILE");
    if (s->operand == NO_OPERAND && argc > 1)
        return command_usage(c->command, "unexpected argument %s", shown_key(argv[1], word));
    reading_options.path = argc > 1 ? argv[1] : nullptr;
    return s->run || s->read ? run_subcommand(c, s) : print_key(c);
}

const struct ctl_command archive_command = {
    .command =
        {.name = "archive",
         .usage = "[options] key | run | base | status | log | get FILE | verify | accept-loss | "
                  "withdraw [ID]",
         .summary = "keep a continuous backup, and get the state of any moment from it",
         .footer = WHEN_HELP
         "Only run, base and withdraw contact the cluster. get writes an ordinary backup; for a "
         "sharded\nstore, give a new directory with a slash at its end. See raftkv-archive(7).\n\n"
         "  raftkv-ctl archive key >archive.key\n"
         "  export RAFTKV_ARCHIVE=s3://bucket/prod RAFTKV_ARCHIVE_KEY=archive.key\n"
         "  raftkv-ctl archive run\n"
         "  raftkv-ctl archive get --at 10m state.db\n",
         .options = options,
         .option_count = sizeof(options) / sizeof(options[0]),
         .operands_min = 1,
         .operands_max = 2},
    .run = run_archive,
    .need = NEEDS_ONE_READY,
    .online_subcommands = (const char *const[]){"run", "base", "withdraw", nullptr},
};
