/*
 * Put, DeleteRange, Txn and Compact. A plain put and a plain delete of one key are the server's own
 * operations of those names, which cost least. All other writes of keys are transactions.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/kv_messages.h"
#include "lib/api_etcd/screen_internal.h"
#include "lib/base/budget.h"
#include "lib/base/mem.h"

/* With its header and numbers, a response is less than twice as large as the results. */
enum { RESPONSE_BYTES = 2 * TXN_LONG_RESULTS_BYTES_MAX };

struct write_call;
/* Appends what follows the header of the response. Returns an error if that is not known. */
typedef int body_writer(const struct write_call *c, const struct api_response *response,
                        struct buf *out);

struct write_call {
    struct api_call call; /* must be the first field */
    struct etcd_exchange *exchange;
    body_writer *body;  /* NULL if the response has only a header */
    enum txn_kind kind; /* of a Put or DeleteRange; otherwise TXN_NOTHING */
    struct buf steps;
    struct buf trial;               /* see submit_trial */
    struct apply_result compaction; /* the result of a physical one, while it waits */
};

static struct slice steps_of(const struct write_call *c)
{
    return slice_of(c->steps.data, c->steps.len);
}

/* ---- responses ---- */

static int deleted_body(const struct write_call *, const struct api_response *response,
                        struct buf *out)
{
    return etcd_op_response(
        &(struct txn_result){.kind = TXN_CLEAR, .number = response->written->existed}, out);
}

static int op_body(const struct write_call *, const struct api_response *response, struct buf *out)
{
    return response->first ? etcd_op_response(response->first, out) : ERR_COMPACTED;
}

static int txn_body(const struct write_call *c, const struct api_response *response,
                    struct buf *out)
{
    if (response->results_gone)
        return ERR_COMPACTED;
    return etcd_txn_response(steps_of(c), response->written, response->results, out);
}

/* The status is not Unavailable, because some clients repeat a call that ends with that. */
static void fail_applied(const struct write_call *c, const struct apply_result *written)
{
    char text[ERR_TEXT_BYTES];
    const char *branch = written->existed ? " with its success branch" : " with its failure branch";
    snprintf(text, sizeof(text),
             "the write was applied at revision %" PRIu64 "%s, but its response is lost",
             written->version, c->body == txn_body ? branch : "");
    etcd_fail(c->exchange, GRPC_UNKNOWN, text);
}

static void reply(const struct write_call *c, const struct api_response *response)
{
    struct buf out;
    if (c->body == txn_body)
        etcd_txn_count(response->results, c->exchange->api->operations);
    else
        c->exchange->api->operations[c->kind]++;
    buf_init(&out, RESPONSE_BYTES);
    etcd_header(c->exchange->api, response->written->version, &out);
    if (!c->body || c->body(c, response, &out) == 0) {
        etcd_reply(c->exchange, &out);
        return;
    }
    buf_release(&out);
    fail_applied(c, response->written);
}

static bool call_free(struct write_call *c)
{
    buf_release(&c->steps);
    buf_release(&c->trial);
    mem_free(c);
    return true;
}

static bool done(struct api_call *call, const struct api_response *response)
{
    struct write_call *c = (struct write_call *)call;
    const struct api_error *e = response->error;
    if (!e)
        reply(c, response);
    else if (e->code == ERR_CONFLICT && e->outcome != OUTCOME_UNKNOWN) /* from txn_check */
        etcd_refuse(c->exchange, ETCD_DUPLICATE_KEY);
    else
        etcd_fail_error(c->exchange, e);
    return call_free(c);
}

static bool gone(const struct api_call *call)
{
    return etcd_gone(((const struct write_call *)call)->exchange);
}

/* ---- requests ---- */

static const struct api_responder responder = {.done = done, .gone = gone};

static struct write_call *call_new(struct etcd_exchange *x, enum api_op op, body_writer *body)
{
    struct write_call *c = mem_alloc(sizeof(*c));
    etcd_call_init(&c->call, x, op, &responder);
    c->exchange = x;
    c->body = body;
    c->kind = TXN_NOTHING;
    buf_init(&c->steps, x->api->message_bytes);
    buf_init(&c->trial, TXN_LONG_BYTES_MAX);
    return c;
}

/* Ends the exchange unless `code`, the result of the translation, is 0 and the write may have this size. */
static bool accepted(struct etcd_exchange *x, int code, const struct err *err, size_t bytes)
{
    if (code == 0 && bytes <= x->api->settings.request_bytes)
        return true;
    if (code != 0)
        etcd_fail(x, GRPC_INVALID_ARGUMENT, err->text);
    else
        etcd_refuse(x, ETCD_REQUEST_TOO_LARGE);
    return false;
}

static bool is_plain(const struct txn_step *step)
{
    return step->flags == 0 && step->lease == 0 && step->end.len == 0 &&
           step->key.len <= LIMIT_KEY_BYTES;
}

static void submit_step(struct etcd_exchange *x, const struct txn_step *step)
{
    bool put = step->kind == TXN_PUT;
    struct write_call *c;
    if (is_plain(step)) {
        c = call_new(x, put ? API_PUT : API_DELETE, put ? nullptr : deleted_body);
        c->call.request.key = step->key;
        c->call.request.value = step->value;
    } else {
        c = call_new(x, API_TXN, put && !(step->flags & TXN_FORMER) ? nullptr : op_body);
        txn_step_append(&c->steps, step);
        c->call.request.txn.encoded = steps_of(c);
    }
    c->kind = step->kind;
    server_submit(x->api->server, &c->call);
}

void etcd_put(struct etcd_exchange *x, struct slice request)
{
    struct txn_step step;
    struct err err;
    if (accepted(x, etcd_put_step(request, &step, &err), &err, request.len))
        submit_step(x, &step);
}

void etcd_delete_range(struct etcd_exchange *x, struct slice request)
{
    struct txn_step step;
    struct err err;
    if (accepted(x, etcd_delete_step(request, &step, &err), &err, request.len))
        submit_step(x, &step);
}

static bool tried(struct api_call *call, const struct api_response *response)
{
    struct write_call *c = (struct write_call *)call;
    const struct api_error *e = response->error;
    /* A revision that cannot be read may belong to a branch that will not run. */
    if (e && e->code != ERR_COMPACTED && e->code != ERR_FUTURE_VERSION)
        return done(call, response);
    etcd_call_init(call, c->exchange, API_TXN, &responder);
    call->request.txn.encoded = steps_of(c);
    server_submit(c->exchange->api->server, call);
    return true;
}

/* A read gives up if the past takes too long to rebuild, but applying an entry cannot. The ranges of the
 * past in a write are therefore first counted by a read, which may refuse the write. */
static void submit_trial(struct server *server, struct write_call *c)
{
    static const struct api_responder trial = {.done = tried, .gone = gone};
    struct txn_walk walk = {.rest = {steps_of(c)}};
    struct txn_step s;
    const uint32_t most = MAX(TXN_STEPS_MAX, c->exchange->api->settings.txn_ops);
    for (uint32_t count = 0; count < most && txn_walk_next(&walk, &s);) {
        if (s.kind != TXN_RANGE || s.number == 0)
            continue;
        const struct range_query q = {.span = {s.key, s.end}, .at = s.number, .count_only = true};
        txn_range_append(&c->trial, TXN_THEN, &q);
        count++;
    }
    c->call.responder = &trial;
    c->call.request.txn.encoded = slice_of(c->trial.data, c->trial.len);
    c->call.request.read.consistency = server_strong_consistency(server);
    server_submit(server, &c->call);
}

static void submit_txn(struct etcd_exchange *x, struct slice request)
{
    struct server *server = x->api->server;
    struct etcd_txn_steps t;
    struct err err;
    if (!accepted(x, etcd_screen_txn(x->api, request.len, &err), &err, 0))
        return; /* its translation would have been a further copy */
    int code = etcd_txn_steps(request, x->api->settings.txn_ops, &t, &err);
    bool reads = code == 0 && txn_only_reads(slice_of(t.steps.data, t.steps.len));
    if (!accepted(x, code, &err, reads ? 0 : request.len)) {
        buf_release(&t.steps);
        return;
    }
    struct write_call *c = call_new(x, API_TXN, txn_body);
    c->steps = t.steps;
    c->call.request.txn.encoded = steps_of(c);
    if (reads) {
        c->call.request.read.consistency = t.serializable
                                               ? server_consistency_at(server, API_STALE, t.newest)
                                               : server_strong_consistency(server);
        c->call.request.read.monotonic = true;
    }
    if (!reads && t.newest > 0)
        submit_trial(server, c);
    else
        server_submit(server, &c->call);
}

static bool identified(struct api_call *call, const struct api_response *response)
{
    struct write_call *c = (struct write_call *)call;
    if (response->error)
        return done(call, response);
    submit_txn(c->exchange, c->exchange->request);
    return call_free(c);
}

/* The server judges the credentials of an empty transaction. It may verify a password, or learn of a new token. */
static void identify_first(struct etcd_exchange *x)
{
    static const struct api_responder identity = {.done = identified, .gone = gone};
    struct write_call *c = call_new(x, API_TXN, txn_body);
    txn_step_append(&c->steps, &(struct txn_step){.part = TXN_ELSE, .kind = TXN_NOTHING});
    c->call.responder = &identity;
    c->call.request.txn.encoded = steps_of(c);
    c->call.request.read.consistency = API_STALE;
    server_submit(x->api->server, &c->call);
}

/* Translating a long transaction takes more time than a client without a login may cost. */
void etcd_txn(struct etcd_exchange *x, struct slice request)
{
    const bool may_be_long =
        x->api->settings.txn_ops > TXN_STEPS_MAX && request.len > BUDGET_LARGE_BYTES;
    if (may_be_long && (x->caller.credentials.proof == API_PASSWORD || !etcd_admitted(x)))
        identify_first(x);
    else
        submit_txn(x, request);
}

/* The compaction has been applied, so a failure has the status of fail_applied. */
static bool history_removed(struct api_call *call, const struct api_response *response)
{
    struct write_call *c = (struct write_call *)call;
    struct err why;
    if (!response->error)
        return done(call, &(struct api_response){.written = &c->compaction});
    err_set(&why, response->error->code, "the compaction was applied, but %s",
            response->error->message);
    etcd_fail(c->exchange, GRPC_UNKNOWN, why.text);
    return call_free(c);
}

static bool compacted_physically(struct api_call *call, const struct api_response *response)
{
    static const struct api_responder removal = {.done = history_removed, .gone = gone};
    struct write_call *c = (struct write_call *)call;
    kv_version version = call->request.version;
    if (response->error)
        return done(call, response);
    c->compaction = *response->written;
    etcd_call_init(call, c->exchange, API_COMPACT, &removal);
    call->request.version = version;
    if (c->exchange->timeout_ms == 0 || c->exchange->timeout_ms > API_TIMEOUT_MAX_MS)
        call->request.timeout_ms = 0; /* it waits for as long as its client does */
    server_await_compaction(c->exchange->api->server, call);
    return true;
}

void etcd_compact(struct etcd_exchange *x, struct slice request)
{
    static const struct api_responder physical = {.done = compacted_physically, .gone = gone};
    struct etcd_compaction_request r = {};
    struct err err;
    if (!accepted(x, protobuf_decode(request, &etcd_compaction_request_message, &r, &err), &err, 0))
        return;
    if (r.revision <= 0) {
        etcd_refuse(x, ETCD_COMPACTED);
        return;
    }
    struct write_call *c = call_new(x, API_COMPACT, nullptr);
    c->call.request.version = (kv_version)r.revision;
    if (r.physical)
        c->call.responder = &physical;
    server_submit(x->api->server, &c->call);
}
