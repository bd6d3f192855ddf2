/* Lists the changes of keys in an archive. It replays the log, because an entry alone does not say what it has changed. */
#ifndef RAFTKV_ARCHIVE_CHANGES_H
#define RAFTKV_ARCHIVE_CHANGES_H

#include "lib/archive/inventory.h"

struct archived_change {
    kv_version version;
    uint64_t time_ms;
    const char *user; /* "" if the entry names none */
    const char *op;   /* "put", "delete" or "expire" */
    struct slice key;
};

struct changes_request {
    uint64_t from, to; /* versions or anchored times, both inclusive; 0: unbounded */
    struct slice prefix;
    int (*visit)(void *self, const struct archived_change *change, struct err *err);
    void *self;
};

/* Returns whether the recovery window has a log within the request's bounds. */
bool archive_changes_overlap(const struct recovery_window *w,
                             const struct changes_request *request);
/* Visits the changes after the recovery window's first base, in order. Errors are the visitor's, and as in archive_read. */
int archive_changes_visit(struct archive *a, const struct line *l, const struct recovery_window *w,
                          const struct changes_request *request, struct err *err);

#endif
