/*
 * Writes that are transactions. The request is turned into steps, and an inner call of API_COMMAND
 * carries them to the log, here or on the leader. A transaction that only reads is evaluated like any
 * other read instead. txn_reply.c then translates the response.
 */
#include "lib/api/command_reply.h"
#include "lib/api/steps.h"
#include "lib/base/mem.h"
#include "lib/server/lease/renewals_internal.h"
#include "lib/server/txn/additions_internal.h"

static int check_encoded(const struct server *s, const struct api_request *q, struct slice steps,
                         struct api_error *e)
{
    if (q->op == API_COMMAND && !s->options.long_transactions && txn_is_long(steps))
        return api_error_set(e, ERR_TOO_LARGE, OUTCOME_NOT_APPLIED, COMMAND_LONG_REFUSAL);
    int code = long_txn_admit(s, steps, e);
    return code ? code : api_steps_check(q, steps, value_limit(s, q), e);
}

int txn_call_init(struct txn_call *t, struct server *s, struct api_call *call, api_finisher *ended)
{
    const struct api_request *q = &call->request;
    struct api_error e;
    struct slice steps = q->op == API_TXN ? q->txn.encoded : (struct slice){};
    t->steps = (struct buf){};
    t->ticket = nullptr;
    if (steps.data ? check_encoded(s, q, steps, &e) != 0
                   : api_steps_build(q, value_limit(s, q), &t->steps, &e) != 0) {
        buf_release(&t->steps);
        server_fail_here(s, call, &e);
        return e.code;
    }
    t->command = (struct command){
        .op = COMMAND_TXN, .steps = steps.data ? steps : slice_of(t->steps.data, t->steps.len)};
    inner_call_init(&t->inner, s, call, API_COMMAND, ended);
    t->inner.call.request.session = q->session;
    t->inner.call.request.command.command = &t->command;
    t->inner.call.request.command.counted_as = q->op;
    return 0;
}

static void ended(void *server, struct api_call *inner, struct api_response *response)
{
    struct txn_call *t = (struct txn_call *)inner;
    struct api_response stated = *response;
    struct api_error e;
    if (t->ticket)
        renewals_end(((struct server *)server)->renewals, t->ticket);
    if (response->error && response->error->outcome == OUTCOME_NONE) { /* it only reads */
        e = *response->error;
        e.outcome = OUTCOME_NOT_APPLIED;
        stated.error = &e;
    }
    txn_reply(t->inner.outer, t->command.steps, &stated);
    buf_release(&t->steps);
    mem_free(t);
}

static bool has_read_options(const struct api_read_options *o)
{
    return o->consistency != API_CONSISTENCY_DEFAULT || o->min_index != 0 || o->max_stale_ms != 0;
}

void txn_serve(struct server *s, struct api_call *call)
{
    struct txn_call *t = mem_alloc(sizeof(*t));
    if (txn_call_init(t, s, call, ended) != 0) {
        mem_free(t);
    } else if (txn_only_reads(t->command.steps)) {
        call->guard.reads = true;
        t->inner.call.request.read = call->request.read;
        txn_read_submit(s, &t->inner.call);
    } else if (has_read_options(&call->request.read)) {
        api_refuse(&t->inner.call, ERR_BAD_REQUEST,
                   "consistency, min_index and max_stale_ms apply only to a transaction that "
                   "does not write");
    } else if (additions_in(t->command.steps)) {
        additions_submit(s, t);
    } else if (command_need(&t->command) == COMMAND_RENEWS) {
        renewals_submit(s->renewals, t);
    } else {
        kv_write(s, &t->inner.call);
    }
}

void txn_serve_forwarded(struct server *s, struct api_call *call)
{
    const struct api_request *q = &call->request;
    struct api_error e;
    if (check_encoded(s, q, q->command.command->steps, &e) != 0)
        server_fail_here(s, call, &e);
    else
        kv_write(s, call);
}
