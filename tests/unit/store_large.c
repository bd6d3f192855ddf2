/* Table large in format 5: compressed values beside the plain ones of earlier formats. */
#include <stdio.h>
#include <string.h>

#include "lib/base/compress.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/txn.h"
#include "lib/store/state/kv_file_internal.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { VALUE_BYTES = 5000 };

static uint8_t text[VALUE_BYTES];

struct rig {
    struct store_file file;
    struct kv_image image;
    struct state *state;
};

static void apply(struct rig *r, struct entry *e)
{
    struct apply_result result;
    entry_seal(e);
    entry_place(e, state_applied(r->state) + 1, 1);
    must(state_apply(r->state, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
    state_freeze(r->state);
    for (const struct memtable *m; (m = state_oldest_frozen(r->state)) != nullptr;
         state_flushed(r->state, m))
        store_file_flush(&r->file, m);
    store_file_checkpoint(&r->file);
}

static struct entry *entry_of(struct command c)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&c));
    command_encode(&c, e->data);
    return e;
}

static struct entry *put_of(const char *key, struct slice value)
{
    return entry_of((struct command){.op = COMMAND_PUT, .key = slice_str(key), .value = value});
}

static void upgrade(struct rig *r, uint8_t format)
{
    apply(r, entry_of((struct command){.op = COMMAND_UPGRADE, .format = format}));
}

static void rig_open(struct rig *r, uint8_t format)
{
    const struct state_options options = state_options_default;
    store_file_open(&r->file);
    must(kv_writer_image(r->file.writer, &r->image, nullptr) == 0);
    r->state = state_new(&options, &r->file.base, &r->image.image);
    upgrade(r, format);
}

static void rig_close(struct rig *r)
{
    state_free(r->state);
    mem_free(r->image.sessions);
    store_file_close(&r->file);
}

static int read_key(struct rig *r, const char *key, struct row *row, struct err *err)
{
    const struct state_base *b = &r->file.base;
    raft_index applied;
    must(b->view(b->self, &applied, nullptr) == 0);
    return b->get(b->self, slice_str(key), true, row, err);
}

static bool reads(struct rig *r, const char *key, struct slice value)
{
    struct row row;
    return read_key(r, key, &row, nullptr) == 0 && slice_compare(row.value, value) == 0;
}

static int64_t frames(struct rig *r)
{
    return store_file_number(&r->file, "SELECT count(frame) FROM large");
}

/* The reader stays open across the switch. */
static void test_switch(void)
{
    const struct slice value = slice_of(text, sizeof(text));
    struct rig r;
    struct row row;
    struct slice frame;
    uint8_t *made = compress_value(value, &frame.len);
    frame.data = made;
    must(made && frame.len > KV_INLINE_BYTES);
    rig_open(&r, STATE_FORMAT_4);
    apply(&r, put_of("old", value));
    apply(&r, put_of("old frame", frame));
    must(reads(&r, "old", value));
    upgrade(&r, STATE_FORMAT_5);
    apply(&r, put_of("new", value));
    apply(&r, put_of("new frame", frame));
    is_i64(frames(&r), 1, "only a new value that shrinks is compressed");
    for (int copied = 0; copied < 2; copied++) {
        ok(reads(&r, "old", value) && reads(&r, "new", value), "both kinds are read");
        ok(reads(&r, "old frame", frame) && reads(&r, "new frame", frame),
           "a client's own frame is not expanded");
        kv_reader_measure(r.file.reader, true);
        ok(read_key(&r, "new", &row, nullptr) == 0 && row.value.len == value.len,
           "the measured length is the plain one");
        kv_reader_measure(r.file.reader, false);
        const uint64_t request = kv_writer_shrink(r.file.writer);
        while (store_file_tidy(&r.file))
            ;
        ok(kv_writer_shrunk(r.file.writer, request, nullptr) == 0 && frames(&r) == 1,
           "a copy of the file keeps them");
    }
    rig_close(&r);
    mem_free(made);
}

/* Gives an entry a frame of other bytes, which only a flush that takes it over can store. */
static struct entry *with_false_frame(struct entry *plain, struct slice other)
{
    const uint8_t *at = memmem(plain->data, plain->size, text, sizeof(text));
    struct slice frame;
    uint8_t *made = compress_value(other, &frame.len);
    frame.data = made;
    struct entry *e = entry_alloc_framed(RAFT_NORMAL, plain->size, (size_t)(at - plain->data),
                                         sizeof(text), frame);
    memcpy(e->data, plain->data, plain->size);
    entry_unref(plain);
    mem_free(made);
    return e;
}

static void test_frame_is_taken_over(void)
{
    static const uint8_t zeros[VALUE_BYTES];
    const struct slice value = slice_of(text, sizeof(text)), other = slice_of(zeros, sizeof(zeros));
    struct buf batch = {.max = LIMIT_BATCH_BYTES}, steps = {.max = LIMIT_BATCH_BYTES};
    struct rig r, again;
    must(txn_step_append(&steps, &(struct txn_step){TXN_THEN, TXN_PUT, .key = slice_str("txn"),
                                                    .value = value}) == 0);
    const struct command commands[] = {
        {.op = COMMAND_PUT, .key = slice_str("put"), .value = value},
        {.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)},
        make_batch(&batch, &(struct command_write){COMMAND_PUT, slice_str("batch"), value}, 1)};
    rig_open(&r, STATE_FORMAT_5);
    rig_open(&again, STATE_FORMAT_5);
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        apply(&r, with_false_frame(entry_of(commands[i]), other));
        apply(&again, entry_of(commands[i]));
    }
    ok(reads(&r, "put", other) && reads(&r, "txn", other) && reads(&r, "batch", other),
       "a flush does not compress again what the leader has compressed");
    ok(digest_equal(r.file.digest, again.file.digest), "the digest does not depend on frames");
    rig_close(&r);
    rig_close(&again);
    buf_release(&batch);
    buf_release(&steps);
}

static void check_damage(const char *change)
{
    char path[1024], sql[200];
    struct rig r;
    struct row row;
    struct kv_head head;
    struct err err = {};
    sqlite3 *db;
    rig_open(&r, STATE_FORMAT_5);
    apply(&r, put_of("key", slice_of(text, sizeof(text))));
    store_file_stop(&r.file);
    snprintf(path, sizeof(path), "%s/kv.1.db", r.file.path);
    snprintf(sql, sizeof(sql), "UPDATE large SET %s", change);
    must(sq_open(path, SQ_WRITE | SQ_SUMS, &db, nullptr) == 0 &&
         kv_file_verify(db, &head, nullptr) == 0);
    must(sq_exec(db, sql, nullptr) == 0);
    const int verdict = kv_file_verify(db, &head, nullptr);
    sq_close(db);
    store_file_reopen(&r.file);
    ok(verdict == ERR_CORRUPT && read_key(&r, "key", &row, &err) == ERR_CORRUPT &&
           strstr(err.text, "value 1 cannot be decoded"),
       "damage is found: %s", change);
    rig_close(&r);
}

int main(void)
{
    struct prng p;
    prng_seed(&p, test_seed());
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (uint8_t)('a' + prng_below(&p, 4));
    test_switch();
    test_frame_is_taken_over();
    check_damage("value=value+1");
    check_damage("value=1000000000000");
    check_damage("value=-1");
    check_damage("value=0");
    check_damage("frame=NULL");
    check_damage("frame=substr(frame, 1, 100)");
    return done();
}
