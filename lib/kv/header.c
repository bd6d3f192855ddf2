/* The encoding of a state's header: its numbers in the order of this table, little endian. */
#include <stddef.h>
#include <string.h>

#include "lib/kv/mirror/mirror.h"
#include "lib/kv/state.h"
#include "lib/kv/wire_internal.h"
#include "lib/kv/zone.h"

#define OFFSET(name) offsetof(struct state_header, name)
#define FIELD(name)                                                                                \
    {                                                                                              \
        OFFSET(name), #name                                                                        \
    }
static const struct {
    size_t offset;
    const char *name;
} fields[] = {
    FIELD(format),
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
    FIELD(stage),
    FIELD(over_quota),
    FIELD(timed_ms),
    FIELD(timed_version),
    FIELD(stamped_ms),
};
enum { FIELDS = sizeof(fields) / sizeof(fields[0]) };

_Static_assert(FIELDS * sizeof(uint64_t) == STATE_HEADER_BYTES, "the table has every field");

bool state_feeds(const struct state_header *h)
{
    return mirror_is_source(h->role) || h->giving;
}

const char *state_header_name(size_t position)
{
    return fields[position].name;
}

uint64_t state_header_number(const struct state_header *h, size_t position)
{
    uint64_t number;
    memcpy(&number, (const char *)h + fields[position].offset, sizeof(number));
    return number;
}

static size_t stored_bytes(const struct state_header *h)
{
    size_t count = FIELDS;
    if (h->format < STATE_FORMAT_4)
        return h->shard_revision == 0
                   ? OFFSET(shard_revision)
                   : OFFSET(lacks_users) + (h->lacks_users ? sizeof(uint64_t) : 0);
    while (count > 1 && state_header_number(h, count - 1) == 0)
        count--;
    return count * sizeof(uint64_t);
}

size_t state_header_encode(const struct state_header *h, uint8_t out[STATE_HEADER_BYTES])
{
    for (size_t i = 0; i < FIELDS; i++)
        le64enc(out + i * sizeof(uint64_t), state_header_number(h, i));
    return stored_bytes(h);
}

int state_header_decode(struct slice in, struct state_header *h, struct err *err)
{
    struct reader r = reader_of(in);
    char zone[LIMIT_ZONE_BYTES + 1];
    for (size_t i = 0; i < FIELDS; i++) {
        uint64_t number = r.left == 0 ? 0 : reader_u64(&r);
        memcpy((char *)h + fields[i].offset, &number, sizeof(number));
    }
    if (r.failed || in.len != stored_bytes(h))
        return err_set(err, ERR_CORRUPT, "the state's header has %zu bytes", in.len);
    if (h->format < STATE_FORMAT_3 || h->format > STATE_FORMAT_LATEST)
        return err_set(err, ERR_CORRUPT, "the state's header names an unknown format");
    if (h->floor == 0 || h->begun > h->floor || h->floor_bytes > h->open_bytes ||
        h->open_bytes > h->history_bytes ||
        (h->open_version > 0) != (h->open_bytes < h->history_bytes))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about the history");
    if (h->building > h->indexes || h->dropping > h->indexes - h->building)
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about indexes");
    if (h->role >= MIRROR_ROLES || mirror_takes_writes(h->role) != (h->held == 0))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about its mirror");
    if (h->detached + h->giving > 1 || h->lacks_users > 1 ||
        (h->shard_revision > 0 && h->role != MIRROR_NONE))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about its shard");
    if (h->stage >= STAGES || h->over_quota > 1)
        return err_set(err, ERR_CORRUPT, "the state's header has an unknown stage or alarm");
    if (zone_preferred(h, zone)[0] && !zone_valid(slice_str(zone)))
        return err_set(err, ERR_CORRUPT, "the state's header prefers a zone with an invalid name");
    return 0;
}

void state_header_restore(struct state_header *h, raft_index begins, uint64_t now_ms)
{
    if (!state_upgraded(h))
        return;
    if (h->held >= begins + h->shift)
        h->shift = h->held + 1 - begins;
    h->role = MIRROR_NONE; /* the partner is bound to the former cluster's id */
    h->held = 0;
    h->detached = h->shard_revision > 0; /* other clusters may have taken over its ranges */
    h->giving = h->over_quota = 0;
    h->floor = h->forgotten = begins + h->shift;
    h->floor_bytes = h->open_bytes = h->history_bytes;
    h->open_version = 0;
    h->renewed_ms = now_ms > 0 ? now_ms : 1;
    state_history_begins(h);
}
