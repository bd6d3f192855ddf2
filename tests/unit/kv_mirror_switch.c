/* What a standby copies, and what leases, sessions and versions keep through a switch or a promotion. */
#include <stdio.h>
#include <string.h>

#include "lib/kv/auth/auth.h"
#include "lib/kv/txn/txn.h"
#include "tests/support/cases.h"
#include "tests/support/kv_pair.h"

static struct kv_pair p;
static struct kv_rig *const source = &p.source, *const standby = &p.standby;

static int run(struct kv_rig *rig, const char *text)
{
    return kv_pair_write(rig, text).status;
}

static bool has(struct kv_rig *rig, const char *key)
{
    return kv_rig_version(rig, key) > 0;
}

static void take(struct kv_rig *rig, enum mirror_step_kind kind)
{
    REQUIRE(kv_pair_step(&p, rig, kind) == 0);
}

static void catch_up(void)
{
    while (kv_pair_move(&p))
        continue;
}

static void start(void)
{
    kv_pair_start(&p);
    catch_up();
}

static void switch_over(void)
{
    take(source, MIRROR_SEAL);
    catch_up();
    take(source, MIRROR_GIVE);
    take(standby, MIRROR_OPEN);
}

/* ---- the copy ---- */

static void late_page_is_refused(void)
{
    kv_pair_init(&p);
    run(source, "set a 1");
    start();
    run(source, "set a 2");
    REQUIRE(kv_pair_export(&p) == 0);
    const struct command import = kv_pair_command(&p, standby, MIRROR_IMPORT);
    CHECK_EQ(kv_rig_apply(standby, import).status, 0);
    CHECK_EQ(kv_rig_apply(standby, import).status, ERR_CONFLICT);
    kv_pair_release(&p);
}

static void counts_outlast_a_flush(void)
{
    struct row row;
    kv_pair_init(&p);
    kv_version created = kv_pair_write(source, "put a 1").version;
    run(source, "put a 2");
    start();
    kv_rig_settle(standby, KV_RESTARTED);
    REQUIRE(state_get(standby->state, slice_str("a"), &row, nullptr) == 0);
    CHECK_EQ(row.created, created);
    CHECK_EQ(row.writes, 2);
    kv_pair_release(&p);
}

static void add_user(struct kv_rig *rig, const char *name)
{
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    REQUIRE(auth_change_append(&steps,
                               &(struct auth_change){AUTH_USER_ADD, .user = slice_str(name)}) == 0);
    const struct command c = {COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
    CHECK_EQ(kv_rig_apply(rig, c).status, 0);
    buf_release(&steps);
}

static void users_are_replaced(void)
{
    struct auth *users = auth_new();
    struct buf changes;
    kv_pair_init(&p);
    add_user(source, "ann");
    add_user(standby, "bob");
    add_user(standby, "eve");
    start();
    buf_init(&changes, TXN_BYTES_MAX);
    REQUIRE(state_auth_changes(standby->state, &changes, nullptr) == 0);
    auth_update(users, slice_of(changes.data, changes.len));
    CHECK(auth_user_named(users, slice_str("ann")));
    CHECK(!auth_user_named(users, slice_str("bob")) && !auth_user_named(users, slice_str("eve")));
    buf_release(&changes);
    auth_free(users);
    kv_pair_release(&p);
}

static void late_message_keeps_the_history(void)
{
    struct command tick = {COMMAND_TICK, .cluster_time_ms = 10000, .standby_bytes = UINT64_MAX};
    kv_pair_init(&p);
    run(source, "set a 1");
    start();
    run(source, "set a 2");
    catch_up();
    run(source, "at=5000 set a 3");
    tick.standby_version = state_version(standby->state);
    kv_rig_apply(source, tick);
    REQUIRE(state_header(source->state)->floor > 1);
    tick.standby_version = 1;
    kv_rig_apply(source, tick);
    CHECK_EQ(kv_pair_export(&p), 0);
    kv_pair_release(&p);
}

static void journal_ends_with_the_mirror(void)
{
    kv_pair_init(&p);
    start();
    run(source, "grant ttl=1000");
    REQUIRE(state_header(source->state)->journal_rows > 0);
    take(source, MIRROR_STOP);
    run(source, "tick");
    CHECK_EQ(state_header(source->state)->journal_rows, 0);
    kv_pair_release(&p);
}

/* ---- leases ---- */

static void lease_outlasts_a_seal(void)
{
    kv_pair_init(&p);
    run(source, "put a 1 ttl=1000");
    start();
    take(source, MIRROR_SEAL);
    run(source, "at=60000 tick");
    CHECK(has(source, "a"));
    kv_pair_release(&p);
}

static void holder_gets_time_after_a_switch(void)
{
    kv_pair_init(&p);
    run(source, "put a 1 ttl=1000");
    start();
    switch_over();
    run(standby, "at=4900 tick");
    CHECK(has(standby, "a"));
    run(standby, "at=5100 tick");
    CHECK(!has(standby, "a"));
    kv_pair_release(&p);
}

static void deadline_follows_the_own_clock(void)
{
    kv_pair_init(&p);
    run(source, "at=1000 put a 1 ttl=20000");
    run(standby, "at=100000 tick");
    start();
    switch_over();
    run(standby, "at=119000 tick");
    CHECK(has(standby, "a"));
    run(standby, "at=121000 tick");
    CHECK(!has(standby, "a"));
    kv_pair_release(&p);
}

static void promotion_renews_leases(void)
{
    kv_pair_init(&p);
    run(source, "put a 1 ttl=20000");
    start();
    run(standby, "at=15000 tick");
    take(standby, MIRROR_PROMOTE);
    run(standby, "at=34000 tick");
    CHECK(has(standby, "a"));
    run(standby, "at=36000 tick");
    CHECK(!has(standby, "a"));
    kv_pair_release(&p);
}

/* ---- sessions and versions ---- */

static void sessions_of_a_page_keep_their_order(void)
{
    char before[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1],
        after[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1];
    kv_pair_init(&p);
    run(source, "client=c seq=1 set a 1");
    run(source, "client=d seq=1 set a 2");
    start();
    switch_over();
    REQUIRE(state_sessions_expired(standby->state, UINT32_MAX, before) == 2);
    kv_rig_settle(standby, KV_RESTARTED);
    REQUIRE(state_sessions_expired(standby->state, UINT32_MAX, after) == 2);
    CHECK(strcmp(before[0], after[0]) == 0);
    kv_pair_release(&p);
}

static void forgotten_write_is_not_repeated(void)
{
    char first[64];
    kv_pair_init(&p);
    snprintf(first, sizeof(first), "client=c seq=1 since=%u add a 1",
             (unsigned)state_version(source->state));
    REQUIRE(run(source, first) == 0);
    kv_rig_apply(source, make_expire((const char *const[]){"c"}, 1, UINT32_MAX));
    start();
    switch_over();
    CHECK_EQ(run(standby, first), ERR_SESSION_UNKNOWN);
    kv_pair_release(&p);
}

static void versions_continue_after_a_switch(void)
{
    kv_pair_init(&p);
    for (int i = 0; i < 100; i++)
        run(source, "set a 1");
    start();
    switch_over();
    CHECK(kv_pair_write(standby, "set a 2").version > kv_rig_version(source, "a"));
    kv_pair_release(&p);
}

static const struct test_case cases[] = {
    {"a late page is refused", late_page_is_refused},
    {"the counts of copied rows outlast a flush", counts_outlast_a_flush},
    {"the source's users replace the standby's", users_are_replaced},
    {"a late message does not trim what the standby needs", late_message_keeps_the_history},
    {"the journal ends with the mirror", journal_ends_with_the_mirror},
    {"no lease ends while the source is sealed", lease_outlasts_a_seal},
    {"a holder gets five seconds to find the new owner", holder_gets_time_after_a_switch},
    {"a deadline follows the standby's own clock", deadline_follows_the_own_clock},
    {"a promotion renews the leases", promotion_renews_leases},
    {"the sessions of a page keep their order after a restart",
     sessions_of_a_page_keep_their_order},
    {"a forgotten first write is not repeated after a switch", forgotten_write_is_not_repeated},
    {"versions continue after a switch", versions_continue_after_a_switch},
};
CASES_MAIN(cases)
