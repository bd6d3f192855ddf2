/*
 * Command-line options. One table drives the parser, `--help` and the check of the man page.
 * Environment variables and the configuration file use the same table. The command line
 * overrides the environment, which overrides the file.
 *
 * If a list option is repeated on the command line, its items are combined; for any other
 * repeated option but OPT_EACH, the last value is used, unless it names a key, a moment, a backup or a plan. Lists
 * from different sources are not combined: the source with the higher precedence replaces the list.
 */
#ifndef RAFTKV_BASE_OPT_H
#define RAFTKV_BASE_OPT_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"

enum {
    OPT_OPTIONS_MAX = 56,     /* in one program or command */
    OPT_LIST_ITEMS_MAX = 256, /* in all repetitions of a list option together */
};

enum opt_type {
    OPT_FLAG,          /* bool, no value */
    OPT_ASK,           /* a flag that only the command line can set, such as --version */
    OPT_STRING,        /* const char *, borrowed from argv or kept by the set */
    OPT_UINT,          /* uint64_t, within min … max */
    OPT_DURATION,      /* uint64_t milliseconds: "500ms", "5s", "2m", "1h"; within min … max */
    OPT_BYTES,         /* uint64_t: "64", "10KiB", "1MiB", "2GiB"; within min … max */
    OPT_HISTORY_POINT, /* uint64_t: a version above 0 or a time, as in moment.h */
    OPT_WORD,          /* int: index into `words` */
    OPT_EACH,          /* struct opt_each: the value of each repetition, which may contain commas */
};

struct opt_each {
    const char *values[OPT_LIST_ITEMS_MAX];
    size_t count;
};

struct opt {
    const char *name; /* "election-timeout", without the dashes */
    char letter;      /* 0: none */
    enum opt_type type;
    void *value; /* the variable of that type, initialised to the default */
    /* The value's name in --help, such as "DUR" or "FILE"; NULL for a flag. A comma, as in
     * "URL,…", makes the option a list, in which white space around the items is ignored. */
    const char *argument;
    const char *help;         /* one line, lower case, no full stop */
    uint64_t min, max;        /* OPT_UINT, OPT_DURATION, OPT_BYTES */
    const char *const *words; /* OPT_WORD: NULL-terminated */
    const char *fallback;     /* the default as --help shows it; NULL: none shown */
};

struct opt_set {
    const char *program;    /* "raftkv-node" */
    const char *usage;      /* "[options]" */
    const char *summary;    /* one line */
    const char *env_prefix; /* "RAFTKV_" or NULL: --read-mode is RAFTKV_READ_MODE */
    const struct opt *options;
    size_t option_count;
    const char *footer;     /* printed after the options; NULL: none */
    bool negative_operands; /* an argument such as -5 is an operand, unless it is an option */
};

/*
 * Parses argv[1] and the following arguments. Options may precede or follow operands, "--" ends
 * the options, and both "--name=value" and "--name value" are accepted. If `stop_at_operand` is
 * set, the first operand also ends the options, as programs with subcommands require.
 *
 * `operands` must have space for argc entries, and receives the arguments that are not options.
 * `help` is set at --help or -h, and the remaining arguments are then ignored. `seen` has
 * option_count entries, or is NULL, and records which options were given. The caller initialises
 * it, with true for the options that an earlier part of the same command line gave.
 *
 * On an error, returns ERR_USAGE with a message that names the option, the value and what is
 * allowed.
 */
int opt_parse(const struct opt_set *set, int argc, char **argv, bool stop_at_operand,
              const char **operands, int *operand_count, bool *help, bool *seen, struct err *err);
/* Assigns a value from the command line; `text` must outlive the variable. `repeated` says that
 * the command line has given this option before. `where` is the prefix of an error message. */
int opt_give(const struct opt *o, const char *text, bool repeated, const char *where,
             struct err *err);
/* Sets the options that are not `seen` from the environment, and marks those that it sets as
 * seen. */
int opt_environment(const struct opt_set *set, bool *seen, struct err *err);
/* Sets one option by name, as a configuration file does. `where` is the prefix of an error
 * message. */
int opt_assign(const struct opt_set *set, const char *name, const char *text, const char *where,
               struct err *err);
const struct opt *opt_find(const struct opt_set *set, const char *name);
const struct opt *opt_find_letter(const struct opt_set *set, char letter);
bool opt_takes_value(const struct opt *o);
/* Returns the text of --help, which the caller frees with mem_free. */
char *opt_help(const struct opt_set *set);

int opt_parse_uint(const char *text,
                   uint64_t *value); /* decimal digits only; 0 or ERR_BAD_REQUEST */
int opt_parse_duration(const char *text, uint64_t *value_ms); /* a unit is required, except for 0 */
int opt_parse_bytes(const char *text, uint64_t *value);

#endif
