/*
 * The history of keys, which exists from format 3 on. Each change of a key is an event. The state
 * keeps the events after its floor (state_header.floor), so it can be read as of the floor and of
 * any later version, and watched from the version after the floor.
 *
 * Events are ordered by version, and within one version by key. The events of the memtables are
 * their rows, and older ones are in the base.
 */
#ifndef RAFTKV_KV_HISTORY_H
#define RAFTKV_KV_HISTORY_H

#include "lib/kv/state.h"

struct event {
    /* The row that was written. For a delete, only its key, version and timestamp are set. */
    struct row row;
    bool deleted;
    bool expired; /* the key was deleted because its lease ran out */
    /* The number of operations of its transaction that had changed keys before this one. Sorting the
     * events of a version by it gives the order of the operations. It is 0 for all other entries. In a long
     * transaction it grows more slowly from 1,023 on, and stops at its maximum (draft.c). */
    uint16_t step;
    /* The row that was replaced or deleted. Its version is 0 if there was none. */
    struct row former;
};

/* Completes a row of a memtable, which was written without looking at the row that it replaces.
 * `former` is that row, or NULL if the key was absent. */
void row_follow(struct row *row, const struct row *former);
/* A row from before format 3 counts as created by its last write. This fills that in. */
void row_complete(struct row *row);

/* A read of the past follows former rows backwards, from the key's first landmark after the wanted
 * version. Each delete is a landmark, and so is every LANDMARK_WRITES-th write of a key, which
 * bounds the length of that walk. */
enum { LANDMARK_WRITES = 64 };
static inline bool event_is_landmark(const struct event *e)
{
    return e->deleted || e->row.writes % LANDMARK_WRITES == 0;
}

/* The parts of an event that a reader wants besides its key, version, timestamp and flags. */
enum event_parts {
    EVENT_SKIP = 0,        /* the event is of no interest */
    EVENT_KEY = 1 << 0,    /* no more than that */
    EVENT_ROW = 1 << 1,    /* the row's `created`, `writes` and `lease`, and those of `former` */
    EVENT_VALUE = 1 << 2,  /* the row's value */
    EVENT_FORMER = 1 << 3, /* the former row with its value */
};

/*
 * The events in a base. It has all events after the floor of the last memtable that it took, and
 * may have older ones. Each function returns 0, ERR_NOT_FOUND or a disk error. None of them
 * disturbs the rows or cursors of struct state_base, and the reverse.
 */
struct history_base {
    void *self;
    /* Positions the cursor at the first event that is not before (version, key). */
    int (*seek)(void *self, kv_version version, struct slice key, struct err *err);
    /* Returns the cursor's next event, which is valid until the next call of `seek` or `next`. Its
     * values may be left empty. */
    int (*next)(void *self, struct event *event, struct err *err);
    /* Fills in the values of the event that `next` has just returned. `parts` has EVENT_VALUE,
     * EVENT_FORMER or both. */
    int (*values)(void *self, unsigned parts, struct event *event, struct err *err);
    /* Finds the version of the key's first landmark after the version `after`. */
    int (*landmark)(void *self, struct slice key, kv_version after, kv_version *version,
                    struct err *err);
    /* Finds the first key >= `from` that has any landmark or, if `reverse`, the last such key
     * < `from`; an empty `from` is unbounded. The key is valid until the next call of this
     * function, and may be passed to that call. */
    int (*landmark_key)(void *self, struct slice from, bool reverse, struct slice *key,
                        struct err *err);
    /* May be NULL. Finds a version after which none of the events that the base has removed in format 4
     * deleted a key from `low` up to `high` (exclusive; empty: unbounded). */
    int (*last_delete)(void *self, struct slice low, struct slice high, kv_version *version,
                       struct err *err);
};

/* Like state_get, for the state as of version `at`, which must not be above state_version.
 * Returns ERR_COMPACTED if it is below the floor, and ERR_UPGRADE_PENDING in format 2. */
int state_get_at(struct state *s, struct slice key, kv_version at, struct row *row,
                 struct err *err);

/* The timeline is the period for which the history can find the version of a time. The timestamps of events may go
 * back by this much, as between two leaders, without ending it. */
enum { TIMELINE_SLACK_MS = 1000 };

/* Finds the version before the first event whose timestamp is after `wall_ms`, or the present one. Returns ERR_COMPACTED
 * for a time before state_header.timeline_start_ms, and ERR_UPGRADE_PENDING before format 4. */
int state_version_at_time(struct state *s, uint64_t wall_ms, kv_version *version, struct err *err);

/* A position in the stream of events. */
struct event_position {
    kv_version version; /* the first version that has not been read completely */
    uint32_t key_len;   /* if not 0, its events up to and including `key` have been read */
    uint8_t key[LIMIT_KEY_BYTES];
};

struct event_reader {
    void *self;
    unsigned (*wants)(void *self, struct slice key); /* returns enum event_parts */
    /* Receives an event that is wanted, and that is valid only during the call. It must not call
     * the state. Returns false to pause after this event. */
    bool (*take)(void *self, const struct event *event);
    uint32_t visits_max; /* pause after this many events, wanted or not; must be > 0 */
};

/* The `visits_max` of a reader that looks at the clock after each pause, and then goes on. */
extern const uint32_t event_visits_default;

/* Reads the events from `*at` on, and advances `*at`. After a pause, at->key_len is 0 exactly if
 * the last event read was the last of its version. Once all events have been read, at->version is
 * above state_version. Returns ERR_COMPACTED unless at->version is above the floor,
 * ERR_UPGRADE_PENDING in format 2, or an error from the base, after which `*at` is undefined. */
int state_events(struct state *s, struct event_position *at, const struct event_reader *reader,
                 struct err *err);

#endif
