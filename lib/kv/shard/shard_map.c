/* Looks keys up in the map of shards, and merges maps. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard_map_internal.h"
#include "lib/kv/state.h"

bool key_range_has(struct key_range range, struct slice key)
{
    return slice_compare(key, range.low) >= 0 &&
           (range.high.len == 0 || slice_compare(key, range.high) < 0);
}

void shard_border_set(struct shard_border *b, struct slice key)
{
    ASSERT(key.len <= sizeof(b->data));
    b->len = (uint16_t)key.len;
    if (key.len > 0)
        memmove(b->data, key.data, key.len);
}

struct shard_map *shard_map_new(void)
{
    struct shard_map *map = mem_alloc(sizeof(*map));
    memset(map, 0, offsetof(struct shard_map, rows));
    return map;
}

void shard_map_copy(struct shard_map *to, const struct shard_map *from)
{
    memcpy(to, from, offsetof(struct shard_map, rows) + from->row_count * sizeof(*from->rows));
    memcpy(to->clusters, from->clusters, from->cluster_count * sizeof(*from->clusters));
}

/* ---- lookups ---- */

const struct shard_row *shard_row_of(const struct shard_map *map, struct slice key)
{
    uint32_t low = 0, high = map->row_count;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (slice_compare(shard_key(&map->rows[middle].start), key) <= 0)
            low = middle;
        else
            high = middle;
    }
    return &map->rows[low];
}

const struct shard_row *shard_row_below(const struct shard_map *map, struct slice key)
{
    if (key.len == 0)
        return &map->rows[map->row_count - 1];
    const struct shard_row *row = shard_row_of(map, key);
    return slice_compare(shard_key(&row->start), key) == 0 ? row - 1 : row;
}

static bool is_last(const struct shard_map *map, const struct shard_row *row)
{
    return row + 1 == map->rows + map->row_count;
}

struct key_range shard_row_range(const struct shard_map *map, const struct shard_row *row)
{
    return (struct key_range){shard_key(&row->start),
                              is_last(map, row) ? slice_of(nullptr, 0) : shard_key(&row[1].start)};
}

struct key_range shard_run_of(const struct shard_map *map, const struct shard_row *row)
{
    const struct shard_row *first = row, *last = row;
    while (first > map->rows && digest_equal(first[-1].owner, row->owner))
        first--;
    while (!is_last(map, last) && digest_equal(last[1].owner, row->owner))
        last++;
    return (struct key_range){shard_key(&first->start), shard_row_range(map, last).high};
}

const struct shard_cluster *shard_cluster_of(const struct shard_map *map, struct digest id)
{
    for (uint32_t i = 0; i < map->cluster_count; i++)
        if (digest_equal(map->clusters[i].id, id))
            return &map->clusters[i];
    return nullptr;
}

/* ---- ownership ---- */

bool shard_is_owner(const struct shard_map *map, struct digest id)
{
    for (uint32_t i = 0; i < map->row_count; i++)
        if (digest_equal(map->rows[i].owner, id))
            return true;
    return false;
}

bool shard_owns_row(const struct shard_map *map, const struct shard_row *row)
{
    return !map->detached && digest_equal(row->owner, map->self);
}

kv_version shard_last_arrival(const struct shard_map *map)
{
    kv_version epoch = STATE_FIRST_VERSION;
    for (uint32_t i = 0; i < map->row_count; i++)
        if (shard_owns_row(map, &map->rows[i]) && epoch < map->rows[i].epoch)
            epoch = map->rows[i].epoch;
    return epoch;
}

bool shard_owns(const struct shard_map *map, struct slice key)
{
    return map->revision == 0 || shard_owns_row(map, shard_row_of(map, key));
}

bool shard_serves(const struct shard_map *map, struct slice key)
{
    return shard_owns(map, key) &&
           !(map->move.state == MOVE_SEALED && key_range_has(shard_move_range(&map->move), key));
}

static bool is_giving(const struct shard_map *map)
{
    return map->move.state == MOVE_OFFERED || map->move.state == MOVE_SEALED;
}

static void reach_row(struct shard_reach *r, const struct shard_row *row)
{
    bool own = shard_owns_row(r->map, row);
    r->own |= own;
    r->foreign |= !own;
    if (own && r->epoch < row->epoch)
        r->epoch = row->epoch;
}

void shard_reach_key(struct shard_reach *r, struct slice key)
{
    reach_row(r, shard_row_of(r->map, key));
    if (is_giving(r->map))
        *(key_range_has(shard_move_range(&r->map->move), key) ? &r->moves : &r->stays) = true;
}

/* Returns whether a range that ends at `high` has keys at or above `key`. */
static bool ends_after(struct slice high, struct slice key)
{
    return high.len == 0 || slice_compare(high, key) > 0;
}

void shard_reach_range(struct shard_reach *r, struct key_range range)
{
    const struct key_range moving = shard_move_range(&r->map->move);
    shard_reach_key(r, range.low);
    if (!ends_after(range.high, range.low))
        return;
    const struct shard_row *last = shard_row_below(r->map, range.high);
    for (const struct shard_row *row = shard_row_of(r->map, range.low); row <= last; row++)
        reach_row(r, row);
    if (!is_giving(r->map))
        return;
    r->moves |= ends_after(range.high, moving.low) && ends_after(moving.high, range.low);
    r->stays |= moving.high.len > 0 && ends_after(range.high, moving.high);
}

int shard_verdict(const struct shard_reach *r, bool writes)
{
    if (r->foreign)
        return r->own ? ERR_CROSS_SHARD : ERR_WRONG_SHARD;
    return writes && r->moves && r->map->move.state == MOVE_SEALED ? ERR_MOVING : 0;
}

/* ---- changes ---- */

/* Returns the position of the row that begins at `key`, which it makes if necessary. */
static uint32_t split_at(struct shard_map *map, struct slice key)
{
    uint32_t i = (uint32_t)(shard_row_of(map, key) - map->rows);
    if (slice_compare(shard_key(&map->rows[i].start), key) == 0)
        return i;
    ASSERT(map->row_count < SHARD_ROWS_MAX);
    memmove(&map->rows[i + 1], &map->rows[i], (map->row_count++ - i) * sizeof(*map->rows));
    shard_border_set(&map->rows[i + 1].start, key);
    return i + 1;
}

static bool is_new_border(const struct shard_map *map, const struct shard_border *b)
{
    return slice_compare(shard_key(&shard_row_of(map, shard_key(b))->start), shard_key(b)) != 0;
}

bool shard_map_has_space(const struct shard_map *map)
{
    const struct shard_move *move = &map->move;
    return move->state == MOVE_GIVEN || move->state == MOVE_IDLE || move->state == MOVE_PURGING ||
           map->row_count + is_new_border(map, &move->start) + is_new_border(map, &move->end) <=
               SHARD_ROWS_MAX;
}

bool shard_map_allows_move(const struct shard_map *map)
{
    const struct shard_move *move = &map->move;
    const struct key_range range = shard_move_range(move);
    uint32_t joined = (uint32_t)(shard_row_below(map, range.high) - shard_row_of(map, range.low));
    uint32_t rows =
        map->row_count - joined + is_new_border(map, &move->start) + is_new_border(map, &move->end);
    uint32_t owners = 0;
    for (uint32_t i = 0; i < map->cluster_count; i++)
        owners += shard_is_owner(map, map->clusters[i].id);
    return (rows <= SHARD_RANGES_LIMIT || rows <= map->row_count) &&
           (owners < SHARD_OWNERS_LIMIT || shard_is_owner(map, move->partner));
}

void shard_map_assign(struct shard_map *map, struct key_range range, const struct shard_row *row)
{
    uint32_t first = split_at(map, range.low);
    uint32_t end = range.high.len > 0 ? split_at(map, range.high) : map->row_count;
    map->rows[first] = *row;
    shard_border_set(&map->rows[first].start, range.low);
    memmove(&map->rows[first + 1], &map->rows[end], (map->row_count - end) * sizeof(*map->rows));
    map->row_count -= end - first - 1;
}

static bool is_needed(const struct shard_map *map, struct digest id, bool formers)
{
    bool needed = digest_equal(id, map->self) || digest_equal(id, map->move.partner);
    for (uint32_t i = 0; i < map->row_count && !needed; i++)
        needed = digest_equal(id, map->rows[i].owner) ||
                 (formers && digest_equal(id, map->rows[i].former));
    return needed;
}

static void forget_clusters(struct shard_map *map, bool keep_formers)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < map->cluster_count; i++)
        if (is_needed(map, map->clusters[i].id, keep_formers))
            memmove(&map->clusters[kept++], &map->clusters[i], sizeof(*map->clusters));
    map->cluster_count = kept;
}

bool shard_map_address(struct shard_map *map, struct digest id, kv_version stamp, struct slice urls)
{
    const struct shard_cluster *known = shard_cluster_of(map, id);
    if (!known) {
        forget_clusters(map, true);
        if (map->cluster_count == SHARD_CLUSTERS_MAX)
            forget_clusters(map, false);
        if (map->cluster_count == SHARD_CLUSTERS_MAX)
            return false;
        known = &map->clusters[map->cluster_count++];
    }
    struct shard_cluster *c = &map->clusters[known - map->clusters];
    ASSERT(urls.len < sizeof(c->urls));
    c->id = id;
    c->stamp = stamp;
    memcpy(c->urls, urls.data, urls.len);
    c->urls[urls.len] = '\0';
    return true;
}

static bool is_same_row(const struct shard_row *a, const struct shard_row *b)
{
    return a->epoch == b->epoch && digest_equal(a->owner, b->owner) &&
           a->former_epoch == b->former_epoch && digest_equal(a->former, b->former);
}

/* Sets the rows of `out` to the newer of the two for each key. Returns false if none of theirs is, or if they do
 * not fit. */
static bool merge_rows(struct shard_map *out, const struct shard_map *mine,
                       const struct shard_map *theirs)
{
    struct slice key = slice_of(nullptr, 0);
    bool news = false;
    out->row_count = 0;
    do {
        const struct shard_row *a = shard_row_of(mine, key), *b = shard_row_of(theirs, key);
        const struct slice a_end = shard_row_range(mine, a).high,
                           b_end = shard_row_range(theirs, b).high;
        bool newer = b->epoch > a->epoch && !digest_equal(b->owner, mine->self);
        out->detached |= newer && digest_equal(a->owner, mine->self);
        news |= newer;
        if (out->row_count == 0 || !is_same_row(&out->rows[out->row_count - 1], newer ? b : a)) {
            if (out->row_count == SHARD_ROWS_MAX)
                return false;
            out->rows[out->row_count] = *(newer ? b : a);
            shard_border_set(&out->rows[out->row_count++].start, key);
        }
        key = b_end.len > 0 && ends_after(a_end, b_end) ? b_end : a_end;
    } while (key.len > 0);
    return news && shard_map_has_space(out);
}

/* A former owner gets only a free place. If it displaced others, full maps would teach each other for ever. */
static bool wants_address(struct shard_map *map, struct digest id)
{
    if (!is_needed(map, id, true))
        return false;
    forget_clusters(map, true);
    return is_needed(map, id, map->cluster_count < SHARD_CLUSTERS_MAX);
}

bool shard_map_learn(struct shard_map *map, const struct shard_map *theirs)
{
    if (map->detached || theirs->detached || !digest_equal(map->store, theirs->store))
        return false;
    struct shard_map *merged = shard_map_new();
    shard_map_copy(merged, map);
    bool news = merge_rows(merged, map, theirs);
    if (!news)
        shard_map_copy(merged, map);
    for (uint32_t i = 0; i < theirs->cluster_count; i++) {
        const struct shard_cluster *c = &theirs->clusters[i],
                                   *known = shard_cluster_of(merged, c->id);
        if (!digest_equal(c->id, map->self) &&
            (known ? c->stamp > known->stamp : wants_address(merged, c->id)))
            news |= shard_map_address(merged, c->id, c->stamp, slice_str(c->urls));
    }
    news = news && shard_map_valid(merged);
    if (news)
        shard_map_copy(map, merged);
    mem_free(merged);
    return news;
}

/* ---- checks ---- */

bool shard_urls_valid(struct slice urls)
{
    return urls.len < SHARD_URLS_BYTES && mirror_urls_valid(urls);
}

struct slice shard_urls_cut(struct slice urls)
{
    const uint8_t *comma =
        urls.len < SHARD_URLS_BYTES ? nullptr : memrchr(urls.data, ',', SHARD_URLS_BYTES);
    return urls.len < SHARD_URLS_BYTES
               ? urls
               : slice_of(urls.data, comma ? (size_t)(comma - urls.data) : 0);
}

static bool is_move_valid(const struct shard_map *map)
{
    const struct shard_move *move = &map->move;
    const struct key_range range = shard_move_range(move);
    if (move->state >= MOVE_STATES || move->outcome >= MOVE_OUTCOMES)
        return false;
    return move->state == MOVE_IDLE || move->state == MOVE_PURGING ||
           (move->id > 0 && shard_cluster_of(map, move->partner) &&
            !digest_equal(move->partner, map->self) && ends_after(range.high, range.low) &&
            move->gives == (move->state != MOVE_INCOMING) && shard_map_has_space(map));
}

bool shard_map_valid(const struct shard_map *map)
{
    if (map->revision == 0 || map->row_count == 0 || map->rows[0].start.len > 0 ||
        !shard_cluster_of(map, map->self) || !is_move_valid(map))
        return false;
    for (uint32_t i = 0; i < map->row_count; i++) {
        const struct shard_row *row = &map->rows[i];
        if (!shard_cluster_of(map, row->owner) || row->epoch > SHARD_NUMBER_MAX ||
            (i > 0 && slice_compare(shard_key(&row[-1].start), shard_key(&row->start)) >= 0))
            return false;
    }
    for (uint32_t i = 0; i < map->cluster_count; i++)
        if (shard_cluster_of(map, map->clusters[i].id) != &map->clusters[i] ||
            !shard_urls_valid(slice_str(map->clusters[i].urls)))
            return false;
    return true;
}
