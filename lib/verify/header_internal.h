/* Compares the headers of two states (struct state_header). */
#ifndef RAFTKV_VERIFY_HEADER_INTERNAL_H
#define RAFTKV_VERIFY_HEADER_INTERNAL_H

#include "lib/kv/state.h"

struct header_difference {
    const char *field;
    uint64_t first, second;
};

enum { HEADER_FIELDS = STATE_HEADER_BYTES / 8 };

/* Lists the fields that differ, and returns their number. If the formats differ, only that field is
 * listed. */
size_t header_compare(const struct state_header *first, const struct state_header *second,
                      struct header_difference out[HEADER_FIELDS]);

#endif
