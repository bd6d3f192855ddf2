/*
 * Implements struct replica_io with the disk thread, the state machine thread and the peer
 * transport, and passes their results back to the replica.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/joining.h"
#include "lib/member/log_reads.h"
#include "lib/member/member_internal.h"
#include "lib/member/timings.h"
#include "lib/replica/hand_over.h"

/* What has been logged already, so that it is not repeated. */
struct io_said {
    raft_index configuration;
    bool searching, diverged, removed;
};

struct io_said *member_io_said_new(void)
{
    return mem_zalloc(sizeof(struct io_said));
}

/* ---- requests from the replica ---- */

static void written(struct work *w)
{
    struct disk_write *dw = (struct disk_write *)w;
    struct member *me = dw->owner;
    uint64_t persist = dw->persist;
    hist_record(&me->stats.persist, dw->batch_us);
    mem_free(dw);
    if (member_has_replica(me))
        replica_persisted(me->replica, persist, clock_now_us());
}

static void io_persist(void *self, struct replica_write *w)
{
    struct member *me = self;
    struct disk_write *dw = mem_zalloc(sizeof(*dw));
    dw->work.kind = DISK_WRITE;
    dw->work.done = written;
    dw->owner = me;
    dw->write = w;
    dw->persist = w->persist;
    worker_post(disk_worker(me->disk), &dw->work);
}

static void applied(struct work *w)
{
    struct machine_apply *a = (struct machine_apply *)w;
    struct member *me = a->owner;
    kv_version rights = auth_version(me->auth);
    hist_record(&me->stats.apply, a->took_us);
    if (auth_update(me->auth, slice_of(a->auth.data, a->auth.len)) || a->revoked.len > 0)
        me->clients.rights_changed(me->clients.self, &a->header,
                                   slice_of(a->revoked.data, a->revoked.len));
    /* After a crash, a node decides by the users in kv.db until it hears from a leader. */
    if (auth_version(me->auth) != rights && a->count > 0)
        machine_flush_soon(me->machine, a->results[a->count - 1].result.index);
    if (member_has_replica(me) && !replica_halted(me->replica)) {
        uint64_t now_us = clock_now_us();
        bool was_joining = joining_lacks_users(me);
        replica_write_buffer_size(me->replica, a->write_buffer_bytes, now_us);
        replica_header_changed(me->replica, &a->header);
        me->large_compaction = a->large_compaction;
        if (a->unreadable_compaction) /* a repair can leave out only what has been trimmed */
            replica_complete_compaction(me->replica);
        space_applied(me, a, now_us);
        replica_applied(me->replica, a->results, a->count, now_us);
        if (was_joining && !joining_lacks_users(me)) /* or a crash would make it joining again */
            machine_flush_soon(me->machine, replica_applied_index(me->replica));
        me->clients.applied(me->clients.self, a->results, a->count);
        if (a->damage)
            heal_state_unusable(me, EXTENT_HALTED, a->damage);
    }
}

static void io_apply(void *self, struct entry **entries, size_t count)
{
    struct member *me = self;
    me->clients.applying(me->clients.self, entries, count);
    machine_post_apply(me->machine, entries, count, me, applied);
}

static void io_read(void *self, struct replica_request *r)
{
    struct member *me = self;
    if (!log_reads_answered(me, r, nullptr))
        me->clients.read(me->clients.self, r);
}

static void io_answer(void *self, struct replica_request *r, const struct replica_answer *a)
{
    struct member *me = self;
    if (!upgrade_answered(me, r, a) && !zones_answered(me, r, a) && !dropin_answered(me, r, a) &&
        !log_reads_answered(me, r, a))
        me->clients.answer(me->clients.self, r, a);
}

static void log_was_read(struct work *w)
{
    struct disk_read *r = (struct disk_read *)w;
    struct member *me = r->owner;
    if (member_has_replica(me) &&
        r->code == ERR_CORRUPT) { /* the follower will get a snapshot instead */
        heal_log_damaged(me, r->damage, r->err.text);
        r->code = ERR_AGAIN;
    }
    if (member_has_replica(me)) {
        replica_log_read(me->replica, r->id, r->code, r->entries, r->count, clock_now_us());
    } else {
        for (size_t i = 0; i < r->count; i++)
            entry_unref(r->entries[i]);
        mem_free(r->entries);
    }
    mem_free(r);
}

static void io_log_read(void *self, uint64_t id, raft_index first, raft_index last,
                        uint64_t bytes_max)
{
    struct member *me = self;
    struct disk_read *r = mem_zalloc(sizeof(*r));
    r->work.kind = DISK_READ;
    r->work.done = log_was_read;
    r->owner = me;
    r->id = id;
    r->first = first;
    r->last = last;
    r->bytes_max = bytes_max;
    if (member_has_replica(me) && me->options.heal != MEMBER_HEAL_OFF)
        r->applied = replica_applied_index(me->replica);
    worker_post(disk_worker(me->disk), &r->work);
}

static void io_send(void *self, const struct peer_message *m)
{
    struct member *me = self;
    if (m->message.type == RAFT_HEARTBEAT)
        zones_announce(me);
    if (!discovery_may_call(&me->discovery, m->message.to) ||
        (m->message.type == RAFT_APPEND && dropin_withholds_log(me, m->message.to)))
        peer_transport_withhold(me->transport, m);
    else
        peer_transport_send(me->transport, m);
}

static void compacted(struct work *w)
{
    mem_free(w);
}

static void io_compact(void *self, raft_index index, raft_term term, const struct membership *m)
{
    struct member *me = self;
    struct disk_compact *c = mem_zalloc(sizeof(*c));
    c->work.kind = DISK_COMPACT;
    c->work.done = compacted;
    c->index = index;
    c->term = term;
    c->membership = *m;
    heal_store_terms(me);
    disk_want_cut(me->disk, c);
    worker_post(disk_worker(me->disk), &c->work);
}

/* The leader's id and the members' names become known independently, so this is called after a
 * change of either. */
static const char *note_leader(struct member *me)
{
    snprintf(me->site.leader, sizeof(me->site.leader), "%s",
             member_name_of(me, raft_leader(replica_raft(me->replica))));
    return me->site.leader;
}

static void say_configuration(struct member *me, const struct membership *latest)
{
    char names[RAFT_MEMBERS_MAX * (LIMIT_NAME_BYTES + 1) + 1] = "";
    size_t len = 0;
    if (latest->configuration.index == me->said->configuration)
        return;
    me->said->configuration = latest->configuration.index;
    for (uint32_t i = 0; i < latest->configuration.count; i++) {
        len += (size_t)snprintf(names + len, sizeof(names) - len, "%s%s", i > 0 ? "," : "",
                                latest->addresses[i].name);
    }
    log_info("configuration", "index=%llu members=%u names=%s joint=%s",
             (unsigned long long)latest->configuration.index, latest->configuration.count, names,
             latest->configuration.joint ? "yes" : "no");
}

void member_io_membership(void *self, const struct membership *latest)
{
    struct member *me = self;
    note_leader(me);
    joining_note_membership(me, latest);
    addresses_membership(me, latest);
    etcd_urls_poll(me, clock_now_us());
    say_configuration(me, latest);
}

static void say_stall(const struct member *me, bool begins)
{
    const struct raft *raft = replica_raft(me->replica);
    if (!begins) {
        log_info("stall over", "applied=%llu",
                 (unsigned long long)replica_applied_index(me->replica));
        return;
    }
    log_warn("stalled", "last=%llu durable=%llu applied=%llu what=\"%s\"",
             (unsigned long long)raft_last_index(raft),
             (unsigned long long)raft_durable_index(raft),
             (unsigned long long)replica_applied_index(me->replica),
             replica_stalled(me->replica)
                 ? "the disk or the state machine has made no progress for an election timeout"
                 : "a majority lacks the disk space for this leader's uncommitted entries, so it "
                   "steps down to let a member without them be elected");
}

static void io_stepped(void *self, const struct raft_event *event, const struct raft_update *, int)
{
    struct member *me = self;
    if (!member_has_replica(me)) /* NULL while replica_new() is running */
        return;
    me->clients.stepped(me->clients.self, replica_raft(me->replica), event->now_us);
    if (event->type == RAFT_STALL && event->ok && !replica_stalled(me->replica) &&
        replica_abstains_for(me->replica) != LEADERSHIP_NO_REASON)
        timings_say_hand_over(me, 0);
    else if (event->type == RAFT_STALL)
        say_stall(me, event->ok);
    if (event->type == RAFT_TRANSFER)
        zones_transfer_begun(me, event->peer);
    if (event->type == RAFT_TRANSFER && event->peer != 0)
        timings_say_hand_over(me, event->peer);
}

/* Failed elections repeat about once a second, so only the first state change without a leader
 * is logged at info level. */
static void say_state(struct member *me, const char *leader)
{
    const struct raft *raft = replica_raft(me->replica);
    bool searching = raft_leader(raft) == 0;
    log_write(searching && me->said->searching ? LOG_DEBUG : LOG_INFO, "state",
              "state=%s term=%llu leader=%s", raft_state_name(raft_state(raft)),
              (unsigned long long)raft_term_current(raft), *leader ? leader : "-");
    me->said->searching = searching;
}

void member_io_state_changed(void *self)
{
    struct member *me = self;
    const struct raft *raft = replica_raft(me->replica);
    const char *leader = note_leader(me);
    snprintf(me->site.term, sizeof(me->site.term), "%llu",
             (unsigned long long)raft_term_current(raft));
    if (replica_diverged(me->replica) && !me->said->diverged &&
        !replica_commit_conflict(me->replica) && !heal_has_conflict(me)) {
        me->said->diverged = true;
        log_error("state diverged",
                  "what=\"the digest of kv.db differs from that of a majority, so this node is "
                  "quarantined: it serves no reads and does not stay leader until its state is "
                  "replaced\"");
    }
    if (replica_removed(me->replica) && !me->said->removed) {
        me->said->removed = true;
        log_warn("removed",
                 "configuration=%llu what=\"this node is not a member of the cluster any more, so "
                 "it serves no clients and never campaigns; to add it again, empty its data "
                 "directory first\"",
                 (unsigned long long)raft_removed_index(raft));
    }
    if (raft_state(raft) != RAFT_LEADER)
        peer_errors_forget(me);
    addresses_state(me);
    etcd_urls_poll(me, clock_now_us());
    dropin_members_changed(me);
    say_state(me, leader);
}

struct replica_io member_io(struct member *me)
{
    return (struct replica_io){
        .self = me,
        .persist = io_persist,
        .apply = io_apply,
        .read = io_read,
        .log_read = io_log_read,
        .send = io_send,
        .reply = peers_reply,
        .answer = io_answer,
        .compact = io_compact,
        .snapshot_send = snapshots_send,
        .install = snapshots_install,
        .membership = member_io_membership,
        .state_changed = member_io_state_changed,
        .stepped = io_stepped,
    };
}

/* ---- replies from peers ---- */

void member_peer_replied(void *self, const struct peer_request_info *asked,
                         const struct peer_message *reply)
{
    struct member *me = self;
    if (member_has_replica(me)) {
        uint64_t now_us = clock_now_us();
        char zone[LIMIT_ZONE_BYTES + 1];
        replica_peer_zone(me->replica, asked->to,
                          peer_zone_of(slice_str(reply->zone ? reply->zone : ""), zone));
        replica_peer_space(me->replica, asked->to, reply->space);
        if (asked->type != RAFT_APPEND)
            replica_peer_free_space(me->replica, asked->to, reply->free);
        replica_peer_condition(me->replica, asked->to, reply->condition);
        replica_bulk_limit(me->replica, asked->to, reply->bulk_limit);
        replica_peer_reply(me->replica, asked, &reply->message, now_us);
        replica_digest_heard(me->replica, reply, now_us);
        peer_errors_answered(me, &reply->message);
        availability_note_repair(me, asked->to, false);
    }
}

void member_peer_delivering(void *self, raft_id peer, uint64_t age_us)
{
    struct member *me = self;
    if (member_has_replica(me) && !member_paused(me))
        replica_append_delivers(me->replica, peer, age_us, clock_now_us());
}

void member_peer_failed(void *self, const struct peer_request_info *asked, int code,
                        const struct peer_refusal *refusal)
{
    struct member *me = self;
    if (!member_has_replica(me))
        return;
    if (code == ERR_OVERLOADED && !refusal && !raft_message_has_entries(asked->type))
        /* Too many were in flight, so this one was never sent; that says nothing about the peer. */
        return;
    if (code == ERR_FORBIDDEN && refusal && refusal->configuration_index == DROPIN_FORCED_OUT)
        dropin_told_forced_out(me, asked->to);
    else if (code == ERR_FORBIDDEN && refusal && refusal->configuration_index > 0)
        replica_removal_reported(me->replica, refusal->configuration_index, clock_now_us());
    if (code == ERR_WRONG_CLUSTER && refusal) {
        char what[ERR_TEXT_BYTES];
        snprintf(what, sizeof(what),
                 "the node at the address of %s answers: %.200s. If that node was restored or "
                 "recovered by mistake, stop it; if its cluster is meant to replace this one, stop "
                 "this node. Keep all data directories",
                 member_name_of(me, asked->to), refusal->message);
        peer_errors_stranger(me, asked->to, what);
    }
    availability_note_repair(me, asked->to, refusal && refusal->repairing);
    if (asked->type == RAFT_APPEND || asked->type == RAFT_HEARTBEAT)
        peer_errors_heard(me, asked->to, code, refusal);
    replica_peer_failed(me->replica, asked, clock_now_us());
}
