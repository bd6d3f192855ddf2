/*
 * The log. Lines are formatted on the caller's thread and written on the logging thread.
 *
 * There are two buffers of fixed size. Callers append to one of them under the mutex. The
 * logging thread swaps the buffers, and writes the full one while the other fills. It writes
 * only after poll() has reported that the write will not block.
 */
#include "lib/base/log.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/base/limits.h"

enum {
    POLL_MS = 50,
    DIRECT_MS = 100, /* how long a caller waits for stderr while there is no logging thread */
    NODE_BYTES = 80,
};

/* poll() guarantees space for only PIPE_BUF bytes in a pipe. */
static_assert(LIMIT_LOG_LINE_BYTES <= PIPE_BUF, "a line goes out in one write");

struct lines {
    char bytes[LIMIT_LOG_QUEUE_BYTES];
    size_t len;
    uint64_t count;
};

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t some;
    pthread_t thread;
    bool running; /* the logging thread accepts lines */
    bool stopping;
    bool stuck; /* a logging thread failed to end, so no other is started */
    uint64_t stop_at_us;
    int fd;
    int copies[LOG_COPIES_MAX];
    unsigned copy_count;
    char node[NODE_BYTES];
    struct lines buffers[2];
    struct lines *filling; /* the other buffer belongs to the logging thread */
    uint64_t unreported;   /* lines dropped since the last log_dropped line */
} queue = {
    .mutex = PTHREAD_MUTEX_INITIALIZER,
    .some = PTHREAD_COND_INITIALIZER,
    .fd = STDERR_FILENO,
    .filling = &queue.buffers[0],
};

static _Atomic int level_now = LOG_INFO;
static _Atomic int format_now = LOG_TEXT;
static _Atomic uint64_t dropped_lines;

static const char *const level_names[] = {"debug", "info", "warn", "error"};

/* ---- formatting ---- */

/* A line under construction. Text that does not fit is dropped, and `cut` is set. */
struct line {
    char text[LIMIT_LOG_LINE_BYTES];
    size_t len;
    size_t max; /* excludes the space that the line's ending needs */
    bool cut;
};

static void put(struct line *line, const char *bytes, size_t len)
{
    if (line->cut || len > line->max - line->len) {
        line->cut = true;
        return;
    }
    memcpy(line->text + line->len, bytes, len);
    line->len += len;
}

static void put_str(struct line *line, const char *s)
{
    put(line, s, strlen(s));
}

/* Writes the first character of `s` as it appears inside double quotes, in both text and JSON.
 * Returns the number of bytes consumed. A byte that is not valid UTF-8 is written as \\xNN. */
static size_t quoted_character(const char *s, char out[8])
{
    unsigned char c = (unsigned char)*s;
    size_t size = 1;
    if (c == '"' || c == '\\') {
        snprintf(out, 8, "\\%c", c);
    } else if (c == '\n') {
        snprintf(out, 8, "\\n");
    } else if (c == '\t') {
        snprintf(out, 8, "\\t");
    } else if (c < ' ' || c == 0x7f) {
        snprintf(out, 8, "\\u%04x", c);
    } else if (c < 0x80) {
        snprintf(out, 8, "%c", c);
    } else {
        size = c >= 0xf0 ? 4 : c >= 0xe0 ? 3 : 2;
        if (strnlen(s, size) == size && utf8_valid(s, size)) {
            snprintf(out, 8, "%.*s", (int)size, s);
        } else {
            size = 1;
            snprintf(out, 8, "\\\\x%02x", c);
        }
    }
    return size;
}

const char *log_quote(const char *text, char *out, uint32_t out_bytes)
{
    static const char end[] = "…\"";
    ASSERT(out_bytes > sizeof(end));
    size_t at = 0;
    out[at++] = '"';
    while (*text) {
        char piece[8];
        size_t taken = quoted_character(text, piece);
        size_t len = strlen(piece);
        /* Always leave space for the ellipsis and the closing quote. */
        if (at + len + sizeof(end) > out_bytes) {
            memcpy(out + at, end, sizeof(end));
            return out;
        }
        memcpy(out + at, piece, len);
        at += len;
        text += taken;
    }
    memcpy(out + at, "\"", 2);
    return out;
}

static void put_quoted(struct line *line, const char *s, size_t len)
{
    char piece[8];
    for (size_t i = 0; i < len;) {
        i += quoted_character(s + i, piece);
        put_str(line, piece);
    }
}

/* Returns whether the value needs no quotes in JSON: true, false, or an integer that JSON
 * readers represent exactly. All other values become strings. */
static bool plain_in_json(const char *s, size_t len)
{
    if ((len == 4 && memcmp(s, "true", 4) == 0) || (len == 5 && memcmp(s, "false", 5) == 0))
        return true;
    size_t digits = len > 0 && s[0] == '-' ? len - 1 : len;
    const char *first = s + (len - digits);
    if (digits == 0 || digits > 15 || (digits > 1 && first[0] == '0'))
        return false;
    for (size_t i = 0; i < digits; i++)
        if (first[i] < '0' || first[i] > '9')
            return false;
    return true;
}

/* Returns the length of the value at `s`, which ends at its closing quote, a space or the NUL. */
static size_t value_length(const char *s)
{
    if (*s != '"')
        return strcspn(s, " ");
    size_t len = 1;
    while (s[len] && s[len] != '"')
        len += s[len] == '\\' && s[len + 1] ? 2 : 1;
    return s[len] ? len + 1 : len;
}

/* Returns whether the quoted value is already a valid JSON string. The output of log_quote
 * always is, but a caller may have added the quotes itself. */
static bool quoted_in_json(const char *s, size_t len)
{
    if (len < 2 || s[0] != '"' || s[len - 1] != '"' || !utf8_valid(s, len))
        return false;
    for (size_t i = 1; i < len - 1; i++) {
        if ((unsigned char)s[i] < ' ')
            return false;
        if (s[i] != '\\')
            continue;
        i++;
        if (s[i] == 'u') {
            if (i + 4 >= len - 1 || strspn(s + i + 1, "0123456789abcdefABCDEF") < 4)
                return false;
        } else if (i >= len - 1 || !strchr("\"\\/bfnrt", s[i])) {
            return false;
        }
    }
    return true;
}

/* Converts `key=value key2="a b"` to JSON fields. A field that does not fit is omitted entirely. */
static void put_members(struct line *line, const char *fields)
{
    while (*(fields += strspn(fields, " "))) {
        size_t before = line->len;
        size_t name = strcspn(fields, "= ");
        const char *value = fields + name + (fields[name] == '=');
        size_t len = value_length(value);
        put_str(line, ",\"");
        put_quoted(line, fields, name);
        put_str(line, "\":");
        if (quoted_in_json(value, len) || plain_in_json(value, len)) {
            put(line, value, len);
        } else {
            put_str(line, "\"");
            put_quoted(line, value, len);
            put_str(line, "\"");
        }
        if (line->cut) {
            line->len = before;
            return;
        }
        fields = value + len;
    }
}

static void put_time(struct line *line)
{
    uint64_t now_ms = clock_wall_ms();
    time_t seconds = (time_t)(now_ms / 1000);
    struct tm utc;
    char text[48];
    gmtime_r(&seconds, &utc);
    size_t len = strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", &utc);
    snprintf(text + len, sizeof(text) - len, ".%03uZ", (unsigned)(now_ms % 1000));
    put_str(line, text);
}

/* Replaces control characters and invalid UTF-8, so that no field can break the line. */
static void put_printable(struct line *line, const char *s)
{
    for (size_t size; *s; s += size) {
        unsigned char c = (unsigned char)*s;
        size = c < 0xc0 ? 1 : c >= 0xf0 ? 4 : c >= 0xe0 ? 3 : 2;
        if (strnlen(s, size) != size || !utf8_valid(s, size) || c < ' ' || c == 0x7f) {
            size = 1;
            put(line, c < 0x80 ? " " : "?", 1);
        } else {
            put(line, s, size);
        }
    }
}

static void make_line(struct line *line, enum log_level level, const char *event,
                      const char *fields)
{
    static const char cut_text[] = " …\n", cut_json[] = ",\"cut\":true}\n";
    bool json = atomic_load_explicit(&format_now, memory_order_relaxed) == LOG_JSON;
    line->len = 0;
    line->cut = false;
    line->max = sizeof(line->text) - sizeof(cut_json);
    put_str(line, json ? "{\"time\":\"" : "");
    put_time(line);
    if (json) {
        put_str(line, "\",\"level\":\"");
        put_str(line, level_names[level]);
        put_str(line, "\",\"event\":\"");
        put_quoted(line, event, strlen(event));
        put_str(line, "\"");
        if (queue.node[0]) {
            put_str(line, ",\"node\":\"");
            put_quoted(line, queue.node, strlen(queue.node));
            put_str(line, "\"");
        }
        put_members(line, fields);
    } else {
        put_str(line, " ");
        put_str(line, level_names[level]);
        put_str(line, " ");
        put_printable(line, event);
        if (queue.node[0]) {
            put_str(line, " node=");
            put_printable(line, queue.node);
        }
        put_str(line, fields[0] ? " " : "");
        put_printable(line, fields);
    }
    const char *end = json ? (line->cut ? cut_json : "}\n") : (line->cut ? cut_text : "\n");
    line->max = sizeof(line->text);
    line->cut = false;
    put_str(line, end);
}

/* ---- writing ---- */

/* Returns the length of the leading complete lines that fit into one write. */
static size_t piece_length(const char *bytes, size_t len)
{
    if (len <= PIPE_BUF)
        return len;
    const char *end = memrchr(bytes, '\n', PIPE_BUF);
    ASSERT(end);
    return (size_t)(end - bytes) + 1;
}

static uint64_t count_lines(const char *bytes, size_t len)
{
    uint64_t lines = 0;
    const char *end = bytes + len;
    while (bytes < end && (bytes = memchr(bytes, '\n', (size_t)(end - bytes)))) {
        lines++;
        bytes++;
    }
    return lines;
}

/* Waits until the descriptor is writable. Returns false after `timeout_ms`. */
static bool writable(int fd, int timeout_ms)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};
    return poll(&p, 1, timeout_ms) == 1;
}

/* Writes the bytes, continuing after a partial write. Returns false if the rest had to be
 * dropped. */
static bool write_piece(int fd, const char *bytes, size_t len)
{
    while (len > 0) {
        ssize_t n = write(fd, bytes, len);
        if (n < 0 && errno != EINTR && errno != EAGAIN)
            return false;
        if (n < 0 && errno == EAGAIN && !writable(fd, POLL_MS))
            return false;
        if (n > 0) {
            bytes += n;
            len -= (size_t)n;
        }
    }
    return true;
}

static void write_copies(const char *bytes, size_t len)
{
    for (unsigned i = 0; i < queue.copy_count; i++)
        if (writable(queue.copies[i], 0))
            write_piece(queue.copies[i], bytes, len);
}

static bool given_up(void)
{
    pthread_mutex_lock(&queue.mutex);
    bool late = queue.stopping && clock_now_us() >= queue.stop_at_us;
    pthread_mutex_unlock(&queue.mutex);
    return late;
}

static void write_lines(struct lines *lines)
{
    size_t at = 0;
    while (at < lines->len) {
        if (!writable(queue.fd, POLL_MS)) {
            if (!given_up())
                continue;
            atomic_fetch_add(&dropped_lines, count_lines(lines->bytes + at, lines->len - at));
            break;
        }
        size_t piece = piece_length(lines->bytes + at, lines->len - at);
        if (!write_piece(queue.fd, lines->bytes + at, piece))
            atomic_fetch_add(&dropped_lines, count_lines(lines->bytes + at, piece));
        write_copies(lines->bytes + at, piece);
        at += piece;
    }
    lines->len = 0;
}

static bool enqueue_locked(const struct line *line)
{
    struct lines *lines = queue.filling;
    if (line->len > sizeof(lines->bytes) - lines->len)
        return false;
    memcpy(lines->bytes + lines->len, line->text, line->len);
    lines->len += line->len;
    return true;
}

/* Logs the number of dropped lines at the place of the gap, before the first line that fits
 * again. */
static void report_dropped_locked(void)
{
    if (queue.unreported == 0)
        return;
    struct line line;
    char fields[48];
    snprintf(fields, sizeof(fields), "lines=%llu", (unsigned long long)queue.unreported);
    make_line(&line, LOG_WARN, "log_dropped", fields);
    if (enqueue_locked(&line))
        queue.unreported = 0;
}

static void *writer(void *)
{
    pthread_mutex_lock(&queue.mutex);
    for (;;) {
        while (queue.filling->len == 0 && queue.unreported == 0 && !queue.stopping)
            pthread_cond_wait(&queue.some, &queue.mutex);
        report_dropped_locked();
        struct lines *full = queue.filling;
        if (full->len == 0)
            break;
        queue.filling = full == &queue.buffers[0] ? &queue.buffers[1] : &queue.buffers[0];
        pthread_mutex_unlock(&queue.mutex);
        write_lines(full);
        pthread_mutex_lock(&queue.mutex);
    }
    pthread_mutex_unlock(&queue.mutex);
    return nullptr;
}

/* ---- interface ---- */

void log_start(const struct log_options *options)
{
    ASSERT(!queue.running);
    atomic_store(&level_now, (int)options->level);
    atomic_store(&format_now, (int)options->format);
    queue.fd = options->fd;
    memcpy(queue.copies, options->copies, sizeof(queue.copies));
    queue.copy_count = options->copy_count;
    snprintf(queue.node, sizeof(queue.node), "%s", options->node ? options->node : "");
    if (queue.stuck)
        return;
    queue.stopping = false;
    /* Block all signals in the logging thread. Other threads handle them, and a broken pipe then
     * shows as an error from write(). */
    sigset_t all, old;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    int code = pthread_create(&queue.thread, nullptr, writer, nullptr);
    pthread_sigmask(SIG_SETMASK, &old, nullptr);
    ASSERT(code == 0);
    pthread_mutex_lock(&queue.mutex);
    queue.running = true;
    pthread_mutex_unlock(&queue.mutex);
}

void log_stop(void)
{
    log_stop_within(LOG_STOP_MS);
}

void log_stop_within(unsigned ms)
{
    pthread_mutex_lock(&queue.mutex);
    bool running = queue.running;
    queue.running = false;
    queue.stopping = true;
    queue.stop_at_us = clock_now_us() + ms * UINT64_C(1000);
    pthread_cond_signal(&queue.some);
    pthread_mutex_unlock(&queue.mutex);
    if (!running)
        return;
    /* A write can block although poll() reported space, as happens with terminals. The thread is
     * then abandoned, which is safe because it uses only static memory. */
    struct timespec limit;
    clock_gettime(CLOCK_REALTIME, &limit);
    int64_t ns = limit.tv_nsec + 2 * (int64_t)ms * 1000000;
    limit.tv_sec += ns / 1000000000;
    limit.tv_nsec = ns % 1000000000;
    if (pthread_timedjoin_np(queue.thread, nullptr, &limit) != 0) {
        queue.stuck = true;
        pthread_detach(queue.thread);
    }
}

bool log_enabled(enum log_level level)
{
    return (int)level >= atomic_load_explicit(&level_now, memory_order_relaxed);
}

uint64_t log_dropped(void)
{
    return atomic_load(&dropped_lines);
}

void log_write(enum log_level level, const char *event, const char *fields, ...)
{
    if (!log_enabled(level))
        return;
    char text[LIMIT_LOG_LINE_BYTES];
    va_list ap;
    va_start(ap, fields);
    vsnprintf(text, sizeof(text), fields, ap);
    va_end(ap);
    struct line line;
    make_line(&line, level, event, text);

    pthread_mutex_lock(&queue.mutex);
    if (queue.running) {
        report_dropped_locked();
        if (queue.unreported > 0 || !enqueue_locked(&line)) {
            queue.unreported++;
            atomic_fetch_add(&dropped_lines, 1);
        }
        pthread_cond_signal(&queue.some);
        pthread_mutex_unlock(&queue.mutex);
        return;
    }
    pthread_mutex_unlock(&queue.mutex);
    write_copies(line.text, line.len);
    if (!writable(queue.fd, DIRECT_MS) || !write_piece(queue.fd, line.text, line.len))
        atomic_fetch_add(&dropped_lines, 1);
}
