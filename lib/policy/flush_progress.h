/* Tells a flush that is long because of its size or its own pauses from one that waits for the disk. */
#ifndef RAFTKV_POLICY_FLUSH_PROGRESS_H
#define RAFTKV_POLICY_FLUSH_PROGRESS_H

#include <stdint.h>

struct flush_sample {
    uint64_t elapsed_us, cpu_us; /* the length of the sample, and the flusher's CPU time in it */
    bool bulk;                   /* the flush has a bulk delete */
    bool throttled;
};

/* Returns whether the flush would be no faster on another member, so that it must not count as hung. */
bool flush_is_busy(const struct flush_sample *s);

#endif
