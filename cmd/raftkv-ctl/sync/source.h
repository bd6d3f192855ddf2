/* Reads the source of a sync: a folder, a dump, a file of settings, or another prefix. */
#ifndef RAFTKV_CMD_CTL_SOURCE_H
#define RAFTKV_CMD_CTL_SOURCE_H

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/sync/key_set.h"

extern const char *const source_formats[]; /* the words of --format; ends with NULL */

/* The source of a sync. Set the first three fields and the prefixes of the sets, and leave the rest
 * 0. */
struct source {
    const char *path; /* NULL: the keys come from the cluster */
    /* The prefix of the keys in the cluster or the dump; may be NULL if `path` is set. */
    const char *from_prefix;
    int format; /* a place in source_formats, or -1 */
    /* The keys. One that had a lease or a TTL has a lease id that no cluster grants. */
    struct key_set keys;
    struct key_set skipped; /* the links and special files of a folder */
    bool is_folder;
};

/* Reads the source, and fails unless it is complete and has a key. Release it in any case. */
[[nodiscard]] int source_read(struct ctl *c, struct source *s, struct err *err);
void source_release(struct source *s);

#endif
