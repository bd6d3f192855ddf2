/*
 * The end of a run, in which the link has no faults. The mirror must catch up and be able to switch, or say why it
 * cannot. After that, time passes until no lease, journal or part of a version may be left.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/check/pair/world_internal.h"
#include "lib/kv/index/index_verify.h"

enum { ROUNDS_MAX = 20000, DRAIN_MS = 3 * TTL_MAX_MS };

static uint64_t revisions(const struct world *w)
{
    return w->sites[0].header.revision + w->sites[1].header.revision;
}

/* Exchanges messages until they cause no more steps. */
static void settle(struct world *w)
{
    uint32_t round = 0;
    for (uint64_t before = UINT64_MAX; before != revisions(w) && !w->violation[0];) {
        before = revisions(w);
        link_poll(w, &w->sites[0]);
        link_poll(w, &w->sites[1]);
        if (++round == ROUNDS_MAX)
            world_fail(w, "no progress: the clusters never stop taking steps");
    }
}

static void expect_roles(struct world *w, const struct site *s, enum mirror_role own,
                         enum mirror_role partners)
{
    const struct site *partner = partner_of(w, s);
    if (s->header.role != own || partner->header.role != partners)
        world_fail(w, "no progress: %s is %s instead of %s, and %s is %s instead of %s", s->name,
                   mirror_role_names[s->header.role], mirror_role_names[own], partner->name,
                   mirror_role_names[partner->header.role], mirror_role_names[partners]);
}

static void expect_history_kept(struct world *w, bool kept)
{
    if (!kept && !w->stopped && w->settings.standby_bytes == UINT64_MAX)
        world_fail(w, "the source has trimmed changes that its standby needs");
}

static void end_promotion(struct world *w)
{
    struct site *old = partner_of(w, w->promoted);
    if (w->stopped && old->header.role != MIRROR_DEPOSED)
        return;
    expect_roles(w, w->promoted, MIRROR_NONE, MIRROR_DEPOSED);
    site_tick(w, old);
    expect_history_kept(w, old->header.floor <= w->parted || old->version <= w->parted);
}

static void end_mirror(struct world *w)
{
    struct site *source = &w->sites[!mirror_owns(w->sites[0].header.role)];
    struct site *standby = partner_of(w, source);
    if (source->header.role == MIRROR_NONE)
        return;
    if (standby->refusal == ERR_COMPACTED) {
        w->counts[PAIR_BROKEN]++;
        expect_history_kept(w, false);
        return;
    }
    expect_roles(w, source, MIRROR_SOURCE, MIRROR_STANDBY);
    if (standby->version != source->version)
        world_fail(w, "no progress: the standby stays at version %" PRIu64 " of %" PRIu64,
                   standby->version, source->version);
    world_order(w, source, MIRROR_SEAL);
    settle(w);
    expect_roles(w, source, MIRROR_STANDBY, MIRROR_SOURCE);
    clients_retry(w, standby);
    for (int i = 0; i < 10; i++)
        clients_repeat_old(w, standby);
}

/* ---- what is left ---- */

/* The first tick at a time that has passed a deadline may only move the deadline. */
static void drain(struct world *w)
{
    for (int i = 0; i < 2; i++) {
        world_pass_time(w, DRAIN_MS);
        for (struct site *s = w->sites; s < w->sites + SITES; s++) {
            struct state_header before;
            do {
                before = s->header;
                site_tick(w, s);
                settle(w);
            } while (!w->violation[0] &&
                     (s->header.journal_rows < before.journal_rows ||
                      s->header.history_bytes > before.history_bytes ||
                      (s->header.held == 0 && s->header.due_ms <= s->clock_ms)));
        }
    }
}

static void index_is_wrong(void *world, const struct index_fault *fault)
{
    world_fail(world, "an index is wrong: %s", fault->what);
}

static void expect_no_rows(struct world *w, const struct site *s, const char *kinds)
{
    char line[] = "\nsystem ?";
    for (; *kinds; kinds++) {
        line[sizeof(line) - 2] = *kinds;
        if (strstr((const char *)w->text.data, line))
            world_fail(w, "rows are left: %s (%s) still has system rows of the kind '%c'", s->name,
                       mirror_role_names[s->header.role], *kinds);
    }
}

static void check_bases(struct world *w, struct site *s)
{
    const struct site *partner = partner_of(w, s);
    uint64_t role = s->header.role;
    struct buf other;
    struct err err;
    site_flush(w, s);
    buf_init(&other, TEXT_BYTES_MAX);
    buf_clear(&w->text);
    picture_base(w, s->members, &w->text);
    for (struct member *m = s->members + 1; m < s->members + SITE_MEMBERS; m++) {
        buf_clear(&other);
        picture_base(w, m, &other);
        picture_compare(w, "members disagree", bytes_of(&w->text), bytes_of(&other));
    }
    buf_release(&other);
    bool is_current = role == MIRROR_STANDBY && s->version == partner->version &&
                      partner->header.role == MIRROR_SOURCE;
    if (mirror_takes_writes(role) || is_current)
        expect_no_rows(w, s, "dklpqw");
    if (role != MIRROR_SOURCE || partner->version == s->version)
        expect_no_rows(w, s, "j");
    if (role != MIRROR_COPYING)
        world_expect(
            w, index_verify(base_map_base(s->members[0].map), &s->header, index_is_wrong, w, &err),
            &err);
    for (struct member *m = s->members; m < s->members + SITE_MEMBERS; m++)
        timeline_audit(w, s, m, 0);
}

void ending_run(struct world *w)
{
    world_trace(w, "the faults end");
    w->settings.fault_percent = 0;
    while (w->parcel_count > 0)
        link_deliver_one(w);
    for (struct site *s = w->sites; s < w->sites + SITES; s++)
        if (s->header.revision == 0)
            world_order(w, s, s == w->sites ? MIRROR_OFFER : MIRROR_FOLLOW);
    settle(w);
    (w->promoted ? end_promotion : end_mirror)(w);
    for (struct site *s = w->sites; s < w->sites + SITES; s++)
        world_order(w, s, MIRROR_THAW);
    drain(w);
    for (struct site *s = w->sites; s < w->sites + SITES && !w->violation[0]; s++)
        check_bases(w, s);
}
