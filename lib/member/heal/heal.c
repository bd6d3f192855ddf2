/* The life cycle of self-healing, and what a start does about the repair record. */
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/store/state/kv_link.h"

enum {
    HEAL_STOP_US = 10000,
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
    pthread_mutex_lock(&h->mutex);
    int code = repair_record_write(h->member->dir, r, err);
    if (code == 0) {
        h->record = *r;
        h->recorded = r->need != REPAIR_NOTHING;
    }
    pthread_mutex_unlock(&h->mutex);
    return code;
}

bool heal_within_limit(struct healing *h)
{
    const struct member *me = h->member;
    const uint64_t today = repair_record_today(&h->record, clock_wall_ms());
    char what[2 * ERR_TEXT_BYTES], device[DAMAGED_DEVICE_BYTES];
    const bool within = today < me->options.heal_limit;
    if (!within && !h->limit_said) {
        snprintf(what, sizeof(what),
                 "this node has been repaired %" PRIu64
                 " times within a day, and makes no further repair; replace the disk of %s (%s)",
                 today, data_dir_path(me->dir), damaged_device(me->dir, device));
        heal_log(LOG_ERROR, "repairs stopped", what, NULL);
    }
    h->limit_said = !within;
    return within;
}

void heal_restart_with(struct healing *h, const struct repair_record *r)
{
    struct err err;
    if (!r || heal_record(h, r, &err) == 0)
        err_set(&err, ERR_AGAIN, "the node starts again");
    h->stopped = true;
    member_give_up(h->member, &err);
}

/* ---- the thread ---- */

static bool jobs_run(void *healing, struct work_list *list)
{
    struct healing *h = healing;
    if (!STAILQ_EMPTY(list)) {
        h->job.code = h->job.run(h, &h->job.err);
        done_post(h->member->done, list);
    }
    return false;
}

static void job_done(struct work *w)
{
    struct healing *h = (struct healing *)((char *)w - offsetof(struct healing, job.work));
    h->job.busy = false;
    if (!h->stopped)
        h->job.ended(h);
}

void heal_post(struct healing *h, int (*run)(struct healing *h, struct err *err),
               void (*ended)(struct healing *h))
{
    const struct worker_options options = {.name = "raftkv-heal", .batch = jobs_run, .self = h};
    h->job = (struct heal_job){.work.done = job_done, .run = run, .ended = ended};
    if (!h->worker && (h->job.code = worker_start(&options, &h->worker, &h->job.err)) != 0) {
        member_give_up(h->member, &h->job.err);
        return;
    }
    h->job.busy = true;
    worker_post(h->worker, &h->job.work);
    worker_flush(h->worker);
}

/* ---- the start ---- */

static void timer_due(void *healing)
{
    struct healing *h = healing;
    if (!h->stopped && !member_stopping(h->member))
        (h->task == TASK_FETCH ? fetch_due : lost_log_due)(h, clock_now_us());
}

static void terms_written(struct member *me, bool succeeded)
{
    (void)me;
    (void)succeeded; /* heal_poll repeats the write */
}

struct healing *heal_new(struct member *me)
{
    struct healing *h = mem_zalloc(sizeof(*h));
    h->member = me;
    h->timer = loop_timer_new(me->loop, timer_due, h);
    h->state_scrub.healing = h->log_scrub.healing = h;
    h->terms_file = members_file_new(me, LOG_TERMS_NAME, terms_written);
    replaced_init(h);
    pthread_mutex_init(&h->mutex, NULL);
    snapshot_cancel_init(&h->cancel);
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

bool heal_may_fetch(const struct member *me, const struct membership *m, bool removed)
{
    return me->options.heal != MEMBER_HEAL_OFF && !removed && has_others(me, m) &&
           (!me->dropin || dropin_has_opened(me));
}

int heal_keep_diverged(struct healing *h, struct err *err)
{
    const struct repair_record *r = &h->record;
    char name[DIVERGED_NAME_BYTES], what[2 * ERR_TEXT_BYTES];
    if (r->need != REPAIR_DIVERGED)
        return 0;
    int code = damaged_keep_diverged(h->member->dir, r->member_id, r->generation, name, err);
    if (code == 0 && name[0]) {
        snprintf(what, sizeof(what),
                 "the former state may have writes that no other member has, so it stays in the "
                 "data directory as %s until you delete it",
                 name);
        heal_log(LOG_WARN, "former state kept", what, NULL);
    }
    return code;
}

/* The state that the record is about has been replaced by a repair. Files that are not kept are deleted as any former
 * state is. */
static void finish_repair(struct healing *h, struct repair_record *r)
{
    struct member *me = h->member;
    struct err why = {0};
    char what[2 * ERR_TEXT_BYTES];
    repair_record_count(r, clock_wall_ms());
    if (r->need == REPAIR_DIVERGED) {
        heal_log(LOG_WARN, "state repaired", "the former files are kept", r->cause);
        return;
    }
    const uint64_t free_bytes = kv_link_free_bytes(me->dir, r->generation);
    const int code = free_bytes >= HEAL_KEEP_FREE_BYTES
                         ? damaged_keep_state(me->dir, r->generation, &why)
                         : err_set(&why, ERR_DISK_FULL, "the disk lacks the space");
    h->files_kept |= code == 0;
    snprintf(what, sizeof(what), "the former files %s%s",
             code ? "are not kept: " : "are in the folder " DAMAGED_FOLDER ", if there were any",
             why.text);
    heal_log(LOG_WARN, "state repaired", what, r->cause);
}

/* Returns whether what the record needs no longer applies to the files. */
static bool is_obsolete(const struct healing *h)
{
    const struct repair_record *r = &h->record;
    const struct log_store_state *s = &h->member->stored;
    if (r->need == REPAIR_REPLACING)
        return s->has_cluster;
    return r->member_id != s->member_id || r->generation != s->kv_generation ||
           !has_others(h->member, &h->members) || (r->need == REPAIR_DAMAGED && !h->possible);
}

int heal_resume(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    const struct log_store_state *s = &me->stored;
    struct repair_record r = h->record;
    h->members =
        s->membership_count > 0 ? s->memberships[s->membership_count - 1] : s->snapshot_membership;
    h->possible =
        s->has_cluster && !s->unnamed && heal_may_fetch(me, &h->members, s->hard.removed > 0);
    conflict_recall_terms(h);
    if (r.need == REPAIR_NOTHING)
        return 0;
    if (!is_obsolete(h)) {
        if (r.due && heal_needs_state(&r) && h->possible && heal_within_limit(h))
            fetch_begin(h, false);
        return 0;
    }
    const bool replaced = r.member_id == s->member_id && r.generation < s->kv_generation;
    if (replaced && heal_keep_diverged(h, err) != 0)
        return err->code;
    if (replaced && heal_needs_state(&r) && r.due)
        finish_repair(h, &r);
    r.need = REPAIR_NOTHING;
    r.due = false;
    r.deferrals = r.disputants[0] = r.disputants[1] = 0;
    int code = heal_record(h, &r, err);
    if (code != ERR_DISK_FULL) /* a node must start on a full disk */
        return code;
    h->record = r;
    return 0;
}

int heal_take_log_error(struct member *me, struct err *err)
{
    struct healing *h = me->healing;
    const bool damaged = damage_is_meant(err) || damaged_log_header(me->dir, err);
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
    struct repair_record r = h->record;
    const bool damaged = damage_is_meant(err) || (err->code == ERR_CORRUPT &&
                                                  damaged_state_header(me->dir, me->kv_generation));
    if (damaged && heal_has_conflict(me))
        return err_prefix(err, UNREPAIRED);
    if (!damaged || !h->possible || !heal_within_limit(h))
        return err->code;
    r.need = r.need == REPAIR_DIVERGED ? r.need : REPAIR_DAMAGED;
    r.member_id = me->id;
    r.generation = me->kv_generation;
    r.due = true;
    snprintf(r.cause, sizeof(r.cause), "%s", err->text);
    if (heal_record(h, &r, NULL) != 0)
        return err->code;
    fetch_begin(h, true);
    return 0;
}

bool heal_holds(const struct member *me)
{
    return me->healing->task != TASK_NONE;
}

void heal_start(struct member *me)
{
    struct healing *h = me->healing;
    me->phase = MEMBER_FORMING;
    if (me->has_cluster)
        hex128(me->cluster_id, me->site.cluster);
    contacts_begin(h, &h->members);
    loop_timer_at(h->timer, 0);
}

void heal_replica_started(struct member *me)
{
    replaced_recall(me->healing);
    if (me->healing->record.need == REPAIR_DIVERGED || heal_has_conflict(me))
        replica_mark_diverged(me->replica, clock_now_us());
    if (heal_has_conflict(me))
        heal_log(LOG_ERROR, "commit conflict", MEMBER_CONFLICT, me->healing->record.cause);
    findings_judge_reads(me->healing);
}

/* ---- while the member runs ---- */

static int discard(struct healing *h, struct err *err)
{
    return damaged_discard(h->member->dir, &h->cancel.set, err);
}

static void discarded(struct healing *h)
{
    heal_log(LOG_WARN, "damaged files deleted",
             h->job.code ? h->job.err.text
                         : "the disk needs the space of those that the last repair has kept",
             NULL);
}

void heal_poll(struct member *me, uint64_t now_us)
{
    struct healing *h = me->healing;
    if (!me->replica || member_stopping(me) || me->restarts)
        return;
    if (h->files_kept && !h->job.busy &&
        (me->disk_free < HEAL_KEEP_FREE_BYTES || snapshots_space_lacking(me))) {
        h->files_kept = false;
        heal_post(h, discard, discarded);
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
    snapshot_cancel(&h->cancel);
}

void heal_close(struct healing *h)
{
    while (h->worker && !worker_finish(h->worker, HEAL_STOP_US))
        snapshot_cancel(&h->cancel);
    worker_stop(h->worker);
    h->worker = NULL;
    fetch_close(h);
    members_file_close(h->terms_file);
    members_file_close(h->replaced.file);
}

void heal_free(struct healing *h)
{
    snapshot_cancel_release(&h->cancel);
    pthread_mutex_destroy(&h->mutex);
    loop_timer_free(h->timer);
    members_file_free(h->terms_file);
    members_file_free(h->replaced.file);
    mem_free(h->contacts);
    mem_free(h);
}
