/*
 * The sources of an operation: the writes that may have made what it saw. Take any order that
 * explains a history, and leave operations out so that each one that stays keeps its sources: the
 * order explains the rest. So a set with all its sources that no order explains proves a violation.
 *
 * A write that was certainly overwritten before the operation was called cannot be what it saw. The
 * last such write counts as a source all the same if no other has its value: without it a stale read
 * would look like a read of what nobody wrote.
 */
#ifndef RAFTKV_HISTORY_SOURCES_INTERNAL_H
#define RAFTKV_HISTORY_SOURCES_INTERNAL_H

#include "lib/history/check.h"

struct sources;

struct sources *sources_new(const struct history_part *p); /* `p` must outlive it */
void sources_free(struct sources *s);
/* Operations are named by their places in the part. The list is valid until the next call. */
const uint32_t *sources_of(struct sources *s, uint32_t place, uint32_t *count);
uint64_t sources_bytes(const struct sources *s); /* of the lists that were asked for so far */

#endif
