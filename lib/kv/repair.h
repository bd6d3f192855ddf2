/*
 * Makes a consistent state of the rows that remain of a damaged one. The rows that follow from others are derived
 * again: the order of deadlines, the lists of the leases' keys, and the contents of indexes. The history and the
 * journal of a mirror are left out. No user gains a right, because rights only add up, and authentication is
 * enabled if the row that says whether it was may be lost.
 *
 * The caller passes all holes, then the system rows in order, then the keys, and calls repair_finish.
 */
#ifndef RAFTKV_KV_REPAIR_H
#define RAFTKV_KV_REPAIR_H

#include "lib/kv/state.h"

enum { REPAIR_LEASE_TTL_S = 3600 }; /* of a lease that is lost while its keys are not */

struct repair_plan {
    struct state_header *header; /* of format 3 or later; it is updated */
    raft_index applied;
    uint64_t *cluster_time_ms; /* it is raised to the last renewal of a lease */
    bool without_auth;         /* the operator knows that authentication was disabled */
    /* Stores a system row. Returns false, and changes nothing, if its key was stored before. */
    bool (*put)(void *self, const struct row *row);
    void (*lost)(void *self, const char *what);
    void *self;
};

struct repair;

struct repair *repair_new(const struct repair_plan *plan);
/* System rows may be missing between these keys. An empty one means no bound. */
void repair_hole(struct repair *r, struct slice after, struct slice before);
void repair_system_row(struct repair *r, const struct row *row);
void repair_key(struct repair *r, const struct row *row); /* with its value */
void repair_finish(struct repair *r);                     /* frees `r` */

#endif
