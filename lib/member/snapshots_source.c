/*
 * The source of the snapshots that a node sends: a file with the state at one index.
 *
 * If the disk has space for it, the source is a copy of kv.db. A copy can leave out free pages,
 * and lets checkpoints continue however long the transfer takes.
 *
 * Otherwise kv.db itself is held, which means kept unchanged, as for a backup (store/backup/backup.h).
 * That takes no space by itself, but everything that is flushed meanwhile stays in the WAL. The
 * file is therefore released as soon as its last byte is sent, or earlier if the WAL is about to
 * take the space that clients need. That can happen even while the receiver is needed for a
 * majority, because entries that committed earlier are still flushed. The transfer then starts
 * over, and under steady writes it may not complete until space is freed.
 */
#include <stddef.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal.h"
#include "lib/member/snapshots_internal.h"
#include "lib/store/repair/damaged_files.h"

enum {
    SOURCE_PAGE_BYTES = 4096,
    SOURCE_KEEP_US = 10000000,  /* how long an unused copy is kept for the next transfer */
    SOURCE_WAL_BYTES = 8 << 20, /* a smaller WAL does not justify abandoning a transfer */
    SOURCE_WAL_SHARE = 3,       /* unless it takes this part of the space for deletes */
};

/* ---- disk space ---- */

/* Returns how much the WAL of kv.db may grow while a copy is made, since it cannot be reset
 * then. It must hold the whole write buffer, and at worst one more page for each row. */
static uint64_t wal_growth(const struct machine_stats *f)
{
    uint64_t pages = f->write_buffer_rows * SOURCE_PAGE_BYTES;
    return f->write_buffer_bytes + (pages < f->kv_bytes ? pages : f->kv_bytes);
}

uint64_t snapshots_expected(const struct snapshots *s)
{
    struct machine_stats stats;
    machine_stats(s->member->machine, &stats);
    return snapshot_bytes(stats.kv_bytes + stats.kv_owed_bytes, stats.kv_free_bytes);
}

/* Returns the space that a copy must leave free, so that the log and flushes can still be
 * written. */
static uint64_t must_stay_free(const struct snapshots *s)
{
    struct machine_stats stats;
    machine_stats(s->member->machine, &stats);
    return stats.kv_owed_bytes + wal_growth(&stats) + MEMBER_DISK_RESERVE;
}

bool snapshots_space(const struct snapshots *s, uint64_t bytes)
{
    return space_figures(s->member).disk_free >= bytes + must_stay_free(s);
}

uint64_t snapshots_space_to_free(const struct snapshots *s)
{
    uint64_t needed = snapshots_expected(s) + must_stay_free(s),
             free_bytes = space_figures(s->member).disk_free;
    return (needed > free_bytes ? needed - free_bytes : 0) + SNAPSHOT_SPARE_BYTES;
}

bool snapshots_hold_hinders_writes(const struct snapshots *s)
{
    struct machine_stats stats;
    machine_stats(s->member->machine, &stats);
    uint64_t share = space_figures(s->member).deletes_soon / SOURCE_WAL_SHARE;
    return stats.wal_bytes > (share < SOURCE_WAL_BYTES ? share : SOURCE_WAL_BYTES) &&
           (!snapshots_space(s, SNAPSHOT_SPARE_BYTES) ||
            replica_space(s->member->replica) != PEER_SPACE);
}

/* ---- releasing the source ---- */

struct release {
    struct work work;
    struct backup_source *held;
};

void snapshots_run_release(struct work *w)
{
    backup_source_close(((struct release *)w)->held);
}

static void released(struct work *w)
{
    mem_free(w);
}

/* Gives up the snapshot that this node has for sending. A held file is closed on the helper thread,
 * after the reads that are already queued there. */
static void drop(struct snapshots *s)
{
    if (s->held) {
        struct release *r = mem_zalloc(sizeof(*r));
        r->held = s->held;
        snapshots_help(s, &r->work, HELPER_RELEASE, released);
    } else if (s->have) {
        snapshots_delete(s, DELETE_COPY, s->info.index);
    }
    s->held = nullptr;
    s->have = false;
}

/* Returns whether a transfer has begun. With `reading`, transfers that have sent every chunk do
 * not count. */
static bool in_use(const struct snapshots *s, bool reading)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (s->sends[i].stage > SEND_WAITING && !(reading && s->sends[i].all_sent))
            return true;
    return false;
}

void snapshots_source_used(struct snapshots *s)
{
    s->used_us = clock_now_us();
    if (s->spoilt && !in_use(s, false)) {
        s->spoilt = false;
        drop(s);
    }
    if (s->held && !s->taking && !in_use(s, true) && !snapshots_source_awaited(s))
        drop(s);
}

/* The caller deletes the files of the old state, including any copy. */
void snapshots_source_replaced(struct snapshots *s)
{
    s->have = false;
    s->discard = s->taking;
    __atomic_store_n(&s->cancelled, true, __ATOMIC_RELAXED);
    if (!s->taking)
        drop(s);
}

/* ---- preparing the source ---- */

void snapshots_run_take(struct snapshots *s)
{
    s->take_code = s->opened.source
                       ? snapshot_describe(s->opened.source, &s->cancelled, &s->taken, &s->take_err)
                       : snapshot_take(s->member->dir, s->take_generation, &s->cancelled,
                                       &s->stop.set, &s->taken, &s->take_err);
}

static bool state_is_in_use(const struct member *me)
{
    return member_has_replica(me) && !me->failed && !replica_installing(me->replica);
}

bool snapshots_source_is_missing(const struct snapshots *s, const struct err *err)
{
    const struct member *me = s->member;
    return err->code == ERR_IO && state_is_in_use(me) &&
           damaged_state_bytes(me->dir, me->kv_generation) == 0;
}

void snapshots_source_failed(struct snapshots *s, const struct err *err)
{
    struct member *me = s->member;
    if (!state_is_in_use(me))
        return;
    if (snapshots_source_is_missing(s, err))
        heal_state_damaged(me, SOURCE_IS_MISSING);
    if (error_is_damage(err)) {
        kv_store_outlives(me->dir, err);
        heal_state_damaged(me, err->text);
    }
}

static void taken(struct work *w)
{
    struct snapshots *s = (struct snapshots *)((char *)w - offsetof(struct snapshots, take));
    s->taking = false;
    s->copy_too_large |= s->take_code == ERR_DISK_FULL && !s->opened.source;
    s->opened.source = nullptr;
    if (s->discard) {
        s->discard = false;
        s->take_code = err_set(&s->take_err, ERR_AGAIN, "the state was replaced");
    }
    if (s->take_code == 0) {
        s->info = s->taken;
        s->have = true;
    } else {
        drop(s);
    }
    snapshots_source_ready(s, s->take_code != 0 ? &s->take_err : nullptr);
    snapshots_source_used(s);
    if (s->take_code != 0)
        snapshots_source_failed(s, &s->take_err);
}

void snapshots_source_reuse(struct snapshots *s)
{
    s->taking = true;
    s->taken = s->info;
    s->take_code = 0;
    s->take.done = taken;
    done_post_one(s->member->done, &s->take);
}

/* Continues once the state has been opened for a snapshot. ERR_AGAIN means that a reader blocked
 * the checkpoint. The attempt is repeated right after the next flush, when no reader does so unless
 * a backup is being fetched. */
static void opened(struct work *w)
{
    struct snapshots *s = (struct snapshots *)((char *)w - offsetof(struct snapshots, opened.work));
    int code = s->opened.code;
    if (code == 0 && s->helper && !s->discard) {
        s->held = s->opened.source;
        s->copy_too_large = false;
        snapshots_help(s, &s->take, HELPER_TAKE, taken);
        return;
    }
    backup_source_close(s->opened.source);
    s->opened.source = nullptr;
    s->taking = s->discard = false;
    snapshots_source_ready(s, code == 0 || code == ERR_AGAIN ? nullptr : &s->opened.err);
    if (code != 0)
        snapshots_source_failed(s, &s->opened.err);
}

void snapshots_source_take(struct snapshots *s)
{
    if (s->taking || in_use(s, false))
        return;
    drop(s);
    s->hold_given_up = false;
    s->take_generation = s->member->kv_generation;
    __atomic_store_n(&s->cancelled, false, __ATOMIC_RELAXED);
    s->holding = s->copy_too_large || !snapshots_space(s, snapshots_expected(s));
    if (s->holding) {
        s->opened.work.done = opened;
        s->taking = machine_post_source(s->member->machine, &s->opened);
    } else {
        s->taking = true;
        snapshots_help(s, &s->take, HELPER_TAKE, taken);
    }
}

/* ---- periodic work ---- */

static void poll_hold(struct snapshots *s)
{
    if (s->held && !s->taking && snapshots_hold_hinders_writes(s)) {
        s->hold_given_up = true;
        drop(s);
    }
}

void snapshots_flushed(struct member *me)
{
    struct snapshots *s = me->snapshots;
    if (!member_has_replica(me))
        return;
    poll_hold(s);
    exports_flushed(s);
    if (s->holding && snapshots_source_awaited(s))
        snapshots_source_take(s);
}

void snapshots_source_poll(struct snapshots *s, uint64_t now_us)
{
    bool fills_disk = s->taking && !s->holding && !snapshots_space(s, 0);
    if (s->have && !s->taking && !in_use(s, false) && now_us > s->used_us + SOURCE_KEEP_US)
        drop(s);
    s->copy_too_large |= fills_disk;
    if (fills_disk || (s->taking && !snapshots_source_awaited(s)))
        __atomic_store_n(&s->cancelled, true, __ATOMIC_RELAXED);
    poll_hold(s);
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (s->sends[i].stage == SEND_WAITING)
            snapshots_source_take(s);
}

uint64_t snapshots_bytes(const struct member *me)
{
    return me->snapshots && me->snapshots->have ? me->snapshots->info.bytes : 0;
}
