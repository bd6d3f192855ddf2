/* Turns the WHEN of a command into one moment, and says on standard error which that is. */
#ifndef RAFTKV_CMD_CTL_WHEN_H
#define RAFTKV_CMD_CTL_WHEN_H

#include "cmd/raftkv-ctl/undo/rows.h"

enum when_use {
    WHEN_TO_READ,    /* a version needs no note */
    WHEN_TO_COMPARE, /* the note on a version has the time of the next change */
    WHEN_TO_REVERT, /* the same, and a time before the first write is refused instead of showing no keys */
};

/* Replaces a time in `*at` by its version, or by an absolute time if the keys belong to several shards. It leaves 0 and
 * CLIENT_NOW as they are. */
int when_resolve(struct ctl *c, const struct selection *keys, enum when_use use, uint64_t *at,
                 struct err *err);
/* Prints the note for a time that has been resolved elsewhere. */
void when_note(const struct ctl *c, uint64_t time, uint64_t version);

#endif
