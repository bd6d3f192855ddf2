/*
 * The watchers of a run; see versioned.h. They alternate between streams and long polls, change
 * nodes often, and always resume at their position. All but the first one sometimes start a new watch,
 * with other keys and from the present, the past or the initial state.
 *
 * etcd's API has no long polls, and does not promise that a watch from the present begins after all
 * acknowledged writes, so neither is used there.
 */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_text.h"
#include "lib/check/run/versioned.h"
#include "lib/client/watch.h"
#include "lib/json/api_write.h"

enum {
    STREAM_MAX_MS = 3000,
    POLL_MS = 200, /* well below the client's timeout */
    PAUSE_MS = 50,
    PAST_VERSIONS = 500,
    TEXT_BYTES = 256,
    LINE_BYTES_MAX = 64 << 20,
};

struct watcher {
    struct worker *w;
    uint32_t which, lives; /* together they are its name in the history */
    char selected[WORKLOAD_KEY_BYTES];
    bool one_key, no_values, before;
    uint64_t next;     /* the position, or 0 or CLIENT_NOW until a reply has given one */
    uint64_t until_us; /* when the open stream is abandoned */
    uint64_t goal;     /* after the load, the version that the watcher must pass; otherwise 0 */
};

/* ---- records ---- */

static void record(const struct watcher *t, const char *request, struct slice reply,
                   uint64_t sent_us)
{
    char name[TEXT_BYTES];
    snprintf(name, sizeof(name), "%" PRIu32 ".%" PRIu32, t->which, t->lives);
    recorder_versioned(t->w->load->recorder,
                       &(struct record_versioned){.kind = request ? "watch" : "events",
                                                  .watcher = name,
                                                  .request = request,
                                                  .reply = reply,
                                                  .sent_us = sent_us});
}

static void from_text(const struct watcher *t, char out[24])
{
    if (t->next == CLIENT_NOW)
        snprintf(out, 24, "now");
    else
        snprintf(out, 24, "%" PRIu64, t->next);
}

static void record_watch(const struct watcher *t, uint64_t sent_us)
{
    char from[24];
    struct buf request;
    from_text(t, from);
    buf_init(&request, TEXT_BYTES);
    ASSERT(json_append(&request, t->one_key ? "key" : "prefix", t->selected, "from", from) == 0);
    record(t, (const char *)request.data, slice_of(nullptr, 0), sent_us);
    buf_release(&request);
}

static void put_event(struct json_writer *w, const struct reply_event *e)
{
    json_begin(w, "op", e->deleted ? "delete" : "put", "expired", JSON_IF_TRUE(e->expired));
    reply_item_fields(w, &e->item);
    if (e->has_before) {
        json_fields(w, "before", JSON_OPEN_OBJECT);
        reply_item_fields(w, &e->before);
        json_end(w);
    }
    json_end(w);
}

static void record_line(const struct watcher *t, const struct reply_events *line)
{
    struct buf text;
    buf_init(&text, LINE_BYTES_MAX);
    struct json_writer *w = JSON_TO(&text);
    json_begin(w, "initial", JSON_IF_TRUE(line->initial), "events", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < line->count; i++)
        put_event(w, &line->events[i]);
    json_end(w);
    json_fields(w, "next", line->next, "index", line->index);
    ASSERT(json_end(w) == 0);
    record(t, nullptr, slice_of(text.data, text.len), 0);
    buf_release(&text);
}

/* ---- streams and long polls ---- */

static bool stream_ends(void *watcher)
{
    const struct watcher *t = watcher;
    const struct load *l = t->w->load;
    bool done = t->goal ? t->next > t->goal : atomic_load(&l->stop);
    return done || clock_now_us() >= t->until_us || fleet_interrupted(l->fleet);
}

/* Returns 0 if the stream delivered anything and was then abandoned. */
static int stream(struct watcher *t)
{
    struct worker *w = t->w;
    struct client_watch_options options = {
        .from = t->next, .no_values = t->no_values, .before = t->before};
    struct reply_events line;
    bool any = false;
    int code;
    *(t->one_key ? &options.key : &options.range.prefix) = slice_str(t->selected);
    t->until_us = clock_now_us() + (POLL_MS + prng_below(&w->prng, STREAM_MAX_MS)) * 1000;
    client_set_stop(w->client, stream_ends, t);
    struct client_watch *watch = client_watch_new(w->client, &options);
    uint64_t sent_us = recorder_now_us(w->load->recorder);
    while ((code = client_watch_next(watch, &w->reply, &line, nullptr)) == 0) {
        if (!any)
            record_watch(t, sent_us);
        any = true;
        if (load_speaks_etcd(w->load))
            etcd_load_mark_expired(w->load, &line);
        record_line(t, &line);
        t->next = line.next;
        reply_events_release(&line);
    }
    client_watch_free(watch);
    client_set_stop(w->client, fleet_interrupted, w->load->fleet);
    return any && code != ERR_COMPACTED ? 0 : code;
}

static bool read_next(void *next, struct json_text *t, struct slice name)
{
    return slice_compare(name, slice_str("next")) == 0 ? json_text_u64(t, INT64_MAX, next)
                                                       : json_text_skip(t);
}

static int long_poll(struct watcher *t, uint32_t wait_ms)
{
    struct worker *w = t->w;
    char path[TEXT_BYTES], from[24];
    struct json_text text;
    from_text(t, from);
    snprintf(path, sizeof(path), "/watch?%s=%s&from=%s&wait=%" PRIu32 "ms%s%s",
             t->one_key ? "key" : "prefix", t->selected, from, wait_ms,
             t->no_values ? "&values=0" : "", t->before ? "&before=1" : "");
    uint64_t sent_us = recorder_now_us(w->load->recorder), next = 0;
    int code = client_read(w->client, path, &w->reply, nullptr);
    if (code != 0)
        return code;
    struct slice body = slice_of(w->reply.body.data, w->reply.body.len);
    json_text_init(&text, body, &w->value);
    if (!json_text_object(&text, read_next, &next) || next == 0) {
        load_told_wrongly(w->load, "the reply to a long poll has no valid \"next\"");
        return ERR_INTERNAL;
    }
    record_watch(t, sent_us);
    record(t, nullptr, body, 0);
    t->next = next;
    return 0;
}

/* ---- watchers ---- */

static void begin_anew(struct watcher *t)
{
    struct prng *p = &t->w->prng;
    const struct load *l = t->w->load;
    uint64_t what = prng_below(p, 4), from = prng_below(p, 3), back = prng_below(p, PAST_VERSIONS);
    t->lives++;
    t->one_key = what == 0;
    if (t->one_key)
        snprintf(t->selected, sizeof(t->selected), "%sk%" PRIu32, l->prefix,
                 (uint32_t)prng_below(p, l->keys));
    else
        snprintf(t->selected, sizeof(t->selected), "%s%s", l->prefix, what == 1 ? "k" : "");
    t->no_values = prng_chance(p, 1, 4);
    t->before = prng_chance(p, 1, 2);
    if (from == 0 && t->next != CLIENT_NOW && t->next > back)
        t->next -= back;
    else
        t->next = from == 1 || load_speaks_etcd(l) ? 0 : CLIENT_NOW;
}

/* A watcher that has lost its position continues under a new name, as far back as it can. */
static void after_call(struct watcher *t, int code)
{
    if (code == ERR_COMPACTED) {
        t->lives++;
        t->next = t->w->reply.oldest;
    }
    worker_go_on(t->w, code == 0 ? RECORD_OK : RECORD_FAIL, false);
}

static struct watcher first_watcher(struct worker *w)
{
    struct watcher t = {.w = w, .lives = w->load->audits, .before = true, .next = w->load->audited};
    snprintf(t.selected, sizeof(t.selected), "%s", w->load->prefix);
    return t;
}

static void keep_position(const struct watcher *t)
{
    t->w->load->audits = t->lives;
    t->w->load->audited = t->next;
}

void watcher_run(struct worker *w, uint32_t which)
{
    struct watcher t = which == 0 ? first_watcher(w) : (struct watcher){.w = w, .which = which};
    while (!atomic_load(&w->load->stop)) {
        if (which > 0 && (t.lives == 0 || prng_chance(&w->prng, 1, 3)))
            begin_anew(&t);
        bool streams = load_speaks_etcd(w->load) || prng_chance(&w->prng, 1, 2);
        after_call(&t, streams ? stream(&t) : long_poll(&t, POLL_MS));
        client_rotate_endpoint(w->client);
        worker_rest((uint32_t)prng_below(&w->prng, PAUSE_MS));
    }
    if (which == 0)
        keep_position(&t);
}

bool watcher_catch_up(struct worker *w, uint64_t version)
{
    struct watcher t = first_watcher(w);
    bool advances = true;
    t.goal = version;
    while (advances && t.next <= version) {
        uint64_t from = t.next;
        after_call(&t, load_speaks_etcd(w->load) ? stream(&t) : long_poll(&t, 0));
        advances = t.next > from;
    }
    keep_position(&t);
    return advances;
}
