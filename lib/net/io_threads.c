/* The loops that serve sockets, and their mailboxes; see connection_internal.h. */
#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/connection_internal.h"

/* The home loop handles this much in one iteration, so that it soon returns to the members. */
enum { ITERATION_MESSAGES = 1024, ITERATION_BYTES = 2 << 20, ITERATION_US = 25000 };
enum { UNDELIVERED_BYTES = 4 * ITERATION_BYTES };

/* ---- messages ---- */

struct io_message *io_message_new(struct connection *c, enum io_kind kind, size_t len,
                                  size_t capacity)
{
    struct io_message *m = mem_alloc(sizeof(*m) + capacity);
    m->connection = c;
    m->kind = kind;
    m->len = len;
    m->data = m->bytes;
    return m;
}

void io_message_free(struct io_message *m)
{
    if (m->data != m->bytes)
        mem_free(m->data);
    mem_free(m);
}

/* This does not use loop_wake_send, because libuv makes the woken loop spin until the sender has
 * returned from its system call. On a busy machine that costs a tenth of its time. */
static void deliver(struct io_messages *messages, struct io_loop *to)
{
    if (STAILQ_EMPTY(messages))
        return;
    pthread_mutex_lock(&to->lock);
    bool announced = !STAILQ_EMPTY(&to->inbox);
    STAILQ_CONCAT(&to->inbox, messages);
    pthread_mutex_unlock(&to->lock);
    if (!announced)
        ASSERT(eventfd_write(to->bell, 1) == 0);
}

static void take_inbox(void *io_loop, int)
{
    struct io_loop *io = io_loop;
    eventfd_read(io->bell, &(eventfd_t){}); /* first, so that no later announcement is lost */
    pthread_mutex_lock(&io->lock);
    STAILQ_CONCAT(&io->received, &io->inbox);
    pthread_mutex_unlock(&io->lock);
}

static void handle(struct io_loop *io, struct io_message *m)
{
    if (m->kind == IO_WRITE) {
        socket_write(m);
        return;
    }
    if (m->kind == IO_STOP)
        loop_stop(io->loop);
    else if (m->kind < IO_STOP)
        socket_command(io, m->connection, m->kind, m->len);
    else
        connection_report(m->connection, m->kind, m->data, m->len);
    io_message_free(m);
}

/* ---- an iteration of a loop ---- */

bool io_may_read(struct io_loop *io)
{
    if (io != &io->threads->home)
        return atomic_load(&io->threads->undelivered) < UNDELIVERED_BYTES;
    uint64_t now_us = clock_now_us();
    if (io->input_until_us == 0)
        io->input_until_us = now_us + ITERATION_US;
    return now_us < io->input_until_us;
}

static void iteration_begins(void *io_loop)
{
    struct io_loop *io = io_loop;
    bool home = io == &io->threads->home;
    struct io_message *m;
    size_t bytes = 0;
    for (size_t count = 0; (m = STAILQ_FIRST(&io->received)) != nullptr; count++) {
        if (home && (count == ITERATION_MESSAGES || bytes >= ITERATION_BYTES ||
                     (count > 0 && !io_may_read(io)))) {
            loop_again(io->loop);
            break;
        }
        bytes += m->kind == IO_INPUT ? m->len : 0;
        STAILQ_REMOVE_HEAD(&io->received, link);
        handle(io, m);
    }
    if (bytes > 0)
        atomic_fetch_sub(&io->threads->undelivered, bytes);
    socket_read_postponed(io);
    socket_handshakes(io);
}

static void iteration_ends(void *io_loop)
{
    struct io_loop *io = io_loop;
    struct io_threads *t = io->threads;
    socket_serve_due(io);
    io->input_until_us = 0;
    deliver(&io->reports, &t->home);
    for (unsigned i = 0; io == &t->home && i < t->count; i++)
        deliver(&t->others[i].commands, &t->others[i]);
}

/* ---- life cycle ---- */

static int io_loop_init(struct io_loop *io, struct io_threads *t, struct loop *loop,
                        struct err *err)
{
    io->bell = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (io->bell < 0)
        return err_errno(err, ERR_IO, errno, "cannot create an event descriptor");
    int code = loop_poll_new(loop, io->bell, take_inbox, io, &io->bell_poll, err);
    if (code != 0) {
        close(io->bell);
        return code;
    }
    loop_poll_set(io->bell_poll, POLL_READ);
    io->threads = t;
    io->loop = loop;
    io->buffer = mem_alloc(IO_READ_BYTES);
    pthread_mutex_init(&io->lock, nullptr);
    STAILQ_INIT(&io->inbox);
    STAILQ_INIT(&io->received);
    STAILQ_INIT(&io->reports);
    STAILQ_INIT(&io->commands);
    TAILQ_INIT(&io->due);
    TAILQ_INIT(&io->postponed);
    io->postponed_timer = loop_timer_new(loop, socket_read_postponed, io);
    for (int lane = 0; lane < TLS_LANES; lane++)
        TAILQ_INIT(&io->handshakes[lane]);
    loop_hook_add(loop, LOOP_FIRST, iteration_begins, io);
    loop_hook_add(loop, LOOP_SEND, iteration_ends, io);
    return 0;
}

static void io_loop_release(struct io_loop *io)
{
    ASSERT(TAILQ_EMPTY(&io->due));
    for (int lane = 0; lane < TLS_LANES; lane++)
        ASSERT(TAILQ_EMPTY(&io->handshakes[lane]));
    loop_hook_remove(io->loop, LOOP_FIRST, iteration_begins, io);
    loop_hook_remove(io->loop, LOOP_SEND, iteration_ends, io);
    loop_timer_free(io->postponed_timer);
    loop_poll_free(io->bell_poll);
    close(io->bell);
    pthread_mutex_destroy(&io->lock);
    mem_free(io->buffer);
}

static void *thread_main(void *io_loop)
{
    loop_run(((struct io_loop *)io_loop)->loop);
    return nullptr;
}

static int start_thread(struct io_threads *t, struct io_loop *io, struct err *err)
{
    struct loop *loop = nullptr;
    sigset_t all, before;
    int code = loop_new(&loop, err);
    code = code ? code : io_loop_init(io, t, loop, err);
    if (code != 0) {
        loop_free(loop);
        return code;
    }
    sigfillset(&all); /* only the home loop handles signals */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int failed = pthread_create(&io->thread, nullptr, thread_main, io);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (failed) {
        io_loop_release(io);
        loop_free(loop);
        return err_errno(err, ERR_INTERNAL, failed, "an I/O thread could not be started");
    }
    pthread_setname_np(io->thread, "raftkv-io");
    return 0;
}

/* With two cores, a thread competes with the disk and state machine threads, and is only worthwhile
 * to keep handshakes away from consensus. Four threads move more than the home loop can parse and
 * execute. */
unsigned io_threads_usual(bool tls)
{
    cpu_set_t set;
    int cores = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : CPU_SETSIZE;
    return cores <= 2 ? (tls ? 1 : 0) : cores < 8 ? (unsigned)cores / 2 : 4;
}

int io_threads_new(struct loop *home, unsigned count, struct io_threads **out, struct err *err)
{
    ASSERT(count <= IO_THREADS_MAX);
    struct io_threads *t = mem_zalloc(sizeof(*t) + count * sizeof(t->others[0]));
    int code = io_loop_init(&t->home, t, home, err);
    if (code != 0) {
        mem_free(t);
        return code;
    }
    TAILQ_INIT(&t->guests.list);
    TAILQ_INIT(&t->throttled);
    t->throttle_timer = loop_timer_new(home, intake_renew, t);
    TAILQ_INIT(&t->reviewed);
    t->recheck_timer = loop_timer_new(home, cert_recheck_due, t);
    for (; t->count < count; t->count++) {
        code = start_thread(t, &t->others[t->count], err);
        if (code != 0) {
            io_threads_free(t);
            return code;
        }
    }
    *out = t;
    return 0;
}

void io_threads_guard(struct io_threads *t, bool guarded)
{
    t->guarded = guarded;
}

bool io_threads_guarded(const struct io_threads *t)
{
    return t->guarded;
}

uint64_t io_threads_sent(const struct io_threads *t)
{
    return t->sent;
}

unsigned io_threads_closing(const struct io_threads *t)
{
    return atomic_load(&t->closing);
}

void io_threads_free(struct io_threads *t)
{
    if (!t)
        return;
    for (unsigned i = 0; i < t->count; i++) {
        struct io_message *stop = io_message_new(nullptr, IO_STOP, 0, 0);
        STAILQ_INSERT_TAIL(&t->others[i].commands, stop, link);
    }
    iteration_ends(&t->home);
    for (unsigned i = 0; i < t->count; i++) {
        pthread_join(t->others[i].thread, nullptr);
        io_loop_release(&t->others[i]);
        loop_free(t->others[i].loop);
    }
    /* The last reports free the connections, or bring them home to be closed here. */
    take_inbox(&t->home, POLL_READ);
    while (!STAILQ_EMPTY(&t->home.received))
        iteration_begins(&t->home);
    socket_serve_due(&t->home);
    loop_timer_free(t->throttle_timer);
    loop_timer_free(t->recheck_timer);
    io_loop_release(&t->home);
    mem_free(t);
}
