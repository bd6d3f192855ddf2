/* The cache of answers to GETs: rule by rule, and at random against a state machine that lags. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/policy/read_cache.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { SPACE = 1 << 20 };

static struct read_cache *cache;

static void hand_entry(struct entry *e)
{
    read_cache_handed(cache, &e, 1);
    entry_unref(e);
}

static void hand(raft_index index, struct command c)
{
    hand_entry(make_entry(&c, index, 1));
}

static void hand_noop(raft_index index)
{
    hand_entry(make_noop(index, 1));
}

static void keep(const char *key, bool raw, raft_index at, uint64_t version, const char *body)
{
    struct read_answer a = {.raw = raw, .index = at, .version = version};

    read_cache_keep(cache, slice_str(key), &a, slice_str(body));
}

/* "VERSION@INDEX BODY", or "" */
static const char *find(const char *key, bool raw)
{
    static char text[200];
    struct read_answer a = {.raw = raw};
    struct buf body;

    buf_init(&body, SPACE);
    text[0] = '\0';
    read_cache_expect(cache, slice_str(key));
    if (read_cache_find(cache, slice_str(key), &a, &body)) {
        snprintf(text, sizeof text, "%llu@%llu %.*s", (unsigned long long)a.version,
                 (unsigned long long)a.index, (int)body.len, (const char *)body.data);
    }
    buf_release(&body);
    return text;
}

static void test_rules(void)
{
    static const struct command_write writes[] = {
        {.op = COMMAND_PUT, .key = {(const uint8_t *)"a", 1}, .value = {(const uint8_t *)"x", 1}},
        {.op = COMMAND_DELETE, .key = {(const uint8_t *)"b", 1}}};
    struct read_cache_stats f;
    struct buf space;

    cache = read_cache_new(SPACE);
    read_cache_reset(cache, 5);
    is_str(find("a", false), "", "nothing is there at the start");
    keep("a", false, 5, 3, "json");
    is_str(find("a", false), "3@5 json", "what was kept");
    is_str(find("a", true), "", "… in that form only");
    keep("a", true, 5, 3, "raw");
    is_str(find("a", true), "3@5 raw", "the other form beside it");
    hand(6, make_put("b", "x"));
    is_str(find("a", false), "3@6 json", "another key was written: it holds up to there");
    hand(7, make_put("a", "x"));
    is_str(find("a", false), "", "written: forgotten");
    is_str(find("a", true), "", "… in both forms");
    keep("a", false, 6, 3, "json");
    is_str(find("a", false), "", "an answer from before the write is not kept");
    keep("a", false, 7, 7, "new");
    is_str(find("a", false), "7@7 new", "one from behind it is");
    hand(8, make_delete("a"));
    is_str(find("a", false), "", "deleted: forgotten");
    keep("a", false, 8, 7, "still");
    is_str(find("a", false), "7@8 still", "a condition did not hold: it may be kept again");
    keep("b", false, 8, 6, "b");
    keep("c", false, 8, 1, "c");
    buf_init(&space, SPACE);
    hand(9, make_batch(&space, writes, 2));
    buf_release(&space);
    is_str(find("a", false), "", "written by a batch");
    is_str(find("b", false), "", "deleted by it");
    is_str(find("c", false), "1@9 c", "not in it");
    hand_noop(10);
    read_cache_reset(cache, 20);
    is_str(find("a", false), "", "a snapshot was installed: forgotten");
    keep("a", false, 9, 7, "old");
    is_str(find("a", false), "", "an answer from before it is not kept");
    read_cache_stats(cache, &f);
    is_u64(f.bytes, 0, "nothing is counted for nothing");
    is_u64(f.hits, 6, "hits");
    read_cache_free(cache);
}

static void test_bounds(void)
{
    struct read_cache_stats f;
    char key[20], body[100];
    unsigned found = 0;

    memset(body, 'x', sizeof body);
    body[sizeof body - 1] = '\0';
    cache = read_cache_new(0);
    keep("a", false, 5, 3, "json");
    is_str(find("a", false), "", "no room: nothing is kept");
    hand(6, make_put("a", "x"));
    read_cache_reset(cache, 7);
    read_cache_free(cache);

    cache = read_cache_new(SPACE / 16);
    for (int i = 0; i < 5000; i++) {
        snprintf(key, sizeof key, "key%d", i);
        keep(key, false, 1, 1, body);
        keep(key, false, 1, 1, body);
        read_cache_stats(cache, &f);
        if (f.bytes > SPACE / 16) {
            break;
        }
    }
    ok(f.bytes <= SPACE / 16 && f.bytes > SPACE / 64, "never over its bound: %zu", f.bytes);
    is_str(find(key, false) + 4, body, "the last one is there");
    for (int i = 0; i < 5000; i++) {
        snprintf(key, sizeof key, "key%d", i);
        found += *find(key, false) != '\0';
    }
    ok(found > 100, "%u of those before are, too", found);
    unsigned after = 0;
    for (int i = 0; i < 5000; i++) {
        snprintf(key, sizeof key, "one%d", i + 1000);
        keep(key, false, 1, 1, body);
    }
    for (int i = 0; i < 5000; i++) {
        snprintf(key, sizeof key, "key%d", i);
        after += *find(key, false) != '\0';
    }
    is_u64(after, found, "keys that are read only once evict nothing");
    char *large = mem_alloc(SPACE / 16);
    memset(large, 'x', SPACE / 16 - 1);
    large[SPACE / 16 - 1] = '\0';
    keep("large", false, 1, 1, large);
    is_str(find("large", false), "", "what would take most of it is not kept");
    mem_free(large);
    read_cache_free(cache);
}

/* Puts and batches of three in turn, handed over in one call. Returns what was wrong afterwards. */
static unsigned hand_many(unsigned count)
{
    enum { MOST = 200 };
    static char keys[MOST][20];
    struct entry *entries[MOST];
    raft_index written[MOST] = {}, index = 0;
    unsigned wrong = 0;

    cache = read_cache_new(SPACE);
    for (unsigned i = 0; i < count; i++) {
        snprintf(keys[i], sizeof keys[i], "k%03u", i);
        keep(keys[i], false, 0, 1, "old");
        wrong += *find(keys[i], false) == '\0';
    }
    for (unsigned i = 0; i < count; index++) {
        struct command_write writes[3];
        struct command c = make_put(keys[i], "x");
        struct buf space;
        uint32_t n = 0;

        buf_init(&space, SPACE);
        for (; n < (index % 2 ? 3 : 1) && i < count; n++, i++) {
            writes[n] = (struct command_write){.op = COMMAND_DELETE, .key = slice_str(keys[i])};
            written[i] = index + 1;
        }
        if (n > 1) {
            c = make_batch(&space, writes, n);
        }
        entries[index] = make_entry(&c, index + 1, 1);
        buf_release(&space);
    }
    read_cache_handed(cache, entries, index);
    for (unsigned i = 0; i < count; i++) {
        keep(keys[i], false, written[i] - 1, 1, "late");
        wrong += *find(keys[i], false) != '\0';
    }
    while (index > 0) {
        entry_unref(entries[--index]);
    }
    read_cache_free(cache);
    return wrong;
}

static void test_many(void)
{
    unsigned wrong = 0;

    for (unsigned count = 1; count <= 200; count++) {
        wrong += hand_many(count);
    }
    is_u64(wrong, 0, "1 to 200 keys written at once are forgotten, each as of its entry");
}

/* ---- a state machine that lags ----
 * `state[i]` is the version of key i behind the entries that were handed over; reads are evaluated
 * at any index that it has come to, and their answers come back any time later, in order. */

enum { KEYS = 300, READS = 64, STEPS = 300000 };

struct read {
    unsigned key;
    struct read_answer answer;
};

static void test_random(void)
{
    struct prng p;
    uint64_t version[KEYS] = {};
    struct read reads[READS];
    unsigned first = 0, count = 0, hits = 0, wrong = 0;
    raft_index index = 0;

    prng_seed(&p, test_seed());
    cache = read_cache_new(16 << 10);
    for (int step = 0; step < STEPS; step++) {
        unsigned i = (unsigned)prng_below(&p, KEYS);
        char key[20], want[60];
        uint64_t what = prng_below(&p, 100);

        snprintf(key, sizeof key, "k%u", i);
        if (what < 10) {
            hand(++index, make_put(key, "x"));
            version[i] = prng_chance(&p, 4, 5) ? index : version[i]; /* or a condition failed */
        } else if (what < 11) {
            hand_noop(++index);
        } else if (what < 60 && count < READS) {
            const char *got = find(key, false);

            snprintf(want, sizeof want, "%llu@%llu v%llu", (unsigned long long)version[i],
                     (unsigned long long)index, (unsigned long long)version[i]);
            hits += *got != '\0';
            wrong += *got && strcmp(got, want) != 0;
            if (!*got && version[i] > 0) { /* evaluated behind all that was handed over */
                reads[(first + count++) % READS] =
                    (struct read){i, {.version = version[i], .index = index}};
            }
        } else if (count > 0) {
            struct read *r = &reads[first];

            snprintf(key, sizeof key, "k%u", r->key);
            snprintf(want, sizeof want, "v%llu", (unsigned long long)r->answer.version);
            keep(key, false, r->answer.index, r->answer.version, want);
            first = (first + 1) % READS;
            count--;
        }
    }
    is_u64(wrong, 0, "no answer differs from the state machine's");
    ok(hits > STEPS / 20, "%u of them came from the cache", hits);
    read_cache_free(cache);
}

int main(void)
{
    test_rules();
    test_bounds();
    test_many();
    test_random();
    return done();
}
