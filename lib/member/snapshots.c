/* The helper thread that reads, writes and deletes the files of snapshots and backups, and the life cycle of their transfers. */
#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/snapshots_internal.h"
#include "lib/store/repair/damaged_files.h"

/* The interval for repeating the cancellation of the thread's work. */
enum { SNAPSHOT_STOP_US = 50000 };

/* ---- the helper thread ---- */

static void run_deletion(struct snapshots *s, struct snapshot_deletion *d)
{
    const volatile bool *cancelled = &s->stop.set;
    switch (d->what) {
    case DELETE_COPY: snapshot_delete(s->member->dir, d->number, cancelled); break;
    case DELETE_PART: snapshots_run_abandon(s); break;
    case DELETE_RECEIVED:
        d->code = kv_store_delete(s->member->dir, d->number, cancelled, &d->err);
        break;
    case DELETE_DAMAGED: d->code = damaged_delete_state(s->member->dir, d->number, &d->err); break;
    case DELETE_KEPT: d->code = damaged_discard(s->member->dir, cancelled, &d->err); break;
    case DELETE_OTHERS:
        d->code = kv_store_clean(s->member->dir, d->number, cancelled, &d->err);
        break;
    }
}

static bool helper_batch(void *self, struct work_list *list)
{
    struct snapshots *s = self;
    struct work *w;
    while ((w = STAILQ_FIRST(list)) != nullptr) {
        STAILQ_REMOVE_HEAD(list, link);
        switch ((enum helper_kind)w->kind) {
        case HELPER_TAKE: snapshots_run_take(s); break;
        case HELPER_READ: snapshots_run_read(s, (struct snapshot_send *)w); break;
        case HELPER_RELEASE: snapshots_run_release(w); break;
        case HELPER_RECEIVE: snapshots_run_receive(s, &s->receive); break;
        case HELPER_VERIFY: snapshots_run_verify(s, &s->receive); break;
        case HELPER_DELETE: run_deletion(s, (struct snapshot_deletion *)w); break;
        case HELPER_BACKUP_READ: backup_run_read(s); break;
        case HELPER_EXPORT: exports_run(w); break;
        }
        done_post_one(s->member->done, w);
    }
    return false;
}

void snapshots_help(struct snapshots *s, struct work *w, int kind, void (*done)(struct work *))
{
    w->kind = kind;
    w->done = done;
    worker_post(s->helper, w);
    worker_flush(s->helper);
}

/* ---- deleting ---- */

static void deleted(struct work *w)
{
    struct snapshot_deletion *d = (struct snapshot_deletion *)w;
    if (d->code != 0 && d->code != ERR_AGAIN)
        log_warn("files left", "what=\"%s; the next start deletes them\"", d->err.text);
    mem_free(d);
}

void snapshots_delete(struct snapshots *s, enum deletion what, uint64_t number)
{
    struct snapshot_deletion *d;
    if (!s->helper)
        return; /* the node is stopping */
    /* The state that raft.db names goes only if healing has given it up; see lib/store/deletions.md. */
    const bool is_current = number == s->member->kv_generation;
    ASSERT(what != DELETE_RECEIVED || !is_current);
    ASSERT(what != DELETE_OTHERS || is_current);
    ASSERT(what != DELETE_DAMAGED || (is_current && heal_lacks_state(s->member)));
    d = mem_zalloc(sizeof(*d));
    d->what = what;
    d->number = number;
    snapshots_help(s, &d->work, HELPER_DELETE, deleted);
}

void snapshots_discard_damaged(struct member *me)
{
    snapshots_delete(me->snapshots, DELETE_KEPT, 0);
}

/* ---- life cycle ---- */

void snapshots_poll(struct member *me, uint64_t now_us)
{
    struct snapshots *s = me->snapshots;
    snapshots_source_poll(s, now_us);
    snapshots_hold_poll(s, now_us);
    snapshots_receive_poll(s);
    backup_poll(s, now_us);
    exports_poll(s, now_us);
}

int snapshots_start(struct member *me, struct err *err)
{
    struct snapshots *s = mem_zalloc(sizeof(*s));
    struct worker_options options = {.name = "raftkv-snap", .batch = helper_batch, .self = s};
    s->member = me;
    int code = worker_start(&options, &s->helper, err);
    if (code != 0) {
        mem_free(s);
        return code;
    }
    snapshot_cancel_init(&s->stop);
    s->again = loop_timer_new(me->loop, snapshots_resume_sends, s);
    me->snapshots = s;
    snapshots_delete(s, DELETE_OTHERS, me->kv_generation); /* leftovers of an earlier process */
    return 0;
}

void snapshots_leave(struct member *me)
{
    struct snapshots *s = me->snapshots;
    if (s) {
        __atomic_store_n(&s->cancelled, true, __ATOMIC_RELAXED);
        snapshot_cancel(&s->stop);
        s->receive.request = nullptr; /* the HTTP server answers it when it stops */
        backup_leave(s);
        exports_drop(s, ERR_SHUTTING_DOWN, "this node is shutting down");
        defragment_drop(s, ERR_SHUTTING_DOWN, "this node is shutting down");
    }
}

void snapshots_stop(struct member *me)
{
    struct snapshots *s = me->snapshots;
    if (!s)
        return;
    do {
        snapshot_cancel(&s->stop);
    } while (!worker_finish(s->helper, SNAPSHOT_STOP_US));
    worker_stop(s->helper);
    s->helper = nullptr;
    snapshot_cancel_release(&s->stop);
    loop_timer_free(s->again);
    s->again = nullptr;
    if (s->receiver) {
        /* Keep the file; there is no time to delete it. */
        snapshot_receive_close(s->receiver, true);
        s->receiver = nullptr;
    }
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        mem_free(s->sends[i].chunk);
        s->sends[i].chunk = nullptr;
    }
    backup_source_close(s->held);
    s->held = nullptr;
    if (s->have)
        /* A large copy is left to the next start. */
        snapshot_delete(me->dir, s->info.index, &s->stop.set);
}
