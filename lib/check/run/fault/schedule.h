/*
 * The fault schedule says which fault begins when. It is generated from a seed and is the same
 * on every machine. A fault's targets and severity are chosen from its own seed only when it
 * begins, because they may depend on which node is the leader at that moment.
 */
#ifndef RAFTKV_RUN_SCHEDULE_H
#define RAFTKV_RUN_SCHEDULE_H

#include <stdint.h>

enum {
    SCHEDULE_MAX = 4096,
    SCHEDULE_GRAY_MS = 20000,     /* a slow leader hands over after about half of this */
    SCHEDULE_GRAY_REST_MS = 8000, /* before a gray fault, so that the last one is forgotten */
};

struct schedule_entry {
    uint32_t at_ms, for_ms;
    uint32_t set; /* index of the fault set */
    uint64_t seed;
};

struct schedule {
    struct schedule_entry *entries;
    uint32_t count;
};

/* Schedules faults from `set_count` sets within `time_ms`. Faults do not overlap, and there is a
 * quiet period between them and at the end. Every set is used once before any is repeated. A
 * very short run has no faults. `gray` has a bit for each set that needs the times above. */
void schedule_draw(struct schedule *s, uint64_t seed, uint32_t time_ms, uint32_t set_count,
                   uint64_t gray);
/* Returns a time within which every set is used, whatever the seed. */
uint32_t schedule_round_ms(uint32_t set_count, uint64_t gray);
void schedule_release(struct schedule *s);

#endif
