/* The quicksort that proceeds as its rows are read; see lazy_sort_internal.h. */
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/kv/memtable_internal.h"

enum {
    SMALL_ROWS = 64, /* a part of this size is sorted at once */
    SAMPLES = 15,    /* a pivot is chosen from this many rows */
    PREFETCH_ROWS = 16,
};

/* A part, and its ranks from `begin` (inclusive) to `end` (exclusive). */
struct position {
    struct lazy_part *part;
    uint32_t begin, end;
};

static void part_release(struct lazy_part *part)
{
    for (int side = 0; part->sides && side < 2; side++)
        part_release(&part->sides[side]);
    mem_free(part->sides);
}

void lazy_sort_release(struct lazy_sort *s)
{
    part_release(&s->whole);
    mem_free(s->rows);
}

static int by_key(const void *one, const void *other, void *sort)
{
    const struct memrow *const *a = one, *const *b = other;
    ((struct lazy_sort *)sort)->comparisons++;
    return slice_compare((*a)->row.key, (*b)->row.key);
}

static void swap(struct memrow **a, struct memrow **b)
{
    struct memrow *former = *a;
    *a = *b;
    *b = former;
}

/* Moves a pivot to rows[0]. Hashes choose the samples, so that no order of writes can provoke bad pivots. If a key is
 * wanted, the pivot leaves it on as small a side as possible. Otherwise the pivot is the median. */
static void choose_pivot(struct lazy_sort *s, struct memrow **rows, uint32_t count,
                         const struct slice *wanted)
{
    uint32_t pivot = SAMPLES / 2;
    for (uint32_t i = 0; i < SAMPLES; i++)
        swap(&rows[i], &rows[i + rows[i]->link.hash % (count - i)]);
    qsort_r(rows, SAMPLES, sizeof(struct memrow *), by_key, s);
    while (wanted && pivot > 0 && slice_compare(*wanted, rows[pivot - 1]->row.key) < 0)
        pivot--;
    while (wanted && pivot + 1 < SAMPLES && slice_compare(*wanted, rows[pivot + 1]->row.key) > 0)
        pivot++;
    swap(&rows[0], &rows[pivot]);
}

/* Partitions the rows around the pivot, which is rows[0] at first, and returns the number of rows
 * that precede it. The time goes to cache misses, so the loop fetches rows and keys ahead, and does
 * not branch on a comparison. */
static uint32_t partition(struct lazy_sort *s, struct memrow **rows, uint32_t count)
{
    const struct slice pivot = rows[0]->row.key;
    uint32_t below = 0;
    for (uint32_t i = 1; i < count; i++) {
        if (i + 2 * PREFETCH_ROWS < count) {
            __builtin_prefetch(&rows[i + 2 * PREFETCH_ROWS]->row.key);
            __builtin_prefetch(rows[i + PREFETCH_ROWS]->row.key.data);
        }
        const bool is_below = slice_compare(rows[i]->row.key, pivot) < 0;
        swap(&rows[i], &rows[below + 1]);
        below += is_below;
    }
    swap(&rows[0], &rows[below]);
    s->comparisons += count - 1;
    return below;
}

/* Divides or sorts a part, unless that has been done. Returns whether it is divided. */
static bool refine(struct lazy_sort *s, struct position at, const struct slice *wanted)
{
    struct lazy_part *part = at.part;
    const uint32_t count = at.end - at.begin;
    if (count > SMALL_ROWS && !part->sides) {
        choose_pivot(s, s->rows + at.begin, count, wanted);
        part->pivot = at.begin + partition(s, s->rows + at.begin, count);
        part->sides = mem_calloc(2, sizeof(*part->sides));
    } else if (count > 1 && count <= SMALL_ROWS && !part->sorted) {
        qsort_r(s->rows + at.begin, count, sizeof(struct memrow *), by_key, s);
        part->sorted = true;
    }
    return part->sides != nullptr;
}

static struct position side_of(struct position at, bool after)
{
    return after ? (struct position){&at.part->sides[1], at.part->pivot + 1, at.end}
                 : (struct position){&at.part->sides[0], at.begin, at.part->pivot};
}

uint32_t lazy_sort_rank(struct lazy_sort *s, struct slice key)
{
    struct position at = {&s->whole, 0, s->count};
    /* Uneven parts add to the cost of all reads together, so only the largest pass aims at the key. */
    refine(s, at, &key);
    while (refine(s, at, nullptr))
        at = side_of(at, slice_compare(s->rows[at.part->pivot]->row.key, key) < 0);
    while (at.begin < at.end) {
        const uint32_t middle = at.begin + (at.end - at.begin) / 2;
        if (slice_compare(s->rows[middle]->row.key, key) < 0)
            at.begin = middle + 1;
        else
            at.end = middle;
    }
    return at.begin;
}

struct memrow *lazy_sort_row(struct lazy_sort *s, uint32_t rank)
{
    struct position at = {&s->whole, 0, s->count};
    if (rank >= s->count)
        return nullptr;
    while (refine(s, at, nullptr) && rank != at.part->pivot)
        at = side_of(at, rank > at.part->pivot);
    return s->rows[rank];
}
