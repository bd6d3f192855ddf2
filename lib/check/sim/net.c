/*
 * Messages between nodes. As with the real transport, each request ends in exactly one reply or
 * one failure. In flight, a message may be delayed, lost, duplicated or reordered.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/json/peer.h"

enum { SIM_LOSSY_SHARE = 300, SIM_FLAP_US = 120000 };

/* ---- links ---- */

bool sim_net_is_cut(const struct sim *s, raft_id from, raft_id to)
{
    const struct sim_node *a = &s->nodes[from], *b = &s->nodes[to];
    if (a->cut_until_us[to] > s->now_us)
        return true;
    return (a->flap_until_us > s->now_us || b->flap_until_us > s->now_us) &&
           s->now_us / SIM_FLAP_US % 2 == 1;
}

bool sim_net_link(struct sim *s, raft_id from, raft_id to, uint64_t *at_us)
{
    const struct sim_plan *p = &s->plan;
    const struct sim_node *a = &s->nodes[from], *b = &s->nodes[to];
    uint64_t takes_us = sim_draw(&s->net, p->link_min_us, p->link_range_us);
    if (sim_has(s, SIM_WITH_SLOW_LINKS) && !s->calm && sim_chance(&s->net, p->link_slow))
        takes_us += sim_draw(&s->net, 0, p->link_slow_us);
    if (a->slow_until_us > s->now_us || b->slow_until_us > s->now_us)
        takes_us = takes_us * 10 + 20000;
    *at_us = s->now_us + takes_us;
    if (a->clog_until_us[to] > *at_us) /* held messages arrive together, in random order */
        *at_us = a->clog_until_us[to] + takes_us % 1000;
    if (sim_net_is_cut(s, from, to))
        return false;
    if (s->lossy_until_us > s->now_us)
        return !sim_chance(&s->net, SIM_LOSSY_SHARE);
    return s->calm || !sim_has(s, SIM_WITH_LOSS) || !sim_chance(&s->net, p->loss);
}

bool sim_net_latency(struct sim *s, raft_id from, raft_id to, uint64_t *at_us)
{
    return sim_net_link(s, from, to, at_us) && sim_finds(s, from, to);
}

/* Delays votes, so that campaigns overlap and replies arrive during the next campaign. */
static uint64_t vote_delay_us(struct sim *s, enum raft_message_type type)
{
    if (type > RAFT_VOTE || !sim_has(s, SIM_WITH_RIVALS) || s->calm)
        return 0;
    uint64_t most_us = 2 * s->plan.election_us >> prng_below(&s->rivals, 6);
    return sim_draw(&s->rivals, 0, most_us);
}

/* ---- exchanges ---- */

static struct sim_exchange *exchange_new(struct sim *s)
{
    struct sim_exchange *x;
    if (s->exchange_free == 0) {
        size_t space = s->exchange_space;
        s->exchanges = sim_space(s->exchanges, &space, s->exchange_count + 1, sizeof(*x));
        s->exchange_space = (uint32_t)space;
        s->exchange_free = ++s->exchange_count;
        s->exchanges[s->exchange_free - 1].next_free = 0;
    }
    x = &s->exchanges[s->exchange_free - 1];
    s->exchange_free = x->next_free;
    x->generation = ++s->generation;
    x->settled = x->waiting = x->double_ = false;
    x->events = 0;
    x->stranger = 0;
    x->to_life = 0;
    x->bytes = x->give_up_us = 0;
    x->on_line = false;
    x->troubles.count = 0;
    return x;
}

static uint32_t index_of(const struct sim *s, const struct sim_exchange *x)
{
    return (uint32_t)(x - s->exchanges);
}

/* Frees the exchange once nothing refers to it: no event, no pending reply and no waiting
 * sender. */
static void exchange_let_go(struct sim *s, struct sim_exchange *x)
{
    if (x->events > 0 || x->waiting || (!x->settled && !x->double_))
        return;
    peer_message_release(&x->request);
    x->generation = 0;
    x->next_free = s->exchange_free;
    s->exchange_free = index_of(s, x) + 1;
}

/* The sender stops waiting for a reply or failure. */
static void over(struct sim *s, struct sim_exchange *x)
{
    if (x->on_line)
        sim_bandwidth_leave(s, x);
    x->settled = true;
}

static void later(struct sim *s, struct sim_exchange *x, enum sim_event_kind kind, uint64_t at_us)
{
    x->events++;
    sim_push(s, at_us, kind, index_of(s, x), x->generation);
}

/* ---- sending ---- */

static void entries_copy(struct peer_message *m)
{
    if (m->message.entry_count == 0) {
        m->entries = nullptr;
        return;
    }
    m->entries = mem_dup(m->entries, m->message.entry_count * sizeof(struct entry *));
    for (uint32_t i = 0; i < m->message.entry_count; i++)
        entry_ref(m->entries[i]);
}

/* Encodes and decodes the message, so that fields that the wire format lacks do not arrive. */
static void through_codec(struct sim *s, const struct peer_message *in, struct peer_message *out)
{
    struct buf text;
    struct err err = {};
    buf_init(&text, LIMIT_PEER_MESSAGE_BYTES);
    ASSERT(peer_message_encode(in, &text) == 0);
    if (peer_message_decode(slice_of(text.data, text.len), out, &err) != 0)
        sim_violated(s, "an encoded message cannot be decoded: %s", err.text);
    out->message.lost_up_to = in->message.lost_up_to; /* travels in an HTTP header */
    buf_release(&text);
}

static void take(struct sim *s, const struct peer_message *in, struct peer_message *out)
{
    if (sim_has(s, SIM_WITH_CODEC)) {
        through_codec(s, in, out);
        return;
    }
    *out = *in;
    out->message.context = 0;
    entries_copy(out);
}

static void push_timeout(struct sim *s, const struct sim_exchange *x)
{
    if (s->timeout_count == s->timeout_space)
        s->timeouts =
            sim_ring_grow(s->timeouts, &s->timeout_space, s->timeout_first, sizeof(s->timeouts[0]));
    s->timeouts[(s->timeout_first + s->timeout_count++) & (s->timeout_space - 1)] =
        (struct sim_timeout){.at_us = s->now_us + SIM_PEER_TIMEOUT_US,
                             .generation = x->generation,
                             .exchange = index_of(s, x)};
}

static void send_double(struct sim *s, const struct sim_exchange *first, uint64_t at_us)
{
    struct peer_message copy = first->request;
    struct peer_troubles troubles = first->troubles;
    raft_id from = first->from, to = first->to;
    struct sim_exchange *x = exchange_new(s); /* this may reallocate, which invalidates `first` */
    x->request = copy;
    x->troubles = troubles;
    entries_copy(&x->request);
    x->from = from;
    x->to = to;
    x->type = copy.message.type;
    x->double_ = true;
    later(s, x, SIM_REQUEST, at_us);
}

/* Duplicates a request often enough to fill the receiver's tables of pending requests. */
static void echo(struct sim *s, uint32_t exchange, uint64_t at_us)
{
    s->nodes[s->exchanges[exchange].to].echo = 0;
    at_us = sim_draw(&s->net, s->now_us, at_us - s->now_us);
    for (int i = 0; i < RAFT_REPLIES_MAX + 2; i++)
        send_double(s, &s->exchanges[exchange], at_us);
}

static void overtake_earlier(struct sim *s, const struct sim_exchange *x)
{
    if (x->type != RAFT_APPEND || s->plan.line_bytes_ms == 0)
        return;
    struct sim_line *l = sim_line(s, x->from, x->to);
    l->overtaken = sim_max(l->overtaken, x->generation);
}

/* As in lib/net/peer_transport.c, an append lasts while it moves, or while one moves for which it may be waiting. */
static uint64_t give_up_us(struct sim *s, const struct sim_exchange *x)
{
    if (!raft_message_has_entries(x->type) || s->plan.line_bytes_ms == 0)
        return x->give_up_us;
    const struct sim_line *l = sim_line(s, x->from, x->to);
    const bool follows_line = x->on_line || x->generation >= l->overtaken;
    return sim_max(x->give_up_us, follows_line ? l->moved_us + SIM_PEER_TIMEOUT_US : 0);
}

void sim_net_send(void *self, const struct peer_message *m)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    uint64_t at_us;
    if (n->installing)
        sim_violated(s, "n%" PRIu64 " sends a message during a snapshot installation", n->id);
    audit_sent(n, m);
    struct sim_exchange *x = exchange_new(s);
    take(s, m, &x->request);
    x->from = n->id;
    x->to = m->message.to;
    x->from_life = n->life;
    x->type = m->message.type;
    if (x->type == RAFT_TIMEOUT_NOW)
        n->asked_in = m->message.term;
    if (x->type == RAFT_HEARTBEAT)
        sim_health_send(n, &x->troubles);
    x->asked = peer_request_info_of(m);
    ASSERT(x->to >= 1 && x->to <= s->node_count && x->to != n->id);
    push_timeout(s, x);
    if (m->seq == 1)
        overtake_earlier(s, x);
    if (s->plan.value_scale > 1 && m->message.entry_count > 0) {
        x->bytes = sim_append_bytes(s, &x->request);
        sim_line(s, x->from, x->to)->sent += x->bytes;
    }
    bool arrives = sim_net_latency(s, x->from, x->to, &at_us);
    at_us += vote_delay_us(s, x->type);
    if (x->bytes == 0 && s->plan.line_queue_us > 0)
        at_us += sim_bandwidth_queue_us(s, x->from, x->to);
    if (arrives && x->bytes > 0 && s->plan.line_bytes_ms > 0)
        sim_bandwidth_enter(s, x, at_us - s->now_us);
    else if (arrives)
        later(s, x, SIM_REQUEST, at_us);
    else if (prng_chance(&s->net, 1, 2)) /* the connection breaks */
        later(s, x, SIM_FAILED, s->now_us + sim_draw(&s->net, 100, 50000));
    if (!arrives || s->calm)
        return;
    if (s->nodes[x->to].echo >> x->type & 1)
        echo(s, index_of(s, x), at_us);
    else if (sim_has(s, SIM_WITH_DUPLICATION) &&
             sim_chance(&s->net,
                        s->lossy_until_us > s->now_us ? SIM_LOSSY_SHARE : s->plan.duplicate))
        send_double(s, x, at_us + sim_draw(&s->net, 0, 3 * s->plan.link_slow_us));
}

static struct sim_exchange *awaited(struct sim_node *n, uint64_t context)
{
    struct sim *s = n->sim;
    bool known = context > 0 && context <= s->exchange_count;
    struct sim_exchange *x = &s->exchanges[known ? context - 1 : 0];
    if (!known || !x->waiting || x->to != n->id || x->to_life != n->life)
        sim_violated(s, "n%" PRIu64 " replies to a request that is not pending", n->id);
    return x;
}

void sim_net_reply(void *self, uint64_t context, const struct raft_message *m)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    struct sim_exchange *x = awaited(n, context);
    uint64_t at_us;
    if (m->to != x->from || m->type != x->type + (RAFT_PRE_VOTE_REPLY - RAFT_PRE_VOTE))
        sim_violated(s, "n%" PRIu64 " answers a %s of n%" PRIu64 " with a %s to n%" PRIu64, n->id,
                     raft_message_name(x->type), x->from, raft_message_name(m->type), m->to);
    sim_check_reply(n, &x->request.message, m);
    x->waiting = false;
    x->space = replica_space(n->replica);
    x->digest = replica_digest_last(n->replica);
    x->condition = replica_condition(n->replica, sim_clock(n));
    audit_condition(n, x->condition);
    const struct raft *r = replica_raft(n->replica);
    bool refuses_tail = x->space == PEER_SPACE_DELETES &&
                        n->ledger.tail_term >= raft_term_current(r) &&
                        raft_term_at(r, raft_commit_index(r)) < raft_term_current(r);
    SIM_MUST(n,
             (x->space == PEER_SPACE) == (n->ledger.space > 0 && !refuses_tail) &&
                 (x->space == PEER_SPACE_NONE) == (n->ledger.delete_space == 0),
             "misreports its disk space in a reply");
    if (!x->double_ && sim_net_link(s, x->to, x->from, &at_us)) {
        if (sim_has(s, SIM_WITH_CODEC)) {
            struct peer_message in = {.cluster = s->cluster_id, .message = *m}, out = {};
            through_codec(s, &in, &out);
            x->reply = out.message;
            x->reply.may_lag = m->may_lag; /* travels in a header */
        } else {
            x->reply = *m;
        }
        later(s, x, SIM_REPLY, at_us + vote_delay_us(s, x->type));
    }
    exchange_let_go(s, x);
}

/* ---- arriving ---- */

static void refused(struct sim *s, struct sim_exchange *x, raft_index stranger)
{
    uint64_t at_us;
    x->stranger = stranger;
    if (!x->double_ && sim_net_link(s, x->to, x->from, &at_us))
        later(s, x, SIM_FAILED, at_us);
}

static void request(struct sim *s, struct sim_exchange *x)
{
    struct sim_node *n = &s->nodes[x->to];
    uint32_t index = index_of(s, x);
    raft_index stranger = 0;
    struct peer_message m = x->request;
    if (sim_net_is_cut(s, x->from, x->to))
        return;
    if (!n->replica || !sim_finds(s, x->from, x->to) ||
        x->bytes > LIMIT_PEER_MESSAGE_BYTES) { /* the size limit of api_http/router.c */
        refused(s, x, 0);
        return;
    }
    if (!sim_runs(n)) {
        later(s, x, SIM_REQUEST, sim_resumes_us(n));
        return;
    }
    x->request.entries = nullptr; /* the replica now owns the entries */
    x->waiting = true;
    x->to_life = n->life;
    x->arrived_us = sim_clock(n);
    int code = audit_request(n, &m, index + 1, &stranger);
    x = &s->exchanges[index]; /* sending may have reallocated the array */
    if (code != 0) {
        if (!x->waiting)
            sim_violated(s, "n%" PRIu64 " both replies to a message and refuses it", n->id);
        x->waiting = false;
        peer_message_release(&m);
        refused(s, x, code == ERR_FORBIDDEN ? stranger : 0);
    } else if (x->type == RAFT_HEARTBEAT && x->from == raft_leader(replica_raft(n->replica))) {
        health_told(&n->health, &x->troubles);
        replica_peer_zone(n->replica, x->from, sim_zone_of(s, x->from));
    }
    sim_node_after(n);
}

static void settle(struct sim *s, struct sim_exchange *x, enum sim_event_kind kind)
{
    struct sim_node *n = &s->nodes[x->from];
    if (x->settled)
        return;
    if (n->life != x->from_life) {
        over(s, x);
        return;
    }
    if (!sim_runs(n)) {
        later(s, x, kind, sim_resumes_us(n));
        return;
    }
    over(s, x);
    struct peer_request_info asked = x->asked;
    uint32_t index = index_of(s, x);
    audit_settled(n, x, kind == SIM_REPLY);
    if (kind == SIM_REPLY) {
        overtake_earlier(s, x);
        sim_check_vote(n, &x->request.message, &x->reply);
        replica_peer_zone(n->replica, asked.to, sim_zone_of(s, asked.to));
        replica_peer_space(n->replica, asked.to, x->space);
        replica_peer_condition(n->replica, asked.to, x->condition);
        replica_peer_reply(n->replica, &asked, &x->reply, sim_clock(n));
        x = &s->exchanges[index]; /* sending may have reallocated the array */
        if (asked.type == RAFT_HEARTBEAT && x->digest.index > 0)
            audit_digest_told(n, x);
    } else {
        if (x->stranger > 0)
            replica_removal_reported(n->replica, x->stranger, sim_clock(n));
        audit_failed(n, &asked);
    }
    sim_node_after(n);
}

void sim_net_event(struct sim *s, const struct sim_event *e)
{
    struct sim_exchange *x = &s->exchanges[e->index];
    ASSERT(x->generation == e->generation && x->events > 0);
    if (e->kind == SIM_REQUEST)
        request(s, x);
    else
        settle(s, x, e->kind);
    x = &s->exchanges[e->index];
    x->events--;
    exchange_let_go(s, x);
}

uint64_t sim_net_timeout_us(const struct sim *s)
{
    return s->timeout_count > 0 ? s->timeouts[s->timeout_first & (s->timeout_space - 1)].at_us
                                : UINT64_MAX;
}

void sim_net_timeout(struct sim *s)
{
    struct sim_timeout t = s->timeouts[s->timeout_first & (s->timeout_space - 1)];
    s->timeout_first = (s->timeout_first + 1) & (s->timeout_space - 1);
    s->timeout_count--;
    struct sim_exchange *x = &s->exchanges[t.exchange];
    if (x->generation != t.generation || x->settled)
        return;
    if (give_up_us(s, x) > s->now_us) {
        push_timeout(s, x);
        return;
    }
    settle(s, x, SIM_FAILED);
    exchange_let_go(s, &s->exchanges[t.exchange]);
}

/* ---- crashes and cleanup ---- */

/* Peers that wait for the crashed node see their connections break. */
void sim_net_crash(struct sim_node *n)
{
    struct sim *s = n->sim;
    for (uint32_t i = 0; i < s->exchange_count; i++) {
        struct sim_exchange *x = &s->exchanges[i];
        if (x->generation == 0)
            continue;
        if (x->from == n->id && !x->double_)
            over(s, x);
        if (x->to == n->id && x->on_line) {
            sim_bandwidth_leave(s, x);
            refused(s, x, 0);
        }
        if (x->to == n->id && x->waiting) {
            x->waiting = false;
            refused(s, x, 0);
        }
        exchange_let_go(s, x);
    }
}

void sim_net_free(struct sim *s)
{
    for (uint32_t i = 0; i < s->exchange_count; i++)
        if (s->exchanges[i].generation > 0)
            peer_message_release(&s->exchanges[i].request);
    for (size_t i = 0; i < SIM_NODES_MAX * SIM_NODES_MAX; i++)
        sim_copy_release(s->transfers[i].copy);
    mem_free(s->exchanges);
}
