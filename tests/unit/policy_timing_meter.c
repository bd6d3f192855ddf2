/* The figures of a member, and the states of a link. */
#include "lib/policy/timing_meter.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)

static struct link_meter meter;
static uint64_t now_us;

struct path {
    uint64_t large_us, small_us; /* 0: such a probe is lost */
    bool leads, full;
};

/* Returns the number of probes. */
static unsigned probe_for(struct path path, uint64_t time_us)
{
    unsigned probes = 0;
    for (const uint64_t until_us = now_us + time_us; meter.due_us < until_us; probes++) {
        const uint64_t took_us = meter.probes_small ? path.small_us : path.large_us;
        const struct link_probe_result r = {.outcome = took_us > 0 ? LINK_PROBE_ANSWERED
                                                                   : LINK_PROBE_SILENT,
                                            .took_us = took_us > 0 ? took_us : 2 * SECOND,
                                            .leads = path.leads,
                                            .full = path.full};
        now_us = meter.due_us + r.took_us;
        link_meter_note(&meter, &r, now_us);
    }
    return probes;
}

static const struct path quick = {.large_us = MS, .small_us = MS};

static void begin(void)
{
    meter = (struct link_meter){};
    now_us = 0;
    probe_for(quick, SECOND);
    CHECK(meter.state == LINK_WORKS && link_meter_round_trip_us(&meter) == MS);
}

static void median_ignores_a_few_samples(void)
{
    struct median_meter m = {};
    for (int i = 0; i < MEDIAN_SAMPLES; i++)
        median_meter_add(&m, 5);
    for (int i = 0; i < MEDIAN_SAMPLES / 2; i++)
        CHECK_EQ(median_meter_add(&m, 900), 5);
    CHECK_EQ(median_meter_add(&m, 800), 800);
}

static void faults_are_told_apart(void)
{
    begin();
    probe_for((struct path){.small_us = MS}, 7 * SECOND);
    CHECK_EQ(meter.state, LINK_DROPS_LARGE);
    probe_for((struct path){}, 5 * SECOND);
    CHECK_EQ(meter.state, LINK_DOWN);
    probe_for(quick, MS);
    CHECK(meter.state == LINK_WORKS && link_meter_round_trip_us(&meter) == 0);
}

static void one_lost_probe_means_nothing(void)
{
    begin();
    for (int i = 0; i < 5; i++) {
        link_meter_note(
            &meter,
            &(struct link_probe_result){.outcome = LINK_PROBE_SILENT, .took_us = 2 * SECOND},
            now_us);
        CHECK_EQ(meter.state, LINK_WORKS);
        probe_for(quick, MS / 2);
        CHECK_EQ(meter.state, LINK_WORKS);
        probe_for(quick, SECOND);
    }
}

static void longer_round_trip_shows_within_seconds(void)
{
    begin();
    probe_for((struct path){.large_us = 200 * MS}, 4 * SECOND);
    CHECK_EQ(link_meter_round_trip_us(&meter), 200 * MS);
    probe_for((struct path){.large_us = 200 * MS}, 5 * SECOND);
    CHECK(probe_for((struct path){.large_us = 200 * MS}, 60 * SECOND) <= 15);
}

static void own_data_does_not_break_a_link(void)
{
    begin();
    probe_for((struct path){.small_us = SECOND, .leads = true}, 60 * SECOND);
    CHECK_EQ(meter.state, LINK_WORKS);
    probe_for((struct path){.full = true}, 60 * SECOND);
    CHECK(meter.state == LINK_WORKS && link_meter_round_trip_us(&meter) == MS);
}

/* Returns the round trip while every nth probe waits for a lost packet. */
static uint64_t round_trip_with_losses(unsigned nth)
{
    begin();
    for (unsigned i = 1; i <= 3 * LINK_SAMPLES; i++)
        link_meter_note(
            &meter, &(struct link_probe_result){.took_us = i % nth == 0 ? 200 * MS : MS}, now_us);
    return link_meter_round_trip_us(&meter);
}

static void only_frequent_losses_count(void)
{
    CHECK_EQ(round_trip_with_losses(6), MS);
    CHECK_EQ(round_trip_with_losses(3), 200 * MS);
}

static void rate_rises_quickly_and_falls_slowly(void)
{
    struct rate_meter m = {};
    uint64_t rate = 0, tenth = 1;
    for (; tenth <= 50; tenth++)
        rate = rate_meter_add(&m, tenth * 1000, tenth * 100 * MS);
    CHECK(rate > 9000 && rate <= 10000);
    for (; tenth <= 100; tenth++)
        rate = rate_meter_add(&m, 50 * 1000, tenth * 100 * MS);
    CHECK(rate > 5000 && rate < 6500);
}

static void refusals_are_not_repeated_at_once(void)
{
    begin();
    link_meter_note(
        &meter, &(struct link_probe_result){.outcome = LINK_PROBE_REFUSED, .full = true}, now_us);
    CHECK(meter.state == LINK_DOWN && meter.due_us >= now_us + SECOND);
}

static const struct test_case cases[] = {
    {"a few odd samples do not move the median", median_ignores_a_few_samples},
    {"a link that drops large messages is told from one that is down", faults_are_told_apart},
    {"one lost probe does not break a link", one_lost_probe_means_nothing},
    {"a longer round trip shows within seconds, and is then probed less often",
     longer_round_trip_shows_within_seconds},
    {"a member's own data does not break a link", own_data_does_not_break_a_link},
    {"frequent losses lengthen the round trip, and rare ones do not", only_frequent_losses_count},
    {"a rate rises quickly and falls slowly", rate_rises_quickly_and_falls_slowly},
    {"a refused probe breaks the link, and is repeated after a pause",
     refusals_are_not_repeated_at_once},
};
CASES_MAIN(cases)
