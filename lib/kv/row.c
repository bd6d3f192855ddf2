/*
 * Reads one key, in the present or as of an earlier version.
 *
 * A plain put does not read the row that it replaces, so a row in a memtable does not know its
 * `created` and `writes`. They are derived from the rows before it when first needed. The base may
 * already contain a memtable that the state still holds, and its writes must not be counted twice,
 * so the derivation starts after the version that the base shows.
 */
#include <inttypes.h>

#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"

void row_complete(struct row *row)
{
    if (row->writes == 0 && row->version > 0) {
        row->created = row->version;
        row->writes = 1;
    }
}

void row_follow(struct row *row, const struct row *former)
{
    bool counted = former && former->writes > 0;
    row->created = counted ? former->created : former ? former->version : row->version;
    row->writes = counted ? former->writes + 1 : former ? 2 : 1;
}

int base_result(int code, const struct err *detail, struct err *err)
{
    if (code == 0 || code == ERR_NOT_FOUND)
        return 0;
    if (err)
        *err = *detail;
    return code;
}

/* Returns the version of the state at `applied`, where a memtable ends. The first page of a mirror may lower the
 * version, and the base has no key from before that. */
static kv_version version_at_end(const struct state *s, raft_index applied)
{
    kv_version version = applied <= s->flushed ? s->flushed_version : state_version(s);
    const struct memtable *m = state_active(s);
    while ((m = TAILQ_NEXT(m, tables)) && m->last >= applied)
        if (version > state_version_at(&m->header, m->last))
            version = state_version_at(&m->header, m->last);
    return version;
}

int state_view(struct state *s, struct err *err)
{
    raft_index applied = 0;
    if (s->viewed)
        return 0;
    int code = s->base->view(s->base->self, &applied, err);
    s->viewed = code == 0;
    s->base_version = version_at_end(s, applied);
    return code;
}

/* ---- the base ---- */

static int base_get(struct state *s, enum table table, struct slice key, bool with_value,
                    struct row *row, struct err *err)
{
    const struct state_base *base = state_base_of(s, table);
    struct err detail;
    int code = base->get(base->self, key, with_value, row, &detail);
    if (code != 0)
        *row = (struct row){};
    return base_result(code, &detail, err);
}

/* Follows former rows from the key's event at `version`, until one is old enough. */
static int walk_back(struct state *s, const struct lookup *l, kv_version version, struct row *row,
                     struct err *err)
{
    const struct history_base *history = s->base->history;
    struct event e;
    struct err detail;
    *row = (struct row){};
    do {
        s->steps_back++;
        int code = history->seek(history->self, version, l->key, &detail);
        if (code == 0)
            code = history->next(history->self, &e, &detail);
        if (code != 0 && code != ERR_NOT_FOUND)
            return base_result(code, &detail, err);
        if (code != 0 || e.row.version != version || e.former.version >= version ||
            slice_compare(e.row.key, l->key) != 0) {
            return err_set(err, ERR_CORRUPT, "the history lacks an event of version %" PRIu64,
                           version);
        }
        version = e.former.version;
        if (version == 0 || e.former.created > l->at)
            return 0;
    } while (version > l->at);
    int code = l->parts & ROW_VALUE ? history->values(history->self, EVENT_FORMER, &e, err) : 0;
    *row = e.former;
    row->key = e.row.key;
    return code;
}

/* Only an empty value may stand for a long one, which the event itself must supply. */
static int take_former(struct state *s, const struct lookup *l, const struct first_event *e,
                       struct row *row, struct err *err)
{
    if (e->former.version > 0 && e->former.value.len == 0 && (l->parts & ROW_VALUE))
        return walk_back(s, l, e->version, row, err);
    s->past_keys++; /* for the last step of its walk */
    *row = e->former.version > 0 ? e->former : (struct row){};
    return 0;
}

/* Finds the row of a key that has an event at `version`, by a pass or by a walk. */
static int find_former(struct state *s, const struct lookup *l, kv_version version, struct row *row,
                       struct err *err)
{
    const struct first_event *first;
    const uint32_t steps_before = s->steps_back;
    int code = pass_advance(s, l, &first, err);
    if (code != 0 || first)
        return code != 0 ? code : take_former(s, l, first, row, err);
    code = walk_back(s, l, version, row, err);
    pass_note_walk(s, l, s->steps_back - steps_before);
    return code;
}

static int base_get_past(struct state *s, const struct lookup *l, struct row *row, struct err *err)
{
    const struct history_base *history = s->base->history;
    kv_version landmark;
    struct err detail;
    if (s->past_effort_max > 0 && (++s->past_keys + s->steps_back > s->past_effort_max ||
                                   s->passes.steps > s->past_effort_max)) {
        return err_set(err, ERR_TOO_LARGE,
                       "too much has changed since the revision that the transaction reads; read "
                       "it with a Range outside a transaction");
    }
    /* A limit of effort charges no step for a new key, which only the lookups below recognize. */
    const struct first_event *first = pass_find(s, l);
    if (first && (first->former.version > 0 || s->past_effort_max == 0))
        return take_former(s, l, first, row, err);
    int code = history->landmark(history->self, l->key, l->at, &landmark, &detail);
    if (code == 0)
        return find_former(s, l, landmark, row, err);
    if (code != ERR_NOT_FOUND)
        return base_result(code, &detail, err);
    code = base_get(s, TABLE_KEYS, l->key, l->parts & ROW_VALUE, row, err);
    if (code == 0 && row->created > l->at) /* an earlier life would have ended with a landmark */
        *row = (struct row){};
    return code == 0 && row->version > l->at ? find_former(s, l, row->version, row, err) : code;
}

/* ---- the memtables ---- */

static bool has_counts(const struct memrow *r)
{
    return r->deleted || !r->event || r->row.writes > 0;
}

static void follow(const struct state *s, struct memrow *r, const struct row *former)
{
    bool is_new = former->version == 0 || bulk_hides(s, TABLE_KEYS, r->row.key, 0, r->older, r);
    row_follow(&r->row, is_new ? nullptr : former);
}

/* Fills in the counts of a row that the base does not have yet, and of those that lead to it. */
static int derive_counts(struct state *s, struct memrow *r, struct err *err)
{
    struct memrow *first = r;
    struct row former = {};
    while (first->older && !has_counts(first->older) && first->older->row.version > s->base_version)
        first = first->older;
    if (!first->older || !has_counts(first->older)) {
        int code = base_get(s, TABLE_KEYS, r->row.key, false, &former, err);
        if (code != 0)
            return code;
    } else if (!first->older->deleted) {
        former = first->older->row;
    }
    follow(s, first, &former);
    for (; first != r; first = first->newer)
        follow(s, first->newer, &first->row);
    return 0;
}

int state_lookup(struct state *s, const struct lookup *l, struct row *row, struct err *err)
{
    struct memrow *r = l->newest;
    while (r && l->at > 0 && r->row.version > l->at)
        r = r->older;
    bool ready = r && (!(l->parts & ROW_COUNTS) || has_counts(r));
    int code = ready ? 0 : state_view(s, err);
    *row = (struct row){};
    if (code != 0 || bulk_hides(s, l->table, l->key, l->at, r, nullptr))
        return code;
    if (ready || (r && r->row.version > s->base_version)) {
        code = ready ? 0 : derive_counts(s, r, err);
        if (!r->deleted)
            *row = r->row;
    } else if (l->at > 0 && l->at < s->base_version) {
        code = base_get_past(s, l, row, err);
    } else {
        code = base_get(s, l->table, l->key, l->parts & ROW_VALUE, row, err);
    }
    if ((l->parts & ROW_COUNTS) && state_upgraded(&s->header))
        row_complete(row);
    return code;
}

/* ---- the public functions ---- */

int state_check_past(const struct state *s, kv_version at, struct err *err)
{
    if (!state_upgraded(&s->header))
        return err_set(err, ERR_UPGRADE_PENDING, STATE_UPGRADE_ADVICE);
    if (at < s->header.floor) {
        return err_set(err, ERR_COMPACTED,
                       "the history has been trimmed: it now begins after version %" PRIu64,
                       s->header.floor);
    }
    return 0;
}

static int get(struct state *s, struct slice key, kv_version at, struct row *row, struct err *err)
{
    const struct lookup l = {
        TABLE_KEYS, key, state_newest(s, TABLE_KEYS, key), at, ROW_VALUE | ROW_COUNTS, nullptr};
    state_begin(s);
    int code = state_lookup(s, &l, row, err);
    return code == 0 && row->version == 0 ? err_set(err, ERR_NOT_FOUND, "no such key") : code;
}

int state_get(struct state *s, struct slice key, struct row *row, struct err *err)
{
    return get(s, key, 0, row, err);
}

int state_get_at(struct state *s, struct slice key, kv_version at, struct row *row, struct err *err)
{
    int code = state_check_past(s, at, err);
    return code != 0 ? code : get(s, key, at, row, err);
}
