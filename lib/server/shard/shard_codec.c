/*
 * The requests that shards forward to each other, and their responses. One function describes each of the two, and
 * serves both directions. A number is a little-endian u64. A string is its length plus 1 as such a number, or 0 if it
 * is not given, and then its bytes.
 */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/api/steps.h"
#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/server/shard/shard_internal.h"

enum { CODEC_FORMAT = 1 };

struct codec {
    struct buf *out; /* NULL: it reads `in` */
    struct slice in;
    bool failed;
    struct decoded_response *storage;
};

/* ---- values ---- */

static struct slice take(struct codec *c, uint64_t len)
{
    c->failed |= len > c->in.len;
    if (c->failed)
        return slice_of(nullptr, 0);
    c->in = slice_of(c->in.data + len, c->in.len - len);
    return slice_of(c->in.data - len, len);
}

/* Returns the number that it has written or read. */
static uint64_t number(struct codec *c, uint64_t value, uint64_t most)
{
    uint8_t bytes[sizeof(value)];
    le64enc(bytes, value);
    if (c->out) {
        c->failed |= buf_append(c->out, bytes, sizeof(bytes)) != 0;
    } else {
        const struct slice read = take(c, sizeof(bytes));
        value = read.data ? le64dec(read.data) : 0;
    }
    c->failed |= value > most;
    return c->failed ? 0 : value;
}

#define FIELD(c, field, most) ((field) = (typeof(field))number(c, (uint64_t)(field), most))
#define NUMBER(c, field)      FIELD(c, field, UINT64_MAX)
#define FLAG(c, field)        FIELD(c, field, 1)

static void string(struct codec *c, struct slice *s, size_t most)
{
    uint64_t given = number(c, s->data ? s->len + 1 : 0, most + 1);
    if (!c->out)
        *s = given > 0 ? take(c, given - 1) : slice_of(nullptr, 0);
    else if (given > 1)
        c->failed |= buf_append(c->out, s->data, s->len) != 0;
}

static void text(struct codec *c, char *chars, size_t space)
{
    struct slice s = slice_str(chars);
    string(c, &s, space - 1);
    if (!c->out && s.len > 0)
        memcpy(chars, s.data, s.len);
    chars[s.len] = '\0';
}

/* The string includes its terminator, so that it can be borrowed. */
static void optional_text(struct codec *c, const char **chars)
{
    struct slice s = slice_of(*chars, *chars ? strlen(*chars) + 1 : 0);
    string(c, &s, LIMIT_CURSOR_BYTES + 1);
    c->failed |= s.data && (s.len == 0 || s.data[s.len - 1] != '\0');
    *chars = (const char *)s.data;
}

static void id(struct codec *c, struct digest *d)
{
    NUMBER(c, d->hi);
    NUMBER(c, d->lo);
}

static void status(struct codec *c, int *code)
{
    *code = -(int)number(c, (uint64_t)-*code, -ERR_FIRST_ - 1);
    c->failed |= *code != 0 && *code > ERR_AGAIN;
}

/* Returns whether a message ends with its optional fields. */
static bool has_tail(const struct codec *c, bool needed)
{
    return c->out ? needed : c->in.len > 0;
}

/* ---- requests ---- */

static void scan_arguments(struct codec *c, struct api_scan *scan)
{
    string(c, &scan->prefix, LIMIT_KEY_BYTES);
    string(c, &scan->start, LIMIT_KEY_BYTES);
    string(c, &scan->end, LIMIT_KEY_BYTES);
    string(c, &scan->cursor, LIMIT_CURSOR_BYTES);
    FIELD(c, scan->reverse, API_YES);
    FIELD(c, scan->keys_only, API_YES);
    NUMBER(c, scan->limit);
    NUMBER(c, scan->max_bytes);
    FLAG(c, scan->digest);
    FLAG(c, scan->allow_diverged);
    string(c, &scan->index, LIMIT_KEY_BYTES);
    for (size_t i = 0; i < INDEX_BOUNDS; i++)
        string(c, &scan->bounds[i], LIMIT_VALUE_BYTES_CEILING);
    if (has_tail(c, scan->delimiter.data != nullptr)) {
        string(c, &scan->delimiter, LIMIT_KEY_BYTES);
        c->failed |= !scan->delimiter.data;
    }
}

static void span(struct codec *c, struct span *s)
{
    string(c, &s->key, SPAN_BOUND_BYTES);
    string(c, &s->end, SPAN_BOUND_BYTES);
}

static void range_arguments(struct codec *c, struct range_query *range)
{
    span(c, &range->span);
    NUMBER(c, range->at);
    NUMBER(c, range->limit);
    NUMBER(c, range->min_version);
    NUMBER(c, range->max_version);
    NUMBER(c, range->min_created);
    NUMBER(c, range->max_created);
    FIELD(c, range->order, ROW_FIELDS - 1);
    FLAG(c, range->descending);
    FLAG(c, range->keys_only);
    FLAG(c, range->count_only);
}

static void definition(struct codec *c, struct index_definition *index)
{
    string(c, &index->name, LIMIT_KEY_BYTES);
    string(c, &index->prefix, LIMIT_KEY_BYTES);
    string(c, &index->path, LIMIT_KEY_BYTES);
    FIELD(c, index->type, INDEX_TYPES - 1);
}

static void auth_arguments(struct codec *c, struct api_request *q)
{
    struct auth_change *change = &q->auth_change.change;
    FIELD(c, change->action, AUTH_ACTIONS - 1);
    string(c, &change->user, LIMIT_KEY_BYTES);
    string(c, &change->role, LIMIT_KEY_BYTES);
    span(c, &change->span);
    FIELD(c, change->access, UINT32_MAX);
    NUMBER(c, change->number);
    string(c, &q->auth_change.password, API_PASSWORD_BYTES);
    FLAG(c, q->auth_change.with_admin);
}

static void step_arguments(struct codec *c, struct shard_step *step)
{
    FIELD(c, step->kind, SHARD_DISABLE);
    FIELD(c, step->outcome, MOVE_CANCELLED);
    FLAG(c, step->forced);
    NUMBER(c, step->id);
    NUMBER(c, step->epoch);
    id(c, &step->self);
    id(c, &step->store);
    id(c, &step->partner);
    string(c, &step->urls, SHARD_URLS_BYTES);
    string(c, &step->start, SHARD_BORDER_BYTES);
    string(c, &step->end, SHARD_BORDER_BYTES);
    string(c, &step->data, SHARD_MAP_BYTES_MAX);
    if (has_tail(c, step->revision > 0 || step->stage != SHARD_STAGE_NONE)) {
        FIELD(c, step->revision, API_NUMBER_MAX);
        FIELD(c, step->stage, SHARD_STAGE_END);
        c->failed |= step->revision == 0 && step->stage == SHARD_STAGE_NONE;
    }
}

static void arguments(struct codec *c, struct api_request *q)
{
    switch (operations[q->op].shard.arguments) {
    case ARGUMENTS_UNSENT: c->failed = true; break;
    case ARGUMENTS_COMMON: break;
    case ARGUMENTS_CONDITION:
        FIELD(c, q->condition.kind, q->op == API_DELETE ? CONDITION_VERSION : CONDITION_ABSENT);
        NUMBER(c, q->condition.version);
        c->failed |= (q->condition.kind == CONDITION_VERSION) != (q->condition.version > 0);
        break;
    case ARGUMENTS_BATCH:
        string(c, &q->batch.writes, LIMIT_ENTRY_BYTES);
        FIELD(c, q->batch.count, LIMIT_BATCH_WRITES);
        c->failed |= command_flaw(&(struct command){COMMAND_BATCH, .write_count = q->batch.count,
                                                    .writes = q->batch.writes}) != nullptr;
        break;
    case ARGUMENTS_TXN:
        string(c, &q->txn.encoded, TXN_BYTES_MAX);
        c->failed |= !q->txn.encoded.data;
        break;
    case ARGUMENTS_SCAN: scan_arguments(c, &q->scan); break;
    case ARGUMENTS_RANGE: range_arguments(c, &q->range); break;
    case ARGUMENTS_INDEX: definition(c, &q->index); break;
    case ARGUMENTS_VERSION: NUMBER(c, q->version); break;
    case ARGUMENTS_AUTH_CHANGE: auth_arguments(c, q); break;
    case ARGUMENTS_SHARD_CHANGE: step_arguments(c, &q->shard_change); break;
    }
}

static void session(struct codec *c, struct api_session *s)
{
    text(c, s->client, sizeof(s->client));
    FIELD(c, s->seq, API_NUMBER_MAX);
    FLAG(c, s->has_since);
    NUMBER(c, s->since);
    c->failed |= s->seq > 0 ? !api_client_valid(slice_str(s->client)) : s->client[0] != '\0';
}

static void request(struct codec *c, struct decoded_request *d)
{
    struct api_request *q = &d->request;
    c->failed |= number(c, CODEC_FORMAT, CODEC_FORMAT) != CODEC_FORMAT;
    FIELD(c, q->op, API_OPS - 1);
    FIELD(c, q->timeout_ms, API_TIMEOUT_MAX_MS);
    NUMBER(c, q->caller.who.user);
    FIELD(c, q->caller.who.credential, q->caller.who.user > 0 ? UINT64_MAX : 0);
    FLAG(c, q->via_etcd);
    session(c, &q->session);
    FIELD(c, q->read.consistency, API_STALE);
    FIELD(c, q->read.min_index, API_NUMBER_MAX);
    FIELD(c, q->read.max_stale_ms, API_NUMBER_MAX);
    FLAG(c, q->read.has_at);
    /* The fields are fixed, so no_snapshot travels as an `at` without `has_at`. */
    const uint64_t at =
        number(c, q->read.no_snapshot && !q->read.has_at ? API_AT_NOW : q->read.at, UINT64_MAX);
    q->read.no_snapshot = !q->read.has_at && at == API_AT_NOW;
    q->read.at = q->read.no_snapshot ? 0 : at;
    FLAG(c, q->segment.given);
    string(c, &q->segment.start, SHARD_BORDER_BYTES);
    string(c, &q->key, LIMIT_KEY_BYTES);
    string(c, &q->value, LIMIT_VALUE_BYTES_CEILING);
    FIELD(c, q->fence_count, TXN_FENCES_MAX);
    for (size_t i = 0; i < q->fence_count; i++) {
        if (c->out)
            d->fences[i] = q->fences[i];
        string(c, &d->fences[i].key, LIMIT_KEY_BYTES);
        NUMBER(c, d->fences[i].version);
    }
    q->fences = d->fences;
    NUMBER(c, q->lease);
    NUMBER(c, q->ttl_ms);
    FIELD(c, q->wait_ms, API_LOCK_WAIT_MAX_MS);
    NUMBER(c, q->addend);
    arguments(c, q);
}

bool shard_request_encode(const struct api_request *q, struct buf *out)
{
    struct decoded_request copy = {.request = *q};
    struct codec c = {.out = out};
    struct buf steps = {};
    struct api_error e;
    if (operations[q->op].shard.arguments == ARGUMENTS_TXN && !q->txn.encoded.data) {
        c.failed = api_steps_build(q, LIMIT_VALUE_BYTES_CEILING, &steps, &e) != 0;
        copy.request.txn.encoded = slice_of(steps.data, steps.len);
        copy.request.fence_count = 0;
    }
    request(&c, &copy);
    buf_release(&steps);
    return !c.failed;
}

bool shard_request_decode(struct slice in, struct decoded_request *out)
{
    struct codec c = {.in = in};
    memset(out, 0, sizeof(*out));
    request(&c, out);
    return !c.failed && c.in.len == 0;
}

/* ---- responses ---- */

/* Returns memory that lives as long as the response: a copy of the list that is written, or zeros. */
static void *list(struct codec *c, const void *elements, size_t *count, size_t element_bytes)
{
    void **place = c->storage->lists;
    FIELD(c, *count, c->out ? SIZE_MAX : c->in.len / sizeof(uint64_t));
    while (*place)
        place++;
    *place = mem_calloc(*count + 1, element_bytes);
    return c->out && *count > 0 ? memcpy(*place, elements, *count * element_bytes) : *place;
}

/* Returns whether the response has the object, which is then in `storage`. */
static bool optional(struct codec *c, const void *object, void *storage, size_t bytes)
{
    if (c->out && object)
        memcpy(storage, object, bytes);
    return number(c, object != nullptr, 1);
}

/* Encodes or decodes the rows of a response. Decoding copies them, because the response's reader
 * may take over the buffer. */
static void rows(struct codec *c, struct buf **b)
{
    struct slice bytes = *b ? slice_of((*b)->data ? (*b)->data : (const uint8_t *)"", (*b)->len)
                            : slice_of(nullptr, 0);
    string(c, &bytes, SHARD_CALL_BYTES_MAX);
    if (c->out || !bytes.data)
        return;
    *b = &c->storage->rows;
    buf_init(*b, SHARD_CALL_BYTES_MAX);
    buf_append(*b, bytes.data, bytes.len);
}

static void error(struct codec *c, struct api_error *e)
{
    struct api_owner *owner = &c->storage->owner;
    status(c, &e->code);
    c->failed |= e->code == 0;
    text(c, e->message, sizeof(e->message));
    FIELD(c, e->outcome, OUTCOME_UNKNOWN);
    bool *const flags[] = {&e->retryable, &e->has_version, &e->has_limit, &e->has_oldest,
                           &e->results_gone};
    uint64_t *const numbers[] = {&e->version, &e->limit, &e->actual, &e->retry_after_ms,
                                 &e->oldest};
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
        FLAG(c, *flags[i]);
        NUMBER(c, *numbers[i]);
    }
    FIELD(c, e->auth_refusal, AUTH_REFUSALS - 1);
    /* This form has no cause. It holds the result of a request that was let in, so only a right can have been lacking. */
    if (!c->out && e->code == ERR_FORBIDDEN)
        e->cause = CAUSE_LACKS_RIGHT;
    struct api_found *found = list(c, e->found, &e->found_count, sizeof(*found));
    for (size_t i = 0; i < e->found_count; i++) {
        string(c, &found[i].key, SPAN_BOUND_BYTES);
        NUMBER(c, found[i].version);
        FLAG(c, found[i].held);
        FLAG(c, found[i].fence);
    }
    e->found = e->found_count > 0 ? found : nullptr;
    if (!optional(c, e->owner, owner, sizeof(*owner)))
        return;
    e->owner = owner;
    string(c, &owner->start, SHARD_BORDER_BYTES);
    string(c, &owner->end, SHARD_BORDER_BYTES);
    id(c, &owner->cluster);
    NUMBER(c, owner->epoch);
    string(c, &owner->urls, SHARD_URLS_BYTES);
    c->failed |= !shard_urls_valid(owner->urls);
}

static void written(struct codec *c, struct api_response *r)
{
    struct apply_result *result = &c->storage->written;
    struct slice bits = slice_of(result->batch_existed, sizeof(result->batch_existed));
    if (!optional(c, r->written, result, sizeof(*result))) {
        c->failed |= !r->error;
        return;
    }
    r->written = result;
    status(c, &result->status);
    FLAG(c, result->replayed);
    FLAG(c, result->existed);
    NUMBER(c, result->version);
    NUMBER(c, result->timestamp_ms);
    string(c, &bits, sizeof(result->batch_existed));
    if (!c->out && bits.len > 0)
        memcpy(result->batch_existed, bits.data, bits.len);
    string(c, &r->results, TXN_RESULTS_BYTES_MAX);
    FLAG(c, r->results_gone);
    /* A lock may have changed its first result. */
    if (!optional(c, r->first, &c->storage->first, sizeof(*r->first)))
        return;
    struct txn_result *first = &c->storage->first;
    r->first = first;
    FIELD(c, first->part, TXN_PARTS - 1);
    FIELD(c, first->kind, TXN_KINDS - 1);
    FLAG(c, first->flag);
    string(c, &first->rows, TXN_RESULTS_BYTES_MAX);
    string(c, &first->row.key, SPAN_BOUND_BYTES);
    string(c, &first->row.value, LIMIT_VALUE_BYTES_CEILING);
    uint64_t *const numbers[] = {&first->number,      &first->row.version, &first->row.timestamp_ms,
                                 &first->row.created, &first->row.writes,  &first->row.lease};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        NUMBER(c, *numbers[i]);
}

static void leases(struct codec *c, struct api_response *r)
{
    struct api_leases *page = &c->storage->leases;
    c->failed |= !optional(c, r->leases, page, sizeof(*page));
    struct api_lease *all = list(c, page->leases, &page->count, sizeof(*all));
    for (size_t i = 0; i < page->count; i++) {
        NUMBER(c, all[i].id);
        NUMBER(c, all[i].ttl_ms);
        NUMBER(c, all[i].remaining_ms);
    }
    struct api_lease_key *keys = list(c, page->keys, &page->key_count, sizeof(*keys));
    for (size_t i = 0; i < page->key_count; i++) {
        string(c, &keys[i].key, LIMIT_KEY_BYTES);
        NUMBER(c, keys[i].waiters);
    }
    optional_text(c, &page->next);
    page->leases = all;
    page->keys = keys;
    r->leases = page;
}

static void indexes(struct codec *c, struct api_response *r)
{
    struct index *all = list(c, r->indexes.list, &r->indexes.count, sizeof(*all));
    for (size_t i = 0; i < r->indexes.count; i++) {
        NUMBER(c, all[i].id);
        definition(c, &all[i].definition);
        FIELD(c, all[i].state, INDEX_STATES - 1);
        NUMBER(c, all[i].done);
        NUMBER(c, all[i].truncated);
    }
    r->indexes.list = all;
}

static void shards(struct codec *c, struct api_response *r)
{
    struct api_shards *s = &c->storage->shards;
    struct buf encoded;
    buf_init(&encoded, SHARD_MAP_BYTES_MAX);
    c->failed |= !optional(c, r->shards, s, sizeof(*s)) ||
                 (c->out && shard_map_append(&encoded, s->map) != 0);
    struct slice map = slice_of(encoded.data, encoded.len);
    string(c, &map, SHARD_MAP_BYTES_MAX);
    if (!c->out) {
        s->map = c->storage->map = shard_map_new();
        c->failed |= !shard_map_decode_report(map, c->storage->map);
    }
    buf_release(&encoded);
    NUMBER(c, s->version);
    NUMBER(c, s->catalog);
    NUMBER(c, s->crossings);
    NUMBER(c, s->copied);
    FLAG(c, s->whole);
    text(c, s->trouble, sizeof(s->trouble));
    if (has_tail(c, s->adoption != ADOPTION_UNRECORDED)) {
        FIELD(c, s->adoption, ADOPTION_LACKS_USERS);
        c->failed |= s->adoption == ADOPTION_UNRECORDED;
    }
    r->shards = s;
}

static void result(struct codec *c, enum result_shape shape, struct api_response *r)
{
    uint64_t *const item[] = {&r->item.version, &r->item.timestamp_ms, &r->item.created,
                              &r->item.writes, &r->item.lease};
    switch (shape) {
    case RESULT_UNSENT: c->failed = true; break;
    case RESULT_ITEM:
        for (size_t i = 0; i < sizeof(item) / sizeof(item[0]); i++)
            NUMBER(c, *item[i]);
        rows(c, &r->item.encoded);
        c->failed |= !r->item.encoded;
        break;
    case RESULT_RANGE:
        NUMBER(c, r->range.count);
        FLAG(c, r->range.more);
        rows(c, &r->range.rows);
        c->failed |= !r->range.rows;
        break;
    case RESULT_PAGE:
        rows(c, &r->page);
        c->failed |= !r->page;
        break;
    case RESULT_RAW: rows(c, &r->page); break;
    case RESULT_WRITTEN: written(c, r); break;
    case RESULT_COUNT: NUMBER(c, r->count); break;
    case RESULT_LEASES: leases(c, r); break;
    case RESULT_INDEXES: indexes(c, r); break;
    case RESULT_SHARDS: shards(c, r); break;
    case RESULT_AUTH_CHANGE:
        NUMBER(c, r->auth_change.version);
        r->auth_change.token_id = r->auth_change.version; /* no shard has dense versions */
        optional_text(c, &r->auth_change.token);
        break;
    }
}

/* An error may come with the result of the state machine that it describes. */
static void response(struct codec *c, const struct api_request *q, struct api_response *r)
{
    enum result_shape shape = operations[q->op].shard.result;
    string(c, &c->storage->leader, LIMIT_URL_BYTES);
    NUMBER(c, r->index);
    FLAG(c, r->replayed);
    string(c, &r->segment_end, SHARD_BORDER_BYTES);
    if (optional(c, r->error, &c->storage->error, sizeof(*r->error))) {
        r->error = &c->storage->error;
        error(c, &c->storage->error);
    }
    if (!r->error || shape == RESULT_WRITTEN)
        result(c, shape, r);
}

bool shard_response_encode(const struct api_request *q, const struct api_response *r,
                           struct slice leader, struct buf *out)
{
    struct decoded_response copy = {.response = *r, .leader = leader};
    struct codec c = {.out = out, .storage = &copy};
    response(&c, q, &copy.response);
    shard_response_release(&copy);
    return !c.failed;
}

bool shard_response_decode(const struct api_request *q, struct slice in,
                           struct decoded_response *out)
{
    struct codec c = {.in = in, .storage = out};
    memset(out, 0, sizeof(*out));
    response(&c, q, &out->response);
    return !c.failed && c.in.len == 0;
}

void shard_response_release(struct decoded_response *d)
{
    for (size_t i = 0; i < sizeof(d->lists) / sizeof(d->lists[0]); i++)
        mem_free(d->lists[i]);
    mem_free(d->map);
    buf_release(&d->rows);
}
