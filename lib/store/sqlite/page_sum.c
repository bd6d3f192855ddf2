/* The VFS that writes and verifies page checksums. */
#include "lib/store/sqlite/page_sum.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/store/sectors.h"
#include "lib/store/sqlite/cold_read.h"
#include "lib/store/sqlite/joined_io.h"
#include "lib/store/sqlite/member_mark.h"
#include "lib/store/sqlite/vfs_wrap.h"
#include "lib/store/sqlite/wal_sums.h"

enum {
    SUMMED_BYTES = PAGE_BYTES - PAGE_SUM_BYTES,
    HEADER_BYTES = 100,
    AT_WRITE_VERSION = 18,
    WITHOUT_WAL = 1,
    AT_RESERVED = 20,
    AT_PAGE_COUNT = 28,
    AT_VALID_FOR = 92,
    AT_SQLITE_VERSION = 96,
    MEMBER_MARK = 0x524b564d, /* "RKVM" */
    /* SQLITE_IOCAP_SUBPAGE_READ of SQLite 3.48, which allows SQLite to read partial pages. */
    PARTS_READ = 0x8000,
    TRUNCATE_STEP_BYTES = 32 << 20,
    SCAN_BYTES = 64 * PAGE_BYTES,
};

static thread_local uint64_t wrong_page;
static thread_local bool wrong_page_unreadable, creating_tables;
static thread_local struct {
    bool (*allows)(void *self);
    void *self;
} write_guard;

static void sum_of(const uint8_t *page, uint64_t number, uint8_t out[PAGE_SUM_BYTES])
{
    uint64_t sum = digest_bytes(page, SUMMED_BYTES, number).lo;
    for (int i = 0; i < PAGE_SUM_BYTES; i++)
        out[i] = (uint8_t)(sum >> (8 * i));
}

static int page_fail(const char *path, uint64_t number, const char *how, struct err *err)
{
    err_caused(err, ERR_CORRUPT, CAUSE_WRONG_CHECKSUM, "%s: page %" PRIu64 " is damaged: %s", path,
               number, how);
    if (err)
        err->page = (uint32_t)number;
    return ERR_CORRUPT;
}

int page_sum_fail(const char *path, uint64_t number, struct err *err)
{
    return page_fail(path, number, PAGE_SUM_WRONG, err);
}

int page_sum_fail_unreadable(const char *path, uint64_t number, struct err *err)
{
    return page_fail(path, number, SECTORS_UNREADABLE, err);
}

int page_sum_fail_read(const char *path, struct err *err)
{
    return page_fail(path, wrong_page, wrong_page_unreadable ? SECTORS_UNREADABLE : PAGE_SUM_WRONG,
                     err);
}

void page_sum_set(uint8_t page[PAGE_BYTES], uint64_t number)
{
    sum_of(page, number, page + SUMMED_BYTES);
}

bool page_sum_is_right(const uint8_t page[PAGE_BYTES], uint64_t number)
{
    uint8_t sum[PAGE_SUM_BYTES];
    sum_of(page, number, sum);
    return memcmp(page + SUMMED_BYTES, sum, PAGE_SUM_BYTES) == 0;
}

uint64_t page_sum_wrong_page(void)
{
    return wrong_page;
}

void page_sum_guard_writes(bool (*allows)(void *self), void *self)
{
    write_guard.allows = allows;
    write_guard.self = self;
}

void page_sum_creating_tables(bool on)
{
    creating_tables = on;
}

/* ---- files ---- */

struct summed_file {
    struct wrapped_file file;
    struct sum_list *list;
    bool sole_writer; /* see page_sum_sole_writer */
    bool joins;       /* the pages of the present checkpoint may wait in `unwritten` */
    struct joined_range unwritten;
};

static struct summed_file *of(sqlite3_file *file)
{
    return (struct summed_file *)(void *)file;
}

static sqlite3_file *real(sqlite3_file *file)
{
    return of(file)->file.real;
}

/* The entry for page 1 leaves out the fields that a change of the journal mode writes, because no WAL covers that. */
static uint32_t list_entry(const uint8_t *page, uint64_t number)
{
    if (number > 1)
        return sum_list_entry(le64dec(page + SUMMED_BYTES));
    uint64_t header = hash64(page + AT_PAGE_COUNT, AT_VALID_FOR - AT_PAGE_COUNT, 0);
    return sum_list_entry(hash64(page + HEADER_BYTES, SUMMED_BYTES - HEADER_BYTES, header));
}

static bool is_current(sqlite3_file *file, const uint8_t *page, uint64_t number)
{
    uint32_t listed = sum_list_get(of(file)->list, number - 1);
    return page_sum_is_right(page, number) &&
           (listed == SUM_UNKNOWN || listed == list_entry(page, number));
}

static bool is_page(int len, sqlite3_int64 offset)
{
    return len == PAGE_BYTES && offset % PAGE_BYTES == 0;
}

static uint64_t number_at(sqlite3_int64 offset)
{
    return (uint64_t)(offset / PAGE_BYTES) + 1;
}

/* SQLite would pad a short read with zeros and use it. Unless it is creating a table, it asks only for
 * pages that the file has had, so a missing one means that the file was cut. */
static int read_page(sqlite3_file *file, uint8_t *out, sqlite3_int64 offset)
{
    int code = cold_read_result(real(file)->pMethods->xRead(real(file), out, PAGE_BYTES, offset));
    const bool unreadable = code == SQLITE_IOERR_CORRUPTFS,
               cut = code == SQLITE_IOERR_SHORT_READ && !creating_tables;
    if (code == SQLITE_OK ? is_current(file, out, number_at(offset)) : !unreadable && !cut)
        return code;
    wrong_page = number_at(offset);
    wrong_page_unreadable = unreadable;
    return SQLITE_IOERR_DATA;
}

/* SQLite makes two kinds of partial read. It reads the file header, which needs no check because
 * SQLite rereads it as part of page 1 before relying on it. From version 3.45 it also reads
 * parts of overflow pages, which it reads in no other way, so their whole page is verified here. */
static int sum_read(sqlite3_file *file, void *out, int len, sqlite3_int64 offset)
{
    uint8_t page[PAGE_BYTES];
    sqlite3_int64 in_page = offset % PAGE_BYTES;
    if (is_page(len, offset))
        return read_page(file, out, offset);
    if (offset + len <= HEADER_BYTES || in_page + len > PAGE_BYTES)
        return real(file)->pMethods->xRead(real(file), out, len, offset);
    int code = read_page(file, page, offset - in_page);
    if (code == SQLITE_OK)
        memcpy(out, page + in_page, (size_t)len);
    return code;
}

/* A write that fails may have stored any of its pages, so their sums become unknown. */
static int write_pages(sqlite3_file *file)
{
    const struct joined_range pages = of(file)->unwritten;
    const int code = joined_range_write(&of(file)->unwritten, real(file));
    for (int at = 0; at < pages.len; at += PAGE_BYTES) {
        const uint64_t number = number_at(pages.offset + at);
        sum_list_set(of(file)->list, number - 1,
                     code == SQLITE_OK ? list_entry(pages.bytes + at, number) : SUM_UNKNOWN);
    }
    return code;
}

static thread_local bool marks_writes;

void member_mark_writes(bool on)
{
    marks_writes = on;
}

bool member_mark_is_in(const uint8_t *first_page)
{
    return be32dec(first_page + AT_SQLITE_VERSION) == MEMBER_MARK;
}

static int sum_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
    uint8_t page[PAGE_BYTES];
    if (write_guard.allows && !write_guard.allows(write_guard.self))
        return SQLITE_INTERRUPT;
    if (!is_page(len, offset))
        return real(file)->pMethods->xWrite(real(file), data, len, offset);
    memcpy(page, data, SUMMED_BYTES);
    /* The page must have reserved space, or the checksum would overwrite data. */
    ASSERT(offset > 0 || page[AT_RESERVED] == PAGE_SUM_BYTES);
    if (marks_writes && offset == 0 && page[AT_WRITE_VERSION] == WITHOUT_WAL)
        be32enc(page + AT_SQLITE_VERSION, MEMBER_MARK);
    page_sum_set(page, number_at(offset));
    if (!joined_range_takes(&of(file)->unwritten, len, offset)) {
        const int code = write_pages(file);
        if (code != SQLITE_OK)
            return code;
    }
    joined_range_append(&of(file)->unwritten, page, len, offset);
    return of(file)->joins ? SQLITE_OK : write_pages(file);
}

/* SQLite ignores the result of these two operations, so the last pages are left to the truncation that follows. If a
 * checkpoint fails before that, the next one copies its pages again. */
static int sum_control(sqlite3_file *file, int operation, void *argument)
{
    struct summed_file *f = of(file);
    if (operation == SQLITE_FCNTL_CKPT_START) {
        f->unwritten.len = 0;
        f->joins = f->sole_writer && joined_checkpoint_is_whole(real(file));
    } else if (operation == SQLITE_FCNTL_CKPT_DONE) {
        f->joins = false;
    }
    return wrapped_methods.xFileControl(file, operation, argument);
}

static int sum_sync(sqlite3_file *file, int flags)
{
    int code = write_pages(file);
    if (code == SQLITE_OK)
        code = wrapped_methods.xSync(file, flags);
    return code == SQLITE_OK ? sum_list_save(of(file)->list) : code;
}

static int sum_close(sqlite3_file *file)
{
    joined_range_release(&of(file)->unwritten);
    sum_list_release(of(file)->list);
    return wrapped_methods.xClose(file);
}

/* Truncates in steps, as delete.c does, so that syncs of raft.db can run in between. */
static int sum_truncate(sqlite3_file *file, sqlite3_int64 bytes)
{
    sqlite3_int64 size = 0;
    int code = write_pages(file);
    if (code == SQLITE_OK)
        code = real(file)->pMethods->xFileSize(real(file), &size);
    while (code == SQLITE_OK && size - bytes > TRUNCATE_STEP_BYTES)
        code = real(file)->pMethods->xTruncate(real(file), size -= TRUNCATE_STEP_BYTES);
    return code == SQLITE_OK ? real(file)->pMethods->xTruncate(real(file), bytes) : code;
}

static int sum_device(sqlite3_file *file)
{
    return real(file)->pMethods->xDeviceCharacteristics(real(file)) & ~PARTS_READ;
}

/* ---- the VFS ---- */

enum { ALONE, SHARED };
static sqlite3_vfs wrappers[2];
static const char *const names[2] = {[ALONE] = "raftkv-sum", [SHARED] = "raftkv-sum-excl"};
static sqlite3_io_methods methods;

static int sum_open(sqlite3_vfs *vfs, const char *path, sqlite3_file *file, int flags,
                    int *out_flags)
{
    sqlite3_vfs *under = vfs->pAppData;
    struct summed_file *f = of(file);
    sqlite3_int64 bytes = 0;
    if (flags & SQLITE_OPEN_WAL && vfs == &wrappers[SHARED])
        return wal_sums_open(under, path, file, flags, out_flags);
    if (!(flags & SQLITE_OPEN_MAIN_DB))
        return under->xOpen(under, path, file, flags, out_flags);
    *f = (struct summed_file){.file.real = (sqlite3_file *)(void *)(f + 1)};
    int code = under->xOpen(under, path, real(file), flags, out_flags);
    if (code != SQLITE_OK)
        return code;
    code = wrapped_methods.xFileSize(file, &bytes);
    f->list = sum_list_acquire(path, (size_t)(bytes / PAGE_BYTES));
    file->pMethods = &methods; /* SQLite now closes the file, also after an error */
    return code;
}

void page_sum_register(const char *shared)
{
    size_t file_bytes = wal_sums_file_bytes(); /* a WAL has the larger wrapper */
    methods = wrapped_methods;
    methods.xRead = sum_read;
    methods.xWrite = sum_write;
    methods.xTruncate = sum_truncate;
    methods.xSync = sum_sync;
    methods.xClose = sum_close;
    methods.xFileControl = sum_control;
    methods.xDeviceCharacteristics = sum_device;
    for (int i = ALONE; i <= SHARED; i++) {
        bool there = vfs_wrap(&wrappers[i], names[i], i == SHARED ? shared : nullptr, file_bytes);
        ASSERT(there);
        wrappers[i].xOpen = sum_open;
        int code = sqlite3_vfs_register(&wrappers[i], false);
        ASSERT(code == SQLITE_OK);
    }
}

const char *page_sum_vfs(bool shared)
{
    return names[shared ? SHARED : ALONE];
}

/* ---- checking all pages ---- */

/* Checks the block that was read at offset `at`. The file, of size `bytes`, may end within it. */
static void look_at_block(sqlite3_file *file, const uint8_t *block, sqlite3_int64 at,
                          sqlite3_int64 bytes, void (*wrong)(void *self, uint64_t number),
                          void *self)
{
    for (sqlite3_int64 i = 0; i < SCAN_BYTES && at + i < bytes; i += PAGE_BYTES)
        if (number_at(at + i) != PAGE_NEVER_WRITTEN &&
            (at + i + PAGE_BYTES > bytes || !is_current(file, block + i, number_at(at + i))))
            wrong(self, number_at(at + i));
}

static sqlite3_file *file_of(sqlite3 *db)
{
    sqlite3_file *file = nullptr;
    int code = sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file);
    ASSERT(code == SQLITE_OK && file && file->pMethods == &methods);
    return file;
}

bool page_sum_is_current(sqlite3 *db, const uint8_t page[PAGE_BYTES], uint64_t number)
{
    return is_current(file_of(db), page, number);
}

void page_sum_sole_writer(sqlite3 *db)
{
    of(file_of(db))->sole_writer = true;
}

struct sum_list *page_sum_list(sqlite3 *db)
{
    return of(file_of(db))->list;
}

static int result_of(sqlite3 *db, int code, struct err *err)
{
    if (code == SQLITE_OK || code == SQLITE_IOERR_SHORT_READ)
        return 0;
    return err_set(err, ERR_IO, "%s: %s (%d)", sqlite3_db_filename(db, "main"),
                   sqlite3_errstr(code), code);
}

int page_sum_read_raw(sqlite3 *db, uint64_t offset, void *out, size_t len, struct err *err)
{
    sqlite3_file *file = real(file_of(db));
    int code = file->pMethods->xRead(file, out, (int)len, (sqlite3_int64)offset);
    if (code != SQLITE_IOERR_CORRUPTFS)
        return result_of(db, code, err);
    const size_t first = MIN(len, PAGE_BYTES - offset % PAGE_BYTES);
    if (first == len) {
        memset(out, 0, len);
        return 0;
    }
    code = page_sum_read_raw(db, offset, out, first, err);
    for (size_t at = first; code == 0 && at < len; at += PAGE_BYTES)
        code =
            page_sum_read_raw(db, offset + at, (uint8_t *)out + at, MIN(len - at, PAGE_BYTES), err);
    return code;
}

/* Ends early once `*found` is not 0. */
static int scan(sqlite3 *db, void (*wrong)(void *self, uint64_t number), void *self,
                const uint64_t *found, struct err *err)
{
    sqlite3_file *file = file_of(db);
    sqlite3_int64 bytes = 0;
    uint8_t *block = mem_alloc(SCAN_BYTES);
    int code = result_of(db, file->pMethods->xFileSize(file, &bytes), err);
    for (sqlite3_int64 at = 0; code == 0 && at < bytes && *found == 0; at += SCAN_BYTES) {
        code = page_sum_read_raw(db, (uint64_t)at, block, SCAN_BYTES, err);
        if (code == 0)
            look_at_block(file, block, at, bytes, wrong, self);
    }
    mem_free(block);
    return code;
}

int page_sum_scan(sqlite3 *db, void (*wrong)(void *self, uint64_t number), void *self,
                  struct err *err)
{
    const uint64_t never = 0;
    return scan(db, wrong, self, &never, err);
}

static void keep_first(void *first, uint64_t number)
{
    uint64_t *page = first;
    if (*page == 0)
        *page = number;
}

int page_sum_first_wrong(sqlite3 *db, uint64_t *number, struct err *err)
{
    *number = 0;
    return scan(db, keep_first, number, number, err);
}
