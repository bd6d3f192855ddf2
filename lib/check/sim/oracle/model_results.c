/* Computes the results of transactions with a node's state machine, and compares them with the model's. */
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

static bool row_is(const struct sim *s, const struct row *row, const struct sim_outcome *want)
{
    switch (want->step->kind) {
    case TXN_GET:
    case TXN_ADD:
        return want->row.version == 0
                   ? row->version == 0 && row->value.len == 0
                   : sim_row_is(s, row, &want->row, SIM_ROW_VALUE | SIM_ROW_COUNTS);
    case TXN_PUT:
    case TXN_DELETE:
        return row->version == want->row.version && row->lease == want->row.lease &&
               row->timestamp_ms == want->row.timestamp_ms;
    case TXN_DELETE_RANGE:
    case TXN_RANGE:
    case TXN_CLEAR:
    case TXN_NESTED:
    case TXN_KEEP_PLACES:
    case TXN_ALARM:
    case TXN_COMPACT:
    case TXN_ADVANCE:
    case TXN_INDEX:
    case TXN_AUTH: return true;
    case TXN_GRANT:
    case TXN_RENEW:
    case TXN_REVOKE: return row->lease == want->row.lease;
    default: return row->version == want->row.version;
    }
}

static bool rows_are(const struct sim *s, struct slice rest, const struct sim_outcome *want)
{
    bool keys_only = want->step->query.keys_only;
    for (uint32_t i = 0; i < want->rows.count; i++) {
        const struct sim_version v = sim_view_find(s, want->rows.view, want->rows.keys[i]);
        struct row row;
        if (!row_next(&rest, &row) || !sim_key_is(row.key, want->rows.keys[i]) ||
            (keys_only && row.value.len > 0) ||
            !sim_row_is(s, &row, &v, SIM_ROW_COUNTS | (keys_only ? 0 : SIM_ROW_VALUE)))
            return false;
    }
    return rest.len == 0;
}

static bool outcome_is(const struct sim *s, const struct txn_result *got,
                       const struct sim_outcome *want)
{
    const struct sim_step *step = want->step;
    char name[SIM_INDEX_NAME_BYTES];
    const struct slice key =
        step->kind == TXN_INDEX ? sim_index_name(step->index.name, name) : sim_key(step->key);
    return got->part == step->part && got->kind == step->kind && got->flag == want->flag &&
           got->number == want->number && slice_compare(got->row.key, key) == 0 &&
           row_is(s, &got->row, want) && rows_are(s, got->rows, want);
}

static void compare(const struct sim_node *n, struct slice steps, const struct apply_result *r,
                    const struct buf *results, const struct sim_expected *want)
{
    struct sim *s = n->sim;
    struct slice rest = slice_of(results->data, results->len);
    struct txn_result got;
    SIM_MUST(n,
             r->status == 0 || (r->status == ERR_PRECONDITION_FAILED && want->refused_step == 0) ||
                 txn_refused_step(r) == want->refused_step,
             "names the wrong step or reason for a transaction that it refuses");
    for (uint32_t i = 0; i < want->outcome_count; i++)
        if (!txn_result_next(&rest, &got) ||
            !outcome_is(s, &got, &s->model.outcomes.items[want->first_outcome + i]))
            sim_violated(
                s, "n%" PRIu64 " gets result %u of the transaction at version %" PRIu64 " wrong%s",
                n->id, i, r->version, r->replayed ? " (replayed)" : "");
    SIM_MUST(n, rest.len == 0, "reports too many results of a transaction");
    SIM_MUST(n, txn_results_fit(steps, r, slice_of(results->data, results->len)),
             "has results of a transaction that another node would not accept");
}

int sim_model_txn_results(struct sim_node *n, const struct entry *e, const struct apply_result *r)
{
    struct command c;
    struct buf results;
    if (r->status == ERR_AGAIN)
        return 0;
    ASSERT(command_decode(slice_of(e->data, e->size), &c, nullptr) == 0);
    bool needs = txn_results_need_state(c.steps, r);
    const struct sim_expected *want = &n->sim->model.results[e->index];
    bool gone = needs && want->oldest < state_header(n->state)->floor;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    int code = txn_results(needs ? n->state : nullptr, c.steps, r, &results, nullptr);
    if (code == 0)
        compare(n, c.steps, r, &results, want);
    buf_release(&results);
    if (code == 0 && needs && r->replayed)
        MARK(RESULTS_FROM_HISTORY);
    if (code != ERR_COMPACTED || !gone)
        return code;
    MARK(RESULTS_GONE);
    return 0;
}

int sim_model_look(struct sim_node *n, const struct sim_txn *t)
{
    struct sim *s = n->sim;
    struct sim_expected want = {};
    struct apply_result r = {};
    struct buf steps, results;
    sim_model_txn_read(s, t, state_applied(n->state), &want);
    buf_init(&steps, TXN_BYTES_MAX);
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    sim_txn_encode(s, t, &steps);
    SIM_MUST(n, txn_only_reads(slice_of(steps.data, steps.len)), "takes a read for a write");
    int code = txn_read(n->state, slice_of(steps.data, steps.len), &r, &results, nullptr);
    SIM_MUST(n,
             code != 0 || (r.status == want.status && r.existed == want.existed &&
                           r.version == want.version),
             "decides a transaction that only reads wrongly");
    if (code == 0)
        compare(n, slice_of(steps.data, steps.len), &r, &results, &want);
    s->model.outcomes.count = want.first_outcome;
    buf_release(&steps);
    buf_release(&results);
    return code;
}
