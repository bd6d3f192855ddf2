/*
 * When the ballast (store/ballast.c) is made and given up. That takes as long as the disk likes, so
 * it is done on a thread: one of its own, since the others may be waiting for that very room.
 */
#include <stddef.h>

#include "lib/base/clock.h"
#include "lib/member/member_internal.h"

enum { BALLAST_MAKE, BALLAST_DROP };

static bool run(void *member, struct work_list *list)
{
    struct member *me = member;
    struct work *w = STAILQ_FIRST(list); /* there is one at a time */
    if (w->kind == BALLAST_MAKE)
        me->ballast.code = data_dir_ballast_make(me->dir, MEMBER_BALLAST);
    else
        data_dir_ballast_drop(me->dir);
    done_post(me->done, list);
    return false;
}

/* Whether a write may find room again is seen by making it: a quota has no other figure. */
static void done(struct work *w)
{
    struct member *me = (struct member *)((char *)w - offsetof(struct member, ballast.work));
    struct ballast *b = &me->ballast;
    bool was_gone = me->space_gone, was_held = b->held;
    b->busy = false;
    if (w->kind == BALLAST_MAKE)
        me->space_gone = b->code == ERR_DISK_FULL;
    b->held = w->kind == BALLAST_MAKE && !me->space_gone; /* or none can be made here */
    if ((me->space_gone != was_gone || (b->held && !was_held) || b->drop_waits) && me->replica)
        space_poll(me, clock_now_us());
}

static void post(struct ballast *b, int kind)
{
    b->busy = true;
    b->work = (struct work){.kind = kind, .done = done};
    worker_post(b->worker, &b->work);
    worker_flush(b->worker);
}

int ballast_start(struct member *me, struct err *err)
{
    struct worker_options options = {.name = "raftkv-ballast", .batch = run, .self = me};
    return worker_start(&options, &me->ballast.worker, err);
}

/* It is given up for raft.db alone, which writes little unless writes are taken: a flush would need
 * more. */
void ballast_keep(struct member *me, uint64_t spare, bool log_full, bool full)
{
    struct ballast *b = &me->ballast;
    me->space_gone |= full;
    b->drop_waits = b->busy && log_full;
    if (b->busy)
        return;
    if (log_full)
        post(b, BALLAST_DROP); /* also one that a process before has made */
    else if (!full && (me->space_gone || !b->held) &&
             spare > (b->held ? 0 : (uint64_t)MEMBER_BALLAST))
        post(b, BALLAST_MAKE);
}

uint64_t ballast_to_come(const struct ballast *b)
{
    return b->busy && b->work.kind == BALLAST_MAKE && !b->held ? MEMBER_BALLAST : 0;
}
