/* The parts of a repair that concern files: the record, the folder of damaged files, and the scrubs. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/log/log_end.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/repair/repair_record.h"
#include "lib/store/sqlite/page_sum.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { HOUR_MS = 3600 * 1000, RECORD_BYTES = 4704, ENTRIES = 300, SEGMENT_BYTES = 400 << 10 };

static uint64_t hash_of_file(struct data_dir *dir, const char *name)
{
    uint8_t bytes[2 * RECORD_BYTES];
    size_t len = sizeof(bytes);
    struct plain_file f;
    must(plain_open(&f, dir, name, false, nullptr) == 0 &&
         plain_read(&f, 0, bytes, &len, nullptr) == 0);
    plain_close(&f);
    return hash64(bytes, len, 0);
}

static void test_record(void)
{
    const char *path = store_fresh_path("record");
    const struct repair_record written = {
        REPAIR_DIVERGED,         11,      12, true, {13, 17}, 14, 15, 16, "a cause",
        "http://a:1,http://b:2", {18, 19}};
    struct repair_record read;
    struct data_dir *dir;
    unsigned believed = 0;
    must(data_dir_open(path, &dir, nullptr) == 0);
    ok(repair_record_read(dir, &read, nullptr) == 0 && read.need == REPAIR_NOTHING,
       "there is none");
    must(repair_record_write(dir, &written, nullptr) == 0 &&
         repair_record_read(dir, &read, nullptr) == 0);
    ok(read.need == REPAIR_DIVERGED && read.member_id == 11 && read.generation == 12 && read.due &&
           read.repairs == 14 && read.day_began_ms == 15 && read.day_repairs == 16 &&
           read.differing_members[0] == 18 && read.differing_members[1] == 19,
       "its numbers are read back");
    ok(strcmp(read.cause, written.cause) == 0 && strcmp(read.urls, written.urls) == 0,
       "and so are its texts");
    is_u64(hash_of_file(dir, REPAIR_RECORD_NAME), UINT64_C(6759341563002683807),
           "its bytes are those of 0.4.0");
    for (uint64_t bit = 0; bit < RECORD_BYTES * 8; bit += 101) {
        store_flip_bit(path, REPAIR_RECORD_NAME, bit);
        believed += repair_record_read(dir, &read, nullptr) != 0 || read.member_id != 0;
        store_flip_bit(path, REPAIR_RECORD_NAME, bit);
    }
    is_u64(believed, 0, "a damaged record counts as absent");
    store_cut_file(path, REPAIR_RECORD_NAME, 100);
    ok(repair_record_read(dir, &read, nullptr) == 0 && read.member_id == 0,
       "a short record counts as absent");
    data_dir_close(dir);
}

static void test_day(void)
{
    const uint64_t first_ms = UINT64_C(1000) * HOUR_MS;
    struct repair_record r = {};
    repair_record_count(&r, first_ms);
    repair_record_count(&r, first_ms + 23 * HOUR_MS);
    is_u64(repair_record_today(&r, first_ms + 23 * HOUR_MS), 2, "two repairs within a day");
    is_u64(repair_record_today(&r, first_ms + 24 * HOUR_MS), 0, "the day ends");
    repair_record_count(&r, first_ms + 30 * HOUR_MS);
    ok(r.repairs == 3 && repair_record_today(&r, first_ms + 53 * HOUR_MS) == 1, "the next begins");
}

static void test_folder(void)
{
    static const char *const names[] = {
        "kv.1.db",     "kv.1.db-wal",       "kv.1.db-sums", "kv.2.db",       "raft.db",
        "raft.db-end", "raft.db-segment-3", "raft.notes",   "snapshot.7.db", "snapshot.tmp"};
    const char *path = store_fresh_path("folder");
    struct data_dir *dir;
    must(data_dir_open(path, &dir, nullptr) == 0);
    char *folder = data_dir_join(dir, DAMAGED_FOLDER);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        store_write_file(path, names[i], "x", 1);
    ok(!damaged_state_superseded(dir, 1), "a state that exists is not superseded");
    must(damaged_keep_state(dir, 1, nullptr) == 0 && damaged_keep_state(dir, 1, nullptr) == 0);
    ok(store_count_files(folder, "kv.1.") == 3 && store_count_files(path, "kv.") == 1,
       "one state is moved, with its other files");
    ok(store_count_files(path, "raft.db") == 3, "and without the log");
    ok(damaged_state_superseded(dir, 1) && !damaged_state_superseded(dir, 3),
       "a missing state is superseded only by a later one");
    must(damaged_keep_all(dir, nullptr) == 0);
    ok(store_count_files(folder, "raft.") == 3 && store_count_files(path, "kv.") == 0 &&
           store_count_files(path, "raft.") == 1,
       "all files are moved but the user's");
    ok(store_count_files(folder, "snapshot.") == 2 && store_count_files(path, "snapshot.") == 0,
       "so are snapshots, beside which an empty node would refuse to start");
    store_write_file(folder, "kv.1.db.mine", "x", 1);
    store_write_file(path, "kv.3.db", "x", 1);
    store_write_file(path, "kv.3.db-wal", "x", 1);
    store_write_file(path, "kv.4.db", "x", 1);
    char kept[DIVERGED_NAME_BYTES];
    must(damaged_keep_diverged(dir, 0xa1, 3, kept, nullptr) == 0);
    is_str(kept, "diverged.00000000000000a1.kv.3.db", "a diverged state gets another name");
    is_u64(store_count_files(path, "kv.4.db"), 1, "and its successor keeps its own");
    must(kv_store_clean(dir, 4, nullptr, nullptr) == 0 && damaged_keep_all(dir, nullptr) == 0);
    must(damaged_discard(dir, nullptr, nullptr) == 0);
    is_u64(store_count_files(path, kept), 2, "under which nothing deletes it or its WAL");
    ok(store_count_files(folder, "kv.") == 1 && store_count_files(folder, "raft.") == 0 &&
           store_count_files(folder, "snapshot.") == 0,
       "all are deleted but the user's");
    must(data_dir_unlink(dir, DAMAGED_FOLDER "/" DAMAGED_MARK, nullptr) == 0);
    store_write_file(folder, "kv.1.db", "x", 1);
    ok(damaged_keep_all(dir, nullptr) == ERR_USAGE && damaged_discard(dir, nullptr, nullptr) == 0 &&
           store_count_files(folder, "kv.") == 2 && !damaged_has_files(dir),
       "a user's folder is left alone");
    store_remove_dir(folder);
    is_i64(damaged_discard(dir, nullptr, nullptr), 0, "the folder may be gone");
    mem_free(folder);
    data_dir_close(dir);
}

static struct err log_refusal(struct data_dir *dir, const char *name)
{
    struct log_store_state state;
    struct log_store *s;
    struct err err;
    must(log_store_open(dir, name, &s, &state, &err) == ERR_CORRUPT);
    return err;
}

static void test_misfits(void)
{
    static const struct {
        uint64_t byte; /* of SQLite's header */
        int cause;
        const char *what;
    } cases[] = {{0, CAUSE_DAMAGED, "damage is damage, whatever words the path has"},
                 {62, CAUSE_OTHER_RELEASE, "a newer format is none"},
                 {68, CAUSE_OTHER_PROGRAM, "nor is another program's database"}};
    const char *path = store_fresh_path("unknown format");
    struct log_store_state state;
    struct data_dir *dir;
    struct log_store *s;
    must(data_dir_open(path, &dir, nullptr) == 0);
    store_write_file(path, "snapshot.7.db", "x", 1);
    is_i64(log_refusal(dir, "n").cause, CAUSE_MISPLACED, "a user's file is no damage");
    must(data_dir_unlink(dir, "snapshot.7.db", nullptr) == 0);
    must(log_store_open(dir, "n", &s, &state, nullptr) == 0 && log_store_close(s, nullptr) == 0);
    is_i64(log_refusal(dir, "other").cause, CAUSE_MISPLACED, "nor is another node's directory");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        store_flip_bit(path, "raft.db", cases[i].byte * 8);
        const struct err err = log_refusal(dir, "n");
        ok(err.cause == cases[i].cause && error_is_damage(&err) == (err.cause == CAUSE_DAMAGED),
           "%s", cases[i].what);
        store_flip_bit(path, "raft.db", cases[i].byte * 8);
    }
    data_dir_close(dir);
}

/* A header that names another program or cluster is damage only if something else shows that the file is ours. */
static void test_headers(void)
{
    const struct err other = {.code = ERR_CORRUPT, .cause = CAUSE_OTHER_PROGRAM};
    struct store_file f = {};
    store_file_open(&f);
    store_file_checkpoint(&f);
    ok(!damaged_log_header(f.dir, &other), "another program's database is no damaged log");
    store_write_file(f.path, LOG_END_NAME, "x", 1);
    ok(damaged_log_header(f.dir, &other), "unless it has an end mark");
    ok(!damaged_state_header(f.dir, 1), "a first page with the right checksum is not damaged");
    store_flip_bit(f.path, "kv.1.db", (uint64_t)68 * 8);
    ok(damaged_state_header(f.dir, 1), "one with a flipped bit is");
    store_flip_bit(f.path, "kv.1.db", (uint64_t)68 * 8);
    store_file_close(&f);
}

static int scrub_state(struct kv_writer *w, uint64_t *bytes, struct err *err)
{
    struct scrub_step step = {};
    int code;
    *bytes = 0;
    do {
        code = kv_writer_scrub(w, &step, err);
        *bytes += step.bytes;
    } while (code == 0 && step.next < step.end);
    return code;
}

static void test_state_scrub(void)
{
    struct store_file f = {};
    struct err err = {};
    uint64_t bytes;
    char page[32];
    store_file_open(&f);
    store_file_checkpoint(&f);
    const uint64_t size = store_file_bytes(f.path, "kv.1.db");
    ok(scrub_state(f.writer, &bytes, &err) == 0 && bytes == size, "a pass reads the whole state");
    for (uint64_t at = 0; at < size; at += PAGE_BYTES) {
        store_flip_bit(f.path, "kv.1.db", (at + 2000) * 8);
        snprintf(page, sizeof(page), "page %u is damaged", (unsigned)(at / PAGE_BYTES + 1));
        ok(scrub_state(f.writer, &bytes, &err) == ERR_CORRUPT && strstr(err.text, page), "%s",
           page);
        store_flip_bit(f.path, "kv.1.db", (at + 2000) * 8);
    }
    must(data_dir_rename(f.dir, "kv.1.db", "away", nullptr) == 0);
    is_i64(scrub_state(f.writer, &bytes, &err), ERR_CORRUPT, "a deleted state is noticed");
    must(data_dir_rename(f.dir, "away", "kv.1.db", nullptr) == 0);
    store_file_close(&f);
}

static void test_unreadable_state(void)
{
    struct store_file f = {};
    struct scrub_step step = {};
    store_file_open(&f);
    store_file_checkpoint(&f);
    must(data_dir_rename(f.dir, "kv.1.db", "away", nullptr) == 0 &&
         symlinkat(".", f.dir->fd, "kv.1.db") == 0);
    ok(kv_writer_scrub(f.writer, &step, nullptr) == ERR_IO && step.next == 0,
       "a failed read is reported, and its step remains to be done");
    must(data_dir_rename(f.dir, "away", "kv.1.db", nullptr) == 0);
    store_file_close(&f);
}

static void log_fill(struct log_store *s, uint64_t segment_bytes)
{
    for (raft_index index = 1; index <= ENTRIES; index++) {
        struct entry *e = store_entry(index, 1, 4000);
        const struct log_write w = {.hard_state = index == 1,
                                    .hard = {.term = 1, .vote = 7},
                                    .entries = &e,
                                    .entry_count = 1};
        must(log_store_write(s, &w, 1, nullptr) == 0 &&
             log_store_tidy(s, segment_bytes, false, nullptr) == 0);
        entry_unref(e);
    }
}

/* Returns the last entry of the last damaged file, or 0. */
static raft_index scrub_log(struct log_store *s, uint64_t *bytes, uint64_t segment_bytes)
{
    struct scrub_step step = {};
    raft_index damaged = 0;
    *bytes = 0;
    do {
        int code = log_store_scrub(s, &step, &(struct err){});
        must((code == 0 || code == ERR_CORRUPT) &&
             log_store_tidy(s, segment_bytes, false, nullptr) == 0);
        damaged = code ? step.next - 1 : damaged;
        *bytes += step.bytes;
    } while (step.next < step.end);
    return damaged;
}

static void test_log_scrub(void)
{
    const char *path = store_fresh_path("log");
    const struct membership m = {};
    struct log_store_state state;
    struct log_store_stats stats;
    struct data_dir *dir;
    struct log_store *s;
    uint64_t bytes;
    bool kept = false;
    must(data_dir_open(path, &dir, nullptr) == 0 &&
         log_store_open(dir, "n", &s, &state, nullptr) == 0);
    log_fill(s, SEGMENT_BYTES);
    ok(scrub_log(s, &bytes, SEGMENT_BYTES) == 0 && bytes == ENTRIES * 4000,
       "a pass reads the whole log");
    store_flip_bit(path, "raft.db-segment-1-wal", 100000 * 8);
    const raft_index damaged = scrub_log(s, &bytes, SEGMENT_BYTES);
    log_store_stats(s, &stats);
    is_u64(damaged, stats.oldest_end, "damage in a segment that was open is found");
    must(log_store_compact(s, damaged, 1, &m, nullptr) == 0);
    is_u64(scrub_log(s, &bytes, SEGMENT_BYTES), 0, "a compaction ends it");
    must(log_store_install(s, 2, damaged, 1, &m, &kept, nullptr) == 0);
    must(log_store_close(s, nullptr) == 0 && log_store_open(dir, "n", &s, &state, nullptr) == 0);
    ok(kept && state.last_index == ENTRIES && state.hard.vote == 7 && state.kv_generation == 2,
       "a state at the log's base leaves the entries and the vote");
    must(log_store_close(s, nullptr) == 0);
    data_dir_close(dir);
}

static void test_damaged_roll(void)
{
    const char *path = store_fresh_path("roll");
    const struct membership m = {};
    struct log_store_state state;
    struct data_dir *dir;
    struct log_store *s;
    struct plain_file f;
    uint64_t bytes;
    must(data_dir_open(path, &dir, nullptr) == 0 &&
         log_store_open(dir, "n", &s, &state, nullptr) == 0);
    log_fill(s, 8 << 20);
    must(log_store_close(s, nullptr) == 0 && log_store_open(dir, "n", &s, &state, nullptr) == 0);
    sqlite3_db_release_memory(s->db);
    must(plain_open(&f, dir, "raft.db", true, nullptr) == 0);
    must(plain_write(&f, 300 << 10, (uint8_t[16 << 10]){}, 16 << 10, nullptr) == 0);
    is_u64(scrub_log(s, &bytes, 8 << 20), ENTRIES, "a roll leaves damaged pages in a segment");
    must(log_store_compact(s, ENTRIES, 1, &m, nullptr) == 0);
    while (log_store_compacting(s))
        must(log_store_compact_slice(s, nullptr) == 0);
    must(log_store_close(s, nullptr) == 0);
    plain_close(&f);
    is_i64(log_store_open(dir, "n", &s, &state, nullptr), 0, "and the log opens without it");
    must(log_store_close(s, nullptr) == 0);
    data_dir_close(dir);
}

int main(void)
{
    test_record();
    test_day();
    test_folder();
    test_misfits();
    test_headers();
    test_state_scrub();
    test_unreadable_state();
    test_log_scrub();
    test_damaged_roll();
    return done();
}
