/*
 * The sources of an operation are the writes that may have produced what it saw. If an order
 * explains a history, and operations are removed so that each remaining one keeps its sources,
 * the same order explains the rest. A set that includes all its sources and that no order
 * explains therefore proves a violation.
 *
 * A write that was certainly overwritten before the operation was called cannot be what it saw.
 * The last such write still counts as a source if no other source has its value, because without
 * it a stale read would look like a read of a value that was never written.
 */
#ifndef RAFTKV_HISTORY_SOURCES_INTERNAL_H
#define RAFTKV_HISTORY_SOURCES_INTERNAL_H

#include "lib/check/history/check.h"

struct sources;

struct sources *sources_new(const struct history_part *p); /* `p` must outlive it */
void sources_free(struct sources *s);
/* Returns the sources of an operation. Operations are identified by their places in the part.
 * The list is valid until the next call. */
const uint32_t *sources_of(struct sources *s, uint32_t place, uint32_t *count);
uint64_t sources_bytes(const struct sources *s); /* memory of the lists computed so far */

#endif
