/* Describes and compares the headers of states. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/check/verify/header_internal.h"
#include "lib/check/verify/verify.h"
#include "lib/kv/mirror/mirror.h"

const char *verify_format(const struct state_header *h, char out[VERIFY_FORMAT_BYTES])
{
    char indexes[48] = "", busy[80] = "", role[80] = "", held[40] = "";
    if (h->indexes > 0)
        snprintf(indexes, sizeof(indexes), ", %" PRIu64 " indexes", h->indexes);
    if (h->building > 0 || h->dropping > 0)
        snprintf(busy, sizeof(busy), " (%" PRIu64 " building, %" PRIu64 " dropping)", h->building,
                 h->dropping);
    if (h->role != MIRROR_NONE)
        snprintf(role, sizeof(role), ", mirror role %s", mirror_role_names[h->role]);
    else if (h->shard_revision > 0)
        snprintf(role, sizeof(role), ", a %sshard with revision %" PRIu64 " of its map",
                 h->detached ? "detached " : "", h->shard_revision);
    if (h->held > 0)
        snprintf(held, sizeof(held), " at version %" PRIu64, h->held);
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
    const struct header_difference all[] = {
        {"format", state_format(first), state_format(second)},
#define FIELD(name) {#name, first->name, second->name}
        FIELD(shift),
        FIELD(floor),
        FIELD(forgotten),
        FIELD(last_lease),
        FIELD(leases),
        FIELD(waiters),
        FIELD(due_ms),
        FIELD(history_bytes),
        FIELD(floor_bytes),
        FIELD(open_version),
        FIELD(open_ms),
        FIELD(open_last_ms),
        FIELD(open_bytes),
        FIELD(oldest_ms),
        FIELD(compacted),
        FIELD(indexes),
        FIELD(building),
        FIELD(dropping),
        FIELD(role),
        FIELD(revision),
        FIELD(held),
        FIELD(parted),
        FIELD(rejoined),
        FIELD(shard_revision),
        FIELD(detached),
        FIELD(giving),
        FIELD(crossings),
        FIELD(catalog),
        FIELD(catalog_users),
        FIELD(grace_ms),
        FIELD(shared),
        FIELD(lacks_users),
        FIELD(adopting),
        FIELD(begun),
        FIELD(resume_ms),
        FIELD(renewed_ms),
        FIELD(opened),
        FIELD(journal_rows),
        FIELD(journal_first),
        FIELD(journal_floor),
        FIELD(preferred_zone[0]),
        FIELD(preferred_zone[1]),
        FIELD(preferred_zone[2]),
        FIELD(preferred_zone[3]),
#undef FIELD
    };
    _Static_assert(sizeof(all) / sizeof(all[0]) == HEADER_FIELDS, "every field is compared");
    size_t count = 0, fields = all[0].first == all[0].second ? HEADER_FIELDS : 1;
    for (size_t i = 0; i < fields; i++)
        if (all[i].first != all[i].second)
            out[count++] = all[i];
    return count;
}
