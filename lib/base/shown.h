/* Users' bytes in a message. */
#ifndef RAFTKV_BASE_SHOWN_H
#define RAFTKV_BASE_SHOWN_H

#include <stdbool.h>

#include "lib/base/buf.h"

/* Whether the key is valid UTF-8 and has none of the control characters U+0080 to U+009F, which
 * terminals interpret. */
bool shown_as_text(struct slice key);
/* Formats the key in quotes, with unprintable bytes as \xNN, and truncated to `size`, which is at least 16. */
const char *shown_bytes_within(struct slice key, char *out, size_t size);

#endif
