/* Formats keys and other bytes of users so that a message can contain them safely. */
#ifndef RAFTKV_BASE_PRINTABLE_H
#define RAFTKV_BASE_PRINTABLE_H

#include "lib/base/buf.h"

/* Whether the key is valid UTF-8 and has none of the control characters U+0080 to U+009F, which
 * terminals interpret. */
bool printable_is_text(struct slice key);
/* Formats the key in quotes, with unprintable bytes as \xNN, and truncated to `size`, which is at least 16. */
const char *printable_quote(struct slice key, char *out, size_t size);

#endif
