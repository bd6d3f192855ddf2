/*
 * Shell completion, derived from the option tables and the usage lines of commands. The scripts
 * in cmd/completion/ run `PROGRAM __complete WORD…`, passing the unquoted words that follow the
 * program's name. The last word is the one being typed.
 *
 * The first line of the output is "words", "files" or "directories". After "words", each line
 * holds one complete candidate, optionally followed by a tab and a description. Candidates that
 * contain control characters are omitted, because the terminal would interpret them.
 */
#ifndef RAFTKV_BASE_COMPLETE_H
#define RAFTKV_BASE_COMPLETE_H

#include "lib/base/buf.h"
#include "lib/base/program.h"

#define COMPLETE_COMMAND "__complete"

struct completion {
    const struct program_command *command; /* NULL: no command has been typed yet */
    const char **operands;                 /* the command's operands so far */
    int operand_count;
    const struct opt *option; /* the option whose value is being typed; NULL: none */
    const char *word;
    const char *part; /* the suffix of `word` that candidates must match, e.g. after "--output=" */
    bool dashes;      /* a candidate may begin with a dash here without being taken for an option */
    const char *kind;
    struct buf offers;
};

/* Adds `text` as a candidate if it begins with what was typed. `meaning` may be NULL. */
void complete_offer(struct completion *c, struct slice text, const char *meaning);
/* Makes later candidates complete only the text after the last of these separators. */
void complete_behind(struct completion *c, const char *separators);

/* Returns the completion output, which the caller frees with mem_free. As a side effect, options
 * among the words and in the environment set their variables. */
char *complete_answer(const struct program *program, int count, char **words);
/* If the command line is a completion request, prints the output and returns true. */
bool complete_main(const struct program *program, int argc, char **argv);

#endif
