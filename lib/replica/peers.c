/*
 * Sending and receiving appends. The core decides which entries a follower should get. This file
 * attaches their payloads, splits the appends into messages called slices, and numbers them.
 * Because they travel over several connections, the receiving side restores their order before
 * the core sees them.
 *
 * A stream is a sequence of appends from one leader to one follower, without a gap or a step
 * back. When the core restarts at another index, to probe after a loss or a refusal, a new
 * stream begins.
 */
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

enum {
    REPLICA_SLICE_ENTRIES = 4096,
    /* Appends may go unanswered for an election timeout divided by this: see ask_for_appends. */
    REPLICA_QUIET_SHARE = 2,
    /* The size limit of an append to a peer that may have no disk space for it. */
    REPLICA_TRY_BYTES = 64 << 10,
    REPLICA_RETRY_US_A_BYTE = 1,      /* the pause after such a peer has refused an append */
    REPLICA_WINDOW_DELAY_US = 100000, /* how long appends may queue on the link */
    /* The first window, in units of the smallest one. Several appends at once would overrun a
     * narrow link. */
    REPLICA_FIRST_WINDOWS = 2,
    REPLICA_WINDOW_SLICES = 4, /* so that one travels while another is stored */
    /* These concern a backlog on a distant link: see sends_backlog. */
    REPLICA_DISTANT_US = 50000,
    REPLICA_BACKLOG_DELAY_US = 1000000,
    REPLICA_BACKLOG_WINDOWS = 2, /* in one append, so that it usually travels alone */
    /* A link has a long queue if so many heartbeats in a row are so late. A single one may have been lost and repeated. */
    REPLICA_LATE_ECHOES = 4,
    REPLICA_LATE_ECHO_US = 300000,
    REPLICA_QUEUES_US = 60000000, /* how long that is remembered */
    /* An echo that is at most so late confirms the distance. If none does for so long, see has_room. */
    REPLICA_PROMPT_ECHO_US = REPLICA_WINDOW_DELAY_US / 2,
    REPLICA_DOUBT_US = 2000000,
};

static void slice_drop(struct replica_peer *p)
{
    for (size_t i = 0; i < p->slice_count; i++)
        entry_unref(p->slice[i]);
    mem_free(p->slice);
    p->slice = nullptr;
    p->slice_count = 0;
}

/* Rates a peer's slot for reuse. 0 means that it is in use. 2 means that the peer is not a
 * member and has nothing outstanding. 1 means that it is not a member but has appends
 * outstanding, which may never complete if the transport has forgotten the peer; such a slot is
 * reused only if there is no other. */
static int dispensable(const struct replica *replica, const struct replica_peer *p)
{
    if (p->held_count > 0 || p->delivering || p->sending > 0 ||
        raft_configuration_find(&replica->membership.configuration, p->id))
        return 0;
    return p->inflight == 0 && p->log_read == 0 && p->outbox_count == 0 ? 2 : 1;
}

struct replica_peer *replica_peer(struct replica *replica, raft_id id, bool make)
{
    struct replica_peer *taken = nullptr;
    int best = 0;
    uint32_t at = replica->peer_count;
    /* Scan without an early exit, which is faster for so few ids (see lib/raft/configuration.c). */
    for (uint32_t i = 0; i < replica->peer_count; i++)
        at = replica->peer_ids[i] == id ? i : at;
    if (at < replica->peer_count)
        return &replica->peers[at];
    if (!make)
        return nullptr;
    for (uint32_t i = 0; i < replica->peer_count && best < 2; i++) {
        struct replica_peer *p = &replica->peers[i];
        if (dispensable(replica, p) > best) {
            best = dispensable(replica, p);
            taken = p;
        }
    }
    if (best < 2 && replica->peer_count < sizeof(replica->peers) / sizeof(replica->peers[0]))
        taken = &replica->peers[replica->peer_count++];
    else if (taken)
        slice_drop(taken);
    else
        return nullptr;
    memset(taken, 0, offsetof(struct replica_peer, outbox));
    taken->id = replica->peer_ids[taken - replica->peers] = id;
    return taken;
}

/* ---- outgoing appends ---- */

/* Ends the current stream, so that the next append begins a new one. A log read in progress is
 * not cancelled. The core requests much the same entries again with every heartbeat, and a slow
 * disk would never finish the read if it were restarted each time. */
static void outbox_clear(struct replica_peer *p)
{
    p->outbox_head = p->outbox_count = 0;
    p->stream = p->check_seq = 0;
    p->stream_inflight = 0;
}

/* Appends sent to the peer during an earlier membership may never complete, so they are no
 * longer counted. */
void replica_peer_added(struct replica *replica, raft_id id)
{
    struct replica_peer *p = replica_peer(replica, id, false);
    if (p) {
        outbox_clear(p);
        p->inflight = 0;
        p->relaying = false;
        p->window = (struct flow_window){};
    }
}

/* Also discards the log read and its result, because those entries may be truncated once this
 * node is no longer the leader. */
static void outbox_forget(struct replica_peer *p)
{
    outbox_clear(p);
    p->log_read = 0;
    slice_drop(p);
}

void replica_outboxes_clear(struct replica *replica)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        outbox_forget(&replica->peers[i]);
    replica->sends_left = false;
}

void replica_outbox_add(struct replica *replica, const struct raft_message *m, uint64_t now_us)
{
    struct replica_peer *p = replica_peer(replica, m->to, true);
    /* No slot is free, which can affect only a member that was just removed. It can do without
     * the append. */
    if (!p)
        return;
    if (p->stream == 0 || m->prev_index != p->outbox_end || p->outbox_count == REPLICA_OUTBOX) {
        outbox_clear(p);
        p->stream = ++replica->next_stream;
        p->seq = 0;
    }
    struct replica_append *a = &p->outbox[(p->outbox_head + p->outbox_count++) % REPLICA_OUTBOX];
    *a = (struct replica_append){
        .term = m->term,
        .prev_index = m->prev_index,
        .prev_term = m->prev_term,
        .left = m->entry_count,
        .commit = m->commit,
        .round = m->round,
        .sent_us = m->sent_us,
    };
    p->outbox_end = m->prev_index + m->entry_count;
    replica_outbox_send(replica, p, now_us);
}

static uint64_t append_bytes_max(const struct replica *replica, const struct replica_peer *p)
{
    uint64_t bytes = replica->options.append_bytes_max;
    return p->space == PEER_SPACE || bytes < REPLICA_TRY_BYTES ? bytes : REPLICA_TRY_BYTES;
}

/* Returns whether the peer is sent a backlog in few and long appends. Short appends on many
 * connections escape TCP's congestion control. On a distant link with a short queue they are lost,
 * and each loss stops the stream for several round trips. Committed entries, for which no client
 * waits, therefore travel there in long appends. A long queue loses nothing, and long appends would
 * only fill it. */
static bool sends_backlog(const struct replica *replica, const struct replica_peer *p,
                          uint64_t now_us)
{
    return flow_window_distance_us(&p->window) > REPLICA_DISTANT_US &&
           now_us >= p->queues_until_us && p->sent_end < raft_commit_index(replica->raft);
}

static struct flow_rules window_rules(const struct replica *replica, const struct replica_peer *p,
                                      uint64_t now_us)
{
    struct flow_rules rules = replica_flow_rules(
        replica, REPLICA_FIRST_WINDOWS,
        sends_backlog(replica, p, now_us) ? REPLICA_BACKLOG_DELAY_US : REPLICA_WINDOW_DELAY_US);
    rules.round_trip_us = MAX(rules.round_trip_us, p->sync_us);
    return rules;
}

/* Returns the most bytes of one append. The window counts entries as they travel, that is, after
 * compression. */
static uint64_t sent_bytes_max(const struct replica *replica, const struct replica_peer *p,
                               uint64_t now_us)
{
    const uint64_t window = flow_window_size(&p->window, window_rules(replica, p, now_us), now_us);
    if (window < UINT64_MAX && sends_backlog(replica, p, now_us))
        return window * REPLICA_BACKLOG_WINDOWS;
    return MAX(window / REPLICA_WINDOW_SLICES, replica->options.window_min_bytes);
}

/* An append of an earlier stream may have been stored while this one waited for the window. */
static void skip_stored(const struct replica *replica, const struct replica_peer *p,
                        struct replica_append *a)
{
    const raft_index stored = MIN(raft_match_index(replica->raft, p->id), a->prev_index + a->left);
    if (stored <= a->prev_index || stored < raft_snapshot_index(replica->raft))
        return;
    a->left -= (uint32_t)(stored - a->prev_index);
    a->prev_index = stored;
    a->prev_term = raft_term_at(replica->raft, stored);
}

static struct entry *entry_for(struct replica *replica, struct replica_peer *p, raft_index index)
{
    struct entry *e = log_cache_get(&replica->cache, index);
    if (!e && p->slice_count > 0 && index >= p->slice[0]->index &&
        index - p->slice[0]->index < p->slice_count)
        e = p->slice[index - p->slice[0]->index];
    return e;
}

/* Sends the next slice of the append at the head of the outbox. Returns false if the entries
 * must first be read from the disk. */
static bool send_slice(struct replica *replica, struct replica_peer *p, uint64_t now_us)
{
    struct replica_append *a = &p->outbox[p->outbox_head];
    struct entry *entries[REPLICA_SLICE_ENTRIES];
    struct peer_message m;
    uint64_t bytes = 0, bytes_max = append_bytes_max(replica, p);
    uint64_t sent = 0, sent_max = sent_bytes_max(replica, p, now_us);
    uint32_t n = 0, configurations = 0; /* deliver() would drop what follows too many of those */
    skip_stored(replica, p, a);
    while (n < a->left && n < REPLICA_SLICE_ENTRIES && configurations < RAFT_CONFIGURATIONS_MAX) {
        struct entry *e = entry_for(replica, p, a->prev_index + n + 1);
        if (!e ||
            (n > 0 && (bytes + e->size > bytes_max || sent + entry_stored_bytes(e) > sent_max)))
            break;
        bytes += e->size;
        sent += entry_stored_bytes(e);
        configurations += e->kind == RAFT_CONFIGURATION;
        entries[n++] = e;
    }
    if (n == 0 && a->left > 0) {
        slice_drop(p);
        p->log_read = ++replica->next_log_read;
        replica->io.log_read(replica->io.self, p->log_read, a->prev_index + 1,
                             a->prev_index + a->left, bytes_max);
        return false;
    }
    memset(&m, 0, sizeof(m));
    m.cluster = replica->cluster_id;
    m.message.type = RAFT_APPEND;
    m.message.from = raft_self(replica->raft);
    m.message.to = p->id;
    m.message.term = a->term;
    m.message.prev_index = a->prev_index;
    m.message.prev_term = a->prev_term;
    m.message.entry_count = n;
    m.message.commit = a->commit;
    m.message.round = a->round;
    m.message.sent_us = a->sent_us;
    m.stream = p->stream;
    m.seq = ++p->seq;
    m.flight = flow_window_begin(&p->window, window_rules(replica, p, now_us), sent, now_us);
    m.entries = entries;
    if (n > 0) {
        a->prev_index += n;
        a->prev_term = entries[n - 1]->term;
        a->left -= n;
    }
    if (a->left == 0) {
        p->outbox_count--;
        p->outbox_head = p->outbox_count > 0 ? (p->outbox_head + 1) % REPLICA_OUTBOX : 0;
    }
    p->sent_end = m.message.prev_index + n;
    p->sent_bytes = bytes;
    p->burst_bytes += bytes;
    replica->copied_long |= bytes > LIMIT_ENTRY_BYTES;
    p->inflight++;
    if (p->stream_inflight++ == 0)
        p->quiet_us = a->sent_us;
    replica->stats.appends_sent++;
    replica->io.send(replica->io.self, &m);
    return true;
}

/* A full disk can last for days, and each heartbeat would send the refused entries again. Committed ones, for which no
 * client waits, are therefore offered in one slice at a time, and at a bounded rate. */
static bool awaits_retry(const struct replica *replica, const struct replica_peer *p)
{
    return p->retry_us > 0 && p->space != PEER_SPACE &&
           p->outbox[p->outbox_head].prev_index < raft_commit_index(replica->raft) &&
           (p->stream_inflight > 0 || replica->now_us < p->retry_us);
}

static void note_refusal(const struct replica *replica, struct replica_peer *p, uint64_t now_us)
{
    uint64_t pause_us = p->sent_bytes * REPLICA_RETRY_US_A_BYTE;
    uint64_t most_us = replica->options.raft.election_timeout_us;
    if (p->space != PEER_SPACE)
        p->retry_us = now_us + (pause_us < most_us ? pause_us : most_us);
}

/* Returns whether the peer's window allows another append. Late echoes show either the window's own
 * queue or a distance that has grown, and only an empty window tells which. A window that is too
 * small for the distance never becomes empty by itself, so appends then travel one at a time until
 * an echo fits again. */
static bool has_room(const struct replica *replica, const struct replica_peer *p, uint64_t now_us)
{
    if (p->doubted_us > 0 && p->window.full_us > p->doubted_us + REPLICA_DOUBT_US)
        return p->window.in_flight == 0;
    return flow_window_is_open(&p->window, window_rules(replica, p, now_us), now_us);
}

void replica_outbox_send(struct replica *replica, struct replica_peer *p, uint64_t now_us)
{
    while (p->outbox_count > 0 && p->inflight < replica->options.message_inflight_max &&
           has_room(replica, p, now_us) && p->log_read == 0) {
        const struct replica_append *a = &p->outbox[p->outbox_head];
        if (a->term != raft_term_current(replica->raft) ||
            raft_state(replica->raft) != RAFT_LEADER) {
            outbox_forget(p);
            return;
        }
        if (p->condition == PEER_LOG_HANGS || awaits_retry(replica, p))
            return; /* the next heartbeat reply continues */
        /* Encoding everything that the network accepts would delay clients by tens of
         * milliseconds. */
        if (p->burst_bytes > replica->options.burst_bytes_max || replica->copied_long) {
            replica->sends_left = true;
            return;
        }
        if (!send_slice(replica, p, now_us))
            return;
    }
    if (p->outbox_count == 0)
        slice_drop(p);
}

bool replica_peer_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                           size_t count, uint64_t now_us)
{
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        struct replica_peer *p = &replica->peers[i];
        if (p->log_read != id)
            continue;
        p->log_read = 0;
        /* The entries were compacted in the meantime, so the core must decide again what to
         * send. */
        if (code != 0 || count == 0) {
            struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = p->id};

            outbox_clear(p);
            replica_step(replica, &event, nullptr, 0);
            return false;
        }
        ASSERT(p->slice_count == 0);
        p->slice = entries;
        p->slice_count = count;
        replica_outbox_send(replica, p, now_us);
        return true;
    }
    return false;
}

/* Accounts for an append that was answered or has failed. Returns false if its stream had
 * already ended, in which case replication has been restarted since. */
static bool append_back(const struct replica *replica, struct replica_peer *p,
                        const struct peer_request_info *asked, bool answered, uint64_t now_us)
{
    flow_window_end(&p->window, window_rules(replica, p, now_us), &asked->flight, answered, now_us);
    p->inflight -= p->inflight > 0;
    if (asked->stream != p->stream)
        return false;
    p->stream_inflight -= p->stream_inflight > 0;
    p->quiet_us = now_us;
    return true;
}

/* An unanswered append may have been lost without any error from the connection, or may just be
 * waiting for the peer's disk. To find out, the leader sends an empty append after the others
 * once they have gone unanswered for a while. If the others have arrived or are still arriving,
 * the reply to the empty append waits with theirs. Otherwise it is refused. */
static void ask_for_appends(struct replica *replica, struct replica_peer *p, uint64_t now_us)
{
    if (p->stream_inflight == 0 || p->check_seq != 0 ||
        p->inflight >= replica->options.message_inflight_max ||
        now_us - p->quiet_us < replica->options.raft.election_timeout_us / REPLICA_QUIET_SHARE ||
        p->sent_end < raft_snapshot_index(replica->raft))
        return;
    struct peer_message m = {.cluster = replica->cluster_id};
    m.message = (struct raft_message){
        .type = RAFT_APPEND,
        .from = raft_self(replica->raft),
        .to = p->id,
        .term = raft_term_current(replica->raft),
        .prev_index = p->sent_end,
        .prev_term = raft_term_at(replica->raft, p->sent_end),
        .sent_us = now_us,
    };
    m.stream = p->stream;
    m.seq = p->check_seq = ++p->seq;
    p->inflight++;
    p->stream_inflight++;
    replica->io.send(replica->io.self, &m);
}

static void time_heartbeat(struct replica_peer *p, uint64_t took_us, uint64_t now_us)
{
    flow_window_echo(&p->window, took_us);
    const uint64_t distance_us = flow_window_distance_us(&p->window);
    const bool is_late = distance_us > 0 && took_us > distance_us + REPLICA_LATE_ECHO_US;
    p->late_echoes = is_late ? p->late_echoes + 1 : 0;
    if (p->late_echoes >= REPLICA_LATE_ECHOES)
        p->queues_until_us = now_us + REPLICA_QUEUES_US;
    if (took_us <= distance_us + REPLICA_PROMPT_ECHO_US)
        p->doubted_us = 0;
    else if (p->doubted_us == 0)
        p->doubted_us = now_us;
}

/* Updates the estimate of the peer's sync time from an acknowledged append. An append with none
 * ahead of it is held for one sync. It takes two slow ones in a row to raise the estimate. */
static void time_append(struct replica *replica, struct replica_peer *p,
                        const struct flow_flight *f, raft_index match, uint64_t now_us)
{
    if (f->ahead == 0) {
        p->sync_us = p->last_sync_us;
        p->last_sync_us = f->held_us;
    }
    p->sync_us = MIN(p->sync_us, f->held_us);
    if (match > raft_commit_index(replica->raft))
        replica->admission.peer = (struct replica_quick_peer){
            flow_window_distance_us(&p->window), p->sync_us,
            flow_window_size(&p->window, window_rules(replica, p, now_us), now_us)};
}

/* Reports to the core that the unaccepted rest of the appends has failed. A peer that is short of
 * space accepts only a part of an append. If no later append reveals the gap, the rest counts as
 * failed once all are answered. The core would otherwise wait an election timeout for it. `match`
 * is from the last reply, which others may have overtaken. */
static void fail_rest(struct replica *replica, struct replica_peer *p, raft_index match,
                      uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = p->id};
    if (p->stream_inflight > 0 || p->outbox_count > 0 ||
        MAX(match, raft_match_index(replica->raft, p->id)) >= p->sent_end)
        return;
    outbox_clear(p);
    replica_step(replica, &event, nullptr, 0);
}

void replica_peer_reply(struct replica *replica, const struct peer_request_info *asked,
                        const struct raft_message *reply, uint64_t now_us)
{
    struct raft_message m = *reply; /* copied, because sending may invalidate `reply` */
    struct raft_event event = {.type = RAFT_MESSAGE, .now_us = now_us, .message = &m};
    struct replica_peer *p = replica_peer(replica, asked->to, false);
    m.request_term = asked->term;
    m.round = asked->round;
    m.sent_us = asked->sent_us;
    if (p && asked->type == RAFT_HEARTBEAT && asked->sent_us <= now_us)
        time_heartbeat(p, now_us - asked->sent_us, now_us);
    if (p && asked->type == RAFT_APPEND && append_back(replica, p, asked, true, now_us) &&
        asked->seq == p->check_seq) {
        p->check_seq = 0;
        if (!m.accepted)
            outbox_clear(p);
    }
    if (p && asked->type == RAFT_APPEND && m.accepted)
        p->retry_us = 0;
    if (p && asked->flight.bytes > 0 && m.accepted)
        time_append(replica, p, &asked->flight, m.match_index, now_us);
    if (p && asked->type == RAFT_HEARTBEAT && raft_state(replica->raft) == RAFT_LEADER)
        ask_for_appends(replica, p, now_us);
    /* Appends of an earlier stream do not count as in flight, because the peer may hold them
     * until the next stream begins. */
    m.append_in_flight = p && (p->stream_inflight > 0 || p->outbox_count > 0);
    if (p && asked->type == RAFT_RELAY)
        p->relaying = false;
    if (replica->install == INSTALL_SWITCHING)
        return;
    replica_step(replica, &event, nullptr, 0);
    if (p && asked->type == RAFT_APPEND && m.accepted && asked->stream == p->stream)
        fail_rest(replica, p, m.match_index, now_us);
    if (p)
        replica_outbox_send(replica, p, now_us);
}

void replica_peer_failed(struct replica *replica, const struct peer_request_info *asked,
                         uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = asked->to};
    struct replica_peer *p = replica_peer(replica, asked->to, false);
    if (p && asked->type == RAFT_RELAY)
        p->relaying = false;
    /* A peer whose slot was reused has no stream, so the failure of an append to it is ignored. That of a heartbeat does not
     * restart appends in flight, which may have crowded it out, and which fail by themselves if the peer is gone. */
    bool is_news = asked->type != RAFT_APPEND && !(p && p->stream_inflight > 0);
    if (p && asked->type == RAFT_APPEND) {
        is_news = append_back(replica, p, asked, false, now_us);
        if (is_news) {
            outbox_clear(p); /* the peer would only hold the later appends of this stream */
            note_refusal(replica, p, now_us);
        }
    }
    if (replica->install == INSTALL_SWITCHING)
        return;
    if (is_news)
        replica_step(replica, &event, nullptr, 0);
    if (p)
        replica_outbox_send(replica, p, now_us);
}

/* ---- incoming appends ---- */

/* Steps the core with a message. For an append, the core is also given the terms of the entries
 * and the configurations among them. If those exceed their limits, the remaining entries are
 * dropped, and the core acknowledges a shorter append. */
static void deliver(struct replica *replica, struct peer_message *m, uint64_t context,
                    uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_MESSAGE, .now_us = now_us, .message = &m->message};
    struct raft_run runs[REPLICA_RUNS];
    struct raft_configuration configurations[RAFT_CONFIGURATIONS_MAX];
    uint32_t run_count = 0, configuration_count = 0, n = 0;
    uint32_t runs_max =
        replica->options.append_runs_max ? replica->options.append_runs_max : REPLICA_RUNS;
    uint32_t configurations_max = replica->options.raft.configurations_max
                                      ? replica->options.raft.configurations_max
                                      : RAFT_CONFIGURATIONS_MAX;
    for (; raft_message_has_entries(m->message.type) && n < m->message.entry_count; n++) {
        const struct entry *e = m->entries[n];
        if (run_count == 0 || runs[run_count - 1].term != e->term) {
            if (run_count == runs_max)
                break;
            runs[run_count++] = (struct raft_run){.first = e->index, .term = e->term};
        }
        if (e->kind == RAFT_CONFIGURATION) {
            struct membership membership;
            if (configuration_count == configurations_max ||
                membership_decode(slice_of(e->data, e->size), e->index, &membership, nullptr) != 0)
                break;
            configurations[configuration_count++] = membership.configuration;
        }
    }
    if (raft_message_has_entries(m->message.type)) {
        if (n < m->message.entry_count)
            MARK(APPEND_CUT);
        for (uint32_t k = n; k < m->message.entry_count; k++)
            entry_unref(m->entries[k]);
        m->message.entry_count = n;
    }
    m->message.context = context;
    m->message.runs = runs;
    m->message.run_count = run_count;
    m->message.configurations = configurations;
    m->message.configuration_count = configuration_count;
    replica_step(replica, &event, m->entries, n);
    peer_message_release(m);
    if (replica->commit_conflict)
        replica_mark_diverged(replica, now_us);
}

/* Delivers the held appends that continue the stream. With `all`, delivers the others too, in
 * order and despite any gaps. */
static void release_held(struct replica *replica, struct replica_peer *p, bool all, uint64_t now_us)
{
    while (p->held_count > 0) {
        struct replica_held *lowest = nullptr;
        for (uint32_t i = 0; i < REPLICA_HELD; i++)
            if (p->held_used[i] && (!lowest || p->held[i].message.seq < lowest->message.seq))
                lowest = &p->held[i];
        ASSERT(lowest);
        if (!all && lowest->message.seq > p->in_next)
            return;
        struct peer_message m = lowest->message;
        p->held_used[lowest - p->held] = false;
        p->held_count--;
        replica->held_count--;
        ASSERT(p->held_count <= replica->held_count &&
               replica->held_count <= replica->peer_count * REPLICA_HELD);
        if (m.seq >= p->in_next)
            p->in_next = m.seq + 1;
        deliver(replica, &m, lowest->context, now_us);
    }
}

static void deliver_held(struct replica *replica, struct replica_peer *p, uint64_t now_us)
{
    p->delivering = true;
    release_held(replica, p, true, now_us);
    p->delivering = false;
}

void replica_held_deliver(struct replica *replica, uint64_t now_us)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        deliver_held(replica, &replica->peers[i], now_us);
}

static void hold(struct replica *replica, struct replica_peer *p, const struct peer_message *m,
                 uint64_t context, uint64_t now_us)
{
    for (uint32_t i = 0; i < REPLICA_HELD; i++) {
        if (!p->held_used[i]) {
            p->held[i] = (struct replica_held){.message = *m, .context = context};
            p->held_used[i] = true;
            if (p->held_count++ == 0)
                p->held_until_us = now_us + replica->options.raft.heartbeat_interval_us;
            replica->held_count++;
            replica->stats.appends_held++;
            return;
        }
    }
    ASSERT(p->held_count == REPLICA_HELD); /* the caller has checked for a free slot */
}

/* A node that has restarted joins its leader's stream in the middle. The earlier appends will never
 * arrive, and need not if the log already holds the entry that precedes this one. */
static bool must_wait(const struct replica *replica, const struct replica_peer *p,
                      const struct peer_message *m)
{
    const struct raft_message *a = &m->message;
    bool resumes = p->in_next == 1 && raft_term_at(replica->raft, a->prev_index) == a->prev_term;
    return m->seq > p->in_next && !resumes;
}

static void append_in(struct replica *replica, struct peer_message *m, uint64_t context,
                      uint64_t now_us)
{
    struct replica_peer *p = replica_peer(replica, m->message.from, true);
    raft_term term = m->message.term;
    if (!p) {
        deliver(replica, m, context, now_us);
        return;
    }
    if (term > p->in_term || (term == p->in_term && m->stream > p->in_stream)) {
        deliver_held(replica, p, now_us);
        p->in_term = term;
        p->in_stream = m->stream;
        p->in_next = 1;
    }
    if (term == p->in_term && m->stream == p->in_stream && must_wait(replica, p, m)) {
        if (p->held_count == REPLICA_HELD) {
            deliver_held(replica, p, now_us);
        } else {
            hold(replica, p, m, context, now_us);
            return;
        }
    }
    if (term == p->in_term && m->stream == p->in_stream && m->seq >= p->in_next)
        p->in_next = m->seq + 1;
    p->delivering = true;
    deliver(replica, m, context, now_us);
    release_held(replica, p, false, now_us);
    p->delivering = false;
    p->held_until_us = now_us + replica->options.raft.heartbeat_interval_us;
}

/* Returns true if `id` is a member of neither the committed nor the latest configuration. */
static bool is_stranger(const struct replica *replica, raft_id id)
{
    const struct raft_configuration *committed = raft_configuration_committed(replica->raft);
    return committed->index > 0 && !raft_configuration_find(committed, id) &&
           !raft_configuration_find(&replica->membership.configuration, id);
}

/*
 * Decides whether a non-member's request may be refused. §4.1 has servers answer nodes outside
 * their latest configuration, because that configuration may be out of date. There are two
 * exceptions here:
 * - A leader that has committed its no-op knows that its configuration is current.
 * - A node that would refuse a pre-vote anyway, because it has a leader or was itself removed,
 *   reports its committed configuration instead. Otherwise a member that missed its removal
 *   would ask forever if the leader is not among the nodes that it asks.
 *
 * The sender ignores the report if it knows a later configuration (raft_membership_removal_reported).
 */
static bool may_refuse(const struct replica *replica, enum raft_message_type type)
{
    return raft_leader_ready(replica->raft) ||
           (type == RAFT_PRE_VOTE &&
            (raft_leader(replica->raft) != 0 || raft_removed(replica->raft)));
}

/* Detects that our disk was rolled back. A heartbeat's commit index never exceeds what we have
 * acknowledged, so one beyond the end of our log proves that we lost entries. A leader that did
 * not notice our absence and has nothing to send would never find out. The first such heartbeat
 * is therefore refused, which makes the leader probe our log with an append. */
static bool was_set_back(struct replica *replica, const struct raft_message *m)
{
    bool beyond = m->type == RAFT_HEARTBEAT && m->term >= raft_term_current(replica->raft) &&
                  m->commit > raft_last_index(replica->raft);
    bool is_news = beyond && !replica->commit_beyond_log;
    if (m->type == RAFT_HEARTBEAT)
        replica->commit_beyond_log = beyond;
    return is_news;
}

int replica_peer_request(struct replica *replica, struct peer_message *m, uint64_t context,
                         uint64_t now_us, raft_index *configuration_index)
{
    enum raft_message_type type = m->message.type;
    bool from_leader = type == RAFT_APPEND || type == RAFT_HEARTBEAT || type == RAFT_TIMEOUT_NOW;
    /* The core would not reply to these. */
    if (!raft_message_is_request(type) || m->message.to != raft_self(replica->raft) ||
        m->message.from == raft_self(replica->raft))
        return ERR_BAD_REQUEST;
    if (replica->install == INSTALL_SWITCHING ||
        (replica->install == INSTALL_DRAINING && raft_message_has_entries(type)) ||
        was_set_back(replica, &m->message))
        return ERR_AGAIN;
    if (!from_leader && is_stranger(replica, m->message.from) && may_refuse(replica, type)) {
        *configuration_index = raft_configuration_committed(replica->raft)->index;
        return ERR_FORBIDDEN;
    }
    /* Every accepted append, even a retransmitted one, would wait in memory for the hung disk. */
    if (raft_message_has_entries(type) && m->message.entry_count > 0 &&
        replica_log_hangs(replica, now_us)) {
        MARK(LOG_HANGS);
        return ERR_AGAIN;
    }
    if (raft_message_has_entries(type) && !replica_space_trim_append(replica, m))
        return ERR_AGAIN;
    if (type == RAFT_APPEND && m->stream > 0) {
        append_in(replica, m, context, now_us);
    } else if (type == RAFT_HEARTBEAT) {
        struct peer_message heartbeat = *m; /* carries no entries, so it can be copied */
        deliver(replica, m, context, now_us);
        replica_digest_heard(replica, &heartbeat, now_us);
    } else {
        deliver(replica, m, context, now_us);
    }
    return 0;
}

/* ---- time ---- */

/* An out-of-order append waits for its predecessors for as long as data is arriving, because
 * small appends overtake large ones on a slow link. If nothing has arrived for a heartbeat
 * interval, the missing append was lost or was sent before this node started. The held appends
 * are then delivered, and the core refuses them. */
uint64_t replica_peers_wake_us(const struct replica *replica)
{
    uint64_t wake = replica->sends_left ? 0 : UINT64_MAX;
    for (uint32_t i = 0; replica->held_count > 0 && i < replica->peer_count; i++) {
        const struct replica_peer *p = &replica->peers[i];
        if (p->held_count > 0 && p->held_until_us < wake)
            wake = p->held_until_us;
    }
    return wake;
}

/* The byte count is reset after sending rather than before. Otherwise one loop iteration could
 * send two bursts. */
static void end_bursts(struct replica *replica, uint64_t now_us)
{
    const bool rests = replica->copied_long;
    replica->sends_left = false;
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        replica_outbox_send(replica, &replica->peers[i], now_us);
        replica->peers[i].burst_bytes = 0;
    }
    replica->copied_long &= !rests;
}

void replica_peers_tick(struct replica *replica, uint64_t now_us)
{
    end_bursts(replica, now_us);
    for (uint32_t i = 0; replica->held_count > 0 && i < replica->peer_count; i++) {
        struct replica_peer *p = &replica->peers[i];
        if (p->held_count == 0 || now_us < p->held_until_us)
            continue;
        if (replica_append_is_arriving(replica, now_us))
            p->held_until_us = now_us + replica->options.raft.heartbeat_interval_us;
        else
            deliver_held(replica, p, now_us);
    }
}

void replica_peers_free(struct replica *replica)
{
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        struct replica_peer *p = &replica->peers[i];
        outbox_forget(p);
        for (uint32_t k = 0; p->held_count > 0 && k < REPLICA_HELD; k++)
            if (p->held_used[k])
                peer_message_release(&p->held[k].message);
    }
}
