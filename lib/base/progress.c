#include "lib/base/progress.h"

#include <stdatomic.h>

static atomic_bool noted;

/* The flag is tested first, so that the threads of a running node only read its cache line. */
void progress_note(void)
{
    if (!atomic_load_explicit(&noted, memory_order_relaxed))
        atomic_store_explicit(&noted, true, memory_order_relaxed);
}

bool progress_take(void)
{
    return atomic_exchange_explicit(&noted, false, memory_order_relaxed);
}
