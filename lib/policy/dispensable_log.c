#include "lib/policy/dispensable_log.h"

#include <string.h>

/* The leader may yet commit an entry that it has counted for this member, so the others must have those too. */
const char *dispensable_log_obstacle(const struct api_status *s, const char *name, const char *url)
{
    const struct api_member *self = nullptr;
    uint32_t voters = 0, complete = 0;
    raft_index needed = s->commit;
    for (const struct api_member *m = s->members; m < s->members + s->member_count; m++) {
        if (strcmp(m->name, name) != 0 || strcmp(m->url, url) != 0)
            continue;
        if (m->reachable)
            return "the leader still hears from this member";
        self = m;
        needed = m->match > needed ? m->match : needed;
    }
    if (!self)
        return "the cluster has no member with this node's name and URL";
    if (s->change.phase && strcmp(s->change.phase, "catching_up") != 0)
        return "a change of members is in progress";
    for (const struct api_member *m = s->members; m < s->members + s->member_count; m++) {
        const bool votes = strcmp(m->role, "voter") == 0;
        if (votes)
            voters++;
        if (votes && m->reachable && m->match >= needed && needed > 0)
            complete++;
    }
    return complete > voters / 2 ? nullptr : "no majority of the other members has all entries";
}
