/*
 * Steps the core and carries out its updates: disk writes, entries for the state machine, and
 * messages to peers.
 */
#include "lib/replica/replica.h"

#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

enum { REPLICA_APPLY_BATCH = 1024 }; /* entries handed to the state machine in one call */

/* ---- carrying out an update ---- */

static struct entry *entry_made(struct replica *replica, const struct raft_internal_entry *made,
                                raft_term term)
{
    struct entry *e;
    if (made->kind == RAFT_CONFIGURATION) {
        struct membership m;
        struct buf b;
        replica_membership_of(replica, made->configuration, &m);
        buf_init(&b, LIMIT_ENTRY_BYTES);
        membership_encode(&m, &b);
        e = entry_new(RAFT_CONFIGURATION, b.data, b.len);
        buf_release(&b);
    } else {
        e = entry_new(RAFT_NOOP, "", 0);
    }
    entry_place(e, made->index, term);
    return e;
}

/* A leader may learn of a later cluster time after its election, from a part of its log that was
 * not applied yet or from a snapshot. It then continues from that time. Otherwise cluster time
 * would stand still until the leader's own count caught up. Only applied entries count: the time
 * of an entry that is later truncated would make the clock leap, and leases end early. */
static void note_cluster_time(struct replica *replica, uint64_t time_ms, uint64_t now_us)
{
    if (time_ms > replica_cluster_time_ms(replica, now_us)) {
        replica->cluster_base_ms = time_ms;
        replica->cluster_base_us = now_us;
    }
    if (time_ms > replica->cluster_time_ms)
        replica->cluster_time_ms = time_ms;
}

/* Cluster time stands still while a leader cannot serve renewals, as it does without a leader. Otherwise a lease would end
 * although its holder has tried to renew it in time. */
static void pace_cluster_time(struct replica *replica, uint64_t now_us)
{
    const uint64_t stopped_us = MAX(replica->time_stops_us, replica->cluster_base_us);
    if (now_us > stopped_us)
        replica->cluster_base_us += now_us - stopped_us;
    const uint64_t stops_us = replica_renewals_stop_us(replica);
    replica->time_stops_us = MAX(stops_us, now_us);
}

/* The time that a disk needs for the bytes of a long transaction says nothing about its health, so the clock of such a
 * write starts later. So does that of the next one, which may have to roll the log. */
static void start_write_clock(struct replica *replica, uint64_t now_us)
{
    const bool is_long = replica->persist_done <= replica->long_persist;
    replica->long_write_us = is_long ? replica->long_write_us : 0;
    replica->persist_since_us = now_us + replica->long_write_us;
}

static void allow_for_size(struct replica *replica, uint64_t persist, const struct entry *e)
{
    enum { LONG_BYTES_A_US = 10 };
    if (e->size <= LIMIT_ENTRY_BYTES)
        return;
    if (replica->persist_done >= replica->long_persist)
        replica->long_write_us = 0;
    replica->copied_long = true;
    replica->long_persist = persist;
    replica->long_write_us += e->size / LONG_BYTES_A_US;
    replica->persist_since_us += e->size / LONG_BYTES_A_US;
}

/* Submits the update's disk write. Its entries enter the cache first, so that the appends of the
 * same update find them there. */
static void take_write(struct replica *replica, const struct raft_update *u,
                       struct entry **attached, size_t attached_count, uint64_t now_us)
{
    struct replica_write *w = mem_alloc(sizeof(*w));
    raft_index attached_first = attached_count > 0 ? attached[0]->index : 0;
    uint32_t made = 0;
    *w = (struct replica_write){
        .persist = u->persist,
        .hard_state = u->hard_state,
        .hard = u->hard,
        .truncate_from = u->truncate_from,
    };
    if (u->truncate_from > 0) {
        log_cache_truncate(&replica->cache, u->truncate_from);
        log_marks_truncate(&replica->marks, u->truncate_from);
    }
    if (u->write_first > 0) {
        w->entry_count = (size_t)(u->write_last - u->write_first + 1);
        w->entries = mem_alloc(w->entry_count * sizeof(struct entry *));
    }
    for (size_t k = 0; k < w->entry_count; k++) {
        raft_index index = u->write_first + k;
        if (made < u->internal_count && u->internal_entries[made].index == index) {
            w->entries[k] = entry_made(replica, &u->internal_entries[made++],
                                       raft_term_at(replica->raft, index));
        } else {
            ASSERT(attached_first > 0 && index >= attached_first &&
                   index - attached_first < attached_count);
            w->entries[k] = entry_ref(attached[index - attached_first]);
        }
        log_marks_add(&replica->marks, index, w->entries[k]->size);
        log_cache_append(&replica->cache, w->entries[k]);
        allow_for_size(replica, u->persist, w->entries[k]);
    }
    if (replica->persist_issued == replica->persist_done)
        start_write_clock(replica, now_us);
    ASSERT(u->persist > replica->persist_issued);
    replica->persist_issued = u->persist;
    replica->io.persist(replica->io.self, w);
}

static void hand_out_message(struct replica *replica, const struct raft_message *m, uint64_t now_us)
{
    struct peer_message out;
    if (!raft_message_is_request(m->type) && m->type != RAFT_SEND_SNAPSHOT) {
        struct raft_message reply = *m;
        reply.may_lag = replica_is_idle(replica, now_us);
        replica->io.reply(replica->io.self, m->context, &reply);
    } else if (m->type == RAFT_APPEND) {
        replica_outbox_add(replica, m, now_us);
    } else if (m->type == RAFT_RELAY) {
        replica_relay(replica, m);
    } else if (m->type == RAFT_SEND_SNAPSHOT) {
        /* Retain the log from this index, because the snapshot may reach no further. */
        replica_snapshot_sending(replica, m->to, m->snapshot_index);
        replica->io.snapshot_send(replica->io.self, m->to, m->snapshot_index);
    } else {
        memset(&out, 0, sizeof(out));
        out.cluster = replica->cluster_id;
        out.message = *m;
        if (m->type == RAFT_HEARTBEAT) {
            out.digest = replica->majority_digest;
            out.retained_index = replica_log_retained(replica);
        }
        replica->timeout_now_sent |= m->type == RAFT_TIMEOUT_NOW;
        replica->io.send(replica->io.self, &out);
    }
}

static void note_state(struct replica *replica, uint64_t now_us)
{
    enum raft_state state = raft_state(replica->raft);
    if (state == replica->seen_state)
        return;
    if (state == RAFT_CANDIDATE || (state == RAFT_LEADER && replica->seen_state != RAFT_CANDIDATE))
        replica->stats.elections++;
    if (state == RAFT_LEADER) {
        replica->stats.leader_changes++;
        replica->cluster_base_ms = replica->cluster_time_ms;
        replica->cluster_base_us = now_us;
        replica->expire_index = replica->large_index = 0;
        replica_ticks_begin(replica);
        replica->answered_footprint = replica->commit_waits_us = 0;
        /* The conditions that the peers last reported may be long out of date. */
        for (uint32_t i = 0; i < replica->peer_count; i++)
            replica->peers[i].condition = PEER_SOUND;
        /* A node that is told to campaign may do so at any time in that term, so only a new term
         * clears this. */
        replica->timeout_now_sent = false;
    }
    if (replica->seen_state == RAFT_LEADER)
        replica_outboxes_clear(replica);
    replica_admission_reset(replica);
    replica->seen_state = state;
}

int replica_step(struct replica *replica, struct raft_event *event, struct entry **attached,
                 size_t attached_count)
{
    struct raft_update u;
    bool was_removed = replica->removed;
    int code = raft_step(replica->raft, event, &u);
    bool removed_changed = (replica->removed = raft_removed(replica->raft)) != was_removed;
    if (replica->io.stepped)
        replica->io.stepped(replica->io.self, event, &u, code);
    replica->wake_us = u.wake_us;
    replica->commit_conflict |= u.commit_conflict;
    if (u.proposed_first > 0)
        for (size_t i = 0; i < attached_count; i++)
            entry_place(attached[i], u.proposed_first + i, u.proposed_term);
    if (u.state_changed) {
        note_state(replica, event->now_us);
        replica_zones_leader(replica, event->now_us);
    }
    if (u.configuration_changed)
        replica_members_written(replica, &u, attached, attached_count);
    if (u.persist > 0)
        take_write(replica, &u, attached, attached_count, event->now_us);
    ASSERT(replica->cache.next == raft_last_index(replica->raft) + 1);
    if (replica->seen_state == RAFT_LEADER) {
        replica_note_commit(replica, event->now_us);
        replica_admission_committed(replica, event->now_us);
    }
    pace_cluster_time(replica, event->now_us);
    if (u.configuration_changed) { /* before anything is sent to a new member */
        replica_note_members(replica);
        replica->io.membership(replica->io.self, &replica->membership);
    }
    for (uint32_t i = 0; i < u.message_count; i++)
        hand_out_message(replica, &u.messages[i], event->now_us);
    for (uint32_t i = 0; i < u.read_count; i++)
        replica_read_result(replica, &u.reads[i], event->now_us);
    if (u.state_changed)
        /* The leader may have changed, so retry the refused reads now. */
        replica->later_us = event->now_us;
    if (u.state_changed || removed_changed)
        replica->io.state_changed(replica->io.self);
    replica_install_continue(replica);
    replica_apply_committed(replica, event->now_us);
    return code;
}

/* ---- handing entries to the state machine ---- */

/* Returns true if this node's disk and state machine are not far behind: all entries that they
 * still need are in the cache, and the writes in flight fit into one transaction. Otherwise
 * plain puts are not answered at commit, but wait for them too. */
static bool keeps_up(const struct replica *replica)
{
    return replica->cache.first <= replica->applying + 1 &&
           !log_cache_over(&replica->cache, replica->options.cache_bytes_max) &&
           replica->persist_issued - replica->persist_done <= RAFT_WRITES_MAX;
}

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns true if the write buffer is over its limit. This check is for members that receive or
 * replay entries faster than their disk can flush them. A leader's admission control
 * (replica_route_write) lets it pass the limit only by one write and by renewals of leases. Those
 * must not wait for a flush, so while there are leases, a leader has a margin for them. */
bool replica_write_buffer_full(const struct replica *replica)
{
    uint64_t max = replica->options.write_buffer_bytes_max;
    if (replica->seen_state == RAFT_LEADER && replica->header.leases > 0)
        max += max / REPLICA_RENEWAL_SHARE + LIMIT_ENTRY_BYTES + replica->bulk_excess;
    return replica->write_buffer_bytes > max;
}

/* Entries that are not durable must stay in the cache. Durable entries that wait for the state
 * machine could be read again from raft.db. A leader that is only briefly behind keeps them
 * anyway, because reading them back costs its disk more than one write of large values saves. It
 * keeps no more for that purpose than the size of its pending writes. */
static void trim_cache(struct replica *replica, raft_index durable)
{
    bool waits = replica->applying < durable && replica->seen_state == RAFT_LEADER &&
                 !replica_write_buffer_full(replica);
    log_cache_trim(&replica->cache, (waits ? replica->applying : durable) + 1,
                   replica->options.cache_bytes_max);
    if (waits)
        log_cache_trim(&replica->cache, durable + 1,
                       replica->options.cache_bytes_max + replica->pending_bytes);
}

/* On every node, entries are handed to the state machine only up to min(commit index, own
 * durable index). */
void replica_apply_committed(struct replica *replica, uint64_t now_us)
{
    raft_index durable = raft_durable_index(replica->raft);
    raft_index commit = raft_commit_index(replica->raft);
    raft_index limit = commit < durable ? commit : durable;
    struct entry *batch[REPLICA_APPLY_BATCH];
    if (limit > replica->applied + REPLICA_AHEAD_ENTRIES)
        limit = replica->applied + REPLICA_AHEAD_ENTRIES;
    if (replica->halted)
        limit = replica->applying;
    if (replica_apply_waits(replica, limit, keeps_up(replica), now_us))
        limit = replica->applying;
    while (replica->applying < limit && replica->install == INSTALL_NONE &&
           !replica_write_buffer_full(replica) && !replica_apply_queue_full(replica)) {
        bool idle = replica->applying == replica->applied;
        if (replica->applying < replica->large_index)
            replica->large_apply_start_us = now_us;
        size_t n = replica_take_entries(replica, batch,
                                        min_u64(limit - replica->applying, REPLICA_APPLY_BATCH));
        if (n == 0) {
            if (replica->apply_read == 0) {
                replica->apply_read = ++replica->next_log_read;
                replica->io.log_read(replica->io.self, replica->apply_read, replica->applying + 1,
                                     limit, replica->options.append_bytes_max);
            }
            break;
        }
        if (idle)
            replica->apply_since_us = now_us;
        replica->io.apply(replica->io.self, batch, n);
    }
    replica_reads_ready(replica, now_us);
    trim_cache(replica, durable);
    replica_writes_committed(replica, keeps_up(replica) ? commit : replica->applying);
}

void replica_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                      size_t count, uint64_t now_us)
{
    if (id != replica->apply_read) {
        replica_relay_log_read(replica, id, code, entries, count);
        if (!replica_peer_log_read(replica, id, code, entries, count, now_us)) {
            for (size_t i = 0; i < count; i++)
                entry_unref(entries[i]);
            mem_free(entries);
        }
        return;
    }
    replica->apply_read = 0;
    bool follows = code == 0 && replica->install == INSTALL_NONE && count > 0 &&
                   entries[0]->index == replica->applying + 1;
    bool paced = replica->header.indexes > 0;
    for (size_t i = 0; i < count; i++)
        paced |= command_has_delete_limit(entries[i]);
    if (follows && paced) {
        replica_keep_read(replica, entries, count);
        entries = nullptr;
    } else if (follows) {
        for (size_t i = 0; i < count; i++)
            replica->applying_bytes += command_weight(entries[i]);
        if (replica->applying == replica->applied)
            replica->apply_since_us = now_us;
        replica->applying += count;
        replica->io.apply(replica->io.self, entries, count); /* takes the references */
    } else {
        for (size_t i = 0; i < count; i++)
            entry_unref(entries[i]);
    }
    mem_free(entries);
    replica_apply_committed(replica, now_us);
}

void replica_applied(struct replica *replica, const struct replica_applied_entry *results,
                     size_t count, uint64_t now_us)
{
    replica_ticks_applied(replica, results, count, now_us);
    for (size_t i = 0; i < count; i++) {
        ASSERT(results[i].result.index == replica->applied + 1);
        replica->applied++;
        replica->version = results[i].result.present;
        replica->applying_bytes -= results[i].bytes;
        ASSERT(replica->applied < replica->applying || replica->applying_bytes == 0);
        note_cluster_time(replica, results[i].cluster_time_ms, now_us);
        replica_reservations_release(replica);
        if (replica->applied == replica->large_index)
            replica_large_applied(replica, now_us);
        replica_writes_resolve(replica, &results[i]);
    }
    replica->apply_since_us = now_us;
    replica_check_stall(replica, now_us);
    replica_install_continue(replica);
    replica_apply_committed(replica, now_us);
}

void replica_persisted(struct replica *replica, uint64_t persist, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_PERSISTED, .now_us = now_us, .persist = persist};
    ASSERT(persist > replica->persist_done && persist <= replica->persist_issued);
    replica->persist_done = persist;
    replica_note_write(replica, now_us);
    start_write_clock(replica, now_us);
    /* First, because this step may start the installation of a snapshot. */
    replica_step(replica, &event, nullptr, 0);
    replica_check_stall(replica, now_us);
}

/* ---- stalls ---- */

/* Returns true if an outstanding write can count as a stall. On a leader, a full disk does not:
 * the leader continues to serve reads unless another member has space. Neither does an
 * outstanding probe of the disk (see replica_disk_space). */
static bool writes_hang(const struct replica *replica)
{
    bool excused = replica_space(replica) == PEER_SPACE_NONE || replica_only_probes_disk(replica);
    return replica->persist_done < replica->persist_issued &&
           !(excused && raft_state(replica->raft) == RAFT_LEADER);
}

void replica_abstain(struct replica *replica, uint64_t now_us)
{
    replica->abstains_term = raft_term_current(replica->raft);
    replica->abstains_until_us =
        now_us + REPLICA_ABSTAIN_TIMEOUTS * replica->options.raft.election_timeout_us;
}

/* A leader that cannot commit its inherited tail (replica_tail_is_stuck) can serve no requests.
 * It steps down and abstains from the next elections, as in a stall, so that the others can
 * elect a member with a shorter log. */
static bool abstains(struct replica *replica, uint64_t now_us)
{
    const struct raft *raft = replica->raft;
    if (!replica->core_stalled && replica_tail_is_stuck(replica, now_us))
        replica_abstain(replica, now_us);
    if (now_us < replica->abstains_until_us &&
        raft_term_at(raft, raft_commit_index(raft)) > replica->abstains_term)
        replica->abstains_until_us = 0; /* a later leader has settled what becomes of the tail */
    return now_us < replica->abstains_until_us;
}

void replica_set_doubted(struct replica *replica, bool doubted, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_DOUBTED, .now_us = now_us, .ok = doubted};
    if (replica->install == INSTALL_SWITCHING || replica->doubted == doubted)
        return;
    replica->doubted = doubted;
    replica_step(replica, &event, nullptr, 0);
}

/* A stall is a disk write or an apply that is outstanding for longer than an election timeout. A
 * disk that is known to be slow is allowed longer, and so is an apply that is computing: see
 * replica_write_limit_us and replica_apply_overdue_us. */
void replica_check_stall(struct replica *replica, uint64_t now_us)
{
    bool stalled = (writes_hang(replica) && replica_log_hangs(replica, now_us)) ||
                   now_us >= replica_apply_overdue_us(replica);
    struct raft_event event = {.type = RAFT_STALL, .now_us = now_us, .ok = stalled};
    if (replica->install == INSTALL_SWITCHING)
        return;
    if (!replica->stalled)
        replica->stalled_us = now_us;
    replica->stalled = stalled;
    pace_cluster_time(replica, now_us);
    const bool excused = replica_stall_is_excused(replica, now_us);
    event.ok = (stalled && !excused) || abstains(replica, now_us);
    if (event.ok != replica->core_stalled) {
        replica->core_stalled = event.ok;
        replica_step(replica, &event, nullptr, 0);
    }
}

/* Notes by how much a single entry has overfilled the write buffer. Only a bulk delete or a long
 * transaction adds more than the size of an entry to a leader's full buffer. One at a time widens
 * the margin for renewals, which would otherwise wait for its long flush. */
static void note_excess(struct replica *replica, uint64_t bytes)
{
    /* A leased key is held in its own row and in that of its lease. */
    enum {
        ROWS_BYTES = 1024,
        LONG_BYTES = 2 * LIMIT_LONG_ENTRY_BYTES + ROWS_BYTES * LIMIT_LONG_STEPS
    };
    const uint64_t max = replica->options.write_buffer_bytes_max;
    if (bytes <= max)
        replica->bulk_excess = 0;
    else if (replica->bulk_excess == 0 && bytes > replica->write_buffer_bytes + LIMIT_ENTRY_BYTES)
        replica->bulk_excess = min_u64(bytes - max, LIMIT_BULK_MEMORY_BYTES + LONG_BYTES);
}

void replica_write_buffer_size(struct replica *replica, uint64_t bytes, uint64_t now_us)
{
    bool was_full = replica_write_buffer_full(replica);
    note_excess(replica, bytes);
    if (bytes < replica->write_buffer_bytes || !replica_write_buffer_nearly_full(replica))
        replica->write_buffer_since_us = now_us;
    if (bytes < replica->write_buffer_bytes)
        replica->flush_since_us = 0;
    replica->write_buffer_bytes = bytes;
    if (was_full && !replica_write_buffer_full(replica) && replica->install == INSTALL_NONE)
        replica_apply_committed(replica, now_us);
}

void replica_grow_write_buffer(struct replica *replica, uint64_t bytes, uint64_t now_us)
{
    if (bytes <= replica->options.write_buffer_bytes_max)
        return;
    const bool was_full = replica_write_buffer_full(replica);
    replica->options.write_buffer_bytes_max = bytes;
    if (was_full && !replica_write_buffer_full(replica) && replica->install == INSTALL_NONE)
        replica_apply_committed(replica, now_us);
}

/* ---- time ---- */

uint64_t replica_wake_us(const struct replica *replica)
{
    uint64_t wake = replica->install == INSTALL_SWITCHING ? UINT64_MAX : replica->wake_us;
    wake = min_u64(wake, replica_requests_wake_us(replica));
    wake = min_u64(wake, replica_peers_wake_us(replica));
    wake = min_u64(wake, replica_ticks_wake_us(replica));
    wake = min_u64(wake, replica_index_wake_us(replica));
    if (replica->apply_due_us != 0 && replica->install != INSTALL_SWITCHING)
        wake = min_u64(wake, replica->apply_due_us);
    if (!replica->stalled && writes_hang(replica))
        wake = min_u64(wake, replica->persist_since_us + replica_write_limit_us(replica) + 1);
    if (!replica->stalled)
        wake = min_u64(wake, replica_apply_overdue_us(replica));
    if (replica->core_stalled && !replica->stalled && replica->install != INSTALL_SWITCHING)
        wake = min_u64(wake, replica->abstains_until_us);
    if (replica->stalled && !replica->core_stalled && replica->install != INSTALL_SWITCHING)
        wake = min_u64(wake, replica->excused_until_us);
    return wake;
}

void replica_tick(struct replica *replica, uint64_t now_us, uint64_t wall_ms)
{
    struct raft_event event = {.type = RAFT_TICK, .now_us = now_us};
    replica->now_us = now_us;
    replica->wall_ms = wall_ms;
    replica->wall_read_us = now_us;
    replica_check_stall(replica, now_us);
    if (replica->install != INSTALL_SWITCHING) {
        replica_contact_tick(replica, now_us);
        replica_step(replica, &event, nullptr, 0);
        replica_peers_tick(replica, now_us);
    }
    replica_requests_expire(replica, now_us);
}

void replica_iterate(struct replica *replica, uint64_t now_us, uint64_t wall_ms)
{
    replica->now_us = now_us;
    replica->wall_ms = wall_ms;
    replica->wall_read_us = now_us;
    pace_cluster_time(replica, now_us);
    if (replica->apply_due_us != 0 && !replica_is_idle(replica, now_us))
        replica_apply_committed(replica, now_us);
    replica_join_iterate(replica, now_us);
    replica_requests_iterate(replica, now_us);
    replica_ticks_iterate(replica, now_us); /* after the renewals that have arrived */
    replica_index_iterate(replica, now_us);
    replica_hand_over_iterate(replica, now_us);
}

/* Cluster time is the value in the last applied entry plus the monotonic time since this leader was
 * elected. */
bool replica_cluster_time_paused(const struct replica *replica)
{
    const struct state_header *h = &replica->header;
    return h->leases > 0 && (h->detached || h->lacks_users);
}

uint64_t replica_cluster_time_ms(const struct replica *replica, uint64_t now_us)
{
    if (replica_cluster_time_paused(replica))
        return replica->cluster_time_ms;
    now_us = min_u64(now_us, replica->time_stops_us);
    /* replica_apply_busy may have moved the base into the future. */
    uint64_t by_clock =
        replica->cluster_base_ms + (now_us - min_u64(now_us, replica->cluster_base_us)) / 1000;
    return by_clock > replica->cluster_time_ms ? by_clock : replica->cluster_time_ms;
}

/* ---- creation and shutdown ---- */

static int start_core(struct replica *replica, const struct replica_start *s, struct err *err)
{
    struct raft_start start = {
        .now_us = s->now_us,
        .hard = s->hard,
        .runs = s->runs,
        .run_count = s->run_count,
        .last_index = s->last_index,
        .commit = s->applied > s->snapshot.index ? s->applied : s->snapshot.index,
        .configuration_count = s->membership_count,
        .fresh = s->fresh,
        .former_timeout_us = s->former_timeout_us,
    };
    struct raft_configuration *configurations =
        mem_calloc(s->membership_count + 1, sizeof(*configurations));
    start.snapshot.index = s->snapshot.index;
    start.snapshot.term = s->snapshot.term;
    start.snapshot.configuration = s->snapshot.membership.configuration;
    for (uint32_t i = 0; i < s->membership_count; i++)
        configurations[i] = s->memberships[i].configuration;
    start.configurations = configurations;
    replica->options.raft.vote_wait_us =
        (REPLICA_SLOW_TIMEOUTS - 1) * replica->options.raft.election_timeout_us;
    int code = raft_init(replica->raft, &replica->options.raft, &start);
    if (code != 0) {
        code = err_set(err, ERR_CORRUPT,
                       "cannot start: the Raft state in raft.db and its WAL is inconsistent (term "
                       "%llu, last log index "
                       "%llu, applied index %llu)",
                       (unsigned long long)s->hard.term, (unsigned long long)s->last_index,
                       (unsigned long long)s->applied);
    }
    mem_free(configurations);
    if (code != 0)
        return code;
    replica_members_record(replica, &s->snapshot.membership);
    for (uint32_t i = 0; i < s->membership_count; i++)
        replica_members_record(replica, &s->memberships[i]);
    return 0;
}

int replica_new(const struct replica_options *options, const struct replica_io *io,
                const struct replica_start *start, struct replica **out, struct err *err)
{
    struct replica *replica = mem_alloc(sizeof(*replica));
    memset(replica, 0, offsetof(struct replica, known));
    replica->options = *options;
    replica->io = *io;
    replica->raft = mem_alloc(raft_size());
    replica->cluster_id = start->cluster_id;
    replica->now_us = replica->persist_since_us = start->now_us;
    replica->wall_ms = start->wall_ms;
    replica->wall_read_us = start->now_us;
    replica->space = replica->delete_space = UINT64_MAX;
    replica->margins.puts = replica->margins.awaited_puts = REPLICA_DELETE_RESERVE_BYTES;
    replica->applying = replica->applied = replica->checkpointed = start->applied;
    replica->cluster_time_ms = replica->cluster_base_ms = start->cluster_time_ms;
    replica->version = state_version_at(&start->header, start->applied);
    replica_header_changed(replica, &start->header);
    replica->auth = start->auth;
    replica->cluster_base_us = start->now_us;
    replica->time_stops_us = UINT64_MAX;
    log_cache_init(&replica->cache, start->last_index + 1);
    log_marks_init(&replica->marks, start->marks, start->mark_count,
                   options->trailing_bytes / REPLICA_MARKS);
    replica_requests_init(replica);
    int code = start_core(replica, start, err);
    if (code != 0) {
        replica_free(replica);
        return code;
    }
    replica->seen_state = raft_state(replica->raft);
    replica->removed = raft_removed(replica->raft);
    replica_note_members(replica);
    replica->wake_us = start->now_us;
    *out = replica;
    return 0;
}

void replica_shutdown(struct replica *replica)
{
    replica->shutting_down = true;
}

void replica_free(struct replica *replica)
{
    if (!replica)
        return;
    replica_requests_free(replica);
    replica_peers_free(replica);
    replica_keep_read(replica, nullptr, 0);
    log_cache_release(&replica->cache);
    log_marks_release(&replica->marks);
    mem_free(replica->raft);
    mem_free(replica);
}

/* ---- inspection ---- */

const struct raft *replica_raft(const struct replica *replica)
{
    return replica->raft;
}

bool replica_removed(const struct replica *replica)
{
    return raft_removed(replica->raft);
}

bool replica_stalled(const struct replica *replica)
{
    return replica->stalled;
}

const struct membership *replica_membership(const struct replica *replica)
{
    return &replica->membership;
}

raft_index replica_applied_index(const struct replica *replica)
{
    return replica->applied;
}

struct entry *replica_log_entry(const struct replica *replica, raft_index index)
{
    return log_cache_get(&replica->cache, index);
}

uint64_t replica_written(const struct replica *replica)
{
    return replica->marks.bytes;
}

uint64_t replica_log_ahead(const struct replica *replica)
{
    return log_marks_behind(&replica->marks, replica->checkpointed);
}

void replica_stats(const struct replica *replica, struct replica_stats *out)
{
    *out = replica->stats;
    out->pending_writes = replica->pending_writes;
    out->pending_reads = replica->pending_reads;
    out->pending_bytes = replica->pending_bytes;
    out->join_backpressure = replica->join.allowance > 0;
    out->cache_bytes = replica->cache.bytes;
    out->cache_entries = replica->cache.next - replica->cache.first;
}
