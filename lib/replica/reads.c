/*
 * Client reads and their answers.
 *
 *   BATCHED --requested--> INDEXING --index known--> APPLYING --handed out--> READING --> result
 *      ^                      |                                                  |
 *      '----------------------+------leadership or lease lost: retried-----------'
 */

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/hand_over.h"
#include "lib/replica/replica_internal.h"

enum {
    SLOW_READ_INDEX_US = 500000,
    PROBE_PAUSE_US = 1000000,
};

/* The index of a dense version is not known before it has been applied. A read that waits for one has this bit and
 * the version as its index, so those reads come last, in the order of their versions. */
#define AWAITS_VERSION (UINT64_C(1) << 63)

static void become_fresh(struct replica *replica, uint64_t asked_us)
{
    const uint64_t now_us = replica->now_us > asked_us ? replica->now_us : asked_us;
    replica->fresh_us = asked_us;
    lag_trend_note(&replica->proof.trend, now_us - asked_us, now_us);
}

/* Records a read index that was requested at `asked_us`. Once this node has handed that index to
 * the state machine, it has everything that was committed at that time. Only a read index proves
 * freshness: a former leader keeps sending until it notices, and its messages may have been
 * delayed. */
static void note_fresh(struct replica *replica, uint64_t asked_us, raft_index index)
{
    if (replica->proof.first == 0)
        replica->proof.first = index;
    if (replica->proof.confirmed_us < asked_us)
        replica->proof.confirmed_us = asked_us;
    if (asked_us > replica->fresh_us && index <= replica->applying) {
        become_fresh(replica, asked_us);
    } else if (asked_us > replica->fresh_us && replica->fresh_next_us == 0) {
        replica->fresh_next_us = asked_us;
        replica->fresh_next = index;
    }
}

static void note_handed(struct replica *replica)
{
    if (replica->fresh_next_us > 0 && replica->fresh_next <= replica->applying) {
        if (replica->fresh_next_us > replica->fresh_us)
            become_fresh(replica, replica->fresh_next_us);
        replica->fresh_next_us = 0;
    }
}

/* Returns true if a stale read with a bound must obtain a read index. A read that has already
 * obtained one (r->term != 0) does not, because that index is newer than the read itself. */
static bool must_ask(struct replica *replica, const struct replica_request *r, uint64_t now_us)
{
    note_handed(replica);
    return r->mode == REPLICA_STALE && r->max_stale_us > 0 && r->term == 0 &&
           (replica->fresh_us == 0 || now_us - replica->fresh_us > r->max_stale_us);
}

/* Returns the error with which this node must refuse a read at present, or 0 if it may serve it. */
static int unfit(const struct replica *replica, const struct replica_request *r, const char **why)
{
    if (raft_removed(replica->raft)) {
        *why = "this node was removed from the cluster";
        return ERR_REMOVED;
    }
    if (replica_refuses_clients(replica)) {
        *why = REPLICA_UNUSABLE;
        return ERR_NO_LEADER;
    }
    if (replica->diverged && !r->allow_diverged) {
        *why = "this node's state differs from that of a majority, so it serves no reads; use "
               "another node";
        return ERR_NO_LEADER;
    }
    return 0;
}

static void batch_read(struct replica *replica, struct replica_request *r,
                       enum replica_read_list list)
{
    r->state = REPLICA_BATCHED;
    r->list = (uint8_t)list;
    r->read_lease_until_us = 0;
    TAILQ_INSERT_TAIL(&replica->read_lists[list], r, link);
}

/* While the version stands still there is none to wait for, and the state machine decides. */
static raft_index index_awaited(const struct replica *replica, const struct replica_request *r)
{
    const struct state_header *h = &replica->header;
    if (state_is_dense(h) && r->min_version > replica->version)
        return AWAITS_VERSION | r->min_version;
    raft_index least = r->min_version == 0 ? r->min_index
                       : h->frozen_version == 0 && !state_is_dense(h) && r->min_version > h->shift
                           ? r->min_version - h->shift
                           : 0;
    return r->read_index > least ? r->read_index : least;
}

/* A read waits until its index is handed out, and also while the state machine switches files,
 * when it accepts no requests. */
static void dispatch_read(struct replica *replica, struct replica_request *r, uint64_t now_us)
{
    const char *why;
    if ((r->index > replica->applying && !replica->halted) ||
        replica->install == INSTALL_SWITCHING) {
        r->state = REPLICA_APPLYING;
        RB_INSERT(replica_index_tree, &replica->reads, r);
        replica_deadline_set(replica, r);
        return;
    }
    int code = unfit(replica, r, &why); /* checked again: the read may have waited long */
    if (code != 0) {
        replica_answer_error(replica, r, code, OUTCOME_NONE, why);
        return;
    }
    if (must_ask(replica, r, now_us)) {
        batch_read(replica, r, READS_BY_INDEX);
        return;
    }
    replica_deadline_clear(replica, r);
    r->state = REPLICA_READING;
    replica->io.read(replica->io.self, r);
}

static void note_versions(struct replica *replica)
{
    struct replica_request first = {.index = AWAITS_VERSION}, *r;
    while ((r = RB_NFIND(replica_index_tree, &replica->reads, &first)) != nullptr &&
           r->min_version <= replica->version) {
        RB_REMOVE(replica_index_tree, &replica->reads, r);
        r->index = index_awaited(replica, r);
        RB_INSERT(replica_index_tree, &replica->reads, r);
    }
}

void replica_reads_ready(struct replica *replica, uint64_t now_us)
{
    struct replica_request *r;
    if (replica->install == INSTALL_SWITCHING)
        return;
    note_handed(replica);
    if (!RB_EMPTY(&replica->reads))
        note_versions(replica);
    while ((r = RB_MIN(replica_index_tree, &replica->reads)) != nullptr &&
           r->index <= replica->applying) {
        RB_REMOVE(replica_index_tree, &replica->reads, r);
        dispatch_read(replica, r, now_us);
    }
}

void replica_reads_follow_shift(struct replica *replica)
{
    struct replica_index_tree waiting = replica->reads;
    struct replica_request *r;
    RB_INIT(&replica->reads);
    while ((r = RB_MIN(replica_index_tree, &waiting)) != nullptr) {
        RB_REMOVE(replica_index_tree, &waiting, r);
        r->index = index_awaited(replica, r);
        RB_INSERT(replica_index_tree, &replica->reads, r);
    }
}

void replica_read_request(struct replica *replica, struct replica_request *r, uint64_t now_us)
{
    const char *why;
    ASSERT(r->state == REPLICA_IDLE && !r->write);
    replica_note_demand(replica, now_us);
    r->number = ++replica->requests;
    r->entry = nullptr;
    r->term = 0;
    r->read_index = 0;
    r->index = index_awaited(replica, r);
    r->read_lease_until_us = 0;
    replica->pending_reads++;
    int code = unfit(replica, r, &why);
    if (replica->pending_reads > replica->options.pending_reads_max) {
        replica_answer_error(replica, r, ERR_OVERLOADED, OUTCOME_NONE,
                             "too many reads are pending");
    } else if (code != 0) {
        replica_answer_error(replica, r, code, OUTCOME_NONE, why);
        /* dispatch_read requests a read index if one is needed. */
    } else if (r->mode == REPLICA_STALE) {
        replica->stats.reads_stale++;
        dispatch_read(replica, r, now_us);
    } else {
        batch_read(replica, r,
                   r->mode == REPLICA_READ_LEASE ? READS_BY_READ_LEASE : READS_BY_INDEX);
    }
}

/* An answer may submit other reads, so the tree is not traversed meanwhile. */
bool replica_reads_cancel(struct replica *replica, bool (*unwanted)(struct replica_request *r))
{
    struct replica_list cancelled = TAILQ_HEAD_INITIALIZER(cancelled);
    struct replica_request *r;
    RB_FOREACH(r, replica_index_tree, &replica->reads)
    {
        if (unwanted(r))
            TAILQ_INSERT_TAIL(&cancelled, r, link);
    }
    while ((r = TAILQ_FIRST(&cancelled)) != nullptr) {
        TAILQ_REMOVE(&cancelled, r, link);
        RB_REMOVE(replica_index_tree, &replica->reads, r);
        replica_answer_error(replica, r, ERR_TIMEOUT, OUTCOME_NONE, "the read was cancelled");
    }
    return replica->pending_reads > 0;
}

static struct replica_read_batch *find_batch(struct replica *replica, uint64_t id)
{
    struct replica_read_batch *b;
    TAILQ_FOREACH(b, &replica->read_batches, link)
    {
        if (b->id == id)
            return b;
    }
    return nullptr;
}

struct replica_read_troubles replica_read_troubles(const struct replica *replica)
{
    return replica->read_troubles;
}

/* A stale read that could not establish its bound fails with ERR_TOO_STALE, which tells the
 * client that a looser bound may succeed. */
void replica_read_fail(struct replica *replica, struct replica_request *r, int code,
                       const char *why)
{
    replica->read_troubles.failed +=
        r->mode != REPLICA_STALE && r->term == 0 && (code == ERR_NO_LEADER || code == ERR_TIMEOUT);
    if (r->mode == REPLICA_STALE && r->max_stale_us > 0 && r->term == 0 &&
        (code == ERR_NO_LEADER || code == ERR_TIMEOUT)) {
        code = ERR_TOO_STALE;
        why = "this node cannot confirm that its data is within the staleness bound; use another "
              "node or a larger bound";
    }
    replica_answer_error(replica, r, code, OUTCOME_NONE, why);
}

void replica_reads_fail(struct replica *replica, struct replica_list *reads, int code)
{
    struct replica_request *r;
    const char *why = "no leader is known";
    switch (code) {
    case ERR_OVERLOADED: why = "too many reads are pending"; break;
    case ERR_SHUTTING_DOWN: why = "this node is shutting down"; break;
    default: code = ERR_NO_LEADER;
    }
    while ((r = TAILQ_FIRST(reads)) != nullptr) {
        TAILQ_REMOVE(reads, r, link);
        replica_read_fail(replica, r, code, why);
    }
}

void replica_reads_request_index(struct replica *replica, enum replica_read_list list,
                                 uint64_t now_us)
{
    bool read_lease = list == READS_BY_READ_LEASE;
    struct raft_event event = {.type = RAFT_READ, .now_us = now_us, .read.read_lease = read_lease};
    struct replica_read_batch *b = mem_zalloc(sizeof(*b));
    struct replica_request *r;
    uint64_t id = ++replica->next_read;
    b->id = event.read.id = id;
    b->read_lease = read_lease;
    b->asked_us = now_us;
    b->leader = raft_leader(replica->raft);
    b->term = raft_term_current(replica->raft);
    TAILQ_INIT(&b->reads);
    TAILQ_CONCAT(&b->reads, &replica->read_lists[list], link);
    TAILQ_FOREACH(r, &b->reads, link)
    {
        r->state = REPLICA_AWAITS_READ_INDEX;
        r->batch = b;
    }
    TAILQ_INSERT_TAIL(&replica->read_batches, b, link);
    int code = replica_step(replica, &event, nullptr, 0);
    b = find_batch(replica, id); /* the step often completes and frees the batch */
    if (!b)
        return;
    if (code != 0) {
        TAILQ_REMOVE(&replica->read_batches, b, link);
        replica_reads_fail(replica, &b->reads, code);
        mem_free(b);
        return;
    }
    TAILQ_FOREACH(r, &b->reads, link)
    {
        replica_deadline_set(replica, r);
    }
}

/* Retries a read that was dropped unserved. A new leader is asked immediately, and the leader
 * that refused it is asked again after a heartbeat interval. */
static void ask_again(struct replica *replica, struct replica_request *r,
                      const struct replica_read_batch *b, uint64_t now_us)
{
    if (b->leader == raft_leader(replica->raft) && b->term == raft_term_current(replica->raft)) {
        if (TAILQ_EMPTY(&replica->read_lists[READS_LATER]))
            replica->later_us = now_us + replica->options.raft.heartbeat_interval_us;
        batch_read(replica, r, READS_LATER);
    } else {
        batch_read(replica, r, b->read_lease ? READS_BY_READ_LEASE : READS_BY_INDEX);
    }
}

void replica_read_result(struct replica *replica, const struct raft_read_result *result,
                         uint64_t now_us)
{
    struct replica_read_batch *b = find_batch(replica, result->id);
    struct replica_request *r;
    if (!b) /* all of its reads have timed out */
        return;
    TAILQ_REMOVE(&replica->read_batches, b, link);
    if (result->status == 0)
        note_fresh(replica, b->asked_us, result->index);
    while ((r = TAILQ_FIRST(&b->reads)) != nullptr) {
        TAILQ_REMOVE(&b->reads, r, link);
        r->batch = nullptr;
        if (result->status == 0) {
            replica->read_troubles.slow += now_us > b->asked_us + SLOW_READ_INDEX_US;
            r->read_index = result->index;
            r->index = index_awaited(replica, r);
            r->read_lease_until_us = result->read_lease_until_us;
            r->term = raft_term_current(replica->raft);
            if (result->read_lease_until_us > 0)
                replica->stats.reads_by_read_lease++;
            else
                replica->stats.reads_by_index++;
            dispatch_read(replica, r, now_us);
        } else if (raft_leader(replica->raft) != 0 && r->deadline_us > now_us) {
            ask_again(replica, r, b, now_us);
        } else {
            replica_read_fail(replica, r, ERR_NO_LEADER, "leadership changed during the read");
        }
    }
    mem_free(b);
}

/* A read lease ends when it expires, and immediately on a leadership transfer, because that
 * election ignores vote promises. A lease from a later term does not count, because another node
 * may have led in between (§6.4.1). */
static bool read_lease_held(const struct replica *replica, const struct replica_request *r,
                            uint64_t now_us)
{
    return now_us < r->read_lease_until_us && r->term == raft_term_current(replica->raft) &&
           raft_read_lease_until_us(replica->raft) != 0;
}

bool replica_read_done(struct replica *replica, struct replica_request *r, uint64_t now_us)
{
    ASSERT(r->state == REPLICA_READING);
    if ((replica->diverged && !r->allow_diverged) || replica->halted ||
        (r->read_lease_until_us > 0 && !read_lease_held(replica, r, now_us))) {
        MARK(READ_ANEW);
        batch_read(replica, r, READS_BY_INDEX);
        return false;
    }
    r->state = REPLICA_IDLE;
    replica->pending_reads--;
    return true;
}

/* ---- the proof that reads can be served ---- */

static uint64_t overdue_us(uint64_t proved_us, uint64_t now_us)
{
    return now_us > proved_us + PROBE_PAUSE_US ? now_us - proved_us - PROBE_PAUSE_US : 0;
}

/* A read probe is a batch without reads. A follower that still works towards one read index has no use for the next. */
void replica_probe_read(struct replica *replica, uint64_t now_us)
{
    const bool leads = replica->seen_state == RAFT_LEADER;
    const uint64_t proved_us = leads ? replica->proof.confirmed_us : replica->fresh_us;
    if ((proved_us > 0 && overdue_us(proved_us, now_us) == 0) ||
        now_us < replica->proof.asked_us + replica->options.raft.heartbeat_interval_us ||
        !TAILQ_EMPTY(&replica->read_batches) || (!leads && replica->fresh_next_us > 0) ||
        raft_leader(replica->raft) == 0 || replica->install != INSTALL_NONE ||
        replica->shutting_down)
        return;
    replica->proof.asked_us = now_us;
    replica_reads_request_index(replica, READS_BY_INDEX, now_us);
}

bool replica_falls_behind(const struct replica *replica)
{
    return replica->seen_state != RAFT_LEADER && replica->proof.trend.falls_behind;
}

uint64_t replica_lag_us(const struct replica *replica, uint64_t now_us)
{
    if (replica->fresh_us == 0 || replica->applied < replica->proof.first)
        return TIMING_NEVER;
    return overdue_us(replica->fresh_us, now_us);
}

bool replica_lags(const struct replica *replica, uint64_t now_us)
{
    const uint64_t lag_us = replica_lag_us(replica, now_us);
    if (lag_us != TIMING_NEVER && replica->seen_state == RAFT_LEADER)
        return overdue_us(replica->proof.confirmed_us, now_us) > TIMING_READY_US;
    return lag_us > TIMING_READY_US;
}
