/*
 * A watcher's streams of etcd's Watch. The first watch of a stream continues from the watcher's position. The others
 * last only as long as the stream, and each has a watcher of its own for the shared checks.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/client/watcher_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/os/interpose.h"

#define NO_WATCH UINT64_MAX /* the id -1 */

enum { WATCHES_MAX = 6, PROGRESS_MAX = 16 };

struct watch {
    struct watcher *w;
    json_t *request;
    enum { WATCH_ASKED, WATCH_OPEN, WATCH_CANCELLING, WATCH_ENDED } phase;
    uint64_t id;
    bool compacted; /* its node had applied a Compact above its start before it was asked for */
};

struct watches {
    struct watcher *w;
    struct watch watches[WATCHES_MAX];
    size_t count, created;
    uint64_t next_id;
    /* The version that had been applied before each progress request. */
    uint64_t floors[PROGRESS_MAX];
    size_t asked, answered;
};

/* The keys of a revision as a watch got them. Only the judge finds the request that gives their order. */
static struct order {
    const struct order *next;
    const struct commit *commit;
    int first, second;
} const *orders;

static const struct kind watch_kind = {"etcd watch", 0, BY_ETCD, .method = ETCD("Watch/Watch")};

WRAP_VARIABLE(uint32_t, etcd_fragment_bytes);

void etcd_watches_register(void)
{
    wrap_etcd_fragment_bytes = real_etcd_fragment_bytes;
    rights_register_kind(&watch_kind);
    coverage_add("etcd watch: fragment", true);
    coverage_add("etcd watch: cancelled by its client", true);
    coverage_add("etcd watch: compacted", true);
    coverage_add("etcd watch: progress notification", true);
    coverage_add("etcd watch: reply to a progress request", true);
}

/* ---- requests ---- */

static json_t *draw_create(struct watches *s, struct watcher *w, uint64_t start)
{
    struct prng *p = &s->w->client.prng;
    const struct commit *latest = cluster_latest(s->w->call->node->cluster);
    int first = __builtin_ctz(w->keys), end = KEYS - __builtin_clz(w->keys);
    json_t *q = json_pack("{s:s,s:I}", "key", key_name(first), "start_revision", (json_int_t)start);
    if (end > first + 1)
        set_string(q, "range_end", end < KEYS ? key_name(end) : "e");
    set_flag(q, "prev_kv", one_in(p, 2));
    set_flag(q, "progress_notify", one_in(p, 2));
    set_flag(q, "fragment", one_in(p, 2));
    set_number(q, "watch_id", one_in(p, 3) ? 100 + s->count : 0);
    if (world.busy > 0 && one_in(p, 5))
        append_to(q, "filters", json_string(one_in(p, 2) ? "NOPUT" : "NODELETE"));
    s->watches[s->count++] =
        (struct watch){w, without_defaults(q),
                       .compacted = start > 0 && latest && start < latest->after->compaction &&
                                    s->w->call->node->applied >= latest->index};
    return json_pack("{s:O}", "create_request", q);
}

static json_t *draw_other_watch(struct watches *s, bool from_floor)
{
    struct prng *p = &s->w->client.prng;
    const struct commit *latest = cluster_latest(s->w->call->node->cluster);
    struct watcher *w = mem_dup(s->w, sizeof(*w));
    json_t *span = json_object();
    w->keys = etcd_draw_span(p, one_in(p, 2) ? s->w->keys : world.plan.keys, span);
    json_decref(span);
    w->events = json_array();
    w->sees = false;
    w->next = one_in(p, 2) ? draw_version(p, key_among(p, w->keys)) : 0;
    if (from_floor && latest && latest->after->owned == ALL_KEYS)
        w->next = latest->compacted + 1;
    return draw_create(s, w, w->next);
}

static json_t *request_progress(struct watches *s)
{
    const struct commit *latest = cluster_latest(s->w->call->node->cluster);
    s->floors[s->asked++] = latest ? latest->version : 0;
    return json_pack("{s:{}}", "progress_request");
}

/* Returns NULL if it has drawn one that is not possible now. */
static json_t *draw_request(struct watches *s)
{
    struct prng *p = &s->w->client.prng;
    struct watch *other = &s->watches[prng_below(p, s->count)];
    switch (prng_below(p, 3)) {
    case 0: return s->count < WATCHES_MAX ? draw_other_watch(s, false) : nullptr;
    case 1: return s->asked < PROGRESS_MAX ? request_progress(s) : nullptr;
    default:
        if (other == s->watches || other->phase != WATCH_OPEN)
            return nullptr;
        other->phase = WATCH_CANCELLING;
        return json_pack("{s:{s:I}}", "cancel_request", "watch_id", (json_int_t)other->id);
    }
}

/* ---- events ---- */

[[noreturn]] static void wrong(const struct watches *s, const json_t *message, const char *why)
{
    violated(PROMISE_WATCHES, s->w->keys, "%s: %s has sent %s at revision %" PRIu64 ", %s",
             s->w->client.name, s->w->call->node->host->name, json_shown(message),
             s->w->call->version, why);
}

static bool is_filtered(const struct watch *watch, const struct change *c)
{
    EACH_IN(filter, watch->request, "filters")
        if (strcmp(json_string_value(filter), c->value ? "NOPUT" : "NODELETE") == 0)
            return true;
    return false;
}

static json_t *event_of(const struct watch *watch, const struct change *c)
{
    bool former = has(watch->request, "prev_kv") && present(c->former);
    return json_pack("{s:s*,s:o,s:o*}", "type", c->value ? nullptr : "DELETE", "kv",
                     etcd_kv(c, true), "prev_kv", former ? etcd_kv(c->former, true) : nullptr);
}

/* Moves the change that the event names to the front, if it belongs to the same revision as the first one. */
static void bring_forward(const struct change **changes, size_t count, const json_t *event)
{
    int key = key_number(string_of(json_object_get(event, "kv"), "key"));
    for (size_t i = 1; i < count && changes[i]->version == changes[0]->version; i++) {
        const struct change *c = changes[i];
        if (c->key == key) {
            changes[i] = changes[0];
            changes[0] = c;
        }
    }
}

/* The events that have arrived must be all up to the revision of the message. Returns that of the last one. */
static uint64_t catch_up(struct watches *s, struct watch *watch, const json_t *message)
{
    struct watcher *w = watch->w;
    const struct change **changes;
    size_t all = watcher_advance(w, s->w->call->version + 1, &changes), count = 0;
    json_t *expected = json_array();
    if (watch->compacted)
        wrong(s, message, "although the start of the watch was compacted");
    for (size_t i = 0; i < all; i++)
        if (!is_filtered(watch, changes[i]))
            changes[count++] = changes[i];
    for (size_t i = 0; i < count; i++) {
        bring_forward(changes + i, count - i, json_array_get(w->events, i));
        json_array_append_new(expected, event_of(watch, changes[i]));
        if (i > 0 && changes[i - 1]->commit == changes[i]->commit) {
            const struct order o = {orders, changes[i]->commit, changes[i - 1]->key,
                                    changes[i]->key};
            orders = mem_dup(&o, sizeof(o));
        }
    }
    uint64_t last = count > 0 ? changes[count - 1]->version : 0;
    watcher_compare(w, w->events, expected);
    json_array_clear(w->events);
    mem_free(changes);
    return last;
}

void etcd_judge_orders(void)
{
    for (const struct order *o = orders; o; o = o->next) {
        const struct call *cause = o->commit->cause;
        if (!cause || cause->commit != o->commit || !(cause->kind->protocols & BY_ETCD))
            continue;
        struct sketch d = {cause, cause->request, cause->reply, .commit = o->commit,
                           .state = o->commit->before};
        json_decref(cause->kind->model(&d));
        if (d.steps[o->first] > d.steps[o->second])
            violated_at(o->commit->applied_at, PROMISE_WATCHES, o->commit->changed,
                        "%s; but a watch has reported %s before %s", call_shown(cause),
                        key_name(o->first), key_name(o->second));
    }
}

/* ---- responses ---- */

static bool is_open(const struct watch *watch)
{
    return watch->phase == WATCH_OPEN || watch->phase == WATCH_CANCELLING;
}

static void take_cancellation(struct watches *s, struct watch *watch, const json_t *message)
{
    const char *error = etcd_error_in(string_of(message, "cancel_reason"));
    if (has(message, "compact_revision")) {
        reach("etcd watch: compacted");
        watcher_compacted(watch->w, number_of(message, "compact_revision"));
    } else if (strcmp(error, "cross_shard") == 0 && truth_sharded()) {
        watcher_narrow(watch->w);
    } else if (world.plan.auth &&
               (strcmp(error, "forbidden") == 0 || strcmp(error, "unauthenticated") == 0)) {
        struct call refused = *s->w->call;
        refused.request = watch->request;
        rights_judge_denial(&refused, error);
    } else if (watch->phase == WATCH_CANCELLING && !*error) {
        reach("etcd watch: cancelled by its client");
    } else {
        wrong(s, message, "without a cause");
    }
    watch->phase = WATCH_ENDED;
}

/* A stream answers its requests in order. */
static void take_creation(struct watches *s, const json_t *message)
{
    struct watch *watch = &s->watches[s->created];
    if (s->created++ == s->count)
        wrong(s, message, "which answers no request");
    watch->id = has(message, "canceled")          ? NO_WATCH
                : has(watch->request, "watch_id") ? number_of(watch->request, "watch_id")
                                                  : s->next_id++;
    if (number_of(message, "watch_id") != watch->id || has(message, "events"))
        wrong(s, message, "which is not the reply to the next request");
    if (has(message, "canceled")) {
        take_cancellation(s, watch, message);
        return;
    }
    struct call accepted = *s->w->call;
    accepted.request = watch->request;
    accepted.stale = has(watch->request, "start_revision"); /* it may begin without a leader */
    watch->compacted &= accepted.node->started_at < accepted.sent_at;
    rights_judge_watch(&accepted, false);
    watch->phase = WATCH_OPEN;
    etcd_require_recent(&accepted);
    if (!has(watch->request, "start_revision"))
        watcher_begins_now(watch->w, s->w->call->version + 1);
}

/* A request that gets no reply only makes the bound for the next one lower than it could be. */
static void take_progress(struct watches *s, const json_t *message)
{
    if (s->answered == s->asked)
        wrong(s, message, "which answers no request");
    uint64_t floor = s->floors[s->answered++];
    for (struct watch *watch = s->watches; watch < s->watches + s->count; watch++) {
        if (is_open(watch) && s->w->call->version < floor)
            wrong(s, message, text("but %" PRIu64 " was applied before the request", floor));
        if (is_open(watch))
            catch_up(s, watch, message);
    }
    reach("etcd watch: reply to a progress request");
}

static void take_message(struct watches *s, const json_t *message)
{
    struct watch *watch = s->watches;
    uint64_t id = number_of(message, "watch_id");
    if (tells_detail(s->w->keys))
        tell(s->w->client.name, "%s at revision %" PRIu64, json_shown(message),
             s->w->call->version);
    while (watch < s->watches + s->count && (!is_open(watch) || watch->id != id))
        watch++;
    if (has(message, "error")) {
        if (!error_passes(string_of(message, "error")))
            wrong(s, message, s->w->call->message);
        rights_judge_denial(s->w->call, string_of(message, "error"));
    } else if (has(message, "created")) {
        take_creation(s, message);
    } else if (id == NO_WATCH && json_object_size(message) == 1) {
        take_progress(s, message);
    } else if (watch == s->watches + s->count) {
        wrong(s, message, "which belongs to no watch");
    } else if (has(message, "canceled")) {
        take_cancellation(s, watch, message);
    } else if (!has(message, "events")) {
        reach("etcd watch: progress notification");
        catch_up(s, watch, message);
    } else {
        json_array_extend(watch->w->events, json_object_get(message, "events"));
        if (has(message, "fragment"))
            reach("etcd watch: fragment");
        if (has(message, "fragment") ? !has(watch->request, "fragment")
                                     : catch_up(s, watch, message) != s->w->call->version)
            wrong(s, message, "which is not how these events are to be sent");
    }
}

/* ---- the stream ---- */

void etcd_watch_once(struct watcher *w, uint64_t until)
{
    struct client *c = &w->client;
    struct watches s = {.w = w};
    struct call *call = w->call = call_new(c, &watch_kind);
    json_t *requests = json_array(), *next;
    bool grpc = call->protocol == API_BY_ETCD_GRPC;
    struct prng sizes = random_stream("fragments", 0);
    wrap_etcd_fragment_bytes = (uint32_t)ONE_OF(&sizes, 1, 200, real_etcd_fragment_bytes);
    call->request = draw_create(&s, w, w->next);
    watcher_sends(w);
    call->keys = truth_sharded() ? 0 : call->keys; /* its headers may be those of other watches */
    json_array_append(requests, call->request);
    for (uint64_t count = between(&c->prng, 0, 3); count > 0; count--)
        if ((next = draw_request(&s)) != nullptr)
            json_array_append_new(requests, next);
    /* The reply must wait for a watch that is far behind. */
    if (world.plan.slow_watches && world.busy > 0 && one_in(&c->prng, 2)) {
        json_array_append_new(requests, draw_other_watch(&s, true));
        json_array_append_new(requests, request_progress(&s));
    }
    call->timeout_ms = 0;
    etcd_open(c, call, requests, grpc);
    while (s.watches[0].phase != WATCH_ENDED && watcher_waits(w, until)) {
        for (; (next = etcd_next(c, call)) != nullptr; json_decref(next))
            take_message(&s, next);
        next = grpc && !c->stream.complete && one_in(&c->prng, 4) ? draw_request(&s) : nullptr;
        if (next)
            etcd_write(c, call, next);
    }
}
