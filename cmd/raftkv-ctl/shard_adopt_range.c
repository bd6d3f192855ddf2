/* Gives a range of a lost shard to a shard that serves, which keeps any copy that it has from a move. */
#include "cmd/raftkv-ctl/shard_adopt.h"
#include "lib/base/clock.h"

static int choose_range(const struct survey *v, const struct shard *lost, struct key_range *range,
                        struct err *err)
{
    const struct shard *heir = v->list[0];
    const struct key_range run = shard_run_of(v->view, shard_row_of(v->view, range->low));
    const struct key_range moved = shard_move_range(&heir->map->move);
    char shown[SHOWN_RANGE_BYTES];
    range->high = shard_options.end                   ? slice_str(shard_options.end)
                  : adopt_has_copy(v, heir, lost->id) ? moved.high
                                                      : run.high;
    if (adopt_has_copy(v, heir, lost->id) &&
        (slice_compare(range->low, moved.low) != 0 || slice_compare(range->high, moved.high) != 0))
        return err_set(err, ERR_CONFLICT, "the shard has a copy of %s; first adopt exactly these",
                       shown_range(moved, shown));
    if (run.high.len > 0 && (range->high.len == 0 || slice_compare(range->high, run.high) > 0))
        return err_set(err, ERR_CONFLICT, "the lost shard owns only %s", shown_range(run, shown));
    for (size_t i = 1; i < v->count; i++) {
        const struct shard *s = v->list[i];
        const struct key_range copy = shard_move_range(&s->map->move);
        if (adopt_has_copy(v, s, lost->id) &&
            (key_range_has(copy, range->low) || key_range_has(*range, copy.low)))
            return err_set(err, ERR_CONFLICT,
                           "the shard at %s has a copy of %s; give its endpoints to keep them",
                           shard_url(s), shown_range(copy, shown));
    }
    return 0;
}

static int check_heir(const struct survey *v, const struct shard *lost, struct key_range range,
                      struct err *err)
{
    const struct shard *heir = v->list[0];
    char shown[SHOWN_RANGE_BYTES];
    bool keeps = adopt_has_copy(v, heir, lost->id);
    if (keeps && heir->map->move.state == MOVE_INCOMING && !heir->report.whole)
        return err_set(err, ERR_CONFLICT,
                       "the shard has only a part of the range; first run raftkv-ctl shard cancel");
    if (shard_options.force)
        return 0;
    return err_set(err, ERR_CONFLICT,
                   "the shard at %s would take over %s, %s; give --force only if the shard at %s "
                   "is permanently lost",
                   shard_url(heir), shown_range(range, shown),
                   keeps ? "as it has them from their move, without any later writes"
                         : "which would then all be absent (if they were moving to a new cluster, "
                           "give its endpoints instead)",
                   shard_url(lost));
}

/* The map gives the range to the heir. Its other rows mean nothing. */
int adopt_range(struct survey *v, struct shard_map *map, struct err *err)
{
    struct shard *heir = v->list[0];
    struct key_range range = {.low = slice_str(shard_options.start)};
    if (v->count > 1 || heir->map->revision == 0 || heir->map->detached)
        return err_set(err, ERR_USAGE,
                       "with --start, the endpoints must lead to one shard that serves");
    int code = adopt_survey(v, err);
    if (code != 0)
        return code;
    const struct shard *lost = survey_owner(v, range.low);
    if (!lost)
        return err_set(err, ERR_INTERNAL, "no map has the address of the range's owner");
    if (lost->answers ? !lost->map->detached : client_denied(lost->trouble.code))
        return err_set(err, ERR_CONFLICT,
                       "the owner of the range still answers at %s; use raftkv-ctl shard move, or "
                       "stop its nodes",
                       shard_url(lost));
    if (lost->answers)
        ctl_note("shard adopt: the cluster at %s is detached, but may still have the keys; to keep "
                 "them, %s",
                 shard_url(lost),
                 shard_is_restored(lost) ? "add it to the endpoints, and leave out --start"
                                         : SHARD_RECOVERY);
    code = choose_range(v, lost, &range, err);
    code = code ? code : adopt_check_others(v, lost, err);
    code = code ? code : check_heir(v, lost, range, err);
    if (code != 0)
        return code;
    shard_map_copy(map, heir->map);
    map->move = (struct shard_move){0};
    map->row_count = 0;
    const struct shard_row other = {.owner = shard_row_of(heir->map, range.low)->owner};
    if (range.low.len > 0)
        append_row(map, slice_of(NULL, 0), &other);
    append_row(
        map, range.low,
        &(struct shard_row){.owner = heir->id, .epoch = adopt_epoch(v, clock_wall_ms() * 1000)});
    if (range.high.len > 0)
        append_row(map, range.high, &other);
    const kv_version catalog = adopt_catalog(v, map);
    code = adopt_send(v, heir, map, catalog, err);
    code = code ? code : adopt_introduce(v, heir, err);
    return code ? code : adopt_await_catalog(v->c, heir, catalog, err);
}
