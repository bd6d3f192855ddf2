/* The part of doctor that examines the other shards of the store, and the moves between them. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/doctor/doctor_internal.h"

enum {
    CATALOG_US = 2000000, /* a change of the catalog reaches all shards within this time */
    OPEN_US =
        3000000, /* and a target opens the range that it has been given, even after an election */
};

#define ADOPT_ADVICE                                                                               \
    "with its endpoints and those of a shard that serves, or of all restored shards, run: "        \
    "raftkv-ctl shard adopt"
#define LOST_ADVICE                                                                                \
    "adopt a restored backup that has the keys, or give the range to a shard with: raftkv-ctl "    \
    "shard adopt --start"

void doctor_survey_shards(struct doctor *d)
{
    if (d->status.applied > 0) /* otherwise the node has no map yet */
        d->shards = survey_of_store(&d->options.how, d->options.endpoints, &d->no_map);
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
    const struct shard *s = d->shards ? survey_find(d->shards, d->status.cluster) : nullptr;
    return s && s->answers ? s->map : nullptr;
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

static void examine_health(struct doctor *d, struct shard *s)
{
    struct health_report h;
    struct err what;
    if (client_read_from(s->client, s->at, "/health", &s->reply, &what) != 0 ||
        !doctor_read_health(d, &s->reply, shard_url(s), &h))
        return;
    const struct problem *p = problems_first(&h.problems, PROBLEM_FAILURE);
    if (p) {
        err_set(&what, 0, "the shard at %s reports: %s", shard_url(s), p->text);
        doctor_find(d, p->cause, "shards", what.text,
                    "run doctor with the endpoints of that shard");
    }
    problems_release(&h.problems);
}

#define CHECK_LINK                                                                                 \
    "check that both clusters have a leader and can reach each other; the move then continues by " \
    "itself"

static void examine_move(struct doctor *d, const struct shard *s, const char *doing)
{
    const struct shard_move *move = &s->map->move;
    struct err what;
    if (s->report.trouble[0]) {
        err_set(&what, 0, "%s, but makes no progress: %s", doing, s->report.trouble);
        doctor_find(d, CAUSE_MOVE_STALLED, "shards", what.text,
                    move->outcome == MOVE_OPEN ? CHECK_LINK ", or run: raftkv-ctl shard cancel"
                                               : CHECK_LINK);
    } else if (move->state == MOVE_OFFERED && s->report.crossings > 0 && !move->forced) {
        err_set(&what, 0, "%s, but %" PRIu64 " writes had keys on both sides of the new border",
                doing, s->report.crossings);
        doctor_find(d, CAUSE_MOVE_CROSSED, "shards", what.text,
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
    doctor_find(d, CAUSE_CATALOG_BEHIND, "shards", what.text,
                "check that the two shards can reach each other");
}

static void find_other_store(struct doctor *d, const struct shard *s)
{
    struct err what;
    err_set(&what, 0, "the map names the cluster at %s, which belongs to another store",
            shard_url(s));
    doctor_find(d, CAUSE_OTHER_STORE, "shards", what.text,
                "if the two were restored from one backup, restore all its files again, and adopt "
                "them with one command");
}

static void find_ended_store(struct doctor *d, const struct shard *s)
{
    struct err what;
    err_set(&what, 0, "the cluster at %s is a shard of a store that is no longer sharded",
            shard_url(s));
    doctor_find(d, CAUSE_OTHER_STORE, "shards", what.text,
                "with the endpoints of that cluster, run: raftkv-ctl shard retire");
}

/* ---- ranges that no shard claims ---- */

/* Returns the source that still has the keys which it has given to the row's owner, or NULL. */
static const struct shard *giver_of(const struct survey *v, const struct shard_row *row)
{
    const struct shard *s = survey_find(v, row->former);
    return s && shard_is_serving(s) && s->map->move.state == MOVE_GIVEN &&
                   key_range_has(shard_move_range(&s->map->move), shard_key(&row->start))
               ? s
               : nullptr;
}

/* A later epoch shows that the range has moved on since the survey. */
static bool disclaims(const struct shard *owner, const struct shard_row *row)
{
    const struct shard_row *own = shard_row_of(owner->map, shard_key(&row->start));
    return !shard_owns_row(owner->map, own) && own->epoch <= row->epoch;
}

/* These two say why the row's owner does not serve it, and return what to do. */
static const char *explain_absent(const struct survey *v, const struct shard *owner,
                                  const struct shard_row *row, struct err *why)
{
    const struct shard *giver = giver_of(v, row);
    shard_describe(v, owner, why);
    if (giver) {
        err_prefix(why, "their source at %s waits for its target", shard_url(giver));
        return "start the target; if it is lost or detached, take the keys back at the source "
               "with: raftkv-ctl shard adopt --start";
    }
    if (!owner->answers)
        return "run doctor with the endpoints of that shard; if it is permanently "
               "lost, " LOST_ADVICE;
    return shard_is_restored(owner) ? ADOPT_ADVICE
                                    : "it has ranges that no other shard has, so " SHARD_RECOVERY;
}

static const char *explain_disclaimed(const struct survey *v, const struct shard *owner,
                                      const struct shard_row *row, struct err *why)
{
    const struct shard_move *move = &owner->map->move;
    const bool has_copy = move->state == MOVE_INCOMING && digest_equal(move->partner, row->former);
    err_set(why, 0, "they were given to the shard at %s, which %s", shard_url(owner),
            has_copy ? "has not opened them" : "has dropped its copy");
    if (has_copy)
        return "check that it can reach their source; if that is permanently lost, keep the copy "
               "at the target with: raftkv-ctl shard adopt --start";
    return giver_of(v, row) ? "their source still has them, and takes them back by itself once its "
                              "members run this release and reach all shards; if a third shard is "
                              "lost, first restore it, or give its ranges to the target"
                            : "start their source, which then takes them back; if it is "
                              "permanently lost, " LOST_ADVICE;
}

/* An owner that denies access may well serve its ranges. */
static bool is_absent(const struct shard *s)
{
    return s->asked && (s->answers ? s->map->detached : !client_denied(s->trouble.code));
}

/* No shard claims a range for a moment in every move, so its target is given time. */
static void examine_range(struct doctor *d, const struct shard_row *row, uint64_t deadline_us)
{
    const struct survey *v = d->shards;
    struct shard *owner = survey_find(v, row->owner);
    char range[SHOWN_RANGE_BYTES];
    struct err what;
    if (!owner || (owner->answers && !owner->map->detached && !survey_has_store_of(v, owner)))
        return;
    while (shard_is_serving(owner) && disclaims(owner, row) && shard_ask(owner) &&
           poll_wait(deadline_us))
        continue;
    if (!is_absent(owner) && !(shard_is_serving(owner) && disclaims(owner, row)))
        return;
    const char *advice =
        (is_absent(owner) ? explain_absent : explain_disclaimed)(v, owner, row, &what);
    err_prefix(&what, "no shard %sclaims %s", owner->answers ? "" : "that answers ",
               shown_range(shard_row_range(v->view, row), range));
    doctor_find(d, CAUSE_RANGE_UNOWNED, "shards", what.text, advice);
}

static void examine_ranges(struct doctor *d)
{
    const struct shard_map *view = d->shards->view;
    const uint64_t deadline_us = clock_now_us() + OPEN_US;
    for (uint32_t i = 0; i < view->row_count; i++)
        examine_range(d, &view->rows[i], deadline_us);
}

/* ---- each shard ---- */

static void examine_shard(struct doctor *d, struct shard *s, uint64_t deadline_us)
{
    const struct survey *v = d->shards;
    struct shard *first = survey_owner(v, slice_of(nullptr, 0));
    const bool is_own = strcmp(s->name, d->cluster) == 0;
    struct err what;
    if (!s->asked || (!s->has_leader && is_own) || (is_absent(s) && shard_is_owner(v->view, s->id)))
        return;
    if (s->answers && s->has_leader && !s->map->detached && !is_own)
        examine_health(d, s);
    if (shard_describe_adoption(s, &what))
        doctor_find(d, CAUSE_ADOPTION_UNFINISHED, "shards", what.text,
                    "with the endpoints of that shard, run: raftkv-ctl shard adopt");
    const bool special = shard_describe(v, s, &what);
    if (!s->answers || !s->has_leader)
        doctor_find(d,
                    s->answers                       ? CAUSE_NO_LEADER
                    : client_denied(s->trouble.code) ? CAUSE_ACCESS_DENIED
                                                     : CAUSE_SHARD_SILENT,
                    "shards", what.text, "run doctor with the endpoints of that shard");
    else if (s->map->detached)
        doctor_find(d, CAUSE_DETACHED, "shards", what.text,
                    shard_is_restored(s) ? ADOPT_ADVICE
                                         : "remove it from the endpoints, and stop its nodes");
    else if (s->map->revision > 0 && !survey_has_store_of(v, s))
        find_other_store(d, s);
    else if (s->map->revision > 0 && survey_former_owner(v, s->map))
        find_ended_store(d, s);
    else if (special)
        examine_move(d, s, what.text);
    else if (first && first->answers && !first->map->detached)
        examine_catalog(d, s, first, deadline_us);
}

/* ---- archives ---- */

/* Returns false if the shard's metrics do not say whether it has an archive. */
static bool ask_archived(struct shard *s, bool *archived)
{
    static const char name[] = "\nraftkv_archives ";
    struct err ignored;
    if (client_text_from(s->client, s->at, "/metrics", &s->reply, &ignored) != 0 ||
        s->reply.body.len == 0)
        return false;
    const char *line = strstr((const char *)s->reply.body.data, name);
    *archived = line && line[sizeof(name) - 1] != '0';
    return line != nullptr;
}

static void examine_archives(struct doctor *d)
{
    const struct survey *v = d->shards;
    bool any = false, lacks[SURVEY_MAX] = {false};
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        bool archived = false;
        if (shard_is_serving(s) && s->has_leader && survey_has_store_of(v, s) &&
            ask_archived(s, &archived))
            lacks[i] = !archived && shard_is_owner(v->view, s->id);
        any |= archived;
    }
    for (size_t i = 0; any && i < v->count; i++) {
        if (lacks[i])
            problems_add(
                &d->archives, PROBLEM_FAILURE, CAUSE_ARCHIVE_MISSING, nullptr,
                "the archive lacks the shard at %s, which owns keys; check that the endpoints of "
                "raftkv-ctl archive run lead to a shard that serves, and read its log",
                shard_url(v->list[i]));
    }
}

void doctor_examine_shards(struct doctor *d)
{
    struct survey *v = d->shards;
    struct err what;
    if (d->no_map.code != 0 && d->count == 0) /* any other finding probably names the cause */
        doctor_find(d, CAUSE_NO_SHARD_MAP, "shards", d->no_map.text, "run raftkv-ctl doctor again");
    if (!v)
        return;
    if (survey_check_view(v, &what) != 0)
        doctor_find(d, CAUSE_TOO_MANY_RANGES, "shards", what.text,
                    "join ranges with raftkv-ctl shard move");
    examine_ranges(d);
    const uint64_t deadline_us = clock_now_us() + CATALOG_US;
    for (size_t i = 0; i < v->count; i++)
        examine_shard(d, v->list[i], deadline_us);
    examine_archives(d);
}
