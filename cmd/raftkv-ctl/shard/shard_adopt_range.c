/* Gives a range of a lost shard to a shard that serves, which keeps any copy that it has from a move. */
#include "cmd/raftkv-ctl/shard/shard_adopt.h"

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
    if (!keeps && shard_is_moving(heir) && heir->map->move.state != MOVE_GIVEN &&
        digest_equal(heir->map->move.partner, lost->id))
        return err_set(err, ERR_CONFLICT,
                       "the shard has a move with the lost one; first run raftkv-ctl shard cancel");
    if (heir->report.adoption == ADOPTION_LACKS_USERS)
        ctl_note("shard adopt: if only lost shards have the latest users, the store continues with "
                 "older ones; then repeat the revocations that were made since the backup");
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

/* Returns whether an earlier run has given the range to the heir. */
static bool is_taken(const struct shard *heir, struct slice start)
{
    const struct shard_row *row = shard_row_of(heir->map, start);
    const struct key_range taken = shard_row_range(heir->map, row);
    return shard_owns_row(heir->map, row) && adopt_made_row(row) &&
           slice_compare(taken.low, start) == 0 &&
           (!shard_options.end || slice_compare(taken.high, slice_str(shard_options.end)) == 0);
}

/* Gives the range to the heir, by sending it a map that is built in `map`. The map's other rows
 * mean nothing. */
static int take_over(struct survey *v, struct key_range range, struct shard_map *map,
                     struct err *err)
{
    struct shard *heir = v->list[0];
    const struct shard_row other = {.owner = shard_row_of(heir->map, range.low)->owner};
    struct shard_row own = {.owner = heir->id};
    int code = adopt_epoch(v, &own.epoch, err);
    if (code != 0)
        return code;
    shard_map_copy(map, heir->map);
    map->row_count = 0;
    if (range.low.len > 0)
        append_row(map, slice_of(nullptr, 0), &other);
    append_row(map, range.low, &own);
    if (range.high.len > 0)
        append_row(map, range.high, &other);
    code = adopt_confirm(v, heir, err);
    return code ? code : adopt_send(v, heir, map, err);
}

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
    heir->adopted = lost == heir && shard_options.force && is_taken(heir, range.low);
    if (heir->adopted)
        return adopt_finish(v, err);
    if (shard_is_restored(lost))
        return err_set(err, ERR_CONFLICT,
                       "the range awaits the adoption of the restored cluster at %s; add that to "
                       "the endpoints and leave out --start, or stop its nodes",
                       shard_url(lost));
    if (!adopt_is_lost(lost))
        return err_set(err, ERR_CONFLICT,
                       "the owner of the range still answers at %s; use raftkv-ctl shard move, or "
                       "stop its nodes",
                       shard_url(lost));
    if (lost->answers)
        ctl_note("shard adopt: the cluster at %s is detached, but may still have the keys; to keep "
                 "them, " SHARD_RECOVERY,
                 shard_url(lost));
    code = choose_range(v, lost, &range, err);
    code = code ? code : adopt_check_others(v, lost, err);
    code = code ? code : check_heir(v, lost, range, err);
    code = code ? code : take_over(v, range, map, err);
    return code ? code : adopt_finish(v, err);
}
