/*
 * kv-sql [OPTION] FILE SQL: runs SQL on a file of the state that no node uses. The pages get the checksums
 * that they need, so only what the SQL did is wrong afterwards; sqlite3 would leave wrong ones.
 *
 * Rows that lie in blocks are moved to the SQL tables for the time of the statements, unless the
 * option is --blocks. With --tables they stay there, so that sqlite3 can read them.
 */
#include <stdio.h>
#include <string.h>

#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/state/kv_rows.h"

static int run(sqlite3 *db, const char *option, const char *sql, struct err *err)
{
    int64_t blocks = 0;
    if (strcmp(option, "--blocks") == 0 ||
        sq_integer(db, "SELECT count(*) FROM blocks", &blocks, nullptr) != 0 || blocks == 0)
        return sq_exec(db, sql, err);
    int code = sq_exec(db, "BEGIN", err);
    code = code ? code : kv_rows_convert(db, false, err);
    code = code ? code : sq_exec(db, sql, err);
    if (code == 0 && strcmp(option, "--tables") != 0)
        code = kv_rows_convert(db, true, err);
    return code ? code : sq_exec(db, "COMMIT", err);
}

int main(int argc, char **argv)
{
    sqlite3 *db = nullptr;
    struct err err = {};
    int frames, moved;
    if (argc != 3 && argc != 4) {
        fputs("usage: kv-sql [--blocks | --tables] FILE SQL\n", stderr);
        return 2;
    }
    int code = sq_open(argv[argc - 2], SQ_WRITE | SQ_SUMS, &db, &err);
    if (code == 0)
        code = sq_exec(db, "PRAGMA locking_mode=EXCLUSIVE", &err);
    if (code == 0)
        code = run(db, argc == 4 ? argv[1] : "", argv[argc - 1], &err);
    if (code == 0)
        code = argc == 4 && strcmp(argv[1], "--tables") == 0 ? kv_file_guard(db, false, &err) : 0;
    if (code == 0)
        code = sq_checkpoint(db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, &err);
    sq_close(db);
    if (code == 0)
        return 0;
    fprintf(stderr, "kv-sql: %s\n", err.text);
    return 1;
}
