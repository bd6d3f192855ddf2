/* The in-memory base, which has a tree for each table and one for the sessions. */
#include "lib/check/sim/base_map.h"

#include <bsd/sys/tree.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/map_history_internal.h"

struct map_row {
    RB_ENTRY(map_row) node;
    struct row row; /* key and value are in `bytes` */
    uint8_t bytes[];
};

struct map_session {
    RB_ENTRY(map_session) node;
    struct session session;
};

RB_HEAD(map_rows, map_row);
RB_HEAD(map_sessions, map_session);

/* The map's metadata. */
struct map_head {
    raft_index applied;
    raft_term applied_term;
    uint64_t cluster_time_ms;
    struct state_header header;
    size_t row_count, session_count;
};

struct map_table {
    struct state_base base;
    struct base_map *map;
    struct map_rows rows;
    struct map_row *cursor;
    bool reverse, with_value;
};

/* A change since the mark: the element that was added to a tree, and the one that it replaced.
 * Either may be NULL. If both are set for a session, it was updated in place, and `removed` is a
 * copy of its old contents. */
struct row_change {
    struct map_table *table;
    struct map_row *added, *removed;
};

struct session_change {
    struct map_session *added, *removed;
};

struct base_map {
    struct map_table keys, system;
    struct map_history *history;
    struct map_head head;
    struct membership membership;
    struct map_sessions sessions;
    struct {
        bool set;
        struct map_head head;
        struct membership membership;
        struct row_change *rows;
        struct session_change *sessions;
        size_t row_count, row_space, session_count, session_space;
    } mark;
    struct session *image_sessions;
};

static int map_row_compare(const struct map_row *a, const struct map_row *b)
{
    return slice_compare(a->row.key, b->row.key);
}

static int session_compare(const struct map_session *a, const struct map_session *b)
{
    return strcmp(a->session.client, b->session.client);
}

RB_GENERATE_INTERNAL(map_rows, map_row, node, map_row_compare, [[maybe_unused]] static)
RB_GENERATE_INTERNAL(map_sessions, map_session, node, session_compare, [[maybe_unused]] static)

/* ---- the functions of struct state_base ---- */

static struct row view(const struct map_row *r, bool with_value)
{
    struct row row = r->row;
    if (!with_value)
        row.value = (struct slice){nullptr, 0};
    return row;
}

static int map_view(void *self, raft_index *applied, struct err *)
{
    const struct map_table *t = self;
    *applied = t->map->head.applied;
    return 0;
}

static struct map_row *find_row(struct map_table *t, struct slice key)
{
    struct map_row probe = {.row.key = key};
    return RB_FIND(map_rows, &t->rows, &probe);
}

static int map_get(void *self, struct slice key, bool with_value, struct row *row, struct err *err)
{
    const struct map_row *found = find_row(self, key);
    if (!found)
        return err_set(err, ERR_NOT_FOUND, "no such key");
    *row = view(found, with_value);
    return 0;
}

static int map_seek(void *self, struct slice from, bool reverse, bool with_value, struct err *)
{
    struct map_table *t = self;
    struct map_row probe = {.row.key = from};
    struct map_row *at = from.len > 0 || !reverse ? RB_NFIND(map_rows, &t->rows, &probe) : nullptr;
    if (reverse)
        at = at ? RB_PREV(map_rows, &t->rows, at) : RB_MAX(map_rows, &t->rows);
    t->cursor = at;
    t->reverse = reverse;
    t->with_value = with_value;
    return 0;
}

static int map_next(void *self, struct row *row, struct err *err)
{
    struct map_table *t = self;
    struct map_row *at = t->cursor;
    if (!at)
        return err_set(err, ERR_NOT_FOUND, "no more rows");
    *row = view(at, t->with_value);
    t->cursor = t->reverse ? RB_PREV(map_rows, &t->rows, at) : RB_NEXT(map_rows, &t->rows, at);
    return 0;
}

const struct state_base *base_map_base(struct base_map *map)
{
    return &map->keys.base;
}

/* ---- changes ---- */

/* While a mark is set, a removed row is kept until the next mark. */
static void note_row(struct map_table *t, struct map_row *added, struct map_row *removed)
{
    struct base_map *map = t->map;
    if (t == &map->keys)
        map->head.row_count += (size_t)(added != nullptr) - (removed != nullptr);
    if (!map->mark.set) {
        mem_free(removed);
        return;
    }
    if (map->mark.row_count == map->mark.row_space) {
        map->mark.row_space = map->mark.row_space ? 2 * map->mark.row_space : 32;
        map->mark.rows = mem_realloc(map->mark.rows, map->mark.row_space * sizeof(*map->mark.rows));
    }
    map->mark.rows[map->mark.row_count++] = (struct row_change){t, added, removed};
}

static void note_session(struct base_map *map, struct map_session *added,
                         struct map_session *removed)
{
    if (!map->mark.set) {
        mem_free(removed);
        return;
    }
    if (map->mark.session_count == map->mark.session_space) {
        map->mark.session_space = map->mark.session_space ? 2 * map->mark.session_space : 32;
        map->mark.sessions =
            mem_realloc(map->mark.sessions, map->mark.session_space * sizeof(*map->mark.sessions));
    }
    map->mark.sessions[map->mark.session_count++] = (struct session_change){added, removed};
}

/* Replaces a row with one of the same key, without rebalancing the tree. */
static void replace_row(struct map_rows *rows, const struct map_row *old, struct map_row *row)
{
    struct map_row *parent = RB_PARENT(old, node);
    row->node = old->node;
    if (!parent)
        RB_ROOT(rows) = row;
    else if (RB_LEFT(parent, node) == old)
        RB_LEFT(parent, node) = row;
    else
        RB_RIGHT(parent, node) = row;
    if (RB_LEFT(row, node))
        RB_PARENT(RB_LEFT(row, node), node) = row;
    if (RB_RIGHT(row, node))
        RB_PARENT(RB_RIGHT(row, node), node) = row;
}

static void put_row(struct map_table *t, const struct row *row)
{
    struct map_row *r = mem_alloc(sizeof(*r) + row->key.len + row->value.len);
    memcpy(r->bytes, row->key.data, row->key.len);
    if (row->value.len > 0)
        memcpy(r->bytes + row->key.len, row->value.data, row->value.len);
    r->row = *row;
    r->row.key.data = r->bytes;
    r->row.value.data = r->bytes + row->key.len;
    struct map_row *old = RB_INSERT(map_rows, &t->rows, r);
    if (old)
        replace_row(&t->rows, old, r);
    note_row(t, r, old);
}

static void delete_row(struct map_table *t, struct slice key)
{
    struct map_row *old = find_row(t, key);
    if (!old)
        return;
    RB_REMOVE(map_rows, &t->rows, old);
    note_row(t, nullptr, old);
}

struct map_flush {
    struct map_table *table;
    struct memtable_change *changes;
    uint32_t count, done;
    uint32_t events; /* that have gone into the history */
};

static void write_change(struct map_flush *f, const struct memtable_change *c)
{
    struct event e = {*c->row, c->deleted, c->expired, c->step, {.version = 0}};
    if (c->event) {
        const struct map_row *former = find_row(f->table, e.row.key);
        if (former)
            e.former = former->row;
        if (!e.deleted)
            row_follow(&e.row, former ? &e.former : nullptr);
        map_history_set(f->table->map->history, f->events++, &e);
    }
    if (e.deleted)
        delete_row(f->table, e.row.key);
    else
        put_row(f->table, &e.row);
}

static int write_bulk_change(void *flush, const struct memtable_change *c, struct err *)
{
    struct map_flush *f = flush;
    while (f->done < f->count &&
           (!f->changes[f->done].event || event_precedes(f->changes[f->done].row, c->row)))
        write_change(f, &f->changes[f->done++]);
    write_change(f, c);
    return 0;
}

static int by_position(const void *one, const void *other)
{
    const struct memtable_change *a = one, *b = other;
    return a->event != b->event ? a->event - b->event
                                : (a->position > b->position) - (a->position < b->position);
}

/* Writes the changes that are not events, and then the events in their order. */
static void write_changes(struct base_map *map, const struct memtable *m, bool system)
{
    struct map_flush f = {.table = system ? &map->system : &map->keys,
                          .changes = system ? memtable_system_changes(m)
                                            : memtable_changes(m, nullptr, nullptr),
                          .count = system ? memtable_system_count(m) : memtable_row_count(m)};
    qsort(f.changes, f.count, sizeof(*f.changes), by_position);
    memtable_bulk_visit(m, system, write_bulk_change, &f, nullptr);
    while (f.done < f.count)
        write_change(&f, &f.changes[f.done++]);
    mem_free(f.changes);
    f.table->cursor = nullptr;
}

static void put_session(struct base_map *map, const struct session *session, bool gone)
{
    struct map_session probe = {.session = *session};
    struct map_session *old = RB_FIND(map_sessions, &map->sessions, &probe);
    if (old && gone) {
        RB_REMOVE(map_sessions, &map->sessions, old);
        map->head.session_count--;
        note_session(map, nullptr, old);
    } else if (old) {
        if (map->mark.set)
            note_session(map, old, mem_dup(old, sizeof(*old)));
        old->session = *session;
    } else if (!gone) {
        struct map_session *added = mem_dup(&probe, sizeof(probe));
        RB_INSERT(map_sessions, &map->sessions, added);
        map->head.session_count++;
        note_session(map, added, nullptr);
    }
}

/* A membership is identified by the index of its entry, so equal indexes need no copy. */
static void set_membership(struct membership *to, const struct membership *from)
{
    if (to->configuration.index != from->configuration.index)
        membership_copy(to, from);
}

void base_map_flush(struct base_map *map, const struct memtable *m)
{
    ASSERT(memtable_first_index(m) == map->head.applied + 1);
    uint32_t events = memtable_event_count(m) + memtable_bulk_events(m);
    if (events > 0)
        map_history_extend(map->history, events);
    write_changes(map, m, false);
    write_changes(map, m, true);
    map->head.header = *memtable_header(m);
    map_history_trim(map->history, map->head.header.floor);
    for (uint32_t i = 0; i < memtable_session_count(m); i++) {
        bool gone;
        const struct session *session = memtable_session(m, i, &gone);
        put_session(map, session, gone);
    }
    map->head.applied = memtable_last_index(m);
    map->head.applied_term = memtable_last_term(m);
    map->head.cluster_time_ms = memtable_cluster_time_ms(m);
    set_membership(&map->membership, memtable_membership(m));
}

/* ---- creation, marks and inspection ---- */

static void table_init(struct map_table *t, struct base_map *map)
{
    t->base = (struct state_base){
        .self = t, .view = map_view, .get = map_get, .seek = map_seek, .next = map_next};
    t->map = map;
    RB_INIT(&t->rows);
}

static void table_copy(struct map_table *to, const struct map_table *from)
{
    struct map_rows rows = from->rows; /* the traversal macros do not accept const pointers */
    struct map_row *row;
    RB_FOREACH(row, map_rows, &rows)
    put_row(to, &row->row);
}

static void table_release(struct map_table *t)
{
    struct map_row *row;
    while ((row = RB_ROOT(&t->rows))) {
        RB_REMOVE(map_rows, &t->rows, row);
        mem_free(row);
    }
}

static struct base_map *map_with(struct map_history *history)
{
    struct base_map *map = mem_zalloc(sizeof(*map));
    table_init(&map->keys, map);
    table_init(&map->system, map);
    map->history = history;
    map->keys.base.system = &map->system.base;
    map->keys.base.history = map_history_base(history);
    RB_INIT(&map->sessions);
    return map;
}

struct base_map *base_map_new(void)
{
    return map_with(map_history_new());
}

struct base_map *base_map_clone(const struct base_map *map)
{
    struct base_map *clone = map_with(map_history_clone(map->history));
    struct map_sessions sessions = map->sessions;
    struct map_session *session;
    table_copy(&clone->keys, &map->keys);
    table_copy(&clone->system, &map->system);
    RB_FOREACH(session, map_sessions, &sessions)
    put_session(clone, &session->session, false);
    clone->head = map->head;
    clone->membership = map->membership;
    return clone;
}

void base_map_mark(struct base_map *map)
{
    for (size_t i = 0; i < map->mark.row_count; i++)
        mem_free(map->mark.rows[i].removed);
    for (size_t i = 0; i < map->mark.session_count; i++)
        mem_free(map->mark.sessions[i].removed);
    map->mark.row_count = map->mark.session_count = 0;
    map->mark.head = map->head;
    set_membership(&map->mark.membership, &map->membership);
    map_history_mark(map->history);
    map->mark.set = true;
}

void base_map_return(struct base_map *map)
{
    ASSERT(map->mark.set);
    for (size_t i = map->mark.row_count; i > 0; i--) { /* undo the newest change first */
        struct row_change *c = &map->mark.rows[i - 1];
        if (c->added)
            RB_REMOVE(map_rows, &c->table->rows, c->added);
        if (c->removed)
            RB_INSERT(map_rows, &c->table->rows, c->removed);
        mem_free(c->added);
    }
    for (size_t i = map->mark.session_count; i > 0; i--) {
        struct session_change *c = &map->mark.sessions[i - 1];
        if (c->added && c->removed) {
            c->added->session = c->removed->session;
            mem_free(c->removed);
        } else if (c->added) {
            RB_REMOVE(map_sessions, &map->sessions, c->added);
            mem_free(c->added);
        } else {
            RB_INSERT(map_sessions, &map->sessions, c->removed);
        }
    }
    map->mark.row_count = map->mark.session_count = 0;
    map->head = map->mark.head;
    set_membership(&map->membership, &map->mark.membership);
    map_history_return(map->history);
    map->keys.cursor = map->system.cursor = nullptr;
}

void base_map_free(struct base_map *map)
{
    if (!map)
        return;
    base_map_mark(map); /* frees the removed elements that were kept */
    table_release(&map->keys);
    table_release(&map->system);
    map_history_free(map->history);
    struct map_session *session;
    while ((session = RB_ROOT(&map->sessions))) {
        RB_REMOVE(map_sessions, &map->sessions, session);
        mem_free(session);
    }
    mem_free(map->mark.rows);
    mem_free(map->mark.sessions);
    mem_free(map->image_sessions);
    mem_free(map);
}

void base_map_image(struct base_map *map, struct state_image *image)
{
    mem_free(map->image_sessions);
    map->image_sessions = mem_calloc(map->head.session_count, sizeof(struct session));
    size_t count = 0;
    struct map_session *session;
    RB_FOREACH(session, map_sessions, &map->sessions)
    map->image_sessions[count++] = session->session;
    ASSERT(count == map->head.session_count);
    *image = (struct state_image){
        .applied = map->head.applied,
        .applied_term = map->head.applied_term,
        .cluster_time_ms = map->head.cluster_time_ms,
        .header = map->head.header,
        .membership = map->membership,
        .sessions = map->image_sessions,
        .session_count = count,
    };
}

raft_index base_map_applied(const struct base_map *map)
{
    return map->head.applied;
}

size_t base_map_row_count(const struct base_map *map)
{
    return map->head.row_count;
}
