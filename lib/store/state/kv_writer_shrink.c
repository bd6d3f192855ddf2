/*
 * Decides when kv.db shrinks, and leads it through the stages:
 *
 *   IDLE --a copy fits--> COPYING --> COPIED --no view is open: rename--> DELETING --> IDLE
 *     '--none fits--> VACUUMING --> IDLE
 *
 * COPYING and COPIED also end when the copy fails, or when writes need its space. README.md gives the
 * reasons for this design.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_repack.h"
#include "lib/store/state/kv_writer_internal.h"

enum {
    MIB = 1 << 20,
    /* A copy is due if it would return tuning.copy_gain_bytes, and 1/GAIN_SHARE of the file. This
     * amount suffices while writes are short of space. */
    GAIN_SHORT_BYTES = MIB,
    GAIN_SHARE = 4,
    WRITE_ROOM_BYTES = 48 * MIB,  /* with less room, writes are short of space */
    AMPLE_ROOM_BYTES = 128 * MIB, /* a vacuum for writes aims at this room */
    /* Free pages lower the reserve (member/space.c). From the first amount on they admit more writes
     * than free space would, and at the second they have their whole effect. */
    USEFUL_BYTES = 11 * MIB,
    KEPT_BYTES = 21 * MIB,
    /* The cost of each page that a vacuum returns grows with the file, so their number is bounded. */
    VACUUM_BYTES_MAX = 256 * MIB,
    VACUUM_BYTES_MIN = 16 * MIB, /* fewer spare bytes are returned only for a copy */
    MARGIN_BYTES = 4 * MIB,      /* for the error of the estimates */
    CUT_BYTES = 4 * MIB, /* the old file is cut by this much at a time, CUTS times in a step */
    CUTS = 4,
    LEAD = 2,          /* the copy advances by this many times what a flush has added to its work */
    SAMPLE_SHARE = 16, /* the slack is measured again when this part of the file has changed */
};

static uint64_t above(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- the decision, which any thread may compute ---- */

static bool is_asked(const struct kv_shrink *s)
{
    return atomic_load(&s->asked) > atomic_load(&s->answered);
}

static uint64_t copy_needs(const struct kv_shrink *s)
{
    uint64_t bytes = atomic_load(&s->expected_bytes);
    return bytes + bytes / 16;
}

/* Returns by how much `room` falls short of `bytes`. */
static uint64_t lacking(uint64_t bytes, int64_t room)
{
    return (int64_t)bytes > room ? (uint64_t)((int64_t)bytes - room) : 0;
}

static uint64_t left_by_copy(const struct kv_shrink *s, int64_t room)
{
    return room > 0 ? above((uint64_t)room, copy_needs(s)) : 0;
}

static bool copy_pays(const struct kv_shrink *s, int64_t room)
{
    uint64_t gain = atomic_load(&s->gain_bytes), whole = gain + atomic_load(&s->expected_bytes);
    uint64_t least = room < WRITE_ROOM_BYTES ? GAIN_SHORT_BYTES : tuning_default.copy_gain_bytes;
    return atomic_load(&s->wants_blocks) || (gain >= least && gain >= whole / GAIN_SHARE);
}

/* Returns how much room writes would lack once the free pages that now admit them have been returned. */
static uint64_t harm_bytes(const struct kv_writer *w, int64_t room)
{
    if (atomic_load(&w->free_bytes) < USEFUL_BYTES)
        return 0;
    return above(lacking(WRITE_ROOM_BYTES, room), atomic_load(&w->shrink.gain_bytes));
}

/* Returns the next stage, and for SHRINK_VACUUMING sets the bytes that are to be returned. */
static enum shrink_stage choose(const struct kv_writer *w, uint64_t *vacuum_bytes)
{
    const struct kv_shrink *s = &w->shrink;
    int64_t room = atomic_load(&s->room_bytes);
    uint64_t unused = atomic_load(&w->free_bytes), missing = lacking(copy_needs(s), room),
             spare = 0;
    bool harms = harm_bytes(w, room) > 0, pays = copy_pays(s, room);
    bool asked = is_asked(s) && (!harms || writer_is_damaged(w));
    uint64_t retry_bytes = atomic_load(&s->retry_bytes);
    bool may_retry = left_by_copy(s, room) >= retry_bytes;
    if (writer_is_damaged(w)) /* a vacuum could not move the page */
        return missing == 0 && (asked || may_retry || retry_bytes == UINT64_MAX) ? SHRINK_COPYING
                                                                                 : SHRINK_IDLE;
    if (missing == 0 && (asked || (pays && !harms && may_retry)))
        return SHRINK_COPYING;
    if (atomic_load(&s->has_map))
        spare = min_u64(asked ? unused : above(unused, KEPT_BYTES), VACUUM_BYTES_MAX);
    *vacuum_bytes = spare >= VACUUM_BYTES_MIN ? min_u64(spare, lacking(AMPLE_ROOM_BYTES, room)) : 0;
    if (missing > *vacuum_bytes && (asked || (pays && may_retry && missing <= spare)))
        *vacuum_bytes = min_u64(missing + MARGIN_BYTES, spare);
    return *vacuum_bytes >= (asked ? PAGE_BYTES : MIB) ? SHRINK_VACUUMING : SHRINK_IDLE;
}

bool writer_shrink_due(const struct kv_writer *w)
{
    const struct kv_shrink *s = &w->shrink;
    uint64_t bytes;
    switch (atomic_load(&s->stage)) {
    case SHRINK_IDLE: return is_asked(s) || choose(w, &bytes) != SHRINK_IDLE;
    case SHRINK_COPIED: return atomic_load(&w->dir->kv_views) == 0 || kv_writer_crowded(w);
    default: return true;
    }
}

/* The slack that a new or a copied file has is part of its layout, so only what is added counts. */
void writer_shrink_measure(struct kv_writer *w, uint64_t whole)
{
    struct kv_shrink *s = &w->shrink;
    uint64_t used = above(whole, atomic_load(&w->free_bytes)), pages = whole / PAGE_BYTES;
    bool mapped = kv_file_has_map(w->db);
    if (used < tuning_default.copy_gain_bytes || !mapped) {
        s->sampled = false;
    } else if (w->wal_frames == 0 && (!s->sampled || s->changed_pages >= pages / SAMPLE_SHARE)) {
        s->slack = kv_file_slack(w->db, pages);
        s->usual_slack = s->sampled ? s->usual_slack : s->slack;
        s->sampled = true;
        s->changed_pages = 0;
    }
    uint64_t expected =
        used - (s->sampled ? used / PAGE_BYTES * above(s->slack, s->usual_slack) : 0);
    atomic_store(&s->expected_bytes, expected);
    atomic_store(&s->gain_bytes, whole - expected);
    atomic_store(&s->has_map, mapped);
    atomic_store(&s->wants_blocks, kv_rows_want_blocks(w->db));
}

/* ---- requests and their answers ---- */

uint64_t kv_writer_shrink(struct kv_writer *w)
{
    return atomic_fetch_add(&w->shrink.asked, 1) + 1;
}

int kv_writer_shrunk(struct kv_writer *w, uint64_t request, struct err *err)
{
    struct kv_shrink *s = &w->shrink;
    if (atomic_load(&s->answered) < request)
        return ERR_AGAIN;
    pthread_mutex_lock(&s->mutex);
    int code = s->answer.code ? err_copy(err, s->answer.code, &s->answer) : 0;
    pthread_mutex_unlock(&s->mutex);
    return code;
}

static void answer(struct kv_shrink *s, const struct err *outcome)
{
    if (s->serves <= atomic_load(&s->answered))
        return;
    pthread_mutex_lock(&s->mutex);
    s->answer = *outcome;
    pthread_mutex_unlock(&s->mutex);
    atomic_store(&s->answered, s->serves);
}

static void say_missing(const struct kv_shrink *s, struct err *err)
{
    uint64_t needed = copy_needs(s), written = atomic_load(&s->copy_bytes);
    uint64_t missing = lacking(needed > written ? needed : written, atomic_load(&s->room_bytes));
    err_set(err, ERR_DISK_FULL,
            "the disk lacks %" PRIu64 " bytes for a copy of kv.db; free that much or delete more "
            "keys, and try again. The free pages of the file are reused meanwhile",
            missing > 0 ? missing : MARGIN_BYTES);
}

void kv_writer_room(struct kv_writer *w, int64_t bytes)
{
    atomic_store(&w->shrink.room_bytes, bytes);
}

bool kv_writer_crowded(const struct kv_writer *w)
{
    uint64_t bytes = atomic_load(&w->shrink.copy_bytes);
    return bytes > 0 && lacking(bytes, atomic_load(&w->shrink.room_bytes)) > 0;
}

bool kv_writer_cleanup_first(const struct kv_writer *w)
{
    return atomic_load(&w->shrink.owed_bytes) > 0 || atomic_load(&w->damage.stops_flushes);
}

void kv_writer_shrink_stats(const struct kv_writer *w, struct kv_shrink_stats *out)
{
    const struct kv_shrink *s = &w->shrink;
    enum shrink_stage stage = atomic_load(&s->stage);
    bool copies = stage == SHRINK_COPYING || stage == SHRINK_COPIED;
    *out = (struct kv_shrink_stats){.ended = atomic_load(&s->ended),
                                    .abandoned = atomic_load(&s->abandoned),
                                    .copy_bytes = copies ? atomic_load(&s->copy_bytes) : 0,
                                    .expected_bytes = copies ? atomic_load(&s->expected_bytes) : 0,
                                    .asked = is_asked(s)};
}

/* ---- the files ---- */

static void set_copy_bytes(struct kv_writer *w, uint64_t bytes)
{
    atomic_store(&w->shrink.copy_bytes, bytes);
    atomic_store(&w->dir->yielding_bytes, w->shrink.linked ? 0 : bytes);
}

static void drop_copy(struct kv_writer *w)
{
    kv_repack_free(w->shrink.copy);
    w->shrink.copy = nullptr;
    set_copy_bytes(w, 0);
    atomic_store(&w->shrink.stage, SHRINK_IDLE);
}

void writer_shrink_init(struct kv_writer *w)
{
    pthread_mutex_init(&w->shrink.mutex, nullptr);
    w->shrink.old.fd = -1;
    w->shrink.step_bytes = kv_repack_step_bytes_default;
    w->shrink.room_bytes = INT64_MAX / 2;
}

/* If kv.db is a symbolic link, the copy replaces its target. */
int writer_shrink_open(struct kv_writer *w, struct err *err)
{
    struct kv_shrink *s = &w->shrink;
    struct stat st;
    int code = file_stat(w->dir->fd, w->name, AT_SYMLINK_NOFOLLOW, &st, err);
    s->linked = S_ISLNK(st.st_mode);
    if (code == 0 && s->linked)
        code = data_dir_resolve(w->dir, w->name, "", &s->path, err);
    else
        s->path = mem_strdup(w->name);
    if (code)
        return code;
    size_t bytes = strlen(s->path) + sizeof(KV_REPACK_SUFFIX);
    s->copy_path = mem_alloc(bytes);
    snprintf(s->copy_path, bytes, "%s" KV_REPACK_SUFFIX, s->path);
    if (file_stat(w->dir->fd, s->copy_path, 0, &st, nullptr) == 0 && st.st_mode != 0)
        data_dir_unlink(w->dir, s->copy_path, nullptr);
    return 0;
}

void writer_shrink_release(struct kv_writer *w)
{
    drop_copy(w);
    plain_close(&w->shrink.old);
    mem_free(w->shrink.path);
    mem_free(w->shrink.copy_path);
    pthread_mutex_destroy(&w->shrink.mutex);
}

/* ---- the stages ---- */

static void end(struct kv_writer *w)
{
    struct kv_shrink *s = &w->shrink;
    uint64_t bytes = atomic_load(&w->file_bytes);
    if (bytes < s->from_bytes)
        log_info("kv.db has shrunk", "from=%" PRIu64 " bytes=%" PRIu64, s->from_bytes, bytes);
    atomic_fetch_add(&s->ended, 1);
    atomic_store(&s->stage, SHRINK_IDLE);
}

static void end_deleting(struct kv_writer *w)
{
    plain_close(&w->shrink.old);
    set_copy_bytes(w, 0);
    end(w);
    answer(&w->shrink, &(struct err){});
}

/* The next copy starts by itself only with clearly more room to spare than there is now, and not at
 * all after an error, so that failures cannot repeat without end. */
static void abandon(struct kv_writer *w, struct err *why)
{
    struct kv_shrink *s = &w->shrink;
    bool full = why->code == ERR_DISK_FULL;
    if (!s->is_live && kv_store_outlives(w->dir, why)) { /* a copy of the live data follows */
        drop_copy(w);
        return;
    }
    if (full)
        say_missing(s, why);
    if ((s->is_live && !full && why->code != ERR_AGAIN) || why->code == ERR_CORRUPT)
        writer_damage_lasts(w, s->is_live && s->copy && kv_repack_in_history(s->copy), why);
    else if (!atomic_load(&w->given_up))
        log_warn("kv.db not shrunk", "what=\"%s\"", why->text);
    uint64_t spare = left_by_copy(s, atomic_load(&s->room_bytes));
    atomic_store(&s->retry_bytes, full ? spare + copy_needs(s) / 4 + MARGIN_BYTES : UINT64_MAX);
    drop_copy(w);
    atomic_fetch_add(&s->abandoned, 1);
    if (why->code != ERR_AGAIN)
        answer(s, why);
}

void writer_shrink_interrupt(struct kv_writer *w, int code)
{
    struct err why;
    if (w->shrink.copy && code == ERR_DISK_FULL) {
        err_set(&why, code, "the disk is full");
        abandon(w, &why);
    } else if (w->shrink.copy) {
        drop_copy(w);
    }
}

void writer_shrink_give_way(struct kv_writer *w)
{
    struct kv_shrink *s = &w->shrink;
    struct err why;
    if (s->copy)
        set_copy_bytes(w, data_dir_file_bytes(w->dir, s->copy_path));
    if (s->copy && kv_repack_failure(s->copy, &why) != 0)
        abandon(w, &why);
    else if (kv_writer_crowded(w) && s->copy)
        writer_shrink_interrupt(w, ERR_DISK_FULL);
    else if (kv_writer_crowded(w))
        end_deleting(w);
}

void writer_shrink_flushed(struct kv_writer *w)
{
    struct kv_shrink *s = &w->shrink;
    uint64_t added = s->copy ? kv_repack_take_added(s->copy) : 0;
    atomic_store(&s->owed_bytes, writer_shrink_due(w) ? s->step_bytes + LEAD * added : 0);
}

static void begin(struct kv_writer *w)
{
    struct kv_shrink *s = &w->shrink;
    uint64_t asked = atomic_load(&s->asked), bytes = 0;
    enum shrink_stage stage = choose(w, &bytes);
    struct err why = {};
    bool vacuumed = s->serves == asked && is_asked(s) && s->vacuumed;
    s->serves = asked;
    s->from_bytes = atomic_load(&w->file_bytes);
    s->room_before = atomic_load(&s->room_bytes);
    s->vacuum_pages = (bytes + PAGE_BYTES - 1) / PAGE_BYTES;
    s->vacuumed = stage == SHRINK_VACUUMING && !vacuumed;
    if (stage == SHRINK_COPYING) {
        s->is_live = writer_is_damaged(w);
        if (kv_repack_new(&w->tables, w->dir, s->copy_path, s->is_live ? &w->head : nullptr,
                          &s->copy, &why) != 0)
            abandon(w, &why);
        else
            atomic_store(&s->stage, stage);
    } else if (s->vacuumed) {
        atomic_store(&s->stage, stage);
    } else if (!writer_is_damaged(w) && harm_bytes(w, s->room_before) > 0) {
        err_set(
            &why, ERR_DISK_FULL,
            "the disk is so full that writes depend on the free pages of kv.db, which they reuse; "
            "nothing needs to be done. To return those pages, first free %" PRIu64
            " bytes or delete more keys",
            harm_bytes(w, s->room_before));
        answer(s, &why);
    } else { /* a request gets one vacuum */
        say_missing(s, &why);
        answer(s, &why);
    }
}

static void copy(struct kv_writer *w)
{
    struct kv_shrink *s = &w->shrink;
    struct err why = {};
    write_pace_begin(&w->calm);
    int code = kv_repack_step(s->copy, s->step_bytes, &why);
    write_pace_end();
    if (code)
        abandon(w, &why);
    else if (kv_repack_complete(s->copy))
        atomic_store(&s->stage, SHRINK_COPIED);
}

static int sums_result(const struct kv_writer *w, int result, struct err *err)
{
    return result == SQLITE_OK
               ? 0
               : err_set(err, ERR_IO, "%s" SUM_LIST_SUFFIX ": %s (%d)",
                         sqlite3_db_filename(w->db, "main"), sqlite3_errstr(result), result);
}

/* The descriptor keeps the old file, so that it can be cut in steps. After a failure it stays open,
 * because closing it would release the locks of SQLite. */
static int put_in_place(struct kv_writer *w, struct err *err)
{
    struct kv_shrink *s = &w->shrink;
    write_pace_begin(&w->calm);
    int code = kv_repack_finish(s->copy, &w->head, err);
    write_pace_end();
    if (code == 0 && s->old.fd < 0)
        code = plain_open(&s->old, w->dir, s->path, true, err);
    if (code == 0)
        code = sums_result(w, sum_list_delete(page_sum_list(w->db)), err);
    return code ? code : data_dir_rename(w->dir, s->copy_path, s->path, err);
}

static int open_replacement(struct kv_writer *w, struct sum_list *sums, struct err *err)
{
    const struct kv_shrink *s = &w->shrink;
    sum_list_replace(page_sum_list(w->db), sums);
    int code = s->linked ? data_dir_sync_beside(s->path, err) : data_dir_sync(w->dir, err);
    code = code ? code : writer_reopen(w, err);
    return code ? code : sums_result(w, sum_list_save(sums), err);
}

/*
 * The rename is the commit point. Both files hold the same state, and the WAL is durably empty, so a
 * power loss may leave either. Nothing is written to the new file before the rename is durable.
 */
static int replace(struct kv_writer *w, struct err *err)
{
    struct kv_shrink *s = &w->shrink;
    struct err why = {};
    int code = sq_take_wal_in(w->db, err);
    if (code)
        return code == ERR_LOCKED ? 0 : code;
    struct sum_list *sums = sum_list_acquire(kv_repack_filename(s->copy), 0);
    if (put_in_place(w, &why) != 0) {
        sum_list_release(sums);
        abandon(w, &why);
        return 0;
    }
    drop_copy(w);
    set_copy_bytes(w, atomic_load(&w->file_bytes));
    atomic_store(&s->retry_bytes, 0);
    atomic_store(&s->stage, SHRINK_DELETING);
    s->sampled = false;
    code = open_replacement(w, sums, err);
    sum_list_release(sums);
    if (code)
        return code == ERR_DISK_FULL ? ERR_IO : code; /* the writer cannot try again */
    if (atomic_load(&w->dir->kv_damage) >= KV_DAMAGED)
        writer_damage_ends(w);
    atomic_fetch_add(&w->dir->kv_replacements, 1);
    atomic_fetch_add(&w->dir->kv_epoch, 1);
    return 0;
}

/* A file that still has a name is a user's copy. An error only makes the file go at once. */
static void delete_old(struct kv_writer *w)
{
    struct kv_shrink *s = &w->shrink;
    struct stat st;
    bool cuts = fstat(s->old.fd, &st) == 0 && st.st_nlink == 0;
    for (int i = 0; cuts && i < CUTS; i++) {
        st.st_size -= CUT_BYTES;
        cuts = st.st_size > 0 && ftruncate(s->old.fd, st.st_size) == 0;
        set_copy_bytes(w, cuts ? (uint64_t)st.st_size : 0);
        w->tables.pace.rest(w);
    }
    if (!cuts)
        end_deleting(w);
}

/* The room is measured only now and then, so the end adds what it has returned. */
static int vacuum(struct kv_writer *w, struct err *err)
{
    struct kv_shrink *s = &w->shrink;
    uint64_t pages = s->vacuum_pages;
    if (pages == 0) {
        end(w);
        kv_writer_room(w,
                       s->room_before + (int64_t)above(s->from_bytes, atomic_load(&w->file_bytes)));
        return 0;
    }
    int code = writer_begin_flush(w, err);
    if (code == 0)
        code = kv_tables_vacuum(&w->tables, &pages, writer_cleanup_budget(w), err);
    code = writer_end_flush(w, mem_dup(&w->head, sizeof(w->head)), code, err);
    s->vacuum_pages = code == 0 ? pages : 0;
    return code;
}

int writer_shrink_step(struct kv_writer *w, bool may_begin, struct err *err)
{
    struct kv_shrink *s = &w->shrink;
    int code = 0;
    atomic_store(&s->owed_bytes, above(atomic_load(&s->owed_bytes), s->step_bytes));
    w->rested_ns = clock_now_ns();
    switch (atomic_load(&s->stage)) {
    case SHRINK_IDLE:
        if (is_asked(s) || (may_begin && writer_shrink_due(w)))
            begin(w);
        break;
    case SHRINK_COPYING: copy(w); break;
    case SHRINK_COPIED:
        if (!kv_file_exclude_views(w->dir))
            break;
        code = replace(w, err);
        kv_file_admit_views(w->dir);
        if (code)
            return atomic_load(&w->given_up) ? writer_usable(w, err) : writer_failed(w, code, err);
        writer_show(w);
        break;
    case SHRINK_DELETING: delete_old(w); break;
    case SHRINK_VACUUMING: return vacuum(w, err);
    }
    writer_shrink_give_way(w);
    return 0;
}
