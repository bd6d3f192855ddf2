/*
 * The partner of a mirror, as a script. There is no second cluster: clients propose the steps that an operator
 * or the leader's exchange with the partner would, and these race with their other writes. The cluster becomes
 * a source, is sealed and thawed, or gives its keys away and opens again. In between, the partner writes no key,
 * but its pages raise the version.
 */
#ifndef RAFTKV_SIM_PARTNER_H
#define RAFTKV_SIM_PARTNER_H

#include "lib/kv/mirror/mirror.h"

struct sim;
struct sim_node;
struct sim_record;
struct sim_expected;

/* A step, and the cluster's side for which it was chosen. */
struct sim_mirror_step {
    enum mirror_step_kind kind;
    uint64_t revision, epoch;
    kv_version from, to; /* MIRROR_IMPORT: the version before and after */
};

/* Returns true if it has made the request a step. After the faults, the steps end the mirror. */
bool sim_draw_mirror(struct sim *s, struct sim_record *r);
void sim_mirror_encode(const struct sim_mirror_step *step, struct buf *out);
/* Called when a request arrives at a node, which may then hear from the partner. Returns false if it must be lost,
 * because it would start the mirror or a move again after the faults. */
bool sim_partner_passes(struct sim_node *n, const struct sim_record *r);

void sim_model_mirror(struct sim *s, const struct sim_mirror_step *step, struct sim_expected *out);
/* Returns the error with which the state after this entry refuses writes, or 0. */
int sim_model_closed(const struct sim *s, raft_index index);

#endif
