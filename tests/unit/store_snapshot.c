/*
 * Snapshots: taken, sent, received with interruptions, refused when anything is wrong with them,
 * and installed with a crash at each call: a start finds the old state or the new one, whole.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_link.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

static const struct digest cluster = {.hi = 0xc1, .lo = 0xc2};

/* A member with a state, and the snapshot it has made of it, as bytes. */
struct sender {
    struct kv_rig rig;
    struct data_dir *dir;
    struct kv_writer *writer;
    struct snapshot_info info;
    uint8_t *bytes;
};

static void sender_flush(struct sender *s)
{
    struct digest digest;
    uint64_t keys;
    raft_index checkpointed;
    struct err err = {};
    must(kv_writer_flush(s->writer, state_freeze(s->rig.state), &digest, &keys, &err) == 0);
    must(kv_writer_checkpoint(s->writer, &checkpointed, &err) == 0);
    kv_rig_flush(&s->rig);
}

static void sender_read(struct sender *s)
{
    struct err err = {};
    size_t len;
    s->bytes = mem_alloc(s->info.bytes + 1);
    for (uint64_t at = 0; at <= s->info.bytes; at += len) {
        len = at + 5000 < s->info.bytes ? 5000 : s->info.bytes + 1 - at;
        must(snapshot_read(s->dir, s->info.index, at, s->bytes + at, &len, &err) == 0);
        if (len == 0)
            break;
    }
}

static void sender_init(struct sender *s, const char *name, uint64_t seed, unsigned entries)
{
    struct state_options options = kv_rig_options();
    struct prng prng;
    struct err err = {};
    prng_seed(&prng, seed);
    kv_rig_init(&s->rig, &options);
    must(data_dir_open(store_fresh_path(name), &s->dir, &err) == 0);
    must(kv_store_prepare(s->dir, 1, true, &err) == 0);
    must(kv_writer_open(s->dir, 1, nullptr, &s->writer, &err) == 0);
    must(kv_writer_set_cluster(s->writer, cluster, &err) == 0);
    store_apply_random(&s->rig, &prng, entries);
    struct membership m = make_membership(3, seed);
    struct entry *e = make_configuration(&m, s->rig.index + 1, s->rig.term);
    struct apply_result result;
    must(state_apply(s->rig.state, e, &result, &err) == 0);
    s->rig.index++;
    entry_unref(e);
    sender_flush(s);
    if (snapshot_take(s->dir, 1, nullptr, nullptr, &s->info, &err)) {
        diag("%s", err.text);
        must(false);
    }
    sender_read(s);
}

static void sender_release(struct sender *s)
{
    kv_writer_close(s->writer);
    data_dir_close(s->dir);
    kv_rig_release(&s->rig);
    mem_free(s->bytes);
}

/* ---- receiving ---- */

static int receive(struct data_dir *dir, const struct snapshot_info *announced,
                   const uint8_t *bytes, uint64_t generation, struct err *err)
{
    enum { CHUNK = 10000 };
    struct snapshot_receiver *r;
    struct snapshot_info got;
    int code = snapshot_receive_open(dir, announced, nullptr, &r, err);
    if (code)
        return code;
    while (code == 0 && snapshot_receive_offset(r) < announced->bytes) {
        uint64_t at = snapshot_receive_offset(r), left = announced->bytes - at;
        code = snapshot_receive_chunk(r, at, bytes + at, left < CHUNK ? left : CHUNK, err);
    }
    if (code == 0)
        code = snapshot_receive_finish(r, generation, nullptr, &got, err);
    /* Also what was not announced. */
    if (code == 0 && (got.index != announced->index || got.bytes != announced->bytes ||
                      got.membership.configuration.count == 0 ||
                      digest_equal(got.state_digest, (struct digest){})))
        code = ERR_INTERNAL;
    snapshot_receive_close(r, false);
    return code;
}

static void test_round_trip(void)
{
    struct sender s = {};
    struct data_dir *dir;
    struct err err = {};
    sender_init(&s, "sender", 1, 500);
    struct state_image want;
    base_map_image(s.rig.map, &want);
    ok(s.info.index == want.applied && s.info.term == want.applied_term &&
           membership_equal(&s.info.membership, &want.membership) &&
           digest_equal(s.info.cluster_id, cluster),
       "a snapshot says what is in it");
    is_u64(crc32c(0, s.bytes, s.info.bytes), s.info.crc, "its CRC is that of the file");
    ok(s.bytes[18] == 1 && s.bytes[19] == 1, "a plain file, without a WAL");
    is_u64(store_count_files(data_dir_path(s.dir), "snapshot."), 1, "one file");
    /* In a path of characters that mean something in a URI. */
    must(data_dir_open(store_fresh_path("receiver%41?x=#y"), &dir, &err) == 0);
    store_write_file(data_dir_path(dir), "kv.7.db-wal", "of a file that is no more", 25);
    is_i64(receive(dir, &s.info, s.bytes, 7, &err), 0, "received");
    is_u64(store_count_files(data_dir_path(dir), "kv.7.db-"), 0, "and nothing old beside it");
    is_u64(store_count_files(data_dir_path(dir), "incoming."), 0, "under its new name only");
    must(kv_store_prepare(dir, 7, false, &err) == 0);
    const char *what = store_kv_differs(dir, 7, s.rig.map);
    ok(!what, "the same state (%s)", what ? what : "equal");
    snapshot_delete(s.dir, s.info.index, nullptr);
    size_t len = 1;
    uint8_t byte;
    is_i64(snapshot_read(s.dir, s.info.index, 0, &byte, &len, &err), ERR_NOT_FOUND,
           "deleted, it cannot be read");
    data_dir_close(dir);
    sender_release(&s);
}

static void sender_apply(struct sender *s, const struct command *c)
{
    struct entry *e = make_entry(c, s->rig.index + 1, s->rig.term);
    struct apply_result result;
    struct err err = {};
    must(state_apply(s->rig.state, e, &result, &err) == 0);
    s->rig.index++;
    entry_unref(e);
}

/* Who has little room left can take what others have deleted. */
static void test_rows_only(void)
{
    enum { KEYS = 200, VALUE = 10000 };
    struct sender s = {};
    struct data_dir *dir;
    struct err err = {};
    char value[VALUE + 1], key[24];
    sender_init(&s, "sender", 12, 50);
    uint64_t before = s.info.bytes;
    memset(value, 'v', VALUE);
    value[VALUE] = '\0';
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < KEYS; i++) {
            snprintf(key, sizeof(key), "large%d", i);
            struct command c = round == 0 ? make_put(key, value) : make_delete(key);
            sender_apply(&s, &c);
        }
        sender_flush(&s);
    }
    must(snapshot_take(s.dir, 1, nullptr, nullptr, &s.info, &err) == 0);
    ok(kv_writer_file_bytes(s.writer) > KEYS * VALUE, "the file keeps its size");
    ok(s.info.bytes < 2 * before, "and a snapshot has only the rows");
    mem_free(s.bytes);
    sender_read(&s);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    is_i64(receive(dir, &s.info, s.bytes, 2, &err), 0, "received");
    must(kv_store_prepare(dir, 2, false, &err) == 0);
    const char *what = store_kv_differs(dir, 2, s.rig.map);
    ok(!what, "the same state (%s)", what ? what : "equal");
    volatile bool cancelled = true;
    is_i64(snapshot_take(s.dir, 1, &cancelled, nullptr, &s.info, &err), ERR_AGAIN, "cancelled");
    data_dir_close(dir);
    sender_release(&s);
}

static void test_resume(void)
{
    struct sender s = {};
    struct data_dir *dir;
    struct snapshot_receiver *r;
    struct snapshot_info got;
    struct err err = {};
    sender_init(&s, "sender", 2, 300);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    must(snapshot_receive_open(dir, &s.info, nullptr, &r, &err) == 0);
    is_i64(snapshot_receive_chunk(r, 0, s.bytes, 5000, &err), 0, "a chunk");
    is_i64(snapshot_receive_chunk(r, 0, s.bytes, 5000, &err), ERR_BAD_REQUEST, "the same again");
    is_i64(snapshot_receive_chunk(r, 6000, s.bytes, 10, &err), ERR_BAD_REQUEST, "one too far");
    is_i64(snapshot_receive_chunk(r, 5000, s.bytes, s.info.bytes, &err), ERR_BAD_REQUEST,
           "one over the end");
    is_i64(snapshot_receive_finish(r, 2, nullptr, &got, &err), ERR_BAD_REQUEST,
           "finished too early");
    snapshot_receive_close(r, true);
    must(snapshot_receive_open(dir, &s.info, nullptr, &r, &err) == 0);
    is_u64(snapshot_receive_offset(r), 5000, "resumed");
    snapshot_receive_close(r, true);
    struct snapshot_info other = s.info;
    other.crc++;
    must(snapshot_receive_open(dir, &other, nullptr, &r, &err) == 0);
    is_u64(snapshot_receive_offset(r), 0, "another one begins anew");
    is_u64(store_count_files(data_dir_path(dir), "incoming."), 1, "and the first is gone");
    snapshot_receive_close(r, false);
    is_u64(store_count_files(data_dir_path(dir), "incoming."), 0, "closed without keeping it");
    char name[128];
    snprintf(name, sizeof(name), "incoming.%" PRIu64 ".%" PRIu64 ".%" PRIu64 ".%08" PRIx32 ".db",
             s.info.index, s.info.term, s.info.bytes, s.info.crc);
    uint8_t *longer = mem_zalloc(s.info.bytes + 1);
    store_write_file(data_dir_path(dir), name, longer, s.info.bytes + 1);
    mem_free(longer);
    must(snapshot_receive_open(dir, &s.info, nullptr, &r, &err) == 0);
    is_u64(snapshot_receive_offset(r), 0, "a longer file under its name is none of it");
    snapshot_receive_close(r, true);
    struct snapshot_info little = s.info;
    little.membership = (struct membership){};
    little.state_digest = (struct digest){};
    is_i64(receive(dir, &little, s.bytes, 2, &err), 0, "received in the end");
    data_dir_close(dir);
    sender_release(&s);
}

/* What was wrong is thrown away, and the same receiver can have it again. */
static void test_again(void)
{
    struct sender s = {};
    struct data_dir *dir;
    struct snapshot_receiver *r;
    struct snapshot_info got;
    struct err err = {};
    sender_init(&s, "sender", 10, 100);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    must(snapshot_receive_open(dir, &s.info, nullptr, &r, &err) == 0);
    s.bytes[77] ^= 4;
    must(snapshot_receive_chunk(r, 0, s.bytes, s.info.bytes, &err) == 0);
    is_i64(snapshot_receive_finish(r, 2, nullptr, &got, &err), ERR_CORRUPT, "damaged on its way");
    is_u64(snapshot_receive_offset(r), 0, "it begins anew");
    s.bytes[77] ^= 4;
    must(snapshot_receive_chunk(r, 0, s.bytes, s.info.bytes, &err) == 0);
    is_i64(snapshot_receive_finish(r, 2, nullptr, &got, &err), 0, "and is received");
    ok(membership_equal(&got.membership, &s.info.membership) &&
           digest_equal(got.state_digest, s.info.state_digest),
       "with what is inside");
    snapshot_receive_close(r, false);
    data_dir_close(dir);
    sender_release(&s);
}

struct canceller {
    struct snapshot_cancel cancel;
    uint64_t reads;
    bool over;
};

static void *cancel_amid(void *argument)
{
    struct canceller *c = argument;
    const struct timespec pause = {.tv_nsec = 1000000};
    while (!__atomic_load_n(&c->over, __ATOMIC_RELAXED)) {
        if (test_vfs_calls("read") >= c->reads)
            snapshot_cancel(&c->cancel);
        nanosleep(&pause, nullptr);
    }
    return nullptr;
}

/* A node that is to stop does not wait for the look at gigabytes; what came is kept. */
static void test_cancelled(void)
{
    struct sender s = {};
    struct data_dir *dir;
    struct snapshot_receiver *r;
    struct snapshot_info got;
    struct err err = {};
    sender_init(&s, "sender", 12, 2000);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    must(snapshot_receive_open(dir, &s.info, nullptr, &r, &err) == 0);
    must(snapshot_receive_chunk(r, 0, s.bytes, s.info.bytes, &err) == 0);
    must(test_vfs_rules("incoming read delay ms=2", nullptr) == 0);
    /* While its CRC is made, and while SQLite looks at all pages. */
    uint64_t pages = s.info.bytes / PAGE_BYTES;
    for (uint64_t after = 0; after < pages; after += pages / 4 + 1) {
        struct canceller c = {.reads = test_vfs_calls("read") + after};
        pthread_t thread;
        snapshot_cancel_init(&c.cancel);
        must(pthread_create(&thread, nullptr, cancel_amid, &c) == 0);
        is_i64(snapshot_receive_finish(r, 2, &c.cancel, &got, &err), ERR_AGAIN,
               "cancelled behind %" PRIu64 " reads of %" PRIu64, after, pages);
        __atomic_store_n(&c.over, true, __ATOMIC_RELAXED);
        pthread_join(thread, nullptr);
        snapshot_cancel_release(&c.cancel);
    }
    must(test_vfs_rules("", nullptr) == 0);
    snapshot_receive_close(r, true);
    must(snapshot_receive_open(dir, &s.info, nullptr, &r, &err) == 0);
    is_u64(snapshot_receive_offset(r), s.info.bytes, "all of it is still there");
    is_i64(snapshot_receive_finish(r, 2, nullptr, &got, &err), 0, "and whole");
    snapshot_receive_close(r, false);
    data_dir_close(dir);
    sender_release(&s);
}

/* ---- a state on another disk ---- */

struct linked {
    struct data_dir *dir;
    char disk[600];
};

/* The link is a relative one. Another node has its state on the same disk. */
static struct linked linked_open(void)
{
    struct linked l;
    char path[700], moved[700];
    const char *top = store_fresh_path("linked");
    snprintf(l.disk, sizeof(l.disk), "%s/disk", top);
    snprintf(path, sizeof(path), "%s/data", top);
    must(mkdir(top, 0700) == 0 && mkdir(l.disk, 0700) == 0);
    must(data_dir_open(path, &l.dir, nullptr) == 0 &&
         kv_store_prepare(l.dir, 1, true, nullptr) == 0);
    snprintf(path, sizeof(path), "%s/data/kv.1.db", top);
    snprintf(moved, sizeof(moved), "%s/own", l.disk);
    must(rename(path, moved) == 0 && symlink("../disk/own", path) == 0);
    store_write_file(l.disk, "own-wal", "", 0);
    store_write_file(l.disk, "other", "x", 1);
    return l;
}

static bool lies_there(const struct linked *l, const char *name, size_t files)
{
    return kv_link_exists(l->dir, name) && store_file_bytes(data_dir_path(l->dir), name) > 0 &&
           store_count_files(l->disk, "own") == files && store_count_files(l->disk, "other") == 1;
}

static void test_linked(void)
{
    struct sender s = {};
    struct snapshot_receiver *r;
    char path[700];
    sender_init(&s, "sender", 1, 50);
    struct linked l = linked_open();
    must(snapshot_receive_open(l.dir, &s.info, nullptr, &r, nullptr) == 0);
    must(snapshot_receive_chunk(r, 0, s.bytes, 100, nullptr) == 0);
    snapshot_receive_close(r, true);
    is_u64(store_count_files(l.disk, "own-state-"), 1, "a snapshot is received beside the target");
    ok(kv_store_clean(l.dir, 1, nullptr, nullptr) == 0 && lies_there(&l, "kv.1.db", 2),
       "a start deletes its remains there");
    for (int i = 0; i < 2; i++)
        must(receive(l.dir, &s.info, s.bytes, 2, nullptr) == 0);
    ok(lies_there(&l, "kv.2.db", 3), "the new state is a link too");
    ok(kv_store_clean(l.dir, 2, nullptr, nullptr) == 0 && lies_there(&l, "kv.2.db", 1),
       "the former one is deleted with its WAL");
    ok(!store_kv_differs(l.dir, 2, s.rig.map), "and the new one has the data");
    must(damaged_delete_state(l.dir, 2, nullptr) == 0 &&
         kv_store_clean(l.dir, 2, nullptr, nullptr) == 0);
    ok(kv_link_dangles(l.dir, "kv.2.db"), "a repair that needs the space frees it there");
    must(damaged_delete_state(l.dir, 2, nullptr) == 0);
    must(receive(l.dir, &s.info, s.bytes, 3, nullptr) == 0 &&
         damaged_keep_state(l.dir, 2, nullptr) == 0);
    ok(lies_there(&l, "kv.3.db", 1), "and still knows the disk");
    data_dir_close(l.dir);

    l = linked_open();
    must(receive(l.dir, &s.info, s.bytes, 2, nullptr) == 0 &&
         damaged_keep_state(l.dir, 1, nullptr) == 0);
    ok(kv_store_clean(l.dir, 2, nullptr, nullptr) == 0 &&
           lies_there(&l, DAMAGED_FOLDER "/kv.1.db", 3),
       "a damaged state is kept on its disk");
    ok(damaged_discard(l.dir, nullptr, nullptr) == 0 && lies_there(&l, "kv.2.db", 1),
       "and is discarded there");
    must(damaged_keep_all(l.dir, nullptr) == 0);
    ok(kv_store_prepare(l.dir, 1, true, nullptr) == 0 && lies_there(&l, "kv.1.db", 2),
       "a member that has given up its log keeps the disk");
    data_dir_close(l.dir);

    l = linked_open();
    char former[FORMER_NAME_BYTES];
    must(damaged_keep_former(l.dir, 1, 1, former, nullptr) == 0);
    snprintf(path, sizeof(path), "%s/kv.1.db", former);
    ok(kv_store_prepare(l.dir, 1, true, nullptr) == 0 && lies_there(&l, "kv.1.db", 3) &&
           lies_there(&l, path, 3),
       "so does one that has been replaced, and its former state stays there");
    data_dir_close(l.dir);

    l = linked_open();
    snprintf(path, sizeof(path), "%s/kv.9.db", data_dir_path(l.dir));
    must(receive(l.dir, &s.info, s.bytes, 2, nullptr) == 0 && symlink("kv.1.db", path) == 0);
    must(kv_store_delete(l.dir, 9, nullptr, nullptr) == 0);
    ok(lies_there(&l, "kv.1.db", 3), "a target stays while another link leads to it");
    data_dir_close(l.dir);

    l = linked_open();
    ok(kv_store_delete(l.dir, 1, nullptr, nullptr) == 0 && store_count_files(l.disk, "own") == 2,
       "so does the operator's own file, until a later state lies beside it");
    data_dir_close(l.dir);
    sender_release(&s);
}

static void test_linked_unmounted(void)
{
    struct sender s = {};
    struct err err = {};
    char away[700];
    sender_init(&s, "sender", 1, 50);
    struct linked l = linked_open();
    snprintf(away, sizeof(away), "%s.away", l.disk);
    must(receive(l.dir, &s.info, s.bytes, 2, nullptr) == 0 &&
         kv_store_clean(l.dir, 2, nullptr, nullptr) == 0);
    must(rename(l.disk, away) == 0 && mkdir(l.disk, 0700) == 0);
    ok(kv_store_ready(l.dir, 2, false, &err) == ERR_CORRUPT && strstr(err.text, "/disk/own-state-"),
       "the error for a missing state names the link's target");
    must(damaged_delete_state(l.dir, 2, nullptr) == 0);
    must(receive(l.dir, &s.info, s.bytes, 3, nullptr) == 0 &&
         damaged_keep_state(l.dir, 2, nullptr) == 0);
    ok(!kv_link_exists(l.dir, "kv.3.db") && store_count_files(l.disk, "own") == 0,
       "a repair puts nothing below an empty mount point");
    must(rename(away, l.disk) == 0);
    must(damaged_discard(l.dir, nullptr, nullptr) == 0 &&
         kv_store_clean(l.dir, 3, nullptr, nullptr) == 0);
    is_u64(store_count_files(l.disk, "own"), 1, "the hidden state stays when its disk is back");
    data_dir_close(l.dir);

    l = linked_open();
    snprintf(away, sizeof(away), "%s.away", l.disk);
    must(rename(l.disk, away) == 0 && mkdir(l.disk, 0700) == 0);
    ok(kv_store_prepare(l.dir, 1, true, nullptr) == 0 && !kv_link_exists(l.dir, "kv.1.db") &&
           store_count_files(l.disk, "own") == 0,
       "a state that is rebuilt from the log goes into the data directory too");
    data_dir_close(l.dir);
    sender_release(&s);
}

/* ---- deleting ---- */

/* A link to itself stands for any error but ENOENT. */
static void test_cannot_be_looked_at(void)
{
    struct data_dir *dir;
    struct err err = {};
    char link[600];
    must(data_dir_open(store_fresh_path("look"), &dir, &err) == 0);
    const char *path = data_dir_path(dir);
    snprintf(link, sizeof(link), "%s/kv.1.db", path);
    must(symlink("kv.1.db", link) == 0);
    store_write_file(path, "kv.1.db-wal", "x", 1);
    is_i64(kv_store_clean(dir, 1, nullptr, &err), ERR_IO, "a state that cannot be looked at");
    is_i64(kv_store_ready(dir, 1, true, &err), ERR_IO, "is not made anew");
    is_u64(store_count_files(path, "kv.1.db"), 2, "and nothing of it is deleted");
    data_dir_close(dir);
}

static void make_sparse(const char *path, const char *file, off_t mib)
{
    char name[600];
    store_write_file(path, file, "x", 1);
    snprintf(name, sizeof(name), "%s/%s", path, file);
    must(truncate(name, mib << 20) == 0);
}

/* A file system frees gigabytes in one go, and a sync of the log waits for it. */
static void test_large_files(void)
{
    static const char *const large[] = {"kv.1.db", "snapshot.5.db", "incoming.7.1.9.0.db"};
    const volatile bool cancelled = true;
    struct data_dir *dir;
    struct err err = {};
    must(data_dir_open(store_fresh_path("large"), &dir, &err) == 0);
    const char *path = data_dir_path(dir);
    must(kv_store_ready(dir, 2, true, &err) == 0);
    for (size_t i = 0; i < 3; i++)
        make_sparse(path, large[i], 100);
    store_write_file(path, "kv.1.db-wal", "x", 1);
    is_i64(kv_store_clean(dir, 2, &cancelled, &err), ERR_AGAIN, "no time to delete");
    uint64_t before = test_vfs_calls("truncate");
    is_i64(kv_store_clean(dir, 2, nullptr, &err), 0, "deleted");
    ok(test_vfs_calls("truncate") - before >= 3 * 3, "in steps: %" PRIu64,
       test_vfs_calls("truncate") - before);
    is_u64(store_count_files(path, "kv.1") + store_count_files(path, "snapshot.") +
               store_count_files(path, "incoming."),
           0, "nothing is left");
    is_u64(store_count_files(path, "kv.2.db"), 1, "but the state");

    make_sparse(path, "kv.1.db", 33);
    must(test_vfs_rules("snapshot truncate delay ms=50", &err) == 0);
    uint64_t began_us = clock_now_us();
    must(kv_store_clean(dir, 2, nullptr, &err) == 0);
    ok(clock_now_us() - began_us >= 900000, "each of nine steps is followed by a rest as long");
    must(test_vfs_rules("", &err) == 0);
    data_dir_close(dir);
}

/* ---- refusing ---- */

static void refused(struct data_dir *dir, const struct snapshot_info *announced,
                    const uint8_t *bytes, int code, const char *text, const char *name)
{
    struct err err = {};
    is_i64(receive(dir, announced, bytes, 9, &err), code, "refused: %s", name);
    has_str(err.text, text, "and said so");
    if (store_count_files(data_dir_path(dir), "kv.9"))
        ok(false, "nothing was put in place");
}

static void test_refused(void)
{
    struct sender s = {};
    struct data_dir *dir;
    struct err err = {};
    sender_init(&s, "sender", 3, 300);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    uint8_t *bytes = mem_dup(s.bytes, s.info.bytes);
    struct snapshot_info info = s.info;
    bytes[5000] ^= 1;
    refused(dir, &info, bytes, ERR_CORRUPT, "wrong CRC", "a flipped bit");
    bytes[5000] ^= 1;
    info.bytes -= 4096;
    info.crc = crc32c(0, bytes, info.bytes);
    refused(dir, &info, bytes, ERR_CORRUPT, "", "cut short, CRC and length right");
    info = s.info;
    info.cluster_id.lo++;
    refused(dir, &info, bytes, ERR_WRONG_CLUSTER, "belongs to cluster", "a foreign cluster");
    info = s.info;
    info.index++;
    refused(dir, &info, bytes, ERR_CORRUPT, "index or term differs", "another index");
    info = s.info;
    info.term++;
    refused(dir, &info, bytes, ERR_CORRUPT, "index or term differs", "another term");
    info = s.info;
    info.membership = make_membership(5, 77);
    refused(dir, &info, bytes, ERR_CORRUPT, "membership differs", "another membership");
    info = s.info;
    info.state_digest.lo++;
    refused(dir, &info, bytes, ERR_CORRUPT, "digest differs", "another digest");
    bytes[63] = STATE_FORMAT_LATEST + 1; /* user_version */
    info = s.info;
    info.crc = crc32c(0, bytes, info.bytes);
    refused(dir, &info, bytes, ERR_CORRUPT, "newer than", "a newer format");
    memset(bytes, 'x', info.bytes);
    info.crc = crc32c(0, bytes, info.bytes);
    refused(dir, &info, bytes, ERR_CORRUPT, "not a database", "garbage");
    info = (struct snapshot_info){.index = 1, .term = 1};
    refused(dir, &info, bytes, ERR_CORRUPT, "", "nothing at all");
    mem_free(bytes);
    data_dir_close(dir);
    sender_release(&s);
}

/* The header's number of free pages is wrong, and the page's checksum right. */
static void free_page_more(const char *path)
{
    enum { AT_FREE_PAGES = 39 };
    uint8_t page[PAGE_BYTES];
    FILE *f = fopen(path, "r+e");
    must(f && fread(page, sizeof(page), 1, f) == 1);
    page[AT_FREE_PAGES] ^= 1;
    page_sum_set(page, 1);
    must(fseek(f, 0, SEEK_SET) == 0 && fwrite(page, sizeof(page), 1, f) == 1 && fclose(f) == 0);
}

/* What only a look at the whole file finds; the CRC of the transfer is right. */
static void test_inside(void)
{
    static const struct {
        const char *name, *sql, *text;
    } cases[] = {
        {"a session",
         "UPDATE sessions SET version=version+1 WHERE client=(SELECT min(client) FROM "
         "sessions)",
         "session of client"},
        {"a row", "UPDATE kv SET version=version+1 WHERE key=(SELECT max(key) FROM kv)",
         "do not match its stored digest"},
        {"a row less", "DELETE FROM kv WHERE key=(SELECT max(key) FROM kv)",
         "do not match its stored digest"},
        {"meta", "UPDATE meta SET value=value+1 WHERE name='keys'", "row 'keys' of table meta"},
        {"a table", "CREATE TABLE more(x)", "its schema does not match"},
        {"free pages that are not", nullptr, "reelist"},
    };
    struct sender s = {};
    struct data_dir *dir;
    struct err err = {};
    sender_init(&s, "sender", 11, 300);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    const char *aside = store_fresh_path("aside");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct snapshot_info info = s.info;
        char name[600];
        store_write_file(aside, "copy.db", s.bytes, s.info.bytes);
        snprintf(name, sizeof(name), "%s/copy.db", aside);
        if (cases[i].sql) {
            sqlite3 *db;
            must(sq_open(name, SQ_WRITE | SQ_SUMS, &db, &err) == 0);
            must(sq_exec(db, cases[i].sql, &err) == 0);
            sq_close(db);
        } else {
            free_page_more(name);
        }
        info.bytes = store_file_bytes(aside, "copy.db");
        uint8_t *bytes = mem_alloc(info.bytes);
        FILE *f = fopen(name, "re");
        must(f && fread(bytes, info.bytes, 1, f) == 1);
        fclose(f);
        info.crc = crc32c(0, bytes, info.bytes);
        info.state_digest = (struct digest){};
        refused(dir, &info, bytes, ERR_CORRUPT, cases[i].text, cases[i].name);
        mem_free(bytes);
    }
    data_dir_close(dir);
    sender_release(&s);
}

/* The file rotted where it was made, so that the CRC of the transfer is right. */
static void test_rotten_source(void)
{
    struct sender s = {};
    struct data_dir *dir;
    struct err err = {};
    struct prng prng;
    unsigned seen = 0, harmless = 0;
    bool good = true;
    prng_seed(&prng, test_seed());
    sender_init(&s, "sender", 4, 200);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    for (unsigned i = 0; i < 300 && good; i++) {
        struct snapshot_info info = s.info;
        uint64_t bit = prng_below(&prng, (i % 3 ? info.bytes : 4096) * 8);
        s.bytes[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        info.crc = crc32c(0, s.bytes, info.bytes);
        int code = receive(dir, &info, s.bytes, 9, &err);
        s.bytes[bit / 8] ^= (uint8_t)(1U << (bit % 8));
        seen += code == ERR_CORRUPT || code == ERR_WRONG_CLUSTER;
        if (code == 0) {
            const char *what = store_kv_differs(dir, 9, s.rig.map);
            good = !what;
            harmless++;
            if (!good)
                diag("bit %" PRIu64 ": %s differs", bit, what);
        } else if (code != ERR_CORRUPT && code != ERR_WRONG_CLUSTER) {
            diag("bit %" PRIu64 ": %s", bit, err.text);
            good = false;
        }
        must(kv_store_prepare(dir, 1, true, &err) == 0);
    }
    ok(good && seen > 50, "rot is found (%u) or harmless (%u)", seen, harmless);
    data_dir_close(dir);
    sender_release(&s);
}

/* ---- taking beside work ---- */

struct taker {
    struct data_dir *dir;
    bool cancelled;
    int code;
    unsigned taken;
    pthread_mutex_t mutex;
    bool stop;
};

static bool taker_stops(struct taker *t)
{
    pthread_mutex_lock(&t->mutex);
    bool stop = t->stop;
    pthread_mutex_unlock(&t->mutex);
    return stop;
}

static void *take_many(void *argument)
{
    struct taker *t = argument;
    struct snapshot_info info;
    do {
        t->code = snapshot_take(t->dir, 1, &t->cancelled, nullptr, &info, nullptr);
        t->taken += t->code == 0;
    } while (t->code == 0 && !taker_stops(t));
    return nullptr;
}

static void test_beside_flushes(void)
{
    struct sender s = {};
    struct taker t = {.mutex = PTHREAD_MUTEX_INITIALIZER};
    struct data_dir *dir;
    struct err err = {};
    struct prng prng;
    pthread_t thread;
    struct base_map *maps[20];
    prng_seed(&prng, 6);
    sender_init(&s, "sender", 5, 100);
    mem_free(s.bytes);
    t.dir = s.dir;
    must(pthread_create(&thread, nullptr, take_many, &t) == 0);
    for (unsigned i = 0; i < 20; i++) {
        store_apply_random(&s.rig, &prng, 200);
        sender_flush(&s);
        maps[i] = base_map_clone(s.rig.map);
    }
    pthread_mutex_lock(&t.mutex);
    t.stop = true;
    pthread_mutex_unlock(&t.mutex);
    pthread_join(thread, nullptr);
    is_i64(t.code, 0, "%u snapshots taken beside flushes", t.taken);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    unsigned compared = 0;
    bool good = true;
    for (unsigned i = 0; i < 20; i++) {
        size_t len = 1;
        uint8_t byte;
        raft_index index = base_map_applied(maps[i]);
        if (good && snapshot_read(s.dir, index, 0, &byte, &len, nullptr) == 0) {
            char name[64];
            snprintf(name, sizeof(name), "snapshot.%" PRIu64 ".db", index);
            const char *path = store_fresh_path("compare");
            store_copy_dir(data_dir_path(s.dir), path);
            char from[512], to[512];
            snprintf(from, sizeof(from), "%s/%s", path, name);
            snprintf(to, sizeof(to), "%s/kv.9.db", path);
            must(rename(from, to) == 0);
            struct data_dir *d;
            must(data_dir_open(path, &d, &err) == 0);
            const char *what = store_kv_differs(d, 9, maps[i]);
            good = !what;
            if (what)
                diag("at %" PRIu64 ": %s differs", index, what);
            data_dir_close(d);
            store_remove_dir(path);
            compared++;
        }
        base_map_free(maps[i]);
    }
    ok(good && compared > 0, "each is the state at its index (%u compared)", compared);
    t.cancelled = true;
    is_i64(snapshot_take(s.dir, 1, &t.cancelled, nullptr, &s.info, &err), ERR_AGAIN,
           "one is cancelled");
    is_u64(store_count_files(data_dir_path(s.dir), "snapshot.tmp"), 0, "and leaves nothing");
    s.bytes = nullptr;
    data_dir_close(dir);
    sender_release(&s);
}

/* ---- every call fails ---- */

static void test_take_fails(void)
{
    static const char *const actions[] = {"error", "full"};
    struct sender s = {};
    struct err err = {};
    sender_init(&s, "sender", 7, 100);
    snapshot_delete(s.dir, s.info.index, nullptr);
    for (size_t a = 0; a < 2; a++) {
        uint64_t after = 0;
        bool good = true, hit = true;
        for (; good && hit; after++) {
            char rule[64];
            snprintf(rule, sizeof(rule), "* any %s after=%" PRIu64 " count=1", actions[a], after);
            uint64_t calls = test_vfs_calls("any");
            must(test_vfs_rules(rule, nullptr) == 0);
            int code = snapshot_take(s.dir, 1, nullptr, nullptr, &s.info, &err);
            hit = test_vfs_calls("any") - calls > after;
            test_vfs_rules("", nullptr);
            good = !hit || code == 0 || code == ERR_IO || (a == 1 && code == ERR_DISK_FULL);
            if (code == 0)
                snapshot_delete(s.dir, s.info.index, nullptr);
            size_t files = store_count_files(data_dir_path(s.dir), "snapshot.");
            int again = snapshot_take(s.dir, 1, nullptr, nullptr, &s.info, &err);
            snapshot_delete(s.dir, s.info.index, nullptr);
            good = good && (code ? files <= 1 : files == 0) && again == 0;
            if (!good)
                diag("%s after=%" PRIu64 ": %d, %zu files, then %d: %s", actions[a], after, code,
                     files, again, err.text);
        }
        ok(good && after > 15, "%s at each of %" PRIu64 " calls of snapshot_take", actions[a],
           after);
    }
    sender_release(&s);
}

/* The sync after it says that all is well. */
static void test_write_back_fails(void)
{
    struct sender s = {};
    struct snapshot_info info;
    struct data_dir *dir;
    struct err err = {};
    char *value = memset(mem_zalloc(WRITE_BACK_BYTES + 1), 'v', WRITE_BACK_BYTES);
    struct command large = make_put("large", value);
    sender_init(&s, "sender", 7, 50);
    sender_apply(&s, &large);
    sender_flush(&s);
    must(snapshot_take(s.dir, 1, nullptr, nullptr, &s.info, &err) == 0);
    mem_free(s.bytes);
    mem_free(value);
    sender_read(&s);
    must(data_dir_open(store_fresh_path("receiver"), &dir, &err) == 0);
    must(test_vfs_rules("snapshot writeback error count=1", nullptr) == 0);
    is_i64(snapshot_take(s.dir, 1, nullptr, nullptr, &info, &err), ERR_IO,
           "a copy that lost pages");
    must(test_vfs_rules("incoming writeback error count=1", nullptr) == 0);
    is_i64(receive(dir, &s.info, s.bytes, 2, &err), ERR_IO, "a snapshot that lost pages");
    is_u64(store_count_files(data_dir_path(dir), "kv."), 0, "is not put in place");
    is_i64(receive(dir, &s.info, s.bytes, 2, &err), 0, "and can come again");
    must(test_vfs_rules("", nullptr) == 0);
    data_dir_close(dir);
    sender_release(&s);
}

/* ---- installing ---- */

struct receiver {
    struct data_dir *dir;
    struct log_store *log;
    struct kv_writer *writer;
    struct log_store_state state;
};

/* As a node starts. */
static int receiver_open(struct receiver *r, const char *path, struct err *err)
{
    uint64_t resealed;
    *r = (struct receiver){};
    int code = data_dir_open(path, &r->dir, err);
    if (code == 0)
        code = log_store_open(r->dir, "node9", &r->log, &r->state, err);
    if (code == 0)
        code = kv_store_prepare(r->dir, r->state.kv_generation, r->state.snapshot_index == 0, err);
    if (code == 0)
        code = kv_store_repair_checksums(r->dir, r->state.kv_generation, &resealed, err);
    if (code == 0)
        code = kv_writer_open(r->dir, r->state.kv_generation, &cluster, &r->writer, err);
    return code;
}

static void receiver_close(struct receiver *r)
{
    kv_writer_close(r->writer);
    log_store_close(r->log, nullptr);
    data_dir_close(r->dir);
    *r = (struct receiver){};
}

/* Receives and installs; the term at the snapshot's index differs from ours, so the log goes. */
static int install(struct receiver *r, const struct sender *s, struct err *err)
{
    bool kept = true;
    int code = receive(r->dir, &s->info, s->bytes, r->state.kv_generation + 1, err);
    if (code)
        return code;
    kv_writer_close(r->writer);
    r->writer = nullptr;
    code = log_store_install(r->log, r->state.kv_generation + 1, s->info.index, s->info.term + 1,
                             &s->info.membership, &kept, err);
    if (code == 0)
        code = kv_store_prepare(r->dir, r->state.kv_generation + 1, false, err);
    if (code == 0)
        code = kv_writer_open(r->dir, r->state.kv_generation + 1, &cluster, &r->writer, err);
    return code;
}

static void fill_receiver(const char *path, struct kv_rig *rig)
{
    enum { N = 20 };
    struct receiver r;
    struct err err = {};
    struct prng prng;
    struct digest digest;
    uint64_t keys;
    struct entry *e[N];
    prng_seed(&prng, 9);
    must(receiver_open(&r, path, &err) == 0);
    for (raft_index i = 0; i < N; i++)
        e[i] = store_entry(i + 1, 1, 100);
    struct log_write w = {.hard_state = true, .hard.term = 5, .entries = e, .entry_count = N};
    must(log_store_write(r.log, &w, 1, &err) == 0);
    for (raft_index i = 0; i < N; i++)
        entry_unref(e[i]);
    store_apply_random(rig, &prng, N);
    must(kv_writer_flush(r.writer, state_freeze(rig->state), &digest, &keys, &err) == 0);
    kv_rig_flush(rig);
    receiver_close(&r);
}

static const char *start_differs(const char *path, const struct sender *s, struct kv_rig *old,
                                 bool must_be_new)
{
    struct receiver r;
    struct err err = {};
    if (receiver_open(&r, path, &err)) {
        diag("start: %s", err.text);
        data_dir_close(r.dir);
        return "the start";
    }
    const char *what = nullptr;
    bool new = r.state.kv_generation == 2;
    if (must_be_new && !new)
        what = "the installation is lost";
    else if (new &&
             (r.state.snapshot_index != s->info.index || r.state.last_index != s->info.index))
        what = "the log";
    else if (!new && (r.state.snapshot_index != 0 || r.state.last_index != 20))
        what = "the old log";
    else if (store_count_files(path, new ? "kv.1." : "kv.2.") > 0 ||
             store_count_files(path, "incoming.") > 0)
        what = "files are left";
    kv_writer_close(r.writer);
    r.writer = nullptr;
    if (!what)
        what = store_kv_differs(r.dir, new ? 2 : 1, new ? s->rig.map : old->map);
    receiver_close(&r);
    return what;
}

static void test_install_crash(void)
{
    static const char *const faults[] = {"crash", "powerloss", "powerloss seed=", "error count=1"};
    /* SQLite syncs the directory with the first write to a new WAL. A member that installs has that
     * behind it. */
    const struct log_write voted = {.hard_state = true, .hard.term = 6};
    struct sender s = {};
    struct kv_rig old;
    struct state_options options = kv_rig_options();
    const char *before = store_fresh_path("before");
    sender_init(&s, "sender", 8, 60);
    kv_rig_init(&old, &options);
    fill_receiver(before, &old);
    for (size_t f = 0; f < 4; f++) {
        uint64_t after = 0;
        bool good = true, hit = true;
        for (; good && hit; after++) {
            struct receiver r;
            struct err err = {};
            char rule[96];
            const char *path = store_fresh_path("install");
            store_copy_dir(before, path);
            must(receiver_open(&r, path, &err) == 0);
            must(log_store_write(r.log, &voted, 1, &err) == 0);
            int len = snprintf(rule, sizeof(rule), "* any %s", faults[f]);
            if (f == 2)
                len += snprintf(rule + len, sizeof(rule) - (size_t)len, "%" PRIu64, after + 1);
            snprintf(rule + len, sizeof(rule) - (size_t)len, " after=%" PRIu64, after);
            uint64_t calls = test_vfs_calls("any");
            must(test_vfs_rules(rule, nullptr) == 0);
            bool installed = install(&r, &s, &err) == 0;
            hit = test_vfs_calls("any") - calls > after;
            if (f == 3)
                test_vfs_rules("", nullptr);
            receiver_close(&r);
            test_vfs_restart();
            const char *what = start_differs(path, &s, &old, installed);
            good = !what;
            if (what)
                diag("%s after=%" PRIu64 ": %s", faults[f], after, what);
            store_remove_dir(path);
        }
        ok(good && after > 25, "%s at each of %" PRIu64 " calls of an installation", faults[f],
           after);
    }
    kv_rig_release(&old);
    sender_release(&s);
}

int main(void)
{
    test_round_trip();
    test_rows_only();
    test_resume();
    test_again();
    test_cancelled();
    test_linked();
    test_linked_unmounted();
    test_cannot_be_looked_at();
    test_large_files();
    test_refused();
    test_inside();
    test_rotten_source();
    test_beside_flushes();
    test_take_fails();
    test_write_back_fails();
    test_install_crash();
    return done();
}
