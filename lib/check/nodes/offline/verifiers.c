/*
 * Shows states with one defect to the product's checks of indexes, mirrors and shards. In a file the digest would reveal
 * each such defect first, so these states are only in memory.
 */
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/kv/index/index_verify.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard_verify.h"

enum { TRIES = 4, NAME_BYTES = 1 + 8, INDEX_HEAD_BYTES = NAME_BYTES + 1 };

/* ---- a base with a defect ---- */

struct table {
    const struct contents *contents;
    const struct rows *rows;
    const struct row *missing, *cut;
    size_t at;
};

static int view(void *self, raft_index *applied, struct err *)
{
    *applied = ((const struct table *)self)->contents->facts.applied;
    return 0;
}

static int show(const struct table *t, const struct row *found, struct row *row)
{
    if (!found || found == t->missing)
        return ERR_NOT_FOUND;
    *row = *found;
    row->value.len -= found == t->cut;
    return 0;
}

static int get(void *self, struct slice key, bool, struct row *row, struct err *)
{
    const struct table *t = self;
    return show(t, rows_find(t->rows, key), row);
}

static int seek(void *self, struct slice from, bool reverse, bool, struct err *)
{
    struct table *t = self;
    t->at = rows_seek(t->rows, from);
    return reverse ? ERR_INTERNAL : 0;
}

static int next(void *self, struct row *row, struct err *)
{
    struct table *t = self;
    while (t->at < t->rows->count)
        if (show(t, &t->rows->list[t->at++], row) == 0)
            return 0;
    return ERR_NOT_FOUND;
}

static void count_index_fault(void *count, const struct index_fault *)
{
    ++*(unsigned *)count;
}

static void count_fault(void *count, struct slice, const char *)
{
    ++*(unsigned *)count;
}

static void require_finding(const struct contents *c, const struct state_header *h,
                            const struct row *missing, const struct row *cut, const char *what)
{
    struct table keys = {c, &c->keys, missing, cut, 0}, others = {c, &c->system, missing, cut, 0};
    const struct state_base system = {&others, view, get, seek, next, nullptr, nullptr, nullptr};
    const struct state_base base = {&keys, view, get, seek, next, nullptr, &system, nullptr};
    unsigned faults = 0;
    MUST(mirror_verify(&base, h, count_fault, &faults, &offline_err));
    MUST(shard_verify(&base, h, count_fault, &faults, &offline_err));
    if (faults == 0)
        MUST(index_verify(&base, h, count_index_fault, &faults, &offline_err));
    REQUIRE(faults > 0, "raftkv-check data would not notice %s", what);
}

/* ---- the defects ---- */

/* The rows of an index that is being dropped need not be right. */
static bool is_verified(const struct contents *c, const struct row *row, char kind)
{
    return kind_of_row(row) == kind && (kind != 'x' || c->facts.header.indexes_dropping == 0) &&
           (kind != 's' || (row->key.len == NAME_BYTES && row->key.data[NAME_BYTES - 1] <= 1));
}

static void try_row(const struct contents *c, const struct row *row)
{
    const struct state_header *h = &c->facts.header;
    char kind = kind_of_row(row);
    if (kind != 'v')
        require_finding(c, h, row, nullptr, text("a missing system row of kind '%c'", kind));
    if (kind != 'i' && kind != 'm' && row->value.len > 0) /* those two end with any key */
        require_finding(c, h, nullptr, row, text("a cut system row of kind '%c'", kind));
    if (kind == 'x' && row->key.data[INDEX_HEAD_BYTES - 1] == 'k')
        require_finding(c, h,
                        rows_find(&c->keys, slice_of(row->key.data + INDEX_HEAD_BYTES,
                                                     row->key.len - INDEX_HEAD_BYTES)),
                        nullptr, "the rows of an index for a missing key");
}

static void try_header(const struct contents *c)
{
    struct state_header h = c->facts.header;
    uint64_t *const numbers[] = {&h.indexes,
                                 &h.indexes_building,
                                 &h.indexes_dropping,
                                 &h.journal_rows,
                                 &h.shard_revision,
                                 h.journal_rows > 0 ? &h.journal_first_version : nullptr,
                                 h.shard_revision > 0 && !h.detached ? &h.is_move_source : nullptr};
    for (size_t i = 0; i < COUNT(numbers); i++) {
        if (!numbers[i])
            continue;
        ++*numbers[i];
        require_finding(c, &h, nullptr, nullptr, "a wrong number in the header");
        --*numbers[i];
    }
}

void verifiers_try(struct prng *p, const struct contents *c)
{
    if (!state_upgraded(&c->facts.header) || c->facts.header.mirror_role == MIRROR_COPYING)
        return;
    try_header(c);
    for (const char *kind = "ijmpsvx"; *kind; kind++) {
        size_t first = rows_seek(&c->system, slice_of(kind, 1)), count = 0;
        while (first + count < c->system.count &&
               is_verified(c, &c->system.list[first + count], *kind))
            count++;
        for (size_t i = 0; i < count && i < TRIES; i++)
            try_row(c, &c->system.list[first + (count > TRIES ? prng_below(p, count) : i)]);
    }
}
