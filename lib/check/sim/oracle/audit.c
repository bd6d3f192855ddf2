/* Audit of a replica: client requests, cluster time, the state machine, stalls and the disk. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/lease/lease.h"

void audit_start(struct sim_node *n)
{
    n->ledger = (struct ledger){.wall_ms = sim_wall_ms(n),
                                .wall_read_us = sim_clock(n),
                                .time_ms = state_cluster_time_ms(n->state),
                                .applied = n->handed,
                                .has_leases = state_header(n->state)->leases > 0,
                                .checkpointed = n->handed,
                                .members_changed = true,
                                .space = UINT64_MAX,
                                .delete_space = UINT64_MAX};
}

/* ---- writes ---- */

/* Renewals may use twice as much as other writes, and ignore the write buffer. */
static bool is_overloaded(const struct sim_node *n, enum command_need need, uint64_t backlog,
                          size_t bytes)
{
    const struct ledger *l = &n->ledger;
    const struct replica_options *o = &n->options;
    if (need == COMMAND_RENEWS)
        return l->writes >= 2 * o->pending_writes_max ||
               backlog + l->write_bytes + bytes >= 2 * o->pending_bytes_max;
    return l->writes >= o->pending_writes_max ||
           backlog + l->write_bytes + bytes > o->pending_bytes_max ||
           backlog + l->write_footprint + l->write_buffer_bytes > o->write_buffer_bytes_max;
}

void audit_route(struct sim_node *n, size_t bytes, enum command_need need, bool forwarded,
                 enum replica_route route, const struct replica_answer *a)
{
    struct ledger *l = &n->ledger;
    const struct raft *r = replica_raft(n->replica);
    bool leads = raft_state(r) == RAFT_LEADER, deletes = need != COMMAND_ADDS;
    uint64_t backlog = route == REPLICA_REFUSE ? audit_backlog(n) : 0;
    bool full =
        AUDIT_COPIES * (backlog + l->write_bytes + bytes) > (deletes ? l->delete_space : l->space);
    const struct {
        int code;
        bool holds;
    } reasons[] = {
        {ERR_REMOVED, raft_removed(r)},
        {ERR_SHUTTING_DOWN, l->stopping},
        {ERR_NO_LEADER,
         leads ? raft_handing_over(r) || n->witness.stalled || replica_stalled(n->replica)
               : forwarded || raft_leader(r) == 0},
        {ERR_DISK_FULL,
         leads && (full || audit_others_lack_space(n, deletes, route != REPLICA_REFUSE))},
        {ERR_OVERLOADED, leads && is_overloaded(n, need, backlog, bytes)},
    };
    if (route == REPLICA_HERE && is_overloaded(n, COMMAND_ADDS, audit_backlog(n), bytes) &&
        need == COMMAND_RENEWS) {
        MARK(RENEWAL_PASSES);
        l->overdrawn = true;
    }
    bool founded = route == (leads ? REPLICA_HERE : REPLICA_FORWARD);
    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++) {
        SIM_MUST(n, route == REPLICA_REFUSE || !reasons[i].holds,
                 "accepts a write that it must refuse");
        founded |= reasons[i].holds && reasons[i].code == a->code;
    }
    SIM_MUST(n, founded, "refuses a write for a reason that does not apply");
    SIM_MUST(n,
             route != REPLICA_REFUSE ||
                 (a->outcome == OUTCOME_NOT_APPLIED && a->retryable == !raft_removed(r)),
             "refuses a write with the wrong outcome or retryable flag");
    /* A lack of space or memory may concern this write alone; health.c checks that over time. */
    if (leads && route == REPLICA_REFUSE && a->code != ERR_DISK_FULL && a->code != ERR_OVERLOADED)
        SIM_MUST(n, replica_obstacle(n->replica, sim_clock(n)) != REPLICA_NO_OBSTACLE,
                 "refuses all writes as leader, but reports no obstacle");
}

void audit_admission(struct sim_node *n, const struct sim_record *r, const struct command *c,
                     const struct replica_answer *refusal)
{
    const struct ledger *l = &n->ledger;
    SIM_MUST(n, !refusal || refusal->outcome == OUTCOME_NOT_APPLIED,
             "refuses a write with the wrong outcome");
    bool is_local = r->kind == SIM_MIRROR || r->kind == SIM_PREFER;
    int closed = is_local ? 0 : sim_model_closed(n->sim, l->applied);
    if (closed != 0) {
        SIM_MUST(n, refusal && refusal->code == closed && refusal->retryable,
                 "does not refuse a write properly while its cluster takes none");
        return;
    }
    if (!refusal || refusal->code == ERR_DISK_FULL) {
        audit_reservation_of_write(n, c, refusal != nullptr);
        return;
    }
    SIM_MUST(n, sim_is_denial(refusal->code), "refuses a write without a reason");
    SIM_MUST(n, !refusal->retryable, "invites the retry of a write that is not allowed");
    audit_denial(n, r, refusal->code);
}

static uint64_t stood_us(const struct sim_node *n)
{
    return n->ledger.stood_us + sim_clock(n) - sim_min(n->ledger.stands_us, sim_clock(n));
}

/* Records from when the leader's cluster time may stand still. It may do so while renewals are
 * refused, or have had to wait for two election timeouts or half of the shortest TTL. */
void audit_standstill(struct sim_node *n)
{
    const struct raft *r = replica_raft(n->replica);
    struct ledger *l = &n->ledger;
    const uint64_t now_us = sim_clock(n);
    if (raft_commit_index(r) == raft_last_index(r))
        l->commit_waits_us = UINT64_MAX;
    else if (raft_commit_index(r) != l->commit || l->commit_waits_us == UINT64_MAX)
        l->commit_waits_us = now_us;
    l->commit = raft_commit_index(r);
    const bool lacks_space = l->delete_space <= AUDIT_COPIES * l->write_bytes ||
                             audit_others_lack_space(n, true, false) || audit_buffer_full(n);
    const bool refuses = !raft_leader_ready(r) || raft_handing_over(r) ||
                         replica_stalled(n->replica) || replica_installing(n->replica) ||
                         replica_refuses_clients(n->replica) || (l->has_leases && lacks_space);
    const uint64_t since_us =
        sim_min(l->commit_waits_us,
                n->witness.durable < n->witness.issued ? n->witness.write_us : UINT64_MAX);
    const uint64_t patience_us = sim_min(2 * n->election_us, LEASE_TTL_MIN_MS * 1000 / 2);
    if (refuses)
        l->stands_us = sim_min(l->stands_us, now_us);
    else if (since_us != UINT64_MAX)
        l->stands_us = sim_min(l->stands_us, sim_max(since_us + patience_us, now_us));
}

/* Checks the cluster time of a leader's command. Apart from standstills, that time must continue
 * from the time of the applied entries, at the rate of the leader's clock. */
void audit_time(struct sim_node *n, const struct command *c)
{
    const struct ledger *l = &n->ledger;
    uint64_t led_for_ms = (sim_clock(n) - l->led_us) / 1000;
    uint64_t ran_ms = (sim_clock(n) - l->led_us - stood_us(n)) / 1000;
    SIM_MUST(n, c->cluster_time_ms >= sim_max(l->time_ms, l->led_ms + ran_ms),
             "lets cluster time stand still or go backwards");
    SIM_MUST(n, c->cluster_time_ms <= l->led_max_ms + led_for_ms, "lets cluster time jump ahead");
    n->sim->time_max_ms = sim_max(n->sim->time_max_ms, c->cluster_time_ms);
}

void audit_command(struct sim_node *n, struct sim_op *op, const struct command *c)
{
    struct ledger *l = &n->ledger;
    bool packs = c->op == COMMAND_TXN && c->seq == 0;
    op->bytes = op->replica.entry->size;
    SIM_MUST(n,
             packs ? op->bytes < command_encoded_bytes(c) : op->bytes == command_encoded_bytes(c),
             "packs the steps of the wrong transactions");
    op->weight = entry_held_bytes(op->replica.entry) +
                 (c->op == COMMAND_BATCH ? c->write_count * COMMAND_ROW_BYTES : 0);
    if (c->op >= COMMAND_TXN)
        op->weight = command_weight(op->replica.entry);
    l->writes++;
    l->write_bytes += op->bytes;
    l->write_footprint += entry_footprint(op->weight);
    SIM_MUST(n, c->wall_ms == l->wall_ms + (sim_clock(n) - l->wall_read_us) / 1000,
             "stamps a write with a time that differs from its wall clock");
    audit_time(n, c);
}

static void begins_to_lead(struct sim_node *n, uint64_t now_us)
{
    struct ledger *l = &n->ledger;
    l->led_us = now_us;
    l->stood_us = 0;
    l->own_bytes = l->own_footprint = l->index_step = 0;
    for (raft_id id = 1; id <= SIM_NODES_MAX; id++)
        l->peers[id].condition = PEER_SOUND;
    l->led_ms = l->time_ms;
    l->led_max_ms = n->sim->time_max_ms;
}

static void check_write_answer(const struct sim_node *n, const struct sim_op *op,
                               const struct replica_answer *a)
{
    const struct replica_request *r = &op->replica;
    bool committed = r->index > 0 && sim_check_is_committed(n->sim, r->index, r->term);
    bool hopeless = r->index == 0 || (r->index <= n->sim->check.commit && !committed);
    if (a->code == 0) {
        SIM_MUST(n, committed && a->result.index == r->index,
                 "acknowledges a write that is not committed");
        sim_model_answered(n, op, &a->result);
    } else if (a->outcome == OUTCOME_NOT_APPLIED) {
        SIM_MUST(n, hopeless,
                 "reports not_applied for a write that is committed or may still commit");
    } else {
        const bool is_released = sim_need(&n->sim->model.records[op->record]) == COMMAND_RENEWS &&
                                 replica_stalled(n->replica) &&
                                 raft_state(replica_raft(n->replica)) != RAFT_LEADER;
        SIM_MUST(n,
                 a->outcome == OUTCOME_UNKNOWN && r->index > 0 &&
                     (n->dying || is_released || sim_clock(n) >= r->deadline_us ||
                      r->index <= n->install_cut.index),
                 "reports an unknown outcome for a write without a reason");
    }
    SIM_MUST(n, a->code == 0 || a->retryable == (a->outcome == OUTCOME_NOT_APPLIED),
             "sets the wrong retryable flag on a failed write");
}

/* ---- reads ---- */

static bool may_refuse_read(const struct sim_node *n, const struct replica_request *r, int code)
{
    const struct raft *core = replica_raft(n->replica);
    bool late = sim_clock(n) >= r->deadline_us, alone = raft_leader(core) == 0;
    switch (code) {
    case ERR_OVERLOADED:
        return n->ledger.reads > n->options.pending_reads_max || n->witness.reads > WITNESS_READS;
    case ERR_REMOVED: return raft_removed(core);
    case ERR_SHUTTING_DOWN: return n->dying;
    case ERR_TIMEOUT: return late;
    case ERR_TOO_STALE: return r->max_stale_us > 0 && (late || alone);
    case ERR_NO_LEADER:
        return n->witness.diverged || ((late || alone) && (r->max_stale_us == 0 || r->term > 0));
    default: return false;
    }
}

void audit_answer(struct sim_node *n, const struct sim_op *op, const struct replica_answer *a)
{
    if (op->replica.write) {
        check_write_answer(n, op, a);
        n->ledger.writes--;
        n->ledger.write_bytes -= op->bytes;
        n->ledger.write_footprint -= entry_footprint(op->weight);
    } else {
        SIM_MUST(n,
                 may_refuse_read(n, &op->replica, a->code) &&
                     a->retryable == (a->code != ERR_REMOVED),
                 "refuses a read for a reason that does not apply");
        n->ledger.reads--;
    }
}

/* Checks the read against everything committed before it arrived, whether or not a client knew
 * of it. */
void audit_read(struct sim_node *n, const struct sim_op *op)
{
    const struct sim *s = n->sim;
    const struct replica_request *r = &op->replica;
    SIM_MUST(n, !n->witness.diverged && !raft_removed(replica_raft(n->replica)),
             "reads its state although it has diverged or was removed");
    SIM_MUST(n, r->mode == REPLICA_READ_LEASE || r->read_lease_until_us == 0,
             "uses its read lease for a read that did not allow it");
    if (n->handed >= op->commit || (r->mode == REPLICA_STALE && r->max_stale_us == 0))
        return;
    SIM_MUST(n, r->mode == REPLICA_STALE,
             "serves a read that misses entries committed before the read arrived");
    uint64_t age_us = s->now_us - s->check.committed[n->handed + 1].at_us;
    SIM_MUST(n, age_us <= r->max_stale_us + sim_drift_us(s, age_us) + 1,
             "serves a read that is staler than the client allowed");
}

void audit_read_served(struct sim_node *n, const struct sim_op *op)
{
    const struct raft *r = replica_raft(n->replica);
    uint64_t read_lease_us = op->replica.read_lease_until_us;
    SIM_MUST(n, !n->witness.diverged, "returns the result of a read although it has diverged");
    SIM_MUST(n,
             read_lease_us == 0 ||
                 (sim_clock(n) < read_lease_us && raft_read_lease_until_us(r) != 0 &&
                  op->replica.term == raft_term_current(r)),
             "returns the result of a lease read after its read lease has ended");
    n->ledger.reads--;
}

/* ---- the state machine ---- */

void audit_handed(struct sim_node *n, struct entry **entries, size_t count)
{
    struct ledger *l = &n->ledger;
    bool from_disk = n->due == SIM_DUE_LOG_READ; /* they were requested while there was capacity */
    SIM_MUST(n, !replica_installing(n->replica),
             "applies entries while a snapshot waits to be installed");
    if (l->applied == n->handed)
        l->apply_us = sim_clock(n);
    for (size_t i = 0; i < count; i++) {
        SIM_MUST(n,
                 from_disk ||
                     (l->handed_bytes < n->options.apply_ahead_bytes && !audit_buffer_full(n)),
                 "gives the state machine more entries than its limits allow");
        l->handed_bytes += command_weight(entries[i]);
        if (command_has_delete_limit(entries[i])) {
            SIM_MUST(n, l->large_applying <= l->applied,
                     "gives the state machine two entries with a ceiling at once");
            l->large_applying = entries[i]->index;
        }
    }
}

void audit_applied(struct sim_node *n, const struct replica_applied_entry *results, size_t count)
{
    struct ledger *l = &n->ledger;
    for (size_t i = 0; i < count; i++) {
        l->handed_bytes -= results[i].bytes;
        audit_own_applied(n, &results[i]);
    }
    l->applied += count;
    audit_reservations_release(n);
    l->has_leases = n->sim->model.after[l->applied].header.leases > 0;
    l->apply_us = sim_clock(n);
    l->time_ms = sim_max(l->time_ms, results[count - 1].cluster_time_ms);
}

static bool disk_can_stall(const struct sim_node *n, bool leads)
{
    return !leads || (n->ledger.delete_space > 0 && n->witness.issued != n->witness.probe);
}

/* When the disk or the state machine will count as stalled; UINT64_MAX if neither has pending
 * work. */
static uint64_t stall_us(const struct sim_node *n, bool disk_counts)
{
    const struct witness *w = &n->witness;
    uint64_t due_us =
        n->ledger.applied < n->handed ? n->ledger.apply_us + n->election_us + 1 : UINT64_MAX;
    if (disk_counts && w->durable < w->issued)
        due_us = sim_min(due_us, audit_write_due_us(n) + 1);
    return due_us;
}

/* Checks that a stall is justified. The core is told of a stall for an overdue write or apply, for
 * a tail that cannot commit, or for both at once. */
static void check_stall(struct sim_node *n, uint64_t now_us)
{
    const bool led = raft_state(n->before) == RAFT_LEADER;
    const bool may_abstain = led && !raft_leader_ready(n->before) && n->ledger.lack_heard;
    if (replica_stalled(n->replica))
        SIM_MUST(n, now_us >= stall_us(n, disk_can_stall(n, led)),
                 "reports a stall although no write or apply is overdue");
    else
        SIM_MUST(n, may_abstain,
                 "gives up leadership although its no-op is not blocked by a lack of disk space");
    if (may_abstain)
        n->ledger.abstains_until_us = now_us + 12 * n->election_us;
}

static void note_uncommitted(struct sim_node *n, const struct raft *r)
{
    if (raft_state(r) == RAFT_LEADER && raft_commit_index(r) < raft_last_index(r))
        n->ledger.uncommitted_us = sim_clock(n);
}

void audit_step(struct sim_node *n, const struct raft_event *event, const struct raft_update *u)
{
    struct ledger *l = &n->ledger;
    SIM_MUST(n, !n->installing, "steps its core during a snapshot installation");
    l->at_once = false;
    note_uncommitted(n, n->before);
    if (event->type == RAFT_MESSAGE)
        audit_message(n, event->message);
    else if (event->type == RAFT_UNREACHABLE)
        l->peers[event->peer].flows = false;
    else if (event->type == RAFT_STALL && event->ok)
        check_stall(n, event->now_us);
    else if (event->type == RAFT_DIVERGED && event->ok)
        MARK(DIVERGED);
    else if (event->type == RAFT_DIVERGED)
        MARK(HEALED);
    for (uint32_t i = 0; i < u->message_count; i++) {
        const struct raft_message *m = &u->messages[i];
        if (m->type != RAFT_APPEND)
            continue;
        l->peers[m->to].flows &= m->prev_index == l->peers[m->to].decided;
        l->peers[m->to].decided = m->prev_index + m->entry_count;
    }
    for (raft_id id = 1; u->state_changed && id <= SIM_NODES_MAX; id++)
        l->peers[id].flows = false;
    l->stood_us = stood_us(n); /* a standstill ends with the first step that has no reason for it */
    l->stands_us = UINT64_MAX;
    if (u->state_changed && raft_state(replica_raft(n->replica)) == RAFT_LEADER)
        begins_to_lead(n, event->now_us);
    audit_standstill(n);
    if (u->configuration_changed)
        l->left |= witness_sets_of(raft_configuration_latest(n->before)).members &
                   ~n->witness.sets.members;
    l->members_changed |= u->configuration_changed;
}

/* ---- between calls into the replica ---- */

/* A renewal may wait for the next proposal, the log and the state machine, but never for the brake or a flush. */
static void check_renewal(const struct sim_node *n, const struct replica_request *r,
                          uint64_t wake_us)
{
    const struct raft *core = replica_raft(n->replica);
    bool may_apply = r->state == REPLICA_APPLYING && raft_state(core) == RAFT_LEADER &&
                     r->index <= sim_min(raft_commit_index(core), raft_durable_index(core));
    SIM_MUST(n, r->state != REPLICA_BATCHED || wake_us <= sim_clock(n) + n->options.batch_delay_us,
             "holds back the renewal of a lease");
    SIM_MUST(n,
             r->state != REPLICA_APPLYING || wake_us == 0 || !replica_stalled(n->replica) ||
                 replica_installing(n->replica) || raft_leader(core) == 0 ||
                 raft_state(core) == RAFT_LEADER,
             "keeps a renewal during a stall, although another member leads");
    SIM_MUST(n,
             !may_apply || !n->ledger.has_leases || n->ledger.applied < n->handed ||
                 n->disk.read_count > 0,
             "leaves a committed renewal unanswered while its state machine is idle");
}

static void check_requests(const struct sim_node *n, uint64_t wake_us)
{
    const struct sim *s = n->sim;
    for (uint32_t i = 0; n->ledger.reads + n->ledger.writes > 0 && i < s->op_made; i++) {
        const struct sim_op *op = &s->ops[i];
        const struct replica_request *r = &op->replica;
        if (!op->held || op->at != n->id || r->state == REPLICA_READING)
            continue;
        SIM_MUST(n, wake_us <= r->deadline_us, "plans to sleep past the deadline of a request");
        SIM_MUST(n,
                 r->state != REPLICA_APPLYING ||
                     r->index > (r->write ? n->ledger.applied : n->handed),
                 "leaves a request waiting for an entry that is already applied");
        SIM_MUST(n, r->state != REPLICA_AWAITS_READ_INDEX || n->witness.reads > 0,
                 "leaves a read waiting for a read index that it has not requested");
        if (r->write && sim_need(&s->model.records[op->record]) == COMMAND_RENEWS)
            check_renewal(n, r, wake_us);
        SIM_MUST(n, r->state != REPLICA_BATCHED || wake_us <= sim_clock(n) + s->plan.heartbeat_us,
                 "leaves a batched request waiting for longer than a heartbeat interval");
    }
}

/* An idle member may let a few puts wait, for a short time. */
static bool may_wait_to_apply(const struct sim_node *n, const struct raft *r)
{
    const struct raft_options *o = &n->options.raft;
    raft_index last = sim_min(raft_commit_index(r), raft_durable_index(r));
    return o->lazy_us > 0 && n->ledger.reads == 0 && last - n->handed < o->lazy_entries &&
           replica_wake_us(n->replica) <= sim_clock(n) + o->lazy_us;
}

static void check_memory(const struct sim_node *n, const struct raft *r)
{
    const struct ledger *l = &n->ledger;
    struct replica_stats f;
    bool full = audit_buffer_full(n);
    raft_index durable = raft_durable_index(r);
    raft_index spare = raft_state(r) == RAFT_LEADER ? n->handed : durable;
    replica_stats(n->replica, &f);
    SIM_MUST(n,
             f.pending_writes == l->writes && f.pending_bytes == l->write_bytes &&
                 f.pending_reads == l->reads && l->reads <= n->options.pending_reads_max,
             "miscounts its pending requests");
    SIM_MUST(n, f.cache_entries >= raft_last_index(r) - durable,
             "evicts entries from memory before they are on its disk");
    SIM_MUST(n,
             (f.cache_entries > 0 || f.cache_bytes == 0) &&
                 (f.cache_bytes <= n->options.cache_bytes_max ||
                  f.cache_entries <= raft_last_index(r) - spare),
             "keeps more of its log in memory than it may");
    SIM_MUST(n,
             f.cache_bytes <=
                     n->options.cache_bytes_max + audit_pending_max(n) + l->largest_bytes ||
                 f.cache_entries == raft_last_index(r) - durable,
             "exceeds its memory bound with entries that are already on its disk");
    SIM_MUST(n,
             n->handed >= sim_min(raft_commit_index(r), durable) || full ||
                 l->handed_bytes >= n->options.apply_ahead_bytes ||
                 ((replica_header(n->replica)->indexes > 0 || l->large_applying > l->applied) &&
                  n->handed > l->applied && replica_apply_queue_full(n->replica)) ||
                 n->handed - l->applied == REPLICA_AHEAD_ENTRIES || n->disk.read_count > 0 ||
                 replica_installing(n->replica) || may_wait_to_apply(n, r),
             "does not apply entries that are committed and on its disk");
}

static void check_members(struct sim_node *n, const struct raft *r)
{
    struct membership m;
    size_t i = n->disk.count;
    while (i > 0 && n->disk.log[i - 1]->kind != RAFT_CONFIGURATION)
        i--;
    if (i > 0) {
        const struct entry *e = n->disk.log[i - 1];
        ASSERT(membership_decode(slice_of(e->data, e->size), e->index, &m, nullptr) == 0);
    } else {
        m = n->disk.base.membership;
    }
    uint64_t sum = sim_members_sum(&m);
    m.configuration = *raft_configuration_latest(r);
    SIM_MUST(n,
             sum == sim_members_sum(&m) && sum == sim_members_sum(replica_membership(n->replica)),
             "uses a membership that differs from the latest one on its disk");
    uint32_t voters = n->witness.sets.voters | n->witness.sets.old;
    bool known = raft_removed(r) || voters & witness_bit(n->id) ||
                 raft_configuration_find(raft_configuration_committed(r), n->id);
    SIM_MUST(n,
             replica_not_yet_member(n->replica) != known &&
                 replica_single_voter(n->replica) == (voters == witness_bit(n->id)),
             "misjudges whether it is a member, or the only voter");
    for (uint32_t k = 0; k < m.configuration.count; k++)
        SIM_MUST(
            n, strcmp(replica_address(n->replica, m.addresses[k].id)->url, m.addresses[k].url) == 0,
            "uses an outdated address for a member");
    n->ledger.members_changed = false;
}

/* With no write pending, the core's state must equal the disk's. */
static void check_disk(struct sim_node *n, const struct raft *r)
{
    const struct sim_disk *d = &n->disk;
    SIM_MUST(
        n,
        d->hard.term == raft_term_current(r) && d->hard.vote == raft_vote(r) &&
            d->hard.removed == raft_removed_index(r) &&
            d->hard.lost_index == n->witness.lost_up_to.index &&
            d->hard.lost_term == n->witness.lost_up_to.term,
        "has a term, vote, removal index or record of lost entries that differs from its disk");
    SIM_MUST(n,
             sim_disk_last(n) == raft_last_index(r) && sim_disk_last(n) == raft_durable_index(r) &&
                 d->base.index == raft_snapshot_index(r) &&
                 d->base.term == raft_term_at(r, d->base.index),
             "has a log that differs from the one on its disk");
    SIM_MUST(n, !replica_installing(n->replica) || n->ledger.applied < n->handed,
             "delays a snapshot installation although nothing blocks it");
    if (n->ledger.members_changed)
        check_members(n, r);
}

void audit_rest(struct sim_node *n)
{
    const struct raft *r = replica_raft(n->replica);
    const struct witness *w = &n->witness;
    uint64_t wake_us = replica_wake_us(n->replica), now_us = sim_clock(n);
    bool leads = raft_state(r) == RAFT_LEADER;
    if (n->installing)
        return;
    SIM_MUST(n, wake_us <= w->wake_us, "will not wake its core in time");
    SIM_MUST(n, n->ledger.held == 0 || wake_us <= now_us + n->sim->plan.heartbeat_us,
             "holds appends back for longer than a heartbeat");
    note_uncommitted(n, r);
    if (w->stalled && !replica_stalled(n->replica))
        SIM_MUST(n, wake_us <= n->ledger.abstains_until_us,
                 "stays out of elections for too long after giving up leadership");
    else if (w->stalled)
        SIM_MUST(n, now_us >= stall_us(n, true),
                 "stays stalled although no write or apply is overdue");
    else if (replica_stalled(n->replica))
        SIM_MUST(n, wake_us <= n->ledger.uncommitted_us + n->election_us / 2,
                 "stays in office during a stall although the other members store its entries");
    else
        SIM_MUST(n, wake_us <= stall_us(n, disk_can_stall(n, leads)),
                 "will not wake in time to notice a stall");
    SIM_MUST(n,
             replica_diverged(n->replica) == w->diverged &&
                 (!w->diverged || n->ledger.wrong_since > 0),
             "is quarantined without having diverged, or disagrees with its core about it");
    check_requests(n, wake_us);
    check_memory(n, r);
    if (leads)
        audit_wire(n);
    if (n->disk.queue_count == 0)
        check_disk(n, r);
}
