/* Joined reads and writes under the real SQLite: their number, their failures, and what other connections see. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/prng.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/sqlite/joined_io.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

/* Each row fills a page. */
enum { ROWS = 300, PAGES_A_CALL = JOINED_BYTES / PAGE_BYTES - 1, OTHER_CALLS = 4 };

static sqlite3 *writer, *reader;

static int64_t total(sqlite3 *db)
{
    int64_t sum = -1;
    sq_integer(db, "SELECT sum(number) FROM t", &sum, nullptr);
    return sum;
}

static int checkpoint(void)
{
    int frames, moved;
    struct err err;
    return sq_checkpoint(writer, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved, &err);
}

static void begin(void)
{
    char sql[200];
    const char *path = store_fresh_path("kv.joined");
    must(sq_open(path, SQ_CREATE | SQ_SHARED | SQ_SUMS, &writer, nullptr) == 0);
    must(sq_use_wal(writer, nullptr) == 0);
    snprintf(sql, sizeof(sql),
             "WITH n(i) AS (VALUES(1) UNION ALL SELECT i+1 FROM n WHERE i<%d) "
             "INSERT INTO t SELECT i, 0, zeroblob(3000) FROM n",
             ROWS);
    must(sq_exec(writer,
                 "PRAGMA synchronous=NORMAL; PRAGMA wal_autocheckpoint=0; "
                 "CREATE TABLE t(id INTEGER PRIMARY KEY, number, padding)",
                 nullptr) == 0);
    must(sq_exec(writer, sql, nullptr) == 0);
    page_sum_sole_writer(writer);
    must(checkpoint() == 0);
    must(sq_open(path, SQ_WRITE | SQ_SHARED | SQ_SUMS, &reader, nullptr) == 0);
}

static void end(void)
{
    sq_close(reader);
    sq_close(writer);
}

static void add_one(void)
{
    must(sq_exec(writer, "UPDATE t SET number=number+1", nullptr) == 0);
}

static void test_calls_are_few(void)
{
    const uint64_t most = ROWS / PAGES_A_CALL + OTHER_CALLS;
    begin();
    uint64_t writes = test_vfs_calls("write");
    add_one();
    ok(test_vfs_calls("write") - writes <= most, "a commit writes many frames with each call");
    const uint64_t reads = test_vfs_calls("read");
    writes = test_vfs_calls("write");
    must(checkpoint() == 0);
    ok(test_vfs_calls("write") - writes <= most, "a checkpoint writes many pages with each call");
    ok(test_vfs_calls("read") - reads <= most + PAGES_A_CALL,
       "it reads ahead, except at the end of the WAL");
    is_i64(total(reader), ROWS, "the rows have arrived");
    end();
}

static bool pages_are_right(void)
{
    uint64_t wrong;
    return page_sum_first_wrong(writer, &wrong, nullptr) == 0 && wrong == 0;
}

/* After a checkpoint that a reader limits, SQLite makes no call that could report a failure. */
static void test_each_write_of_a_checkpoint_fails(bool is_limited)
{
    bool good = true, hit = true;
    uint64_t after = 0;
    for (; good && hit; after += after < ROWS / PAGES_A_CALL + OTHER_CALLS ? 1 : PAGES_A_CALL) {
        char rule[64];
        begin();
        add_one();
        if (is_limited) {
            must(sq_exec(reader, "BEGIN", nullptr) == 0 && total(reader) == ROWS);
            must(sq_exec(writer, "INSERT INTO t VALUES(0, 0, '')", nullptr) == 0);
        }
        snprintf(rule, sizeof(rule), "kv write full count=1 after=%" PRIu64, after);
        const uint64_t writes = test_vfs_calls("write");
        must(test_vfs_rules(rule, nullptr) == 0);
        const int code = checkpoint();
        hit = test_vfs_calls("write") - writes > after;
        must(test_vfs_rules("", nullptr) == 0);
        if (is_limited && !hit)
            good = test_vfs_calls("write") - writes >= ROWS - OTHER_CALLS; /* none has waited */
        must(!is_limited || sq_exec(reader, "COMMIT", nullptr) == 0);
        good = good && code == (hit ? ERR_DISK_FULL : 0) && pages_are_right() &&
               checkpoint() == 0 && total(reader) == ROWS && pages_are_right();
        end();
    }
    ok(good && after > ROWS / PAGES_A_CALL, "a %s checkpoint reports a full disk at any write",
       is_limited ? "limited" : "whole");
}

/* Returns by how much the transaction has raised the total. */
static int64_t random_transaction(struct prng *p)
{
    char sql[100];
    int64_t added = 0;
    snprintf(sql, sizeof(sql), "kv write full count=1 after=%" PRIu64, prng_below(p, 60));
    must(test_vfs_rules(prng_chance(p, 1, 3) ? sql : "", nullptr) == 0);
    int code = sq_exec(writer, "BEGIN", nullptr);
    for (uint64_t left = 1 + prng_below(p, 4); code == 0 && left > 0; left--) {
        const uint64_t first = prng_below(p, ROWS);
        snprintf(sql, sizeof(sql),
                 "UPDATE t SET number=number+1 WHERE id>%" PRIu64 " AND id<=%" PRIu64, first,
                 first + prng_below(p, 100));
        code = sq_exec(writer, sql, nullptr);
        added += sqlite3_changes(writer);
    }
    const bool commits =
        code == 0 && prng_chance(p, 3, 4) && sq_exec(writer, "COMMIT", nullptr) == 0;
    if (!commits)
        sq_rollback(writer);
    must(test_vfs_rules("", nullptr) == 0);
    return commits ? added : 0;
}

/* With a small cache, a transaction writes frames early, reads and changes them, and rewrites their headers. */
static void test_transactions_that_spill(void)
{
    struct prng p;
    int64_t expected = 0;
    bool good = true;
    prng_seed(&p, test_seed());
    begin();
    must(sq_exec(writer, "PRAGMA cache_size=10", nullptr) == 0);
    for (int round = 0; good && round < 200; round++) {
        expected += random_transaction(&p);
        good = total(reader) == expected && total(writer) == expected &&
               (prng_chance(&p, 3, 4) || checkpoint() == 0);
    }
    ok(good && expected > 0,
       "another connection sees exactly the transactions that have committed");
    end();
}

int main(void)
{
    test_calls_are_few();
    test_each_write_of_a_checkpoint_fails(false);
    test_each_write_of_a_checkpoint_fails(true);
    test_transactions_that_spill();
    return done();
}
