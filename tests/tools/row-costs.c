/*
 * row-costs KEYS FORMAT...: prints the CPU time of flushes and reads of a state file in each format, in
 * nanoseconds for a row. Keys have 40 bytes and values 100. The formats take turns, and each figure is
 * the least of the rounds. Flushes include their checkpoints.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { FORMATS_MAX = 4, ROUNDS = 5, READS = 50000, DENSE_ROWS = 30000, SPARSE_SHARE = 200 };
enum { FLUSH_DENSE, FLUSH_SPARSE, GET_RANDOM, GET_ORDERED, SCAN, FIGURES };

struct store {
    struct store_file file;
    struct state *state;
    uint64_t least[FIGURES];
    uint64_t wal_bytes[2]; /* for a row, summed over the rounds */
};

static uint64_t keys;

static uint64_t cpu_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

static void record(struct store *s, int figure, uint64_t began_ns, uint64_t rows)
{
    const uint64_t ns = (cpu_ns() - began_ns) / rows;
    if (s->least[figure] == 0 || ns < s->least[figure])
        s->least[figure] = ns;
}

static struct slice key_of(uint64_t number)
{
    static char key[] = "/registry/objects/0000000/name-of-object";
    for (int at = 24; at > 17; at--, number /= 10)
        key[at] = (char)('0' + number % 10);
    return slice_of(key, sizeof(key) - 1);
}

static void apply(struct store *s, struct command c)
{
    struct apply_result result;
    c = with_time(c, 1700000000000, 1);
    struct entry *e = make_entry(&c, state_applied(s->state) + 1, 1);
    must(state_apply(s->state, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

/* Returns the bytes that it has written to the WAL. */
static uint64_t flush(struct store *s)
{
    for (const struct memtable *m; (m = state_freeze(s->state)); state_flushed(s->state, m))
        store_file_flush(&s->file, m);
    const uint64_t bytes = kv_writer_wal_bytes(s->file.writer);
    store_file_checkpoint(&s->file);
    return bytes;
}

/* A prime stride visits all keys in a scattered order. */
static void put_scattered(struct store *s, uint64_t first, uint64_t count)
{
    static uint8_t value[100];
    for (uint64_t i = first; i < first + count; i++) {
        value[i % sizeof(value)]++;
        apply(s, (struct command){.op = COMMAND_PUT,
                                  .key = key_of(i * 2654435761 % keys),
                                  .value = slice_of(value, sizeof(value))});
    }
}

static void store_fill(struct store *s, uint8_t format)
{
    struct kv_image image;
    store_file_open(&s->file);
    must(kv_writer_image(s->file.writer, &image, nullptr) == 0);
    s->state = state_new(&state_options_default, &s->file.base, &image.image);
    apply(s, (struct command){.op = COMMAND_UPGRADE});
    apply(s, (struct command){.op = COMMAND_UPGRADE, .format = format});
    for (uint64_t done = 0; done < keys; done += DENSE_ROWS) {
        put_scattered(s, done, DENSE_ROWS);
        flush(s);
    }
}

static void round_run(struct store *s, uint64_t round)
{
    const struct state_base *b = &s->file.base;
    raft_index applied;
    struct row row;
    for (int figure = FLUSH_DENSE; figure <= FLUSH_SPARSE; figure++) {
        const uint64_t rows = figure == FLUSH_DENSE ? DENSE_ROWS : keys / SPARSE_SHARE;
        put_scattered(s, round * DENSE_ROWS, rows);
        const uint64_t began_ns = cpu_ns();
        s->wal_bytes[figure] += flush(s) / rows;
        record(s, figure, began_ns, rows);
    }
    for (int figure = GET_RANDOM; figure <= GET_ORDERED; figure++) {
        const uint64_t began_ns = cpu_ns(), stride = figure == GET_RANDOM ? 1000000007 : 1;
        for (uint64_t i = 0; i < READS; i++)
            must(b->view(b->self, &applied, nullptr) == 0 &&
                 b->get(b->self, key_of(i * stride % keys), true, &row, nullptr) == 0);
        record(s, figure, began_ns, READS);
    }
    const uint64_t began_ns = cpu_ns();
    must(b->seek(b->self, slice_str(""), false, true, nullptr) == 0);
    while (b->next(b->self, &row, nullptr) == 0)
        continue;
    record(s, SCAN, began_ns, keys);
}

int main(int argc, char **argv)
{
    static struct store stores[FORMATS_MAX];
    const int count = argc - 2;
    keys = argc > 1 ? strtoull(argv[1], nullptr, 10) : 0;
    if (count < 1 || count > FORMATS_MAX || keys < DENSE_ROWS || keys > 10000000) {
        fputs("usage: row-costs KEYS FORMAT..., with 30000 to 10000000 keys\n", stderr);
        return 2;
    }
    for (int i = 0; i < count; i++)
        store_fill(&stores[i], (uint8_t)strtoul(argv[2 + i], nullptr, 10));
    for (uint64_t round = 0; round < ROUNDS; round++)
        for (int i = 0; i < count; i++)
            round_run(&stores[i], round);
    puts("format\tdense flush\tsparse flush\trandom get\tordered get\tscan\tWAL bytes: dense, "
         "sparse");
    for (int i = 0; i < count; i++) {
        printf("%s", argv[2 + i]);
        for (int figure = 0; figure < FIGURES; figure++)
            printf("\t%" PRIu64, stores[i].least[figure]);
        printf("\t%" PRIu64 ", %" PRIu64 "\n", stores[i].wal_bytes[FLUSH_DENSE] / ROUNDS,
               stores[i].wal_bytes[FLUSH_SPARSE] / ROUNDS);
        store_file_close(&stores[i].file);
    }
    return 0;
}
