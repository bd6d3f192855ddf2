#include "lib/policy/read_cache.h"

#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/kv/command.h"

enum {
    WAYS = 4,
    SET_SHARE = 512,  /* bytes of capacity per set */
    ITEM_SHARE = 256, /* one response may take at most 1/256 of the capacity */
    ITEM_AHEAD = 256, /* bytes of an item that are prefetched */
    KEYS_AHEAD = 64,  /* written keys whose sets are prefetched together */
};

struct item {
    uint64_t version, timestamp_ms, created, writes;
    raft_index index; /* of the state that it was read from */
    uint32_t key_len, body_len;
    bool raw;
    uint8_t bytes[]; /* the key, followed by the body */
};

struct set {
    raft_index written; /* the last entry that wrote a key of this set */
    struct item *items[WAYS];
    uint32_t tags[WAYS]; /* bits of the keys' hashes, so most mismatches need not load the item */
    uint32_t refused[2]; /* the tags of the last keys that a full cache did not admit */
};

struct place {
    struct set *set;
    uint32_t tag;
};

struct read_cache {
    size_t bytes_max;
    raft_index handed;
    /* The last entry that may write any key. Older items are dropped when they are met. */
    raft_index cleared;
    struct set *sets;
    uint64_t mask;
    uint64_t hand;         /* the set that evicts next when the cache is over its limit */
    struct place expected; /* the key of the last read_cache_expect() */
    struct read_cache_stats stats;
};

static struct place place_of(const struct read_cache *c, struct slice key)
{
    uint64_t hash = hash64(key.data, key.len, 0);
    return (struct place){&c->sets[hash & c->mask], (uint32_t)(hash >> 32)};
}

static void prefetch_set(const struct set *s)
{
    __builtin_prefetch(s);
    __builtin_prefetch(&s->tags[WAYS - 1]);
}

static size_t item_bytes(const struct item *i)
{
    return sizeof(*i) + i->key_len + i->body_len;
}

static void drop(struct read_cache *c, struct set *s, int way)
{
    if (!s->items[way])
        return;
    c->stats.bytes -= item_bytes(s->items[way]);
    mem_free(s->items[way]);
    for (; way + 1 < WAYS; way++) {
        s->items[way] = s->items[way + 1];
        s->tags[way] = s->tags[way + 1];
    }
    s->items[WAYS - 1] = nullptr;
}

static void put_first(struct set *s, struct item *i, uint32_t tag, int from)
{
    for (int way = from; way > 0; way--) {
        s->items[way] = s->items[way - 1];
        s->tags[way] = s->tags[way - 1];
    }
    s->items[0] = i;
    s->tags[0] = tag;
}

static bool is_of(const struct item *i, struct slice key)
{
    return i->key_len == key.len && memcmp(i->bytes, key.data, key.len) == 0;
}

/* ---- life cycle ---- */

struct read_cache *read_cache_new(size_t bytes_max)
{
    struct read_cache *c = mem_zalloc(sizeof(*c));
    size_t sets = 1;
    c->bytes_max = bytes_max;
    while (sets * SET_SHARE < bytes_max)
        sets *= 2;
    c->mask = sets - 1;
    c->sets = bytes_max > 0 ? mem_calloc(sets, sizeof(*c->sets)) : nullptr;
    return c;
}

void read_cache_reset(struct read_cache *c, raft_index index)
{
    c->handed = c->cleared = index;
    for (uint64_t i = 0; c->sets && i <= c->mask; i++) {
        struct set *s = &c->sets[i];
        while (s->items[0])
            drop(c, s, 0);
        s->written = 0;
    }
}

void read_cache_free(struct read_cache *c)
{
    if (c) {
        read_cache_reset(c, 0);
        mem_free(c->sets);
        mem_free(c);
    }
}

/* ---- invalidation ---- */

struct written {
    struct slice key;
    raft_index index;
    struct place place;
};

/* Written keys whose sets are being prefetched. Batching them lets the memory loads overlap. */
struct writes {
    struct read_cache *cache;
    struct written keys[KEYS_AHEAD];
    size_t count;
};

static void forget_all(struct read_cache *c, struct writes *writes)
{
    for (size_t i = 0; i < writes->count; i++) {
        const struct written *w = &writes->keys[i];
        struct set *s = w->place.set;
        s->written = w->index;
        for (int way = WAYS - 1; way >= 0; way--)
            if (s->items[way] && s->tags[way] == w->place.tag && is_of(s->items[way], w->key))
                drop(c, s, way);
    }
    writes->count = 0;
}

static void forget_soon(struct read_cache *c, struct writes *writes, struct slice key)
{
    struct place place = place_of(c, key);
    prefetch_set(place.set);
    writes->keys[writes->count++] = (struct written){key, c->handed, place};
    if (writes->count == KEYS_AHEAD)
        forget_all(c, writes);
}

static void forget_change(void *argument, const struct command_change *change)
{
    struct writes *writes = argument;
    switch (change->kind) {
    case COMMAND_CHANGES_KEY: forget_soon(writes->cache, writes, change->key); break;
    case COMMAND_CHANGES_ANY: writes->cache->cleared = writes->cache->handed; break;
    }
}

void read_cache_handed(struct read_cache *c, struct entry *const *entries, size_t count)
{
    struct writes writes;
    writes.cache = c;
    writes.count = 0;
    for (size_t i = 0; i < count; i++) {
        c->handed = entries[i]->index;
        if (c->sets)
            command_changes(entries[i], forget_change, &writes);
    }
    forget_all(c, &writes);
}

/* ---- lookups ---- */

/* CPU cache misses on the set and the item cost a twentieth of a GET, so both are prefetched.
 * Each call prefetches the set of its own key and the item of the previous key, whose set has
 * arrived by now. */
void read_cache_expect(struct read_cache *c, struct slice key)
{
    const struct place before = c->expected;
    if (!c->sets)
        return;
    c->expected = place_of(c, key);
    prefetch_set(c->expected.set);
    for (int way = 0; before.set && way < WAYS; way++)
        if (before.set->items[way] && before.set->tags[way] == before.tag)
            for (uintptr_t at = 0; at < ITEM_AHEAD; at += CACHE_LINE_BYTES)
                __builtin_prefetch((const void *)((uintptr_t)before.set->items[way] + at));
}

static void drop_cleared(struct read_cache *c, struct place p)
{
    for (int way = WAYS - 1; way >= 0; way--)
        if (p.set->items[way] && p.set->tags[way] == p.tag && p.set->items[way]->index < c->cleared)
            drop(c, p.set, way);
}

bool read_cache_find(struct read_cache *c, struct slice key, struct read_answer *a,
                     struct buf *body)
{
    if (!c->sets)
        return false;
    struct place p = place_of(c, key);
    drop_cleared(c, p);
    for (int way = 0; way < WAYS && p.set->items[way]; way++) {
        struct item *i = p.set->items[way];
        if (p.set->tags[way] == p.tag && i->raw == a->raw && is_of(i, key)) {
            put_first(p.set, i, p.tag, way);
            a->version = i->version;
            a->timestamp_ms = i->timestamp_ms;
            a->created = i->created;
            a->writes = i->writes;
            a->index = c->handed;
            c->stats.hits++;
            return buf_append(body, i->bytes + i->key_len, i->body_len) == 0;
        }
    }
    c->stats.misses++;
    return false;
}

/* Storing a response and evicting another costs more than a lookup, and is wasted if most keys are read
 * only once in a long while. A full cache therefore admits a key only when it is offered again soon. */
static bool admits(const struct read_cache *c, struct place p, size_t bytes)
{
    struct set *s = p.set;
    if ((!s->items[WAYS - 1] && c->stats.bytes + bytes <= c->bytes_max) || s->refused[0] == p.tag ||
        s->refused[1] == p.tag)
        return true;
    s->refused[1] = s->refused[0];
    s->refused[0] = p.tag;
    return false;
}

void read_cache_keep(struct read_cache *c, struct slice key, const struct read_answer *a,
                     struct slice body)
{
    struct item *i;
    if (!c->sets || a->leased || key.len + body.len > c->bytes_max / ITEM_SHARE)
        return;
    struct place p = place_of(c, key);
    if (a->index < p.set->written || a->index < c->cleared)
        return;
    drop_cleared(c, p);
    for (int way = 0; way < WAYS && p.set->items[way]; way++)
        if (p.set->tags[way] == p.tag && p.set->items[way]->raw == a->raw &&
            is_of(p.set->items[way], key))
            return; /* a concurrent read has cached it already */
    if (!admits(c, p, sizeof(*i) + key.len + body.len))
        return;
    drop(c, p.set, WAYS - 1);
    i = mem_alloc(sizeof(*i) + key.len + body.len);
    *i = (struct item){.version = a->version,
                       .timestamp_ms = a->timestamp_ms,
                       .created = a->created,
                       .writes = a->writes,
                       .index = a->index,
                       .key_len = (uint32_t)key.len,
                       .body_len = (uint32_t)body.len,
                       .raw = a->raw};
    memcpy(i->bytes, key.data, key.len);
    if (body.len > 0)
        memcpy(i->bytes + key.len, body.data, body.len);
    put_first(p.set, i, p.tag, WAYS - 1);
    c->stats.bytes += item_bytes(i);
    while (c->stats.bytes > c->bytes_max) {
        struct set *s = &c->sets[c->hand++ & c->mask];
        for (int way = WAYS - 1; way >= 0; way--) {
            if (s->items[way]) {
                drop(c, s, way);
                break;
            }
        }
    }
}

void read_cache_stats(const struct read_cache *c, struct read_cache_stats *out)
{
    *out = c->stats;
}
