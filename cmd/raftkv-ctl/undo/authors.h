/*
 * Finds the user who has made a change. The history has no users, but each entry of the log names
 * its sender, and administrators may read the log.
 *
 * A version does not identify its entry, because restores, moves and dense versions change their
 * distance. The time does: a change has that of its entry. The author is known if all entries of
 * that millisecond that may have changed the key have one sender.
 */
#ifndef RAFTKV_CMD_CTL_AUTHORS_H
#define RAFTKV_CMD_CTL_AUTHORS_H

#include "cmd/raftkv-ctl/ctl.h"

struct authors;

/* Fails for a caller who is no administrator. `*out` is NULL if authentication is off. */
int authors_open(struct ctl *c, struct authors **out, struct err *err);
/* Returns the name, which lasts until authors_close, or NULL if it is not known. `a` may be NULL. */
const char *authors_find(struct authors *a, const struct reply_event *e);
/* Returns the first failure of authors_find, after which it has found no more names. */
int authors_close(struct authors *a, struct err *err);

#endif
