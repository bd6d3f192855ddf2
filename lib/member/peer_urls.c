/* See peer_urls.h. The groups of URLs travel in the answers to hellos, and each member keeps them in a file. */
#include "lib/member/peer_urls.h"

#include <string.h>

#include "lib/base/mem.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"
#include "lib/net/url_groups.h"

#define PEER_URLS_HEADER "RaftKV-Peer-URLs"
#define PEER_URLS_FILE   "raft.peers"

static_assert(URL_GROUPS_MAX > 2 * RAFT_MEMBERS_MAX, "the flags cannot displace a member's URLs");

struct peer_urls {
    struct url_groups groups;
    struct buf text; /* of the groups that are stored and passed on */
    struct members_file *file;
    bool closed;
};

/* Returns whether a group of URLs is listed. The groups of former members are left out, so that
 * they do not accumulate. */
static bool is_listed(const struct member *me, const struct url_group *group)
{
    const struct membership *m = member_has_replica(me) ? replica_membership(me->replica) : nullptr;
    for (uint32_t i = 0; m && i < m->configuration.count; i++)
        if (url_groups_find(&me->peer_urls->groups, m->addresses[i].url) == group)
            return true;
    return group->urls[0] && (!m || group->version > m->configuration.index);
}

static void publish(struct member *me)
{
    struct peer_urls *p = me->peer_urls;
    buf_release(&p->text);
    buf_init(&p->text, URL_GROUPS_TEXT_BYTES);
    for (const struct url_group *g = p->groups.list; g < p->groups.list + URL_GROUPS_MAX; g++)
        if (g->urls[0] && is_listed(me, g))
            url_groups_append(&p->text, g);
    if (!p->closed)
        members_file_write(p->file, p->text.len > 0 ? (const char *)p->text.data : "");
}

const char *peer_urls_of(const struct member *me, const char *logged)
{
    const struct url_group *g =
        me->peer_urls ? url_groups_find(&me->peer_urls->groups, logged) : nullptr;
    return g ? g->urls : logged;
}

/* A single URL needs a group only to supersede a longer list, which after a change another member may have. */
void peer_urls_set(struct member *me, const char *urls, uint64_t version)
{
    const struct url_group *known = url_groups_find(&me->peer_urls->groups, urls);
    struct url_group group = {.version = version};
    if (version == PEER_URLS_FROM_FILES && !known && !strchr(urls, ','))
        return;
    strncat(group.urls, urls, sizeof(group.urls) - 1);
    url_groups_put(&me->peer_urls->groups, &group);
    publish(me);
}

void peer_urls_hello_header(const struct member *me, struct reply *reply)
{
    if (me->peer_urls && me->peer_urls->text.len > 0)
        reply_header(reply, PEER_URLS_HEADER, (const char *)me->peer_urls->text.data);
}

void peer_urls_heard(struct member *me, const struct hello *h, const struct http_result *result)
{
    const char *text = me->peer_urls ? http_result_header(result, PEER_URLS_HEADER) : nullptr;
    if (!text || !h->has_cluster || !digest_equal(h->cluster, me->cluster_id))
        return;
    url_groups_merge(&me->peer_urls->groups, text);
    publish(me);
}

void peer_urls_poll(struct member *me)
{
    const struct membership *m = replica_membership(me->replica);
    char url[LIMIT_URL_BYTES + 1];
    if (!me->peer_urls)
        return;
    for (const struct member_address *a = m->addresses; a < m->addresses + m->configuration.count;
         a++) {
        const char *urls = peer_urls_of(me, a->url);
        bool several = strchr(urls, ',');
        while (several && url_group_next(&urls, url))
            if (url_valid(url, nullptr))
                discovery_offer(&me->discovery, a->id, url);
    }
    publish(me);
}

/* ---- life cycle ---- */

static void written(struct member *me, bool succeeded)
{
    if (succeeded) /* after a failure, the next poll tries again */
        publish(me);
}

void peer_urls_start(struct member *me)
{
    if (!me->options.etcd)
        return;
    struct peer_urls *p = me->peer_urls = mem_zalloc(sizeof(*p));
    p->file = members_file_new(me, PEER_URLS_FILE, written);
    if (me->stored.has_cluster)
        url_groups_merge(&p->groups, members_file_read(p->file));
    for (size_t i = 0; me->options.etcd->peer_urls && i < URL_GROUPS_MAX; i++)
        if (me->options.etcd->peer_urls->list[i].urls[0])
            url_groups_put(&p->groups, &me->options.etcd->peer_urls->list[i]);
    publish(me);
}

void peer_urls_close(struct member *me)
{
    if (!me->peer_urls)
        return;
    me->peer_urls->closed = true;
    members_file_close(me->peer_urls->file);
}

void peer_urls_free(struct member *me)
{
    if (!me->peer_urls)
        return;
    members_file_free(me->peer_urls->file);
    buf_release(&me->peer_urls->text);
    mem_free(me->peer_urls);
}
