/*
 * Linearizable reads without a log entry (ReadIndex, §6.4). After a read arrives, the leader
 * records its commit index as the read index. The read may be served once a majority has
 * confirmed that this node is still the leader, by replying to a message sent after that point.
 *
 * Confirmation happens in rounds, which are numbered within the term. Confirming a round also
 * confirms all earlier ones. Any number of reads share a round, and reads that arrive while a
 * round is in flight join the next. When one round directly follows another, it is sent only to
 * the voters that confirmed the previous one, which form a majority with the leader. If they are
 * slow, it is then sent to all voters.
 *
 * A follower batches in the same way: it sends its leader one request for all waiting reads, and
 * serves them itself. If the leader and that follower form a majority, as they do among three
 * voters, the request needs no round.
 */
#include <string.h>

#include "lib/raft/raft_internal.h"

/* A round that is unconfirmed after 1/ROUND_SHARE of the heartbeat interval is sent to all
 * voters. */
enum { ROUND_SHARE = 4 };

/* ---- results ---- */

static void result(struct raft *r, uint64_t id, int status, raft_index index,
                   uint64_t read_lease_until_us)
{
    ASSERT(r->out.result_count <= RAFT_READS_MAX);
    struct raft_read_result *read = &r->out.results[r->out.result_count++];
    memset(read, 0, sizeof(*read));
    read->id = id;
    read->status = status;
    read->index = index;
    read->read_lease_until_us = read_lease_until_us;
}

static void answer(struct raft *r, const struct raft_read *read, bool granted, raft_index index)
{
    if (read->from == 0) {
        result(r, read->id, granted ? 0 : ERR_NO_LEADER, index, 0);
        return;
    }
    struct raft_message *m = raft_send(r, RAFT_READ_INDEX_REPLY, read->from);
    m->context = read->context;
    m->request_term = r->term;
    m->read_id = read->id;
    m->granted = granted;
    m->read_index = index;
    m->commit = r->commit;
    r->read_remote_count--;
}

static void remove_first(struct raft *r, uint32_t count)
{
    if (count == 0)
        return;
    r->read_count -= count;
    memmove(&r->reads[0], &r->reads[count], r->read_count * sizeof(r->reads[0]));
    memset(&r->reads[r->read_count], 0, count * sizeof(r->reads[0]));
}

/* Fails all reads in progress, unserved, because leadership or contact with the leader was lost. */
void raft_read_index_drop(struct raft *r)
{
    if (r->read_count > 0)
        raft_trace_add(r, TRACE_READS_DROPPED, 0, r->read_count, 0, 0, 0);
    for (uint32_t i = 0; i < r->read_count; i++)
        answer(r, &r->reads[i], false, 0);
    remove_first(r, r->read_count);
    r->read_due_us = 0;
}

/* ---- the lease (§6.4.1) ---- */

/* The lease ends at the earliest time at which a majority of either configuration could vote for
 * another leader. There is no lease during a leadership transfer, nor for the rest of the term
 * once TIMEOUT_NOW has been sent, because that election ignores vote promises. */
uint64_t raft_read_lease_until_us(const struct raft *r)
{
    if (!raft_leader_ready(r) || r->transfer_to != 0 || r->read_lease_void)
        return 0;
    uint64_t until = raft_quorum(r, RAFT_QUORUM_PROMISE);
    return until > r->now_us ? until : 0;
}

/* ---- incoming reads ---- */

static void push(struct raft *r, const struct raft_read *read)
{
    ASSERT(r->read_count < RAFT_READS_MAX);
    r->reads[r->read_count++] = *read;
}

int raft_read_index_add(struct raft *r, uint64_t id, bool read_lease)
{
    if (r->leader == 0)
        return ERR_NO_LEADER;
    if (read_lease && r->state == RAFT_LEADER) {
        uint64_t until = raft_read_lease_until_us(r);
        if (until != 0) {
            if (raft_latest(r)->joint)
                MARK(READ_LEASE_JOINT);
            result(r, id, 0, r->commit, until == UINT64_MAX ? 0 : until);
            return 0;
        }
    }
    if (r->read_count == RAFT_READS_MAX)
        return ERR_OVERLOADED;
    struct raft_read read = {.id = id};
    push(r, &read);
    if (r->state != RAFT_LEADER)
        raft_read_index_request(r);
    return 0;
}

/*
 * A request in our term proves that the follower had not voted in a later term when it sent the
 * request, which was after the reads that it covers had begun. If that follower and this leader
 * form a majority, no later leader can have been elected before those reads. The request is then
 * itself the confirmation, and no round is needed. It confirms no other reads, because they may
 * have begun after it was sent.
 */
static bool asker_confirms(struct raft *r, raft_id from)
{
    struct raft_follower *f = raft_progress_find(r, from);
    if (!f || !raft_leader_ready(r))
        return false;
    uint64_t round = f->round;
    f->round = UINT64_MAX;
    bool confirmed = raft_quorum(r, RAFT_QUORUM_ROUND) == UINT64_MAX;
    f->round = round;
    return confirmed;
}

/* Handles a follower's ReadIndex request, which is in our term. */
void raft_read_index_receive(struct raft *r, const struct raft_message *m)
{
    if (r->state != RAFT_LEADER || r->read_count == RAFT_READS_MAX ||
        r->read_remote_count == RAFT_READS_REMOTE_MAX) {
        raft_refuse(r, m);
        return;
    }
    struct raft_read read = {.id = m->read_id, .from = m->from, .context = m->context};
    struct raft_follower *f = raft_progress_find(r, m->from);
    if (f)
        f->lazy = f->may_lag = false;
    r->read_remote_count++;
    if (asker_confirms(r, m->from)) {
        MARK(ASKER_CONFIRMS);
        answer(r, &read, true, r->commit);
    } else {
        push(r, &read);
    }
}

/* ---- leader ---- */

/* The read index is recorded now, and only messages sent from now on can confirm it. Reads wait
 * until an entry of our own term is committed, because until then our commit index may be lower
 * than that of writes which earlier leaders have acknowledged (§6.4). */
void raft_read_index_start_round(struct raft *r)
{
    if (!raft_leader_ready(r) || r->read_count == 0)
        return;
    bool opened = false;
    for (uint32_t i = r->read_count; i > 0 && r->reads[i - 1].round == 0; i--) {
        r->reads[i - 1].index = r->commit;
        r->reads[i - 1].round = r->round + 1;
        opened = true;
    }
    r->round += opened;
}

/* Sends the current round to the voters that have confirmed round `since`, or to all voters if
 * `since` is 0. */
static void send_round(struct raft *r, uint64_t since)
{
    const struct raft_configuration *c = raft_latest(r);
    for (uint32_t i = 0; i < c->count; i++) {
        struct raft_follower *f = &r->followers[i];
        bool votes = c->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD);
        if (votes && !raft_id_is_self(r, f->id) && f->round >= since)
            raft_leader_heartbeat(r, f);
    }
}

void raft_read_index_advance(struct raft *r)
{
    if (r->read_count == 0 || !raft_leader_ready(r))
        return;
    uint64_t confirmed = raft_quorum(r, RAFT_QUORUM_ROUND);
    bool waits = r->reads[r->read_count - 1].round == 0;
    if (waits && confirmed >= r->round) { /* no round is in flight */
        uint64_t since = r->read_due_us != 0 ? r->round : 0;
        raft_read_index_start_round(r);
        if (confirmed != UINT64_MAX) {
            send_round(r, since);
            r->read_due_us = r->now_us + r->options.heartbeat_interval_us / ROUND_SHARE;
        }
    }
    uint32_t done = 0;
    while (done < r->read_count && r->reads[done].round != 0 && r->reads[done].round <= confirmed) {
        answer(r, &r->reads[done], true, r->reads[done].index);
        if (raft_latest(r)->joint)
            MARK(READ_JOINT);
        done++;
    }
    remove_first(r, done);
}

/* ---- follower ---- */

/* One request is in flight at a time. It covers all reads that arrived before it was sent. */
void raft_read_index_request(struct raft *r)
{
    if (r->read_due_us != 0 || r->read_count == 0)
        return;
    r->read_number++;
    for (uint32_t i = r->read_count; i > 0 && r->reads[i - 1].round == 0; i--)
        r->reads[i - 1].round = r->read_number;
    raft_send(r, RAFT_READ_INDEX, r->leader)->read_id = r->read_number;
    r->read_due_us = r->now_us + r->options.heartbeat_interval_us;
}

/* On a leader, the round is overdue, so it is sent to all voters. On a follower, the request was
 * lost or the leader is not ready, so it is repeated under a new number. */
void raft_read_index_tick(struct raft *r)
{
    if (r->read_due_us == 0 || r->now_us < r->read_due_us)
        return;
    r->read_due_us = 0;
    if (r->state != RAFT_LEADER)
        raft_read_index_request(r);
    else if (r->read_count > 0 && r->reads[0].round != 0)
        send_round(r, 0);
}

/* Replies to requests from before a restart are out of range, because the numbering starts at a
 * different base each time. */
void raft_read_index_reply(struct raft *r, const struct raft_message *m)
{
    bool is_ours = m->read_id > r->read_base && m->read_id <= r->read_number;
    if (r->state != RAFT_FOLLOWER || r->leader != m->from || !is_ours)
        return;
    /* Adopt the commit index now. Otherwise an idle follower would not reach the read index
     * until the next heartbeat. */
    if (m->granted)
        raft_commit_to(r, m->commit < r->verified ? m->commit : r->verified);
    uint32_t done = 0;
    while (done < r->read_count && r->reads[done].round != 0 &&
           r->reads[done].round <= m->read_id) {
        answer(r, &r->reads[done], m->granted, m->granted ? m->read_index : 0);
        done++;
    }
    remove_first(r, done);
    if (m->read_id == r->read_number)
        r->read_due_us = 0;
    if (r->read_due_us == 0)
        raft_read_index_request(r);
}
