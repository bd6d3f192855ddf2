/* The layout in which a cluster starts on directories of a data format that is no longer served. */
#ifndef RAFTKV_NODES_FORMATS_INTERNAL_H
#define RAFTKV_NODES_FORMATS_INTERNAL_H

#include "lib/check/nodes/world_internal.h"
#include "lib/kv/state.h"

void formats_register();
void formats_plan(struct prng *p, struct plan *plan);
void formats_run(); /* runs one seed of this layout, in place of run_seed */
/* Checks that no new leader has written a command before the switch. The calling node is about to
 * apply the entry to this state. */
void formats_follow(const struct state *s, const struct entry *e);

#endif
