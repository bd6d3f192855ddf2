/* The heaviest writers: the rule for prefixes, the period, and the bound on the error. */
#include <stdio.h>
#include <string.h>

#include "lib/base/prng.h"
#include "lib/policy/top_writers.h"
#include "tests/unit/tap.h"

static struct api_writers report;

static bool admit_all(void *, struct api_writer *)
{
    return true;
}

static bool admit_prefixes(void *, struct api_writer *row)
{
    return row->kind == WRITER_PREFIX;
}

/* Returns the ranking as text, in which a star follows each prefix. */
static const char *ranked(const struct top_writers *t, top_writers_filter *admits,
                          enum writer_measure m)
{
    static char text[8192];
    size_t len = 0;
    top_writers_report(t, admits, nullptr, &report);
    text[0] = '\0';
    for (size_t i = 0; i < report.by[m].count; i++) {
        const struct api_writer *row = &report.by[m].rows[i];
        len += (size_t)snprintf(text + len, sizeof(text) - len, "%s%.*s%s=%u", i > 0 ? " " : "",
                                (int)row->name_len, (const char *)row->name,
                                row->kind == WRITER_PREFIX ? "*" : "", (unsigned)row->amounts[m]);
    }
    return text;
}

static void write_many(struct top_writers *t, const char *before, const char *after, unsigned count)
{
    char key[256];
    for (unsigned i = 0; i < count; i++) {
        snprintf(key, sizeof(key), "%s%u%s", before, i, after);
        top_writers_add_key(t, slice_str(key), false, 1);
    }
}

static void prefixes(void)
{
    static const char *const cases[][3] = {
        {"a/b/", "", "a/b/*=200"},
        {"/registry/pods/shop/web-", "", "/registry/pods/shop/*=200"},
        {"/registry/pods/ns", "/web", "/registry/pods/*=200"},
        {"a/b/c/d/e/", "", "a/b/c/d/*=200"},
        {"session:", ":cart", "session:*=200"},
        {"user", "", "user*=200"},
        {"\x02\xff/", "", "\x02*=200"},
        {"rows/\x01/", "", "rows/*=200"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct top_writers *t = top_writers_new(1, 0);
        write_many(t, cases[i][0], cases[i][1], 200);
        is_str(ranked(t, admit_all, WRITER_WRITES), cases[i][2],
               "scattered keys are named by their longest common prefix, in case %zu", i);
        top_writers_free(t);
    }
}

static void hot_keys(void)
{
    uint8_t long_key[WRITER_NAME_BYTES + 1];
    struct top_writers *t = top_writers_new(1, 0);
    write_many(t, "small/", "", 200);
    top_writers_add_key(t, slice_str("big/one"), false, 9800);
    is_str(ranked(t, admit_all, WRITER_BYTES), "big/one=9800 small/*=200",
           "a hot key is named in place of its prefix");
    is_str(ranked(t, admit_all, WRITER_WRITES), "small/*=200", "each measure has its own ranking");
    is_str(ranked(t, admit_prefixes, WRITER_BYTES), "big/*=9800 small/*=200",
           "a row that is not admitted hides no other");
    top_writers_add_key(t, slice_str("gone/from"), true, 5000);
    top_writers_add_key(t, slice_str(""), true, 0);
    is_str(ranked(t, admit_all, WRITER_BYTES), "big/one=9800 gone/*=5000 small/*=200",
           "the start of a range is not taken for a key");
    memset(long_key, 'k', sizeof(long_key));
    top_writers_add_key(t, slice_of(long_key, sizeof(long_key)), false, 20000);
    top_writers_report(t, admit_all, nullptr, &report);
    const struct api_writer *first = &report.by[WRITER_BYTES].rows[0];
    ok(first->kind == WRITER_PREFIX && first->name_len == WRITER_NAME_BYTES &&
           first->amounts[WRITER_BYTES] == 20000,
       "a key that is too long counts once, as a prefix");
    top_writers_free(t);
}

static void period(void)
{
    struct top_writers *t = top_writers_new(1, 7);
    top_writers_add_key(t, slice_str("a"), false, 1);
    top_writers_advance(t, 7 + TOP_SPAN_MS);
    top_writers_add_key(t, slice_str("a"), false, 2);
    top_writers_advance(t, 6 + 2 * TOP_SPAN_MS);
    is_str(ranked(t, admit_all, WRITER_BYTES), "a=3", "a report adds up two spans");
    is_u64(report.period_ms, 2 * TOP_SPAN_MS - 1, "and says how long they are");
    top_writers_advance(t, 7 + 2 * TOP_SPAN_MS);
    is_str(ranked(t, admit_all, WRITER_BYTES), "a=2", "the third span displaces the first");
    ok(report.period_ms == TOP_SPAN_MS && report.totals[WRITER_BYTES] == 2, "also in the totals");
    top_writers_add_key(t, slice_str("a"), false, 4);
    top_writers_advance(t, 7 + 9 * TOP_SPAN_MS);
    is_str(ranked(t, admit_all, WRITER_BYTES), "", "after a long pause nothing is left");
    top_writers_free(t);
}

enum { USERS = 20000, HEAVY = 6, WRITES = 30000, RUNS = 30 };

/* The heavy users of odd runs come first, so that the others have every chance to displace them. */
static void write_at_random(struct top_writers *t, struct prng *p, unsigned run,
                            uint64_t truth[USERS][WRITER_MEASURES])
{
    for (unsigned i = 0; i < WRITES; i++) {
        const bool heavy = run % 2 ? i < WRITES / 4 : prng_below(p, 4) == 0;
        const uint64_t user = prng_below(p, heavy ? HEAVY : USERS);
        const uint64_t amounts[WRITER_MEASURES] = {1 + prng_below(p, 2000), 1};
        top_writers_advance(t, run % 3 ? 0 : (uint64_t)i * 2 * TOP_SPAN_MS / WRITES);
        top_writers_add_key(t, slice_str(""), true, amounts[WRITER_BYTES]);
        top_writers_add(t, WRITER_USER, slice_of(&user, sizeof(user)), amounts);
        for (enum writer_measure m = 0; m < WRITER_MEASURES; m++)
            truth[user][m] += amounts[m];
    }
}

/* The header's bound depends on what a set was given, so this sorts the users into sets as the table does. */
static void error_bound(void)
{
    static uint64_t truth[USERS][WRITER_MEASURES];
    unsigned too_much = 0, too_little = 0, unordered = 0, found = 0;
    struct prng p;
    prng_seed(&p, test_seed());
    for (unsigned run = 0; run < RUNS; run++) {
        const uint64_t seed = prng_below(&p, UINT32_MAX);
        struct top_writers *t = top_writers_new(seed, 0);
        memset(truth, 0, sizeof(truth));
        write_at_random(t, &p, run, truth);
        top_writers_report(t, admit_all, nullptr, &report);
        for (enum writer_measure m = 0; m < WRITER_MEASURES; m++) {
            const struct api_writer *rows = report.by[m].rows;
            uint64_t given[TOP_SETS] = {}, user;
            for (user = 0; user < USERS; user++)
                given[hash64(&user, sizeof(user), seed + WRITER_USER) % TOP_SETS] += truth[user][m];
            for (size_t i = 0; i < report.by[m].count; i++) {
                memcpy(&user, rows[i].name, sizeof(user));
                const uint64_t set = hash64(&user, sizeof(user), seed + WRITER_USER) % TOP_SETS;
                too_much += rows[i].amounts[m] > truth[user][m];
                too_little += rows[i].amounts[m] + given[set] / TOP_WAYS < truth[user][m];
                unordered += i > 0 && rows[i].amounts[m] > rows[i - 1].amounts[m];
                found += user < HEAVY;
            }
        }
        top_writers_free(t);
    }
    is_u64(too_much, 0, "no amount is too large");
    is_u64(too_little, 0, "none is too small by more than the bound");
    is_u64(unordered, 0, "the heaviest come first");
    is_u64(found, (uint64_t)RUNS * WRITER_MEASURES * HEAVY,
           "each user with 4 %% of the load is found among 20,000 others");
}

static void longest_ranking(void)
{
    struct top_writers *t = top_writers_new(1, 0);
    for (char key[] = "a"; key[0] <= 'l'; key[0]++)
        top_writers_add_key(t, slice_str(key), false, (uint64_t)key[0] - 'a' + 1);
    is_str(ranked(t, admit_all, WRITER_BYTES), "l=12 k=11 j=10 i=9 h=8 g=7 f=6 e=5 d=4 c=3",
           "a group has its ten heaviest rows");
    top_writers_free(t);
}

int main(void)
{
    prefixes();
    hot_keys();
    period();
    error_bound();
    longest_ranking();
    return done();
}
