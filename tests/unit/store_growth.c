/*
 * What a flush adds to a state file of format 5 and to its WAL stays within the estimate by which writes are admitted
 * (lib/kv/growth.h, lib/member/space.c). Each write falls into a full block of its own, which is the worst case.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/kv/growth.h"
#include "lib/store/sqlite/page_sum.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { WRITES = 20, SPACING_BYTES = 40000, FORMER_BYTES = 450 };
enum {
    FIXED_BYTES = 12 * PAGE_BYTES
}; /* table meta, the pointer map and the upper levels of trees */

static struct kv_rig rig;
static struct store_file file;
static uint8_t noise[2 * LIMIT_KEY_BYTES];

struct shape {
    size_t key, common, value;
};

static void flush(void)
{
    for (const struct memtable *m; (m = state_freeze(rig.state)); kv_rig_flush_oldest(&rig))
        store_file_flush(&file, m);
}

static void write_key(const struct shape *s, unsigned number, size_t value_len, bool deletes)
{
    uint8_t key[LIMIT_KEY_BYTES + 1];
    memcpy(key, noise + number % 1000, s->key);
    memset(key, 'k', s->common);
    snprintf((char *)key + s->common, 7, "%06u", number % 1000000);
    const struct command c = {.op = deletes ? COMMAND_DELETE : COMMAND_PUT,
                              .key = slice_of(key, s->key),
                              .value = slice_of(noise + number % 7, deletes ? 0 : value_len)};
    must(kv_rig_apply(&rig, c).status == 0);
}

static void test_shape(const struct shape *s)
{
    static const char *const names[] = {"overwrites", "inserts", "deletes"};
    const unsigned spacing = (unsigned)(SPACING_BYTES / (s->key - s->common + s->value + 10));
    struct state_options options = store_options();
    options.memtable_rows_max = 1 << 20;
    options.memtable_bytes_max = 1 << 30;
    options.index_stride = 0;
    kv_rig_init(&rig, &options);
    store_file_open(&file);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    for (unsigned i = 0; i < WRITES * spacing; i++)
        write_key(s, 2 * i, s->value, false);
    flush();
    for (unsigned kind = 0; kind < 3; kind++) {
        store_file_checkpoint(&file);
        const int64_t pages = store_file_number(&file, "PRAGMA page_count");
        for (unsigned i = 0; i < WRITES; i++)
            write_key(s, 2 * i * spacing + kind, s->value - (kind == 0), kind == 2);
        flush();
        const uint64_t taken =
            (uint64_t)(store_file_number(&file, "PRAGMA page_count") - pages) * PAGE_BYTES +
            kv_writer_wal_bytes(file.writer);
        const uint64_t grown = 2 * (s->key + (kind == 2 ? 0 : s->value)) + FORMER_BYTES +
                               growth_of_key(s->key, kind == 2 ? 0 : s->value, kind == 2);
        const uint64_t split = kind == 1 ? PAGE_BYTES : 0;
        const uint64_t bound = WRITES * (2 * (grown + split) + 2 * PAGE_BYTES) + FIXED_BYTES;
        ok(taken <= bound, "keys of %zu bytes, %zu in common, values of %zu: %s take %" PRIu64 "%%",
           s->key, s->common, s->value, names[kind], taken * 100 / bound);
    }
    store_file_close(&file);
    kv_rig_release(&rig);
}

int main(void)
{
    static const struct shape shapes[] = {{60, 0, 380},    {300, 0, 390},  {700, 0, 350},
                                          {900, 890, 200}, {1100, 0, 20},  {1100, 1090, 400},
                                          {2100, 0, 20},   {4096, 0, 400}, {4096, 4086, 400}};
    struct prng p;
    prng_seed(&p, 1);
    prng_fill(&p, noise, sizeof(noise));
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++)
        test_shape(&shapes[i]);
    return done();
}
