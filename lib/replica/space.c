/*
 * The disk space of this member and its peers, which determines what may still be written and
 * which member should lead.
 *
 * A write needs its entry on the disks of a majority. Each member checks its own disk and
 * reports the result in its replies, so that a leader can immediately refuse a write that could
 * only time out. Writes that only delete may use more of the reserved space, because deleting is
 * how a full cluster recovers. Whatever the leader decides for all members follows the space that a
 * majority has, so a full minority takes nothing from the others.
 *
 * A follower accepts no entry for which it lacks the space. It still votes and follows its
 * leader, and its state can still be flushed. It later receives the missing entries as a
 * snapshot, once that is small enough.
 *
 * An inherited tail is the uncommitted entries of earlier terms in a new leader's log.
 */
#include "lib/kv/txn/trial.h"
#include "lib/replica/contact.h"
#include "lib/replica/replica_internal.h"

enum {
    /* A member without space counts as starved after accepting nothing for this many election
     * timeouts. */
    REPLICA_STARVED_TIMEOUTS = 10,
    /* A leader gives up its inherited tail when a voter without space has accepted nothing for
     * this many election timeouts. */
    REPLICA_STUCK_TIMEOUTS = 3,
    /* The last report of a silent member expires after this many election timeouts. */
    REPLICA_REPORT_TIMEOUTS = 20,
    /* A majority has much more space than the leader if it has this much and a quarter more. */
    REPLICA_AMPLE_BYTES = 48 << 20,
    REPLICA_PURGED_ROW_BYTES = 12 << 10,
};

/* Returns true if this member has refused an inherited tail and no leader has committed anything
 * since. */
static bool tail_is_open(const struct replica *replica)
{
    return replica->tail_refused > 0 &&
           raft_term_at(replica->raft, raft_commit_index(replica->raft)) < replica->tail_refused;
}

enum peer_space replica_space(const struct replica *replica)
{
    bool refuses =
        tail_is_open(replica) && replica->tail_refused == raft_term_current(replica->raft);
    return replica->space > 0 && !refuses ? PEER_SPACE
           : replica->delete_space > 0    ? PEER_SPACE_DELETES
                                          : PEER_SPACE_NONE;
}

static bool has_space(enum peer_space space, bool deletes)
{
    return space == PEER_SPACE || (deletes && space == PEER_SPACE_DELETES);
}

static const struct replica_peer *peer_of(const struct replica *replica, raft_id id)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peer_ids[i] == id)
            return &replica->peers[i];
    return nullptr;
}

/* A member that reports no figure is taken to have as much as this one, unless that is nothing. */
static uint64_t bytes_of(const struct replica *replica, raft_id id, bool deletes)
{
    const struct replica_peer *p = peer_of(replica, id);
    uint64_t own = deletes ? replica->delete_space : replica->space;
    if (id == raft_self(replica->raft))
        return has_space(replica_space(replica), deletes) ? own : 0;
    if (p && !has_space(p->space, deletes))
        return 0;
    if (!p || !p->free.known)
        return own > 0 ? own : UINT64_MAX;
    uint64_t bytes = deletes ? p->free.deletes : p->free.writes;
    return bytes > 0 ? bytes : 1; /* p->space may be newer */
}

/* A member that has not yet had time to reply to a new leader is not silent. */
static bool is_silent(const struct replica *replica, const struct raft_progress_view *view,
                      uint64_t timeouts)
{
    return view->id != raft_self(replica->raft) &&
           replica->now_us >=
               view->awaited_us + timeouts * replica->options.raft.election_timeout_us;
}

/* No lasting decision may rest on a guess about a member that has been down since before this leader started. */
static bool is_unheard(const struct replica *replica, const struct raft_progress_view *view)
{
    const struct replica_peer *p = peer_of(replica, view->id);
    return view->id != raft_self(replica->raft) && view->last_contact_us == 0 &&
           (!p || (!p->free.known && p->space == PEER_SPACE));
}

/* Returns the most that a majority of the voters with the flag `voter` has, leaving out those that
 * have been silent for `timeouts`. If no majority is left, it is the least that any of the rest has. */
static uint64_t quorum_space(const struct replica *replica, uint32_t voter, bool deletes,
                             uint64_t timeouts)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint64_t sorted[RAFT_MEMBERS_MAX];
    uint32_t view_count = raft_progress(replica->raft, views), voters = 0, count = 0;
    for (uint32_t i = 0; i < view_count; i++) {
        voters += (views[i].flags & voter) != 0;
        if (!(views[i].flags & voter) || is_silent(replica, &views[i], timeouts))
            continue;
        uint64_t bytes = timeouts > 1 && is_unheard(replica, &views[i])
                             ? UINT64_MAX
                             : bytes_of(replica, views[i].id, deletes);
        uint32_t at = count++;
        for (; at > 0 && sorted[at - 1] < bytes; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = bytes;
    }
    return count == 0 ? UINT64_MAX : sorted[count > voters / 2 ? voters / 2 : count - 1];
}

static uint64_t majority_space(const struct replica *replica, bool deletes, uint64_t timeouts)
{
    if (raft_state(replica->raft) != RAFT_LEADER)
        return bytes_of(replica, raft_self(replica->raft), deletes);
    uint64_t bytes = quorum_space(replica, RAFT_VOTER, deletes, timeouts);
    uint64_t before = raft_configuration_latest(replica->raft)->joint
                          ? quorum_space(replica, RAFT_VOTER_OLD, deletes, timeouts)
                          : bytes;
    return before < bytes ? before : bytes;
}

uint64_t replica_majority_space(const struct replica *replica, bool deletes)
{
    return majority_space(replica, deletes, 1);
}

uint64_t replica_lasting_space(const struct replica *replica)
{
    return majority_space(replica, false, REPLICA_REPORT_TIMEOUTS);
}

bool replica_others_have_space(const struct replica *replica, bool deletes)
{
    bool all = true;
    for (uint32_t i = 0; i < replica->peer_count; i++)
        all &= has_space(replica->peers[i].space, deletes);
    return all || raft_state(replica->raft) != RAFT_LEADER ||
           replica_majority_space(replica, deletes) > 0;
}

bool replica_has_space(const struct replica *replica, size_t bytes, bool deletes)
{
    uint64_t space = deletes ? replica->delete_space : replica->space;
    return space > 0 && replica->pending_bytes + bytes <= space / REPLICA_COPIES;
}

static bool exceeds_own(const struct replica *replica, uint64_t bytes)
{
    return bytes > replica->space &&
           bytes - replica->space > replica->space / 4 + REPLICA_AMPLE_BYTES;
}

void replica_space_lacked(struct replica *replica, bool trims)
{
    replica->outgrown = exceeds_own(replica, replica_lasting_space(replica));
    if (trims && !replica->outgrown)
        replica->wanted_floor_bytes = replica->header.history_bytes;
}

void replica_set_margins(struct replica *replica, struct replica_margins margins)
{
    replica->margins = margins;
}

/* ---- appends ---- */

/* A step builds an index unless one is being dropped, which only the state can tell. */
static bool only_deletes(const struct replica *replica, const struct entry *e)
{
    struct command command;
    return command_decode_quickly(e, &command) == 0 && command_need(&command) != COMMAND_ADDS &&
           (command.op != COMMAND_INDEX_STEP || replica->header.indexes_dropping > 0);
}

static bool opens_gate(const struct replica *replica, const struct entry *e)
{
    struct command command;
    return replica_gated(replica) && command_decode_quickly(e, &command) == 0 &&
           command.op == COMMAND_UPGRADE;
}

/* Returns what a received entry is charged against the disk space. A leader does not ask a member
 * without space for writes how much an entry may delete. Unless it has measured the delete, that
 * member must therefore allow for the whole state. */
static struct replica_charge entry_charge(const struct replica *replica, const struct entry *e)
{
    struct command command;
    if (e->kind != RAFT_NORMAL || command_decode_quickly(e, &command) != 0)
        return (struct replica_charge){};
    struct replica_charge charge = replica_charge_of(replica, &command);
    if (command.delete_limit > COMMAND_TRIAL && !charge.measured && replica->space == 0 &&
        (charge.swept > 0 || command.op == COMMAND_TICK))
        charge.swept = replica_state_charge(replica);
    /* A step of a purge cannot state what its leader has measured. Without indexes it changes few rows. */
    if (command.op == COMMAND_SHARD && charge.swept > 0 && replica->header.indexes == 0)
        charge.swept = COMMAND_TICK_ROWS * (uint64_t)REPLICA_PURGED_ROW_BYTES / REPLICA_COPIES;
    return charge;
}

/* An entry that is offered again after a while, and is still not committed, shows that no majority
 * is left without this member. The appends that are on their way behind it do not count. */
static void note_refusal(struct replica *replica, const struct raft_message *m,
                         const struct entry *e)
{
    uint64_t timeout_us = replica->options.raft.election_timeout_us;
    if (e->index <= m->commit || m->prev_index > raft_last_index(replica->raft))
        return;
    if (replica->refused_index != e->index) {
        replica->refused_index = e->index;
        replica->refused_us = replica->now_us;
    } else if (replica->now_us > replica->refused_us + timeout_us / 2) {
        replica->awaited_until_us = replica->now_us + REPLICA_STARVED_TIMEOUTS * timeout_us;
    }
}

/* Returns true if there is space for entry `e`. `ahead` is the size of the earlier entries that
 * are not applied yet. A put may use part of the space for deletes: the leader accepted it when
 * there seemed to be space, and refusing it would block the later deletes that free some.
 * Entries that the leader creates itself are small and always accepted.
 *
 * The leader has checked an entry against the space of a majority. If that includes this member,
 * a worst case no longer counts, and a measured charge counts without its margin of safety. */
static bool has_place(const struct replica *replica, const struct raft_message *m,
                      const struct entry *e, struct replica_charge charge, uint64_t ahead)
{
    bool awaited = e->index > m->commit && replica->now_us < replica->awaited_until_us;
    uint64_t reserved = replica_reserved_bytes(replica, (struct replica_charge){});
    uint64_t margin = awaited ? replica->margins.awaited_puts : replica->margins.puts;
    struct replica_charge deleted = {.swept = charge.swept, .named = charge.named};
    if (awaited)
        deleted = (struct replica_charge){.swept = charge.measured ? charge.swept / 2 : 0};
    uint64_t with_deleted = replica_reserved_bytes(replica, deleted);
    if (with_deleted > reserved && ahead + with_deleted > replica->delete_space / REPLICA_COPIES)
        return false;
    ahead += reserved;
    if (e->kind != RAFT_NORMAL || opens_gate(replica, e) ||
        (replica->space > 0 && ahead <= replica->space / REPLICA_COPIES))
        return true;
    if (replica->delete_space > 0 && ahead <= replica->delete_space / REPLICA_COPIES &&
        only_deletes(replica, e))
        return true;
    return replica->delete_space > margin &&
           ahead + e->size + charge.overflow <= (replica->delete_space - margin) / REPLICA_COPIES;
}

/* Returns the size of the log after `index`. One step is subtracted, because the nearest mark
 * may precede `index` by that much. */
static uint64_t bytes_after(const struct replica *replica, raft_index index)
{
    uint64_t bytes = log_marks_behind(&replica->marks, index);
    return bytes > replica->marks.step ? bytes - replica->marks.step : 0;
}

/* Refusing an entry usually lets the entries before it be applied first. That never happens with
 * an inherited tail, which commits only with the no-op after it (§3.6.2), or with a tail of our
 * log that this entry replaces. Such an entry may be accepted with less space: see takes_tail. */
static bool must_come_first(const struct replica *replica, const struct raft_message *m,
                            const struct entry *e)
{
    return (e->term < m->term && e->index > m->commit) ||
           e->index <= raft_last_index(replica->raft);
}

/* An inherited tail should leave the space for applying it: one copy in kv.db, and up to one
 * write buffer in the WAL. Otherwise it is refused, and its leader steps down
 * (replica_tail_is_stuck). If the same leader offers it again in a later term, no leader could
 * be elected without it, and space in the log has to suffice. An offer from another leader proves
 * nothing, since several members may hold the tail. */
static bool takes_tail(struct replica *replica, const struct raft_message *m, uint64_t ahead,
                       uint64_t unwritten)
{
    uint64_t buffer = replica->options.write_buffer_bytes_max;
    if (unwritten + ahead + (ahead < buffer ? ahead : buffer) < replica->space)
        return true;
    for (uint32_t i = 0; i < replica->peer_count && !tail_is_open(replica); i++)
        replica->peers[i].tail_refused = 0;
    struct replica_peer *leader = replica_peer(replica, m->from, false);
    if (leader && leader->tail_refused > 0 && leader->tail_refused < m->term)
        return true;
    if (leader)
        leader->tail_refused = m->term;
    if (replica->tail_refused < m->term)
        replica->tail_refused = m->term;
    return false;
}

bool replica_space_trim_append(struct replica *replica, struct peer_message *m)
{
    uint64_t ahead = bytes_after(replica, replica->applied);
    uint64_t unwritten = bytes_after(replica, raft_durable_index(replica->raft));
    uint32_t n = 0;
    for (; n < m->message.entry_count; n++) {
        const struct entry *e = m->entries[n];
        if (e->index <= raft_snapshot_index(replica->raft) ||
            raft_term_at(replica->raft, e->index) == e->term)
            continue; /* the log already has it */
        struct replica_charge charge = entry_charge(replica, e);
        bool fits = has_place(replica, &m->message, e, charge, ahead);
        if (!fits && m->message.type == RAFT_RELAY) /* the rules that follow concern a leader */
            break;
        if (!fits) { /* a leader may step down before its next offer, so this one must count */
            note_refusal(replica, &m->message, e);
            fits = has_place(replica, &m->message, e, charge, ahead);
        }
        if (!fits) {
            if (!must_come_first(replica, &m->message, e) || unwritten >= replica->space)
                break;
            if (e->index > raft_last_index(replica->raft) &&
                !takes_tail(replica, &m->message, ahead, unwritten))
                break;
            MARK(TAIL_TAKEN);
        }
        replica_reservation_add(replica, charge, e->index);
        ahead += e->size;
        unwritten += e->size;
    }
    if (n == 0 && m->message.entry_count > 0)
        return false;
    for (uint32_t i = n; i < m->message.entry_count; i++)
        entry_unref(m->entries[i]);
    m->message.entry_count = n;
    return true;
}

/* Returns true if a member responds but has accepted nothing for a long time, for lack of space.
 * A member that was merely unreachable is not starved, because it accepts entries as soon as it
 * is back. */
static bool is_starved(const struct replica *replica, raft_id id)
{
    const struct replica_peer *p = peer_of(replica, id);
    return p && p->space != PEER_SPACE &&
           replica->now_us > p->no_space_since_us + REPLICA_STARVED_TIMEOUTS *
                                                        replica->options.raft.election_timeout_us;
}

static void note_starved(struct replica *replica, struct replica_peer *p)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = p->space == PEER_SPACE ? 0 : raft_progress(replica->raft, views);
    raft_index match = 0;
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id == p->id)
            match = views[i].match;
    if (count == 0 || match != p->no_space_match || match >= raft_last_index(replica->raft) ||
        replica_peer_was_away(replica, p, replica->now_us))
        p->no_space_since_us = replica->now_us;
    p->no_space_match = match;
    p->heard_us = replica->now_us;
}

/* The log is not retained for a starved member, which can only accept a snapshot of a smaller
 * state. While such a member waits for the compaction, the log is not retained for unresponsive
 * members either. */
raft_index replica_space_compaction_index(const struct replica *replica, raft_index end)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica->raft, views);
    raft_index began = raft_snapshot_index(replica->raft), stuck = UINT64_MAX;
    for (uint32_t i = 0; i < count; i++) {
        if (views[i].id == raft_self(replica->raft) ||
            replica->now_us >= views[i].last_contact_us + replica->options.raft.election_timeout_us)
            continue;
        if (!is_starved(replica, views[i].id))
            end = views[i].match < end ? views[i].match : end;
        else if (views[i].next > began && views[i].next - 1 < stuck)
            stuck = views[i].next - 1;
    }
    return stuck < end ? end : 0;
}

/* ---- choosing the leader ---- */

/* The tail is not stuck while a snapshot is being sent, because that may still help. */
bool replica_tail_is_stuck(const struct replica *replica, uint64_t now_us)
{
    if (raft_state(replica->raft) != RAFT_LEADER || raft_leader_ready(replica->raft) ||
        replica_others_have_space(replica, false))
        return false;
    uint64_t timeout_us = replica->options.raft.election_timeout_us;
    bool stuck = false;
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        const struct replica_peer *p = &replica->peers[i];
        if (p->sending > 0)
            return false;
        stuck |= p->space != PEER_SPACE && now_us < p->heard_us + timeout_us &&
                 now_us > p->no_space_since_us + REPLICA_STUCK_TIMEOUTS * timeout_us &&
                 raft_configuration_is_voter(raft_configuration_latest(replica->raft), p->id);
    }
    return stuck;
}

/* Returns the voter with the highest match index among those that respond, are sound and report
 * `space` and at least `bytes` for writes, or 0 if there is none. */
static raft_id best_with_space(const struct replica *replica, enum peer_space space, uint64_t bytes)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica->raft, views);
    raft_index match = 0;
    raft_id best = 0;
    for (uint32_t i = 0; i < count; i++) {
        if ((views[i].flags & RAFT_VOTER) && views[i].id != raft_self(replica->raft) &&
            replica->now_us <
                views[i].last_contact_us + replica->options.raft.election_timeout_us &&
            replica_condition_of(replica, views[i].id, replica->now_us) == PEER_SOUND &&
            replica_space_of(replica, views[i].id) == space &&
            bytes_of(replica, views[i].id, false) >= bytes &&
            (best == 0 || views[i].match > match)) {
            best = views[i].id;
            match = views[i].match;
        }
    }
    return best;
}

static bool hand_over(struct replica *replica, raft_id to, uint64_t now_us)
{
    if (to == 0 || now_us < replica->disk_transfer_due_us ||
        replica_transfer(replica, to, now_us, nullptr) != 0)
        return false;
    replica->disk_transfer_due_us =
        now_us + REPLICA_DISK_TRANSFER_TIMEOUTS * replica->options.raft.election_timeout_us;
    return true;
}

raft_id replica_successor(const struct replica *replica)
{
    return best_with_space(replica, PEER_SPACE, 0);
}

bool replica_has_successor(const struct replica *replica)
{
    return replica_successor(replica) != 0;
}

void replica_yield(struct replica *replica, uint64_t now_us)
{
    replica->now_us = now_us;
    if (raft_state(replica->raft) != RAFT_LEADER)
        return;
    const raft_id to = best_with_space(replica, PEER_SPACE, 0);
    if (!replica_gives_way(replica, to, now_us))
        hand_over(replica, to, now_us);
}

bool replica_yield_for_space(struct replica *replica, uint64_t now_us)
{
    uint64_t bytes = replica->outgrown ? replica_majority_space(replica, false) : 0;
    return bytes < UINT64_MAX && exceeds_own(replica, bytes) &&
           hand_over(replica, best_with_space(replica, PEER_SPACE, bytes), now_us);
}

/*
 * A leader without disk space transfers leadership to a member that has some. It does so
 * whenever it is the leader, but with a minimum interval, in case every member does the same. If
 * no member has space, it remains the leader and serves reads.
 *
 * A hung flush or disk probe is treated in the same way. It is not treated as a stall, at which a
 * leader always steps down, because the disks of all members may be that slow.
 */
void replica_disk_space(struct replica *replica, uint64_t space, uint64_t deletes, uint64_t now_us)
{
    replica->now_us = now_us;
    replica_reservations_release(replica);
    replica->space = space;
    replica->delete_space = deletes > space ? deletes : space;
    replica->outgrown = false;
    if (((space > 0 || replica->expects_space) && !replica_disk_unfit(replica, now_us)) ||
        raft_state(replica->raft) != RAFT_LEADER)
        return;
    raft_id to = best_with_space(replica, PEER_SPACE, 0);
    if (to == 0 && replica->delete_space == 0) /* that member can at least delete keys */
        to = best_with_space(replica, PEER_SPACE_DELETES, 0);
    if (hand_over(replica, to, now_us) && space > 0 && replica_flush_hangs(replica, now_us))
        MARK(FLUSH_HANGS);
}

void replica_expect_space(struct replica *replica, bool soon)
{
    replica->expects_space = soon;
}

enum peer_space replica_space_of(const struct replica *replica, raft_id id)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const struct replica_peer *p = peer_of(replica, id);
    if (id == raft_self(replica->raft))
        return replica_space(replica);
    if (!p || p->space == PEER_SPACE)
        return PEER_SPACE;
    uint32_t count = raft_progress(replica->raft, views);
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id == id && is_silent(replica, &views[i], REPLICA_REPORT_TIMEOUTS))
            return PEER_SPACE;
    return p->space;
}

struct peer_free replica_free_space(const struct replica *replica)
{
    return (struct peer_free){true, replica->space, replica->delete_space};
}

void replica_peer_free_space(struct replica *replica, raft_id peer, struct peer_free free_bytes)
{
    struct replica_peer *p = replica_peer(replica, peer, false);
    if (p)
        p->free = free_bytes;
}

void replica_peer_space(struct replica *replica, raft_id peer, enum peer_space space)
{
    struct replica_peer *p = replica_peer(replica, peer, space != PEER_SPACE);
    if (p) {
        p->space = space;
        note_starved(replica, p);
    }
}
