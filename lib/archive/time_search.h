/* Finds where a line's log was at a time: before the first entry to which its leader gave a later one. */
#ifndef RAFTKV_ARCHIVE_TIME_SEARCH_H
#define RAFTKV_ARCHIVE_TIME_SEARCH_H

#include "lib/archive/inventory.h"

enum { TIME_CUTS_MAX = 8 };

/* There are several if a leader's clock has passed the time more than once, other than in a jump. There are none if no recovery window has
 * the time. */
struct time_cuts {
    size_t count;
    raft_index indexes[TIME_CUTS_MAX]; /* of the first ones */
};

/* Reads only the objects whose names leave the answer open. Errors are as in archive_read. */
int time_search(struct archive *a, const struct line *l, uint64_t time_ms, struct time_cuts *out,
                struct err *err);

#endif
