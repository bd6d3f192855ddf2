/* Formats 3 and 5 of kv.db, case by case: the switch, large values, trimming, damage and restoring. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/txn/txn.h"
#include "lib/store/backup/backup.h"
#include "lib/store/backup/restore.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/inspect.h"
#include "lib/store/state/kv_file_internal.h"
#include "tests/unit/store_proof.h"
#include "tests/unit/tap.h"

enum { LARGE = 100000, KEYS = 60, WAL_SCARCE = 2 << 20 };

#define INLINE_LARGE "SELECT count(*) FROM kv WHERE length(value)>400"
#define LARGE_VALUES "SELECT count(*) FROM large"

static struct kv_rig rig;
static struct store_file file;
static uint64_t now_ms;

static void begin(void)
{
    struct state_options options = store_options();
    options.memtable_bytes_max = 1 << 30;
    kv_rig_init(&rig, &options);
    store_file_open(&file);
}

static void end(void)
{
    store_file_close(&file);
    kv_rig_release(&rig);
}

static void flush(void)
{
    for (const struct memtable *m; (m = state_freeze(rig.state)); kv_rig_flush_oldest(&rig))
        store_file_flush(&file, m);
}

static void apply(struct command c)
{
    must(kv_rig_apply(&rig, with_time(c, now_ms, now_ms)).status == 0);
}

/* A length of 0 deletes the keys. */
static void write_keys(unsigned count, size_t len)
{
    static uint8_t value[LARGE];
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof(key), "key%05u", i);
        struct command c = len ? make_put(key, "") : make_delete(key);
        value[0]++;
        c.value.data = value;
        c.value.len = len;
        apply(c);
    }
}

static void upgrade(void)
{
    apply((struct command){.op = COMMAND_UPGRADE});
    flush();
}

static void upgrade_to_5(void)
{
    apply((struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    flush();
}

static void forget_history(void)
{
    kv_version newest = state_version(rig.state);
    for (int i = 0;
         i < 1000 && state_header(rig.state)->history_bytes > state_header(rig.state)->floor_bytes;
         i++) {
        now_ms += 1000;
        apply((struct command){.op = COMMAND_TICK, .keep_ms = 1, .keep_bytes = 1});
    }
    must(state_header(rig.state)->floor == newest);
    flush();
}

static unsigned tidy_up(void)
{
    unsigned steps = 0;
    while (store_file_tidy(&file))
        must(++steps < 1000);
    return steps;
}

static void is_whole(const char *name)
{
    const char *what = store_kv_differs_open(file.writer, file.reader, rig.map);
    what = what ? what : store_file_unproved(&file);
    is_str(what ? what : "", "", "%s", name);
}

static void test_switch(void)
{
    const struct state_base *b = &file.base;
    struct sq_format former_release = kv_format;
    struct err err = {};
    struct event event;
    struct row row;
    raft_index before, after;
    bool empty;
    begin();
    write_keys(3000, 100);
    flush();
    is_i64(store_file_number(&file, "PRAGMA user_version"), 2, "a new file has format 2");
    store_file_checkpoint(&file);
    must(b->view(b->self, &before, nullptr) == 0 &&
         b->seek(b->self, slice_str("key"), false, true, nullptr) == 0);
    upgrade();
    ok(kv_writer_wal_bytes(file.writer) < 20 * PAGE_BYTES, "the switch rewrites no rows");
    write_keys(1, 1000);
    flush();
    ok(b->get(b->self, slice_str("key00000"), true, &row, nullptr) == 0 && row.version == 1 &&
           b->next(b->self, &row, nullptr) == 0 && row.version == 1 &&
           b->system->get(b->system->self, row.key, true, &row, nullptr) == ERR_NOT_FOUND &&
           b->history->seek(b->history->self, 1, slice_str(""), nullptr) == 0 &&
           b->history->next(b->history->self, &event, nullptr) == ERR_NOT_FOUND,
       "a view from before the switch does not change");
    ok(b->view(b->self, &after, nullptr) == 0 && before == 3000 && after == 3002 &&
           b->get(b->self, slice_str("key00000"), true, &row, nullptr) == 0 && row.created == 1 &&
           row.writes == 2 && row.value.len == 1000,
       "the next view shows format 3, and an old row counts as its key's first write");
    is_whole("the switched file is whole");
    store_file_stop(&file);
    former_release.newer = nullptr;
    char *path = data_dir_join(file.dir, "kv.1.db");
    sq_format_check_header(path, &former_release, &empty, &err);
    has_str(err.text, "format 3 is newer", "a program of format 2 refuses it");
    mem_free(path);
    end();
}

/* The roots of the new tables displace other pages to the end of the file, and in a small file displace those again. */
static void test_switch_of_small_files(void)
{
    for (unsigned keys = 0; keys <= 300; keys += 30) {
        begin();
        write_keys(keys, 100);
        flush();
        store_file_checkpoint(&file);
        upgrade();
        is_whole("a small file is whole after the switch");
        end();
    }
}

static void test_switch_to_blocks(void)
{
    for (unsigned keys = 0; keys <= 300; keys += 75) {
        begin();
        write_keys(keys, 100);
        write_keys(keys / 15, 5000);
        flush();
        upgrade();
        is_whole("the reader has seen the SQL tables");
        upgrade_to_5();
        is_i64(store_file_number(&file, "SELECT count(*) FROM kv"), 0, "a small file gets blocks");
        is_whole("the reader follows the switch");
        write_keys(keys / 30, 0);
        flush();
        tidy_up();
        is_i64(store_file_number(&file, LARGE_VALUES), keys / 15,
               "old large values leave the blocks");
        is_whole("the file is whole after they have moved");
        end();
    }
    begin();
    upgrade();
    write_keys(3000, 300);
    flush();
    upgrade_to_5();
    write_keys(10, 0);
    flush();
    is_i64(store_file_number(&file, "SELECT count(*) FROM kv"), 2990,
           "a larger file keeps its tables");
    is_whole("it is whole in format 5");
    end();
}

static void test_moving(void)
{
    begin();
    write_keys(KEYS, LARGE);
    flush();
    upgrade();
    kv_writer_scarce(file.writer, true);
    is_u64(tidy_up(), 0, "old values do not move while space is scarce");
    file.wal_most = 0;
    write_keys(KEYS / 2, 0);
    flush();
    ok(file.wal_most < WAL_SCARCE, "deleting 3 MB of them needs a WAL of %" PRIu64, file.wal_most);
    is_i64(store_file_number(&file, INLINE_LARGE), KEYS / 2, "the others stay where they are");
    struct digest digest = file.digest;
    store_file_reopen(&file);
    is_u64(tidy_up(), 1, "they move when there is space, also after a restart");
    is_i64(store_file_number(&file, INLINE_LARGE), 0, "no row holds a large value then");
    is_i64(store_file_number(&file, LARGE_VALUES), KEYS, "rows and events keep each value once");
    apply(make_delete("missing"));
    flush();
    ok(digest_equal(file.digest, digest), "moving does not change the digest");
    is_whole("the file is whole after moving");
    store_file_reopen(&file);
    ok(!kv_writer_needs_cleanup(file.writer), "a restart does not look for old values again");
    end();
}

static void test_trimming(void)
{
    begin();
    upgrade();
    write_keys(KEYS, LARGE);
    write_keys(KEYS, 500);
    write_keys(4000, 100);
    write_keys(4000, 0);
    write_keys(2, LARGE);
    flush();
    is_i64(store_file_number(&file, LARGE_VALUES), 2 * KEYS + 2, "events keep former values");
    ok(store_file_number(&file, "SELECT sum(length(events)) FROM history") < 8200 * 125,
       "an event takes few bytes besides its values");
    store_file_checkpoint(&file);
    kv_writer_scarce(file.writer, true);
    file.wal_most = 0;
    forget_history();
    is_whole("a file that is partly trimmed is whole");
    apply(make_delete("missing"));
    flush();
    uint64_t wal_bytes = kv_writer_wal_bytes(file.writer);
    ok(kv_writer_cleanup(file.writer, nullptr) == 0 &&
           kv_writer_wal_bytes(file.writer) == wal_bytes,
       "tidying waits for a checkpoint");
    unsigned steps = tidy_up();
    ok(steps > 4 && file.wal_most < WAL_SCARCE, "trimming takes %u steps and a WAL of %" PRIu64,
       steps, file.wal_most);
    is_i64(store_file_number(&file, "SELECT (SELECT count(*) FROM history) + (SELECT count(*) FROM "
                                    "history_starts) + (SELECT count(*) FROM landmarks)"),
           0, "nothing is left of the events");
    is_i64(store_file_number(&file, LARGE_VALUES), 2, "only the values of rows are left");
    is_whole("the trimmed file is whole");
    write_keys(1, LARGE);
    flush();
    struct snapshot_info info;
    struct backup_facts facts;
    char path[4096];
    must(snapshot_take(file.dir, 1, nullptr, nullptr, &info, nullptr) == 0);
    snprintf(path, sizeof(path), "%s/snapshot.%" PRIu64 ".db", file.path, info.index);
    ok(info.bytes < 5 * LARGE && backup_prove(path, &facts, nullptr) == 0 &&
           digest_equal(facts.digest, file.digest),
       "a snapshot omits its free pages, and is whole");
    end();
}

static bool hide_all(const void *, struct slice, kv_version)
{
    return true;
}

/* Returns the number of pages that are read for all rows and events. */
static uint64_t pages_read(bool with_value, bool hidden)
{
    const struct state_base *b = &file.base;
    struct event event;
    struct row row;
    store_file_reopen(&file);
    uint64_t before = test_vfs_calls("read");
    if (hidden)
        b->hide(b->self, hide_all, nullptr);
    must(b->seek(b->self, slice_str(""), false, with_value, nullptr) == 0);
    while (b->next(b->self, &row, nullptr) == 0)
        must(b->get(b->self, row.key, false, &event.row, nullptr) == 0);
    must(b->history->seek(b->history->self, 1, slice_str(""), nullptr) == 0);
    while (b->history->next(b->history->self, &event, nullptr) == 0)
        continue;
    return test_vfs_calls("read") - before;
}

static void test_unread_values(void)
{
    begin();
    upgrade();
    write_keys(20, LARGE);
    flush();
    ok(pages_read(true, false) > 20 * LARGE / PAGE_BYTES, "a scan reads large values");
    ok(pages_read(false, false) < 10, "reading keys and events does not");
    ok(pages_read(true, true) < 10, "nor does a scan that hides them");
    end();
}

/* ---- damage that has correct page checksums ---- */

struct damage {
    const char *sql, *proof, *finding; /* NULL: the finding has the text of the proof */
};

/* The keys lie in the blocks 1 to 3. */
static const struct damage block_damages[] = {
    {"UPDATE blocks SET rows=substr(rows, 2) WHERE id=2", "block 2 cannot be decoded", nullptr},
    {"UPDATE blocks SET rows=7 WHERE id=2", "block 2 is missing or has the wrong type", nullptr},
    {"DELETE FROM blocks WHERE id=2", "block 2 is missing", nullptr},
    {"UPDATE block_starts SET block=5-block WHERE block IN (2, 3)", "is misplaced", nullptr},
    {"UPDATE block_starts SET key=x'00' WHERE block=2", "block 2 overlaps", nullptr},
    {"UPDATE block_starts SET key=x'ff' WHERE block=3", "block 3 is misplaced", nullptr},
    {"UPDATE block_starts SET block=1 WHERE tab=1", "block 1 is misplaced", nullptr},
    {"UPDATE block_starts SET key=x'00' WHERE block=1", "table block_starts", nullptr},
    {"DELETE FROM block_starts WHERE block=2", "table block_starts", nullptr},
    {"INSERT INTO blocks(rows) SELECT rows FROM blocks WHERE id=1", "table block_starts", nullptr},
    {"DELETE FROM blocks WHERE id=2; DELETE FROM block_starts WHERE block=2", "stored digest",
     "row 'keys'"},
    {"INSERT INTO system VALUES(x'6b', 1, x'')", "outside of its blocks", nullptr},
    {"UPDATE history_starts SET key=x'ff'", "table history_starts", nullptr},
    {"UPDATE history_starts SET version=version-1", "table history_starts", nullptr},
    {"PRAGMA user_version=4", "does not match format 4", nullptr},
};

static const struct damage damages[] = {
    {"UPDATE kv SET created=created-1 WHERE writes>1", "stored digest", "the digest of the rows"},
    {"UPDATE kv SET lease=0", "stored digest", "the digest of the rows"},
    {"UPDATE kv SET value_hash=x'00' WHERE value_id", "reference to a large value", nullptr},
    {"UPDATE kv SET value_id=value_id+1000 WHERE value_id", "table large", "missing or damaged"},
    {"UPDATE large SET value=zeroblob(500) WHERE id=1", "table large", nullptr},
    {"UPDATE large SET value=zeroblob(500) WHERE id=4", "does not match its hash", nullptr},
    {"DELETE FROM large WHERE id=4", "value 4 is missing", nullptr},
    {"INSERT INTO large(value) VALUES(zeroblob(500))", "table large", nullptr},
    {"UPDATE system SET version=1", "stored digest", "the digest of the rows"},
    {"DELETE FROM system", "stored digest", "the digest of the rows"},
    {"UPDATE system SET value=1", "table system", nullptr},
    {"DELETE FROM history WHERE id=2", "do not match the sums", nullptr},
    {"UPDATE history SET events=substr(events, 1, 3)", "cannot be decoded", nullptr},
    {"UPDATE history SET id=100 WHERE id=1", "events are not in order", nullptr},
    {"UPDATE history_starts SET block=1", "table history_starts", nullptr},
    {"DELETE FROM history_starts WHERE block=2", "table history_starts", nullptr},
    {"DELETE FROM landmarks", "table landmarks", nullptr},
    {"INSERT INTO landmarks VALUES(x'6b', 9)", "table landmarks", nullptr},
    {"UPDATE meta SET value=zeroblob(120) WHERE name='header'", "row 'header'", nullptr},
    {"DELETE FROM meta WHERE name='events_trimmed'", "row 'events_trimmed'", nullptr},
    {"PRAGMA user_version=2", "does not match format 2", nullptr},
    {"PRAGMA user_version=8", "format 8 is newer", nullptr},
};

static void note_wrong(void *findings, enum finding kind, const char *text)
{
    if (kind != FINDING_FACT)
        buf_printf(findings, "%s\n", text);
}

static void skip_row(void *, const struct row *)
{
}

static void skip_event(void *, const struct event *)
{
}

/* Runs `sql` on a copy of the file, and then proves and inspects the copy. */
static int judge(const char *sql, struct err *err, struct buf *findings, struct kv_facts *facts)
{
    const struct kv_eyes eyes = {.row = skip_row, .system = skip_row, .event = skip_event};
    struct inspection in = {.shown = "copy", .sink = {note_wrong, findings}};
    struct backup_facts backup;
    const char *copy = store_fresh_path("damaged");
    sqlite3 *db;
    store_copy_dir(file.path, copy);
    must(data_dir_open(copy, &in.copy, nullptr) == 0);
    char *path = data_dir_join(in.copy, "kv.1.db");
    must(sq_open(path, SQ_WRITE | SQ_SUMS, &db, nullptr) == 0 && sq_exec(db, sql, nullptr) == 0);
    sq_close(db);
    int code = backup_prove(path, &backup, err);
    buf_clear(findings);
    kv_inspect(&in, "kv.1.db", &eyes, facts);
    mem_free(path);
    data_dir_close(in.copy);
    store_remove_dir(copy);
    return code;
}

static void test_damage(uint64_t format, const struct damage *cases, size_t count)
{
    struct kv_facts facts;
    struct err err = {};
    struct buf findings;
    buf_init(&findings, 1 << 20);
    must(buf_reserve(&findings, 1) == 0);
    ok(judge("", &err, &findings, &facts) == 0 && findings.len == 0 && facts.whole &&
           facts.format == format && facts.header.leases == 1 && facts.system_rows > 0 &&
           facts.events == 104 && facts.rows == 100,
       "an intact file is proved, and its inspection finds nothing wrong");
    for (size_t i = 0; i < count; i++) {
        const char *finding = cases[i].finding ? cases[i].finding : cases[i].proof;
        int code = judge(cases[i].sql, &err, &findings, &facts);
        if (!ok(code == ERR_CORRUPT && strstr(err.text, cases[i].proof) &&
                    strstr((const char *)findings.data, finding),
                "%s", cases[i].sql))
            diag("%s\n%s", err.text, (const char *)findings.data);
    }
    buf_release(&findings);
}

static void test_restore(uint64_t format)
{
    struct store_file restored = {.path = store_fresh_path("restored")};
    struct restored r;
    struct backup_facts facts;
    char *path = data_dir_join(file.dir, "kv.1.db");
    must(restore_state(path, restored.path, &r, nullptr) == 0);
    mem_free(path);
    must(data_dir_open(restored.path, &restored.dir, nullptr) == 0);
    path = data_dir_join(restored.dir, "kv.2.db");
    ok(backup_prove(path, &facts, nullptr) == 0 && facts.header.format == format &&
           facts.header.leases == 1 && facts.header.floor == r.begins && facts.keys == 100,
       "a restored file keeps its format and leases, and its history begins anew");
    mem_free(path);
    must(data_dir_rename(restored.dir, "kv.2.db", "kv.1.db", nullptr) == 0);
    must(kv_writer_open(restored.dir, 1, nullptr, &restored.writer, nullptr) == 0);
    must(kv_reader_open(restored.dir, 1, &restored.reader, nullptr) == 0);
    while (store_file_tidy(&restored))
        continue;
    ok(store_file_number(&restored, "SELECT count(*) FROM history") == 0 &&
           !store_file_unproved(&restored),
       "tidying removes the events of the former cluster");
    store_file_close(&restored);
}

/* A stopped file in which each table has rows. Values 1 and 2 are from before the switch. */
static void fill_all_tables(uint64_t format)
{
    const struct txn_step step = {
        .part = TXN_THEN, .kind = TXN_PUT, .key = slice_str("leased"), .ttl_ms = 100000};
    struct buf steps;
    buf_init(&steps, 100);
    must(txn_step_append(&steps, &step) == 0);
    write_keys(2, 500);
    upgrade();
    if (format == STATE_FORMAT_5)
        upgrade_to_5();
    write_keys(100, 100);
    write_keys(2, 600);
    write_keys(1, 0);
    apply((struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)});
    flush();
    store_file_stop(&file);
    buf_release(&steps);
}

/* An orderly stop interrupts the writer's connection, which may be in the middle of a query. */
static void test_rollback_after_interrupt(void)
{
    sqlite3 *db = nullptr;
    sqlite3_stmt *st = nullptr;
    bool begun =
        sqlite3_open(":memory:", &db) == SQLITE_OK &&
        sq_exec(db, "BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES(1), (2)", nullptr) == 0 &&
        sq_prepare(db, "SELECT a FROM t", &st, nullptr) == 0 && sq_row(st, nullptr) == 0;
    sqlite3_interrupt(db);
    sq_rollback(db);
    ok(begun && sqlite3_get_autocommit(db), "a transaction is rolled back despite an interrupt");
    sqlite3_finalize(st);
    sqlite3_close(db);
}

int main(void)
{
    test_switch();
    test_switch_of_small_files();
    test_switch_to_blocks();
    test_moving();
    test_trimming();
    test_unread_values();
    begin();
    fill_all_tables(STATE_FORMAT_3);
    test_damage(STATE_FORMAT_3, damages, sizeof(damages) / sizeof(damages[0]));
    test_restore(STATE_FORMAT_3);
    end();
    begin();
    fill_all_tables(STATE_FORMAT_5);
    test_damage(STATE_FORMAT_5, block_damages, sizeof(block_damages) / sizeof(block_damages[0]));
    test_restore(STATE_FORMAT_5);
    end();
    test_rollback_after_interrupt();
    return done();
}
