/*
 * The final check for workloads that add numbered elements, each only once. The final state must
 * contain every acknowledged element exactly once, no element whose write certainly failed, and
 * no element that was never added. An element with an unknown outcome may appear at most once.
 */
#ifndef RAFTKV_RUN_TALLY_H
#define RAFTKV_RUN_TALLY_H

#include <pthread.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/check/run/record.h"

struct tally_element {
    uint32_t group; /* the key it was added to */
    uint8_t added;  /* enum tally_added */
    uint8_t seen;   /* occurrences in the final state, counted up to 2 */
};

struct tally {
    pthread_mutex_t lock;
    struct tally_element *elements; /* indexed by element number */
    uint32_t count, space;
    uint64_t acknowledged, unknown, failed; /* set by tally_judge */
    uint64_t unknown_applied;
    uint64_t lost, twice; /* lost: acknowledged but missing; twice: present more than once */
    char why[256];        /* the first violation, or "" */
};

void tally_init(struct tally *t);
void tally_release(struct tally *t);
/* Assigns an unused number to a new element of the group. The element's outcome is unknown until
 * tally_told is called. */
uint32_t tally_new(struct tally *t, uint32_t group);
uint32_t tally_count(struct tally *t); /* elements so far */
void tally_told(struct tally *t, uint32_t number, enum record_end end);
/* Records that the final state has the element in that group. */
void tally_seen(struct tally *t, uint32_t group, uint32_t number);
/* Calls tally_seen for each element of a list that appends have built, such as "12,7,". A
 * malformed list is a violation. */
void tally_seen_list(struct tally *t, uint32_t group, struct slice text);
/* Returns true if there is no violation. */
bool tally_judge(struct tally *t);

#endif
