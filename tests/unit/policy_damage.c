/* What a member does about damage in its state: the rules hold for every combination of facts. */
#include "lib/base/cause.h"
#include "lib/policy/damage.h"
#include "tests/unit/tap.h"

enum { FLAGS = 7, STEPS = STEP_EXIT + 1 };

static const char *const rules[] = {
    "a sound member just continues",
    "a state with a commit conflict is never repaired",
    "no state is repaired without permission",
    "a member that can serve never exits",
    "a member that has opened its state keeps its vote, and stays even if it is the only member",
    "a member without a state runs only to be repaired",
    "a state that serves nobody is repaired at once, if it may be",
    "a damaged leader hands over rather than being repaired, even without permission",
    "a usable state is repaired in the end, whether or not a source is known",
    "the log is held from the finding until the repair",
    "only a damaged state is deleted, and only during its repair",
    "a state that can be used and written is deleted only for a confirmed one",
    "states are deleted in turn",
    "a state on a disk that was not mounted is never deleted",
    "a lack of space never blocks the repair of the first member that cannot go on",
    "a repair is promised only if it is permitted and has a source",
    "damage is always reported, and stopped repairs as such",
};
enum { RULES = sizeof(rules) / sizeof(rules[0]) };

static unsigned broken[RULES], taken[STEPS];

static bool implies(bool condition, bool consequence)
{
    return !condition || consequence;
}

static void check(const struct damage_facts *f)
{
    const struct damage_verdict v = damage_judge(f);
    const bool damaged = f->finding == FINDING_DAMAGED, usable = f->extent == EXTENT_USABLE;
    const bool permitted = f->permission == REPAIRS_PERMITTED;
    const bool due = permitted && (damaged || f->finding == FINDING_DIVERGED);
    const bool repairs = v.step == STEP_REPAIR, exits = v.step == STEP_EXIT;
    const bool holds[RULES] = {
        implies(f->finding == FINDING_NONE, v.step == STEP_CONTINUE && v.cause == CAUSE_NONE),
        implies(f->finding == FINDING_CONFLICT, !repairs),
        implies(!permitted, !repairs),
        implies(usable, !exits),
        implies(f->extent == EXTENT_HALTED, exits == (f->permission == REPAIRS_IMPOSSIBLE)),
        implies(f->extent == EXTENT_ABSENT, repairs || exits),
        implies(due && !usable, repairs),
        (damaged && usable && !f->is_recent && f->has_successor) == (v.step == STEP_HAND_OVER),
        implies(due && usable, repairs == !(damaged && (f->is_recent || f->has_successor))),
        v.holds_log == due,
        implies(v.may_delete, damaged && repairs),
        implies(v.may_delete && usable && !f->is_unwritable, f->is_confirmed),
        implies(v.may_delete, !f->awaits_its_turn),
        implies(v.may_delete, !f->is_hidden),
        implies(damaged && repairs && !f->awaits_its_turn && !f->is_hidden &&
                    (f->is_confirmed || !usable || f->is_unwritable),
                v.may_delete),
        (v.cause == CAUSE_STATE_DAMAGED) == (damaged && permitted && f->has_source),
        damaged == (v.cause != CAUSE_NONE) && (v.cause == CAUSE_STATE_REPAIRS_STOPPED) ==
                                                  (damaged && f->permission == REPAIRS_EXHAUSTED),
    };
    for (size_t i = 0; i < RULES; i++)
        broken[i] += !holds[i];
    taken[v.step]++;
}

int main(void)
{
    for (unsigned n = 0; n < (DAMAGE_FINDINGS * DAMAGE_EXTENTS * DAMAGE_PERMISSIONS) << FLAGS;
         n++) {
        const unsigned kinds = n >> FLAGS;
        const struct damage_facts f = {
            .finding = kinds % DAMAGE_FINDINGS,
            .extent = kinds / DAMAGE_FINDINGS % DAMAGE_EXTENTS,
            .permission = kinds / DAMAGE_FINDINGS / DAMAGE_EXTENTS,
            .is_recent = n & 1,
            .has_successor = n & 2,
            .has_source = n & 4,
            .is_confirmed = n & 8,
            .awaits_its_turn = n & 16,
            .is_unwritable = n & 32,
            .is_hidden = n & 64,
        };
        if (f.finding != FINDING_NONE || f.extent == EXTENT_USABLE)
            check(&f);
    }
    for (size_t i = 0; i < RULES; i++)
        is_u64(broken[i], 0, "%s", rules[i]);
    for (unsigned step = 0; step < STEPS; step++)
        ok(taken[step] > 0, "some facts lead to step %u", step);
    return done();
}
