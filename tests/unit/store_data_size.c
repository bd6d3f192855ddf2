/* The data size of kv.db against a model, while flushes and trimming interrupt its count. */
#include <inttypes.h>

#include "lib/base/mem.h"
#include "lib/store/state/kv_writer_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { SEEDS = 4, ENTRIES = 1500, OVERHEAD = 32 };

struct run {
    struct prng prng;
    struct kv_rig rig;
    struct store_file file;
    unsigned wrong;
};

static struct {
    unsigned compared, flushes[DATA_SIZE_KNOWN + 1];
} seen;

static int add_row(void *sum, const struct row *row)
{
    *(uint64_t *)sum += OVERHEAD + row->key.len + row->value.len;
    return 0;
}

static unsigned wants_value(void *, struct slice)
{
    return EVENT_VALUE;
}

static bool add_event(void *sum, const struct event *e)
{
    return add_row(sum, &e->row) == 0;
}

/* As in etcd, the keys at the compaction and all later versions count. */
static uint64_t model_bytes(struct state *s)
{
    uint64_t sum = 0;
    bool more;
    kv_version floor = state_header(s)->floor;
    const struct state_scan scan = {.limit = UINT32_MAX, .bytes_max = UINT64_MAX, .at = floor};
    const struct event_reader reader = {&sum, wants_value, add_event, UINT32_MAX};
    must(state_scan(s, &scan, add_row, &sum, &more, nullptr) == 0);
    if (state_upgraded(state_header(s)))
        must(state_events(s, &(struct event_position){.version = floor + 1}, &reader, nullptr) ==
             0);
    return sum;
}

static void flush(struct run *r)
{
    for (const struct memtable *m; (m = state_freeze(r->rig.state)); kv_rig_flush_oldest(&r->rig)) {
        seen.flushes[r->file.writer->tables.data_size.stage]++;
        store_file_flush(&r->file, m);
    }
}

static void compare(struct run *r)
{
    const struct state_header *h = state_header(r->rig.state);
    struct kv_data_size size = kv_writer_data_size(r->file.writer);
    struct state_limits limits;
    state_limits(r->rig.state, &limits);
    if (!size.known || size.trimmed != h->floor || !state_upgraded(h))
        return;
    seen.compared++;
    uint64_t want = model_bytes(r->rig.state), got = size.bytes + limits.data_bytes;
    if (got != want && r->wrong++ == 0)
        diag("at index %" PRIu64 ": %" PRIu64 " instead of %" PRIu64, r->rig.index, got, want);
    if (prng_chance(&r->prng, 1, 8))
        data_size_forget(&r->file.writer->tables.data_size);
}

static void step(struct run *r, raft_index upgrade_at)
{
    struct entry *e = store_history_entry(&r->prng, r->rig.state, upgrade_at, 1);
    struct apply_result result;
    must(state_apply(r->rig.state, e, &result, nullptr) == 0);
    entry_unref(e);
    r->rig.index++;
    r->file.writer->tables.data_size.step_rows = 1 + (uint32_t)prng_below(&r->prng, 24);
    kv_writer_count_data(r->file.writer);
    if (r->rig.index == upgrade_at || prng_chance(&r->prng, 1, 6))
        flush(r);
    if (prng_chance(&r->prng, 1, 3))
        store_file_tidy(&r->file);
    compare(r);
}

static bool run_seed(uint64_t seed)
{
    struct run *r = mem_zalloc(sizeof(*r));
    struct state_options options = store_options();
    prng_seed(&r->prng, seed);
    kv_rig_init(&r->rig, &options);
    store_file_open(&r->file);
    while (r->rig.index < ENTRIES)
        step(r, seed % 2 ? 200 : 1);
    bool held = r->wrong == 0;
    store_file_close(&r->file);
    kv_rig_release(&r->rig);
    mem_free(r);
    return held;
}

int main(void)
{
    for (uint64_t seed = test_seed(), end = seed + SEEDS; seed < end; seed++)
        ok(run_seed(seed), "seed %" PRIu64, seed);
    ok(seen.compared > 100 && seen.flushes[DATA_SIZE_ROWS] > 20 &&
           seen.flushes[DATA_SIZE_EVENTS] > 20,
       "%u comparisons; %u flushes while rows were counted, and %u while events were",
       seen.compared, seen.flushes[DATA_SIZE_ROWS], seen.flushes[DATA_SIZE_EVENTS]);
    return done();
}
