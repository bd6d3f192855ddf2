/* The work between two writes: checkpoints, rolls (log_dir.h), and the deletion of segments. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/store/log/log_store_internal.h"

enum {
    ROLL_INODES = 2,
    COPIED_BYTES_MAX = 2 << 20,
    /* A commit writes about two pages besides its entries. Small pages save bytes up to this size, and only cost CPU time
     * beyond it. */
    SMALL_COMMIT_BYTES = 32 << 10,
    /* The WAL is checkpointed if its entries make up less than this part of it. */
    ENTRIES_SHARE = 5,
    FLUSH_COPIES = 3, /* a flush may need this many times the size of its entries */
};

const uint32_t log_segment_bytes_default = 8 << 20;

static uint64_t wal_bytes(const struct log_store *s)
{
    return (uint64_t)s->wal_frames * s->page_bytes;
}

static uint64_t file_bytes(const struct log_store *s)
{
    return (uint64_t)s->space.pages * s->page_bytes + wal_bytes(s);
}

/* ---- the next file ---- */

static uint32_t next_page_bytes(const struct log_store *s)
{
    const bool small = s->file_entry_bytes <= s->file_writes * SMALL_COMMIT_BYTES;
    return small ? LOG_PAGE_SMALL : LOG_PAGE_LARGE;
}

static int file_create(struct log_store *s, const char *name, struct err *err)
{
    struct plain_file f = {.fd = -1};
    struct stat now;
    int code = file_stat(s->home.dir.fd, s->home.name, 0, &now, err);
    if (code == 0)
        code = plain_open(&f, &s->home.dir, name, true, err);
    if (code == 0 && now.st_mode != 0) { /* as in data_dir_share_new, a failure is ignored */
        (void)!fchown(f.fd, now.st_uid, now.st_gid);
        (void)fchmod(f.fd, now.st_mode & ACCESSPERMS);
    }
    plain_close(&f);
    return code;
}

/* The rows keep their CRCs, so no damage is hidden. */
static int rows_copy(sqlite3 *from, const char *select, sqlite3_stmt *insert, struct err *err)
{
    sqlite3_stmt *rows = nullptr;
    int code = sq_prepare(from, select, &rows, err);
    while (code == 0 && (code = sq_row(rows, err)) == 0) {
        for (int i = 0; i < sqlite3_column_count(rows); i++) {
            int rc = sqlite3_bind_value(insert, i + 1, sqlite3_column_value(rows, i));
            ASSERT(rc == SQLITE_OK);
        }
        code = sq_done(insert, err);
    }
    sqlite3_finalize(rows);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int entries_copy(struct log_store *s, sqlite3 *to, struct err *err)
{
    char select[64];
    sqlite3_stmt *insert = nullptr;
    snprintf(select, sizeof(select), "SELECT * FROM log WHERE idx>%" PRIu64, s->base);
    int code = sq_prepare(to, LOG_ROW_INSERT, &insert, err);
    if (code == 0)
        code = rows_copy(s->db, select, insert, err);
    sqlite3_finalize(insert);
    return code;
}

/* Salvage tells by the schema cookie whether the frames in a reused WAL belong to a former file. */
static int cookie_set(sqlite3 *db, uint64_t id, struct err *err)
{
    enum { UNSET_COOKIE = 2 }; /* one for each table */
    char sql[64];
    snprintf(sql, sizeof(sql), "PRAGMA schema_version=%" PRIu64, (UNSET_COOKIE + id) & INT32_MAX);
    /* The defensive mode would ignore the pragma. */
    sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 0, nullptr);
    return sq_exec(db, sql, err);
}

/* The term and the membership of a base that only the next file has. */
struct new_base {
    raft_term term;
    const struct membership *membership;
};

/* It needs no journal, because it means nothing before it is complete. `base` may be NULL. */
static int next_fill(struct log_store *s, const char *name, const struct new_base *base,
                     struct err *err)
{
    char *path = data_dir_join(&s->home.dir, name);
    struct sq_meta meta = {};
    sqlite3 *db = nullptr;
    char sql[128];
    snprintf(sql, sizeof(sql),
             "PRAGMA page_size=%" PRIu32
             "; PRAGMA journal_mode=MEMORY; PRAGMA synchronous=FULL; BEGIN IMMEDIATE",
             next_page_bytes(s));
    int code = sq_open(path, SQ_WRITE, &db, err);
    if (code == 0)
        code = sq_exec(db, sql, err);
    if (code == 0)
        code = sq_format_create(db, &log_format_latest, err);
    if (code == 0)
        code = cookie_set(db, s->successor.id, err);
    if (code == 0)
        code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = log_meta_store(s, &meta, err);
    if (code == 0 && base)
        code = log_base_store(&meta, s->base, base->term, base->membership, err);
    if (code == 0 && s->successor.first <= s->last)
        code = entries_copy(s, db, err);
    if (code == 0)
        code = log_segments_store(&s->segments, s->successor, &meta, err);
    if (code == 0)
        code = sq_exec(db, "COMMIT", err);
    sq_meta_close(&meta);
    sq_close(db);
    mem_free(path);
    return code;
}

int log_store_create_wal(struct log_store *s, struct err *err)
{
    char wal[LOG_NAME_BYTES];
    snprintf(wal, sizeof(wal), "%s-wal", s->home.name);
    return faccessat(s->home.dir.fd, wal, F_OK, 0) == 0 ? 0 : file_create(s, wal, err);
}

/* ---- the roll ---- */

int log_store_finish_roll(struct log_store *s, struct err *err)
{
    if (s->db)
        return 0;
    int code = log_dir_roll(&s->home, log_segments_newest(&s->segments)->id, err);
    if (code == 0)
        code = log_spares_take(s, log_file_page_bytes(&s->home.dir, s->home.name), err);
    if (code == 0) /* SQLite would report a lack of space for it as an I/O error */
        code = log_store_create_wal(s, err);
    if (code == 0) /* SQLite syncs the WAL's name too, but ignores a failure */
        code = data_dir_sync(&s->home.dir, err);
    if (code == 0)
        code = log_store_reopen(s, err);
    if (code == 0)
        code = log_meta_refresh(s, err);
    if (code) {
        log_store_close_file(s);
        return code;
    }
    s->segments.version = LOG_VERSION;
    log_segments_change(&s->segments, s->successor, s->base);
    log_store_show(s);
    return 0;
}

/* A roll that has been decided stops the log until its WAL can be created too. */
static bool lacks_inodes(const struct log_store *s)
{
    struct statvfs v;
    return fstatvfs(s->home.dir.fd, &v) == 0 && v.f_files > 0 && v.f_favail < ROLL_INODES;
}

/* A small file that only gets another page size takes its entries along, so that a short log stays one file. */
static struct log_segment successor_of(const struct log_store *s, uint64_t segment_bytes)
{
    const struct log_segment *newest = log_segments_newest(&s->segments);
    const bool copies =
        !s->file_damaged && file_bytes(s) < segment_bytes && file_bytes(s) <= COPIED_BYTES_MAX;
    return (struct log_segment){.id = newest->id + 1, copies ? newest->first : s->last + 1};
}

static int roll(struct log_store *s, uint64_t segment_bytes, bool scarce, struct err *err)
{
    char next[LOG_NAME_BYTES];
    if (lacks_inodes(s))
        return ERR_DISK_FULL;
    log_segment_name(&s->home, log_segments_newest(&s->segments)->id, "-next", next);
    s->successor = successor_of(s, segment_bytes);
    int code = file_create(s, next, err);
    if (code == 0)
        code = next_fill(s, next, nullptr, err);
    /* The damage may lie in entries that nobody will read. If they stay behind in a segment, a scrub reports it. */
    const bool again = code == ERR_CORRUPT && s->successor.first <= s->last;
    if ((code == ERR_DISK_FULL || again) && data_dir_unlink(&s->home.dir, next, err) != 0)
        return ERR_IO;
    s->file_damaged |= again;
    if (again)
        return roll(s, segment_bytes, scarce, err);
    if (code == 0)
        code = data_dir_sync(&s->home.dir, err);
    if (code)
        return code;
    log_spares_rolled(s, 2 * wal_bytes(s) > segment_bytes && !scarce);
    s->file_damaged = false;
    log_store_close_file(s);
    return log_store_finish_roll(s, err);
}

int log_store_roll_from(struct log_store *s, raft_index index, raft_term term,
                        const struct membership *membership, struct err *err)
{
    char next[LOG_NAME_BYTES];
    const struct log_segment *newest = log_segments_newest(&s->segments);
    log_segment_name(&s->home, newest->id, "-next", next);
    s->successor = (struct log_segment){.id = newest->id + 1, newest->first};
    s->base = index;
    int code = file_create(s, next, err);
    code = code ? code : next_fill(s, next, &(struct new_base){term, membership}, err);
    code = code ? code : data_dir_sync(&s->home.dir, err);
    if (code)
        return code; /* the next start deletes the file */
    log_store_close_file(s);
    return log_store_finish_roll(s, err);
}

/* ---- what is due ---- */

static bool wal_is_long(const struct log_store *s)
{
    return wal_bytes(s) > (uint64_t)tuning_default.log_checkpoint_frames * LOG_PAGE_LARGE;
}

/* Small commits write the same few pages again and again, and a checkpoint lets them reuse the WAL for little work.
 * After large ones it would only write each entry a second time. */
static bool checkpoint_pays(const struct log_store *s, uint64_t segment_bytes, bool scarce)
{
    return wal_bytes(s) > segment_bytes ||
           (wal_is_long(s) && (scarce || ENTRIES_SHARE * s->wal_entry_bytes < wal_bytes(s)));
}

/* Returns whether raft.db must shrink before it is rolled. A segment frees nothing until kv.db has
 * all of its entries, and that flush may depend on the space of the older entries. A large file
 * therefore returns its space through holes (log_space.c) for as long as the disk could not take
 * such a flush. */
static bool must_shrink_first(const struct log_store *s)
{
    const struct log_space *r = &s->space;
    return r->pages > tuning_default.log_kept_pages && r->pages > r->free &&
           data_dir_log_free_bytes(s->dir) / FLUSH_COPIES <
               (uint64_t)(r->pages - r->free) * s->page_bytes;
}

/* A file whose pages are too large for its commits is not filled. A new member's first file is such a one. */
static bool roll_is_due(const struct log_store *s, uint64_t segment_bytes)
{
    const bool wanted = s->roll_wanted || file_bytes(s) >= segment_bytes ||
                        (wal_is_long(s) && s->page_bytes > next_page_bytes(s));
    return !s->unclean && (s->file_damaged || (wanted && !must_shrink_first(s)));
}

int log_store_tidy(struct log_store *s, uint64_t segment_bytes, bool scarce, struct err *err)
{
    bool done;
    int code = log_store_usable(s, err);
    log_spares_poll(s, segment_bytes, scarce);
    if (code == 0 && log_spares_exceeded(s))
        code = log_store_delete_segment(s, err);
    if (code == 0 && roll_is_due(s, segment_bytes)) {
        s->roll_wanted = false;
        code = roll(s, segment_bytes, scarce, err);
        scarce = code == ERR_DISK_FULL && s->db; /* the present file can still be written */
        code = scarce ? 0 : code;
    }
    if (code == 0 && checkpoint_pays(s, segment_bytes, scarce))
        return log_store_checkpoint(s, &done, err);
    return code ? log_store_failed(s, code) : 0;
}

int log_store_delete_segment(struct log_store *s, struct err *err)
{
    int code = log_segments_delete_one(&s->segments, err);
    log_store_show(s);
    return code;
}
