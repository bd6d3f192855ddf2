/*
 * A cluster as an atomic log. Its members differ in when they apply entries, flush and restart, and must
 * nevertheless agree on every result.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/pair/world_internal.h"
#include "lib/kv/jump.h"

#define WALL_EPOCH_MS (JUMP_ORIGIN_MS + UINT64_C(365) * 24 * 3600 * 1000)

/* ---- members ---- */

static void member_start(struct world *w, struct member *m)
{
    struct state_options options = w->settings.state;
    struct state_image image;
    options.memtable_rows_max = m->memtable_rows;
    base_map_image(m->map, &image);
    m->state = state_new(&options, base_map_base(m->map), &image);
    m->base_ahead = false;
}

/* Does the next half of a flush. Returns false if nothing is frozen. */
static bool member_flush(struct member *m)
{
    const struct memtable *oldest = state_oldest_frozen(m->state);
    if (!oldest)
        return false;
    if (m->base_ahead)
        state_flushed(m->state, oldest);
    else
        base_map_flush(m->map, oldest);
    m->base_ahead = !m->base_ahead;
    return true;
}

static struct apply_result member_apply(struct world *w, struct site *s, struct member *m)
{
    struct logged *next = &s->log[state_applied(m->state)];
    struct apply_result result;
    struct err err;
    if (!world_expect(w, state_apply(m->state, next->entry, &result, &err), &err))
        return result;
    uint64_t outcome = pair_outcome(m->state, &result, w->settings.state.index_stride);
    if (next->outcome == 0)
        next->outcome = outcome;
    if (next->outcome != outcome)
        world_fail(w, "members disagree: entry %" PRIu64 " of %s has another effect on member %td",
                   result.index, s->name, m - s->members);
    while (one_in(w, 2) && member_flush(m))
        ;
    return result;
}

void site_catch_up(struct world *w, struct site *s, struct member *m, raft_index index)
{
    while (state_applied(m->state) < index && !w->violation[0])
        member_apply(w, s, m);
}

struct mirror site_mirror(struct world *w, const struct member *m)
{
    struct mirror mirror = {.copied = 0};
    struct err err;
    if (state_upgraded(state_header(m->state)))
        world_expect(w, state_mirror(m->state, &mirror, &err), &err);
    return mirror;
}

/* ---- the log ---- */

static struct apply_result append(struct world *w, struct site *s, struct entry *e,
                                  const struct command *c)
{
    s->log = array_grow(s->log, s->last, sizeof(*s->log));
    s->log[s->last] = (struct logged){.entry = e};
    entry_place(e, ++s->last, 1);
    w->counts[PAIR_ENTRIES]++;
    if (w->violation[0])
        return (struct apply_result){.status = ERR_INTERNAL};
    struct apply_result result = member_apply(w, s, &s->members[0]);
    if (!w->violation[0])
        timeline_follow(w, s, c, &result);
    site_catch_up(w, s, s->leader, s->last);
    return result;
}

uint64_t site_wall_ms(const struct world *w, const struct site *s)
{
    return WALL_EPOCH_MS + s->wall_offset_ms + w->now_ms;
}

struct apply_result site_commit(struct world *w, struct site *s, struct command c)
{
    if (c.op != COMMAND_MIRROR || c.wall_ms == 0)
        c.wall_ms = site_wall_ms(w, s);
    c.cluster_time_ms = s->clock_ms;
    /* Format 3 ignores it. */
    c.ceiling = command_passes_keys(&c) ? UINT64_MAX : 0;
    ASSERT(!command_flaw(&c));
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&c));
    command_encode(&c, e->data);
    entry_seal(e);
    return append(w, s, e, &c);
}

/* A new leader's clock continues from the last entry, and it has heard nothing from the partner. */
void site_elect(struct world *w, struct site *s)
{
    s->leader = &s->members[pick(w, SITE_MEMBERS)];
    s->clock_ms = state_cluster_time_ms(s->members[0].state);
    s->standby_version = 0;
    append(w, s, entry_new(RAFT_NOOP, NULL, 0), NULL);
}

void site_tick(struct world *w, struct site *s)
{
    const struct settings *o = &w->settings;
    char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1];
    struct command expire = {.op = COMMAND_EXPIRE_SESSIONS};
    expire.expire_count = (uint32_t)state_sessions_expired(s->leader->state, s->clock_ms, ids);
    for (uint32_t i = 0; i < expire.expire_count; i++)
        expire.expire[i] = slice_str(ids[i]);
    if (expire.expire_count > 0)
        site_commit(w, s, expire);
    if (s->header.building + s->header.dropping > 0)
        site_commit(w, s, (struct command){.op = COMMAND_INDEX_STEP});
    site_commit(w, s,
                (struct command){.op = COMMAND_TICK,
                                 .keep_ms = o->keep_ms,
                                 .keep_bytes = o->keep_bytes,
                                 .standby_version = s->standby_version,
                                 .standby_bytes = o->standby_bytes});
}

void site_disturb(struct world *w, struct site *s)
{
    struct member *m = &s->members[1 + pick(w, SITE_MEMBERS - 1)];
    if (one_in(w, 3)) {
        world_trace(w, "%s: member %td restarts", s->name, m - s->members);
        w->counts[PAIR_RESTARTS]++;
        state_free(m->state);
        member_start(w, m);
    }
    site_catch_up(w, s, m, m == s->leader ? s->last : s->last - pick(w, s->last < 8 ? 1 : 8));
    if (one_in(w, 4))
        state_freeze(m->state);
    timeline_audit(w, s, m, 0);
}

void site_flush(struct world *w, struct site *s)
{
    for (struct member *m = s->members; m < s->members + SITE_MEMBERS; m++) {
        site_catch_up(w, s, m, s->last);
        state_freeze(m->state);
        while (member_flush(m))
            ;
    }
}

void site_init(struct world *w, struct site *s)
{
    static const uint32_t rows[] = {1, 3, 10, 100};
    s->id = (struct digest){prng_next(&w->prng), prng_next(&w->prng)};
    s->wall_offset_ms = pick(w, 100000);
    for (struct member *m = s->members; m < s->members + SITE_MEMBERS; m++) {
        m->map = base_map_new();
        m->auth = auth_new();
        m->memtable_rows = rows[pick(w, sizeof(rows) / sizeof(rows[0]))];
        member_start(w, m);
    }
    site_elect(w, s); /* in place of the first membership */
    site_elect(w, s);
    s->clock_ms = one_in(w, 2) ? 0 : pick(w, UINT64_C(1) << 32);
}

void site_release(struct site *s)
{
    for (struct member *m = s->members; m < s->members + SITE_MEMBERS; m++) {
        state_free(m->state);
        auth_free(m->auth);
        base_map_free(m->map);
    }
    for (raft_index i = 0; i < s->last; i++)
        entry_unref(s->log[i].entry);
    mem_free(s->log);
}
