/*
 * Administrative requests to a site's cluster: membership changes, transfers, mirrors, moves, and the
 * faults that nodes with --enable-faults inject into themselves. Each call blocks until it has a
 * response or its timeout of one or two seconds expires.
 */
#ifndef RAFTKV_RUN_ADMIN_H
#define RAFTKV_RUN_ADMIN_H

#include "lib/check/run/fleet.h"
#include "lib/json/api.h"

/* If `to` is NULL, any member will do. */
int admin_transfer(struct fleet *c, unsigned site, const char *to, struct err *err);
/* Gives a cluster of raftkv-etcd the user root with this password, and enables authentication. */
int admin_enable_users(struct fleet *c, const char *password, struct err *err);
int admin_upgrade(struct fleet *c, uint32_t format, struct err *err); /* of all sites */
/* Reads the member list from the first node that has one, which a wiped node has not. */
int admin_members(struct fleet *c, unsigned site, struct api_status *status, struct err *err);
/* Reads the members and the cluster id from any node. */
int admin_status(struct fleet *c, unsigned site, struct api_status *status, struct err *err);
int admin_add(struct fleet *c, const struct fleet_member *m, struct err *err);
int admin_remove(struct fleet *c, unsigned site, const char *name, struct err *err);
int admin_replace(struct fleet *c, const char *old, const struct fleet_member *with,
                  struct err *err);
/* Posts `json` to the node's /faults endpoint. If `json` is NULL, clears all faults of that
 * node. */
int admin_fault(const struct fleet_member *m, const char *json, struct err *err);
/* Reads the node's own status. */
int admin_node(const struct fleet_member *m, struct api_node *node, struct err *err);
/* Reads a metric of the node that has no labels. */
int admin_metric(const struct fleet_member *m, const char *name, uint64_t *value, struct err *err);
/* Reads a key through etcd's API, and returns the cluster's id there. */
int admin_etcd_cluster(struct fleet *c, uint64_t *cluster, struct err *err);

/* Returns a client for one site of a fleet that has nodes of its own. `consistency` may be NULL. */
struct client *admin_client(struct fleet *c, unsigned site, const char *consistency);

int admin_mirror(struct fleet *c, unsigned site, struct api_mirror *mirror, struct err *err);
/* Asks for MIRROR_FOLLOW, MIRROR_OFFER, MIRROR_PROMOTE, or a switch with MIRROR_SEAL. The partner is the
 * other site. Only the thread that owns the fleet may ask for the first two. */
int admin_mirror_step(struct fleet *c, unsigned site, enum mirror_step_kind step, struct err *err);

/* Asks for SHARD_OFFER, SHARD_EXPECT or SHARD_CANCEL, unless `step` is NULL, and reads the site's map. */
int admin_shards(struct fleet *c, unsigned site, const struct shard_step *step,
                 struct api_shards *shards, struct shard_map *map, struct err *err);

#endif
