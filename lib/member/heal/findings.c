/* What a running member knows to be wrong with its files, and when it restarts to repair them. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/restart.h"
#include "lib/member/heal/heal_internal.h"

enum {
    /* The others learn of a finding within this time. A small file has also been copied by then (kv_damage.c). */
    RESTART_DELAY_US = 2000000,
    /* Each damaged member with a lower id gets this long, and two election timeouts, to leave and be missed. */
    RESTART_TURN_US = 3000000,
    /* The wait after a repair has found no source. It doubles up to RETRY_DOUBLINGS times. */
    RETRY_US = 30000000,
    RETRY_DOUBLINGS = 6,
};

/* ---- findings ---- */

void findings_note(struct healing *h, enum repair_need need, const char *cause)
{
    pthread_mutex_lock(&h->mutex);
    h->record.need = need;
    h->record.member_id = h->member->id;
    h->record.generation = h->member->kv_generation;
    snprintf(h->record.cause, sizeof(h->record.cause), "%s", cause);
    pthread_mutex_unlock(&h->mutex);
    h->recorded = false;
}

void heal_state_damaged(struct member *me, const char *cause)
{
    struct healing *h = me->healing;
    if (h->record.need != REPAIR_NOTHING)
        return;
    findings_note(h, REPAIR_DAMAGED, cause);
    machine_flush_soon(me->machine, 0); /* starts the copy of the live data */
}

void heal_snapshot_failed(struct member *me)
{
    me->healing->snapshot_failed = heal_state_is_damaged(me);
}

bool heal_outlives_read(struct member *me, const struct err *err)
{
    struct healing *h = me->healing;
    if (!h->outlives_reads || !damage_is_meant(err))
        return false;
    pthread_mutex_lock(&h->mutex);
    if (!h->read_failed) {
        heal_log(LOG_ERROR, "read found damage", err->text, NULL);
        snprintf(h->read_cause, sizeof(h->read_cause), "%s", err->text);
        h->read_failed = true;
    }
    pthread_mutex_unlock(&h->mutex);
    return true;
}

void heal_log_damaged(struct member *me, struct log_damage damage, const char *cause)
{
    struct healing *h = me->healing;
    const bool sheds = damage.separable && me->options.heal != MEMBER_HEAL_OFF;
    if (h->log_damaged_to == 0 || sheds != h->log_sheds)
        heal_log(LOG_ERROR, "log damaged",
                 sheds ? "that part of the log is dropped as soon as kv.db has its entries"
                       : "this node cannot start again while its log has that part",
                 cause);
    h->log_damaged_to = damage.last > h->log_damaged_to ? damage.last : h->log_damaged_to;
    h->log_sheds = sheds;
    snprintf(h->log_cause, sizeof(h->log_cause), "%s", cause);
}

raft_index heal_log_shed(const struct member *me)
{
    return me->healing->log_sheds ? me->healing->log_damaged_to : 0;
}

static void forget(struct healing *h)
{
    struct repair_record r = h->record;
    r.need = REPAIR_NOTHING;
    r.due = false;
    r.deferrals = r.disputants[0] = r.disputants[1] = 0;
    h->snapshot_failed = false;
    h->read_failed = false;
    if (h->recorded && heal_record(h, &r, NULL) == 0)
        return;
    pthread_mutex_lock(&h->mutex);
    h->record = r;
    pthread_mutex_unlock(&h->mutex);
}

/* A quarantine must survive a restart in every mode, or the member would serve its state and could lose it. */
static void follow_quarantine(struct healing *h)
{
    struct member *me = h->member;
    if (!replica_diverged(me->replica))
        return;
    if (h->record.need != REPAIR_DIVERGED && !heal_has_conflict(me)) {
        findings_note(h, REPAIR_DIVERGED, "the digest of kv.db differs from that of a majority");
        machine_flush_soon(me->machine, replica_applied_index(me->replica));
    }
    if (!h->recorded)
        heal_record(h, &h->record, NULL);
}

void heal_snapshot_begins(struct member *me)
{
    follow_quarantine(me->healing);
}

int heal_snapshot_committed(struct member *me, struct err *err)
{
    return heal_keep_diverged(me->healing, err);
}

/* A snapshot replaces the state, and so does a copy of its live data. */
static void follow_state(struct healing *h)
{
    struct member *me = h->member;
    struct machine_stats m;
    machine_stats(me->machine, &m);
    const bool copied = !m.damage.present && m.damage.found > h->damages_ended;
    h->damages_ended = copied ? m.damage.found : h->damages_ended;
    if (h->record.need == REPAIR_REPLACING || (copied && h->record.need == REPAIR_DAMAGED) ||
        (h->record.need != REPAIR_NOTHING && h->record.generation != me->kv_generation))
        forget(h);
    if (replica_installing(me->replica))
        return;
    if (h->read_failed)
        heal_state_damaged(me, h->read_cause);
    if (m.damage.present)
        heal_state_damaged(me, "kv.db has failed a check of its pages or its rows");
    follow_quarantine(h);
}

static void follow_log(struct healing *h)
{
    struct member *me = h->member;
    if (h->log_damaged_to == 0)
        return;
    if (raft_snapshot_index(replica_raft(me->replica)) >= h->log_damaged_to) {
        h->log_damaged_to = 0;
        heal_log(LOG_WARN, "log repaired", "the damaged part is no longer needed", h->log_cause);
    } else if (heal_log_shed(me) > 0) {
        machine_flush_soon(me->machine, replica_applied_index(me->replica));
    }
}

/* ---- the restart ---- */

static bool is_only_voter(const struct member *me)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    return heal_other_voters(me, c) == 0;
}

/* Returns how long the member waits before it leaves, or UINT64_MAX while that would cost the cluster its majority,
 * or no other member seems to have a state. The only voter does leave if a member waits for a snapshot that it cannot
 * send, or a client for the damaged data, because no other leader will supply them. */
static uint64_t restart_delay_us(const struct healing *h, uint64_t now_us)
{
    const struct member *me = h->member;
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    const uint64_t doublings =
        h->record.deferrals < RETRY_DOUBLINGS ? h->record.deferrals : RETRY_DOUBLINGS;
    uint64_t delay_us = RESTART_DELAY_US + (doublings ? (uint64_t)RETRY_US << (doublings - 1) : 0);
    uint32_t voters = 0, others = 0, sources = 0;
    bool votes = false, awaited = h->read_failed;
    /* A leader that omits this member's damage would omit that of any other. */
    const bool unreported = health_omits_damage(&me->availability.health, now_us);
    for (uint32_t i = 0; i < c->count; i++) {
        const raft_id id = c->members[i].id;
        const enum peer_trouble what = peer_trouble_of(&me->availability.health.troubles, id);
        const bool flawed = what == PEER_FLAWED || what == PEER_DIFFERS;
        const bool is_voter = c->members[i].flags & RAFT_VOTER;
        voters += is_voter;
        awaited |= what == PEER_BEHIND && h->snapshot_failed;
        if (id == me->id) {
            votes = is_voter;
        } else if (availability_counts(me, id)) {
            others += is_voter && what != PEER_FULL;
            sources += !flawed;
            if ((flawed || unreported) && id < me->id)
                delay_us += RESTART_TURN_US + 2 * me->options.election_timeout_ms * 1000;
        }
    }
    const bool spared = !votes || others > voters / 2;
    const bool must = voters == 1 && awaited && heal_has_source(me);
    const bool leaves = raft_leader(raft) != 0 && !c->joint && (spared || must);
    return leaves && sources > 0 ? delay_us : UINT64_MAX;
}

static void restart_if_spared(struct healing *h, uint64_t now_us)
{
    struct member *me = h->member;
    const bool wanted = heal_needs_state(&h->record) && h->possible &&
                        !replica_installing(me->replica) && heal_within_limit(h);
    const uint64_t delay_us = wanted ? restart_delay_us(h, now_us) : UINT64_MAX;
    if (delay_us == UINT64_MAX || h->spared_since_us == 0)
        h->spared_since_us = delay_us == UINT64_MAX ? 0 : now_us;
    if (delay_us == UINT64_MAX || now_us - h->spared_since_us < delay_us)
        return;
    struct repair_record r = h->record;
    r.due = true;
    if (heal_record(h, &r, NULL) != 0)
        return;
    heal_log(LOG_WARN, "restarting",
             is_only_voter(me)
                 ? "the only voter fetches a learner's state, because the damaged data is needed"
                 : "the cluster can spare this member while it fetches a state",
             r.cause);
    me->restarts = true;
}

void findings_judge_reads(struct healing *h)
{
    h->outlives_reads = h->possible && is_only_voter(h->member);
}

void findings_poll(struct healing *h, uint64_t now_us)
{
    struct member *me = h->member;
    h->possible = heal_may_fetch(me, replica_membership(me->replica), replica_removed(me->replica));
    follow_state(h);
    follow_log(h);
    findings_judge_reads(h);
    replica_set_damaged(me->replica, h->record.need == REPAIR_DAMAGED || h->log_damaged_to > 0);
    restart_if_spared(h, now_us);
}

/* ---- fatal errors ---- */

static void restart(const char *what, const struct err *err)
{
    heal_log(LOG_WARN, "restarting", what, err->text);
    log_stop();
    if (!restart_process()) /* the process is to stop, and its next start does the rest */
        _exit(0);
}

/* The mutex is never released, so that no other thread changes the record or restarts the process too. */
void heal_state_failed(struct member *me, const struct err *err)
{
    struct healing *h = me->healing;
    if (!h->possible || !damage_is_meant(err))
        return;
    pthread_mutex_lock(&h->mutex);
    if (heal_has_conflict(me) || !heal_within_limit(h))
        return;
    struct repair_record r = h->record; /* the loop reads the original without the mutex */
    if (r.need != REPAIR_DIVERGED || r.generation != me->kv_generation) {
        r.need = REPAIR_DAMAGED;
        snprintf(r.cause, sizeof(r.cause), "%s", err->text);
    }
    r.member_id = me->id;
    r.generation = me->kv_generation;
    r.due = r.failed = true;
    if (repair_record_write(me->dir, &r, NULL) == 0)
        restart("this node fetches the state of another member", err);
}

/* The next start verifies the whole log, and so meets the damage again. */
void heal_log_failed(struct member *me, const struct err *err)
{
    struct healing *h = me->healing;
    if (me->options.heal != MEMBER_HEAL_ALL || !h->possible || !damage_is_meant(err))
        return;
    pthread_mutex_lock(&h->mutex);
    if (!heal_has_conflict(me) && heal_within_limit(h))
        restart("this node has its member replaced if its log is damaged", err);
}
