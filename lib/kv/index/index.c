/* The definitions of indexes: their checks, their encoding, and the state's copy of them. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum {
    DEFINITION_BYTES = 1 + 2 + LIMIT_KEY_BYTES + INDEX_PATH_BYTES,
    ROW_HEAD_BYTES = 1 + 8 + 8 + 1 + 2,
    ROW_BYTES = ROW_HEAD_BYTES + INDEX_NAME_BYTES + DEFINITION_BYTES + SYSTEM_KEY_BYTES,
};
static_assert((int)INDEX_NAME_BYTES == (int)LIMIT_NAME_BYTES, "names follow the rule for members");

const char *const index_type_names[INDEX_TYPES] = {"string", "number"};
const char *const index_state_names[INDEX_STATES] = {"building", "ready", "dropping"};

/* ---- definitions ---- */

/* The two excluded names cannot be a segment of a URL's path. */
static const char *name_flaw(struct slice name)
{
    if (member_name_valid((const char *)name.data, name.len) &&
        slice_compare(name, slice_str(".")) != 0 && slice_compare(name, slice_str("..")) != 0)
        return nullptr;
    return "the name of an index must have 1 to 64 letters, digits, '.', '_' or '-', and must not "
           "be '.' or '..'";
}

static const char *definition_flaw(const struct index_definition *d)
{
    if (d->type >= INDEX_TYPES)
        return "the type must be 'string' or 'number'";
    if (d->prefix.len > LIMIT_KEY_BYTES)
        return "the prefix is longer than any key";
    if (!index_path_valid(d->path))
        return "the path must be a JSON Pointer of at most 256 bytes, such as /address/city, with "
               "~0 for '~' and ~1 for '/' in a name";
    return name_flaw(d->name);
}

static uint8_t *put_slice(uint8_t *out, struct slice bytes)
{
    return bytes.len > 0 ? mempcpy(out, bytes.data, bytes.len) : out;
}

static struct slice definition_encode(const struct index_definition *d,
                                      uint8_t out[DEFINITION_BYTES])
{
    out[0] = (uint8_t)d->type;
    le16enc(out + 1, (uint16_t)d->prefix.len);
    return slice_of(out, (size_t)(put_slice(put_slice(out + 3, d->prefix), d->path) - out));
}

static bool definition_decode(struct slice name, struct slice bytes, struct index_definition *d)
{
    struct reader r = reader_of(bytes);
    d->name = name;
    d->type = (enum index_type)reader_u8(&r);
    d->prefix = reader_bytes(&r, reader_u16(&r));
    d->path = reader_bytes(&r, r.left);
    return !r.failed && !definition_flaw(d);
}

static int step_append(struct buf *out, struct slice name, struct slice value, struct err *err)
{
    const struct txn_step step = {.part = TXN_THEN, .kind = TXN_INDEX, .key = name, .value = value};
    int code = txn_step_append(out, &step);
    return code != 0 ? err_set(err, code, "the definition of the index is too large") : 0;
}

int index_create_append(struct buf *out, const struct index_definition *definition, struct err *err)
{
    uint8_t bytes[DEFINITION_BYTES];
    const char *flaw = definition_flaw(definition);
    if (flaw)
        return err_set(err, ERR_BAD_REQUEST, "%s", flaw);
    return step_append(out, definition->name, definition_encode(definition, bytes), err);
}

int index_drop_append(struct buf *out, struct slice name, struct err *err)
{
    const char *flaw = name_flaw(name);
    if (flaw)
        return err_set(err, ERR_BAD_REQUEST, "%s", flaw);
    return step_append(out, name, slice_of(nullptr, 0), err);
}

bool index_step_decode(const struct txn_step *step, struct index_definition *definition)
{
    *definition = (struct index_definition){.name = step->key};
    return step->value.len > 0 ? definition_decode(step->key, step->value, definition)
                               : !name_flaw(step->key);
}

/* ---- rows ---- */

bool index_decode(const struct row *row, struct index *index)
{
    struct reader r = reader_of(row->value);
    if (row->key.len != 1 + sizeof(index->id))
        return false;
    index->id = be64dec(row->key.data + 1);
    index->state = (enum index_state)reader_u8(&r);
    index->done = reader_u64(&r);
    index->truncated = reader_u64(&r);
    size_t name_len = reader_u8(&r);
    size_t definition_len = reader_u16(&r);
    const struct slice name = reader_bytes(&r, name_len);
    const struct slice definition = reader_bytes(&r, definition_len);
    index->position = reader_bytes(&r, r.left);
    return !r.failed && index->state < INDEX_STATES && index->position.len <= SYSTEM_KEY_BYTES &&
           definition_decode(name, definition, &index->definition);
}

void index_store(struct draft *d, const struct index *index)
{
    uint8_t row[ROW_BYTES], space[DEFINITION_BYTES];
    const struct slice definition = definition_encode(&index->definition, space);
    struct system_bytes name;
    row[0] = (uint8_t)index->state;
    le64enc(row + 1, index->done);
    le64enc(row + 9, index->truncated);
    row[17] = (uint8_t)index->definition.name.len;
    le16enc(row + 18, (uint16_t)definition.len);
    uint8_t *end = put_slice(row + ROW_HEAD_BYTES, index->definition.name);
    end = put_slice(put_slice(end, definition), index->position);
    draft_put(d, TABLE_SYSTEM, system_name(&name, SYSTEM_INDEX, index->id, slice_of(nullptr, 0)),
              slice_of(row, (size_t)(end - row)), 0);
}

struct slice index_row_name(struct system_bytes *b, uint64_t id, enum index_part part,
                            struct slice tail)
{
    const uint8_t byte = (uint8_t)part;
    system_name(b, SYSTEM_INDEXED, id, slice_of(&byte, 1));
    return system_append(b, tail);
}

bool index_covers(const struct index *index, struct slice key)
{
    const struct slice prefix = index->definition.prefix;
    return prefix.len == 0 ||
           (key.len >= prefix.len && memcmp(key.data, prefix.data, prefix.len) == 0);
}

/* ---- the catalog ---- */

void index_catalog_forget(struct index_catalog *c)
{
    row_list_release(&c->rows);
    c->rows = (struct row_list){};
    c->loaded = false;
}

const struct index *draft_indexes(struct draft *d, uint32_t *count)
{
    static const uint8_t kind = SYSTEM_INDEX;
    struct index_catalog *c = &d->state->indexes;
    if (!c->loaded && d->code == 0 && d->state->header.indexes > 0) {
        const struct state_scan scan = {.prefix = slice_of(&kind, 1), .limit = INDEXES_MAX};
        c->rows = draft_scan(d, TABLE_SYSTEM, ROW_VALUE, &scan);
        c->loaded = d->code == 0 && !c->rows.more && c->rows.count == d->state->header.indexes;
        for (uint32_t i = 0; i < c->rows.count && c->loaded; i++)
            c->loaded = index_decode(&c->rows.rows[i], &c->indexes[i]);
        if (!c->loaded) {
            system_broken(d, "the definition of an index is missing or malformed");
            index_catalog_forget(c);
        }
    }
    *count = c->rows.count;
    return c->indexes;
}

const struct index *draft_index_named(struct draft *d, struct slice name)
{
    uint32_t count;
    const struct index *all = draft_indexes(d, &count);
    for (uint32_t i = 0; i < count; i++)
        if (all[i].state != INDEX_DROPPING && slice_compare(all[i].definition.name, name) == 0)
            return &all[i];
    return nullptr;
}
