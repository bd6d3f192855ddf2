/* Writes the steps of a plan, each only if its key is still as the plan has seen it. */
#ifndef RAFTKV_CMD_CTL_REVERT_WRITE_H
#define RAFTKV_CMD_CTL_REVERT_WRITE_H

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/undo/number_map.h"
#include "cmd/raftkv-ctl/undo/plan.h"
#include "cmd/raftkv-ctl/undo/receipt.h"

/* Writes p->chunk, in one transaction if it can, and counts the results in p->at. Each key that has changed
 * is named on standard error. `leases` maps those that have ended to their replacements, across chunks. */
int revert_write_chunk(struct ctl *c, struct plan *p, struct key_progress *progress,
                       struct number_map *leases, struct receipt *receipt, struct err *err);

#endif
