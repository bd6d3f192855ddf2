/*
 * Counts that use tallies, against a list of all states. Writes, ticks and flushes happen between the steps
 * of each count.
 *
 *     RAFTKV_SEEDS=N   so many seeds, from RAFTKV_SEED on
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/kv/tally.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_pair.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { SEEDS = 4, VERSIONS = 1500, KEYS = 62, COUNTS = 3, NAME_BYTES = 3 };

struct count {
    struct counter counter;
    bool runs;
    unsigned low, high;
};

struct run {
    struct prng prng;
    struct store_file file;
    struct state *state;
    struct tallies *tallies;
    uint64_t present[VERSIONS + 1]; /* a bit for each key */
    struct count counts[COUNTS];
    uint64_t wrong, keys, visited;
};

static unsigned below(struct run *r, uint64_t n)
{
    return (unsigned)prng_below(&r->prng, n);
}

static struct slice name_of(unsigned key)
{
    static char names[KEYS][NAME_BYTES];
    if (key == KEYS)
        return slice_of(nullptr, 0);
    snprintf(names[key], NAME_BYTES, "%02u", key % KEYS);
    return slice_str(names[key]);
}

static void apply(struct state *s, struct command c)
{
    struct apply_result result;
    raft_index index = state_applied(s) + 1;
    c.cluster_time_ms = index * 200;
    struct entry *e = make_entry(&c, index, 1);
    must(state_apply(s, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

static void write_something(struct run *r, kv_version v)
{
    unsigned kind = below(r, 40), key = below(r, KEYS - 4);
    uint64_t put = 0, deleted = 0;
    char text[64];
    struct command_text t;
    if (kind < 24) {
        snprintf(text, sizeof(text), "put %02u v; put %02u v", key + 4, key);
        put = UINT64_C(17) << key;
    } else if (kind < 36) {
        snprintf(text, sizeof(text), "unset %02u", key);
        deleted = UINT64_C(1) << key;
    } else if (kind < 39) {
        snprintf(text, sizeof(text), "range %02u %02u", key, key + 4);
        deleted = UINT64_C(15) << key;
    } else {
        snprintf(text, sizeof(text), "tick %u 100000", below(r, 20000));
    }
    r->present[v] = (r->present[v - 1] | put) & ~deleted;
    command_text_parse(&t, text);
    apply(r->state, t.command);
    command_text_release(&t);
}

static void flush(struct run *r)
{
    for (const struct memtable *m; (m = state_freeze(r->state)) != nullptr;) {
        store_file_flush(&r->file, m);
        state_flushed(r->state, m);
    }
}

static void begin(struct run *r, struct count *c)
{
    kv_version now = state_version(r->state), span = now - state_header(r->state)->floor;
    c->low = below(r, 3) == 0 ? 0 : below(r, KEYS / 2);
    c->high = below(r, 2) == 0 ? KEYS : KEYS - 10;
    c->runs = true;
    counter_begin(&c->counter, r->tallies, r->state, name_of(c->low), name_of(c->high),
                  now - below(r, 1 + (span < 12 ? span : 12)), below(r, 8) > 0);
}

/* The keys come from the recorded states, so no scan is needed. */
static void finish(struct run *r, struct count *c)
{
    struct counter *counter = &c->counter;
    uint64_t keys = 0, present = r->present[counter->version];
    for (unsigned i = c->low; i < c->high; i++) {
        unsigned key = counter->ascends ? i : c->high - 1 - (i - c->low);
        if (!(present >> key & 1))
            continue;
        keys++;
        counter_reach(counter, name_of(key));
        r->visited += !counter->known;
        counter_pass(counter, name_of(key));
    }
    if (!counter->known)
        counter_end(counter);
    r->wrong += counter->count != keys;
    r->keys += keys;
    c->runs = false;
}

static void step(struct run *r, struct count *c)
{
    if (!c->runs)
        begin(r, c);
    else if (counter_prepare(&c->counter, r->state, nullptr) != ERR_AGAIN)
        finish(r, c);
}

static struct run *run_new(uint64_t seed, uint32_t stride)
{
    struct run *r = mem_zalloc(sizeof(*r));
    struct state_options options = store_options();
    struct kv_image image;
    options.tally_stride = stride;
    prng_seed(&r->prng, seed);
    store_file_open(&r->file);
    must(kv_writer_image(r->file.writer, &image, nullptr) == 0);
    r->state = state_new(&options, &r->file.base, &image.image);
    mem_free(image.sessions);
    r->tallies = tallies_new();
    apply(r->state, (struct command){.op = COMMAND_UPGRADE});
    return r;
}

static void run_free(struct run *r)
{
    for (int i = 0; i < COUNTS; i++)
        counter_release(&r->counts[i].counter);
    tallies_free(r->tallies);
    state_free(r->state);
    store_file_close(&r->file);
    mem_free(r);
}

static void run_seed(uint64_t seed)
{
    struct run *r = run_new(seed, 2 + (uint32_t)(seed % 3));
    for (kv_version v = 2; v <= VERSIONS; v++) {
        write_something(r, v);
        if (below(r, 20) == 0)
            flush(r);
        for (int i = 0; i < COUNTS; i++)
            step(r, &r->counts[i]);
    }
    is_u64(r->wrong, 0, "seed %" PRIu64 ": each count is right", seed);
    ok(r->visited < r->keys / 2, "and less than half of the keys were visited");
    run_free(r);
}

/* Returns the number of keys that it has visited. */
static uint64_t count_long_keys(struct run *r, unsigned from, unsigned end)
{
    struct counter *c = &r->counts[0].counter;
    char low[LIMIT_KEY_BYTES], key[LIMIT_KEY_BYTES];
    uint64_t visited = 0;
    snprintf(low, sizeof(low), "%01000u", from);
    counter_begin(c, r->tallies, r->state, slice_str(low), name_of(KEYS), 1, true);
    for (unsigned i = from; i < end && !c->known; i++, visited++) {
        snprintf(key, sizeof(key), "%01000u", i);
        counter_reach(c, slice_str(key));
        counter_pass(c, slice_str(key));
        must(counter_bytes(c) < 2 << 20);
    }
    if (!c->known)
        counter_end(c);
    r->wrong += c->count != end - from;
    return visited;
}

static void large_range(void)
{
    enum { MANY = 20000, PAGE = 333 };
    struct run *r = run_new(1, 2);
    uint64_t visited = 0;
    for (unsigned from = 0; from < MANY; from += PAGE)
        visited += count_long_keys(r, from, MANY);
    is_u64(r->wrong, 0, "the counts of a range whose blocks had to be merged are right");
    ok(visited < MANY + MANY / 10, "and all its pages together visit it about once");
    run_free(r);
}

int main(void)
{
    const char *seeds = getenv("RAFTKV_SEEDS");
    uint64_t first = test_seed(), count = seeds ? strtoull(seeds, nullptr, 10) : SEEDS;
    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed);
    large_range();
    return done();
}
