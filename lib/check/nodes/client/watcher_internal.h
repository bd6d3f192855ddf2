/* A watcher, and the checks that its protocols share. */
#ifndef RAFTKV_NODES_WATCHER_INTERNAL_H
#define RAFTKV_NODES_WATCHER_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

struct watcher {
    struct client client;
    json_t *range; /* the fields of WatchRequest that select the keys */
    uint32_t keys;
    uint64_t next;                   /* its position; 0: it has none */
    bool sees;                       /* `view` is known */
    const struct change *view[KEYS]; /* the last change of each key before the position */
    /* These belong to its present watch. */
    struct call *call;
    uint64_t version_at_start; /* of the node's cluster */
    bool accepted;             /* a message has arrived */
    uint64_t pause_us;         /* between its reads */
    json_t *events;            /* of a version that is not complete yet */
};

void watcher_sends(struct watcher *w); /* just before it sends `call` */
/* Waits for more input. Returns false when the watch has ended, or is to end. */
bool watcher_waits(struct watcher *w, uint64_t until);
void watcher_forget(struct watcher *w);
void watcher_narrow(struct watcher *w); /* to keys of one shard */

/* Each of these ends the run if the node is wrong. */
void watcher_begin_at(struct watcher *w, uint64_t next);
void watcher_begins_now(struct watcher *w, uint64_t next);
/* Moves the position, and returns the changes that it passes, by version and key. The caller frees the array. */
size_t watcher_advance(struct watcher *w, uint64_t next, const struct change ***out);
void watcher_compare(const struct watcher *w, const json_t *events,
                     json_t *expected); /* takes `expected` */
void watcher_compacted(struct watcher *w,
                       uint64_t oldest); /* the lowest position that is accepted */

#endif
