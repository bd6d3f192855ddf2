/* The encoding of a state's header: its numbers in the order of this table, little endian. */
#include <stddef.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/state.h"
#include "lib/kv/wire_internal.h"
#include "lib/kv/zone.h"

#define OFFSET(name) offsetof(struct state_header, name)
#define FIELD(name)  {OFFSET(name), #name}
static const struct {
    size_t offset;
    const char *name;
} fields[] = {
    FIELD(format),
    FIELD(shift),
    FIELD(floor),
    FIELD(session_floor),
    FIELD(last_lease_id),
    FIELD(leases),
    FIELD(waiters),
    FIELD(next_expiry_ms),
    FIELD(history_bytes),
    FIELD(floor_bytes),
    FIELD(open_group_version),
    FIELD(open_group_first_ms),
    FIELD(open_group_last_ms),
    FIELD(open_group_start_bytes),
    FIELD(oldest_group_end_ms),
    FIELD(compacted),
    FIELD(indexes),
    FIELD(indexes_building),
    FIELD(indexes_dropping),
    FIELD(mirror_role),
    FIELD(mirror_revision),
    FIELD(frozen_version),
    FIELD(gap_after),
    FIELD(gap_before),
    FIELD(lease_grace_ms),
    FIELD(leases_renewed_ms),
    FIELD(imported_sessions_version),
    FIELD(journal_rows),
    FIELD(journal_first_version),
    FIELD(journal_floor),
    FIELD(preferred_zone[0]),
    FIELD(preferred_zone[1]),
    FIELD(preferred_zone[2]),
    FIELD(preferred_zone[3]),
    FIELD(shard_revision),
    FIELD(detached),
    FIELD(is_move_source),
    FIELD(cross_border_writes),
    FIELD(catalog_version),
    FIELD(catalog_users_version),
    FIELD(move_grace_ms),
    FIELD(shared_sessions_index),
    FIELD(lacks_users),
    FIELD(adopting),
    FIELD(history_start),
    FIELD(stage),
    FIELD(over_quota),
    FIELD(timeline_start_ms),
    FIELD(timeline_start_version),
    FIELD(timeline_last_ms),
    FIELD(unversioned),
    FIELD(closed_status),
    FIELD(ended_shard_revision),
    FIELD(ended_store.hi),
    FIELD(ended_store.lo),
    FIELD(joined_version),
    FIELD(login_revocations),
    FIELD(revoked_login),
};
enum { FIELDS = sizeof(fields) / sizeof(fields[0]) };

static_assert(FIELDS * sizeof(uint64_t) == STATE_HEADER_BYTES, "the table has every field");

bool state_feeds(const struct state_header *h)
{
    return mirror_is_source(h->mirror_role) || h->is_move_source;
}

bool state_is_dense(const struct state_header *h)
{
    return state_has(h, FEATURE_DENSE_VERSIONS) && h->stage == STAGE_OPEN &&
           h->mirror_role == MIRROR_NONE && h->shard_revision == 0;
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
    if (!state_has(h, FEATURE_TRIMMED_HEADER))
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
        return err_caused(err, ERR_CORRUPT, CAUSE_OTHER_RELEASE,
                          "the state's header names an unknown format");
    if (h->floor == 0 || h->history_start > h->floor ||
        h->floor_bytes > h->open_group_start_bytes ||
        h->open_group_start_bytes > h->history_bytes ||
        (h->open_group_version > 0) != (h->open_group_start_bytes < h->history_bytes))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about the history");
    if (h->indexes_building > h->indexes || h->indexes_dropping > h->indexes - h->indexes_building)
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about indexes");
    if (h->mirror_role >= MIRROR_ROLES ||
        mirror_takes_writes(h->mirror_role) != (h->frozen_version == 0))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about its mirror");
    if (h->detached + h->is_move_source > 1 || h->lacks_users > 1 ||
        (h->shard_revision > 0 && h->mirror_role != MIRROR_NONE))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about its shard");
    if (h->stage >= STAGES || h->over_quota > 1 || h->closed_status > 1)
        return err_set(err, ERR_CORRUPT, "the state's header has an unknown stage or alarm");
    if (h->unversioned > 0 && !state_is_dense(h))
        return err_set(err, ERR_CORRUPT, "the state's header contradicts itself about versions");
    if (zone_preferred(h, zone)[0] && !zone_valid(slice_str(zone)))
        return err_set(err, ERR_CORRUPT, "the state's header prefers a zone with an invalid name");
    return 0;
}

void state_header_restore(struct state_header *h, raft_index begins, uint64_t now_ms)
{
    if (!state_upgraded(h))
        return;
    if (h->frozen_version >= begins + h->shift)
        h->shift = h->frozen_version + 1 - begins;
    h->mirror_role = MIRROR_NONE; /* the partner is bound to the former cluster's id */
    h->frozen_version = h->unversioned = 0;
    h->detached = h->shard_revision > 0; /* other clusters may have taken over its ranges */
    h->is_move_source = h->over_quota = 0;
    h->session_floor = begins + h->shift;
    h->leases_renewed_ms = now_ms > 0 ? now_ms : 1;
    state_history_discard(h, begins + h->shift);
}
