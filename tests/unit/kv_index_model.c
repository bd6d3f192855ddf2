/*
 * Lookups, cursors and counts against a filtered scan, amid random writes, flushes and errors of the
 * base, while indexes are built and dropped. Each value says which fields it has, as two masks over the
 * tables below, so the expected answers owe nothing to the code that finds and encodes fields.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/kv/index/index.h"
#include "lib/kv/index/index_verify.h"
#include "lib/kv/state_internal.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { RANKS = 8, KEYS = 24, RUNS = 12, ROUNDS = 400 };

#define A16  "aaaaaaaaaaaaaaaa"
#define A256 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16 A16

constexpr uint32_t CROWD_RANK = 0;

/* In ascending order. */
static const char *const fields[INDEX_TYPES][RANKS] = {
    {"", " ", "a", A256, A256 "a", "ab", "b", "\xf4\x8f\xbf\xbf"},
    {"-1e3", "-1.01", "-1", "0", "1e-9", "1", "1.01", "10"}};

static const struct {
    const char *name, *prefix;
    enum index_type type;
} indexes[] = {{"n", "", INDEX_NUMBER}, {"s", "", INDEX_STRING}, {"b", "b", INDEX_NUMBER}};
enum { INDEXES = sizeof(indexes) / sizeof(indexes[0]) };

/* The keys are in ascending order too. The last one of each letter has the greatest length. */
static char keys[KEYS][LIMIT_KEY_BYTES + 1];

static struct prng prng;
static uint32_t crowding; /* of four arrays, so many begin with a crowd */
static struct kv_rig rig;
static struct {
    unsigned past_pages, rows, corrected, errors, building, verified_building, verified_dropping;
} seen;

static uint32_t below(uint32_t bound)
{
    return (uint32_t)prng_below(&prng, bound);
}

/* ---- writes ---- */

static void random_value(struct buf *out)
{
    unsigned masks[INDEX_TYPES] = {};
    const char *comma = "";
    bool array = below(2), broken = below(10) == 0;
    buf_init(out, 8192);
    buf_printf(out, "{\"f\":%s", array ? "[" : "");
    /* A crowd takes all entries. Its lowest number has CROWD_RANK, and no bound tells the others from that. */
    for (uint32_t i = array && below(4) < crowding ? INDEX_ELEMENTS_MAX : 0; i > 0;
         i--, comma = ",") {
        masks[INDEX_NUMBER] |= 1u << CROWD_RANK;
        buf_printf(out, "%s-%u", comma, 744 + i);
    }
    for (uint32_t count = array ? below(6) : 1; count > 0; count--, comma = ",") {
        uint32_t type = below(INDEX_TYPES), rank = below(RANKS);
        masks[type] |= 1u << rank;
        buf_printf(out, type == INDEX_STRING ? "%s\"%s\"" : "%s%s", comma, fields[type][rank]);
    }
    buf_printf(out, "%s,\"has\":\"%02x%02x\"%s", array ? "]" : "", broken ? 0 : masks[0],
               broken ? 0 : masks[1], broken ? "," : "}");
}

static unsigned mask_of(struct slice value, enum index_type type)
{
    char digits[3] = {};
    memcpy(digits, value.data + value.len - (type == INDEX_STRING ? 6 : 4), 2);
    return (unsigned)strtoul(digits, nullptr, 16);
}

static void apply(struct command c)
{
    c.cluster_time_ms = rig.index * 100;
    (below(4) == 0 ? kv_rig_apply_failing : kv_rig_apply)(&rig, c);
}

static void apply_text(const char *text)
{
    struct command_text t;
    command_text_parse(&t, text);
    apply(t.command);
    command_text_release(&t);
}

/* Writes several keys, as a batch or a transaction. The last step of the latter may refuse it. */
static void write_several(bool batch)
{
    struct command c = {.op = batch ? COMMAND_BATCH : COMMAND_TXN};
    struct buf all, value;
    buf_init(&all, TXN_BYTES_MAX);
    for (uint32_t k = below(KEYS); k < KEYS; k += 1 + below(6)) {
        bool put = below(4) > 0;
        random_value(&value);
        const struct command_write w = {put ? COMMAND_PUT : COMMAND_DELETE, slice_str(keys[k]),
                                        slice_of(value.data, put ? value.len : 0)};
        const struct txn_step step = {TXN_THEN, put ? TXN_PUT : TXN_DELETE, w.key, w.value,
                                      .ttl_ms = put && below(3) == 0 ? 1000 : 0};
        must((batch ? command_write_append(&all, &w) : txn_step_append(&all, &step)) == 0);
        c.write_count += batch;
        buf_release(&value);
    }
    if (!batch && below(5) == 0)
        txn_step_append(&all, &(struct txn_step){TXN_THEN, TXN_PUT, slice_str("z"), .lease = 1});
    *(batch ? &c.writes : &c.steps) = slice_of(all.data, all.len);
    apply(c);
    buf_release(&all);
}

static void random_write(void)
{
    static const char *const texts[] = {"tick", "tick",      "step",       "step",
                                        "step", "range b c", "clear a3..b"};
    struct buf value;
    switch (below(8)) {
    case 0: apply(make_delete(keys[below(KEYS)])); break;
    case 1: write_several(true); break;
    case 2: write_several(false); break;
    case 3:
    case 4:
        random_value(&value);
        apply(make_put(keys[below(KEYS)], (const char *)value.data));
        buf_release(&value);
        break;
    default: apply_text(texts[below(sizeof(texts) / sizeof(texts[0]))]); break;
    }
    if (below(6) == 0)
        kv_rig_settle(&rig, (int)below(KV_MODES));
    if (crowding > 0 && below(50) == 0) /* as at a restart */
        index_truncated_forget(&rig.state->indexes);
}

static void create_or_drop(void)
{
    uint32_t i = below(INDEXES);
    char text[64];
    if (below(5) == 0)
        snprintf(text, sizeof(text), "index %s", indexes[i].name);
    else
        snprintf(text, sizeof(text), "index %s %s /f %s", indexes[i].name,
                 indexes[i].prefix[0] ? indexes[i].prefix : "-", index_type_names[indexes[i].type]);
    apply_text(text);
}

/* ---- lookups ---- */

struct question {
    struct index_query query;
    const char *prefix;
    enum index_type type;
    unsigned mask; /* the fields within the bounds */
};

static void add_bound(struct question *l, enum index_bound bound)
{
    uint32_t rank = below(RANKS);
    const unsigned own = 1u << rank, lower = own - 1;
    const unsigned masks[INDEX_BOUNDS] = {own, ~(lower | own), ~lower, lower, lower | own};
    const struct slice text = slice_str(fields[l->type][rank]);
    if (bound == INDEX_GT && rank == CROWD_RANK && crowding > 0)
        return;
    if (bound == INDEX_EQ || text.len <= INDEX_STRING_BYTES) {
        l->query.bounds[bound] = text;
        l->mask &= masks[bound];
    }
}

static struct question random_lookup(void)
{
    uint32_t i = below(INDEXES), shape = below(5);
    struct question l = {
        {.name = slice_str(indexes[i].name)}, indexes[i].prefix, indexes[i].type, ~0u};
    l.query.reverse = below(2);
    l.query.keys_only = below(2);
    l.query.limit = 1 + below(8);
    l.query.bytes_max = below(2) ? 1 + below(300) : UINT64_MAX;
    if (shape == 4)
        add_bound(&l, INDEX_EQ);
    if (shape & 1)
        add_bound(&l, below(2) ? INDEX_GT : INDEX_GTE);
    if (shape & 2)
        add_bound(&l, below(2) ? INDEX_LT : INDEX_LTE);
    return l;
}

/* Rows are left out if they were written after `version`. */
struct answer {
    const struct question *lookup;
    kv_version version;
    struct buf rows;
    uint64_t count, bytes;
    uint32_t rank; /* for a scan: the lowest field within the bounds that a row must have */
};

static int take_row(void *answer, const struct row *row)
{
    struct answer *a = answer;
    a->count++;
    a->bytes += row->key.len + row->value.len;
    return row->version <= a->version ? row_append(&a->rows, row) : 0;
}

static int filter_row(void *answer, const struct row *row)
{
    const struct answer *a = answer;
    unsigned mask = mask_of(row->value, a->lookup->type) & a->lookup->mask;
    struct row shown = *row;
    shown.value.len = a->lookup->query.keys_only ? 0 : shown.value.len;
    return (mask & -mask) == 1u << a->rank ? take_row(answer, &shown) : 0;
}

static struct answer scan(const struct question *l, kv_version version)
{
    const struct state_scan all = {.prefix = slice_str(l->prefix),
                                   .reverse = l->query.reverse,
                                   .limit = KEYS,
                                   .bytes_max = UINT64_MAX};
    struct answer a = {.lookup = l, .version = version};
    bool more;
    buf_init(&a.rows, 1 << 20);
    for (uint32_t i = 0; i < RANKS; i++) {
        a.rank = l->query.reverse ? RANKS - 1 - i : i;
        must(state_scan(rig.state, &all, filter_row, &a, &more, nullptr) == 0 && !more);
    }
    return a;
}

static void arm_trap(void)
{
    rig.trap.fail_at = below(4) == 0 ? rig.trap.calls + 1 + below(8) : 0;
}

/* Returns whether the trap has made the call fail, which must then report it. */
static bool trapped(int code)
{
    bool sprung = rig.trap.fail_at != 0 && rig.trap.calls >= rig.trap.fail_at;
    must(sprung == (code == ERR_IO));
    rig.trap.fail_at = 0;
    seen.errors += sprung;
    return sprung;
}

static int read_page(const struct index_query *q, struct answer *a, struct buf *next)
{
    const size_t before = a->rows.len;
    int code;
    do {
        a->rows.len = before;
        a->count = a->bytes = 0;
        arm_trap();
        code = state_index_page(rig.state, q, take_row, a, next, nullptr);
    } while (trapped(code));
    must(a->count <= q->limit && (a->count <= 1 || a->bytes <= q->bytes_max));
    return code;
}

/* If `writing`, writes are applied between the calls that prepare the page. */
static int read_page_at(struct index_query q, kv_version at, bool writing, struct answer *a,
                        struct buf *next)
{
    bool complete = false;
    int code = 0;
    rig.state->passes.bytes_max = at % 2 ? 200 : 1 << 20; /* room for two places, or for all */
    while (code == 0 && !complete) {
        if (writing && below(2))
            random_write();
        code = state_index_collect(rig.state, &q, at, &complete, nullptr);
    }
    code = code != 0 ? code : read_page(&q, a, next);
    index_past_free(q.past);
    return code;
}

/* Removes the rows that have been replaced or deleted since they were read. */
static void keep_current(struct buf *rows)
{
    struct buf kept;
    struct row row, now;
    buf_init(&kept, rows->max);
    for (struct slice rest = slice_of(rows->data, rows->len); row_next(&rest, &row);)
        if (state_get(rig.state, row.key, &now, nullptr) == 0 && now.version == row.version)
            row_append(&kept, &row);
    buf_release(rows);
    *rows = kept;
}

/* If there are writes between the pages, each key that they leave alone must still appear once. */
static bool pages_agree(const struct question *l, bool writing)
{
    static uint8_t cursor[INDEX_CURSOR_BYTES];
    struct answer got = {.lookup = l, .version = state_version(rig.state)};
    struct index_query q = l->query;
    struct buf next;
    buf_init(&got.rows, 1 << 20);
    buf_init(&next, INDEX_CURSOR_BYTES);
    int code = read_page_at(q, got.version, false, &got, &next);
    seen.building += code == ERR_INDEX_BUILDING;
    bool refused = code == ERR_INDEX_BUILDING || code == ERR_NOT_FOUND;
    while (code == 0 && next.len > 0) {
        q.cursor = slice_of(memcpy(cursor, next.data, next.len), next.len);
        if (below(2)) {
            q.name.len = 0;
            memset(q.bounds, 0, sizeof(q.bounds));
        }
        if (writing)
            random_write();
        code = read_page_at(q, state_version(rig.state), false, &got, &next);
    }
    if (writing)
        keep_current(&got.rows);
    struct answer wanted = scan(l, got.version);
    bool same = code == 0 && slice_compare(slice_of(got.rows.data, got.rows.len),
                                           slice_of(wanted.rows.data, wanted.rows.len)) == 0;
    seen.rows += same ? (unsigned)wanted.count : 0;
    buf_release(&next);
    buf_release(&got.rows);
    buf_release(&wanted.rows);
    return same || refused;
}

static bool past_pages_agree(const struct question *l)
{
    static uint8_t cursor[INDEX_CURSOR_BYTES];
    const kv_version at = state_version(rig.state);
    struct answer got = {.lookup = l, .version = UINT64_MAX}, wanted = scan(l, at);
    struct index_query q = l->query;
    struct buf next;
    buf_init(&got.rows, 1 << 20);
    buf_init(&next, INDEX_CURSOR_BYTES);
    int code = read_page_at(q, at, true, &got, &next);
    const bool refused = code == ERR_INDEX_BUILDING || code == ERR_NOT_FOUND;
    for (; code == 0 && next.len > 0; seen.past_pages++) {
        q.cursor = slice_of(memcpy(cursor, next.data, next.len), next.len);
        code = read_page_at(q, at, true, &got, &next);
    }
    const bool same = code == 0 && slice_compare(slice_of(got.rows.data, got.rows.len),
                                                 slice_of(wanted.rows.data, wanted.rows.len)) == 0;
    buf_release(&next);
    buf_release(&got.rows);
    buf_release(&wanted.rows);
    return same || refused || (code == ERR_COMPACTED && at < state_header(rig.state)->floor);
}

static bool count_agrees(const struct question *l)
{
    static struct index_count count;
    int code = 0;
    for (count = (struct index_count){}; code == 0 && !count.complete;) {
        for (uint32_t writes = count.id > 0 ? below(3) : 0; writes > 0; writes--) {
            random_write();
            seen.corrected++;
        }
        arm_trap();
        code = state_index_count(rig.state, &l->query, &count, nullptr);
        if (trapped(code))
            return true;
    }
    if (code != 0)
        return count.id == 0 && (code == ERR_INDEX_BUILDING || code == ERR_NOT_FOUND);
    struct answer wanted = scan(l, 0);
    buf_release(&wanted.rows);
    return count.keys == wanted.count && count.version == state_version(rig.state);
}

/* ---- runs ---- */

static void print_fault(void *count, const struct index_fault *fault)
{
    ++*(unsigned *)count;
    diag("%s", fault->what);
}

static bool rows_agree(void)
{
    const struct state_header *header = state_header(rig.state);
    unsigned faults = 0;
    kv_rig_flush(&rig);
    seen.verified_building += header->indexes_building > 0;
    seen.verified_dropping += header->indexes_dropping > 0;
    arm_trap();
    int code = index_verify(&rig.trap.base, header, print_fault, &faults, nullptr);
    return (trapped(code) || code == 0) && faults == 0;
}

/* Returns NULL, or what was wrong. */
static const char *one_round(void)
{
    const struct question l = random_lookup();
    random_write();
    if (below(6) == 0)
        create_or_drop();
    switch (below(8)) {
    case 0: return pages_agree(&l, false) ? nullptr : "a lookup";
    case 1: return pages_agree(&l, true) ? nullptr : "a lookup amid writes";
    case 2:
    case 3: return count_agrees(&l) ? nullptr : "a count";
    case 4: return below(3) > 0 || rows_agree() ? nullptr : "the stored rows";
    case 5: return past_pages_agree(&l) ? nullptr : "a lookup of one moment";
    default: return nullptr;
    }
}

int main(void)
{
    for (int k = 0; k < KEYS; k++) {
        memset(keys[k], 0xff, k % 8 == 7 ? LIMIT_KEY_BYTES : 0);
        keys[k][0] = (char)('a' + k / 8);
        keys[k][1] = (char)(k % 8 > 0 ? '0' + k % 8 : 0);
    }
    prng_seed(&prng, test_seed());
    for (int run = 0; run < RUNS; run++) {
        struct state_options options = kv_rig_options();
        const char *wrong = nullptr;
        options.memtable_rows_max = 20 + below(200);
        options.tick_rows_max = 2 + below(8);
        options.index_visits_max = 1 + (uint32_t)run / 2;
        options.index_rows_max = 1 + below(20);
        options.index_rows_step = (options.index_rows_max + 1) / 2;
        crowding = run % 3 == 1 ? 1 + below(3) : 0;
        kv_rig_init(&rig, &options);
        apply_text("upgrade");
        for (int round = 0; round < ROUNDS && !wrong; round++)
            wrong = one_round();
        if (!ok(!wrong, "run %d agrees with the scans", run))
            diag("%s is wrong at index %ju", wrong, (uintmax_t)rig.index);
        kv_rig_release(&rig);
    }
    ok(seen.rows > 500 && seen.corrected > 100 && seen.errors > 100 && seen.building > 10 &&
           seen.verified_building > 0 && seen.verified_dropping > 0 && seen.past_pages > 50,
       "the runs reached every case");
    diag("%u rows, %u writes during counts, %u errors, %u lookups while building", seen.rows,
         seen.corrected, seen.errors, seen.building);
    return done();
}
