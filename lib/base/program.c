#include "lib/base/program.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/buf.h"
#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/complete.h"
#include "lib/base/mem.h"
#include "lib/base/opt_help.h"
#include "lib/base/stdfd.h"
#include "lib/base/version.h"

enum { HELP_BYTES = 1 << 16, NAME_BYTES = 64 };

static const struct program *running;
static char **arguments; /* NULL-terminated */
static bool show_version;
static bool given_before[OPT_OPTIONS_MAX]; /* the global options that precede the command */

static const char *given[2 * OPT_OPTIONS_MAX]; /* the names of all options on the command line */
static size_t given_count;

static const struct opt version_option = {"version",          0, OPT_ASK, &show_version, nullptr,
                                          "show the version", 0, 0,       nullptr,       nullptr};

bool program_beside(const char *name, char *out, size_t bytes)
{
    ssize_t len = readlink("/proc/self/exe", out, bytes);
    if (len <= 0 || (size_t)len == bytes)
        return false;
    out[len] = '\0';
    char *file = strrchr(out, '/');
    size_t space = file ? bytes - (size_t)(file + 1 - out) : 0;
    if (strlen(name) >= space)
        return false;
    memcpy(file + 1, name, strlen(name) + 1);
    return true;
}

char *const *program_arguments(void)
{
    return arguments;
}

static void note_given(const struct opt_set *set, const bool *seen)
{
    for (size_t i = 0; i < set->option_count; i++)
        if (seen[i] && !program_option_given(set->options[i].name))
            given[given_count++] = set->options[i].name;
}

bool program_option_given(const char *name)
{
    for (size_t i = 0; i < given_count; i++)
        if (strcmp(given[i], name) == 0)
            return true;
    return false;
}

bool operand_is_literal(const char *operand)
{
    bool behind = false;
    for (char **a = arguments; *a; a++) {
        if (*a == operand)
            return behind;
        behind = behind || strcmp(*a, "--") == 0;
    }
    return false;
}

/* Prints "PROGRAM: COMMAND: ", or only "PROGRAM: " for the default command. */
static void print_who(const struct program_command *command)
{
    fprintf(stderr, "%s: ", running->name);
    if (command != running->otherwise)
        fprintf(stderr, "%s: ", command->name);
}

int command_usage(const struct program_command *command, const char *fmt, ...)
{
    struct err err;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, ERR_USAGE, fmt, ap);
    va_end(ap);
    print_who(command);
    fprintf(stderr, "%s (see %s%s%s --help)\n", err.text, running->name,
            command == running->otherwise ? "" : " ",
            command == running->otherwise ? "" : command->name);
    return EXIT_USAGE;
}

int command_failed(const struct program_command *command, const struct err *err)
{
    fflush(stdout);
    print_who(command);
    fprintf(stderr, "%s\n", err->text);
    return err_exit_status(err->code);
}

/* Returns the program's suggestion for this name, or NULL. */
static const char *meant_by(const char *name, size_t len)
{
    for (const char *const *m = running->meant; m && *m; m += 2)
        if (strlen(m[0]) == len && memcmp(m[0], name, len) == 0)
            return m[1];
    return nullptr;
}

static int complain(const struct err *err)
{
    /* Such a message quotes the option before anything else. */
    const char *quote = err->cause == CAUSE_UNKNOWN_OPTION ? strchr(err->text, '\'') : nullptr;
    const char *advice = quote ? meant_by(quote + 1, strcspn(quote + 1, "='")) : nullptr;
    fprintf(stderr, "%s: %s%s%s\n", running->name, err->text, advice ? "; " : "",
            advice ? advice : "");
    return err_exit_status(err->code);
}

/* Flushes stdout. A command whose output could not be written has failed. */
static int finish(int status)
{
    errno = 0;
    if (fflush(stdout) == 0 && !ferror(stdout))
        return status;
    fprintf(stderr, "%s: cannot write the output: %s\n", running->name,
            errno ? strerror(errno) : "write error");
    return status == EXIT_DONE ? EXIT_INTERNAL : status;
}

static int print_help(const struct opt_set *set)
{
    char *text = opt_help(set);
    fputs(text, stdout);
    mem_free(text);
    return finish(EXIT_DONE);
}

/* Prints the help of one command. The options that all commands share come last, after the
 * command's own text. */
static int print_command_help(const struct opt_set *set, size_t own_count)
{
    struct opt_set own = *set;
    struct buf footer;
    own.option_count = own_count;
    if (own_count == set->option_count)
        return print_help(&own);
    buf_init(&footer, HELP_BYTES);
    ASSERT(buf_printf(&footer, "%s%sCommon options:\n", set->footer ? set->footer : "",
                      set->footer ? "\n" : "") == 0);
    opt_help_list(&footer, set->options + own_count, set->option_count - own_count);
    own.footer = (const char *)footer.data;
    int status = print_help(&own);
    buf_release(&footer);
    return status;
}

static void list_commands(struct buf *out)
{
    int width = 0;
    for (const struct program_command *const *c = running->commands; *c; c++)
        if ((*c)->name && (int)strlen((*c)->name) > width)
            width = (int)strlen((*c)->name);
    if (running->commands[0] && running->commands[0]->name)
        ASSERT(buf_append_str(out, "Commands:\n") == 0);
    for (const struct program_command *const *c = running->commands; *c; c++)
        if ((*c)->name)
            ASSERT(buf_printf(out, "  %-*s  %s\n", width, (*c)->name, (*c)->summary) == 0);
        else
            ASSERT(buf_printf(out, "%s%s:\n", out->len > 0 ? "\n" : "", (*c)->summary) == 0);
}

static int print_program_help(const struct opt_set *set)
{
    struct buf footer;
    struct opt_set with = *set;
    if (!running->commands[0]) {
        with.usage = "[options]";
        with.footer = running->otherwise->footer;
        return print_help(&with);
    }
    buf_init(&footer, HELP_BYTES);
    list_commands(&footer);
    ASSERT(buf_printf(&footer, "\n%s COMMAND --help shows the options of a command.\n\n%s",
                      running->name, running->footer) == 0);
    with.footer = (const char *)footer.data;
    int status = print_help(&with);
    buf_release(&footer);
    return status;
}

const struct program_command *program_find(const struct program *program, const char *name)
{
    for (const struct program_command *const *c = program->commands; *c; c++)
        if ((*c)->name && strcmp((*c)->name, name) == 0)
            return *c;
    return nullptr;
}

static int run(const struct program_command *command, int argc, const char *const *argv)
{
    if (argc < command->operands_min)
        return command_usage(command, "too few arguments; expected %s", command->usage);
    if (command->operands_max >= 0 && argc > command->operands_max)
        return command_usage(command, "unexpected argument \"%.64s\"; expected %s",
                             argv[command->operands_max], command->usage);
    return finish(running->run ? running->run(command, argc, argv) : command->run(argc, argv));
}

/* Concatenates two option tables into `all`, and returns the total count. */
static size_t join_options(struct opt all[OPT_OPTIONS_MAX], const struct opt *first,
                           size_t first_count, const struct opt *second, size_t second_count)
{
    ASSERT(first_count + second_count <= OPT_OPTIONS_MAX);
    for (size_t i = 0; i < first_count; i++)
        all[i] = first[i];
    for (size_t i = 0; i < second_count; i++)
        all[first_count + i] = second[i];
    return first_count + second_count;
}

/* argv[0] is the command's name. Global options may follow it too. */
static int parse_and_run(const struct program_command *command, int argc, char **argv)
{
    struct opt options[OPT_OPTIONS_MAX];
    char name[NAME_BYTES], about[ERR_TEXT_BYTES];
    bool help = false, seen[OPT_OPTIONS_MAX] = {false};
    int count = 0, status;
    struct err err;
    snprintf(name, sizeof(name), "%s %s", running->name, command->name);
    snprintf(about, sizeof(about), "%c%s.", command->summary[0] & ~0x20, command->summary + 1);
    struct opt_set set = {.program = name,
                          .usage = command->usage,
                          .summary = about,
                          .options = options,
                          .footer = command->footer,
                          .negative_operands = command->negative_operands};
    set.option_count = join_options(options, command->options, command->option_count,
                                    running->options, running->option_count);
    memcpy(seen + command->option_count, given_before, running->option_count * sizeof(*seen));
    const char **operands = mem_calloc((size_t)argc + 1, sizeof(*operands));
    const int code = opt_parse(&set, argc, argv, false, operands, &count, &help, seen, &err);
    note_given(&set, seen);
    if (code != 0)
        status = complain(&err);
    else if (help)
        status = print_command_help(&set, command->option_count);
    else
        status = run(command, count, operands);
    mem_free(operands);
    return status;
}

static int unknown_command(const char *name)
{
    const char *meant = name[0] == '-' ? nullptr : meant_by(name, strlen(name));
    if (meant)
        fprintf(stderr, "%s: there is no command '%s': did you mean '%s %s'?\n", running->name,
                name, running->name, meant);
    else
        fprintf(stderr, "%s: unknown command '%.64s' (see %s --help)\n", running->name, name,
                running->name);
    return EXIT_USAGE;
}

/* Parses the options before the command, whose index in argv is then argc - *rest. */
static int parse_globals(const struct opt_set *set, int argc, char **argv, int *rest, bool *help,
                         struct err *err)
{
    bool seen[OPT_OPTIONS_MAX] = {false};
    const char **operands = mem_calloc((size_t)argc + 1, sizeof(*operands));
    int code = opt_parse(set, argc, argv, true, operands, rest, help, seen, err);
    mem_free(operands);
    memcpy(given_before, seen, sizeof(seen));
    note_given(set, seen);
    if (code == 0 && !*help && !show_version && running->env_prefix) {
        struct opt_set variables = *set;
        variables.option_count = running->option_count;
        code = opt_environment(&variables, seen, err);
    }
    return code;
}

int program_main(const struct program *program, int argc, char **argv)
{
    struct opt options[OPT_OPTIONS_MAX];
    struct opt_set set = {.program = program->name,
                          .usage = "[options] COMMAND …",
                          .summary = program->summary,
                          .env_prefix = program->env_prefix,
                          .options = options};
    int rest = 0;
    bool help = false;
    struct err err;
    running = program;
    arguments = argv;
    given_count = 0;
    if (complete_main(program, argc, argv))
        return finish(EXIT_DONE);
    set.option_count =
        join_options(options, program->options, program->option_count, &version_option, 1);
    if (program->otherwise) {
        struct opt own[OPT_OPTIONS_MAX];
        size_t own_count = join_options(own, options, set.option_count, nullptr, 0);
        set.option_count = join_options(options, program->otherwise->options,
                                        program->otherwise->option_count, own, own_count);
        set.usage = "[options] | COMMAND …";
    }
    if (stdfd_open(&err) != 0 || parse_globals(&set, argc, argv, &rest, &help, &err) != 0)
        return complain(&err);
    if (help)
        return print_program_help(&set);
    if (show_version) {
        printf("%s " RAFTKV_VERSION "\n", program->name);
        return finish(EXIT_DONE);
    }
    if (rest == 0 && program->otherwise)
        return run(program->otherwise, 0, nullptr);
    if (rest == 0) {
        fprintf(stderr, "%s: a command is missing (see %s --help)\n", program->name, program->name);
        return EXIT_USAGE;
    }
    if (program->otherwise && rest < argc - 1) {
        fprintf(stderr, "%s: put the options after the command '%.64s' (see %s --help)\n",
                program->name, argv[argc - rest], program->name);
        return EXIT_USAGE;
    }
    argv += argc - rest;
    const struct program_command *command = program_find(program, argv[0]);
    if (!command && strcmp(argv[0], "help") == 0)
        return print_program_help(&set);
    if (!command)
        return unknown_command(argv[0]);
    return parse_and_run(command, rest, argv);
}
