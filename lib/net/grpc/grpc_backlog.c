/*
 * Makes room when the queued renewals of all streams exceed their share. Ending the stream that happens to
 * grow last would let one client cost the others their leases. Streams are therefore ranked by the bytes that
 * their connection has queued, multiplied by the time since they last made progress.
 */
#include <stdlib.h>

#include "lib/net/grpc/grpc_server_internal.h"

enum {
    USUAL_WAIT_US = 100000, /* added to every wait, so that short ones hardly differ */
    FREED_PART = 4,         /* of the share, so that ranking is seldom needed */
};

struct backlog {
    struct grpc_stream *stream;
    uint64_t weight;
};

static size_t queued(const struct grpc_stream *s)
{
    return s->sender == SENDER_RENEWALS ? s->in_counted : 0;
}

static void list_backlogs(const struct grpc_connection *c, uint64_t now_us, struct buf *out)
{
    uint64_t bytes = 0;
    for (const struct grpc_stream *s = TAILQ_FIRST(&c->streams); s; s = TAILQ_NEXT(s, link))
        bytes += queued(s);
    for (struct grpc_stream *s = TAILQ_FIRST(&c->streams); s; s = TAILQ_NEXT(s, link)) {
        const struct backlog b = {s, bytes * (now_us + QUIET_US - s->in_due_us + USUAL_WAIT_US)};
        if (queued(s) > 0)
            buf_append(out, &b, sizeof(b));
    }
}

static int heavier_first(const void *a, const void *b)
{
    const struct backlog *x = a, *y = b;
    return (x->weight < y->weight) - (x->weight > y->weight);
}

void grpc_backlog_trim(struct grpc_server *server)
{
    const uint64_t *used = &server->intake.bytes[SENDER_RENEWALS];
    const uint64_t most = server->intake.bytes_max[SENDER_RENEWALS];
    struct buf list;
    if (*used <= most)
        return;
    buf_init(&list, SIZE_MAX / 8);
    for (struct grpc_connection *c = TAILQ_FIRST(&server->connections); c; c = TAILQ_NEXT(c, link))
        list_backlogs(c, loop_now_us(server->loop), &list);
    struct backlog *all = (void *)list.data;
    const size_t count = list.len / sizeof(*all);
    if (count > 0)
        qsort(all, count, sizeof(*all), heavier_first);
    for (size_t i = 0; i < count && *used > most - most / FREED_PART; i++)
        grpc_duplex_shed(all[i].stream);
    buf_release(&list);
}
