/*
 * A point in the history of keys, which is a version or a time. One number holds either, so that it fits wherever a
 * version does: versions are below 2^53, and a time is a number of milliseconds with one of two flags.
 */
#ifndef RAFTKV_BASE_PAST_H
#define RAFTKV_BASE_PAST_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/buf.h"

#define PAST_NUMBER_MAX ((UINT64_C(1) << 53) - 1)
#define PAST_TIME       (UINT64_C(1) << 62) /* since 1970 */
#define PAST_AGO        (UINT64_C(1) << 61) /* before the moment at which a node receives it */

#define PAST_FORMS "a version, a time ago such as 10m, or a time such as 2026-05-01T09:30:00Z"

enum { PAST_TEXT_BYTES = 40 };

static inline bool past_is_version(uint64_t past)
{
    return past <= PAST_NUMBER_MAX;
}

static inline bool past_is_time(uint64_t past)
{
    return (past & ~PAST_NUMBER_MAX) == PAST_TIME;
}

static inline uint64_t past_ms(uint64_t past)
{
    return past & PAST_NUMBER_MAX;
}

/* Reads a number, a duration with its unit, or a time of RFC 3339 from 1970 to 9999. */
bool past_parse(struct slice text, uint64_t *past);
/* Returns text that past_parse reads. A time is in UTC. */
const char *past_text(uint64_t past, char out[PAST_TEXT_BYTES]);
/* Turns PAST_AGO into PAST_TIME, and returns any other value unchanged. */
uint64_t past_anchor(uint64_t past, uint64_t wall_ms);

#endif
