/* What a front end may do with a watch (lib/api/watch.h) whose call has not ended yet. */
#ifndef RAFTKV_SERVER_WATCH_H
#define RAFTKV_SERVER_WATCH_H

#include <stddef.h>

#include "lib/api/watch.h"

struct server;

/* Continues after API_WATCH_PAUSE, at the end of the loop iteration. It is harmless otherwise. */
void server_watch_resume(struct api_watch *watch);
/* Ends the call without an error, before it returns. */
void server_watch_cancel(struct api_watch *watch);

/* The next three need a watch that has a `watcher`, as it does from its first flush until `done`. */

/* Brings `position` up to date. A watch gets no flush for changes that do not concern it. */
void server_watch_refresh(struct api_watch *watch);
/* `version` is at least that of any read or write that had ended on any node before the request, and no
 * watch of this node has been offered a later event. The rules of struct api_watch_sink apply. */
typedef bool server_watch_confirmed(struct api_call *call, kv_version version);
/* Asks for a read index. `confirmed` is called after it, and again as the node reads on until it returns
 * true, also while the watch is paused. The watch must have begun. A later request replaces this one. */
void server_watch_confirm(struct api_watch *watch, server_watch_confirmed *confirmed);
/* Returns how many bytes the front end should take in one run, and queue for the client before it
 * pauses. This shrinks as more watches are open, which bounds the sum of their buffers. */
size_t server_watch_share(const struct api_watch *watch);
/* Returns the version up to which the history has been trimmed. It needs no watch. */
kv_version server_watch_floor(const struct server *s);

#endif
