/* The background threads of locks and registrations. */
#include <signal.h>

#include "lib/base/clock.h"
#include "lib/public/public_internal.h"

enum { RESTART_US = 100 * 1000 };

static int keep(struct keeper *k)
{
    int code = handle_connect(k->kv);
    if (code == 0)
        k->keep(k->hold, k->kv->client, &k->kv->reply);
    return code;
}

static int keep_guarded(struct keeper *k)
{
    RETURN_CALL(k->kv, keep(k));
}

static void *run(void *keeper)
{
    struct keeper *k = keeper;
    struct exit_thread self = {.hold = k->hold};
    if (!exit_admit(&self))
        return nullptr;
    while (keep_guarded(k) != RAFTKV_OK &&
           lock_holder_sleep_until(k->hold, clock_now_us() + RESTART_US))
        continue;
    exit_dismiss(&self);
    return nullptr;
}

/* The thread blocks all signals, so the host's handlers run only on its own threads. */
int keeper_start(struct keeper *k, struct err *err)
{
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int failure = pthread_create(&k->thread, nullptr, run, k);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    k->runs = failure == 0;
    return failure ? err_errno(err, RAFTKV_NO_RESOURCES, failure, "cannot start a thread") : 0;
}

void keeper_join(struct keeper *k)
{
    if (k->runs)
        pthread_join(k->thread, nullptr);
    k->runs = false;
}
