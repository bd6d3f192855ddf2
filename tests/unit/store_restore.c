/*
 * A directory made from a backup: the same rows under another identity. Every byte of the file that
 * is wrong is noticed, and whatever call a crash or an error comes at, there is no member or a whole
 * one.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/version_jump.h"
#include "lib/store/backup/restore.h"
#include "lib/store/fault/test_vfs.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

static const struct digest cluster = {.hi = 0xc1, .lo = 0xc2};

struct backup {
    char path[600];
    struct snapshot_info info;
    uint64_t keys;
};

static void backup_make(struct backup *b, unsigned entries)
{
    struct state_options options = kv_rig_options();
    struct kv_rig rig;
    struct prng prng;
    struct data_dir *dir;
    struct kv_writer *writer;
    struct digest digest;
    prng_seed(&prng, entries);
    kv_rig_init(&rig, &options);
    must(data_dir_open(store_fresh_path("source"), &dir, nullptr) == 0);
    must(kv_store_prepare(dir, 1, true, nullptr) == 0);
    must(kv_writer_open(dir, 1, nullptr, &writer, nullptr) == 0);
    must(kv_writer_set_cluster(writer, cluster, nullptr) == 0);
    for (unsigned i = 0; i < entries; i++) {
        struct apply_result result;
        char key[24];
        snprintf(key, sizeof(key), "key %u", i % 50);
        struct command c = make_put(key, "some value");
        if (i % 7 == 0)
            c.client = slice_str("a client"), c.seq = i / 7 + 1;
        struct entry *e = make_entry(&c, ++rig.index, rig.term);
        must(state_apply(rig.state, e, &result, nullptr) == 0);
        entry_unref(e);
    }
    must(kv_writer_flush(writer, state_freeze(rig.state), &digest, &b->keys, nullptr) == 0);
    must(snapshot_take(dir, 1, nullptr, nullptr, &b->info, nullptr) == 0);
    snprintf(b->path, sizeof(b->path), "%s/snapshot.%" PRIu64 ".db", data_dir_path(dir),
             b->info.index);
    kv_writer_close(writer);
    data_dir_close(dir);
    kv_rig_release(&rig);
}

/* As a node starts. NULL, or what is not as it must be. */
static const char *start(const char *path, const struct backup *b, struct err *err)
{
    struct data_dir *dir = nullptr;
    struct log_store *log = nullptr;
    struct log_store_state s = {};
    struct kv_writer *w = nullptr;
    struct kv_image image = {};
    uint64_t resealed;
    const char *what = nullptr;
    int code = data_dir_open(path, &dir, err);
    if (code == 0)
        code = log_store_open(dir, "node9", &log, &s, err);
    if (code == 0 && s.unnamed)
        code = restore_check_start(dir, &s, err);
    if (code == 0)
        code = kv_store_ready(dir, s.kv_generation, s.snapshot_index == 0, err);
    if (code == 0)
        code = kv_store_repair_checksums(dir, s.kv_generation, &resealed, err);
    if (code == 0 && s.unnamed)
        code = restore_settle(log, &s, "node9", "http://a:1", err);
    if (code == 0)
        code = kv_writer_open(dir, s.kv_generation, &s.cluster_id, &w, err);
    if (code == 0)
        code = kv_writer_image(w, &image, err);
    const struct membership *m = &image.image.membership;
    if (code)
        what = "the start";
    else if (!digest_equal(image.digest, b->info.state_digest) || image.keys != b->keys)
        what = "the rows";
    else if (image.image.session_count != 0)
        what = "sessions";
    else if (digest_equal(s.cluster_id, cluster) || digest_equal(s.cluster_id, (struct digest){}))
        what = "the cluster's id";
    else if (image.image.applied != s.snapshot_index || s.last_index != s.snapshot_index ||
             image.image.applied_term != s.snapshot_term || s.hard.term != s.snapshot_term ||
             image.image.origin.after != b->info.index ||
             image.image.origin.begins != s.snapshot_index)
        what = "indexes and terms";
    else if (!membership_equal(m, &s.snapshot_membership) || m->configuration.count != 1 ||
             m->addresses[0].id != s.member_id || strcmp(m->addresses[0].name, "node9") != 0)
        what = "the membership";
    mem_free(image.sessions);
    kv_writer_close(w);
    log_store_close(log, nullptr);
    data_dir_close(dir);
    return what;
}

static void test_restored(void)
{
    struct backup b;
    struct restored r, again;
    struct err err = {};
    backup_make(&b, 200);
    const char *path = store_fresh_path("restored");
    kv_version clock = version_jump_clock(clock_wall_ms(), 0);
    is_i64(restore_state(b.path, path, &r, &err), 0, "restored");
    ok(r.after == b.info.index && r.begins >= clock && r.begins < JUMP_LONG_VERSION &&
           r.keys == b.keys,
       "it says from where to where");
    is_i64(restore_state(b.path, path, &again, &err), ERR_USAGE, "not a second time: %s", err.text);
    const char *what = start(path, &b, &err);
    ok(!what, "the same rows, without sessions, under another identity (%s)", what ? what : "all");
    ok(!start(path, &b, &err), "and at the next start");
    is_i64(restore_state(b.path, path, &again, &err), ERR_USAGE, "a node's data stays: %s",
           err.text);
    ok(strstr(err.text, "node9"), "and is named");
    const char *second = store_fresh_path("second");
    must(restore_state(b.path, second, &again, &err) == 0);
    ok(again.begins > r.begins && !digest_equal(again.cluster_id, r.cluster_id),
       "the same backup makes another cluster, at a later index");
    char file[600];
    snprintf(file, sizeof(file), "%s/kv.2.db", second);
    while (version_jump_clock(clock_wall_ms(), 0) <= again.begins)
        continue; /* a restore in the same millisecond would find the file ahead of the clock */
    is_i64(restore_state(file, store_fresh_path("third"), &again, &err), 0,
           "what a stopped node has can be restored as well");
    is_i64(restore_state("/nowhere", store_fresh_path("none"), &r, &err), ERR_NOT_FOUND, "%s",
           err.text);
}

/* An interrupted restore is no member; a node says so, and another restore goes on. */
static void test_unfinished(void)
{
    struct backup b;
    struct restored r;
    struct err err = {};
    struct data_dir *dir;
    struct log_store *log;
    struct log_store_state s;
    const char *path = store_fresh_path("unfinished");
    backup_make(&b, 20);
    must(data_dir_open(path, &dir, &err) == 0);
    must(log_store_open(dir, LOG_STORE_UNNAMED, &log, &s, &err) == 0);
    must(log_store_close(log, &err) == 0);
    data_dir_close(dir);
    ok(start(path, &b, &err) && strstr(err.text, "not finished"), "no start: %s", err.text);
    is_i64(restore_state(b.path, path, &r, &err), 0, "restored after all");
    ok(!start(path, &b, &err), "and whole");
}

static void test_every_byte(void)
{
    struct backup b;
    struct restored r;
    struct err err = {};
    uint64_t seen = 0;
    backup_make(&b, 60);
    const char *path = store_fresh_path("never");
    FILE *f = fopen(b.path, "r+e");
    must(f);
    setbuf(f, nullptr);
    for (uint64_t at = 0; at < b.info.bytes; at++) {
        uint8_t byte, wrong;
        must(fseek(f, (long)at, SEEK_SET) == 0 && fread(&byte, 1, 1, f) == 1);
        wrong = byte ^ (uint8_t)(1 << at % 8);
        must(fseek(f, (long)at, SEEK_SET) == 0 && fwrite(&wrong, 1, 1, f) == 1);
        int code = restore_state(b.path, path, &r, &err);
        seen += code == ERR_CORRUPT;
        if (code != ERR_CORRUPT && seen + 20 > at)
            diag("byte %" PRIu64 ": %d %s", at, code, code ? err.text : "");
        must(fseek(f, (long)at, SEEK_SET) == 0 && fwrite(&byte, 1, 1, f) == 1);
    }
    fclose(f);
    is_u64(seen, b.info.bytes, "a wrong byte is noticed, whichever it is");
    is_u64(store_count_files(path, ""), 0, "and no directory is made");
}

/* ---- every call fails ---- */

static const char *const faults[] = {"crash", "powerloss", "powerloss seed=7", "error count=1",
                                     "full count=1"};

/* Whether there were so many calls. */
static bool with_fault(const char *fault, uint64_t after, int (*work)(void *), void *argument,
                       int *code)
{
    char rule[96];
    uint64_t calls = test_vfs_calls("any");
    snprintf(rule, sizeof(rule), "* any %s after=%" PRIu64, fault, after);
    must(test_vfs_rules(rule, nullptr) == 0);
    *code = work(argument);
    bool hit = test_vfs_calls("any") - calls > after;
    if (strstr(fault, "count"))
        test_vfs_rules("", nullptr);
    test_vfs_restart();
    return hit;
}

struct attempt {
    const struct backup *backup;
    const char *path;
};

static int restore_one(void *argument)
{
    const struct attempt *a = argument;
    struct restored r;
    return restore_state(a->backup->path, a->path, &r, nullptr);
}

static int start_one(void *argument)
{
    const struct attempt *a = argument;
    return start(a->path, a->backup, nullptr) ? -1 : 0;
}

static void test_restore_fails(void)
{
    struct backup b;
    backup_make(&b, 60);
    for (size_t f = 0; f < sizeof(faults) / sizeof(faults[0]); f++) {
        uint64_t after = 0;
        bool good = true, hit = true;
        for (; good && hit; after++) {
            struct attempt a = {.backup = &b, .path = store_fresh_path("attempt")};
            struct restored r;
            struct err err = {};
            int code, again;
            hit = with_fault(faults[f], after, restore_one, &a, &code);
            again = restore_state(b.path, a.path, &r, &err);
            const char *what = again && again != ERR_USAGE ? "another restore"
                               : code == 0 && again == 0   ? "nothing was there"
                                                           : start(a.path, &b, &err);
            good = !what;
            if (what)
                diag("%s after=%" PRIu64 ": %d, then %d: %s: %s", faults[f], after, code, again,
                     what, err.text);
            store_remove_dir(a.path);
        }
        ok(good && after > 25, "%s at each of %" PRIu64 " calls of a restore", faults[f], after);
    }
}

static void test_first_start_fails(void)
{
    struct backup b;
    struct restored r;
    backup_make(&b, 60);
    const char *before = store_fresh_path("before");
    must(restore_state(b.path, before, &r, nullptr) == 0);
    for (size_t f = 0; f < sizeof(faults) / sizeof(faults[0]); f++) {
        uint64_t after = 0;
        bool good = true, hit = true;
        for (; good && hit; after++) {
            struct attempt a = {.backup = &b, .path = store_fresh_path("first")};
            struct err err = {};
            int code;
            store_copy_dir(before, a.path);
            hit = with_fault(faults[f], after, start_one, &a, &code);
            const char *what = start(a.path, &b, &err);
            good = !what;
            if (what)
                diag("%s after=%" PRIu64 ": %s: %s", faults[f], after, what, err.text);
            store_remove_dir(a.path);
        }
        ok(good && after > 25, "%s at each of %" PRIu64 " calls of the first start", faults[f],
           after);
    }
}

int main(void)
{
    test_restored();
    test_unfinished();
    test_every_byte();
    test_restore_fails();
    test_first_start_fails();
    return done();
}
