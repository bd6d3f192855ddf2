/* What the files that collect metrics share. */
#ifndef RAFTKV_SERVER_METRICS_INTERNAL_H
#define RAFTKV_SERVER_METRICS_INTERNAL_H

#include "lib/base/limit_hit.h"
#include "lib/server/server_internal.h"

enum {
    SAMPLES_MAX =
        282 + LIMIT_HITS + MIRROR_ROLES + 3 * API_OPS + 6 * RAFT_MEMBERS_MAX + SERVER_ETCD_CALLS_MAX
};

struct samples {
    struct api_sample list[SAMPLES_MAX];
    size_t count;
};

struct metric {
    const char *name, *kind, *help;
    double value; /* NAN if it is not known */
};

/* Metrics whose value is not known are left out. */
void metrics_add(struct samples *out, const struct metric *table, size_t count);
void metrics_add_labelled(struct samples *out, const struct metric *m, const char *name,
                          const char *value);
/* Adds a histogram whose edges double. `m->value` is not used, and the label's name may be NULL. */
void metrics_add_doubling(struct samples *out, const struct metric *m, const struct hist *h,
                          uint32_t first_edge_us, uint32_t edges, const char *name,
                          const char *value);
void metrics_etcd(struct server *s, const struct member_stats *member, struct samples *out);
void metrics_timings(const struct server *s, const struct replica *replica, struct samples *out);
void metrics_security(const struct server *s, struct samples *out);
void metrics_shards(const struct server *s, struct samples *out);
void metrics_mirror(const struct server *s, const struct replica *replica, struct samples *out);
void metrics_coordination(const struct server *s, struct samples *out);

#endif
