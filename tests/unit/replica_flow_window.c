/* The window against a model of a link: a queue that is served at a rate, and a round trip behind it. */
#include "lib/replica/flow_window.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)
enum { FLIGHTS = 1 << 16 };

static const struct flow_rules rules = {FLOW_WINDOW_MIN_BYTES, 256 << 10, 100 * MS, 0};

struct link {
    uint64_t rate, round_trip_us, flight_bytes;
};

static struct model {
    struct flow_window window;
    struct flow_flight flights[FLIGHTS];
    uint64_t ends_us[FLIGHTS];
    uint64_t begun, ended, now_us, busy_us;
    uint64_t bytes, longest_us; /* of the last run */
} m;

static void begin(struct link l, uint64_t bytes)
{
    REQUIRE(m.begun - m.ended < FLIGHTS);
    m.busy_us = (m.busy_us > m.now_us ? m.busy_us : m.now_us) + bytes * SECOND / l.rate;
    m.ends_us[m.begun % FLIGHTS] = m.busy_us + l.round_trip_us;
    m.flights[m.begun++ % FLIGHTS] = flow_window_begin(&m.window, rules, bytes, m.now_us);
}

static void end(void)
{
    const struct flow_flight *f = &m.flights[m.ended % FLIGHTS];
    const uint64_t at_us = m.ends_us[m.ended++ % FLIGHTS];
    m.now_us = at_us > m.now_us ? at_us : m.now_us;
    flow_window_end(&m.window, rules, f, true, m.now_us);
    m.bytes += f->bytes;
    m.longest_us = m.now_us - f->began_us > m.longest_us ? m.now_us - f->began_us : m.longest_us;
}

/* The sender always has more. Returns the percentage of the link that it has used. */
static uint64_t run(struct link l, uint64_t seconds)
{
    const uint64_t from_us = m.now_us;
    m.bytes = m.longest_us = 0;
    while (m.now_us < from_us + seconds * SECOND) {
        while (flow_window_is_open(&m.window, rules, m.now_us))
            begin(l, l.flight_bytes);
        end();
    }
    const uint64_t capacity = l.rate * (m.now_us - from_us) / SECOND;
    return capacity > 0 ? 100 * m.bytes / capacity : 0;
}

/* A leader's first entry is small. */
static void start(struct link l)
{
    m.window = (struct flow_window){};
    m.ended = m.begun;
    m.busy_us = 0;
    begin(l, 100);
    end();
}

/* A drained window is refilled at once, and the end of that burst waits for one more round trip. */
static void check_follows(struct link l)
{
    const uint64_t least = l.flight_bytes > rules.min_bytes ? l.flight_bytes : rules.min_bytes;
    run(l, 40);
    CHECK(run(l, 20) >= 85);
    CHECK(m.longest_us <= 3 * l.round_trip_us + 2 * rules.delay_us + 3 * least * SECOND / l.rate);
}

static const struct link links[] = {
    {20000, 20 * MS, 1000},       {20000, 20 * MS, 100000},   {500000, 20 * MS, 1000000},
    {2000000, 2 * MS, 250000},    {10000000, 300 * MS, 8000}, {10000000, 100 * MS, 1000000},
    {100000000, 1 * MS, 1000000},
};

static void fills_the_link_without_a_queue(void)
{
    for (size_t i = 0; i < sizeof(links) / sizeof(links[0]); i++) {
        case_row("%zu", i);
        start(links[i]);
        check_follows(links[i]);
    }
    case_row_done();
}

static void follows_changes(void)
{
    static const struct link steps[] = {{2000000, 2 * MS, 4000},
                                        {200000, 2 * MS, 4000},
                                        {2000000, 2 * MS, 4000},
                                        {2000000, 400 * MS, 4000},
                                        {2000000, 2 * MS, 4000}};
    start(steps[0]);
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        case_row("%zu", i);
        check_follows(steps[i]);
    }
    case_row_done();
}

static void recovers_from_a_pause(void)
{
    const struct link l = {50000000, 2 * MS, 4000};
    start(l);
    m.busy_us = m.now_us + 3 * SECOND;
    begin(l, 200000);
    end();
    CHECK_EQ(flow_window_size(&m.window, rules, m.now_us), rules.min_bytes);
    CHECK(run(l, 1) >= 95);
}

static void one_pause_is_no_round_trip(void)
{
    const struct link l = links[3];
    start(l);
    m.busy_us = m.now_us + 3 * SECOND;
    begin(l, 100);
    begin(l, 100);
    end();
    end();
    run(l, 5);
    CHECK(m.longest_us < 500 * MS);
}

static void large_window_is_earned_again(void)
{
    const struct link l = links[6];
    start(l);
    run(l, 1);
    CHECK(flow_window_size(&m.window, rules, m.now_us) > 5000000);
    CHECK_EQ(flow_window_size(&m.window, rules, m.now_us + 6 * SECOND), 32 * rules.min_bytes);
}

/* Three large flights share a link of 1 MB/s. A small one begins just before they end, or just after the first has. */
static void flights_that_end_together(void)
{
    for (unsigned ended = 0; ended < 2; ended++) {
        struct flow_window w = {};
        struct flow_flight f[4];
        for (unsigned i = 0; i < 3; i++)
            f[i] = flow_window_begin(&w, rules, 100000, SECOND);
        if (ended)
            flow_window_end(&w, rules, &f[0], true, SECOND + 298 * MS);
        f[3] = flow_window_begin(&w, rules, 100, SECOND + 299 * MS);
        for (unsigned i = ended; i < 4; i++)
            flow_window_end(&w, rules, &f[i], true, SECOND + 300 * MS);
        CHECK(flow_window_size(&w, rules, SECOND) < 110000);
    }
}

static void one_quick_flight_proves_little(void)
{
    struct flow_window w = {};
    const struct flow_flight f = flow_window_begin(&w, rules, 100000, SECOND);
    flow_window_end(&w, rules, &f, true, SECOND + MS);
    CHECK_EQ(flow_window_size(&w, rules, SECOND), 400000);
}

static void failure_delivers_nothing(void)
{
    struct flow_window w = {};
    const struct flow_flight refused = flow_window_begin(&w, rules, 1000000, SECOND);
    CHECK(!flow_window_is_open(&w, rules, SECOND));
    flow_window_end(&w, rules, &refused, false, SECOND + MS);
    CHECK(w.in_flight == 0 && flow_window_size(&w, rules, SECOND) == 32 * rules.min_bytes);
    const struct flow_flight lost = flow_window_begin(&w, rules, 1000000, SECOND);
    flow_window_end(&w, rules, &lost, false, 3 * SECOND);
    CHECK_EQ(flow_window_size(&w, rules, 3 * SECOND), rules.min_bytes);
}

/* Flights on several connections share the link, so even the first of a batch ends only with the last. */
static void own_queue_is_no_round_trip(void)
{
    const struct flow_rules narrow = {FLOW_WINDOW_MIN_BYTES, 32 << 10, 250 * MS, 0};
    const uint64_t rate = 15000, bytes = 2500;
    struct flow_window w = {};
    uint64_t now_us = SECOND, count = 0;
    for (int batch = 0; batch < 30; batch++) {
        for (count = 0; flow_window_is_open(&w, narrow, now_us); count++)
            m.flights[count] = flow_window_begin(&w, narrow, bytes, now_us);
        now_us += count * bytes * SECOND / rate;
        for (uint64_t i = 0; i < count; i++)
            flow_window_end(&w, narrow, &m.flights[i], true, now_us);
        CHECK(batch == 0 || count * bytes <= 2 * rate);
    }
    CHECK_EQ(flow_window_expected_us(&w, count * bytes), count * bytes * SECOND / rate);
    CHECK(flow_window_expected_us(&w, bytes) <= 2 * bytes * SECOND / rate);
}

static const struct test_case cases[] = {
    {"the window fills a link without building a queue", fills_the_link_without_a_queue},
    {"it follows changes of the rate and the round trip", follows_changes},
    {"it recovers at once from a pause", recovers_from_a_pause},
    {"one pause is not taken for the round trip", one_pause_is_no_round_trip},
    {"a large window must be earned again after some seconds", large_window_is_earned_again},
    {"flights that end together do not feign a fast link", flights_that_end_together},
    {"one quick flight does not open the window wide", one_quick_flight_proves_little},
    {"the window does not take its own queue for the round trip", own_queue_is_no_round_trip},
    {"a failed flight delivers nothing", failure_delivers_nothing},
};
CASES_MAIN(cases)
