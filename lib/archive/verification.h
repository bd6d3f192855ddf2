/* Proves that a line can be restored, by restoring it. */
#ifndef RAFTKV_ARCHIVE_VERIFICATION_H
#define RAFTKV_ARCHIVE_VERIFICATION_H

#include "lib/archive/inventory.h"

struct verification {
    uint64_t bases;          /* that are intact */
    uint64_t compared;       /* those of them whose digest a replay has reproduced */
    uint64_t entries;        /* that were replayed */
    uint64_t faults;         /* each of which was reported in a note */
    uint64_t failed_replays; /* those of them that are not the fault of one object */
};

/* Reads every base and log object of the line, and replays the log from each base to the next. It tries to record
 * each object that fails, so that the archiver and a listing learn of it. An error means that this could not be completed. */
int archive_verify_line(struct archive *a, const struct inventory *inventory, struct line *l,
                        struct verification *out, struct err *err);

#endif
