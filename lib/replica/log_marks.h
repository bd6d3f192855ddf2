/*
 * How many bytes of entries lie between two places of the log, roughly: a mark every so many bytes.
 * So the log can be cut by bytes without a look at its rows.
 */
#ifndef RAFTKV_REPLICA_LOG_MARKS_H
#define RAFTKV_REPLICA_LOG_MARKS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/kv/entry.h"

struct log_marks {
    struct entry_mark *marks; /* in order */
    size_t count, space;
    uint64_t step;  /* bytes between two */
    uint64_t bytes; /* of all entries that were ever told of */
};

/* `marks` are copied: of the log as it is, the last one at its end. */
void log_marks_init(struct log_marks *m, const struct entry_mark *marks, size_t count,
                    uint64_t step);
void log_marks_release(struct log_marks *m);
void log_marks_add(struct log_marks *m, raft_index index, uint64_t bytes); /* one more entry */
void log_marks_truncate(struct log_marks *m, raft_index from);             /* from … on */
void log_marks_cut(struct log_marks *m, raft_index index);                 /* up to … */
uint64_t log_marks_behind(const struct log_marks *m, raft_index index);    /* bytes, about */
/* Where to cut, so that the entries after it up to `index` have no more than `bytes`, and a step:
 * 0 if all may stay. */
raft_index log_marks_find(const struct log_marks *m, raft_index index, uint64_t bytes);

#endif
