/* See shard_adopt.h. */
#include "lib/kv/shard/shard_adopt.h"

#include "lib/base/mem.h"

const char *const shard_adoption_names[] = {"", "none", "begun", "lacks_users"};

enum shard_adoption shard_adoption_of(const struct state_header *h)
{
    if (h->detached)
        return ADOPTION_NONE;
    return h->adopting ? ADOPTION_BEGUN : h->lacks_users ? ADOPTION_LACKS_USERS : ADOPTION_NONE;
}

/* A store that is restored as a whole takes a new id, but its shards may need the earlier backups again. */
static enum shard_refusal join_store(struct shard_map *map, const struct shard_step *step,
                                     kv_version *version)
{
    const struct digest before = map->store;
    struct shard_map *given = shard_map_new();
    if (shard_map_decode(step->data, given))
        map->store = given->store;
    mem_free(given);
    enum shard_refusal refusal = shard_take(map, step, 0, version);
    if (refusal != SHARD_TAKEN)
        map->store = before;
    return refusal;
}

enum shard_refusal shard_take_staged(struct state_header *h, struct shard_map *map,
                                     const struct shard_step *step, kv_version sealed,
                                     kv_version *version)
{
    if (step->revision > 0 && step->revision != map->revision)
        return SHARD_OUTDATED;
    const bool returns = step->kind == SHARD_ADOPT && !step->forced,
               begins = step->kind == SHARD_ADOPT && step->stage == SHARD_STAGE_BEGIN,
               ends = step->kind == SHARD_LEARN && step->stage == SHARD_STAGE_END;
    enum shard_refusal refusal =
        returns && begins ? join_store(map, step, version) : shard_take(map, step, sealed, version);
    /* Hints without news still count as a change, which outdates the survey of a rival command. */
    if (refusal == SHARD_LATE && step->kind == SHARD_LEARN && map->revision > 0 &&
        (step->revision > 0 || ends)) {
        map->revision++;
        refusal = SHARD_TAKEN;
    }
    if (refusal == SHARD_TAKEN && (returns || begins || ends))
        h->adopting = begins;
    return refusal;
}
