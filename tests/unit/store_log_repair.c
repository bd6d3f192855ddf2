/* A start drops a damaged part of the log if the state has it, and never more than that. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_end.h"
#include "lib/store/log/log_repair.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/store_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { APPEND = 4, ENTRY_BYTES = 300, TERM = 7, VOTE = 101, PAGE = 4096, PATH_BYTES = 1024 };

static const struct digest cluster = {1, 2};

/* A stopped member. It has no end mark, which would hide a missing check. */
struct shape {
    raft_index segments[2]; /* the last entry of each, or 0 */
    raft_index applied, last;
    raft_term state_term; /* TERM if it is 0 */
    bool killed;          /* so that the entries lie in the WAL */
    bool unclustered;
};

static void state_make(struct store_file *f, const struct shape *shape)
{
    struct state_options options = kv_rig_options();
    struct kv_rig rig;
    kv_rig_init(&rig, &options);
    rig.term = shape->state_term ? shape->state_term : TERM;
    while (rig.index < shape->applied)
        kv_rig_apply(&rig, (struct command){.op = COMMAND_PUT,
                                            .key = slice_str("key"),
                                            .value = slice_str("STATE-VALUE")});
    must(kv_store_prepare(f->dir, 1, true, nullptr) == 0);
    store_file_reopen(f);
    store_file_flush(f, state_freeze(rig.state));
    store_file_stop(f);
    kv_rig_release(&rig);
}

static const char *make(struct shape shape)
{
    struct store_file f = {.path = store_fresh_path("member")};
    struct log_store *log;
    struct log_store_state found;
    must(data_dir_open(f.path, &f.dir, nullptr) == 0);
    must(log_store_open(f.dir, "n", &log, &found, nullptr) == 0);
    for (raft_index last = 0; last < shape.last;) {
        struct entry *entries[APPEND];
        for (size_t i = 0; i < APPEND; i++)
            entries[i] = store_entry(++last, TERM, ENTRY_BYTES);
        const struct log_write w = {.hard_state = last == APPEND,
                                    .hard = {.term = TERM, .vote = VOTE},
                                    .set_cluster = last == APPEND && !shape.unclustered,
                                    .cluster_id = cluster,
                                    .entries = entries,
                                    .entry_count = APPEND};
        must(log_store_write(log, &w, 1, nullptr) == 0);
        for (size_t i = 0; i < APPEND; i++)
            entry_unref(entries[i]);
        if (last == shape.segments[0] || last == shape.segments[1])
            must(log_store_tidy(log, 1, false, nullptr) == 0);
    }
    state_make(&f, &shape);
    const char *path = shape.killed ? store_fresh_path("killed") : f.path;
    if (shape.killed)
        store_copy_dir(f.path, path);
    must(log_store_close(log, nullptr) == 0);
    data_dir_close(f.dir);
    return path;
}

static const char *copy_of(const char *member)
{
    static const char *copy;
    copy = copy ? copy : store_fresh_path("copy");
    store_copy_dir(member, copy);
    return copy;
}

/* ---- damage ---- */

static uint8_t *contents(const char *dir, const char *name, size_t *len)
{
    char path[PATH_BYTES];
    snprintf(path, sizeof(path), "%s/%s", dir, name);
    *len = store_file_bytes(dir, name);
    uint8_t *bytes = mem_alloc(*len);
    FILE *f = fopen(path, "re");
    must(f && fread(bytes, 1, *len, f) == *len && fclose(f) == 0);
    return bytes;
}

static uint64_t offset_of(const char *dir, const char *name, const void *part, size_t part_len)
{
    size_t len;
    uint8_t *bytes = contents(dir, name, &len);
    uint64_t offset = UINT64_MAX;
    for (size_t i = 0; i + part_len <= len; i++) /* earlier copies are obsolete */
        if (bytes[i] == *(const uint8_t *)part && memcmp(bytes + i, part, part_len) == 0)
            offset = i;
    must(offset != UINT64_MAX);
    mem_free(bytes);
    return offset;
}

static uint64_t entry_offset(const char *dir, const char *name, raft_index index)
{
    struct entry *e = store_entry(index, TERM, ENTRY_BYTES);
    const uint64_t offset = offset_of(dir, name, e->data, 16);
    entry_unref(e);
    return offset;
}

static const char *flip_entry(const char *dir, const char *name, raft_index index)
{
    store_flip_bit(dir, name, entry_offset(dir, name, index) * 8);
    return dir;
}

static const char *zero(const char *dir, const char *name, uint64_t offset, size_t count)
{
    size_t len;
    uint8_t *bytes = contents(dir, name, &len);
    memset(bytes + offset / count * count, 0, count);
    store_write_file(dir, name, bytes, len);
    mem_free(bytes);
    return dir;
}

/* No single bit explains this. */
static const char *zero_entry(const char *dir, const char *name, raft_index index)
{
    return zero(dir, name, entry_offset(dir, name, index) + 8, 8);
}

static const char *zero_page_of(const char *dir, raft_index index)
{
    return zero(dir, "raft.db", entry_offset(dir, "raft.db", index), PAGE);
}

/* ---- a start ---- */

enum result { WHOLE, DROPPED, REFUSED, FAILED, WRONG };

static bool serves(struct log_store *log, const struct log_store_state *found,
                   const struct shape *shape)
{
    bool done = false;
    int code = 0;
    while (code == 0 && log_store_compacting(log))
        code = log_store_compact_slice(log, nullptr);
    return code == 0 && log_store_checkpoint(log, &done, nullptr) == 0 &&
           found->snapshot_index == shape->applied && found->snapshot_term == TERM &&
           found->last_index == shape->last && found->hard.term == TERM && found->hard.vote == VOTE;
}

static enum result start(const char *path, const struct shape *shape)
{
    struct data_dir *dir;
    struct log_store *log = nullptr;
    struct log_store_state found;
    struct err err = {};
    raft_index base = 0;
    enum result outcome = WHOLE;
    must(data_dir_open(path, &dir, nullptr) == 0);
    int code = log_store_open(dir, "n", &log, &found, &err);
    if (code == ERR_CORRUPT && (code = log_correct_wals(dir, &err)) == 0)
        code = log_store_open(dir, "n", &log, &found, &err);
    if (code == ERR_CORRUPT && (code = log_drop_damage(dir, "n", &base, &err)) == 0)
        code = log_store_open(dir, "n", &log, &found, &err);
    if (code != 0)
        outcome = code != ERR_CORRUPT ? FAILED : base > 0 ? WRONG : REFUSED;
    else if (base > 0 || found.snapshot_index > 0)
        outcome = serves(log, &found, shape) ? DROPPED : WRONG;
    else if (found.last_index != shape->last || found.hard.vote != VOTE)
        outcome = WRONG;
    log_store_close(log, nullptr);
    data_dir_close(dir);
    return outcome;
}

/* ---- the cases ---- */

static const struct shape segmented = {{20, 40}, .applied = 30, .last = 60};
static const struct shape single = {.applied = 42, .last = 60};
static const struct shape idle = {.applied = 60, .last = 60};

static void test_segments(void)
{
    const struct shape *s = &segmented;
    const char *member = make(*s), *dir = zero_entry(copy_of(member), "raft.db-segment-1-wal", 5);
    is_i64(start(dir, s), DROPPED, "a damaged segment that the state covers is dropped");
    is_u64(store_count_files(dir, "raft.db-segment-1"), 0, "and deleted");
    store_cut_file(copy_of(member), "raft.db-segment-1", 0);
    is_i64(start(dir, s), DROPPED, "so is an empty one");
    is_i64(start(zero_entry(copy_of(member), "raft.db-segment-2-wal", 38), s), REFUSED,
           "a segment with later entries is not");
    is_u64(store_count_files(dir, "raft.db-segment-"), 4, "and all segments stay");
    flip_entry(zero_entry(copy_of(member), "raft.db-segment-1-wal", 5), "raft.db", 50);
    is_i64(start(dir, s), REFUSED, "further damage after the state is found");
}

static void run_sql(const char *dir, const char *sql)
{
    char path[PATH_BYTES];
    sqlite3 *db;
    snprintf(path, sizeof(path), "%s/raft.db", dir);
    must(sq_open(path, SQ_WRITE, &db, nullptr) == 0 && sq_exec(db, sql, nullptr) == 0);
    sq_close(db);
}

static const char *in_version_1(const char *dir)
{
    run_sql(dir, "DELETE FROM meta WHERE name='segments'; PRAGMA user_version=1");
    return dir;
}

static void test_rows(void)
{
    const char *member = make(single), *dir = zero_page_of(copy_of(member), 14);
    is_i64(start(dir, &single), DROPPED, "a lost page of raft.db is left behind");
    is_u64(store_count_files(dir, "raft.db-segment-"), 0, "and the former file is deleted");
    is_i64(start(flip_entry(copy_of(member), "raft.db", 14), &single), DROPPED, "a damaged row");
    is_i64(start(flip_entry(copy_of(member), "raft.db", 43), &single), REFUSED,
           "but not one with a later entry");
    is_i64(start(flip_entry(make(idle), "raft.db", 60), &idle), DROPPED,
           "the last row, if the state has it");
    is_i64(start(zero_page_of(make(idle), 60), &idle), REFUSED,
           "but not the last page, which may have had further rows");
    is_i64(start(flip_entry(in_version_1(make(single)), "raft.db", 14), &single), DROPPED,
           "a row of version 1");
    is_i64(start(zero_page_of(in_version_1(make(single)), 14), &single), DROPPED,
           "and a page of it");
}

static uint8_t byte_at(const char *dir, const char *name, uint64_t offset)
{
    size_t len;
    uint8_t *bytes = contents(dir, name, &len), byte = bytes[offset];
    mem_free(bytes);
    return byte;
}

static bool corrects(const char *path)
{
    struct data_dir *dir;
    must(data_dir_open(path, &dir, nullptr) == 0);
    const int code = log_correct_wals(dir, nullptr);
    data_dir_close(dir);
    return code == 0;
}

enum { FRAME = 24 + PAGE };

static uint64_t frame_at(uint64_t frame)
{
    return 32 + frame * FRAME;
}

static bool is_rewritten(const char *dir, uint64_t frame)
{
    size_t len;
    uint8_t *wal = contents(dir, "raft.db-wal", &len);
    bool found = false;
    for (uint64_t at = frame_at(frame + 1); at + FRAME <= len; at += FRAME)
        found |= memcmp(wal + at, wal + frame_at(frame), 4) == 0;
    mem_free(wal);
    return found;
}

/* A lost frame would bring back an earlier version of its page, such as table meta before the vote. */
static bool survives_number(const char *member, uint64_t frame, uint64_t bit)
{
    const char *dir = copy_of(member), *wal = "raft.db-wal";
    store_flip_bit(dir, wal, frame_at(frame) * 8 + bit);
    return !corrects(dir) || is_rewritten(member, frame) ||
           byte_at(dir, wal, frame_at(frame) + 3) == byte_at(member, wal, frame_at(frame) + 3);
}

/* Each third word has the same highest bit as the page number, and the log is so long that both numbers exist. */
static void test_highest_bits(void)
{
    const struct shape shape = {.applied = 1700, .last = 1720, .killed = true};
    const char *member = make(shape), *wal = "raft.db-wal", *dir;
    const raft_index entries[] = {16, 1660, 1664, 1668};
    unsigned served = 0;
    bool good = true;
    for (size_t i = 0; i < sizeof(entries) / sizeof(entries[0]); i++) {
        const uint64_t word = entry_offset(member, wal, entries[i]) / 4 + 1;
        for (uint64_t k = 0; k < 3; k++) {
            store_flip_bit(dir = copy_of(member), wal, (word + k) * 32 + 31);
            served += start(dir, &shape) == DROPPED;
        }
        good &= survives_number(member, (word * 4 - frame_at(0)) / FRAME, 31);
    }
    is_u64(served, 12, "the highest bit of a word in an old entry does not cost the log");
    ok(good, "nor is that of a page number taken for one");
}

/* The high bits of a word have the same effect on a WAL's checksums as those of other words. */
static void test_wals(void)
{
    const struct shape killed = {.applied = 42, .last = 60, .killed = true};
    const char *member = make(killed), *wal = "raft.db-wal", *dir;
    const uint64_t word = entry_offset(member, wal, 16) / 4 * 4 + 4;
    unsigned outcomes[WRONG + 1] = {};
    for (uint64_t bit = 0; bit < 64; bit++) {
        store_flip_bit(dir = copy_of(member), wal, word * 8 + bit);
        outcomes[start(dir, &killed)]++;
    }
    ok(outcomes[WHOLE] > 32 && outcomes[DROPPED] > 0 && outcomes[WHOLE] + outcomes[DROPPED] == 64,
       "a flipped bit in an old entry of a WAL: %u corrected, %u dropped, %u refused",
       outcomes[WHOLE], outcomes[DROPPED], outcomes[REFUSED]);

    bool good = true;
    for (uint64_t frame = 0; frame < 6; frame++)
        for (uint64_t bit = 24; bit < 32; bit++)
            good &= survives_number(member, frame, bit);
    ok(good, "one in the number of a page is corrected or refused, and is never passed over");
    good = true;
    for (uint64_t bit = 31; bit < (uint64_t)24 * 8; bit += 32) {
        store_flip_bit(dir = copy_of(member), wal, frame_at(3) * 8 + bit);
        good &= start(dir, &killed) == WHOLE;
    }
    ok(good, "the highest bit of each word of a frame's header costs nothing");
    flip_entry(flip_entry(dir = copy_of(member), wal, 16), wal, 60);
    is_i64(start(dir, &killed), REFUSED, "a second one does not pass for a torn tail");
    is_i64(start(zero_entry(copy_of(member), wal, 16), &killed), REFUSED,
           "other damage may have hit any page, and is refused");
    is_i64(start(flip_entry(make(segmented), "raft.db-segment-2-wal", 34), &segmented), WHOLE,
           "the WAL of a segment is corrected too");
}

/* A guess would add a second wrong bit to the page. */
static bool adds_no_wrong_bit(const char *member, uint64_t bit)
{
    const char *dir = copy_of(member), *wal = "raft.db-wal";
    const uint64_t page = frame_at((bit / 8 - frame_at(0)) / FRAME) + FRAME - PAGE;
    size_t len, wrong = 0;
    store_flip_bit(dir, wal, bit);
    must(corrects(dir));
    uint8_t *before = contents(member, wal, &len), *after = contents(dir, wal, &len);
    for (uint64_t at = page; at < page + PAGE; at++)
        wrong += before[at] != after[at] && at != bit / 8;
    mem_free(before);
    mem_free(after);
    return wrong == 0;
}

/* The highest bits of several words have the same effect on the header's checksums. */
static void test_header_of_wal(void)
{
    const struct shape killed = {.applied = 42, .last = 60, .killed = true};
    const char *member = make(killed), *wal = "raft.db-wal", *dir;
    size_t len;
    uint8_t *intact = contents(member, wal, &len);
    bool good = true;
    for (uint64_t bit = 0; bit < frame_at(0) * 8; bit += bit % 8 == 0 ? 7 : 1) {
        store_flip_bit(dir = copy_of(member), wal, bit);
        good &= corrects(dir);
        uint8_t *after = contents(dir, wal, &len);
        good &= memcmp(after, intact, len) == 0 && start(dir, &killed) == WHOLE;
        mem_free(after);
    }
    mem_free(intact);
    ok(good, "a flipped bit in the header of a WAL is corrected");
    store_flip_bit(dir = copy_of(member), wal, 100);
    store_flip_bit(dir, wal, frame_at(3) * 8 + 1000);
    is_i64(start(dir, &killed), REFUSED, "unless a frame has another");
}

/* Frames without a commit follow the last commit, so none would replace a wrong size of the database. It cuts the WAL. */
static bool keeps_last_size(const char *member)
{
    const char *wal = "raft.db-wal";
    char path[PATH_BYTES];
    struct wal_scan scan;
    bool good = true;
    size_t len;
    snprintf(path, sizeof(path), "%s/%s", member, wal);
    must(wal_scan(path, PAGE, &scan, nullptr) == 0);
    uint64_t frames;
    do {
        frames = scan.committed - 1;
        must(truncate(path, (off_t)frame_at(frames)) == 0 &&
             wal_scan(path, PAGE, &scan, nullptr) == 0);
    } while (scan.committed == frames);
    const uint64_t size_at = frame_at(scan.committed - 1) + 4;
    uint8_t *before = contents(member, wal, &len);
    for (uint64_t bit = 24; bit < 32; bit++) {
        const char *dir = copy_of(member);
        store_flip_bit(dir, wal, size_at * 8 + bit);
        if (corrects(dir)) {
            uint8_t *after = contents(dir, wal, &len);
            good &= memcmp(before + size_at, after + size_at, 4) == 0;
            mem_free(after);
        }
    }
    mem_free(before);
    return good;
}

static int spoil_first_frame(void *dir, uint64_t offset, const void *, size_t, struct err *)
{
    if (offset == 0)
        store_flip_bit(*(const char **)dir, "raft.db-wal", (frame_at(0) + PAGE / 2) * 8);
    return 0;
}

static void test_corrected_copy(void)
{
    const struct shape killed = {.applied = 42, .last = 60, .killed = true};
    const char *member = make(killed), *wal = "raft.db-wal", *dir;
    const uint64_t bit = (entry_offset(member, wal, 16) / 4 + 1) * 32;
    const uint64_t bytes = store_file_bytes(member, wal);
    char path[PATH_BYTES];
    ok(adds_no_wrong_bit(member, bit + 31),
       "a bit that is one of several suspects is left as it is");

    store_flip_bit(dir = copy_of(member), wal, bit);
    snprintf(path, sizeof(path), "%s/%s", dir, wal);
    is_i64(wal_correct(path, PAGE, spoil_first_frame, (void *)&dir, nullptr), ERR_NOT_FOUND,
           "damage that appears during the copy gets no valid checksums");

    store_flip_bit(dir = copy_of(member), wal, bit);
    void *remains = mem_zalloc(2 * bytes);
    store_write_file(dir, "raft.db" LOG_FIXED_SUFFIX, remains, 2 * bytes);
    mem_free(remains);
    ok(corrects(dir) && store_file_bytes(dir, wal) <= bytes, "nothing of an earlier copy remains");

    struct data_dir *d;
    store_flip_bit(dir = copy_of(member), wal, bit);
    must(data_dir_open(dir, &d, nullptr) == 0 && log_correct_wals(d, nullptr) == 0);
    must(test_vfs_rules("* any powerloss", nullptr) == 0 && data_dir_sync(d, nullptr) != 0);
    data_dir_close(d);
    test_vfs_restart();
    ok(!corrects(dir) && start(dir, &killed) == WHOLE, "the copy outlasts a power loss");
    ok(keeps_last_size(member), "a doubtful size in the last commit gets no valid checksums");
}

static int drop_again(const char *path)
{
    struct data_dir *dir;
    raft_index base;
    must(data_dir_open(path, &dir, nullptr) == 0);
    const int code = log_drop_damage(dir, "n", &base, nullptr);
    data_dir_close(dir);
    return code;
}

static void test_state(void)
{
    const struct shape ahead = {.applied = 64, .last = 60};
    const struct shape other = {.applied = 42, .last = 60, .state_term = TERM - 1};
    const char *dir = flip_entry(make(single), "raft.db", 14);
    const uint64_t bit = offset_of(dir, "kv.1.db", "STATE-VALUE", 11) * 8;
    store_flip_bit(dir, "kv.1.db", bit);
    is_i64(start(dir, &single), REFUSED, "a state with a damaged value replaces no entry");
    store_flip_bit(dir, "kv.1.db", bit);
    is_i64(start(dir, &single), DROPPED, "and the attempt has changed nothing");
    is_i64(drop_again(dir), ERR_CORRUPT, "nor does a state that ends at the log's base");
    const struct shape loose = {.applied = 42, .last = 60, .unclustered = true};
    is_i64(start(flip_entry(make(loose), "raft.db", 14), &loose), REFUSED,
           "nor does one beside a log that names no cluster");
    const struct shape later = {.applied = 60, .last = 60, .state_term = TERM + 1};
    is_i64(start(flip_entry(make(later), "raft.db", 60), &later), REFUSED,
           "nor does a state of a later term than the member's");
    is_i64(start(flip_entry(make(ahead), "raft.db", 14), &ahead), REFUSED,
           "nor one that is ahead of the log");
    is_i64(start(flip_entry(make(other), "raft.db", 14), &other), REFUSED,
           "nor one whose last entry has another term");
}

/* SQLite syncs the name of a new WAL too, but ignores a failure. */
static void test_name_of_wal(void)
{
    const char *member = flip_entry(make(single), "raft.db", 14);
    bool good = true;
    for (unsigned after = 0; after < 8; after++) {
        const char *path = copy_of(member);
        struct data_dir *dir;
        raft_index base;
        char rule[64];
        snprintf(rule, sizeof(rule), "dir sync error after=%u", after);
        must(data_dir_open(path, &dir, nullptr) == 0 && test_vfs_rules(rule, nullptr) == 0);
        const int code = log_drop_damage(dir, "n", &base, nullptr);
        must(test_vfs_rules("* any powerloss", nullptr) == 0 && data_dir_sync(dir, nullptr) != 0);
        data_dir_close(dir);
        test_vfs_restart();
        good &= code != 0 || drop_again(path) == ERR_CORRUPT;
    }
    ok(good, "a new base outlasts a power loss, whichever sync of the directory has failed");
}

/* Bytes 3 and 4 of a page count its rows. */
static void hide_last_row(const char *dir, uint64_t in_page)
{
    size_t len;
    uint8_t *bytes = contents(dir, "raft.db", &len);
    must(bytes[in_page / PAGE * PAGE + 4]-- > 1);
    store_write_file(dir, "raft.db", bytes, len);
    mem_free(bytes);
}

static raft_id id_of(const char *path)
{
    struct data_dir *dir;
    struct log_store *log;
    struct log_store_state found;
    must(data_dir_open(path, &dir, nullptr) == 0 &&
         log_store_open(dir, "n", &log, &found, nullptr) == 0);
    log_store_close(log, nullptr);
    data_dir_close(dir);
    return found.member_id;
}

static void test_hidden_end(void)
{
    const struct shape within = {.applied = 58, .last = 60};
    const char *dir = make(within);
    run_sql(dir, "UPDATE log SET idx=58 WHERE idx=60");
    is_i64(start(dir, &within), REFUSED, "a wrong key does not hide the end of the last row");

    dir = make(single);
    hide_last_row(dir, entry_offset(dir, "raft.db", 60));
    is_i64(start(dir, &single), REFUSED, "nor does a wrong count of rows");

    dir = make(segmented);
    hide_last_row(dir, entry_offset(dir, "raft.db", 60));
    is_i64(start(dir, &segmented), REFUSED, "also if the state ends in a segment");

    const struct shape before = {.applied = 56, .last = 60};
    dir = make(before);
    hide_last_row(dir, entry_offset(dir, "raft.db", 60));
    is_i64(start(flip_entry(dir, "raft.db", 56), &before), REFUSED,
           "nor does a page whose remaining rows are damaged");

    /* Table meta has a row whose absence is valid. */
    dir = make(single);
    run_sql(dir, "INSERT INTO meta VALUES('zero', 0, 0)");
    hide_last_row(dir, offset_of(dir, "raft.db", "kv_generation", 13));
    is_i64(start(flip_entry(dir, "raft.db", 14), &single), REFUSED,
           "no row of table meta is hidden");

    struct data_dir *d;
    int fd = -1;
    const raft_id id = id_of(dir = make(single));
    must(data_dir_open(dir, &d, nullptr) == 0);
    log_end_note(d, &fd, (struct log_end){id, TERM, single.last + 1});
    close(fd);
    data_dir_close(d);
    is_i64(start(flip_entry(dir, "raft.db", 14), &single), REFUSED,
           "a log that ends before its end mark stays as it is");
}

/* Byte 7 of a page counts its fragments. */
static void test_fragments(void)
{
    const char *member = make(single);
    bool good = true;
    for (uint64_t page = 0; page < store_file_bytes(member, "raft.db") / PAGE; page++) {
        const char *dir = copy_of(member);
        store_flip_bit(dir, "raft.db", (page > 0 ? page * PAGE + 7 : 107) * 8 + page % 8);
        good &= start(dir, &single) == WHOLE;
    }
    ok(good, "a wrong count of fragments costs nothing");
}

static void test_random_damage(void)
{
    const struct shape *shapes[] = {&single, &idle};
    unsigned outcomes[WRONG + 1] = {};
    struct prng p;
    prng_seed(&p, test_seed());
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        const char *member = make(*shapes[i]);
        const uint64_t bytes = store_file_bytes(member, "raft.db");
        for (uint64_t at = PAGE; at < bytes; at += 512)
            outcomes[start(zero(copy_of(member), "raft.db", at, 512), shapes[i])]++;
        for (uint64_t at = PAGE; at < bytes; at += PAGE / 4) { /* in the headers of the pages */
            const char *dir = copy_of(member);
            store_flip_bit(dir, "raft.db", at / PAGE * PAGE * 8 + prng_below(&p, 128));
            outcomes[start(dir, shapes[i])]++;
        }
    }
    ok(outcomes[WRONG] + outcomes[FAILED] == 0 && outcomes[DROPPED] > outcomes[REFUSED] / 2,
       "no damage loses a later entry or the vote (%u dropped, %u refused)", outcomes[DROPPED],
       outcomes[REFUSED]);
}

static void test_interruptions(const char *member, enum result expected, const char *what)
{
    bool good = true, struck = true;
    unsigned after = 0;
    for (; struck; after++) {
        const char *path = copy_of(member);
        struct data_dir *dir;
        raft_index base;
        char rule[64];
        snprintf(rule, sizeof(rule), "* any powerloss after=%u seed=%u", after, after % 2 * after);
        must(data_dir_open(path, &dir, nullptr) == 0 && test_vfs_rules(rule, nullptr) == 0);
        if (log_correct_wals(dir, nullptr) == ERR_CORRUPT)
            (void)log_drop_damage(dir, "n", &base, nullptr);
        data_dir_close(dir);
        struck = test_vfs_dead();
        test_vfs_restart();
        good &= start(path, &single) == expected;
    }
    ok(good && after > 10, "a power loss at each of the %u calls that %s", after, what);
}

int main(void)
{
    test_segments();
    test_rows();
    test_wals();
    test_highest_bits();
    test_header_of_wal();
    test_corrected_copy();
    test_state();
    test_name_of_wal();
    test_hidden_end();
    test_fragments();
    test_random_damage();
    test_interruptions(flip_entry(make(single), "raft.db", 14), DROPPED, "drop a row");
    test_interruptions(zero_page_of(make(single), 14), DROPPED, "drop a page");
    const struct shape killed = {.applied = 42, .last = 60, .killed = true};
    const char *dir = make(killed);
    store_flip_bit(dir, "raft.db-wal", (entry_offset(dir, "raft.db-wal", 16) / 4 * 4 + 4) * 8);
    test_interruptions(dir, WHOLE, "correct a WAL");
    return done();
}
