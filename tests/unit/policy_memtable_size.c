/* The size of memtables, by the number of keys, the disk space and the memory. */
#include "lib/policy/memtable_size.h"
#include "tests/support/cases.h"

enum { ROWS = 1000, BYTES = 50000 };

static const struct memtable_facts ample = {.usual_rows = ROWS,
                                            .usual_bytes = BYTES,
                                            .keys_per_row = 4,
                                            .keys = UINT64_MAX,
                                            .disk_rows = UINT64_MAX,
                                            .write_buffer_ceiling = UINT64_MAX};

static void grows_with_the_keys(void)
{
    static const struct {
        uint64_t keys, rows, write_buffer_bytes;
    } sizes[] = {{0, 1000, 0},          {7999, 1000, 0},       {8000, 2000, 300000},
                 {15999, 2000, 300000}, {16000, 4000, 600000}, {UINT64_MAX, 4000, 600000}};
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct memtable_facts f = ample;
        f.keys = sizes[i].keys;
        CHECK_EQ(memtable_size_for(&f).rows, sizes[i].rows);
        CHECK_EQ(memtable_size_for(&f).write_buffer_bytes, sizes[i].write_buffer_bytes);
    }
}

static void stays_within_the_memory(void)
{
    struct memtable_facts f = ample;
    f.write_buffer_ceiling = 599999;
    CHECK_EQ(memtable_size_for(&f).rows, 2000);
    f.write_buffer_ceiling = 299999;
    CHECK_EQ(memtable_size_for(&f).rows, 1000);
    CHECK_EQ(memtable_size_for(&f).write_buffer_bytes, 0);
}

static void stays_within_the_disk_space(void)
{
    struct memtable_facts f = ample;
    f.disk_rows = 3999;
    CHECK_EQ(memtable_size_for(&f).rows, 2000);
    f.disk_rows = 1999;
    CHECK_EQ(memtable_size_for(&f).rows, 1000);
    f.disk_rows = 999;
    CHECK_EQ(memtable_size_for(&f).rows, 999);
}

static const struct test_case cases[] = {
    {"a memtable grows with the keys, up to four times", grows_with_the_keys},
    {"three memtables fit into the ceiling of the write buffer", stays_within_the_memory},
    {"a memtable has no more rows than the disk allows", stays_within_the_disk_space},
};
CASES_MAIN(cases)
