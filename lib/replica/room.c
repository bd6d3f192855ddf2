/*
 * Room on the disks, ours and those of the others: what may be written still, and who should lead.
 *
 * A write needs its entry on a majority's disks. Each member looks at its own and says in its
 * replies how much room it has, so a leader refuses at once what could only run into its deadline.
 * What only deletes may use more of what is kept free: it is the way out.
 *
 * A follower takes no entry that its disk has no room for. It goes on voting and hearing its
 * leader, and its state can still be flushed. What its log then lacks it gets as a snapshot, once
 * that is small enough.
 */
#include "lib/replica/replica_internal.h"

enum {
    REPLICA_COPIES = 3, /* an entry is written to the log, to the WAL of kv.db and to kv.db */
    REPLICA_DELETES = 8 << 20,     /* of the room for deletes: never for anything else */
    REPLICA_STARVED_TIMEOUTS = 10, /* election timeouts without taking anything */
};

enum peer_room replica_room(const struct replica *c)
{
    return c->room > 0 ? PEER_ROOM : c->delete_room > 0 ? PEER_ROOM_DELETES : PEER_ROOM_NONE;
}

static bool has_room(enum peer_room room, bool deletes)
{
    return room == PEER_ROOM || (deletes && room == PEER_ROOM_DELETES);
}

/* Voters that answer, so the progress views of the core, in one of the two sets. Who has not had
 * the time to answer a new leader is as he was told last. */
static bool majority_has_room(const struct replica *c, uint32_t voter, bool deletes)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const struct raft_configuration *latest = raft_configuration_latest(c->raft);
    uint32_t view_count = raft_progress(c->raft, views), voters = 0, able = 0;
    for (uint32_t i = 0; i < latest->count; i++) {
        raft_id id = latest->members[i].id;
        enum peer_room room = id == raft_self(c->raft) ? replica_room(c) : PEER_ROOM_NONE;
        if (!(latest->members[i].flags & voter))
            continue;
        for (uint32_t k = 0; k < view_count; k++)
            if (views[k].id == id &&
                c->now_us < views[k].awaited_us + c->options.raft.election_timeout_us)
                room = replica_room_of(c, id);
        voters++;
        able += has_room(room, deletes);
    }
    return able > voters / 2;
}

/* Who only does not answer is another matter: what the others can do is then tried. */
bool replica_others_have_room(const struct replica *c, bool deletes)
{
    const struct raft_configuration *latest = raft_configuration_latest(c->raft);
    bool all = true;
    for (uint32_t i = 0; i < c->peer_count; i++)
        all &= has_room(c->peers[i].room, deletes);
    return all || raft_state(c->raft) != RAFT_LEADER ||
           (majority_has_room(c, RAFT_VOTER, deletes) &&
            (!latest->joint || majority_has_room(c, RAFT_VOTER_OLD, deletes)));
}

bool replica_has_room(const struct replica *c, size_t bytes, bool deletes)
{
    uint64_t room = deletes ? c->delete_room : c->room;
    return room > 0 && c->pending_bytes + bytes <= room / REPLICA_COPIES;
}

/* ---- appends ---- */

static bool only_deletes(const struct entry *e)
{
    struct command command;
    return command_decode(slice_of(e->data, e->size), &command, NULL) == 0 &&
           command_only_deletes(&command);
}

/* `ahead`: bytes of the entries before it that are not applied yet. A put was taken from a client
 * when there seemed to be room: refused, it would stand before the deletes that make some. What the
 * leader adds itself is small. */
static bool has_place(const struct replica *c, const struct entry *e, uint64_t ahead)
{
    if (e->kind != RAFT_NORMAL || (c->room > 0 && ahead <= c->room / REPLICA_COPIES))
        return true;
    if (c->delete_room > 0 && ahead <= c->delete_room / REPLICA_COPIES && only_deletes(e))
        return true;
    return c->delete_room > REPLICA_DELETES &&
           ahead + e->size <= (c->delete_room - REPLICA_DELETES) / REPLICA_COPIES;
}

/* The bytes of the log after `index`. The last mark before it may be a step behind. */
static uint64_t bytes_after(const struct replica *c, raft_index index)
{
    uint64_t bytes = log_marks_behind(&c->marks, index);
    return bytes > c->marks.step ? bytes - c->marks.step : 0;
}

/* Refusing an entry usually lets the entries before it be applied first. That never happens to a
 * tail that a leader has inherited, which commits only with the no-op after it (§3.6.2), or to a
 * tail of ours that this entry replaces. Such an entry needs space in the log alone. */
static bool must_come_first(const struct replica *c, const struct raft_message *m,
                            const struct entry *e)
{
    return (e->term < m->term && e->index > m->commit) || e->index <= raft_last_index(c->raft);
}

bool replica_room_take(const struct replica *c, struct peer_message *m)
{
    uint64_t ahead = bytes_after(c, c->applied);
    uint64_t unwritten = bytes_after(c, raft_durable_index(c->raft));
    uint32_t n = 0;
    for (; n < m->message.entry_count; n++) {
        const struct entry *e = m->entries[n];
        if (e->index <= raft_snapshot_index(c->raft) || raft_term_at(c->raft, e->index) == e->term)
            continue; /* it is there */
        if (!has_place(c, e, ahead)) {
            if (!must_come_first(c, &m->message, e) || unwritten >= c->room)
                break;
            MARK(TAIL_TAKEN);
        }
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

/* Whether it answers, and has taken nothing for long, for want of room. One that was only away
 * takes more as soon as it is back. */
static bool is_starved(const struct replica *c, raft_id id)
{
    for (uint32_t i = 0; i < c->peer_count; i++) {
        if (c->peer_ids[i] == id) {
            return c->peers[i].room != PEER_ROOM &&
                   c->now_us > c->peers[i].starves_us +
                                   REPLICA_STARVED_TIMEOUTS * c->options.raft.election_timeout_us;
        }
    }
    return false;
}

static void note_starved(struct replica *c, struct replica_peer *p)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = p->room == PEER_ROOM ? 0 : raft_progress(c->raft, views);
    raft_index match = 0;
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id == p->id)
            match = views[i].match;
    if (count == 0 || match != p->starved_at || match >= raft_last_index(c->raft) ||
        c->now_us > p->heard_us + c->options.raft.election_timeout_us)
        p->starves_us = c->now_us;
    p->starved_at = match;
    p->heard_us = c->now_us;
}

/* A member without room is no reason to keep the log: it can take a smaller state only. Nor is one
 * that does not answer, if another one is waiting for that. */
raft_index replica_room_cut(const struct replica *c, raft_index end)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(c->raft, views);
    raft_index began = raft_snapshot_index(c->raft), stuck = UINT64_MAX;
    for (uint32_t i = 0; i < count; i++) {
        if (views[i].id == raft_self(c->raft) ||
            c->now_us >= views[i].last_contact_us + c->options.raft.election_timeout_us)
            continue;
        if (!is_starved(c, views[i].id))
            end = views[i].match < end ? views[i].match : end;
        else if (views[i].next > began && views[i].next - 1 < stuck)
            stuck = views[i].next - 1;
    }
    return stuck < end ? end : 0;
}

/* ---- who should lead ---- */

/* The voter with the longest log among those that answer, are sound and have that much room; 0:
 * none. */
static raft_id best_with_room(const struct replica *c, enum peer_room room)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(c->raft, views);
    raft_index match = 0;
    raft_id best = 0;
    for (uint32_t i = 0; i < count; i++) {
        if ((views[i].flags & RAFT_VOTER) && views[i].id != raft_self(c->raft) &&
            c->now_us < views[i].last_contact_us + c->options.raft.election_timeout_us &&
            replica_condition_of(c, views[i].id, c->now_us) == PEER_SOUND &&
            replica_room_of(c, views[i].id) == room && (best == 0 || views[i].match > match)) {
            best = views[i].id;
            match = views[i].match;
        }
    }
    return best;
}

/* Without room leadership goes where there is some: whenever this node has it, but not without end,
 * should everybody else think so too. Nobody has any: then it stays, and reads are served.
 *
 * A flush that hangs is treated alike, and not as a stall, at which a leader steps down in any case:
 * under a heavy load the flushes of all members may be that slow. */
void replica_disk_room(struct replica *c, uint64_t room, uint64_t deletes, uint64_t now_us)
{
    c->now_us = now_us;
    c->room = room;
    c->delete_room = deletes > room ? deletes : room;
    if ((room > 0 && !replica_flush_hangs(c, now_us)) || now_us < c->low_due_us ||
        raft_state(c->raft) != RAFT_LEADER)
        return;
    raft_id to = best_with_room(c, PEER_ROOM);
    if (to == 0 && c->delete_room == 0) /* keys can be deleted there */
        to = best_with_room(c, PEER_ROOM_DELETES);
    if (to == 0 || replica_transfer(c, to, now_us, NULL) != 0)
        return;
    if (room > 0)
        MARK(FLUSH_HANGS);
    c->low_due_us = now_us + REPLICA_LOW_TIMEOUTS * c->options.raft.election_timeout_us;
}

enum peer_room replica_room_of(const struct replica *c, raft_id id)
{
    if (id == raft_self(c->raft))
        return replica_room(c);
    for (uint32_t i = 0; i < c->peer_count; i++)
        if (c->peer_ids[i] == id)
            return c->peers[i].room;
    return PEER_ROOM;
}

void replica_peer_room(struct replica *c, raft_id peer, enum peer_room room)
{
    struct replica_peer *p = replica_peer(c, peer, room != PEER_ROOM);
    if (p) {
        p->room = room;
        note_starved(c, p);
    }
}
