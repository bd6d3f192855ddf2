/*
 * Witness of a core: what a leader sends and commits, and when it transfers leadership or steps
 * down.
 */
#include "lib/check/sim/sim_internal.h"

static uint32_t others(const struct witness_step *x)
{
    return x->w->sets.members & ~witness_bit(x->n->id);
}

/* Learners whose addition may still be rolled back. The leader must not contact them. */
static uint32_t entering(const struct witness_step *x)
{
    const struct witness_sets *sets = &x->w->sets;
    uint32_t learners = sets->members & ~(sets->voters | sets->old);
    if (learners == 0 || raft_configuration_latest(x->after)->index <= x->u->commit)
        return 0;
    return learners & ~witness_sets_of(raft_configuration_committed(x->after)).members;
}

uint32_t witness_answering(const struct sim_node *n, uint64_t now_us)
{
    uint32_t nodes = 0;
    for (uint32_t left = n->witness.sets.members; left != 0;) {
        raft_id id = witness_take(&left);
        const struct witness_peer *p = &n->witness.peers[id];
        if (p->answered && now_us <= p->heard_us + n->election_us)
            nodes |= witness_bit(id);
    }
    return nodes;
}

static void meets(const struct witness_step *x, uint32_t nodes)
{
    while (nodes != 0) {
        raft_id id = witness_take(&nodes);
        x->w->peers[id] = (struct witness_peer){.acknowledged = raft_match_index(x->after, id),
                                                .heard_us = x->now_us,
                                                .heartbeat_us = x->now_us,
                                                .may_repeat = true};
    }
}

/* ---- what the leader receives ---- */

static void hears_of_append(const struct witness_step *x, struct witness_peer *p)
{
    const struct raft_message *m = x->m;
    p->moved_us = x->now_us;
    if (m->accepted && m->sent_us >= p->lost_us) {
        p->acknowledged_us = m->match_index > p->acknowledged ? x->now_us : p->acknowledged_us;
        p->acknowledged = sim_max(p->acknowledged, m->match_index);
        p->lost_up_to = p->acknowledged < p->lost_up_to ? p->lost_up_to : 0;
        p->probed = false;
        p->snapshot &= p->acknowledged < raft_snapshot_index(x->after);
    } else if (!m->accepted && m->reject_index > p->acknowledged) {
        p->may_repeat |= m->sent_us >= p->anew_us;
    } else if (!m->accepted && m->reject_index > 0 && m->sent_us > p->acknowledged_us) {
        p->lost_up_to = sim_max(p->lost_up_to, p->acknowledged); /* its disk was rolled back */
        p->acknowledged = 0;
        p->lost_us = x->now_us;
        p->may_repeat = true;
        p->snapshot = false;
    }
}

static void hears(const struct witness_step *x)
{
    const struct raft_message *m = x->m;
    struct witness_peer *p = &x->w->peers[m->from];
    uint64_t drift_us = m->promise_us * x->n->options.raft.clock_drift_ppm / 1000000;
    bool lost = x->heard == RAFT_HEARTBEAT_REPLY && !m->append_in_flight &&
                p->sent > p->acknowledged && !p->snapshot &&
                m->sent_us > p->moved_us + x->n->election_us &&
                p->acknowledged >= raft_snapshot_index(x->after) && x->leads &&
                others(x) & witness_bit(m->from);
    SIM_MUST(x->n, !lost || x->sent & witness_bit(RAFT_APPEND),
             "does not resend entries that were lost");
    p->answered = true;
    p->silent = false;
    p->heard_us = x->now_us;
    p->confirmed_us = sim_max(p->confirmed_us, m->sent_us);
    p->promised_us = sim_max(p->promised_us, m->sent_us + m->promise_us - drift_us);
    if (x->heard == RAFT_APPEND_REPLY)
        hears_of_append(x, p);
    else
        p->may_repeat |= !m->append_in_flight && (p->probed || p->sent > p->acknowledged);
}

static void hears_of_transport(const struct witness_step *x)
{
    struct witness_peer *p = &x->w->peers[x->event->peer];
    p->may_repeat = true;
    p->moved_us = x->now_us;
    if (x->event->type == RAFT_UNREACHABLE) {
        p->silent = true;
    } else {
        p->silent = p->snapshot && !x->event->ok;
        p->snapshot = false;
    }
}

/* ---- what the leader sends (§3.5, §5, §10.2.1) ---- */

/* Directly after a refusal or a snapshot, the index at which the leader must continue is known. */
static void check_new_start(const struct witness_step *x, const struct raft_message *m)
{
    const struct raft_event *e = x->event;
    raft_index acknowledged = x->w->peers[m->to].acknowledged;
    if (x->heard == RAFT_APPEND_REPLY && !x->m->accepted && x->m->from == m->to) {
        raft_index meet = sim_min(x->m->hint_index, x->m->reject_index - 1);
        while (raft_term_at(x->after, meet) > x->m->hint_term)
            meet--;
        SIM_MUST(x->n, m->prev_index == sim_max(meet, acknowledged),
                 "does not go back to where the logs may match after a refused append");
    }
    if (e->type == RAFT_SNAPSHOT_SENT && e->peer == m->to)
        SIM_MUST(x->n, m->prev_index >= e->snapshot->index,
                 "sends entries that its snapshot has already delivered");
}

static void check_append(const struct witness_step *x, const struct raft_message *m)
{
    struct witness_peer *p = &x->w->peers[m->to];
    raft_index left = raft_last_index(x->after) - m->prev_index;
    SIM_MUST(x->n, m->commit == x->u->commit, "sends an append with the wrong commit index");
    SIM_MUST(x->n, m->entry_count == sim_min(left, x->n->options.raft.append_entries_max),
             "puts the wrong number of entries into an append");
    SIM_MUST(x->n, !p->silent && !p->snapshot,
             "sends entries to a member that is unreachable or is receiving a snapshot");
    SIM_MUST(x->n, p->may_repeat || !p->probed, "does not wait for the answer to its probe");
    SIM_MUST(x->n, p->may_repeat || m->prev_index >= p->sent,
             "resends entries that were neither refused nor lost");
    if (m->prev_index < p->sent && x->heard == RAFT_APPEND_REPLY && !x->m->accepted &&
        x->m->from == m->to) {
        p->anew_us = x->now_us;
        p->probed = true;
    }
    if (m->prev_index != p->sent)
        check_new_start(x, m);
    p->may_repeat = m->entry_count == 0;
    p->moved_us = x->now_us;
    p->sent = m->prev_index + m->entry_count;
}

static void check_snapshot(const struct witness_step *x, const struct raft_message *m)
{
    struct witness_peer *p = &x->w->peers[m->to];
    const struct raft_event *e = x->event;
    raft_index base = raft_snapshot_index(x->after);
    bool has_one = e->type == RAFT_SNAPSHOT_SENT && e->peer == m->to && e->snapshot->index >= base;
    SIM_MUST(x->n, p->acknowledged < base && m->snapshot_index == base && !p->snapshot && !has_one,
             "sends a snapshot that is not needed");
    SIM_MUST(x->n, !p->silent && witness_answering(x->n, x->now_us) & witness_bit(m->to),
             "sends a snapshot to a member that does not answer");
    SIM_MUST(x->n, !x->w->diverged, "sends a snapshot of a state that has diverged");
    p->snapshot = p->may_repeat = true;
}

static void check_sent(const struct witness_step *x)
{
    uint32_t strangers = x->leads ? entering(x) : 0;
    for (uint32_t i = 0; i < x->u->message_count; i++) {
        const struct raft_message *m = &x->u->messages[i];
        struct witness_peer *p = &x->w->peers[m->to];
        if (m->type == RAFT_HEARTBEAT)
            p->heartbeat_us = x->now_us;
        if (!(others(x) & witness_bit(m->to)))
            continue;
        SIM_MUST(x->n, !(strangers & witness_bit(m->to)) || m->context != 0,
                 "contacts a new member whose addition is not committed");
        if (m->type == RAFT_APPEND) {
            check_append(x, m);
        } else if (m->type == RAFT_SEND_SNAPSHOT) {
            check_snapshot(x, m);
        } else if (m->type == RAFT_HEARTBEAT) {
            SIM_MUST(x->n,
                     m->commit == sim_min(x->u->commit, p->acknowledged) &&
                         m->lost_up_to == p->lost_up_to,
                     "sends a heartbeat with the wrong commit index or lost index for that member");
        }
    }
}

/* ---- time (§6.2) ---- */

static bool has_quorum(const struct witness_step *x, uint64_t at_us)
{
    uint32_t heard = witness_bit(x->n->id);
    for (uint32_t left = others(x); left != 0;) {
        raft_id id = witness_take(&left);
        heard |= at_us < x->w->peers[id].heard_us + x->n->election_us ? witness_bit(id) : 0;
    }
    return witness_majority(&x->w->sets, heard);
}

static void check_tick(const struct witness_step *x)
{
    uint32_t strangers = entering(x);
    SIM_MUST(x->n, has_quorum(x, x->u->wake_us - 1),
             "remains leader although no majority has answered for an election timeout");
    for (uint32_t left = others(x); left != 0;) {
        raft_id id = witness_take(&left);
        struct witness_peer *p = &x->w->peers[id];
        if (strangers & witness_bit(id))
            p->heartbeat_us = x->now_us;
        SIM_MUST(x->n, x->u->wake_us <= p->heartbeat_us + x->n->sim->plan.heartbeat_us,
                 "does not send a member its heartbeat in time");
    }
}

/* ---- leadership transfer (§3.10) ---- */

/* The responsive voters that have acknowledged the most entries. */
static uint32_t successors(const struct witness_step *x)
{
    uint32_t best = 0;
    raft_index most = 0;
    for (uint32_t left = witness_answering(x->n, x->now_us) & x->w->sets.voters; left != 0;) {
        raft_id id = witness_take(&left);
        raft_index has = x->w->peers[id].acknowledged;
        if (has >= most)
            best = (has == most ? best : 0) | witness_bit(id);
        most = sim_max(most, has);
    }
    return best;
}

static void check_transfer_begins(const struct witness_step *x)
{
    raft_id wish = x->event->peer;
    uint32_t fit = wish ? witness_bit(wish) & x->w->sets.voters & others(x) : successors(x);
    SIM_MUST(x->n, (x->status == 0) == (fit != 0 && !raft_handing_over(x->before)),
             "misjudges whether it can transfer leadership");
    if (x->status != 0)
        return;
    SIM_MUST(x->n, fit & witness_bit(raft_transfer_target(x->after)),
             "transfers leadership to the wrong member");
    x->w->transfer_us = x->now_us;
    x->w->told_us = 0;
}

static void check_transfer(const struct witness_step *x)
{
    struct witness *w = x->w;
    raft_id was = raft_transfer_target(x->before), to = raft_transfer_target(x->after);
    uint32_t told = witness_receivers(x, RAFT_TIMEOUT_NOW);
    uint64_t end_us = w->transfer_us + x->n->election_us;
    bool declined = x->m && x->heard == RAFT_TIMEOUT_NOW_REPLY && x->m->from == was &&
                    !x->m->granted && x->m->sent_us >= w->transfer_us && w->told_us > 0;
    if (to == 0) {
        SIM_MUST(x->n, told == 0,
                 "tells a member to campaign although no leadership transfer is in progress");
        SIM_MUST(x->n, declined || x->now_us >= end_us || !(w->sets.voters & witness_bit(was)),
                 "abandons a leadership transfer without a reason");
        return;
    }
    SIM_MUST(x->n,
             !declined && x->u->wake_us <= sim_max(end_us, x->now_us + 1) &&
                 w->sets.voters & witness_bit(to),
             "continues a leadership transfer that has failed");
    bool has_all = w->peers[to].acknowledged == raft_last_index(x->after);
    SIM_MUST(
        x->n, w->told_us > 0 || told == (has_all ? witness_bit(to) : 0),
        "does not tell its successor to campaign exactly when the successor has the whole log");
    w->told_us = told != 0 ? x->now_us : w->told_us;
    SIM_MUST(x->n, w->told_us == 0 || x->u->wake_us <= w->told_us + x->n->sim->plan.heartbeat_us,
             "does not repeat its request that the successor campaign");
}

static void check_steps_down(const struct witness_step *x)
{
    const struct witness *w = x->w;
    raft_index latest = raft_configuration_latest(x->after)->index;
    bool retires =
        !((w->sets.voters | w->sets.old) & witness_bit(x->n->id)) && latest <= x->u->commit;
    uint32_t best = successors(x);
    if (x->event->type == RAFT_REMOVED || !has_quorum(x, x->now_us))
        return;
    SIM_MUST(x->n, retires || w->withheld_us != 0, "steps down without a reason");
    if (best == 0)
        return;
    SIM_MUST(x->n, witness_receivers(x, RAFT_TIMEOUT_NOW) & best,
             "steps down without telling the most up-to-date voter to campaign");
    SIM_MUST(x->n,
             retires || x->now_us >= w->withheld_us ||
                 w->peers[witness_take(&best)].acknowledged == raft_last_index(x->after),
             "steps down without waiting for its successor to catch up");
}

static void note_withheld(const struct witness_step *x)
{
    struct witness *w = x->w;
    if (!w->stalled && !w->diverged)
        w->withheld_us = 0;
    else if (x->event->ok && (w->sets.voters | w->sets.old) != witness_bit(x->n->id))
        w->withheld_us = x->now_us + x->n->sim->plan.heartbeat_us;
}

/* ---- the leader's log ---- */

static void check_proposal(const struct witness_step *x)
{
    const struct witness *w = x->w;
    raft_index waiting = raft_last_index(x->before) - raft_commit_index(x->before);
    bool may = raft_transfer_target(x->before) == 0 && w->withheld_us == 0 &&
               raft_configuration_is_voter(raft_configuration_latest(x->before), x->n->id) &&
               waiting + x->event->propose.count <= x->n->options.raft.uncommitted_max;
    SIM_MUST(x->n, may || x->status != 0,
             "accepts proposals while it is giving up leadership, leaving, or at its limit");
    SIM_MUST(x->n, !may || x->status == 0, "refuses proposals without a reason");
}

/* It is not enough that a majority happens to have the entry on disk: the leader must have
 * received their acknowledgements. */
static void check_commit(const struct witness_step *x)
{
    uint32_t nodes = raft_durable_index(x->after) >= x->u->commit ? witness_bit(x->n->id) : 0;
    for (raft_id id = 1; id <= x->n->sim->node_count; id++)
        nodes |=
            id != x->n->id && x->w->peers[id].acknowledged >= x->u->commit ? witness_bit(id) : 0;
    if (witness_majority(&x->w->sets, nodes))
        return;
    struct witness_sets before = witness_sets_of(raft_configuration_latest(x->before));
    SIM_MUST(x->n, witness_majority(&before, nodes),
             "commits an entry that no majority has acknowledged");
}

static void check_leads(const struct witness_step *x)
{
    const struct witness *w = x->w;
    raft_id peer = x->m ? x->m->from : x->event->peer;
    SIM_MUST(x->n,
             !(others(x) & witness_bit(peer)) ||
                 raft_match_index(x->after, peer) == w->peers[peer].acknowledged,
             "has a match index that differs from what the member has acknowledged in this term");
    SIM_MUST(x->n, raft_leader_ready(x->after) == (x->u->commit >= w->first),
             "misjudges whether an entry of its term is committed");
    SIM_MUST(x->n,
             w->withheld_us == 0 || (x->now_us < w->withheld_us && x->u->wake_us <= w->withheld_us),
             "remains leader although it is stalled or has diverged");
    if (x->event->type == RAFT_TICK)
        check_tick(x);
    if (x->event->type == RAFT_TRANSFER)
        check_transfer_begins(x);
    if (raft_transfer_target(x->before) != 0 || raft_transfer_target(x->after) != 0 ||
        x->sent & witness_bit(RAFT_TIMEOUT_NOW))
        check_transfer(x);
}

void witness_leader(const struct witness_step *x)
{
    struct witness *w = x->w;
    enum raft_event_type type = x->event->type;
    SIM_MUST(x->n, x->u->transfer_status != 1 || (!x->leads && x->m),
             "reports a successful leadership transfer although no member has taken over");
    if (!x->leads && !(x->led && x->same_term))
        return;
    if (!x->led) {
        meets(x, witness_bit(SIM_NODES_MAX + 1) - 1);
        w->first = raft_last_index(x->before) + 1;
        bool is_alone = (w->sets.voters | w->sets.old) == witness_bit(x->n->id);
        w->withheld_us = w->diverged && !is_alone ? x->now_us + 4 * x->n->election_us : 0;
        SIM_MUST(x->n, raft_transfer_target(x->after) == 0,
                 "begins its term with a leadership transfer in progress");
    } else if (type == RAFT_CHANGE) {
        meets(x, w->sets.members & ~witness_sets_of(raft_configuration_latest(x->before)).members);
    } else if (x->heard == RAFT_APPEND_REPLY || x->heard == RAFT_HEARTBEAT_REPLY) {
        hears(x);
    } else if (type == RAFT_CONTACT) {
        w->peers[x->event->peer].heard_us = x->now_us;
    } else if (type == RAFT_UNREACHABLE || type == RAFT_SNAPSHOT_SENT) {
        hears_of_transport(x);
    } else if (type == RAFT_STALL || type == RAFT_DIVERGED) {
        note_withheld(x);
    } else if (type == RAFT_PROPOSE) {
        check_proposal(x);
    }
    SIM_MUST(x->n, x->u->commit == raft_commit_index(x->before) || x->u->commit >= w->first,
             "commits an entry of an earlier term by counting replicas");
    if (x->sent != 0)
        check_sent(x);
    if (x->u->commit > raft_commit_index(x->before))
        check_commit(x);
    if (x->leads)
        check_leads(x);
    else
        check_steps_down(x);
}
