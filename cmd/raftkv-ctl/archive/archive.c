/* The archive command: its options, and the subcommands key and run. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "lib/archive/archiver/archiver.h"
#include "lib/base/budget.h"

#define HOUR_MS UINT64_C(3600000)
#define YEAR_MS (366 * (24 * HOUR_MS))

struct reading_options reading_options;
static struct archiver_options archiving = {
    .interval_ms = 5000, .base_interval_ms = 24 * HOUR_MS, .retention = {24 * HOUR_MS, 30}};
static bool no_encryption;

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
    {.name = "keep",
     .type = OPT_DURATION,
     .value = &archiving.retention.keep_ms,
     .argument = "DUR",
     .help = "run: keep every moment of this period",
     .max = 10 * YEAR_MS,
     .fallback = "24h"},
    {.name = "keep-daily",
     .type = OPT_UINT,
     .value = &archiving.retention.keep_daily,
     .argument = "N",
     .help = "run: also keep one base for each of this many days",
     .max = 100000,
     .fallback = "30"},
    {.name = "no-encryption",
     .type = OPT_FLAG,
     .value = &no_encryption,
     .help = "run: write to a bucket without a key"},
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

/* The shell has created the file, usually for everybody to read. */
static int print_key(const struct ctl *c)
{
    char key[ARCHIVE_KEY_TEXT_BYTES];
    struct stat st;
    if (fstat(STDOUT_FILENO, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == 0)
        fchmod(STDOUT_FILENO, st.st_mode & S_IRWXU);
    archive_key_generate(key);
    if (c->output == OUTPUT_JSON)
        printf("{\"key\":\"%s\"}\n", key);
    else
        puts(key);
    return EXIT_DONE;
}

static int run_archiver(struct archive_access *a, struct err *err)
{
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

/* The subcommand key has neither function. */
static const struct subcommand {
    const char *name;
    const char *options; /* those that it takes, each between spaces */
    int (*run)(struct archive_access *a, struct err *err);
    int (*read)(struct archive_access *a, struct inventory *v, struct err *err);
} subcommands[] = {
    {"key", "", NULL, NULL},
    {"run", " archive archive-key temp-dir interval base-interval keep keep-daily no-encryption ",
     run_archiver, NULL},
    {"status", " archive archive-key line ", NULL, archive_status},
    {"log", " archive archive-key line temp-dir from to prefix ", NULL, archive_log},
    {"get", " archive archive-key line at or-earlier ", archive_get, NULL},
    {"verify", " archive archive-key line temp-dir ", NULL, archive_verify},
};

static int read_archive(struct archive_access *a, const struct subcommand *s, struct err *err)
{
    struct inventory v = {0};
    int code = archive_open(&a->archive, &a->options, err);
    code = code ? code : inventory_read(&v, &a->archive, NULL, err);
    code = code ? code : inventory_select(&v, &a->archive, access_options.lines, err);
    code = code ? code : s->read(a, &v, err);
    inventory_release(&v);
    return code;
}

static int run_subcommand(struct ctl *c, const struct subcommand *s)
{
    struct archive_access access;
    struct err err;
    int code = access_begin(&access, c, &err);
    if (code == 0)
        code = s->run ? s->run(&access, &err) : read_archive(&access, s, &err);
    access_end(&access, s->run != run_archiver);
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
                                 "unknown subcommand %s; use key, run, status, log, get or verify",
                                 shown_key(argv[0], word));
    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++) {
        snprintf(word, sizeof(word), " %s ", options[i].name);
        if (program_option_given(options[i].name) && !strstr(s->options, word))
            return command_usage(c->command, "%s does not take --%s", s->name, options[i].name);
    }
    if (s->run == archive_get && (argc == 1 || !argv[1][0]))
        return command_usage(c->command, "too few arguments; usage: get FILE");
    if (s->run != archive_get && argc > 1)
        return command_usage(c->command, "unexpected argument %s", shown_key(argv[1], word));
    reading_options.path = argv[argc - 1];
    return s->run || s->read ? run_subcommand(c, s) : print_key(c);
}

const struct ctl_command archive_command = {
    .command =
        {.name = "archive",
         .usage = "[options] key | run | status | log | get FILE | verify",
         .summary = "keep a continuous backup, and get the state of any moment from it",
         .footer = WHEN_HELP
         "Only run contacts the cluster. get writes an ordinary backup; for a sharded store, "
         "give a\nnew directory with a slash at its end. See raftkv-archive(7).\n\n"
         "  raftkv-ctl archive key >archive.key\n"
         "  export RAFTKV_ARCHIVE=s3://bucket/prod RAFTKV_ARCHIVE_KEY=archive.key\n"
         "  raftkv-ctl archive run\n"
         "  raftkv-ctl archive get --at 10m state.db\n",
         .options = options,
         .option_count = sizeof(options) / sizeof(options[0]),
         .operands_min = 1,
         .operands_max = 2},
    .run = run_archive,
    .online_subcommand = "run",
};
