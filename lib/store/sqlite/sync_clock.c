#include "lib/store/sqlite/sync_clock.h"

#include "lib/base/clock.h"

static thread_local atomic_uint_least64_t *attached;

void sync_clock_attach(atomic_uint_least64_t *synced_us)
{
    attached = synced_us;
}

void sync_clock_note(void)
{
    if (attached)
        atomic_store(attached, clock_now_us());
}
