/*
 * The cursor and the writer of kv_rows.h against a model, in both layouts, and the density of blocks.
 *
 *     RAFTKV_SEEDS=N   so many seeds, from RAFTKV_SEED on
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/migrate/migrate_internal.h"
#include "lib/store/state/kv_file_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { SEEDS = 5, ROUNDS = 16, SLOTS = 700, HUGE_VALUE = 40000 };

static uint8_t noise[2 * HUGE_VALUE];
static sqlite3 *db;
static const char *dir;

static void file_create(uint64_t format)
{
    struct data_dir *d;
    char path[4096];
    must(data_dir_open(dir = store_fresh_path("rows"), &d, nullptr) == 0);
    must(kv_store_prepare(d, 1, true, nullptr) == 0);
    data_dir_close(d);
    snprintf(path, sizeof(path), "%s/kv.1.db", dir);
    must(sq_open(path, SQ_WRITE | SQ_SUMS, &db, nullptr) == 0);
    must(sq_exec(db, "PRAGMA synchronous=OFF; BEGIN", nullptr) == 0);
    must(migrate_schema(db, STATE_FORMAT_2, format, nullptr) == 0 &&
         sq_exec(db, "COMMIT", nullptr) == 0);
}

static void file_remove(void)
{
    sq_close(db);
    store_remove_dir(dir);
}

static int64_t number(const char *sql)
{
    int64_t n = 0;
    must(sq_integer(db, sql, &n, nullptr) == 0);
    return n;
}

/* ---- the model: a sorted array of all possible rows ---- */

struct slot {
    struct kv_stored s;
    bool present;
};

struct run {
    struct prng prng;
    enum kv_table table;
    struct slot slots[SLOTS];
    size_t count;
    struct kv_rows_writer *writer;
    struct kv_rows *cursor;
    const struct slot *expected; /* by `replaced` */
    const char *failure;
};

static void expect(struct run *r, bool holds, const char *what)
{
    if (!holds && !r->failure)
        r->failure = what;
}

static int slot_order(const void *a, const void *b)
{
    const struct row *x = &((const struct slot *)a)->s.row, *y = &((const struct slot *)b)->s.row;
    int order = slice_compare(x->key, y->key);
    return order ? order : (x->version > y->version) - (x->version < y->version);
}

/* Keys are prefixes of a few texts with a short ending, so they share prefixes of any length. */
static void slots_make(struct run *r, size_t longest)
{
    struct prng *p = &r->prng;
    for (size_t i = 0; i < SLOTS; i++) {
        size_t len = prng_chance(p, 1, 3) ? longest : 1 + prng_below(p, longest);
        uint8_t *key = mem_dup(noise + prng_below(p, prng_chance(p, 1, 2) ? 2 : 500), len);
        for (size_t at = len - prng_below(p, len < 5 ? len + 1 : 5); at < len; at++)
            key[at] = (uint8_t)(prng_below(p, 4) - 1);
        r->slots[i].s.row.key = slice_of(key, len);
        if (r->table == KV_TABLE_LANDMARKS)
            r->slots[i].s.row.version = 1 + prng_below(p, 1000);
    }
    qsort(r->slots, SLOTS, sizeof(r->slots[0]), slot_order);
    for (size_t i = 0; i < SLOTS; i++) {
        if (r->count == 0 || slot_order(&r->slots[r->count - 1], &r->slots[i]) != 0)
            r->slots[r->count++] = r->slots[i];
        else
            mem_free((void *)(uintptr_t)r->slots[i].s.row.key.data);
    }
}

static void slot_fill(struct run *r, struct kv_stored *s)
{
    struct prng *p = &r->prng;
    if (r->table == KV_TABLE_LANDMARKS)
        return;
    const size_t len = prng_below(p, prng_chance(p, 1, 100) ? HUGE_VALUE : 200);
    *s = (struct kv_stored){.row = {s->row.key, slice_of(noise + prng_below(p, 100), len),
                                    .version = 1 + prng_below(p, 1ULL << prng_below(p, 60))}};
    if (r->table == KV_TABLE_SYSTEM)
        return;
    s->row.timestamp_ms = prng_below(p, 1ULL << 42);
    s->row.writes = prng_below(p, 3);
    s->row.created = s->row.writes == 1 ? s->row.version : prng_below(p, s->row.version);
    s->row.lease = prng_below(p, 2) * prng_below(p, INT64_MAX);
    if (prng_chance(p, 1, 8)) {
        s->row.value.len = 0;
        s->value_id = 1 + prng_below(p, 1 << 20);
        s->hash = digest_bytes(noise, len, 0);
    }
}

static bool same(const struct kv_stored *a, const struct kv_stored *b)
{
    return store_same_row(&a->row, &b->row) && a->row.created == b->row.created &&
           a->row.writes == b->row.writes && a->value_id == b->value_id &&
           digest_equal(a->hash, b->hash);
}

static void replaced(void *run, const struct kv_stored *old)
{
    struct run *r = run;
    expect(r, r->expected && same(old, &r->expected->s), "the replaced row");
    r->expected = nullptr;
}

static void change(struct run *r, struct slot *slot, bool deletes)
{
    const struct slot before = *slot;
    r->expected = before.present && r->table != KV_TABLE_LANDMARKS ? &before : nullptr;
    slot->present = !deletes;
    slot_fill(r, &slot->s);
    int code = deletes ? kv_rows_delete(r->writer, r->table, &slot->s.row, replaced, r, nullptr)
                       : kv_rows_put(r->writer, r->table, &slot->s, replaced, r, nullptr);
    expect(r, code == 0 && !r->expected, "a change");
    r->expected = nullptr;
}

/* Changes a range, densely or sparsely, in either direction or in no order. */
static void round_write(struct run *r)
{
    static struct slot saved[SLOTS];
    struct prng *p = &r->prng;
    const size_t low = prng_chance(p, 1, 3) ? 0 : prng_below(p, r->count);
    const size_t count = prng_chance(p, 1, 3) ? r->count - low : prng_below(p, r->count - low);
    const uint64_t order = prng_below(p, 6), deletes = prng_below(p, 4);
    const uint32_t sparse = prng_chance(p, 1, 2) ? 1 : 1 + (uint32_t)prng_below(p, 30);
    memcpy(saved, r->slots, sizeof(saved));
    must(sq_exec(db, "BEGIN", nullptr) == 0);
    for (size_t i = 0; i < count; i++) {
        size_t at = order == 0 ? count - 1 - i : order == 1 ? prng_below(p, count) : i;
        if (prng_chance(p, 1, sparse))
            change(r, &r->slots[low + at], prng_below(p, 3) < deletes);
    }
    const int code = prng_chance(p, 1, 10) ? ERR_AGAIN : 0;
    expect(r, kv_rows_finish(r->writer, code, nullptr) == code, "finishing");
    must(sq_exec(db, code ? "ROLLBACK" : "COMMIT", nullptr) == 0);
    if (code)
        memcpy(r->slots, saved, sizeof(saved));
}

/* `at` is the first slot of a forward scan, or the one behind that of a reverse scan. */
static void scan_check(struct run *r, size_t at, bool reverse, size_t most)
{
    struct kv_stored s;
    for (; most > 0 && at != (reverse ? 0 : r->count); at = reverse ? at - 1 : at + 1) {
        const struct slot *slot = &r->slots[reverse ? at - 1 : at];
        if (slot->present && most--)
            expect(r, kv_rows_next(r->cursor, &s, nullptr) == 0 && same(&s, &slot->s), "a scan");
    }
    expect(r, most == 0 || kv_rows_next(r->cursor, &s, nullptr) == ERR_NOT_FOUND, "a scan's end");
}

static void round_read(struct run *r, uint64_t format)
{
    struct kv_stored s;
    for (int reverse = 0; reverse < 2; reverse++) {
        kv_rows_seek(r->cursor, slice_str(""), reverse, KV_PARTS_ALL);
        scan_check(r, reverse ? r->count : 0, reverse, SIZE_MAX);
    }
    for (size_t i = 0, at = 0; i < 60; i++) {
        at = (at + prng_below(&r->prng, i % 3 ? 4 : r->count)) % r->count;
        const struct slot *slot = &r->slots[at];
        if (r->table == KV_TABLE_LANDMARKS) {
            kv_rows_seek_landmark(r->cursor, slot->s.row.key, slot->s.row.version);
            scan_check(r, at, false, 2);
        } else {
            int code = kv_rows_get(r->cursor, slot->s.row.key, KV_PARTS_VALUE, &s, nullptr);
            s.hash = slot->s.hash;
            expect(r, slot->present ? code == 0 && same(&s, &slot->s) : code == ERR_NOT_FOUND,
                   "a point read");
        }
        while (at > 0 && slice_compare(r->slots[at - 1].s.row.key, slot->s.row.key) == 0)
            at--;
        kv_rows_seek(r->cursor, slot->s.row.key, i % 2,
                     r->table == KV_TABLE_KEYS ? KV_PARTS_ALL : KV_PARTS_VALUE);
        scan_check(r, at, i % 2, 3);
    }
    kv_rows_reset(r->cursor);
    expect(r, format < STATE_FORMAT_5 || kv_rows_audit(db, nullptr) == 0, "the audit");
}

static void test_model(uint64_t seed, enum kv_table table)
{
    static const size_t longest[] = {12, 80, 700, LIMIT_KEY_BYTES};
    const uint64_t format = seed % 5 == 0 ? STATE_FORMAT_4 : STATE_FORMAT_5;
    struct run *r = mem_zalloc(sizeof(*r));
    prng_seed(&r->prng, seed * KV_TABLES + table);
    file_create(format);
    r->table = table;
    r->writer = kv_rows_writer_new(db);
    r->cursor = kv_rows_new(db, table);
    slots_make(r, longest[seed % 4]);
    for (int i = 0; i < ROUNDS && !r->failure; i++) {
        round_write(r);
        round_read(r, format);
    }
    is_str(r->failure ? r->failure : "", "", "seed %" PRIu64 ", table %d", seed, (int)table);
    for (size_t i = 0; i < r->count; i++)
        mem_free((void *)(uintptr_t)r->slots[i].s.row.key.data);
    kv_rows_free(r->cursor);
    kv_rows_writer_free(r->writer);
    mem_free(r);
    file_remove();
}

/* ---- density ---- */

/* The key has `common` equal bytes, then its number, then bytes of its own. */
static struct kv_stored numbered(unsigned n, size_t key_len, size_t common, size_t value_len)
{
    static uint8_t key[LIMIT_KEY_BYTES + 1];
    memcpy(key, noise + n % 1000, key_len);
    memset(key, 'k', common);
    snprintf((char *)key + common, 7, "%06u", n % 1000000);
    return (struct kv_stored){.row = {slice_of(key, key_len), slice_of(noise, value_len),
                                      .version = 1 + n, .created = 1 + n, .writes = 1}};
}

/* Puts or deletes the rows whose numbers leave these remainders. */
static void numbered_write(unsigned count, unsigned step, unsigned first, const size_t shape[3],
                           bool deletes)
{
    struct kv_rows_writer *w = kv_rows_writer_new(db);
    must(sq_exec(db, "BEGIN", nullptr) == 0);
    for (unsigned n = first; n < count; n += step) {
        const struct kv_stored s = numbered(n, shape[0], shape[1], shape[2]);
        must((deletes ? kv_rows_delete(w, KV_TABLE_KEYS, &s.row, nullptr, nullptr, nullptr)
                      : kv_rows_put(w, KV_TABLE_KEYS, &s, nullptr, nullptr, nullptr)) == 0);
    }
    must(kv_rows_finish(w, 0, nullptr) == 0 && sq_exec(db, "COMMIT", nullptr) == 0);
    kv_rows_writer_free(w);
}

static uint64_t used_bytes(void)
{
    return (uint64_t)(number("PRAGMA page_count") - number("PRAGMA freelist_count")) * PAGE_BYTES;
}

static void test_density(void)
{
    static const size_t shapes[][3] = {/* key, common prefix, value */
                                       {40, 0, 20},       {60, 0, 400},     {700, 0, 350},
                                       {1100, 0, 20},     {1400, 0, 0},     {2050, 0, 0},
                                       {4096, 0, 400},    {700, 690, 350},  {1100, 1090, 400},
                                       {2000, 1000, 400}, {4096, 4086, 400}};
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        const size_t *shape = shapes[i], own = shape[0] - shape[1] + shape[2] + 8;
        const unsigned count = (unsigned)(300000 / own);
        /* A block and its separator repeat the common prefix. */
        const uint64_t limit = shape[1] == 0 ? 115 : shape[1] < 1000 ? 125 : 175;
        file_create(STATE_FORMAT_5);
        const uint64_t empty = used_bytes();
        numbered_write(count, 1, 0, shape, false);
        const uint64_t share = (used_bytes() - empty) * 100 / (count * own);
        ok(share <= limit,
           "keys of %zu bytes, %zu in common, values of %zu: %" PRIu64 "%% of their bytes",
           shape[0], shape[1], shape[2], share);
        file_remove();
    }
}

static void test_merging(void)
{
    enum { COUNT = 10000, STEP = 25 };
    static const size_t shape[] = {40, 0, 60};
    file_create(STATE_FORMAT_5);
    numbered_write(COUNT, 1, 0, shape, false);
    const int64_t full = number("SELECT count(*) FROM blocks");
    for (unsigned i = 1; i < STEP; i++)
        numbered_write(COUNT, STEP, i, shape, true);
    ok(number("SELECT count(*) FROM blocks") <= 3 * full / STEP, "underfull blocks merge");
    for (unsigned i = 1; i < STEP; i++)
        numbered_write(COUNT, STEP, i * 7 % STEP, shape, false);
    ok(number("SELECT count(*) FROM blocks") <= full * 3 / 2,
       "blocks that have grown are at least two thirds full");
    numbered_write(COUNT, 1, 0, shape, true);
    is_i64(number("SELECT (SELECT count(*) FROM blocks) + count(*) FROM block_starts"), 0,
           "an empty table has no block");
    file_remove();
}

static uint64_t first_bit_of(const char *table)
{
    char sql[96];
    snprintf(sql, sizeof(sql), "SELECT rootpage FROM sqlite_schema WHERE name='%s'", table);
    return (uint64_t)(number(sql) - 1) * PAGE_BYTES * 8;
}

/* The table kv is intact, but unused. */
static void test_both_layouts_damaged(void)
{
    static const size_t shape[] = {40, 0, 60};
    char path[4096];
    struct kv_stored found;
    file_create(STATE_FORMAT_5);
    numbered_write(10, 1, 0, shape, false);
    const uint64_t used = first_bit_of("block_starts"), unused = first_bit_of("system");
    number("PRAGMA wal_checkpoint(TRUNCATE)");
    sq_close(db);
    store_flip_bit(dir, "kv.1.db", used);
    store_flip_bit(dir, "kv.1.db", unused);
    snprintf(path, sizeof(path), "%s/kv.1.db", dir);
    must(sq_open(path, SQ_WRITE | SQ_SUMS, &db, nullptr) == 0);
    struct kv_rows *c = kv_rows_new(db, KV_TABLE_KEYS);
    const struct kv_stored written = numbered(0, shape[0], shape[1], shape[2]);
    is_i64(kv_rows_get(c, written.row.key, KV_PARTS_VALUE, &found, nullptr), ERR_CORRUPT,
           "damage to both layouts does not make a row absent");
    kv_rows_free(c);
    file_remove();
}

int main(void)
{
    const char *seeds = getenv("RAFTKV_SEEDS");
    const uint64_t first = test_seed(), count = seeds ? strtoull(seeds, nullptr, 10) : SEEDS;
    struct prng p;
    prng_seed(&p, 1);
    prng_fill(&p, noise, sizeof(noise));
    for (uint64_t seed = first; seed < first + count; seed++)
        for (enum kv_table table = 0; table < KV_TABLES; table++)
            test_model(seed, table);
    test_density();
    test_merging();
    test_both_layouts_damaged();
    return done();
}
