/* The leader slows its clients down for a learner that would otherwise never catch up, and only for such a one. */
#include "tests/support/replica_rig.h"

enum {
    JOINER = 2,
    STEP_US = 10000,
    PERIOD = 100, /* steps */
    CLIENTS =
        2, /* each writes once in a step, unless its last write is unanswered or it must wait */
    DEMAND = CLIENTS * PERIOD,
    BACKLOG = 4 * DEMAND,
    VALUE = 1000,
};

struct join {
    struct rig *r;
    struct rig_request *clients[CLIENTS];
    int credit;
    bool halved; /* only one client writes */
};

static struct rig_request *put(struct rig *r)
{
    return rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = VALUE});
}

static struct join join(bool auto_promote, int backlog)
{
    struct replica_options options = rig_options();
    struct raft_change add = {.kind = RAFT_ADD_LEARNER, .id = JOINER, .auto_promote = auto_promote};
    struct member_address address = {.id = JOINER, .name = "joiner", .url = "http://joiner"};
    struct err err;

    options.backpressure_us = (uint64_t)PERIOD * STEP_US;
    options.append_bytes_max = VALUE; /* one entry in each append */
    struct rig *r = rig_new((struct rig_plan){.voters = 1, .spares = 1, .options = &options});
    rig_elect(r, 1);
    for (int i = 0; i < backlog; i++) {
        put(r);
        rig_settle(r);
    }
    rig_start(r, JOINER);
    r->held[1][JOINER] = true;
    REQUIRE(replica_change(rig_replica(r, 1), &add, &address, r->now_us, &err) == 0);
    return (struct join){.r = r};
}

static void deliver(struct join *j, int speed)
{
    struct rig_packet *p;

    while ((p = rig_nth(j->r, RAFT_HEARTBEAT, 1, JOINER, 0))) {
        rig_deliver(j->r, p);
    }
    for (j->credit += speed * CLIENTS; j->credit >= 100; j->credit -= 100) {
        if ((p = rig_nth(j->r, RAFT_APPEND, 1, JOINER, 0))) {
            rig_deliver(j->r, p);
            rig_settle(j->r);
        }
    }
}

/* Runs a period in which the joiner can store `speed` percent of the demand. Returns the number of writes. */
static int period(struct join *j, int speed)
{
    int writes = 0;

    for (int step = 0; step < PERIOD; step++) {
        for (struct rig_request **q = j->clients; q < j->clients + CLIENTS - j->halved; q++) {
            if ((!*q || (*q)->answers > 0) &&
                !replica_admission(rig_replica(j->r, 1), j->r->now_us).paused) {
                CHECK(!*q || (*q)->answer.code == 0);
                *q = put(j->r);
                writes++;
            }
        }
        deliver(j, speed);
        rig_run(j->r, STEP_US);
    }
    return writes;
}

static bool votes(const struct join *j)
{
    return raft_configuration_is_voter(raft_configuration_latest(rig_core(j->r, 1)), JOINER);
}

static bool limited(const struct join *j)
{
    struct replica_stats stats;

    replica_stats(rig_replica(j->r, 1), &stats);
    return stats.join_backpressure;
}

static void slow_joiners_catch_up(void)
{
    static const int speeds[] = {65, 100, 115};

    for (size_t i = 0; i < sizeof speeds / sizeof speeds[0]; i++) {
        struct join j = join(true, BACKLOG);

        for (int n = 0; n < 25 && !votes(&j); n++) {
            CHECK(period(&j, speeds[i]) >= DEMAND / 4);
        }
        CHECK(votes(&j));
        CHECK(!limited(&j));
        rig_free(j.r);
    }
}

static void others_slow_nobody(void)
{
    static const struct {
        bool auto_promote;
        int backlog, speed;
    } table[] = {
        {false, BACKLOG, 100},    /* it stays a learner */
        {true, BACKLOG, 0},       /* it hangs */
        {true, BACKLOG, 160},     /* it is nearly there */
        {true, 4 * BACKLOG, 210}, /* it is fast enough */
        {true, DEMAND / 2, 100},  /* its lag may be latency */
    };

    for (size_t i = 0; i < sizeof table / sizeof table[0]; i++) {
        struct join j = join(table[i].auto_promote, table[i].backlog);

        for (int n = 0; n < 5; n++) {
            CHECK_EQ(period(&j, table[i].speed), DEMAND);
            CHECK(!limited(&j));
        }
        rig_free(j.r);
    }
}

static void the_limit_ends_when_the_joiner_hangs(void)
{
    struct join j = join(true, BACKLOG);

    for (int n = 0; n < 3; n++) {
        period(&j, 100);
    }
    CHECK(limited(&j));
    period(&j, 0);
    period(&j, 0);
    CHECK_EQ(period(&j, 0), DEMAND);
    rig_free(j.r);
}

/* A write has more than the allowance of the longest pause that a full write buffer causes. */
static void the_limit_follows_the_demand(void)
{
    struct join j = join(true, BACKLOG);

    j.halved = true;
    for (int n = 0; n < 3; n++) {
        period(&j, 40);
    }
    CHECK(period(&j, 40) <= DEMAND / 4);
    j.halved = false;
    for (int n = 0; n < 8; n++) {
        period(&j, 40);
    }
    int trials = 0;
    for (int n = 0; n < 24; n++) {
        CHECK(period(&j, 40) >= DEMAND / 4 - CLIENTS);
        trials += limited(&j);
    }
    CHECK(trials <= 3);
    rig_free(j.r);
}

static void a_joiner_that_the_load_slows_down_catches_up(void)
{
    struct join j = join(true, BACKLOG);

    for (int n = 0; n < 25 && !votes(&j); n++) {
        period(&j, limited(&j) ? 100 : 30);
    }
    CHECK(votes(&j));
    rig_free(j.r);
}

static const struct test_case cases[] = {
    {"a joiner that is no faster than the clients comes to vote", slow_joiners_catch_up},
    {"so does one that the load itself slows down", a_joiner_that_the_load_slows_down_catches_up},
    {"no other learner slows the clients down", others_slow_nobody},
    {"the limit ends when the joiner hangs", the_limit_ends_when_the_joiner_hangs},
    {"it holds for few large writes, and becomes rare when the demand is too high",
     the_limit_follows_the_demand},
};
CASES_MAIN(cases)
