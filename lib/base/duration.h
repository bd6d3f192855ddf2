/* The parser of all durations, such as 500ms, 1h30m and 2 days. raftkv(7) gives the grammar. */
#ifndef RAFTKV_BASE_DURATION_H
#define RAFTKV_BASE_DURATION_H

#include <stdint.h>

/* Both return false, and leave the result unchanged, if the text is no duration or the result would overflow.
 * Milliseconds are rounded up, because 0 often means "never". */
bool duration_parse_ms(const char *text, uint64_t *ms);
bool duration_parse_ns(const char *text, uint64_t *ns);

#endif
