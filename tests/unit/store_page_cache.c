/* The admission rule of SQLite's page cache, on a file that is five times as large as the cache. */
#include <stdio.h>

#include "lib/base/prng.h"
#include "lib/store/sqlite/page_cache.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

/* A page holds five rows, so there are about 800 leaves and 160 interior pages. */
enum { ROWS = 4800, CACHE_PAGES = 220, READS = 6000, HOT_ROWS = 20 };

static sqlite3 *open_sized(const char *path, bool selective)
{
    sqlite3 *db;
    char sql[40];
    must(sq_open(path, SQ_CREATE, &db, nullptr) == 0);
    snprintf(sql, sizeof(sql), "PRAGMA cache_size=%d", CACHE_PAGES);
    page_cache_selective(selective);
    must(sq_exec(db, sql, nullptr) == 0);
    page_cache_selective(false);
    return db;
}

/* Reads random rows among every `stride`th, checks them, and returns the pages that were not cached. */
static int misses_of(sqlite3 *db, unsigned stride)
{
    sqlite3_stmt *st;
    struct prng p;
    int misses, ignored;
    prng_seed(&p, 1);
    must(sq_prepare(db, "SELECT twice FROM t WHERE k=?1", &st, nullptr) == 0);
    for (int i = 0; i < READS; i++) {
        uint64_t key = 1 + prng_below(&p, ROWS / stride) * stride;
        sq_bind_u64(st, 1, key);
        must(sq_row(st, nullptr) == 0 && sq_column_u64(st, 0) == 2 * key);
        sqlite3_reset(st);
    }
    sqlite3_finalize(st);
    must(sqlite3_db_status(db, SQLITE_DBSTATUS_CACHE_MISS, &misses, &ignored, 1) == SQLITE_OK);
    return misses;
}

int main(void)
{
    const char *path = store_fresh_path("cached.db");
    char sql[320];
    sqlite3 *plain = open_sized(path, false), *selective = open_sized(path, true);
    snprintf(sql, sizeof(sql),
             "CREATE TABLE t(k PRIMARY KEY, twice, filler) WITHOUT ROWID;"
             "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<%d) "
             "INSERT INTO t SELECT i, 2*i, zeroblob(700) FROM n",
             ROWS);
    must(sq_exec(plain, sql, nullptr) == 0);
    must(sq_exec(plain, "BEGIN", nullptr) == 0 && sq_exec(selective, "BEGIN", nullptr) == 0);
    int without = misses_of(plain, 1), with = misses_of(selective, 1);
    ok(with < without * 4 / 5, "random reads miss fewer pages: %d against %d", with, without);
    misses_of(selective, ROWS / HOT_ROWS);
    is_i64(misses_of(selective, ROWS / HOT_ROWS), 0, "leaves that are read often get in");
    sq_close(plain);
    sq_close(selective);
    return done();
}
