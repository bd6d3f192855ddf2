/* The rule for jumps, promotions in each format, and the lists of the versions that jumps skip. */
#include "lib/kv/gaps.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/version_jump.h"
#include "tests/support/cases.h"
#include "tests/support/kv_pair.h"

#define DAY_MS     UINT64_C(86400000)
#define NOW_MS     (JUMP_ORIGIN_MS + 100 * DAY_MS)
#define CLOCK      (100 * DAY_MS * JUMP_VERSIONS_PER_MS)
#define LEAST_IN_3 (UINT64_C(1) << 32)

static void the_rule(void)
{
    static const struct {
        uint64_t wall_ms;
        kv_version known, above, chosen;
        int code;
    } table[] = {
        {NOW_MS, 5, 0, CLOCK, 0},
        {NOW_MS, CLOCK - 1, 7, CLOCK, 0},
        {NOW_MS, 5, CLOCK, CLOCK + 1, 0},
        {NOW_MS, CLOCK, 0, 0, ERR_CONFLICT},
        {NOW_MS, CLOCK + 9, CLOCK + 8, 0, ERR_CONFLICT},
        {NOW_MS, CLOCK + 9, CLOCK + 9, CLOCK + 10, 0},
        {NOW_MS, NOW_MS * 1000, 0, JUMP_LONG_ORIGIN + CLOCK, 0},
        {NOW_MS, 5, NOW_MS * 1000, JUMP_LONG_ORIGIN + CLOCK, 0},
        {NOW_MS, JUMP_LONG_ORIGIN + CLOCK, 0, 0, ERR_CONFLICT},
        {1000, NOW_MS * 1000, 0, 0, ERR_CONFLICT},
        {1000, 5, 50, 51, 0},
        {UINT64_MAX, 5, 0, 0, ERR_CONFLICT},
        {NOW_MS, 5, JUMP_VERSION_MAX, 0, ERR_TOO_LARGE},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        kv_version chosen = 0;
        CHECK_EQ(
            version_jump_choose(table[i].wall_ms, table[i].known, table[i].above, &chosen, nullptr),
            table[i].code);
        CHECK_EQ(chosen, table[i].chosen);
    }
    CHECK(version_jump_clock(JUMP_ORIGIN_MS + DAY_MS * 366 * 31, 0) < JUMP_LONG_VERSION);
}

/* ---- promotions ---- */

static void start_pair(struct kv_pair *p, uint8_t format)
{
    kv_pair_init(p);
    p->limits.with_gaps = format >= STATE_FORMAT_4;
    if (p->limits.with_gaps)
        kv_rig_apply(&p->standby, (struct command){.op = COMMAND_UPGRADE, .format = format});
    kv_pair_write(&p->source, "set a 1");
    kv_pair_start(p);
    REQUIRE(kv_pair_move(p));
}

static int promote(struct kv_pair *p, kv_version above, uint64_t wall_ms)
{
    buf_clear(&p->step);
    mirror_step_append(&p->step, &(struct mirror_step){MIRROR_PROMOTE, .above = above});
    const struct command c = {
        .op = COMMAND_MIRROR, .wall_ms = wall_ms, .mirror = slice_of(p->step.data, p->step.len)};
    return kv_rig_apply_failing(&p->standby, c).status;
}

static void promotions_follow_the_rule(void)
{
    for (uint8_t format = STATE_FORMAT_3; format <= (uint8_t)STATE_FORMAT_4; format++) {
        struct kv_pair p;
        start_pair(&p, format);
        CHECK_EQ(promote(&p, format == STATE_FORMAT_3 ? CLOCK : 1, NOW_MS), ERR_CONFLICT);
        CHECK_EQ(promote(&p, format == STATE_FORMAT_3 ? 0 : CLOCK - 1, CLOCK / 1000), 0);
        CHECK_EQ(state_version(p.standby.state), CLOCK);
        kv_pair_release(&p);
    }
}

static void earlier_entries_keep_their_results(void)
{
    for (uint64_t wall_ms = 0; wall_ms <= NOW_MS; wall_ms += NOW_MS) {
        struct kv_pair p;
        start_pair(&p, STATE_FORMAT_3);
        kv_version last = state_version(p.standby.state);
        CHECK_EQ(promote(&p, 0, wall_ms), 0);
        CHECK_EQ(state_version(p.standby.state), wall_ms > 0 ? wall_ms * 1000 : last + LEAST_IN_3);
        kv_pair_release(&p);
    }
}

static void restores_return_to_the_clock(void)
{
    const struct state_header h = {.gap_after = CLOCK, .gap_before = CLOCK + LEAST_IN_3};
    kv_version last = h.gap_before, chosen = 0;
    for (uint64_t ms = NOW_MS + 60000; ms <= NOW_MS + DAY_MS; ms += 60000, last = chosen) {
        REQUIRE(version_jump_choose(ms, h.gap_before, mirror_promotion_bound(&h, ms), &chosen,
                                    nullptr) == 0);
        REQUIRE(chosen >= last + 60000 * JUMP_VERSIONS_PER_MS / 2);
    }
    CHECK_EQ(last, version_jump_clock(NOW_MS + DAY_MS, 0));
}

static void a_restore_renews_leases(void)
{
    struct kv_pair p;
    struct state_image image;
    struct lease lease;
    kv_pair_init(&p);
    kv_pair_write(&p.source, "grant ttl=10000 lease=7 at=1000");
    kv_pair_write(&p.source, "tick at=9000");
    kv_rig_flush(&p.source);
    base_map_image(p.source.map, &image);
    state_header_restore(&image.header, image.applied, image.cluster_time_ms);
    state_reset(p.source.state, &image);
    kv_pair_write(&p.source, "tick at=18999");
    CHECK_EQ(state_lease(p.source.state, 7, &lease, nullptr), 0);
    kv_pair_write(&p.source, "tick at=20000");
    CHECK_EQ(state_lease(p.source.state, 7, &lease, nullptr), ERR_LEASE_UNKNOWN);
    kv_pair_release(&p);
}

/* ---- gaps ---- */

static struct key_range keys(const char *low, const char *high)
{
    return (struct key_range){slice_str(low), slice_str(high)};
}

static unsigned holders(const struct buf *list, const char *key, kv_version version)
{
    struct slice rest = slice_of(list->data, list->len);
    unsigned count = 0;
    for (struct gap gap; gaps_next(&rest, &gap);)
        count += gap.after < version && version < gap.before && gap_touches(&gap, keys(key, key));
    return count;
}

static void gaps_belong_to_keys(void)
{
    struct buf list, part;
    buf_init(&list, GAPS_BYTES_MAX);
    buf_init(&part, GAPS_BYTES_MAX);
    gaps_add(&list, (struct gap){10, 20, .keys = keys("d", "f")});
    gaps_add(&list, (struct gap){10, 30, .keys = keys("c", "")});
    gaps_add(&list, (struct gap){10, 30, .keys = keys("e", "x")});
    CHECK_EQ(holders(&list, "e", 15), 1);
    gaps_merge(&part, slice_of(list.data, list.len), keys("", "m"));
    CHECK_EQ(holders(&part, "c", 29), 1);
    CHECK_EQ(holders(&part, "b", 29) + holders(&part, "m", 29), 0);
    for (size_t len = 1; len <= part.len; len++)
        CHECK_EQ(gaps_valid(slice_of(part.data, len)), len == part.len);
    buf_release(&list);
    buf_release(&part);
}

static void a_full_list_forgets_the_oldest(void)
{
    struct buf list;
    buf_init(&list, GAPS_BYTES_MAX);
    for (kv_version after = 0; after < 10000; after += 10)
        gaps_add(&list, (struct gap){.after = after, .before = after + 5});
    gaps_add(&list, (struct gap){.after = 0, .before = 5});
    CHECK_EQ(holders(&list, "a", 1), 0);
    CHECK_EQ(holders(&list, "a", 2201) + holders(&list, "a", 9991), 2);
    buf_release(&list);
}

static const struct test_case cases[] = {
    {"a jump goes to the clock, or above the operator's bound", the_rule},
    {"promotions follow the rule in both formats", promotions_follow_the_rule},
    {"promotions that 0.2.0 has logged keep their results", earlier_entries_keep_their_results},
    {"restores ascend after a promotion has overtaken the clock", restores_return_to_the_clock},
    {"a restore gives each lease its full TTL", a_restore_renews_leases},
    {"gaps belong to ranges of keys", gaps_belong_to_keys},
    {"a full list forgets its oldest gaps", a_full_list_forgets_the_oldest},
};
CASES_MAIN(cases)
