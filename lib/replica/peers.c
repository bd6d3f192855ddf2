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
static int dispensable(const struct replica *c, const struct replica_peer *p)
{
    if (p->held_count > 0 || p->delivering || p->sending > 0 ||
        raft_configuration_find(&c->membership.configuration, p->id))
        return 0;
    return p->wire == 0 && p->log_read == 0 && p->outbox_count == 0 ? 2 : 1;
}

struct replica_peer *replica_peer(struct replica *c, raft_id id, bool make)
{
    struct replica_peer *taken = NULL;
    int best = 0;
    uint32_t at = c->peer_count;
    for (uint32_t i = 0; i < c->peer_count; i++) /* to the end, as in a configuration */
        at = c->peer_ids[i] == id ? i : at;
    if (at < c->peer_count)
        return &c->peers[at];
    if (!make)
        return NULL;
    for (uint32_t i = 0; i < c->peer_count && best < 2; i++) {
        struct replica_peer *p = &c->peers[i];
        if (dispensable(c, p) > best) {
            best = dispensable(c, p);
            taken = p;
        }
    }
    if (best < 2 && c->peer_count < sizeof(c->peers) / sizeof(c->peers[0]))
        taken = &c->peers[c->peer_count++];
    else if (taken)
        slice_drop(taken);
    else
        return NULL;
    memset(taken, 0, offsetof(struct replica_peer, outbox));
    taken->id = c->peer_ids[taken - c->peers] = id;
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
void replica_peer_entered(struct replica *c, raft_id id)
{
    struct replica_peer *p = replica_peer(c, id, false);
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

void replica_outboxes_clear(struct replica *c)
{
    for (uint32_t i = 0; i < c->peer_count; i++)
        outbox_forget(&c->peers[i]);
    c->sends_left = false;
}

void replica_append_out(struct replica *c, const struct raft_message *m)
{
    struct replica_peer *p = replica_peer(c, m->to, true);
    if (!p) /* more peers than members: one that was just removed; it may go without */
        return;
    if (p->stream == 0 || m->prev_index != p->outbox_end || p->outbox_count == REPLICA_OUTBOX) {
        outbox_clear(p);
        p->stream = ++c->next_stream;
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
    replica_pump(c, p);
}

static uint64_t append_bytes_max(const struct replica *c, const struct replica_peer *p)
{
    uint64_t bytes = c->options.append_bytes_max;
    return p->room == PEER_ROOM || bytes < REPLICA_TRY_BYTES ? bytes : REPLICA_TRY_BYTES;
}

static struct entry *entry_for(struct replica *c, struct replica_peer *p, raft_index index)
{
    struct entry *e = log_cache_get(&c->cache, index);
    if (!e && p->slice_count > 0 && index >= p->slice[0]->index &&
        index - p->slice[0]->index < p->slice_count)
        e = p->slice[index - p->slice[0]->index];
    return e;
}

/* Sends the next slice of the head of the outbox; false when it must wait for the disk. */
static bool send_slice(struct replica *c, struct replica_peer *p)
{
    struct replica_append *a = &p->outbox[p->outbox_head];
    struct entry *entries[REPLICA_SLICE_ENTRIES];
    struct peer_message m;
    uint64_t bytes = 0, bytes_max = append_bytes_max(c, p);
    uint32_t n = 0;
    while (n < a->left && n < REPLICA_SLICE_ENTRIES) {
        struct entry *e = entry_for(c, p, a->prev_index + n + 1);
        if (!e || (n > 0 && bytes + e->size > bytes_max))
            break;
        bytes += e->size;
        entries[n++] = e;
    }
    if (n == 0 && a->left > 0) {
        slice_drop(p);
        p->log_read = ++c->next_log_read;
        c->io.log_read(c->io.self, p->log_read, a->prev_index + 1, a->prev_index + a->left,
                       bytes_max);
        return false;
    }
    memset(&m, 0, sizeof(m));
    m.cluster = c->cluster_id;
    m.message.type = RAFT_APPEND;
    m.message.from = raft_self(c->raft);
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
    c->figures.appends_sent++;
    c->io.send(c->io.self, &m);
    return true;
}

void replica_pump(struct replica *c, struct replica_peer *p)
{
    while (p->outbox_count > 0 && p->wire < c->options.wire_inflight_max && p->log_read == 0) {
        const struct replica_append *a = &p->outbox[p->outbox_head];
        if (a->term != raft_term_current(c->raft) || raft_state(c->raft) != RAFT_LEADER) {
            outbox_forget(p);
            return;
        }
        if (p->condition == PEER_LOG_HANGS) /* a reply to a heartbeat says when that is over */
            return;
        /* To encode all that the wire takes would keep clients waiting for tens of milliseconds. */
        if (p->burst_bytes > c->options.burst_bytes_max) {
            c->sends_left = true;
            return;
        }
        if (!send_slice(c, p))
            return;
    }
    if (p->outbox_count == 0)
        slice_drop(p);
}

bool replica_peer_log_read(struct replica *c, uint64_t id, int code, struct entry **entries,
                           size_t count, uint64_t now_us)
{
    for (uint32_t i = 0; i < c->peer_count; i++) {
        struct replica_peer *p = &c->peers[i];
        if (p->log_read != id)
            continue;
        p->log_read = 0;
        if (code != 0 || count == 0) { /* compacted meanwhile: let the core look again */
            struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = p->id};

            outbox_clear(p);
            replica_step(c, &event, NULL, 0);
            return false;
        }
        ASSERT(p->slice_count == 0);
        p->slice = entries;
        p->slice_count = count;
        replica_pump(c, p);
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
static void ask_for_appends(struct replica *c, struct replica_peer *p, uint64_t now_us)
{
    if (p->wire_now == 0 || p->question != 0 || p->wire >= c->options.wire_inflight_max ||
        now_us - p->quiet_us < c->options.raft.election_timeout_us / REPLICA_QUIET_SHARE ||
        p->sent_end < raft_snapshot_index(c->raft))
        return;
    struct peer_message m = {.cluster = c->cluster_id};
    m.message = (struct raft_message){
        .type = RAFT_APPEND,
        .from = raft_self(c->raft),
        .to = p->id,
        .term = raft_term_current(c->raft),
        .prev_index = p->sent_end,
        .prev_term = raft_term_at(c->raft, p->sent_end),
        .sent_us = now_us,
    };
    m.stream = p->stream;
    m.seq = p->question = ++p->seq;
    p->wire++;
    p->wire_now++;
    c->io.send(c->io.self, &m);
}

void replica_peer_reply(struct replica *c, const struct peer_asked *asked,
                        const struct raft_message *reply, uint64_t now_us)
{
    struct raft_message m = *reply; /* which may be gone once something is sent */
    struct raft_event event = {.type = RAFT_MESSAGE, .now_us = now_us, .message = &m};
    struct replica_peer *p = replica_peer(c, asked->to, false);
    m.asked_term = asked->term;
    m.round = asked->round;
    m.sent_us = asked->sent_us;
    if (p && asked->type == RAFT_APPEND && append_back(p, asked, now_us) &&
        asked->seq == p->question) {
        p->question = 0;
        if (!m.accepted)
            outbox_clear(p);
    }
    if (p && asked->type == RAFT_HEARTBEAT && raft_state(c->raft) == RAFT_LEADER)
        ask_for_appends(c, p, now_us);
    /* Those of an earlier stream do not count: the peer may hold them until the next begins. */
    m.on_way = p && (p->wire_now > 0 || p->outbox_count > 0);
    if (c->install == INSTALL_SWITCHING)
        return;
    replica_step(c, &event, NULL, 0);
    if (p)
        replica_pump(c, p);
}

void replica_peer_failed(struct replica *c, const struct peer_asked *asked, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_UNREACHABLE, .now_us = now_us, .peer = asked->to};
    struct replica_peer *p = replica_peer(c, asked->to, false);
    bool is_news = asked->type != RAFT_APPEND; /* who has lost its place has no stream */
    if (p && asked->type == RAFT_APPEND) {
        is_news = append_back(p, asked, now_us);
        if (is_news)
            outbox_clear(p); /* what follows it in its stream would only wait for it there */
    }
    if (c->install == INSTALL_SWITCHING)
        return;
    if (is_news)
        replica_step(c, &event, NULL, 0);
    if (p)
        replica_pump(c, p);
}

/* ---- in ---- */

/* Tells the core what it must know of the entries: their terms, and the configurations among them.
 * What does not fit is cut off: the core then acknowledges a shorter append. */
static void deliver(struct replica *c, struct peer_message *m, uint64_t context, uint64_t now_us)
{
    struct raft_event event = {.type = RAFT_MESSAGE, .now_us = now_us, .message = &m->message};
    struct raft_run runs[REPLICA_RUNS];
    struct raft_configuration configurations[RAFT_CONFIGURATIONS_MAX];
    uint32_t run_count = 0, configuration_count = 0, n = 0;
    uint32_t runs_max = c->options.append_runs_max ? c->options.append_runs_max : REPLICA_RUNS;
    uint32_t configurations_max = c->options.raft.configurations_max
                                      ? c->options.raft.configurations_max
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
    replica_step(c, &event, m->entries, n);
    peer_message_release(m);
    if (c->contradicted) {
        c->contradicted = false;
        replica_fence(c, now_us);
    }
}

/* Held appends that continue the stream; with `all`, the rest too, in order, gap or not. */
static void release_held(struct replica *c, struct replica_peer *p, bool all, uint64_t now_us)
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
        c->held_count--;
        if (m.seq >= p->in_next)
            p->in_next = m.seq + 1;
        deliver(c, &m, lowest->context, now_us);
    }
}

static void deliver_held(struct replica *c, struct replica_peer *p, uint64_t now_us)
{
    p->delivering = true;
    release_held(c, p, true, now_us);
    p->delivering = false;
}

void replica_held_deliver(struct replica *c, uint64_t now_us)
{
    for (uint32_t i = 0; i < c->peer_count; i++)
        deliver_held(c, &c->peers[i], now_us);
}

static void hold(struct replica *c, struct replica_peer *p, const struct peer_message *m,
                 uint64_t context, uint64_t now_us)
{
    for (uint32_t i = 0; i < REPLICA_HELD; i++) {
        if (!p->held_used[i]) {
            p->held[i] = (struct replica_held){.message = *m, .context = context};
            p->held_used[i] = true;
            if (p->held_count++ == 0)
                p->held_until_us = now_us + c->options.raft.heartbeat_interval_us;
            c->held_count++;
            c->figures.appends_held++;
            return;
        }
    }
    ASSERT(p->held_count == REPLICA_HELD); /* the caller looked for room */
}

static void append_in(struct replica *c, struct peer_message *m, uint64_t context, uint64_t now_us)
{
    struct replica_peer *p = replica_peer(c, m->message.from, true);
    raft_term term = m->message.term;
    if (!p) {
        deliver(c, m, context, now_us);
        return;
    }
    if (term > p->in_term || (term == p->in_term && m->stream > p->in_stream)) {
        deliver_held(c, p, now_us);
        p->in_term = term;
        p->in_stream = m->stream;
        p->in_next = 1;
    }
    if (term == p->in_term && m->stream == p->in_stream && m->seq > p->in_next) {
        if (p->held_count == REPLICA_HELD) {
            deliver_held(c, p, now_us);
        } else {
            hold(c, p, m, context, now_us);
            return;
        }
    }
    if (term == p->in_term && m->stream == p->in_stream && m->seq >= p->in_next)
        p->in_next = m->seq + 1;
    p->delivering = true;
    deliver(c, m, context, now_us);
    release_held(c, p, false, now_us);
    p->delivering = false;
    p->held_until_us = now_us + c->options.raft.heartbeat_interval_us;
}

/* In no configuration that could be in force, as far as we know. */
static bool is_stranger(const struct replica *c, raft_id id)
{
    const struct raft_configuration *committed = raft_configuration_committed(c->raft);
    return committed->index > 0 && !raft_configuration_find(committed, id) &&
           !raft_configuration_find(&c->membership.configuration, id);
}

/* §4.1 has servers answer those who are not in their latest configuration, since that may be an old
 * one. A leader knows better than that. And who would refuse a pre-vote anyway, because it hears a
 * leader or was removed itself, may as well say what it knows: else a member that missed its
 * removal would ask for ever where the leader is none of those it asks. It knows best: what is no
 * news to it changes nothing (raft_membership_told). */
static bool may_refuse(const struct replica *c, enum raft_message_type type)
{
    return raft_leader_ready(c->raft) ||
           (type == RAFT_PRE_VOTE && (raft_leader(c->raft) != 0 || raft_removed(c->raft)));
}

/* A heartbeat bears no commit index beyond what we have acknowledged, so one beyond our log says
 * that our disk is an older copy. A leader that did not notice our absence, and has nothing to
 * send, would not find out: refused once, it looks with an append where we are. */
static bool was_set_back(struct replica *c, const struct raft_message *m)
{
    bool beyond = m->type == RAFT_HEARTBEAT && m->term >= raft_term_current(c->raft) &&
                  m->commit > raft_last_index(c->raft);
    bool is_news = beyond && !c->beyond;
    if (m->type == RAFT_HEARTBEAT)
        c->beyond = beyond;
    return is_news;
}

int replica_peer_request(struct replica *c, struct peer_message *m, uint64_t context,
                         uint64_t now_us, raft_index *configuration_index)
{
    enum raft_message_type type = m->message.type;
    bool from_leader = type == RAFT_APPEND || type == RAFT_HEARTBEAT || type == RAFT_TIMEOUT_NOW;
    if (!raft_message_is_request(type) || m->message.to != raft_self(c->raft) ||
        m->message.from == raft_self(c->raft)) /* these the core does not answer */
        return ERR_BAD_REQUEST;
    if (c->install == INSTALL_SWITCHING ||
        (c->install == INSTALL_DRAINING && type == RAFT_APPEND) || was_set_back(c, &m->message))
        return ERR_AGAIN;
    if (!from_leader && is_stranger(c, m->message.from) && may_refuse(c, type)) {
        *configuration_index = raft_configuration_committed(c->raft)->index;
        return ERR_FORBIDDEN;
    }
    /* Every append that is taken waits in memory for the disk, also one that is sent again. */
    if (type == RAFT_APPEND && m->message.entry_count > 0 && replica_log_hangs(c, now_us)) {
        MARK(LOG_HANGS);
        return ERR_AGAIN;
    }
    if (type == RAFT_APPEND && !replica_room_take(c, m))
        return ERR_AGAIN;
    if (type == RAFT_APPEND && m->stream > 0) {
        append_in(c, m, context, now_us);
    } else if (type == RAFT_HEARTBEAT) {
        struct peer_message heartbeat = *m; /* bears no entries */
        deliver(c, m, context, now_us);
        replica_digest_heard(c, &heartbeat, now_us);
    } else {
        deliver(c, m, context, now_us);
    }
    return 0;
}

/* ---- time ---- */

/* An append waits for its predecessors while something is arriving: on a slow line small ones
 * overtake large ones. When nothing has come for a heartbeat, what is missing was lost, or came
 * before we were started: the core will say so. */
uint64_t replica_peers_wake_us(const struct replica *c)
{
    uint64_t wake = c->sends_left ? 0 : UINT64_MAX;
    for (uint32_t i = 0; c->held_count > 0 && i < c->peer_count; i++) {
        const struct replica_peer *p = &c->peers[i];
        if (p->held_count > 0 && p->held_until_us < wake)
            wake = p->held_until_us;
    }
    return wake;
}

/* The count begins anew after the sending, or one turn of the loop would have two bursts. */
static void end_bursts(struct replica *c)
{
    c->sends_left = false;
    for (uint32_t i = 0; i < c->peer_count; i++) {
        replica_pump(c, &c->peers[i]);
        c->peers[i].burst_bytes = 0;
    }
}

void replica_peers_tick(struct replica *c, uint64_t now_us)
{
    end_bursts(c);
    for (uint32_t i = 0; c->held_count > 0 && i < c->peer_count; i++) {
        struct replica_peer *p = &c->peers[i];
        if (p->held_count == 0 || now_us < p->held_until_us)
            continue;
        if (c->io.arriving && c->io.arriving(c->io.self))
            p->held_until_us = now_us + c->options.raft.heartbeat_interval_us;
        else
            deliver_held(c, p, now_us);
    }
}

void replica_peers_free(struct replica *c)
{
    for (uint32_t i = 0; i < c->peer_count; i++) {
        struct replica_peer *p = &c->peers[i];
        outbox_forget(p);
        for (uint32_t k = 0; p->held_count > 0 && k < REPLICA_HELD; k++)
            if (p->held_used[k])
                peer_message_release(&p->held[k].message);
    }
}
