/* The messages of a watch in etcd's API; see etcd_internal.h. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/client/etcd_internal.h"

void etcd_ask_watch(const struct client_watch_options *options, uint64_t from, struct buf *message)
{
    const struct client_range *range = &options->range;
    struct etcd_watch_create_request q = {
        .key = options->key, .start_revision = (int64_t)from, .prev_kv = options->before};
    uint8_t end[LIMIT_KEY_BYTES];
    ASSERT(from != CLIENT_NOW && !range->start.data && !range->end.data &&
           range->prefix.len <= sizeof(end));
    if (!options->key.data)
        etcd_rpc_prefix(range->prefix, end, &q.key, &q.range_end);
    ASSERT(protobuf_put(ETCD_WATCH_CREATE, &etcd_watch_create_request_message, &q, message) == 0);
}

static bool take_item(struct slice message, bool has_value, struct reply_item *item)
{
    struct etcd_key_value kv;
    if (!etcd_rpc_key_value(message, &kv))
        return false;
    buf_init(&item->key, kv.key.len + 1);
    buf_init(&item->value, kv.value.len + 1);
    item->has_value = has_value;
    item->version = (uint64_t)kv.mod_revision;
    item->lease = (uint64_t)kv.lease;
    return buf_append(&item->key, kv.key.data, kv.key.len) == 0 &&
           buf_append(&item->value, kv.value.data, kv.value.len) == 0;
}

static bool take_event(struct slice message, struct reply_event *out)
{
    struct etcd_event e = {.type = ETCD_EVENT_PUT};
    if (protobuf_decode(message, &etcd_event_message, &e, nullptr) != 0)
        return false;
    out->deleted = e.type == ETCD_EVENT_DELETE;
    out->has_before = e.prev_kv.len > 0;
    return take_item(e.kv, !out->deleted, &out->item) &&
           (!out->has_before || take_item(e.prev_kv, true, &out->before));
}

static int key_order(const void *a, const void *b)
{
    const struct buf *x = &((const struct reply_event *)a)->item.key;
    const struct buf *y = &((const struct reply_event *)b)->item.key;
    return slice_compare(slice_of(x->data, x->len), slice_of(y->data, y->len));
}

/* etcd lists the events of a revision in the order of the operations. The revisions stay as they came. */
static void order_by_key(struct reply_events *events)
{
    for (size_t from = 0, to = 0; from < events->count; from = to) {
        while (to < events->count &&
               events->events[to].item.version == events->events[from].item.version)
            to++;
        qsort(events->events + from, to - from, sizeof(*events->events), key_order);
    }
}

static bool mentions(struct slice text, const char *words)
{
    return text.len > 0 && memmem(text.data, text.len, words, strlen(words));
}

static void tell_end(const struct etcd_watch_response *r, struct api_error *e)
{
    if (mentions(r->cancel_reason, "permission denied"))
        api_error_set(e, ERR_FORBIDDEN, OUTCOME_NONE, "the user has no right to watch these keys");
    else if (mentions(r->cancel_reason, "invalid auth token") ||
             mentions(r->cancel_reason, "user name is empty"))
        api_error_set(e, ERR_UNAUTHENTICATED, OUTCOME_NONE, "the watch has no valid token");
    else
        api_error_set(e, r->compact_revision > 0 ? ERR_COMPACTED : ERR_NO_LEADER, OUTCOME_NONE,
                      "the watch was canceled");
    e->oldest = (uint64_t)r->compact_revision;
}

int etcd_told_events(struct slice frame, uint64_t next, struct reply_events *events,
                     struct err *err)
{
    struct etcd_watch_response r = {.canceled = false};
    struct etcd_rpc_reply told;
    struct slice one;
    *events = (struct reply_events){.next = next};
    if (!etcd_rpc_open(frame, &told) ||
        protobuf_decode(told.message, &etcd_watch_response_message, &r, nullptr) != 0)
        return err_set(err, ERR_BAD_REQUEST, "it is not a WatchResponse");
    if (r.canceled) {
        events->ended = true;
        tell_end(&r, &events->error);
        return 0;
    }
    if (r.events > LIMIT_CLIENT_REPLY_BYTES / sizeof(*events->events))
        return err_set(err, ERR_BAD_REQUEST, "it has too many events");
    events->events = mem_calloc(r.events + 1, sizeof(*events->events));
    while (events->count < r.events && protobuf_next(&told.message, ETCD_WATCH_EVENTS, &one)) {
        struct reply_event *e = &events->events[events->count++];
        if (!take_event(one, e)) {
            reply_events_release(events);
            return err_set(err, ERR_BAD_REQUEST, "an event is not valid");
        }
        events->index = e->item.version;
        events->next = events->index + 1;
    }
    order_by_key(events);
    return 0;
}
