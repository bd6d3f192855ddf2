/* The shard command, which spreads a store over several clusters; see raftkv-shards(7). */
#include "cmd/raftkv-ctl/shard/shard.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "lib/base/clock.h"
#include "lib/kv/version_jump.h"

enum { WAIT_MAX_MS = 7 * 24 * 60 * 60 * 1000, SURVEYS_MAX = 10 };

struct shard_options shard_options = {.wait_ms = SHARD_WAIT_FOREVER};

static const struct opt options[] = {
    {
        .name = "start",
        .type = OPT_STRING,
        .value = &shard_options.start,
        .argument = "KEY",
        .help = "with move, cancel and adopt: the first key of the range",
    },
    {
        .name = "end",
        .type = OPT_STRING,
        .value = &shard_options.end,
        .argument = "KEY",
        .help = "with move and adopt: the first key after the range",
        .fallback = "the end of the owner's range",
    },
    {
        .name = "to",
        .type = OPT_STRING,
        .value = &shard_options.to,
        .argument = "URL,URL",
        .help = "with move: endpoints of an empty cluster, or of another shard",
    },
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &shard_options.wait_ms,
        .argument = "DUR",
        .help = "with move and retire: how long to wait",
        .max = WAIT_MAX_MS,
        .fallback = "no limit",
    },
    {
        .name = "force",
        .type = OPT_FLAG,
        .value = &shard_options.force,
        .help = "move although writes span the border; do without a shard that is lost",
    },
    {
        .name = "ignore-silent",
        .type = OPT_FLAG,
        .value = &shard_options.ignore_silent,
        .help = "with retire and adopt: go on although other shards do not answer",
    },
    {
        .name = "above-version",
        .type = OPT_UINT,
        .value = &shard_options.above_version,
        .argument = "N",
        .help = "with adopt: a version that no shard can have passed",
        .max = JUMP_VERSION_MAX - 1,
        .fallback = "by the clock",
    },
};

uint64_t shard_deadline_us(void)
{
    uint64_t wait_ms = shard_options.wait_ms;
    return wait_ms == SHARD_WAIT_FOREVER ? UINT64_MAX : clock_now_us() + wait_ms * 1000;
}

/* ---- cancel ---- */

/* The id names a move only at its source, because two sources can use the same one. */
int shard_cancel_at(struct ctl *c, struct shard *s, uint64_t id, bool force, struct err *err)
{
    char path[64];
    snprintf(path, sizeof(path), "/moves/%" PRIu64 "%s", id, force ? "?force=true" : "");
    return (s->map->move.gives ? shard_change : shard_change_as_read)(c, s, CLIENT_DELETE, path,
                                                                      slice_of(nullptr, 0), err);
}

/* The source decides, so a target stands for its move only while the source does not answer. */
static bool is_cancellable(const struct survey *v, const struct shard *s)
{
    const struct shard_move *move = &s->map->move;
    const struct shard *partner = survey_find(v, move->partner);
    const char *start = shard_options.start;
    return s->answers && shard_is_moving(s) &&
           (move->gives || !partner || !partner->answers || partner->map->detached) &&
           (!start || slice_compare(shard_key(&move->start), slice_str(start)) == 0);
}

static int choose_move(const struct survey *v, struct shard **out, struct err *err)
{
    *out = nullptr;
    for (size_t i = 0; i < v->count; i++) {
        if (!is_cancellable(v, v->list[i]))
            continue;
        if (*out)
            return err_set(err, ERR_USAGE,
                           "several moves are in progress; choose one with --start, see "
                           "raftkv-ctl shard list");
        *out = v->list[i];
    }
    for (size_t i = 0; !*out && i < v->count; i++)
        if (!v->list[i]->answers)
            return shard_silent(v->list[i], err);
    if (*out)
        return 0;
    return err_set(err, ERR_NOT_FOUND, "no move %sis in progress",
                   shard_options.start ? "with this start " : "");
}

static int cancel(struct survey *v, struct err *err)
{
    char range[SHOWN_RANGE_BYTES];
    struct shard *s;
    int code = survey_add_all(v, err);
    if (code != 0)
        return code;
    survey_complete(v);
    code = choose_move(v, &s, err);
    if (!s || code != 0)
        return code;
    const struct shard_move move = s->map->move;
    if (shard_options.force && !move.gives &&
        confirm(err, "the shard at %s deletes its copy of %s, which may be the only one",
                shard_url(s), shown_range(shard_move_range(&move), range)) != 0)
        return ERR_USAGE;
    code = shard_cancel_at(survey_ctl(v), s, move.id, shard_options.force && !move.gives, err);
    if (code == ERR_CONFLICT && move.state == MOVE_GIVEN)
        return err_set(err, code,
                       "the range has already changed hands; if the target is permanently lost, "
                       "the source can take it back with raftkv-ctl shard adopt --start");
    if (code == ERR_CONFLICT && !move.gives && !shard_options.force)
        return err_set(err, code,
                       "the source does not answer, and may already have given the range away, in "
                       "which case the target has the only copy that can serve it; if the source "
                       "is permanently lost, keep the copy with raftkv-ctl shard adopt --start, or "
                       "drop it with --force");
    if (code != 0)
        return code;
    if (survey_ctl(v)->output == OUTPUT_JSON)
        shard_print_json(s);
    else if (move.gives)
        printf("cancelled the move; %s stay at %s\n", shown_range(shard_move_range(&move), range),
               shard_url(s));
    else
        printf("cancelled the move; %s drops its copy of %s\n", shard_url(s),
               shown_range(shard_move_range(&move), range));
    return 0;
}

/* ---- retire ---- */

/* A shard whose map names a retired cluster would send requests there for ever. */
static bool is_still_needed(const struct survey *v, const struct shard *leaving, struct err *why)
{
    if (leaving->map->move.state != MOVE_IDLE)
        return shard_describe(v, leaving, why);
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (!s->answers && (s == leaving || !shard_options.ignore_silent))
            return shard_silent(s, why) != 0;
        if (s->answers && !s->map->detached && shard_is_owner(s->map, leaving->id)) {
            err_set(why, 0, "the map of the shard at %s still names this cluster", shard_url(s));
            return true;
        }
    }
    return false;
}

static int check_leaving(const struct shard *s, struct err *err)
{
    const struct shard_map *map = s->map;
    char range[SHOWN_RANGE_BYTES];
    if (map->revision == 0)
        return err_set(err, ERR_CONFLICT, "the cluster at %s is not a shard", shard_url(s));
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++)
        if (shard_owns_row(map, row))
            return err_set(err, ERR_CONFLICT,
                           "the shard at %s owns %s; first move them away with raftkv-ctl shard "
                           "move, or give the endpoints of the cluster that is to leave",
                           shard_url(s), shown_range(shard_run_of(map, row), range));
    if (shard_is_moving(s) && !map->move.gives)
        return err_set(err, ERR_CONFLICT,
                       "the shard at %s is the target of a move; see raftkv-ctl shard cancel",
                       shard_url(s));
    return 0;
}

static int await_unneeded(struct survey *v, const struct shard *s, struct err *err)
{
    struct waiting progress = {.command = "shard retire"};
    uint64_t deadline_us = shard_deadline_us();
    struct err why;
    for (;;) {
        survey_repeat(v);
        int code = check_leaving(s, err);
        if (code != 0 || s->map->detached || !is_still_needed(v, s, &why))
            return code;
        if (!poll_wait(deadline_us))
            return err_set(err, ERR_CONFLICT, "the cluster cannot leave yet: %s", why.text);
        waiting_explain(&progress, why.text);
    }
}

static int retire(struct survey *v, struct err *err)
{
    int code = survey_add_all(v, err);
    if (code != 0)
        return code;
    struct shard *s = v->list[0];
    code = await_unneeded(v, s, err);
    if (code == 0 && !s->map->detached)
        code = confirm(err, "the cluster at %s leaves the store, and can never take a range again",
                       shard_url(s));
    if (code == 0 && !s->map->detached)
        code = shard_change_as_read(survey_ctl(v), s, CLIENT_POST, "/shards/retire",
                                    slice_str("{}"), err);
    if (code == 0 && survey_ctl(v)->output == OUTPUT_JSON)
        shard_print_json(s);
    else if (code == 0)
        printf("the cluster at %s has left the store; its nodes can be stopped\n", shard_url(s));
    return code;
}

/* ---- the command ---- */

static const struct verb {
    const char *name;
    int (*run)(struct survey *v, struct err *err);
} verbs[] = {{"list", shard_list}, {"move", shard_move},   {"cancel", cancel},
             {"retire", retire},   {"adopt", shard_adopt}, {"disable", shard_disable_store}};

static const char *flaw_of(const struct verb *verb)
{
    const struct shard_options *o = &shard_options;
    bool moves = verb->run == shard_move;
    bool has_range = moves || (verb->run == shard_adopt && o->start);
    if (!moves && o->to)
        return "--to can be used only with move";
    if (!has_range && o->end)
        return "--end can be used only with move, and with adopt --start";
    if (!has_range && verb->run != cancel && o->start)
        return "--start can be used only with move, cancel and adopt";
    if (!moves && verb->run != retire && o->wait_ms != SHARD_WAIT_FOREVER)
        return "--wait can be used only with move and retire";
    if (!moves && verb->run != cancel && verb->run != shard_adopt && o->force)
        return "--force can be used only with move, cancel and adopt";
    if (verb->run != retire && verb->run != shard_adopt && o->ignore_silent)
        return "--ignore-silent can be used only with retire and adopt";
    if (verb->run != shard_adopt && o->above_version > 0)
        return "--above-version can be used only with adopt";
    if (moves && !o->to)
        return "move needs --to, with the endpoints of an empty cluster or of another shard";
    if (moves && !o->start)
        return "move needs --start, with the first key to move; '' is the lowest key";
    if ((o->start && strlen(o->start) > SHARD_BORDER_BYTES) ||
        (o->end && strlen(o->end) > SHARD_BORDER_BYTES))
        return "a border can have at most 256 bytes";
    return o->start && o->end && strcmp(o->start, o->end) >= 0 ? "--end must be above --start"
                                                               : nullptr;
}

static int run_verb(struct ctl *c, const struct verb *verb)
{
    const char *flaw = flaw_of(verb);
    struct err err;
    if (flaw)
        return command_usage(c->command, "%s", flaw);
    /* A move repeats its survey itself, for as long as --wait allows. */
    for (unsigned surveys = 1;; surveys++) {
        struct survey *v = survey_new(c);
        int code = verb->run(v, &err);
        const bool outdated = code == ERR_AGAIN && verb->run != shard_move;
        if (outdated)
            code = err.code = ERR_CONFLICT;
        if (!outdated || surveys == SURVEYS_MAX) {
            int status = code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, verb->name);
            survey_free(v);
            return status;
        }
        survey_free(v);
        poll_wait(UINT64_MAX);
    }
}

static int run_shard(struct ctl *c, int, const char *const *argv)
{
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++)
        if (strcmp(argv[0], verbs[i].name) == 0)
            return run_verb(c, &verbs[i]);
    return command_usage(
        c->command, "unknown subcommand '%.64s'; use list, move, cancel, retire, adopt or disable",
        argv[0]);
}

const struct ctl_command shard_command = {
    .command =
        {
            .name = "shard",
            .usage = "[options] list | move | cancel | retire | adopt | disable",
            .summary = "spread the keys over several clusters",
            .footer =
                "move gives a range of keys to another cluster while the store serves. retire "
                "and adopt\n"
                "concern the clusters at the endpoints: one that owns nothing leaves the "
                "store, and restored\n"
                "ones return to it. raftkv-shards(7) has the procedures.\n\n"
                "A shard cannot have a standby. disable makes the last shard an ordinary cluster "
                "again.\n"
                "The first move, retire, adopt, disable and cancel --force" CONFIRM_HELP "\n"
                "  raftkv-ctl --endpoints a1,a2,a3 shard move --start m --to b1,b2,b3\n",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_shard,
    .need = NEEDS_ONE_READY,
};
