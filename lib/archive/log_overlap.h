/*
 * Compares the log objects of a line where they touch or overlap. Those of two archivers agree there, unless these archive two
 * clusters with one id. The nonces of the leaders normally keep such clusters apart, but 0.4.0 has none.
 */
#ifndef RAFTKV_ARCHIVE_LOG_OVERLAP_H
#define RAFTKV_ARCHIVE_LOG_OVERLAP_H

#include "lib/archive/log_object.h"

struct log_overlap {
    /* The entries at which the objects begin and end, by index. The term is 0 until an object has shown it. */
    struct log_position *ends;
    size_t count;
    raft_index fork; /* the lowest index at which two objects differ, or 0 */
};

/* `objects` are those that will be read, in any order. Other kinds than log objects are ignored. */
void log_overlap_init(struct log_overlap *x, struct object *const *objects, size_t count);
/* Reads a whole log object. Errors are as in archive_read. */
int log_overlap_read(struct log_overlap *x, struct archive *a, struct object *o, struct err *err);
void log_overlap_release(struct log_overlap *x);

/* For an inventory that accepts what is disproved. In each line with a fork, it keeps only the log that leads to the line's end, and
 * only the bases without which that cannot be replayed. */
int log_overlap_resolve_forks(struct archive *a, struct inventory *v, struct err *err);

#endif
