/*
 * Links with limited bandwidth, called lines. Everything in flight in one direction shares the
 * line equally, because each append has its own connection. A small append can therefore
 * overtake a large one. Only appends with entries are large enough to count.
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

/* Starts transmitting a request. Its SIM_REQUEST event is scheduled once the last byte is sent. */
void sim_bandwidth_enter(struct sim *s, struct sim_exchange *x, uint64_t latency_us)
{
    struct sim_line *l = sim_line(s, x->from, x->to);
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
    struct sim_line *l = sim_line(s, x->from, x->to);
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
static void note_part(struct sim *s, struct sim_line *l, raft_id from, raft_id to, uint64_t age_us)
{
    struct sim_node *sender = &s->nodes[from], *receiver = &s->nodes[to];
    if (sim_net_is_cut(s, from, to))
        return;
    l->moved_us = s->now_us;
    if (receiver->replica && sim_runs(receiver)) {
        replica_append_arrives(receiver->replica, age_us, sim_clock(receiver));
        sim_node_after(receiver);
    }
    if (l->count > 0 && sender->replica && sim_runs(sender) && !sim_net_is_cut(s, to, from)) {
        replica_append_delivers(sender->replica, to, age_us, sim_clock(sender));
        sim_node_after(sender);
    }
}

void sim_bandwidth_event(struct sim *s, const struct sim_event *e)
{
    struct sim_line *l = &s->lines[e->index];
    if (l->generation != e->generation)
        return;
    const uint64_t age_us = s->now_us - s->exchanges[l->first - 1].entered_us;
    advance(s, l);
    while (l->count > 0 && s->exchanges[l->first - 1].served_at <= l->served) {
        struct sim_exchange *x = &s->exchanges[l->first - 1];
        sim_push(s, s->now_us + x->latency_us, SIM_REQUEST, l->first - 1, x->generation);
        l->first = x->line_next;
        l->count--;
        x->on_line = false;
        x->give_up_us = s->now_us + SIM_PEER_TIMEOUT_US;
    }
    next(s, l);
    note_part(s, l, e->index / (SIM_NODES_MAX + 1), e->index % (SIM_NODES_MAX + 1), age_us);
}
