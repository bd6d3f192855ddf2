/*
 * Normal operation of raft.db: group commit, compaction, reads, and the commit point of a
 * snapshot installation.
 */
#include "lib/store/log/log_store.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/migrate/migrate_internal.h"

static int count_frames(void *argument, sqlite3 *, const char *, int frames)
{
    struct log_store *s = argument;
    s->wal_frames = frames;
    return SQLITE_OK;
}

void log_store_watch_wal(struct log_store *s)
{
    sqlite3_wal_hook(s->db, count_frames, s);
}

struct log_store *log_store_new(struct data_dir *dir)
{
    struct log_store *s = mem_zalloc(sizeof(*s));
    s->dir = dir;
    s->space.fd = s->end_fd = -1;
    return s;
}

int log_store_open(struct data_dir *dir, const char *name, struct log_store **out,
                   struct log_store_state *state, struct err *err)
{
    struct log_store *s = log_store_new(dir);
    int code = log_store_start(s, name, state, err);
    if (code) {
        s->failed = true;
        log_store_close(s, nullptr);
        return code;
    }
    log_store_watch_wal(s);
    log_store_show(s);
    *out = s;
    return 0;
}

void log_store_forget_start(struct log_store *s)
{
    mem_free(s->runs);
    mem_free(s->memberships);
    mem_free(s->marks);
    s->runs = nullptr;
    s->marks = nullptr;
    s->memberships = nullptr;
}

static void finalize_statements(struct log_store *s)
{
    sqlite3_stmt **const all[] = {&s->begin, &s->commit, &s->insert,     &s->truncate, &s->cut,
                                  &s->first, &s->range,  &s->free_pages, &s->sizes};
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++) {
        sqlite3_finalize(*all[i]);
        *all[i] = nullptr;
    }
    sq_meta_close(&s->meta);
    log_meta_release(s);
}

void log_store_close_file(struct log_store *s)
{
    finalize_statements(s);
    sq_close(s->db);
    log_space_close(s);
    s->db = nullptr;
    s->wal_frames = 0;
    s->wal_entry_bytes = s->file_writes = s->file_entry_bytes = 0;
    s->garbage = 0;
}

int log_store_close(struct log_store *s, struct err *err)
{
    if (!s)
        return 0;
    int code = 0;
    log_store_forget_start(s);
    finalize_statements(s);
    if (!s->failed && s->db)
        code = sq_drop_wal(s->db, err);
    log_store_close_file(s);
    if (s->end_fd >= 0)
        close(s->end_fd);
    log_segments_release(&s->segments);
    log_dir_close(&s->home);
    mem_free(s);
    return code;
}

static void show_oldest_end(struct log_store *s)
{
    atomic_store(&s->oldest_end, s->segments.count > 0 ? s->segments.list[1].first - 1 : 0);
}

void log_store_show(struct log_store *s)
{
    char wal[LOG_NAME_BYTES];
    uint64_t holes = (uint64_t)s->space.given * s->page_bytes;
    uint64_t bytes = data_dir_file_bytes(&s->home.dir, s->home.name);
    snprintf(wal, sizeof(wal), "%s-wal", s->home.name);
    s->space.pages = (uint32_t)(bytes / s->page_bytes);
    atomic_store(&s->file_bytes, s->segments.bytes + (bytes > holes ? bytes - holes : 0));
    atomic_store(&s->wal_bytes, data_dir_file_bytes(&s->home.dir, wal));
    atomic_store(&s->wal_pages, (uint64_t)s->wal_frames);
    atomic_store(&s->shown_page_bytes, s->page_bytes);
    atomic_store(&s->shown_first, s->base + 1);
    atomic_store(&s->shown_last, s->last);
    show_oldest_end(s);
}

struct data_dir *log_store_dir(const struct log_store *s)
{
    return s->dir;
}

void log_store_stats(struct log_store *s, struct log_store_stats *out)
{
    out->file_bytes = atomic_load(&s->file_bytes);
    out->wal_bytes = atomic_load(&s->wal_bytes);
    out->wal_pages = atomic_load(&s->wal_pages);
    out->page_bytes = (uint32_t)atomic_load(&s->shown_page_bytes);
    out->first = atomic_load(&s->shown_first);
    out->last = atomic_load(&s->shown_last);
    out->oldest_end = atomic_load(&s->oldest_end);
}

/* ---- transactions ---- */

/* The in-memory state that a transaction changes. It is copied to the store after the commit. */
struct change {
    struct raft_hard_state hard;
    raft_index base, last, garbage;
    uint64_t kv_generation;
    raft_index first; /* the first entry that raft.db supplies */
};

/* ERR_DISK_FULL may be retried. Any other error is fatal, because only a restart can tell
 * whether a failed commit reached the disk. */
static int failed(struct log_store *s, int code)
{
    if (s->db)
        sq_rollback(s->db);
    if (code == ERR_DISK_FULL) {
        s->unclean = true;
        return code;
    }
    s->failed = true;
    return code == ERR_CORRUPT ? code : ERR_IO;
}

/* No commit has failed, so the WAL needs no cleaning. */
int log_store_failed(struct log_store *s, int code)
{
    return code == ERR_DISK_FULL ? code : failed(s, code);
}

int log_store_usable(struct log_store *s, struct err *err)
{
    if (s->failed)
        return err_set(err, ERR_IO, "%s/%s: an earlier write failed", s->home.dir.path,
                       s->home.name);
    return log_store_finish_roll(s, err);
}

/*
 * Restarts the WAL with new salts after a commit ran out of space.
 *
 * Such a commit leaves frames in the WAL without a commit frame. The next commit would overwrite
 * only the first of them. If a power loss tore that write, the remaining frames would look like
 * frames after a synced commit, and wal_scan would report corruption.
 *
 * A checkpoint that copies frames makes the WAL restart while keeping its disk space. If there
 * are no frames to copy, only a TRUNCATE checkpoint changes the salts.
 */
static int clean_up(struct log_store *s, struct err *err)
{
    int frames, moved;
    int code = sq_checkpoint(s->db, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved, err);
    if (code == 0 && frames == 0)
        code = sq_checkpoint(s->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, err);
    if (code == 0 && moved != frames)
        code = err_set(err, ERR_IO, "%s: a checkpoint copied only %d of %d frames",
                       sqlite3_db_filename(s->db, "main"), moved, frames);
    if (code == 0) {
        s->unclean = false;
        s->wal_entry_bytes = 0;
    }
    return code;
}

static int begin(struct log_store *s, struct change *c, struct err *err)
{
    int code = log_store_usable(s, err);
    *c = (struct change){s->hard,    s->base,          s->last,
                         s->garbage, s->kv_generation, log_segments_newest(&s->segments)->first};
    if (code == 0 && s->unclean)
        code = clean_up(s, err);
    if (code == 0)
        code = sq_done(s->begin, err);
    if (code == 0 && s->segments.version < LOG_VERSION)
        code = migrate_log(s, err);
    return code;
}

static int end(struct log_store *s, const struct change *c, int code, struct err *err)
{
    const struct log_segment before = *log_segments_newest(&s->segments);
    const struct log_segment newest = {.id = before.id, c->first};
    if (code == 0 && c->first != before.first)
        code = log_segments_store(&s->segments, newest, &s->meta, err);
    if (code == 0)
        code = sq_done(s->commit, err);
    if (code)
        return failed(s, code);
    s->segments.version = LOG_VERSION;
    if (c->first != before.first || c->base != s->base)
        log_segments_change(&s->segments, newest, c->base);
    show_oldest_end(s);
    s->hard = c->hard;
    s->base = c->base;
    s->last = c->last;
    s->garbage = c->garbage;
    s->kv_generation = c->kv_generation;
    atomic_store(&s->wal_pages, (uint64_t)s->wal_frames);
    atomic_store(&s->shown_first, s->base + 1);
    atomic_store(&s->shown_last, s->last);
    log_space_poll(s);
    (void)log_meta_refresh(s, nullptr);
    return 0;
}

/* Lowers `*until` so that a slice holds about `bytes_max` bytes, because deleting a large value
 * reads all of it. Individual sizes are not examined if the average row is small enough. */
static int slice_end(struct log_store *s, raft_index first, uint64_t bytes_max, raft_index *until,
                     struct err *err)
{
    enum { UNEVEN = 4 }; /* safety factor for rows that are larger than the average */
    uint32_t pages = s->space.pages > s->space.free ? s->space.pages - s->space.free : 0;
    uint64_t bytes = 0, used = (uint64_t)pages * s->page_bytes;
    raft_index last = *until;
    if (used / (s->last - first + 1) * (last - first + 1) * UNEVEN <= bytes_max)
        return 0;
    sq_bind_u64(s->sizes, 1, first);
    sq_bind_u64(s->sizes, 2, last);
    int code = 0;
    while (bytes < bytes_max && (code = sq_row(s->sizes, err)) == 0) {
        *until = sq_column_u64(s->sizes, 0);
        bytes += sq_column_u64(s->sizes, 1);
    }
    sqlite3_reset(s->sizes);
    if (code == ERR_NOT_FOUND)
        *until = last;
    return code == ERR_NOT_FOUND ? 0 : code;
}

/* Deletes about `rows` compacted rows. If they are large it deletes fewer, but enough to outpace
 * the `written` bytes of this transaction. */
static int slice_delete(struct log_store *s, struct change *c, uint64_t rows, uint64_t written,
                        struct err *err)
{
    if (!c->garbage)
        return 0;
    int code = sq_row(s->first, err);
    if (code)
        return code == ERR_NOT_FOUND ? ERR_INTERNAL : code; /* an aggregate always has a row */
    raft_index first = sq_column_u64(s->first, 0);
    sqlite3_reset(s->first);
    if (first == 0 || first > c->garbage) { /* the rows are already deleted */
        c->garbage = 0;
        return 0;
    }
    raft_index until = c->garbage;
    if (c->garbage - first >= rows)
        until = first + rows - 1;
    code = slice_end(s, first, LOG_SLICE_BYTES + 2 * written, &until, err);
    sq_bind_u64(s->cut, 1, until);
    if (code == 0)
        code = sq_done(s->cut, err);
    if (code == 0 && until == c->garbage)
        c->garbage = 0;
    return code;
}

static int entries_insert(struct log_store *s, struct change *c, const struct log_write *w,
                          struct err *err)
{
    for (size_t i = 0; i < w->entry_count; i++, c->last++)
        ASSERT(w->entries[i]->index == c->last + 1);
    return log_rows_insert(s->insert, w->entries, w->entry_count, err);
}

/* A run that begins earlier is stored again without its end. */
static int entries_delete_from(struct log_store *s, struct change *c, raft_index from,
                               struct err *err)
{
    struct log_row row = {};
    sq_bind_u64(s->range, 1, from);
    int code = sq_row(s->range, err);
    if (code == 0)
        code = log_row_decode(s->range, &row, err);
    sqlite3_reset(s->range);
    sq_bind_u64(s->truncate, 1, from);
    if (code == 0 || code == ERR_NOT_FOUND)
        code = sq_done(s->truncate, err);
    if (code == 0 && row.count > 0 && row.entries[0]->index < from)
        code = log_rows_insert(s->insert, row.entries, from - row.entries[0]->index, err);
    log_row_release(&row);
    c->first = from < c->first ? from : c->first;
    return code;
}

static int hard_state_store(struct log_store *s, const struct change *c, struct err *err)
{
    int code = 0;
    if (c->hard.term != s->hard.term)
        code = sq_meta_set_u64(&s->meta, "term", c->hard.term, err);
    if (code == 0 && c->hard.vote != s->hard.vote)
        code = sq_meta_set_u64(&s->meta, "vote", c->hard.vote, err);
    if (code == 0 && c->hard.removed != s->hard.removed)
        code = sq_meta_set_u64(&s->meta, "removed", c->hard.removed, err);
    if (code == 0 && c->hard.lost_term != s->hard.lost_term)
        code = sq_meta_set_u64(&s->meta, "owes_term", c->hard.lost_term, err);
    if (code == 0 && c->hard.lost_index != s->hard.lost_index)
        code = sq_meta_set_u64(&s->meta, "owes_index", c->hard.lost_index, err);
    return code;
}

/* Returns how many compacted rows a write should delete. There is no upper limit, because a disk
 * that is never idle deletes rows only in this way and must keep up, even when large entries
 * follow small ones. */
static uint64_t rows_beside(uint64_t entries, uint64_t bytes)
{
    enum { SMALL_ROW_BYTES = 256 };
    uint64_t rows = bytes / SMALL_ROW_BYTES > 2 * entries ? bytes / SMALL_ROW_BYTES : 2 * entries;
    return rows > tuning_default.log_compact_rows_min ? rows : tuning_default.log_compact_rows_min;
}

static bool keeps_hard_state(const struct change *c, const struct log_write *w)
{
    const struct raft_hard_state *a = &c->hard, *b = &w->hard;
    return a->term == b->term && a->vote == b->vote && a->removed == b->removed &&
           a->lost_term == b->lost_term && a->lost_index == b->lost_index;
}

/* Forces a real write and sync. SQLite skips both for a row that is set to its current value, so
 * the term is changed and changed back. */
static int touch_disk(struct log_store *s, struct err *err)
{
    int code = sq_meta_set_u64(&s->meta, "term", s->hard.term + 1, err);
    return code ? code : sq_meta_set_u64(&s->meta, "term", s->hard.term, err);
}

static void note_end(struct log_store *s, const struct log_write *writes, size_t count)
{
    bool votes = false;
    for (size_t i = 0; i < count; i++)
        votes |= writes[i].marks_end && writes[i].hard_state && writes[i].hard.vote != 0;
    if (votes && s->hard.vote != 0)
        log_end_note_vote(s->dir, &s->end_fd, s->member_id, s->hard);
    while (count > 0 && writes[count - 1].entry_count == 0)
        count--;
    if (count == 0 || !writes[count - 1].marks_end)
        return;
    const struct entry *e = writes[count - 1].entries[writes[count - 1].entry_count - 1];
    if (e->term == s->hard.term && e->index == s->last)
        log_end_note(s->dir, &s->end_fd, (struct log_end){s->member_id, e->term, e->index});
}

void log_store_note_commit(struct log_store *s, struct log_commit commit)
{
    log_end_note_commit(s->dir, &s->end_fd, s->member_id, commit);
}

int log_store_write(struct log_store *s, const struct log_write *writes, size_t count,
                    struct err *err)
{
    struct change c;
    uint64_t entries = 0, bytes = 0;
    const raft_id former_id = s->member_id;
    int code = begin(s, &c, err);
    for (size_t i = 0; i < count && code == 0; i++) {
        const struct log_write *w = &writes[i];
        if (w->hard_state && keeps_hard_state(&c, w)) {
            code = touch_disk(s, err);
        } else if (w->hard_state) {
            /* A member votes at most once per term (§3.4). */
            ASSERT(w->hard.term > c.hard.term ||
                   (w->hard.term == c.hard.term && (!c.hard.vote || w->hard.vote == c.hard.vote)));
            ASSERT(w->hard.removed >= c.hard.removed); /* the removal index never decreases */
            c.hard = w->hard;
        }
        if (code == 0 && w->truncate_from) {
            ASSERT(w->truncate_from > c.base);
            code = entries_delete_from(s, &c, w->truncate_from, err);
            if (c.last >= w->truncate_from)
                c.last = w->truncate_from - 1;
        }
        if (code == 0)
            code = entries_insert(s, &c, w, err);
        if (code == 0 && w->set_cluster)
            code = sq_meta_set_digest(&s->meta, "cluster_id", w->cluster_id, err);
        if (code == 0 && w->member_id != 0) {
            code = sq_meta_set_u64(&s->meta, "member_id", w->member_id, err);
            s->member_id = s->segments.member_id =
                w->member_id; /* a failed write is repeated, or fatal */
        }
        entries += w->entry_count;
        for (size_t k = 0; k < w->entry_count; k++)
            bytes += entry_encoded_bytes(w->entries[k]);
    }
    if (code == 0)
        code = hard_state_store(s, &c, err);
    if (code == 0)
        code = slice_delete(s, &c, rows_beside(entries, bytes), bytes, err);
    code = end(s, &c, code, err);
    /* The end mark is valid only for the new id, so the next write first moves that out of the WAL. */
    s->unclean |= s->member_id != former_id;
    if (code)
        return code;
    s->wal_entry_bytes += bytes;
    s->file_writes++;
    s->file_entry_bytes += bytes;
    note_end(s, writes, count);
    return 0;
}

/* ---- compaction ---- */

int log_base_store(struct sq_meta *meta, raft_index index, raft_term term,
                   const struct membership *membership, struct err *err)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_MEMBERSHIP_BYTES);
    size_t len = membership_encode(membership, &encoded);
    ASSERT(len > 0);
    int code = sq_meta_set_u64(meta, "snapshot_index", index, err);
    if (code == 0)
        code = sq_meta_set_u64(meta, "snapshot_term", term, err);
    if (code == 0)
        code = sq_meta_set_u64(meta, "snapshot_membership_index", membership->configuration.index,
                               err);
    if (code == 0)
        code = sq_meta_set_bytes(meta, "snapshot_membership", slice_of(encoded.data, encoded.len),
                                 err);
    buf_release(&encoded);
    return code;
}

int log_store_compact(struct log_store *s, raft_index index, raft_term term,
                      const struct membership *membership, struct err *err)
{
    if (index <= s->base)
        return 0;
    ASSERT(index <= s->last);
    struct change c;
    int code = begin(s, &c, err);
    if (code == 0)
        code = log_base_store(&s->meta, index, term, membership, err);
    c.base = index;
    c.garbage = index;
    return end(s, &c, code, err);
}

bool log_store_compacting(const struct log_store *s)
{
    return s->garbage > 0 || log_spares_exceeded(s);
}

int log_store_compact_slice(struct log_store *s, struct err *err)
{
    if (log_spares_exceeded(s) && !s->failed)
        return log_store_delete_segment(s, err) == 0 ? 0 : log_store_failed(s, ERR_IO);
    if (!s->garbage)
        return 0;
    struct change c;
    int code = begin(s, &c, err);
    if (code == 0)
        code = slice_delete(s, &c, tuning_default.log_compact_rows_max, 0, err);
    return end(s, &c, code, err);
}

static int note_term(void *term, struct entry *e, struct err *)
{
    *(raft_term *)term = e->term;
    return 0;
}

/* Finds the term of the entry at `index`, or 0 if the log does not have that entry. */
static int term_find(struct log_store *s, raft_index index, raft_term *term, struct err *err)
{
    struct log_walk walk = {index, note_term, term};
    *term = 0;
    if (index <= s->base || index > s->last)
        return 0;
    return log_segments_walk(&s->segments, s->range, &walk, index, err);
}

int log_store_install(struct log_store *s, uint64_t kv_generation, raft_index index, raft_term term,
                      const struct membership *membership, bool *kept_tail, struct err *err)
{
    ASSERT(index >= s->base && kv_generation > s->kv_generation);
    struct change c = {};
    raft_term ours = 0;
    int code = begin(s, &c, err);
    if (code == 0)
        code = term_find(s, index, &ours, err);
    bool keep = ours == term || index == s->base; /* the base is committed */
    if (code == 0)
        code = log_base_store(&s->meta, index, term, membership, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "kv_generation", kv_generation, err);
    /* The term of the log's base must not exceed the node's current term. The core stores the
     * new term only in a later write, so it is raised here. */
    if (c.hard.term < term) {
        c.hard.term = term;
        c.hard.vote = 0;
    }
    if (code == 0)
        code = hard_state_store(s, &c, err);
    if (code == 0 && !keep) {
        /* The entries after `index` belong to a different history, and must never be taken for a
         * continuation of the snapshot (§5.3). */
        code = entries_delete_from(s, &c, index + 1, err);
    }
    c.garbage = index < c.last ? index : c.last;
    c.last = keep ? c.last : index;
    c.base = index;
    c.kv_generation = kv_generation;
    if (code == 0)
        *kept_tail = keep;
    return end(s, &c, code, err);
}

int log_store_found(struct log_store *s, struct digest cluster_id, uint64_t kv_generation,
                    raft_index index, raft_term term, const struct membership *membership,
                    struct err *err)
{
    ASSERT(s->last == 0 && s->hard.term == 0 && kv_generation > s->kv_generation);
    struct change c = {};
    int code = begin(s, &c, err);
    if (code == 0)
        code = log_base_store(&s->meta, index, term, membership, err);
    if (code == 0)
        code = sq_meta_set_u64(&s->meta, "kv_generation", kv_generation, err);
    if (code == 0)
        code = sq_meta_set_digest(&s->meta, "cluster_id", cluster_id, err);
    c.hard.term = term;
    c.base = c.last = index;
    c.kv_generation = kv_generation;
    if (code == 0)
        code = hard_state_store(s, &c, err);
    return end(s, &c, code, err);
}

int log_store_name(struct log_store *s, const char *name, const struct membership *membership,
                   struct err *err)
{
    struct change c = {};
    struct buf encoded;
    buf_init(&encoded, LIMIT_MEMBERSHIP_BYTES);
    membership_encode(membership, &encoded);
    int code = begin(s, &c, err);
    if (code == 0)
        code = sq_meta_set_bytes(&s->meta, "snapshot_membership",
                                 slice_of(encoded.data, encoded.len), err);
    if (code == 0)
        code = sq_meta_set_bytes(&s->meta, "name", slice_str(name), err);
    buf_release(&encoded);
    return end(s, &c, code, err);
}

/* ---- reading ---- */

struct reading {
    struct log_read read;
    struct entry **found;
    size_t count, space;
    uint64_t bytes;
};

/* Returns ERR_AGAIN when the reading is complete. */
static int take_entry(void *reading, struct entry *e, struct err *)
{
    struct reading *r = reading;
    r->bytes += e->size;
    if (r->count > 0 && r->bytes > r->read.bytes_max)
        return ERR_AGAIN;
    if (r->count == r->space) {
        r->space = r->space ? r->space * 2 : 16;
        r->found = mem_realloc(r->found, r->space * sizeof(r->found[0]));
    }
    r->found[r->count++] = entry_ref(e);
    bool late =
        r->read.until_us && r->bytes >= r->read.bytes_min && clock_now_us() >= r->read.until_us;
    return late ? ERR_AGAIN : 0;
}

int log_store_read(struct log_store *s, struct log_read read, struct entry ***entries,
                   size_t *count, struct err *err)
{
    raft_index first = read.first, last = read.last;
    if (first <= s->base)
        return err_set(err, ERR_NOT_FOUND,
                       "entry %" PRIu64 " is compacted; the log begins at %" PRIu64, first,
                       s->base + 1);
    if (first > s->last || last < first)
        return err_set(err, ERR_AGAIN, "entry %" PRIu64 " is not written yet", first);
    if (last > s->last)
        last = s->last;
    struct reading r = {.read = read};
    struct log_walk walk = {first, take_entry, &r};
    int code = s->db ? log_segments_walk(&s->segments, s->range, &walk, last, err) : ERR_LOCKED;
    if (code == 0 || code == ERR_AGAIN) {
        *entries = r.found;
        *count = r.count;
        return 0;
    }
    log_row_release(&(struct log_row){r.found, r.count});
    s->unreadable = walk.next;
    /* A roll waits for disk space, or an operator has opened the segment. */
    return code == ERR_LOCKED
               ? err_set(err, ERR_AGAIN, "entry %" PRIu64 " cannot be read now", walk.next)
               : code;
}

/* ---- the WAL ---- */

int log_store_checkpoint(struct log_store *s, bool *done, struct err *err)
{
    int frames = 0, moved = 0;
    *done = false;
    int code = log_store_usable(s, err);
    if (code == 0)
        code = sq_checkpoint(s->db, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved, err);
    if (code)
        return log_store_failed(s, code);
    *done = frames == moved;
    if (*done) { /* the next commit restarts the WAL */
        s->wal_frames = 0;
        s->wal_entry_bytes = 0;
    }
    log_store_show(s);
    return 0;
}
