/*
 * raftkv-check scenario: runs scripted Raft scenarios and compares the core's decisions with the
 * expected ones (see tests/scenarios/README.md).
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "lib/base/buf.h"
#include "lib/base/durable_file.h"
#include "lib/base/err.h"
#include "lib/base/text_file.h"
#include "lib/check/scenario/page.h"
#include "lib/check/scenario/scenario.h"

static bool rewrite, verbose, play;
static const char *page_path;

static const struct opt options[] = {
    {
        .name = "rewrite",
        .type = OPT_FLAG,
        .value = &rewrite,
        .help = "replace each script's expected output with the actual output",
    },
    {
        .name = "verbose",
        .letter = 'v',
        .type = OPT_FLAG,
        .value = &verbose,
        .help = "print each script with its actual output",
    },
    {
        .name = "play",
        .type = OPT_FLAG,
        .value = &play,
        .help = "step through the script interactively, and try your own commands",
    },
    {
        .name = "html",
        .type = OPT_STRING,
        .value = &page_path,
        .argument = "FILE",
        .help = "write an HTML page that draws the messages as arrows",
    },
};

/* ---- files ---- */

static int read_file(const char *path, struct buf *text, struct err *err)
{
    int code = text_file_whole(path, SCENARIO_FILE_BYTES, text, err);
    if (code == 0)
        return text_file_check_line_ends(path, slice_of(text->data, text->len), err);
    return code == ERR_TOO_LARGE
               ? err_set(err, ERR_USAGE, "%s: the script is larger than the limit of %d bytes",
                         path, SCENARIO_FILE_BYTES)
               : code;
}

/* Replaces the file atomically. If `path` is a symbolic link, its target is replaced. */
static int replace_file(const char *path, const struct buf *text, struct err *err)
{
    char file[PATH_MAX], beside[PATH_MAX + sizeof(".new")];
    struct stat old;
    if (!realpath(path, file) || access(file, W_OK) != 0 || stat(file, &old) != 0)
        return err_errno(err, ERR_USAGE, errno, "cannot rewrite %s", path);
    snprintf(beside, sizeof(beside), "%s.new", file);
    int fd = open(beside, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot rewrite %s: cannot create %s", path,
                         beside);
    if (fchmod(fd, old.st_mode & 07777) != 0) {
        int code = err_errno(err, ERR_USAGE, errno, "cannot rewrite %s", path);
        close(fd);
        unlink(beside);
        return code;
    }
    return durable_publish(fd, slice_of(text->data, text->len), beside, file)
               ? 0
               : err_errno(err, ERR_USAGE, errno, "cannot rewrite %s", path);
}

/* ---- one script ---- */

struct totals {
    uint32_t scripts, commands, rewritten;
    bool differs;
};

static void print(const struct buf *text)
{
    if (text->len > 0)
        fwrite(text->data, 1, text->len, stdout);
}

static int judge(const char *path, const struct scenario_result *result, struct totals *totals,
                 struct err *err)
{
    totals->scripts++;
    totals->commands += result->commands;
    if (verbose)
        print(&result->text);
    if (result->breach[0] != '\0') {
        /* A run that violates an invariant must never become the expected output. */
        print(&result->diff);
        printf("%s\n", result->breach);
        totals->differs = true;
        return 0;
    }
    if (result->differences == 0)
        return 0;
    if (rewrite) {
        int code = replace_file(path, &result->text, err);
        totals->rewritten++;
        if (code == 0)
            printf("%s: rewritten, %" PRIu32 " %s\n", path, result->differences,
                   result->differences == 1 ? "difference" : "differences");
        return code;
    }
    print(&result->diff);
    totals->differs = true;
    return 0;
}

static int run_script(const char *path, struct totals *totals, struct err *err)
{
    struct buf text;
    struct scenario_result result;
    scenario_result_init(&result);
    int code = read_file(path, &text, err);
    if (code == 0)
        code = scenario_run(path, slice_of(text.data, text.len), &result, err);
    if (code == 0)
        code = judge(path, &result, totals, err);
    buf_release(&text);
    scenario_result_release(&result);
    return code;
}

/* ---- --play and --html ---- */

struct audience {
    struct scenario_page *page; /* NULL without --html */
    struct buf state;           /* the table of node states that was printed last */
    char *typed;                /* buffer for getline */
    size_t typed_space;
    bool runs_on; /* run the remaining commands without prompting */
};

static void print_indented(struct slice lines, const char *indent)
{
    for (size_t i = 0; i < lines.len; i++)
        printf("%s%c", i == 0 || lines.data[i - 1] == '\n' ? indent : "", lines.data[i]);
}

static void on_prose(void *argument, struct slice lines)
{
    struct audience *a = argument;
    if (a->page)
        scenario_page_prose(a->page, lines);
    if (play)
        printf("%.*s%s", (int)lines.len, (const char *)lines.data,
               lines.data[lines.len - 1] == '\n' ? "" : "\n");
}

static void on_step(void *argument, const struct scenario_step *step)
{
    struct audience *a = argument;
    if (a->page)
        scenario_page_step(a->page, step);
    if (!play)
        return;
    printf("%.*s\n", (int)step->command.len, (const char *)step->command.data);
    print_indented(step->said, "    ");
    if (step->prepares || !step->cluster)
        return;
    if (!step->tabulates && slice_compare(step->state, slice_of(a->state.data, a->state.len)) != 0)
        print_indented(step->state, "    | ");
    buf_clear(&a->state);
    (void)buf_append(&a->state, step->state.data, step->state.len);
}

static const char *on_ask(void *argument, struct slice next, const char *complaint)
{
    struct audience *a = argument;
    if (a->runs_on)
        return "";
    fflush(stdout);
    if (complaint)
        fprintf(stderr, "%s\n", complaint);
    if (isatty(STDIN_FILENO))
        fprintf(stderr, "[Enter: %.*s%s] ", (int)next.len, (const char *)next.data,
                next.len > 0 ? "" : "the end");
    a->runs_on = getline(&a->typed, &a->typed_space, stdin) < 0;
    if (a->runs_on)
        return "";
    a->typed[strcspn(a->typed, "\r\n")] = '\0';
    a->runs_on = strcmp(a->typed, "c") == 0;
    return a->runs_on ? "" : strcmp(a->typed, "q") == 0 ? nullptr : a->typed;
}

/* Writes the page. Frees `page` and closes `fd`. */
static int write_page(struct scenario_page *page, int fd, struct err *err)
{
    struct buf text;
    buf_init(&text, SCENARIO_PAGE_BYTES);
    int code = scenario_page_finish(page, &text);
    if (code != 0)
        err_set(err, code, "cannot write the page: it would be larger than %d bytes",
                SCENARIO_PAGE_BYTES);
    else if (!durable_write(fd, slice_of(text.data, text.len)))
        code = err_errno(err, ERR_IO, errno, "cannot write %s", page_path);
    if (close(fd) != 0 && code == 0)
        code = err_errno(err, ERR_IO, errno, "cannot write %s", page_path);
    buf_release(&text);
    return code;
}

static int perform(const char *path, struct slice text, struct scenario_result *result,
                   struct err *err)
{
    int fd = page_path ? open(page_path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666) : -1;
    if (page_path && fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot write %s", page_path);
    struct audience a = {.page = page_path ? scenario_page_new(path) : nullptr};
    struct scenario_viewer viewer = {on_prose, on_step, play ? on_ask : nullptr, &a};
    buf_init(&a.state, SCENARIO_FILE_BYTES);
    if (play && isatty(STDIN_FILENO))
        fputs(
            "Press Enter to run the next command, c to run the rest, or q to quit. You can also\n"
            "type any command that a script may contain, such as: messages, crash NODE, run 2s\n\n",
            stderr);
    int code = scenario_play(path, text, &viewer, result, err);
    int written = a.page ? write_page(a.page, fd, err) : 0;
    buf_release(&a.state);
    free(a.typed);
    return written != 0 ? written : code;
}

/* Runs a script for --play or --html, ignoring its expected output. A silent rehearsal comes
 * first, so that a mistake in the script is reported before the user has stepped up to it and
 * before an existing page is overwritten. */
static int show_script(const char *path)
{
    struct buf text;
    struct scenario_result rehearsal, result;
    struct err err;
    scenario_result_init(&rehearsal);
    scenario_result_init(&result);
    int code = read_file(path, &text, &err);
    if (code == 0)
        code = scenario_run(path, slice_of(text.data, text.len), &rehearsal, &err);
    if (code == 0)
        code = perform(path, slice_of(text.data, text.len), &result, &err);
    if (code == 0 && page_path)
        printf("%s: %" PRIu32 " %s drawn\n", page_path, result.commands,
               result.commands == 1 ? "command" : "commands");
    int status = result.breach[0] != '\0' ? EXIT_VIOLATED : EXIT_DONE;
    if (status == EXIT_VIOLATED)
        printf("%s\n", result.breach);
    buf_release(&text);
    scenario_result_release(&rehearsal);
    scenario_result_release(&result);
    return code != 0 ? command_failed(&scenario_command, &err) : status;
}

/* Returns true if the file has content that is not HTML. This protects the first script in
 * `--html *.txt`, which the shell turns into the option's value. */
static bool holds_no_page(const char *path)
{
    FILE *file = text_file_filled(path) ? fopen(path, "re") : nullptr;
    if (!file)
        return false;
    int first = fgetc(file);
    fclose(file);
    return first != '<';
}

static int run_shown(int count, const char *const *paths)
{
    const char *option = play ? "--play" : "--html";
    if (count > 1)
        return command_usage(&scenario_command, "%s accepts only one script, but %d were given",
                             option, count);
    if (rewrite || verbose)
        return command_usage(&scenario_command, "%s and %s cannot be used together", option,
                             rewrite ? "--rewrite" : "--verbose");
    if (page_path && text_file_same(page_path, paths[0]))
        return command_usage(&scenario_command, "--html would overwrite the script");
    if (page_path && holds_no_page(page_path))
        return command_usage(&scenario_command,
                             "--html would overwrite %s, which is not an HTML page", page_path);
    return show_script(paths[0]);
}

/* ---- the command ---- */

static int run_scenario(int count, const char *const *paths);

const struct program_command scenario_command = {
    .name = "scenario",
    .usage = "[options] FILE…",
    .summary = "run scripted Raft scenarios and check their expected output",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 1,
    .operands_max = -1,
    .run = run_scenario,
};

/* Runs the scripts, and returns the exit status. A script that cannot be run does not prevent the
 * others from running. */
static int run_scenario(int count, const char *const *paths)
{
    struct totals totals = {};
    int status = EXIT_DONE;
    if (play || page_path)
        return run_shown(count, paths);
    for (int i = 0; i < count; i++) {
        struct err err;
        if (run_script(paths[i], &totals, &err) == 0)
            continue;
        status = command_failed(&scenario_command, &err);
    }
    if (status != EXIT_DONE)
        return status;
    if (totals.differs)
        return EXIT_VIOLATED;
    if (!verbose && totals.rewritten == 0)
        printf("%" PRIu32 " %s, %" PRIu32 " commands: decided as expected\n", totals.scripts,
               totals.scripts == 1 ? "script" : "scripts", totals.commands);
    return EXIT_DONE;
}
