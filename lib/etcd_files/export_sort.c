/* In memory and in the file, a record is preceded by its length in two bytes. */
#include "lib/etcd_files/export_sort.h"

#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { LENGTH_BYTES = 2, WINDOW_BYTES = 2 * EXPORT_SORT_RECORD_BYTES };
/* Runs stay in memory, up to KEPT_BYTES, if they would leave less than SPARED_BYTES of the disk. */
enum { KEPT_BYTES = 256 << 20, SPARED_BYTES = 64 << 20 };
static_assert(EXPORT_SORT_RECORD_BYTES <= UINT16_MAX, "a length fits");

struct run {
    uint64_t begin, end; /* in the file; both are 0 if the run is in memory */
    uint64_t unread;     /* where the part begins that has not been in the window */
    uint8_t *window;     /* the whole run, if that is not in the file */
    size_t at, len;      /* the run's present record is at `at` */
};

struct export_sort {
    char *directory;
    size_t run_bytes;
    bool reading;
    struct buf records; /* those that are not in the file */
    size_t count;
    size_t at; /* the next of them to be read, if there is no run */

    int fd;
    uint64_t file_bytes, kept_bytes; /* of the runs in the file, and of those in memory */
    struct run *runs;
    size_t run_count;
    size_t heap_count; /* the first so many runs have records left, and form a binary heap */
    bool taken;        /* the record of the heap's first run has been returned */
};

static struct slice record_at(const uint8_t *length)
{
    return slice_of(length + LENGTH_BYTES, le16dec(length));
}

struct export_sort *export_sort_new(const char *directory, size_t run_bytes)
{
    struct export_sort *s = mem_zalloc(sizeof(*s));
    s->directory = mem_strdup(directory);
    s->run_bytes = run_bytes;
    s->fd = -1;
    buf_init(&s->records, run_bytes + LENGTH_BYTES + EXPORT_SORT_RECORD_BYTES);
    return s;
}

void export_sort_free(struct export_sort *s)
{
    if (!s)
        return;
    if (s->fd >= 0)
        close(s->fd);
    for (size_t i = 0; i < s->run_count; i++)
        mem_free(s->runs[i].window);
    mem_free(s->runs);
    buf_release(&s->records);
    mem_free(s->directory);
    mem_free(s);
}

/* ---- writing runs ---- */

static int file_failed(const struct export_sort *s, const char *what, struct err *err)
{
    return err_errno(err, errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO, errno,
                     "%s: cannot %s the scratch file for sorting the keys", s->directory, what);
}

static int file_create(struct export_sort *s, struct err *err)
{
    char path[PATH_MAX + 32];
    snprintf(path, sizeof(path), "%s/export-XXXXXX", s->directory);
    s->fd = mkostemp(path, O_CLOEXEC);
    return s->fd >= 0 && unlink(path) == 0 ? 0 : file_failed(s, "create", err);
}

static int by_record(const void *one, const void *other)
{
    return slice_compare(record_at(*(const uint8_t *const *)one),
                         record_at(*(const uint8_t *const *)other));
}

static void records_sort(struct export_sort *s)
{
    const uint8_t **order = mem_calloc(s->count + 1, sizeof(*order));
    const uint8_t *at = s->records.data;
    struct buf sorted;
    for (size_t i = 0; i < s->count; i++, at += LENGTH_BYTES + le16dec(at))
        order[i] = at;
    qsort(order, s->count, sizeof(*order), by_record);
    buf_init(&sorted, s->records.max);
    buf_reserve(&sorted, s->records.len);
    for (size_t i = 0; i < s->count; i++)
        buf_append(&sorted, order[i], LENGTH_BYTES + (size_t)le16dec(order[i]));
    buf_release(&s->records);
    s->records = sorted;
    mem_free(order);
}

static bool is_disk_short(const struct export_sort *s)
{
    struct statvfs v;
    return statvfs(s->directory, &v) == 0 &&
           (uint64_t)v.f_bavail * v.f_frsize < SPARED_BYTES + s->records.len;
}

static int run_write(struct export_sort *s, struct err *err)
{
    struct run run = {.begin = s->file_bytes, .end = s->file_bytes + s->records.len};
    bool keeps = is_disk_short(s) && s->kept_bytes < budget_scaled(KEPT_BYTES);
    int code = s->fd < 0 && !keeps ? file_create(s, err) : 0;
    if (code)
        return code;
    records_sort(s);
    if (keeps) {
        s->kept_bytes += s->records.len;
        run =
            (struct run){.window = mem_dup(s->records.data, s->records.len), .len = s->records.len};
    }
    while (s->file_bytes < run.end) {
        ssize_t n = pwrite(s->fd, s->records.data + (s->file_bytes - run.begin),
                           (size_t)(run.end - s->file_bytes), (off_t)s->file_bytes);
        if (n < 0 && errno != EINTR)
            return file_failed(s, "write", err);
        s->file_bytes += n > 0 ? (uint64_t)n : 0;
    }
    if (!keeps)
        run.window = mem_alloc(WINDOW_BYTES);
    s->runs = mem_realloc(s->runs, (s->run_count + 1) * sizeof(*s->runs));
    s->runs[s->run_count++] = run;
    buf_release(&s->records);
    s->count = 0;
    return 0;
}

int export_sort_add(struct export_sort *s, struct slice record, struct err *err)
{
    uint8_t length[LENGTH_BYTES];
    ASSERT(!s->reading && record.len <= EXPORT_SORT_RECORD_BYTES);
    le16enc(length, (uint16_t)record.len);
    buf_append(&s->records, length, sizeof(length));
    buf_append(&s->records, record.data, record.len);
    s->count++;
    return s->records.len > s->run_bytes ? run_write(s, err) : 0;
}

/* ---- merging them ---- */

static struct slice run_record(const struct run *r)
{
    return record_at(r->window + r->at);
}

static bool run_has_record(const struct run *r)
{
    return r->len - r->at >= LENGTH_BYTES && r->len - r->at - LENGTH_BYTES >= run_record(r).len;
}

/* Brings the whole record at r->at into the window, unless the run has ended. */
static int run_fill(const struct export_sort *s, struct run *r, struct err *err)
{
    while (!run_has_record(r) && (r->unread < r->end || r->at < r->len)) {
        r->len -= r->at;
        memmove(r->window, r->window + r->at, r->len);
        r->at = 0;
        uint64_t left = r->end - r->unread, space = WINDOW_BYTES - r->len;
        errno = EBADMSG; /* reported if the file does not hold what was written */
        ssize_t n = pread(s->fd, r->window + r->len, (size_t)(left < space ? left : space),
                          (off_t)r->unread);
        if (n <= 0 && errno != EINTR)
            return file_failed(s, "read", err);
        r->len += n > 0 ? (size_t)n : 0;
        r->unread += n > 0 ? (uint64_t)n : 0;
    }
    return 0;
}

static void runs_swap(struct run *a, struct run *b)
{
    const struct run first = *a;
    *a = *b;
    *b = first;
}

static void sift_down(struct export_sort *s, size_t at)
{
    struct run *heap = s->runs;
    for (size_t child = 2 * at + 1; child < s->heap_count; at = child, child = 2 * at + 1) {
        child += child + 1 < s->heap_count &&
                 slice_compare(run_record(&heap[child + 1]), run_record(&heap[child])) < 0;
        if (slice_compare(run_record(&heap[child]), run_record(&heap[at])) >= 0)
            break;
        runs_swap(&heap[at], &heap[child]);
    }
}

int export_sort_rewind(struct export_sort *s, struct err *err)
{
    int code = 0;
    if (s->run_count > 0 && s->count > 0)
        code = run_write(s, err);
    else if (!s->reading)
        records_sort(s);
    s->reading = true;
    s->taken = false;
    s->at = 0;
    s->heap_count = s->run_count;
    for (size_t i = s->run_count; code == 0 && i-- > 0;) {
        struct run *r = &s->runs[i];
        r->unread = r->begin;
        r->at = 0;
        r->len = r->end > r->begin ? 0 : r->len;
        code = run_fill(s, r, err);
        if (code == 0)
            sift_down(s, i);
    }
    return code;
}

static int merge_next(struct export_sort *s, struct slice *record, struct err *err)
{
    struct run *first = s->runs;
    if (s->taken) {
        first->at += LENGTH_BYTES + run_record(first).len;
        int code = run_fill(s, first, err);
        if (code)
            return code;
        if (!run_has_record(first))
            runs_swap(first, &s->runs[--s->heap_count]);
        sift_down(s, 0);
    }
    s->taken = s->heap_count > 0;
    if (!s->taken)
        return ERR_NOT_FOUND;
    *record = run_record(first);
    return 0;
}

int export_sort_next(struct export_sort *s, struct slice *record, struct err *err)
{
    ASSERT(s->reading);
    if (s->run_count > 0)
        return merge_next(s, record, err);
    if (s->at == s->records.len)
        return ERR_NOT_FOUND;
    *record = record_at(s->records.data + s->at);
    s->at += LENGTH_BYTES + record->len;
    return 0;
}
