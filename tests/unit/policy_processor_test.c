/* When a follower tests its processor, for how long, and how long the result holds. */
#include "lib/policy/processor_test.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)
#define RATE   (50 * MS)

static void work_follows_the_leader(void)
{
    struct processor_test t = {};
    CHECK_EQ(processor_test_next(&t, 0, SECOND), 0);
    CHECK_EQ(processor_test_next(&t, 1, SECOND), 10 * MS);
    CHECK_EQ(processor_test_next(&t, RATE, SECOND), 20 * MS);
    processor_test_note(&t, 0, SECOND);
    CHECK(t.passed);
    CHECK_EQ(processor_test_next(&t, 300 * MS, SECOND), 0);
    CHECK(!t.passed);
}

/* Returns the number of tests. */
static unsigned run(struct processor_test *t, uint64_t *now_us, unsigned seconds, uint64_t delay_us)
{
    unsigned tests = 0;
    for (; seconds > 0; seconds--, *now_us += SECOND)
        if (processor_test_next(t, RATE, *now_us) > 0) {
            processor_test_note(t, delay_us, *now_us);
            tests++;
        }
    return tests;
}

static void steady_results_are_seldom_checked(void)
{
    struct processor_test t = {};
    uint64_t now_us = SECOND;
    CHECK_EQ(run(&t, &now_us, 127, PROCESSOR_TEST_DELAY_US), 7);
    CHECK(!t.passed);
    CHECK(run(&t, &now_us, 1, 0) == 1 && t.passed);
    CHECK(run(&t, &now_us, 1, PROCESSOR_TEST_DELAY_US) == 1 && !t.passed);
    CHECK(run(&t, &now_us, 6, 0) == 3 && t.passed);
    CHECK(processor_test_next(&t, 0, now_us + 2 * SECOND) == 0 && !t.passed);
}

static const struct test_case cases[] = {
    {"the work follows the leader's, and nobody passes beside a busy leader",
     work_follows_the_leader},
    {"a steady result is seldom checked, a new one soon, and an old one expires",
     steady_results_are_seldom_checked},
};
CASES_MAIN(cases)
