/* Rebuilds the states of a line, by applying its log to one of its bases. */
#ifndef RAFTKV_ARCHIVE_REBUILD_H
#define RAFTKV_ARCHIVE_REBUILD_H

#include "lib/archive/inventory.h"
#include "lib/archive/log_object.h"
#include "lib/archive/workspace.h"
#include "lib/verify/replay_side.h"

struct rebuild {
    /* The caller sets these, and leaves the rest zero. */
    struct archive *archive;
    const struct line *line;
    /* As in struct replay_source; may be NULL. */
    int (*applied)(void *self, struct state *state, const struct entry *e,
                   const struct apply_result *result, bool *enough, struct err *err);
    void *self;

    struct workspace workspace;
    struct replay_side side;
    struct log_position position; /* of the state */
    kv_version version;
    raft_index first, goal; /* for the progress */
    struct log_reader reader;
    size_t next_log;
    bool differs; /* see rebuild_compare */
};

/* Downloads the base. Errors are as in archive_read. After an error of any function, only rebuild_close may follow. */
int rebuild_open(struct rebuild *r, struct object *base, struct err *err);
int rebuild_advance(struct rebuild *r, raft_index to, struct err *err);
/* Advances to a later base, and returns ERR_CORRUPT unless the state then has that base's digest. If the replay itself
 * has succeeded, that also sets `differs`. */
int rebuild_compare(struct rebuild *r, const struct object *base, struct digest digest,
                    struct err *err);
/* Closes the state file, which thereby becomes a backup, and passes its workspace to the caller. */
int rebuild_take(struct rebuild *r, struct workspace *out, struct err *err);
void rebuild_close(struct rebuild *r);

#endif
