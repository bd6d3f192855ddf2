/* The conclusions from a cluster's timings, and the text in which rows travel. */
#include "lib/base/prng.h"
#include "lib/json/peer_timings.h"
#include "tests/support/cases.h"
#include "tests/support/timings.h"
#include "tests/unit/tap.h"

#define MS  UINT64_C(1000)
#define ALL UINT32_MAX

static struct test_timings t;

static void cut(raft_id from, raft_id to)
{
    test_timings_link(&t, from, (struct timing_link){to, LINK_DOWN, 0});
}

static int tolerance(uint32_t able)
{
    return timing_tolerance(&t.table, &t.members, able, 500 * MS);
}

static void tolerance_follows_links(void)
{
    test_timings_init(&t, 3);
    CHECK_EQ(tolerance(ALL), 1);
    CHECK_EQ(tolerance(3), 0);
    cut(2, 3);
    CHECK_EQ(tolerance(ALL), 0);
    test_timings_links_of(&t, 3, LINK_WORKS, 400 * MS);
    CHECK_EQ(tolerance(ALL), 1);
    test_timings_links_of(&t, 3, LINK_WORKS, 600 * MS);
    CHECK_EQ(tolerance(ALL), 0);
    test_timings_init(&t, 5);
    CHECK_EQ(tolerance(ALL), 2);
    cut(2, 3);
    CHECK_EQ(tolerance(ALL), 2); /* any third member still reaches both */
    for (raft_id from = 2; from <= 5; from++)
        for (raft_id to = from + 1; to <= 5; to++)
            cut(from, to);
    CHECK_EQ(tolerance(ALL), 0);
}

/* Fails one member after the other, in every order. */
static bool survives(uint32_t left, int failures)
{
    bool serves = false;
    for (raft_id id = 1; id <= t.members.count; id++)
        serves |= left >> (id - 1) & 1 &&
                  timing_commit_us(&t.table, &t.members, left, id) != TIMING_NEVER;
    for (uint32_t i = 0; i < t.members.count && failures > 0; i++)
        serves = serves && survives(left & ~(1U << i), failures - 1);
    return serves;
}

static void tolerance_matches_a_search(void)
{
    struct prng g;
    prng_seed(&g, test_seed());
    for (int round = 0; round < 500; round++) {
        const uint32_t count = 1 + (uint32_t)prng_below(&g, 7);
        const uint32_t able = ~(1U << prng_below(&g, 2 * (uint64_t)count));
        test_timings_init(&t, count);
        for (uint64_t cuts = prng_below(&g, 2 * (uint64_t)count); cuts > 0; cuts--) {
            const raft_id from = 1 + prng_below(&g, count), to = 1 + prng_below(&g, count);
            if (from != to)
                cut(from, to);
        }
        const int found = tolerance(able);
        case_row("round %d", round);
        CHECK(found == 0 || survives(able, found));
        CHECK(!survives(able, found + 1));
    }
}

static void commit_needs_the_leader_and_a_majority(void)
{
    test_timings_init(&t, 3);
    t.table.rows[2].sync_us = 400 * MS;
    CHECK(timing_commit_us(&t.table, &t.members, ALL, 1) < 3 * MS);
    CHECK(timing_commit_us(&t.table, &t.members, ALL, 3) >= 400 * MS);
    CHECK(timing_commit_us(&t.table, &t.members, ~2U, 1) >= 400 * MS);
    test_timings_links_of(&t, 1, LINK_DROPS_LARGE, MS);
    CHECK_EQ(timing_commit_us(&t.table, &t.members, ALL, 1), TIMING_NEVER);
}

/* Returns a digit for each resource of the member, which is 1 if it is slow. */
static int slow_resources(raft_id id)
{
    return 100 * timing_compare(&t.table, id, TIMING_DISK).slow +
           10 * timing_compare(&t.table, id, TIMING_PROCESSOR).slow +
           timing_compare(&t.table, id, TIMING_LINKS).slow;
}

static void only_the_outlier_is_named(void)
{
    test_timings_init(&t, 3);
    t.table.rows[0].sync_us = 40 * MS;
    CHECK_EQ(slow_resources(1), 0);
    t.table.rows[0].sync_us = 90 * MS;
    t.table.rows[0].longest_pause_us = 60 * MS;
    CHECK_EQ(slow_resources(1), 0);
    t.table.rows[0].sync_us = 400 * MS;
    test_timings_links_of(&t, 1, LINK_WORKS, 200 * MS);
    CHECK_EQ(slow_resources(1), 101);
    CHECK_EQ(slow_resources(2), 0);
    CHECK_EQ(timing_compare(&t.table, 1, TIMING_DISK).peers_us, MS);
    CHECK(timing_compare_link(&t.table, 2, 1).slow && !timing_compare_link(&t.table, 2, 3).slow);
    t.table.rows[0].pause_us = 200 * MS;
    CHECK_EQ(slow_resources(1), 10);
    t.table.rows[1].pause_us = t.table.rows[2].pause_us = 60 * MS; /* all are throttled */
    CHECK_EQ(slow_resources(1), 0);
    test_timings_init(&t, 3);
    for (size_t i = 0; i < 3; i++)
        t.table.rows[i].sync_us = (300 + 100 * i) * MS;
    CHECK_EQ(slow_resources(3), 0);
}

static void only_a_pausing_leader_asks_for_processor_tests(void)
{
    test_timings_init(&t, 3);
    t.table.leader = 1;
    t.table.rows[0].processor_rate = 50000;
    t.table.rows[0].sync_us = 400 * MS;
    CHECK_EQ(timing_rate_to_test(&t.table, &t.members, 2), 0);
    t.table.rows[0].pause_us = t.table.rows[2].pause_us = 200 * MS;
    CHECK_EQ(timing_rate_to_test(&t.table, &t.members, 1), 0);
    CHECK_EQ(timing_rate_to_test(&t.table, &t.members, 2), 50000);
    CHECK_EQ(timing_rate_to_test(&t.table, &t.members, 3), 0);
}

static void lag_is_measured_against_the_leader(void)
{
    test_timings_init(&t, 3);
    t.table.rows[1].lag_us = 3000 * MS;
    t.table.rows[2].lag_us = TIMING_NEVER;
    CHECK(!timing_keeps_up(&t.table, 2, 1) && !timing_keeps_up(&t.table, 3, 1));
    t.table.rows[0].lag_us = 2500 * MS;
    CHECK(timing_keeps_up(&t.table, 1, 1) && timing_keeps_up(&t.table, 2, 1));
    t.table.rows[0].lag_us = TIMING_NEVER;
    CHECK(!timing_keeps_up(&t.table, 3, 1));
}

static bool leaders_links_count_as_slow(void)
{
    t.table.leader = 1;
    t.table.suspect = timing_suspect_of(&t.table, &t.members);
    const bool is_slow = timing_compare(&t.table, 1, TIMING_LINKS).slow;
    CHECK(is_slow == (timing_commit_us(&t.table, &t.members, UINT32_MAX, 1) > 100 * MS));
    return is_slow;
}

static void own_data_is_no_fault_of_a_leader(void)
{
    test_timings_init(&t, 3);
    test_timings_links_of(&t, 1, LINK_WORKS, 900 * MS);
    t.table.rows[0].send_rate = 100000;
    CHECK(!leaders_links_count_as_slow() && t.table.suspect.id == 1);
    CHECK_EQ(timing_tolerance(&t.table, &t.members, UINT32_MAX, 500 * MS), 1);
    CHECK_EQ(timing_link_measured(&t.table, 1, 2).round_trip_us, 900 * MS);
    t.table.rows[2].tested_rate = 40000;
    CHECK(!leaders_links_count_as_slow());
    t.table.rows[2].tested_rate = 80000;
    CHECK(leaders_links_count_as_slow());
}

static void busy_leader_may_fill_one_link(void)
{
    test_timings_init(&t, 3);
    t.table.leader = 1;
    test_timings_link(&t, 1, (struct timing_link){2, LINK_WORKS, 300 * MS});
    CHECK(!timing_compare_link(&t.table, 1, 2).slow);
    test_timings_link(&t, 2, (struct timing_link){1, LINK_WORKS, 200 * MS});
    CHECK(timing_compare_link(&t.table, 1, 2).slow);
    t.table.rows[0].send_rate = 200000;
    CHECK(!timing_compare_link(&t.table, 1, 2).slow);
}

/* A fair queue on a narrow link lets the probes pass. */
static void slow_appends_make_a_suspect(void)
{
    test_timings_init(&t, 3);
    t.table.rows[0].append_us = 600 * MS;
    t.table.rows[1].tested_rate = 1;
    CHECK(leaders_links_count_as_slow());
    for (raft_id id = 1; id <= 3; id++)
        test_timings_links_of(&t, id, LINK_WORKS, 80 * MS);
    CHECK(!leaders_links_count_as_slow() && t.table.suspect.id == 0);
}

static void largest_row_travels_whole(void)
{
    const struct digest cluster = {7, 9};
    struct timing_row row = {UINT64_MAX, UINT64_MAX, 5,          TIMING_NEVER,     true,
                             UINT64_MAX, UINT64_MAX, UINT64_MAX, RAFT_MEMBERS_MAX, {{}},
                             UINT64_MAX, UINT64_MAX, true},
                      back;
    char text[PEER_TIMINGS_BYTES];
    for (uint32_t i = 0; i < row.link_count; i++)
        row.links[i] = (struct timing_link){i + 1, LINK_DOWN, PEER_TIMING_MAX};
    peer_timings_write(cluster, &row, text);
    REQUIRE(peer_timings_read(text, cluster, &back));
    CHECK(back.id == row.id && back.sync_us == PEER_TIMING_MAX && back.pause_us == 5);
    CHECK(back.lag_us == TIMING_NEVER && back.rests && back.link_count == RAFT_MEMBERS_MAX);
    CHECK(back.processor_rate == PEER_TIMING_MAX && back.has_spare_processor);
    CHECK_EQ(back.longest_pause_us, PEER_TIMING_MAX);
    CHECK(back.links[15].to == 16 && back.links[15].state == LINK_DOWN);
    CHECK(!peer_timings_read(text, (struct digest){7, 8}, &back));
}

static void malformed_rows_are_refused(void)
{
#define HEAD "00000000000000000000000000000000 0000000000000001"
    static const char *const texts[] = {"",
                                        HEAD,
                                        HEAD " 1 1 1",
                                        HEAD " 1 1 1 2 0 0 0",
                                        HEAD " -1 1 1 0 0 0 0",
                                        HEAD " 99999999999999999999999 1 1 0 0 0 0",
                                        HEAD " 1 1 1 0 0 0 0x",
                                        HEAD " 1 1 1 0 0 0 0;processor 1",
                                        HEAD " 1 1 1 0 0 0 0;processor 1 1 2",
                                        HEAD " 1 1 1 0 0 0 0 0000000000000002 3 1",
                                        HEAD " 1 1 1 0 0 0 0 0000000000000001 0 1",
                                        HEAD " 1 1 1 0 0 0 0 2 0 1"};
    struct timing_row row;
    CHECK(peer_timings_read(HEAD " 1 1 1 0 0 0 0;of a later release", (struct digest){}, &row));
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        case_row("%s", texts[i]);
        CHECK(!peer_timings_read(texts[i], (struct digest){}, &row));
    }
}

static const struct test_case cases[] = {
    {"only a leader that pauses asks for processor tests",
     only_a_pausing_leader_asks_for_processor_tests},
    {"the fault tolerance counts only links that work", tolerance_follows_links},
    {"it equals what a search over all failures finds", tolerance_matches_a_search},
    {"a commit waits for the leader and the quickest majority",
     commit_needs_the_leader_and_a_majority},
    {"only a resource that is far slower than its peers is named", only_the_outlier_is_named},
    {"a lag that the leader shares does not count", lag_is_measured_against_the_leader},
    {"a leader's slow links count only after a rate test", own_data_is_no_fault_of_a_leader},
    {"one link is slow only if both ends say so, and no busy leader fills it",
     busy_leader_may_fill_one_link},
    {"appends that take far longer than distance explains make a suspect",
     slow_appends_make_a_suspect},
    {"the largest row is read as it was written, by its own cluster alone",
     largest_row_travels_whole},
    {"a malformed row is refused", malformed_rows_are_refused},
};
CASES_MAIN(cases)
