/*
 * Client writes and their answers.
 *
 *   BATCHED --proposed--> APPLYING --applied, same term--> its result
 *      |                     |------applied, another term--> not applied: another entry was
 *      |                     |                               committed at its index
 *      |                     |------a renewal, on a stalled former leader--> outcome unknown
 *      |                     |------deadline, snapshot or shutdown--> outcome unknown
 *      |                     '------a plain put is committed--> its index and timestamp
 *      '--refused by the core--> not applied
 *
 * Once a write is proposed, it is reported as not applied only if another entry is committed at
 * its index. Losing leadership proves nothing, because the next leader may still commit the
 * entry.
 */
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"
#include "lib/kv/txn/txn.h"
#include "lib/replica/replica_internal.h"
#include "lib/replica/writes.h"

enum { REPLICA_GATHER_ENTRIES = 8 }; /* with fewer uncommitted ones, too few writes would gather */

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

static enum replica_route refuse_for_space(struct replica *replica, struct replica_answer *a)
{
    replica_space_lacked(replica, true);
    return refuse(replica, a, ERR_DISK_FULL, "the leader's disk is nearly full");
}

/* A write that has timed out stays in the log, and takes memory and disk space like one whose
 * client still waits. Plain puts that were answered at their commit are counted as well, but
 * replica_apply_committed answers those only while the log cache holds them. */
uint64_t replica_backlog(const struct replica *replica)
{
    uint64_t allowed = replica->options.cache_bytes_max;
    return replica->answered_footprint > allowed ? replica->answered_footprint - allowed : 0;
}

/* Returns REPLICA_HERE if this node leads, and can append to its log. */
static enum replica_route route(struct replica *replica, bool forwarded, raft_id *leader,
                                struct replica_answer *a)
{
    if (raft_removed(replica->raft))
        return refuse(replica, a, ERR_REMOVED, "this node was removed from the cluster");
    if (replica->shutting_down)
        return refuse(replica, a, ERR_SHUTTING_DOWN, "this node is shutting down");
    if (raft_state(replica->raft) != RAFT_LEADER) {
        *leader = raft_leader(replica->raft);
        if (*leader == 0)
            return refuse(replica, a, ERR_NO_LEADER, "no leader is known");
        if (forwarded)
            return refuse(replica, a, ERR_NO_LEADER, "this node is no longer the leader");
        replica->busy_until_us = replica->now_us + replica->options.idle_after_us;
        return REPLICA_FORWARD;
    }
    if (raft_handing_over(replica->raft))
        return refuse(replica, a, ERR_NO_LEADER, "leadership is being transferred");
    if (replica_refuses_clients(replica) || replica->install != INSTALL_NONE)
        return refuse(replica, a, ERR_NO_LEADER, "the leader is repairing its state");
    return REPLICA_HERE;
}

bool replica_gated(const struct replica *replica)
{
    return replica->header.format < STATE_FORMAT_SERVED;
}

/* A gated cluster cannot delete, so its switch must not depend on disk space. */
bool replica_admits_switch(struct replica *replica, const struct command *command,
                           struct replica_answer *a)
{
    raft_id leader;
    return REPLICA_HERE == (replica_gated(replica)
                                ? route(replica, true, &leader, a)
                                : replica_route_write(replica, command_encoded_bytes(command),
                                                      command_need(command), true, &leader, a));
}

enum replica_route replica_route_write(struct replica *replica, size_t bytes,
                                       enum command_need need, bool forwarded, raft_id *leader,
                                       struct replica_answer *a)
{
    const bool deletes = need != COMMAND_ADDS;
    const enum replica_route found = route(replica, forwarded, leader, a);
    if (found != REPLICA_HERE)
        return found;
    if (replica_gated(replica))
        return refuse(replica, a, ERR_NO_LEADER, "the leader has not switched the data format yet");
    uint64_t backlog = replica_backlog(replica);
    if (!replica_has_space(replica, backlog + bytes, deletes))
        return refuse_for_space(replica, a);
    if (!replica_others_have_space(replica, deletes))
        return refuse(replica, a, ERR_DISK_FULL, "the disks of too many members are nearly full");
    if (replica->stalled)
        return refuse(replica, a, ERR_NO_LEADER, "the leader's disk is not responding");
    /* Renewals have limits of their own above those of other writes, because load must not cost
     * a holder its lease. */
    if (need == COMMAND_RENEWS &&
        replica->pending_writes / 2 < replica->options.pending_writes_max &&
        (backlog + replica->pending_bytes + bytes) / 2 < replica->options.pending_bytes_max)
        return REPLICA_HERE;
    if (replica->pending_writes >= replica->options.pending_writes_max ||
        replica->pending_bytes + bytes > replica->options.pending_bytes_max)
        return refuse(replica, a, ERR_OVERLOADED, "too many writes are pending");
    /* Admit only writes that fit into the write buffer. Otherwise applying would pause, and
     * reads would have to wait for a flush. */
    if (replica->write_buffer_bytes + replica->pending_footprint >
        replica->options.write_buffer_bytes_max)
        return refuse(replica, a, ERR_OVERLOADED,
                      "the write buffer is full: the disk cannot keep up with the writes");
    if (backlog + replica->pending_bytes + bytes > replica->options.pending_bytes_max ||
        backlog + replica->pending_footprint + replica->write_buffer_bytes >
            replica->options.write_buffer_bytes_max) {
        MARK(BACKLOG_FULL);
        return refuse(replica, a, ERR_OVERLOADED, "too many earlier writes are not applied yet");
    }
    return REPLICA_HERE;
}

enum replica_route replica_preview_route(struct replica *replica, size_t bytes,
                                         enum command_need need, bool forwarded, raft_id *leader,
                                         struct replica_answer *a)
{
    const enum replica_route found =
        replica_route_write(replica, bytes, need, forwarded, leader, a);
    replica->stats.refused -= found == REPLICA_REFUSE;
    return found;
}

void replica_count_refusal(struct replica *replica)
{
    replica->stats.refused++;
}

uint64_t replica_buffer_used(const struct replica *replica)
{
    return replica->write_buffer_bytes + replica->pending_footprint + replica->answered_footprint;
}

uint64_t replica_buffer_max(const struct replica *replica)
{
    return replica->options.write_buffer_bytes_max;
}

/* Returns whether this node leads, and a write that it proposes now will be applied in the format, with
 * the shift, in the role and under the rights that it knows. */
static bool rules_settled(const struct replica *replica)
{
    return raft_state(replica->raft) == RAFT_LEADER && !replica->rules_batched &&
           replica->applied >= replica->may_change_rules;
}

bool replica_format_settled(const struct replica *replica)
{
    return replica->header.format == STATE_FORMAT_LATEST || rules_settled(replica);
}

bool replica_administrators_settled(const struct replica *replica)
{
    return replica->applied >= replica->may_change_administrators;
}

/* Applying the write checks it again. While the rules are not settled, that check alone decides. */
static bool has_right(struct replica *replica, const struct command *command,
                      struct replica_answer *a)
{
    int code =
        replica->auth && rules_settled(replica) ? auth_check_command(replica->auth, command) : 0;
    if (code == 0 || (code == ERR_FORBIDDEN && command->op == COMMAND_TXN &&
                      auth_any_user_may(&replica->header, command->steps)))
        return true;
    refuse(replica, a, code, "the sender has no right to this write");
    a->retryable = false;
    return false;
}

/* Logins may use most of the space for deletes, because nobody could delete without one. */
static bool leaves_space_for_deletes(const struct replica *replica, const struct command *command)
{
    struct auth_change change;
    if (command->op != COMMAND_TXN || !auth_change_of(command->steps, &change))
        return true;
    bool is_admin = change.action == AUTH_LOGIN && replica->auth &&
                    auth_check(replica->auth, command->who, AUTH_ADMIN) == 0;
    uint64_t margin = replica->margins.logins / (is_admin ? 2 : 1);
    return replica->delete_space >= margin && replica_majority_space(replica, true) >= margin;
}

bool replica_admits(struct replica *replica, struct command *command, struct replica_answer *a)
{
    return replica_admits_charge(replica, command, replica_charge_of(replica, command), a);
}

bool replica_admits_charge(struct replica *replica, struct command *command,
                           struct replica_charge charge, struct replica_answer *a)
{
    bool is_local = command->op == COMMAND_MIRROR || command->op == COMMAND_PREFER ||
                    command->op == COMMAND_STAGE;
    int refusal = is_local ? 0 : mirror_refusal(replica->header.mirror_role);
    if (refusal != 0) {
        refuse(replica, a, refusal, "this cluster takes no writes");
        return false;
    }
    if (!has_right(replica, command, a))
        return false;
    if (replica->header.over_quota && command_need(command) == COMMAND_ADDS) {
        refuse(replica, a, ERR_DISK_FULL, "the data exceeds --quota-backend-bytes");
        return false;
    }
    if (!leaves_space_for_deletes(replica, command)) {
        refuse(replica, a, ERR_DISK_FULL, "the disk space that is left is kept for deletes");
        return false;
    }
    if (replica_reservation_crowds_out(replica, charge)) {
        refuse(replica, a, ERR_OVERLOADED, "too many range deletes and revocations are pending");
        return false;
    }
    if (!replica_charge_fits(replica, command, charge)) {
        refuse_for_space(replica, a);
        return false;
    }
    return true;
}

/* Followers that know only the worst case accept the entry once they see that it is awaited. */
bool replica_admits_step(struct replica *replica, const struct command *command,
                         uint64_t cost_bytes, bool frees, struct replica_answer *a)
{
    const struct replica_charge charge = {.overflow = replica_charge_of(replica, command).overflow};
    const size_t size = command_encoded_bytes(command);
    const uint64_t bytes = replica_backlog(replica) + size +
                           replica_reserved_bytes(replica, charge) +
                           (cost_bytes + (frees ? 0 : replica->margins.puts)) / REPLICA_COPIES;
    raft_id leader;
    return (frees || !replica->header.over_quota) && replica_has_space(replica, bytes, true) &&
           bytes <= replica_majority_space(replica, true) / REPLICA_COPIES &&
           replica_route_write(replica, size, COMMAND_FREES, true, &leader, a) == REPLICA_HERE;
}

/* If the sequence number is old or the session has been forgotten, the outcome is unknown,
 * because an earlier attempt may have been applied. */
enum outcome replica_refusal_outcome(int status)
{
    return status == ERR_SEQ_OLD || status == ERR_SESSION_UNKNOWN ? OUTCOME_UNKNOWN
                                                                  : OUTCOME_NOT_APPLIED;
}

static struct entry *command_entry(struct replica *replica, struct command *command)
{
    const struct slice plain = command->steps;
    struct buf packed = {};
    if (command->op == COMMAND_TXN && command->seq == 0 && plain.len <= TXN_BYTES_MAX) {
        txn_pack(plain, &packed);
        command->steps = slice_of(packed.data, packed.len);
    }
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(command));
    command_encode(command, e->data);
    entry_seal(e);
    command->steps = plain;
    buf_release(&packed);
    e = command_compress(e);
    replica->stats.proposed_bytes += e->size;
    replica->stats.proposed_stored_bytes += entry_stored_bytes(e);
    return e;
}

static bool changes_rules(const struct command *command)
{
    struct txn_step step;
    struct slice steps = command->steps;
    while (command->op == COMMAND_TXN && txn_step_next(&steps, &step) && step.part <= TXN_THEN)
        if (step.part == TXN_THEN)
            return step.kind == TXN_ADVANCE || step.kind == TXN_AUTH;
    struct shard_step shard;
    if (command->op == COMMAND_SHARD && shard_step_decode(command->shard, &shard))
        return shard.kind != SHARD_PURGE;
    return command->op == COMMAND_UPGRADE || command->op == COMMAND_MIRROR ||
           command->op == COMMAND_STAGE;
}

/* The wall clock was last read before the loop slept. A write must not seem older than the moment at which it was
 * sent, because reads find the past by these timestamps. */
static uint64_t wall_ms_at(const struct replica *replica, uint64_t now_us)
{
    return replica->wall_ms +
           (now_us > replica->wall_read_us ? (now_us - replica->wall_read_us) / 1000 : 0);
}

void replica_write_request(struct replica *replica, struct replica_request *r,
                           struct command *command, uint64_t now_us)
{
    ASSERT(r->state == REPLICA_IDLE && r->write);
    r->number = ++replica->requests;
    command->wall_ms = wall_ms_at(replica, now_us);
    command->cluster_time_ms = replica_cluster_time_ms(replica, now_us);
    command->delete_limit = replica_delete_limit(replica, command);
    r->entry = command_entry(replica, command);
    r->plain = command->op == COMMAND_PUT && command->condition == CONDITION_NONE &&
               command->client.len == 0 && rules_settled(replica) &&
               r->served_revision == replica->header.shard_revision;
    r->wall_ms = command->wall_ms;
    r->state = REPLICA_BATCHED;
    replica->pending_writes++;
    replica->pending_peaks[0] = MAX(replica->pending_peaks[0], replica->pending_writes);
    replica->pending_bytes += r->entry->size;
    replica->pending_footprint += entry_footprint(command_weight(r->entry));
    r->renews = command_need(command) == COMMAND_RENEWS;
    replica->may_hold_renewals |= r->renews;
    if (!r->renews)
        replica_admission_paced(replica, entry_footprint(command_weight(r->entry)), now_us);
    replica->rules_batched |= changes_rules(command);
    if (replica->auth && auth_command_changes_rights(command) &&
        auth_check(replica->auth, command->who, AUTH_ADMIN) == 0)
        replica->may_change_administrators = UINT64_MAX;
    TAILQ_INSERT_TAIL(&replica->write_batch, r, link);
    replica->write_batch_count++;
    replica->write_batch_bytes += entry_stored_bytes(r->entry);
    replica_reservation_add(replica, replica_charge_of(replica, command),
                            raft_last_index(replica->raft) + replica->write_batch_count);
}

/* The writes were never proposed, so their outcome is not_applied. */
void replica_writes_refuse(struct replica *replica, struct replica_list *batch, int code)
{
    struct replica_request *r;
    const char *why = "this node is no longer the leader";
    switch (code) {
    case ERR_OVERLOADED: why = "too many entries are waiting to be committed"; break;
    case ERR_SHUTTING_DOWN: why = "this node is shutting down"; break;
    case ERR_AGAIN: why = "leadership is being transferred"; [[fallthrough]];
    default: code = ERR_NO_LEADER;
    }
    while ((r = TAILQ_FIRST(batch)) != nullptr) {
        TAILQ_REMOVE(batch, r, link);
        replica_answer_error(replica, r, code, OUTCOME_NOT_APPLIED, why);
    }
}

/* A dense version can be foreseen only if each entry before it that is not applied yet takes one, as a plain put does. */
static bool knows_version(struct replica *replica, raft_index put)
{
    if (put != replica->last_put + 1)
        replica->first_put = put;
    replica->last_put = put;
    return !state_is_dense(&replica->header) || replica->applied + 1 >= replica->first_put;
}

/* Proposes as many writes from the head of the batch as one step takes. */
static void propose(struct replica *replica, uint64_t now_us)
{
    struct entry *entries[REPLICA_BATCH_MAX];
    struct replica_list batch = TAILQ_HEAD_INITIALIZER(batch);
    struct raft_event event = {.type = RAFT_PROPOSE, .now_us = now_us};
    struct replica_request *r;
    uint32_t n = 0;
    uint64_t footprint = 0;
    while (n < REPLICA_BATCH_MAX && (r = TAILQ_FIRST(&replica->write_batch)) != nullptr) {
        TAILQ_REMOVE(&replica->write_batch, r, link);
        TAILQ_INSERT_TAIL(&batch, r, link);
        entries[n++] = r->entry;
        footprint += entry_footprint(command_weight(r->entry));
        replica->write_batch_bytes -= entry_stored_bytes(r->entry);
    }
    replica->write_batch_count -= n;
    ASSERT((replica->write_batch_count == 0) == TAILQ_EMPTY(&replica->write_batch));
    if (replica->rules_batched)
        replica->may_change_rules = raft_last_index(replica->raft) + n;
    replica->rules_batched &= replica->write_batch_count > 0;
    event.propose.count = n;
    int code = replica_step(replica, &event, entries, n);
    if (code != 0) {
        if (replica->may_change_rules > raft_last_index(replica->raft))
            replica->may_change_rules = raft_last_index(replica->raft);
        replica_writes_refuse(replica, &batch, code);
        return;
    }
    replica->stats.proposals += n;
    replica_admission_proposed(replica, entries, n, now_us);
    replica->join.proposed += footprint;
    /* The step that proposes the writes never commits them, so it is safe to index them
     * afterwards. */
    while ((r = TAILQ_FIRST(&batch)) != nullptr) {
        TAILQ_REMOVE(&batch, r, link);
        r->index = r->entry->index;
        r->term = r->entry->term;
        if (command_has_delete_limit(r->entry))
            replica->large_index = r->index;
        r->plain = r->plain && knows_version(replica, r->index);
        if (!r->plain)
            replica->awaited = r->index;
        r->state = REPLICA_APPLYING;
        RB_INSERT(replica_index_tree, &replica->writes, r);
        replica_deadline_set(replica, r);
    }
}

/* Two uncommitted proposals keep the members busy. */
static bool pipeline_is_full(const struct replica *replica)
{
    const raft_index commit = raft_commit_index(replica->raft);
    return commit < replica->proposals[1] &&
           commit + REPLICA_GATHER_ENTRIES <= replica->proposals[0];
}

/* Clients that were answered together return within a moment. If the first of them got a proposal of their own, the batches
 * would split into ever smaller ones. Two halves suffice to keep both the event loop and the disks busy. */
static bool more_writes_are_expected(const struct replica *replica)
{
    const uint32_t peak = MAX(replica->pending_peaks[0], replica->pending_peaks[1]);
    return replica->options.gather_peak > 0 && peak >= replica->options.gather_peak &&
           replica->write_batch_count < peak / 2;
}

/* Returns the time until which writes gather, which may have passed. Each proposal costs every member a message and a
 * sync, however few writes it has. */
static uint64_t gathers_until(const struct replica *replica)
{
    const bool proposes = raft_state(replica->raft) == RAFT_LEADER &&
                          !raft_handing_over(replica->raft) && !replica->shutting_down;
    return proposes && (pipeline_is_full(replica) || more_writes_are_expected(replica))
               ? replica->proposed_us + replica->options.batch_delay_us
               : 0;
}

/* Returns whether this former leader is stalled, and may hold renewals that it cannot answer. A
 * stalled member applies nothing, while the leases run on under its successor. */
static bool strands_renewals(const struct replica *replica)
{
    return replica->stalled && replica->may_hold_renewals && raft_leader(replica->raft) != 0 &&
           raft_state(replica->raft) != RAFT_LEADER;
}

uint64_t replica_writes_wake_us(const struct replica *replica)
{
    if (strands_renewals(replica))
        return 0;
    return replica->write_batch_count == 0 ? UINT64_MAX : gathers_until(replica);
}

void replica_writes_propose(struct replica *replica, uint64_t now_us)
{
    if (now_us < replica_writes_wake_us(replica)) {
        if (replica->write_batch_count > 0 && !pipeline_is_full(replica))
            MARK(PEAK_AWAITED);
        return;
    }
    while (replica->write_batch_count > 0)
        propose(replica, now_us);
    if (replica->may_change_administrators == UINT64_MAX)
        replica->may_change_administrators = raft_last_index(replica->raft);
    replica->proposals[1] = replica->proposals[0];
    replica->proposals[0] = raft_last_index(replica->raft);
    replica->proposed_us = now_us;
    replica->pending_peaks[1] = replica->pending_peaks[0];
    replica->pending_peaks[0] = replica->pending_writes;
}

/* Answers the plain puts up to `up_to`, which are committed: a majority has them on disk, though
 * perhaps not this node. That is safe before they are applied. The answer to a plain put does
 * not depend on the state, and any later read, other than a stale one, waits until these entries
 * are handed to the state machine. */
void replica_writes_committed(struct replica *replica, raft_index up_to)
{
    struct replica_list settled = TAILQ_HEAD_INITIALIZER(settled);
    struct replica_request *r, *next;
    if (up_to <= replica->answered_index)
        return;
    struct replica_request key = {.index = replica->answered_index + 1};
    replica->answered_index = up_to;
    for (r = RB_NFIND(replica_index_tree, &replica->writes, &key); r && r->index <= up_to;
         r = next) {
        next = RB_NEXT(replica_index_tree, &replica->writes, r);
        if (r->plain && r->term == raft_term_at(replica->raft, r->index)) {
            RB_REMOVE(replica_index_tree, &replica->writes, r);
            TAILQ_INSERT_TAIL(&settled, r, link);
        }
    }
    while ((r = TAILQ_FIRST(&settled)) != nullptr) {
        struct replica_answer a = {
            .result = {.index = r->index,
                       .version = replica->version + (r->index - replica->applied),
                       .timestamp_ms = r->wall_ms}};
        TAILQ_REMOVE(&settled, r, link);
        replica_request_finish(replica, r, &a);
    }
}

/* An entry has been applied, which decides the outcome of every write proposed at its index. */
void replica_writes_resolve(struct replica *replica, const struct replica_applied_entry *e)
{
    struct replica_request key = {.index = e->result.index};
    struct replica_request *r;
    bool awaited = false;
    while ((r = RB_NFIND(replica_index_tree, &replica->writes, &key)) != nullptr &&
           r->index == e->result.index) {
        RB_REMOVE(replica_index_tree, &replica->writes, r);
        if (r->term == e->term) {
            struct replica_answer a = {.result = e->result};
            awaited = true;
            replica_request_finish(replica, r, &a);
        } else {
            MARK(REPLACED);
            replica_answer_error(
                replica, r, ERR_NO_LEADER, OUTCOME_NOT_APPLIED,
                "this node lost leadership, and another entry was committed in place of the write");
        }
    }
    /* The few entries that the leader created itself were never counted, so stop at zero. */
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
    while ((r = RB_MIN(replica_index_tree, &replica->writes)) != nullptr && r->index <= up_to) {
        RB_REMOVE(replica_index_tree, &replica->writes, r);
        MARK(SUPERSEDED);
        replica_answer_error(replica, r, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                             "this node lost leadership and then installed a snapshot, so it "
                             "cannot tell whether the write took effect");
    }
}

void replica_writes_release_renewals(struct replica *replica)
{
    struct replica_list released = TAILQ_HEAD_INITIALIZER(released);
    struct replica_request *r, *next;
    if (!strands_renewals(replica))
        return;
    replica->may_hold_renewals = false;
    for (r = RB_MIN(replica_index_tree, &replica->writes); r; r = next) {
        next = RB_NEXT(replica_index_tree, &replica->writes, r);
        if (r->renews) {
            RB_REMOVE(replica_index_tree, &replica->writes, r);
            TAILQ_INSERT_TAIL(&released, r, link);
        }
    }
    while ((r = TAILQ_FIRST(&released)) != nullptr) {
        TAILQ_REMOVE(&released, r, link);
        replica_answer_error(replica, r, ERR_NO_LEADER, OUTCOME_UNKNOWN,
                             "this node lost leadership while its disk was not responding; the "
                             "renewal may still take effect");
    }
}

/* An entry that overtakes gathering writes must not be stamped later than they are, or the clock would seem to go back. */
static uint64_t wall_ms_ahead_of_batch(const struct replica *replica, uint64_t now_us)
{
    uint64_t wall_ms = wall_ms_at(replica, now_us);
    const struct replica_request *r = TAILQ_FIRST(&replica->write_batch);
    return r && r->wall_ms < wall_ms ? r->wall_ms : wall_ms;
}

uint64_t replica_logged_until_ms(const struct replica *replica, uint64_t now_us, uint64_t wall_ms)
{
    const struct replica_request *r;
    uint64_t until_ms = wall_ms_at(replica, now_us);
    TAILQ_FOREACH(r, &replica->write_batch, link)
    {
        until_ms = r->wall_ms < until_ms ? r->wall_ms : until_ms;
    }
    return wall_ms < until_ms ? wall_ms : until_ms;
}

raft_index replica_propose_own(struct replica *replica, struct command *command, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_PROPOSE, .now_us = now_us, .propose.count = 1};
    command->wall_ms = wall_ms_ahead_of_batch(replica, now_us);
    command->cluster_time_ms = replica_cluster_time_ms(replica, now_us);
    command->delete_limit = replica_delete_limit(replica, command);
    struct entry *e = command_entry(replica, command);
    raft_index index = replica_step(replica, &event, &e, 1) == 0 ? e->index : 0;
    entry_unref(e);
    return index;
}
