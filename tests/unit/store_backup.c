/* A backup is the state at one index, whatever is flushed meanwhile; and the proof in one pass says
 * what SQLite says, of whole files and of those with a page of another time. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/backup/backup.h"
#include "lib/store/state/kv_file_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

struct world {
    struct kv_rig rig;
    struct prng prng;
    struct data_dir *dir;
    struct kv_writer *writer;
    struct digest digest;
    char path[600];
};

struct image {
    uint8_t *bytes;
    size_t len;
};

/* Values of no page to three, half of them near the most that a cell holds. */
static void flush_some(struct world *w, unsigned deletes_of_4)
{
    static char value[9000];
    raft_index moved;
    uint64_t keys;
    bool upgraded = state_upgraded(state_header(w->rig.state)); /* old values then take space too */
    const struct command trim = {.op = COMMAND_TICK, .keep_ms = 1, .keep_bytes = 1};
    for (unsigned i = 0; i < 2 && upgraded; i++)
        kv_rig_apply(&w->rig, with_time(trim, 1, state_cluster_time_ms(w->rig.state) + 1000));
    for (unsigned i = 0; i < (upgraded ? 50 : 150); i++) {
        char key[16];
        size_t len = i % 2 ? 975 + prng_below(&w->prng, 25) : prng_below(&w->prng, sizeof(value));
        snprintf(key, sizeof(key), "key %u", (unsigned)prng_below(&w->prng, 120));
        memset(value, 'a' + (int)(i % 26), len);
        value[len] = '\0';
        kv_rig_apply(&w->rig, i % 4 < deletes_of_4 ? make_delete(key) : make_put(key, value));
    }
    must(kv_writer_flush(w->writer, state_freeze(w->rig.state), &w->digest, &keys, nullptr) == 0);
    kv_rig_flush(&w->rig);
    must(kv_writer_checkpoint(w->writer, &moved, nullptr) == 0);
}

static void save(const struct world *w, struct image image)
{
    FILE *f = fopen(w->path, "we");
    must(f && fwrite(image.bytes, 1, image.len, f) == image.len && fclose(f) == 0);
}

static void judge(const struct world *w, bool *quickly, bool *by_sqlite)
{
    struct kv_head head = {};
    struct sq_meta meta = {};
    sqlite3 *db;
    *quickly = *by_sqlite = false;
    if (sq_open_immutable(w->path, &db, nullptr) != 0)
        return;
    *quickly = kv_file_check(db, nullptr) == 0 && sq_meta_open(&meta, db, nullptr) == 0 &&
               kv_head_read(&meta, &head, nullptr) == 0 && kv_file_is_whole(db, &head);
    sq_meta_close(&meta);
    *by_sqlite = kv_file_verify(db, &head, nullptr) == 0;
    sq_close(db);
}

static struct image test_held(struct world *w, unsigned deletes_of_4)
{
    enum { ODD = 19 };
    struct backup_source *source, *second;
    struct backup_facts facts;
    struct digest then = w->digest;
    raft_index index, later;
    bool quickly, by_sqlite;
    must(backup_source_open(w->dir, 1, w->writer, &source, &index, nullptr) == 0);
    flush_some(w, deletes_of_4);
    is_i64(backup_source_open(w->dir, 1, w->writer, &second, &later, nullptr), ERR_AGAIN,
           "no source while the file is behind");
    struct image image = {mem_alloc(backup_source_bytes(source)), backup_source_bytes(source)};
    must(backup_source_read(source, 0, image.bytes, ODD, nullptr) == 0);
    must(backup_source_read(source, ODD, image.bytes + ODD, image.len - ODD, nullptr) == 0);
    backup_source_close(source);
    save(w, image);
    ok(backup_prove(w->path, &facts, nullptr) == 0 && facts.index == index &&
           digest_equal(facts.digest, then),
       "the state as it was when the source was opened");
    judge(w, &quickly, &by_sqlite);
    ok(quickly && by_sqlite, "one pass proves it");
    return image;
}

/* A write that the disk has lost: all checksums are right. */
static void test_old_pages(const struct world *w, struct image old, struct image now)
{
    unsigned refused = 0, unlike = 0;
    for (size_t at = 0; at < old.len; at += PAGE_BYTES) {
        struct image mixed = {mem_dup(now.bytes, now.len), now.len};
        bool quickly, by_sqlite;
        memcpy(mixed.bytes + at, old.bytes + at, PAGE_BYTES);
        save(w, mixed);
        judge(w, &quickly, &by_sqlite);
        refused += !quickly;
        unlike += quickly != by_sqlite;
        mem_free(mixed.bytes);
    }
    ok(refused > 10 && unlike == 0, "%u old pages are refused; of %u SQLite thinks otherwise",
       refused, unlike);
}

/* A bit that was wrong before the checksum was made, in what the first pages say of themselves. */
static void test_wrong_heads(const struct world *w, struct image image)
{
    enum { PAGES = 12, FILE_HEAD = 100, PAGE_HEAD = 14 };
    unsigned refused = 0, passed = 0;
    for (size_t number = 1; number <= PAGES; number++) {
        uint8_t *page = image.bytes + (number - 1) * PAGE_BYTES;
        for (size_t at = 0; at < PAGE_HEAD + (number == 1 ? FILE_HEAD : 0U); at++) {
            bool quickly, by_sqlite;
            page[at] ^= 4;
            page_sum_set(page, number);
            save(w, image);
            judge(w, &quickly, &by_sqlite);
            refused += !by_sqlite;
            passed += quickly && !by_sqlite;
            page[at] ^= 4;
            page_sum_set(page, number);
        }
    }
    ok(refused > 50 && passed == 0, "SQLite refuses %u wrong bits; %u of them pass", refused,
       passed);
}

static void test_format(uint64_t format, unsigned rounds)
{
    struct state_options options = store_options();
    struct world w;
    prng_seed(&w.prng, 1);
    kv_rig_init(&w.rig, &options);
    must(data_dir_open(store_fresh_path("source"), &w.dir, nullptr) == 0);
    snprintf(w.path, sizeof(w.path), "%s/backup", data_dir_path(w.dir));
    must(kv_store_prepare(w.dir, 1, true, nullptr) == 0);
    must(kv_writer_open(w.dir, 1, &(struct digest){.lo = 1}, &w.writer, nullptr) == 0);
    if (format == STATE_FORMAT_3) {
        uint64_t keys;
        kv_rig_apply(&w.rig, (struct command){.op = COMMAND_UPGRADE});
        must(kv_writer_flush(w.writer, state_freeze(w.rig.state), &w.digest, &keys, nullptr) == 0);
        kv_rig_flush(&w.rig);
    }
    flush_some(&w, 0);
    struct image old = test_held(&w, 3);
    test_wrong_heads(&w, old);
    for (unsigned deletes_of_4 = 0; deletes_of_4 < rounds; deletes_of_4++) {
        struct image now = test_held(&w, deletes_of_4);
        test_old_pages(&w, old, now);
        mem_free(old.bytes);
        old = now;
    }
    mem_free(old.bytes);
    kv_writer_close(w.writer);
    data_dir_close(w.dir);
    kv_rig_release(&w.rig);
}

int main(void)
{
    test_format(STATE_FORMAT_2, 3);
    test_format(STATE_FORMAT_3, 1);
    return done();
}
