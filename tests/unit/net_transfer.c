/* The deadline of a transfer, and the size of its pieces. */
#include "lib/net/transfer.h"
#include "tests/support/cases.h"

#define MS     UINT64_C(1000)
#define SECOND (1000 * MS)
#define START  (100 * SECOND)
enum { PIECE_MAX = 1 << 20 };

/* Examines a transfer at each of its deadlines, as the HTTP client does. It moves at `rate` bytes a second for `moves_us`.
 * Returns the time after its start at which it fails. */
static uint64_t fails_after_us(uint64_t rate, uint64_t moves_us, uint64_t round_trip_us)
{
    struct transfer_meter t = transfer_begin(TRANSFER_SILENCE_MS, START);
    for (uint64_t now_us = 0; now_us < t.deadline_us;) {
        now_us = t.deadline_us;
        const uint64_t moved_us = now_us - START < moves_us ? now_us - START : moves_us;
        const struct transfer_sample sample = {.bytes = 1 + rate * moved_us / SECOND,
                                               .idle_us = now_us - START - moved_us,
                                               .round_trip_us = round_trip_us};
        transfer_note(&t, &sample, now_us);
    }
    return t.deadline_us - START;
}

static void only_silence_fails(void)
{
    static const struct {
        uint64_t rate, moves_ms, round_trip_ms, from_ms, to_ms;
    } table[] = {
        {0, 0, 0, 2000, 2000},
        {100000000, 10, 0, 2000, 2020},          /* a megabyte for a peer that hangs */
        {20000, 1000, 300, 4700, 4700},          /* four round trips more */
        {20000, 600000, 0, 622000, 622000},      /* a long transfer may pause longer, */
        {20000, 600000, 100000, 622000, 622000}, /* but within a limit */
        {1100, 600000, 0, 600000, 622000},
        {500, 600000, 0, 2000, 10000}, /* a trickle */
        {1, 600000, 0, 2000, 2100},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        const uint64_t ms =
            fails_after_us(table[i].rate, table[i].moves_ms * MS, table[i].round_trip_ms * MS) / MS;
        case_row("%zu, which fails after %llu ms", i, (unsigned long long)ms);
        CHECK(ms >= table[i].from_ms && ms <= table[i].to_ms);
    }
    case_row_done();
}

static void reused_connection_earns_nothing(void)
{
    struct transfer_meter t = transfer_begin(TRANSFER_SILENCE_MS, START);
    const struct transfer_sample earlier = {.bytes = 1 << 30, .idle_us = 3 * SECOND};
    CHECK(!transfer_note(&t, &earlier, START + 2 * SECOND));
    CHECK_EQ(t.deadline_us, START + 2 * SECOND);
    CHECK_EQ(transfer_sample_of(-1).bytes, 0);
}

static void new_connection_counts_from_zero(void)
{
    struct transfer_meter t = transfer_begin(TRANSFER_SILENCE_MS, START);
    CHECK(transfer_note(&t, &(struct transfer_sample){.bytes = 1 << 30}, START));
    CHECK(transfer_note(&t, &(struct transfer_sample){.bytes = 500}, START + SECOND));
    CHECK_EQ(t.deadline_us, START + 2500 * MS);
}

static void pieces_take_about_a_second(void)
{
    static const uint64_t rates[] = {20000, 50000, 200000, 1000000, 1000000000};
    for (size_t i = 0; i < sizeof(rates) / sizeof(rates[0]); i++) {
        size_t bytes = transfer_piece_bytes(0, 0, PIECE_MAX);
        case_row("%llu bytes a second", (unsigned long long)rates[i]);
        CHECK_EQ(bytes, TRANSFER_FIRST_PIECE_BYTES);
        for (int piece = 1; piece < 10; piece++) {
            const uint64_t took_us = bytes * SECOND / rates[i];
            CHECK(took_us < 2 * SECOND && bytes % TRANSFER_FIRST_PIECE_BYTES == 0);
            CHECK(piece < 3 || bytes == PIECE_MAX || took_us > SECOND);
            bytes = transfer_piece_bytes(bytes, took_us, PIECE_MAX);
        }
    }
    case_row_done();
    CHECK_EQ(transfer_piece_bytes(PIECE_MAX, 60 * SECOND, PIECE_MAX), TRANSFER_FIRST_PIECE_BYTES);
    CHECK_EQ(transfer_piece_bytes(0, 0, 4096), 4096);
}

static const struct test_case cases[] = {
    {"a transfer fails only when it is silent or trickles", only_silence_fails},
    {"the bytes of an earlier call earn no time", reused_connection_earns_nothing},
    {"the bytes of a new connection count from zero", new_connection_counts_from_zero},
    {"pieces take about a second on any link", pieces_take_about_a_second},
};
CASES_MAIN(cases)
