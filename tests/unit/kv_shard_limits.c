/* The maps of stores that have reached the limits on ranges and shards. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/shard/shard_map_internal.h"
#include "tests/unit/tap.h"

#define URL slice_str("http://shard.example")

enum { NEWCOMER = 1000, FORMER = 2000 };

static struct digest id_of(uint32_t number)
{
    return (struct digest){1, number};
}

/* Returns the map of cluster `self`. The borders are "", "001", "002" and so on. Cluster N owns
 * row N, and the last cluster also owns all further rows. */
static struct shard_map *store(uint32_t self, uint32_t rows, uint32_t owners)
{
    struct shard_map *map = shard_map_new();
    char key[16];
    map->revision = 1;
    map->store = id_of(0);
    map->self = id_of(self);
    map->row_count = rows;
    for (uint32_t i = 0; i < rows; i++) {
        map->rows[i] =
            (struct shard_row){.owner = id_of(i < owners ? i : owners - 1), .epoch = i + 1};
        snprintf(key, sizeof(key), "%03u", i);
        shard_border_set(&map->rows[i].start, slice_str(i > 0 ? key : ""));
    }
    for (uint32_t i = 0; i < owners; i++)
        must(shard_map_address(map, id_of(i), 1, URL));
    must(shard_map_valid(map));
    return map;
}

/* Takes the source's steps of a move, and returns false if the limits forbid it. */
static bool give(struct shard_map *map, const char *start, const char *end, uint32_t target)
{
    static kv_version version = 10000;
    struct shard_step step = {SHARD_OFFER,          .self = map->self, .partner = id_of(target),
                              .own_urls = URL,      .urls = URL,       .start = slice_str(start),
                              .end = slice_str(end)};
    step.id = step.sealed = ++version;
    enum shard_refusal refusal = shard_take(map, &step, 0, &version);
    if (refusal == SHARD_MAP_FULL)
        return false;
    must(refusal == SHARD_TAKEN);
    step.kind = SHARD_SEAL;
    must(shard_take(map, &step, 0, &version) == SHARD_TAKEN);
    step.kind = SHARD_GIVE;
    must(shard_take(map, &step, 0, &version) == SHARD_TAKEN);
    shard_purged(map);
    return true;
}

static void test_refusals(void)
{
    struct shard_map *map = store(63, 255, 64);
    ok(!give(map, "100", "101", NEWCOMER), "the 65th shard is refused");
    ok(!give(map, "100a", "100b", 0), "and so is the 257th range");
    ok(give(map, "100a", "101", 0) && map->row_count == 256, "but not the 256th");
    ok(give(map, "200a", "", 0) && map->row_count == 203,
       "a move that joins ranges may have a new border");
    mem_free(map);
}

static void test_concurrent_moves(void)
{
    struct shard_map *map = store(62, 254, 63);
    char start[16], end[16];
    bool learned = true;
    for (uint32_t i = 0; i < 62; i++) {
        struct shard_map *other = store(i, 254, 63);
        snprintf(start, sizeof(start), "%03ua", i);
        snprintf(end, sizeof(end), "%03ub", i);
        must(give(other, start, end, NEWCOMER + i));
        learned &= shard_map_learn(map, other);
        mem_free(other);
    }
    ok(learned && map->row_count == 254 + 2 * 62 && map->cluster_count == 63 + 62,
       "a map holds the moves that all other shards have begun just below the limits");
    ok(!give(map, "100a", "101", 0), "the store then grows no further");
    ok(give(map, "100", "102", 0), "but can shrink");
    mem_free(map);
}

/* Returns a full map, which has the addresses of the former owners of the rows from `first` on. */
static struct shard_map *with_formers(uint32_t self, uint32_t first)
{
    struct shard_map *map = store(self, SHARD_ROWS_MAX, 2);
    for (uint32_t i = 0; i < map->row_count; i++)
        map->rows[i].former = id_of(FORMER + i);
    for (uint32_t i = first; map->cluster_count < SHARD_CLUSTERS_MAX; i++)
        must(shard_map_address(map, id_of(FORMER + i), 1, URL));
    return map;
}

static void test_former_owners(void)
{
    struct shard_map *a = with_formers(0, 0), *b = with_formers(1, SHARD_CLUSTERS_MAX);
    ok(!shard_map_learn(a, b), "a former owner is no news to a full map");
    a->cluster_count--;
    ok(shard_map_learn(a, b) && !shard_map_learn(a, b), "it takes a free place");
    must(give(b, "100", "101", NEWCOMER));
    ok(shard_map_learn(a, b) && shard_cluster_of(a, id_of(NEWCOMER)), "an owner displaces it");
    mem_free(a);
    mem_free(b);
}

static void test_largest_encoding(void)
{
    struct shard_map *map = mem_zalloc(sizeof(*map));
    struct buf out;
    map->move.start.len = map->move.end.len = SHARD_BORDER_BYTES;
    while (map->row_count < SHARD_ROWS_MAX)
        map->rows[map->row_count++].start.len = SHARD_BORDER_BYTES;
    while (map->cluster_count < SHARD_CLUSTERS_MAX)
        memset(map->clusters[map->cluster_count++].urls, 'x', SHARD_URLS_BYTES - 1);
    buf_init(&out, SHARD_MAP_BYTES_MAX);
    ok(shard_map_append(&out, map) == 0, "the largest map can be encoded");
    buf_release(&out);
    mem_free(map);
}

int main(void)
{
    test_refusals();
    test_concurrent_moves();
    test_former_owners();
    test_largest_encoding();
    return done();
}
