/*
 * The ids of the clusters that raftkv-etcd founds. `founders` is membership_cluster_id() of entry 1.
 *
 * The first half of an id is the one that etcd's clients see. The second half of a conversion's has a mark, a part of
 * `founders`, and the attempt.
 */
#ifndef RAFTKV_KV_CLUSTER_ID_H
#define RAFTKV_KV_CLUSTER_ID_H

#include "lib/base/hash.h"

#define CLUSTER_CONVERSION_MARK UINT64_C(0xe7cd0c0f)
enum { CLUSTER_ATTEMPTS_MAX = 255 };

/* Returns which attempt of a conversion a cluster is, from 1 on, or 0 if it began without etcd's data. */
static inline uint64_t cluster_attempt(struct digest cluster)
{
    return cluster.lo >> 32 == CLUSTER_CONVERSION_MARK ? cluster.lo & CLUSTER_ATTEMPTS_MAX : 0;
}

/* `etcd_id` is the id of etcd's cluster, and counts only if `attempt` is not 0. */
static inline struct digest cluster_id_derive(struct digest founders, uint64_t etcd_id,
                                              uint64_t attempt)
{
    if (attempt == 0)
        return (struct digest){.hi = founders.hi,
                               .lo = founders.lo & INT64_MAX}; /* without the mark */
    return (struct digest){
        .hi = etcd_id, .lo = CLUSTER_CONVERSION_MARK << 32 | (founders.lo & 0xffffff00) | attempt};
}

#endif
