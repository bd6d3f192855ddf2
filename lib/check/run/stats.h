/*
 * Availability statistics of a run. Times are in µs since the beginning of the recording.
 *
 * Time is divided into slots of 100 ms, and a slot counts as available if any request was
 * answered in it. A gap is a period in which no write succeeded. There is no locking here; the
 * recorder's lock protects the statistics.
 */
#ifndef RAFTKV_RUN_STATS_H
#define RAFTKV_RUN_STATS_H

#include <stddef.h>
#include <stdint.h>

enum {
    STATS_SLOTS_A_SECOND = 10,
    STATS_GAP_MIN_US = 50000, /* shorter gaps are not recorded */
};

enum stats_kind {
    STATS_OK,
    STATS_UNMET,   /* answered, but its condition did not hold */
    STATS_FAILED,  /* certainly not applied, or a read without an answer */
    STATS_UNKNOWN, /* outcome unknown */
    STATS_KINDS
};

struct stats_second {
    uint32_t counts[STATS_KINDS];
    uint16_t slots; /* one bit for each slot in which a request was answered */
};

struct stats_gap {
    uint64_t from_us, to_us;
};

struct stats {
    struct stats_second *seconds;
    size_t second_count, second_space;
    struct stats_gap *gaps; /* in order, and without overlap */
    size_t gap_count, gap_space;
    uint64_t totals[STATS_KINDS];
    uint64_t last_write_us;
};

void stats_init(struct stats *s);
void stats_release(struct stats *s);
/* Counts a finished operation. `at_us` must not decrease between calls. `write` is true for an
 * operation that changes the state if it succeeds. */
void stats_add(struct stats *s, uint64_t at_us, enum stats_kind kind, bool write);
/* Ends the measurement. The time since the last successful write becomes the final gap. */
void stats_end(struct stats *s, uint64_t at_us);
/* Returns the full length of the longest gap that overlaps the given period, or 0 if none
 * reached STATS_GAP_MIN_US. */
uint64_t stats_longest_gap_us(const struct stats *s, uint64_t from_us, uint64_t to_us);
/* Returns the number of available slots in the given second. */
unsigned stats_slots(const struct stats *s, size_t second);
/* Finds the next outage, which is a sequence of unavailable slots, that begins at or after
 * outage->to_us and within the complete seconds before `at_us`. Start with a zeroed `outage`.
 * Returns false if there is no further one. */
bool stats_next_outage(const struct stats *s, uint64_t at_us, struct stats_gap *outage);
/* Returns the percentage of available slots in all complete seconds before `at_us`. */
double stats_availability(const struct stats *s, uint64_t at_us);

#endif
