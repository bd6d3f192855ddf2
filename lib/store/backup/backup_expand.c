/* Gives a backup of format 5 or later the layout of the earlier formats, which SQL can query; see backup_expand. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/store/backup/backup.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_large.h"
#include "lib/store/state/kv_rows.h"

/* The SQL function plain_value(id, value, frame). */
static void plain_value(sqlite3_context *call, int, sqlite3_value **columns)
{
    struct kv_large stored;
    struct slice value;
    uint8_t *memory = nullptr;
    if (kv_large_of_columns(columns, &stored) && kv_large_expand(stored, &value, &memory))
        sqlite3_result_blob64(call, value.data, value.len, SQLITE_TRANSIENT);
    else
        sqlite3_result_error_code(call, SQLITE_CORRUPT);
    mem_free(memory);
}

/* The vacuum needs its own transaction, because it reads pages that the first one has appended.
 * Without secure_delete, a freed page might get no checksum.
 * The sync also saves the sum list, if the file has one. */
static int convert(sqlite3 *db, struct err *err)
{
    const int rc = sqlite3_create_function(db, "plain_value", 3, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                           nullptr, plain_value, nullptr, nullptr);
    int code = rc == SQLITE_OK ? 0 : sq_fail(db, rc, err);
    code =
        code ? code : sq_exec(db, "PRAGMA secure_delete=ON; PRAGMA synchronous=FULL; BEGIN", err);
    if (code == 0 && !kv_rows_want_blocks(db))
        code = kv_rows_convert(db, false, err);
    code = code ? code : kv_file_guard(db, false, err);
    return code ? code
                : sq_exec(db,
                          "UPDATE large SET value=plain_value(id, value, frame), frame=NULL WHERE "
                          "frame IS NOT NULL; "
                          "COMMIT; PRAGMA incremental_vacuum",
                          err);
}

static int sync_file(const char *path, struct err *err)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    const int code = fd >= 0 && durable_sync_file(fd)
                         ? 0
                         : err_errno(err, ERR_IO, errno, "%s: cannot sync", path);
    if (fd >= 0)
        close(fd);
    return code;
}

int backup_expand(const char *path, struct backup_facts *facts, struct err *err)
{
    const struct digest digest = facts->digest;
    sqlite3 *db = nullptr;
    if (!format_has(facts->header.format, FEATURE_ROW_BLOCKS))
        return 0;
    int code = sq_open_disposable(path, &db, err);
    code = code ? code : convert(db, err);
    sq_close(db);
    code = code ? code : sync_file(path, err);
    code = code ? code : backup_prove(path, facts, err);
    if (code == 0 && (facts->sqlite_copy || !digest_equal(facts->digest, digest)))
        code = err_set(err, ERR_IO, "%s: it was not written correctly", path);
    return code ? err_prefix(
                      err, "cannot convert the backup for SQL queries (--compact skips that step)")
                : 0;
}
