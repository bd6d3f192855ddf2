/*
 * The keys whose values are truncated, for each index in which a lookup has needed them.
 *
 * Only the stored lists say which keys these are. A state therefore reads the lists once, in slices, and follows their changes
 * from then on. The sets are not replicated, and each of their keys stands for more than INDEX_ELEMENTS_MAX stored rows.
 */
#include <bsd/sys/tree.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

struct truncated_key {
    RB_ENTRY(truncated_key) node;
    struct slice key;
    uint8_t bytes[];
};

struct truncated_set {
    uint64_t id, count;
    RB_HEAD(truncated_keys, truncated_key) keys;
    struct system_bytes passed; /* the name of the last list that was read */
};

static int compare_keys(const struct truncated_key *a, const struct truncated_key *b)
{
    return slice_compare(a->key, b->key);
}

RB_GENERATE_INTERNAL(truncated_keys, truncated_key, node, compare_keys, [[maybe_unused]] static)

static struct truncated_set *set_of(const struct index_catalog *c, uint64_t id)
{
    for (size_t i = 0; i < INDEXES_MAX && c->truncated[i]; i++)
        if (c->truncated[i]->id == id)
            return c->truncated[i];
    return nullptr;
}

static bool has_index(const struct index_catalog *c, uint64_t id)
{
    for (uint32_t i = 0; i < c->rows.count; i++)
        if (c->indexes[i].id == id)
            return true;
    return false;
}

/* Makes an empty set for an index. The new set may replace that of an index that is gone, which
 * became empty when that index's rows were deleted. */
static struct truncated_set *set_begin(struct index_catalog *c, uint64_t id)
{
    size_t i = 0;
    while (i < INDEXES_MAX && c->truncated[i] && has_index(c, c->truncated[i]->id))
        i++;
    ASSERT(i < INDEXES_MAX);
    mem_free(c->truncated[i]);
    c->truncated[i] = mem_zalloc(sizeof(*c->truncated[i]));
    c->truncated[i]->id = id;
    return c->truncated[i];
}

static void remove_key(struct truncated_set *set, struct truncated_key *k)
{
    RB_REMOVE(truncated_keys, &set->keys, k);
    set->count--;
    mem_free(k);
}

void index_truncated_note(struct index_catalog *c, const struct row *row, bool deleted)
{
    const struct slice name = row->key;
    if (name.len <= INDEX_HEAD_BYTES || name.data[0] != SYSTEM_INDEXED ||
        name.data[INDEX_HEAD_BYTES - 1] != INDEX_LISTS)
        return;
    struct truncated_set *set = set_of(c, be64dec(name.data + 1));
    const struct slice key = slice_of(name.data + INDEX_HEAD_BYTES, name.len - INDEX_HEAD_BYTES);
    if (!set || key.len > LIMIT_KEY_BYTES)
        return;
    const bool truncated = !deleted && index_list_read(row->value).truncated;
    struct truncated_key *k =
        RB_FIND(truncated_keys, &set->keys, &(struct truncated_key){.key = key});
    if (k && !truncated) {
        remove_key(set, k);
    } else if (!k && truncated) {
        k = mem_alloc(sizeof(*k) + key.len);
        k->key = slice_of(memcpy(k->bytes, key.data, key.len), key.len);
        RB_INSERT(truncated_keys, &set->keys, k);
        set->count++;
    }
}

bool index_truncated_load(struct draft *d, const struct index *index)
{
    struct index_catalog *c = &d->state->indexes;
    struct truncated_set *set = set_of(c, index->id);
    struct system_bytes prefix;
    if (index->truncated <= (set ? set->count : 0))
        return true;
    set = set ? set : set_begin(c, index->id);
    const struct state_scan scan = {
        .prefix = index_row_name(&prefix, index->id, INDEX_LISTS, slice_of(nullptr, 0)),
        .after = slice_of(set->passed.data, set->passed.len),
        .limit = d->state->options.index_visits_max};
    struct row_list lists = draft_scan(d, TABLE_SYSTEM, ROW_VALUE, &scan);
    for (uint32_t i = 0; i < lists.count; i++) {
        index_truncated_note(c, &lists.rows[i], false);
        set->passed.len = 0;
        system_append(&set->passed, lists.rows[i].key);
    }
    const bool complete = index->truncated <= set->count;
    if (!complete && !lists.more)
        system_broken(d, "an index counts more truncated values than it has");
    row_list_release(&lists);
    return complete;
}

struct slice index_truncated_after(struct index_catalog *c, uint64_t id, struct slice key)
{
    struct truncated_set *set = set_of(c, id);
    struct truncated_key *k =
        set ? RB_NFIND(truncated_keys, &set->keys, &(struct truncated_key){.key = key}) : nullptr;
    if (k && slice_compare(k->key, key) == 0)
        k = RB_NEXT(truncated_keys, &set->keys, k);
    return k ? k->key : slice_of(nullptr, 0);
}

void index_truncated_forget(struct index_catalog *c)
{
    for (size_t i = 0; i < INDEXES_MAX && c->truncated[i]; i++) {
        while (c->truncated[i]->count > 0)
            remove_key(c->truncated[i], RB_ROOT(&c->truncated[i]->keys));
        mem_free(c->truncated[i]);
        c->truncated[i] = nullptr;
    }
}
