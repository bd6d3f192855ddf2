/* The check of a thread, with which an interpreter runs its signal handlers while a call waits. */
#include "lib/base/clock.h"
#include "lib/public/public_internal.h"

/* The least time between two runs of a check. A call asks several times even if it never waits, and
 * a check may have to take the lock of an interpreter. */
constexpr uint64_t CHECK_INTERVAL_US = 20 * 1000;

/* The check of this thread. guard.c gives the reason for the tls_model. */
[[gnu::tls_model("initial-exec")]] static thread_local struct {
    raftkv_stop_check function;
    uint64_t due_us;
} own;

raftkv_stop_check raftkv_set_stop_check(raftkv_stop_check check)
{
    const raftkv_stop_check former = own.function;
    own.function = check;
    return former;
}

/* The calls that a check makes have no check, unless it sets one. */
bool stop_check_run(void)
{
    const raftkv_stop_check function = own.function;
    if (!function || clock_now_us() < own.due_us)
        return false;
    own.function = nullptr;
    const bool stops = function() != 0;
    own.function = function;
    own.due_us = clock_now_us() + CHECK_INTERVAL_US;
    return stops;
}
