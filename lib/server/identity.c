/* The facts about a node that front ends show: its identity and its condition. */
#include "lib/base/hash.h"
#include "lib/member/joining.h"
#include "lib/member/peer_urls.h"
#include "lib/server/server_internal.h"

void server_identity(struct server *s, struct server_identity *out)
{
    const struct replica *replica = member_replica(s->member);
    *out = (struct server_identity){.member = member_id(s->member)};
    if (!replica)
        return;
    hex64_parse(s->site->cluster, HEX64_BYTES - 1, &out->cluster);
    out->term = raft_term_current(replica_raft(replica));
    out->removed = replica_removed(replica);
    out->has_leader = raft_leader(replica_raft(replica)) != 0 && !out->removed;
}

bool server_serves(struct server *s)
{
    return member_serves(s->member);
}

bool server_reads_hang(const struct server *s)
{
    return watchdog_reads_hang(s);
}

void server_describe(struct server *s, struct api_node *out)
{
    member_describe(s->member, 0, out);
}

bool server_replaces_etcd(const struct server *s)
{
    return member_options(s->member)->etcd != nullptr;
}

const char *server_peer_urls(const struct server *s, const char *logged)
{
    return peer_urls_of(s->member, logged);
}

void server_set_peer_urls(struct server *s, const char *urls, uint64_t version)
{
    peer_urls_set(s->member, urls, version);
}

bool server_users_unknown(const struct server *s)
{
    return dropin_closed(s->member) || joining_lacks_users(s->member);
}
