/* Points of the history as people type them. A node accepts only the forms of history_point.h. */
#ifndef RAFTKV_BASE_MOMENT_H
#define RAFTKV_BASE_MOMENT_H

#include "lib/base/history_point.h"

#define MOMENT_FORMS                                                                               \
    "a version, a time ago such as 1h30m, or a time such as 15:00 or 2026-05-01T09:30:00Z"

/* Reads a version, "now", a time ago, or a time, into the form of history_point.h. A time without a zone is local, and
 * one without a date is the last such time up to `now_ms`. raftkv-undo(7) lists the forms. */
bool moment_parse(const char *text, uint64_t now_ms, uint64_t *past);

#endif
