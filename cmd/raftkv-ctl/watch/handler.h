/* Handles the events of the watch command: it prints them, or runs CMD for each. */
#ifndef RAFTKV_CMD_CTL_HANDLER_H
#define RAFTKV_CMD_CTL_HANDLER_H

#include "cmd/raftkv-ctl/ctl.h"

/* Not an exit status: nobody reads the output any more, so the watch ends without a failure. */
enum { HANDLER_READER_GONE = -1 };

/* Runs `command` for the events, or prints them if it is NULL. Returns EXIT_DONE if all were
 * handled. */
int handler_run(const struct ctl *c, const char *const *command, const struct reply_events *events);

struct handler_state {
    struct buf text; /* a JSON object and a newline */
    uint64_t version;
    size_t omitted; /* keys that the text lacks */
};
/* The same for a state of --state. It does not report a failure of CMD. */
int handler_run_state(const char *const *command, const struct handler_state *state);

/* Whether standard output is a pipe or a socket, and whether its other end has been closed. */
bool handler_has_reader(void);
bool handler_reader_is_gone(void);

#endif
