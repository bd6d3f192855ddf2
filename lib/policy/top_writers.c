#include "lib/policy/top_writers.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { SPANS = 2, LEAST_SHARE = 100, UNEXPLAINED_SHARE = 10 };

/* A hash stands for its name, so that a search reads no row. A slot whose weight is 0 is free. */
struct set {
    uint64_t hashes[TOP_WAYS], weights[TOP_WAYS];
    struct api_writer rows[TOP_WAYS];
};

struct span_tables {
    uint64_t totals[WRITER_MEASURES];
    struct set sets[WRITER_GROUPS][WRITER_MEASURES][TOP_SETS];
};

struct top_writers {
    uint64_t seed, began_ms, now_ms;
    uint64_t span;                   /* the number of spans that have ended */
    struct span_tables spans[SPANS]; /* the present one is at span % SPANS */
};

static const unsigned group_of[WRITER_KINDS] = {
    [WRITER_USER] = 1, [WRITER_CLIENT] = 2, [WRITER_FORWARDER] = 2};

struct top_writers *top_writers_new(uint64_t seed, uint64_t now_ms)
{
    struct top_writers *t = mem_zalloc(sizeof(*t));
    t->seed = seed;
    t->began_ms = t->now_ms = now_ms;
    return t;
}

void top_writers_free(struct top_writers *t)
{
    mem_free(t);
}

void top_writers_advance(struct top_writers *t, uint64_t now_ms)
{
    t->now_ms = now_ms > t->now_ms ? now_ms : t->now_ms;
    const uint64_t span = (t->now_ms - t->began_ms) / TOP_SPAN_MS;
    for (uint64_t i = t->span + 1; i <= span && i <= t->span + SPANS; i++)
        if (t->spans[i % SPANS].totals[WRITER_WRITES] > 0)
            memset(&t->spans[i % SPANS], 0, sizeof(t->spans[0]));
    t->span = span;
}

/* ---- counting ---- */

static unsigned way_of(const struct set *set, uint64_t hash) /* TOP_WAYS if it has none */
{
    unsigned way = 0;
    while (way < TOP_WAYS && set->hashes[way] != hash)
        way++;
    return way;
}

static unsigned replace_lightest(struct set *set, uint64_t hash, enum writer_kind kind,
                                 struct slice name)
{
    unsigned way = 0;
    uint64_t least = set->weights[0];
    for (unsigned i = 1; i < TOP_WAYS; i++) {
        way = set->weights[i] < least ? i : way;
        least = set->weights[i] < least ? set->weights[i] : least;
    }
    struct api_writer *row = &set->rows[way];
    set->hashes[way] = hash;
    memset(row->amounts, 0, sizeof(row->amounts));
    row->kind = kind;
    row->name_len = (uint32_t)name.len;
    memcpy(row->name, name.data, name.len);
    return way;
}

void top_writers_add(struct top_writers *t, enum writer_kind kind, struct slice name,
                     const uint64_t amounts[WRITER_MEASURES])
{
    ASSERT(name.len > 0 && name.len <= WRITER_NAME_BYTES);
    const uint64_t hash = hash64(name.data, name.len, t->seed + kind);
    for (enum writer_measure m = 0; m < WRITER_MEASURES; m++) {
        struct set *set = &t->spans[t->span % SPANS].sets[group_of[kind]][m][hash % TOP_SETS];
        unsigned way = way_of(set, hash);
        if (way == TOP_WAYS)
            way = replace_lightest(set, hash, kind, name);
        set->weights[way] += amounts[m];
        set->rows[way].amounts[WRITER_BYTES] += amounts[WRITER_BYTES];
        set->rows[way].amounts[WRITER_WRITES] += amounts[WRITER_WRITES];
    }
}

static size_t stem_len(struct slice key)
{
    size_t len = 0;
    while (len < key.len && key.data[len] >= ' ' && key.data[len] <= '~' &&
           (key.data[len] < '0' || key.data[len] > '9'))
        len++;
    return len > 0 ? len : 1;
}

void top_writers_add_key(struct top_writers *t, struct slice key, bool is_range, uint64_t bytes)
{
    const uint64_t amounts[WRITER_MEASURES] = {[WRITER_BYTES] = bytes, [WRITER_WRITES] = 1};
    const struct slice head = {key.data, key.len < WRITER_NAME_BYTES ? key.len : WRITER_NAME_BYTES};
    size_t len = 0; /* of the longest prefix that has been counted */
    t->spans[t->span % SPANS].totals[WRITER_BYTES] += bytes;
    t->spans[t->span % SPANS].totals[WRITER_WRITES]++;
    if (key.len == 0)
        return;
    for (size_t i = 0, folders = 0; i < head.len && folders < TOP_FOLDERS && key.data[i] >= ' ';
         i++) {
        if (i > 0 && (key.data[i] == '/' || key.data[i] == ':')) {
            len = i + 1;
            folders++;
            top_writers_add(t, WRITER_PREFIX, (struct slice){key.data, len}, amounts);
        }
    }
    if (len == 0) {
        len = stem_len(head);
        top_writers_add(t, WRITER_PREFIX, (struct slice){key.data, len}, amounts);
    }
    if (!is_range && (key.len == head.len || len < head.len))
        top_writers_add(t, key.len == head.len ? WRITER_KEY : WRITER_PREFIX, head, amounts);
}

/* ---- the report ---- */

/* Adds up the rows of both spans. Returns the number of those that are heavy enough. */
static size_t collect(const struct top_writers *t, unsigned group, enum writer_measure m,
                      uint64_t total, struct api_writer *out)
{
    size_t count = 0;
    for (unsigned i = 0; i < SPANS * TOP_SETS * TOP_WAYS; i++) {
        const unsigned span = i % SPANS, way = i / SPANS % TOP_WAYS, at = i / SPANS / TOP_WAYS;
        const struct set *set = &t->spans[span].sets[group][m][at];
        const struct set *other = &t->spans[1 - span].sets[group][m][at];
        const unsigned twin = way_of(other, set->hashes[way]);
        if (set->weights[way] == 0 || (span > 0 && twin < TOP_WAYS))
            continue;
        out[count] = set->rows[way];
        for (enum writer_measure each = 0; twin < TOP_WAYS && each < WRITER_MEASURES; each++)
            out[count].amounts[each] += other->rows[twin].amounts[each];
        if (out[count].amounts[m] * LEAST_SHARE >= total)
            count++;
    }
    return count;
}

static bool is_below(const struct api_writer *row, const struct api_writer *prefix)
{
    const bool is_key_itself = row->kind == WRITER_KEY && row->name_len == prefix->name_len;
    return (row->name_len > prefix->name_len || is_key_itself) &&
           memcmp(row->name, prefix->name, prefix->name_len) == 0;
}

static bool is_explained(const struct api_writer *row, enum writer_measure m,
                         const struct api_writer *rows, size_t count)
{
    const uint64_t most = row->amounts[m] - row->amounts[m] / UNEXPLAINED_SHARE;
    for (size_t i = 0; row->kind == WRITER_PREFIX && i < count; i++)
        if (rows[i].amounts[m] >= most && is_below(&rows[i], row))
            return true;
    return false;
}

static bool precedes(const struct api_writer *a, const struct api_writer *b, enum writer_measure m)
{
    if (a->amounts[m] != b->amounts[m])
        return a->amounts[m] > b->amounts[m];
    return slice_compare(writer_name(a), writer_name(b)) < 0;
}

/* Appends the heaviest rows of one group, in order. */
static void rank(const struct api_writer *rows, size_t count, enum writer_measure m,
                 struct api_ranking *out)
{
    struct api_writer *best = out->rows + out->count;
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        size_t at = kept;
        while (at > 0 && precedes(&rows[i], &best[at - 1], m))
            at--;
        if (at == WRITER_GROUP_ROWS || is_explained(&rows[i], m, rows, count))
            continue;
        if (kept < WRITER_GROUP_ROWS)
            kept++;
        memmove(best + at + 1, best + at, (kept - 1 - at) * sizeof(*best));
        best[at] = rows[i];
    }
    out->count += kept;
}

void top_writers_report(const struct top_writers *t, top_writers_filter *admits, void *self,
                        struct api_writers *out)
{
    struct api_writer *rows = mem_alloc(sizeof(*rows) * SPANS * TOP_SETS * TOP_WAYS);
    out->period_ms = t->now_ms - t->began_ms - (t->span > 0 ? t->span - 1 : 0) * TOP_SPAN_MS;
    for (enum writer_measure m = 0; m < WRITER_MEASURES; m++) {
        out->totals[m] = t->spans[0].totals[m] + t->spans[1].totals[m];
        out->by[m].count = 0;
        for (unsigned group = 0; group < WRITER_GROUPS; group++) {
            const size_t heavy = collect(t, group, m, out->totals[m], rows);
            size_t count = 0;
            for (size_t i = 0; i < heavy; i++)
                if (admits(self, &rows[i]))
                    memmove(&rows[count++], &rows[i], sizeof(*rows));
            rank(rows, count, m, &out->by[m]);
        }
    }
    mem_free(rows);
}
