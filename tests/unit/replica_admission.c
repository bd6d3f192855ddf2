/* What a leader does on a slow link or disk: the windows of its log and its appends, backpressure, and contact. */
#include "lib/replica/contact.h"
#include "lib/replica/replica_internal.h"
#include "tests/support/replica_rig.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)
enum { WRITE_BUFFER = 80 << 20, QUARTER = WRITE_BUFFER / 4, SMALL = 16000, LARGE = 100000 };

static struct rig *leading(void)
{
    struct replica_options options = rig_options();
    options.write_buffer_bytes_max = WRITE_BUFFER;
    options.backpressure_us = 4 * SECOND;
    options.window_min_bytes = FLOW_WINDOW_MIN_BYTES;
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    return r;
}

static struct replica_admission admission(struct rig *r)
{
    return replica_admission(rig_replica(r, 1), r->now_us);
}

static struct rig_request *put(struct rig *r, size_t bytes)
{
    struct rig_request *q = rig_write(
        r, 1, (struct rig_write){.key = "k", .value_bytes = bytes, .timeout_us = 60 * SECOND});
    rig_settle(r);
    return q;
}

static void hold_links(struct rig *r, bool held)
{
    r->held[1][2] = r->held[1][3] = held;
}

static unsigned appends_to(struct rig *r, raft_id to)
{
    unsigned n = 0;
    while (rig_nth(r, RAFT_APPEND, 1, to, n))
        n++;
    return n;
}

/* No heartbeat gets through meanwhile. */
static void deliver_slowly(struct rig *r, uint64_t takes_us)
{
    for (uint64_t age_us = 0; age_us < takes_us; age_us += RIG_HEARTBEAT) {
        for (raft_id id = 2; id <= 3; id++) {
            replica_append_delivers(rig_replica(r, 1), id, age_us, r->now_us);
            replica_append_arrives(rig_replica(r, id), age_us, r->now_us);
        }
        rig_run(r, RIG_HEARTBEAT);
    }
}

static void commit_slowly(struct rig *r, size_t bytes, uint64_t takes_us)
{
    hold_links(r, true);
    const struct rig_request *q = put(r, bytes);
    deliver_slowly(r, takes_us);
    hold_links(r, false);
    rig_settle(r);
    REQUIRE(q->answers == 1 && q->answer.code == 0);
}

static void log_holds_what_commits_soon(void)
{
    struct rig *r = leading();
    commit_slowly(r, LARGE, SECOND);
    CHECK(admission(r).window_bytes > LARGE / 5 && admission(r).window_bytes < LARGE / 3);
    hold_links(r, true);
    put(r, SMALL);
    CHECK(!admission(r).window_full);
    rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = SMALL});
    CHECK(admission(r).window_full); /* before it is proposed */
    hold_links(r, false);
    rig_settle(r);
    CHECK(!admission(r).window_full && admission(r).window_bytes > LARGE / 2);
    rig_free(r);
}

static void appends_follow_the_link(void)
{
    struct rig *r = leading();
    commit_slowly(r, LARGE, SECOND);
    hold_links(r, true);
    for (int i = 0; i < 4; i++)
        put(r, LARGE);
    CHECK_EQ(appends_to(r, 2), 1);
    hold_links(r, false);
    rig_settle(r);
    CHECK_EQ(raft_match_index(rig_core(r, 1), 2), raft_last_index(rig_core(r, 1)));
    rig_free(r);
}

/* The test plays the followers. */
static struct rig *leading_alone(void)
{
    struct replica_options options = rig_options();
    options.window_min_bytes = FLOW_WINDOW_MIN_BYTES;
    struct rig *r = rig_new((struct rig_plan){.options = &options, .alone = true});
    rig_lead(r);
    return r;
}

static void accept_appends(struct rig *r, raft_id id, uint64_t held_us)
{
    for (unsigned n = appends_to(r, id); n > 0; n--) {
        struct rig_packet *p = rig_nth(r, RAFT_APPEND, 1, id, 0);
        p->asked.flight.held_us = held_us;
        rig_accept(r, p);
    }
    rig_settle(r);
}

/* Returns the size of the log's window after some commits that each take 400 ms, of which the follower reports `held_us`. */
static uint64_t window_after_slow_commits(uint64_t held_us)
{
    struct rig *r = leading_alone();
    for (int round = 0; round < 6; round++) {
        for (int i = 0; i < 40 && !admission(r).window_full; i++)
            rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = SMALL});
        rig_settle(r);
        rig_sleep(r, 400 * MS);
        accept_appends(r, 2, held_us);
    }
    const uint64_t bytes = admission(r).window_bytes;
    rig_free(r);
    return bytes;
}

static void slow_disks_widen_the_log(void)
{
    CHECK(window_after_slow_commits(399 * MS) > UINT64_C(40) * SMALL);
    CHECK(window_after_slow_commits(0) < UINT64_C(2) * SMALL);
}

static void echo_for(struct rig *r, uint64_t echo_us, uint64_t for_us)
{
    for (const uint64_t until_us = r->now_us + for_us; r->now_us < until_us;) {
        rig_sleep(r, RIG_HEARTBEAT);
        rig_tick(r, 1);
        rig_sleep(r, echo_us);
        rig_beat(r);
    }
}

static void distant_backlog_goes_in_long_appends(void)
{
    static const struct {
        uint64_t idle_echo_us, busy_echo_us;
        bool is_long;
    } table[] = {{MS, MS, false}, {100 * MS, 100 * MS, true}, {100 * MS, 500 * MS, false}};
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct rig *r = leading_alone();
        case_row("%zu", i);
        echo_for(r, table[i].idle_echo_us, SECOND);
        for (int n = 0; n < 40; n++)
            rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = 9000});
        rig_settle(r);
        CHECK_EQ(rig_find(r, RAFT_APPEND, 1, 3)->m.message.entry_count, 1); /* not committed yet */
        while (appends_to(r, 2) > 0)
            accept_appends(r, 2, 0);
        echo_for(r, table[i].busy_echo_us, 3 * SECOND);
        accept_appends(r, 3, 0);
        echo_for(r, table[i].idle_echo_us, 100 * MS);
        accept_appends(r, 3, 0);
        const struct rig_packet *next = rig_find(r, RAFT_APPEND, 1, 3);
        REQUIRE(next && next->m.message.entry_count > 0);
        CHECK_EQ(next->m.message.entry_count > 1, table[i].is_long);
        CHECK(!table[i].is_long || appends_to(r, 3) == 1);
        rig_free(r);
    }
    case_row_done();
}

/* The window is never empty unless the leader sees to it, because each reply makes room for the next append. */
static void busy_link_is_measured_again(void)
{
    struct rig *r = leading_alone();
    echo_for(r, MS, SECOND);
    for (const uint64_t until_us = r->now_us + 2600 * MS; r->now_us < until_us;) {
        for (int n = 0; n < 50; n++)
            rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = 9000});
        rig_settle(r);
        rig_tick(r, 1);
        rig_sleep(r, 100 * MS);
        rig_beat(r);
        accept_appends(r, 2, 0);
    }
    const struct replica_peer *p = replica_peer(rig_replica(r, 1), 2, false);
    CHECK(flow_window_distance_us(&p->window) >= 100 * MS);
    CHECK_EQ(p->doubted_us, 0);
    rig_free(r);
}

static uint64_t estimate_us(struct rig *r, uint64_t bytes)
{
    return replica_commit_estimate_us(rig_replica(r, 1), bytes, r->now_us);
}

static void estimate_needs_two_slow_writes(void)
{
    struct rig *r = leading();
    commit_slowly(r, LARGE, 2 * SECOND);
    CHECK_EQ(estimate_us(r, LARGE), 0);
    commit_slowly(r, LARGE, SECOND);
    CHECK(estimate_us(r, LARGE) > 950 * MS && estimate_us(r, LARGE) <= SECOND);
    CHECK_EQ(estimate_us(r, UINT64_C(100) * LARGE), 4 * SECOND);
    CHECK_EQ(estimate_us(r, SMALL), 0);
    put(r, LARGE);
    CHECK_EQ(estimate_us(r, LARGE), 0);
    commit_slowly(r, LARGE, SECOND);
    commit_slowly(r, LARGE, SECOND);
    rig_run(r, 6 * SECOND);
    CHECK_EQ(estimate_us(r, LARGE), 0);
    rig_free(r);
}

static void one_pause_is_no_estimate(void)
{
    struct rig *r = leading();
    hold_links(r, true);
    put(r, LARGE);
    commit_slowly(r, LARGE, 2 * SECOND);
    CHECK_EQ(estimate_us(r, LARGE), 0);
    rig_free(r);
}

static void parts_are_contact_for_a_while(void)
{
    struct rig *r = leading();
    const raft_term term = raft_term_current(rig_core(r, 1));
    hold_links(r, true);
    put(r, LARGE);
    deliver_slowly(r, 3 * SECOND);
    rig_run(r, 1900 * MS);
    for (raft_id id = 1; id <= 3; id++)
        CHECK(raft_leader(rig_core(r, id)) == 1 && raft_term_current(rig_core(r, id)) == term);
    rig_run(r, 100 * MS + 3 * (uint64_t)RIG_ELECTION);
    for (raft_id id = 1; id <= 3; id++)
        CHECK(raft_leader(rig_core(r, id)) != 1);
    hold_links(r, false);
    rig_run(r, SECOND);
    rig_free(r);
}

static void long_queue_postpones_elections(void)
{
    struct rig *r = leading();
    hold_links(r, true);
    for (raft_id id = 2; id <= 3; id++) {
        replica_append_delivers(rig_replica(r, 1), id, SECOND, r->now_us);
        replica_leader_is_delayed(rig_replica(r, id), SECOND, r->now_us);
        CHECK(!replica_append_is_arriving(rig_replica(r, id), r->now_us));
    }
    rig_run(r, 900 * MS);
    for (raft_id id = 1; id <= 3; id++)
        CHECK_EQ(raft_leader(rig_core(r, id)), 1);
    rig_run(r, 100 * MS + 3 * (uint64_t)RIG_ELECTION);
    CHECK(raft_leader(rig_core(r, 2)) != 1);
    hold_links(r, false);
    rig_run(r, SECOND);
    rig_free(r);
}

static void lost_heartbeat_restarts_nothing(void)
{
    struct rig *r = leading();
    const struct peer_request_info heartbeat = {.to = 2, .type = RAFT_HEARTBEAT};
    hold_links(r, true);
    put(r, LARGE);
    replica_peer_failed(rig_replica(r, 1), &heartbeat, r->now_us);
    CHECK_EQ(r->nodes[1].unreachables, 0);
    hold_links(r, false);
    rig_settle(r);
    replica_peer_failed(rig_replica(r, 1), &heartbeat, r->now_us);
    CHECK_EQ(r->nodes[1].unreachables, 1);
    rig_free(r);
}

/* Returns the number of writes that backpressure admits in a second. */
static unsigned admitted(struct rig *r, uint64_t left, size_t bytes)
{
    unsigned writes = 0;
    replica_write_buffer_size(rig_replica(r, 1), WRITE_BUFFER - left, r->now_us);
    for (int ms = 0; ms < 1000; ms++) {
        if (!admission(r).paused)
            writes += put(r, bytes)->answer.code == 0;
        rig_run(r, MS);
    }
    return writes;
}

static void writes_are_spread(void)
{
    static const struct {
        uint64_t left, bytes;
        unsigned from, to;
    } table[] = {
        {QUARTER, SMALL, 1000, 1000},
        {QUARTER - 1, SMALL, 250, 330}, /* the rest lasts four seconds */
        {QUARTER - 1, LARGE, 40, 53},
        {QUARTER / 20, LARGE, 20, 26}, /* a flush may end at any time */
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct rig *r = leading();
        const unsigned writes = admitted(r, table[i].left, table[i].bytes);
        case_row("%zu, with %u writes", i, writes);
        CHECK(writes >= table[i].from && writes <= table[i].to);
        rig_free(r);
    }
    case_row_done();
}

/* Plain puts are answered at their commit, so their clients go on while the state machine is behind. */
static void answered_writes_count(void)
{
    struct rig *r = leading();
    replica_write_buffer_size(rig_replica(r, 1), WRITE_BUFFER - QUARTER - SMALL / 2, r->now_us);
    r->nodes[1].hold.machine = true;
    const struct rig_request *first = put(r, SMALL);
    CHECK(first->answers == 1 && first->answer.code == 0 && !admission(r).paused);
    put(r, LARGE);
    CHECK(admission(r).paused);
    rig_free(r);
}

static void flush_ends(struct rig *r)
{
    replica_write_buffer_size(rig_replica(r, 1), 0, r->now_us);
}

static void stop(struct rig *r)
{
    replica_shutdown(rig_replica(r, 1));
}

static void hand_over(struct rig *r)
{
    r->nodes[2].paused = true;
    CHECK_EQ(replica_transfer(rig_replica(r, 1), 2, r->now_us, nullptr), 0);
}

static void depose(struct rig *r)
{
    rig_feed(r, (struct raft_message){.type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 9}, 0, 0,
             0);
}

static void backpressure_ends(void)
{
    static void (*const events[])(struct rig *) = {flush_ends, stop, hand_over, depose};
    for (size_t i = 0; i < sizeof(events) / sizeof(events[0]); i++) {
        struct rig *r = leading();
        replica_write_buffer_size(rig_replica(r, 1), WRITE_BUFFER - QUARTER + 1, r->now_us);
        put(r, LARGE);
        CHECK(admission(r).paused);
        events[i](r);
        CHECK(!admission(r).paused);
        rig_free(r);
    }
}

static const struct test_case cases[] = {
    {"the log holds what commits within a quarter of a second", log_holds_what_commits_soon},
    {"large appends go one at a time over a slow link", appends_follow_the_link},
    {"slow disks of the followers widen the log, and slow links do not", slow_disks_widen_the_log},
    {"a backlog goes in long appends over a distant link with a short queue",
     distant_backlog_goes_in_long_appends},
    {"a distance that grows is noticed although the window stays full",
     busy_link_is_measured_again},
    {"two slow writes in a row give an estimate, which expires", estimate_needs_two_slow_writes},
    {"one pause gives no estimate", one_pause_is_no_estimate},
    {"the parts of an append count as contact, for a limited time", parts_are_contact_for_a_while},
    {"a long queue on the leader's link postpones elections", long_queue_postpones_elections},
    {"a lost heartbeat does not restart appends in flight", lost_heartbeat_restarts_nothing},
    {"the last of the write buffer is given out slowly", writes_are_spread},
    {"writes that are answered but not applied count as part of it", answered_writes_count},
    {"what ends the backpressure", backpressure_ends},
};
CASES_MAIN(cases)
