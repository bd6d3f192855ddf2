/*
 * The stream of a watch; raftkv-grpc(7) describes its messages.
 *
 * The events of a version are gathered until the version is complete. An event that takes the message
 * beyond the watch's share becomes its last one. The length of the message is then known, so it is
 * "announced", and the event is passed on in pieces as the client reads them. A slow client therefore
 * costs a few shares, however large the events are. The fields that follow the events are known only
 * later, so an announced message has them in a form of fixed length.
 */
#include "lib/server/watch/watch.h"
#include "lib/api_grpc/grpc_internal.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/raftkv_proto.h"

enum { END_BYTES = 4 * PROTOBUF_PADDED_BYTES, GATHERED_BYTES_MAX = 1 << 20 };

struct grpc_watch {
    struct grpc_exchange x; /* must be the first field */
    struct api_watch watch;
    bool initial;   /* the initial state is not complete yet */
    bool open;      /* events of `version` have been taken, but its end has not been sent */
    bool announced; /* the length of the current message has been sent */
    kv_version version;
    size_t offset;       /* the bytes of the next event that have been taken */
    struct buf gathered; /* the part of the current message that has not been sent */
};

/* ---- messages ---- */

static void send_bytes(struct grpc_watch *g, struct slice bytes)
{
    grpc_write(g->x.grpc, bytes);
    server_site(g->x.server)->bytes_out += bytes.len;
}

static void send_gathered(struct grpc_watch *g)
{
    send_bytes(g, slice_of(g->gathered.data, g->gathered.len));
    buf_release(&g->gathered);
}

static void end_message(struct grpc_watch *g, const struct proto_watch_end *end)
{
    if (g->announced) {
        protobuf_put_padded(PROTO_WATCH_NEXT, end->next, &g->gathered);
        protobuf_put_padded(PROTO_WATCH_INDEX, end->index, &g->gathered);
        protobuf_put_padded(PROTO_WATCH_INITIAL, end->initial, &g->gathered);
        protobuf_put_padded(PROTO_WATCH_PARTIAL, end->partial, &g->gathered);
    } else {
        ASSERT(protobuf_encode(&proto_watch_end, end, &g->gathered) == 0);
        grpc_write_begin(g->x.grpc, g->gathered.len);
    }
    g->announced = false;
    send_gathered(g);
}

/* Ends a message that belongs to the open version, or to the initial state. */
static void end_events(struct grpc_watch *g, bool partial)
{
    const struct api_watch_position *at = &g->watch.position;
    struct proto_watch_end end = {g->version + !partial, at->index, g->initial, partial};
    if (g->initial) {
        end.next = at->next;
        end.index = partial ? at->index : at->next - 1;
    } else if (end.index < g->version) { /* the position is updated only after a run */
        end.index = g->version;
    }
    end_message(g, &end);
    g->open &= partial;
    g->initial &= partial;
}

/* Returns whether the initial state, or the open version, has been taken completely. */
static bool completed(const struct grpc_watch *g)
{
    return g->initial ? g->watch.position.next > 0 : g->open && g->watch.position.next > g->version;
}

static void send_progress(struct grpc_watch *g)
{
    const struct api_watch_position *at = &g->watch.position;
    if (g->initial || g->open)
        end_events(g, true);
    else
        end_message(g, &(struct proto_watch_end){.next = at->next, .index = at->index});
}

/* ---- the sink ---- */

static bool take_event(struct api_call *call, const struct api_watch_event *e)
{
    struct grpc_watch *g = (struct grpc_watch *)call;
    size_t share = server_watch_share(&g->watch);
    if (grpc_buffered(g->x.grpc) >= share)
        return false;
    if (g->offset == 0) {
        bool other = g->open && !e->initial && e->version != g->version;
        if (other || g->announced)
            end_events(g, !other);
        g->open = true;
        g->version = e->version;
        if (g->gathered.len + e->encoded.len <= share) {
            buf_append(&g->gathered, e->encoded.data, e->encoded.len);
            return true;
        }
        grpc_write_begin(g->x.grpc, g->gathered.len + e->encoded.len + END_BYTES);
        g->announced = true;
        send_gathered(g);
    }
    size_t left = e->encoded.len - g->offset;
    send_bytes(g, slice_of(e->encoded.data + g->offset, left < share ? left : share));
    g->offset = left <= share ? 0 : g->offset + share;
    return g->offset == 0;
}

static enum api_watch_demand flush(struct api_call *call, enum api_watch_flush why)
{
    struct grpc_watch *g = (struct grpc_watch *)call;
    if (completed(g))
        end_events(g, false);
    else if (why != API_WATCH_EVENTS && g->offset == 0 && (g->initial || !g->open))
        send_progress(g);
    bool full = grpc_buffered(g->x.grpc) >= server_watch_share(&g->watch);
    return full ? API_WATCH_PAUSE : API_WATCH_MORE;
}

static void stream_drained(struct grpc_call *call)
{
    server_watch_resume(call->user);
}

static void stream_gone(struct grpc_call *call)
{
    server_watch_cancel(call->user);
}

/* ---- the call ---- */

/* An event that has been sent in part cannot be finished, because its bytes were only borrowed. The
 * client's library discards the incomplete message. */
static bool done(struct api_call *call, const struct api_response *response)
{
    static const struct api_error over = {.code = ERR_TIMEOUT,
                                          .message = "wait_ms has passed within a version"};
    struct grpc_watch *g = (struct grpc_watch *)call;
    bool moved = response->error && response->error->owner && g->watch.position.next > 0;
    if (completed(g))
        end_events(g, false);
    else if (g->offset == 0 && (g->announced || !response->error || moved))
        send_progress(g);
    if (response->error || g->open || g->initial)
        grpc_answer_error(&g->x, response->error ? response->error : &over);
    else
        grpc_reply(g->x.grpc, &(struct grpc_answer){.status = GRPC_OK});
    buf_release(&g->gathered);
    grpc_exchange_free(&g->x);
    return true;
}

static bool gone(const struct api_call *call)
{
    return grpc_gone(((const struct grpc_exchange *)call)->grpc);
}

void grpc_serve_watch(struct server *server, struct grpc_call *call,
                      const struct grpc_method *method)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    static const struct api_watch_sink sink = {take_event, flush};
    static const struct grpc_flow flow = {.drained = stream_drained, .gone = stream_gone};
    struct grpc_watch *g = mem_zalloc(sizeof(*g));
    struct buf message; /* a copy, because grpc_keep frees the request */
    struct api_error e;
    struct err err;
    grpc_exchange_init(&g->x, server, call, method);
    grpc_identify(&g->x);
    g->x.call.responder = &responder;
    g->x.call.request.watch = &g->watch;
    g->watch.encoder = grpc_encode_event;
    g->watch.sink = &sink;
    buf_init(&g->gathered, GATHERED_BYTES_MAX);
    buf_init(&message, call->message.len);
    buf_append(&message, call->message.data, call->message.len);
    if (method->decode(&g->x, slice_of(message.data, message.len), &err) != 0) {
        api_error_from(&e, &err, OUTCOME_NONE);
        server_reject(server, &g->x.call, &e);
    } else if (grpc_keep(call)) {
        g->initial = g->watch.begin == API_WATCH_STATE;
        call->user = &g->watch;
        grpc_follow(call, &flow);
        server_submit(server, &g->x.call);
    } else {
        grpc_exchange_free(&g->x);
    }
    buf_release(&message);
}
