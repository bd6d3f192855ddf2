/*
 * A point in the history of keys, which is a version or a time. One number holds either, so that it fits wherever a
 * version does: versions are below 2^53, and a time is a number of milliseconds with one of two flags.
 */
#ifndef RAFTKV_BASE_HISTORY_POINT_H
#define RAFTKV_BASE_HISTORY_POINT_H

#include <stdint.h>

#include "lib/base/buf.h"

#define HISTORY_POINT_NUMBER_MAX ((UINT64_C(1) << 53) - 1)
#define HISTORY_POINT_TIME       (UINT64_C(1) << 62) /* since 1970 */
#define HISTORY_POINT_AGO (UINT64_C(1) << 61) /* before the moment at which a node receives it */

#define HISTORY_POINT_FORMS                                                                        \
    "a version, a time ago such as 10m, or a time such as 2026-05-01T09:30:00Z"

enum { HISTORY_POINT_TEXT_BYTES = 40 };

static inline bool history_point_is_version(uint64_t past)
{
    return past <= HISTORY_POINT_NUMBER_MAX;
}

static inline bool history_point_is_time(uint64_t past)
{
    return (past & ~HISTORY_POINT_NUMBER_MAX) == HISTORY_POINT_TIME;
}

static inline uint64_t history_point_ms(uint64_t past)
{
    return past & HISTORY_POINT_NUMBER_MAX;
}

/* Reads a number, a duration with its unit, or a time of RFC 3339 from 1970 to 9999. */
bool history_point_parse(struct slice text, uint64_t *past);
/* Returns text that history_point_parse reads. A time is in UTC. */
const char *history_point_text(uint64_t past, char out[HISTORY_POINT_TEXT_BYTES]);
/* Turns HISTORY_POINT_AGO into HISTORY_POINT_TIME, and returns any other value unchanged. */
uint64_t history_point_anchor(uint64_t past, uint64_t wall_ms);

#endif
