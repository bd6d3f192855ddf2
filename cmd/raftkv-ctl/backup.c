/* The backup command: options, progress display and summary. lib/verify/backup/backup.h does the work. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/interruption.h"
#include "cmd/raftkv-ctl/shard/shard.h"
#include "cmd/raftkv-ctl/startup.h"
#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/verify/backup/backup.h"

enum { SHOW_US = 200000, MIB = 1 << 20, HOUR_MS = 60 * 60 * 1000 };

static uint64_t keep, wait_ms = 6 * (uint64_t)HOUR_MS;
static bool without_majority, one_shard, compact;
static const char *temp_dir;

static const struct opt options[] = {
    {
        .name = "keep",
        .type = OPT_UINT,
        .value = &keep,
        .argument = "N",
        .help = "write into the directory DIR, and keep only its newest N backups",
        .min = 1,
        .max = 1000000,
    },
    {
        .name = "without-majority",
        .type = OPT_FLAG,
        .value = &without_majority,
        .help = "back up a member's state even if no majority confirms it",
    },
    {
        .name = "shard",
        .type = OPT_FLAG,
        .value = &one_shard,
        .help = "back up only the shard at the endpoints, not the whole store",
    },
    {
        .name = "compact",
        .type = OPT_FLAG,
        .value = &compact,
        .help = "keep the members' layout, which is smaller but hides the keys from SQL",
    },
    {
        .name = "temp-dir",
        .type = OPT_STRING,
        .value = &temp_dir,
        .argument = "DIR",
        .help = "where to verify a streamed backup, instead of TMPDIR",
        .fallback = "/tmp",
    },
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &wait_ms,
        .argument = "DUR",
        .help = "how long to wait while the members that have the state are busy",
        .min = 1,
        .max = 7 * 24 * (uint64_t)HOUR_MS,
        .fallback = "6h",
    },
};

struct shown {
    uint64_t at_us;
    const char *what; /* the step that the progress line shows; NULL if it is empty */
    /* standard error goes to the backup stream (2>&1), so notes would corrupt it */
    bool quiet;
};

static void show(void *self, const char *what, uint64_t done, uint64_t bytes)
{
    struct shown *s = self;
    uint64_t now_us = clock_now_us();
    if (now_us < s->at_us + SHOW_US && what == s->what)
        return;
    s->at_us = now_us;
    s->what = what;
    if (bytes > 0)
        fprintf(stderr, "\r\033[K%s: %" PRIu64 " of %" PRIu64 " MiB", what, (done + MIB - 1) / MIB,
                (bytes + MIB - 1) / MIB);
    else
        fprintf(stderr, "\r\033[K%s", what);
}

static void clear(struct shown *s)
{
    if (s->what)
        fputs("\r\033[K", stderr);
    s->what = nullptr;
}

static void note(void *self, const struct err *what)
{
    struct shown *s = self;
    clear(s);
    if (!s->quiet)
        ctl_note("%s", what->text);
}

static void print_result(FILE *out, const struct ctl *c, const struct backup_result *r)
{
    if (c->output == OUTPUT_TEXT) {
        fprintf(out,
                "%s: %" PRIu64 " keys at log index %" PRIu64
                ", from %s, the same on %zu of %zu members\n",
                r->path, r->facts.keys, r->facts.index, r->from, r->same, r->voters);
        if (!r->confirmed && !mirror_owns(r->facts.header.mirror_role))
            fprintf(out,
                    "acknowledged writes may be missing: this cluster is not the primary of its "
                    "mirror, and the backup has version %" PRIu64 "\n",
                    r->facts.header.frozen_version);
        else if (!r->confirmed)
            fprintf(out, "acknowledged writes may be missing: no leader has confirmed that the "
                         "backup is up to date\n");
        return;
    }
    json_line(out, "file", json_bytes(slice_str(r->path)), "bytes", r->facts.bytes, "cluster",
              r->facts.cluster_id, "index", r->facts.index, "keys", r->facts.keys, "digest",
              r->facts.digest, "from", r->from, "same", r->same, "voters", r->voters, "confirmed",
              r->confirmed);
}

void backup_report(const struct ctl *c, const struct backup_options *how,
                   const struct backup_result *result)
{
    clear(how->self);
    print_result(stdout, c, result);
}

static int status_of(struct ctl *c, int code, struct err *err)
{
    /* The refusal concerns the first step, and would suggest that a lesser right is enough. */
    if (code == ERR_FORBIDDEN && err->cause == CAUSE_LACKS_RIGHT)
        err_caused(err, code, CAUSE_LACKS_RIGHT, "a backup needs the role admin");
    return code ? ctl_failed(c, code, err, nullptr) : EXIT_DONE;
}

/* Backs up all shards and sets `status`, if a directory was given for a sharded store. Otherwise
 * returns false. With --keep, a shard that owns all keys is treated like any cluster. */
static bool run_for_shards(struct ctl *c, const struct backup_options *how, const char *consistency,
                           int *status)
{
    const size_t len = strlen(how->path);
    struct err err = {};
    if (one_shard || len == 0 || (keep == 0 && how->path[len - 1] != '/'))
        return false;
    struct survey *v = survey_if_sharded(c, c->client, consistency, &err);
    if (err.code != 0) {
        *status = status_of(c, err.code, &err);
        return true;
    }
    if (!v || (keep > 0 && shard_owns_row(v->list[0]->map, v->view->rows) &&
               shard_run_of(v->view, v->view->rows).high.len == 0)) {
        survey_free(v);
        return false;
    }
    int code = backup_shards(v, how, keep, &err);
    clear(how->self);
    survey_free(v);
    *status = status_of(c, code, &err);
    return true;
}

static int run_backup(struct ctl *c, int, const char *const *argv)
{
    struct shown shown = {};
    struct backup_result result = {};
    struct err err = {};
    struct backup_options how = {.endpoints = c->endpoints,
                                 .timeout_ms = (uint32_t)c->timeout_ms,
                                 .wait_ms = wait_ms,
                                 .path = argv[0],
                                 .is_directory = keep > 0,
                                 .temp_dir = temp_dir,
                                 .alone = without_majority,
                                 .wants_current = !without_majority,
                                 .records_terms = true,
                                 .whole_store = !one_shard,
                                 .expands = !compact,
                                 .progress = isatty(STDERR_FILENO) ? show : nullptr,
                                 .note = note,
                                 .stop = interruption_pending,
                                 .self = &shown};
    int status;
    startup_await(c, without_majority ? NEEDS_ALL_RUNNING : NEEDS_ONE_READY);
    if (run_for_shards(c, &how, nullptr, &status))
        return status;
    bool to_stdout = backup_goes_to_stdout(how.path);
    shown.quiet = to_stdout && backup_goes_to_stdout("/dev/stderr");
    if (backup_goes_to_stream(how.path)) /* no later backup would delete its temporary file */
        interruption_defer();
    int code = backup_fetch(&how, &result, &err);
    clear(&shown);
    if (interruption_pending(nullptr))
        interruption_resume();
    /* The node that gave its map above may not have applied the first move yet. A new directory is then a usage error. */
    const bool may_be_sharded = code == ERR_CROSS_SHARD || (code == ERR_USAGE && keep == 0);
    if (may_be_sharded && !without_majority && run_for_shards(c, &how, "linearizable", &status))
        return status;
    if (code == 0 && !shown.quiet)
        print_result(to_stdout ? stderr : stdout, c, &result);
    if (code == 0 && keep > 0)
        code = backup_keep(&how, &result, keep, &err);
    mem_free(result.path);
    if (code == ERR_CROSS_SHARD)
        code = err_set(&err, ERR_USAGE,
                       "the store is sharded, so one file cannot hold it; give a new directory "
                       "with a slash at its end, or --shard for only the shard at the endpoints");
    return status_of(c, code, &err);
}

const struct ctl_command backup_command = {
    .command =
        {
            .name = "backup",
            .usage = "[options] FILE | --keep N DIR | DIR",
            .summary = "write a backup and verify it",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .footer = "FILE may be a pipe, or - for standard output. The exit status is 0 only if "
                      "the backup\n"
                      "was read back, matches the state of a majority, and was written in full.\n"
                      "A sharded store needs --keep, or a new directory with a slash at its end.\n",
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_backup,
};
