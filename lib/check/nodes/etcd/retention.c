/* The history of raftkv-etcd ends only where a compaction says, and the leader compacts only what is old enough. */
#include "lib/check/nodes/client/client_internal.h"

enum { DRIFT_PERCENT = 1 };

static const char *const compacts = "raftkv-etcd compacts by itself";

void retention_register(void)
{
    coverage_add_to(LAYOUT_ETCD, compacts);
}

static void check_age(const struct commit *x)
{
    uint64_t age = world.plan.retention_ms * OS_MS * (100 - DRIFT_PERCENT) / 100;
    const struct commit *then =
        age > 0 && x->applied_at > age ? cluster_at(x->cluster, x->applied_at - age) : nullptr;
    if (!then || then->version < x->after->compaction)
        violated(PROMISE_WATCHES, ALL_KEYS,
                 "the leader has compacted at revision %" PRIu64 ", with a retention of %" PRIu64
                 " ms",
                 x->after->compaction, world.plan.retention_ms);
    reach(compacts);
}

void retention_follow(const struct commit *x, bool by_leader)
{
    if (x->floor > 1 && x->floor > x->after->compaction && !disk_was_full())
        violated(PROMISE_WATCHES, ALL_KEYS,
                 "the history begins at revision %" PRIu64 ", but was compacted only at %" PRIu64,
                 x->floor, x->after->compaction);
    if (by_leader && x->after->compaction != x->before->compaction)
        check_age(x);
}
