/*
 * What the leader knows about each follower, and the flow control of appends to it.
 *
 *            refused, unreachable, lost             accepted
 *     PIPELINE ------------------------> PROBE -----------------> PIPELINE
 *         |                               |  ^
 *         | next entry is compacted       |  | sent, or failed
 *         +-------------> SNAPSHOT <------+  |
 *                            +---------------+---> PIPELINE: its log reaches ours after all
 *
 * In PROBE, the leader sends one append at a time to find the point where the logs match (§3.5).
 * In PIPELINE, it sends appends without waiting for replies, with at most `inflight_max` in
 * flight (§10.2.1). In SNAPSHOT, it sends no appends (§5).
 */
#include <string.h>

#include "lib/raft/raft_internal.h"

struct raft_follower *raft_progress_find(struct raft *r, raft_id id)
{
    for (uint32_t i = 0; i < r->follower_count; i++)
        if (r->followers[i].id == id)
            return &r->followers[i];
    return nullptr;
}

static void clear_inflight(struct raft_follower *f)
{
    memset(f->inflight, 0, sizeof(f->inflight));
    f->inflight_first = f->inflight_count = 0;
    f->inflight_since_us = 0;
}

void raft_progress_probe(const struct raft *r, struct raft_follower *f, raft_index next)
{
    ASSERT(next > f->match);
    f->state = RAFT_PROBE;
    f->since_us = r->now_us;
    f->next = next;
    f->paused = false;
    f->probe_last = 0;
    clear_inflight(f);
}

void raft_progress_pipeline(const struct raft *r, struct raft_follower *f)
{
    raft_index last = f->state == RAFT_PROBE ? f->probe_last : 0;
    f->state = RAFT_PIPELINE;
    f->paused = false;
    f->probe_last = 0;
    clear_inflight(f);
    /* The replica split the probe into several messages, and the rest are still in flight. */
    if (last > f->match) {
        f->next = last + 1;
        f->inflight[0] = last;
        f->inflight_count = 1;
        f->inflight_since_us = r->now_us;
        return;
    }
    f->since_us = r->now_us;
    f->next = f->match + 1;
}

void raft_progress_snapshot(struct raft_follower *f)
{
    f->state = RAFT_SNAPSHOT;
    f->paused = false;
    clear_inflight(f);
}

bool raft_progress_may_append(const struct raft *r, const struct raft_follower *f)
{
    switch ((enum raft_progress_state)f->state) {
    case RAFT_PROBE: return !f->paused;
    case RAFT_PIPELINE:
        return f->next <= r->terms.last && f->inflight_count < r->options.inflight_max;
    case RAFT_SNAPSHOT: break;
    }
    return false;
}

void raft_progress_sent(const struct raft *r, struct raft_follower *f, uint32_t count)
{
    if (f->state == RAFT_PROBE) {
        f->probe_last = f->next - 1 + count;
        f->paused = true;
        f->probe_sent_us = r->now_us;
        return;
    }
    ASSERT(f->state == RAFT_PIPELINE && count > 0 && f->inflight_count < RAFT_INFLIGHT_MAX);
    f->next += count;
    if (f->inflight_count == 0)
        f->inflight_since_us = r->now_us;
    uint32_t slot = (f->inflight_first + f->inflight_count++) % RAFT_INFLIGHT_MAX;
    f->inflight[slot] = f->next - 1;
}

/* Acknowledgements are cumulative, and may cover only part of an append that the replica split. */
void raft_progress_acknowledged(const struct raft *r, struct raft_follower *f, raft_index match)
{
    if (f->match < match) {
        f->match = match;
        f->match_us = r->now_us;
        f->inflight_since_us = f->inflight_count > 0 ? r->now_us : 0;
    }
    if (f->match >= f->lost_up_to)
        f->lost_up_to = 0;
    if (f->next <= f->match)
        f->next = f->match + 1;
    while (f->inflight_count > 0 && f->inflight[f->inflight_first] <= match) {
        f->inflight[f->inflight_first] = 0;
        f->inflight_first = (f->inflight_first + 1) % RAFT_INFLIGHT_MAX;
        if (--f->inflight_count == 0)
            f->inflight_first = 0;
    }
    if (f->inflight_count == 0)
        f->inflight_since_us = 0;
}

/* The follower's disk was rolled back, so none of its earlier acknowledgements count any longer. */
void raft_progress_rolled_back(const struct raft *r, struct raft_follower *f)
{
    if (f->lost_up_to < f->match)
        f->lost_up_to = f->match;
    f->match = 0;
    f->lost_us = r->now_us;
    f->caught_up = false;
    if (f->round_target == 0 && f->leaving_index == 0 &&
        !raft_configuration_is_voter(raft_latest(r), f->id)) {
        f->round_target = r->terms.last;
        f->round_start_us = r->now_us;
    }
}

bool raft_progress_recently_active(const struct raft *r, const struct raft_follower *f)
{
    return f->answered && r->now_us - f->contact_us <= r->options.election_timeout_us;
}

/* ---- catching up (§4.2.1) ---- */

/*
 * A catch-up round replicates the entries that the log held when the round began, and the next
 * round covers those that arrived meanwhile. A learner whose last round took no longer than
 * catch_up_us (by default an election timeout) can become a voter without delaying commits. If
 * no entries arrived meanwhile, the next round is empty and ends immediately, which leaves
 * round_target 0.
 */
void raft_progress_end_catch_up_round(const struct raft *r, struct raft_follower *f)
{
    if (f->round_target == 0 || f->match < f->round_target)
        return;
    bool all = f->match == r->terms.last;
    f->caught_up = all || r->now_us - f->round_start_us <= r->options.catch_up_us;
    f->round_target = all ? 0 : r->terms.last;
    f->round_start_us = all ? 0 : r->now_us;
}

void raft_progress_new_entries(struct raft *r)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count && i < r->follower_count; i++) {
        struct raft_follower *f = &r->followers[i];
        if (c->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD) || f->round_target != 0)
            continue;
        f->round_target = r->terms.last;
        f->round_start_us = r->now_us;
    }
}

bool raft_progress_caught_up(const struct raft *r, const struct raft_follower *f)
{
    return f->caught_up && raft_progress_recently_active(r, f) &&
           (f->round_target == 0 || r->now_us - f->round_start_us <= r->options.catch_up_us);
}

/* ---- adding and removing members ---- */

/* Returns true for a new member whose addition is not committed yet. The leader sends it
 * nothing, because a rollback of the addition would leave it attached to a cluster that does not
 * know it. It is not a voter yet, so this delays nothing. */
bool raft_progress_addition_pending(const struct raft *r, const struct raft_follower *f)
{
    const struct raft_configuration *latest = raft_latest(r);
    return latest->index > r->commit && !raft_configuration_is_voter(latest, f->id) &&
           raft_configuration_find(latest, f->id) &&
           !raft_configuration_find(raft_configuration_committed(r), f->id);
}

static struct raft_follower new_follower(const struct raft *r, raft_id id)
{
    struct raft_follower f;
    memset(&f, 0, sizeof(f));
    f.id = id;
    f.state = raft_id_is_self(r, id) ? RAFT_PIPELINE : RAFT_PROBE;
    f.next = r->terms.last + 1;
    f.contact_us = r->now_us; /* check-quorum allows it one election timeout to reply */
    f.round_target = r->terms.last + 1;
    f.round_start_us = r->now_us;
    return f;
}

/* Rebuilds `followers` for configuration `c`: first its members, in the same order, and then the
 * removed members that have yet to be notified. */
void raft_progress_sync(struct raft *r, const struct raft_configuration *c)
{
    struct raft_follower before[RAFT_PROGRESS_MAX];
    uint32_t before_count = r->follower_count;
    memcpy(before, r->followers, before_count * sizeof(before[0]));
    memset(r->followers, 0, before_count * sizeof(before[0]));
    for (uint32_t i = 0; i < c->count; i++) {
        struct raft_follower *f = &r->followers[i];
        *f = new_follower(r, c->members[i].id);
        for (uint32_t k = 0; k < before_count; k++) {
            if (before[k].id != f->id)
                continue;
            *f = before[k];
            f->leaving_index = f->leaving_until_us = f->removal_sent_us = 0;
            f->removal_sent = false;
        }
        /* Voters have no catch-up rounds. */
        if (c->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)) {
            f->caught_up = false;
            f->round_target = f->round_start_us = 0;
        }
    }
    r->follower_count = c->count;
    for (uint32_t k = 0; k < before_count; k++) {
        if (raft_configuration_find(c, before[k].id) || raft_id_is_self(r, before[k].id) ||
            r->follower_count == RAFT_PROGRESS_MAX)
            continue;
        struct raft_follower *f = &r->followers[r->follower_count++];
        *f = before[k];
        f->caught_up = false;
        f->round_target = f->round_start_us = 0;
        if (f->leaving_index != 0)
            continue;
        f->leaving_index = c->index;
        f->leaving_until_us = r->now_us + 2 * r->options.election_timeout_us;
    }
}

void raft_progress_remove(struct raft *r, struct raft_follower *f)
{
    ASSERT(f->leaving_index != 0);
    struct raft_follower *end = &r->followers[--r->follower_count];
    memmove(f, f + 1, (size_t)(end - f) * sizeof(*f));
    memset(end, 0, sizeof(*end));
}
