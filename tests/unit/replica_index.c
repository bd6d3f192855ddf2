/* When a leader proposes the steps that build and drop indexes. */
#include <stdio.h>

#include "lib/kv/index/index.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/support/replica_rig.h"

enum { PAUSE = 80000, SECOND = 1000000 };
enum { STEPS = 3 }; /* those that follow the entry which creates the index */

static struct rig_request *submit(struct rig *r, const char *text)
{
    struct command_text t;
    command_text_parse(&t, text);
    struct rig_request *q = rig_write(r, rig_leader(r), (struct rig_write){.command = &t.command});
    command_text_release(&t);
    return q;
}

static void run(struct rig *r, const char *text)
{
    const struct rig_request *q = submit(r, text);
    rig_settle(r);
    REQUIRE(q->answers == 1 && q->answer.code == 0 && q->answer.result.status == 0);
}

/* Node 1 leads. Each value is so large that a step passes only one key, unless it is `wide`: then a step
 * builds or drops eight keys. */
static struct rig *filled(bool wide)
{
    struct replica_options options = rig_options();
    struct buf value;
    options.index_pause_us = PAUSE;
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    buf_init(&value, 1 << 20);
    for (int i = 0; i < INDEX_ELEMENTS_MAX; i++)
        buf_printf(&value, "%c%d", i > 0 ? ',' : '[', i);
    buf_printf(&value, "%*s", wide ? 1 : COMMAND_DELETED_BYTES / 2, "]");
    for (int i = 0; i < (wide ? 9 : 1 + STEPS); i++) {
        const char key[] = {'k', (char)('0' + i), '\0'};
        const struct command put = make_put(key, (const char *)value.data);
        rig_write(r, 1, (struct rig_write){.command = &put});
        rig_settle(r);
    }
    buf_release(&value);
    return r;
}

static const struct state_header *header_of(struct rig *r, raft_id id)
{
    return replica_header(rig_replica(r, id));
}

static unsigned steps_in_log(struct rig *r, raft_id id)
{
    unsigned count = 0;
    struct command c;
    for (raft_index i = 1; i <= rig_disk_last(&r->nodes[id]); i++) {
        const struct entry *e = rig_disk_entry(&r->nodes[id], i);
        count += e->kind == RAFT_NORMAL &&
                 command_decode(slice_of(e->data, e->size), &c, nullptr) == 0 &&
                 c.op == COMMAND_INDEX_STEP;
    }
    return count;
}

static void idle_cluster(void)
{
    struct rig *r = filled(false);
    run(r, "index n k - number"); /* no time passes */
    CHECK_EQ(steps_in_log(r, 1), STEPS);
    rig_run(r, SECOND);
    CHECK_EQ(steps_in_log(r, 1), STEPS);
    for (raft_id id = 1; id <= 3; id++)
        CHECK(header_of(r, id)->indexes == 1 && header_of(r, id)->indexes_building == 0);
    rig_free(r);
}

/* Leaves the first step in the log, but not applied. */
static void begin_building(struct rig *r)
{
    r->nodes[1].hold.machine = true;
    submit(r, "index n k - number");
    rig_settle(r);
    REQUIRE(rig_evaluate_one(r, 1) && rig_result_one(r, 1));
    rig_iterate(r, 1);
    rig_settle(r);
    REQUIRE(steps_in_log(r, 1) == 1);
}

static void one_at_a_time(void)
{
    struct rig *r = filled(false);
    begin_building(r);
    rig_run(r, 3 * PAUSE);
    CHECK_EQ(steps_in_log(r, 1), 1);
    r->nodes[1].hold.machine = false;
    rig_settle(r);
    CHECK_EQ(steps_in_log(r, 1), STEPS);
    rig_free(r);
}

static void writes_make_it_pause(void)
{
    struct rig *r = filled(false);
    begin_building(r);
    submit(r, "set a 1");
    rig_settle(r);
    r->nodes[1].hold.machine = false;
    rig_run(r, PAUSE - 1);
    CHECK_EQ(steps_in_log(r, 1), 1);
    rig_run(r, 1);
    CHECK_EQ(steps_in_log(r, 1), STEPS);
    rig_free(r);
}

static void full_write_buffer(void)
{
    struct rig *r = filled(false);
    const uint64_t quarter = r->options.write_buffer_bytes_max / 4;
    begin_building(r);
    replica_write_buffer_size(rig_replica(r, 1), quarter + 1, r->now_us);
    r->nodes[1].hold.machine = false;
    rig_run(r, SECOND - 1);
    CHECK_EQ(steps_in_log(r, 1), 1);
    rig_run(r, 1);
    CHECK_EQ(steps_in_log(r, 1), 2);
    replica_write_buffer_size(rig_replica(r, 1), r->options.write_buffer_bytes_max + 1, r->now_us);
    rig_run(r, 2 * SECOND);
    CHECK_EQ(steps_in_log(r, 1), 2);
    replica_write_buffer_size(rig_replica(r, 1), quarter, r->now_us);
    rig_run(r, 1);
    CHECK_EQ(steps_in_log(r, 1), STEPS);
    rig_free(r);
}

static void new_leader_continues(void)
{
    struct rig *r = filled(false);
    begin_building(r);
    rig_stop(r, 1);
    rig_run(r, 3 * SECOND);
    REQUIRE(rig_leader(r) > 1);
    CHECK_EQ(steps_in_log(r, rig_leader(r)), STEPS);
    CHECK_EQ(header_of(r, rig_leader(r))->indexes_building, 0);
    rig_free(r);
}

static void full_disk(void)
{
    struct rig *r = filled(true);
    replica_state_bytes(rig_replica(r, 1), 1 << 30);
    replica_disk_space(rig_replica(r, 1), 4 << 20, 32 << 20, r->now_us);
    run(r, "index n k - number");
    rig_run(r, 2 * SECOND);
    CHECK(steps_in_log(r, 1) == 0 && header_of(r, 1)->indexes_building == 1);
    CHECK_EQ(header_of(r, 1)->floor_bytes, header_of(r, 1)->history_bytes); /* it gave way */
    replica_disk_space(rig_replica(r, 1), 1 << 30, 1 << 30, r->now_us);
    rig_run(r, RIG_HEARTBEAT + PAUSE);
    CHECK(steps_in_log(r, 1) == 1 && header_of(r, 1)->indexes_building == 0);
    replica_disk_space(rig_replica(r, 1), 1, 32 << 20, r->now_us);
    run(r, "index n");
    rig_run(r, PAUSE);
    CHECK(steps_in_log(r, 1) == 2 && header_of(r, 1)->indexes == 0);
    rig_free(r);
}

static uint64_t unapplied_in_machine(struct rig *r, raft_id id)
{
    const raft_index before = replica_applied_index(rig_replica(r, id));
    replica_write_buffer_size(rig_replica(r, id), 2 * r->options.write_buffer_bytes_max, r->now_us);
    r->nodes[id].hold.machine = false;
    rig_settle(r);
    return replica_applied_index(rig_replica(r, id)) - before;
}

/* The write buffer fills up as soon as the state machine continues, so it gets no further entries. */
static void few_entries_ahead(void)
{
    enum { INDEXES = 8, PUTS = 400 };
    struct replica_options options = rig_options();
    char text[40];
    options.apply_ahead_bytes = 16 << 20;
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    for (int i = 0; i < INDEXES; i++) {
        snprintf(text, sizeof(text), "index n%d k - number", i);
        run(r, text);
    }
    rig_run(r, 2 * RIG_HEARTBEAT);
    r->nodes[2].hold.machine = true;
    for (int i = 0; i < PUTS; i++)
        run(r, "set k 1");
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(unapplied_in_machine(r, 2), 1024 / INDEXES);
    replica_write_buffer_size(rig_replica(r, 2), 0, r->now_us);
    rig_settle(r);
    CHECK_EQ(replica_applied_index(rig_replica(r, 2)), replica_applied_index(rig_replica(r, 1)));
    rig_free(r);
}

/* Returns a cluster whose leader has been computing one entry for that many election timeouts. */
static struct rig *computing(uint64_t timeouts)
{
    struct rig *r = filled(true);
    r->nodes[1].hold.machine = true;
    submit(r, "set k 1");
    rig_settle(r);
    for (uint64_t i = 0; i < 2 * timeouts; i++) {
        rig_run(r, RIG_ELECTION / 2);
        replica_apply_busy(rig_replica(r, 1), r->now_us);
    }
    return r;
}

static void long_apply(void)
{
    struct rig *r = computing(5);
    CHECK(rig_leader(r) == 1 && !replica_stalled(rig_replica(r, 1)));
    CHECK_EQ(replica_condition(rig_replica(r, 1), r->now_us), PEER_SOUND);
    rig_run(r, RIG_ELECTION + RIG_HEARTBEAT);
    CHECK(replica_stalled(rig_replica(r, 1)));
    CHECK_EQ(replica_condition(rig_replica(r, 1), r->now_us), PEER_STATE_HANGS);
    rig_free(r);
}

static void endless_apply(void)
{
    struct rig *r = computing(119);
    CHECK(rig_leader(r) == 1 && !replica_stalled(rig_replica(r, 1)));
    rig_free(r);
    r = computing(122);
    CHECK(rig_leader(r) != 1 && replica_stalled(rig_replica(r, 1)));
    rig_free(r);
}

static void full_follower(void)
{
    struct rig *r = filled(true);
    r->nodes[1].hold.machine = true;
    submit(r, "index n k - number");
    rig_settle(r);
    replica_disk_space(rig_replica(r, 3), 0, 1 << 20, r->now_us);
    r->nodes[1].hold.machine = false;
    rig_run(r, SECOND);
    CHECK(steps_in_log(r, 1) == 1 && steps_in_log(r, 3) == 0);
    replica_disk_space(rig_replica(r, 3), 1 << 30, 1 << 30, r->now_us);
    rig_run(r, SECOND);
    CHECK(steps_in_log(r, 3) == 1 && header_of(r, 3)->indexes_building == 0);
    rig_free(r);
}

static const struct test_case cases[] = {
    {"steps follow each other at once while nobody writes, and then end", idle_cluster},
    {"only one step is in the log unapplied", one_at_a_time},
    {"a write after a step makes the next one wait", writes_make_it_pause},
    {"steps slow down when flushes are behind, and stop when the write buffer is full",
     full_write_buffer},
    {"a new leader continues the work", new_leader_continues},
    {"building waits for disk space, but dropping does not", full_disk},
    {"with indexes, the state machine gets few entries ahead", few_entries_ahead},
    {"a long apply is a stall only once it has stopped computing", long_apply},
    {"an apply that computes for 120 election timeouts is a stall", endless_apply},
    {"a follower with space only for deletes does not build", full_follower},
};
CASES_MAIN(cases)
