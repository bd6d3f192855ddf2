/*
 * POSIX threads for RaftKV's own code. Libraries keep their real mutexes, which are never contended, because no
 * thread yields while a library holds one that another thread needs.
 */
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/os/os_internal.h"

WRAP(int, pthread_create, pthread_t *id, const pthread_attr_t *, void *(*run)(void *),
     void *argument)
{
    *id = (pthread_t)thread_start(os_process(), run, argument);
    return 0;
}

WRAP(int, pthread_join, pthread_t id, void **result)
{
    const struct os_thread *t = (const struct os_thread *)id; // NOLINT(performance-no-int-to-ptr)
    ASSERT(!result);
    if (!t->ended)
        os_await(t, OS_NEVER);
    return 0;
}

WRAP(int, pthread_detach, pthread_t)
{
    return 0;
}

WRAP(int, pthread_setname_np, pthread_t, const char *)
{
    return 0;
}

WRAP(int, pthread_getcpuclockid, pthread_t, clockid_t *clock)
{
    *clock = CLOCK_THREAD_CPUTIME_ID;
    return 0;
}

/* What is made once belongs to no process, because all of them share it. */
WRAP(int, pthread_once, pthread_once_t *once, void (*run)(void))
{
    os_unbilled_begin();
    int code = real_pthread_once(once, run);
    os_unbilled_end();
    return code;
}

/* ---- mutexes, whose first byte is 0 after either kind of initialisation ---- */

enum { FREE, HELD, WANTED };

WRAP(int, pthread_mutex_lock, pthread_mutex_t *mutex)
{
    char *state = (char *)mutex;
    if (os.current &&
        os.current->mutexes++ == 0) /* other processes may share the one that it holds */
        os_preempt();
    while (*state != FREE) {
        *state = WANTED;
        os_await(mutex, OS_NEVER);
    }
    *state = HELD;
    return 0;
}

WRAP(int, pthread_mutex_unlock, pthread_mutex_t *mutex)
{
    char *state = (char *)mutex;
    ASSERT(*state != FREE);
    if (os.current)
        os.current->mutexes--;
    if (*state == WANTED)
        os_notify(mutex);
    *state = FREE;
    return 0;
}

/* ---- condition variables ---- */

static int wait_until(const pthread_cond_t *condition, pthread_mutex_t *mutex, uint64_t until)
{
    wrap_pthread_mutex_unlock(mutex);
    bool notified = os_await(condition, until);
    wrap_pthread_mutex_lock(mutex);
    return notified ? 0 : ETIMEDOUT;
}

WRAP(int, pthread_cond_wait, pthread_cond_t *condition, pthread_mutex_t *mutex)
{
    return wait_until(condition, mutex, OS_NEVER);
}

WRAP(int, pthread_cond_timedwait, pthread_cond_t *condition, pthread_mutex_t *mutex,
     const struct timespec *until)
{
    return wait_until(condition, mutex, clock_deadline(until));
}

WRAP(int, pthread_cond_signal, pthread_cond_t *condition)
{
    thread_notify(os_process(), condition, false);
    return 0;
}

WRAP(int, pthread_cond_broadcast, pthread_cond_t *condition)
{
    os_notify(condition);
    return 0;
}

/* ---- semaphores, whose real functions do the counting ---- */

WRAP(int, sem_wait, sem_t *semaphore)
{
    while (sem_trywait(semaphore) != 0)
        os_await(semaphore, OS_NEVER);
    return 0;
}

WRAP(int, sem_post, sem_t *semaphore)
{
    os_notify(semaphore);
    return real_sem_post(semaphore);
}
