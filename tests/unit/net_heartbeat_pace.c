/* How many heartbeats a link gets, and the delay that they announce. */
#include "lib/net/heartbeat_pace.h"
#include "tests/support/cases.h"

#define MS       UINT64_C(1000)
#define INTERVAL (50 * MS)
#define ELECTION (500 * MS)

static struct heartbeat_pace pace;
static uint64_t now_us;

/* Returns the heartbeats of the last of these seconds. */
static unsigned run(unsigned seconds, uint64_t took_ms, uint64_t round_trip_ms)
{
    unsigned sent = 0;
    for (unsigned i = 0; i < 20 * seconds; i++, now_us += INTERVAL) {
        sent = i % 20 == 0 ? 0 : sent;
        if (!heartbeat_pace_admits(&pace, 0, ELECTION, now_us))
            continue;
        const bool late = heartbeat_pace_is_late(took_ms * MS, ELECTION);
        heartbeat_pace_note_reply(&pace, took_ms * MS, late ? round_trip_ms * MS : 0, ELECTION,
                                  now_us);
        sent++;
    }
    return sent;
}

static void begin(void)
{
    pace = (struct heartbeat_pace){};
    CHECK_EQ(run(1, 1, 1), 20);
}

static void only_a_queue_counts(void)
{
    static const struct {
        uint64_t took_ms, round_trip_ms, sent, delay_ms;
    } table[] = {
        {400, 1, 20, 0}, /* the peer has paused */
        {1, 400, 20, 0}, /* the kernel remembers an earlier queue */
        {90, 90, 20, 0}, {110, 110, 5, 0}, {200, 200, 5, 800}, {1000, 1000, 5, 2000},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        case_row("%zu", i);
        begin();
        CHECK_EQ(run(2, table[i].took_ms, table[i].round_trip_ms), table[i].sent);
        CHECK_EQ(pace.delay_us, table[i].delay_ms * MS);
    }
    case_row_done();
}

static void effects_end(void)
{
    begin();
    CHECK_EQ(run(32, 200, 200), 20); /* the link has become longer */
    run(4, 1, 1);
    CHECK_EQ(pace.delay_us, 800 * MS);
    run(2, 1, 1);
    CHECK_EQ(pace.delay_us, 0);
}

static void slow_transfer_narrows(void)
{
    begin();
    heartbeat_pace_note_transfer(&pace, 1000000, 1000 * MS, now_us);
    heartbeat_pace_note_transfer(&pace, 3000, 150 * MS, now_us);
    CHECK_EQ(run(1, 1, 1), 20);
    heartbeat_pace_note_transfer(&pace, 100000, 1000 * MS, now_us);
    CHECK(!heartbeat_pace_admits(&pace, 4, ELECTION, now_us + ELECTION));
    CHECK_EQ(run(2, 1, 1), 5);
    CHECK_EQ(run(1, 1, 1), 20);
}

static void silence_thins(void)
{
    begin();
    heartbeat_pace_note_timeout(&pace, 2000 * MS, now_us); /* later ones have been answered */
    CHECK(heartbeat_pace_admits(&pace, 15, ELECTION, now_us));
    now_us += 2000 * MS;
    heartbeat_pace_note_timeout(&pace, 2000 * MS, now_us);
    CHECK(heartbeat_pace_admits(&pace, 15, ELECTION, now_us));
    CHECK(!heartbeat_pace_admits(&pace, 1, ELECTION, now_us + 499 * MS));
    now_us += 500 * MS;
    CHECK(heartbeat_pace_admits(&pace, 15, ELECTION, now_us));
    heartbeat_pace_note_reply(&pace, MS, 0, ELECTION, now_us + MS);
    CHECK(heartbeat_pace_admits(&pace, 15, ELECTION, now_us + INTERVAL));
}

static const struct test_case cases[] = {
    {"only a queue on the link thins heartbeats or delays elections", only_a_queue_counts},
    {"both effects end by themselves", effects_end},
    {"a slow transfer thins heartbeats for a while", slow_transfer_narrows},
    {"a silent peer gets few heartbeats, until it answers one", silence_thins},
};
CASES_MAIN(cases)
