/* A leader follows the disk space of a majority, and a follower refuses what it cannot flush. */
#include <stdio.h>

#include "lib/replica/delete_limit.h"
#include "lib/replica/replica_internal.h"
#include "tests/support/command_text.h"
#include "tests/support/replica_rig.h"

enum { SECOND = 1000000, MIB = 1 << 20, PLENTY = 1 << 30 };

static struct rig *started(uint32_t voters, bool follows_compaction)
{
    struct replica_options options = rig_options();
    options.follows_compaction = follows_compaction;
    options.history_bytes = PLENTY;
    options.history_ms = 3600 * 1000;
    struct rig *r = rig_new((struct rig_plan){.voters = voters, .options = &options});
    rig_elect(r, 1);
    for (raft_id id = 1; id <= voters; id++)
        replica_state_bytes(rig_replica(r, id), PLENTY);
    return r;
}

/* Sets a member's space, and tells node 1. */
static void set_space(struct rig *r, raft_id id, uint64_t writes, uint64_t deletes)
{
    struct replica *replica = rig_replica(r, id), *leader = rig_replica(r, 1);
    replica_expect_space(replica, true);
    replica_disk_space(replica, writes, deletes, r->now_us);
    replica_bulk_limit(leader, id, writes / 256 + 1);
    if (id == 1)
        return;
    replica_peer_space(leader, id, replica_space(replica));
    replica_peer_free_space(leader, id, replica_free_space(replica));
}

static uint64_t history_bytes(struct rig *r)
{
    const struct state_header *h = replica_header(rig_replica(r, 1));
    return h->history_bytes - h->floor_bytes;
}

static void put_values(struct rig *r, int count)
{
    for (int i = 0; i < count; i++) {
        rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = 50000});
        rig_run(r, SECOND);
    }
}

static void minority_keeps_history(void)
{
    for (raft_id full = 1; full <= 2; full++) {
        case_row("node %d is full", (int)full);
        struct rig *r = started(3, false);
        put_values(r, 2);
        uint64_t before = history_bytes(r);
        for (raft_id id = 1; id <= 3; id++)
            set_space(r, id, id == full ? 0 : PLENTY, PLENTY);
        rig_put(r, 1, "k", "v");
        rig_run(r, 5 * SECOND);
        CHECK(history_bytes(r) >= before);
        rig_free(r);
    }
    case_row_done();
}

static void full_follower_costs_little(void)
{
    enum { WRITES = 8, SECONDS = 4 };
    struct rig *r = started(3, false);
    struct replica_peer *full = replica_peer(rig_replica(r, 1), 2, true);
    set_space(r, 2, 0, 0);
    for (int i = 0; i < WRITES; i++)
        rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = 250000});
    rig_run(r, SECOND);
    uint64_t before = rig_replica(r, 1)->stats.appends_sent;
    rig_run(r, SECONDS * SECOND);
    uint64_t offers = rig_replica(r, 1)->stats.appends_sent - before;
    CHECK(full->retry_us > 0 && offers > 0 && offers <= 4 * SECONDS + 1);
    set_space(r, 2, PLENTY, PLENTY);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), replica_applied_index(rig_replica(r, 1)));
    rig_free(r);
}

static void silent_reports_expire(void)
{
    struct rig *r = started(3, false);
    put_values(r, 2);
    set_space(r, 2, 0, PLENTY);
    rig_cut(r, 2, true);
    rig_run(r, 25 * RIG_ELECTION);
    CHECK_EQ(replica_space_of(rig_replica(r, 1), 2), PEER_SPACE);
    CHECK(history_bytes(r) > 0);
    rig_free(r);
}

static void absent_member_keeps_history(void)
{
    struct rig *r = started(3, false);
    put_values(r, 2);
    uint64_t before = history_bytes(r);
    rig_stop(r, 3);
    rig_stop(r, 1);
    rig_start(r, 1);
    rig_elect(r, 1);
    set_space(r, 2, PLENTY, PLENTY);
    set_space(r, 1, 10000, PLENTY);
    rig_run(r, 3 * SECOND);
    CHECK(history_bytes(r) >= before);
    rig_free(r);
}

static void restart_keeps_history(void)
{
    struct rig *r = started(3, false);
    put_values(r, 2);
    set_space(r, 2, 0, PLENTY);
    rig_cut(r, 3, true);
    rig_run(r, 5 * RIG_ELECTION);
    CHECK(!replica_others_have_space(rig_replica(r, 1), false));
    CHECK(history_bytes(r) > 0);
    rig_run(r, 20 * RIG_ELECTION + 3 * SECOND); /* now the majority needs node 2 */
    CHECK_EQ(history_bytes(r), 0);
    rig_free(r);
}

/* The history may take a share of itself and the free space together. */
static void share_of_history(void)
{
    static const struct {
        bool follows_compaction;
        uint64_t space, least, most;
    } rows[] = {
        {true, 1100000, 1000000, 1100000},
        {true, 500000, 400000, 500000},
        {false, 3500000, 400000, 500000},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("row %zu", i);
        struct rig *r = started(3, rows[i].follows_compaction);
        put_values(r, 20);
        set_space(r, 1, PLENTY, PLENTY);
        set_space(r, 2, rows[i].space, PLENTY);
        set_space(r, 3, 1000, PLENTY);
        rig_run(r, 30 * SECOND);
        CHECK(history_bytes(r) >= rows[i].least && history_bytes(r) <= rows[i].most);
        rig_free(r);
    }
    case_row_done();
}

static void small_leader_yields(void)
{
    struct rig *r = started(5, false);
    put_values(r, 2);
    for (raft_id id = 1; id <= 5; id++)
        set_space(r, id, id <= 2 ? MIB : PLENTY, PLENTY);
    const struct rig_write large = {.key = "large", .value_bytes = MIB / 2};
    CHECK_EQ(rig_write(r, 1, large)->answer.code, ERR_DISK_FULL);
    CHECK(replica_yield_for_space(rig_replica(r, 1), r->now_us));
    rig_run(r, 3 * SECOND);
    CHECK(rig_leader(r) > 2);
    CHECK(history_bytes(r) > 0);
    rig_free(r);
}

/* Returns the refusal of a large delete that needs 100 MiB, or proposes it. */
static void leader_yields_to_space(void)
{
    struct rig *r = started(3, false);
    set_space(r, 2, 0, PLENTY);
    replica_yield(rig_replica(r, 1), r->now_us);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(raft_leader(replica_raft(rig_replica(r, 1))), 3);
    rig_free(r);
}

static int delete_large(struct rig *r)
{
    const struct delete_cost cost = {.size = 2 * MIB, .bytes = 100 * MIB, .large = true};
    struct replica_answer a = {};
    struct command_text t;
    command_text_parse(&t, "clear a..b");
    CHECK(replica_wants_cost(rig_replica(r, 1), &t.command, true));
    if (replica_admits_cost(rig_replica(r, 1), &t.command, &cost, &a))
        rig_write(r, 1, (struct rig_write){.command = &t.command});
    command_text_release(&t);
    rig_run(r, 2 * RIG_ELECTION);
    return a.code;
}

static raft_index lag_of(struct rig *r, raft_id id)
{
    return raft_commit_index(rig_core(r, 1)) - raft_last_index(rig_core(r, id));
}

static void delete_fits_majority(void)
{
    struct rig *r = started(3, false);
    set_space(r, 1, PLENTY, PLENTY);
    set_space(r, 2, 10 * MIB, 90 * MIB);
    set_space(r, 3, 10 * MIB, 90 * MIB);
    CHECK_EQ(delete_large(r), ERR_DISK_FULL);
    set_space(r, 2, 30 * MIB, 110 * MIB);
    CHECK_EQ(delete_large(r), 0);
    CHECK_EQ(lag_of(r, 2), 0);
    CHECK_EQ(lag_of(r, 3), 1);
    set_space(r, 3, 30 * MIB, 110 * MIB);
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(lag_of(r, 3), 0);
    rig_free(r);
}

/* Another program has filled the disks before the leader has heard of it. */
static void awaited_put_is_taken(void)
{
    struct rig *r = started(3, false);
    for (raft_id id = 2; id <= 3; id++) {
        replica_set_margins(rig_replica(r, id), (struct replica_margins){40 * MIB, MIB, MIB});
        replica_disk_space(rig_replica(r, id), 0, 3 * MIB, r->now_us);
    }
    struct rig_request *q = rig_put(r, 1, "k", "v");
    rig_settle(r);
    CHECK_EQ(q->answers, 0);
    rig_run(r, 2 * RIG_ELECTION);
    CHECK(q->answers == 1 && q->answer.code == 0);
    rig_free(r);
}

/* The tail needs several appends, and no other member can be elected. */
static void awaited_tail_is_taken()
{
    struct rig *r = started(2, false);
    r->held[1][2] = true;
    for (int i = 0; i < 4; i++) {
        rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = MIB / 2});
        rig_settle(r);
    }
    const raft_index tail_end = raft_last_index(rig_core(r, 1));
    rig_cut(r, 2, true);
    rig_stop(r, 1);
    r->held[1][2] = false;
    rig_settle(r);
    rig_start(r, 1);
    rig_cut(r, 2, false);
    REQUIRE(raft_last_index(rig_core(r, 2)) + 4 <= tail_end);
    replica_set_margins(rig_replica(r, 2), (struct replica_margins){40 * MIB, MIB, MIB});
    replica_disk_space(rig_replica(r, 2), 0, 30 * MIB, r->now_us);
    rig_run(r, 6 * RIG_ELECTION);
    CHECK(raft_commit_index(rig_core(r, 1)) > tail_end);
    rig_free(r);
}

static const struct test_case cases[] = {
    {"one full member, leader or follower, costs no history", minority_keeps_history},
    {"a full follower is offered a megabyte a second, until it has space",
     full_follower_costs_little},
    {"nor does a nearly full leader that has not heard from another member yet",
     absent_member_keeps_history},
    {"the report of a silent member expires", silent_reports_expire},
    {"a full member costs history only once another has been gone for long", restart_keeps_history},
    {"the history takes a share of the majority's space, half if it is compacted",
     share_of_history},
    {"a leader that is too small for a write hands over to a larger member", small_leader_yields},
    {"a leader that cannot make a snapshot hands over to a member with space",
     leader_yields_to_space},
    {"a measured delete must fit a majority, and the others wait for space", delete_fits_majority},
    {"full followers accept a put that would block the deletes behind it", awaited_put_is_taken},
    {"a full follower accepts the tail of the only member that can lead", awaited_tail_is_taken},
};
CASES_MAIN(cases)
