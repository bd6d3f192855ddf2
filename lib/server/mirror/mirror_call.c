/* The status of a mirror, and the changes that an operator asks for; see mirror_internal.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/kv/watch/join.h"
#include "lib/net/url.h"
#include "lib/server/mirror/mirror_internal.h"

/* ---- the status ---- */

static bool is_bound(const struct mover *m)
{
    const struct mirror_side *mine = &m->record.side;
    return mirror_bound(member_cluster(m->server->member), mine, mine->partner, &m->watch.theirs);
}

/* Returns why the mirror cannot go on without an operator, or NULL. */
static const char *breakage(const struct mover *m)
{
    const struct mover_watch *w = &m->watch;
    const struct mirror_side *mine = &m->record.side;
    bool begun = mine->role == MIRROR_STANDBY || m->record.position.cursor_len > 0;
    if (mine->role == MIRROR_DEPOSED)
        return "the standby has been promoted, so this cluster has stopped serving; 'raftkv-ctl "
               "mirror lost' prints the writes that the standby lacks";
    if (w->refusal == ERR_COMPACTED)
        return "the primary no longer has the changes that the standby lacks; stop the mirror, and "
               "start it again with an empty standby and, if necessary, a larger --mirror-history "
               "or more free disk space at the primary";
    if (w->refusal == ERR_FUTURE_VERSION)
        return "the standby has a later version than the primary, whose disks must have been set "
               "back; stop the mirror, and decide which of the two to keep";
    if (w->refusal != 0)
        return "the primary has sent changes that do not fit the standby's state; stop the mirror, "
               "and start it again with an empty standby";
    if (w->heard_us > 0 && begun && !is_bound(m))
        return "the mirror has been stopped at the primary; this cluster keeps its last state";
    if (w->heard_us > 0 && mine->role == MIRROR_STANDBY && mirror_is_source(w->theirs.role) &&
        w->theirs.epoch > mine->epoch)
        return "the keys have changed hands since this cluster last followed them; start the "
               "mirror "
               "again with an empty standby";
    return nullptr;
}

static void describe_problem(const struct mover *m, struct api_mirror *out)
{
    const struct mover_watch *w = &m->watch;
    const char *broken = breakage(m);
    bool silent = out->silent_ms >= MIRROR_SILENT_US / 1000;
    bool follows = !mirror_owns(out->side.role);
    out->broken = broken != nullptr;
    if (broken)
        snprintf(out->problem, sizeof(out->problem), "%s", broken);
    else if (silent)
        snprintf(out->problem, sizeof(out->problem), "the %s does not answer%s%.440s",
                 follows                             ? "primary"
                 : out->side.role == MIRROR_PROMOTED ? "former primary may still take writes, and"
                                                     : "standby",
                 w->trouble[0] ? ": " : "", w->trouble);
    else if (w->heard_us > 0 && !is_bound(m))
        snprintf(out->problem, sizeof(out->problem),
                 "the other cluster does not have this one as its partner; run 'raftkv-ctl mirror "
                 "start' again");
    else if (follows && out->lag_ms >= MIRROR_SILENT_US / 1000)
        snprintf(out->problem, sizeof(out->problem), "%s", w->trouble);
    if (out->problem[0])
        out->cause = broken                                 ? CAUSE_MIRROR_BROKEN
                     : w->trouble[0] && w->trouble_is_space ? CAUSE_MIRROR_DISK_FULL
                                                            : CAUSE_MIRROR_STALLED;
}

static void describe_partner(const struct mover *m, struct api_mirror *out)
{
    const struct mover_watch *w = &m->watch;
    uint64_t now_us = clock_now_us();
    out->partner_heard = w->heard_us > 0;
    out->partner_role = w->theirs.role;
    out->partner_version = w->theirs.version;
    out->silent_ms = (now_us - (w->heard_us > 0 ? w->heard_us : w->since_us)) / 1000;
    out->lag_ms = (now_us - w->since_us) / 1000;
    if (out->side.role == MIRROR_STANDBY && w->caught_us > 0) {
        out->lag_known = true;
        out->lag_ms = (now_us - w->caught_us) / 1000;
    } else if (mirror_is_source(out->side.role) && w->their_lag_us > 0) {
        out->lag_known = true;
        out->lag_ms = w->their_lag_ms + (now_us - w->their_lag_us) / 1000;
    }
}

void mirror_describe(const struct server *s, struct api_mirror *out)
{
    const struct mover *m = s->mover;
    *out = (struct api_mirror){
        .cluster = member_cluster(s->member), .side = m->record.side, .copied = m->record.copied};
    memcpy(out->urls, m->record.urls, sizeof(out->urls));
    if (mirror_takes_writes(out->side.role))
        out->side.version = s->site->applied(s->site);
    if (out->side.role == MIRROR_NONE)
        return;
    if (m->term > 0 && out->side.role != MIRROR_DEPOSED)
        describe_partner(m, out);
    describe_problem(m, out);
}

static void respond_status(struct kv_read *r, struct api_response *response)
{
    struct mover *m = r->request.server->mover;
    mirror_describe(m->server, &m->described);
    response->mirror = &m->described;
}

void mirror_status_serve(struct server *s, struct api_call *call)
{
    mover_read(s, call, respond_status);
}

/* ---- the reasons for refusing a change ---- */

static const char *const role_obstacles[MIRROR_ROLES] = {
    [MIRROR_NONE] = "this cluster has no mirror",
    [MIRROR_SOURCE] = "this cluster is the primary of a mirror",
    [MIRROR_SEALED] = "this cluster is handing its keys over to its standby",
    [MIRROR_COPYING] = "this cluster is a standby whose copy is not complete",
    [MIRROR_STANDBY] = "this cluster is a standby",
    [MIRROR_PROMOTED] =
        "this cluster has been promoted, and its former primary has not heard of it yet",
    [MIRROR_DEPOSED] = "this cluster has stopped serving, because its standby has been promoted",
};

static const char *const step_needs[MIRROR_STEPS] = {
    [MIRROR_FOLLOW] = "a new standby must be a cluster without a mirror",
    [MIRROR_OFFER] = "a cluster can have only one mirror; stop the present one first",
    [MIRROR_SEAL] = "a switch begins at the primary",
    [MIRROR_PROMOTE] = "only a standby with a complete copy can be promoted",
    [MIRROR_STOP] = "a mirror is stopped at its primary",
};

/* A switch that cannot succeed would only pause the writes. */
static int judge_switch(const struct mover *m, const struct api_mirror *now, struct err *err)
{
    if (now->problem[0])
        return err_set(err, ERR_CONFLICT, "not switched: %.490s", now->problem);
    if (!now->partner_heard)
        return ERR_AGAIN;
    if (now->partner_role == MIRROR_COPYING)
        return err_set(err, ERR_CONFLICT, "not switched: the standby's copy is not complete");
    if (m->watch.their_lag_us < m->watch.heard_us) /* its new leader may be about to catch up */
        return ERR_AGAIN;
    if (now->lag_ms >= MIRROR_SEAL_US / 1000)
        return err_set(err, ERR_CONFLICT,
                       "not switched: the standby is %" PRIu64 " ms behind; try again when it has "
                       "caught up",
                       now->lag_ms);
    return 0;
}

/* The source counts as gone only after a silence, and as present only if it has spoken since the request. */
static int judge_promotion(const struct mover *m, const struct api_mirror *now, struct err *err)
{
    const struct mover_watch *w = &m->watch;
    if (now->silent_ms >= MIRROR_SILENT_US / 1000 || (w->heard_us > 0 && !is_bound(m)))
        return 0;
    if (w->heard_us <= m->change.call->request.received_us)
        return ERR_AGAIN;
    return err_set(err, ERR_CONFLICT,
                   "not promoted: the primary answers. Use 'raftkv-ctl mirror switch', which loses "
                   "nothing, or stop the mirror at the primary first");
}

/* Fails if only one of the two clusters uses TLS. Without TLS at both ends, either the copy could
 * never begin, or a node with TLS would take its data and its role from a partner that it has not
 * authenticated. Under raftkv-etcd, only the peer URLs matter. */
static int judge_schemes(const struct mover *m, struct slice urls, struct err *err)
{
    const struct member_options *o = member_options(m->server->member);
    const bool tls = o->etcd ? url_is_tls(o->advertise) : o->tls != nullptr;
    char list[MIRROR_URLS_BYTES];
    if (urls.len == 0 || o->tls_transition)
        return 0;
    snprintf(list, sizeof(list), "%.*s", (int)urls.len, (const char *)urls.data);
    for (char *rest = list; rest;) {
        const char *url = strsep(&rest, ",");
        if (url_is_tls(url) != tls)
            return err_set(err, ERR_CONFLICT,
                           "this cluster %s TLS%s, but its partner's address is %.255s; both "
                           "clusters must use TLS, or neither",
                           tls ? "uses" : "does not use", o->etcd ? " at its peer URLs" : "", url);
    }
    return 0;
}

/* Returns 0 if the step may be proposed, and ERR_AGAIN if that cannot be told yet. */
static int judge(const struct mover *m, const struct mirror_step *step, struct err *err)
{
    struct mirror_side side = m->record.side;
    struct api_mirror now;
    mirror_describe(m->server, &now);
    if (digest_equal(step->partner, now.cluster))
        return err_set(err, ERR_BAD_REQUEST, "a cluster cannot be its own partner");
    if (!mirror_take(&side, step))
        return err_set(err, ERR_CONFLICT, "%s: %s", role_obstacles[side.role],
                       step_needs[step->kind]);
    if (step->kind == MIRROR_FOLLOW &&
        join_judge(replica_header(member_replica(m->server->member)), err) != 0)
        return ERR_UPGRADE_PENDING;
    if (step->kind == MIRROR_SEAL)
        return judge_switch(m, &now, err);
    return step->kind == MIRROR_PROMOTE ? judge_promotion(m, &now, err)
                                        : judge_schemes(m, step->urls, err);
}

/* ---- a change ---- */

static void end_change(struct mover *m, const struct api_error *e)
{
    struct api_call *call = m->change.call;
    struct api_mirror now;
    m->change.call = nullptr;
    mirror_describe(m->server, &now);
    api_finish(call, &(struct api_response){.error = e, .mirror = &now});
}

static void fail(struct mover *m, int code, enum outcome outcome, const char *why)
{
    struct api_error e;
    api_error_set(&e, code, outcome, "%s", why);
    e.retryable &= code != ERR_CONFLICT && code != ERR_UPGRADE_PENDING;
    end_change(m, &e);
}

static void proposed(struct mover *m, int code, const struct api_error *e, uint64_t)
{
    if (e)
        end_change(m, e);
    else if (code == ERR_COMPACTED)
        fail(
            m, ERR_CONFLICT, OUTCOME_NOT_APPLIED,
            "a standby must be a new cluster, but this one has or has had keys, leases or indexes");
    else if (code != 0)
        fail(m, ERR_CONFLICT, OUTCOME_NOT_APPLIED,
             "the cluster's role has changed in the meantime");
    else
        m->change.phase = CHANGE_APPLIED;
}

static void begin_change(struct mover *m, bool late)
{
    const struct mirror_step *step = &m->change.call->request.mirror;
    struct err err;
    int code = m->term > 0 && mover_is_current(m) ? judge(m, step, &err) : ERR_AGAIN;
    if (code == 0) {
        m->change.phase = CHANGE_PROPOSED;
        m->change.epoch = m->record.side.epoch;
        if (step->kind != MIRROR_PROMOTE)
            mover_step(m, step, proposed, 0);
        else if (mover_promote(m, step->above, proposed, &err) != 0)
            fail(m, ERR_CONFLICT, OUTCOME_NOT_APPLIED, err.text);
    } else if (code != ERR_AGAIN) {
        fail(m, code, OUTCOME_NOT_APPLIED, err.text);
    } else if (m->term == 0) {
        fail(m, ERR_NO_LEADER, OUTCOME_NOT_APPLIED, "this node is no longer the leader");
    } else if (late) {
        fail(m, ERR_TIMEOUT, OUTCOME_NOT_APPLIED,
             "the state of the other cluster could not be learned in time; try again with a longer "
             "timeout");
    }
}

/* Ends the call of a change once the change is complete or has failed. A switch is complete when
 * the partner has opened. */
static void await_change(struct mover *m, bool late)
{
    const struct mirror_side *mine = &m->record.side, *theirs = &m->watch.theirs;
    bool switches = m->change.call->request.mirror.kind == MIRROR_SEAL;
    bool given = mine->epoch > m->change.epoch, current = mover_is_current(m);
    if (current &&
        (!switches || (given && m->watch.heard_us > 0 && mirror_is_source(theirs->role))))
        end_change(m, nullptr);
    else if (current && !given && mine->role != MIRROR_SEALED)
        fail(m, ERR_CONFLICT, OUTCOME_NOT_APPLIED,
             mine->role == MIRROR_SOURCE
                 ? "not switched: the standby did not catch up in time, so this cluster takes "
                   "writes again"
                 : "not switched: the cluster's role has changed in the meantime");
    else if (late || m->term == 0)
        fail(
            m, ERR_TIMEOUT, OUTCOME_UNKNOWN,
            given && switches
                ? "this cluster has handed its keys over, but the other one has not confirmed that "
                  "it serves them; it will as soon as the two can reach each other"
                : "the change has begun and goes on by itself; 'raftkv-ctl mirror status' shows "
                  "its result");
}

void mover_change_iterate(struct mover *m, uint64_t now_us)
{
    enum { POLL_US = 50000 }; /* a silence ends with no event */
    const struct api_call *call = m->change.call;
    if (!call)
        return;
    bool late = now_us >= call->request.received_us + call->request.timeout_ms * 1000;
    if (m->change.phase == CHANGE_PENDING)
        begin_change(m, late || call->responder->gone(call));
    else if (m->change.phase == CHANGE_APPLIED)
        await_change(m, late);
    mover_wake(m, now_us + POLL_US);
}

void mirror_change_serve(struct server *s, struct api_call *call)
{
    struct mover *m = s->mover;
    if (m->change.call) {
        api_refuse(call, ERR_CONFLICT, "another change of the mirror is in progress");
        return;
    }
    m->change = (struct mover_change){.call = call, .phase = CHANGE_PENDING};
    mover_wake(m, 0);
}
