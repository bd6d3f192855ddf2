/*
 * kv.db as the state machine reads it. Reads may fail, and values that the state machine asks to
 * hide are returned empty.
 */
#include "lib/sim/sim_internal.h"

static bool fails(struct sim_base *b, struct err *err)
{
    if (b->fails_in == 0 || --b->fails_in > 0)
        return false;
    b->failed = true;
    err_set(err, ERR_IO, "simulated read error");
    return true;
}

static int get(void *self, struct slice key, bool with_value, struct row *row, struct err *err)
{
    struct sim_base *b = self;
    return fails(b, err) ? ERR_IO : b->map->get(b->map->self, key, with_value, row, err);
}

static int seek(void *self, struct slice from, bool reverse, bool with_value, struct err *err)
{
    struct sim_base *b = self;
    b->hides = b->to_hide;
    b->to_hide = NULL;
    return fails(b, err) ? ERR_IO : b->map->seek(b->map->self, from, reverse, with_value, err);
}

static int next(void *self, struct row *row, struct err *err)
{
    struct sim_base *b = self;
    int code = fails(b, err) ? ERR_IO : b->map->next(b->map->self, row, err);
    if (code == 0 && b->hides && b->hides(b->argument, row->key, row->version))
        row->value.len = 0;
    return code;
}

static void hide(void *self, state_has_newer *has, const void *argument)
{
    struct sim_base *b = self;
    b->to_hide = has;
    b->argument = argument;
}

void sim_base_open(struct sim_base *b, struct base_map *map)
{
    *b =
        (struct sim_base){.base = {.self = b, .get = get, .seek = seek, .next = next, .hide = hide},
                          .map = base_map_base(map)};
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
