/* How a leader keeps large transactions from holding up its other clients. */
#include "lib/base/mem.h"
#include "lib/kv/txn/trial.h"
#include "lib/replica/delete_limit.h"
#include "lib/replica/replica_internal.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/support/replica_rig.h"

static void submit(struct rig *r, const char *text, uint64_t delete_limit)
{
    struct command_text t;
    command_text_parse(&t, text);
    t.command.delete_limit = delete_limit;
    rig_write(r, 1, (struct rig_write){.command = &t.command});
    command_text_release(&t);
}

/* Node 1 leads a cluster with a lease, and its state machine is held. */
static struct rig *held(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    submit(r, "grant ttl=1000", 0);
    rig_settle(r);
    r->nodes[1].hold.machine = true;
    return r;
}

static bool admits(struct rig *r)
{
    return replica_admits_large(rig_replica(r, 1), r->now_us);
}

static void compute(struct rig *r, uint64_t us)
{
    for (uint64_t end_us = r->now_us + us; r->now_us < end_us;) {
        rig_run(r, RIG_HEARTBEAT);
        replica_apply_busy(rig_replica(r, 1), r->now_us);
    }
    r->nodes[1].hold.machine = false;
    rig_settle(r);
}

static void turns(void)
{
    struct rig *r = held();
    submit(r, "clear a..b", COMMAND_TRIAL);
    rig_settle(r);
    CHECK(admits(r));
    submit(r, "clear a..b", 0);
    CHECK(!admits(r));
    rig_settle(r);
    CHECK(!admits(r));
    compute(r, 0);
    r->nodes[1].hold.machine = true;
    submit(r, "clear a..b", 0);
    compute(r, RIG_ELECTION);
    CHECK(!admits(r));
    rig_run(r, TRIAL_REST_MAX_US);
    CHECK(admits(r));
    rig_free(r);
}

static void long_wait(void)
{
    struct rig *r = held();
    submit(r, "set k 1", 0);
    compute(r, UINT64_C(40) * RIG_ELECTION);
    CHECK_EQ(rig_leader(r), 1);
    CHECK_EQ(replica_header(rig_replica(r, 1))->leases, 1);
    rig_run(r, 1000000);
    CHECK_EQ(replica_header(rig_replica(r, 1))->leases, 0);
    rig_free(r);
}

static void full_buffer(void)
{
    struct rig *r = held();
    struct replica *leader = rig_replica(r, 1);
    const uint64_t bytes = rig_options().write_buffer_bytes_max + LIMIT_BULK_MEMORY_BYTES;
    submit(r, "clear a..b", 0);
    rig_settle(r);
    replica_write_buffer_size(leader, bytes, r->now_us);
    CHECK(!replica_write_buffer_full(leader));
    replica_write_buffer_size(leader, 2 * bytes, r->now_us);
    CHECK(replica_write_buffer_full(leader));
    rig_free(r);
}

/* Returns the request of a transaction with that many comparisons of a value of that size, and a put. */
static struct rig_request *submit_long(struct rig *r, uint32_t count, size_t value_bytes)
{
    uint8_t *zeros = mem_zalloc(value_bytes);
    const struct txn_step compare = {TXN_IF, TXN_VALUE, .key = slice_str("k"),
                                     .value = slice_of(zeros, value_bytes)};
    struct buf steps;
    buf_init(&steps, TXN_LONG_BYTES_MAX);
    while (count-- > 0)
        txn_step_append(&steps, &compare);
    txn_step_append(&steps, &(struct txn_step){TXN_THEN, TXN_PUT, .key = compare.key});
    const struct command c = {COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
    struct rig_request *q = rig_write(r, 1, (struct rig_write){.command = &c});
    rig_settle(r);
    buf_release(&steps);
    mem_free(zeros);
    return q;
}

static void long_write(void)
{
    struct replica_options options = rig_options();
    options.pending_bytes_max = LIMIT_LONG_ENTRY_BYTES;
    struct rig *r = rig_new((struct rig_plan){.voters = 1, .options = &options});
    rig_elect(r, 1);
    r->nodes[1].hold.disk = true;
    submit_long(r, 2, 9 << 20);
    rig_run(r, UINT64_C(5) * RIG_ELECTION);
    CHECK(!replica_stalled(rig_replica(r, 1)));
    rig_run(r, UINT64_C(5) * RIG_ELECTION);
    CHECK(replica_stalled(rig_replica(r, 1)));
    rig_free(r);
}

static void long_fills_buffer(void)
{
    const uint64_t bytes =
        rig_options().write_buffer_bytes_max + UINT64_C(2) * LIMIT_LONG_ENTRY_BYTES;
    struct rig *r = held();
    struct replica *leader = rig_replica(r, 1);
    r->nodes[1].hold.machine = false;
    replica_write_buffer_size(leader, bytes, r->now_us);
    CHECK(!replica_write_buffer_full(leader));
    replica_write_buffer_size(leader, 2 * bytes, r->now_us);
    CHECK(replica_write_buffer_full(leader));
    rig_free(r);
}

static const struct test_case cases[] = {
    {"large writes take turns, with a rest between them", turns},
    {"a long computation ends neither a term nor a lease", long_wait},
    {"one bulk delete leaves a leader room for renewals", full_buffer},
    {"a disk has more time for a long entry, but not for ever", long_write},
    {"one long transaction leaves a leader room for renewals", long_fills_buffer},
};
CASES_MAIN(cases)
