/*
 * The invariants of a single state, and of a step from one state to the next (modelled on
 * LogCabin's RaftConsensusInvariants). The simulator and the tests check them after every event.
 */
#include <string.h>

#include "lib/raft/raft_internal.h"

#define REQUIRE(condition, name)                                                                   \
    do {                                                                                           \
        if (__builtin_expect(!(condition), 0))                                                     \
            return name;                                                                           \
    } while (0)

/* ---- one state ---- */

static const char *check_runs(const struct raft_terms *t)
{
    for (uint32_t i = 1; i < t->run_count; i++) {
        REQUIRE(t->runs[i].first > t->runs[i - 1].first, "runs of terms are in order");
        REQUIRE(t->runs[i].term > t->runs[i - 1].term, "terms in the log do not go down");
    }
    return nullptr;
}

static const char *check_log(const struct raft *r)
{
    const struct raft_terms *t = &r->terms;
    REQUIRE(t->snapshot_index <= r->commit, "snapshot index <= commit index");
    REQUIRE(r->commit <= t->last, "commit index <= last index");
    REQUIRE(t->snapshot_index <= r->durable, "snapshot index <= durable index");
    REQUIRE(r->durable <= t->last, "durable index <= last index");
    REQUIRE((t->run_count > 0) == (t->last > t->snapshot_index), "runs cover the log");
    REQUIRE(t->run_count == 0 || t->runs[0].first == t->snapshot_index + 1,
            "the first run starts right after the snapshot");
    REQUIRE(t->run_count == 0 || t->runs[t->run_count - 1].first <= t->last,
            "the last run starts within the log");
    REQUIRE(raft_terms_last(t) <= r->term, "terms in the log <= current term");
    REQUIRE(t->run_count == 0 || t->runs[0].term >= t->snapshot_term,
            "terms in the log >= snapshot term");
    return nullptr;
}

static const char *check_each_configuration(const struct raft_configurations *all)
{
    REQUIRE(all->count > 0 && all->count <= RAFT_CONFIGURATIONS_MAX, "a configuration is known");
    for (uint32_t i = 0; i < all->count; i++) {
        const struct raft_configuration *c = &all->items[i];
        REQUIRE(c->count == 0 || raft_configuration_valid(c), "configurations are valid");
        REQUIRE(i == 0 || c->index > all->items[i - 1].index, "configurations are in order");
    }
    return nullptr;
}

/* Checks the configurations against the log. The configurations are known to be in order, so
 * checking the second and the last covers them all. */
static const char *check_configurations(const struct raft *r)
{
    const struct raft_configurations *all = &r->configurations;
    REQUIRE(all->items[0].index <= r->commit || all->count > 1,
            "a configuration that may be rolled back has a predecessor");
    REQUIRE(raft_latest(r)->index <= r->terms.last, "configurations are in the log");
    REQUIRE(all->count <= 2 || all->items[1].index > r->terms.snapshot_index,
            "at most one configuration is at or before the snapshot");
    return nullptr;
}

static const char *check_persist(const struct raft *r)
{
    REQUIRE(r->persist_done <= r->persist_issued, "writes done <= writes issued");
    REQUIRE(r->hard_persist <= r->persist_issued, "the write of the hard state has been issued");
    for (uint32_t i = 0; i < r->write_count; i++) {
        const struct raft_write *w = &r->writes[i];
        REQUIRE(w->persist > r->persist_done && w->persist <= r->persist_issued,
                "writes in flight are issued and not yet durable");
        REQUIRE(i == 0 || w->persist > r->writes[i - 1].persist, "writes in flight are in order");
        REQUIRE(w->last <= r->terms.last, "writes in flight lie within the log");
    }
    raft_index end = r->write_count > 0 ? r->writes[r->write_count - 1].last : r->durable;
    REQUIRE(end == r->terms.last || r->durable == r->terms.last,
            "entries that are not durable are being written");
    for (uint32_t i = 0; i < r->deferred_count; i++)
        REQUIRE(r->deferred[i].match <= r->terms.last,
                "deferred replies acknowledge only entries in the log");
    return nullptr;
}

static const char *check_reads(const struct raft *r)
{
    uint32_t remote = 0;
    for (uint32_t i = 0; i < r->read_count; i++) {
        remote += r->reads[i].from != 0;
        if (i > 0 && r->reads[i].round != 0)
            REQUIRE(r->reads[i].round >= r->reads[i - 1].round && r->reads[i - 1].round != 0,
                    "reads are in order of their rounds");
        if (r->state == RAFT_LEADER)
            REQUIRE(r->reads[i].round <= r->round && r->reads[i].index <= r->commit,
                    "reads belong to a round that was sent");
    }
    REQUIRE(remote == r->read_remote_count, "followers' reads are counted");
    REQUIRE(r->state == RAFT_LEADER || remote == 0, "only a leader has followers' reads");
    REQUIRE(r->leader != 0 || r->read_count == 0, "no reads without a leader");
    return nullptr;
}

static const char *check_follower(const struct raft *r, uint32_t position)
{
    const struct raft_follower *f = &r->followers[position];
    const struct raft_configuration *c = raft_latest(r);
    if (position < c->count)
        REQUIRE(f->id == c->members[position].id && f->leaving_index == 0,
                "followers are in the same order as the members");
    else
        REQUIRE(f->leaving_index != 0 && !raft_configuration_find(c, f->id),
                "followers that are not members are being removed");
    if (raft_id_is_self(r, f->id))
        return nullptr;
    REQUIRE(f->match <= r->terms.last, "match index <= last index");
    REQUIRE(f->next > f->match, "next index > match index");
    REQUIRE(f->next <= r->terms.last + 1, "next index <= last index + 1");
    REQUIRE(f->inflight_count <= r->options.inflight_max, "appends in flight are bounded");
    REQUIRE(f->state == RAFT_PIPELINE || f->inflight_count == 0,
            "appends are counted as in flight only in the pipeline state");
    REQUIRE(f->state == RAFT_PROBE || !f->paused, "replication is paused only in the probe state");
    REQUIRE(f->round <= r->round, "rounds confirmed <= rounds sent");
    raft_index before = f->match;
    for (uint32_t i = 0; i < f->inflight_count; i++) {
        raft_index last = f->inflight[(f->inflight_first + i) % RAFT_INFLIGHT_MAX];
        REQUIRE(last > before && last < f->next, "appends in flight are in order");
        before = last;
    }
    REQUIRE(f->state != RAFT_PIPELINE || before + 1 == f->next, "a pipeline has no gap");
    return nullptr;
}

/* This counts voters, whereas the core sorts them, so that the check is independent. */
static bool majority_has_more(const struct raft *r, uint32_t flag, raft_index than)
{
    const struct raft_configuration *c = raft_latest(r);
    uint32_t voters = 0, have = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct raft_follower *f = &r->followers[i];
        raft_index match = raft_id_is_self(r, f->id) ? r->durable : f->match;
        uint32_t votes = (c->members[i].flags & flag) != 0;
        voters += votes;
        have += votes & (match > than);
    }
    return have > voters / 2;
}

/* Returns true if a majority (both majorities, in a joint configuration) has an entry of this
 * term that is not committed. */
static bool is_commit_behind(const struct raft *r)
{
    raft_index than = r->commit < r->noop ? r->noop - 1 : r->commit;
    return majority_has_more(r, RAFT_VOTER, than) &&
           (!raft_latest(r)->joint || majority_has_more(r, RAFT_VOTER_OLD, than));
}

/* Returns true if a majority of the voters with `flag` has confirmed `round`, and a majority has
 * promised not to vote for another node before `until_us`. */
static bool majority_answers(const struct raft *r, uint32_t flag, uint64_t round, uint64_t until_us)
{
    const struct raft_configuration *c = raft_latest(r);
    uint32_t voters = 0, confirm = 0, promise = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct raft_follower *f = &r->followers[i];
        uint32_t votes = (c->members[i].flags & flag) != 0;
        bool self = raft_id_is_self(r, f->id);
        voters += votes;
        confirm += votes & (self || f->round >= round);
        promise += votes & (self || f->promise_until_us >= until_us);
    }
    return voters == 0 || (confirm > voters / 2 && promise > voters / 2);
}

/* Reads must rest on the replies of both majorities of a joint configuration. */
static bool majorities_answer(const struct raft *r)
{
    uint64_t round = raft_quorum(r, RAFT_QUORUM_ROUND);
    uint64_t until_us = raft_quorum(r, RAFT_QUORUM_PROMISE);
    return majority_answers(r, RAFT_VOTER, round, until_us) &&
           majority_answers(r, RAFT_VOTER_OLD, round, until_us);
}

static bool has_lazy_follower(const struct raft *r)
{
    bool any = false;
    for (uint32_t i = 0; i < r->follower_count; i++)
        any |= r->followers[i].lazy;
    return any;
}

static const char *check_leader(const struct raft *r)
{
    REQUIRE(r->leader == r->options.id, "a leader records itself as the leader");
    REQUIRE(r->vote == r->options.id, "a leader voted for itself");
    REQUIRE(r->noop > 0 && r->noop <= r->terms.last, "a leader has its no-op");
    REQUIRE(raft_terms_last(&r->terms) == r->term, "a leader's log ends in its term");
    REQUIRE(r->follower_count >= raft_latest(r)->count, "a leader knows all members");
    REQUIRE(r->deferred_count == 0, "a leader has no deferred replies");
    REQUIRE(r->hard_persist <= r->persist_done, "a leader's term and vote are durable");
    for (uint32_t i = 0; i < r->follower_count; i++) {
        const char *broken = check_follower(r, i);
        if (broken)
            return broken;
    }
    /* No match index exceeds the last index, so a fully committed log needs no count. */
    REQUIRE(r->commit == r->terms.last || !is_commit_behind(r),
            "the commit index is advanced as far as possible");
    REQUIRE(!raft_leader_ready(r) || !raft_latest(r)->joint || raft_latest(r)->index > r->commit,
            "a committed joint configuration is followed by C_new");
    REQUIRE(r->commit == r->terms.last || r->commit_due_us != 0 || !has_lazy_follower(r),
            "no commit waits for a lazy follower without a limit");
    REQUIRE(r->step_down_due_us == 0 || r->stalled || r->diverged,
            "only a stalled or diverged leader is due to step down");
    REQUIRE(r->transfer_to == 0 || raft_configuration_is_voter(raft_latest(r), r->transfer_to),
            "leadership goes to a voter");
    return nullptr;
}

static const char *check_state(const struct raft *r)
{
    if (r->state == RAFT_LEADER)
        return check_leader(r);
    REQUIRE(r->follower_count == 0 && r->noop == 0 && r->round == 0 && r->step_down_due_us == 0,
            "only a leader has leader state");
    REQUIRE(r->leader != r->options.id, "a follower does not record itself as the leader");
    REQUIRE(r->state == RAFT_FOLLOWER || r->leader == 0, "a candidate has no leader");
    REQUIRE(r->state != RAFT_CANDIDATE || r->vote == r->options.id, "a candidate votes for itself");
    REQUIRE(r->state != RAFT_CANDIDATE || r->term_leader == 0,
            "there is no candidate in a term whose leader is known");
    REQUIRE(r->state == RAFT_FOLLOWER || raft_election_eligible(r),
            "a candidate is eligible to campaign");
    REQUIRE(!r->waits_for_vote || r->state == RAFT_CANDIDATE, "only a candidate awaits its vote");
    REQUIRE(r->leader == 0 || r->leader == r->term_leader,
            "the known leader is the leader of the current term");
    REQUIRE(r->verified >= r->commit && r->verified <= r->terms.last,
            "commit index <= verified index <= last index");
    return nullptr;
}

/* Checks everything except the internal consistency of the runs and of the configurations. */
static const char *check_relations(const struct raft *r)
{
    const char *broken = check_log(r);
    broken = broken ? broken : check_configurations(r);
    broken = broken ? broken : check_persist(r);
    broken = broken ? broken : check_reads(r);
    return broken ? broken : check_state(r);
}

const char *raft_invariant(const struct raft *r)
{
    const char *broken = check_runs(&r->terms);
    broken = broken ? broken : check_each_configuration(&r->configurations);
    broken = broken ? broken : check_relations(r);
    REQUIRE(broken || r->state != RAFT_LEADER || majorities_answer(r),
            "majorities of both configurations confirm reads");
    return broken;
}

/* ---- a step ---- */

static bool same_runs(const struct raft_terms *a, const struct raft_terms *b)
{
    if (a->snapshot_index != b->snapshot_index || a->snapshot_term != b->snapshot_term ||
        a->run_count != b->run_count)
        return false;
    for (uint32_t i = 0; i < a->run_count; i++)
        if (a->runs[i].first != b->runs[i].first || a->runs[i].term != b->runs[i].term)
            return false;
    return true;
}

static size_t configuration_bytes(const struct raft_configuration *c)
{
    return offsetof(struct raft_configuration, members) + c->count * sizeof(c->members[0]);
}

/* Returns true if the logs agree from the later of their snapshots up to `last`. `same` says
 * that their runs are known to be identical. */
static bool agree_up_to(const struct raft_terms *a, const struct raft_terms *b, raft_index last,
                        bool same)
{
    raft_index from = a->snapshot_index > b->snapshot_index ? a->snapshot_index : b->snapshot_index;
    if (last < from || (last <= a->last && last <= b->last && same))
        return true;
    if (raft_terms_at(a, last) != raft_terms_at(b, last) ||
        raft_terms_at(a, from) != raft_terms_at(b, from))
        return false;
    for (uint32_t i = 0; i < a->run_count; i++) {
        raft_index first = a->runs[i].first;
        if (first > from && first <= last && raft_terms_at(b, first) != a->runs[i].term)
            return false;
    }
    for (uint32_t i = 0; i < b->run_count; i++) {
        raft_index first = b->runs[i].first;
        if (first > from && first <= last && raft_terms_at(a, first) != b->runs[i].term)
            return false;
    }
    return true;
}

static bool same_configurations(const struct raft_configurations *a,
                                const struct raft_configurations *b)
{
    if (a->count != b->count)
        return false;
    for (uint32_t i = 0; i < a->count; i++)
        if (memcmp(&a->items[i], &b->items[i], configuration_bytes(&a->items[i])) != 0)
            return false;
    return true;
}

/* Returns the match index, or the index that the follower had acknowledged before its disk was
 * rolled back if that is higher. */
static raft_index matched(const struct raft_follower *f)
{
    return f->lost_up_to > f->match ? f->lost_up_to : f->match;
}

/* Position `likely` is tried first, because positions change only with the configuration. */
static raft_index match_of(const struct raft *r, raft_id id, uint32_t likely)
{
    if (likely < r->follower_count && r->followers[likely].id == id)
        return matched(&r->followers[likely]);
    for (uint32_t i = 0; i < r->follower_count; i++)
        if (r->followers[i].id == id)
            return matched(&r->followers[i]);
    return UINT64_MAX;
}

static const char *check_same_term(const struct raft *before, const struct raft *after,
                                   bool same_log)
{
    REQUIRE(before->vote == 0 || before->vote == after->vote, "at most one vote per term");
    REQUIRE(before->term_leader == 0 || before->term_leader == after->term_leader,
            "at most one leader per term");
    REQUIRE(before->state != RAFT_LEADER || after->state == RAFT_LEADER ||
                after->state == RAFT_FOLLOWER,
            "a leader campaigns only in another term");
    REQUIRE(before->verified <= after->verified || before->state == RAFT_LEADER ||
                after->terms.snapshot_index > before->terms.snapshot_index,
            "the verified index does not go back within the term");
    if (before->state != RAFT_LEADER || after->state != RAFT_LEADER)
        return nullptr;
    REQUIRE(before->terms.last <= after->terms.last &&
                agree_up_to(&before->terms, &after->terms, before->terms.last, same_log),
            "a leader only appends");
    REQUIRE(before->round <= after->round, "rounds do not go back");
    for (uint32_t i = 0; i < before->follower_count; i++) {
        const struct raft_follower *old = &before->followers[i];
        REQUIRE(match_of(after, old->id, i) >= old->match, "match index does not go back");
    }
    return nullptr;
}

void raft_invariant_save_scalars(struct raft *past, const struct raft *r)
{
    memcpy(past, r, offsetof(struct raft, writes));
    for (uint32_t i = 0; i < r->follower_count; i++) {
        past->followers[i].id = r->followers[i].id;
        past->followers[i].match = r->followers[i].match;
    }
}

void raft_invariant_save(struct raft *past, const struct raft *r)
{
    const struct raft_configurations *all = &r->configurations;
    raft_invariant_save_scalars(past, r);
    past->configurations.count = all->count;
    for (uint32_t i = 0; i < all->count; i++)
        memcpy(&past->configurations.items[i], &all->items[i], configuration_bytes(&all->items[i]));
    memcpy(&past->terms, &r->terms,
           offsetof(struct raft_terms, runs) + r->terms.run_count * sizeof(r->terms.runs[0]));
}

static const char *check_step(const struct raft *before, const struct raft *after, bool same_log)
{
    REQUIRE(before->options.id == after->options.id, "the node's id does not change");
    REQUIRE(before->now_us <= after->now_us, "time does not go back");
    REQUIRE(before->term <= after->term, "the term does not go back");
    REQUIRE(before->commit <= after->commit, "the commit index does not go back");
    REQUIRE(before->removed <= after->removed, "a removal is not forgotten");
    REQUIRE(before->terms.snapshot_index <= after->terms.snapshot_index,
            "the snapshot index does not go back");
    REQUIRE(before->persist_issued <= after->persist_issued &&
                before->persist_done <= after->persist_done,
            "write numbers do not go back");
    REQUIRE(agree_up_to(&before->terms, &after->terms, before->commit, same_log),
            "committed entries do not change");
    REQUIRE(after->durable >= before->durable || after->out.truncate_from != 0 ||
                after->terms.snapshot_index > before->terms.snapshot_index,
            "the durable index goes back only by truncation");
    REQUIRE(after->state == before->state || after->state != RAFT_LEADER ||
                before->state == RAFT_CANDIDATE,
            "only a candidate becomes leader");
    return before->term == after->term ? check_same_term(before, after, same_log) : nullptr;
}

const char *raft_invariant_step(const struct raft *before, const struct raft *after)
{
    return check_step(before, after, same_runs(&before->terms, &after->terms));
}

/* This works by induction. The previous state has been checked, so runs and configurations that
 * have not changed need no check of their own. Their relations to the rest of the state are
 * checked again. */
const char *raft_invariant_next(const struct raft *before, const struct raft *after)
{
    bool same_log = same_runs(&before->terms, &after->terms);
    const char *broken = same_log ? nullptr : check_runs(&after->terms);
    if (!broken && !same_configurations(&before->configurations, &after->configurations))
        broken = check_each_configuration(&after->configurations);
    broken = broken ? broken : check_relations(after);
    return broken ? broken : check_step(before, after, same_log);
}
