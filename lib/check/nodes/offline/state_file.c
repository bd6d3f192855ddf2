/* Does to the state file of state_file_internal.h what the flusher and the other threads of a node do, in any order. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/offline/state_file_internal.h"
#include "lib/store/sqlite/page_sum.h"

enum { STEPS = 70, CLEANUPS_MAX = 20000, AMPLE_BYTES = 1 << 30, PIECE_BYTES = 1 << 16 };

#define FILE_NAME   SCRATCH "/state/kv.1.db"
#define TARGET_NAME SCRATCH "/elsewhere/kv.db"

static const struct digest cluster_id = {.hi = 1, .lo = 1};
static const bool never = false;
static const char *const vacuumed = "offline: kv.db shrinks without a copy";

void state_file_register(void)
{
    coverage_add(vacuumed, true);
}

static uint64_t bytes_of(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 ? (uint64_t)st.st_size : 0;
}

/* ---- flushes and cleanup ---- */

static raft_index checkpoint_at(struct state_file *f)
{
    raft_index index = 0;
    kv_reader_refresh(f->reader);
    MUST(kv_writer_checkpoint(f->writer, &index, &offline_err));
    return index;
}

static void checkpoint(struct state_file *f)
{
    checkpoint_at(f);
}

static void flush_oldest(struct state_file *f)
{
    const struct memtable *m = state_freeze(f->state);
    struct digest digest;
    uint64_t keys;
    int code;
    if (!m)
        return;
    while ((code = kv_writer_make_way(f->writer, m, &offline_err)) == ERR_AGAIN)
        checkpoint(f);
    offline_require_success(code, "kv_writer_make_way");
    MUST(kv_writer_flush(f->writer, m, &digest, &keys, &offline_err));
    REQUIRE(keys == model_keys_at(f, memtable_last_index(m)), "a flush counts the keys wrongly");
    if (one_in(f->p, 2)) /* the file is now ahead of what the state knows */
        model_read(f);
    kv_reader_refresh(f->reader);
    state_flushed(f->state, m);
}

static void flush_all(struct state_file *f)
{
    struct state_limits l;
    while (state_freeze(f->state))
        flush_oldest(f);
    state_limits(f->state, &l);
    REQUIRE(l.flushed == state_applied(f->state) && l.applied == l.flushed &&
                l.write_buffer_bytes + l.write_buffer_rows + l.overflow_bytes + l.bulk_size +
                        l.data_bytes + l.frozen + l.memtable_rows ==
                    0,
            "the write buffer does not count as empty after its last flush");
}

static void clean_up(struct state_file *f)
{
    for (uint64_t steps = ONE_OF(f->p, 1, 3, 10); steps > 0; steps--) {
        checkpoint(f);
        if (!kv_writer_needs_cleanup(f->writer))
            return;
        MUST(kv_writer_cleanup(f->writer, &offline_err));
    }
}

/* ---- what a member asks of the writer ---- */

static void ask_for_copy(struct state_file *f)
{
    kv_writer_shrink(f->writer);
    clean_up(f);
}

static void ask_for_count(struct state_file *f)
{
    kv_writer_count_data(f->writer);
}

static void change_space(struct state_file *f)
{
    kv_writer_scarce(f->writer, one_in(f->p, 2));
    kv_writer_room(f->writer, (int64_t)ONE_OF(f->p, 0, 100000, AMPLE_BYTES, AMPLE_BYTES));
}

/* No page is really damaged, so the copy of the live data must succeed. */
static void report_damage(struct state_file *f)
{
    page_sum_fail("kv.db", 2, &offline_err);
    REQUIRE(kv_store_outlives(f->dir, &offline_err), "a damaged page counts as lasting");
    clean_up(f);
}

/* ---- backups and snapshots ---- */

static void end_backup(struct state_file *f)
{
    struct buf bytes = {.max = BUFFER_BYTES};
    struct backup_facts facts = {};
    struct snapshot_info info;
    uint8_t piece[PIECE_BYTES];
    if (!f->backup)
        return;
    for (uint64_t left; (left = backup_source_bytes(f->backup) - bytes.len) > 0;) {
        size_t len = left < sizeof(piece) ? left : sizeof(piece);
        MUST(backup_source_read(f->backup, bytes.len, piece, len, &offline_err));
        buf_append(&bytes, piece, len);
    }
    MUST(snapshot_describe(f->backup, &never, &info, &offline_err));
    REQUIRE(info.index == f->backup_index && info.bytes == bytes.len &&
                info.crc == crc32c(0, bytes.data, bytes.len),
            "a backup is described wrongly as a snapshot");
    backup_source_close(f->backup);
    f->backup = nullptr;
    offline_write(SCRATCH "/backup.db", &bytes);
    buf_release(&bytes);
    MUST(backup_prove(SCRATCH "/backup.db", &facts, &offline_err));
    REQUIRE(facts.index == f->backup_index && facts.keys == model_keys_at(f, facts.index),
            "a backup does not have the state at which it began");
}

static void toggle_backup(struct state_file *f)
{
    if (f->backup) {
        end_backup(f);
        return;
    }
    flush_all(f);
    kv_reader_refresh(f->reader);
    int code = backup_source_open(f->dir, 1, f->writer, &f->backup, &f->backup_index, &offline_err);
    offline_require_success(code == ERR_AGAIN ? 0 : code, "backup_source_open");
}

/* The receiver is interrupted now and then. Returns the result of its last step. */
static int send_snapshot(struct state_file *f, struct data_dir *to,
                         const struct snapshot_info *info, bool spoils)
{
    struct snapshot_receiver *r = nullptr;
    struct snapshot_info received;
    uint8_t piece[PIECE_BYTES];
    MUST(snapshot_receive_open(to, info, nullptr, &r, &offline_err));
    for (uint64_t at; (at = snapshot_receive_offset(r)) < info->bytes;) {
        size_t len = sizeof(piece);
        MUST(snapshot_read(f->dir, info->index, at, piece, &len, &offline_err));
        piece[len / 2] ^= spoils && at == 0;
        REQUIRE(snapshot_receive_chunk(r, at + 1, piece, 1, nullptr) == ERR_BAD_REQUEST &&
                    snapshot_receive_finish(r, 2, nullptr, &received, nullptr) == ERR_BAD_REQUEST,
                "the receiver of a snapshot accepts a gap");
        MUST(snapshot_receive_chunk(r, at, piece, len, &offline_err));
        if (!one_in(f->p, 3))
            continue;
        snapshot_receive_close(r, true);
        MUST(snapshot_receive_open(to, info, nullptr, &r, &offline_err));
        REQUIRE(snapshot_receive_offset(r) == at + len, "a snapshot does not resume where it was");
    }
    int code = snapshot_receive_finish(r, 2, nullptr, &received, &offline_err);
    snapshot_receive_close(r, false);
    return code;
}

static const char *take_snapshot(struct state_file *f)
{
    struct data_dir *to = offline_directory("received");
    struct snapshot_info info;
    MUST(snapshot_take(f->dir, 1, &never, &never, &info, &offline_err));
    REQUIRE(one_in(f->p, 2) || send_snapshot(f, to, &info, true) == ERR_CORRUPT,
            "a damaged snapshot is accepted");
    MUST(send_snapshot(f, to, &info, false));
    data_dir_close(to);
    return text(SCRATCH "/state/snapshot.%" PRIu64 ".db", info.index);
}

/* ---- the start and the end ---- */

static void open_file(struct state_file *f)
{
    struct kv_image *image = mem_alloc(sizeof(*image));
    MUST(kv_store_prepare(f->dir, 1, true, &offline_err));
    MUST(kv_writer_open(f->dir, 1, &cluster_id, &f->writer, &offline_err));
    MUST(kv_writer_image(f->writer, image, &offline_err));
    MUST(kv_reader_open(f->dir, 1, &f->reader, &offline_err));
    kv_writer_watch_damage(f->writer);
    kv_reader_base(f->reader, &f->base);
    state_free(f->state);
    f->state = state_new(&state_options_default, &f->base, &image->image);
}

static void close_file(struct state_file *f)
{
    end_backup(f);
    flush_all(f);
    kv_reader_close(f->reader);
    kv_writer_close(f->writer);
}

/* An operator may put kv.db on another disk. */
static void restart(struct state_file *f)
{
    close_file(f);
    buf_release(&f->earlier);
    f->earlier = offline_read(FILE_NAME);
    if (one_in(f->p, 3) && strcmp(f->path, FILE_NAME) == 0) {
        ASSERT(mkdir(SCRATCH "/elsewhere", 0700) == 0 && rename(FILE_NAME, TARGET_NAME) == 0 &&
               symlink("../elsewhere/kv.db", FILE_NAME) == 0);
        f->path = TARGET_NAME;
    }
    open_file(f);
}

/* A shrink replaces the room by an estimate, until a node measures it again. */
static bool has_work(struct state_file *f, bool has_room)
{
    if (has_room)
        kv_writer_room(f->writer, AMPLE_BYTES);
    return checkpoint_at(f) != state_applied(f->state) || kv_writer_needs_cleanup(f->writer);
}

/* All work that is due must end, and leave the sizes that the writer shows right. */
static void settle(struct state_file *f, bool has_room)
{
    struct kv_writer *w = f->writer;
    for (int i = 0; has_work(f, has_room); i++) {
        if (i == CLEANUPS_MAX)
            violated(PROMISE_PROGRESS, ALL_KEYS, "the cleanup of a state file does not end");
        MUST(kv_writer_cleanup(w, &offline_err));
    }
    REQUIRE(kv_writer_file_bytes(w) == bytes_of(FILE_NAME) &&
                kv_writer_wal_space(w) == bytes_of(FILE_NAME "-wal"),
            "the writer of a state file shows wrong sizes");
    REQUIRE(kv_writer_wal_bytes(w) + kv_writer_owed_bytes(w) + kv_writer_untrimmed(w) == 0 &&
                !kv_writer_catching_up(w),
            "the writer of a state file is idle, but shows a backlog: %" PRIu64
            " bytes in the WAL, %" PRIu64 " owed, history from version %" PRIu64,
            kv_writer_wal_bytes(w), kv_writer_owed_bytes(w), kv_writer_untrimmed(w));
    REQUIRE(!kv_writer_crowded(w) && !kv_writer_damage(w).present &&
                bytes_of(text("%s-repack", f->path)) == 0,
            "the writer of a state file is idle, but has not ended a copy");
}

/* A copy of the live data forgets the size, so the count follows any that is due. */
static void check_data_size(struct state_file *f)
{
    settle(f, true);
    kv_writer_count_data(f->writer);
    settle(f, true);
    const struct kv_data_size size = kv_writer_data_size(f->writer);
    REQUIRE(size.known && size.bytes == model_data_bytes(f) &&
                size.trimmed == state_header(f->state)->floor,
            "the data size is %" PRIu64 " instead of %" PRIu64, size.bytes, model_data_bytes(f));
}

/* Without room for a copy, a vacuum returns the free pages. */
static void shrink(struct state_file *f)
{
    const bool has_room = one_in(f->p, 2);
    const uint64_t unused = kv_writer_free_bytes(f->writer), before = bytes_of(FILE_NAME);
    struct kv_shrink_stats stats;
    kv_writer_room(f->writer, has_room ? AMPLE_BYTES : 0);
    const uint64_t request = kv_writer_shrink(f->writer);
    REQUIRE(kv_writer_shrunk(f->writer, request, nullptr) == ERR_AGAIN, "kv.db has shrunk at once");
    settle(f, has_room);
    int code = kv_writer_shrunk(f->writer, request, &offline_err);
    offline_require_success(code == ERR_DISK_FULL && !has_room ? 0 : code, "kv_writer_shrunk");
    kv_writer_shrink_stats(f->writer, &stats);
    REQUIRE(kv_writer_free_bytes(f->writer) == 0 && !stats.asked && stats.copy_bytes == 0 &&
                (code == 0 ? stats.ended > 0 : bytes_of(FILE_NAME) + unused <= before),
            "kv.db keeps its free pages although it was to shrink");
    if (!has_room && unused > 0)
        reach(vacuumed);
}

static const struct step {
    const char *name;
    unsigned weight;
    void (*run)(struct state_file *f);
} steps[] = {
    {"batch", 20, model_write_batch}, {"one key", 6, model_write_one_key},
    {"lease", 4, model_write_leased}, {"range delete", 3, model_clear_range},
    {"tick", 8, model_tick},          {"upgrade", 4, model_upgrade},
    {"index", 2, model_index},        {"read", 12, model_read},
    {"flush", 10, flush_oldest},      {"flush all", 5, flush_all},
    {"cleanup", 8, clean_up},         {"copy", 2, ask_for_copy},
    {"count", 4, ask_for_count},      {"space", 2, change_space},
    {"damage", 1, report_damage},     {"backup", 2, toggle_backup},
    {"restart", 2, restart},          {"delete", 3, model_delete},
    {"revocation", 2, model_revoke},
};

static void take_steps(struct state_file *f)
{
    unsigned weights[COUNT(steps)], sum = 0;
    for (size_t i = 0; i < COUNT(steps); i++)
        weights[i] = sum += steps[i].weight > 3 || one_in(f->p, 2) ? steps[i].weight : 0;
    if (one_in(f->p, 2))
        model_upgrade(f);
    for (int i = 0; i < STEPS; i++) {
        size_t chosen = 0;
        for (uint64_t lot = prng_below(f->p, sum); lot >= weights[chosen];)
            chosen++;
        if (world.setup->telling == TELL_ALL)
            tell("check", "%s after entry %" PRIu64, steps[chosen].name, state_applied(f->state));
        steps[chosen].run(f);
    }
}

/* A page that the disk has failed to replace has a valid checksum. The answers may then be wrong (raftkv-limits(7)), and
 * any call may fail, but none may crash. */
static void lose_write(struct state_file *f)
{
    struct buf now = offline_read(FILE_NAME);
    size_t chosen = 0;
    unsigned count = 0;
    for (size_t at = 0; at < now.len && at < f->earlier.len; at += PAGE_BYTES)
        if (memcmp(now.data + at, f->earlier.data + at, PAGE_BYTES) != 0 && one_in(f->p, ++count))
            chosen = at;
    if (count == 0)
        return;
    tell("check", "loses the writes of the page at %zu", chosen);
    memcpy(now.data + chosen, f->earlier.data + chosen, PAGE_BYTES);
    offline_write(FILE_NAME, &now);
    offline_allow_failure();
    contents_inspect(FILE_NAME);
    open_file(f);
    for (int i = 0; i < 4; i++) {
        model_write_batch(f);
        model_tick(f);
        flush_all(f);
    }
    ask_for_copy(f);
}

void state_file_exercise(struct prng *p)
{
    struct state_file f = {.p = p, .dir = offline_directory("state"), .path = FILE_NAME};
    open_file(&f);
    model_begin(&f);
    take_steps(&f);
    end_backup(&f);
    flush_all(&f);
    kv_writer_scarce(f.writer, false);
    kv_writer_room(f.writer, AMPLE_BYTES);
    check_data_size(&f);
    if (one_in(p, 2))
        shrink(&f);
    const char *file = one_in(p, 4) ? take_snapshot(&f) : FILE_NAME;
    close_file(&f);
    const struct contents *c = contents_read(file);
    model_compare(&f, c);
    contents_refuse_stray_lists(c);
    verifiers_try(p, c);
    recoveries_try_file(p, file, c);
    lose_write(&f);
}
