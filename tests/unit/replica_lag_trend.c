/* Whether a follower gains on its leader. */
#include "lib/replica/lag_trend.h"
#include "tests/support/replica_rig.h"

enum { MS = 1000 };

/* The follower asks for a read index, and takes this long to reach it. */
static void lag_for(struct rig *r, uint64_t us)
{
    r->nodes[2].hold.disk = true;
    rig_put(r, 1, "k", "v");
    rig_settle(r);
    rig_read(r, 2, (struct rig_read){.key = "k", .timeout_us = 2 * us});
    rig_run(r, us);
    r->nodes[2].hold.disk = false;
    rig_settle(r);
}

static void trends(void)
{
    static const struct {
        const char *name;
        uint64_t delays_ms[8];
        bool falls_behind;
    } rows[] = {
        {"one long pause", {100, 60000}, false},
        {"it gains", {40000, 20000, 10000, 6000}, false},
        {"it loses", {2000, 2200, 2500, 2900}, true},
        {"it loses, although one delay is shorter", {3000, 4000, 5000, 4800}, true},
        {"it keeps its distance", {6000, 6000, 5900}, true},
        {"it has begun to gain", {6000, 9000, 12000, 8000}, false},
        {"it has caught up", {6000, 9000, 100}, false},
        {"two separate pauses", {6000, 100, 9000}, false},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("%s", rows[i].name);
        struct lag_trend t = {};
        uint64_t now_us = RIG_START;
        for (const uint64_t *ms = rows[i].delays_ms; *ms > 0; ms++)
            lag_trend_note(&t, *ms * MS, now_us += *ms * MS);
        CHECK_EQ(t.falls_behind, rows[i].falls_behind);
    }
    case_row_done();
}

static void follower_knows(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    rig_elect(r, 1);
    lag_for(r, 5000 * MS);
    CHECK(!replica_falls_behind(rig_replica(r, 2)));
    lag_for(r, 6000 * MS);
    CHECK(replica_falls_behind(rig_replica(r, 2)));
    lag_for(r, 100 * MS);
    CHECK(!replica_falls_behind(rig_replica(r, 2)));
    rig_free(r);
}

static const struct test_case cases[] = {
    {"a member falls behind if its delay does not shrink", trends},
    {"a follower measures that by its read indexes", follower_knows},
};
CASES_MAIN(cases)
