/*
 * Events into the core, updates out of it: what goes to the disk, what is handed to the state
 * machine, what is told to whom.
 */
#include "lib/replica/replica.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

enum { REPLICA_APPLY_BATCH = 1024 }; /* entries handed to the state machine in one call */

/* ---- an update, carried out ---- */

static struct entry *entry_made(struct replica *c, const struct raft_made_entry *made,
                                raft_term term)
{
    struct entry *e;
    if (made->kind == RAFT_CONFIGURATION) {
        struct membership m;
        struct buf b;
        replica_membership_of(c, made->configuration, &m);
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

/* A leader that learns of a later time only now (its log reached farther than what was applied, or
 * a snapshot did) goes on from there: else its own time would stand still until it caught up. */
static void note_cluster_time(struct replica *c, uint64_t time_ms, uint64_t now_us)
{
    if (time_ms > replica_cluster_time_ms(c, now_us)) {
        c->cluster_base_ms = time_ms;
        c->cluster_base_us = now_us;
    }
    if (time_ms > c->cluster_time_ms)
        c->cluster_time_ms = time_ms;
}

static void note_entry_time(struct replica *c, const struct entry *e, uint64_t now_us)
{
    struct command command;
    if (e->kind == RAFT_NORMAL && command_decode(slice_of(e->data, e->size), &command, NULL) == 0)
        note_cluster_time(c, command.cluster_time_ms, now_us);
}

/* The write for the disk; its entries enter the cache first, so that appends of the same update
 * find them there. */
static void take_write(struct replica *c, const struct raft_update *u, struct entry **attached,
                       size_t attached_count, uint64_t now_us)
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
        log_cache_truncate(&c->cache, u->truncate_from);
        log_marks_truncate(&c->marks, u->truncate_from);
    }
    if (u->write_first > 0) {
        w->entry_count = (size_t)(u->write_last - u->write_first + 1);
        w->entries = mem_alloc(w->entry_count * sizeof(struct entry *));
    }
    for (size_t k = 0; k < w->entry_count; k++) {
        raft_index index = u->write_first + k;
        if (made < u->made_count && u->made[made].index == index) {
            w->entries[k] = entry_made(c, &u->made[made++], raft_term_at(c->raft, index));
        } else {
            ASSERT(attached_first > 0 && index >= attached_first &&
                   index - attached_first < attached_count);
            w->entries[k] = entry_ref(attached[index - attached_first]);
            note_entry_time(c, w->entries[k], now_us);
        }
        log_marks_add(&c->marks, index, w->entries[k]->size);
        log_cache_append(&c->cache, w->entries[k]);
    }
    if (c->persist_issued == c->persist_done)
        c->persist_since_us = now_us;
    ASSERT(u->persist > c->persist_issued);
    c->persist_issued = u->persist;
    c->io.persist(c->io.self, w);
}

static void hand_out_message(struct replica *c, const struct raft_message *m)
{
    struct peer_message out;
    if (!raft_message_is_request(m->type) && m->type != RAFT_SEND_SNAPSHOT) {
        c->io.reply(c->io.self, m->context, m);
    } else if (m->type == RAFT_APPEND) {
        replica_append_out(c, m);
    } else if (m->type == RAFT_SEND_SNAPSHOT) {
        replica_snapshot_sending(c, m->to, m->snapshot_index); /* a copy may reach no farther */
        c->io.snapshot_send(c->io.self, m->to, m->snapshot_index);
    } else {
        memset(&out, 0, sizeof(out));
        out.cluster = c->cluster_id;
        out.message = *m;
        if (m->type == RAFT_HEARTBEAT) {
            out.digest = c->verdict;
            out.kept = replica_log_kept(c);
        }
        c->transfer_told |= m->type == RAFT_TIMEOUT_NOW;
        c->io.send(c->io.self, &out);
    }
}

static void note_state(struct replica *c, uint64_t now_us)
{
    enum raft_state state = raft_state(c->raft);
    if (state == c->seen_state)
        return;
    if (state == RAFT_CANDIDATE || (state == RAFT_LEADER && c->seen_state != RAFT_CANDIDATE))
        c->figures.elections++;
    if (state == RAFT_LEADER) {
        c->figures.leader_changes++;
        c->cluster_base_ms = c->cluster_time_ms;
        c->cluster_base_us = now_us;
        c->expiring = 0;
        c->answered_footprint = c->commit_waits_us = 0;
        for (uint32_t i = 0; i < c->peer_count; i++) /* it may be long since they last replied */
            c->peers[i].condition = PEER_SOUND;
        c->transfer_told = false; /* who is told may campaign as long as this term lasts */
    }
    if (c->seen_state == RAFT_LEADER)
        replica_outboxes_clear(c);
    c->seen_state = state;
}

int replica_step(struct replica *c, struct raft_event *event, struct entry **attached,
                 size_t attached_count)
{
    struct raft_update u;
    bool was_removed = c->removed;
    int code = raft_step(c->raft, event, &u);
    bool removed_changed = (c->removed = raft_removed(c->raft)) != was_removed;
    if (c->io.stepped)
        c->io.stepped(c->io.self, event, &u, code);
    c->wake_us = u.wake_us;
    c->contradicted |= u.contradicted;
    if (u.proposed_first > 0)
        for (size_t i = 0; i < attached_count; i++)
            entry_place(attached[i], u.proposed_first + i, u.proposed_term);
    if (u.state_changed)
        note_state(c, event->now_us);
    if (u.configuration_changed)
        replica_members_written(c, &u, attached, attached_count);
    if (u.persist > 0)
        take_write(c, &u, attached, attached_count, event->now_us);
    ASSERT(c->cache.next == raft_last_index(c->raft) + 1);
    if (c->seen_state == RAFT_LEADER)
        replica_note_commit(c, event->now_us);
    if (u.configuration_changed) { /* before anything is sent to a new member */
        replica_note_members(c);
        c->io.membership(c->io.self, &c->membership);
    }
    for (uint32_t i = 0; i < u.message_count; i++)
        hand_out_message(c, &u.messages[i]);
    for (uint32_t i = 0; i < u.read_count; i++)
        replica_read_result(c, &u.reads[i], event->now_us);
    if (u.state_changed)
        c->later_us = event->now_us; /* another leader, perhaps: what it refused is asked again */
    if (u.state_changed || removed_changed)
        c->io.state_changed(c->io.self);
    replica_install_continue(c);
    replica_hand_out(c, event->now_us);
    return code;
}

/* ---- to the state machine ---- */

/* What our own disk and the state machine have still to take is little: all of it in the cache, and
 * in writes under way, which one transaction can finish. Otherwise clients wait for them, too. */
static bool keeps_up(const struct replica *c)
{
    return c->cache.first <= c->handed + 1 &&
           !log_cache_over(&c->cache, c->options.cache_bytes_max) &&
           c->persist_issued - c->persist_done <= RAFT_WRITES_MAX;
}

/* What is not in kv.db yet takes all the memory that it may. Who admits writes does not get here by
 * them (replica_route_write): this is for members that hear of entries, or replay them, faster than
 * their disk takes them. */
static bool overlay_full(const struct replica *c)
{
    return c->overlay_bytes > c->options.overlay_bytes_max;
}

/* Of the log's tail there must be in memory what is not durable. What waits for the state machine
 * can be read again from raft.db; a leader keeps it all the same while it is only a moment behind,
 * since reading costs its disk more than one write of large values saves. It never keeps more for
 * that purpose than its waiting clients could hold. */
static void trim_cache(struct replica *c, raft_index durable)
{
    bool waits = c->handed < durable && c->seen_state == RAFT_LEADER && !overlay_full(c);
    log_cache_trim(&c->cache, (waits ? c->handed : durable) + 1, c->options.cache_bytes_max);
    if (waits)
        log_cache_trim(&c->cache, durable + 1, c->options.cache_bytes_max + c->pending_bytes);
}

/* Entries go to the state machine only up to min(commit index, own durable index), on every
 * node. */
void replica_hand_out(struct replica *c, uint64_t now_us)
{
    raft_index durable = raft_durable_index(c->raft);
    raft_index commit = raft_commit_index(c->raft);
    raft_index limit = commit < durable ? commit : durable;
    struct entry *batch[REPLICA_APPLY_BATCH];
    if (limit > c->applied + REPLICA_AHEAD_ENTRIES)
        limit = c->applied + REPLICA_AHEAD_ENTRIES;
    while (c->handed < limit && c->install == INSTALL_NONE && !overlay_full(c) &&
           c->handed_bytes < c->options.apply_ahead_bytes) {
        size_t n = 0;
        while (n < REPLICA_APPLY_BATCH && c->handed + n < limit &&
               c->handed_bytes < c->options.apply_ahead_bytes) {
            struct entry *e = log_cache_get(&c->cache, c->handed + n + 1);
            if (!e)
                break;
            batch[n++] = entry_ref(e);
            c->handed_bytes += command_weight(e);
        }
        if (n == 0) {
            if (c->apply_read == 0) {
                c->apply_read = ++c->next_log_read;
                c->io.log_read(c->io.self, c->apply_read, c->handed + 1, limit,
                               c->options.append_bytes_max);
            }
            break;
        }
        if (c->handed == c->applied)
            c->apply_since_us = now_us;
        c->handed += n;
        c->io.apply(c->io.self, batch, n);
    }
    replica_reads_ready(c, now_us);
    trim_cache(c, durable);
    replica_writes_committed(c, keeps_up(c) ? commit : c->handed);
}

void replica_log_read(struct replica *c, uint64_t id, int code, struct entry **entries,
                      size_t count, uint64_t now_us)
{
    if (id != c->apply_read) {
        if (!replica_peer_log_read(c, id, code, entries, count, now_us)) {
            for (size_t i = 0; i < count; i++)
                entry_unref(entries[i]);
            mem_free(entries);
        }
        return;
    }
    c->apply_read = 0;
    if (code == 0 && c->install == INSTALL_NONE && count > 0 &&
        entries[0]->index == c->handed + 1) {
        for (size_t i = 0; i < count; i++) {
            c->handed_bytes += command_weight(entries[i]);
            note_entry_time(c, entries[i], now_us);
        }
        if (c->handed == c->applied)
            c->apply_since_us = now_us;
        c->handed += count;
        c->io.apply(c->io.self, entries, count); /* takes the references */
    } else {
        for (size_t i = 0; i < count; i++)
            entry_unref(entries[i]);
    }
    mem_free(entries);
    replica_hand_out(c, now_us);
}

void replica_applied(struct replica *c, const struct replica_applied_entry *results, size_t count,
                     uint64_t now_us)
{
    for (size_t i = 0; i < count; i++) {
        ASSERT(results[i].result.index == c->applied + 1);
        c->applied++;
        c->handed_bytes -= results[i].bytes;
        note_cluster_time(c, results[i].cluster_time_ms, now_us);
        replica_resolve(c, &results[i]);
    }
    c->apply_since_us = now_us;
    replica_check_stall(c, now_us);
    replica_install_continue(c);
    replica_hand_out(c, now_us);
}

void replica_persisted(struct replica *c, uint64_t persist, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_PERSISTED, .now_us = now_us, .persist = persist};
    ASSERT(persist > c->persist_done && persist <= c->persist_issued);
    c->persist_done = persist;
    c->persist_since_us = now_us;
    replica_step(c, &event, NULL, 0); /* first: with it an installation may begin */
    replica_check_stall(c, now_us);
}

/* ---- stalls ---- */

/* A full disk is not a hung one: a leader goes on for those who read, unless another member has
 * room. */
static bool writes_hang(const struct replica *c)
{
    return c->persist_done < c->persist_issued &&
           !(replica_room(c) == PEER_ROOM_NONE && raft_state(c->raft) == RAFT_LEADER);
}

/* A write that is outstanding longer than an election timeout, on the disk or on the state machine,
 * is a stall. */
void replica_check_stall(struct replica *c, uint64_t now_us)
{
    uint64_t limit_us = c->options.raft.election_timeout_us;
    bool stalled = (writes_hang(c) && now_us > c->persist_since_us + limit_us) ||
                   (c->applied < c->handed && now_us > c->apply_since_us + limit_us);
    struct raft_event event = {.type = RAFT_STALL, .now_us = now_us, .ok = stalled};
    if (stalled != c->stalled && c->install != INSTALL_SWITCHING) {
        c->stalled = stalled;
        replica_step(c, &event, NULL, 0);
    }
}

void replica_overlay(struct replica *c, uint64_t bytes, uint64_t now_us)
{
    bool was_full = overlay_full(c);
    if (bytes < c->overlay_bytes || !replica_overlay_nearly_full(c))
        c->overlay_since_us = now_us;
    c->overlay_bytes = bytes;
    if (was_full && !overlay_full(c) && c->install == INSTALL_NONE)
        replica_hand_out(c, now_us);
}

/* ---- time ---- */

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t replica_wake_us(const struct replica *c)
{
    uint64_t limit_us = c->options.raft.election_timeout_us + 1;
    uint64_t wake = c->install == INSTALL_SWITCHING ? UINT64_MAX : c->wake_us;
    wake = min_u64(wake, replica_requests_wake_us(c));
    wake = min_u64(wake, replica_peers_wake_us(c));
    if (!c->stalled && writes_hang(c))
        wake = min_u64(wake, c->persist_since_us + limit_us);
    if (!c->stalled && c->applied < c->handed)
        wake = min_u64(wake, c->apply_since_us + limit_us);
    return wake;
}

void replica_tick(struct replica *c, uint64_t now_us, uint64_t wall_ms)
{
    struct raft_event event = {.type = RAFT_TICK, .now_us = now_us};
    c->now_us = now_us;
    c->wall_ms = wall_ms;
    replica_check_stall(c, now_us);
    if (c->install != INSTALL_SWITCHING) {
        replica_step(c, &event, NULL, 0);
        replica_peers_tick(c, now_us);
    }
    replica_requests_expire(c, now_us);
}

void replica_turn(struct replica *c, uint64_t now_us, uint64_t wall_ms)
{
    c->now_us = now_us;
    c->wall_ms = wall_ms;
    replica_requests_turn(c, now_us);
}

/* The value in the last entry plus the monotonic time since this leader was elected. */
uint64_t replica_cluster_time_ms(const struct replica *c, uint64_t now_us)
{
    uint64_t by_clock = c->cluster_base_ms + (now_us - c->cluster_base_us) / 1000;
    return by_clock > c->cluster_time_ms ? by_clock : c->cluster_time_ms;
}

/* ---- life ---- */

static int start_core(struct replica *c, const struct replica_start *s, struct err *err)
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
    };
    struct raft_configuration *configurations =
        mem_calloc(s->membership_count + 1, sizeof(*configurations));
    start.snapshot.index = s->snapshot.index;
    start.snapshot.term = s->snapshot.term;
    start.snapshot.configuration = s->snapshot.membership.configuration;
    for (uint32_t i = 0; i < s->membership_count; i++)
        configurations[i] = s->memberships[i].configuration;
    start.configurations = configurations;
    int code = raft_init(c->raft, &c->options.raft, &start);
    if (code != 0) {
        err_set(err, code,
                "what is on disk is not a state that this node can start from (term %llu, "
                "log to %llu, applied %llu)",
                (unsigned long long)s->hard.term, (unsigned long long)s->last_index,
                (unsigned long long)s->applied);
    }
    mem_free(configurations);
    if (code != 0)
        return code;
    replica_members_know(c, &s->snapshot.membership);
    for (uint32_t i = 0; i < s->membership_count; i++)
        replica_members_know(c, &s->memberships[i]);
    return 0;
}

int replica_new(const struct replica_options *options, const struct replica_io *io,
                const struct replica_start *start, struct replica **out, struct err *err)
{
    struct replica *c = mem_alloc(sizeof(*c));
    memset(c, 0, offsetof(struct replica, known));
    c->options = *options;
    c->io = *io;
    c->raft = mem_alloc(raft_size());
    c->cluster_id = start->cluster_id;
    c->now_us = c->persist_since_us = start->now_us;
    c->wall_ms = start->wall_ms;
    c->room = c->delete_room = UINT64_MAX;
    c->handed = c->applied = c->checkpointed = start->applied;
    c->cluster_time_ms = c->cluster_base_ms = start->cluster_time_ms;
    c->cluster_base_us = start->now_us;
    log_cache_init(&c->cache, start->last_index + 1);
    log_marks_init(&c->marks, start->marks, start->mark_count,
                   options->trailing_bytes / REPLICA_MARKS);
    replica_requests_init(c);
    int code = start_core(c, start, err);
    if (code != 0) {
        replica_free(c);
        return code;
    }
    c->seen_state = raft_state(c->raft);
    c->removed = raft_removed(c->raft);
    replica_note_members(c);
    c->wake_us = start->now_us;
    *out = c;
    return 0;
}

void replica_shutdown(struct replica *c)
{
    c->shutting_down = true;
}

void replica_free(struct replica *c)
{
    if (!c)
        return;
    replica_requests_free(c);
    replica_peers_free(c);
    log_cache_release(&c->cache);
    log_marks_release(&c->marks);
    mem_free(c->raft);
    mem_free(c);
}

/* ---- looking at it ---- */

const struct raft *replica_raft(const struct replica *c)
{
    return c->raft;
}

bool replica_removed(const struct replica *c)
{
    return raft_removed(c->raft);
}

bool replica_stalled(const struct replica *c)
{
    return c->stalled;
}

const struct membership *replica_membership(const struct replica *c)
{
    return &c->membership;
}

raft_index replica_applied_index(const struct replica *c)
{
    return c->applied;
}

const struct entry *replica_log_entry(const struct replica *c, raft_index index)
{
    return log_cache_get(&c->cache, index);
}

uint64_t replica_written(const struct replica *c)
{
    return c->marks.bytes;
}

uint64_t replica_log_ahead(const struct replica *c)
{
    return log_marks_behind(&c->marks, c->checkpointed);
}

void replica_figures(const struct replica *c, struct replica_figures *out)
{
    *out = c->figures;
    out->pending_writes = c->pending_writes;
    out->pending_reads = c->pending_reads;
    out->pending_bytes = c->pending_bytes;
    out->cache_bytes = c->cache.bytes;
    out->cache_entries = c->cache.next - c->cache.first;
}
