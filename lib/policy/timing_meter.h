/*
 * Turns a member's samples into the figures of its row in the timings (replica/timing_table.h), and decides when and how each
 * other member is probed. This uses no clock or I/O.
 *
 * A link probe is normally large, which means above one packet. A large one that fails is followed by a small one, whose result tells
 * a link that drops large packets from one that is down.
 */
#ifndef RAFTKV_POLICY_TIMING_METER_H
#define RAFTKV_POLICY_TIMING_METER_H

#include "lib/replica/timing_table.h"

enum { MEDIAN_SAMPLES = 7, PEAK_SAMPLES = 9, LINK_SAMPLES = 12 };

/* All meters begin as zeros. */
struct median_meter {
    uint64_t samples[MEDIAN_SAMPLES];
    unsigned next;
};

/* Adds a sample, and returns the median of the latest ones. */
uint64_t median_meter_add(struct median_meter *m, uint64_t sample);

struct peak_meter {
    uint64_t samples[PEAK_SAMPLES];
    unsigned next;
};

/* Adds a sample, and returns the highest of the latest ones. */
uint64_t peak_meter_add(struct peak_meter *m, uint64_t sample);

struct rate_meter {
    uint64_t bytes, at_us;
    uint64_t average, rate;
};

/* Takes a running count of bytes, and returns a rate that rises within seconds. It falls more slowly, because bytes that were
 * counted may still wait in the kernel. */
uint64_t rate_meter_add(struct rate_meter *m, uint64_t bytes, uint64_t now_us);

struct link_meter {
    enum link_state state;
    bool probes_small; /* the next link probe */
    uint64_t due_us;
    bool excused; /* the last link probe has not counted, because the link was full */
    unsigned large_failures;
    uint64_t samples_us[LINK_SAMPLES];
    unsigned next;
};

enum link_probe_outcome { LINK_PROBE_ANSWERED, LINK_PROBE_REFUSED, LINK_PROBE_SILENT };

struct link_probe_result {
    enum link_probe_outcome outcome;
    uint64_t took_us;
    bool leads; /* this member's own data may then have delayed it */
    bool
        full; /* data is known to cross the link, so the link probe may even have timed out behind it */
};

void link_meter_note(struct link_meter *m, const struct link_probe_result *r, uint64_t now_us);
/* Returns the third longest of the latest round trips, which ignores a pause but shows frequent losses. It is 0 if there are too
 * few since the link was last down. */
uint64_t link_meter_round_trip_us(const struct link_meter *m);
uint64_t link_meter_shortest_us(const struct link_meter *m); /* 0 if there is none */

#endif
