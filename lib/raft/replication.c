/* The leader's side of replication: sending appends and handling their replies (§3.5, §10.2.1). */
#include "lib/raft/raft_internal.h"

enum { PROMISE_SHIFT_MAX = 40 }; /* a promise of 2^40 µs (twelve days) or more is ignored */

/* The entry before the next append has been compacted, so the follower needs a snapshot (§5). It
 * is requested once, and only for a follower that responds. A diverged leader sends none,
 * because that would spread its diverged state. */
static void send_snapshot(struct raft *r, struct raft_follower *f)
{
    /* Wait, and try again after the follower's next heartbeat reply. */
    if (!raft_progress_recently_active(r, f) || r->diverged) {
        raft_progress_probe(r, f, f->next);
        f->paused = true;
        f->probe_sent_us = r->now_us;
        return;
    }
    raft_progress_snapshot(f);
    raft_send(r, RAFT_SEND_SNAPSHOT, f->id)->snapshot_index = r->terms.snapshot_index;
    raft_trace_add(r, TRACE_SNAPSHOT_NEEDED, f->id, f->next, r->terms.snapshot_index, 0, 0);
}

static void send_append(struct raft *r, struct raft_follower *f)
{
    raft_index prev = f->next - 1;
    raft_index left = r->terms.last - prev;
    struct raft_message *m = raft_send(r, RAFT_APPEND, f->id);
    m->prev_index = prev;
    m->prev_term = raft_terms_at(&r->terms, prev);
    m->entry_count =
        left < r->options.append_entries_max ? (uint32_t)left : r->options.append_entries_max;
    m->commit = r->commit;
    m->round = r->round;
    r->out.appends++;
    raft_progress_sent(r, f, m->entry_count);
}

static void send_entries(struct raft *r, struct raft_follower *f)
{
    while (raft_progress_may_append(r, f) && !raft_progress_addition_pending(r, f)) {
        if (f->next - 1 < r->terms.snapshot_index) {
            send_snapshot(r, f);
            return;
        }
        if (r->out.appends >= RAFT_STEP_APPENDS_MAX) {
            r->out.sends_left = true;
            return;
        }
        send_append(r, f);
    }
}

void raft_replication_send_all(struct raft *r)
{
    bool holds = raft_lazy_holds(r);
    for (struct raft_follower *f = r->followers; f < r->followers + r->follower_count; f++)
        if (!raft_id_is_self(r, f->id) && !(holds && f->lazy && f->state == RAFT_PIPELINE))
            send_entries(r, f);
}

/* ---- replies ---- */

/* Any reply in our term shows that the peer is reachable (§6.2), confirms a read round (§6.4),
 * and promises not to vote for another node for a while (§6.4.1). The promise is counted from
 * when we sent the request, which is safe because the peer started counting later. It is further
 * shortened to allow for clock drift. */
static void note_answer(struct raft *r, struct raft_follower *f, const struct raft_message *m)
{
    raft_lazy_reply(r, f, m);
    f->answered = true;
    f->contact_us = r->now_us;
    if (m->round > f->round && m->round <= r->round)
        f->round = m->round;
    if (m->promise_us == 0 || m->promise_us >> PROMISE_SHIFT_MAX != 0 || m->sent_us > r->now_us)
        return;
    uint64_t drift = (m->promise_us * r->options.clock_drift_ppm + 999999) / 1000000;
    uint64_t until = m->sent_us + (drift < m->promise_us ? m->promise_us - drift : 0);
    if (until > f->promise_until_us)
        f->promise_until_us = until;
}

/* Stops replicating to a removed member once it has the configuration that removes it and knows
 * that this is committed. */
static void let_leave(struct raft *r, struct raft_follower *f, const struct raft_message *m)
{
    if (f->leaving_index == 0 || !f->removal_sent || m->sent_us < f->removal_sent_us)
        return;
    raft_trace_add(r, TRACE_LEFT, f->id, f->leaving_index, 0, 0, 0);
    raft_progress_remove(r, f);
}

static void accepted(struct raft *r, struct raft_follower *f, const struct raft_message *m)
{
    if (!raft_request_sent_since(m, f->lost_us)) {
        raft_trace_add(r, TRACE_ACK_LOST, f->id, m->match_index, 0, 0, 0);
        return;
    }
    if (m->match_index > r->terms.last) { /* it cannot match entries that we do not have */
        raft_trace_add(r, TRACE_ACK_BEYOND, f->id, m->match_index, r->terms.last, 0, 0);
        return;
    }
    raft_progress_acknowledged(r, f, m->match_index);
    raft_progress_end_catch_up_round(r, f);
    /* Start pipelining only if this reply establishes the current match index. An older reply
     * does not show where the logs match now. */
    bool meets = m->match_index == f->match && f->match >= r->terms.snapshot_index;
    if (f->state != RAFT_PIPELINE && meets) {
        raft_trace_add(r, TRACE_PIPELINE, f->id, f->match, 0, 0, 0);
        raft_progress_pipeline(r, f);
    }
}

/* Chooses the next index from the follower's hint. The logs may match at our last entry at or
 * before the hinted index whose term is at most the hinted term. Each refusal thus skips a whole
 * conflicting term (§3.5). */
static raft_index next_by_hint(const struct raft *r, const struct raft_message *m)
{
    raft_index meet = 0;
    if (!raft_terms_find(&r->terms, m->hint_index, m->hint_term, &meet))
        meet = m->hint_index < r->terms.snapshot_index ? m->hint_index : 0;
    return meet + 1 < m->reject_index ? meet + 1 : m->reject_index;
}

/* Handles a refused append. A refusal counts only if the append was sent since replication last
 * restarted, because when several appends are in flight, all of them are refused. The leader
 * backs up to where the logs may match, but never below the match index, because the refusal may
 * be older than that acknowledgement. */
static void refused(struct raft *r, struct raft_follower *f, const struct raft_message *m)
{
    bool is_stale = m->reject_index <= f->match ||
                    (f->state == RAFT_PROBE && m->reject_index != f->next - 1) ||
                    f->state == RAFT_SNAPSHOT || m->reject_index >= f->next ||
                    !raft_request_sent_since(m, f->since_us);
    if (is_stale) {
        raft_trace_add(r, TRACE_REFUSAL_STALE, f->id, m->reject_index, f->match, f->next, 0);
        return;
    }
    raft_index next = next_by_hint(r, m);
    if (next <= f->match)
        next = f->match + 1;
    raft_trace_add(r, TRACE_PROBE, f->id, m->reject_index, m->hint_index, m->hint_term, next);
    raft_progress_probe(r, f, next);
}

/*
 * Detects a rolled-back disk. A member never discards entries that it has acknowledged to the
 * leader of its term. If an append was sent after such an acknowledgement, and the member
 * refuses it at or before the acknowledged index, then its disk has been replaced by an older
 * copy.
 *
 * Two cases are excluded. A refusal without an index has some other cause. A hint beyond the
 * refused index means that the member's committed entries contradict our log, so it has more
 * entries rather than fewer.
 */
static bool has_lost(const struct raft_follower *f, const struct raft_message *m)
{
    return m->reject_index > 0 && m->reject_index <= f->match && m->hint_index <= m->reject_index &&
           m->sent_us > f->match_us;
}

/* Restarts replication to a follower whose disk was rolled back. Its earlier acknowledgements no
 * longer count. A heartbeat tells it immediately which entries it lost, because we may have
 * committed them and it must not elect a leader that lacks them (raft_election_note_lost_entries). */
static void begin_again(struct raft *r, struct raft_follower *f, const struct raft_message *m)
{
    raft_trace_add(r, TRACE_LOST, f->id, m->reject_index, f->match, m->hint_index, m->hint_term);
    MARK(LOST_ENTRIES);
    raft_progress_rolled_back(r, f);
    raft_progress_probe(r, f, next_by_hint(r, m));
    raft_leader_heartbeat(r, f);
}

void raft_replication_reply(struct raft *r, const struct raft_message *m)
{
    struct raft_follower *f = raft_progress_find(r, m->from);
    if (r->state != RAFT_LEADER || !f)
        return;
    note_answer(r, f, m);
    if (m->accepted)
        accepted(r, f, m);
    else if (has_lost(f, m))
        begin_again(r, f, m);
    else
        refused(r, f, m);
    let_leave(r, f, m);
}

/* If a peer answers heartbeats but not appends, an append is presumed lost, unless the replica
 * reports that it is still in flight (`append_in_flight`). Resending over a slow link or to a slow disk
 * would only slow them further. A probe is given until the reply to the next heartbeat, and a
 * pipeline is given one election timeout. */
void raft_replication_heartbeat_reply(struct raft *r, const struct raft_message *m)
{
    struct raft_follower *f = raft_progress_find(r, m->from);
    if (r->state != RAFT_LEADER || !f)
        return;
    note_answer(r, f, m);
    if (f->state == RAFT_PROBE && !m->append_in_flight &&
        raft_request_sent_since(m, f->probe_sent_us))
        f->paused = false;
    if (f->state == RAFT_PIPELINE && !m->append_in_flight && f->inflight_count > 0 &&
        r->now_us - f->inflight_since_us > r->options.election_timeout_us) {
        raft_trace_add(r, TRACE_APPEND_LOST, f->id, f->match, f->next, 0, 0);
        raft_progress_probe(r, f, f->match + 1);
    }
    let_leave(r, f, m);
}

void raft_replication_unreachable(struct raft *r, raft_id peer)
{
    struct raft_follower *f = raft_progress_find(r, peer);
    if (r->state != RAFT_LEADER || !f || f->state == RAFT_SNAPSHOT || raft_id_is_self(r, peer))
        return;
    if (f->state == RAFT_PIPELINE) {
        raft_trace_add(r, TRACE_UNREACHABLE, peer, f->match, f->next, 0, 0);
        raft_progress_probe(r, f, f->match + 1);
    }
    f->probe_last = 0;
    f->paused = true; /* until its next heartbeat reply */
    f->probe_sent_us = r->now_us;
}
