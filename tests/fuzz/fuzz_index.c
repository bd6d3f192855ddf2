/* Indexes: the fields of a value, a definition, and the cursor and bounds of a lookup. The first
 * byte chooses. */
#include <jansson.h>
#include <stdlib.h>

#include "lib/check/sim/base_map.h"
#include "lib/kv/index/index.h"
#include "lib/kv/index/index_verify.h"
#include "tests/fuzz/fuzz.h"

enum { KEYS = 6 };

struct world {
    struct base_map *map;
    struct state *state;
};

static void apply(struct world *w, const struct command *c)
{
    struct apply_result result;
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    entry_place(e, state_applied(w->state) + 1, 1);
    FUZZ_CHECK(state_apply(w->state, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

static void put(struct world *w, char key, struct slice value)
{
    apply(w, &(struct command){.op = COMMAND_PUT, .key = slice_of(&key, 1), .value = value});
}

/* The first index gets the id 2. Returns false if the definition is refused. */
static bool create(struct world *w, const char *name, struct slice path, enum index_type type)
{
    struct buf steps;
    struct err err;
    buf_init(&steps, TXN_BYTES_MAX);
    int code = index_create_append(
        &steps, &(struct index_definition){slice_str(name), .path = path, .type = type}, &err);
    if (code == 0)
        apply(w, &(struct command){.op = COMMAND_TXN, .steps = {steps.data, steps.len}});
    else
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    buf_release(&steps);
    return code == 0;
}

static struct world world_new(void)
{
    struct state_options options = state_options_default;
    struct world w = {.map = base_map_new()};
    struct state_image image;
    options.memtable_rows_max = 64;
    options.index_visits_max = 100;
    base_map_image(w.map, &image);
    w.state = state_new(&options, base_map_base(w.map), &image);
    apply(&w, &(struct command){.op = COMMAND_UPGRADE});
    return w;
}

static void no_fault(void *, const struct index_fault *fault)
{
    check_failed(fault->what, __FILE__, __LINE__);
}

static void world_verify_and_free(struct world *w)
{
    state_freeze(w->state);
    for (const struct memtable *m; (m = state_oldest_frozen(w->state)); state_flushed(w->state, m))
        base_map_flush(w->map, m);
    FUZZ_CHECK(index_verify(base_map_base(w->map), state_header(w->state), no_fault, nullptr,
                            nullptr) == 0);
    state_free(w->state);
    base_map_free(w->map);
}

static int note_key(void *mask, const struct row *row)
{
    unsigned *keys = mask, bit = 1u << (row->key.data[0] - 'a');
    FUZZ_CHECK(!(*keys & bit));
    *keys |= bit;
    return 0;
}

static int page(struct world *w, struct index_query q, unsigned *keys, struct buf *next,
                struct err *err)
{
    int code = 0;
    for (bool complete = false; code == 0 && !complete;)
        code = state_index_collect(w->state, &q, state_version(w->state), &complete, err);
    code = code != 0 ? code : state_index_page(w->state, &q, note_key, keys, next, err);
    index_past_free(q.past);
    return code;
}

/* Follows a lookup to its end, and returns its keys as a mask. */
static unsigned find(struct world *w, struct index_query q)
{
    uint8_t cursor[INDEX_CURSOR_BYTES];
    struct err err = {};
    struct buf next;
    unsigned keys = 0;
    buf_init(&next, INDEX_CURSOR_BYTES);
    q.limit = q.limit > 0 ? q.limit : 100;
    int code = page(w, q, &keys, &next, &err);
    if (code != 0)
        fuzz_check_error(code, code == ERR_NOT_FOUND ? code : ERR_BAD_REQUEST, &err);
    while (next.len > 0) {
        q.cursor = slice_of(memcpy(cursor, next.data, next.len), next.len);
        FUZZ_CHECK(page(w, q, &keys, &next, &err) == 0);
    }
    buf_release(&next);
    return keys;
}

/* Splits the input at its first newline. */
static struct slice take_line(struct slice *rest)
{
    const uint8_t *end = memchr(rest->data, '\n', rest->len);
    const struct slice line = slice_of(rest->data, end ? (size_t)(end - rest->data) : rest->len);
    *rest =
        slice_of(line.data + line.len + (end != nullptr), rest->len - line.len - (end != nullptr));
    return line;
}

/* ---- values ---- */

static json_t *follow(json_t *value, struct slice path)
{
    for (size_t at = 0; value && at < path.len;) {
        char name[INDEX_PATH_BYTES + 1] = "";
        size_t len = 0;
        for (at++; at < path.len && path.data[at] != '/'; at++)
            name[len++] =
                (char)(path.data[at] != '~' ? path.data[at] : "~/"[path.data[++at] - '0']);
        bool is_place =
            len > 0 && strspn(name, "0123456789") == len && (len == 1 || name[0] != '0');
        value = json_is_array(value) && is_place
                    ? json_array_get(value, strtoull(name, nullptr, 10))
                    : json_object_getn(value, name, len);
    }
    return value;
}

static unsigned depth_of(json_t *value)
{
    unsigned most = 0;
    void *member = json_object_iter(value);
    for (size_t i = 0; member || i < json_array_size(value); i++) {
        unsigned depth =
            depth_of(member ? json_object_iter_value(member) : json_array_get(value, i));
        most = depth > most ? depth : most;
        member = json_object_iter_next(value, member);
    }
    return most + (json_is_object(value) || json_is_array(value));
}

/* jansson is the second opinion, except where it has limits of its own. It also ends a text at a zero
 * byte, which JSON does not allow anywhere. */
static void compare_with_jansson(struct world *w, struct slice path, struct slice value)
{
    size_t mark = value.len >= 3 && memcmp(value.data, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
    json_error_t error;
    json_t *root = json_loadb((const char *)value.data + mark, value.len - mark,
                              JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &error);
    if (!root && (json_error_code(&error) == json_error_numeric_overflow ||
                  json_error_code(&error) == json_error_null_byte_in_key))
        return;
    bool valid = root && depth_of(root) <= INDEX_DEPTH_MAX && !memchr(value.data, 0, value.len);
    json_t *named = valid ? follow(root, path) : nullptr;
    size_t count = json_is_array(named) ? json_array_size(named) : named != nullptr;
    unsigned strings = 0, numbers = 0;
    for (size_t i = 0; i < count; i++) {
        const json_t *field = json_is_array(named) ? json_array_get(named, i) : named;
        const struct slice text = slice_of(json_string_value(field), json_string_length(field));
        numbers += json_is_number(field);
        if (text.data && strings++ < 2 * INDEX_ELEMENTS_MAX)
            FUZZ_CHECK(
                find(w, (struct index_query){.name = slice_str("s"), .bounds[INDEX_EQ] = text}));
    }
    FUZZ_CHECK(find(w, (struct index_query){.name = slice_str("s")}) == (strings > 0));
    FUZZ_CHECK(find(w, (struct index_query){.name = slice_str("n")}) <= (numbers > 0));
    json_decref(root);
}

/* The input has a path, a value that is replaced, and the value that replaces it. */
static void fuzz_value(struct slice input)
{
    struct world w = world_new();
    const struct slice path = take_line(&input);
    if (create(&w, "s", path, INDEX_STRING)) {
        put(&w, 'a', take_line(&input));
        create(&w, "n", path, INDEX_NUMBER);
        put(&w, 'a', input);
        compare_with_jansson(&w, path, input);
    }
    world_verify_and_free(&w);
}

/* ---- definitions ---- */

/* The input has a name and an encoded definition. There is only one encoding of each. */
static void fuzz_definition(struct slice input)
{
    struct txn_step step = {.part = TXN_THEN, .kind = TXN_INDEX, .key = take_line(&input)};
    struct index_definition definition;
    struct buf given, again;
    step.value = input;
    if (!index_step_decode(&step, &definition))
        return;
    buf_init(&given, TXN_BYTES_MAX);
    buf_init(&again, TXN_BYTES_MAX);
    FUZZ_CHECK(txn_step_append(&given, &step) == 0);
    FUZZ_CHECK((input.len > 0 ? index_create_append(&again, &definition, nullptr)
                              : index_drop_append(&again, definition.name, nullptr)) == 0);
    fuzz_check_same(&given, &again);
    FUZZ_CHECK(txn_check(slice_of(given.data, given.len), nullptr) == 0);
    buf_release(&given);
    buf_release(&again);
}

/* ---- lookups ---- */

/* The first byte says which bounds follow, a line each, and has three flags. The rest is a cursor. */
static void fuzz_lookup(const uint8_t *data, size_t size)
{
    static const char *const values[KEYS] = {"\"\"", "[\"a\",\"b\",-1,0]", "\"a\"",
                                             "1.5",  "[1e9,\"é\",1.5]",    "-1"};
    static struct index_count count;
    const uint8_t flags = fuzz_choose(&data, &size);
    struct index_query q = {.name = slice_str(flags & 0x20 ? "n" : "s"),
                            .cursor = slice_of(data, size),
                            .reverse = flags & 0x40,
                            .limit = flags & 0x80 ? 1 : 3};
    struct world w = world_new();
    create(&w, "s", slice_str(""), INDEX_STRING);
    create(&w, "n", slice_str(""), INDEX_NUMBER);
    for (int i = 0; i < KEYS; i++)
        put(&w, (char)('a' + i), slice_str(values[i]));
    for (int b = 0; b < INDEX_BOUNDS; b++)
        if (flags >> b & 1)
            q.bounds[b] = take_line(&q.cursor);
    unsigned keys = find(&w, q);
    count = (struct index_count){};
    if (q.cursor.len == 0 && state_index_count(w.state, &q, &count, nullptr) == 0)
        FUZZ_CHECK(count.complete && count.keys == (uint64_t)__builtin_popcount(keys));
    world_verify_and_free(&w);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size)) {
    case 'v': fuzz_value(slice_of(data, size)); break;
    case 'd': fuzz_definition(slice_of(data, size)); break;
    case 'l': fuzz_lookup(data, size); break;
    default: return -1;
    }
    return 0;
}
