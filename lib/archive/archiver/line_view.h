/* What a listing shows of the line into which an archiver writes, and when that needs a base. This uses no clock or I/O. */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_LINE_VIEW_H
#define RAFTKV_ARCHIVE_ARCHIVER_LINE_VIEW_H

#include "lib/archive/health.h"

struct line_view {
    uint64_t number;                /* 0 before a line is chosen */
    uint64_t base_ms;               /* the time of its latest usable base; 0 if it has none */
    uint64_t base_bytes, log_bytes; /* of that base, and of the log after it */
    bool restorable;                /* its last state is */
    bool verified;                  /* a replay has reproduced that base */
    bool unverified;                /* there is a fault, and no replay has succeeded since */
    bool has_later_line;            /* in its branch */
    bool ended;                     /* it was disproved, or has a fork or a later line */
    struct object border;
    struct err fault; /* as from branch_judge; its code is 0 if there is none, or no base yet */
};

/* `known` is the retention border of an earlier view. */
struct line_view line_view_of(const struct inventory *v, struct branch b,
                              const struct object *known, uint64_t wall_ms);
/* `complete_ms` is the cluster's time up to which the line has the log. */
bool line_view_needs_base(const struct line_view *view, uint64_t complete_ms, uint64_t interval_ms);

#endif
