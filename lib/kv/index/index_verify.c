/*
 * The rows that each key calls for are looked up and counted. Only if an index has more rows than that
 * are they traced back to their keys, to name those that should not exist.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/kv/index/index_verify.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

static const struct slice nothing = {nullptr, 0};

struct checked {
    struct index index;
    uint64_t wanted; /* the rows that keys call for, and that exist */
    uint64_t stored, truncated;
};

struct check {
    const struct state_base *base;
    index_fault_visitor *visit;
    void *argument;
    int code; /* the first error of the base, after which nothing is read or reported */
    struct err *err;
    bool ids_are_versions; /* from which on each write has updated the index */
    struct index_parser parser;
    struct row_list definitions;
    struct checked all[INDEXES_MAX]; /* one for each definition */
    struct checked *current;         /* the index whose keys or rows are being visited */
};

static void tell(const struct check *c, const struct checked *x, struct slice key, const char *what)
{
    if (c->code == 0)
        c->visit(c->argument,
                 &(struct index_fault){x ? x->index.definition.name : nothing, key, what});
}

static void compare(const struct check *c, const struct checked *x, const char *what,
                    uint64_t recorded, uint64_t found)
{
    struct err text;
    if (recorded == found)
        return;
    err_set(&text, ERR_CORRUPT, "%s is recorded as %" PRIu64 ", but is %" PRIu64, what, recorded,
            found);
    tell(c, x, nothing, text.text);
}

/* ---- the base ---- */

static bool is_found(struct check *c, int code, const struct err *detail)
{
    c->code = base_result(code, detail, c->err);
    return code == 0;
}

static bool get(struct check *c, const struct state_base *table, struct slice key, struct row *row)
{
    struct err detail;
    return c->code == 0 && is_found(c, table->get(table->self, key, true, row, &detail), &detail);
}

static void each_row(struct check *c, const struct state_base *table, struct slice prefix,
                     void (*take)(struct check *, const struct row *))
{
    struct err detail;
    struct row row;
    if (c->code != 0 ||
        !is_found(c, table->seek(table->self, prefix, false, true, &detail), &detail))
        return;
    while (c->code == 0 && is_found(c, table->next(table->self, &row, &detail), &detail) &&
           slice_has_prefix(row.key, prefix))
        take(c, &row);
}

/* ---- definitions ---- */

static void take_definition(struct check *c, const struct row *row)
{
    const uint32_t count = c->definitions.count;
    struct index index;
    if (!index_decode(row, &index) || (index.state == INDEX_READY && index.position.len > 0)) {
        tell(c, nullptr, row->key, "the definition of an index is malformed");
    } else if (count == INDEXES_MAX) {
        tell(c, nullptr, row->key, "there are too many indexes");
    } else {
        row_list_add(&c->definitions, row);
        index_decode(&c->definitions.rows[count], &c->all[count].index);
    }
}

static void check_definitions(struct check *c, const struct state_header *header)
{
    uint64_t in_state[INDEX_STATES] = {};
    for (uint32_t i = 0; i < c->definitions.count; i++) {
        const struct index *index = &c->all[i].index;
        in_state[index->state]++;
        for (uint32_t k = 0; k < i && index->state != INDEX_DROPPING; k++)
            if (c->all[k].index.state != INDEX_DROPPING &&
                slice_compare(c->all[k].index.definition.name, index->definition.name) == 0)
                tell(c, &c->all[i], nothing, "another index has the same name");
    }
    compare(c, nullptr, "the number of indexes", header->indexes, c->definitions.count);
    compare(c, nullptr, "the number of indexes that are being built", header->indexes_building,
            in_state[INDEX_BUILDING]);
    compare(c, nullptr, "the number of indexes that are being dropped", header->indexes_dropping,
            in_state[INDEX_DROPPING]);
}

/* ---- from keys to rows ---- */

/* A shard takes an index from the catalog at some time after its creation, and dense versions lag behind ids. Only
 * the rows tell then. */
static bool is_written_since(struct check *c, const struct row *key)
{
    const uint64_t id = c->current->index.id;
    struct system_bytes name;
    struct row list;
    return c->ids_are_versions
               ? key->version > id
               : get(c, c->base->system, index_row_name(&name, id, INDEX_LISTS, key->key), &list);
}

/* While an index is being built, it has the keys that building has passed, and those that were written
 * after its creation. */
static struct slice wanted_list(struct check *c, const struct row *key)
{
    const struct index *index = &c->current->index;
    if (!index_covers(index, key->key) || key->key.len > LIMIT_KEY_BYTES ||
        key->value.len > LIMIT_VALUE_BYTES_CEILING)
        return nothing;
    return index->state == INDEX_READY || slice_compare(key->key, index->position) <= 0 ||
                   is_written_since(c, key)
               ? index_list_of(&c->parser, &index->definition, key->value)
               : nothing;
}

static void want_row(struct check *c, struct slice key, struct slice name, struct slice value)
{
    bool is_list = name.data[INDEX_HEAD_BYTES - 1] == INDEX_LISTS;
    struct row row;
    if (!get(c, c->base->system, name, &row)) {
        tell(c, c->current, key, is_list ? "its list of fields is missing" : "an entry is missing");
        return;
    }
    c->current->wanted++;
    if (slice_compare(row.value, value) != 0)
        tell(c, c->current, key,
             is_list ? "its list of fields does not match its value" : "an entry is wrong");
}

static void take_key(struct check *c, const struct row *key)
{
    const struct slice bytes = wanted_list(c, key);
    struct index_list list = index_list_read(bytes);
    uint8_t value[INDEX_ENTRY_VALUE_BYTES] = {[2] = list.single};
    const uint64_t id = c->current->index.id;
    struct system_bytes name;
    if (bytes.len == 0)
        return;
    c->current->truncated += list.truncated;
    want_row(c, key->key, index_row_name(&name, id, INDEX_LISTS, key->key), bytes);
    le16enc(value, (uint16_t)key->key.len);
    for (struct slice field; index_list_next(&list, &field);) {
        index_row_name(&name, id, INDEX_ENTRIES, field);
        want_row(c, key->key, system_append(&name, key->key), slice_of(value, sizeof(value)));
    }
}

/* ---- from rows to keys ---- */

static void count_row(struct check *c, const struct row *row)
{
    struct checked *x = nullptr;
    for (uint32_t i = 0; i < c->definitions.count && row->key.len >= INDEX_HEAD_BYTES - 1; i++)
        if (c->all[i].index.id == be64dec(row->key.data + 1))
            x = &c->all[i];
    if (!x)
        tell(c, nullptr, row->key, "the row belongs to no index");
    else if (x->index.state == INDEX_DROPPING && slice_compare(row->key, x->index.position) <= 0)
        tell(c, nullptr, row->key,
             "the dropping of its index has passed this row, and left it behind");
    else
        x->stored++;
}

/* Returns the key that a row belongs to, or an empty slice if the row is malformed. A list has no field. */
static struct slice owner_of(const struct row *row, struct slice *field)
{
    struct reader r = reader_of(row->key);
    reader_bytes(&r, INDEX_HEAD_BYTES - 1);
    uint8_t part = reader_u8(&r);
    size_t key_len = row->value.len == INDEX_ENTRY_VALUE_BYTES ? le16dec(row->value.data) : 0;
    if (part != INDEX_LISTS && (part != INDEX_ENTRIES || key_len >= r.left))
        return nothing;
    *field = reader_bytes(&r, part == INDEX_LISTS ? 0 : r.left - key_len);
    return reader_bytes(&r, r.left);
}

static void trace_row(struct check *c, const struct row *row)
{
    struct slice field = nothing, other;
    const struct slice key = owner_of(row, &field);
    struct row owner;
    if (key.len == 0) {
        tell(c, nullptr, row->key, "the row of an index is malformed");
        return;
    }
    if (!get(c, c->base, key, &owner)) {
        tell(c, c->current, key,
             field.len > 0 ? "it has an entry, but does not exist"
                           : "it has a list of fields, but does not exist");
        return;
    }
    struct index_list list = index_list_read(wanted_list(c, &owner));
    while (index_list_next(&list, &other))
        if (field.len == 0 || slice_compare(field, other) == 0)
            return;
    tell(c, c->current, key,
         field.len > 0 ? "it has an entry that it should not have"
                       : "it has a list of fields, but should have none");
}

/* The rows of an index that is being dropped are no longer kept up to date. */
static void check_index(struct check *c, struct checked *x)
{
    struct system_bytes prefix;
    if (x->index.state == INDEX_DROPPING)
        return;
    c->current = x;
    each_row(c, c->base, x->index.definition.prefix, take_key);
    compare(c, x, "the number of truncated values", x->index.truncated, x->truncated);
    if (x->stored != x->wanted)
        each_row(c, c->base->system, system_name(&prefix, SYSTEM_INDEXED, x->index.id, nothing),
                 trace_row);
}

int index_verify(const struct state_base *base, const struct state_header *header,
                 index_fault_visitor *visit, void *argument, struct err *err)
{
    static const uint8_t definitions = SYSTEM_INDEX, rows = SYSTEM_INDEXED;
    struct check c = {.base = base, .visit = visit, .argument = argument, .err = err};
    raft_index applied;
    c.ids_are_versions = header->shard_revision == 0 && header->stage != STAGE_OPEN;
    c.code = base->view(base->self, &applied, err);
    index_parser_init(&c.parser);
    each_row(&c, base->system, slice_of(&definitions, 1), take_definition);
    check_definitions(&c, header);
    each_row(&c, base->system, slice_of(&rows, 1), count_row);
    for (uint32_t i = 0; i < c.definitions.count; i++)
        check_index(&c, &c.all[i]);
    row_list_release(&c.definitions);
    index_parser_release(&c.parser);
    return c.code;
}
