/* Relays between replicas: a hub gets a long backlog from another member's disk, one piece at a time. */
#include "tests/support/replica_rig.h"

enum { LEADER = 1, HUB = 2, SENDER = 3, OTHER = 4, VOTERS = 5, VALUE = 10000, BACKLOG = 20 };

static void cut_link(struct rig *r, raft_id a, raft_id b, bool cut)
{
    r->cut[a][b] = r->cut[b][a] = cut;
}

/* The hub misses a backlog that no cache holds. It then reaches only SENDER and OTHER, and they reach only the hub. */
static struct rig *stale_hub(void)
{
    struct replica_options options = rig_options();
    options.append_bytes_max = options.cache_bytes_max = UINT64_C(3) * VALUE;
    struct rig *r = rig_new((struct rig_plan){.voters = VOTERS, .options = &options});
    rig_elect(r, LEADER);
    rig_cut(r, HUB, true);
    for (int i = 0; i < BACKLOG; i++) {
        rig_write(r, LEADER, (struct rig_write){.key = "k", .value_bytes = VALUE});
        rig_settle(r);
    }
    rig_run(r, RIG_HEARTBEAT);
    for (raft_id id = 1; id <= VOTERS; id++)
        rig_cut(r, id, true);
    cut_link(r, HUB, SENDER, false);
    cut_link(r, HUB, OTHER, false);
    return r;
}

/* Lets SENDER alone time out, until its relay waits for a read of the log. */
static void await_read(struct rig *r)
{
    cut_link(r, HUB, OTHER, true);
    r->nodes[SENDER].hold.log_reads = true;
    rig_run(r, UINT64_C(8) * RIG_ELECTION);
    REQUIRE(r->nodes[SENDER].log_read_count > 0);
}

static void hub_is_elected(struct rig *r)
{
    r->nodes[SENDER].hold.log_reads = false;
    cut_link(r, HUB, OTHER, false);
    rig_run(r, UINT64_C(8) * RIG_ELECTION);
    REQUIRE(rig_leader(r) == HUB);
    CHECK(rig_put_now(r, HUB, "k", "v") > BACKLOG);
    rig_free(r);
}

static void hub_gets_the_backlog(void)
{
    hub_is_elected(stale_hub());
}

static void one_piece_at_a_time(void)
{
    struct rig *r = stale_hub();
    await_read(r);
    CHECK_EQ(r->nodes[SENDER].log_read_count, 1);
    rig_log_read_one(r, SENDER, 0);
    REQUIRE(rig_count(r, RAFT_RELAY, SENDER, HUB) == 1);
    CHECK_EQ(rig_find(r, RAFT_RELAY, SENDER, HUB)->m.message.entry_count, 2);
    hub_is_elected(r);
}

static void failures_are_retried(void)
{
    struct rig *r = stale_hub();
    await_read(r);
    rig_log_read_one(r, SENDER, ERR_AGAIN);
    CHECK_EQ(rig_count(r, RAFT_RELAY, SENDER, HUB), 0);
    await_read(r);
    rig_log_read_one(r, SENDER, 0);
    REQUIRE(rig_count(r, RAFT_RELAY, SENDER, HUB) == 1);
    rig_lose(r, rig_find(r, RAFT_RELAY, SENDER, HUB));
    await_read(r);
    hub_is_elected(r);
}

/* Only SENDER has the last entry, and the next leader replaces it. */
static void replaced_log_is_not_sent(void)
{
    struct rig *r = stale_hub();
    cut_link(r, LEADER, SENDER, false);
    rig_put(r, LEADER, "k", "replaced");
    rig_run(r, UINT64_C(2) * RIG_HEARTBEAT);
    cut_link(r, LEADER, SENDER, true);
    const raft_index last = raft_last_index(rig_core(r, SENDER));
    REQUIRE(last > raft_last_index(rig_core(r, OTHER)));
    await_read(r);
    cut_link(r, OTHER, HUB, false);
    cut_link(r, OTHER, VOTERS, false);
    rig_elect(r, OTHER);
    cut_link(r, OTHER, SENDER, false);
    rig_run(r, RIG_ELECTION);
    REQUIRE(raft_term_at(rig_core(r, SENDER), last) == raft_term_current(rig_core(r, OTHER)));
    rig_log_read_one(r, SENDER, 0);
    CHECK_EQ(rig_count(r, RAFT_RELAY, SENDER, HUB), 0);
    rig_free(r);
}

static void full_hub_takes_nothing(void)
{
    struct rig *r = stale_hub();
    const raft_index last = raft_last_index(rig_core(r, HUB));
    replica_disk_space(rig_replica(r, HUB), 0, 0, r->now_us);
    rig_run(r, UINT64_C(8) * RIG_ELECTION);
    CHECK_EQ(raft_last_index(rig_core(r, HUB)), last);
    replica_disk_space(rig_replica(r, HUB), UINT64_MAX, UINT64_MAX, r->now_us);
    hub_is_elected(r);
}

static const struct test_case cases[] = {
    {"a hub gets a backlog from the disks of the others, and is elected", hub_gets_the_backlog},
    {"a peer has one relay at a time, no larger than an append", one_piece_at_a_time},
    {"a relay begins again after a failed read or a lost message", failures_are_retried},
    {"a relay is dropped if its log is replaced during the read", replaced_log_is_not_sent},
    {"a hub without disk space takes no entries until it has some", full_hub_takes_nothing},
};
CASES_MAIN(cases)
