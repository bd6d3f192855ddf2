/*
 * The requests of a channel that go to a numeric address over HTTP/1.1 without TLS. They are written and read here, because a transfer of libcurl costs
 * more than the node's work for a small request. The connections are kept in a pool, and are watched by the channel's epoll.
 */
#ifndef RAFTKV_BENCH_LANE_INTERNAL_H
#define RAFTKV_BENCH_LANE_INTERNAL_H

#include <bsd/sys/queue.h>

#include "lib/bench/channel_internal.h"
#include "lib/net/http/reply_reader.h"

struct lane;

struct lane_call {
    /* The owner sets these before lane_send, and the lane borrows them until it returns the call. */
    const char *node;
    struct buf head; /* up to and including the empty line */
    struct slice body;
    bool fresh; /* it prefers a new connection */
    /* The result. The lane sets `code`, `sent` and `status` of the reply. */
    struct channel_reply *reply;
    struct buf *reply_body;
    struct reply_reader reader;

    /* The rest is private. */
    TAILQ_ENTRY(lane_call) link;
    struct lane_connection *connection;
    uint64_t deadline_us;
    size_t written;
};

struct lane *lane_new(int epoll, unsigned connections, uint32_t timeout_ms, uint32_t connect_ms);
void lane_free(struct lane *l); /* drops the calls in flight */
void lane_set_connections(struct lane *l, unsigned connections);
bool lane_reaches(struct lane *l, const char *url);
void lane_send(struct lane *l, struct lane_call *call);
/* Handles an event of the epoll, and returns false if it is not the lane's. */
bool lane_act_on(struct lane *l, uint64_t data, uint32_t events);
uint64_t lane_due_us(const struct lane *l);  /* the latest time to call lane_take */
struct lane_call *lane_take(struct lane *l); /* returns a call that has ended, or NULL */

#endif
