/*
 * raft.db gives the room of what was cut back to the file system, and stays whole: what is written
 * then finds its place, also behind a start.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/store_internal.h"
#include "lib/threads/disk.h"
#include "tests/support/cases.h"
#include "tests/unit/store.h"

enum { ENTRIES = 100, LARGE = 1 << 20, MIB = 1 << 20 };

struct fixture {
    struct data_dir *dir;
    struct log_store *store;
    struct log_store_state state;
    raft_index last;
};

static unsigned hole_us, holes;
static int hole_errno; /* of the next one */
static struct log_store *watched;
static struct log_store_stats at_first_hole;

/* Before libc's: a disk that takes its time for each hole. */
int fallocate(int fd, int mode, off_t offset, off_t len)
{
    if (holes++ == 0 && watched)
        log_store_stats(watched, &at_first_hole);
    usleep(hole_us);
    if (hole_errno) {
        errno = hole_errno;
        hole_errno = 0;
        return -1;
    }
    return (int)syscall(SYS_fallocate, fd, mode, offset, len);
}

static void open_store(struct fixture *f)
{
    struct err err = {};

    if (log_store_open(f->dir, "node1", &f->store, &f->state, &err) != 0) {
        case_fail("%s", err.text);
        case_abandon();
    }
    f->last = f->state.last_index;
}

static void close_store(struct fixture *f)
{
    REQUIRE(log_store_close(f->store, nullptr) == 0);
}

static void write_entries(struct fixture *f, unsigned count, size_t bytes)
{
    for (unsigned i = 0; i < count; i++) {
        struct entry *e = store_entry(++f->last, 1, bytes);
        struct log_write w = {.hard_state = true, .hard.term = 1, .entries = &e, .entry_count = 1};
        bool done;

        REQUIRE(log_store_write(f->store, &w, 1, nullptr) == 0);
        if (i % 10 == 0) {
            REQUIRE(log_store_checkpoint(f->store, &done, nullptr) == 0);
        }
        entry_unref(e);
    }
}

static void idle(struct fixture *f)
{
    while (log_store_compacting(f->store)) {
        REQUIRE(log_store_compact_slice(f->store, nullptr) == 0);
    }
    for (unsigned slices = 0; log_store_has_space(f->store); slices++) {
        REQUIRE(log_store_give_space(f->store, nullptr) == 0);
        REQUIRE(slices < 1000);
    }
}

static uint64_t on_disk(const struct fixture *f)
{
    char *path = data_dir_join(f->dir, "raft.db");
    struct stat st = {};

    REQUIRE(stat(path, &st) == 0);
    mem_free(path);
    return (uint64_t)st.st_blocks * 512;
}

static void cut(struct fixture *f, raft_index index)
{
    struct membership m = store_membership(1, 1);

    REQUIRE(log_store_compact(f->store, index, 1, &m, nullptr) == 0);
}

static void gives_back(void)
{
    struct fixture f = {};
    struct log_store_stats stats;
    uint64_t before;

    REQUIRE(data_dir_open(store_fresh_path("room"), &f.dir, nullptr) == 0);
    open_store(&f);
    write_entries(&f, ENTRIES, LARGE);
    idle(&f);
    before = on_disk(&f);
    CHECK(before >= (uint64_t)(ENTRIES - 10) * LARGE); /* the rest is in the WAL */
    cut(&f, ENTRIES - 3);
    idle(&f);
    CHECK(on_disk(&f) < 50 * MIB); /* some are kept for what comes */
    log_store_stats(f.store, &stats);
    CHECK(stats.file_bytes < 50 * MIB);
    write_entries(&f, ENTRIES, LARGE); /* into the holes */
    CHECK(on_disk(&f) < before + 16 * MIB);
    cut(&f, f.last - 60);
    idle(&f);
    close_store(&f);
    open_store(&f); /* looks at the structure, and at each row */
    CHECK_EQ(f.last, 2 * ENTRIES);
    cut(&f, f.last - 1);
    idle(&f);
    CHECK(on_disk(&f) < 50 * MIB);
    write_entries(&f, 100, 3000);
    close_store(&f);
    open_store(&f);
    CHECK_EQ(f.last, 2 * ENTRIES + 100);
    close_store(&f);
    data_dir_close(f.dir);
}

/* Writes wait for a slice, and a leader whose write waits for long gives up its office. */
static void slow_holes(void)
{
    struct fixture f = {};

    REQUIRE(data_dir_open(store_fresh_path("slow"), &f.dir, nullptr) == 0);
    open_store(&f);
    write_entries(&f, 60, LARGE);
    cut(&f, f.last - 1);
    while (log_store_compacting(f.store))
        REQUIRE(log_store_compact_slice(f.store, nullptr) == 0);
    hole_us = 25000;
    for (unsigned slices = 0; log_store_has_space(f.store); slices++) {
        holes = 0;
        REQUIRE(log_store_give_space(f.store, nullptr) == 0);
        CHECK(holes <= 1);
        REQUIRE(slices < 1000);
        write_entries(&f, 1, 10000);
    }
    hole_us = 0;
    CHECK(on_disk(&f) < 40 * MIB);
    close_store(&f);
    open_store(&f);
    close_store(&f);
    data_dir_close(f.dir);
}

static void failed_hole(void)
{
    struct fixture f = {};

    REQUIRE(data_dir_open(store_fresh_path("failed"), &f.dir, nullptr) == 0);
    open_store(&f);
    write_entries(&f, 60, LARGE);
    cut(&f, f.last - 1);
    hole_errno = ENOSPC;
    idle(&f);
    CHECK(on_disk(&f) > 50 * MIB);
    for (uint64_t until_us = clock_now_us() + 10000000; !log_store_has_space(f.store);
         usleep(10000))
        REQUIRE(clock_now_us() < until_us);
    idle(&f);
    CHECK(on_disk(&f) < 40 * MIB);
    close_store(&f);
    data_dir_close(f.dir);
}

static void write_together(struct fixture *f, unsigned count, size_t bytes)
{
    struct entry **entries = mem_alloc(count * sizeof(struct entry *));
    struct log_write w = {
        .hard_state = true, .hard.term = 1, .entries = entries, .entry_count = count};
    bool done;

    for (unsigned i = 0; i < count; i++)
        entries[i] = store_entry(++f->last, 1, bytes);
    REQUIRE(log_store_write(f->store, &w, 1, nullptr) == 0);
    REQUIRE(log_store_checkpoint(f->store, &done, nullptr) == 0);
    for (unsigned i = 0; i < count; i++)
        entry_unref(entries[i]);
    mem_free(entries);
}

/* A disk that is never idle deletes only beside writes, and the slower it is, the larger they are. */
static void deletes_keep_up(void)
{
    static const struct {
        const char *name;
        unsigned old_count, old_bytes, count, bytes;
    } loads[] = {
        {"many", 3000, 100, 2000, 100},
        {"large", 20, LARGE, 20, LARGE},
        {"large-after-small", 3000, 100, 1, LARGE},
    };

    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        struct fixture f = {};

        REQUIRE(data_dir_open(store_fresh_path(loads[i].name), &f.dir, nullptr) == 0);
        open_store(&f);
        write_together(&f, loads[i].old_count, loads[i].old_bytes);
        cut(&f, f.last);
        write_together(&f, loads[i].count, loads[i].bytes);
        if (log_store_compacting(f.store))
            case_fail("%s: the log grows", loads[i].name);
        close_store(&f);
        data_dir_close(f.dir);
    }
}

/* To delete a large value reads it page by page, and what is old is in no cache. */
static void deletes_in_proportion(void)
{
    struct fixture f = {};

    REQUIRE(data_dir_open(store_fresh_path("share"), &f.dir, nullptr) == 0);
    open_store(&f);
    write_entries(&f, 300, 60000);
    cut(&f, f.last - 1);
    uint64_t reads = test_vfs_calls("read");
    write_entries(&f, 1, 100);
    REQUIRE(log_store_compact_slice(f.store, nullptr) == 0);
    CHECK(test_vfs_calls("read") - reads < 330);
    write_entries(&f, 5, 2 * LARGE); /* large writes still delete more than they add */
    CHECK(!log_store_compacting(f.store));
    close_store(&f);
    data_dir_close(f.dir);
}

static void written(struct work *w)
{
    loop_stop(((struct disk_cluster *)w)->owner);
}

/* A write that finds no room waits for holes. */
static void full_disk_hurries(void)
{
    struct fixture f = {};
    struct loop *loop;
    struct done_queue *queue;
    struct disk *disk;

    REQUIRE(data_dir_open(store_fresh_path("hurry"), &f.dir, nullptr) == 0);
    open_store(&f);
    write_entries(&f, 51, LARGE);
    cut(&f, f.last);
    REQUIRE(loop_new(&loop, nullptr) == 0);
    REQUIRE(done_queue_new(loop, &queue, nullptr) == 0);
    for (int i = 0; i < 30; i++)
        REQUIRE(log_store_compact_slice(f.store, nullptr) == 0);
    struct disk_cluster write = {.work = {.kind = DISK_CLUSTER, .done = written},
                                 .owner = loop,
                                 .entry = store_entry(f.last + 1, 1, 100)};
    holes = 0;
    watched = f.store;
    REQUIRE(test_vfs_rules("raft.db write full count=1", nullptr) == 0);
    REQUIRE(disk_start(f.store, queue, nullptr, nullptr, nullptr, &disk, nullptr) == 0);
    worker_post(disk_worker(disk), &write.work);
    worker_flush(disk_worker(disk));
    loop_run(loop);
    disk_stop(disk);
    watched = nullptr;
    CHECK_EQ(at_first_hole.last, f.last); /* before the second try */
    entry_unref(write.entry);
    done_queue_free(queue);
    loop_free(loop);
    close_store(&f);
    data_dir_close(f.dir);
}

static void end_by(struct fixture *f, const char *rule)
{
    REQUIRE(test_vfs_rules(rule, nullptr) == 0);
    log_store_close(f->store, nullptr);
    test_vfs_restart();
}

/* The WAL can be written over, 256 KiB at a time, but the file cannot grow. */
static void fill_disk(const struct fixture *f)
{
    char rule[64];
    uint64_t bytes = store_file_bytes(data_dir_path(f->dir), "raft.db-wal");

    REQUIRE(bytes > 0);
    snprintf(rule, sizeof(rule), "raft.db write full after=%u count=1",
             (unsigned)((bytes - 1) / (256 << 10) + 1));
    REQUIRE(test_vfs_rules(rule, nullptr) == 0);
}

/* What the WAL has finds no room in the file: it stays there, and is as good for the next start. */
static void starts_without_room(void)
{
    struct fixture f = {};

    REQUIRE(data_dir_open(store_fresh_path("full"), &f.dir, nullptr) == 0);
    open_store(&f);
    write_entries(&f, 9, 100000);
    end_by(&f, "raft.db any crash");
    for (int i = 0; i < 2; i++) {
        fill_disk(&f);
        open_store(&f);
        CHECK_EQ(f.last, 9);
        end_by(&f, "raft.db any powerloss");
    }
    fill_disk(&f);
    open_store(&f);
    write_entries(&f, 1, 3000);
    end_by(&f, "raft.db any powerloss");
    open_store(&f);
    CHECK_EQ(f.last, 10);
    close_store(&f);
    data_dir_close(f.dir);
}

static const struct test_case cases[] = {
    {"what is cut is given back", gives_back},
    {"on a slow disk, a hole at a time", slow_holes},
    {"a hole that fails is tried again", failed_hole},
    {"deleting keeps up with any write", deletes_keep_up},
    {"a small write deletes little", deletes_in_proportion},
    {"a full disk gets its room back quickly", full_disk_hurries},
    {"a start that has no room", starts_without_room},
};
CASES_MAIN(cases)
