/* The queue and the thread of the audit log; see audit_file.h. */
#include "lib/server/audit/audit_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/threads/work.h"

enum {
    LINE_BYTES = 64 << 10,
    CHANGES_QUEUE_BYTES = 16 << 20,
    REFUSALS_QUEUE_BYTES = 2 << 20,
    REFUSALS_BYTES_PER_S = 16 << 10,
    REFUSALS_BURST_US = 64 * 1000000, /* they may be ahead of that rate by this time, or 1 MiB */
    TICK_US = 1000000,                /* between two gap lines, and between two syncs */
    STOP_US = 500000,
    POLL_MS = 100,
    LINES_PER_WRITE = 256,
};

/* Besides lines of each class, the thread gets these requests, which have no text. */
enum { KIND_START = AUDIT_CLASSES, KIND_REOPEN, KIND_STOP };

struct line {
    struct work work; /* must be the first field */
    uint64_t time_ms;
    size_t len;
    char text[];
};

/* The dropped lines that the file does not mention yet. */
struct gap {
    uint64_t lines[AUDIT_CLASSES];
    uint64_t from_ms, until_ms;
};

struct audit_file {
    const char *path, *node;
    struct worker *worker;
    _Atomic uint64_t queued[AUDIT_CLASSES]; /* in bytes */
    _Atomic uint64_t written[AUDIT_CLASSES], dropped[AUDIT_CLASSES];
    _Atomic bool reopen, write_failing, reopen_failing;
    pthread_mutex_t mutex; /* protects `gap`, and is never held during a system call */
    struct gap gap;

    /* These belong to the event loop. */
    struct buf line;
    uint64_t line_ms;
    uint64_t refusals_paid_us; /* when the rate will have covered the refusals so far */
    bool stopped, abandoned;

    /* These belong to the thread. */
    int fd;
    bool torn; /* the file ends within a line */
    bool unsynced;
    uint64_t tick_us;
};

/* ---- both threads ---- */

static void put_time(struct json_writer *w, const char *name, uint64_t ms)
{
    time_t seconds = (time_t)(ms / 1000);
    struct tm utc;
    char text[32];
    strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &utc));
    json_fields(w, name, JSON_FORMAT("%s.%03uZ", text, (unsigned)(ms % 1000)));
}

static void put_head(struct json_writer *w, const struct audit_file *f, uint64_t ms)
{
    json_write(w, JSON_OPEN_OBJECT);
    put_time(w, "time", ms);
    json_fields(w, "node", f->node);
}

static struct line *line_new(int kind, uint64_t time_ms, struct slice text)
{
    struct line *line = mem_alloc(sizeof(*line) + text.len);
    line->work = (struct work){.kind = kind};
    line->time_ms = time_ms;
    line->len = text.len;
    memcpy(line->text, text.data, text.len);
    return line;
}

static void widen_gap(struct audit_file *f, const struct gap *more)
{
    pthread_mutex_lock(&f->mutex);
    for (int i = 0; i < AUDIT_CLASSES; i++)
        f->gap.lines[i] += more->lines[i];
    if (f->gap.from_ms == 0 || more->from_ms < f->gap.from_ms)
        f->gap.from_ms = more->from_ms;
    if (more->until_ms > f->gap.until_ms)
        f->gap.until_ms = more->until_ms;
    pthread_mutex_unlock(&f->mutex);
}

static void count_drop(struct audit_file *f, int class, uint64_t time_ms)
{
    struct gap one = {.from_ms = time_ms, .until_ms = time_ms};
    one.lines[class] = 1;
    f->dropped[class]++;
    widen_gap(f, &one);
}

/* Without O_NONBLOCK, opening a FIFO would wait for its reader. */
static int open_path(const char *path)
{
    return open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0600);
}

/* A full disk may have left an incomplete line to an earlier process. `fd` cannot be read. */
static bool ends_within_line(const char *path, int fd)
{
    struct stat st;
    char last = '\n';
    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size == 0)
        return false;
    int reader = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    if (reader < 0)
        return false;
    bool torn = pread(reader, &last, 1, st.st_size - 1) == 1 && last != '\n';
    close(reader);
    return torn;
}

/* ---- the thread ---- */

static void warn(const char *event, int error)
{
    char text[128];
    log_warn(event, "what=\"%s\"", strerror_r(error, text, sizeof(text)));
}

/* Returns whether it has opened another file. If it fails, the former file stays in use. */
static bool reopen_if_asked(struct audit_file *f)
{
    struct stat before, after;
    if (!atomic_exchange(&f->reopen, false))
        return false;
    int fd = open_path(f->path);
    f->reopen_failing = fd < 0;
    if (fd < 0) {
        warn("audit reopen failed", errno);
        return false;
    }
    bool same = fstat(f->fd, &before) == 0 && fstat(fd, &after) == 0 &&
                before.st_dev == after.st_dev && before.st_ino == after.st_ino;
    close(f->fd);
    f->fd = fd;
    if (!same)
        f->torn = ends_within_line(f->path, fd);
    log_info("audit reopened", "%s", "");
    return !same;
}

static void retire_first(struct audit_file *f, struct work_list *lines, bool written)
{
    struct line *line = (struct line *)STAILQ_FIRST(lines);
    int kind = line->work.kind;
    STAILQ_REMOVE_HEAD(lines, link);
    if (kind < AUDIT_CLASSES) {
        f->queued[kind] -= line->len;
        if (written)
            f->written[kind]++;
        else
            count_drop(f, kind, line->time_ms);
    }
    mem_free(line);
}

/* Writes some of the lines, of which `*done` bytes are written already. Returns 0 or an errno. */
static int write_some(struct audit_file *f, struct work_list *lines, size_t *done)
{
    struct iovec parts[LINES_PER_WRITE];
    int count = 0;
    if (f->torn && *done == 0 && write(f->fd, "\n", 1) < 0)
        return errno;
    f->torn = *done > 0;
    for (struct work *w = STAILQ_FIRST(lines); w && count < LINES_PER_WRITE; count++) {
        struct line *line = (struct line *)w;
        size_t skip = count == 0 ? *done : 0;
        parts[count] = (struct iovec){line->text + skip, line->len - skip};
        w = STAILQ_NEXT(w, link);
    }
    ssize_t n = writev(f->fd, parts, count);
    if (n < 0)
        return errno;
    *done += (size_t)n;
    for (struct line *line; (line = (struct line *)STAILQ_FIRST(lines)) && *done >= line->len;) {
        *done -= line->len;
        retire_first(f, lines, true);
    }
    f->torn = *done > 0;
    f->unsynced = true;
    return 0;
}

/* Empties the list. Returns false if it has dropped lines. */
static bool write_lines(struct audit_file *f, struct work_list *lines)
{
    size_t done = 0;
    int error = 0;
    if (STAILQ_EMPTY(lines))
        return true;
    while (!STAILQ_EMPTY(lines) && (error == 0 || error == EAGAIN || error == EINTR)) {
        if (error == EAGAIN)
            poll(&(struct pollfd){.fd = f->fd, .events = POLLOUT}, 1, POLL_MS);
        if (reopen_if_asked(f))
            done = 0;
        error = write_some(f, lines, &done);
    }
    while (!STAILQ_EMPTY(lines))
        retire_first(f, lines, false);
    if (error != 0 && !f->write_failing)
        warn("audit write failed", error);
    f->write_failing = error != 0;
    return error == 0;
}

/* Writes a line about the log itself. `gap` may be NULL. */
static bool write_notice(struct audit_file *f, const char *event, const struct gap *gap)
{
    struct work_list one = STAILQ_HEAD_INITIALIZER(one);
    struct buf text;
    buf_init(&text, LINE_BYTES);
    struct json_writer *w = JSON_TO(&text);
    put_head(w, f, clock_wall_ms());
    json_fields(w, "event", event);
    if (gap) {
        json_fields(w, "changes", gap->lines[AUDIT_CHANGE], "refusals", gap->lines[AUDIT_REFUSAL]);
        put_time(w, "from", gap->from_ms);
        put_time(w, "until", gap->until_ms);
    }
    json_end_line(w);
    struct line *line = line_new(KIND_START, 0, slice_of(text.data, text.len));
    STAILQ_INSERT_TAIL(&one, &line->work, link);
    buf_release(&text);
    return write_lines(f, &one);
}

static void write_gap(struct audit_file *f)
{
    pthread_mutex_lock(&f->mutex);
    const struct gap gap = f->gap;
    f->gap = (struct gap){};
    pthread_mutex_unlock(&f->mutex);
    if (gap.from_ms != 0 && !write_notice(f, "gap", &gap))
        widen_gap(f, &gap);
}

static bool batch(void *self, struct work_list *list)
{
    struct audit_file *f = self;
    struct work_list lines = STAILQ_HEAD_INITIALIZER(lines);
    bool last = false;
    for (struct work *w; (w = STAILQ_FIRST(list)) != nullptr;) {
        STAILQ_REMOVE_HEAD(list, link);
        if (w->kind < AUDIT_CLASSES) {
            STAILQ_INSERT_TAIL(&lines, w, link);
            continue;
        }
        if (w->kind == KIND_START)
            write_notice(f, "start", nullptr);
        last |= w->kind == KIND_STOP;
        mem_free(w);
    }
    reopen_if_asked(f);
    write_lines(f, &lines);
    if (!last && clock_now_us() < f->tick_us)
        return false;
    write_gap(f);
    if (last)
        write_notice(f, "stop", nullptr);
    /* A pipe or a device cannot be synced. */
    if (f->unsynced && fdatasync(f->fd) != 0 && errno != EINVAL && errno != EROFS)
        warn("audit sync failed", errno);
    f->unsynced = false;
    f->tick_us = clock_now_us() + TICK_US;
    return false;
}

/* ---- the event loop ---- */

static void request(struct audit_file *f, int kind)
{
    worker_post(f->worker, &line_new(kind, 0, slice_str(""))->work);
    worker_flush(f->worker);
}

int audit_file_open(const char *path, const char *node, struct audit_file **out, struct err *err)
{
    int fd = open_path(path);
    if (fd < 0) {
        int error = errno;
        return err_errno(err, ERR_IO, error, "--audit-log: cannot open '%s'%s", path,
                         error == ENXIO ? ", which is a socket or a FIFO without a reader" : "");
    }
    struct audit_file *f = mem_zalloc(sizeof(*f));
    const struct worker_options options = {
        .name = "raftkv-audit", .batch = batch, .self = f, .idle_us = TICK_US};
    f->path = path;
    f->node = node;
    f->fd = fd;
    f->torn = ends_within_line(path, fd);
    pthread_mutex_init(&f->mutex, nullptr);
    buf_init(&f->line, LINE_BYTES);
    int code = worker_start(&options, &f->worker, err);
    if (code != 0) {
        f->stopped = true;
        audit_file_free(f);
        return code;
    }
    request(f, KIND_START);
    *out = f;
    return 0;
}

static bool has_room(const struct audit_file *f, enum audit_class class)
{
    if (class == AUDIT_CHANGE)
        return f->queued[class] < CHANGES_QUEUE_BYTES;
    return f->queued[class] < REFUSALS_QUEUE_BYTES &&
           f->refusals_paid_us < clock_now_us() + REFUSALS_BURST_US;
}

struct buf *audit_file_begin(struct audit_file *f, enum audit_class class)
{
    f->line_ms = clock_wall_ms();
    if (f->stopped || !has_room(f, class)) {
        count_drop(f, (int)class, f->line_ms);
        return nullptr;
    }
    buf_clear(&f->line);
    put_head(JSON_TO(&f->line), f, f->line_ms);
    return &f->line;
}

void audit_file_end(struct audit_file *f, enum audit_class class)
{
    json_end_line(JSON_INSIDE(&f->line, "{"));
    if (class == AUDIT_REFUSAL) {
        uint64_t now_us = clock_now_us();
        f->refusals_paid_us = (f->refusals_paid_us > now_us ? f->refusals_paid_us : now_us) +
                              f->line.len * UINT64_C(1000000) / REFUSALS_BYTES_PER_S;
    }
    f->queued[class] += f->line.len;
    worker_post(f->worker,
                &line_new((int)class, f->line_ms, slice_of(f->line.data, f->line.len))->work);
}

struct audit_file_stats audit_file_stats(struct audit_file *f)
{
    struct audit_file_stats stats = {.failing = f && (f->write_failing || f->reopen_failing)};
    for (int i = 0; f && i < AUDIT_CLASSES; i++) {
        stats.written[i] = f->written[i];
        stats.dropped[i] = f->dropped[i];
        stats.queued_bytes += f->queued[i];
    }
    return stats;
}

void audit_file_iterate(struct audit_file *f)
{
    if (f)
        worker_flush(f->worker);
}

/* The flag also reaches a thread that waits for the reader of a pipe. */
void audit_file_reopen(struct audit_file *f)
{
    if (f && !atomic_exchange(&f->reopen, true))
        request(f, KIND_REOPEN);
}

void audit_file_stop(struct audit_file *f)
{
    if (!f || f->stopped)
        return;
    f->stopped = true;
    request(f, KIND_STOP);
    f->abandoned = !worker_finish(f->worker, STOP_US);
    pthread_mutex_lock(&f->mutex);
    const struct gap gap = f->gap;
    pthread_mutex_unlock(&f->mutex);
    if (f->abandoned || gap.from_ms != 0) {
        log_warn("audit incomplete", "dropped=%" PRIu64 " unwritten_bytes=%" PRIu64,
                 gap.lines[AUDIT_CHANGE] + gap.lines[AUDIT_REFUSAL],
                 audit_file_stats(f).queued_bytes);
    }
}

void audit_file_free(struct audit_file *f)
{
    audit_file_stop(f);
    if (!f || f->abandoned)
        return; /* the thread waits for the file, and ends with the process */
    worker_stop(f->worker);
    close(f->fd);
    pthread_mutex_destroy(&f->mutex);
    buf_release(&f->line);
    mem_free(f);
}
