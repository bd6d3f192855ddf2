/* Random logs of etcd become pages, and a standby that imports them must equal the model. */
#include <inttypes.h>
#include <stdlib.h>

#include "lib/kv/lease/lease.h"
#include "lib/kv/watch/history.h"
#include "tests/support/etcd_maker.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { ROUNDS = 60 };

struct source {
    struct etcd_dir *dir;
    struct etcd_image *image;
    struct buf page;
};

static bool row_is(const struct row *got, const struct maker_row *want)
{
    struct maker_text key, value;
    return slice_compare(got->key, etcd_maker_key(want->key, &key)) == 0 &&
           got->version == (uint64_t)want->revision &&
           (want->writes == 0 ||
            (slice_compare(got->value, etcd_maker_value(want, &value)) == 0 &&
             got->created == (uint64_t)want->created && got->writes == (uint64_t)want->writes &&
             got->lease == (uint64_t)want->lease));
}

static bool past_agrees(const struct etcd_maker *m, struct state *s, int64_t floor)
{
    struct maker_text key;
    struct row got;
    for (int64_t at = floor; at <= m->states[m->count].revision; at++) {
        for (unsigned k = 0; k < MAKER_KEYS; k++) {
            const struct maker_row *want = etcd_maker_row(m, k, at);
            int code = state_get_at(s, etcd_maker_key(k, &key), (uint64_t)at, &got, nullptr);
            if (want ? code != 0 || !row_is(&got, want) : code != ERR_NOT_FOUND)
                return false;
        }
    }
    return floor == 1 ||
           state_get_at(s, slice_str("a"), (uint64_t)floor - 1, &got, nullptr) == ERR_COMPACTED;
}

struct events {
    const struct etcd_maker *maker;
    size_t count;
    bool agree;
    int places[MAKER_ENTRIES * MAKER_KEYS]; /* for each row of the model: its step and key */
};

static unsigned wants_all(void *, struct slice)
{
    return EVENT_KEY | EVENT_ROW | EVENT_VALUE;
}

static bool take_event(void *events, const struct event *e)
{
    struct events *x = events;
    const struct etcd_maker *m = x->maker;
    size_t i = 0, rows = m->states[m->count].rows;
    while (i < rows &&
           !(m->rows[i].revision == (int64_t)e->row.version && row_is(&e->row, &m->rows[i])))
        i++;
    x->agree &= i < rows && e->deleted == (m->rows[i].writes == 0);
    x->places[i] = e->step * MAKER_KEYS + (int)m->rows[i].key;
    x->count++;
    return true;
}

static bool events_agree(const struct etcd_maker *m, struct state *s, int64_t floor, uint64_t count)
{
    static struct events x;
    const struct event_reader reader = {&x, wants_all, take_event, UINT32_MAX};
    struct event_position at = {.version = (uint64_t)floor + 1};
    size_t expected = 0;
    x = (struct events){.maker = m, .agree = true};
    must(state_events(s, &at, &reader, nullptr) == 0);
    for (size_t i = 0; i < m->states[m->count].rows; i++) {
        expected += m->rows[i].revision > floor;
        if (m->rows[i].revision > floor && m->rows[i].sub > 0)
            x.agree &= x.places[i - 1] < x.places[i];
    }
    return x.agree && x.count == expected && count == expected;
}

static void count_key(void *count, struct slice)
{
    ++*(int *)count;
}

static bool leases_agree(const struct etcd_maker *m, struct state *s)
{
    bool agree = true;
    struct buf next;
    buf_init(&next, LIMIT_KEY_BYTES);
    for (uint64_t id = 1; id <= MAKER_LEASES; id++) {
        struct lease lease;
        int keys = 0;
        bool found = state_lease(s, id, &lease, nullptr) == 0;
        agree &= found == m->states[m->count].leases[id];
        if (!found)
            continue;
        must(state_lease_keys(s, id, slice_of(nullptr, 0), 1000, count_key, &keys, &next,
                              nullptr) == 0);
        for (unsigned k = 0; k < MAKER_KEYS; k++) {
            const struct maker_row *row = etcd_maker_row(m, k, INT64_MAX);
            keys -= row && row->lease == (int64_t)id;
        }
        agree &= keys == 0 && lease.ttl_ms == id * 100000 && lease.deadline_ms > lease.ttl_ms;
    }
    buf_release(&next);
    return agree;
}

static void open_source(struct source *s, const char *path, uint64_t index,
                        const struct mirror_page_limits *limits)
{
    struct err err = {};
    const struct etcd_image_options o = {.scratch_dir = path, .index = index, .limits = limits};
    if (etcd_dir_open(path, nullptr, &s->dir, &err) != 0 ||
        etcd_image_build(s->dir, &o, &s->image, &err) != 0)
        diag("%s", err.text);
    must(err.code == 0);
    buf_init(&s->page, MIRROR_PAGE_BYTES_MAX);
}

static void close_source(struct source *s)
{
    etcd_image_free(s->image);
    etcd_dir_close(s->dir);
    buf_release(&s->page);
}

/* Sometimes the other source makes the same page too, as a deposed leader would. Returns whether those agree. */
static bool take_turns(struct source sources[2], struct kv_rig *rig, struct prng *p,
                       uint64_t *parts)
{
    bool same = true;
    for (bool more = true; more;) {
        size_t turn = prng_below(p, 2);
        struct source *s = &sources[turn], *other = &sources[1 - turn];
        bool both = prng_chance(p, 1, 3), done;
        struct mirror at;
        unsigned share;
        must(state_mirror(rig->state, &at, nullptr) == 0);
        *parts += at.parts > 0;
        buf_clear(&other->page);
        must(!both || etcd_image_page(other->image, &at.side, &at.position, &other->page, &done,
                                      &share, nullptr) == 0);
        more = etcd_maker_feed(rig, s->image, &s->page);
        same &= !both || slice_compare(slice_of(s->page.data, s->page.len),
                                       slice_of(other->page.data, other->page.len)) == 0;
        if (prng_chance(p, 1, 20))
            kv_rig_settle(rig, (int)prng_below(p, KV_MODES));
    }
    return same;
}

static const char *run_round(struct prng *p, const char *const paths[2], uint64_t *parts)
{
    const struct mirror_page_limits limits = {.bytes = 1U << (6 + prng_below(p, 12)),
                                              .items = 1U << prng_below(p, 7)};
    struct etcd_maker *m = etcd_maker_new();
    struct source sources[2];
    struct kv_rig rig;
    m->with_users = prng_chance(p, 1, 2);
    for (uint64_t n = prng_below(p, prng_chance(p, 1, 5) ? 4 : 150); n > 0; n--)
        etcd_maker_random(m, p);
    size_t count = m->count;
    etcd_maker_write(m, paths[0], prng_below(p, count + 1), prng_chance(p, 1, 2));
    for (uint64_t n = prng_below(p, 3); n > 0; n--) /* entries that the image must leave out */
        etcd_maker_random(m, p);
    etcd_maker_write(m, paths[1], prng_chance(p, 1, 2) ? count : 0, prng_chance(p, 1, 2));
    size_t longer = m->count;
    m->count = count;
    for (int i = 0; i < 2; i++)
        open_source(&sources[i], paths[i], MAKER_SNAPSHOT + count, &limits);
    etcd_maker_standby(&rig);

    const struct maker_state *end = &m->states[count];
    const struct etcd_image_facts *f = etcd_image_facts(sources[0].image);
    int64_t floor = end->compacted > 0 ? end->compacted : 1;
    const char *fault =
        !take_turns(sources, &rig, p, parts) ? "the pages differ"
        : state_version(rig.state) != f->revision || f->etcd_revision != (uint64_t)end->revision ||
                f->revision < f->etcd_revision
            ? "the revision differs"
        : state_header(rig.state)->compacted != (uint64_t)end->compacted ? "the compaction differs"
        : !past_agrees(m, rig.state, floor)                              ? "a read differs"
        : !events_agree(m, rig.state, floor, f->events)                  ? "the events differ"
        : !leases_agree(m, rig.state)                                    ? "the leases differ"
                                                                         : nullptr;
    kv_rig_release(&rig);
    close_source(&sources[0]);
    close_source(&sources[1]);
    m->count = longer;
    etcd_maker_free(m);
    return fault;
}

int main(void)
{
    const char *const paths[2] = {store_fresh_path("one"), store_fresh_path("two")};
    const char *fault = nullptr;
    uint64_t parts = 0;
    struct prng p;
    prng_seed(&p, test_seed());
    for (int round = 0; round < ROUNDS && !fault; round++)
        fault = run_round(&p, paths, &parts);
    is_str(fault ? fault : "", "",
           "two differently flushed directories take turns, and give the model");
    ok(parts > 0, "some revisions were sent in parts");
    is_u64(store_count_files(paths[0], "etcd-index"), 0, "the temporary file is deleted");
    etcd_maker_remove(paths[0]);
    etcd_maker_remove(paths[1]);
    return done();
}
