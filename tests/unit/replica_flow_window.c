/* The window against a model of a link: a queue that is served at a rate, and a round trip and perhaps a disk behind it. */
#include <inttypes.h>
#include <sys/param.h>

#include "lib/replica/flow_window.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)
enum { FLIGHTS = 1 << 16, ECHOES = 1024, HEARTBEAT_US = 50000, ROLL_SYNCS = 6 };

static struct flow_rules rules = {FLOW_WINDOW_MIN_BYTES, 256 << 10, 100 * MS, 0};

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

/* ---- slow disks and long distances ---- */

struct path {
    struct link link;
    uint64_t sync_us;
    uint64_t roll_bytes; /* after so many, the disk needs ROLL_SYNCS more */
    uint64_t most_bytes; /* that the sender has in flight */
};

static struct receiver {
    uint64_t sync_began_us, sync_ended_us, unrolled_bytes;
    uint64_t echoes_sent, echoes_ended, echo_ends_us[ECHOES];
    uint64_t longest_queue_us;
} far;

/* All flights that arrive during a sync share the next one. */
static void begin_stored(struct path p)
{
    begin(p.link, p.link.flight_bytes);
    const size_t at = (m.begun - 1) % FLIGHTS;
    const uint64_t arrives_us = m.ends_us[at];
    if (arrives_us > far.sync_began_us) {
        const bool rolls = p.roll_bytes > 0 && far.unrolled_bytes >= p.roll_bytes;
        far.sync_began_us = MAX(arrives_us, far.sync_ended_us + rolls * ROLL_SYNCS * p.sync_us);
        far.sync_ended_us = far.sync_began_us + p.sync_us;
        far.unrolled_bytes *= !rolls;
    }
    far.unrolled_bytes += p.link.flight_bytes;
    far.longest_queue_us = MAX(far.longest_queue_us, m.busy_us - m.now_us);
    m.ends_us[at] = far.sync_ended_us;
    m.flights[at].held_us = far.sync_ended_us - arrives_us;
}

/* Heartbeats wait in the link's queue too. */
static void exchange_echoes(struct link l)
{
    if (m.now_us >= far.echoes_sent * HEARTBEAT_US) {
        REQUIRE(far.echoes_sent - far.echoes_ended < ECHOES);
        far.echo_ends_us[far.echoes_sent++ % ECHOES] = MAX(m.busy_us, m.now_us) + l.round_trip_us;
    }
    while (far.echoes_ended < far.echoes_sent &&
           far.echo_ends_us[far.echoes_ended % ECHOES] <= m.now_us)
        flow_window_echo(&m.window, m.now_us - far.echoes_ended++ * HEARTBEAT_US);
}

/* Returns the bytes a second that are delivered. */
static uint64_t run_path(struct path p, uint64_t seconds)
{
    m.bytes = far.longest_queue_us = 0;
    for (const uint64_t until_us = m.now_us + seconds * SECOND; m.now_us < until_us;
         m.now_us += MS) {
        exchange_echoes(p.link);
        while (m.ended < m.begun && m.ends_us[m.ended % FLIGHTS] <= m.now_us)
            end();
        while (m.window.in_flight < p.most_bytes && flow_window_is_open(&m.window, rules, m.now_us))
            begin_stored(p);
    }
    return m.bytes / seconds;
}

/* The path changes when the window has measured a quick one, and no flight is small afterwards. */
static void start_path(struct path p)
{
    rules.round_trip_us = p.sync_us; /* the sender learns that from the replies */
    m.now_us = 0;
    far = (struct receiver){};
    start((struct link){p.link.rate, MS, 0});
    run_path((struct path){.link = {p.link.rate, MS, p.link.flight_bytes}}, 1);
    run_path(p, 5);
}

static void wide_link_limits_nothing(void)
{
    enum { WIDE = 1000000000, VALUE = 40000, ALL = 64 * VALUE, SEGMENT = 8 << 20 };
    static const struct path paths[] = {
        {{WIDE, MS, VALUE}, 50 * MS, SEGMENT, ALL}, {{WIDE, MS, VALUE}, 100 * MS, SEGMENT, ALL},
        {{WIDE, MS, VALUE}, 200 * MS, 0, ALL},      {{WIDE, MS, VALUE}, 600 * MS, 0, ALL},
        {{WIDE, 160 * MS, VALUE}, 2 * MS, 0, ALL},  {{WIDE, 400 * MS, VALUE}, 2 * MS, 0, ALL},
        {{WIDE, 80 * MS, VALUE}, 200 * MS, 0, ALL},
    };
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        const struct path p = paths[i];
        const uint64_t rolls_us = p.roll_bytes ? ROLL_SYNCS * p.sync_us * ALL / p.roll_bytes : 0;
        const uint64_t possible = ALL * SECOND / (p.link.round_trip_us + 2 * p.sync_us + rolls_us);
        start_path(p);
        const uint64_t rate = run_path(p, 20);
        case_row("%zu, with %" PRIu64 " of %" PRIu64 " bytes a second", i, rate, possible);
        CHECK(rate >= possible * 85 / 100);
    }
    case_row_done();
}

static void narrow_link_gets_no_longer_queue(void)
{
    static const struct path paths[] = {
        {{20000, 20 * MS, 30000}, 2 * MS, 0, UINT64_MAX},
        {{100000, 2 * MS, 10000}, 20 * MS, 0, UINT64_MAX},
        {{400000, 100 * MS, 10000}, 2 * MS, 0, UINT64_MAX},
        {{400000, 300 * MS, 20000}, 2 * MS, 0, UINT64_MAX},
        {{2000000, 2 * MS, 40000}, 20 * MS, 8 << 20, UINT64_MAX},
    };
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        const struct link l = paths[i].link;
        start_path(paths[i]);
        run_path(paths[i], 20);
        const uint64_t rate = run_path(paths[i], 60);
        case_row("%zu, with %" PRIu64 " bytes a second and a queue of %" PRIu64 " ms", i, rate,
                 far.longest_queue_us / MS);
        CHECK(rate >= l.rate * 85 / 100);
        CHECK(far.longest_queue_us <=
              2 * (l.round_trip_us + rules.delay_us + l.flight_bytes * SECOND / l.rate));
    }
    case_row_done();
}

static void pause_of_the_disk_is_no_narrow_link(void)
{
    struct flow_window w = {};
    struct flow_flight f = flow_window_begin(&w, rules, 100000, SECOND);
    f.held_us = 3 * SECOND - MS;
    flow_window_end(&w, rules, &f, true, 4 * SECOND);
    CHECK(flow_window_size(&w, rules, 4 * SECOND) >= rules.first_bytes);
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
    {"neither a slow disk nor a long distance limits a wide link", wide_link_limits_nothing},
    {"neither lengthens the queue of a narrow link", narrow_link_gets_no_longer_queue},
    {"a pause of the receiver's disk does not shrink the window",
     pause_of_the_disk_is_no_narrow_link},
};
CASES_MAIN(cases)
