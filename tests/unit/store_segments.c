/* The log in segments: what is refused, and a roll that is interrupted. store_log.c has the model. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/temp_dir.h"
#include "lib/store/fault/test_vfs.h"
#include "lib/store/inspect.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/salvage/salvage.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { APPEND = 16, SMALL_SEGMENT = 200 << 10, PATH_BYTES = 1024 };

struct rig {
    const char *path;
    struct data_dir *dir;
    struct log_store *store;
    raft_index last;
    struct err err;
};

static const char *in(const char *directory, const char *name)
{
    static char paths[4][PATH_BYTES];
    static unsigned turn;
    char *path = paths[turn++ % 4];
    snprintf(path, PATH_BYTES, "%s/%s", directory, name);
    return path;
}

static bool has(const char *directory, const char *name)
{
    return access(in(directory, name), F_OK) == 0;
}

static void stop(struct rig *r)
{
    log_store_close(r->store, nullptr);
    data_dir_close(r->dir);
    r->store = nullptr;
}

static int start(struct rig *r)
{
    struct log_store_state state;
    must(data_dir_open(r->path, &r->dir, nullptr) == 0);
    int code = log_store_open(r->dir, "n", &r->store, &state, &r->err);
    if (code)
        stop(r);
    else
        r->last = state.last_index;
    return code;
}

static void append(struct rig *r, uint32_t entry_bytes)
{
    struct entry *entries[APPEND];
    for (size_t i = 0; i < APPEND; i++)
        entries[i] = store_entry(++r->last, 1, entry_bytes);
    const struct log_write w = {
        .hard_state = r->last == APPEND, .hard.term = 1, .entries = entries, .entry_count = APPEND};
    must(log_store_write(r->store, &w, 1, nullptr) == 0);
    for (size_t i = 0; i < APPEND; i++)
        entry_unref(entries[i]);
}

/* Each call leaves one more segment, of 64 entries. */
static void fill_segment(struct rig *r)
{
    for (int i = 0; i < 4; i++)
        append(r, 4000);
    must(log_store_tidy(r->store, SMALL_SEGMENT, false, nullptr) == 0);
}

static struct rig with_three_segments(const char *name)
{
    struct rig r = {.path = store_fresh_path(name)};
    must(start(&r) == 0);
    for (int i = 0; i < 3; i++)
        fill_segment(&r);
    append(&r, 10);
    stop(&r);
    must(has(r.path, "raft.db-segment-3-wal"));
    return r;
}

static void count_wrong(void *count, enum finding kind, const char *)
{
    *(unsigned *)count += kind == FINDING_WRONG;
}

/* The entries are not commands, so only the facts about the files count. */
static struct log_facts inspect(const char *path)
{
    const char *scratch = store_fresh_path("copy");
    unsigned wrong = 0;
    struct inspection copy = {.shown = path, .sink = {count_wrong, &wrong}};
    struct log_facts facts;
    must(data_dir_copy(path, scratch, &copy.copy, nullptr) == 0);
    log_inspect(&copy, nullptr, nullptr, &facts);
    data_dir_close(copy.copy);
    must(temp_dir_erase(scratch, nullptr) == 0);
    return facts;
}

/* ---- damage ---- */

static void refused(struct rig *r, const char *message, const char *what)
{
    int code = start(r);
    if (!ok(code == ERR_CORRUPT && strstr(r->err.text, message), "refused: %s", what))
        diag("%s", r->err.text);
    if (code == 0)
        stop(r);
}

static void test_damage(void)
{
    struct rig r = with_three_segments("lost");
    is_u64(inspect(r.path).rows, r.last, "an inspection reads all segments");
    must(unlink(in(r.path, "raft.db-segment-2")) == 0);
    refused(&r, "raft.db-segment-2: this part of the log is missing", "a lost segment");

    r = with_three_segments("cut");
    must(truncate(in(r.path, "raft.db-segment-3-wal"), 200000) == 0);
    refused(&r, "raft.db-segment-3: row 161 of the log is missing", "a WAL that is cut short");
    must(unlink(in(r.path, "raft.db-segment-3-wal")) == 0);
    refused(&r, "raft.db-segment-3: row 129 of the log is missing", "a lost WAL");

    const struct rig other = with_three_segments("other");
    r = with_three_segments("foreign");
    must(rename(in(other.path, "raft.db-segment-2"), in(r.path, "raft.db-segment-2")) == 0);
    must(rename(in(other.path, "raft.db-segment-2-wal"), in(r.path, "raft.db-segment-2-wal")) == 0);
    refused(&r, "belongs to another member", "the segment of another member");

    r = with_three_segments("older");
    must(rename(in(r.path, "raft.db-segment-3"), in(r.path, "raft.db-segment-4")) == 0);
    refused(&r, "is newer than raft.db", "a raft.db that is older than a segment");
    must(unlink(in(r.path, "raft.db")) == 0);
    refused(&r, "its segments exist", "segments without a raft.db");
    ok(has(r.path, "raft.db-segment-1-wal"), "and none of them is deleted");
}

/* ---- interrupted rolls ---- */

/* Returns whether the roll has reached the fault. The log is a link to another directory, and has another name there. */
static bool interrupt_roll(const char *action, unsigned after, bool *good)
{
    struct rig r = {.path = store_fresh_path("linked")};
    const char *elsewhere = store_fresh_path("elsewhere");
    char rule[64];
    must(start(&r) == 0);
    stop(&r);
    must(mkdir(elsewhere, 0700) == 0 && rename(in(r.path, "raft.db"), in(elsewhere, "log")) == 0);
    must(symlink(in(elsewhere, "log"), in(r.path, "raft.db")) == 0 && start(&r) == 0);
    fill_segment(&r);
    for (int i = 0; i < 4; i++)
        append(&r, 4000);
    snprintf(rule, sizeof(rule), "* any %s after=%u", action, after);
    must(test_vfs_rules(rule, nullptr) == 0);
    int code = log_store_tidy(r.store, SMALL_SEGMENT, false, nullptr);
    must(test_vfs_rules("", nullptr) == 0);
    if (code == ERR_DISK_FULL)
        append(&r, 10);
    const raft_index acknowledged = r.last;
    stop(&r);
    test_vfs_restart();
    *good &= inspect(r.path).rows == acknowledged;
    if (start(&r) != 0 || r.last != acknowledged) {
        diag("%s: %s", rule, r.err.text);
        *good = false;
        return false;
    }
    fill_segment(&r);
    *good &= has(elsewhere, "log-segment-2") && !has(elsewhere, "log-segment-2-next") &&
             !has(r.path, "raft.db-segment-1");
    stop(&r);
    return code != 0;
}

static void test_interruptions(void)
{
    static const char *const actions[] = {"crash", "powerloss", "powerloss seed=7",
                                          "error count=1"};
    for (size_t i = 0; i < sizeof(actions) / sizeof(actions[0]); i++) {
        bool good = true;
        unsigned after = 0;
        while (interrupt_roll(actions[i], after, &good))
            after++;
        ok(good && after > 10, "%s at each of the %u calls of a roll", actions[i], after);
    }
    bool good = true;
    for (unsigned after = 0; after < 20; after++)
        interrupt_roll("full", after, &good);
    ok(good, "a full disk only delays a roll");
}

/* Returns whether the sync has been reached. */
static bool fail_directory_sync(unsigned after, bool restarts, bool *good)
{
    struct rig r = {.path = store_fresh_path("unsynced")};
    char rule[64];
    must(start(&r) == 0);
    for (int i = 0; i < 4; i++)
        append(&r, 4000);
    raft_index acknowledged = r.last;
    if (restarts)
        stop(&r);
    snprintf(rule, sizeof(rule), "dir sync error after=%u count=1", after);
    must(test_vfs_rules(rule, nullptr) == 0);
    const int code = restarts ? start(&r) : log_store_tidy(r.store, SMALL_SEGMENT, false, nullptr);
    if (code == 0) {
        append(&r, 10);
        acknowledged = r.last;
    }
    must(test_vfs_rules("* any powerloss", nullptr) == 0);
    must(data_dir_open(store_fresh_path("trigger"), &(struct data_dir *){}, nullptr) != 0);
    if (r.store)
        stop(&r);
    test_vfs_restart();
    *good &= start(&r) == 0 && r.last == acknowledged;
    if (r.store)
        stop(&r);
    return code != 0;
}

/* SQLite ignores the failure of its own sync of the directory. */
static void test_unsynced_names(bool restarts)
{
    bool good = true;
    unsigned after = 0;
    while (fail_directory_sync(after, restarts, &good))
        after++;
    ok(good && after > 1, "no failed sync of the directory in a %s loses the name of the WAL",
       restarts ? "start" : "roll");
}

/* A file system may store the second rename before the first. */
static void test_reordered_renames(void)
{
    struct rig r = {.path = store_fresh_path("reordered")};
    must(start(&r) == 0);
    for (int i = 0; i < 4; i++)
        append(&r, 4000);
    must(test_vfs_rules("* rename crash", nullptr) == 0);
    must(log_store_tidy(r.store, SMALL_SEGMENT, false, nullptr) != 0);
    stop(&r);
    test_vfs_restart();
    must(rename(in(r.path, "raft.db-wal"), in(r.path, "raft.db-segment-1-wal")) == 0);
    ok(start(&r) == 0 && r.last == 4 * (raft_index)APPEND,
       "a roll that has moved only the WAL is completed");
    stop(&r);
}

/* ---- spares and small pages ---- */

static uint32_t page_bytes_of(const struct rig *r, const char *name)
{
    return log_file_page_bytes(r->dir, name);
}

static void fill_with_small_appends(struct rig *r)
{
    for (int i = 0; i < 13; i++)
        append(r, 1000);
}

static void tidy(struct rig *r, bool scarce)
{
    must(log_store_tidy(r->store, SMALL_SEGMENT, scarce, nullptr) == 0);
}

static void compact(struct rig *r)
{
    const struct membership members = store_membership(1, 3);
    must(log_store_compact(r->store, r->last, 1, &members, nullptr) == 0);
    while (log_store_compacting(r->store))
        must(log_store_compact_slice(r->store, nullptr) == 0);
}

static struct rig with_spares(const char *name, int segments)
{
    struct rig r = {.path = store_fresh_path(name)};
    must(start(&r) == 0);
    for (int i = 0; i < segments; i++) {
        fill_with_small_appends(&r);
        tidy(&r, false);
    }
    compact(&r);
    return r;
}

static ino_t inode_of(const struct rig *r, const char *name)
{
    struct stat st;
    must(stat(in(r->path, name), &st) == 0);
    return st.st_ino;
}

static void test_spares(void)
{
    struct rig r = with_spares("spares", 10);
    is_u64(store_count_files(r.path, "raft.db-segment-"), 16, "eight obsolete segments are kept");
    const ino_t spare = inode_of(&r, "raft.db-segment-8-wal");
    fill_segment(&r);
    ok(inode_of(&r, "raft.db-wal") == spare && !has(r.path, "raft.db-segment-8"),
       "a roll takes the WAL of one");
    store_write_file(r.path, "raft.db-segment-7-shm", "", 0);
    fill_segment(&r);
    is_u64(store_file_bytes(r.path, "raft.db-wal"), 0, "unless another program has it open");
    for (int i = 0; i < 8; i++)
        tidy(&r, true);
    ok(!has(r.path, "raft.db-segment-1-wal") && has(r.path, "raft.db-segment-11-wal"),
       "scarce space ends them");
    stop(&r);
}

/* The fault strikes in the roll or in the first commit after it. The roll takes a spare, or else copies the entries. */
static bool interrupt_reuse(bool copies, const char *action, unsigned after, bool *good)
{
    struct rig r = with_spares("reused", copies ? 0 : 2);
    const struct membership members = store_membership(1, 3);
    char rule[64];
    for (int i = 0; i < (copies ? 4 : 1); i++)
        fill_with_small_appends(&r);
    if (copies) /* few entries remain, because each page is a call */
        must(log_store_compact(r.store, r.last - 5, 1, &members, nullptr) == 0);
    const raft_index acknowledged = r.last;
    struct entry *e = store_entry(acknowledged + 1, 1, 3000);
    snprintf(rule, sizeof(rule), "* any %s after=%u", action, after);
    must(test_vfs_rules(rule, nullptr) == 0);
    int code =
        log_store_tidy(r.store, copies ? log_segment_bytes_default : SMALL_SEGMENT, false, nullptr);
    if (code == 0)
        code = log_store_write(r.store, &(struct log_write){.entries = &e, .entry_count = 1}, 1,
                               nullptr);
    entry_unref(e);
    must(test_vfs_rules("* any crash", nullptr) == 0);
    stop(&r);
    test_vfs_restart();
    must(test_vfs_rules("", nullptr) == 0);
    if (start(&r) != 0 || r.last < acknowledged + (code == 0) || r.last > acknowledged + 1) {
        diag("%s: %s", rule, r.err.text);
        *good = false;
        return false;
    }
    fill_segment(&r);
    stop(&r);
    store_remove_dir(r.path);
    return code != 0;
}

static void test_interrupted_reuse(bool copies)
{
    static const char *const actions[] = {"crash", "powerloss", "powerloss seed=7",
                                          "error count=1"};
    for (size_t i = 0; i < sizeof(actions) / sizeof(actions[0]); i++) {
        bool good = true;
        unsigned after = 0;
        while (interrupt_reuse(copies, actions[i], after, &good))
            after++;
        ok(good && after > 15, "%s at each of the %u calls of a roll that %s", actions[i], after,
           copies ? "copies" : "takes a spare");
    }
    bool good = true;
    for (unsigned after = 0; after < 30; after++)
        interrupt_reuse(copies, "full", after, &good);
    ok(good, "or a full disk");
}

/* Returns 0 unless every entry from the base to the last is saved. */
static raft_index salvaged_last(const struct rig *r)
{
    const char *scratch = store_fresh_path("copy");
    unsigned wrong = 0;
    struct salvage_sink sink = {.in = {.shown = r->path, .sink = {count_wrong, &wrong}}};
    struct salvaged_log log;
    must(data_dir_copy(r->path, scratch, &sink.in.copy, nullptr) == 0);
    must(salvage_log_read(&sink, &log, nullptr) == 0);
    raft_index last = log.last;
    for (raft_index i = log.base + 1; i <= last; i++) {
        struct entry *e = nullptr;
        last = salvage_log_entry(&log, i, &e, nullptr) == 0 && e->index == i ? last : 0;
        entry_unref(e);
    }
    salvage_log_release(&log);
    data_dir_close(sink.in.copy);
    return last;
}

static void test_salvage_of_reused_wal(void)
{
    struct rig r = with_spares("stale", 3);
    fill_with_small_appends(&r);
    compact(&r); /* so the next spare has a frame of table meta */
    tidy(&r, false);
    fill_with_small_appends(&r);
    tidy(&r, false);
    must(test_vfs_rules("* any crash", nullptr) == 0);
    stop(&r);
    test_vfs_restart();
    must(test_vfs_rules("", nullptr) == 0);
    must(store_file_bytes(r.path, "raft.db-wal") > SMALL_SEGMENT / 2);
    store_flip_bit(r.path, "raft.db-wal", 3);
    ok(start(&r) == ERR_CORRUPT && salvaged_last(&r) == r.last,
       "salvage does not take the former frames of a WAL that has lost its header");
}

static void test_page_sizes(void)
{
    struct rig r = {.path = store_fresh_path("pages")};
    must(start(&r) == 0);
    while (!has(r.path, "raft.db-segment-1")) {
        append(&r, 10);
        must(log_store_tidy(r.store, log_segment_bytes_default, false, nullptr) == 0);
    }
    must(log_store_tidy(r.store, log_segment_bytes_default, true, nullptr) == 0);
    ok(r.last < 250 * (raft_index)APPEND && store_count_files(r.path, "raft.db-segment-") == 0,
       "small commits replace the first file early, and leave no segment");
    fill_segment(&r);
    fill_with_small_appends(&r);
    tidy(&r, false);
    append(&r, 10);
    ok(page_bytes_of(&r, "raft.db-segment-2") == LOG_PAGE_SMALL &&
           page_bytes_of(&r, "raft.db-segment-3") == LOG_PAGE_LARGE,
       "a file has the pages that suit the commits of the one before");
    stop(&r);
    const raft_index last = r.last;
    ok(start(&r) == 0 && r.last == last, "a log has files of both kinds");
    stop(&r);
    for (unsigned bit = 0; bit < 8; bit++)
        store_flip_bit(r.path, "raft.db", 16 * 8 + bit);
    ok(start(&r) == ERR_CORRUPT && salvaged_last(&r) == last,
       "salvage finds the page size without the header");
}

int main(void)
{
    test_spares();
    test_interrupted_reuse(false);
    test_interrupted_reuse(true);
    test_salvage_of_reused_wal();
    test_page_sizes();
    test_damage();
    test_interruptions();
    test_unsynced_names(false);
    test_unsynced_names(true);
    test_reordered_renames();
    return done();
}
