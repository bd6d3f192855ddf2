/*
 * Clients' writes, and what each is told.
 *
 *   BATCHED --proposed--> APPLYING --applied, same term--> its result
 *      |                     |------applied, another term--> not applied: another entry is
 *      |                     |                               committed there
 *      |                     |------deadline, snapshot, end of the node--> unknown
 *      |                     '------a plain put is committed--> its index and time
 *      '--refused by the core--> not applied
 *
 * A write that was proposed is never called failed but for one reason: another entry is committed
 * at its index. Loss of leadership says nothing: its entry may still be committed by the next
 * leader.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/replica/replica_internal.h"

enum {
    REPLICA_BRAKE_SHARE = 4,   /* of the overlay: its last part, in which the leader brakes */
    REPLICA_BRAKE_STEPS = 400, /* proposals in which it would take all that is left of it */
    REPLICA_BRAKE_PAUSES = 80, /* of the longest kind, in brake_us */
};

static enum replica_route refuse(struct replica *replica, struct replica_answer *a, int code,
                                 const char *message)
{
    memset(a, 0, sizeof(*a));
    a->code = code;
    a->outcome = OUTCOME_NOT_APPLIED;
    a->retryable = code != ERR_REMOVED;
    snprintf(a->message, sizeof(a->message), "%s", message);
    replica->stats.refused++;
    return REPLICA_REFUSE;
}

/* A write that has timed out stays in the log, and takes memory and disk space like one whose
 * client still waits. Plain puts that were answered at their commit are counted as well, but
 * replica_hand_out answers those only while the log cache holds them. */
uint64_t replica_backlog(const struct replica *replica)
{
    uint64_t allowed = replica->options.cache_bytes_max;
    return replica->answered_footprint > allowed ? replica->answered_footprint - allowed : 0;
}

enum replica_route replica_route_write(struct replica *replica, size_t bytes, bool deletes,
                                       bool forwarded, raft_id *leader, struct replica_answer *a)
{
    if (raft_removed(replica->raft))
        return refuse(replica, a, ERR_REMOVED, "this node was removed from the cluster");
    if (replica->shutting_down)
        return refuse(replica, a, ERR_SHUTTING_DOWN, "this node shuts down");
    if (raft_state(replica->raft) != RAFT_LEADER) {
        *leader = raft_leader(replica->raft);
        if (*leader == 0)
            return refuse(replica, a, ERR_NO_LEADER, "no leader is known");
        if (forwarded)
            return refuse(replica, a, ERR_NO_LEADER, "this node is no longer the leader");
        return REPLICA_FORWARD;
    }
    if (raft_handing_over(replica->raft))
        return refuse(replica, a, ERR_NO_LEADER, "leadership is being handed over");
    uint64_t backlog = replica_backlog(replica);
    if (!replica_has_space(replica, backlog + bytes, deletes))
        return refuse(replica, a, ERR_DISK_FULL, "the leader's disk is nearly full");
    if (!replica_others_have_space(replica, deletes))
        return refuse(replica, a, ERR_DISK_FULL, "the disks of too many members are nearly full");
    if (replica->stalled)
        return refuse(replica, a, ERR_NO_LEADER, "the leader's disk does not answer");
    if (replica->pending_writes >= replica->options.pending_writes_max ||
        replica->pending_bytes + bytes > replica->options.pending_bytes_max)
        return refuse(replica, a, ERR_OVERLOADED, "too many writes are pending");
    /* All that is admitted fits, or reads would wait until something of it is in kv.db. */
    if (replica->overlay_bytes + replica->pending_footprint > replica->options.overlay_bytes_max)
        return refuse(replica, a, ERR_OVERLOADED, "the disk does not keep up with the writes");
    if (backlog + replica->pending_bytes + bytes > replica->options.pending_bytes_max ||
        backlog + replica->pending_footprint + replica->overlay_bytes >
            replica->options.overlay_bytes_max) {
        MARK(BACKLOG_FULL);
        return refuse(replica, a, ERR_OVERLOADED, "too many earlier writes are not applied yet");
    }
    return REPLICA_HERE;
}

/* Of an old number, or one whose session is forgotten, nothing is known any more: it may have been
 * applied when it was sent first. */
enum outcome replica_refusal_outcome(int status)
{
    return status == ERR_SEQ_OLD || status == ERR_SESSION_UNKNOWN ? OUTCOME_UNKNOWN
                                                                  : OUTCOME_NOT_APPLIED;
}

static struct entry *command_entry(const struct command *command)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(command));
    command_encode(command, e->data);
    entry_seal(e);
    return e;
}

void replica_write_request(struct replica *replica, struct replica_request *r,
                           struct command *command, uint64_t now_us)
{
    ASSERT(r->state == REPLICA_IDLE && r->write);
    command->wall_ms = replica->wall_ms;
    command->cluster_time_ms = replica_cluster_time_ms(replica, now_us);
    r->entry = command_entry(command);
    r->plain = command->op == COMMAND_PUT && command->condition == CONDITION_NONE &&
               command->client.len == 0;
    r->wall_ms = command->wall_ms;
    r->state = REPLICA_BATCHED;
    replica->pending_writes++;
    replica->pending_bytes += r->entry->size;
    replica->pending_footprint += entry_footprint(command_weight(r->entry));
    r->halfway_us = now_us / 2 + r->deadline_us / 2;
    if (replica->write_batch_count == 0 || r->halfway_us < replica->release_us)
        replica->release_us = r->halfway_us;
    TAILQ_INSERT_TAIL(&replica->write_batch, r, link);
    replica->write_batch_count++;
}

/* Writes that were not proposed. */
void replica_writes_refuse(struct replica *replica, struct replica_list *batch, int code)
{
    struct replica_request *r;
    const char *why = "this node is no longer the leader";
    switch (code) {
    case ERR_OVERLOADED: why = "too many entries wait to be committed"; break;
    case ERR_SHUTTING_DOWN: why = "this node shuts down"; break;
    case ERR_AGAIN: why = "leadership is being handed over"; /* fall through */
    default: code = ERR_NO_LEADER;
    }
    while ((r = TAILQ_FIRST(batch)) != NULL) {
        TAILQ_REMOVE(batch, r, link);
        replica_answer_error(replica, r, code, OUTCOME_NOT_APPLIED, why);
    }
}

/* The first ones, until they take more than `footprint_max` of the overlay; returns what they take. */
static uint64_t propose(struct replica *replica, uint64_t footprint_max, uint64_t now_us)
{
    struct entry *entries[REPLICA_BATCH_MAX];
    struct replica_list batch = TAILQ_HEAD_INITIALIZER(batch);
    struct raft_event event = {.type = RAFT_PROPOSE, .now_us = now_us};
    struct replica_request *r;
    uint32_t n = 0;
    uint64_t footprint = 0;
    while (n < REPLICA_BATCH_MAX && footprint <= footprint_max &&
           (r = TAILQ_FIRST(&replica->write_batch)) != NULL) {
        TAILQ_REMOVE(&replica->write_batch, r, link);
        TAILQ_INSERT_TAIL(&batch, r, link);
        entries[n++] = r->entry;
        footprint += entry_footprint(command_weight(r->entry));
    }
    replica->write_batch_count -= n;
    event.propose.count = n;
    int code = replica_step(replica, &event, entries, n);
    if (code != 0) {
        replica_writes_refuse(replica, &batch, code);
        return 0;
    }
    replica->stats.proposals += n;
    /* The step that proposes them does not commit them, so it is early enough to index them now. */
    while ((r = TAILQ_FIRST(&batch)) != NULL) {
        TAILQ_REMOVE(&batch, r, link);
        r->index = r->entry->index;
        r->term = r->entry->term;
        r->state = REPLICA_APPLYING;
        RB_INSERT(replica_index_tree, &replica->writes, r);
        replica_deadline_set(replica, r);
    }
    return footprint;
}

bool replica_overlay_nearly_full(const struct replica *replica)
{
    uint64_t max = replica->options.overlay_bytes_max;
    return replica->overlay_bytes > max - max / REPLICA_BRAKE_SHARE;
}

/* The overlay shrinks by whole memtables, and a busy disk takes seconds for one. Were it filled at
 * full speed, all writes would be refused for so long. So its last part is given out slowly, the
 * less is left the slower: clients that wait for their answers then send less. */
static bool brakes(const struct replica *replica)
{
    return replica->options.brake_us > 0 && replica_overlay_nearly_full(replica) &&
           raft_state(replica->raft) == RAFT_LEADER && !raft_handing_over(replica->raft) &&
           !replica->shutting_down;
}

uint64_t replica_writes_wake_us(const struct replica *replica)
{
    if (replica->write_batch_count == 0)
        return UINT64_MAX;
    if (!brakes(replica))
        return 0;
    return replica->step_us < replica->release_us ? replica->step_us : replica->release_us;
}

/* Whether one has waited for half of its time. Who set release_us may have gone since. */
static bool must_release(struct replica *replica, uint64_t now_us)
{
    const struct replica_request *r;
    if (now_us < replica->release_us)
        return false;
    replica->release_us = UINT64_MAX;
    TAILQ_FOREACH(r, &replica->write_batch, link)
    {
        if (r->halfway_us < replica->release_us)
            replica->release_us = r->halfway_us;
    }
    return now_us >= replica->release_us;
}

static void propose_step(struct replica *replica, uint64_t now_us)
{
    uint64_t used = replica->overlay_bytes + replica->pending_footprint,
             max = replica->options.overlay_bytes_max;
    uint64_t left = used < max ? max - used : 1;
    uint64_t pause_us =
        replica->options.brake_us * propose(replica, left / REPLICA_BRAKE_STEPS, now_us) / left;
    uint64_t longest_us = replica->options.brake_us / REPLICA_BRAKE_PAUSES;
    replica->step_us = now_us + (pause_us < longest_us ? pause_us : longest_us);
}

void replica_writes_propose(struct replica *replica, uint64_t now_us)
{
    if (!brakes(replica) || must_release(replica, now_us)) {
        while (replica->write_batch_count > 0)
            propose(replica, UINT64_MAX, now_us);
    } else if (replica->write_batch_count > 0 && now_us >= replica->step_us) {
        propose_step(replica, now_us);
    }
}

/* Entries up to there are committed: a majority has them on disk, whether that is ours or not. What
 * a plain put is told depends on nothing else, and a read that is asked for from now on waits until
 * they are handed to the state machine, unless it may be stale. */
void replica_writes_committed(struct replica *replica, raft_index up_to)
{
    struct replica_list settled = TAILQ_HEAD_INITIALIZER(settled);
    struct replica_request *r, *next;
    if (up_to <= replica->told)
        return;
    struct replica_request key = {.index = replica->told + 1};
    replica->told = up_to;
    for (r = RB_NFIND(replica_index_tree, &replica->writes, &key); r && r->index <= up_to;
         r = next) {
        next = RB_NEXT(replica_index_tree, &replica->writes, r);
        if (r->plain && r->term == raft_term_at(replica->raft, r->index)) {
            RB_REMOVE(replica_index_tree, &replica->writes, r);
            TAILQ_INSERT_TAIL(&settled, r, link);
        }
    }
    while ((r = TAILQ_FIRST(&settled)) != NULL) {
        struct replica_answer a = {
            .result = {.index = r->index, .version = r->index, .timestamp_ms = r->wall_ms}};
        TAILQ_REMOVE(&settled, r, link);
        replica_give_back(replica, r, &a);
    }
}

/* The entry at this index is applied: that settles every write that was proposed for it. */
void replica_resolve(struct replica *replica, const struct replica_applied_entry *e)
{
    struct replica_request key = {.index = e->result.index};
    struct replica_request *r;
    bool awaited = false;
    while ((r = RB_NFIND(replica_index_tree, &replica->writes, &key)) != NULL &&
           r->index == e->result.index) {
        RB_REMOVE(replica_index_tree, &replica->writes, r);
        if (r->term == e->term) {
            struct replica_answer a = {.result = e->result};
            awaited = true;
            replica_give_back(replica, r, &a);
        } else {
            MARK(REPLACED);
            replica_answer_error(replica, r, ERR_NO_LEADER, OUTCOME_NOT_APPLIED,
                                 "leadership was lost and another entry was committed instead");
        }
    }
    /* The few entries that the leader made itself were never counted, hence the lower bound. */
    if (!awaited && replica->answered_footprint > 0 &&
        e->term == raft_term_current(replica->raft)) {
        uint64_t footprint = entry_footprint(e->bytes);
        replica->answered_footprint -=
            footprint < replica->answered_footprint ? footprint : replica->answered_footprint;
    }
}

void replica_writes_superseded(struct replica *replica, raft_index up_to)
{
    struct replica_request *r;
    while ((r = RB_MIN(replica_index_tree, &replica->writes)) != NULL && r->index <= up_to) {
        RB_REMOVE(replica_index_tree, &replica->writes, r);
        MARK(SUPERSEDED);
        replica_answer_error(replica, r, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                             "leadership was lost, and a snapshot hides what became of the write");
    }
}

void replica_sessions_expired(struct replica *replica, char (*ids)[COMMAND_CLIENT_BYTES + 1],
                              size_t count, uint64_t now_us)
{
    struct command command = {.op = COMMAND_EXPIRE_SESSIONS, .wall_ms = replica->wall_ms};
    struct raft_event event = {.type = RAFT_PROPOSE, .now_us = now_us, .propose.count = 1};
    if (count == 0 || !raft_leader_ready(replica->raft) || raft_handing_over(replica->raft) ||
        replica->install != INSTALL_NONE || replica->expiring > replica->applied)
        return;
    command.cluster_time_ms = replica_cluster_time_ms(replica, now_us);
    command.expire_count = (uint32_t)(count < COMMAND_EXPIRE_MAX ? count : COMMAND_EXPIRE_MAX);
    for (uint32_t i = 0; i < command.expire_count; i++)
        command.expire[i] = slice_str(ids[i]);
    struct entry *e = command_entry(&command);
    if (replica_step(replica, &event, &e, 1) == 0) /* refused: the next round tries again */
        replica->expiring = e->index;
    entry_unref(e);
}
