/* What a running member knows to be wrong with its files. lib/policy/damage.h decides what follows from that. */
#include <stdio.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/restart.h"
#include "lib/member/heal/heal_internal.h"

/* How long a finding counts as recent. The live data of a small file has been copied by then
 * (kv_damage.c). */
enum { RECENT_US = 2000000 };

struct findings {
    uint64_t noted_us;               /* when the record's need was found; 0: in an earlier run */
    bool unwritable;                 /* see struct damage_facts */
    atomic_bool read_failed;         /* a client has needed the damaged data */
    char read_cause[ERR_TEXT_BYTES]; /* written under the mutex, before `read_failed` is set */
    uint64_t damages_ended;          /* of kv_damage_stats.found */
    bool drops_damaged_entries;      /* the log gives up its entries up to `log_damaged_to` */
};

struct findings *findings_new(void)
{
    return mem_zalloc(sizeof(struct findings));
}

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
    h->findings->noted_us = clock_now_us();
}

void findings_store(struct healing *h)
{
    if (h->record.need != REPAIR_NOTHING && !h->recorded)
        heal_record(h, &h->record, nullptr);
}

void findings_forget(struct healing *h)
{
    struct repair_record r = h->record;
    r.need = REPAIR_NOTHING;
    r.due = false;
    r.differing_members[0] = r.differing_members[1] = 0;
    h->findings->read_failed = false;
    if (h->recorded && heal_record(h, &r, nullptr) == 0)
        return;
    pthread_mutex_lock(&h->mutex);
    h->record = r;
    pthread_mutex_unlock(&h->mutex);
}

void heal_state_damaged(struct member *me, const char *cause)
{
    struct healing *h = me->healing;
    if (h->record.need != REPAIR_NOTHING && h->record.need != REPAIR_REPLACING)
        return;
    findings_note(h, REPAIR_DAMAGED, cause);
    if (member_has_replica(me)) /* before the next flush compacts the log */
        replica_set_damaged(me->replica, true,
                            findings_judge(h).holds_log && heal_log_shed(me) == 0);
    if (me->machine)
        machine_flush_soon(me->machine, 0); /* starts the copy of the live data */
}

int heal_read_failed(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    if (!error_is_damage(err))
        return err->code;
    pthread_mutex_lock(&h->mutex);
    if (!h->findings->read_failed) {
        heal_log(LOG_ERROR, "read found damage", err->text, nullptr);
        snprintf(h->findings->read_cause, sizeof(h->findings->read_cause), "%s", err->text);
        h->findings->read_failed = true;
    }
    pthread_mutex_unlock(&h->mutex);
    if (!h->serves_alone) {
        err->code = ERR_NO_LEADER;
        err->cause = CAUSE_STATE_DAMAGED;
    }
    return err->code;
}

void findings_set_extent(struct healing *h, enum damage_extent extent)
{
    const enum member_state state = extent == EXTENT_ABSENT ? MEMBER_STATELESS : MEMBER_RUNNING;
    h->extent = extent;
    if (member_has_replica(h->member) && member_state(h->member) != state)
        member_enter(h->member, state);
}

void heal_state_unusable(struct member *me, enum damage_extent extent, const struct err *err)
{
    struct healing *h = me->healing;
    findings_set_extent(h, extent);
    if (err) {
        h->failure = *err;
        heal_state_damaged(me, err->text);
    } else {
        err_caused(&h->failure, ERR_CORRUPT, CAUSE_DAMAGED, "%s", h->record.cause);
    }
    if (!member_has_replica(me))
        return;
    if (err)
        heal_log(LOG_ERROR, "applying halted",
                 heal_has_halted_alone(me)
                     ? MEMBER_HALTED_ALONE
                     : "an entry needs damaged data; this node keeps voting, and serves no clients",
                 err->text);
    replica_halt(me->replica, clock_now_us());
}

void heal_log_damaged(struct member *me, struct log_damage damage, const char *cause)
{
    struct healing *h = me->healing;
    const bool sheds = me->options.heal != MEMBER_HEAL_OFF;
    if (h->log_damaged_to == 0 || sheds != h->findings->drops_damaged_entries)
        heal_log(LOG_ERROR, "log damaged",
                 sheds ? "that part of the log is dropped as soon as kv.db has its entries"
                       : "only a start can drop that part, and not while healing is off",
                 cause);
    h->log_damaged_to = damage.last > h->log_damaged_to ? damage.last : h->log_damaged_to;
    h->findings->drops_damaged_entries = sheds;
    snprintf(h->log_cause, sizeof(h->log_cause), "%s", cause);
}

raft_index heal_log_shed(const struct member *me)
{
    return me->healing->findings->drops_damaged_entries ? me->healing->log_damaged_to : 0;
}

/* A quarantine must survive a restart in every mode, or the member would serve its state and could lose it. */
void findings_follow_quarantine(struct healing *h)
{
    struct member *me = h->member;
    if (!replica_diverged(me->replica))
        return;
    if (h->record.need != REPAIR_DIVERGED && !heal_has_conflict(me)) {
        findings_note(h, REPAIR_DIVERGED, "the digest of kv.db differs from that of a majority");
        machine_flush_soon(me->machine, replica_applied_index(me->replica));
    }
    findings_store(h);
}

void findings_iterate(struct healing *h)
{
    if (h->findings->read_failed)
        heal_state_damaged(h->member, h->findings->read_cause);
}

/* A copy of the live data may leave the damage behind. */
static void follow_state(struct healing *h)
{
    struct member *me = h->member;
    struct machine_stats m;
    machine_stats(me->machine, &m);
    const bool copied = !m.damage.present && m.damage.found > h->findings->damages_ended;
    h->findings->unwritable = m.unwritable || (m.damage.present && m.flush_failing);
    h->findings->damages_ended = copied ? m.damage.found : h->findings->damages_ended;
    if (h->record.need == REPAIR_REPLACING ||
        (copied && h->record.need == REPAIR_DAMAGED && h->extent != EXTENT_ABSENT))
        findings_forget(h);
    if (h->record.need == REPAIR_NOTHING && h->extent == EXTENT_HALTED) {
        findings_set_extent(h, EXTENT_USABLE);
        replica_resume(me->replica, clock_now_us());
    }
    findings_iterate(h);
    if (m.damage.present || m.unwritable)
        heal_state_damaged(me, "kv.db has failed a check of its pages or its rows");
    findings_follow_quarantine(h);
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

/* ---- the verdict ---- */

static enum damage_finding finding_of(const struct repair_record *r)
{
    static const enum damage_finding findings[REPAIR_NEEDS] = {[REPAIR_DAMAGED] = FINDING_DAMAGED,
                                                               [REPAIR_DIVERGED] = FINDING_DIVERGED,
                                                               [REPAIR_CONFLICT] =
                                                                   FINDING_CONFLICT};
    return findings[r->need];
}

static enum damage_permission permission_of(struct healing *h)
{
    if (!h->has_other_members)
        return h->alone ? REPAIRS_ALONE : REPAIRS_IMPOSSIBLE;
    if (h->member->options.heal == MEMBER_HEAL_OFF)
        return REPAIRS_OFF;
    return heal_within_limit(h) ? REPAIRS_PERMITTED : REPAIRS_EXHAUSTED;
}

/* Only a leader reports the troubles of the others. */
static bool has_source(const struct member *me)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    for (uint32_t i = 0; i < c->count && member_leader(me); i++) {
        const raft_id id = c->members[i].id;
        const enum peer_trouble what = peer_trouble_of(&availability_view(me)->troubles, id);
        if (id != me->id && availability_counts(me, id) && what != PEER_FLAWED &&
            what != PEER_DIFFERS)
            return true;
    }
    return false;
}

struct damage_verdict findings_judge(struct healing *h)
{
    const struct replica *replica = h->member->replica;
    if (finding_of(&h->record) == FINDING_NONE)
        return damage_judge(&(struct damage_facts){.finding = FINDING_NONE});
    return damage_judge(
        &(struct damage_facts){.finding = finding_of(&h->record),
                               .extent = h->extent,
                               .permission = permission_of(h),
                               .is_hidden = h->hidden,
                               .is_recent = h->findings->noted_us > 0 &&
                                            clock_now_us() < h->findings->noted_us + RECENT_US,
                               .has_successor = replica && replica_has_successor(replica),
                               .has_source = replica && has_source(h->member),
                               .is_confirmed = h->transfer.from && h->transfer.confirmed,
                               .is_unwritable = h->findings->unwritable,
                               .awaits_its_turn = source_sees_earlier_repair(h)});
}

bool findings_go_on_without_state(struct healing *h, const struct repair_record *r)
{
    const struct damage_facts facts = {finding_of(r), EXTENT_ABSENT,
                                       .permission = permission_of(h)};
    return facts.finding != FINDING_NONE && damage_judge(&facts).step != STEP_EXIT;
}

void findings_poll(struct healing *h, uint64_t now_us)
{
    struct member *me = h->member;
    h->removed |=
        replica_removed(me->replica) || (h->task == TASK_REPAIR && source_says_removed(h));
    heal_follow_members(h, replica_membership(me->replica));
    h->serves_alone = replica_single_voter(me->replica) && !has_source(me);
    if (replica_installing(me->replica))
        return;
    follow_state(h);
    follow_log(h);
    const struct damage_verdict v = findings_judge(h);
    replica_set_damaged(me->replica, h->record.need == REPAIR_DAMAGED || h->log_damaged_to > 0,
                        v.holds_log && heal_log_shed(me) == 0);
    if (v.step == STEP_REPAIR && h->task != TASK_REPAIR)
        repair_begin(h);
    else if (v.step != STEP_REPAIR && h->task == TASK_REPAIR)
        repair_end(h);
    if (v.step == STEP_HAND_OVER)
        replica_yield(me->replica, now_us);
    if (v.step == STEP_EXIT) {
        heal_explain_exit(h, &h->failure);
        member_give_up(me, &h->failure);
    }
}

/* ---- fatal errors ---- */

static void restart(const char *what, const struct err *err)
{
    heal_log(LOG_WARN, "restarting", what, err->text);
    log_stop();
    if (!restart_process()) /* the process is to stop, and its next start does the rest */
        _exit(0);
}

/* The state machine has failed in a step that it cannot give up, such as the opening of a file. The mutex is never
 * released, so that no other thread changes the record or restarts the process too. */
void heal_state_failed(struct member *me, const struct err *err)
{
    struct healing *h = me->healing;
    if (!error_is_damage(err))
        return;
    pthread_mutex_lock(&h->mutex);
    struct repair_record r = h->record; /* the loop reads the original without the mutex */
    if (finding_of(&r) == FINDING_NONE || r.generation != me->kv_generation) {
        r.need = REPAIR_DAMAGED;
        snprintf(r.cause, sizeof(r.cause), "%s", err->text);
    }
    r.member_id = me->id;
    r.generation = me->kv_generation;
    r.due = true;
    if (findings_go_on_without_state(h, &r) && repair_record_write(me->dir, &r, nullptr) == 0)
        restart("this node starts without its state, and fetches another member's", err);
}

/* The next start verifies the whole log, and so meets the damage again. */
void heal_log_failed(struct member *me, const struct err *err)
{
    struct healing *h = me->healing;
    if (me->options.heal == MEMBER_HEAL_OFF || !h->has_other_members || !error_is_damage(err))
        return;
    pthread_mutex_lock(&h->mutex);
    if (!heal_has_conflict(me) && heal_within_limit(h))
        restart("this node verifies its log, and repairs what its options allow", err);
}
