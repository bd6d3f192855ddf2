/*
 * Appends on the wire. The core decides which entries a follower is to get; here they are given
 * their payloads, cut into slices, numbered, and on the other side put back into order before the
 * core sees them, since they travel over several connections.
 *
 * A stream is a run of appends without gap or step back from one leader to one follower. When the
 * core starts anew somewhere else (probing after a loss or a refusal), so does the stream.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

enum {
    REPLICA_SLICE_ENTRIES = 4096,
    REPLICA_QUIET_SHARE = 2,      /* of an election timeout: so long appends may go unanswered */
    REPLICA_TRY_BYTES = 64 << 10, /* of an append to who may have no room for it */
};

static void slice_drop(struct replica_peer *p)
{
    for (size_t i = 0; i < p->slice_count; i++)
        entry_unref(p->slice[i]);
    mem_free(p->slice);
    p->slice = NULL;
    p->slice_count = 0;
}

/* Whose place may be taken, if there is no other: that of one who is no member; rather (2) where
 * nothing of it is left. What is on the wire to the others is never heard of, if the transport
 * forgot them. */
static int dispensable(const struct replica *replica, const struct replica_peer *p)
{
    if (p->held_count > 0 || p->delivering || p->sending > 0 ||
        raft_configuration_find(&replica->membership.configuration, p->id))
        return 0;
    return p->wire == 0 && p->log_read == 0 && p->outbox_count == 0 ? 2 : 1;
}

struct replica_peer *replica_peer(struct replica *replica, raft_id id, bool make)
{
    struct replica_peer *taken = NULL;
    int best = 0;
    uint32_t at = replica->peer_count;
    for (uint32_t i = 0; i < replica->peer_count; i++) /* to the end, as in a configuration */
        at = replica->peer_ids[i] == id ? i : at;
    if (at < replica->peer_count)
        return &replica->peers[at];
    if (!make)
        return NULL;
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
        return NULL;
    memset(taken, 0, offsetof(struct replica_peer, outbox));
    taken->id = replica->peer_ids[taken - replica->peers] = id;
    return taken;
}

/* ---- out ---- */

/* The stream ends: what comes next begins another. A read of the log goes on, since the core asks
 * for much the same again with every heartbeat: begun anew each time, a slow disk would never end
 * one. */
static void outbox_clear(struct replica_peer *p)
{
    p->outbox_head = p->outbox_count = 0;
    p->stream = p->question = 0;
    p->wire_now = 0;
}

/* What was sent to it in an earlier membership may never be heard of. */
void replica_peer_entered(struct replica *replica, raft_id id)
{
    struct replica_peer *p = replica_peer(replica, id, false);
    if (p) {
        outbox_clear(p);
        p->wire = 0;
    }
}

/* What is read for a leader may be truncated once it leads no more. */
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

void replica_append_out(struct replica *replica, const struct raft_message *m)
{
    struct replica_peer *p = replica_peer(replica, m->to, true);
    if (!p) /* more peers than members: one that was just removed; it may go without */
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
    replica_pump(replica, p);
}

static uint64_t append_bytes_max(const struct replica *replica, const struct replica_peer *p)
{
    uint64_t bytes = replica->options.append_bytes_max;
    return p->space == PEER_SPACE || bytes < REPLICA_TRY_BYTES ? bytes : REPLICA_TRY_BYTES;
}

static struct entry *entry_for(struct replica *replica, struct replica_peer *p, raft_index index)
{
    struct entry *e = log_cache_get(&replica->cache, index);
    if (!e && p->slice_count > 0 && index >= p->slice[0]->index &&
        index - p->slice[0]->index < p->slice_count)
        e = p->slice[index - p->slice[0]->index];
    return e;
}

/* Sends the next slice of the head of the outbox; false when it must wait for the disk. */
static bool send_slice(struct replica *replica, struct replica_peer *p)
{
    struct replica_append *a = &p->outbox[p->outbox_head];
    struct entry *entries[REPLICA_SLICE_ENTRIES];
    struct peer_message m;
    uint64_t bytes = 0, bytes_max = append_bytes_max(replica, p);
    uint32_t n = 0;
    while (n < a->left && n < REPLICA_SLICE_ENTRIES) {
        struct entry *e = entry_for(replica, p, a->prev_index + n + 1);
        if (!e || (n > 0 && bytes + e->size > bytes_max))
            break;
        bytes += e->size;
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
    p->burst_bytes += bytes;
    p->wire++;
    if (p->wire_now++ == 0)
        p->quiet_us = a->sent_us;
    replica->stats.appends_sent++;
    replica->io.send(replica->io.self, &m);
    return true;
}

void replica_pump(struct replica *replica, struct replica_peer *p)
{
    while (p->outbox_count > 0 && p->wire < replica->options.wire_inflight_max &&
           p->log_read == 0) {
        const struct replica_append *a = &p->outbox[p->outbox_head];
        if (a->term != raft_term_current(replica->raft) ||
            raft_state(replica->raft) != RAFT_LEADER) {
            outbox_forget(p);
            return;
        }
        if (p->condition == PEER_LOG_HANGS) /* a reply to a heartbeat says when that is over */
            return;
        /* To encode all that the wire takes would keep clients waiting for tens of milliseconds. */
        if (p->burst_bytes > replica->options.burst_bytes_max) {
            replica->sends_left = true;
            return;
        }
        if (!send_slice(replica, p))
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
        if (code != 0 || count == 0) { /* compacted meanwhile: let the core look again */
            struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = p->id};

            outbox_clear(p);
            replica_step(replica, &event, NULL, 0);
            return false;
        }
        ASSERT(p->slice_count == 0);
        p->slice = entries;
        p->slice_count = count;
        replica_pump(replica, p);
        return true;
    }
    return false;
}

/* An append has been answered or has failed. false: its stream had ended before, and what came
 * after it has been begun anew since. */
static bool append_back(struct replica_peer *p, const struct peer_asked *asked, uint64_t now_us)
{
    p->wire -= p->wire > 0;
    if (asked->stream != p->stream)
        return false;
    p->wire_now -= p->wire_now > 0;
    p->quiet_us = now_us;
    return true;
}

/* One of those on the wire may be lost without a word from the connection, or wait for the peer's
 * disk: who has not answered them for long is asked by an empty append after them. If they are
 * there, or still arriving, its answer waits; else it is refused. */
static void ask_for_appends(struct replica *replica, struct replica_peer *p, uint64_t now_us)
{
    if (p->wire_now == 0 || p->question != 0 || p->wire >= replica->options.wire_inflight_max ||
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
    m.seq = p->question = ++p->seq;
    p->wire++;
    p->wire_now++;
    replica->io.send(replica->io.self, &m);
}

void replica_peer_reply(struct replica *replica, const struct peer_asked *asked,
                        const struct raft_message *reply, uint64_t now_us)
{
    struct raft_message m = *reply; /* which may be gone once something is sent */
    struct raft_event event = {.type = RAFT_MESSAGE, .now_us = now_us, .message = &m};
    struct replica_peer *p = replica_peer(replica, asked->to, false);
    m.asked_term = asked->term;
    m.round = asked->round;
    m.sent_us = asked->sent_us;
    if (p && asked->type == RAFT_APPEND && append_back(p, asked, now_us) &&
        asked->seq == p->question) {
        p->question = 0;
        if (!m.accepted)
            outbox_clear(p);
    }
    if (p && asked->type == RAFT_HEARTBEAT && raft_state(replica->raft) == RAFT_LEADER)
        ask_for_appends(replica, p, now_us);
    /* Those of an earlier stream do not count: the peer may hold them until the next begins. */
    m.on_way = p && (p->wire_now > 0 || p->outbox_count > 0);
    if (replica->install == INSTALL_SWITCHING)
        return;
    replica_step(replica, &event, NULL, 0);
    if (p)
        replica_pump(replica, p);
}

void replica_peer_failed(struct replica *replica, const struct peer_asked *asked, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = asked->to};
    struct replica_peer *p = replica_peer(replica, asked->to, false);
    bool is_news = asked->type != RAFT_APPEND; /* who has lost its place has no stream */
    if (p && asked->type == RAFT_APPEND) {
        is_news = append_back(p, asked, now_us);
        if (is_news)
            outbox_clear(p); /* what follows it in its stream would only wait for it there */
    }
    if (replica->install == INSTALL_SWITCHING)
        return;
    if (is_news)
        replica_step(replica, &event, NULL, 0);
    if (p)
        replica_pump(replica, p);
}

/* ---- in ---- */

/* Tells the core what it must know of the entries: their terms, and the configurations among them.
 * What does not fit is cut off: the core then acknowledges a shorter append. */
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
    for (; m->message.type == RAFT_APPEND && n < m->message.entry_count; n++) {
        const struct entry *e = m->entries[n];
        if (run_count == 0 || runs[run_count - 1].term != e->term) {
            if (run_count == runs_max)
                break;
            runs[run_count++] = (struct raft_run){.first = e->index, .term = e->term};
        }
        if (e->kind == RAFT_CONFIGURATION) {
            struct membership membership;
            if (configuration_count == configurations_max ||
                membership_decode(slice_of(e->data, e->size), e->index, &membership, NULL) != 0)
                break;
            configurations[configuration_count++] = membership.configuration;
        }
    }
    if (m->message.type == RAFT_APPEND) {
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
    if (replica->contradicted) {
        replica->contradicted = false;
        replica_mark_diverged(replica, now_us);
    }
}

/* Held appends that continue the stream; with `all`, the rest too, in order, gap or not. */
static void release_held(struct replica *replica, struct replica_peer *p, bool all, uint64_t now_us)
{
    while (p->held_count > 0) {
        struct replica_held *lowest = NULL;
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
    ASSERT(p->held_count == REPLICA_HELD); /* the caller looked for room */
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
    if (term == p->in_term && m->stream == p->in_stream && m->seq > p->in_next) {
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

/* In no configuration that could be in force, as far as we know. */
static bool is_stranger(const struct replica *replica, raft_id id)
{
    const struct raft_configuration *committed = raft_configuration_committed(replica->raft);
    return committed->index > 0 && !raft_configuration_find(committed, id) &&
           !raft_configuration_find(&replica->membership.configuration, id);
}

/* §4.1 has servers answer those who are not in their latest configuration, since that may be an old
 * one. A leader knows better than that. And who would refuse a pre-vote anyway, because it hears a
 * leader or was removed itself, may as well say what it knows: else a member that missed its
 * removal would ask for ever where the leader is none of those it asks. It knows best: what is no
 * news to it changes nothing (raft_membership_told). */
static bool may_refuse(const struct replica *replica, enum raft_message_type type)
{
    return raft_leader_ready(replica->raft) ||
           (type == RAFT_PRE_VOTE &&
            (raft_leader(replica->raft) != 0 || raft_removed(replica->raft)));
}

/* A heartbeat bears no commit index beyond what we have acknowledged, so one beyond our log says
 * that our disk is an older copy. A leader that did not notice our absence, and has nothing to
 * send, would not find out: refused once, it looks with an append where we are. */
static bool was_set_back(struct replica *replica, const struct raft_message *m)
{
    bool beyond = m->type == RAFT_HEARTBEAT && m->term >= raft_term_current(replica->raft) &&
                  m->commit > raft_last_index(replica->raft);
    bool is_news = beyond && !replica->beyond;
    if (m->type == RAFT_HEARTBEAT)
        replica->beyond = beyond;
    return is_news;
}

int replica_peer_request(struct replica *replica, struct peer_message *m, uint64_t context,
                         uint64_t now_us, raft_index *configuration_index)
{
    enum raft_message_type type = m->message.type;
    bool from_leader = type == RAFT_APPEND || type == RAFT_HEARTBEAT || type == RAFT_TIMEOUT_NOW;
    if (!raft_message_is_request(type) || m->message.to != raft_self(replica->raft) ||
        m->message.from == raft_self(replica->raft)) /* these the core does not answer */
        return ERR_BAD_REQUEST;
    if (replica->install == INSTALL_SWITCHING ||
        (replica->install == INSTALL_DRAINING && type == RAFT_APPEND) ||
        was_set_back(replica, &m->message))
        return ERR_AGAIN;
    if (!from_leader && is_stranger(replica, m->message.from) && may_refuse(replica, type)) {
        *configuration_index = raft_configuration_committed(replica->raft)->index;
        return ERR_FORBIDDEN;
    }
    /* Every append that is taken waits in memory for the disk, also one that is sent again. */
    if (type == RAFT_APPEND && m->message.entry_count > 0 && replica_log_hangs(replica, now_us)) {
        MARK(LOG_HANGS);
        return ERR_AGAIN;
    }
    if (type == RAFT_APPEND && !replica_space_take(replica, m))
        return ERR_AGAIN;
    if (type == RAFT_APPEND && m->stream > 0) {
        append_in(replica, m, context, now_us);
    } else if (type == RAFT_HEARTBEAT) {
        struct peer_message heartbeat = *m; /* bears no entries */
        deliver(replica, m, context, now_us);
        replica_digest_heard(replica, &heartbeat, now_us);
    } else {
        deliver(replica, m, context, now_us);
    }
    return 0;
}

/* ---- time ---- */

/* An append waits for its predecessors while something is arriving: on a slow line small ones
 * overtake large ones. When nothing has come for a heartbeat, what is missing was lost, or came
 * before we were started: the core will say so. */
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

/* The count begins anew after the sending, or one turn of the loop would have two bursts. */
static void end_bursts(struct replica *replica)
{
    replica->sends_left = false;
    for (uint32_t i = 0; i < replica->peer_count; i++) {
        replica_pump(replica, &replica->peers[i]);
        replica->peers[i].burst_bytes = 0;
    }
}

void replica_peers_tick(struct replica *replica, uint64_t now_us)
{
    end_bursts(replica);
    for (uint32_t i = 0; replica->held_count > 0 && i < replica->peer_count; i++) {
        struct replica_peer *p = &replica->peers[i];
        if (p->held_count == 0 || now_us < p->held_until_us)
            continue;
        if (replica->io.arriving && replica->io.arriving(replica->io.self))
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
