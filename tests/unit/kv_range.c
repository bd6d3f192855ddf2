/* Spans, lists of rows, and the selection of a range's answer. */
#include <string.h>

#include "tests/support/command_text.h"
#include "tests/unit/tap.h"

#define BYTES(text) {(const uint8_t *)(text), sizeof(text) - 1}

static const struct row rows[] = {
    {BYTES("a"), BYTES("z"), .version = 9, .created = 2, .writes = 3},
    {BYTES("b"), BYTES("x"), .version = 5, .created = 5, .writes = 1},
    {BYTES("c"), BYTES("y"), .version = 7, .created = 3, .writes = 2},
    {BYTES("d"), BYTES("x"), .version = 5, .created = 5, .writes = 1},
    {BYTES("e"), BYTES("w"), .version = 8, .created = 8, .writes = 1, .lease = 4},
};
enum { ROWS = sizeof(rows) / sizeof(rows[0]) };

static void test_spans(void)
{
    static const struct {
        const char *name;
        struct span span;
        struct slice key;
        bool has;
    } cases[] = {
        {"a single key has itself", {BYTES("b"), BYTES("")}, BYTES("b"), true},
        {"but no longer key", {BYTES("b"), BYTES("")}, BYTES("b\0"), false},
        {"a span has its start", {BYTES("b"), BYTES("d")}, BYTES("b"), true},
        {"but not its end", {BYTES("b"), BYTES("d")}, BYTES("d"), false},
        {"a zero byte is no bound", {BYTES("b"), BYTES("\0")}, BYTES("\377"), true},
        {"the start still holds", {BYTES("b"), BYTES("\0")}, BYTES("a"), false},
        {"two zero bytes are a bound", {BYTES("\0"), BYTES("\0\0")}, BYTES("a"), false},
        {"a reversed span is empty", {BYTES("d"), BYTES("b")}, BYTES("d"), false},
    };
    static uint8_t zeroes[2 * LIMIT_KEY_BYTES];
    const struct slice longest = {zeroes, LIMIT_KEY_BYTES}, longer = {zeroes, sizeof(zeroes)};
    const struct slice none = BYTES(""), unbounded = BYTES("\0");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        ok(span_has(cases[i].span, cases[i].key) == cases[i].has, "%s", cases[i].name);
    is_u64(span_of(longer, longer).end.len, SPAN_BOUND_BYTES, "a long bound is cut");
    ok(span_has(span_of(longest, longer), longest) && !span_has(span_of(longer, none), longest) &&
           !span_has(span_of(longer, unbounded), longest),
       "and is still above the longest key that it begins with");
    is_u64(span_scan(span_of(longest, unbounded)).end.len, 0,
           "an unbounded span is scanned to the end");
}

static void test_lists(void)
{
    struct buf list;
    struct row row;
    size_t accepted = 0;
    buf_init(&list, 60);
    must(row_append(&list, &rows[4]) == 0);
    size_t len = list.len;
    ok(row_append(&list, &rows[0]) == ERR_TOO_LARGE && list.len == len,
       "a row that does not fit leaves the list as it is");
    for (size_t cut = 0; cut < len; cut++) {
        struct slice rest = slice_of(list.data, cut);
        accepted += row_next(&rest, &row) || rest.len != cut;
    }
    is_u64(accepted, 0, "a truncated row is refused, and is not consumed");
    struct slice rest = slice_of(list.data, len);
    bool same = row_next(&rest, &row) && rest.len == 0;
    for (enum row_field field = FIELD_KEY; same && field < ROW_FIELDS; field++)
        same = row_compare(&row, &rows[4], field) == 0;
    ok(same, "a whole row is read back");
    buf_release(&list);
}

static int emit(void *out, const struct row *row)
{
    buf_append(out, row->key.data, row->key.len);
    return buf_append(out, row->value.data, row->value.len) ? ERR_IO : 0;
}

/* Like a real caller, this leaves out the values that the selection does not need. */
static int select_rows(const char *text, uint64_t bytes_max, struct buf *out)
{
    struct range_selection s;
    struct command_text t;
    struct txn_step step;
    int code = 0;
    command_text_parse(&t, text);
    must(txn_step_next(&t.command.steps, &step));
    const struct range_query query = txn_range_of(&step);
    range_begin(&s, &query, bytes_max, emit, out);
    for (size_t i = 0; i < ROWS && code == 0; i++) {
        struct row row = rows[i];
        row.value.len = range_needs_values(&s) ? row.value.len : 0;
        code = range_add(&s, &row);
    }
    code = code ? code : range_finish(&s);
    must(code != 0 || s.count == ROWS);
    buf_append_str(out, range_more(&s) ? "+" : "");
    range_release(&s);
    command_text_release(&t);
    return code;
}

static void test_selections(void)
{
    static const char *const cases[][2] = {
        {"read a..", "azbxcydxew"},
        {"read a.. limit=2", "azbx+"},
        {"read a.. limit=5 keys", "abcde"},
        {"read a.. limit=1 count", ""},
        {"read a.. descending limit=2", "ewdx+"},
        {"read a.. VERSION keys", "bdcea"},
        {"read a.. VERSION descending keys", "aecbd"}, /* ties stay in ascending order of keys */
        {"read a.. CREATED descending limit=2 keys", "eb+"},
        {"read a.. WRITES limit=1", "bx+"},
        {"read a.. VALUE keys", "ebdca"},
        {"read a.. min=7 max=8", "cyew"},
        {"read a.. min_created=3 max_created=5 limit=3", "bxcydx"},
        {"read a.. min=8 limit=1 VALUE", "ew+"},
        {"read a.. min=-1 keys", "abcde"},
        {"read a.. max=-1", ""},
    };
    struct buf out;
    buf_init(&out, 100);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        buf_clear(&out);
        must(select_rows(cases[i][0], UINT64_MAX, &out) == 0);
        is_mem(out.data, out.len, cases[i][1], strlen(cases[i][1]), "%s", cases[i][0]);
    }
    is_i64(select_rows("read a..", 0, &out), 0, "the order of keys takes no memory");
    uint64_t least = 0;
    while (select_rows("read a.. VALUE limit=1", least, &out) == ERR_TOO_LARGE) {
        buf_clear(&out);
        least++;
    }
    is_i64(select_rows("read a.. VALUE", least, &out), ERR_TOO_LARGE,
           "sorting takes less memory with a limit");
    buf_release(&out);
    buf_init(&out, 3);
    is_i64(select_rows("read a.. VALUE", UINT64_MAX, &out), ERR_IO,
           "the emitter's error is returned");
    buf_release(&out);
}

static int emit_and_pause(void *out, const struct row *row)
{
    emit(out, row);
    return 1;
}

static void test_pauses(void)
{
    struct range_selection s;
    struct buf out;
    buf_init(&out, 100);
    range_begin(&s, &(struct range_query){.order = FIELD_VERSION, .limit = 3}, UINT64_MAX,
                emit_and_pause, &out);
    for (size_t i = 0; i < ROWS; i++)
        must(range_add(&s, &rows[i]) == 0);
    while (range_finish(&s) != 0)
        must(buf_append_str(&out, ",") == 0);
    is_str((const char *)out.data, "bx,dx,cy,", "sorted rows can be emitted one at a time");
    range_release(&s);
    buf_release(&out);
}

int main(void)
{
    test_spans();
    test_lists();
    test_selections();
    test_pauses();
    return done();
}
