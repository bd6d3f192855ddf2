/* The thread that handles queued events; see relay.h. */
#include "cmd/raftkv-ctl/watch/relay.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/watch/backlog.h"
#include "cmd/raftkv-ctl/watch/handler.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum { MARK_US = 1000000 };

/* A record has this head, the ranges, the events, and then the key and the value of each event. It never leaves the
 * process, so the structures are copied as they are. */
struct head {
    size_t ranges, events;
    bool initial;
    uint64_t scope, version;
};

void relay_put(struct relay *r, const struct reply_events *events, const struct cursor *cursor,
               uint64_t scope)
{
    const struct head head = {cursor->count, events->count, events->initial, scope, events->index};
    struct buf record;
    buf_init(&record, (size_t)16 * LIMIT_CLIENT_REPLY_BYTES);
    ASSERT(buf_append(&record, &head, sizeof(head)) == 0 &&
           buf_append(&record, cursor->ranges, head.ranges * sizeof(*cursor->ranges)) == 0 &&
           buf_append(&record, events->events, head.events * sizeof(*events->events)) == 0);
    for (size_t i = 0; i < events->count; i++) {
        const struct reply_item *item = &events->events[i].item;
        ASSERT(buf_append(&record, item->key.data, item->key.len) == 0 &&
               buf_append(&record, item->value.data, item->value.len) == 0);
    }
    backlog_put_take(r->backlog, &record, !events->initial);
}

static void *advance(uint8_t **at, size_t bytes)
{
    *at += bytes;
    return *at - bytes;
}

/* The results borrow from the record. */
static uint64_t unpack(const struct buf *record, struct reply_events *events, struct cursor *cursor)
{
    uint8_t *at = record->data;
    const struct head *head = advance(&at, sizeof(*head));
    *cursor = (struct cursor){advance(&at, head->ranges * sizeof(*cursor->ranges)), head->ranges};
    *events = (struct reply_events){.events = advance(&at, head->events * sizeof(*events->events)),
                                    .count = head->events,
                                    .initial = head->initial,
                                    .index = head->version};
    for (size_t i = 0; i < events->count; i++) {
        struct reply_item *item = &events->events[i].item;
        item->key.data = advance(&at, item->key.len);
        item->value.data = advance(&at, item->value.len);
    }
    ASSERT(at == record->data + record->len);
    return head->scope;
}

/* A mark counts only beside a cursor file that holds 0. */
static int save_mark(struct relay *r, struct err *err)
{
    struct cursor_range all = {.position = 0};
    const struct cursor start = {&all, 1};
    const int code = state_mark_write(r->file, &r->mark, err);
    r->mark_due_us = clock_now_us() + MARK_US;
    return code ? code : cursor_write(r->file, &start, err);
}

static int handle_state(struct relay *r, const struct reply_events *page, uint64_t scope,
                        struct err *err)
{
    int code = 0;
    for (size_t i = 0; code == 0 && r->status == EXIT_DONE && i < page->count; i++) {
        const struct reply_item *item = &page->events[i].item;
        const struct reply_events one = {.events = &page->events[i], .count = 1, .initial = true};
        if (state_mark_covers(&r->mark, scope, item))
            continue;
        if ((r->status = handler_run(r->c, r->command, &one)) == EXIT_DONE)
            state_mark_advance(&r->mark, scope, page->index,
                               slice_of(item->key.data, item->key.len));
        if (r->mark.scope != 0 && (r->status != EXIT_DONE || clock_now_us() >= r->mark_due_us))
            code = save_mark(r, err);
    }
    return code;
}

static int save_cursor(struct relay *r, const struct cursor *cursor, struct err *err)
{
    /* Printed events must survive any power loss that their position survives. A terminal cannot be synced. */
    if (!r->command && fdatasync(STDOUT_FILENO) != 0 && errno != EINVAL && errno != EROFS)
        return err_errno(err, ERR_IO, errno, "cannot write the events");
    const int code = cursor_write(r->file, cursor, err);
    if (code != 0 || r->mark.scope == 0 || cursor->ranges[0].position == 0)
        return code;
    r->mark.scope = 0;
    return state_mark_write(r->file, &r->mark, err);
}

/* The position is saved only after all events before it, so a version that was handled in part is reported again as
 * a whole. Returns false if the relay ends. */
static bool handle_next(struct relay *r)
{
    struct buf record;
    struct err err;
    int code = backlog_get(r->backlog, &record, &err);
    const bool got = code == 0 && record.len > 0;
    if (got) {
        struct reply_events events;
        struct cursor cursor;
        const uint64_t scope = unpack(&record, &events, &cursor);
        if (scope != 0)
            code = handle_state(r, &events, scope, &err);
        else
            r->status = handler_run(r->c, r->command, &events);
        if (code == 0 && r->status == EXIT_DONE && cursor.count > 0)
            code = save_cursor(r, &cursor, &err);
    }
    if (code != 0)
        r->status = command_failed(r->c->command, &err);
    buf_release(&record);
    return got && r->status == EXIT_DONE;
}

static void *handle_all(void *relay)
{
    struct relay *r = relay;
    while (handle_next(r))
        continue;
    *r->ended = true;
    backlog_close(r->backlog);
    return nullptr;
}

int relay_start(struct relay *r)
{
    struct err err;
    if (r->resumes_state)
        state_mark_read(r->file, &r->mark);
    else if (state_mark_write(r->file, &r->mark, &err) != 0)
        return command_failed(r->c->command, &err);
    r->mark_due_us = clock_now_us() + MARK_US;
    r->backlog = backlog_new(ctl_temp_dir());
    int error = pthread_create(&r->thread, nullptr, handle_all, r);
    if (error == 0)
        return EXIT_DONE;
    backlog_free(r->backlog);
    ctl_note("watch: cannot start a thread: %s", strerror(error));
    return EXIT_INTERNAL;
}

int relay_finish(struct relay *r)
{
    backlog_close(r->backlog);
    pthread_join(r->thread, nullptr);
    backlog_free(r->backlog);
    return r->status;
}
