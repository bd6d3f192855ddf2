/*
 * Turns a member's samples into the figures of its row in the timings (replica/timing_table.h), and decides when and how each
 * other member is probed. This uses no clock or I/O.
 *
 * A probe is normally large, which means above one packet. A large one that fails is followed by a small one, whose result tells
 * a link that drops large packets from one that is down.
 */
#ifndef RAFTKV_POLICY_TIMING_METER_H
#define RAFTKV_POLICY_TIMING_METER_H

#include "lib/replica/timing_table.h"

enum { MEDIAN_SAMPLES = 7, PEAK_SAMPLES = 6, LINK_SAMPLES = 3 };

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

/* Why the last probe has not counted against its link; see struct probe_result. */
enum probe_excuse { EXCUSE_NONE, EXCUSE_CROWDED, EXCUSE_FULL };

struct link_meter {
    enum link_state state;
    bool probes_small; /* the next probe */
    uint64_t due_us;
    enum probe_excuse excuse;
    unsigned large_failures;
    uint64_t samples_us[LINK_SAMPLES];
    unsigned next;
};

enum probe_outcome { PROBE_ANSWERED, PROBE_REFUSED, PROBE_SILENT };

struct probe_result {
    enum probe_outcome outcome;
    uint64_t took_us;
    uint64_t on_link_us; /* the same, unless it is known to have waited behind other data */
    bool crowded;        /* this member's own data may have delayed it */
    bool full; /* data is known to cross the link, so the probe may even have timed out behind it */
};

void link_meter_note(struct link_meter *m, const struct probe_result *r, uint64_t now_us);
/* Returns the shortest of the latest round trips, or 0 if there are too few since the link was last down. */
uint64_t link_meter_round_trip_us(const struct link_meter *m);

#endif
