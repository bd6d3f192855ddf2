/* Notices a range that stays without an owner, and lets its source take it back; see lib/kv/shard/shard_orphan.h. */
#include "lib/kv/shard/shard_orphan.h"

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/server/shard/shard_internal.h"

enum {
    ORPHAN_US = 5000000, /* a hand-over takes less, even with an election */
    SILENT_US = 10000000,
    RECENT_US = 5000000, /* each cluster is asked at least twice in this time */
};

void shards_note_claims(struct shard_peer *p, const struct shard_map *mine,
                        const struct shard_map *theirs, uint64_t asked_us)
{
    kv_version orphan = shard_orphan_epoch(mine, theirs);
    p->claims = (struct shard_claims){.orphan = orphan,
                                      .first_us = orphan == p->claims.orphan ? p->claims.first_us
                                                                             : asked_us,
                                      .last_us = asked_us,
                                      .revision = mine->revision,
                                      .overtaken = shard_move_overtaken(mine, theirs)};
}

/* ---- reports ---- */

/* Every member of a source knows that its target has not opened. Only a leader hears from other clusters. */
bool shards_have_orphan(const struct server *s)
{
    const struct shards *h = s->shards;
    if (h->map->revision == 0 || h->map->detached)
        return false;
    if (h->map->move.state == MOVE_GIVEN && clock_now_us() > h->state_us + ORPHAN_US)
        return true;
    for (size_t i = 0; h->term > 0 && i < SHARD_CLUSTERS_MAX; i++) {
        const struct shard_claims *c = &h->peers[i].claims;
        if (c->orphan > 0 && c->revision == h->map->revision &&
            c->last_us > c->first_us + ORPHAN_US)
            return true;
    }
    return false;
}

bool shards_miss_owner(const struct server *s)
{
    const struct shards *h = s->shards;
    for (size_t i = 0; h->term > 0 && !h->map->detached && i < SHARD_CLUSTERS_MAX; i++) {
        const struct shard_peer *p = &h->peers[i];
        if (p->claims.silent_us > 0 && clock_now_us() > p->claims.silent_us + SILENT_US &&
            shard_is_owner(h->map, p->id))
            return true;
    }
    return false;
}

/* ---- the repair ---- */

/* An operator who took both clusters of the move for lost may have given the range to any other shard. */
static bool all_owners_agree(struct shards *h)
{
    for (uint32_t i = 0; i < h->map->cluster_count; i++) {
        const struct digest id = h->map->clusters[i].id;
        if (digest_equal(id, h->map->self) || !shard_is_owner(h->map, id))
            continue;
        const struct shard_peer *p = shards_peer(h, id);
        if (!p || p->claims.overtaken || p->claims.revision != h->map->revision ||
            clock_now_us() > p->claims.last_us + RECENT_US)
            return false;
    }
    return true;
}

bool shards_reclaim(struct shards *h, const struct shard_map *mine, const struct shard_map *target)
{
    char id[HEX128_BYTES];
    struct buf data;
    buf_init(&data, SHARD_MAP_BYTES_MAX);
    const struct shard_step step = shard_reclaim(mine, target, &data);
    bool takes = step.kind != SHARD_NO_STEP && all_owners_agree(h);
    if (takes) {
        log_warn("range reclaimed", "target=%s what=\"the target has dropped its copy\"",
                 hex128(target->self, id));
        shards_step(h, &step, nullptr, nullptr);
    }
    buf_release(&data);
    return takes;
}
