/* Decides which objects of a branch are no longer needed. This uses no clock or I/O. */
#ifndef RAFTKV_ARCHIVE_RETENTION_H
#define RAFTKV_ARCHIVE_RETENTION_H

#include "lib/archive/health.h"

#define RETENTION_UNSET   UINT64_MAX
#define RETENTION_DEFAULT ((struct retention){DAY_MS, 30})

struct retention {
    uint64_t keep_ms;    /* every moment of this period can be restored */
    uint64_t keep_daily; /* the number of days, among those with a base, whose first base is kept */
};

struct retention_request {
    struct branch branch; /* its last line must have a base */
    struct retention policy;
    struct object border;
    uint64_t wall_ms;
    /* The last base counts as at most this much later than the one before. */
    uint64_t base_interval_ms;
};

struct retention_plan {
    /* For each object of the inventory; the caller frees it with mem_free. The deletion of the others may end anywhere if it follows
     * their order. */
    bool *kept;
    struct object border;        /* to be written first */
    uint64_t bases, logs, bytes; /* of the expired objects that have data */
};

struct retention_plan retention_decide(const struct inventory *v,
                                       const struct retention_request *q);
/* Adds up what a policy would delete from the last branch of each cluster. `kept` is NULL, and `border` is the latest one. */
struct retention_plan retention_preview(const struct inventory *v, struct retention policy,
                                        uint64_t wall_ms);
/* Replaces each value that is RETENTION_UNSET by its default, or by as much more as keeps what the archive has. */
struct retention retention_complete(const struct inventory *v, struct retention given,
                                    uint64_t wall_ms);
struct retention retention_longer(struct retention a, struct retention b); /* for each value */

#endif
