/*
 * Compressed requests (https://github.com/grpc/grpc/blob/master/doc/compression.md).
 *
 * A few kilobytes can stand for megabytes, so the limits on input do not limit this work. The server
 * therefore inflates one message at a time, and stops after ITERATION_US in each loop iteration. That
 * includes the handler's time, because decoding may cost more than inflating. Every message waits for
 * its turn in its compressed form, and the connections take turns, one message each. Uncompressed
 * messages that are large or streamed join that queue when too many complete in one iteration.
 */
#include <bsd/sys/endian.h>

#include "lib/base/clock.h"
#include "lib/net/grpc/grpc_server_internal.h"
#include "lib/net/grpc/gzip.h"

static void enqueue(struct grpc_stream *s)
{
    struct grpc_connection *c = s->connection;
    if (TAILQ_EMPTY(&c->compressed))
        TAILQ_INSERT_TAIL(&s->server->inflater.waiting, c, compressed_link);
    TAILQ_INSERT_TAIL(&c->compressed, s, compressed_link);
    s->awaits_inflater = true;
    loop_again(s->server->loop);
}

/* Also moves the connection behind the others. */
static void dequeue(struct grpc_stream *s)
{
    struct grpc_connection *c = s->connection;
    struct grpc_connections *waiting = &s->server->inflater.waiting;
    s->awaits_inflater = false;
    TAILQ_REMOVE(&c->compressed, s, compressed_link);
    TAILQ_REMOVE(waiting, c, compressed_link);
    if (!TAILQ_EMPTY(&c->compressed))
        TAILQ_INSERT_TAIL(waiting, c, compressed_link);
}

static void vacate(struct grpc_inflater *f)
{
    f->stream = nullptr;
    buf_release(&f->out);
}

static void occupy(struct grpc_inflater *f, struct grpc_stream *s)
{
    if (!f->gzip)
        f->gzip = gzip_new();
    gzip_reset(f->gzip);
    buf_init(&f->out, s->server->options.message_max);
    f->stream = s;
}

/* Continues the inflater's message until it is done, or the time of this iteration is used up. */
static int run(struct grpc_inflater *f, struct slice in, bool *done, struct err *err)
{
    int code;
    do
        code = gzip_step(f->gzip, in, &f->out, done, err);
    while (code == 0 && !*done && clock_now_us() < f->until_us);
    return code;
}

static enum grpc_status check_flag(const struct grpc_stream *s, uint8_t flag, struct err *err)
{
    if (flag != 1) {
        err_set(err, ERR_BAD_REQUEST, "the compression flag of a message must be 0 or 1");
        return GRPC_INTERNAL;
    }
    if (s->encoding == ENCODING_IDENTITY) {
        err_set(err, ERR_BAD_REQUEST,
                "a message has the compression flag, but grpc-encoding names no compression");
        return GRPC_INTERNAL;
    }
    if (s->encoding == ENCODING_UNKNOWN) {
        err_set(err, ERR_BAD_REQUEST,
                "the compression that grpc-encoding names is not supported; use gzip or identity");
        return GRPC_UNIMPLEMENTED;
    }
    return GRPC_OK;
}

/* A gzip member ends with its inflated size (RFC 1952), which is only a hint until it has been verified. */
static size_t announced_size(struct slice in, size_t most)
{
    if (in.len < sizeof(uint32_t))
        return 0;
    size_t size = le32dec(in.data + in.len - sizeof(uint32_t));
    return size < most ? size : most;
}

/* Inflates for one loop iteration, and then judges the output so far. */
static enum grpc_status advance(struct grpc_stream *s, struct slice in, bool *done, struct err *err)
{
    struct grpc_inflater *f = &s->server->inflater;
    int code = run(f, in, done, err);
    if (code == ERR_TOO_LARGE) {
        err_set(err, code, "grpc: received message larger than max (%zu) after decompression",
                f->out.max);
        return GRPC_RESOURCE_EXHAUSTED;
    }
    if (code != 0)
        return GRPC_INTERNAL;
    enum grpc_status status = grpc_screen(s, f->out.len, announced_size(in, f->out.max), err);
    if (status != GRPC_OK || intake_fits(&s->server->intake, s->sender, s->in_counted, f->out.len))
        return status;
    err_set(err, ERR_OVERLOADED, "%s", intake_too_much);
    return GRPC_UNAVAILABLE;
}

enum grpc_status grpc_inflate(struct grpc_stream *s, const uint8_t *prefix, struct buf *out,
                              struct err *err)
{
    struct grpc_inflater *f = &s->server->inflater;
    enum grpc_status status = check_flag(s, prefix[0], err);
    bool done = false;
    if (status != GRPC_OK)
        return status;
    if (f->stream == s)
        status =
            advance(s, slice_of(prefix + PREFIX_BYTES, grpc_prefix_length(prefix)), &done, err);
    if (status == GRPC_OK && !done) {
        enqueue(s);
        return GRPC_OK;
    }
    if (status == GRPC_OK) {
        *out = f->out;
        buf_init(&f->out, 0);
    }
    vacate(f);
    return status;
}

/* One read can bring thousands of streamed messages, so those count however small they are. */
bool grpc_has_turn(struct grpc_stream *s, size_t bytes)
{
    struct grpc_inflater *f = &s->server->inflater;
    if (f->stream == s ? !s->duplex || clock_now_us() < f->until_us
                       : decode_budget_allows(&s->server->decoding, s->duplex ? SIZE_MAX : bytes))
        return true;
    if (f->stream == s)
        vacate(f);
    enqueue(s);
    return false;
}

void grpc_inflate_iterate(struct grpc_server *server)
{
    struct grpc_inflater *f = &server->inflater;
    if (TAILQ_EMPTY(&f->waiting))
        return;
    f->until_us = clock_now_us() + ITERATION_US;
    do {
        if (!f->stream)
            occupy(f, TAILQ_FIRST(&TAILQ_FIRST(&f->waiting)->compressed));
        struct grpc_stream *s = f->stream;
        struct connection *connection = s->connection->connection;
        uint64_t began_us = clock_now_us();
        dequeue(s);
        loop_again(server->loop); /* for the hooks that dispatch what the handler causes */
        grpc_mark(s->connection);
        if (s->duplex)
            grpc_duplex_resume(s);
        else
            grpc_hand_over(s);
        intake_charge(connection, began_us);
        if (f->stream == s && !s->awaits_inflater) /* the call has been answered or held */
            vacate(f);
    } while (!TAILQ_EMPTY(&f->waiting) && clock_now_us() < f->until_us);
}

void grpc_inflate_leave(struct grpc_stream *s)
{
    if (s->awaits_inflater)
        dequeue(s);
    if (s->server->inflater.stream == s)
        vacate(&s->server->inflater);
}
