/* Audit of a replica: appends in flight, refusals of peers' requests, and disk space. */
#include "lib/check/sim/sim_internal.h"

enum {
    AUDIT_LOW_TIMEOUTS = 20, /* election timeouts between two transfers for lack of disk space */
    AUDIT_FULL_US = 2000000, /* a window that has not been empty for so long may be drained */
    /* A heartbeat is not late if its round trip exceeds the quickest by at most this time. It then
     * confirms the peer's distance. */
    AUDIT_PROMPT_US = 50000,
};

/* ---- outgoing messages ---- */

static bool is_counted(const struct sim_node *n, raft_id peer)
{
    return n->witness.sets.members & ~n->ledger.left & witness_bit(peer);
}

/* Checks an append's entries against the log, and returns their total size. */
static uint64_t check_entries(const struct sim_node *n, const struct peer_message *m)
{
    const struct raft *r = replica_raft(n->replica);
    raft_index index = m->message.prev_index, base = raft_snapshot_index(r);
    uint64_t bytes = 0;
    bool true_ = index < base || raft_term_at(r, index) == m->message.prev_term;
    for (uint32_t i = 0; i < m->message.entry_count; i++) {
        const struct entry *e = m->entries[i];
        index++;
        true_ &= e->index == index && (index < base || raft_term_at(r, index) == e->term);
        bytes += e->size;
    }
    SIM_MUST(n,
             m->message.type == RAFT_RELAY ||
                 (raft_state(r) == RAFT_LEADER && m->message.term == raft_term_current(r)),
             "sends entries in a term in which it is not the leader");
    SIM_MUST(n, true_ && m->message.commit <= raft_commit_index(r),
             "sends an append that does not match its log or commit index");
    SIM_MUST(n, m->message.entry_count <= 1 || bytes <= n->options.append_bytes_max,
             "sends an append that is too large");
    return bytes;
}

void audit_sent(struct sim_node *n, const struct peer_message *m)
{
    struct ledger_peer *p = &n->ledger.peers[m->message.to];
    if (m->message.type == RAFT_HEARTBEAT)
        audit_verdict_sent(n, &m->digest);
    if (m->message.type == RAFT_TIMEOUT_NOW)
        SIM_MUST(n, replica_timeout_now_sent(n->replica),
                 "forgets that it has told a member to campaign");
    if (m->message.type == RAFT_RELAY)
        check_entries(n, m);
    if (m->message.type != RAFT_APPEND)
        return;
    uint64_t bytes = check_entries(n, m);
    /* The receiver may have left the cluster before this node started. */
    if (witness_bit(m->message.to) & ~n->witness.sets.members & ~n->ledger.left)
        MARK(APPEND_TO_FORMER);
    n->ledger.left |= witness_bit(m->message.to) & ~n->witness.sets.members;
    if (m->stream > p->stream) {
        p->stream = m->stream;
        p->seq = p->question = p->in_stream = 0;
        p->sent = m->message.prev_index;
        p->flows = true;
    }
    if (m->message.prev_index <= raft_match_index(replica_raft(n->replica), m->message.to))
        p->sent = sim_max(p->sent, m->message.prev_index); /* what the member has may be left out */
    SIM_MUST(n, m->stream == p->stream && m->seq == p->seq + 1 && m->message.prev_index == p->sent,
             "sends a stream of appends with a gap or a step back");
    SIM_MUST(n, p->wire < n->options.message_inflight_max || !is_counted(n, m->message.to),
             "has too many appends in flight");
    SIM_MUST(n,
             bytes == 0 || p->burst_bytes <= n->options.burst_bytes_max ||
                 !is_counted(n, m->message.to),
             "sends too many bytes between two ticks");
    SIM_MUST(n, bytes == 0 || p->condition != PEER_LOG_HANGS || !is_counted(n, m->message.to),
             "sends entries to a member whose log writes hang");
    p->empty_us = p->wire == 0 ? sim_clock(n) : p->empty_us;
    p->burst_bytes += bytes;
    p->seq++;
    p->sent += m->message.entry_count;
    p->wire++;
    p->wire_bytes += bytes;
    p->question = m->message.entry_count == 0 && m->message.commit == 0 ? m->seq : p->question;
    if (p->in_stream++ == 0)
        p->quiet_us = sim_clock(n);
}

static bool may_be_held(const struct ledger_peer *p)
{
    return p->condition == PEER_LOG_HANGS ||
           (p->refuses && p->space != PEER_SPACE && (p->pause_end_us > 0 || p->in_stream > 0));
}

static void note_echo(struct ledger_peer *p, uint64_t took_us, uint64_t now_us)
{
    p->quickest_us = p->quickest_us == 0 ? took_us : sim_min(p->quickest_us, took_us);
    if (took_us <= p->quickest_us + AUDIT_PROMPT_US)
        p->late_us = 0;
    else if (p->late_us == 0)
        p->late_us = now_us;
}

void audit_settled(struct sim_node *n, const struct sim_exchange *x, bool replied)
{
    struct ledger_peer *p = &n->ledger.peers[x->to];
    n->sim->answered = x->asked;
    if (replied) {
        const struct witness_peer *w = &n->witness.peers[x->to];
        uint64_t now_us = sim_clock(n);
        if (p->space == PEER_SPACE || !w->answered || now_us > p->replied_us + n->election_us / 2 ||
            w->acknowledged == raft_last_index(n->before))
            p->starves_us = now_us;
        p->replied_us = now_us;
        p->was_held = may_be_held(p);
        p->refuses &= x->type != RAFT_APPEND || !x->reply.accepted;
        p->space = x->space;
        p->condition = x->condition;
        n->ledger.lack_heard |= x->space != PEER_SPACE;
    }
    if (replied && x->type == RAFT_HEARTBEAT)
        note_echo(p, sim_clock(n) - x->asked.sent_us, sim_clock(n));
    if (x->type != RAFT_APPEND)
        return;
    p->wire--;
    p->wire_bytes = p->wire > 0 ? p->wire_bytes - sim_min(x->asked.flight.bytes, p->wire_bytes) : 0;
    if (x->asked.stream == p->stream) {
        p->in_stream--;
        p->flows &= !replied || x->reply.accepted;
        p->quiet_us = sim_clock(n);
        p->question = x->asked.seq == p->question ? 0 : p->question;
    }
}

/* A failure must be reported to the core, unless it belongs to a stream that has already ended. That of another
 * message must not restart appends that are in flight. */
void audit_failed(struct sim_node *n, const struct peer_request_info *asked)
{
    struct ledger_peer *p = &n->ledger.peers[asked->to];
    bool append = asked->type == RAFT_APPEND, old = append && asked->stream < p->stream;
    bool flows = p->flows && p->sent == p->decided && is_counted(n, asked->to);
    bool news =
        !n->installing && !old && (append ? flows : p->in_stream == 0 && is_counted(n, asked->to));
    old |= !append && flows && p->in_stream > 0;
    p->flows &= !append || old;
    if (append && !old && p->space != PEER_SPACE) {
        p->refuses = true;
        p->pause_end_us = sim_clock(n) + n->election_us;
    }
    uint64_t steps = n->sim->result->steps;
    replica_peer_failed(n->replica, asked, sim_clock(n));
    SIM_MUST(n, n->sim->result->steps > steps ? !old : !news,
             "reports an obsolete failure to its core, or withholds a current one");
}

void audit_ticked(struct sim_node *n)
{
    for (raft_id id = 0; id <= SIM_NODES_MAX; id++) {
        struct ledger_peer *p = &n->ledger.peers[id];
        p->burst_was_full = p->burst_bytes > n->options.burst_bytes_max;
        p->burst_bytes = 0;
        p->pause_end_us = sim_clock(n) < p->pause_end_us ? p->pause_end_us : 0;
    }
}

/* Unsent entries may wait for a free in-flight slot, for the window, for a disk, for the pause after a refusal, or for a tick
 * that is already due. */
static bool may_wait(const struct sim_node *n, const struct ledger_peer *p)
{
    const bool may_drain = sim_clock(n) > p->empty_us + AUDIT_FULL_US;
    const uint64_t window_min = n->options.window_min_bytes / (may_drain ? 4 : 1);
    const bool may_measure = p->late_us > 0 && sim_clock(n) > p->late_us + AUDIT_FULL_US;
    return p->wire == n->options.message_inflight_max || (may_measure && p->wire > 0) ||
           (window_min > 0 && p->wire_bytes >= window_min) || n->disk.read_count > 0 ||
           may_be_held(p) ||
           ((p->burst_was_full || p->burst_bytes > n->options.burst_bytes_max) &&
            replica_wake_us(n->replica) == 0);
}

static bool may_be_lazy(const struct sim_node *n, const struct raft_progress_view *v)
{
    const struct raft *r = replica_raft(n->replica);
    const struct raft_options *o = &n->options.raft;
    return o->lazy_us > 0 && v->flags == RAFT_VOTER && !raft_handing_over(r) &&
           raft_configuration_latest(r)->index <= raft_commit_index(r) &&
           raft_last_index(r) + 1 - v->next < o->lazy_entries &&
           n->witness.wake_us <= sim_clock(n) + o->lazy_us;
}

/* Checks that the leader has sent everything that it is allowed to send. */
void audit_wire(const struct sim_node *n)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const struct raft *r = replica_raft(n->replica);
    for (uint32_t i = raft_progress(r, views); i-- > 0;) {
        const struct raft_progress_view *v = &views[i];
        const struct ledger_peer *p = &n->ledger.peers[v->id];
        if (v->state != RAFT_PIPELINE || !p->flows || !is_counted(n, v->id))
            continue;
        SIM_MUST(n, p->sent == p->decided || may_wait(n, p),
                 "holds entries back although the transport has capacity for them");
        SIM_MUST(n,
                 v->next > raft_last_index(r) || v->inflight == n->options.raft.inflight_max ||
                     n->witness.wake_us <= sim_clock(n) + 1 || may_be_lazy(n, v),
                 "holds entries back although the core's window has capacity for them");
    }
}

/* Only a leader holds writes back, and its window only for the sake of others that have not committed. */
void audit_held(const struct sim_node *n, const struct replica_admission *admission)
{
    const struct raft *r = replica_raft(n->replica);
    struct replica_stats stats;
    if (!admission->window_full && !admission->paused)
        return;
    replica_stats(n->replica, &stats);
    SIM_MUST(n, raft_state(r) == RAFT_LEADER, "holds writes back although it does not lead");
    SIM_MUST(n, !admission->paused || n->options.backpressure_us > 0,
             "paces writes although it has no backpressure");
    SIM_MUST(n,
             !admission->window_full || stats.pending_writes > 0 ||
                 raft_commit_index(r) < raft_last_index(r),
             "holds writes back although its whole log is committed");
}

/* ---- incoming messages ---- */

void audit_message(struct sim_node *n, const struct raft_message *m)
{
    const struct ledger_peer *p = &n->ledger.peers[m->from];
    const struct peer_request_info *asked = &n->sim->answered;
    if (m->type == RAFT_APPEND) {
        n->ledger.at_once = m->context == n->ledger.arrives;
        n->ledger.held--;
    }
    if (raft_message_is_request(m->type))
        return;
    SIM_MUST(n,
             m->request_term == asked->term && m->sent_us == asked->sent_us &&
                 m->round == asked->round,
             "matches a reply with the wrong request");
    if (m->type != RAFT_HEARTBEAT_REPLY || !is_counted(n, m->from))
        return;
    SIM_MUST(n,
             !p->flows || p->in_stream == 0 || p->question > 0 || p->sent != p->decided ||
                 p->wire == n->options.message_inflight_max ||
                 p->sent < raft_snapshot_index(n->before) ||
                 sim_clock(n) < p->quiet_us + n->election_us,
             "does not probe a member that leaves appends unanswered");
    if (m->append_in_flight)
        SIM_MUST(n, p->in_stream > 0 || may_wait(n, p) || p->was_held,
                 "waits for an append that is not in flight");
    else
        SIM_MUST(n, !p->flows || p->in_stream == 0,
                 "treats an append as lost while it is still in flight");
}

static bool is_stranger(const struct sim_node *n, const struct raft_message *m)
{
    return !(n->witness.sets.members & witness_bit(m->from)) &&
           (m->type == RAFT_PRE_VOTE || m->type == RAFT_VOTE || m->type == RAFT_READ_INDEX ||
            m->type == RAFT_RELAY) &&
           !raft_configuration_find(raft_configuration_committed(replica_raft(n->replica)),
                                    m->from);
}

static bool only_deletes(const struct sim_node *n, const struct entry *e)
{
    struct command c; /* model.c checks command_need independently */
    return command_decode(slice_of(e->data, e->size), &c, nullptr) == 0 &&
           command_need(&c) != COMMAND_ADDS &&
           (c.op != COMMAND_INDEX_STEP || replica_header(n->replica)->indexes_dropping > 0);
}

static void check_refusal(const struct sim_node *n, const struct peer_message *m)
{
    const struct raft *r = replica_raft(n->replica);
    const struct entry *e = m->message.entry_count > 0 ? m->entries[0] : nullptr;
    bool no_space = e && e->kind == RAFT_NORMAL && raft_term_at(r, e->index) != e->term &&
                    n->ledger.delete_space < UINT64_MAX;
    /* The ledger does not count the size of unapplied entries against the space. */
    if (no_space && n->options.trailing_bytes == UINT64_MAX)
        no_space = audit_reservations_fill(n, 0, only_deletes(n, e));
    SIM_MUST(n,
             n->installing || no_space || (e && audit_log_hangs(n)) ||
                 (raft_message_has_entries(m->message.type) && replica_installing(n->replica)),
             "refuses a peer's request without a reason");
}

/* Whether a heartbeat reveals a rolled-back disk. The replica must refuse the first such
 * heartbeat, which makes even an idle leader probe for the end of its log. */
static bool shows_older_disk(struct sim_node *n, const struct raft_message *m)
{
    bool before = n->ledger.beyond;
    if (m->type != RAFT_HEARTBEAT || n->installing)
        return false;
    n->ledger.beyond =
        m->term >= raft_term_current(n->before) && m->commit > raft_last_index(n->before);
    return n->ledger.beyond && !before;
}

int audit_request(struct sim_node *n, struct peer_message *m, uint64_t context,
                  raft_index *stranger)
{
    struct ledger *l = &n->ledger;
    const struct raft *r = replica_raft(n->replica);
    enum raft_message_type type = m->message.type;
    bool append = type == RAFT_APPEND, drains = replica_installing(n->replica);
    bool turned_away = is_stranger(n, &m->message) && raft_configuration_committed(r)->index > 0 &&
                       (raft_leader_ready(r) ||
                        (type == RAFT_PRE_VOTE && (raft_leader(r) != 0 || raft_removed(r))));
    bool older = shows_older_disk(n, &m->message);
    bool piles_up = m->message.entry_count > 0 && audit_log_hangs(n);
    if (append && m->message.entry_count > 0 && m->entries[0]->term < m->message.term &&
        l->space < UINT64_MAX)
        l->tail_term = sim_max(l->tail_term, m->message.term);
    const struct ledger_reservation reservation = audit_reservation_of_append(n, m);
    l->arrives = context;
    l->held += append;
    int code = replica_peer_request(n->replica, m, context, sim_clock(n), stranger);
    l->arrives = 0;
    l->held -= append && code != 0;
    SIM_MUST(n, !older || code == ERR_AGAIN, "hides from its leader that its disk was rolled back");
    if (code == ERR_AGAIN) {
        if (!older)
            check_refusal(n, m);
        return code;
    }
    audit_reservation_add(&l->reservation, reservation);
    SIM_MUST(n,
             turned_away
                 ? code == ERR_FORBIDDEN && *stranger == raft_configuration_committed(r)->index
                 : code == 0,
             "misjudges whether a peer is a non-member, or since which configuration");
    SIM_MUST(n, !piles_up, "accepts entries into memory while its log writes hang");
    SIM_MUST(n, !raft_message_has_entries(type) || !drains,
             "accepts an append while a snapshot waits to be installed");
    if (type == RAFT_HEARTBEAT && m->message.term == raft_term_current(r))
        audit_verdict_heard(n, m->digest.index);
    return code;
}

/* ---- disk space ---- */

void audit_write(struct sim_node *n, const struct replica_write *w)
{
    struct ledger *l = &n->ledger;
    l->truncated |= w->truncate_from > 0;
    l->members_changed |= w->truncate_from > 0;
    for (size_t i = 0; i < w->entry_count; i++) {
        const struct entry *e = w->entries[i];
        l->written_bytes += e->size;
        l->members_changed |= e->kind == RAFT_CONFIGURATION;
        if (e->kind != RAFT_NORMAL)
            continue;
        audit_own_written(n, e);
        SIM_MUST(n,
                 !l->at_once || l->space > 0 || l->delete_space == UINT64_MAX || l->truncated ||
                     (l->delete_space > 0 && only_deletes(n, e)),
                 "accepts an entry for which it has no disk space");
    }
}

static uint32_t with_space(const struct sim_node *n, bool deletes)
{
    uint32_t nodes = 0;
    for (raft_id id = 1; id <= n->sim->node_count; id++)
        if (n->ledger.peers[id].space <= (deletes ? PEER_SPACE_DELETES : PEER_SPACE))
            nodes |= witness_bit(id);
    return nodes;
}

bool audit_others_lack_space(const struct sim_node *n, bool deletes, bool for_certain)
{
    if (!n->ledger.lack_heard)
        return false;
    uint32_t able = with_space(n, deletes);
    if (__builtin_popcount(able) == (int)n->sim->node_count)
        return false;
    for (raft_id id = 1; id <= n->sim->node_count; id++) {
        bool silent = id != n->id && sim_clock(n) >= n->witness.peers[id].heard_us + n->election_us;
        if (for_certain && (silent || !is_counted(n, id))) /* its report no longer counts */
            able |= witness_bit(id);
        if (!for_certain && silent)
            able &= ~witness_bit(id);
    }
    return !witness_majority(&n->witness.sets, able);
}

/* A leader that lacks disk space, or whose flush hangs, must transfer leadership to a healthy
 * voter that has space, but at most once in AUDIT_LOW_TIMEOUTS election timeouts. */
void audit_space(struct sim_node *n, uint64_t space, uint64_t deletes)
{
    struct ledger *l = &n->ledger;
    const struct raft *r = replica_raft(n->replica);
    uint64_t now_us = sim_clock(n);
    bool could = raft_state(r) == RAFT_LEADER && !raft_handing_over(r);
    audit_reservations_release(n);
    l->space = space;
    l->delete_space = deletes;
    replica_bulk_limit(n->replica, n->id, space == 0);
    replica_disk_space(n->replica, space, deletes, now_us);
    if (!could)
        return;
    raft_id to = raft_transfer_target(r);
    uint32_t fit =
        witness_answering(n, now_us + 1) & n->witness.sets.voters & with_space(n, deletes == 0);
    for (raft_id id = 1; id <= n->sim->node_count; id++)
        fit &= l->peers[id].condition == PEER_SOUND ? UINT32_MAX : ~witness_bit(id);
    bool due = (space == 0 || audit_disk_unfit(n)) &&
               (l->handed_over_us == 0 ||
                now_us >= l->handed_over_us + AUDIT_LOW_TIMEOUTS * n->election_us);
    SIM_MUST(n, to == 0 ? !due || fit == 0 : due && fit & witness_bit(to),
             "misjudges whether, or to which member, to transfer leadership because of its disk");
    l->handed_over_us = to != 0 ? now_us : l->handed_over_us;
}
