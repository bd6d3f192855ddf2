/* The layouts of rows: which one a file has, and how each represents a row. */
#include <bsd/sys/endian.h>
#include <stdio.h>

#include "lib/base/check.h"
#include "lib/store/state/kv_coding_internal.h"
#include "lib/store/state/kv_rows_internal.h"

enum { REWRITTEN = 1, LEASED = 2, LARGE = 4, ALL_FLAGS = 7 };
enum { LANDMARK_END_BYTES = 10 };

static const char self_type[] = "kv_rows";

const char *const kv_table_names[KV_TABLES] = {"kv", "system", "landmarks"};

/* ---- the layout of a file ---- */

/* Returns 0 if the query has a row. */
static int probe(sqlite3 *db, const char *sql, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    int code = sq_prepare(db, sql, &st, err);
    if (code == 0)
        code = sq_row(st, err);
    sqlite3_finalize(st);
    return code;
}

/* Returns 0 if any of the tables has a readable row, even if another is damaged. */
static int tables_probe(sqlite3 *db, struct err *err)
{
    int result = ERR_NOT_FOUND;
    for (enum kv_table table = 0; table < KV_TABLES; table++) {
        char sql[32];
        snprintf(sql, sizeof(sql), "SELECT 1 FROM %s", kv_table_names[table]);
        int code = probe(db, sql, err);
        if (code == ERR_CORRUPT)
            result = code;
        else if (code != ERR_NOT_FOUND)
            return code;
    }
    return result;
}

/*
 * A damaged table counts as one that has rows, unless the other layout has readable ones. If both layouts are damaged,
 * the blocks count: every use of them then meets the damage or is right, whereas an intact but unused table would
 * report its rows as absent.
 */
int kv_layout_find(sqlite3 *db, enum kv_layout *layout, struct err *err)
{
    struct err why = {};
    uint64_t format = 0;
    int code = kv_file_format(db, &format, err);
    if (code == 0 && !format_has(format, FEATURE_ROW_BLOCKS))
        *layout = format == STATE_FORMAT_2 ? KV_LAYOUT_2 : KV_LAYOUT_TABLES;
    if (code || !format_has(format, FEATURE_ROW_BLOCKS))
        return code;
    const int blocks = probe(db, "SELECT 1 FROM block_starts", &why);
    code = blocks == ERR_NOT_FOUND || blocks == ERR_CORRUPT ? tables_probe(db, &why) : blocks;
    if (code != 0 && code != ERR_NOT_FOUND && code != ERR_CORRUPT)
        return err_copy(err, code, &why);
    const bool in_tables =
        blocks == ERR_NOT_FOUND ? code != ERR_NOT_FOUND : blocks == ERR_CORRUPT && code == 0;
    *layout = in_tables ? KV_LAYOUT_TABLES : KV_LAYOUT_BLOCKS;
    return 0;
}

bool kv_rows_want_blocks(sqlite3 *db)
{
    enum kv_layout layout = KV_LAYOUT_UNKNOWN;
    uint64_t format = 0;
    return kv_file_format(db, &format, nullptr) == 0 && format_has(format, FEATURE_ROW_BLOCKS) &&
           kv_layout_find(db, &layout, nullptr) == 0 && layout == KV_LAYOUT_TABLES;
}

int kv_rows_audit(sqlite3 *db, struct err *err)
{
    int code = kv_sorted_audit(db, KV_TABLES, err);
    if (code == 0)
        code = probe(db, "SELECT 1 FROM blocks", err);
    if (code == 0)
        code = tables_probe(db, err);
    if (code == 0)
        return kv_damaged(db, "blocks", "the file has rows outside of its blocks too", err);
    return code == ERR_NOT_FOUND ? 0 : code;
}

/* ---- rows in SQL tables ---- */

bool kv_stored_hash(struct kv_stored *s, struct slice hash)
{
    if (s->value_id == 0)
        return hash.len == 0;
    if (s->value_id > INT64_MAX || hash.len != KV_HASH_BYTES || s->row.value.len > 0)
        return false;
    s->hash = kv_hash_decode(hash.data);
    return true;
}

bool kv_stored_from(sqlite3_value **columns, int count, struct kv_stored *s)
{
    enum { KEY, VERSION, TIMESTAMP, VALUE, CREATED, WRITES, LEASE, VALUE_ID, VALUE_HASH };
    *s = (struct kv_stored){.row = {.key = sq_value_bytes(columns[KEY]),
                                    .version = (uint64_t)sqlite3_value_int64(columns[VERSION])}};
    if (count > TIMESTAMP)
        s->row.timestamp_ms = (uint64_t)sqlite3_value_int64(columns[TIMESTAMP]);
    if (count > VALUE)
        s->row.value = sq_value_bytes(columns[VALUE]);
    if (count > LEASE) {
        s->row.created = (uint64_t)sqlite3_value_int64(columns[CREATED]);
        s->row.writes = (uint64_t)sqlite3_value_int64(columns[WRITES]);
        s->row.lease = (uint64_t)sqlite3_value_int64(columns[LEASE]);
    }
    if (count > VALUE_ID)
        s->value_id = (uint64_t)sqlite3_value_int64(columns[VALUE_ID]);
    return count <= VALUE_HASH || kv_stored_hash(s, sq_value_bytes(columns[VALUE_HASH]));
}

/* SQLite refuses to define a function again while a statement is running. */
int kv_rows_define(sqlite3 *db, const char *name,
                   void (*call)(sqlite3_context *, int, sqlite3_value **), struct err *err)
{
    int rc = sqlite3_create_function(db, name, -1, SQLITE_UTF8 | SQLITE_DIRECTONLY, nullptr, call,
                                     nullptr, nullptr);
    return rc == SQLITE_OK || rc == SQLITE_BUSY ? 0 : sq_fail(db, rc, err);
}

void kv_rows_bind_self(sqlite3_stmt *st, void *self)
{
    int parameter = sqlite3_bind_parameter_index(st, ":self");
    int rc = parameter ? sqlite3_bind_pointer(st, parameter, self, self_type, nullptr) : SQLITE_OK;
    ASSERT(rc == SQLITE_OK);
}

void *kv_rows_self(sqlite3_value *argument)
{
    void *self = sqlite3_value_pointer(argument, self_type);
    ASSERT(self);
    return self;
}

/* ---- rows in blocks ---- */

struct slice kv_landmark_encode(struct slice key, kv_version version,
                                uint8_t out[KV_SORTED_KEY_BYTES])
{
    uint8_t *at = out;
    ASSERT(key.len <= LIMIT_KEY_BYTES);
    for (size_t i = 0; i < key.len; i++) {
        *at++ = key.data[i];
        if (key.data[i] == 0)
            *at++ = 1;
    }
    at[0] = at[1] = 0;
    be64enc(at + 2, version);
    return slice_of(out, (size_t)(at - out) + LANDMARK_END_BYTES);
}

static bool landmark_decode(struct slice key, uint8_t space[LIMIT_KEY_BYTES], struct row *row)
{
    size_t len = 0;
    if (key.len <= LANDMARK_END_BYTES)
        return false;
    const uint8_t *end = key.data + key.len - LANDMARK_END_BYTES;
    for (const uint8_t *at = key.data; at < end; at++) {
        if (len == LIMIT_KEY_BYTES)
            return false;
        space[len++] = *at;
        if (*at == 0 && *++at != 1)
            return false;
    }
    row->key = slice_of(space, len);
    row->version = be64dec(end + 2);
    return end[0] == 0 && end[1] == 0;
}

int kv_payload_encode(enum kv_table table, const struct kv_stored *s, struct buf *out)
{
    uint8_t fields[1 + 6 * NUMBER_BYTES_MAX + KV_HASH_BYTES], *at = fields;
    const struct row *row = &s->row;
    const bool rewritten = row->created != row->version || row->writes != 1;
    buf_clear(out);
    if (table == KV_TABLE_LANDMARKS)
        return 0;
    if (table == KV_TABLE_SYSTEM) {
        at = put_number(at, row->version);
    } else {
        *at++ = (uint8_t)((rewritten ? REWRITTEN : 0) | (row->lease ? LEASED : 0) |
                          (s->value_id ? LARGE : 0));
        at = put_number(put_number(at, row->version), row->timestamp_ms);
        if (rewritten)
            at = put_number(put_number(at, row->version - row->created), row->writes);
        if (row->lease)
            at = put_number(at, row->lease);
        if (s->value_id) {
            at = put_number(at, s->value_id);
            kv_hash_encode(s->hash, at);
            at += KV_HASH_BYTES;
        }
    }
    int code = buf_append(out, fields, (size_t)(at - fields));
    return code || s->value_id ? code : buf_append(out, row->value.data, row->value.len);
}

bool kv_payload_decode(enum kv_table table, struct slice key, struct slice payload,
                       uint8_t space[LIMIT_KEY_BYTES], struct kv_stored *s)
{
    struct input in = {.rest = payload};
    struct row *row = &s->row;
    *s = (struct kv_stored){.row.key = key};
    if (table == KV_TABLE_LANDMARKS)
        return payload.len == 0 && landmark_decode(key, space, row);
    const uint64_t flags = table == KV_TABLE_KEYS ? take_number(&in) : 0;
    row->version = take_number(&in);
    if (table == KV_TABLE_KEYS) {
        row->timestamp_ms = take_number(&in);
        row->created = row->version - (flags & REWRITTEN ? take_number(&in) : 0);
        row->writes = flags & REWRITTEN ? take_number(&in) : 1;
        row->lease = flags & LEASED ? take_number(&in) : 0;
    }
    if (flags & LARGE) {
        s->value_id = take_number(&in);
        need(&in, s->value_id > 0 && kv_stored_hash(s, in.rest));
    } else {
        row->value = in.rest;
    }
    return need(&in, flags <= ALL_FLAGS &&
                         key.len <= (table == KV_TABLE_KEYS ? LIMIT_KEY_BYTES : SYSTEM_KEY_BYTES));
}
