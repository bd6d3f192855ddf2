#include "lib/store/sqlite/wal_sums.h"

#include <bsd/sys/queue.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/vfs_wrap.h"
#include "lib/store/sqlite/wal_seal.h"

enum { FRAME_BYTES = WAL_FRAME_HEADER_BYTES + PAGE_BYTES, UNKNOWN = 0 };

struct sums {
    LIST_ENTRY(sums) link;
    char *path;
    unsigned users;
    uint32_t *frames;
    size_t count;
};

struct summed_file {
    struct wrapped_file file;
    sqlite3_io_methods methods;
    struct sums *sums;
};

static LIST_HEAD(, sums) all_sums; /* the mutex protects the list and its elements */

static sqlite3_mutex *mutex(void)
{
    return sqlite3_mutex_alloc(SQLITE_MUTEX_STATIC_VFS2);
}

static struct summed_file *of(sqlite3_file *file)
{
    return (struct summed_file *)(void *)file;
}

/* ---- the table ---- */

static struct sums *sums_acquire(const char *path)
{
    struct sums *s;
    sqlite3_mutex_enter(mutex());
    LIST_FOREACH(s, &all_sums, link)
    if (strcmp(s->path, path) == 0)
        break;
    if (!s) {
        s = mem_zalloc(sizeof(*s));
        s->path = mem_strdup(path);
        LIST_INSERT_HEAD(&all_sums, s, link);
    }
    s->users++;
    sqlite3_mutex_leave(mutex());
    return s;
}

static void sums_release(struct sums *s)
{
    sqlite3_mutex_enter(mutex());
    if (--s->users == 0) {
        LIST_REMOVE(s, link);
        mem_free(s->frames);
        mem_free(s->path);
        mem_free(s);
    }
    sqlite3_mutex_leave(mutex());
}

static void sums_set(struct sums *s, size_t frame, uint32_t sum)
{
    sqlite3_mutex_enter(mutex());
    if (frame >= s->count) {
        size_t count = 2 * frame + 1;
        s->frames = mem_realloc(s->frames, count * sizeof(*s->frames));
        memset(s->frames + s->count, UNKNOWN, (count - s->count) * sizeof(*s->frames));
        s->count = count;
    }
    s->frames[frame] = sum;
    sqlite3_mutex_leave(mutex());
}

static uint32_t sums_get(const struct sums *s, size_t frame)
{
    sqlite3_mutex_enter(mutex());
    uint32_t sum = frame < s->count ? s->frames[frame] : UNKNOWN;
    sqlite3_mutex_leave(mutex());
    return sum;
}

static uint32_t sum_of(const void *page)
{
    uint32_t sum = (uint32_t)hash64(page, PAGE_BYTES, 0);
    return sum == UNKNOWN ? 1 : sum;
}

/* ---- files ---- */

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
    int code = wrapped_methods.xRead(file, out, len, offset);
    if (!ends_with_page(len, offset) || (code != SQLITE_OK && code != SQLITE_IOERR_SHORT_READ))
        return code;
    size_t frame = frame_of(len, offset);
    uint32_t found = sum_of((uint8_t *)out + len - PAGE_BYTES), due = sums_get(f->sums, frame);
    if (due == UNKNOWN && len == FRAME_BYTES && code == SQLITE_OK)
        sums_set(f->sums, frame, found);
    return due == UNKNOWN || (due == found && code == SQLITE_OK) ? code : WAL_SUMS_WRONG;
}

/* A page is written in two parts if SQLite syncs between them. */
static int summed_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
    int code = wrapped_methods.xWrite(file, data, len, offset);
    bool is_header = offset == 0 || (len == WAL_FRAME_HEADER_BYTES &&
                                     (offset - WAL_HEADER_BYTES) % FRAME_BYTES == 0);
    if (!is_header)
        sums_set(of(file)->sums, frame_of(len, offset),
                 code == SQLITE_OK && len == PAGE_BYTES ? sum_of(data) : UNKNOWN);
    return code;
}

static int summed_close(sqlite3_file *file)
{
    sums_release(of(file)->sums);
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
    f->methods.xClose = summed_close;
    int code = under->xOpen(under, path, f->file.real, flags, out_flags);
    if (code == SQLITE_OK) {
        f->sums = sums_acquire(path);
        f->file.base.pMethods = &f->methods;
    }
    return code;
}

size_t wal_sums_file_bytes(void)
{
    return sizeof(struct summed_file);
}
