/* The write that keeps the places of waiters. It belongs to no client, and lock.c decides when it is due. */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/lease/keeper_internal.h"

struct keeper {
    struct inner_call inner; /* must be the first field */
    struct command command;
    struct buf steps;
    uint64_t number;
    keeper_ended *ended;
};

static void answered(void *server, struct api_call *inner, struct api_response *response)
{
    struct keeper *k = (struct keeper *)inner;
    struct keeper_result result = {.number = k->number, .repeats = UINT64_MAX};
    struct slice rest = response->results;
    struct txn_result step;
    if (!response->error && response->written->status == 0 && txn_result_next(&rest, &step)) {
        result.index = response->written->index;
        result.repeats = step.number;
    }
    k->ended(server, &result);
    buf_release(&k->steps);
    mem_free(k);
}

void keeper_submit(struct server *s, uint64_t number, struct slice places, uint64_t timeout_ms,
                   keeper_ended *ended)
{
    struct api_call own = {.request = {.received_us = clock_now_us(),
                                       .timeout_ms = timeout_ms,
                                       .caller.who.user = AUTH_MEMBER}};
    struct keeper *k = mem_alloc(sizeof(*k));
    *k = (struct keeper){.number = number, .ended = ended};
    buf_init(&k->steps, TXN_BYTES_MAX);
    txn_step_append(&k->steps, &(struct txn_step){TXN_THEN, TXN_KEEP_PLACES, .value = places});
    k->command =
        (struct command){.op = COMMAND_TXN, .steps = slice_of(k->steps.data, k->steps.len)};
    inner_call_init(&k->inner, s, &own, API_COMMAND, answered);
    k->inner.outer = nullptr;
    k->inner.call.request.command.command = &k->command;
    k->inner.call.request.command.counted_as = API_TXN;
    kv_write(s, &k->inner.call);
}
