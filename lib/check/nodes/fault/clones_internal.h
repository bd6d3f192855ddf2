/* The layout in which machines are cloned, and members move. */
#ifndef RAFTKV_NODES_CLONES_INTERNAL_H
#define RAFTKV_NODES_CLONES_INTERNAL_H

#include "lib/check/nodes/world_internal.h"

void clones_register();
void clones_plan(struct prng *p, struct plan *plan);
void clones_run(); /* runs one seed of this layout, in place of run_seed */

#endif
