/* What keys, sessions, waiters and leases keep when ranges move between two states, and the steps that are checked
 * again when they are applied. Each case of a move also runs in format 3, whose results are those of version 0.2.0 for good. */
#include <stdio.h>

#include "lib/kv/index/index.h"
#include "lib/kv/shard/shard_orphan.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/kv/watch/history.h"
#include "tests/support/kv_pair.h"
#include "tests/unit/tap.h"

enum { SESSIONS = 4 };

static struct kv_rig a, b;
static bool frozen; /* they use format 3 */

/* ---- moves ---- */

static struct digest id_of(const struct kv_rig *rig)
{
    return (struct digest){.lo = rig == &a ? 1 : 2};
}

static struct kv_rig *partner_of(const struct kv_rig *rig)
{
    return rig == &a ? &b : &a;
}

static struct shard_side side_of(struct kv_rig *rig)
{
    struct shard_position at;
    struct shard_side side;
    must(state_shard_side(rig->state, &side, &at, nullptr) == 0);
    return side;
}

static const struct shard_move *move_of(struct kv_rig *rig)
{
    return &side_of(rig).map->move;
}

static enum shard_refusal take(struct kv_rig *rig, struct shard_step step)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    must(shard_step_append(&encoded, &step) == 0);
    const struct apply_result result = kv_rig_apply(
        rig, (struct command){COMMAND_SHARD, .shard = slice_of(encoded.data, encoded.len)});
    buf_release(&encoded);
    return result.batch_existed[0];
}

static struct shard_step next_of(struct kv_rig *rig)
{
    const struct shard_side mine = side_of(rig), theirs = side_of(partner_of(rig));
    return shard_next(&mine, &theirs);
}

static void offer(struct kv_rig *from, const char *start, const char *end)
{
    struct kv_rig *to = partner_of(from);
    struct shard_step step = {SHARD_OFFER,
                              .self = id_of(from),
                              .store = id_of(&a),
                              .partner = id_of(to),
                              .own_urls = slice_str("u"),
                              .urls = slice_str("v"),
                              .start = slice_str(start),
                              .end = slice_str(end)};
    struct buf data;
    must(take(from, step) == SHARD_TAKEN);
    step.kind = SHARD_EXPECT;
    step.self = id_of(to);
    step.partner = id_of(from);
    step.id = move_of(from)->id;
    must(take(to, step) == SHARD_TAKEN);
    buf_init(&data, SHARD_CATALOG_BYTES_MAX);
    must(state_shard_catalog(from->state, 0, &data, nullptr) == 0);
    take(to, (struct shard_step){SHARD_CATALOG, .data = slice_of(data.data, data.len)});
    buf_release(&data);
}

/* Sends a page in the name of `sender`, or takes the step that follows if none can be made. */
static enum shard_refusal feed(struct kv_rig *from, struct digest sender)
{
    struct kv_rig *to = partner_of(from);
    struct shard_failure failure;
    struct shard_position at;
    struct shard_side side;
    struct buf page;
    buf_init(&page, SHARD_PAGE_BYTES_MAX);
    must(state_shard_side(to->state, &side, &at, nullptr) == 0);
    must(state_shard_export(from->state, &at, &shard_page_limits_default, &page, &failure,
                            nullptr) == 0);
    const struct shard_step import = {SHARD_IMPORT, .id = move_of(to)->id, .partner = sender,
                                      .data = slice_of(page.data, page.len)};
    enum shard_refusal refusal = failure.outcome == MOVE_OPEN
                                     ? take(to, import)
                                     : take(from, shard_failure_step(move_of(from), &failure));
    buf_release(&page);
    return refusal;
}

static void decide(struct kv_rig *rig)
{
    const struct shard_step step = next_of(rig);
    must(step.kind == SHARD_NO_STEP || take(rig, step) == SHARD_TAKEN);
    while (move_of(rig)->state == MOVE_PURGING)
        must(take(rig, (struct shard_step){.kind = SHARD_PURGE}) == SHARD_TAKEN);
}

/* Continues until the source has given the range, or has cancelled. */
static void give(struct kv_rig *from)
{
    while (move_of(from)->outcome == MOVE_OPEN) {
        must(feed(from, id_of(from)) == SHARD_TAKEN);
        decide(from);
    }
}

static enum move_outcome finish(struct kv_rig *from)
{
    give(from);
    decide(partner_of(from));
    decide(from);
    return move_of(from)->outcome;
}

static enum move_outcome move(struct kv_rig *from, const char *start, const char *end)
{
    offer(from, start, end);
    return finish(from);
}

static int run(struct kv_rig *rig, const char *text)
{
    return kv_pair_write(rig, text).status;
}

static bool has(struct kv_rig *rig, const char *key)
{
    return kv_rig_version(rig, key) > 0;
}

/* ---- keys and indexes ---- */

static void test_imported_rows(void)
{
    const struct index_query all = {.name = slice_str("n")};
    struct index_count count = {};
    must(run(&a, "index n - - number") == 0 && run(&a, "put pear 1") == 0);
    must(move(&a, "m", "") == MOVE_DONE);
    uint32_t events = 0;
    for (state_freeze(b.state); state_oldest_frozen(b.state); kv_rig_flush_oldest(&b))
        events += memtable_event_count(state_oldest_frozen(b.state));
    is_u64(events, 0, "an imported row is no event");
    for (int i = 0; i < 4; i++)
        run(&b, "step");
    must(state_index_count(b.state, &all, &count, nullptr) == 0);
    is_u64(count.keys, 1, "it is added to the target's indexes");
    offer(&b, "p", "");
    must(feed(&b, id_of(&b)) == SHARD_TAKEN && run(&b, "put plum 2") == 0);
    must(finish(&b) == MOVE_DONE);
    count = (struct index_count){};
    must(state_index_count(a.state, &all, &count, nullptr) == 0);
    is_u64(count.keys, 2, "also to those that are built already");
}

static void test_late_catalog(void)
{
    offer(&a, "m", "");
    must(run(&a, "index n - - number") == 0);
    give(&a);
    is_u64(next_of(&b).kind, SHARD_NO_STEP, "a target does not open with an outdated catalog");
}

/* ---- outdated steps ---- */

static void test_outdated_target(void)
{
    offer(&a, "m", "");
    const struct shard_side outdated = {.map = side_of(&b).map, .catalog = 1};
    give(&a);
    const struct shard_side source = side_of(&a);
    is_u64(take(&b, shard_next(&outdated, &source)), SHARD_MAY_OWN,
           "a leader that has not applied the last page cannot drop a given range");
    is_u64(next_of(&b).kind, SHARD_OPEN, "it opens once it has");
}

static void test_outdated_steps(void)
{
    const struct digest other = {.lo = 3};
    const enum shard_refusal want = frozen ? SHARD_TAKEN : SHARD_LATE;
    offer(&a, "m", "");
    is_u64(feed(&a, other), want, "a page of another source's move with the same id");
    must(feed(&a, id_of(&a)) == SHARD_TAKEN);
    const struct shard_step seal = next_of(&a);
    must(seal.kind == SHARD_SEAL && run(&a, "put apple 1; put pear 1") == 0);
    is_u64(take(&a, seal), want, "a seal that a write across the border has overtaken");
    is_u64(take(&b,
                (struct shard_step){SHARD_CANCEL, MOVE_CANCELLED, .id = seal.id, .partner = other}),
           want, "the end of another source's move with the same id");
}

static void test_reclaim(void)
{
    struct buf data;
    buf_init(&data, SHARD_MAP_BYTES_MAX);
    must(run(&a, "at=1000 put pear 1; put lock 1 ttl=20000") == 0);
    offer(&a, "l", "q");
    is_u64(shard_orphan_epoch(side_of(&a).map, side_of(&b).map), 0,
           "an offered range has an owner");
    give(&a);
    is_u64(shard_reclaim(side_of(&a).map, side_of(&b).map, &data).kind, SHARD_NO_STEP,
           "a source waits for a target that can still open");
    must(take(&b, (struct shard_step){SHARD_DROP, .id = move_of(&b)->id, .partner = id_of(&a)}) ==
         SHARD_TAKEN);
    decide(&b);
    ok(shard_orphan_epoch(side_of(&a).map, side_of(&b).map) > 0 &&
           shard_orphan_epoch(side_of(&b).map, side_of(&a).map) > 0,
       "both see that a dropped range has no owner");
    run(&a, "at=60000 tick");
    const struct shard_step step = shard_reclaim(side_of(&a).map, side_of(&b).map, &data);
    ok(take(&a, step) == SHARD_TAKEN && run(&a, "if value pear 1; put pear 2") == 0,
       "the source takes it back with its keys");
    run(&a, "at=79000 tick");
    is_u64(has(&a, "lock"), !frozen, "a lease then has its whole TTL");
    is_u64(move(&a, "l", "q"), MOVE_DONE, "the range can move again");
    is_u64(take(&a, step), SHARD_BAD_DATA, "and a late step does not take it back a second time");
    buf_release(&data);
}

/* ---- sessions ---- */

static void forget_sessions_of_b(void)
{
    char text[64];
    for (int i = 0; i < 2 * SESSIONS; i++) {
        snprintf(text, sizeof(text), "client=other%d seq=1 set y 1", i);
        must(run(&b, text) == 0);
    }
    struct command expiry = {COMMAND_EXPIRE_SESSIONS, .cluster_time_ms = UINT32_MAX};
    char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1];
    expiry.expire_count = (uint32_t)state_sessions_expired(b.state, UINT32_MAX, ids);
    for (uint32_t i = 0; i < expiry.expire_count; i++)
        expiry.expire[i] = slice_str(ids[i]);
    kv_rig_apply(&b, expiry);
    must(state_session_count(b.state) == 0);
}

static void put_a_ahead(void)
{
    while (state_version(a.state) < state_version(b.state) + 100)
        must(run(&a, "set apple 1") == 0);
}

static void test_carried_session(void)
{
    must(run(&a, "client=c seq=1 add z 1") == 0 && move(&a, "m", "") == MOVE_DONE);
    ok(kv_pair_write(&b, "client=c seq=1 add z 1").replayed, "a retry is replayed after a move");
    is_i64(run(&a, "client=c seq=3 set a 1"), ERR_SESSION_UNKNOWN,
           "a copy of a session continues only with the next number");
}

static void test_forked_session(void)
{
    must(run(&a, "client=c seq=1 set apple 1") == 0 && move(&a, "m", "") == MOVE_DONE);
    put_a_ahead();
    const struct apply_result first = kv_pair_write(&a, "client=c seq=2 range l n");
    const struct apply_result again = kv_pair_write(&a, "client=c seq=2 range l n");
    must(first.status == 0 && again.replayed && run(&b, "client=c seq=2 range l n") == 0);
    is_mem(again.batch_existed, BATCH_EXISTED_BYTES, first.batch_existed, BATCH_EXISTED_BYTES,
           "a range delete across a border is replayed as it was answered");
    is_i64(run(&b, "client=c seq=3 add z 1"), 0, "its session continues in one shard");
    forget_sessions_of_b();
    must(move(&b, "z", "") == MOVE_DONE);
    is_i64(run(&a, "client=c seq=3 add z 1"), frozen ? 0 : ERR_SESSION_UNKNOWN,
           "the other shard does not apply a retry of that write");
}

static void test_session_opened_twice(void)
{
    must(move(&a, "m", "") == MOVE_DONE);
    must(run(&a, "client=c seq=1 range l n") == 0 && run(&b, "client=c seq=1 range l n") == 0);
    is_i64(run(&b, "client=c seq=2 set z 1"), 0, "a session that began in two shards continues");
    is_i64(run(&a, "client=c seq=3 set a 1"), frozen ? 0 : ERR_SESSION_UNKNOWN, "but not in both");
    is_i64(run(&b, "client=d seq=1 since=100000 set z 1"), ERR_SESSION_UNKNOWN,
           "no session begins with the higher version of another shard");
    is_i64(run(&b, "client=c seq=9 set z 1"), 0, "where it has continued, it may skip numbers");
}

static void test_failed_condition(void)
{
    const struct command failing = {COMMAND_PUT,
                                    .client = slice_str("c"),
                                    .seq = 1,
                                    .key = slice_str("apple"),
                                    .condition = CONDITION_VERSION,
                                    .expected = 1};
    must(kv_rig_apply(&a, failing).status == ERR_PRECONDITION_FAILED);
    must(move(&a, "m", "") == MOVE_DONE);
    const struct apply_result again = kv_rig_apply(&a, failing);
    ok(again.replayed && again.version == 0, "a failed condition is replayed after a move");
    is_i64(run(&a, "client=c seq=2 set apple 1"), frozen ? ERR_SESSION_UNKNOWN : 0,
           "and its session continues");
}

static void test_waiter(void)
{
    static const char wait[] = "client=c seq=1 wait=7 if version lock 0; put lock 2 ttl=9000";
    must(run(&a, "set lock 1") == 0 && run(&a, wait) == ERR_AGAIN);
    must(move(&a, "m", "") == MOVE_DONE);
    forget_sessions_of_b();
    must(move(&b, "z", "") == MOVE_DONE && run(&a, "unset lock") == 0);
    is_i64(run(&a, wait), frozen ? ERR_SESSION_UNKNOWN : 0,
           "a waiter gets its lock although a move has raised `session_floor`");
}

static void test_waiter_forks(void)
{
    static const char wait[] = "client=c seq=1 wait=7 if version lock 0; put lock 2 ttl=9000";
    must(run(&a, "set lock 1") == 0 && run(&a, wait) == ERR_AGAIN);
    must(move(&a, "m", "") == MOVE_DONE && run(&a, "unset lock") == 0);
    put_a_ahead();
    must(run(&a, wait) == 0);
    is_i64(run(&b, "client=c seq=2 add z 1"), 0,
           "a session that was copied while it waited continues");
    forget_sessions_of_b();
    must(move(&b, "z", "") == MOVE_DONE);
    is_i64(run(&a, "client=c seq=2 add z 1"), frozen ? 0 : ERR_SESSION_UNKNOWN,
           "but not also in the shard that granted the lock");
}

/* ---- leases ---- */

static void test_grace(void)
{
    must(run(&a, "put n 1 ttl=1000; put q 1 ttl=1000") == 0 && move(&a, "m", "p") == MOVE_DONE);
    run(&b, "at=3000 tick");
    must(move(&a, "q", "r") == MOVE_DONE);
    run(&b, "at=4900 tick");
    is_u64(has(&b, "n"), !frozen, "a second move does not shorten the time that a holder gets");
    run(&b, "at=7000 tick");
    ok(!has(&b, "n") && has(&b, "q"), "nor does it lengthen it");
}

static void test_many_graces(void)
{
    must(run(&a, "put n 1 ttl=1000") == 0 && move(&a, "m", "p") == MOVE_DONE);
    for (int i = 0; i < 80; i++)
        must(move(i % 2 == 0 ? &a : &b, "c", "d") == MOVE_DONE);
    run(&b, "at=4900 tick");
    is_u64(has(&b, "n"), !frozen, "that time also outlasts more moves than the list holds");
}

static void test_deadline(void)
{
    must(run(&a, "at=1000 put z 1 ttl=20000") == 0 && run(&b, "at=100000 tick") == 0);
    must(move(&a, "m", "") == MOVE_DONE);
    run(&b, "at=119000 tick");
    ok(has(&b, "z"), "a lease keeps its remaining time on the target's clock");
    run(&b, "at=121000 tick");
    ok(!has(&b, "z"), "and ends after it");
}

static void test_lease_id_taken(void)
{
    must(run(&a, "grant lease=5 ttl=9000") == 0 && run(&a, "put z 1 lease=5") == 0);
    must(move(&a, "m", "") == MOVE_DONE);
    must(run(&a, "grant lease=5 ttl=9000") == 0 && run(&a, "put c 1 lease=5") == 0);
    offer(&a, "c", "m");
    is_u64(feed(&a, id_of(&a)), SHARD_LEASE_TAKEN, "a lease does not replace one with its id");
}

static void test_home_stays(void)
{
    must(run(&a, "grant lease=5 ttl=9000") == 0 &&
         run(&a, "put a 1 lease=5; put z 1 lease=5") == 0);
    is_u64(move(&a, "m", ""), MOVE_LEASE_SPANS, "a lease with keys on both sides ends a move");
    must(run(&a, "unset a") == 0);
    is_u64(move(&a, "m", ""), frozen ? MOVE_LEASE_SPANS : MOVE_DONE, "a deleted home does not");
    struct kv_rig *owner = frozen ? &a : &b;
    ok(has(owner, "z") && run(owner, "revoke lease=5") == 0 && !has(owner, "z"),
       "the lease is where its key is");
}

static void test_home_moves(void)
{
    must(run(&a, "grant lease=5 ttl=9000") == 0 && run(&a, "put z 1 lease=5") == 0);
    offer(&a, "m", "");
    must(feed(&a, id_of(&a)) == SHARD_TAKEN);
    must(run(&a, "set z 2") == 0 && run(&a, "put a 1 lease=5") == 0);
    is_u64(finish(&a), frozen ? MOVE_LEASE_SPANS : MOVE_DONE,
           "a lease whose home has left it stays with its other key");
    ok(state_header(b.state)->leases == 0 && run(&a, "revoke lease=5") == 0 && !has(&a, "a"),
       "and the target keeps no copy of it");
}

/* ---- the last shard ---- */

static enum shard_refusal disable(struct kv_rig *rig)
{
    return take(rig, (struct shard_step){.kind = SHARD_DISABLE});
}

static void test_disable_refused(void)
{
    is_u64(disable(&a), SHARD_NOT_SHARDED, "a cluster without a map has none to delete");
    offer(&a, "m", "");
    is_u64(disable(&a), SHARD_BUSY, "the source of a move keeps its map");
    must(finish(&a) == MOVE_DONE);
    ok(disable(&a) == SHARD_NOT_LAST && disable(&b) == SHARD_NOT_LAST,
       "so does a shard while another owns keys");
    must(move(&b, "m", "") == MOVE_DONE);
    for (uint32_t i = 0; i <= kv_rig_options().index_rows_step; i++) {
        char text[32];
        snprintf(text, sizeof(text), "put key%u 1", i);
        must(run(&a, text) == 0);
    }
    must(run(&a, "index n - - number") == 0);
    is_u64(disable(&a), SHARD_UNFINISHED, "and one that builds an index");
    while (state_header(a.state)->indexes_building > 0)
        run(&a, "step");
    is_u64(take(&a, (struct shard_step){SHARD_DISABLE, .revision = 1}), SHARD_OUTDATED,
           "the step can demand a revision");
    is_u64(disable(&a), SHARD_TAKEN, "the last shard deletes its map");
}

static void test_disable_history(void)
{
    must(run(&a, "put pear 1") == 0);
    offer(&a, "m", "");
    must(take(&a, (struct shard_step){SHARD_CANCEL, MOVE_CANCELLED, .id = move_of(&a)->id}) == 0);
    decide(&b);
    const kv_version floor = state_header(a.state)->floor;
    ok(disable(&a) == SHARD_TAKEN && state_header(a.state)->floor == floor,
       "a cluster whose keys have never left keeps its history");
    const uint64_t ended = state_header(a.state)->ended_shard_revision;
    must(move(&a, "m", "") == MOVE_DONE && run(&b, "put pear 2") == 0);
    ok(ended > 0 && side_of(&a).map->revision > ended + 3,
       "it can be split again, and the revisions of its map go on");
    must(move(&b, "m", "") == MOVE_DONE && disable(&a) == SHARD_TAKEN);
    kv_rig_settle(&a, KV_RESTARTED);
    const struct state_header *h = state_header(a.state);
    ok(h->shard_revision == 0 && h->floor == state_version(a.state) - 1 &&
           h->history_start == h->floor && has(&a, "pear"),
       "a history that lacks the events of a range is discarded");
}

static void test_disable_sessions(void)
{
    must(run(&a, "client=c seq=1 set apple 1") == 0 && move(&a, "m", "") == MOVE_DONE);
    must(run(&b, "client=c seq=2 add z 1") == 0);
    forget_sessions_of_b();
    put_a_ahead();
    must(run(&a, "client=d seq=1 set apple 2") == 0);
    must(move(&b, "m", "") == MOVE_DONE && disable(&a) == SHARD_TAKEN);
    is_i64(run(&a, "client=c seq=2 add z 1"), ERR_SESSION_UNKNOWN,
           "a write that the other shard has applied and forgotten is not applied again");
    ok(kv_pair_write(&a, "client=d seq=1 set apple 2").replayed, "a later session goes on");
}

static void run_case(void (*test)(void), uint8_t format)
{
    const struct command upgrade = {COMMAND_UPGRADE, .format = frozen ? 0 : format};
    struct state_options options = kv_rig_options();
    options.sessions_max = SESSIONS;
    diag("format %d", frozen ? STATE_FORMAT_3 : format);
    kv_rig_init(&a, &options);
    kv_rig_init(&b, &options);
    must(run(&a, "unset none") == 0); /* `session_floor` is then not 0, as in a real cluster */
    kv_rig_apply(&a, upgrade);
    kv_rig_apply(&b, upgrade);
    test();
    kv_rig_release(&a);
    kv_rig_release(&b);
}

int main(void)
{
    static void (*const cases[])(void) = {test_imported_rows,    test_late_catalog,
                                          test_outdated_target,  test_outdated_steps,
                                          test_reclaim,          test_carried_session,
                                          test_forked_session,   test_session_opened_twice,
                                          test_failed_condition, test_waiter,
                                          test_waiter_forks,     test_grace,
                                          test_many_graces,      test_deadline,
                                          test_lease_id_taken,   test_home_stays,
                                          test_home_moves};
    for (size_t i = 0; i < 2 * (sizeof(cases) / sizeof(cases[0])); i++) {
        frozen = i % 2;
        run_case(cases[i / 2], STATE_FORMAT_4);
    }
    frozen = false;
    run_case(test_disable_refused, STATE_FORMAT_6);
    run_case(test_disable_history, STATE_FORMAT_6);
    run_case(test_disable_sessions, STATE_FORMAT_6);
    return done();
}
