/*
 * A rate test shows whether a link between two followers would carry the data of their leader with ease. It runs only while that
 * leader is a suspect (replica/timing_table.h). This uses no clock or I/O.
 *
 * The test sends pieces, one after the other, and fails as soon as they fall behind four times the leader's rate. It therefore
 * costs a narrow link very little. To pass, it must send more than a shaper lets through as a burst.
 */
#ifndef RAFTKV_POLICY_RATE_TEST_H
#define RAFTKV_POLICY_RATE_TEST_H

#include <stdint.h>

enum { RATE_TEST_PIECE_MAX = 1 << 20 };

/* It begins as zeros. */
struct rate_test {
    uint64_t rate; /* the leader's rate in the present test; 0 if none runs */
    uint64_t sent, late_us;
    uint64_t ended_us, pause_us; /* the next test begins no earlier than their sum */
    uint64_t passed_rate;
};

/* Returns the size of the piece to send now, or 0. `leader_rate` is 0 unless the leader is a suspect. */
uint64_t rate_test_next(struct rate_test *t, uint64_t leader_rate, uint64_t now_us);
/* Reports the end of that piece. `beyond_us` is its time beyond the link's round trip, or UINT64_MAX if it has failed. */
void rate_test_note(struct rate_test *t, uint64_t bytes, uint64_t beyond_us, uint64_t now_us);
/* Returns the leader's rate in the latest test if that was recent and has passed, and otherwise 0. */
uint64_t rate_test_passed(const struct rate_test *t, uint64_t now_us);

#endif
