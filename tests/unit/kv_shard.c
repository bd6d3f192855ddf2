/* The rules of moves that raftkv-check does not cover: late steps that its search reaches only with large bounds, the
 * time that holders of leases get, and the writes that a new border would refuse. */
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_page.h"
#include "tests/support/kv_pair.h"
#include "tests/unit/tap.h"

enum { SOURCE = 1, OTHER, TARGET };
enum { MOVE_ID = 10, SEALED = 20, EPOCH = 30 };

/* ---- the map of a target ---- */

static struct shard_map *map;

static struct shard_step step_of(enum shard_step_kind kind, uint64_t partner, uint64_t id)
{
    return (struct shard_step){kind,
                               MOVE_CANCELLED,
                               .id = id,
                               .sealed = SEALED,
                               .epoch = EPOCH,
                               .former_epoch = 1,
                               .self.lo = TARGET,
                               .store.lo = SOURCE,
                               .partner.lo = partner,
                               .own_urls = slice_str("u"),
                               .urls = slice_str("v"),
                               .start = slice_str("m")};
}

/* The target has had a page from a sealed source. Its purges take no time. */
static enum shard_refusal take(enum shard_step_kind kind, uint64_t partner, uint64_t id)
{
    const struct shard_step step = step_of(kind, partner, id);
    kv_version version = EPOCH + 1;
    enum shard_refusal refusal = shard_take(map, &step, SEALED, &version);
    if (map->move.state == MOVE_PURGING)
        shard_purged(map);
    return refusal;
}

static void begin(void)
{
    mem_free(map);
    map = shard_map_new();
    must(take(SHARD_EXPECT, SOURCE, MOVE_ID) == SHARD_TAKEN);
}

static void test_dropped_move(void)
{
    begin();
    is_u64(take(SHARD_EXPECT, SOURCE, MOVE_ID), SHARD_TAKEN,
           "a running move may be expected again");
    must(take(SHARD_DROP, SOURCE, MOVE_ID) == SHARD_TAKEN);
    is_u64(take(SHARD_EXPECT, SOURCE, MOVE_ID), SHARD_LATE, "a dropped move is not expected again");
    is_u64(take(SHARD_EXPECT, OTHER, MOVE_ID), SHARD_TAKEN, "another source may use its id");
}

/* The range comes, and goes on to another cluster, so the record of the first move is gone. */
static void test_completed_move(void)
{
    begin();
    must(take(SHARD_OPEN, SOURCE, MOVE_ID) == SHARD_TAKEN);
    must(take(SHARD_OFFER, OTHER, 0) == SHARD_TAKEN);
    const uint64_t id = map->move.id;
    must(take(SHARD_SEAL, OTHER, id) == SHARD_TAKEN);
    struct shard_step give = step_of(SHARD_GIVE, OTHER, id);
    kv_version version = id + 1;
    give.sealed = map->move.sealed;
    must(shard_take(map, &give, 0, &version) == SHARD_TAKEN);
    must(take(SHARD_RELEASE, OTHER, id) == SHARD_TAKEN);
    is_u64(take(SHARD_EXPECT, SOURCE, MOVE_ID), SHARD_LATE,
           "a completed move is not expected again");
    is_u64(take(SHARD_EXPECT, OTHER, version + 1), SHARD_TAKEN,
           "a later move brings the range back");
}

/* Two sources can have the same versions, and therefore moves with the same id and seal. */
static void test_same_id(enum shard_step_kind kind)
{
    begin();
    must(take(SHARD_DROP, SOURCE, MOVE_ID) == SHARD_TAKEN);
    must(take(SHARD_EXPECT, OTHER, MOVE_ID) == SHARD_TAKEN);
    ok(take(kind, SOURCE, MOVE_ID) == SHARD_LATE && map->move.state == MOVE_INCOMING,
       "a late %s does not fit the move of another source", shard_step_names[kind]);
    is_u64(take(kind, OTHER, MOVE_ID), SHARD_TAKEN, "the %s of that move does",
           shard_step_names[kind]);
}

/* ---- the state of a source ---- */

static struct kv_rig rig;

static struct shard_side side_now(void)
{
    struct shard_position at;
    struct shard_side side;
    must(state_shard_side(rig.state, &side, &at, nullptr) == 0);
    return side;
}

static void apply(enum shard_step_kind kind, bool forced)
{
    const struct shard_move *move = &side_now().map->move;
    struct shard_step step = step_of(kind, TARGET, move->id);
    struct buf encoded;
    step.self.lo = SOURCE;
    step.sealed = move->sealed;
    step.forced = forced;
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    must(shard_step_append(&encoded, &step) == 0);
    must(kv_rig_apply(&rig,
                      (struct command){COMMAND_SHARD, .shard = slice_of(encoded.data, encoded.len)})
             .status == 0);
    buf_release(&encoded);
}

static void offer(void)
{
    const struct state_options options = kv_rig_options();
    kv_rig_init(&rig, &options);
    kv_pair_write(&rig, "upgrade");
    apply(SHARD_OFFER, false);
}

static void test_leases(void)
{
    offer();
    must(kv_pair_write(&rig, "at=1000 put apple 1 ttl=1000; put pear 1 ttl=1000").status == 0);
    apply(SHARD_SEAL, false);
    kv_pair_write(&rig, "at=10000 tick");
    is_u64(kv_rig_version(&rig, "apple"), 0, "a lease outside a sealed range ends");
    ok(kv_rig_version(&rig, "pear") > 0, "a lease in a sealed range does not end");
    apply(SHARD_THAW, false);
    kv_pair_write(&rig, "at=14900 tick");
    ok(kv_rig_version(&rig, "pear") > 0, "its holder has five seconds after the seal");
    kv_pair_write(&rig, "at=16000 tick");
    is_u64(kv_rig_version(&rig, "pear"), 0, "then the lease ends");
    kv_rig_release(&rig);
}

/* Returns the source's next step if its target has caught up. */
static enum shard_step_kind next_step(void)
{
    const struct shard_side source = side_now();
    mem_free(map);
    map = shard_map_new();
    must(take(SHARD_EXPECT, SOURCE, source.map->move.id) == SHARD_TAKEN);
    return shard_next(&source, &(struct shard_side){map, .catalog = 1, .current = true}).kind;
}

static void test_crossings(void)
{
    offer();
    kv_pair_write(&rig, "put pear 1; put quince 1");
    is_u64(next_step(), SHARD_SEAL, "a write on one side of the border does not hold up the move");
    kv_pair_write(&rig, "put apple 1; put pear 2");
    is_u64(next_step(), SHARD_NO_STEP, "a write across the border holds up the move");
    apply(SHARD_OFFER, true);
    is_u64(next_step(), SHARD_SEAL, "the operator can force it");
    kv_rig_release(&rig);
}

int main(void)
{
    test_dropped_move();
    test_completed_move();
    test_same_id(SHARD_OPEN);
    test_same_id(SHARD_DROP);
    test_leases();
    test_crossings();
    mem_free(map);
    return done();
}
