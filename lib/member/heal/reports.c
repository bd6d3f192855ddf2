/* The texts and figures of self-healing. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/member/heal/heal_internal.h"

#define UNREPAIRED "it is not repaired, because the node runs with "

enum { LINE_BYTES = 4 * ERR_TEXT_BYTES };

void heal_log(enum log_level level, const char *event, const char *what, const char *cause)
{
    char quoted[LINE_BYTES], quoted_cause[2 * ERR_TEXT_BYTES];
    log_write(level, event, "what=%s%s%s", log_quote(what, quoted, sizeof(quoted)),
              cause ? " cause=" : "",
              cause ? log_quote(cause, quoted_cause, sizeof(quoted_cause)) : "");
}

void heal_report(struct healing *h, bool progress, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(h->activity, sizeof(h->activity), fmt, ap);
    va_end(ap);
    h->activity_cause = CAUSE_NONE;
    if (!progress && strcmp(h->activity, h->logged_activity) != 0) {
        memcpy(h->logged_activity, h->activity, sizeof(h->logged_activity));
        heal_log(LOG_WARN, "repair waits", h->activity, nullptr);
    }
}

int heal_describe_task(const struct member *me, struct buf *out)
{
    const struct healing *h = me->healing;
    const char *doing =
        h->task != TASK_NONE ? h->activity : "it applies the entries after the new state";
    if (heal_is_unrepaired(me)) {
        buf_printf(out, "%s: %s",
                   heal_has_halted_alone(me) ? MEMBER_HALTED_ALONE : MEMBER_UNREPAIRED,
                   h->failure.text);
        return CAUSE_STATE_WITHOUT_SOURCE;
    }
    buf_printf(out, "this node is repairing its %s: %s",
               member_state(me) == MEMBER_LOG_LOST ? "log" : "state", doing);
    return h->task != TASK_NONE && h->activity_cause != CAUSE_NONE ? h->activity_cause
                                                                   : CAUSE_REPAIRING;
}

bool heal_is_unrepaired(const struct member *me)
{
    return me->healing->task == TASK_NONE && me->healing->extent != EXTENT_USABLE;
}

bool heal_has_halted_alone(const struct member *me)
{
    return member_has_replica(me) && heal_is_unrepaired(me) &&
           replica_membership(me->replica)->configuration.count == 1;
}

bool heal_state_is_damaged(const struct member *me)
{
    return me->healing->record.need == REPAIR_DAMAGED;
}

static bool is_at_limit(const struct member *me)
{
    return me->options.heal != MEMBER_HEAL_OFF &&
           repair_record_today(&me->healing->record, clock_wall_ms()) >= me->options.heal_limit;
}

static const char *const prospects[CAUSES] = {
    [CAUSE_STATE_REPAIRS_STOPPED] = "it is not repaired, because the repairs have stopped",
    [CAUSE_STATE_WITHOUT_SOURCE] = "it cannot be fetched from another member",
    [CAUSE_STATE_DAMAGED] = "it is being repaired",
};

void heal_describe(const struct member *me, struct problems *checks)
{
    const struct healing *h = me->healing;
    const uint64_t today = repair_record_today(&h->record, clock_wall_ms());
    char device[DAMAGED_DEVICE_BYTES];
    if (member_has_replica(me) && heal_state_is_damaged(me) && !heal_has_halted_alone(me)) {
        const int prospect = findings_judge(me->healing).cause;
        const char *unrepaired =
            me->options.etcd ? UNREPAIRED "RAFTKV_HEAL=off" : UNREPAIRED "--heal off";
        problems_add_check(checks, PROBLEM_WARNING, prospect, "damage",
                           "its state is damaged (%s); %s", h->record.cause,
                           me->options.heal == MEMBER_HEAL_OFF ? unrepaired : prospects[prospect]);
    }
    replaced_describe(h, checks);
    if (h->task == TASK_REPAIR && !heal_refuses_clients(me))
        problems_add_check(checks, PROBLEM_WARNING,
                           h->activity_cause != CAUSE_NONE ? h->activity_cause : CAUSE_REPAIRING,
                           "repair", "this node is repairing its state: %s", h->activity);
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
    out->scrubbed_bytes = scrubs_bytes(h->scrubs);
    out->repairs = h->record.repairs;
    out->repairs_today = repair_record_today(&h->record, clock_wall_ms());
    out->commit_conflict = heal_has_conflict(me);
    out->state_damaged = heal_state_is_damaged(me);
    out->log_damaged = h->log_damaged_to > 0 || h->task == TASK_LOST_LOG;
    out->repairs_stopped = is_at_limit(me) || heal_replacements_stopped(me);
    out->replacements_today = replaced_today(h, nullptr);
    out->repairing = member_state(me) == MEMBER_LOG_LOST || h->record.need == REPAIR_REPLACING ||
                     h->transfer.from || (h->task == TASK_REPAIR && h->extent != EXTENT_USABLE);
}
