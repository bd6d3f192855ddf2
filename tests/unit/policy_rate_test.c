/* Rate tests against a model of a link with a shaper. */
#include <sys/param.h>

#include "lib/policy/rate_test.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)

struct link {
    uint64_t rate, burst;
    unsigned loses_each; /* nth piece, or 0 */
};

static struct rate_test test;
static uint64_t now_us, sent;

/* Returns the result after a suspicion of that length. */
static uint64_t run(struct link l, uint64_t leader_rate, uint64_t time_us)
{
    uint64_t credit = l.burst;
    unsigned pieces = 0;
    sent = 0;
    for (const uint64_t until_us = now_us + time_us; now_us < until_us;) {
        const uint64_t bytes = rate_test_next(&test, leader_rate, now_us);
        if (bytes == 0) {
            now_us += SECOND / 2;
            credit = MIN(l.burst, credit + l.rate / 2);
            continue;
        }
        const uint64_t free_bytes = MIN(credit, bytes);
        const bool is_lost = l.loses_each > 0 && ++pieces % l.loses_each == 0;
        const uint64_t took_us = (bytes - free_bytes) * SECOND / l.rate + (is_lost ? 200 * MS : 0);
        CHECK(bytes <= RATE_TEST_PIECE_MAX);
        credit -= free_bytes;
        sent += bytes;
        now_us += took_us;
        rate_test_note(&test, bytes, took_us, now_us);
    }
    return rate_test_passed(&test, now_us);
}

static void begin(void)
{
    test = (struct rate_test){};
    now_us = 1000 * SECOND;
}

static const uint64_t rates[] = {20000, 300000, 5000000, 120000000};

static void wider_link_passes(void)
{
    for (size_t i = 0; i < sizeof(rates) / sizeof(rates[0]); i++) {
        case_row("rate %zu", i);
        begin();
        CHECK_EQ(run((struct link){.rate = 5 * rates[i]}, rates[i], 50 * SECOND), rates[i]);
        CHECK(sent <= MAX(3 * rates[i], 300000));
        CHECK_EQ(run((struct link){.rate = 5 * rates[i]}, 0, 30 * SECOND), 0);
        CHECK_EQ(sent, 0);
    }
}

static void equal_link_fails_cheaply(void)
{
    for (size_t i = 0; i < sizeof(rates) / sizeof(rates[0]); i++) {
        const struct link l = {.rate = rates[i], .burst = 64 << 10};
        case_row("rate %zu", i);
        begin();
        CHECK_EQ(run(l, rates[i], 60 * SECOND), 0);
        CHECK_EQ(run(l, rates[i], 600 * SECOND), 0);
        CHECK(sent > 0 && sent <= 11 * (l.burst + rates[i] / 2));
    }
}

static void lossy_link_fails(void)
{
    begin();
    CHECK_EQ(run((struct link){.rate = 100000000, .loses_each = 10}, 5000, 60 * SECOND), 0);
}

static void higher_rate_is_tested_again(void)
{
    begin();
    CHECK_EQ(run((struct link){.rate = 200000}, 20000, 5 * SECOND), 20000);
    CHECK_EQ(run((struct link){.rate = 200000}, 200000, 5 * SECOND), 0);
}

static const struct test_case cases[] = {
    {"a far wider link passes once, and the result expires", wider_link_passes},
    {"an equal link fails in spite of its shaper's burst, at little cost",
     equal_link_fails_cheaply},
    {"a link that loses packets fails", lossy_link_fails},
    {"a higher rate of the leader is tested again", higher_rate_is_tested_again},
};
CASES_MAIN(cases)
