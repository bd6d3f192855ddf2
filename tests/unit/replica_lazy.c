/* Members that no client needs get and apply their entries in batches, and stop that when it matters. */
#include "tests/support/replica_rig.h"

enum { LAZY_US = 20000, LAZY_ENTRIES = 32, IDLE_US = 1000000, STEP_US = 1000 };

static raft_index last_of(struct rig *r, raft_id id)
{
    return raft_last_index(rig_core(r, id));
}

static struct rig_request *put(struct rig *r)
{
    struct rig_request *q = rig_put(r, 1, "k", "v");
    rig_settle(r);
    return q;
}

/* Node 1 leads, and node 3 is lazy, because node 2 has answered first. */
static struct rig *begin(void)
{
    struct replica_options options = rig_options();
    options.raft.lazy_us = LAZY_US;
    options.raft.lazy_entries = LAZY_ENTRIES;
    options.idle_after_us = IDLE_US;
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    r->held[1][3] = true;
    put(r);
    r->held[1][3] = false;
    rig_run(r, 2 * RIG_HEARTBEAT);
    REQUIRE(r->nodes[3].handed == last_of(r, 1));
    return r;
}

static void steady_writes_share_syncs_and_applies(void)
{
    enum { WRITES = 200 };
    struct rig *r = begin();
    uint64_t syncs = r->nodes[3].persist_last;
    unsigned applies = 0;
    for (int i = 0; i < WRITES; i++) {
        raft_index handed = r->nodes[1].handed;
        CHECK_EQ(put(r)->answers, 1);
        rig_run(r, STEP_US);
        applies += r->nodes[1].handed > handed;
        CHECK(last_of(r, 1) - last_of(r, 3) <= LAZY_US / STEP_US);
        CHECK(last_of(r, 1) - r->nodes[1].handed <= LAZY_US / STEP_US);
    }
    CHECK(r->nodes[3].persist_last - syncs <= WRITES * STEP_US / LAZY_US);
    CHECK(applies <= WRITES * STEP_US / LAZY_US);
    rig_free(r);
}

static void many_entries_do_not_wait(void)
{
    struct rig *r = begin();
    for (int i = 1; i <= LAZY_ENTRIES; i++) {
        put(r);
        CHECK_EQ(last_of(r, 3) == last_of(r, 1), i == LAZY_ENTRIES);
        CHECK_EQ(r->nodes[1].handed == last_of(r, 1), i == LAZY_ENTRIES);
    }
    rig_free(r);
}

static void lazy_follower_takes_over(void)
{
    struct rig *r = begin();
    r->nodes[2].hold.disk = true;
    struct rig_request *q = put(r);
    CHECK_EQ(q->answers, 0);
    rig_run(r, LAZY_US / 10);
    CHECK_EQ(q->answers, 1);
    CHECK_EQ(put(r)->answers, 1);
    rig_free(r);
}

static void reads_make_a_follower_eager(void)
{
    struct rig *r = begin();
    put(r);
    struct rig_request *q = rig_get(r, 3, "k", REPLICA_LINEARIZABLE);
    rig_settle(r);
    CHECK_EQ(q->version, last_of(r, 1));
    for (int i = 0; i < 2; i++) {
        put(r);
        CHECK_EQ(last_of(r, 3), last_of(r, 1));
    }
    rig_run(r, IDLE_US + RIG_HEARTBEAT);
    CHECK(replica_is_idle(rig_replica(r, 3), r->now_us));
    rig_free(r);
}

static void results_and_stale_reads_do_not_wait(void)
{
    struct rig *r = begin();
    put(r);
    struct rig_request *q =
        rig_write(r, 1, (struct rig_write){.key = "k", .value = "v", .client = "c", .seq = 1});
    rig_settle(r);
    CHECK_EQ(q->answers, 1);
    put(r);
    CHECK(r->nodes[1].handed < last_of(r, 1));
    q = rig_get(r, 1, "k", REPLICA_STALE);
    rig_settle(r);
    CHECK_EQ(q->version, last_of(r, 1));
    rig_free(r);
}

static void transfer_does_not_wait(void)
{
    struct rig *r = begin();
    put(r);
    CHECK_EQ(replica_transfer(rig_replica(r, 1), 3, r->now_us, nullptr), 0);
    rig_settle(r);
    CHECK_EQ(rig_leader(r), 3);
    rig_free(r);
}

/* Time passes only for the lazy follower, so the other one's own timeout plays no part. */
static void timeout_of_lazy_follower_elects_the_other(void)
{
    struct rig *r = begin();
    put(r);
    rig_stop(r, 1);
    r->only = 3;
    while (raft_leader(rig_core(r, 3)) == 1)
        rig_run(r, STEP_US);
    rig_sleep(r, 1);
    CHECK(replica_wake_us(rig_replica(r, 2)) <= r->now_us);
    rig_tick(r, 2);
    rig_settle(r);
    CHECK_EQ(rig_leader(r), 2);
    rig_free(r);
}

static const struct test_case cases[] = {
    {"steady writes share the syncs of a lazy follower, and the applies",
     steady_writes_share_syncs_and_applies},
    {"a full batch does not wait", many_entries_do_not_wait},
    {"the lazy follower takes over when a commit is overdue", lazy_follower_takes_over},
    {"a follower that serves reads is eager", reads_make_a_follower_eager},
    {"neither a result nor a stale read waits for a lazy apply",
     results_and_stale_reads_do_not_wait},
    {"a transfer to the lazy follower does not wait", transfer_does_not_wait},
    {"the lazy follower's election timeout makes the other follower campaign",
     timeout_of_lazy_follower_elects_the_other},
};

CASES_MAIN(cases)
