/* See tombstones.h. */
#include "lib/store/state/tombstones.h"

#include <bsd/sys/endian.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"

enum { AT_FIRST_LEN = 8, AT_LAST_LEN, HEAD_BYTES };

/* The keys between two neighbouring tombstones. */
struct hole {
    size_t after;  /* the position of the first of the two */
    size_t common; /* the length of the prefix that they share */
    double rivals; /* see count_rivals */
};

struct tombstones {
    size_t count, bytes;
    uint8_t *all[TOMBSTONES_MAX + 1]; /* each is encoded */
    struct hole holes[TOMBSTONES_MAX];
    uint8_t encoded[TOMBSTONES_BYTES];
};

static struct slice first_of(const uint8_t *one)
{
    return slice_of(one + HEAD_BYTES, one[AT_FIRST_LEN]);
}

static struct slice last_of(const uint8_t *one)
{
    return slice_of(one + HEAD_BYTES + one[AT_FIRST_LEN], one[AT_LAST_LEN]);
}

static size_t bytes_of(const uint8_t *one)
{
    return (size_t)HEAD_BYTES + one[AT_FIRST_LEN] + one[AT_LAST_LEN];
}

/* Cutting never reverses the order of two keys. */
static struct slice cut(struct slice key)
{
    return slice_of(key.data, key.len < TOMBSTONE_KEY_BYTES ? key.len : TOMBSTONE_KEY_BYTES);
}

static kv_version later(kv_version a, kv_version b)
{
    return a > b ? a : b;
}

/* ---- the encoded form ---- */

bool tombstones_valid(struct slice encoded)
{
    struct slice before = {};
    for (size_t at = 0, count = 0; at < encoded.len; at += bytes_of(encoded.data + at)) {
        const uint8_t *one = encoded.data + at;
        if (++count > TOMBSTONES_MAX || encoded.len - at < HEAD_BYTES ||
            encoded.len - at < bytes_of(one) || slice_compare(before, first_of(one)) >= 0 ||
            slice_compare(first_of(one), last_of(one)) > 0)
            return false;
        before = last_of(one);
    }
    return encoded.len <= TOMBSTONES_BYTES;
}

kv_version tombstones_last(struct slice encoded, struct slice low, struct slice high)
{
    kv_version last = 0;
    for (size_t at = 0; at < encoded.len; at += bytes_of(encoded.data + at)) {
        const uint8_t *one = encoded.data + at;
        if (high.len > 0 && slice_compare(first_of(one), high) >= 0)
            break;
        if (slice_compare(last_of(one), cut(low)) >= 0)
            last = later(last, le64dec(one));
    }
    return last;
}

struct slice tombstones_all(kv_version version, uint8_t out[TOMBSTONES_ALL_BYTES])
{
    memset(out, 0xff, TOMBSTONES_ALL_BYTES);
    le64enc(out, version);
    out[AT_FIRST_LEN] = 1;
    out[AT_LAST_LEN] = TOMBSTONE_KEY_BYTES;
    out[HEAD_BYTES] = 0;
    return slice_of(out, TOMBSTONES_ALL_BYTES);
}

struct tombstones *tombstones_new(struct slice encoded)
{
    struct tombstones *t = mem_zalloc(sizeof(*t));
    while (t->bytes < encoded.len) {
        const uint8_t *one = encoded.data + t->bytes;
        t->all[t->count++] = mem_dup(one, bytes_of(one));
        t->bytes += bytes_of(one);
    }
    return t;
}

void tombstones_free(struct tombstones *t)
{
    for (size_t i = 0; t && i < t->count; i++)
        mem_free(t->all[i]);
    mem_free(t);
}

struct slice tombstones_encode(struct tombstones *t)
{
    ASSERT(t->bytes <= sizeof(t->encoded));
    for (size_t i = 0, at = 0; i < t->count; at += bytes_of(t->all[i++]))
        memcpy(t->encoded + at, t->all[i], bytes_of(t->all[i]));
    return slice_of(t->encoded, t->bytes);
}

/* ---- adding and merging ---- */

static uint8_t *make(struct tombstones *t, struct slice first, struct slice last,
                     kv_version version)
{
    uint8_t *one = mem_alloc(HEAD_BYTES + first.len + last.len);
    le64enc(one, version);
    one[AT_FIRST_LEN] = (uint8_t)first.len;
    one[AT_LAST_LEN] = (uint8_t)last.len;
    memcpy(one + HEAD_BYTES, first.data, first.len);
    memcpy(one + HEAD_BYTES + first.len, last.data, last.len);
    t->bytes += bytes_of(one);
    return one;
}

static uint8_t *merge_take(struct tombstones *t, uint8_t *a, uint8_t *b)
{
    uint8_t *both = make(t, first_of(a), last_of(b), later(le64dec(a), le64dec(b)));
    t->bytes -= bytes_of(a) + bytes_of(b);
    mem_free(a);
    mem_free(b);
    return both;
}

/* The keys form a trie, in which each node divides its share of the summary equally among its branches. The
 * branches beside a hole have the share 1 / rivals. A prefix with many deletes thus loses its own detail, and
 * not that of other prefixes. The recursion is no deeper than a key is long. */
static void count_rivals(struct hole *holes, size_t count, double rivals)
{
    size_t least = SIZE_MAX, branches = 1;
    for (size_t i = 0; i < count; i++)
        least = holes[i].common < least ? holes[i].common : least;
    for (size_t i = 0; i < count; i++)
        branches += holes[i].common == least;
    rivals *= (double)branches;
    for (size_t i = 0, begin = 0; i <= count; i++) {
        if (i < count && holes[i].common > least)
            continue;
        if (i < count)
            holes[i].rivals = rivals;
        if (i > begin)
            count_rivals(holes + begin, i - begin, rivals);
        begin = i + 1;
    }
}

static int most_rivals_first(const void *one, const void *other)
{
    const struct hole *a = one, *b = other;
    int order = (a->rivals < b->rivals) - (a->rivals > b->rivals);
    return order ? order : (a->after > b->after) - (a->after < b->after);
}

/* Closes a quarter of the holes. */
static void coarsen(struct tombstones *t)
{
    size_t holes = t->count - 1;
    bool closes[TOMBSTONES_MAX] = {};
    for (size_t i = 0; i < holes; i++) {
        const struct slice a = last_of(t->all[i]), b = first_of(t->all[i + 1]);
        size_t common = 0;
        while (common < a.len && common < b.len && a.data[common] == b.data[common])
            common++;
        t->holes[i] = (struct hole){.after = i, .common = common};
    }
    count_rivals(t->holes, holes, 1);
    qsort(t->holes, holes, sizeof(t->holes[0]), most_rivals_first);
    for (size_t i = 0; i < holes / 4; i++)
        closes[t->holes[i].after] = true;
    t->count = 1;
    for (size_t i = 0; i < holes; i++) {
        if (closes[i])
            t->all[t->count - 1] = merge_take(t, t->all[t->count - 1], t->all[i + 1]);
        else
            t->all[t->count++] = t->all[i + 1];
    }
}

void tombstones_add(struct tombstones *t, struct slice key, kv_version version)
{
    size_t at = 0;
    key = cut(key);
    for (size_t end = t->count; at < end;) {
        size_t middle = at + (end - at) / 2;
        if (slice_compare(last_of(t->all[middle]), key) < 0)
            at = middle + 1;
        else
            end = middle;
    }
    if (at < t->count && slice_compare(first_of(t->all[at]), key) <= 0) {
        le64enc(t->all[at], later(le64dec(t->all[at]), version));
        return;
    }
    memmove(t->all + at + 1, t->all + at, (t->count++ - at) * sizeof(t->all[0]));
    t->all[at] = make(t, key, key, version);
    while (t->count > tuning_default.tombstones || t->bytes > TOMBSTONES_BYTES)
        coarsen(t);
}
