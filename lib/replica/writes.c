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

static enum replica_route refuse(struct replica *c, struct replica_answer *a, int code,
                                 const char *message)
{
    memset(a, 0, sizeof(*a));
    a->code = code;
    a->outcome = OUTCOME_NOT_APPLIED;
    a->retryable = code != ERR_REMOVED;
    snprintf(a->message, sizeof(a->message), "%s", message);
    c->figures.refused++;
    return REPLICA_REFUSE;
}

/* A write that has timed out stays in the log, and takes memory and disk space like one whose
 * client still waits. Plain puts that were answered at their commit are counted as well, but
 * replica_hand_out answers those only while the log cache holds them. */
uint64_t replica_backlog(const struct replica *c)
{
    uint64_t allowed = c->options.cache_bytes_max;
    return c->answered_footprint > allowed ? c->answered_footprint - allowed : 0;
}

enum replica_route replica_route_write(struct replica *c, size_t bytes, bool deletes,
                                       bool forwarded, raft_id *leader, struct replica_answer *a)
{
    if (raft_removed(c->raft))
        return refuse(c, a, ERR_REMOVED, "this node was removed from the cluster");
    if (c->shutting_down)
        return refuse(c, a, ERR_SHUTTING_DOWN, "this node shuts down");
    if (raft_state(c->raft) != RAFT_LEADER) {
        *leader = raft_leader(c->raft);
        if (*leader == 0)
            return refuse(c, a, ERR_NO_LEADER, "no leader is known");
        if (forwarded)
            return refuse(c, a, ERR_NO_LEADER, "this node is no longer the leader");
        return REPLICA_FORWARD;
    }
    if (raft_handing_over(c->raft))
        return refuse(c, a, ERR_NO_LEADER, "leadership is being handed over");
    uint64_t backlog = replica_backlog(c);
    if (!replica_has_room(c, backlog + bytes, deletes))
        return refuse(c, a, ERR_DISK_FULL, "the leader's disk is nearly full");
    if (!replica_others_have_room(c, deletes))
        return refuse(c, a, ERR_DISK_FULL, "the disks of too many members are nearly full");
    if (c->stalled)
        return refuse(c, a, ERR_NO_LEADER, "the leader's disk does not answer");
    if (c->pending_writes >= c->options.pending_writes_max ||
        c->pending_bytes + bytes > c->options.pending_bytes_max)
        return refuse(c, a, ERR_OVERLOADED, "too many writes are pending");
    /* All that is admitted fits, or reads would wait until something of it is in kv.db. */
    if (c->overlay_bytes + c->pending_footprint > c->options.overlay_bytes_max)
        return refuse(c, a, ERR_OVERLOADED, "the disk does not keep up with the writes");
    if (backlog + c->pending_bytes + bytes > c->options.pending_bytes_max ||
        backlog + c->pending_footprint + c->overlay_bytes > c->options.overlay_bytes_max) {
        MARK(BACKLOG_FULL);
        return refuse(c, a, ERR_OVERLOADED, "too many earlier writes are not applied yet");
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

void replica_write_request(struct replica *c, struct replica_request *r, struct command *command,
                           uint64_t now_us)
{
    ASSERT(r->state == REPLICA_IDLE && r->write);
    command->wall_ms = c->wall_ms;
    command->cluster_time_ms = replica_cluster_time_ms(c, now_us);
    r->entry = command_entry(command);
    r->plain = command->op == COMMAND_PUT && command->condition == CONDITION_NONE &&
               command->client.len == 0;
    r->wall_ms = command->wall_ms;
    r->state = REPLICA_BATCHED;
    c->pending_writes++;
    c->pending_bytes += r->entry->size;
    c->pending_footprint += entry_footprint(command_weight(r->entry));
    r->halfway_us = now_us / 2 + r->deadline_us / 2;
    if (c->write_batch_count == 0 || r->halfway_us < c->release_us)
        c->release_us = r->halfway_us;
    TAILQ_INSERT_TAIL(&c->write_batch, r, link);
    c->write_batch_count++;
}

/* Writes that were not proposed. */
void replica_writes_refuse(struct replica *c, struct replica_list *batch, int code)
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
        replica_answer_error(c, r, code, OUTCOME_NOT_APPLIED, why);
    }
}

/* The first ones, until they take more than `footprint_max` of the overlay; returns what they take. */
static uint64_t propose(struct replica *c, uint64_t footprint_max, uint64_t now_us)
{
    struct entry *entries[REPLICA_BATCH_MAX];
    struct replica_list batch = TAILQ_HEAD_INITIALIZER(batch);
    struct raft_event event = {.type = RAFT_PROPOSE, .now_us = now_us};
    struct replica_request *r;
    uint32_t n = 0;
    uint64_t footprint = 0;
    while (n < REPLICA_BATCH_MAX && footprint <= footprint_max &&
           (r = TAILQ_FIRST(&c->write_batch)) != NULL) {
        TAILQ_REMOVE(&c->write_batch, r, link);
        TAILQ_INSERT_TAIL(&batch, r, link);
        entries[n++] = r->entry;
        footprint += entry_footprint(command_weight(r->entry));
    }
    c->write_batch_count -= n;
    event.propose.count = n;
    int code = replica_step(c, &event, entries, n);
    if (code != 0) {
        replica_writes_refuse(c, &batch, code);
        return 0;
    }
    c->figures.proposals += n;
    /* The step that proposes them does not commit them, so it is early enough to index them now. */
    while ((r = TAILQ_FIRST(&batch)) != NULL) {
        TAILQ_REMOVE(&batch, r, link);
        r->index = r->entry->index;
        r->term = r->entry->term;
        r->state = REPLICA_APPLYING;
        RB_INSERT(replica_index_tree, &c->writes, r);
        replica_deadline_set(c, r);
    }
    return footprint;
}

bool replica_overlay_nearly_full(const struct replica *c)
{
    uint64_t max = c->options.overlay_bytes_max;
    return c->overlay_bytes > max - max / REPLICA_BRAKE_SHARE;
}

/* The overlay shrinks by whole memtables, and a busy disk takes seconds for one. Were it filled at
 * full speed, all writes would be refused for so long. So its last part is given out slowly, the
 * less is left the slower: clients that wait for their answers then send less. */
static bool brakes(const struct replica *c)
{
    return c->options.brake_us > 0 && replica_overlay_nearly_full(c) &&
           raft_state(c->raft) == RAFT_LEADER && !raft_handing_over(c->raft) && !c->shutting_down;
}

uint64_t replica_writes_wake_us(const struct replica *c)
{
    if (c->write_batch_count == 0)
        return UINT64_MAX;
    if (!brakes(c))
        return 0;
    return c->step_us < c->release_us ? c->step_us : c->release_us;
}

/* Whether one has waited for half of its time. Who set release_us may have gone since. */
static bool must_release(struct replica *c, uint64_t now_us)
{
    const struct replica_request *r;
    if (now_us < c->release_us)
        return false;
    c->release_us = UINT64_MAX;
    TAILQ_FOREACH(r, &c->write_batch, link)
    {
        if (r->halfway_us < c->release_us)
            c->release_us = r->halfway_us;
    }
    return now_us >= c->release_us;
}

static void propose_step(struct replica *c, uint64_t now_us)
{
    uint64_t used = c->overlay_bytes + c->pending_footprint, max = c->options.overlay_bytes_max;
    uint64_t left = used < max ? max - used : 1;
    uint64_t pause_us = c->options.brake_us * propose(c, left / REPLICA_BRAKE_STEPS, now_us) / left;
    uint64_t longest_us = c->options.brake_us / REPLICA_BRAKE_PAUSES;
    c->step_us = now_us + (pause_us < longest_us ? pause_us : longest_us);
}

void replica_writes_propose(struct replica *c, uint64_t now_us)
{
    if (!brakes(c) || must_release(c, now_us)) {
        while (c->write_batch_count > 0)
            propose(c, UINT64_MAX, now_us);
    } else if (c->write_batch_count > 0 && now_us >= c->step_us) {
        propose_step(c, now_us);
    }
}

/* Entries up to there are committed: a majority has them on disk, whether that is ours or not. What
 * a plain put is told depends on nothing else, and a read that is asked for from now on waits until
 * they are handed to the state machine, unless it may be stale. */
void replica_writes_committed(struct replica *c, raft_index up_to)
{
    struct replica_list settled = TAILQ_HEAD_INITIALIZER(settled);
    struct replica_request *r, *next;
    if (up_to <= c->told)
        return;
    struct replica_request key = {.index = c->told + 1};
    c->told = up_to;
    for (r = RB_NFIND(replica_index_tree, &c->writes, &key); r && r->index <= up_to; r = next) {
        next = RB_NEXT(replica_index_tree, &c->writes, r);
        if (r->plain && r->term == raft_term_at(c->raft, r->index)) {
            RB_REMOVE(replica_index_tree, &c->writes, r);
            TAILQ_INSERT_TAIL(&settled, r, link);
        }
    }
    while ((r = TAILQ_FIRST(&settled)) != NULL) {
        struct replica_answer a = {
            .result = {.index = r->index, .version = r->index, .timestamp_ms = r->wall_ms}};
        TAILQ_REMOVE(&settled, r, link);
        replica_give_back(c, r, &a);
    }
}

/* The entry at this index is applied: that settles every write that was proposed for it. */
void replica_resolve(struct replica *c, const struct replica_applied_entry *e)
{
    struct replica_request key = {.index = e->result.index};
    struct replica_request *r;
    bool awaited = false;
    while ((r = RB_NFIND(replica_index_tree, &c->writes, &key)) != NULL &&
           r->index == e->result.index) {
        RB_REMOVE(replica_index_tree, &c->writes, r);
        if (r->term == e->term) {
            struct replica_answer a = {.result = e->result};
            awaited = true;
            replica_give_back(c, r, &a);
        } else {
            MARK(REPLACED);
            replica_answer_error(c, r, ERR_NO_LEADER, OUTCOME_NOT_APPLIED,
                                 "leadership was lost and another entry was committed instead");
        }
    }
    /* The few entries that the leader made itself were never counted, hence the lower bound. */
    if (!awaited && c->answered_footprint > 0 && e->term == raft_term_current(c->raft)) {
        uint64_t footprint = entry_footprint(e->bytes);
        c->answered_footprint -=
            footprint < c->answered_footprint ? footprint : c->answered_footprint;
    }
}

void replica_writes_superseded(struct replica *c, raft_index up_to)
{
    struct replica_request *r;
    while ((r = RB_MIN(replica_index_tree, &c->writes)) != NULL && r->index <= up_to) {
        RB_REMOVE(replica_index_tree, &c->writes, r);
        MARK(SUPERSEDED);
        replica_answer_error(c, r, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                             "leadership was lost, and a snapshot hides what became of the write");
    }
}

void replica_sessions_expired(struct replica *c, char (*ids)[COMMAND_CLIENT_BYTES + 1],
                              size_t count, uint64_t now_us)
{
    struct command command = {.op = COMMAND_EXPIRE_SESSIONS, .wall_ms = c->wall_ms};
    struct raft_event event = {.type = RAFT_PROPOSE, .now_us = now_us, .propose.count = 1};
    if (count == 0 || !raft_leader_ready(c->raft) || raft_handing_over(c->raft) ||
        c->install != INSTALL_NONE || c->expiring > c->applied)
        return;
    command.cluster_time_ms = replica_cluster_time_ms(c, now_us);
    command.expire_count = (uint32_t)(count < COMMAND_EXPIRE_MAX ? count : COMMAND_EXPIRE_MAX);
    for (uint32_t i = 0; i < command.expire_count; i++)
        command.expire[i] = slice_str(ids[i]);
    struct entry *e = command_entry(&command);
    if (replica_step(c, &event, &e, 1) == 0) /* refused: the next round tries again */
        c->expiring = e->index;
    entry_unref(e);
}
