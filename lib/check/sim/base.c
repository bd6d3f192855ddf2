/*
 * kv.db as the state machine reads it. Reads may fail, and values that the state machine asks to
 * hide, or does not ask for, are returned empty. As in SQLite, a row is valid only for as long as
 * struct state_base promises: it is a copy, which later reads overwrite.
 */
#include "lib/check/sim/base.h"

#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

static bool fails(struct sim_base *b, struct err *err)
{
    if (b->fails_in == 0 || --b->fails_in > 0)
        return false;
    b->failed = true;
    err_set(err, ERR_IO, "simulated read error");
    return true;
}

static_assert((int)SIM_VALUE_BYTES <= (int)SIM_ROW_BYTES, "a copy has space for any value");

static struct slice copy(struct slice from, uint8_t *to, size_t room)
{
    ASSERT(from.len <= room);
    if (from.len > 0)
        memcpy(to, from.data, from.len);
    return slice_of(to, from.len);
}

static void spoil(struct sim_row_space *space)
{
    space->key[0] = space->value[0] = '?';
}

/* Replaces the row in `space` if `code` is 0, and otherwise only spoils it. */
static int lend(int code, struct row *row, struct sim_row_space *space)
{
    spoil(space);
    if (code == 0) {
        row->key = copy(row->key, space->key, sizeof(space->key));
        row->value = copy(row->value, space->value, sizeof(space->value));
    }
    return code;
}

/* ---- the two tables ---- */

static int view(void *self, raft_index *applied, struct err *err)
{
    struct sim_table *t = self;
    spoil(&t->got);
    spoil(&t->cursor);
    spoil(&t->file->system.got);
    spoil(&t->file->system.cursor);
    return fails(t->file, err) ? ERR_IO : t->map->view(t->map->self, applied, err);
}

static int get(void *self, struct slice key, bool with_value, struct row *row, struct err *err)
{
    struct sim_table *t = self;
    int code = fails(t->file, err) ? ERR_IO : t->map->get(t->map->self, key, with_value, row, err);
    return lend(code, row, &t->got);
}

static int seek(void *self, struct slice from, bool reverse, bool with_value, struct err *err)
{
    struct sim_table *t = self;
    t->hides = t->to_hide;
    t->to_hide = nullptr;
    return fails(t->file, err) ? ERR_IO
                               : t->map->seek(t->map->self, from, reverse, with_value, err);
}

static int next(void *self, struct row *row, struct err *err)
{
    struct sim_table *t = self;
    int code = fails(t->file, err) ? ERR_IO : t->map->next(t->map->self, row, err);
    if (code == 0 && t->hides && t->hides(t->argument, row->key, row->version))
        row->value.len = 0;
    return lend(code, row, &t->cursor);
}

static void hide(void *self, state_has_newer *has, const void *argument)
{
    struct sim_table *t = self;
    t->to_hide = has;
    t->argument = argument;
}

static void table_open(struct sim_table *t, struct sim_base *file, const struct state_base *map)
{
    *t = (struct sim_table){
        .base = {.self = t, .get = get, .seek = seek, .next = next}, .file = file, .map = map};
}

/* ---- the events ---- */

static const struct history_base *events_of(const struct sim_base *b)
{
    return b->keys.map->history;
}

static int event_seek(void *self, kv_version version, struct slice key, struct err *err)
{
    const struct history_base *h = events_of(self);
    return fails(self, err) ? ERR_IO : h->seek(h->self, version, key, err);
}

static int event_next(void *self, struct event *event, struct err *err)
{
    struct sim_base *b = self;
    const struct history_base *h = events_of(b);
    int code = fails(b, err) ? ERR_IO : h->next(h->self, &b->event, err);
    if (code == 0) {
        *event = b->event;
        event->row.value.len = event->former.value.len = 0;
    }
    return lend(lend(code, &event->row, &b->event_row), &event->former, &b->event_former);
}

static int event_values(void *self, unsigned parts, struct event *event, struct err *err)
{
    struct sim_base *b = self;
    const struct history_base *h = events_of(b);
    int code = fails(b, err) ? ERR_IO : h->values(h->self, parts, &b->event, err);
    if (code == 0 && parts & EVENT_VALUE)
        event->row.value = copy(b->event.row.value, b->event_row.value, sizeof(b->event_row.value));
    if (code == 0 && parts & EVENT_FORMER)
        event->former.value =
            copy(b->event.former.value, b->event_former.value, sizeof(b->event_former.value));
    return code;
}

static int landmark(void *self, struct slice key, kv_version after, kv_version *version,
                    struct err *err)
{
    const struct history_base *h = events_of(self);
    return fails(self, err) ? ERR_IO : h->landmark(h->self, key, after, version, err);
}

static int landmark_key(void *self, struct slice from, bool reverse, struct slice *key,
                        struct err *err)
{
    struct sim_base *b = self;
    const struct history_base *h = events_of(b);
    int code = fails(b, err) ? ERR_IO : h->landmark_key(h->self, from, reverse, key, err);
    if (code == 0)
        *key = copy(*key, b->landmark, sizeof(b->landmark));
    return code;
}

/* ---- the file ---- */

void sim_base_open(struct sim_base *b, struct base_map *map)
{
    const struct state_base *base = base_map_base(map);
    *b = (struct sim_base){.history = {.self = b,
                                       .seek = event_seek,
                                       .next = event_next,
                                       .values = event_values,
                                       .landmark = landmark,
                                       .landmark_key = landmark_key}};
    table_open(&b->keys, b, base);
    table_open(&b->system, b, base->system);
    b->keys.base.view = view;
    b->keys.base.hide = hide;
    b->keys.base.system = &b->system.base;
    b->keys.base.history = &b->history;
}

void sim_base_risk(struct sim_node *n)
{
    struct sim *s = n->sim;
    n->base.fails_in = sim_has(s, SIM_WITH_READ_ERRORS) ? (uint32_t)prng_below(&s->errors, 32) : 0;
}

bool sim_base_failed(struct sim_node *n, int code)
{
    bool failed = n->base.failed;
    n->base.fails_in = 0;
    n->base.failed = false;
    SIM_MUST(n, !failed || code == ERR_IO, "ignores a failed read of kv.db");
    return failed;
}
