/*
 * The values in table large. In format 5 the table has a third column, `frame`. If that is not NULL, it holds the value
 * compressed (compress.h), and the column `value` has only its length. Values of earlier formats stay as they are.
 */
#ifndef RAFTKV_STORE_KV_LARGE_H
#define RAFTKV_STORE_KV_LARGE_H

#include "lib/store/sqlite/sqlite_util.h"

/* A value as it is stored. */
struct kv_large {
    struct slice bytes;
    uint64_t plain_len; /* 0 unless `bytes` is a frame */
};

/* Returns the bytes that kv_large_hash handles. */
size_t kv_large_work_bytes(struct kv_large stored);
/* Sets `*value`, which is valid until `*memory` is freed with mem_free. That is NULL unless the value was compressed.
 * Returns false if the frame is damaged. */
bool kv_large_expand(struct kv_large stored, struct slice *value, uint8_t **memory);
/* Computes kv_value_hash of the value, and returns false like kv_large_expand. */
bool kv_large_hash(struct kv_large stored, struct digest *hash);
/* Takes the three columns of a row, of which the last may be a null pointer. Returns false if their types are wrong. */
bool kv_large_of_columns(sqlite3_value *const *columns, struct kv_large *stored);
/* The same for the present row of `SELECT * FROM large`. */
bool kv_large_of_row(sqlite3_stmt *st, struct kv_large *stored);

/* This statement and the reader keep working when the file switches to format 5. */
#define KV_LARGE_LENGTH                                                                            \
    "SELECT iif(typeof(value)='integer', value, length(value)) FROM large WHERE id=?1"

/* A reader that is all zero may be reset and closed. */
struct kv_large_reader {
    sqlite3_stmt *select;
    uint8_t *memory;
};
int kv_large_open(struct kv_large_reader *r, sqlite3 *db, struct err *err);
void kv_large_close(struct kv_large_reader *r);
/* The value is valid until the next read or reset. A missing or damaged one is ERR_CORRUPT. */
int kv_large_read(struct kv_large_reader *r, uint64_t id, struct slice *value, struct err *err);
void kv_large_reset(struct kv_large_reader *r);

#define KV_LARGE_INSERT       "INSERT INTO large(value) VALUES(?1)"
#define KV_LARGE_INSERT_FRAME "INSERT INTO large(value, frame) VALUES(?1, ?2)"
/* Adds a value with one of these statements. The second needs format 5, and compresses the value if that pays. `frame` is
 * empty, or has the value compressed already. */
int kv_large_insert(sqlite3_stmt *st, struct slice value, struct slice frame, uint64_t *id,
                    struct err *err);

#endif
