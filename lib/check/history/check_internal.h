/* Helpers that the checking methods share. */
#ifndef RAFTKV_HISTORY_CHECK_INTERNAL_H
#define RAFTKV_HISTORY_CHECK_INTERNAL_H

#include "lib/check/history/check.h"

enum { SLICE_STEPS = 20000 }; /* search steps between checks of the time limit */

bool limits_stop(const struct history_limits *limits);
/* Returns the memory that remains after subtracting the history and `others` bytes from the
 * limit. */
uint64_t limits_memory_left(const struct history_limits *limits, const struct history *h,
                            uint64_t others);
/* Compare values by their ids. The absent value (id 0) is a prefix of every value, and has no
 * other prefix and no suffix. */
bool value_begins_with(const struct history *h, uint32_t value, uint32_t prefix);
bool value_ends_with(const struct history *h, uint32_t value, uint32_t suffix);
/* Finds the range [from, to) of `keys` that begins with the prefix. `keys` must be in byte
 * order. */
void keys_with_prefix(const struct history *h, const uint32_t *keys, uint32_t count,
                      uint32_t prefix, uint32_t *from, uint32_t *to);
/* Sorts `numbers`. `spare` is a scratch array of the same size. */
void sort_numbers(uint64_t *numbers, uint64_t *spare, uint32_t count);
/* Returns the part's returns as a sorted array of (return position << 32 | place in the part). */
uint64_t *part_returns(const struct history_part *p, uint32_t *count); /* free with mem_free */
/* Appends a key or value in quotes. A long one is abbreviated. */
int show_bytes(struct buf *out, struct slice s);
/* Writes `why` and returns the verdict. */
[[gnu::format(printf, 3, 4)]] enum history_verdict verdict_why(char *why,
                                                               enum history_verdict verdict,
                                                               const char *fmt, ...);

#endif
