/* Whether a follower has the processor time for its leader's load; see processor_test.h. */
#include "lib/policy/processor_test.h"

#include <sys/param.h>

enum {
    SECOND_US = 1000000,
    SPAN_US = 400000,
    WORK_MIN_US = 10000, /* a kernel enforces a quota only at its ticks */
    WORK_MAX_US = 100000,
    PAUSE_MIN_US = 1000000,
    PAUSE_MAX_US = 64000000,
};

uint64_t processor_test_next(struct processor_test *t, uint64_t leader_rate, uint64_t now_us)
{
    const uint64_t work_us = leader_rate * SPAN_US / SECOND_US;
    if (work_us <= WORK_MAX_US && now_us < t->ended_us + t->pause_us)
        return 0;
    if (leader_rate > 0 && work_us <= WORK_MAX_US)
        return MAX(work_us, WORK_MIN_US);
    *t = (struct processor_test){};
    return 0;
}

/* A result that has changed is checked again soon, so a single one moves no leader. */
void processor_test_note(struct processor_test *t, uint64_t delay_us, uint64_t now_us)
{
    const bool passed = delay_us < PROCESSOR_TEST_DELAY_US;
    const uint64_t pause_us = passed == t->passed ? MIN(2 * t->pause_us, PAUSE_MAX_US) : 0;
    *t = (struct processor_test){passed, now_us, MAX(pause_us, PAUSE_MIN_US)};
}
