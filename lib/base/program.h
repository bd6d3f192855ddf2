/*
 * The framework for a program with subcommands, such as `raftkv-ctl put` or `raftkv-check sim`.
 * The program is described by a table. Help, --version, global options, the selection of the
 * command and the final flush of the output are handled here for all programs.
 *
 * A process runs one program, from its main thread. Each message is one line on stderr that
 * begins with the program's name.
 */
#ifndef RAFTKV_BASE_PROGRAM_H
#define RAFTKV_BASE_PROGRAM_H

#include <stddef.h>

#include "lib/base/err.h"
#include "lib/base/opt.h"

/* Exit statuses. The others come from err_exit_status. */
enum {
    EXIT_DONE = 0,
    EXIT_NOT_FOUND = 1,
    EXIT_USAGE = 2,
    EXIT_INCOMPLETE = 3, /* a result was written, but data is missing from it */
    EXIT_UNAVAILABLE = 4,
    EXIT_VIOLATED = 9,
    EXIT_INCONCLUSIVE = 10,
    EXIT_INTERNAL = 70,
};

struct program_command {
    const char *name;  /* "put" */
    const char *usage; /* follows the name in --help: "[options] KEY" */
    /* one line, lower case, no full stop; also shown in the list of commands */
    const char *summary;
    const char *footer; /* the end of --help; NULL: none */
    const struct opt *options;
    size_t option_count;
    int operands_min, operands_max; /* operands_max < 0: no bound */
    bool negative_operands;         /* an argument such as -5 is an operand */
    /* Returns the exit status. May be NULL if the program has its own `run`. */
    int (*run)(int operand_count, const char *const *operands);
};

/* A row in a program's table of commands that is only a heading. It has no name, and begins a group
 * in --help. */
#define PROGRAM_HEADING(text) (&(const struct program_command){.summary = (text)})

struct completion;

struct program {
    const char *name;          /* "raftkv-ctl" */
    const char *summary;       /* one sentence */
    const char *env_prefix;    /* for the global options; NULL: none */
    const struct opt *options; /* global options, allowed before or after the command */
    size_t option_count;
    const struct program_command *const *commands; /* NULL-terminated */
    /* The command that runs when none is named, or NULL if a command is required. Its options
     * appear in the program's --help. It is not listed in `commands`, and a first operand is
     * always taken as the name of a command. */
    const struct program_command *otherwise;
    const char *footer; /* the end of --help, after the list of commands */
    /* Suggestions for unknown commands: pairs of a name that users know from other programs and
     * our equivalent. A name with a dash is an option, and is paired with advice. The list ends with NULL. The pointer may be NULL. */
    const char *const *meant;
    /* Runs a command after its number of operands was checked. If NULL, the command's `run` is
     * used. */
    int (*run)(const struct program_command *command, int operand_count,
               const char *const *operands);
    /* Adds completions for a placeholder of --help, such as "KEY" (complete.h). May be NULL. */
    void (*complete)(struct completion *c, const char *what);
};

const struct program_command *program_find(const struct program *program, const char *name);

/* Writes the path of the program `name` in the directory of the running program. Returns false
 * if that directory is unknown or the path is too long. */
bool program_beside(const char *name, char *out, size_t bytes);

/* Returns the NULL-terminated command line, or NULL if program_main has not been called. */
char *const *program_arguments(void);

/* Returns whether the command line has this option, as opposed to the environment. */
bool program_option_given(const char *name);

/* Returns whether the operand came after "--", where no word has a special meaning. */
bool operand_is_literal(const char *operand);

/* Implements main, and returns the exit status. */
int program_main(const struct program *program, int argc, char **argv);

/* Prints "PROGRAM: COMMAND: … (see PROGRAM COMMAND --help)" and returns EXIT_USAGE. */
[[gnu::format(printf, 2, 3)]] int command_usage(const struct program_command *command,
                                                const char *fmt, ...);
/* Flushes stdout, prints "PROGRAM: COMMAND: " and the error, and returns the error's exit
 * status. */
int command_failed(const struct program_command *command, const struct err *err);

#endif
