#include "lib/policy/damage.h"

#include "lib/base/cause.h"
#include "lib/base/check.h"

/* A state with a commit conflict may be the only copy of acknowledged writes. */
static bool is_repairable(const struct damage_facts *f)
{
    return f->permission == REPAIRS_PERMITTED &&
           (f->finding == FINDING_DAMAGED || f->finding == FINDING_DIVERGED);
}

/* A member that has opened its state stays, even if it will never apply an entry again. Others need its vote, and the only
 * member would meet the same entry after each restart. The core makes the leader resign whose state is not usable or has
 * diverged. */
static enum damage_step step_of(const struct damage_facts *f)
{
    if (f->extent == EXTENT_ABSENT && !is_repairable(f))
        return STEP_EXIT;
    if (f->extent == EXTENT_HALTED && f->permission == REPAIRS_IMPOSSIBLE)
        return STEP_EXIT;
    if (f->finding == FINDING_DAMAGED && f->extent == EXTENT_USABLE && f->is_recent)
        return STEP_COPY;
    if (f->finding == FINDING_DAMAGED && f->extent == EXTENT_USABLE && f->has_successor)
        return STEP_HAND_OVER;
    return is_repairable(f) ? STEP_REPAIR : STEP_CONTINUE;
}

static int cause_of(const struct damage_facts *f)
{
    if (f->finding != FINDING_DAMAGED)
        return CAUSE_NONE;
    if (f->permission == REPAIRS_EXHAUSTED)
        return CAUSE_STATE_REPAIRS_STOPPED;
    return is_repairable(f) && f->has_source ? CAUSE_STATE_DAMAGED : CAUSE_STATE_WITHOUT_SOURCE;
}

/* A diverged state passes its checksums, and is never deleted. A damaged one may be the best that is left, so it goes
 * only for a confirmed one. If most states are lost or unwritable, none can be confirmed, and those go nevertheless.
 * States go one after another, so that each one that is replaced is a further copy before the next is deleted. */
static bool may_delete(const struct damage_facts *f)
{
    return f->finding == FINDING_DAMAGED && !f->is_hidden && !f->awaits_its_turn &&
           (f->is_confirmed || f->extent != EXTENT_USABLE || f->is_unwritable);
}

struct damage_verdict damage_judge(const struct damage_facts *f)
{
    ASSERT(f->finding < DAMAGE_FINDINGS && f->extent < DAMAGE_EXTENTS &&
           f->permission < DAMAGE_PERMISSIONS);
    ASSERT(f->finding != FINDING_NONE || f->extent == EXTENT_USABLE);
    const enum damage_step step = step_of(f);
    return (struct damage_verdict){.step = step,
                                   .cause = cause_of(f),
                                   .holds_log = is_repairable(f),
                                   .may_delete = step == STEP_REPAIR && may_delete(f)};
}
