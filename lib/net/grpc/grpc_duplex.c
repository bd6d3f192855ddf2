/*
 * Streamed requests. Messages are delivered as they become complete. While the handler holds the call,
 * or a message waits for the inflater, they stay in the stream's buffer and the client gets no new
 * credit, so the undelivered input is at most one message and one flow control window.
 */
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/limits.h"
#include "lib/net/grpc/grpc_server_internal.h"

void grpc_duplex_begin(struct grpc_stream *s)
{
    s->duplex = s->handed = true;
    grpc_judge(s);
    /* Delivered input is dropped when it makes up half of the buffer. */
    s->in.max = 2 * (s->in.max + STREAM_WINDOW);
    s->server->options.handle(s->server->options.self, &s->call);
    ASSERT(s->answered || s->flow);
    grpc_duplex_dismiss(s);
}

static void fail(struct grpc_stream *s, enum grpc_status status, const char *why)
{
    grpc_cut(&s->call, status, why);
    loop_again(s->server->loop); /* for the hooks that dispatch what the callback causes */
    s->flow->gone(&s->call);
}

static void renew_deadline(struct grpc_stream *s)
{
    s->in_due_us = loop_now_us(s->server->loop) + QUIET_US;
}

static bool may_deliver(const struct grpc_stream *s)
{
    return !s->answered && !s->held && !s->awaits_inflater;
}

static void pass_on(struct grpc_stream *s, const uint8_t *prefix, struct slice message)
{
    s->in_at += PREFIX_BYTES + grpc_prefix_length(prefix);
    renew_deadline(s);
    s->flow->message(&s->call, message);
}

static void pass_on_inflated(struct grpc_stream *s, const uint8_t *prefix)
{
    struct buf inflated;
    struct err err;
    buf_init(&inflated, 0);
    enum grpc_status status = grpc_inflate(s, prefix, &inflated, &err);
    if (status != GRPC_OK)
        fail(s, status, err.text);
    else if (!s->awaits_inflater)
        pass_on(s, prefix, slice_of(inflated.data, inflated.len));
    buf_release(&inflated);
}

/* No valid streamed request is large, and discarding this one would use up the strangers' time. */
static void turn_out(struct grpc_stream *s)
{
    s->connection->broken |= !intake_knows(s->connection->connection);
    fail(s, GRPC_RESOURCE_EXHAUSTED, "the message is too large for a stream without credentials");
}

/* Delivers the next message, or ends the call because of it. Returns false if it is incomplete. */
static bool deliver_one(struct grpc_stream *s)
{
    char text[TOO_LARGE_BYTES];
    size_t left = s->in.len - s->in_at;
    if (left < PREFIX_BYTES)
        return false;
    const uint8_t *prefix = s->in.data + s->in_at;
    size_t len = grpc_prefix_length(prefix);
    if (len > s->server->options.message_max)
        fail(s, GRPC_RESOURCE_EXHAUSTED, grpc_too_large(s, prefix, text));
    else if (len > BUDGET_LARGE_BYTES && s->sender == SENDER_STRANGER)
        turn_out(s);
    else if (len > left - PREFIX_BYTES)
        return false;
    else if (prefix[0] != 0)
        pass_on_inflated(s, prefix);
    else if (grpc_has_turn(s, len))
        pass_on(s, prefix, slice_of(prefix + PREFIX_BYTES, len));
    return true;
}

/* The rest moves to a buffer of its own size, or one byte could keep megabytes that are not counted.
 * An idle stream keeps no buffer. */
static void drop_delivered(struct grpc_stream *s)
{
    struct buf rest;
    if (!s->answered && 2 * s->in_at < s->in.len)
        return;
    buf_init(&rest, s->in.max);
    if (!s->answered && s->in_at < s->in.len)
        buf_append(&rest, s->in.data + s->in_at, s->in.len - s->in_at);
    buf_release(&s->in);
    s->in = rest;
    s->in_at = 0;
    grpc_count_in(s);
}

void grpc_duplex_deliver(struct grpc_stream *s)
{
    while (may_deliver(s) && deliver_one(s))
        continue;
    drop_delivered(s);
    if (!may_deliver(s))
        return;
    if (!s->ended) {
        nghttp2_session_consume_stream(s->connection->session, s->id, s->withheld);
        s->withheld = 0;
    } else if (s->in.len > 0) {
        fail(s, GRPC_INVALID_ARGUMENT, "the last message of the request is incomplete");
    } else if (!s->end_delivered) {
        s->end_delivered = true;
        s->flow->half_closed(&s->call);
    }
}

void grpc_duplex_data(struct grpc_stream *s, struct slice bytes)
{
    size_t before = s->in.len;
    if (before == 0 ||
        before / LIMIT_HTTP_PACE_BYTES != (before + bytes.len) / LIMIT_HTTP_PACE_BYTES)
        renew_deadline(s);
    s->withheld += bytes.len;
    if (buf_append(&s->in, bytes.data, bytes.len) != 0 || !grpc_count_in(s))
        fail(s, GRPC_UNAVAILABLE, intake_too_much);
    grpc_duplex_deliver(s);
    grpc_backlog_trim(s->server);
}

void grpc_duplex_shed(struct grpc_stream *s)
{
    if (!s->answered)
        fail(s, GRPC_UNAVAILABLE, intake_too_much);
    drop_delivered(s);
}

void grpc_hold(struct grpc_call *call, bool held)
{
    struct grpc_stream *s = (struct grpc_stream *)call;
    bool releases = s->held && !held && !s->released && !grpc_gone(call);
    s->held = held;
    if (!releases)
        return;
    s->released = true;
    renew_deadline(s);
    TAILQ_INSERT_TAIL(&s->server->released, s, released_link);
    grpc_mark(s->connection);
}

void grpc_duplex_resume(struct grpc_stream *s)
{
    renew_deadline(s);
    grpc_duplex_deliver(s);
}

/* Held requests have piled up over many iterations, so the limits on input do not limit this work. */
void grpc_duplex_iterate(struct grpc_server *server)
{
    if (TAILQ_EMPTY(&server->released))
        return;
    uint64_t until_us = clock_now_us() + ITERATION_US;
    do {
        struct grpc_stream *s = TAILQ_FIRST(&server->released);
        TAILQ_REMOVE(&server->released, s, released_link);
        s->released = false;
        if (s->in.len > 0 || s->ended)
            loop_again(server->loop); /* for the hooks that dispatch what the callbacks cause */
        grpc_mark(s->connection);
        grpc_duplex_resume(s);
    } while (!TAILQ_EMPTY(&server->released) && clock_now_us() < until_us);
}

void grpc_duplex_dismiss(struct grpc_stream *s)
{
    if (s->server->quiet && s->duplex && !s->answered && s->flow->dispensable)
        fail(s, GRPC_UNAVAILABLE, "this node is shutting down");
}

void grpc_duplex_look(struct grpc_stream *s, uint64_t now_us)
{
    /* With this status, etcd's clients open a new stream, on which they learn to log in again. */
    if (!s->answered && !grpc_judge_again(s, now_us)) {
        fail(s, GRPC_UNAVAILABLE, "the stream has no valid credentials");
        drop_delivered(s);
    }
    if (s->answered || s->in.len == 0 || now_us <= s->in_due_us)
        return;
    if (may_deliver(s))
        fail(s, GRPC_DEADLINE_EXCEEDED, grpc_request_late);
    else if (s->held && s->flow->dispensable)
        fail(s, GRPC_DEADLINE_EXCEEDED, "timed out waiting for the client to read a response");
    else
        return;
    drop_delivered(s);
}
