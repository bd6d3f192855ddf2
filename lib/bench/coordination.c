/*
 * The operations of the workloads txn, counter, watch and lock, as steps that a dialect turns into the
 * requests of one protocol.
 *
 *     lock: [STEP_GRANT] -> STEP_ACQUIRE -> STEP_RELEASE
 */
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/bench/bench_internal.h"

enum { LEASE_USED_US = LOCK_TTL_S * 1000000 / 3 }; /* a client then takes a new lease */

void coordination_begin(struct bench_client *c)
{
    const struct phase *p = c->worker->phase;
    bench_client_make_value(c);
    if (p->watched)
        watchers_stamp(c);
    if (c->op == BENCH_TXN && c->own_key.len == 0)
        ASSERT(buf_printf(&c->own_key, "%sclient-%" PRIu32, p->options->keys.prefix, c->number) ==
               0);
    if (c->op != BENCH_LOCK)
        bench_client_send(c, c->op == BENCH_PUT   ? STEP_PUT
                             : c->op == BENCH_TXN ? STEP_TXN
                                                  : STEP_ADD);
    else if (p->dialect->locks_need_lease &&
             (c->lease == 0 || clock_now_us() > c->granted_us + LEASE_USED_US))
        bench_client_send(c, STEP_GRANT);
    else
        bench_client_send(c, STEP_ACQUIRE);
}

static void release(struct bench_client *c)
{
    _Atomic uint64_t *released_us = &c->worker->phase->locks[c->key_number].released_us;
    uint64_t last_us = atomic_load(released_us);
    if (last_us > c->begun_us)
        worker_count(c->worker, last_us,
                     &(struct bench_stats_end){.op = BENCH_HANDOVER, .begun = true});
    atomic_store(released_us, clock_now_us());
    bench_client_send(c, STEP_RELEASE);
}

void coordination_go_on(struct bench_client *c, struct bench_stats_end *end)
{
    bool good = end->code == 0 && !end->unmet;
    if (good && c->step == STEP_GRANT) {
        c->granted_us = clock_now_us();
        bench_client_send(c, STEP_ACQUIRE);
    } else if (good && c->step == STEP_ACQUIRE) {
        release(c);
    } else {
        bench_client_end(c, end);
    }
}
