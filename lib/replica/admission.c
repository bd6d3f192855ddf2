/*
 * Decides when a leader's log takes another write. Nothing can overtake an entry of the log, so the log holds only what
 * commits soon. The other writes wait before it, where they take turns (server/txn/write_queue.c).
 *
 * There are two limits. The log window is the amount that commits within ADMISSION_DELAY_US. The pace is a lower rate, for a
 * write buffer that is nearly full or for a member that joins.
 */
#include <sys/param.h>

#include "lib/replica/replica_internal.h"

enum {
    ADMISSION_DELAY_US = 250000,
    /* The first window, in units of the smallest one. The slowest link needs two seconds for it. */
    FIRST_WINDOWS = 4,
    PROPOSAL_PARTS = 16,   /* of one that fills the window */
    PACE_BUFFER_SHARE = 4, /* the pace applies in the last 1/N of the write buffer */
    PACE_STEPS = 400,      /* writes may be ahead of the pace by backpressure_us / N */
    PACE_PAUSES = 80,      /* the pause for the write buffer is at most backpressure_us / N */
    /* These concern flights that are large, in smallest windows, and slow. */
    LARGE_WINDOWS = 8,
    SLOW_US = 2 * ADMISSION_DELAY_US,
    /* The most by which a slow flight is extrapolated. Its time may be mostly that of a sync, which
     * does not grow with the size. */
    SLOW_EXTRAPOLATION = 4,
    SLOW_TRUST_FACTOR = 4,
    SLOW_TRUST_MIN_US = 5000000,
    SLOW_TRUST_MAX_US = 60000000,
    /* As far as the links carry it, the log may hold what commits in so many syncs. A commit takes two, and more when the log
     * begins a new file. The rest lets the window grow. */
    COMMIT_SYNCS = 6,
    SYNC_SAMPLE_WINDOWS = 256, /* a sync with more in flight may be slow because of its size */
};

struct flow_rules replica_flow_rules(const struct replica *replica, uint64_t first_windows,
                                     uint64_t delay_us)
{
    return (struct flow_rules){replica->options.window_min_bytes,
                               first_windows * replica->options.window_min_bytes, delay_us,
                               replica->admission.sync_us};
}

static struct flow_rules log_rules(const struct replica *replica)
{
    const struct replica_quick_peer *peer = &replica->admission.peer;
    struct flow_rules rules = replica_flow_rules(replica, FIRST_WINDOWS, ADMISSION_DELAY_US);
    rules.round_trip_us = MAX(rules.round_trip_us, peer->sync_us) + peer->distance_us;
    return rules;
}

/* ---- measuring ---- */

/* Members usually have the same kind of disk, so this tells a slow disk from a slow link. It takes two slow syncs in a row. */
void replica_admission_synced(struct replica *replica, uint64_t took_us)
{
    struct replica_admission_state *a = &replica->admission;
    if (a->window.in_flight <= SYNC_SAMPLE_WINDOWS * replica->options.window_min_bytes)
        a->sync_us = a->last_sync_us;
    a->sync_us = MIN(a->sync_us, took_us);
    a->last_sync_us = took_us;
}

void replica_admission_reset(struct replica *replica)
{
    replica->admission = (struct replica_admission_state){.sync_us = replica->admission.sync_us};
}

static void add_flight(struct replica *replica, raft_index last, uint64_t bytes,
                       uint64_t plain_bytes, uint64_t now_us)
{
    struct replica_admission_state *a = &replica->admission;
    const struct flow_flight flight =
        flow_window_begin(&a->window, log_rules(replica), bytes, now_us);
    const bool merges = a->count == REPLICA_PROPOSALS;
    if (!merges)
        a->count++;
    struct replica_proposal *p = &a->proposals[(a->first + a->count - 1) % REPLICA_PROPOSALS];
    if (merges)
        p->flight.bytes += bytes;
    else
        *p = (struct replica_proposal){.flight = flight};
    p->plain_bytes += plain_bytes;
    p->last = last;
}

/* A large proposal commits in parts, so it is timed in parts. Its first one then shows the round trip. */
void replica_admission_proposed(struct replica *replica, struct entry *const *entries,
                                uint32_t count, uint64_t now_us)
{
    const uint64_t part_bytes =
        flow_window_size(&replica->admission.window, log_rules(replica), now_us) / PROPOSAL_PARTS;
    uint64_t bytes = 0, plain_bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        bytes += entry_stored_bytes(entries[i]);
        plain_bytes += entries[i]->size;
        if (bytes >= part_bytes || i + 1 == count) {
            add_flight(replica, entries[i]->index, bytes, plain_bytes, now_us);
            bytes = plain_bytes = 0;
        }
    }
}

/* Remembers the last two large flights if they were slow. One pause of a disk delays all flights at
 * once, so a second counts only if it began after the first had ended. */
static void note_large_flight(struct replica_admission_state *a, const struct replica_proposal *p,
                              uint64_t now_us)
{
    const struct flow_flight *f = &p->flight;
    const struct replica_slow_flight flight = {p->plain_bytes + f->ahead, now_us - f->began_us,
                                               now_us};
    if (now_us < f->began_us + SLOW_US) {
        a->slow[0] = a->slow[1] = (struct replica_slow_flight){};
    } else if (f->began_us >= a->slow[0].ended_us) {
        a->slow[1] = a->slow[0];
        a->slow[0] = flight;
    }
}

void replica_admission_committed(struct replica *replica, uint64_t now_us)
{
    struct replica_admission_state *a = &replica->admission;
    const raft_index commit = raft_commit_index(replica->raft);
    while (a->count > 0 && a->proposals[a->first].last <= commit) {
        const struct flow_flight *f = &a->proposals[a->first].flight;
        flow_window_end(&a->window, log_rules(replica), f, true, now_us);
        flow_window_widen(&a->window, f,
                          COMMIT_SYNCS * MAX(a->sync_us, a->peer.sync_us) + 2 * a->peer.distance_us,
                          a->peer.window_bytes, now_us);
        if (f->bytes >= LARGE_WINDOWS * replica->options.window_min_bytes)
            note_large_flight(a, &a->proposals[a->first], now_us);
        a->first = (a->first + 1) % REPLICA_PROPOSALS;
        a->count--;
    }
}

/* ---- the pace ---- */

static bool nearly_fills_write_buffer(const struct replica *replica, uint64_t bytes)
{
    const uint64_t max = replica->options.write_buffer_bytes_max;
    return bytes > max - max / PACE_BUFFER_SHARE;
}

bool replica_write_buffer_nearly_full(const struct replica *replica)
{
    return nearly_fills_write_buffer(replica, replica->write_buffer_bytes);
}

/* Returns the footprint that may be proposed in options.backpressure_us, or 0 if there is no limit. The write buffer shrinks
 * only by whole memtables, and a busy disk takes seconds to flush one. If the buffer filled at full speed, all writes would
 * wait for that long. Its last part is therefore filled slowly, and more slowly the less is left. */
static uint64_t allowance(const struct replica *replica)
{
    const uint64_t answered = replica->write_buffer_bytes + replica->answered_footprint,
                   used = answered + replica->pending_footprint,
                   max = replica->options.write_buffer_bytes_max;
    const uint64_t left = used < max ? max - used : 1, for_join = replica->join.allowance;
    if (replica->options.backpressure_us == 0)
        return 0;
    if (!nearly_fills_write_buffer(replica, answered))
        return for_join;
    return for_join > 0 ? MIN(for_join, left) : left;
}

void replica_admission_paced(struct replica *replica, uint64_t footprint, uint64_t now_us)
{
    struct replica_admission_state *a = &replica->admission;
    const uint64_t allowed = allowance(replica), period_us = replica->options.backpressure_us;
    if (allowed == 0)
        return;
    /* A flush can end at any time, but a joiner gains on large writes only if the pauses are whole. */
    const uint64_t longest_us = period_us / (allowed == replica->join.allowance ? 1 : PACE_PAUSES);
    const uint64_t until_us = MAX(a->paced_until_us, now_us) + period_us * footprint / allowed;
    a->paced_until_us = MIN(until_us, now_us + longest_us);
}

/* ---- the answers ---- */

struct replica_admission replica_admission(const struct replica *replica, uint64_t now_us)
{
    const struct replica_admission_state *a = &replica->admission;
    const uint64_t size = flow_window_size(&a->window, log_rules(replica), now_us);
    const uint64_t ahead_us = replica->options.backpressure_us / PACE_STEPS;
    if (raft_state(replica->raft) != RAFT_LEADER || raft_handing_over(replica->raft) ||
        replica->shutting_down || replica->stalled || replica_refuses_clients(replica))
        return (struct replica_admission){.window_bytes = size}; /* it takes no writes at all */
    return (struct replica_admission){
        .window_bytes = size,
        .window_full = a->window.in_flight + replica->write_batch_bytes >= size ||
                       !flow_window_is_open(&a->window, log_rules(replica), now_us),
        .paused = a->paced_until_us > now_us + ahead_us && allowance(replica) > 0};
}

const struct flow_window *replica_log_window(const struct replica *replica)
{
    return &replica->admission.window;
}

static uint64_t time_by(const struct replica_slow_flight *f, uint64_t bytes)
{
    return f->plain_bytes == 0
               ? 0
               : f->took_us * MIN(bytes, SLOW_EXTRAPOLATION * f->plain_bytes) / f->plain_bytes;
}

/* Refused writes measure nothing, so the estimate expires, and the next large write tests the link again. */
uint64_t replica_commit_estimate_us(const struct replica *replica, uint64_t bytes, uint64_t now_us)
{
    const struct replica_slow_flight *slow = replica->admission.slow;
    const uint64_t trust_us =
        MIN(MAX(SLOW_TRUST_FACTOR * slow[0].took_us, SLOW_TRUST_MIN_US), SLOW_TRUST_MAX_US);
    if (raft_state(replica->raft) != RAFT_LEADER || now_us > slow[0].ended_us + trust_us ||
        bytes < LARGE_WINDOWS * replica->options.window_min_bytes)
        return 0;
    return MIN(time_by(&slow[0], bytes), time_by(&slow[1], bytes));
}
