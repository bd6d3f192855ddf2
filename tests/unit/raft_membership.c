/* Membership (§4): what may be changed when, learners and their promotion, removal. Joint
 * configurations have raft_joint.c. */
#include "lib/base/err.h"
#include "tests/support/cluster.h"

static int add(struct cluster *c, raft_id leader, raft_id id, bool auto_promote)
{
    return cluster_change(
        c, leader,
        (struct raft_change){.kind = RAFT_ADD_LEARNER, .id = id, .auto_promote = auto_promote});
}

static int promote(struct cluster *c, raft_id leader, raft_id id)
{
    return cluster_change(c, leader, (struct raft_change){.kind = RAFT_PROMOTE, .id = id});
}

static int remove_it(struct cluster *c, raft_id leader, raft_id id)
{
    return cluster_change(c, leader, (struct raft_change){.kind = RAFT_REMOVE, .id = id});
}

static const struct raft_configuration *latest(struct cluster *c, raft_id id)
{
    return raft_configuration_latest(cluster_core(c, id));
}

static bool is_member(struct cluster *c, raft_id of, raft_id id)
{
    return raft_configuration_find(latest(c, of), id) != nullptr;
}

static bool is_voter(struct cluster *c, raft_id of, raft_id id)
{
    return raft_configuration_is_voter(latest(c, of), id);
}

/* ---- rules ---- */

static void refused_changes(void)
{
    static const struct {
        const char *what;
        struct raft_change change;
        int status;
    } table[] = {
        {"no id", {.kind = RAFT_ADD_LEARNER}, ERR_BAD_REQUEST},
        {"no id to remove", {.kind = RAFT_REMOVE}, ERR_BAD_REQUEST},
        {"no id to promote", {.kind = RAFT_PROMOTE}, ERR_BAD_REQUEST},
        {"no new id", {.kind = RAFT_REPLACE, .id = 3}, ERR_BAD_REQUEST},
        {"unknown kind", {.kind = (enum raft_change_kind)17, .id = 3}, ERR_BAD_REQUEST},
        {"a voter again", {.kind = RAFT_ADD_LEARNER, .id = 2}, ERR_CONFLICT},
        {"a learner again", {.kind = RAFT_ADD_LEARNER, .id = 4}, ERR_CONFLICT},
        {"promote a voter", {.kind = RAFT_PROMOTE, .id = 2}, ERR_CONFLICT},
        {"promote a stranger", {.kind = RAFT_PROMOTE, .id = 9}, ERR_NOT_FOUND},
        {"remove a stranger", {.kind = RAFT_REMOVE, .id = 9}, ERR_NOT_FOUND},
        {"move a stranger", {.kind = RAFT_MOVE, .id = 9}, ERR_NOT_FOUND},
        {"replace a stranger", {.kind = RAFT_REPLACE, .id = 9, .new_id = 8}, ERR_NOT_FOUND},
        {"replace by itself", {.kind = RAFT_REPLACE, .id = 3, .new_id = 3}, ERR_BAD_REQUEST},
        {"replace by a voter", {.kind = RAFT_REPLACE, .id = 3, .new_id = 2}, ERR_CONFLICT},
        {"made for another configuration",
         {.kind = RAFT_REMOVE, .id = 3, .configuration_index = 77},
         ERR_CONFLICT},
    };
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .learners = 1});
    raft_index last = raft_last_index(cluster_core(c, 1));
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        case_row("%s", table[i].what);
        CHECK_EQ(cluster_change(c, 1, table[i].change), table[i].status);
        CHECK_EQ(raft_last_index(cluster_core(c, 1)), last);
        CHECK(!raft_change_pending(cluster_core(c, 1)));
        CHECK_EQ(latest(c, 1)->count, 4);
    }
    case_row_done();
    CHECK_EQ(remove_it(c, 2, 3), ERR_NO_LEADER);
    CHECK_EQ(add(c, 4, 5, false), ERR_NO_LEADER);
    raft_index index = latest(c, 1)->index;
    CHECK_EQ(
        cluster_change(
            c, 1, (struct raft_change){.kind = RAFT_REMOVE, .id = 4, .configuration_index = index}),
        0);
    cluster_free(c);
    c = cluster_new((struct cluster_plan){.voters = 1, .learners = 1});
    cluster_run(c, HEARTBEAT);
    CHECK_EQ(remove_it(c, 1, 1), ERR_BAD_REQUEST); /* nobody could vote any more */
    CHECK_EQ(remove_it(c, 1, 2), 0);
    cluster_free(c);
}

/* §4.1: one change at a time, from its append to the commit of its final configuration. */
static void one_at_a_time(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .spares = 2});
    cluster_hold(c, 2, 1);
    cluster_hold(c, 3, 1);
    CHECK(!raft_change_pending(cluster_core(c, 1)));
    CHECK_EQ(add(c, 1, 4, false), 0);
    raft_index last = raft_last_index(cluster_core(c, 1));
    CHECK_EQ(cluster_entry(c, 1, last)->kind, RAFT_CONFIGURATION);
    CHECK(raft_change_pending(cluster_core(c, 1)));
    CHECK_EQ(add(c, 1, 5, false), ERR_CONFLICT);
    CHECK_EQ(remove_it(c, 1, 3), ERR_CONFLICT);
    CHECK_EQ(raft_last_index(cluster_core(c, 1)), last); /* nothing is put into the log for it */
    CHECK_EQ(cluster_propose(c, 1, 1), 0);               /* proposals go on */
    cluster_heal(c);
    cluster_settle(c);
    CHECK(!raft_change_pending(cluster_core(c, 1)));
    CHECK_EQ(add(c, 1, 5, false), 0);
    cluster_settle(c);
    CHECK_EQ(latest(c, 1)->count, 5);
    CHECK_EQ(raft_configuration_committed(cluster_core(c, 1))->count, 5);
    cluster_free(c);
}

/* A learner that catches up is no running change (§4.2.1). */
static void catching_up_blocks_nothing(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .spares = 2});
    cluster_crash(c, 4);
    CHECK_EQ(add(c, 1, 4, true), 0);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(!raft_change_pending(cluster_core(c, 1)));
    CHECK_EQ(add(c, 1, 5, true), 0);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(is_voter(c, 1, 5));
    CHECK(!is_voter(c, 1, 4));
    CHECK(is_member(c, 1, 4));
    cluster_restart(c, 4);
    cluster_run(c, 3 * ELECTION_TIMEOUT);
    CHECK(is_voter(c, 1, 4));
    cluster_free(c);
}

/* Ongaro's three cases (raft-dev, 2015): no change before an entry of the own term is committed;
 * each would lose an entry. */
static void not_before_the_noop(void)
{
    static const struct {
        const char *what;
        uint32_t voters;
        struct raft_change first, second; /* of the old leader, then of the new one */
    } table[] = {
        {"add and remove",
         4,
         {.kind = RAFT_REMOVE, .id = 4},
         {.kind = RAFT_ADD_LEARNER, .id = 5, .auto_promote = true}},
        {"add and add",
         4,
         {.kind = RAFT_ADD_LEARNER, .id = 5, .auto_promote = true},
         {.kind = RAFT_ADD_LEARNER, .id = 6, .auto_promote = true}},
        {"remove and remove", 4, {.kind = RAFT_REMOVE, .id = 1}, {.kind = RAFT_REMOVE, .id = 2}},
    };
    for (size_t i = 0; i < 3; i++) {
        case_row("%s", table[i].what);
        struct cluster *c =
            cluster_elected((struct cluster_plan){.voters = table[i].voters, .spares = 2});
        cluster_isolate(c, 1);
        CHECK_EQ(cluster_change(c, 1, table[i].first), 0); /* in its own log only */
        CHECK(raft_change_pending(cluster_core(c, 1)));
        c->dropped[RAFT_APPEND] = true; /* 2 wins, and its no-op does not get through */
        c->favoured = 2;
        for (int k = 0; k < 200 && raft_state(cluster_core(c, 2)) != RAFT_LEADER; k++)
            cluster_run(c, HEARTBEAT / 4);
        c->favoured = 0;
        REQUIRE(raft_state(cluster_core(c, 2)) == RAFT_LEADER);
        CHECK_EQ(cluster_change(c, 2, table[i].second), ERR_AGAIN);
        CHECK_EQ(latest(c, 2)->count, table[i].voters);
        c->dropped[RAFT_APPEND] = false;
        cluster_elect(c, 2);
        CHECK_EQ(cluster_change(c, 2, table[i].second),
                 0); /* now the old leader can no longer win with its own */
        cluster_run(c, HEARTBEAT);
        cluster_heal(c);
        cluster_run(c, 3 * ELECTION_TIMEOUT);
        raft_id leader = cluster_leader(c);
        REQUIRE(leader);
        CHECK(cluster_propose(c, leader, 1) == 0);
        cluster_run(c, 2 * HEARTBEAT);
        CHECK_EQ(raft_commit_index(cluster_core(c, leader)),
                 raft_last_index(cluster_core(c, leader)));
        cluster_free(c);
    }
}

/* A new leader whose log has a change that is not known to be committed goes on with it before any
 * other. */
static void inherited_change(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .spares = 1});
    cluster_cut_both(c, 1, 3);
    cluster_hold(c, 2, 1);
    CHECK_EQ(add(c, 1, 4, false), 0); /* on 1 and 2, not committed */
    cluster_settle(c);
    raft_index index = latest(c, 2)->index;
    CHECK_EQ(latest(c, 2)->count, 4);
    CHECK(index > raft_commit_index(cluster_core(c, 2)));
    CHECK(raft_change_pending(cluster_core(c, 2)));
    cluster_crash(c, 1);
    cluster_heal(c);
    cluster_elect(c, 2);
    CHECK_EQ(latest(c, 2)->index, index);
    CHECK(raft_commit_index(cluster_core(c, 2)) > index);
    CHECK(!raft_change_pending(cluster_core(c, 2)));
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(is_member(c, 4, 4)); /* the new leader brings the learner its log */
    cluster_free(c);
}

static void table_is_bounded_and_sorted(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.voters = 1, .spares = 18});
    cluster_tick(c, 1);
    const raft_id ids[] = {9, 2, 17, 3, 19, 8, 4, 11, 6, 5, 15, 12, 7, 18, 10};
    for (size_t i = 0; i < RAFT_MEMBERS_MAX - 1; i++) {
        CHECK_EQ(add(c, 1, ids[i], false), 0);
        const struct raft_configuration *now = latest(c, 1);
        CHECK_EQ(now->count, i + 2);
        for (uint32_t k = 1; k < now->count; k++)
            CHECK(now->members[k - 1].id < now->members[k].id);
    }
    CHECK_EQ(add(c, 1, 13, false), ERR_OVERLOADED);
    CHECK_EQ(
        cluster_change(c, 1, (struct raft_change){.kind = RAFT_REPLACE, .id = 1, .new_id = 13}),
        ERR_OVERLOADED);
    CHECK_EQ(remove_it(c, 1, 17), 0);
    CHECK_EQ(add(c, 1, 13, false), 0);
    cluster_free(c);
}

/* ---- learners (§4.2.1) ---- */

static void learner_gets_the_log(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .spares = 1});
    cluster_propose(c, 1, 10);
    CHECK_EQ(add(c, 1, 4, false), 0);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(is_member(c, 4, 4));
    CHECK(!is_voter(c, 1, 4));
    CHECK(cluster_equal_logs(c));
    CHECK_EQ(c->nodes[4].applied, raft_last_index(cluster_core(c, 1)));
    CHECK_EQ(raft_leader(cluster_core(c, 4)), 1);
    /* Not promoted by itself: nobody asked for that. */
    cluster_run(c, 5 * ELECTION_TIMEOUT);
    CHECK(!is_voter(c, 1, 4));
    cluster_free(c);
}

static void learner_never_stands(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 2, .learners = 1});
    cluster_isolate(c, 3);
    cluster_run(c, 20 * ELECTION_TIMEOUT);
    CHECK_EQ(raft_state(cluster_core(c, 3)), RAFT_FOLLOWER);
    CHECK_EQ(raft_term_current(cluster_core(c, 3)), 2);
    cluster_heal(c);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK_EQ(promote(c, 1, 3), 0);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(is_voter(c, 3, 3));
    cluster_isolate(c, 1);
    cluster_elect(c, 3); /* now it does */
    CHECK_EQ(raft_leader(cluster_core(c, 2)), 3);
    cluster_free(c);
}

static void promoted_when_caught_up(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .learners = 1});
    cluster_isolate(c, 4);
    cluster_propose(c, 1, 50);
    cluster_run(c, 2 * ELECTION_TIMEOUT);
    CHECK_EQ(promote(c, 1, 4), 0); /* lags: the wish goes into the log, the change comes later */
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(!is_voter(c, 1, 4));
    CHECK_EQ(raft_configuration_find(latest(c, 1), 4)->flags, RAFT_AUTO_PROMOTE);
    CHECK(!raft_change_pending(cluster_core(c, 1)));
    CHECK_EQ(promote(c, 1, 4), 0); /* again: it is going to be */
    cluster_heal(c);
    cluster_run(c, 2 * ELECTION_TIMEOUT);
    CHECK(is_voter(c, 1, 4));
    CHECK(!raft_change_pending(cluster_core(c, 1)));
    CHECK(cluster_equal_logs(c));
    cluster_free(c);
    /* One in line that no longer answers is not. */
    c = cluster_elected((struct cluster_plan){.voters = 3, .learners = 1});
    cluster_isolate(c, 4);
    cluster_run(c, 2 * ELECTION_TIMEOUT);
    CHECK_EQ(promote(c, 1, 4), 0);
    CHECK(!latest(c, 1)->joint);
    CHECK_EQ(raft_configuration_find(latest(c, 1), 4)->flags, RAFT_AUTO_PROMOTE);
    cluster_free(c);
    /* One in line is promoted at once, without waiting. */
    c = cluster_elected((struct cluster_plan){.voters = 3, .learners = 1});
    uint64_t begin = c->now_us;
    CHECK_EQ(promote(c, 1, 4), 0);
    cluster_settle(c);
    CHECK(is_voter(c, 1, 4));
    CHECK_EQ(c->now_us, begin);
    cluster_free(c);
}

/* Whoever leads by then goes on with it, since it stands in the log. */
static void promotion_outlives_the_leader(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .spares = 1});
    cluster_crash(c, 4);
    CHECK_EQ(add(c, 1, 4, true), 0);
    cluster_run(c, ELECTION_TIMEOUT);
    cluster_crash(c, 1);
    cluster_elect(c, 2);
    CHECK(!is_voter(c, 2, 4));
    cluster_restart(c, 4);
    cluster_run(c, 2 * ELECTION_TIMEOUT);
    CHECK(is_voter(c, 2, 4));
    CHECK(is_voter(c, 4, 4));
    cluster_free(c);
}

/* Rounds (§4.2.1): a learner that needs longer than catch_up_us for each is not promoted, however
 * long it tries. */
static void too_slow_a_learner(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){
        .voters = 1, .spares = 1, .append_entries_max = 1, .inflight_max = 1});
    cluster_propose(c, 1, 20);
    c->delay_us = ELECTION_TIMEOUT / 10;
    CHECK_EQ(add(c, 1, 2, true), 0);
    for (int i = 0; i < 30; i++) { /* it gets one entry a round trip, and as many come anew */
        cluster_propose(c, 1, 5);
        cluster_run(c, ELECTION_TIMEOUT / 5);
    }
    CHECK(!is_voter(c, 1, 2));
    cluster_run(c, 60 * ELECTION_TIMEOUT); /* peace: it catches up */
    CHECK(is_voter(c, 1, 2));
    cluster_free(c);
}

/* Growing from one to five, each joining node with an empty disk. */
static void grow_from_one(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.voters = 1, .spares = 4});
    cluster_run(c, HEARTBEAT);
    for (raft_id id = 2; id <= 5; id++) {
        cluster_propose(c, 1, 3);
        CHECK_EQ(add(c, 1, id, true), 0);
        cluster_run(c, 2 * ELECTION_TIMEOUT);
        CHECK(is_voter(c, 1, id));
        CHECK(!latest(c, 1)->joint);
    }
    CHECK(cluster_equal_logs(c));
    cluster_isolate(c, 1);
    cluster_isolate(c, 2);
    cluster_elect(c, 5); /* three of five */
    cluster_free(c);
}

/* A voter that does not answer yet, added to a leader that must hear a quorum: no step-down before
 * it had its time. */
static void added_voter_and_check_quorum(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.voters = 1, .spares = 1});
    cluster_run(c, 5 * ELECTION_TIMEOUT);
    CHECK_EQ(add(c, 1, 2, true), 0);
    cluster_settle(c);
    CHECK_EQ(cluster_leader(c), 1);
    REQUIRE(is_voter(c, 1, 2));
    uint64_t begin = c->now_us;
    cluster_isolate(c, 2);
    cluster_run(c, ELECTION_TIMEOUT * 9 / 10);
    CHECK_EQ(cluster_leader(c), 1);
    cluster_run(c, 2 * ELECTION_TIMEOUT);
    CHECK_EQ(cluster_leader(c), 0); /* but then it must hear from it */
    CHECK(c->now_us > begin);
    cluster_free(c);
}

/* ---- removal ---- */

static void remove_voter_and_learner(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .learners = 1});
    CHECK_EQ(remove_it(c, 1, 4), 0);
    cluster_settle(c);
    CHECK_EQ(latest(c, 1)->count, 3);
    CHECK_EQ(remove_it(c, 1, 2), 0);
    cluster_settle(c);
    CHECK_EQ(latest(c, 1)->count, 2);
    CHECK(!is_member(c, 1, 2));
    CHECK(!is_member(c, 3, 2));
    CHECK_EQ(remove_it(c, 1, 3), 0);
    cluster_settle(c);
    CHECK_EQ(latest(c, 1)->count, 1);
    CHECK_EQ(cluster_propose(c, 1, 1), 0);
    cluster_settle(c);
    CHECK_EQ(raft_commit_index(cluster_core(c, 1)), raft_last_index(cluster_core(c, 1)));
    CHECK(!cluster_progress(c, 1, 2).id || cluster_progress(c, 1, 2).flags == 0);
    cluster_free(c);
}

/* The removed one learns it, and then leaves everybody in peace (§4.2.3). */
static void removed_one_does_not_disturb(void)
{
    for (int told = 0; told <= 1; told++) {
        case_row(told ? "told" : "cut off");
        struct cluster *c = cluster_elected((struct cluster_plan){.voters = 4});
        if (!told)
            cluster_isolate(c, 4);
        CHECK_EQ(remove_it(c, 1, 4), 0);
        cluster_settle(c); /* at once, not with the next heartbeat */
        CHECK_EQ(is_member(c, 4, 4), !told);
        CHECK(!told || raft_commit_index(cluster_core(c, 4)) >= latest(c, 4)->index);
        cluster_heal(c);
        raft_term term = raft_term_current(cluster_core(c, 1));
        cluster_run(c, 30 * ELECTION_TIMEOUT);
        CHECK_EQ(cluster_leader(c), 1);
        CHECK_EQ(raft_term_current(cluster_core(c, 1)), term);
        CHECK_EQ(raft_term_current(cluster_core(c, 4)), term);
        CHECK(!told || raft_state(cluster_core(c, 4)) == RAFT_FOLLOWER);
        cluster_free(c);
    }
}

/* … from the next leader, if the one that removed it is gone before it could tell. */
static void removed_one_learns_it_later(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 4});
    cluster_isolate(c, 4);
    CHECK_EQ(remove_it(c, 1, 4), 0);
    cluster_settle(c);
    CHECK(!raft_change_pending(cluster_core(c, 1)));
    cluster_crash(c, 1);
    cluster_heal(c);
    CHECK(is_member(c, 4, 4));
    cluster_elect(c, 2);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK(!is_member(c, 4, 4));
    CHECK(raft_commit_index(cluster_core(c, 4)) >= latest(c, 4)->index);
    cluster_free(c);
}

/* What waited for a majority of the larger configuration commits when the smaller one is in
 * force. */
static void smaller_majority_commits(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 2});
    cluster_crash(c, 2);
    cluster_propose(c, 1, 1);
    cluster_settle(c);
    raft_index waiting = raft_last_index(cluster_core(c, 1));
    CHECK(raft_commit_index(cluster_core(c, 1)) < waiting);
    cluster_restart(c, 2);
    cluster_hold(c, 1, 2);
    CHECK_EQ(remove_it(c, 1, 2), 0); /* C_old,new still needs both */
    cluster_propose(c, 1, 1);
    cluster_settle(c);
    CHECK(raft_commit_index(cluster_core(c, 1)) < waiting);
    cluster_heal(c);
    cluster_run(c, ELECTION_TIMEOUT / 2);
    CHECK_EQ(raft_commit_index(cluster_core(c, 1)), raft_last_index(cluster_core(c, 1)));
    CHECK_EQ(latest(c, 1)->count, 1);
    cluster_free(c);
}

/* More changes than the core keeps configurations of, while one slept: it catches up, restarts, and
 * knows the last one. */
static void slept_through_many_changes(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3, .learners = 1});
    cluster_crash(c, 3);
    for (int i = 0; i < RAFT_CONFIGURATIONS_MAX + 4; i++) {
        CHECK_EQ(remove_it(c, 1, 4), 0);
        cluster_settle(c);
        CHECK_EQ(add(c, 1, 4, false), 0);
        cluster_settle(c);
    }
    cluster_restart(c, 3);
    cluster_run(c, 2 * ELECTION_TIMEOUT);
    CHECK(cluster_equal_logs(c));
    CHECK_EQ(latest(c, 3)->index, latest(c, 1)->index);
    CHECK_EQ(c->nodes[3].applied, c->nodes[1].applied);
    c->nodes[3].applied = 1; /* and from its disk, the state machine having forgotten it all */
    cluster_restart(c, 3);
    CHECK_EQ(latest(c, 3)->index, latest(c, 1)->index);
    /* All that are kept are later than what is known to be committed: then it is the oldest. */
    CHECK(!raft_configuration_at(cluster_core(c, 3), raft_commit_index(cluster_core(c, 3))));
    CHECK(raft_configuration_committed(cluster_core(c, 3))->index < latest(c, 3)->index);
    cluster_run(c, ELECTION_TIMEOUT);
    CHECK_EQ(c->nodes[3].applied, c->nodes[1].applied);
    cluster_free(c);
}

/* The replica hears of it when a configuration is appended, and when it is committed. */
static void changes_are_told(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.alone = true, .spares = 1});
    cluster_become_ready(c, 1);
    CHECK_EQ(add(c, 1, 4, false), 0);
    CHECK(c->nodes[1].update.configuration_changed);
    cluster_propose(c, 1, 1);
    CHECK(!c->nodes[1].update.configuration_changed);
    cluster_ack(c, 1, 2, 3);
    CHECK_EQ(raft_configuration_committed(cluster_core(c, 1))->index, 3);
    CHECK(c->nodes[1].update.configuration_changed);
    cluster_ack(c, 1, 2, 4);
    CHECK(!c->nodes[1].update.configuration_changed);
    cluster_free(c);
}

/* A round may end with more to send: it was short, so the learner would not hold up anybody. */
static void caught_up_under_load(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.alone = true, .voters = 1, .spares = 1});
    cluster_become(c, 1, RAFT_LEADER);
    CHECK_EQ(add(c, 1, 2, true), 0);
    cluster_propose(c, 1, 5);
    cluster_sleep(c, ELECTION_TIMEOUT);
    cluster_ack(c, 1, 2, latest(c, 1)->index);
    CHECK(raft_last_index(cluster_core(c, 1)) > latest(c, 1)->index || latest(c, 1)->joint);
    CHECK(is_voter(c, 1, 2));
    cluster_free(c);
    /* A microsecond too long. */
    c = cluster_new((struct cluster_plan){.alone = true, .voters = 1, .spares = 1});
    cluster_become(c, 1, RAFT_LEADER);
    CHECK_EQ(add(c, 1, 2, true), 0);
    cluster_propose(c, 1, 5);
    cluster_sleep(c, ELECTION_TIMEOUT + 1);
    cluster_ack(c, 1, 2, latest(c, 1)->index);
    CHECK(!is_voter(c, 1, 2));
    cluster_free(c);
}

/* It was in line once; the round that runs now takes too long. */
static void falls_behind_again(void)
{
    for (int late = 0; late <= 1; late++) {
        case_row("late %d", late);
        struct cluster *c =
            cluster_new((struct cluster_plan){.alone = true, .voters = 1, .spares = 1});
        cluster_become(c, 1, RAFT_LEADER);
        CHECK_EQ(add(c, 1, 2, false), 0);
        cluster_ack(c, 1, 2, raft_last_index(cluster_core(c, 1)));
        cluster_propose(c, 1, 1);
        for (int i = 0; i < 10; i++) {
            cluster_sleep(c, ELECTION_TIMEOUT / 10);
            cluster_beat_reply(c, 1, 2, 0); /* it is there, and acknowledges nothing */
        }
        cluster_sleep(c, (uint64_t)late);
        CHECK_EQ(promote(c, 1, 2), 0);
        CHECK_EQ(latest(c, 1)->joint, !late);
        cluster_free(c);
    }
}

static bool is_sent_heartbeats(struct cluster *c, raft_id id)
{
    cluster_forget(c);
    cluster_sleep(c, HEARTBEAT);
    cluster_tick(c, 1);
    cluster_beat_reply(c, 1, 2, 0);
    return cluster_sent(c, RAFT_HEARTBEAT, 1, id) != nullptr;
}

/* A lone leader that has removed 3, which has got only what was before. */
static struct cluster *leader_without_3(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.alone = true});
    cluster_become_ready(c, 1);
    CHECK_EQ(remove_it(c, 1, 3), 0);
    cluster_ack(c, 1, 2, 3);
    cluster_ack(c, 1, 2, 4);
    REQUIRE(!raft_change_pending(cluster_core(c, 1)));
    REQUIRE(latest(c, 1)->index == 4);
    return c;
}

/* The leader goes on with one that leaves until it knows: has the configuration without it, and
 * has answered what said that it is committed. */
static void leaver_is_told(void)
{
    struct cluster *c = leader_without_3();
    struct raft_message answer = {.type = RAFT_HEARTBEAT_REPLY, .from = 3, .term = 2};
    for (int i = 0; i < 5; i++) { /* it answers, but has not got it yet */
        CHECK(is_sent_heartbeats(c, 3));
        CHECK_EQ(cluster_sent(c, RAFT_HEARTBEAT, 1, 3)->commit, 2);
        answer.sent_us = c->now_us;
        cluster_feed(c, 1, answer);
    }
    cluster_forget(c);
    cluster_ack(c, 1, 3, 4);
    const struct raft_message *m = cluster_sent(c, RAFT_HEARTBEAT, 1, 3); /* at once */
    REQUIRE(m);
    CHECK_EQ(m->commit, 4);
    uint64_t told_us = c->now_us;
    CHECK(is_sent_heartbeats(c, 3)); /* not answered yet */
    answer.sent_us = told_us - 1;
    cluster_feed(c, 1, answer); /* that was an earlier one */
    CHECK(is_sent_heartbeats(c, 3));
    answer.sent_us = told_us;
    cluster_feed(c, 1, answer);
    CHECK(!is_sent_heartbeats(c, 3));
    CHECK(is_sent_heartbeats(c, 2));
    cluster_free(c);
}

/* One that does not answer is given up after two election timeouts, and no earlier. */
static void silent_leaver_is_given_up(void)
{
    struct cluster *c = leader_without_3();
    uint64_t begin = c->now_us;
    while (is_sent_heartbeats(c, 3) && c->now_us < begin + 10 * ELECTION_TIMEOUT)
        ;
    CHECK(c->now_us - begin >= 2 * ELECTION_TIMEOUT);
    CHECK(c->now_us - begin <= 2 * ELECTION_TIMEOUT + 2 * HEARTBEAT);
    cluster_free(c);
}

/* The same for what the log says is due: a new leader promotes nobody before its no-op is
 * committed, since it may not know of a change that an earlier leader has begun. */
static void no_promotion_before_the_noop(void)
{
    struct raft_configuration configuration = cluster_configuration(1, 3, 0);
    configuration_add(&configuration, 4, RAFT_AUTO_PROMOTE);
    struct cluster *c = cluster_new(
        (struct cluster_plan){.alone = true, .spares = 1, .configuration = &configuration});
    cluster_become(c, 1, RAFT_LEADER);
    cluster_ack(c, 1, 4, 2); /* it has everything, the no-op too */
    CHECK(!raft_leader_ready(cluster_core(c, 1)));
    CHECK(!latest(c, 1)->joint);
    cluster_ack(c, 1, 2, 2);
    CHECK(raft_leader_ready(cluster_core(c, 1)));
    CHECK(latest(c, 1)->joint);
    cluster_free(c);
}

static const struct test_case cases[] = {
    {"§4 changes that are refused, and why", refused_changes},
    {"§4.1 one change at a time", one_at_a_time},
    {"§4.2.1 a learner that catches up blocks no other change", catching_up_blocks_nothing},
    {"§4.1 no change before the leader's no-op is committed (Ongaro's three cases)",
     not_before_the_noop},
    {"§4.1 a new leader goes on with an inherited change", inherited_change},
    {"§4 members are sorted, and bounded", table_is_bounded_and_sorted},
    {"§4.2.1 a learner gets the log, and is not promoted unasked", learner_gets_the_log},
    {"§4.2.1 a learner never stands, a promoted one does", learner_never_stands},
    {"§4.2.1 a learner is promoted when it has caught up", promoted_when_caught_up},
    {"§4.2.1 a promotion outlives the leader that was asked for it", promotion_outlives_the_leader},
    {"§4.2.1 a learner too slow is not promoted", too_slow_a_learner},
    {"§4.2.1 growing from one voter to five", grow_from_one},
    {"§6.2 a voter just added has an election timeout to answer", added_voter_and_check_quorum},
    {"§4.1 removing voters and learners", remove_voter_and_learner},
    {"§4.2.3 a removed server disturbs nobody", removed_one_does_not_disturb},
    {"§4.2.3 a removed server learns it from the next leader", removed_one_learns_it_later},
    {"§4.1 a smaller majority commits what waited", smaller_majority_commits},
    {"§4.1 more changes than configurations are kept", slept_through_many_changes},
    {"§4.1 the replica is told of configurations appended and committed", changes_are_told},
    {"§4.2.1 caught up is who ended a short round, whatever came meanwhile", caught_up_under_load},
    {"§4.2.1 who was caught up and lags again is not promoted", falls_behind_again},
    {"§4.2.2 who leaves is told until it knows", leaver_is_told},
    {"§4.2.2 who leaves without a word is given up", silent_leaver_is_given_up},
    {"§4.1 no promotion that is due before the leader's no-op is committed",
     no_promotion_before_the_noop},
};

CASES_MAIN(cases)
