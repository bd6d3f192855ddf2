/* The protocol by which the two clusters of a mirror exchange their roles. */
#include "lib/kv/mirror/mirror.h"

const char *const mirror_role_names[MIRROR_ROLES] = {"none",    "source",   "sealed", "copying",
                                                     "standby", "promoted", "deposed"};
const char *const mirror_step_names[MIRROR_STEPS] = {
    "",     "follow", "offer",  "seal",    "promote", "stop",  "thaw",
    "give", "open",   "depose", "release", "address", "import"};

#define IN(role) (1U << MIRROR_##role)
enum { SAME_ROLE = MIRROR_ROLES };

static const struct {
    unsigned from; /* the roles that allow it */
    int to;
    unsigned epochs; /* what it adds to the epoch */
} steps[MIRROR_STEPS] = {
    [MIRROR_FOLLOW] = {IN(NONE), MIRROR_COPYING, 0},
    [MIRROR_OFFER] = {IN(NONE), MIRROR_SOURCE, 0},
    [MIRROR_SEAL] = {IN(SOURCE), MIRROR_SEALED, 0},
    [MIRROR_PROMOTE] = {IN(STANDBY), MIRROR_PROMOTED, 1},
    [MIRROR_STOP] = {IN(SOURCE) | IN(SEALED) | IN(PROMOTED), MIRROR_NONE, 0},
    [MIRROR_THAW] = {IN(SEALED), MIRROR_SOURCE, 0},
    [MIRROR_GIVE] = {IN(SEALED), MIRROR_STANDBY, 1},
    [MIRROR_OPEN] = {IN(STANDBY), MIRROR_SOURCE, 1},
    [MIRROR_DEPOSE] = {IN(SOURCE) | IN(SEALED) | IN(STANDBY) | IN(PROMOTED), MIRROR_DEPOSED, 0},
    [MIRROR_RELEASE] = {IN(PROMOTED), MIRROR_NONE, 0},
    [MIRROR_ADDRESS] = {~IN(NONE), SAME_ROLE, 0},
    [MIRROR_IMPORT] = {IN(COPYING) | IN(STANDBY), SAME_ROLE, 0},
};

bool mirror_bound(struct digest me, const struct mirror_side *mine, struct digest they,
                  const struct mirror_side *theirs)
{
    return mine->role != MIRROR_NONE && digest_equal(mine->partner, they) &&
           theirs->role != MIRROR_NONE && digest_equal(theirs->partner, me);
}

/* A source that has given has the same epoch as a standby that was promoted without knowing that. */
static bool outranks(const struct mirror_side *theirs, const struct mirror_side *mine)
{
    return theirs->role == MIRROR_PROMOTED && (steps[MIRROR_DEPOSE].from & 1U << mine->role) &&
           theirs->epoch + (mine->role == MIRROR_STANDBY) > mine->epoch;
}

static enum mirror_step_kind next_kind(const struct mirror_side *mine,
                                       const struct mirror_side *theirs, bool bound)
{
    /* A side from before the mirror began is not bound either, but has a lower version. */
    if (mine->role == MIRROR_PROMOTED &&
        (bound ? theirs->role == MIRROR_DEPOSED : theirs->version > mine->parted))
        return MIRROR_RELEASE;
    if (bound && outranks(theirs, mine))
        return MIRROR_DEPOSE;
    if (!bound || theirs->role != MIRROR_STANDBY || theirs->version != mine->version)
        return MIRROR_NO_STEP;
    if (mine->role == MIRROR_SEALED && theirs->epoch == mine->epoch &&
        theirs->sessions_at >= mine->sessions_at)
        return MIRROR_GIVE;
    if (mine->role == MIRROR_STANDBY && theirs->epoch == mine->epoch + 1)
        return MIRROR_OPEN;
    return MIRROR_NO_STEP;
}

struct mirror_step mirror_next(struct digest me, const struct mirror_side *mine, struct digest they,
                               const struct mirror_side *theirs)
{
    if (!digest_equal(mine->partner, they))
        return (struct mirror_step){};
    enum mirror_step_kind kind = next_kind(mine, theirs, mirror_bound(me, mine, they, theirs));
    return (struct mirror_step){.kind = kind,
                                .revision = kind != MIRROR_NO_STEP ? mine->revision : 0,
                                .parted = kind == MIRROR_DEPOSE ? theirs->parted : 0};
}

bool mirror_feeds(const struct mirror_side *mine, const struct mirror_side *theirs)
{
    return mirror_is_source(mine->role) &&
           (theirs->role == MIRROR_COPYING ||
            (theirs->role == MIRROR_STANDBY && theirs->epoch == mine->epoch));
}

static bool repeats(const struct mirror_side *side, const struct mirror_step *step)
{
    unsigned roles = step->kind == MIRROR_FOLLOW  ? IN(COPYING) | IN(STANDBY)
                     : step->kind == MIRROR_OFFER ? IN(SOURCE)
                                                  : 0;
    return (roles & 1U << side->role) && digest_equal(side->partner, step->partner);
}

bool mirror_take(struct mirror_side *side, const struct mirror_step *step)
{
    bool repeated = repeats(side, step);
    if (!repeated && (!(steps[step->kind].from & 1U << side->role) ||
                      (step->kind >= MIRROR_THAW && step->revision != side->revision)))
        return false;
    side->revision++;
    if (repeated || steps[step->kind].to == SAME_ROLE)
        return true;
    if (side->role == MIRROR_NONE || steps[step->kind].to == MIRROR_NONE)
        side->partner = step->partner;
    if (step->kind == MIRROR_PROMOTE || step->kind == MIRROR_DEPOSE)
        side->parted = step->kind == MIRROR_PROMOTE ? side->version : step->parted;
    side->role = (enum mirror_role)steps[step->kind].to;
    side->epoch += steps[step->kind].epochs;
    side->sessions_at = 0;
    return true;
}
