/* What the checkers have in common. */
#ifndef RAFTKV_HISTORY_CHECK_INTERNAL_H
#define RAFTKV_HISTORY_CHECK_INTERNAL_H

#include "lib/history/check.h"

enum { SLICE_STEPS = 20000 }; /* of a search, between looks at the clock */

bool limits_stop(const struct history_limits *limits);
/* What is left beside the history and `others` bytes. */
uint64_t limits_memory_left(const struct history_limits *limits, const struct history *h,
                            uint64_t others);
/* Of values by their ids. Each begins with what is absent; that begins and ends with no other. */
bool value_begins_with(const struct history *h, uint32_t value, uint32_t prefix);
bool value_ends_with(const struct history *h, uint32_t value, uint32_t suffix);
/* The run of `keys`, which are in the order of their bytes, that begins with a prefix. */
void keys_with_prefix(const struct history *h, const uint32_t *keys, uint32_t count,
                      uint32_t prefix, uint32_t *from, uint32_t *to);
/* Sorts numbers; `spare` has room for as many. */
void sort_numbers(uint64_t *numbers, uint64_t *spare, uint32_t count);
/* What the operations of a part that return are, as return << 32 | place in the part, sorted. */
uint64_t *part_returns(const struct history_part *p, uint32_t *count); /* mem_free */
/* Writes `why` and returns the verdict. */
enum history_verdict verdict_why(char *why, enum history_verdict verdict, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

#endif
