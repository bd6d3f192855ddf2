/*
 * Remembers the timestamp of each version, to check that all nodes always report the same one.
 * This check does not rely on any clock. A version is forgotten when one that is higher by a
 * multiple of 2^18 is recorded. Thread-safe.
 */
#ifndef RAFTKV_RUN_STAMPS_H
#define RAFTKV_RUN_STAMPS_H

#include <stdint.h>

struct stamps *stamps_new(void);
void stamps_free(struct stamps *s);
/* Returns the first timestamp that was reported for the version, or `timestamp_ms` if no earlier
 * one is remembered. The versions of different scopes are unrelated. */
uint64_t stamps_first(struct stamps *s, uint64_t scope, uint64_t version, uint64_t timestamp_ms);

#endif
