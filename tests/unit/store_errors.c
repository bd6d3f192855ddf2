/*
 * Errors that the system tells only once: a page that could not be written out is told to whoever
 * waits for it next, and counts as written from then on. None may be passed over, or what was
 * acknowledged is gone with the power.
 */
#include <errno.h>
#include <inttypes.h>
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/store_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

/* ---- a layer underneath SQLite and everything of ours ---- */

static ssize_t (*system_pwrite)(int fd, const void *data, size_t len, off_t offset);
static int quota_errnum; /* what writing is told */

static ssize_t quota_pwrite(int fd, const void *data, size_t len, off_t offset)
{
    if (quota_errnum == 0)
        return system_pwrite(fd, data, len, offset);
    errno = quota_errnum;
    return -1;
}

/* Before the first store is opened, which puts its own layer on top. */
static void install_quota(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");
    sqlite3_syscall_ptr own = vfs->xGetSystemCall(vfs, "pwrite64");
    must(own);
    system_pwrite = (ssize_t (*)(int, const void *, size_t, off_t))own;
    must(vfs->xSetSystemCall(vfs, "pwrite64", (sqlite3_syscall_ptr)quota_pwrite) == SQLITE_OK);
}

/* ---- the log and the state of a member ---- */

struct member {
    struct data_dir *dir;
    struct log_store *log;
    struct kv_writer *kv;
};

static int try_start(struct member *m, const char *path, struct err *err)
{
    struct log_store_state state;
    int code = data_dir_open(path, &m->dir, err);
    if (code == 0)
        code = log_store_open(m->dir, "n", &m->log, &state, err);
    if (code == 0)
        code = kv_store_prepare(m->dir, 1, true, err);
    if (code == 0)
        code = kv_writer_open(m->dir, 1, nullptr, &m->kv, err);
    return code;
}

static void start(struct member *m, const char *path)
{
    struct err err = {};
    int code = try_start(m, path, &err);
    if (code)
        diag("%s", err.text);
    must(code == 0);
}

static void stop(struct member *m)
{
    kv_writer_close(m->kv);
    log_store_close(m->log, nullptr);
    data_dir_close(m->dir);
    *m = (struct member){};
}

/* A megabyte, so that slices of them go out before a sync. */
static void put_many(struct kv_rig *rig, char content)
{
    enum { ROWS = 100, VALUE_BYTES = 10000 };
    char key[16], *value = mem_alloc(VALUE_BYTES);
    memset(value, content, VALUE_BYTES);
    for (unsigned i = 0; i < ROWS; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        kv_rig_apply(rig, (struct command){.op = COMMAND_PUT,
                                           .key = slice_str(key),
                                           .value = slice_of(value, VALUE_BYTES)});
    }
    mem_free(value);
}

/* The memtable stays in the write buffer, so that it can be tried again. */
static int flush(struct member *m, struct kv_rig *rig, raft_index *checkpointed, struct err *err)
{
    struct digest digest;
    uint64_t keys;
    struct kv_image image;
    const struct memtable *t = state_oldest_frozen(rig->state);
    must(kv_writer_image(m->kv, &image, err) == 0);
    mem_free(image.sessions);
    int code = 0;
    if (image.image.applied < rig->index)
        code = kv_writer_flush(m->kv, t ? t : state_freeze(rig->state), &digest, &keys, err);
    return code ? code : kv_writer_checkpoint(m->kv, checkpointed, err);
}

/* Every place at which a flush or its checkpoint waits for the disk fails once, and says that all
 * is well from then on. Tried again until it succeeds, or until the process would end; then the
 * power is lost. The log is cut behind a checkpoint, so that must be there. */
static void test_state(const char *operation)
{
    struct kv_rig rig;
    struct state_options options = kv_rig_options();
    struct err err = {};
    bool hit = true, good = true;
    uint64_t after = 0;
    options.memtable_bytes_max = 1 << 30;
    for (; hit && good; after++) {
        struct member m;
        const char *path = store_fresh_path("state");
        raft_index checkpointed = 0;
        char rule[64];
        int code = ERR_IO;
        kv_rig_init(&rig, &options);
        start(&m, path);
        put_many(&rig, 'a');
        must(flush(&m, &rig, &checkpointed, &err) == 0 && checkpointed == rig.index);
        kv_rig_flush(&rig);
        put_many(&rig, 'b');
        snprintf(rule, sizeof(rule), "kv %s error after=%" PRIu64 " count=1", operation, after);
        uint64_t calls = test_vfs_calls(operation);
        must(test_vfs_rules(rule, &err) == 0);
        for (int tries = 0; tries < 3 && code != 0; tries++)
            code = flush(&m, &rig, &checkpointed, &err);
        hit = test_vfs_calls(operation) - calls > after;
        must(test_vfs_rules("", &err) == 0);
        if (code == 0) { /* one more, with which the WAL begins anew */
            kv_rig_flush(&rig);
            kv_rig_apply(&rig, make_put("last", "value"));
            must(flush(&m, &rig, &checkpointed, &err) == 0);
        }
        must(test_vfs_rules("* any powerloss", &err) == 0);
        data_dir_sync(m.dir, &err);
        stop(&m);
        test_vfs_restart();
        struct kv_image image;
        start(&m, path);
        must(kv_writer_image(m.kv, &image, &err) == 0);
        mem_free(image.sessions);
        kv_rig_flush(&rig);
        stop(&m);
        must(data_dir_open(path, &m.dir, &err) == 0);
        const char *what =
            checkpointed == rig.index ? store_kv_differs(m.dir, 1, rig.map) : "not checkpointed";
        data_dir_close(m.dir);
        good = code == 0 ? what == nullptr : image.image.applied >= checkpointed;
        good = good && (!hit || code == ERR_IO);

        if (!good)
            diag("after=%" PRIu64 ": the flush gave %d, then: %s", after, code,
                 what ? what : "same");
        kv_rig_release(&rig);
        store_remove_dir(path);
    }
    ok(good && after > 2, "kv.db: a failed %s is told, and final (%" PRIu64 " places)", operation,
       after - 1);
}

/* True if the log has `word`. */
static bool stop_says(struct member *m, const char *word)
{
    char text[1024] = "";
    int ends[2], saved = dup(STDERR_FILENO);
    must(saved >= 0 && pipe(ends) == 0 && dup2(ends[1], STDERR_FILENO) >= 0);
    stop(m);
    must(dup2(saved, STDERR_FILENO) >= 0);
    close(saved);
    close(ends[1]);
    must(read(ends[0], text, sizeof(text) - 1) >= 0);
    close(ends[0]);
    return strstr(text, word) != nullptr;
}

/* A second sync would succeed, and the WAL be moved and deleted on its word. */
static void test_stop(void)
{
    struct member m;
    struct kv_rig rig;
    struct state_options options = kv_rig_options();
    struct digest digest;
    uint64_t keys;
    const char *path = store_fresh_path("stop");
    kv_rig_init(&rig, &options);
    start(&m, path);
    kv_rig_apply(&rig, make_put("key", "value"));
    must(kv_writer_flush(m.kv, state_freeze(rig.state), &digest, &keys, nullptr) == 0);
    must(test_vfs_rules("kv sync error count=1", nullptr) == 0);
    ok(stop_says(&m, "kv.1.db"), "a sync that fails at a stop is logged");
    must(test_vfs_rules("", nullptr) == 0);
    ok(store_file_bytes(path, "kv.1.db-wal") > 0, "a sync that fails at a stop is not tried again");
    kv_rig_release(&rig);
}

/* The sync of a commit in the WAL of `file` fails: only the page cache has it. */
static void fail_wal_sync(const char *path, const char *file, struct kv_rig *rig)
{
    static const uint8_t data[20000] = {1};
    struct member m;
    struct digest digest;
    uint64_t keys;
    char rule[64];
    start(&m, path);
    struct entry *e = store_entry(1, 1, 3000);
    struct log_write w = {.hard_state = true, .hard.term = 1, .entries = &e, .entry_count = 1};
    must(log_store_write(m.log, &w, 1, nullptr) == 0);
    entry_unref(e);
    stop(&m);
    start(&m, path);
    w.hard.term = 2; /* the WAL's header has a sync of its own */
    w.entry_count = 0;
    must(log_store_write(m.log, &w, 1, nullptr) == 0);
    kv_rig_apply(rig, (struct command){.op = COMMAND_PUT,
                                       .key = slice_str("key"),
                                       .value = slice_of(data, sizeof(data))});
    must(kv_writer_flush(m.kv, state_freeze(rig->state), &digest, &keys, nullptr) == 0);
    kv_rig_flush(rig);
    snprintf(rule, sizeof(rule), "%s-wal sync error count=1", file);
    must(test_vfs_rules(rule, nullptr) == 0);
    raft_index index;
    if (strcmp(file, "raft.db") == 0) {
        e = store_entry(2, 2, sizeof(data));
        w.entry_count = 1;
        must(log_store_write(m.log, &w, 1, nullptr) == ERR_IO);
        entry_unref(e);
    } else {
        must(kv_writer_checkpoint(m.kv, &index, nullptr) == ERR_IO);
    }
    stop(&m);
}

/* The next start moves that WAL into the file, and loses its power before the file is synced. */
static void test_cached_wal(const char *file)
{
    struct state_options options = kv_rig_options();
    struct err err = {};
    const char *what = nullptr;
    for (int seed = 1; seed <= 8 && !what; seed++) {
        struct member m = {};
        struct kv_rig rig;
        char rule[96];
        const char *path = store_fresh_path("cached-wal");
        kv_rig_init(&rig, &options);
        fail_wal_sync(path, file, &rig);
        snprintf(rule, sizeof(rule), "%s sync powerloss after=%d seed=%d", file, 1 + seed % 2,
                 seed);
        must(test_vfs_rules(rule, nullptr) == 0);
        must(try_start(&m, path, &err) != 0 && test_vfs_dead());
        stop(&m);
        test_vfs_restart();
        what = try_start(&m, path, &err) ? err.text : nullptr;
        kv_writer_close(m.kv);
        m.kv = nullptr;
        if (!what)
            what = store_kv_differs(m.dir, 1, rig.map);
        stop(&m);
        kv_rig_release(&rig);
        store_remove_dir(path);
    }
    ok(!what, "%s: a WAL whose sync failed is durable before a start moves it", file);
    if (what)
        diag("%s", what);
}

/* ---- files outside of SQLite ---- */

static void test_plain(void)
{
    struct data_dir *dir;
    struct plain_file f;
    struct err err = {};
    must(data_dir_open(store_fresh_path("plain"), &dir, &err) == 0);
    must(plain_open(&f, dir, "file", true, &err) == 0);
    must(plain_write(&f, 0, "text", 4, &err) == 0);
    must(test_vfs_rules("file writeback error count=1", &err) == 0);
    plain_write_back(&f);
    is_i64(plain_sync(&f, &err), ERR_IO, "a sync has the error of the write-back before it");
    is_i64(plain_sync(&f, &err), ERR_IO, "and keeps it");
    must(plain_truncate(&f, 0, &err) == 0);
    is_i64(plain_sync(&f, &err), 0, "until nothing is left of what was written");
    must(test_vfs_rules("file sync error count=1", &err) == 0);
    for (int i = 0; i < WRITE_BACKS_A_SYNC; i++)
        plain_write_back(&f);
    must(test_vfs_rules("", &err) == 0);
    is_i64(plain_sync(&f, &err), ERR_IO,
           "a long file is synced on its way, and that error is kept");
    plain_close(&f);
    data_dir_close(dir);
    must(test_vfs_rules("", &err) == 0);
}

/* ---- a quota ---- */

static void test_quota(void)
{
    struct member m;
    struct kv_rig rig;
    struct state_options options = kv_rig_options();
    struct err err = {};
    raft_index checkpointed = 0;
    struct log_write term = {.hard_state = true, .hard.term = 1};
    options.memtable_bytes_max = 1 << 30;
    kv_rig_init(&rig, &options);
    start(&m, store_fresh_path("quota"));
    put_many(&rig, 'a');
    quota_errnum = EDQUOT;
    is_i64(log_store_write(m.log, &term, 1, &err), ERR_DISK_FULL,
           "raft.db: a quota that is used up is a full disk");
    is_i64(flush(&m, &rig, &checkpointed, &err), ERR_DISK_FULL, "kv.db: likewise");
    quota_errnum = 0;
    is_i64(log_store_write(m.log, &term, 1, &err), 0, "with more of it the same write succeeds");
    is_i64(flush(&m, &rig, &checkpointed, &err), 0, "and the same flush");
    kv_rig_release(&rig);
    stop(&m);
}

/* ---- another program in the files ---- */

/* Takes the WAL in, as sqlite3 does when it has looked into what a killed node has left. */
static void look_from_outside(const char *dir)
{
    char file[4096];
    sqlite3 *db;
    snprintf(file, sizeof(file), "%s/kv.1.db", dir);
    must(sqlite3_open_v2(file, &db, SQLITE_OPEN_READWRITE, "unix") == SQLITE_OK);
    must(sqlite3_exec(db, "SELECT count(*) FROM kv", nullptr, nullptr, nullptr) == SQLITE_OK);
    must(sqlite3_close(db) == SQLITE_OK);
    must(store_file_bytes(dir, "kv.1.db-wal") == 0);
}

/* A start puts the checksums back in the end, wherever an earlier one was ended by `fault`.
 * `hidden`: the WAL did not have page 1, and a later reader has left an empty one. */
static void test_reseal(const char *fault, bool hidden)
{
    struct kv_rig rig;
    struct state_options options = kv_rig_options();
    struct err err = {};
    struct member m;
    raft_index checkpointed = 0;
    uint64_t after = 0, pages = 0;
    const char *before = store_fresh_path("looked-at"), *what = nullptr;
    char rule[64];
    options.memtable_bytes_max = 1 << 30;
    kv_rig_init(&rig, &options);
    start(&m, before);
    put_many(&rig, 'a');
    must(flush(&m, &rig, &checkpointed, &err) == 0);
    kv_rig_flush(&rig);
    if (hidden) {
        put_many(&rig, 'b');
        must(flush(&m, &rig, &checkpointed, &err) == 0);
        kv_rig_flush(&rig);
    }
    must(test_vfs_rules("* any crash", &err) == 0);
    stop(&m);
    test_vfs_restart();
    look_from_outside(before);
    for (bool hit = true; hit && !what; after += 1 + after / 8) {
        const char *path = store_fresh_path("reseal");
        store_copy_dir(before, path);
        must(data_dir_open(path, &m.dir, &err) == 0);
        if (hidden)
            must(plain_create(m.dir, "kv.1.db-wal", &err) == 0 && data_dir_sync(m.dir, &err) == 0);
        snprintf(rule, sizeof(rule), "* any %s after=%" PRIu64, fault, after);
        must(test_vfs_rules(rule, &err) == 0);
        hit = kv_store_repair_checksums(m.dir, 1, &pages, &err) != 0;
        test_vfs_restart();
        if (kv_store_repair_checksums(m.dir, 1, &pages, &err) != 0)
            what = err.text;
        else
            what = store_kv_differs(m.dir, 1, rig.map);
        data_dir_close(m.dir);
        store_remove_dir(path);
    }
    ok(!what && after > 10, "pages have their checksums again, behind a %s anywhere", fault);
    if (what)
        diag("after=%" PRIu64 ": %s", after, what);
    kv_rig_release(&rig);
}

/* Killed at a write of a flush or its checkpoint, and somebody deletes the WAL: what is left is
 * whole, or refused. */
static void test_lost_wal(void)
{
    enum { KEPT_MAX = 64 };
    struct kv_rig rig;
    struct state_options options = kv_rig_options();
    struct err err = {};
    struct member m;
    raft_index checkpointed = 0;
    uint64_t pages = 0;
    unsigned refused = 0, old = 0, count = 0, wrong = 0;
    char *kept[KEPT_MAX], rule[64], wal[4096];
    const char *before = store_fresh_path("with-wal");
    options.memtable_bytes_max = 1 << 30;
    kv_rig_init(&rig, &options);
    start(&m, before);
    put_many(&rig, 'a');
    must(flush(&m, &rig, &checkpointed, &err) == 0);
    kv_rig_flush(&rig);
    stop(&m);
    put_many(&rig, 'b');
    for (uint64_t after = 0, hit = true; hit; after += 1 + after / 8) {
        const char *path = store_fresh_path("lost-wal");
        store_copy_dir(before, path);
        start(&m, path);
        snprintf(rule, sizeof(rule), "kv.1.db write crash after=%" PRIu64, after);
        must(test_vfs_rules(rule, &err) == 0);
        hit = flush(&m, &rig, &checkpointed, &err) != 0;
        must(hit || test_vfs_rules("* any crash", &err) == 0);
        stop(&m);
        test_vfs_restart();
        snprintf(wal, sizeof(wal), "%s/kv.1.db-wal", path);
        must(unlink(wal) == 0);
        must(data_dir_open(path, &m.dir, &err) == 0);
        bool whole = kv_store_repair_checksums(m.dir, 1, &pages, &err) == 0;
        bool is_old = whole && store_kv_differs(m.dir, 1, rig.map) == nullptr;
        data_dir_close(m.dir);
        refused += !whole;
        old += is_old;
        if (whole && !is_old && count < KEPT_MAX)
            kept[count++] = mem_strdup(path);
        else
            store_remove_dir(path);
    }
    kv_rig_flush(&rig);
    for (unsigned i = 0; i < count; i++) {
        must(data_dir_open(kept[i], &m.dir, &err) == 0);
        wrong += store_kv_differs(m.dir, 1, rig.map) != nullptr;
        data_dir_close(m.dir);
        store_remove_dir(kept[i]);
        mem_free(kept[i]);
    }
    ok(old > 0 && refused > 0 && count > 0 && wrong == 0,
       "without its WAL a state is the old one (%u), the new one (%u), or refused (%u); wrong: %u",
       old, count, refused, wrong);
    kv_rig_release(&rig);
}

int main(void)
{
    install_quota();
    test_lost_wal();
    test_reseal("crash", false);
    test_reseal("powerloss seed=3", false);
    test_reseal("crash", true);
    test_stop();
    test_cached_wal("kv.1.db");
    test_cached_wal("raft.db");
    test_state("writeback");
    test_state("sync");
    test_plain();
    test_quota();
    return done();
}
