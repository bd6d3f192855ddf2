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

/* Prepares the search. Fails for a caller who is no administrator. `*out` is NULL if authentication
 * is off. */
int authors_open(struct ctl *c, struct authors **out, struct err *err);
/* Returns the name of the event's author, which is valid until authors_close, or NULL if it is not
 * known. `a` may be NULL. */
const char *authors_find(struct authors *a, const struct reply_event *e);
/* Frees `a`, and returns the first failure of authors_find, which finds no more names after a
 * failure. */
int authors_close(struct authors *a, struct err *err);

#endif
