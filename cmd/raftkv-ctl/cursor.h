/*
 * The cursor file of the watch command. It has these lines, in which keys are in hexadecimal:
 *
 *     VERSION [START]    for each range of keys; the first has no start, and VERSION may be "now"
 *     cluster IDS        after each of those: the origin of that version
 *     prefix|key KEY     at the end: what was watched
 *
 * Release 0.2.0 wrote only the first kind, so the others are optional.
 */
#ifndef RAFTKV_CMD_CTL_CURSOR_H
#define RAFTKV_CMD_CTL_CURSOR_H

#include "lib/client/watch.h"
#include "lib/kv/shard.h"

struct cursor_range {
    struct shard_border start;
    uint64_t position; /* the first version that has not been handled, or CLIENT_NOW */
    struct client_origin origin;
};

struct cursor {
    struct cursor_range
        *ranges; /* in the order of their keys; the owner frees them with mem_free */
    size_t count;
};

void cursor_add(struct cursor *c, const struct cursor_range *range);
/* Adds the file's ranges to an empty cursor, if the file exists. Fails unless its watch covered all the
 * keys of `watched`. */
int cursor_read(struct cursor *c, const char *path, const struct client_watch_options *watched,
                struct err *err);
/* Replaces the file atomically. If `path` is a link, it replaces the link's target. */
int cursor_write(const struct cursor *c, const char *path,
                 const struct client_watch_options *watched, struct err *err);

#endif
