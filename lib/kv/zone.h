/*
 * Zones. A zone is a group of members that can fail together, such as a data centre. The state's
 * header names the zone in which the cluster prefers to have its leader. That preference belongs to one
 * cluster, so a mirror does not copy it, and a standby can change its own.
 */
#ifndef RAFTKV_KV_ZONE_H
#define RAFTKV_KV_ZONE_H

#include "lib/kv/state.h"

#define ZONE_RULE "1 to 32 letters, digits, '.', '_' or '-'"

bool zone_valid(struct slice name);
/* Writes the preferred zone, which is empty if there is none, and returns `out`. */
const char *zone_preferred(const struct state_header *h, char out[LIMIT_ZONE_BYTES + 1]);
/* `name` must be valid, or empty to prefer no zone. */
void zone_prefer(struct state_header *h, struct slice name);

#endif
