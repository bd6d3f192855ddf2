/*
 * The disk's thread with a full disk: what was asked for is done once there is room, in the order
 * in which it was asked for, and nothing is given up. With a slow one: reads and writes take turns.
 */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/threads/disk.h"
#include "tests/support/cases.h"
#include "tests/unit/store.h"

enum { LOOK_US = 2000, ENTRY_BYTES = 3000 /* a page for each */ };

struct fixture {
    struct loop *loop;
    struct loop_timer *look;
    struct data_dir *dir;
    struct log_store *store;
    struct log_store_state state;
    struct done_queue *queue;
    struct disk *disk;
    unsigned done, expected; /* works */
    bool was_full;
};

static struct fixture f;

static void fatal(void *, const struct err *err)
{
    case_fail("fatal: %s", err->text);
    case_abandon();
}

/* There is room again as soon as the thread says that it waits for some. */
static void look(void *)
{
    struct disk_stats stats;

    disk_stats(f.disk, &stats);
    if (stats.full) {
        f.was_full = true;
        CHECK_EQ(f.done, 0);
        REQUIRE(test_vfs_rules("", nullptr) == 0);
    }
    loop_timer_at(f.look, clock_now_us() + LOOK_US);
}

static void told(struct work *)
{
    if (++f.done == f.expected) {
        loop_stop(f.loop);
    }
}

static void begin(const char *rules)
{
    f = (struct fixture){};
    REQUIRE(loop_new(&f.loop, nullptr) == 0);
    REQUIRE(done_queue_new(f.loop, &f.queue, nullptr) == 0);
    REQUIRE(data_dir_open(store_fresh_path("disk"), &f.dir, nullptr) == 0);
    REQUIRE(log_store_open(f.dir, "node1", &f.store, &f.state, nullptr) == 0);
    REQUIRE(disk_start(f.store, f.queue, fatal, nullptr, nullptr, &f.disk, nullptr) == 0);
    f.look = loop_timer_new(f.loop, look, nullptr);
    REQUIRE(test_vfs_rules(rules, nullptr) == 0);
}

static void run(unsigned works)
{
    f.done = 0;
    f.expected = works;
    worker_flush(disk_worker(f.disk));
    loop_timer_at(f.look, clock_now_us());
    loop_run(f.loop);
}

static void restart(void)
{
    disk_stop(f.disk);
    loop_timer_free(f.look);
    done_queue_free(f.queue);
    loop_free(f.loop);
    REQUIRE(log_store_close(f.store, nullptr) == 0);
    REQUIRE(log_store_open(f.dir, "node1", &f.store, &f.state, nullptr) == 0);
}

static void end(void)
{
    REQUIRE(log_store_close(f.store, nullptr) == 0);
    data_dir_close(f.dir);
}

static struct disk_write *write_of(raft_index index)
{
    struct disk_write *dw = mem_zalloc(sizeof *dw);

    dw->work.kind = DISK_WRITE;
    dw->work.done = told;
    dw->write = mem_zalloc(sizeof *dw->write);
    dw->write->hard_state = true;
    dw->write->hard.term = index;
    dw->write->entry_count = 1;
    dw->write->entries = mem_calloc(1, sizeof *dw->write->entries);
    dw->write->entries[0] = store_entry(index, index, ENTRY_BYTES);
    return dw;
}

static void writes(void)
{
    struct disk_write *w[3];

    begin("raft.db write full");
    for (unsigned i = 0; i < 3; i++) {
        w[i] = write_of(i + 1);
        worker_post(disk_worker(f.disk), &w[i]->work);
    }
    run(3);
    CHECK(f.was_full);
    restart();
    CHECK_EQ(f.state.hard.term, 3);
    CHECK_EQ(f.state.last_index, 3);
    for (unsigned i = 0; i < 3; i++) {
        mem_free(w[i]);
    }
    end();
}

static void an_installation(void)
{
    struct disk_install i = {
        .work = {.kind = DISK_INSTALL, .done = told},
        .cut = {.index = 7, .term = 2, .membership = store_membership(1, 3)},
    };
    struct disk_write *w;

    begin("raft.db write full");
    i.generation = f.state.kv_generation + 1;
    i.kept_tail = true;
    worker_post(disk_worker(f.disk), &i.work);
    w = write_of(8);
    worker_post(disk_worker(f.disk), &w->work); /* behind it, as asked for */
    run(2);
    CHECK(f.was_full);
    restart();
    CHECK(!i.kept_tail);
    CHECK_EQ(f.state.snapshot_index, 7);
    CHECK_EQ(f.state.snapshot_term, 2);
    CHECK_EQ(f.state.kv_generation, i.generation);
    CHECK_EQ(f.state.last_index, 8);
    mem_free(w);
    end();
}

static void write_entries(raft_index *next, unsigned count)
{
    struct disk_write **w = mem_calloc(count, sizeof *w);

    for (unsigned i = 0; i < count; i++) {
        w[i] = write_of((*next)++);
        worker_post(disk_worker(f.disk), &w[i]->work);
    }
    run(count);
    for (unsigned i = 0; i < count; i++) {
        mem_free(w[i]);
    }
    mem_free(w);
}

/* Asks for `count` entries, and returns how many came. */
static size_t read_entries(raft_index *next, unsigned count)
{
    struct disk_read r = {.work = {.kind = DISK_READ, .done = told},
                          .first = *next,
                          .last = *next + count - 1,
                          .bytes_max = 1 << 20};

    worker_post(disk_worker(f.disk), &r.work);
    run(1);
    REQUIRE(r.code == 0);
    for (size_t i = 0; i < r.count; i++) {
        CHECK_EQ(r.entries[i]->index, *next + i);
        entry_unref(r.entries[i]);
    }
    mem_free(r.entries);
    *next += r.count;
    return r.count;
}

static void slow_reads(void)
{
    raft_index end_at = 1, one = 1, other = 500, quick = 1000;
    unsigned whole = 0;

    begin("");
    write_entries(&end_at, 3 * LIMIT_LOG_CACHE_KIB / 4); /* the first leave SQLite's cache */
    for (int i = 0; i < 20; i++) {
        whole += read_entries(&quick, 5) == 5;
    }
    CHECK(whole > 0); /* a busy machine may hold up some */
    REQUIRE(test_vfs_rules("raft.db read delay ms=11", nullptr) == 0);
    CHECK_EQ(read_entries(&one, 100), 1);
    CHECK_EQ(read_entries(&other, 100), 1);
    write_entries(&end_at, 2);
    CHECK_EQ(read_entries(&one, 100), 4);
    write_entries(&end_at, 3);
    CHECK_EQ(read_entries(&other, 100), 10);
    CHECK_EQ(read_entries(&one, 2), 2);
    CHECK_EQ(read_entries(&one, 100), 4); /* the rest of six */
    CHECK_EQ(read_entries(&one, 100), 1);
    REQUIRE(test_vfs_rules("", nullptr) == 0);
    restart();
    end();
}

static const struct test_case cases[] = {
    {"writes wait for room", writes},
    {"so does the installation of a snapshot", an_installation},
    {"slow reads end early, but each reader gets twice what is written", slow_reads},
};
CASES_MAIN(cases)
