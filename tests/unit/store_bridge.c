/*
 * Watches that resume from the trimmed history of a state file, against a list of all events. Writes, ticks,
 * flushes, tidying and restarts happen between the steps of each bridge. Odd seeds begin in format 3.
 *
 *     RAFTKV_SEEDS=N   so many seeds, from RAFTKV_SEED on
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/watch/bridge.h"
#include "lib/store/state/tombstones.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_pair.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { SEEDS = 6, VERSIONS = 1200, UPGRADE_AT = 300, KEYS = 26, WATCHES = 3 };
static const char names[] = "abcdefghijklmnopqrstuvwxyz{";

struct watch {
    struct bridge *bridge;
    struct bridge_query query;
    uint32_t keys; /* a bit for each */
    unsigned ticks;
};

struct run {
    struct prng prng;
    struct store_file file;
    struct state *state;
    const struct memtable *written; /* it is in the file, but the state has not been told */
    uint32_t present, puts[VERSIONS + 1], deletes[VERSIONS + 1];
    kv_version begun;
    unsigned ticks, skips, needless;
    struct watch watches[WATCHES];
};

static struct {
    unsigned resumed, rows, refused;
} seen;

static uint32_t below(struct run *r, uint64_t n)
{
    return (uint32_t)prng_below(&r->prng, n);
}

/* ---- the store ---- */

static void apply(struct run *r, struct command c)
{
    struct apply_result result;
    raft_index index = state_applied(r->state) + 1;
    c.cluster_time_ms = index * 200;
    struct entry *e = make_entry(&c, index, 1);
    must(state_apply(r->state, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

static void write_something(struct run *r, kv_version v)
{
    uint32_t kind = below(r, 10), key = below(r, 1 + below(r, KEYS - 1));
    char text[64];
    struct command_text t;
    if (kind < 4) {
        snprintf(text, sizeof(text), "set %c v", names[key]);
        r->puts[v] = 1U << key;
    } else if (kind < 5) {
        snprintf(text, sizeof(text), "put %c v; put %c v", names[key + 1], names[key]);
        r->puts[v] = 3U << key;
    } else if (kind < 9) {
        snprintf(text, sizeof(text), "unset %c", names[key]);
        r->deletes[v] = r->present & 1U << key;
    } else {
        snprintf(text, sizeof(text), "tick %u 100000", below(r, 6000));
        r->ticks++;
    }
    r->present = (r->present | r->puts[v]) & ~r->deletes[v];
    command_text_parse(&t, text);
    apply(r, t.command);
    command_text_release(&t);
}

static bool flush_step(struct run *r)
{
    const struct memtable *before = r->written;
    if (before)
        state_flushed(r->state, before);
    r->written = before ? nullptr : state_freeze(r->state);
    if (r->written)
        store_file_flush(&r->file, r->written);
    return before || r->written;
}

static void restart(struct run *r)
{
    const struct state_options options = store_options();
    struct kv_image image;
    while (r->state && flush_step(r))
        continue;
    if (r->state)
        state_free(r->state);
    store_file_reopen(&r->file);
    must(kv_writer_image(r->file.writer, &image, nullptr) == 0);
    r->state = state_new(&options, &r->file.base, &image.image);
    mem_free(image.sessions);
}

/* ---- the watches ---- */

static void begin(struct run *r, struct watch *w, kv_version floor)
{
    uint32_t low = below(r, KEYS), count = 1 + below(r, KEYS - low);
    w->keys = ((1U << count) - 1) << low;
    w->ticks = r->ticks;
    w->query = (struct bridge_query){.low = slice_of(names + low, 1),
                                     .high = slice_of(names + low + count, low + count < KEYS),
                                     .one_key = count == 1,
                                     .ignores_puts = below(r, 4) == 0};
    w->query.takes_row = below(r, 2);
    w->query.from = floor - below(r, 1 + below(r, floor < 60 ? floor : 60));
    w->query.visits_max = 1 + below(r, 12);
    w->bridge = bridge_new(&w->query);
}

/* Counts the events before `next` that the watch needs. */
static int missed(const struct run *r, const struct watch *w, kv_version next)
{
    int count = 0;
    for (kv_version v = w->query.from; v < next; v++)
        count += __builtin_popcount((r->deletes[v] | (w->query.ignores_puts ? 0 : r->puts[v])) &
                                    w->keys);
    return count;
}

static void step(struct run *r, struct watch *w)
{
    const struct bridge_query *q = &w->query;
    kv_version floor = state_header(r->state)->floor;
    struct bridge_end end;
    if (!w->bridge)
        begin(r, w, floor);
    int code = bridge_step(w->bridge, r->state, &end, nullptr);
    if (code == ERR_AGAIN)
        return;
    uint32_t first = q->takes_row && !q->ignores_puts ? r->puts[q->from] & w->keys : 0;
    if (code == 0) {
        bool has_row = end.row.version > 0;
        must(end.next > floor && end.next <= state_version(r->state) + 1);
        must(!has_row ||
             (end.row.version == q->from && first == 1U << (end.row.key.data[0] - 'a')));
        r->skips += missed(r, w, end.next) != has_row;
        seen.resumed++;
        seen.rows += has_row;
    } else {
        must(code == ERR_COMPACTED);
        r->needless += missed(r, w, floor + 1) == (first != 0) && q->from > r->begun &&
                       r->ticks - w->ticks <= 8;
        seen.refused++;
    }
    bridge_free(w->bridge);
    w->bridge = nullptr;
}

static void run_seed(uint64_t seed)
{
    struct run *r = mem_zalloc(sizeof(*r));
    prng_seed(&r->prng, seed);
    store_file_open(&r->file);
    restart(r);
    r->begun = UINT64_MAX;
    apply(r, (struct command){.op = COMMAND_UPGRADE});
    for (kv_version v = 2; v <= VERSIONS; v++) {
        uint32_t choice = below(r, 300);
        if (v == (seed % 2 ? UPGRADE_AT : 2)) {
            apply(r, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_4});
            r->begun = state_header(r->state)->floor;
        } else {
            write_something(r, v);
        }
        if (choice < 30)
            flush_step(r);
        else if (choice < 40)
            store_file_tidy(&r->file);
        else if (choice == 40)
            restart(r);
        for (int i = 0; i < WATCHES; i++)
            step(r, &r->watches[i]);
    }
    is_u64(r->skips, 0, "seed %" PRIu64 ": no watch skips an event", seed);
    is_u64(r->needless, 0, "and none that has missed nothing is refused");
    for (int i = 0; i < WATCHES; i++)
        bridge_free(r->watches[i].bridge);
    state_free(r->state);
    store_file_close(&r->file);
    mem_free(r);
}

/* ---- tombstones ---- */

enum { DELETES = 6000, KEY_BYTES = 400 };

/* A zero byte follows the key. */
static struct slice busy_key(struct prng *g, unsigned number, char out[KEY_BYTES])
{
    uint64_t random = prng_next(g);
    if (number % 50 == 0)
        snprintf(out, KEY_BYTES, "long/%0*" PRIx64, 240 + (int)(random % 40), random);
    else if (number % 50 < 3)
        snprintf(out, KEY_BYTES, "service/of/a/long/name/%c", number % 2 ? 'a' : 'z');
    else if (number % 2)
        snprintf(out, KEY_BYTES, "jobs/%08u", number);
    else
        snprintf(out, KEY_BYTES, "locks/%016" PRIx64, random);
    return slice_str(out);
}

static void merged_tombstones(void)
{
    struct tombstones *t = tombstones_new(slice_str(""));
    char text[KEY_BYTES];
    struct prng g;
    unsigned omitted = 0;
    prng_seed(&g, test_seed());
    for (unsigned i = 1; i <= DELETES; i++)
        tombstones_add(t, busy_key(&g, i, text), i);
    const struct slice all = tombstones_encode(t);
    ok(tombstones_valid(all) && !tombstones_valid(slice_of(all.data, all.len - 1)),
       "merged tombstones are in order, and truncated ones are refused");
    prng_seed(&g, test_seed());
    for (unsigned i = 1; i <= DELETES; i++) {
        const struct slice key = busy_key(&g, i, text);
        omitted += tombstones_last(all, key, slice_of(key.data, key.len + 1)) < i;
    }
    is_u64(omitted, 0, "they omit no delete");
    is_u64(tombstones_last(all, slice_str("keys/"), slice_str("keys0")), 0,
           "they spare a quiet prefix between busy ones");
    is_u64(tombstones_last(all, slice_str("service/of/a/long/name/m"),
                           slice_str("service/of/a/long/name/n")),
           0, "also if it has a long name in common with them");
    tombstones_free(t);
}

/* ---- the beginning of a history ---- */

static void beginnings(void)
{
    const struct command upgrade = {
        .op = COMMAND_UPGRADE, .format = STATE_FORMAT_4, .blank_index = 1};
    const struct state_options options = kv_rig_options();
    struct kv_pair p;
    for (kv_version at = 2; at <= 3; at++) {
        struct kv_rig rig;
        kv_rig_init(&rig, &options);
        while (rig.index + 1 < at)
            kv_pair_write(&rig, "unset a");
        kv_rig_apply(&rig, upgrade);
        is_u64(state_header(rig.state)->history_start, at == 2 ? 1 : at,
               "a history begins at 1 only if the upgrade directly follows the blank log");
        kv_pair_write(&rig, "advance 1000");
        is_u64(state_header(rig.state)->history_start, 1000, "an advance begins it again");
        kv_pair_write(&rig, "set a v");
        kv_rig_apply(&rig, (struct command){.op = COMMAND_TICK, .cluster_time_ms = 1000000});
        must(state_header(rig.state)->floor > 1000);
        kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
        is_u64(state_header(rig.state)->history_start, 1000, "the switch to format 5 does not");
        kv_rig_release(&rig);
    }
    kv_pair_init(&p);
    kv_rig_apply(&p.standby, upgrade);
    kv_pair_write(&p.source, "set a v");
    kv_version deleted = kv_pair_write(&p.source, "unset a").version;
    kv_pair_start(&p);
    while (kv_pair_move(&p))
        continue;
    ok(state_header(p.standby.state)->history_start >= deleted, "so does the copy of a standby");
    must(kv_pair_step(&p, &p.standby, MIRROR_PROMOTE) == 0);
    is_u64(state_header(p.standby.state)->history_start, state_version(p.standby.state),
           "and its promotion");
    kv_pair_release(&p);
}

int main(void)
{
    const char *seeds = getenv("RAFTKV_SEEDS");
    uint64_t first = test_seed(), count = seeds ? strtoull(seeds, nullptr, 10) : SEEDS;
    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed);
    ok(seen.resumed > 100 && seen.rows > 0 && seen.refused > 100,
       "%u watches resumed, %u of them with a row, and %u were refused", seen.resumed, seen.rows,
       seen.refused);
    merged_tombstones();
    beginnings();
    return done();
}
