/* The log in segments: what is refused, and a roll that is interrupted. store_log.c has the model. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/store/fault/test_vfs.h"
#include "lib/store/inspect.h"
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
    log_store_close(r->store, NULL);
    data_dir_close(r->dir);
    r->store = NULL;
}

static int start(struct rig *r)
{
    struct log_store_state state;
    must(data_dir_open(r->path, &r->dir, NULL) == 0);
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
    const struct log_write w = {.hard_state = r->last == APPEND,
                                .hard.term = 1,
                                .entries = entries,
                                .entry_count = APPEND,
                                .format = STATE_FORMAT_4};
    must(log_store_write(r->store, &w, 1, NULL) == 0);
    for (size_t i = 0; i < APPEND; i++)
        entry_unref(entries[i]);
}

/* Each call leaves one more segment, of 64 entries. */
static void fill_segment(struct rig *r)
{
    for (int i = 0; i < 4; i++)
        append(r, 4000);
    must(log_store_tidy(r->store, SMALL_SEGMENT, false, NULL) == 0);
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

static void count_wrong(void *count, enum finding kind, const char *text)
{
    (void)text;
    *(unsigned *)count += kind == FINDING_WRONG;
}

/* The entries are not commands, so only the facts about the files count. */
static struct log_facts inspect(const char *path)
{
    const char *scratch = store_fresh_path("copy");
    unsigned wrong = 0;
    struct inspection copy = {.shown = path, .sink = {count_wrong, &wrong}};
    struct log_facts facts;
    must(data_dir_copy(path, scratch, &copy.copy, NULL) == 0);
    log_inspect(&copy, NULL, NULL, &facts);
    data_dir_close(copy.copy);
    must(data_dir_erase(scratch, NULL) == 0);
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
    must(test_vfs_rules(rule, NULL) == 0);
    int code = log_store_tidy(r.store, SMALL_SEGMENT, false, NULL);
    must(test_vfs_rules("", NULL) == 0);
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

/* A file system may store the second rename before the first. */
static void test_reordered_renames(void)
{
    struct rig r = {.path = store_fresh_path("reordered")};
    must(start(&r) == 0);
    for (int i = 0; i < 4; i++)
        append(&r, 4000);
    must(test_vfs_rules("* rename crash", NULL) == 0);
    must(log_store_tidy(r.store, SMALL_SEGMENT, false, NULL) != 0);
    stop(&r);
    test_vfs_restart();
    must(rename(in(r.path, "raft.db-wal"), in(r.path, "raft.db-segment-1-wal")) == 0);
    ok(start(&r) == 0 && r.last == 4 * (raft_index)APPEND,
       "a roll that has moved only the WAL is completed");
    stop(&r);
}

int main(void)
{
    test_damage();
    test_interruptions();
    test_reordered_renames();
    return done();
}
