/*
 * Finds the version that the state had at a time, by a binary search of the events' timestamps. That needs ascending
 * timestamps, so the searched part of the history begins again where a leader's clock has gone back.
 */
#include "lib/base/history_point.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"

static void begin_at(struct state_header *h, kv_version version, uint64_t wall_ms)
{
    h->timeline_start_version = version;
    h->timeline_start_ms = wall_ms;
}

void timeline_note_command(struct state_header *h, kv_version version, uint64_t wall_ms)
{
    if (state_has(h, FEATURE_TIMELINE) &&
        (h->timeline_start_ms == 0 || h->timeline_start_ms > wall_ms + TIMELINE_SLACK_MS))
        begin_at(h, version, wall_ms);
}

/* Events that were converted from etcd have no timestamp. */
void timeline_note_event(struct state_header *h, kv_version version, uint64_t wall_ms)
{
    bool goes_back = h->timeline_last_ms > wall_ms + TIMELINE_SLACK_MS;
    if (!state_has(h, FEATURE_TIMELINE) || wall_ms == 0)
        return;
    if (goes_back)
        begin_at(h, version, wall_ms);
    if (goes_back || h->timeline_last_ms < wall_ms)
        h->timeline_last_ms = wall_ms;
}

static unsigned wants_key(void *, struct slice)
{
    return EVENT_KEY;
}

static bool take_first(void *found, const struct event *e)
{
    *(struct row *)found =
        (struct row){.version = e->row.version, .timestamp_ms = e->row.timestamp_ms};
    return false;
}

int state_version_at_time(struct state *s, uint64_t wall_ms, kv_version *version, struct err *err)
{
    const struct state_header *h = &s->header;
    char asked[HISTORY_POINT_TEXT_BYTES], oldest[HISTORY_POINT_TEXT_BYTES];
    if (!state_has(h, FEATURE_TIMELINE))
        return err_set(
            err, ERR_UPGRADE_PENDING,
            "a time in place of a version needs data format 4; run 'raftkv-ctl upgrade'");
    if (h->timeline_start_ms == 0 || wall_ms < h->timeline_start_ms)
        return err_set(err, ERR_COMPACTED, "%s is older than the history, which begins %s%s",
                       history_point_text(HISTORY_POINT_TIME | wall_ms, asked),
                       h->timeline_start_ms ? "at " : "",
                       h->timeline_start_ms
                           ? history_point_text(HISTORY_POINT_TIME | h->timeline_start_ms, oldest)
                           : "with the next write");
    /* The first later event is `later`, unless one lies after `low` and up to `high`. */
    kv_version low = h->floor > h->timeline_start_version ? h->floor : h->timeline_start_version,
               high = state_version(s), later = high + 1;
    while (low < high) {
        struct row found = {};
        const struct event_reader reader = {&found, wants_key, take_first, 1};
        const kv_version middle = low + (high - low) / 2;
        struct event_position at = {.version = middle + 1};
        int code = state_events(s, &at, &reader, err);
        if (code != 0)
            return code;
        if (found.version > 0 && found.timestamp_ms <= wall_ms) {
            low = found.version;
        } else {
            later = found.version > 0 ? found.version : later;
            high = middle;
        }
    }
    *version = later - 1;
    return 0;
}
