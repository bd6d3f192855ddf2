/* The steps of an adoption; see shard_adopt.h. */
#include "cmd/raftkv-ctl/shard/shard_adopt.h"

#include <stdio.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/version_jump.h"

enum { BODY_BYTES = 2 << 20 };

int adopt_epoch(const struct survey *v, kv_version *epoch, struct err *err)
{
    kv_version known = 0;
    for (size_t i = 0; i < v->count; i++)
        known = known > v->list[i]->report.version ? known : v->list[i]->report.version;
    for (uint32_t i = 0; i < v->view->row_count; i++)
        known = known > v->view->rows[i].epoch ? known : v->view->rows[i].epoch;
    return version_jump_choose(clock_wall_ms(), known, shard_options.above_version, epoch, err);
}

/* Returns the latest catalog that a cluster can fetch from those in the map. */
static kv_version latest_catalog(const struct survey *v, const struct shard_map *map)
{
    kv_version latest = 0;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (s->answers && (shard_is_restored(s) || !s->map->detached) &&
            shard_cluster_of(map, s->id) && latest < s->report.catalog)
            latest = s->report.catalog;
    }
    return latest;
}

/* ---- the change of owners ---- */

enum purpose {
    TELL,    /* gives the shard hints */
    CONFIRM, /* the same, if its own map is as it was read */
    BEGIN,   /* gives it ranges, on the same condition */
    END,
};

static const char *path_for(enum purpose purpose)
{
    if (purpose != BEGIN)
        return purpose == END ? "/shards/adopt?stage=end" : "/shards/adopt";
    return shard_options.start ? "/shards/adopt?force=true&stage=begin"
                               : "/shards/adopt?stage=begin";
}

/* Makes the map one that the shard accepts, which must have its own address. */
static void address_to(const struct shard *s, struct shard_map *map)
{
    const struct shard_cluster *own = shard_cluster_of(s->map, s->id);
    map->self = s->id;
    map->move = (struct shard_move){};
    if (own && !shard_cluster_of(map, s->id) && map->cluster_count < SHARD_CLUSTERS_MAX)
        map->clusters[map->cluster_count++] = *own;
}

/* Sends the map to a shard. A conflict is no failure for TELL and CONFIRM, because a shard that
 * refuses hints with a conflict has them already. */
static int send_map(struct survey *v, struct shard *s, const struct shard_map *map,
                    enum purpose purpose, struct err *err)
{
    struct shard_map *sent = shard_map_new();
    struct buf body;
    shard_map_copy(sent, map);
    address_to(s, sent);
    buf_init(&body, BODY_BYTES);
    int code = api_shards_encode(
        &(struct api_shards){.map = sent, .catalog = latest_catalog(v, map)}, &body);
    ASSERT(code == 0);
    code = (purpose == CONFIRM || purpose == BEGIN ? shard_change_as_read : shard_change)(
        survey_ctl(v), s, CLIENT_POST, path_for(purpose), slice_of(body.data, body.len), err);
    buf_release(&body);
    mem_free(sent);
    if (code == 0 || (code == ERR_CONFLICT && (purpose == TELL || purpose == CONFIRM)))
        return 0;
    err_prefix(err, "the shard at %s", shard_url(s));
    return code;
}

static bool takes_part(const struct shard *s, struct digest store)
{
    return shard_is_serving(s) && s->has_leader && digest_equal(s->map->store, store);
}

int adopt_confirm(struct survey *v, const struct shard *witness, struct err *err)
{
    int code = 0;
    for (size_t i = 0; code == 0 && i < v->count; i++) {
        struct shard *s = v->list[i];
        if (takes_part(s, witness->map->store) && s != witness)
            code = send_map(v, s, s->map, CONFIRM, err);
    }
    return code;
}

/* Ranks a shard as a witness; higher is better. Owners come first, because every survey finds an
 * owner. Among those, the partner of a lost shard comes first, because it may yet get the range of
 * their move. */
static int rank_as_witness(const struct survey *v, const struct shard *s)
{
    return 2 * shard_is_owner(s->map, s->id) +
           (shard_is_moving(s) && adopt_successor(v, s->map->move.partner));
}

int adopt_announce(struct survey *v, const struct shard_map *map, struct err *err)
{
    struct shard *witness = nullptr;
    for (size_t i = 0; i < v->count; i++)
        if (takes_part(v->list[i], map->store) &&
            (!witness || rank_as_witness(v, v->list[i]) > rank_as_witness(v, witness)))
            witness = v->list[i];
    if (!witness)
        return 0;
    int code = adopt_confirm(v, witness, err);
    return code ? code : send_map(v, witness, map, CONFIRM, err);
}

int adopt_send(struct survey *v, struct shard *s, const struct shard_map *map, struct err *err)
{
    s->adopted = true;
    return send_map(v, s, map, BEGIN, err);
}

/* ---- the end ---- */

static void print_owned(const struct shard *s)
{
    const struct shard_map *map = s->map;
    char range[SHOWN_RANGE_BYTES];
    size_t count = 0;
    printf(shard_options.start ? "the shard at %s now owns "
                               : "adopted the shard at %s, which owns ",
           shard_url(s));
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (shard_owns_row(map, row) && (row == map->rows || !shard_owns_row(map, row - 1)))
            printf("%s%s", count++ ? ", and " : "", shown_range(shard_run_of(map, row), range));
    puts(count > 0 ? "" : "no keys");
}

/* With TLS, the other shards may refuse a cluster whose hosts their maps lack. */
static int introduce(struct survey *v, struct shard *adopted, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        struct err why;
        if (s != adopted && !(s->adopted && adopted->adopted) &&
            takes_part(s, adopted->map->store) && send_map(v, s, adopted->map, TELL, &why) != 0)
            code = err_copy(err, why.code, &why);
    }
    if (code == 0 && adopted->report.adoption == ADOPTION_BEGUN)
        code = send_map(v, adopted, adopted->map, END, err);
    if (code != 0)
        err_prefix(err, "the adoption is unfinished, so repeat this command");
    return code;
}

/* A denial shows that the shard has taken later users than those by which it has allowed the adoption. */
static int await_catalog(struct survey *v, struct shard *s, struct err *err)
{
    const uint64_t deadline_us = clock_now_us() + survey_ctl(v)->timeout_ms * 1000;
    const kv_version catalog = latest_catalog(v, s->map);
    while (s->report.catalog < catalog && poll_wait(deadline_us))
        if (!shard_ask(s) && client_denied(s->trouble.code))
            return 0;
    if (s->report.catalog >= catalog && s->report.adoption != ADOPTION_LACKS_USERS)
        return 0;
    return err_set(err, ERR_UNKNOWN,
                   "the adoption is recorded, but the shard at %s serves no keys until it has "
                   "fetched the latest users and indexes; %s",
                   shard_url(s),
                   s->report.catalog < catalog
                       ? "check that it can reach the other shards, and that their "
                         "--tls-member-names, if set, include it"
                       : "no shard that has them answers; if those are lost, see raftkv-shards(7)");
}

int adopt_finish(struct survey *v, struct err *err)
{
    struct shard *due[SURVEY_MAX];
    size_t count = 0;
    bool resumes = true;
    int code = 0;
    for (size_t i = 0; i < v->count; i++) {
        struct shard *s = v->list[i];
        resumes &= !s->adopted;
        if (s->adopted || (s->given && shard_is_serving(s) && s->report.adoption != ADOPTION_NONE))
            due[count++] = s;
    }
    if (count == 0)
        return err_set(err, ERR_CONFLICT,
                       "no endpoint leads to a restored shard that has not been adopted yet");
    for (size_t i = 0; i < count; i++)
        if (due[i]->report.version <= shard_options.above_version)
            return err_set(
                err, ERR_CONFLICT,
                "the shard at %s already serves, with versions that are not above --above-version; "
                "to raise them, back it up, and restore and adopt it with that option",
                shard_url(due[i]));
    for (size_t i = 0; code == 0 && i < count; i++) {
        (survey_ctl(v)->output == OUTPUT_JSON ? shard_print_json : print_owned)(due[i]);
        code = introduce(v, due[i], err);
    }
    /* A shard that waits since an earlier adoption does not make this one fail. */
    for (size_t i = 0; code == 0 && i < count; i++) {
        if (await_catalog(v, due[i], err) == 0)
            continue;
        if (resumes || due[i]->adopted) {
            survey_ctl(v)->reply.outcome = OUTCOME_UNKNOWN;
            return ERR_UNKNOWN;
        }
        ctl_note("shard adopt: %s", err->text);
    }
    return code;
}

/* The question precedes the survey, which would go out of date while the user thinks. Without
 * --force, --start only reports what it would do. */
static int ask_user(struct err *err)
{
    char key[SHOWN_KEY_BYTES];
    if (!shard_options.start)
        return confirm(
            err,
            "restored clusters replace their originals, without the writes since their backups");
    if (!shard_options.force)
        return 0;
    return confirm(
        err, "the shard takes over the range at %s, without the data that only its lost owner has",
        shown_key(shard_options.start, key));
}

int shard_adopt(struct survey *v, struct err *err)
{
    struct shard_map *map = shard_map_new();
    int code = ask_user(err);
    code = code ? code : survey_add_all(v, err);
    code = code ? code : (shard_options.start ? adopt_range : adopt_restored)(v, map, err);
    if (client_denied(code))
        ctl_note("shard adopt: every cluster that runs must accept the credentials, and a restored "
                 "or retired "
                 "one has older users; see SECURITY in raftkv-shards(7)");
    mem_free(map);
    return code;
}
