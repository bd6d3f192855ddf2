/*
 * Keeps the entries of indexes up to date, and builds and drops indexes in steps.
 *
 * Every write maintains an index from the moment of its creation, even for keys that building has not
 * reached. A step does the same for the keys that it passes, so it finds nothing to do for those.
 */
#include <string.h>

#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

static const struct slice nothing = {nullptr, 0};

/* ---- one key ---- */

static void write_row(struct draft *d, struct slice key, struct slice name, struct slice value)
{
    d->index_rows += 1 + key.len / INDEX_ROW_KEY_BYTES;
    if (value.len > 0)
        draft_put(d, TABLE_SYSTEM, name, value, 0);
    else
        draft_delete(d, TABLE_SYSTEM, name, false);
}

/* Merges the two lists, which are sorted, and writes what differs. */
static void change_entries(struct draft *d, uint64_t id, struct slice key, struct index_list before,
                           struct index_list after)
{
    uint8_t value[INDEX_ENTRY_VALUE_BYTES] = {[2] = after.single};
    struct system_bytes name;
    struct slice gone, come;
    bool has_gone = index_list_next(&before, &gone), has_come = index_list_next(&after, &come);
    le16enc(value, (uint16_t)key.len);
    while (has_gone || has_come) {
        int order = !has_come ? -1 : !has_gone ? 1 : slice_compare(gone, come);
        index_row_name(&name, id, INDEX_ENTRIES, order < 0 ? gone : come);
        if (order != 0 || before.single != after.single)
            write_row(d, key, system_append(&name, key),
                      slice_of(value, order < 0 ? 0 : sizeof(value)));
        if (order <= 0)
            has_gone = index_list_next(&before, &gone);
        if (order >= 0)
            has_come = index_list_next(&after, &come);
    }
    if (before.rest.len > 0)
        system_broken(d, "a list of indexed fields is malformed");
}

/* Reads an index as the draft has left it. It is valid until the next read or write. */
static bool load(struct draft *d, uint64_t id, struct index *index)
{
    struct system_bytes name;
    const struct row row =
        draft_get(d, TABLE_SYSTEM, system_name(&name, SYSTEM_INDEX, id, nothing), ROW_VALUE);
    bool found = index_decode(&row, index);
    if (!found)
        system_broken(d, "the definition of an index is missing or malformed");
    return found;
}

/* An entry changes a key at most once, so the former list is never one of the draft's own rows. */
static void index_key(struct draft *d, const struct index *index, struct slice key,
                      struct slice list)
{
    struct system_bytes space;
    const struct slice name = index_row_name(&space, index->id, INDEX_LISTS, key);
    const struct slice former = draft_get(d, TABLE_SYSTEM, name, ROW_VALUE).value;
    if (d->code != 0 || slice_compare(former, list) == 0)
        return;
    const struct index_list before = index_list_read(former), after = index_list_read(list);
    struct index counted;
    change_entries(d, index->id, key, before, after);
    write_row(d, key, name, list);
    if (before.truncated != after.truncated && load(d, index->id, &counted)) {
        counted.truncated += after.truncated ? 1 : UINT64_MAX;
        index_store(d, &counted);
    }
}

void draft_index_key(struct draft *d, struct slice key, struct slice value)
{
    uint32_t count, covered = 0;
    const struct index *all = draft_indexes(d, &count), *covering[INDEXES_MAX];
    const struct index_definition *definitions[INDEXES_MAX];
    struct index_parser *parser = &d->state->indexes.parser;
    for (uint32_t i = 0; i < count; i++)
        if (all[i].state != INDEX_DROPPING && index_covers(&all[i], key)) {
            covering[covered] = &all[i];
            definitions[covered++] = &all[i].definition;
        }
    if (covered > 0)
        index_parse(parser, definitions, covered, value);
    for (uint32_t i = 0; i < covered; i++)
        index_key(d, covering[i], key, index_parsed_list(parser, i));
}

bool draft_indexed_a_step(const struct draft *d, uint64_t since)
{
    return d->index_rows - since >= d->state->options.index_rows_step;
}

bool draft_indexed_enough(const struct draft *d)
{
    return d->index_rows >= d->state->options.index_rows_max;
}

bool draft_indexed_too_much(const struct draft *d)
{
    return d->index_rows >= d->state->options.index_rows_ceiling;
}

/* ---- steps ---- */

static void build_step(struct draft *d, const struct index *index)
{
    const uint32_t most = d->state->options.tick_rows_max;
    const struct state_scan scan = {
        .prefix = index->definition.prefix, .after = index->position, .limit = most};
    struct row_list keys = draft_scan(d, TABLE_KEYS, ROW_VALUE, &scan);
    struct index next;
    uint32_t done = 0;
    /* A key with one field takes two rows. */
    for (; done < keys.count && d->index_rows < 2 * (uint64_t)most; done++)
        index_key(
            d, index, keys.rows[done].key,
            index_list_of(&d->state->indexes.parser, &index->definition, keys.rows[done].value));
    if (load(d, index->id, &next)) {
        bool more = done > 0 && (keys.more || done < keys.count);
        next.done += done;
        next.position = more ? keys.rows[done - 1].key : nothing;
        next.state = more ? INDEX_BUILDING : INDEX_READY;
        d->header.indexes_building -= !more;
        index_store(d, &next);
    }
    row_list_release(&keys);
}

/* The position saves each step from passing the deletes of the steps before it. */
static void drop_step(struct draft *d, const struct index *index)
{
    struct system_bytes name;
    const struct state_scan scan = {.prefix =
                                        system_name(&name, SYSTEM_INDEXED, index->id, nothing),
                                    .after = index->position,
                                    .limit = 2 * d->state->options.tick_rows_max};
    struct row_list rows = draft_scan(d, TABLE_SYSTEM, ROW_BARE, &scan);
    struct index next = *index;
    for (uint32_t i = 0; i < rows.count; i++) {
        next.position = rows.rows[i].key;
        next.done += next.position.len > INDEX_HEAD_BYTES &&
                     next.position.data[INDEX_HEAD_BYTES - 1] == INDEX_ENTRIES;
        draft_delete(d, TABLE_SYSTEM, next.position, false);
    }
    if (rows.more) {
        index_store(d, &next);
    } else {
        draft_delete(d, TABLE_SYSTEM, system_name(&name, SYSTEM_INDEX, index->id, nothing), false);
        d->header.indexes_dropping--;
        d->header.indexes--;
    }
    row_list_release(&rows);
}

/* Dropping comes first, because it frees disk space. */
void index_step(struct draft *d)
{
    const enum index_state wanted =
        d->header.indexes_dropping > 0 ? INDEX_DROPPING : INDEX_BUILDING;
    uint32_t count, i = 0;
    const struct index *all = draft_indexes(d, &count);
    while (i < count && all[i].state != wanted)
        i++;
    if (i < count)
        (wanted == INDEX_DROPPING ? drop_step : build_step)(d, &all[i]);
}

/* ---- creating and dropping ---- */

static bool same_definition(const struct index_definition *a, const struct index_definition *b)
{
    return a->type == b->type && slice_compare(a->prefix, b->prefix) == 0 &&
           slice_compare(a->path, b->path) == 0;
}

static void drop(struct draft *d, const struct index *index)
{
    const struct index dropped = {
        .id = index->id, .definition = index->definition, .state = INDEX_DROPPING};
    d->header.indexes_building -= index->state == INDEX_BUILDING;
    d->header.indexes_dropping++;
    drop_step(d, &dropped);
}

int index_run(struct draft *d, const struct txn_step *step, uint64_t *id, bool *changed)
{
    struct index made = {.id = draft_serial(d), .state = INDEX_BUILDING};
    index_step_decode(step, &made.definition);
    const struct index *known = draft_index_named(d, made.definition.name);
    bool drops = step->value.len == 0;
    *id = known ? known->id : made.id;
    *changed = drops || !known;
    if (drops && known)
        drop(d, known);
    if (drops)
        return known ? 0 : ERR_NOT_FOUND;
    if (known)
        return same_definition(&known->definition, &made.definition) ? 0 : ERR_INDEX_EXISTS;
    if (d->header.indexes == INDEXES_MAX)
        return ERR_TOO_LARGE;
    d->header.indexes++;
    d->header.indexes_building++;
    index_store(d, &made);
    build_step(d, &made);
    return 0;
}
