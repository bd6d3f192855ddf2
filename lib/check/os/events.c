/*
 * The part of libuv that net/loop.c uses, with the phases of its iterations. The real library would need epoll,
 * io_uring and a signal pipe that all processes share.
 */
#include <poll.h>
#include <stdlib.h>
#include <uv.h>

#include "lib/check/os/os_internal.h"

enum kind { TIMER, IDLE, PREPARE, POLL, WAKE, SIGNAL, CHECK, KINDS };

struct handle {
    TAILQ_ENTRY(handle) link;
    struct event_loop *loop;
    void *uv;
    bool active, closing;
    uint64_t due;
    int number; /* a descriptor or a signal */
    short events, revents;
    union {
        uv_timer_cb timer;
        uv_idle_cb idle;
        uv_prepare_cb prepare;
        uv_poll_cb poll;
        uv_async_cb wake;
        uv_signal_cb signal;
        uv_check_cb check;
    } call;
    uv_close_cb closed;
};

struct event_loop {
    TAILQ_HEAD(, handle) handles[KINDS];
    struct os_thread *thread;
    bool stops, closes;
};

/* NOLINTBEGIN(bugprone-macro-parentheses): `h` is declared */
#define EACH(h, l, kind)                                                                           \
    for (struct handle *h = TAILQ_FIRST(&(l)->handles[kind]); h; h = TAILQ_NEXT(h, link))
/* NOLINTEND(bugprone-macro-parentheses) */

static struct handle *handle_of(void *uv)
{
    return ((uv_handle_t *)uv)->u.reserved[0];
}

static int add(const uv_loop_t *loop, void *uv, enum kind kind)
{
    struct handle *h = os_alloc(sizeof(*h));
    h->loop = loop->data;
    h->uv = uv;
    TAILQ_INSERT_TAIL(&h->loop->handles[kind], h, link);
    ((uv_handle_t *)uv)->u.reserved[0] = h;
    return 0;
}

static struct handle *start(void *uv)
{
    handle_of(uv)->active = true;
    return handle_of(uv);
}

/* ---- an iteration ---- */

/* Returns the time of the first event. */
static uint64_t look(const struct event_loop *l)
{
    uint64_t first = l->stops || l->closes ? 0 : OS_NEVER;
    EACH(h, l, TIMER)
        first = h->active ? os_earlier(first, h->due) : first;
    EACH(h, l, IDLE)
        first = h->active ? 0 : first;
    EACH(h, l, WAKE)
        first = h->active ? 0 : first;
    EACH(h, l, SIGNAL)
        first = h->active && h->number == os_process()->signal ? 0 : first;
    EACH(h, l, POLL) {
        h->revents = 0;
        if (h->active)
            first = os_earlier(first, socket_ready_at(h->number, h->events, &h->revents, true));
    }
    return first;
}

static void dispatch(const struct event_loop *l)
{
    EACH(h, l, POLL) {
        int seen = h->active ? h->revents & (h->events | POLLERR) : 0;
        h->active &= !(seen & POLLERR);
        if (seen & POLLERR)
            h->call.poll(h->uv, UV_EBADF, 0);
        else if (seen)
            h->call.poll(h->uv, 0,
                         (seen & POLLIN ? UV_READABLE : 0) | (seen & POLLOUT ? UV_WRITABLE : 0));
    }
    EACH(h, l, WAKE) {
        if (h->active) {
            h->active = false;
            h->call.wake(h->uv);
        }
    }
    EACH(h, l, SIGNAL) {
        if (h->active && h->number == os_process()->signal) {
            os_process()->signal = 0;
            h->call.signal(h->uv, h->number);
        }
    }
}

static void finish_closing(struct event_loop *l)
{
    l->closes = false;
    for (int kind = 0; kind < KINDS; kind++) {
        for (struct handle *h = TAILQ_FIRST(&l->handles[kind]), *next; h; h = next) {
            next = TAILQ_NEXT(h, link);
            if (!h->closing)
                continue;
            TAILQ_REMOVE(&l->handles[kind], h, link);
            if (h->closed)
                h->closed(h->uv);
            free(h);
        }
    }
}

static void iterate(struct event_loop *l, bool waits)
{
    os_process()->usage.iterations++;
    EACH(h, l, TIMER) {
        if (h->active && h->due <= os.now) {
            h->active = false;
            h->call.timer(h->uv);
        }
    }
    EACH(h, l, IDLE)
        if (h->active)
            h->call.idle(h->uv);
    EACH(h, l, PREPARE)
        if (h->active)
            h->call.prepare(h->uv);
    /* It blocks even if an event is ready, so that a loop that spins lets the others run. */
    for (uint64_t first = look(l); waits;) {
        thread_block(first);
        first = look(l);
        waits = first > os.now;
    }
    dispatch(l);
    EACH(h, l, CHECK)
        if (h->active)
            h->call.check(h->uv);
    if (l->closes)
        finish_closing(l);
}

WRAP(int, uv_run, uv_loop_t *loop, uv_run_mode mode)
{
    struct event_loop *l = loop->data;
    l->thread = os.current;
    do
        iterate(l, mode == UV_RUN_DEFAULT);
    while (mode == UV_RUN_DEFAULT && !l->stops);
    l->stops = false;
    return 0;
}

/* ---- loops and handles ---- */

WRAP(int, uv_loop_init, uv_loop_t *loop)
{
    struct event_loop *l = loop->data = os_alloc(sizeof(*l));
    for (int kind = 0; kind < KINDS; kind++)
        TAILQ_INIT(&l->handles[kind]);
    return 0;
}

WRAP(int, uv_loop_close, uv_loop_t *loop)
{
    const struct event_loop *l = loop->data;
    for (int kind = 0; kind < KINDS; kind++)
        if (!TAILQ_EMPTY(&l->handles[kind]))
            return UV_EBUSY;
    return 0;
}

WRAP(void, uv_stop, uv_loop_t *loop)
{
    ((struct event_loop *)loop->data)->stops = true;
}

WRAP(void, uv_close, uv_handle_t *uv, uv_close_cb closed)
{
    struct handle *h = handle_of(uv);
    h->active = false;
    h->closing = h->loop->closes = true;
    h->closed = closed;
}

WRAP(int, uv_timer_init, uv_loop_t *loop, uv_timer_t *uv)
{
    return add(loop, uv, TIMER);
}

WRAP(int, uv_timer_start, uv_timer_t *uv, uv_timer_cb call, uint64_t ms, uint64_t)
{
    start(uv)->call.timer = call;
    handle_of(uv)->due = clock_after(ms * OS_MS);
    return 0;
}

WRAP(int, uv_idle_init, uv_loop_t *loop, uv_idle_t *uv)
{
    return add(loop, uv, IDLE);
}

WRAP(int, uv_idle_start, uv_idle_t *uv, uv_idle_cb call)
{
    start(uv)->call.idle = call;
    return 0;
}

WRAP(int, uv_idle_stop, uv_idle_t *uv)
{
    handle_of(uv)->active = false;
    return 0;
}

WRAP(int, uv_prepare_init, uv_loop_t *loop, uv_prepare_t *uv)
{
    return add(loop, uv, PREPARE);
}

WRAP(int, uv_prepare_start, uv_prepare_t *uv, uv_prepare_cb call)
{
    start(uv)->call.prepare = call;
    return 0;
}

WRAP(int, uv_check_init, uv_loop_t *loop, uv_check_t *uv)
{
    return add(loop, uv, CHECK);
}

WRAP(int, uv_check_start, uv_check_t *uv, uv_check_cb call)
{
    start(uv)->call.check = call;
    return 0;
}

WRAP(int, uv_poll_init, uv_loop_t *loop, uv_poll_t *uv, int fd)
{
    add(loop, uv, POLL);
    handle_of(uv)->number = fd;
    return 0;
}

WRAP(int, uv_poll_start, uv_poll_t *uv, int events, uv_poll_cb call)
{
    struct handle *h = handle_of(uv);
    h->call.poll = call;
    h->events = (short)((events & UV_READABLE ? POLLIN : 0) | (events & UV_WRITABLE ? POLLOUT : 0));
    h->active = events != 0;
    return 0;
}

WRAP(int, uv_async_init, uv_loop_t *loop, uv_async_t *uv, uv_async_cb call)
{
    add(loop, uv, WAKE);
    handle_of(uv)->call.wake = call;
    return 0;
}

WRAP(int, uv_async_send, uv_async_t *uv)
{
    thread_wake(start(uv)->loop->thread, os.now);
    return 0;
}

WRAP(int, uv_signal_init, uv_loop_t *loop, uv_signal_t *uv)
{
    return add(loop, uv, SIGNAL);
}

WRAP(int, uv_signal_start, uv_signal_t *uv, uv_signal_cb call, int signum)
{
    start(uv)->call.signal = call;
    handle_of(uv)->number = signum;
    return 0;
}
