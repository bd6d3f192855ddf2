/* The counts of blocks of keys; see tally.h. */
#include "lib/kv/tally.h"

#include <string.h>

#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/state_internal.h"

enum {
    TALLIES_MAX = 64,
    TALLIES_BYTES = 8 << 20,
    TALLY_BYTES = 1 << 20, /* beyond this, the blocks of a new tally are merged in pairs */
    UNEVEN = 8, /* a count that begins in a block which has grown this much scans again */
    /* A correction is given up once it has cost as much as a scan of the range twice over. An event of the range
     * costs more than one that is only passed, because its former row may have to be looked up. */
    EFFORT_PER_KEY = 4,
    EFFORT_PER_CHANGE = 8,
};

struct block {
    uint32_t key_at, key_len; /* its start, in tally.keys */
    uint64_t count;
};

struct tally {
    kv_version version;
    uint64_t shard_revision, begun; /* keys change without events only where these do */
    uint64_t stride;                /* the keys in a block when it was made */
    uint64_t used;
    size_t high_len; /* the end of the range is at the beginning of `keys` */
    struct buf keys, blocks;
};

struct tallies {
    struct tally *kept[TALLIES_MAX];
    size_t count;
    uint64_t uses;
};

/* ---- one tally ---- */

static struct block *blocks_of(const struct tally *t)
{
    return (void *)t->blocks.data;
}

static size_t block_count(const struct tally *t)
{
    return t->blocks.len / sizeof(struct block);
}

static struct slice start_of(const struct tally *t, size_t block)
{
    return slice_of(t->keys.data + blocks_of(t)[block].key_at, blocks_of(t)[block].key_len);
}

static struct slice high_of(const struct tally *t)
{
    return slice_of(t->keys.data, t->high_len);
}

static size_t bytes_of(const struct tally *t)
{
    return t->keys.len + t->blocks.len;
}

/* The key must not precede the first block. */
static size_t block_of(const struct tally *t, struct slice key)
{
    size_t low = 0, high = block_count(t);
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        *(slice_compare(start_of(t, middle), key) <= 0 ? &low : &high) = middle;
    }
    return low;
}

static uint64_t sum_from(const struct tally *t, size_t block)
{
    uint64_t sum = 0;
    for (; block < block_count(t); block++)
        sum += blocks_of(t)[block].count;
    return sum;
}

static void add_block(struct tally *t, struct slice start, uint64_t count)
{
    const struct block b = {(uint32_t)t->keys.len, (uint32_t)start.len, count};
    buf_append(&t->keys, start.data, start.len);
    buf_append(&t->blocks, &b, sizeof(b));
}

/* Returns one like `model`, but without blocks. */
static struct tally *tally_new(const struct tally *model, struct slice high)
{
    struct tally *t = mem_dup(model, sizeof(*t));
    buf_init(&t->keys, 2 * (size_t)TALLY_BYTES);
    buf_init(&t->blocks, 2 * (size_t)TALLY_BYTES);
    buf_append(&t->keys, high.data, high.len);
    buf_reserve(&t->keys, 1); /* so that even an empty bound has an address */
    t->high_len = high.len;
    return t;
}

static void tally_free(struct tally *t)
{
    if (!t)
        return;
    buf_release(&t->keys);
    buf_release(&t->blocks);
    mem_free(t);
}

/* Each `group` blocks become one. */
static struct tally *tally_copy(const struct tally *t, size_t group)
{
    struct tally *copy = tally_new(t, high_of(t));
    copy->stride *= group;
    for (size_t i = 0; i < block_count(t); i++) {
        if (i % group == 0)
            add_block(copy, start_of(t, i), 0);
        blocks_of(copy)[i / group].count += blocks_of(t)[i].count;
    }
    return copy;
}

/* ---- the set ---- */

struct tallies *tallies_new(void)
{
    return mem_zalloc(sizeof(struct tallies));
}

void tallies_free(struct tallies *all)
{
    for (size_t i = 0; i < all->count; i++)
        tally_free(all->kept[i]);
    mem_free(all);
}

/* Takes the tally, and drops those that were used least recently. */
static void keep(struct tallies *all, struct tally *t)
{
    for (;;) {
        size_t bytes = bytes_of(t), oldest = 0;
        for (size_t i = 0; i < all->count; i++) {
            bytes += bytes_of(all->kept[i]);
            oldest = all->kept[i]->used < all->kept[oldest]->used ? i : oldest;
        }
        if (all->count < TALLIES_MAX && bytes <= TALLIES_BYTES)
            break;
        tally_free(all->kept[oldest]);
        all->kept[oldest] = all->kept[--all->count];
    }
    t->used = ++all->uses;
    all->kept[all->count++] = t;
}

static uint64_t distance(kv_version a, kv_version b)
{
    return a > b ? a - b : b - a;
}

/* A shard may have got a part of the range since an earlier version, without its events. */
static bool is_correctable(const struct tally *t, const struct state_header *h, kv_version to)
{
    return t->shard_revision == h->shard_revision && t->begun == h->history_start &&
           (t->version < to || h->shard_revision == 0) &&
           distance(t->version, to) <= EFFORT_PER_KEY * sum_from(t, 0);
}

static bool covers(const struct tally *t, const struct counter *c)
{
    if (slice_compare(high_of(t), c->high) != 0 || slice_compare(c->low, start_of(t, 0)) < 0)
        return false;
    size_t block = block_of(t, c->low);
    return slice_compare(start_of(t, block), c->low) == 0 ||
           (c->ascends && blocks_of(t)[block].count <= UNEVEN * t->stride);
}

static struct tally *nearest(const struct counter *c, const struct state *s)
{
    struct tally *best = nullptr;
    for (size_t i = 0; i < c->all->count; i++) {
        struct tally *t = c->all->kept[i];
        if ((!best || distance(t->version, c->version) < distance(best->version, c->version)) &&
            covers(t, c) && t->version <= state_version(s) &&
            (t->version == c->version || is_correctable(t, &s->header, c->version)))
            best = t;
    }
    return best;
}

/* ---- a count ---- */

static void rely_on(struct counter *c, const struct tally *t)
{
    size_t block = block_of(t, c->low);
    c->known = slice_compare(start_of(t, block), c->low) == 0;
    if (c->known) {
        c->count = sum_from(t, block);
    } else if (block + 1 < block_count(t)) {
        const struct slice border = start_of(t, block + 1);
        buf_append(&c->border, border.data, border.len);
        c->rest = sum_from(t, block + 1);
    }
}

static void begin_draft(struct counter *c, const struct state *s)
{
    if (!c->ascends)
        return;
    c->draft =
        tally_new(&(struct tally){c->version, s->header.shard_revision, s->header.history_start,
                                  .stride = s->options.tally_stride},
                  c->high);
    add_block(c->draft, c->low, 0);
}

void counter_begin(struct counter *c, struct tallies *all, const struct state *s, struct slice low,
                   struct slice high, kv_version version, bool ascends)
{
    counter_release(c);
    *c = (struct counter){
        .all = all, .low = low, .high = high, .version = version, .ascends = ascends};
    buf_init(&c->border, LIMIT_KEY_BYTES);
    struct tally *t = nearest(c, s);
    if (!t) {
        begin_draft(c, s);
        return;
    }
    t->used = ++all->uses;
    if (t->version == version) {
        rely_on(c, t);
        return;
    }
    c->draft = tally_copy(t, 1);
    c->effort_left = EFFORT_PER_KEY * sum_from(t, 0);
    c->at = mem_zalloc(sizeof(*c->at));
    c->at->version = (t->version < version ? t->version : version) + 1;
}

static kv_version last_corrected(const struct counter *c)
{
    return c->draft->version > c->version ? c->draft->version : c->version;
}

static void spend(struct counter *c, uint64_t effort)
{
    c->effort_left -= effort < c->effort_left ? effort : c->effort_left;
}

static unsigned wants(void *counter, struct slice key)
{
    struct counter *c = counter;
    if (c->at->version > last_corrected(c))
        return EVENT_KEY; /* so that it can pause */
    spend(c, 1);
    bool inside = slice_compare(key, start_of(c->draft, 0)) >= 0 &&
                  (c->high.len == 0 || slice_compare(key, c->high) < 0);
    return inside ? EVENT_ROW : EVENT_SKIP;
}

static bool correct(void *counter, const struct event *e)
{
    struct counter *c = counter;
    if (e->row.version > last_corrected(c))
        return false;
    uint64_t gain = (uint64_t)!e->deleted - (e->former.version > 0); /* modulo 2^64 */
    blocks_of(c->draft)[block_of(c->draft, e->row.key)].count +=
        c->draft->version < c->version ? gain : -gain;
    spend(c, EFFORT_PER_CHANGE);
    return true;
}

int counter_prepare(struct counter *c, struct state *s, struct err *err)
{
    const struct event_reader reader = {c, wants, correct, tuning_default.tally_events};
    if (!c->at)
        return 0;
    const bool trimmed = c->at->version <= s->header.floor;
    if (trimmed)
        MARK(TALLY_TRIMMED);
    bool possible = !trimmed && c->draft->begun == s->header.history_start &&
                    c->draft->shard_revision == s->header.shard_revision;
    int code = possible ? state_events(s, c->at, &reader, err) : 0;
    if (code != 0)
        return code;
    bool done = possible && c->at->version > last_corrected(c);
    if (!done && possible && c->effort_left > 0)
        return ERR_AGAIN;
    struct tally *t = c->draft;
    mem_free(c->at);
    c->at = nullptr;
    c->draft = nullptr;
    if (done && covers(t, c)) {
        t->version = c->version;
        keep(c->all, t);
        rely_on(c, t);
    } else {
        tally_free(t);
        begin_draft(c, s);
    }
    return 0;
}

void counter_reach(struct counter *c, struct slice key)
{
    if (!c->known && c->border.len > 0 &&
        slice_compare(key, slice_of(c->border.data, c->border.len)) >= 0) {
        c->count += c->rest;
        c->known = true;
    }
}

void counter_pass(struct counter *c, struct slice key)
{
    struct tally *t = c->draft;
    c->count += !c->known;
    if (!t)
        return;
    if (bytes_of(t) > TALLY_BYTES) {
        c->draft = tally_copy(t, 2);
        tally_free(t);
        t = c->draft;
    }
    if (blocks_of(t)[block_count(t) - 1].count >= t->stride)
        add_block(t, key, 0);
    blocks_of(t)[block_count(t) - 1].count++;
}

/* Counting one block again costs less than displacing another range's tally. */
void counter_end(struct counter *c)
{
    c->known = true;
    if (c->draft && block_count(c->draft) > 1) {
        keep(c->all, c->draft);
        c->draft = nullptr;
    }
}

size_t counter_bytes(const struct counter *c)
{
    return c->draft ? bytes_of(c->draft) : 0;
}

void counter_release(struct counter *c)
{
    tally_free(c->draft);
    mem_free(c->at);
    buf_release(&c->border);
    *c = (struct counter){};
}
