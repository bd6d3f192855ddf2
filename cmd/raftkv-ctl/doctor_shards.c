/* The part of doctor that examines the other shards of the store, and the moves between them. */
#include <inttypes.h>
#include <string.h>

#include "cmd/raftkv-ctl/doctor.h"
#include "cmd/raftkv-ctl/shard.h"
#include "lib/base/clock.h"
#include "lib/json/walk.h"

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

static const struct shard_map *own_map(const struct doctor *d)
{
    const struct shard *s = d->shards ? survey_find(d->shards, d->status.cluster) : NULL;
    return s && s->answers ? s->map : NULL;
}

bool doctor_is_detached(const struct doctor *d)
{
    return own_map(d) && own_map(d)->detached;
}

bool doctor_choose_key(const struct doctor *d, struct slice *key)
{
    const struct shard_map *map = own_map(d);
    for (uint32_t i = 0; map && !shard_owns(map, *key); i++) {
        if (i == map->row_count)
            return false;
        *key = i > 0 ? shard_key(&map->rows[i].start) : slice_of("\1", 1);
    }
    return true;
}

static int take_problem(void *problem, const char *path, struct slice text)
{
    if (strcmp(path, "problems[0]") == 0)
        err_set(problem, ERR_CONFLICT, "%.*s", (int)text.len, (const char *)text.data);
    return 0;
}

static void examine_health(struct doctor *d, struct shard *s)
{
    struct err problem = {0}, ignored;
    if (client_read_from(s->client, s->at, "/health", &s->reply, &ignored) != 0 ||
        json_walk(slice_of(s->reply.body.data, s->reply.body.len), take_problem, &problem,
                  &ignored) != 0 ||
        problem.code == 0)
        return;
    err_prefix(&problem, "the shard at %s reports", shard_url(s));
    doctor_find(d, "shards", problem.text, "run doctor with the endpoints of that shard");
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

static void find_other_store(struct doctor *d, const struct shard *s)
{
    struct err what;
    err_set(&what, 0, "the map names the cluster at %s, which belongs to another store",
            shard_url(s));
    doctor_find(d, "shards", what.text,
                "if the two were restored from one backup, restore all its files again, and adopt "
                "them with one command");
}

void doctor_examine_shards(struct doctor *d)
{
    struct survey *v = d->shards;
    struct shard *first = v ? survey_owner(v, slice_of(NULL, 0)) : NULL;
    const uint64_t deadline_us = clock_now_us() + CATALOG_US;
    struct err what;
    if (v && survey_check_view(v, &what) != 0)
        doctor_find(d, "shards", what.text, "join ranges with raftkv-ctl shard move");
    for (size_t i = 0; v && i < v->count; i++) {
        struct shard *s = v->list[i];
        const bool special = shard_describe(v, s, &what);
        if (!s->asked || (!s->has_leader && strcmp(s->name, d->cluster) == 0))
            continue;
        if (s->answers && s->has_leader && !s->map->detached && strcmp(s->name, d->cluster) != 0)
            examine_health(d, s);
        if (!s->answers || !s->has_leader)
            doctor_find(d, "shards", what.text, "run doctor with the endpoints of that shard");
        else if (s->map->detached && !shard_is_restored(s) && shard_is_owner(v->view, s->id))
            doctor_find(d, "shards", what.text,
                        "it has ranges that no other shard has, so " SHARD_RECOVERY);
        else if (s->map->detached)
            doctor_find(d, "shards", what.text,
                        shard_is_restored(s)
                            ? "with its endpoints and those of a shard that serves, or of all "
                              "restored shards, run: raftkv-ctl shard adopt"
                            : "remove it from the endpoints, and stop its nodes");
        else if (s->map->revision > 0 && !digest_equal(s->map->store, v->list[0]->map->store))
            find_other_store(d, s);
        else if (special)
            examine_move(d, s, what.text);
        else if (first && first->answers && !first->map->detached)
            examine_catalog(d, s, first, deadline_us);
    }
}
