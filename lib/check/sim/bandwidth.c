/*
 * Links with limited bandwidth, called lines. Everything in flight in one direction shares the
 * line equally, because each append has its own connection. A small append can therefore
 * overtake a large one. Only appends with entries are large enough to count, but other
 * requests wait in the line's queue behind them. In some runs, all lines from a node are one uplink.
 *
 * Simulated values are small. In runs that model sizes, each byte of a value represents many
 * bytes, so that limits and speeds can be those of real nodes.
 */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

enum { SIM_LINES = (SIM_NODES_MAX + 1) * (SIM_NODES_MAX + 1), SIM_COMMAND_BYTES = 64 };

/* ---- sizes ---- */

/* An entry's size in a JSON message, where it is in base64. Only values are scaled up. */
uint64_t sim_entry_bytes(const struct sim *s, const struct entry *e)
{
    uint64_t bytes = e->size;
    if (e->kind == RAFT_NORMAL && bytes > SIM_COMMAND_BYTES)
        bytes = SIM_COMMAND_BYTES + (bytes - SIM_COMMAND_BYTES) * s->plan.value_scale;
    return bytes / 3 * 4;
}

uint64_t sim_append_bytes(const struct sim *s, const struct peer_message *m)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < m->message.entry_count; i++)
        bytes += sim_entry_bytes(s, m->entries[i]);
    return bytes;
}

/* ---- a line ---- */

static uint32_t line_index(raft_id from, raft_id to)
{
    return (uint32_t)(from * (SIM_NODES_MAX + 1) + to);
}

struct sim_line *sim_line(struct sim *s, raft_id from, raft_id to)
{
    if (!s->lines)
        s->lines = mem_calloc(SIM_LINES, sizeof(*s->lines));
    return &s->lines[line_index(from, to)];
}

/* Returns the line that transmits for this one. */
static struct sim_line *carrier(struct sim *s, raft_id from, raft_id to)
{
    return sim_line(s, from, s->plan.uplinks ? 0 : to);
}

/* Updates `served`. Bytes per millisecond equal thousandths of a byte per microsecond. */
static void advance(const struct sim *s, struct sim_line *l)
{
    if (l->count > 0)
        l->served += (s->now_us - l->at_us) * s->plan.line_bytes_ms / l->count;
    l->at_us = s->now_us;
}

static void next(struct sim *s, struct sim_line *l)
{
    l->generation = ++s->generation; /* cancels the event that was scheduled before */
    if (l->count == 0)
        return;
    uint64_t served_at = s->exchanges[l->first - 1].served_at;
    uint64_t left = served_at - sim_min(served_at, l->served); /* may be 0 */
    uint64_t takes_us = (left * l->count + s->plan.line_bytes_ms - 1) / s->plan.line_bytes_ms;
    takes_us = sim_min(takes_us, s->plan.heartbeat_us); /* both ends see the parts */
    sim_push(s, s->now_us + takes_us, SIM_LINE, (uint32_t)(l - s->lines), l->generation);
}

uint64_t sim_bandwidth_queue_us(struct sim *s, raft_id from, raft_id to)
{
    struct sim_line *l = carrier(s, from, to);
    uint64_t left = 0;
    advance(s, l);
    for (uint32_t at = l->first; at > 0; at = s->exchanges[at - 1].line_next)
        left += s->exchanges[at - 1].served_at - sim_min(s->exchanges[at - 1].served_at, l->served);
    return sim_min(left / s->plan.line_bytes_ms, s->plan.line_queue_us);
}

/* Starts transmitting a request. Its SIM_REQUEST event is scheduled once the last byte is sent. */
void sim_bandwidth_enter(struct sim *s, struct sim_exchange *x, uint64_t latency_us)
{
    struct sim_line *l = carrier(s, x->from, x->to);
    uint32_t *at = &l->first;
    advance(s, l);
    x->served_at = l->served + x->bytes * 1000;
    x->latency_us = latency_us;
    x->entered_us = s->now_us;
    x->on_line = true;
    x->events++;
    while (*at > 0 && s->exchanges[*at - 1].served_at <= x->served_at)
        at = &s->exchanges[*at - 1].line_next;
    x->line_next = *at;
    *at = (uint32_t)(x - s->exchanges) + 1;
    l->count++;
    next(s, l);
}

/* Stops transmitting a request, because its connection has closed. */
void sim_bandwidth_leave(struct sim *s, struct sim_exchange *x)
{
    struct sim_line *l = carrier(s, x->from, x->to);
    uint32_t *at = &l->first, index = (uint32_t)(x - s->exchanges) + 1;
    ASSERT(x->on_line && x->events > 0);
    advance(s, l);
    while (*at != index)
        at = &s->exchanges[*at - 1].line_next;
    *at = x->line_next;
    x->on_line = false;
    x->events--;
    l->count--;
    next(s, l);
}

/* Tells both ends that a part of an append has been delivered. */
static void note_part(struct sim *s, raft_id from, raft_id to, uint64_t age_us, bool goes_on)
{
    struct sim_node *sender = &s->nodes[from], *receiver = &s->nodes[to];
    if (sim_net_is_cut(s, from, to))
        return;
    sim_line(s, from, to)->moved_us = s->now_us;
    if (receiver->replica && sim_runs(receiver)) {
        replica_append_arrives(receiver->replica, age_us, sim_clock(receiver));
        sim_node_after(receiver);
    }
    if (goes_on && sender->replica && sim_runs(sender) && !sim_net_is_cut(s, to, from)) {
        replica_append_delivers(sender->replica, to, age_us, sim_clock(sender));
        sim_node_after(sender);
    }
}

void sim_bandwidth_event(struct sim *s, const struct sim_event *e)
{
    struct sim_line *l = &s->lines[e->index];
    if (l->generation != e->generation)
        return;
    const raft_id from = e->index / (SIM_NODES_MAX + 1);
    uint64_t age_us[SIM_NODES_MAX + 1] = {};
    uint32_t receivers = 0, unfinished = 0;
    advance(s, l);
    for (uint32_t at = l->first; at > 0; at = s->exchanges[at - 1].line_next) {
        const struct sim_exchange *x = &s->exchanges[at - 1];
        age_us[x->to] = sim_max(age_us[x->to], s->now_us - x->entered_us);
        receivers |= 1U << x->to;
        unfinished |= (uint32_t)(x->served_at > l->served) << x->to;
    }
    while (l->count > 0 && s->exchanges[l->first - 1].served_at <= l->served) {
        struct sim_exchange *x = &s->exchanges[l->first - 1];
        sim_push(s, s->now_us + x->latency_us, SIM_REQUEST, l->first - 1, x->generation);
        l->first = x->line_next;
        l->count--;
        x->on_line = false;
        x->give_up_us = s->now_us + SIM_PEER_TIMEOUT_US;
    }
    next(s, l);
    for (raft_id to = 1; to <= s->node_count; to++)
        if (receivers >> to & 1)
            note_part(s, from, to, age_us[to], unfinished >> to & 1);
}
