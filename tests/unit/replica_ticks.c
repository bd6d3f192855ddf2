/* When a leader proposes ticks, what it admits before the switch of the format, and how renewals pass overload. */
#include <stdio.h>

#include "lib/kv/mirror/mirror.h"
#include "lib/kv/txn/txn.h"
#include "lib/replica/ticks.h"
#include "tests/support/command_text.h"
#include "tests/support/replica_rig.h"

enum { SECOND = 1000000 };

static struct rig_request *submit(struct rig *r, raft_id id, const char *text)
{
    struct command_text t;
    command_text_parse(&t, text);
    struct rig_request *q = rig_write(r, id, (struct rig_write){.command = &t.command});
    command_text_release(&t);
    return q;
}

static struct apply_result run(struct rig *r, raft_id id, const char *text)
{
    struct rig_request *q = submit(r, id, text);
    rig_settle(r);
    REQUIRE(q->answers == 1 && q->answer.code == 0);
    return q->answer.result;
}

static struct rig *led(struct replica_options options)
{
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    rig_elect(r, 1);
    return r;
}

static const struct state_header *header_of(struct rig *r, raft_id id)
{
    return replica_header(rig_replica(r, id));
}

static void only_the_switch_passes(void)
{
    const struct command upgrade = {COMMAND_UPGRADE, .format = STATE_FORMAT_SERVED};
    struct rig *r = rig_new((struct rig_plan){.unswitched = true});
    rig_elect(r, 1);
    const struct rig_request *early = submit(r, 1, "set a 1");
    CHECK(early->answer.code == ERR_NO_LEADER && early->answer.retryable);
    for (raft_id id = 1; id <= 3; id++)
        replica_disk_space(rig_replica(r, id), 0, 0, r->now_us);
    rig_run(r, 2 * RIG_HEARTBEAT); /* the leader hands over, because it does not know that yet */
    const raft_id leader = rig_leader(r);
    rig_write(r, leader, (struct rig_write){.command = &upgrade});
    rig_run(r, 2 * RIG_HEARTBEAT);
    for (raft_id id = 1; id <= 3; id++) {
        CHECK_EQ(header_of(r, id)->format, STATE_FORMAT_SERVED);
        replica_disk_space(rig_replica(r, id), 1 << 30, 1 << 30, r->now_us);
    }
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK_EQ(run(r, leader, "set a 1").status, 0);
    rig_free(r);
}

static void sweeps_are_charged(void)
{
    struct rig *r = led(rig_options());
    char renew[40], revoke[40];
    snprintf(renew, sizeof(renew), "renew lease=%llu",
             (unsigned long long)run(r, 1, "grant ttl=20000").version);
    snprintf(revoke, sizeof(revoke), "revoke lease=%llu",
             (unsigned long long)run(r, 1, "grant ttl=20000").version);
    replica_state_bytes(rig_replica(r, 1), 1 << 30);
    replica_disk_space(rig_replica(r, 1), 1, 26 << 20, r->now_us);
    CHECK_EQ(submit(r, 1, revoke)->answer.code, ERR_DISK_FULL); /* it must be measured */
    replica_disk_space(rig_replica(r, 1), 1, 28 << 20, r->now_us);
    CHECK_EQ(submit(r, 1, revoke)->answers, 0);
    CHECK_EQ(submit(r, 1, revoke)->answer.code, ERR_OVERLOADED);
    CHECK_EQ(run(r, 1, renew).status, 0);
    replica_disk_space(rig_replica(r, 1), 1, 28 << 20, r->now_us);
    CHECK_EQ(submit(r, 1, revoke)->answers, 0); /* the first one is applied */
    replica_state_bytes(rig_replica(r, 1), 1 << 20);
    CHECK_EQ(submit(r, 1, revoke)->answers, 0); /* a small state has little to delete */
    rig_settle(r);
    rig_free(r);
}

static void sweeps_leave_space(void)
{
    struct rig *r = led(rig_options());
    const struct rig_request *q;
    replica_state_bytes(rig_replica(r, 1), 1 << 30);
    replica_disk_space(rig_replica(r, 1), 600 << 20, 632 << 20, r->now_us);
    while ((q = submit(r, 1, "revoke lease=9"))->answers == 0)
        ;
    CHECK(q->answer.code == ERR_OVERLOADED && q->answer.retryable);
    CHECK_EQ(run(r, 1, "set a 1").status, 0);
    CHECK_EQ(run(r, 1, "revoke lease=9").status, ERR_LEASE_UNKNOWN);
    rig_free(r);
}

static void lease_ends_on_time(void)
{
    struct rig *r = led(rig_options());
    run(r, 1, "grant ttl=20000");
    rig_run(r, 20 * SECOND);
    CHECK_EQ(header_of(r, 1)->leases, 1);
    rig_run(r, SECOND / 4);
    CHECK_EQ(header_of(r, 1)->leases, 0);
    raft_index last = raft_last_index(rig_core(r, 1));
    CHECK(last < 3 + 25);
    rig_run(r, 20 * SECOND);
    CHECK_EQ(raft_last_index(rig_core(r, 1)), last); /* without leases the log is idle */
    rig_free(r);
}

/* Each key has a lease of its own, and one tick ends each such set. */
static void put_cache(struct rig *r, uint32_t sets)
{
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    for (uint32_t key = 0; key < sets * COMMAND_TICK_ROWS;) {
        txn_step_append(&steps, &(struct txn_step){TXN_THEN, TXN_PUT, slice_of(&key, sizeof(key)),
                                                   .ttl_ms = 1000});
        if (++key % (COMMAND_TICK_ROWS / 2) != 0)
            continue;
        const struct command command = {COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
        const struct rig_request *q = rig_write(r, 1, (struct rig_write){.command = &command});
        rig_settle(r);
        REQUIRE(q->answers == 1 && q->answer.code == 0 && q->answer.result.status == 0);
        buf_clear(&steps);
    }
    buf_release(&steps);
}

/* What the leader proposes in this time commits at its end, and nothing else does. */
static void commit_after(struct rig *r, uint64_t us)
{
    r->nodes[2].hold.disk = r->nodes[3].hold.disk = true;
    r->nodes[1].hold.iteration = false;
    rig_run(r, us);
    r->nodes[2].hold.disk = r->nodes[3].hold.disk = false;
    r->nodes[1].hold.iteration = true;
    rig_settle(r);
}

static void ticks_overlap(void)
{
    enum { SETS = 5, TRIP_US = 80000 };
    static const struct {
        const char *name;
        uint64_t space, buffered_percent, sets_left;
    } rows[] = {
        {"there is room", 1 << 30, 0, 0},
        {"the disks have space for two ticks", 40 << 20, 0, SETS - 3},
        {"the write buffer is nearly full", 1 << 30, 90, SETS - 2},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("%s", rows[i].name);
        struct rig *r = led(rig_options());
        put_cache(r, SETS);
        rig_run(r, SECOND);
        CHECK_EQ(replica_leases_overdue_ms(rig_replica(r, 1), r->now_us), 0);
        for (raft_id id = 1; id <= 3; id++)
            replica_disk_space(rig_replica(r, id), rows[i].space, rows[i].space, r->now_us);
        commit_after(r, TRIP_US);
        CHECK_EQ(header_of(r, 1)->leases, (SETS - 1) * COMMAND_TICK_ROWS);
        CHECK_EQ(replica_leases_overdue_ms(rig_replica(r, 1), r->now_us), TRIP_US / 1000 - 12);
        replica_write_buffer_size(
            rig_replica(r, 1), r->options.write_buffer_bytes_max / 100 * rows[i].buffered_percent,
            r->now_us);
        commit_after(r, TRIP_US);
        CHECK_EQ(header_of(r, 1)->leases, rows[i].sets_left * COMMAND_TICK_ROWS);
        rig_free(r);
    }
    case_row_done();
}

static void election_keeps_the_time(void)
{
    struct rig *r = led(rig_options());
    uint64_t granted_us = r->now_us;
    run(r, 1, "grant ttl=10000");
    rig_run(r, 8 * SECOND);
    rig_stop(r, 1);
    while (header_of(r, 2)->leases > 0 && r->now_us < granted_us + 20 * SECOND)
        rig_run(r, SECOND / 10);
    CHECK(r->now_us >= granted_us + 10 * SECOND && r->now_us < granted_us + 13 * SECOND);
    rig_free(r);
}

static void short_terms_add_up(void)
{
    struct rig *r = led(rig_options());
    run(r, 1, "grant ttl=60000");
    for (raft_id term = 0; term < 20; term++) {
        rig_run(r, 4 * SECOND + SECOND / 2);
        REQUIRE(replica_transfer(rig_replica(r, rig_leader(r)), 0, r->now_us, nullptr) == 0);
        rig_settle(r);
    }
    CHECK_EQ(header_of(r, 1)->leases, 0);
    rig_free(r);
}

static void history_is_trimmed(void)
{
    struct rig *r = led(rig_options());
    kv_version first = run(r, 1, "set a 1").version;
    rig_run(r, 59 * SECOND);
    CHECK(header_of(r, 1)->floor < first);
    kv_version second = run(r, 1, "set a 2").version;
    rig_run(r, 2 * SECOND);
    CHECK_EQ(header_of(r, 1)->floor, first);
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_DELETES);
    rig_run(r, 2 * SECOND);
    CHECK_EQ(header_of(r, 1)->floor, first);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE_DELETES);
    rig_run(r, 2 * SECOND);
    CHECK_EQ(header_of(r, 1)->floor, second);
    rig_free(r);
}

/* Each second with a write is a group of its own, and one tick passes COMMAND_TICK_ROWS groups. */
static void old_history_goes_without_pauses(void)
{
    enum { GROUPS = 2 * COMMAND_TICK_ROWS + 10 };
    struct replica_options options = rig_options();
    options.history_ms = UINT64_MAX;
    options.follows_compaction = true;
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    char compact[40];
    kv_version last = 0;
    rig_elect(r, 1);
    for (int i = 0; i < GROUPS; i++) {
        last = run(r, 1, "set a 1").version;
        rig_run(r, SECOND);
    }
    snprintf(compact, sizeof(compact), "compact %llu", (unsigned long long)last);
    CHECK_EQ(run(r, 1, compact).status, 0);
    rig_run(r, SECOND + SECOND / 2);
    CHECK_EQ(header_of(r, 1)->floor, last);
    rig_free(r);
}

/* The quota waits for this floor before it raises the alarm. */
static void complete_compaction_frees_its_version(void)
{
    struct replica_options options = rig_options();
    options.follows_compaction = true;
    struct rig *r = rig_new((struct rig_plan){.options = &options});
    const struct command opening = {.op = COMMAND_STAGE, .stage = STAGE_OPEN};
    char compact[40];
    rig_elect(r, 1);
    rig_write(r, 1, (struct rig_write){.command = &opening});
    rig_settle(r);
    for (int complete = 1; complete >= 0; complete--) {
        run(r, 1, "set a 1");
        const kv_version last = run(r, 1, "set a 2").version, floor = last - !complete;
        snprintf(compact, sizeof(compact), "compact %llu", (unsigned long long)last);
        CHECK_EQ(run(r, 1, compact).status, 0);
        if (complete)
            replica_complete_compaction(rig_replica(r, 1));
        CHECK_EQ(replica_compaction_floor(rig_replica(r, 1)), floor);
        rig_run(r, 2 * SECOND);
        CHECK_EQ(header_of(r, 1)->floor, floor);
    }
    rig_free(r);
}

static void standby_keeps_its_history(void)
{
    const struct mirror_step offer = {MIRROR_OFFER, .partner = {1, 1}, .urls = slice_str("url")};
    struct replica_options options = rig_options();
    struct buf step;
    options.standby_bytes = 1 << 20;
    struct rig *r = led(options);
    buf_init(&step, LIMIT_ENTRY_BYTES);
    mirror_step_append(&step, &offer);
    struct command command = {.op = COMMAND_MIRROR, .mirror = slice_of(step.data, step.len)};
    rig_write(r, 1, (struct rig_write){.command = &command});
    rig_settle(r);
    kv_version copied = run(r, 1, "set a 1").version;
    replica_standby_has(rig_replica(r, 1), copied);
    rig_run(r, 2 * SECOND);
    kv_version lacked = run(r, 1, "set a 2").version;
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_DELETES);
    rig_run(r, 3 * SECOND);
    CHECK(header_of(r, 1)->floor < copied);
    replica_peer_space(rig_replica(r, 1), 2, PEER_SPACE_DELETES);
    rig_run(r, 3 * SECOND);
    CHECK_EQ(header_of(r, 1)->floor, lacked);
    buf_release(&step);
    rig_free(r);
}

/* The disk has some space, and the history is far smaller than its share of that. */
static void history_gives_way(void)
{
    static const struct {
        const char *name, *command;
        size_t value_bytes;
    } rows[] = {
        {"a large value", nullptr, 1000000},
        {"the charge of a revocation", "revoke lease=9", 0},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("%s", rows[i].name);
        struct rig *r = led(rig_options());
        replica_state_bytes(rig_replica(r, 1), 1 << 30);
        replica_disk_space(rig_replica(r, 1), 2 << 20, 2 << 20, r->now_us);
        kv_version before = run(r, 1, "set k 1").version;
        rig_run(r, 5 * SECOND);
        CHECK(header_of(r, 1)->floor < before);
        const struct rig_write large = {.key = "large", .value_bytes = rows[i].value_bytes};
        const struct rig_request *q =
            rows[i].command ? submit(r, 1, rows[i].command) : rig_write(r, 1, large);
        rig_run(r, 2 * SECOND);
        CHECK(q->answers == 1 && q->answer.code == ERR_DISK_FULL);
        CHECK(header_of(r, 1)->floor >= before);
        replica_disk_space(rig_replica(r, 1), 1 << 30, 1 << 30, r->now_us);
        kv_version after = run(r, 1, "set k 2").version;
        rig_run(r, 5 * SECOND);
        CHECK(header_of(r, 1)->floor < after);
        rig_free(r);
    }
    case_row_done();
}

static void renewal_passes_overload(void)
{
    struct replica_options options = rig_options();
    options.pending_writes_max = 10;
    struct rig *r = led(options);
    const struct rig_request *held = nullptr, *q;
    run(r, 1, "grant ttl=1000");
    replica_write_buffer_size(rig_replica(r, 1), options.write_buffer_bytes_max - 10000, r->now_us);
    while ((q = rig_put(r, 1, "k", "v"))->answers == 0)
        held = q;
    CHECK_EQ(q->answer.code, ERR_OVERLOADED);
    CHECK(held && held->answers == 0);
    CHECK_EQ(run(r, 1, "renew lease=3").status, 0);
    replica_write_buffer_size(rig_replica(r, 1), options.write_buffer_bytes_max + 1, r->now_us);
    CHECK_EQ(run(r, 1, "renew lease=3").status, 0);
    rig_free(r);
}

static void tick_overtakes_gathering_writes(void)
{
    struct replica_options options = rig_options();
    options.batch_delay_us = 4 * SECOND;
    struct rig *r = led(options);
    const struct rig_request *held = nullptr;
    run(r, 1, "grant ttl=1000");
    rig_run(r, 9 * SECOND / 10);
    r->nodes[2].hold.disk = r->nodes[3].hold.disk = true;
    for (int i = 0; i < 10; i++) {
        held = rig_put(r, 1, "k", "v");
        rig_settle(r);
    }
    const raft_index last = raft_last_index(rig_core(r, 1));
    rig_run(r, SECOND / 4);
    REQUIRE(held->replica.state == REPLICA_BATCHED && raft_last_index(rig_core(r, 1)) > last);
    r->nodes[2].hold.disk = r->nodes[3].hold.disk = false;
    rig_run(r, SECOND);
    REQUIRE(held->answers == 1 && held->answer.code == 0);
    for (raft_index i = 3; i < held->answer.result.index; i++) {
        const struct entry *e = rig_disk_entry(&r->nodes[1], i);
        struct command c;
        REQUIRE(command_decode(slice_of(e->data, e->size), &c, nullptr) == 0);
        CHECK(c.wall_ms <= held->answer.result.timestamp_ms);
    }
    rig_free(r);
}

static void pause_all_disks(struct rig *r, bool begins)
{
    for (raft_id id = 1; id <= 3; id++)
        r->nodes[id].hold.disk = begins;
}

static void pause_other_disks(struct rig *r, bool begins)
{
    r->nodes[2].hold.disk = r->nodes[3].hold.disk = begins;
}

static void fill_all_disks(struct rig *r, bool begins)
{
    const uint64_t space = begins ? 0 : 1 << 30;
    for (raft_id id = 3; id >= 1; id--) { /* the leader is last, or it would hand over */
        replica_disk_space(rig_replica(r, id), space, space, r->now_us);
        if (id > 1)
            replica_peer_space(rig_replica(r, 1), id, begins ? PEER_SPACE_NONE : PEER_SPACE);
    }
}

static void fill_write_buffer(struct rig *r, bool begins)
{
    replica_write_buffer_size(rig_replica(r, 1), begins ? UINT64_C(1) << 40 : 0, r->now_us);
}

/* The holder sends one renewal, which waits or is refused, and the next one after the obstacle has gone. */
static void time_waits_for_renewals(void)
{
    static const struct {
        const char *name;
        void (*obstacle)(struct rig *, bool);
    } rows[] = {
        {"all disks pause", pause_all_disks},
        {"the followers' disks pause", pause_other_disks},
        {"all disks are full", fill_all_disks},
        {"the write buffer is full", fill_write_buffer},
    };
    for (size_t i = 0; i < 2 * sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("%s, %s election timeout", rows[i / 2].name, i % 2 ? "long" : "short");
        struct replica_options options = rig_options();
        if (i % 2)
            options.raft.election_timeout_us = 2 * SECOND;
        struct rig *r = led(options);
        const raft_term term = raft_term_current(rig_core(r, 1));
        run(r, 1, "grant ttl=2000");
        rows[i / 2].obstacle(r, true);
        submit(r, 1, "renew lease=3");
        rig_run(r, 5 * SECOND / 2);
        CHECK(replica_wake_us(rig_replica(r, 1)) > r->now_us);
        rows[i / 2].obstacle(r, false);
        rig_run(r, SECOND / 2);
        REQUIRE(raft_term_current(rig_core(r, 1)) == term);
        CHECK_EQ(run(r, 1, "renew lease=3").status, 0);
        rig_run(r, 21 * SECOND / 10);
        CHECK_EQ(header_of(r, 1)->leases, 0);
        rig_free(r);
    }
    case_row_done();
}

static const struct test_case cases[] = {
    {"pending revocations are charged disk space, but renewals pass", sweeps_are_charged},
    {"many revocations at once are overload, and other writes pass", sweeps_leave_space},
    {"an old format admits only the switch, and that also on full disks", only_the_switch_passes},
    {"a lease ends just after its TTL, with few ticks", lease_ends_on_time},
    {"while leases are overdue, ticks do not wait for each other's commit", ticks_overlap},
    {"an election neither resets nor ends a lease", election_keeps_the_time},
    {"a lease does not run out while the leader cannot serve renewals", time_waits_for_renewals},
    {"a lease ends even if no term lasts a tenth of its TTL", short_terms_add_up},
    {"a history of many seconds is trimmed without long pauses", old_history_goes_without_pauses},
    {"a compaction frees its own version only if it is to be complete",
     complete_compaction_frees_its_version},
    {"the history is trimmed by age, and when a majority lacks space", history_is_trimmed},
    {"what a standby lacks is kept until a majority is short of space", standby_keeps_its_history},
    {"the history gives way to work that does not fit, and is kept again afterwards",
     history_gives_way},
    {"a renewal passes the limit on pending writes and a full buffer", renewal_passes_overload},
    {"a tick that overtakes gathering writes is not stamped later",
     tick_overtakes_gathering_writes},
};
CASES_MAIN(cases)
