/*
 * What the replica asks of the node, and what the node tells it: the disk, the state machine, peers.
 */
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"

/* ---- asked by the replica ---- */

static void written(struct work *w)
{
    struct disk_write *dw = (struct disk_write *)w;
    struct node *n = dw->owner;
    uint64_t persist = dw->persist;
    hist_record(&n->meters.persist, dw->batch_us);
    mem_free(dw);
    if (n->replica)
        replica_persisted(n->replica, persist, clock_now_us());
}

static void io_persist(void *self, struct replica_write *w)
{
    struct node *n = self;
    struct disk_write *dw = mem_zalloc(sizeof(*dw));
    dw->work.kind = DISK_WRITE;
    dw->work.done = written;
    dw->owner = n;
    dw->write = w;
    dw->persist = w->persist;
    worker_post(disk_worker(n->disk), &dw->work);
}

static void applied(struct work *w)
{
    struct machine_apply *a = (struct machine_apply *)w;
    struct node *n = a->owner;
    hist_record(&n->meters.apply, a->took_us);
    if (n->replica) {
        uint64_t now_us = clock_now_us();
        replica_overlay(n->replica, a->overlay_bytes, now_us);
        replica_applied(n->replica, a->results, a->count, now_us);
    }
}

static void io_apply(void *self, struct entry **entries, size_t count)
{
    struct node *n = self;
    read_cache_handed(n->cache, entries, count);
    machine_post_apply(n->machine, entries, count, n, applied);
}

static void log_was_read(struct work *w)
{
    struct disk_read *r = (struct disk_read *)w;
    struct node *n = r->owner;
    if (n->replica) {
        replica_log_read(n->replica, r->id, r->code, r->entries, r->count, clock_now_us());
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
    struct node *n = self;
    struct disk_read *r = mem_zalloc(sizeof(*r));
    r->work.kind = DISK_READ;
    r->work.done = log_was_read;
    r->owner = n;
    r->id = id;
    r->first = first;
    r->last = last;
    r->bytes_max = bytes_max;
    worker_post(disk_worker(n->disk), &r->work);
}

static void io_send(void *self, const struct peer_message *m)
{
    struct node *n = self;
    peer_transport_send(n->transport, m);
}

static void compacted(struct work *w)
{
    mem_free(w);
}

static void io_compact(void *self, raft_index index, raft_term term, const struct membership *m)
{
    struct node *n = self;
    struct disk_compact *c = mem_zalloc(sizeof(*c));
    c->work.kind = DISK_COMPACT;
    c->work.done = compacted;
    c->index = index;
    c->term = term;
    c->membership = *m;
    disk_want_cut(n->disk, c);
    worker_post(disk_worker(n->disk), &c->work);
}

/* Leader and members are learnt apart from each other: whoever comes second makes it a name. */
static const char *note_leader(struct node *n)
{
    snprintf(n->header_leader, sizeof(n->header_leader), "%s",
             node_member_name(n, raft_leader(replica_raft(n->replica))));
    return n->header_leader;
}

static void say_configuration(struct node *n, const struct membership *latest)
{
    char names[RAFT_MEMBERS_MAX * (LIMIT_NAME_BYTES + 1) + 1] = "";
    size_t len = 0;
    if (latest->configuration.index == n->configuration_said)
        return;
    n->configuration_said = latest->configuration.index;
    for (uint32_t i = 0; i < latest->configuration.count; i++) {
        len += (size_t)snprintf(names + len, sizeof(names) - len, "%s%s", i > 0 ? "," : "",
                                latest->addresses[i].name);
    }
    log_info("configuration", "index=%llu members=%u names=%s joint=%s",
             (unsigned long long)latest->configuration.index, latest->configuration.count, names,
             latest->configuration.joint ? "yes" : "no");
}

void node_io_membership(void *self, const struct membership *latest)
{
    struct node *n = self;
    note_leader(n);
    addresses_membership(n, latest);
    say_configuration(n, latest);
}

static void say_stall(const struct node *n, bool begins)
{
    const struct raft *raft = replica_raft(n->replica);
    if (!begins) {
        log_info("stall over", "applied=%llu",
                 (unsigned long long)replica_applied_index(n->replica));
        return;
    }
    log_warn("stalled",
             "last=%llu durable=%llu applied=%llu what=\"the disk or the state machine has "
             "finished nothing for an election timeout\"",
             (unsigned long long)raft_last_index(raft),
             (unsigned long long)raft_durable_index(raft),
             (unsigned long long)replica_applied_index(n->replica));
}

static void io_stepped(void *self, const struct raft_event *event, const struct raft_update *update,
                       int status)
{
    struct node *n = self;
    (void)update;
    (void)status;
    if (!n->replica) /* not yet while it is being made */
        return;
    stages_stepped(&n->stages, replica_raft(n->replica), event->now_us);
    if (event->type == RAFT_STALL)
        say_stall(n, event->ok);
}

/* Elections that nobody wins follow each other every second: the first is said. */
static void say_state(struct node *n, const char *leader)
{
    const struct raft *raft = replica_raft(n->replica);
    bool searching = raft_leader(raft) == 0;
    log_write(searching && n->searching_said ? LOG_DEBUG : LOG_INFO, "state",
              "state=%s term=%llu leader=%s", raft_state_name(raft_state(raft)),
              (unsigned long long)raft_term_current(raft), *leader ? leader : "-");
    n->searching_said = searching;
}

void node_io_state_changed(void *self)
{
    struct node *n = self;
    const struct raft *raft = replica_raft(n->replica);
    const char *leader = note_leader(n);
    snprintf(n->header_term, sizeof(n->header_term), "%llu",
             (unsigned long long)raft_term_current(raft));
    if (replica_fenced(n->replica) && !n->fenced_said) {
        n->fenced_said = true;
        log_error("state diverged",
                  "what=\"the digest of kv.db differs from that of a majority, so this node "
                  "serves no reads and does not stay leader; replace this member\"");
    }
    if (replica_removed(n->replica) && !n->removed_said) {
        n->removed_said = true;
        log_warn("removed",
                 "configuration=%llu what=\"this node is not a member of the cluster any more: it "
                 "serves nobody and never campaigns; to come back it needs an empty data "
                 "directory\"",
                 (unsigned long long)raft_removed_index(raft));
    }
    if (raft_state(raft) != RAFT_LEADER)
        refusals_forget(n);
    addresses_state(n);
    say_state(n, leader);
}

/* Parts of a large append may be a while apart where several share a slow line. */
static bool io_arriving(void *self)
{
    const struct node *n = self;
    return clock_now_us() < n->part_us + n->options.election_timeout_ms * 1000 / 2;
}

/* What the replica asks of the node. */
struct replica_io node_io(struct node *n)
{
    return (struct replica_io){
        .self = n,
        .persist = io_persist,
        .apply = io_apply,
        .read = http_kv_read,
        .log_read = io_log_read,
        .send = io_send,
        .reply = http_peer_reply,
        .arriving = io_arriving,
        .answer = http_kv_answer,
        .compact = io_compact,
        .snapshot_send = snapshots_send,
        .install = snapshots_install,
        .membership = node_io_membership,
        .state_changed = node_io_state_changed,
        .stepped = io_stepped,
    };
}

/* ---- told by peers ---- */

void node_peer_replied(void *self, const struct peer_asked *asked, const struct peer_message *reply)
{
    struct node *n = self;
    if (n->replica) {
        uint64_t now_us = clock_now_us();
        replica_peer_room(n->replica, asked->to, reply->room);
        replica_peer_condition(n->replica, asked->to, reply->condition);
        replica_peer_reply(n->replica, asked, &reply->message, now_us);
        replica_digest_heard(n->replica, reply, now_us);
        refusals_answered(n, &reply->message);
    }
}

void node_peer_failed(void *self, const struct peer_asked *asked, int code,
                      const struct peer_refusal *refusal)
{
    struct node *n = self;
    if (!n->replica)
        return;
    if (code == ERR_OVERLOADED && !refusal && asked->type != RAFT_APPEND)
        return; /* it never left, since others are on their way: nothing is known of the peer */
    if (code == ERR_FORBIDDEN && refusal && refusal->configuration_index > 0)
        replica_told_removed(n->replica, refusal->configuration_index, clock_now_us());
    if (code == ERR_WRONG_CLUSTER && refusal) {
        char what[ERR_TEXT_BYTES];
        snprintf(
            what, sizeof(what),
            "where %s lived, a node says: %.200s. If that node was restored or recovered by "
            "mistake, stop it; if it is to succeed this cluster, stop this node. Keep all data "
            "directories",
            node_member_name(n, asked->to), refusal->message);
        refusals_stranger(n, asked->to, what);
    }
    if (asked->type == RAFT_APPEND || asked->type == RAFT_HEARTBEAT)
        refusals_heard(n, asked->to, code, refusal);
    replica_peer_failed(n->replica, asked, clock_now_us());
}
