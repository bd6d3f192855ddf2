/* Groups endpoints by cluster, and judges the groups; see topology.h. */
#include "lib/client/topology.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/shard/shard.h"

static uint64_t bit_of(const struct topology *t, const struct topology_cluster *c)
{
    return UINT64_C(1) << (c - t->clusters);
}

struct topology_cluster *topology_add(struct topology *t, size_t endpoint,
                                      const struct client_reply *reply)
{
    if (reply->node[0])
        t->answered |= UINT64_C(1) << endpoint;
    if (!reply->cluster[0])
        return nullptr;
    struct topology_cluster *c = t->clusters;
    while (c < t->clusters + t->count && strcmp(c->id, reply->cluster) != 0)
        c++;
    if (c == t->clusters + t->count) {
        ASSERT(t->count < LIMIT_ENDPOINTS);
        t->count++;
        *c = (struct topology_cluster){};
        memcpy(c->id, reply->cluster, sizeof(c->id));
    }
    if (reply->partner[0])
        memcpy(c->partner, reply->partner, sizeof(c->partner));
    c->endpoints |= UINT64_C(1) << endpoint;
    c->has_leader |= reply->leader[0] != '\0';
    return c;
}

void topology_add_foreign(struct topology *t, const char *urls)
{
    for (size_t len; *urls; urls += len + (urls[len] == ',')) {
        len = strcspn(urls, ",");
        for (size_t i = 0; i < client_endpoint_count(t->endpoints); i++)
            if (slice_compare(slice_of(urls, len), slice_str(client_endpoint(t->endpoints, i))) ==
                0)
                t->foreign |= UINT64_C(1) << i;
    }
}

void topology_add_map(struct topology *t, struct topology_cluster *c, const struct shard_map *map)
{
    char id[HEX128_BYTES];
    if (map->revision == 0)
        return;
    c->is_shard = true;
    c->store = map->store;
    for (uint32_t i = 0; i < map->cluster_count; i++) {
        if (strcmp(hex128(map->clusters[i].id, id), c->id) != 0)
            topology_add_foreign(t, map->clusters[i].urls);
        for (size_t k = 0; k < t->count; k++)
            if (strcmp(id, t->clusters[k].id) == 0)
                c->named |= UINT64_C(1) << k;
    }
}

/* It is enough that one cluster names the other, because either may have forgotten its partner
 * after a stop of the mirror or a promotion. */
bool topology_are_partners(const struct topology_cluster *a, const struct topology_cluster *b)
{
    return strcmp(a->partner, b->id) == 0 || strcmp(b->partner, a->id) == 0;
}

/* Returns whether two clusters are the sites of a mirror, or shards of one store. A shard whose map
 * is not known, or that has deleted it, is still named by the maps of the others. */
static bool are_related(const struct topology *t, const struct topology_cluster *a,
                        const struct topology_cluster *b)
{
    const uint64_t both = bit_of(t, a) | bit_of(t, b);
    for (const struct topology_cluster *c = t->clusters; c < t->clusters + t->count; c++)
        if (((c->named | bit_of(t, c)) & both) == both)
            return true;
    return topology_are_partners(a, b) ||
           (a->is_shard && b->is_shard && digest_equal(a->store, b->store));
}

const struct topology_cluster *topology_preferred(const struct topology *t)
{
    const struct topology_cluster *best = nullptr;
    for (const struct topology_cluster *c = t->clusters; c < t->clusters + t->count; c++)
        if (!best ||
            (c->has_leader != best->has_leader ? c->has_leader : c->members > best->members))
            best = c;
    return best;
}

static bool is_in_scope(const struct topology *t, enum topology_scope scope,
                        const struct topology_cluster *preferred, const struct topology_cluster *c)
{
    switch (scope) {
    case SCOPE_ANY: return true;
    case SCOPE_REPORT: return !c->has_leader || are_related(t, preferred, c);
    case SCOPE_STORE: return are_related(t, preferred, c);
    case SCOPE_CLUSTER: break;
    }
    return false;
}

static const char *first_url(const struct topology *t, const struct topology_cluster *c)
{
    return client_endpoint(t->endpoints, (size_t)__builtin_ctzll(c->endpoints));
}

int topology_check(const struct topology *t, enum topology_scope scope, struct err *err)
{
    const struct topology_cluster *preferred = topology_preferred(t);
    for (const struct topology_cluster *c = t->clusters; c < t->clusters + t->count; c++)
        if (c != preferred && !is_in_scope(t, scope, preferred, c))
            return err_set(
                err, ERR_USAGE,
                "the endpoints lead to different clusters: %s is in %s, and %s in %s; "
                "%sgive only the endpoints of the one that you mean",
                first_url(t, preferred), preferred->id, first_url(t, c), c->id,
                are_related(t, preferred, c) ? "this concerns a single site or shard, so " : "");
    return 0;
}

bool topology_may_hide_cluster(const struct topology *t, uint64_t silent)
{
    return (silent & t->foreign) != 0 ||
           __builtin_popcountll(silent) > (__builtin_popcountll(t->answered) > 1 ? 1 : 0);
}

bool topology_may_hide_intended(const struct topology *t, uint64_t silent)
{
    return (silent & 1) != 0 && __builtin_popcountll(silent) >= __builtin_popcountll(t->answered);
}

void topology_urls(const struct topology *t, const struct topology_cluster *c, struct buf *out)
{
    const char *comma = "";
    for (uint64_t rest = c->endpoints; rest != 0; rest &= rest - 1, comma = ",")
        buf_printf(out, "%s%s", comma,
                   client_endpoint(t->endpoints, (size_t)__builtin_ctzll(rest)));
}
