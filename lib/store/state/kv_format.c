/* The formats in which a state file is served, and the reports of its damage. */
#include <inttypes.h>

#include "lib/base/cause.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_schema_internal.h"

static const char blocks_schema[] = KV_BLOCKS_SCHEMA("");
static const char guarded_schema[] = KV_BLOCKS_SCHEMA(GUARD);

static const struct sq_format kv_format_7 = {
    .application_id = KV_APPLICATION_ID,
    .version = STATE_FORMAT_7,
    .schema = guarded_schema,
    .other_schema = blocks_schema, /* that of a backup for SQL queries */
};

const struct sq_format kv_format_6 = {
    .application_id = KV_APPLICATION_ID,
    .version = STATE_FORMAT_6,
    .schema = guarded_schema,
    .other_schema = blocks_schema,
    .newer = &kv_format_7,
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
