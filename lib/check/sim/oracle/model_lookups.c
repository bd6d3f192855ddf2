/*
 * Compares what a state says about its indexes with the model.
 *
 * The expected answer of a lookup comes from a scan of all of the model's keys, which is filtered by
 * the bounds and then sorted.
 */
#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/check/sim/sim_internal.h"

struct search { /* the calls of a lookup on one state */
    struct sim *sim;
    struct state *state;
    kv_version at;
    struct sim_lookup *lookup;
    const struct sim_index *index;
    int refusal; /* that the model expects */
    struct index_query query;
    struct sim_field bounds[INDEX_BOUNDS];
    struct sim_place *places;  /* in the order in which the lookup passes them */
    uint32_t count, next, end; /* the call passes those from `next` up to `end` */
    bool crowded; /* a value is truncated; the model does not predict where pages end then */
    char name[SIM_INDEX_NAME_BYTES];
    uint8_t texts[2][SIM_BOUND_BYTES];
};

[[noreturn]] static void wrong(const struct search *x, const char *deed)
{
    sim_violated(x->sim, "a lookup in index %" PRIu64 " at version %" PRIu64 " %s",
                 x->index ? x->index->id : 0, x->at, deed);
}

/* ---- what the model expects ---- */

static int may_read(const struct sim *s, raft_index index, struct identity who,
                    const struct sim_index *x)
{
    const uint32_t end = 32 - (uint32_t)__builtin_clz(x->keys);
    const struct sim_span span = {(uint32_t)__builtin_ctz(x->keys), end % SIM_KEYS_MAX};
    return sim_may_use(s, sim_rules_at(s, index), who, AUTH_READ, span);
}

static bool is_within(const struct search *x, struct sim_field field)
{
    for (unsigned left = x->lookup->query.bounds; left != 0; left &= left - 1) {
        const int bound = __builtin_ctz(left), sign = sim_field_compare(field, x->bounds[bound]);
        const bool holds[INDEX_BOUNDS] = {[INDEX_EQ] = sign == 0,
                                          [INDEX_GT] = sign > 0,
                                          [INDEX_GTE] = sign >= 0,
                                          [INDEX_LT] = sign < 0,
                                          [INDEX_LTE] = sign <= 0};
        if (!holds[bound])
            return false;
    }
    return true;
}

static int ascending(const void *one, const void *other)
{
    const struct sim_place *a = one, *b = other;
    int order = sim_field_compare(a->field, b->field);
    return order != 0 ? order : a->key - b->key;
}

static int descending(const void *one, const void *other)
{
    return -ascending(one, other);
}

static void find_places(struct search *x)
{
    struct sim_catalogs *all = &x->sim->model.catalogs;
    const struct sim_lookup *l = x->lookup;
    int (*order)(const void *, const void *) = l->query.reverse ? descending : ascending;
    struct sim_fields fields;
    for (uint32_t left = x->index->keys; left != 0; left &= left - 1) {
        const uint32_t key = (uint32_t)__builtin_ctz(left), first = x->count;
        const struct sim_version v = sim_model_version(x->sim, key, x->at);
        sim_index_fields(x->sim, x->index, key, &v, &fields);
        x->crowded |= fields.truncated > 0;
        fields.count += fields.truncated;
        x->places = all->places =
            sim_space(all->places, &all->place_space, x->count + fields.count, sizeof(*x->places));
        for (uint32_t i = 0; i < fields.count; i++) {
            x->places[x->count] =
                (struct sim_place){fields.items[i], (uint8_t)key, x->count == first};
            x->count += is_within(x, fields.items[i]);
        }
    }
    if (x->count > 1)
        qsort(x->places, x->count, sizeof(*x->places), order);
    while (l->id != 0 && x->next < x->count && order(&x->places[x->next], &l->passed) <= 0)
        x->next++;
}

/* Returns whether the bounds are valid. They have the type of the index that the name has now. */
static bool set_bounds(struct search *x)
{
    const struct sim_query *q = &x->lookup->query;
    const enum index_type type = (enum index_type)x->index->definition.type;
    bool valid = true;
    for (unsigned left = q->bounds; left != 0; left &= left - 1) {
        const int bound = __builtin_ctz(left), upper = bound >= INDEX_LT;
        x->query.bounds[bound] =
            sim_bound(type, q->picks[upper], &x->bounds[bound], x->texts[upper]);
        valid &= bound == INDEX_EQ || x->query.bounds[bound].len <= INDEX_STRING_BYTES;
    }
    return valid;
}

static int refusal_of(struct search *x, raft_index index)
{
    const struct sim_lookup *l = x->lookup;
    const struct state_header *h = state_header(x->state);
    if (!x->index || (l->id != 0 && x->index->id != l->id))
        return ERR_NOT_FOUND;
    int status = may_read(x->sim, index, l->who, x->index);
    if (status != 0)
        return status;
    if (x->index->state == INDEX_BUILDING)
        return ERR_INDEX_BUILDING;
    if (!set_bounds(x))
        return ERR_BAD_REQUEST;
    return l->query.counts && l->id != 0 && l->count.version < h->floor ? ERR_COMPACTED : 0;
}

static void search_begin(struct search *x, struct sim *s, struct state *state, raft_index index,
                         struct sim_lookup *l)
{
    const struct sim_query *q = &l->query;
    *x = (struct search){.sim = s,
                         .state = state,
                         .at = sim_model_version_of(s, index),
                         .lookup = l,
                         .index = sim_index_named(sim_catalog_at(s, index), q->name),
                         .query = {.who = l->who,
                                   .reverse = q->reverse,
                                   .keys_only = q->keys_only,
                                   .limit = q->limit,
                                   .bytes_max = q->bytes_max}};
    x->query.name = sim_index_name(q->name, x->name);
    x->refusal = refusal_of(x, index);
    if (x->refusal == 0)
        find_places(x);
}

/* ---- a page ---- */

static void cut_page(struct search *x)
{
    const struct sim_query *q = &x->lookup->query;
    uint8_t text[SIM_VALUE_BYTES];
    uint64_t bytes = 0;
    uint32_t rows = 0;
    for (uint32_t i = x->next; i < x->end; i++) {
        const uint32_t key = x->places[i].key;
        if (!x->places[i].lowest) {
            MARK(LOOKUP_KEY_AGAIN);
            continue;
        }
        const struct sim_value value = sim_model_version(x->sim, key, x->at).value;
        size_t own =
            sim_key(key).len + (q->keys_only ? 0 : sim_value_text(x->sim, value, text).len);
        if (bytes > 0 && bytes + own > q->bytes_max)
            x->end = i;
        else if (++rows == q->limit)
            x->end = i + 1;
        bytes += own;
    }
}

static bool expects_row(struct search *x)
{
    while (x->next < x->end && !x->places[x->next].lowest)
        x->next++;
    return x->next < x->end;
}

static int page_row(void *argument, const struct row *row)
{
    struct search *x = argument;
    const bool keys_only = x->query.keys_only;
    if (!expects_row(x))
        wrong(x, "returns an extra row");
    const uint32_t key = x->places[x->next++].key;
    const struct sim_version want = sim_model_version(x->sim, key, x->at);
    if (!sim_key_is(row->key, key) || (keys_only && row->value.len > 0) ||
        !sim_row_is(x->sim, row, &want, SIM_ROW_COUNTS | (keys_only ? 0 : SIM_ROW_VALUE)))
        wrong(x, "returns another row than a scan would");
    return 0;
}

static int read_page(struct search *x)
{
    struct index_count *kept = &x->lookup->count;
    struct buf next;
    buf_init(&next, INDEX_CURSOR_BYTES);
    x->query.cursor = slice_of(kept->cursor, kept->cursor_len);
    x->query.past = nullptr;
    int code = 0;
    for (bool complete = false; code == 0 && !complete;)
        code =
            state_index_collect(x->state, &x->query, state_version(x->state), &complete, nullptr);
    code = code != 0 ? code : state_index_page(x->state, &x->query, page_row, x, &next, nullptr);
    index_past_free(x->query.past);
    kept->complete = next.len == 0;
    kept->cursor_len = next.len;
    if (next.len > 0)
        memcpy(kept->cursor, next.data, next.len);
    buf_release(&next);
    return code;
}

/* ---- a slice of a count ---- */

static uint64_t keys_before(const struct search *x, uint32_t end)
{
    uint64_t keys = 0;
    for (uint32_t i = 0; i < end; i++)
        keys += x->places[i].lowest;
    return keys;
}

static int read_slice(struct search *x)
{
    struct sim_lookup *l = x->lookup;
    int code = state_index_count(x->state, &x->query, &l->count, nullptr);
    if (code != 0)
        return code;
    if (l->listed != keys_before(x, x->next))
        MARK(COUNT_CORRECTED);
    l->listed = keys_before(x, x->end);
    if (l->count.complete && l->count.keys != keys_before(x, x->count))
        wrong(x, "counts other keys than a scan would");
    return 0;
}

/* ---- lookups ---- */

static int call(struct search *x)
{
    struct sim_lookup *l = x->lookup;
    if (l->id != 0 && !l->query.repeats) {
        x->query.name = slice_of(nullptr, 0);
        memset(x->query.bounds, 0, sizeof(x->query.bounds));
    }
    x->end = (uint32_t)sim_min(x->count, (uint64_t)x->next + x->sim->plan.bounds.index_visits_max);
    if (x->crowded)
        x->end = x->count;
    else if (!l->query.counts)
        cut_page(x);
    int code;
    do
        code = l->query.counts ? read_slice(x) : read_page(x);
    while (code == 0 && x->crowded && !l->count.complete);
    if (code == 0 && !l->query.counts && expects_row(x))
        wrong(x, "omits a row");
    if (code == ERR_IO)
        return code;
    if (code != x->refusal)
        sim_violated(x->sim, "a lookup at version %" PRIu64 " gets %s, expected %s", x->at,
                     err_name(code), err_name(x->refusal));
    if (code == ERR_COMPACTED)
        MARK(COUNT_COMPACTED);
    if (code == ERR_NOT_FOUND && l->id != 0)
        MARK(LOOKUP_LOSES_INDEX);
    if (code == 0 && l->count.complete != (x->end == x->count))
        wrong(x, l->count.complete ? "ends too early" : "does not end");
    l->ended = code != 0 || l->count.complete;
    if (!l->ended) {
        l->id = x->index->id;
        l->passed = x->places[x->end - 1];
        x->next = x->end;
    }
    return 0;
}

int sim_model_lookup_call(struct sim *s, struct state *state, raft_index index,
                          struct sim_lookup *l)
{
    struct search x;
    search_begin(&x, s, state, index, l);
    return call(&x);
}

static int whole_lookup(struct sim *s, struct state *state, raft_index index,
                        const struct sim_query *q, struct identity who)
{
    struct sim_lookup l = {.query = *q, .who = who};
    struct search x;
    int code = 0;
    search_begin(&x, s, state, index, &l);
    while (code == 0 && !l.ended)
        code = call(&x);
    return code;
}

/* ---- the list of indexes ---- */

struct holding { /* what an index holds */
    uint64_t rows, truncated;
};

static struct holding holding_of(const struct sim *s, raft_index index, const struct sim_index *x)
{
    struct holding h = {.rows = (uint64_t)x->entries + x->lists};
    struct sim_fields fields;
    for (uint32_t left = x->state == INDEX_DROPPING ? 0 : x->keys; left != 0; left &= left - 1) {
        const uint32_t key = (uint32_t)__builtin_ctz(left);
        const struct sim_version v = sim_model_version(s, key, sim_model_version_of(s, index));
        sim_index_fields(s, x, key, &v, &fields);
        h.rows += fields.count + (fields.count > 0);
        h.truncated += fields.truncated > 0;
    }
    return h;
}

struct listing {
    struct sim *sim;
    raft_index index;
    struct identity who;
    struct sim_catalog catalog;
    uint32_t next;
};

static const struct sim_index *next_readable(struct listing *l)
{
    while (l->next < l->catalog.count) {
        const struct sim_index *x = &l->catalog.items[l->next++];
        if (may_read(l->sim, l->index, l->who, x) == 0)
            return x;
    }
    return nullptr;
}

static void list_index(void *argument, const struct index *got)
{
    struct listing *l = argument;
    const struct sim_index *x = next_readable(l);
    const struct index_definition *d = &got->definition;
    char name[SIM_INDEX_NAME_BYTES];
    if (!x || got->id != x->id || got->state != x->state || got->done != x->done ||
        got->truncated !=
            (l->sim->plan.crowd_share > 0 ? holding_of(l->sim, l->index, x).truncated : 0) ||
        slice_compare(d->name, sim_index_name(x->definition.name, name)) != 0 ||
        slice_compare(d->prefix, sim_key(x->definition.prefix)) != 0 ||
        slice_compare(d->path, sim_path(x->definition.path)) != 0 || d->type != x->definition.type)
        sim_violated(l->sim, "index %" PRIu64 " is listed wrongly after entry %" PRIu64, got->id,
                     l->index);
}

static int read_list(struct sim *s, struct state *state, raft_index index, struct identity who)
{
    struct listing l = {s, index, who, sim_catalog_at(s, index), 0};
    int code = state_indexes(state, who, list_index, &l, nullptr);
    if (code == 0 && next_readable(&l))
        sim_violated(s, "an index is missing from the list after entry %" PRIu64, index);
    return code;
}

int sim_model_lookup(struct sim *s, struct state *state, raft_index index,
                     const struct sim_query *q, struct identity who)
{
    int code = whole_lookup(s, state, index, q, who);
    return code != 0 ? code : read_list(s, state, index, who);
}

int sim_model_read_indexes(struct sim *s, struct state *state, raft_index index)
{
    const struct sim_catalog all = sim_catalog_at(s, index);
    const struct identity member = {.user = AUTH_MEMBER};
    int code = sim_has(s, SIM_WITH_INDEXES) ? read_list(s, state, index, member) : 0;
    for (uint32_t i = 0; code == 0 && i < all.count; i++) {
        const struct sim_query q = {
            .name = all.items[i].definition.name, .limit = UINT32_MAX, .bytes_max = UINT32_MAX};
        if (all.items[i].state == INDEX_READY)
            code = whole_lookup(s, state, index, &q, member);
    }
    return code;
}

/* ---- stored rows ---- */

/* No lookup reaches the rows of an index that is not ready, so this relies on their names: they begin
 * with 'x' and the id, and no other system row sorts after them. */
void sim_model_index_rows(const struct sim_node *n)
{
    const struct state_base *table = base_map_base(n->map)->system;
    const raft_index index = base_map_applied(n->map);
    const struct sim_catalog all = sim_catalog_at(n->sim, index);
    struct row row;
    int code = table->seek(table->self, slice_str("x"), false, false, nullptr);
    code = code != 0 ? code : table->next(table->self, &row, nullptr);
    for (uint32_t i = 0; i < all.count; i++) {
        uint64_t rows = 0;
        for (; code == 0 && be64dec(row.key.data + 1) == all.items[i].id; rows++)
            code = table->next(table->self, &row, nullptr);
        SIM_MUST(n, rows == holding_of(n->sim, index, &all.items[i]).rows,
                 "has stored rows of indexes that do not follow from the log");
    }
    SIM_MUST(n, code == ERR_NOT_FOUND, "keeps a row of an index that has been dropped");
}
