/* The formats of a state file: their schemas, the switch, and the reading of rows and blocks. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/check.h"
#include "lib/store/state/kv_file_internal.h"

enum { APPLICATION_ID = 0x524b564b }; /* "RKVK" */

/* In format 2 `value` is the last column, so that reading the others does not touch its overflow
 * pages. That stays true for such a row in format 3, since its record lacks the added columns. */
#define KV_TABLE(more)                                                                             \
    "CREATE TABLE kv(key BLOB PRIMARY KEY NOT NULL, version INTEGER NOT NULL, "                    \
    "timestamp INTEGER NOT NULL, value BLOB NOT NULL" more ") WITHOUT ROWID;\n"
#define SESSIONS_TABLE                                                                             \
    "CREATE TABLE sessions(client TEXT PRIMARY KEY NOT NULL, seq INTEGER NOT NULL, "               \
    "fingerprint INTEGER NOT NULL, status INTEGER NOT NULL, existed INTEGER NOT NULL, "            \
    "batch_existed BLOB NOT NULL, version INTEGER NOT NULL, timestamp INTEGER NOT NULL, "          \
    "used_ms INTEGER NOT NULL, used_index INTEGER NOT NULL, crc INTEGER NOT NULL) "                \
    "WITHOUT ROWID;\n"

#define ADDED_COLUMNS(each)                                                                        \
    each("created INTEGER NOT NULL DEFAULT 0") each("writes INTEGER NOT NULL DEFAULT 0")           \
        each("lease INTEGER NOT NULL DEFAULT 0") each("value_id INTEGER NOT NULL DEFAULT 0")       \
            each("value_hash BLOB NOT NULL DEFAULT x''")
#define AS_LISTED(column) ", " column
#define AS_ADDED(column)  "ALTER TABLE kv ADD COLUMN " column ";\n"

#define HISTORY_TABLES                                                                             \
    "CREATE TABLE history(id INTEGER PRIMARY KEY, events BLOB NOT NULL);\n"                        \
    "CREATE TABLE history_starts(version INTEGER NOT NULL, key BLOB NOT NULL, "                    \
    "block INTEGER NOT NULL, PRIMARY KEY(version, key)) WITHOUT ROWID;\n"
#define LANDMARKS_TABLE                                                                            \
    "CREATE TABLE landmarks(key BLOB NOT NULL, version INTEGER NOT NULL, "                         \
    "PRIMARY KEY(key, version)) WITHOUT ROWID;\n"
#define LARGE_TABLE "CREATE TABLE large(id INTEGER PRIMARY KEY, value BLOB NOT NULL);\n"
#define SYSTEM_TABLE                                                                               \
    "CREATE TABLE system(key BLOB PRIMARY KEY NOT NULL, version INTEGER NOT NULL, "                \
    "value BLOB NOT NULL) WITHOUT ROWID;\n"

static const char upgraded_schema[] = HISTORY_TABLES KV_TABLE(ADDED_COLUMNS(AS_LISTED))
    LANDMARKS_TABLE LARGE_TABLE SQ_META_SCHEMA ";\n" SESSIONS_TABLE SYSTEM_TABLE;

static const struct sq_format kv_format_5 = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_5,
    .schema = upgraded_schema,
};

static const struct sq_format kv_format_4 = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_4,
    .schema = upgraded_schema,
    .newer = &kv_format_5,
};

static const struct sq_format kv_format_3 = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_3,
    .schema = upgraded_schema,
    .newer = &kv_format_4,
};

const struct sq_format kv_format = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_2, /* version 1 had no page checksums */
    .schema = KV_TABLE("") SQ_META_SCHEMA ";\n" SESSIONS_TABLE,
    .newer = &kv_format_3,
};

int kv_file_format(sqlite3 *db, uint64_t *format, struct err *err)
{
    int64_t version = 0;
    int code = sq_integer(db, "PRAGMA user_version", &version, err);
    *format = (uint64_t)version;
    return code;
}

int kv_file_switch(sqlite3 *db, uint64_t from, uint64_t to, struct err *err)
{
    static const char additions[] =
        ADDED_COLUMNS(AS_ADDED) HISTORY_TABLES LANDMARKS_TABLE LARGE_TABLE SYSTEM_TABLE;
    char version[48];
    snprintf(version, sizeof(version), "PRAGMA user_version=%" PRIu64, to);
    page_sum_creating_tables(true);
    int code = from == STATE_FORMAT_2 ? sq_exec(db, additions, err) : 0;
    page_sum_creating_tables(false);
    code = code ? code : sq_exec(db, version, err);
    return code ? code : kv_file_check(db, err);
}

int kv_damaged(sqlite3 *db, const char *table, const char *what, struct err *err)
{
    return err_set(err, ERR_CORRUPT, "%s: table %s is damaged: %s", sqlite3_db_filename(db, "main"),
                   table, what);
}

int kv_value_missing(sqlite3 *db, uint64_t id, struct err *err)
{
    struct err what;
    err_set(&what, ERR_CORRUPT, "value %" PRIu64 " is missing", id);
    return kv_damaged(db, "large", what.text, err);
}

const char *kv_rows_select(bool upgraded)
{
    return upgraded ? "SELECT " KV_COLUMNS " FROM kv ORDER BY key"
                    : "SELECT " KV_COLUMNS_2 " FROM kv ORDER BY key";
}

bool kv_stored_from(sqlite3_value **columns, int count, struct kv_stored *s)
{
    *s = (struct kv_stored){.row = {.key = sq_value_bytes(columns[0]),
                                    .version = (uint64_t)sqlite3_value_int64(columns[1]),
                                    .timestamp_ms = (uint64_t)sqlite3_value_int64(columns[2]),
                                    .value = sq_value_bytes(columns[3])}};
    if (count == KV_COLUMN_COUNT_2)
        return true;
    s->row.created = (uint64_t)sqlite3_value_int64(columns[4]);
    s->row.writes = (uint64_t)sqlite3_value_int64(columns[5]);
    s->row.lease = (uint64_t)sqlite3_value_int64(columns[6]);
    s->value_id = (uint64_t)sqlite3_value_int64(columns[7]);
    return kv_stored_hash(s, sq_value_bytes(columns[8]));
}

bool kv_stored_hash(struct kv_stored *s, struct slice hash)
{
    if (s->value_id == 0)
        return hash.len == 0;
    if (s->value_id > INT64_MAX || hash.len != KV_HASH_BYTES || s->row.value.len > 0)
        return false;
    s->hash = kv_hash_decode(hash.data);
    return true;
}

/* The values that sqlite3_column_value returns are unprotected, which matters only if several
 * threads use a connection at once (https://www.sqlite.org/c3ref/value.html). */
bool kv_stored_read(sqlite3_stmt *st, struct kv_stored *s)
{
    sqlite3_value *columns[KV_COLUMN_COUNT] = {0};
    int count = sqlite3_column_count(st);
    ASSERT(count == KV_COLUMN_COUNT_2 || count == KV_COLUMN_COUNT);
    for (int i = 0; i < count; i++)
        columns[i] = sqlite3_column_value(st, i);
    return kv_stored_from(columns, count, s);
}

int kv_value_read(sqlite3_stmt *st, uint64_t id, struct slice *value, struct err *err)
{
    sqlite3_reset(st);
    sq_bind_u64(st, 1, id);
    int code = sq_row(st, err);
    if (code == 0)
        *value = sq_column_bytes(st, 0);
    return code == ERR_NOT_FOUND ? kv_value_missing(sqlite3_db_handle(st), id, err) : code;
}

int kv_block_next(sqlite3 *db, struct kv_unpacker *u, struct kv_event *e, struct err *err)
{
    int code = kv_unpacker_next(u, e);
    return code == ERR_CORRUPT ? kv_damaged(db, "history", "a block cannot be decoded", err) : code;
}
