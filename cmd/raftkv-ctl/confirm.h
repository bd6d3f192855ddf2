/* The warning and the question that precede a change which cannot be undone. */
#ifndef RAFTKV_CMD_CTL_CONFIRM_H
#define RAFTKV_CMD_CTL_CONFIRM_H

#include "lib/base/err.h"

/* Ends the sentence of a command's --help that names its irreversible forms. */
#define CONFIRM_HELP                                                                               \
    " cannot be undone.\nOn a terminal you are asked first, unless you give --yes.\n"

extern bool confirm_yes; /* the option --yes */
/* A question names the cluster by these. Each may be NULL. */
extern const char *confirm_context, *confirm_endpoints;

/* Prints the consequence on standard error, and asks if the command was typed at a terminal. Fails
 * with ERR_USAGE unless the answer is yes. An immediate repetition is accepted silently. */
[[gnu::format(printf, 2, 3)]] int confirm(struct err *err, const char *consequence, ...);
/* The same, but a script is asked too, and needs --yes if it has no terminal. */
int confirm_always(struct err *err, const char *consequence);
/* Like confirm, for a range delete, which a revert can undo for a while. `keys` completes "all keys". */
int confirm_delete(struct err *err, const char *keys);
/* For a change that can be undone: like confirm or confirm_always, but it prints nothing unless it asks. */
int confirm_quietly(struct err *err, const char *consequence, bool always);

#endif
