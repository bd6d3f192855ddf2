/* The version at which an empty cluster joins another; see join.h. */
#include "lib/kv/watch/join.h"

#include "lib/kv/mirror/mirror.h"

bool join_is_possible(const struct state_header *h)
{
    return h->history_bytes == 0 && h->mirror_role == MIRROR_NONE && h->shard_revision == 0;
}

void join_note(const struct state_header *before, struct state_header *after, kv_version version)
{
    const bool has_joined = after->mirror_role == MIRROR_COPYING ||
                            (after->shard_revision > 0 && !after->is_move_source);
    if (has_joined && join_is_possible(before) && state_has(before, FEATURE_JOINED_VERSION))
        after->joined_version = version;
}

/* The first version has no events, so a watch from the second skips nothing. */
bool join_voids(const struct state_header *h, kv_version from)
{
    return from > STATE_FIRST_VERSION + 1 && from <= h->joined_version;
}

/* A cluster with dense versions may join in any format, because its version stays at the first
 * until a key is written. */
int join_judge(const struct state_header *h, struct err *err)
{
    if (!join_is_possible(h) || state_has(h, FEATURE_JOINED_VERSION) || state_is_dense(h))
        return 0;
    return err_set(err, ERR_UPGRADE_PENDING,
                   "an empty cluster needs data format 7 to become a standby or a shard; run "
                   "'raftkv-ctl upgrade' with its endpoints. Its partner may stay in format 6");
}
