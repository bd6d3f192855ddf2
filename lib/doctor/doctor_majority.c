/* The part of doctor that tells a cluster which will elect a leader from one that has lost its majority for good. */
#include <string.h>

#include "lib/doctor/doctor_internal.h"

enum { NAMES_BYTES = RAFT_MEMBERS_MAX * (LIMIT_NAME_BYTES + 2) + 1 };

static const char recovery_advice[] =
    "if a volume is not mounted, or hides the present data directory, "
    "correct that and restart the node. Otherwise only a recovery helps: stop all nodes, "
    "{recover majority}";

/* A silent member may still have its data. One whose node answers under another id has not. A node of another cluster
 * has a finding of its own, and one that knows a leader shows that the list of members is out of date. */
static bool has_lost_data(const struct doctor *d, uint32_t member)
{
    const struct sighting *s = &d->members[member];
    return s->answers && !s->node.leader[0] && !doctor_locate(d, member) &&
           strcmp(s->node.name, d->status.members[member].name) == 0 &&
           (!s->cluster[0] || strcmp(s->cluster, d->cluster) == 0);
}

/* During a change, the voters together with those of the role `side` must have a majority, for either side. */
static bool lacks_majority(const struct doctor *d, const char *side)
{
    uint32_t voters = 0, lost = 0;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        const char *role = d->status.members[i].role;
        if (strcmp(role, "voter") == 0 || strcmp(role, side) == 0) {
            voters++;
            if (has_lost_data(d, i))
                lost++;
        }
    }
    return lost > 0 && voters - lost <= voters / 2;
}

void doctor_examine_majority(struct doctor *d)
{
    struct buf names;
    struct err what;
    if (d->status.leader[0] || !(lacks_majority(d, "incoming") || lacks_majority(d, "outgoing")))
        return;
    buf_init(&names, NAMES_BYTES);
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        if (!has_lost_data(d, i))
            continue;
        buf_printf(&names, "%s%s", names.len > 0 ? ", " : "", d->status.members[i].name);
        d->told[i] |= TOPIC_LOST | TOPIC_ABSENT;
    }
    err_set(&what, 0,
            "too few voters have their data to elect a leader; these nodes run without the log of "
            "their member: %.300s",
            (const char *)names.data);
    buf_release(&names);
    d->leaderless_told = true;
    doctor_find(d, CAUSE_MAJORITY_LOST, "cluster", what.text, recovery_advice);
}
