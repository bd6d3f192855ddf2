#include "lib/store/state/kv_large.h"

#include <inttypes.h>

#include "lib/base/compress.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_file_internal.h"

enum { AT_ID, AT_VALUE, AT_FRAME, COLUMNS };

/* ---- decoding ---- */

size_t kv_large_work_bytes(struct kv_large stored)
{
    return compress_lengths_valid(stored.plain_len, stored.bytes.len) ? (size_t)stored.plain_len
                                                                      : stored.bytes.len;
}

bool kv_large_expand(struct kv_large stored, struct slice *value, uint8_t **memory)
{
    *memory = nullptr;
    *value = stored.bytes;
    if (stored.plain_len == 0)
        return true;
    if (!compress_lengths_valid(stored.plain_len, stored.bytes.len))
        return false;
    *memory = mem_alloc((size_t)stored.plain_len);
    *value = slice_of(*memory, (size_t)stored.plain_len);
    return decompress_value(stored.bytes, *memory, value->len);
}

bool kv_large_hash(struct kv_large stored, struct digest *hash)
{
    struct slice value;
    uint8_t *memory;
    const bool whole = kv_large_expand(stored, &value, &memory);
    if (whole)
        *hash = kv_value_hash(value);
    mem_free(memory);
    return whole;
}

bool kv_large_of_columns(sqlite3_value *const *columns, struct kv_large *stored)
{
    sqlite3_value *value = columns[AT_VALUE], *frame = columns[AT_FRAME];
    const bool compressed = frame && sqlite3_value_type(frame) != SQLITE_NULL;
    if (sqlite3_value_type(compressed ? frame : value) != SQLITE_BLOB ||
        (compressed && sqlite3_value_type(value) != SQLITE_INTEGER))
        return false;
    stored->bytes = sq_value_bytes(compressed ? frame : value);
    stored->plain_len = compressed ? (uint64_t)sqlite3_value_int64(value) : 0;
    return !compressed || stored->plain_len > 0;
}

bool kv_large_of_row(sqlite3_stmt *st, struct kv_large *stored)
{
    sqlite3_value *columns[COLUMNS] = {[AT_VALUE] = sqlite3_column_value(st, AT_VALUE)};
    if (sqlite3_column_count(st) > AT_FRAME)
        columns[AT_FRAME] = sqlite3_column_value(st, AT_FRAME);
    return kv_large_of_columns(columns, stored);
}

/* ---- reading ---- */

int kv_large_open(struct kv_large_reader *r, sqlite3 *db, struct err *err)
{
    return sq_prepare(db, "SELECT * FROM large WHERE id=?1", &r->select, err);
}

void kv_large_reset(struct kv_large_reader *r)
{
    sqlite3_reset(r->select);
    mem_free(r->memory);
    r->memory = nullptr;
}

void kv_large_close(struct kv_large_reader *r)
{
    sqlite3_finalize(r->select);
    mem_free(r->memory);
    *r = (struct kv_large_reader){};
}

int kv_large_read(struct kv_large_reader *r, uint64_t id, struct slice *value, struct err *err)
{
    struct kv_large stored;
    struct err what;
    kv_large_reset(r);
    sq_bind_u64(r->select, 1, id);
    int code = sq_row(r->select, err);
    if (code)
        return code == ERR_NOT_FOUND ? kv_value_missing(sqlite3_db_handle(r->select), id, err)
                                     : code;
    if (kv_large_of_row(r->select, &stored) && kv_large_expand(stored, value, &r->memory))
        return 0;
    *value = (struct slice){};
    err_set(&what, ERR_CORRUPT, "value %" PRIu64 " cannot be decoded", id);
    return kv_damaged(sqlite3_db_handle(r->select), "large", what.text, err);
}

/* ---- writing ---- */

int kv_large_insert(sqlite3_stmt *st, struct slice value, struct slice frame, uint64_t *id,
                    struct err *err)
{
    const bool takes_frames = sqlite3_bind_parameter_count(st) == AT_FRAME;
    uint8_t *made = nullptr;
    if (takes_frames && frame.len == 0)
        frame.data = made = compress_value(value, &frame.len);
    sqlite3_clear_bindings(st);
    if (takes_frames && frame.len > 0) {
        sq_bind_u64(st, AT_VALUE, value.len);
        sq_bind_bytes(st, AT_FRAME, frame);
    } else {
        sq_bind_bytes(st, AT_VALUE, value);
    }
    int code = sq_done(st, err);
    *id = (uint64_t)sqlite3_last_insert_rowid(sqlite3_db_handle(st));
    mem_free(made);
    return code;
}
