/* The steps by which a store does without a lost shard. */
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_adopt.h"
#include "lib/kv/shard/shard_map_internal.h"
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
    told->move = (struct shard_move){};
    told->rows[0].owner = target;
    told->rows[0].epoch = 0;
    shard_map_assign(told, (struct key_range){slice_str(start), {nullptr, 0}},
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

/* Takes a step with this map as its data, after it has been encoded as in the log. */
static enum shard_refusal stage(struct state_header *h, struct shard_map *map,
                                const struct shard_map *told, struct shard_step step)
{
    struct buf entry;
    buf_init(&entry, SHARD_MAP_BYTES_MAX);
    must(shard_step_append(&entry, &step) == 0 && shard_map_append(&entry, told) == 0);
    must(shard_step_decode(slice_of(entry.data, entry.len), &step));
    enum shard_refusal refusal = shard_take_staged(h, map, &step, 0, &version);
    buf_release(&entry);
    return refusal;
}

static void test_conditions(void)
{
    struct state_header h = {.format = STATE_FORMAT_4};
    struct shard_map *map = given();
    const struct shard_step confirm = {SHARD_LEARN, .revision = map->revision};
    ok(stage(&h, map, map, (struct shard_step){.kind = SHARD_LEARN}) == SHARD_LATE,
       "hints without news are late");
    ok(stage(&h, map, map, confirm) == SHARD_TAKEN, "unless they confirm the revision");
    ok(stage(&h, map, map, confirm) == SHARD_OUTDATED, "which only one command can do");
    mem_free(map);
}

static void test_record(void)
{
    struct state_header h = {.format = STATE_FORMAT_4};
    struct shard_map *map = given(), *told = given();
    const struct shard_step begin = {SHARD_ADOPT, .stage = SHARD_STAGE_BEGIN},
                            plain = {.kind = SHARD_ADOPT};
    map->detached = true;
    told->store = other;
    ok(stage(&h, map, told, plain) == SHARD_OTHER_STORE, "a step without one keeps to its store");
    ok(stage(&h, map, told, begin) == SHARD_TAKEN && digest_equal(map->store, other) &&
           shard_adoption_of(&h) == ADOPTION_BEGUN,
       "the first stage is recorded, and may change the store");
    h.lacks_users = 1;
    ok(stage(&h, map, map, (struct shard_step){SHARD_LEARN, .stage = SHARD_STAGE_END}) ==
               SHARD_TAKEN &&
           shard_adoption_of(&h) == ADOPTION_LACKS_USERS,
       "after the last one, the shard may still wait for its users");
    h.adopting = map->detached = true;
    ok(stage(&h, map, told, plain) == SHARD_TAKEN && !h.adopting,
       "the record in a backup does not outlast the next adoption");
    mem_free(map);
    mem_free(told);
}

int main(void)
{
    test_taking_back();
    test_replaced_target();
    test_conditions();
    test_record();
    return done();
}
