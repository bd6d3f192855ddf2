#include "lib/kv/shard/shard_verify.h"

#include "lib/base/mem.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/state_internal.h"

static const struct slice nothing = {nullptr, 0};

/* ---- the state ---- */

struct check {
    const struct state_base *base;
    const struct state_header *header;
    mirror_fault_visitor *visit;
    void *argument;
    int code; /* the first error of the base, after which nothing is read or reported */
    struct err *err;
};

static bool need(const struct check *c, bool holds, const char *what)
{
    if (!holds && c->code == 0)
        c->visit(c->argument, nothing, what);
    return holds;
}

/* Returns an empty value if the row is absent. */
static struct slice stored(struct check *c, uint64_t number)
{
    const struct state_base *system = c->base->system;
    struct system_bytes name;
    struct err detail;
    struct row row;
    if (c->code != 0)
        return nothing;
    int code = system->get(system->self, system_name(&name, SYSTEM_SHARD, number, nothing), true,
                           &row, &detail);
    c->code = base_result(code, &detail, c->err);
    return code == 0 ? row.value : nothing;
}

static bool has_keys_in(struct check *c, struct slice low, struct slice high)
{
    const struct state_base *base = c->base;
    struct err detail;
    struct row row;
    if (c->code != 0)
        return false;
    int code = base->seek(base->self, low, false, false, &detail);
    if (code == 0)
        code = base->next(base->self, &row, &detail);
    c->code = base_result(code, &detail, c->err);
    return code == 0 && key_range_has((struct key_range){low, high}, row.key);
}

/* Returns whether the range has keys outside `allowed`, which may be NULL. */
static bool has_strays(struct check *c, struct key_range range, const struct key_range *allowed)
{
    if (!allowed || !(key_range_has(range, allowed->low) || key_range_has(*allowed, range.low)))
        return has_keys_in(c, range.low, range.high);
    return (slice_compare(range.low, allowed->low) < 0 &&
            has_keys_in(c, range.low, allowed->low)) ||
           (allowed->high.len > 0 && key_range_has(range, allowed->high) &&
            has_keys_in(c, allowed->high, range.high));
}

static void check_keys(struct check *c, const struct shard_map *map)
{
    const struct key_range moved = shard_move_range(&map->move);
    bool holds_copy = map->move.state == MOVE_INCOMING || map->move.state == MOVE_GIVEN;
    bool strays = false;
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        strays |= !shard_owns_row(map, row) &&
                  has_strays(c, shard_row_range(map, row), holds_copy ? &moved : nullptr);
    need(c, !strays, "the map of the shards gives keys of table kv to another cluster");
}

/* A restore detaches a cluster in the header only, and leaves its move as it is. */
static void check_map(struct check *c, const struct shard_map *map)
{
    const struct state_header *h = c->header;
    enum move_state state = map->move.state;
    need(c, map->revision == h->shard_revision,
         "the header and the map of the shards have different revisions");
    if (h->detached)
        return;
    need(c, !map->detached && h->is_move_source == (state == MOVE_OFFERED || state == MOVE_SEALED),
         "the header contradicts the map of the shards");
    if (state != MOVE_PURGING && !map->detached)
        check_keys(c, map);
}

int shard_verify(const struct state_base *base, const struct state_header *header,
                 mirror_fault_visitor *visit, void *argument, struct err *err)
{
    struct check c = {
        .base = base, .header = header, .visit = visit, .argument = argument, .err = err};
    struct shard_position at;
    raft_index applied;
    c.code = base->view(base->self, &applied, err);
    if (header->shard_revision == 0) {
        need(&c, stored(&c, SHARD_ROW_MAP).len == 0,
             "there is a map of shards, but the header has no revision of it");
        return c.code;
    }
    struct reader r = reader_of(stored(&c, SHARD_ROW_POSITION));
    need(&c, shard_position_read(&r, &at) && r.left == 0,
         "the position of a move is missing or malformed");
    struct shard_map *map = shard_map_new();
    if (need(&c, shard_map_decode(stored(&c, SHARD_ROW_MAP), map),
             "the map of the shards is missing or malformed"))
        check_map(&c, map);
    mem_free(map);
    return c.code;
}

/* ---- the log ---- */

struct shard_effects shard_step_changes(struct slice encoded, const struct mirror_changes *visit)
{
    struct shard_step step;
    struct shard_page page;
    if (!shard_step_decode(encoded, &step))
        return (struct shard_effects){};
    enum shard_step_kind kind = step.kind;
    if (kind == SHARD_IMPORT && shard_page_decode(step.data, &page))
        mirror_page_changes(page.items, page.sessions, visit);
    return (struct shard_effects){.purges = kind == SHARD_PURGE,
                                  .shifts = kind == SHARD_IMPORT || kind == SHARD_CATALOG ||
                                            kind == SHARD_GIVE || kind == SHARD_OPEN ||
                                            kind == SHARD_ADOPT};
}
