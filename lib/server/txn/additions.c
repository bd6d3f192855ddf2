/* Gives the additions of a request the form in which the cluster's data format lets them keep a lease. */
#include <string.h>

#include "lib/api/steps.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/member/states.h"
#include "lib/server/txn/additions_internal.h"

/* The forms in which an addition can be proposed. A session may know a request in the next form,
 * from an attempt before the upgrade or at a node of 0.5.0. */
enum form {
    FORM_INHERITING, /* with TXN_INHERIT_LEASE */
    FORM_GUARDED,    /* it names the lease, behind a guard that compares it with the key's */
    FORM_PLAIN,      /* it would drop the lease, and so serves only to fetch a session's answer */
};

struct adding {
    struct inner_call inner; /* must be the first field */
    struct txn_call *asked;
    struct command command;
    struct buf steps; /* those of the present read or write */
    uint64_t deadline_us;
    enum form form;
    bool tried_next_form;
    struct api_error divided; /* the refusal of steps whose keys lie in several shards */
    bool names_lease;         /* the steps name a lease that the request does not */
    enum txn_part guard_part; /* the last one whose failure refuses the transaction */
    uint32_t first_guard, guard_count;
};

static bool has_choice(const struct txn_step *step, uint64_t choice)
{
    return step->kind == TXN_ADD && step->lease >= choice &&
           step->lease <= choice + LEASE_TTL_MAX_MS;
}

static bool keeps_lease(const struct txn_step *step)
{
    return (step->kind == TXN_ADD && step->lease == 0) || has_choice(step, API_LEASE_KEPT);
}

static void adding_free(struct adding *a)
{
    buf_release(&a->asked->steps);
    buf_release(&a->steps);
    mem_free(a->asked);
    mem_free(a);
}

static void finish(struct adding *a, struct slice steps, const struct api_response *response)
{
    txn_reply(a->inner.outer, steps, response);
    adding_free(a);
}

static void refuse(struct server *s, struct adding *a, int code, const char *message)
{
    struct api_error e;
    api_error_set(&e, code, OUTCOME_NOT_APPLIED, "%s", message);
    e.retryable = code != ERR_UPGRADE_PENDING && code != ERR_FORBIDDEN;
    server_fail_here(s, a->inner.outer, &e);
    adding_free(a);
}

/* Prepares the inner call for the present steps. Returns false if it has ended the request instead. */
static bool begin_call(struct server *s, struct adding *a, api_finisher *ended)
{
    const uint64_t now_us = clock_now_us();
    if (!member_has_replica(s->member)) {
        refuse(s, a, ERR_SHUTTING_DOWN, "this node is shutting down");
        return false;
    }
    if (now_us >= a->deadline_us) {
        refuse(s, a, ERR_TIMEOUT,
               "nothing was written: the addition did not reach the log in time");
        return false;
    }
    a->command = (struct command){.op = COMMAND_TXN, .steps = {a->steps.data, a->steps.len}};
    inner_call_init(&a->inner, s, a->inner.outer, API_COMMAND, ended);
    a->inner.call.request.timeout_ms = (a->deadline_us - now_us + 999) / 1000;
    a->inner.call.request.command.command = &a->command;
    a->inner.call.request.command.counted_as = API_COMMAND;
    return true;
}

/* ---- the steps ---- */

static uint64_t next_lease(struct slice *found)
{
    struct txn_result result;
    return txn_result_next(found, &result) ? result.row.lease : 0;
}

static struct txn_step in_form(struct txn_step step, enum form form, struct slice *found)
{
    const bool keeps = keeps_lease(&step);
    if (has_choice(&step, API_LEASE_KEPT) || has_choice(&step, API_LEASE_REPLACED)) {
        step.ttl_ms = step.lease - (keeps ? API_LEASE_KEPT : API_LEASE_REPLACED);
        step.lease = 0;
    }
    if (keeps && form == FORM_INHERITING) {
        step.flags = TXN_INHERIT_LEASE;
    } else if (keeps) {
        step.lease = next_lease(found);
        step.ttl_ms = step.lease == 0 ? step.ttl_ms : 0;
    }
    return step;
}

/* Builds the steps of the write in the present form. `found` has the results of read_keys, or none
 * if the keys are assumed to have no lease. A guard does not test the version, so concurrent
 * additions do not disturb each other. Returns false if the guards do not fit. */
static bool build(struct adding *a, struct slice found)
{
    struct slice rest = a->asked->command.steps, leases = found;
    struct txn_step step;
    int code = 0;
    buf_clear(&a->steps);
    a->first_guard = a->guard_count = 0;
    for (struct slice next = rest; txn_step_next(&next, &step) && step.part <= a->guard_part;
         rest = next, a->first_guard++)
        code |= txn_step_append(&a->steps, &step);
    for (struct slice next = rest; a->form == FORM_GUARDED && txn_step_next(&next, &step);) {
        if (!keeps_lease(&step))
            continue;
        const struct txn_step guard = {a->guard_part, TXN_COMPARE, step.key,
                                       .number = next_lease(&leases), .field = FIELD_LEASE};
        code |= txn_step_append(&a->steps, &guard);
        a->names_lease |= guard.number != 0;
        a->guard_count++;
    }
    while (txn_step_next(&rest, &step)) {
        step = in_form(step, a->form, &found);
        code |= txn_step_append(&a->steps, &step);
    }
    struct err err;
    return code == 0 &&
           (a->guard_count == 0 || txn_check(slice_of(a->steps.data, a->steps.len), &err) == 0);
}

/* ---- the write ---- */

static api_finisher written;
static void read_keys(struct server *s, struct adding *a);

static void propose(struct server *s, struct adding *a)
{
    if (!begin_call(s, a, written))
        return;
    a->inner.call.request.session = a->inner.outer->request.session;
    a->inner.call.request.command.counted_as = a->inner.outer->request.op;
    kv_write(s, &a->inner.call);
}

/* Copies the results of a refusal, without those of the guards. Returns whether the request's own fences and conditions
 * would have let it pass. */
static bool hide_guards(const struct adding *a, struct slice results, struct buf *out)
{
    struct txn_result result;
    bool passes = results.len > 0 || a->first_guard == 0;
    uint32_t position = 0;
    for (struct slice next = results; txn_result_next(&next, &result); results = next, position++) {
        passes &= result.flag || position >= a->first_guard;
        if (position < a->first_guard || position >= a->first_guard + a->guard_count)
            ASSERT(buf_append(out, results.data, results.len - next.len) == 0);
    }
    return passes;
}

/* Handles a refusal of steps that have guards. */
static void guarded_refused(struct server *s, struct adding *a, struct api_response response)
{
    const struct slice asked = a->asked->command.steps;
    struct apply_result result = *response.written;
    const uint32_t position = txn_refused_step(&result);
    char name[TXN_NAME_BYTES];
    bool lease_differs = false;
    struct buf results;
    buf_init(&results, response.results.len);
    if (result.status == ERR_PRECONDITION_FAILED) {
        lease_differs = hide_guards(a, response.results, &results);
    } else if (position >= a->first_guard + a->guard_count) {
        /* A key outlives its lease until a tick deletes it. */
        const struct txn_step step = txn_step_at(asked, position - a->guard_count, name);
        lease_differs = result.status == ERR_LEASE_UNKNOWN && keeps_lease(&step);
        txn_set_refused_step(&result, position - a->guard_count);
    }
    response.written = &result;
    response.results = slice_of(results.data, results.len);
    if (!lease_differs)
        finish(a, asked, &response);
    else if (a->inner.outer->request.session.seq == 0)
        read_keys(s, a);
    else /* The session has stored the refusal, and knows a retry only by the bytes of its steps. */
        refuse(s, a, ERR_UPGRADE_PENDING,
               "the key has a lease, and 'keep_lease', which is the default, needs data format 7 "
               "in a session; run 'raftkv-ctl upgrade'");
    buf_release(&results);
}

/* ---- a session that knows the request in another form ---- */

static void propose_next_form(struct server *s, struct adding *a,
                              const struct api_response *refusal)
{
    a->tried_next_form = true;
    a->form = a->form == FORM_INHERITING ? FORM_GUARDED : FORM_PLAIN;
    if (build(a, (struct slice){}))
        propose(s, a);
    else
        finish(a, a->asked->command.steps, refusal);
}

struct session_query {
    char name[COMMAND_CLIENT_BYTES + 1];
    uint64_t seq;
};

static int find_session(struct kv_read *r, struct state *state, struct err *err)
{
    const struct session_query *q = r->query;
    return state_session_seq(state, slice_str(q->name)) == q->seq
               ? 0
               : err_set(err, ERR_CROSS_SHARD, "the session does not know the request");
}

static void respond_nothing(struct kv_read *, struct api_response *)
{
}

static void session_read(void *server, struct api_call *inner, struct api_response *response)
{
    struct adding *a = (struct adding *)inner;
    const struct api_response refusal = {.error = &a->divided, .index = response->index};
    if (response->error)
        finish(a, a->asked->command.steps, &refusal);
    else
        propose_next_form(server, a, &refusal);
}

/* Reads whether the session knows the request, after a refusal because its keys lie in several
 * shards. Only the owner of all keys says that a session knows another form, and a move may have
 * divided the keys since the first attempt. The next form must not run as a new request if another
 * move joins them again. */
static void read_session(struct server *s, struct adding *a, const struct api_error *divided)
{
    static const struct read_kind kind = {find_session, respond_nothing, mem_free,
                                          .any_role = true};
    char space[COMMAND_CLIENT_BYTES + 1];
    const struct command c = command_of(&a->inner.call.request);
    const struct slice name = command_session(&c, space);
    struct session_query *q = mem_zalloc(sizeof(*q));
    memcpy(q->name, name.data, name.len);
    q->seq = c.seq;
    a->divided = *divided;
    if (!begin_call(s, a, session_read)) {
        mem_free(q);
        return;
    }
    a->inner.call.request.read.consistency = API_LINEARIZABLE;
    kv_read_submit(s, &a->inner.call, &kind, q);
}

static void written(void *server, struct api_call *inner, struct api_response *response)
{
    struct adding *a = (struct adding *)inner;
    const int status = response->error || response->redirect ? 0 : response->written->status;
    const bool may_be_retry = a->inner.outer->request.session.seq != 0 && !a->tried_next_form;
    if (may_be_retry && status == ERR_SEQ_REUSED) {
        propose_next_form(server, a, response);
    } else if (may_be_retry && response->error && response->error->code == ERR_CROSS_SHARD) {
        read_session(server, a, response->error);
    } else if (a->names_lease &&
               (response->error ? response->error->code : status) == ERR_FORBIDDEN) {
        refuse(server, a, ERR_FORBIDDEN,
               "the user may not write the key, or lacks the right to its lease, which only data "
               "format 6 demands; run 'raftkv-ctl upgrade'");
    } else if (status != 0 && a->guard_count > 0) {
        guarded_refused(server, a, *response);
    } else {
        finish(a, a->asked->command.steps, response);
    }
}

/* ---- the leases of the keys, which only format 6 needs ---- */

static void keys_read(void *server, struct api_call *inner, struct api_response *response)
{
    struct adding *a = (struct adding *)inner;
    struct api_response failed = *response;
    struct api_error e;
    if (response->error) {
        e = *response->error;
        e.outcome = OUTCOME_NOT_APPLIED;
        failed.error = &e;
    }
    if (response->error || response->redirect || response->written->status != 0) {
        finish(a, a->command.steps, &failed);
        return;
    }
    ASSERT(build(a, response->results)); /* the same guards have fitted before */
    propose(server, a);
}

static void read_keys(struct server *s, struct adding *a)
{
    struct txn_step step;
    buf_clear(&a->steps);
    for (struct slice rest = a->asked->command.steps; txn_step_next(&rest, &step);)
        if (keeps_lease(&step))
            ASSERT(txn_step_append(&a->steps,
                                   &(struct txn_step){TXN_THEN, TXN_GET, .key = step.key}) == 0);
    if (begin_call(s, a, keys_read)) {
        a->inner.call.request.read.consistency = API_LINEARIZABLE;
        txn_read_submit(s, &a->inner.call);
    }
}

/* ---- the request ---- */

bool additions_in(struct slice steps)
{
    struct txn_step step;
    while (txn_step_next(&steps, &step))
        if (step.kind == TXN_ADD)
            return true;
    return false;
}

/* Guards are right in both formats, so it does no harm if this node has not yet applied the upgrade. */
void additions_submit(struct server *s, struct txn_call *t)
{
    struct adding *a = mem_alloc(sizeof(*a));
    struct txn_step step;
    bool expects_lease = false;
    *a = (struct adding){.inner.outer = t->inner.outer,
                         .asked = t,
                         .deadline_us = clock_now_us() + t->inner.outer->request.timeout_ms * 1000,
                         .form = format_has(server_format(s), FEATURE_INHERITED_LEASES)
                                     ? FORM_INHERITING
                                     : FORM_GUARDED,
                         .guard_part = TXN_IF};
    buf_init(&a->steps, TXN_BYTES_MAX);
    for (struct slice rest = t->command.steps; txn_step_next(&rest, &step);) {
        a->guard_part = step.part == TXN_ELSE ? TXN_FENCE : a->guard_part;
        expects_lease |= has_choice(&step, API_LEASE_KEPT);
    }
    if (!build(a, (struct slice){}))
        refuse(
            s, a, ERR_UPGRADE_PENDING,
            "a transaction with so many additions needs data format 7; run 'raftkv-ctl upgrade'");
    else if (a->guard_count > 0 && expects_lease && a->inner.outer->request.session.seq == 0)
        read_keys(s, a);
    else
        propose(s, a);
}
