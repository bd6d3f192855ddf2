/*
 * Clients that follow a range of keys from node to node. A node can report only what it has applied, so each message
 * is compared with the truth as it arrives.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/client/watcher_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"

#define EVENT_STREAM "text/event-stream"

static struct watcher *watchers[WATCHERS_MAX];

/* ---- the truth ---- */

void watcher_forget(struct watcher *w)
{
    w->next = 0;
    w->sees = false;
}

static const struct change *state_at(const struct watcher *w, int key, uint64_t version)
{
    const struct change *c;
    if (!truth_at(w->call->node->cluster, key, version, &c))
        violated(PROMISE_WATCHES, KEY(key),
                 "%s: %s has reported the history of %s up to version %" PRIu64
                 ", which its cluster does not have",
                 w->client.name, w->call->node->host->name, key_name(key), version);
    return c;
}

void watcher_begin_at(struct watcher *w, uint64_t next)
{
    EACH_KEY(k, w->keys)
        w->view[k] = state_at(w, k, next - 1);
    w->next = next;
    w->sees = true;
}

static int in_order(const void *a, const void *b)
{
    const struct change *x = *(const struct change *const *)a,
                        *y = *(const struct change *const *)b;
    return x->version != y->version ? (x->version < y->version ? -1 : 1) : x->key - y->key;
}

size_t watcher_advance(struct watcher *w, uint64_t next, const struct change ***out)
{
    size_t count = 0;
    *out = nullptr;
    if (next < w->next)
        violated(PROMISE_WATCHES, w->keys,
                 "%s: the position has gone back from %" PRIu64 " to %" PRIu64, w->client.name,
                 w->next, next);
    EACH_KEY(k, next > w->next ? w->keys : 0) {
        const struct change *latest = state_at(w, k, next - 1), *c = latest;
        for (; c && c->version >= w->next; c = c->former) {
            *out = mem_realloc(*out, (count + 1) * sizeof(const struct change *));
            (*out)[count++] = c;
            rights_judge_event(w->call, c);
        }
        if (w->sees && c != w->view[k] && (present(c) || present(w->view[k])))
            violated(PROMISE_WATCHES, KEY(k),
                     "%s: the watch has resumed from %" PRIu64
                     " at %s, although the version %" PRIu64 " of %s that its client has was lost",
                     w->client.name, w->next, w->call->node->host->name,
                     w->view[k] ? w->view[k]->version : 0, key_name(k));
        w->view[k] = latest;
    }
    w->sees |= next > w->next;
    w->next = next;
    world.result->events += count;
    if (count > 0)
        qsort(*out, count, sizeof(const struct change *), in_order);
    return count;
}

void watcher_compare(const struct watcher *w, const json_t *events, json_t *expected)
{
    for (size_t i = 0; i < json_array_size(events) || i < json_array_size(expected); i++) {
        const json_t *got = json_array_get(events, i),
                     *due = without_defaults(json_array_get(expected, i));
        if (!json_equal(got, due))
            violated(PROMISE_WATCHES, w->keys,
                     "%s: %s has reported %s instead of %s, before position %" PRIu64,
                     w->client.name, w->call->node->host->name, json_shown(got), json_shown(due),
                     w->next);
    }
    json_decref(expected);
}

void watcher_compacted(struct watcher *w, uint64_t oldest)
{
    const struct commit *latest = cluster_latest(w->call->node->cluster);
    uint64_t most = latest->floor > latest->compacted ? latest->floor : latest->compacted;
    bool own_history = !truth_sharded() && latest->cluster->number == 0;
    /* A prefix begins before its first key, in a gap that moves with the key before that. */
    EACH_KEY(k, own_history ? 0 : (w->keys | w->keys >> 1) & latest->after->owned)
        most = truth_gained(latest, k) > most ? truth_gained(latest, k) : most;
    if (w->next > 0 &&
        (oldest <= w->next ||
         (oldest > most + 1 && (own_history || (latest->after->owned & w->keys) == w->keys))) &&
        world.losses == 0)
        violated(PROMISE_WATCHES, w->keys,
                 "%s: position %" PRIu64 " counts as compacted up to %" PRIu64
                 ", but the history of %s begins at %" PRIu64,
                 w->client.name, w->next, oldest, w->call->node->host->name, most);
    reach("watch: compacted");
    watcher_forget(w);
}

void watcher_begins_now(struct watcher *w, uint64_t next)
{
    if (next <= w->version_at_start)
        violated(PROMISE_WATCHES, w->keys,
                 "%s: a watch from now begins at %" PRIu64 ", but version %" PRIu64
                 " was applied before it was sent",
                 w->client.name, next, w->version_at_start);
    watcher_begin_at(w, next);
}

/* ---- RaftKV's own API ---- */

json_t *event_of_change(const struct change *c, bool values, bool http)
{
    json_t *event = item_of(c, values && c->value);
    set_string(event, "op", c->value ? "PUT" : "DELETE");
    set_flag(event, "expired", truth_expired(c));
    if (http)
        json_object_del(event, "timestamp");
    return event;
}

static json_t *event_of(const struct watcher *w, const struct change *c, bool initial)
{
    const json_t *request = w->call->request;
    bool values = !has(request, "keys_only");
    json_t *event = event_of_change(c, values, w->call->protocol == API_BY_HTTP);
    if (has(request, "before") && !initial && present(c->former))
        json_object_set_new(event, "before", item_of(c->former, values));
    return event;
}

static void take_state(struct watcher *w, const json_t *message, uint64_t next)
{
    json_t *expected = json_array();
    if (number_of(message, "index") + 1 != next)
        violated(PROMISE_WATCHES, w->keys, "%s: the initial state ends with %s", w->client.name,
                 json_shown(message));
    watcher_begins_now(w, next);
    EACH_KEY(k, w->keys)
        if (present(w->view[k]))
            json_array_append_new(expected, event_of(w, w->view[k], true));
    watcher_compare(w, w->events, expected);
    reach("watch: initial state");
}

static void take_message(struct watcher *w, json_t *message)
{
    uint64_t next = number_of(message, "next");
    const struct change **changes;
    if (tells_detail(w->keys))
        tell(w->client.name, "%s", json_shown(message));
    if (!w->accepted || has(message, "initial"))
        rights_judge_watch(w->call, has(message, "initial"));
    w->accepted = true;
    json_array_extend(w->events, json_object_get(message, "events"));
    if (next == 0 || has(message, "partial"))
        return;
    if (has(message, "initial")) {
        take_state(w, message, next);
    } else {
        json_t *expected = json_array();
        size_t count = json_array_size(w->events);
        if (w->next == 0)
            watcher_begins_now(w, count > 0 ? number_of(json_array_get(w->events, 0), "version")
                                            : next);
        count = watcher_advance(w, next, &changes);
        for (size_t i = 0; i < count; i++)
            json_array_append_new(expected, event_of(w, changes[i], false));
        watcher_compare(w, w->events, expected);
        if (has(message, "version") &&
            (count == 0 || changes[0]->version != number_of(message, "version") ||
             changes[0]->timestamp != number_of(message, "timestamp")))
            violated(PROMISE_WATCHES, w->keys, "%s: the line %s has the wrong version or time",
                     w->client.name, json_shown(message));
        mem_free(changes);
    }
    json_array_clear(w->events);
}

static void take_error(struct watcher *w, json_t *body)
{
    const char *message;
    json_t *e = native_error(&w->client.stream, body, &message);
    const char *error = string_of(e, "error");
    if (tells_detail(w->keys))
        tell(w->client.name, "%s: %s", json_shown(e), message);
    json_array_clear(w->events);
    w->accepted = true; /* a position in an error shows nothing */
    if (number_of(body, "next") > 0)
        take_message(w, json_pack("{s:O}", "next", json_object_get(body, "next")));
    rights_judge_denial(w->call, error);
    if (strcmp(error, "compacted") == 0) {
        watcher_compacted(w, number_of(e, "oldest"));
    } else if (strcmp(error, "cross_shard") == 0 && truth_sharded()) {
        watcher_narrow(w);
    } else if (!error_passes(error)) {
        violated(PROMISE_WATCHES, w->keys, "%s has ended with %s: %s", call_shown(w->call), error,
                 message);
    }
}

static void watch_for_http(json_t *fields)
{
    if (json_object_del(fields, "keys_only") == 0)
        set_number(fields, "values", 0);
    if (has(fields, "before"))
        set_number(fields, "before", 1);
}

static const struct kind native_watch = {
    "watch", 0, BY_NATIVE, NATIVE("Watch"), "GET /watch", .for_http = watch_for_http};

/* Jumps to a version of the node's cluster that has passed or is still to come. The latter might never come. */
static void draw_position(struct watcher *w, const struct call *call)
{
    struct prng *p = &w->client.prng;
    const struct commit *latest = cluster_latest(call->node->cluster);
    if (world.busy == 0 && !w->sees)
        watcher_forget(w);
    if (world.busy == 0 || !latest || (latest->after->owned & w->keys) != w->keys || !one_in(p, 6))
        return;
    uint64_t back = between(p, 0, ONE_OF(p, 10, 200));
    watcher_forget(w);
    w->next = one_in(p, 3)                        ? latest->version + between(p, 2, 20)
              : one_in(p, 4) && latest->floor > 0 ? latest->floor
              : back < latest->version            ? latest->version - back
                                                  : 1;
    reach(w->next > latest->version ? "watch: from the future" : "watch: from the past");
}

static void draw_native(struct watcher *w, struct call *call)
{
    struct prng *p = &w->client.prng;
    json_t *q = call->request = json_deep_copy(w->range);
    draw_position(w, call);
    if (w->next > 0 || !one_in(p, 3) || world.busy == 0)
        set_number(q, "from_version", w->next);
    if (one_in(p, 4))
        set_flag(q, "keys_only", true);
    if (one_in(p, 2))
        set_flag(q, "before", true);
    if (call->protocol == API_BY_HTTP && !one_in(p, 3))
        set_string(q, "stream", one_in(p, 3) ? EVENT_STREAM : "application/x-ndjson");
    if (strcmp(string_of(q, "stream"), EVENT_STREAM) == 0 && w->next > 0 && one_in(p, 2)) {
        set_number(q, "last_event", w->next);
        set_number(q, "from_version", 1);
    }
    if (one_in(p, 3) || (call->protocol == API_BY_HTTP && !has(q, "stream")))
        set_number(q, "wait_ms", ONE_OF(p, 0, 200, 2000));
    call->timeout_ms = call->protocol == API_BY_HTTP ? 2000 : 0;
    schema_reach(native_watch.method, q);
}

/* Returns the message in a line, or NULL. The id of a server-sent event follows its data, and must be the position. */
static json_t *message_in(const struct watcher *w, const struct buf *line)
{
    const char *rest = line->len > 0 ? (const char *)line->data : "";
    if (strcmp(string_of(w->call->request, "stream"), EVENT_STREAM) != 0)
        return native_from_http(rest, line->len);
    if (strncmp(rest, "data: ", strlen("data: ")) == 0)
        return native_from_http(rest + strlen("data: "), line->len - strlen("data: "));
    if (*rest && strcmp(rest, "event: cut") != 0 &&
        (w->next > 0 ? strcmp(rest, text("id: %" PRIu64, w->next))
                     : strncmp(rest, "id: ", strlen("id: "))) != 0)
        violated(PROMISE_WATCHES, w->keys, "%s: the line '%.100s' follows position %" PRIu64,
                 w->client.name, rest, w->next);
    reach("watch: server-sent events");
    return nullptr;
}

static void take_input(struct watcher *w)
{
    struct stream *s = &w->client.stream;
    bool lines = !s->grpc && s->status == 200 && has(w->call->request, "stream");
    for (struct buf part; s->grpc ? stream_message(s, &part) : lines && stream_line(s, &part);
         buf_release(&part)) {
        json_t *message = s->grpc
                              ? schema_decode(native_watch.method, slice_of(part.data, part.len))
                              : message_in(w, &part);
        if (has(message, "error"))
            take_error(w, message);
        else if (message) /* otherwise it is a cut line */
            take_message(w, message);
        json_decref(message);
    }
    if (!s->complete || lines)
        return;
    json_t *body = s->grpc ? nullptr : native_from_http((const char *)s->body.data, s->body.len);
    if (s->grpc ? strcmp(string_of(s->headers, "grpc-status"), "0") != 0 : s->status != 200)
        take_error(w, body);
    else if (!s->grpc)
        take_message(w, body);
    json_decref(body);
}

static void watch_natively(struct watcher *w, uint64_t until)
{
    w->call = call_new(&w->client, &native_watch);
    draw_native(w, w->call);
    watcher_sends(w);
    native_begin(&w->client, w->call);
    while (watcher_waits(w, until))
        take_input(w);
}

/* ---- the thread ---- */

void watchers_register(void)
{
    coverage_add("watch: compacted", true);
    coverage_add("watch: initial state", true);
    coverage_add("watch: from the past", true);
    coverage_add("watch: from the future", true);
    coverage_add("watch: server-sent events", true);
    coverage_add("watch: slow client", true);
    rights_register_kind(&native_watch);
    etcd_watches_register();
}

void watcher_sends(struct watcher *w)
{
    const struct commit *latest = cluster_latest(w->call->node->cluster);
    w->version_at_start =
        latest && (latest->after->owned & w->keys) == w->keys ? latest->version : 0;
    w->call->keys = w->keys;
    w->call->sent_at = os_now();
    w->accepted = false;
    rights_identify(&w->client, w->call);
    json_array_clear(w->events);
    if (tells_detail(w->keys))
        tell(w->client.name, "%s", call_shown(w->call));
}

bool watcher_waits(struct watcher *w, uint64_t until)
{
    struct stream *s = &w->client.stream;
    s->pause_us = world.busy > 0 ? w->pause_us : 0;
    while (!world.ending && os_now() < until && !s->complete && !s->broken) {
        if (stream_advance(s, os_now() + OS_S))
            return true;
    }
    return false;
}

/* Keeps the position, which is valid for each part of a range. */
void watcher_narrow(struct watcher *w)
{
    int key = key_among(&w->client.prng, w->keys), end = (key / BORDER_KEYS + 1) * BORDER_KEYS;
    w->range =
        json_pack("{s:s,s:s}", "start", key_name(key), "end", end < KEYS ? key_name(end) : "e");
    if (range_of(w->range) & ~w->keys)
        w->range = json_pack("{s:s}", "key", key_name(key));
    w->keys = has(w->range, "key") ? KEY(key) : range_of(w->range);
}

void watcher_run(void *item)
{
    unsigned number = *(const unsigned *)item - ITEM_WATCHERS;
    struct watcher *w = watchers[number] = mem_zalloc(sizeof(*w));
    struct prng *p = &w->client.prng;
    client_init(&w->client, text("watcher%u", number + 1));
    w->events = json_array();
    while (w->keys == 0)
        w->keys = draw_range(p, w->range = json_object());
    if (one_in(p, 4)) {
        int key = key_among(p, w->keys);
        w->range = json_pack("{s:s}", "key", key_name(key));
        w->keys = KEY(key);
    }
    while (!world.ending) {
        rights_choose(&w->client);
        w->pause_us = one_in(p, 5) ? ONE_OF(p, 10000, 300000) : 0;
        if (w->pause_us > 0)
            reach("watch: slow client");
        uint64_t until = os_now() + between(p, 1, ONE_OF(p, 300, 3000, 12000)) * OS_MS;
        (one_in(p, 3) ? etcd_watch_once : watch_natively)(w, until);
        bool served =
            w->client.stream.status == 200 && !has(w->client.stream.headers, "raftkv-error");
        if (!w->client.stream.complete)
            (one_in(p, 2) ? stream_cancel : stream_close)(&w->client.stream);
        if (!served || one_in(p, 2))
            w->client.node = nullptr;
        os_sleep(between(p, 20 * OS_MS,
                         world.busy > 0 ? ONE_OF(p, 30, 200, 200, 3000) * OS_MS : 100 * OS_MS));
    }
    stream_close(&w->client.stream);
}

const char *watcher_behind(void)
{
    for (struct watcher **w = watchers; w < watchers + WATCHERS_MAX; w++)
        EACH_KEY(k, *w ? (*w)->keys : 0)
            if (!(*w)->sees || present((*w)->view[k]) != present(truth_head(k)))
                return text("%s does not get version %" PRIu64 " of %s", (*w)->client.name,
                            truth_head(k) ? truth_head(k)->version : 0, key_name(k));
    return nullptr;
}
