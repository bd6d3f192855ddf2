/*
 * A connected majority with working disks commits, memory stays bounded while nothing commits, and
 * a leader knows when writes cannot commit.
 */
#include "lib/policy/health.h"
#include "lib/replica/hand_over.h"
#include "tests/support/replica_rig.h"

enum { VALUE = 100000, PLENTY = 1 << 30 };

static struct replica_stats stats(struct rig *r, raft_id id)
{
    struct replica_stats f;
    replica_stats(rig_replica(r, id), &f);
    return f;
}

static enum replica_obstacle obstacle(struct rig *r, raft_id id)
{
    return replica_obstacle(rig_replica(r, id), r->now_us);
}

static enum peer_condition condition(struct rig *r, raft_id at, raft_id of)
{
    return replica_condition_of(rig_replica(r, at), of, r->now_us);
}

/* Returns the code with which a write of a client that hardly waits is answered. */
static int hasty_put(struct rig *r)
{
    struct rig_request *q =
        rig_write(r, 1, (struct rig_write){.key = "k", .value_bytes = VALUE, .timeout_us = 1000});
    rig_run(r, 2000);
    CHECK_EQ(q->answers, 1);
    return q->answer.code;
}

/* Node 1 leads, node 3 is down, and the log of node 2 hangs. */
static struct rig *without_commits(struct replica_options *options)
{
    struct rig *r = rig_new((struct rig_plan){.options = options});
    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    rig_stop(r, 3);
    r->nodes[2].hold.disk = true;
    return r;
}

/* ---- memory ---- */

static void timed_out_writes_count(void)
{
    struct replica_options o = rig_options();
    o.pending_bytes_max = 2 << 20;
    struct rig *r = without_commits(&o);
    uint64_t taken = 0;
    while (taken < 100 && hasty_put(r) == ERR_TIMEOUT)
        taken++;
    CHECK(taken * VALUE > o.pending_bytes_max);
    CHECK(taken * VALUE <= o.pending_bytes_max + o.cache_bytes_max);
    CHECK_EQ(hasty_put(r), ERR_OVERLOADED);
    rig_run(r, RIG_HEARTBEAT);
    CHECK(stats(r, 1).cache_bytes <= o.cache_bytes_max);
    r->nodes[2].hold.disk = false;
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_OBSTACLE);
    CHECK_EQ(hasty_put(r), 0);
    rig_free(r);
}

static void hung_log_takes_nothing(void)
{
    struct rig *r = without_commits(nullptr);
    hasty_put(r);
    raft_index last = raft_last_index(rig_core(r, 2));
    rig_sleep(r, RIG_ELECTION / 2);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(condition(r, 1, 2), PEER_LOG_HANGS);
    for (int i = 0; i < 5; i++)
        hasty_put(r);
    CHECK_EQ(raft_last_index(rig_core(r, 2)), last);

    /* A leader of an earlier release does not know, and sends them. */
    raft_term term = raft_term_current(rig_core(r, 1));
    struct raft_message m = {.type = RAFT_APPEND,
                             .from = 1,
                             .to = 2,
                             .term = term,
                             .prev_index = last,
                             .prev_term = term,
                             .entry_count = 1};
    CHECK_EQ(rig_feed(r, m, 0, 0, VALUE), ERR_AGAIN);

    r->nodes[2].hold.disk = false;
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(raft_last_index(rig_core(r, 2)), last + 5);
    rig_free(r);
}

static void hung_log_is_sent_nothing(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 2});
    rig_elect(r, 1);
    r->nodes[2].hold.disk = true;
    hasty_put(r);
    rig_run(r, 2 * RIG_ELECTION);
    uint64_t sent = stats(r, 1).appends_sent;
    hasty_put(r);
    rig_run(r, 10 * RIG_ELECTION);
    CHECK_EQ(stats(r, 1).appends_sent, sent);
    r->nodes[2].hold.disk = false;
    rig_settle(r);
    rig_free(r);
}

/* ---- progress ---- */

/* The replies of the rig do not carry the space of their senders. */
static void run_and_tell_space(struct rig *r, uint64_t us)
{
    for (uint64_t end_us = r->now_us + us; r->now_us < end_us;) {
        rig_run(r, RIG_HEARTBEAT);
        for (raft_id id = 2; id <= 3; id++)
            if (r->nodes[id].replica)
                replica_peer_space(rig_replica(r, 1), id, replica_space(rig_replica(r, id)));
    }
}

static void inherited_tail_commits(void)
{
    enum { TAIL = 30 };
    struct replica_options o = rig_options();
    o.trailing_bytes = 64 * VALUE; /* bytes are counted to a 64th of this */
    struct rig *r = without_commits(&o);
    hasty_put(r);
    rig_run(r, 2 * RIG_ELECTION);
    for (int i = 1; i < TAIL; i++)
        hasty_put(r);
    rig_stop(r, 1);
    r->nodes[2].hold.disk = false;
    replica_disk_space(rig_replica(r, 2), TAIL * VALUE, 0, r->now_us);
    rig_start(r, 1);
    run_and_tell_space(r, 20 * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 1);
    CHECK(raft_leader_ready(rig_core(r, 1)));
    rig_free(r);
}

static void flush_hangs(struct rig *r, raft_id id)
{
    replica_write_buffer_size(rig_replica(r, id), r->options.write_buffer_bytes_max + 1, r->now_us);
}

static void run_and_poll(struct rig *r, uint64_t us)
{
    rig_run(r, us);
    replica_disk_space(rig_replica(r, 1), PLENTY, PLENTY, r->now_us);
    rig_run(r, 2 * RIG_HEARTBEAT);
}

static void hung_flush_hands_over(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    flush_hangs(r, 1);
    flush_hangs(r, 2);
    CHECK_EQ(obstacle(r, 1), REPLICA_BUFFER_FULL);
    run_and_poll(r, RIG_FLUSH_TIMEOUT / 2);
    CHECK_EQ(rig_leader(r), 1);
    run_and_poll(r, RIG_FLUSH_TIMEOUT);
    CHECK_EQ(rig_leader(r), 3);
    rig_put_now(r, 3, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK(replica_apply_blocked(rig_replica(r, 1), r->now_us));
    rig_free(r);
}

static void all_flushes_hang(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    for (raft_id id = 1; id <= 3; id++)
        flush_hangs(r, id);
    run_and_poll(r, 2 * RIG_FLUSH_TIMEOUT);
    CHECK_EQ(rig_leader(r), 1);
    struct rig_request *q = rig_get(r, 1, "k", REPLICA_LINEARIZABLE);
    rig_run(r, RIG_HEARTBEAT);
    CHECK(q->served);
    rig_free(r);
}

static void idle_dead_disk_is_noticed(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    r->nodes[1].hold.disk = true;
    replica_probe_disk(rig_replica(r, 1), r->now_us);
    rig_run(r, RIG_PROBE_IDLE);
    CHECK_EQ(r->nodes[1].write_count, 0); /* it had just written */
    replica_probe_disk(rig_replica(r, 1), r->now_us);
    run_and_poll(r, 2 * RIG_ELECTION);
    CHECK_EQ(condition(r, 1, 1), PEER_LOG_HANGS);
    run_and_poll(r, 2 * RIG_ELECTION);
    CHECK(replica_stalled(rig_replica(r, 1)));
    CHECK(rig_leader(r) > 1);
    r->nodes[1].hold.disk = false;
    rig_settle(r);
    rig_free(r);
}

static void probe_is_given_time(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    r->nodes[1].hold.disk = true;
    rig_run(r, RIG_PROBE_IDLE);
    replica_probe_disk(rig_replica(r, 1), r->now_us);
    for (int round = 1; round <= 2; round++) {
        rig_run(r, 3 * RIG_ELECTION);
        replica_disk_space(rig_replica(r, 1), PLENTY, PLENTY, r->now_us);
        CHECK_EQ(raft_handing_over(rig_core(r, 1)), round == 2);
    }
    r->nodes[1].hold.disk = false;
    rig_settle(r);
    rig_free(r);
}

static void all_probes_hang(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, RIG_PROBE_IDLE);
    for (raft_id id = 1; id <= 3; id++) {
        r->nodes[id].hold.disk = true;
        replica_probe_disk(rig_replica(r, id), r->now_us);
    }
    run_and_poll(r, 10 * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 1);
    CHECK_EQ(condition(r, 1, 1), PEER_LOG_HANGS);
    struct rig_request *q = rig_get(r, 2, "k", REPLICA_LINEARIZABLE);
    rig_run(r, RIG_HEARTBEAT);
    CHECK(q->served);
    rig_free(r);
}

static void hold_disks(struct rig *r, bool held)
{
    for (raft_id id = 1; id <= r->node_count; id++)
        r->nodes[id].hold.disk = held;
}

/* The leader's disk is the last to resume. Before the write, it may have been probing for a while. */
static void shared_pause_keeps_the_leader(void)
{
    static const struct {
        uint64_t probe_tenths, pause_tenths;
    } rows[] = {{0, 9}, {0, 16}, {0, 40}, {0, 300}, {20, 16}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("row %zu", i);
        struct rig *r = rig_new((struct rig_plan){});
        rig_elect(r, 1);
        rig_run(r, RIG_PROBE_IDLE);
        const raft_term term = raft_term_current(rig_core(r, 1));
        hold_disks(r, true);
        if (rows[i].probe_tenths > 0)
            replica_probe_disk(rig_replica(r, 1), r->now_us);
        rig_run(r, rows[i].probe_tenths * RIG_ELECTION / 10);
        hasty_put(r);
        rig_run(r, rows[i].pause_tenths * RIG_ELECTION / 10);
        struct rig_request *q = rig_get(r, 1, "k", REPLICA_LINEARIZABLE);
        rig_settle(r);
        CHECK(q->served);
        r->nodes[2].hold.disk = r->nodes[3].hold.disk = false;
        rig_run(r, RIG_ELECTION / 4);
        hold_disks(r, false);
        rig_run(r, 2 * RIG_ELECTION);
        CHECK(rig_leader(r) == 1 && raft_term_current(rig_core(r, 1)) == term);
        rig_put_now(r, 1, "k", "v");
        rig_free(r);
    }
}

static void hung_leader_leaves_once_the_others_resume(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    hold_disks(r, true);
    hasty_put(r);
    rig_run(r, 10 * RIG_ELECTION);
    r->nodes[2].hold.disk = false; /* no majority yet */
    rig_run(r, 10 * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 1);
    CHECK_EQ(obstacle(r, 1), REPLICA_STALLED);
    r->nodes[3].hold.disk = false;
    rig_run(r, RIG_ELECTION * 3 / 4);
    CHECK(rig_leader(r) > 1);
    hold_disks(r, false);
    rig_settle(r);
    rig_free(r);
}

/* A member that the leader does not reach may still form a majority with the other. */
static void lone_hung_leader_leaves_after_one_timeout(void)
{
    for (int cut = 0; cut <= 1; cut++) {
        case_row("cut %d", cut);
        struct rig *r = rig_new((struct rig_plan){});
        rig_elect(r, 1);
        r->held[1][3] = cut;
        r->nodes[1].hold.disk = true;
        hasty_put(r);
        rig_run(r, RIG_ELECTION);
        CHECK(rig_leader(r) > 1);
        hold_disks(r, false);
        rig_settle(r);
        rig_free(r);
    }
}

/* The disks that are held finish what they have been given once in 1.2 election timeouts. */
static void slow_sync(struct rig *r)
{
    rig_run(r, RIG_ELECTION * 6 / 5);
    for (raft_id id = 1; id <= r->node_count; id++) {
        struct rig_node *n = &r->nodes[id];
        for (size_t left = n->write_count; left > 0; left--)
            rig_disk_one(r, id);
    }
}

/* Returns timings in which all three members reach each other, and have equal disks. */
static const struct timing_table *equal_timings(uint64_t sync_us)
{
    static struct timing_table t = {.count = 3, .leader = 1};
    for (raft_id id = 1; id <= 3; id++) {
        struct timing_row *row = &t.rows[id - 1];
        *row = (struct timing_row){.id = id, .sync_us = sync_us};
        for (raft_id to = 1; to <= 3; to++)
            if (to != id)
                row->links[row->link_count++] = (struct timing_link){to, LINK_WORKS, 100};
    }
    return &t;
}

/* Heartbeats pass, but no entries. The leader's disk is quick, and always has the next write. */
static void busy_disk_excuses_nothing(void)
{
    struct replica_options o = rig_options();
    o.hands_over = true;
    struct rig *r = rig_new((struct rig_plan){.options = &o});
    rig_elect(r, 1);
    replica_set_timings(rig_replica(r, 1), equal_timings(1000));
    r->nodes[1].hold.disk = r->held[1][2] = r->held[1][3] = true;
    for (int i = 0; i < 140 && rig_leader(r) == 1; i++) {
        hasty_put(r);
        while (r->nodes[1].write_count > 1)
            rig_disk_one(r, 1);
        rig_run(r, RIG_HEARTBEAT);
        for (struct rig_packet *p; (p = rig_find(r, RAFT_HEARTBEAT, 1, 0)) != nullptr;)
            rig_deliver(r, p);
        for (struct rig_packet *p; (p = rig_find(r, RAFT_APPEND, 1, 0)) != nullptr;)
            rig_lose(r, p);
    }
    CHECK_EQ(replica_abstains_for(rig_replica(r, 1)), LEADERSHIP_STUCK);
    rig_free(r);
}

/* All syncs take 1.2 election timeouts. The leader's write waits for some of them, as for a roll, and then its disk hangs. */
static void slow_disk_is_judged_by_single_syncs(void)
{
    constexpr uint64_t sync_us = RIG_ELECTION * 6 / 5;
    for (int syncs = 0; syncs <= 8; syncs += 8) {
        case_row("%d syncs", syncs);
        struct rig *r = rig_new((struct rig_plan){});
        rig_elect(r, 1);
        replica_set_timings(rig_replica(r, 1), equal_timings(sync_us));
        hold_disks(r, true);
        for (int i = 0; i < 2; i++) {
            hasty_put(r);
            slow_sync(r);
        }
        r->nodes[2].hold.disk = r->nodes[3].hold.disk = false;
        rig_settle(r);
        hasty_put(r);
        for (int i = 0; i < syncs; i++) {
            rig_run(r, sync_us);
            replica_log_moved(rig_replica(r, 1), r->now_us);
        }
        rig_run(r, 3 * RIG_ELECTION);
        CHECK(rig_leader(r) == 1 && obstacle(r, 1) == REPLICA_NO_OBSTACLE);
        rig_run(r, 2 * RIG_ELECTION);
        CHECK(rig_leader(r) > 1);
        hold_disks(r, false);
        rig_settle(r);
        rig_free(r);
    }
}

/* The leader's disk has been quick until a write that takes several syncs, as a roll does. */
static void first_slow_write_may_be_a_roll(void)
{
    for (int syncs = 4; syncs <= 10; syncs += 6) {
        case_row("%d syncs", syncs);
        struct rig *r = rig_new((struct rig_plan){});
        rig_elect(r, 1);
        r->nodes[1].hold.disk = true;
        hasty_put(r);
        for (int i = 0; i < syncs; i++) {
            rig_run(r, RIG_ELECTION / 2);
            replica_log_moved(rig_replica(r, 1), r->now_us);
        }
        CHECK_EQ(raft_state(rig_core(r, 1)) == RAFT_LEADER, syncs == 4);
        rig_run(r, 3 * RIG_ELECTION / 2);
        CHECK(raft_state(rig_core(r, 1)) != RAFT_LEADER);
        hold_disks(r, false);
        rig_settle(r);
        rig_free(r);
    }
}

static void slow_disk_is_called_slow(void)
{
    struct rig *r = without_commits(nullptr);
    for (int i = 0; i < 2; i++) {
        hasty_put(r);
        hasty_put(r);
        slow_sync(r);
    }
    hasty_put(r);
    rig_run(r, 3 * RIG_ELECTION);
    CHECK_EQ(condition(r, 1, 2), PEER_LOG_SLOW);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_OBSTACLE);
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(condition(r, 1, 2), PEER_LOG_HANGS);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_COMMIT);
    r->nodes[2].hold.disk = false;
    rig_run(r, RIG_ELECTION);
    rig_put_now(r, 1, "k", "v");
    CHECK_EQ(condition(r, 1, 2), PEER_SOUND);
    rig_free(r);
}

/* Each write of member `id` takes `tenths[id]` tenths of an election timeout; 0: it is stopped. */
static void elect_with_disks(const uint64_t tenths[4])
{
    struct rig *r = rig_new((struct rig_plan){});
    uint64_t since_us[4] = {};
    for (raft_id id = 1; id <= 3; id++) {
        r->nodes[id].hold.disk = true;
        if (tenths[id] == 0)
            rig_stop(r, id);
    }
    for (int i = 0; i < 400 && !(rig_leader(r) && raft_leader_ready(rig_core(r, rig_leader(r))));
         i++) {
        rig_run(r, RIG_ELECTION / 10);
        for (raft_id id = 1; id <= 3; id++) {
            bool synced = r->now_us >= since_us[id] + RIG_ELECTION * tenths[id] / 10;
            if (r->nodes[id].write_count == 0 || (synced && rig_disk_one(r, id)))
                since_us[id] = r->now_us;
        }
    }
    REQUIRE(rig_leader(r) != 0);
    CHECK(raft_leader_ready(rig_core(r, rig_leader(r))));
    rig_free(r);
}

static void slow_disks_elect(void)
{
    static const uint64_t disks[][4] = {{0, 12, 12, 12}, {0, 1, 14, 14}, {0, 1, 25, 0}};
    for (size_t i = 0; i < sizeof(disks) / sizeof(disks[0]); i++) {
        case_row("disks %zu", i);
        elect_with_disks(disks[i]);
    }
}

static void refusal_ends_wait_for_votes(void)
{
    struct rig *r = rig_new((struct rig_plan){.alone = true});
    const struct raft *core = rig_core(r, 1);
    rig_sleep(r, 2 * RIG_ELECTION);
    rig_tick(r, 1);
    rig_settle(r);
    struct rig_packet *request = rig_find(r, RAFT_PRE_VOTE, 1, 2);
    REQUIRE(request);
    rig_reply(r, request, (struct raft_message){.granted = true});
    rig_settle(r);
    request = rig_find(r, RAFT_VOTE, 1, 2);
    REQUIRE(request);
    /* A randomized election timeout is at least RIG_ELECTION, and less than twice that. */
    CHECK(raft_election_due_us(core) >= r->now_us + 4 * RIG_ELECTION);
    rig_reply(r, request, (struct raft_message){.granted = false});
    CHECK_EQ(raft_state(core), RAFT_CANDIDATE);
    CHECK(raft_election_due_us(core) >= r->now_us + RIG_ELECTION);
    CHECK(raft_election_due_us(core) < r->now_us + 2 * RIG_ELECTION);
    rig_free(r);
}

/* Node 1 is elected again with a tail that the others lack. They have `space` bytes. */
static struct rig *with_tail(uint64_t space)
{
    struct replica_options o = rig_options();
    o.trailing_bytes = 64 * VALUE;
    struct rig *r = without_commits(&o);
    hasty_put(r);
    rig_run(r, 2 * RIG_ELECTION);
    for (int i = 1; i < 30; i++)
        hasty_put(r);
    rig_stop(r, 1);
    r->nodes[2].hold.disk = false;
    replica_disk_space(rig_replica(r, 2), space, 0, r->now_us);
    rig_start(r, 1);
    for (int i = 0; i < 100 && rig_leader(r) != 1; i++)
        rig_run(r, RIG_HEARTBEAT);
    REQUIRE(rig_leader(r) == 1);
    rig_start(r, 3);
    replica_disk_space(rig_replica(r, 3), space, 0, r->now_us);
    return r;
}

static void stuck_tail_is_given_up(void)
{
    struct rig *r = with_tail(0);
    run_and_tell_space(r, 6 * RIG_ELECTION);
    CHECK(rig_leader(r) != 1);
    CHECK(!replica_stalled(rig_replica(r, 1)));
    for (raft_id id = 2; id <= 3; id++)
        replica_disk_space(rig_replica(r, id), 0, PLENTY, r->now_us);
    run_and_tell_space(r, 6 * RIG_ELECTION);
    REQUIRE(rig_leader(r) != 0); /* perhaps node 1 again, which alone has space */
    CHECK(raft_leader_ready(rig_core(r, rig_leader(r))));
    CHECK(raft_last_index(rig_core(r, 1)) < 25);
    rig_free(r);
}

static void abstention_ends_with_later_commit(void)
{
    struct rig *r = with_tail(0);
    uint64_t began_us = r->now_us;
    for (int i = 0; i < 100 && rig_leader(r) == 1; i++)
        run_and_tell_space(r, RIG_HEARTBEAT);
    REQUIRE(rig_leader(r) != 1);
    for (raft_id id = 2; id <= 3; id++)
        replica_disk_space(rig_replica(r, id), PLENTY, PLENTY, r->now_us);
    for (int i = 0; i < 100 && rig_leader(r) == 0; i++)
        rig_run(r, RIG_HEARTBEAT);
    raft_id successor = rig_leader(r);
    REQUIRE(successor > 1);
    rig_put_now(r, successor, "k", "later");
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(replica_transfer(rig_replica(r, successor), 1, r->now_us, nullptr), 0);
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 1);
    CHECK(r->now_us < began_us + 12 * RIG_ELECTION); /* so the abstention has not merely run out */
    rig_free(r);
}

static void tail_leaves_space_to_apply(void)
{
    struct rig *r = with_tail(30 * VALUE);
    run_and_tell_space(r, 12 * RIG_ELECTION);
    REQUIRE(rig_leader(r) > 1);
    CHECK(raft_leader_ready(rig_core(r, rig_leader(r))));
    CHECK(raft_last_index(rig_core(r, 2)) < 25);
    CHECK_EQ(replica_space(rig_replica(r, 2)), PEER_SPACE);
    rig_free(r);
}

static void tail_with_two_holders(void)
{
    struct replica_options o = rig_options();
    o.trailing_bytes = 64 * VALUE;
    struct rig *r = rig_new((struct rig_plan){.voters = 5, .options = &o});
    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    for (raft_id id = 3; id <= 5; id++)
        rig_stop(r, id);
    for (int i = 0; i < 30; i++)
        hasty_put(r);
    rig_run(r, 3 * RIG_ELECTION);
    for (raft_id id = 3; id <= 5; id++) {
        rig_start(r, id);
        replica_disk_space(rig_replica(r, id), 30 * VALUE, 0, r->now_us);
        for (int i = 0; id == 3 && i < 100 && rig_leader(r) == 0; i++)
            rig_run(r, RIG_HEARTBEAT);
    }
    REQUIRE(rig_leader(r) == 1 || rig_leader(r) == 2);
    for (int i = 0; i < 140; i++) {
        rig_run(r, RIG_ELECTION / 10);
        for (raft_id id = 3; id <= 5 && rig_leader(r) != 0; id++)
            replica_peer_space(rig_replica(r, rig_leader(r)), id,
                               replica_space(rig_replica(r, id)));
    }
    REQUIRE(rig_leader(r) > 2);
    CHECK(raft_leader_ready(rig_core(r, rig_leader(r))));
    CHECK(raft_last_index(rig_core(r, 3)) < 25);
    rig_free(r);
}

static void hung_flush_withholds_snapshot(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    replica_flush_pending(rig_replica(r, 1), true, r->now_us);
    run_and_poll(r, 2 * RIG_FLUSH_TIMEOUT);
    CHECK_EQ(rig_leader(r), 1); /* nobody waits for it */
    replica_snapshot_sending(rig_replica(r, 1), 3, 1);
    run_and_poll(r, RIG_HEARTBEAT);
    CHECK(rig_leader(r) > 1);
    rig_free(r);
}

/* ---- what is said ---- */

static void obstacles_are_named(void)
{
    struct rig *r = without_commits(nullptr);
    rig_run(r, 4 * RIG_ELECTION);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_OBSTACLE); /* nothing waits */
    hasty_put(r);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_OBSTACLE);
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_COMMIT);
    r->nodes[2].hold.disk = false;
    rig_run(r, RIG_ELECTION);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_OBSTACLE);

    rig_stop(r, 1);
    rig_start(r, 1);
    while (rig_leader(r) != 1) {
        rig_sleep(r, RIG_HEARTBEAT);
        rig_tick(r, 1);
        while (rig_leader(r) != 1 &&
               (rig_disk_one(r, 1) || rig_disk_one(r, 2) || r->packet_count > 0))
            if (r->packet_count > 0)
                rig_deliver(r, r->packets[0]);
    }
    CHECK_EQ(obstacle(r, 1), REPLICA_NOT_READY);
    rig_settle(r);
    CHECK_EQ(obstacle(r, 1), REPLICA_NO_OBSTACLE);
    rig_free(r);
}

/* Returns whether node 2 calls itself writable after the next heartbeat of node 1, the leader. */
static bool follower_is_writable(struct rig *r, struct health_view *leader)
{
    struct health_view follower;
    health_iterate(leader, r->now_us);
    health_init(&follower, rig_replica(r, 2), 2, RIG_ELECTION);
    health_told(&follower, &leader->troubles);
    struct health_verdict v = health_judge(&follower, &(struct health_facts){}, r->now_us);
    CHECK(v.ready);
    return v.writable;
}

/* A transfer may fail, or a member may be elected after it has begun to stop. */
static void stopping_leader_is_blocked(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct health_view h;
    rig_elect(r, 1);
    rig_run(r, 2 * RIG_HEARTBEAT);
    health_init(&h, rig_replica(r, 1), 1, RIG_ELECTION);
    replica_shutdown(rig_replica(r, 3));
    CHECK_EQ(obstacle(r, 3), REPLICA_NO_OBSTACLE);
    CHECK(follower_is_writable(r, &h));
    replica_shutdown(rig_replica(r, 1));
    CHECK_EQ(hasty_put(r), ERR_SHUTTING_DOWN);
    CHECK_EQ(obstacle(r, 1), REPLICA_STOPPING);
    CHECK(!follower_is_writable(r, &h));
    rig_free(r);
}

/* The only voter has no successor. Its log still works, so no entry waits for its commit. */
static void stalled_only_voter_is_blocked(void)
{
    struct raft_change change = {.kind = RAFT_ADD_LEARNER, .id = 2};
    struct member_address learner = {.id = 2, .name = "n2", .url = "http://n2"};
    struct rig *r = rig_new((struct rig_plan){.voters = 1, .spares = 1});
    struct health_view h;
    rig_elect(r, 1);
    rig_start(r, 2);
    REQUIRE(replica_change(rig_replica(r, 1), &change, &learner, r->now_us, nullptr) == 0);
    rig_run(r, 2 * RIG_ELECTION);
    health_init(&h, rig_replica(r, 1), 1, RIG_ELECTION);
    CHECK(follower_is_writable(r, &h));
    r->nodes[1].hold.machine = true;
    hasty_put(r);
    rig_run(r, 2 * RIG_ELECTION);
    CHECK_EQ(hasty_put(r), ERR_NO_LEADER);
    CHECK_EQ(obstacle(r, 1), REPLICA_STALLED);
    CHECK(!follower_is_writable(r, &h));
    r->nodes[1].hold.machine = false;
    rig_run(r, RIG_ELECTION);
    CHECK(follower_is_writable(r, &h));
    rig_put_now(r, 1, "k", "v");
    rig_free(r);
}

/* The learner misses the removal of node 3, so it takes nodes 1 and 3 for a majority. */
static void outdated_member_is_not_writable(void)
{
    struct raft_change addition = {.kind = RAFT_ADD_LEARNER, .id = 4};
    struct raft_change removal = {.kind = RAFT_REMOVE, .id = 3};
    struct member_address address = {.id = 4, .name = "n4", .url = "http://n4"};
    struct rig *r = rig_new((struct rig_plan){.spares = 1});
    struct health_view leader, learner;
    rig_elect(r, 1);
    rig_start(r, 4);
    REQUIRE(replica_change(rig_replica(r, 1), &addition, &address, r->now_us, nullptr) == 0);
    rig_run(r, 2 * RIG_ELECTION);
    health_init(&leader, rig_replica(r, 1), 1, RIG_ELECTION);
    health_init(&learner, rig_replica(r, 4), 4, RIG_ELECTION);
    r->held[1][4] = true;
    REQUIRE(replica_change(rig_replica(r, 1), &removal, nullptr, r->now_us, nullptr) == 0);
    rig_run(r, RIG_HEARTBEAT);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE_NONE);
    CHECK_EQ(hasty_put(r), ERR_DISK_FULL);
    health_poll(&leader, r->now_us);
    health_told(&learner, &leader.troubles);
    struct health_verdict v = health_judge(&learner, &(struct health_facts){}, r->now_us);
    CHECK(v.ready && !v.writable);

    /* Once it has the configuration, the full disk is explanation enough. */
    r->held[1][4] = false;
    rig_run(r, RIG_ELECTION);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE_NONE);
    health_poll(&leader, r->now_us);
    CHECK_EQ(peer_trouble_of(&leader.troubles, 1), PEER_WELL);
    health_told(&learner, &leader.troubles);
    CHECK(!health_judge(&learner, &(struct health_facts){}, r->now_us).writable);
    rig_free(r);
}

static void former_leader_is_not_blocked(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct peer_troubles told = {.count = 1, .of = {{.id = 1, .what = PEER_BLOCKED}}};
    struct health_view h;
    rig_elect(r, 1);
    health_init(&h, rig_replica(r, 3), 3, RIG_ELECTION);
    health_told(&h, &told);
    health_poll(&h, r->now_us);
    CHECK_EQ(peer_trouble_of(&h.troubles, 1), PEER_BLOCKED);
    CHECK_EQ(replica_transfer(rig_replica(r, 1), 2, r->now_us, nullptr), 0);
    rig_run(r, RIG_ELECTION);
    health_poll(&h, r->now_us);
    CHECK_EQ(peer_trouble_of(&h.troubles, 1), PEER_WELL);
    rig_free(r);
}

/* Node 3 misses the addition of node 4, and so cannot forward a write when that leads. */
static void unknown_leader_is_no_leader(void)
{
    struct raft_change change = {.kind = RAFT_ADD_LEARNER, .id = 4, .auto_promote = true};
    struct member_address added = {.id = 4, .name = "n4", .url = "http://n4"};
    struct rig *r = rig_new((struct rig_plan){.spares = 1});
    struct health_view h;
    rig_elect(r, 1);
    rig_run(r, 2 * RIG_HEARTBEAT);
    rig_cut(r, 3, true);
    rig_start(r, 4);
    REQUIRE(replica_change(rig_replica(r, 1), &change, &added, r->now_us, nullptr) == 0);
    rig_run(r, 2 * RIG_ELECTION);
    REQUIRE(replica_transfer(rig_replica(r, 1), 4, r->now_us, nullptr) == 0);
    rig_run(r, RIG_ELECTION);
    rig_cut(r, 3, false);
    r->held[4][3] = true;
    rig_run(r, 2 * RIG_HEARTBEAT);
    struct rig_packet *heartbeat = rig_find(r, RAFT_HEARTBEAT, 4, 3);
    REQUIRE(heartbeat);
    rig_deliver(r, heartbeat);
    rig_settle(r);
    REQUIRE(raft_leader(rig_core(r, 3)) == 4 && !replica_address(rig_replica(r, 3), 4));
    health_init(&h, rig_replica(r, 3), 3, RIG_ELECTION);
    struct health_verdict v = health_judge(&h, &(struct health_facts){}, r->now_us);
    CHECK(v.fails[HEALTH_NO_LEADER]);
    CHECK(!v.ready && !v.writable);
    r->held[4][3] = false;
    rig_run(r, 2 * RIG_ELECTION);
    CHECK(health_judge(&h, &(struct health_facts){}, r->now_us).ready);
    rig_free(r);
}

static const struct test_case cases[] = {
    {"writes that timed out count against the bound on memory", timed_out_writes_count},
    {"a follower whose log hangs takes no entries", hung_log_takes_nothing},
    {"… and is sent none", hung_log_is_sent_nothing},
    {"an inherited tail commits if the follower's log has space for it", inherited_tail_commits},
    {"a leader whose flush hangs hands over to a member whose flush does not",
     hung_flush_hands_over},
    {"… and goes on serving reads if there is none", all_flushes_hang},
    {"an idle leader notices that its disk is dead", idle_dead_disk_is_noticed},
    {"… but only after four election timeouts", probe_is_given_time},
    {"… and goes on serving reads if all disks are", all_probes_hang},
    {"a pause of all disks causes no election, and reads go on", shared_pause_keeps_the_leader},
    {"… until the other disks form a majority", hung_leader_leaves_once_the_others_resume},
    {"a leader whose disk alone hangs leaves after one election timeout",
     lone_hung_leader_leaves_after_one_timeout},
    {"a leader that cannot commit leaves although its disk is always writing",
     busy_disk_excuses_nothing},
    {"among slow disks, a write may take long only while single syncs end",
     slow_disk_is_judged_by_single_syncs},
    {"a disk that becomes slow during a roll has up to four election timeouts",
     first_slow_write_may_be_a_roll},
    {"a disk whose writes end late is called slow, not dead", slow_disk_is_called_slow},
    {"members elect a leader although a majority needs slow disks", slow_disks_elect},
    {"… but a refusal cuts the wait for their votes short", refusal_ends_wait_for_votes},
    {"a leader steps down if nobody has space for its inherited tail", stuck_tail_is_given_up},
    {"… or for applying it", tail_leaves_space_to_apply},
    {"… also if a second member holds that tail", tail_with_two_holders},
    {"… and may lead again once a later leader has committed", abstention_ends_with_later_commit},
    {"a leader hands over if a snapshot waits for its hung flush", hung_flush_withholds_snapshot},
    {"a leader names what keeps writes from committing", obstacles_are_named},
    {"… which is forgotten when another member leads", former_leader_is_not_blocked},
    {"no follower is writable while its leader shuts down", stopping_leader_is_blocked},
    {"no member is writable by an outdated configuration", outdated_member_is_not_writable},
    {"no learner is writable while the only voter is stalled", stalled_only_voter_is_blocked},
    {"a follower that lacks its leader's address is not ready", unknown_leader_is_no_leader},
};
CASES_MAIN(cases)
