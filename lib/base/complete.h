/*
 * What may come next on a command line, from the tables of options and the usage of commands.
 * Shells ask with `PROGRAM __complete WORD…` (cmd/completion/): the words behind the program's
 * name without their quotes, the last being the one that is typed.
 *
 * The answer's first line is "words", "files" or "directories". After "words", each line is a whole
 * word, perhaps with a tab and its meaning. Words with control characters are left out: they would
 * speak to the terminal.
 */
#ifndef RAFTKV_BASE_COMPLETE_H
#define RAFTKV_BASE_COMPLETE_H

#include "lib/base/buf.h"
#include "lib/base/program.h"

#define COMPLETE_COMMAND "__complete"

struct completion {
    const struct program_command *command; /* NULL: none yet */
    const char **operands;                 /* of the command, so far */
    int operand_count;
    const struct opt *option; /* whose value is typed; NULL: none */
    const char *word;
    const char *part; /* the end of `word` that offers must begin with: behind "--output=" */
    bool dashes;      /* an offer may begin with one, and is not taken for an option */
    const char *kind;
    struct buf offers;
};

/* Offers `text` if it fits what was typed; `meaning` may be NULL. */
void complete_offer(struct completion *c, struct slice text, const char *meaning);
/* From now on, offers are for what stands behind the last of these characters. */
void complete_behind(struct completion *c, const char *separators);

/* The answer, for mem_free. Options among the words, and the environment, set their variables. */
char *complete_answer(const struct program *program, int count, char **words);
/* Prints the answer if the command line is such a question. */
bool complete_main(const struct program *program, int argc, char **argv);

#endif
