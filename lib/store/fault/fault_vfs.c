/*
 * The fault VFS for SQLite's files. Each call consults the rules (fault_rules.c) before it is
 * forwarded.
 *
 * Two VFSes are registered: one over `unix`, which becomes the default, and one over
 * `unix-excl`.
 */
#include "lib/store/fault/fault_vfs.h"

#include <errno.h>
#include <pthread.h>
#include <sqlite3.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/fault/fault_internal.h"
#include "lib/store/sqlite/vfs_wrap.h"
#include "lib/store/store_internal.h"

#ifdef RAFTKV_TEST_VFS
static bool enabled = true;
#else
static bool enabled;
#endif

void fault_vfs_enable(void)
{
    enabled = true;
}

bool fault_vfs_on(void)
{
    return enabled;
}

const char *store_vfs_shared(void)
{
    return enabled ? "raftkv-fault-excl" : "unix-excl";
}

/* ---- SQLite's files ---- */

struct fault_file {
    struct wrapped_file file;
    char *path;     /* NULL for an unnamed temporary file */
    bool syncs_dir; /* SQLite's VFS also syncs the directory, at the file's first sync only */
};

static struct fault_file *of(sqlite3_file *file)
{
    return (struct fault_file *)(void *)file;
}

/* Applies the rules, and returns SQLITE_OK, SQLITE_FULL or `on_error`. Unnamed temporary files
 * are exempt from the rules. SQLite's own VFS reports every failed sync as an I/O error, even ENOSPC. */
static int begin(const struct fault_file *f, enum fault_operation operation, int on_error)
{
    int errnum = f->path ? fault_rules_begin(f->path, operation) : 0;
    const bool is_full = errnum == ENOSPC && operation != FAULT_SYNC;
    return errnum == 0 ? SQLITE_OK : is_full ? SQLITE_FULL : on_error;
}

static void end(const struct fault_file *f)
{
    if (f->path)
        fault_rules_done();
}

static int file_close(sqlite3_file *file)
{
    struct fault_file *f = of(file);
    int code = f->file.real->pMethods->xClose(f->file.real);
    mem_free(f->path);
    f->path = nullptr;
    return code;
}

static int file_read(sqlite3_file *file, void *out, int len, sqlite3_int64 offset)
{
    struct fault_file *f = of(file);
    int code = begin(f, FAULT_READ, SQLITE_IOERR_READ);
    end(f);
    return code ? code : f->file.real->pMethods->xRead(f->file.real, out, len, offset);
}

static int file_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
    struct fault_file *f = of(file);
    const struct fault_memory *memory = fault_memory();
    int code = begin(f, FAULT_WRITE, SQLITE_IOERR_WRITE);
    if (code == SQLITE_OK && memory && f->path) {
        sqlite3_int64 size = 0;
        uint8_t *old = mem_zalloc((size_t)len);
        f->file.real->pMethods->xFileSize(f->file.real, &size);
        if (offset < size)
            f->file.real->pMethods->xRead(f->file.real, old, len, offset);
        memory->write(f->path, (uint64_t)size, (uint64_t)offset, old, data, (size_t)len);
        mem_free(old);
    }
    if (code == SQLITE_OK)
        code = f->file.real->pMethods->xWrite(f->file.real, data, len, offset);
    end(f);
    return code;
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 bytes)
{
    struct fault_file *f = of(file);
    const struct fault_memory *memory = fault_memory();
    int code = begin(f, FAULT_TRUNCATE, SQLITE_IOERR_TRUNCATE);
    sqlite3_int64 size = 0;
    if (code == SQLITE_OK && memory && f->path)
        f->file.real->pMethods->xFileSize(f->file.real, &size);
    if (code == SQLITE_OK && memory && f->path && bytes < size) {
        size_t len = (size_t)(size - bytes);
        uint8_t *old = mem_zalloc(len);
        for (size_t at = 0; at < len; at += 4096)
            f->file.real->pMethods->xRead(f->file.real, old + at,
                                          len - at < 4096 ? (int)(len - at) : 4096,
                                          bytes + (sqlite3_int64)at);
        memory->truncate(f->path, (uint64_t)size, (uint64_t)bytes, old, len);
        mem_free(old);
    }
    if (code == SQLITE_OK)
        code = f->file.real->pMethods->xTruncate(f->file.real, bytes);
    end(f);
    return code;
}

static int file_sync(sqlite3_file *file, int flags)
{
    struct fault_file *f = of(file);
    const struct fault_memory *memory = fault_memory();
    int code = begin(f, FAULT_SYNC, SQLITE_IOERR_FSYNC);
    if (code == SQLITE_OK && !memory) /* test builds only simulate durability */
        code = f->file.real->pMethods->xSync(f->file.real, flags);
    if (code == SQLITE_OK && memory && f->path) {
        memory->synced(f->path);
        if (f->syncs_dir && !fault_rules_fail_unchecked("dir", FAULT_SYNC))
            memory->directory_synced(f->path);
        f->syncs_dir = false;
    }
    end(f);
    return code;
}

static sqlite3_io_methods methods;

static int vfs_open(sqlite3_vfs *v, const char *path, sqlite3_file *file, int flags, int *out_flags)
{
    sqlite3_vfs *real = v->pAppData;
    struct fault_file *f = of(file);
    memset(f, 0, sizeof(*f));
    f->file.real = (sqlite3_file *)(void *)(f + 1);
    f->path = path ? mem_strdup(path) : nullptr;
    f->syncs_dir = flags & (SQLITE_OPEN_MAIN_JOURNAL | SQLITE_OPEN_WAL);
    const struct fault_memory *memory = fault_memory();
    int code = begin(f, FAULT_OPEN, SQLITE_CANTOPEN);
    bool creates = path && (flags & SQLITE_OPEN_CREATE) && access(path, F_OK) != 0;
    if (code == SQLITE_OK)
        code = real->xOpen(real, path, f->file.real, flags, out_flags);
    if (code == SQLITE_OK && memory && creates)
        memory->create(path);
    end(f);
    if (code == SQLITE_OK)
        f->file.base.pMethods = &methods;
    else
        mem_free(f->path);
    return code;
}

static int vfs_delete(sqlite3_vfs *v, const char *path, int sync_dir)
{
    sqlite3_vfs *real = v->pAppData;
    const struct fault_memory *memory = fault_memory();
    int errnum = fault_rules_begin(path, FAULT_DELETE);
    int code = errnum ? SQLITE_IOERR_DELETE : real->xDelete(real, path, sync_dir);
    if (code == SQLITE_OK && memory)
        memory->forget(path);
    fault_rules_done();
    return code;
}

static sqlite3_vfs wrapper_shared, wrapper_default;
static int register_result;

static int wrap(sqlite3_vfs *wrapper, const char *name, const char *over, bool make_default)
{
    if (!vfs_wrap(wrapper, name, over, sizeof(struct fault_file)))
        return SQLITE_NOTFOUND;
    wrapper->xOpen = vfs_open;
    wrapper->xDelete = vfs_delete;
    return sqlite3_vfs_register(wrapper, make_default);
}

static void register_once(void)
{
    methods = wrapped_methods;
    methods.xClose = file_close;
    methods.xRead = file_read;
    methods.xWrite = file_write;
    methods.xTruncate = file_truncate;
    methods.xSync = file_sync;
    register_result = sqlite3_initialize();
    if (register_result == SQLITE_OK)
        register_result = wrap(&wrapper_shared, store_vfs_shared(), "unix-excl", false);
    if (register_result == SQLITE_OK)
        register_result = wrap(&wrapper_default, "raftkv-fault", "unix", true);
}

int fault_vfs_register(struct err *err)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, register_once);
    if (register_result != SQLITE_OK)
        return err_set(err, ERR_INTERNAL, "fault VFS: %s", sqlite3_errstr(register_result));
    return 0;
}
