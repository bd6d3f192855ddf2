/*
 * The watchers of one thread.
 *
 * Each value begins with a stamp: '@', the phase's mark, and the time at which its put began, in
 * hexadecimal. A watcher searches its stream for stamps instead of parsing it. That keeps a thousand
 * watchers cheap, and costs the same for JSON and for protobuf.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/bench/bench_internal.h"
#include "lib/client/etcd_rpc.h"
#include "lib/json/api.h"

enum {
    MARK_DIGITS = 8,
    TIME_DIGITS = BENCH_STAMP_BYTES - 1 - MARK_DIGITS,
    LOOK_US = 10000,
    REQUEST_BYTES = 4096
};

struct bench_watcher {
    struct worker *worker;
    bool begun;
    struct err *failure; /* takes the reason why the stream ends, until the watch has begun */
    int ended;           /* that reason's code; 0: the stream is open */
    uint64_t received;   /* puts that began in the measured period */
    char stamp[BENCH_STAMP_BYTES + 1]; /* the bytes since the last '@' */
    size_t stamp_len;
};

void watchers_stamp(struct bench_client *c)
{
    char stamp[2 * BENCH_STAMP_BYTES];
    snprintf(stamp, sizeof(stamp), "@%0*" PRIx32 "%0*" PRIx64, MARK_DIGITS, c->worker->phase->mark,
             TIME_DIGITS, c->begun_us);
    memcpy(c->value.data, stamp, BENCH_STAMP_BYTES);
}

static void take_stamp(struct bench_watcher *watcher)
{
    struct bench_stats_end end = {.op = BENCH_WATCH, .begun = true};
    char *time = watcher->stamp + 1 + MARK_DIGITS;
    uint64_t begun_us = strtoull(time, nullptr, 16);
    *time = '\0';
    watcher->stamp_len = 0;
    if (strtoul(watcher->stamp + 1, nullptr, 16) != watcher->worker->phase->mark)
        return;
    worker_count(watcher->worker, begun_us, &end);
    watcher->received += !end.early;
}

static void on_bytes(void *owner, struct slice bytes)
{
    struct bench_watcher *watcher = owner;
    watcher->begun = true;
    for (size_t i = 0; i < bytes.len; i++) {
        if (bytes.data[i] == '@')
            watcher->stamp_len = 0;
        else if (watcher->stamp_len == 0)
            continue;
        watcher->stamp[watcher->stamp_len++] = (char)bytes.data[i];
        if (watcher->stamp_len == BENCH_STAMP_BYTES)
            take_stamp(watcher);
    }
}

static void on_end(void *owner, const struct channel_reply *reply)
{
    struct bench_watcher *watcher = owner;
    struct api_error e = {.code = ERR_UNREACHABLE};
    watcher->ended = ERR_UNKNOWN;
    if (watcher->begun)
        return;
    if (reply->grpc_status > 0)
        etcd_rpc_error(reply->grpc_status, reply->grpc_message, &e);
    else if (api_error_decode(reply->body, &e, nullptr) != 0)
        snprintf(e.message, sizeof(e.message), "%s",
                 reply->sent ? "there was no valid response"
                             : "cannot connect; check the endpoints, and ulimit -n");
    /* A channel keeps no headers, but it sends no Origin, so only a right can be lacking. */
    err_caused(watcher->failure, e.code, e.code == ERR_FORBIDDEN ? CAUSE_LACKS_RIGHT : CAUSE_NONE,
               "a watch could not begin: %s", e.message);
}

int watchers_start(struct worker *w, unsigned count, struct err *err)
{
    const struct phase *p = w->phase;
    struct channel_request request = {.condition = nullptr};
    struct err failure = {};
    struct buf space;
    if (count == 0)
        return 0;
    buf_init(&space, REQUEST_BYTES);
    p->dialect->ask_watch(slice_str(p->options->keys.prefix), &space, &request);
    w->watchers = mem_calloc(count, sizeof(*w->watchers));
    for (; w->watcher_count < count && failure.code == 0; w->watcher_count++) {
        struct bench_watcher *watcher = &w->watchers[w->watcher_count];
        uint64_t until_us = clock_now_us() + (uint64_t)p->options->timeout_ms * 1000;
        /* The first client has the first endpoint, so the first watcher gets another one. */
        uint32_t number = 1 + w->number + w->watcher_count * p->options->threads;
        *watcher = (struct bench_watcher){.worker = w, .failure = &failure};
        request.node = p->targets->list[targets_first(p->targets, number)].url;
        channel_send(channel_stream_new(w->channel, watcher, on_bytes, on_end), &request);
        while (!watcher->begun && !watcher->ended && clock_now_us() < until_us)
            channel_iterate(w->channel, clock_now_us() + LOOK_US);
        if (!watcher->begun && !watcher->ended)
            err_set(&failure, ERR_UNREACHABLE, "%s: a watch did not begin in time", request.node);
        watcher->failure = nullptr;
    }
    buf_release(&space);
    return failure.code ? err_copy(err, failure.code, &failure) : 0;
}

static bool events_are_due(const struct worker *w)
{
    uint64_t written = atomic_load(&w->phase->written);
    for (unsigned i = 0; i < w->watcher_count; i++)
        if (!w->watchers[i].ended && w->watchers[i].received < written)
            return true;
    return false;
}

void watchers_finish(struct worker *w)
{
    struct phase *p = w->phase;
    if (w->watcher_count == 0)
        return;
    while (atomic_load(&p->threads_writing) > 0 && !atomic_load(&p->stop))
        channel_iterate(w->channel, clock_now_us() + LOOK_US);
    uint64_t until_us = clock_now_us() + (uint64_t)p->options->timeout_ms * 1000;
    while (!atomic_load(&p->stop) && events_are_due(w) && clock_now_us() < until_us)
        channel_iterate(w->channel, clock_now_us() + LOOK_US);
    for (unsigned i = 0; i < w->watcher_count && !atomic_load(&p->stop); i++) {
        const struct bench_watcher *watcher = &w->watchers[i];
        struct bench_stats_end end = {.op = BENCH_WATCH,
                                      .begun = true,
                                      .code = watcher->ended ? watcher->ended : ERR_TIMEOUT};
        for (uint64_t n = watcher->received; n < atomic_load(&p->written); n++)
            worker_count(w, p->from_us, &end);
    }
}
