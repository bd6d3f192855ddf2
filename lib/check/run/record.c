/* Records histories; see record.h. */
#include "lib/check/run/record.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"

enum { LINE_BYTES_MAX = 64 << 20, STALLED_MS = 1000 };

static const char *const names[] = {"get", "put", "delete", "cas", "append", "scan", "batch"};
static const char *const ends[] = {"ok", "fail", "info"};

bool record_op_writes(enum record_op op)
{
    return op != RECORD_GET && op != RECORD_SCAN;
}

enum record_end record_end_of(bool write, int code, const struct client_reply *reply)
{
    if (code == 0)
        return RECORD_OK;
    if (!write)
        return code == ERR_NOT_FOUND && reply->node[0] ? RECORD_OK : RECORD_FAIL;
    return reply->outcome == OUTCOME_NOT_APPLIED ? RECORD_FAIL : RECORD_INFO;
}

/* ---- lines ---- */

static void put_slice(struct buf *line, const char *name, struct slice s)
{
    ASSERT(json_append(line, name, JSON_OR_NULL(s.data, json_bytes(s))) == 0);
}

static void put_start(struct buf *line, uint32_t process, const char *type,
                      const struct record_call *call)
{
    buf_init(line, LINE_BYTES_MAX);
    ASSERT(json_begin(JSON_TO(line), "process", process, "type", type, "op", names[call->op]) == 0);
    if (call->op != RECORD_BATCH)
        put_slice(line, call->op == RECORD_SCAN ? "prefix" : "key", call->key);
}

static void put_items(struct buf *line, const struct api_page *page)
{
    struct json_writer *w = JSON_INSIDE(line, "");
    json_fields(w, "items", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < page->count; i++) {
        const struct api_item *item = &page->items[i];
        json_write_object(w, "key", json_bytes(json_contents(&item->key)), "value",
                          json_bytes(json_contents(&item->value)), "version", item->version);
    }
    ASSERT(json_end(w) == 0);
}

static void put_place(struct buf *line, const struct record_result *result)
{
    ASSERT(json_append(line, "version", JSON_IF(result->has_version, result->version), "index",
                       JSON_IF(result->has_index, result->index)) == 0);
}

static void put_result(struct buf *line, const struct record_call *call,
                       const struct record_result *result)
{
    if (call->op == RECORD_GET)
        put_slice(line, "value", result->value);
    if (call->op == RECORD_SCAN)
        put_items(line, result->page);
    if (result->has_deleted)
        ASSERT(json_append(line, "deleted", result->deleted) == 0);
    put_place(line, result);
}

/* Called with the lock held, so that the order of the timestamps is the order of the lines. */
static uint64_t write_line(struct recorder *r, struct buf *line, const char *time_name)
{
    uint64_t now = recorder_now_us(r);
    struct json_writer *w = JSON_INSIDE(line, "{");
    json_fields(w, time_name, now * 1000);
    ASSERT(json_end_line(w) == 0);
    fwrite(line->data, 1, line->len, r->file);
    r->lines++;
    return now;
}

void recorder_invoke(struct recorder *r, uint32_t process, const struct record_call *call)
{
    struct buf line;
    put_start(&line, process, "invoke", call);
    if (call->op == RECORD_CAS)
        put_slice(&line, "expect", call->expect);
    if (call->op == RECORD_PUT || call->op == RECORD_CAS || call->op == RECORD_APPEND)
        put_slice(&line, "value", call->value);
    if (call->op == RECORD_BATCH)
        ASSERT(json_append(&line, "ops", json_raw(call->key)) == 0);
    if (r->sharded && (call->op == RECORD_BATCH || call->op == RECORD_SCAN))
        ASSERT(json_append(&line, "sharded", true) == 0);
    pthread_mutex_lock(&r->lock);
    write_line(r, &line, "time");
    pthread_mutex_unlock(&r->lock);
    buf_release(&line);
}

static enum stats_kind kind_of(enum record_end end, bool unmet)
{
    static const enum stats_kind kinds[] = {STATS_OK, STATS_FAILED, STATS_UNKNOWN};
    return end == RECORD_FAIL && unmet ? STATS_UNMET : kinds[end];
}

void recorder_return(struct recorder *r, uint32_t process, const struct record_call *call,
                     enum record_end end, const struct record_result *result)
{
    struct buf line;
    put_start(&line, process, ends[end], call);
    if (end == RECORD_OK)
        put_result(&line, call, result);
    else if (result->unmet)
        put_place(&line, result);
    pthread_mutex_lock(&r->lock);
    uint64_t now = write_line(r, &line, "time");
    stats_add(&r->stats, now, kind_of(end, result->unmet), record_op_writes(call->op));
    pthread_mutex_unlock(&r->lock);
    buf_release(&line);
}

/* ---- versioned records ---- */

void recorder_about(struct recorder *r, unsigned drift_percent)
{
    ASSERT(r->lines++ == 0);
    json_line(r->file, "record", "about", "complete", true, "drift_percent", drift_percent);
}

void recorder_versioned(struct recorder *r, const struct record_versioned *record)
{
    struct buf line;
    buf_init(&line, LINE_BYTES_MAX + LIMIT_CLIENT_REPLY_BYTES);
    struct json_writer *w = JSON_TO(&line);
    json_begin(w, "record", record->kind, record->watcher ? "watcher" : "outcome",
               record->watcher ? record->watcher : ends[record->end]);
    if (record->request) {
        json_fields(w, "request", JSON_OPEN_OBJECT);
        json_write(w, json_raw(slice_str(record->request)));
        json_end(w);
    }
    ASSERT(json_fields(w, "reply", json_raw(record->reply), "sent",
                       JSON_IF(record->sent_us, record->sent_us * 1000)) == 0);
    for (size_t i = 0; i < line.len; i++) /* in JSON, a line feed can only be white space */
        line.data[i] = line.data[i] == '\n' ? ' ' : line.data[i];
    pthread_mutex_lock(&r->lock);
    uint64_t now = write_line(r, &line, "received");
    if (!record->watcher)
        stats_add(&r->stats, now, kind_of(record->end, record->unmet), record->writes);
    pthread_mutex_unlock(&r->lock);
    buf_release(&line);
}

/* ---- life cycle ---- */

static ssize_t write_out(void *recorder, const char *data, size_t len)
{
    struct recorder *r = recorder;
    struct pollfd space = {.fd = r->fd, .events = POLLOUT};
    size_t done = 0;
    while (done < len && r->error == 0) {
        ssize_t n = write(r->fd, data + done, len - done);
        if (n >= 0)
            done += (size_t)n;
        else if (errno != EAGAIN && errno != EINTR)
            r->error = errno;
        else if (poll(&space, 1, STALLED_MS) == 0 && r->give_up && r->give_up(r->argument))
            r->error = ECANCELED;
    }
    return (ssize_t)done;
}

int recorder_open(struct recorder *r, const char *path, struct err *err)
{
    memset(r, 0, sizeof(*r));
    r->fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
    if (r->fd < 0)
        return err_errno(err, ERR_IO, errno, "%s", path);
    fcntl(r->fd, F_SETFL, O_NONBLOCK); /* set after open, which must wait for a pipe's reader */
    r->file = fopencookie(r, "w", (cookie_io_functions_t){.write = write_out});
    ASSERT(r->file);
    pthread_mutex_init(&r->lock, nullptr);
    stats_init(&r->stats);
    r->began_us = clock_now_us();
    return 0;
}

int recorder_close(struct recorder *r, struct err *err)
{
    if (!r->file)
        return 0;
    fclose(r->file);
    if (close(r->fd) != 0 && r->error == 0)
        r->error = errno;
    r->file = nullptr;
    pthread_mutex_destroy(&r->lock);
    return r->error ? err_errno(err, ERR_IO, r->error, "cannot write the client history") : 0;
}

void recorder_begin(struct recorder *r)
{
    ASSERT(r->lines == 0);
    r->began_us = clock_now_us();
}

uint32_t recorder_process(struct recorder *r)
{
    pthread_mutex_lock(&r->lock);
    uint32_t process = r->processes++;
    pthread_mutex_unlock(&r->lock);
    return process;
}

uint64_t recorder_now_us(const struct recorder *r)
{
    return clock_now_us() - r->began_us;
}
