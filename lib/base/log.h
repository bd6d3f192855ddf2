/*
 * Structured logging to standard error. Each event is one line, in text (`time level event
 * key=value …`) or JSON.
 *
 * The calling thread formats a line and adds it to a bounded queue, and a logging thread writes
 * it. A blocked pipe on stderr therefore never blocks consensus (etcd #22214). Lines that do not
 * fit into the queue are dropped and counted, and the count is logged when there is space again.
 * Before log_start and after log_stop, lines are written directly. All functions are
 * thread-safe.
 */
#ifndef RAFTKV_BASE_LOG_H
#define RAFTKV_BASE_LOG_H

#include <stdarg.h>
#include <stdint.h>

enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR };
enum log_format { LOG_TEXT, LOG_JSON };

enum { LOG_COPIES_MAX = 7 };

struct log_options {
    enum log_level level;
    enum log_format format;
    int fd;           /* normally STDERR_FILENO */
    const char *node; /* added to every line as node=…; copied */
    int copies
        [LOG_COPIES_MAX]; /* further outputs, which miss the lines that they do not take at once */
    unsigned copy_count;
};

enum { LOG_STOP_MS = 1000 };

void log_start(const struct log_options *options);
void log_stop(void); /* writes the queued lines, for up to LOG_STOP_MS, and ends the thread */
void log_stop_within(unsigned ms); /* the same for `ms`; returns within twice that time */
bool log_enabled(enum log_level level);
uint64_t log_dropped(void);

/* `fields` is a printf format that yields `key=value key2=value2 …`, or "" for no fields. A
 * value that contains spaces or quotes must be in double quotes; use log_quote for it. */
[[gnu::format(printf, 3, 4)]] void log_write(enum log_level level, const char *event,
                                             const char *fields, ...);
/* Writes `text` into `out`, quoted and escaped, and returns `out`. The result is always
 * NUL-terminated, and is truncated with an ellipsis if it does not fit. */
const char *log_quote(const char *text, char *out, uint32_t out_bytes);

/* These do not evaluate their arguments if the level is not logged. */
#define log_debug(...) (log_enabled(LOG_DEBUG) ? log_write(LOG_DEBUG, __VA_ARGS__) : (void)0)
#define log_info(...)  (log_enabled(LOG_INFO) ? log_write(LOG_INFO, __VA_ARGS__) : (void)0)
#define log_warn(...)  (log_enabled(LOG_WARN) ? log_write(LOG_WARN, __VA_ARGS__) : (void)0)
#define log_error(...) (log_enabled(LOG_ERROR) ? log_write(LOG_ERROR, __VA_ARGS__) : (void)0)

#endif
