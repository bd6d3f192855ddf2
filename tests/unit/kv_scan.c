/* Scans over deleted keys and unsorted memtables: their rows against a model, and their cost in visited keys. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/index/index.h"
#include "lib/kv/state_internal.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { TEXT_BYTES = 200 };

static void start(struct kv_rig *rig)
{
    struct state_options options = kv_rig_options();
    options.pack_bytes = 3000;
    kv_rig_init(rig, &options);
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_4});
}

[[gnu::format(printf, 2, 3)]] static void run(struct kv_rig *rig, const char *format, ...)
{
    char text[TEXT_BYTES];
    struct command_text t;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    command_text_parse(&t, text);
    t.command.delete_limit = command_passes_keys(&t.command) ? UINT64_MAX : 0;
    must(kv_rig_apply(rig, t.command).status == 0);
    command_text_release(&t);
}

/* ---- the model ---- */

enum { KEYS = 400, TURNS = 1500, ROUNDS = 6 };

struct world {
    struct kv_rig rig;
    struct prng prng;
    /* The version of each key at each version of the state; 0: absent. */
    uint16_t versions[TURNS + 2][KEYS];
    char names[KEYS + 1][8];
    const struct memtable *stored; /* the base has it, but the state has not been told */
    bool wrong;
};

/* Each odd key is the next possible one after the key before it. */
static struct slice key_of(const struct world *w, size_t i)
{
    return slice_of(w->names[i], strlen(w->names[i]) + i % 2);
}

static void change(struct world *w, size_t focus)
{
    const kv_version version = state_version(w->rig.state) + 1;
    uint16_t *now = memcpy(w->versions[version], w->versions[version - 1], sizeof(*w->versions));
    const uint64_t kind = prng_below(&w->prng, 100);
    size_t i = prng_below(&w->prng, KEYS);
    if (kind < 3) {
        const size_t low = i & ~1U, high = low + 2 + 2 * prng_below(&w->prng, (KEYS - low) / 2);
        run(&w->rig, "clear %s..%s", w->names[low], w->names[high]);
        memset(now + low, 0, (high - low) * sizeof(*now));
    } else {
        const bool puts = kind < 40 || version < KEYS;
        for (size_t step = 0; !puts && kind < 90 && step < KEYS && now[i] == 0; step++)
            i = (focus + step) % KEYS;
        struct command c = puts ? make_put("k", "v") : make_delete("k");
        c.key = key_of(w, i);
        kv_rig_apply(&w->rig, c);
        now[i] = puts ? (uint16_t)version : 0;
    }
    must(state_version(w->rig.state) == version);
}

static void advance_flush(struct world *w)
{
    if (w->stored) {
        state_flushed(w->rig.state, w->stored);
        w->stored = nullptr;
    } else if ((w->stored = state_oldest_frozen(w->rig.state))) {
        base_map_flush(w->rig.map, w->stored);
    }
}

struct expectation {
    struct world *world;
    const uint16_t *versions;
    int next, end, step;
};

static bool has_next(struct expectation *e)
{
    while (e->next != e->end && e->versions[e->next] == 0)
        e->next += e->step;
    return e->next != e->end;
}

static int expect_row(void *expectation, const struct row *row)
{
    struct expectation *e = expectation;
    if (!has_next(e) || slice_compare(row->key, key_of(e->world, (size_t)e->next)) != 0 ||
        row->version != e->versions[e->next])
        return ERR_CORRUPT;
    e->next += e->step;
    return 0;
}

static void check_scan(struct world *w)
{
    struct prng *p = &w->prng;
    const kv_version present = state_version(w->rig.state);
    const kv_version lag = prng_below(p, 1U << prng_below(p, 10));
    const size_t low = prng_chance(p, 1, 2) ? 0 : prng_below(p, KEYS);
    const size_t high = prng_chance(p, 1, 2) ? KEYS : low + 1 + prng_below(p, KEYS - low);
    struct state_scan scan = {.start = key_of(w, low), .bytes_max = UINT64_MAX};
    struct buf visited[2];
    bool more = true;
    scan.end = high < KEYS ? key_of(w, high) : (struct slice){};
    scan.reverse = prng_chance(p, 1, 2);
    scan.limit = 1U << prng_below(p, 9);
    scan.at = lag < present && prng_chance(p, 2, 3) ? present - lag : 0;
    struct expectation e = {w, w->versions[scan.at ? scan.at : present], (int)low, (int)high, 1};
    if (scan.reverse)
        e = (struct expectation){w, e.versions, (int)high - 1, (int)low - 1, -1};
    const bool sliced = prng_chance(p, 1, 3);
    buf_init(&visited[0], LIMIT_KEY_BYTES);
    buf_init(&visited[1], LIMIT_KEY_BYTES);
    for (size_t i = 0; more && !w->wrong && (sliced || i == 0); i++) {
        scan.visited = sliced ? &visited[i % 2] : nullptr;
        w->wrong = state_scan(w->rig.state, &scan, expect_row, &e, &more, nullptr) != 0;
        scan.after = slice_of(visited[i % 2].data, visited[i % 2].len);
    }
    w->wrong |= more != has_next(&e);
    buf_release(&visited[0]);
    buf_release(&visited[1]);
}

static void one_round(uint64_t seed)
{
    struct world *w = mem_zalloc(sizeof(*w));
    bool had_vacancies = false;
    size_t focus = 0;
    for (size_t i = 0; i <= KEYS; i++)
        snprintf(w->names[i], sizeof(w->names[i]), "k%03zu", i / 2);
    prng_seed(&w->prng, seed);
    start(&w->rig);
    struct vacancies *vacancies = &w->rig.state->vacancies[TABLE_KEYS];
    if (seed % 3 == 0)
        vacancies->bytes_max = 1000;
    for (int turn = 0; turn < TURNS && !w->wrong; turn++) {
        focus = prng_chance(&w->prng, 1, 100) ? prng_below(&w->prng, KEYS) : focus;
        change(w, focus);
        if (prng_chance(&w->prng, 1, 200))
            state_freeze(w->rig.state);
        if (prng_chance(&w->prng, 1, seed % 2 ? 40 : 200))
            advance_flush(w);
        if (turn > KEYS - 100) /* the first scan finds unsorted memtables */
            check_scan(w);
        had_vacancies |= vacancies->bytes > 0;
        w->wrong |= vacancies->bytes > vacancies->bytes_max;
    }
    ok(!w->wrong && had_vacancies, "scans agree with the model (seed %" PRIu64 ")", seed);
    kv_rig_release(&w->rig);
    mem_free(w);
}

/* ---- deleted keys ---- */

/* Finding the head of a queue may visit this many keys on average, however many jobs are done. */
enum { JOBS = 1000, VISITS_MAX = 16 };

static int keep_key(void *key, const struct row *row)
{
    snprintf(key, TEXT_BYTES, "%.*s", (int)row->key.len, row->key.data);
    return 0;
}

static void find_head(struct kv_rig *rig, struct state_scan scan, char key[TEXT_BYTES])
{
    bool more;
    key[0] = 0;
    scan.limit = 1;
    scan.bytes_max = UINT64_MAX;
    must(state_scan(rig->state, &scan, keep_key, key, &more, nullptr) == 0);
}

/* Compares the visits since the last call with their bound. */
static void check_visits(struct kv_rig *rig, uint64_t most, const char *what)
{
    const uint64_t visits = rig->state->keys_visited;
    ok(visits <= most, "%s: %" PRIu64 " visits, of at most %" PRIu64, what, visits, most);
    rig->state->keys_visited = 0;
}

static void fill(struct kv_rig *rig, int queues, int jobs)
{
    for (int i = 0; i < queues * jobs; i++)
        run(rig, "set q%d/%05d %d", i % queues, i / queues, i / queues);
}

/* A second reader looks `lag` versions back after each job. It must pass the jobs that have been done since, and may pass as
 * many earlier ones. */
static void consume(const char *what, int queues, int jobs, bool reverse, int mode, kv_version lag)
{
    struct kv_rig rig;
    char prefix[TEXT_BYTES], key[TEXT_BYTES], wanted[TEXT_BYTES];
    start(&rig);
    fill(&rig, queues, jobs);
    kv_rig_settle(&rig, mode);
    for (int i = 0; i < queues * jobs; i++) {
        const int job = reverse ? jobs - 1 - i / queues : i / queues;
        snprintf(prefix, sizeof(prefix), "q%d/", i % queues);
        snprintf(wanted, sizeof(wanted), "q%d/%05d", i % queues, job);
        struct state_scan scan = {.prefix = slice_of(prefix, strlen(prefix)), .reverse = reverse};
        scan.at = i % 2 ? state_version(rig.state) : 0;
        find_head(&rig, scan, key);
        must(strcmp(key, wanted) == 0);
        run(&rig, "unset %s", key);
        if (i % 500 == 499)
            kv_rig_settle(&rig, mode);
        scan.at = state_version(rig.state) - lag;
        if (lag > 0)
            find_head(&rig, scan, key);
    }
    check_visits(&rig, (uint64_t)(queues * jobs) * (lag ? 2 * VISITS_MAX + lag : VISITS_MAX), what);
    kv_rig_release(&rig);
}

static void priority_queue(void)
{
    struct kv_rig rig;
    struct prng p;
    char key[TEXT_BYTES];
    prng_seed(&p, test_seed());
    start(&rig);
    for (int i = 0; i < JOBS; i++) {
        run(&rig, "set q/%08" PRIu64 " v", prng_below(&p, 100000000));
        find_head(&rig, (struct state_scan){}, key);
        if (i >= 10)
            run(&rig, "unset %s", key);
    }
    /* A scan also looks for the second job, to tell whether there are more. */
    check_visits(&rig, (uint64_t)JOBS * 2 * VISITS_MAX, "new jobs fall among the finished ones");
    kv_rig_release(&rig);
}

/* This is the transaction of etcd's locks. */
static void lock_in_transactions(void)
{
    struct kv_rig rig;
    start(&rig);
    for (int i = 0; i < JOBS; i++) {
        run(&rig, "put l/%05d v; read l/..l0 CREATED limit=1", i);
        run(&rig, "unset l/%05d", i);
    }
    check_visits(&rig, (uint64_t)JOBS * VISITS_MAX, "transactions read a lock's former holders");
    kv_rig_release(&rig);
}

static void index_as_queue(void)
{
    struct kv_rig rig;
    struct buf next;
    char key[TEXT_BYTES];
    const struct index_query query = {.name = slice_of("n", 1), .limit = 1, .bytes_max = 1000};
    buf_init(&next, INDEX_CURSOR_BYTES);
    start(&rig);
    run(&rig, "index n q - number");
    run(&rig, "step");
    fill(&rig, 1, JOBS);
    rig.state->keys_visited = 0;
    for (int i = 0; i < JOBS; i++) {
        must(state_index_page(rig.state, &query, keep_key, key, &next, nullptr) == 0);
        run(&rig, "unset %s", key);
    }
    is_str(key, "q0/00999", "lookups find each job of an index");
    check_visits(&rig, (uint64_t)JOBS * VISITS_MAX, "lookups pass deleted entries");
    buf_release(&next);
    kv_rig_release(&rig);
}

/* Only the first scan passes keys that have gone at once. */
static void gone_at_once(const char *what, const char *command)
{
    struct kv_rig rig;
    char key[TEXT_BYTES];
    start(&rig);
    run(&rig, "grant lease=1 ttl=1000");
    for (int i = 0; i < JOBS / 4; i++)
        run(&rig, "put q/%05d v lease=1", i);
    run(&rig, "set r v");
    kv_rig_flush(&rig);
    run(&rig, "%s", command);
    find_head(&rig, (struct state_scan){}, key);
    rig.state->keys_visited = 0;
    find_head(&rig, (struct state_scan){}, key);
    must(strcmp(key, "r") == 0);
    check_visits(&rig, VISITS_MAX, what);
    for (int i = 0; i < 10; i++) {
        run(&rig, "set r v");
        kv_rig_flush(&rig);
    }
    is_u64(rig.state->vacancies[TABLE_KEYS].bytes, 0, "%s: the vacancy ends when it is unused",
           what);
    kv_rig_release(&rig);
}

/* The key has a landmark from its former life, and no later one shows its return. */
static void deleted_key_returns(void)
{
    struct kv_rig rig;
    char key[TEXT_BYTES];
    start(&rig);
    fill(&rig, 1, 100);
    run(&rig, "clear q..r");
    const kv_version empty = state_version(rig.state);
    run(&rig, "set q0/00050 v");
    run(&rig, "set r v");
    kv_rig_flush(&rig);
    find_head(&rig, (struct state_scan){.at = empty}, key);
    must(key[0] == 0);
    find_head(&rig, (struct state_scan){.at = empty + 1}, key);
    is_str(key, "q0/00050", "a scan of the past does not hide a key that has returned since");
    kv_rig_release(&rig);
}

/* ---- unsorted memtables ---- */

static uint64_t comparisons(const struct state *s)
{
    uint64_t sum = 0;
    const struct memtable *m;
    TAILQ_FOREACH(m, &s->tables, tables)
    {
        sum += m->rows[TABLE_KEYS].early.comparisons;
    }
    return sum;
}

static int count_row(void *rows, const struct row *)
{
    ++*(uint64_t *)rows;
    return 0;
}

/* Pivots are random. Sorting 5,000 rows takes about 11 comparisons for each, and finding a few about 2. */
static void small_scan(const char *what, unsigned stride)
{
    enum { ROWS = 20000 };
    struct kv_rig rig;
    char key[TEXT_BYTES];
    uint64_t rows = 0;
    bool more;
    start(&rig);
    for (unsigned i = 0; i < ROWS; i++) {
        run(&rig, "set e/%05u v", i * stride % ROWS);
        if (i % 5000 == 4999)
            state_freeze(rig.state);
    }
    const struct state_scan middle = {.start = slice_of("e/1", 3)};
    find_head(&rig, middle, key);
    is_str(key, "e/10000", "%s: a small scan finds its key", what);
    const uint64_t first = comparisons(rig.state);
    ok(first < UINT64_C(4) * ROWS, "and does not sort the rest: %" PRIu64 " comparisons", first);
    find_head(&rig, middle, key);
    is_u64(comparisons(rig.state), first, "the next one sorts nothing");
    const struct state_scan all = {.limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    must(state_scan(rig.state, &all, count_row, &rows, &more, nullptr) == 0 && rows == ROWS);
    ok(comparisons(rig.state) < UINT64_C(16) * ROWS, "a scan of all keys costs one sort");
    kv_rig_release(&rig);
}

int main(void)
{
    for (uint64_t round = 0; round < ROUNDS; round++)
        one_round(test_seed() + round);
    consume("a queue", 1, JOBS, false, KV_AS_IS, 0);
    consume("a queue in reverse", 1, JOBS, true, KV_AS_IS, 0);
    consume("a queue in frozen memtables", 1, JOBS, false, KV_FROZEN, 0);
    consume("a queue in the base", 1, JOBS, true, KV_FLUSHED, 0);
    consume("a queue and its past", 1, JOBS, false, KV_AS_IS, 20);
    consume("a queue and its past in the base", 1, JOBS, true, KV_FLUSHED, 20);
    consume("many queues", 100, 60, false, KV_AS_IS, 0);
    priority_queue();
    lock_in_transactions();
    index_as_queue();
    gone_at_once("expired keys", "at=100000 tick");
    gone_at_once("a bulk delete", "clear q..r");
    deleted_key_returns();
    small_scan("ascending writes", 1);
    small_scan("scattered writes", 7919);
    return done();
}
