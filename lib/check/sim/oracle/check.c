/*
 * Invariants of cores and logs, checked after every step of a core, every disk write and every
 * reply:
 *
 * - The core's own invariants hold, both for its state and for the step that led to it
 *   (lib/raft).
 * - Election Safety: a term has at most one leader.
 * - Log Matching: entries with the same index and term are identical.
 * - Leader Completeness: a leader has every entry that leaders of earlier terms committed.
 * - State Machine Safety: the entry committed at an index is the same on all nodes, forever.
 * - An entry that a leader commits is on the disks of a majority of each active configuration.
 * - No leader commits while another node believes that it holds a read lease.
 * - A granted vote or acknowledged entry is on the replying node's disk, and every entry that a
 *   leader counts as replicated is on the follower's disk.
 * - A round of reads is confirmed only by replies to requests of the same term.
 * - A candidate gives up only when so many voters have refused that it cannot win.
 * - Entries reach the state machine in order, once, and only when they are committed and on the
 *   node's own disk.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

/* ---- entries ---- */

static struct sim_known *find_known(const struct sim_check *c, raft_index index, raft_term term)
{
    uint64_t slot = (index * 0x9e3779b97f4a7c15U ^ term * 0xc2b2ae3d27d4eb4fU) >> 40;
    for (;; slot++) {
        struct sim_known *k = &c->known[slot & (c->known_space - 1)];
        if (k->index == 0 || (k->index == index && k->term == term))
            return k;
    }
}

static void grow_known(struct sim_check *c)
{
    struct sim_check old = *c;
    c->known_space = old.known_space ? 2 * old.known_space : 512;
    c->known = mem_calloc(c->known_space, sizeof(*c->known));
    for (size_t i = 0; i < old.known_space; i++)
        if (old.known[i].index > 0)
            *find_known(c, old.known[i].index, old.known[i].term) = old.known[i];
    mem_free(old.known);
}

static struct sim_known *note_known(struct sim_check *c, const struct entry *e)
{
    if (2 * c->known_count >= c->known_space)
        grow_known(c);
    struct sim_known *k = find_known(c, e->index, e->term);
    if (k->index == 0) {
        *k = (struct sim_known){.index = e->index, .term = e->term, .crc = e->crc};
        c->known_count++;
    }
    return k;
}

void sim_check_written(struct sim_node *n, const struct entry *e)
{
    struct sim_known *k = note_known(&n->sim->check, e);
    n->written_bytes += sim_entry_bytes(n->sim, e);
    k->at_us = k->at_us ? k->at_us : n->sim->now_us;
    if (k->crc != e->crc)
        sim_violated(n->sim,
                     "Log Matching: n%" PRIu64 " writes a different entry at index %" PRIu64
                     " with the same term %" PRIu64,
                     n->id, e->index, e->term);
}

bool sim_check_proposed(struct sim_node *n, const struct entry *e)
{
    struct sim *s = n->sim;
    for (const struct sim_op *op = s->ops; op < s->ops + s->op_made; op++) {
        if (op->held && op->replica.entry == e && op->at == n->id) {
            struct sim_known *k = note_known(&s->check, e);
            k->record = op->record;
            k->asked_us = op->called_us;
            return true;
        }
    }
    return false;
}

const struct sim_known *sim_check_known(const struct sim *s, const struct entry *e)
{
    return find_known(&s->check, e->index, e->term);
}

uint64_t sim_check_age_us(const struct sim *s, raft_index index, raft_term term)
{
    const struct sim_known *k = find_known(&s->check, index, term);
    return k->at_us > 0 ? s->now_us - k->at_us : 0;
}

static bool on_disk(const struct sim_node *n, raft_index index, raft_term term)
{
    const struct entry *e = sim_disk_entry(n, index);
    return index <= n->disk.base.index || (e && e->term == term);
}

/* ---- leaders ---- */

static void check_leader(struct sim_node *n, const struct raft *r)
{
    struct sim *s = n->sim;
    struct sim_check *c = &s->check;
    raft_term term = raft_term_current(r);
    s->result->elections++;
    sim_fault_leads(n);
    sim_note(s, n->id, "leads term %" PRIu64, term);
    c->leaders = sim_space(c->leaders, &c->leaders_space, term + 1, sizeof(c->leaders[0]));
    if (c->leaders[term] != 0 && c->leaders[term] != n->id)
        sim_violated(s, "Election Safety: n%" PRIu64 " and n%" PRIu64 " lead term %" PRIu64,
                     c->leaders[term], n->id, term);
    c->leaders[term] = n->id;
    for (raft_index i = raft_snapshot_index(r) + 1; i <= c->commit; i++)
        if (c->committed[i].term != 0 && c->committed_in[i] < term &&
            raft_term_at(r, i) != c->committed[i].term)
            sim_violated(s,
                         "Leader Completeness: n%" PRIu64 " leads term %" PRIu64
                         " without entry %" PRIu64,
                         n->id, term, i);
}

static bool on_majority(const struct sim *s, const struct raft *leader,
                        const struct raft_configuration *c, uint32_t flag, raft_index index,
                        raft_term term)
{
    uint32_t voters = 0, durable = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (!(c->members[i].flags & flag))
            continue;
        voters++;
        durable += on_disk(&s->nodes[c->members[i].id], index, term) ||
                   sim_rollback_excuses(s, leader, c->members[i].id, index);
    }
    return voters == 0 || durable > voters / 2;
}

static bool is_held(const struct sim *s, const struct raft *leader,
                    const struct raft_configuration *c, raft_index index, raft_term term)
{
    return on_majority(s, leader, c, RAFT_VOTER, index, term) &&
           on_majority(s, leader, c, RAFT_VOTER_OLD, index, term);
}

static bool holds_without(const struct sim *s, const struct raft *leader, const struct sim_node *n,
                          raft_index index, raft_term term)
{
    const struct raft_configuration *c = raft_configuration_latest(leader);
    uint32_t voters = 0, durable = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct sim_node *other = &s->nodes[c->members[i].id];
        if (!(c->members[i].flags & RAFT_VOTER))
            continue;
        voters++;
        durable += other != n && on_disk(other, index, term);
    }
    return durable > voters / 2;
}

bool sim_check_is_held_without(const struct sim *s, const struct raft *leader,
                               const struct sim_node *n)
{
    const struct entry *last = sim_disk_entry(n, sim_disk_last(n));
    raft_index commit = s->check.commit;
    return last && holds_without(s, leader, n, last->index, last->term) &&
           holds_without(s, leader, n, commit, s->check.committed[commit].term);
}

/* Called when the entry at `index` is committed for the first time on any node. */
static void check_commit(struct sim_node *n, const struct raft *r, raft_index index)
{
    struct sim *s = n->sim;
    raft_term term = raft_term_at(r, index);
    if (!is_held(s, r, raft_configuration_latest(n->before), index, term) &&
        !is_held(s, r, raft_configuration_latest(r), index, term))
        sim_violated(
            s, "n%" PRIu64 " commits entry %" PRIu64 ", which a majority does not have on disk",
            n->id, index);
    for (uint32_t i = 1; i <= s->node_count; i++) {
        const struct sim_node *other = &s->nodes[i];
        const struct raft *o =
            other->replica && other != n ? replica_raft(other->replica) : nullptr;
        if (o && raft_state(o) == RAFT_LEADER && raft_read_lease_until_us(o) > sim_clock(other))
            sim_violated(s, "n%" PRIu64 " commits while n%u holds a read lease", n->id, i);
    }
}

bool sim_check_is_committed(const struct sim *s, raft_index index, raft_term term)
{
    return index <= s->check.commit && s->check.committed[index].term == term;
}

static void note_members(struct sim *s, const struct raft *r)
{
    const struct raft_configuration *c = raft_configuration_committed(r);
    for (uint32_t i = 0; i < c->count; i++)
        s->nodes[c->members[i].id].was_member = true;
}

static void check_committed(struct sim_node *n, const struct raft *r, bool leads)
{
    struct sim *s = n->sim;
    struct sim_check *c = &s->check;
    raft_index commit = raft_commit_index(r);
    size_t space = c->committed_space;
    if (leads && commit > c->commit)
        check_commit(n, r, commit);
    if (leads)
        note_members(s, r);
    c->committed = sim_space(c->committed, &space, commit + 1, sizeof(c->committed[0]));
    c->committed_in =
        sim_space(c->committed_in, &c->committed_space, commit + 1, sizeof(c->committed_in[0]));
    for (raft_index i = raft_commit_index(n->before) + 1; i <= commit; i++) {
        raft_term term = raft_term_at(r, i);
        if (i <= raft_snapshot_index(r))
            continue;
        if (c->committed[i].term == 0) {
            if (!leads)
                sim_violated(s,
                             "n%" PRIu64 " considers entry %" PRIu64
                             " committed, but no leader has committed it",
                             n->id, i);
            c->committed[i].term = term;
            c->committed[i].at_us = s->now_us;
            c->committed_in[i] = raft_term_current(r);
        } else if (c->committed[i].term != term) {
            sim_violated(s,
                         "State Machine Safety: n%" PRIu64 " commits an entry of term %" PRIu64
                         " at index %" PRIu64 ", where an entry of term %" PRIu64
                         " is already committed",
                         n->id, term, i, c->committed[i].term);
        }
    }
    c->commit = commit > c->commit ? commit : c->commit;
}

static void check_match(struct sim_node *n, const struct raft *r, raft_id peer)
{
    const struct sim_node *p = &n->sim->nodes[peer];
    raft_index match = raft_match_index(r, peer);
    /* A later leader may have overwritten the entry. */
    if (match <= raft_snapshot_index(r) || p->disk.hard.term > raft_term_current(r))
        return;
    if (!on_disk(p, match, raft_term_at(r, match)) && !sim_rollback_excuses(n->sim, r, peer, match))
        sim_violated(n->sim,
                     "n%" PRIu64 " counts entry %" PRIu64 " as replicated to n%" PRIu64
                     ", whose disk lacks it",
                     n->id, match, peer);
}

/* ---- candidates ---- */

/* Counts refused votes independently of the core. Each reply is matched with its request,
 * because a refusal in an earlier term says nothing about this term. */
void sim_check_vote(struct sim_node *n, const struct raft_message *request,
                    const struct raft_message *m)
{
    raft_term term = raft_term_current(replica_raft(n->replica));
    if (m->type != RAFT_VOTE_REPLY || m->granted || request->term != term || m->term != term)
        return;
    if (n->refused_term != term)
        n->refused = 0;
    n->refused_term = term;
    n->refused |= UINT32_C(1) << m->from;
}

static bool may_win(const struct raft_configuration *c, uint32_t flag, uint32_t refusals)
{
    uint32_t voters = 0, refused = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (!(c->members[i].flags & flag))
            continue;
        voters++;
        refused += refusals >> c->members[i].id & 1;
    }
    return voters == 0 || voters - refused > voters / 2;
}

/* Checks a candidate that a vote reply has turned into a follower within the same term. */
static void check_lost(const struct sim_node *n, const struct raft *r)
{
    const struct raft_configuration *c = raft_configuration_latest(r);
    raft_term term = raft_term_current(r);
    if (raft_state(n->before) != RAFT_CANDIDATE || raft_state(r) != RAFT_FOLLOWER ||
        raft_term_current(n->before) != term)
        return;
    uint32_t refused = n->refused_term == term ? n->refused : 0;
    if (may_win(c, RAFT_VOTER, refused) && may_win(c, RAFT_VOTER_OLD, refused))
        sim_violated(n->sim,
                     "n%" PRIu64 " gives up its candidacy in term %" PRIu64
                     ", although only %d voters have refused",
                     n->id, term, __builtin_popcount(refused));
}

/* ---- a step ---- */

static const char *name(void *, raft_id id)
{
    static const char *const names[] = {"-",  "n1", "n2", "n3",  "n4",  "n5", "n6",
                                        "n7", "n8", "n9", "n10", "n11", "n12"};
    return id < sizeof(names) / sizeof(names[0]) ? names[id] : "?";
}

static void trace(struct sim_node *n, const struct raft *r)
{
    enum { TRACES = 64 };
    struct raft_trace t[TRACES];
    uint32_t count = raft_trace_read(r, n->trace_read, t, TRACES);
    for (uint32_t i = 0; i < count; i++) {
        char sentence[SIM_TEXT_BYTES], plain[SIM_TEXT_BYTES] = "";
        raft_trace_format(&t[i], sentence, sizeof(sentence), name, nullptr);
        if (n->sim->setup.explain)
            n->sim->setup.explain(&t[i], n->id, plain, sizeof(plain), name, nullptr);
        sim_note(n->sim, n->id, "term %" PRIu64 ": %s%s%s", t[i].term, sentence,
                 plain[0] != '\0' ? "\t" : "", plain);
        n->trace_read = t[i].number;
    }
}

void sim_check_started(struct sim_node *n)
{
    const struct raft *r = replica_raft(n->replica);
    const char *broken = raft_invariant(r);
    if (broken)
        sim_violated(n->sim, "n%" PRIu64 " violates an invariant at startup: %s", n->id, broken);
    raft_invariant_save(n->before, r);
}

void sim_check_stepped(void *self, const struct raft_event *event, const struct raft_update *u,
                       int status)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    const struct raft *r = replica_raft(n->replica);
    bool led = raft_state(n->before) == RAFT_LEADER, leads = raft_state(r) == RAFT_LEADER;
    raft_index durable = raft_durable_index(r);
    const char *broken;
    s->result->steps++;
    if (s->setup.trace)
        trace(n, r);
    broken = raft_invariant_next(n->before, r);
    if (broken)
        sim_violated(s, "n%" PRIu64 " violates an invariant: %s", n->id, broken);
    if (leads && !led)
        check_leader(n, r);
    if (leads && n->asked_in == raft_term_current(r) && raft_read_lease_until_us(r) != 0)
        sim_violated(s,
                     "n%" PRIu64 " holds a read lease after sending TIMEOUT_NOW in this term, "
                     "although that election ignores leases",
                     n->id);
    if (raft_commit_index(r) >
        /* a leader that commits its own removal has already stepped down */
        raft_commit_index(n->before))
        check_committed(n, r, led || leads);
    if (durable > raft_snapshot_index(r) && !on_disk(n, durable, raft_term_at(r, durable)))
        sim_violated(s,
                     "n%" PRIu64 " considers entry %" PRIu64 " durable, but it is not on its disk",
                     n->id, durable);
    if (event->type == RAFT_MESSAGE && event->message->type == RAFT_APPEND_REPLY) {
        sim_rollback_heard(s, r, event->message->from);
        check_match(n, r, event->message->from);
    }
    if (event->type == RAFT_MESSAGE && event->message->type == RAFT_VOTE_REPLY)
        check_lost(n, r);
    witness_step(n, event, u, status);
    audit_step(n, event, u);
    if (s->prompt & witness_bit(n->id))
        sim_calm_stepped(n, event, u);
    if (sim_has(s, SIM_WITH_AMBUSHES))
        sim_fault_ambush(n, event, u);
    if (u->persist > 0 || event->snapshot)
        raft_invariant_save(n->before, r);
    else
        raft_invariant_save_scalars(n->before, r);
}

/* ---- replies and applied entries ---- */

void sim_check_reply(struct sim_node *n, const struct raft_message *request,
                     const struct raft_message *m)
{
    const struct sim_disk *d = &n->disk;
    const struct raft *r = replica_raft(n->replica);
    if (m->type == RAFT_VOTE_REPLY && m->granted &&
        (d->hard.term < m->term || (d->hard.term == m->term && d->hard.vote != m->to)))
        sim_violated(n->sim,
                     "n%" PRIu64 " grants n%" PRIu64 " its vote in term %" PRIu64
                     " before the vote is on its disk",
                     n->id, m->to, m->term);
    if (m->type == RAFT_APPEND_REPLY && m->accepted && m->match_index > raft_snapshot_index(r) &&
        m->term == raft_term_current(r) &&
        !on_disk(n, m->match_index, raft_term_at(r, m->match_index)))
        sim_violated(n->sim,
                     "n%" PRIu64 " acknowledges entry %" PRIu64 ", which is not on its disk", n->id,
                     m->match_index);
    if (m->type == RAFT_APPEND_REPLY && m->accepted) {
        SIM_MUST(n,
                 m->term == request->term && m->term == raft_term_current(r) &&
                     m->match_index <= request->prev_index + request->entry_count,
                 "acknowledges more entries than it was sent, or in a different term");
        SIM_MUST(n, d->hard.term >= m->term || m->match_index == 0,
                 "acknowledges entries in a term that is not on its disk");
    }
    SIM_MUST(n, m->promise_us <= n->election_us,
             "promises to withhold its vote for longer than its election timeout");
    /* Round numbers restart in each term, so a round that was begun in one term proves nothing
     * in another, even if the same node leads both. */
    if (m->round > 0 && m->term != request->term)
        sim_violated(n->sim,
                     "n%" PRIu64 " answers read round %" PRIu64 " of term %" PRIu64
                     " from n%" PRIu64 " as a round of term %" PRIu64,
                     n->id, m->round, request->term, m->to, m->term);
}

void sim_check_apply(struct sim_node *n, const struct entry *e)
{
    struct sim *s = n->sim;
    struct sim_check *c = &s->check;
    if (n->installing)
        sim_violated(s, "n%" PRIu64 " applies entries during a snapshot installation", n->id);
    if (e->index != n->handed + 1)
        sim_violated(s, "n%" PRIu64 " applies entry %" PRIu64 " directly after entry %" PRIu64,
                     n->id, e->index, n->handed);
    if (e->index > raft_commit_index(replica_raft(n->replica)))
        sim_violated(s, "n%" PRIu64 " applies entry %" PRIu64 ", which is not committed", n->id,
                     e->index);
    if (!sim_disk_entry(n, e->index) || !on_disk(n, e->index, e->term))
        sim_violated(s, "n%" PRIu64 " applies entry %" PRIu64 ", which is not on its disk", n->id,
                     e->index);
    struct sim_known *known = &c->committed[e->index];
    if (known->term != 0 && (known->term != e->term || (known->crc != 0 && known->crc != e->crc)))
        sim_violated(
            s, "State Machine Safety: n%" PRIu64 " applies a different entry at index %" PRIu64,
            n->id, e->index);
    known->crc = e->crc;
    if (e->index == s->model.applied + 1)
        sim_model_apply(s, e);
}

static const struct entry *committed_entry(const struct sim *s, raft_index index)
{
    for (uint32_t i = 1; i <= s->node_count; i++) {
        const struct entry *e = sim_disk_entry(&s->nodes[i], index);
        if (e && e->term == s->check.committed[index].term)
            return e;
    }
    return nullptr;
}

/* A client may learn of a write before any node has applied it. The model therefore catches up
 * to that index by reading the committed entries from any disk that has them. */
void sim_check_told(struct sim *s, raft_index index)
{
    raft_index next = s->model.applied + 1;
    for (; next <= index && next <= s->check.commit; next++) {
        const struct entry *e = committed_entry(s, next);
        if (e) {
            s->check.committed[next].crc = e->crc;
            sim_model_apply(s, e);
        } else {
            sim_violated(s, "entry %" PRIu64 " is committed, but is on no disk", next);
        }
    }
}

void sim_check_free(struct sim *s)
{
    mem_free(s->check.known);
    mem_free(s->check.committed);
    mem_free(s->check.committed_in);
    mem_free(s->check.leaders);
}
