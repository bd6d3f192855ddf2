/* The model of transactions: what they decide, what they write, and which results they have. */
#include <stdckdint.h>

#include "lib/check/sim/sim_internal.h"
#include "lib/kv/txn/trial.h"

/* ---- deciding ---- */

struct run { /* one evaluation of a transaction */
    struct sim *sim;
    const struct sim_txn *txn;
    struct sim_view before;      /* what its conditions see */
    struct sim_view now;         /* what its next operation sees */
    struct state_header *header; /* that of the state before it, which it may change */
    struct sim_expected *out;
    uint64_t bytes;         /* that it has read */
    uint32_t costly;        /* the rows that have added to those */
    uint32_t read, cleared; /* the keys in spans that have an end */
    uint32_t passed;        /* the keys in such spans that it passes after the trial */
    bool is_trial, has_condition;
};

static struct sim_version find(const struct run *x, uint32_t key)
{
    return sim_view_find(x->sim, x->now, key);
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
    x->out->refused_step = 0;
    for (const struct sim_step *top = x->txn->steps; sim_step_after(top) <= step;
         top = sim_step_after(top))
        x->out->refused_step++;
    x->out->existed = false;
    return false;
}

/* Charges the transaction for these keys of the step's span. Returns false if that exceeds a bound. */
static bool may_read(struct run *x, const struct sim_step *step, struct sim_view view,
                     uint32_t keys, bool with_values)
{
    const struct sim_rows rows = sim_view_rows(x->sim, view, keys);
    const struct state_options *bounds = &x->sim->plan.bounds;
    bool has_end = sim_step_has_span(step) && step->end != SIM_NO_KEY;
    uint8_t text[SIM_VALUE_BYTES];
    if (!x->is_trial && step->kind != TXN_GET && step->kind != TXN_VALUE &&
        !(step->flags & TXN_KEEP_VALUE)) {
        x->passed += has_end ? rows.count : 0;
        return x->passed <= bounds->span_rows_max;
    }
    for (uint32_t i = 0; i < rows.count; i++) {
        struct sim_value value = sim_view_find(x->sim, view, rows.keys[i]).value;
        size_t bytes = (with_values ? sim_value_text(x->sim, value, text).len : 0) +
                       (has_end ? sim_key(rows.keys[i]).len : 0);
        x->bytes += bytes;
        x->costly += bytes > 0;
        x->read += has_end;
    }
    return (x->costly <= 1 || x->bytes <= bounds->txn_bytes_max) && x->read <= bounds->txn_rows_max;
}

/* Evaluates a fence or a condition. Returns false if it would read too much. */
static bool judge(struct run *x, struct sim_outcome *o)
{
    const struct sim_step *step = o->step;
    const uint32_t keys = sim_span_keys(step);
    const struct sim_rows rows = sim_view_rows(x->sim, x->before, keys);
    const struct sim_version last =
        sim_view_find(x->sim, x->before, rows.count > 0 ? rows.keys[rows.count - 1] : step->key);
    uint8_t text[SIM_VALUE_BYTES];
    o->row.version = rows.count > 0 ? last.version : 0;
    if (x->now.own & keys)
        MARK(COMPARE_AFTER_WRITE);
    if (step->kind == TXN_COMPARE)
        o->flag = sim_rows_compare(x->sim, &rows, step);
    else if (step->kind == TXN_VERSION)
        o->flag = last.version == step->number;
    else
        o->flag = last.version > 0 &&
                  (step->kind == TXN_PRESENT ||
                   sim_value_is(x->sim, sim_value_text(x->sim, step->value, text), last.value));
    return may_read(x, step, x->before, keys,
                    step->kind == TXN_VALUE || step->field == FIELD_VALUE);
}

/* Evaluates the fences and conditions. Returns false if the transaction is refused, and otherwise
 * sets `existed`. `behind` says that another waiter is ahead in the queue. */
static bool decide(struct run *x, bool behind)
{
    const struct sim_txn *t = x->txn;
    bool held[] = {[TXN_FENCE] = true, [TXN_IF] = true}, has_else = false;
    for (const struct sim_step *step = t->steps; step < t->steps + t->count;
         step = sim_step_after(step)) {
        has_else |= step->part == TXN_ELSE;
        if (step->part >= TXN_THEN)
            continue;
        struct sim_outcome *o = outcome_add(x, step);
        if (!judge(x, o))
            return refuse(x, step, ERR_TOO_LARGE);
        o->flag &= !(behind && step->part == TXN_IF);
        held[step->part] &= o->flag;
        x->has_condition |= step->part == TXN_IF;
    }
    if (!held[TXN_FENCE] || (!held[TXN_IF] && !has_else)) {
        x->out->status = ERR_PRECONDITION_FAILED;
        return false;
    }
    outcomes_drop(x);
    x->out->existed = held[TXN_IF];
    return true;
}

/* ---- operations; each returns 0 or the status that refuses the transaction ---- */

static int write_key(struct run *x, struct sim_outcome *o)
{
    struct sim *s = x->sim;
    const struct sim_step *step = o->step;
    struct sim_version old = find(x, step->key);
    struct sim_value value = step->value;
    struct sim_lease *l = nullptr;
    if (step->kind == TXN_ADD) {
        value = (struct sim_value){.record = s->model.record_count, .numeric = true};
        if (old.version > 0 && !old.value.numeric)
            return ERR_NOT_A_NUMBER;
        if (ckd_add(&value.number, old.value.number, (int64_t)step->number))
            return ERR_OVERFLOW;
    }
    if (step->flags & (TXN_KEEP_VALUE | TXN_KEEP_LEASE) && old.version == 0)
        return ERR_NOT_FOUND;
    if (step->flags & TXN_FORMER)
        o->rows = sim_view_rows(s, x->now, 1u << step->key);
    if (!may_read(x, step, x->now, 1u << step->key, step->flags & (TXN_FORMER | TXN_KEEP_VALUE)))
        return ERR_TOO_LARGE;
    if ((step->flags & TXN_INHERIT_LEASE) && old.version > 0 && old.lease > 0) {
        o->row = sim_model_put(s, step->key, value, old.lease);
        return 0;
    }
    uint64_t lease = step->flags & TXN_KEEP_LEASE ? old.lease : step->lease;
    if (lease > 0 || step->ttl_ms > 0) {
        if (old.lease != lease)
            sim_model_detach(s, old.lease, step->key);
        l = sim_model_lease(s, lease);
        int status = lease > 0 ? ERR_LEASE_UNKNOWN : sim_model_grant(s, 0, step->ttl_ms, &l);
        if (!l)
            return status;
        l->own |= step->ttl_ms > 0;
        l->urgent |= step->kind == TXN_PUT && x->has_condition && sim_model_has_urgency(s);
        sim_model_attach(l, step->key);
    }
    o->row = sim_model_put(s, step->key, step->flags & TXN_KEEP_VALUE ? old.value : value,
                           l ? l->id : 0);
    return 0;
}

static int read_range(struct run *x, struct sim_outcome *o)
{
    const struct range_query *q = &o->step->query;
    const uint32_t keys = sim_span_keys(o->step), own = q->at > 0 ? 0 : x->now.own & keys;
    const struct sim_view past = {.at = q->at > 0 ? q->at : x->before.at};
    bool with_values = !q->count_only && (!q->keys_only || q->order == FIELD_VALUE);
    if (q->at > x->before.at)
        return ERR_FUTURE_VERSION;
    if (q->at > 0 && q->at < state_compacted(x->header))
        return ERR_COMPACTED;
    if (!may_read(x, o->step, past, keys, with_values) ||
        !may_read(x, o->step, x->now, own, with_values))
        return ERR_TOO_LARGE;
    if (own != 0)
        MARK(RANGE_AFTER_WRITE);
    x->out->oldest = sim_min(x->out->oldest, past.at);
    o->rows = sim_view_rows(x->sim, (struct sim_view){past.at, own}, keys);
    o->number = o->rows.count;
    o->flag = sim_rows_select(x->sim, &o->rows, q);
    return 0;
}

static int clear(struct run *x, struct sim_outcome *o)
{
    const uint32_t keys = sim_span_keys(o->step);
    const struct sim_rows rows = sim_view_rows(x->sim, x->now, keys);
    const struct sim_rows listed = sim_view_rows(x->sim, x->before, keys);
    bool former = o->step->flags & TXN_FORMER, has_end = o->step->end != SIM_NO_KEY;
    struct sim_moment *entry = &x->sim->model.entry;
    const uint32_t index_rows = entry->index_rows;
    if (has_end)
        x->cleared += listed.count;
    if ((x->cleared > x->sim->plan.bounds.txn_rows_max && !entry->has_room) ||
        (former && !may_read(x, o->step, x->now, keys, true)))
        return ERR_TOO_LARGE;
    if (x->now.own & keys)
        MARK(CLEARED_TWICE);
    for (uint32_t i = 0; i < listed.count; i++) {
        if (has_end && !entry->has_room && sim_model_indexed_enough(x->sim))
            return ERR_TOO_LARGE;
        o->number += sim_model_delete(x->sim, listed.keys[i], false);
    }
    if (has_end && entry->has_room)
        entry->index_rows = index_rows;
    if (former)
        o->rows = rows;
    return 0;
}

static void delete_range(struct run *x, struct sim_outcome *o)
{
    for (uint32_t key = o->step->key % SIM_NO_KEY; key < o->step->end; key++) {
        if (o->number < x->sim->plan.bounds.txn_rows_max && !sim_model_indexed_a_step(x->sim, 0))
            o->number += sim_model_delete(x->sim, key, false);
        else
            o->flag |= find(x, key).version > 0;
    }
    if (o->flag && o->number < x->sim->plan.bounds.txn_rows_max)
        MARK(INDEX_STOPS_RANGE);
}

static int call_lease(struct run *x, struct sim_outcome *o)
{
    const struct sim_step *step = o->step;
    struct sim_lease *l = nullptr;
    int status = ERR_LEASE_UNKNOWN;
    if (step->kind == TXN_GRANT)
        status = sim_model_grant(x->sim, step->lease, step->ttl_ms, &l);
    else
        l = sim_model_lease(x->sim, step->lease);
    if (!l)
        return status;
    o->row.lease = l->id;
    o->number = l->ttl_ms;
    l->urgent |= step->kind == TXN_RENEW && sim_model_has_urgency(x->sim);
    if (step->kind == TXN_RENEW)
        sim_model_renew(x->sim, l);
    else if (step->kind == TXN_REVOKE)
        o->number = sim_model_revoke(x->sim, l, &o->flag);
    return step->kind == TXN_REVOKE && o->flag && x->is_trial ? ERR_TOO_LARGE : 0;
}

static int compact(struct run *x, kv_version version)
{
    if (version <= x->header->compacted)
        return ERR_COMPACTED;
    if (version > x->before.at)
        return ERR_FUTURE_VERSION;
    x->header->compacted = version;
    return 0;
}

static int advance(struct run *x, kv_version version)
{
    struct sim_model *m = &x->sim->model;
    if (m->history.count > 0 || sim_view_rows(x->sim, x->before, UINT32_MAX).count > 0)
        return ERR_COMPACTED;
    if (version > m->entry.version) {
        MARK(ADVANCED);
        m->advanced = m->entry.index;
        m->entry.version = x->out->version = version;
        x->header->shift = version - m->entry.index;
    }
    x->header->floor = m->entry.version;
    state_history_begins(x->header);
    return 0;
}

/* The conditions of a nested transaction are the steps that follow it first. */
static int decide_nested(struct run *x, struct sim_outcome *o)
{
    o->flag = true;
    for (const struct sim_step *c = o->step + 1; c < sim_step_after(o->step) && c->part == TXN_IF;
         c++) {
        struct sim_outcome condition = {.step = c};
        if (!judge(x, &condition))
            return ERR_TOO_LARGE;
        o->flag &= condition.flag;
    }
    return 0;
}

static int operate(struct run *x, struct sim_outcome *o)
{
    const enum txn_kind kind = o->step->kind;
    bool names_key = kind == TXN_PUT || kind == TXN_ADD || kind == TXN_DELETE ||
                     (kind == TXN_CLEAR && o->step->end == SIM_NO_KEY);
    if (names_key && sim_model_indexed_too_much(x->sim))
        return ERR_TOO_LARGE;
    switch (kind) {
    case TXN_GET:
        o->row = find(x, o->step->key);
        o->flag = o->row.version > 0;
        return may_read(x, o->step, x->now, 1u << o->step->key, true) ? 0 : ERR_TOO_LARGE;
    case TXN_PUT:
    case TXN_ADD: return write_key(x, o);
    case TXN_DELETE:
        o->flag = sim_model_delete(x->sim, o->step->key, false);
        o->row =
            (struct sim_version){.version = x->out->version, .timestamp_ms = x->out->timestamp_ms};
        return 0;
    case TXN_DELETE_RANGE: delete_range(x, o); return 0;
    case TXN_RANGE: return read_range(x, o);
    case TXN_CLEAR: return clear(x, o);
    case TXN_KEEP_PLACES: o->number = sim_model_keep_places(x->sim, o->step); return 0;
    case TXN_NESTED: return decide_nested(x, o);
    case TXN_COMPACT: return compact(x, o->step->number);
    case TXN_ADVANCE: return advance(x, o->step->number);
    case TXN_INDEX: return sim_model_index_change(x->sim, &o->step->index, &o->number, &o->flag);
    default: return call_lease(x, o);
    }
}

/* ---- the whole transaction ---- */

static void note_changes(struct run *x)
{
    struct sim_moment *entry = &x->sim->model.entry;
    bool writes = x->before.at < x->out->version;
    if (writes && entry->changed != x->now.own) {
        x->now.own = entry->changed;
        entry->step++;
    }
}

static bool run_level(struct run *x, const struct sim_step *step, const struct sim_step *end,
                      bool held)
{
    for (; step < end; step = sim_step_after(step)) {
        if (step->part != (held ? TXN_THEN : TXN_ELSE) || step->kind == TXN_NOTHING)
            continue;
        struct sim_outcome *o = outcome_add(x, step);
        int status = operate(x, o);
        if (status != 0)
            return refuse(x, step, status);
        note_changes(x);
        if (!run_level(x, step + 1, sim_step_after(step), o->flag))
            return false;
    }
    return true;
}

static bool run_branch(struct run *x)
{
    return run_level(x, x->txn->steps, x->txn->steps + x->txn->count, x->out->existed);
}

/* A transaction that is refused halfway is undone. */
static void run_atomically(struct run *x)
{
    struct sim_model *m = &x->sim->model;
    const struct sim_leases before = m->leases;
    if (run_branch(x))
        return;
    if (m->entry.changed != 0)
        MARK(TXN_UNDONE);
    sim_model_undo(x->sim, &before);
}

/* The reason for a refusal takes the place of the step. */
static void change_users(struct run *x, const struct sim_step *step)
{
    x->out->refused_step = sim_model_auth_change(x->sim, &step->change);
    x->out->existed = x->out->refused_step == 0;
    if (x->out->existed)
        outcome_add(x, step);
    else
        x->out->status = ERR_PRECONDITION_FAILED;
}

static struct run run_begin(struct sim *s, const struct sim_txn *t, struct sim_expected *out,
                            kv_version before, struct state_header *header)
{
    out->is_txn = true;
    out->first_outcome = (uint32_t)s->model.outcomes.count;
    out->oldest = before;
    return (struct run){
        .sim = s, .txn = t, .before.at = before, .now.at = before, .header = header, .out = out};
}

void sim_model_txn(struct sim *s, const struct command *c, const struct sim_txn *t,
                   struct sim_expected *out)
{
    struct run x = run_begin(s, t, out, out->version - 1, &s->model.now.header);
    const struct sim_step *last = &t->steps[t->count - 1];
    x.is_trial = c->delete_limit == COMMAND_TRIAL;
    if (last->kind == TXN_AUTH) {
        change_users(&x, last);
        return;
    }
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

void sim_model_txn_read(struct sim *s, const struct sim_txn *t, raft_index index,
                        struct sim_expected *out)
{
    struct state_header header =
        index > 0 ? s->model.after[index].header : sim_first_header(&s->plan);
    out->version = sim_model_version_of(s, index);
    struct run x = run_begin(s, t, out, out->version, &header);
    if (decide(&x, false))
        run_branch(&x);
}
