/*
 * Estimates the number of bytes between two positions in the log, by recording a mark (an index
 * and a running total of bytes) every `step` bytes. The log can thus be compacted by size
 * without reading its rows.
 */
#ifndef RAFTKV_REPLICA_LOG_MARKS_H
#define RAFTKV_REPLICA_LOG_MARKS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/kv/entry.h"

struct log_marks {
    struct entry_mark *marks; /* in order of index */
    size_t count, space;
    uint64_t step;  /* the number of bytes between two marks */
    uint64_t bytes; /* the total size of all entries ever added */
};

/* Copies `marks`, which describe the existing log. The last one must be at the end of the log. */
void log_marks_init(struct log_marks *m, const struct entry_mark *marks, size_t count,
                    uint64_t step);
void log_marks_release(struct log_marks *m);
/* Accounts for one appended entry. */
void log_marks_add(struct log_marks *m, raft_index index, uint64_t bytes);
/* Drops the marks at and after `from`. */
void log_marks_truncate(struct log_marks *m, raft_index from);
/* Drops the marks that are not needed after the log is compacted up to `index`. */
void log_marks_cut(struct log_marks *m, raft_index index);
/* Returns the approximate size of the entries after `index`. */
uint64_t log_marks_behind(const struct log_marks *m, raft_index index);
/* Returns the running total at `index`, interpolated between the marks. `last` is the end of the log. */
uint64_t log_marks_until(const struct log_marks *m, raft_index index, raft_index last);
/* Returns the index up to which the log must be compacted so that the remaining entries up to
 * `index` take at most `bytes` plus one step. Returns 0 if no compaction is needed. */
raft_index log_marks_find(const struct log_marks *m, raft_index index, uint64_t bytes);

#endif
