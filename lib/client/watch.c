/* A watch that resumes by itself; see watch.h. */
#include "lib/client/watch.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/etcd_internal.h"
#include "lib/client/retry_internal.h"
#include "lib/json/api_shards.h"
#include "lib/json/client_items.h"

enum {
    SILENCE_MS = 15000, /* a node reports progress every 10 s */
    REOPEN_MS = 100,    /* the least time between two streams */
    INVALID_MAX = 8,
    HOPS_MAX = 16, /* from shard to shard, for one stream */
    PAGE_ITEMS = 1000,
};

struct client_watch {
    struct client *c;     /* `home` or `owner`: the one in use */
    struct client *home;  /* it has the caller's endpoints */
    struct client *owner; /* for the shard that a node has named last; may be NULL */
    bool owns_home;
    char owner_urls[MIRROR_URLS_BYTES], owner_id[HEX128_BYTES];
    struct client_origin origin;
    char home_id[HEX128_BYTES];     /* the cluster that last answered at the caller's endpoints */
    bool owner_related;             /* a cluster of the position's store has named `owner` */
    bool begun;                     /* a cluster has served the watch */
    struct shard_border start, end; /* the bounds that splits have set */
    struct shard_border border;     /* see client_watch_border */
    uint64_t state_index;           /* the version of the present state */
    struct client_watch_options options;
    uint64_t next;   /* the position; 0 while the present state is being read */
    char *cursor;    /* of the scan for the present state */
    uint64_t stream; /* the open stream; 0 if there is none */
    uint64_t opened_us;
    unsigned invalid; /* lines that could not be decoded, since the position last advanced */
};

struct client_watch *client_watch_new(struct client *c, const struct client_watch_options *options)
{
    struct client_watch *w = mem_zalloc(sizeof(*w));
    ASSERT(c->protocol != CLIENT_GRPC);
    w->c = w->home = c;
    w->options = *options;
    w->next = options->from;
    if (w->options.silence_ms == 0)
        w->options.silence_ms = SILENCE_MS;
    return w;
}

void client_watch_free(struct client_watch *w)
{
    if (!w)
        return;
    if (w->stream == wire_stream(w->c->wire))
        wire_stream_close(w->c->wire);
    client_free(w->owner);
    if (w->owns_home)
        client_free(w->home);
    mem_free(w->cursor);
    mem_free(w);
}

/* ---- the origin of the position ---- */

bool client_origin_parse(struct slice text, struct client_origin *out)
{
    *out = (struct client_origin){""};
    if (text.len >= sizeof(out->ids) || (text.len > 0 && (text.len + 1) % HEX128_BYTES != 0))
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const char *allowed = (i + 1) % HEX128_BYTES == 0 ? "," : "0123456789abcdef";
        if (!memchr(allowed, text.data[i], strlen(allowed)))
            return false;
        out->ids[i] = (char)text.data[i];
    }
    return true;
}

const struct client_origin *client_watch_origin(const struct client_watch *w)
{
    return &w->origin;
}

void client_watch_set_origin(struct client_watch *w, const struct client_origin *origin)
{
    w->origin = *origin;
}

static bool is_origin(const struct client_watch *w, const char *id)
{
    return id[0] && strstr(w->origin.ids, id);
}

/* Whether any cluster that accepts the next request belongs to the position's store. */
static bool stays_related(const struct client_watch *w)
{
    return !w->origin.ids[0] || w->next == CLIENT_NOW || is_origin(w, w->c->cluster) ||
           (w->c == w->owner && w->owner_related);
}

static void note_origin(struct client_watch *w, const struct client_reply *reply)
{
    const char *const ids[] = {reply->cluster, w->home->cluster[0] ? w->home->cluster : w->home_id,
                               reply->partner};
    char *end = w->origin.ids;
    *end = '\0';
    for (size_t i = 0; i < sizeof(ids) / sizeof(ids[0]); i++)
        if (strlen(ids[i]) == HEX128_BYTES - 1 && !is_origin(w, ids[i]))
            end = stpcpy(stpcpy(end, end > w->origin.ids ? "," : ""), ids[i]);
    w->begun = true;
}

static int refuse_stranger(struct client_watch *w, const struct client_reply *reply,
                           struct err *err)
{
    wire_stream_close(w->c->wire);
    return err_set(err, ERR_WRONG_CLUSTER,
                   "the position comes from cluster %.32s, and has no meaning in cluster %s (%s)",
                   w->origin.ids, reply->cluster, reply->endpoint);
}

/* ---- shards ---- */

static int client_like(const struct client *c, const char *endpoints, const char *cluster,
                       struct client **out, struct err *err)
{
    const struct client_options options = {.endpoints = endpoints,
                                           .timeout_ms = c->timeout_ms,
                                           .consistency = c->consistency,
                                           .cluster = cluster[0] ? cluster : nullptr,
                                           .credentials = &c->credentials,
                                           .tls = c->tls,
                                           .stop = c->stop,
                                           .argument = c->argument};
    return client_new(&options, out, err);
}

static bool is_https(const char *url)
{
    return strncmp(url, "https:", 6) == 0;
}

/* Turns to the shard that a refusal names. `urls` is overwritten. */
static int turn_to_owner(struct client_watch *w, struct digest id, char *urls, struct err *err)
{
    char usable[MIRROR_URLS_BYTES] = "", hex[HEX128_BYTES], *rest = nullptr;
    struct client *owner = nullptr;
    bool secure = false;
    size_t len = 0;
    for (size_t i = 0; i < w->home->endpoint_count; i++)
        secure |= is_https(w->home->endpoints[i].url);
    for (char *url = strtok_r(urls, ",", &rest); url; url = strtok_r(nullptr, ",", &rest)) {
        if (!secure || is_https(url))
            len +=
                (size_t)snprintf(usable + len, sizeof(usable) - len, "%s%s", len ? "," : "", url);
    }
    if (len == 0)
        return err_set(err, ERR_WRONG_SHARD, "the shard that has the keys has no https URL");
    int code = client_like(w->home, usable, hex128(id, hex), &owner, err);
    if (code != 0)
        return code;
    client_free(w->owner);
    w->c = w->owner = owner;
    memcpy(w->owner_urls, usable, sizeof(usable));
    memcpy(w->owner_id, hex, sizeof(hex));
    return 0;
}

struct slice client_watch_border(const struct client_watch *w)
{
    return shard_key(&w->border);
}

struct client_watch *client_watch_split(struct client_watch *w, struct slice border, uint64_t from,
                                        struct err *err)
{
    char endpoints[LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1) + 1] = "";
    struct client *home = nullptr;
    size_t len = 0;
    for (size_t i = 0; i < w->home->endpoint_count; i++)
        len += (size_t)snprintf(endpoints + len, sizeof(endpoints) - len, "%s%s", i ? "," : "",
                                w->home->endpoints[i].url);
    if (client_like(w->home, endpoints, client_cluster(w->home), &home, err) != 0)
        return nullptr;
    struct client_watch *upper = client_watch_new(home, &w->options);
    upper->owns_home = true;
    upper->next = from;
    upper->origin = w->origin;
    upper->owner_related = w->owner_related;
    memcpy(upper->home_id, w->home_id, sizeof(w->home_id));
    if (w->owner && client_like(home, w->owner_urls, w->owner_id, &upper->owner, nullptr) == 0) {
        memcpy(upper->owner_urls, w->owner_urls, sizeof(w->owner_urls));
        memcpy(upper->owner_id, w->owner_id, sizeof(w->owner_id));
        upper->c = upper->owner;
    }
    upper->end = w->end;
    if (upper->end.len > 0)
        upper->options.range.end = shard_key(&upper->end);
    shard_border_set(&upper->start, border);
    upper->options.range.start = shard_key(&upper->start);
    w->end = upper->start;
    w->options.range.end = shard_key(&w->end);
    return upper;
}

static int open_stream(struct client_watch *w, struct client_reply *reply, struct err *err);

/* A scan would go on into the next shard at another version, whereas a stream is refused. */
static int check_one_shard(struct client_watch *w, struct client_reply *reply, struct err *err)
{
    w->next = CLIENT_NOW;
    int code = open_stream(w, reply, err);
    wire_stream_close(w->c->wire);
    w->stream = w->next = 0;
    return code;
}

/* ---- the present state ---- */

static int invalid_reply(const struct client_reply *reply, const struct err *why, struct err *err)
{
    return err_set(err, ERR_INTERNAL, "invalid reply from %s: %s", reply->endpoint, why->text);
}

/* One key is read with a scan, which gives a version even if the key is absent. */
static struct client_range range_of(const struct client_watch *w, uint8_t end[LIMIT_KEY_BYTES])
{
    struct client_range range = {.prefix = w->options.key};
    if (w->c->protocol == CLIENT_HTTP)
        range.end = client_key_end(w->options.key, end);
    return w->options.key.data ? range : w->options.range;
}

static int read_state(struct client_watch *w, struct client_reply *reply,
                      struct reply_events *events, struct err *err)
{
    const struct client_watch_options *o = &w->options;
    uint8_t end[LIMIT_KEY_BYTES];
    const struct client_range range = range_of(w, end);
    struct client_scan scan = {.prefix = range.prefix,
                               .start = range.start,
                               .end = range.end,
                               .at = CLIENT_NOW,
                               .cursor = w->cursor,
                               .limit = o->key.data ? 1 : PAGE_ITEMS,
                               .keys_only = o->no_values};
    struct api_page page;
    int code = client_scan(w->c, &scan, reply, &page, err);
    if (code != 0)
        return code;
    reply_events_take_page(events, &page);
    char *cursor = page.next;
    if (!w->cursor && cursor && !o->key.data && w->c->protocol == CLIENT_HTTP)
        code = check_one_shard(w, reply, err);
    else if (w->cursor && w->c->protocol == CLIENT_HTTP && events->index != w->state_index)
        code = err_set(err, ERR_COMPACTED, "the keys have moved while their state was being read");
    if (code != 0) {
        mem_free(cursor);
        reply_events_release(events);
        return code;
    }
    w->state_index = events->index;
    note_origin(w, reply);
    bool stuck = cursor && w->cursor && strcmp(cursor, w->cursor) == 0;
    mem_free(w->cursor);
    w->cursor = cursor;
    if (stuck) {
        reply_events_release(events);
        return err_set(err, ERR_INTERNAL, "the cursor from %s does not advance", reply->endpoint);
    }
    uint64_t index = events->index;
    if (o->key.data && events->count > 0 && events->events[0].item.key.len != o->key.len) {
        reply_events_release(events);
        *events = (struct reply_events){.initial = true, .index = index};
    }
    if (o->key.data || !cursor)
        w->next = events->next = index + 1;
    return 0;
}

/* ---- the stream ---- */

static int accept_stream(const struct call *call, struct client_reply *, struct err *err)
{
    const struct client_watch *w = call->result;
    return wire_stream(w->c->wire) ? 0 : err_set(err, ERR_BAD_REQUEST, "it is not a stream");
}

static int open_http(struct client_watch *w, struct call *call, struct client_reply *reply,
                     struct err *err)
{
    const struct client_watch_options *o = &w->options;
    struct buf target;
    target_init(&target, "/watch");
    int code = o->key.data ? target_parameter(&target, "key", o->key, err)
                           : target_range(&target, &o->range, err);
    if (w->next != CLIENT_NOW)
        target_number(&target, "from", w->next, "");
    else if (code == 0)
        code = target_parameter(&target, "from", slice_str("now"), err);
    if (o->no_values)
        target_number(&target, "values", 0, "");
    if (o->catches_up)
        target_number(&target, "wait", 0, "s");
    if (o->before)
        target_number(&target, "before", 1, "");
    return client_call_target(w->c, call, &target, code, reply, err);
}

static int open_etcd(struct client_watch *w, struct call *call, struct client_reply *reply,
                     struct err *err)
{
    struct buf message;
    buf_init(&message, LIMIT_CLIENT_REPLY_BYTES);
    etcd_ask_watch(&w->options, w->next, &message);
    call->target = "";
    call->rpc = ETCD_RPC_WATCH;
    call->body = slice_of(message.data, message.len);
    int code = client_call(w->c, call, reply, err);
    buf_release(&message);
    return code;
}

static int open_here(struct client_watch *w, struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .stream = true,
                        .continues = w->begun,
                        .accept = accept_stream,
                        .result = w};
    return (w->c->protocol == CLIENT_ETCD ? open_etcd : open_http)(w, &call, reply, err);
}

/* Follows refusals to the shard that has the events. If the shard in use does not answer, it may have been
 * retired, so the other of the two clients gets a try. */
static int open_at_holder(struct client_watch *w, struct client_reply *reply, struct err *err)
{
    struct api_move_storage storage;
    struct api_owner owner;
    bool changed = false;
    for (unsigned hops = 0;; hops++) {
        bool related = stays_related(w);
        int code = open_here(w, reply, err);
        related = related || is_origin(w, reply->cluster) || is_origin(w, reply->partner);
        if (code == 0 && !related)
            return refuse_stranger(w, reply, err);
        if (code == 0)
            note_origin(w, reply);
        bool named = (code == ERR_WRONG_SHARD || code == ERR_CROSS_SHARD) &&
                     api_error_owner_decode(reply_body(reply), &owner, &storage);
        bool lost = code != 0 && !reply->status;
        shard_border_set(&w->border, named ? owner.start : slice_of(nullptr, 0));
        if (named && code == ERR_WRONG_SHARD && hops < HOPS_MAX) {
            if (w->c == w->home)
                memcpy(w->home_id, reply->cluster, sizeof(w->home_id));
            code = turn_to_owner(w, owner.cluster, storage.urls, err);
            if (code != 0)
                return code;
            w->owner_related = related;
            changed = true;
        } else if ((lost || code == ERR_WRONG_CLUSTER) && w->owner && !changed) {
            w->c = w->c == w->home ? w->owner : w->home;
            changed = true;
        } else {
            return code;
        }
    }
}

static int open_stream(struct client_watch *w, struct client_reply *reply, struct err *err)
{
    uint64_t passed_ms = (clock_now_us() - w->opened_us) / 1000;
    if (passed_ms < REOPEN_MS)
        client_rest(w->c, REOPEN_MS - (uint32_t)passed_ms);
    int code = open_at_holder(w, reply, err);
    w->opened_us = clock_now_us();
    w->stream = code == 0 ? wire_stream(w->c->wire) : 0;
    return code;
}

static void leave_stream(struct client_watch *w)
{
    wire_stream_close(w->c->wire);
    w->stream = 0;
    w->c->cluster_leads = w->c->cluster[0] != '\0'; /* the position belongs to this cluster */
    w->c->logged_in = false; /* etcd tells a watch with an expired token that it lacks the right */
    client_rotate_endpoint(w->c);
}

/* Returns ERR_TIMEOUT only if the stream has not been silent for too long. */
static int await_line(struct client_watch *w, uint64_t until_us, struct slice *line)
{
    uint64_t now_us = clock_now_us(), silence_us = (uint64_t)w->options.silence_ms * 1000;
    uint64_t wait_us = until_us > now_us ? until_us - now_us : 0;
    wait_us = wait_us < silence_us ? wait_us : silence_us;
    int code = wire_stream_line(w->c->wire, (uint32_t)((wait_us + 999) / 1000), line);
    bool silent = clock_now_us() - wire_stream_heard_us(w->c->wire) >= silence_us;
    return code == ERR_TIMEOUT && silent ? ERR_UNREACHABLE : code;
}

/* Returns ERR_AGAIN if the stream is over and another node may continue it. */
static int read_line(struct client_watch *w, uint64_t until_us, struct client_reply *reply,
                     struct reply_events *events, struct err *err)
{
    struct slice line;
    struct err why;
    int code = await_line(w, until_us, &line);
    if (code == ERR_TIMEOUT)
        return code;
    if (code == ERR_TOO_LARGE)
        return err_set(err, code, "the events of one version exceed the limit of %d bytes",
                       LIMIT_CLIENT_REPLY_BYTES);
    if (code != 0)
        return ERR_AGAIN;
    code = w->c->protocol == CLIENT_ETCD ? etcd_told_events(line, w->next, events, &why)
                                         : reply_events_decode(line, events, &why);
    /* A node cuts the line that it is sending when it must end the stream. */
    if (code != 0)
        return ++w->invalid < INVALID_MAX ? ERR_AGAIN : invalid_reply(reply, &why, err);
    if (!events->ended) {
        w->invalid = events->next == w->next ? w->invalid : 0;
        w->next = events->next;
        return 0;
    }
    code = events->error.code;
    /* The next shard has only the versions after those of this one, so that counts as progress. */
    bool arrived = code == ERR_WRONG_SHARD || (code == ERR_TIMEOUT && w->options.catches_up);
    if (arrived && events->next > w->next && w->c->protocol == CLIENT_HTTP) {
        events->ended = false;
        w->next = events->next;
        leave_stream(w);
        return 0;
    }
    reply->oldest = events->error.oldest;
    /* The stream has the credentials with which it was opened, and there may be new ones by now. */
    bool outdated =
        client_denied(code) && w->c->protocol == CLIENT_HTTP && identity_is_renewable(w->c);
    if (events->error.retryable || outdated || code == ERR_TIMEOUT ||
        err_http_status(code) == err_http_status(ERR_NO_LEADER))
        code = ERR_AGAIN;
    else /* a stream has no headers at its end, and only the loss of a right forbids it to go on */
        err_caused(err, code, code == ERR_FORBIDDEN ? CAUSE_LACKS_RIGHT : CAUSE_NONE, "%s (%s)",
                   events->error.message, reply->endpoint);
    reply_events_release(events);
    return code;
}

int client_watch_next_until(struct client_watch *w, uint64_t until_us, struct client_reply *reply,
                            struct reply_events *events, struct err *err)
{
    if (w->owner) {
        client_set_timeout(w->owner, w->home->timeout_ms);
        client_set_stop(w->owner, w->home->stop, w->home->argument);
    }
    if (w->next == 0)
        return read_state(w, reply, events, err);
    for (size_t opened = 0; !client_is_stopped(w->c);) {
        if (w->stream == 0 || w->stream != wire_stream(w->c->wire)) {
            if (opened++ == client_node_count(w->c) * LIMIT_CLIENT_SILENT_ROUNDS)
                return err_set(err, ERR_UNREACHABLE, "each stream ended at once (%s)",
                               reply->endpoint);
            int code = open_stream(w, reply, err);
            if (code != 0)
                return code;
        }
        int code = read_line(w, until_us, reply, events, err);
        if (code == ERR_TIMEOUT && clock_now_us() >= until_us)
            return err_set(err, ERR_AGAIN, "no event has arrived");
        if (code == ERR_TIMEOUT)
            continue;
        if (code != 0)
            leave_stream(w);
        if (code != ERR_AGAIN)
            return code;
    }
    return err_set(err, ERR_TIMEOUT, "the watch was stopped");
}

bool client_watch_poll(struct client_watch *w, struct client_reply *reply,
                       struct reply_events *events)
{
    if (w->stream == 0 || w->stream != wire_stream(w->c->wire))
        return false;
    const int code = read_line(w, 0, reply, events, nullptr);
    if (code != 0 && code != ERR_TIMEOUT)
        leave_stream(w);
    return code == 0;
}

int client_watch_next(struct client_watch *w, struct client_reply *reply,
                      struct reply_events *events, struct err *err)
{
    return client_watch_next_until(w, UINT64_MAX, reply, events, err);
}
