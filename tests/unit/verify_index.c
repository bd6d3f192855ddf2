/* raftkv-check on states with indexes: the faults that it names, and the largest rows that an index has. */
#include <stdio.h>
#include <string.h>

#include "lib/kv/index/index.h"
#include "lib/store/backup/backup.h"
#include "lib/store/backup/restore.h"
#include "tests/support/command_text.h"
#include "tests/unit/tap.h"
#include "tests/unit/verify.h"

enum { UPGRADE = 3, LARGEST, WIDE, TEXTS = WIDE + 10, ALL_STATES = TEXTS + 7, LAST = TEXTS + 9 };

/* The keys w0 to w9 have 256 numbers each, so a step builds or drops only eight of them. */
static const char *const texts[LAST - TEXTS + 1] = {
    "put a [\"x\",\"y\"]; put b \"x\"; put c 1",
    "index s - - string",
    "client=c seq=1 index s - - number", /* its session keeps the refusal */
    "index d w - number",
    "step",
    "index d",
    "index n w - number",
    "set w9 5", /* ALL_STATES: s is ready, d is being dropped, and n has passed w7 */
    "step",
    "step",
};

/* The beginnings of the names of rows. An index's id is the entry that created it. */
#define DEFINITION_S "690000000000000010"
#define ROWS_S       "780000000000000010"
#define ROWS_D       "780000000000000012"
#define ROWS_N       "780000000000000015"
static_assert(TEXTS + 1 == 0x10, "the id of s");

static bool with_largest;

static struct entry *script(raft_index index, raft_term term)
{
    char key[LIMIT_KEY_BYTES + 1] = {'w', (char)('0' + index - WIDE)};
    struct command_text t;
    struct buf value;
    buf_init(&value, LIMIT_VALUE_BYTES_DEFAULT);
    command_text_parse(&t, index >= TEXTS ? texts[index - TEXTS] : "upgrade");
    if (index == LARGEST && with_largest) {
        memset(key, 'l', LIMIT_KEY_BYTES);
        for (int i = 0; i <= INDEX_ELEMENTS_MAX; i++)
            buf_printf(&value, "%c\"%0300d\"", i > 0 ? ',' : '[', i);
    }
    for (int i = 0; index >= WIDE && index < TEXTS && i < INDEX_ELEMENTS_MAX; i++)
        buf_printf(&value, "%c%d", i > 0 ? ',' : '[', i);
    if (value.len > 0 && buf_append_str(&value, "]") == 0)
        t.command = make_put(key, (const char *)value.data);
    struct entry *e = make_entry(&t.command, index, term);
    command_text_release(&t);
    buf_release(&value);
    return e;
}

static const char *make(raft_index applied, raft_index compacted, raft_index snapshot)
{
    const struct dir_plan plan = {.last = LAST,
                                  .applied = applied,
                                  .compacted = compacted,
                                  .snapshot = snapshot,
                                  .script = script};
    return verify_make_dir("indexed", &plan);
}

static void test_sound(void)
{
    const char *paths[] = {make(LAST, 0, ALL_STATES), store_fresh_path("restored")};
    struct backup_facts facts;
    struct restored restored;
    struct err err = {};
    struct found f;
    char snapshot[4096];
    find_data(paths, 1, &f);
    found_sound(&f, "a state and a snapshot with the largest entries and lists");
    found_fact(&f, "2 indexes", "the state");
    found_fact(&f, "3 indexes (1 building, 1 dropping)", "the snapshot");
    found_release(&f);
    find_replay(paths[0], nullptr, &f);
    found_sound(&f, "replay");
    found_release(&f);
    find_recover(paths, 1, store_fresh_path("recovered"), &f);
    found_sound(&f, "recover");
    found_release(&f);

    snprintf(snapshot, sizeof(snapshot), "%s/snapshot.%d.db", paths[0], ALL_STATES);
    is_i64(backup_prove(snapshot, &facts, &err), 0, "the snapshot is a whole backup %s", err.text);
    is_i64(restore_state(snapshot, paths[1], &restored, &err), 0, "it is restored %s", err.text);
    find_data_of(paths[1], &f);
    found_sound(&f, "the restored directory");
    found_fact(&f, "3 indexes (1 building, 1 dropping)", "the restored directory");
    found_release(&f);
}

#define REMOVE(key)     "DELETE FROM system WHERE key = x'" key "'"
#define SET(key, value) "REPLACE INTO system VALUES(x'" key "', 20, x'" value "')"
#define DEFINE(key, state, truncated, position)                                                    \
    SET(key, state "0000000000000000" truncated "0000000000000001030073000000" position)

/* The field "x" is 7900, and the number 5 is 0380003500. An entry has the letter 65, and a list 6b. */
static const struct {
    const char *sql, *text;
} faults[] = {
    {REMOVE(ROWS_S "657a0061"), "index 's', key 'a': an entry is missing"},
    {REMOVE(ROWS_S "6b62"), "index 's', key 'b': its list of fields is missing"},
    {SET(ROWS_S "65790061", "010001"), "index 's', key 'a': an entry is wrong"},
    {SET(ROWS_S "6b61", "0002007900"), "key 'a': its list of fields does not match its value"},
    {SET(ROWS_S "6b63", "0002007900"), "key 'c': it has a list of fields, but should have none"},
    /* An extra entry does not make up for a missing one. */
    {REMOVE(ROWS_S "65790062") ";" SET(ROWS_S "657a0062", "010001"),
     "index 's', key 'b': it has an entry that it should not have"},
    {"DELETE FROM kv WHERE key = x'62'", "index 's', key 'b': it has an entry, but does not exist"},
    {"UPDATE kv SET value = CAST('\"z\"' AS BLOB) WHERE key = x'63'",
     "index 's', key 'c': an entry is missing"},
    {SET(ROWS_S "65790064", "ff0001"), "the row of an index is malformed"},
    {SET(ROWS_S, ""), "the row of an index is malformed"},
    {SET("78", ""), "table system, key 'x': the row belongs to no index"},
    {REMOVE(DEFINITION_S), "the row belongs to no index"},
    {REMOVE(DEFINITION_S), "table meta: the number of indexes is recorded as 3, but is 2"},
    {SET(DEFINITION_S, "01"), "the definition of an index is malformed"},
    {DEFINE(DEFINITION_S, "01", "07", ""),
     "index 's': the number of truncated values is recorded as 7, but is 0"},
    {DEFINE(DEFINITION_S, "00", "00", "7a"), "that are being built is recorded as 1, but is 2"},
    {DEFINE(DEFINITION_S, "02", "00", "78"), "that are being dropped is recorded as 1, but is 2"},
    {DEFINE("690000000000000011", "01", "00", ""), "index 's': another index has the same name"},
    /* These are keys that building has passed, has not reached, and that were written meanwhile. */
    {REMOVE(ROWS_N "6503800035007737"), "index 'n', key 'w7': an entry is missing"},
    {SET(ROWS_N "6503800035007738", "020000"), "key 'w8': it has an entry that it should not have"},
    {REMOVE(ROWS_N "6503800035007739"), "index 'n', key 'w9': an entry is missing"},
    {SET(ROWS_D "65027730", "020000"), "the dropping of its index has passed this row"},
    {"DELETE FROM system WHERE key > x'" ROWS_N "'", "table system has more faults"},
};

/* The log is compacted, so no replay finds these. */
static void test_faults(void)
{
    const char *honest = make(ALL_STATES, ALL_STATES, 0);
    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
        const char *path = store_fresh_path("damaged");
        struct found f;
        store_copy_dir(honest, path);
        verify_sql(path, "kv.1.db", faults[i].sql);
        find_data_of(path, &f);
        found_wrong(&f, faults[i].text, faults[i].text);
        found_release(&f);
        store_remove_dir(path);
    }
}

int main(void)
{
    test_faults();
    with_largest = true;
    test_sound();
    return done();
}
