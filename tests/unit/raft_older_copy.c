/* A member whose disk is an older copy of itself has forgotten what it had acknowledged: its leader
 * finds out, counts nothing of it, and sends it again. Until that is there the member votes as who
 * still had it, and does not stand. */
#include "tests/support/cluster.h"

/* Entries 1 to 5; 2 has acknowledged them all, 3 none of the last three. */
static struct cluster *leader_of_five(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.alone = true});
    cluster_become_ready(c, 1);
    cluster_propose(c, 1, 3);
    cluster_ack(c, 1, 2, 5);
    CHECK_EQ(raft_commit_index(cluster_core(c, 1)), 5);
    cluster_forget(c);
    return c;
}

/* Of an append after `rejected`, sent so long after now. */
static void refuse(struct cluster *c, raft_index rejected, raft_index hint, uint64_t later_us)
{
    uint64_t sent_us = c->now_us + later_us;
    cluster_sleep(c, HEARTBEAT);
    cluster_feed(c, 1,
                 (struct raft_message){.type = RAFT_APPEND_REPLY,
                                       .from = 2,
                                       .term = raft_term_current(cluster_core(c, 1)),
                                       .sent_us = sent_us,
                                       .reject_index = rejected,
                                       .hint_index = hint,
                                       .hint_term = hint > 1 ? 2 : 1});
}

static void leader_begins_again(void)
{
    struct cluster *c = leader_of_five();
    refuse(c, 5, 2, 1);
    struct raft_progress_view view = cluster_progress(c, 1, 2);
    CHECK_EQ(view.match, 0);
    CHECK_EQ(view.lost_up_to, 5);
    const struct raft_message *beat = cluster_sent(c, RAFT_HEARTBEAT, 1, 2);
    REQUIRE(beat);
    CHECK_EQ(beat->lost_up_to, 5);
    CHECK_EQ(beat->commit, 0);
    const struct raft_message *append = cluster_sent(c, RAFT_APPEND, 1, 2);
    REQUIRE(append);
    CHECK_EQ(append->prev_index, 2);
    CHECK_EQ(append->entry_count, 3);
    CHECK_EQ(raft_commit_index(cluster_core(c, 1)), 5); /* it never goes back */
    cluster_sleep(c, HEARTBEAT);
    cluster_ack(c, 1, 2, 5);
    CHECK_EQ(cluster_progress(c, 1, 2).lost_up_to, 0);
    CHECK_EQ(cluster_progress(c, 1, 2).match, 5);
    cluster_free(c);
}

/* What was asked before it had acknowledged so much, what it answers when its term ends (no index),
 * and what says that it has more than we: none of these is a loss. */
static void other_refusals_are_none(void)
{
    struct cluster *c = leader_of_five();
    refuse(c, 5, 2, 0);
    CHECK_EQ(cluster_progress(c, 1, 2).match, 5);
    refuse(c, 0, 0, 1);
    CHECK_EQ(cluster_progress(c, 1, 2).match, 5);
    refuse(c, 4, 5, 1);
    CHECK_EQ(cluster_progress(c, 1, 2).match, 5);
    CHECK_EQ(cluster_progress(c, 1, 2).lost_up_to, 0);
    cluster_free(c);
}

/* The disk that acknowledged it is gone, however late the answer comes. */
static void late_acknowledgement_does_not_count(void)
{
    struct cluster *c = leader_of_five();
    cluster_propose(c, 1, 1); /* 6 */
    uint64_t sent_us = c->now_us;
    cluster_sleep(c, HEARTBEAT);
    refuse(c, 5, 2, 0);
    CHECK_EQ(cluster_progress(c, 1, 2).lost_up_to, 5);
    struct raft_message late = {.type = RAFT_APPEND_REPLY,
                                .from = 2,
                                .term = raft_term_current(cluster_core(c, 1)),
                                .sent_us = sent_us,
                                .accepted = true,
                                .match_index = 6};
    cluster_feed(c, 1, late);
    CHECK_EQ(cluster_progress(c, 1, 2).match, 0);
    CHECK_EQ(raft_commit_index(cluster_core(c, 1)), 5);
    late.sent_us = c->now_us;
    cluster_feed(c, 1, late);
    CHECK_EQ(raft_commit_index(cluster_core(c, 1)), 6);
    cluster_free(c);
}

static void leader_sends_a_snapshot(void)
{
    struct cluster *c = leader_of_five();
    cluster_compact(c, 1, 5);
    refuse(c, 5, 2, 1);
    CHECK_EQ(cluster_count(c, RAFT_SEND_SNAPSHOT, 1, 2), 1);
    CHECK_EQ(cluster_progress(c, 1, 2).state, RAFT_SNAPSHOT);
    cluster_free(c);
}

/* ---- the member ---- */

static bool votes_for(struct cluster *c, raft_id candidate, raft_term last_term, raft_index last)
{
    raft_term term = raft_term_current(cluster_core(c, 1)) + 1;
    const struct raft_message *reply = cluster_feed(c, 1,
                                                    (struct raft_message){.type = RAFT_PRE_VOTE,
                                                                          .from = candidate,
                                                                          .term = term,
                                                                          .last_index = last,
                                                                          .last_term = last_term});
    return reply && reply->granted;
}

/* Log 1 2 2 of terms 1 2 2; the leader of term 3 says that it once had entry 5. */
static struct cluster *member_that_owes(void)
{
    struct cluster *c = cluster_new((struct cluster_plan){.alone = true, .log = TERMS(1, 2, 2)});
    cluster_feed(
        c, 1, (struct raft_message){.type = RAFT_HEARTBEAT, .from = 2, .term = 3, .lost_up_to = 5});
    CHECK_EQ(raft_lost_index(cluster_core(c, 1)), 5);
    return c;
}

static void member_votes_as_if_it_had_it(void)
{
    struct cluster *c = member_that_owes();
    cluster_sleep(c, 2 * ELECTION_TIMEOUT);
    cluster_tick(c, 1);
    CHECK_EQ(raft_state(cluster_core(c, 1)), RAFT_FOLLOWER); /* it does not stand */
    CHECK(!votes_for(c, 3, 2, 3));
    CHECK(!votes_for(c, 3, 2, 9)); /* not of that leader's term */
    CHECK(!votes_for(c, 3, 3, 4));
    CHECK(votes_for(c, 3, 3, 5));
    CHECK(votes_for(c, 3, 4, 4)); /* a later leader had all that was committed */
    cluster_free(c);
}

static void member_has_it_again_on_its_disk(void)
{
    struct cluster *c = member_that_owes();
    cluster_disk_hold(c, 1);
    cluster_append(c, 1, APPEND(2, 3, 3, 2, TERMS(3, 3), 5));
    CHECK_EQ(raft_lost_index(cluster_core(c, 1)), 5);
    cluster_disk_release(c, 1);
    CHECK_EQ(raft_lost_index(cluster_core(c, 1)), 0);
    /* A heartbeat that overtook nothing, but was long on its way. */
    cluster_feed(
        c, 1, (struct raft_message){.type = RAFT_HEARTBEAT, .from = 2, .term = 3, .lost_up_to = 5});
    CHECK_EQ(raft_lost_index(cluster_core(c, 1)), 0);
    cluster_sleep(c, 2 * ELECTION_TIMEOUT);
    cluster_tick(c, 1);
    CHECK_EQ(raft_state(cluster_core(c, 1)), RAFT_PRE_CANDIDATE);
    cluster_free(c);
}

static const struct test_case cases[] = {
    {"a leader begins again with who refuses what it had acknowledged", leader_begins_again},
    {"other refusals are no loss", other_refusals_are_none},
    {"an acknowledgement of before the loss does not count", late_acknowledgement_does_not_count},
    {"what is missing is compacted: a snapshot", leader_sends_a_snapshot},
    {"the member votes as if it still had it, and does not stand", member_votes_as_if_it_had_it},
    {"it has paid when its disk has it", member_has_it_again_on_its_disk},
};
CASES_MAIN(cases)
