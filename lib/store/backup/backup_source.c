/*
 * Serves a running node's state file as a backup, while a read transaction keeps the file
 * unchanged; see backup.h.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/backup/backup.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/state/kv_file_internal.h"

enum { BLOCK_BYTES = 64 * PAGE_BYTES };

struct backup_source {
    sqlite3 *db; /* in a read transaction */
    uint64_t bytes;
    struct data_dir *dir;
};

int backup_source_open(struct data_dir *dir, uint64_t generation, struct kv_writer *w,
                       struct backup_source **out, raft_index *index, struct err *err)
{
    sqlite3 *db = nullptr;
    int64_t pages = 0;
    *index = 0;
    int code = kv_writer_checkpoint(w, index, err);
    if (code == 0 && *index == 0)
        code = err_set(err, ERR_AGAIN, "a reader is blocking the checkpoint of the last flush");
    if (code == 0)
        code = kv_file_view(dir, generation, &db, err);
    if (code == 0)
        code = sq_integer(db, "PRAGMA page_count", &pages, err);
    if (code) {
        sq_close(db);
        return code;
    }
    *out = mem_alloc(sizeof(**out));
    **out = (struct backup_source){.db = db, .dir = dir, .bytes = (uint64_t)pages * PAGE_BYTES};
    return 0;
}

uint64_t backup_source_bytes(const struct backup_source *s)
{
    return s->bytes;
}

static int check_block(const struct backup_source *s, const uint8_t *block, uint64_t at, size_t len,
                       struct err *err)
{
    for (size_t i = 0; i < len; i += PAGE_BYTES) {
        uint64_t number = (at + i) / PAGE_BYTES + 1;
        if (number != PAGE_NEVER_WRITTEN && !page_sum_is_current(s->db, block + i, number))
            return page_sum_fail(sqlite3_db_filename(s->db, "main"), number, err);
    }
    return 0;
}

int backup_source_read(struct backup_source *s, uint64_t offset, uint8_t *out, size_t len,
                       struct err *err)
{
    uint8_t first[PAGE_BYTES];
    struct err damage;
    int code = page_sum_read_raw(s->db, offset, out, len, err);
    if (code == 0 && offset % PAGE_BYTES == 0 &&
        check_block(s, out, offset, len - len % PAGE_BYTES, &damage) != 0)
        kv_store_outlives(s->dir, &damage);
    if (code || offset >= PAGE_BYTES)
        return code;
    code = page_sum_read_raw(s->db, 0, first, sizeof(first), err);
    if (code == 0 && page_sum_is_right(first, 1)) { /* a bad checksum must stay bad */
        kv_page_without_wal(first);
        memcpy(out, first + offset, len < PAGE_BYTES - offset ? len : PAGE_BYTES - offset);
    }
    return code;
}

int snapshot_describe(struct backup_source *s, const volatile bool *cancelled,
                      struct snapshot_info *info, struct err *err)
{
    uint8_t *block = mem_alloc(BLOCK_BYTES);
    int code = snapshot_info_read(s->db, info, err);
    info->bytes = s->bytes;
    for (uint64_t at = 0; code == 0 && at < s->bytes; at += BLOCK_BYTES) {
        size_t len = s->bytes - at < BLOCK_BYTES ? (size_t)(s->bytes - at) : BLOCK_BYTES;
        code = snapshot_is_set(cancelled) ? snapshot_cancelled(err)
                                          : backup_source_read(s, at, block, len, err);
        if (code == 0)
            code = check_block(s, block, at, len, err);
        if (code == 0)
            info->crc = crc32c(info->crc, block, len);
    }
    mem_free(block);
    return code;
}

void backup_source_close(struct backup_source *s)
{
    if (s)
        sq_close(s->db);
    mem_free(s);
}
