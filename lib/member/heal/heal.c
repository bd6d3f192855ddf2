/* The life cycle of self-healing, and what a start does about the repair record. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/store/state/kv_link.h"

enum {
    /* The damaged files are deleted when less than this is free, which is before writes are refused. */
    HEAL_KEEP_FREE_BYTES = 2 * MEMBER_DISK_RESERVE,
};

#define UNREPAIRED                                                                                 \
    "this node has committed entries that the cluster has lost, so it is not repaired; keep its "  \
    "data directory"

/* ---- the record ---- */

bool heal_needs_state(const struct repair_record *r)
{
    return r->need == REPAIR_DAMAGED || r->need == REPAIR_DIVERGED;
}

int heal_record(struct healing *h, const struct repair_record *r, struct err *err)
{
    struct err why;
    pthread_mutex_lock(&h->mutex);
    int code = repair_record_write(h->member->dir, r, err ? err : &why);
    if (code == 0) {
        h->record = *r;
        h->recorded = r->need != REPAIR_NOTHING;
    }
    pthread_mutex_unlock(&h->mutex);
    if (code != 0 && !err && !h->write_failed)
        heal_log(LOG_ERROR, "repair record not stored",
                 "after a restart, this node may not know what it has found or repaired", why.text);
    h->write_failed = code != 0;
    return code;
}

bool heal_within_limit(struct healing *h)
{
    const struct member *me = h->member;
    const uint64_t today = repair_record_today(&h->record, clock_wall_ms());
    char what[2 * ERR_TEXT_BYTES], device[DAMAGED_DEVICE_BYTES];
    const bool within = today < me->options.heal_limit;
    if (!within && !h->limit_logged) {
        snprintf(what, sizeof(what),
                 "this node has been repaired %" PRIu64
                 " times within a day, and makes no further repair; replace the disk of %s (%s)",
                 today, data_dir_path(me->dir), damaged_device(me->dir, device));
        heal_log(LOG_ERROR, "repairs stopped", what, nullptr);
    }
    h->limit_logged = !within;
    return within;
}

void heal_restart_with(struct healing *h, const struct repair_record *r)
{
    struct err err;
    if (heal_record(h, r, &err) == 0)
        err_set(&err, ERR_AGAIN, "the node starts again");
    h->stopped = true;
    member_give_up(h->member, &err);
}

/* ---- the start ---- */

static void timer_due(void *healing)
{
    struct healing *h = healing;
    if (!h->stopped && !member_stopping(h->member))
        (h->task == TASK_REPAIR ? repair_due : lost_log_due)(h, clock_now_us());
}

static void terms_written(struct member *, [[maybe_unused]] bool succeeded)
{
    /* heal_poll repeats the write */
}

struct healing *heal_new(struct member *me)
{
    struct healing *h = mem_zalloc(sizeof(*h));
    h->member = me;
    h->timer = loop_timer_new(me->loop, timer_due, h);
    h->findings = findings_new();
    h->scrubs = scrubs_new(h);
    h->replacement = replacement_new();
    h->terms_file = members_file_new(me, LOG_TERMS_NAME, terms_written);
    replaced_init(h);
    pthread_mutex_init(&h->mutex, nullptr);
    return h;
}

int heal_prepare(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    int code = repair_record_read(me->dir, &h->record, err);
    h->recorded = h->record.need != REPAIR_NOTHING;
    code = code ? code : former_resume(h, err);
    code = code ? code : lost_log_resume(h, err);
    h->files_kept = damaged_has_files(me->dir);
    return code;
}

static bool has_others(const struct member *me, const struct membership *m)
{
    if (me->options.etcd && me->options.etcd->force_new)
        return false;
    if (m->configuration.count == 0) /* it has just joined */
        return me->options.join_count + me->options.cluster_count > 0;
    return m->configuration.count > 1;
}

void heal_follow_members(struct healing *h, const struct membership *m)
{
    const struct member *me = h->member;
    h->alone = !h->removed && !has_others(me, m);
    h->has_other_members = !h->removed && !h->alone && (!me->dropin || dropin_has_opened(me));
}

/* ---- the end of a repair ---- */

static int keep_diverged(struct healing *h, struct err *err)
{
    const struct repair_record *r = &h->record;
    char name[DIVERGED_NAME_BYTES], what[2 * ERR_TEXT_BYTES];
    int code = damaged_keep_diverged(h->member->dir, r->member_id, r->generation, name, err);
    if (code == 0 && name[0]) {
        snprintf(what, sizeof(what),
                 "the former state may have writes that no other member has, so it stays in the "
                 "data directory as %s until you delete it",
                 name);
        heal_log(LOG_WARN, "former state kept", what, nullptr);
    }
    if (code == 0)
        heal_log(LOG_WARN, "state repaired", "the former files are kept", r->cause);
    return code;
}

/* Moves the damaged files to DAMAGED_FOLDER if the disk has the space. Files that are not kept are
 * deleted as any former state is. */
static void keep_damaged(struct healing *h)
{
    struct member *me = h->member;
    struct err why = {};
    char what[2 * ERR_TEXT_BYTES];
    const uint64_t free_bytes = kv_link_free_bytes(me->dir, h->record.generation);
    const int code = free_bytes >= HEAL_KEEP_FREE_BYTES
                         ? damaged_keep_state(me->dir, h->record.generation, &why)
                         : err_set(&why, ERR_DISK_FULL, "the disk lacks the space");
    h->files_kept |= code == 0;
    snprintf(what, sizeof(what), "the former files %s%s",
             code ? "are not kept: " : "are in the folder " DAMAGED_FOLDER ", if there were any",
             why.text);
    heal_log(LOG_WARN, "state repaired", what, h->record.cause);
}

/* The disk of a hidden state may have been mounted meanwhile. Nothing deletes a target to which no link leads. */
static int unlink_hidden(struct healing *h, struct err *err)
{
    if (!h->hidden || h->extent != EXTENT_ABSENT)
        return 0;
    return kv_link_abandon(h->member->dir, h->record.generation, err);
}

/* The link of a hidden state is removed before the commit point, because a restart would not know
 * that the state was hidden. */
void heal_snapshot_begins(struct member *me)
{
    findings_follow_quarantine(me->healing);
    (void)unlink_hidden(me->healing, nullptr); /* heal_snapshot_committed reports a failure */
}

int heal_snapshot_committed(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    const int code = unlink_hidden(h, err);
    if (code != 0)
        return code;
    if (h->record.need == REPAIR_DAMAGED)
        keep_damaged(h);
    return h->record.need == REPAIR_DIVERGED ? keep_diverged(h, err) : 0;
}

static void count_repair(struct healing *h)
{
    if (!heal_needs_state(&h->record) || h->member->options.heal == MEMBER_HEAL_OFF)
        return;
    pthread_mutex_lock(&h->mutex);
    repair_record_count(&h->record, clock_wall_ms());
    pthread_mutex_unlock(&h->mutex);
    h->recorded = true; /* so that findings_forget stores the count */
}

void heal_snapshot_installed(struct member *me, raft_id sender, const struct term_history *senders)
{
    struct healing *h = me->healing;
    const struct transfer *t = &h->transfer;
    if (t->from && t->from->node.id == sender)
        log_info("state fetched", "from=%s index=%" PRIu64 " bytes=%" PRIu64 " confirmed=%s",
                 t->from->node.name, senders->last, t->offset, t->confirmed ? "yes" : "no");
    if (senders->last > h->terms.last)
        h->terms = *senders;
    heal_store_terms(me);
    count_repair(h);
    if (!heal_has_conflict(me))
        findings_forget(h);
    findings_set_extent(h, EXTENT_USABLE);
    h->hidden = false;
    if (h->task == TASK_REPAIR && member_has_replica(me))
        repair_end(h);
}

/* ---- the start of a member that has a record ---- */

/* Returns whether what the record needs no longer applies to the files. */
static bool is_obsolete(const struct healing *h)
{
    const struct repair_record *r = &h->record;
    const struct log_store_state *s = &h->member->stored;
    if (r->need == REPAIR_REPLACING)
        return s->has_cluster;
    return r->member_id != s->member_id || r->generation != s->kv_generation ||
           !has_others(h->member, &h->members);
}

int heal_resume(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    const struct log_store_state *s = &me->stored;
    const struct repair_record *r = &h->record;
    h->members =
        s->membership_count > 0 ? s->memberships[s->membership_count - 1] : s->snapshot_membership;
    h->removed = s->hard.removed > 0;
    if (s->has_cluster && !s->unnamed)
        heal_follow_members(h, &h->members);
    h->hidden = kv_link_is_hidden(me->dir, s->kv_generation);
    conflict_recall_terms(h);
    if (r->need != REPAIR_NOTHING && is_obsolete(h)) {
        const bool replaced = r->member_id == s->member_id && r->generation < s->kv_generation;
        if (replaced && heal_snapshot_committed(me, err) != 0)
            return err->code;
        if (replaced)
            count_repair(h);
        findings_forget(h);
    }
    if (!r->due)
        return 0;
    h->record.due = false; /* the next start tries the state again */
    heal_record(h, r, nullptr);
    if (!findings_go_on_without_state(h, r))
        return 0;
    return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s", r->cause);
}

int heal_take_log_error(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    const bool damaged = error_is_damage(err) || damaged_log_header(me->dir, err);
    if (damaged && heal_has_conflict(me))
        return err_prefix(err, UNREPAIRED);
    if (me->options.heal != MEMBER_HEAL_ALL || !damaged || damaged_log_is_linked(me->dir) ||
        !damaged_may_keep(me->dir) || !heal_within_limit(h) || !lost_log_begin(h, err))
        return err->code;
    return 0;
}

int heal_take_state_error(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    if (!error_is_damage(err) &&
        !(err->code == ERR_CORRUPT && damaged_state_header(me->dir, me->kv_generation)))
        return err->code;
    heal_state_unusable(me, EXTENT_ABSENT, err);
    return findings_judge(h).step == STEP_EXIT ? heal_explain_exit(h, err) : 0;
}

int heal_explain_exit(const struct healing *h, struct err *err)
{
    if (heal_has_conflict(h->member))
        return err_prefix(err, UNREPAIRED);
    return h->removed
               ? err_prefix(err, "this node has been removed from the cluster, and is not repaired")
               : err->code;
}

bool heal_lacks_state(const struct member *me)
{
    return me->healing->extent == EXTENT_ABSENT;
}

bool heal_refuses_clients(const struct member *me)
{
    return me->healing->task == TASK_LOST_LOG || heal_lacks_state(me) ||
           (member_has_replica(me) && replica_refuses_clients(me->replica));
}

void heal_start(struct member *me)
{
    struct healing *h = me->healing;
    contacts_begin(h, &h->members);
    loop_timer_at(h->timer, 0);
}

void heal_replica_started(struct member *me)
{
    replaced_recall(me->healing);
    me->healing->hidden &= member_state(me) == MEMBER_STATELESS;
    if (member_state(me) == MEMBER_STATELESS)
        replica_halt(me->replica, clock_now_us());
    if (me->healing->record.need == REPAIR_DIVERGED || heal_has_conflict(me))
        replica_mark_diverged(me->replica, clock_now_us());
    if (heal_has_conflict(me))
        heal_log(LOG_ERROR, "commit conflict", MEMBER_CONFLICT, me->healing->record.cause);
    me->healing->serves_alone = replica_membership(me->replica)->configuration.count == 1;
}

/* ---- while the member runs ---- */

/* The files in damaged/ have been replaced, or a leader had confirmed a majority without them before they were moved. */
void heal_discard_kept(struct healing *h)
{
    ASSERT(member_has_replica(h->member) && h->record.need != REPAIR_MOVING);
    if (h->files_kept)
        snapshots_discard_damaged(h->member);
    h->files_kept = false;
}

void heal_poll(struct member *me, uint64_t now_us)
{
    struct healing *h = me->healing;
    if (!member_is_active(me))
        return;
    if (h->files_kept &&
        (space_figures(me).disk_free < HEAL_KEEP_FREE_BYTES || snapshots_space_lacking(me))) {
        heal_log(LOG_WARN, "damaged files deleted",
                 "the disk needs the space of those that the last repair has kept", nullptr);
        heal_discard_kept(h);
    }
    heal_store_terms(me);
    replaced_store(h);
    findings_poll(h, now_us);
    scrub_poll(h, now_us);
    spare_poll(h, now_us);
}

/* ---- the stop ---- */

void heal_leave(struct healing *h)
{
    h->stopped = true;
}

void heal_close(struct healing *h)
{
    members_file_close(h->terms_file);
    members_file_close(h->replaced.file);
}

void heal_free(struct healing *h)
{
    pthread_mutex_destroy(&h->mutex);
    loop_timer_free(h->timer);
    members_file_free(h->terms_file);
    members_file_free(h->replaced.file);
    mem_free(h->findings);
    mem_free(h->scrubs);
    mem_free(h->replacement);
    mem_free(h->contacts);
    mem_free(h);
}
