/*
 * Lookups in an index.
 *
 * A place is the name of an entry without its head: the field and then the key. The bounds of a lookup
 * become the range of places from `low` up to `high`. Because no field is a prefix of another, a field
 * compares with these as each of its places does.
 *
 *     cursor = id u64, low_len u16, high_len u16, low, high, the last place that was passed
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/kv/index/index_past_internal.h"
#include "lib/kv/shard/shard.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"
#include "lib/kv/wire_internal.h"

enum { CURSOR_HEAD_BYTES = 8 + 2 + 2, PLACE_BYTES = INDEX_FIELD_BYTES + LIMIT_KEY_BYTES };
constexpr size_t WALK_BYTES = 1 << 20; /* the bytes of truncated values that one call reads */
static_assert(CURSOR_HEAD_BYTES + 2 * INDEX_FIELD_BYTES + PLACE_BYTES <= INDEX_CURSOR_BYTES,
              "a cursor fits");

#define DROPPED_TEXT "the index has been dropped since the lookup began"

const char *const index_bound_names[INDEX_BOUNDS] = {"eq", "gt", "gte", "lt", "lte"};

struct search {
    struct draft *draft;
    const struct index *index;
    struct slice low, high; /* empty: unbounded */
    struct slice after;     /* the place in the cursor */
    struct key_range keys;
    struct index_field space[2];
};

static int may_read(struct draft *d, struct identity who, const struct index *index)
{
    const struct state_scan keys = {.prefix = index->definition.prefix};
    return auth_check_scan(draft_auth(d), who, AUTH_READ, &keys);
}

int state_indexes(struct state *s, struct identity who, void (*emit)(void *, const struct index *),
                  void *argument, struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    uint32_t count;
    const struct index *all = draft_indexes(d, &count);
    for (uint32_t i = 0; i < count; i++)
        if (may_read(d, who, &all[i]) == 0 && d->code == 0)
            emit(argument, &all[i]);
    return d->code;
}

/* ---- the range of a lookup ---- */

static int encode_bound(const struct search *x, enum index_bound bound, struct slice text,
                        struct index_field *field)
{
    const char *name = index_bound_names[bound];
    struct err *err = x->draft->err;
    if (x->index->definition.type == INDEX_NUMBER) {
        if (index_number_field(text, field))
            return 0;
        return err_set(
            err, ERR_BAD_REQUEST,
            "'%s' must be a number as in JSON, with at most %d significant digits and an "
            "exponent of at most %d, because the index has the type 'number'",
            name, INDEX_DIGITS_MAX, INDEX_EXPONENT_MAX);
    }
    if (!utf8_valid(text.data, text.len))
        return err_set(err, ERR_BAD_REQUEST, "'%s' must be text in UTF-8", name);
    if (bound != INDEX_EQ && text.len > INDEX_STRING_BYTES)
        return err_set(
            err, ERR_BAD_REQUEST,
            "'%s' may have at most %d bytes, because strings are ordered only by that many", name,
            INDEX_STRING_BYTES);
    index_string_field(text, field);
    return 0;
}

/* Sets one end of the range to the first place of a field, or to the first one beyond it. */
static int set_end(struct search *x, bool upper, const struct index_field *field, bool beyond)
{
    struct slice *end = upper ? &x->high : &x->low;
    uint8_t *space = x->space[upper].data;
    if (end->len > 0)
        return err_set(x->draft->err, ERR_BAD_REQUEST,
                       "a lookup takes either 'eq', or at most one of 'gt' and 'gte' and one of "
                       "'lt' and 'lte'");
    *end = beyond ? prefix_end(slice_of(field->data, field->len), space)
                  : slice_of(memcpy(space, field->data, field->len), field->len);
    return 0;
}

static int set_range(struct search *x, const struct index_query *q)
{
    struct index_field field;
    int code = 0;
    for (enum index_bound b = 0; b < INDEX_BOUNDS && code == 0; b++) {
        if (!q->bounds[b].data)
            continue;
        code = encode_bound(x, b, q->bounds[b], &field);
        if (code == 0 && b < INDEX_LT)
            code = set_end(x, false, &field, b == INDEX_GT);
        if (code == 0 && (b == INDEX_EQ || b >= INDEX_LT))
            code = set_end(x, true, &field, b != INDEX_LT);
    }
    return code;
}

struct cursor {
    uint64_t id;
    struct slice low, high, place;
};

static bool cursor_decode(struct slice in, struct cursor *c)
{
    struct reader r = reader_of(in);
    c->id = reader_u64(&r);
    size_t low_len = reader_u16(&r);
    size_t high_len = reader_u16(&r);
    c->low = reader_bytes(&r, low_len);
    c->high = reader_bytes(&r, high_len);
    c->place = reader_bytes(&r, r.left);
    return !r.failed && low_len <= INDEX_FIELD_BYTES && high_len <= INDEX_FIELD_BYTES &&
           c->place.len > 0 && c->place.len <= PLACE_BYTES;
}

static void cursor_encode(const struct search *x, struct slice place, struct buf *out)
{
    uint8_t head[CURSOR_HEAD_BYTES];
    le64enc(head, x->index->id);
    le16enc(head + 8, (uint16_t)x->low.len);
    le16enc(head + 10, (uint16_t)x->high.len);
    const struct slice parts[] = {slice_of(head, sizeof(head)), x->low, x->high, place};
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        int code = buf_append(out, parts[i].data, parts[i].len);
        ASSERT(code == 0);
    }
}

/* The messages do not name an index that the caller may be unable to read. */
static int find_index(struct search *x, const struct index_query *q, const struct cursor *c)
{
    struct draft *d = x->draft;
    uint32_t count;
    const struct index *all = draft_indexes(d, &count);
    x->index = c ? nullptr : draft_index_named(d, q->name);
    for (uint32_t i = 0; c && i < count; i++)
        if (all[i].id == c->id && all[i].state != INDEX_DROPPING)
            x->index = &all[i];
    int status = x->index ? may_read(d, q->who, x->index) : 0;
    if (d->code != 0)
        return d->code;
    if (!x->index)
        return err_set(d->err, ERR_NOT_FOUND, c ? DROPPED_TEXT : "no such index");
    if (status != 0)
        return err_set(d->err, status, "a lookup needs the right to read the index's whole prefix");
    if (x->index->state == INDEX_BUILDING)
        return err_set(d->err, ERR_INDEX_BUILDING,
                       "the index is still being built, and has passed %" PRIu64 " keys",
                       x->index->done);
    return 0;
}

static bool agrees(struct slice given, struct slice kept)
{
    return given.len == 0 || slice_compare(given, kept) == 0;
}

static int search_begin(struct search *x, struct state *s, const struct index_query *q,
                        struct slice cursor, struct err *err)
{
    struct cursor c;
    x->draft = draft_for_reading(s, err);
    x->keys = (struct key_range){q->low_key, q->high_key};
    x->low = x->high = x->after = slice_of(nullptr, 0);
    if (cursor.len > 0 && !cursor_decode(cursor, &c))
        return err_set(err, ERR_BAD_REQUEST, "the cursor is not one of a lookup");
    int code = find_index(x, q, cursor.len > 0 ? &c : nullptr);
    code = code != 0 ? code : set_range(x, q);
    if (code != 0 || cursor.len == 0)
        return code;
    if (!agrees(q->name, x->index->definition.name) || !agrees(x->low, c.low) ||
        !agrees(x->high, c.high))
        return err_set(err, ERR_BAD_REQUEST, "the cursor belongs to another lookup");
    x->low = c.low;
    x->high = c.high;
    x->after = c.place;
    return 0;
}

/* ---- entries ---- */

static struct row_list scan_entries(const struct search *x, bool reverse, uint32_t limit)
{
    const struct slice ends[] = {{nullptr, 0}, x->low, x->high, x->after};
    struct system_bytes space[4];
    struct slice names[4] = {};
    for (size_t i = 0; i < 4; i++)
        if (i == 0 || ends[i].len > 0)
            names[i] = index_row_name(&space[i], x->index->id, INDEX_ENTRIES, ends[i]);
    const struct state_scan scan = {.prefix = names[0],
                                    .start = names[1],
                                    .end = names[2],
                                    .after = names[3],
                                    .reverse = reverse,
                                    .limit = limit};
    return draft_scan(x->draft, TABLE_SYSTEM, ROW_VALUE, &scan);
}

static struct slice place_of(const struct row *entry)
{
    return slice_of(entry->key.data + INDEX_HEAD_BYTES, entry->key.len - INDEX_HEAD_BYTES);
}

/* Returns the lowest field of a list that is in the range, or an empty slice. A truncated list may lack that field. */
static struct slice first_match(const struct search *x, struct slice bytes)
{
    struct index_list list = index_list_read(bytes);
    struct slice field;
    while (!list.truncated && index_list_next(&list, &field))
        if (slice_compare(field, x->low) >= 0)
            return x->high.len == 0 || slice_compare(field, x->high) < 0 ? field
                                                                         : slice_of(nullptr, 0);
    return slice_of(nullptr, 0);
}

/* Returns the key of an entry, or an empty slice if the lookup leaves it out or lists it at another entry. */
static struct slice listed_key(const struct search *x, const struct row *entry)
{
    const struct slice place = place_of(entry);
    size_t key_len = entry->value.len == INDEX_ENTRY_VALUE_BYTES ? le16dec(entry->value.data) : 0;
    struct system_bytes name;
    if (key_len == 0 || key_len > LIMIT_KEY_BYTES || key_len >= place.len ||
        place.len > PLACE_BYTES) {
        system_broken(x->draft, "an entry of an index is malformed");
        return slice_of(nullptr, 0);
    }
    const struct slice field = slice_of(place.data, place.len - key_len);
    const struct slice key = slice_of(place.data + field.len, key_len);
    if (!key_range_has(x->keys, key))
        return slice_of(nullptr, 0);
    if (entry->value.data[2] != 0 ||
        (x->index->truncated == 0 && slice_compare(field, x->low) == 0))
        return key;
    const struct row list = draft_get(
        x->draft, TABLE_SYSTEM, index_row_name(&name, x->index->id, INDEX_LISTS, key), ROW_VALUE);
    return slice_compare(first_match(x, list.value), field) == 0 ? key : slice_of(nullptr, 0);
}

/* ---- values ---- */

/* Returns the place at which the lookup lists a key with this value, or an empty slice. */
static struct slice place_for(const struct search *x, struct slice key, struct slice value,
                              struct system_bytes *space, bool *truncated)
{
    const struct slice field =
        index_lowest_field(&x->draft->state->indexes.parser, &x->index->definition, value,
                           (struct key_range){x->low, x->high}, truncated);
    space->len = 0;
    system_append(space, field);
    return field.len > 0 ? system_append(space, key) : field;
}

static bool concerns(const struct search *x, struct slice key)
{
    return index_covers(x->index, key) && key_range_has(x->keys, key);
}

typedef void place_taker(void *argument, const struct row *row, struct slice place);

/* Reads some more truncated values, and passes on those that match. Returns 0 or an error from the base. */
static int walk_on(const struct search *x, struct index_walk *w, place_taker *take, void *argument)
{
    struct draft *d = x->draft;
    struct system_bytes space;
    bool truncated;
    size_t bytes = 0;
    if (w->ended || !index_truncated_load(d, x->index))
        return d->code;
    for (uint32_t left = d->state->options.index_visits_max; left > 0 && bytes < WALK_BYTES;
         left--) {
        const struct slice key =
            index_truncated_after(&d->state->indexes, x->index->id, slice_of(w->key, w->key_len));
        w->ended = key.len == 0;
        if (w->ended)
            break;
        const struct row row =
            concerns(x, key) ? draft_get(d, TABLE_KEYS, key, ROW_VALUE) : (struct row){};
        if (d->code != 0)
            break;
        const struct slice place = place_for(x, key, row.value, &space, &truncated);
        if (place.len > 0)
            take(argument, &row, place);
        bytes += row.value.len;
        memcpy(w->key, key.data, w->key_len = key.len);
    }
    return d->code;
}

/* ---- the past ---- */

struct collection {
    const struct search *search;
    struct index_past *past;
};

static unsigned wants_former(void *collection, struct slice key)
{
    return concerns(((const struct collection *)collection)->search, key) ? EVENT_FORMER
                                                                          : EVENT_SKIP;
}

static void take_place(void *collection, const struct row *row, struct slice place)
{
    const struct collection *c = collection;
    if (row->version <= c->past->at)
        index_past_add(c->past, place, row->key.len, c->search->draft->state->passes.bytes_max);
}

/* Adds the place that an event's key had at the page's version. Only the key's first event after
 * that version has a former row that is old enough. */
static bool take_former(void *collection, const struct event *e)
{
    const struct collection *c = collection;
    struct system_bytes space;
    bool truncated;
    if (e->former.version == 0 || e->former.version > c->past->at)
        return true;
    const struct slice place =
        place_for(c->search, e->row.key, e->former.value, &space, &truncated);
    if (place.len > 0)
        index_past_add(c->past, place, e->row.key.len, c->search->draft->state->passes.bytes_max);
    return true;
}

/* Describes the lookup to the cache of places. The description includes shard_revision,
 * history_start and mirror_role, because keys change without events only if one of those
 * changes. */
static void begin_past(struct state *s, const struct search *x, const struct index_query *q)
{
    const struct state_header *h = &s->header;
    const uint64_t numbers[] = {x->index->id, h->shard_revision, h->history_start, h->mirror_role,
                                x->low.len,   x->high.len,       x->keys.low.len};
    const struct slice parts[] = {slice_of(numbers, sizeof(numbers)), x->low, x->high, x->keys.low,
                                  x->keys.high};
    struct buf lookup;
    buf_init(&lookup, SIZE_MAX / 8);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        buf_append(&lookup, parts[i].data, parts[i].len);
    index_past_begin(q->past, &s->indexes, slice_of(lookup.data, lookup.len), q->reverse, x->after);
    buf_release(&lookup);
}

/* Each call reads more events than the one before, so that the lookup overtakes any rate of writes. */
int state_index_collect(struct state *s, struct index_query *q, kv_version at, bool *complete,
                        struct err *err)
{
    struct search x;
    int code = search_begin(&x, s, q, q->cursor, err);
    *complete = code == 0 && !q->past && at == state_version(s) && x.index->truncated == 0;
    code = code != 0 || *complete ? code : state_check_past(s, at, err);
    if (code != 0 || *complete)
        return code;
    if (!q->past) {
        q->past = index_past_new(at);
        begin_past(s, &x, q);
    }
    struct index_past *past = q->past;
    struct collection c = {&x, past};
    const struct event_reader reader = {&c, wants_former, take_former,
                                        ++past->calls * s->options.index_visits_max};
    code = walk_on(&x, &past->walk, take_place, &c);
    code = code != 0 ? code : state_events(s, &past->next, &reader, err);
    *complete = code == 0 && past->walk.ended && past->next.version > state_version(s);
    return code;
}

/* ---- a page ---- */

struct page {
    const struct index_query *query;
    range_emitter *emit;
    void *argument;
    uint32_t rows;
    uint64_t bytes;
    struct former *former; /* the next former place; NULL if there is none */
    bool full;
    uint8_t place[PLACE_BYTES]; /* the last place that the page has passed */
};

static void pass_place(struct search *x, struct page *p, struct slice place)
{
    x->after = slice_of(memcpy(p->place, place.data, place.len), place.len);
}

/* Emits the row that a key had at version `at` (0: the present), and passes its place. Returns false if that does not fit
 * into the page, or after an error, which it leaves in the draft. */
static bool emit_row(struct search *x, struct page *p, struct slice place, struct slice key,
                     kv_version at)
{
    const struct index_query *q = p->query;
    struct draft *d = x->draft;
    struct row row = draft_lookup(
        d, &(struct lookup){TABLE_KEYS, key, state_newest(d->state, TABLE_KEYS, key), at,
                            ROW_COUNTS | (q->keys_only ? ROW_BARE : ROW_VALUE), nullptr});
    if (row.version == 0) {
        system_broken(d, "an entry of an index belongs to no key");
        return false;
    }
    if (q->keys_only)
        row.value = slice_of(nullptr, 0);
    if (!q->past || row.version <= q->past->at) {
        p->full = p->rows > 0 && p->bytes + row.key.len + row.value.len > q->bytes_max;
        if (p->full)
            return false;
        p->bytes += row.key.len + row.value.len;
        p->full = ++p->rows == q->limit;
        if (q->row_cursor) {
            buf_clear(q->row_cursor);
            cursor_encode(x, place, q->row_cursor);
        }
        d->code = p->emit(p->argument, &row);
    }
    pass_place(x, p, place);
    return d->code == 0;
}

/* Emits the former rows up to a place, or all if that is empty. Returns whether the page has room for more. It has none
 * after the last former row if further ones were dropped. */
static bool emit_formers(struct search *x, struct page *p, struct slice last)
{
    struct index_past *past = p->query->past;
    while (!p->full && x->draft->code == 0 && p->former &&
           (last.len == 0 || !index_past_precedes(past, last, p->former->place))) {
        const struct slice place = p->former->place;
        const size_t key_len = p->former->key_len;
        if (emit_row(x, p, place, slice_of(place.data + place.len - key_len, key_len), past->at))
            p->former = index_past_next(past, p->former);
        p->full |= !p->former && past->cut;
    }
    return !p->full && x->draft->code == 0;
}

/* Emits the rows of index entries, and the former rows between them. Returns the number of entries
 * that it has passed. */
static uint32_t emit_entries(struct search *x, struct page *p, const struct row_list *entries)
{
    uint32_t passed = 0;
    for (; passed < entries->count; passed++) {
        const struct slice key = listed_key(x, &entries->rows[passed]),
                           place = place_of(&entries->rows[passed]);
        if (!emit_formers(x, p, place) || (key.len > 0 && !emit_row(x, p, place, key, 0)))
            break;
        if (key.len == 0) /* listed_key has checked the length */
            pass_place(x, p, place);
    }
    return passed;
}

/* An entry yields no row if its key is listed at another field, or is newer than the page. The page then reads further
 * entries, in batches that double. */
int state_index_page(struct state *s, const struct index_query *q, range_emitter *emit,
                     void *argument, struct buf *next, struct err *err)
{
    struct page page = {.query = q, .emit = emit, .argument = argument};
    struct search x;
    uint32_t left = s->options.index_visits_max, batch = q->limit;
    bool more = true;
    buf_clear(next);
    page.former = q->past ? index_past_next(q->past, nullptr) : nullptr;
    int code = search_begin(&x, s, q, q->cursor, err);
    ASSERT(code != 0 ||
           (q->past ? q->past->next.version > state_version(s) : x.index->truncated == 0));
    for (; code == 0 && more && !page.full && left > 0; batch *= 2) {
        batch = batch < left ? batch : left;
        struct row_list entries = scan_entries(&x, q->reverse, batch);
        const uint32_t passed = emit_entries(&x, &page, &entries);
        left -= passed;
        more = entries.more || passed < entries.count;
        row_list_release(&entries);
        if (!more)
            emit_formers(&x, &page, slice_of(nullptr, 0));
        code = x.draft->code;
    }
    if (code == 0 && (more || page.former || (q->past && q->past->cut)))
        cursor_encode(&x, x.after, next);
    if (code == 0 && q->past)
        index_past_keep(q->past, &s->indexes);
    return code;
}

/* ---- a count ---- */

/* The correction of a count. Index entries have no history. Keys do, so a count is corrected for
 * the keys that have moved into or out of the part that it has passed. A count passes the truncated
 * values first, and then the entries. */
struct correction {
    const struct search *search;
    const struct index_walk *walk;
    uint64_t keys;
};

static bool was_passed(const struct correction *c, struct slice key, struct slice value)
{
    struct system_bytes space;
    bool truncated;
    const struct slice place = place_for(c->search, key, value, &space, &truncated);
    if (place.len > 0 && truncated)
        return c->walk->ended || slice_compare(key, slice_of(c->walk->key, c->walk->key_len)) <= 0;
    return place.len > 0 && slice_compare(place, c->search->after) <= 0;
}

static unsigned wants_event(void *correction, struct slice key)
{
    const struct correction *c = correction;
    return concerns(c->search, key) ? EVENT_VALUE | EVENT_FORMER : EVENT_SKIP;
}

static bool take_event(void *correction, const struct event *e)
{
    struct correction *c = correction;
    c->keys += !e->deleted && was_passed(c, e->row.key, e->row.value);
    c->keys -= e->former.version > 0 && was_passed(c, e->row.key, e->former.value);
    return true;
}

static void count_place(void *count, const struct row *, struct slice)
{
    ((struct index_count *)count)->keys++;
}

static int correct(struct state *s, const struct search *x, struct index_count *count,
                   struct err *err)
{
    struct correction c = {x, &count->walk, count->keys};
    const struct event_reader reader = {&c, wants_event, take_event, UINT32_MAX};
    struct event_position at = {.version = count->version + 1};
    int code = state_events(s, &at, &reader, err);
    count->keys = c.keys;
    return code;
}

int state_index_count(struct state *s, const struct index_query *q, struct index_count *count,
                      struct err *err)
{
    struct search x;
    struct buf next;
    int code = search_begin(&x, s, q, slice_of(count->cursor, count->cursor_len), err);
    if (code == 0 && count->id != 0 && count->id != x.index->id)
        return err_set(err, ERR_NOT_FOUND, DROPPED_TEXT);
    if (code == 0 && count->id != 0 && count->version < state_version(s))
        code = correct(s, &x, count, err);
    code = code != 0 ? code : walk_on(&x, &count->walk, count_place, count);
    if (code != 0)
        return code;
    count->id = x.index->id;
    count->version = state_version(s);
    if (!count->walk.ended)
        return 0;
    struct row_list entries = scan_entries(&x, false, s->options.index_visits_max);
    for (uint32_t i = 0; i < entries.count; i++)
        count->keys += listed_key(&x, &entries.rows[i]).len > 0;
    count->complete = !entries.more;
    if (entries.more && x.draft->code == 0) {
        buf_init(&next, INDEX_CURSOR_BYTES);
        cursor_encode(&x, place_of(&entries.rows[entries.count - 1]), &next);
        memcpy(count->cursor, next.data, count->cursor_len = next.len);
        buf_release(&next);
    }
    row_list_release(&entries);
    return x.draft->code;
}
