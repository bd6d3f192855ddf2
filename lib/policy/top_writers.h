/*
 * Finds the keys, prefixes, users and addresses that write most, in a fixed amount of memory.
 *
 * Each group of names has a table for each measure. A name's hash selects a set of TOP_WAYS slots, which runs the algorithm
 * Space-Saving (Metwally, Agrawal and El Abbadi, 2005): a new name replaces the lightest one, and inherits its weight. A
 * report gives only what a name has written since it got its slot. That is never too much, and is too little by at most
 * 1/TOP_WAYS of all that its set was given, which is about 1/256 of what the table was given.
 *
 * The tables exist for the present and the previous span of TOP_SPAN_MS, and a report adds up both.
 */
#ifndef RAFTKV_POLICY_TOP_WRITERS_H
#define RAFTKV_POLICY_TOP_WRITERS_H

#include "lib/api/writers.h"

enum { TOP_SETS = 32, TOP_WAYS = 8, TOP_FOLDERS = 4, TOP_SPAN_MS = 5 * 60 * 1000 };

struct top_writers;

struct top_writers *top_writers_new(uint64_t seed, uint64_t now_ms);
void top_writers_free(struct top_writers *t); /* `t` may be NULL */
/* Forgets what has become too old. The functions below act at this time. */
void top_writers_advance(struct top_writers *t, uint64_t now_ms);

/* Counts one write for the totals, for the key, and for its prefixes. Those end at each of the first TOP_FOLDERS slashes or
 * colons that follow its first byte and precede any control character. A key that has none gets one prefix, which ends
 * before the first digit or byte that is not printable ASCII, but is not empty. A key that is too long for a name, or that
 * is the start of a range, counts only for prefixes. */
void top_writers_add_key(struct top_writers *t, struct slice key, bool is_range, uint64_t bytes);
/* Counts writes for a user or an address, whose name has at most WRITER_NAME_BYTES. */
void top_writers_add(struct top_writers *t, enum writer_kind kind, struct slice name,
                     const uint64_t amounts[WRITER_MEASURES]);

/* Returns whether the report may have the row, whose name it may replace. */
typedef bool top_writers_filter(void *self, struct api_writer *row);
/* Sets the period, the totals and the rankings. It leaves out what has less than 1 % of the total, and a prefix if a longer
 * name in the report accounts for 90 % of it. */
void top_writers_report(const struct top_writers *t, top_writers_filter *admits, void *self,
                        struct api_writers *out);

#endif
