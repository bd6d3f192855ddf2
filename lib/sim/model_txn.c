/* The model of transactions: what they decide, what they write, and which results they have. */
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/sim/sim_internal.h"

/* ---- deciding ---- */

struct run { /* one evaluation of a transaction */
    struct sim *sim;
    const struct sim_txn *txn;
    kv_version at; /* the state that it sees */
    struct sim_expected *out;
    uint64_t bytes; /* of the values that it has read */
};

static struct sim_version find(const struct run *x, uint32_t key)
{
    struct sim_version v = sim_model_version(x->sim, key, x->at);
    return v.value.record > 0 ? v : (struct sim_version){0};
}

static struct sim_outcome *outcome_add(struct run *x, const struct sim_step *step)
{
    struct sim_outcomes *all = &x->sim->model.outcomes;
    all->items = sim_space(all->items, &all->space, all->count + 1, sizeof(*all->items));
    x->out->outcome_count++;
    all->items[all->count] = (struct sim_outcome){.step = step};
    return &all->items[all->count++];
}

static void outcomes_drop(struct run *x)
{
    x->sim->model.outcomes.count = x->out->first_outcome;
    x->out->outcome_count = 0;
}

static bool refuse(struct run *x, const struct sim_step *step, int status)
{
    outcomes_drop(x);
    x->out->status = status;
    x->out->refused_step = (uint32_t)(step - x->txn->steps);
    x->out->existed = false;
    return false;
}

static bool may_read(struct run *x, struct sim_value value)
{
    uint8_t text[SIM_VALUE_BYTES];
    size_t len = sim_value_text(x->sim, value, text).len;
    x->bytes += len;
    return len == 0 || len == x->bytes || x->bytes <= x->sim->plan.bounds.txn_bytes_max;
}

static bool step_holds(const struct run *x, const struct sim_step *step, struct sim_version found)
{
    uint8_t text[SIM_VALUE_BYTES];
    if (step->kind == TXN_VERSION)
        return found.version == step->number;
    return found.version > 0 &&
           (step->kind == TXN_PRESENT ||
            sim_value_is(x->sim, sim_value_text(x->sim, step->value, text), found.value));
}

/* Evaluates the fences and conditions. Returns false if the transaction is refused, and otherwise
 * sets `existed`. `behind` says that another waiter is ahead in the queue. */
static bool decide(struct run *x, bool behind)
{
    const struct sim_txn *t = x->txn;
    bool held[] = {[TXN_FENCE] = true, [TXN_IF] = true};
    for (const struct sim_step *step = t->steps; step->part < TXN_THEN; step++) {
        struct sim_outcome *o = outcome_add(x, step);
        o->row.version = find(x, step->key).version;
        if (step->kind == TXN_VALUE && !may_read(x, find(x, step->key).value))
            return refuse(x, step, ERR_TOO_LARGE);
        o->flag = step_holds(x, step, find(x, step->key)) && !(behind && step->part == TXN_IF);
        held[step->part] &= o->flag;
    }
    if (!held[TXN_FENCE] || (!held[TXN_IF] && t->steps[t->count - 1].part != TXN_ELSE)) {
        x->out->status = ERR_PRECONDITION_FAILED;
        return false;
    }
    outcomes_drop(x);
    x->out->existed = held[TXN_IF];
    return true;
}

static bool runs(const struct run *x, const struct sim_step *step)
{
    return step->part == (x->out->existed ? TXN_THEN : TXN_ELSE) && step->kind != TXN_NOTHING;
}

/* ---- operations; each returns 0 or the status that refuses the transaction ---- */

static int write_key(struct run *x, struct sim_outcome *o)
{
    struct sim *s = x->sim;
    const struct sim_step *step = o->step;
    struct sim_version old = find(x, step->key);
    struct sim_value value = step->value;
    struct sim_lease *l = NULL;
    if (step->kind == TXN_ADD) {
        value = (struct sim_value){.record = s->model.record_count, .numeric = true};
        if (old.version > 0 && !old.value.numeric)
            return ERR_NOT_A_NUMBER;
        if (__builtin_add_overflow(old.value.number, (int64_t)step->number, &value.number))
            return ERR_OVERFLOW;
    }
    if (step->lease > 0 || step->ttl_ms > 0) {
        if (old.lease != step->lease)
            sim_model_detach(s, old.lease, step->key);
        l = step->lease > 0 ? sim_model_lease(s, step->lease) : sim_model_grant(s, step->ttl_ms);
        if (!l)
            return step->lease > 0 ? ERR_LEASE_UNKNOWN : ERR_TOO_LARGE;
        l->own |= step->ttl_ms > 0;
        sim_model_attach(l, step->key);
    }
    o->row = sim_model_put(s, step->key, value, l ? l->id : 0);
    return 0;
}

static void delete_range(struct run *x, struct sim_outcome *o)
{
    for (uint32_t key = o->step->key % SIM_NO_KEY; key < o->step->end; key++) {
        if (o->number < x->sim->plan.bounds.txn_rows_max)
            o->number += sim_model_delete(x->sim, key, false);
        else
            o->flag |= find(x, key).version > 0;
    }
}

static int call_lease(struct run *x, struct sim_outcome *o)
{
    const struct sim_step *step = o->step;
    struct sim_lease *l = step->kind == TXN_GRANT ? sim_model_grant(x->sim, step->ttl_ms)
                                                  : sim_model_lease(x->sim, step->lease);
    if (!l)
        return step->kind == TXN_GRANT ? ERR_TOO_LARGE : ERR_LEASE_UNKNOWN;
    o->row.lease = l->id;
    o->number = l->ttl_ms;
    if (step->kind == TXN_RENEW)
        sim_model_renew(x->sim, l);
    else if (step->kind == TXN_REVOKE)
        o->number = sim_model_revoke(x->sim, l, &o->flag);
    return 0;
}

static int operate(struct run *x, struct sim_outcome *o)
{
    switch (o->step->kind) {
    case TXN_GET:
        o->row = find(x, o->step->key);
        o->flag = o->row.version > 0;
        return may_read(x, o->row.value) ? 0 : ERR_TOO_LARGE;
    case TXN_PUT:
    case TXN_ADD: return write_key(x, o);
    case TXN_DELETE:
        o->flag = sim_model_delete(x->sim, o->step->key, false);
        o->row = (struct sim_version){.version = x->at, .timestamp_ms = x->out->timestamp_ms};
        return 0;
    case TXN_DELETE_RANGE: delete_range(x, o); return 0;
    default: return call_lease(x, o);
    }
}

/* ---- the whole transaction ---- */

static bool run_branch(struct run *x)
{
    const struct sim_step *end = x->txn->steps + x->txn->count;
    for (const struct sim_step *step = x->txn->steps; step < end; step++) {
        int status = runs(x, step) ? operate(x, outcome_add(x, step)) : 0;
        if (status != 0)
            return refuse(x, step, status);
    }
    return true;
}

/* A transaction that is refused halfway is undone. */
static void run_atomically(struct run *x)
{
    struct sim_model *m = &x->sim->model;
    const struct sim_leases before = m->leases;
    if (run_branch(x))
        return;
    m->leases = before;
    for (; m->entry.changed != 0; m->entry.changed &= m->entry.changed - 1)
        m->keys[__builtin_ctz(m->entry.changed)].count--;
}

static struct run run_begin(struct sim *s, const struct sim_txn *t, struct sim_expected *out)
{
    out->is_txn = true;
    out->first_outcome = (uint32_t)s->model.outcomes.count;
    return (struct run){.sim = s, .txn = t, .at = out->version, .out = out};
}

void sim_model_txn(struct sim *s, const struct command *c, const struct sim_txn *t,
                   struct sim_expected *out)
{
    struct run x = run_begin(s, t, out);
    const struct sim_step *last = &t->steps[t->count - 1];
    bool queues = c->queue != QUEUE_NONE;
    bool behind = queues && !sim_model_is_first(s, last->key, c->waiter);
    if (behind && find(&x, last->key).version == 0)
        MARK(WAITER_BEHIND);
    if (decide(&x, behind || c->queue == QUEUE_LEAVE))
        run_atomically(&x);
    bool waits = c->queue == QUEUE_WAIT && out->status == ERR_PRECONDITION_FAILED;
    if (waits && last->lease > 0 && !sim_model_lease(s, last->lease))
        waits = refuse(&x, last, ERR_LEASE_UNKNOWN);
    if (waits)
        refuse(&x, last - 1, sim_model_wait(s, last->key, c->waiter) ? ERR_AGAIN : ERR_TOO_LARGE);
    else if (queues)
        sim_model_leave(s, last->key, c->waiter);
}

/* ---- comparing results ---- */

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
    case TXN_DELETE_RANGE: return true;
    case TXN_GRANT:
    case TXN_RENEW:
    case TXN_REVOKE: return row->lease == want->row.lease;
    default: return row->version == want->row.version;
    }
}

static bool outcome_is(const struct sim *s, const struct txn_result *got,
                       const struct sim_outcome *want)
{
    const struct sim_step *step = want->step;
    return got->part == step->part && got->kind == step->kind && got->flag == want->flag &&
           got->number == want->number && slice_compare(got->row.key, sim_key(step->key)) == 0 &&
           row_is(s, &got->row, want);
}

static void compare(const struct sim_node *n, const struct apply_result *r,
                    const struct buf *results, const struct sim_expected *want)
{
    struct sim *s = n->sim;
    struct slice rest = slice_of(results->data, results->len);
    struct txn_result got;
    SIM_MUST(n,
             r->status == 0 || r->status == ERR_PRECONDITION_FAILED ||
                 txn_refused_step(r) == want->refused_step,
             "names the wrong step of a transaction that it refuses");
    for (uint32_t i = 0; i < want->outcome_count; i++)
        if (!txn_result_next(&rest, &got) ||
            !outcome_is(s, &got, &s->model.outcomes.items[want->first_outcome + i]))
            sim_violated(
                s, "n%" PRIu64 " gets result %u of the transaction at version %" PRIu64 " wrong%s",
                n->id, i, r->version, r->replayed ? " (replayed)" : "");
    SIM_MUST(n, rest.len == 0, "reports too many results of a transaction");
}

int sim_model_txn_results(struct sim_node *n, const struct entry *e, const struct apply_result *r)
{
    struct command c;
    struct buf results;
    if (r->status == ERR_AGAIN)
        return 0;
    ASSERT(command_decode(slice_of(e->data, e->size), &c, NULL) == 0);
    bool needs = txn_results_need_state(c.steps, r);
    bool gone = needs && r->version <= state_header(n->state)->floor;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    int code = txn_results(needs ? n->state : NULL, c.steps, r, &results, NULL);
    if (code == 0)
        compare(n, r, &results, &n->sim->model.results[e->index]);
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
    struct sim_expected want = {.version = state_applied(n->state) + s->plan.shift};
    struct apply_result r = {0};
    struct buf steps, results;
    struct run x = run_begin(s, t, &want);
    if (decide(&x, false))
        run_branch(&x);
    buf_init(&steps, TXN_BYTES_MAX);
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    sim_txn_encode(s, t, &steps);
    SIM_MUST(n, txn_only_reads(slice_of(steps.data, steps.len)), "takes a read for a write");
    int code = txn_read(n->state, slice_of(steps.data, steps.len), &r, &results, NULL);
    SIM_MUST(n,
             code != 0 || (r.status == want.status && r.existed == want.existed &&
                           r.version == want.version),
             "decides a transaction that only reads wrongly");
    if (code == 0)
        compare(n, &r, &results, &want);
    outcomes_drop(&x);
    buf_release(&steps);
    buf_release(&results);
    return code;
}
