/*
 * The memory budget of the process (--memory-limit).
 *
 * Memory is measured instead of accounted for, so every allocation counts until it is freed,
 * including those of libraries. Whatever is about to take memory for a client asks budget_allows
 * first, and refuses or delays the work otherwise. Any thread may ask.
 */
#ifndef RAFTKV_BASE_BUDGET_H
#define RAFTKV_BASE_BUDGET_H

#include <stddef.h>
#include <stdint.h>

/* Each value is the percentage of the limit up to which such work is accepted, so each kind of work
 * leaves a reserve for those after it. Raft never asks. */
enum budget_level {
    BUDGET_STRANGER = 50,   /* connections without an identity, beyond their share */
    BUDGET_LARGE = 65,      /* a request or response of BUDGET_LARGE_BYTES or more */
    BUDGET_CONNECTION = 72, /* a further connection */
    BUDGET_ORDINARY = 80,
    BUDGET_VITAL = 95, /* a health check, or the renewal of a lease */
};

enum {
    BUDGET_SMALL_BYTES = 1024, /* a shorter message costs less than the call that it belongs to */
    BUDGET_LARGE_BYTES = 64 << 10,
    BUDGET_MIN_BYTES = 256 << 20,
    BUDGET_FULL_BYTES = 1280 << 20, /* under a lower limit, buffers and caches shrink */
};

/* Call it before threads are started. Until then, and with 0, there is no limit. */
void budget_set(uint64_t limit);
uint64_t budget_limit(void);
/* Returns the size that a buffer or cache has under this limit, given its full size. */
uint64_t budget_scaled(uint64_t full_bytes);

/* Returns whether `more` bytes can be allocated within the level. Far below it, this makes no system
 * call. */
bool budget_allows(enum budget_level level, uint64_t more);
/* Does the same for a request or response of `size` bytes. A small one is always allowed. */
bool budget_allows_message(uint64_t size, uint64_t more);
uint64_t budget_used(void);

#endif
