/*
 * Address discovery (lib/policy/discovery.h) on the simulated network. It is active only in runs
 * with the trait "moves"; in other runs every message finds its receiver.
 *
 * Node N listens at http://nN:PORT, and its port number grows with each move. A node sends to
 * the port that its discovery last gave it. Nothing answers on a former port.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

#define SIM_NO_PORT UINT32_MAX

/* What every node says of itself. These runs have no copies of a directory, so it only shows that
 * the node does not run release 0.5.0. */
static const struct incarnation incarnation = {.run = 1, .arrived = 1, .committed = 1};

struct sim_hello {
    uint64_t generation;
    uint32_t index;
    struct discovery_question question;
    raft_id from, to;
    uint32_t port;
    uint64_t from_life, to_life;
    bool settled; /* the sender has received the answer or a failure */
    bool waiting; /* the receiver is verifying the sender's claimed address */

    /* the answer */
    char url[LIMIT_URL_BYTES + 1];
    struct member_address members[RAFT_MEMBERS_MAX];
    uint32_t member_count;
    enum discovery_reach reach;
};

/* ---- addresses ---- */

struct member_address sim_address(raft_id id, uint32_t port)
{
    struct member_address a = {.id = id};
    snprintf(a.name, sizeof(a.name), "n%" PRIu64, id);
    snprintf(a.url, sizeof(a.url), "http://n%" PRIu64 ":%u", id, port);
    return a;
}

static raft_id host_of(const char *url)
{
    return strtoull(url + strlen("http://n"), nullptr, 10);
}

uint32_t sim_port_of(const char *url)
{
    return (uint32_t)strtoul(strrchr(url, ':') + 1, nullptr, 10);
}

bool sim_finds(const struct sim *s, raft_id from, raft_id to)
{
    return !sim_has(s, SIM_WITH_MOVES) || s->nodes[from].routes[to] == s->nodes[to].port;
}

/* As in the real node, discovery is suspended during shutdown. */
static bool is_active(const struct sim_node *n)
{
    return n->discovery && !n->ledger.stopping;
}

/* ---- hellos ---- */

/* A hello never moves in memory, because discovery holds a pointer to it while it verifies a
 * claim. */
static struct sim_hello *hello_new(struct sim *s)
{
    for (size_t i = 0; i < s->hello_count; i++) {
        struct sim_hello *h = s->hellos[i];
        if (h->settled && (!h->waiting || s->nodes[h->to].life != h->to_life))
            return h;
    }
    s->hellos =
        sim_space(s->hellos, &s->hello_space, s->hello_count + 1, sizeof(struct sim_hello *));
    struct sim_hello *h = mem_alloc(sizeof(*h));
    h->index = (uint32_t)s->hello_count;
    s->hellos[s->hello_count++] = h;
    return h;
}

static void later(struct sim *s, const struct sim_hello *h, enum sim_event_kind kind,
                  uint64_t at_us)
{
    sim_push(s, at_us, kind, h->index, h->generation);
}

static void ask(void *self, const struct discovery_question *q)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    struct sim_hello *h = hello_new(s);
    uint64_t at_us;
    h->generation = ++s->generation;
    h->question = *q;
    h->from = n->id;
    h->from_life = n->life;
    h->to = host_of(q->url);
    h->port = sim_port_of(q->url);
    h->settled = h->waiting = false;
    ASSERT(h->to >= 1 && h->to <= s->node_count);
    later(s, h, SIM_HELLO_FAILED, s->now_us + 1000 * (uint64_t)q->timeout_ms);
    if (sim_net_link(s, h->from, h->to, &at_us))
        later(s, h, SIM_HELLO, at_us);
}

static void send_back(struct sim *s, struct sim_hello *h, enum sim_event_kind kind)
{
    uint64_t at_us;
    h->waiting = false;
    if (sim_net_link(s, h->to, h->from, &at_us))
        later(s, h, kind, at_us);
}

static void reply(void *self, void *request, enum discovery_reach reach)
{
    struct sim_node *n = self;
    struct sim_hello *h = request;
    SIM_MUST(n, h->waiting && h->to == n->id, "answers a hello that is not pending");
    memcpy(h->url, n->advertised.url, sizeof(h->url));
    h->member_count = discovery_list(n->discovery, h->members);
    h->reach = reach;
    send_back(n->sim, h, SIM_HELLO_ANSWER);
}

static void arrive(struct sim *s, struct sim_hello *h)
{
    struct sim_node *n = &s->nodes[h->to];
    const struct sim_node *from = &s->nodes[h->from];
    if (!n->replica || n->port != h->port || from->life != h->from_life) {
        send_back(s, h, SIM_HELLO_FAILED);
        return;
    }
    if (!sim_runs(n)) {
        later(s, h, SIM_HELLO, sim_resumes_us(n));
        return;
    }
    h->waiting = true;
    h->to_life = n->life;
    if (h->question.request || !is_active(n) ||
        !discovery_claimed(n->discovery, from->id, from->advertised.url, &incarnation, h,
                           sim_clock(n)))
        reply(n, h, DISCOVERY_REACHED_KNOWN);
}

static void settle(struct sim *s, struct sim_hello *h, enum sim_event_kind kind)
{
    struct sim_node *n = &s->nodes[h->from];
    const struct discovery_hello answer = {.id = h->to,
                                           .url = h->url,
                                           .members = h->members,
                                           .member_count = h->member_count,
                                           .reach = h->reach,
                                           .incarnation = incarnation};
    bool lives = n->life == h->from_life;
    if (lives && !sim_runs(n)) {
        later(s, h, kind, sim_resumes_us(n));
        return;
    }
    if (lives && is_active(n))
        discovery_answered(n->discovery, &h->question, kind == SIM_HELLO_ANSWER ? &answer : nullptr,
                           sim_clock(n));
    h->settled = true; /* set last, because a new hello could otherwise reuse the slot */
}

void sim_hello_event(struct sim *s, const struct sim_event *e)
{
    struct sim_hello *h = s->hellos[e->index];
    if (h->generation != e->generation || h->settled)
        return;
    if (e->kind == SIM_HELLO)
        arrive(s, h);
    else
        settle(s, h, e->kind);
}

void sim_hellos_free(struct sim *s)
{
    for (size_t i = 0; i < s->hello_count; i++)
        mem_free(s->hellos[i]);
    mem_free(s->hellos);
}

/* ---- callbacks of a node's discovery ---- */

static void route(void *self, raft_id id, const char *url)
{
    struct sim_node *n = self;
    SIM_MUST(n, host_of(url) == id, "confuses the address of one member with that of another");
    n->routes[id] = sim_port_of(url);
}

static void report(void *self, enum discovery_event event, const struct member_address *member,
                   const char *url)
{
    static const char *const deeds[] = {[DISCOVERY_MEMBER_MOVED] = "finds",
                                        [DISCOVERY_MOVE_WRITTEN] = "logs the address of",
                                        [DISCOVERY_SELF_MOVED] =
                                            "knows that the log is wrong about",
                                        [DISCOVERY_UNREACHABLE] = "is not reached by",
                                        [DISCOVERY_LOOPBACK] = "has a loopback address for"};
    struct sim_node *n = self;
    SIM_MUST(n, event != DISCOVERY_COPY_HEARD, "takes a member that has moved for a copy");
    sim_note(n->sim, n->id, "%s %s: %s", deeds[event], member->name, url);
}

void sim_discovery_start(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (!sim_has(s, SIM_WITH_MOVES))
        return;
    const struct discovery_io io = {
        .self = n, .ask = ask, .reply = reply, .route = route, .report = report};
    struct discovery_options o = {.id = n->id,
                                  .advertise = n->advertised.url,
                                  .election_timeout_us = n->election_us,
                                  .copies = &n->copies};
    for (; o.seed_count < s->seed_count; o.seed_count++)
        o.seeds[o.seed_count] = s->seeds[o.seed_count].url;
    for (raft_id id = 0; id <= SIM_NODES_MAX; id++)
        n->routes[id] = SIM_NO_PORT;
    n->advertised = sim_address(n->id, n->port);
    n->discovery = mem_alloc(sizeof(*n->discovery));
    discovery_init(n->discovery, &o, &io, n->replica);
    discovery_membership(n->discovery, replica_membership(n->replica));
    discovery_state_changed(n->discovery);
}

void sim_discovery_end(struct sim_node *n)
{
    mem_free(n->discovery);
    n->discovery = nullptr;
}

void sim_discovery_poll(struct sim_node *n)
{
    if (is_active(n))
        discovery_poll(n->discovery, sim_clock(n));
}

void sim_discovery_iterate(struct sim_node *n)
{
    if (is_active(n))
        discovery_iterate(n->discovery, sim_clock(n));
}
