/* When a leader gives up its office: the decision, and the replica that carries it out. Member 1 leads at first. */
#include "lib/replica/hand_over.h"
#include "tests/support/replica_rig.h"
#include "tests/support/timings.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)
enum { SLOW_ROUNDS = 12, ZONE_ROUNDS = 10, REST_ROUNDS = 48, MANY_ROUNDS = 200 };

static struct test_timings t;
static struct leadership_facts facts;
static struct leadership_decision decision;

static void begin(void)
{
    test_timings_init(&t, 3);
    facts = (struct leadership_facts){.timings = &t.table,
                                      .members = &t.members,
                                      .self = 1,
                                      .round_us = 500 * MS,
                                      .by_speed = true,
                                      .may_transfer = true,
                                      .able = 7,
                                      .fit = 6,
                                      .match = {9, 8, 9}};
    decision = (struct leadership_decision){};
}

/* Returns the round in which the leader leaves, or 0 if it stays. */
static unsigned leaves_within(unsigned rounds)
{
    for (unsigned round = 1; round <= rounds; round++) {
        const struct leadership_memory before = decision.memory;
        decision = leadership_decide(&facts, &before);
        if (decision.reason != LEADERSHIP_NO_REASON)
            return round;
    }
    return 0;
}

static void slow_disk(void)
{
    t.table.rows[0].sync_us = 400 * MS;
}

static void slow_processor(void)
{
    t.table.rows[0].pause_us = 200 * MS;
    t.table.rows[1].has_spare_processor = t.table.rows[2].has_spare_processor = true;
}

static void slow_links(void)
{
    test_timings_links_of(&t, 1, LINK_WORKS, 200 * MS);
}

static void broken_links(void)
{
    test_timings_links_of(&t, 1, LINK_DROPS_LARGE, MS);
}

static void (*const faults[])(void) = {slow_disk, slow_processor, broken_links, slow_links};
enum { FAULTS = sizeof(faults) / sizeof(faults[0]) };

static void slow_leader_hands_over(void)
{
    for (size_t i = 0; i < FAULTS; i++) {
        case_row("fault %zu", i);
        begin();
        CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
        faults[i]();
        CHECK_EQ(leaves_within(MANY_ROUNDS), SLOW_ROUNDS);
        CHECK(decision.reason == LEADERSHIP_SLOW && decision.successor == 3);
        facts.by_speed = false;
        facts.stuck_us = 100 * SECOND;
        CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    }
}

static void passing_or_common_slowness_changes_nothing(void)
{
    begin();
    for (int i = 0; i < 10; i++) {
        slow_disk();
        CHECK_EQ(leaves_within(SLOW_ROUNDS - 1), 0);
        t.table.rows[0].sync_us = MS;
        CHECK_EQ(leaves_within(SLOW_ROUNDS / 2), 0);
    }
    slow_disk();
    t.table.rows[1].sync_us = t.table.rows[2].sync_us = 150 * MS;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    t.table.rows[2].sync_us = MS; /* it would still wait for one of the others */
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
}

static void successor_would_inherit_the_load(void)
{
    begin();
    t.table.rows[0].pause_us = 70 * MS;
    t.table.rows[0].sync_us = 300 * MS;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    facts.preferred = 1;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    t.table.rows[1].has_spare_processor = true;
    CHECK(leaves_within(MANY_ROUNDS) == SLOW_ROUNDS && decision.successor == 2);
    begin();
    t.table.rows[0].pause_us = 70 * MS;
    t.table.rows[0].sync_us = 900 * MS; /* its pauses do not explain that */
    CHECK_EQ(leaves_within(MANY_ROUNDS), SLOW_ROUNDS);
}

static void rest_only_postpones_a_hand_over(void)
{
    static const struct {
        unsigned own_rests, quick_rounds, waits;
    } rows[] = {{0, 0, REST_ROUNDS},
                {1, 0, 2 * REST_ROUNDS},
                {7, REST_ROUNDS - 1, 16 * REST_ROUNDS},
                {7, REST_ROUNDS, REST_ROUNDS}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("row %zu", i);
        begin();
        t.table.rows[1].rests = t.table.rows[2].rests = true;
        facts.own_rests = rows[i].own_rests;
        CHECK_EQ(leaves_within(rows[i].quick_rounds), 0);
        slow_disk();
        CHECK_EQ(leaves_within(5 * MANY_ROUNDS), rows[i].waits + SLOW_ROUNDS);
        CHECK(decision.reason == LEADERSHIP_SLOW && decision.successor == 3);
    }
    begin();
    t.table.rows[2].rests = true;
    facts.preferred = 4;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    slow_disk();
    CHECK(leaves_within(MANY_ROUNDS) == SLOW_ROUNDS && decision.successor == 2);
}

static void wavering_timings_end_in_an_abstention(void)
{
    unsigned spells = 0;
    begin();
    for (; decision.reason == LEADERSHIP_NO_REASON && spells < 10; spells++) {
        t.table.rows[0].sync_us = MS;
        CHECK_EQ(leaves_within(1), 0);
        slow_disk();
        leaves_within(SLOW_ROUNDS - 1);
    }
    CHECK(spells == 2 && decision.reason == LEADERSHIP_SLOW && decision.successor == 0);
}

static void successor_must_be_trusted(void)
{
    begin();
    slow_disk();
    t.table.rows[1].lag_us = t.table.rows[2].lag_us = 5 * SECOND;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    t.table.count = 1; /* the others have sent no row yet */
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    t.table.count = 3;
    test_timings_link(&t, 3, (struct timing_link){1, LINK_DOWN, 0});
    CHECK(leaves_within(MANY_ROUNDS) > 0 && decision.successor == 3);
}

static void member_without_row_succeeds_only_a_failed_leader(void)
{
    begin();
    t.table.count = 1;
    test_timings_links_of(&t, 1, LINK_DOWN, 0);
    CHECK(leaves_within(MANY_ROUNDS) == SLOW_ROUNDS && decision.successor == 3);
}

static void preferred_zone_yields_only_to_a_fault(void)
{
    for (size_t i = 0; i < FAULTS; i++) {
        const bool is_fault = faults[i] != slow_links;
        case_row("fault %zu", i);
        begin();
        faults[i]();
        facts.preferred = 1;
        CHECK_EQ(leaves_within(MANY_ROUNDS), is_fault ? SLOW_ROUNDS : 0);
        decision = (struct leadership_decision){};
        facts.self = 2;
        facts.fit = 5;
        CHECK_EQ(leaves_within(MANY_ROUNDS), is_fault ? 0 : ZONE_ROUNDS);
    }
    begin();
    slow_disk();
    facts.preferred = 3;
    CHECK(leaves_within(MANY_ROUNDS) > 0 && decision.successor == 2);
}

static void leader_abstains_if_no_transfer_can_succeed(void)
{
    begin();
    slow_links();
    facts.fit = 0;
    CHECK_EQ(leaves_within(MANY_ROUNDS), SLOW_ROUNDS * 3 / 2 + 1);
    CHECK(decision.reason == LEADERSHIP_SLOW && decision.successor == 0);
    facts.may_transfer = false;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
}

static void stuck_leader_abstains_if_the_others_can_commit(void)
{
    begin();
    facts.stuck_us = 4 * SECOND;
    CHECK_EQ(leaves_within(1), 0);
    facts.stuck_us = 6 * SECOND;
    CHECK(leaves_within(1) == 1 && decision.reason == LEADERSHIP_STUCK && decision.successor == 0);
    facts.able = 3;
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    facts.able = 7;
    test_timings_link(&t, 2, (struct timing_link){3, LINK_DOWN, 0});
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
}

/* Member 2 alone reaches a majority: the leader and member 4, which the leader does not reach. */
static void cut_off_leader_counts_the_voters_of_its_successor(void)
{
    static const raft_id down[][2] = {{1, 4}, {1, 5}, {2, 3}, {2, 5}, {3, 4}, {3, 5}};
    begin();
    test_timings_init(&t, 5);
    for (size_t i = 0; i < sizeof(down) / sizeof(down[0]); i++)
        test_timings_link(&t, down[i][0], (struct timing_link){down[i][1], LINK_DOWN, 0});
    test_timings_link(&t, 1, (struct timing_link){3, LINK_DROPS_LARGE, MS});
    CHECK_EQ(leaves_within(MANY_ROUNDS), 0);
    facts.silent = 0b11000;
    CHECK(leaves_within(MANY_ROUNDS) > 0 && decision.successor == 2);
}

/* ---- with replicas ---- */

static struct rig *measured_rig(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    test_timings_init(&t, 3);
    r->options.hands_over = true;
    for (raft_id id = 1; id <= 3; id++) {
        rig_stop(r, id);
        rig_start(r, id);
        replica_set_timings(rig_replica(r, id), &t.table);
    }
    rig_elect(r, 1);
    return r;
}

/* Whoever leads has a slow disk. Returns the changes of leader. */
static unsigned run_with_heavy_load(struct rig *r, unsigned seconds)
{
    unsigned changes = 0;
    for (unsigned i = 0; i < seconds; i++) {
        const raft_id leader = rig_leader(r);
        for (raft_id id = 1; id <= 3; id++) {
            t.table.rows[id - 1].sync_us = id == leader ? 400 * MS : MS;
            t.table.rows[id - 1].rests = replica_rests(rig_replica(r, id), r->now_us);
        }
        rig_run(r, SECOND);
        changes += rig_leader(r) != leader;
    }
    return changes;
}

static void load_that_follows_the_leader_does_not_flap(void)
{
    struct rig *r = measured_rig();
    CHECK_EQ(run_with_heavy_load(r, 30), 2);
    CHECK_EQ(run_with_heavy_load(r, 20), 1);
    CHECK_EQ(run_with_heavy_load(r, 550), 5);
    CHECK_EQ(run_with_heavy_load(r, 1200), 4);
    rig_free(r);
}

static void probe_for(struct rig *r, uint64_t time_us)
{
    for (const uint64_t until_us = r->now_us + time_us; r->now_us < until_us; rig_run(r, 100 * MS))
        for (raft_id id = 1; id <= 3; id++)
            replica_probe_read(rig_replica(r, id), r->now_us);
}

static bool lags(struct rig *r, raft_id id)
{
    return replica_lags(rig_replica(r, id), r->now_us);
}

static void member_lags_until_it_has_applied_a_read_index(void)
{
    struct rig *r = measured_rig();
    CHECK(lags(r, 1) && lags(r, 2));
    r->nodes[3].hold.machine = true;
    rig_put_now(r, 1, "k", "v");
    probe_for(r, 200 * MS);
    CHECK(!lags(r, 1) && !lags(r, 2) && lags(r, 3));
    r->nodes[3].hold.machine = false;
    probe_for(r, 20 * SECOND);
    CHECK(replica_lag_us(rig_replica(r, 3), r->now_us) < 500 * MS);
    r->nodes[3].hold.disk = true;
    rig_put_now(r, 1, "k", "w");
    probe_for(r, 3 * SECOND);
    CHECK(!lags(r, 3));
    probe_for(r, 3 * SECOND);
    CHECK(!lags(r, 1) && !lags(r, 2) && lags(r, 3));
    r->nodes[3].hold.disk = false;
    probe_for(r, SECOND);
    CHECK(!lags(r, 3));
    rig_free(r);
}

static const struct test_case cases[] = {
    {"a slow leader hands over to the voter with the longest log, unless that is turned off",
     slow_leader_hands_over},
    {"a leader stays if its slowness passes, or if no other would be quicker",
     passing_or_common_slowness_changes_nothing},
    {"a busy leader leaves only for a member that has processor time to spare",
     successor_would_inherit_the_load},
    {"a rest postpones a hand-over for speed, and prevents one for the zone",
     rest_only_postpones_a_hand_over},
    {"a member that lags or reports nothing is no successor", successor_must_be_trusted},
    {"a leader that is slow most of the time abstains", wavering_timings_end_in_an_abstention},
    {"a member without a row succeeds a leader that is unreachable",
     member_without_row_succeeds_only_a_failed_leader},
    {"the preferred zone yields to a fault, but not to distance",
     preferred_zone_yields_only_to_a_fault},
    {"a slow leader abstains if no transfer can succeed",
     leader_abstains_if_no_transfer_can_succeed},
    {"a leader that commits nothing abstains only if the others could commit",
     stuck_leader_abstains_if_the_others_can_commit},
    {"a leader that is cut off counts the voters that its successor reaches",
     cut_off_leader_counts_the_voters_of_its_successor},
    {"slowness that follows the leader moves it ever more rarely",
     load_that_follows_the_leader_does_not_flap},
    {"a member lags until it has applied a recent read index",
     member_lags_until_it_has_applied_a_read_index},
};
CASES_MAIN(cases)
