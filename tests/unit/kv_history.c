/*
 * Reads of the past and streams of events, compared with a table of every version of every key.
 * Memtables are frozen and flushed at random, the base often runs ahead of the state's knowledge of
 * it, one key is hot enough to need landmarks, and the history is trimmed.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { KEYS = 6, VERSIONS = 600, UPGRADE_AT = 30, ROUNDS = 6, TEXT_BYTES = 1 << 20 };
static const char *const keys[KEYS] = {"a", "a0", "b", "c", "d", "hot"};

struct world {
    struct kv_rig rig;
    struct prng prng;
    const struct memtable *ahead;        /* the base has it, but the state has not been told */
    struct row rows[VERSIONS + 1][KEYS]; /* the state at each version; version 0: absent */
    uint16_t steps[VERSIONS + 1][KEYS];
    char values[VERSIONS + 1][24];
    struct buf got, wanted;
    unsigned differences;
};

static uint64_t below(struct world *w, uint64_t n)
{
    return prng_below(&w->prng, n);
}

static void model_put(struct world *w, kv_version v, uint64_t key)
{
    struct row *row = &w->rows[v][key];
    bool follows = row->version > 0 && v > UPGRADE_AT;
    *row = (struct row){slice_str(keys[key]),       slice_str(w->values[v]),       v, 0,
                        follows ? row->created : v, follows ? row->writes + 1 : 1, 0};
}

static void write_something(struct world *w, kv_version v)
{
    uint64_t kind = below(w, v > UPGRADE_AT ? 20 : 16), key = below(w, KEYS - 2);
    char text[100];
    struct command_text t;
    memcpy(w->rows[v], w->rows[v - 1], sizeof(w->rows[v]));
    snprintf(w->values[v], sizeof(w->values[v]), "v%" PRIu64, v);
    if (v == UPGRADE_AT) {
        snprintf(text, sizeof(text), "upgrade");
    } else if (kind < 13) {
        key = kind < 7 ? KEYS - 1 : key;
        snprintf(text, sizeof(text), "set %s %s", keys[key], w->values[v]);
        model_put(w, v, key);
    } else if (kind < 16) {
        snprintf(text, sizeof(text), "unset %s", keys[key]);
        w->rows[v][key].version = 0;
    } else if (kind < 19) {
        snprintf(text, sizeof(text), "put %s %s; delete %s", keys[key + 1], w->values[v],
                 keys[key]);
        model_put(w, v, key + 1);
        w->steps[v][key] = 1;
        w->rows[v][key].version = 0;
    } else {
        snprintf(text, sizeof(text), "tick 30000 100000");
    }
    command_text_parse(&t, text);
    kv_rig_apply(&w->rig, with_time(t.command, 0, v * 100));
    command_text_release(&t);
}

static void flush_something(struct world *w)
{
    uint64_t kind = below(w, 40);
    if (kind < 3)
        state_end_at(w->rig.state, w->rig.index);
    if (kind < 30)
        return;
    if (w->ahead && kind < 34) {
        state_flushed(w->rig.state, w->ahead);
        w->ahead = nullptr;
    } else if (!w->ahead && (w->ahead = state_oldest_frozen(w->rig.state))) {
        base_map_flush(w->rig.map, w->ahead);
    }
}

static void compare(struct world *w, const char *what, kv_version at)
{
    if (strcmp((const char *)w->got.data, (const char *)w->wanted.data) != 0 &&
        w->differences++ == 0)
        diag("%s %" PRIu64 ":\n# got %.300s\n# not %.300s", what, at, w->got.data, w->wanted.data);
    buf_clear(&w->got);
    buf_clear(&w->wanted);
}

static int add_row(void *out, const struct row *row)
{
    if (row->version > 0)
        describe_row(out, row);
    return buf_append_byte(out, ' ');
}

static void check_reads(struct world *w, kv_version at)
{
    uint64_t key = below(w, KEYS);
    struct buf visited, after;
    struct row row = {};
    state_get_at(w->rig.state, slice_str(keys[key]), at, &row, nullptr);
    add_row(&w->got, &row);
    add_row(&w->wanted, &w->rows[at][key]);
    compare(w, "get at", at);

    buf_init(&visited, LIMIT_KEY_BYTES);
    buf_init(&after, LIMIT_KEY_BYTES);
    struct state_scan scan = {.reverse = below(w, 2),
                              .limit = 1 + (uint32_t)below(w, 4),
                              .bytes_max = UINT64_MAX,
                              .at = at,
                              .visited = &visited};
    for (bool more = true; more; scan.after = slice_of(after.data, after.len)) {
        must(state_scan(w->rig.state, &scan, add_row, &w->got, &more, nullptr) == 0);
        buf_clear(&after);
        buf_append(&after, visited.data, visited.len);
    }
    for (int i = 0; i < KEYS; i++)
        if (w->rows[at][scan.reverse ? KEYS - 1 - i : i].version > 0)
            add_row(&w->wanted, &w->rows[at][scan.reverse ? KEYS - 1 - i : i]);
    compare(w, "scan at", at);
    buf_release(&visited);
    buf_release(&after);
}

static unsigned wants(void *, struct slice key)
{
    return key.data[0] == 'c' ? EVENT_SKIP : EVENT_ROW | EVENT_VALUE | EVENT_FORMER;
}

static bool take(void *out, const struct event *event)
{
    describe_event(out, event);
    add_row(out, &event->former);
    return event->row.version % 3 != 0;
}

static void check_events(struct world *w, kv_version from)
{
    static struct event_position at;
    const struct event_reader reader = {&w->got, wants, take, 1 + (uint32_t)below(w, 9)};
    for (at = (struct event_position){.version = from}; at.version <= w->rig.index;)
        must(state_events(w->rig.state, &at, &reader, nullptr) == 0);
    for (kv_version v = from; v <= w->rig.index; v++) {
        for (int i = 0; i < KEYS; i++) {
            struct event e = {w->rows[v][i], w->rows[v][i].version == 0, .step = w->steps[v][i],
                              .former = w->rows[v - 1][i]};
            if (e.row.version != e.former.version && keys[i][0] != 'c')
                take(&w->wanted, &e);
        }
    }
    compare(w, "events from", from);
}

static void one_round(uint64_t seed)
{
    static struct event_position at;
    struct world *w = mem_zalloc(sizeof(*w));
    struct state_options options = kv_rig_options();
    struct row row;
    options.memtable_rows_max = 100;
    kv_rig_init(&w->rig, &options);
    prng_seed(&w->prng, seed);
    buf_init(&w->got, TEXT_BYTES);
    buf_init(&w->wanted, TEXT_BYTES);
    struct state *s = w->rig.state;
    is_i64(state_get_at(s, slice_str("a"), 1, &row, nullptr), ERR_UPGRADE_PENDING,
           "format 2 has no past");
    for (kv_version v = 1; v <= VERSIONS; v++) {
        write_something(w, v);
        flush_something(w);
        kv_version floor = state_header(s)->floor;
        if (v >= UPGRADE_AT && below(w, 8) == 0) {
            check_reads(w, v);
            check_reads(w, floor + below(w, v - floor + 1));
            check_events(w, floor + 1 + below(w, v - floor + 1));
        }
    }
    kv_version floor = state_header(s)->floor;
    check_reads(w, floor);
    check_events(w, floor + 1);
    is_u64(w->differences, 0, "the past and its events are those of the table");
    ok(floor > VERSIONS / 4 && floor <= VERSIONS - 300, "30 s of history are kept: %" PRIu64,
       floor);
    is_i64(state_get_at(s, slice_str("a"), floor - 1, &row, nullptr), ERR_COMPACTED, "but no more");
    at.version = floor;
    is_i64(state_events(s, &at, &(struct event_reader){nullptr, wants, take, 1}, nullptr),
           ERR_COMPACTED, "and the events of the floor are gone");
    buf_release(&w->got);
    buf_release(&w->wanted);
    kv_rig_release(&w->rig);
    mem_free(w);
}

/* Each key of this scan takes 60 steps back, and a pass would meet only another key for a long time. */
static void deep_scan_is_sliced(void)
{
    struct state_options options = kv_rig_options();
    struct kv_rig rig;
    struct buf visited, rows;
    bool more = false;
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    for (int i = 0; i < 61 * 26; i++) {
        kv_rig_apply(&rig, make_put((char[]){(char)('a' + i % 26), 0}, "v"));
        for (int other = 0; i == 26 && other < 10000; other++)
            kv_rig_apply(&rig, make_put("~", "v"));
    }
    kv_rig_flush(&rig);
    buf_init(&visited, LIMIT_KEY_BYTES);
    buf_init(&rows, TEXT_BYTES);
    const struct state_scan scan = {.limit = 100, .bytes_max = 1000, .at = 27, .visited = &visited};
    must(state_scan(rig.state, &scan, add_row, &rows, &more, nullptr) == 0 && more);
    is_str((const char *)visited.data, "a", "a scan of the deep past pauses early");
    buf_release(&visited);
    buf_release(&rows);
    kv_rig_release(&rig);
}

int main(void)
{
    for (uint64_t round = 0; round < ROUNDS; round++)
        one_round(test_seed() + round);
    deep_scan_is_sliced();
    return done();
}
