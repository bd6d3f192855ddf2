/* What a front end may do with a watch (lib/api/watch.h) whose call has not ended yet. */
#ifndef RAFTKV_SERVER_WATCH_H
#define RAFTKV_SERVER_WATCH_H

#include <stddef.h>

#include "lib/api/watch.h"

/* Continues after API_WATCH_PAUSE, at the end of the loop iteration. It is harmless otherwise. */
void server_watch_resume(struct api_watch *watch);
/* Ends the call without an error, before it returns. */
void server_watch_cancel(struct api_watch *watch);
/* Returns how many bytes the front end should take in one run, and queue for the client before it
 * pauses. This shrinks as more watches are open, which bounds the sum of their buffers. */
size_t server_watch_share(const struct api_watch *watch);

#endif
