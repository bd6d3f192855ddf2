/* Watches, which hand out the events of lib/client/watch.h one at a time. */
#include "lib/client/watch.h"

#include <stdlib.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/public/public_internal.h"

enum { RETRY_US = 50 * 1000 };

struct raftkv_event {
    int type;
    const struct reply_event *source; /* NULL for RAFTKV_EVENT_STATE_END */
};

struct raftkv_watch {
    raftkv *kv; /* its own */
    struct buf key, start, end;
    struct client_watch_options wanted;
    struct client_origin origin; /* of `wanted.from` */
    struct client_watch *source; /* NULL if a call was abandoned */
    struct reply_events events;
    size_t at;          /* the next of those events */
    bool state_ends;    /* RAFTKV_EVENT_STATE_END follows them */
    uint64_t resume;    /* the position before them */
    raftkv_event event; /* the one that was returned last */
};

static bool has_event(const raftkv_watch *w)
{
    return w->at < w->events.count || w->state_ends;
}

uint64_t raftkv_watch_position(const raftkv_watch *watch)
{
    if (!watch)
        return 0;
    return has_event(watch) ? watch->resume : watch->events.next;
}

const char *raftkv_watch_origin(const raftkv_watch *watch)
{
    return watch ? watch->origin.ids : "";
}

static int fetch(raftkv_watch *w, uint64_t until_us)
{
    raftkv *kv = w->kv;
    struct reply_events events;
    int code = handle_connect(kv);
    if (code != 0)
        return code;
    if (!w->source) {
        w->source = client_watch_new(kv->client, &w->wanted);
        client_watch_set_origin(w->source, &w->origin);
    }
    code = client_watch_next_until(w->source, until_us, &kv->reply, &events, &kv->err);
    if (code != 0)
        return code == ERR_AGAIN ? RAFTKV_TIMED_OUT : code;
    w->resume = events.count > 0 && !events.initial ? events.events[0].item.version : 0;
    reply_events_release(&w->events);
    w->events = events;
    w->at = 0;
    w->state_ends = events.initial && events.next > 0;
    w->wanted.from = events.next;
    w->origin = *client_watch_origin(w->source);
    return 0;
}

static int forget_source(raftkv_watch *w)
{
    if (!handle_is_stranded(w->kv))
        client_watch_free(w->source);
    w->source = nullptr;
    return 0;
}

/* A new source continues from `wanted.from`. */
static int recover(raftkv_watch *w)
{
    forget_source(w);
    return handle_recover(w->kv);
}

/* ---- opening ---- */

static struct slice keep(struct buf *copy, struct slice bytes)
{
    buf_init(copy, bytes.len);
    buf_append(copy, bytes.data, bytes.len);
    return slice_of(bytes.data ? copy->data : nullptr, copy->len);
}

static int begin(raftkv_watch *w, struct slice key, const raftkv_options *o)
{
    bool prefix = options_have(o, RAFTKV_OPT_PREFIX);
    uint32_t allowed = OPTION(FROM) | OPTION(ORIGIN) | OPTION(KEYS_ONLY) | OPTION(PREVIOUS) |
                       OPTION(PREFIX) | (prefix ? OPTION(START) | OPTION(END) : 0);
    struct err *err = &w->kv->err;
    int code = prefix ? check_bytes("prefix", key.data, key.len, LIMIT_KEY_BYTES, err)
                      : check_key(key.data, key.len, err);
    code = code ? code : options_check(o, allowed, err);
    if (code != 0)
        return code;
    if (!client_origin_parse(options_bytes(o, RAFTKV_OPT_ORIGIN), &w->origin))
        return err_set(err, RAFTKV_INVALID,
                       "RAFTKV_OPT_ORIGIN is not a text from raftkv_watch_origin");
    w->wanted = (struct client_watch_options){
        .range = {.start = keep(&w->start, options_bytes(o, RAFTKV_OPT_START)),
                  .end = keep(&w->end, options_bytes(o, RAFTKV_OPT_END))},
        .from = options_have(o, RAFTKV_OPT_FROM) ? options_number(o, RAFTKV_OPT_FROM) : CLIENT_NOW,
        .no_values = options_have(o, RAFTKV_OPT_KEYS_ONLY),
        .before = options_have(o, RAFTKV_OPT_PREVIOUS)};
    *(prefix ? &w->wanted.range.prefix : &w->wanted.key) =
        keep(&w->key, given_bytes(key.data, key.len));
    return fetch(w, UINT64_MAX); /* a stream's first line fixes its position */
}

static int begin_guarded(raftkv_watch *w, struct slice key, const raftkv_options *o)
{
    RETURN_GUARDED(true, &w->kv->err, handle_end(w->kv, begin(w, key, o)), recover(w));
}

int raftkv_watch_open(raftkv *kv, const void *key, size_t key_len, const raftkv_options *options,
                      raftkv_watch **watch)
{
    OUTPUT(watch, nullptr);
    if (!kv)
        return RAFTKV_INVALID;
    if (!watch)
        return check_given("watch", watch, &kv->err);
    raftkv_watch *w = calloc(1, sizeof(*w));
    if (!w || !(w->kv = raftkv_copy(kv))) {
        free(w);
        return err_set(&kv->err, RAFTKV_NO_RESOURCES, "out of memory");
    }
    w->kv->interrupt = &kv->interrupted;
    int status = begin_guarded(w, slice_of(key, key_len), options);
    w->kv->interrupt = &w->kv->interrupted;
    kv->err = w->kv->err;
    if (status == RAFTKV_OK)
        *watch = w;
    else
        raftkv_watch_free(w);
    return status;
}

static int close_stream(raftkv_watch *w)
{
    RETURN_GUARDED(true, &w->kv->err, forget_source(w), 0);
}

void raftkv_watch_free(raftkv_watch *watch)
{
    if (!watch)
        return;
    close_stream(watch);
    raftkv_free(watch->kv);
    reply_events_release(&watch->events);
    buf_release(&watch->key);
    buf_release(&watch->start);
    buf_release(&watch->end);
    free(watch);
}

/* ---- events ---- */

/* The caller learns at once of a standby or a failed handshake, because those need other settings. */
static bool is_outage(const raftkv *kv, int code)
{
    return code < 0 && client_is_outage(code, &kv->reply) && code != ERR_STANDBY &&
           !kv->reply.shut_out;
}

static int await_event(raftkv_watch *w, uint64_t wait_ms)
{
    uint64_t now_us = clock_now_us();
    uint64_t until_us =
        wait_ms < (UINT64_MAX - now_us) / 1000 ? now_us + wait_ms * 1000 : UINT64_MAX;
    int code = 0;
    /* Reading the state again would not report the keys that have been deleted meanwhile. */
    if (!w->source && w->wanted.from == 0)
        return err_set(&w->kv->err, RAFTKV_NO_RESOURCES,
                       "the watch failed while it read the present state; open a new one");
    while (code == 0 && !has_event(w)) {
        code = fetch(w, until_us);
        if (is_outage(w->kv, code) && !*w->kv->interrupt && clock_now_us() < until_us) {
            usleep(RETRY_US);
            code = 0;
        }
    }
    return code;
}

static int await_guarded(raftkv_watch *w, uint64_t wait_ms)
{
    RETURN_GUARDED(true, &w->kv->err, handle_end(w->kv, await_event(w, wait_ms)), recover(w));
}

static raftkv_event take_event(raftkv_watch *w)
{
    if (w->at == w->events.count) {
        w->state_ends = false;
        return (raftkv_event){RAFTKV_EVENT_STATE_END, nullptr};
    }
    const struct reply_event *e = &w->events.events[w->at++];
    int type = w->events.initial ? RAFTKV_EVENT_STATE
               : !e->deleted     ? RAFTKV_EVENT_PUT
               : e->expired      ? RAFTKV_EVENT_EXPIRE
                                 : RAFTKV_EVENT_DELETE;
    return (raftkv_event){type, e};
}

int raftkv_watch_next(raftkv_watch *watch, uint64_t wait_ms, const raftkv_event **event)
{
    OUTPUT(event, nullptr);
    if (!watch)
        return RAFTKV_INVALID;
    handle_begin(watch->kv);
    int status = check_given("event", event, &watch->kv->err);
    if (status == RAFTKV_OK && !has_event(watch))
        status = await_guarded(watch, wait_ms);
    if (status != RAFTKV_OK)
        return status;
    watch->event = take_event(watch);
    OUTPUT(event, &watch->event);
    return RAFTKV_OK;
}

void raftkv_watch_interrupt(raftkv_watch *watch)
{
    if (watch)
        raftkv_interrupt(watch->kv);
}

const char *raftkv_watch_message(const raftkv_watch *watch)
{
    return raftkv_message(watch ? watch->kv : nullptr);
}

int raftkv_event_type(const raftkv_event *event)
{
    return event ? event->type : 0;
}

const raftkv_item *raftkv_event_item(const raftkv_event *event)
{
    return event && event->source ? item_of(&event->source->item) : nullptr;
}

const raftkv_item *raftkv_event_previous(const raftkv_event *event)
{
    return event && event->source && event->source->has_before ? item_of(&event->source->before)
                                                               : nullptr;
}
