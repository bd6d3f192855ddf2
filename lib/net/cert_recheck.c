/*
 * Ends the calls that have outlived their client's certificate. A call is judged only when it
 * begins, but a watch may last for months, and meanwhile a certificate can expire, lose its
 * authority, or cease to be a member's.
 *
 * Each connection with a certificate is therefore reviewed once a second. If the certificate has
 * lost some of its standing (tls_peer_standing), calls in progress have until the next review to
 * finish. After that the connection is closed, so that the client presents its current certificate
 * or learns why it is refused.
 */
#include "lib/base/clock.h"
#include "lib/net/connection_internal.h"
#include "lib/net/tls/tls.h"

enum {
    REVIEW_US = 1000000,
    /* New authorities make each review verify a chain, and thousands of those would cause an
     * election. So reviews take this long at a time, and then pause at least as long. */
    ITERATION_US = 5000,
};

static void schedule(struct connection *c)
{
    c->review.due_us = loop_now_us(c->threads->home.loop) + REVIEW_US;
    TAILQ_INSERT_TAIL(&c->threads->reviewed, c, review.link);
}

void cert_recheck_input(struct connection *c)
{
    c->review.standing |= tls_peer_standing(c->tls, c->peer);
    if (c->review.due_us != 0)
        return;
    schedule(c);
    if (c == TAILQ_FIRST(&c->threads->reviewed))
        loop_timer_at(c->threads->recheck_timer, c->review.due_us);
}

void cert_recheck_leave(struct connection *c)
{
    if (c->review.due_us != 0)
        TAILQ_REMOVE(&c->threads->reviewed, c, review.link);
    c->review.due_us = 0;
}

/* This may close the connection. */
static void review(struct connection *c)
{
    const struct connection_protocol *p = c->protocol;
    unsigned standing = tls_peer_standing(c->tls, c->peer);
    bool outlived = c->review.lost_us != 0 && p->busy_since_us &&
                    p->busy_since_us(c->self) <= c->review.lost_us;
    c->review.lost_us = c->review.standing & ~standing ? clock_now_us() : 0;
    c->review.standing = standing;
    if (outlived)
        p->ended(c->self, true);
}

void cert_recheck_due(void *threads)
{
    struct io_threads *t = threads;
    uint64_t now_us = loop_now_us(t->home.loop), end_us = clock_now_us() + ITERATION_US;
    struct connection *c;
    while ((c = TAILQ_FIRST(&t->reviewed)) != nullptr && c->review.due_us <= now_us &&
           clock_now_us() < end_us) {
        cert_recheck_leave(c);
        schedule(c);
        review(c);
    }
    uint64_t rested_us = clock_now_us() + ITERATION_US;
    if (c)
        loop_timer_at(t->recheck_timer,
                      c->review.due_us > rested_us ? c->review.due_us : rested_us);
}
