/* The part of doctor that examines the other shards of the store, and the moves between them. */
#include <inttypes.h>
#include <string.h>

#include "cmd/raftkv-ctl/doctor.h"
#include "cmd/raftkv-ctl/shard.h"
#include "lib/base/clock.h"

enum { CATALOG_US = 2000000 }; /* a change of the catalog reaches all shards within this time */

void doctor_survey_shards(struct doctor *d)
{
    if (d->status.format >= 3)
        d->shards = survey_if_sharded(d->c, d->c->client);
}

bool doctor_is_other_shard(const struct doctor *d, const struct sighting *s)
{
    bool ours = false, theirs = false;
    for (size_t i = 0; d->shards && i < d->shards->count; i++) {
        ours |= strcmp(d->shards->list[i]->name, d->cluster) == 0;
        theirs |= strcmp(d->shards->list[i]->name, s->cluster) == 0;
    }
    return ours && theirs && s->answers && strcmp(s->cluster, d->cluster) != 0;
}

static void examine_move(struct doctor *d, const struct shard *s, const char *doing)
{
    const struct shard_move *move = &s->map->move;
    struct err what;
    if (s->report.trouble[0]) {
        err_set(&what, 0, "%s, but makes no progress: %s", doing, s->report.trouble);
        doctor_find(d, "shards", what.text,
                    "check that both clusters have a leader and can reach each other; the move "
                    "then continues by itself, or run: raftkv-ctl shard cancel");
    } else if (move->state == MOVE_OFFERED && s->report.crossings > 0 && !move->forced) {
        err_set(&what, 0, "%s, but %" PRIu64 " writes had keys on both sides of the new border",
                doing, s->report.crossings);
        doctor_find(d, "shards", what.text,
                    "repeat raftkv-ctl shard move with --force, or run: raftkv-ctl shard cancel");
    }
}

static void examine_catalog(struct doctor *d, struct shard *s, struct shard *first,
                            uint64_t deadline_us)
{
    struct err what;
    while (s->report.catalog != first->report.catalog && poll_wait(deadline_us))
        if (!shard_ask(first) || !shard_ask(s))
            return;
    if (s->report.catalog == first->report.catalog)
        return;
    err_set(&what, 0,
            "the shard at %s has the users, roles, tokens and indexes of version %" PRIu64
            ", but the first shard has those of version %" PRIu64,
            shard_url(s), s->report.catalog, first->report.catalog);
    doctor_find(d, "shards", what.text, "check that the two shards can reach each other");
}

void doctor_examine_shards(struct doctor *d)
{
    struct survey *v = d->shards;
    struct shard *first = v ? survey_owner(v, slice_of(NULL, 0)) : NULL;
    const uint64_t deadline_us = clock_now_us() + CATALOG_US;
    for (size_t i = 0; v && i < v->count; i++) {
        struct shard *s = v->list[i];
        struct err what;
        const bool special = shard_describe(v, s, &what);
        if (!s->asked || (!s->has_leader && strcmp(s->name, d->cluster) == 0))
            continue;
        if (!s->answers || !s->has_leader)
            doctor_find(d, "shards", what.text, "run doctor with the endpoints of that shard");
        else if (s->map->detached)
            doctor_find(d, "shards", what.text,
                        shard_is_restored(s) ? "with its endpoints, run: raftkv-ctl shard adopt"
                                             : "remove it from the endpoints, and stop its nodes");
        else if (special)
            examine_move(d, s, what.text);
        else if (first && first->answers && !first->map->detached)
            examine_catalog(d, s, first, deadline_us);
    }
}
