/*
 * Locks. Two threads run the loops of lib/client/lock_holder.h. The descriptor is a timer that is set to
 * the lease's deadline, so it reports a loss even if those threads are stuck.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/client/lock_holder.h"
#include "lib/public/public_internal.h"

enum { RELEASE_LOST_MS = 1000 };
enum { RENEWER, WATCHER, KEEPERS };

struct raftkv_lock {
    struct buf key;
    struct lock_holder hold;
    struct keeper keepers[KEEPERS];
    raftkv *releaser;
    int timer;
    bool acquired, released;
    pthread_mutex_t mutex; /* protects the remaining fields */
    uint64_t deadline_us;  /* the time to which the timer is set */
    const char *lost;      /* why; NULL while the lock is held */
    const char *message;
};

/* ---- the deadline ---- */

static void set_timer(raftkv_lock *l, uint64_t at_us)
{
    const struct itimerspec when = {.it_value = {.tv_sec = (time_t)(at_us / 1000000),
                                                 .tv_nsec = (long)(at_us % 1000000) * 1000}};
    timerfd_settime(l->timer, TFD_TIMER_ABSTIME, &when, nullptr);
    l->deadline_us = at_us;
}

/* The caller holds the mutex. The renewals end, so that the next holder need not wait for ours. */
static void lose(raftkv_lock *l, const char *why)
{
    if (l->lost)
        return;
    l->lost = l->message = why;
    set_timer(l, 1);
    lock_holder_end(&l->hold);
}

/* Returns the time that is left, or 0. The clock is read after the timer has been moved, so a timer
 * that has fired once always means a loss. */
static uint64_t review(raftkv_lock *l)
{
    pthread_mutex_lock(&l->mutex);
    uint64_t former_us = l->deadline_us, deadline_us = lock_holder_deadline_us(&l->hold);
    if (!l->lost && deadline_us != former_us)
        set_timer(l, deadline_us);
    uint64_t now_us = clock_now_us();
    if (l->hold.taken)
        lose(l, "the lock was lost, because its key was deleted or overwritten");
    else if (l->hold.denied)
        lose(l, "the lock was lost, because the user may no longer renew it");
    else if (now_us >= former_us)
        lose(l, "the lock was lost, because it could not be renewed in time");
    uint64_t left_us = l->lost ? 0 : deadline_us - now_us;
    pthread_mutex_unlock(&l->mutex);
    return left_us;
}

static void changed(void *lock)
{
    review(lock);
}

int raftkv_lock_check(raftkv_lock *lock, uint64_t *remaining_ms)
{
    uint64_t left_us = lock ? review(lock) : 0;
    OUTPUT(remaining_ms, left_us / 1000);
    return !lock ? RAFTKV_INVALID : left_us > 0 ? RAFTKV_OK : RAFTKV_LOCK_LOST;
}

uint64_t raftkv_lock_token(const raftkv_lock *lock)
{
    return lock ? lock->hold.version : 0;
}

int raftkv_lock_fd(const raftkv_lock *lock)
{
    return lock ? lock->timer : -1;
}

const char *raftkv_lock_message(raftkv_lock *lock)
{
    if (!lock)
        return raftkv_message(nullptr);
    pthread_mutex_lock(&lock->mutex);
    const char *message = lock->message;
    pthread_mutex_unlock(&lock->mutex);
    return message;
}

/* ---- releasing ---- */

static int delete_key(raftkv_lock *l, bool held)
{
    raftkv *kv = l->releaser;
    if (!held && kv->settings.timeout_ms > RELEASE_LOST_MS)
        kv->settings.timeout_ms = RELEASE_LOST_MS;
    int code = handle_connect_to_write(kv, nullptr);
    code = code ? code
                : client_delete(kv->client, l->hold.key, CONDITION_VERSION, l->hold.version,
                                &kv->reply, &kv->err);
    if (code != ERR_PRECONDITION_FAILED)
        return code;
    return err_set(&kv->err, RAFTKV_LOCK_LOST,
                   "the lock was lost, because its key was deleted or overwritten");
}

static int delete_guarded(raftkv_lock *l, bool held)
{
    RETURN_CALL(l->releaser, delete_key(l, held));
}

/* A lock that is lost by our clock may still have its key, which is deleted for the next holder. */
int raftkv_lock_release(raftkv_lock *lock)
{
    if (!lock || lock->released)
        return RAFTKV_INVALID;
    lock->released = true;
    review(lock);
    pthread_mutex_lock(&lock->mutex);
    bool held = !lock->lost;
    lose(lock, "the lock has been released");
    pthread_mutex_unlock(&lock->mutex);
    int status = delete_guarded(lock, held);
    keeper_join(&lock->keepers[RENEWER]);
    keeper_join(&lock->keepers[WATCHER]);
    if (!held)
        return RAFTKV_LOCK_LOST;
    if (status != RAFTKV_OK) {
        pthread_mutex_lock(&lock->mutex);
        lock->message = raftkv_message(lock->releaser);
        pthread_mutex_unlock(&lock->mutex);
    }
    return status;
}

void raftkv_lock_free(raftkv_lock *lock)
{
    if (!lock)
        return;
    if (lock->acquired)
        raftkv_lock_release(lock);
    for (size_t i = 0; i < KEEPERS; i++)
        raftkv_free(lock->keepers[i].kv);
    raftkv_free(lock->releaser);
    if (lock->timer >= 0)
        close(lock->timer);
    buf_release(&lock->key);
    pthread_mutex_destroy(&lock->mutex);
    free(lock);
}

/* ---- acquiring ---- */

/* Gets all that a lock needs but its threads, so that little can fail once it has been granted. */
static int prepare(raftkv *kv, raftkv_lock *l, struct slice key, uint64_t ttl_ms)
{
    buf_init(&l->key, key.len);
    buf_append(&l->key, key.data, key.len);
    lock_holder_init(&l->hold, slice_of(l->key.data, l->key.len), ttl_ms, changed, l);
    l->keepers[RENEWER] =
        (struct keeper){.hold = &l->hold, .keep = lock_holder_keep_renewing, .kv = raftkv_copy(kv)};
    l->keepers[WATCHER] =
        (struct keeper){.hold = &l->hold, .keep = lock_holder_keep_watching, .kv = raftkv_copy(kv)};
    l->releaser = raftkv_copy(kv);
    if (!l->keepers[RENEWER].kv || !l->keepers[WATCHER].kv || !l->releaser)
        return err_set(&kv->err, RAFTKV_NO_RESOURCES, "out of memory");
    l->timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    return l->timer < 0 ? err_errno(&kv->err, RAFTKV_NO_RESOURCES, errno, "cannot create a timer")
                        : 0;
}

/* The TTL of a lock that was waited for began at an unknown time, so it is started again. */
static int confirm(raftkv *kv, raftkv_lock *l)
{
    struct lock_holder *h = &l->hold;
    if (clock_now_us() - h->renewed_us >= h->ttl_ms * 1000 / 3) {
        int code = lock_holder_renew(h, kv->client, &kv->reply, &kv->err);
        if (code != 0) {
            err_prefix(&kv->err, "the lock was granted, but could not be renewed");
            return client_denied(code) ? code : RAFTKV_UNAVAILABLE;
        }
    }
    set_timer(l, lock_holder_deadline_us(h));
    return 0;
}

static int acquire(raftkv *kv, raftkv_lock *l, struct slice key, struct slice value,
                   uint64_t ttl_ms, uint64_t wait_ms)
{
    int code = check_key(key.data, key.len, &kv->err);
    code = code ? code : check_value(value.data, value.len, &kv->err);
    code = code ? code : check_ttl(ttl_ms, &kv->err);
    code = code ? code : prepare(kv, l, key, ttl_ms);
    code = code ? code : handle_connect_to_write(kv, nullptr);
    code = code ? code
                : lock_holder_acquire(&l->hold, kv->client, value, wait_ms, &kv->reply, &kv->err);
    if ((code == ERR_PRECONDITION_FAILED || code == ERR_LEASE_UNKNOWN) && *kv->interrupt)
        return RAFTKV_UNAVAILABLE; /* handle_end reports the interrupt */
    if (code == ERR_PRECONDITION_FAILED || code == ERR_LEASE_UNKNOWN)
        return err_set(&kv->err, RAFTKV_TIMED_OUT,
                       "the lock is held, or others are waiting for it");
    if (code != 0)
        return code;
    l->acquired = true;
    raftkv *const own[] = {l->keepers[RENEWER].kv, l->keepers[WATCHER].kv, l->releaser};
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
        handle_follow(own[i], kv->client);
    code = confirm(kv, l);
    code = code ? code : keeper_start(&l->keepers[RENEWER], &kv->err);
    return code ? code : keeper_start(&l->keepers[WATCHER], &kv->err);
}

static int acquire_guarded(raftkv *kv, raftkv_lock *l, struct slice key, struct slice value,
                           uint64_t ttl_ms, uint64_t wait_ms)
{
    RETURN_CALL(kv, acquire(kv, l, key, value, ttl_ms, wait_ms));
}

int raftkv_lock_acquire(raftkv *kv, const void *key, size_t key_len, const void *value,
                        size_t value_len, uint64_t ttl_ms, uint64_t wait_ms, raftkv_lock **lock)
{
    OUTPUT(lock, nullptr);
    if (!kv)
        return RAFTKV_INVALID;
    if (!lock)
        return check_given("lock", lock, &kv->err);
    raftkv_lock *l = malloc(sizeof(*l));
    if (!l)
        return err_set(&kv->err, RAFTKV_NO_RESOURCES, "out of memory");
    *l = (raftkv_lock){.timer = -1, .mutex = PTHREAD_MUTEX_INITIALIZER, .message = ""};
    int status =
        acquire_guarded(kv, l, slice_of(key, key_len), slice_of(value, value_len), ttl_ms, wait_ms);
    if (status == RAFTKV_OK)
        *lock = l;
    else
        raftkv_lock_free(l);
    return status;
}
