/* Translates rows and the results of transactions into the responses of the KV service. */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/kv_messages.h"

int etcd_key_value(uint32_t number, const struct row *row, struct buf *out)
{
    const struct etcd_key_value kv = {.key = row->key,
                                      .create_revision = (int64_t)row->created,
                                      .mod_revision = (int64_t)row->version,
                                      .version = (int64_t)row->writes,
                                      .value = row->value,
                                      .lease = (int64_t)row->lease};
    return protobuf_put(number, &etcd_key_value_message, &kv, out);
}

/* The selection has already removed the values that are not wanted. */
static int range_row(struct buf *out, const struct row *row, bool, bool)
{
    return etcd_key_value(ETCD_RANGE_KVS, row, out);
}

const struct api_row_encoder etcd_range_rows = {.page_row = range_row};

static int put_rows(uint32_t number, struct slice rows, struct buf *out)
{
    struct row row;
    int code = 0;
    while (code == 0 && row_next(&rows, &row))
        code = etcd_key_value(number, &row, out);
    return code;
}

int etcd_op_response(const struct txn_result *result, struct buf *out)
{
    const struct etcd_range_response range = {.count = (int64_t)result->number,
                                              .more = result->flag};
    const struct etcd_delete_range_response cleared = {.deleted = (int64_t)result->number};
    int code;
    switch (result->kind) {
    case TXN_RANGE:
        code = put_rows(ETCD_RANGE_KVS, result->rows, out);
        return code ? code : protobuf_encode(&etcd_range_response_message, &range, out);
    case TXN_CLEAR:
        code = protobuf_encode(&etcd_delete_range_response_message, &cleared, out);
        return code ? code : put_rows(ETCD_DELETE_PREV_KVS, result->rows, out);
    default: return put_rows(ETCD_PUT_PREV_KV, result->rows, out);
    }
}

/* ---- transactions ---- */

struct writer {
    struct slice results; /* those that remain */
    /* An operation's header shows the revision before the transaction until a key has changed. */
    kv_version shown, applied;
    struct buf *out;
};

static bool is_change(const struct txn_result *result)
{
    return result->kind == TXN_PUT || (result->kind == TXN_CLEAR && result->number > 0);
}

static bool changes_keys(struct slice results)
{
    for (struct txn_result result; txn_result_next(&results, &result);)
        if (is_change(&result))
            return true;
    return false;
}

static int put_branch(struct writer *w, struct slice steps, bool held);

/* As in etcd, the header of a nested transaction is empty. */
static int put_op(struct writer *w, const struct txn_step *step, const struct txn_result *result)
{
    static const uint32_t members[TXN_KINDS] = {[TXN_RANGE] = ETCD_OP_RANGE,
                                                [TXN_PUT] = ETCD_OP_PUT,
                                                [TXN_CLEAR] = ETCD_OP_DELETE_RANGE,
                                                [TXN_NESTED] = ETCD_OP_TXN};
    bool nested = step->kind == TXN_NESTED;
    size_t op, response;
    if (is_change(result))
        w->shown = w->applied;
    const struct etcd_response_header header = {.revision = nested ? 0 : (int64_t)w->shown};
    if (protobuf_open(ETCD_TXN_RESPONSES, &op, w->out) != 0 ||
        protobuf_open(members[step->kind], &response, w->out) != 0 ||
        protobuf_put(ETCD_HEADER, &etcd_response_header_message, &header, w->out) != 0)
        return ERR_TOO_LARGE;
    int code = nested ? put_branch(w, step->value, result->flag) : etcd_op_response(result, w->out);
    protobuf_close(response, w->out);
    protobuf_close(op, w->out);
    return code;
}

static int put_branch(struct writer *w, struct slice steps, bool held)
{
    const struct etcd_txn_response response = {.succeeded = held};
    struct txn_step step;
    struct txn_result result;
    int code = protobuf_encode(&etcd_txn_response_message, &response, w->out);
    while (code == 0 && txn_step_next(&steps, &step)) {
        if (step.part == (held ? TXN_THEN : TXN_ELSE) && step.kind != TXN_NOTHING)
            code = txn_result_next(&w->results, &result) ? put_op(w, &step, &result) : ERR_CORRUPT;
    }
    return code;
}

int etcd_txn_response(struct slice steps, const struct apply_result *applied, struct slice results,
                      struct buf *out)
{
    struct writer w = {.results = results,
                       .shown = applied->version - changes_keys(results),
                       .applied = applied->version,
                       .out = out};
    return put_branch(&w, steps, applied->existed);
}

void etcd_txn_count(struct slice results, uint64_t counts[TXN_KINDS])
{
    counts[TXN_NESTED]++;
    for (struct txn_result result; txn_result_next(&results, &result);)
        counts[result.kind] += result.kind != TXN_NESTED;
}
