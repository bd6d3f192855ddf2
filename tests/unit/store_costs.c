/*
 * Upper bounds on the rows and bytes that a fixed series of writes causes. They do not depend on timing, and
 * lie about a tenth above the present figures.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { APPEND = 16 };

/* Returns what this thread has passed to write calls, or 0 if the kernel does not count that. */
static uint64_t bytes_written(void)
{
    uint64_t bytes = 0;
    char line[64];
    FILE *f = fopen("/proc/thread-self/io", "re");
    while (f && fgets(line, sizeof(line), f))
        if (strncmp(line, "wchar: ", 7) == 0)
            bytes = strtoull(line + 7, nullptr, 10);
    if (f)
        fclose(f);
    return bytes;
}

/* ---- the log ---- */

struct log {
    const char *path;
    struct data_dir *dir;
    struct log_store *store;
    raft_index last;
};

static struct log log_open(void)
{
    struct log l = {.path = store_fresh_path("log")};
    struct log_store_state state;
    must(data_dir_open(l.path, &l.dir, nullptr) == 0);
    must(log_store_open(l.dir, "n", &l.store, &state, nullptr) == 0);
    return l;
}

static void log_close(struct log *l)
{
    must(log_store_close(l->store, nullptr) == 0);
    data_dir_close(l->dir);
}

static void append(struct log *l, uint32_t entry_bytes)
{
    struct entry *entries[APPEND];
    for (size_t i = 0; i < APPEND; i++)
        entries[i] = store_entry(++l->last, 1, entry_bytes);
    const struct log_write w = {
        .hard_state = l->last == APPEND, .hard.term = 1, .entries = entries, .entry_count = APPEND};
    must(log_store_write(l->store, &w, 1, nullptr) == 0);
    must(log_store_tidy(l->store, log_segment_bytes_default, false, nullptr) == 0);
    for (size_t i = 0; i < APPEND; i++)
        entry_unref(entries[i]);
}

static void test_log_rows(void)
{
    struct log l = log_open();
    char file[1024];
    int64_t rows = 0;
    sqlite3 *db;
    for (int i = 0; i < 10; i++)
        append(&l, 100);
    log_close(&l);
    snprintf(file, sizeof(file), "%s/raft.db", l.path);
    must(sq_open(file, SQ_READ, &db, nullptr) == 0);
    must(sq_integer(db, "SELECT count(*) FROM log", &rows, nullptr) == 0);
    sq_close(db);
    is_i64(rows, 10, "each append is one row");
}

/* Writes 32 MiB, of which the log keeps half. */
static void test_log_bytes(uint32_t entry_bytes, uint64_t most)
{
    enum { TOTAL = 32 << 20 };
    struct log l = log_open();
    const struct membership members = store_membership(1, 3);
    const raft_index kept = TOTAL / 2 / entry_bytes;
    struct log_store_stats stats;
    uint64_t before = bytes_written();
    while (l.last < 2 * kept) {
        append(&l, entry_bytes);
        if (l.last > kept && l.last % 1024 == 0)
            must(log_store_compact(l.store, l.last - kept, 1, &members, nullptr) == 0);
    }
    uint64_t each = (bytes_written() - before) / l.last;
    ok(each <= most, "the log writes %" PRIu64 " bytes for an entry of %u", each, entry_bytes);
    log_store_stats(l.store, &stats);
    ok(store_count_files(l.path, "raft.db-segment-1") == 0 && stats.file_bytes > TOTAL / 4 &&
           stats.file_bytes < TOTAL + TOTAL / 2,
       "compacted segments are deleted, and the others are counted");
    log_close(&l);
    store_remove_dir(l.path);
}

/* Each entry is a commit of its own. A third of a compressed one is random. */
static void test_lone_writes(uint32_t entry_bytes, bool compressed, uint64_t most)
{
    enum { WARM = 500, WRITES = 3000 };
    struct log l = log_open();
    struct prng p;
    uint64_t before = 0;
    prng_seed(&p, 1);
    while (l.last < WARM + WRITES) {
        struct entry *e = entry_alloc(RAFT_NORMAL, entry_bytes);
        memset(e->data, ' ', entry_bytes);
        prng_fill(&p, e->data, entry_bytes / 3);
        entry_seal(e);
        e = compressed ? entry_compress(e, slice_of(e->data, e->size)) : e;
        entry_place(e, ++l.last, 1);
        const struct log_write w = {
            .hard_state = l.last == 1, .hard.term = 1, .entries = &e, .entry_count = 1};
        must(log_store_write(l.store, &w, 1, nullptr) == 0);
        must(log_store_tidy(l.store, log_segment_bytes_default, false, nullptr) == 0);
        entry_unref(e);
        before = l.last == WARM ? bytes_written() : before;
    }
    const uint64_t each = (bytes_written() - before) / WRITES;
    ok(each <= most, "the log writes %" PRIu64 " bytes for a lone entry of %u", each, entry_bytes);
    log_close(&l);
    store_remove_dir(l.path);
}

/* ---- the state ---- */

static void apply(struct state *s, struct command c)
{
    struct apply_result result;
    struct entry *e = make_entry(&c, state_applied(s) + 1, 1);
    must(state_apply(s, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

static void flush(struct store_file *file, struct state *s)
{
    state_freeze(s);
    for (const struct memtable *m; (m = state_oldest_frozen(s)) != nullptr; state_flushed(s, m))
        store_file_flush(file, m);
    store_file_checkpoint(file);
}

/* Creates the keys, and then measures a flush that changes some bytes of each value. */
static void test_state_bytes(uint8_t format, size_t value_bytes, size_t changed, uint64_t most)
{
    enum { KEYS = 2000 };
    const struct state_options options = state_options_default;
    struct store_file file = {};
    struct kv_image image;
    uint8_t *value = mem_zalloc(value_bytes);
    uint64_t before = 0;
    struct prng p;
    prng_seed(&p, 1);
    store_file_open(&file);
    must(kv_writer_image(file.writer, &image, nullptr) == 0);
    struct state *s = state_new(&options, &file.base, &image.image);
    apply(s, (struct command){.op = COMMAND_UPGRADE, .format = format});
    for (int round = 0; round < 2; round++) {
        before = bytes_written();
        prng_fill(&p, value + (value_bytes - changed) / 2, changed);
        for (unsigned i = 0; i < KEYS; i++) {
            char key[16];
            snprintf(key, sizeof(key), "key%04u", i);
            apply(s, (struct command){.op = COMMAND_PUT,
                                      .key = slice_str(key),
                                      .value = slice_of(value, value_bytes)});
        }
        flush(&file, s);
    }
    uint64_t each = (bytes_written() - before) / KEYS;
    ok(each <= most, "the state writes %" PRIu64 " bytes for a value of %zu with %zu new ones",
       each, value_bytes, changed);
    state_free(s);
    store_file_close(&file);
    mem_free(image.sessions);
    mem_free(value);
}

int main(void)
{
    test_log_rows();
    if (bytes_written() == 0) {
        skip("bytes", "the kernel does not count the bytes that a thread writes");
        return done();
    }
    test_log_bytes(4000, 5100);
    test_log_bytes(600, 880);
    test_lone_writes(150, false, 1770);
    test_lone_writes(4000, true, 4150);
    test_state_bytes(STATE_FORMAT_4, 4000, 4000, 9300);
    test_state_bytes(STATE_FORMAT_4, 100, 100, 860);
    test_state_bytes(STATE_FORMAT_4, 100, 10, 660);
    test_state_bytes(STATE_FORMAT_5, 4000, 1200, 3300);
    test_state_bytes(STATE_FORMAT_5, 100, 100, 900);
    return done();
}
