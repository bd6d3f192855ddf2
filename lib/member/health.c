/* Whether a member admits a request, whether it is ready, and how healthy its cluster is. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/member/copies.h"
#include "lib/member/joining.h"
#include "lib/member/listed_nodes.h"
#include "lib/member/member_internal.h"
#include "lib/member/timings.h"
#include "lib/replica/hand_over.h"
#include "lib/replica/lag_trend.h"
#include "lib/replica/ticks.h"

enum { LEASES_OVERDUE_MS = 5000 }; /* leases may end this late without a report */

/* ---- admission ---- */

/* No other member can serve the request, and no repair will come, so clients are not to try again. */
static int refuse_for_good(const struct member *me, struct err *err)
{
    struct buf why;
    buf_init(&why, 4096);
    heal_describe_task(me, &why);
    err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s", (const char *)why.data);
    buf_release(&why);
    return ERR_CORRUPT;
}

static int refuse_while_forming(struct member *me, struct err *err)
{
    struct buf why;
    buf_init(&why, 4096);
    forming_describe(me, &why);
    err_set(err, ERR_NO_LEADER, "%s%s", heal_refuses_clients(me) ? "" : "no cluster yet: ",
            why.len > 0 ? (char *)why.data : "");
    buf_release(&why);
    return ERR_NO_LEADER;
}

static int judge_service(struct member *me, unsigned access, struct err *err)
{
    switch (member_service(me)) {
    case SERVICE_HELD: return err_set(err, ERR_NO_LEADER, "%s", copies_why_held(me));
    case SERVICE_REPAIRING:
    case SERVICE_NO_CLUSTER:
        return heal_has_halted_alone(me) ? refuse_for_good(me, err) : refuse_while_forming(me, err);
    case SERVICE_CLOSED:
        return err_set(err, ERR_NO_LEADER, "not serving yet: %s", dropin_describe(me));
    case SERVICE_GATED:
        if (access & API_BEFORE_SWITCH)
            break;
        return member_leader(me) ? err_caused(err, ERR_NO_LEADER, CAUSE_OLD_FORMAT,
                                              "not serving yet: %s", upgrade_describe(me))
                                 : err_set(err, ERR_NO_LEADER, "no leader is known");
    case SERVICE_FULL: break;
    }
    return 0;
}

int member_admit(struct member *me, unsigned access, const struct api_caller *caller,
                 struct err *err)
{
    if (caller->cluster && member_knows_cluster(me) &&
        strcasecmp(caller->cluster, me->site.cluster) != 0) {
        return err_set(err, ERR_WRONG_CLUSTER, "this is cluster %s, not %.40s", me->site.cluster,
                       caller->cluster);
    }
    const int code = access & API_BEFORE_CLUSTER ? 0 : judge_service(me, access, err);
    if (code != 0)
        return code;
    if (!me->faults && (access & API_NEEDS_FAULTS)) {
        return err_set(err, ERR_FORBIDDEN, "faults are not enabled here: %s",
                       me->options.etcd ? "raftkv-etcd has no faults"
                                        : "start the node with --enable-faults");
    }
    if (me->faults && !(access & API_WHILE_PAUSED) && faults_have(me->faults, API_FAULT_PAUSE))
        return err_caused(err, ERR_SHUTTING_DOWN, CAUSE_PAUSED, "%s is stopped by a fault",
                          me->options.name);
    if (me->faults && caller->member && faults_have(me->faults, API_FAULT_ISOLATE))
        return err_caused(err, ERR_NO_LEADER, CAUSE_CUT_OFF, "%s is cut off by a fault",
                          me->options.name);
    return 0;
}

bool member_explain(const struct member *me, const struct api_error *e, struct api_error *out)
{
    struct err err;
    char why[512];
    if (e->code == ERR_NO_LEADER && heal_has_halted_alone(me)) { /* it was admitted before that */
        refuse_for_good(me, &err);
        api_error_from(out, &err, e->outcome);
        return true;
    }
    if (e->code != ERR_NO_LEADER || !member_has_replica(me) ||
        !availability_majority_missing(me, why, sizeof(why)) || strstr(e->message, why))
        return false;
    err_set(&err, e->code, "%s: %s", e->message, why);
    *out = *e;
    memcpy(out->message, err.text, sizeof(out->message));
    return true;
}

/* ---- readiness ---- */

struct failure {
    int cause; /* CAUSE_NONE if the check has passed */
    const char *text;
};

static struct failure failure_if(bool fails, int cause, const char *text)
{
    return fails ? (struct failure){cause, text} : (struct failure){CAUSE_NONE, nullptr};
}

/* Returns why this node serves no clients yet. A node without a cluster has its own checks. */
static struct failure not_open(const struct member *me)
{
    if (member_state(me) == MEMBER_HELD)
        return (struct failure){member_seeks_original(me) ? CAUSE_SEEKS_ORIGINAL
                                                          : CAUSE_RUNS_ON_COPY,
                                copies_why_held(me)};
    if (heal_is_unrepaired(me))
        return (struct failure){CAUSE_STATE_WITHOUT_SOURCE, heal_has_halted_alone(me)
                                                                ? MEMBER_HALTED_ALONE
                                                                : MEMBER_UNREPAIRED};
    if (heal_refuses_clients(me))
        return (struct failure){CAUSE_REPAIRING, MEMBER_REPAIRING};
    if (dropin_closed(me))
        return (struct failure){CAUSE_NOT_OPEN, dropin_describe(me)};
    return failure_if(member_has_replica(me) && joining_lacks_users(me), CAUSE_JOINING,
                      "this node is joining, and has not applied its own addition yet");
}

static bool is_open(const struct member *me)
{
    return not_open(me).cause == CAUSE_NONE;
}

/* Returns whether this node is a learner that is to become a voter. A rollout that took such a
 * learner for ready could stop a voter too early. etcd's tools have their own checks. */
static bool awaits_promotion(const struct member *me)
{
    const struct raft_member *self =
        member_has_replica(me) && !me->dropin
            ? raft_configuration_find(raft_configuration_latest(replica_raft(me->replica)), me->id)
            : nullptr;
    return self && (self->flags & (RAFT_VOTER | RAFT_AUTO_PROMOTE)) == RAFT_AUTO_PROMOTE;
}

static bool is_ready(const struct member *me, const struct health_verdict *v)
{
    return v->ready && !upgrade_awaited(me) && is_open(me) && !awaits_promotion(me);
}

static void add_check(struct problems *out, const char *check, struct failure f)
{
    if (f.cause == CAUSE_NONE)
        problems_add_check(out, PROBLEM_NONE, CAUSE_NONE, check, "ok");
    else
        problems_add_check(out, PROBLEM_FAILURE, f.cause, check, "%s", f.text);
}

/* Returns the text of the failed "leader" check, or NULL if a leader is known and reachable. */
static const char *leader_missing(const struct member *me, const struct health_verdict *v,
                                  char *out, size_t bytes)
{
    char why[512];
    if (v->fails[HEALTH_LEADER_MISSED]) {
        const struct member_address *leader = member_leader(me);
        snprintf(out, bytes, "this node hears from its leader %s, but does not reach it at %s",
                 leader->name, leader->url);
        return out;
    }
    if (!v->fails[HEALTH_NO_LEADER])
        return nullptr;

    if (replica_not_yet_member(me->replica)) {
        return "no leader is known, and this node is in no committed configuration that it knows "
               "of; it is waiting to be added";
    }
    if (!availability_majority_missing(me, why, sizeof(why)))
        return "no leader is known";
    snprintf(out, bytes, "no leader is known: %s", why);
    return out;
}

/* Returns the first failure in the range `first` to `last` that the node has. */
static struct failure first_failure(const struct health_verdict *v, int first, int last)
{
    static const struct failure failures[HEALTH_FAILURES] = {
        [HEALTH_PAUSED] = {CAUSE_PAUSED, "this node is stopped by a fault"},
        [HEALTH_STOPPING] = {CAUSE_STOPPING, "this node is shutting down"},
        [HEALTH_REMOVED] = {CAUSE_REMOVED, "this node was removed"},
        [HEALTH_NOTHING_APPLIED] = {CAUSE_NOTHING_APPLIED, "no log entry has been applied yet"},
        [HEALTH_INSTALLING] = {CAUSE_INSTALLING_SNAPSHOT, "a snapshot is being installed"},
        [HEALTH_LACKS_SPACE] = {CAUSE_NO_SPACE_FOR_SNAPSHOT,
                                "this node needs a snapshot, and lacks the disk space for it"},
        [HEALTH_LACKS_STATE] = {CAUSE_AWAITS_SNAPSHOT,
                                "this node waits for a copy of the state (a snapshot)"},
        [HEALTH_DIVERGED] = {CAUSE_DIVERGED, "this node's state differs from that of a majority"},
        [HEALTH_WRITE_HANGS] = {CAUSE_WRITE_HANGS, "a write to the disk hangs"},
        [HEALTH_FLUSH_HANGS] = {CAUSE_FLUSH_HANGS,
                                "the write buffer is full, and its flush to kv.db hangs"},
        [HEALTH_READ_HANGS] = {CAUSE_READ_HANGS, "a read from the disk hangs"},
    };
    for (int i = first; i <= last; i++)
        if (v->fails[i])
            return failures[i];
    return (struct failure){CAUSE_NONE, nullptr};
}

static struct failure lag_of(const struct member *me, const struct health_verdict *v)
{
    if (v->fails[HEALTH_LAGS] && replica_falls_behind(me->replica))
        return (struct failure){
            CAUSE_FALLING_BEHIND,
            "this node keeps falling behind its leader, so it cannot serve linearizable reads"};
    return failure_if(
        v->fails[HEALTH_LAGS], CAUSE_CATCHING_UP,
        "this node has not caught up with its leader, so it cannot serve linearizable reads");
}

static void describe_checks(struct member *me, const struct health_verdict *v, struct problems *out)
{
    char why[LIMIT_URL_BYTES + 600];
    struct buf forming;
    if (member_state(me) == MEMBER_HELD) {
        add_check(out, "cluster", not_open(me));
        return;
    }
    if (member_service(me) <= SERVICE_NO_CLUSTER) {
        buf_init(&forming, API_REPORT_BYTES);
        const int cause = forming_describe(me, &forming);
        problems_add_check(out, PROBLEM_FAILURE, cause,
                           heal_refuses_clients(me) ? "repair" : "cluster", "%s",
                           forming.data ? (const char *)forming.data : "");
        buf_release(&forming);
        if (member_has_replica(me))
            heal_describe(me, out);
        return;
    }
    const char *no_leader = leader_missing(me, v, why, sizeof(why));
    add_check(out, "cluster", not_open(me));
    add_check(out, "running", first_failure(v, HEALTH_PAUSED, HEALTH_STOPPING));
    add_check(out, "member",
              v->fails[HEALTH_REMOVED]
                  ? first_failure(v, HEALTH_REMOVED, HEALTH_REMOVED)
                  : failure_if(awaits_promotion(me), CAUSE_AWAITS_PROMOTION,
                               "this node is a learner that awaits its promotion"));
    add_check(out, "leader",
              copies_doubt(me)
                  ? (struct failure){CAUSE_MAY_BE_COPY, copies_why_held(me)}
                  : failure_if(no_leader != nullptr,
                               v->fails[HEALTH_LEADER_MISSED] ? CAUSE_LEADER_UNREACHABLE
                                                              : CAUSE_NO_LEADER,
                               no_leader));
    add_check(out, "state",
              v->fails[HEALTH_NOTHING_APPLIED]
                  ? first_failure(v, HEALTH_NOTHING_APPLIED, HEALTH_NOTHING_APPLIED)
              : upgrade_awaited(me) ? (struct failure){CAUSE_OLD_FORMAT, upgrade_describe(me)}
                                    : lag_of(me, v));
    add_check(out, "snapshot", first_failure(v, HEALTH_INSTALLING, HEALTH_LACKS_STATE));
    add_check(out, "digest",
              heal_has_conflict(me) ? (struct failure){CAUSE_COMMIT_CONFLICT, MEMBER_CONFLICT}
                                    : first_failure(v, HEALTH_DIVERGED, HEALTH_DIVERGED));
    add_check(out, "disk", first_failure(v, HEALTH_WRITE_HANGS, HEALTH_READ_HANGS));
    add_check(out, "space", failure_if(v->full, CAUSE_DISK_FULL, "the disk is nearly full"));
    availability_describe(me, true, out);
    copies_describe(me, out);
    listed_nodes_describe(me, out);
    heal_describe(me, out);
}

static void describe_faults(const struct member *me, struct problems *out)
{
    struct buf kinds;
    if (faults_count(me->faults) == 0)
        return;
    buf_init(&kinds, API_REPORT_BYTES);
    for (enum api_fault_kind kind = 0; kind < API_FAULT_KINDS; kind++)
        if (faults_have(me->faults, kind))
            buf_printf(&kinds, "%s%s", kinds.len > 0 ? ", " : "", api_fault_kind_name(kind));
    const bool isolated = faults_have(me->faults, API_FAULT_ISOLATE);
    if (kinds.len > 0) /* a fault may have ended meanwhile, on another thread */
        problems_add_check(out, PROBLEM_WARNING, isolated ? CAUSE_CUT_OFF : CAUSE_FAULT_INJECTED,
                           "faults", "injected faults are active (%s)", (const char *)kinds.data);
    buf_release(&kinds);
}

bool member_ready(struct member *me, struct problems *out)
{
    struct health_verdict v = availability_judge(me, false);
    if (out) {
        describe_checks(me, &v, out);
        describe_faults(me, out);
    }
    return is_ready(me, &v);
}

bool member_serves(struct member *me)
{
    const struct health_verdict v = availability_judge(me, false);
    if (!v.full)
        return is_ready(me, &v);
    return member_leader(me) && !member_stopping(me) && is_open(me) && !upgrade_awaited(me) &&
           !replica_lags(me->replica, clock_now_us());
}

/* ---- health ---- */

static bool describe_leases(const struct member *me, struct problems *problems)
{
    const uint64_t late_ms = replica_leases_overdue_ms(me->replica, clock_now_us());
    if (late_ms > LEASES_OVERDUE_MS)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_LEASES_OVERDUE, nullptr,
                     "leases end late: the oldest has been due for %.1f s, and its keys can still "
                     "be read",
                     (double)late_ms / 1000);
    return late_ms > LEASES_OVERDUE_MS;
}

void member_health(struct member *me, struct api_health *out, struct problems *problems)
{
    static const char *const statuses[] = {
        [HEALTH_UNAVAILABLE] = "unavailable", [HEALTH_DEGRADED] = "degraded", [HEALTH_OK] = "ok"};
    char why[512];
    availability_poll(me, clock_now_us());
    struct health_verdict v = availability_judge(me, peer_errors_describe(me, problems));
    const struct failure lag = lag_of(me, &v);
    if (lag.cause != CAUSE_NONE)
        problems_add(problems, PROBLEM_FAILURE, lag.cause, nullptr, "%s", lag.text);
    const struct failure closed =
        is_open(me) && upgrade_awaited(me) && v.status != HEALTH_UNAVAILABLE
            ? (struct failure){CAUSE_OLD_FORMAT, upgrade_describe(me)}
            : not_open(me);
    if (closed.cause != CAUSE_NONE) {
        v.status = HEALTH_UNAVAILABLE;
        problems_add(problems, PROBLEM_FAILURE, closed.cause, nullptr, "%s", closed.text);
    }
    v.writable &= closed.cause == CAUSE_NONE &&
                  !(member_has_replica(me) && replica_header(me->replica)->over_quota);
    *out = (struct api_health){.status = statuses[v.status],
                               .serves = v.status != HEALTH_UNAVAILABLE,
                               .ready = is_ready(me, &v),
                               .writable = v.writable,
                               .fault_tolerance = v.fault_tolerance};
    if (member_has_replica(me)) {
        availability_describe(me, false, problems);
        if (timings_describe(me, problems) && v.status == HEALTH_OK)
            out->status = statuses[HEALTH_DEGRADED];
        if (v.writable && describe_leases(me, problems))
            out->status = statuses[HEALTH_DEGRADED];
        snapshots_describe(me, v.writable, problems);
        if (availability_majority_missing(me, why, sizeof(why)))
            problems_add(problems, PROBLEM_FAILURE, CAUSE_NO_MAJORITY, nullptr, "%s", why);
        snprintf(out->leader, sizeof(out->leader), "%s",
                 member_name_of(me, raft_leader(replica_raft(me->replica))));
        out->member_count = replica_membership(me->replica)->configuration.count;
    }
}
