/*
 * The event loop, on top of libuv; see loop.h.
 *
 * An iteration of libuv runs timers, waits, handles events, and runs the check handles. The
 * hooks normally run in the check phase. If a timer has fired, they also run before the wait (in
 * the prepare phase), because the work that the timer produced would otherwise be delayed until
 * the next event.
 */
#include "lib/net/loop.h"

#include <errno.h>
#include <string.h>
#include <uv.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/net_internal.h"

enum {
    /* libuv's clock stops while the machine is suspended, but CLOCK_BOOTTIME does not. A timer
     * therefore checks CLOCK_BOOTTIME at least this often. */
    TIMER_LOOK_US = 1000000,
};

struct hook {
    void (*fn)(void *);
    void *argument;
};

struct clock_cache {
    uint64_t now_us;
    bool stale;
};

struct loop {
    uv_loop_t uv;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle;
    struct hook *hooks[LOOP_STAGES]; /* a removed one leaves a free slot */
    size_t hook_slots[LOOP_STAGES];
    struct clock_cache *clock;
    struct loop_signal *signals;
    bool timers_ran; /* a timer has fired since the hooks last ran */
    int next_stage;  /* this stage and the later ones will run before the next wait */
    bool stopped;
};

struct loop_timer {
    uv_timer_t uv;
    struct loop *loop;
    void (*fn)(void *);
    void *argument;
    uint64_t when_us;
    uint64_t armed_us; /* when libuv's timer fires, or slightly later; UINT64_MAX: not armed */
};

struct loop_wake {
    uv_async_t uv;
    void (*fn)(void *);
    void *argument;
};

struct loop_signal {
    uv_signal_t uv;
    void (*fn)(void *, int);
    void *argument;
    struct loop_signal *next;
};

struct loop_poll {
    uv_poll_t uv;
    void (*fn)(void *, int);
    void *argument;
    int events;
};

static uint64_t clock_refresh(struct clock_cache *c)
{
    c->now_us = clock_now_us();
    c->stale = false;
    return c->now_us;
}

uint64_t loop_now_us(const struct loop *l)
{
    return l->clock->stale ? clock_refresh(l->clock) : l->clock->now_us;
}

static void run_hooks(struct loop *l)
{
    l->timers_ran = false;
    for (int stage = 0; stage < LOOP_STAGES; stage++) {
        l->next_stage = stage + 1;
        for (size_t i = 0; i < l->hook_slots[stage]; i++) {
            /* A hook may add another one, which can move the array. */
            const struct hook h = l->hooks[stage][i];
            if (h.fn)
                h.fn(h.argument);
        }
    }
    l->next_stage = 0; /* the hooks always run after timers and events */
}

static void on_prepare(uv_prepare_t *handle)
{
    struct loop *l = handle->data;
    if (l->timers_ran)
        run_hooks(l);
    l->clock->stale = true;
}

static void on_check(uv_check_t *handle)
{
    struct loop *l = handle->data;
    uv_idle_stop(&l->idle);
    run_hooks(l);
    l->clock->stale = true;
}

static void on_idle([[maybe_unused]] uv_idle_t *handle)
{
    /* an active idle handle is enough to keep the wait from blocking */
}

int loop_new(struct loop **out, struct err *err)
{
    struct loop *l = mem_zalloc(sizeof(*l));
    int code = uv_loop_init(&l->uv);
    if (code < 0) {
        mem_free(l);
        return err_set(err, ERR_IO, "cannot create an event loop: %s", uv_strerror(code));
    }
    l->clock = mem_alloc(sizeof(*l->clock));
    clock_refresh(l->clock);
    l->next_stage = LOOP_STAGES;
    uv_prepare_init(&l->uv, &l->prepare);
    uv_check_init(&l->uv, &l->check);
    uv_idle_init(&l->uv, &l->idle);
    l->prepare.data = l;
    l->check.data = l;
    uv_prepare_start(&l->prepare, on_prepare);
    uv_check_start(&l->check, on_check);
    *out = l;
    return 0;
}

void loop_run(struct loop *l)
{
    l->stopped = false;
    l->clock->stale = true;
    l->next_stage = 0;
    while (!l->stopped)
        uv_run(&l->uv, UV_RUN_DEFAULT);
    l->next_stage = LOOP_STAGES;
}

void loop_stop(struct loop *l)
{
    l->stopped = true;
    uv_stop(&l->uv);
}

static void free_handle(uv_handle_t *handle)
{
    mem_free(handle); /* the handle is the first field of the allocated struct */
}

void loop_free(struct loop *l)
{
    if (!l)
        return;
    for (struct loop_signal *s = l->signals, *next; s; s = next) {
        next = s->next;
        uv_close((uv_handle_t *)&s->uv, free_handle);
    }
    uv_close((uv_handle_t *)&l->prepare, nullptr);
    uv_close((uv_handle_t *)&l->check, nullptr);
    uv_close((uv_handle_t *)&l->idle, nullptr);
    uv_run(&l->uv, UV_RUN_NOWAIT); /* libuv finishes closing handles only in an iteration */
    int code = uv_loop_close(&l->uv);
    ASSERT(code == 0); /* fails if something created on the loop was not freed */
    for (int stage = 0; stage < LOOP_STAGES; stage++)
        mem_free(l->hooks[stage]);
    mem_free(l->clock);
    mem_free(l);
}

/* ---- timers ---- */

static void on_timer(uv_timer_t *handle);

static void arm(struct loop_timer *t, uint64_t now_us)
{
    uint64_t delay_us = t->when_us > now_us ? t->when_us - now_us : 0;
    if (delay_us > TIMER_LOOK_US)
        delay_us = TIMER_LOOK_US;
    t->armed_us = now_us + delay_us;
    uv_timer_start(&t->uv, on_timer, (clock_real_us(delay_us) + 999) / 1000, 0);
}

static void on_timer(uv_timer_t *handle)
{
    struct loop_timer *t = handle->data;
    struct loop *l = t->loop;
    t->armed_us = UINT64_MAX;
    if (t->when_us == UINT64_MAX)
        return;
    uint64_t now_us = clock_refresh(l->clock);
    if (now_us < t->when_us) {
        arm(t, now_us);
        return;
    }
    t->when_us = UINT64_MAX;
    l->timers_ran = true;
    t->fn(t->argument);
}

struct loop_timer *loop_timer_new(struct loop *l, void (*fn)(void *), void *argument)
{
    struct loop_timer *t = mem_zalloc(sizeof(*t));
    uv_timer_init(&l->uv, &t->uv);
    t->uv.data = t;
    t->loop = l;
    t->fn = fn;
    t->argument = argument;
    t->when_us = UINT64_MAX;
    t->armed_us = UINT64_MAX;
    return t;
}

void loop_timer_at(struct loop_timer *t, uint64_t when_us)
{
    t->when_us = when_us;
    /* If the new time is later than the armed one, on_timer fires early and arms the timer
     * again. A deadline that is postponed at every event thus costs nothing. */
    if (when_us < t->armed_us)
        arm(t, loop_now_us(t->loop));
}

void loop_timer_free(struct loop_timer *t)
{
    if (t)
        uv_close((uv_handle_t *)&t->uv, free_handle);
}

/* ---- wake-ups and signals ---- */

static void on_wake(uv_async_t *handle)
{
    struct loop_wake *w = handle->data;
    w->fn(w->argument);
}

struct loop_wake *loop_wake_new(struct loop *l, void (*fn)(void *), void *argument)
{
    struct loop_wake *w = mem_zalloc(sizeof(*w));
    int code = uv_async_init(&l->uv, &w->uv, on_wake);
    ASSERT(code == 0);
    w->uv.data = w;
    w->fn = fn;
    w->argument = argument;
    return w;
}

void loop_wake_send(struct loop_wake *w)
{
    uv_async_send(&w->uv);
}

void loop_wake_free(struct loop_wake *w)
{
    if (w)
        uv_close((uv_handle_t *)&w->uv, free_handle);
}

static void on_signal(uv_signal_t *handle, int signum)
{
    struct loop_signal *s = handle->data;
    s->fn(s->argument, signum);
}

int loop_on_signal(struct loop *l, int signum, void (*fn)(void *, int), void *argument,
                   struct err *err)
{
    struct loop_signal *s = mem_zalloc(sizeof(*s));
    int code = uv_signal_init(&l->uv, &s->uv);
    if (code < 0) {
        mem_free(s);
        return err_set(err, ERR_IO, "cannot watch signals: %s", uv_strerror(code));
    }
    s->uv.data = s;
    s->fn = fn;
    s->argument = argument;
    code = uv_signal_start(&s->uv, on_signal, signum);
    if (code < 0) {
        uv_close((uv_handle_t *)&s->uv, free_handle);
        return err_set(err, ERR_IO, "cannot watch signal %d: %s", signum, uv_strerror(code));
    }
    s->next = l->signals;
    l->signals = s;
    return 0;
}

/* ---- hooks ---- */

void loop_hook_add(struct loop *l, enum loop_stage stage, void (*fn)(void *), void *argument)
{
    size_t i = 0;
    while (i < l->hook_slots[stage] && l->hooks[stage][i].fn)
        i++;
    if (i == l->hook_slots[stage])
        l->hooks[stage] =
            mem_realloc(l->hooks[stage], ++l->hook_slots[stage] * sizeof(struct hook));
    l->hooks[stage][i] = (struct hook){fn, argument};
}

void loop_hook_remove(struct loop *l, enum loop_stage stage, void (*fn)(void *), void *argument)
{
    for (size_t i = 0; i < l->hook_slots[stage]; i++) {
        struct hook *h = &l->hooks[stage][i];
        if (h->fn == fn && h->argument == argument)
            *h = (struct hook){nullptr, nullptr};
    }
}

void loop_every_iteration(struct loop *l, void (*fn)(void *), void *argument)
{
    loop_hook_add(l, LOOP_ITERATE, fn, argument);
}

void loop_again(struct loop *l)
{
    uv_idle_start(&l->idle, on_idle);
}

void loop_reach(struct loop *l, enum loop_stage stage)
{
    if ((int)stage < l->next_stage)
        loop_again(l);
}

/* ---- descriptors ---- */

static void on_poll(uv_poll_t *handle, int status, int events)
{
    struct loop_poll *p = handle->data;
    int seen = 0;
    if (status < 0) {
        /* libuv has stopped watching. */
        p->events = 0;
        seen = POLL_ERROR;
    }
    if (events & (UV_READABLE | UV_DISCONNECT))
        seen |= POLL_READ;
    if (events & UV_WRITABLE)
        seen |= POLL_WRITE;
    p->fn(p->argument, seen);
}

int loop_poll_new(struct loop *l, int fd, void (*fn)(void *, int), void *argument,
                  struct loop_poll **out, struct err *err)
{
    struct loop_poll *p = mem_zalloc(sizeof(*p));
    int code = uv_poll_init(&l->uv, &p->uv, fd);
    if (code < 0) {
        mem_free(p);
        return err_set(err, ERR_IO, "cannot watch a descriptor: %s", uv_strerror(code));
    }
    p->uv.data = p;
    p->fn = fn;
    p->argument = argument;
    *out = p;
    return 0;
}

void loop_poll_set(struct loop_poll *p, int events)
{
    if (p->events == events)
        return;
    p->events = events;
    int uv_events =
        (events & POLL_READ ? UV_READABLE : 0) | (events & POLL_WRITE ? UV_WRITABLE : 0);
    int code = uv_poll_start(&p->uv, uv_events, on_poll);
    ASSERT(code == 0);
}

int loop_poll_events(const struct loop_poll *p)
{
    return p->events;
}

void loop_poll_free(struct loop_poll *p)
{
    if (p)
        uv_close((uv_handle_t *)&p->uv, free_handle);
}
