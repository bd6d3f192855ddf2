/*
 * Reads that are with the state machine. Its disk may hang (a volume that does not answer), or too
 * many may wait: then their clients are told at their deadlines, and what comes later is dropped.
 */
#include "lib/node/http_kv_internal.h"

enum { READ_LOOK_US = 50000 };

static void look_later(struct node *n)
{
    n->reads_looked = true;
    loop_timer_at(n->read_look, loop_now_us(n->loop) + READ_LOOK_US);
}

static void look(void *node)
{
    struct node *n = node;
    struct client_request *c, *next;
    uint64_t now_us = loop_now_us(n->loop);
    for (c = TAILQ_FIRST(&n->reads); c; c = next) {
        next = TAILQ_NEXT(c, with_state);
        if (c->http && http_request_gone(c->http)) {
            client_request_late(c, ERR_TIMEOUT, "its client has gone");
        } else if (c->http && c->replica.deadline_us <= now_us) {
            n->meters.timeouts++;
            client_request_late(c, ERR_TIMEOUT,
                                reads_hang(n) ? "not read in time: this node's disk does not answer"
                                              : "not read in time: too many reads wait here");
        }
    }
    n->reads_looked = false;
    if (!TAILQ_EMPTY(&n->reads))
        look_later(n);
}

void read_watch_start(struct node *n)
{
    TAILQ_INIT(&n->reads);
    n->read_look = loop_timer_new(n->loop, look, n);
}

void read_watch_stop(struct node *n)
{
    struct client_request *c;
    TAILQ_FOREACH(c, &n->reads, with_state)
    {
        if (c->http)
            client_request_late(c, ERR_SHUTTING_DOWN, "this node shuts down");
    }
}

void read_watch_add(struct client_request *c)
{
    struct node *n = c->node;
    if (TAILQ_EMPTY(&n->reads))
        n->reads_since_us = loop_now_us(n->loop);
    TAILQ_INSERT_TAIL(&n->reads, c, with_state);
    c->watched = true;
    if (!n->reads_looked)
        look_later(n);
}

void read_watch_remove(struct client_request *c)
{
    if (c->watched) {
        TAILQ_REMOVE(&c->node->reads, c, with_state);
        c->watched = false;
        c->node->reads_since_us = loop_now_us(c->node->loop);
    }
}

bool reads_hang(const struct node *n)
{
    return !TAILQ_EMPTY(&n->reads) &&
           loop_now_us(n->loop) > n->reads_since_us + n->options.election_timeout_ms * 1000;
}
