/*
 * Keeps the reads at one node monotonic. A node can return a version to a client before it has
 * applied that version itself. This file remembers such versions, and while there are any, a
 * monotonic read must obtain a read index.
 *
 * The node may never reach such a version, because it may be another shard's, or unknown after a
 * restart. It is therefore also forgotten once a later read index has been applied.
 */
#include "lib/base/clock.h"
#include "lib/member/timings.h"
#include "lib/server/server_internal.h"

enum { REQUEST_PAUSE_US = 100000, STRANDED_TIMEOUTS = 4 };

static kv_version later(kv_version a, kv_version b)
{
    return a > b ? a : b;
}

void server_shows(struct server *s, kv_version version)
{
    s->shown.recent = later(s->shown.recent, version);
    if (version != SERVER_SHOWN_UNKNOWN)
        s->shown.highest = later(s->shown.highest, version);
}

/* A compaction or a change of rights takes no dense version, but later reads must obey it. */
void monotonic_reads_note(struct server *s, const struct apply_result *written)
{
    if (server_is_dense(s))
        s->shown.index = later(s->shown.index, written->index);
}

static bool is_ahead(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return later(s->shown.recent, s->shown.requested) > s->site->applied(s->site) ||
           (replica && s->shown.index > replica_applied_index(replica));
}

static bool seeks_leader_in_vain(const struct server *s)
{
    uint64_t wait_us = member_options(s->member)->election_timeout_ms * 1000 * STRANDED_TIMEOUTS;
    return !member_leader(s->member) && clock_now_us() > member_started_us(s->member) + wait_us;
}

/* It has found no leader since its start. Its data must be readable, as in etcd, when the majority is lost. */
static bool is_stranded(const struct server *s)
{
    return s->shown.round == 0 && seeks_leader_in_vain(s);
}

bool server_catches_up(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return replica && !member_has_caught_up(s->member) && !seeks_leader_in_vain(s) &&
           replica_space(replica) == PEER_SPACE && !replica_refuses_clients(replica) &&
           !replica_removed(replica);
}

bool monotonic_reads_need_index(const struct server *s)
{
    return is_ahead(s) && !is_stranded(s);
}

kv_version server_present(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    bool own = replica && replica_header(replica)->shard_revision == 0 &&
               replica_header(replica)->frozen_version == 0;
    return later(own ? s->shown.highest : 0, s->site->applied(s->site));
}

void monotonic_reads_iterate(struct server *s, uint64_t now_us)
{
    struct shown *h = &s->shown;
    if (watches_read_index_applied(s->watches, h->round))
        h->requested = 0;
    if (!is_ahead(s))
        h->request_us = now_us + REQUEST_PAUSE_US;
    if (now_us < h->request_us || !member_leader(s->member))
        return;
    uint64_t round = watches_request_read_index(s->watches);
    h->request_us = now_us + REQUEST_PAUSE_US;
    if (h->requested == 0) {
        h->requested = h->recent;
        h->recent = 0;
        h->round = round;
    }
}
