/*
 * Decides when to create and delete the ballast file (store/ballast.c), which reserves disk
 * space for emergencies. Both operations can block on the disk, so they run on a thread. It is a
 * dedicated thread, because the others may be waiting for the space that the deletion frees.
 */
#include <stddef.h>

#include "lib/base/clock.h"
#include "lib/member/member_internal.h"

enum { BALLAST_MAKE, BALLAST_DROP };

static bool run(void *member, struct work_list *list)
{
    struct member *me = member;
    struct work *w = STAILQ_FIRST(list); /* only one item is queued at a time */
    if (w->kind == BALLAST_MAKE)
        me->ballast.code = data_dir_ballast_make(me->dir, MEMBER_BALLAST);
    else
        data_dir_ballast_drop(me->dir);
    done_post(me->done, list);
    return false;
}

/* Creating the file also tests whether writes can find space again. Under a quota there may be
 * no other way to tell. */
static void done(struct work *w)
{
    struct member *me = (struct member *)((char *)w - offsetof(struct member, ballast.work));
    struct ballast *b = &me->ballast;
    bool was_gone = me->space_gone, was_held = b->held;
    b->busy = false;
    if (w->kind == BALLAST_MAKE)
        me->space_gone = b->code == ERR_DISK_FULL;
    /* Any other error means that the file cannot be created here, so it is not tried again. */
    b->held = w->kind == BALLAST_MAKE && !me->space_gone;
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

void ballast_keep(struct member *me, uint64_t spare, bool wanted, bool full)
{
    struct ballast *b = &me->ballast;
    me->space_gone |= full;
    b->drop_waits = b->busy && wanted;
    if (b->busy)
        return;
    if (wanted)
        post(b, BALLAST_DROP); /* an earlier process may have created the file */
    else if (!full && (me->space_gone || !b->held) &&
             spare > (b->held ? 0 : (uint64_t)MEMBER_BALLAST))
        post(b, BALLAST_MAKE);
}

uint64_t ballast_to_come(const struct ballast *b)
{
    return b->busy && b->work.kind == BALLAST_MAKE && !b->held ? MEMBER_BALLAST : 0;
}
