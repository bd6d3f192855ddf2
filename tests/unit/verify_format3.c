/*
 * raftkv-check data, replay and recover on a log that contains the upgrade. A liar is a state that
 * is consistent in itself, but was built from a log with one different entry.
 */
#include <stdio.h>
#include <string.h>

#include "lib/kv/txn/txn.h"
#include "lib/store/inspect.h"
#include "tests/unit/tap.h"
#include "tests/unit/verify.h"

enum { UPGRADE = 20, LEASE = 21, RANGE = 33, EXPIRY = 36, REVOKE = 38, TRIM = 40, LAST = 44 };
enum { HOUR_MS = 3600000 };

#define TEXT(text)  {(const uint8_t *)(text), sizeof(text) - 1}
#define TEN(text)   text text text text text text text text text text
#define LARGE(text) TEXT(TEN(TEN(text)))

struct line {
    raft_index index;
    struct txn_step step;
    uint64_t waiter;
};

/* The entries before the upgrade are random, and the others that are not listed are ticks. */
static const struct line lines[] = {
    {LEASE, {.kind = TXN_GRANT, .ttl_ms = 3 * HOUR_MS}, 0},
    {22, {.kind = TXN_PUT, .key = TEXT("leased"), .value = TEXT("1"), .lease = LEASE}, 0},
    {23, {.kind = TXN_PUT, .key = TEXT("lock"), .value = TEXT("a"), .ttl_ms = 3 * HOUR_MS}, 0},
    {24, {.kind = TXN_PUT, .key = TEXT("brief"), .value = TEXT("1"), .ttl_ms = 1000}, 0},
    {25, {.kind = TXN_ADD, .key = TEXT("count"), .number = 5}, 0},
    {26, {.kind = TXN_ADD, .key = TEXT("count"), .number = 2}, 0},
    {27, {.kind = TXN_PUT, .key = TEXT("large"), .value = LARGE("first")}, 0},
    {28, {.kind = TXN_PUT, .key = TEXT("large"), .value = LARGE("again")}, 0},
    {29, {.kind = TXN_PUT, .key = TEXT("gone"), .value = TEXT("1")}, 0},
    {30, {.kind = TXN_DELETE, .key = TEXT("gone")}, 0},
    {31, {.kind = TXN_PUT, .key = TEXT("lock"), .value = TEXT("b"), .ttl_ms = HOUR_MS}, 7},
    {RANGE, {.kind = TXN_DELETE_RANGE, .key = TEXT("key"), .value = TEXT("kez")}, 0},
    {REVOKE, {.kind = TXN_REVOKE, .lease = LEASE}, 0},
    {42, {.kind = TXN_ADD, .key = TEXT("count"), .number = 1}, 0},
};

static const struct line *lie; /* replaces the line with its index, unless it is NULL */

static struct entry *script(raft_index index, raft_term term)
{
    if (index < UPGRADE)
        return nullptr;
    const struct line *line = lie && lie->index == index ? lie : nullptr;
    for (size_t i = 0; !line && i < sizeof(lines) / sizeof(lines[0]); i++)
        line = lines[i].index == index ? &lines[i] : nullptr;
    struct command c = {.op = index == UPGRADE ? COMMAND_UPGRADE : COMMAND_TICK};
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    if (line) {
        const struct txn_step absent = {.part = TXN_IF, .kind = TXN_VERSION, .key = line->step.key};
        struct txn_step step = line->step;
        step.part = TXN_THEN;
        must((!line->waiter || txn_step_append(&steps, &absent) == 0) &&
             txn_step_append(&steps, &step) == 0);
        c = (struct command){.op = COMMAND_TXN,
                             .steps = slice_of(steps.data, steps.len),
                             .queue = line->waiter ? QUEUE_WAIT : QUEUE_NONE,
                             .waiter = line->waiter};
    } else if (index > UPGRADE) {
        c.keep_ms = HOUR_MS / 4;
        c.keep_bytes = 1 << 20;
    }
    c = with_time(c, 1700000000000 + index,
                  index * 10 + (index >= EXPIRY ? 2000 : 0) + (index >= TRIM ? HOUR_MS : 0));
    struct entry *e = make_entry(&c, index, term);
    buf_release(&steps);
    return e;
}

static const char *make(raft_index applied, raft_index compacted)
{
    const struct dir_plan plan = {.seed = 5,
                                  .last = LAST,
                                  .applied = applied,
                                  .compacted = compacted,
                                  .snapshot = compacted,
                                  .script = script};
    return verify_make_dir("format3", &plan);
}

static void test_sound(void)
{
    static const struct {
        raft_index applied, compacted;
        const char *text;
    } cases[] = {
        {UPGRADE - 1, 0, "; format 2"},
        {UPGRADE, 0, "; format 3, 0 leases, 0 lock waiters, history from version 20"},
        {RANGE - 1, UPGRADE - 5, "; format 3, 3 leases, 1 lock waiters, history from version 20"},
        {RANGE, UPGRADE, "; format 3, 3 leases"},
        {EXPIRY, 0, "; format 3, 2 leases"},
        {REVOKE, RANGE, "; format 3, 1 leases"},
        {LAST, 0, "; format 3, 1 leases, 0 lock waiters, history from version 38"},
    };
    enum { COUNT = sizeof(cases) / sizeof(cases[0]) };
    const char *paths[COUNT];
    struct found f;
    for (size_t i = 0; i < COUNT; i++) {
        paths[i] = make(cases[i].applied, cases[i].compacted);
        find_replay(paths[i], nullptr, &f);
        found_sound(&f, cases[i].text);
        found_fact(&f, cases[i].text, "replay");
        found_release(&f);
    }
    find_data(paths, COUNT, &f);
    found_sound(&f, "states before and after entries that delete keys without naming them");
    ok(!strstr(found_text(&f), "not compared") && !strstr(found_text(&f), "could not be checked"),
       "all of them are compared and replayed");
    found_release(&f);
    find_recover(paths, 1, store_fresh_path("recovered"), &f);
    found_sound(&f, "recover from a state of format 2 whose log has the upgrade");
    found_fact(&f, ": format 3, 1 leases", "recover");
    found_release(&f);
}

static void test_liars(const char *honest)
{
    static const struct {
        struct line lie;
        const char *text;
        bool same_rows;
    } cases[] = {
        {{26, {.kind = TXN_ADD, .key = TEXT("count"), .number = 3}, 0},
         "table kv, key 'count': the value (1 bytes) differs",
         false},
        {{25, {.kind = TXN_PUT, .key = TEXT("large"), .value = TEXT("")}, 0},
         "table kv, key 'large': 'created' is 25, but replaying the log gives 27",
         false},
        {{26, {.kind = TXN_PUT, .key = TEXT("leased"), .value = TEXT("1")}, 0},
         "table history, key 'leased': has an event of version 26, but",
         false},
        {{22, {.kind = TXN_PUT, .key = TEXT("leased"), .value = TEXT("1")}, 0},
         "table kv, key 'leased': the lease is 0, but replaying the log gives 21",
         false},
        {{LEASE, {.kind = TXN_GRANT, .ttl_ms = 4 * HOUR_MS}, 0}, "table system, key ", true},
        {{31, {.kind = TXN_RENEW, .lease = LEASE}, 0},
         "'waiters' in the state's header is 0, but replaying the log gives 1",
         true},
        {{27, {.kind = TXN_PUT, .key = TEXT("large"), .value = LARGE("other")}, 0},
         "table history, key 'large': the row that version 28 replaced: the value (500 bytes)",
         true},
        {{29, {.kind = TXN_DELETE, .key = TEXT("gone")}, 0},
         "table history, key 'gone': the event of version 30 is missing",
         true},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const char *both[] = {honest, store_fresh_path("liar")};
        char state[4096];
        struct data_dir *dir;
        struct found f;
        lie = &cases[i].lie;
        snprintf(state, sizeof(state), "%s/kv.1.db", make(RANGE - 1, 0));
        lie = nullptr;
        store_copy_dir(honest, both[1]);
        must(data_dir_open(both[1], &dir, nullptr) == 0 &&
             kv_store_delete(dir, 1, nullptr, nullptr) == 0 &&
             state_file_copy(state, dir, 1, nullptr) == 0);
        data_dir_close(dir);
        find_data_of(both[1], &f);
        found_wrong(&f, cases[i].text, "a liar alone");
        found_release(&f);
        find_data(both, 2, &f);
        found_wrong(&f, "their digests differ", "a liar beside another member");
        is_i64(strstr(found_text(&f), "the rows of table kv are equal, so") != nullptr,
               cases[i].same_rows, "whether only its leases or history differ");
        found_release(&f);
    }
}

/* Damage is found even where the log has no entries to replay. */
static void test_damage(const char *honest)
{
    static const char *const cases[] = {
        "UPDATE kv SET writes = 9 WHERE key = CAST('count' AS BLOB)",
        "UPDATE kv SET lease = 0",
        "UPDATE large SET value = zeroblob(500) WHERE id = (SELECT max(value_id) FROM kv)",
        "UPDATE large SET value = zeroblob(500) WHERE instr(value, 'first')",
        "DELETE FROM system WHERE key = (SELECT min(key) FROM system)",
        "UPDATE history SET events = CAST(replace(events, 'gone', 'gona') AS BLOB)",
        "DELETE FROM landmarks",
    };
    const struct dir_plan plan = {
        .seed = 5, .last = LAST, .applied = RANGE - 1, .compacted = RANGE - 1, .script = script};
    const char *cut = verify_make_dir("cut", &plan);
    for (size_t i = 0; i < 2 * sizeof(cases) / sizeof(cases[0]); i++) {
        const char *path = store_fresh_path("damaged");
        struct found f;
        store_copy_dir(i % 2 ? cut : honest, path);
        verify_sql(path, "kv.1.db", cases[i / 2]);
        if (i % 2)
            find_data_of(path, &f);
        else
            find_replay(path, nullptr, &f);
        found_wrong(&f, "kv.1.db: ", cases[i / 2]);
        found_release(&f);
    }
}

int main(void)
{
    const char *honest = make(RANGE - 1, 0);
    test_sound();
    test_liars(honest);
    test_damage(honest);
    return done();
}
