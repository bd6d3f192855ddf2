/* Decides which objects of one cluster are no longer needed. */
#ifndef RAFTKV_ARCHIVE_RETENTION_H
#define RAFTKV_ARCHIVE_RETENTION_H

#include "lib/archive/inventory.h"

struct retention {
    uint64_t keep_ms;    /* every moment of this period can be restored */
    uint64_t keep_daily; /* the number of days, among those with a base, whose first base is kept */
};

typedef int retention_visitor(void *self, const struct object *o, struct err *err);

/* Visits the expired objects of an inventory of one cluster, whose last base was verified no earlier than `now_ms`. They come in an
 * order in which their deletion may end anywhere. A visitor's error ends the visit. */
int retention_visit(const struct inventory *v, const struct retention *policy, uint64_t now_ms,
                    retention_visitor *visit, void *self, struct err *err);

#endif
