/*
 * Finds out whether a cluster names the culprit of a fault. A thread asks the nodes for /health,
 * and looks only at causes, member names and states, never at sentences.
 *
 * etcd's /health describes only the member that answers. There the culprit counts as named if one
 * of its members fails that check while all other nodes pass it, three times in a row.
 */
#ifndef RAFTKV_RUN_CULPRIT_H
#define RAFTKV_RUN_CULPRIT_H

#include "lib/check/run/fleet.h"

struct culprit {
    uint32_t members; /* a bit for one member, or for each end of one link; 0: there is none */
    int causes[2];    /* those that describe the fault; CAUSE_NONE fills the rest */
};

struct culprit_finding {
    const char *cause; /* a constant, or NULL if the culprit was not named */
    uint64_t after_us; /* since the search began */
};

/* Returns the cause with which a RaftKV node's /health names the culprit, or CAUSE_NONE. */
int culprit_named_in(const struct culprit *culprit, const struct fleet *c, struct slice health);

struct culprit_search;
/* The thread that owns the fleet calls these. The first returns NULL if there is no culprit, which
 * the second accepts. */
struct culprit_search *culprit_search_start(const struct culprit *culprit, struct fleet *c);
struct culprit_finding culprit_search_stop(struct culprit_search *s);

#endif
