/* A sector that cannot be read is damage like any other. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/repair/repair_record.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/sqlite/wal_seal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { SECTOR = 4096, ENTRIES = 12, PATH_BYTES = 1024 };

/* ---- the disk ---- */

static struct {
    ino_t inode;
    off_t at;
    bool flaky, failed; /* a flaky one fails every other read */
} bad;

ssize_t failing_pread(int fd, void *out, size_t len, off_t at) __asm__("pread");
ssize_t failing_pread64(int fd, void *out, size_t len, off_t at) __asm__("pread64");

/* As the kernel does, this first returns what lies before the sector. */
ssize_t failing_pread(int fd, void *out, size_t len, off_t at)
{
    struct stat st;
    if (fstat(fd, &st) != 0 || st.st_ino != bad.inode || st.st_size <= bad.at ||
        at >= bad.at + SECTOR || at + (off_t)len <= bad.at)
        return syscall(SYS_pread64, fd, out, len, at);
    if (at < bad.at)
        return syscall(SYS_pread64, fd, out, bad.at - at, at);
    bad.failed = !bad.flaky || !bad.failed;
    errno = EIO;
    return bad.failed ? -1 : syscall(SYS_pread64, fd, out, len, at);
}

ssize_t failing_pread64(int fd, void *out, size_t len, off_t at)
{
    return failing_pread(fd, out, len, at);
}

static const char *in(const char *dir, const char *name)
{
    static char path[PATH_BYTES];
    snprintf(path, sizeof(path), "%s/%s", dir, name);
    return path;
}

static void spoil(const char *dir, const char *name, uint64_t at)
{
    struct stat st;
    must(stat(in(dir, name), &st) == 0);
    bad.inode = st.st_ino;
    bad.at = (off_t)at;
}

static const char *copy_of(const char *dir)
{
    const char *copy = store_fresh_path("copy");
    bad.inode = 0;
    store_copy_dir(dir, copy);
    return copy;
}

/* ---- the log ---- */

/* Returns what a kill leaves, without an end mark. The first entries lie in a segment. */
static const char *killed_log(void)
{
    const char *path = store_fresh_path("log");
    struct data_dir *dir;
    struct log_store *log;
    struct log_store_state found;
    must(data_dir_open(path, &dir, nullptr) == 0 &&
         log_store_open(dir, "n", &log, &found, nullptr) == 0);
    for (raft_index i = 1; i <= ENTRIES; i++) {
        struct entry *e = store_entry(i, 1, 1500);
        const struct log_write w = {
            .hard_state = i == 1, .hard.term = 1, .entries = &e, .entry_count = 1};
        must(log_store_write(log, &w, 1, nullptr) == 0);
        entry_unref(e);
        must(i != ENTRIES / 2 || log_store_tidy(log, 1, false, nullptr) == 0);
    }
    const char *killed = copy_of(path);
    log_store_close(log, nullptr);
    data_dir_close(dir);
    return killed;
}

/* Returns the last index, or 0 for damage. */
static raft_index log_start(const char *path)
{
    struct data_dir *dir;
    struct log_store *log = nullptr;
    struct log_store_state found;
    struct err err = {};
    must(data_dir_open(path, &dir, nullptr) == 0);
    int code = log_store_open(dir, "n", &log, &found, &err);
    log_store_close(log, nullptr);
    data_dir_close(dir);
    if (code != 0 && !error_is_damage(&err))
        diag("%s", err.text);
    return code == 0 ? found.last_index : error_is_damage(&err) ? 0 : UINT64_MAX;
}

static void test_log(void)
{
    static const char *const files[] = {"raft.db", "raft.db-wal", "raft.db-segment-1",
                                        "raft.db-segment-1-wal"};
    const char *killed = killed_log();
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        unsigned sectors = 0, damaged = 0, whole = 0, retried = 0;
        for (uint64_t at = 0; at < store_file_bytes(killed, files[i]); at += SECTOR, sectors++) {
            const char *copy = copy_of(killed);
            spoil(copy, files[i], at);
            const raft_index last = log_start(copy);
            damaged += last == 0;
            whole += last == ENTRIES;
            bad.flaky = true;
            retried += log_start(copy) == ENTRIES;
            bad.flaky = false;
        }
        ok(damaged > 0 && damaged + whole == sectors,
           "each sector of %s is damage, or is not needed (%u of %u)", files[i], damaged, sectors);
        is_u64(retried, sectors, "and a single failure is none");
    }
}

/* SQLite's own recovery would fail too, but tools rely on the scan alone. */
static void test_scan(void)
{
    const char *killed = killed_log();
    const uint64_t bytes = store_file_bytes(killed, "raft.db-wal");
    struct wal_scan scan;
    bool good = true;
    for (uint64_t at = 0; at + 1024 < bytes; at += SECTOR) {
        spoil(killed, "raft.db-wal", at);
        good &= wal_scan(in(killed, "raft.db-wal"), 1024, &scan, nullptr) == ERR_CORRUPT;
    }
    ok(good, "no unreadable sector of a WAL passes for a torn tail");
    const uint64_t behind = (bytes / SECTOR + 2) * SECTOR;
    must(truncate(in(killed, "raft.db-wal"), (off_t)(behind + SECTOR)) == 0);
    spoil(killed, "raft.db-wal", behind);
    is_u64(log_start(killed), ENTRIES, "one behind its end does no harm");
}

/* Zeros in place of the sector would look like the end of the file, or like a file that was never written. */
static void test_scan_of_zeros(void)
{
    static uint8_t bytes[3 * SECTOR];
    const char *dir = copy_of(killed_log());
    struct wal_scan scan;
    store_write_file(dir, "wal", bytes, WAL_HEADER_BYTES);
    spoil(dir, "wal", 0);
    is_i64(wal_scan(in(dir, "wal"), SECTOR, &scan, nullptr), ERR_CORRUPT, "an unreadable header");
    store_write_file(dir, "wal", bytes, sizeof(bytes));
    spoil(dir, "wal", SECTOR);
    is_i64(wal_scan(in(dir, "wal"), SECTOR, &scan, nullptr), ERR_CORRUPT,
           "an unreadable frame after a header of zeros");

    dir = killed_log();
    must(wal_scan(in(dir, "raft.db-wal"), 1024, &scan, nullptr) == 0);
    spoil(dir, "raft.db-wal",
          WAL_HEADER_BYTES + (scan.committed - 1) * (WAL_FRAME_HEADER_BYTES + 1024));
    is_i64(wal_scan(in(dir, "raft.db-wal"), 1024, &scan, nullptr), ERR_CORRUPT,
           "a last frame that is unreadable as a whole");
}

/* ---- the state ---- */

static void flush_some(struct store_file *f, struct kv_rig *rig)
{
    static const char value[3000] = "value";
    char key[16];
    for (int i = 0; i < 4; i++) {
        snprintf(key, sizeof(key), "key%u", (unsigned)rig->index);
        kv_rig_apply(rig, (struct command){.op = COMMAND_PUT,
                                           .key = slice_str(key),
                                           .value = slice_of(value, sizeof(value))});
    }
    store_file_flush(f, state_freeze(rig->state));
    kv_rig_flush(rig);
}

/* Returns the applied index, or 0 for damage. */
static raft_index state_start(const char *path)
{
    struct data_dir *dir;
    struct kv_writer *w = nullptr;
    struct kv_image image = {};
    struct err err = {};
    uint64_t pages;
    must(data_dir_open(path, &dir, nullptr) == 0);
    int code = kv_store_repair_checksums(dir, 1, &pages, &err);
    code = code ? code : kv_writer_open(dir, 1, nullptr, &w, &err);
    code = code ? code : kv_writer_image(w, &image, &err);
    mem_free(image.sessions);
    kv_writer_close(w);
    data_dir_close(dir);
    return code == 0 ? image.image.applied : error_is_damage(&err) ? 0 : UINT64_MAX;
}

static void test_state(void)
{
    struct state_options options = kv_rig_options();
    struct store_file f;
    struct kv_rig rig;
    struct err err = {};
    kv_rig_init(&rig, &options);
    store_file_open(&f);
    flush_some(&f, &rig);
    store_file_reopen(&f);
    const raft_index checkpointed = rig.index;
    flush_some(&f, &rig);
    const char *killed = copy_of(f.path), *copy = copy_of(killed);
    spoil(copy, "kv.1.db", 0);
    is_u64(state_start(copy), 0, "the first page of a state is damage");
    bool good = true;
    for (uint64_t at = 0; at < store_file_bytes(killed, "kv.1.db-wal"); at += SECTOR) {
        spoil(copy = copy_of(killed), "kv.1.db-wal", at);
        good &= state_start(copy) == checkpointed;
    }
    ok(good, "a sector of its WAL costs only the flush, which the log repeats");

    store_file_checkpoint(&f);
    spoil(f.path, "kv.1.db", (uint64_t)4 * SECTOR);
    ok(kv_writer_scrub(f.writer, &(struct scrub_step){}, &err) == ERR_CORRUPT &&
           err.cause == CAUSE_WRONG_CHECKSUM && err.page == 5,
       "a scrub names an unreadable page, as it names a wrong one");
    struct snapshot_info info;
    err = (struct err){};
    ok(snapshot_take(f.dir, 1, nullptr, nullptr, &info, &err) == ERR_CORRUPT &&
           err.cause == CAUSE_WRONG_CHECKSUM && err.page == 5,
       "and so does a read by SQLite");
    has_str(err.text, "the disk cannot read it", "the message tells the two apart");
    bad.inode = 0;
    store_file_close(&f);
    kv_rig_release(&rig);
}

static void test_record(void)
{
    const char *path = store_fresh_path("record");
    struct data_dir *dir;
    struct repair_record r = {.repairs = 1};
    must(data_dir_open(path, &dir, nullptr) == 0 && repair_record_write(dir, &r, nullptr) == 0);
    spoil(path, REPAIR_RECORD_NAME, 0);
    ok(repair_record_read(dir, &r, nullptr) == 0 && r.repairs == 0,
       "an unreadable repair record counts as a damaged one");
    data_dir_close(dir);
}

int main(void)
{
    test_log();
    test_scan();
    test_scan_of_zeros();
    test_state();
    test_record();
    return done();
}
