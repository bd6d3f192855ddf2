/* Replicas that differ: the minority is found by the digests that heartbeats bear, and diverged. */
#include <string.h>

#include "tests/support/replica_rig.h"

static const struct digest right = {.hi = 1, .lo = 1}, wrong = {.hi = 2, .lo = 2},
                           other = {.hi = 3, .lo = 3};

static void flushed(struct rig *r, raft_id id, raft_index index, struct digest value)
{
    replica_flushed(rig_replica(r, id), index, value, r->now_us);
}

/* What a follower's heartbeat reply bears. */
static void tell(struct rig *r, raft_id from, raft_id leader)
{
    struct peer_message m = {
        .message = {.type = RAFT_HEARTBEAT_REPLY,
                    .from = from,
                    .to = leader,
                    .term = raft_term_current(rig_core(r, leader))},
        .digest = replica_digest_last(rig_replica(r, from)),
    };

    replica_digest_heard(rig_replica(r, leader), &m, r->now_us);
}

static void heartbeat(struct rig *r)
{
    rig_run(r, 2 * RIG_HEARTBEAT);
    rig_settle(r);
}

static struct rig *three(struct digest first, struct digest second, struct digest third)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    flushed(r, 1, 8, first);
    flushed(r, 2, 8, second);
    flushed(r, 3, 8, third);
    tell(r, 2, 1);
    tell(r, 3, 1);
    heartbeat(r);
    return r;
}

static void equal_states_fence_nobody(void)
{
    struct rig *r = three(right, right, right);

    for (raft_id id = 1; id <= 3; id++) {
        CHECK(!replica_diverged(rig_replica(r, id)));
        CHECK_EQ(replica_digest_disputed(rig_replica(r, id)), 0);
    }
    CHECK_EQ(raft_state(rig_core(r, 1)), RAFT_LEADER);
    rig_free(r);
}

static void a_follower_in_the_minority_is_quarantined(void)
{
    struct rig *r = three(right, right, wrong);
    struct rig_request *q;

    CHECK(!replica_diverged(rig_replica(r, 1)));
    CHECK(!replica_diverged(rig_replica(r, 2)));
    CHECK(replica_diverged(rig_replica(r, 3)));
    q = rig_get(r, 3, "k", REPLICA_STALE);
    rig_settle(r);
    CHECK_EQ(q->answers, 1);
    CHECK_EQ(q->answer.code, ERR_NO_LEADER);
    q = rig_read(r, 3,
                 (struct rig_read){.key = "k", .mode = REPLICA_STALE, .allow_diverged = true});
    rig_settle(r);
    CHECK(q->served); /* who asks for it wants to see what differs */
    q = rig_get(r, 2, "k", REPLICA_LINEARIZABLE);
    rig_settle(r);
    CHECK(q->served);
    rig_put_now(r, 1, "k", "v2"); /* it still votes and appends */
    CHECK_EQ(raft_last_index(rig_core(r, 3)), raft_last_index(rig_core(r, 1)));
    rig_free(r);
}

/* Reads that came before it was known: none is told what the wrong state says. */
static void reads_that_wait_when_it_is_quarantined(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct rig_request *waits, *evaluated;

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    waits = rig_read(r, 3,
                     (struct rig_read){.key = "k",
                                       .mode = REPLICA_STALE,
                                       .min_index = replica_applied_index(rig_replica(r, 3)) + 1});
    r->nodes[3].hold.results = true;
    evaluated = rig_get(r, 3, "k", REPLICA_STALE);
    rig_settle(r);
    CHECK_EQ(evaluated->evaluations, 1);
    flushed(r, 1, 8, right);
    flushed(r, 2, 8, right);
    flushed(r, 3, 8, wrong);
    tell(r, 2, 1);
    tell(r, 3, 1);
    heartbeat(r);
    REQUIRE(replica_diverged(rig_replica(r, 3)));
    CHECK_EQ(waits->answers + evaluated->answers, 0);
    r->nodes[3].hold.results = false;
    rig_put_now(r, 1, "k", "v2"); /* what the one waited for */
    heartbeat(r);
    CHECK_EQ(waits->answers, 1);
    CHECK_EQ(waits->answer.code, ERR_NO_LEADER);
    CHECK_EQ(evaluated->answers, 1);
    CHECK_EQ(evaluated->answer.code, ERR_NO_LEADER);
    rig_free(r);
}

static void a_diverged_node_stands_for_no_election(void)
{
    struct rig *r = three(right, right, wrong);

    rig_cut(r, 1, true);
    rig_run(r, 10 * RIG_ELECTION);
    CHECK_EQ(raft_state(rig_core(r, 3)), RAFT_FOLLOWER);
    CHECK_EQ(rig_leader(r), 2);
    rig_free(r);
}

static void a_leader_in_the_minority_steps_down(void)
{
    struct rig *r = three(wrong, right, right);

    CHECK(replica_diverged(rig_replica(r, 1)));
    CHECK(raft_state(rig_core(r, 1)) != RAFT_LEADER);
    rig_run(r, 10 * RIG_ELECTION);
    CHECK(rig_leader(r) == 2 || rig_leader(r) == 3);
    rig_free(r);
}

static void without_a_majority_it_is_an_alarm(void)
{
    struct rig *r = three(right, wrong, other);

    CHECK_EQ(replica_digest_disputed(rig_replica(r, 1)), 8);
    for (raft_id id = 1; id <= 3; id++) {
        CHECK(!replica_diverged(rig_replica(r, id)));
    }
    rig_free(r);
}

static void agree(struct rig *r, raft_id leader, raft_index index)
{
    for (raft_id id = 1; id <= 3; id++) {
        flushed(r, id, index, right);
        if (id != leader)
            tell(r, id, leader);
    }
    heartbeat(r);
}

static void a_later_majority_ends_the_alarm(void)
{
    struct rig *r = three(right, wrong, other);

    agree(r, 1, 4);
    CHECK_EQ(replica_digest_disputed(rig_replica(r, 1)), 8);
    agree(r, 1, 16);
    CHECK_EQ(replica_digest_disputed(rig_replica(r, 1)), 0);
    rig_free(r);
}

static void the_alarm_ends_at_a_former_leader(void)
{
    struct rig *r = three(right, wrong, other);

    rig_cut(r, 1, true);
    rig_run(r, 10 * RIG_ELECTION);
    rig_cut(r, 1, false);
    rig_run(r, 2 * RIG_ELECTION);
    REQUIRE(rig_leader(r) > 1);
    CHECK_EQ(replica_digest_disputed(rig_replica(r, 1)), 8);
    agree(r, rig_leader(r), 16);
    CHECK_EQ(replica_digest_disputed(rig_replica(r, 1)), 0);
    rig_free(r);
}

static void who_has_not_told_yet_is_waited_for(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    flushed(r, 1, 8, right);
    flushed(r, 2, 8, wrong);
    tell(r, 2, 1);
    heartbeat(r);
    CHECK_EQ(replica_digest_disputed(rig_replica(r, 1)), 0);
    CHECK(!replica_diverged(rig_replica(r, 1)) && !replica_diverged(rig_replica(r, 2)));
    flushed(r, 3, 8, right);
    tell(r, 3, 1);
    heartbeat(r);
    CHECK(replica_diverged(rig_replica(r, 2)));
    rig_free(r);
}

static void digests_of_another_term_say_nothing(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct peer_message m = {.message = {.type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 0},
                             .digest = {.index = 8, .value = wrong}};

    rig_elect(r, 1);
    flushed(r, 1, 8, right);
    replica_digest_heard(rig_replica(r, 1), &m, r->now_us);
    CHECK(!replica_diverged(rig_replica(r, 1)));
    rig_free(r);
}

/* Whenever it ends a flush, the majority has agreed on a later one. */
static void lags_and_differs(raft_id id, raft_index lag, raft_index differs_at)
{
    struct rig *r = three(right, right, right);

    for (raft_index index = 16; index <= 16 + lag; index += 8) {
        for (raft_id quick = 1; quick <= 3; quick++)
            if (quick != id)
                flushed(r, quick, index, right);
        tell(r, 2, 1);
        tell(r, 3, 1);
        heartbeat(r);
    }
    for (raft_index index = 16; index < differs_at; index += 8)
        flushed(r, id, index, right);
    CHECK(!replica_diverged(rig_replica(r, id)));
    flushed(r, id, differs_at, wrong);
    CHECK(replica_diverged(rig_replica(r, id)));
    rig_free(r);
}

static void who_flushes_late_is_quarantined(void)
{
    for (raft_id id = 1; id <= 2; id++) { /* the leader, a follower */
        lags_and_differs(id, 8, 16);
        lags_and_differs(id, 160, 80);
        lags_and_differs(id, 800, 24);
        lags_and_differs(id, 800, 816);
    }
}

static const struct test_case cases[] = {
    {"equal states fence nobody", equal_states_fence_nobody},
    {"a follower in the minority is fenced", a_follower_in_the_minority_is_quarantined},
    {"reads that wait when their node is fenced are refused",
     reads_that_wait_when_it_is_quarantined},
    {"who flushes later than the majority is fenced, too", who_flushes_late_is_quarantined},
    {"a fenced node stands for no election", a_diverged_node_stands_for_no_election},
    {"a leader in the minority steps down", a_leader_in_the_minority_steps_down},
    {"without a majority it is an alarm", without_a_majority_it_is_an_alarm},
    {"a later majority ends the alarm", a_later_majority_ends_the_alarm},
    {"the alarm ends at a former leader", the_alarm_ends_at_a_former_leader},
    {"who has not told yet is waited for", who_has_not_told_yet_is_waited_for},
    {"digests of another term say nothing", digests_of_another_term_say_nothing},
};

CASES_MAIN(cases)
