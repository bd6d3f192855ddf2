/*
 * The VFS that seals commits. It also combines the writes of a commit into one system call.
 * SQLite makes two calls per frame, or a dozen for a batch of small entries, and the sync has to
 * wait for them all.
 */
#include "lib/store/sqlite/wal_seal.h"

#include <sqlite3.h>
#include <string.h>

#include "lib/base/buf.h"
#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/progress.h"
#include "lib/store/sqlite/vfs_wrap.h"

enum { PENDING_BYTES_MAX = 64 << 10 }; /* SQLite's unixWrite accepts less than 128 KiB */

struct sealed_file {
    struct wrapped_file file;
    uint64_t hashes;          /* sum of the hashes of the commit's writes so far */
    sqlite3_int64 end;        /* end offset of the last write; -1 if it failed */
    bool ends;                /* the last write was the header of a commit frame */
    struct buf pending;       /* buffered frames, not written to the file yet */
    sqlite3_int64 pending_at; /* their file offset */
};

uint64_t wal_frame_hash(const uint8_t *frame, size_t frame_bytes, uint64_t offset)
{
    return hash64(frame, WAL_FRAME_HEADER_BYTES, offset) +
           hash64(frame + WAL_FRAME_HEADER_BYTES, frame_bytes - WAL_FRAME_HEADER_BYTES,
                  offset + WAL_FRAME_HEADER_BYTES);
}

static struct sealed_file *of(sqlite3_file *file)
{
    return (struct sealed_file *)(void *)file;
}

static bool ends_commit(const uint8_t *header)
{
    static const uint8_t none[4];
    return memcmp(header + 4, none, sizeof(none)) != 0;
}

static int write_pending(struct sealed_file *f)
{
    sqlite3_file *real = f->file.real;
    if (f->pending.len == 0)
        return SQLITE_OK;
    int code = real->pMethods->xWrite(real, f->pending.data, (int)f->pending.len, f->pending_at);
    progress_note();
    buf_clear(&f->pending);
    if (code != SQLITE_OK)
        f->end = -1;
    return code;
}

/* seal_write has ensured that the buffer has space. */
static void put_pending(struct sealed_file *f, const void *data, size_t len)
{
    int code = buf_append(&f->pending, data, len);
    ASSERT(code == 0);
}

static void put_seal(struct sealed_file *f)
{
    uint8_t seal[WAL_SEAL_BYTES] = {};
    for (int i = 0; i < 8; i++)
        seal[WAL_SEAL_AT + i] = (uint8_t)(f->hashes >> (8 * i));
    f->hashes = 0;
    put_pending(f, seal, sizeof(seal));
}

/* SQLite writes the frames in order, each as its header followed by its page. */
static int seal_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
    struct sealed_file *f = of(file);
    int code = SQLITE_OK;
    if (offset != f->end || f->pending.len + (size_t)len + WAL_SEAL_BYTES > PENDING_BYTES_MAX)
        code = write_pending(f);
    if (code != SQLITE_OK)
        return code;
    /* Start a new sum if the WAL restarts or a failed commit is being overwritten. */
    if (offset == WAL_HEADER_BYTES || offset != f->end)
        f->hashes = 0;
    f->hashes += hash64(data, (size_t)len, (uint64_t)offset);
    bool last = f->ends && offset == f->end && len > WAL_HEADER_BYTES;
    f->ends = len == WAL_FRAME_HEADER_BYTES && ends_commit(data);
    f->end = offset + len;
    if (f->pending.len == 0)
        f->pending_at = offset;
    put_pending(f, data, (size_t)len);
    if (!last)
        return SQLITE_OK;
    put_seal(f);
    return write_pending(f);
}

/* This and the following methods write the buffer first, so that they see the complete file. */

static int seal_read(sqlite3_file *file, void *out, int len, sqlite3_int64 offset)
{
    int code = write_pending(of(file));
    return code != SQLITE_OK ? code : wrapped_methods.xRead(file, out, len, offset);
}

static int seal_sync(sqlite3_file *file, int flags)
{
    int code = write_pending(of(file));
    return code != SQLITE_OK ? code : wrapped_methods.xSync(file, flags);
}

static int seal_size(sqlite3_file *file, sqlite3_int64 *bytes)
{
    int code = write_pending(of(file));
    return code != SQLITE_OK ? code : wrapped_methods.xFileSize(file, bytes);
}

static int seal_close(sqlite3_file *file)
{
    struct sealed_file *f = of(file);
    int written = write_pending(f);
    buf_release(&f->pending);
    int code = wrapped_methods.xClose(file);
    return written != SQLITE_OK ? written : code;
}

/* journal_size_limit truncates the file right after the last frame, which would remove the seal. */
static int seal_truncate(sqlite3_file *file, sqlite3_int64 bytes)
{
    struct sealed_file *f = of(file);
    int code = write_pending(f);
    if (bytes == f->end)
        bytes += WAL_SEAL_BYTES;
    return code != SQLITE_OK ? code : wrapped_methods.xTruncate(file, bytes);
}

static sqlite3_io_methods methods;

static int seal_open(sqlite3_vfs *vfs, const char *path, sqlite3_file *file, int flags,
                     int *out_flags)
{
    sqlite3_vfs *under = vfs->pAppData;
    struct sealed_file *f = of(file);
    if (!(flags & SQLITE_OPEN_WAL))
        return under->xOpen(under, path, file, flags, out_flags);
    *f = (struct sealed_file){.end = -1};
    buf_init(&f->pending, PENDING_BYTES_MAX);
    f->file.real = (sqlite3_file *)(void *)(f + 1);
    int code = under->xOpen(under, path, f->file.real, flags, out_flags);
    if (code == SQLITE_OK)
        f->file.base.pMethods = &methods;
    return code;
}

static const char name[] = "raftkv-seal";

void wal_seal_register(void)
{
    static sqlite3_vfs wrapper;
    methods = wrapped_methods;
    methods.xClose = seal_close;
    methods.xRead = seal_read;
    methods.xWrite = seal_write;
    methods.xTruncate = seal_truncate;
    methods.xSync = seal_sync;
    methods.xFileSize = seal_size;
    bool there = vfs_wrap(&wrapper, name, nullptr, sizeof(struct sealed_file));
    ASSERT(there);
    wrapper.xOpen = seal_open;
    int code = sqlite3_vfs_register(&wrapper, false);
    ASSERT(code == SQLITE_OK);
}

const char *wal_seal_vfs(void)
{
    return name;
}
