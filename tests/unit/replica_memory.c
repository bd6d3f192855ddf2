/*
 * Memory is bounded on every member: what is applied and not in kv.db yet, and the log's tail
 * besides, also where nobody was refused a write for it.
 */
#include "lib/replica/log_cache.h"
#include "tests/support/replica_rig.h"

enum { VALUE = 100000, MANY = 60 };

static uint64_t cached(struct rig *r, raft_id id)
{
    struct replica_stats stats;

    replica_stats(rig_replica(r, id), &stats);
    return stats.cache_bytes;
}

static void full(struct rig *r, raft_id id, bool is_full)
{
    replica_write_buffer_size(rig_replica(r, id),
                              is_full ? r->options.write_buffer_bytes_max + 1 : 0, r->now_us);
}

static void put_large(struct rig *r, raft_id id, int count)
{
    for (int i = 0; i < count; i++) {
        rig_write(r, id, (struct rig_write){.key = "k", .value_bytes = VALUE});
        rig_settle(r);
    }
    rig_run(r, 2 * RIG_HEARTBEAT);
}

/* kv.db of a follower does not keep up with what the others write. */
static void slow_follower(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    raft_index before;

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    before = replica_applied_index(rig_replica(r, 2));
    full(r, 2, true);
    put_large(r, 1, MANY);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), before);
    CHECK_EQ(raft_durable_index(rig_core(r, 2)), before + MANY); /* it still votes for them */
    CHECK(cached(r, 2) <= RIG_CACHE);
    CHECK(!replica_stalled(rig_replica(r, 2)));
    full(r, 2, false); /* goes on by itself, from the disk */
    rig_settle(r);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), before + MANY);
    rig_free(r);
}

/* A follower whose state machine stands still: what it can read again need not be in memory. */
static void slow_state_machine(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    r->nodes[2].hold.machine = true;
    put_large(r, 1, MANY);
    CHECK(cached(r, 2) <= RIG_CACHE);
    r->nodes[2].hold.machine = false;
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), replica_applied_index(rig_replica(r, 1)));
    rig_free(r);
}

/* Started again with a long log behind it. */
static void replays(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 1});
    raft_index last;

    rig_elect(r, 1);
    put_large(r, 1, MANY);
    last = raft_last_index(rig_core(r, 1));
    rig_stop(r, 1);
    rig_start(r, 1);
    full(r, 1, true);
    rig_elect(r, 1);
    CHECK_EQ(replica_applied_index(rig_replica(r, 1)), 0);
    CHECK(cached(r, 1) <= RIG_CACHE);
    full(r, 1, false);
    rig_settle(r);
    CHECK_EQ(replica_applied_index(rig_replica(r, 1)), last + 1);
    rig_free(r);
}

/* Clients of a leader that cannot apply wait, though others have their writes on disk: else there
 * would be no end to what waits for its state machine. */
static void leader_brakes(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct rig_request *small, *last;

    rig_elect(r, 1);
    r->nodes[1].hold.machine = true;
    small = rig_put(r, 1, "k", "v");
    rig_settle(r);
    CHECK_EQ(small->answers, 1); /* it is only a moment behind */
    put_large(r, 1, MANY);
    last = rig_put(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(last->answers, 0);
    full(r, 1, true); /* now it may let go of them, and that makes nothing quicker */
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK(cached(r, 1) <= RIG_CACHE);
    CHECK_EQ(last->answers, 0);
    r->nodes[1].hold.machine = false;
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(last->answers, 0);
    full(r, 1, false);
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(last->answers, 1);
    CHECK_EQ(last->answer.code, 0);
    rig_free(r);
}

/* What is pending counts as if it were applied: so a leader need not stop applying, and reads wait
 * for nothing. */
static void pending_counts(void)
{
    struct replica_options options = rig_options();
    struct rig_write w = {.key = "k", .value_bytes = VALUE};
    struct rig *r;

    options.write_buffer_bytes_max = VALUE + 2 * entry_footprint(VALUE) - 1;
    r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    replica_write_buffer_size(rig_replica(r, 1), VALUE, r->now_us);
    CHECK_EQ(rig_write(r, 1, w)->route, REPLICA_HERE);
    CHECK_EQ(rig_write(r, 1, w)->route, REPLICA_HERE);
    CHECK_EQ(rig_write(r, 1, w)->answer.code, ERR_OVERLOADED);
    rig_settle(r);
    CHECK_EQ(rig_write(r, 1, w)->route, REPLICA_HERE);
    rig_free(r);
}

static const struct rig_write small_rows = {.key = "", .batch = LIMIT_BATCH_WRITES};

static void pending_rows_count(void)
{
    struct replica_options options = rig_options();
    struct rig *r;

    options.write_buffer_bytes_max = 100 * LIMIT_BATCH_WRITES;
    r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    CHECK_EQ(rig_write(r, 1, small_rows)->route, REPLICA_HERE);
    CHECK_EQ(rig_write(r, 1, small_rows)->answer.code, ERR_OVERLOADED);
    rig_settle(r);
    CHECK_EQ(rig_write(r, 1, small_rows)->route, REPLICA_HERE);
    rig_free(r);
}

/* What the state machine has been handed is applied even if the memory is full by then. */
static void handed_rows_count(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    r->nodes[2].hold.machine = true;
    for (int i = 0; i < 20; i++) {
        rig_write(r, 1, small_rows);
        rig_settle(r);
    }
    full(r, 2, true);
    r->nodes[2].hold.machine = false;
    rig_settle(r);
    CHECK(replica_applied_index(rig_replica(r, 2)) < 10);
    full(r, 2, false);
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK(replica_applied_index(rig_replica(r, 2)) > 20);
    rig_free(r);
}

static void put_small(struct rig *r, raft_id id, int count)
{
    for (int i = 1; i <= count; i++) {
        rig_put(r, id, "k", "");
        if (i % 50 == 0)
            rig_settle(r);
    }
    rig_run(r, 2 * RIG_HEARTBEAT);
}

/* How many entries the state machine of n2, which is held, has been handed. */
static uint64_t apply_handed(struct rig *r)
{
    raft_index before = replica_applied_index(rig_replica(r, 2));

    full(r, 2, true);
    r->nodes[2].hold.machine = false;
    rig_settle(r);
    return replica_applied_index(rig_replica(r, 2)) - before;
}

static void small_entries_handed(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    r->nodes[2].hold.machine = true;
    put_small(r, 1, REPLICA_AHEAD_ENTRIES + 100);
    CHECK_EQ(apply_handed(r), REPLICA_AHEAD_ENTRIES);
    rig_stop(r, 2); /* and from the disk */
    rig_start(r, 2);
    r->nodes[2].hold.machine = true;
    rig_run(r, 4 * RIG_HEARTBEAT);
    CHECK_EQ(apply_handed(r), REPLICA_AHEAD_ENTRIES);
    full(r, 2, false);
    rig_settle(r);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), replica_applied_index(rig_replica(r, 1)));
    rig_free(r);
}

static void small_entries_cached(void)
{
    struct log_cache cache;

    log_cache_init(&cache, 1);
    while (cache.next <= LOG_CACHE_ENTRIES + 10) {
        struct entry *e = entry_new(RAFT_NOOP, "", 0);
        entry_place(e, cache.next, 1);
        log_cache_append(&cache, e);
        entry_unref(e);
    }
    log_cache_trim(&cache, 5, RIG_CACHE);
    CHECK_EQ(cache.first, 5);
    log_cache_trim(&cache, cache.next, RIG_CACHE);
    CHECK_EQ(cache.first, 11);
    log_cache_release(&cache);
}

/* The state that took the memory is gone with the generation of kv.db that it belonged to. */
static void another_state(void)
{
    struct rig *r = rig_new((struct rig_plan){});

    rig_elect(r, 1);
    rig_put_now(r, 1, "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    rig_cut(r, 3, true);
    full(r, 3, true);
    for (int i = 0; i < 200; i++) {
        rig_put_now(r, 1, "k", "v");
    }
    rig_checkpoint(r, 1);
    rig_cut(r, 3, false);
    rig_run(r, 10 * RIG_ELECTION);
    CHECK_EQ(r->nodes[3].installs, 1);
    rig_put_now(r, rig_leader(r), "k", "v");
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(replica_applied_index(rig_replica(r, 3)), raft_commit_index(rig_core(r, 3)));
    rig_free(r);
}

static const struct test_case cases[] = {
    {"a follower applies no more than its memory holds, and goes on by itself", slow_follower},
    {"what waits for the state machine is read again", slow_state_machine},
    {"so is what a start replays", replays},
    {"clients of a leader that cannot apply wait", leader_brakes},
    {"what is pending counts", pending_counts},
    {"a batch counts by its rows when it is pending", pending_rows_count},
    {"and when it waits for the state machine", handed_rows_count},
    {"few entries wait for it, however small", small_entries_handed},
    {"and the log's tail has a limited number", small_entries_cached},
    {"an installed snapshot begins anew", another_state},
};
CASES_MAIN(cases)
