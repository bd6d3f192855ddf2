/* See join.h. */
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

static int refuse_key(void *, const struct row *)
{
    return ERR_CONFLICT;
}

/* Dense versions stay at the first until a key is written. Keys from format 2 have had no events. */
bool join_forbids_watches(struct state *s)
{
    const struct state_header *h = state_header(s);
    const struct state_scan first = {.keys_only = true, .limit = 1, .bytes_max = 1};
    bool more;
    return join_is_possible(h) && !state_has(h, FEATURE_JOINED_VERSION) && !state_is_dense(h) &&
           state_scan(s, &first, refuse_key, nullptr, &more, nullptr) != ERR_CONFLICT;
}
