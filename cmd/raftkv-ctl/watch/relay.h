/* Handles the events of a watch with a cursor file in a thread of its own, and saves the positions that it has passed. */
#ifndef RAFTKV_CMD_CTL_RELAY_H
#define RAFTKV_CMD_CTL_RELAY_H

#include <pthread.h>
#include <stdatomic.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/watch/state_mark.h"

struct relay {
    const struct ctl *c;
    const char *const *command; /* as for handler_run */
    struct cursor_file *file;
    atomic_bool *ended; /* it is set when the relay ends */
    bool resumes_state; /* the cursor file holds the position 0 */

    struct state_mark mark;
    uint64_t mark_due_us; /* when it is saved again */
    struct backlog *backlog;
    pthread_t thread;
    int status;
};

/* Set the first fields, and leave the others 0. Returns an exit status. */
int relay_start(struct relay *r);
/* Queues events. The cursor is saved once they have been handled, unless it has no ranges. `scope` is that of a
 * state mark, or 0 if the events get none. */
void relay_put(struct relay *r, const struct reply_events *events, const struct cursor *cursor,
               uint64_t scope);
/* Waits until all events have been handled or one has failed, and returns a result like that of handler_run. */
int relay_finish(struct relay *r);

#endif
