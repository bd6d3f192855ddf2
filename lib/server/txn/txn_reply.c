/* Translates the result of a transaction into the response to the request that it was built from. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/server_internal.h"

enum { WHERE_BYTES = TXN_NAME_BYTES + 2, QUOTED_KEY_BYTES = 80 };

/* ---- refusals ---- */

static uint32_t count_steps(struct slice steps)
{
    struct txn_step step;
    uint32_t count = 0;
    while (txn_step_next(&steps, &step))
        count++;
    return count;
}

/* Returns a step, and the beginning of a message about it. Only a client that wrote the steps itself
 * knows their names. */
static struct txn_step step_at(const struct api_request *q, struct slice steps, uint32_t position,
                               char where[WHERE_BYTES])
{
    char name[TXN_NAME_BYTES];
    where[0] = '\0';
    if (position >= count_steps(steps)) /* the position may come from another member */
        return (struct txn_step){};
    const struct txn_step step = txn_step_at(steps, position, name);
    if (q->op == API_TXN && !q->txn.encoded.data)
        snprintf(where, WHERE_BYTES, "%s: ", name);
    return step;
}

/* Quotes the beginning of a key in printable ASCII. */
static void quote_key(struct slice key, char out[QUOTED_KEY_BYTES])
{
    size_t len = 0, i = 0;
    out[len++] = '\'';
    for (; i < key.len && len + sizeof("\\xff'...") <= QUOTED_KEY_BYTES; i++) {
        uint8_t c = key.data[i];
        if (c >= ' ' && c <= '~' && c != '\'' && c != '\\')
            out[len++] = (char)c;
        else
            len += (size_t)snprintf(out + len, QUOTED_KEY_BYTES - len, "\\x%02x", c);
    }
    snprintf(out + len, QUOTED_KEY_BYTES - len, "'%s", i < key.len ? "..." : "");
}

static void describe_miss(const struct api_request *q, struct slice steps, uint32_t position,
                          const struct api_found *found, struct api_error *e)
{
    char where[WHERE_BYTES], key[QUOTED_KEY_BYTES], actual[48] = "is absent";
    const struct txn_step step = step_at(q, steps, position, where);
    quote_key(found->key, key);
    if (found->version != 0)
        snprintf(actual, sizeof(actual), "has version %" PRIu64, found->version);
    if (found->fence) {
        snprintf(e->message, sizeof(e->message),
                 "nothing was written: fence[%" PRIu32 "] expects version %" PRIu64
                 ", but its key %s %s",
                 position, step.number, key, actual);
    } else if (q->op == API_TXN) {
        snprintf(e->message, sizeof(e->message), "%sthe condition does not hold: the key %s %s%s",
                 where, key, actual,
                 step.kind == TXN_VALUE && found->version != 0 ? " and another value" : "");
    } else {
        describe_failed_condition(q, found->version, e);
    }
}

/* Returns the list that e->found points to, which the caller frees. */
static struct api_found *describe_misses(const struct api_request *q, struct slice steps,
                                         const struct api_response *applied, struct api_error *e)
{
    struct api_found *list = mem_calloc(count_steps(steps), sizeof(*list));
    struct slice rest = applied->results;
    struct txn_result result;
    bool described = false;
    snprintf(e->message, sizeof(e->message), "%s",
             q->op == API_LOCK && !applied->results_gone
                 ? "not written: the key is free, but others have waited for it longer"
                 : "nothing was written: a condition or fence does not hold");
    e->results_gone = applied->results_gone;
    e->found = list;
    while (txn_result_next(&rest, &result)) {
        uint32_t position = (uint32_t)e->found_count++;
        struct api_found *found = &list[position];
        *found = (struct api_found){result.row.key, result.row.version, result.flag,
                                    result.part == TXN_FENCE};
        bool queued = q->op == API_LOCK && !found->fence && found->version == 0;
        if (!found->fence && q->op != API_TXN && (!found->held || (queued && !described))) {
            e->has_version = true;
            e->version = found->version;
        }
        if (!found->held && !queued && !described)
            describe_miss(q, steps, position, found, e);
        described |= !found->held;
    }
    return list;
}

static const char *excess_of(const struct txn_step *step)
{
    bool writes = step->kind == TXN_PUT || step->kind == TXN_ADD || step->kind == TXN_DELETE;
    if (step->kind == TXN_GET || step->kind == TXN_VALUE)
        return "the values that the transaction reads are too large in total";
    if (step->kind == TXN_INDEX)
        return "a cluster may have at most 32 secondary indexes, including those that are being "
               "dropped";
    if (step->kind == TXN_CLEAR || step->kind == TXN_NESTED) {
        return "one write may delete 4,000,000 keys (fewer with long names, leases or indexes) "
               "and return 30 MiB; delete narrower ranges, as 'raftkv-ctl "
               "delete --prefix' does";
    }
    if (writes && step->flags != 0)
        return "the transaction keeps or returns too many values, or " INDEX_ROWS_EXCESS;
    if (writes && step->ttl_ms > 0)
        return "the cluster has reached its limit on leases, or " INDEX_ROWS_EXCESS;
    if (writes)
        return INDEX_ROWS_EXCESS;
    if (step->kind == TXN_COMPARE || step->kind == TXN_RANGE || step->flags != 0)
        return "a transaction may read 2,000,000 keys or 1 GiB, and return 30 MiB";
    return "the cluster has reached its limit on leases or on waiters for locks";
}

/* Returns false if the status is not that of a step. */
static bool describe_step(const struct api_request *q, struct slice steps,
                          const struct apply_result *result, struct api_error *e)
{
    char where[WHERE_BYTES];
    const struct txn_step step = step_at(q, steps, txn_refused_step(result), where);
    const char *what;
    switch (result->status) {
    case ERR_LEASE_UNKNOWN:
        snprintf(e->message, sizeof(e->message), "%slease %" PRIu64 " does not exist, or has ended",
                 where, step.lease);
        return true;
    case ERR_LEASE_EXISTS: what = "a lease with this id exists already"; break;
    case ERR_NOT_A_NUMBER: what = "the key's value is not a decimal 64-bit integer"; break;
    case ERR_OVERFLOW: what = "the sum does not fit into a signed 64-bit integer"; break;
    case ERR_NOT_FOUND: what = step.kind == TXN_INDEX ? "no such index" : "no such key"; break;
    case ERR_INDEX_EXISTS:
        what = "a secondary index with this name exists, and has another prefix, path or type; "
               "drop it first";
        break;
    case ERR_FUTURE_VERSION: what = "the cluster has not reached that version"; break;
    case ERR_TOO_LARGE: what = excess_of(&step); break;
    case ERR_COMPACTED:
        what = "that version has been compacted";
        if (step.kind == TXN_ADVANCE) {
            e->code = ERR_CONFLICT;
            what = "the version can be advanced only before the first key is written";
        }
        break;
    default: return false;
    }
    snprintf(e->message, sizeof(e->message), "%s%s", where, what);
    return true;
}

static void refuse(struct api_call *call, struct slice steps, const struct api_response *applied)
{
    const struct apply_result *result = applied->written;
    struct api_response response = *applied;
    struct api_error e = {.code = result->status, .outcome = OUTCOME_NOT_APPLIED};
    struct api_found *found = nullptr;
    if (result->status == ERR_PRECONDITION_FAILED)
        found = describe_misses(&call->request, steps, applied, &e);
    else if (!describe_step(&call->request, steps, result, &e))
        describe_refusal(&call->request, result, &e);
    response.error = &e;
    api_finish(call, &response);
    mem_free(found);
}

/* ---- success ---- */

/* Gives the result of a fenced delete or batch the form that it has without a fence. */
static void note_deletes(struct slice results, struct apply_result *out)
{
    struct txn_result result;
    memset(out->batch_existed, 0, sizeof(out->batch_existed));
    for (uint32_t i = 0; i < LIMIT_BATCH_WRITES && txn_result_next(&results, &result); i++) {
        out->existed = result.kind == TXN_DELETE && result.flag;
        out->batch_existed[i / 8] |= (uint8_t)(out->existed << (i % 8));
    }
}

void txn_reply(struct api_call *call, struct slice steps, const struct api_response *applied)
{
    struct api_response response = *applied;
    struct slice rest = applied->results;
    struct apply_result written;
    struct txn_result first;
    if (applied->error || applied->redirect) {
        api_finish(call, &response);
        return;
    }
    monotonic_reads_note(call->server, applied->written);
    if (applied->written->status != 0) {
        refuse(call, steps, applied);
        return;
    }
    if (txn_result_next(&rest, &first))
        response.first = &first;
    if (call->request.op == API_DELETE || call->request.op == API_BATCH) {
        written = *applied->written;
        note_deletes(applied->results, &written);
        response.written = &written;
    }
    api_finish(call, &response);
}
