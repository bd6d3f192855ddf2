/* A copy of table meta in memory, from which a roll fills the next file. Damage to raft.db thus cannot prevent the roll
 * that leaves it behind. The rows keep their CRCs. */
#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/log/log_store_internal.h"

void log_meta_release(struct log_store *s)
{
    for (size_t i = 0; i < s->meta_count; i++)
        for (int k = 0; k < LOG_META_COLUMNS; k++)
            sqlite3_value_free(s->meta_rows[i].values[k]);
    mem_free(s->meta_rows);
    s->meta_rows = nullptr;
    s->meta_count = 0;
}

/* Only damage yields a row that the table's constraints forbid. A roll would take their violation for a failed write. */
static int row_add(struct log_store *s, sqlite3_stmt *from, struct err *err)
{
    if (sqlite3_column_type(from, 0) != SQLITE_TEXT ||
        sqlite3_column_type(from, 2) != SQLITE_INTEGER)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: a row of table meta is malformed",
                          sqlite3_db_filename(s->db, "main"));
    s->meta_rows = mem_realloc(s->meta_rows, (s->meta_count + 1) * sizeof(s->meta_rows[0]));
    struct log_meta_row *row = &s->meta_rows[s->meta_count++];
    for (int k = 0; k < LOG_META_COLUMNS; k++) {
        row->values[k] = sqlite3_value_dup(sqlite3_column_value(from, k));
        ASSERT(row->values[k]);
    }
    return 0;
}

int log_meta_refresh(struct log_store *s, struct err *err)
{
    /* Every change of the table runs this statement. */
    const bool changed = sqlite3_stmt_status(s->meta.set, SQLITE_STMTSTATUS_RUN, true) != 0;
    if (s->meta_count > 0 && !changed)
        return 0;
    sqlite3_stmt *rows = nullptr;
    log_meta_release(s);
    int code = sq_prepare(s->db, "SELECT name, value, crc FROM meta", &rows, err);
    while (code == 0 && (code = sq_row(rows, err)) == 0)
        code = row_add(s, rows, err);
    sqlite3_finalize(rows);
    if (code == ERR_NOT_FOUND)
        return 0;
    log_meta_release(s);
    return code;
}

int log_meta_store(struct log_store *s, struct sq_meta *to, struct err *err)
{
    int code = log_meta_refresh(s, err);
    for (size_t i = 0; code == 0 && i < s->meta_count; i++) {
        for (int k = 0; k < LOG_META_COLUMNS; k++) {
            int rc = sqlite3_bind_value(to->set, k + 1, s->meta_rows[i].values[k]);
            ASSERT(rc == SQLITE_OK);
        }
        code = sq_done(to->set, err);
    }
    return code;
}
