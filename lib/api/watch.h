/*
 * Watches, independent of any protocol.
 *
 * A front end submits a call with API_WATCH, whose request points to a `struct api_watch` that stays
 * in place until the call ends. The keys in it are needed only until server_submit() returns. Each
 * watch is a call of its own, so one connection or stream may carry many.
 *
 *     submit -> flush(BEGIN) -> { event ... event, flush(EVENTS) | flush(PROGRESS) } ... -> done
 *
 * The responder's `done` ends the watch at any point after a flush, or before the first one if the
 * watch is refused. It has no error if the front end has ended the watch or `wait_ms` has passed. The
 * responder's `gone` is polled, and ends the watch in the same way; its `event` is not used.
 *
 * The front end decides how much it buffers. The server keeps the watch's position, and reads from
 * the history whatever a slow client has missed. lib/server/watch/watch.h has the functions that a front
 * end calls.
 */
#ifndef RAFTKV_API_WATCH_H
#define RAFTKV_API_WATCH_H

#include "lib/api/api.h"
#include "lib/kv/watch/history.h"

enum { API_WATCH_WAIT_MAX_MS = 600000, API_WATCH_PROGRESS_MS = 10000 };
#define API_WATCH_FOREVER UINT64_MAX

enum api_watch_start {
    API_WATCH_NOW,     /* the changes after a read index */
    API_WATCH_VERSION, /* the changes from version `from` on */
    API_WATCH_STATE,   /* the present state, and then the changes after it */
};

/* Appends an event in a protocol's form, and returns 0 or an error code. `parts` has the enum
 * event_parts that the watch wants. It runs on the state machine's thread, and all watches with the
 * same encoder and parts share its result, so it must depend on nothing but its arguments. */
typedef int api_watch_encoder(const struct event *event, unsigned parts, struct buf *out);

/* It is valid only during the callback. */
struct api_watch_event {
    kv_version version;
    uint64_t timestamp_ms;
    uint16_t step; /* as in struct event */
    bool deleted;
    bool initial; /* a row of the present state, with its own version; these come in key order */
    struct slice encoded;
};

struct api_watch_position {
    /* All events below this version have been taken, so a new watch can continue from it. It never
     * decreases, and is 0 until the watch has begun and any initial state has been taken. */
    kv_version next;
    kv_version index; /* the node's version; during the initial state, the version of that state */
};

enum api_watch_flush {
    API_WATCH_BEGIN,    /* the watch is accepted */
    API_WATCH_EVENTS,   /* events were offered, or the position has advanced */
    API_WATCH_PROGRESS, /* API_WATCH_PROGRESS_MS have passed since the last such call */
};

enum api_watch_demand {
    API_WATCH_MORE,
    API_WATCH_PAUSE, /* neither callback is called again until server_watch_resume() */
    API_WATCH_END,
};

/* These run on the loop's thread, and must not submit or cancel a watch. They may resume others. */
struct api_watch_sink {
    /* Offers the next event. If it returns false, the run of events ends, and the same bytes are
     * offered again in a later run, so a front end may take a large event in pieces. */
    bool (*event)(struct api_call *call, const struct api_watch_event *event);
    /* Follows each run of events before any other watch is served, so all watches can share one
     * buffer. A run may end within a version. A version is complete once an event of another one is
     * offered, or `position.next` is above it. The initial state ends with a run. */
    enum api_watch_demand (*flush)(struct api_call *call, enum api_watch_flush why);
};

struct api_watch {
    /* `data` is NULL if not given. `key` excludes the others, which combine as in a scan. */
    struct slice key, prefix, start, end;
    enum api_watch_start begin;
    kv_version from;
    bool values, before; /* events have the value, and the former row */
    bool ignores_puts;   /* the front end drops them, so they may be left out */
    /* The watch ends after this time, but not before it has caught up with the version at which it
     * was accepted. API_WATCH_FOREVER means no limit. */
    uint64_t wait_ms;
    /* The watch follows the rules of etcd's API. Its bounds may have SPAN_BOUND_BYTES, and it cannot begin
     * below floor_first_watchable, which ERR_COMPACTED reports as `oldest`. Its clients may resume at a
     * version that they have had, so a row may stand in for a trimmed put there. It shares its connection
     * with others, and so has a limit of its own. It waits for a leader until the call's timeout. */
    bool etcd;
    /* With `etcd`: the watch waits for a leader, and stays open without one, for ever. */
    bool patient;
    /* With `patient` and API_WATCH_VERSION: a node without a leader begins the watch from its own state,
     * if it would answer a serializable read, and has applied all versions before `from`. */
    bool serializable;
    api_watch_encoder *encoder;
    const struct api_watch_sink *sink;

    /* Set by the server. The position is current in `flush` and in `done`. */
    struct api_watch_position position;
    struct watcher *watcher;
    struct api_call *waiting; /* instead of `watcher`, while its caller is being checked */
};

#endif
