/* Finds out to which cluster the nodes belong that the options list but that are not members. The
 * options count only for an empty data directory, so nodes that have each run alone before would
 * otherwise pass for one cluster. */
#ifndef RAFTKV_MEMBER_LISTED_NODES_H
#define RAFTKV_MEMBER_LISTED_NODES_H

#include "lib/member/member.h"

struct listed_nodes;

struct listed_nodes *listed_nodes_new();
void listed_nodes_poll(struct member *me, uint64_t now_us);
/* Adds a warning for each listed node that belongs elsewhere, and returns their number. `checks`
 * may be NULL. */
uint32_t listed_nodes_describe(const struct member *me, struct problems *checks);
void listed_nodes_free(struct listed_nodes *l); /* after all calls to peers have ended */

#endif
