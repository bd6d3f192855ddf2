/* The status of the cluster and of this node, as this member knows them. */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/version.h"
#include "lib/member/copies.h"
#include "lib/member/etcd_urls.h"
#include "lib/member/listed_nodes.h"
#include "lib/member/member_internal.h"

const char *member_role(const struct raft_configuration *c, const struct raft_member *m)
{
    if (!c->joint)
        return m->flags & RAFT_VOTER ? "voter" : "learner";
    switch (m->flags & (RAFT_VOTER | RAFT_VOTER_OLD)) {
    case RAFT_VOTER | RAFT_VOTER_OLD: return "voter";
    case RAFT_VOTER: return "incoming";
    case RAFT_VOTER_OLD: return "outgoing";
    default: return "learner";
    }
}

static void describe_joint(const struct raft_configuration *c, struct api_change *out)
{
    raft_id in = 0, gone = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        switch (c->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)) {
        case RAFT_VOTER: in = c->members[i].id; break;
        case RAFT_VOTER_OLD: gone = c->members[i].id; break;
        default: break;
        }
    }
    out->kind = in && gone ? "replace" : in ? "promote" : "remove";
    out->id = in ? in : gone;
}

/* A new configuration with the same members only records a new address, which is not reported as
 * a pending change. */
static bool same_members(const struct raft_configuration *a, const struct raft_configuration *b)
{
    return a->count == b->count && a->joint == b->joint &&
           memcmp(a->members, b->members, a->count * sizeof(a->members[0])) == 0;
}

static void describe_change(const struct raft *raft, struct api_change *out)
{
    const struct raft_configuration *latest = raft_configuration_latest(raft);
    const struct raft_configuration *committed = raft_configuration_committed(raft);
    memset(out, 0, sizeof(*out));
    if (latest->joint) {
        describe_joint(latest, out);
        out->phase = "joint";
        return;
    }
    if (latest->index > committed->index && !same_members(latest, committed)) {
        if (committed->joint)
            describe_joint(committed, out);
        else
            out->kind = latest->count > committed->count ? "add" : "remove";
        out->phase = "final";
        return;
    }
    for (uint32_t i = 0; i < latest->count; i++) {
        const struct raft_member *m = &latest->members[i];
        if (!(m->flags & RAFT_VOTER) && (m->flags & RAFT_AUTO_PROMOTE)) {
            out->kind = m->replaces ? "replace" : "add";
            out->phase = "catching_up";
            out->id = m->id;
        }
    }
}

static void member_seen(const struct member *me, const struct raft_progress_view *views,
                        uint32_t view_count, uint64_t now_us, struct api_member *out)
{
    const struct raft *raft = replica_raft(me->replica);
    raft_id leader = raft_leader(raft);
    out->last_contact_ms = -1;
    out->state = "unknown";
    if (out->id == me->id) {
        out->state = raft_state_name(raft_state(raft));
        out->match = raft_durable_index(raft);
        out->last_contact_ms = 0;
        out->reachable = true;
        return;
    }
    if (out->id == leader) {
        uint64_t contact_us = raft_leader_contact_us(raft);
        out->state = "leader";
        if (contact_us > 0)
            out->last_contact_ms = (int64_t)((now_us - contact_us) / 1000);
        out->reachable = true;
        return;
    }
    out->reachable =
        /* A follower uses what the leader has reported. */
        view_count == 0 && leader != 0 && availability_answers(me, out->id);
    for (uint32_t i = 0; i < view_count; i++) {
        const struct raft_progress_view *v = &views[i];
        if (v->id != out->id)
            continue;
        out->match = v->match;
        if (v->last_contact_us > 0) {
            uint64_t ago_us = now_us > v->last_contact_us ? now_us - v->last_contact_us : 0;
            out->last_contact_ms = (int64_t)(ago_us / 1000);
            out->reachable = ago_us < me->options.election_timeout_ms * 1000;
            out->state = out->reachable ? "follower" : "unknown";
        }
    }
}

void member_status(const struct member *me, struct api_status *s)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t view_count;
    uint64_t now_us = clock_now_us();
    memset(s, 0, sizeof(*s));
    if (!member_has_replica(me))
        return;
    const struct raft *raft = replica_raft(me->replica);
    const struct membership *m = replica_membership(me->replica);
    view_count = raft_progress(raft, views);
    s->has_cluster = true;
    s->cluster = me->cluster_id;
    snprintf(s->leader, sizeof(s->leader), "%s", member_name_of(me, raft_leader(raft)));
    s->term = raft_term_current(raft);
    s->commit = raft_commit_index(raft);
    s->applied = member_state(me) == MEMBER_STATELESS ? 0 : replica_applied_index(me->replica);
    s->format = state_format(replica_header(me->replica));
    snprintf(s->preferred_zone, sizeof(s->preferred_zone), "%s",
             replica_preferred_zone(me->replica));
    s->configuration_index = m->configuration.index;
    s->member_count = m->configuration.count;
    for (uint32_t i = 0; i < s->member_count; i++) {
        struct api_member *out = &s->members[i];
        out->id = m->addresses[i].id;
        out->auto_promote = m->configuration.members[i].flags & RAFT_AUTO_PROMOTE;
        out->unclaimed = membership_unclaimed(&m->addresses[i]);
        snprintf(out->name, sizeof(out->name), "%s", m->addresses[i].name);
        snprintf(out->url, sizeof(out->url), "%s",
                 (me->dropin ? &m->addresses[i] : member_address_of(me, out->id))->url);
        snprintf(out->zone, sizeof(out->zone), "%s", replica_zone_of(me->replica, out->id));
        out->role = member_role(&m->configuration, &m->configuration.members[i]);
        member_seen(me, views, view_count, now_us, out);
    }
    s->fault_tolerance = availability_judge(me, false).fault_tolerance;
    describe_change(raft, &s->change);
}

void member_report_status(struct member *me, struct api_call *call)
{
    struct api_status status;
    member_status(me, &status);
    for (struct api_member *m = status.members; m < status.members + status.member_count; m++) {
        if (me->dropin && url_valid(m->url, nullptr))
            memcpy(m->peer_url, m->url, sizeof(m->peer_url));
        etcd_urls_url_for_clients(me, m->id, m->url);
    }
    api_finish(call, &(struct api_response){.status = &status});
}

void member_report_leader(struct member *me, struct api_call *call)
{
    const struct member_address *address = member_leader(me);
    if (member_has_replica(me) && replica_removed(me->replica)) {
        api_refuse(call, ERR_REMOVED, "this node was removed from the cluster");
    } else if (!address) {
        api_refuse(call, ERR_NO_LEADER, "no leader is known");
    } else {
        struct api_leader leader = {*address, raft_term_current(replica_raft(me->replica))};
        etcd_urls_url_for_clients(me, address->id, leader.address.url);
        api_finish(call, &(struct api_response){.leader = &leader});
    }
}

/* Reports the digest of the state at `index` if it is known. Otherwise the digest of the last
 * flush stays in `out`, and a flush is scheduled at `index` unless this node has applied beyond
 * it. A client that compares nodes then asks again. */
static void digest_wanted(struct member *me, raft_index index, struct api_node *out)
{
    struct machine_digest digest;
    if (machine_digest_at(me->machine, index, &digest)) {
        out->digest_index = index;
        out->digest = digest.rows;
        out->sessions_digest = digest.sessions;
    } else if (index >= out->applied) {
        machine_end_at(me->machine, index);
    }
}

/* This node knows its own condition. That of the others is what a leader has last reported, which
 * counts only while there is one. */
static void describe_members(const struct member *me, struct api_node *out)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    uint32_t voters = 0, with_space = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id id = c->members[i].id;
        enum peer_trouble what =
            out->leader_id != 0 ? peer_trouble_of(&availability_view(me)->troubles, id) : PEER_WELL;
        struct api_alarm alarm = {id, what == PEER_FULL, what == PEER_DIFFERS};
        if (id == me->id) {
            alarm.full = replica_space(me->replica) != PEER_SPACE;
            alarm.diverged = replica_diverged(me->replica);
            out->learner = !(c->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD));
        }
        voters += (c->members[i].flags & RAFT_VOTER) != 0;
        with_space += (c->members[i].flags & RAFT_VOTER) && !alarm.full;
        alarm.full |= replica_header(me->replica)->over_quota &&
                      id == (out->leader_id ? out->leader_id : me->id);
        if (alarm.full || alarm.diverged)
            out->alarms[out->alarm_count++] = alarm;
    }
    out->lacks_space = replica_space(me->replica) != PEER_SPACE ||
                       replica_header(me->replica)->over_quota ||
                       (voters > 0 && with_space <= voters / 2);
}

/* etcd's alerts divide the size by the quota, and take its unused part for what a defragmentation would return. */
static void describe_db(const struct member *me, const struct machine_stats *m,
                        struct api_node *out)
{
    uint64_t quota = me->options.etcd ? me->options.etcd->quota_bytes : 0;
    uint64_t unused = m->kv_free_bytes < m->kv_bytes ? m->kv_free_bytes : 0;
    out->db_bytes_in_use = m->kv_bytes - unused;
    if (quota > 0 && m->data.known) /* clients divide by the size */
        out->db_bytes_in_use = m->data.bytes > 0 ? m->data.bytes : 1;
    out->db_bytes = out->db_bytes_in_use + unused;
    out->db_quota_bytes = quota > 0 ? quota : m->kv_bytes + out->disk_free;
}

void member_describe(struct member *me, raft_index digest_at, struct api_node *described)
{
    struct machine_stats machine;
    struct disk_stats disk;
    struct api_node out = {.id = me->id, .version = RAFTKV_VERSION, .state = "forming"};
    machine_stats(me->machine, &machine);
    disk_stats(me->disk, &disk);
    snprintf(out.name, sizeof(out.name), "%s", me->options.name);
    out.election_timeout_ms = me->options.election_timeout_ms;
    out.uptime_ms = (clock_now_us() - me->started_us) / 1000;
    if (member_has_replica(me)) {
        const struct raft *raft = replica_raft(me->replica);
        out.state = replica_removed(me->replica) ? "removed" : raft_state_name(raft_state(raft));
        snprintf(out.leader, sizeof(out.leader), "%s", member_name_of(me, raft_leader(raft)));
        out.term = raft_term_current(raft);
        out.last = raft_last_index(raft);
        out.commit = raft_commit_index(raft);
        out.applied = member_state(me) == MEMBER_STATELESS ? 0 : replica_applied_index(me->replica);
        out.snapshot = raft_snapshot_index(raft);
        out.first = raft_first_index(raft);
        out.log_entries = out.last + 1 - out.first;
        out.leader_id = raft_leader(raft);
        out.diverged = replica_diverged(me->replica);
        describe_members(me, &out);
    }
    out.repairing = heal_refuses_clients(me);
    out.damaged = heal_state_is_damaged(me);
    out.digest_index = machine.flushed;
    out.digest = machine.digest.rows;
    out.sessions_digest = machine.digest.sessions;
    if (digest_at > 0 && member_has_replica(me))
        digest_wanted(me, digest_at, &out);
    out.log_bytes = disk.log.file_bytes;
    out.kv_bytes = machine.kv_bytes;
    out.wal_bytes = disk.log.wal_bytes + machine.wal_bytes;
    out.disk_free = space_figures(me).disk_free == UINT64_MAX ? 0 : space_figures(me).disk_free;
    out.keys = machine.keys;
    describe_db(me, &machine, &out);
    *described = out;
}

const struct member_stats *member_stats(struct member *me)
{
    const struct raft_configuration *c =
        member_has_replica(me) ? raft_configuration_latest(replica_raft(me->replica)) : nullptr;
    struct member_stats *s = &me->stats;
    s->peer_bytes_sent = peer_transport_bytes_sent(me->transport);
    s->snapshot_bytes = snapshots_bytes(me);
    s->faults_active = faults_count(me->faults);
    s->disk_free = space_figures(me).least_free;
    heal_stats(me, s);
    s->identity_conflicts = copies_describe(me, nullptr) + listed_nodes_describe(me, nullptr) +
                            (copies_table(me)->own.code != 0);
    s->voters = s->voters_up = 0;
    for (uint32_t i = 0; c && i < c->count; i++) {
        if (c->members[i].flags & RAFT_VOTER) {
            s->voters++;
            if (member_leader(me) && availability_counts(me, c->members[i].id) &&
                !health_trails(availability_view(me), c->members[i].id))
                s->voters_up++;
        }
    }
    s->fault_tolerance = availability_judge(me, false).fault_tolerance;
    return s;
}
