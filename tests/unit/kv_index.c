/*
 * Indexes as scripts, which run wherever the rows may lie, and again with an error at each read of the
 * base. A line is an entry, or a lookup: "find NAME [BOUND VALUE]…". Every script begins at version 2.
 *
 * The outcome of an entry is followed by the indexes, if they have changed, as NAME#ID, state and `done`.
 * That of a lookup is its keys. A step passes two keys, and a page two entries.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/kv/growth.h"
#include "lib/kv/index/index_internal.h"
#include "lib/kv/index/index_verify.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

struct line {
    const char *command, *expected;
};

static const struct line life[] = {
    {"put a 1; put b1 3; put b2 x; put b3 2; put b4 [1,2]; put b5 0; put c 1", "ok"},
    {"step", "ok"},
    {"find n", "not_found"},
    {"client=c seq=1 index n b - number", "ok 4 yes | n#4 building 2"},
    {"client=c seq=1 index n b - number", "ok 4 yes"},
    {"index n b - number", "ok 4"},
    {"index n b - string", "index_exists"},
    {"index n b /0 number", "index_exists"},
    {"index n - - number", "index_exists"},
    {"find n", "index_building"},
    {"put b1 4; put b4 [2,5]; delete b5; put b0 9", "ok"},
    {"step", "ok | n#4 ready 4"},
    {"find n", "b3 b4 b1 b0"},
    {"index m", "not_found"},
    {"index n", "ok 4 yes | n#4 dropping 4"},
    {"find n", "not_found"},
    {"index n", "not_found"},
    {"index n - - number", "ok 15 yes | n#4 dropping 4 n#15 building 2"},
    {"set b1 1", "ok"},
    {"step", "ok | n#4 dropping 5 n#15 building 2"},
    {"step", "ok | n#15 building 2"},
    {"step", "ok | n#15 building 4"},
    {"index n", "ok 15 yes | n#15 dropping 3"},
    {"step", "ok |"},
    {},
};

static const struct line bounds[] = {
    {"index n - - number", "ok 2 yes | n#2 ready 0"},
    {"find n", ""},
    {"put a 2; put b -1; put c [3,-1.5,2]; put d 2.0; put e 0; put f -1.05", "ok"},
    {"find n", "c f b e a d"},
    {"find n eq 20e-1", "a c d"},
    {"find n eq -1", "b"},
    {"find n eq 1", ""},
    {"find n gt -1", "e a c d"},
    {"find n gte -1", "b e a c d"},
    {"find n lt -1", "c f"},
    {"find n lte -1", "c f b"},
    {"find n gt -0 lte 3", "a c d"},
    {"find n gt 2", "c"},
    {"find n gt -1.5 lt 0", "f b"},
    {"find n gt 2 lt 3", ""}, /* one field must satisfy both bounds */
    {"find n gt 2 lt 2", ""},
    {"find n gte 3 lte -1", ""},
    {"find n eq x", "bad_request"},
    {"find n eq 1e10000", "bad_request"},
    {"find n eq 1 lt 2", "bad_request"},
    {"find n eq 1 gt 0", "bad_request"},
    {"find n gt 1 gte 1", "bad_request"},
    {"find n lt 1 lte 1", "bad_request"},
    {"add a -5; add g 1", "ok"},
    {"set c [2]", "ok"},
    {"put d 7; add c 1", "not_a_number"},
    {"find n", "a f b e g c d"},
    {},
};

/* An entry stops deleting keys that it does not name after five rows, but may clear spans until it has
 * changed ten. A key with N fields has N + 1. */
#define PUT_FIVE(with)                                                                             \
    "put a [1,2,3] " with "; put b 4 " with "; put c [5,6,7,8,9] " with "; put d 10 " with         \
    "; put e 11 " with

static const struct line range_deletes[] = {
    {"index n - - number", "ok 2 yes | n#2 ready 0"},
    {PUT_FIVE(""), "ok"},
    {"range - -", "ok 2 yes"},
    {"find n", "c d e"},
    {"range - -", "ok 1 yes"},
    {"range - -", "ok 2"},
    {"find n", ""},
    {PUT_FIVE(""), "ok"},
    {"clear a..", "too_large"},
    {"clear a..c; clear c..", "too_large"},
    {"find n", "a b c d e"},
    {"clear a..d", "ok 3"}, /* the last key may pass the bound */
    {PUT_FIVE(""), "ok"},
    {"delete c; delete a; clear b; delete d", "ok"}, /* keys that are named do not stop it */
    {"find n", "e"},
    {},
};

/* An entry that has changed 20 rows is refused if it goes on to write a key. */
#define NINE "[1,2,3,4,5,6,7,8,9]"

static const struct line refusals[] = {
    {"index n - - number", "ok 2 yes | n#2 ready 0"},
    {"put a " NINE "; put b " NINE "; put c 1", "too_large"},
    {"find n", ""},
    {"put c 1; put a " NINE "; put b " NINE, "ok"}, /* the last key may pass the bound */
    {"delete a; delete b; delete c", "too_large"},
    {"delete a; delete b; clear c", "too_large"},
    {"delete a; delete b; add c 1", "too_large"},
    {"find n eq 1", "a b c"},
    {"set d [1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21]", "ok"},
    {"find n eq 21", "d"},
    {},
};

static const struct line revocations[] = {
    {"index n - - number", "ok 2 yes | n#2 ready 0"},
    {"grant ttl=9000", "ok 9000"},
    {PUT_FIVE("lease=3"), "ok"},
    {"revoke lease=3", "ok 2 yes"},
    {"find n", "c d e"},
    {"at=1 tick", "ok"},
    {"find n", "d e"},
    {"tick", "ok"},
    {"find n", ""},
    {},
};

static const struct line expiries[] = {
    {"index n - - number", "ok 2 yes | n#2 ready 0"},
    {"put a [1,2,3,4] ttl=1000; put b 5 ttl=1000", "ok"},
    {"at=5000 tick", "ok"},
    {"find n", "b"},
    {"renew lease=4", "ok 1000"}, /* the tick has not begun to end the next lease */
    {"at=7000 tick", "ok"},
    {"grant ttl=1000", "ok 1000"},
    {"put c [1,2,3,4] lease=7; put d 5 lease=7", "ok"},
    {"at=9000 tick", "ok"},
    {"find n", "d"},
    {"tick", "ok"},
    {"find n", ""},
    {},
};

/* A step of building also stops at twice as many rows as it may pass keys. */
static const struct line wide_steps[] = {
    {"put a [1,2,3]; put b [4,5,6]; put c 7", "ok"},
    {"index n - - number", "ok 3 yes | n#3 building 1"},
    {"step", "ok | n#3 building 2"},
    {"step", "ok | n#3 ready 3"},
    {"find n gt 2", "a b c"},
    {},
};

/* ---- the rig ---- */

static void begin_with(struct kv_rig *rig, uint32_t tick_rows)
{
    struct state_options options = kv_rig_options();
    options.memtable_rows_max = 4096;
    options.tick_rows_max = tick_rows;
    options.index_visits_max = 2;
    options.index_rows_step = 5;
    options.index_rows_max = 10;
    options.index_rows_ceiling = 20;
    kv_rig_init(rig, &options);
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE});
}

static void begin(struct kv_rig *rig)
{
    begin_with(rig, 2);
}

static void print_fault(void *count, const struct index_fault *fault)
{
    ++*(unsigned *)count;
    diag("%s", fault->what);
}

/* Releases the rig, and returns whether its indexes match its keys. */
static bool end(struct kv_rig *rig)
{
    unsigned faults = 0;
    kv_rig_flush(rig);
    must(index_verify(&rig->trap.base, state_header(rig->state), print_fault, &faults, nullptr) ==
         0);
    kv_rig_release(rig);
    return faults == 0;
}

static int run(struct kv_rig *rig, const char *text)
{
    struct command_text t;
    command_text_parse(&t, text);
    int status = kv_rig_apply(rig, t.command).status;
    command_text_release(&t);
    return status;
}

static int note_key(void *out, const struct row *row)
{
    const struct buf *so_far = out;
    return buf_printf(out, "%s%.*s", so_far->len > 0 ? " " : "", (int)row->key.len, row->key.data);
}

static int page(struct kv_rig *rig, struct index_query q, struct buf *keys, struct buf *next)
{
    q.limit = 100;
    q.bytes_max = 1000;
    return state_index_page(rig->state, &q, note_key, keys, next, nullptr);
}

/* ---- scripts ---- */

static void find(struct kv_rig *rig, const char *text, struct buf *out)
{
    char words[5][16];
    struct buf cursors[2];
    int count = sscanf(text, "find %15s %15s %15s %15s %15s", words[0], words[1], words[2],
                       words[3], words[4]);
    struct index_query q = {.name = slice_str(words[0])};
    for (int i = 1; i + 1 < count; i += 2)
        for (int b = 0; b < INDEX_BOUNDS; b++)
            if (strcmp(words[i], index_bound_names[b]) == 0)
                q.bounds[b] = slice_str(words[i + 1]);
    buf_init(&cursors[0], INDEX_CURSOR_BYTES);
    buf_init(&cursors[1], INDEX_CURSOR_BYTES);
    int code = page(rig, q, out, &cursors[0]);
    for (int i = 0; code == 0 && cursors[i].len > 0; i = !i)
        code = page(rig, (struct index_query){.cursor = {cursors[i].data, cursors[i].len}}, out,
                    &cursors[!i]);
    buf_append_str(out, code != 0 ? err_name(code) : "");
    buf_release(&cursors[0]);
    buf_release(&cursors[1]);
}

static void note_index(void *out, const struct index *index)
{
    buf_printf(out, " %.*s#%" PRIu64 " %s %" PRIu64, (int)index->definition.name.len,
               index->definition.name.data, index->id, index_state_names[index->state],
               index->done);
}

static void list_indexes(struct kv_rig *rig, struct buf *out)
{
    buf_init(out, 1000);
    buf_append_str(out, " |");
    must(state_indexes(rig->state, (struct identity){}, note_index, out, nullptr) == 0);
}

/* The result is shown for a transaction that has only one. */
static void note_result(const struct command *c, const struct apply_result *result, struct buf *out)
{
    struct txn_result r;
    struct buf results;
    if (c->op != COMMAND_TXN || result->status != 0)
        return;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    must(txn_results(nullptr, c->steps, result, &results, nullptr) == 0);
    struct slice rest = slice_of(results.data, results.len);
    must(txn_results_fit(c->steps, result, rest));
    if (txn_result_next(&rest, &r) && rest.len == 0)
        buf_printf(out, " %" PRIu64 "%s", r.number, r.flag ? " yes" : "");
    buf_release(&results);
}

static void apply(struct kv_rig *rig, const char *text, int mode, bool failing, struct buf *out)
{
    struct command_text t;
    struct buf before, after;
    command_text_parse(&t, text);
    list_indexes(rig, &before);
    kv_rig_settle(rig, mode); /* after a restart, the entry itself must load the definitions */
    const struct apply_result result =
        (failing ? kv_rig_apply_failing : kv_rig_apply)(rig, t.command);
    kv_rig_settle(rig, mode);
    list_indexes(rig, &after);
    buf_append_str(out, err_name(result.status));
    note_result(&t.command, &result, out);
    if (strcmp((const char *)before.data, (const char *)after.data) != 0)
        buf_append(out, after.data, after.len);
    buf_release(&before);
    buf_release(&after);
    command_text_release(&t);
}

static void run_script(const char *name, const struct line *script, int mode, bool failing)
{
    struct kv_rig rig;
    struct buf got;
    bool same = true;
    begin(&rig);
    buf_init(&got, 1000);
    for (; script->command; script++) {
        buf_clear(&got);
        must(buf_reserve(&got, 1) == 0);
        if (strncmp(script->command, "find ", 5) == 0)
            find(&rig, script->command, &got);
        else
            apply(&rig, script->command, mode, failing, &got);
        if (same && slice_compare(slice_of(got.data, got.len), slice_str(script->expected)) != 0) {
            diag("%s\n#      got %s\n#   wanted %s", script->command, got.data, script->expected);
            same = false;
        }
    }
    same &= state_header(rig.state)->leases == 0;
    ok(end(&rig) && same, "%s, %s%s", name, kv_modes[mode], failing ? ", with errors" : "");
    buf_release(&got);
}

/* ---- other rules ---- */

/* The second lease takes the tick past its bound with its first key. The third one has to wait. */
static void small_leases(void)
{
    struct kv_rig rig;
    struct buf left;
    begin_with(&rig, 100);
    buf_init(&left, 100);
    must(run(&rig, "index n - - number") == 0);
    must(run(&rig, "put a [1,2,3] ttl=1000") == 0);
    must(run(&rig, "grant ttl=1000") == 0);
    must(run(&rig, "put b 4 lease=4; put c 5 lease=4") == 0);
    must(run(&rig, "put d 6 ttl=1000") == 0);
    must(run(&rig, "at=5000 tick") == 0);
    find(&rig, "find n", &left);
    ok(end(&rig) && slice_compare(slice_of(left.data, left.len), slice_str("d")) == 0,
       "a tick does not divide a small lease");
    buf_release(&left);
}

static void definitions(void)
{
    static const uint8_t zeros[LIMIT_KEY_BYTES + 1];
    const struct slice n = slice_str("n");
    const struct {
        struct index_definition definition;
        const char *flaw;
    } cases[] = {
        {{.name = slice_str("")}, "the name"},
        {{.name = slice_str(".")}, "the name"},
        {{.name = slice_str("..")}, "the name"},
        {{.name = slice_str("a/b")}, "the name"},
        {{n, .prefix = slice_of(zeros, sizeof(zeros))}, "the prefix"},
        {{n, .path = slice_str("email")}, "the path"},
        {{n, .type = INDEX_TYPES}, "the type"},
    };
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct err err = {};
        int code = index_create_append(&steps, &cases[i].definition, &err);
        ok(code == ERR_BAD_REQUEST && strstr(err.text, cases[i].flaw), "%s is refused",
           cases[i].flaw);
    }
    must(index_drop_append(&steps, n, nullptr) == 0 && index_drop_append(&steps, n, nullptr) == 0);
    is_i64(txn_check(slice_of(steps.data, steps.len), nullptr), ERR_BAD_REQUEST,
           "a change to an index must be the only step");
    buf_release(&steps);
}

static void too_many(void)
{
    struct kv_rig rig;
    char text[40];
    begin(&rig);
    for (int i = 0; i < INDEXES_MAX; i++) {
        snprintf(text, sizeof(text), "index n%d - - number", i);
        must(run(&rig, text) == 0);
    }
    run(&rig, "set a [1,2,3,4]");
    is_i64(run(&rig, text), 0, "an index that exists may be created again at the limit");
    run(&rig, "index n0");
    is_i64(run(&rig, "index m - - number"), ERR_TOO_LARGE, "one that is being dropped counts");
    run(&rig, "step");
    is_i64(run(&rig, "index m - - number"), 0, "its place is free afterwards");
    ok(end(&rig), "all indexes have the key");
}

/* A new field for the first key changes three rows, and each of those counts nine times. */
static void long_keys_in_a_batch(void)
{
    static uint8_t keys[3][LIMIT_KEY_BYTES] = {{'a'}, {'b'}, {'c'}};
    struct command batch = {.op = COMMAND_BATCH};
    struct kv_rig rig;
    struct buf writes;
    begin(&rig);
    buf_init(&writes, LIMIT_BATCH_BYTES);
    run(&rig, "index n - - number");
    for (; batch.write_count < 3; buf_clear(&writes)) {
        const uint32_t count = ++batch.write_count;
        for (uint32_t i = 0; i < count; i++) {
            const struct command_write w = {
                COMMAND_PUT, {keys[i], LIMIT_KEY_BYTES}, slice_of(&"0123"[count], 1)};
            must(command_write_append(&writes, &w) == 0);
        }
        batch.writes = slice_of(writes.data, writes.len);
        is_i64(kv_rig_apply(&rig, batch).status, count == 1 ? 0 : ERR_TOO_LARGE,
               "a batch of %u long keys", count);
    }
    ok(end(&rig), "a batch that is refused leaves no entries");
    buf_release(&writes);
}

/* Without the ceiling, these values could take 500 MB in indexes. */
static void charge_of_a_batch(void)
{
    uint8_t value[INDEX_ELEMENTS_MAX];
    struct command batch = {.op = COMMAND_BATCH, .write_count = LIMIT_BATCH_WRITES};
    struct buf writes;
    buf_init(&writes, LIMIT_BATCH_BYTES);
    memset(value, ',', sizeof(value));
    value[0] = '[';
    for (uint64_t i = 0; i < LIMIT_BATCH_WRITES; i++) {
        const struct command_write w = {
            COMMAND_PUT, slice_of(&i, sizeof(i)), {value, sizeof(value)}};
        must(command_write_append(&writes, &w) == 0);
    }
    batch.writes = slice_of(writes.data, writes.len);
    uint64_t bytes = growth_of_command(&batch, INDEXES_MAX).overflow_bytes;
    ok(bytes > 16 << 20 && bytes < 32 << 20,
       "a batch is charged only for the rows that it may write");
    buf_release(&writes);
}

static void note_truncated(void *count, const struct index *index)
{
    *(uint64_t *)count = index->truncated;
}

static void truncated_values(void)
{
    static const struct {
        const char *key;
        int elements; /* 0: the key is deleted */
        uint64_t truncated;
    } writes[] = {{"c", 257, 2}, {"c", 258, 2}, {"a", 256, 1}, {"a", 257, 2}, {"c", 0, 1}};
    struct kv_rig rig;
    struct buf value;
    begin(&rig);
    buf_init(&value, 10000);
    for (size_t i = 0; i <= sizeof(writes) / sizeof(writes[0]); i++) {
        uint64_t count = 0;
        const char *key = i > 0 ? writes[i - 1].key : "a";
        int elements = i > 0 ? writes[i - 1].elements : 300;
        buf_clear(&value);
        for (int k = 0; k < elements; k++)
            buf_printf(&value, "%s%d%s", k > 0 ? "," : "[", k, k + 1 < elements ? "" : "]");
        kv_rig_apply(&rig, elements ? make_put(key, (const char *)value.data) : make_delete(key));
        must(run(&rig, "index n - - number") == 0);
        must(state_indexes(rig.state, (struct identity){}, note_truncated, &count, nullptr) == 0);
        is_u64(count, i > 0 ? writes[i - 1].truncated : 1, "truncated values after write %zu", i);
    }
    ok(end(&rig), "the entries of truncated values");
    buf_release(&value);
}

/* The state has found two of three such keys when a bulk delete removes them. */
static void truncated_values_deleted_in_bulk(void)
{
    static struct index_count count;
    const struct index_query query = {.name = slice_str("n"), .bounds[INDEX_EQ] = slice_str("300")};
    struct state_options options = kv_rig_options();
    struct command_text clear;
    struct kv_rig rig;
    struct buf value;
    options.index_visits_max = 2;
    options.pack_bytes = 1;
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_LATEST});
    buf_init(&value, 10000);
    for (int k = 1; k <= 300; k++)
        buf_printf(&value, "%s%d%s", k > 1 ? "," : "[", k, k < 300 ? "" : "]");
    must(run(&rig, "index n - - number") == 0);
    for (char key[] = "a"; key[0] <= 'c'; key[0]++)
        kv_rig_apply(&rig, make_put(key, (const char *)value.data));
    must(state_index_count(rig.state, &query, &count, nullptr) == 0 && !count.complete);
    command_text_parse(&clear, "clear a..c");
    clear.command.delete_limit = 1 << 20;
    must(kv_rig_apply(&rig, clear.command).status == 0);
    while (!count.complete)
        must(state_index_count(rig.state, &query, &count, nullptr) == 0);
    is_u64(count.keys, 1, "a count finds the truncated value that a bulk delete has left");
    must(end(&rig));
    command_text_release(&clear);
    buf_release(&value);
}

static void stored_rows(void)
{
    static const char index[] = "\1\1\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\1\6\0n\0\1\0k/0";
    const struct slice rows[][2] = {
        {slice_of("i\0\0\0\0\0\0\0\3", 9), slice_of(index, sizeof(index) - 1)},
        {slice_of("x\0\0\0\0\0\0\0\3eb\0key", 15), slice_of("\3\0\1", 3)},
        {slice_of("x\0\0\0\0\0\0\0\3kkey", 13), slice_of("\0\2\0b\0", 5)},
    };
    struct kv_rig rig;
    begin(&rig);
    run(&rig, "set key [\"a\"]");
    run(&rig, "index n k /0 string");
    kv_rig_flush(&rig);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct row row = {};
        struct err err;
        rig.trap.system.get(&rig.trap, rows[i][0], true, &row, &err);
        is_mem(row.value.data, row.value.len, rows[i][1].data, rows[i][1].len,
               "row %zu has the stored format", i);
    }
    kv_rig_release(&rig);
}

static void lookup_errors(void)
{
    static const uint8_t zeros[INDEX_STRING_BYTES + 1];
    const struct slice n = slice_str("n"), one = slice_str("1"), large = {zeros, sizeof(zeros)};
    static struct index_count count;
    struct buf keys, first, next;
    struct kv_rig rig;
    begin(&rig);
    buf_init(&keys, 1000);
    buf_init(&first, INDEX_CURSOR_BYTES);
    buf_init(&next, INDEX_CURSOR_BYTES);
    run(&rig, "index n - - number");
    run(&rig, "index s - - string");
    run(&rig, "put a 1; put b 2; put c 3; put d 4; put e 5");
    const struct index_query query = {.name = n, .bounds[INDEX_GTE] = one};
    must(page(&rig, query, &keys, &first) == 0);
    const struct slice cursor = slice_of(first.data, first.len), s = slice_str("s");
    const struct {
        struct index_query query;
        int code;
        const char *what;
    } cases[] = {
        {{.cursor = cursor, .name = n, .bounds[INDEX_GTE] = slice_str("1.0")}, 0, "the same bound"},
        {{.cursor = cursor, .bounds[INDEX_GT] = one}, ERR_BAD_REQUEST, "another bound"},
        {{.cursor = cursor, .bounds[INDEX_LT] = one}, ERR_BAD_REQUEST, "a further bound"},
        {{.cursor = cursor, .name = s}, ERR_BAD_REQUEST, "another index"},
        {{.cursor = {cursor.data, 12}}, ERR_BAD_REQUEST, "a cut cursor"},
        {{.name = s, .bounds[INDEX_EQ] = large}, 0, "a long string"},
        {{.name = s, .bounds[INDEX_LT] = {zeros, INDEX_STRING_BYTES}}, 0, "the longest bound"},
        {{.name = s, .bounds[INDEX_LT] = large}, ERR_BAD_REQUEST, "a longer bound"},
        {{.name = s, .bounds[INDEX_EQ] = slice_str("\xff")}, ERR_BAD_REQUEST, "a binary bound"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        is_i64(page(&rig, cases[i].query, &keys, &next), cases[i].code, "a lookup with %s",
               cases[i].what);

    must(state_index_count(rig.state, &query, &count, nullptr) == 0 && !count.complete);
    run(&rig, "set a 0");
    run(&rig, "at=5000 tick 1000 1000");
    is_i64(state_index_count(rig.state, &query, &count, nullptr), ERR_COMPACTED,
           "a count fails if the events that it needs are gone");
    run(&rig, "index n");
    run(&rig, "index n - - number");
    is_i64(page(&rig, (struct index_query){.cursor = cursor}, &keys, &next), ERR_NOT_FOUND,
           "a cursor does not continue in a new index of the same name");
    buf_release(&keys);
    buf_release(&first);
    buf_release(&next);
    kv_rig_release(&rig);
}

static void in_format_2(void)
{
    const struct state_options options = kv_rig_options();
    struct kv_rig rig;
    struct buf got;
    kv_rig_init(&rig, &options);
    buf_init(&got, 100);
    is_i64(run(&rig, "index n - - number"), ERR_UPGRADE_PENDING, "format 2 has no indexes");
    is_i64(run(&rig, "step"), ERR_UPGRADE_PENDING, "it has no steps");
    find(&rig, "find n", &got);
    is_str((const char *)got.data, "upgrade_pending", "it has no lookups");
    run(&rig, "set a 1");
    run(&rig, "upgrade");
    run(&rig, "index n - - number");
    buf_clear(&got);
    find(&rig, "find n", &got);
    is_str((const char *)got.data, "a", "its keys are indexed after the upgrade");
    buf_release(&got);
    kv_rig_release(&rig);
}

int main(void)
{
    static const struct {
        const char *name;
        const struct line *lines;
    } scripts[] = {{"creating and dropping", life},
                   {"bounds", bounds},
                   {"range deletes and clears", range_deletes},
                   {"refusals", refusals},
                   {"revocations", revocations},
                   {"expiries", expiries},
                   {"steps over keys with many fields", wide_steps}};
    for (size_t i = 0; i < sizeof(scripts) / sizeof(scripts[0]); i++)
        for (int mode = 0; mode <= KV_MODES; mode++)
            run_script(scripts[i].name, scripts[i].lines, mode < KV_MODES ? mode : KV_RESTARTED,
                       mode == KV_MODES);
    small_leases();
    definitions();
    too_many();
    charge_of_a_batch();
    long_keys_in_a_batch();
    truncated_values();
    truncated_values_deleted_in_bulk();
    stored_rows();
    lookup_errors();
    in_format_2();
    return done();
}
