/* Turns failed allocations and assertions into errors; see guard_internal.h. */
#include "lib/public/guard_internal.h"

#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <time.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/public/raftkv.h"

/* The innermost guard of this thread. With any other tls_model, a thread's first use of the
 * variable could allocate, and glibc aborts if that fails. */
[[gnu::tls_model("initial-exec")]] static thread_local struct guard *innermost;

/* This replaces lib/base/check.c. */
void check_failed(const char *expression, const char *file, int line)
{
    if (strcmp(expression, MEM_EXHAUSTED) == 0)
        err_set(innermost->err, RAFTKV_NO_RESOURCES, MEM_EXHAUSTED);
    else
        err_set(innermost->err, RAFTKV_INTERNAL, "assertion failed: %s (%s:%d)", expression, file,
                line);
    siglongjmp(innermost->jump, 1);
}

static sigset_t only_sigpipe(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGPIPE);
    return set;
}

static bool sigpipe_is_pending(void)
{
    sigset_t pending;
    return sigpending(&pending) == 0 && sigismember(&pending, SIGPIPE) == 1;
}

void guard_enter(struct guard *g, bool network, struct err *err)
{
    g->outer = innermost;
    g->err = err;
    g->quiet = network;
    innermost = g;
    if (!network)
        return;
    sigset_t set = only_sigpipe(), before;
    pthread_sigmask(SIG_BLOCK, &set, &before);
    g->was_blocked = sigismember(&before, SIGPIPE) == 1;
    g->was_pending = g->was_blocked && sigpipe_is_pending();
}

void guard_leave(struct guard *g)
{
    innermost = g->outer;
    if (!g->quiet)
        return;
    sigset_t set = only_sigpipe();
    if (!g->was_pending)
        sigtimedwait(&set, nullptr, &(struct timespec){});
    if (!g->was_blocked)
        pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
}
