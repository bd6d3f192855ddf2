/*
 * Collects the facts for leadership_decide, and carries out its decision.
 *
 * Some faults show only in a leader, such as a disk that is too slow for the clients' load. A member that has given up its office
 * for being slow therefore rests for REST_US, and for twice as long each further time. leadership.h says what a rest prevents.
 */
#include "lib/replica/hand_over.h"

#include <sys/param.h>

#include "lib/replica/replica_internal.h"

#define REST_US UINT64_C(600000000)
enum { REST_DOUBLINGS_MAX = 7, GIVE_WAY_TIMEOUTS = 120 };

/* ---- the timings ---- */

void replica_set_timings(struct replica *replica, const struct timing_table *timings)
{
    replica->hand_over.timings = timings;
}

const struct timing_table *replica_timings(const struct replica *replica)
{
    static const struct timing_table none;
    return replica->hand_over.timings ? replica->hand_over.timings : &none;
}

bool replica_rests(const struct replica *replica, uint64_t now_us)
{
    return now_us < replica->hand_over.rests_until_us;
}

void replica_entries_moved(struct replica *replica, uint64_t at_us)
{
    replica->hand_over.moved_us = at_us;
}

enum leadership_reason replica_abstains_for(const struct replica *replica)
{
    return replica->abstains_term == replica->hand_over.abstained_term
               ? replica->hand_over.abstained_for
               : LEADERSHIP_NO_REASON;
}

/* ---- the facts ---- */

/* Returns how often this member has lately rested. Rests that lie further back than the longest
 * rest lasts are forgotten. */
static uint32_t recent_rests(const struct replica_hand_over *h, uint64_t now_us)
{
    return now_us > h->rests_until_us + (REST_US << REST_DOUBLINGS_MAX) ? 0 : h->rests;
}

static uint64_t own_pause_us(const struct replica *replica)
{
    const struct timing_row *own =
        timing_row_of(replica_timings(replica), raft_self(replica->raft));
    return own ? own->pause_us : 0;
}

/* Adds a member to the sets in `f` to which it belongs. Writes wait during a transfer until its
 * target has the whole log. A fit member therefore has the entries that the leader had one round
 * ago. It also reports none of the reasons for which a leader gives up its office. */
static void examine(struct replica *replica, const struct raft_progress_view *view, uint32_t bit,
                    struct leadership_facts *f, uint64_t now_us)
{
    const struct replica_peer *p = replica_peer(replica, view->id, false);
    f->preferred |= replica_is_preferred(replica, view->id) ? bit : 0;
    if (view->id == f->self) {
        f->able |= bit;
        return;
    }
    if (!p || view->last_contact_us == 0 || now_us >= view->last_contact_us + f->round_us) {
        f->silent |= bit;
        return;
    }
    if (p->condition != PEER_SOUND || p->space != PEER_SPACE || view->lost_up_to != 0)
        return;
    f->able |= p->sending == 0 ? bit : 0;
    /* A reply may have waited unread for a whole pause of this leader, of which a sample shows about half. */
    if (now_us < view->last_contact_us + f->round_us / 2 + 2 * own_pause_us(replica) &&
        view->match >= replica->hand_over.round_index)
        f->fit |= bit;
}

/* The head of each repeated append passes even a link that drops large packets, so movement on such links does not count. */
uint64_t replica_stuck_us(const struct replica *replica, uint64_t now_us)
{
    const bool reaches_majority =
        timing_commit_us(replica_timings(replica), raft_configuration_latest(replica->raft),
                         UINT32_MAX, raft_self(replica->raft)) != TIMING_NEVER;
    const uint64_t since_us =
        MAX(replica->commit_waits_us, reaches_majority ? replica->hand_over.moved_us : 0);
    return replica->commit_waits_us > 0 && now_us > since_us ? now_us - since_us : 0;
}

static struct leadership_facts facts_of(struct replica *replica, uint64_t now_us)
{
    const struct raft_configuration *c = raft_configuration_latest(replica->raft);
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const uint32_t count = raft_progress(replica->raft, views);
    /* Entries that have waited for the disks of all members say nothing against this one. */
    const uint64_t unexcused_us = now_us - MIN(replica->excused_until_us, now_us);
    struct leadership_facts f = {
        .timings = replica_timings(replica),
        .members = c,
        .self = raft_self(replica->raft),
        .round_us = replica->options.raft.election_timeout_us,
        .by_speed = replica->options.hands_over,
        /* The request for a change of members would fail if its leader left before it has committed. */
        .may_transfer =
            replica_in_office(replica) && !c->joint && c->index <= raft_commit_index(replica->raft),
        .zone_failures = replica->zones.failures,
        .own_rests = recent_rests(&replica->hand_over, now_us),
        .stuck_us = MIN(replica_stuck_us(replica, now_us), unexcused_us)};
    for (uint32_t i = 0; i < count && i < c->count; i++) {
        examine(replica, &views[i], 1U << i, &f, now_us);
        f.match[i] = views[i].match;
    }
    return f;
}

/* ---- carrying out ---- */

static void begin_rest(struct replica *replica, uint64_t now_us)
{
    struct replica_hand_over *h = &replica->hand_over;
    const raft_term term = raft_term_current(replica->raft);
    if (h->rested_term == term)
        return;
    h->rests = recent_rests(h, now_us);
    h->rested_term = term;
    h->rests_until_us = now_us + (REST_US << h->rests);
    if (h->rests < REST_DOUBLINGS_MAX)
        h->rests++;
    replica->stats.slow_hand_overs++;
}

static void abstain_for(struct replica *replica, enum leadership_reason reason, uint64_t now_us)
{
    replica->hand_over.abstained_for = reason;
    replica->hand_over.abstained_term = raft_term_current(replica->raft);
    replica_abstain(replica, now_us);
    replica_check_stall(replica, now_us);
}

static void carry_out(struct replica *replica, const struct leadership_decision *d, uint64_t now_us)
{
    struct replica_hand_over *h = &replica->hand_over;
    if (d->reason == LEADERSHIP_ZONE) {
        MARK(ZONE_TRANSFER);
        if (replica->zones.failures > 0)
            MARK(ZONE_TRANSFER_AGAIN);
        h->round_us = 0;
        replica->zones.tried = true;
        replica->stats.zone_transfers++;
    } else {
        begin_rest(replica, now_us);
    }
    if (d->successor != 0) {
        replica_transfer(replica, d->successor, now_us, nullptr);
    } else {
        abstain_for(replica, d->reason, now_us);
    }
}

/* A damaged state yields no snapshot, but another voter's log may reach back far enough. Only an
 * election can show that, so this leader abstains. It does so rarely, because it may still serve
 * most keys. */
bool replica_gives_way(struct replica *replica, raft_id sound, uint64_t now_us)
{
    const uint64_t timeout_us = replica->options.raft.election_timeout_us;
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const uint32_t count = raft_progress(replica->raft, views);
    bool needs_snapshot = false, has_other = false;
    for (const struct raft_progress_view *v = views; v < views + count; v++) {
        if (v->id == raft_self(replica->raft))
            continue;
        if (v->next <= raft_snapshot_index(replica->raft))
            needs_snapshot |= v->id == sound;
        else
            has_other |= v->flags & RAFT_VOTER && now_us < v->last_contact_us + timeout_us;
    }
    if (needs_snapshot && has_other && now_us >= replica->hand_over.gives_way_us) {
        replica->hand_over.gives_way_us = now_us + GIVE_WAY_TIMEOUTS * timeout_us;
        abstain_for(replica, LEADERSHIP_DAMAGED, now_us);
    }
    return needs_snapshot;
}

void replica_hand_over_reset(struct replica *replica)
{
    replica->hand_over.memory = (struct leadership_memory){};
    replica->hand_over.round_us = 0;
}

void replica_hand_over_iterate(struct replica *replica, uint64_t now_us)
{
    struct replica_hand_over *h = &replica->hand_over;
    if (replica->seen_state != RAFT_LEADER || now_us < h->round_us || replica->shutting_down ||
        raft_handing_over(replica->raft) || replica->install != INSTALL_NONE ||
        !(replica->options.hands_over ||
          (replica_leads_outside_zone(replica) && replica_in_office(replica))))
        return;
    replica_zones_round(replica);
    struct leadership_decision d = {.reason = LEADERSHIP_NO_REASON};
    if (h->round_us > 0) {
        const struct leadership_facts facts = facts_of(replica, now_us);
        d = leadership_decide(&facts, &h->memory);
    }
    h->memory = d.memory;
    /* A slow leader begins each round late, which must not postpone its hand-over. */
    const uint64_t timeout_us = replica->options.raft.election_timeout_us;
    h->round_us = now_us + timeout_us - MIN(own_pause_us(replica), timeout_us / 2);
    h->round_index = raft_last_index(replica->raft);
    if (d.reason != LEADERSHIP_NO_REASON)
        carry_out(replica, &d, now_us);
}
