/* The metrics of a shard. A store of one cluster has one range, and no move. */
#include "lib/server/metrics_internal.h"
#include "lib/server/shard/shard_internal.h"

void metrics_shards(const struct server *s, struct samples *out)
{
    const struct shards *h = s->shards;
    const struct shard_map *map = h->map;
    uint32_t owned = map->revision == 0;
    for (uint32_t i = 0; i < map->row_count; i++)
        owned += shard_owns_row(map, &map->rows[i]);
    const struct metric table[] = {
        {"raftkv_shard_ranges", "gauge", "ranges of keys that the cluster owns", owned},
        {"raftkv_shard_detached", "gauge",
         "1 if the cluster was restored, retired or replaced, and serves no keys", map->detached},
        {"raftkv_shard_lacks_users", "gauge",
         "1 while an adopted shard waits for the latest users, and serves no keys",
         shards_lack_users(s)},
        {"raftkv_shard_range_without_owner", "gauge",
         "1 if this node knows of a range that has no owner, or one that does not answer",
         shards_have_orphan(s) || shards_miss_owner(s)},
        {"raftkv_shard_forwarded_total", "counter",
         "requests that this node has sent to other shards", (double)h->forwarded},
        {"raftkv_shard_waiting", "gauge",
         "requests that wait for another shard, or for the end of a move", h->trip_count},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
    for (enum move_state state = 0; state < MOVE_STATES; state++) {
        const struct metric one = {"raftkv_shard_move_state", "gauge",
                                   "1 for the state of the cluster's move",
                                   state == map->move.state};
        metrics_add_labelled(out, &one, "state", move_state_names[state]);
    }
}
