/* The transitions and invariants of a member's states, and the assertions that guard its deletions. */
#include <setjmp.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/member/snapshots_internal.h"
#include "lib/replica/replica_internal.h"
#include "tests/support/cases.h"
#include "tests/support/replica_rig.h"

enum { LEADER = 1, SELF = 2 };

static struct rig *rig;
static struct member me;
static struct healing healing;
static struct snapshots snapshots;
static struct contact source;
static void *const present = &me; /* for the parts that are only compared with NULL */

static jmp_buf aborted;

static void leave_assertion(void *, const char *)
{
    longjmp(aborted, 1);
}

static bool fails_assertion(void (*act)(int), int argument)
{
    volatile bool failed = true;
    check_set_hook(leave_assertion, nullptr);
    if (setjmp(aborted) == 0) {
        act(argument);
        failed = false;
    }
    check_set_hook(nullptr, nullptr);
    return failed;
}

static bool needs_replica(int state)
{
    return state == MEMBER_RUNNING || state == MEMBER_STATELESS;
}

/* Makes a member of raftkv-node that is sound in the state. */
static void arrange(enum member_state state)
{
    if (rig)
        rig_free(rig);
    rig = rig_new((struct rig_plan){.voters = 3});
    healing = (struct healing){.member = &me, .has_other_members = true};
    snapshots = (struct snapshots){.member = &me, .helper = present};
    me = (struct member){.state = state, .healing = &healing, .options.heal = MEMBER_HEAL_ALL};
    if (state == MEMBER_LOG_LOST) {
        healing.task = TASK_LOST_LOG;
        return;
    }
    me.id = SELF;
    me.kv_generation = 1;
    me.log_store = present;
    me.disk = present;
    me.machine = present;
    me.snapshots = &snapshots;
    if (state == MEMBER_FORMING)
        me.forming = present;
    else
        member_name_cluster(&me, rig->cluster_id);
    if (needs_replica((int)state)) {
        me.replica = rig_replica(rig, SELF);
        me.replica->header.format = STATE_FORMAT_LATEST;
    }
    if (state == MEMBER_STATELESS) {
        healing.extent = EXTENT_ABSENT;
        healing.record.need = REPAIR_DAMAGED;
        replica_halt(me.replica, rig->now_us);
    }
}

/* ---- transitions ---- */

static void enter(int state)
{
    member_enter(&me, (enum member_state)state);
}

static void only_drawn_transitions(void)
{
    /* The rows are the former states, and the columns the next ones, in the order of the enum. */
    static const char *const allowed[MEMBER_STATES] = {
        ".xxxxxx", "......x", "x.....x", ".....xx", ".....xx", "....x.x", ".......",
    };
    arrange(MEMBER_RUNNING);
    for (int from = 0; from < MEMBER_STATES; from++) {
        for (int to = 0; to < MEMBER_STATES; to++) {
            case_row("from %d to %d", from, to);
            me.state = (enum member_state)from;
            me.replica = needs_replica(to) ? rig_replica(rig, SELF) : nullptr;
            CHECK_EQ(fails_assertion(enter, to), allowed[from][to] != 'x');
            CHECK_EQ(member_state(&me), allowed[from][to] == 'x' ? to : from);
        }
    }
}

static void transition_checks_replica(void)
{
    arrange(MEMBER_FORMING);
    CHECK(fails_assertion(enter, MEMBER_RUNNING));
    arrange(MEMBER_RUNNING);
    CHECK(fails_assertion(enter, MEMBER_LEFT));
}

static void state_follows_extent(void)
{
    arrange(MEMBER_RUNNING);
    findings_set_extent(&healing, EXTENT_HALTED);
    CHECK_EQ(member_state(&me), MEMBER_RUNNING);
    findings_set_extent(&healing, EXTENT_ABSENT);
    findings_set_extent(&healing, EXTENT_ABSENT);
    CHECK_EQ(member_state(&me), MEMBER_STATELESS);
    findings_set_extent(&healing, EXTENT_USABLE);
    CHECK_EQ(member_state(&me), MEMBER_RUNNING);
    arrange(MEMBER_STARTING);
    findings_set_extent(&healing, EXTENT_ABSENT);
    CHECK_EQ(member_state(&me), MEMBER_STARTING);
}

static void service_follows_state(void)
{
    static const enum member_service services[MEMBER_STATES] = {
        [MEMBER_STARTING] = SERVICE_NO_CLUSTER, [MEMBER_LOG_LOST] = SERVICE_REPAIRING,
        [MEMBER_HELD] = SERVICE_HELD,           [MEMBER_FORMING] = SERVICE_NO_CLUSTER,
        [MEMBER_STATELESS] = SERVICE_REPAIRING, [MEMBER_RUNNING] = SERVICE_FULL,
        [MEMBER_LEFT] = SERVICE_NO_CLUSTER};
    for (enum member_state state = 0; state < MEMBER_STATES; state++) {
        case_row("state %d", (int)state);
        arrange(state);
        CHECK_EQ(member_service(&me), services[state]);
        CHECK_EQ(member_is_active(&me), needs_replica((int)state));
        me.stopping = true;
        CHECK(!member_is_active(&me) && member_is_ending(&me));
    }
    case_row_done();
    arrange(MEMBER_RUNNING);
    me.replica->header.format = STATE_FORMAT_SERVED - 1;
    CHECK_EQ(member_service(&me), SERVICE_GATED);
    me.dropin = present;
    CHECK_EQ(member_service(&me), SERVICE_CLOSED);
    replica_halt(me.replica, rig->now_us);
    CHECK_EQ(member_service(&me), SERVICE_REPAIRING);
}

/* ---- invariants ---- */

static void sound_members_pass(void)
{
    for (enum member_state state = MEMBER_LOG_LOST; state < MEMBER_STATES; state++) {
        case_row("state %d", (int)state);
        arrange(state);
        CHECK(!member_invariants(&me));
    }
}

#define BREAKS(state, change, words)                                                               \
    do {                                                                                           \
        arrange(MEMBER_##state);                                                                   \
        change;                                                                                    \
        const char *broken = member_invariants(&me);                                               \
        CHECK(broken && strstr(broken, words));                                                    \
    } while (0)

static void broken_parts_are_named(void)
{
    BREAKS(HELD, me.state = MEMBER_STARTING, "a start ends");
    BREAKS(RUNNING, me.replica = nullptr, "there is a replica");
    BREAKS(LOG_LOST, me.machine = present, "no store open");
    BREAKS(HELD, me.disk = nullptr, "the threads run");
    BREAKS(RUNNING, me.forming = present, "looks for a cluster");
    BREAKS(FORMING, member_name_cluster(&me, rig->cluster_id), "the cluster is known");
    BREAKS(LOG_LOST, me.id = SELF, "takes the id");
    BREAKS(RUNNING, me.id = LEADER, "the member's id");
}

static void broken_healing_is_named(void)
{
    BREAKS(RUNNING, healing.task = TASK_LOST_LOG, "being given up");
    BREAKS(HELD, healing.task = TASK_REPAIR, "needs a replica");
    BREAKS(RUNNING, healing.transfer.from = &source, "fetches a state");
    BREAKS(RUNNING, healing.extent = EXTENT_ABSENT, "is absent");
    BREAKS(RUNNING, healing.extent = EXTENT_HALTED, "the replica halts");
    BREAKS(STATELESS, healing.record.need = REPAIR_NOTHING, "has a finding");
    BREAKS(RUNNING, healing.hidden = true, "is hidden");
    BREAKS(RUNNING, healing.record.need = REPAIR_MOVING, "being moved");
}

/* ---- deletions ---- */

static void make_room(int sender)
{
    heal_assert_expendable(&me, (raft_id)sender);
}

static void room_needs_its_proof(void)
{
    enum { PROVED, DIVERGED, CONFLICT, UNRECORDED, HIDDEN, OFF, ALONE, BACKUP, STRANGER, ROWS };
    for (int i = 0; i < ROWS; i++) {
        case_row("row %d", i);
        arrange(MEMBER_STATELESS);
        source.node.id = LEADER;
        healing.transfer = (struct transfer){.from = &source, .is_snapshot = i != BACKUP};
        if (i == DIVERGED || i == CONFLICT)
            healing.record.need = i == DIVERGED ? REPAIR_DIVERGED : REPAIR_CONFLICT;
        healing.recorded = i != UNRECORDED;
        healing.hidden = i == HIDDEN;
        healing.has_other_members = i != ALONE;
        me.options.heal = i == OFF ? MEMBER_HEAL_OFF : MEMBER_HEAL_STATE;
        CHECK_EQ(fails_assertion(make_room, i == STRANGER ? 3 : LEADER), i != PROVED);
    }
}

static void delete_current(int what)
{
    snapshots_delete(&snapshots, (enum deletion)what, me.kv_generation + (what == DELETE_OTHERS));
}

static void open_state_is_never_deleted(void)
{
    arrange(MEMBER_RUNNING);
    CHECK(fails_assertion(delete_current, DELETE_RECEIVED));
    CHECK(fails_assertion(delete_current, DELETE_OTHERS));
    CHECK(fails_assertion(delete_current, DELETE_DAMAGED));
}

static const struct test_case cases[] = {
    {"a member takes only the transitions of the diagram", only_drawn_transitions},
    {"a transition checks that the replica fits the state", transition_checks_replica},
    {"the state follows the extent of the damage", state_follows_extent},
    {"the service follows the state and the replica", service_follows_state},
    {"a sound member keeps the invariants", sound_members_pass},
    {"each broken invariant of the parts is named", broken_parts_are_named},
    {"each broken invariant of healing is named", broken_healing_is_named},
    {"making room asserts its proof", room_needs_its_proof},
    {"the deletion of an open state fails an assertion", open_state_is_never_deleted},
};
CASES_MAIN(cases)
