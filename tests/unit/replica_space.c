/* Room on the disks: what is refused at once, who leads, and that a full disk is not a hung one. */
#include "tests/support/replica_rig.h"

enum { PLENTY = 1 << 30 };

static int put_code(struct rig *r, raft_id id)
{
    struct rig_request *q = rig_put(r, id, "k", "v");

    rig_settle(r);
    CHECK_EQ(q->answers, 1);
    CHECK(q->answer.code == 0 || q->answer.outcome == OUTCOME_NOT_APPLIED);
    return q->answer.code;
}

static int delete_code(struct rig *r, raft_id id)
{
    struct rig_request *q = rig_write(r, id, (struct rig_write){.key = "k"});

    rig_settle(r);
    CHECK_EQ(q->answers, 1);
    return q->answer.code;
}

static int get_code(struct rig *r, raft_id id)
{
    struct rig_request *q = rig_get(r, id, "k", REPLICA_LINEARIZABLE);

    rig_run(r, RIG_HEARTBEAT);
    return q->served ? q->code : ERR_TIMEOUT;
}

/* An entry comes to three times its bytes, and what is pending counts. */
static void bytes_count(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 1});
    struct rig_write w = {.key = "k", .value_bytes = 10000};

    rig_elect(r, 1);
    replica_disk_space(rig_replica(r, 1), 70000, 0, r->now_us);
    CHECK_EQ(rig_write(r, 1, w)->route, REPLICA_HERE);
    CHECK_EQ(rig_write(r, 1, w)->route, REPLICA_HERE);
    CHECK_EQ(rig_write(r, 1, w)->answer.code, ERR_DISK_FULL);
    rig_settle(r);
    CHECK_EQ(rig_write(r, 1, w)->route, REPLICA_HERE);
    rig_free(r);
}

static void deletes_make_room(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 1});

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    replica_disk_space(rig_replica(r, 1), 0, PLENTY, r->now_us);
    CHECK_EQ(replica_space(rig_replica(r, 1)), PEER_SPACE_DELETES);
    CHECK_EQ(put_code(r, 1), ERR_DISK_FULL);
    CHECK_EQ(delete_code(r, 1), 0);
    replica_disk_space(rig_replica(r, 1), 0, 0, r->now_us);
    CHECK_EQ(delete_code(r, 1), ERR_DISK_FULL);
    rig_free(r);
}

/* The leader's own disk has room, and helps nobody. */
static void majority_without_room(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE_DELETES);
    CHECK_EQ(put_code(r, 1), 0); /* the third is enough */
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_DELETES);
    CHECK_EQ(put_code(r, 1), ERR_DISK_FULL);
    CHECK_EQ(get_code(r, 1), 0);
    CHECK_EQ(delete_code(r, 1), 0);
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_NONE);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE_NONE);
    CHECK_EQ(delete_code(r, 1), ERR_DISK_FULL);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE);
    CHECK_EQ(put_code(r, 1), 0);
    rig_cut(r, 2, true); /* the one with room does not answer any more */
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(put_code(r, rig_leader(r)), ERR_DISK_FULL);
    rig_free(r);
}

/* Not to who has the longest log, if its disk is full too. */
static void leadership_to_room(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 5});

    rig_elect(r, 1);
    for (raft_id id = 2; id <= 4; id++) {
        replica_peer_space(rig_replica(r, 1), id, PEER_SPACE_DELETES);
    }
    rig_run(r, 2 * RIG_HEARTBEAT);
    replica_disk_space(rig_replica(r, 1), 0, 0, r->now_us);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 5);
    rig_free(r);
}

/* All disks are full, and writes that were taken wait for room: those who read need not. */
static void all_full(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct rig_request *waits;
    raft_term term;

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    term = raft_term_current(rig_core(r, 1));
    for (raft_id id = 1; id <= 3; id++) {
        r->nodes[id].hold.disk = true;
    }
    waits = rig_put(r, 1, "k", "w");
    rig_settle(r);
    for (raft_id id = 1; id <= 3; id++) {
        replica_disk_space(rig_replica(r, id), 0, 0, r->now_us);
        replica_peer_space(rig_replica(r, 1), id, PEER_SPACE_NONE);
    }
    rig_run(r, 5 * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 1);
    CHECK_EQ(raft_term_current(rig_core(r, 1)), term);
    CHECK(!replica_stalled(rig_replica(r, 1)));
    CHECK_EQ(get_code(r, 1), 0);
    CHECK_EQ(put_code(r, 1), ERR_DISK_FULL);
    for (raft_id id = 1; id <= 3; id++) {
        r->nodes[id].hold.disk = false;
        replica_disk_space(rig_replica(r, id), PLENTY, 0, r->now_us);
        replica_peer_space(rig_replica(r, 1), id, PEER_SPACE);
    }
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(waits->answers, 1);
    CHECK_EQ(put_code(r, 1), 0);
    rig_free(r);
}

/* ---- followers ---- */

static raft_index last_of(struct rig *r, raft_id id)
{
    return raft_last_index(rig_core(r, id));
}

/* It is not asked again and again, hears its leader, and votes. */
static void follower_takes_nothing(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct replica_stats before, after;
    raft_index last;

    rig_elect(r, 1);
    rig_run(r, RIG_ELECTION);
    last = last_of(r, 3);
    replica_disk_space(rig_replica(r, 3), 0, 0, r->now_us);
    rig_put_now(r, 1, "k", "v");
    replica_stats(rig_replica(r, 1), &before);
    rig_run(r, 10 * RIG_HEARTBEAT);
    replica_stats(rig_replica(r, 1), &after);
    CHECK(after.appends_sent - before.appends_sent <= 20);
    CHECK_EQ(last_of(r, 3), last);
    CHECK_EQ(raft_leader(rig_core(r, 3)), 1);
    rig_cut(r, 1, true);
    rig_run(r, 8 * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 2); /* by its vote */
    rig_cut(r, 1, false);
    replica_disk_space(rig_replica(r, 3), PLENTY, PLENTY, r->now_us);
    rig_run(r, 4 * RIG_ELECTION);
    CHECK_EQ(last_of(r, 3), last_of(r, 2));
    rig_free(r);
}

/* What clients were promised to try is taken as long as a commit may need it; later puts are not,
 * and deletes are. */
static void follower_takes_what_must_be(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct rig_request *q;
    raft_index last;

    rig_elect(r, 1);
    rig_run(r, RIG_ELECTION);
    rig_cut(r, 2, true);
    replica_disk_space(rig_replica(r, 3), 0, PLENTY, r->now_us);
    q = rig_put(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(q->answers, 1);
    CHECK_EQ(q->answer.code, 0);
    rig_cut(r, 2, false);
    rig_run(r, 2 * RIG_ELECTION);

    rig_cut(r, 3, true); /* the others commit without it */
    last = last_of(r, 3);
    CHECK_EQ(delete_code(r, 1), 0);
    CHECK_EQ(put_code(r, 1), 0);
    CHECK_EQ(delete_code(r, 1), 0);
    rig_run(r, 2 * RIG_HEARTBEAT);
    rig_cut(r, 3, false);
    rig_run(r, 4 * RIG_HEARTBEAT);
    CHECK_EQ(last_of(r, 3), last + 3);
    rig_free(r);
}

/* The log that it cannot take is cut, also where it would be kept for slow followers. */
static void follower_gets_a_snapshot(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    rig_run(r, RIG_ELECTION);
    replica_disk_space(rig_replica(r, 3), 0, 0, r->now_us);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_ELECTION);
    rig_checkpoint(r, 1);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(r->nodes[1].snapshots_asked, 0); /* nobody says that it has no room */
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_NONE);
    rig_checkpoint(r, 1);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(r->nodes[1].snapshots_asked, 0); /* it may only have been away */
    for (int i = 0; i < 24; i++) {
        rig_run(r, RIG_ELECTION / 2);
        replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_NONE);
    }
    rig_checkpoint(r, 1);
    rig_run(r, 2 * RIG_ELECTION);
    CHECK(r->nodes[1].snapshots_asked > 0);
    CHECK_EQ(r->nodes[2].installs, 0);
    CHECK_EQ(r->nodes[3].installs, 1);
    CHECK_EQ(last_of(r, 3), last_of(r, 1));
    rig_free(r);
}

static void win_votes(struct rig *r, enum raft_message_type type)
{
    for (int i = 0; i < 20 && !rig_find(r, type, 1, 2); i++)
        rig_run(r, RIG_HEARTBEAT);
    REQUIRE(rig_find(r, type, 1, 2));
    rig_reply(r, rig_find(r, type, 1, 2), (struct raft_message){.granted = true});
    rig_settle(r);
}

/* Each refused append fills the link for longer than an election timeout, and the replies wait behind it. */
static void tail_is_stuck_on_a_narrow_link(void)
{
    enum { APPEND_BEATS = 3 * RIG_ELECTION / 2 / RIG_HEARTBEAT };
    struct rig *r = rig_new((struct rig_plan){.alone = true});

    win_votes(r, RAFT_PRE_VOTE);
    win_votes(r, RAFT_VOTE);
    for (uint64_t i = 0; i < 4 * APPEND_BEATS; i++) {
        if (i <= APPEND_BEATS)
            CHECK_EQ(rig_leader(r), 1);
        for (raft_id id = 2; id <= 3; id++) {
            if (i % APPEND_BEATS == 0)
                replica_peer_space(rig_replica(r, 1), id, PEER_SPACE_DELETES);
            replica_append_delivers(rig_replica(r, 1), id, i % APPEND_BEATS * RIG_HEARTBEAT,
                                    r->now_us);
        }
        rig_run(r, RIG_HEARTBEAT);
    }
    CHECK_EQ(rig_leader(r), 0);
    rig_free(r);
}

static const struct test_case cases[] = {
    {"no more is taken than there is room for", bytes_count},
    {"deletes may use more of the reserve", deletes_make_room},
    {"without a majority that has room, writes are refused at once", majority_without_room},
    {"leadership goes to who has room", leadership_to_room},
    {"with all disks full the leader goes on, and reads are served", all_full},
    {"a follower without room takes no entry, follows and votes", follower_takes_nothing},
    {"… but what a commit needs, and deletes", follower_takes_what_must_be},
    {"… and gets a snapshot instead of the log", follower_gets_a_snapshot},
    {"a leader whose no-op finds no room leaves, also on a narrow link",
     tail_is_stuck_on_a_narrow_link},
};
CASES_MAIN(cases)
