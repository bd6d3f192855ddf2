/* The steps by which a store does without a lost shard. */
#include "lib/base/mem.h"
#include "lib/kv/shard_map_internal.h"
#include "tests/unit/tap.h"

static const struct digest source = {1, 1}, target = {2, 2}, other = {3, 3};
static kv_version version;

static enum shard_refusal take(struct shard_map *map, struct shard_step step)
{
    version++;
    return shard_take(map, &step, 0, &version);
}

/* Returns the map of a source that has given away the keys from "m" on, and waits for the target. */
static struct shard_map *given(void)
{
    const struct slice urls = slice_str("http://shard.example");
    struct shard_map *map = shard_map_new();
    must(take(map, (struct shard_step){SHARD_OFFER, .self = source, .partner = target,
                                       .own_urls = urls, .urls = urls, .start = slice_str("m")}) ==
         SHARD_TAKEN);
    must(take(map, (struct shard_step){SHARD_SEAL, .id = map->move.id}) == SHARD_TAKEN);
    must(take(map, (struct shard_step){SHARD_GIVE, .id = map->move.id,
                                       .sealed = map->move.sealed}) == SHARD_TAKEN);
    return map;
}

/* Takes a step whose map gives the keys from `start` on to `owner`. */
static enum shard_refusal tell(struct shard_map *map, enum shard_step_kind kind, const char *start,
                               struct digest owner, kv_version epoch)
{
    struct shard_map *told = shard_map_new();
    struct buf data;
    shard_map_copy(told, map);
    told->move = (struct shard_move){0};
    told->rows[0].owner = target;
    told->rows[0].epoch = 0;
    shard_map_assign(told, (struct key_range){slice_str(start), {NULL, 0}},
                     &(struct shard_row){.owner = owner, .epoch = epoch});
    must(shard_map_address(told, owner, 0, slice_str("http://owner.example")));
    buf_init(&data, SHARD_MAP_BYTES_MAX);
    must(shard_map_append(&data, told) == 0);
    enum shard_refusal refusal =
        take(map, (struct shard_step){kind, .forced = kind == SHARD_ADOPT,
                                      .data = slice_of(data.data, data.len)});
    buf_release(&data);
    mem_free(told);
    return refusal;
}

static void test_taking_back(void)
{
    struct shard_map *map = given();
    ok(tell(map, SHARD_ADOPT, "c", source, 100) == SHARD_OWNER, "no shard takes over its own keys");
    ok(tell(map, SHARD_ADOPT, "p", source, 100) == SHARD_BUSY, "nor a part of its move's range");
    ok(tell(map, SHARD_ADOPT, "m", source, 2) == SHARD_BAD_DATA, "the epoch must rise");
    ok(tell(map, SHARD_ADOPT, "m", other, 100) == SHARD_BAD_DATA, "the map must name the shard");
    ok(tell(map, SHARD_ADOPT, "m", source, 100) == SHARD_TAKEN &&
           shard_serves(map, slice_str("z")) && map->move.state == MOVE_IDLE && version > 100,
       "a source takes its range back, with versions above the epoch");
    mem_free(map);
}

static void test_replaced_target(void)
{
    struct shard_map *map = given();
    ok(tell(map, SHARD_LEARN, "p", other, 200) == SHARD_TAKEN && map->move.state == MOVE_GIVEN,
       "a source keeps its copy while the target owns a part of the range");
    ok(tell(map, SHARD_LEARN, "m", other, 200) == SHARD_TAKEN && map->move.state == MOVE_PURGING,
       "it does not wait for a target that has been replaced");
    mem_free(map);
}

int main(void)
{
    test_taking_back();
    test_replaced_target();
    return done();
}
