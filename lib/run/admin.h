/*
 * Administrative requests to the cluster: membership changes, leadership transfers, and the
 * faults that nodes with --enable-faults inject into themselves. Each call blocks until it has a
 * response or its timeout of one or two seconds expires.
 */
#ifndef RAFTKV_RUN_ADMIN_H
#define RAFTKV_RUN_ADMIN_H

#include "lib/json/api.h"
#include "lib/run/fleet.h"

int admin_transfer(struct fleet *c, const char *to, struct err *err); /* `to` NULL: any member */
int admin_upgrade(struct fleet *c, struct err *err);
/* Reads the member list from the leader. */
int admin_members(struct fleet *c, struct api_status *status, struct err *err);
/* Reads the members and the cluster id from any node. */
int admin_status(struct fleet *c, struct api_status *status, struct err *err);
int admin_add(struct fleet *c, const struct fleet_member *m, struct err *err);
int admin_remove(struct fleet *c, const char *name, struct err *err);
int admin_replace(struct fleet *c, const char *old, const struct fleet_member *with,
                  struct err *err);
/* Posts `json` to the node's /faults endpoint. If `json` is NULL, clears all faults of that
 * node. */
int admin_fault(const struct fleet_member *m, const char *json, struct err *err);
/* Reads a key through etcd's API, and returns the cluster's id there. */
int admin_etcd_cluster(struct fleet *c, uint64_t *cluster, struct err *err);

#endif
