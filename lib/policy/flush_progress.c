#include "lib/policy/flush_progress.h"

/* A flusher that waits for a slow disk runs for far less than 1/N of the time. */
enum { COMPUTING_SHARE = 10 };

bool flush_is_busy(const struct flush_sample *s)
{
    if (s->cpu_us == 0)
        return false;
    return s->bulk || s->throttled || s->cpu_us >= s->elapsed_us / COMPUTING_SHARE;
}
