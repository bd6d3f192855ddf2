/* Tells the TLS layer by which names a member's certificate is recognised. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/member/member_internal.h"
#include "lib/net/tls/tls.h"

/* This node, --join, --cluster, two addresses of each member, the reported members, the partner's members, and those of
 * other shards. */
enum {
    NAMES_MAX = 1 + MEMBER_JOIN_MAX + 5 * RAFT_MEMBERS_MAX + SHARD_CLUSTERS_MAX * RAFT_MEMBERS_MAX
};

struct hosts {
    char text[NAMES_MAX][LIMIT_URL_BYTES + 1];
    const char *list[NAMES_MAX];
    size_t count;
};

static void add_host(struct hosts *h, const char *url)
{
    char *host = h->text[h->count];
    if (!url_host(url, host) || host[0] == '*')
        return;
    for (size_t i = 0; i < h->count; i++)
        if (strcmp(h->list[i], host) == 0)
            return;
    h->list[h->count++] = host;
}

static void add_hosts(struct hosts *h, const char *urls)
{
    char *copy = mem_strdup(urls);
    for (char *rest = copy; urls[0] && rest;)
        add_host(h, strsep(&rest, ","));
    mem_free(copy);
}

static bool leader_is_listed(const struct member *me)
{
    const struct raft *raft = replica_raft(me->replica);
    return raft_configuration_find(raft_configuration_latest(raft), raft_leader(raft)) != nullptr;
}

void tls_names_update(struct member *me, const struct membership *m)
{
    const struct member_options *o = &me->options;
    if (!o->tls)
        return;
    if (o->member_name_count > 0) {
        tls_member_names(o->tls, o->member_names, o->member_name_count, true);
        return;
    }
    struct hosts *h = mem_alloc(sizeof(*h));
    h->count = 0;
    add_host(h, o->advertise);
    for (uint32_t i = 0; i < o->cluster_count; i++)
        add_host(h, o->cluster[i].url);
    for (uint32_t i = 0; i < o->join_count; i++)
        add_host(h, o->join[i]);
    for (uint32_t i = 0; m && i < m->configuration.count; i++) {
        const struct member_address *current = member_address_of(me, m->addresses[i].id);
        add_host(h, m->addresses[i].url);
        if (current)
            add_host(h, current->url);
    }
    for (uint32_t i = 0; i < me->reported_count; i++)
        add_host(h, me->reported_members[i].url);
    add_hosts(h, me->partner_urls);
    add_hosts(h, me->shard_urls ? me->shard_urls : "");
    tls_member_names(o->tls, h->list, h->count, false);
    mem_free(h);
}

void member_partner(struct member *me, struct digest cluster, const char *urls)
{
    snprintf(me->partner_urls, sizeof(me->partner_urls), "%s", urls);
    me->site.partner[0] = '\0';
    if (urls[0])
        hex128(cluster, me->site.partner);
    if (me->replica)
        tls_names_update(me, replica_membership(me->replica));
}

void member_shards(struct member *me, const struct shard_map *map)
{
    struct buf urls;
    size_t len;
    buf_init(&urls, (size_t)SHARD_CLUSTERS_MAX * SHARD_URLS_BYTES);
    for (uint32_t i = 0; i < map->cluster_count && !map->detached; i++)
        if (!digest_equal(map->clusters[i].id, map->self))
            buf_printf(&urls, "%s%s", urls.len > 0 ? "," : "", map->clusters[i].urls);
    mem_free(me->shard_urls);
    me->shard_urls = (char *)buf_take(&urls, &len);
    if (me->replica)
        tls_names_update(me, replica_membership(me->replica));
}

/* A member that was away would otherwise refuse a leader that has joined in the meantime, and so
 * never receive the entry that names it. So would a node that has lost its data. */
void tls_names_heard(struct member *me, const struct hello *h)
{
    const struct membership *m = me->replica ? replica_membership(me->replica) : nullptr;
    if (m && leader_is_listed(me))
        return;
    uint32_t before = me->reported_count;
    for (uint32_t i = 0; i < h->count; i++) {
        bool known = m && membership_by_id(m, h->list[i].id) != nullptr;
        for (uint32_t k = 0; k < me->reported_count; k++)
            known |= me->reported_members[k].id == h->list[i].id;
        if (!known && me->reported_count < RAFT_MEMBERS_MAX)
            me->reported_members[me->reported_count++] = h->list[i];
    }
    if (me->reported_count > before)
        tls_names_update(me, m);
}

void tls_names_poll(struct member *me)
{
    if (!me->replica)
        return;
    if (me->reported_count > 0 && leader_is_listed(me)) {
        me->reported_count = 0;
        me->names_due = true;
    }
    if (me->names_due)
        tls_names_update(me, replica_membership(me->replica));
    me->names_due = false;
}
