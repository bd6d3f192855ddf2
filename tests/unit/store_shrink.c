/* State files that shrink: when they do, with and without room for a copy, and under faults. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/backup/backup.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/state/kv_writer_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { MIB = 1 << 20, VALUE_BYTES = 64 << 10, KEYS_EACH_MIB = MIB / VALUE_BYTES };

/* Changes every `stride`-th key. The state stays in format 2, where a delete frees its pages at once. */
static void change_some(struct store_file *f, unsigned from, unsigned to, unsigned stride,
                        size_t value_bytes)
{
    static char value[VALUE_BYTES];
    const struct state_options options = kv_rig_options();
    struct kv_image image;
    memset(value, 'v', value_bytes);
    value[value_bytes] = '\0';
    must(kv_writer_image(f->writer, &image, nullptr) == 0);
    struct state *s = state_new(&options, &f->base, &image.image);
    for (unsigned i = from; i < to; i += stride) {
        struct apply_result result;
        char key[16];
        snprintf(key, sizeof(key), "%06u", i);
        const struct command c = value_bytes == 0 ? make_delete(key) : make_put(key, value);
        struct entry *e = make_entry(&c, state_applied(s) + 1, 1);
        must(state_apply(s, e, &result, nullptr) == 0);
        entry_unref(e);
    }
    for (const struct memtable *m; (m = state_freeze(s)) != nullptr; state_flushed(s, m))
        store_file_flush(f, m);
    state_free(s);
    mem_free(image.sessions);
    store_file_checkpoint(f);
}

/* The bounds are in MiB. */
static void change_keys(struct store_file *f, unsigned from, unsigned to, bool deletes)
{
    change_some(f, from * KEYS_EACH_MIB, to * KEYS_EACH_MIB, 1, deletes ? 0 : VALUE_BYTES - 1);
}

static char *file_of(const struct store_file *f)
{
    static char path[4096];
    snprintf(path, sizeof(path), "%s/kv.1.db", f->path);
    return path;
}

/* Makes the file as the releases up to 0.2.0 do. */
static void drop_map(struct store_file *f)
{
    sqlite3 *db = nullptr;
    store_file_stop(f);
    must(sq_open(file_of(f), SQ_WRITE | SQ_SUMS, &db, nullptr) == 0);
    must(sq_exec(db, "PRAGMA auto_vacuum=NONE; VACUUM", nullptr) == 0 && !kv_file_has_map(db));
    sq_close(db);
    store_file_reopen(f);
}

/* The first keys are deleted, so the pages of the others have to move. */
static void prepare(struct store_file *f, bool mapped, unsigned mib, unsigned deleted_mib)
{
    store_file_open(f);
    if (!mapped)
        drop_map(f);
    change_keys(f, 0, mib, false);
    change_keys(f, 0, deleted_mib, true);
}

static uint64_t mib_after_tidying(struct store_file *f)
{
    f->wal_most = 0;
    while (store_file_tidy(f))
        continue;
    return store_file_bytes(f->path, "kv.1.db") / MIB;
}

static bool walks(const char *path)
{
    struct kv_head *head = mem_zalloc(sizeof(*head));
    struct sq_meta meta = {};
    sqlite3 *db = nullptr;
    must(sq_open_immutable(path, &db, nullptr) == 0 && sq_meta_open(&meta, db, nullptr) == 0);
    bool whole = kv_head_read(&meta, head, nullptr) == 0 && kv_file_is_whole(db, head);
    sq_meta_close(&meta);
    sq_close(db);
    mem_free(head);
    return whole;
}

/* It is a backup with the same keys, by both verifications. */
static bool is_intact(struct store_file *f)
{
    struct backup_facts facts;
    store_file_stop(f);
    bool intact = backup_prove(file_of(f), &facts, nullptr) == 0 && walks(file_of(f)) &&
                  digest_equal(facts.digest, f->digest);
    store_file_reopen(f);
    return intact;
}

static void test_when(void)
{
    struct store_file f;
    prepare(&f, true, 40, 8);
    is_u64(mib_after_tidying(&f), 40, "a few free pages are kept for reuse");
    ok(is_intact(&f), "a file with a map and free pages passes the walk");
    change_keys(&f, 8, 24, true);
    is_u64(mib_after_tidying(&f), 16, "with many, the file shrinks by itself");
    ok(f.wal_most == 0 && kv_writer_wal_space(f.writer) == 0,
       "without the WAL, which gives up its space");
    change_keys(&f, 24, 25, true);
    uint64_t request = kv_writer_shrink(f.writer);
    is_u64(mib_after_tidying(&f), 15, "when asked, it returns even a few");
    ok(kv_writer_shrunk(f.writer, request, nullptr) == 0 && is_intact(&f),
       "the keys and the checksums are intact");
    store_file_close(&f);
}

static void test_partly_empty_pages(void)
{
    enum { KEYS = 26000 };
    struct store_file f;
    store_file_open(&f);
    change_some(&f, 0, KEYS, 1, 750);
    uint64_t before = mib_after_tidying(&f);
    kv_writer_room(f.writer, 40 * (int64_t)MIB);
    change_some(&f, 0, KEYS, 2, 0);
    ok(kv_writer_free_bytes(f.writer) < before * MIB / 8, "every other key leaves few pages free");
    ok(mib_after_tidying(&f) <= before * 6 / 10 && is_intact(&f),
       "but the file is repacked by itself");
    store_file_close(&f);
}

static void test_without_room(void)
{
    struct store_file f;
    struct err err;
    prepare(&f, true, 40, 38);
    kv_writer_scarce(f.writer, true);
    kv_writer_room(f.writer, -16 * (int64_t)MIB);
    is_u64(mib_after_tidying(&f), 23, "a full disk gets all but the pages that admit writes");
    ok(f.wal_most < 2 * MIB, "in small steps");
    uint64_t request = kv_writer_shrink(f.writer);
    ok(mib_after_tidying(&f) == 23 && kv_writer_shrunk(f.writer, request, &err) == ERR_DISK_FULL &&
           strstr(err.text, "writes depend on the free pages"),
       "a request does not take those either");
    store_file_close(&f);

    prepare(&f, true, 10, 8);
    kv_writer_room(f.writer, -4 * (int64_t)MIB);
    request = kv_writer_shrink(f.writer);
    ok(mib_after_tidying(&f) == 2 && kv_writer_shrunk(f.writer, request, nullptr) == 0,
       "with fewer free pages, a request makes room for its copy");
    kv_writer_room(f.writer, MIB);
    request = kv_writer_shrink(f.writer);
    mib_after_tidying(&f);
    ok(kv_writer_shrunk(f.writer, request, &err) == ERR_DISK_FULL && strstr(err.text, "lacks 12"),
       "and otherwise names the missing bytes");
    store_file_close(&f);
}

static bool has_copy(const struct store_file *f)
{
    return store_count_files(f->path, "kv.1.db" KV_REPACK_SUFFIX) > 0;
}

static void test_giving_way(void)
{
    struct store_file f;
    struct kv_shrink_stats stats;
    prepare(&f, true, 12, 4);
    kv_writer_room(f.writer, 20 * (int64_t)MIB);
    must(store_file_tidy(&f) && store_file_tidy(&f) && has_copy(&f));
    kv_writer_shrink_stats(f.writer, &stats);
    ok(stats.copy_bytes > MIB && stats.copy_bytes < stats.expected_bytes,
       "a copy shows its progress");
    kv_writer_room(f.writer, MIB);
    store_file_checkpoint(&f);
    ok(!has_copy(&f), "it gives way when its space is needed");
    kv_writer_room(f.writer, 10 * (int64_t)MIB);
    ok(!kv_writer_needs_cleanup(f.writer), "and does not start again as soon as it would just fit");
    kv_writer_room(f.writer, 20 * (int64_t)MIB);
    is_u64(mib_after_tidying(&f), 8, "but when there is clearly more room");
    store_file_close(&f);
}

/* Keys are appended faster than single steps would copy them. */
static void test_keeping_ahead(void)
{
    struct store_file f;
    unsigned mib = 2;
    prepare(&f, true, mib, 0);
    f.writer->shrink.step_bytes = MIB / 4;
    uint64_t request = kv_writer_shrink(f.writer);
    for (; mib < 20 && kv_writer_shrunk(f.writer, request, nullptr) == ERR_AGAIN; mib++) {
        change_keys(&f, mib - 2, mib - 1, true);
        change_keys(&f, mib, mib + 1, false);
        while (kv_writer_cleanup_first(f.writer))
            store_file_tidy(&f);
    }
    ok(kv_writer_shrunk(f.writer, request, nullptr) == 0 && is_intact(&f),
       "a copy overtakes the writes");
    store_file_close(&f);
}

static void test_views(void)
{
    struct store_file f;
    struct row row;
    sqlite3 *view = nullptr;
    raft_index applied;
    char linked[4200];
    prepare(&f, true, 6, 5);
    snprintf(linked, sizeof(linked), "%s/linked", f.path);
    must(link(file_of(&f), linked) == 0 && kv_file_view(f.dir, 1, &view, nullptr) == 0);
    kv_writer_shrink(f.writer);
    ok(mib_after_tidying(&f) == 6 && has_copy(&f), "a complete copy waits for a view of the file");
    sq_close(view);
    must(f.base.view(f.base.self, &applied, nullptr) == 0 &&
         kv_writer_cleanup(f.writer, nullptr) == 0);
    ok(!has_copy(&f) && f.base.get(f.base.self, slice_str("000090"), true, &row, nullptr) == 0,
       "but not for the reader, which goes on with the old file");
    ok(mib_after_tidying(&f) == 1 && store_file_bytes(f.path, "linked") / MIB == 6,
       "another link to the old file is left intact");
    store_file_close(&f);
}

static void test_symbolic_link(void)
{
    struct store_file f;
    struct stat st;
    char target[4200];
    prepare(&f, true, 2, 1);
    store_file_stop(&f);
    snprintf(target, sizeof(target), "%s/target", f.path);
    must(rename(file_of(&f), target) == 0 && symlink("target", file_of(&f)) == 0);
    store_file_reopen(&f);
    kv_writer_shrink(f.writer);
    ok(mib_after_tidying(&f) == 1 && lstat(file_of(&f), &st) == 0 && S_ISLNK(st.st_mode),
       "the copy replaces the target of a symbolic link");
    store_file_close(&f);
}

/* The page gets a right checksum, as after a fault of the memory. */
static void test_damaged_row(void)
{
    struct store_file f;
    sqlite3 *db = nullptr;
    prepare(&f, true, 3, 1);
    store_file_stop(&f);
    must(sq_open(file_of(&f), SQ_WRITE | SQ_SUMS, &db, nullptr) == 0);
    must(sq_exec(db, "UPDATE kv SET value=x'00' WHERE key=CAST('000020' AS BLOB)", nullptr) == 0);
    sq_close(db);
    store_file_reopen(&f);
    kv_writer_room(f.writer, 20 * (int64_t)MIB);
    uint64_t request = kv_writer_shrink(f.writer);
    ok(mib_after_tidying(&f) == 3 && kv_writer_shrunk(f.writer, request, nullptr) == ERR_CORRUPT &&
           !has_copy(&f),
       "the copy of a wrong row is dropped, and not repeated");
    store_file_close(&f);
}

static void test_without_map(void)
{
    struct store_file f;
    struct snapshot_info info;
    char path[4200];
    sqlite3 *db = nullptr;
    const volatile bool never = false;
    prepare(&f, false, 6, 2);
    must(snapshot_take(f.dir, 1, &never, &never, &info, nullptr) == 0);
    snprintf(path, sizeof(path), "%s/snapshot.%u.db", f.path, (unsigned)info.index);
    must(sq_open_immutable(path, &db, nullptr) == 0);
    ok(kv_file_has_map(db) && walks(path), "the snapshot of a file without a map has one");
    sq_close(db);
    kv_writer_shrink(f.writer);
    is_u64(mib_after_tidying(&f), 4, "the file shrinks too");
    ok(store_file_number(&f, "PRAGMA auto_vacuum") == 2 && is_intact(&f), "and gets a map");
    store_file_close(&f);
}

static void test_damaged_map(void)
{
    struct store_file f;
    uint8_t page[PAGE_BYTES];
    struct backup_facts facts;
    prepare(&f, true, 2, 1);
    store_file_stop(&f);
    FILE *file = fopen(file_of(&f), "r+");
    must(file && fseek(file, PAGE_BYTES, SEEK_SET) == 0 && fread(page, sizeof(page), 1, file) == 1);
    page[5 * 400 + 4] ^= 1;
    page_sum_set(page, 2);
    must(fseek(file, PAGE_BYTES, SEEK_SET) == 0 && fwrite(page, sizeof(page), 1, file) == 1);
    must(fclose(file) == 0);
    is_i64(backup_prove(file_of(&f), &facts, nullptr), ERR_CORRUPT,
           "a wrong parent in the map is found");
    store_file_close(&f);
}

/* Returns false if the shrinking has ended before the fault. */
static bool shrink_into(struct store_file *f, const char *fault, unsigned after)
{
    char rule[96];
    raft_index index;
    int code = 0;
    snprintf(rule, sizeof(rule), "* %s after=%u seed=%u", fault, after, after + 1);
    uint64_t request = kv_writer_shrink(f->writer);
    must(test_vfs_rules(rule, nullptr) == 0);
    while (code == 0 && kv_writer_shrunk(f->writer, request, nullptr) == ERR_AGAIN) {
        code = kv_writer_cleanup(f->writer, nullptr);
        kv_reader_refresh(f->reader);
        code = code ? code : kv_writer_checkpoint(f->writer, &index, nullptr);
    }
    code = code ? code : kv_writer_shrunk(f->writer, request, nullptr);
    if (code != ERR_DISK_FULL)
        store_file_stop(f);
    test_vfs_restart();
    if (code != ERR_DISK_FULL) { /* as a node starts, because closing may have torn page 1 */
        uint64_t resealed;
        must(kv_store_repair_checksums(f->dir, 1, &resealed, nullptr) == 0 && resealed <= 1);
        store_file_reopen(f);
    }
    return code != 0;
}

/* With little room, a vacuum precedes the copy. */
static void test_faults(int64_t room, const char *fault, unsigned stride)
{
    bool intact = true, struck = true;
    unsigned after = 0;
    for (; struck; after += stride) {
        struct store_file f;
        prepare(&f, true, 2, 1);
        kv_writer_room(f.writer, room);
        struck = shrink_into(&f, fault, after);
        intact &= is_intact(&f) && !has_copy(&f);
        kv_writer_shrink(f.writer);
        intact &= mib_after_tidying(&f) == 1 && is_intact(&f);
        store_file_close(&f);
    }
    ok(intact && after > stride, "with room for %d KiB, '%s' at %u points loses nothing",
       (int)(room >> 10), fault, after / stride - 1);
}

int main(void)
{
    log_start(&(struct log_options){.level = LOG_ERROR, .fd = 2});
    test_when();
    test_partly_empty_pages();
    test_without_room();
    test_giving_way();
    test_keeping_ahead();
    test_views();
    test_symbolic_link();
    test_damaged_row();
    test_without_map();
    test_damaged_map();
    test_faults(MIB / 2, "write powerloss", 61);
    test_faults(MIB / 2, "sync powerloss", 1);
    test_faults(MIB / 2, "truncate crash", 1);
    test_faults(MIB / 2, "write full", 61);
    test_faults(2 * (int64_t)MIB, "rename powerloss", 1);
    test_faults(2 * (int64_t)MIB, "rename full", 1);
    test_faults(2 * (int64_t)MIB, "open crash", 1);
    log_stop();
    return done();
}
