/*
 * Records what the owner of the keys has at each version, and checks every other state against that. The
 * owner's own states are taken on trust, because lib/check/sim checks them against a model.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/pair/world_internal.h"
#include "lib/kv/gaps.h"
#include "lib/kv/jump.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/txn/txn.h"

enum { GRACE_MS = 5000 }; /* that the holders of leases have after a pause of writes */

/* ---- moments ---- */

static const struct moment *moment_at(const struct timeline *line, kv_version version)
{
    size_t count = line->count;
    while (count > 1 && line->moments[count - 1].version > version)
        count--;
    ASSERT(count > 0);
    return &line->moments[count - 1];
}

static void record(struct world *w, struct site *s, kv_version after)
{
    struct timeline *line = s->line;
    buf_clear(&w->text);
    picture_state(w, &s->members[0], &w->text);
    picture_events(w, &s->members[0], after > s->header.floor ? after : s->header.floor,
                   &line->events);
    line->moments = array_grow(line->moments, line->count, sizeof(*line->moments));
    line->moments[line->count++] =
        (struct moment){s->version, mem_strdup((const char *)w->text.data), line->events.len};
}

void timeline_release(struct timeline *line)
{
    for (size_t i = 0; i < line->count; i++)
        mem_free(line->moments[i].picture);
    mem_free(line->moments);
    buf_release(&line->events);
}

/* Compares w->text, and empties it. */
static void compare(struct world *w, const struct site *s, const char *what, kv_version version,
                    struct slice expected)
{
    char title[128];
    snprintf(title, sizeof(title), "the copy differs: %s %" PRIu64 " in %s (%s)", what, version,
             s->name, mirror_role_names[s->header.role]);
    picture_compare(w, title, expected, bytes_of(&w->text));
    buf_clear(&w->text);
}

static void check_present(struct world *w, struct site *s, struct member *m,
                          const struct timeline *line, kv_version version)
{
    buf_clear(&w->text);
    picture_state(w, m, &w->text);
    compare(w, s, "the state at version", version, slice_str(moment_at(line, version)->picture));
}

void timeline_audit(struct world *w, struct site *s, struct member *m, kv_version from)
{
    const struct state_header *h = state_header(m->state);
    const kv_version version = state_version(m->state);
    const struct timeline *line = s->line == &w->lines[1] && h->rejoined == 0 ? w->lines : s->line;
    bool before_copy = s != w->sites && h->revision == 0;
    if (!line || !state_upgraded(h) || before_copy || h->role == MIRROR_COPYING || w->violation[0])
        return;
    if (h->floor > version) {
        world_fail(w, "the floor of %s is above its version", s->name);
        return;
    }
    check_present(w, s, m, line, version);
    if (from < h->floor)
        from = h->floor + pick(w, one_in(w, 2) ? 1 : version - h->floor + 1);
    const struct moment *past = moment_at(line, from);
    picture_keys(w, m, from, &w->text);
    compare(w, s, "the past at version", from,
            slice_of(past->picture, (size_t)(strstr(past->picture, "\ntotals") - past->picture)));
    picture_events(w, m, from, &w->text);
    size_t len = moment_at(line, version)->events_end - past->events_end;
    compare(w, s, "the events after version", from,
            slice_of(len > 0 ? line->events.data + past->events_end : NULL, len));
}

/* ---- leases ---- */

struct lease_update {
    const struct world *world;
    const struct site *site;
    uint64_t renewed; /* the lease that the entry has renewed */
    struct held_lease leases[LEASES_MAX];
    size_t count;
};

static const struct held_lease *find_lease(const struct held_lease *leases, size_t count,
                                           uint64_t id)
{
    for (size_t i = 0; i < count; i++)
        if (leases[i].id == id)
            return &leases[i];
    return NULL;
}

static void update_lease(void *argument, const struct lease *lease)
{
    struct lease_update *u = argument;
    const struct timeline *line = u->site->line;
    const struct held_lease *known = find_lease(line->leases, line->lease_count, lease->id);
    u->leases[u->count++] =
        known && lease->id != u->renewed
            ? *known
            : (struct held_lease){lease->id, lease->ttl_ms, u->world->now_ms, u->site};
}

static uint64_t renewed_by(const struct command *c, const struct apply_result *result)
{
    struct txn_step step;
    struct slice steps = c->steps;
    bool ran = c->op == COMMAND_TXN && result->status == 0 && !result->replayed;
    return ran && txn_step_next(&steps, &step) && step.kind == TXN_RENEW ? step.lease : 0;
}

static void follow_leases(struct world *w, struct site *s, const struct command *c,
                          const struct apply_result *result, uint64_t waiters_before)
{
    struct timeline *line = s->line;
    struct lease_update u = {.world = w, .site = s, .renewed = renewed_by(c, result)};
    bool in_grace = line->resumed_ms > 0 && w->now_ms < line->resumed_ms + GRACE_MS;
    struct err err;
    bool more;
    world_expect(w, state_leases(s->members[0].state, 0, LEASES_MAX, update_lease, &u, &more, &err),
                 &err);
    for (size_t i = 0; i < line->lease_count && c->op == COMMAND_TICK; i++) {
        const struct held_lease *l = &line->leases[i];
        if (find_lease(u.leases, u.count, l->id))
            continue;
        w->counts[PAIR_EXPIRIES] += l->renewed_at != s;
        if (w->now_ms < l->renewed_ms + l->ttl_ms)
            world_fail(w, "a lease ends early: %s ends %" PRIu64 " with %" PRIu64 " ms left",
                       s->name, l->id, l->renewed_ms + l->ttl_ms - w->now_ms);
        if (in_grace)
            world_fail(w, "a lease ends early: its holder could not renew %" PRIu64, l->id);
    }
    if (c->op == COMMAND_TICK && in_grace && s->header.waiters < waiters_before)
        world_fail(w, "a waiter loses its place right after a pause of writes");
    memcpy(line->leases, u.leases, sizeof(u.leases));
    line->lease_count = u.count;
}

/* ---- changes of the role ---- */

/* Format 3 rounds a jump up to the next 1,000 versions. */
static void check_jump(struct world *w, const struct site *s, kv_version had)
{
    kv_version clock = jump_clock(site_wall_ms(w, s), had);
    struct buf list;
    struct gap gap;
    struct err err;
    if (s->version < clock || s->version >= clock + 1000)
        world_fail(w, "a promotion does not jump to the version clock");
    world_expect(w, state_gaps(s->members[0].state, &list, &err), &err);
    struct slice rest = slice_of(list.data, list.len);
    if (!gaps_next(&rest, &gap) || gap.after != had || gap.before != s->version)
        world_fail(w, "a promotion does not record the versions that it skips");
    buf_release(&list);
}

static void promoted(struct world *w, struct site *s, kv_version had)
{
    const struct timeline *old = s->line;
    check_present(w, s, &s->members[0], old, had);
    if (s->version <= partner_of(w, s)->version || s->header.floor != s->version)
        world_fail(w, "a promotion reuses the versions of the source");
    check_jump(w, s, had);
    w->counts[PAIR_PROMOTIONS]++;
    w->promoted = s;
    w->parted = had;
    s->line = &w->lines[1]; /* it has no leases yet, so all count as renewed now */
}

static void deposed(struct world *w, struct site *s)
{
    if (!w->promoted || s->header.parted != w->parted) {
        world_fail(w,
                   "%s is deposed as of version %" PRIu64 ", but the clusters parted at %" PRIu64,
                   s->name, s->header.parted, w->parted);
        return;
    }
    const struct timeline *line = s->line;
    w->counts[PAIR_LOSSES] += moment_at(line, w->parted)->events_end < line->events.len;
    if (s->header.floor <= w->parted && w->parted <= s->version)
        timeline_audit(w, s, &s->members[0], w->parted);
}

static void opened(struct world *w, struct site *s, kv_version had)
{
    const struct site *giver = partner_of(w, s);
    const struct timeline *line = s->line;
    if (had < line->moments[line->count - 1].version)
        world_fail(w, "writes are lost: %s opens at version %" PRIu64 ", before %" PRIu64, s->name,
                   had, line->moments[line->count - 1].version);
    if (!w->promoted && (s->header.last_lease < giver->header.last_lease ||
                         s->header.compacted != giver->header.compacted))
        world_fail(w, "the copy differs: %s opens with other numbers in its header", s->name);
    check_present(w, s, &s->members[0], line, had);
    w->counts[PAIR_SWITCHES]++;
}

static void follow_role(struct world *w, struct site *s, uint64_t before, kv_version had)
{
    if (before == MIRROR_NONE)
        return;
    if (before == MIRROR_COPYING && !s->line)
        s->line = w->lines;
    ASSERT(s->line);
    switch ((enum mirror_role)s->header.role) {
    case MIRROR_SOURCE:
        if (before == MIRROR_STANDBY)
            opened(w, s, had);
        w->counts[PAIR_THAWS] += before == MIRROR_SEALED;
        s->line->resumed_ms = w->now_ms;
        break;
    case MIRROR_STANDBY: w->counts[PAIR_COPIES] += before == MIRROR_COPYING; break;
    case MIRROR_PROMOTED: promoted(w, s, had); break;
    case MIRROR_DEPOSED: deposed(w, s); break;
    case MIRROR_NONE:
    case MIRROR_SEALED:
    case MIRROR_COPYING:
    case MIRROR_ROLES: break;
    }
}

/* ---- one entry ---- */

static void trace_entry(struct world *w, const struct site *s, const struct command *c,
                        const struct apply_result *result)
{
    static const char *const names[] = {
        [COMMAND_PUT] = "put",         [COMMAND_DELETE] = "delete",
        [COMMAND_BATCH] = "batch",     [COMMAND_EXPIRE_SESSIONS] = "expire sessions",
        [COMMAND_UPGRADE] = "upgrade", [COMMAND_TXN] = "transaction",
        [COMMAND_TICK] = "tick",       [COMMAND_INDEX_STEP] = "index step",
    };
    struct mirror_step step;
    char session[COMMAND_CLIENT_BYTES + 32] = "";
    const char *name = !c                                     ? "no-op"
                       : c->op != COMMAND_MIRROR              ? names[c->op]
                       : mirror_step_decode(c->mirror, &step) ? mirror_step_names[step.kind]
                                                              : "malformed step";
    if (c && c->seq > 0)
        snprintf(session, sizeof(session), " of %.*s/%" PRIu64, (int)c->client.len,
                 (const char *)c->client.data, c->seq);
    world_trace(w, "%s %" PRIu64 ": %s%s: %s%s; %s at version %" PRIu64 ", floor %" PRIu64, s->name,
                result->index, name, session, err_name(result->status),
                result->replayed ? " again" : "", mirror_role_names[s->header.role], s->version,
                s->header.floor);
}

void timeline_follow(struct world *w, struct site *s, const struct command *c,
                     const struct apply_result *result)
{
    const struct state_header before = s->header;
    const struct site *other = partner_of(w, s);
    const kv_version had = s->version;
    s->header = *state_header(s->members[0].state);
    s->version = state_version(s->members[0].state);
    if (w->trace)
        trace_entry(w, s, c, result);
    if (s->line && s->version < had)
        world_fail(w, "a version goes back: %s has %" PRIu64 " after %" PRIu64, s->name, s->version,
                   had);
    if (s->header.role != before.role)
        follow_role(w, s, before.role, had);
    if (!mirror_is_source(s->header.role))
        s->standby_version = 0;
    if (!s->line || !state_upgraded(&s->header))
        return;
    if (mirror_owns(s->header.role) && other->line == s->line && mirror_owns(other->header.role))
        world_fail(w, "two clusters own the keys without a promotion");
    if (mirror_takes_writes(s->header.role) || mirror_takes_writes(before.role)) {
        if (s->version > had)
            record(w, s, had);
        if (c)
            follow_leases(w, s, c, result, before.waiters);
    }
    if (s->version > s->line->moments[s->line->count - 1].version)
        world_fail(w, "%s is at version %" PRIu64 ", which no owner has had", s->name, s->version);
    if (!mirror_takes_writes(s->header.role)) {
        w->counts[PAIR_COMPARED] += s->header.role == MIRROR_STANDBY;
        timeline_audit(w, s, &s->members[0], before.role == MIRROR_COPYING ? 0 : had);
    }
}
