/*
 * A bit flipped anywhere in kv.db and in its WAL. (Those of raft.db are in store_damage.c, of its
 * WAL in store_wal.c, of a snapshot in store_snapshot.c.)
 *
 * In the WAL it takes what is behind it: the state is that of an earlier flush, and the log replays
 * the rest. In the file it is refused at the start, or an error when its page is read, or harmless
 * (the page is not in use). Nothing ever differs without a word.
 *
 *     RAFTKV_FLIPS=N    bits of each file, spread over all of it (default: 400)
 */
#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/store/sqlite/joined_io.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/wal_seal.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_store.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { FLIPS = 400, ENTRIES = 260, MORE = 60 };
enum { FRAME_BYTES = WAL_FRAME_HEADER_BYTES + PAGE_BYTES };

/* The same twice: one stops at what is in the file, the other goes on to what is in the WAL. */
struct right {
    struct kv_rig early, late;
};

enum verdict { REFUSED, AS_WRITTEN, EARLIER, WRONG };

static void flush_to(struct kv_writer *w, struct kv_rig *rig)
{
    struct digest digest;
    uint64_t keys;
    struct err err = {};
    for (const struct memtable *m; (m = state_freeze(rig->state)) != nullptr;) {
        if (w)
            must(kv_writer_flush(w, m, &digest, &keys, &err) == 0);
        kv_rig_flush_oldest(rig);
    }
}

/* `crashed` ends with the last flush in the WAL, `closed` with everything in the file and no
 * WAL. */
static void make(const char *crashed, const char *closed, struct right *r)
{
    struct state_options options = kv_rig_options();
    struct data_dir *dir;
    struct kv_writer *w;
    struct err err = {};
    struct prng p, same;
    raft_index checkpointed = 0;
    const char *path = store_fresh_path("made");
    prng_seed(&p, test_seed());
    same = p;
    kv_rig_init(&r->early, &options);
    kv_rig_init(&r->late, &options);
    must(data_dir_open(path, &dir, &err) == 0);
    must(kv_store_prepare(dir, 1, true, &err) == 0);
    must(kv_writer_open(dir, 1, nullptr, &w, &err) == 0);
    store_apply_random(&r->early, &same, ENTRIES);
    store_apply_random(&r->late, &p, ENTRIES);
    flush_to(nullptr, &r->early);
    flush_to(w, &r->late);
    must(kv_writer_checkpoint(w, &checkpointed, &err) == 0 && checkpointed == ENTRIES);
    store_apply_random(&r->late, &p, MORE);
    flush_to(w, &r->late);
    store_copy_dir(path, crashed);
    must(kv_writer_checkpoint(w, &checkpointed, &err) == 0 && checkpointed == ENTRIES + MORE);
    kv_writer_close(w);
    data_dir_close(dir);
    store_copy_dir(path, closed);
    char wal[600];
    snprintf(wal, sizeof(wal), "%s/kv.1.db-wal", closed);
    must(unlink(wal) == 0 || errno == ENOENT);
}

static enum verdict judge_open(struct kv_writer *w, struct kv_reader *reader, struct right *r,
                               const char **what)
{
    *what = store_kv_differs_open(w, reader, r->late.map);
    if (!*what)
        return AS_WRITTEN;
    if (!store_kv_differs_open(w, reader, r->early.map))
        return EARLIER;
    return strncmp(*what, "reading", 7) == 0 ? REFUSED : WRONG;
}

static enum verdict judge(const char *path, struct right *r, const char **what)
{
    struct data_dir *dir;
    struct kv_writer *w = nullptr;
    struct kv_reader *reader = nullptr;
    struct err err = {};
    enum verdict verdict = REFUSED;
    must(data_dir_open(path, &dir, &err) == 0);
    int code = kv_store_prepare(dir, 1, false, &err);
    if (code == 0)
        code = kv_writer_open(dir, 1, nullptr, &w, &err);
    if (code == 0)
        code = kv_reader_open(dir, 1, &reader, &err);
    if (code == 0) {
        verdict = judge_open(w, reader, r, what);
    } else if (!strstr(err.text, "kv.1.db")) {
        *what = "refused, but the file is not named";
        verdict = WRONG;
    }
    if (reader)
        kv_reader_close(reader);
    if (w)
        kv_writer_close(w);
    data_dir_close(dir);
    return verdict;
}

/* The header whole, the rest at random within equal parts, so that no region is left out. */
static void flip_all(const char *whole, const char *file, struct right *r, unsigned flips,
                     unsigned counts[WRONG + 1])
{
    const char *path = store_fresh_path("rot"), *what = "";
    uint64_t bits = store_file_bytes(whole, file) * 8;
    struct prng p;
    prng_seed(&p, test_seed() + 1);
    for (unsigned i = 0; i < flips; i++) {
        uint64_t part = bits / flips, bit = i * part + prng_below(&p, part);
        if (i < flips / 8)
            bit = prng_below(&p, 100 * 8); /* the headers are small, and have much to say */
        store_copy_dir(whole, path);
        store_flip_bit(path, file, bit);
        enum verdict v = judge(path, r, &what);
        counts[v]++;
        if (v == WRONG)
            diag("%s, bit %" PRIu64 " of byte %" PRIu64 ": %s", file, bit % 8, bit / 8, what);
        store_remove_dir(path);
    }
}

/* Nobody reads a free page. SQLite's header has the number of pages at byte 28, and of free ones at 36. */
static unsigned percent_in_use(const char *dir)
{
    char path[4096];
    uint32_t header[10] = {};
    snprintf(path, sizeof(path), "%s/kv.1.db", dir);
    FILE *f = fopen(path, "rbe");
    must(f && fread(header, sizeof(header), 1, f) == 1 && fclose(f) == 0);
    return 100 - 100 * ntohl(header[9]) / ntohl(header[7]);
}

/* The flush has more pages than one joined write takes, so its checkpoint writes some before it reads the last. */
static void flush_more(struct store_file *f, struct right *r, struct prng *p)
{
    static char key[16], value[2 * JOINED_BYTES];
    memset(value, 'x', sizeof(value) - 1);
    snprintf(key, sizeof(key), "large%u", (unsigned)r->late.index);
    store_apply_random(&r->late, p, MORE);
    kv_rig_apply(&r->late, make_put(key, value));
    flush_to(f->writer, &r->late);
}

/* Leaves two flushes in the WAL of an open file: one up to the early state, and one up to the late. */
static void flush_twice(struct store_file *f, struct right *r)
{
    struct state_options options = kv_rig_options();
    struct prng p, same;
    prng_seed(&p, test_seed());
    same = p;
    kv_rig_init(&r->early, &options);
    kv_rig_init(&r->late, &options);
    store_file_open(f);
    store_apply_random(&r->early, &same, ENTRIES);
    store_apply_random(&r->late, &p, ENTRIES);
    flush_to(nullptr, &r->early);
    flush_to(f->writer, &r->late);
    store_file_checkpoint(f);
    store_apply_random(&r->early, &same, 2);
    store_apply_random(&r->late, &p, 2);
    flush_to(nullptr, &r->early);
    flush_to(f->writer, &r->late);
    flush_more(f, r, &p);
}

static uint64_t newest_frame_end(struct store_file *f)
{
    return WAL_HEADER_BYTES + kv_writer_wal_bytes(f->writer) / PAGE_BYTES * FRAME_BYTES;
}

static void test_flip_in_open_wal(void)
{
    static struct right r;
    struct store_file f = {};
    struct err err = {};
    raft_index checkpointed;
    const char *what = "", *copy = store_fresh_path("after");
    flush_twice(&f, &r);
    const uint64_t bit = (newest_frame_end(&f) - 100) * 8;
    store_flip_bit(f.path, "kv.1.db-wal", bit);
    is_i64(kv_writer_checkpoint(f.writer, &checkpointed, &err), ERR_CORRUPT,
           "a checkpoint does not give a damaged frame a valid checksum");
    has_str(err.text, "kv.1.db-wal: a frame is damaged", "the WAL is named");
    store_copy_dir(f.path, copy);
    is_i64(judge(copy, &r, &what), REFUSED, "the next start refuses the half-written file");
    store_copy_dir(f.path, copy);
    store_flip_bit(copy, "kv.1.db-wal", bit);
    is_i64(judge(copy, &r, &what), AS_WRITTEN, "but loses nothing if only that read was wrong");
    store_file_close(&f);
    kv_rig_release(&r.early);
    kv_rig_release(&r.late);
}

static void test_cut_after_checkpoint(void)
{
    static struct right r;
    struct store_file f = {};
    const char *what = "", *copy = store_fresh_path("cut");
    flush_twice(&f, &r);
    uint64_t end = newest_frame_end(&f);
    store_file_checkpoint(&f);
    for (uint64_t lost = 1; lost <= FRAME_BYTES; lost += FRAME_BYTES - 1) {
        store_copy_dir(f.path, copy);
        store_cut_file(copy, "kv.1.db-wal", end - lost);
        ok(judge(copy, &r, &what) != WRONG,
           "a WAL that lacks %" PRIu64 " bytes is not mixed with the newer file", lost);
        store_remove_dir(copy);
    }
    store_file_close(&f);
    kv_rig_release(&r.early);
    kv_rig_release(&r.late);
}

static void flush_into_empty_wal(struct store_file *f, struct right *r)
{
    struct prng p;
    prng_seed(&p, test_seed() + 2);
    flush_twice(f, r);
    store_file_reopen(f);
    flush_more(f, r, &p);
}

static int open_writer(const char *path)
{
    struct data_dir *dir;
    struct kv_writer *w = nullptr;
    must(data_dir_open(path, &dir, nullptr) == 0);
    int code = kv_writer_open(dir, 1, nullptr, &w, nullptr);
    kv_writer_close(w);
    data_dir_close(dir);
    return code;
}

/* Only a verification reads the damaged table. A frame has a wrong checksum while a flush writes it again. */
static void test_kill_in_flush(void)
{
    static struct right r;
    struct store_file f = {};
    const char *copy = store_fresh_path("killed");
    flush_into_empty_wal(&f, &r);
    uint64_t end = newest_frame_end(&f);
    int64_t page =
        store_file_number(&f, "SELECT rootpage FROM sqlite_schema WHERE name='sessions'");
    for (int complete = 0; complete <= 1; complete++) {
        store_copy_dir(f.path, copy);
        store_flip_bit(copy, "kv.1.db", ((uint64_t)page * PAGE_BYTES - 100) * 8);
        store_flip_bit(copy, "kv.1.db-wal", (end - FRAME_BYTES - 100) * 8);
        store_cut_file(copy, "kv.1.db-wal", complete ? end : end - FRAME_BYTES);
        is_i64(open_writer(copy), complete ? ERR_CORRUPT : 0, "%s",
               complete ? "the loss of a complete flush makes a start verify the file"
                        : "a kill in a flush does not");
    }
    store_file_close(&f);
    kv_rig_release(&r.early);
    kv_rig_release(&r.late);
}

static void test_cut_in_checkpoint(void)
{
    static struct right r;
    struct store_file f = {};
    raft_index checkpointed;
    const char *copy = store_fresh_path("half");
    flush_into_empty_wal(&f, &r);
    store_cut_file(f.path, "kv.1.db-wal", newest_frame_end(&f) - FRAME_BYTES);
    is_i64(kv_writer_checkpoint(f.writer, &checkpointed, nullptr), ERR_CORRUPT,
           "a checkpoint misses the last frame");
    store_copy_dir(f.path, copy);
    is_i64(open_writer(copy), ERR_CORRUPT, "the next start does not take that for a kill");
    store_file_close(&f);
    kv_rig_release(&r.early);
    kv_rig_release(&r.late);
}

int main(void)
{
    const char *text = getenv("RAFTKV_FLIPS"), *what = "", *crashed = store_fresh_path("crashed"),
               *closed = store_fresh_path("closed");
    unsigned flips = text ? (unsigned)strtoul(text, nullptr, 10) : FLIPS;
    unsigned file[WRONG + 1] = {}, wal[WRONG + 1] = {};
    static struct right r;
    make(crashed, closed, &r);
    must(flips > 8 && store_file_bytes(crashed, "kv.1.db-wal") > 8192);
    flip_all(crashed, "kv.1.db-wal", &r, flips, wal);
    flip_all(closed, "kv.1.db", &r, flips, file);
    is_i64(judge(crashed, &r, &what), AS_WRITTEN, "what was in the WAL is read (%s)", what);
    is_i64(judge(closed, &r, &what), AS_WRITTEN, "what is in the file is read (%s)", what);
    is_u64(wal[WRONG], 0, "WAL: %u as written, %u as of an earlier flush, %u refused",
           wal[AS_WRITTEN], wal[EARLIER], wal[REFUSED]);
    ok(wal[EARLIER] > 0, "what is behind a bad frame is gone");
    is_u64(file[WRONG], 0, "file: %u as written, %u refused", file[AS_WRITTEN] + file[EARLIER],
           file[REFUSED]);
    unsigned used = percent_in_use(closed);
    ok(file[REFUSED] > flips * used / 100 * 3 / 4,
       "most flips in the %u %% of pages in use were reported", used);
    kv_rig_release(&r.early);
    kv_rig_release(&r.late);
    test_flip_in_open_wal();
    test_cut_after_checkpoint();
    test_kill_in_flush();
    test_cut_in_checkpoint();
    return done();
}
