/*
 * The event loop of one thread: timers, wake-ups from other threads, signals, and hooks that run
 * in each loop iteration. It is a wrapper around libuv.
 *
 * The rest of lib/net builds on it: the HTTP and gRPC servers, the HTTP client, name resolution
 * and the transport of messages to peers. They carry requests and messages without acting on
 * their contents.
 */
#ifndef RAFTKV_NET_LOOP_H
#define RAFTKV_NET_LOOP_H

#include <stdint.h>

#include "lib/base/err.h"

struct loop;
struct loop_timer;
struct loop_wake;

int loop_new(struct loop **out, struct err *err);
void loop_free(struct loop *l); /* everything created on the loop must have been freed */
void loop_run(struct loop *l);  /* runs until loop_stop is called */
void loop_stop(struct loop *l);

/* Returns the time (CLOCK_BOOTTIME, in µs) from a cache that is refreshed in each iteration and
 * after each wait. This is cheap; call clock_now_us where a decision needs the exact time. */
uint64_t loop_now_us(const struct loop *l);

struct loop_timer *loop_timer_new(struct loop *l, void (*fn)(void *), void *argument);
/* Makes the timer fire once at `when_us` (CLOCK_BOOTTIME), replacing any earlier setting.
 * UINT64_MAX turns it off. The resolution is 1 ms, and a timer never fires early. */
void loop_timer_at(struct loop_timer *t, uint64_t when_us);
void loop_timer_free(struct loop_timer *t);

/* Any thread may call loop_wake_send. The function then runs on the loop's thread, once for any
 * number of earlier sends. */
struct loop_wake *loop_wake_new(struct loop *l, void (*fn)(void *), void *argument);
void loop_wake_send(struct loop_wake *w);
void loop_wake_free(struct loop_wake *w);

/* Adds a hook that runs at the end of every iteration, after all of its events were handled.
 * This is where the work that those events produced is dispatched. Up to eight hooks may be
 * added. */
void loop_every_iteration(struct loop *l, void (*fn)(void *), void *argument);

/* Calls `fn` on the loop's thread when the signal arrives. Used for SIGTERM and SIGINT. */
int loop_on_signal(struct loop *l, int signum, void (*fn)(void *, int), void *argument,
                   struct err *err);

#endif
