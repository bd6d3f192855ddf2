/*
 * What a member does about a page of kv.db that has a wrong checksum, and that no read has asked for. The page may be
 * free, or hold obsolete data, so the live data is copied into a new file. Only that copy shows which it is.
 *
 *                 a transaction, a snapshot or a backup meets the page
 *     KV_SOUND ------------------------------------------------------> KV_DAMAGED --- the copy meets it too ---> KV_LASTING
 *         ^------------------ the copy replaces the file ---------------'    ^-- the floor rises, if it was in the history --'
 *
 * Trimming is suspended from the first failure. A flush that fails even without it waits for the copy. In the last
 * stage such a flush is fatal, and so is a snapshot. An ordinary copy leads there too if the rows
 * do not match the digest. A restart forgets all this, until the page is met again.
 */
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/store/state/kv_writer_internal.h"

enum { RETRY_US = 60000000 };

static bool is_page_damage(const struct err *err)
{
    return err && err->code == ERR_CORRUPT && err->cause == CAUSE_WRONG_CHECKSUM;
}

bool kv_store_outlives(struct data_dir *dir, const struct err *err)
{
    int stage = KV_SOUND;
    if (!is_page_damage(err) || atomic_load(&dir->kv_damage) == KV_UNWATCHED)
        return false;
    if (!atomic_compare_exchange_strong(&dir->kv_damage, &stage, KV_DAMAGED))
        return stage == KV_DAMAGED;
    atomic_fetch_add(&dir->kv_damages, 1);
    log_error("kv.db is damaged",
              "what=\"%s; the live data will be copied into a new file as soon as the disk has "
              "space for it\"",
              err->text);
    return true;
}

void kv_writer_watch_damage(struct kv_writer *w)
{
    atomic_store(&w->dir->kv_damage, KV_SOUND);
}

struct kv_damage_stats kv_writer_damage(const struct kv_writer *w)
{
    return (struct kv_damage_stats){atomic_load(&w->dir->kv_damages),
                                    atomic_load(&w->dir->kv_damage) >= KV_DAMAGED};
}

bool writer_is_damaged(const struct kv_writer *w)
{
    return atomic_load(&w->dir->kv_damage) == KV_DAMAGED;
}

bool writer_may_tidy(const struct kv_writer *w)
{
    return !writer_is_damaged(w) && !atomic_load(&w->damage.stops_tidying);
}

bool writer_outlives(struct kv_writer *w, const struct err *err)
{
    if (!is_page_damage(err) || atomic_load(&w->dir->kv_damage) == KV_UNWATCHED)
        return false;
    const bool copies = kv_store_outlives(w->dir, err);
    const bool again = atomic_exchange(&w->damage.stops_tidying, true);
    atomic_store(&w->damage.stops_flushes, again && copies);
    return copies || !again;
}

int writer_may_flush(struct kv_writer *w, struct err *err)
{
    struct kv_damage *d = &w->damage;
    if (d->retry_floor > 0 && w->head.header.floor > d->retry_floor &&
        clock_now_us() >= d->retry_us) {
        d->retry_floor = 0;
        atomic_store(&w->dir->kv_damage, KV_DAMAGED);
    }
    int code = writer_usable(w, err);
    if (code || !atomic_load(&d->stops_flushes))
        return code;
    const bool copies = writer_shrink_due(w);
    return err_set(err, copies ? ERR_AGAIN : ERR_DISK_FULL,
                   "%s is damaged, and cannot be written until its live data has been copied%s",
                   w->name, copies ? "" : "; the disk lacks the space for that copy");
}

void writer_damage_lasts(struct kv_writer *w, bool in_history, const struct err *why)
{
    log_error("kv.db is damaged",
              "what=\"%s; its live data cannot be copied. If no other member has the state, use "
              "raftkv-check recover --salvage\"",
              why->text);
    w->damage.retry_floor = in_history ? w->head.header.floor : 0;
    w->damage.retry_us = clock_now_us() + RETRY_US;
    atomic_store(&w->damage.stops_flushes, false);
    if (atomic_load(&w->dir->kv_damage) != KV_UNWATCHED &&
        atomic_exchange(&w->dir->kv_damage, KV_LASTING) == KV_SOUND)
        atomic_fetch_add(&w->dir->kv_damages, 1);
}

void writer_damage_ends(struct kv_writer *w)
{
    log_info("kv.db is repaired",
             "what=\"the damaged page was not needed, or was still in memory\"");
    data_size_forget(&w->tables.data_size);
    atomic_store(&w->damage.stops_tidying, false);
    atomic_store(&w->damage.stops_flushes, false);
    atomic_store(&w->dir->kv_damage, KV_SOUND);
}
