/* Faults of the network between nodes, which the proxy injects; see fault.h. */
#include <string.h>

#include "lib/check/run/fault/fault.h"

enum {
    DELAY_MIN_MS = 10,
    DELAY_MAX_MS = 150,
    SLOW_BYTES_A_MS = 200, /* bandwidth of a throttled link */
    LOSS_MIN = 20,         /* per 1,000 packets */
    LOSS_MAX = 150,
};

/* A partition within a site leaves the links to the other site alone, so that a leader which has been
 * replaced can still talk to the partner. */
static uint32_t all_members(const struct fault_run *f)
{
    return fleet_site_members(f->fleet, f->site);
}

static void set_cut(struct fleet *c, int from, int to, bool cut)
{
    struct proxy_link link = proxy_get(c->proxy, (unsigned)from, (unsigned)to);
    link.cut = cut;
    proxy_set(c->proxy, (unsigned)from, (unsigned)to, &link);
}

/* Cuts or restores the link from each node in `from` to each node in `to`. */
static void cut_ways(struct fleet *c, uint32_t from, uint32_t to, bool cut)
{
    for (int i = 0; i < PROXY_NODES_MAX; i++)
        for (int j = 0; j < PROXY_NODES_MAX; j++)
            if (i != j && from >> i & 1 && to >> j & 1)
                set_cut(c, i, j, cut);
}

static void cut_both(struct fault_run *f, uint32_t a, uint32_t b, bool cut)
{
    cut_ways(f->fleet, a, b, cut);
    cut_ways(f->fleet, b, a, cut);
}

/* ---- partition ---- */

static void halves(struct fault_run *f)
{
    f->targets = fault_minority(f);
    fault_say_members(f, f->targets);
    fault_say(f, " | ");
    fault_say_members(f, all_members(f) & ~f->targets);
    cut_both(f, f->targets, all_members(f) & ~f->targets, true);
}

static void leader_alone(struct fault_run *f)
{
    int leader = fault_leader(f);
    f->targets = leader >= 0 ? 1U << leader : fault_minority(f);
    fault_say(f, "isolated: ");
    fault_say_members(f, f->targets);
    cut_both(f, f->targets, all_members(f) & ~f->targets, true);
}

static void one_way(struct fault_run *f)
{
    uint32_t rest = all_members(f);
    f->targets = fault_minority(f);
    rest &= ~f->targets;
    bool deaf = prng_chance(&f->prng, 1, 2);
    fault_say(f, deaf ? "cannot receive: " : "cannot send: ");
    fault_say_members(f, f->targets);
    cut_ways(f->fleet, deaf ? rest : f->targets, deaf ? f->targets : rest, true);
}

/* Each node reaches only its two neighbours. A ring of three would cut nothing, so with three
 * nodes the link between the first and the last is cut. */
static void ring(struct fault_run *f)
{
    int order[PROXY_NODES_MAX], count = 0;
    uint32_t left = all_members(f);
    fault_say(f, "ring:");
    for (int one = fault_pick(f, left); one >= 0; one = fault_pick(f, left)) {
        order[count++] = one;
        left &= ~(1U << one);
        fault_say(f, " %s", f->fleet->members[one].name);
    }
    for (int i = 0; i < count; i++)
        for (int j = i + 1; j < count; j++) {
            bool round = i == 0 && j == count - 1 && count > 3;
            if (j > i + 1 && !round)
                cut_both(f, 1U << order[i], 1U << order[j], true);
        }
}

static void flapping(struct fault_run *f)
{
    halves(f);
    fault_say(f, ", flapping");
    f->on = true;
}

static void (*const partitions[])(struct fault_run *f) = {halves, leader_alone, one_way, ring,
                                                          flapping};

static void begin_partition(struct fault_run *f)
{
    partitions[prng_below(&f->prng, sizeof(partitions) / sizeof(partitions[0]))](f);
}

static void tick_partition(struct fault_run *f)
{
    if (!f->on || !prng_chance(&f->prng, 1, 3))
        return;
    uint32_t rest = all_members(f) & ~f->targets;
    bool cut = proxy_get(f->fleet->proxy, (unsigned)__builtin_ctz(f->targets),
                         (unsigned)__builtin_ctz(rest))
                   .cut;
    cut_both(f, f->targets, rest, !cut);
}

static void end_partition(struct fault_run *f)
{
    cut_both(f, UINT32_MAX, UINT32_MAX, false);
}

/* ---- between the sites ---- */

static uint32_t other_sites(const struct fleet *c, unsigned site)
{
    uint32_t members = 0;
    for (unsigned other = 0; other < c->sites; other++)
        members |= other != site ? fleet_site_members(c, other) : 0;
    return members;
}

void fault_cut_site(struct fleet *c, unsigned site)
{
    cut_ways(c, fleet_site_members(c, site), other_sites(c, site), true);
    cut_ways(c, other_sites(c, site), fleet_site_members(c, site), true);
}

static void begin_sites(struct fault_run *f)
{
    bool both = prng_chance(&f->prng, 1, 2);
    f->targets = all_members(f);
    fault_say(f, "%s the other site%s: ", both ? "cut off from" : "cannot send to",
              f->fleet->sites > 2 ? "s" : "");
    fault_say_members(f, f->targets);
    if (both)
        fault_cut_site(f->fleet, f->site);
    else
        cut_ways(f->fleet, f->targets, other_sites(f->fleet, f->site), true);
}

/* ---- slow, lossy ---- */

/* Applies `draw` to each directed link independently, leaving about a third of them unchanged. */
static void disturb(struct fault_run *f, void (*draw)(struct fault_run *f, struct proxy_link *link))
{
    for (unsigned i = 0; i < f->fleet->count; i++)
        for (unsigned j = 0; j < f->fleet->count; j++) {
            if (i == j || prng_chance(&f->prng, 1, 3))
                continue;
            struct proxy_link link = proxy_get(f->fleet->proxy, i, j);
            draw(f, &link);
            proxy_set(f->fleet->proxy, i, j, &link);
        }
}

static void draw_slow(struct fault_run *f, struct proxy_link *link)
{
    link->delay_ms = DELAY_MIN_MS + (uint32_t)prng_below(&f->prng, DELAY_MAX_MS - DELAY_MIN_MS + 1);
    link->jitter_ms = (uint32_t)prng_below(&f->prng, link->delay_ms + 1);
    link->bytes_a_ms = prng_chance(&f->prng, 1, 4) ? SLOW_BYTES_A_MS : 0;
}

static void draw_lossy(struct fault_run *f, struct proxy_link *link)
{
    link->loss_per_mille = LOSS_MIN + (uint32_t)prng_below(&f->prng, LOSS_MAX - LOSS_MIN + 1);
}

static void begin_slow(struct fault_run *f)
{
    fault_say(f, "delays of up to %d ms, plus as much jitter", DELAY_MAX_MS);
    disturb(f, draw_slow);
}

static void begin_lossy(struct fault_run *f)
{
    fault_say(f, "up to %d %% packet loss", LOSS_MAX / 10);
    disturb(f, draw_lossy);
}

static void clear_slow(struct fault_run *, struct proxy_link *link)
{
    link->delay_ms = link->jitter_ms = link->bytes_a_ms = 0;
}

static void clear_lossy(struct fault_run *, struct proxy_link *link)
{
    link->loss_per_mille = 0;
}

static void clear_links(struct fault_run *f,
                        void (*clear)(struct fault_run *f, struct proxy_link *link))
{
    for (unsigned i = 0; i < f->fleet->count; i++)
        for (unsigned j = 0; j < f->fleet->count; j++) {
            struct proxy_link link = proxy_get(f->fleet->proxy, i, j);
            clear(f, &link);
            proxy_set(f->fleet->proxy, i, j, &link);
        }
}

static void end_slow(struct fault_run *f)
{
    clear_links(f, clear_slow);
}

static void end_lossy(struct fault_run *f)
{
    clear_links(f, clear_lossy);
}

const struct fault fault_partition = {"partition",    "partition the network in one of five ways",
                                      FAULT_OF_LINK,  begin_partition,
                                      tick_partition, end_partition};
const struct fault fault_halves = {
    "partition-halves", "separate a minority from the other nodes", FAULT_OF_LINK, halves, nullptr,
    end_partition};
const struct fault fault_alone = {
    "partition-leader", "isolate the leader", FAULT_OF_LINK, leader_alone, nullptr, end_partition};
const struct fault fault_one_way = {
    "partition-one-way",
    "block either the incoming or the outgoing traffic of a minority",
    FAULT_OF_LINK,
    one_way,
    nullptr,
    end_partition};
const struct fault fault_ring = {"partition-ring", "let each node reach only its two neighbours",
                                 FAULT_OF_LINK,    ring,
                                 nullptr,          end_partition};
const struct fault fault_flapping = {
    "partition-flapping", "repeatedly separate and reconnect a minority",
    FAULT_OF_LINK,        flapping,
    tick_partition,       end_partition};
const struct fault fault_sites = {"partition-sites",
                                  "cut a cluster of a mirror or a shard off from the others",
                                  FAULT_OF_LINK | FAULT_OF_SITES,
                                  begin_sites,
                                  nullptr,
                                  end_partition};
const struct fault fault_slow = {"slow",        "delay the links between nodes, and throttle some",
                                 FAULT_OF_LINK, begin_slow,
                                 nullptr,       end_slow};
const struct fault fault_lossy = {"lossy",       "lose packets and reset connections between nodes",
                                  FAULT_OF_LINK, begin_lossy,
                                  nullptr,       end_lossy};
