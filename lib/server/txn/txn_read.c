/* The reads of transactions: one that does not write, and the results of one that was applied. */
#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/kv/txn/trial.h"
#include "lib/server/txn/write_queue_internal.h"

enum { RESULTS_TIMEOUT_MIN_MS = 50 };

struct txn_query {
    struct apply_result result;
    struct buf steps;
    struct delete_cost cost, *cost_out; /* the latter is written on the event loop */
    bool admitted;                      /* as a large transaction */
};

static struct txn_query *query_new(struct slice steps)
{
    struct txn_query *query = mem_zalloc(sizeof(*query));
    buf_init(&query->steps, steps.len);
    buf_append(&query->steps, steps.data, steps.len);
    return query;
}

static void query_free(void *argument)
{
    struct txn_query *query = argument;
    buf_release(&query->steps);
    mem_free(query);
}

static void respond(struct kv_read *r, struct api_response *response)
{
    const struct txn_query *query = r->query;
    response->written = &query->result;
    response->results = slice_of(r->body.data, r->body.len);
}

/* Results are copied several times before a response asks for memory, so a low limit bounds them. */
static struct buf *results_of(struct kv_read *r)
{
    enum { MEMORY_SHARE = 16 };
    uint64_t share = budget_limit() / MEMORY_SHARE;
    buf_release(&r->body);
    buf_init(&r->body,
             share > 0 && share < TXN_LONG_RESULTS_BYTES_MAX ? share : TXN_LONG_RESULTS_BYTES_MAX);
    return &r->body;
}

/* ---- a transaction that only reads ---- */

/* Evaluates a transaction that only reads. A large one occupies the state machine's thread, which
 * is then left to other work for as long. It is restarted for the disk only once, because it would
 * repeat all its work, and it is not refused for the pause that it has caused itself. */
static int evaluate_txn(struct kv_read *r, struct state *state, struct err *err)
{
    static thread_local uint64_t rest_until_us;
    struct txn_query *query = r->query;
    const struct slice steps = slice_of(query->steps.data, query->steps.len);
    int code = txn_read_trial(state, steps, &query->result, results_of(r), err);
    if (code != 0 || query->result.status != ERR_TOO_LARGE)
        return code;
    uint64_t began_us = clock_now_us();
    if (!query->admitted && began_us < rest_until_us &&
        command_passes_keys(&(struct command){.op = COMMAND_TXN, .steps = steps}))
        return err_set(err, ERR_OVERLOADED, TRIAL_BUSY);
    query->admitted = true;
    r->work.restartable = false;
    code = txn_read(state, steps, &query->result, results_of(r), err);
    uint64_t now_us = clock_now_us(), took_us = now_us - began_us;
    if (began_us >= rest_until_us)
        rest_until_us = now_us + (took_us < TRIAL_REST_MAX_US ? took_us : TRIAL_REST_MAX_US);
    return code;
}

static bool touches(const struct kv_read *r, const struct gap *gap)
{
    const struct buf *steps = &((const struct txn_query *)r->query)->steps;
    struct txn_step s;
    for (struct txn_walk walk = {.rest = {slice_of(steps->data, steps->len)}};
         txn_walk_next(&walk, &s);) {
        const struct state_scan keys = span_scan(txn_span_of(&s));
        if (s.end.len > 0 ? gap_touches(gap, (struct key_range){keys.start, keys.end})
                          : s.key.len > 0 && key_range_has(gap->keys, s.key))
            return true;
    }
    return false;
}

void txn_read_submit(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate_txn, respond, query_free, .restartable = true,
                                          .touches = touches};
    kv_read_submit(s, call, &kind, query_new(call->request.command.command->steps));
}

/* ---- the cost of a transaction's deletes ---- */

static int evaluate_cost(struct kv_read *r, struct state *state, struct err *err)
{
    struct txn_query *query = r->query;
    return delete_cost_measure(state, slice_of(query->steps.data, query->steps.len), &query->cost,
                               err);
}

static void respond_cost(struct kv_read *r, struct api_response *response)
{
    const struct txn_query *query = r->query;
    *query->cost_out = query->cost;
    respond(r, response);
}

void txn_measure_submit(struct server *s, struct api_call *inner, struct slice steps,
                        struct delete_cost *out)
{
    static const struct read_kind kind = {evaluate_cost, respond_cost, .release = query_free};
    struct txn_query *query = query_new(steps);
    query->cost_out = out;
    inner->request.command.counted_as = API_COMMAND;
    inner->request.read.consistency = API_STALE; /* the leader allows for its pending writes */
    kv_read_submit(s, inner, &kind, query);
}

/* ---- the results of a transaction that was applied ---- */

struct collection {
    struct inner_call inner; /* must be the first field */
    struct api_response response;
    struct apply_result result;
    struct api_timings timings;
    bool scans;
};

static int evaluate_results(struct kv_read *r, struct state *state, struct err *err)
{
    const struct txn_query *query = r->query;
    return txn_results(state, slice_of(query->steps.data, query->steps.len), &query->result,
                       results_of(r), err);
}

/* Ends a write's call with the results that have been read. The transaction has been applied, so a
 * failure of the read must not become its error. */
static void collected(void *server, struct api_call *inner, struct api_response *read)
{
    struct collection *c = (struct collection *)inner;
    if (c->scans)
        write_limits_scan_ends(((struct server *)server)->write_limits);
    c->response.results = read->results;
    c->response.results_gone = read->error != nullptr;
    server_finish_here(server, c->inner.outer, &c->response, clock_now_us());
    mem_free(c);
}

static void collect_from_state(struct server *s, struct api_call *call,
                               const struct api_response *response, uint64_t now_us)
{
    static const struct read_kind kind = {evaluate_results, respond, .release = query_free};
    struct txn_query *query = query_new(call->request.command.command->steps);
    struct collection *c = mem_alloc(sizeof(*c));
    struct api_request *q = &c->inner.call.request;
    uint64_t used_ms = (now_us - call->request.received_us) / 1000;
    query->result = c->result = *response->written;
    c->response = *response;
    c->response.written = &c->result;
    if (response->timings) {
        c->timings = *response->timings;
        c->response.timings = &c->timings;
    }
    c->scans = write_class_of(&call->request) == WRITE_SCAN;
    if (c->scans)
        write_limits_scan_begins(s->write_limits);
    inner_call_init(&c->inner, s, call, API_COMMAND, collected);
    q->command.counted_as = API_COMMAND;
    q->read.consistency = API_STALE; /* this node has applied the entry */
    q->timeout_ms = q->timeout_ms > used_ms + RESULTS_TIMEOUT_MIN_MS ? q->timeout_ms - used_ms
                                                                     : RESULTS_TIMEOUT_MIN_MS;
    kv_read_submit(s, &c->inner.call, &kind, query);
}

void txn_collect(struct server *s, struct api_call *call, struct api_response *response,
                 uint64_t now_us)
{
    const struct slice steps = call->request.command.command->steps;
    const struct apply_result *result = response->written;
    bool has_results = result->status == 0 || result->status == ERR_PRECONDITION_FAILED;
    struct buf results;
    if (has_results && txn_results_need_state(steps, result)) {
        collect_from_state(s, call, response, now_us);
        return;
    }
    buf_init(&results, TXN_LONG_RESULTS_BYTES_MAX);
    if (has_results && txn_results(nullptr, steps, result, &results, nullptr) != 0)
        response->results_gone = true;
    else
        response->results = slice_of(results.data, results.len);
    server_finish_here(s, call, response, now_us);
    buf_release(&results);
}
