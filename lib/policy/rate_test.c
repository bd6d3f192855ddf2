/* The test of a link's rate; see rate_test.h. */
#include "lib/policy/rate_test.h"

#include <sys/param.h>

enum {
    RATE_FACTOR = 4,
    RATE_MIN = 16000, /* at this rate, a lost packet still makes a piece late */
    LATE_MAX_US = 50000,
    PIECE_MIN = 4 << 10,
    TOTAL_MIN = 256 << 10,
    TOTAL_SECONDS = 2, /* of the leader's data */
    PAUSE_US = 2000000,
    PAUSE_GROWTH = 4, /* after each failure */
    PAUSE_MAX_US = 60000000,
    RESULT_LIFE_US = PAUSE_MAX_US + 10000000,
};

uint64_t rate_test_passed(const struct rate_test *t, uint64_t now_us)
{
    return now_us < t->ended_us + RESULT_LIFE_US ? t->passed_rate : 0;
}

static bool is_due(const struct rate_test *t, uint64_t leader_rate, uint64_t now_us)
{
    const bool holds = leader_rate <= t->passed_rate * 3 / 2 && now_us < t->ended_us + PAUSE_MAX_US;
    return leader_rate > 0 && !holds && now_us >= t->ended_us + t->pause_us;
}

/* The first piece only opens the connection. The others grow slowly, so that the one that fails is not much too large. */
uint64_t rate_test_next(struct rate_test *t, uint64_t leader_rate, uint64_t now_us)
{
    if (t->rate == 0 && is_due(t, leader_rate, now_us)) {
        t->rate = MAX(leader_rate, RATE_MIN);
        t->sent = t->late_us = 0;
        t->pause_us = now_us > t->ended_us + 2 * (uint64_t)PAUSE_MAX_US ? 0 : t->pause_us;
    }
    if (t->rate == 0)
        return 0;
    return t->sent == 0 ? 1 : MIN(MAX(MIN(t->sent, t->rate) / 2, PIECE_MIN), RATE_TEST_PIECE_MAX);
}

static void end(struct rate_test *t, bool passed, uint64_t now_us)
{
    t->pause_us = passed ? PAUSE_US : MIN(MAX(PAUSE_GROWTH * t->pause_us, PAUSE_US), PAUSE_MAX_US);
    t->passed_rate = passed ? t->rate : 0;
    t->ended_us = now_us;
    t->rate = 0;
}

void rate_test_note(struct rate_test *t, uint64_t bytes, uint64_t beyond_us, uint64_t now_us)
{
    const uint64_t allowed_us = bytes * 1000000 / (RATE_FACTOR * t->rate);
    if (t->sent > 0 && beyond_us != UINT64_MAX)
        t->late_us = MAX(t->late_us + beyond_us, allowed_us) - allowed_us;
    t->sent += bytes;
    if (beyond_us == UINT64_MAX || t->late_us > LATE_MAX_US)
        end(t, false, now_us);
    else if (t->sent >= MAX(TOTAL_SECONDS * t->rate, TOTAL_MIN))
        end(t, true, now_us);
}
