/*
 * Cutting the log, sending snapshots, installing one.
 *
 *     NONE --received--> DRAINING --nothing on its way any more--> SWITCHING --installed--> NONE
 *                           '--overtaken by the log, or leader--> NONE
 *
 * While draining, nothing new is handed to the state machine and no append is taken in; while
 * switching, the core stands still: no message, no tick, no proposal. So nothing that was decided
 * before can reach the disk or the state machine after.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

enum { REPLICA_COMPACT_STEP = 64 }; /* cut when it gains at least so many entries */

/* ---- cutting ---- */

static bool has_many_terms(const struct replica *c)
{
    return raft_runs_left(c->raft) < RAFT_RUNS_MAX / 4;
}

/* A receiver that takes too long for what is written meanwhile needs another snapshot in the end;
 * it must not fill the disk. */
raft_index replica_sending_floor(const struct replica *c)
{
    raft_index floor = UINT64_MAX;
    if (c->kept > 0 && !has_many_terms(c) &&
        log_marks_behind(&c->marks, c->kept) <= c->options.sending_bytes_max)
        floor = c->kept;
    for (uint32_t i = 0; i < c->peer_count; i++) {
        const struct replica_peer *p = &c->peers[i];
        if (p->sending > 0 && p->sending < floor &&
            c->marks.bytes - p->sending_from <= c->options.sending_bytes_max)
            floor = p->sending;
    }
    return floor;
}

/* Up to what kv.db holds for certain, less what slow followers may still want, so many entries and
 * bytes, and not past a snapshot that is being sent: its receiver goes on from the log. A log with
 * too many terms is cut without mercy, and so is one that is kept for a member without room. 0: not
 * worth it. */
static raft_index where_to_cut(const struct replica *c)
{
    raft_index began = raft_snapshot_index(c->raft), floor = replica_sending_floor(c);
    raft_index trailing = has_many_terms(c) ? 0 : c->options.trailing_entries;
    raft_index end = c->checkpointed < c->applied ? c->checkpointed : c->applied;
    raft_index by_count = end > trailing ? end - trailing : 0;
    raft_index by_bytes = log_marks_find(&c->marks, end, c->options.trailing_bytes);
    by_count = by_count < floor ? by_count : floor;
    by_bytes = by_bytes < floor ? by_bytes : floor;
    if (by_bytes > by_count && by_bytes > began)
        return by_bytes;
    end = replica_room_cut(c, end < floor ? end : floor);
    if (end > began)
        return end;
    return by_count >= began + REPLICA_COMPACT_STEP ? by_count : 0;
}

static void cut(struct replica *c, uint64_t now_us)
{
    struct raft_snapshot snapshot;
    struct raft_event event = {.type = RAFT_COMPACTED, .now_us = now_us, .snapshot = &snapshot};
    struct membership m;
    raft_index index = c->install == INSTALL_NONE ? where_to_cut(c) : 0;
    if (index == 0)
        return;
    const struct raft_configuration *configuration = raft_configuration_at(c->raft, index);
    if (!configuration)
        return;
    snapshot.index = index;
    snapshot.term = raft_term_at(c->raft, index);
    snapshot.configuration = *configuration;
    replica_membership_of(c, configuration, &m);
    c->io.compact(c->io.self, index, snapshot.term, &m);
    log_marks_cut(&c->marks, index);
    replica_step(c, &event, NULL, 0);
}

void replica_checkpointed(struct replica *c, raft_index index, uint64_t now_us)
{
    c->checkpointed = index;
    cut(c, now_us);
}

void replica_trailing(struct replica *c, uint64_t bytes, uint64_t now_us)
{
    c->options.trailing_bytes = bytes;
    cut(c, now_us);
}

/* ---- sending ---- */

void replica_log_room(struct replica *c, uint64_t bytes)
{
    c->options.sending_bytes_max = bytes;
}

void replica_keep_log(struct replica *c, raft_index index)
{
    c->kept = index;
}

raft_index replica_log_kept(const struct replica *c)
{
    raft_index floor = replica_sending_floor(c);
    return floor == UINT64_MAX ? 0 : floor;
}

bool replica_caught_up(const struct replica *c, raft_index match)
{
    return match + c->options.trailing_entries / 2 >= raft_last_index(c->raft) &&
           log_marks_behind(&c->marks, match) <= c->options.trailing_bytes / 2 + c->marks.step;
}

void replica_snapshot_sending(struct replica *c, raft_id peer, raft_index index)
{
    struct replica_peer *p = replica_peer(c, peer, true);
    if (p) {
        if (p->sending == 0)
            p->sending_from = c->marks.bytes;
        p->sending = index;
    }
}

static void sending_over(struct replica *c, raft_id peer, bool ok, raft_index index,
                         uint64_t now_us)
{
    struct raft_snapshot snapshot = {.index = index};
    struct raft_event event = {.type = RAFT_SNAPSHOT_SENT,
                               .now_us = now_us,
                               .peer = peer,
                               .ok = ok,
                               .snapshot = &snapshot};
    struct replica_peer *p = replica_peer(c, peer, false);
    if (p)
        p->sending = 0;
    if (c->install != INSTALL_SWITCHING)
        replica_step(c, &event, NULL, 0);
}

void replica_snapshot_sent(struct replica *c, raft_id peer, bool ok, raft_index index,
                           uint64_t now_us)
{
    c->figures.snapshots_sent += ok;
    sending_over(c, peer, ok, index, now_us);
}

void replica_snapshot_needless(struct replica *c, raft_id peer, raft_index index, uint64_t now_us)
{
    sending_over(c, peer, true, index, now_us);
}

/* ---- receiving and installing ---- */

int replica_snapshot_wanted(struct replica *c, raft_id from, raft_term term, raft_index index)
{
    if (term < raft_term_current(c->raft) ||
        (term == raft_term_current(c->raft) && raft_leader(c->raft) != 0 &&
         raft_leader(c->raft) != from))
        return ERR_FORBIDDEN; /* a former leader */
    if (c->install != INSTALL_NONE)
        return ERR_AGAIN;
    return index > raft_commit_index(c->raft) ? 0 : ERR_NOT_FOUND;
}

int replica_snapshot_received(struct replica *c, uint64_t generation,
                              const struct snapshot_cut *cut, uint64_t now_us)
{
    if (c->install != INSTALL_NONE)
        return ERR_AGAIN;
    if (cut->term == 0 || cut->membership.configuration.index > cut->index ||
        !raft_configuration_valid(&cut->membership.configuration))
        return ERR_CORRUPT;
    replica_held_deliver(c, now_us); /* no append is taken in from now on */
    if (raft_state(c->raft) == RAFT_LEADER || cut->index <= raft_commit_index(c->raft))
        return ERR_NOT_FOUND;
    c->install = INSTALL_DRAINING;
    c->install_generation = generation;
    c->install_cut = *cut;
    replica_install_continue(c);
    return 0;
}

/* The caller hands out what may have waited behind it. */
void replica_install_continue(struct replica *c)
{
    if (c->install != INSTALL_DRAINING)
        return;
    if (raft_state(c->raft) == RAFT_LEADER || c->install_cut.index <= raft_commit_index(c->raft)) {
        MARK(INSTALL_OVERTAKEN);
        c->install = INSTALL_NONE; /* overtaken by events; the next start deletes the file */
        return;
    }
    if (c->persist_done < c->persist_issued || c->applied < c->handed)
        return;
    c->install = INSTALL_SWITCHING;
    c->io.install(c->io.self, c->install_generation, &c->install_cut);
}

void replica_installed(struct replica *c, bool kept_tail, uint64_t now_us)
{
    struct raft_snapshot snapshot = {
        .index = c->install_cut.index,
        .term = c->install_cut.term,
        .configuration = c->install_cut.membership.configuration,
    };
    struct raft_event event = {
        .type = RAFT_SNAPSHOT_INSTALLED, .now_us = now_us, .snapshot = &snapshot};
    ASSERT(c->install == INSTALL_SWITCHING && c->handed == c->applied && c->handed_bytes == 0);
    /* The core and raft.db keep the tail by the same rule: the term at the snapshot's index. */
    ASSERT(kept_tail == (raft_term_at(c->raft, snapshot.index) == snapshot.term));
    if (!kept_tail) {
        log_cache_reset(&c->cache, snapshot.index + 1);
        log_marks_truncate(&c->marks, 0);
        replica_members_only(c, &c->install_cut.membership);
    }
    c->handed = c->applied = c->checkpointed = snapshot.index;
    c->overlay_bytes = 0; /* went with the former state */
    c->apply_read = 0;
    c->install = INSTALL_NONE;
    c->figures.snapshots_installed++;
    replica_writes_superseded(c, snapshot.index);
    replica_step(c, &event, NULL, 0);
    replica_digests_forget(c, now_us);
    replica_note_members(c);
    c->io.membership(c->io.self, &c->membership);
    replica_check_stall(c, now_us);
}

bool replica_installing(const struct replica *c)
{
    return c->install != INSTALL_NONE;
}
