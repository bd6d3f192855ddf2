/*
 * The cursor file of the watch command. Scripts read and write it, so it has only a line "VERSION [START]"
 * for each range of keys. The first has no start, VERSION may be "now", and keys are in hexadecimal.
 *
 * The origin file beside it says where the positions that were saved last come from:
 *
 *     prefix|key KEY         what was watched
 *     IDS VERSION [START]    a line of the cursor file with its origin; the newest is last
 *
 * It is replaced first, so it describes the cursor file after a crash at any moment. A position that it
 * does not list was chosen by the user, and suits any cluster.
 */
#ifndef RAFTKV_CMD_CTL_CURSOR_H
#define RAFTKV_CMD_CTL_CURSOR_H

#include <limits.h>

#include "lib/client/watch.h"
#include "lib/kv/shard/shard.h"

struct cursor_range {
    struct shard_border start;
    uint64_t position; /* the first version that has not been handled, or CLIENT_NOW */
    struct client_origin origin;
};

struct cursor {
    struct cursor_range *ranges; /* the owner frees them with mem_free */
    size_t count;
};

void cursor_add(struct cursor *c, const struct cursor_range *range);

struct cursor_file {
    const char *path; /* if it is a link, both files are at the link's target */
    const struct client_watch_options *watched;
    struct cursor recent; /* the positions in the origin file */
};

/* Adds the file's ranges to an empty cursor, if the file exists. */
int cursor_read(struct cursor_file *f, struct cursor *c, struct err *err);
/* Replaces the file atomically. */
int cursor_write(struct cursor_file *f, const struct cursor *c, struct err *err);

/* ---- for the other files beside a cursor file ---- */

int cursor_name_beside(const char *path, const char *suffix, char out[PATH_MAX], struct err *err);
int cursor_replace_file(const char *path, const char *suffix, const char *partial_suffix,
                        const struct buf *text, struct err *err);
int cursor_end_line(struct buf *text,
                    struct slice key);                /* with a space and the key in hexadecimal */
bool cursor_parse_hex(char *text, struct slice *out); /* decodes in place */

#endif
