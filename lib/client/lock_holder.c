/* The renewal of a lock, and the watch of its key; see lock_holder.h. */
#include "lib/client/lock_holder.h"

#include <time.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/client/coordinate.h"
#include "lib/client/retry_internal.h"
#include "lib/client/watch.h"

enum {
    RETRY_US = 50 * 1000,
    REFUSED_RETRY_US = 500 * 1000, /* a node must check each wrong password */
    WATCH_AFTER_US = 200 * 1000,   /* a short hold ends before its key is watched */
    WATCH_RETRY_US = 1000 * 1000,
};

void lock_holder_init(struct lock_holder *h, struct slice key, uint64_t ttl_ms,
                      void (*changed)(void *argument), void *argument)
{
    *h = (struct lock_holder){.key = key,
                              .ttl_ms = ttl_ms,
                              .changed = changed,
                              .argument = argument,
                              .mutex = PTHREAD_MUTEX_INITIALIZER,
                              .ended = PTHREAD_COND_INITIALIZER};
}

static int await_grant(struct lock_holder *h, struct client *c, struct slice value,
                       uint64_t wait_ms, struct client_reply *reply, struct err *err)
{
    struct client_life life = {.ttl_ms = h->ttl_ms};
    int code = client_lock(c, h->key, value, life, wait_ms, reply, err);
    if (code == ERR_UNKNOWN && client_is_stopped(c)) {
        bool (*stop)(void *argument) = c->stop;
        c->stop = nullptr;
        code = client_lock_settle(c, h->key, value, life, reply, err);
        c->stop = stop;
        if (code != 0 && code != ERR_PRECONDITION_FAILED && code != ERR_LEASE_UNKNOWN)
            code = ERR_UNKNOWN;
    }
    if (code != 0)
        return code;
    h->version = reply->version;
    h->lease = reply->lease;
    h->renewed_us = reply->sent_us;
    return 0;
}

static int renew(struct lock_holder *h, struct client *c, struct client_reply *reply,
                 struct err *err)
{
    const size_t others = c->fences.len;
    int code = client_fence_add(c, h->key, h->version, err);
    code = code ? code : client_lease_renew(c, h->lease, reply, err);
    c->fences.len = others;
    if (code == 0)
        h->renewed_us = reply->sent_us;
    return code;
}

static uint64_t left_ms(const struct client *c, uint64_t start_us, uint64_t wait_ms)
{
    uint64_t passed_ms = (clock_now_us() - start_us) / 1000;
    return passed_ms < wait_ms && !client_is_stopped(c) ? wait_ms - passed_ms : 0;
}

/* An outage may begin between the grant and the first renewal, when the caller is still waiting. */
int lock_holder_acquire(struct lock_holder *h, struct client *c, struct slice value,
                        uint64_t wait_ms, struct client_reply *reply, struct err *err)
{
    const uint64_t start_us = clock_now_us();
    int code = await_grant(h, c, value, wait_ms, reply, err);
    while (code == 0 && clock_now_us() - h->renewed_us >= h->ttl_ms * 1000 / 3 &&
           left_ms(c, start_us, wait_ms) > 0) {
        int renewal = renew(h, c, reply, nullptr);
        if (renewal == ERR_LEASE_UNKNOWN || renewal == ERR_PRECONDITION_FAILED)
            code = await_grant(h, c, value, left_ms(c, start_us, wait_ms), reply, err);
        else if (renewal == ERR_UNKNOWN || client_is_outage(renewal, reply))
            client_rest(c, RETRY_US / 1000);
        else
            break;
    }
    return code;
}

/* New credentials may still arrive in their file before the lease ends. */
static bool is_final_denial(const struct client *c, int code)
{
    return code == ERR_FORBIDDEN || (code == ERR_UNAUTHENTICATED && !identity_is_renewable(c));
}

int lock_holder_renew(struct lock_holder *h, struct client *c, struct client_reply *reply,
                      struct err *err)
{
    client_fences_clear(c);
    int code = renew(h, c, reply, err);
    if (code == ERR_LEASE_UNKNOWN || code == ERR_PRECONDITION_FAILED)
        h->taken = true;
    h->denied = is_final_denial(c, code);
    return code;
}

/* The margin allows for clocks that run at different rates, and for the holder's reaction. */
uint64_t lock_holder_deadline_us(const struct lock_holder *h)
{
    uint64_t ttl_us = h->ttl_ms * 1000;
    return h->renewed_us + ttl_us - ttl_us / 25;
}

/* It sleeps in steps, because the timeout does not count the time in which the machine is
 * suspended. */
bool lock_holder_sleep_until(struct lock_holder *h, uint64_t until_us)
{
    pthread_mutex_lock(&h->mutex);
    for (uint64_t now_us; !h->over && (now_us = clock_now_us()) < until_us;) {
        struct timespec at;
        clock_gettime(CLOCK_MONOTONIC, &at);
        uint64_t us = until_us - now_us < 1000000 ? until_us - now_us : 1000000;
        uint64_t ns = (uint64_t)at.tv_nsec + us * 1000;
        at.tv_sec += (time_t)(ns / 1000000000);
        at.tv_nsec = (long)(ns % 1000000000);
        pthread_cond_clockwait(&h->ended, &h->mutex, CLOCK_MONOTONIC, &at);
    }
    pthread_mutex_unlock(&h->mutex);
    return !h->over;
}

void lock_holder_end(struct lock_holder *h)
{
    pthread_mutex_lock(&h->mutex);
    h->over = true;
    pthread_cond_broadcast(&h->ended);
    pthread_mutex_unlock(&h->mutex);
}

static bool is_over(void *hold)
{
    return ((struct lock_holder *)hold)->over;
}

void lock_holder_keep_renewing(struct lock_holder *h, struct client *c, struct client_reply *reply)
{
    uint64_t third_ms = h->ttl_ms / 3, at_us = h->renewed_us + third_ms * 1000;
    struct err err;
    client_set_stop(c, is_over, h);
    if (third_ms < c->timeout_ms)
        client_set_timeout(c, (uint32_t)third_ms);
    while (!h->taken && !h->denied && lock_holder_sleep_until(h, at_us)) {
        int code = lock_holder_renew(h, c, reply, &err);
        if (code == 0 || !h->over)
            err_caused(&h->trouble, code, code == 0 ? CAUSE_NONE : err.cause, "%s",
                       code == 0 ? "" : err.text);
        uint64_t retry_us = client_denied(code) ? REFUSED_RETRY_US : RETRY_US;
        at_us = code == 0 ? h->renewed_us + third_ms * 1000 : clock_now_us() + retry_us;
        h->changed(h->argument);
    }
}

/* Notices a deleted or overwritten key at once, and not only at the next renewal. */
void lock_holder_keep_watching(struct lock_holder *h, struct client *c, struct client_reply *reply)
{
    struct client_watch_options wanted = {.key = h->key, .from = h->version + 1, .no_values = true};
    struct client_watch *watch = client_watch_new(c, &wanted);
    client_set_stop(c, is_over, h);
    for (uint64_t at_us = clock_now_us() + WATCH_AFTER_US;
         !h->taken && lock_holder_sleep_until(h, at_us);) {
        struct reply_events events;
        int code = client_watch_next(watch, reply, &events, nullptr);
        if (code == 0 && events.count > 0) {
            h->taken = true;
            h->changed(h->argument);
        }
        if (code == 0)
            reply_events_release(&events);
        else
            at_us = clock_now_us() + WATCH_RETRY_US;
        if (is_final_denial(c, code)) /* the next renewal decides */
            break;
        if (code == ERR_COMPACTED) { /* the renewals cover the gap */
            client_watch_free(watch);
            wanted.from = CLIENT_NOW;
            watch = client_watch_new(c, &wanted);
        }
    }
    client_watch_free(watch);
}
