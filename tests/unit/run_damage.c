/* Which files a run damages, and that it notices each kind of damage in a state file. */
#include "lib/check/run/fault/damage.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/temp_dir.h"
#include "lib/store/sqlite/page_sum.h"
#include "tests/support/cases.h"

enum { PAGES = 3, SEEDS = 50 };

static char dir[256];

static const char *path_of(const char *name)
{
    static char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/%s", dir, name);
    return path;
}

static void write_pages(const char *name, unsigned count)
{
    FILE *out = fopen(path_of(name), "w");
    REQUIRE(out != nullptr);
    for (unsigned number = 1; number <= count; number++) {
        uint8_t page[PAGE_BYTES] = {[31] = (uint8_t)count}; /* as in SQLite's header */
        memset(page + 1000, 'x', 300);
        page_sum_set(page, number);
        CHECK(fwrite(page, sizeof(page), 1, out) == 1);
    }
    fclose(out);
}

static void each_kind_of_damage_makes_a_state_unsound(void)
{
    char text[DAMAGE_TEXT_BYTES];
    struct prng p;
    REQUIRE(temp_dir_make(nullptr, "raftkv-damage-", dir, sizeof(dir), nullptr) == 0);
    for (enum damage_kind kind = DAMAGE_BIT; kind <= DAMAGE_DELETED; kind++)
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
            case_row("kind %d, seed %d", (int)kind, (int)seed);
            prng_seed(&p, seed);
            write_pages("kv.1.db", PAGES);
            CHECK(damage_state_is_sound(dir, "kv.1.db"));
            CHECK_EQ(damage_file(dir, "kv.1.db", kind, &p, text, nullptr), 0);
            CHECK(!damage_state_is_sound(dir, "kv.1.db"));
        }
    case_row_done();
    write_pages("kv.1.db", PAGES);
    CHECK(truncate(path_of("kv.1.db"), (PAGES - 1) * PAGE_BYTES) == 0);
    CHECK(!damage_state_is_sound(dir, "kv.1.db"));
    temp_dir_erase(dir, nullptr);
}

static void only_the_latest_state_and_the_files_of_the_log_are_chosen(void)
{
    static const char *const names[] = {"kv.9.db",     "kv.10.db",    "kv.11.db-wal",  "raft.db",
                                        "raft.db-wal", "raft.db-shm", "raftkv.ballast"};
    char name[DAMAGE_NAME_BYTES], text[DAMAGE_TEXT_BYTES];
    unsigned logs = 0, wals = 0;
    struct prng p;
    prng_seed(&p, 1);
    REQUIRE(temp_dir_make(nullptr, "raftkv-damage-", dir, sizeof(dir), nullptr) == 0);
    CHECK(!damage_state_file(dir, name) && !damage_log_file(dir, &p, name));
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        write_pages(names[i], 1);
    write_pages("raft.db-end", 1);
    write_pages("raft.db-segment-1", 0);
    CHECK(symlink("kv.9.db", path_of("kv.12.db")) == 0);
    CHECK(damage_state_file(dir, name) && strcmp(name, "kv.10.db") == 0);
    for (int i = 0; i < SEEDS && damage_log_file(dir, &p, name); i++) {
        logs += strcmp(name, "raft.db") == 0;
        wals += strcmp(name, "raft.db-wal") == 0;
    }
    CHECK(logs > 0 && wals > 0 && logs + wals == SEEDS);
    CHECK_EQ(damage_file(dir, "kv.12.db", DAMAGE_BIT, &p, text, nullptr), ERR_IO);
    CHECK(damage_state_is_sound(dir, "kv.9.db"));
    temp_dir_erase(dir, nullptr);
}

static const struct test_case cases[] = {
    {"each_kind_of_damage_makes_a_state_unsound", each_kind_of_damage_makes_a_state_unsound},
    {"only_the_latest_state_and_the_files_of_the_log_are_chosen",
     only_the_latest_state_and_the_files_of_the_log_are_chosen},
};

CASES_MAIN(cases)
