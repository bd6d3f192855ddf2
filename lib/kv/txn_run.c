/* Decides a transaction, and puts its changes into a draft. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn_internal.h"

struct run {
    struct draft *draft;
    struct txn_numbers numbers;
    uint32_t position;   /* of the step that is running */
    uint64_t read_bytes; /* of the values that the transaction has read */
};

/* Gets are answered later, from the history. Their size is checked here, so that a transaction
 * whose answer would be too large is refused before it has changed anything. */
static int count_read(struct run *r, const struct row *row)
{
    bool first = r->read_bytes == 0;
    r->read_bytes += row->value.len;
    bool fits =
        first || row->value.len == 0 || r->read_bytes <= r->draft->state->options.txn_bytes_max;
    return fits ? 0 : ERR_TOO_LARGE;
}

/* ---- operations ---- */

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
        if (digit < 0 || digit > 9 || __builtin_mul_overflow(*number, 10, number) ||
            __builtin_add_overflow(*number, sign * digit, number))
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
                               : lease_grant(d, s->ttl_ms, s->key, lease);
    }
    draft_put(d, TABLE_KEYS, s->key, value, *lease);
    return status;
}

static int run_add(struct run *r, const struct txn_step *s)
{
    struct row former = draft_get(r->draft, TABLE_KEYS, s->key, ROW_VALUE | ROW_COUNTS);
    char text[TXN_NUMBER_BYTES];
    int64_t sum = 0;
    uint64_t lease;
    if (former.version > 0 &&
        (former.value.len > 2 * TXN_NUMBER_BYTES || !parse_integer(former.value, &sum)))
        return ERR_NOT_A_NUMBER;
    if (__builtin_add_overflow(sum, (int64_t)s->number, &sum))
        return ERR_OVERFLOW;
    int status = write_key(r->draft, s, txn_number_text((uint64_t)sum, text), &lease);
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
    const struct state_scan scan = {
        .start = s->key, .end = s->value, .limit = d->state->options.txn_rows_max};
    struct row_list keys = draft_scan(d, TABLE_KEYS, ROW_BARE, &scan);
    for (uint32_t i = 0; i < keys.count; i++)
        delete_key(d, keys.rows[i].key, keys.rows[i].lease);
    txn_numbers_add(&r->numbers, keys.count);
    txn_numbers_add(&r->numbers, keys.more);
    row_list_release(&keys);
}

/* Returns 0, or the status that refuses the transaction. */
static int run_operation(struct run *r, const struct txn_step *s)
{
    struct draft *d = r->draft;
    struct row row;
    uint64_t number = 0;
    bool more = false;
    int status = 0;
    switch (s->kind) {
    case TXN_GET: row = draft_get(d, TABLE_KEYS, s->key, ROW_VALUE); return count_read(r, &row);
    case TXN_ADD: return run_add(r, s);
    case TXN_DELETE_RANGE: run_delete_range(r, s); return 0;
    case TXN_PUT:
        status = write_key(d, s, s->value, &number);
        if (s->ttl_ms == 0)
            return status;
        break;
    case TXN_DELETE:
        row = draft_get(d, TABLE_KEYS, s->key, ROW_BARE);
        number = row.version > 0;
        if (row.version > 0)
            delete_key(d, s->key, row.lease);
        break;
    case TXN_GRANT: status = lease_grant(d, s->ttl_ms, (struct slice){NULL, 0}, &number); break;
    case TXN_RENEW: status = lease_renew(d, s->lease, &number); break;
    case TXN_REVOKE:
        status = lease_revoke(d, s->lease, &number, &more);
        txn_numbers_add(&r->numbers, number);
        number = more;
        break;
    default: return 0;
    }
    txn_numbers_add(&r->numbers, number);
    return status;
}

/* ---- conditions ---- */

bool txn_holds(const struct txn_step *condition, const struct row *row)
{
    switch (condition->kind) {
    case TXN_VERSION: return row->version == condition->number;
    case TXN_VALUE: return row->version > 0 && slice_compare(row->value, condition->value) == 0;
    default: return row->version > 0;
    }
}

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
        bool by_value = s.kind == TXN_VALUE;
        struct row row = draft_get(r->draft, TABLE_KEYS, s.key, by_value ? ROW_VALUE : ROW_BARE);
        if (by_value && count_read(r, &row) != 0)
            return ERR_TOO_LARGE;
        bool held = txn_holds(&s, &row);
        if (s.part == TXN_IF && c->queue != QUEUE_NONE)
            held = held && c->queue != QUEUE_LEAVE && lock_is_next(r->draft, s.key, c->waiter);
        txn_numbers_add(&r->numbers, 2 * row.version + held);
        v->held[s.part] &= held;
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
    struct slice rest = c->steps;
    struct txn_step s;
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
    for (r->position = 0; txn_step_next(&rest, &s); r->position++)
        if (s.part == (v.held[TXN_IF] ? TXN_THEN : TXN_ELSE) &&
            (status = run_operation(r, &s)) != 0)
            return status;
    result->existed = v.held[TXN_IF];
    return 0;
}

void txn_apply(struct draft *d, const struct command *c, struct apply_result *result)
{
    struct run r = {.draft = d, .numbers = txn_numbers_begin(result)};
    result->version = d->version;
    result->timestamp_ms = d->wall_ms;
    result->status = run_steps(&r, c, result);
    if (result->status == ERR_AGAIN)
        return;
    if (result->status != 0)
        draft_discard(d);
    if (result->status != 0 && result->status != ERR_PRECONDITION_FAILED) {
        r.numbers = txn_numbers_begin(result);
        txn_numbers_add(&r.numbers, r.position);
    }
    if (c->queue != QUEUE_NONE)
        lock_leave(d, c->waiter);
}

int txn_read(struct state *s, struct slice steps, struct apply_result *result, struct buf *out,
             struct err *err)
{
    const struct command c = {.op = COMMAND_TXN, .steps = steps};
    struct draft *d = draft_for_reading(s, err);
    ASSERT(txn_only_reads(steps));
    *result = (struct apply_result){.index = s->applied};
    txn_apply(d, &c, result);
    return d->code != 0 ? d->code : txn_results_at(s, steps, result, d->version, out, err);
}
