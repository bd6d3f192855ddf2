/*
 * Taking a snapshot, and reading it for sending.
 *
 * The state file is copied page by page within one read transaction, so the copy is the state at
 * a single index. That index is then read from the copy. Flushes continue meanwhile, but the WAL
 * cannot restart.
 *
 * A file with many free pages is copied row by row instead. That takes longer, but a receiver
 * whose disk is nearly full may have space only for the rows.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_file_internal.h"

enum {
    PAGES_A_STEP = WRITE_BACK_BYTES / PAGE_BYTES,
    /* SQLite instructions between progress checks; a few rows, which may be large */
    STEPS_OF_SQLITE = 100,
    FREE_SHARE = 4, /* free pages are omitted if they exceed 1/FREE_SHARE of the file */
    BYTES_AT_ONCE = 1 << 18,
};

int snapshot_cancelled(struct err *err)
{
    return err_set(err, ERR_AGAIN, "work on a snapshot was cancelled");
}

int kv_file_view(struct data_dir *dir, uint64_t generation, sqlite3 **db, struct err *err)
{
    int code = kv_file_connect(dir, generation, db, err);
    if (code == 0)
        code = kv_cache_set(*db, LIMIT_HELPER_CACHE_KIB, err);
    if (code == 0)
        code = sq_exec(*db, "BEGIN", err);
    if (code == 0)
        code = kv_file_check(*db, err); /* this first read fixes the transaction's view */
    return code;
}

int kv_copy_open(const char *path, sqlite3 **db, struct err *err)
{
    int code = sq_open(path, SQ_CREATE | SQ_SUMS, db, err);
    if (code == 0)
        code = sq_exec(*db, "PRAGMA locking_mode=EXCLUSIVE; PRAGMA synchronous=OFF", err);
    if (code == 0)
        code = sq_exec(*db, "PRAGMA journal_mode=MEMORY", err);
    if (code == 0)
        code = kv_cache_set(*db, LIMIT_HELPER_CACHE_KIB, err);
    return code;
}

static int copy_pages(sqlite3 *from, struct plain_file *file, sqlite3 *to,
                      const volatile bool *cancelled, struct err *err)
{
    sqlite3_backup *backup = sqlite3_backup_init(to, "main", from, "main");
    if (!backup)
        return sq_fail(to, sqlite3_extended_errcode(to), err);
    int code = SQLITE_OK;
    bool stopped = false;
    while (code == SQLITE_OK && !stopped) {
        code = sqlite3_backup_step(backup, PAGES_A_STEP);
        stopped = snapshot_is_set(cancelled);
        /* Write back a few milliseconds' worth at a time. A single sync of the whole copy would
         * block the syncs of raft.db until it finished. */
        plain_write_back(file);
    }
    int finished = sqlite3_backup_finish(backup);
    if (code == SQLITE_DONE && finished == SQLITE_OK)
        return 0;
    if (code == SQLITE_OK)
        return snapshot_cancelled(err);
    return sq_fail(to, code == SQLITE_DONE ? finished : code, err);
}

struct rows_copy {
    struct plain_file *file;
    const volatile bool *cancelled;
    off_t written_back;
};

static int rows_go_on(void *argument)
{
    struct rows_copy *c = argument;
    struct stat st;
    if (fstat(c->file->fd, &st) == 0 && st.st_size >= c->written_back + WRITE_BACK_BYTES) {
        plain_write_back(c->file);
        c->written_back = st.st_size;
    }
    return snapshot_is_set(c->cancelled);
}

/* VACUUM cannot run inside a transaction, so the caller's is ended and VACUUM uses its own. */
static int copy_rows(sqlite3 *from, struct plain_file *file, const char *path,
                     const volatile bool *cancelled, struct err *err)
{
    struct rows_copy c = {.file = file, .cancelled = cancelled};
    sqlite3_stmt *st = nullptr;
    int code = sq_exec(from, "COMMIT", err);
    if (code == 0 && !kv_file_has_map(from)) /* otherwise the pragma would begin to write */
        code = sq_exec(from, "PRAGMA auto_vacuum=INCREMENTAL", err);
    if (code == 0)
        code = sq_prepare(from, "VACUUM INTO ?1", &st, err);
    if (code == 0) {
        sqlite3_bind_text(st, 1, path, -1, SQLITE_STATIC);
        sqlite3_progress_handler(from, STEPS_OF_SQLITE, rows_go_on, &c);
        code = sq_done(st, err);
        sqlite3_progress_handler(from, 0, nullptr, nullptr);
    }
    sqlite3_finalize(st);
    return code != 0 && snapshot_is_set(cancelled) ? snapshot_cancelled(err) : code;
}

uint64_t snapshot_bytes(uint64_t file_bytes, uint64_t free_bytes)
{
    return free_bytes > file_bytes / FREE_SHARE && free_bytes < file_bytes ? file_bytes - free_bytes
                                                                           : file_bytes;
}

static int copy_state(sqlite3 *from, struct plain_file *file, const char *path,
                      const volatile bool *cancelled, struct err *err)
{
    sqlite3 *to = nullptr;
    int64_t pages = 0, free_pages = 0;
    int code = sq_integer(from, "PRAGMA page_count", &pages, err);
    if (code == 0)
        code = sq_integer(from, "PRAGMA freelist_count", &free_pages, err);
    if (code == 0 && snapshot_bytes((uint64_t)pages, (uint64_t)free_pages) < (uint64_t)pages)
        return copy_rows(from, file, path, cancelled, err);
    if (code == 0)
        code = kv_copy_open(path, &to, err);
    if (code == 0)
        code = copy_pages(from, file, to, cancelled, err);
    sq_close(to);
    return code;
}

/* See https://www.sqlite.org/fileformat2.html#file_format_version_numbers. */
static void page_set_wal(uint8_t first[PAGE_BYTES], bool wal)
{
    enum { AT_WRITING = 18, ROLLBACK_JOURNAL = 1, WAL = 2 };
    first[AT_WRITING] = first[AT_WRITING + 1] = wal ? WAL : ROLLBACK_JOURNAL;
    page_sum_set(first, 1);
}

void kv_page_without_wal(uint8_t first[PAGE_BYTES])
{
    page_set_wal(first, false);
}

int kv_copy_set_wal(struct plain_file *f, bool wal, struct err *err)
{
    uint8_t page[PAGE_BYTES];
    size_t len = sizeof(page);
    int code = plain_read(f, 0, page, &len, err);
    if (code)
        return code;
    if (len != sizeof(page))
        return err_set(err, ERR_CORRUPT, "%s: the snapshot file is shorter than one page", f->path);
    page_set_wal(page, wal);
    return plain_write(f, 0, page, sizeof(page), err);
}

int snapshot_info_read(sqlite3 *db, struct snapshot_info *info, struct err *err)
{
    struct sq_meta meta = {};
    struct kv_head *head = mem_zalloc(sizeof(*head));
    int code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = kv_head_read(&meta, head, err);
    sq_meta_close(&meta);
    if (code == 0)
        *info = (struct snapshot_info){.index = head->applied,
                                       .term = head->applied_term,
                                       .membership = head->membership,
                                       .cluster_id = head->cluster_id,
                                       .state_digest = head->digest};
    mem_free(head);
    return code;
}

static int copy_read(const char *path, struct snapshot_info *info, struct err *err)
{
    sqlite3 *db = nullptr;
    int code = sq_open_immutable(path, &db, err);
    if (code == 0)
        code = snapshot_info_read(db, info, err);
    sq_close(db);
    return code;
}

int snapshot_checksum(struct plain_file *f, const volatile bool *cancelled, uint64_t *bytes,
                      uint32_t *crc, struct err *err)
{
    uint8_t *block = mem_alloc(BYTES_AT_ONCE);
    uint64_t at = 0;
    uint32_t sum = 0;
    size_t len = 0;
    int code;
    do {
        len = BYTES_AT_ONCE;
        code = snapshot_is_set(cancelled) ? snapshot_cancelled(err)
                                          : plain_read(f, at, block, &len, err);
        if (code == 0) {
            sum = crc32c(sum, block, len);
            at += len;
        }
    } while (code == 0 && len > 0);
    mem_free(block);
    *bytes = at;
    *crc = sum;
    return code;
}

static void snapshot_name(raft_index index, char out[KV_NAME_BYTES])
{
    snprintf(out, KV_NAME_BYTES, "snapshot.%" PRIu64 ".db", index);
}

int snapshot_take(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                  const volatile bool *hurried, struct snapshot_info *info, struct err *err)
{
    char *path = data_dir_join(dir, SNAPSHOT_TEMPORARY), name[KV_NAME_BYTES];
    struct plain_file f = {.fd = -1};
    struct snapshot_info *taken = mem_zalloc(sizeof(*taken));
    sqlite3 *from = nullptr;
    int code = store_delete(dir, SNAPSHOT_TEMPORARY, cancelled, err);
    if (code == 0)
        code = kv_file_view(dir, generation, &from, err);
    if (code == 0)
        code = plain_open(&f, dir, SNAPSHOT_TEMPORARY, true, err);
    if (code == 0)
        code = copy_state(from, &f, path, cancelled, err);
    sq_close(from);
    if (code == 0) /* it gets a WAL only when it is opened as kv.<generation>.db */
        code = kv_copy_set_wal(&f, false, err);
    if (code == 0)
        code = copy_read(path, taken, err);
    if (code == 0)
        code = snapshot_checksum(&f, cancelled, &taken->bytes, &taken->crc, err);
    if (code == 0)
        code = plain_sync(&f, err);
    plain_close(&f);
    snapshot_name(taken->index, name);
    if (code == 0)
        code = data_dir_rename(dir, SNAPSHOT_TEMPORARY, name, err);
    if (code == 0)
        code = data_dir_sync(dir, err);
    if (code == 0)
        *info = *taken;
    else
        store_delete(dir, SNAPSHOT_TEMPORARY, hurried, nullptr);
    mem_free(taken);
    mem_free(path);
    return code;
}

int snapshot_read(struct data_dir *dir, raft_index index, uint64_t offset, uint8_t *out,
                  size_t *len, struct err *err)
{
    char name[KV_NAME_BYTES];
    struct plain_file f = {.fd = -1};
    snapshot_name(index, name);
    int code = plain_open(&f, dir, name, false, err);
    if (code == 0)
        code = plain_read_lossy(&f, offset, out, len, err); /* the receiver checks the CRC */
    /* Drop the sent pages from the kernel's cache. Otherwise they would evict the state file's
     * pages, and later be freed all at once. */
    if (code == 0)
        posix_fadvise(f.fd, (off_t)offset, (off_t)*len, POSIX_FADV_DONTNEED);
    plain_close(&f);
    return code;
}

void snapshot_delete(struct data_dir *dir, raft_index index, const volatile bool *cancelled)
{
    char name[KV_NAME_BYTES];
    snapshot_name(index, name);
    store_delete(dir, name, cancelled, nullptr);
}
