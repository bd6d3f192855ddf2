#include "cmd/raftkv-ctl/undo/when.h"

#include <inttypes.h>

#include "cmd/raftkv-ctl/undo/changes.h"
#include "lib/base/clock.h"

static bool take_first(void *row, const struct reply_events *version)
{
    const struct reply_item *item = &version->events->item;
    *(struct row *)row = (struct row){.version = item->version, .timestamp_ms = item->timestamp_ms};
    return false;
}

/* Finds the version and the time of the first change from version `from` on. The version is 0 if there is none. */
static int first_change(struct ctl *c, const struct selection *keys, uint64_t from,
                        struct row *found, struct err *err)
{
    struct changes changes = {*keys, from, .visit = take_first, .argument = found};
    *found = (struct row){};
    int code = selection_version_at(c, keys, CLIENT_NOW, &changes.last, nullptr, err);
    return code ? code : changes_read(c, &changes, err);
}

static int resolve_version(struct ctl *c, const struct selection *keys, enum when_use use,
                           uint64_t at, struct err *err)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    struct row change;
    uint64_t present = 0;
    int code = selection_version_at(c, keys, CLIENT_NOW, &present, nullptr, err);
    code = code ? code
                : selection_version_at(c, keys, at < present ? at : present, &(uint64_t){}, nullptr,
                                       err);
    if (code == 0 && at > present)
        return err_set(err, ERR_USAGE,
                       "the latest version is %" PRIu64 "; write a date as 2026-05-01, and seconds "
                       "since 1970 after an @",
                       present);
    if (code == ERR_CROSS_SHARD)
        return err_set(err, ERR_USAGE,
                       "these keys belong to several shards, each with its own versions; give a "
                       "time, or a prefix within one shard");
    if (code != 0)
        return code;
    /* The history has the state at its first version, but not the changes that led to it. */
    struct err why;
    if (first_change(c, keys, at, &change, &why) != 0 &&
        first_change(c, keys, at + 1, &change, &why) != 0) {
        ctl_note("%s: the time of version %" PRIu64 " is not known: %s", c->command->name, at,
                 why.text);
        return 0;
    }
    history_point_text(HISTORY_POINT_TIME | change.timestamp_ms, time);
    if (change.version == 0)
        ctl_note("%s: these keys have not changed since version %" PRIu64, c->command->name, at);
    else if (change.version > at && change.timestamp_ms > 0) /* etcd's rows have no time */
        ctl_note("%s: version %" PRIu64 " is the state of these keys until %s", c->command->name,
                 at, time);
    else if (change.timestamp_ms > 0)
        ctl_note("%s: version %" PRIu64 " is the state after a change of these keys at %s%s",
                 c->command->name, at, time,
                 use == WHEN_TO_REVERT ? "; to reverse that very change, use undo" : "");
    return 0;
}

/* Returns ERR_COMPACTED unless the node places the change at its timestamp. A node refuses the
 * times at which its leader's clock was wrong, so it can vouch for a timestamp. */
static int check_timestamp(struct ctl *c, const struct selection *keys, const struct row *change,
                           struct err *err)
{
    const uint64_t time = HISTORY_POINT_TIME | change->timestamp_ms;
    uint64_t before = 0, after = 0;
    int code = selection_version_at(c, keys, time - 1, &before, nullptr, err);
    if (code == 0 || selection_lacks_moment(code))
        code = selection_version_at(c, keys, time, &after, nullptr, err);
    return code != 0 || (before < change->version && change->version <= after) ? code
                                                                               : ERR_COMPACTED;
}

/* Returns 0 if the history shows that there were no keys at `time`, which a node refuses because it
 * precedes its first write. Otherwise the refusal in `err` stands, unless a probe fails for another
 * reason, which is then reported instead. */
static int check_before_all_changes(struct ctl *c, const struct selection *keys, uint64_t time,
                                    struct err *err)
{
    struct row change = {};
    struct err why;
    int code = selection_version_at(c, keys, STATE_FIRST_VERSION, &(uint64_t){}, nullptr, &why);
    code = code ? code : first_change(c, keys, STATE_FIRST_VERSION + 1, &change, &why);
    if (code == 0 && change.version > 0)
        code = change.timestamp_ms > history_point_ms(time)
                   ? check_timestamp(c, keys, &change, &why)
                   : ERR_COMPACTED;
    if (selection_lacks_moment(code) || code == ERR_CROSS_SHARD)
        return ERR_COMPACTED;
    if (code != 0)
        *err = why;
    return code;
}

void when_note(const struct ctl *c, uint64_t time, uint64_t version)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    history_point_text(history_point_anchor(time, clock_wall_ms()), text);
    if (version > 0)
        ctl_note("%s: the moment is %s, which is version %" PRIu64, c->command->name, text,
                 version);
    else
        ctl_note("%s: the moment is %s, which has a version in each shard", c->command->name, text);
}

int when_resolve(struct ctl *c, const struct selection *keys, enum when_use use, uint64_t *at,
                 struct err *err)
{
    if (*at == 0 || *at == CLIENT_NOW)
        return 0;
    if (history_point_is_version(*at))
        return use == WHEN_TO_READ ? 0 : resolve_version(c, keys, use, *at, err);
    const uint64_t time = history_point_anchor(*at, clock_wall_ms());
    uint64_t version = STATE_FIRST_VERSION;
    int code = selection_version_at(c, keys, *at, &version, nullptr, err);
    if (code == ERR_COMPACTED && use != WHEN_TO_REVERT)
        code = check_before_all_changes(c, keys, time, err);
    if (code != 0)
        return code;
    code = selection_version_at(c, keys, version, &version, nullptr, err);
    if (code != 0 && code != ERR_CROSS_SHARD)
        return code;
    when_note(c, time, code == 0 ? version : 0);
    *at = code == 0 ? version : time;
    return 0;
}
