/*
 * The log has no addition that keeps a lease. The node therefore reads the keys, and proposes additions that name the
 * leases that it has found. They stand behind guards: fences that hold as long as the keys have those leases. If a guard
 * fails, nothing was written, and the node begins again.
 */
#include "lib/api/steps.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/lease/lease.h"
#include "lib/server/txn/kept_lease_internal.h"

enum { GUARDS_PER_KEY = 2, KEYS_MAX = TXN_FENCES_MAX / GUARDS_PER_KEY };

struct keeping {
    struct inner_call inner; /* must be the first field */
    struct command command;
    struct buf asked; /* the steps of the request */
    struct buf steps; /* those of the present read or write */
    uint64_t deadline_us;
    size_t guard_count, key_count;
    struct row found[KEYS_MAX]; /* only the version and the lease of each key */
};

static bool keeps_lease(const struct txn_step *step)
{
    return step->kind == TXN_ADD && step->lease >= API_LEASE_KEPT &&
           step->lease <= API_LEASE_KEPT + LEASE_TTL_MAX_MS;
}

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void keeping_free(struct keeping *k)
{
    buf_release(&k->asked);
    buf_release(&k->steps);
    mem_free(k);
}

static void finish(struct keeping *k, const struct buf *steps, const struct api_response *response)
{
    txn_reply(k->inner.outer, bytes_of(steps), response);
    keeping_free(k);
}

/* Prepares the inner call for the present steps. Returns false if it has ended the request instead. */
static bool begin_call(struct server *s, struct keeping *k, api_finisher *ended)
{
    struct api_call *outer = k->inner.outer;
    const uint64_t now_us = clock_now_us();
    if (!member_replica(s->member)) {
        kv_write_refuse(s, outer, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (now_us >= k->deadline_us) {
        kv_write_refuse(s, outer, ERR_TIMEOUT,
                        "nothing was written: the lease of a key kept changing");
    } else {
        k->command = (struct command){.op = COMMAND_TXN, .steps = bytes_of(&k->steps)};
        inner_call_init(&k->inner, s, outer, API_COMMAND, ended);
        k->inner.call.request.timeout_ms = (k->deadline_us - now_us) / 1000 + 1;
        k->inner.call.request.command.command = &k->command;
        return true;
    }
    keeping_free(k);
    return false;
}

static void append(struct keeping *k, const struct txn_step *step)
{
    ASSERT(txn_step_append(&k->steps, step) == 0);
}

/* ---- the write ---- */

static void read_keys(struct server *s, struct keeping *k);

/* A guard does not test the version of a key that exists, so concurrent additions do not disturb each other. */
static void add_guards(struct keeping *k, const struct row *row)
{
    const struct txn_step lease = {TXN_FENCE, TXN_COMPARE, row->key, .number = row->lease,
                                   .field = FIELD_LEASE};
    append(k,
           row->version > 0 ? &lease : &(struct txn_step){TXN_FENCE, TXN_VERSION, .key = row->key});
    k->guard_count++;
    if (row->version > 0 && row->lease == 0) { /* an absent key has no lease either */
        append(k, &(struct txn_step){TXN_FENCE, TXN_PRESENT, .key = row->key});
        k->guard_count++;
    }
}

static void build_write(struct keeping *k, struct slice results)
{
    struct txn_result result;
    struct txn_step step;
    buf_clear(&k->steps);
    k->guard_count = 0;
    for (size_t i = 0; i < k->key_count; i++) {
        ASSERT(txn_result_next(&results, &result));
        add_guards(k, &result.row);
        k->found[i] = (struct row){.version = result.row.version, .lease = result.row.lease};
    }
    const struct row *row = k->found;
    for (struct slice rest = bytes_of(&k->asked); txn_step_next(&rest, &step);) {
        if (keeps_lease(&step)) {
            step.ttl_ms = row->version > 0 ? 0 : step.lease - API_LEASE_KEPT;
            step.lease = row->lease;
            row++;
        }
        append(k, &step);
    }
}

/* Removes the results of the guards from those of a refusal. Returns whether they have all held. */
static bool guards_held(const struct keeping *k, struct slice *results)
{
    struct txn_result result;
    for (size_t i = 0; i < k->guard_count; i++)
        if (!txn_result_next(results, &result) || !result.flag)
            return false;
    return true;
}

/* A key outlives its lease until a tick deletes it. */
static bool kept_lease_ended(const struct keeping *k, const struct apply_result *result)
{
    struct slice rest = bytes_of(&k->asked);
    struct txn_step step;
    if (result->status != ERR_LEASE_UNKNOWN)
        return false;
    for (size_t position = k->guard_count; txn_step_next(&rest, &step); position++)
        if (position == txn_refused_step(result))
            return keeps_lease(&step);
    return false;
}

static void written(void *server, struct api_call *inner, struct api_response *response)
{
    struct keeping *k = (struct keeping *)inner;
    struct api_response own = *response;
    const bool applied = !response->error && !response->redirect;
    const bool missed = applied && response->written->status == ERR_PRECONDITION_FAILED;
    if (missed ? !guards_held(k, &own.results) : applied && kept_lease_ended(k, response->written))
        read_keys(server, k);
    else
        finish(k, missed ? &k->asked : &k->steps, &own);
}

/* ---- the read ---- */

static void keys_read(void *server, struct api_call *inner, struct api_response *response)
{
    struct keeping *k = (struct keeping *)inner;
    if (response->error) {
        struct api_error e = *response->error;
        struct api_response failed = *response;
        e.outcome = OUTCOME_NOT_APPLIED;
        failed.error = &e;
        finish(k, &k->steps, &failed);
    } else if (response->redirect || response->written->status != 0) {
        finish(k, &k->steps, response);
    } else {
        build_write(k, response->results);
        if (begin_call(server, k, written)) {
            k->inner.call.request.command.counted_as = k->inner.outer->request.op;
            kv_write(server, &k->inner.call);
        }
    }
}

static void read_keys(struct server *s, struct keeping *k)
{
    struct txn_step step;
    buf_clear(&k->steps);
    for (struct slice rest = bytes_of(&k->asked); txn_step_next(&rest, &step);)
        if (keeps_lease(&step))
            append(k, &(struct txn_step){TXN_THEN, TXN_GET, .key = step.key});
    if (begin_call(s, k, keys_read)) {
        k->inner.call.request.command.counted_as = API_COMMAND;
        k->inner.call.request.read.consistency = API_LINEARIZABLE;
        txn_read_submit(s, &k->inner.call);
    }
}

/* ---- the request ---- */

/* A session recognizes a retry by the bytes of its steps, and those depend on what the node has read. */
static const char *flaw_of(const struct api_request *q, struct slice steps, size_t key_count)
{
    enum { GUARD_BYTES_MAX = LIMIT_KEY_BYTES + 64 };
    struct txn_step step;
    size_t fence_count = GUARDS_PER_KEY * key_count;
    if (q->session.seq != 0)
        return "'keep_lease' cannot be combined with a session; read the key, and add with its "
               "lease and a condition on its version";
    if (steps.len + fence_count * GUARD_BYTES_MAX > TXN_BYTES_MAX)
        return "the transaction is too large for 'keep_lease'";
    while (txn_step_next(&steps, &step))
        if (step.part == TXN_FENCE)
            fence_count++;
    return fence_count > TXN_FENCES_MAX
               ? "a write may have at most 16 fences, and each 'keep_lease' counts as two"
               : nullptr;
}

bool kept_lease_takes(struct server *s, struct api_call *call, struct slice steps)
{
    struct txn_step step;
    size_t key_count = 0;
    for (struct slice rest = steps; txn_step_next(&rest, &step);)
        if (keeps_lease(&step))
            key_count++;
    if (key_count == 0)
        return false;
    const char *flaw = flaw_of(&call->request, steps, key_count);
    if (flaw) {
        struct api_error e;
        api_error_set(&e, ERR_BAD_REQUEST, OUTCOME_NOT_APPLIED, "%s", flaw);
        server_fail_here(s, call, &e);
        return true;
    }
    struct keeping *k = mem_zalloc(sizeof(*k));
    k->inner.outer = call;
    k->key_count = key_count;
    k->deadline_us = clock_now_us() + call->request.timeout_ms * 1000;
    buf_init(&k->asked, steps.len);
    buf_init(&k->steps, TXN_BYTES_MAX);
    ASSERT(buf_append(&k->asked, steps.data, steps.len) == 0);
    read_keys(s, k);
    return true;
}
