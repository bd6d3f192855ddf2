/* Notices a range that stays without an owner; see lib/kv/shard_orphan.h. */
#include "lib/kv/shard_orphan.h"

#include "lib/base/clock.h"
#include "lib/server/shard_internal.h"

enum { ORPHAN_US = 5000000 }; /* a hand-over takes less, even with an election */

void shards_note_orphan(struct shard_peer *p, const struct shard_map *mine,
                        const struct shard_map *theirs)
{
    kv_version epoch = shard_orphan_epoch(mine, theirs);
    p->orphan.last_us = clock_now_us();
    p->orphan.revision = mine->revision;
    if (epoch != p->orphan.epoch)
        p->orphan.first_us = p->orphan.last_us;
    p->orphan.epoch = epoch;
}

/* Every member of a source knows that its target has not opened. Only a leader hears from other clusters. */
bool shards_have_orphan(const struct server *s)
{
    const struct shards *h = s->shards;
    if (h->map->revision == 0 || h->map->detached)
        return false;
    if (h->map->move.state == MOVE_GIVEN && clock_now_us() > h->state_us + ORPHAN_US)
        return true;
    for (const struct shard_peer *p = h->peers; h->term > 0 && p < h->peers + SHARD_CLUSTERS_MAX;
         p++)
        if (p->orphan.epoch > 0 && p->orphan.revision == h->map->revision &&
            p->orphan.last_us > p->orphan.first_us + ORPHAN_US)
            return true;
    return false;
}
