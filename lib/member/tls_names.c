/*
 * Tells the TLS layer by which names a member's certificate is recognized. The first row that matches decides:
 *
 *     the certificate has                                        its holder
 *     the host of this node, a member or a reported member       is a member
 *     a host of the partner or a shard, unless names are listed  is a member
 *     the host of a node that this one visits                    may be connected to
 *     the host of a removed member                               is refused, also as a client and as a server
 *     a name in --tls-member-names                               is a member
 *     a host in --cluster or --join                              is a member until this node is one or knows a leader,
 *                                                                and may be connected to afterwards
 *
 * A --tls-member-names that lacks this node's own host is no list of hosts. It tells apart clusters that share their
 * machines, and so no host counts beside it.
 *
 * The log has no record of removed hosts, because earlier releases could not read one. Each member notes the removals
 * that it sees, keeps them in a file, and passes them on in its hellos.
 */
#include "lib/member/tls_names.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/mem.h"
#include "lib/member/host_list.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"
#include "lib/net/tls/tls.h"
#include "lib/net/url.h"

struct tls_names {
    struct host_list committed; /* the members of the configuration at `committed_index` */
    struct host_list reported, visited, removed;
    raft_index committed_index;
    bool recalled;                        /* the file has been read */
    bool has_had_leader;                  /* see is_settled */
    char partner_urls[MIRROR_URLS_BYTES]; /* see member_partner */
    char *shard_urls; /* see member_shards; separated by commas, and may be NULL */
    bool names_due;   /* a member was found at another address */
    struct members_file *file;
    char removed_text[HOST_LIST_BYTES], members_text[HOST_LIST_BYTES];
};

/* ---- the rules ---- */

/* The most rules: for this node, its options, the four lists of hosts, two addresses of each
 * member, and the members of other clusters. */
enum {
    RULES_MAX = 1 + MEMBER_JOIN_MAX + MEMBER_NAMES_MAX + 4 * HOST_LIST_MAX +
                (4 + SHARD_CLUSTERS_MAX) * RAFT_MEMBERS_MAX
};

struct rules {
    char text[RULES_MAX][LIMIT_URL_BYTES + 1];
    struct tls_name list[RULES_MAX];
    size_t count;
};

static bool has_rule(const struct rules *r, const char *name)
{
    for (size_t i = 0; i < r->count; i++)
        if (strcmp(r->list[i].name, name) == 0)
            return true;
    return false;
}

static void add_name(struct rules *r, const char *name, enum tls_name_use use)
{
    if (r->count == RULES_MAX)
        return;
    snprintf(r->text[r->count], sizeof(r->text[0]), "%s", name);
    r->list[r->count] = (struct tls_name){r->text[r->count], use};
    r->count++;
}

static void add_url(struct rules *r, const char *url, enum tls_name_use use)
{
    char host[LIMIT_URL_BYTES + 1];
    if (url_host(url, host) && host[0] != '*' && (use != TLS_NAME_MEMBER || !has_rule(r, host)))
        add_name(r, host, use);
}

static void add_urls(struct rules *r, const char *urls)
{
    char *copy = mem_strdup(urls);
    for (char *rest = copy; urls[0] && rest;)
        add_url(r, strsep(&rest, ","), TLS_NAME_MEMBER);
    mem_free(copy);
}

static void add_other_clusters(struct rules *r, const struct member *me)
{
    add_urls(r, me->names->partner_urls);
    add_urls(r, me->names->shard_urls ? me->names->shard_urls : "");
}

/* Adds the hosts in `l` as members' hosts, except those of removed members, because the list may be
 * older than a removal. */
static void add_unless_removed(struct rules *r, const struct host_list *l,
                               const struct tls_names *n)
{
    for (const struct host_item *item = l->items; item < l->items + l->count; item++)
        if (!host_list_has_id(&n->removed, item->id))
            add_name(r, item->host, TLS_NAME_MEMBER);
}

static void add_members(struct rules *r, const struct member *me, const struct membership *m)
{
    add_url(r, me->options.advertise, TLS_NAME_MEMBER);
    for (uint32_t i = 0; m && i < m->configuration.count; i++) {
        const struct member_address *current = member_address_of(me, m->addresses[i].id);
        add_url(r, m->addresses[i].url, TLS_NAME_MEMBER);
        if (current)
            add_url(r, current->url, TLS_NAME_MEMBER);
    }
    add_unless_removed(r, &me->names->committed, me->names);
    add_unless_removed(r, &me->names->reported, me->names);
}

static void add_visited(struct rules *r, const struct tls_names *n)
{
    for (uint32_t i = 0; i < n->visited.count; i++)
        add_name(r, n->visited.items[i].host, TLS_NAME_SERVER);
}

static bool covers(const char *name, const char *host)
{
    if (name[0] == '*') {
        name++;
        host += strcspn(host, ".");
    }
    const size_t len = url_name_bytes(name, strlen(name));
    return len == url_name_bytes(host, strlen(host)) && strncasecmp(name, host, len) == 0;
}

static bool hosts_count(const struct member_options *o)
{
    char host[LIMIT_URL_BYTES + 1];
    bool covered = o->member_name_count == 0;
    for (uint32_t i = 0; i < o->member_name_count; i++)
        covered |= url_host(o->advertise, host) && covers(o->member_names[i], host);
    return covered;
}

/* Adds the rules that refuse the hosts of removed members, except hosts that are in use. The
 * machine of a removed member may be in use again, even where its host is not what identifies
 * it. */
static void add_removed(struct rules *r, const struct member *me, const struct membership *m)
{
    const struct host_list *removed = &me->names->removed;
    struct rules *used = mem_zalloc(sizeof(*used));
    add_members(used, me, m);
    add_other_clusters(used, me);
    if (!hosts_count(&me->options))
        add_visited(used, me->names);
    for (uint32_t i = 0; i < removed->count; i++)
        if (!has_rule(used, removed->items[i].host))
            add_name(r, removed->items[i].host, TLS_NAME_REMOVED);
    mem_free(used);
}

/* Adds the hosts of --cluster and --join. They have a member's rights only until this node is a
 * member or knows a leader, because the options may name a host that a member has left. They may
 * still be called, because a member learns the present hosts from them. */
static void add_seeds(struct rules *r, const struct member *me, const struct membership *m)
{
    const struct member_options *o = &me->options;
    const bool belongs =
        me->names->has_had_leader || (m && raft_configuration_find(&m->configuration, me->id));
    const enum tls_name_use use = belongs ? TLS_NAME_SERVER : TLS_NAME_MEMBER;
    for (uint32_t i = 0; i < o->cluster_count; i++)
        add_url(r, o->cluster[i].url, use);
    for (uint32_t i = 0; i < o->join_count; i++)
        add_url(r, o->join[i], use);
}

static void install(const struct member *me, const struct membership *m)
{
    const struct member_options *o = &me->options;
    if (!o->tls)
        return;
    struct rules *r = mem_zalloc(sizeof(*r));
    if (o->member_name_count == 0)
        add_other_clusters(r, me);
    if (hosts_count(o)) {
        add_members(r, me, m);
        add_visited(r, me->names);
    }
    add_removed(r, me, m);
    for (uint32_t i = 0; i < o->member_name_count; i++)
        add_name(r, o->member_names[i], TLS_NAME_MEMBER);
    if (hosts_count(o))
        add_seeds(r, me, m);
    tls_member_names(o->tls, r->list, r->count, o->member_name_count > 0);
    mem_free(r);
}

static void refresh(const struct member *me)
{
    install(me, member_has_replica(me) ? replica_membership(me->replica) : nullptr);
}

/* ---- removed members ---- */

static void store_removed(struct member *me, bool succeeded)
{
    if (succeeded && member_has_replica(me))
        members_file_write(me->names->file, me->names->removed_text);
}

/* Prunes the list of removed hosts, and stores it. A host that a member uses again is forgotten, so
 * that a newcomer is not taught to refuse its leader. */
static void settle_removed(struct member *me)
{
    struct tls_names *n = me->names;
    for (uint32_t i = n->removed.count; i > 0; i--) {
        const struct host_item *item = &n->removed.items[i - 1];
        if (host_list_has_host(&n->committed, item->host) &&
            !host_list_has_id(&n->committed, item->id))
            host_list_remove(&n->removed, i - 1);
    }
    host_list_encode(&n->removed, n->removed_text);
    store_removed(me, true);
}

/* Adds the removed hosts that another member has named in a hello. A full list takes nothing from
 * others, or the members would pass their oldest items around for ever. */
void tls_names_removed_told(struct member *me, const char *text)
{
    struct tls_names *n = me->names;
    struct host_list told;
    if (!me->options.tls || !text || strcmp(text, n->removed_text) == 0)
        return;
    host_list_decode(text, &told);
    for (uint32_t i = 0; i < told.count && n->removed.count < HOST_LIST_MAX; i++)
        if (!host_list_has_id(&n->removed, told.items[i].id))
            host_list_add(&n->removed, &told.items[i]);
    settle_removed(me);
    refresh(me);
}

const char *tls_names_removed_text(const struct member *me)
{
    return me->names->removed.count > 0 ? me->names->removed_text : nullptr;
}

/* Takes over a committed configuration, and notes the hosts of the members that it removes. A
 * newcomer skips the removals before its addition, because the log that follows may add those hosts
 * again. */
static void follow_commit(struct member *me, const struct raft_configuration *c)
{
    struct tls_names *n = me->names;
    const bool was_member = host_list_has_id(&n->committed, me->id);
    for (uint32_t i = 0; was_member && i < n->committed.count; i++) {
        const struct host_item *item = &n->committed.items[i];
        if (!raft_configuration_find(c, item->id) && !host_list_has_id(&n->removed, item->id))
            host_list_add(&n->removed, item);
    }
    n->committed_index = c->index;
    n->committed.count = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct member_address *a = replica_address(me->replica, c->members[i].id);
        if (a)
            host_list_add_url(&n->committed, a->id, a->url);
    }
    settle_removed(me);
}

/* ---- reported members ---- */

/* Returns whether this node's own log is enough to recognize its leader. */
static bool is_settled(const struct member *me)
{
    const struct raft *raft = member_has_replica(me) ? replica_raft(me->replica) : nullptr;
    return raft && raft_configuration_find(raft_configuration_latest(raft), raft_leader(raft)) &&
           raft_configuration_find(raft_configuration_latest(raft), me->id);
}

/* Accepts the hosts that another node has named as members' hosts, unless this node is settled. A
 * member that was away would otherwise refuse a leader that has joined in the meantime, and so
 * never receive the entry that names it. So would a node that is new or has lost its data. */
static void report(struct member *me, const struct host_list *list)
{
    struct host_list *reported = &me->names->reported;
    bool news = false;
    if (is_settled(me))
        return;
    for (const struct host_item *item = list->items; item < list->items + list->count; item++) {
        if (host_list_has_id(reported, item->id) && host_list_has_host(reported, item->host))
            continue;
        host_list_add(reported, item);
        news = true;
    }
    if (news)
        refresh(me);
}

static void list_addresses(const struct member_address *all, uint32_t count, struct host_list *out)
{
    out->count = 0;
    for (uint32_t i = 0; i < count; i++)
        host_list_add_url(out, all[i].id, all[i].url);
}

void tls_names_heard(struct member *me, const struct hello *h)
{
    struct host_list list;
    list_addresses(h->list, h->count, &list);
    report(me, &list);
}

void tls_names_report(struct member *me, const struct member_address *a)
{
    struct host_list list;
    list_addresses(a, 1, &list);
    report(me, &list);
}

void tls_names_report_list(struct member *me, const char *text)
{
    struct host_list list;
    host_list_decode(text, &list);
    report(me, &list);
}

bool tls_names_any_reported(const struct member *me)
{
    return me->names->reported.count > 0;
}

const char *tls_names_members_text(struct member *me)
{
    struct member_address all[RAFT_MEMBERS_MAX];
    struct host_list list;
    list_addresses(all, addresses_list(me, all), &list);
    return host_list_encode(&list, me->names->members_text);
}

/* ---- visits ---- */

void tls_names_visit(struct member *me, const char *url)
{
    host_list_add_url(&me->names->visited, 0, url);
    refresh(me);
}

void tls_names_end_visit(struct member *me, const char *url)
{
    struct host_list *visited = &me->names->visited;
    char host[LIMIT_URL_BYTES + 1];
    for (uint32_t i = 0; i < visited->count; i++) {
        if (url_host(url, host) && strcmp(visited->items[i].host, host) == 0) {
            host_list_remove(visited, i);
            refresh(me);
            return;
        }
    }
}

/* ---- other clusters ---- */

void member_partner(struct member *me, struct digest cluster, const char *urls)
{
    snprintf(me->names->partner_urls, sizeof(me->names->partner_urls), "%s", urls);
    me->site.partner[0] = '\0';
    if (urls[0])
        hex128(cluster, me->site.partner);
    if (member_has_replica(me))
        refresh(me);
}

void member_shards(struct member *me, const struct shard_map *map)
{
    struct buf urls;
    size_t len;
    buf_init(&urls, (size_t)SHARD_CLUSTERS_MAX * SHARD_URLS_BYTES);
    for (uint32_t i = 0; i < map->cluster_count && !map->detached; i++)
        if (!digest_equal(map->clusters[i].id, map->self))
            buf_printf(&urls, "%s%s", urls.len > 0 ? "," : "", map->clusters[i].urls);
    mem_free(me->names->shard_urls);
    me->names->shard_urls = (char *)buf_take(&urls, &len);
    if (member_has_replica(me))
        refresh(me);
}

/* ---- life cycle ---- */

void tls_names_update(struct member *me, const struct membership *m)
{
    struct tls_names *n = me->names;
    if (me->options.tls && !n->recalled) {
        n->recalled = true;
        host_list_decode(members_file_read(n->file), &n->removed);
        host_list_encode(&n->removed, n->removed_text);
    }
    install(me, m);
}

void tls_names_iterate(struct member *me)
{
    struct tls_names *n = me->names;
    if (!me->options.tls)
        return;
    const struct raft_configuration *c = raft_configuration_committed(replica_raft(me->replica));
    if (c->index != n->committed_index) {
        follow_commit(me, c);
        n->names_due = true;
    }
    if ((n->reported.count > 0 || !n->has_had_leader) && is_settled(me)) {
        n->reported.count = 0;
        n->has_had_leader = n->names_due = true;
    }
    if (n->names_due)
        refresh(me);
    n->names_due = false;
}

struct tls_names *tls_names_new(struct member *me)
{
    struct tls_names *n = mem_zalloc(sizeof(*n));
    n->file = members_file_new(me, "raftkv.removed", store_removed);
    return n;
}

void tls_names_close(struct member *me)
{
    members_file_close(me->names->file);
}

void tls_names_moved(struct member *me)
{
    me->names->names_due = true;
}

void tls_names_free(struct tls_names *n)
{
    members_file_free(n->file);
    mem_free(n->shard_urls);
    mem_free(n);
}
