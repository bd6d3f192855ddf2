/* Ends the threads of locks and registrations when the process exits, before OpenSSL frees the state that they use. */
#include <stdlib.h>
#include <time.h>

#include "lib/client/lock_holder.h"
#include "lib/net/tls/tls_exit.h"
#include "lib/public/public_internal.h"

/* A thread ends within about 50 ms, unless exit was called by a signal handler that interrupted a
 * function of its lock. */
enum { PATIENCE_S = 2 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* protects the next three */
static pthread_cond_t emptied = PTHREAD_COND_INITIALIZER;
static struct exit_thread *threads;
static bool exiting;

static void lock_threads(void)
{
    pthread_mutex_lock(&mutex);
}

static void unlock_threads(void)
{
    pthread_mutex_unlock(&mutex);
}

/* Clears the list in a child process, which has none of its parent's threads. */
static void forget_threads(void)
{
    threads = nullptr;
    unlock_threads();
}

static void end_threads(void)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += PATIENCE_S;
    lock_threads();
    exiting = true;
    for (struct exit_thread *t = threads; t; t = t->next)
        lock_holder_end(t->hold);
    while (threads && pthread_cond_clockwait(&emptied, &mutex, CLOCK_MONOTONIC, &until) == 0)
        continue;
    unlock_threads();
}

static void register_handlers(void)
{
    tls_outlast_exit();
    if (pthread_atfork(lock_threads, unlock_threads, forget_threads) == 0)
        atexit(end_threads);
}

void exit_prepare(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, register_handlers);
}

bool exit_admit(struct exit_thread *t)
{
    lock_threads();
    bool admitted = !exiting;
    if (admitted) {
        t->next = threads;
        threads = t;
    }
    unlock_threads();
    return admitted;
}

void exit_dismiss(struct exit_thread *t)
{
    tls_leave_thread();
    lock_threads();
    struct exit_thread **link = &threads;
    while (*link != t)
        link = &(*link)->next;
    *link = t->next;
    if (!threads)
        pthread_cond_broadcast(&emptied);
    unlock_threads();
}
