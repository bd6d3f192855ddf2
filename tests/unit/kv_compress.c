/* Compressed values: which are compressed, their form in a run of entries, and the limits of decompression. */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/compress.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/txn.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { VALUE_BYTES = 3000, RUN_HEAD_BYTES = 25 };

static uint8_t text[COMPRESS_BYTES_MAX + 1], noise[COMPRESS_BYTES_MAX];

static bool compresses(const uint8_t *data, size_t len)
{
    size_t frame_len = 0;
    uint8_t *frame = compress_value(slice_of(data, len), &frame_len), *back = mem_alloc(len + 1);
    const struct slice framed = slice_of(frame, frame_len);
    const bool done = frame != nullptr;
    if (done) {
        must(frame_len <= len - len / 8 && compress_lengths_valid(len, frame_len));
        must(!decompress_value(framed, back, len - 1) && !decompress_value(framed, back, len + 1));
        must(!decompress_value(slice_of(frame, frame_len - 1), back, len));
        must(decompress_value(framed, back, len) && memcmp(back, data, len) == 0);
    }
    mem_free(frame);
    mem_free(back);
    return done;
}

static void test_values(void)
{
    uint8_t mixed[VALUE_BYTES];
    ok(!compresses(text, 400) && compresses(text, 401), "a value needs more than 400 bytes");
    ok(compresses(text, COMPRESS_BYTES_MAX) && !compresses(text, COMPRESS_BYTES_MAX + 1),
       "and at most 2 MiB");
    ok(!compresses(noise, 401) && !compresses(noise, sizeof(noise)), "random bytes stay plain");
    memcpy(mixed, noise, sizeof(mixed));
    memset(mixed, ' ', sizeof(mixed) / 2);
    ok(compresses(mixed, sizeof(mixed)), "a value that is half random is compressed");
    for (size_t i = 0; i < sizeof(mixed); i++)
        mixed[i] = noise[i] % 140;
    ok(!compresses(mixed, sizeof(mixed)), "one that would lose less than an eighth is not");
}

static struct entry *compressed_entry(const struct command *c, raft_index index)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    e = command_compress(e);
    entry_place(e, index, 1);
    return e;
}

static struct entry *compressed_put(size_t len, raft_index index)
{
    struct command c = make_put("key", "");
    c.value = slice_of(text, len);
    return compressed_entry(&c, index);
}

/* Returns the result of decoding, after which the entries must equal the given ones. */
static int decode(const struct buf *run, struct entry *const *entries, struct err *err)
{
    struct entry **back;
    size_t count;
    int code = entries_decode(slice_of(run->data, run->len), 1, &back, &count, err);
    for (size_t i = 0; code == 0 && i < count; i++) {
        must(back[i]->size == entries[i]->size && back[i]->crc == entries[i]->crc);
        must(memcmp(back[i]->data, entries[i]->data, back[i]->size) == 0 && entry_intact(back[i]));
        must(back[i]->frame_bytes == entries[i]->frame_bytes);
        entry_unref(back[i]);
    }
    if (code == 0)
        mem_free(back);
    return code;
}

static void check_command(struct command c, bool shrinks, const char *what)
{
    struct entry *plain = make_entry(&c, 1, 1), *e = compressed_entry(&c, 1);
    struct buf run = {.max = LIMIT_ENTRY_BYTES};
    must(entries_encode(&run, &e, 1) == 0 && run.len == entry_encoded_bytes(e));
    ok(e->size == plain->size && e->crc == plain->crc && decode(&run, &e, nullptr) == 0 &&
           (shrinks ? run.len < plain->size * 2 / 3 : run.len == entry_encoded_bytes(plain)),
       "%s %s, and keeps its size and checksum", what, shrinks ? "shrinks" : "stays plain");
    ok(command_weight(e) >= command_weight(plain) + e->frame_bytes, "its weight has both forms");
    buf_release(&run);
    entry_unref(plain);
    entry_unref(e);
}

static void test_commands(void)
{
    const struct slice key = slice_str("k"), value = slice_of(text, VALUE_BYTES);
    const struct command_write writes[] = {{COMMAND_PUT, slice_str("a"), value},
                                           {COMMAND_DELETE, .key = slice_str("b")},
                                           {COMMAND_PUT, slice_str("c"), value},
                                           {COMMAND_PUT, slice_str("d"), slice_str("small")}};
    struct buf batch = {.max = LIMIT_BATCH_BYTES}, steps = {.max = LIMIT_BATCH_BYTES};
    must(txn_step_append(&steps,
                         &(struct txn_step){TXN_THEN, TXN_PUT, .key = key, .value = value}) == 0);
    check_command((struct command){.op = COMMAND_PUT, .key = key, .value = value}, true, "a put");
    check_command(make_batch(&batch, writes, 4), true, "a batch");
    check_command((struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)},
                  true, "a transaction");
    check_command(
        (struct command){.op = COMMAND_PUT, .key = key, .value = slice_of(noise, VALUE_BYTES)},
        false, "a random value");
    check_command((struct command){.op = COMMAND_DELETE, .key = slice_of(text, 1000)}, false,
                  "a long key");
    buf_release(&batch);
    buf_release(&steps);
}

/* A frame has a few bits that mean nothing. `decode` requires that no flipped bit gives another payload. */
static void test_damage(void)
{
    struct entry *e = compressed_put(VALUE_BYTES, 1);
    struct buf run = {.max = LIMIT_ENTRY_BYTES};
    size_t refused = 0;
    must(entries_encode(&run, &e, 1) == 0);
    for (size_t bit = 0; bit < run.len * 8; bit++) {
        run.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        refused += decode(&run, &e, nullptr) == ERR_CORRUPT;
        run.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    ok(refused > run.len * 8 * 99 / 100, "flipped bits are refused: %zu", refused);
    buf_release(&run);
    entry_unref(e);
}

static void test_limits(void)
{
    enum { FITTING = LIMIT_ENTRY_BYTES / COMPRESS_BYTES_MAX };
    struct entry *entries[FITTING + 1];
    struct buf run = {.max = LIMIT_ENTRY_BYTES};
    struct err err = {};
    memset(text, 'a', sizeof(text));
    for (size_t i = 0; i <= FITTING; i++)
        entries[i] = compressed_put(COMPRESS_BYTES_MAX, 1 + i);
    must(entries_encode(&run, entries, FITTING) == 0 && run.len < 4096);
    is_i64(decode(&run, entries, nullptr), 0, "a run may expand to the size of the largest entry");
    must(entries_encode(&run, entries + FITTING, 1) == 0);
    ok(decode(&run, entries, &err) == ERR_CORRUPT && strstr(err.text, "out of range"),
       "but no further");
    buf_clear(&run);
    must(entries_encode(&run, entries, 1) == 0);
    le32enc(run.data + RUN_HEAD_BYTES + 4, COMPRESS_BYTES_MAX + 1);
    ok(decode(&run, entries, &err) == ERR_CORRUPT && strstr(err.text, "out of range"),
       "a longer span is refused before it is decompressed");
    le32enc(run.data + RUN_HEAD_BYTES + 4, 1000);
    ok(decode(&run, entries, &err) == ERR_CORRUPT && strstr(err.text, "is damaged"),
       "a frame cannot write beyond its span");
    for (size_t i = 0; i <= FITTING; i++)
        entry_unref(entries[i]);
    buf_release(&run);
}

int main(void)
{
    struct prng p;
    prng_seed(&p, test_seed());
    prng_fill(&p, noise, sizeof(noise));
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (uint8_t)('a' + noise[i % sizeof(noise)] % 4);
    test_values();
    test_commands();
    test_damage();
    test_limits();
    return done();
}
