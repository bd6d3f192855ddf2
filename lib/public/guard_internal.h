/*
 * Keeps the library from ending its host.
 *
 * The layers below abort when an allocation or an assertion fails. libraftkv has its own
 * check_failed, which returns to the guard of the present call instead. Every call into those layers
 * that can allocate or assert must therefore be inside a guard. They must not fail in this way while
 * they hold a mutex, or inside a callback of nghttp2 or OpenSSL.
 *
 * The memory that only the abandoned functions knew is lost. An object that was being changed can
 * still be freed, but no longer be used; so results are decoded into local variables first.
 *
 * A guard also keeps SIGPIPE from the host, without changing the signal's disposition.
 */
#ifndef RAFTKV_PUBLIC_GUARD_INTERNAL_H
#define RAFTKV_PUBLIC_GUARD_INTERNAL_H

#include <setjmp.h>

#include "lib/base/err.h"

struct guard {
    sigjmp_buf jump;
    struct guard *outer;
    struct err *err; /* receives the status and the message of a failure */
    bool quiet;      /* SIGPIPE has been blocked for this guard */
    bool was_blocked, was_pending;
};

/* `network` says whether the guarded code may write to a socket. */
void guard_enter(struct guard *g, bool network, struct err *err);
void guard_leave(struct guard *g);

/* Returns `result` from the function or, if that expression is abandoned, `otherwise`. */
#define RETURN_GUARDED(network, err, result, otherwise)                                            \
    do {                                                                                           \
        struct guard guard_;                                                                       \
        guard_enter(&guard_, network, err);                                                        \
        if (sigsetjmp(guard_.jump, 0) == 0)                                                        \
            return guard_return(&guard_, result);                                                  \
        return guard_return(&guard_, otherwise);                                                   \
    } while (0)

static inline int guard_return(struct guard *g, int status)
{
    guard_leave(g);
    return status;
}

#endif
