/* raftkv-check recover: which directory is the newest, what may be lost, and what is made of it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "tests/unit/tap.h"
#include "tests/unit/verify.h"

enum { SEED = 5 };

/* The member of that place in the log's memberships. */
static const char *make_dir(const char *name, const struct dir_plan *plan, unsigned member)
{
    const struct membership m = make_membership(3, 7);
    const char *path = verify_make_dir(name, plan);
    verify_set_u64(path, "raft.db", "member_id", m.addresses[member].id);
    return path;
}

static struct digest digest_of(const char *path, uint64_t generation, uint64_t *keys)
{
    struct data_dir *dir;
    struct kv_writer *w;
    struct kv_image image;
    must(data_dir_open(path, &dir, nullptr) == 0);
    must(kv_writer_open(dir, generation, nullptr, &w, nullptr) == 0);
    must(kv_writer_image(w, &image, nullptr) == 0);
    mem_free(image.sessions);
    kv_writer_close(w);
    data_dir_close(dir);
    *keys = image.keys;
    return image.digest;
}

static void test_newest(void)
{
    const struct dir_plan longer = {.seed = SEED, .last = 90, .applied = 60, .killed = true};
    const struct dir_plan later = {
        .seed = SEED, .last = 80, .applied = 60, .other = 70, .later = 3};
    struct found f;
    const char *paths[] = {make_dir("longer", &longer, 0), make_dir("later", &later, 1)};
    char *before = verify_picture(paths[0]), text[600];
    find_recover(paths, 2, nullptr, &f);
    snprintf(text, sizeof(text), "the newest is %s", paths[1]);
    found_sound(&f, "two directories");
    found_fact(&f, text, "a later term counts more than a longer log");
    /* Setting the member id has emptied the WAL of the directory that was killed. */
    found_fact(&f, "missing: node3", "a majority is there, but rests on an empty WAL");
    found_release(&f);
    const struct dir_plan stopped = {.seed = SEED, .last = 90, .applied = 60};
    const char *whole[] = {make_dir("stopped", &stopped, 0), paths[1]};
    find_recover(whole, 2, nullptr, &f);
    found_fact(&f, "nothing that was acknowledged is lost", "a majority is there");
    found_release(&f);
    find_recover(paths, 1, nullptr, &f);
    found_fact(
        &f, "a majority of the 3 voters. Any writes that they acknowledged after entry 90 are lost",
        "one of three");
    found_release(&f);
    char *after = verify_picture(paths[0]);
    is_str(after, before, "no file, name or time has changed");
    mem_free(before);
    mem_free(after);
}

static void test_written(void)
{
    static const struct dir_plan plans[] = {
        {.seed = SEED, .last = 120, .applied = 70, .killed = true},
        {.seed = SEED, .last = 120, .applied = 70, .compacted = 50},
        {.seed = SEED, .last = 120, .killed = true},
        {.seed = SEED, .last = 120, .applied = 120, .compacted = 120},
    };
    struct dir_plan all = {.seed = SEED, .last = 120, .applied = 120};
    uint64_t keys, want_keys;
    struct digest want = digest_of(verify_make_dir("all", &all), 1, &want_keys);
    for (size_t i = 0; i < sizeof(plans) / sizeof(plans[0]); i++) {
        struct found f, made;
        const char *path = make_dir("left", &plans[i], 2), *to = store_fresh_path("new");
        find_recover(&path, 1, to, &f);
        found_sound(&f, "written");
        ok(digest_equal(digest_of(to, 2, &keys), want) && keys == want_keys,
           "all of the log is applied (%zu)", i);
        find_data_of(to, &made);
        found_sound(&made, "the new directory");
        found_release(&made);
        found_release(&f);
        find_recover(&path, 1, to, &f);
        is_i64(f.code, ERR_USAGE, "not over it: %s", f.err.text);
        found_release(&f);
    }
}

/* The power has failed between the renames of a roll. */
static void test_interrupted_roll(void)
{
    const struct dir_plan plan = {.seed = SEED, .last = 120, .applied = 70};
    const char *path = make_dir("rolling", &plan, 0), *to = store_fresh_path("new");
    struct log_store_state state;
    struct log_store *log;
    struct data_dir *dir;
    struct found f;
    char current[600], next[600];
    must(data_dir_open(path, &dir, nullptr) == 0);
    must(log_store_open(dir, nullptr, &log, &state, nullptr) == 0);
    log_store_forget_start(log);
    must(log_store_tidy(log, 1, true, nullptr) == 0);
    must(log_store_close(log, nullptr) == 0);
    data_dir_close(dir);
    snprintf(current, sizeof(current), "%s/raft.db", path);
    snprintf(next, sizeof(next), "%s/raft.db-segment-1-next", path);
    must(rename(current, next) == 0);
    find_recover(&path, 1, to, &f);
    found_sound(&f, "a directory in the middle of a roll");
    ok(access(to, F_OK) == 0, "is recovered");
    found_release(&f);
}

static void test_damaged(void)
{
    const struct dir_plan plan = {.seed = SEED, .last = 90, .applied = 60};
    struct found f;
    const char *paths[] = {make_dir("sound", &plan, 0), make_dir("damaged", &plan, 1)};
    const char *to = store_fresh_path("new");
    verify_sql(paths[1], "raft.db", "UPDATE log SET data=x'00' WHERE idx=88");
    find_recover(paths, 2, to, &f);
    found_wrong(&f, "row 88", "a damaged log");
    ok(strstr(found_text(&f), "was not created because of the problems above") &&
           access(to, F_OK) != 0,
       "nothing is written");
    found_release(&f);
    find_recover(paths, 1, to, &f);
    found_sound(&f, "without that directory");
    ok(access(to, F_OK) == 0, "it is");
    found_release(&f);
}

/* From node1 and node2 to node1 … node3, or the other way; only node1 is left. */
static void test_amid_a_change(uint8_t third)
{
    const struct dir_plan plan = {.seed = SEED, .last = 90, .applied = 60};
    const char *path = make_dir("joint", &plan, 0);
    struct membership m = make_membership(3, 7);
    struct found f;
    m.configuration.joint = true;
    m.configuration.members[0].flags = m.configuration.members[1].flags =
        RAFT_VOTER | RAFT_VOTER_OLD;
    m.configuration.members[2].flags = third;
    struct entry *e = make_configuration(&m, 90, 100);
    verify_set_entry(path, e);
    verify_set_u64(path, "raft.db", "term", 100);
    entry_unref(e);
    find_recover(&path, 1, nullptr, &f);
    found_fact(&f, "after entry 90 are lost", "one side of a change may have gone on alone");
    found_release(&f);
}

/* A leader had told the second member that its directory lacks entries up to 80. */
static void test_owed(void)
{
    const struct dir_plan shorter = {.seed = SEED, .last = 70, .applied = 60};
    const struct dir_plan longer = {.seed = SEED, .last = 90, .applied = 60};
    const char *paths[] = {make_dir("behind", &shorter, 0), make_dir("older", &shorter, 1),
                           make_dir("complete", &longer, 2)};
    struct found f;
    verify_set_u64(paths[1], "raft.db", "owes_term", 3); /* that of entry 80 */
    verify_set_u64(paths[1], "raft.db", "owes_index", 80);
    find_recover(paths, 2, nullptr, &f);
    found_fact(&f, "entries up to 80 were acknowledged by", "a majority that lacks them");
    has_str(found_text(&f), "lost: acknowledged writes are missing", "the result says so");
    ok(!strstr(found_text(&f), "nothing that was") && !strstr(found_text(&f), "Start these"),
       "and no assurance is given");
    found_release(&f);
    find_data(paths, 2, &f);
    is_i64(f.losses, 1, "data says so, too");
    found_release(&f);
    find_recover(paths + 1, 2, nullptr, &f);
    found_fact(&f, "nothing that was acknowledged is lost", "another directory has them");
    is_i64(f.losses, 0, "so nothing is missing");
    found_release(&f);
    find_accept_loss(paths + 1, 2, &f);
    found_fact(&f, "was not changed", "and no loss is accepted");
    found_release(&f);
    find_accept_loss(paths, 2, &f);
    found_fact(&f, "the loss is accepted", "without that directory, it is");
    found_release(&f);
    find_accept_loss(paths, 2, &f);
    found_fact(&f, "nothing was changed", "and the member waits for the entries no longer");
    is_i64(f.losses, 0, "nor are they reported again");
    found_release(&f);
}

static void test_without_wal(void)
{
    const struct dir_plan plan = {.seed = SEED, .last = 90, .applied = 60};
    const char *paths[] = {make_dir("no-wal", &plan, 0), make_dir("second", &plan, 1),
                           make_dir("third", &plan, 2)};
    struct found f;
    char wal[600];
    verify_sql(paths[0], "raft.db", "PRAGMA journal_mode=WAL");
    snprintf(wal, sizeof(wal), "%s/raft.db-wal", paths[0]);
    unlink(wal);
    find_recover(paths, 2, nullptr, &f);
    found_fact(&f, "(only its raft.db-wal)", "that member does not count");
    has_str(found_text(&f), "lost: acknowledged writes may be missing", "the result says so");
    found_release(&f);
    find_recover(paths, 3, nullptr, &f);
    found_fact(&f, "2 of 3 voters are here, so nothing", "a majority without it");
    ok(!strstr(found_text(&f), "Start these"), "it is not to be started as it is");
    found_release(&f);
}

int main(void)
{
    test_newest();
    test_written();
    test_interrupted_roll();
    test_damaged();
    test_owed();
    test_without_wal();
    test_amid_a_change(RAFT_VOTER);
    test_amid_a_change(RAFT_VOTER_OLD);
    return done();
}
