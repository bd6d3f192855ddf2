/*
 * Decides when to create and delete the ballast file (store/ballast.c), which reserves disk
 * space for emergencies. Both operations can block on the disk, so they run on a thread. It is a
 * dedicated thread, because the others may be waiting for the space that the deletion frees.
 */
#include <stddef.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/member_internal.h"

enum { BALLAST_MAKE, BALLAST_DROP };

struct ballast {
    struct member *member;
    struct worker *worker;
    struct work work;
    int code;        /* result of creating the file */
    bool busy;       /* `work` is with the worker thread */
    bool drop_waits; /* the file must be deleted once that work has ended */
    bool held;
    bool space_gone; /* a write ran out of space, and free space has not been confirmed since */
};

struct ballast *ballast_new(struct member *me)
{
    struct ballast *b = mem_zalloc(sizeof(*b));
    b->member = me;
    return b;
}

static bool run(void *member, struct work_list *list)
{
    struct member *me = member;
    struct work *w = STAILQ_FIRST(list); /* only one item is queued at a time */
    if (w->kind == BALLAST_MAKE)
        me->ballast->code = data_dir_ballast_make(me->dir, MEMBER_BALLAST);
    else
        data_dir_ballast_drop(me->dir);
    done_post(me->done, list);
    return false;
}

/* Creating the file also tests whether writes can find space again. Under a quota there may be
 * no other way to tell. */
static void done(struct work *w)
{
    struct ballast *b = (struct ballast *)((char *)w - offsetof(struct ballast, work));
    struct member *me = b->member;
    bool was_gone = b->space_gone, was_held = b->held;
    b->busy = false;
    if (w->kind == BALLAST_MAKE)
        b->space_gone = b->code == ERR_DISK_FULL;
    /* Any other error means that the file cannot be created here, so it is not tried again. */
    b->held = w->kind == BALLAST_MAKE && !b->space_gone;
    if ((b->space_gone != was_gone || (b->held && !was_held) || b->drop_waits) &&
        member_has_replica(me))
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
    return worker_start(&options, &me->ballast->worker, err);
}

void ballast_keep(struct member *me, uint64_t spare, bool wanted, bool full)
{
    struct ballast *b = me->ballast;
    b->space_gone |= full;
    b->drop_waits = b->busy && wanted;
    if (b->busy)
        return;
    if (wanted)
        post(b, BALLAST_DROP); /* an earlier process may have created the file */
    else if (!full && (b->space_gone || !b->held) &&
             spare > (b->held ? 0 : (uint64_t)MEMBER_BALLAST))
        post(b, BALLAST_MAKE);
}

uint64_t ballast_to_come(const struct ballast *b)
{
    return b->busy && b->work.kind == BALLAST_MAKE && !b->held ? MEMBER_BALLAST : 0;
}

bool ballast_is_busy(const struct ballast *b)
{
    return b->busy;
}

bool ballast_space_is_gone(const struct ballast *b)
{
    return b->space_gone;
}

void ballast_stop(struct ballast *b)
{
    worker_stop(b->worker);
}
