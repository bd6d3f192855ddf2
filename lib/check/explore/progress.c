/*
 * The check of progress: from any state, a majority elects a leader even if its members reach only one of them, the hub.
 *
 * Every majority is tried with every hub, on one fair schedule. The messages in flight are lost, and the members then time out
 * in turn. After each timeout, all writes complete and all messages on the working links arrive.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/explore/explore_internal.h"

/* The bounds of one trial. Several rounds of timeouts are needed, because a leader steps down,
 * learns the hub's term, asks for pre-votes, and relays its log, which may begin another term. */
enum { ROUNDS_MAX = 8, QUEUE_MAX = 256 };

struct trial {
    const struct expansion *x;
    uint32_t members, hub; /* a set of positions in `nodes`, and one of them */
    uint32_t nodes[EXPLORE_NODES_MAX];
    uint32_t queue[QUEUE_MAX], sent, delivered;
    bool cut;
    const char *violation;
};

static const struct view *view_in(const struct trial *t, uint32_t node)
{
    return &store_node(t->x->store, t->nodes[node])->view;
}

static bool goes_on(const struct trial *t)
{
    return !t->cut && !t->violation;
}

static void happen_to(struct trial *t, uint32_t node, uint32_t event)
{
    const struct result *o = step_node(t->x->scratch, t->nodes[node], event);
    t->cut = o->cut;
    t->violation = o->violation;
    t->nodes[node] = o->node;
    for (uint32_t i = 0; i < o->count; i++) {
        const uint32_t to = store_message(t->x->store, o->messages[i])->to - 1u;
        if (t->members >> to & 1 && (node == t->hub || to == t->hub))
            t->queue[t->sent++ % QUEUE_MAX] = o->messages[i];
    }
    ASSERT(t->sent - t->delivered <= QUEUE_MAX);
}

static void complete_writes(struct trial *t, uint32_t node)
{
    while (goes_on(t) && view_in(t, node)->write_count > 0)
        happen_to(t, node, event_of(EXPLORE_PERSISTED, 0, 0));
}

/* Lets a node time out, and delivers all messages that follow. Returns true if the node then leads,
 * and has committed its whole log. */
static bool time_out(struct trial *t, uint32_t node)
{
    happen_to(t, node, event_of(EXPLORE_TIMEOUT, 0, 0));
    complete_writes(t, node);
    while (goes_on(t) && t->delivered < t->sent) {
        const uint32_t message = t->queue[t->delivered++ % QUEUE_MAX];
        const uint32_t to = store_message(t->x->store, message)->to - 1u;
        happen_to(t, to, EVENT_MESSAGE | message);
        complete_writes(t, to);
    }
    const struct view *v = view_in(t, node);
    return v->state == RAFT_LEADER && v->commit == v->last;
}

static const char *try_hub(const struct expansion *x, const struct state *s, uint32_t members,
                           uint32_t hub)
{
    struct trial t = {.x = x, .members = members, .hub = hub};
    memcpy(t.nodes, s->items, x->node_count * sizeof(t.nodes[0]));
    for (uint32_t turn = 0; turn < ROUNDS_MAX * x->node_count; turn++) {
        const uint32_t node = turn % x->node_count;
        if (members >> node & 1 && (time_out(&t, node) || !goes_on(&t)))
            return t.violation;
    }
    return "Progress: a majority that one of its members can reach elects a leader";
}

const char *check_progress(const struct expansion *x, const struct state *s)
{
    const uint32_t voters = (uint32_t)x->options->nodes;
    const char *violation = nullptr;
    for (uint32_t members = 1; members < 1u << voters; members++)
        for (uint32_t hub = 0; hub < voters && !violation; hub++)
            if ((uint32_t)__builtin_popcount(members) > voters / 2 && members >> hub & 1)
                violation = try_hub(x, s, members, hub);
    return violation;
}
