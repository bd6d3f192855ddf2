/* The table of replacements: what it counts, how tables merge, and its text. */
#include <string.h>

#include "lib/base/prng.h"
#include "lib/policy/replacement_table.h"
#include "tests/unit/tap.h"

enum { DAY_MS = 24 * 3600 * 1000, RECORDS = 3 * REPLACEMENTS_MAX };

static const struct digest cluster = {.hi = 1, .lo = 2};

static void counts(void)
{
    struct replacement_table t = {};
    replacement_table_add(&t, &(struct replacement_record){1, 1000, true, false, "n1"});
    replacement_table_add(&t, &(struct replacement_record){1, 2000, true, false, "n1"});
    replacement_table_add(&t, &(struct replacement_record){2, 3000, true, false, "n1"});
    replacement_table_add(&t, &(struct replacement_record){3, 4000, true, true, "n2"});
    replacement_table_add(&t, &(struct replacement_record){4, 5000, false, false, "n3"});
    is_u64(replacement_table_today(&t, "n1", 6000), 2, "a repeated request counts once");
    is_u64(replacement_table_today(&t, nullptr, 6000), 3, "an operator's does not count");
    is_u64(replacement_table_today(&t, "n1", 2000 + DAY_MS), 1, "each counts for a day");
    is_u64(replacement_table_today(&t, "n1", 0), 2, "also on a clock that is behind");
    ok(replacement_table_displaced(&t, "n2"), "a name is displaced by another");
    ok(!replacement_table_displaced(&t, "n1") && !replacement_table_displaced(&t, "n9"),
       "but not by itself, or without a record");
    replacement_table_add(&t, &(struct replacement_record){5, 7000, true, false, "n2"});
    ok(!replacement_table_displaced(&t, "n2"), "and the last record decides");
}

static void merges(void)
{
    struct replacement_table parts[2] = {}, whole = {};
    char texts[2][REPLACEMENT_TABLE_BYTES], expected[REPLACEMENT_TABLE_BYTES];
    struct prng p;
    prng_seed(&p, 1);
    for (int i = 0; i < RECORDS; i++) {
        struct replacement_record r = {.former = UINT64_MAX - prng_below(&p, 50),
                                       .wall_ms = prng_below(&p, 40),
                                       .automatic = prng_below(&p, 2) == 0};
        memset(r.name, 'n', LIMIT_NAME_BYTES);
        replacement_table_add(&parts[i % 2], &r);
        replacement_table_add(&whole, &r);
    }
    is_u64(whole.count, REPLACEMENTS_MAX, "a table has a limit");
    replacement_table_encode(&whole, cluster, expected);
    for (int i = 0; i < 2; i++)
        replacement_table_encode(&parts[i], cluster, texts[i]);
    for (int i = 0; i < 2; i++)
        replacement_table_merge(&parts[i], texts[1 - i], cluster);
    for (int i = 0; i < 2; i++) {
        replacement_table_encode(&parts[i], cluster, texts[i]);
        is_str(texts[i], expected, "two members that merge their tables have the newest records");
    }
}

static void text(void)
{
    struct replacement_table t = {}, read = {};
    char out[REPLACEMENT_TABLE_BYTES];
    replacement_table_add(&t, &(struct replacement_record){0xab, 0x1000, true, true, "n1"});
    replacement_table_encode(&t, cluster, out);
    is_str(out, "00000000000000ab:0000000000001000:3:n1,9e7aee4fc1cb67f3",
           "the text is that of the release");
    replacement_table_merge(&read, nullptr, cluster);
    replacement_table_merge(&read, "", cluster);
    replacement_table_merge(&read, out, (struct digest){.hi = 1, .lo = 3});
    for (size_t i = 0; out[i]; i++) {
        out[i] ^= 1;
        replacement_table_merge(&read, out, cluster);
        out[i] ^= 1;
    }
    is_u64(read.count, 0, "one that is missing, damaged or of another cluster is ignored");
}

int main(void)
{
    counts();
    merges();
    text();
    return done();
}
