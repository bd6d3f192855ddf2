/*
 * The observer records which node was the leader of a site at what time. Its thread polls each of
 * those nodes a few dozen times per second. A node that does not answer does not delay the polling
 * of the others.
 */
#ifndef RAFTKV_RUN_OBSERVER_H
#define RAFTKV_RUN_OBSERVER_H

#include "lib/base/limits.h"
#include "lib/check/run/fleet.h"

struct observer;

struct observer_view {
    char leader[LIMIT_NAME_BYTES + 1]; /* the last leader seen with the highest term, or "" */
    int place;                         /* its index in the fleet, or -1 */
    uint64_t term;
    bool leads;      /* it still led at the last poll */
    uint64_t led_us; /* when it last reported that it leads (clock_now_us) */
};

/* A period in which a node kept reporting that it was the leader. It begins when the node is
 * ready. */
struct observer_leader {
    char name[LIMIT_NAME_BYTES + 1];
    uint64_t term, from_us, to_us;
};

/* Must be called before other threads use libcurl. */
int observer_new(struct fleet *c, unsigned site, struct observer **out, struct err *err);
void observer_free(struct observer *o);
void observer_view(struct observer *o, struct observer_view *view);
/* Returns the time at which a ready leader with a term above `term` was first seen, or 0 if none
 * has been seen yet. */
uint64_t observer_leader_after(struct observer *o, uint64_t term);
/* Appends all periods so far to an array, ordered by their start, with times relative to `began_us`.
 * The array may be NULL at first, and the caller frees it with mem_free. */
void observer_leaders(struct observer *o, uint64_t began_us, struct observer_leader **leaders,
                      size_t *count);

#endif
