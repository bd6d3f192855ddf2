/*
 * The state machine's and the flusher's threads at their end: whatever is under way when they are
 * told to stop, nothing is handed to a thread that has ended, and nothing is lost.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/sqlite/page_sum.h"
#include "lib/threads/machine_internal.h"
#include "tests/support/cases.h"
#include "tests/unit/store.h"

enum { ROWS_MAX = 4, NEVER_MS = 1000000 };

struct fixture {
    struct loop *loop;
    struct data_dir *dir;
    struct done_queue *done;
    struct machine *machine;
    raft_index posted;
    raft_index applied; /* told of */
    raft_index awaited; /* with it the loop ends */
    struct loop_timer *look;
    unsigned switched, flushed;
    bool disk_fails, failing;    /* on purpose; as told */
    uint64_t write_buffer_bytes; /* as told last */
};

static struct fixture f;

static void fatal(void *, const struct err *err)
{
    case_fail("fatal: %s", err->text);
    case_abandon();
}

static void flushed(void *, raft_index, struct digest)
{
    f.flushed++;
}

static void dropped(void *, uint64_t write_buffer_bytes)
{
    f.write_buffer_bytes = write_buffer_bytes;
}

static void checkpointed(void *, raft_index)
{
}

static void flush_failing(void *, bool failing)
{
    if (!f.disk_fails) {
        case_fail("a flush fails");
    }
    f.failing = failing;
    loop_stop(f.loop);
}

static void begin_with(uint32_t pace_ms, uint32_t rows_max, uint64_t file_bytes)
{
    struct machine_options options = {
        .generation = 1,
        .pace_ms = pace_ms,
        .fatal = fatal,
        .flushed = flushed,
        .dropped = dropped,
        .checkpointed = checkpointed,
        .flush_failing = flush_failing,
        .state = {.memtable_rows_max = rows_max,
                  .memtable_bytes_max = 32 << 20,
                  .sessions_max = 10,
                  .session_ttl_ms = 1000,
                  .tick_rows_max = 1000,
                  .group_ms = 1000,
                  .group_bytes = 1 << 20},
    };

    f = (struct fixture){};
    REQUIRE(loop_new(&f.loop, nullptr) == 0);
    REQUIRE(done_queue_new(f.loop, &f.done, nullptr) == 0);
    REQUIRE(data_dir_open(store_fresh_path("machine"), &f.dir, nullptr) == 0);
    REQUIRE(kv_store_prepare(f.dir, 1, true, nullptr) == 0);
    if (file_bytes > 0) {
        store_cut_file(data_dir_path(f.dir), "kv.1.db", file_bytes);
    }
    options.dir = f.dir;
    options.loop = f.loop;
    options.done = f.done;
    REQUIRE(machine_start(&options, &f.machine, nullptr) == 0);
}

static void begin(uint32_t pace_ms)
{
    begin_with(pace_ms, ROWS_MAX, 0);
}

/* Stops, and looks what the file says. */
static void end(uint64_t generation, raft_index applied)
{
    struct kv_writer *writer;
    struct kv_image image = {};

    machine_stop(f.machine);
    done_queue_free(f.done);
    loop_free(f.loop);
    REQUIRE(kv_writer_open(f.dir, generation, nullptr, &writer, nullptr) == 0);
    REQUIRE(kv_writer_image(writer, &image, nullptr) == 0);
    CHECK_EQ(image.image.applied, applied);
    mem_free(image.sessions);
    kv_writer_close(writer);
    data_dir_close(f.dir);
}

static void applied(struct work *w)
{
    struct machine_apply *a = (struct machine_apply *)w;

    for (size_t i = 0; i < a->count; i++) {
        CHECK_EQ(a->results[i].result.index, ++f.applied);
    }
    f.write_buffer_bytes = a->write_buffer_bytes;
    if (f.awaited > 0 && f.applied == f.awaited) {
        loop_stop(f.loop);
    }
}

/* Puts from `first` on, one work for all. */
static void apply(raft_index first, size_t count)
{
    struct entry *entries[64];
    char key[32];

    for (size_t i = 0; i < count; i++) {
        struct command c;

        snprintf(key, sizeof key, "key%zu", i);
        c = make_put(key, "value");
        entries[i] = make_entry(&c, first + i, 1);
    }
    machine_post_apply(f.machine, entries, count, nullptr, applied);
}

static void switched(void *)
{
    f.switched++;
    loop_stop(f.loop);
}

static void freeze_due_at_the_end(void)
{
    begin(NEVER_MS);
    apply(1, ROWS_MAX); /* a full memtable waits; nobody has heard of it yet */
    end(1, ROWS_MAX);
    CHECK_EQ(f.applied, ROWS_MAX);
    CHECK_EQ(f.flushed, 0); /* by the threads: they had ended */
}

/* To write them all would take far longer than to read them from the log again. */
static void many_wait_at_the_end(void)
{
    begin(NEVER_MS);
    apply(1, 10 * ROWS_MAX);
    end(1, 0);
    CHECK_EQ(f.applied, 10 * ROWS_MAX);
}

static void apply_distinct(raft_index rows)
{
    char key[32];

    for (raft_index i = 1; i <= rows; i++) {
        snprintf(key, sizeof key, "key%llu", (unsigned long long)i);
        struct command c = make_put(key, "value");
        struct entry *e = make_entry(&c, i, 1);
        machine_post_apply(f.machine, &e, 1, nullptr, applied);
    }
    f.awaited = rows;
    machine_hand_over(f.machine);
    loop_run(f.loop);
}

/* Applies entries, lets a period end, and returns whether that begins a flush. */
static bool period_flushes(size_t entries)
{
    apply(f.applied + 1, entries);
    f.awaited = f.applied + entries;
    machine_hand_over(f.machine);
    loop_run(f.loop);
    machine_flush_due(f.machine);
    return f.machine->stage != FLUSH_IDLE;
}

static void steady_writes_postpone_the_flush(void)
{
    for (size_t last = 1; last <= 2; last++) {
        begin(NEVER_MS);
        f.machine->options.steady_entries = 2;
        f.machine->options.steady_periods = last == 1 ? 100 : 3;
        CHECK(!period_flushes(2) && !period_flushes(2));
        CHECK(period_flushes(last)); /* the writes pause, or the periods are used up */
        end(1, f.applied);
    }
}

static void large_one_at_the_end(void)
{
    const uint32_t many = MACHINE_LAST_PAGES + 1;

    begin_with(NEVER_MS, 2 * many, (uint64_t)many * PAGE_BYTES);
    apply_distinct(many);
    end(1, 0);
}

/* The last applies and the last flush share one time limit. */
static void no_time_for_the_last_flush(void)
{
    begin(NEVER_MS);
    apply(1, 2);
    machine_halt(f.machine);
    f.machine->stopped_us -= 1500000;
    end(1, 0);
}

/* Else the next start has to read it first. */
static void no_wal_is_left(void)
{
    begin(1);
    apply(1, 2);
    machine_hand_over(f.machine);
    machine_halt(f.machine);
    CHECK_EQ(f.applied, 2); /* all are answered before anything is written */
    machine_stop(f.machine);
    CHECK_EQ(store_file_bytes(data_dir_path(f.dir), "kv.1.db-wal"), 0);
    done_queue_free(f.done);
    loop_free(f.loop);
    data_dir_close(f.dir);
}

static unsigned evaluated, skipped;

static void evaluate(struct replica_request *, struct state *)
{
    evaluated++;
}

static void read_done(struct work *w)
{
    skipped += ((struct machine_read *)w)->skipped;
}

/* Scans of thousands of clients would take longer than a stop may. */
static void reads_at_the_end(void)
{
    struct machine_read reads[3];

    evaluated = skipped = 0;
    begin(NEVER_MS);
    for (size_t i = 0; i < 3; i++) {
        reads[i] = (struct machine_read){.work.done = read_done, .evaluate = evaluate};
        machine_post_read(f.machine, &reads[i]);
    }
    apply(1, 2); /* behind them, and not skipped */
    end(1, 2);
    CHECK_EQ(evaluated, 0);
    CHECK_EQ(skipped, 3);
    CHECK_EQ(f.applied, 2);
}

static raft_index seen_at[2];

static void evaluate_applied(struct replica_request *, struct state *state)
{
    seen_at[evaluated++] = state_applied(state);
}

/* Many clients that read a lot would hold up writes, and a leader whose writes hang gives up. */
static void applies_go_before_reads(void)
{
    struct machine_read reads[3];

    evaluated = skipped = 0;
    begin(NEVER_MS);
    for (size_t i = 0; i < 3; i++) {
        reads[i] = (struct machine_read){
            .work.done = read_done, .evaluate = evaluate_applied, .late = i == 1};
        machine_post_read(f.machine, &reads[i]);
    }
    apply(1, 2);
    machine_hand_over(f.machine);
    machine_close(f.machine, switched, nullptr); /* behind all of them */
    loop_run(f.loop);
    CHECK_EQ(skipped, 1); /* nobody waits for it any more */
    REQUIRE(evaluated == 2);
    CHECK(seen_at[0] == 2 && seen_at[1] == 2);
    machine_stop(f.machine);
    done_queue_free(f.done);
    loop_free(f.loop);
    data_dir_close(f.dir);
}

static void apply_next(size_t count)
{
    apply(f.posted + 1, count);
    f.posted += count;
}

/* Outlasts the shortest slice while another apply arrives. The event loop is idle meanwhile. */
static void evaluate_slowly(struct replica_request *r, struct state *state)
{
    uint64_t end_us = clock_now_us() + 250;
    evaluate_applied(r, state);
    apply_next(1);
    machine_hand_over(f.machine);
    while (clock_now_us() < end_us) {
    }
}

/* A busy machine can end any one slice early, so there are several tries. */
static void reads_get_their_share(void)
{
    bool one_slice = false;

    begin_with(NEVER_MS, 1000, 0);
    for (int try = 0; try < 50 && !one_slice; try++) {
        struct machine_read first = {.work.done = read_done, .evaluate = evaluate_slowly};
        struct machine_read second = {.work.done = read_done, .evaluate = evaluate_applied};
        evaluated = 0;
        for (int i = 0; i < 200; i++)
            apply_next(64);
        f.awaited = f.posted + 1;
        machine_post_read(f.machine, &first);
        machine_post_read(f.machine, &second);
        machine_hand_over(f.machine);
        loop_run(f.loop);
        REQUIRE(evaluated == 2);
        one_slice = seen_at[0] == seen_at[1];
    }
    CHECK(one_slice);
    end(1, f.posted);
}

static unsigned evaluated_before;

static void evaluate_last(struct replica_request *, struct state *)
{
    evaluated_before = evaluated;
}

static void bulky_reads_are_passed(void)
{
    enum { BULKY = 100 };
    struct machine_read reads[BULKY], last = {.work.done = read_done, .evaluate = evaluate_last};

    evaluated = 0;
    begin(NEVER_MS);
    for (size_t i = 0; i < BULKY; i++) {
        reads[i] =
            (struct machine_read){.work.done = read_done, .evaluate = evaluate, .bulky = true};
        machine_post_read(f.machine, &reads[i]);
    }
    machine_post_read(f.machine, &last);
    apply_next(1);
    f.awaited = f.posted;
    machine_hand_over(f.machine);
    loop_run(f.loop);
    end(1, 1);
    CHECK(evaluated_before > 0 && evaluated_before < BULKY);
}

static void closing(void)
{
    begin(NEVER_MS);
    apply(1, 2);
    machine_hand_over(f.machine);
    machine_close(f.machine, switched, nullptr);
    machine_stop(f.machine);
    CHECK_EQ(f.applied, 2);
    CHECK_EQ(f.switched, 0);
    done_queue_free(f.done);
    loop_free(f.loop);
    data_dir_close(f.dir);
}

static void opening(void)
{
    begin(NEVER_MS);
    machine_close(f.machine, switched, nullptr);
    loop_run(f.loop);
    REQUIRE(f.switched == 1);
    REQUIRE(kv_store_prepare(f.dir, 2, true, nullptr) == 0);
    machine_open(f.machine, 2, switched, nullptr);
    end(2, 0);
    CHECK_EQ(f.switched, 1);
}

/* The disk's word that the new file is named comes while the threads end. */
static struct work named;

static void named_done(struct work *)
{
    machine_open(f.machine, 2, switched, nullptr);
}

static void asked_to_open_at_the_end(void)
{
    begin(NEVER_MS);
    machine_close(f.machine, switched, nullptr);
    loop_run(f.loop);
    REQUIRE(kv_store_prepare(f.dir, 2, true, nullptr) == 0);
    named.done = named_done;
    done_post_one(f.done, &named);
    end(2, 0);
    CHECK_EQ(f.switched, 1);
}

static void another_generation(void)
{
    begin(NEVER_MS);
    apply(1, 3);
    machine_hand_over(f.machine);
    machine_close(f.machine, switched, nullptr);
    loop_run(f.loop);
    REQUIRE(kv_store_prepare(f.dir, 2, true, nullptr) == 0);
    machine_open(f.machine, 2, switched, nullptr);
    loop_run(f.loop);
    CHECK_EQ(f.switched, 2);
    f.applied = 0; /* the new file is empty */
    apply(1, 2);
    end(2, 2);
}

static void stop_when_dropped(void *)
{
    if (f.applied > 0 && f.write_buffer_bytes == 0) {
        loop_stop(f.loop);
    } else {
        loop_timer_at(f.look, clock_now_us() + 1000);
    }
}

/* A full write buffer refuses all writes, so no apply tells that there is room again. */
static void room_behind_a_flush(void)
{
    begin(1);
    apply(1, 2);
    machine_hand_over(f.machine);
    f.look = loop_timer_new(f.loop, stop_when_dropped, nullptr);
    loop_timer_at(f.look, clock_now_us() + 1000);
    loop_run(f.loop);
    CHECK_EQ(f.write_buffer_bytes, 0);
    loop_timer_free(f.look);
    end(1, 2);
}

static void stop_when_flushed(void *)
{
    struct machine_digest digest;

    if (machine_digest_at(f.machine, 2, &digest)) {
        loop_stop(f.loop);
    } else {
        loop_timer_at(f.look, clock_now_us() + 1000);
    }
}

/* Nothing is due for long, and yet there is a digest of the state where one was asked for. */
static void digest_where_asked(void)
{
    struct machine_digest before = {}, after = {}, other = {};

    begin(NEVER_MS);
    CHECK(machine_digest_at(f.machine, 0, &before)); /* of what the file said */
    machine_end_at(f.machine, 2);
    apply(1, 3);
    machine_hand_over(f.machine);
    f.look = loop_timer_new(f.loop, stop_when_flushed, nullptr);
    loop_timer_at(f.look, clock_now_us() + 1000);
    loop_run(f.loop);
    CHECK_EQ(f.flushed, 1);
    CHECK(machine_digest_at(f.machine, 2, &after));
    CHECK(!digest_equal(before.rows, after.rows));
    CHECK(!machine_digest_at(f.machine, 3, &other));
    CHECK(!machine_digest_at(f.machine, 1, &other));
    machine_end_at(f.machine, 1); /* under way at the stop */
    machine_hand_over(f.machine);
    loop_timer_free(f.look);
    end(1, 3);
}

/* The loop has not heard yet that the state is past that index. */
static void digest_asked_too_late(void)
{
    struct machine_digest digest;

    begin(NEVER_MS);
    apply(1, 2);
    machine_end_at(f.machine, 1);
    machine_hand_over(f.machine);
    f.look = loop_timer_new(f.loop, stop_when_flushed, nullptr);
    loop_timer_at(f.look, clock_now_us() + 1000);
    loop_run(f.loop);
    CHECK_EQ(f.flushed, 1);
    CHECK(!machine_digest_at(f.machine, 1, &digest));
    loop_timer_free(f.look);
    end(1, 2);
}

static void post(struct command c)
{
    c = with_time(c, 1, ++f.posted * 1000);
    struct entry *e = make_entry(&c, f.posted, 1);
    machine_post_apply(f.machine, &e, 1, nullptr, applied);
}

static void post_keys(unsigned count, struct slice value)
{
    for (unsigned i = 0; i < count; i++) {
        char key[32];
        snprintf(key, sizeof key, "key%u", i);
        struct command c = value.len ? make_put(key, "") : make_delete(key);
        c.value = value;
        post(c);
    }
}

static void stop_when_tidy(void *argument)
{
    const struct machine *m = argument;
    if (m->stats.checkpointed == f.posted && m->stage == FLUSH_IDLE &&
        !kv_writer_needs_cleanup(m->writer))
        loop_stop(f.loop);
    else
        loop_timer_at(f.look, clock_now_us() + 1000);
}

static int64_t number_when_tidy(const char *sql)
{
    machine_hand_over(f.machine);
    f.look = loop_timer_new(f.loop, stop_when_tidy, f.machine);
    loop_timer_at(f.look, clock_now_us() + 1000);
    loop_run(f.loop);
    loop_timer_free(f.look);
    return store_file_number(&(struct store_file){.dir = f.dir}, sql);
}

/* Each kind of work takes several steps here, and no entry arrives to prompt them. */
static void tidying_while_idle(void)
{
    static const uint8_t value[100000];
    const char *count_large = "SELECT count(*) FROM large";

    begin_with(5, 1000, 0);
    machine_rows(f.machine, 999); /* disk space is scarce */
    post_keys(40, slice_of(value, sizeof(value)));
    CHECK_EQ(number_when_tidy("PRAGMA user_version"), 2);
    post((struct command){.op = COMMAND_UPGRADE});
    post_keys(30, (struct slice){});
    CHECK_EQ(number_when_tidy(count_large), 30);
    machine_rows(f.machine, 1000);
    CHECK_EQ(number_when_tidy(count_large), 40);
    machine_rows(f.machine, 999);
    post_keys(600, slice_str("value"));
    post_keys(600, (struct slice){});
    for (int i = 0; i < 3; i++)
        post((struct command){.op = COMMAND_TICK, .keep_ms = 1, .keep_bytes = 1});
    CHECK_EQ(number_when_tidy("SELECT count(*) FROM history"), 0);
    CHECK_EQ(number_when_tidy(count_large), 0);
    end(1, f.posted);
}

/* The flush makes two writes, to the WAL. That its checkpoint finds no room is an alarm by itself,
 * and it is tried again though nothing new is to be flushed. */
static void checkpoints_that_fail(void)
{
    begin(1);
    f.disk_fails = true;
    REQUIRE(test_vfs_rules("kv write full after=2", nullptr) == 0);
    apply(1, 2);
    machine_hand_over(f.machine);
    loop_run(f.loop);
    CHECK(f.failing);
    CHECK_EQ(f.flushed, 1);
    REQUIRE(test_vfs_rules("", nullptr) == 0);
    loop_run(f.loop);
    CHECK(!f.failing);
    end(1, 2);
}

static void space_again(void *)
{
    CHECK_EQ(f.switched, 1);
    REQUIRE(test_vfs_rules("", nullptr) == 0);
}

/* raft.db names the new file, so there is no way back: it waits for room. */
static void no_space_for_the_other_file(void)
{
    begin(NEVER_MS);
    machine_close(f.machine, switched, nullptr);
    loop_run(f.loop);
    REQUIRE(kv_store_prepare(f.dir, 2, true, nullptr) == 0);
    REQUIRE(test_vfs_rules("kv.2 any full", nullptr) == 0);
    f.look = loop_timer_new(f.loop, space_again, nullptr);
    loop_timer_at(f.look, clock_now_us() + 200000);
    machine_open(f.machine, 2, switched, nullptr);
    loop_run(f.loop);
    CHECK_EQ(f.switched, 2);
    loop_timer_free(f.look);
    apply(1, 2);
    end(2, 2);
}

/* … but not at a stop. */
static void stopped_without_room(void)
{
    begin(NEVER_MS);
    machine_close(f.machine, switched, nullptr);
    loop_run(f.loop);
    REQUIRE(kv_store_prepare(f.dir, 2, true, nullptr) == 0);
    REQUIRE(test_vfs_rules("kv.2 any full", nullptr) == 0);
    machine_open(f.machine, 2, switched, nullptr);
    machine_stop(f.machine);
    REQUIRE(test_vfs_rules("", nullptr) == 0);
    CHECK_EQ(f.switched, 1);
    done_queue_free(f.done);
    loop_free(f.loop);
    data_dir_close(f.dir);
}

/* ---- reads that need the disk ---- */

/* Keys that are COLD_STRIDE rows apart lie in different pages. */
enum { COLD_KEYS = 150, COLD_STRIDE = 16, COLD_VALUE_BYTES = 300, COLD_PAGES = 1024 };

/* The page cache and the disk, for files of less than COLD_PAGES. */
static struct {
    atomic_bool on, forgets, fails, unsupported;
    atomic_bool cached[COLD_PAGES], begun[COLD_PAGES];
    atomic_uint tries, begun_count,
        unannounced;      /* the last counts waits for pages that were not begun */
    pthread_mutex_t busy; /* no read ends while this is locked */
} disk = {.busy = PTHREAD_MUTEX_INITIALIZER};

ssize_t disk_pread(int fd, void *out, size_t len, off_t at) __asm__("pread");
ssize_t disk_preadv2(int fd, const struct iovec *v, int, off_t at, int) __asm__("preadv2");
ssize_t disk_pread64(int fd, void *out, size_t len, off_t at) __asm__("pread64");
int disk_fadvise(int, off_t at, off_t, int) __asm__("posix_fadvise");

/* Only the leaves of tables, which have the blocks of rows, ever leave the cache. */
static bool is_cold(int fd, off_t at)
{
    enum { TABLE_LEAF = 0x0d };
    uint8_t kind;
    return disk.on && syscall(SYS_pread64, fd, &kind, 1, at) == 1 && kind == TABLE_LEAF &&
           !disk.cached[at / PAGE_BYTES];
}

ssize_t disk_pread(int fd, void *out, size_t len, off_t at)
{
    if (is_cold(fd, at)) {
        pthread_mutex_lock(&disk.busy);
        pthread_mutex_unlock(&disk.busy);
        errno = EIO;
        if (disk.fails)
            return -1;
        disk.unannounced += !disk.begun[at / PAGE_BYTES];
        disk.cached[at / PAGE_BYTES] = !disk.forgets;
    }
    return syscall(SYS_pread64, fd, out, len, at);
}

ssize_t disk_pread64(int fd, void *out, size_t len, off_t at)
{
    return disk_pread(fd, out, len, at);
}

ssize_t disk_preadv2(int fd, const struct iovec *v, int, off_t at, int)
{
    disk.tries++;
    if (!disk.unsupported && !is_cold(fd, at))
        return syscall(SYS_pread64, fd, v->iov_base, v->iov_len, at);
    errno = disk.unsupported ? EOPNOTSUPP : EAGAIN;
    return -1;
}

int disk_fadvise(int, off_t at, off_t, int)
{
    if (disk.on)
        disk.begun_count += !atomic_exchange(&disk.begun[at / PAGE_BYTES], true);
    return 0;
}

static struct get {
    struct machine_read read;
    int code;
    kv_version version;
} gets[COLD_KEYS];

static unsigned gets_ended, gets_awaited;
static kv_version gets_at; /* 0: the present */

static void cold_key(size_t row, char key[32])
{
    snprintf(key, 32, "key%04zu", row);
}

static void get_evaluate(struct replica_request *r, struct state *state)
{
    struct get *g = (void *)r;
    struct row row = {};
    struct err err;
    char key[32];
    cold_key((size_t)(g - gets) * COLD_STRIDE, key);
    g->code = gets_at > 0 ? state_get_at(state, slice_str(key), gets_at, &row, &err)
                          : state_get(state, slice_str(key), &row, &err);
    g->version = row.version;
}

static void get_done(struct work *)
{
    if (++gets_ended == gets_awaited)
        loop_stop(f.loop);
}

static void gets_post(size_t count, bool restartable)
{
    gets_ended = gets_awaited = 0;
    for (size_t i = 0; i < count; i++) {
        gets[i] = (struct get){.read = {.work.done = get_done,
                                        .request = (void *)&gets[i],
                                        .evaluate = get_evaluate,
                                        .restartable = restartable}};
        machine_post_read(f.machine, &gets[i].read);
    }
    machine_hand_over(f.machine);
}

static void gets_await(unsigned count)
{
    gets_awaited = count;
    if (gets_ended < count)
        loop_run(f.loop);
}

static void gets_check(size_t count, unsigned restarts)
{
    for (size_t i = 0; i < count; i++) {
        CHECK_EQ(gets[i].code, 0);
        CHECK_EQ(gets[i].version, i * COLD_STRIDE + 2);
        CHECK_EQ(gets[i].read.restarts, restarts);
    }
}

static void applies_await(void)
{
    f.awaited = f.posted;
    machine_hand_over(f.machine);
    loop_run(f.loop);
}

static void reopen(void)
{
    machine_close(f.machine, switched, nullptr);
    loop_run(f.loop);
    machine_open(f.machine, 1, switched, nullptr);
    loop_run(f.loop);
}

/* Leaves all rows in kv.db, and none of them in a cache. */
static void cool(void)
{
    disk.on = false;
    applies_await();
    machine_flush_soon(f.machine, f.posted);
    number_when_tidy("SELECT 1");
    reopen();
    REQUIRE(store_file_bytes(data_dir_path(f.dir), "kv.1.db") < (uint64_t)COLD_PAGES * PAGE_BYTES);
    for (size_t i = 0; i < COLD_PAGES; i++)
        disk.cached[i] = disk.begun[i] = false;
    disk.tries = disk.begun_count = disk.unannounced = 0;
    disk.forgets = disk.fails = disk.unsupported = false;
    disk.on = true;
}

static void begin_cold(void)
{
    static const uint8_t value[COLD_VALUE_BYTES];
    const size_t rows = (size_t)(COLD_KEYS + 1) * COLD_STRIDE;
    char key[32];

    begin_with(NEVER_MS, 2 * COLD_KEYS * COLD_STRIDE, 0);
    post((struct command){.op = COMMAND_UPGRADE, .format = 6});
    for (size_t i = 0; i < rows; i++) {
        cold_key(i, key);
        struct command c = make_put(key, "");
        c.value = slice_of(value, sizeof(value));
        post(c);
    }
    cool();
}

static void end_cold(void)
{
    disk.on = false;
    end(1, f.posted);
}

/* The thread has no event for this. Each apply is followed by a slice of reads. */
static void apply_until_begun(unsigned pages)
{
    do {
        post(make_put("other", "value"));
        applies_await();
    } while (disk.begun_count < pages);
}

static void cold_reads_overlap(void)
{
    begin_cold();
    pthread_mutex_lock(&disk.busy);
    gets_post(COLD_KEYS, true);
    apply_until_begun(MACHINE_WAITING_MAX);
    apply_until_begun(0);
    CHECK_EQ(disk.begun_count, MACHINE_WAITING_MAX);
    CHECK_EQ(gets_ended, 0);
    while (machine_disk_waits_since_us(f.machine) == UINT64_MAX)
        apply_until_begun(0);
    pthread_mutex_unlock(&disk.busy);
    gets_await(COLD_KEYS);
    CHECK_EQ(machine_disk_waits_since_us(f.machine), UINT64_MAX);
    gets_check(COLD_KEYS, 1);
    CHECK_EQ(disk.unannounced, 0);
    end_cold();
}

/* Each read needs the block of its key, and then one of the history. */
static void cold_reads_of_the_past(void)
{
    char key[32];
    begin_cold();
    disk.on = false;
    gets_at = f.posted;
    for (size_t i = 0; i < COLD_KEYS; i++) {
        cold_key(i * COLD_STRIDE, key);
        post(make_put(key, "newer"));
    }
    cool();
    gets_post(COLD_KEYS, true);
    gets_await(COLD_KEYS);
    gets_at = 0;
    for (size_t i = 0; i < COLD_KEYS; i++) {
        CHECK_EQ(gets[i].code, 0);
        CHECK_EQ(gets[i].version, i * COLD_STRIDE + 2);
    }
    CHECK(gets[0].read.restarts >= 2);
    CHECK_EQ(disk.unannounced, 0);
    end_cold();
}

static void warm_reads_need_no_waiter(void)
{
    begin_cold();
    disk.on = false;
    gets_post(COLD_KEYS, true);
    gets_await(COLD_KEYS);
    gets_check(COLD_KEYS, 0);
    CHECK(!f.machine->waiter);
    end_cold();
}

static void reads_that_wait_themselves(void)
{
    begin_cold();
    gets_post(2, false);
    gets_await(2);
    gets_check(2, 0);
    CHECK_EQ(disk.unannounced, 2);
    end_cold();

    begin_cold();
    disk.unsupported = true;
    gets_post(2, true);
    gets_await(2);
    gets_check(2, 0);
    CHECK_EQ(disk.tries, 1);
    end_cold();

    begin_cold();
    disk.forgets = true;
    gets_post(2, true);
    gets_await(2);
    gets_check(2, MACHINE_RESTARTS_MAX);
    end_cold();
}

static void cold_read_of_an_unreadable_page(void)
{
    begin_cold();
    disk.fails = true;
    gets_post(1, true);
    gets_await(1);
    CHECK_EQ(gets[0].code, ERR_CORRUPT);
    end_cold();
}

static void cold_reads_at_a_close(void)
{
    begin_cold();
    pthread_mutex_lock(&disk.busy);
    gets_post(COLD_KEYS, true);
    apply_until_begun(MACHINE_WAITING_MAX);
    machine_close(f.machine, switched, nullptr);
    pthread_mutex_unlock(&disk.busy);
    loop_run(f.loop);
    disk.on = false;
    CHECK_EQ(gets_ended, COLD_KEYS);
    for (size_t i = 0; i < COLD_KEYS; i++)
        CHECK_EQ(gets[i].version, i * COLD_STRIDE + 2);
    machine_stop(f.machine);
    done_queue_free(f.done);
    loop_free(f.loop);
    data_dir_close(f.dir);
}

static void cold_reads_at_the_end(void)
{
    begin_cold();
    pthread_mutex_lock(&disk.busy);
    gets_post(COLD_KEYS, true);
    apply_until_begun(MACHINE_WAITING_MAX);
    pthread_mutex_unlock(&disk.busy);
    machine_halt(f.machine);
    CHECK_EQ(gets_ended, COLD_KEYS);
    for (size_t i = 0; i < COLD_KEYS; i++)
        CHECK(gets[i].read.skipped || gets[i].version == i * COLD_STRIDE + 2);
    end_cold();
}

static void applies_prefetch_their_keys(void)
{
    char key[32];

    begin_cold();
    for (size_t i = 0; i < COLD_KEYS; i++) {
        cold_key(i * COLD_STRIDE, key);
        post(i % 2 == 0 ? make_delete(key) : make_put(key, "value"));
        if (i == 0) {
            applies_await();
            CHECK(f.machine->prefetch_until_us > 0);
            f.machine->prefetch_until_us = UINT64_MAX; /* however slow this machine is */
        }
    }
    applies_await();
    CHECK_EQ(disk.unannounced, 1);
    CHECK_EQ(disk.begun_count, COLD_KEYS / 2 - 1);
    end_cold();
}

static const struct test_case cases[] = {
    {"a memtable of many pages at the end is left to the log", large_one_at_the_end},
    {"steady writes postpone the flush, but not for ever", steady_writes_postpone_the_flush},
    {"no room for another generation", no_space_for_the_other_file},
    {"stopped while that waits for room", stopped_without_room},
    {"checkpoints that fail", checkpoints_that_fail},
    {"old values move and old events go while the node is idle", tidying_while_idle},
    {"stopped while a memtable waits to be flushed", freeze_due_at_the_end},
    {"stopped while many memtables wait", many_wait_at_the_end},
    {"stopped with no time left to flush", no_time_for_the_last_flush},
    {"stopped, and no WAL is left", no_wal_is_left},
    {"stopped while many reads wait", reads_at_the_end},
    {"applies go before reads", applies_go_before_reads},
    {"long applies are followed by a long slice of reads", reads_get_their_share},
    {"a read passes bulky ones", bulky_reads_are_passed},
    {"reads of the disk overlap up to a limit, and applies pass them", cold_reads_overlap},
    {"a read of the past is put aside for the history too", cold_reads_of_the_past},
    {"reads from the page cache start no thread", warm_reads_need_no_waiter},
    {"a read waits for the disk itself if restarting is impossible or futile",
     reads_that_wait_themselves},
    {"a read that has waited for an unreadable page reports the damage",
     cold_read_of_an_unreadable_page},
    {"reads that wait for the disk are answered before the file is closed", cold_reads_at_a_close},
    {"stopped while reads wait for the disk", cold_reads_at_the_end},
    {"once an apply has needed the disk, deletes prefetch their keys and puts do not",
     applies_prefetch_their_keys},
    {"stopped while the files are being closed", closing},
    {"stopped while other files are being opened", opening},
    {"told to open other files when it stops", asked_to_open_at_the_end},
    {"a digest where one is asked for", digest_where_asked},
    {"a later digest at once for who asks too late", digest_asked_too_late},
    {"told of the room behind a flush", room_behind_a_flush},
    {"another generation", another_generation},
};
CASES_MAIN(cases)
