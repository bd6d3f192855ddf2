/*
 * The model of indexes. It stores no entries: those follow from the versions of the keys.
 *
 * All members must finish an index in the same entry, and must stop a range delete at the same key. The
 * size of a step and the counting of rows are therefore part of the format, and are repeated here.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

/* ---- catalogs ---- */

static struct sim_catalog catalog_after(const struct sim *s, size_t changes)
{
    return changes > 0 ? s->model.catalogs.items[changes - 1] : (struct sim_catalog){};
}

struct sim_catalog sim_catalog_at(const struct sim *s, raft_index index)
{
    return catalog_after(s, index > 0 ? s->model.after[index].index_changes : 0);
}

static struct sim_catalog latest(const struct sim *s)
{
    return catalog_after(s, s->model.catalogs.count);
}

const struct sim_index *sim_index_named(struct sim_catalog c, uint32_t name)
{
    for (uint32_t i = 0; i < c.count; i++) {
        const struct sim_index *x = c.items + i;
        if (x->definition.name == name && x->state != INDEX_DROPPING)
            return x;
    }
    return nullptr;
}

static bool is_gone(const struct sim_index *x)
{
    return x->state == INDEX_DROPPING && x->entries + x->lists == 0;
}

/* Begins a catalog in which this index is added, replaced or removed. */
static void store(struct sim *s, const struct sim_index *x)
{
    struct sim_catalogs *all = &s->model.catalogs;
    struct state_header *h = &s->model.now.header;
    const struct sim_catalog old = latest(s);
    struct sim_catalog next = {.items = mem_alloc((old.count + 1) * sizeof(*x)),
                               .term = s->model.entry.term};
    uint32_t i = 0;
    for (; i < old.count && old.items[i].id < x->id; i++)
        next.items[next.count++] = old.items[i];
    if (!is_gone(x))
        next.items[next.count++] = *x;
    for (i++; i < old.count; i++)
        next.items[next.count++] = old.items[i];
    all->items = sim_space(all->items, &all->space, all->count + 1, sizeof(next));
    all->items[all->count++] = next;
    s->model.now.index_changes = (uint32_t)all->count;
    h->indexes = next.count;
    h->indexes_building = h->indexes_dropping = 0;
    for (i = 0; i < next.count; i++) {
        h->indexes_building += next.items[i].state == INDEX_BUILDING;
        h->indexes_dropping += next.items[i].state == INDEX_DROPPING;
    }
    sim_note(s, 0, "entry %" PRIu64 ": index %" PRIu64 " is %s", s->model.entry.index, x->id,
             is_gone(x) ? "gone" : index_state_names[x->state]);
}

/* ---- writes ---- */

void sim_index_fields(const struct sim *s, const struct sim_index *x, uint32_t key,
                      const struct sim_version *v, struct sim_fields *out)
{
    bool held = x->keys >> key & 1 && (!(x->ahead >> key & 1) || v->version > x->id);
    sim_fields_of(s, held ? v->value : (struct sim_value){}, x->definition.path,
                  (enum index_type)x->definition.type, out);
}

static void count_rows(struct sim *s, uint32_t rows)
{
    struct sim_model *m = &s->model;
    m->entry.index_rows += rows;
    m->catalogs.rows_max = (uint32_t)sim_max(m->catalogs.rows_max, m->entry.index_rows);
}

/* An entry that stays is written again if the key begins or ceases to have only one. */
static void count_change(struct sim *s, const struct sim_index *x, uint32_t key,
                         struct sim_value value)
{
    const struct sim_version old = sim_model_version(s, key, UINT64_MAX);
    struct sim_fields a, b;
    uint32_t common = 0;
    sim_index_fields(s, x, key, &old, &a);
    sim_fields_of(s, value, x->definition.path, (enum index_type)x->definition.type, &b);
    for (uint32_t i = 0, k = 0; i < a.count && k < b.count;) {
        int order = sim_field_compare(a.items[i], b.items[k]);
        common += order == 0;
        i += order <= 0;
        k += order >= 0;
    }
    uint32_t differ = a.count + b.count - 2 * common;
    if (differ > 0 || !a.truncated != !b.truncated)
        count_rows(s, (1 + differ + ((a.count == 1) != (b.count == 1) ? common : 0)) *
                          (1 + (uint32_t)sim_key(key).len / INDEX_ROW_KEY_BYTES));
    if (b.truncated)
        MARK(INDEX_TRUNCATED);
}

void sim_model_index_write(struct sim *s, uint32_t key, const struct sim_version *next)
{
    const struct sim_catalog all = latest(s);
    const uint32_t before = s->model.entry.index_rows;
    for (uint32_t i = 0; i < all.count; i++) {
        const struct sim_index *x = &all.items[i];
        if (x->state == INDEX_DROPPING || !(x->keys >> key & 1))
            continue;
        count_change(s, x, key, next->value);
        if (x->state == INDEX_BUILDING && !(x->ahead >> key & 1))
            MARK(INDEX_WRITE_BEHIND);
    }
    if (next->expired && s->model.entry.index_rows > before)
        MARK(INDEXED_KEY_EXPIRES);
}

bool sim_model_indexed_a_step(const struct sim *s, uint32_t since)
{
    return s->model.entry.index_rows - since >= s->plan.bounds.index_rows_step;
}

bool sim_model_indexed_enough(const struct sim *s)
{
    return s->model.entry.index_rows >= s->plan.bounds.index_rows_max;
}

bool sim_model_indexed_too_much(const struct sim *s)
{
    if (s->model.entry.index_rows < s->plan.bounds.index_rows_ceiling)
        return false;
    MARK(INDEX_REFUSES);
    return true;
}

/* ---- steps ---- */

static void build_step(struct sim *s, struct sim_index x)
{
    const uint32_t most = s->plan.bounds.tick_rows_max;
    const struct sim_rows rows = sim_view_rows(s, (struct sim_view){.at = UINT64_MAX}, x.ahead);
    uint32_t done = 0;
    for (; done < rows.count && done < most && s->model.entry.index_rows < 2 * most; done++) {
        const uint32_t key = rows.keys[done];
        count_change(s, &x, key, sim_model_version(s, key, UINT64_MAX).value);
        x.ahead &= UINT32_MAX << key << 1;
    }
    x.done += done;
    if (done == rows.count) {
        x.state = INDEX_READY;
        x.ahead = 0;
    }
    store(s, &x);
}

/* The entries go before the lists. */
static void drop_step(struct sim *s, struct sim_index x)
{
    const uint32_t most = 2 * s->plan.bounds.tick_rows_max;
    const uint32_t entries = (uint32_t)sim_min(x.entries, most);
    const uint32_t lists = (uint32_t)sim_min(x.lists, most - entries);
    x.done += entries;
    x.entries -= entries;
    x.lists -= lists;
    count_rows(s, entries + lists);
    store(s, &x);
}

void sim_model_index_step(struct sim *s)
{
    const struct sim_catalog all = latest(s);
    const bool drops = s->model.now.header.indexes_dropping > 0;
    for (uint32_t i = 0; i < all.count; i++) {
        if (all.items[i].state == (drops ? INDEX_DROPPING : INDEX_BUILDING)) {
            s->model.catalogs.steps++;
            (drops ? drop_step : build_step)(s, all.items[i]);
            return;
        }
    }
    MARK(INDEX_STEP_IDLE);
}

/* ---- creating and dropping ---- */

static void create(struct sim *s, const struct sim_definition *d)
{
    const struct sim_catalog all = latest(s);
    const struct slice prefix = sim_key(d->prefix);
    struct sim_index x = {.id = s->model.entry.version, .definition = *d, .state = INDEX_BUILDING};
    for (uint32_t key = 0; key < SIM_KEYS_MAX; key++) {
        const struct slice head =
            slice_of(sim_key(key).data, sim_min(sim_key(key).len, prefix.len));
        x.keys |= (uint32_t)(slice_compare(head, prefix) == 0) << key;
    }
    x.ahead = x.keys;
    for (uint32_t i = 0; i < all.count; i++)
        if (all.items[i].definition.name == d->name)
            MARK(INDEX_NAME_REUSED);
    build_step(s, x);
}

static void drop(struct sim *s, const struct sim_index *known)
{
    struct sim_index x = {.id = known->id,
                          .definition = known->definition,
                          .state = INDEX_DROPPING,
                          .keys = known->keys};
    struct sim_fields fields;
    for (uint32_t key = 0; key < SIM_KEYS_MAX; key++) {
        const struct sim_version v = sim_model_version(s, key, UINT64_MAX);
        sim_index_fields(s, known, key, &v, &fields);
        x.entries += fields.count;
        x.lists += fields.count > 0;
    }
    if (known->state == INDEX_BUILDING)
        MARK(INDEX_DROPPED_EARLY);
    drop_step(s, x);
}

int sim_model_index_change(struct sim *s, const struct sim_definition *d, uint64_t *id,
                           bool *changed)
{
    const struct sim_index *known = sim_index_named(latest(s), d->name);
    *id = known ? known->id : s->model.entry.version;
    *changed = d->drops || !known;
    if (d->drops && !known)
        return ERR_NOT_FOUND;
    if (!d->drops && known)
        return memcmp(d, &known->definition, sizeof(*d)) == 0 ? 0 : ERR_INDEX_EXISTS;
    if (!known && latest(s).count == INDEXES_MAX) {
        MARK(INDEXES_FULL);
        return ERR_TOO_LARGE;
    }
    if (known)
        drop(s, known);
    else
        create(s, d);
    return 0;
}
