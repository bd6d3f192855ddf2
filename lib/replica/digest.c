/*
 * Detects members whose state has diverged.
 *
 * Each flush that ends at an index common to all nodes yields a digest of the state at that
 * index. Followers report their digests in heartbeat replies. The leader looks for an index at
 * which a majority agrees, and announces that digest, called the verdict, in its heartbeats. A
 * node with a different digest at that index, which may be the leader itself, has diverged and
 * is quarantined: it serves only diagnostic reads and leads only to replicate its log, but it
 * still votes and accepts appends.
 *
 * If all voters have reported and no majority agrees, there is no way to tell which state is
 * correct. The index is then reported as disputed until a majority agrees again.
 */
#include "lib/replica/replica_internal.h"

static void history_add(struct replica_digests *h, const struct peer_digest *d)
{
    for (uint32_t i = 0; i < REPLICA_DIGESTS; i++) {
        if (h->ring[i].index == d->index) {
            h->ring[i] = *d;
            return;
        }
    }
    h->ring[h->next++ % REPLICA_DIGESTS] = *d;
}

static const struct peer_digest *history_at(const struct replica_digests *h, raft_index index)
{
    for (uint32_t i = 0; i < REPLICA_DIGESTS; i++)
        if (h->ring[i].index == index && index > 0)
            return &h->ring[i];
    return nullptr;
}

static const struct peer_digest *digest_of(const struct replica *replica, raft_id id,
                                           raft_index index)
{
    if (id == raft_self(replica->raft))
        return history_at(&replica->digests, index);
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].id == id)
            return history_at(&replica->peers[i].digests, index);
    return nullptr;
}

/* Returns true if a majority of the voters with `voter_flag` has digest `d`. Adds to *missing
 * the number of those voters that have reported no digest at its index. */
static bool majority_has(const struct replica *replica, uint32_t voter_flag,
                         const struct peer_digest *d, uint32_t *missing)
{
    const struct raft_configuration *latest = raft_configuration_latest(replica->raft);
    uint32_t voters = 0, same = 0;
    for (uint32_t i = 0; i < latest->count; i++) {
        if (!(latest->members[i].flags & voter_flag))
            continue;
        voters++;
        const struct peer_digest *other = digest_of(replica, latest->members[i].id, d->index);
        if (!other)
            (*missing)++;
        else
            same += digest_equal(other->value, d->value);
    }
    return voters == 0 || same > voters / 2;
}

static void compare(struct replica *replica, const struct peer_digest *verdict)
{
    const struct peer_digest *own = history_at(&replica->digests, verdict->index);
    if (own && !digest_equal(own->value, verdict->value))
        replica->differs = true;
}

/* Keeps a verdict until our own flushes reach its index. A newer verdict never evicts it,
 * because a node that always flushes later than the majority would then never reach any verdict. */
static void verdict_await(struct replica *replica, const struct peer_digest *d)
{
    struct peer_digest *place = nullptr;
    for (uint32_t i = 0; i < REPLICA_MAJORITY_DIGESTS; i++) {
        if (replica->future_majority_digests[i].index == d->index)
            return;
        if (replica->future_majority_digests[i].index <= replica->digest_last.index)
            place = &replica->future_majority_digests[i];
    }
    if (place)
        *place = *d;
}

static void verdict_take(struct replica *replica, const struct peer_digest *d)
{
    if (d->index > replica->digest_last.index)
        verdict_await(replica, d);
    else
        compare(replica, d);
    if (d->index >= replica->majority_digest.index)
        replica->majority_digest = *d;
    if (d->index >= replica->disputed)
        replica->disputed = 0;
}

/* Checks whether `d` decides its index, either as a verdict or as a dispute. */
static void judge(struct replica *replica, const struct peer_digest *d)
{
    const struct raft_configuration *latest = raft_configuration_latest(replica->raft);
    uint32_t missing = 0;
    bool agreed = majority_has(replica, RAFT_VOTER, d, &missing) &&
                  majority_has(replica, RAFT_VOTER_OLD, d, &missing);
    if (agreed)
        verdict_take(replica, d);
    if (agreed || missing > 0)
        return;
    for (uint32_t i = 0; i < latest->count; i++) { /* another digest may have the majority */
        const struct peer_digest *other = digest_of(replica, latest->members[i].id, d->index);
        uint32_t unused = 0;

        if (other && majority_has(replica, RAFT_VOTER, other, &unused) &&
            majority_has(replica, RAFT_VOTER_OLD, other, &unused))
            return;
    }
    if (d->index > replica->disputed)
        replica->disputed = d->index;
}

void replica_mark_diverged(struct replica *replica, uint64_t now_us)
{
    if (replica->diverged)
        return;
    replica->diverged = true;
    replica_note_fitness(replica, now_us);
}

/* Quarantine is deferred while a snapshot is being installed, because that may repair the state. */
static void mark_diverged_if_different(struct replica *replica, uint64_t now_us)
{
    if (replica->differs && replica->install == INSTALL_NONE)
        replica_mark_diverged(replica, now_us);
}

void replica_flushed(struct replica *replica, raft_index index, struct digest value,
                     uint64_t now_us)
{
    struct peer_digest d = {.index = index, .value = value};
    history_add(&replica->digests, &d);
    replica->digest_last = d;
    for (uint32_t i = 0; i < REPLICA_MAJORITY_DIGESTS; i++)
        if (replica->future_majority_digests[i].index == index)
            compare(replica, &replica->future_majority_digests[i]);
    compare(replica, &replica->majority_digest);
    if (raft_state(replica->raft) == RAFT_LEADER)
        judge(replica, &d);
    mark_diverged_if_different(replica, now_us);
}

void replica_digest_heard(struct replica *replica, const struct peer_message *m, uint64_t now_us)
{
    const struct peer_digest *d = &m->digest;
    struct replica_peer *p = replica_peer(replica, m->message.from, true);
    if (d->index == 0 || m->message.term != raft_term_current(replica->raft))
        return;
    if (m->message.type == RAFT_HEARTBEAT) {
        verdict_take(replica, d);
    } else if (p && raft_state(replica->raft) == RAFT_LEADER) {
        history_add(&p->digests, d);
        judge(replica, d);
    }
    mark_diverged_if_different(replica, now_us);
}

/* A snapshot has replaced the state, so any divergence of the old state no longer applies. */
void replica_digests_forget(struct replica *replica)
{
    replica->digests = (struct replica_digests){};
    replica->differs = false;
    for (uint32_t i = 0; i < REPLICA_MAJORITY_DIGESTS; i++)
        if (replica->future_majority_digests[i].index <= replica->applied)
            replica->future_majority_digests[i].index = 0;
    replica->digest_last = (struct peer_digest){};
    replica->diverged = false;
}

bool replica_diverged(const struct replica *replica)
{
    return replica->diverged;
}

bool replica_commit_conflict(const struct replica *replica)
{
    return replica->commit_conflict;
}

struct peer_digest replica_digest_last(const struct replica *replica)
{
    return replica->digest_last;
}

raft_index replica_digest_disputed(const struct replica *replica)
{
    return replica->disputed;
}
