/* The formats of a state file: their schemas, the switch, and the reading of rows and blocks. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/cause.h"
#include "lib/base/tuning.h"
#include "lib/store/state/kv_file_internal.h"

enum { APPLICATION_ID = 0x524b564b }; /* "RKVK" */

/* In format 2 `value` is the last column, so that reading the others does not touch its overflow
 * pages. That stays true for such a row in format 3, since its record lacks the added columns. */
#define KV_SQL_TABLE(guard, more)                                                                  \
    "CREATE TABLE kv(key BLOB PRIMARY KEY NOT NULL" guard ", version INTEGER NOT NULL, "           \
    "timestamp INTEGER NOT NULL, value BLOB NOT NULL" more ") WITHOUT ROWID;\n"
/* SQLite refuses to open a table whose collation it does not know, and never applies one to a BLOB. */
#define GUARD " COLLATE " SQ_PRIVATE_COLLATION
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
#define LARGE_TABLE(more)                                                                          \
    "CREATE TABLE large(id INTEGER PRIMARY KEY, value BLOB NOT NULL" more ");\n"
#define FRAME_COLUMN "frame BLOB"
#define SYSTEM_TABLE                                                                               \
    "CREATE TABLE system(key BLOB PRIMARY KEY NOT NULL, version INTEGER NOT NULL, "                \
    "value BLOB NOT NULL) WITHOUT ROWID;\n"

#define BLOCK_TABLES                                                                               \
    "CREATE TABLE block_starts(tab INTEGER NOT NULL, key BLOB NOT NULL, "                          \
    "block INTEGER NOT NULL, PRIMARY KEY(tab, key)) WITHOUT ROWID;\n"                              \
    "CREATE TABLE blocks(id INTEGER PRIMARY KEY, rows BLOB NOT NULL);\n"

#define UPGRADED_TABLES(guard, more_in_large)                                                      \
    HISTORY_TABLES KV_SQL_TABLE(guard, ADDED_COLUMNS(AS_LISTED))                                   \
        LANDMARKS_TABLE LARGE_TABLE(more_in_large) SQ_META_SCHEMA                                  \
        ";\n" SESSIONS_TABLE SYSTEM_TABLE

static const char upgraded_schema[] = UPGRADED_TABLES("", "");

static const char blocks_schema[] = BLOCK_TABLES UPGRADED_TABLES("", AS_LISTED(FRAME_COLUMN));

static const char guarded_schema[] = BLOCK_TABLES UPGRADED_TABLES(GUARD, AS_LISTED(FRAME_COLUMN));

static const struct sq_format kv_format_7 = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_7,
    .schema = guarded_schema,
    .other_schema = blocks_schema, /* that of a backup for SQL queries */
};

static const struct sq_format kv_format_6 = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_6,
    .schema = guarded_schema,
    .other_schema = blocks_schema,
    .newer = &kv_format_7,
};

static const struct sq_format kv_format_5 = {
    .application_id = APPLICATION_ID,
    .version = STATE_FORMAT_5,
    .schema = blocks_schema,
    .newer = &kv_format_6,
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
    .schema = KV_SQL_TABLE("", "") SQ_META_SCHEMA ";\n" SESSIONS_TABLE,
    .newer = &kv_format_3,
};

int kv_file_format(sqlite3 *db, uint64_t *format, struct err *err)
{
    int64_t version = 0;
    int code = sq_integer(db, "PRAGMA user_version", &version, err);
    *format = (uint64_t)version;
    return code;
}

/* Only the text changes, as https://www.sqlite.org/lang_altertable.html#otheralter allows for a change that leaves the stored rows
 * valid. Our connections work with either text, so they need not read it again. */
int kv_file_guard(sqlite3 *db, bool guarded, struct err *err)
{
    static const char *const texts[] = {KV_SQL_TABLE("", ADDED_COLUMNS(AS_LISTED)),
                                        KV_SQL_TABLE(GUARD, ADDED_COLUMNS(AS_LISTED))};
    uint64_t format = 0;
    int code = kv_file_format(db, &format, err);
    if (code != 0 || !format_has(format, FEATURE_GUARDED_KEY_TABLE))
        return code;
    char *sql = sqlite3_mprintf(
        "UPDATE sqlite_schema SET sql=rtrim(%Q, char(59, 10)) WHERE name='kv'", texts[guarded]);
    sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 0, nullptr);
    sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, nullptr);
    code = sq_exec(db, sql, err);
    sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 0, nullptr);
    sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr);
    sqlite3_free(sql);
    return code;
}

int kv_file_switch(sqlite3 *db, uint64_t from, uint64_t to, struct err *err)
{
    static const char additions[] =
        ADDED_COLUMNS(AS_ADDED) HISTORY_TABLES LANDMARKS_TABLE LARGE_TABLE("") SYSTEM_TABLE;
    char version[48];
    snprintf(version, sizeof(version), "PRAGMA user_version=%" PRIu64, to);
    const bool adds_blocks =
        !format_has(from, FEATURE_ROW_BLOCKS) && format_has(to, FEATURE_ROW_BLOCKS);
    int64_t pages = 0, free_pages = 0;
    page_sum_creating_tables(true);
    int code = from == STATE_FORMAT_2 ? sq_exec(db, additions, err) : 0;
    if (code == 0 && adds_blocks)
        code = sq_exec(db, BLOCK_TABLES "ALTER TABLE large ADD COLUMN " FRAME_COLUMN, err);
    page_sum_creating_tables(false);
    code = code ? code : sq_exec(db, version, err);
    code = code ? code : kv_file_guard(db, true, err);
    code = code ? code : kv_file_check(db, err);
    if (code || !adds_blocks)
        return code;
    code = sq_integer(db, "PRAGMA page_count", &pages, err);
    code = code ? code : sq_integer(db, "PRAGMA freelist_count", &free_pages, err);
    return code || pages - free_pages > tuning_default.converted_pages
               ? code
               : kv_rows_convert(db, true, err);
}

int kv_damaged(sqlite3 *db, const char *table, const char *what, struct err *err)
{
    return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: table %s is damaged: %s",
                      sqlite3_db_filename(db, "main"), table, what);
}

int kv_value_missing(sqlite3 *db, uint64_t id, struct err *err)
{
    struct err what;
    err_caused(&what, ERR_CORRUPT, CAUSE_DAMAGED, "value %" PRIu64 " is missing", id);
    return kv_damaged(db, "large", what.text, err);
}

int kv_block_next(sqlite3 *db, struct kv_unpacker *u, struct kv_event *e, struct err *err)
{
    int code = kv_unpacker_next(u, e);
    return code == ERR_CORRUPT ? kv_damaged(db, "history", "a block cannot be decoded", err) : code;
}
