/* The conversion of a backup for SQL queries, and the writer of its B-trees. SQLite is the judge of both. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/backup/backup.h"
#include "lib/store/sqlite/tree_writer.h"
#include "lib/store/state/kv_file_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

static char path[600], spare[600];
static uint8_t noise[3 * PAGE_BYTES];

static bool is_sound(sqlite3 *db)
{
    char result[200];
    return sq_text(db, "PRAGMA integrity_check", result, sizeof(result), nullptr) == 0 &&
           strcmp(result, "ok") == 0;
}

static int64_t number(sqlite3 *db, const char *sql)
{
    int64_t n = -1;
    sq_integer(db, sql, &n, nullptr);
    return n;
}

/* ---- trees ---- */

struct shape {
    unsigned rows;
    size_t value_bytes, growth; /* of the first row, and from each to the next */
};

/* The numbers lie on both sides of each power of two, with either sign. */
static void row_of(struct shape s, unsigned i, struct tree_column out[3])
{
    const uint64_t n = (UINT64_C(1) << i / 4 % 64) - i % 2;
    out[0] = (struct tree_column){COLUMN_INTEGER, .number = (uint64_t)(i + 1)
                                                            << (i == s.rows - 1 ? 45 : 0)};
    out[1] = (struct tree_column){COLUMN_INTEGER, .number = i & 2 ? ~n : n};
    out[2] =
        (struct tree_column){COLUMN_BLOB, .bytes = slice_of(noise, s.value_bytes + i * s.growth)};
}

static bool has_rows(sqlite3 *db, struct shape s)
{
    struct tree_column row[3];
    sqlite3_stmt *st = nullptr;
    bool same = number(db, "SELECT count(*) FROM t") == s.rows;
    must(sq_prepare(db, "SELECT n, value FROM t WHERE id=?1", &st, nullptr) == 0);
    for (unsigned i = 0; i < s.rows && same; i++) {
        row_of(s, i, row);
        sq_bind_u64(st, 1, row[0].number);
        same = sq_row(st, nullptr) == 0 && sq_column_u64(st, 0) == row[1].number &&
               slice_compare(sq_column_bytes(st, 1), row[2].bytes) == 0;
        sqlite3_reset(st);
    }
    sqlite3_finalize(st);
    return same;
}

static bool tree_is_right(struct shape s, bool has_rowids)
{
    enum { ROOT = 3 };
    struct plain_file file = {.fd = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600),
                              .path = mem_strdup(path)};
    struct tree_column row[3];
    sqlite3 *db = nullptr;
    must(sq_open_disposable(path, &db, nullptr) == 0 &&
         sq_exec(db,
                 "PRAGMA synchronous=OFF; PRAGMA page_size=4096; PRAGMA auto_vacuum=INCREMENTAL",
                 nullptr) == 0 &&
         sq_exec(db,
                 has_rowids ? "CREATE TABLE t(id INTEGER PRIMARY KEY, n, value)"
                            : "CREATE TABLE t(id PRIMARY KEY, n, value) WITHOUT ROWID",
                 nullptr) == 0);
    sq_close(db);
    struct tree_writer *w = tree_writer_new(&file, ROOT);
    tree_writer_begin(w, ROOT, has_rowids);
    for (unsigned i = 0; i < s.rows; i++) {
        row_of(s, i, row);
        must(tree_writer_add(w, row, 3, nullptr) == 0);
    }
    tree_writer_end(w);
    must(tree_writer_finish(w, 0, nullptr) == 0);
    plain_close(&file);
    must(sq_open_immutable(path, &db, nullptr) == 0);
    const bool right = is_sound(db) && has_rows(db, s);
    sq_close(db);
    return right;
}

static void test_trees(bool has_rowids)
{
    const char *kind = has_rowids ? "with rowids" : "without rowids";
    unsigned wrong = 0;
    for (unsigned rows = 0; rows < 70; rows++)
        wrong += !tree_is_right((struct shape){rows, 980, 0}, has_rowids);
    is_i64(wrong, 0, "%s: a tree may end at any cell of a page", kind);
    ok(tree_is_right((struct shape){3000, 0, 0}, has_rowids), "%s: the smallest cells", kind);
    ok(tree_is_right((struct shape){1200, 0, 7}, has_rowids),
       "%s: overflow pages, three levels, and several pages of the pointer map", kind);
    ok(tree_is_right((struct shape){60, 970, 1}, has_rowids) &&
           tree_is_right((struct shape){60, 4020, 1}, has_rowids),
       "%s: each length around the most that a cell holds", kind);
}

/* ---- backups ---- */

struct image {
    uint8_t *bytes;
    size_t len;
};

static void apply(struct store_file *f, struct state *state, struct entry *e)
{
    struct apply_result result;
    must(state_apply(state, e, &result, nullptr) == 0);
    entry_unref(e);
    if (state_applied(state) % 50 == 1)
        state_freeze(state);
    for (const struct memtable *m; (m = state_oldest_frozen(state)); state_flushed(state, m))
        store_file_flush(f, m);
}

static struct image make_backup(uint8_t format)
{
    const struct state_options options = store_options();
    struct store_file f;
    struct kv_image start;
    struct backup_source *source;
    struct prng prng;
    raft_index index;
    prng_seed(&prng, format);
    store_file_open(&f);
    must(kv_writer_image(f.writer, &start, nullptr) == 0);
    struct state *state = state_new(&options, &f.base, &start.image);
    apply(&f, state, store_upgrade_entry(1, 1, format));
    for (unsigned i = 0; i < 200; i++)
        apply(&f, state, store_history_entry(&prng, state, 1, 1));
    store_file_checkpoint(&f);
    must(backup_source_open(f.dir, 1, f.writer, &source, &index, nullptr) == 0);
    const struct image image = {mem_alloc(backup_source_bytes(source)),
                                backup_source_bytes(source)};
    must(backup_source_read(source, 0, image.bytes, image.len, nullptr) == 0);
    backup_source_close(source);
    state_free(state);
    mem_free(start.sessions);
    store_file_close(&f);
    return image;
}

static void save(struct image image)
{
    FILE *f = fopen(path, "we");
    must(f && fwrite(image.bytes, 1, image.len, f) == image.len && fclose(f) == 0);
    unlink(spare);
}

static void test_backup(struct image image, uint8_t format)
{
    struct backup_facts before, after;
    struct kv_head head;
    sqlite3 *db = nullptr;
    save(image);
    must(backup_prove(path, &before, nullptr) == 0 && before.keys > 0);
    must(sq_open_immutable(path, &db, nullptr) == 0);
    const int64_t sessions = number(db, "SELECT count(*) FROM sessions");
    sq_close(db);
    ok(backup_expand(path, spare, &after, nullptr) == 0 &&
           digest_equal(after.digest, before.digest) && after.index == before.index &&
           after.header.format == format,
       "format %u: the converted backup has the same state", format);
    must(sq_open_immutable(path, &db, nullptr) == 0);
    ok(kv_file_verify(db, &head, nullptr) == 0 && kv_file_is_whole(db, &head),
       "both proofs accept it");
    is_i64(number(db, "SELECT count(*) FROM kv"), (int64_t)before.keys, "SQL finds its keys");
    is_i64(number(db, "SELECT count(*) FROM sessions"), sessions, "it keeps the sessions");
    is_i64(number(db, "PRAGMA freelist_count"), 0, "it has no free page");
    sq_close(db);
}

/* Most flips get a valid checksum, so that the checks behind that one must find them. */
static void test_damage(struct image image)
{
    struct backup_facts facts;
    struct prng prng;
    unsigned refused = 0, unlike = 0;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < 120; i++) {
        const struct image damaged = {mem_dup(image.bytes, image.len), image.len};
        const uint64_t page = prng_below(&prng, image.len / PAGE_BYTES);
        uint8_t *bytes = damaged.bytes + page * PAGE_BYTES;
        bytes[prng_below(&prng, i % 3 ? PAGE_BYTES : 16)] ^= 4;
        if (i % 4 != 0)
            page_sum_set(bytes, page + 1);
        save(damaged);
        const int code = backup_prove(path, &facts, nullptr);
        refused += code != 0;
        unlike += backup_expand(path, spare, &facts, nullptr) != code;
        mem_free(damaged.bytes);
    }
    ok(refused > 60 && unlike == 0,
       "the proof refuses %u flipped bits; the conversion differs for %u", refused, unlike);
}

static void test_failure(struct image image)
{
    struct backup_facts facts;
    save(image);
    is_i64(backup_expand(path, store_scratch(), &facts, nullptr), ERR_IO,
           "a copy that cannot be written is no damage");
    ok(backup_prove(path, &facts, nullptr) == 0 && facts.bytes == image.len,
       "the original is left as it was");
}

int main(void)
{
    struct prng prng;
    prng_seed(&prng, 1);
    prng_fill(&prng, noise, sizeof(noise));
    snprintf(path, sizeof(path), "%s/backup", store_scratch());
    snprintf(spare, sizeof(spare), "%s/spare", store_scratch());
    test_trees(false);
    test_trees(true);
    for (unsigned number = STATE_FORMAT_5; number <= STATE_FORMAT_7; number++) {
        const uint8_t format = (uint8_t)number;
        const struct image image = make_backup(format);
        test_backup(image, format);
        if (format == STATE_FORMAT_7) {
            test_damage(image);
            test_failure(image);
        }
        mem_free(image.bytes);
    }
    return done();
}
