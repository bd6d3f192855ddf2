/* A page of kv.db whose last write the disk has lost is never read, although its checksum is valid. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/inspect.h"
#include "lib/store/state/kv_writer_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

#define STATE "kv.1.db"
#define LIST  STATE SUM_LIST_SUFFIX

enum { KEYS = 100, VALUE_BYTES = 300 };

struct contents {
    uint8_t *data;
    size_t len;
};

/* Gives all keys a value of this letter, after a switch to `format` unless that is 0. */
static void write_keys(struct store_file *f, uint8_t format, char letter)
{
    const struct state_options options = store_options();
    struct apply_result result;
    struct kv_image image;
    char key[16], value[VALUE_BYTES + 1] = "";
    memset(value, letter, VALUE_BYTES);
    must(kv_writer_image(f->writer, &image, nullptr) == 0);
    struct state *s = state_new(&options, &f->base, &image.image);
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "%06u", i);
        const struct command c = make_put(key, value);
        struct entry *e = i == 0 && format ? store_upgrade_entry(state_applied(s) + 1, 1, format)
                                           : make_entry(&c, state_applied(s) + 1, 1);
        must(state_apply(s, e, &result, nullptr) == 0);
        entry_unref(e);
        for (const struct memtable *m; (i == 0 || i == KEYS - 1) && (m = state_freeze(s));
             state_flushed(s, m))
            store_file_flush(f, m);
    }
    state_free(s);
    mem_free(image.sessions);
    store_file_checkpoint(f);
}

static const char *path_of(const struct store_file *f, const char *name)
{
    static char path[4096];
    snprintf(path, sizeof(path), "%s/%s", f->path, name);
    return path;
}

static struct contents contents_of(const struct store_file *f)
{
    struct contents c = {.len = store_file_bytes(f->path, STATE)};
    FILE *file = fopen(path_of(f, STATE), "re");
    c.data = mem_alloc(c.len);
    must(file && fread(c.data, c.len, 1, file) == 1 && fclose(file) == 0);
    return c;
}

static void put_page(const struct store_file *f, const struct contents *c, size_t at)
{
    FILE *file = fopen(path_of(f, STATE), "r+e");
    must(file && fseek(file, (long)at, SEEK_SET) == 0);
    must(fwrite(c->data + at, PAGE_BYTES, 1, file) == 1 && fclose(file) == 0);
}

/* The connection is the only one if the writer is closed, and then has only the stored list. */
static uint64_t first_wrong(const struct store_file *f)
{
    sqlite3 *db = nullptr;
    uint64_t number = 0;
    must(sq_open_immutable(path_of(f, STATE), &db, nullptr) == 0);
    must(page_sum_first_wrong(db, &number, nullptr) == 0);
    sq_close(db);
    return number;
}

static void check_each_lost_page(const struct store_file *f, const struct contents *before,
                                 const char *when)
{
    struct contents now = contents_of(f);
    unsigned lost = 0, found = 0;
    for (size_t at = 0; at < before->len && at < now.len; at += PAGE_BYTES) {
        if (memcmp(before->data + at, now.data + at, PAGE_BYTES) == 0)
            continue;
        put_page(f, before, at);
        lost++;
        found += first_wrong(f) == at / PAGE_BYTES + 1;
        put_page(f, &now, at);
    }
    ok(lost > 5 && found == lost && first_wrong(f) == 0, "%s, %u of %u lost pages are found", when,
       found, lost);
    mem_free(now.data);
}

/* Returns the file as it was before its last checkpoint. */
static struct contents prepare(struct store_file *f, uint8_t format)
{
    store_file_open(f);
    write_keys(f, format, 'a');
    struct contents before = contents_of(f);
    write_keys(f, 0, 'b');
    return before;
}

static void test_lost_pages(void)
{
    struct store_file f;
    struct contents before = prepare(&f, STATE_FORMAT_5);
    check_each_lost_page(&f, &before, "while the file is open");
    store_file_stop(&f);
    check_each_lost_page(&f, &before, "after a stop");
    store_file_reopen(&f);
    uint64_t request = kv_writer_shrink(f.writer);
    while (store_file_tidy(&f))
        continue;
    must(kv_writer_shrunk(f.writer, request, nullptr) == 0);
    store_file_stop(&f);
    check_each_lost_page(&f, &before, "after a copy has replaced the file");
    store_file_close(&f);
    mem_free(before.data);
}

static void test_earlier_format(void)
{
    struct store_file f;
    struct contents before = prepare(&f, STATE_FORMAT_4);
    check_each_lost_page(&f, &before, "in format 4");
    ok(access(path_of(&f, LIST), F_OK) != 0, "that format has no stored list");
    store_file_close(&f);
    mem_free(before.data);
}

static void test_start(void)
{
    struct store_file f;
    struct err err = {};
    uint64_t repaired;
    struct contents before = prepare(&f, STATE_FORMAT_5);
    int64_t meta = store_file_number(&f, "SELECT rootpage FROM sqlite_schema WHERE name='meta'");
    store_file_stop(&f);
    put_page(&f, &before, (size_t)(meta - 1) * PAGE_BYTES);
    ok(kv_store_repair_checksums(f.dir, 1, &repaired, &err) == ERR_CORRUPT &&
           strstr(err.text, STATE ": the disk has lost a write"),
       "a start refuses a file whose table meta is an earlier version (%s)", err.text);
    kv_page_without_wal(before.data);
    store_write_file(f.path, STATE, before.data, before.len);
    ok(kv_store_repair_checksums(f.dir, 1, &repaired, &err) == 0 && first_wrong(&f) == 0,
       "it accepts an earlier copy of the whole file");
    store_file_close(&f);
    mem_free(before.data);
}

static void copy_file(const struct store_file *f, const char *from, const char *to)
{
    struct plain_file in;
    must(data_dir_unlink(f->dir, to, nullptr) == 0 &&
         plain_open(&in, f->dir, from, false, nullptr) == 0);
    must(plain_copy(&in, f->dir, to, nullptr) == 0);
}

/* Leaves the files as a kill would, after a last checkpoint that has changed only table meta. */
static void kill_after_small_change(struct store_file *f)
{
    copy_file(f, LIST, "list before checkpoint");
    must(sq_take_wal_in(f->writer->db, nullptr) == 0);
    must(sq_meta_set_u64(&f->writer->meta, "cluster_time_ms", 1, nullptr) == 0);
    store_file_checkpoint(f);
    kv_writer_give_up(f->writer);
    store_file_stop(f);
    must(store_file_bytes(f->path, STATE "-wal") > 0);
}

static bool start_keeps_list(const struct store_file *f)
{
    uint64_t repaired;
    must(kv_store_repair_checksums(f->dir, 1, &repaired, nullptr) == 0);
    return access(path_of(f, LIST), F_OK) == 0;
}

static void test_start_with_wal(void)
{
    struct store_file f;
    store_file_open(&f);
    write_keys(&f, STATE_FORMAT_5, 'a');
    struct contents before = contents_of(&f);
    copy_file(&f, LIST, "earlier list");
    write_keys(&f, 0, 'b');
    kill_after_small_change(&f);
    struct contents now = contents_of(&f);
    ok(start_keeps_list(&f), "a start after a kill keeps the list");
    put_page(&f, &before, 0);
    ok(start_keeps_list(&f) && first_wrong(&f) == 1, "also if it reveals a lost write");
    put_page(&f, &now, 0);
    copy_file(&f, "list before checkpoint", LIST);
    ok(first_wrong(&f) != 0 && start_keeps_list(&f), "also if the kill was in a checkpoint");
    copy_file(&f, "earlier list", LIST);
    ok(!start_keeps_list(&f), "it deletes the list of another copy of the file");
    store_file_close(&f);
    mem_free(before.data);
    mem_free(now.data);
}

static void test_link(void)
{
    struct store_file f;
    struct data_dir *copy = nullptr;
    char *to = nullptr;
    mem_free(prepare(&f, STATE_FORMAT_5).data);
    store_file_stop(&f);
    must(data_dir_rename(f.dir, STATE, "moved", nullptr) == 0);
    must(symlink("moved", path_of(&f, STATE)) == 0);
    must(unlink(path_of(&f, "lock")) == 0); /* so that the directory counts as unused */
    to = mem_strdup(path_of(&f, "copy"));
    must(data_dir_copy(f.path, to, &copy, nullptr) == 0);
    ok(data_dir_file_bytes(copy, STATE) > 0 && data_dir_file_bytes(copy, LIST) == 0,
       "a check ignores a list that was left beside a symbolic link");
    ok(!start_keeps_list(&f), "a start deletes it");
    data_dir_close(copy);
    store_file_close(&f);
    mem_free(to);
}

static void test_damaged_list(void)
{
    struct store_file f;
    struct contents before = prepare(&f, STATE_FORMAT_5);
    unsigned alarms = 0;
    store_file_stop(&f);
    for (uint64_t bit = 0; bit < 512 * 8; bit += 61) {
        store_flip_bit(f.path, LIST, bit);
        alarms += first_wrong(&f) != 0;
        store_flip_bit(f.path, LIST, bit);
    }
    store_cut_file(f.path, LIST, 30);
    is_u64(alarms + first_wrong(&f), 0, "a damaged list makes no page count as damaged");
    store_file_close(&f);
    mem_free(before.data);
}

static void test_start_with_damaged_list(void)
{
    struct store_file f;
    struct err err = {};
    uint64_t repaired;
    struct contents before = prepare(&f, STATE_FORMAT_5);
    store_file_stop(&f);
    struct contents now = contents_of(&f);
    size_t at = before.len / 2 / PAGE_BYTES * PAGE_BYTES;
    while (memcmp(before.data + at, now.data + at, PAGE_BYTES) == 0)
        at += PAGE_BYTES;
    store_flip_bit(f.path, LIST, 0);
    put_page(&f, &before, at);
    ok(kv_store_repair_checksums(f.dir, 1, &repaired, &err) == ERR_CORRUPT &&
           strstr(err.text, "the disk has lost a write"),
       "a start with a damaged list finds a lost write (%s)", err.text);
    put_page(&f, &now, at);
    store_flip_bit(f.path, STATE, at * 8 + 999);
    ok(kv_store_repair_checksums(f.dir, 1, &repaired, &err) == 0 && first_wrong(&f) > 0,
       "it leaves a page with a wrong checksum to the reads that need it");
    put_page(&f, &now, at);
    ok(kv_store_repair_checksums(f.dir, 1, &repaired, &err) == 0 &&
           access(path_of(&f, LIST), F_OK) != 0,
       "and deletes the list of an intact file");
    store_file_close(&f);
    mem_free(before.data);
    mem_free(now.data);
}

static void test_full_disk(void)
{
    struct store_file f;
    store_file_open(&f);
    must(test_vfs_rules(LIST " write full", nullptr) == 0);
    write_keys(&f, STATE_FORMAT_5, 'a');
    is_u64(store_file_bytes(f.path, LIST), 0,
           "a checkpoint succeeds although the list cannot grow");
    must(test_vfs_rules("", nullptr) == 0);
    struct contents before = contents_of(&f);
    write_keys(&f, 0, 'b');
    store_file_stop(&f);
    check_each_lost_page(&f, &before, "once there is space again");
    store_file_close(&f);
    mem_free(before.data);
}

int main(void)
{
    test_lost_pages();
    test_earlier_format();
    test_start();
    test_start_with_wal();
    test_link();
    test_damaged_list();
    test_start_with_damaged_list();
    test_full_disk();
    return done();
}
