/* Scans of the past: their rows against a model, and their cost in steps. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { SEEDS = 3, VERSIONS = 4000, KEYS = 60, SCANS = PAST_PASSES + 1, NAME_BYTES = 8 };

struct world {
    struct prng prng;
    struct store_file file;
    struct state *state;
};

static unsigned below(struct world *w, uint64_t n)
{
    return (unsigned)prng_below(&w->prng, n);
}

static void apply(struct world *w, struct command c)
{
    struct apply_result result;
    struct entry *e = make_entry(&c, state_applied(w->state) + 1, 1);
    must(state_apply(w->state, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

static void flush(struct world *w)
{
    for (const struct memtable *m; (m = state_freeze(w->state)); state_flushed(w->state, m))
        store_file_flush(&w->file, m);
}

static void world_open(struct world *w, uint64_t seed)
{
    struct state_options options = kv_rig_options();
    *w = (struct world){};
    prng_seed(&w->prng, seed);
    store_file_open(&w->file);
    w->state = state_new(&options, &w->file.base, &(struct state_image){});
    apply(w, (struct command){.op = COMMAND_UPGRADE});
    flush(w);
}

static void world_close(struct world *w)
{
    state_free(w->state);
    store_file_close(&w->file);
}

static char *name_of(unsigned key, char out[NAME_BYTES])
{
    snprintf(out, NAME_BYTES, "%05u", key % 100000);
    return out;
}

/* A scan in slices, as the server makes it. */
struct scan {
    char low[NAME_BYTES], high[NAME_BYTES];
    struct state_scan query;
    struct buf after;
    struct digest sum; /* depends on the order of the rows */
    uint64_t rows, steps, slice_steps_most;
};

static int add_row(void *scan, const struct row *row)
{
    struct scan *s = scan;
    s->sum = digest_add(digest_bytes(&s->sum, sizeof(s->sum), 0), kv_row_digest(row));
    s->rows++;
    return 0;
}

static void scan_begin(struct scan *s, unsigned low, unsigned high, kv_version at, bool reverse)
{
    *s = (struct scan){.query = {.at = at, .reverse = reverse, .bytes_max = UINT64_MAX}};
    s->query.start = slice_str(name_of(low, s->low));
    s->query.end = slice_str(name_of(high, s->high));
    buf_init(&s->after, LIMIT_KEY_BYTES);
}

/* Returns whether more follows. */
static bool scan_slice(struct world *w, struct scan *s, uint32_t limit)
{
    struct buf visited;
    bool more;
    buf_init(&visited, LIMIT_KEY_BYTES);
    s->query.after = slice_of(s->after.data, s->after.len);
    s->query.limit = limit;
    s->query.visited = &visited;
    must(state_scan(w->state, &s->query, add_row, s, &more, nullptr) == 0);
    uint64_t steps = w->state->steps_back + w->state->passes.steps;
    s->steps += steps;
    s->slice_steps_most = steps > s->slice_steps_most ? steps : s->slice_steps_most;
    buf_release(&s->after);
    s->after = visited;
    if (!more)
        buf_release(&s->after);
    return more;
}

/* ---- rows ---- */

/* The value of a version is empty, short or long. */
static struct slice value_of(kv_version version)
{
    static char text[2 * KV_INLINE_BYTES];
    static const size_t lengths[] = {0, 20, 20, 20, KV_INLINE_BYTES, KV_INLINE_BYTES + 1};
    memset(text, 'v', sizeof(text));
    memcpy(text, &version, sizeof(version));
    return slice_of(text, lengths[version % 6]);
}

struct model {
    struct version {
        uint16_t version, created, writes;
    } keys[VERSIONS + 1][KEYS];
    struct scan scans[SCANS];
    struct digest wanted[SCANS];
    bool runs[SCANS];
};

static void write_something(struct world *w, struct model *m, uint16_t version)
{
    char name[NAME_BYTES];
    unsigned key = below(w, 1 + below(w, KEYS));
    struct version *v = &m->keys[version][key];
    struct command c = make_put(name_of(key, name), "");
    memcpy(m->keys[version], m->keys[version - 1], sizeof(m->keys[0]));
    *v = (struct version){version, v->version ? v->created : version, (uint16_t)(v->writes + 1)};
    c.value = value_of(version);
    if (key % 2 && below(w, 8) == 0) {
        c = make_delete(name);
        *v = (struct version){};
    }
    c.wall_ms = version;
    apply(w, c);
}

/* Scans often share a version, so that they find each other's passes. */
static void begin_some_scan(struct world *w, struct model *m, size_t i, kv_version present)
{
    unsigned low = below(w, KEYS / 2), high = low + 1 + below(w, KEYS - low);
    kv_version at = 1 + below(w, present) / 300 * 300;
    struct scan want = {}, *s = &m->scans[i];
    scan_begin(s, low, high, at, below(w, 2));
    s->query.keys_only = below(w, 4) == 0;
    for (unsigned n = low; n < high; n++) {
        char name[NAME_BYTES];
        unsigned key = s->query.reverse ? high - 1 - (n - low) : n;
        const struct version v = m->keys[at][key];
        struct row row = {slice_str(name_of(key, name)),
                          value_of(v.version),
                          v.version,
                          v.version,
                          v.created,
                          v.writes,
                          0};
        row.value.len = s->query.keys_only ? 0 : row.value.len;
        if (v.version)
            add_row(&want, &row);
    }
    m->wanted[i] = want.sum;
}

static void test_rows(uint64_t seed, uint64_t pass_bytes)
{
    struct world w;
    struct model *m = mem_zalloc(sizeof(*m));
    unsigned wrong = 0, scans = 0, with_pass = 0;
    world_open(&w, seed);
    w.state->passes.bytes_max = pass_bytes;
    for (unsigned version = 2; version <= VERSIONS; version++) {
        size_t i = below(&w, SCANS);
        write_something(&w, m, (uint16_t)version);
        if (below(&w, 100) == 0)
            flush(&w);
        if (below(&w, 3) > 0)
            continue;
        if (!m->runs[i])
            begin_some_scan(&w, m, i, version);
        m->runs[i] = scan_slice(&w, &m->scans[i], 1 + below(&w, 20));
        with_pass += w.state->passes.steps > 0;
        scans += !m->runs[i];
        wrong += !m->runs[i] && !digest_equal(m->scans[i].sum, m->wanted[i]);
    }
    ok(wrong == 0 && with_pass > 50,
       "seed %" PRIu64 ", passes of %" PRIu64
       " bytes: %u of %u scans are wrong; %u slices made a pass",
       seed, pass_bytes, wrong, scans, with_pass);
    for (size_t i = 0; i < SCANS; i++)
        buf_release(&m->scans[i].after);
    mem_free(m);
    world_close(&w);
}

/* ---- costs ---- */

enum { COST_KEYS = 1000, COST_WRITES = 60 };

static uint64_t steps_of(struct world *w, unsigned keys, kv_version at, bool reverse)
{
    struct scan s;
    passes_release(&w->state->passes);
    scan_begin(&s, 0, keys, at, reverse);
    while (scan_slice(w, &s, 100))
        continue;
    must(s.rows == keys && s.slice_steps_most <= 256 + LANDMARK_WRITES);
    diag("%u keys: %" PRIu64 " steps", keys, s.steps);
    return s.steps;
}

static uint64_t steps_of_transaction(struct world *w, kv_version at)
{
    struct apply_result result;
    struct buf steps, out;
    buf_init(&steps, TXN_BYTES_MAX);
    buf_init(&out, TXN_BYTES_MAX);
    const struct range_query range = {.span = {slice_str("0"), slice_str("1")}, .at = at};
    txn_range_append(&steps, TXN_THEN, &range);
    must(txn_read(w->state, slice_of(steps.data, steps.len), &result, &out, nullptr) == 0 &&
         result.status == 0);
    buf_release(&steps);
    buf_release(&out);
    return w->state->steps_back + w->state->passes.steps;
}

static void test_costs(void)
{
    struct world w;
    char name[NAME_BYTES];
    world_open(&w, 1);
    for (unsigned key = 0; key < COST_KEYS; key++)
        apply(&w, make_put(name_of(key, name), "first"));
    kv_version at = state_version(w.state);
    for (unsigned i = 0; i < COST_KEYS * COST_WRITES; i++)
        apply(&w, make_put(name_of(below(&w, COST_KEYS), name), "later"));
    flush(&w);
    ok(steps_of(&w, COST_KEYS, at, false) < COST_KEYS, "a key takes less than a step");
    ok(steps_of(&w, COST_KEYS, at, true) < COST_KEYS, "also in reverse");
    uint64_t steps = steps_of_transaction(&w, at);
    ok(steps > 0 && steps < COST_KEYS, "and in a transaction");
    is_u64(steps_of_transaction(&w, at), steps, "whose effort does not depend on earlier reads");
    w.state->passes.bytes_max = COST_KEYS * 50;
    ok(steps_of(&w, COST_KEYS, at, false) < 4 * COST_KEYS &&
           steps_of(&w, COST_KEYS, at, true) < 4 * COST_KEYS,
       "and a few if a pass holds only a part of the range");
    for (size_t i = 0; i < PAST_PASSES * 4; i++)
        flush(&w);
    ok(!w.state->passes.kept[0], "a pass that is not used is dropped");

    at = state_version(w.state);
    for (unsigned i = 0; i < COST_KEYS * 20; i++)
        apply(&w, make_put(name_of(i < COST_KEYS * 20 - 50 ? 5 + i % 100 : i % 5, name), "last"));
    flush(&w);
    ok(steps_of(&w, 5, at, false) <= 50 * 3 / 2,
       "a small range amid other traffic costs at most half more than its walks");
    world_close(&w);
}

int main(void)
{
    static const uint64_t pass_bytes[SEEDS] = {1, 3000, 1 << 20};
    for (size_t i = 0; i < SEEDS; i++)
        test_rows(test_seed() + i, pass_bytes[i]);
    test_costs();
    return done();
}
