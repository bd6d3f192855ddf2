/* The texts and figures of self-healing. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/member/heal/heal_internal.h"

enum { LINE_BYTES = 4 * ERR_TEXT_BYTES };

void heal_log(enum log_level level, const char *event, const char *what, const char *cause)
{
    char quoted[LINE_BYTES], quoted_cause[2 * ERR_TEXT_BYTES];
    log_write(level, event, "what=%s%s%s", log_quote(what, quoted, sizeof(quoted)),
              cause ? " cause=" : "",
              cause ? log_quote(cause, quoted_cause, sizeof(quoted_cause)) : "");
}

void heal_say(struct healing *h, bool progress, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(h->doing, sizeof(h->doing), fmt, ap);
    va_end(ap);
    h->doing_cause = CAUSE_NONE;
    if (!progress && strcmp(h->doing, h->said) != 0) {
        memcpy(h->said, h->doing, sizeof(h->said));
        heal_log(LOG_WARN, "repair waits", h->doing, NULL);
    }
}

int heal_describe_task(const struct member *me, struct buf *out)
{
    const struct healing *h = me->healing;
    buf_printf(out, "this node is repairing its %s: %s", h->task == TASK_FETCH ? "state" : "log",
               h->doing);
    return h->doing_cause != CAUSE_NONE ? h->doing_cause : CAUSE_REPAIRING;
}

bool heal_state_is_damaged(const struct member *me)
{
    return me->healing->record.need == REPAIR_DAMAGED;
}

uint32_t heal_other_voters(const struct member *me, const struct raft_configuration *c)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < c->count; i++)
        voters += c->members[i].id != me->id && (c->members[i].flags & RAFT_VOTER);
    return voters;
}

bool heal_has_source(const struct member *me)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    for (uint32_t i = 0; i < c->count; i++) {
        const raft_id id = c->members[i].id;
        if (id != me->id && peer_trouble_of(&me->availability.health.troubles, id) == PEER_WELL)
            return true;
    }
    return false;
}

/* Another voter can send the snapshot, and may need this member's vote meanwhile. A restart of the only voter interrupts
 * the whole cluster, so findings.c decides on it. */
bool heal_serves_despite_damage(const struct member *me)
{
    return me->replica && heal_state_is_damaged(me) &&
           (heal_other_voters(me, raft_configuration_latest(replica_raft(me->replica))) > 0 ||
            me->options.heal != MEMBER_HEAL_OFF);
}

static bool is_at_limit(const struct member *me)
{
    return me->options.heal != MEMBER_HEAL_OFF &&
           repair_record_today(&me->healing->record, clock_wall_ms()) >= me->options.heal_limit;
}

static int prospect_of(const struct member *me)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    const struct raft_member *m = raft_configuration_find(c, me->id);
    const uint32_t others = heal_other_voters(me, c);
    if (is_at_limit(me))
        return CAUSE_STATE_REPAIRS_STOPPED;
    if (!me->healing->possible || (others == 0 && !heal_has_source(me)))
        return CAUSE_STATE_WITHOUT_SOURCE;
    if (m && (m->flags & RAFT_VOTER) && others < 2 && heal_has_source(me))
        return CAUSE_STATE_WITHOUT_MAJORITY;
    return CAUSE_STATE_DAMAGED;
}

static const char *const prospects[CAUSES] = {
    [CAUSE_STATE_REPAIRS_STOPPED] = "it is not repaired, because the repairs have stopped",
    [CAUSE_STATE_WITHOUT_SOURCE] = "it cannot be fetched from another member",
    [CAUSE_STATE_WITHOUT_MAJORITY] =
        "it is not repaired yet, because the cluster has no majority without this member",
    [CAUSE_STATE_DAMAGED] =
        "it is repaired as soon as the cluster can spare this member, and another has a sound one",
};

void heal_describe(const struct member *me, struct problems *checks)
{
    const struct healing *h = me->healing;
    const uint64_t today = repair_record_today(&h->record, clock_wall_ms());
    char device[DAMAGED_DEVICE_BYTES];
    if (me->replica && heal_state_is_damaged(me)) {
        const int prospect = prospect_of(me);
        problems_add_check(checks, PROBLEM_WARNING, prospect, "damage",
                           "its state is damaged (%s); %s", h->record.cause, prospects[prospect]);
    }
    replaced_describe(h, checks);
    if (h->log_damaged_to > 0)
        problems_add_check(checks, PROBLEM_WARNING, CAUSE_LOG_DAMAGED, "damage",
                           "its log is damaged (%s)", h->log_cause);
    if (today > 0) {
        const bool stopped = is_at_limit(me);
        problems_add_check(
            checks, PROBLEM_WARNING, stopped ? CAUSE_REPAIRS_STOPPED : CAUSE_REPAIRED, "repair",
            "it has been repaired %" PRIu64 " time%s within a day%s; "
            "its disk is %s, and the last cause was: %s",
            today, today == 1 ? "" : "s", stopped ? ", so the repairs have stopped" : "",
            damaged_device(me->dir, device), h->record.cause);
    }
}

void heal_stats(const struct member *me, struct member_stats *out)
{
    const struct healing *h = me->healing;
    out->scrubbed_bytes = h->scrubbed_bytes;
    out->repairs = h->record.repairs;
    out->repairs_today = repair_record_today(&h->record, clock_wall_ms());
    out->commit_conflict = heal_has_conflict(me);
    out->state_damaged = heal_state_is_damaged(me);
    out->log_damaged = h->log_damaged_to > 0 || h->task == TASK_LOST_LOG;
    out->repairing = heal_holds(me) || h->record.need == REPAIR_REPLACING;
    out->repairs_stopped = is_at_limit(me) || heal_replacements_stopped(me);
    out->replacements_today = replaced_today(h, NULL);
}
