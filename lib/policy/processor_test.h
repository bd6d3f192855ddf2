/*
 * A processor test shows whether a follower would get far more processor time than its leader uses. It runs only while the pauses
 * of that leader are a reason to replace it (replica/timing_table.h). This uses no clock or I/O.
 *
 * The follower computes, in one stretch, for as long as the leader does in four periods of a CPU quota. Under the same quota, it is
 * held up for about three of them, and fails. A leader that gets more than a quarter of a processor is busy and not starved, so no
 * follower passes beside it.
 */
#ifndef RAFTKV_POLICY_PROCESSOR_TEST_H
#define RAFTKV_POLICY_PROCESSOR_TEST_H

#include <stdint.h>

/* A test that is held up for so long has failed. That exceeds one period of a quota. */
enum { PROCESSOR_TEST_DELAY_US = 120000 };

/* The result of a follower's last test. Initialize it with zeros. */
struct processor_test {
    bool passed;
    uint64_t ended_us, pause_us; /* the result holds until their sum */
};

/* Returns for how long to compute now, or 0. `leader_rate` is in microseconds a second, and is 0 unless a test is wanted. */
uint64_t processor_test_next(struct processor_test *t, uint64_t leader_rate, uint64_t now_us);
/* Reports for how long that computation was held up. */
void processor_test_note(struct processor_test *t, uint64_t delay_us, uint64_t now_us);

#endif
