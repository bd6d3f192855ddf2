/*
 * Appends that no leader would send, to one replica: configurations by the dozen, each of members
 * that nobody has heard of, entries of earlier terms, logs that start anywhere. Whatever comes in,
 * the node goes on, keeps its invariants (the rig looks at them after every call), and knows where
 * every member lives that its log may still need.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/command.h"
#include "tests/support/replica_rig.h"
#include "tests/unit/tap.h"

enum { SEEDS = 20, MESSAGES = 40, ENTRIES_MAX = RAFT_CONFIGURATIONS_MAX };

struct garbage {
    struct rig *r;
    struct prng p;
    raft_term term;
    raft_id leader, next_member;
    uint64_t stream;
};

static bool chance(struct garbage *g, uint32_t in)
{
    return prng_chance(&g->p, 1, in);
}

/* Of new members, mostly. */
static struct entry *configuration(struct garbage *g, raft_index index)
{
    struct membership m = {.configuration = {.index = index}};
    struct raft_configuration *c = &m.configuration;
    struct buf b;

    c->count = chance(g, 3) ? 1 + (uint32_t)prng_below(&g->p, RAFT_MEMBERS_MAX) : RAFT_MEMBERS_MAX;
    g->next_member -= chance(g, 4) ? prng_below(&g->p, RAFT_MEMBERS_MAX) : 0;
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id id = g->next_member++;

        c->members[i] = (struct raft_member){.id = id, .flags = RAFT_VOTER};
        m.addresses[i].id = id;
        snprintf(m.addresses[i].name, sizeof m.addresses[i].name, "n%" PRIu64, id);
        snprintf(m.addresses[i].url, sizeof m.addresses[i].url, "http://n%" PRIu64, id);
    }
    buf_init(&b, LIMIT_ENTRY_BYTES);
    ASSERT(membership_encode(&m, &b) > 0);
    struct entry *e = entry_new(RAFT_CONFIGURATION, b.data, b.len);

    buf_release(&b);
    return e;
}

/* Behind what the node has, or somewhere in it. */
static void append(struct garbage *g)
{
    const struct raft *core = rig_core(g->r, 1);
    raft_index last = raft_last_index(core), prev = last;

    if (chance(g, 3)) {
        prev = 1 + prng_below(&g->p, last);
    }
    struct peer_message m = {
        .cluster = g->r->cluster_id,
        .message = {.type = RAFT_APPEND,
                    .from = g->leader,
                    .to = 1,
                    .term = g->term,
                    .prev_index = prev,
                    .prev_term = raft_term_at(core, prev),
                    .entry_count = 1 + (uint32_t)prng_below(&g->p, ENTRIES_MAX),
                    .sent_us = g->r->now_us},
        .stream = ++g->stream,
        .seq = 1,
    };
    m.entries = mem_calloc(m.message.entry_count, sizeof(struct entry *));
    for (uint32_t i = 0; i < m.message.entry_count; i++) {
        raft_index index = prev + 1 + i;

        m.entries[i] = chance(g, 8) ? entry_new(RAFT_NOOP, "", 0) : configuration(g, index);
        entry_place(m.entries[i], index, g->term);
    }
    if (rig_feed_message(g->r, &m) != 0) {
        peer_message_release(&m);
    }
    rig_settle(g->r);
}

static void check_addresses(struct garbage *g)
{
    const struct raft *core = rig_core(g->r, 1);
    const struct raft_configuration *c = raft_configuration_latest(core);

    while (c) {
        for (uint32_t i = 0; i < c->count; i++) {
            REQUIRE(replica_address(rig_replica(g->r, 1), c->members[i].id));
        }
        c = c->index > 0 ? raft_configuration_at(core, c->index - 1) : nullptr;
    }
}

static void one_seed(uint64_t seed)
{
    struct garbage g = {.term = 2, .leader = 2, .next_member = 1000};

    case_row("seed %" PRIu64, seed);
    prng_seed(&g.p, seed);
    g.r = rig_new((struct rig_plan){.alone = true});
    for (int i = 0; i < MESSAGES; i++) {
        if (chance(&g, 4)) {
            g.term++;
            g.leader = 2 + prng_below(&g.p, 2);
        }
        append(&g);
        check_addresses(&g);
    }
    rig_free(g.r);
}

static void odd_configurations(void)
{
    uint64_t seed = test_seed();

    for (uint64_t i = 0; i < SEEDS; i++) {
        one_seed(seed + i);
    }
}

static const struct test_case cases[] = {{"configurations of strangers", odd_configurations}};
CASES_MAIN(cases)
