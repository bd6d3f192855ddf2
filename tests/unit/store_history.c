/*
 * kv.db in formats 3 and 5 against the same state in memory. Three stores take the same entries: a
 * base_map; the file under test, with a state on top of it; and a second file that is flushed at
 * other indexes and is never tidied.
 *
 *     RAFTKV_SEEDS=N   so many seeds, from RAFTKV_SEED on
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/state/kv_writer_internal.h"
#include "tests/unit/store_proof.h"
#include "tests/unit/tap.h"

enum { SEEDS = 4, ENTRIES = 1500 };

struct run {
    struct prng prng;
    struct kv_rig rig;
    struct store_file file, other;
    struct state *state;            /* on top of `file` */
    const struct memtable *written; /* it is in the file, but the state has not been told */
    struct digest events;           /* the sum over all events so far */
    const char *failure;
};

static struct {
    uint64_t events, large, expired, stepped, landmarks, past_reads, ahead, tidied, copies;
} seen;

static void expect(struct run *r, bool holds, const char *what)
{
    if (!holds && !r->failure) {
        r->failure = what;
        diag("at index %" PRIu64 ": %s", r->rig.index, what);
    }
}

static unsigned wants_all(void *, struct slice)
{
    return EVENT_KEY | EVENT_ROW | EVENT_VALUE | EVENT_FORMER;
}

static bool add_event(void *sum, const struct event *e)
{
    *(struct digest *)sum = digest_add(*(struct digest *)sum, kv_event_digest(e));
    seen.events++;
    seen.large += e->former.value.len > KV_INLINE_BYTES;
    seen.expired += e->expired;
    seen.stepped += e->step > 0;
    seen.landmarks += event_is_landmark(e) && !e->deleted;
    return true;
}

static void apply(struct run *r, raft_index upgrade_at, raft_index format_5_at)
{
    const struct event_reader reader = {&r->events, wants_all, add_event, UINT32_MAX};
    struct entry *e = r->rig.index + 1 == format_5_at
                          ? store_upgrade_entry(format_5_at, 1, STATE_FORMAT_5)
                          : store_history_entry(&r->prng, r->rig.state, upgrade_at, 1);
    struct apply_result want, got;
    must(state_apply(r->rig.state, e, &want, nullptr) == 0);
    must(state_apply(r->state, e, &got, nullptr) == 0);
    entry_unref(e);
    expect(r, got.status == want.status && got.version == want.version, "an answer");
    struct event_position position = {.version = ++r->rig.index};
    /* A tick may move the floor, but never past its own events. */
    if (r->rig.index > upgrade_at && r->rig.index != format_5_at)
        must(state_events(r->rig.state, &position, &reader, nullptr) == 0);
}

/* Takes the next step of a flush, and returns false if there is nothing to flush. */
static bool flush_step(struct run *r)
{
    if (r->written) {
        state_flushed(r->state, r->written);
        r->written = nullptr;
        return true;
    }
    r->written = state_freeze(r->state);
    if (r->written)
        store_file_flush(&r->file, r->written);
    return r->written != nullptr;
}

/* The sum depends on the order of the rows. */
static int add_row(void *sum, const struct row *row)
{
    struct digest *d = sum;
    *d = digest_add(digest_bytes(d, sizeof(*d), 0), kv_row_digest(row));
    return 0;
}

static void compare_past(struct run *r)
{
    kv_version floor = state_header(r->state)->floor;
    struct state_scan scan = {.limit = 1000, .bytes_max = 1 << 30};
    struct digest sums[2] = {{}};
    struct state *states[] = {r->state, r->rig.state};
    if (state_upgraded(state_header(r->state)))
        scan.at = floor + prng_below(&r->prng, r->rig.index - floor + 1);
    scan.reverse = prng_chance(&r->prng, 1, 2);
    scan.keys_only = prng_chance(&r->prng, 1, 4);
    for (int i = 0; i < 2; i++) {
        bool more;
        expect(r, state_scan(states[i], &scan, add_row, &sums[i], &more, nullptr) == 0, "scanning");
    }
    expect(r, digest_equal(sums[0], sums[1]), "a scan of the past");
    seen.past_reads += scan.at != 0;
    seen.ahead += r->written != nullptr;
}

static void flush_other(struct run *r)
{
    for (const struct memtable *m; (m = state_freeze(r->rig.state)); kv_rig_flush_oldest(&r->rig))
        store_file_flush(&r->other, m);
}

static void compare_files(struct run *r)
{
    while (flush_step(r))
        continue;
    flush_other(r);
    const char *what = store_kv_differs_open(r->file.writer, r->file.reader, r->rig.map);
    expect(r, !what, what);
    struct digest want = store_state_digest(r->rig.map);
    expect(r, digest_equal(r->file.digest, digest_add(want, r->events)), "the digest");
    expect(r, digest_equal(r->file.digest, r->other.digest), "the digest of the other file");
    what = store_file_unproved(prng_chance(&r->prng, 1, 2) ? &r->file : &r->other);
    expect(r, !what, what);
}

static void restart(struct run *r)
{
    struct state_options options = store_options();
    struct kv_image image;
    if (r->state)
        state_free(r->state);
    store_file_reopen(&r->file);
    kv_writer_watch_damage(r->file.writer);
    must(kv_writer_image(r->file.writer, &image, nullptr) == 0);
    r->state = state_new(&options, &r->file.base, &image.image);
    mem_free(image.sessions);
}

/* Copies of the file follow each other in steps of a few rows, so that flushes change all parts of them. */
static void copy_step(struct run *r)
{
    struct kv_shrink_stats before, after;
    kv_writer_shrink_stats(r->file.writer, &before);
    /* After a report of damage, the copy takes only the live data. */
    if (!before.asked && prng_chance(&r->prng, 1, 2))
        must(kv_store_outlives(r->file.dir,
                               &(struct err){.code = ERR_CORRUPT, .cause = CAUSE_WRONG_CHECKSUM}));
    if (!before.asked)
        kv_writer_shrink(r->file.writer);
    r->file.writer->shrink.step_bytes = 1 + prng_below(&r->prng, 6000);
    store_file_tidy(&r->file);
    kv_writer_shrink_stats(r->file.writer, &after);
    expect(r, after.abandoned == 0, "a copy");
    seen.copies += after.ended - before.ended;
}

static void step(struct run *r)
{
    uint64_t choice = prng_below(&r->prng, 300);
    if (choice < 20) {
        flush_step(r);
    } else if (choice < 30) {
        compare_past(r);
    } else if (choice < 35) {
        seen.tidied += store_file_tidy(&r->file);
    } else if (choice < 37) {
        flush_other(r);
    } else if (choice == 37) {
        compare_files(r);
        if (prng_chance(&r->prng, 1, 2))
            restart(r);
    } else if (choice < 120) {
        copy_step(r);
    }
}

static bool run_seed(uint64_t seed)
{
    static const raft_index format_5_at[] = {2, 201, 500, 0};
    struct run *r = mem_zalloc(sizeof(*r));
    struct state_options options = store_options();
    prng_seed(&r->prng, seed);
    kv_rig_init(&r->rig, &options);
    store_file_open(&r->file);
    store_file_open(&r->other);
    restart(r);
    kv_writer_scarce(r->other.writer, true);
    while (r->rig.index < ENTRIES && !r->failure) {
        apply(r, seed % 4 ? 200 : 1, format_5_at[seed % 4]);
        step(r);
    }
    compare_files(r);
    bool held = !r->failure;
    state_free(r->state);
    store_file_close(&r->file);
    store_file_close(&r->other);
    kv_rig_release(&r->rig);
    mem_free(r);
    return held;
}

int main(void)
{
    const char *seeds = getenv("RAFTKV_SEEDS");
    uint64_t first = test_seed(), count = seeds ? strtoull(seeds, nullptr, 10) : SEEDS;
    for (uint64_t seed = first; seed < first + count; seed++)
        ok(run_seed(seed), "seed %" PRIu64, seed);
    ok(seen.large > 100 && seen.expired > 10 && seen.stepped > 100 && seen.landmarks > 4 &&
           seen.past_reads > 50 && seen.ahead > 20 && seen.tidied > 0,
       "%" PRIu64 " events: %" PRIu64 " replaced a large value, %" PRIu64 " expired, %" PRIu64
       " had a step, %" PRIu64 " puts were landmarks; %" PRIu64 " reads of the past, %" PRIu64
       " with the file ahead; %" PRIu64 " steps of tidying",
       seen.events, seen.large, seen.expired, seen.stepped, seen.landmarks, seen.past_reads,
       seen.ahead, seen.tidied);
    ok(seen.copies > 4, "%" PRIu64 " copies have replaced the file meanwhile", seen.copies);
    return done();
}
