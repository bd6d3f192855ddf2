/* Describes and compares the headers of states. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/kv/mirror/mirror.h"
#include "lib/verify/header_internal.h"
#include "lib/verify/verify.h"

const char *verify_format(const struct state_header *h, char out[VERIFY_FORMAT_BYTES])
{
    char indexes[48] = "", busy[80] = "", role[80] = "", held[40] = "";
    if (h->indexes > 0)
        snprintf(indexes, sizeof(indexes), ", %" PRIu64 " indexes", h->indexes);
    if (h->indexes_building > 0 || h->indexes_dropping > 0)
        snprintf(busy, sizeof(busy), " (%" PRIu64 " building, %" PRIu64 " dropping)",
                 h->indexes_building, h->indexes_dropping);
    if (h->mirror_role != MIRROR_NONE)
        snprintf(role, sizeof(role), ", mirror role %s", mirror_role_names[h->mirror_role]);
    else if (h->shard_revision > 0)
        snprintf(role, sizeof(role), ", a %sshard with revision %" PRIu64 " of its map",
                 h->detached ? "detached " : "", h->shard_revision);
    if (h->frozen_version > 0)
        snprintf(held, sizeof(held), " at version %" PRIu64, h->frozen_version);
    if (state_upgraded(h))
        snprintf(out, VERIFY_FORMAT_BYTES,
                 "format %" PRIu64 ", %" PRIu64 " leases, %" PRIu64
                 " lock waiters, history from version %" PRIu64 "%s%s%s%s",
                 h->format, h->leases, h->waiters, h->floor, indexes, busy, role, held);
    else
        snprintf(out, VERIFY_FORMAT_BYTES, "format %d", STATE_FORMAT_2);
    return out;
}

size_t header_compare(const struct state_header *first, const struct state_header *second,
                      struct header_difference out[HEADER_FIELDS])
{
    size_t count = 0;
    if (state_format(first) != state_format(second)) {
        out[0] = (struct header_difference){"format", state_format(first), state_format(second)};
        return 1;
    }
    for (size_t i = 1; i < HEADER_FIELDS; i++) {
        const struct header_difference d = {state_header_name(i), state_header_number(first, i),
                                            state_header_number(second, i)};
        if (d.first != d.second)
            out[count++] = d;
    }
    return count;
}
