/*
 * A member that lives elsewhere: the log says where, entry by entry, and each configuration keeps
 * the addresses that it had.
 */
#include <stdio.h>
#include <string.h>

#include "lib/replica/replica_internal.h"
#include "tests/support/replica_rig.h"

static int move(struct rig *r, raft_id leader, raft_id id, const char *url)
{
    struct raft_change change = {.kind = RAFT_MOVE, .id = id};
    struct member_address a = {.id = id, .name = "n"};

    snprintf(a.name, sizeof a.name, "n%d", (int)id);
    snprintf(a.url, sizeof a.url, "%s", url);
    return replica_change(rig_replica(r, leader), &change, &a, r->now_us, nullptr);
}

static const char *url_at(struct rig *r, raft_id node, raft_id id, raft_index index)
{
    static struct membership m;

    replica_membership_of(rig_replica(r, node), raft_configuration_at(rig_core(r, node), index),
                          &m);
    return membership_by_id(&m, id)->url;
}

static bool lives_at(struct rig *r, raft_id node, raft_id id, const char *url)
{
    return strcmp(membership_by_id(replica_membership(rig_replica(r, node)), id)->url, url) == 0 &&
           strcmp(replica_address(rig_replica(r, node), id)->url, url) == 0;
}

static void known_everywhere(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    raft_index index;

    rig_elect(r, 1);
    CHECK_EQ(move(r, 1, 2, "http://elsewhere"), 0);
    CHECK_EQ(move(r, 1, 3, "http://n3b"), ERR_CONFLICT); /* one at a time */
    rig_run(r, 2 * RIG_HEARTBEAT);
    index = replica_membership(rig_replica(r, 1))->configuration.index;
    for (raft_id id = 1; id <= 3; id++) {
        CHECK(lives_at(r, id, 2, "http://elsewhere"));
        CHECK(lives_at(r, id, 1, "http://n1"));
        CHECK_EQ(strcmp(url_at(r, id, 2, index - 1), "http://n2"), 0); /* as its entry says */
        CHECK_EQ(replica_membership(rig_replica(r, id))->configuration.count, 3);
    }
    rig_stop(r, 3);
    rig_start(r, 3);
    CHECK(lives_at(r, 3, 2, "http://elsewhere"));
    CHECK_EQ(strcmp(url_at(r, 3, 2, index - 1), "http://n2"), 0);
    CHECK_EQ(move(r, 1, 2, "http://n2"), 0); /* and back */
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK(lives_at(r, 3, 2, "http://n2"));
    rig_free(r);
}

static void taken_back(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    rig_cut(r, 1, true);
    CHECK_EQ(move(r, 1, 3, "http://elsewhere"), 0);
    CHECK(lives_at(r, 1, 3, "http://elsewhere"));
    rig_run(r, 10 * RIG_ELECTION); /* the others elect one of them */
    rig_cut(r, 1, false);
    rig_run(r, 4 * RIG_ELECTION);
    for (raft_id id = 1; id <= 3; id++) {
        CHECK(lives_at(r, id, 3, "http://n3"));
    }
    CHECK_EQ(move(r, rig_leader(r), 2, "http://n2b"), 0);
    rig_run(r, 2 * RIG_HEARTBEAT);
    for (raft_id id = 1; id <= 3; id++) {
        CHECK(lives_at(r, id, 3, "http://n3"));
        CHECK(lives_at(r, id, 2, "http://n2b"));
    }
    rig_free(r);
}

static void refused(void)
{
    struct rig *r = rig_new((struct rig_plan){.spares = 1});

    rig_elect(r, 1);
    CHECK_EQ(move(r, 2, 3, "http://elsewhere"), ERR_NO_LEADER);
    CHECK_EQ(move(r, 1, 4, "http://elsewhere"), ERR_NOT_FOUND);
    CHECK(!raft_change_pending(rig_core(r, 1)));
    rig_free(r);
}

/* Two that exchange their addresses have the same one for a moment. */
static void exchanged(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    CHECK_EQ(move(r, 1, 2, "http://n3"), 0);
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(move(r, 1, 3, "http://n2"), 0);
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK(lives_at(r, 2, 2, "http://n3"));
    CHECK(lives_at(r, 2, 3, "http://n2"));
    rig_free(r);
}

static void removed_after_moving(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct raft_change remove = {.kind = RAFT_REMOVE, .id = 3};

    rig_elect(r, 1);
    CHECK_EQ(move(r, 1, 3, "http://elsewhere"), 0);
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(replica_change(rig_replica(r, 1), &remove, nullptr, r->now_us, nullptr), 0);
    rig_run(r, 2 * RIG_HEARTBEAT);
    for (raft_id id = 1; id <= 2; id++) {
        CHECK(!membership_by_id(replica_membership(rig_replica(r, id)), 3));
        CHECK_EQ(strcmp(replica_address(rig_replica(r, id), 3)->url, "http://elsewhere"), 0);
    }
    rig_free(r);
}

static const struct test_case cases[] = {
    {"a member that moved is known there everywhere", known_everywhere},
    {"an address that was not committed is taken back", taken_back},
    {"refused: no leader, no member", refused},
    {"two exchange their addresses", exchanged},
    {"a removed member is remembered at its last address", removed_after_moving},
};
CASES_MAIN(cases)
