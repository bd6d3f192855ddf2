/* Decides a transaction, and puts its changes into a draft. */
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/lease/places.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/trial.h"
#include "lib/kv/txn/txn_internal.h"

/* Reads are answered later, from the history. Their size is checked here, so that a transaction whose
 * answer would be too large is refused before it has changed anything. */
struct run {
    bool is_trial;
    struct draft *draft;
    struct txn_numbers numbers;
    uint32_t position; /* of the step of the outermost level that is running */
    struct txn_budget read;
    uint64_t cleared_rows, cleared_bytes; /* the keys that its spans with an end have passed */
    bool changes_catalog;
    /* The outermost level has a condition, so the transaction's puts may take a lock. */
    bool has_condition;
    uint32_t present_rows; /* the keys that the spans of its ranges of the past have now */
};

/* ---- reads ---- */

struct charge {
    struct txn_budget *budget;
    const struct txn_step *step;
    const struct range_query *query;
    bool values;
    bool exact; /* the rows come as the answer has them, so the first ones are returned */
    uint64_t rows, bytes, largest; /* of those that may be returned */
};

/* A row that the draft has put has no counts yet, so it may pass any filter. */
static int charge_row(void *charge, const struct row *row)
{
    struct charge *c = charge;
    const struct range_query *q = c->query;
    struct row charged = *row;
    charged.value.len = c->values ? row->value.len : 0;
    bool is_cut = c->exact && q->limit > 0 && c->rows >= q->limit;
    if (!is_cut && (row->writes == 0 || range_returns(q, row))) {
        uint64_t bytes = txn_returned_bytes(&charged);
        c->rows++;
        c->bytes += bytes;
        c->largest = bytes > c->largest ? bytes : c->largest;
    }
    return txn_charge(c->budget, c->step, &charged);
}

/* Sorting holds up to twice the limit. */
static uint64_t returned_bytes(const struct charge *c)
{
    uint64_t limit = c->query->limit;
    bool is_cut = limit > 0 && limit < c->rows && 2 * limit * c->largest < c->bytes;
    return is_cut ? 2 * limit * c->largest : c->bytes;
}

static int count_present(void *run, const struct row *)
{
    struct run *r = run;
    return ++r->present_rows > (r->read.wide ? LIMIT_SPAN_ROWS : TXN_RANGE_ROWS) ? ERR_TOO_LARGE
                                                                                 : 0;
}

static int run_range(struct run *r, const struct txn_step *s)
{
    struct draft *d = r->draft;
    const struct range_query q = txn_range_of(s);
    struct charge c = {.budget = &r->read,
                       .step = s,
                       .query = &q,
                       .values = !q.count_only && (!q.keys_only || q.order == FIELD_VALUE),
                       .exact = range_in_key_order(&q) && (d->step == 0 || q.at > 0)};
    if (q.at > state_version(d->state))
        return ERR_FUTURE_VERSION;
    if (q.at > 0 && q.at < state_readable(&d->header))
        return ERR_COMPACTED;
    /* A scan of the past also passes every key that has been created since. */
    if (q.at > 0 && q.span.end.len > 0 && txn_visit(d, q.span, 0, ROW_BARE, count_present, r) != 0)
        return ERR_TOO_LARGE;
    unsigned parts = ROW_COUNTS | (c.values ? ROW_VALUE : ROW_BARE);
    int status = txn_visit(d, q.span, q.at, parts, charge_row, &c);
    if (status == 0 && q.at == 0)
        status = draft_visit_puts(d, q.span, charge_row, &c);
    return status != 0 ? status : txn_charge_returned(&r->read, returned_bytes(&c));
}

/* ---- writes ---- */

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* Parses a decimal integer with an optional sign. White space around it is accepted, because a
 * value from a shell or a file often ends in a newline. */
static bool parse_integer(struct slice text, int64_t *number)
{
    size_t at = 0, end = text.len;
    while (at < end && is_space(text.data[at]))
        at++;
    while (at < end && is_space(text.data[end - 1]))
        end--;
    int sign = at < end && text.data[at] == '-' ? -1 : 1;
    at += at < end && (text.data[at] == '-' || text.data[at] == '+');
    *number = 0;
    if (at == end)
        return false;
    for (; at < end; at++) {
        int digit = text.data[at] - '0';
        if (digit < 0 || digit > 9 || ckd_mul(number, *number, 10) ||
            ckd_add(number, *number, sign * digit))
            return false;
    }
    return true;
}

struct slice txn_number_text(uint64_t number, char out[TXN_NUMBER_BYTES])
{
    return slice_of(out, (size_t)snprintf(out, TXN_NUMBER_BYTES, "%" PRId64, (int64_t)number));
}

/* Writes the key, and sets `*lease` to the lease that it then has. As with a plain put, the former
 * row is not read unless the key gets a lease. */
static int write_key(struct draft *d, const struct txn_step *s, struct slice value, uint64_t *lease)
{
    int status = 0;
    *lease = s->lease;
    if (s->lease != 0 || s->ttl_ms != 0) {
        uint64_t former = draft_get(d, TABLE_KEYS, s->key, ROW_BARE).lease;
        if (former != 0 && former != s->lease)
            lease_detach(d, former, s->key);
        status = s->lease != 0 ? lease_attach(d, s->lease, s->key)
                               : lease_grant(d, s->ttl_ms, s->key, true, lease);
    }
    draft_put(d, TABLE_KEYS, s->key, value, *lease);
    return status;
}

static int run_put(struct run *r, const struct txn_step *s)
{
    struct draft *d = r->draft;
    struct txn_step put = *s;
    struct entry *kept = nullptr;
    uint64_t lease;
    if (s->flags != 0) {
        bool with_value = s->flags & (TXN_FORMER | TXN_KEEP_VALUE);
        struct row former = draft_get(d, TABLE_KEYS, s->key, with_value ? ROW_VALUE : ROW_BARE);
        if (former.version == 0 && (s->flags & (TXN_KEEP_VALUE | TXN_KEEP_LEASE)))
            return ERR_NOT_FOUND;
        if (with_value && txn_charge(&r->read, s, &former) != 0)
            return ERR_TOO_LARGE;
        if (s->flags & TXN_KEEP_LEASE)
            put.lease = former.lease;
        if (s->flags & TXN_KEEP_VALUE) {
            kept = row_copy(&former); /* later reads would invalidate it */
            put.value = former.value;
        }
    }
    int status = write_key(d, &put, put.value, &lease);
    if (status == 0 && lease != 0 && r->has_condition)
        lease_make_urgent(d, lease);
    if (txn_put_learns_lease(s))
        txn_numbers_add(&r->numbers, lease);
    if (kept)
        entry_unref(kept);
    return status;
}

static int run_add(struct run *r, const struct txn_step *s)
{
    struct row former = draft_get(r->draft, TABLE_KEYS, s->key, ROW_VALUE | ROW_COUNTS);
    char text[TXN_NUMBER_BYTES];
    int64_t sum = 0;
    uint64_t lease = s->flags & TXN_INHERIT_LEASE ? former.lease : 0;
    int status = 0;
    if (former.version > 0 &&
        (former.value.len > 2 * TXN_NUMBER_BYTES || !parse_integer(former.value, &sum)))
        return ERR_NOT_A_NUMBER;
    if (ckd_add(&sum, sum, (int64_t)s->number))
        return ERR_OVERFLOW;
    const struct slice value = txn_number_text((uint64_t)sum, text);
    if (lease != 0) /* the lease's rows do not change, even if it has ended and awaits a tick */
        draft_put(r->draft, TABLE_KEYS, s->key, value, lease);
    else
        status = write_key(r->draft, s, value, &lease);
    txn_numbers_add(&r->numbers, (uint64_t)sum);
    txn_numbers_add(&r->numbers, former.version > 0 ? former.created : r->draft->version);
    txn_numbers_add(&r->numbers, former.writes + 1);
    txn_numbers_add(&r->numbers, lease);
    return status;
}

static void delete_key(struct draft *d, struct slice key, uint64_t lease)
{
    draft_delete(d, TABLE_KEYS, key, false);
    draft_key_goes(d, key, lease);
}

static void run_delete_range(struct run *r, const struct txn_step *s)
{
    struct draft *d = r->draft;
    const struct shard_map *map = draft_shards(d);
    const struct key_range range = {s->key, s->value};
    struct row_list keys = {};
    /* A shard deletes in the first of its parts of the range that has keys. */
    for (struct key_range rest = range, part; shard_served_part(map, rest, &part);
         rest.low = part.high) {
        const struct state_scan scan = {
            .start = part.low, .end = part.high, .limit = d->state->options.txn_rows_max};
        keys = draft_scan(d, TABLE_KEYS, ROW_BARE, &scan);
        if (keys.count > 0 || slice_compare(part.high, range.high) == 0)
            break;
    }
    uint32_t deleted = 0;
    for (; deleted < keys.count && !draft_indexed_a_step(d, 0); deleted++)
        delete_key(d, keys.rows[deleted].key, keys.rows[deleted].lease);
    txn_numbers_add(&r->numbers, deleted);
    txn_numbers_add(&r->numbers,
                    keys.more || deleted < keys.count || !shard_serves_range(map, range));
    row_list_release(&keys);
}

/* Deletes a key unless it is absent or an earlier step has deleted it, and counts it in `*deleted`. */
static int clear_key(struct run *r, const struct txn_step *s, struct slice key, uint64_t *deleted)
{
    bool former = s->flags & TXN_FORMER;
    struct row row = draft_get(r->draft, TABLE_KEYS, key, former ? ROW_VALUE : ROW_BARE);
    if (row.version == 0)
        return 0;
    if (former && txn_charge(&r->read, s, &row) != 0)
        return ERR_TOO_LARGE;
    delete_key(r->draft, key, row.lease);
    ++*deleted;
    return 0;
}

/* The same for a row of the step's span, which was listed without its value. */
static int clear_row(struct run *r, const struct txn_step *s, const struct row *row,
                     uint64_t *deleted)
{
    struct draft *d = r->draft;
    r->cleared_rows++;
    r->cleared_bytes += row->key.len;
    if (draft_has_room(d))
        draft_pack(d);
    else if (r->cleared_rows > d->state->options.txn_rows_max ||
             r->cleared_bytes > COMMAND_DELETED_BYTES || draft_indexed_enough(d))
        return ERR_TOO_LARGE;
    if (r->cleared_rows > LIMIT_BULK_ROWS) /* spans that overlap pass keys without deleting them */
        return ERR_TOO_LARGE;
    if (d->step > 0 || (s->flags & TXN_FORMER))
        return clear_key(r, s, row->key, deleted);
    delete_key(d, row->key, row->lease);
    ++*deleted;
    return 0;
}

static int clear_span(struct run *r, const struct txn_step *s, uint64_t *deleted)
{
    struct draft *d = r->draft;
    const uint64_t index_rows = d->index_rows;
    struct state_scan scan = span_scan(txn_span_of(s));
    struct row_list keys = {.more = true};
    int status = 0;
    scan.limit = d->state->options.tick_rows_max;
    while (keys.more && status == 0) {
        const struct row_list next = draft_scan(d, TABLE_KEYS, ROW_BARE, &scan);
        row_list_release(&keys);
        keys = next;
        for (uint32_t i = 0; i < keys.count && status == 0; i++) {
            status = clear_row(r, s, &keys.rows[i], deleted);
            scan.after = keys.rows[i].key;
        }
    }
    row_list_release(&keys);
    if (draft_has_room(d)) /* packed rows do not count against later operations */
        d->index_rows = index_rows;
    return status;
}

/* ---- the history ---- */

static int run_compact(struct draft *d, kv_version version)
{
    if (version <= d->header.compacted)
        return ERR_COMPACTED;
    if (version >= d->version)
        return ERR_FUTURE_VERSION;
    d->header.compacted = version;
    return 0;
}

/* The history restarts here, so it must be empty, and the cluster must have no standby. */
static int run_advance(struct draft *d, kv_version version)
{
    struct row_list keys = draft_scan(d, TABLE_KEYS, ROW_BARE, &(struct state_scan){.limit = 1});
    bool unused = keys.count == 0 && d->header.history_bytes == 0 &&
                  d->header.mirror_role == MIRROR_NONE && d->header.shard_revision == 0;
    row_list_release(&keys);
    if (!unused)
        return ERR_COMPACTED;
    if (version > d->version) {
        d->header.shift += version - d->version;
        d->version = version;
    }
    d->header.floor = d->version;
    state_history_begins(&d->header);
    return 0;
}

/* ---- operations ---- */

/* Runs a change of users, roles or tokens. The revocation of a token that is not listed may
 * succeed, for the sake of an evicted login, and its result still says AUTH_NO_TOKEN. */
static int run_auth(struct run *r, const struct txn_step *s)
{
    struct auth_change change;
    auth_change_decode(s->value, &change);
    const bool unlisted =
        change.action == AUTH_TOKEN_REVOKE && !auth_token(draft_auth(r->draft), change.number);
    enum auth_refusal refusal = auth_run(r->draft, &change);
    txn_numbers_add(&r->numbers, unlisted ? AUTH_NO_TOKEN : refusal);
    if (state_is_dense(&r->draft->header))
        txn_numbers_add(&r->numbers, draft_serial(r->draft)); /* for auth_id_of */
    return refusal != 0 ? ERR_PRECONDITION_FAILED : 0;
}

static int run_branch(struct run *r, struct slice steps, bool held, bool outermost);

static int run_nested(struct run *r, struct slice steps)
{
    bool held;
    int status = txn_test_nested(r->draft, steps, 0, &r->read, &held);
    txn_numbers_give_up(&r->numbers);
    return status != 0 ? status : run_branch(r, steps, held, false);
}

/* Returns 0, or the status that refuses the transaction. */
static int run_operation(struct run *r, const struct txn_step *s)
{
    struct draft *d = r->draft;
    struct row row;
    uint64_t number = 0;
    bool more = false;
    int status = 0;
    if (txn_step_writes_key(s) && draft_indexed_too_much(d))
        return ERR_TOO_LARGE;
    r->changes_catalog |= s->kind == TXN_AUTH || s->kind == TXN_INDEX;
    switch (s->kind) {
    case TXN_GET:
        row = draft_get(d, TABLE_KEYS, s->key, ROW_VALUE);
        return txn_charge(&r->read, s, &row);
    case TXN_PUT: return run_put(r, s);
    case TXN_ADD: return run_add(r, s);
    case TXN_RANGE: return run_range(r, s);
    case TXN_NESTED: return run_nested(r, s->value);
    case TXN_AUTH: return run_auth(r, s);
    case TXN_ALARM: d->header.over_quota = s->number != 0; return 0;
    case TXN_COMPACT: return run_compact(d, s->number);
    case TXN_ADVANCE: return run_advance(d, s->number);
    case TXN_DELETE_RANGE: run_delete_range(r, s); return 0;
    case TXN_DELETE:
    case TXN_CLEAR:
        if (s->end.len > 0)
            status = clear_span(r, s, &number);
        else if (s->key.len <= LIMIT_KEY_BYTES)
            status = clear_key(r, s, s->key, &number);
        break;
    case TXN_GRANT:
        number = s->lease;
        status = lease_grant(d, s->ttl_ms, s->key, false, &number);
        break;
    case TXN_RENEW: status = lease_renew(d, s->lease, &number); break;
    case TXN_KEEP_PLACES: number = places_keep(d, s->value); break;
    case TXN_INDEX:
    case TXN_REVOKE:
        status = s->kind == TXN_INDEX ? index_run(d, s, &number, &more)
                                      : lease_revoke(d, s->lease, &number, &more);
        if (s->kind == TXN_REVOKE && status == 0 && more && r->is_trial)
            return ERR_TOO_LARGE;
        txn_numbers_add(&r->numbers, number);
        number = more;
        break;
    default: return 0;
    }
    txn_numbers_add(&r->numbers, number);
    return status;
}

static int run_branch(struct run *r, struct slice steps, bool held, bool outermost)
{
    struct txn_step s;
    int status = 0;
    for (uint32_t position = 0; status == 0 && txn_step_next(&steps, &s); position++) {
        if (s.part != (held ? TXN_THEN : TXN_ELSE))
            continue;
        if (outermost)
            r->position = position;
        draft_next_step(r->draft);
        status = run_operation(r, &s);
    }
    return status;
}

/* ---- conditions ---- */

struct verdict {
    bool held[TXN_THEN]; /* all fences, and all conditions */
    bool has_else;
    struct slice key;  /* of the last condition, which for a lock is the only one */
    uint32_t position; /* of that condition */
};

static int check_conditions(struct run *r, const struct command *c, struct verdict *v)
{
    struct slice rest = c->steps;
    struct txn_step s;
    *v = (struct verdict){.held = {true, true}};
    for (r->position = 0; txn_step_next(&rest, &s); r->position++) {
        v->has_else |= s.part == TXN_ELSE;
        if (s.part >= TXN_THEN)
            continue;
        struct txn_finding found;
        if (txn_test(r->draft, &s, 0, &r->read, &found) != 0)
            return ERR_TOO_LARGE;
        bool held = found.held;
        if (s.part == TXN_IF && c->queue != QUEUE_NONE)
            held = held && c->queue != QUEUE_LEAVE && lock_is_next(r->draft, s.key, c->waiter);
        txn_numbers_add(&r->numbers, 2 * found.version + held);
        v->held[s.part] &= held;
        r->has_condition |= s.part == TXN_IF;
        v->key = s.key;
        v->position = r->position;
    }
    return 0;
}

/* ---- the whole transaction ---- */

/* A waiter whose lease has ended could never take the lock, so it is refused at once. */
static int check_leases(struct run *r, struct slice steps)
{
    struct txn_step s;
    for (r->position = 0; txn_step_next(&steps, &s); r->position++)
        if (s.kind == TXN_PUT && s.lease != 0 && !lease_is_live(r->draft, s.lease))
            return ERR_LEASE_UNKNOWN;
    return 0;
}

static int run_steps(struct run *r, const struct command *c, struct apply_result *result)
{
    struct verdict v;
    int status = check_conditions(r, c, &v);
    if (status != 0)
        return status;
    if (v.held[TXN_FENCE] && !v.held[TXN_IF] && c->queue == QUEUE_WAIT) {
        if ((status = check_leases(r, c->steps)) != 0)
            return status;
        r->position = v.position;
        status = lock_wait(r->draft, v.key, c->waiter);
        return status != 0 ? status : ERR_AGAIN;
    }
    if (!v.held[TXN_FENCE] || (!v.held[TXN_IF] && !v.has_else))
        return ERR_PRECONDITION_FAILED;
    r->numbers = txn_numbers_begin(result);
    status = run_branch(r, c->steps, v.held[TXN_IF], true);
    result->existed = status == 0 && v.held[TXN_IF];
    return status;
}

void txn_apply(struct draft *d, const struct command *c, struct apply_result *result)
{
    const bool is_trial = c->delete_limit == COMMAND_TRIAL;
    struct run r = {.is_trial = is_trial,
                    .draft = d,
                    .numbers = txn_numbers_begin(result),
                    .read = {.options = &d->state->options,
                             .wide = state_has(&d->header, FEATURE_WIDE_READS) && !is_trial}};
    result->status = run_steps(&r, c, result);
    result->version = d->version; /* which TXN_ADVANCE changes */
    result->timestamp_ms = d->wall_ms;
    if (result->status == ERR_AGAIN)
        return;
    if (result->status != 0)
        draft_discard(d);
    else if (r.changes_catalog && d->header.shard_revision > 0)
        d->header.catalog_version = d->version;
    if (result->status != 0 && result->status != ERR_PRECONDITION_FAILED) {
        r.numbers = txn_numbers_begin(result);
        txn_numbers_add(&r.numbers, r.position);
    }
    if (c->queue != QUEUE_NONE)
        lock_leave(d, c->waiter);
}

static int read_within(struct state *s, struct slice steps, uint64_t delete_limit,
                       struct apply_result *result, struct buf *out, struct err *err)
{
    const struct command c = {.op = COMMAND_TXN, .steps = steps, .delete_limit = delete_limit};
    struct draft *d = draft_for_reading(s, err);
    ASSERT(txn_only_reads(steps));
    *result = (struct apply_result){.index = s->applied};
    int verdict = shard_admit(d, &c, false);
    if (verdict != 0 && d->code == 0)
        return err_set(err, verdict,
                       "the transaction reads keys or versions that this shard does not have");
    s->past_effort_max = 5 * TXN_RANGE_ROWS;
    txn_apply(d, &c, result);
    s->past_effort_max = 0;
    return d->code != 0 ? d->code : txn_results_at(d, steps, result, d->version, out, err);
}

int txn_read(struct state *s, struct slice steps, struct apply_result *result, struct buf *out,
             struct err *err)
{
    return read_within(s, steps, 0, result, out, err);
}

int txn_read_trial(struct state *s, struct slice steps, struct apply_result *result,
                   struct buf *out, struct err *err)
{
    return read_within(s, steps, COMMAND_TRIAL, result, out, err);
}
