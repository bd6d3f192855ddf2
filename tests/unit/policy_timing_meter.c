/* The figures of a member, and the states of a link. */
#include "lib/policy/timing_meter.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)

static struct link_meter meter;
static uint64_t now_us;

struct path {
    uint64_t large_us, small_us; /* 0: such a probe is lost */
    bool crowded, full;
};

/* Returns the number of probes. */
static unsigned probe_for(struct path path, uint64_t time_us)
{
    unsigned probes = 0;
    for (const uint64_t until_us = now_us + time_us; meter.due_us < until_us; probes++) {
        const uint64_t took_us = meter.probes_small ? path.small_us : path.large_us;
        const struct probe_result r = {.outcome = took_us > 0 ? PROBE_ANSWERED : PROBE_SILENT,
                                       .took_us = took_us > 0 ? took_us : 2 * SECOND,
                                       .on_link_us = took_us,
                                       .crowded = path.crowded,
                                       .full = path.full};
        now_us = meter.due_us + r.took_us;
        link_meter_note(&meter, &r, now_us);
    }
    return probes;
}

static const struct path quick = {.large_us = MS, .small_us = MS};

static void begin(void)
{
    meter = (struct link_meter){0};
    now_us = 0;
    probe_for(quick, SECOND);
    CHECK(meter.state == LINK_WORKS && link_meter_round_trip_us(&meter) == MS);
}

static void median_ignores_a_few_samples(void)
{
    struct median_meter m = {0};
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
    probe_for((struct path){0}, 5 * SECOND);
    CHECK_EQ(meter.state, LINK_DOWN);
    probe_for(quick, MS);
    CHECK(meter.state == LINK_WORKS && link_meter_round_trip_us(&meter) == 0);
    probe_for((struct path){.large_us = SECOND, .crowded = true}, 6 * SECOND);
    CHECK(link_meter_round_trip_us(&meter) > 0 && link_meter_round_trip_us(&meter) < 50 * MS);
}

static void one_lost_probe_means_nothing(void)
{
    begin();
    for (int i = 0; i < 5; i++) {
        link_meter_note(
            &meter, &(struct probe_result){.outcome = PROBE_SILENT, .took_us = 2 * SECOND}, now_us);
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
    CHECK(probe_for((struct path){.large_us = 200 * MS}, 60 * SECOND) <= 15);
}

static void own_data_does_not_count_against_a_link(void)
{
    begin();
    probe_for((struct path){.large_us = SECOND, .crowded = true}, 60 * SECOND);
    probe_for((struct path){.full = true}, 60 * SECOND);
    CHECK(meter.state == LINK_WORKS && link_meter_round_trip_us(&meter) == MS);
}

static void refusals_are_not_repeated_at_once(void)
{
    begin();
    link_meter_note(&meter, &(struct probe_result){.outcome = PROBE_REFUSED, .full = true}, now_us);
    CHECK(meter.state == LINK_DOWN && meter.due_us >= now_us + SECOND);
}

static const struct test_case cases[] = {
    {"a few odd samples do not move the median", median_ignores_a_few_samples},
    {"a link that drops large messages is told from one that is down", faults_are_told_apart},
    {"one lost probe does not break a link", one_lost_probe_means_nothing},
    {"a longer round trip shows within seconds, and is then probed less often",
     longer_round_trip_shows_within_seconds},
    {"a member's own data does not count against a link", own_data_does_not_count_against_a_link},
    {"a refused probe breaks the link, and is repeated after a pause",
     refusals_are_not_repeated_at_once},
};
CASES_MAIN(cases)
