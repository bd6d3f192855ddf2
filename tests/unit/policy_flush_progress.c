/* Which long flushes count as hung. */
#include "lib/policy/flush_progress.h"
#include "tests/support/cases.h"

static bool is_busy(uint64_t cpu_us, bool bulk, bool throttled)
{
    return flush_is_busy(&(struct flush_sample){1000000, cpu_us, bulk, throttled});
}

static void no_progress(void)
{
    CHECK(!is_busy(0, true, true));
}

static void full_speed(void)
{
    CHECK(is_busy(100000, false, false));
    CHECK(!is_busy(99999, false, false));
}

static void any_progress(void)
{
    CHECK(is_busy(1, true, false));
    CHECK(is_busy(1, false, true));
}

static const struct test_case cases[] = {
    {"a flush without any progress is never busy", no_progress},
    {"at full speed, it must compute for a tenth of the time", full_speed},
    {"any progress suffices for a bulk delete, and for a flush that pauses by itself",
     any_progress},
};
CASES_MAIN(cases)
