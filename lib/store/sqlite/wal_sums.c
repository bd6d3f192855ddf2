#include "lib/store/sqlite/wal_sums.h"

#include <string.h>

#include "lib/base/hash.h"
#include "lib/store/sqlite/cold_read.h"
#include "lib/store/sqlite/joined_io.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/vfs_wrap.h"
#include "lib/store/sqlite/wal_seal.h"

enum { FRAME_BYTES = WAL_FRAME_HEADER_BYTES + PAGE_BYTES };

struct summed_file {
    struct wrapped_file file;
    sqlite3_io_methods methods;
    struct sum_list *sums;
    struct joined_wal joined;
};

static thread_local bool recovering, met_unreadable;

void wal_sums_recovery_begin(void)
{
    recovering = true;
    met_unreadable = false;
}

bool wal_sums_recovery_end(void)
{
    recovering = false;
    return met_unreadable;
}

static struct summed_file *of(sqlite3_file *file)
{
    return (struct summed_file *)(void *)file;
}

static uint32_t sum_of(const void *page)
{
    return sum_list_entry(hash64(page, PAGE_BYTES, 0));
}

/* Returns the frame in which a range ends. */
static size_t frame_of(int len, sqlite3_int64 offset)
{
    return (size_t)((offset + len - 1 - WAL_HEADER_BYTES) / FRAME_BYTES);
}

static bool ends_with_page(int len, sqlite3_int64 offset)
{
    return len >= PAGE_BYTES && (offset + len - WAL_HEADER_BYTES) % FRAME_BYTES == 0;
}

/* SQLite reads whole frames only to verify or to renew their checksums, so a recovery tells the sums of the frames
 * that an earlier process has written. */
static int summed_read(sqlite3_file *file, void *out, int len, sqlite3_int64 offset)
{
    struct summed_file *f = of(file);
    int code = cold_read_result(joined_wal_read(&f->joined, f->file.real, out, len, offset));
    if (code == SQLITE_IOERR_CORRUPTFS && recovering && (offset == 0 || len == FRAME_BYTES)) {
        memset(out, 0, (size_t)len);
        met_unreadable = true;
        return SQLITE_OK;
    }
    if (!ends_with_page(len, offset) || (code != SQLITE_OK && code != SQLITE_IOERR_SHORT_READ))
        return code;
    size_t frame = frame_of(len, offset);
    uint32_t found = sum_of((uint8_t *)out + len - PAGE_BYTES), due = sum_list_get(f->sums, frame);
    if (due == SUM_UNKNOWN && len == FRAME_BYTES && code == SQLITE_OK)
        sum_list_set(f->sums, frame, found);
    return due == SUM_UNKNOWN || (due == found && code == SQLITE_OK) ? code : WAL_SUMS_WRONG;
}

/* A page is written in two parts if SQLite syncs between them. */
static int summed_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
    int code = joined_wal_write(&of(file)->joined, of(file)->file.real, data, len, offset);
    bool is_header = offset == 0 || (len == WAL_FRAME_HEADER_BYTES &&
                                     (offset - WAL_HEADER_BYTES) % FRAME_BYTES == 0);
    if (!is_header)
        sum_list_set(of(file)->sums, frame_of(len, offset),
                     code == SQLITE_OK && len == PAGE_BYTES ? sum_of(data) : SUM_UNKNOWN);
    return code;
}

static int summed_sync(sqlite3_file *file, int flags)
{
    const int code = joined_wal_flush(&of(file)->joined, of(file)->file.real);
    return code != SQLITE_OK ? code : wrapped_methods.xSync(file, flags);
}

static int summed_size(sqlite3_file *file, sqlite3_int64 *bytes)
{
    const int code = joined_wal_flush(&of(file)->joined, of(file)->file.real);
    return code != SQLITE_OK ? code : wrapped_methods.xFileSize(file, bytes);
}

static int summed_truncate(sqlite3_file *file, sqlite3_int64 bytes)
{
    const int code = joined_wal_flush(&of(file)->joined, of(file)->file.real);
    return code != SQLITE_OK ? code : wrapped_methods.xTruncate(file, bytes);
}

/* Frames that still wait belong to a transaction that was rolled back. */
static int summed_close(sqlite3_file *file)
{
    joined_wal_release(&of(file)->joined);
    sum_list_release(of(file)->sums);
    return wrapped_methods.xClose(file);
}

int wal_sums_open(sqlite3_vfs *under, const char *path, sqlite3_file *file, int flags,
                  int *out_flags)
{
    struct summed_file *f = of(file);
    *f = (struct summed_file){.file.real = (sqlite3_file *)(void *)(f + 1),
                              .methods = wrapped_methods};
    f->methods.xRead = summed_read;
    f->methods.xWrite = summed_write;
    f->methods.xSync = summed_sync;
    f->methods.xFileSize = summed_size;
    f->methods.xTruncate = summed_truncate;
    f->methods.xClose = summed_close;
    int code = under->xOpen(under, path, f->file.real, flags, out_flags);
    if (code == SQLITE_OK) {
        f->sums = sum_list_acquire(path, 0);
        f->file.base.pMethods = &f->methods;
    }
    return code;
}

size_t wal_sums_file_bytes(void)
{
    return sizeof(struct summed_file);
}
