/* The metrics of a mirror. Only the leader talks to the partner, so only it reports more than the role. */
#include <math.h>

#include "lib/server/metrics_internal.h"

static void progress(const struct api_mirror *m, struct samples *out)
{
    bool parted = m->side.role == MIRROR_PROMOTED || m->side.role == MIRROR_DEPOSED;
    const struct metric table[] = {
        {"raftkv_mirror_lag_seconds", "gauge",
         "the standby has every write that was acknowledged this long ago; 0 without a mirror",
         parted ? NAN : (double)m->lag_ms / 1000},
        {"raftkv_mirror_silent_seconds", "gauge",
         "time since the partner was last heard; 0 without a mirror", (double)m->silent_ms / 1000},
        {"raftkv_mirror_broken", "gauge", "1 if the mirror cannot go on without an operator",
         m->broken},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}

void metrics_mirror(const struct server *s, const struct replica *replica, struct samples *out)
{
    struct api_mirror m;
    mirror_describe(s, &m);
    for (enum mirror_role role = 0; role < MIRROR_ROLES; role++) {
        const struct metric one = {"raftkv_mirror_role", "gauge",
                                   "1 for the role that the cluster has in a mirror",
                                   role == m.side.role};
        metrics_add_labelled(out, &one, "role", mirror_role_names[role]);
    }
    if (raft_state(replica_raft(replica)) == RAFT_LEADER)
        progress(&m, out);
}
