/*
 * Clocks. All decisions use CLOCK_BOOTTIME, because it keeps running while the machine is
 * suspended, which read leases depend on. The wall clock is only for display.
 *
 * On a node with --enable-faults, injected faults can shift the wall clock and make the
 * monotonic clock run faster or slower. clock_now_us and clock_now_ns then return the skewed
 * time, which never goes backwards. All functions are thread-safe.
 */
#ifndef RAFTKV_BASE_CLOCK_H
#define RAFTKV_BASE_CLOCK_H

#include <stdint.h>

uint64_t clock_now_us(void);  /* CLOCK_BOOTTIME, microseconds */
uint64_t clock_now_ns(void);  /* CLOCK_BOOTTIME, nanoseconds */
uint64_t clock_wall_ms(void); /* CLOCK_REALTIME, milliseconds since 1970 */

enum { CLOCK_RATE_PPM_MAX = 500000 };

/* Allows the clocks to be skewed. Call it once, before other threads read a clock. Without this
 * call, the feature costs only the test of one flag in each clock reading. */
void clock_skew_enable(void);
/* Shifts the wall clock by `wall_ms`, but not to before 1970, and changes the rate of the
 * monotonic clock: from now on, one second of clock_now_us takes 1 / (1 + rate_ppm / 1,000,000)
 * real seconds. `rate_ppm` must be within plus or minus CLOCK_RATE_PPM_MAX. */
void clock_skew_set(int64_t wall_ms, int64_t rate_ppm);
/* Returns the real time that it takes clock_now_us to advance by `own_us`. */
uint64_t clock_real_us(uint64_t own_us);

#endif
