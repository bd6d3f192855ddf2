/* A member whose state is damaged: it keeps its vote and its log, and takes a snapshot that its log has overtaken. */
#include "tests/support/replica_rig.h"

static void put_many(struct rig *r, raft_id id, int count)
{
    for (int i = 0; i < count; i++)
        rig_put(r, id, "k", "v");
    rig_settle(r);
    rig_run(r, 2 * RIG_HEARTBEAT);
}

static struct rig *led_by_first(struct rig_plan plan)
{
    struct rig *r = rig_new(plan);
    rig_elect(r, 1);
    put_many(r, 1, 3);
    return r;
}

static bool serves(struct rig *r, raft_id id)
{
    const struct rig_request *q = rig_get(r, id, "k", REPLICA_STALE);
    rig_settle(r);
    CHECK_EQ(q->answers, 1);
    return q->served;
}

static void halted_member_completes_the_majority(void)
{
    struct rig *r = led_by_first((struct rig_plan){});
    const raft_index applied = replica_applied_index(rig_replica(r, 2));
    rig_stop(r, 3);
    replica_halt(rig_replica(r, 2), r->now_us);
    CHECK(rig_put_now(r, 1, "k", "w") > applied);
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), applied);
    CHECK(!serves(r, 2));
    replica_resume(rig_replica(r, 2), r->now_us);
    rig_run(r, RIG_HEARTBEAT);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), applied + 1);
    CHECK(serves(r, 2));
    rig_free(r);
}

static void halted_member_hands_on_its_log(void)
{
    struct rig *r = led_by_first((struct rig_plan){});
    rig_stop(r, 3);
    replica_halt(rig_replica(r, 2), r->now_us);
    const raft_index written = rig_put_now(r, 1, "k", "w");
    rig_stop(r, 1);
    rig_start(r, 3);
    rig_run(r, 10 * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 3);
    CHECK(replica_applied_index(rig_replica(r, 3)) > written);
    rig_free(r);
}

static void halted_leader_answers_at_once(void)
{
    struct rig *r = led_by_first((struct rig_plan){.voters = 1});
    r->nodes[1].hold.disk = true;
    const struct rig_request *proposed = rig_put(r, 1, "k", "w");
    rig_settle(r);
    replica_halt(rig_replica(r, 1), r->now_us);
    CHECK(proposed->answers == 1 && proposed->answer.outcome == OUTCOME_UNKNOWN);
    const struct rig_request *later = rig_put(r, 1, "k", "x");
    CHECK(later->route == REPLICA_REFUSE && later->answer.outcome == OUTCOME_NOT_APPLIED);
    CHECK_EQ(replica_obstacle(rig_replica(r, 1), r->now_us), REPLICA_REPAIRS);
    r->nodes[1].hold.disk = false;
    rig_settle(r);
    rig_free(r);
}

/* The member must not serve the older state, nor give up the entries after it. */
static void takes_older_state(struct rig *r, raft_id id)
{
    struct rig_snapshot *s = rig_snapshot_take(r, 1);
    const raft_index index = s->cut.index;
    put_many(r, 1, 5);
    CHECK_EQ(rig_snapshot_give(r, id, rig_snapshot_copy(s)), ERR_NOT_FOUND);
    replica_expect_repair(rig_replica(r, id), index + 1);
    CHECK_EQ(rig_snapshot_give(r, id, rig_snapshot_copy(s)), ERR_NOT_FOUND);
    replica_expect_repair(rig_replica(r, id), index);
    r->nodes[id].hold.machine = true;
    CHECK_EQ(rig_snapshot_give(r, id, s), 0);
    rig_settle(r);
    CHECK_EQ(replica_applied_index(rig_replica(r, id)), index);
    CHECK_EQ(rig_disk_last(&r->nodes[id]), index + 5);
    CHECK(replica_refuses_clients(rig_replica(r, id)));
    CHECK(!serves(r, id));
    r->nodes[id].hold.machine = false;
    rig_settle(r);
    CHECK_EQ(replica_applied_index(rig_replica(r, id)), index + 5);
    CHECK(serves(r, id));
    CHECK(!replica_needs_snapshot(rig_replica(r, id), index));
    CHECK_EQ(rig_put_now(r, 1, "k", "w"), index + 6);
    rig_free(r);
}

static void follower_takes_older_state(void)
{
    takes_older_state(led_by_first((struct rig_plan){}), 2);
}

static void only_voter_takes_older_state(void)
{
    takes_older_state(led_by_first((struct rig_plan){.voters = 1}), 1);
}

/* The core is paused then, and would wait for the end of that transfer for as long as it leads. */
static void transfer_ends_during_repair(void)
{
    struct rig *r = led_by_first((struct rig_plan){});
    struct rig_node *n = &r->nodes[1];
    rig_cut(r, 3, true);
    put_many(r, 1, 100);
    rig_checkpoint(r, 1);
    put_many(r, 1, 1);
    n->hold.snapshots = n->hold.install = true;
    rig_cut(r, 3, false);
    rig_run(r, 4 * RIG_HEARTBEAT);
    REQUIRE(n->snapshots_asked == 1);
    struct rig_snapshot *s = rig_snapshot_take(r, 1);
    replica_expect_repair(n->replica, s->cut.index);
    CHECK_EQ(rig_snapshot_give(r, 1, s), 0);
    REQUIRE(replica_installing(n->replica));
    replica_snapshot_sent(n->replica, 3, false, 0, r->now_us);
    n->sending_count = 0;
    n->hold.snapshots = n->hold.install = false;
    rig_run(r, 4 * RIG_HEARTBEAT);
    CHECK(rig_leader(r) == 1 && n->installs == 1);
    CHECK_EQ(r->nodes[3].installs, 1);
    rig_free(r);
}

static void state_of_another_history(void)
{
    struct rig *r = led_by_first((struct rig_plan){});
    struct rig_snapshot *s = rig_snapshot_take(r, 1);
    replica_expect_repair(rig_replica(r, 2), s->cut.index);
    s->cut.term++;
    CHECK_EQ(rig_snapshot_give(r, 2, s), ERR_NOT_FOUND);
    rig_free(r);
}

static void log_is_held(void)
{
    struct replica_options options = rig_options();
    options.trailing_entries = 0;
    struct rig *r = led_by_first((struct rig_plan){.options = &options});
    struct rig_snapshot *s = rig_snapshot_take(r, 1);
    replica_set_damaged(rig_replica(r, 2), true, true);
    put_many(r, 1, 100);
    rig_checkpoint(r, 2);
    CHECK_EQ(r->nodes[2].compactions, 0);
    replica_expect_repair(rig_replica(r, 2), s->cut.index);
    replica_log_space(rig_replica(r, 2), 0);
    rig_checkpoint(r, 2);
    CHECK(r->nodes[2].compacted <= s->cut.index);
    replica_expect_repair(rig_replica(r, 2), 0);
    rig_checkpoint(r, 2);
    CHECK(r->nodes[2].compacted > s->cut.index);
    replica_expect_repair(rig_replica(r, 2), s->cut.index);
    CHECK(!replica_needs_snapshot(rig_replica(r, 2), s->cut.index));
    CHECK_EQ(rig_snapshot_give(r, 2, s), ERR_NOT_FOUND);
    rig_free(r);
}

static void transfer_passes_over_damaged_member(void)
{
    struct rig *r = led_by_first((struct rig_plan){});
    for (raft_id damaged = 2; damaged <= 3; damaged++) {
        replica_peer_condition(rig_replica(r, 1), damaged, PEER_DAMAGED);
        replica_peer_condition(rig_replica(r, 1), 5 - damaged, PEER_SOUND);
        CHECK_EQ(replica_transfer(rig_replica(r, 1), 0, r->now_us, nullptr), 0);
        CHECK_EQ(raft_transfer_target(rig_core(r, 1)), 5 - damaged);
        rig_run(r, RIG_ELECTION);
        CHECK_EQ(replica_transfer(rig_replica(r, 5 - damaged), 1, r->now_us, nullptr), 0);
        rig_run(r, RIG_ELECTION);
    }
    rig_free(r);
}

/* Member 1 leads with a damaged state and a compacted log, 2 is halted, and 3 is sound but behind. */
static struct rig *sound_member_behind(bool second_has_log)
{
    struct replica_options options = rig_options();
    options.trailing_entries = 0;
    struct rig *r = led_by_first((struct rig_plan){.options = &options});
    rig_stop(r, 3);
    rig_run(r, 4 * RIG_ELECTION);
    put_many(r, 1, 100);
    for (raft_id id = 1; id <= (second_has_log ? 1 : 2); id++) {
        rig_checkpoint(r, id);
        REQUIRE(r->nodes[id].compactions > 0);
    }
    r->nodes[1].hold.snapshots = true;
    replica_set_damaged(rig_replica(r, 1), true, true);
    replica_halt(rig_replica(r, 2), r->now_us);
    rig_start(r, 3);
    rig_run(r, 2 * RIG_ELECTION);
    return r;
}

static void yield_for(struct rig *r, int timeouts)
{
    for (int i = 0; i < timeouts; i++) {
        replica_peer_condition(rig_replica(r, 1), 2, PEER_DAMAGED);
        replica_yield(rig_replica(r, 1), r->now_us);
        rig_run(r, RIG_ELECTION);
    }
}

static void damaged_leader_gives_way(void)
{
    struct rig *r = sound_member_behind(true);
    yield_for(r, 20);
    CHECK_EQ(rig_leader(r), 3);
    rig_free(r);
}

static void damaged_leader_returns(void)
{
    struct rig *r = sound_member_behind(false);
    yield_for(r, 20);
    const raft_term term = raft_term_current(rig_core(r, 1));
    yield_for(r, 80);
    CHECK_EQ(rig_leader(r), 1);
    CHECK_EQ(raft_term_current(rig_core(r, 1)), term);
    rig_free(r);
}

static void damaged_leader_stays_alone(void)
{
    struct rig *r = sound_member_behind(true);
    const raft_term term = raft_term_current(rig_core(r, 1));
    rig_stop(r, 2);
    rig_run(r, RIG_ELECTION);
    yield_for(r, 20);
    CHECK_EQ(rig_leader(r), 1);
    CHECK_EQ(raft_term_current(rig_core(r, 1)), term);
    rig_free(r);
}

static const struct test_case cases[] = {
    {"a halted member completes the majority", halted_member_completes_the_majority},
    {"a halted member hands on its log", halted_member_hands_on_its_log},
    {"a halted leader answers its writes at once", halted_leader_answers_at_once},
    {"a follower takes an older state", follower_takes_older_state},
    {"the only voter takes an older state", only_voter_takes_older_state},
    {"a snapshot that fails while the leader replaces its state is sent again",
     transfer_ends_during_repair},
    {"a transfer passes over a damaged member", transfer_passes_over_damaged_member},
    {"a damaged leader gives way to a log that the sound member needs", damaged_leader_gives_way},
    {"it leads again, and stays, if no log reaches that member", damaged_leader_returns},
    {"it stays if no other member could lead", damaged_leader_stays_alone},
    {"a state of another history is refused", state_of_another_history},
    {"the log is held while it fits or a state is on its way, and must continue the state",
     log_is_held},
};
CASES_MAIN(cases)
