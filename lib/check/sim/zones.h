/* Zones, clients that change the preferred one, and the checks of the transfers that follow from it. */
#ifndef RAFTKV_SIM_ZONES_H
#define RAFTKV_SIM_ZONES_H

#include "lib/check/sim/oracle/model.h"

enum { SIM_ZONES = 3 };

/* Zone 0 is none, and has the name "". */
const char *sim_zone_name(uint32_t zone);
const char *sim_zone_of(const struct sim *s, raft_id id);
bool sim_asks_for_zone(struct sim *s); /* whether a client's next request is a SIM_PREFER */
/* Calls replica_iterate, and checks a transfer of leadership that it begins. */
void sim_zones_iterate(struct sim_node *n);
/* In a healthy cluster, leadership must reach the preferred zone and stay there. */
void sim_zones_end(struct sim *s);

#endif
