/* What a shard gets from others: a map, a step, a message, a map in JSON, a page, a catalog or a list of gaps.
 * The first byte chooses. */
#include "lib/base/mem.h"
#include "lib/check/sim/base_map.h"
#include "lib/json/api_shards.h"
#include "lib/kv/gaps.h"
#include "lib/kv/shard/shard_page.h"
#include "tests/fuzz/fuzz.h"

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static int apply(struct state *s, struct command command)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&command));
    struct apply_result result;
    struct err err;
    command_encode(&command, e->data);
    entry_seal(e);
    entry_place(e, state_applied(s) + 1, 1);
    FUZZ_CHECK(state_apply(s, e, &result, &err) == 0);
    entry_unref(e);
    return result.status;
}

static int take(struct state *s, struct shard_step step, struct buf *space)
{
    buf_clear(space);
    FUZZ_CHECK(shard_step_append(space, &step) == 0);
    return apply(s, (struct command){COMMAND_SHARD, .shard = bytes_of(space)});
}

/* Whatever the target of a move has taken, it must be able to drop it. */
static void fuzz_data(enum shard_step_kind kind, struct slice in, struct buf *space)
{
    const struct shard_step expect = {SHARD_EXPECT,          .id = 1,
                                      .self = {1, 1},        .store = {2, 2},
                                      .partner = {2, 2},     .own_urls = slice_str("u"),
                                      .urls = slice_str("v")};
    struct base_map *base = base_map_new();
    struct state_image image;
    base_map_image(base, &image);
    struct state *s = state_new(&state_options_default, base_map_base(base), &image);
    apply(s, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_LATEST});
    FUZZ_CHECK(take(s, expect, space) == 0);
    take(s, (struct shard_step){kind, .id = 1, .data = in}, space);
    apply(s, (struct command){.op = COMMAND_INDEX_STEP});
    apply(s, (struct command){COMMAND_TICK, .cluster_time_ms = UINT32_MAX});
    FUZZ_CHECK(
        take(s, (struct shard_step){SHARD_DROP, .id = 1, .partner = expect.partner}, space) == 0);
    while (take(s, (struct shard_step){.kind = SHARD_PURGE}, space) == 0)
        ;
    FUZZ_CHECK(state_header(s)->leases == 0);
    for (const struct memtable *m; (m = state_freeze(s));) {
        base_map_flush(base, m);
        state_flushed(s, m);
    }
    FUZZ_CHECK(base_map_row_count(base) == 0);
    state_free(s);
    base_map_free(base);
}

static void fuzz_gaps(struct slice in)
{
    const struct key_range keys = {slice_str("c"), slice_str("x")};
    struct buf list;
    buf_init(&list, GAPS_BYTES_MAX);
    gaps_merge(&list, in, keys);
    struct slice rest = bytes_of(&list);
    FUZZ_CHECK(gaps_valid(rest));
    for (struct gap gap; gaps_next(&rest, &gap);)
        FUZZ_CHECK(gap_touches(&gap, keys));
    buf_release(&list);
}

/* Maps, steps and messages have one encoding each. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t choice = fuzz_choose(&data, &size);
    const struct slice in = slice_of(data, size);
    struct shard_map *map = shard_map_new();
    struct shard_message message;
    struct shard_step step;
    struct api_shards shards;
    struct buf out;
    struct err err;
    buf_init(&out, SHARD_MESSAGE_BYTES_MAX);
    if (choice == 'a' && shard_map_decode(in, map))
        FUZZ_CHECK(shard_map_append(&out, map) == 0 && slice_compare(in, bytes_of(&out)) == 0);
    if (choice == 's' && shard_step_decode(in, &step))
        FUZZ_CHECK(shard_step_append(&out, &step) == 0 && slice_compare(in, bytes_of(&out)) == 0);
    if (choice == 'm' && shard_message_decode(in, &message, map))
        FUZZ_CHECK(shard_message_append(&out, &message) == 0 &&
                   slice_compare(in, bytes_of(&out)) == 0);
    if (choice == 'j' && api_shards_decode(in, &shards, map, &err) == 0)
        FUZZ_CHECK(api_shards_encode(&shards, &out) == 0);
    if (choice == 'g')
        fuzz_gaps(in);
    if (choice == 'p' || choice == 'c')
        fuzz_data(choice == 'p' ? SHARD_IMPORT : SHARD_CATALOG, in, &out);
    buf_release(&out);
    mem_free(map);
    return 0;
}
